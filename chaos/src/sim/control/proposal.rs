//! A proposal's path through an agent: read etcd, admit, compare-and-swap, gossip.
//!
//! Each step is an event of its own, so that proposals race and agents crash between steps.

use cairn_control::admission::{Known, Proposal, Refusal};
use cairn_control::authority;
use cairn_control::rollout::Action;
use cairn_gossip::{ChannelRecord, Directive, Input, SignedDirective, Time};
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;

use super::Bug;
use super::cluster::{Cluster, Event};
use super::process::Node;
use crate::timeline::{EtcdHealth, ProcessId, Write, Writer};

/// A proposal that has no answer yet.
#[derive(Debug)]
pub(super) struct InFlight {
    agent: ProcessId,
    writer: Writer,
    action: Option<Action>,
    decided: Time,
    directive: Directive,
    step: Step,
}

/// The next step of a proposal.
#[derive(Debug)]
enum Step {
    Admit(Box<Known>, Proposal),
    Swap { record: ChannelRecord, revision: Option<u64> },
    Gossip(ChannelRecord),
}

impl Cluster {
    /// Starts a proposal at the agent in a slot. `action` is set for a controller's.
    pub(super) fn propose(
        &mut self,
        slot: usize,
        writer: Writer,
        action: Option<Action>,
        signed: SignedDirective,
        expected: u64,
    ) {
        let decided = self.world.now;
        let (Some(Node { process, core, now }), Ok(directive)) =
            (self.node(slot), Directive::decode(&signed.body))
        else {
            return;
        };
        let known = process
            .control
            .known(core, [directive.channel.as_str()], now)
            .pop()
            .unwrap_or_default();
        let is_scoped = authority::is_scoped(&*process.verifier.list(), &signed);
        let step = Step::Admit(Box::new(known), Proposal { signed, expected, is_scoped });
        let agent = process.id();
        self.schedule(InFlight { agent, writer, action, decided, directive, step });
    }

    fn schedule(&mut self, proposal: InFlight) {
        let delay = self.millis(1, 30);
        self.after(delay, Event::Proposal(Box::new(proposal)));
    }

    /// Takes a proposal's next step, if its agent still runs.
    pub(super) fn advance(&mut self, proposal: InFlight) {
        let Some(slot) = self.slot_of(proposal.agent) else { return };
        let result = match self.next_step(slot, &proposal) {
            Ok(Some(step)) => return self.schedule(InFlight { step, ..proposal }),
            Ok(None) => Ok(()),
            Err(failure) => Err(failure),
        };
        match (proposal.writer, self.processes[slot].as_mut()) {
            (Writer::Command(number), _) => self.answered(number, result),
            (Writer::Controller(_), Some(process)) => {
                process.proposing.remove(&proposal.directive.channel);
                if let Err(Failure { exit: Exit::Usage | Exit::Conflict, message, .. }) = result {
                    let line = format!(
                        "{}: {:?} is refused: {message}",
                        process.truth.name, proposal.action
                    );
                    self.log(line);
                }
            }
            (Writer::Controller(_), None) => {}
        }
    }

    fn next_step(&mut self, slot: usize, proposal: &InFlight) -> Result<Option<Step>, Failure> {
        let channel = &proposal.directive.channel;
        let break_glass = proposal.directive.break_glass && !self.has(Bug::BreakGlassNeedsEtcd);
        let unreachable = |reason: &str| Err(Failure::new(Exit::Unreachable, reason));
        let Some(process) = &self.processes[slot] else { return unreachable("the agent is gone") };
        match &proposal.step {
            Step::Gossip(record) => {
                self.world.tell(slot, Input::Propose { record: record.clone(), trace: None });
                Ok(None)
            }
            _ if !break_glass && !self.etcd.answers(self.world.network.side[slot]) => {
                unreachable("etcd is unreachable")
            }
            Step::Admit(known, signed) => {
                let entry = self.etcd.entry(channel).filter(|_| !break_glass);
                let stored = entry.map(|entry| &entry.record);
                let record = known.admit(signed, stored, &process.verifier).map_err(refused)?;
                if break_glass {
                    self.record_write(proposal, &record);
                    return Ok(Some(Step::Gossip(record)));
                }
                Ok(Some(Step::Swap { record, revision: entry.map(|entry| entry.revision) }))
            }
            Step::Swap { .. } if self.etcd.health == EtcdHealth::OutOfSpace => {
                unreachable("etcd is out of space")
            }
            Step::Swap { record, revision } => {
                if !self.etcd.swap(channel, *revision, record.clone()) {
                    return Err(Failure::new(Exit::Conflict, "the channel changed in etcd"));
                }
                self.record_write(proposal, record);
                self.notify_watchers();
                Ok(Some(Step::Gossip(record.clone())))
            }
        }
    }

    fn record_write(&mut self, proposal: &InFlight, record: &ChannelRecord) {
        let InFlight { writer, action, decided, .. } = *proposal;
        let directive = proposal.directive.clone();
        let Directive { channel, generation, target, rollout, reason, freeze, .. } = &directive;
        let step = rollout.as_ref().map(|one| (one.step, &one.steps, one.bake_ms, one.paused));
        self.log(format!(
            "{writer:?} writes {generation} on {channel}: {} {step:?} {action:?} frozen: {freeze} ({reason})",
            target.version
        ));
        action
            .into_iter()
            .for_each(|action| self.observer.coverage.count(format!("controller {action:?}")));
        let base = record.chain.get(1).and_then(|signed| Directive::decode(&signed.body).ok());
        self.observer.timeline.writes.push(Write {
            decided,
            at: self.world.now,
            writer,
            base,
            directive,
        });
    }
}

fn refused(refusal: Refusal) -> Failure {
    let exit = match refusal {
        Refusal::Conflict { .. } | Refusal::InUse { .. } => Exit::Conflict,
        Refusal::Outdated { .. } | Refusal::NoContent { .. } | Refusal::Invalid(_) => Exit::Usage,
    };
    Failure::new(exit, refusal.to_string())
}
