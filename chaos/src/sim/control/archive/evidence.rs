//! Loading and storing of a rollout's evidence (its canary failures) by the leader.

use cairn_control::rollout::Evidence;

use crate::sim::control::cluster::Cluster;

impl Cluster {
    /// Performs the reads and writes that the leader requests. After an error, it requests them again.
    pub(in crate::sim::control) fn sync_evidence(
        &mut self,
        slot: usize,
        to_load: Vec<(String, Evidence)>,
        to_store: Vec<(String, Evidence)>,
    ) {
        let reachable = self.etcd.is_reachable(self.world.network.side[slot]);
        let Some(process) = self.processes[slot].as_mut().filter(|_| reachable) else { return };
        for (channel, current) in to_load {
            let stored = self.etcd.get(Evidence::key(&channel));
            match stored.map_or(Ok(current), |(_, bytes)| Evidence::decode(&channel, &bytes)) {
                Ok(evidence) => process.control.restore_evidence(&channel, evidence),
                Err(error) => self.world.violate("C4", format!("stored evidence is {error}")),
            }
        }
        for (channel, evidence) in to_store {
            let write = (Evidence::key(&channel), Some(evidence.encode(&channel).into()));
            if self.etcd.write(&[write]).is_err() {
                return;
            }
        }
    }
}
