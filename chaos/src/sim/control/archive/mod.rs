//! A controller's reconciliation passes over the archive in etcd. `cairn_control::archive` makes the
//! decisions.
//!
//! Each pass is one event: it reads etcd, compares and writes without interruption.

mod content;
mod evidence;
mod records;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use cairn_control::Snapshot;
use cairn_control::archive::census;
use cairn_control::archive::identity::{self, Claim, FleetMismatch};
use cairn_control::fleet::election;
use cairn_control::health::durability;
use cairn_gossip::{FleetId, Time};
use cairn_merkle::Digest;
use cairn_types::durability::SkippedRecord;
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;

use super::Bug;
use super::cluster::{Cluster, ProcessEvent};
use super::etcd::OutOfSpace;
use super::process::Node;
use super::watch::Watch;

/// Delay before other watchers store changed records, so that the archiver goes first.
const HEAD_START: Duration = Duration::from_millis(500);

/// The passes that a watcher (a controller that watches etcd) runs after each change and periodically.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Pass {
    /// Reconciles the fleet identity, the notices and the history.
    Records,
    /// Reconciles the content of versions.
    Content,
}

/// State carried from one pass to the next.
#[derive(Debug, Default)]
pub(super) struct Archiver {
    /// Scheduled time of each pass.
    due: BTreeMap<Pass, Time>,
    /// The channels whose history has been reconciled since it last changed.
    histories: BTreeSet<String>,
    /// Time at which each stored version left retention.
    unretained: BTreeMap<Digest, Time>,
    /// Whether the last pass over the content left nothing to do.
    is_settled: bool,
    /// Whether the stored host list (census) has been loaded into the control plane.
    has_host_list: bool,
}

/// The reason that a controller cannot use etcd.
#[derive(Debug)]
pub(super) enum EtcdError {
    Unreachable,
    Foreign(FleetMismatch),
}

impl From<EtcdError> for Failure {
    fn from(error: EtcdError) -> Failure {
        match error {
            EtcdError::Unreachable => Failure::new(Exit::Unreachable, "etcd is unreachable"),
            EtcdError::Foreign(reason) => {
                Failure::new(Exit::Unreachable, format!("the prefix {reason}"))
            }
        }
    }
}

impl Cluster {
    fn archiver(&mut self, slot: usize) -> Option<&mut Archiver> {
        Some(&mut self.processes[slot].as_mut()?.archiver)
    }

    fn is_archiver(&self, slot: usize) -> bool {
        self.processes[slot].as_ref().is_some_and(|one| one.control.election().is_archiver())
    }

    fn snapshot(&mut self, slot: usize) -> Option<Snapshot> {
        let Node { process, core, now } = self.node(slot)?;
        Some(process.control.snapshot(core, &process.host, now))
    }

    /// Schedules a pass soon, if the node watches etcd.
    pub(super) fn schedule_pass(&mut self, slot: usize, pass: Pass) {
        let waits = pass == Pass::Records && !self.is_archiver(slot);
        let delay = self.millis(2, 60) + if waits { HEAD_START } else { Duration::ZERO };
        self.arm_pass(slot, pass, delay);
    }

    pub(super) fn channel_changed(&mut self, slot: usize, channel: &str) {
        self.archiver(slot).map(|archiver| archiver.histories.remove(channel));
        self.schedule_pass(slot, Pass::Records);
        self.schedule_pass(slot, Pass::Content);
    }

    /// Schedules all passes, after etcd has recovered or was emptied.
    pub(super) fn schedule_all_passes(&mut self, slot: usize) {
        self.archiver(slot).into_iter().for_each(|archiver| archiver.histories.clear());
        self.schedule_pass(slot, Pass::Records);
        self.schedule_pass(slot, Pass::Content);
    }

    /// Whether the node watches etcd and has verified the fleet identity there.
    fn maintains_archive(&self, slot: usize) -> bool {
        let process = self.processes[slot].as_ref().filter(|process| !process.host.is_leaving);
        self.embedded.is_none()
            && process.and_then(|process| process.watch.as_ref()).is_some_and(Watch::is_identified)
    }

