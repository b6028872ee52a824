//! `cairn publish`: store a version on a controller, then in etcd or on a second controller.

use std::time::Duration;

use cairn_gossip::{BundleRef, Input, Time};
use cairn_types::durability::Storage;
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;

use super::Request;
use crate::sim::bundle::Bundle;
use crate::sim::control::Bug;
use crate::sim::control::cluster::{Cluster, Event};
use crate::sim::control::process::Node;
use crate::timeline::{EtcdHealth, ProcessId};

/// Timeouts for a second controller to fetch a version, and to appear if none is live.
const COPY_TIMEOUT: Duration = Duration::from_secs(20);
const CONTROLLER_TIMEOUT: Duration = Duration::from_secs(3);
/// Interval at which controllers are polled for their copies.
const POLL_PERIOD: Duration = Duration::from_millis(100);

#[derive(Debug)]
pub(in crate::sim::control) struct Publish {
    agent: ProcessId,
    version: BundleRef,
    /// Start of the wait for a second controller.
    copying_since: Option<Time>,
    /// The command that follows, whatever the exit code is.
    then: Option<Request>,
}

impl Cluster {
    /// Starts to publish a version at the controller in a slot.
    pub(in crate::sim::control) fn publish(
        &mut self,
        slot: usize,
        version: BundleRef,
        then: Option<Request>,
    ) {
        let Some(agent) = self.processes[slot].as_ref().map(|process| process.id()) else { return };
        let bundle = self.versions.take_for_publishing(&version.digest);
        let publish = Publish { agent, version, copying_since: None, then };
        let registered = match self.admit_change(slot) {
            Ok(()) if self.etcd.health == EtcdHealth::OutOfSpace => {
                Err(Failure::new(Exit::Unreachable, "etcd is out of space"))
            }
            admitted => admitted.map_err(Failure::from),
        };
        if let Err(failure) = registered {
            return self.finish_publish(publish, Err(failure));
        }
        bundle.iter().for_each(|bundle| self.add_bundle(slot, bundle));
        let delay = self.millis(5, 60);
        self.after(delay, Event::Publish(Box::new(publish)));
    }

    /// Stores a version on a node's disk, and announces it.
    pub(in crate::sim::control) fn add_bundle(&mut self, slot: usize, bundle: &Bundle) {
        self.world.nodes[slot].disk.add_bundle(bundle);
        let blobs = bundle.blobs.iter().map(|(blob, _)| *blob).collect();
        self.world.handle_gossip(
            slot,
            Input::BundleAdded { head: bundle.head.clone(), blobs, trace: None },
        );
    }

    pub(in crate::sim::control) fn poll_publish(&mut self, mut publish: Publish) {
        match self.make_durable(&mut publish).transpose() {
            Some(result) => self.finish_publish(publish, result),
            None => self.after(POLL_PERIOD, Event::Publish(Box::new(publish))),
        }
    }

    /// Stores the version in etcd or on a second controller. Returns `None` while the copy is pending.
    fn make_durable(&mut self, publish: &mut Publish) -> Result<Option<Storage>, Failure> {
        let gone = || Failure::new(Exit::Unreachable, "the agent is gone");
        let (slot, digest) =
            (self.slot_of(publish.agent).ok_or_else(gone)?, publish.version.digest);
        let disks = vec![self.name(slot)];
        if publish.copying_since.is_none() {
            let progress = self.node(slot).ok_or_else(gone)?.core.replica().bundle(&digest);
            if !progress.is_some_and(|progress| progress.complete) {
                return Err(Failure::usage("it is older than the retained versions"));
            }
            if self.embedded.is_some() {
                return Ok(Some(Storage { etcd: false, disks, reason: None }));
            }
            let etcd = self.reconcile_content(slot).is_some_and(|stored| stored.contains(&digest));
            self.arm_poll(slot);
            if etcd || self.has(Bug::PublishWithoutCopy) {
                return Ok(Some(Storage { etcd, disks, reason: None }));
            }
        }
        let waited = self.world.now.since(*publish.copying_since.get_or_insert(self.world.now));
        let Node { process, core, now } = self.node(slot).ok_or_else(gone)?;
        let requests = match process.control.durable_copies(core, &digest, now) {
            Ok(disks) => return Ok(Some(Storage { etcd: false, disks, reason: None })),
            Err(requests) => requests,
        };
        if waited >= if requests.is_empty() { CONTROLLER_TIMEOUT } else { COPY_TIMEOUT } {
            return Err(Failure::new(Exit::Unreachable, "no other controller confirms a copy"));
        }
        self.perform(slot, requests);
        Ok(None)
    }

    fn finish_publish(&mut self, publish: Publish, result: Result<Storage, Failure>) {
        let Publish { agent, version, then, .. } = publish;
        self.log(format!("publish {} ends: {result:?}", version.version));
        let outcome = match &result {
            Ok(Storage { etcd: true, .. }) => "in etcd".to_owned(),
            Ok(Storage { disks, .. }) if disks.len() > 1 => "on two disks".to_owned(),
            Ok(_) => "on the only disk".to_owned(),
            Err(failure) => format!("exit {}", failure.exit as u8),
        };
        self.observer.coverage.count(format!("publish {outcome}"));
        if let Ok(claim) = result {
            self.record_publication(agent, version, claim);
        }
        // The next command may reach another controller, before the content does.
        let same = self.slot_of(agent).filter(|_| self.rng.percent(60));
        let operable = self.operable_controllers();
        let slot = same.filter(|slot| operable.contains(slot)).or_else(|| self.pick(&operable));
        if let Some((slot, request)) = slot.zip(then) {
            self.run_command(slot, request, None);
        }
    }
}
