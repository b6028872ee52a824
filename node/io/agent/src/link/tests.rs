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

const TIMEOUT: Duration = Duration::from_secs(20);

struct Endpoint {
    links: Links,
    own: Peer,
    addr: Address,
    events: mpsc::Receiver<LinkEvent>,
    inputs: Vec<Input>,
}

fn limits() -> LinkLimits {
    LinkLimits {
        awaits_etcd: false,
        fleet_pin: Default::default(),
        peer_queue_bytes_max: 1 << 20,
        queue_bytes_max: 1 << 30,
        links_count_max: 8,
        idle_timeout: Duration::from_secs(20),
        connect_timeout: Duration::from_secs(5),
    }
}

/// Returns the credentials of a cluster without a secret, which are derived from its root key.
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

async fn endpoint(node: u8, limits: LinkLimits) -> Endpoint {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let addr = Address::from(listener.local_addr().unwrap());
    let (sender, events) = mpsc::channel(16);
    let identity = Identity::from_seed([node; 32]);
    let hello = hello(&identity, 1, &addr);
    let own = hello.peer();
    let metrics = Arc::new(Metrics::new());
    let mut links = Links::new(hello, identity, credentials(1), limits, sender, metrics);
    links.listen(listener);
    Endpoint { links, own, addr, events, inputs: Vec::new() }
}

impl Endpoint {
    /// Returns the next input for the core.
    async fn next(&mut self) -> Input {
        while self.inputs.is_empty() {
            let event = tokio::time::timeout(TIMEOUT, self.events.recv()).await.unwrap().unwrap();
            self.links.handle_event(event, &mut self.inputs);
        }
        self.inputs.remove(0)
    }

    /// Dials `other`, and waits until both sides report the link.
    async fn join(&mut self, other: &mut Endpoint) {
        self.links.connect(other.own, &other.addr);
        assert!(matches!(self.next().await, Input::Connected { peer, .. } if peer == other.own));
        assert!(matches!(other.next().await, Input::Connected { peer, .. } if peer == self.own));
    }

    async fn await_refusals(&self, count: usize) {
        let counted = format!("cairn_frames_refused_total {count}\n");
        let seen = async {
            while !self.links.metrics.encode().contains(&counted) {
                tokio::task::yield_now().await;
            }
        };
        let metrics = || self.links.metrics.encode();
        tokio::time::timeout(TIMEOUT, seen).await.unwrap_or_else(|_| panic!("{}", metrics()));
    }
}

fn frame(byte: u8) -> Frame {
    Frame::new(Body::BlobNotFound { digest: Digest([byte; 32]) })
}

/// Opens a TLS connection as a cluster member, on which the test can send arbitrary bytes.
async fn connect_tls(to: &Endpoint) -> SecureStream {
    let stream = TcpStream::connect(to.addr.socket_addr().unwrap()).await.unwrap();
    credentials(1).connect(stream).await.unwrap()
}

fn signed_hello(stream: &SecureStream, identity: &Identity, hello: Hello) -> Vec<u8> {
    let proof = identity.prove_link(LinkSide::Dialler, &stream.binding());
    Frame::new(Body::Hello(Hello { proof, ..hello })).encode().unwrap().to_vec()
}

/// Writes `bytes`, then reads until the other side closes.
async fn write_and_await_close(
    stream: &mut (impl AsyncReadExt + AsyncWriteExt + Unpin),
    bytes: &[u8],
) {
    // The other side may close before the write completes.
    let _ = stream.write_all(bytes).await;
    let _ = stream.flush().await;
    let mut rest = Vec::new();
    let _ = tokio::time::timeout(TIMEOUT, stream.read_to_end(&mut rest)).await.unwrap();
}

#[tokio::test]
async fn an_agent_of_release_0_7_is_refused_and_told_to_upgrade_through_0_11() {
    let (one, old) = (endpoint(1, limits()).await, Identity::from_seed([2; 32]));
    let hello = Hello { protocol_min: 2, protocol_max: 4, ..hello(&old, 1, &one.addr) };
    let mut stream = connect_tls(&one).await;
    let bytes = signed_hello(&stream, &old, hello);
    write_and_await_close(&mut stream, &bytes).await;
    one.await_refusals(1).await;
    let [finding] = &one.links.findings()[..] else { panic!("{:?}", one.links.findings()) };
    assert_eq!(finding.code, "member_too_old");
    assert_eq!(finding.node.as_deref(), Some("test"));
    assert!(finding.message.contains("upgrade that agent to 0.11 first"), "{finding:?}");
}

