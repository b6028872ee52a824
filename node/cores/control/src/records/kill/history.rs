//! The audit history of kill switches: the fleet's last [`KILLS_MAX`] signed records, each under its own name.
//!
//! A controller has one file for each, and etcd one key. They are only displayed, so records of revoked keys stay.

use std::collections::BTreeSet;

use bytes::Bytes;
use cairn_gossip::Verify;
use cairn_gossip::notice::NOTICE_BYTES_MAX;
use cairn_merkle::Digest;

use super::Record;
use crate::archive;

/// Maximum number of kills and unkills in the history of all channels.
pub const KILLS_MAX: usize = 1_000;
/// The prefix of the names in etcd.
pub const PREFIX: &str = "kills/";

/// Returns a record's name and its encoding. Names sort by the signer's time.
pub fn entry(record: &Record) -> (String, Bytes) {
    let Record { kill, signed } = record;
    let name = format!("{:020}-{:010}-{}", kill.time_ms, kill.counter, Digest::of(&signed.body));
    (name, archive::encode(signed))
}

/// Decodes an entry without verifying its signature. Returns `None` if it is damaged, or has another name.
pub fn decode(name: &str, value: &[u8]) -> Option<Record> {
    let record = Record::new(archive::decode(value, NOTICE_BYTES_MAX).ok()?).ok()?;
    (entry(&record).0 == name).then_some(record)
}

/// Like [`decode`], for an entry from etcd, which must be signed by a key of this cluster.
pub fn verified(name: &str, value: &[u8], historic: &dyn Verify) -> Option<Record> {
    decode(name, value).filter(|record| historic.notice(&record.notice()).is_ok())
}

/// Returns the names among `others` that are older than the newest [`KILLS_MAX`] of `own`.
pub fn expired<'a>(own: &BTreeSet<String>, others: &'a BTreeSet<String>) -> Vec<&'a String> {
    let oldest_kept = own.iter().nth_back(KILLS_MAX - 1);
    others.iter().take_while(|name| Some(*name) < oldest_kept).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_full_history_drops_its_oldest_entries() {
        let names = |count: usize| BTreeSet::from_iter((0..count).map(|at| format!("{at:04}")));
        assert!(expired(&names(KILLS_MAX), &names(KILLS_MAX)).is_empty());
        assert!(expired(&names(3), &names(2 * KILLS_MAX)).is_empty());
        assert_eq!(expired(&names(KILLS_MAX + 2), &names(5)), ["0000", "0001"]);
    }
}
