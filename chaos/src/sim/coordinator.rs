//! A simulated coordinator that orders directives. Nodes usually receive the newest one, sometimes a
//! stale one or none, and occasionally the coordinator itself reverts to an older state.

use cairn_gossip::directive::ROLLBACK;
use cairn_gossip::{
    Body, BundleHead, ChannelRecord, Directive, Epoch, Frame, Input, SignedBatch, SignedDirective,
};
use cairn_merkle::Digest;

use super::bugs::Bug;
use super::bundle::{Bundle, with_ref};
use super::rng::Rng;
use super::trust::{OPERATOR, sign, sign_epoch, sign_kill};
use super::world::World;

pub(crate) const CHANNEL: &str = "simulated/prod";

/// Number of past epochs retained, as in the agent.
pub(crate) const EPOCHS_KEPT: u32 = 4;

/// Number of nodes that watch the coordinator, as in the agent.
const WATCHERS: usize = 5;

/// Typical fragment size in the example rule set.
const FRAGMENT_BYTES: usize = 1_000;

/// The rules that kill switches target.
const RULES: [&str; 3] = ["loot", "spawn", "hunt"];

#[derive(Debug, Default)]
pub(crate) struct Coordinator {
    /// Every bundle that was ever published.
    bundles: Vec<Bundle>,
    /// The channel's records, oldest first.
    records: Vec<ChannelRecord>,
    highest_generation: u64,
    /// Old batches that the observer sampled for replay.
    events: Vec<SignedBatch>,
    kill_count: u64,
    /// The newest epoch that a leader signed.
    pub(crate) epoch: Epoch,
}

impl Coordinator {
    /// Saves a batch for a later stale replay.
    pub(crate) fn save_batch(&mut self, batch: Option<&SignedBatch>) {
        self.events.extend(batch.cloned());
    }

    /// Drops the newest records, like a restore from a backup.
    pub(crate) fn restore_backup(&mut self, rng: &mut Rng) -> bool {
        let left = self.records.len().saturating_sub(rng.between(1, 3) as usize);
        self.records.truncate(left.max(1));
        left > 0
    }

    /// Whether a bundle is known and stageable.
    pub(crate) fn is_valid(&self, digest: &Digest) -> bool {
        self.bundles
            .iter()
            .any(|bundle| bundle.head.bundle.digest == *digest && bundle.is_stageable)
    }

    pub(crate) fn blobs_of(&self, digest: &Digest) -> Vec<Digest> {
        let bundle = self.bundles.iter().find(|bundle| bundle.head.bundle.digest == *digest);
        bundle.into_iter().flat_map(|one| &one.blobs).map(|(blob, _)| blob.digest).collect()
    }

    /// Builds the channel's next record, which makes a bundle live.
    fn record(&self, head: &BundleHead, generation: u64, time_ms: u64) -> Option<ChannelRecord> {
        let before = self.records.last();
        let was_live = before.is_some_and(|record| record.versions().contains(&head.bundle));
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
            writer: if was_live { ROLLBACK } else { "simulation" }.to_owned(),
            reason: "release".to_owned(),
            time_ms,
            prior: before.map_or(Vec::new(), |record| record.prior_versions(&head.bundle.digest)),
            quarantined: Vec::new(),
            plan: None,
            delegation: None,
            deleted: false,
            lineage: Default::default(),
            is_on_stall_optional: false,
        };
        let body = directive.encode().ok()?;
        let signed = SignedDirective { signature: sign(&OPERATOR, &body), key: OPERATOR, body };
        Some(ChannelRecord::following(before, signed))
    }
}

fn order_key(record: &ChannelRecord) -> Option<(u64, Digest)> {
    let newest = record.newest()?;
    Some((Directive::decode(&newest.body).ok()?.generation, newest.digest()))
}

impl World {
    fn random_live_node(&mut self) -> Option<usize> {
        let up: Vec<usize> =
            self.nodes.iter().filter(|node| node.is_up()).map(|node| node.index).collect();
        up.get(self.rng.below(up.len())).copied()
    }

    /// Restores the fleet's newest record to the coordinator, if the coordinator lost it.
    pub(super) fn write_back(&mut self) {
        let agents = self.nodes.iter().filter_map(|node| node.agent.as_ref());
        let known = agents.filter_map(|agent| agent.replica().channel(CHANNEL));
        let highest = known.max_by_key(|record| order_key(record)).cloned();
        let ours = self.coordinator.records.last().and_then(order_key);
        if let Some(record) = highest.filter(|record| order_key(record) > ours) {
            self.coordinator.records.push(record);
        }
    }

