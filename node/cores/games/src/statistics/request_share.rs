//! Decides whether the share of failed requests is above a limit, or is back below it.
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

use cairn_types::requests::Requests;

use super::log_likelihood_ratio;

/// Minimum number of failures in a rise. Fewer may come from a manual test. The value is a guess, and the same as for
/// failed evaluations.
const FAILURES_MIN: u64 = 5;
/// The log-likelihood ratio that begins or ends a rise: odds of about 1,000 to 1. These are the odds that confirm
/// crashes; the error rates are above.
const EVIDENCE: f64 = 7.0;
/// Fewer requests on the baseline say nothing about it. Even ten without a failure give an upper bound of 30%. The
/// value is a guess.
const BASELINE_MIN: u64 = 10;

/// Returns an upper confidence bound of the true share, unless there are too few requests.
///
/// It adds two standard deviations of a Poisson count, and 3 for the case of no failures (the rule of three).
pub(crate) fn upper_share(requests: Requests) -> Option<f64> {
    let failed = requests.failed as f64;
    (requests.ended() >= BASELINE_MIN)
        .then(|| (failed + 3.0 + 2.0 * failed.sqrt()) / requests.ended() as f64)
}

/// Returns whether the share of failures is clearly above `limit`.
pub(crate) fn exceeds(requests: Requests, limit: f64) -> bool {
    let share = requests.failed_share();
    requests.failed >= FAILURES_MIN && share > limit && log_odds(requests, limit, share) >= EVIDENCE
}

/// Returns whether the share of failures is clearly back at `limit`, after it had risen to `risen_share`.
pub(crate) fn has_recovered(requests: Requests, limit: f64, risen_share: f64) -> bool {
    log_odds(requests, limit, limit.midpoint(risen_share)) <= -EVIDENCE
}

/// Returns the log-likelihood ratio of the share `high` against the share `low`.
fn log_odds(requests: Requests, low: f64, high: f64) -> f64 {
    // A limit may be 0, or above 1, where the logarithms are not finite.
    let [low, high] = [low, high].map(|share| share.clamp(1e-6, 1.0 - 1e-6));
    log_likelihood_ratio(requests.failed, requests.finished, high, low)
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
            let with = |failed| Requests { begun, finished: begun - failed, failed };
            let least = (0..begun).find(|failed| exceeds(with(*failed), limit)).unwrap();
            let [same, tripled] =
                [limit, 3.0 * limit].map(|share| tail_percent(least, begun, share));
            format!("{least} {same:.3}% {tripled:.1}%")
        });
        assert_eq!(rows, ["7 0.007% 3.1%", "24 0.011% 88.9%", "138 0.008% 100.0%"]);
    }
}