#[tokio::test]
async fn an_agent_of_release_0_11_links_and_receives_compressed_content() {
    let (mut one, identity) = (endpoint(1, limits()).await, Identity::from_seed([2; 32]));
    let bytes = b"level: 1\n".repeat(1_000).into();
    let body = Body::BlobChunk { digest: Digest([3; 32]), total: 9_000, offset: 0, bytes };
    let content = Frame { trace: Some("trace".to_owned()), body };
    let mut stream = connect_tls(&one).await;
    let hello = Hello { protocol_min: 2, protocol_max: 5, ..hello(&identity, 1, &one.addr) };
    let hello = signed_hello(&stream, &identity, hello);
    stream.write_all(&hello).await.unwrap();
    stream.flush().await.unwrap();
    let Input::Connected { peer, .. } = one.next().await else { panic!("no link") };
    one.links.queue(&peer).unwrap().offer(Class::Bulk, std::slice::from_ref(&content));
    let mut wire = Vec::new();
    super::reader::next(&mut stream, &mut wire, TIMEOUT).await.unwrap();
    let read = super::reader::next(&mut stream, &mut wire, TIMEOUT).await.unwrap();
    assert_eq!(read, Some(content));
    assert!(wire.len() < 1_000, "{} bytes", wire.len());
    assert!(one.links.findings().is_empty());
}

#[tokio::test]
async fn one_connection_carries_both_directions_in_order() {
    let (mut one, mut two) = (endpoint(1, limits()).await, endpoint(2, limits()).await);
    one.join(&mut two).await;
    for byte in 0..100 {
        one.links.send(two.own, None, Class::Event, &frame(byte)).unwrap();
        two.links.send(one.own, None, Class::Event, &frame(byte)).unwrap();
    }
    let (first, second) = (one.own, two.own);
    for byte in 0..100 {
        for (to, from) in [(&mut two, first), (&mut one, second)] {
            let Input::Received { from: sender, frame: got } = to.next().await else { panic!() };
            assert_eq!((sender, got), (from, frame(byte)));
        }
    }
    // The disconnect is reported once.
    drop(two.links);
    assert!(matches!(one.next().await, Input::Disconnected { peer } if peer == two.own));
}

/// Returns the next core input of `to`, while also driving `other`.
async fn next_input(to: &mut Endpoint, other: &mut Endpoint) -> Input {
    let input = async {
        while to.inputs.is_empty() {
            tokio::select! {
                Some(event) = to.events.recv() => to.links.handle_event(event, &mut to.inputs),
                Some(event) = other.events.recv() => other.links.handle_event(event, &mut other.inputs),
            }
        }
        to.inputs.remove(0)
    };
    tokio::time::timeout(TIMEOUT, input).await.unwrap()
}

#[tokio::test]
async fn simultaneous_dials_lose_no_frames_and_keep_one_connection() {
    for _ in 0..10 {
        let (mut one, mut two) = (endpoint(1, limits()).await, endpoint(2, limits()).await);
        one.links.connect(two.own, &two.addr);
        two.links.connect(one.own, &one.addr);
        let (first, second) = (one.own, two.own);
        assert!(
            matches!(next_input(&mut one, &mut two).await, Input::Connected { peer, .. } if peer == second)
        );
        assert!(
            matches!(next_input(&mut two, &mut one).await, Input::Connected { peer, .. } if peer == first)
        );
        for byte in 0..50 {
            one.links.send(two.own, None, Class::Event, &frame(byte)).unwrap();
            two.links.send(first, None, Class::Event, &frame(byte)).unwrap();
            for input in
                [next_frame(&mut two, &mut one).await, next_frame(&mut one, &mut two).await]
            {
                assert!(matches!(input, Input::Received { frame: got, .. } if got == frame(byte)));
            }
        }
        let counts =
            |end: &Endpoint| end.links.links.values().map(|l| l.connections.len()).sum::<usize>();
        // Closing the duplicate connection is not reported to the core.
        let settled = async {
            while counts(&one) + counts(&two) > 2 {
                tokio::select! {
                    Some(event) = one.events.recv() => one.links.handle_event(event, &mut one.inputs),
                    Some(event) = two.events.recv() => two.links.handle_event(event, &mut two.inputs),
                }
            }
        };
        tokio::time::timeout(TIMEOUT, settled).await.unwrap();
        let mut inputs = one.inputs.iter().chain(&two.inputs);
        assert!(inputs.all(is_reconnection), "the link stays up");
    }
}

