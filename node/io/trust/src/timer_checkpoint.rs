//! The timer checkpoint: a signed record of the instant up to which a channel's timers were handled.
//!
//! Each node keeps the latest checkpoint of every channel. A new leader therefore fires the missed timers
//! without repeating any, and a leader whose clock is behind cannot move the checkpoint back. A leader
//! whose clock was ahead may have written a checkpoint in the future. That checkpoint is ignored until its
//! time, and until then only the events' keys show which timers have fired.
//!
//! The leader signs checkpoints with `controller.key`, because a checkpoint suppresses timers.
//!
//! Checkpoints are sent on each new connection and repeated by the leader. They are outside the content
//! root, which would otherwise change every few minutes and never match that of an older agent. The leader
//! also keeps a more detailed [`Progress`] in etcd, which survives the loss of every disk.

use bytes::Bytes;
use cairn_bundle::key::SecretKey;
use cairn_gossip::directive::CHANNEL_BYTES_MAX;
use cairn_gossip::{Fault, Notice, NoticeInfo};
use cairn_merkle::decode;
use cairn_timers::ledger::Progress;
use serde::{Deserialize, Serialize};

use crate::controller_record::Kind;
use crate::identity::Verifier;

const CHECKPOINT: Kind = Kind { label: LABEL, domain: "cairn 2026 handled timers signature v1" };
const PROGRESS: Kind = Kind { label: LABEL, domain: "cairn 2026 timer progress signature v1" };
const PROGRESS_FORMAT: u8 = 1;
const LABEL: &str = "record of handled timers";

/// The format that this release writes, and the only one it reads.
pub const CHECKPOINT_FORMAT: u8 = 1;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TimerCheckpoint {
    /// `<ruleset>/<name>`.
    pub channel: String,
    /// All timers up to this instant were fired or recorded as skipped. In milliseconds since the Unix epoch.
    /// The later checkpoint wins.
    pub until_ms: i64,
}

impl TimerCheckpoint {
    /// Encodes the checkpoint as a format byte followed by postcard.
    fn encode(&self) -> Bytes {
        // Serializing into memory cannot fail.
        Bytes::from(
            postcard::serialize_with_flavor(self, vec![CHECKPOINT_FORMAT]).unwrap_or_default(),
        )
    }

    /// Decodes a checkpoint without verifying it. Ignores trailing fields added by later releases.
    fn decode(bytes: &[u8]) -> Result<TimerCheckpoint, Fault> {
        let checkpoint: TimerCheckpoint = match bytes.split_first() {
            Some((&CHECKPOINT_FORMAT, body)) => {
                let read = decode::take_from_bytes(body);
                read.map(|(read, _rest)| read).map_err(|error| Fault::malformed(LABEL, &error))?
            }
            Some((format, _)) => {
                let (actual, supported) = (u16::from(*format), u16::from(CHECKPOINT_FORMAT));
                return Err(Fault::UnknownFormat { subject: LABEL, actual, supported });
            }
            None => {
                return Err(Fault::Malformed { subject: LABEL, reason: "it is empty".to_owned() });
            }
        };
        let length = checkpoint.channel.len();
        if length > CHANNEL_BYTES_MAX {
            let (actual, max) = (length as u64, CHANNEL_BYTES_MAX as u64);
            return Err(Fault::OverLimit { subject: "channel bytes", actual, max });
        }
        Ok(checkpoint)
    }

    pub fn sign(&self, controller: &SecretKey) -> Notice {
        Notice { kind: Notice::TIMERS, body: CHECKPOINT.sign(self.encode(), controller) }
    }

    /// Decodes a notice that this node has already verified, without checking its signature again.
    pub fn from_verified(notice: &Notice) -> Option<TimerCheckpoint> {
        TimerCheckpoint::decode(&CHECKPOINT.open(&notice.body).ok()?.body).ok()
    }
}

/// Encodes and signs a channel's checkpoint for etcd.
pub fn sign_progress(channel: &str, progress: &Progress, controller: &SecretKey) -> Bytes {
    let body = postcard::serialize_with_flavor(&(channel, progress), vec![PROGRESS_FORMAT])
        .unwrap_or_default();
    PROGRESS.sign(body.into(), controller)
}

impl Verifier {
    /// Decodes a [`Notice::TIMERS`] notice, and verifies that a controller signed it.
    pub fn timer_checkpoint(&self, notice: &Notice) -> Result<TimerCheckpoint, Fault> {
        TimerCheckpoint::decode(&CHECKPOINT.verify(self, &notice.body)?)
    }

