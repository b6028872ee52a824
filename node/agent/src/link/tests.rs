//! Tests of links with well-behaved and misbehaving peers.

use std::time::Duration;

use cairn_gossip::frame::{FRAME_BYTES_MAX, PROTOCOL_MAX, PROTOCOL_MIN};
use cairn_gossip::{Body, Sign as _, Signature};
use cairn_merkle::Digest;
use cairn_trust::identity::LinkSide;
use cairn_trust::tls::{CredentialFiles, SecureStream};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::*;

const PATIENCE: Duration = Duration::from_secs(20);

struct End {
    links: Links,
    own: Peer,
    addr: Address,
    events: mpsc::Receiver<LinkEvent>,
    told: Vec<Input>,
}

fn limits() -> LinkLimits {
    LinkLimits {
        fleet_wait: Duration::ZERO,
        fleet_pin: Default::default(),
        peer_queue_bytes_max: 1 << 20,
        queue_bytes_max: 1 << 30,
        links_count_max: 8,
        idle_timeout: Duration::from_secs(20),
        connect_timeout: Duration::from_secs(5),
    }
}

/// What proves membership of a cluster without a secret: its root key.
fn credentials(cluster: u8) -> Arc<Credentials> {
    let cluster = Digest([cluster; 32]);
    let secret = "/nonexistent/cluster.key".into();
    Credentials::open(CredentialFiles { secret, pki: None, cluster }).unwrap()
}

fn hello(identity: &Identity, cluster: u8, addr: &Address) -> Hello {
    Hello {
        cluster: Digest([cluster; 32]),
        fleet: None,
        game_channels: None,
        protocol_min: PROTOCOL_MIN,
        protocol_max: PROTOCOL_MAX,
        key: identity.key(),
        proof: Signature::default(),
        boot: 1,
        addr: addr.clone(),
        name: "test".to_owned(),
    }
}

async fn end(node: u8, limits: LinkLimits) -> End {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let addr = Address::from(listener.local_addr().unwrap());
    let (tell, events) = mpsc::channel(16);
    let identity = Identity::from_seed([node; 32]);
    let hello = hello(&identity, 1, &addr);
    let own = hello.peer();
    let metrics = Arc::new(Metrics::new());
    let links = Links::start(listener, hello, identity, credentials(1), limits, tell, metrics);
    End { links, own, addr, events, told: Vec::new() }
}

impl End {
    /// What the core hears next.
    async fn next(&mut self) -> Input {
        while self.told.is_empty() {
            let event = tokio::time::timeout(PATIENCE, self.events.recv()).await.unwrap().unwrap();
            self.links.happened(event, &mut self.told);
        }
        self.told.remove(0)
    }

    /// Links to a peer from here, both sides told.
    async fn join(&mut self, other: &mut End) {
        self.links.connect(other.own, &other.addr);
        assert!(matches!(self.next().await, Input::Connected { peer, .. } if peer == other.own));
        assert!(matches!(other.next().await, Input::Connected { peer, .. } if peer == self.own));
    }

    async fn refused(&self, count: usize) {
        let counted = format!("cairn_frames_refused_total {count}\n");
        let seen = async {
            while !self.links.metrics.encode().contains(&counted) {
                tokio::task::yield_now().await;
            }
        };
        let metrics = || self.links.metrics.encode();
        tokio::time::timeout(PATIENCE, seen).await.unwrap_or_else(|_| panic!("{}", metrics()));
    }
}

fn frame(byte: u8) -> Frame {
    Frame::new(Body::BlobNotFound { digest: Digest([byte; 32]) })
}

/// A member of the cluster that says what it likes once TLS stands.
async fn member(to: &End) -> SecureStream {
    let stream = TcpStream::connect(to.addr.literal().unwrap()).await.unwrap();
    credentials(1).connect(stream).await.unwrap()
}

fn greeting(stream: &SecureStream, identity: &Identity, hello: Hello) -> Vec<u8> {
    let proof = identity.prove_link(LinkSide::Dialler, &stream.binding());
    Frame::new(Body::Hello(Hello { proof, ..hello })).encode().unwrap().to_vec()
}

/// Write bytes, and read until the other side closes.
async fn closed_after(stream: &mut (impl AsyncReadExt + AsyncWriteExt + Unpin), bytes: &[u8]) {
    // The other side may close before all of it is written.
    let _ = stream.write_all(bytes).await;
    let _ = stream.flush().await;
    let mut rest = Vec::new();
    let _ = tokio::time::timeout(PATIENCE, stream.read_to_end(&mut rest)).await.unwrap();
}

