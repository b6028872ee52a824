//! The state of one kill switch: its latest record, and the kills that this record has not seen.

use std::cmp::Reverse;

use cairn_gossip::notice::Signed;
use cairn_gossip::{Fault, Notice, NoticeInfo};
use cairn_merkle::{Digest, decode};
use cairn_types::kills::Seen;
use cairn_types::signers::SignedBy;

use super::record::{DOCUMENT, Kill, Record};

/// Maximum number of concurrent kills beside the latest record, so that a notice fits its limit. Further ones
/// are dropped; the rule stays disabled by the others.
const CONCURRENT_MAX: usize = 4;
/// Maximum number of kills that a record lists one by one. Older ones count as seen.
const SEEN_MAX: usize = 32;

/// One kill switch. Without concurrent kills its notice is a plain [`Record`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Register {
    latest: Record,
    concurrent: Vec<Record>,
}

impl From<Record> for Register {
    fn from(latest: Record) -> Register {
        Register { latest, concurrent: Vec::new() }
    }
}

impl Register {
    /// Decodes a notice without verifying signatures; [`crate::records::authority::kill`] does both.
    ///
    /// # Errors
    /// The bytes are malformed, or the records are not concurrent. Never panics.
    pub fn decode(notice: &Notice) -> Result<Register, Fault> {
        let (latest, rest) = decode::take_from_bytes(&notice.body)
            .map_err(|error| Fault::malformed(DOCUMENT, &error))?;
        let concurrent: Vec<Signed> = match decode::take_from_bytes(rest) {
            _ if rest.is_empty() => Vec::new(),
            Ok((concurrent, [])) => concurrent,
            _ => return Err(Fault::Trailing { subject: DOCUMENT, extra_bytes: rest.len() }),
        };
        let concurrent = concurrent.into_iter().map(Record::new).collect::<Result<_, _>>()?;
        let register = Register { latest: Record::new(latest)?, concurrent };
        // Any peer can combine signed records, so only the result of a merge is accepted.
        let name = register.latest.kill.register_name();
        let is_merged = register.records().all(|record| record.kill.register_name() == name)
            && register.merge(&register).notice() == *notice;
        match rest.is_empty() || is_merged {
            true => Ok(register),
            false => Err(Fault::malformed(DOCUMENT, &"its records are not concurrent")),
        }
    }

    pub fn notice(&self) -> Notice {
        let concurrent: Vec<&Signed> =
            self.concurrent.iter().map(|record| &record.signed).collect();
        if concurrent.is_empty() {
            return self.latest.notice();
        }
        // Serialising into memory cannot fail.
        let body = postcard::to_vec(&(&self.latest.signed, concurrent)).unwrap_or_default();
        Notice { kind: Notice::KILL, body: body.into() }
    }

    /// Merges two verified notices, for [`cairn_gossip::Verify::merge`]. `None` for other kinds of notices.
    pub fn merge_notices(known: &Notice, offered: &Notice) -> Option<Notice> {
        (known.kind == Notice::KILL).then_some(())?;
        Some(Register::decode(known).ok()?.merge(&Register::decode(offered).ok()?).notice())
    }

    pub(crate) fn merge(&self, other: &Register) -> Register {
        let rank = |record: &&Record| {
            (record.kill.order(), record.digest(), record.signed.key, record.signed.signature.0)
        };
        let latest = std::cmp::max_by_key(&self.latest, &other.latest, rank);
        let seen = latest.seen();
        let is_unseen = |record: &&Record| {
            let is_seen = record.kill.counter < seen.below || seen.kills.contains(&record.id());
            record.kill.off
                && !is_seen
                && record.digest() != latest.digest()
                && rank(record) < rank(&latest)
        };
        let mut concurrent: Vec<&Record> =
            self.records().chain(other.records()).filter(is_unseen).collect();
        concurrent.sort_by_key(|record| Reverse(rank(record)));
        concurrent.dedup_by_key(|record| record.digest());
        let concurrent = concurrent.into_iter().take(CONCURRENT_MAX).cloned().collect();
        Register { latest: latest.clone(), concurrent }
    }

    /// Returns all records, the latest first.
    pub fn records(&self) -> impl Iterator<Item = &Record> {
        std::iter::once(&self.latest).chain(&self.concurrent)
    }

    /// Returns the record with the highest counter.
    pub fn latest(&self) -> &Record {
        &self.latest
    }

    /// Returns the record that decides whether the rule is disabled: the longest kill, if there is one.
    pub fn effective(&self) -> &Kill {
        let kills = self.records().map(|record| &record.kill).filter(|kill| kill.off);
        let longest = kills.min_by_key(|kill| Reverse(kill.duration_ms.unwrap_or(u64::MAX)));
        longest.unwrap_or(&self.latest.kill)
    }

    /// Returns the time after which the leader enables the rule. An expiry ends only the kill that it embeds, so
    /// concurrent kills have none.
    pub(super) fn duration_ms(&self) -> Option<u64> {
        let kill = &self.latest.kill;
        kill.duration_ms.filter(|_| kill.off && self.concurrent.is_empty())
    }

    /// Returns an order that is equal on nodes with the same counter and the same effect. Without concurrent
    /// kills it is [`Kill::order`].
    pub fn order(&self) -> u64 {
        self.latest.kill.order() | u64::from(self.effective().off)
    }

