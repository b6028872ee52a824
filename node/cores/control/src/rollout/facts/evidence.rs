//! The failures and totals of one rollout, which outlive the nodes that reported them.
//!
//! The leader stores them with the coordinator. Counters are kept per agent boot and merged by maximum, so a
//! report or a stored copy can be applied any number of times.

use std::collections::{BTreeMap, BTreeSet};

use cairn_games::{Adoption, GameState, Tally};
use cairn_gossip::NodeId;
use cairn_merkle::{Digest, decode};
use cairn_types::error_rate::ErrorSample;
use serde::{Deserialize, Serialize};

use super::failure::Failure;
use super::silence::Canary;
use super::view::BootId;
use crate::report::{Participation, Report, take_or_default};
use crate::rollout::Identity;

/// The first byte of the stored record. Earlier releases reject any other, so new fields are appended instead.
const FORMAT: u8 = 1;
/// Maximum number of boots to store, and to keep for departed nodes. Node ids are random, so the kept boots are a
/// fair sample; only evaluations are undercounted. The value is a guess that keeps the record well below etcd's limit
/// of 1.5 MiB.
const BOOTS_MAX: usize = 4_096;
/// Maximum number of failures that are stored. A guess: far more than a step usually tolerates, and small enough for
/// one record in etcd.
const FAILURES_MAX: usize = 1_024;
/// Maximum number of withdrawn versions that a channel remembers. The oldest is forgotten. A guess: a rerun normally
/// follows its first attempt directly.
const WITHDRAWN_MAX: usize = 8;

/// The key of a metric gate's breach among the failures, so that it is stored and relayed like them. No node has
/// this id, and it sorts first, so truncation keeps it.
pub(crate) const BREACH: NodeId = NodeId([0; 16]);

/// The measurements from one boot of a canary's agent.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct BootStats {
    pub(crate) name: String,
    /// The latest reported step, and the successful evaluations in that step.
    pub(crate) evaluations: (u8, u32),
    pub(crate) games: Tally,
    pub(crate) state: GameState,
    pub(crate) adoption: Adoption,
    pub(crate) probe_error: Option<String>,
}

