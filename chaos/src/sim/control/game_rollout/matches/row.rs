//! The table of scenarios with realistic games, and their seeds.

use std::ops::Range;

/// The seeds that cycle through the scenarios with realistic games, on hosts and in pods.
pub const MATCH_SEEDS: Range<u64> = 3_000_000..4_000_000;
/// This many consecutive [`MATCH_SEEDS`] cover every scenario.
pub const MATCH_SCENARIOS_COUNT: u64 = ROWS.len() as u64 * 2;
/// The seeds that count how the first step of a harmless version ends. No ending is a violation.
pub const HARMLESS_SAMPLE_SEEDS: Range<u64> = 4_000_000..5_000_000;
/// As [`HARMLESS_SAMPLE_SEEDS`], for a version that crashes 30% of the matches.
pub const HARMFUL_SAMPLE_SEEDS: Range<u64> = 5_000_000..6_000_000;

/// As [`MATCH_SEEDS`], with one step and only 0, 1 or 5 ended runs on the baseline, by turns.
pub const YOUNG_FLEET_SEEDS: Range<u64> = 6_000_000..7_000_000;
const BASELINE_ENDINGS: usize = 40;

/// The fleet's games on every version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Workload {
    /// Each process plays one match and closes the SDK.
    Closing,
    /// Each process plays one match and exits with 0, without closing the SDK.
    Unclosed,
    /// Servers tick without players until they are allocated. Some are never allocated.
    Warm,
    /// Another program, which never ends, runs beside the matches.
    Lobby,
    /// Servers never end.
    Persistent,
    /// Servers declare that they play matches, and wait for players, who come only in a [`Incident::Rush`].
    Reserve,
}

/// The crashes that only the new version causes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Harm {
    /// 30% of the matches crash, at any point.
    SomeMatches,
    AtAllocation,
    /// Every match crashes after 4 s.
    Early,
    /// Every match crashes after four fifths of its length.
    Late,
    /// Every server fails after 3 s, cleans up and exits with 1.
    SlowCleanup,
}

/// An event during the first step, which has nothing to do with the version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Incident {
    /// A signal ends every running match.
    Deploy,
    /// As `Deploy`, one host after another.
    RollingDeploy,
    /// All matches crash for a while, whatever their version.
    Outage,
    /// One canary's games close and are not replaced. Then its machine vanishes.
    Drain,
    /// Each of the canaries' servers is allocated once, one after another. Their replacements stay idle.
    Rush,
}

const ROWS: [(Workload, Option<Harm>, Option<Incident>); 17] = [
    (Workload::Closing, None, None),
    (Workload::Unclosed, None, None),
    (Workload::Warm, None, None),
    (Workload::Lobby, None, None),
    (Workload::Closing, None, Some(Incident::Deploy)),
    (Workload::Closing, None, Some(Incident::RollingDeploy)),
    (Workload::Closing, None, Some(Incident::Outage)),
    (Workload::Closing, None, Some(Incident::Drain)),
    (Workload::Closing, Some(Harm::SomeMatches), None),
    (Workload::Unclosed, Some(Harm::SomeMatches), None),
    (Workload::Warm, Some(Harm::AtAllocation), None),
    (Workload::Lobby, Some(Harm::Early), None),
    (Workload::Lobby, Some(Harm::Late), None),
    (Workload::Closing, Some(Harm::SlowCleanup), None),
    (Workload::Persistent, Some(Harm::SlowCleanup), None),
    (Workload::Reserve, None, Some(Incident::Rush)),
    (Workload::Reserve, Some(Harm::AtAllocation), Some(Incident::Rush)),
];

#[derive(Clone, Copy, Debug)]
pub(super) struct Row {
    pub(super) workload: Workload,
    pub(super) harm: Option<Harm>,
    pub(super) incident: Option<Incident>,
    pub(super) has_pods: bool,
    /// The number of runs that end before the rollout.
    pub(super) baseline_endings: usize,
    /// Whether the ending is counted instead of judged.
    pub(super) is_sample: bool,
}

impl Row {
    pub(super) fn of(seed: u64) -> Option<Row> {
        if YOUNG_FLEET_SEEDS.contains(&seed) {
            let index = seed - YOUNG_FLEET_SEEDS.start;
            let baseline_endings = [0, 1, 5][(index / MATCH_SCENARIOS_COUNT % 3) as usize];
            return Some(Row { baseline_endings, ..Row::of(MATCH_SEEDS.start + index)? });
        }
        if MATCH_SEEDS.contains(&seed) {
            let index = (seed - MATCH_SEEDS.start) as usize;
            let (workload, harm, incident) = ROWS[index / 2 % ROWS.len()];
            return Some(Row {
                workload,
                harm,
                incident,
                has_pods: index % 2 == 1,
                baseline_endings: BASELINE_ENDINGS,
                is_sample: false,
            });
        }
        let harm = HARMFUL_SAMPLE_SEEDS.contains(&seed).then_some(Harm::SomeMatches);
        let is_sample = harm.is_some() || HARMLESS_SAMPLE_SEEDS.contains(&seed);
        let workload = Workload::Closing;
        is_sample.then_some(Row {
            workload,
            harm,
            incident: None,
            has_pods: false,
            baseline_endings: BASELINE_ENDINGS,
            is_sample,
        })
    }

    pub(super) fn is_young(self) -> bool {
        self.baseline_endings < BASELINE_ENDINGS
    }

    pub(super) fn name(self) -> String {
        let harm = self.harm.map_or("Harmless".to_owned(), |harm| format!("{harm:?}"));
        let incident = self.incident.map(|incident| format!(", {incident:?}")).unwrap_or_default();
        let place = if self.has_pods { "pods" } else { "hosts" };
        format!("{harm}, {:?}{incident}, {place}", self.workload)
    }
}

/// Returns the name of a seed's scenario, if it has realistic games.
#[must_use]
pub fn match_scenario(seed: u64) -> Option<String> {
    Row::of(seed).map(Row::name)
}
