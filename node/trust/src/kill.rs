//! The signed record that switches a rule or a fragment off on a channel, or on again.
//!
//! Each node keeps the latest of every (channel, name): a [`Notice`] whose order is its counter, and of
//! two with one counter the one that switches off is the higher. An operator signs it. Whoever leads may
//! sign one thing, the end of a kill that was to last for some time, and shows the operator's own record
//! with it.

use bytes::Bytes;
use cairn_bundle::key::SecretKey;
use cairn_bundle::trust::Role;
use cairn_gossip::{Fault, Noted, Notice, Signature, notice};
use cairn_merkle::Digest;
use serde::{Deserialize, Serialize};

use crate::identity::{Signed, Verifier};

const DOMAIN: &str = "cairn 2026 kill signature v1";
const WHAT: &str = "kill";

/// The format that this release writes, and the only one it reads.
pub const KILL_FORMAT: u8 = 1;
/// Most bytes of an encoded record that ends no other. A longer one is refused.
pub const KILL_BYTES_MAX: usize = 4 * 1024;
/// Most bytes of channel and name together.
const NAME_BYTES_MAX: usize = 255;

/// What an operator said last about a rule or a fragment.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Kill {
    /// `<ruleset>/<name>`.
    pub channel: String,
    /// Name of the rule or of the fragment.
    pub rule: String,
    /// One more than that of the record which it follows, from 1.
    pub counter: u32,
    /// Switched off, or on again.
    pub off: bool,
    /// Why.
    pub reason: String,
    /// Who.
    pub actor: String,
    /// The writer's wall clock, milliseconds since the Unix epoch. Informative only.
    pub time_ms: u64,
    /// After how many milliseconds whoever leads switches it on again, by a monotonic clock; none:
    /// never.
    pub lasts_ms: Option<u64>,
    /// The operator's record that a leader ends with this one, as it was signed.
    pub ends: Option<Bytes>,
}

impl Kill {
    /// A format byte, then postcard.
    ///
    /// # Errors
    /// A limit that it breaks.
    pub fn encode(&self) -> Result<Bytes, Fault> {
        let bytes = postcard::to_extend(self, vec![KILL_FORMAT]);
        let bytes = bytes.map_err(|error| Fault::malformed(WHAT, &error))?;
        self.check(bytes.len())?;
        Ok(Bytes::from(bytes))
    }

    /// Reads a record; who signed it is another question. What a later release added at the end is
    /// skipped.
    ///
    /// # Errors
    /// What is wrong with the bytes. Never panics.
    pub fn decode(bytes: &[u8]) -> Result<Kill, Fault> {
        let kill: Kill = match bytes.split_first() {
            Some((&KILL_FORMAT, body)) => {
                let read = postcard::take_from_bytes(body);
                read.map(|(kill, _later)| kill).map_err(|error| Fault::malformed(WHAT, &error))?
            }
            Some((format, _)) => {
                let (actual, supported) = (u16::from(*format), u16::from(KILL_FORMAT));
                return Err(Fault::UnknownFormat { what: WHAT, actual, supported });
            }
            None => return Err(Fault::Malformed { what: WHAT, reason: "it is empty".to_owned() }),
        };
        kill.check(bytes.len())?;
        Ok(kill)
    }

    fn check(&self, encoded_bytes: usize) -> Result<(), Fault> {
        let own = encoded_bytes.saturating_sub(self.ends.as_ref().map_or(0, Bytes::len));
        let named = self.channel.len() + self.rule.len();
        for (what, actual, max) in [
            ("kill bytes", own, KILL_BYTES_MAX),
            ("bytes of the names in a kill", named, NAME_BYTES_MAX),
        ] {
            if actual > max {
                return Err(Fault::OverLimit { what, actual: actual as u64, max: max as u64 });
            }
        }
        Ok(())
    }

    /// The name of its register. No channel has a blank in its name.
    pub fn register(&self) -> String {
        format!("{} {}", self.channel, self.rule)
    }

    /// The higher one wins.
    pub fn order(&self) -> u64 {
        u64::from(self.counter) * 2 + u64::from(self.off)
    }

    /// Signs it.
    ///
    /// # Errors
    /// See [`Kill::encode`].
    pub fn sign(&self, key: &SecretKey) -> Result<Notice, Fault> {
        let body = self.encode()?;
        let signature = Signature(key.sign(DOMAIN, &body).bytes);
        let signed = notice::Signed { body, key: key.public().to_bytes(), signature };
        let body = postcard::to_stdvec(&signed).map_err(|error| Fault::malformed(WHAT, &error))?;
        Ok(Notice { kind: Notice::KILL, body: Bytes::from(body) })
    }

