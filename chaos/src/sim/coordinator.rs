//! A simulated coordinator that orders directives. Nodes usually receive the newest one, sometimes a
//! stale one or none, and occasionally the coordinator itself reverts to an older state.

use cairn_gossip::{
    Body, BundleHead, ChannelRecord, Directive, Epoch, Frame, Input, SignedBatch, SignedDirective,
};
use cairn_merkle::Digest;

use super::bugs::Bug;
use super::bundle::{Bundle, named};
use super::chance::Chance;
use super::trust::{OPERATOR, sign, sign_epoch, sign_kill};
use super::world::World;

/// The one channel of the simulation.
pub(crate) const CHANNEL: &str = "simulated/prod";

/// Epochs that are kept beside the present one, as in the agent.
pub(crate) const EPOCHS_KEPT: u32 = 4;

/// Nodes that watch the coordinator, as in the agent.
const WATCHERS: usize = 5;

/// Bytes of a fragment of the example's size.
const PART_BYTES: usize = 1_000;

/// Rules that are switched off and on.
const RULES: [&str; 3] = ["loot", "spawn", "hunt"];

/// What the coordinator holds, and what operators remember.
#[derive(Debug, Default)]
pub(crate) struct Coordinator {
    /// Every bundle that was ever published.
    bundles: Vec<Bundle>,
    /// Every record of the channel that it knows, oldest first.
    records: Vec<ChannelRecord>,
    /// The highest generation that anybody ever wrote.
    highest: u64,
    /// Events that were old when somebody looked.
    events: Vec<SignedBatch>,
    /// How many records of kills were written.
    kills: u64,
    /// The newest epoch that a leader signed.
    pub(crate) epoch: Epoch,
}

impl Coordinator {
    /// Keeps a batch, to send it again when nobody expects it.
    pub(crate) fn remember(&mut self, batch: Option<&SignedBatch>) {
        self.events.extend(batch.cloned());
    }

    /// It is restored from a backup.
    pub(crate) fn forget(&mut self, dice: &mut Chance) -> bool {
        let left = self.records.len().saturating_sub(dice.between(1, 3) as usize);
        self.records.truncate(left.max(1));
        left > 0
    }

    /// Whether nothing is wrong with a bundle.
    pub(crate) fn is_sound(&self, digest: &Digest) -> bool {
        self.bundles.iter().any(|bundle| bundle.head.bundle.digest == *digest && bundle.stages)
    }

    /// What a bundle consists of.
    pub(crate) fn blobs_of(&self, digest: &Digest) -> Vec<Digest> {
        let bundle = self.bundles.iter().find(|bundle| bundle.head.bundle.digest == *digest);
        bundle.into_iter().flat_map(|one| &one.blobs).map(|(blob, _)| blob.digest).collect()
    }

    /// The record that makes a bundle live after the last one that the coordinator knows.
    fn record(&self, head: &BundleHead, generation: u64, time_ms: u64) -> Option<ChannelRecord> {
        let before = self.records.last();
        let directive = Directive {
            format: cairn_gossip::directive::DIRECTIVE_FORMAT,
            channel: CHANNEL.to_owned(),
            generation,
            target: head.bundle.clone(),
            rollout: None,
            freeze: false,
            previous: before.and_then(ChannelRecord::newest).map(SignedDirective::digest),
            break_glass: false,
            actor: "operator".to_owned(),
            writer: "simulation".to_owned(),
            reason: "release".to_owned(),
            time_ms,
            prior: before.map_or(Vec::new(), |record| record.prior_versions(&head.bundle.digest)),
            quarantined: Vec::new(),
            plan: None,
            delegation: None,
            deleted: false,
            lineage: Default::default(),
        };
        let body = directive.encode().ok()?;
        let signed = SignedDirective { signature: sign(&OPERATOR, &body), key: OPERATOR, body };
        Some(ChannelRecord::following(before, signed))
    }
}

/// The place of a record in the order of its channel.
fn place(record: &ChannelRecord) -> Option<(u64, Digest)> {
    let newest = record.newest()?;
    Some((Directive::decode(&newest.body).ok()?.generation, newest.digest()))
}

impl World {
    fn some_node_up(&mut self) -> Option<usize> {
        let up: Vec<usize> =
            self.nodes.iter().filter(|node| node.is_up()).map(|node| node.index).collect();
        up.get(self.chance.below(up.len())).copied()
    }

