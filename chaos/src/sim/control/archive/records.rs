//! Reconciles etcd's copies of the channel history and the notices (signed cluster-wide registers).

use std::time::Duration;

use bytes::Bytes;
use cairn_control::Snapshot;
use cairn_control::archive::{Entry, Verifiers, census, history, notices};
use cairn_control::health::durability::{Event, StateDigests};
use cairn_gossip::{Input, SignedDirective};

use super::EtcdError;
use crate::sim::control::Bug;
use crate::sim::control::cluster::Cluster;
use crate::sim::control::keys::KeyList;

/// The period of passes when nothing changes.
const PERIOD: Duration = Duration::from_secs(5);

impl Cluster {
    /// Runs a watcher's pass, and returns the time until the next one.
    pub(super) fn maintain_records(&mut self, slot: usize) -> Duration {
        let Some(Snapshot { channels, census, .. }) = self.snapshot(slot) else { return PERIOD };
        if self.identify(slot, !channels.is_empty()).is_ok() {
            self.reconcile_notices(slot);
            self.store_host_list(slot, census);
            channels.iter().for_each(|channel| self.reconcile_history(slot, channel));
        }
        PERIOD
    }

    fn store_host_list(&mut self, slot: usize, census: Option<Bytes>) {
        let stored = self.etcd.get(census::KEY.to_owned()).map(|(_, value)| value);
        let write =
            (census.is_some() && census != stored).then(|| (census::KEY.to_owned(), census));
        let written = self.etcd.write(write.as_slice());
        self.report_pass(slot, "census", written.map(|()| Vec::new()));
    }

    /// Checks the preconditions of a change through etcd: the prefix belongs to this fleet, and the node has
    /// the newest key list.
    pub(in crate::sim::control) fn admit_change(&mut self, slot: usize) -> Result<(), EtcdError> {
        self.identify(slot, false)?;
        self.restore_keys(slot, &self.etcd.list(notices::KEYS_PREFIX));
        Ok(())
    }

    fn restore_keys(&mut self, slot: usize, stored: &[Entry]) {
        let verifier = self.verifier(slot).filter(|_| !self.has(Bug::KeysNotRestored));
        let Some(verifier) = verifier else { return };
        let lists = notices::key_lists(stored, &verifier.list().notice(), &verifier.historic());
        for list in lists.iter().filter_map(KeyList::of) {
            if self.apply_keys(slot, list) {
                self.observer.coverage.count("restored key list");
            }
        }
    }

    /// Restores and stores the key list, the epoch and the kill switches. The fleet must own the prefix.
    pub(in crate::sim::control) fn reconcile_notices(&mut self, slot: usize) {
        if self.embedded.is_some() {
            return;
        }
        let stored = self.etcd.list(notices::PREFIX);
        self.restore_keys(slot, &stored);
        let (Some(snapshot), Some(current)) = (self.snapshot(slot), self.verifier(slot)) else {
            return;
        };
        let verify = Verifiers { current: &current, historic: &current.historic() };
        let plan = notices::plan(&snapshot.notices, &stored, verify);
        for notice in plan.restore {
            if KeyList::of(&notice).is_none() && !self.has(Bug::KillsNotRestored) {
                self.observer.coverage.count("restored notice");
                self.world.handle_gossip(slot, Input::Notice(notice));
            }
        }
        let written = self.etcd.write(&plan.writes);
        let is_written = written.is_ok() || self.has(Bug::DurableWhenRefused);
        let marks =
            StateDigests::of(&snapshot.notices, if is_written { &[] } else { &plan.writes });
        self.record_durability(slot, Event::Notices(marks));
        self.report_pass(slot, "notices", written.map(|()| plan.skipped));
    }

    /// Restores and stores the history of a channel, if it has changed.
    fn reconcile_history(&mut self, slot: usize, channel: &str) {
        let (Some(process), Some(machine)) = (&mut self.processes[slot], &mut self.machines[slot])
        else {
            return;
        };
        if process.archiver.histories.contains(channel) {
            return;
        }
        let own: Vec<SignedDirective> = machine.history(channel).cloned().collect();
        let prefix = history::prefix(channel);
        let keys = self.etcd.keys(&prefix);
        let unknown = history::unknown_keys(&own, &keys).into_iter();
        let unknown: Vec<Entry> = unknown.filter_map(|key| self.etcd.get(key)).collect();
        let plan = history::plan(&own, &keys, &unknown, &process.verifier.historic());
        for signed in plan.restore {
            if machine.add_to_history(signed, false) {
                self.observer.coverage.count("restored history");
            }
        }
        let written = self.etcd.write(&plan.writes);
        process.archiver.histories.extend(written.is_ok().then(|| channel.to_owned()));
        self.report_pass(slot, &prefix, written.map(|()| plan.skipped));
    }
}
