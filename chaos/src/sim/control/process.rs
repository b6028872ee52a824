//! A machine, and the control-plane state of the agent that runs on it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use cairn_control::admission::ChannelView;
use cairn_control::probe::Probe;
use cairn_control::records::key_list::LostRevocations;
use cairn_control::records::kill::Barrier;
use cairn_control::{Control, Facts, Host};
use cairn_core::files::{Edits, Integrity, Reloader, Reloaders};
use cairn_core::{ActivationRecord, Agent, StageFault};
use cairn_gossip::{Directive, Notice, Rollout, SignedDirective, Time};
use cairn_merkle::Digest;
use cairn_types::channels::Channel;
use cairn_types::failure::Failure;
use cairn_types::liveness::{Lag, Liveness, Server};
use cairn_types::requests::{RequestLog, RequestRecord};
use cairn_types::status::{Rejection, Status};

use super::archive::Archiver;
use super::cluster::Cluster;
use super::helm::Bridge;
use super::keys::{Key, KeyList, Verifier};
use super::watch::Watch;
use crate::timeline::{ChannelState, NodeState, ProcessId, evaluations_in, wall_ms};

/// Settings and state that survive a restart, in addition to the simulated disk.
#[derive(Clone, Debug)]
pub(super) struct Machine {
    pub(super) channels: Vec<String>,
    pub(super) zone: &'static str,
    pub(super) labels: Vec<String>,
    pub(super) has_games: bool,
    /// Whether a coordinator is configured. Other machines have only gossip seed addresses.
    pub(super) is_controller: bool,
    pub(super) controller_key: Option<Key>,
    pub(super) keys: KeyList,
    pub(super) lost_revocations: LostRevocations,
    /// Stored directives (desired-state records), by channel and generation.
    pub(super) history: BTreeMap<String, BTreeMap<u64, SignedDirective>>,
    /// The saved list of the fleet's hosts, which `cairn-control` calls the census.
    pub(super) host_list: Option<Bytes>,
    /// The saved counts of runs.
    pub(super) runs: Bytes,
    /// The edits in the servers' manifest.
    pub(super) edits: Edits,
    /// The saved lower bound for generations after a recovery.
    pub(super) floor: Option<u64>,
    /// Whether the last agent process ended without a graceful shutdown.
    pub(super) has_crashed: bool,
    /// Versions during whose rollouts this machine crashed as a canary.
    pub(super) canary_crashes: BTreeSet<Digest>,
    /// Versions that have failed a health gate here, so that a transient failure is injected only once.
    pub(super) failed_versions: BTreeSet<Digest>,
    /// Every kill record that this machine has ever stored.
    pub(super) kills_seen: BTreeSet<Digest>,
}

impl Machine {
    /// Returns the history of a channel, newest first.
    pub(super) fn history(&self, channel: &str) -> impl Iterator<Item = &SignedDirective> {
        self.history.get(channel).into_iter().flat_map(|history| history.values().rev())
    }

    /// Adds a directive to the history, and returns whether its generation was missing.
    pub(super) fn add_to_history(&mut self, signed: SignedDirective, replaces: bool) -> bool {
        let Some((channel, generation)) = Directive::peek(&signed.body) else { return false };
        let history = self.history.entry(channel.to_owned()).or_default();
        let is_missing = !history.contains_key(&generation);
        if is_missing || replaces {
            history.insert(generation, signed);
        }
        is_missing
    }
}

/// An agent's view of its simulated games.
#[derive(Debug, Default)]
pub(super) struct Games {
    /// The processes with an SDK: the latest that have ended, and those that ran at the last frame.
    pub(super) ended: Vec<Server>,
    pub(super) running: Vec<Server>,
    pub(super) probes: Vec<Probe>,
    pub(super) requests: RequestLog,
    /// The first and the last frame of this agent process.
    pub(super) frames: Option<(Time, Time)>,
    /// A version that no game uses, because all are pinned to an earlier one.
    pub(super) unused_version: Option<Digest>,
}

/// The game health and node status that the control plane reads.
#[derive(Debug, Default)]
pub(super) struct SimHost {
    pub(super) serving: BTreeMap<String, ActivationRecord>,
    /// End of the served version's gate failure, by channel.
    pub(super) failing_until: BTreeMap<String, Time>,
    /// Activation time of the served version, by channel.
    pub(super) serving_since: BTreeMap<String, Time>,
    pub(super) games: Games,
    /// The servers that reload plain files.
    pub(super) instances: Vec<Reloader>,
    pub(super) edits: Edits,
    pub(super) has_controller_key: bool,
    pub(super) reinstated_keys: Vec<String>,
    pub(super) has_fleet_id: bool,
    pub(super) is_leaving: bool,
    pub(super) is_disk_hung: bool,
    pub(super) is_disk_low: bool,
    pub(super) keys: Arc<KeyList>,
    /// The simulation's time.
    pub(super) now: Time,
}

impl SimHost {
    pub(super) fn is_failing(&self, channel: &str, now: Time) -> bool {
        self.failing_until.get(channel).is_some_and(|until| now < *until)
    }
}

impl Host for SimHost {
    fn serving(&self, channel: &str) -> Option<ActivationRecord> {
        self.serving.get(channel).cloned()
    }

    fn fault(&self, _channel: &str, _generation: u64) -> Option<StageFault> {
        None
    }

