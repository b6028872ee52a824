//! The fleet's findings. [`compute`] is the only definition of health: every view renders its result.

mod approval;
mod bridges;
mod divergence;
mod games;
mod hosts;
mod members;
mod preceding;
mod releases;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::Arc;

use cairn_gossip::notice::NOTICES_MAX;
use cairn_gossip::{Directive, NodeId, Time};
use cairn_merkle::Digest;
use cairn_types::health::{Code, Finding};
use cairn_types::schedule::Schedule;
use cairn_types::status::Status;
use cairn_types::text::name_list;

use crate::command::breaking::AWAITS_MEMBERS;
use crate::report::Report;
use crate::timing::{ELECTION_GRACE, FINDINGS_PERIOD};

/// Everything from which the findings follow.
pub(crate) struct Inputs<'a> {
    /// This node's status, with the findings about its own components.
    pub(crate) status: &'a Status,
    /// The reports of the live nodes, this node's first.
    pub(crate) reports: Vec<(NodeId, &'a Report)>,
    /// See [`Leaders::settled`].
    pub(crate) leaders: Option<&'a [String]>,
    /// The directives of each channel's record, newest first.
    pub(crate) records: BTreeMap<&'a str, Vec<Directive>>,
    /// The generation that the nodes of each channel must serve by now.
    pub(crate) due: BTreeMap<&'a str, u64>,
    /// This node is a replaced controller that no host has found.
    pub(crate) awaits_hosts: bool,
    /// The number of names that have ever been killed, on all channels.
    pub(crate) killed_names: usize,
    pub(crate) onsets: &'a Onsets,
    /// See [`Host::schedule`](crate::Host::schedule).
    pub(crate) schedule: &'a dyn Fn(Digest) -> Option<Arc<Schedule>>,
    pub(crate) time_ms: u64,
}

/// Returns the findings, most severe first.
pub(crate) fn compute(inputs: &Inputs<'_>) -> Vec<Finding> {
    let mut all = control_plane(inputs);
    all.extend(members::findings(inputs));
    all.extend(inputs.status.findings.iter().cloned());
    all.extend(games::findings(inputs));
    all.extend(inputs.reports.iter().flat_map(|(_, one)| hosts::findings(one, inputs.time_ms)));
    all.extend(divergence::findings(&inputs.reports));
    all.extend(super::disagreement::findings(&inputs.reports));
    all.extend(bridges::findings(&inputs.reports));
    all.extend(approval::findings(inputs.status));
    all.extend(releases::findings(&inputs.reports));
    all.extend(kill_limit(inputs.killed_names));
    all.sort_by_key(|finding| finding.severity);
    all
}

fn control_plane(Inputs { status, leaders, awaits_hosts, .. }: &Inputs<'_>) -> Vec<Finding> {
    let blockers = status.blockers.iter().filter_map(|one| {
        let finding = Finding::with_fix(one.kind.code()?, &one.cause, &one.fix);
        Some(Finding { channel: one.channel.clone(), ..finding })
    });
    let mut all: Vec<Finding> = blockers.collect();
    let is_leaderless = leaders.is_some_and(<[String]>::is_empty);
    all.extend((is_leaderless && all.is_empty()).then(|| {
        Finding::new(
            Code::NoLeader,
            "no controller is the leader, so staged rollouts neither advance nor roll back",
            "read the controllers' logs, and check that etcd accepts writes and grants leases",
        )
    }));
    all.extend(leaders.filter(|names| names.len() > 1).map(|leaders| {
        Finding::new(
            Code::TwoCoordinators,
            format!(
                "{} each lead with a coordinator of their own, so one change can overwrite another",
                name_list(leaders)
            ),
            "give all controllers the same etcd and prefix, or keep only one embedded controller",
        )
    }));
    all.extend(awaits_hosts.then(|| {
        Finding::with_fix(
            Code::NoHosts,
            "no host has found this controller since it was replaced",
            "if its address is new, run `cairn join` with its join string on each host; if the \
             fleet has no other hosts, start it with --allow-no-hosts",
        )
    }));
    all.extend(status.awaits_members.then(|| {
        Finding::new(Code::AwaitsMembers, AWAITS_MEMBERS, "wait; this ends within a minute")
    }));
    all
}

fn kill_limit(names: usize) -> Option<Finding> {
    (names >= NOTICES_MAX / 4 * 3).then(|| {
        Finding::new(
            Code::KillLimit,
            format!("{names} of at most {NOTICES_MAX} names have been killed, including those enabled again; at the limit, no other name can be"),
            "kill whole fragments instead of many rules, and keep the remaining names for incidents",
        )
    })
}

/// The start times of the current findings.
#[derive(Debug, Default)]
pub(crate) struct Onsets {
    /// Each time, and whether this node was watching then. Otherwise the finding may be much older.
    known: BTreeMap<Subject, (u64, bool)>,
    /// The time at which this node last knew all the findings.
    watched_ms: Option<u64>,
}

/// A code, a node and a channel.
type Subject = (String, Option<String>, Option<String>);

fn subject(finding: &Finding) -> Subject {
    (finding.code.clone(), finding.node.clone(), finding.channel.clone())
}

impl Onsets {
    fn of(&self, subject: &Subject, time_ms: u64) -> (u64, bool) {
        let is_watching =
            |ms: u64| u128::from(ms.abs_diff(time_ms)) <= 6 * FINDINGS_PERIOD.as_millis();
        self.known
            .get(subject)
            .copied()
            .unwrap_or((time_ms, self.watched_ms.is_some_and(is_watching)))
    }

    /// Returns the time at which a finding began, if this node saw that. It always sees those about its own games.
    fn witnessed(&self, finding: &Finding, is_own: bool, time_ms: u64) -> Option<u64> {
        let (since_ms, was_watching) = self.of(&subject(finding), time_ms);
        (was_watching || is_own).then_some(since_ms)
    }

    /// Sets each finding's start time, unless it has one. `is_complete`: the node has learned of its fleet.
    pub(crate) fn apply(&mut self, all: &mut [Finding], is_complete: bool, time_ms: u64) {
        let mut known = BTreeMap::new();
        for one in all.iter_mut().filter(|one| one.since_ms == 0) {
            let onset = self.of(&subject(one), time_ms);
            one.since_ms = onset.0;
            known.insert(subject(one), onset);
        }
        *self = Onsets { known, watched_ms: is_complete.then_some(time_ms) };
    }
}

/// The nodes that claim the leadership, and the time since which there have been none, one or several.
#[derive(Debug, Default)]
pub(crate) struct Leaders(Option<(Vec<String>, Time)>);

impl Leaders {
    /// `names` is `None` while the coordinator is unusable.
    pub(crate) fn observe(&mut self, names: Option<Vec<String>>, now: Time) {
        let known = self.0.take().map(|(names, since)| (names.len().min(2), since));
        self.0 = names.map(|names| {
            let since = known.filter(|(count, _)| *count == names.len().min(2));
            (names, since.map_or(now, |(_, since)| since))
        });
    }

    /// Returns the names, once no election explains their number.
    pub(crate) fn settled(&self, now: Time) -> Option<&[String]> {
        let (names, since) = self.0.as_ref()?;
        (now.since(*since) >= ELECTION_GRACE).then_some(names)
    }
}
