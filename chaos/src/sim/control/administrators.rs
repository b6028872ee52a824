//! C5 for keys: two administrators edit their own copies of the key directory, and send them to any node while
//! nodes crash and are cut off. A revoked key stays revoked, or every node reports it.

use std::collections::BTreeSet;
use std::time::Duration;

use cairn_control::records::key_list::{LostRevocations, losses};
use cairn_types::health::Code;

use super::keys::{Holder, KeyList};
use super::script::Script;

const NODES: (usize, usize) = (2, 3);
const SEEDS_COUNT: u64 = 24;
const TURNS_COUNT: usize = 10;
const SETTLING: Duration = Duration::from_secs(45);
const HOLDERS: [Holder; 4] =
    [Holder::Operator, Holder::ScopedOperator, Holder::StagedBridge, Holder::DirectBridge];

struct Run {
    script: Script,
    directories: [KeyList; 2],
    /// The keys whose revocation `keys send` has acknowledged.
    acknowledged: BTreeSet<String>,
    /// The keys that some list has revoked.
    revoked: BTreeSet<String>,
    refusals_count: usize,
}

impl Run {
    /// Plays a seed, and lets the fleet heal.
    fn play(seed: u64) -> Run {
        let script = Script::start(seed, NODES, None);
        let (directories, acknowledged, revoked) = Default::default();
        let mut run = Run { script, directories, acknowledged, revoked, refusals_count: 0 };
        for _ in 0..TURNS_COUNT {
            run.take_turn();
            let pause = run.script.0.millis(0, 4_000);
            run.script.wait(pause);
        }
        run.script.0.world.heal();
        run.script.wait(SETTLING);
        run
    }

    fn take_turn(&mut self) {
        let cluster = &mut self.script.0;
        let Some(slot) = cluster.pick(&cluster.running()) else { return };
        let administrator = cluster.rng.below(2);
        match cluster.rng.below(10) {
            0 => return cluster.crash(slot, false),
            1 => return cluster.world.heal(),
            2..=4 => {
                cluster.world.network.side[slot] = 1;
                cluster.world.break_links_across();
            }
            5 | 6 => self.pull(administrator, slot),
            _ => {}
        }
        let (cluster, list) = (&mut self.script.0, &mut self.directories[administrator]);
        for _ in 0..=cluster.rng.below(3) {
            match cluster.pick(&HOLDERS).filter(|_| cluster.rng.percent(50)) {
                Some(holder) => list.revoke(holder, &[]),
                // Some other edit.
                None => list.serial += 1,
            }
        }
        self.send(administrator, slot);
    }

    fn list_at(&self, slot: usize) -> KeyList {
        KeyList::clone(&self.script.0.verifier(slot).unwrap().list())
    }

    fn pull(&mut self, administrator: usize, slot: usize) {
        self.directories[administrator] = self.list_at(slot);
    }

    /// `POST /v1/keys`.
    fn send(&mut self, administrator: usize, slot: usize) {
        let (current, next) = (self.list_at(slot), self.directories[administrator].clone());
        let (before, after) = (current.grants(), next.grants());
        self.revoked.extend(after.revoked.keys().cloned());
        if next.place() > current.place() && !losses(&before, &after, |_| true).is_empty() {
            self.refusals_count += 1;
        } else if self.script.0.apply_keys(slot, next) {
            let undone = before.revoked.keys().find(|key| after.listed.contains_key(*key));
            assert_eq!(undone, None, "the node undid a revocation that it had");
            self.acknowledged.extend(after.revoked.into_keys());
        }
    }

    /// Returns the keys that are authorized despite a revocation.
    fn check(&mut self) -> Result<BTreeSet<String>, String> {
        let list = self.list_at(0);
        let listed: BTreeSet<String> = list.grants().listed.into_keys().collect();
        let mut named = BTreeSet::new();
        for slot in self.script.0.running() {
            if self.list_at(slot).place() != list.place() {
                return Err(format!("slot {slot} has another key list"));
            }
            let mut findings = self.script.0.node(slot).unwrap().status().findings;
            findings.retain(|one| one.known_code() == Some(Code::RevocationLost));
            named = findings
                .iter()
                .filter_map(|one| Some(one.message.split('`').nth(1)?.to_owned()))
                .collect();
            let (required, allowed) = (&listed & &self.acknowledged, &listed & &self.revoked);
            if !(required.is_subset(&named) && named.is_subset(&allowed)) {
                return Err(format!(
                    "slot {slot} reports {named:?}, but {required:?} are authorized again"
                ));
            }
        }
        Ok(named)
    }

    /// Follows the finding's next step.
    fn revoke_again(&mut self, keys: &BTreeSet<String>) {
        self.pull(0, 0);
        let is_named =
            |holder: &Holder| keys.iter().any(|key| key.starts_with(&format!("{holder:?}-")));
        HOLDERS
            .into_iter()
            .filter(is_named)
            .for_each(|holder| self.directories[0].revoke(holder, &[]));
        self.send(0, 0);
        self.script.wait(Duration::from_secs(10));
    }
}

#[test]
fn a_revoked_key_stays_revoked_or_is_reported() {
    let (mut refusals_count, mut reported_count) = (0, 0);
    for seed in 0..SEEDS_COUNT {
        let mut run = Run::play(seed);
        // In this model a holder's next key may have been revoked too.
        for round in 0.. {
            let named = run.check().unwrap_or_else(|error| panic!("seed {seed}: {error}"));
            if named.is_empty() {
                break;
            }
            assert!(round < TURNS_COUNT * 3, "seed {seed}: the finding does not end");
            reported_count += 1;
            run.revoke_again(&named);
        }
        refusals_count += run.refusals_count;
    }
    assert!(refusals_count > 0 && reported_count > 0, "{refusals_count} {reported_count}");
}

#[test]
fn the_check_detects_nodes_that_forget_a_lost_revocation() {
    let is_detected = |seed| {
        let mut run = Run::play(seed);
        for slot in run.script.0.running() {
            run.script.0.machines[slot].as_mut().unwrap().lost_revocations =
                LostRevocations::default();
            run.script.0.refresh_keys(slot);
            run.script.0.report(slot);
        }
        run.script.wait(Duration::from_secs(10));
        run.check().is_err()
    };
    assert!((0..SEEDS_COUNT).any(is_detected));
}
