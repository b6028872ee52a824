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

    /// Returns the names of the silent nodes, if the goal waits for nothing else and another node has reached it.
    pub fn only_silent(&self, status: &Status) -> Option<Vec<String>> {
        let silent = status.members.iter().filter(|member| member.silent);
        let is_behind = |id: &str| {
            self.nodes.iter().any(|one| one.node == id && matches!(one.state, State::Waiting(_)))
        };
        let names = Vec::from_iter(silent.filter(|member| is_behind(&member.node)).map(name));
        (!names.is_empty() && self.active_count() > 0 && names.len() == self.pending().len())
            .then_some(names)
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
        Err(Failure::new(Exit::Unreachable, message).hint(format!(
            "use another agent, or run `cairn rollback --channel {} --to VERSION --break-glass`",
            self.channel
        )))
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
        Err(Failure::new(Exit::Conflict, message)
            .hint("check `cairn status`, and retry only with --from VERSION"))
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
            .hint(format!(
                "`cairn rollout abort --channel {} --reason TEXT` rolls it back now",
                self.channel
            )))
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
        let message = format!("{name} rejected {}: {} ({code})", self.version, sanitize(reason));
        Err(Failure::new(Exit::Rollout, message).hint(format!(
            "its last good version stays live; `cairn rollback --channel {} --from {} --reason TEXT` rolls back everywhere",
            self.channel, self.version
        )))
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
mod tests;
