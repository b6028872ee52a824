//! Kill switches: the rules and fragments disabled on a channel, by name, for every version.
//!
//! The agent stores them in `STATE/live/<channel>.kills`, replaces that file by renaming, and then
//! changes the word in `STATE/live/<channel>.gen` so that readers reload. The file does not exist
//! until the first kill switch is set. Readers that predate kill switches reload, find the same
//! version and continue.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::live::file_stem;
use crate::private::{self, Holds};
use crate::{Error, Result};

/// Version of the record.
pub const KILLS_FORMAT: u8 = 1;
/// Maximum record size: the cluster's maximum number of names, each of maximum length.
pub const KILLS_BYTES_MAX: u64 = 256 << 10;

/// Sorted names of disabled rules and fragments. Cheap to clone, and to compare with a clone.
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
}

/// What the file holds.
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
    postcard::to_extend(&record, vec![KILLS_FORMAT]).unwrap_or_default()
}

/// Decodes what [`encode`] wrote for this channel. Trailing data from a later release is ignored.
///
/// # Errors
/// Describes why the bytes are invalid.
pub fn decode(channel: &str, bytes: &[u8]) -> std::result::Result<Kills, String> {
    let record: Record = match bytes.split_first() {
        Some((&KILLS_FORMAT, rest)) => {
            let read = postcard::take_from_bytes(rest);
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

/// What the agent with this state directory has switched off on a channel.
pub(crate) fn read(state: &Path, channel: &str) -> Result<Kills> {
    let path = kills_path(state, channel);
    let Some(bytes) = private::read(&path, KILLS_BYTES_MAX, Holds::Data)? else {
        return Ok(Kills::default());
    };
    decode(channel, &bytes).map_err(|reason| Error::Live { path, reason })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn kills(names: &[&str]) -> Kills {
        Kills::new(names.iter().map(|name| (*name).to_owned()))
    }

    /// As the first version that had this record wrote it.
    const FROZEN: &[u8] = b"\x01\x09hunt/prod\x02\x0fcrypt/boss_kill\x0acrypt_drop";

    #[test]
    fn the_frozen_record_reads_and_is_still_written() {
        let kills = kills(&["crypt_drop", "crypt/boss_kill", "crypt_drop"]);
        assert_eq!(decode("hunt/prod", FROZEN), Ok(kills.clone()));
        assert_eq!(encode("hunt/prod", &kills), FROZEN);
        let later = [FROZEN, b"more"].concat();
        assert_eq!(decode("hunt/prod", &later), Ok(kills.clone()));
        assert!(kills.contains("crypt_drop") && !kills.contains("crypt"));
    }

    #[test]
    fn damage_and_another_channels_record_are_refused() {
        for end in 0..FROZEN.len() {
            assert!(decode("hunt/prod", &FROZEN[..end]).is_err(), "{end}");
        }
        assert!(decode("hunt_prod", FROZEN).unwrap_err().contains("hunt/prod"));
        let newer = [b"\x02", &FROZEN[1..]].concat();
        assert!(decode("hunt/prod", &newer).unwrap_err().contains("format 2"));
    }

    #[test]
    fn nothing_switched_off_is_one_value() {
        assert_eq!(decode("a/b", &encode("a/b", &Kills::default())), Ok(Kills::default()));
        assert!(kills(&[]).is_empty() && kills(&[]) == Kills::default());
    }
}