    /// What whoever leads signs once the time of this one is over. `signed` is this one as a notice.
    #[must_use]
    pub fn ended(&self, signed: &Notice, by: &str, time_ms: u64) -> Kill {
        Kill {
            channel: self.channel.clone(),
            rule: self.rule.clone(),
            counter: self.counter.saturating_add(1),
            off: false,
            reason: "its time was over".to_owned(),
            actor: by.to_owned(),
            time_ms,
            lasts_ms: None,
            ends: Some(signed.body.clone()),
        }
    }

    /// Whether this is what [`Kill::ended`] makes of `ended`.
    fn rightly_ends(&self, ended: &Kill) -> bool {
        let same = (&self.channel, &self.rule) == (&ended.channel, &ended.rule);
        let follows = ended.counter.checked_add(1) == Some(self.counter);
        let had_a_time = ended.off && ended.lasts_ms.is_some() && ended.ends.is_none();
        same && follows && had_a_time && !self.off && self.lasts_ms.is_none()
    }
}

/// A record, and what was signed around it.
fn read(body: &[u8]) -> Result<(Kill, notice::Signed), Fault> {
    let (signed, rest) = postcard::take_from_bytes::<notice::Signed>(body)
        .map_err(|error| Fault::malformed(WHAT, &error))?;
    if !rest.is_empty() {
        return Err(Fault::Trailing { what: WHAT, extra_bytes: rest.len() });
    }
    Ok((Kill::decode(&signed.body)?, signed))
}

/// The digests of all that somebody signed in a record: what `cairn keys revoke --keep-live` keeps.
pub fn signed_in(notice: &Notice) -> Vec<Digest> {
    let Ok((kill, signed)) = read(&notice.body) else { return Vec::new() };
    let ended = kill.ends.as_ref().and_then(|ended| read(ended).ok());
    let all = [Some(signed), ended.map(|(_, signed)| signed)];
    all.into_iter().flatten().map(|signed| Digest::of(&signed.body)).collect()
}

impl Verifier {
    /// Reads a notice of the kind [`Notice::KILL`], if whoever signed it may say that.
    ///
    /// # Errors
    /// The fault of whoever sent it.
    pub fn kill(&self, notice: &Notice) -> Result<Kill, Fault> {
        let (kill, signed) = read(&notice.body)?;
        let Some(ended) = &kill.ends else {
            self.signed_kill(Role::Operator, &signed)?;
            return Ok(kill);
        };
        self.signed_kill(Role::Controller, &signed)?;
        let (ended, signed) = read(ended)?;
        self.signed_kill(Role::Operator, &signed)?;
        if !kill.rightly_ends(&ended) {
            let reason = "a controller ends what was to last for some time, and nothing else";
            return Err(Fault::KeyNotAllowed { what: WHAT, reason: reason.to_owned() });
        }
        Ok(kill)
    }

    fn signed_kill(&self, role: Role, signed: &notice::Signed) -> Result<(), Fault> {
        let kill = Signed {
            what: WHAT,
            domain: DOMAIN,
            bytes: &signed.body,
            by: &signed.key,
            signature: &signed.signature,
        };
        self.role(role, &kill, &Digest::of(&signed.body))
    }
}

impl From<&Kill> for Noted {
    fn from(kill: &Kill) -> Noted {
        Noted { name: kill.register(), order: kill.order(), epoch: None }
    }
}

#[cfg(test)]
mod tests {
    use cairn_bundle::trust::{KeyEntry, KeyList, Keyring, SignedKeyList};
    use cairn_gossip::Verify as _;

    use super::*;

    fn key(seed: u8) -> SecretKey {
        SecretKey::from_seed([seed; 32])
    }

    fn kill(counter: u32, off: bool) -> Kill {
        Kill {
            channel: "hunt/prod".to_owned(),
            rule: "crypt_drop".to_owned(),
            counter,
            off,
            reason: "drops twice".to_owned(),
            actor: "alice".to_owned(),
            time_ms: 1_700_000_000_000,
            lasts_ms: off.then_some(7_200_000),
            ends: None,
        }
    }

