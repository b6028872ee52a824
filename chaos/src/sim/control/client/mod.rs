//! The command line and the bridge: each command submits a change, polls its agent and exits.

mod change;
mod durable;
mod kill;
mod publish;
mod request;
mod wait;

use std::time::Duration;

use cairn_control::command::{Author, Goal};
use cairn_control::kill::Record;
use cairn_gossip::Time;
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;

pub(super) use self::kill::RULES;
pub(super) use self::publish::Publish;
pub(super) use self::request::{Intent, Request};
use super::cluster::{Cluster, Event};
use crate::timeline::Command;

/// The period at which a command polls its agent.
const POLL_PERIOD: Duration = Duration::from_millis(300);
/// How long a command waits. It outlasts the detection of a crashed member.
const TIMEOUT: Duration = Duration::from_secs(30);
/// How long a command waits for a whole rollout.
const WATCH_TIMEOUT: Duration = Duration::from_secs(90);

/// What a command is waiting for.
#[derive(Debug)]
enum Phase {
    /// The answer to its proposal.
    Proposed(Goal),
    /// The nodes.
    Converging(Goal),
    /// The end of its rollout.
    Watching(Goal),
    /// The nodes, after the end of its rollout.
    Completing(Goal),
    /// The condition of a bridge's request for this version.
    Reconciling(String),
    /// Its agent to store a kill record.
    Storing(Box<Record>),
    /// The nodes to confirm that record.
    Confirming(Box<Record>),
}

/// The next phase of a command; `None` once it has succeeded.
type Next = Result<Option<Phase>, Failure>;

/// A running command.
#[derive(Debug)]
pub(super) struct Client {
    request: Request,
    phase: Phase,
    deadline: Time,
    /// Its entry in the timeline, completed at its exit.
    command: Command,
}

impl Cluster {
    /// Starts a command at the agent in a slot.
    pub(super) fn run_command(&mut self, slot: usize, request: Request) {
        let Some(agent) = self.processes[slot].as_ref().map(|process| &process.truth) else {
            return;
        };
        let now = self.world.now;
        let mut command = Command {
            number: (self.observer.timeline.commands.len() + self.clients.len() + 1) as u32,
            line: format!("{request} at {}", agent.name),
            channel: request.channel,
            agent: agent.process,
            started: now,
            ended: now,
            exit: Exit::Ok,
            message: String::new(),
            claim: None,
            counted: Vec::new(),
            rollback: None,
            must_fetch: false,
        };
        self.log(format!(
            "command {} starts: {}, {}",
            command.number, command.line, command.channel
        ));
        let (actor, reason) =
            (format!("{:?}", request.holder), format!("command {}", command.number));
        let author = Author { actor, reason, time_ms: now.as_millis() };
        let next = match request.intent {
            Intent::Kill { .. } | Intent::Unkill { .. } => {
                self.start_kill(slot, &request, &author, &mut command)
            }
            _ => self.start_change(slot, &request, &author, &mut command),
        };
        let deadline =
            now.plus(if request.intent.follows_rollout() { WATCH_TIMEOUT } else { TIMEOUT });
        self.proceed(request, deadline, command, next);
    }

    /// Receives the answer to a command's proposal.
    pub(super) fn answered(&mut self, number: u32, result: Result<(), Failure>) {
        let Some(Client { request, phase, deadline, command }) = self.clients.remove(&number)
        else {
            return;
        };
        match (result, phase) {
            (Err(failure), _) => self.finish(&request, command, Some(failure)),
            (Ok(()), phase) => {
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
        let next = match node {
            None => Err(Failure::new(Exit::Unreachable, "the agent is gone")),
            Some(mut node) => wait::poll(&mut node, &request, phase, &mut command, bug),
        };
        let next = match next {
            Ok(Some(_)) if is_late => Err(Failure::new(Exit::Timeout, command.message.clone())),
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
        let coverage = &mut self.observer.coverage;
        coverage.count(format!("{} exit {}", request.intent.name(), exit as u8));
        if !request.holder.may_write(request.channel) {
            coverage.count(format!("out of scope exit {}", exit as u8));
        }
        self.observer.timeline.commands.push(command);
    }
}