#[tokio::test]
async fn a_peer_gets_bulletins_in_the_protocol_that_it_speaks() {
    let mut one = end(1, limits()).await;
    let (aggregator, number, updates) =
        (one.own, 1, cairn_gossip::changes::StatusUpdates::default());
    let packed =
        Frame::new(Body::PackedStatusBatch { aggregator, number, packed: (&updates).into() });
    let plain = Frame::new(Body::StatusBatch { aggregator, number, updates });
    let mut streams = [member(&one).await, member(&one).await];
    for (stream, (protocol, expected)) in streams.iter_mut().zip([(2, &plain), (3, &packed)]) {
        let identity = Identity::from_seed([protocol; 32]);
        let hello = Hello { protocol_max: protocol.into(), ..hello(&identity, 1, &one.addr) };
        let hello = greeting(stream, &identity, hello);
        stream.write_all(&hello).await.unwrap();
        stream.flush().await.unwrap();
        let Input::Connected { peer, .. } = one.next().await else { panic!("no link") };
        one.links.send(peer, None, Class::Bulk, &packed).unwrap();
        let mut next = async || super::reader::next(stream, &mut Vec::new(), PATIENCE).await;
        assert!(matches!(next().await, Ok(Some(Frame { body: Body::Hello(_), .. }))));
        assert_eq!(next().await.unwrap().as_ref(), Some(expected));
    }
}

#[tokio::test]
async fn content_is_compressed_only_for_a_peer_of_protocol_4() {
    let mut one = end(1, limits()).await;
    let bytes = b"level: 1\n".repeat(1_000).into();
    let body = Body::BlobChunk { digest: Digest([3; 32]), total: 9_000, offset: 0, bytes };
    let content = Frame { trace: Some("trace".to_owned()), body };
    let mut streams = [member(&one).await, member(&one).await, member(&one).await];
    for (stream, protocol) in streams.iter_mut().zip([2, 3, 4]) {
        let identity = Identity::from_seed([protocol; 32]);
        let hello = Hello { protocol_max: protocol.into(), ..hello(&identity, 1, &one.addr) };
        let hello = greeting(stream, &identity, hello);
        stream.write_all(&hello).await.unwrap();
        stream.flush().await.unwrap();
        let Input::Connected { peer, .. } = one.next().await else { panic!("no link") };
        one.links.queue(&peer).unwrap().offer(Class::Bulk, std::slice::from_ref(&content));
        let mut wire = Vec::new();
        super::reader::next(stream, &mut wire, PATIENCE).await.unwrap();
        let read = super::reader::next(stream, &mut wire, PATIENCE).await.unwrap();
        assert_eq!(read.as_ref(), Some(&content));
        assert_eq!(wire.len() < 1_000, protocol == 4, "{protocol}: {} bytes", wire.len());
    }
}

#[tokio::test]
async fn one_connection_carries_both_directions_in_order() {
    let (mut one, mut two) = (end(1, limits()).await, end(2, limits()).await);
    one.join(&mut two).await;
    for byte in 0..100 {
        one.links.send(two.own, None, Class::Event, &frame(byte)).unwrap();
        two.links.send(one.own, None, Class::Event, &frame(byte)).unwrap();
    }
    let (first, second) = (one.own, two.own);
    for byte in 0..100 {
        for (to, from) in [(&mut two, first), (&mut one, second)] {
            let Input::Received { from: said, frame: got } = to.next().await else { panic!() };
            assert_eq!((said, got), (from, frame(byte)));
        }
    }
    // The other end goes away: said once.
    drop(two.links);
    assert!(matches!(one.next().await, Input::Disconnected { peer } if peer == two.own));
}

/// What the core of `to` hears next, while the other one's loop runs as well.
async fn hear(to: &mut End, other: &mut End) -> Input {
    let heard = async {
        while to.told.is_empty() {
            tokio::select! {
                Some(event) = to.events.recv() => to.links.happened(event, &mut to.told),
                Some(event) = other.events.recv() => other.links.happened(event, &mut other.told),
            }
        }
        to.told.remove(0)
    };
    tokio::time::timeout(PATIENCE, heard).await.unwrap()
}

#[tokio::test]
async fn two_that_dial_each_other_lose_nothing_and_keep_one_connection() {
    for _ in 0..10 {
        let (mut one, mut two) = (end(1, limits()).await, end(2, limits()).await);
        one.links.connect(two.own, &two.addr);
        two.links.connect(one.own, &one.addr);
        let (first, second) = (one.own, two.own);
        assert!(
            matches!(hear(&mut one, &mut two).await, Input::Connected { peer, .. } if peer == second)
        );
        assert!(
            matches!(hear(&mut two, &mut one).await, Input::Connected { peer, .. } if peer == first)
        );
        for byte in 0..50 {
            one.links.send(two.own, None, Class::Event, &frame(byte)).unwrap();
            two.links.send(first, None, Class::Event, &frame(byte)).unwrap();
            for input in [hear(&mut two, &mut one).await, hear(&mut one, &mut two).await] {
                assert!(matches!(input, Input::Received { frame: got, .. } if got == frame(byte)));
            }
        }
        let counts =
            |end: &End| end.links.links.values().map(|l| l.connections.len()).sum::<usize>();
        // Its end is news to the books only.
        let settled = async {
            while counts(&one) + counts(&two) > 2 {
                tokio::select! {
                    Some(event) = one.events.recv() => one.links.happened(event, &mut one.told),
                    Some(event) = two.events.recv() => two.links.happened(event, &mut two.told),
                }
            }
        };
        tokio::time::timeout(PATIENCE, settled).await.unwrap();
        assert!(one.told.is_empty() && two.told.is_empty(), "the link itself stands");
    }
}

