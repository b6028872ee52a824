//! A proposal's path through an agent: read etcd, admit, compare-and-swap, gossip.
//!
//! Each step is an event of its own, so that proposals race and agents crash between steps.

use std::time::Duration;

use cairn_control::admission::{ChannelView, Proposal, Refusal};
use cairn_control::rollout::Action;
use cairn_gossip::{ChannelRecord, Directive, Input, SignedDirective, Time};
use cairn_merkle::Digest;
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;

use super::Bug;
use super::cluster::{Cluster, Event};
use super::process::Node;
use crate::timeline::{EtcdHealth, ProcessId, Purpose, Write, Writer};

/// Timeouts for a proposal's version, and for that version's signed record (head), to reach the agent.
const CONTENT_TIMEOUT: Duration = Duration::from_secs(20);
const HEAD_TIMEOUT: Duration = Duration::from_secs(2);
/// Poll interval while waiting for content.
const CONTENT_POLL_PERIOD: Duration = Duration::from_millis(100);

#[derive(Debug)]
pub(super) struct InFlight {
    agent: ProcessId,
    writer: Writer,
    purpose: Purpose,
    action: Option<Action>,
    decided: Time,
    directive: Directive,
    step: Step,
}

#[derive(Debug)]
enum Step {
    /// Reads the agent's state of the channel.
    Prepare(Proposal),
    /// Repeats `Prepare` while the version is missing.
    AwaitContent(Proposal),
    Admit(Box<ChannelView>, Proposal),
    Swap {
        admitted: Admitted,
        revision: Option<u64>,
    },
    Gossip(ChannelRecord),
}

/// An admitted record, and the ground truth of that moment for [`Write`].
#[derive(Debug)]
struct Admitted {
    record: ChannelRecord,
    replaced: Option<Digest>,
    changes_version: bool,
    has_content: bool,
}

impl Cluster {
    /// Starts a proposal at the agent in a slot. `action` is set for a controller's decision.
    pub(super) fn propose(
        &mut self,
        slot: usize,
        (writer, purpose): (Writer, Purpose),
        action: Option<Action>,
        signed: SignedDirective,
        expected: u64,
    ) {
        let decided = self.world.now;
        let (Some(process), Ok(directive)) =
            (&self.processes[slot], Directive::decode(&signed.body))
        else {
            return;
        };
        let proposal = Proposal { signed, expected, signers: None, revoked_publisher: None };
        let (agent, step) = (process.id(), Step::Prepare(proposal));
        self.schedule(InFlight { agent, writer, purpose, action, decided, directive, step });
    }

    fn schedule(&mut self, proposal: InFlight) {
        let delay = match proposal.step {
            Step::Prepare(_) => Duration::from_millis(1),
            Step::AwaitContent(_) => CONTENT_POLL_PERIOD,
            _ => self.millis(1, 30),
        };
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
            (Writer::Command(number), _) => self.handle_response(number, result),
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
        match &proposal.step {
            Step::Gossip(record) => {
                self.processes[slot].iter_mut().for_each(|one| one.control.on_proposed(record));
                self.world
                    .handle_gossip(slot, Input::Propose { record: record.clone(), trace: None });
                Ok(None)
            }
            _ if !break_glass && !self.etcd.is_reachable(self.world.network.side[slot]) => {
                unreachable("etcd is unreachable")
            }
            _ if !break_glass && !self.is_controller(slot) => unreachable("not a controller"),
            Step::Prepare(signed) | Step::AwaitContent(signed) => {
                if !break_glass && matches!(proposal.step, Step::Prepare(_)) {
                    self.admit_change(slot)?;
                }
                let known = Box::new(self.channel_state(slot, &proposal.directive)?);
                Ok(Some(Step::Admit(known, signed.clone())))
            }
            Step::Admit(known, signed) => {
                // A publish may have evicted the version while etcd was read.
                let available = self.channel_state(slot, &proposal.directive)?.available;
                let known = ChannelView { available, ..ChannelView::clone(known) };
                self.admit(slot, proposal, &known, signed, break_glass).map(Some)
            }
            Step::Swap { .. } if self.etcd.health == EtcdHealth::OutOfSpace => {
                unreachable("etcd is out of space")
            }
            Step::Swap { admitted, revision } => {
                let record = &admitted.record;
                if !self.etcd.compare_and_swap(channel, *revision, record.clone()) {
                    return Err(Failure::new(Exit::Conflict, "the channel changed in etcd"));
                }
                self.record_write(proposal, admitted);
                self.notify_watchers();
                Ok(Some(Step::Gossip(record.clone())))
            }
        }
    }