    /// The fleet tells the coordinator what it lost.
    pub(super) fn write_back(&mut self) {
        let agents = self.nodes.iter().filter_map(|node| node.agent.as_ref());
        let known = agents.filter_map(|agent| agent.replica().channel(CHANNEL));
        let highest = known.max_by_key(|record| place(record)).cloned();
        let ours = self.coordinator.records.last().and_then(place);
        if let Some(record) = highest.filter(|record| place(record) > ours) {
            self.coordinator.records.push(record);
        }
    }

    /// A release, or a step back to an older one.
    pub(super) fn roll_out(&mut self, must_work: bool) -> bool {
        let Some(publisher) = self.some_node_up() else {
            return false;
        };
        // An operator who is faster than the fleet writes what the fleet refuses.
        if must_work || self.chance.percent(70) {
            self.write_back();
        }
        let known = self.coordinator.bundles.len();
        let is_rollback = !must_work && known > 1 && self.chance.percent(35);
        let target = if is_rollback {
            // Nodes keep what the chain names; older ones have to be published again.
            known - 1 - self.chance.below(known.min(3))
        } else {
            let stages = must_work || !self.chance.percent(20);
            let before = self.coordinator.bundles.last();
            let bundle = Bundle::make(known as u64, stages, before, &mut self.chance);
            self.coordinator.bundles.push(bundle);
            known
        };
        let record = self.publish(publisher, target, must_work);
        self.coordinator.records.extend(record.clone());
        // What nobody is told comes with a later look at the coordinator.
        if let Some(record) = record.filter(|_| must_work || self.chance.percent(90)) {
            self.propose(publisher, record.clone());
            if self.chance.percent(40)
                && let Some(second) = self.some_node_up()
            {
                self.tell(second, Input::Watched { record, trace: None });
            }
        }
        true
    }

    /// A new version of some parts, one of which differs from the version before in one weight. Returns
    /// its generation.
    pub(super) fn hot_fix(&mut self, publisher: usize, parts: usize) -> u64 {
        let known = self.coordinator.bundles.len();
        let mut blobs =
            self.coordinator.bundles.last().map_or(Vec::new(), |last| last.blobs.clone());
        while blobs.len() < parts {
            blobs.push(named(self.chance.bytes(PART_BYTES).into()));
        }
        let mut changed = blobs[parts - 1].1.to_vec();
        changed[0] = changed[0].wrapping_add(1);
        blobs[parts - 1] = named(changed.into());
        self.coordinator.bundles.push(Bundle::of(known as u64, true, blobs));
        self.make_live(publisher, known)
    }

    /// Makes the version before the newest one live again. Returns the generation.
    pub(super) fn go_back(&mut self, publisher: usize) -> u64 {
        self.make_live(publisher, self.coordinator.bundles.len().saturating_sub(2))
    }

    fn make_live(&mut self, publisher: usize, target: usize) -> u64 {
        if let Some(record) = self.publish(publisher, target, true) {
            self.coordinator.records.push(record.clone());
            self.propose(publisher, record.clone());
            let up = self.nodes.iter().filter(|node| node.is_up()).map(|node| node.index);
            for watcher in up.take(WATCHERS).collect::<Vec<_>>() {
                self.tell(watcher, Input::Watched { record: record.clone(), trace: None });
            }
        }
        self.coordinator.highest
    }

    /// Two operators who know the same release something else, at two nodes. One of them wins.
    pub(super) fn release_twice(&mut self, dice: &mut Chance) -> bool {
        let count = self.nodes.len();
        let (one, other) = (dice.below(count), dice.below(count));
        if one == other || !self.nodes[one].is_up() || !self.nodes[other].is_up() {
            return false;
        }
        self.write_back();
        let highest = self.coordinator.highest;
        let mut records = Vec::new();
        for node in [one, other] {
            self.coordinator.highest = highest;
            let known = self.coordinator.bundles.len();
            let before = self.coordinator.bundles.last();
            let bundle = Bundle::make(known as u64, true, before, &mut self.chance);
            self.coordinator.bundles.push(bundle);
            let record = self.publish(node, known, true);
            record.iter().for_each(|record| self.propose(node, record.clone()));
            records.extend(record);
        }
        records.sort_by_key(place);
        self.coordinator.records.extend(records.pop());
        true
    }

