//! Identifiers of writers and events: nodes, runs, stream incarnations, streams and dots.
//!
//! A node's id is the first half of the BLAKE3 digest of its public key. Links, statuses and views are
//! keyed by (id, boot number), never by address, so names, proxies and new addresses change nothing.
//!
//! A node on a copied state directory meets itself, or finds events of its own run that it never wrote, and
//! takes a new key. Its former ids stay on record, because their idempotency keys still apply.

use std::fmt;
use std::str::FromStr;

use cairn_merkle::Digest;
use serde::{Deserialize, Serialize};

/// A string that is not the text form of an identifier.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("`{text}` is not {expected}")]
pub struct ParseIdError {
    /// What was given, cut to 80 characters.
    pub text: String,
    /// The form that was expected.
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
                self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.0[..4].iter().try_for_each(|byte| write!(f, "{byte:02x}"))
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
    /// Self-certifying: whoever can sign with the key is the node, no registry is asked. The
    /// events that it accepts carry its id, so who may write in a stream needs no list.
    NodeId,
    "a node id: 32 hexadecimal digits"
);

id16!(
    /// Identifies a fleet: the nodes whose changes one coordinator orders. Fleets may share their keys.
    FleetId,
    "a fleet id: 32 hexadecimal digits"
);

impl NodeId {
    /// The node that owns `public_key`.
    pub fn of_key(public_key: &[u8; 32]) -> NodeId {
        let mut bytes = [0; 16];
        bytes.copy_from_slice(&Digest::of(public_key).0[..16]);
        NodeId(bytes)
    }
}

/// One run of a node: which node, and which of its starts.
///
/// Links, statuses and views are kept by this and never by an address: a node that moved is the
/// same peer, one that started again is another.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Peer {
    /// Which node.
    pub node: NodeId,
    /// Drawn at each start: see [`boot`].
    pub boot: u64,
}

impl fmt::Display for Peer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.node)
    }
}

/// The boot number of a node's start: how often its directory was started, and chance.
///
/// Later starts of one directory are higher. Chance keeps two copies of a directory apart, and a
/// restored one from what it was before. Releases before the first counted alone, from 1: their
/// numbers are below all of these.
pub fn boot(starts: u32, chance: u32) -> u64 {
    (u64::from(starts) << 32) | u64::from(chance)
}

/// How often the directory had been started, this start included: the other way round.
pub fn starts(boot: u64) -> u32 {
    u32::try_from(boot >> 32).unwrap_or(u32::MAX)
}

/// One life of a stream: the epoch in which it began, and the run of its node.
///
/// A node begins one with its first batch after a start or a new epoch. So a sequence number that
/// was lost with unsynced writes, or with a restored disk, is never given out twice, and what is
/// old enough can be forgotten by its epoch alone.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize)]
pub struct Life {
    /// Epoch of the cluster; 0 before the first was signed.
    pub epoch: u32,
    /// [`Peer::boot`] of the node that wrote it.
    pub boot: u64,
}

impl fmt::Display for Life {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.epoch {
            0 => write!(f, "{}", self.boot),
            epoch => write!(f, "{epoch}.{}", self.boot),
        }
    }
}

impl fmt::Debug for Life {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// One life of a node as a publisher: its events carry contiguous sequence numbers from 1.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Stream {
    /// Who writes it.
    pub origin: NodeId,
    /// Which life.
    pub life: Life,
}

impl fmt::Display for Stream {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.origin, self.life)
    }
}

impl fmt::Debug for Stream {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}-{}", self.origin, self.life)
    }
}

/// The identity of one event, cluster-wide and for ever. Text form: `origin-life-seq`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Dot {
    /// The stream it stands in.
    pub stream: Stream,
    /// Its place there, from 1.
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
            let life = parts.next()?;
            let (epoch, boot) = life.split_once('.').unwrap_or(("0", life));
            let life = Life { epoch: epoch.parse().ok()?, boot: boot.parse().ok()? };
            let seq = parts.next()?.parse().ok().filter(|&seq| seq > 0)?;
            let dot = Dot { stream: Stream { origin, life }, seq };
            parts.next().is_none().then_some(dot)
        };
        parse().ok_or_else(|| ParseIdError::new(text, "an event id: origin-life-sequence"))
    }
}

fn hex16(text: &str) -> Option<[u8; 16]> {
    let text = text.as_bytes();
    if text.len() != 32 {
        return None;
    }
    let mut bytes = [0; 16];
    for (byte, pair) in bytes.iter_mut().zip(text.chunks_exact(2)) {
        let digit = |c: u8| char::from(c).to_digit(16);
        *byte = u8::try_from(digit(pair[0])? * 16 + digit(pair[1])?).ok()?;
    }
    Some(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dots_have_one_text_form() {
        let origin = NodeId([0xab; 16]);
        let text = "ab".repeat(16);
        for (life, written) in [
            // Ids that the first release gave out.
            (Life { epoch: 0, boot: 7 }, format!("{text}-7-42")),
            (Life { epoch: 3, boot: boot(2, 1) }, format!("{text}-3.8589934593-42")),
        ] {
            let dot = Dot { stream: Stream { origin, life }, seq: 42 };
            assert_eq!(dot.to_string(), written);
            assert_eq!(written.parse(), Ok(dot));
        }
        let zeros = "0".repeat(32);
        for wrong in ["", "1-2-3", &format!("{zeros}-1-0"), &format!("{zeros}-1-2-3"), "é"] {
            assert!(wrong.parse::<Dot>().is_err(), "{wrong}");
        }
        assert!("zz".repeat(16).parse::<NodeId>().is_err());
    }

    #[test]
    fn a_later_start_is_higher_whatever_chance_says() {
        assert!(boot(2, 0) > boot(1, u32::MAX));
        assert!(boot(1, 0) > u64::from(u32::MAX));
        assert_eq!(starts(boot(2, u32::MAX)), 2);
    }
}
