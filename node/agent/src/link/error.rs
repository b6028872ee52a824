//! Link errors.

use std::net::SocketAddr;
use std::time::Duration;

use cairn_control::archive::identity::{self, FleetMismatch};
use cairn_gossip::{Address, FrameError, NodeId};
use cairn_merkle::Digest;
use cairn_trust::tls::HandshakeError;
use thiserror::Error;

/// A link ended, or never began. What was queued on it is lost; anti-entropy brings it again.
#[derive(Debug, Error)]
pub enum LinkError {
    /// The other side does not belong here, or is no agent.
    #[error(transparent)]
    Handshake(#[from] HandshakeError),
    /// The other side sent what is not a frame.
    #[error(transparent)]
    Frame(#[from] FrameError),
    /// It did not begin with a hello.
    #[error("handshake failed: the peer's first frame is not a hello")]
    NoHello,
    /// It belongs to another cluster.
    #[error(
        "the peer belongs to cluster {}, but this node belongs to cluster {}",
        actual.short(),
        expected.short()
    )]
    OtherCluster {
        /// Its cluster.
        actual: Digest,
        /// Ours.
        expected: Digest,
    },
    /// It belongs to another fleet.
    #[error("the peer {0}")]
    OtherFleet(#[from] FleetMismatch),
    /// This controller does not know its fleet yet.
    #[error("this controller has not read its fleet's id from etcd yet")]
    Unidentified,
    /// No protocol is spoken by both.
    #[error(
        "no common protocol version: the peer supports {min} to {max}, this node {own_min} to \
         {own_max}"
    )]
    OtherProtocol {
        /// Its oldest.
        min: u16,
        /// Its newest.
        max: u16,
        /// Our oldest.
        own_min: u16,
        /// Our newest.
        own_max: u16,
    },
    /// It named a key that it does not own.
    #[error("peer authentication failed: invalid handshake signature for node {node}")]
    Forged {
        /// Whose key it named.
        node: NodeId,
    },
    /// What proved it is no longer accepted.
    #[error("the peer's certificate is no longer trusted")]
    Expired,
    /// It reads more slowly than it is told things.
    #[error("the peer reads too slowly: {queued_bytes} bytes queued, limit {bytes_max}")]
    Slow {
        /// Bytes waiting.
        queued_bytes: usize,
        /// Bytes allowed to wait.
        bytes_max: usize,
    },
    /// Something took too long.
    #[error("the peer took longer than {limit:?} to {what}")]
    Timeout {
        /// The action that timed out, such as `complete the handshake` or `finish a frame`.
        what: &'static str,
        /// The limit.
        limit: Duration,
    },
    /// There are as many links as there may be.
    #[error("link limit of {max} reached")]
    TooMany {
        /// The limit.
        max: usize,
    },
    /// Nothing more was to be said on it.
    #[error("the connection is no longer needed")]
    Unneeded,
    /// The other side closed it.
    #[error("connection closed by the peer")]
    Closed,
    /// The name of where to dial stands for no address.
    #[error("{addr} does not resolve to any address")]
    NoAddress {
        /// What was to be dialled.
        addr: Address,
    },
    /// Without a secret of the cluster a node speaks on its own machine only.
    #[error("{addr} is on another host, and this node has no cluster.key")]
    NoSecret {
        /// What was to be dialled.
        addr: SocketAddr,
    },
    /// A system call failed.
    #[error("cannot {what}: {source}")]
    Io {
        /// The attempted action, as a verb.
        what: &'static str,
        /// Why.
        #[source]
        source: std::io::Error,
    },
}

impl LinkError {
    /// What kind of rule the other side broke; `None` when it was the network or its patience.
    pub fn fault(&self) -> Option<&'static str> {
        match self {
            LinkError::Handshake(HandshakeError::Broken(_)) => None,
            LinkError::Handshake(_) => Some("handshake"),
            LinkError::Frame(_) => Some("frame"),
            LinkError::NoHello | LinkError::Forged { .. } => Some("hello"),
            LinkError::OtherCluster { .. } => Some("cluster"),
            LinkError::OtherFleet(_) => Some("fleet"),
            LinkError::OtherProtocol { .. } => Some("protocol"),
            LinkError::Timeout { what: "complete the handshake" | "finish a frame", .. } => {
                Some("slow")
            }
            LinkError::TooMany { .. } => Some("limit"),
            _ => None,
        }
    }

    /// What to do now.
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
            LinkError::OtherProtocol { .. } => Some("upgrade the older of the two agents"),
            LinkError::NoAddress { .. } => {
                Some("check the host name and this host's DNS configuration")
            }
            LinkError::NoSecret { .. } => Some("copy cluster.key from another host of the cluster"),
            _ => None,
        }
    }
}
