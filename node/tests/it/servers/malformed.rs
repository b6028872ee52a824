//! A truncated or corrupted bundle upload is rejected with a reason, and the node keeps serving.
#![allow(clippy::disallowed_types, reason = "shell code runs on the real clock")]

use std::path::Path;

use bytes::Bytes;
use cairn::serving::node::Node;
use cairn_agent::agent::AgentConfig;
use cairn_api::ApiConfig;
use cairn_authoring::compile;
use cairn_coordinator::embedded::Embedded;
use cairn_harness::slot;
use cairn_ruleset::envelope::Envelope;
use cairn_ruleset::trust::Role;
use cairn_ruleset::upload::Upload;
use cairn_runtime::stage::Compile;
use cairn_trust::directory;
use cairn_trust::identity::{Offer, Package, blobs_of, seal_head};
use cairn_types::deflate;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use crate::HUNT;

/// Returns the status and the whole response. The socket is raw so that the length can be false.
async fn put(api: &str, body: &[u8]) -> (u16, String) {
    put_with_length(api, body.len(), body).await
}

async fn put_with_length(api: &str, length: usize, body: &[u8]) -> (u16, String) {
    let host = api.strip_prefix("http://").unwrap();
    let mut stream = TcpStream::connect(host).await.unwrap();
    let head = format!(
        "PUT /v1/bundles HTTP/1.1\r\nhost: {host}\r\nconnection: close\r\ncontent-length: {length}\r\n\r\n"
    );
    stream.write_all(head.as_bytes()).await.unwrap();
    stream.write_all(body).await.unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).await.unwrap();
    (response.split(' ').nth(1).unwrap().parse().unwrap(), response)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn truncated_or_corrupted_bundle_is_rejected() {
    let _slot = slot::take();
    let home = tempfile::tempdir().unwrap();
    let keys = home.path().join("keys");
    let trusted = directory::create(&keys).unwrap();
    let publisher = directory::secret(&keys, Role::Publisher).unwrap();
    let program = compile::check(Path::new(HUNT)).unwrap().program().unwrap();
    let built = compile::bundle(&program, "1.0.0", "").unwrap();
    let envelope = Envelope::seal(&built.manifest, &[&publisher]).unwrap();
    let head = seal_head(&envelope, &built.manifest, 1, &publisher);
    let (refs, encoded) = (blobs_of(&built.manifest), Bytes::from(envelope.encode()));
    let offer =
        |included| Offer { head: head.clone(), envelope: encoded.clone(), included }.encode();
    let (manifest_only, bad_index) = (offer(Vec::new()), offer(vec![9_999]));
    let mut streamed = offer((0..).take(refs.len()).collect());
    let first_fragment = streamed.len();
    for blob in &refs {
        let bytes = &built.blobs[&blob.digest];
        let bytes = deflate::compress(bytes).unwrap_or_else(|| bytes.clone());
        streamed.extend([&(bytes.len() as u32).to_le_bytes(), &bytes[..]].concat());
    }
    let upload = Bytes::from(Upload::new(envelope, built.blobs).unwrap().encode());
    let package = Package { head, upload }.encode();

    let mut config = AgentConfig::new(
        home.path().join("state"),
        "solo".to_owned(),
        trusted,
        Embedded::in_memory(),
        vec!["hunt/prod".to_owned()],
    );
    config.compile = Compile::InProcess;
    let listen = "127.0.0.1:0".parse().unwrap();
    let api = ApiConfig { listen, https: None, socket: None, metrics: None };
    let node = Node::start(config, api).await.unwrap();
    let api = node.info().api;

    let refused = async |case: String, body: &[u8]| {
        let (status, response) = put(&api, body).await;
        assert_eq!(status, 422, "{case}: {response}");
        assert!(response.contains("application/problem+json"), "{case}: {response}");
        assert!(response.contains("\"detail\":\""), "{case}: {response}");
    };
    // A prime stride covers every part of the package and all eight bit positions.
    for (format, body) in [("whole", &package), ("streamed", &streamed)] {
        for at in (0..body.len() * 8).step_by(241) {
            let mut changed = body.clone();
            changed[at / 8] ^= 1 << (at % 8);
            refused(format!("{format}, bit {at}"), &changed).await;
        }
        for length in (0..body.len()).step_by(67) {
            refused(format!("{format}, {length} bytes"), &body[..length]).await;
        }
        refused(format!("{format}, one more byte"), &[body, &[0][..]].concat()).await;
    }
    refused("a fragment that does not exist".to_owned(), &bad_index).await;
    let oversized = [&streamed[..first_fragment], &[0xff; 4]].concat();
    refused("a fragment of 4 GiB".to_owned(), &oversized).await;
    // None of the rejected uploads was stored or registered.
    let (status, response) = put(&api, &manifest_only).await;
    let all = format!("{{\"missing\":{:?}}}", Vec::from_iter(0..refs.len())).replace(' ', "");
    assert!(status == 202 && response.ends_with(&all), "{response}");
    assert_eq!(put(&api, &streamed).await.0, 201);
    assert_eq!(put(&api, &package).await.0, 200);
    assert_eq!(put(&api, &manifest_only).await.0, 200);

    let (status, response) = put_with_length(&api, 100 << 20, &[]).await;
    assert!(
        status == 413 && response.contains("limit 69206016") && response.contains("64 MiB"),
        "{response}"
    );
    node.stop().await;
}
