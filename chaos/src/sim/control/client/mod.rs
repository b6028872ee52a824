//! The command line and the bridge: each command submits a change, polls its agent and exits.

mod change;
mod durable;
mod kill;
mod publish;
mod request;
mod retry;
mod wait;

use std::time::Duration;

use cairn_control::command::{Author, Goal};
use cairn_control::records::kill::Record;
use cairn_gossip::Time;
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;

pub(super) use self::change::policy_strategy;
pub(super) use self::kill::RULES;
pub(super) use self::publish::Publish;
pub(super) use self::request::{Intent, Request};
use super::cluster::{Cluster, Event};
use crate::timeline::{Command, ProcessId, Purpose, wall_ms};

const POLL_PERIOD: Duration = Duration::from_millis(300);
/// Command timeout; longer than the detection of a crashed member.
const TIMEOUT: Duration = Duration::from_secs(30);
/// Timeout for a command that watches a rollout to its end.
const WATCH_TIMEOUT: Duration = Duration::from_secs(90);

/// The state of a running command.
#[derive(Debug)]
enum Phase {
    /// Waiting for the agent to discover the fleet. Rollbacks skip this phase.
    Discovering,
    /// Waiting for the response to the proposal.
    Proposed(Goal),
    /// Waiting for the nodes to apply the change.
    Converging(Goal),
    /// Waiting for the rollout to end.
    Watching(Goal),
    /// Waiting for the end of a rollout that a release without steps has found.
    Awaiting(Goal),
    /// Waiting for the nodes to apply the completed rollout.
    Completing(Goal),
    /// Waiting for the status condition of a bridge's request for this version.
    Reconciling(String),
    /// Waiting for the agent to store a kill record.
    Storing(Box<Record>),
    /// Waiting for the nodes to confirm a kill record.
    Confirming(Box<Record>),
}

/// The next phase of a command; `None` once it has succeeded.
type Next = Result<Option<Phase>, Failure>;

#[derive(Debug)]
pub(super) struct Client {
    request: Request,
    phase: Phase,
    deadline: Time,
    /// The timeline entry, completed on exit.
    command: Command,
}

impl Cluster {
    /// Starts a command at the agent in `slot`. With `series`, reuses that command's actor and reason.
    pub(super) fn run_command(&mut self, slot: usize, request: Request, series: Option<u32>) {
        let Some(agent) = self.processes[slot].as_ref().map(|process| &process.truth) else {
            return;
        };
        let now = self.world.now;
        let number = (self.observer.timeline.commands.len() + self.clients.len() + 1) as u32;
        let series = series.unwrap_or(number);
        let mut command = Command {
            number,
            series,
            purpose: self.purpose(&request, series),
            description: format!("{request} at {}", agent.name),
            channel: request.channel,
            agent: agent.process,
            started: now,
            ended: now,
            exit: Exit::Ok,
            message: String::new(),
            attempt: None,
            claim: None,
            reported_done: Vec::new(),
            rollback: None,
            must_fetch: false,
        };
        self.log(format!(
            "command {} starts: {}, {}",
            command.number, command.description, command.channel
        ));
        let author = self.author(&request, series);
        let next = match request.intent {
            Intent::Kill { .. } | Intent::Unkill { .. } => {
                self.start_kill(slot, &request, &author, &mut command)
            }
            _ => self.start_change(slot, &request, &author, &mut command),
        };
        let timeout = match () {
            () if self.is_interrupted(&request) => POLL_PERIOD,
            () if request.intent.follows_rollout() => WATCH_TIMEOUT,
            () => TIMEOUT,
        };
        self.proceed(request, now.plus(timeout), command, next);
    }

    fn author(&self, request: &Request, series: u32) -> Author {
        match &request.intent {
            Intent::Apply(_, author) | Intent::Withdraw(_, author) => author.clone(),
            _ => Author {
                actor: format!("{:?}", request.holder),
                reason: format!("command {series}"),
                time_ms: wall_ms(self.world.now),
            },
        }
    }

