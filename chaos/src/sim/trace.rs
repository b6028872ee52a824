//! The trace of a run as a hash (I18), and optionally as text.

use cairn_gossip::Time;

use super::rng::mix;

/// A running hash of all simulation events.
#[derive(Debug)]
pub(crate) struct Trace {
    hash: u64,
    verbose: bool,
}

impl Trace {
    pub(crate) fn new(seed: u64, verbose: bool) -> Trace {
        Trace { hash: mix(seed), verbose }
    }

    /// Hashes one event: its time, kind, location and a summary of its content.
    pub(crate) fn fold(&mut self, at: Time, kind: u64, location: u64, content: u64) {
        let word = at.0 ^ kind.rotate_left(56) ^ location.rotate_left(40) ^ content.rotate_left(17);
        self.hash = mix(self.hash ^ word);
    }

    /// Prints a line in verbose mode. Otherwise `message` is not evaluated.
    pub(crate) fn log(&self, at: Time, message: impl FnOnce() -> String) {
        if self.verbose {
            let micros = at.0 / 1_000;
            eprintln!("{:>6}.{:06} {}", micros / 1_000_000, micros % 1_000_000, message());
        }
    }

    pub(crate) fn hash(&self) -> u64 {
        self.hash
    }
}

/// A fast hash of some bytes (FNV-1a over words).
pub(crate) fn hash_bytes(bytes: &[u8]) -> u64 {
    let (words, rest) = bytes.as_chunks::<8>();
    let mut hash = 0xcbf2_9ce4_8422_2325 ^ bytes.len() as u64;
    for word in words {
        hash = (hash ^ u64::from_le_bytes(*word)).wrapping_mul(0x0100_0000_01b3);
    }
    for byte in rest {
        hash = (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3);
    }
    mix(hash)
}
