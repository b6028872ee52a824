//! The link handshake: TLS, then a hello frame from each side.
//!
//! The certificate proves cluster membership, and the node's key proves which member it is. Each side's
//! hello signs the TLS connection in a different way, so it cannot be relayed or reflected.

use std::sync::Arc;
use std::time::Duration;

use cairn_control::archive::identity::{self, FleetMismatch, Pin};
use cairn_gossip::frame::{PROTOCOL_MAX, PROTOCOL_MIN};
use cairn_gossip::{Address, Body, FleetId, Frame, Hello, Peer};
use cairn_trust::identity::{Identity, LinkSide, proves_link};
use cairn_trust::tls::{Credentials, SecureStream};
use tokio::io::AsyncWriteExt as _;
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

use super::lockouts::Lockouts;
use super::{LinkError, reader};

/// What this node says and asks first on every connection.
pub(super) struct Greeter {
    /// Without its proof, which is of one connection, and without its fleet.
    pub(super) hello: Hello,
    /// This node's fleet.
    pub(super) fleet: watch::Sender<Option<FleetId>>,
    /// Until when a node without a fleet prefers its coordinator's to a peer's. `None` once it has read that.
    pub(super) etcd_first_until: watch::Sender<Option<Instant>>,
    pub(super) pin: Pin,
    pub(super) lockouts: Lockouts,
    pub(super) identity: Identity,
    pub(super) credentials: Arc<Credentials>,
    /// For TLS and hellos together.
    pub(super) within: Duration,
}

/// A connection whose other end is known.
#[derive(Debug)]
pub struct Greeted {
    /// Who it is.
    pub(super) peer: Peer,
    /// Where it can be dialled.
    pub(super) addr: Address,
    /// The highest one that both sides speak.
    pub(super) protocol: u16,
    /// Its fleet.
    pub(super) fleet: Option<FleetId>,
    /// The fleet that this node named in its hello.
    pub(super) announced: Option<FleetId>,
    pub(super) stream: SecureStream,
}

/// How long a handshake waits for the first answer of etcd.
const ETCD_WAIT: Duration = Duration::from_millis(500);

impl Greeter {
    /// This node's hello as a member of `fleet`, without a proof.
    pub(super) fn hello_of(&self, fleet: Option<FleetId>) -> Hello {
        let hello = self.hello.clone();
        Hello { fleet, game_channels: fleet.and(hello.game_channels), ..hello }
    }

    /// The fleet of this node once it has met a member of `other`.
    pub(super) fn meet(&self, other: Option<FleetId>) -> Result<Option<FleetId>, FleetMismatch> {
        self.pin.check(other)?;
        identity::reconcile(*self.fleet.borrow(), other)
    }

    /// Whether this node has no fleet, and may still learn it from etcd.
    pub(super) fn waits_for_etcd(&self) -> bool {
        self.fleet.borrow().is_none()
            && self.etcd_first_until.borrow().is_some_and(|until| Instant::now() < until)
    }

    /// # Errors
    /// Why the connection is no link. It is closed then.
    pub(super) async fn greet(
        &self,
        stream: TcpStream,
        side: LinkSide,
    ) -> Result<Greeted, LinkError> {
        let greeting = async {
            let mut stream = match side {
                LinkSide::Dialler => self.credentials.connect(stream).await?,
                LinkSide::Dialled => self.credentials.accept(stream).await?,
            };
            let binding = stream.binding();
            let proof = self.identity.prove_link(side, &binding);
            let announced = *self.fleet.borrow();
            let hello =
                Frame::new(Body::Hello(Hello { proof, ..self.hello_of(announced) })).encode()?;
            let failed = |source| LinkError::Io { what: "complete the handshake", source };
            stream.write_all(&hello).await.map_err(failed)?;
            stream.flush().await.map_err(failed)?;
            let first = reader::next(&mut stream, &mut Vec::new(), self.within).await?;
            let Some(Frame { body: Body::Hello(hello), .. }) = first else {
                return Err(LinkError::NoHello);
            };
            let protocol = self.check(&hello, side.other(), &binding)?;
            if hello.fleet.is_some() && self.waits_for_etcd() {
                let _ =
                    timeout(ETCD_WAIT, self.etcd_first_until.subscribe().wait_for(Option::is_none))
                        .await
                        .map(drop);
                // Whom this node dials, its settings name. Anybody may dial it.
                if side == LinkSide::Dialled && self.waits_for_etcd() {
                    return Err(LinkError::Unidentified);
                }
            }
            self.meet(hello.fleet).inspect_err(|_| self.lockouts.note(&hello))?;
            Ok(Greeted {
                peer: hello.peer(),
                addr: hello.addr,
                protocol,
                fleet: hello.fleet,
                announced,
                stream,
            })
        };
        let late = |_| LinkError::Timeout { what: "complete the handshake", limit: self.within };
        timeout(self.within, greeting).await.map_err(late)?
    }

    /// Returns the protocol to speak.
    fn check(&self, hello: &Hello, side: LinkSide, binding: &[u8; 32]) -> Result<u16, LinkError> {
        if hello.cluster != self.hello.cluster {
            let (actual, expected) = (hello.cluster, self.hello.cluster);
            return Err(LinkError::OtherCluster { actual, expected });
        }
        let Some(protocol) = hello.protocol() else {
            let (min, max) = (hello.protocol_min, hello.protocol_max);
            let (own_min, own_max) = (PROTOCOL_MIN, PROTOCOL_MAX);
            return Err(LinkError::OtherProtocol { min, max, own_min, own_max });
        };
        if !proves_link(&hello.key, side, binding, &hello.proof) {
            return Err(LinkError::Forged { node: hello.peer().node });
        }
        Ok(protocol)
    }
}
