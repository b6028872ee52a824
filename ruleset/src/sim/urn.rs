//! Expectations over weighted draws without replacement, in polynomial time.
//!
//! Summing over the subsets that may have been drawn takes exponential time. Instead, let each entry
//! arrive after an exponentially distributed time whose rate is its weight: entries then arrive in the order
//! of draws without replacement, but independently of each other. At a given time, the number of earlier
//! arrivals has a generating polynomial with one factor per entry, and an entry is drawn if that number is
//! below the roll's draws. One integral over time remains. In logarithmic time its integrand is smooth and
//! vanishes at both ends, so the trapezoidal rule converges exponentially, to the rounding error of `f64`.

/// The spacing of the quadrature nodes in log time: half the width of the narrowest peak (64 entries).
const SPACING: f64 = 1.0 / 16.0;
/// The tails that are left out have a probability of e⁻⁴⁰.
const TAIL: f64 = 40.0;
/// Number of multiplications that count as one step toward [`super::odds::STEPS_MAX`].
const PRODUCTS_PER_STEP: usize = 128;

/// An eligible weighted entry, as a ball in the urn model.
pub(super) struct Ball {
    /// The entry's share of the total weight, above 0.
    pub(super) share: f64,
    /// The amount that is counted when the entry is drawn.
    pub(super) gain: f64,
    /// The factor that drawing the entry applies to the gains of all later draws.
    pub(super) later_gain_factor: f64,
}

/// Returns the expected total gain of `min` to `max` draws, or of all balls if there are fewer.
pub(super) fn expectation(balls: &[Ball], (min, max): (u32, u32)) -> f64 {
    let ranks = balls.len().min(max as usize);
    // The probability that the roll draws again after `rank` draws.
    let continues =
        |rank: u32| (f64::from(max - rank) / f64::from(max.saturating_sub(min) + 1)).min(1.0);
    let mut sum = 0.0;
    // `terms[k]` is the probability of `k` earlier arrivals, and the matching gain density at this time.
    let mut terms = vec![(0.0, 0.0); ranks];
    for node in 0..node_count(balls) {
        let time = (node as f64 * SPACING - TAIL).exp();
        for (rank, term) in terms.iter_mut().enumerate() {
            *term = (f64::from(rank == 0), 0.0);
        }
        for ball in balls {
            let rate = ball.share * time;
            let waiting = (-rate).exp();
            let (earlier, now) =
                (-(-rate).exp_m1() * ball.later_gain_factor, rate * waiting * ball.gain);
            let mut below = (0.0, 0.0);
            for term in &mut terms {
                let probability = term.0 * waiting + below.0 * earlier;
                let density = term.1 * waiting + below.1 * earlier + term.0 * now;
                below = std::mem::replace(term, (probability, density));
            }
        }
        sum += terms.iter().zip(0..).map(|(term, rank)| term.1 * continues(rank)).sum::<f64>();
    }
    sum * SPACING
}

/// Returns the cost of [`expectation`] for at most `max` draws. The exponentials count as 16 products.
pub(super) fn steps(balls: &[Ball], max: u32) -> usize {
    node_count(balls) * balls.len() * (balls.len().min(max as usize) + 16) / PRODUCTS_PER_STEP
}

/// Number of quadrature nodes that cover the arrival of the rarest ball with a gain: at most 1,100.
fn node_count(balls: &[Ball]) -> usize {
    let shares = balls.iter().filter(|ball| ball.gain > 0.0).map(|ball| ball.share);
    shares.reduce(f64::min).map_or(0, |rarest| ((TAIL + (TAIL / rarest).ln()) / SPACING) as usize)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Computes the expectation by enumerating every order of draws.
    fn enumerated(balls: &[&Ball], draws: u32) -> f64 {
        let total: f64 = balls.iter().map(|ball| ball.share).sum();
        let first = |at| {
            let mut rest = balls.to_vec();
            let ball = rest.remove(at);
            ball.share / total * (ball.gain + ball.later_gain_factor * enumerated(&rest, draws - 1))
        };
        if draws == 0 { 0.0 } else { (0..balls.len()).map(first).sum() }
    }

    proptest! {
        #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

        #[test]
        fn the_integral_equals_enumeration(
            drawn in prop::collection::vec((0..18, 0_u8..3, 0_u8..3), 1..7),
            min in 0_u32..5,
            more in 0_u32..4,
        ) {
            let total: f64 = drawn.iter().map(|ball| 3_f64.powi(ball.0)).sum();
            let ball = |&(power, gain, later): &(i32, u8, u8)| Ball {
                share: 3_f64.powi(power) / total,
                gain: gain.into(),
                later_gain_factor: f64::from(later) / 2.0,
            };
            let balls: Vec<Ball> = drawn.iter().map(ball).collect();
            let all: Vec<&Ball> = balls.iter().collect();
            let sum: f64 = (min..=min + more).map(|draws| enumerated(&all, draws)).sum();
            let expected = sum / f64::from(more + 1);
            let actual = expectation(&balls, (min, min + more));
            prop_assert!((actual - expected).abs() <= expected * 1e-12, "{actual} {expected}");
        }
    }

    #[test]
    fn the_largest_tables_keep_their_precision() {
        for ratio in [1.0_f64, 1.01, 1.35] {
            let total: f64 = (0..64).map(|at| ratio.powi(at)).sum();
            let ball =
                |at| Ball { share: ratio.powi(at) / total, gain: 1.0, later_gain_factor: 1.0 };
            let balls: Vec<Ball> = (0..64).map(ball).collect();
            for draws in [1, 32, 50, 63, 64] {
                let error = expectation(&balls, (draws, draws)) / f64::from(draws) - 1.0;
                assert!(error.abs() < 1e-13, "{ratio} {draws}: {error}");
            }
        }
    }
}