    fn files(&self, _channel: &str) -> Option<Reloaders<'_>> {
        (!self.instances.is_empty()).then(|| Reloaders(self.instances.iter().collect()))
    }

    fn integrity(&self, _channel: &str, rollout: &Rollout) -> Integrity {
        self.edits.since(rollout.baseline.digest)
    }

    fn failed_gate(&self, channel: &str, _rollout: &Rollout) -> Option<Rejection> {
        self.is_failing(channel, self.now).then(|| Rejection {
            code: "gate.refused".to_owned(),
            reason: "too many evaluations fail".to_owned(),
        })
    }

    fn evaluations(&self, channel: &str) -> u64 {
        self.serving_since.get(channel).map_or(0, |since| evaluations_in(self.now.since(*since)))
    }

    fn liveness(&self, channel: &str) -> Liveness {
        let Games { ended, running, probes, frames, unused_version, .. } = &self.games;
        let live = self.serving.get(channel).map(|live| live.digest);
        let lag = live.filter(|_| live == *unused_version).map(|_| Lag::Pinned);
        let elapsed = frames.map(|(_, last)| self.now.since(last)).unwrap_or_default();
        let running = running.iter().map(|one| {
            // An idle game is never quiet.
            let elapsed = elapsed * u32::from(!one.quiet_for.is_zero());
            Server { quiet_for: one.quiet_for + elapsed, ..one.clone() }
        });
        let probed = probes.iter().filter_map(|probe| Some(probe.server(live?, self.now)));
        let servers = ended.iter().cloned().chain(running).chain(probed).collect();
        Liveness { servers, lag, ..Liveness::default() }
    }

    fn requests(&self, _channel: &str, version: Digest) -> BTreeMap<String, RequestRecord> {
        self.games.requests.programs(version)
    }

    fn request_periods(
        &self,
        _channel: &str,
        version: Digest,
    ) -> BTreeMap<String, Vec<RequestRecord>> {
        self.games.requests.periods(version)
    }

    fn key_list(&self) -> Notice {
        self.keys.notice()
    }

    fn facts(&self) -> Facts {
        Facts {
            has_controller_key: self.has_controller_key,
            reinstated_keys: self.reinstated_keys.clone(),
            has_fleet_id: self.has_fleet_id,
            leaving: self.is_leaving,
            disk_low: self.is_disk_low,
            disk_hung: self.is_disk_hung,
            time_ms: wall_ms(self.now),
            ..Facts::default()
        }
    }
}

/// A running agent, without its data-plane state machine ([`Agent`], the core).
pub(super) struct Process {
    pub(super) control: Control,
    pub(super) host: SimHost,
    pub(super) verifier: Verifier,
    pub(super) barrier: Barrier<cairn_core::Input>,
    pub(super) watch: Option<Watch>,
    pub(super) archiver: Archiver,
    /// The bridge (Kubernetes operator) in the same pod.
    pub(super) bridge: Option<Bridge>,
    /// The last view of each channel, and its source. Clients poll far more often than records change.
    pub(super) views: BTreeMap<String, (ChannelView, Channel)>,
    /// Start time on the process's own clock.
    pub(super) started: Time,
    /// Channels on which this process has a controller decision in flight.
    pub(super) proposing: BTreeSet<String>,
    pub(super) poll_at: Option<Time>,
    /// The ground truth, shared with the timeline's snapshots.
    pub(super) truth: Arc<NodeState>,
}

impl Process {
    pub(super) fn id(&self) -> ProcessId {
        self.truth.process
    }

    pub(super) fn truth_mut(&mut self, channel: &str) -> Option<&mut ChannelState> {
        Arc::make_mut(&mut self.truth).channels.get_mut(channel)
    }
}

/// A running agent with its core and its clock: the arguments of a call to [`Control`].
pub(super) struct Node<'a> {
    pub(super) process: &'a mut Process,
    pub(super) core: &'a Agent,
    /// The node's monotonic time.
    pub(super) now: Time,
}

impl Node<'_> {
    /// `GET /v1/status`.
    pub(super) fn status(&mut self) -> Status {
        let Process { control, host, started, .. } = self.process;
        let uptime_ms = self.now.since(*started).as_millis() as u64;
        control.status(self.core, host, Status { uptime_ms, ..Status::default() }, self.now)
    }

    /// `GET /v1/channels/{channel}`.
    pub(super) fn channel(&mut self, channel: &str) -> Result<Channel, Failure> {
        let known = self
            .process
            .control
            .channel_views(self.core, [channel], self.now)
            .pop()
            .unwrap_or_default();
        if let Some((_, view)) = self.process.views.get(channel).filter(|(last, _)| *last == known)
        {
            return Ok(view.clone());
        }
        let view = known.view().map_err(|problem| Failure::internal(format!("{problem:?}")))?;
        let view = Channel { has_bridge: true, ..view };
        self.process.views.insert(channel.to_owned(), (known, view.clone()));
        Ok(view)
    }
}

impl Cluster {
    pub(super) fn verifier(&self, slot: usize) -> Option<Verifier> {
        Some(self.processes[slot].as_ref()?.verifier.clone())
    }

    /// Returns the agent in a slot, if one runs there.
    pub(super) fn node(&mut self, slot: usize) -> Option<Node<'_>> {
        let (machine, process) = (&self.world.nodes[slot], self.processes[slot].as_mut()?);
        (process.host.now, process.host.has_fleet_id) =
            (self.world.now, machine.disk.fleet.is_some());
        Some(Node { process, core: machine.agent.as_ref()?, now: machine.clock(self.world.now) })
    }
}
