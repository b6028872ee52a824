//! The streak of early endings among canary pods. No node sees it, because each ending takes its sidecar with it.
//!
//! Pods do not say which one they replace. So they are sorted into *generations*: a pod that became a canary after
//! the first of a generation had left belongs to the next. A deploy is one generation; a crash loop adds more.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use cairn_games::{Tally, Verdict, early_limit};
use cairn_gossip::{NodeId, Time};

use super::witness::Witness;
use crate::rollout::facts::failure::Failure;
use crate::timing::REPORT_SKEW;

/// Maximum number of replacements that one step remembers. Further ones are not named as failed. The leader stores no
/// more failures than this either.
const DEPARTED_MAX: usize = 1_024;
/// A canary outlives the streak after this multiple of its mean run. The value is a guess.
const OUTLIVING_RATIO: u32 = 2;

/// The last report of a canary that has left with a server which did not end cleanly.
pub(super) struct Departure<'a> {
    pub(super) pod: &'a Witness<'a>,
    pub(super) canary_since: Time,
}

impl Departure<'_> {
    /// Returns the mean time for which its servers made progress on the version.
    fn run(&self) -> Duration {
        let Tally { game_ms, silent_ms, .. } = self.pod.measured.canary;
        Duration::from_millis(game_ms.saturating_sub(silent_ms)) / self.pod.servers.count.max(1)
    }

    /// Returns whether its only ending was that of one of these programs.
    fn is_of(&self, programs: &BTreeSet<String>) -> bool {
        self.pod.measured.canary.exits == 1
            && self.pod.servers.holds.values().any(|name| programs.contains(name))
    }

    /// Returns whether it ended before the bake time, and the counts of runs do not show that to be normal.
    pub(super) fn is_unbaked(&self, runs: &Verdict, bake: Duration) -> bool {
        self.run() < bake && !self.is_of(&runs.normal)
    }

    /// Returns whether it shows that the earlier endings were no crash loop.
    fn ends_streak(&self, runs: &Verdict, bake: Duration) -> bool {
        let has_stayed_up = self.run() >= early_limit(bake);
        let do_others_finish = self.is_of(&runs.finishing);
        let does_baseline_crash = self.is_of(&runs.outages);
        has_stayed_up || do_others_finish || does_baseline_crash
    }
}

#[derive(Debug, Default)]
pub(super) struct PodStreak {
    /// For each generation in this step, the time at which its first pod left.
    generations: Vec<Time>,
    /// The name and the run of each pod that replaced another.
    replacements: BTreeMap<NodeId, (String, Duration)>,
    /// The most servers that have ended together with one sidecar, in any step.
    pub(super) pod_size: u64,
}

impl PodStreak {
    pub(super) fn clear(&mut self) {
        self.generations.clear();
        self.replacements.clear();
    }

    pub(super) fn record(
        &mut self,
        departure: &Departure<'_>,
        runs: &Verdict,
        bake: Duration,
        now: Time,
    ) {
        let Departure { pod, canary_since } = *departure;
        self.pod_size = self.pod_size.max(pod.measured.canary.exits.min(pod.servers.count.into()));
        if departure.ends_streak(runs, bake) {
            // This ending may still be the first of another.
            self.clear();
            self.generations.push(now);
            return;
        }
        // A pod's first report may overtake its predecessor's last. Pods that leave together are one generation.
        let is_earlier = |left_at: &&Time| {
            **left_at <= canary_since.plus(REPORT_SKEW) && now.since(**left_at) > REPORT_SKEW
        };
        let generation = self.generations.iter().take_while(is_earlier).count();
        if generation == self.generations.len() {
            self.generations.push(now);
        }
        if generation > 0 && self.replacements.len() < DEPARTED_MAX {
            self.replacements.insert(pod.id.0, (pod.name.to_owned(), departure.run()));
        }
    }

    /// Returns the generations after the first, less one for each canary that outlives them: beside canaries that
    /// stay up, early endings may be an autoscaler's. `up_since` has the start of each canary with a server up.
    pub(super) fn tally(&self, up_since: impl Iterator<Item = Time>, now: Time) -> Tally {
        let runs: Duration = self.replacements.values().map(|(_, run)| *run).sum();
        let mean = runs / self.replacements.len().max(1) as u32;
        let outlives = |since: &Time| {
            self.generations.get(1).is_some_and(|second| since < second)
                && now.since(*since) > mean * OUTLIVING_RATIO
        };
        let exits = self.generations.len().saturating_sub(1 + up_since.filter(outlives).count());
        Tally {
            exits: exits as u64,
            game_ms: (mean * exits as u32).as_millis() as u64,
            ..Tally::default()
        }
    }

    /// Returns the pods that fail if the streak is a crash loop. The first generation may have been a deploy.
    pub(super) fn failures(&self) -> impl Iterator<Item = (NodeId, Failure)> {
        let count = self.generations.len();
        let reason = format!("its server crashed, in {count} successive pods (gate.crashed)");
        self.replacements
            .iter()
            .map(move |(node, (name, _))| (*node, Failure::fault(name, &reason)))
    }
}
