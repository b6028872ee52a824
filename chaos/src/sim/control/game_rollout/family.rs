//! The names of the scenarios that only a range of seeds selects.

use std::ops::Range;

use super::{
    DEFERRAL_SEEDS, HARMFUL_SAMPLE_SEEDS, HARMLESS_SAMPLE_SEEDS, LATE_CRASH_SEEDS, LOST_HOST_SEEDS,
    MATCH_SEEDS, PARTITION_SEEDS, YOUNG_FLEET_SEEDS,
};

/// Related scenarios with games, through which consecutive seeds cycle.
#[derive(Debug)]
pub struct Family {
    /// The value of `sim --family`.
    pub name: &'static str,
    pub seeds: Range<u64>,
    pub description: &'static str,
}

/// Every family. `xtask/src/search.rs` draws each by its name.
pub static FAMILIES: [Family; 8] = [
    Family {
        name: "deferrals",
        seeds: DEFERRAL_SEEDS,
        description: "pending, pinned and edited canaries",
    },
    Family {
        name: "late-crashes",
        seeds: LATE_CRASH_SEEDS,
        description: "matches without an orderly exit crash in their second half",
    },
    Family {
        name: "matches",
        seeds: MATCH_SEEDS,
        description: "matches of varying length, with partial harm and deploys",
    },
    Family {
        name: "harmless-sample",
        seeds: HARMLESS_SAMPLE_SEEDS,
        description: "counts how a step with about ten matches ends",
    },
    Family {
        name: "harmful-sample",
        seeds: HARMFUL_SAMPLE_SEEDS,
        description: "the same, for a version that crashes 30% of them",
    },
    Family {
        name: "young-fleets",
        seeds: YOUNG_FLEET_SEEDS,
        description: "matches in a single step, after at most five on the baseline",
    },
    Family {
        name: "partitions",
        seeds: PARTITION_SEEDS,
        description: "a healthy version meets a network outage",
    },
    Family {
        name: "lost-hosts",
        seeds: LOST_HOST_SEEDS,
        description: "the version takes its canary hosts down",
    },
];