    /// Decodes the output of [`sign_progress`], and verifies that a controller signed it for `channel`.
    /// Ignores trailing fields added by later releases.
    pub fn timer_progress(&self, channel: &str, value: Bytes) -> Result<Progress, Fault> {
        let body = PROGRESS.verify(self, &value)?;
        match decode::take_from_bytes::<(u8, &str, Progress)>(&body) {
            Ok(((PROGRESS_FORMAT, name, progress), _rest)) if name == channel => Ok(progress),
            _ => {
                let reason = format!("not a record of format {PROGRESS_FORMAT} for {channel}");
                Err(Fault::Malformed { subject: LABEL, reason })
            }
        }
    }
}

impl From<&TimerCheckpoint> for NoticeInfo {
    fn from(checkpoint: &TimerCheckpoint) -> NoticeInfo {
        let order = u64::try_from(checkpoint.until_ms).unwrap_or(0);
        NoticeInfo { name: checkpoint.channel.clone(), order, epoch: None }
    }
}

#[cfg(test)]
mod tests {
    use cairn_bundle::trust::{KeyEntry, KeyList, Keyring, Role, SignedKeyList};
    use cairn_gossip::Verify as _;

    use super::*;

    fn key(seed: u8) -> SecretKey {
        SecretKey::from_seed([seed; 32])
    }

    fn checkpoint() -> TimerCheckpoint {
        TimerCheckpoint { channel: "hunt/prod".to_owned(), until_ms: 1_700_000_000_000 }
    }

    /// The record as first released.
    const GOLDEN: &[u8] = b"\x01\x09hunt/prod\x80\xa0\xab\xfe\xf9\x62";

    #[test]
    fn golden_record_round_trips() {
        assert_eq!(TimerCheckpoint::decode(GOLDEN), Ok(checkpoint()));
        assert_eq!(checkpoint().encode(), GOLDEN);
        assert_eq!(TimerCheckpoint::decode(&[GOLDEN, b"later"].concat()), Ok(checkpoint()));
        for end in 0..GOLDEN.len() {
            assert!(TimerCheckpoint::decode(&GOLDEN[..end]).is_err(), "{end}");
        }
        let newer = [b"\x02", &GOLDEN[1..]].concat();
        assert!(matches!(
            TimerCheckpoint::decode(&newer),
            Err(Fault::UnknownFormat { actual: 2, .. })
        ));
        let long = TimerCheckpoint { channel: "c".repeat(CHANNEL_BYTES_MAX + 1), ..checkpoint() };
        assert!(matches!(TimerCheckpoint::decode(&long.encode()), Err(Fault::OverLimit { .. })));
    }

    #[test]
    fn checkpoint_requires_an_intact_controller_signature() {
        let roles = [(2, Role::Operator), (3, Role::Controller)];
        let entries = roles.map(|(seed, role)| KeyEntry {
            key: key(seed).public(),
            name: format!("key {seed}"),
            roles: vec![role],
        });
        let list = SignedKeyList::sign(&key(1), &KeyList::new(1, entries.into())).unwrap();
        let verifier = Verifier::new(Keyring::open(&key(1).public(), &list).unwrap());

        let notice = checkpoint().sign(&key(3));
        assert_eq!(verifier.timer_checkpoint(&notice), Ok(checkpoint()));
        // Any other key, such as a node key, is rejected.
        for other in [2, 7] {
            let result = verifier.notice(&checkpoint().sign(&key(other)));
            assert!(matches!(result, Err(Fault::KeyNotAllowed { .. })), "{other}: {result:?}");
        }
        // Checkpoints are ordered by time, so there is no counter that one record could exhaust.
        let verified = verifier.notice(&notice).unwrap();
        assert_eq!((verified.name.as_str(), verified.order), ("hunt/prod", 1_700_000_000_000));
        let before_1970 = TimerCheckpoint { until_ms: -1, ..checkpoint() };
        assert_eq!(NoticeInfo::from(&before_1970).order, 0);
        for at in 0..notice.body.len() {
            let mut forged = notice.body.to_vec();
            forged[at] ^= 1;
            let forged = Notice { kind: Notice::TIMERS, body: forged.into() };
            assert!(verifier.timer_checkpoint(&forged).is_err(), "{at}");
        }
    }
}