/// The second of two simultaneous connections may be reported at any time.
fn is_reconnection(input: &Input) -> bool {
    matches!(input, Input::Reconnected { .. })
}

async fn next_frame(end: &mut Endpoint, other: &mut Endpoint) -> Input {
    loop {
        let input = next_input(end, other).await;
        if !is_reconnection(&input) {
            return input;
        }
    }
}

#[tokio::test]
async fn seed_dial_resolves_names_and_detects_self() {
    let (mut one, mut two) = (endpoint(1, limits()).await, endpoint(2, limits()).await);
    let by_name: Address = format!("localhost:{}", two.addr.parts().1).parse().unwrap();
    one.links.dial_seed(by_name.clone());
    assert!(matches!(one.next().await, Input::Connected { peer, .. } if peer == two.own));
    assert!(
        matches!(one.next().await, Input::SeedResolved { seed, peer } if (&seed, peer) == (&by_name, two.own))
    );
    assert!(matches!(two.next().await, Input::Connected { .. }));
    one.links.dial_seed(one.addr.clone());
    assert!(matches!(one.next().await, Input::SeedResolved { peer, .. } if peer == one.own));
}

#[tokio::test]
async fn send_dials_and_reports_failure() {
    let mut one = endpoint(1, limits()).await;
    let gone = endpoint(2, limits()).await;
    let (peer, addr) = (gone.own, gone.addr.clone());
    drop(gone);
    one.links.send(peer, None, Class::Member, &frame(1)).unwrap();
    assert!(one.links.links.is_empty(), "no dial without an address");
    one.links.send(peer, Some(&addr), Class::Member, &frame(1)).unwrap();
    assert!(matches!(one.next().await, Input::Disconnected { peer: lost } if lost == peer));
}

#[tokio::test]
async fn remote_host_is_not_dialed_without_cluster_key() {
    let handshaker = Handshaker {
        pin: Default::default(),
        budget: Default::default(),
        lockouts: Default::default(),
        too_old: Default::default(),
        fleet: tokio::sync::watch::Sender::new(None),
        awaits_etcd: tokio::sync::watch::Sender::new(false),
        hello: hello(&Identity::from_seed([1; 32]), 1, &"127.0.0.1:1".parse().unwrap()),
        identity: Identity::from_seed([1; 32]),
        credentials: credentials(1),
        timeout: TIMEOUT,
    };
    let remote = "192.0.2.1:7601".parse().unwrap();
    let refused = dial::dial(&handshaker, &remote, |_| true).await.unwrap_err();
    assert!(matches!(refused, LinkError::NoSecret { .. }), "{refused}");
    assert!(refused.hint().unwrap().contains("cluster.key"));
}

