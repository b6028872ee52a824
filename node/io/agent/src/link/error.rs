//! Link errors.

use std::net::SocketAddr;
use std::time::Duration;

use cairn_control::archive::identity::{self, FleetMismatch};
use cairn_gossip::{Address, FrameError, NodeId};
use cairn_merkle::Digest;
use cairn_trust::tls::HandshakeError;
use thiserror::Error;

/// The reason a link closed or failed to open. Queued frames are lost until anti-entropy repairs them.
#[derive(Debug, Error)]
pub enum LinkError {
    /// The TLS handshake failed: the remote end is not a cluster member, or not an agent.
    #[error(transparent)]
    Handshake(#[from] HandshakeError),
    /// The peer sent a malformed frame.
    #[error(transparent)]
    Frame(#[from] FrameError),
    #[error("handshake failed: the peer's first frame is not a hello")]
    NoHello,
    #[error(
        "the peer belongs to cluster {}, but this node belongs to cluster {}",
        actual.short(),
        expected.short()
    )]
    OtherCluster { actual: Digest, expected: Digest },
    #[error("the peer {0}")]
    OtherFleet(#[from] FleetMismatch),
    #[error("this controller has not read its fleet's id from etcd yet")]
    Unidentified,
    #[error("the agent {name} runs Cairn 0.7 or earlier")]
    TooOld { name: String },
    #[error(
        "no common protocol version: the peer supports {min} to {max}, this node {own_min} to \
         {own_max}"
    )]
    OtherProtocol { min: u16, max: u16, own_min: u16, own_max: u16 },
    /// The peer claimed a key that it does not own.
    #[error("peer authentication failed: invalid handshake signature for node {node}")]
    Forged { node: NodeId },
    #[error("the peer's certificate is no longer trusted")]
    Expired,
    /// The peer's send queue overflowed.
    #[error("the peer reads too slowly: {queued_bytes} bytes queued, limit {bytes_max}")]
    Slow { queued_bytes: usize, bytes_max: usize },
    #[error("the peer took longer than {limit:?} to {action}")]
    Timeout {
        /// The action that timed out, such as `complete the handshake` or `finish a frame`.
        action: &'static str,
        limit: Duration,
    },
    #[error("link limit of {max} reached")]
    TooMany { max: usize },
    #[error("the connection is no longer needed")]
    Unneeded,
    #[error("connection closed by the peer")]
    Closed,
    #[error("{addr} does not resolve to any address")]
    NoAddress { addr: Address },
    /// Without a cluster secret, a node communicates over loopback only.
    #[error("{addr} is on another host, and this node has no cluster.key")]
    NoSecret { addr: SocketAddr },
    /// A system call failed.
    #[error("cannot {action}: {source}")]
    Io {
        /// The attempted action, as a verb.
        action: &'static str,
        #[source]
        source: std::io::Error,
    },
}

impl LinkError {
    /// Returns the category of the peer's protocol violation, or `None` for network errors and idle timeouts.
    pub fn fault(&self) -> Option<&'static str> {
        match self {
            LinkError::Handshake(HandshakeError::Broken(_)) => None,
            LinkError::Handshake(_) => Some("handshake"),
            LinkError::Frame(_) => Some("frame"),
            LinkError::NoHello | LinkError::Forged { .. } => Some("hello"),
            LinkError::OtherCluster { .. } => Some("cluster"),
            LinkError::OtherFleet(_) => Some("fleet"),
            LinkError::TooOld { .. } | LinkError::OtherProtocol { .. } => Some("protocol"),
            LinkError::Timeout { action: "complete the handshake" | "finish a frame", .. } => {
                Some("slow")
            }
            LinkError::TooMany { .. } => Some("limit"),
            _ => None,
        }
    }

    pub fn hint(&self) -> Option<&'static str> {
        match self {
            LinkError::Handshake(error) => Some(error.hint()),
            LinkError::Frame(error) => Some(error.hint()),
            LinkError::NoHello | LinkError::Forged { .. } => {
                Some("the peer is not a Cairn agent, or is faulty")
            }
            LinkError::OtherCluster { .. } => {
                Some("check the seed addresses, and that both agents have the same root.pub")
            }
            LinkError::OtherFleet(_) => Some(identity::FIX),
            LinkError::TooOld { .. } => {
                Some("upgrade that agent to 0.11 first, and then to this release")
            }
            LinkError::OtherProtocol { .. } => Some("upgrade the older of the two agents"),
            LinkError::NoAddress { .. } => {
                Some("check the host name and this host's DNS configuration")
            }
            LinkError::NoSecret { .. } => Some("copy cluster.key from another host of the cluster"),
            _ => None,
        }
    }
}