impl BootStats {
    pub(crate) fn of(report: &Report, part: &Participation) -> BootStats {
        BootStats {
            name: report.name.clone(),
            evaluations: (part.step.unwrap_or(0), part.evaluations),
            games: part.measured.canary,
            state: part.measured.state,
            adoption: part.measured.adoption,
            probe_error: part.measured.probe_error.clone(),
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Evidence {
    pub(crate) identity: Identity,
    /// A generation of the rollout. A later attempt may have the same identity.
    pub(crate) generation: u64,
    /// Every node that has failed, and any [`BREACH`].
    pub(crate) failures: BTreeMap<NodeId, Failure>,
    pub(crate) boots: BTreeMap<BootId, BootStats>,
    /// The fleet's game statistics on the baseline version. Stored because no node serves it in the last
    /// step.
    pub(crate) baseline: Tally,
    /// The fleet's evaluation errors on the baseline.
    pub(crate) baseline_errors: ErrorSample,
    /// The silent canaries. This and the next field follow the others, unless both are empty.
    #[serde(skip)]
    pub(crate) silent: BTreeMap<NodeId, Canary>,
    /// The versions that were rolled back for lost hosts or servers, by the first generation of that rollout. Each
    /// rollout of the channel takes them over from the one before.
    #[serde(skip)]
    withdrawn: BTreeMap<u64, Digest>,
}

impl Evidence {
    pub(crate) fn new(identity: Identity) -> Evidence {
        Evidence {
            identity,
            generation: 0,
            failures: BTreeMap::new(),
            boots: BTreeMap::new(),
            baseline: Tally::default(),
            baseline_errors: ErrorSample::default(),
            silent: BTreeMap::new(),
            withdrawn: BTreeMap::new(),
        }
    }

    /// Returns the archive key of a channel's evidence.
    pub fn key(channel: &str) -> String {
        format!("rollouts/{channel}")
    }

    pub fn encode(&self, channel: &str) -> Vec<u8> {
        let mut stored = self.clone();
        stored.boots = stored.boots.into_iter().take(BOOTS_MAX).collect();
        stored.failures = stored.failures.into_iter().take(FAILURES_MAX).collect();
        // Serialising these types into memory cannot fail.
        let bytes =
            postcard::serialize_with_flavor(&(channel, stored), vec![FORMAT]).unwrap_or_default();
        if self.silent.is_empty() && self.withdrawn.is_empty() {
            return bytes;
        }
        let silent = BTreeMap::from_iter(self.silent.iter().take(FAILURES_MAX));
        postcard::serialize_with_flavor(&(silent, &self.withdrawn), bytes).unwrap_or_default()
    }

    /// Reads the stored form, skipping the fields of later releases.
    ///
    /// # Errors
    /// The record has another format, or belongs to another channel.
    pub fn decode(channel: &str, bytes: &[u8]) -> Result<Evidence, String> {
        match decode::take_from_bytes::<(u8, &str, Evidence)>(bytes) {
            Ok(((FORMAT, of, evidence), mut rest)) if of == channel => {
                let (silent, withdrawn) = take_or_default(&mut rest);
                Ok(Evidence { silent, withdrawn, ..evidence })
            }
            _ => Err(format!("not a record of format {FORMAT} for {channel}")),
        }
    }

    /// Records that a node has failed. Its first reason stands, except that harm replaces an absence.
    pub(crate) fn record_failure(&mut self, node: NodeId, failure: Failure) {
        let known = self.failures.get(&node);
        if known.is_none_or(|known| !known.cause.is_harm() && failure.cause.is_harm()) {
            self.failures.insert(node, failure);
        }
    }

    pub(crate) fn failed_nodes(&self) -> BTreeSet<NodeId> {
        self.failures.keys().copied().collect()
    }

    /// Returns whether some failure is more than an absence.
    pub(crate) fn has_harm(&self) -> bool {
        self.failures.values().any(|failure| failure.cause.is_harm())
    }

    /// Returns whether the failures or the silent canaries differ from `stored`. Unlike totals, they are written at
    /// once.
    pub fn has_failures_since(&self, stored: &Evidence) -> bool {
        self.failures != stored.failures
            || self.silent != stored.silent
            || self.withdrawn != stored.withdrawn
    }

    /// Takes over the withdrawn versions of any `stored` rollout of the channel.
    pub(crate) fn inherit_withdrawn(&mut self, stored: &Evidence) {
        self.withdrawn.extend(&stored.withdrawn);
    }

    /// Records whether losses end the rollout that began at `generation`.
    pub(crate) fn record_withdrawal(&mut self, generation: u64, is_ending: bool) {
        let (version, ..) = self.identity;
        self.withdrawn.remove(&generation);
        self.withdrawn.extend(is_ending.then_some((generation, version)));
        while self.withdrawn.len() > WITHDRAWN_MAX {
            self.withdrawn.pop_first();
        }
    }

    /// Returns whether they have ended another rollout of the version than the one that began at `generation`.
    pub(crate) fn was_withdrawn(&self, generation: u64) -> bool {
        let (version, ..) = self.identity;
        self.withdrawn.iter().any(|(began, earlier)| *began != generation && *earlier == version)
    }

    /// Merges a boot's measurements.
    pub(crate) fn record(&mut self, id: BootId, stats: BootStats) {
        let known = self.boots.entry(id).or_default();
        let games = known.games.merge_max(stats.games);
        *known = BootStats {
            name: stats.name,
            evaluations: known.evaluations.max(stats.evaluations),
            state: if games == stats.games { stats.state } else { known.state },
            adoption: known.adoption.merge(stats.adoption),
            games,
            probe_error: known.probe_error.take().or(stats.probe_error),
        };
    }

    /// Keeps the larger sample of the baseline.
    pub(crate) fn record_baseline(&mut self, games: Tally, errors: ErrorSample) {
        if games.game_ms >= self.baseline.game_ms || games.exits > self.baseline.exits {
            self.baseline = games;
        }
        if errors.attempts() > self.baseline_errors.attempts() {
            self.baseline_errors = errors;
        }
    }

    /// Merges a stored copy.
    pub(crate) fn merge(&mut self, stored: Evidence) {
        self.failures.extend(stored.failures);
        stored.boots.into_iter().for_each(|(id, stats)| self.record(id, stats));
        self.record_baseline(stored.baseline, stored.baseline_errors);
    }

    /// Drops the boots of departed nodes beyond the limit.
    pub(crate) fn trim(&mut self, is_known: impl Fn(&NodeId) -> bool) {
        let mut departed = 0..BOOTS_MAX;
        self.boots.retain(|(node, _), _| is_known(node) || departed.next().is_some());
    }

    /// Returns whether any game has run the new version.
    pub(crate) fn is_adopted(&self) -> bool {
        self.boots.values().any(|stats| stats.adoption == Adoption::Loaded)
    }

    /// Returns a node's boots, oldest first.
    pub(crate) fn boots_of(&self, node: NodeId) -> impl DoubleEndedIterator<Item = &BootStats> {
        self.boots.range((node, 0)..=(node, u64::MAX)).map(|(_, stats)| stats)
    }

    /// Returns whether a node had servers when its agent stopped, and none has reported since.
    pub(crate) fn has_lost_servers(&self, node: NodeId) -> bool {
        let has_seen = |one: &BootStats| one.state != GameState::Absent || one.games.game_ms > 0;
        let latest = self.boots_of(node).rev().enumerate().find(|(_, one)| has_seen(one));
        latest.is_some_and(|(restarts, one)| restarts > 0 && one.state != GameState::Absent)
    }

    /// Returns the boots of the nodes that have not failed.
    pub(crate) fn passing(&self) -> impl Iterator<Item = (NodeId, &BootStats)> {
        let all = self.boots.iter().map(|((node, _), stats)| (*node, stats));
        all.filter(|(node, _)| !self.failures.contains_key(node))
    }

    /// Returns the successful evaluations in a step, on the nodes that have not failed.
    pub(crate) fn evaluations(&self, step: u8) -> u64 {
        let counts = self.passing().map(|(_, stats)| stats.evaluations);
        counts.filter(|(of, _)| *of == step).map(|(_, count)| u64::from(count)).sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn evidence() -> Evidence {
        let stats = |evaluations| BootStats {
            name: "match".into(),
            evaluations,
            games: Tally { game_ms: 301, silent_ms: 302, exits: 1, stalls: 0 },
            state: GameState::Missing,
            adoption: Adoption::Loaded,
            probe_error: Some("refused".into()),
        };
        let boots = [(1, 1, (2, 60)), (1, 2, (2, 50)), (2, 1, (1, 7)), (3, 1, (2, 9))];
        Evidence {
            identity: (Digest([1; 32]), Digest([2; 32]), 303),
            generation: 304,
            failures: [(NodeId([3; 16]), Failure::fault("game-3", "slow"))].into(),
            boots: boots
                .map(|(node, boot, count)| ((NodeId([node; 16]), boot), stats(count)))
                .into(),
            baseline: Tally { game_ms: 305, silent_ms: 306, exits: 307, stalls: 308 },
            baseline_errors: crate::golden::error_sample(),
            silent: BTreeMap::new(),
            withdrawn: BTreeMap::new(),
        }
    }

    #[test]
    fn format_1_is_stable_and_bound_to_its_channel() {
        let bytes = crate::golden::golden("evidence.bin", &evidence().encode("hunt/prod"));
        assert_eq!(Evidence::decode("hunt/prod", &bytes), Ok(evidence()));
        assert!(Evidence::decode("hunt/beta", &bytes).is_err());
    }

    #[test]
    fn silent_canaries_and_withdrawn_versions_follow_format_1() {
        let canary = Canary {
            name: "pod-4".into(),
            boot: 309,
            freezes_count: 310,
            is_ephemeral: true,
            step: 2,
        };
        let mut first = Evidence { silent: [(NodeId([4; 16]), canary)].into(), ..evidence() };
        first.record_withdrawal(300, true);
        assert!(!first.was_withdrawn(300));
        let bytes = crate::golden::golden("evidence-silent.bin", &first.encode("hunt/prod"));
        assert!(bytes.starts_with(&evidence().encode("hunt/prod")));
        assert_eq!(Evidence::decode("hunt/prod", &bytes).as_ref(), Ok(&first));

        for (version, expected) in [(1, true), (9, false)] {
            let mut second = Evidence::new((Digest([version; 32]), Digest([2; 32]), 7));
            second.inherit_withdrawn(&first);
            assert_eq!(second.was_withdrawn(400), expected);
        }
    }

    #[test]
    fn merge_is_idempotent() {
        let mut merged = Evidence::new(evidence().identity);
        merged.merge(evidence());
        merged.merge(evidence());
        assert_eq!((merged.evaluations(2), merged.failures.len()), (110, 1));
    }

    #[test]
    fn servers_are_expected_across_a_restart_of_the_agent() {
        let (mut evidence, node) = (evidence(), NodeId([1; 16]));
        let mut is_lost = |boot, state| {
            evidence.record((node, boot), BootStats { state, ..BootStats::default() });
            evidence.has_lost_servers(node)
        };
        assert!(is_lost(3, GameState::Absent) && is_lost(4, GameState::Absent));
        assert!(!is_lost(4, GameState::Running));
    }
}
