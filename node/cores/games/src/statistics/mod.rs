//! The statistical tests that compare a version with its baseline.
//!
//! **Asks:** can chance explain this difference?
//!
//! **Reads:** counts, and nothing about nodes or steps. The callers decide what an answer means for a rollout.
//!
//! | module | compares | test | can fail a canary |
//! |---|---|---|---|
//! | [`crash_share`] | crashed runs among those that ended | sequential probability ratio | yes |
//! | [`crash_streak`] | crashes in a row | the exact chance of the streak | no |
//! | [`incident_rate`] | endings or hangs per server time | Poisson tail bound | yes |
//! | [`request_share`] | failed, abandoned or slow requests among those that ended | likelihood ratio | yes |
//! | [`cairn_types::error_rate`] | failed evaluations among all | two-proportion z-test | yes |
//!
//! The last is in another crate because each node's runtime applies it, and does not depend on this one.
//!
//! Each header has the test's model, its error rates and its callers. The rates hold for the model, in which events are
//! independent. The simulation's scoreboard shows what the gates do among deploys and outages.
//!
//! Three tests compare shares, but none can replace another. Runs are few, so `crash_share` keeps its evidence and
//! waits for more. Requests are many and fail in bursts, so `request_share` judges each period anew. Evaluations
//! have a large sample on both sides, and `error_rate` allows for the variance of both.

pub(crate) mod crash_share;
pub(crate) mod crash_streak;
pub(crate) mod incident_rate;
pub(crate) mod request_share;

/// Returns the logarithm of the odds that the share of bad outcomes is `high` rather than `low`, given these counts.
fn log_likelihood_ratio(bad: u64, good: u64, high: f64, low: f64) -> f64 {
    // If every outcome is bad, `high` may be 1, and zero times the logarithm of zero is not a number.
    let term = |count: u64, ratio: f64| if count == 0 { 0.0 } else { count as f64 * ratio.ln() };
    term(bad, high / low) + term(good, (1.0 - high) / (1.0 - low))
}
