//! The period in which members were lost because of the network or this node, and not because of the version.
//!
//! A sidecar that stops in such a period cannot report that, and never returns. Only other signs can excuse it:
//!
//! | sign | shows | covers the losses |
//! |---|---|---|
//! | a gap in this node's observations | that it was suspended | of the next [`DETECTION_MAX`] |
//! | a member returns with the same boot | a partition at the time of its loss | within [`DETECTION_TIME`] of that |
//! | a sidecar joins long after its start | a partition that has just ended | up to [`DETECTION_TIME`] later, once in a step |

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::time::Duration;

use cairn_gossip::{NodeId, Time};

use crate::fleet::Member;
use crate::rollout::facts::view::View;
use crate::timing::{
    DETECTION_MAX, DETECTION_TIME, FLEET_WAIT, JOIN_TIME, REJOIN_MAX, SUSPENSION_MIN,
};

/// A member's boot, and the time at which that was declared down.
#[derive(Clone, Copy, Debug)]
pub(super) struct Absence {
    pub(super) boot: u64,
    pub(super) since: Time,
}

#[derive(Debug, Default)]
pub(super) struct Outage {
    /// The times at which the latest partition or suspension can have cost a member.
    period: Option<RangeInclusive<Time>>,
    observed_at: Option<Time>,
    /// The members that were down at the last observation, whether canaries or not.
    down: BTreeMap<NodeId, Absence>,
    late_joins: LateJoins,
}

impl Outage {
    pub(super) fn covers(&self, lost_at: Time) -> bool {
        self.period.as_ref().is_some_and(|period| period.contains(&lost_at))
    }

    /// A node that wakes up declares down all the sidecars that have stopped meanwhile.
    pub(super) fn detect_suspension(&mut self, view: &View<'_>) {
        let now = view.now;
        let Some(previous) = self.observed_at.replace(now) else { return };
        if now.since(previous) >= SUSPENSION_MIN + view.scan_period {
            self.period = Some(now..=now.plus(DETECTION_MAX));
        }
    }

    /// A member that returns with the same boot was only cut off, and so were those that were lost with it.
    /// `silent` adds the silent canaries, because the fleet may have forgotten a sidecar meanwhile.
    pub(super) fn detect_returns(
        &mut self,
        silent: impl Iterator<Item = (NodeId, Absence)>,
        view: &View<'_>,
    ) {
        let down = view.fleet.all().filter(|member| !member.is_leaving()).filter_map(|member| {
            Some((member.node, Absence { boot: member.boot()?, since: member.down?.since() }))
        });
        let earlier = std::mem::replace(&mut self.down, down.collect());
        let returned = earlier.into_iter().chain(silent).filter(|(node, absence)| {
            let live = view.fleet.get(node).and_then(|member| member.live.as_ref());
            live.is_some_and(|(peer, _)| peer.boot == absence.boot)
        });
        let lost_at = Vec::from_iter(returned.map(|(_, absence)| absence.since));
        if let Some((first, last)) = lost_at.iter().min().zip(lost_at.iter().max()) {
            self.period = Some(before(*first, DETECTION_TIME)..=last.plus(DETECTION_TIME));
        }
    }

    /// If every pod has ended in a partition, only their [replacements](LateJoins) show it. After a short one, they
    /// join before the pods are declared down.
    pub(super) fn detect_late_joins(&mut self, step: u8, has_silent_canary: bool, view: &View<'_>) {
        // For a node that has just started, every member joins late.
        let is_joining = view.since_start > FLEET_WAIT + JOIN_TIME
            && view.fleet.live().any(|member| has_run_unseen(member, view.now));
        let Some(until) = self.late_joins.observe(is_joining, view.now) else { return };
        // The step's one excuse is not spent while there is nothing to excuse.
        if has_silent_canary && self.late_joins.admit(step, view.now) {
            let until = self.period.as_ref().map_or(until, |known| until.max(*known.end()));
            // The start of that partition is unknown.
            self.period = Some(Time::ZERO..=until);
        }
    }
}

/// The sidecars that joined long after their start. They suggest a partition, but may be late for other reasons, so
/// they excuse the losses of each step only once.
#[derive(Debug, Default)]
struct LateJoins {
    latest: Option<Time>,
    /// The step, and the time at which a late join first excused one of its losses.
    first: Option<(u8, Time)>,
}

impl LateJoins {
    /// Records whether a sidecar is joining late. While the partition that this suggests can still cost members,
    /// returns the last time at which it can.
    fn observe(&mut self, is_joining: bool, now: Time) -> Option<Time> {
        if is_joining {
            self.latest = Some(now);
        }
        let until = self.latest?.plus(DETECTION_TIME);
        (now <= until).then_some(until)
    }

    /// Returns whether the partition is the step's first.
    fn admit(&mut self, step: u8, now: Time) -> bool {
        self.first.take_if(|(earlier, _)| *earlier != step);
        now.since(self.first.get_or_insert((step, now)).1) <= REJOIN_MAX
    }
}

fn before(time: Time, period: Duration) -> Time {
    Time::ZERO.plus(time.since(Time::ZERO).saturating_sub(period))
}

/// Returns whether a sidecar has just joined, although it has run for a while: alone, and so without rules for
/// its game, or among other nodes that were cut off.
fn has_run_unseen(member: &Member, now: Time) -> bool {
    let mut games = member.report.iter().flat_map(|report| &report.games);
    let has_played = games.any(|one| member.game_time(&one.channel) >= DETECTION_TIME);
    let was_alone = member.report.as_ref().is_some_and(|report| report.sidecar.was_cut_off);
    member.is_ephemeral && now.since(member.known_since) <= JOIN_TIME && (was_alone || has_played)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fleet::Fleet;
    use crate::report::Report;

    #[test]
    fn a_sidecar_without_a_game_joins_late_only_if_it_was_cut_off() {
        for (was_cut_off, now_ms, expected) in
            [(true, 1_000, true), (false, 1_000, false), (true, 9_000, false)]
        {
            let mut report = Report { addr: "pod:7601".into(), ..Report::default() };
            report.sidecar.was_cut_off = was_cut_off;
            let fleet = Fleet::of_live([(NodeId([1; 16]), report, true)].into_iter());
            let is_late =
                fleet.live().any(|member| has_run_unseen(member, Time::from_millis(now_ms)));
            assert_eq!(is_late, expected, "{was_cut_off} at {now_ms} ms");
        }
    }

    #[test]
    fn late_joins_excuse_one_outage_of_each_step() {
        let mut joins = LateJoins::default();
        let admitted = [(0, 100), (0, 110), (0, 125), (0, 900), (1, 901), (1, 960)]
            .map(|(step, seconds)| joins.admit(step, Time::from_millis(seconds * 1_000)));
        assert_eq!(admitted, [true, true, false, false, true, false]);
    }
}
