//! A bundle that is cut or changed anywhere is refused over HTTP, with a reason, and the node goes
//! on.
#![allow(clippy::disallowed_types, reason = "shell code runs on the real clock")]

use std::path::Path;

use bytes::Bytes;
use cairn::agent::{AgentConfig, Compile};
use cairn::api::ApiConfig;
use cairn::coordinator::embedded::Embedded;
use cairn::identity::{Offer, Package, blobs_of, seal_head};
use cairn::node::Node;
use cairn::{compile, trust};
use cairn_harness::deadline;
use cairn_ruleset::envelope::Envelope;
use cairn_ruleset::trust::Role;
use cairn_ruleset::upload::Upload;
use cairn_types::deflate;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use crate::HUNT;

/// Returns the status and the whole response. The socket is raw so that the length can be false.
async fn put(api: &str, body: &[u8]) -> (u16, String) {
    put_announcing(api, body.len(), body).await
}

async fn put_announcing(api: &str, length: usize, body: &[u8]) -> (u16, String) {
    let host = api.strip_prefix("http://").unwrap();
    let mut stream = TcpStream::connect(host).await.unwrap();
    let head = format!(
        "PUT /v1/bundles HTTP/1.1\r\nhost: {host}\r\nconnection: close\r\ncontent-length: {length}\r\n\r\n"
    );
    stream.write_all(head.as_bytes()).await.unwrap();
    stream.write_all(body).await.unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).await.unwrap();
    (answer.split(' ').nth(1).unwrap().parse().unwrap(), answer)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_bundle_that_is_cut_or_changed_anywhere_is_refused() {
    let _serial = deadline::lock();
    let home = tempfile::tempdir().unwrap();
    let keys = home.path().join("keys");
    let trusted = trust::create(&keys).unwrap();
    let publisher = trust::secret(&keys, Role::Publisher).unwrap();
    let program = compile::judge(Path::new(HUNT)).unwrap().program().unwrap();
    let built = compile::bundle(&program, "1.0.0", "").unwrap();
    let envelope = Envelope::seal(&built.manifest, &[&publisher]).unwrap();
    let head = seal_head(&envelope, &built.manifest, 1, &publisher);
    let (refs, encoded) = (blobs_of(&built.manifest), Bytes::from(envelope.encode()));
    let offer =
        |included| Offer { head: head.clone(), envelope: encoded.clone(), included }.encode();
    let (manifest_only, beyond) = (offer(Vec::new()), offer(vec![9_999]));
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
    let api = node.place().api;

    let refused = async |what: String, body: &[u8]| {
        let (status, answer) = put(&api, body).await;
        assert_eq!(status, 422, "{what}: {answer}");
        assert!(answer.contains("application/problem+json"), "{what}: {answer}");
        assert!(answer.contains("\"detail\":\""), "{what}: {answer}");
    };
    // A prime stride meets every part of the package, and each of the eight bits.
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
    refused("a fragment that does not exist".to_owned(), &beyond).await;
    let endless = [&streamed[..first_fragment], &[0xff; 4]].concat();
    refused("a fragment of 4 GiB".to_owned(), &endless).await;
    // Nothing of all that was kept or registered.
    let (status, answer) = put(&api, &manifest_only).await;
    let all = format!("{{\"missing\":{:?}}}", Vec::from_iter(0..refs.len())).replace(' ', "");
    assert!(status == 202 && answer.ends_with(&all), "{answer}");
    assert_eq!(put(&api, &streamed).await.0, 201);
    assert_eq!(put(&api, &package).await.0, 200);
    assert_eq!(put(&api, &manifest_only).await.0, 200);

    let (status, answer) = put_announcing(&api, 100 << 20, &[]).await;
    assert!(
        status == 413 && answer.contains("limit 69206016") && answer.contains("64 MiB"),
        "{answer}"
    );
    node.stop().await;
}
