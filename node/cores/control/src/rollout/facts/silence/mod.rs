//! The canaries that were declared down. Silence is unknown: it holds the step, and is no evidence of harm.
//!
//! | a lost canary | result |
//! |---|---|
//! | returns, and its agent has kept running or was stopped gracefully | excused |
//! | had only games that ended in order, and is one of a few | left out, like one that has stopped |
//! | is a sidecar, and was lost in an [`outage`]: a partition, or a suspension of this node | left out; the step bakes again |
//! | returns from a crash or a freeze, or its port is [closed](crate::fleet::Ports) | fails |
//! | stays silent for [`SILENCE_MAX`], or past the progress deadline | counts as failed while it does |
//! | is silent within `--max-failing`, beside an active canary | counts as failed at once, and so holds nothing |

mod outage;

use std::collections::BTreeMap;
use std::time::Duration;

use cairn_gossip::{NodeId, Time};
use serde::{Deserialize, Serialize};

use self::outage::{Absence, Outage};
use super::failure::{Failure, Loss};
use super::view::View;
use crate::fleet::Member;
use crate::report::{Participation, Report};
use crate::timing::{DETECTION_TIME, REPORT_MAX, SILENCE_MAX};

/// Maximum number of lost canaries that are remembered. Those hold or fail the step, so further ones are ignored. The
/// value is a guess.
const LOST_MAX: usize = 4_096;
/// A step leaves out one drained canary among this many, and at least one. The value is a guess: more losses than
/// that may be a version that takes its hosts down between matches.
const CANARIES_PER_DRAINED: usize = 10;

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
    /// Nothing explains the loss yet. Only this state holds the step.
    Silent,
    /// Its games had all ended in order, as before a scale-in that powers the host off.
    Drained,
    /// It is a sidecar that may have stopped gracefully during an [`Outage`].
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
    outage: Outage,
    drained: DrainedQuota,
}

/// The drained canaries that one step has left out.
#[derive(Debug, Default)]
struct DrainedQuota {
    step: u8,
    used: usize,
}

impl DrainedQuota {
    /// Records a loss, and returns whether it is left out.
    fn admit(&mut self, is_drained: bool, step: Step) -> bool {
        if self.step != step.index {
            *self = DrainedQuota { step: step.index, used: 0 };
        }
        let is_left_out =
            is_drained && self.used < (step.canaries_count / CANARIES_PER_DRAINED).max(1);
        self.used += usize::from(is_left_out);
        is_left_out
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
        self.outage.detect_suspension(view);
        let silent = self.lost.iter().filter(|(_, lost)| lost.state == State::Silent);
        self.outage.detect_returns(silent.map(|(node, lost)| (*node, lost.absence())), view);

        self.lost.retain(|node, lost| lost.is_watched(step, view.now) && !has_stopped(node, view));
        for (member, part) in down {
            outcome.has_new_silence |= self.add(member, part, step, view.now);
        }
        let has_silent_canary = self.silent().next().is_some();
        self.outage.detect_late_joins(step.index, has_silent_canary, view);

        for (node, lost) in &mut self.lost {
            let loss = match Sighting::of(node, view) {
                Sighting::Back(member, report) => lost.record_return(member, report, view.now),
                // Only its report says how it has returned.
                Sighting::BackWithoutReport => None,
                // Its loss is explained already.
                Sighting::Refusing | Sighting::Unreachable if lost.state != State::Silent => None,
                // The host is up, and the agent is not. But a follower may be the only one that a firewall rejects.
                Sighting::Refusing => view.is_leader.then_some(Loss::RefusesConnections),
                // A host would return after an outage, but a sidecar may have stopped in it.
                Sighting::Unreachable
                    if lost.canary.is_ephemeral && self.outage.covers(lost.since) =>
                {
                    lost.state = State::Excused;
                    outcome.excused = Some(lost.canary.name.clone());
                    None
                }
                Sighting::Unreachable => None,
            };
            if let Some(loss) = loss {
                outcome.failures.push((*node, Failure::loss(&lost.canary.name, loss)));
            }
        }
        // A silence outlasts the fleet's memory of a sidecar.
        self.lost.retain(|node, lost| lost.state == State::Silent || view.fleet.contains(node));
        outcome
    }

