//! All kill switches of the cluster, as one node knows them.

use std::collections::BTreeMap;
use std::time::Duration;

use cairn_gossip::Time;
use cairn_merkle::Digest;
use cairn_types::kills::KillStatus;

use super::record::{Kill, Record};
use super::register::Register;
use crate::timing::REVOCATION_GRACE;

/// Every register by its name: at most [`cairn_gossip::notice::NOTICES_MAX`], like the replica.
#[derive(Debug, Default)]
pub struct Kills {
    entries: BTreeMap<String, Entry>,
    /// Revoked registers, each with the end of its grace period.
    revoked: BTreeMap<String, (Register, Time)>,
}

#[derive(Debug)]
struct Entry {
    register: Register,
    /// The time at which this node received the register, or started.
    since: Time,
    /// Whether this node has signed the kill's expiry.
    is_expiring: bool,
}

/// The disabled rules and fragments of one channel.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Disabled {
    /// Each killed rule or fragment, with the rules that a fragment had when it was killed.
    kills: Vec<(String, Vec<String>)>,
    /// A change token, which differs after every change.
    pub changes: u64,
}

impl Disabled {
    /// Returns the names to disable in a version: the killed names, and rules that have moved out of a killed
    /// fragment. `is_in(rule, fragment)` tests membership in that version.
    pub fn names(&self, is_in: impl Fn(&str, &str) -> bool) -> Vec<String> {
        let names = self.kills.iter().flat_map(|(name, rules)| {
            std::iter::once(name).chain(rules.iter().filter(|rule| !is_in(rule, name)))
        });
        names.cloned().collect()
    }
}

impl Kills {
    /// Stores a register that the replica has merged and made durable.
    pub fn insert(&mut self, register: Register, now: Time) {
        let name = register.latest().kill.register_name();
        self.revoked.remove(&name);
        self.entries.insert(name, Entry { register, since: now, is_expiring: false });
    }

    /// Removes a register whose signer was revoked. Its rules stay disabled for a grace period.
    pub fn remove(&mut self, register: &Register, now: Time) {
        let removed = self.entries.remove_entry(&register.latest().kill.register_name());
        if let Some((name, entry)) = removed.filter(|(_, entry)| entry.register.effective().off) {
            self.revoked.insert(name, (entry.register, now.plus(REVOCATION_GRACE)));
        }
    }

    /// Drops the revoked registers whose grace period is over, and returns their kills.
    pub(crate) fn take_lapsed(&mut self, now: Time) -> Vec<Kill> {
        let lapsed = self.revoked.extract_if(.., |_, (_, until)| *until <= now);
        lapsed.map(|(_, (register, _))| register.effective().clone()).collect()
    }

    /// Returns the result of submitting `record`: `Ok` once it is stored, the kill or unkill in effect if
    /// another record superseded it, and `None` while neither is the case.
    pub fn outcome(&self, record: &Record) -> Option<Result<(), &Kill>> {
        let register = &self.entries.get(&record.kill.register_name())?.register;
        if register.records().any(|stored| stored == record) {
            return Some(Ok(()));
        }
        (register.latest().kill.order() >= record.kill.order()).then(|| Err(register.effective()))
    }

    /// Returns the disabled rules and fragments of a channel.
    pub fn disabled(&self, channel: &str) -> Disabled {
        let mut disabled = Disabled::default();
        let all = self.registers().chain(self.revoked.values().map(|(register, _)| register));
        for register in all.filter(|one| one.effective().channel == channel) {
            let kills = register.records().map(|record| &record.kill).filter(|kill| kill.off);
            disabled.kills.extend(kills.map(|kill| (kill.rule.clone(), kill.rules.clone())));
            // A concurrent kill can add rules without changing the order.
            let concurrent = register.records().skip(1).count() as u64;
            disabled.changes = disabled.changes.wrapping_add(register.order() + (concurrent << 16));
        }
        disabled
    }

    /// Returns the unkills and expiries that are in effect on a channel.
    pub fn lifted(&self, channel: &str) -> impl Iterator<Item = &Kill> {
        let kills = self.registers().map(Register::effective);
        kills.filter(move |kill| !kill.off && kill.channel == channel)
    }

    pub(crate) fn registers(&self) -> impl Iterator<Item = &Register> {
        self.entries.values().map(|entry| &entry.register)
    }

    /// Returns the number of disabled rules and fragments on all channels.
    pub fn disabled_count(&self) -> usize {
        self.registers().filter(|register| register.effective().off).count()
    }

