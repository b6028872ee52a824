//! Compares the health of the canaries' games with the baseline's.
//!
//! There are two baselines: the baseline version's whole history, and its nodes during the rollout. The
//! second covers an outage that hits every version at once. Behavior that resembles either does not fail a
//! gate.

use std::collections::{BTreeMap, BTreeSet};

use cairn_gossip::NodeId;

use super::evidence::{Evidence, Incident};
use crate::games::{Adoption, Comparison, GameState, Tally};

/// The games on the baseline version.
#[derive(Debug, Default)]
pub(super) struct Baselines {
    pub(super) history: Tally,
    pub(super) concurrent: Tally,
    /// The history of each node with far more exits than the rest. Both totals exclude these nodes, so that a
    /// broken host cannot mask crashes on other canaries.
    pub(super) outliers: BTreeMap<NodeId, Tally>,
}

/// The result of a rollout's game gates.
#[derive(Debug)]
pub(super) struct GateResult {
    /// Name and reason of each canary that fails.
    pub(super) failures: BTreeMap<NodeId, (String, String)>,
    /// The outliers that are no worse than before.
    exempt: BTreeSet<NodeId>,
    /// The remaining canaries, taken together, resemble the baseline in these respects.
    usual_exits: bool,
    usual_stalls: bool,
    usual_silence: bool,
    /// Games on the baseline end without an orderly exit too.
    has_baseline_exits: bool,
    is_adopted: bool,
}

impl GateResult {
    /// The result while the game gates are disabled.
    pub(super) const IGNORED: GateResult = GateResult {
        failures: BTreeMap::new(),
        exempt: BTreeSet::new(),
        usual_exits: true,
        usual_stalls: true,
        usual_silence: true,
        has_baseline_exits: true,
        is_adopted: true,
    };

    /// `silent_now` is the fraction of live canaries whose games are making no progress. The totals would
    /// barely show a hang of all canaries near the end of a long bake.
    pub(super) fn new(evidence: &Evidence, baselines: &Baselines, silent_now: f64) -> GateResult {
        let Baselines { history, concurrent, ref outliers } = *baselines;
        let compare = |tally: Tally| match concurrent.exits {
            0 => tally.compare_exits(history),
            _ => tally.compare_exits(history).min(tally.compare_exits(concurrent)),
        };
        let mut nodes = BTreeMap::<NodeId, Tally>::new();
        for (node, stats) in evidence.passing() {
            let tally = nodes.entry(node).or_default();
            *tally = *tally + stats.games;
        }
        let is_as_before = |node: &NodeId, tally: &mut Tally| {
            outliers.get(node).is_some_and(|own| tally.compare_exits(*own) == Comparison::Similar)
        };
        let exempt: BTreeSet<NodeId> =
            nodes.extract_if(.., is_as_before).map(|one| one.0).collect();
        let mut reasons = BTreeMap::new();
        for (node, tally) in nodes.extract_if(.., |_, one| compare(*one) == Comparison::CrashLoop) {
            let exits = tally.exits;
            reasons.insert(node, format!("its game crashed {exits} times (gate.crashed)"));
        }
        // A pod that is not restarted crashes only once, so the loop shows only in the sum.
        let pool: Tally = nodes.values().copied().sum();
        let comparison = compare(pool);
        for (node, stats) in evidence.passing().filter(|(_, stats)| stats.games.exits > 0) {
            let stays_down =
                [history, concurrent].iter().all(|one| stats.games.has_longer_outages(*one));
            let reason = match &stats.probe_error {
                _ if exempt.contains(&node) => continue,
                Some(error) if stays_down || comparison >= Comparison::MuchHigher => {
                    format!("its health probe failed: {error} (gate.probe)")
                }
                _ if comparison == Comparison::CrashLoop => {
                    format!("its game crashed, {} times on all canaries (gate.crashed)", pool.exits)
                }
                _ => continue,
            };
            reasons.entry(node).or_insert(reason);
            nodes.remove(&node);
        }
        let pool: Tally = nodes.into_values().sum();
        let with_name =
            |(node, reason)| Some((node, (evidence.boots_of(node).next()?.name.clone(), reason)));
        GateResult {
            failures: reasons.into_iter().filter_map(with_name).collect(),
            exempt,
            usual_exits: compare(pool) == Comparison::Similar,
            has_baseline_exits: history.exits > 0 || concurrent.exits > 0,
            is_adopted: evidence.is_adopted(),
            usual_stalls: pool.has_similar_stalls(history) || pool.has_similar_stalls(concurrent),
            usual_silence: [history, concurrent]
                .iter()
                .any(|one| pool.has_similar_silence(*one) && one.allows_silence(silent_now)),
        }
    }

