//! What is switched off in the cluster, as this node knows it, and since when. Pure.

use std::collections::BTreeMap;
use std::time::Duration;

use cairn_gossip::{Notice, Time};
use cairn_merkle::Digest;
use cairn_runtime::live::Switched;
use cairn_sdk::Kills as Names;
use cairn_trust::identity::Verifier;
use cairn_trust::kill::{Kill, signed_in};
use cairn_types::kills::KillStatus;

/// The last word on every rule and fragment that was ever switched off, by the name of its register.
/// As many as the replica keeps ([`cairn_gossip::notice::NOTICES_MAX`]).
#[derive(Debug, Default)]
pub(super) struct Kills {
    registers: BTreeMap<String, Register>,
}

#[derive(Debug)]
struct Register {
    kill: Kill,
    signed: Notice,
    /// When this node heard of it, or started with it.
    since: Time,
    /// This node signed its end.
    ending: bool,
}

impl Kills {
    /// What the store had; what is not believed any more is left out.
    pub(super) fn recovered(notices: &[Notice], verifier: &Verifier) -> Kills {
        let mut kills = Kills::default();
        for notice in notices.iter().filter(|notice| notice.kind == Notice::KILL) {
            if let Ok(kill) = verifier.kill(notice) {
                kills.take(kill, notice.clone(), Time::ZERO);
            }
        }
        kills
    }

    /// A record is in force: the replica has judged that it is the highest.
    pub(super) fn take(&mut self, kill: Kill, signed: Notice, now: Time) {
        let register = Register { signed, since: now, ending: false, kill };
        self.registers.insert(register.kill.register(), register);
    }

    /// The record in force that `kill` would replace.
    pub(super) fn standing(&self, kill: &Kill) -> Option<(&Kill, &Notice)> {
        let register = self.registers.get(&kill.register())?;
        Some((&register.kill, &register.signed))
    }

    /// What is off on a channel.
    pub(super) fn of(&self, channel: &str) -> Switched {
        let all = || self.registers.values().filter(|one| one.kill.channel == channel);
        let off = all().filter(|one| one.kill.off).map(|one| one.kill.rule.clone());
        // Orders only grow, so each change has another sum.
        let changes = all().fold(0_u64, |sum, one| sum.wrapping_add(one.kill.order()));
        Switched { kills: Names::new(off), changes }
    }

    /// How much is off, on all channels.
    pub(super) fn off_count(&self) -> usize {
        self.registers.values().filter(|one| one.kill.off).count()
    }

    /// Equal at two nodes that have the same in force; 0 while there never was anything.
    pub(super) fn digest(&self) -> u64 {
        let place = |(name, one): (&String, &Register)| format!("{name} {}", one.kill.order());
        let places: Vec<String> = self.registers.iter().map(place).collect();
        if places.is_empty() {
            return 0;
        }
        let parts: Vec<&[u8]> = places.iter().map(|place| place.as_bytes()).collect();
        let digest = Digest::derive("cairn 2026 kills in force v1", &parts);
        digest.0.first_chunk().map_or(0, |bytes| u64::from_le_bytes(*bytes))
    }

    /// What was to last for some time, which is over: each once.
    pub(super) fn take_ended(&mut self, now: Time) -> Vec<(Kill, Notice)> {
        let mut over = Vec::new();
        for one in self.registers.values_mut() {
            if !one.ending && one.ends_at().is_some_and(|at| at <= now) {
                one.ending = true;
                over.push((one.kill.clone(), one.signed.clone()));
            }
        }
        over
    }

    /// When the time of the next one is over.
    pub(super) fn next_end(&self, now: Time) -> Option<Time> {
        self.registers.values().filter_map(Register::ends_at).filter(|at| *at > now).min()
    }

    /// Every record, without how far it got.
    pub(super) fn statuses(&self) -> impl Iterator<Item = KillStatus> {
        self.registers.values().map(|Register { kill, signed, .. }| KillStatus {
            channel: kill.channel.clone(),
            rule: kill.rule.clone(),
            off: kill.off,
            actor: kill.actor.clone(),
            reason: kill.reason.clone(),
            time_ms: kill.time_ms,
            lasts_ms: kill.lasts_ms,
            counter: kill.counter,
            confirmed: 0,
            nodes: 0,
            behind: Vec::new(),
            signed: signed_in(signed),
        })
    }
}

impl Register {
    fn ends_at(&self) -> Option<Time> {
        let lasts = self.kill.lasts_ms.filter(|_| self.kill.off)?;
        Some(self.since.plus(Duration::from_millis(lasts)))
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    fn take(kills: &mut Kills, what: (&str, &str), counter: u32, off: bool, now: u64) {
        let kill = Kill {
            channel: what.0.to_owned(),
            rule: what.1.to_owned(),
            counter,
            off,
            reason: "because".to_owned(),
            actor: "alice".to_owned(),
            time_ms: 0,
            lasts_ms: off.then_some(100),
            ends: None,
        };
        let signed = Notice { kind: Notice::KILL, body: Bytes::new() };
        kills.take(kill, signed, Time::from_millis(now));
    }

    #[test]
    fn channels_are_apart_and_each_change_shows() {
        let mut kills = Kills::default();
        assert_eq!((kills.of("a/b"), kills.digest()), (Switched::default(), 0));
        let mut seen = vec![(0, 0)];
        for (rule, counter, off) in
            [("x", 1, true), ("y", 1, true), ("x", 2, false), ("x", 3, true)]
        {
            take(&mut kills, ("a/b", rule), counter, off, 0);
            let now = (kills.of("a/b").changes, kills.digest());
            assert!(seen.iter().all(|(changes, digest)| *changes < now.0 && *digest != now.1));
            seen.push(now);
        }
        assert_eq!(kills.of("a/b").kills.names(), ["x", "y"]);
        take(&mut kills, ("a/b", "y"), 2, false, 0);
        assert_eq!(kills.of("a/b").kills.names(), ["x"]);
        assert_eq!(kills.of("a/c"), Switched::default());
    }

    #[test]
    fn the_end_comes_once_and_by_the_clock_of_this_node() {
        let mut kills = Kills::default();
        take(&mut kills, ("a/b", "x"), 1, true, 50);
        take(&mut kills, ("a/b", "y"), 1, true, 80);
        take(&mut kills, ("a/b", "z"), 1, false, 0);
        let at = Time::from_millis;
        assert_eq!(kills.next_end(at(60)), Some(at(150)));
        assert_eq!(kills.take_ended(at(149)).len(), 0);
        let over: Vec<_> =
            kills.take_ended(at(150)).into_iter().map(|(kill, _)| kill.rule).collect();
        assert_eq!(over, ["x"]);
        assert_eq!(kills.take_ended(at(179)).len(), 0);
        assert_eq!(kills.next_end(at(150)), Some(at(180)));
        // Switched off anew: its time begins anew.
        take(&mut kills, ("a/b", "x"), 2, true, 160);
        assert_eq!(kills.take_ended(at(260)).len(), 2);
        assert_eq!(kills.next_end(at(260)), None);
    }
}
