//! Checks the success of a change by digest, on every live node of its channel.

use cairn_gossip::directive::ROLLBACK;
use cairn_gossip::rollout::CONTROLLER;
use cairn_merkle::Digest;
use cairn_types::channels::{Channel, Progress, StepState};
use cairn_types::exit::Exit;
use cairn_types::failure::{Failure, StepResult};
use cairn_types::health::Code;
use cairn_types::status::{
    FETCH_CODE, MemberChannel, MemberState, MemberStatus, NodeRollout, Pins, Rejection, Status,
    is_reload_fault, is_transient,
};
use cairn_types::text::{name_list, sanitize};

use super::change::Change;
use super::lockout;

/// The state that a command waits for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Goal {
    /// `<ruleset>/<name>`.
    pub channel: String,
    /// The lowest generation that nodes must have activated.
    pub generation: u64,
    /// The digest that nodes must serve.
    pub digest: Digest,
    pub version: String,
    /// Whether this is a staged rollout, so that only the nodes of its current step count.
    pub is_staged: bool,
}

/// One node's progress toward a [`Goal`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum State {
    /// The node does not serve the version yet; the text describes its progress.
    Waiting(String),
    /// The node's disk keeps it from serving the version, and it retries; the text describes its progress.
    Unwritable(String),
    /// A busy server has postponed its reload, for this reason.
    Pending(String),
    /// The node serves the version.
    Active,
    /// The node rejected the version, or failed to reload its files.
    Rejected(Rejection),
}

/// A node that must reach the goal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeProgress {
    pub node: String,
    pub name: String,
    pub state: State,
}

/// The fleet's progress toward a [`Goal`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Tally {
    /// The nodes that must reach the goal.
    pub nodes: Vec<NodeProgress>,
    /// Whether other nodes stay on the baseline until a later step.
    pub is_partial: bool,
    /// The nodes of the channel that are down, without those that stopped gracefully.
    pub down: Vec<String>,
    /// The hosts of the channel whose agents have stopped while their games ran.
    pub stopped: Vec<String>,
    /// See [`unreached`].
    unreached: Option<String>,
    /// The games that stay on other versions until their matches end. They are not waited for.
    pub pins: Vec<Pins>,
    /// Whether the agent has just started, and may not know all nodes yet.
    is_joining: bool,
    /// Whether the goal can be met with no nodes: a dedicated controller may release before any agent joins.
    may_be_empty: bool,
}

impl Tally {
    pub fn active_count(&self) -> usize {
        self.nodes.iter().filter(|node| node.state == State::Active).count()
    }

    /// Describes each unmet condition. Empty once the goal is reached.
    pub fn pending(&self) -> Vec<String> {
        let nodes = self.nodes.iter().filter_map(|node| match &node.state {
            State::Active => None,
            State::Waiting(at) | State::Unwritable(at) => Some(format!("{} ({at})", node.name)),
            State::Pending(reason) => Some(format!("{} (pending: {reason})", node.name)),
            State::Rejected(rejection) => Some(format!("{} ({})", node.name, rejection.code)),
        });
        let empty = (self.nodes.is_empty() && !self.may_be_empty)
            .then(|| "no live node takes part in this step".to_owned());
        let joining = self.is_joining.then(|| "this agent is still discovering members".to_owned());
        nodes.chain(empty).chain(joining).chain(self.unreached.clone()).collect()
    }

    /// Removes and names the nodes that cannot store the version, if another node serves it, and if they fit within
    /// the `allowed` failures of a staged rollout together with the nodes that rejected it.
    pub fn excuse_unwritable(&mut self, allowed: usize) -> Vec<String> {
        let failing = self
            .nodes
            .iter()
            .filter(|node| matches!(node.state, State::Unwritable(_) | State::Rejected(_)));
        if failing.count() > allowed || self.active_count() == 0 {
            return Vec::new();
        }
        let excused = self.nodes.extract_if(.., |node| matches!(node.state, State::Unwritable(_)));
        excused.map(|node| node.name).collect()
    }

    /// Call it when the command's timeout has ended. See [`absent_at_timeout`].
    pub fn end_wait(&mut self, status: &Status, channel: &str) {
        if let Some(absent) = absent_at_timeout(status, channel) {
            self.is_joining = false;
            self.down.extend(absent);
        }
    }

