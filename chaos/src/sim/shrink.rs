//! Shrinks a fault schedule to the faults that a failure needs.

use std::fmt;
use std::sync::Arc;

use super::schedule::Strike;
use super::{Report, SimConfig, run};
use crate::invariant::Violation;

/// Most runs that are spent on one failure.
const RUNS_MAX: usize = 400;

/// A failure and what is left of its schedule.
#[derive(Clone, Debug)]
pub struct Shrunk {
    /// Which run.
    pub seed: u64,
    /// What breaks with the short schedule, too.
    pub violation: Violation,
    /// What is left, and its places in the whole schedule.
    pub strikes: Vec<(usize, Strike)>,
    /// How long the whole one was.
    pub strikes_before: usize,
}

/// Leaves out what the world did as long as the first promise that `report` says is broken still breaks.
/// `None` when none is. Takes up to some hundred runs.
#[must_use]
pub fn shrink(report: &Report, config: &SimConfig) -> Option<Shrunk> {
    let mut violation = report.violations.first()?.clone();
    let mut runs = 0;
    let mut breaks = |places: &[usize]| {
        runs += 1;
        let config = SimConfig { only: Some(Arc::from(places)), verbose: false, ..config.clone() };
        let mut found = run(report.seed, &config).violations.into_iter();
        let same = found.find(|found| found.invariant == violation.invariant);
        let still_breaks = same.is_some();
        if let Some(same) = same {
            violation = same;
        }
        (still_breaks, runs)
    };
    let mut kept: Vec<usize> = match &config.only {
        Some(only) => only.to_vec(),
        None => (0..report.strikes.len()).collect(),
    };
    let all: Vec<(usize, Strike)> = kept.iter().copied().zip(report.strikes.clone()).collect();
    let mut part = kept.len().div_ceil(2);
    // Ever smaller parts, each tried once: ddmin without its complements.
    'parts: while part > 0 {
        let mut at = 0;
        while at < kept.len() {
            let end = (at + part).min(kept.len());
            let without = [&kept[..at], &kept[end..]].concat();
            let (still_breaks, runs) = breaks(&without);
            match still_breaks {
                true => kept = without,
                false => at = end,
            }
            if runs >= RUNS_MAX {
                break 'parts;
            }
        }
        part = if part == 1 { 0 } else { part.div_ceil(2) };
    }
    let strikes = all.iter().filter(|(place, _)| kept.contains(place)).copied().collect();
    Some(Shrunk { seed: report.seed, violation, strikes, strikes_before: all.len() })
}

impl fmt::Display for Shrunk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Shrunk { seed, violation, strikes, strikes_before } = self;
        writeln!(f, "seed {seed}: {violation}")?;
        writeln!(f, "  {} of {strikes_before} strikes are enough:", strikes.len())?;
        for (_, strike) in strikes {
            writeln!(f, "  {strike}")?;
        }
        let places: Vec<String> = strikes.iter().map(|(place, _)| place.to_string()).collect();
        write!(f, "repeat with: cargo xtask sim --seed {seed} --only {}", places.join(","))
    }
}