#[tokio::test]
async fn protocol_violation_closes_only_offending_connection() {
    let mut one = endpoint(1, limits()).await;
    let mut two = endpoint(2, limits()).await;
    one.join(&mut two).await;
    let addr = one.addr.socket_addr().unwrap();
    let rogue = Identity::from_seed([3; 32]);
    let (own, other) = (one.addr.clone(), Identity::from_seed([4; 32]));
    let good = |cluster| hello(&rogue, cluster, &own);
    let mut count = 0;
    // Plaintext, then TLS with another cluster's credentials.
    for bytes in [&b"GET / HTTP/1.1\r\n\r\n"[..], &[0xff; 64]] {
        write_and_await_close(&mut TcpStream::connect(addr).await.unwrap(), bytes).await;
        count += 1;
    }
    assert!(credentials(2).connect(TcpStream::connect(addr).await.unwrap()).await.is_err());
    count += 1;
    // Hellos with a wrong cluster, a newer protocol and another node's key, then a missing hello.
    let later = Hello { protocol_min: PROTOCOL_MAX + 1, protocol_max: PROTOCOL_MAX + 1, ..good(1) };
    for hello in [good(2), later, hello(&other, 1, &own)] {
        let mut stream = connect_tls(&one).await;
        let bytes = signed_hello(&stream, &rogue, hello);
        write_and_await_close(&mut stream, &bytes).await;
        count += 1;
    }
    write_and_await_close(&mut connect_tls(&one).await, &frame(1).encode().unwrap()).await;
    count += 1;
    one.await_refusals(count).await;
    // An authenticated peer that sends malformed frames.
    let over = u32::try_from(FRAME_BYTES_MAX + 1).unwrap().to_le_bytes();
    for bytes in [&over[..], &[0; 4], &[3, 0, 0, 0, 2, 0, 0xff]] {
        let mut stream = connect_tls(&one).await;
        let handshake = signed_hello(&stream, &rogue, good(1));
        stream.write_all(&handshake).await.unwrap();
        assert!(matches!(one.next().await, Input::Connected { .. }));
        write_and_await_close(&mut stream, bytes).await;
        assert!(matches!(one.next().await, Input::Disconnected { .. }));
        count += 1;
    }
    one.await_refusals(count).await;
    // Well-behaved peers are unaffected, and unknown frame kinds are skipped.
    let mut stream = connect_tls(&one).await;
    let mut bytes = signed_hello(&stream, &rogue, good(1));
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
async fn idle_link_stays_open_until_released() {
    let idle = LinkLimits { idle_timeout: Duration::from_secs(2), ..limits() };
    let (mut one, mut two) = (endpoint(1, idle.clone()).await, endpoint(2, idle).await);
    one.join(&mut two).await;
    // Wait for more than twice the idle timeout.
    let input = tokio::time::timeout(Duration::from_secs(5), next_input(&mut one, &mut two)).await;
    assert!(input.is_err() && two.inputs.is_empty(), "{input:?} {:?}", two.inputs);
    one.links.release(&two.own);
    assert!(matches!(next_input(&mut one, &mut two).await, Input::Disconnected { .. }));
}

#[tokio::test]
async fn incomplete_frame_times_out() {
    let quick = Duration::from_secs(3);
    let mut one =
        endpoint(1, LinkLimits { idle_timeout: quick, connect_timeout: TIMEOUT, ..limits() }).await;
    let rogue = Identity::from_seed([3; 32]);
    let mut stream = connect_tls(&one).await;
    let mut bytes = signed_hello(&stream, &rogue, hello(&rogue, 1, &one.addr));
    // The first byte of a frame, and nothing more.
    bytes.push(9);
    stream.write_all(&bytes).await.unwrap();
    stream.flush().await.unwrap();
    assert!(matches!(one.next().await, Input::Connected { .. }));
    assert!(matches!(one.next().await, Input::Disconnected { .. }));
    one.await_refusals(1).await;
}

#[tokio::test]
async fn idle_unauthenticated_connections_do_not_block_peers() {
    // Both ends of 400 connections share the descriptors of this process with other tests.
    crate::descriptors::raise_limit();
    let mut one = endpoint(1, limits()).await;
    let addr = one.addr.socket_addr().unwrap();
    let mut silent = Vec::new();
    for _ in 0..400 {
        silent.push(TcpStream::connect(addr).await.unwrap());
    }
    let mut two = endpoint(2, limits()).await;
    two.join(&mut one).await;
    // The oldest connections were evicted.
    let mut byte = [0; 1];
    let closed = tokio::time::timeout(TIMEOUT, silent[0].read(&mut byte)).await.unwrap();
    assert!(matches!(closed, Ok(0) | Err(_)));
}

#[tokio::test]
async fn link_over_limit_is_refused() {
    let mut one = endpoint(1, LinkLimits { links_count_max: 1, ..limits() }).await;
    let (mut two, mut three) = (endpoint(2, limits()).await, endpoint(3, limits()).await);
    two.join(&mut one).await;
    three.links.connect(one.own, &one.addr);
    assert!(matches!(three.next().await, Input::Connected { .. }));
    let event = one.events.recv().await.unwrap();
    one.links.handle_event(event, &mut one.inputs);
    assert!(one.inputs.is_empty());
    assert!(matches!(three.next().await, Input::Disconnected { .. }));
}

#[tokio::test]
async fn queue_overflow_drops_peer_except_for_directives() {
    let mut one = endpoint(1, LinkLimits { peer_queue_bytes_max: 200_000, ..limits() }).await;
    let two = endpoint(2, limits()).await;
    one.links.connect(two.own, &two.addr);
    let big = Frame::new(Body::Swim(bytes::Bytes::from(vec![0; 60_000])));
    for _ in 0..10 {
        one.links.send(two.own, None, Class::Directive, &big).unwrap();
    }
    let error = one.links.send(two.own, None, Class::Event, &big).unwrap_err();
    assert!(matches!(error, LinkError::Slow { .. }), "{error}");
    assert!(one.links.links.is_empty());
}