    /// Describes the pending nodes, and the pinned games of the nodes that have the version.
    pub fn deferrals(&self) -> impl Iterator<Item = String> {
        let nodes = self
            .nodes
            .iter()
            .filter(|node| !matches!(node.state, State::Waiting(_) | State::Unwritable(_)));
        nodes.flat_map(|NodeProgress { name, state, .. }| {
            let pending = match state {
                State::Pending(reason) => Some(format!("{name} is pending: {reason}")),
                _ => None,
            };
            let pins = self.pins.iter().filter(move |pins| pins.name == *name);
            pins.map(move |pins| format!("{name} has games pinned to {}", pins.versions.join(", ")))
                .chain(pending)
        })
    }

    /// Returns the first node that rejected the version.
    pub fn first_rejection(&self) -> Option<(&str, &Rejection)> {
        self.nodes.iter().find_map(|node| match &node.state {
            State::Rejected(rejection) => Some((node.name.as_str(), rejection)),
            _ => None,
        })
    }
}

impl Goal {
    /// Returns the goal of a change that was recorded as `generation`.
    pub fn of(channel: &str, change: &Change, generation: u64) -> Goal {
        let (digest, version) = (change.target.digest, change.target.version.clone());
        Goal {
            channel: channel.to_owned(),
            generation,
            digest,
            version,
            is_staged: change.rollout.is_some(),
        }
    }

    /// Returns the goal of the current directive; `None` for a channel without a version.
    pub fn current(current: &Channel) -> Option<Goal> {
        let (digest, version) = current.digest.zip(current.version.clone())?;
        Some(Goal {
            channel: current.channel.clone(),
            generation: current.generation,
            digest,
            version,
            is_staged: current.rollout.is_some(),
        })
    }

    /// For a command that had nothing to record: checks that the agent's record can be trusted to be current.
    ///
    /// # Errors
    /// Exit code 6 if the agent reaches neither the coordinator nor all nodes of the channel.
    pub fn check_current(&self, status: &Status) -> Result<(), Failure> {
        let mut members = status.members.iter();
        let lacks_nodes = members.any(|one| one.down_ms.is_some() && serves(one, &self.channel));
        if status.coordinator.is_usable() || !lacks_nodes {
            return Ok(());
        }
        let message = format!(
            "{} is live here, but this agent reaches neither the coordinator nor all nodes, so its record may be outdated",
            self.version
        );
        Err(Failure::new(Exit::Unreachable, message)
            .hint("use another agent, or run `cairn rollback --to VERSION --break-glass`"))
    }

    /// Checks that the channel's record still names this version.
    ///
    /// # Errors
    /// Exit code 4 if the rollout was rolled back, 7 if another change superseded it.
    pub fn check_record(&self, current: &Channel) -> Result<(), Failure> {
        let is_replaced =
            current.generation >= self.generation && current.digest != Some(self.digest);
        let Some(newest) = current.chain.first().filter(|_| is_replaced) else { return Ok(()) };
        let (version, to, reason) = (&self.version, &newest.version, sanitize(&newest.reason));
        let is_quarantined = current.quarantined.iter().any(|one| one.digest == self.digest);
        let is_stalled = newest.writer == CONTROLLER
            && current.withdrawn.as_ref().is_some_and(|one| one.digest == self.digest);
        let has_failed = is_quarantined && [CONTROLLER, ROLLBACK].contains(&newest.writer.as_str());
        if self.is_staged && (has_failed || is_stalled) {
            let (result, hint) = match is_quarantined {
                true => (
                    StepResult::Harmful,
                    "fix it and publish a new version; `cairn history` has the details",
                ),
                false => (
                    StepResult::Inconclusive,
                    "it is not quarantined: remove the cause, and roll it out again",
                ),
            };
            let message = format!("{version} was rolled back to {to}: {reason}");
            let result = (newest.writer == CONTROLLER).then_some(result);
            return Err(Failure { result, ..Failure::new(Exit::Rollout, message).hint(hint) });
        }
        let message = format!(
            "{version} was superseded: {} made {to} live in the meantime: {reason}",
            sanitize(&newest.actor)
        );
        Err(Failure::new(Exit::Conflict, message).hint(
            "check `cairn status`, and retry only with --from VERSION: a repeated plain rollback \
             goes back further",
        ))
    }

