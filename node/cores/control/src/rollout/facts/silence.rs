//! The canaries that were declared down. Silence is unknown: it holds the step, and is no evidence of harm.
//!
//! | a lost canary | result |
//! |---|---|
//! | returns, and its agent has kept running or was stopped gracefully | excused |
//! | had only games that ended in order, and is one of a few | left out, like one that has stopped |
//! | is a sidecar, and was lost in a partition or while this node was suspended | left out; the step bakes again |
//! | returns from a crash or a freeze, or its port is [closed](crate::fleet::Ports) | fails |
//! | stays silent for [`SILENCE_MAX`], or past the progress deadline | counts as failed while it does |
//! | is silent within `--max-failing`, beside an active canary | counts as failed at once, and so holds nothing |
//!
//! A sidecar that stops during a partition cannot report that, and never returns.

use std::collections::BTreeMap;
use std::time::Duration;

use cairn_gossip::{NodeId, Time};
use serde::{Deserialize, Serialize};

use super::failure::{Failure, Loss};
use super::view::View;
use crate::fleet::Member;
use crate::report::Participation;
use crate::timing::{
    DETECTION_MAX, DETECTION_TIME, FLEET_WAIT, JOIN_TIME, REJOIN_MAX, REPORT_MAX, SILENCE_MAX,
    SUSPENSION_MIN,
};

/// Maximum number of lost canaries that are remembered. Those hold or fail the step, so further ones are ignored.
const LOST_MAX: usize = 4_096;

/// A canary at its last report. The leader stores this with the evidence, because a sidecar is listed as down for
/// only a minute.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Canary {
    pub(crate) name: String,
    pub(crate) boot: u64,
    pub(crate) freezes_count: u32,
    pub(crate) is_ephemeral: bool,
    /// The step in which it was lost.
    pub(crate) step: u8,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Silent,
    Drained,
    Excused,
    /// It stays watched for a while, because the report of a freeze may arrive after the member.
    Returned,
}

#[derive(Debug)]
struct Lost {
    canary: Canary,
    state: State,
    /// The time of the loss, or of the return.
    since: Time,
    /// Whether the step was past its deadline already, which then does not end the silence.
    was_stalled: bool,
    /// Whether the step may pass without it. It is then watched in the next steps too, until it is overdue.
    is_tolerated: bool,
}

/// The state of the step.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Step {
    pub(crate) index: u8,
    pub(crate) canaries_count: usize,
    pub(crate) is_stalled: bool,
}

/// The changes of one observation.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Outcome {
    pub(crate) failures: Vec<(NodeId, Failure)>,
    /// A sidecar that was excused, so that the step must bake again.
    pub(crate) excused: Option<String>,
    pub(crate) has_new_silence: bool,
}

#[derive(Debug, Default)]
pub(crate) struct Silence {
    lost: BTreeMap<NodeId, Lost>,
    /// The boot of each member that was down at the last observation, and the time since which it is.
    down: BTreeMap<NodeId, (u64, Time)>,
    observed_at: Option<Time>,
    /// The first and the last time at which the latest partition or suspension can have cost a member.
    outage: Option<(Time, Time)>,
    late_joins: LateJoins,
    /// A step, and the number of drained canaries that it has left out.
    drained: (u8, usize),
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
        self.latest = is_joining.then_some(now).or(self.latest);
        Some(self.latest?.plus(DETECTION_TIME)).filter(|until| now <= *until)
    }

    /// Returns whether the partition is the step's first.
    fn admit(&mut self, step: u8, now: Time) -> bool {
        self.first.take_if(|(earlier, _)| *earlier != step);
        now.since(self.first.get_or_insert((step, now)).1) <= REJOIN_MAX
    }
}

/// Returns whether a canary had games, and all of them had ended in order at its last report.
fn is_drained(member: &Member, part: &Participation) -> bool {
    // The games may have ended before the rollout has measured them.
    let had_games = part.measured.canary.game_ms > 0
        || part.measured.baseline.game_ms > 0
        || !member.game_time(&part.channel).is_zero();
    had_games && part.servers.count == 0 && part.servers.holds.is_empty()
}

impl Silence {
    /// Continues the silences that an earlier leader has stored. Their time begins again.
    pub(crate) fn restore(&mut self, stored: &BTreeMap<NodeId, Canary>, now: Time) {
        for (node, canary) in stored {
            let lost = Lost {
                canary: canary.clone(),
                state: State::Silent,
                since: now,
                was_stalled: false,
                is_tolerated: false,
            };
            self.lost.entry(*node).or_insert(lost);
        }
    }

