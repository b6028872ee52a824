//! Compares a version's error rate with the previous version's, overall and for each trigger.
//!
//! `statistics` in `cairn-games` has the other tests of a canary. This one is here because each node's runtime applies
//! it, and does not depend on that crate.
//!
//! **Model.** Evaluations fail independently. A two-proportion z-test asks whether the version's share of errors
//! exceeds the baseline's by more than the allowed share and `Z_MIN` standard errors. A baseline without errors gets
//! no standard errors, so the allowed share and `ERRORS_MIN` alone decide.
//!
//! **Error rates.** By the normal approximation, one comparison of equal rates fails with a chance of at most 3.2 in
//! 100,000. A unit test repeats the comparison after every 20 of 2,000 evaluations, beside a baseline of 2,000 with
//! 10% errors, and allows 1%. Of 100 versions with 10% errors none fails, and of 100 with 20% all do.
//!
//! **Callers.** A canary compares itself with its own baseline (`gate_metrics` in `cairn-runtime`). If it had little
//! traffic there, the leader compares its sample with the fleet's (`rollout` in `cairn-control`).

use std::collections::BTreeMap;

use cairn_merkle::Digest;
use serde::{Deserialize, Serialize};

use crate::traffic::{Counts, NAMES_MAX, OTHER, total};

/// Minimum number of errors that fails a canary. Fewer may come from a manual test. The value is a guess.
const ERRORS_MIN: f64 = 5.0;
/// A baseline reflects about this many of the latest evaluations, so that it follows a change in traffic. The value
/// is a guess.
const BASELINE_EVALUATIONS: f64 = 100_000.0;
/// The standard errors by which a rate must exceed a baseline that has errors of its own. It is high because the
/// test is repeated throughout a rollout, on every canary.
const Z_MIN: f64 = 4.0;
/// Maximum number of triggers in an [`ErrorSample`], which limits the size of a report. The value is a guess.
const SAMPLED_MAX: usize = 32;

#[derive(Clone, Copy, Debug, Default)]
struct Rate {
    attempts: f64,
    errors: f64,
    /// The part of `errors` that asked for a name which the version lacks.
    missing: f64,
}

impl Rate {
    fn add(&mut self, successes: u64, errors: u64) {
        self.attempts += successes as f64 + errors as f64;
        self.errors += errors as f64;
    }

    fn share(self) -> f64 {
        self.errors / self.attempts.max(1.0)
    }

    /// Runs a two-proportion z-test. A baseline without errors gets no statistical margin.
    fn exceeds(self, baseline: Rate, allowed: f64) -> bool {
        let mut margin = allowed;
        if baseline.errors >= 1.0 {
            let pooled = (self.errors + baseline.errors) / (self.attempts + baseline.attempts);
            let variance =
                pooled * (1.0 - pooled) * (1.0 / self.attempts + 1.0 / baseline.attempts);
            margin += Z_MIN * variance.sqrt();
        }
        self.errors >= ERRORS_MIN && self.share() > baseline.share() + margin
    }
}

/// Evaluations and their errors.
#[derive(Clone, Debug, Default)]
pub struct ErrorRates {
    overall: Rate,
    /// Unknown triggers have no entry: all their evaluations fail, on any version.
    triggers: BTreeMap<String, Rate>,
}

impl ErrorRates {
    pub fn add(&mut self, counts: &Counts) {
        self.overall.add(total(&counts.evaluations), total(&counts.errors));
        self.add_by_name(counts);
    }

    /// Counts a batch per name, but not overall. Reads are so frequent that they would dilute the overall
    /// rate.
    pub fn add_by_name(&mut self, counts: &Counts) {
        let successes = counts.evaluations.iter().map(|(name, count)| (name, *count, 0));
        let errors = counts.errors.iter().map(|(name, count)| (name, 0, *count));
        for (name, successes, errors) in successes.chain(errors).filter(|one| one.0 != OTHER) {
            if self.triggers.len() < NAMES_MAX || self.triggers.contains_key(name) {
                self.triggers.entry(name.clone()).or_default().add(successes, errors);
            }
        }
    }

