//! The ground truth of storage, read from etcd's values and from the disks without `cairn_control::archive`.

use std::sync::Arc;

use cairn_control::records::kill::Register;
use cairn_gossip::{BundleRef, Directive, FleetId, Notice};
use cairn_merkle::Digest;
use cairn_types::durability::Storage;

use super::CHANNELS;
use super::cluster::Cluster;
use super::embedded::CONTROLLER;
use super::keys::KeyList;
use crate::sim::bundle;
use crate::timeline::{ContentLoss, ProcessId, Publication, Stored, StoredRecord};

/// Changes whenever [`Stored`] may have changed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Stamp {
    changes_count: u64,
    newest_key_serial: u64,
    state_directory: Option<StateDirectory>,
}

/// The stored state of an embedded controller that corresponds to etcd's archive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct StateDirectory {
    fleet: Option<FleetId>,
    key_serial: u64,
    notice_writes_count: u64,
}

impl Cluster {
    /// Reads the coordinator again if its records or the newest key list have changed.
    pub(super) fn inspect_etcd(&mut self) {
        let disk = &self.world.nodes[CONTROLLER].disk;
        let controller = self.machines[CONTROLLER].as_ref().filter(|_| self.embedded.is_some());
        let state_directory = controller.map(|machine| StateDirectory {
            fleet: disk.fleet,
            key_serial: machine.keys.serial,
            notice_writes_count: disk.notice_writes_count,
        });
        let stamp = Stamp {
            changes_count: self.etcd.changes,
            newest_key_serial: self.keys.serial,
            state_directory,
        };
        if std::mem::replace(&mut self.observer.inspected, stamp) == stamp {
            return;
        }
        let notices = self.etcd.list("notice/").into_iter();
        // The first byte of a value is its format.
        let notices = notices.filter_map(|(_, value)| postcard::from_bytes(value.get(1..)?).ok());
        let notices: Vec<Notice> = match state_directory {
            Some(_) => disk.notices().cloned().collect(),
            None => notices.collect(),
        };
        let kills = notices.iter().filter(|notice| notice.kind == Notice::KILL);
        let kills: Vec<Register> = kills.filter_map(|one| Register::decode(one).ok()).collect();
        let kills = kills.iter().flat_map(Register::records);
        let record = |channel: &str| {
            let record = &self.etcd.entry(channel)?.record;
            let Directive { generation, target, .. } =
                Directive::decode(&record.newest()?.body).ok()?;
            let is_revoked = self.keys.revokes(record);
            Some((
                channel.to_owned(),
                StoredRecord { generation, target: target.digest, is_revoked },
            ))
        };
        let fleet = self.etcd.get("identity/fleet".to_owned());
        let fleet = fleet.and_then(|(_, id)| str::from_utf8(&id).ok()?.parse().ok());
        let serials = notices.iter().filter_map(KeyList::of).map(|list| list.serial);
        let serials = serials.chain(state_directory.map(|own| own.key_serial));
        let stored = Stored {
            fleet: state_directory.map_or(fleet, |own| own.fleet),
            records: CHANNELS.into_iter().filter_map(record).collect(),
            key_serial: serials.max().unwrap_or(0),
            kills: kills.map(|record| Digest::of(&record.signed.body)).collect(),
        };
        if *self.observer.stored != stored {
            self.observer.stored = Arc::new(stored);
        }
    }

    /// Whether etcd has a version's entry and all its fragments, each of which fits one chunk.
    pub(super) fn is_in_etcd(&self, digest: &Digest) -> bool {
        let value = |key| self.etcd.get(key).map(|(_, value)| value);
        self.versions.bundle(digest).is_some_and(|bundle| {
            let mut blobs = bundle.blobs.iter();
            value(format!("bundle/{digest}")).is_some_and(|entry| entry.ends_with(&bundle.envelope))
                && blobs.all(|(blob, bytes)| {
                    value(format!("chunk/{}/0", blob.digest)).as_ref() == Some(bytes)
                })
        })
    }

    /// Whether the machine in a slot has a complete version on its disk.
    pub(super) fn is_on_disk(&self, slot: usize, digest: &Digest) -> bool {
        self.machines[slot].is_some() && bundle::stage(&self.world.nodes[slot].disk, digest).is_ok()
    }

    /// Whether etcd or any machine of the fleet has a version, running or not.
    pub(super) fn exists(&self, digest: &Digest) -> bool {
        self.slots().any(|slot| self.is_on_disk(slot, digest)) || self.is_in_etcd(digest)
    }

    /// Like [`Cluster::exists`], but ignores the host that is powered off.
    fn is_available(&self, digest: &Digest) -> bool {
        let mut present = self.slots().filter(|slot| Some(*slot) != self.absent);
        present.any(|slot| self.is_on_disk(slot, digest)) || self.is_in_etcd(digest)
    }

    /// Records the desired versions that no longer exist, and those that exist again.
    pub(super) fn inspect_content(&mut self) {
        let nodes = self.processes[self.slots()].iter().flatten().map(|process| &process.truth);
        let channels = nodes.flat_map(|node| node.channels.values());
        let mut desired: Vec<Digest> =
            channels.filter_map(|state| Some(state.directive.as_ref()?.target.digest)).collect();
        desired.sort_unstable();
        desired.dedup();
        let from = self.world.now;
        let mut gone = std::mem::take(&mut self.observer.timeline.content_losses);
        for period in gone.iter_mut().filter(|period| period.until.is_none()) {
            period.until = self.is_available(&period.digest).then_some(from);
        }
        self.observer.timeline.content_losses = gone;
        for digest in desired {
            if !self.observer.timeline.is_lost(&digest, from) && !self.is_available(&digest) {
                self.observer.timeline.content_losses.push(ContentLoss {
                    digest,
                    from,
                    until: None,
                });
            }
        }
        self.count_fragments();
    }

    /// Records how much of each lost version the nodes have. Another version may bring a fragment that both share.
    fn count_fragments(&mut self) {
        for slot in self.slots() {
            let Some(process) = &mut self.processes[slot] else { continue };
            let disk = &self.world.nodes[slot].disk;
            for (channel, state) in &Arc::clone(&process.truth).channels {
                let target = state.directive.as_ref().map(|directive| directive.target.digest);
                let lost = target.filter(|one| self.observer.timeline.is_lost(one, self.world.now));
                let Some(bundle) = lost.and_then(|one| self.versions.bundle(&one)) else {
                    continue;
                };
                let blobs = bundle.blobs.iter();
                let count = blobs.filter(|(blob, _)| disk.content(&blob.digest).is_some()).count();
                if count != state.fragments_count
                    && let Some(truth) = process.truth_mut(channel)
                {
                    truth.fragments_count = count;
                }
            }
        }
        self.observe();
    }

    pub(super) fn record_publication(
        &mut self,
        agent: ProcessId,
        version: BundleRef,
        claim: Storage,
    ) {
        let BundleRef { digest, version, .. } = version;
        let machines = self.slots().filter(|slot| self.machines[*slot].is_some());
        let missing_on = machines.filter(|slot| !self.is_on_disk(*slot, &digest));
        let missing_on = missing_on.map(|slot| self.name(slot)).collect();
        let (at, is_in_etcd) = (self.world.now, self.is_in_etcd(&digest));
        let publication = Publication { at, agent, version, claim, is_in_etcd, missing_on };
        self.observer.timeline.publications.push(publication);
    }
}