    /// Releases a new version, or rolls back to an older one.
    pub(super) fn roll_out(&mut self, must_succeed: bool) -> bool {
        let Some(publisher) = self.random_live_node() else {
            return false;
        };
        // Without a write-back, the operator may write a stale generation that the fleet rejects.
        if must_succeed || self.rng.percent(70) {
            self.write_back();
        }
        let known = self.coordinator.bundles.len();
        let is_rollback = !must_succeed && known > 1 && self.rng.percent(35);
        let target = if is_rollback {
            // Nodes retain the versions in the directive chain; older ones would have to be republished.
            known - 1 - self.rng.below(known.min(3))
        } else {
            let stages = must_succeed || !self.rng.percent(20);
            let before = self.coordinator.bundles.last();
            let bundle = Bundle::generate(known as u64, stages, before, &mut self.rng);
            self.coordinator.bundles.push(bundle);
            known
        };
        let record = self.publish(publisher, target, must_succeed);
        self.coordinator.records.extend(record.clone());
        // A record that is not announced now arrives with a later coordinator read.
        if let Some(record) = record.filter(|_| must_succeed || self.rng.percent(90)) {
            self.propose(publisher, record.clone());
            if self.rng.percent(40)
                && let Some(second) = self.random_live_node()
            {
                self.handle_gossip(second, Input::Watched { record, trace: None });
            }
        }
        true
    }

    /// Releases a version of `parts` fragments that differs from its predecessor in one byte. Returns its
    /// generation.
    pub(super) fn release_hotfix(&mut self, publisher: usize, parts: usize) -> u64 {
        let known = self.coordinator.bundles.len();
        let mut blobs =
            self.coordinator.bundles.last().map_or(Vec::new(), |last| last.blobs.clone());
        while blobs.len() < parts {
            blobs.push(with_ref(self.rng.bytes(FRAGMENT_BYTES).into()));
        }
        let mut changed = blobs[parts - 1].1.to_vec();
        changed[0] = changed[0].wrapping_add(1);
        blobs[parts - 1] = with_ref(changed.into());
        self.coordinator.bundles.push(Bundle::from_blobs(known as u64, true, blobs));
        self.make_live(publisher, known)
    }

    /// Makes the previously live version live again. Returns the generation.
    pub(super) fn roll_back(&mut self, publisher: usize) -> u64 {
        let Coordinator { bundles, records, .. } = &self.coordinator;
        let versions = records.last().map_or(Vec::new(), ChannelRecord::versions);
        let target = bundles.iter().position(|one| versions.get(1) == Some(&one.head.bundle));
        self.make_live(publisher, target.unwrap_or_default())
    }

    fn make_live(&mut self, publisher: usize, target: usize) -> u64 {
        if let Some(record) = self.publish(publisher, target, true) {
            self.coordinator.records.push(record.clone());
            self.propose(publisher, record.clone());
            let up = self.nodes.iter().filter(|node| node.is_up()).map(|node| node.index);
            for watcher in up.take(WATCHERS).collect::<Vec<_>>() {
                self.handle_gossip(watcher, Input::Watched { record: record.clone(), trace: None });
            }
        }
        self.coordinator.highest_generation
    }

    /// Releases two different versions from the same base generation at two nodes. One of them wins.
    pub(super) fn release_concurrently(&mut self, rng: &mut Rng) -> bool {
        let count = self.nodes.len();
        let (one, other) = (rng.below(count), rng.below(count));
        if one == other || !self.nodes[one].is_up() || !self.nodes[other].is_up() {
            return false;
        }
        self.write_back();
        let highest = self.coordinator.highest_generation;
        let mut records = Vec::new();
        for node in [one, other] {
            self.coordinator.highest_generation = highest;
            let known = self.coordinator.bundles.len();
            let before = self.coordinator.bundles.last();
            let bundle = Bundle::generate(known as u64, true, before, &mut self.rng);
            self.coordinator.bundles.push(bundle);
            let record = self.publish(node, known, true);
            record.iter().for_each(|record| self.propose(node, record.clone()));
            records.extend(record);
        }
        records.sort_by_key(order_key);
        self.coordinator.records.extend(records.pop());
        true
    }