    /// `down` has the members that are down and whose loss counts against the step.
    pub(crate) fn observe<'a>(
        &mut self,
        down: impl Iterator<Item = (&'a Member, &'a Participation)>,
        step: Step,
        view: &View<'_>,
    ) -> Outcome {
        let mut outcome = Outcome::default();
        self.find_outage(view);
        self.lost.retain(|node, lost| {
            let report = view.fleet.get(node).and_then(|member| member.report.as_ref());
            let is_current = match lost.state {
                State::Silent => {
                    lost.canary.step == step.index
                        || lost.is_tolerated && lost.silence(view.now) < SILENCE_MAX
                }
                State::Returned => view.now.since(lost.since) < REPORT_MAX,
                State::Drained | State::Excused => true,
            };
            is_current && !report.is_some_and(|report| report.is_leaving)
        });
        for (member, part) in down {
            outcome.has_new_silence |= self.add(member, part, step, view.now);
        }
        self.find_late_joins(step.index, view);
        for (node, lost) in &mut self.lost {
            let was_in_outage =
                self.outage.is_some_and(|(from, until)| (from..=until).contains(&lost.since));
            if lost.state == State::Silent
                && lost.canary.is_ephemeral
                && was_in_outage
                && !is_back(node, view)
                && !view.ports.is_closed(node, view.now)
            {
                lost.state = State::Excused;
                outcome.excused = Some(lost.canary.name.clone());
            }
            let failure = lost.follow(node, view);
            outcome
                .failures
                .extend(failure.map(|loss| (*node, Failure::loss(&lost.canary.name, loss))));
        }
        self.lost.retain(|node, lost| lost.state == State::Silent || view.fleet.contains(node));
        outcome
    }

    /// Records a member that is down, and returns whether it has just gone silent.
    fn add(&mut self, member: &Member, part: &Participation, step: Step, now: Time) -> bool {
        let is_new = match self.lost.get(&member.node) {
            Some(known) => known.state == State::Returned,
            None => self.lost.len() < LOST_MAX,
        };
        let (Some(report), Some(boot), true) = (&member.report, member.boot(), is_new) else {
            return false;
        };
        let drained_count = if self.drained.0 == step.index { self.drained.1 } else { 0 };
        let is_left_out =
            is_drained(member, part) && drained_count < (step.canaries_count / 10).max(1);
        self.drained = (step.index, drained_count + usize::from(is_left_out));
        let canary = Canary {
            name: member.name(),
            boot,
            freezes_count: report.freezes_count,
            is_ephemeral: member.is_ephemeral,
            step: step.index,
        };
        let state = if is_left_out { State::Drained } else { State::Silent };
        self.lost.insert(
            member.node,
            Lost { canary, state, since: now, was_stalled: step.is_stalled, is_tolerated: false },
        );
        !is_left_out
    }

    /// A gap in the observations shows a suspension. A member that returns with the same boot shows a partition at
    /// the time of its loss.
    fn find_outage(&mut self, view: &View<'_>) {
        let now = view.now;
        if self
            .observed_at
            .replace(now)
            .is_some_and(|at| now.since(at) >= SUSPENSION_MIN + view.scan_period)
        {
            self.outage = Some((now, now.plus(DETECTION_MAX)));
        }
        let down = view.fleet.all().filter(|member| !member.is_leaving());
        let down =
            down.filter_map(|member| Some((member.node, (member.boot()?, member.down?.since()))));
        let earlier = std::mem::replace(&mut self.down, down.collect());
        // The fleet may have forgotten a sidecar meanwhile.
        let silent = self.lost.iter().filter(|(_, lost)| lost.state == State::Silent);
        let silent = silent.map(|(node, lost)| (*node, (lost.canary.boot, lost.since)));
        let returned = earlier.into_iter().chain(silent).filter(|(node, (boot, _))| {
            let live = view.fleet.get(node).and_then(|member| member.live.as_ref());
            live.is_some_and(|(peer, _)| peer.boot == *boot)
        });
        let lost_at = Vec::from_iter(returned.map(|(_, (_, since))| since));
        if let Some((first, last)) = lost_at.iter().min().zip(lost_at.iter().max()) {
            self.outage = Some((before(*first, DETECTION_TIME), last.plus(DETECTION_TIME)));
        }
    }

    /// If every pod has ended in a partition, only their [replacements](LateJoins) show it. After a short one, they
    /// join before the pods are declared down.
    fn find_late_joins(&mut self, step: u8, view: &View<'_>) {
        // For a node that has just started, every member joins late.
        let is_joining = view.since_start > FLEET_WAIT + JOIN_TIME
            && view.fleet.live().any(|member| has_run_unseen(member, view.now));
        if let Some(until) = self.late_joins.observe(is_joining, view.now)
            && self.silent().next().is_some()
            && self.late_joins.admit(step, view.now)
        {
            let until = self.outage.map_or(until, |(_, known)| known.max(until));
            self.outage = Some((Time::ZERO, until));
        }
    }

    /// Returns whether a member's loss and its return do not count.
    pub(crate) fn is_left_out(&self, node: &NodeId) -> bool {
        self.lost
            .get(node)
            .is_some_and(|lost| matches!(lost.state, State::Drained | State::Excused))
    }

    /// Returns the silent canaries.
    pub(crate) fn silent(&self) -> impl Iterator<Item = (NodeId, &Canary)> {
        let silent = self.lost.iter().filter(|(_, lost)| lost.state == State::Silent);
        silent.map(|(node, lost)| (*node, &lost.canary))
    }

    /// Lets the step go on without a silent canary, and returns the length of its silence.
    pub(crate) fn tolerate(&mut self, node: &NodeId, now: Time) -> Duration {
        let Some(lost) = self.lost.get_mut(node) else { return Duration::ZERO };
        lost.is_tolerated = true;
        lost.silence(now)
    }

    /// Returns the length of a canary's silence, if it counts as a failure by now.
    pub(crate) fn overdue(&self, node: &NodeId, is_stalled: bool, now: Time) -> Option<Duration> {
        let lost = self.lost.get(node)?;
        let silence = lost.silence(now);
        (silence >= SILENCE_MAX || is_stalled && !lost.was_stalled).then_some(silence)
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

fn is_back(node: &NodeId, view: &View<'_>) -> bool {
    view.fleet.get(node).is_some_and(|member| member.live.is_some())
}

impl Lost {
    fn silence(&self, now: Time) -> Duration {
        now.since(self.since) + DETECTION_TIME
    }

    /// Follows the member's return, and returns the reason why it has failed, if it has.
    fn follow(&mut self, node: &NodeId, view: &View<'_>) -> Option<Loss> {
        let member = view.fleet.get(node).filter(|member| member.live.is_some());
        let Some((member, report)) =
            member.and_then(|member| Some((member, member.report.as_ref()?)))
        else {
            // A follower may be the only one that a firewall rejects.
            let is_closed = view.is_leader
                && self.state == State::Silent
                && !is_back(node, view)
                && view.ports.is_closed(node, view.now);
            return is_closed.then_some(Loss::RefusesConnections);
        };
        let is_same_boot = member.boot() == Some(self.canary.boot);
        let has_crashed =
            self.state == State::Silent && member.boot_after_crash() > Some(self.canary.boot);
        if self.state != State::Returned {
            (self.state, self.since) = (State::Returned, view.now);
        }
        let was_frozen = is_same_boot && report.freezes_count > self.canary.freezes_count;
        has_crashed.then_some(Loss::Restarted).or(was_frozen.then_some(Loss::Frozen))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::defects::Defects;
    use crate::fleet::{Fleet, Ports};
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

    /// Returns whether a sidecar is excused that is declared down at `lost_s`. This node starts at 100 s,
    /// and meets a sidecar that was cut off at `joined_s`.
    fn is_excused(lost_s: u64, joined_s: u64) -> bool {
        let mut report = Report { addr: "pod:7601".into(), ..Report::default() };
        report.sidecar.was_cut_off = true;
        let joined = Fleet::of_live([(NodeId([1; 16]), report, true)].into_iter())
            .known_since(Time::from_millis(joined_s * 1_000));
        let (mut silence, empty) = (Silence::default(), Fleet::default());
        let name = "lost".to_owned();
        let canary = Canary { name, boot: 1, freezes_count: 0, is_ephemeral: true, step: 0 };
        (100..200).any(|second| {
            let view = View {
                boot: (NodeId([0; 16]), 1),
                own: &Report::default(),
                fleet: if second < joined_s { &empty } else { &joined },
                ports: &Ports::default(),
                runs: &BTreeMap::new(),
                is_leader: true,
                metric_gates: &BTreeMap::new(),
                defects: Defects::default(),
                scan_period: Duration::ZERO,
                confirmation_delay: Duration::ZERO,
                since_start: Duration::from_secs(second - 100),
                now: Time::from_millis(second * 1_000),
            };
            if second == lost_s {
                silence.restore(&[(NodeId([2; 16]), canary.clone())].into(), view.now);
            }
            let step = Step { index: 0, canaries_count: 2, is_stalled: false };
            silence.observe(std::iter::empty(), step, &view).excused.is_some()
        })
    }

    #[test]
    fn a_late_join_excuses_the_losses_that_its_partition_can_have_caused() {
        // Partitions that end long after the loss is declared, soon after, and before.
        assert!(is_excused(140, 180));
        assert!(is_excused(140, 145));
        assert!(is_excused(140, 132));
        // The canary was heard after the partition.
        assert!(!is_excused(155, 140));
        // This node has restarted, restores a loss, and is found by the running members.
        assert!(!is_excused(100, 102));
        assert!(!is_excused(100, 118));
    }

    #[test]
    fn late_joins_excuse_one_outage_of_each_step() {
        let mut joins = LateJoins::default();
        let admitted = [(0, 100), (0, 110), (0, 125), (0, 900), (1, 901), (1, 960)]
            .map(|(step, seconds)| joins.admit(step, Time::from_millis(seconds * 1_000)));
        assert_eq!(admitted, [true, true, false, false, true, false]);
    }
}