    fn arm_pass(&mut self, slot: usize, pass: Pass, delay: Duration) {
        let (due, maintains) = (self.world.now.plus(delay), self.maintains_archive(slot));
        let Some(archiver) = self.archiver(slot).filter(|_| maintains) else { return };
        if archiver.due.get(&pass).is_none_or(|armed| due < *armed) {
            archiver.due.insert(pass, due);
            self.schedule_on(delay, slot, ProcessEvent::Pass(pass));
        }
    }

    /// Runs a pass if it is due, and schedules the next one.
    pub(super) fn run_pass(&mut self, slot: usize, pass: Pass) {
        let now = self.world.now;
        let archiver = self.archiver(slot).filter(|one| one.due.get(&pass) == Some(&now));
        if archiver.and_then(|one| one.due.remove(&pass)).is_some() && self.maintains_archive(slot)
        {
            let period = match pass {
                Pass::Records => self.maintain_records(slot),
                Pass::Content => self.maintain_content(slot),
            };
            self.arm_pass(slot, pass, period);
        }
    }

    /// Checks that the etcd prefix belongs to this fleet, and claims it if it is unowned. With `has_release`,
    /// a fleet without an id gets one.
    pub(super) fn identify(&mut self, slot: usize, has_release: bool) -> Result<(), EtcdError> {
        // An embedded coordinator has no prefix that another fleet could own.
        if self.embedded.is_some() {
            if has_release {
                self.create_fleet_id();
            }
            return Ok(());
        }
        if !self.etcd.is_reachable(self.world.network.side[slot]) {
            return Err(EtcdError::Unreachable);
        }
        let claimed = match self.claim(slot, has_release) {
            Err(_) if self.has(Bug::PrefixNotChecked) => Ok(Ok(Vec::new())),
            claimed => claimed,
        };
        let reason = claimed.as_ref().err().map(FleetMismatch::to_string);
        let Some(process) = self.processes[slot].as_mut() else { return Ok(()) };
        if !std::mem::replace(&mut process.archiver.has_host_list, true) {
            let stored = self.etcd.get(census::KEY.to_owned()).filter(|_| reason.is_none());
            let node = &self.world.nodes[slot];
            let has_joined = !has_release && node.disk.fleet.is_some();
            let now = node.clock(self.world.now);
            process.control.load_census(&stored.unwrap_or_default().1, has_joined, now);
        }
        if reason.is_some() {
            process.watch.iter_mut().for_each(|watch| *watch = Watch::default());
        }
        if process.control.election().foreign() != reason.as_ref() {
            reason.iter().for_each(|_| self.observer.coverage.count("foreign prefix refused"));
            process.control.on_coordinator_event(election::Event::Foreign(reason));
        }
        self.report_pass(slot, "identity", claimed.map_err(EtcdError::Foreign)?);
        Ok(())
    }

    fn claim(&mut self, slot: usize, has_release: bool) -> Result<Outcome, FleetMismatch> {
        let creates_fleet = has_release || self.has(Bug::NewControllerFounds);
        let new_id = creates_fleet.then(|| FleetId(self.rng.bytes16()));
        loop {
            let (own, stored) =
                (self.world.nodes[slot].disk.fleet, self.etcd.list(identity::PREFIX));
            let Claim { fleet, create, skipped } =
                identity::claim(Digest::of(b"root key"), own, new_id, &stored)?;
            self.world.join_fleet(slot, fleet)?;
            let Some((key, value)) = create else { return Ok(Ok(skipped)) };
            if let Err(refused) = self.etcd.write(&[(key, Some(value))]) {
                return Ok(Err(refused));
            }
            self.schedule_all_passes(slot);
        }
    }

    fn report_pass(&mut self, slot: usize, part: &str, outcome: Outcome) {
        // Only this cluster's controllers write to the simulated etcd.
        for SkippedRecord { key, reason } in outcome.iter().flatten() {
            self.world
                .violate("C5", format!("the archive's own record {key} is skipped: {reason}"));
        }
        let result = outcome.map_err(|OutOfSpace| "database space exceeded".to_owned());
        self.record_durability(slot, durability::Event::Checked { part: part.to_owned(), result });
    }

    pub(super) fn record_durability(&mut self, slot: usize, event: durability::Event) {
        if let Some(process) = self.processes[slot].as_mut() {
            process.control.on_storage_event(event);
        }
    }
}

/// The records that a pass skipped, or an error if etcd rejected its writes.
type Outcome = Result<Vec<SkippedRecord>, OutOfSpace>;
