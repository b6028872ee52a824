//! Kill switches: the rules, fragments and overrides disabled on a channel, by name, for every version.
//!
//! The agent stores them in `STATE/live/<channel>.kills`, replaces that file by renaming, and then
//! changes the word in `STATE/live/<channel>.gen` so that readers reload. The file does not exist
//! until the first kill switch is set. Readers that predate kill switches reload, find the same
//! version and continue.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use cairn_bundle::meta::FragmentMeta;
use cairn_bundle::targeting::KILL_PREFIX;
use cairn_merkle::{Digest, decode};
use serde::{Deserialize, Serialize};

use crate::live::file_stem;
use crate::permissions::{self, FileKind};
use crate::{Error, Result};

/// Version of the record.
pub const KILLS_FORMAT: u8 = 1;
/// Maximum record size: the cluster's maximum number of names, each of maximum length.
pub const KILLS_BYTES_MAX: u64 = 256 << 10;

/// Sorted names of disabled rules and fragments, and `overrides:NAME` for the targeted overrides of a
/// parameter. Cheap to clone, and to compare with a clone.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Kills(Option<Arc<[String]>>);

impl Kills {
    /// Creates a set from names in any order.
    #[must_use]
    pub fn new(names: impl IntoIterator<Item = String>) -> Kills {
        let mut names: Vec<String> = names.into_iter().collect();
        names.sort_unstable();
        names.dedup();
        Kills((!names.is_empty()).then(|| names.into()))
    }

    /// The names, in order.
    #[must_use]
    pub fn names(&self) -> &[String] {
        self.0.as_deref().unwrap_or_default()
    }

    /// Whether nothing is disabled.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_none()
    }

    /// Whether this name is disabled. A rule is also disabled when its fragment is.
    #[must_use]
    pub fn contains(&self, name: &str) -> bool {
        self.names().binary_search_by(|known| known.as_str().cmp(name)).is_ok()
    }

    /// The parameters whose targeted overrides are disabled.
    pub fn params(&self) -> impl Iterator<Item = &str> {
        self.names().iter().filter_map(|name| name.strip_prefix(KILL_PREFIX))
    }

    /// Identifies the set in a game's reports.
    #[doc(hidden)]
    #[must_use]
    pub fn digest(&self) -> Digest {
        let names: Vec<&[u8]> = self.names().iter().map(String::as_bytes).collect();
        Digest::derive("cairn 2026 kills v1", &names)
    }

    /// Adds the rules of the disabled `fragments`, for a version that may have them in other fragments.
    pub(crate) fn with_rules_of(&self, fragments: &[FragmentMeta]) -> Kills {
        let disabled = fragments.iter().filter(|fragment| self.contains(&fragment.name));
        let rules = disabled.flat_map(|fragment| &fragment.rules).map(|rule| &rule.name);
        Kills::new(self.names().iter().chain(rules).cloned())
    }
}

/// The contents of a `.kills` file.
#[derive(Serialize, Deserialize)]
struct Record {
    /// `<ruleset>/<name>`.
    channel: String,
    names: Vec<String>,
}

/// `STATE/live/<channel>.kills`.
#[must_use]
pub fn kills_path(state: &Path, channel: &str) -> PathBuf {
    state.join("live").join(format!("{}.kills", file_stem(channel)))
}

/// A format byte, then postcard.
#[must_use]
pub fn encode(channel: &str, kills: &Kills) -> Vec<u8> {
    let record = Record { channel: channel.to_owned(), names: kills.names().to_vec() };
    // Plain data in a growing vector cannot fail to serialise.
    postcard::serialize_with_flavor(&record, vec![KILLS_FORMAT]).unwrap_or_default()
}

/// Decodes what [`encode`] wrote for this channel. Trailing data from a later release is ignored.
///
/// # Errors
/// Describes why the bytes are invalid.
pub fn decode(channel: &str, bytes: &[u8]) -> std::result::Result<Kills, String> {
    let record: Record = match bytes.split_first() {
        Some((&KILLS_FORMAT, rest)) => {
            let read = decode::take_from_bytes(rest);
            read.map(|(record, _later)| record).map_err(|error| error.to_string())?
        }
        Some((format, _)) => {
            return Err(format!("format {format}, this build reads {KILLS_FORMAT}"));
        }
        None => return Err("empty".to_owned()),
    };
    // `a/b_c` and `a_b/c` share a file name.
    if record.channel != channel {
        return Err(format!("it belongs to channel `{}`", record.channel));
    }
    Ok(Kills::new(record.names))
}

/// Reads a channel's kill switches from an agent's state directory; `None` if there is no file.
pub(crate) fn read(state: &Path, channel: &str) -> Result<Option<Kills>> {
    let path = kills_path(state, channel);
    let Some(bytes) = permissions::read(&path, KILLS_BYTES_MAX, FileKind::Data)? else {
        return Ok(None);
    };
    decode(channel, &bytes).map(Some).map_err(|reason| Error::Live { path, reason })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn kills(names: &[&str]) -> Kills {
        Kills::new(names.iter().map(|name| (*name).to_owned()))
    }

    /// A record as written by the release that introduced the format.
    const GOLDEN: &[u8] = b"\x01\x09hunt/prod\x02\x0fcrypt/boss_kill\x0acrypt_drop";

    #[test]
    fn golden_record_round_trips() {
        let kills = kills(&["crypt_drop", "crypt/boss_kill", "crypt_drop"]);
        assert_eq!(decode("hunt/prod", GOLDEN), Ok(kills.clone()));
        assert_eq!(encode("hunt/prod", &kills), GOLDEN);
        let later = [GOLDEN, b"more"].concat();
        assert_eq!(decode("hunt/prod", &later), Ok(kills.clone()));
        assert!(kills.contains("crypt_drop") && !kills.contains("crypt"));
    }

    #[test]
    fn corrupt_or_foreign_record_is_rejected() {
        for end in 0..GOLDEN.len() {
            assert!(decode("hunt/prod", &GOLDEN[..end]).is_err(), "{end}");
        }
        assert!(decode("hunt_prod", GOLDEN).unwrap_err().contains("hunt/prod"));
        let newer = [b"\x02", &GOLDEN[1..]].concat();
        assert!(decode("hunt/prod", &newer).unwrap_err().contains("format 2"));
    }

    #[test]
    fn empty_set_has_one_representation() {
        assert_eq!(decode("a/b", &encode("a/b", &Kills::default())), Ok(Kills::default()));
        assert!(kills(&[]).is_empty() && kills(&[]) == Kills::default());
    }
}