    fn channel_state(
        &mut self,
        slot: usize,
        directive: &Directive,
    ) -> Result<ChannelView, Failure> {
        let gone = || Failure::new(Exit::Unreachable, "the agent is gone");
        let Node { process, core, now } = self.node(slot).ok_or_else(gone)?;
        let mut known = process
            .control
            .channel_views(core, [directive.channel.as_str()], now)
            .pop()
            .unwrap_or_default();
        if self.has(Bug::AdmitWithoutContent) {
            known.available.insert(directive.target.digest);
        }
        Ok(known)
    }

    fn admit(
        &mut self,
        slot: usize,
        proposal: &InFlight,
        known: &ChannelView,
        signed: &Proposal,
        break_glass: bool,
    ) -> Result<Step, Failure> {
        let process = self.processes[slot].as_ref().ok_or_else(|| Failure::internal("no agent"))?;
        let Directive { channel, target, .. } = &proposal.directive;
        let entry = self.etcd.entry(channel).filter(|_| !break_glass);
        let (stored, revision) = entry.map(|entry| (&entry.record, entry.revision)).unzip();
        let record = match known.admit(signed, stored, &process.verifier) {
            Err(refusal @ Refusal::NoContent { is_fetching, .. }) => {
                let timeout = if is_fetching { CONTENT_TIMEOUT } else { HEAD_TIMEOUT };
                if self.world.now.since(proposal.decided) < timeout {
                    return Ok(Step::AwaitContent(signed.clone()));
                }
                self.observer.coverage.count("refused without content");
                return Err(refusal_failure(refusal));
            }
            admitted => admitted.map_err(refusal_failure)?,
        };
        let replaced = known.record.iter().chain(stored);
        let mut replaced = replaced.filter_map(|one| Directive::decode(&one.newest()?.body).ok());
        let changes_version =
            !replaced.any(|one| one.generation == signed.expected && one.target == *target);
        let known = known.record.as_ref().and_then(ChannelRecord::newest);
        let replaced = proposal.directive.previous.or(known.map(SignedDirective::digest));
        let admitted = Admitted {
            record,
            replaced,
            changes_version,
            has_content: self.exists(&target.digest),
        };
        if break_glass {
            self.record_write(proposal, &admitted);
            return Ok(Step::Gossip(admitted.record));
        }
        if self.world.nodes[slot].disk.fleet.is_none() {
            self.identify(slot, true)?;
        }
        Ok(Step::Swap { admitted, revision })
    }

    fn record_write(&mut self, proposal: &InFlight, admitted: &Admitted) {
        let Admitted { ref record, replaced, changes_version, has_content } = *admitted;
        let InFlight { writer, purpose, action, decided: decided_at, .. } = *proposal;
        let directive = proposal.directive.clone();
        let Directive { channel, generation, target, rollout, reason, freeze, .. } = &directive;
        let step = rollout.as_ref().map(|one| (one.step, &one.steps, one.bake_ms, one.paused));
        self.log(format!(
            "{writer:?} writes {generation} on {channel}: {} {step:?} {action:?} frozen: {freeze} ({reason})",
            target.version
        ));
        if *freeze && action == Some(Action::RollBack) {
            self.observer.coverage.count("frozen canary rolled back");
        }
        action
            .into_iter()
            .for_each(|action| self.observer.coverage.count(format!("controller {action:?}")));
        let base = record.chain.get(1).and_then(|signed| Directive::decode(&signed.body).ok());
        let break_glass =
            directive.plan.as_ref().filter(|_| action == Some(Action::ReapplyBreakGlass));
        let parent = break_glass.map(|break_glass| break_glass.digest()).or(replaced);
        let writes = &mut self.observer.timeline.writes;
        let parent = writes.iter().position(|write| Some(write.id) == parent);
        let line = parent.map(|parent| writes[parent].line.clone()).unwrap_or_default();
        writes.push(Write {
            id: record.newest().map(SignedDirective::digest).unwrap_or_default(),
            purpose,
            parent,
            line: line.then(&directive),
            decided_at,
            at: self.world.now,
            writer,
            base,
            directive,
            changes_version,
            has_content,
        });
    }
}

fn refusal_failure(refusal: Refusal) -> Failure {
    let exit = match refusal {
        Refusal::Conflict { .. } | Refusal::InUse { .. } => Exit::Conflict,
        Refusal::Behind { .. }
        | Refusal::NoContent { .. }
        | Refusal::RevokedPublisher { .. }
        | Refusal::UnknownGate { .. }
        | Refusal::Unapproved { .. }
        | Refusal::Invalid(_) => Exit::Usage,
    };
    Failure::new(exit, refusal.to_string())
}