    fn purpose(&self, request: &Request, series: u32) -> Purpose {
        let rollback =
            |from| Purpose::Rollback { series, key: self.keys.key(request.holder).0, from };
        match &request.intent {
            Intent::Rollback { from, to: None, .. } => {
                rollback(from.as_ref().map(|one| one.digest))
            }
            Intent::Abort => rollback(None),
            Intent::Apply(..) => Purpose::Apply,
            Intent::Withdraw(..) => Purpose::Withdraw,
            _ => Purpose::Other,
        }
    }

    /// Whether a command with this purpose has a proposal in flight at `agent`.
    pub(super) fn is_proposing(&self, agent: ProcessId, purpose: Purpose) -> bool {
        self.clients.values().any(|Client { phase, command, .. }| {
            matches!(phase, Phase::Proposed(_))
                && (command.agent, command.purpose) == (agent, purpose)
        })
    }

    pub(super) fn handle_response(&mut self, number: u32, result: Result<(), Failure>) {
        let Some(Client { request, phase, deadline, command }) = self.clients.remove(&number)
        else {
            return;
        };
        match (result, phase) {
            (Err(failure), _) => self.finish(&request, command, Some(failure)),
            (Ok(()), _) if self.is_interrupted(&request) => {
                let lost = Failure::new(Exit::Unreachable, "the response was lost");
                self.finish(&request, Command { rollback: None, ..command }, Some(lost));
            }
            (Ok(()), phase) => {
                if let (Intent::Apply(_, author), Phase::Proposed(goal)) = (&request.intent, &phase)
                {
                    self.on_released(command.agent, &author.reason, goal.generation);
                }
                let phase =
                    if let Phase::Proposed(goal) = phase { request.wait_for(goal) } else { phase };
                self.clients.insert(number, Client { request, phase, deadline, command });
            }
        }
    }

    pub(super) fn poll_client(&mut self, number: u32) {
        let Some(Client { request, phase, deadline, mut command }) = self.clients.remove(&number)
        else {
            return;
        };
        let (bug, is_late) = (self.config.bug, self.world.now >= deadline);
        let slot = self.slot_of(command.agent);
        let node =
            slot.and_then(|slot| self.node(slot)).filter(|node| !node.process.host.is_leaving);
        let next = match slot.zip(node) {
            None => Err(Failure::new(Exit::Unreachable, "the agent is gone")),
            Some((slot, _)) if matches!(phase, Phase::Discovering) => {
                let author = self.author(&request, command.series);
                self.start_change(slot, &request, &author, &mut command)
            }
            Some((_, mut node)) => wait::poll(&mut node, &request, phase, &mut command, bug),
        };
        let next = match next {
            Ok(Some(_)) if is_late => {
                // C2 does not apply to a shortened timeout.
                command.rollback.take_if(|_| deadline < command.started.plus(TIMEOUT));
                Err(Failure::new(Exit::Timeout, command.message.clone()))
            }
            next => next,
        };
        self.proceed(request, deadline, command, next);
    }

    fn proceed(&mut self, request: Request, deadline: Time, command: Command, next: Next) {
        match next {
            Ok(Some(phase)) => {
                self.after(POLL_PERIOD, Event::Client(command.number));
                self.clients.insert(command.number, Client { request, phase, deadline, command });
            }
            ended => self.finish(&request, command, ended.err()),
        }
    }

    fn finish(&mut self, request: &Request, command: Command, failure: Option<Failure>) {
        let (exit, message) =
            failure.map_or((Exit::Ok, String::new()), |one| (one.exit, one.message));
        let command = Command { ended: self.world.now, exit, message, ..command };
        self.log(command.to_string());
        if exit == Exit::Ok {
            self.acknowledge_command(&command);
        }
        if request.intent.is_rollback() {
            self.rollback_ended(request, &command);
        }
        let coverage = &mut self.observer.coverage;
        coverage.count(format!("{} exit {}", request.intent.name(), exit as u8));
        if command.attempt.is_some_and(|attempt| attempt.is_refused) {
            coverage.count(format!("{} refused", request.intent.name()));
        }
        if !request.holder.may_write(request.channel) {
            coverage.count(format!("out of scope exit {}", exit as u8));
        }
        self.observer.timeline.commands.push(command);
    }
}