    /// Returns the kills that the next record has seen.
    pub(super) fn seen(&self) -> Seen {
        let mut seen = self.latest.seen();
        for record in self.records().filter(|record| record.kill.off) {
            seen.kills.extend(record.kill.seen.iter().flat_map(|seen| &seen.kills));
            seen.kills.push(record.id());
        }
        seen.kills.sort_unstable();
        seen.kills.dedup();
        let excess = seen.kills.len().saturating_sub(SEEN_MAX);
        let dropped = seen.kills.drain(..excess).next_back();
        seen.below = seen.below.max(dropped.map_or(0, |(counter, _)| counter.saturating_add(1)));
        seen
    }

    /// Returns the digests of all signed records.
    pub fn signed_digests(&self) -> Vec<Digest> {
        let expired = self.latest.expired_kill().ok().flatten();
        self.records().chain(&expired).map(Record::digest).collect()
    }

    /// Returns the same digests by their signers.
    pub(super) fn signed_by(&self) -> SignedBy {
        let (expired, mut all) = (self.latest.expired_kill().ok().flatten(), SignedBy::new());
        for record in self.records().chain(&expired) {
            all.entry(Digest(record.signed.key)).or_default().insert(record.digest());
        }
        all
    }
}

impl From<&Register> for NoticeInfo {
    fn from(register: &Register) -> NoticeInfo {
        NoticeInfo {
            name: register.latest.kill.register_name(),
            order: register.order(),
            epoch: None,
        }
    }
}

#[cfg(test)]
mod tests {
    use cairn_gossip::Signature;

    use super::*;

    fn signed(kill: &Kill) -> Register {
        let signed =
            Signed { body: kill.encode().unwrap(), key: [0; 32], signature: Signature::default() };
        Record::new(signed).unwrap().into()
    }

    /// Returns the record of an operator who sees `before`.
    fn successor(before: Option<&Register>, off: bool, reason: &str) -> Register {
        signed(&Kill {
            channel: "hunt/prod".to_owned(),
            rule: "pay".to_owned(),
            counter: before.map_or(1, |before| before.latest.kill.counter + 1),
            off,
            reason: reason.to_owned(),
            duration_ms: off.then_some(1),
            seen: Some(before.map(Register::seen).unwrap_or_default()),
            ..Kill::default()
        })
    }

    fn merged(a: &Register, b: &Register) -> Register {
        let notice = Register::merge_notices(&a.notice(), &b.notice()).unwrap();
        assert_eq!(Some(&notice), Register::merge_notices(&b.notice(), &a.notice()).as_ref());
        Register::decode(&notice).unwrap()
    }

    #[test]
    fn kill_wins_over_concurrent_unkill() {
        let first = successor(None, true, "first");
        let unkill = successor(Some(&first), false, "false alarm");
        assert_eq!(merged(&first, &unkill), unkill);

        let unseen = successor(None, true, "unseen");
        let both = merged(&unkill, &unseen);
        assert_eq!((both.effective().off, both.effective().reason.as_str()), (true, "unseen"));
        assert_eq!(merged(&both, &first), both);

        let fixed = successor(Some(&both), false, "fixed");
        for older in [&first, &unkill, &unseen, &both] {
            assert_eq!(merged(&fixed, older), fixed);
        }
    }

    #[test]
    fn a_kill_survives_being_merged_with_another_kill() {
        let (a, b) = (successor(None, true, "a"), successor(None, true, "b"));
        let unkill = successor(Some(&a), false, "only a");
        assert_eq!(merged(&merged(&a, &b), &unkill).effective().reason, "b");
        let expiry = signed(&a.latest.expiry("leader", 0));
        assert!(!merged(&a, &expiry).effective().off);
        assert_eq!(merged(&merged(&a, &b), &expiry).effective().reason, "b");
    }

    #[test]
    fn superseded_kill_is_not_resurrected_by_long_history() {
        let mut history = vec![successor(None, true, "first")];
        for count in 1..200 {
            history.push(successor(history.last(), count % 2 == 0, "again"));
        }
        let last = history.last().unwrap();
        assert!(last.seen().kills.len() <= SEEN_MAX);
        assert!(history.iter().all(|older| merged(last, older) == *last));
    }

    #[test]
    fn a_stored_unkill_of_release_0_1_supersedes_all_lower_counters() {
        let kill = successor(None, true, "first");
        let unkill =
            signed(&Kill { seen: None, ..successor(Some(&kill), false, "old").latest.kill });
        assert_eq!(merged(&successor(None, true, "other"), &unkill), unkill);
    }

    #[test]
    fn a_superseded_kill_cannot_be_attached_to_its_unkill() {
        let kill = successor(None, true, "first");
        let latest = successor(Some(&kill), false, "fixed").latest;
        let forged = Register { latest, concurrent: vec![kill.latest] };
        assert!(Register::decode(&forged.notice()).is_err());
    }

    #[test]
    fn a_kill_after_a_restore_survives_the_higher_counters_of_the_lost_history() {
        let backup = successor(Some(&successor(None, true, "old")), false, "old");
        let mut lost = backup.clone();
        for off in [true, false, true, false] {
            lost = successor(Some(&lost), off, "lost");
        }
        assert_eq!(merged(&successor(Some(&backup), true, "new"), &lost).effective().reason, "new");
    }
}
