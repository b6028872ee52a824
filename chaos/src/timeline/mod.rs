//! The ground truth of a control-plane run, which the invariants C1 to C10 are checked against.
//!
//! The simulated shell records it from its own actions: process starts and stops, game reads and etcd writes.
//! The control plane's conclusions appear only as claims to check, in [`Command`], [`Decision`],
//! [`Publication`] and [`StatusCheck`].

mod games;
mod line;
mod records;
mod snapshot;
mod storage;

use std::time::Duration;

use cairn_gossip::{Directive, NodeId, Time};
use cairn_merkle::Digest;

pub use self::games::{Ending, Outage, RolloutResult};
pub use self::line::Line;
pub use self::records::{
    Arguments, Attempt, CanaryFailure, Claim, Command, KillRecord, Measurement, Purpose, Revision,
    Rollback, StatusCheck, Write, Writer,
};
pub use self::snapshot::{ChannelState, EtcdHealth, NodeState, ProcessId, Snapshot};
pub use self::storage::{
    ContentLoss, Decision, ForeignState, Loss, Lost, Publication, Restore, Revocation, Stored,
    StoredRecord, Subject,
};

/// Maximum latency of a report between connected nodes. It usually takes under 0.5 s; when a relay has just
/// failed, it waits for the next digest heartbeat (2 s) and the repair that follows.
pub const REPORT_LATENCY: Duration = Duration::from_secs(3);
/// Maximum time until a started node is known to the members that it can reach. It dials its seeds in turn,
/// and membership then spreads with SWIM's probes (2 s) and gossip (4 s).
pub const JOIN_LATENCY: Duration = Duration::from_secs(6);
/// Maximum time that membership is stale after a crash, or after a partition begins or ends: a few probe
/// periods (2 s), the suspicion timeout (7 s), and two rounds of gossip (4 s) to spread or refute the result.
/// Calibrated for the default fleet of up to eight nodes.
pub const DETECTION_LATENCY: Duration = Duration::from_secs(25);
/// The time that a canary's failure may take to reach etcd: its report (3 s), and a change of the leader (10 s).
pub const STORAGE_LATENCY: Duration = Duration::from_secs(13);

/// Everything that the checkers know about one run. All lists are in order of time.
#[derive(Clone, Debug, Default)]
pub struct Timeline {
    /// The fleet after every change. The first is at time zero.
    pub snapshots: Vec<Snapshot>,
    /// Times at which a process ended without a graceful shutdown.
    pub crashes: Vec<Time>,
    /// Every directive that was admitted.
    pub writes: Vec<Write>,
    /// Every kill, unkill and expiry that was submitted.
    pub kills: Vec<KillRecord>,
    /// Every rejection and failed gate of a canary.
    pub failures: Vec<CanaryFailure>,
    /// Every completed measurement of a metric gate.
    pub measurements: Vec<Measurement>,
    /// Every crash and hang that a version caused.
    pub outages: Vec<Outage>,
    /// The result of the rollout, in a run with games.
    pub rollout_result: Option<RolloutResult>,
    /// Every command that exited.
    pub commands: Vec<Command>,
    /// Every change of the Helm release.
    pub revisions: Vec<Revision>,
    /// Every `status --check`.
    pub checks: Vec<StatusCheck>,
    /// Every acknowledged change, kill and revocation.
    pub decisions: Vec<Decision>,
    /// Every revocation that was to keep what is live.
    pub revocations: Vec<Revocation>,
    /// Every acknowledged `publish`.
    pub publications: Vec<Publication>,
    /// Every loss of etcd or of all disks.
    pub losses: Vec<Loss>,
    /// Every restore of an embedded controller. Each is also a loss.
    pub restores: Vec<Restore>,
    /// Every desired version whose content was lost.
    pub content_losses: Vec<ContentLoss>,
    /// The state that hosts of another fleet brought along.
    pub foreign: ForeignState,
}

/// Returns the number of evaluations that a simulated game performs in `period`.
pub fn evaluations_in(period: Duration) -> u64 {
    period.as_millis() as u64 / 100
}

/// Returns the wall clock, in milliseconds since the Unix epoch. A run starts on 1 January 2026.
#[must_use]
pub fn wall_ms(at: Time) -> u64 {
    1_767_225_600_000 + at.as_millis()
}

/// Returns the time `by` before `at`, or zero.
#[must_use]
pub fn before(at: Time, by: Duration) -> Time {
    Time(at.0.saturating_sub(Time::ZERO.plus(by).0))
}