    /// Checks that the rollout that a retried command found has not failed. On a frozen channel or without a
    /// leader, a failed rollout is still awaiting its rollback.
    ///
    /// # Errors
    /// Exit code 4 if the rollout has failed.
    pub fn check_progress(&self, progress: &Progress) -> Result<(), Failure> {
        if progress.state != StepState::Failed {
            return Ok(());
        }
        let (version, detail) = (&self.version, sanitize(&progress.detail));
        Err(Failure::new(Exit::Rollout, format!("the rollout of {version} has failed: {detail}"))
            .hint("`cairn rollout abort --reason TEXT` rolls it back now"))
    }

    /// For `--watch`: the goal of the completed rollout, or `None` while it is running.
    ///
    /// # Errors
    /// As [`Goal::check_record`].
    pub fn completed(&self, current: &Channel) -> Result<Option<Goal>, Failure> {
        self.check_record(current)?;
        Ok(Goal::current(current)
            .filter(|goal| !goal.is_staged && goal.generation >= self.generation))
    }

    /// Returns the fleet's progress. `current` must be at least as recent as `status`.
    ///
    /// # Errors
    /// As [`Goal::check_record`] and [`lockout::check`], and exit code 4 if a node rejected the version.
    pub fn check(&self, status: &Status, current: &Channel) -> Result<Tally, Failure> {
        self.check_record(current)?;
        lockout::check(status, &self.channel)?;
        let tally = self.tally(status);
        let Some((name, Rejection { code, reason })) = tally.first_rejection() else {
            return Ok(tally);
        };
        if is_reload_fault(code) {
            let message =
                format!("{name} failed to reload {}: {} ({code})", self.version, sanitize(reason));
            return Err(Failure::new(Exit::Rollout, message).hint(
                "the files stay current there, and the agent retries; fix the cause, or roll back",
            ));
        }
        Err(Failure::new(Exit::Rollout, format!("{name} rejected {}: {} ({code})", self.version, sanitize(reason)))
            .hint("its last good version stays live; `cairn rollback --reason TEXT` rolls back everywhere"))
    }

    /// Returns the state of this agent and of each live member that may serve the channel.
    pub fn tally(&self, status: &Status) -> Tally {
        let may_be_empty = !self.is_staged && status.controller && status.channels.is_empty();
        let mut tally = Tally { is_joining: status.joining, may_be_empty, ..Tally::default() };
        let mut count = |node: &str, name: String, rollouts: &[NodeRollout], state: State| {
            if rollouts.iter().any(|rollout| self.is_excluded(rollout)) {
                tally.is_partial = true;
            } else {
                tally.nodes.push(NodeProgress { node: node.to_owned(), name, state });
            }
        };
        if let Some(own) = status.channels.iter().find(|own| own.channel == self.channel) {
            let is_disk_full = status.findings.iter().any(|finding| {
                finding.known_code() == Some(Code::DiskFull)
                    && finding.node.as_ref() == Some(&status.name)
            });
            let state = match self.state(&own.into(), is_disk_full) {
                State::Waiting(at) if own.rejected.is_none() => {
                    State::Waiting(format!("{at}, {}", own.progress.name()))
                }
                state => state,
            };
            count(&status.node, status.name.clone(), &status.trials, state);
        }
        let channel_index = |member: &'_ MemberStatus| {
            member.channels.iter().position(|channel_index| channel_index.channel == self.channel)
        };
        for member in status.members.iter().filter(|member| member.alive) {
            let state = match channel_index(member) {
                Some(index) => {
                    self.state(&member.channels[index], member.state == MemberState::DiskFull)
                }
                None if member.channels_truncated => State::Waiting(
                    "cannot report all its channels until every agent is upgraded".to_owned(),
                ),
                None if !member.has_reported() => State::Waiting("no report yet".to_owned()),
                None => continue,
            };
            count(&member.node, name(member), &member.trials, state);
        }
        let down = status
            .members
            .iter()
            .filter(|member| member.state == MemberState::Down && serves(member, &self.channel));
        let pins = status.pins.iter().filter(|pins| pins.channel == self.channel);
        let unreached = unreached(status, &self.channel);
        Tally {
            down: down.map(name).collect(),
            stopped: status.stopped_on(&self.channel),
            unreached,
            pins: pins.cloned().collect(),
            ..tally
        }
    }

    fn is_excluded(&self, rollout: &NodeRollout) -> bool {
        self.is_staged
            && rollout.channel == self.channel
            && rollout.generation >= self.generation
            && !rollout.included
    }

    fn state(&self, served: &MemberChannel, is_disk_full: bool) -> State {
        let at = served.active_generation;
        // A fault at an earlier generation is irrelevant.
        let fault = served.rejected.as_ref().filter(|_| served.generation >= self.generation);
        if let Some(busy) = fault.filter(|fault| fault.is_pending()) {
            return State::Pending(busy.reason.clone());
        }
        if let Some(fault) = fault.filter(|fault| fault.is_unwritten()) {
            return State::Unwritable(format!("generation {at}, retrying: {}", fault.reason));
        }
        if at >= self.generation && served.active_digest == Some(self.digest) {
            let failed = served.rejected.clone().filter(|fault| is_reload_fault(&fault.code));
            return failed.map_or(State::Active, State::Rejected);
        }
        match fault {
            _ if is_disk_full && fault.is_none_or(|fault| is_transient(&fault.code)) => {
                State::Unwritable(format!("generation {at}, its disk is full or hung"))
            }
            Some(fault) if fault.code == FETCH_CODE => {
                State::Waiting(format!("generation {at}, not fetched yet: {}", fault.reason))
            }
            Some(fault) if is_transient(&fault.code) => {
                State::Waiting(format!("generation {at}, retrying: {}", fault.reason))
            }
            Some(rejection) => State::Rejected(rejection.clone()),
            None if at >= self.generation => {
                State::Waiting(format!("generation {at}, with another version"))
            }
            None => State::Waiting(format!("generation {at}")),
        }
    }
}