    /// Returns a digest of the kill switches in effect; 0 without any register.
    pub(crate) fn digest(&self) -> u64 {
        let position =
            |(name, entry): (&String, &Entry)| format!("{name} {}", entry.register.order());
        let positions: Vec<String> = self.entries.iter().map(position).collect();
        if positions.is_empty() {
            return 0;
        }
        let parts: Vec<&[u8]> = positions.iter().map(|position| position.as_bytes()).collect();
        let digest = Digest::derive("cairn 2026 kills in force v1", &parts);
        digest.0.first_chunk().map_or(0, |bytes| u64::from_le_bytes(*bytes))
    }

    /// Returns a digest of the names that are disabled on a channel.
    pub(crate) fn channel_digest(&self, channel: &str) -> u64 {
        let kills = self.registers().map(Register::effective);
        let disabled = kills.filter(|kill| kill.off && kill.channel == channel);
        let names = Vec::from_iter(disabled.map(|kill| kill.rule.as_bytes()));
        let digest = Digest::derive("cairn 2027 disabled names v1", &names);
        digest.0.first_chunk().map_or(0, |bytes| u64::from_le_bytes(*bytes))
    }

    /// Returns the kills whose duration is over, each once.
    pub(crate) fn take_expired(&mut self, now: Time) -> Vec<Record> {
        let is_due = |entry: &&mut Entry| {
            !entry.is_expiring && entry.expires_at().is_some_and(|at| at <= now)
        };
        let expired = self.entries.values_mut().filter(is_due).map(|entry| {
            entry.is_expiring = true;
            entry.register.latest().clone()
        });
        expired.collect()
    }

    pub(crate) fn next_expiry(&self, now: Time) -> Option<Time> {
        let lapses = self.revoked.values().map(|(_, until)| *until);
        self.entries
            .values()
            .filter_map(Entry::expires_at)
            .chain(lapses)
            .filter(|at| *at > now)
            .min()
    }

    /// Returns every register, without its progress in the fleet.
    pub(crate) fn statuses(&self, now: Time) -> impl Iterator<Item = KillStatus> {
        self.entries.values().map(move |Entry { register, since, .. }| {
            let elapsed_ms = u64::try_from(now.since(*since).as_millis()).unwrap_or(u64::MAX);
            let kill = register.effective();
            KillStatus {
                channel: kill.channel.clone(),
                rule: kill.rule.clone(),
                off: kill.off,
                actor: kill.actor.clone(),
                reason: kill.reason.clone(),
                time_ms: kill.time_ms,
                lasts_ms: register.duration_ms(),
                left_ms: kill.duration_ms.map(|ms| ms.saturating_sub(elapsed_ms)),
                counter: register.latest().kill.counter,
                confirmed: 0,
                nodes: 0,
                behind: Vec::new(),
                signed: register.signed_digests(),
                signed_by: register.signed_by(),
                seen: Some(register.seen()),
                rules: kill.rules.clone(),
                ignored_by: None,
            }
        })
    }

    #[cfg(debug_assertions)]
    pub(crate) fn check_invariants(&self) {
        for (name, Entry { register, .. }) in &self.entries {
            assert!(register.records().all(|record| record.kill.register_name() == *name));
            assert!(
                register.records().skip(1).all(|record| record.kill.off),
                "{name} has a concurrent unkill"
            );
        }
        for (name, (register, _)) in &self.revoked {
            assert!(!self.entries.contains_key(name), "{name} is both valid and revoked");
            assert!(register.effective().off, "{name} has a grace period, and disables nothing");
        }
    }
}

impl Entry {
    fn expires_at(&self) -> Option<Time> {
        Some(self.since.plus(Duration::from_millis(self.register.duration_ms()?)))
    }
}

#[cfg(test)]
mod tests {
    use cairn_gossip::Signature;
    use cairn_gossip::notice::Signed;

    use super::*;

    fn record(channel: &str, rule: &str, counter: u32, off: bool) -> Record {
        let (channel, rule) = (channel.to_owned(), rule.to_owned());
        let (seen, rules) = (Some(Default::default()), vec!["pay".to_owned()]);
        let kill = Kill {
            channel,
            rule,
            counter,
            off,
            duration_ms: Some(5),
            seen,
            rules,
            ..Kill::default()
        };
        let signature = Signature::default();
        Record::new(Signed { body: kill.encode().unwrap(), key: [0; 32], signature }).unwrap()
    }

