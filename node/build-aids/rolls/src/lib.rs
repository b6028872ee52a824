//! The inner loop of `cairn sim`.
//!
//! A generic function is compiled in the crate that instantiates it. Doing that here lets the
//! profiles optimise this loop for speed without optimising the whole command line.
//!
//! This crate is internal to Cairn: its API can change in any release.

use std::ops::Range;

use cairn_ruleset::image::Image;
use cairn_ruleset::loot::LootError;
use cairn_ruleset::sim::{self, Plan, Tally};
use cairn_sdk::ImageBytes;

/// Runs [`sim::players`] on an image. If a roll fails, the tally holds the preceding rolls.
#[inline(never)]
pub fn players(
    image: &Image<ImageBytes>,
    plan: &Plan,
    players: Range<u64>,
    tally: &mut Tally,
) -> Result<(), LootError> {
    sim::players(image, plan, players, tally)
}