    /// Uploads a bundle to a node, and returns the signed record that makes it live.
    fn publish(&mut self, node: usize, target: usize, is_new: bool) -> Option<ChannelRecord> {
        let bundle = self.coordinator.bundles.get(target)?.clone();
        let (head, stages) = (bundle.head.clone(), bundle.is_stageable);
        let blobs = bundle.blobs.iter().map(|(blob, _)| *blob).collect();
        self.nodes[node].disk.add_bundle(&bundle);
        let digest = head.bundle.digest;
        let parts = bundle.blobs.iter().map(|(blob, bytes)| (blob.digest, bytes.clone()));
        for (digest, bytes) in parts.chain([(digest, bundle.envelope.clone())]) {
            self.handle_gossip(node, Input::Content { digest, bytes });
        }
        self.handle_gossip(node, Input::BundleAdded { head: head.clone(), blobs, trace: None });
        let coordinator = &mut self.coordinator;
        let known = coordinator.records.last().and_then(order_key).map_or(0, |(known, _)| known);
        // After a coordinator loss, the writer may not know the fleet's highest generation.
        let generation = if is_new { coordinator.highest_generation.max(known) } else { known } + 1;
        coordinator.highest_generation = coordinator.highest_generation.max(generation);
        self.trace.fold(self.now, 16, node as u64, generation);
        self.trace.log(self.now, || {
            format!("generation {generation} through node {node}, stages: {stages}")
        });
        let time_ms = self.now.as_millis();
        self.coordinator.record(&head, generation, time_ms)
    }

    /// Makes `leader` sign the next epoch, if the current one is old enough by its clock.
    pub(super) fn advance_epoch(&mut self, leader: usize) -> bool {
        let Some((epoch, age)) = self.nodes[leader].epoch(self.now) else {
            return false;
        };
        let is_due = age >= self.faults.epoch_length && self.config.has_leader;
        if is_due {
            let number = epoch.number + 1;
            let mut horizon = epoch.horizon.max(number.saturating_sub(EPOCHS_KEPT));
            if self.has(Bug::HorizonNeverAdvances) {
                horizon = 0;
            }
            if number > self.coordinator.epoch.number {
                self.coordinator.epoch = Epoch { number, horizon };
            }
            self.trace.fold(self.now, 19, leader as u64, u64::from(number));
            self.handle_gossip(leader, Input::Notice(sign_epoch(Epoch { number, horizon })));
        }
        is_due
    }

    /// Disables or re-enables a random rule.
    pub(super) fn toggle_kill(&mut self, node: usize, rng: &mut Rng) -> bool {
        if !self.nodes[node].is_up() {
            return false;
        }
        self.coordinator.kill_count += 1;
        let rule = RULES[rng.below(RULES.len())];
        let notice = sign_kill(rule, self.coordinator.kill_count, rng.percent(60));
        self.handle_gossip(node, Input::Notice(notice));
        true
    }

    /// Replays an old record, as a restored coordinator would, and an old batch, as a long-offline node
    /// would.
    pub(super) fn replay_stale(&mut self, rng: &mut Rng) -> bool {
        let index = rng.below(self.coordinator.events.len());
        if let Some(batch) = self.coordinator.events.get(index).cloned()
            && let Some(node) = self.random_live_node()
            && let Some(from) = self.nodes[node].links.keys().next().copied()
        {
            let body = Body::Events { batches: vec![batch], repair: true, ack: false };
            self.handle_gossip(node, Input::Received { from, frame: Frame::new(body) });
        }
        let known = self.coordinator.records.len();
        let index = rng.below(known);
        let Some(record) = self.coordinator.records.get(index).cloned() else {
            return false;
        };
        if let Some(node) = self.random_live_node() {
            self.counts.stale += u64::from(index + 1 < known);
            self.trace.fold(self.now, 17, node as u64, 0);
            self.handle_gossip(node, Input::Watched { record, trace: None });
        }
        true
    }

    /// Returns the generation and bundle that must be live after convergence.
    pub(super) fn expected_version(&self) -> Option<(u64, Digest)> {
        let newest = self.coordinator.records.last()?.newest()?;
        let directive = Directive::decode(&newest.body).ok()?;
        Some((directive.generation, directive.target.digest))
    }

    fn propose(&mut self, node: usize, record: ChannelRecord) {
        if self.nodes[node].is_up() {
            let trace = None;
            self.handle_gossip(node, Input::Propose { record, trace });
        }
    }
}