    fn at(ms: u64) -> Time {
        Time::ZERO.plus(Duration::from_millis(ms))
    }

    #[test]
    fn channels_are_independent_and_changes_alter_digest() {
        let mut kills = Kills::default();
        assert_eq!((kills.digest(), kills.disabled("h/a")), (0, Disabled::default()));
        kills.insert(record("h/a", "loot", 1, true).into(), at(0));
        let (killed, digest) = (kills.disabled("h/a"), kills.digest());
        assert_eq!(killed.names(|_, _| true), ["loot"]);
        assert_eq!((kills.disabled_count(), kills.disabled("h/b")), (1, Disabled::default()));
        kills.insert(record("h/a", "loot", 2, false).into(), at(0));
        let enabled = kills.disabled("h/a");
        assert!(enabled.names(|_, _| true).is_empty());
        assert!(enabled.changes != killed.changes && kills.digest() != digest);
    }

    #[test]
    fn a_rule_stays_disabled_when_it_leaves_a_killed_fragment() {
        let mut kills = Kills::default();
        kills.insert(record("h/a", "old/kill", 1, true).into(), at(0));
        let disabled = kills.disabled("h/a");
        assert_eq!(disabled.names(|_, fragment| fragment == "old/kill"), ["old/kill"]);
        assert_eq!(disabled.names(|_, fragment| fragment == "new/kill"), ["old/kill", "pay"]);
    }

    #[test]
    fn a_revoked_kill_lapses_after_the_grace_period_unless_it_is_replaced() {
        let mut kills = Kills::default();
        for rule in ["loot", "spawn"] {
            kills.insert(record("h/a", rule, 1, true).into(), at(0));
            kills.remove(&record("h/a", rule, 1, true).into(), at(0));
        }
        assert!(kills.take_lapsed(at(999)).is_empty());
        assert_eq!(kills.disabled("h/a").names(|_, _| true).len(), 2);
        kills.insert(record("h/a", "loot", 2, true).into(), at(999));
        assert_eq!(kills.take_lapsed(at(1_000)).len(), 1);
        assert_eq!(kills.disabled("h/a").names(|_, _| true), ["loot"]);
    }

    #[test]
    fn a_kill_expires_once_and_by_the_local_clock() {
        let mut kills = Kills::default();
        kills.insert(record("h/a", "loot", 1, true).into(), at(100));
        kills.insert(record("h/a", "spawn", 2, false).into(), at(0));
        assert_eq!(kills.next_expiry(at(100)), Some(at(105)));
        assert!(kills.take_expired(at(104)).is_empty());
        assert_eq!(kills.take_expired(at(105)).len(), 1);
        assert!(kills.take_expired(at(200)).is_empty());
    }

    #[test]
    fn concurrent_kills_do_not_expire_and_report_the_longest_time_left() {
        let timed = |duration_ms: &Option<u64>| {
            let Record { kill, signed } = record("h/a", "loot", 1, true);
            let body = Kill { duration_ms: *duration_ms, ..kill }.encode().unwrap();
            Register::from(Record::new(Signed { body, ..signed }).unwrap())
        };
        for (durations, lasts_ms, left_ms) in [
            (&[Some(50)][..], Some(50), Some(30)),
            (&[Some(10)], Some(10), Some(0)),
            (&[None], None, None),
            (&[Some(50), Some(90)], None, Some(70)),
            (&[Some(50), None], None, None),
        ] {
            let mut kills = Kills::default();
            kills.insert(durations.iter().map(timed).reduce(|a, b| a.merge(&b)).unwrap(), at(100));
            let status = kills.statuses(at(120)).next().unwrap();
            assert_eq!((status.lasts_ms, status.left_ms), (lasts_ms, left_ms), "{durations:?}");
            assert_eq!(kills.take_expired(at(999)).is_empty(), lasts_ms.is_none(), "{durations:?}");
        }
    }

    #[test]
    fn submitted_record_is_pending_stored_or_superseded() {
        let (mut kills, submitted) = (Kills::default(), record("h/a", "loot", 1, true));
        assert_eq!(kills.outcome(&submitted), None);
        kills.insert(submitted.clone().into(), at(0));
        assert_eq!(kills.outcome(&submitted), Some(Ok(())));
        let later = record("h/a", "loot", 2, false);
        assert_eq!(kills.outcome(&later), None);
        kills.insert(later.clone().into(), at(0));
        assert_eq!(kills.outcome(&submitted), Some(Err(&later.kill)));
    }
}
