//! The signed record that disables or enables a rule or a fragment on a channel.
//!
//! An operator signs it. The leader may sign only the expiry of a kill that has a duration, and embeds the
//! operator's record as proof.

use bytes::Bytes;
use cairn_gossip::notice::Signed;
use cairn_gossip::{Fault, Notice};
use cairn_merkle::{Digest, decode};
use cairn_types::kills::Seen;
use serde::{Deserialize, Serialize};

use super::earlier_formats;

pub(super) const DOCUMENT: &str = "kill";
/// The format that this release writes, and the only one it reads.
const FORMAT: u8 = 1;
/// Maximum size of an encoded record, excluding the embedded record in `ends`.
pub const KILL_BYTES_MAX: usize = 4 * 1024;
/// Maximum size of channel and name together.
const NAME_BYTES_MAX: usize = 255;

/// A kill or an unkill.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Kill {
    /// `<ruleset>/<name>`.
    pub channel: String,
    /// The name of the rule or fragment.
    pub rule: String,
    /// The preceding record's counter plus one, starting at 1.
    pub counter: u32,
    /// Whether the record disables the rule.
    pub off: bool,
    pub reason: String,
    pub actor: String,
    /// The author's wall clock, in milliseconds since the Unix epoch. Informative only.
    pub time_ms: u64,
    /// Time until the leader enables the rule again, by a monotonic clock.
    pub duration_ms: Option<u64>,
    /// For an expiry, the operator's signed kill that has expired.
    pub ends: Option<Bytes>,
    /// The kills that this record supersedes, appended to the encoding. `None` in an expiry, and in records of
    /// release 0.1.
    #[serde(skip)]
    pub seen: Option<Seen>,
    /// The rules that a killed fragment had. Encoded after `seen`, and only with it.
    #[serde(skip)]
    pub rules: Vec<String>,
}

impl Kill {
    /// Encodes the record as a format byte followed by postcard.
    ///
    /// # Errors
    /// The record exceeds a size limit.
    pub fn encode(&self) -> Result<Bytes, Fault> {
        let bytes = match &self.seen {
            None => postcard::serialize_with_flavor(self, vec![FORMAT]),
            Some(seen) => postcard::serialize_with_flavor(&(self, seen, &self.rules), vec![FORMAT]),
        };
        let bytes = bytes.map_err(|error| Fault::malformed(DOCUMENT, &error))?;
        self.check(bytes.len())?;
        Ok(Bytes::from(bytes))
    }

    /// Decodes a record without verifying it. Fields of later releases are skipped.
    ///
    /// # Errors
    /// The bytes are malformed, oversized or of an unknown format. Never panics.
    pub fn decode(bytes: &[u8]) -> Result<Kill, Fault> {
        let (mut kill, rest): (Kill, _) = match bytes.split_first() {
            Some((&FORMAT, body)) => {
                decode::take_from_bytes(body).map_err(|error| Fault::malformed(DOCUMENT, &error))?
            }
            Some((format, _)) => {
                let (actual, supported) = (u16::from(*format), u16::from(FORMAT));
                return Err(Fault::UnknownFormat { subject: DOCUMENT, actual, supported });
            }
            None => return Err(Fault::malformed(DOCUMENT, &"it is empty")),
        };
        kill.check(bytes.len())?;
        if let Ok(((seen, rules), _later)) = decode::take_from_bytes(rest) {
            (kill.seen, kill.rules) = (Some(seen), rules);
        }
        Ok(kill)
    }

    fn check(&self, encoded_bytes: usize) -> Result<(), Fault> {
        let own = encoded_bytes.saturating_sub(self.ends.as_ref().map_or(0, Bytes::len));
        let name_bytes = self.channel.len() + self.rule.len();
        for (subject, actual, max) in [
            ("kill bytes", own, KILL_BYTES_MAX),
            ("bytes of the names in a kill", name_bytes, NAME_BYTES_MAX),
        ] {
            if actual > max {
                return Err(Fault::OverLimit { subject, actual: actual as u64, max: max as u64 });
            }
        }
        Ok(())
    }

    /// Returns the name of the record's register. Channel names contain no space.
    pub fn register_name(&self) -> String {
        format!("{} {}", self.channel, self.rule)
    }

    /// Returns the record's position in its register: by counter, and a kill above an unkill.
    pub fn order(&self) -> u64 {
        u64::from(self.counter) * 2 + u64::from(self.off)
    }

    /// Returns whether this record is the [`Record::expiry`] of `expired`.
    pub(crate) fn is_expiry_of(&self, expired: &Kill) -> bool {
        let is_same = (&self.channel, &self.rule) == (&expired.channel, &expired.rule);
        let follows = expired.counter.checked_add(1) == Some(self.counter);
        let had_duration = expired.off && expired.duration_ms.is_some() && expired.ends.is_none();
        is_same && follows && had_duration && !self.off && self.duration_ms.is_none()
    }
}

