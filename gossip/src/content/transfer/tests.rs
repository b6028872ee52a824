use super::*;
use crate::content::bundles::Priority;
use crate::content::root::Content;
use crate::interface::effects::TestEnv;
use crate::records::head::BundleRef;
use crate::types::id::NodeId;
use crate::wire::frame::{Body, Frame};

fn peer(n: u8) -> Peer {
    Peer { node: NodeId([n; 16]), boot: 1 }
}

/// Starts fetching a bundle with one two-chunk blob that two peers offer. The envelope is already open.
fn setup(content: &Bytes, env: &mut TestEnv) -> (Transfer, Bundles, Digest) {
    let bundle = Digest::of(b"bundle");
    let reference = BundleRef { digest: bundle, version: "1.0.0".into(), envelope_bytes: 10 };
    let mut bundles = Bundles::default();
    let mut fx = env.fx(Time::ZERO);
    bundles.retain(
        &BTreeMap::from([(bundle, reference)]),
        |_| Some(Priority::Desired),
        &mut Content::new(),
        &mut fx,
    );
    for n in [1, 2] {
        bundles.add_source(&bundle, peer(n), None, 16);
    }
    let length_bytes = u32::try_from(content.len()).unwrap();
    let blob = BlobRef { digest: Digest::of(content), length_bytes };
    bundles.on_opened(bundle, vec![blob]).unwrap();
    let mut transfer = Transfer::default();
    transfer.pump(&mut bundles, &mut fx);
    (transfer, bundles, blob.digest)
}

#[test]
fn corrupt_peer_cannot_block_transfer() {
    let content = Bytes::from(vec![7; 40_000]);
    let mut env = TestEnv::new();
    let (mut transfer, mut bundles, digest) = setup(&content, &mut env);
    let total = u32::try_from(content.len()).unwrap();
    for round in 0..50_u64 {
        let now = Time::from_millis(round * 600);
        let requests: Vec<(Peer, u32)> = (env.out.drain(..))
            .filter_map(|output| match output {
                Output::Send { to, frame: Frame { body, .. }, .. } => Some((to, body)),
                _ => None,
            })
            .filter_map(|(to, body)| match body {
                Body::BlobRequest { offset, .. } => Some((to, offset)),
                _ => None,
            })
            .collect();
        let mut fx = env.fx(now);
        for (to, offset) in requests {
            let end = (offset + 32 * 1024).min(total);
            let good = content.slice(offset as usize..end as usize);
            let bad = Bytes::from(vec![8; good.len()]);
            // Peer 2 always responds first, even to requests sent to peer 1.
            transfer.on_chunk(peer(2), digest, total, (offset, bad), &mut bundles, &mut fx);
            if to == peer(1) {
                transfer.on_chunk(peer(1), digest, total, (offset, good), &mut bundles, &mut fx);
            }
        }
        transfer.retry(&mut bundles, &mut fx);
        if transfer.verified.contains_key(&digest) {
            return;
        }
    }
    panic!("the transfer never completed");
}

#[test]
fn dropping_bundle_refuses_parked_requests() {
    let content = Bytes::from(vec![7; 40_000]);
    let mut env = TestEnv::new();
    let (mut transfer, mut bundles, digest) = setup(&content, &mut env);
    env.out.clear();
    let mut fx = env.fx(Time::ZERO);
    let requester = peer(3);
    transfer.on_request(requester, ((digest, 0, 1_000), None), None, &bundles, &mut fx);
    assert!(fx.out.is_empty(), "the request is parked");
    bundles.retain(&BTreeMap::new(), |_| None, &mut Content::new(), &mut fx);
    transfer.refuse_unwanted(&bundles, &mut fx);
    let refused = env.out.iter().any(|output| {
            matches!(output, Output::Send { to, frame: Frame { body: Body::BlobNotFound { .. }, .. }, .. } if *to == requester)
        });
    assert!(refused, "{:?}", env.out);
    assert!(transfer.single_source.is_empty());
}