    /// Marks errors that were counted under `kind` as reads of a name that the version lacks.
    pub fn mark_missing(&mut self, kind: &str, count: u64) {
        if let Some(rate) = self.triggers.get_mut(kind) {
            rate.missing += count as f64;
        }
    }

    /// Returns the rates without those reads, except for the number whose names the version has `removed`. These also
    /// get a rate of their own, so that a baseline's missing names cannot hide them.
    #[must_use]
    pub fn without_missing(&self, removed: u64) -> ErrorRates {
        let mut rates = self.clone();
        let mut own = Rate { errors: removed as f64, ..Rate::default() };
        for rate in rates.triggers.values_mut().filter(|rate| rate.missing > 0.0) {
            let dropped = (std::mem::take(&mut rate.missing) - own.errors).max(0.0);
            rate.attempts -= dropped;
            rate.errors -= dropped;
            own.attempts += rate.attempts;
        }
        rates.triggers.extend((removed > 0).then(|| ("reads of removed flags".to_owned(), own)));
        rates
    }

    /// Scales the counts down to the size of a baseline, so that older evaluations fade.
    pub fn decay(&mut self) {
        for rate in self.triggers.values_mut().chain([&mut self.overall]) {
            let factor = (BASELINE_EVALUATIONS / rate.attempts).min(1.0);
            *rate = Rate {
                attempts: rate.attempts * factor,
                errors: rate.errors * factor,
                missing: rate.missing * factor,
            };
        }
    }

    /// Returns the overall rate, and the highest rates of single triggers.
    pub fn sample(&self) -> ErrorSample {
        let counts = |rate: &Rate| (rate.attempts.round() as u64, rate.errors.round() as u64);
        let mut failing: Vec<_> = self.triggers.iter().filter(|one| one.1.errors >= 1.0).collect();
        failing.sort_by(|a, b| b.1.share().total_cmp(&a.1.share()));
        let triggers = failing.iter().take(SAMPLED_MAX).map(|one| (one.0.clone(), counts(one.1)));
        ErrorSample { overall: counts(&self.overall), triggers: triggers.collect() }
    }

    /// Returns the sum of some samples.
    pub fn pooled<'a>(samples: impl IntoIterator<Item = &'a ErrorSample>) -> ErrorRates {
        let add = |rate: &mut Rate, (attempts, errors): (u64, u64)| {
            rate.add(attempts.saturating_sub(errors), errors);
        };
        let mut pool = ErrorRates::default();
        for sample in samples {
            add(&mut pool.overall, sample.overall);
            for (name, counts) in &sample.triggers {
                add(pool.triggers.entry(name.clone()).or_default(), *counts);
            }
        }
        pool
    }

    /// Describes the first rate that has risen by more than the `allowed` share of its evaluations.
    pub fn regression(&self, baseline: &ErrorRates, allowed: f64) -> Option<String> {
        let describe = |rate: Rate, of: &str| {
            format!("{} of {} evaluations{of} failed", rate.errors, rate.attempts)
        };
        if self.overall.exceeds(baseline.overall, allowed) {
            return Some(describe(self.overall, ""));
        }
        let before = |name: &str| baseline.triggers.get(name).copied().unwrap_or_default();
        let risen = self.triggers.iter().find(|(name, rate)| rate.exceeds(before(name), allowed));
        risen.map(|(name, rate)| describe(*rate, &format!(" of `{name}`")))
    }
}

/// The part of [`ErrorRates`] that nodes exchange, as pairs of attempts and errors.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ErrorSample {
    /// All evaluations.
    pub overall: (u64, u64),
    /// The triggers and reads that have errors, highest rate first.
    pub triggers: Vec<(String, (u64, u64))>,
}

impl ErrorSample {
    pub fn attempts(&self) -> u64 {
        self.triggers.iter().map(|(_, (attempts, _))| *attempts).fold(self.overall.0, u64::max)
    }
}

