//! The timer checkpoint: a signed record of the instant up to which a channel's timers were handled.
//!
//! Each node keeps the latest checkpoint of every channel. A new leader therefore fires the missed timers
//! without repeating any, and a leader whose clock is behind cannot move the checkpoint back. A leader
//! whose clock was ahead may have written a checkpoint in the future. That checkpoint is ignored until its
//! time, and until then only the events' keys show which timers have fired.
//!
//! The leader signs checkpoints with `controller.key`, as it does epochs, because a checkpoint suppresses
//! timers.
//!
//! Checkpoints are sent on each new connection and repeated by the leader. They are outside the content
//! root, which would otherwise change every few minutes and never match that of an older agent. The leader
//! also keeps a more detailed [`Progress`] in etcd, which survives the loss of every disk.

use bytes::Bytes;
use cairn_bundle::key::SecretKey;
use cairn_control::timers::ledger::Progress;
use cairn_gossip::directive::CHANNEL_BYTES_MAX;
use cairn_gossip::{Fault, Notice, NoticeInfo};
use serde::{Deserialize, Serialize};

use crate::controller_record::Kind;
use crate::identity::Verifier;

const HANDLED: Kind = Kind { what: WHAT, domain: "cairn 2026 handled timers signature v1" };
const PROGRESS: Kind = Kind { what: WHAT, domain: "cairn 2026 timer progress signature v1" };
const PROGRESS_FORMAT: u8 = 1;
const WHAT: &str = "record of handled timers";

/// The format that this release writes, and the only one it reads.
pub const HANDLED_FORMAT: u8 = 1;

/// See the [module](self).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Handled {
    /// `<ruleset>/<name>`.
    pub channel: String,
    /// Every instant up to here was fired, or left out on the record. Milliseconds since the Unix epoch.
    /// The later one wins.
    pub until_ms: i64,
}

impl Handled {
    /// A format byte, then postcard.
    fn encode(&self) -> Bytes {
        // Serialising into memory has no failure of its own left but running out of it.
        Bytes::from(postcard::to_extend(self, vec![HANDLED_FORMAT]).unwrap_or_default())
    }

    /// Reads a record; who signed it is another question. What a later release added at the end is
    /// skipped.
    fn decode(bytes: &[u8]) -> Result<Handled, Fault> {
        let handled: Handled = match bytes.split_first() {
            Some((&HANDLED_FORMAT, body)) => {
                let read = postcard::take_from_bytes(body);
                read.map(|(read, _later)| read).map_err(|error| Fault::malformed(WHAT, &error))?
            }
            Some((format, _)) => {
                let (actual, supported) = (u16::from(*format), u16::from(HANDLED_FORMAT));
                return Err(Fault::UnknownFormat { subject: WHAT, actual, supported });
            }
            None => {
                return Err(Fault::Malformed { subject: WHAT, reason: "it is empty".to_owned() });
            }
        };
        let named = handled.channel.len();
        if named > CHANNEL_BYTES_MAX {
            let (actual, max) = (named as u64, CHANNEL_BYTES_MAX as u64);
            return Err(Fault::OverLimit { subject: "channel bytes", actual, max });
        }
        Ok(handled)
    }

    /// Signs it as whoever leads.
    pub fn sign(&self, controller: &SecretKey) -> Notice {
        Notice { kind: Notice::TIMERS, body: HANDLED.sign(self.encode(), controller) }
    }

    /// What a notice says that this node has taken before: its signature is not checked again.
    pub fn taken(notice: &Notice) -> Option<Handled> {
        Handled::decode(&HANDLED.open(&notice.body).ok()?.body).ok()
    }
}

/// The value of a channel's checkpoint in etcd.
pub fn sign_progress(channel: &str, progress: &Progress, controller: &SecretKey) -> Bytes {
    let body = postcard::to_extend(&(channel, progress), vec![PROGRESS_FORMAT]).unwrap_or_default();
    PROGRESS.sign(body.into(), controller)
}

