//! The link handshake: TLS, then a hello frame from each side.
//!
//! The certificate proves cluster membership, and the node's key proves which member it is. Each side's
//! hello signs the TLS connection in a different way, so it cannot be relayed or reflected.

use std::sync::Arc;
use std::time::Duration;

use cairn_control::archive::identity::{self, FleetMismatch, Pin};
use cairn_gossip::frame::{PROTOCOL_MAX, PROTOCOL_MIN};
use cairn_gossip::{Address, Body, FleetId, Frame, Hello, Peer};
use cairn_merkle::Digest;
use cairn_trust::identity::{Identity, LinkSide, proves_link};
use cairn_trust::tls::{Credentials, SecureStream};
use tokio::io::AsyncWriteExt as _;
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::time::timeout;

use super::budget::Budget;
use super::lockouts::Lockouts;
use super::too_old::TooOld;
use super::{LinkError, reader};

/// Performs this node's side of the handshake on every connection.
pub(super) struct Handshaker {
    /// Template for the hello. The proof and the fleet are filled in per connection.
    pub(super) hello: Hello,
    pub(super) fleet: watch::Sender<Option<FleetId>>,
    /// Whether a node without a fleet prefers its coordinator's fleet id to a peer's.
    pub(super) awaits_etcd: watch::Sender<bool>,
    pub(super) pin: Pin,
    pub(super) lockouts: Lockouts,
    pub(super) too_old: TooOld,
    pub(super) budget: Budget,
    pub(super) identity: Identity,
    pub(super) credentials: Arc<Credentials>,
    /// Timeout for TLS and the hello exchange together.
    pub(super) timeout: Duration,
}

/// A connection that has completed the handshake.
#[derive(Debug)]
pub struct Authenticated {
    pub(super) peer: Peer,
    /// The peer's advertised address.
    pub(super) addr: Address,
    pub(super) fleet: Option<FleetId>,
    /// The fleet that this node named in its hello.
    pub(super) own_fleet: Option<FleetId>,
    pub(super) stream: SecureStream,
}

/// Time that a handshake waits for etcd's first response.
const ETCD_WAIT: Duration = Duration::from_millis(500);

impl Handshaker {
    /// Returns this node's hello as a member of `fleet`, without a proof.
    pub(super) fn hello_for(&self, fleet: Option<FleetId>) -> Hello {
        let hello = self.hello.clone();
        Hello { fleet, game_channels: fleet.and(hello.game_channels), ..hello }
    }

    /// Returns the fleet that this node belongs to after connecting to a member of `other`.
    pub(super) fn resolve_fleet(
        &self,
        other: Option<FleetId>,
    ) -> Result<Option<FleetId>, FleetMismatch> {
        self.pin.check(other)?;
        identity::reconcile(*self.fleet.borrow(), other)
    }

    /// Whether this node has no fleet, and may still learn it from etcd.
    pub(super) fn waits_for_etcd(&self) -> bool {
        self.fleet.borrow().is_none() && *self.awaits_etcd.borrow()
    }

    /// Authenticates a connection, and closes it on failure.
    pub(super) async fn handshake(
        &self,
        stream: TcpStream,
        side: LinkSide,
    ) -> Result<Authenticated, LinkError> {
        let exchange = async {
            let mut stream = match side {
                LinkSide::Dialler => self.credentials.connect(stream).await?,
                LinkSide::Dialled => self.credentials.accept(stream).await?,
            };
            let binding = stream.binding();
            let proof = self.identity.prove_link(side, &binding);
            let own_fleet = *self.fleet.borrow();
            let hello =
                Frame::new(Body::Hello(Hello { proof, ..self.hello_for(own_fleet) })).encode()?;
            let failed = |source| LinkError::Io { action: "complete the handshake", source };
            stream.write_all(&hello).await.map_err(failed)?;
            stream.flush().await.map_err(failed)?;
            let first = reader::next(&mut stream, &mut Vec::new(), self.timeout).await?;
            let hello = match first.map(|frame| frame.body) {
                Some(Body::Hello(hello)) => hello,
                Some(Body::Echo { is_reply: false }) if side == LinkSide::Dialled => {
                    super::probe::large_echo(&mut stream, true).await?;
                    return Err(LinkError::Closed);
                }
                _ => return Err(LinkError::NoHello),
            };
            check(&hello, self.hello.cluster, side.other(), &binding)
                .inspect_err(|error| self.too_old.record(&hello, error))?;
            if hello.fleet.is_some() && self.waits_for_etcd() {
                let _ = timeout(ETCD_WAIT, self.awaits_etcd.subscribe().wait_for(|awaits| !awaits))
                    .await
                    .map(drop);
                // Outbound peers come from this node's settings, but any node may connect inbound.
                if side == LinkSide::Dialled && self.waits_for_etcd() {
                    return Err(LinkError::Unidentified);
                }
            }
            self.resolve_fleet(hello.fleet).inspect_err(|_| self.lockouts.record(&hello))?;
            Ok(Authenticated {
                peer: hello.peer(),
                addr: hello.addr,
                fleet: hello.fleet,
                own_fleet,
                stream,
            })
        };
        let timed_out =
            |_| LinkError::Timeout { action: "complete the handshake", limit: self.timeout };
        self.budget.timeout(self.timeout, exchange).await.map_err(timed_out)?
    }
}

/// Verifies the peer's hello.
pub(super) fn check(
    hello: &Hello,
    cluster: Digest,
    side: LinkSide,
    binding: &[u8; 32],
) -> Result<(), LinkError> {
    if hello.cluster != cluster {
        let (actual, expected) = (hello.cluster, cluster);
        return Err(LinkError::OtherCluster { actual, expected });
    }
    if hello.protocol_max < PROTOCOL_MIN {
        return Err(LinkError::TooOld { name: hello.name.chars().take(64).collect() });
    }
    if !hello.has_common_protocol() {
        let (min, max) = (hello.protocol_min, hello.protocol_max);
        let (own_min, own_max) = (PROTOCOL_MIN, PROTOCOL_MAX);
        return Err(LinkError::OtherProtocol { min, max, own_min, own_max });
    }
    if !proves_link(&hello.key, side, binding, &hello.proof) {
        return Err(LinkError::Forged { node: hello.peer().node });
    }
    Ok(())
}
