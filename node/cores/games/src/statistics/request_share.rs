//! Decides whether the share of bad requests, which failed, were abandoned or were slow, is above a limit, or is back below it.
//!
//! # Model
//!
//! Requests fail independently. The limit is the allowed share plus an [upper bound](upper_share) of the baseline's.
//! [`exceeds`] is a likelihood-ratio test of the observed share against that limit. [`has_recovered`] tests the limit
//! against a share halfway to that of the rise.
//!
//! Real failures come in bursts, so the model overstates the evidence. That is why a rise at first only holds a step.
//!
//! # Error rates
//!
//! These are exact binomial tails for one call of [`exceeds`]. A unit test asserts them.
//!
//! | requests | limit | least failures that exceed it | chance of that at the limit | at three times the limit |
//! |--:|--:|--:|--:|--:|
//! | 100 | 1% | 7 | 0.007% | 3.1% |
//! | 1,000 | 1% | 24 | 0.011% | 88.9% |
//! | 1,000 | 10% | 138 | 0.008% | 100.0% |
//!
//! The caller repeats the test as reports arrive, which raises both chances. The rates of [`has_recovered`] are not
//! measured.
//!
//! # Callers
//!
//! [`RequestGate`](crate::RequestGate), to begin, confirm and end a rise, and to choose the canaries that fail.
//! [`recent_requests`](crate::recent_requests), to find where a host's behaviour last changed.

use std::ops::AddAssign;

use super::log_likelihood_ratio;

/// Minimum number of failures in a rise. Fewer may come from a manual test. The value is a guess, and the same as for
/// failed evaluations.
const FAILURES_MIN: u64 = 5;
/// The log-likelihood ratio that begins or ends a rise: odds of about 1,000 to 1. These are the odds that confirm
/// crashes; the error rates are above.
const EVIDENCE: f64 = 7.0;
/// Fewer requests on the baseline say nothing about it. Even ten without a failure give an upper bound of 30%. The
/// value is a guess.
pub(crate) const BASELINE_MIN: u64 = 10;

/// Requests with and without a symptom.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Sample {
    pub(crate) bad: u64,
    pub(crate) total: u64,
}

impl Sample {
    /// Games are not trusted, so `bad` may exceed `total`.
    pub(crate) fn new(bad: u64, total: u64) -> Sample {
        Sample { bad: bad.min(total), total }
    }

    /// Returns 0 without any request.
    pub(crate) fn share(self) -> f64 {
        self.bad as f64 / self.total.max(1) as f64
    }
}

impl AddAssign for Sample {
    fn add_assign(&mut self, other: Sample) {
        *self =
            Sample::new(self.bad.saturating_add(other.bad), self.total.saturating_add(other.total));
    }
}

/// Returns an upper confidence bound of the true share, unless there are too few requests.
///
/// It adds two standard deviations of a Poisson count, and 3 for the case of no failures (the rule of three).
pub(crate) fn upper_share(requests: Sample) -> Option<f64> {
    let failed = requests.bad as f64;
    (requests.total >= BASELINE_MIN)
        .then(|| (failed + 3.0 + 2.0 * failed.sqrt()) / requests.total as f64)
}

/// Returns whether the share of failures is clearly above `limit`.
pub(crate) fn exceeds(requests: Sample, limit: f64) -> bool {
    let share = requests.share();
    requests.bad >= FAILURES_MIN && share > limit && log_odds(requests, limit, share) >= EVIDENCE
}

/// Returns whether the share of failures is clearly back at `limit`, after it had risen to `risen_share`.
pub(crate) fn has_recovered(requests: Sample, limit: f64, risen_share: f64) -> bool {
    log_odds(requests, limit, limit.midpoint(risen_share)) <= -EVIDENCE
}

/// Returns whether the share of failures is clearly below that of `earlier` requests.
pub(crate) fn is_below(requests: Sample, earlier: Sample) -> bool {
    // Two more successes keep a few failures in a row from being taken as certain.
    let (share, high) = (requests.share(), earlier.bad as f64 / (earlier.total as f64 + 2.0));
    earlier.bad >= FAILURES_MIN && share < high && log_odds(requests, share, high) <= -EVIDENCE
}

/// Returns the log-likelihood ratio of the share `high` against the share `low`.
fn log_odds(requests: Sample, low: f64, high: f64) -> f64 {
    // A limit may be 0, or above 1, where the logarithms are not finite.
    let [low, high] = [low, high].map(|share| share.clamp(1e-6, 1.0 - 1e-6));
    log_likelihood_ratio(requests.bad, requests.total - requests.bad, high, low)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the chance that at least `failed` of `count` requests fail at this `share`, in percent.
    fn tail_percent(failed: u64, count: u64, share: f64) -> f64 {
        let (mut below, mut term) = (0.0, (1.0 - share).powf(count as f64));
        for known in 0..failed {
            below += term;
            term *= (count - known) as f64 / (known + 1) as f64 * share / (1.0 - share);
        }
        100.0 * (1.0 - below)
    }

    #[test]
    fn the_error_rates_are_as_documented() {
        let rows = [(100, 0.01), (1_000, 0.01), (1_000, 0.1)].map(|(begun, limit)| {
            let with = |failed| Sample::new(failed, begun);
            let least = (0..begun).find(|failed| exceeds(with(*failed), limit)).unwrap();
            let [same, tripled] =
                [limit, 3.0 * limit].map(|share| tail_percent(least, begun, share));
            format!("{least} {same:.3}% {tripled:.1}%")
        });
        assert_eq!(rows, ["7 0.007% 3.1%", "24 0.011% 88.9%", "138 0.008% 100.0%"]);
    }
}
