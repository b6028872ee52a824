//! The evidence that a match can be finished on the version.
//!
//! A version that crashes every match in its second half less than doubles the rate of endings, so that rate
//! looks normal. The step therefore waits until one server has stayed up for about as long as a usual match.

use std::collections::BTreeMap;
use std::time::Duration;

use cairn_games::Lengths;
use cairn_gossip::Time;
use cairn_types::duration::show;

use crate::rollout::facts::view::BootId;

/// The share of the median match that counts as a full one. More than half of all matches reach it. The value is a
/// guess: higher waits longer for a healthy version, and lower misses more late crashes.
const FULL_PERCENT: u64 = 90;
/// Maximum number of boots in the sample of the baseline. Further ones are left out. A guess, and ample for a median.
const BOOTS_MAX: usize = 1_024;

#[derive(Debug, Default)]
pub(super) struct FullMatch {
    /// The median and the number of each boot's matches on the baseline.
    usual: BTreeMap<BootId, (u64, u8)>,
    /// The longest run of any canary, which may be that of a lobby or an idle server.
    longest_ms: u64,
    /// The longest run of the canaries whose servers end, and that have no baseline of their own.
    match_ms: Option<u64>,
    /// Of those that have one, the closest to a full match. Hosts differ, so each is compared with itself.
    own: Option<Lengths>,
    /// The canaries' endings, and the time of the last.
    exits: u64,
    ended_at: Time,
    /// Whether endings have counted as matches. That verdict varies with the number of servers.
    has_matches: bool,
}

impl FullMatch {
    /// `has_ending`: the node is a canary on which a server has ended.
    pub(super) fn record(&mut self, id: BootId, lengths: Lengths, has_ending: bool) {
        let Lengths { usual_ms, usual_count, longest_ms } = lengths;
        if usual_count > 0 && (self.usual.len() < BOOTS_MAX || self.usual.contains_key(&id)) {
            self.usual.insert(id, (usual_ms, usual_count));
        }
        self.longest_ms = self.longest_ms.max(longest_ms);
        if has_ending && lengths.has_own_baseline() {
            let share = |one: &Lengths| one.longest_ms.saturating_mul(100) / one.usual_ms.max(1);
            self.own = self.own.into_iter().chain([lengths]).max_by_key(share);
        } else if has_ending {
            self.match_ms = self.match_ms.max(Some(longest_ms));
        }
    }

    /// Returns whether the `bake` time has endings that may have been taken for matches.
    pub(super) fn is_needed(
        &mut self,
        exits: u64,
        is_routine: bool,
        bake: Duration,
        now: Time,
    ) -> bool {
        if exits > std::mem::replace(&mut self.exits, exits) {
            self.ended_at = now;
        }
        let is_recent = exits > 0 && now.since(self.ended_at) < bake;
        self.has_matches = is_recent && (self.has_matches || is_routine);
        self.has_matches
    }

    /// Describes what is missing, unless a run has lasted for a full match, or for a shorter `bake` time.
    /// `mean_ms` is the usual length while no node has reported one.
    pub(super) fn wait(&self, bake: Duration, mean_ms: Option<u64>) -> Option<String> {
        let own = self.own.map(|one| (one.longest_ms, one.usual_ms));
        let pooled = self.match_ms.and_then(|ms| Some((ms, self.median_ms().or(mean_ms)?)));
        let bake_ms = bake.as_millis() as u64;
        let is_full = |(match_ms, usual_ms): (u64, u64)| {
            let full_ms = usual_ms.saturating_mul(FULL_PERCENT) / 100;
            if full_ms < bake_ms { match_ms >= full_ms } else { self.longest_ms >= bake_ms }
        };
        if own.into_iter().chain(pooled).any(is_full) {
            return None;
        }
        let (_, usual_ms) = own.or(pooled)?;
        let usual = show(Duration::from_millis(usual_ms));
        Some(format!("waiting for a full match: those on the baseline last about {usual}"))
    }

    fn median_ms(&self) -> Option<u64> {
        let weighted = |&(ms, count): &(u64, u8)| std::iter::repeat_n(ms, count.into());
        let mut all = Vec::from_iter(self.usual.values().flat_map(weighted));
        let middle = all.len() / 2;
        (!all.is_empty()).then(|| *all.select_nth_unstable(middle).1)
    }
}

#[cfg(test)]
mod tests {
    use cairn_gossip::NodeId;

    use super::*;

    const BAKE: Duration = Duration::from_secs(60);

    /// Each node has its usual length, its number of matches and its longest run. A run below the bake time has
    /// ended.
    fn gate(nodes: &[(u64, u8, u64)]) -> FullMatch {
        let mut gate = FullMatch::default();
        for (boot, &(usual, usual_count, longest)) in (0..).zip(nodes) {
            let (usual_ms, longest_ms) = (usual * 1_000, longest * 1_000);
            let lengths = Lengths { usual_ms, usual_count, longest_ms };
            gate.record((NodeId([1; 16]), boot), lengths, (1..BAKE.as_secs()).contains(&longest));
        }
        gate
    }

    fn waits(nodes: &[(u64, u8, u64)]) -> bool {
        gate(nodes).wait(BAKE, None).is_some()
    }

    #[test]
    fn one_run_must_last_for_a_usual_match_or_a_shorter_bake_time() {
        assert!(waits(&[(20, 5, 0), (0, 0, 17)]));
        assert!(!waits(&[(20, 5, 0), (0, 0, 18), (0, 0, 3)]));
        assert!(waits(&[(600, 5, 59)]) && !waits(&[(600, 5, 59), (0, 0, 60)]));
    }

    #[test]
    fn a_match_is_needed_until_no_server_has_ended_for_the_bake_time() {
        let mut gate = FullMatch::default();
        for (second, exits, is_routine, expected) in [
            (0, 0, true, false),
            (10, 1, false, false),
            (20, 2, true, true),
            (30, 3, false, true),
            (89, 3, false, true),
            (90, 3, true, false),
        ] {
            let now = Time::from_millis(second * 1_000);
            assert_eq!(gate.is_needed(exits, is_routine, BAKE, now), expected, "{second}");
        }
    }

    #[test]
    fn a_lobby_does_not_stand_in_for_a_match() {
        assert!(waits(&[(20, 5, 14), (0, 0, 60)]));
    }

    #[test]
    fn the_mean_applies_until_a_match_is_reported() {
        assert!(gate(&[(0, 0, 14)]).wait(BAKE, Some(20_000)).is_some());
        assert!(gate(&[(0, 0, 14), (15, 1, 0)]).wait(BAKE, Some(20_000)).is_none());
    }

    #[test]
    fn unusual_hosts_do_not_set_the_length() {
        assert!(!waits(&[(20, 5, 0), (3_000, 1, 0), (3_000, 1, 0), (0, 0, 19)]));
        assert!(waits(&[(50, 9, 0), (20, 2, 19)]) && !waits(&[(50, 9, 0), (20, 3, 19)]));
        assert!(waits(&[(20, 9, 0), (50, 3, 35)]));
    }
}