    /// Key 2 is an operator's, 3 a controller's, 4 a publisher's.
    fn verifier() -> Verifier {
        let entry = |seed, role| KeyEntry {
            key: key(seed).public(),
            name: format!("key {seed}"),
            roles: vec![role],
        };
        let roles = [(2, Role::Operator), (3, Role::Controller), (4, Role::Publisher)];
        let entries = roles.into_iter().map(|(seed, role)| entry(seed, role)).collect();
        let list = SignedKeyList::sign(&key(1), &KeyList::new(1, entries)).unwrap();
        Verifier::new(Keyring::open(&key(1).public(), &list).unwrap())
    }

    /// As the first version that had this record wrote it.
    const FROZEN: &[u8] = b"\x01\x09hunt/prod\x0acrypt_drop\x03\x01\x0bdrops twice\x05alice\
        \x80\xd0\x95\xff\xbc\x31\x01\x80\xba\xb7\x03\x00";

    #[test]
    fn the_frozen_record_reads_and_is_still_written() {
        assert_eq!(Kill::decode(FROZEN), Ok(kill(3, true)));
        assert_eq!(kill(3, true).encode().unwrap(), FROZEN);
        assert_eq!(Kill::decode(&[FROZEN, b"later"].concat()), Ok(kill(3, true)));
        for end in 0..FROZEN.len() {
            assert!(Kill::decode(&FROZEN[..end]).is_err(), "{end}");
        }
        let newer = [b"\x02", &FROZEN[1..]].concat();
        assert!(matches!(Kill::decode(&newer), Err(Fault::UnknownFormat { actual: 2, .. })));
        let long = |reason: usize, rule: usize| Kill {
            reason: "r".repeat(reason),
            rule: "r".repeat(rule),
            ..kill(1, true)
        };
        assert!(long(3_000, 128).encode().is_ok());
        assert!(matches!(long(5_000, 1).encode(), Err(Fault::OverLimit { .. })));
        assert!(matches!(long(1, 250).encode(), Err(Fault::OverLimit { .. })));
    }

    #[test]
    fn the_later_one_wins_and_off_wins_a_tie() {
        let orders =
            [kill(1, false), kill(1, true), kill(2, false), kill(2, true)].map(|k| k.order());
        assert!(orders.is_sorted_by(|a, b| a < b), "{orders:?}");
        assert_eq!(kill(u32::MAX, true).order(), u64::from(u32::MAX) * 2 + 1);
    }

    #[test]
    fn operators_switch_and_a_controller_ends_what_had_a_time() {
        let verifier = verifier();
        let denied = |notice: &Notice| {
            let refused = verifier.notice(notice);
            assert!(matches!(refused, Err(Fault::KeyNotAllowed { .. })), "{refused:?}");
        };
        let timed = kill(3, true).sign(&key(2)).unwrap();
        let noted = verifier.notice(&timed).unwrap();
        assert_eq!((noted.name.as_str(), noted.order), ("hunt/prod crypt_drop", 7));
        denied(&kill(3, true).sign(&key(3)).unwrap());
        denied(&kill(3, false).sign(&key(3)).unwrap());
        denied(&kill(3, true).sign(&key(4)).unwrap());

        let end = kill(3, true).ended(&timed, "node-1", 9);
        let ended = end.sign(&key(3)).unwrap();
        assert_eq!(verifier.kill(&ended), Ok(end.clone()));
        assert_eq!(verifier.notice(&ended).unwrap().order, 8);
        assert_eq!((signed_in(&timed).len(), signed_in(&ended).len()), (1, 2));
        denied(&end.sign(&key(2)).unwrap());
        let other = |change: fn(&mut Kill)| {
            let mut end = end.clone();
            change(&mut end);
            denied(&end.sign(&key(3)).unwrap());
        };
        other(|end| end.off = true);
        other(|end| end.counter += 1);
        other(|end| end.rule = "dragon_night".to_owned());
        other(|end| end.channel = "hunt/test".to_owned());
        // For good is for good.
        let lasting = Kill { lasts_ms: None, ..kill(3, true) };
        let signed = lasting.sign(&key(2)).unwrap();
        denied(&lasting.ended(&signed, "node-1", 9).sign(&key(3)).unwrap());

        let mut forged = timed.body.to_vec();
        forged[20] ^= 1;
        assert!(verifier.notice(&Notice { kind: Notice::KILL, body: forged.into() }).is_err());
        let longer = [&timed.body[..], b"x"].concat();
        let longer = verifier.notice(&Notice { kind: Notice::KILL, body: longer.into() });
        assert!(matches!(longer, Err(Fault::Trailing { .. })));
    }
}