    /// Records a member that is down, and returns whether it has just gone silent.
    fn add(&mut self, member: &Member, part: &Participation, step: Step, now: Time) -> bool {
        let is_new = match self.lost.get(&member.node) {
            Some(known) => known.state == State::Returned,
            None => self.lost.len() < LOST_MAX,
        };
        if !is_new {
            return false;
        }
        let (Some(report), Some(boot)) = (&member.report, member.boot()) else { return false };
        let canary = Canary {
            name: member.name(),
            boot,
            freezes_count: report.freezes_count,
            is_ephemeral: member.is_ephemeral,
            step: step.index,
        };
        let is_left_out = self.drained.admit(is_drained(member, part), step);
        let state = if is_left_out { State::Drained } else { State::Silent };
        self.lost.insert(
            member.node,
            Lost { canary, state, since: now, was_stalled: step.is_stalled, is_tolerated: false },
        );
        state == State::Silent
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
        let has_met_deadline = is_stalled && !lost.was_stalled;
        (silence >= SILENCE_MAX || has_met_deadline).then_some(silence)
    }
}

/// Returns whether the news of a graceful stop has arrived, which may take longer than the detection of the loss.
fn has_stopped(node: &NodeId, view: &View<'_>) -> bool {
    let report = view.fleet.get(node).and_then(|member| member.report.as_ref());
    report.is_some_and(|report| report.is_leaving)
}

/// The present state of a member that was lost.
enum Sighting<'a> {
    Back(&'a Member, &'a Report),
    BackWithoutReport,
    /// It is down, and its port is [closed](crate::fleet::Ports).
    Refusing,
    Unreachable,
}

impl<'a> Sighting<'a> {
    fn of(node: &NodeId, view: &View<'a>) -> Sighting<'a> {
        match view.fleet.get(node).filter(|member| member.live.is_some()) {
            Some(member) => match member.report.as_deref() {
                Some(report) => Sighting::Back(member, report),
                None => Sighting::BackWithoutReport,
            },
            None if view.ports.is_closed(node, view.now) => Sighting::Refusing,
            None => Sighting::Unreachable,
        }
    }
}

impl Lost {
    /// Returns the length of the silence, which began before it was detected.
    fn silence(&self, now: Time) -> Duration {
        now.since(self.since) + DETECTION_TIME
    }

    fn absence(&self) -> Absence {
        Absence { boot: self.canary.boot, since: self.since }
    }

    fn is_watched(&self, step: Step, now: Time) -> bool {
        match self.state {
            State::Silent if self.canary.step == step.index => true,
            // It still uses up `--max-failing`, or each quick step could lose as many again.
            State::Silent if self.is_tolerated => self.silence(now) < SILENCE_MAX,
            // Its step has ended in spite of it, as by a promotion.
            State::Silent => false,
            State::Returned => now.since(self.since) < REPORT_MAX,
            // It would be lost anew while the fleet lists it as down.
            State::Drained | State::Excused => true,
        }
    }

    /// Records that the member is live, and returns the way in which it has failed, if it has.
    fn record_return(&mut self, member: &Member, report: &Report, now: Time) -> Option<Loss> {
        let was_silent = self.state == State::Silent;
        if self.state != State::Returned {
            (self.state, self.since) = (State::Returned, now);
        }
        // As after a power loss. A host that was left out may come back in any way.
        if was_silent && member.boot_after_crash() > Some(self.canary.boot) {
            return Some(Loss::Restarted);
        }
        // The same process has noticed that it did not run, so the network was not the cause.
        if member.boot() == Some(self.canary.boot)
            && report.freezes_count > self.canary.freezes_count
        {
            return Some(Loss::Frozen);
        }
        // It was cut off, or was restarted gracefully.
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::defects::Defects;
    use crate::fleet::{Fleet, Ports};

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
                is_discovering: false,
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
}
