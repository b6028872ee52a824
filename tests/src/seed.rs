//! The seed of a real-process test: random for each run, printed, and overridable.

use anyhow::{Context, Result};

/// Returns `CAIRN_TEST_SEED` or a random seed, and prints it for reproducing a failure.
///
/// The seed determines which connections are cut, but not the timing of real processes.
pub fn seed() -> Result<u64> {
    let seed = match std::env::var("CAIRN_TEST_SEED") {
        Ok(text) => text.parse().with_context(|| format!("CAIRN_TEST_SEED is {text:?}"))?,
        Err(_) => rand::random(),
    };
    eprintln!("CAIRN_TEST_SEED={seed}");
    Ok(seed)
}
