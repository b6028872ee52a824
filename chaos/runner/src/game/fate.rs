//! The random properties of one run of a game, drawn before it starts.

use std::ops::RangeInclusive;
use std::time::Duration;

use rand::RngExt as _;
use rand::rngs::StdRng;
use serde::{Deserialize, Serialize};

use super::{Game, Kind};

const MATCH_MS: RangeInclusive<u64> = 16_000..=24_000;
const VARIED_MATCH_MS: RangeInclusive<u64> = 3_000..=30_000;
const ABANDONED_MATCH_MS: RangeInclusive<u64> = 1_000..=3_000;
const ABANDONED_PERCENT: u32 = 10;
const WARM_MS: RangeInclusive<u64> = 2_000..=40_000;

#[derive(Clone, Copy, Debug, Default, Deserialize, Serialize)]
pub(crate) struct Fate {
    /// The time until a warm server is allocated.
    pub(crate) idles: Duration,
    /// The time for which it then plays, unless it is a server.
    pub(crate) lasts: Option<Duration>,
    /// Whether it then crashes, whatever the version.
    pub(crate) crashes: bool,
    /// From 0 to 99. A version harms the run if its share is higher.
    pub(crate) luck: u8,
}

impl Fate {
    pub(crate) fn draw(game: Game, rng: &mut StdRng) -> Fate {
        let lasts = match game.kind {
            Kind::Server => None,
            Kind::Job => Some(Duration::ZERO),
            Kind::Match if !game.varied => Some(length(MATCH_MS, rng)),
            Kind::Match if rng.random_ratio(ABANDONED_PERCENT, 100) => {
                Some(length(ABANDONED_MATCH_MS, rng))
            }
            Kind::Match => Some(length(VARIED_MATCH_MS, rng)),
        };
        let crashes = rng.random_ratio(game.crashes.into(), 100);
        let played = if crashes { rng.random() } else { 1.0 };
        Fate {
            idles: if game.warm { length(WARM_MS, rng) } else { Duration::ZERO },
            lasts: lasts.map(|lasts| lasts.mul_f64(played)),
            crashes,
            luck: rng.random_range(0..100),
        }
    }
}

/// Draws from a log-uniform distribution, so that short times are the most common.
fn length(ms: RangeInclusive<u64>, rng: &mut StdRng) -> Duration {
    let ratio = *ms.end() as f64 / *ms.start() as f64;
    Duration::from_millis(*ms.start()).mul_f64(ratio.powf(rng.random()))
}
