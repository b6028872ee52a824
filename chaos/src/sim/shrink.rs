//! Shrinks a fault schedule to the faults that a failure needs.

use std::fmt;
use std::sync::Arc;

use super::schedule::InjectedFault;
use super::{Report, SimConfig, run};
use crate::invariant::Violation;

/// Maximum number of runs spent on shrinking one failure.
const RUNS_MAX: usize = 400;

/// A failure with its minimized schedule.
#[derive(Clone, Debug)]
pub struct Shrunk {
    pub seed: u64,
    /// The violation that the minimized schedule reproduces.
    pub violation: Violation,
    /// The remaining faults, with their indexes in the full schedule.
    pub injections: Vec<(usize, InjectedFault)>,
    pub original_len: usize,
}

/// Removes faults from the schedule as long as the first violated invariant of `report` still fails. Returns
/// `None` if there is no violation. Takes up to a few hundred runs.
#[must_use]
pub fn shrink(report: &Report, config: &SimConfig) -> Option<Shrunk> {
    let mut violation = report.violations.first()?.clone();
    let mut runs = 0;
    let mut reproduces = |indexes: &[usize]| {
        runs += 1;
        let config = SimConfig { only: Some(Arc::from(indexes)), verbose: false, ..config.clone() };
        let mut found = run(report.seed, &config).violations.into_iter();
        let same = found.find(|found| found.invariant == violation.invariant);
        let still_fails = same.is_some();
        if let Some(same) = same {
            violation = same;
        }
        (still_fails, runs)
    };
    let mut kept: Vec<usize> = match &config.only {
        Some(only) => only.to_vec(),
        None => (0..report.injections.len()).collect(),
    };
    let all: Vec<(usize, InjectedFault)> =
        kept.iter().copied().zip(report.injections.clone()).collect();
    let mut chunk_len = kept.len().div_ceil(2);
    // Try removing ever smaller chunks, each once: a simplified ddmin.
    'parts: while chunk_len > 0 {
        let mut at = 0;
        while at < kept.len() {
            let end = (at + chunk_len).min(kept.len());
            let without = [&kept[..at], &kept[end..]].concat();
            let (still_fails, runs) = reproduces(&without);
            match still_fails {
                true => kept = without,
                false => at = end,
            }
            if runs >= RUNS_MAX {
                break 'parts;
            }
        }
        chunk_len = if chunk_len == 1 { 0 } else { chunk_len.div_ceil(2) };
    }
    let injections = all.iter().filter(|(index, _)| kept.contains(index)).copied().collect();
    Some(Shrunk { seed: report.seed, violation, injections, original_len: all.len() })
}

impl fmt::Display for Shrunk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Shrunk { seed, violation, injections, original_len } = self;
        writeln!(f, "seed {seed}: {violation}")?;
        writeln!(f, "  {} of {original_len} faults reproduce it:", injections.len())?;
        for (_, injection) in injections {
            writeln!(f, "  {injection}")?;
        }
        let indexes: Vec<String> = injections.iter().map(|(index, _)| index.to_string()).collect();
        write!(f, "repeat with: cargo xtask sim --seed {seed} --only '{}'", indexes.join(","))
    }
}