impl Verifier {
    /// Reads a notice of the kind [`Notice::TIMERS`], if a controller signed it.
    ///
    /// # Errors
    /// The fault of whoever sent it.
    pub fn handled(&self, notice: &Notice) -> Result<Handled, Fault> {
        Handled::decode(&HANDLED.verify(self, &notice.body)?)
    }

    /// Reads a value of [`sign_progress`]. Fields of later releases are skipped.
    ///
    /// # Errors
    /// If it is not a controller's checkpoint of this channel.
    pub fn timer_progress(&self, channel: &str, value: Bytes) -> Result<Progress, Fault> {
        let body = PROGRESS.verify(self, &value)?;
        match postcard::take_from_bytes::<(u8, &str, Progress)>(&body) {
            Ok(((PROGRESS_FORMAT, of, progress), _later)) if of == channel => Ok(progress),
            _ => {
                let reason = format!("not a record of format {PROGRESS_FORMAT} for {channel}");
                Err(Fault::Malformed { subject: WHAT, reason })
            }
        }
    }
}

impl From<&Handled> for NoticeInfo {
    fn from(handled: &Handled) -> NoticeInfo {
        let order = u64::try_from(handled.until_ms).unwrap_or(0);
        NoticeInfo { name: handled.channel.clone(), order, epoch: None }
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

    fn handled() -> Handled {
        Handled { channel: "hunt/prod".to_owned(), until_ms: 1_700_000_000_000 }
    }

    /// As the first version that had this record wrote it.
    const FROZEN: &[u8] = b"\x01\x09hunt/prod\x80\xa0\xab\xfe\xf9\x62";

    #[test]
    fn the_frozen_record_reads_and_is_still_written() {
        assert_eq!(Handled::decode(FROZEN), Ok(handled()));
        assert_eq!(handled().encode(), FROZEN);
        assert_eq!(Handled::decode(&[FROZEN, b"later"].concat()), Ok(handled()));
        for end in 0..FROZEN.len() {
            assert!(Handled::decode(&FROZEN[..end]).is_err(), "{end}");
        }
        let newer = [b"\x02", &FROZEN[1..]].concat();
        assert!(matches!(Handled::decode(&newer), Err(Fault::UnknownFormat { actual: 2, .. })));
        let long = Handled { channel: "c".repeat(CHANNEL_BYTES_MAX + 1), ..handled() };
        assert!(matches!(Handled::decode(&long.encode()), Err(Fault::OverLimit { .. })));
    }

    #[test]
    fn a_controller_signs_it_and_nobody_changes_it() {
        let roles = [(2, Role::Operator), (3, Role::Controller)];
        let entries = roles.map(|(seed, role)| KeyEntry {
            key: key(seed).public(),
            name: format!("key {seed}"),
            roles: vec![role],
        });
        let list = SignedKeyList::sign(&key(1), &KeyList::new(1, entries.into())).unwrap();
        let verifier = Verifier::new(Keyring::open(&key(1).public(), &list).unwrap());

        let notice = handled().sign(&key(3));
        assert_eq!(verifier.handled(&notice), Ok(handled()));
        // Any other key, such as a node's own, decides nothing for whoever leads.
        for other in [2, 7] {
            let refused = verifier.notice(&handled().sign(&key(other)));
            assert!(matches!(refused, Err(Fault::KeyNotAllowed { .. })), "{other}: {refused:?}");
        }
        // No counter that one record could use up: the later instant wins.
        let noted = verifier.notice(&notice).unwrap();
        assert_eq!((noted.name.as_str(), noted.order), ("hunt/prod", 1_700_000_000_000));
        let before_1970 = Handled { until_ms: -1, ..handled() };
        assert_eq!(NoticeInfo::from(&before_1970).order, 0);
        for at in 0..notice.body.len() {
            let mut forged = notice.body.to_vec();
            forged[at] ^= 1;
            let forged = Notice { kind: Notice::TIMERS, body: forged.into() };
            assert!(verifier.handled(&forged).is_err(), "{at}");
        }
    }
}
