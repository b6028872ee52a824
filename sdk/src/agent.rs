//! The heartbeat file through which an agent reports its liveness to the games on its machine.
//!
//! `STATE/live/agent` holds four little-endian words, rewritten in place every [`BEAT`]: the agent's run
//! id, its heartbeat count, the staleness of its state, and a checksum over the three. Agents of release
//! 0.1 do not write it.

use std::path::{Path, PathBuf};
use std::time::Duration;

/// Interval between two heartbeats of a running agent.
pub const BEAT: Duration = Duration::from_secs(5);
/// Time without a heartbeat after which an agent is considered down.
pub const SILENCE_MAX: Duration = Duration::from_secs(15);
/// Size of the heartbeat file.
pub const BEAT_BYTES: usize = 32;

/// Seed of the checksum, which detects torn writes. It is nonzero so that an all-zero file is invalid.
const CHECKSUM_SEED: u64 = 0x6169_726e_2062_6561;

/// The contents of the heartbeat file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Beat {
    /// Run id; changes each time the agent starts.
    pub run: u64,
    /// Heartbeats since the agent started.
    pub count: u64,
    /// Milliseconds since the coordinator or a peer last confirmed the desired state.
    pub stale_ms: u64,
}

impl Beat {
    /// Encodes the heartbeat.
    #[must_use]
    pub fn encode(&self) -> [u8; BEAT_BYTES] {
        let words = [self.run, self.count, self.stale_ms, self.checksum()];
        let mut bytes = [0; BEAT_BYTES];
        for (target, word) in bytes.as_chunks_mut().0.iter_mut().zip(words) {
            *target = word.to_le_bytes();
        }
        bytes
    }

    /// Decodes a heartbeat; `None` if the bytes are invalid.
    #[must_use]
    pub fn decode(bytes: &[u8]) -> Option<Beat> {
        let mut words = bytes.as_chunks().0.iter().copied();
        let mut word = || words.next().map(u64::from_le_bytes);
        let beat = Beat { run: word()?, count: word()?, stale_ms: word()? };
        (word()? == beat.checksum() && bytes.len() == BEAT_BYTES).then_some(beat)
    }

    fn checksum(&self) -> u64 {
        CHECKSUM_SEED ^ self.run ^ self.count.rotate_left(21) ^ self.stale_ms.rotate_left(42)
    }
}

/// `STATE/live/agent`.
#[must_use]
pub fn beat_path(state: &Path) -> PathBuf {
    state.join("live").join("agent")
}

/// Liveness of the local agent, as seen by a game.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Agent {
    /// No agent has run yet.
    #[default]
    Unknown,
    /// The agent is running.
    Running {
        /// Run id; changes each time the agent starts.
        run: u64,
        /// Time since the coordinator or a peer last confirmed the desired state.
        stale: Duration,
    },
    /// No heartbeat for [`SILENCE_MAX`] or longer. The last activated version stays live.
    Gone {
        /// The run id in the last heartbeat.
        run: u64,
        /// Upper bound on the staleness of the rules.
        stale: Duration,
    },
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn golden_heartbeat_decodes_and_corruption_is_rejected() {
        let beat = Beat { run: 0x0102_0304_0506_0708, count: 3, stale_ms: 1_500 };
        let bytes = beat.encode();
        let golden = *b"\x08\x07\x06\x05\x04\x03\x02\x01\x03\0\0\0\0\0\0\0\xdc\x05\0\0\0\0\0\0";
        assert_eq!(bytes[..24], golden);
        assert_eq!(Beat::decode(&bytes), Some(beat));
        for at in 0..BEAT_BYTES {
            let mut torn = bytes;
            torn[at] ^= 1;
            assert_eq!(Beat::decode(&torn), None, "{at}");
            assert_eq!(Beat::decode(&bytes[..at]), None);
        }
        assert_eq!(Beat::decode(&[0; BEAT_BYTES]), None);
        assert_eq!(Beat::decode(&[0; BEAT_BYTES + 8]), None);
    }
}