    /// Describes an incident, if it restarts the bake time.
    pub(super) fn restart_cause(&self, node: NodeId, incident: Incident) -> Option<&'static str> {
        match incident {
            Incident::Exit | Incident::Stall if self.exempt.contains(&node) => None,
            Incident::Exit => (!self.usual_exits).then_some("a game crashed"),
            Incident::Stall => {
                (!self.usual_stalls && !self.usual_silence).then_some("a game stopped responding")
            }
            Incident::AgentCrash => Some("the agent crashed"),
        }
    }

    /// Returns the reason why a live canary blocks the step.
    pub(super) fn block_reason(&self, evidence: &Evidence, node: NodeId) -> Option<&'static str> {
        let boots = evidence.boots_of(node).rev().enumerate();
        let mut with_games =
            boots.filter(|(_, stats)| stats.has_seen_game() || stats.state == GameState::Missing);
        let (restarts, stats) = with_games.next()?;
        match stats.state {
            _ if self.exempt.contains(&node) => None,
            GameState::Missing if stats.games.exits > 0 && !self.usual_exits => {
                Some("a game crashed and has not restarted")
            }
            GameState::Missing if !self.has_baseline_exits => {
                Some("a game has not restarted since an earlier rollback")
            }
            GameState::Silent if !self.usual_silence => Some("a game has stopped making progress"),
            GameState::Running if restarts > 0 => {
                Some("no game has reported since the agent restarted")
            }
            GameState::Running if stats.adoption == Adoption::Pending && !self.is_adopted => {
                Some("no game has loaded the version")
            }
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use cairn_merkle::Digest;

    use super::super::evidence::BootStats;
    use super::*;

    const CLEAN: Tally = Tally { game_ms: 86_400_000, silent_ms: 0, exits: 0, stalls: 0 };

    /// Returns one canary for each count of exits, whose game ran for ten seconds.
    fn canaries(exits: &[u64]) -> Evidence {
        let mut evidence = Evidence::new((Digest([1; 32]), Digest([2; 32]), 0));
        for (index, &exits) in (0..).zip(exits) {
            let state = if exits > 0 { GameState::Missing } else { GameState::Running };
            let stats = BootStats {
                games: Tally { game_ms: 10_000, exits, ..CLEAN },
                state,
                ..BootStats::default()
            };
            evidence.boots.insert((NodeId([index; 16]), 1), stats);
        }
        evidence
    }

    fn evaluate(evidence: &Evidence, [history, concurrent]: [Tally; 2], silent: f64) -> GateResult {
        GateResult::new(
            evidence,
            &Baselines { history, concurrent, ..Baselines::default() },
            silent,
        )
    }

    fn silent_canary(games: Tally, probe_error: Option<String>) -> Evidence {
        let mut evidence = canaries(&[]);
        let stats =
            BootStats { games, probe_error, state: GameState::Silent, ..BootStats::default() };
        evidence.boots.insert((NodeId([0; 16]), 1), stats);
        evidence
    }

    #[test]
    fn step_is_blocked_until_one_canary_loads_new_version() {
        let holds = |adoptions: [Adoption; 2]| {
            let mut evidence = canaries(&[0, 0]);
            evidence
                .boots
                .values_mut()
                .zip(adoptions)
                .for_each(|(stats, one)| stats.adoption = one);
            evaluate(&evidence, [CLEAN; 2], 0.0).block_reason(&evidence, NodeId([0; 16])).is_some()
        };
        assert!(holds([Adoption::Pending, Adoption::Unknown]));
        assert!(!holds([Adoption::Pending, Adoption::Loaded]) && !holds([Adoption::Unknown; 2]));
    }

    #[test]
    fn broken_host_does_not_mask_crashes_on_other_canaries() {
        let broken = Tally { game_ms: 200_000, exits: 100, ..CLEAN };
        assert!(broken.is_outlier_of(CLEAN + broken) && !broken.is_outlier_of(broken + broken));
        let outliers = [(NodeId([0; 16]), broken)].into();
        let baselines = Baselines { history: CLEAN, concurrent: CLEAN, outliers };
        let failures = GateResult::new(&canaries(&[5, 5]), &baselines, 0.0).failures;
        assert_eq!(Vec::from_iter(failures.into_keys()), [NodeId([1; 16])]);
    }

    #[test]
    fn occasional_silence_on_the_baseline_does_not_excuse_a_late_hang_of_all_canaries() {
        let usual = Tally { game_ms: 300_000, silent_ms: 30_000, ..CLEAN };
        let evidence = silent_canary(usual, None);
        let holds =
            |share| evaluate(&evidence, [usual; 2], share).block_reason(&evidence, NodeId([0; 16]));
        assert!(holds(1.0).is_some() && holds(0.1).is_none());
    }

    #[test]
    fn an_earlier_short_outage_does_not_excuse_a_server_that_stays_down() {
        let outage = |silent_ms| Tally { game_ms: 600_000, silent_ms, exits: 1, stalls: 1 };
        let failed = |ms| {
            let evidence = silent_canary(outage(ms), Some("refused".into()));
            evaluate(&evidence, [outage(20_000); 2], 1.0).failures.len()
        };
        assert_eq!([failed(30_000), failed(120_000)], [0, 1]);
    }

    #[test]
    fn a_crash_loop_fails_on_one_node_or_across_pods() {
        let failed = |exits: &[u64]| evaluate(&canaries(exits), [CLEAN; 2], 0.0).failures.len();
        assert_eq!([failed(&[1, 1]), failed(&[3, 1]), failed(&[1, 1, 0, 1])], [0, 1, 3]);
    }

    #[test]
    fn an_outage_that_also_hits_the_baseline_is_excused() {
        let (evidence, outage) = (canaries(&[5]), Tally { game_ms: 30_000, exits: 12, ..CLEAN });
        let result = evaluate(&evidence, [CLEAN + outage, outage], 0.0);
        assert!(result.failures.is_empty());
        assert_eq!(result.block_reason(&evidence, NodeId([0; 16])), None);
    }

    #[test]
    fn a_missing_game_holds_the_step_across_a_restart_of_the_agent() {
        let (mut evidence, node) = (canaries(&[1]), NodeId([0; 16]));
        let mut hold = |state| {
            evidence.boots.insert((node, 2), BootStats { state, ..BootStats::default() });
            evaluate(&evidence, [CLEAN; 2], 0.0).block_reason(&evidence, node)
        };
        assert_eq!(hold(GameState::Absent), Some("a game crashed and has not restarted"));
        assert_eq!(hold(GameState::Running), None);
        assert_eq!(
            hold(GameState::Missing),
            Some("a game has not restarted since an earlier rollback")
        );
    }
}