/// A node's error rates on one channel.
#[derive(Clone, Debug, Default)]
pub struct ErrorCounts {
    /// Since the current generation went live.
    pub current: ErrorSample,
    /// The latest evaluations of the live version and of earlier ones, newest first.
    pub versions: Vec<(Digest, ErrorSample)>,
}

impl ErrorCounts {
    /// Returns the latest evaluations of a version; empty if this node has not served it.
    pub fn of(&self, version: Digest) -> ErrorSample {
        let known = self.versions.iter().find(|(digest, _)| *digest == version);
        known.map(|(_, sample)| sample.clone()).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use rand::{RngExt as _, SeedableRng as _};

    use super::*;

    fn add(rates: &mut ErrorRates, trigger: &str, successes: u64, errors: u64) {
        let [evaluations, errors] =
            [successes, errors].map(|count| [(trigger.into(), count)].into());
        rates.add(&Counts { evaluations, errors, ..Counts::default() });
    }

    fn rates(triggers: &[(&str, u64, u64)]) -> ErrorRates {
        let mut rates = ErrorRates::default();
        triggers
            .iter()
            .for_each(|&(name, successes, errors)| add(&mut rates, name, successes, errors));
        rates
    }

    #[test]
    fn five_new_errors_fail_if_they_exceed_the_allowance() {
        let clean = rates(&[("open", 50, 0)]);
        assert_eq!(rates(&[("open", 0, 4)]).regression(&clean, 0.01), None);
        let five = rates(&[("open", 95, 5)]);
        assert_eq!(five.regression(&clean, 0.01).unwrap(), "5 of 100 evaluations failed");
        assert_eq!(five.regression(&clean, 0.05), None);
        assert!(five.regression(&ErrorRates::default(), 0.01).is_some());
    }

    #[test]
    fn a_rare_trigger_that_breaks_is_not_diluted_but_unknown_ones_are() {
        let before = rates(&[("move", 99_000, 0), ("boss", 40, 0)]);
        let reason = rates(&[("move", 99_000, 0), ("boss", 0, 9)]).regression(&before, 0.01);
        assert_eq!(reason.unwrap(), "9 of 9 evaluations of `boss` failed");
        assert_eq!(rates(&[("move", 99_000, 0), (OTHER, 0, 9)]).regression(&before, 0.01), None);
    }

    #[test]
    fn a_steady_error_rate_passes_and_a_doubled_one_fails() {
        let fails = |seed: u64, share: f64| {
            let mut random = rand::rngs::StdRng::seed_from_u64(seed);
            let mut draw = |rates: &mut ErrorRates, count: u64, share: f64| {
                let errors = (0..count).filter(|_| random.random_bool(share)).count() as u64;
                add(rates, "open", count - errors, errors);
            };
            let (mut before, mut after) = (ErrorRates::default(), ErrorRates::default());
            draw(&mut before, 2_000, 0.1);
            (0..100).any(|_| {
                draw(&mut after, 20, share);
                after.regression(&before, 0.01).is_some()
            })
        };
        assert_eq!((0..100).filter(|seed| fails(*seed, 0.1)).count(), 0);
        assert_eq!((0..100).filter(|seed| fails(*seed, 0.2)).count(), 100);
    }

    #[test]
    fn samples_of_other_nodes_serve_as_a_baseline() {
        let node = rates(&[("move", 9_000, 0), ("open", 960, 40)]).sample();
        let fleet = ErrorRates::pooled([&node, &node]);
        assert_eq!(rates(&[("move", 900, 0), ("open", 95, 5)]).regression(&fleet, 0.01), None);
        assert!(rates(&[("move", 90_000, 0), ("open", 70, 30)]).regression(&fleet, 0.01).is_some());
    }

    #[test]
    fn a_baseline_follows_recent_traffic() {
        let mut before = rates(&[("open", 1_000_000_000, 0)]);
        for _ in 0..50 {
            before.decay();
            add(&mut before, "open", 9_000, 1_000);
        }
        assert_eq!(rates(&[("open", 9_000, 1_000)]).regression(&before, 0.01), None);
    }
}