/// Describes the hosts that a change has missed, if no game host of the channel is live and long-lived ones are
/// down. A change that has reached no game is not a success. A channel that has scaled to zero has none to reach.
pub fn unreached(status: &Status, channel: &str) -> Option<String> {
    let is_own = status.has_games && status.channels.iter().any(|own| own.channel == channel);
    let hosts = status.members.iter().filter(|one| one.has_games && serves(one, channel));
    let down = hosts.clone().filter(|one| one.state == MemberState::Down);
    let down = down.filter(|one| one.ephemeral == Some(false));
    let down = Vec::from_iter(down.map(name));
    (!is_own && !down.is_empty() && !hosts.clone().any(|one| one.alive))
        .then(|| format!("every game host is down: {}", name_list(&down)))
}

/// For a recorded change whose timeout ends before a restarted controller's wait: returns the hosts that it has not
/// heard from, and that `status` does not list as down. `None` unless a game host of the channel is live, without
/// which the confirmations prove nothing.
pub fn absent_at_timeout(status: &Status, channel: &str) -> Option<Vec<String>> {
    let is_own = status.has_games && status.channels.iter().any(|own| own.channel == channel);
    let members = || status.members.iter().filter(|member| serves(member, channel));
    (is_own || members().any(|member| member.alive && member.has_games)).then_some(())?;
    let mut absent = status.absent.as_ref()?.get(channel).cloned().unwrap_or_default();
    absent.retain(|absent| {
        members().all(|member| member.state != MemberState::Down || name(member) != *absent)
    });
    Some(absent.iter().map(|name| sanitize(name).into_owned()).collect())
}

fn serves(member: &MemberStatus, channel: &str) -> bool {
    member.channels.iter().any(|one| one.channel == channel)
}