#[tokio::test]
async fn a_seed_is_found_by_name_and_the_own_address_too() {
    let (mut one, mut two) = (end(1, limits()).await, end(2, limits()).await);
    let by_name: Address = format!("localhost:{}", two.addr.parts().1).parse().unwrap();
    one.links.find(by_name.clone());
    assert!(matches!(one.next().await, Input::Connected { peer, .. } if peer == two.own));
    assert!(
        matches!(one.next().await, Input::Found { seed, peer } if (&seed, peer) == (&by_name, two.own))
    );
    assert!(matches!(two.next().await, Input::Connected { .. }));
    one.links.find(one.addr.clone());
    assert!(matches!(one.next().await, Input::Found { peer, .. } if peer == one.own));
}

#[tokio::test]
async fn sending_dials_and_a_refused_dial_is_said() {
    let mut one = end(1, limits()).await;
    let gone = end(2, limits()).await;
    let (peer, addr) = (gone.own, gone.addr.clone());
    drop(gone);
    one.links.send(peer, None, Class::Member, &frame(1)).unwrap();
    assert!(one.links.links.is_empty(), "nobody is dialled without an address");
    one.links.send(peer, Some(&addr), Class::Member, &frame(1)).unwrap();
    assert!(matches!(one.next().await, Input::Disconnected { peer: said } if said == peer));
}

#[tokio::test]
async fn another_machine_is_not_dialled_without_a_secret() {
    let greeter = Greeter {
        pin: Default::default(),
        lockouts: Default::default(),
        fleet: tokio::sync::watch::Sender::new(None),
        etcd_first_until: tokio::sync::watch::Sender::new(None),
        hello: hello(&Identity::from_seed([1; 32]), 1, &"127.0.0.1:1".parse().unwrap()),
        identity: Identity::from_seed([1; 32]),
        credentials: credentials(1),
        within: PATIENCE,
    };
    let elsewhere = "192.0.2.1:7601".parse().unwrap();
    let refused = dial::dial(&greeter, &elsewhere, |_| true).await.unwrap_err();
    assert!(matches!(refused, LinkError::NoSecret { .. }), "{refused}");
    assert!(refused.hint().unwrap().contains("cluster.key"));
}

#[tokio::test]
async fn who_breaks_a_rule_loses_its_own_connection() {
    let mut one = end(1, limits()).await;
    let mut two = end(2, limits()).await;
    one.join(&mut two).await;
    let addr = one.addr.literal().unwrap();
    let stranger = Identity::from_seed([3; 32]);
    let (own, other) = (one.addr.clone(), Identity::from_seed([4; 32]));
    let good = |cluster| hello(&stranger, cluster, &own);
    let mut count = 0;
    // No TLS at all, and that of another cluster.
    for bytes in [&b"GET / HTTP/1.1\r\n\r\n"[..], &[0xff; 64]] {
        closed_after(&mut TcpStream::connect(addr).await.unwrap(), bytes).await;
        count += 1;
    }
    assert!(credentials(2).connect(TcpStream::connect(addr).await.unwrap()).await.is_err());
    count += 1;
    // A hello of another cluster, of a later protocol, with somebody else's key, and none.
    let later = Hello { protocol_min: PROTOCOL_MAX + 1, protocol_max: PROTOCOL_MAX + 1, ..good(1) };
    for hello in [good(2), later, hello(&other, 1, &own)] {
        let mut stream = member(&one).await;
        let bytes = greeting(&stream, &stranger, hello);
        closed_after(&mut stream, &bytes).await;
        count += 1;
    }
    closed_after(&mut member(&one).await, &frame(1).encode().unwrap()).await;
    count += 1;
    one.refused(count).await;
    // A peer that is known, and then sends what is no frame.
    let over = u32::try_from(FRAME_BYTES_MAX + 1).unwrap().to_le_bytes();
    for bytes in [&over[..], &[0; 4], &[3, 0, 0, 0, 2, 0, 0xff]] {
        let mut stream = member(&one).await;
        let greeting = greeting(&stream, &stranger, good(1));
        stream.write_all(&greeting).await.unwrap();
        assert!(matches!(one.next().await, Input::Connected { .. }));
        closed_after(&mut stream, bytes).await;
        assert!(matches!(one.next().await, Input::Disconnected { .. }));
        count += 1;
    }
    one.refused(count).await;
    // Honest peers notice nothing, and what only a later release understands is skipped.
    let mut stream = member(&one).await;
    let mut bytes = greeting(&stream, &stranger, good(1));
    bytes.extend(cairn_gossip::frame::KEEPALIVE);
    bytes.extend(frame(7).encode().unwrap());
    stream.write_all(&bytes).await.unwrap();
    stream.flush().await.unwrap();
    assert!(matches!(one.next().await, Input::Connected { .. }));
    assert!(matches!(one.next().await, Input::Received { frame: got, .. } if got == frame(7)));
    two.links.send(one.own, None, Class::Event, &frame(8)).unwrap();
    assert!(matches!(one.next().await, Input::Received { frame: got, .. } if got == frame(8)));
}

