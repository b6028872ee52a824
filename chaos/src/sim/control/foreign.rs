//! A host that arrives from another fleet with its disk: the same keys, its own fleet id, higher generations.
//!
//! The host has a dedicated slot and is excluded from the ground truth. It dials the fleet's nodes, and uses
//! the fleet's etcd prefix if it is a controller. It never contacts a node without a fleet id, which would
//! adopt the foreign one.

use cairn_control::admission::ChannelView;
use cairn_control::command::{Author, Release, kill};
use cairn_control::records::kill::Record;
use cairn_gossip::{ChannelRecord, FleetId, Notice, Write};
use cairn_merkle::Digest;
use cairn_types::kills::Kills;

use super::CHANNELS;
use super::cluster::{Cluster, ProcessEvent};
use super::keys::Holder;
use crate::sim::disk::{Change, Requester};
use crate::timeline::wall_ms;

/// The rule that the other fleet has disabled.
const RULE: &str = "staging";
/// Base generation of the foreign channels, which the simulated fleet never reaches.
const GENERATION: u64 = 1 << 31;

impl Cluster {
    pub(super) fn foreign_slot(&self) -> usize {
        self.slots().end
    }

    pub(super) fn has_foreign_host(&self) -> bool {
        self.machines[self.foreign_slot()].is_some()
    }

    /// Starts a foreign host. Its operator removes it some time later.
    pub(super) fn add_foreign_host(&mut self, is_controller: bool) -> Option<()> {
        self.observer.stored.fleet.filter(|_| !self.has_foreign_host())?;
        let (slot, mut writes) = (self.foreign_slot(), Vec::new());
        self.provision(slot, is_controller);
        self.machines[slot].as_mut()?.keys = self.keys.clone();
        for channel in CHANNELS {
            let decided = self.foreign_decisions(slot, channel);
            if decided.is_none() {
                self.world.violate("C7", format!("the other fleet cannot release on {channel}"));
            }
            writes.extend(decided.into_iter().flatten().map(Change::Replica));
        }
        let disk = &mut self.world.nodes[slot].disk;
        disk.fleet = Some(FleetId(self.rng.bytes16()));
        disk.submit(Requester::Replica(0), writes);
        disk.sync_one();
        self.start(slot);
        let stay = self.millis(8_000, 25_000);
        self.schedule_on(stay, slot, ProcessEvent::Exit { restarts: false });
        Some(())
    }

    /// Returns the writes of a release and a kill that the other fleet has made on a channel.
    fn foreign_decisions(&mut self, slot: usize, channel: &str) -> Option<[Write; 3]> {
        let key = self.keys.key(Holder::Admin);
        let (actor, time_ms) = ("staging".to_owned(), wall_ms(self.world.now));
        let author = Author { actor, reason: "another fleet's decision".to_owned(), time_ms };
        let version = self.versions.build(channel, None, &mut self.rng);
        let bundle = self.versions.remove(&version.digest)?;
        self.world.nodes[slot].disk.add_bundle(&bundle);
        let known = ChannelView {
            channel: channel.to_owned(),
            floor: GENERATION,
            ..ChannelView::default()
        };
        let view = known.view().ok()?;
        let change = Release::new(version).change(&view).ok()??;
        let signed = key.sign_directive(&change.directive(&view, &author, None).ok()?).ok()?;
        let record = ChannelRecord::following(None, signed);

        let known = Kills::default();
        let kill = kill::disable(&known, channel, RULE, &author, None, false).ok()?;
        let kill = Record { signed: key.sign(kill.encode().ok()?), kill };
        let foreign = &mut self.observer.timeline.foreign;
        foreign.versions.insert(bundle.head.bundle.digest);
        foreign.kills.insert(Digest::of(&kill.signed.body));
        foreign.rules.insert(RULE.to_owned());
        Some([
            Write::Head(bundle.head),
            Write::Channel { name: channel.to_owned(), record },
            Write::Notice {
                kind: Notice::KILL,
                name: kill.kill.register_name(),
                notice: kill.notice(),
            },
        ])
    }
}