    /// Uploads a bundle to a node, and signs that it is to be live.
    fn publish(&mut self, node: usize, target: usize, is_new: bool) -> Option<ChannelRecord> {
        let bundle = self.coordinator.bundles.get(target)?.clone();
        let (head, stages) = (bundle.head.clone(), bundle.stages);
        let blobs = bundle.blobs.iter().map(|(blob, _)| *blob).collect();
        self.nodes[node].disk.add_bundle(&bundle);
        let digest = head.bundle.digest;
        let parts = bundle.blobs.iter().map(|(blob, bytes)| (blob.digest, bytes.clone()));
        for (digest, bytes) in parts.chain([(digest, bundle.envelope.clone())]) {
            self.tell(node, Input::Content { digest, bytes });
        }
        self.tell(node, Input::BundleAdded { head: head.clone(), blobs, trace: None });
        let coordinator = &mut self.coordinator;
        let known = coordinator.records.last().and_then(place).map_or(0, |(known, _)| known);
        // Whoever writes after a loss may not know how far the fleet was.
        let generation = if is_new { coordinator.highest.max(known) } else { known } + 1;
        coordinator.highest = coordinator.highest.max(generation);
        self.trace.fold(self.now, 16, node as u64, generation);
        self.trace.say(self.now, || {
            format!("generation {generation} through node {node}, stages: {stages}")
        });
        let time_ms = self.now.as_millis();
        self.coordinator.record(&head, generation, time_ms)
    }

    /// Some node leads, for a moment: it signs the next epoch when the present one lasted long
    /// enough by its clock.
    pub(super) fn lead(&mut self, leader: usize) -> bool {
        let Some((epoch, age)) = self.nodes[leader].epoch(self.now) else {
            return false;
        };
        let is_time = age >= self.faults.epoch_lasts && self.config.is_led;
        if is_time {
            let number = epoch.number + 1;
            let mut horizon = epoch.horizon.max(number.saturating_sub(EPOCHS_KEPT));
            if self.has(Bug::FloorNeverRises) {
                horizon = 0;
            }
            if number > self.coordinator.epoch.number {
                self.coordinator.epoch = Epoch { number, horizon };
            }
            self.trace.fold(self.now, 19, leader as u64, u64::from(number));
            self.tell(leader, Input::Notice(sign_epoch(Epoch { number, horizon })));
        }
        is_time
    }

    /// An operator switches a rule off, or on again.
    pub(super) fn switch_rule(&mut self, node: usize, dice: &mut Chance) -> bool {
        if !self.nodes[node].is_up() {
            return false;
        }
        self.coordinator.kills += 1;
        let rule = RULES[dice.below(RULES.len())];
        let notice = sign_kill(rule, self.coordinator.kills, dice.percent(60));
        self.tell(node, Input::Notice(notice));
        true
    }

    /// Something old comes again: a record, as from a coordinator that was restored from a backup,
    /// and an event, as from a node that was away for long.
    pub(super) fn replay_stale(&mut self, dice: &mut Chance) -> bool {
        let place = dice.below(self.coordinator.events.len());
        if let Some(batch) = self.coordinator.events.get(place).cloned()
            && let Some(node) = self.some_node_up()
            && let Some(from) = self.nodes[node].links.keys().next().copied()
        {
            let body = Body::Events { batches: vec![batch], repair: true, ack: false };
            self.tell(node, Input::Received { from, frame: Frame::new(body) });
        }
        let known = self.coordinator.records.len();
        let place = dice.below(known);
        let Some(record) = self.coordinator.records.get(place).cloned() else {
            return false;
        };
        if let Some(node) = self.some_node_up() {
            self.counts.stale += u64::from(place + 1 < known);
            self.trace.fold(self.now, 17, node as u64, 0);
            self.tell(node, Input::Watched { record, trace: None });
        }
        true
    }

    /// What must be live once everybody agrees.
    pub(super) fn newest(&self) -> Option<(u64, Digest)> {
        let newest = self.coordinator.records.last()?.newest()?;
        let directive = Directive::decode(&newest.body).ok()?;
        Some((directive.generation, directive.target.digest))
    }

    fn propose(&mut self, node: usize, record: ChannelRecord) {
        if self.nodes[node].is_up() {
            let trace = None;
            self.tell(node, Input::Propose { record, trace });
        }
    }
}
