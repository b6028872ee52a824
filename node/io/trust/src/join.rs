//! The join string: everything that a host needs to become an agent of a fleet, as one line of text.
//!
//! Format 1 is `cairn-join-1.`, then URL-safe Base64 of a postcard record and its checksum. Readers ignore
//! appended fields. The string contains the cluster secret, and no signing key.

use std::convert::Infallible;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use cairn_bundle::key::PublicKey;
use cairn_bundle::trust::{Keyring, SignedKeyList};
use cairn_gossip::{Address, FleetId};
use cairn_merkle::{Digest, decode};
use serde::{Deserialize, Serialize};
use zeroize::Zeroizing;

use crate::directory::parse_secrets;

/// The start of a join string of any format.
pub const PREFIX: &str = "cairn-join-";
const FORMAT: u32 = 1;
const CHECKSUM_BYTES: usize = 8;

/// The content of a join string. It is a secret, so it implements neither `Debug` nor `Display`.
pub struct JoinString {
    pub fleet: FleetId,
    pub keyring: Keyring,
    /// The content of `cluster.key`.
    pub cluster_key: Zeroizing<Vec<u8>>,
    pub seeds: Vec<Address>,
    /// The channels of a host that names none.
    pub channels: Vec<String>,
}

/// Text that cannot be used as a join string. No message quotes it.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum JoinStringError {
    #[error("expected a join string, which begins with `{PREFIX}`")]
    Missing,
    #[error("the join string has format {0}, and this release reads only format {FORMAT}")]
    Format(u32),
    #[error("the join string is truncated or altered: its checksum does not match")]
    Checksum,
    #[error("the join string has invalid content")]
    Content,
}

impl JoinStringError {
    pub fn hint(&self) -> &'static str {
        match self {
            JoinStringError::Missing | JoinStringError::Checksum => {
                "copy the whole file that `cairn setup` wrote, by default cairn.join"
            }
            JoinStringError::Format(_) | JoinStringError::Content => {
                "install the release of Cairn that wrote it"
            }
        }
    }
}

#[derive(Serialize, Deserialize)]
struct Record<'a> {
    fleet: FleetId,
    root: [u8; 32],
    key_list: &'a [u8],
    cluster_key: &'a [u8],
    seeds: Vec<Address>,
    channels: Vec<String>,
}

impl JoinString {
    /// Returns the string, with a final newline.
    pub fn encode(
        &self,
    ) -> Result<Zeroizing<String>, postcard::SerializerError<Infallible, Infallible>> {
        let mut bytes = Zeroizing::new(postcard::to_vec(&Record {
            fleet: self.fleet,
            root: self.keyring.root().to_bytes(),
            key_list: &self.keyring.signed().encode(),
            cluster_key: &self.cluster_key,
            seeds: self.seeds.clone(),
            channels: self.channels.clone(),
        })?);
        let sum = checksum(&bytes);
        bytes.extend(sum);
        let mut text = Zeroizing::new(format!("{PREFIX}{FORMAT}."));
        URL_SAFE_NO_PAD.encode_string(bytes.as_slice(), &mut text);
        text.push('\n');
        Ok(text)
    }

    /// Parses a string and verifies its key list. Ignores a byte order mark and all whitespace, so that a
    /// string survives line wrapping.
    pub fn decode(text: &str) -> Result<JoinString, JoinStringError> {
        let parts = cairn_types::text::without_bom(text).split_whitespace();
        let text = Zeroizing::new(parts.collect::<String>());
        let rest = text.strip_prefix(PREFIX).ok_or(JoinStringError::Missing)?;
        let (format, encoded) = rest.split_once('.').ok_or(JoinStringError::Checksum)?;
        match format.parse::<u32>() {
            Ok(FORMAT) => {}
            Ok(other) => return Err(JoinStringError::Format(other)),
            Err(_) => return Err(JoinStringError::Checksum),
        }
        let bytes = URL_SAFE_NO_PAD.decode(encoded).map_err(|_| JoinStringError::Checksum)?;
        let bytes = Zeroizing::new(bytes);
        #[cfg(cairn_planted = "join")]
        let _ = &bytes[..CHECKSUM_BYTES];
        match bytes.split_last_chunk::<CHECKSUM_BYTES>() {
            Some((record, sum)) if checksum(record) == *sum => {
                JoinString::from_record(record).ok_or(JoinStringError::Content)
            }
            _ => Err(JoinStringError::Checksum),
        }
    }

    fn from_record(bytes: &[u8]) -> Option<JoinString> {
        let record: Record<'_> = decode::from_bytes(bytes).ok()?;
        parse_secrets(std::str::from_utf8(record.cluster_key).ok()?).ok()?;
        let root = PublicKey::from_bytes(&record.root).ok()?;
        Some(JoinString {
            fleet: record.fleet,
            keyring: Keyring::open(&root, &SignedKeyList::decode(record.key_list).ok()?).ok()?,
            cluster_key: Zeroizing::new(record.cluster_key.to_vec()),
            seeds: record.seeds,
            channels: record.channels,
        })
    }
}

fn checksum(record: &[u8]) -> [u8; CHECKSUM_BYTES] {
    let digest = Digest::derive("cairn 2026 join string v1", &[record]);
    std::array::from_fn(|at| digest.as_bytes()[at])
}

/// The fuzz target. Reads `data` as text, and as a record with a valid checksum. Whatever is accepted must
/// survive encoding.
#[cfg(any(test, fuzzing))]
pub fn fuzz(data: &[u8]) {
    let encode = |join: &JoinString| join.encode().ok();
    let from_text = JoinString::decode(&String::from_utf8_lossy(data)).ok();
    for join in from_text.into_iter().chain(JoinString::from_record(data)) {
        let again = encode(&join).and_then(|text| JoinString::decode(&text).ok());
        assert!(again.is_some_and(|again| encode(&again) == encode(&join)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn golden() -> String {
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/src/golden/join-1.txt");
        std::fs::read_to_string(path).unwrap()
    }

    #[test]
    fn format_1_is_stable_and_survives_editors() {
        let text = golden();
        let edited = format!("\u{feff} {}\r\n  {}\r\n", &text[..70], &text[70..]);
        for input in [&text, &edited] {
            let join = JoinString::decode(input).unwrap();
            assert_eq!(join.fleet, FleetId([0x11; 16]));
            assert_eq!(join.seeds, ["controller-1.example:7601".parse::<Address>().unwrap()]);
            assert_eq!(join.channels, ["hunt/prod"]);
            assert_eq!(*join.encode().unwrap(), text);
        }
    }

    #[test]
    fn corpus_inputs_pass_the_fuzz_target() {
        let corpus = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../tests/fuzz/corpus/join");
        for entry in std::fs::read_dir(corpus).unwrap() {
            fuzz(&std::fs::read(entry.unwrap().path()).unwrap());
        }
    }

    #[test]
    fn every_truncation_and_typo_is_detected() {
        let text = golden();
        for at in PREFIX.len()..text.trim_end().len() {
            let typo = if &text[at..=at] == "A" { "B" } else { "A" };
            for damaged in [&text[..at], &[&text[..at], typo, &text[at + 1..]].concat()] {
                assert_eq!(JoinString::decode(damaged).err(), Some(JoinStringError::Checksum));
            }
        }
        assert_eq!(JoinString::decode("").err(), Some(JoinStringError::Missing));
        assert_eq!(JoinString::decode("cairn-join-2.A").err(), Some(JoinStringError::Format(2)));
    }
}
