//! The record of a channel's live version, and its paths.
//!
//! `STATE/live/<channel>.live` names the version and its image; it is replaced by renaming.
//! `STATE/live/<channel>.gen` holds the generation as eight little-endian bytes, written in place
//! after the rename; readers map it. The word only signals readers to reload. The record is
//! authoritative, so a torn or late word is harmless. The bits above the low [`GENERATION_BITS`]
//! count kill switch changes; see [`crate::kills`].
//!
//! A version whose image an older SDK cannot read is recorded in `<channel>.live4` to `.live6` instead.
//! Games linked with an older SDK stay on the last version they can read; all others use the record with
//! the higher generation.

use std::path::{Path, PathBuf};

use cairn_bundle::image::{IMAGE_FORMAT, IMAGE_FORMAT_IDS, IMAGE_FORMAT_NEWEST};
use cairn_merkle::{Digest, decode};
use serde::{Deserialize, Serialize};

/// Version of the record.
pub const LIVE_FORMAT: u8 = 1;
/// Maximum size of a record.
pub const LIVE_BYTES_MAX: u64 = 4 << 10;

/// Number of low bits in the generation word that hold the generation.
pub const GENERATION_BITS: u32 = 40;

/// The word for a generation after `changes` kill switch changes; each change yields a different
/// word.
#[must_use]
pub fn word(generation: u64, changes: u64) -> u64 {
    generation.wrapping_add(changes << GENERATION_BITS)
}

/// The live version of a channel.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LiveRecord {
    /// `<ruleset>/<name>`.
    pub channel: String,
    /// Position in the channel's history.
    pub generation: u64,
    /// The bundle's digest.
    pub digest: Digest,
    /// The bundle's semantic version.
    pub version: String,
    /// Name of the image file in `STATE/images`.
    pub image: String,
}

impl LiveRecord {
    /// A format byte, then postcard.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        // Plain data in a growing vector cannot fail to serialise.
        postcard::serialize_with_flavor(self, vec![LIVE_FORMAT]).unwrap_or_default()
    }

    /// Decodes a record, consuming all of the bytes.
    ///
    /// # Errors
    /// Describes why the bytes are invalid.
    pub fn decode(bytes: &[u8]) -> Result<LiveRecord, String> {
        let record = match bytes.split_first() {
            Some((&LIVE_FORMAT, rest)) => match decode::take_from_bytes::<LiveRecord>(rest) {
                Ok((record, [])) => record,
                Ok((_, rest)) => return Err(format!("{} bytes follow its end", rest.len())),
                Err(error) => return Err(error.to_string()),
            },
            Some((format, _)) => {
                return Err(format!("format {format}, this build reads {LIVE_FORMAT}"));
            }
            None => return Err("empty".to_owned()),
        };
        // Prevents path traversal out of the image directory.
        if record.image.contains(['/', '\0']) || record.image.starts_with('.') {
            return Err(format!("image name `{}` is not a plain file name", record.image));
        }
        Ok(record)
    }
}

/// The channel's name as a file name: `/` becomes `_`.
#[must_use]
pub fn file_stem(channel: &str) -> String {
    channel.replace('/', "_")
}

/// `STATE/live/<channel>.live`.
#[must_use]
pub fn record_path(state: &Path, channel: &str) -> PathBuf {
    state.join("live").join(format!("{}.live", file_stem(channel)))
}

/// `STATE/live/<channel>.live4`: the record of a version with an image of format 4.
#[must_use]
pub fn later_record_path(state: &Path, channel: &str) -> PathBuf {
    format_record_path(state, channel, IMAGE_FORMAT_IDS)
}

/// The record of a version whose image has this format.
#[must_use]
pub fn format_record_path(state: &Path, channel: &str, format: u32) -> PathBuf {
    match format {
        IMAGE_FORMAT => record_path(state, channel),
        _ => state.join("live").join(format!("{}.live{format}", file_stem(channel))),
    }
}

/// The records of every image format that this build reads, the oldest first.
pub fn record_paths(state: &Path, channel: &str) -> impl Iterator<Item = PathBuf> {
    (IMAGE_FORMAT..=IMAGE_FORMAT_NEWEST).map(|format| format_record_path(state, channel, format))
}

/// `STATE/live/<channel>.gen`.
#[must_use]
pub fn generation_path(state: &Path, channel: &str) -> PathBuf {
    state.join("live").join(format!("{}.gen", file_stem(channel)))
}

/// `STATE/images/<image>`.
#[must_use]
pub fn image_path(state: &Path, image: &str) -> PathBuf {
    state.join("images").join(image)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record() -> LiveRecord {
        LiveRecord {
            channel: "hunt/prod".into(),
            generation: 7,
            digest: Digest::of(b"x"),
            version: "1.2.3".into(),
            image: "abc.img".into(),
        }
    }

    #[test]
    fn word_equals_generation_without_kill_switch_changes() {
        assert_eq!(word(7, 0), 7);
        let words = [word(7, 0), word(7, 1), word(7, 2), word(8, 2)];
        assert!(words.iter().zip(&words[1..]).all(|(before, after)| before != after));
    }

    #[test]
    fn round_trips() {
        assert_eq!(LiveRecord::decode(&record().encode()), Ok(record()));
    }

    #[test]
    fn corrupt_record_is_rejected() {
        let bytes = record().encode();
        for end in 0..bytes.len() {
            assert!(LiveRecord::decode(&bytes[..end]).is_err());
        }
        let mut longer = bytes.clone();
        longer.push(0);
        assert!(LiveRecord::decode(&longer).is_err());
        let mut other = bytes;
        other[0] = 9;
        assert!(LiveRecord::decode(&other).is_err());
        let escape = LiveRecord { image: "../../etc/passwd".into(), ..record() };
        assert!(LiveRecord::decode(&escape.encode()).is_err());
    }
}
