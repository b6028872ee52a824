//! Decides whether chance explains a number of crashes in a row.
//!
//! # Model
//!
//! Each run crashes independently, with the baseline's share, which is taken to be exact. So `n` given runs all crash
//! with that share to the power of `n`.
//!
//! # Error rates
//!
//! In the model, one streak is a false alarm with a chance below [`CHANCE_MAX`]. Nothing corrects for the number of
//! streaks. A baseline without crashes makes every streak improbable, however small that baseline is, so the caller also
//! requires a minimum length. A unit test asserts the shortest improbable streaks:
//!
//! | crashes on the baseline | 0 | 2% | 30% | 50% |
//! |---|--:|--:|--:|--:|
//! | crashes in a row | 1 | 3 | 10 | 17 |
//!
//! # Callers
//!
//! `Streak::is_finding` in [`crashes`](crate::judgements::crashes), which raises `crash_rate`. The test fails no step.

/// A streak that is likelier than this on the baseline is no finding. It is low because every crash may begin a
/// streak. The value is a guess.
const CHANCE_MAX: f64 = 1e-5;

/// Returns whether so many crashes in a row are improbable, if `usual_share` of all runs crash.
pub(crate) fn is_improbable(crashed: u64, usual_share: f64) -> bool {
    usual_share.powf(crashed as f64) < CHANCE_MAX
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_shortest_improbable_streaks_are_as_documented() {
        let shortest = |share| (1..100).find(|crashed| is_improbable(*crashed, share));
        assert_eq!([0.0, 0.02, 0.3, 0.5].map(shortest), [1, 3, 10, 17].map(Some));
    }
}
