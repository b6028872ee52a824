//! Identifiers of writers and events: nodes, boots, stream incarnations, streams and dots (event ids).
//!
//! A node's id is the first half of the BLAKE3 digest of its public key. Links, statuses and views are
//! keyed by (id, boot number), never by address, so names, proxies and new addresses change nothing.
//!
//! A node on a copied state directory takes a new key when it connects to a peer with its own id, or finds
//! events of its own boot that it never wrote. It remembers its former ids, because their idempotency keys
//! still apply.

use std::fmt;
use std::str::FromStr;

use cairn_merkle::Digest;
use serde::{Deserialize, Serialize};

/// A string that is not the text form of an identifier.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("`{text}` is not {expected}")]
pub struct ParseIdError {
    /// The input, truncated to 80 characters.
    pub text: String,
    pub expected: &'static str,
}

impl ParseIdError {
    fn new(text: &str, expected: &'static str) -> Self {
        ParseIdError { text: text.chars().take(80).collect(), expected }
    }
}

macro_rules! id16 {
    ($(#[$doc:meta])* $name:ident, $expected:literal) => {
        $(#[$doc])*
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
        pub struct $name(pub [u8; 16]);

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, "{:x}", base16ct::HexDisplay(&self.0))
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, "{:x}", base16ct::HexDisplay(&self.0[..4]))
            }
        }

        impl FromStr for $name {
            type Err = ParseIdError;

            fn from_str(text: &str) -> Result<Self, ParseIdError> {
                hex16(text).map($name).ok_or_else(|| ParseIdError::new(text, $expected))
            }
        }
    };
}

id16!(
    /// A node: the first 16 bytes of the BLAKE3 digest of the ed25519 key in its state directory.
    ///
    /// The id is self-certifying: possession of the key proves it, without a registry. Events carry their
    /// origin's id, so streams need no access list.
    NodeId,
    "a node id: 32 hexadecimal digits"
);

id16!(
    /// Identifies a fleet: the nodes whose changes one coordinator orders. Fleets may share their keys.
    FleetId,
    "a fleet id: 32 hexadecimal digits"
);

impl NodeId {
    pub fn of_key(public_key: &[u8; 32]) -> NodeId {
        let mut bytes = [0; 16];
        bytes.copy_from_slice(&Digest::of(public_key).0[..16]);
        NodeId(bytes)
    }
}

/// One boot of a node.
///
/// Links, statuses and views are keyed by peer, never by address. A node remains the same peer when its
/// address changes, and becomes a new peer when it restarts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Peer {
    pub node: NodeId,
    /// Generated at each start: see [`boot`].
    pub boot: u64,
}

impl fmt::Display for Peer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.node)
    }
}

/// Builds a boot number from the state directory's start count and a random nonce.
///
/// Later starts of one directory compare higher. The nonce distinguishes copies of a directory, including a
/// restored backup. The earliest builds used the plain count, from 1, which sorts below all of these numbers.
pub fn boot(starts: u32, nonce: u32) -> u64 {
    (u64::from(starts) << 32) | u64::from(nonce)
}

/// Extracts the start count, which includes that start, from a boot number.
pub fn starts(boot: u64) -> u32 {
    u32::try_from(boot >> 32).unwrap_or(u32::MAX)
}

/// The boots of this node, other than the running one, that peers have named. They reveal a restored disk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct KnownBoots {
    /// The latest boot whose status a peer has.
    pub reported: Option<u64>,
    /// The latest boot of which a peer had events that this node's log lacked.
    pub with_lost_events: Option<u64>,
    /// Whether the node has its join point, and has compared its log with a peer's. That peer has named its boots.
    pub is_compared: bool,
}

/// A stream incarnation: the epoch in which it began, and the boot of its node.
///
/// A node begins an incarnation with its first batch after a restart or a new epoch. Sequence numbers lost to
/// unsynced writes or a restored disk are therefore never reused, and old state can expire by epoch.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize)]
pub struct Incarnation {
    /// Epoch of the cluster; 0 before the first was signed.
    pub epoch: u32,
    /// [`Peer::boot`] of the publishing node.
    pub boot: u64,
}

impl fmt::Display for Incarnation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.epoch {
            0 => write!(f, "{}", self.boot),
            epoch => write!(f, "{epoch}.{}", self.boot),
        }
    }
}

impl fmt::Debug for Incarnation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// One incarnation of a publisher. Its events have contiguous sequence numbers from 1.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Stream {
    /// The publishing node.
    pub origin: NodeId,
    pub incarnation: Incarnation,
}

impl fmt::Display for Stream {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.origin, self.incarnation)
    }
}

impl fmt::Debug for Stream {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}-{}", self.origin, self.incarnation)
    }
}

/// The permanent, cluster-wide identity of an event. Text form: `origin-incarnation-seq`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Dot {
    pub stream: Stream,
    /// Sequence number within the stream, from 1.
    pub seq: u64,
}

impl fmt::Display for Dot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.stream, self.seq)
    }
}

impl fmt::Debug for Dot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}-{}", self.stream, self.seq)
    }
}

impl FromStr for Dot {
    type Err = ParseIdError;

    fn from_str(text: &str) -> Result<Self, ParseIdError> {
        let parse = || {
            let mut parts = text.split('-');
            let origin = NodeId(hex16(parts.next()?)?);
            let incarnation = parts.next()?;
            let (epoch, boot) = incarnation.split_once('.').unwrap_or(("0", incarnation));
            let incarnation = Incarnation { epoch: epoch.parse().ok()?, boot: boot.parse().ok()? };
            let seq = parts.next()?.parse().ok().filter(|&seq| seq > 0)?;
            let dot = Dot { stream: Stream { origin, incarnation }, seq };
            parts.next().is_none().then_some(dot)
        };
        parse().ok_or_else(|| ParseIdError::new(text, "an event id: origin-incarnation-sequence"))
    }
}

fn hex16(text: &str) -> Option<[u8; 16]> {
    let mut bytes = [0; 16];
    (base16ct::mixed::decode(text, &mut bytes).ok()?.len() == 16).then_some(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dots_have_one_text_form() {
        let origin = NodeId([0xab; 16]);
        let text = "ab".repeat(16);
        for (incarnation, expected) in [
            // The form that the initial 0.1.0 build issued.
            (Incarnation { epoch: 0, boot: 7 }, format!("{text}-7-42")),
            (Incarnation { epoch: 3, boot: boot(2, 1) }, format!("{text}-3.8589934593-42")),
        ] {
            let dot = Dot { stream: Stream { origin, incarnation }, seq: 42 };
            assert_eq!(dot.to_string(), expected);
            assert_eq!(expected.parse(), Ok(dot));
        }
        let zeros = "0".repeat(32);
        for invalid in ["", "1-2-3", &format!("{zeros}-1-0"), &format!("{zeros}-1-2-3"), "é"] {
            assert!(invalid.parse::<Dot>().is_err(), "{invalid}");
        }
        assert!("zz".repeat(16).parse::<NodeId>().is_err());
    }

    #[test]
    fn later_start_has_higher_boot_for_any_nonce() {
        assert!(boot(2, 0) > boot(1, u32::MAX));
        assert!(boot(1, 0) > u64::from(u32::MAX));
        assert_eq!(starts(boot(2, u32::MAX)), 2);
    }
}