/// Returns a member's name, or the start of its id.
fn name(member: &MemberStatus) -> String {
    let name = member.name.as_deref().map(|name| sanitize(name).into_owned());
    name.unwrap_or_else(|| member.node.chars().take(8).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    const NEW: Digest = Digest([7; 32]);

    fn goal(is_staged: bool) -> Goal {
        Goal {
            channel: "h/p".to_owned(),
            generation: 3,
            digest: NEW,
            version: "2.0.0".to_owned(),
            is_staged,
        }
    }

    fn served(generation: u64, active_generation: u64, digest: Digest) -> MemberChannel {
        MemberChannel {
            channel: "h/p".to_owned(),
            generation,
            active_generation,
            active: None,
            active_digest: Some(digest),
            rejected: None,
        }
    }

    /// Returns the tally of a fleet with one member.
    fn tally(is_staged: bool, member: MemberStatus) -> Tally {
        goal(is_staged).tally(&Status {
            members: vec![MemberStatus { alive: true, ..member }],
            ..Status::default()
        })
    }

    fn member(served: MemberChannel) -> MemberStatus {
        MemberStatus { channels: vec![served], ..MemberStatus::default() }
    }

    #[test]
    fn a_node_counts_as_active_only_with_the_digest() {
        let is_done = |served| tally(false, member(served)).pending().is_empty();
        assert!(is_done(served(3, 3, NEW)) && is_done(served(9, 9, NEW)));
        assert!(!is_done(served(3, 2, NEW)), "the generation is not active yet");
        assert!(!is_done(served(9, 9, Digest([1; 32]))), "the digest must match");
    }

    #[test]
    fn a_version_whose_files_for_games_are_unwritten_is_not_active() {
        let rejected = Some(Rejection {
            code: cairn_types::status::DISK_CODE.to_owned(),
            reason: "hung".to_owned(),
        });
        let state = goal(false).state(&MemberChannel { rejected, ..served(3, 3, NEW) }, false);
        assert!(matches!(state, State::Unwritable(_)), "{state:?}");
    }

    #[test]
    fn full_disks_are_excused_only_within_the_limit_and_beside_an_active_node() {
        let node = |state, served| MemberStatus { alive: true, state, ..member(served) };
        let full = || node(MemberState::DiskFull, served(3, 2, Digest([1; 32])));
        let active = |state| node(state, served(3, 3, NEW));
        let rejected = Some(Rejection { code: "stage.compile".to_owned(), reason: "r".to_owned() });
        let rejecting =
            node(MemberState::Rejecting, MemberChannel { rejected, ..served(3, 2, NEW) });
        for (members, allowed, excused_count, pending_count) in [
            (vec![active(MemberState::Up), full()], 1, 1, 0),
            (vec![active(MemberState::Up), full()], 0, 0, 1),
            (vec![active(MemberState::DiskFull)], 1, 0, 0),
            (vec![full()], 1, 0, 1),
            (vec![active(MemberState::Up), full(), rejecting], 1, 0, 2),
            (vec![active(MemberState::Up), node(MemberState::Lagging, served(3, 2, NEW))], 1, 0, 1),
        ] {
            let mut tally = goal(false).tally(&Status { members, ..Status::default() });
            let excused = tally.excuse_unwritable(allowed);
            assert_eq!((excused.len(), tally.pending().len()), (excused_count, pending_count));
        }
    }

    #[test]
    fn a_change_that_reaches_no_game_host_is_pending_unless_none_is_expected() {
        let host = |state: MemberState, has_games, ephemeral| MemberStatus {
            alive: state == MemberState::Up,
            state,
            has_games,
            ephemeral: Some(ephemeral),
            ..member(served(3, 3, NEW))
        };
        let down = || host(MemberState::Down, true, false);
        for (members, is_done, down_count) in [
            (vec![down()], false, 1),
            (vec![down(), host(MemberState::Up, false, false)], false, 1),
            (vec![down(), host(MemberState::Up, true, false)], true, 1),
            (vec![host(MemberState::Down, false, false)], true, 1),
            (vec![host(MemberState::Down, true, true)], true, 1),
            (vec![host(MemberState::Stopped, true, false)], true, 0),
        ] {
            let status = Status { controller: true, members, ..Status::default() };
            let tally = goal(false).tally(&status);
            assert_eq!((tally.pending().is_empty(), tally.down.len()), (is_done, down_count));
        }
    }

    #[test]
    fn failed_reload_fails_goal_but_later_rejection_does_not() {
        let state = |code: &str| {
            let rejected = Some(Rejection { code: code.to_owned(), reason: "r".to_owned() });
            goal(false).state(&MemberChannel { rejected, ..served(4, 3, NEW) }, false)
        };
        assert!(matches!(state("reload.timeout"), State::Rejected(_)));
        assert_eq!(state("stage.check"), State::Active);
    }

    #[test]
    fn a_node_that_may_serve_the_channel_is_waited_for() {
        let elsewhere = member(MemberChannel { channel: "h/q".to_owned(), ..served(9, 9, NEW) });
        assert_eq!(tally(false, elsewhere.clone()).nodes.len(), 0);
        for unknown in
            [MemberStatus::default(), MemberStatus { channels_truncated: true, ..elsewhere }]
        {
            assert!(matches!(
                &tally(false, unknown).nodes[..],
                [NodeProgress { state: State::Waiting(_), .. }]
            ));
        }
    }

    #[test]
    fn a_controller_without_a_channel_is_not_waited_for() {
        let members =
            vec![MemberStatus { name: Some("c".into()), alive: true, ..MemberStatus::default() }];
        let status = Status { controller: true, members, ..Status::default() };
        assert!(goal(false).tally(&status).pending().is_empty());
        assert!(!goal(true).tally(&status).pending().is_empty(), "a step needs a canary");
        assert!(!goal(false).tally(&Status { joining: true, ..status }).pending().is_empty());
    }

    #[test]
    fn a_timeout_during_the_wait_for_members_succeeds_only_with_a_live_game_host() {
        let channel = goal(false).channel;
        let host = |alive| MemberStatus {
            alive,
            has_games: true,
            channels: vec![MemberChannel::idle(&channel)],
            ..MemberStatus::default()
        };
        let absent = Some([(channel.clone(), vec!["lost".to_owned()])].into());
        for (members, absent, expected) in [
            (vec![host(true)], absent.clone(), Some(vec!["lost".to_owned()])),
            (vec![host(false)], absent.clone(), None),
            (vec![MemberStatus { has_games: false, ..host(true) }], absent.clone(), None),
            (vec![], absent, None),
            // The agent is still joining.
            (vec![host(true)], None, None),
        ] {
            let status = Status { members, absent, ..Status::default() };
            assert_eq!(absent_at_timeout(&status, &channel), expected);
        }
    }

    #[test]
    fn excluded_nodes_are_ignored_and_empty_step_is_pending() {
        let rollouts = vec![NodeRollout {
            channel: "h/p".to_owned(),
            generation: 3,
            included: false,
            failed: None,
        }];
        let outside = MemberStatus { trials: rollouts, ..member(served(3, 3, Digest([1; 32]))) };
        let staged = tally(true, outside.clone());
        assert!(staged.is_partial && staged.nodes.is_empty() && !staged.pending().is_empty());
        assert_eq!(tally(false, outside).nodes.len(), 1);
    }

    #[test]
    fn only_a_permanent_fault_of_this_generation_is_a_rejection() {
        for (generation, code, is_rejected) in [
            (2, "stage.compile", false),
            (3, "fetch", false),
            (3, "host.disk", false),
            (3, "stage.compile", true),
        ] {
            let rejected = Some(Rejection { code: code.to_owned(), reason: "r".to_owned() });
            let tally =
                tally(false, member(MemberChannel { rejected, ..served(generation, 2, NEW) }));
            assert_eq!(tally.first_rejection().is_some(), is_rejected, "{code} at {generation}");
        }
    }

    #[test]
    fn pending_nodes_are_waited_for_and_pinned_games_are_only_named() {
        let named = |name: &str, served| MemberStatus {
            name: Some(name.to_owned()),
            alive: true,
            ..member(served)
        };
        let code = cairn_types::status::RELOAD_PENDING_CODE.to_owned();
        let rejected = Some(Rejection { code, reason: "busy".to_owned() });
        let busy = named("a", MemberChannel { rejected, ..served(3, 3, NEW) });
        let members = vec![busy, named("b", served(3, 3, NEW))];
        let pins = ["h/p", "h/q"].map(|channel| Pins {
            name: "b".to_owned(),
            channel: channel.to_owned(),
            versions: vec!["3.0.0".to_owned()],
        });
        let tally = goal(false).tally(&Status { members, pins: pins.into(), ..Status::default() });
        assert_eq!(tally.pending(), ["a (pending: busy)"]);
        assert_eq!((tally.active_count(), tally.first_rejection()), (1, None));
        let expected = ["a is pending: busy", "b has games pinned to 3.0.0"];
        assert_eq!(Vec::from_iter(tally.deferrals()), expected);
    }
}