#[tokio::test]
async fn a_quiet_link_stands_for_as_long_as_one_side_wants_it() {
    let _serial = cairn_harness::deadline::lock();
    let idle = LinkLimits { idle_timeout: Duration::from_secs(2), ..limits() };
    let (mut one, mut two) = (end(1, idle.clone()).await, end(2, idle).await);
    one.join(&mut two).await;
    // For several times as long as a link to nobody would stand.
    let heard = tokio::time::timeout(Duration::from_secs(5), hear(&mut one, &mut two)).await;
    assert!(heard.is_err() && two.told.is_empty(), "{heard:?} {:?}", two.told);
    one.links.release(&two.own);
    assert!(matches!(hear(&mut one, &mut two).await, Input::Disconnected { .. }));
}

#[tokio::test]
async fn who_sends_a_byte_now_and_then_is_closed() {
    let quick = Duration::from_secs(3);
    let mut one =
        end(1, LinkLimits { idle_timeout: quick, connect_timeout: PATIENCE, ..limits() }).await;
    let stranger = Identity::from_seed([3; 32]);
    let mut stream = member(&one).await;
    let mut bytes = greeting(&stream, &stranger, hello(&stranger, 1, &one.addr));
    // The first byte of a frame, and nothing more.
    bytes.push(9);
    stream.write_all(&bytes).await.unwrap();
    stream.flush().await.unwrap();
    assert!(matches!(one.next().await, Input::Connected { .. }));
    assert!(matches!(one.next().await, Input::Disconnected { .. }));
    one.refused(1).await;
}

#[tokio::test]
async fn strangers_that_say_nothing_keep_nobody_out() {
    let _serial = cairn_harness::deadline::lock();
    // Both ends of 400 connections share the descriptors of this process with other tests.
    crate::descriptors::raise_limit();
    let mut one = end(1, limits()).await;
    let addr = one.addr.literal().unwrap();
    let mut silent = Vec::new();
    for _ in 0..400 {
        silent.push(TcpStream::connect(addr).await.unwrap());
    }
    let mut two = end(2, limits()).await;
    two.join(&mut one).await;
    // The oldest were closed for it.
    let mut byte = [0; 1];
    let closed = tokio::time::timeout(PATIENCE, silent[0].read(&mut byte)).await.unwrap();
    assert!(matches!(closed, Ok(0) | Err(_)));
}

#[tokio::test]
async fn one_link_too_many_is_refused() {
    let mut one = end(1, LinkLimits { links_count_max: 1, ..limits() }).await;
    let (mut two, mut three) = (end(2, limits()).await, end(3, limits()).await);
    two.join(&mut one).await;
    three.links.connect(one.own, &one.addr);
    assert!(matches!(three.next().await, Input::Connected { .. }));
    let event = one.events.recv().await.unwrap();
    one.links.happened(event, &mut one.told);
    assert!(one.told.is_empty());
    assert!(matches!(three.next().await, Input::Disconnected { .. }));
}

#[tokio::test]
async fn a_peer_that_does_not_read_is_dropped_and_a_directive_is_not() {
    let mut one = end(1, LinkLimits { peer_queue_bytes_max: 200_000, ..limits() }).await;
    let two = end(2, limits()).await;
    one.links.connect(two.own, &two.addr);
    let big = Frame::new(Body::Swim(bytes::Bytes::from(vec![0; 60_000])));
    for _ in 0..10 {
        one.links.send(two.own, None, Class::Directive, &big).unwrap();
    }
    let error = one.links.send(two.own, None, Class::Event, &big).unwrap_err();
    assert!(matches!(error, LinkError::Slow { .. }), "{error}");
    assert!(one.links.links.is_empty());
}