/// A [`Kill`] with its signature, not yet verified.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    pub kill: Kill,
    pub signed: Signed,
}

impl Record {
    /// Decodes the body of a signed record.
    ///
    /// # Errors
    /// As [`Kill::decode`].
    pub fn new(signed: Signed) -> Result<Record, Fault> {
        Ok(Record { kill: Kill::decode(&signed.body)?, signed })
    }

    /// Returns a notice with this record alone.
    pub fn notice(&self) -> Notice {
        // Serialising into memory cannot fail.
        let body = postcard::to_vec(&self.signed).unwrap_or_default();
        Notice { kind: Notice::KILL, body: body.into() }
    }

    /// Returns the record that the leader signs when this one's duration is over.
    pub fn expiry(&self, leader: &str, time_ms: u64) -> Kill {
        Kill {
            channel: self.kill.channel.clone(),
            rule: self.kill.rule.clone(),
            counter: self.kill.counter.saturating_add(1),
            reason: "its duration expired".to_owned(),
            actor: leader.to_owned(),
            time_ms,
            ends: Some(self.notice().body),
            ..Kill::default()
        }
    }

    /// Returns the embedded kill, if this record is an expiry.
    pub(crate) fn expired_kill(&self) -> Result<Option<Record>, Fault> {
        let decode = |bytes: &Bytes| match decode::take_from_bytes(bytes) {
            Ok((signed, [])) => Record::new(signed),
            Ok((_, rest)) => Err(Fault::Trailing { subject: DOCUMENT, extra_bytes: rest.len() }),
            Err(error) => Err(Fault::malformed(DOCUMENT, &error)),
        };
        self.kill.ends.as_ref().map(decode).transpose()
    }

    pub(super) fn digest(&self) -> Digest {
        Digest::of(&self.signed.body)
    }

    /// Returns the record's entry in a [`Seen`].
    pub(super) fn id(&self) -> (u32, u32) {
        let [a, b, c, d, ..] = self.digest().0;
        (self.kill.counter, u32::from_le_bytes([a, b, c, d]))
    }

    /// Returns the kills that this record supersedes. For an expiry they follow from the operator's record,
    /// so the leader's key cannot end any other kill.
    pub(super) fn seen(&self) -> Seen {
        let own = |kill: &Kill| {
            kill.seen.clone().unwrap_or_else(|| earlier_formats::implied_seen(kill.counter))
        };
        let Ok(Some(expired)) = self.expired_kill() else { return own(&self.kill) };
        let mut seen = own(&expired.kill);
        seen.kills.push(expired.id());
        seen
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn kill() -> Kill {
        Kill {
            channel: "hunt/prod".to_owned(),
            rule: "crypt_drop".to_owned(),
            counter: 3,
            off: true,
            reason: "drops twice".to_owned(),
            actor: "alice".to_owned(),
            time_ms: 1_700_000_000_000,
            duration_ms: Some(7_200_000),
            ..Kill::default()
        }
    }

    /// The encoding of release 0.1.
    const GOLDEN: &[u8] = b"\x01\x09hunt/prod\x0acrypt_drop\x03\x01\x0bdrops twice\x05alice\
        \x80\xd0\x95\xff\xbc\x31\x01\x80\xba\xb7\x03\x00";
    /// The fields that release 0.2 appends.
    const GOLDEN_APPENDIX: &[u8] = b"\x01\x01\x01\xac\x02\x01\x03pay";

    #[test]
    fn golden_records_decode_and_are_still_written() {
        let seen = Some(Seen { below: 1, kills: vec![(1, 300)] });
        let extended = Kill { seen, rules: vec!["pay".to_owned()], ..kill() };
        for (kill, bytes) in
            [(kill(), GOLDEN.to_vec()), (extended, [GOLDEN, GOLDEN_APPENDIX].concat())]
        {
            assert_eq!(kill.encode().unwrap(), bytes);
            assert_eq!(Kill::decode(&[&bytes[..], b"later"].concat()), Ok(kill));
        }
    }

    #[test]
    fn malformed_and_oversized_records_are_rejected() {
        for end in 0..GOLDEN.len() {
            assert!(Kill::decode(&GOLDEN[..end]).is_err(), "{end}");
        }
        let newer = [b"\x02", &GOLDEN[1..]].concat();
        assert!(matches!(Kill::decode(&newer), Err(Fault::UnknownFormat { actual: 2, .. })));
        let long =
            |reason, rule| Kill { reason: "r".repeat(reason), rule: "r".repeat(rule), ..kill() };
        assert!(long(3_000, 128).encode().is_ok());
        assert!(matches!(long(5_000, 1).encode(), Err(Fault::OverLimit { .. })));
        assert!(matches!(long(1, 250).encode(), Err(Fault::OverLimit { .. })));
    }
}
