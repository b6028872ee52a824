//! Golden files of release 0.5.1 for the payloads that frames carry as opaque bytes. The integration tests
//! cover the frames themselves.

use cairn_merkle::decode;
use foca::{Codec as _, Header, Member, Message, PostcardCodec, State};

use crate::types::identity::Identity;
use crate::wire::changes::{Change, Dictionary};
use crate::{NodeId, NodeStatus, Peer};

/// Reads a golden file, which must equal `encoded`.
#[track_caller]
fn golden(name: &str, encoded: &[u8]) -> Vec<u8> {
    let bytes = std::fs::read(format!("{}/src/golden/{name}", env!("CARGO_MANIFEST_DIR"))).unwrap();
    assert_eq!(encoded, bytes, "{name}");
    bytes
}

fn identity(n: u8) -> Identity {
    let peer = Peer { node: NodeId([n; 16]), boot: 300 };
    Identity { peer, rejoins: 400, addr: format!("game-{n}:7601").parse().unwrap() }
}

/// foca defines this encoding, so a dependency update could change it.
#[test]
fn swim_headers_and_members() {
    let headers = [
        Message::Ping(200),
        Message::Ack(201),
        Message::PingReq { target: identity(3), probe_number: 202 },
        Message::IndirectPing { origin: identity(3), probe_number: 203 },
        Message::IndirectAck { target: identity(3), probe_number: 204 },
        Message::ForwardedAck { origin: identity(3), probe_number: 205 },
        Message::Announce,
        Message::Feed,
        Message::Gossip,
        Message::TurnUndead,
    ]
    .map(|message| Header {
        src: identity(1),
        src_incarnation: 500,
        dst: identity(2),
        message,
    });
    let members = [State::Alive, State::Suspect, State::Down]
        .map(|state| Member::new(identity(4), 600, state));
    let mut encoded = Vec::new();
    headers.iter().for_each(|header| PostcardCodec.encode_header(header, &mut encoded).unwrap());
    members.iter().for_each(|member| PostcardCodec.encode_member(member, &mut encoded).unwrap());

    let bytes = golden("swim.bin", &encoded);
    let mut rest = bytes.as_slice();
    for header in headers {
        assert_eq!(header, PostcardCodec.decode_header(&mut rest).unwrap());
    }
    for member in members {
        assert_eq!(member, PostcardCodec.decode_member(&mut rest).unwrap());
    }
}

/// The second patch copies from the first. Directives and fragments use the same patch encoding.
#[test]
fn status_patches() {
    let status = |n: u8, seq, live: &str| NodeStatus {
        node: NodeId([n; 16]),
        boot: 300,
        seq,
        bytes: format!("game-{n} serves {live} in eu-west").into(),
        is_ephemeral: false,
    };
    let pairs = [1, 2].map(|n| (status(n, 4, "1.0.0"), status(n, 6, "2.0.0-autumn-festival")));
    let (mut sent, mut received) = (Dictionary::default(), Dictionary::default());
    let encoded = pairs.each_ref().map(|(old, new)| Change::between(old, new, &mut sent));

    let bytes = golden("status-patches.bin", &postcard::to_vec(&encoded).unwrap());
    let changes: [Change; 2] = decode::from_bytes(&bytes).unwrap();
    for (change, (old, new)) in changes.iter().zip(pairs) {
        assert_eq!(change.apply(&old, &received), Some(new));
        received.add(&change.patch);
    }
}
