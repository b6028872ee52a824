//! The archive: the part of etcd that lets a fleet survive the loss of every disk.
//!
//! Controllers reconcile it with their own state in both directions. The functions here compare the two and
//! return what to restore and what to write; the shell does the I/O.
//!
//! | key under `<prefix>/v2/` | value | module |
//! |---|---|---|
//! | `identity/cluster`, `identity/fleet` | hexadecimal text, create-only | [`identity`] |
//! | `notice/{keys,epoch,kill}/<digest>`, `notice-{receipt,outbox}/<digest>` | a signed notice | [`notices`] |
//! | `history/<channel>/<generation>-<digest>` | a signed directive | [`history`] |
//! | `kills/<time>-<counter>-<digest>` | a signed kill or unkill | `records::kill::history` |
//! | `bundle/<digest>` | a signed head and its envelope | [`content`] |
//! | `chunk/<digest>/<index>` | a piece of a fragment | [`content`] |
//! | `timers/<channel>` | a signed checkpoint, which the leader overwrites | `timers::ledger` |
//! | `rollouts/<channel>` | the signed evidence of the latest rollout, likewise | `rollout::Evidence` |
//! | `census` | the members that a new controller waits for, likewise | [`census`] |
//!
//! The other records are keyed by their digests, so concurrent writers never overwrite each other, and
//! another cluster's record never takes a key of this cluster. A record is deleted only after it has been
//! verified and superseded.

pub mod census;
pub mod content;
pub(crate) mod digests;
pub mod history;
pub mod identity;
pub mod notices;

use bytes::Bytes;
use cairn_gossip::Verify;
use cairn_merkle::decode;
use cairn_types::durability::SkippedRecord;
use serde::Serialize;
use serde::de::DeserializeOwned;

/// The format of records, which is their first byte.
const FORMAT: u8 = 1;

/// A key, relative to the archive, and its value.
pub type Entry = (String, Bytes);

/// A key and its new value; `None` deletes it. Writes must be applied in order.
pub type Write = (String, Option<Bytes>);

/// Signature verifiers for the current and the historic keys.
#[derive(Clone, Copy)]
pub struct Verifiers<'a> {
    /// Accepts only keys that are currently valid.
    pub current: &'a dyn Verify,
    /// Also accepts revoked keys, to distinguish this cluster's records from foreign ones.
    pub historic: &'a dyn Verify,
}

/// The result of comparing one part of the archive with this node's state.
#[derive(Debug)]
pub struct Plan<T> {
    /// The verified records that this node may be missing.
    pub restore: Vec<T>,
    /// The changes that bring the archive up to date.
    pub writes: Vec<Write>,
    /// The records that are neither applied nor deleted.
    pub skipped: Vec<SkippedRecord>,
}

pub(crate) fn encode(record: &impl Serialize) -> Bytes {
    // Serialising these types into memory cannot fail.
    postcard::serialize_with_flavor(record, vec![FORMAT]).unwrap_or_default().into()
}

/// Decodes a record, skipping the fields of later releases.
pub(crate) fn decode<T: DeserializeOwned>(value: &[u8], bytes_max: usize) -> Result<T, String> {
    match value.split_first() {
        _ if value.len() > bytes_max => Err(format!("more than {bytes_max} bytes")),
        Some((&FORMAT, body)) => match decode::take_from_bytes(body) {
            Ok((record, _later)) => Ok(record),
            Err(error) => Err(format!("not a record of format {FORMAT}: {error}")),
        },
        Some((format, _)) => Err(format!("format {format}, this release reads {FORMAT}")),
        None => Err("empty value".to_owned()),
    }
}

fn check_key(key: &str, expected: &str) -> Result<(), String> {
    (key == expected).then_some(()).ok_or_else(|| "its content does not match its key".to_owned())
}

fn skipped(key: &str, reason: String) -> SkippedRecord {
    SkippedRecord { key: format!("v2/{key}"), reason }
}