impl Timeline {
    /// Returns the snapshots that are current at some moment from `from` to `to`.
    #[must_use]
    pub fn during(&self, from: Time, to: Time) -> &[Snapshot] {
        let after = |at| self.snapshots.partition_point(|snapshot| snapshot.at <= at);
        self.snapshots.get(after(from).saturating_sub(1)..after(to)).unwrap_or_default()
    }

    /// Returns the snapshot that is current at a time.
    #[must_use]
    pub fn at(&self, at: Time) -> Option<&Snapshot> {
        self.during(at, at).last()
    }

    /// Whether a process runs and meets a condition at every moment from `from` to `to`.
    pub fn always(
        &self,
        process: ProcessId,
        (from, to): (Time, Time),
        condition: impl Fn(&Snapshot, &NodeState) -> bool,
    ) -> bool {
        let condition =
            |fleet: &Snapshot| fleet.node(process).is_some_and(|node| condition(fleet, node));
        self.during(from, to).iter().all(condition)
    }

    #[must_use]
    pub fn write_of(&self, directive: &Directive) -> Option<&Write> {
        self.writes.iter().rfind(|write| write.directive == *directive)
    }

    /// See [`Write::parent`].
    #[must_use]
    pub fn parent(&self, write: &Write) -> Option<&Write> {
        self.writes.get(write.parent?)
    }

    pub fn ancestry<'a>(&'a self, write: &'a Write) -> impl Iterator<Item = &'a Write> {
        std::iter::successors(Some(write), |write| self.parent(write))
    }

    /// Returns when a kill switch was first ended by a causally later unkill, expiry or revocation.
    #[must_use]
    pub fn kill_ended(&self, id: &Digest) -> Option<Time> {
        // A later kill replaces this one, so revoking that kill's signer ends both.
        let successors =
            self.kills.iter().filter(|one| one.id == *id || one.predecessors.contains(id));
        successors.filter_map(|one| if one.disables { one.revoked_at } else { Some(one.at) }).min()
    }

    /// Whether the content of a desired version is known to be lost at a time.
    #[must_use]
    pub fn is_lost(&self, digest: &Digest, at: Time) -> bool {
        let mut periods = self.content_losses.iter().filter(|loss| loss.digest == *digest);
        periods.any(|loss| loss.from <= at && loss.until.is_none_or(|until| at < until))
    }

    /// Whether a node's disk was replaced with a backup from `from` to `to`.
    #[must_use]
    pub fn is_restored(&self, node: NodeId, from: Time, to: Time) -> bool {
        self.restores.iter().any(|one| one.node == node && (from..=to).contains(&one.at))
    }

    /// Whether no partition began or ended from `from` to `to`.
    #[must_use]
    pub fn is_network_steady(&self, from: Time, to: Time) -> bool {
        self.during(from, to).windows(2).all(|pair| pair[0].partition == pair[1].partition)
    }

    /// Whether no process crashed, and no partition began or ended, from `from` to `to`.
    #[must_use]
    pub fn is_undisturbed(&self, from: Time, to: Time) -> bool {
        self.is_network_steady(from, to) && !self.crashes.iter().any(|at| (from..=to).contains(at))
    }

    /// Whether every node can know the true membership of the whole fleet from `from` to `to`.
    #[must_use]
    pub fn is_stable(&self, from: Time, to: Time) -> bool {
        let processes = |fleet: &Snapshot| fleet.nodes.iter().map(|node| node.process).collect();
        let mut fleets = self.during(before(from, JOIN_LATENCY), to).iter().map(processes);
        let first: Option<Vec<ProcessId>> = fleets.next();
        self.is_undisturbed(before(from, DETECTION_LATENCY), to)
            && self.at(to).is_some_and(|fleet| fleet.partition.is_none())
            && fleets.all(|fleet| Some(fleet) == first)
    }

    /// Whether `node` is reachable from `observer` from `from` to `to`, and has been for long enough to be
    /// known there as a live member.
    #[must_use]
    pub fn is_reachable(&self, observer: ProcessId, node: ProcessId, from: Time, to: Time) -> bool {
        let is_connected = |fleet: &Snapshot, node: &NodeState| {
            fleet.node(observer).is_some_and(|observer| observer.side == node.side)
        };
        self.always(node, (from, to), is_connected)
            && (observer == node
                || (self.always(node, (before(from, JOIN_LATENCY), to), |_, _| true)
                    && self.is_network_steady(before(from, DETECTION_LATENCY), to)))
    }
}
