//! Compatibility with the files and responses of release 0.5.1; see `tests/samples/README.md`.

use std::fs;
use std::io::{Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::sync::mpsc;
use std::time::{Duration, UNIX_EPOCH};

use cairn_api::cursor;
use cairn_harness::blocking::{Cli, Process};
use cairn_harness::http::Request;
use cairn_harness::signal::Signal;
use cairn_harness::{TIMEOUT, slot};
use cairn_sdk::Reader;
use cairn_store::StateDir;
use cairn_trust::directory;
use cairn_trust::identity::Verifier;
use cairn_trust::token::{self, TokenRole};
use serde_json::Value;
use tempfile::TempDir;

use crate::cairn;

/// Each channel with its live version.
const CHANNELS: [(&str, &str); 4] = [
    ("hunt/prod", "1.0.0"),
    ("golden_hunt/v3", "3.0.0"),
    ("golden_hunt/v4", "4.0.0"),
    ("golden_hunt/v5", "5.0.0"),
];

fn unpack() -> TempDir {
    let home = tempfile::tempdir().unwrap();
    let sample = concat!(env!("CARGO_MANIFEST_DIR"), "/../tests/samples/0.5.1/data.tar.gz");
    Cli::new("tar").dir(&home).ok(&["-xzf", sample]);
    home
}

/// Starts the sample's controller, and returns it with the URL of its API.
fn start(home: &Path) -> (Process, String) {
    let channels = CHANNELS.map(|(channel, _)| channel);
    let agent = cairn().dir(home).serve(&format!(
        "agent --embedded --name alpha --state alpha --trust keys --files files --channel {} \
         --gossip 127.0.0.1:0 --api 127.0.0.1:0 --ready-file ready",
        channels.join(",")
    ));
    let api = agent.ready_file()["api"].as_str().unwrap().to_owned();
    (agent, api)
}

/// Splits what the evaluation socket sent after the HTTP header into kinds and bodies.
fn frames(received: &[u8]) -> Vec<(u32, &[u8])> {
    let start = received.windows(4).position(|bytes| bytes == b"\r\n\r\n").unwrap() + 4;
    let (mut rest, mut frames) = (&received[start..], Vec::<(u32, &[u8])>::new());
    while !rest.is_empty() {
        let [length, kind] =
            [0, 4].map(|at| u32::from_le_bytes(*rest[at..].first_chunk().unwrap()));
        let (body, after) = rest[8..].split_at(length as usize);
        // The agent announces the version again when its machine code is ready.
        if kind != 16 || !frames.iter().any(|&(earlier, _)| earlier == kind) {
            frames.push((kind, body));
        }
        rest = after;
    }
    frames
}

#[test]
#[ignore = "needs tar"]
fn sdk_reads_live_records_and_images() {
    let home = unpack();
    let pin = |channel| Reader::open(&home.path().join("alpha"), channel).unwrap().pin();
    for (channel, version) in CHANNELS {
        let live = pin(channel);
        assert_eq!((live.generation, live.version.as_str()), (1, version));
    }
    let live = pin("hunt/prod");
    assert_eq!(live.kills().names(), ["bonus"]);
    assert_eq!(live.file("config/motd.txt").unwrap(), b"Welcome\n");
    let axe = live.data_table("weapons").unwrap().row("axe").unwrap();
    assert_eq!(axe.get("damage").unwrap().raw(), Some(300));
}

#[test]
#[ignore = "needs tar"]
fn golden_token_verifies_and_is_reproduced() {
    let home = unpack();
    let golden = fs::read_to_string(home.path().join("token.jwt")).unwrap();
    let verifier = Verifier::new(directory::open_with(&home.path().join("keys"), None).unwrap());
    let operator = directory::read_key(&home.path().join("keys/operator.key")).unwrap();
    let issued = UNIX_EPOCH + Duration::from_secs(1_798_422_794);
    let (role, ttl) = (TokenRole::Publisher, Duration::from_secs(3_600));
    assert_eq!(
        token::check(golden.trim(), &verifier, issued),
        Ok(token::Grant { role, scope: None })
    );
    assert_eq!(token::issue(&operator, &verifier.cluster(), role, ttl, issued), golden.trim());
}

#[test]
#[ignore = "needs tar"]
fn killed_controller_recovers_peers_dead_letters_and_cursors() {
    let _slot = slot::take();
    let home = unpack();
    let read = |path| fs::read_to_string(home.path().join(path)).unwrap();
    assert!(StateDir::open(&unpack().path().join("alpha")).unwrap().mark_running(), "no crash");

    // The recorded port may belong to another process by now.
    let peer = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = peer.local_addr().unwrap().port();
    let peers = format!("{}:{port}\n", read("alpha/peers").rsplit_once(':').unwrap().0);
    fs::write(home.path().join("alpha/peers"), peers).unwrap();
    let ((sender, dialled), acceptor) = (mpsc::channel(), peer.try_clone().unwrap());
    std::thread::spawn(move || sender.send(acceptor.accept().is_ok()));
    let (_agent, api) = start(home.path());
    assert_eq!(dialled.recv_timeout(TIMEOUT), Ok(true));

    let first = |path: &str| Request::new(&api, &format!("GET {path}")).json()["events"][0].take();
    assert_eq!(first("/v1/events/aside")["payload"], "dead-letter");
    let text = read("cursor").trim().to_owned();
    // Release 0.6 reads the marker of a retained previous incarnation and rewrites it as an extension field.
    let decoded = cursor::decode(&text).unwrap();
    let rewritten = cursor::encode(&decoded);
    assert_eq!(cursor::decode(&rewritten).unwrap(), decoded);
    for (consumer, text) in [("reader", text), ("other", rewritten)] {
        let path = format!("/v1/events?consumer={consumer}&topics=sample&wait=30s&cursor={text}");
        assert_eq!(first(&path)["payload"], "after-cursor");
    }
}

/// Games that are linked with an older SDK read these files.
#[test]
#[ignore = "needs tar"]
fn derived_files_are_rebuilt_byte_for_byte() {
    let _slot = slot::take();
    let (golden, home) = (unpack(), unpack());
    fs::remove_file(home.path().join("alpha/peers")).unwrap();
    let derived = ["alpha/images", "alpha/live"];
    derived.iter().for_each(|dir| fs::remove_dir_all(home.path().join(dir)).unwrap());
    start(home.path()).0.stop(Signal::TERM).ok();

    for dir in derived {
        for entry in fs::read_dir(golden.path().join(dir)).unwrap() {
            let path = Path::new(dir).join(entry.unwrap().file_name());
            // `live/agent` and `live/api` differ in every run.
            if path.extension().is_some() {
                let read = |root: &TempDir| fs::read(root.path().join(&path)).ok();
                assert_eq!(read(&home), read(&golden), "{}", path.display());
            }
        }
    }
    let current = |root: &TempDir| root.path().join("files/hunt/prod/current").read_link().unwrap();
    assert_eq!(current(&home), current(&golden));
}

#[test]
#[ignore = "needs tar"]
fn socket_gives_the_recorded_responses() {
    let _slot = slot::take();
    let home = unpack();
    fs::remove_file(home.path().join("alpha/peers")).unwrap();
    let (_agent, api) = start(home.path());
    let mut stream = TcpStream::connect(api.trim_start_matches("http://")).unwrap();
    stream.set_read_timeout(Some(TIMEOUT)).unwrap();
    stream.write_all(&fs::read(home.path().join("socket.sent")).unwrap()).unwrap();
    let mut received = Vec::new();
    stream.read_to_end(&mut received).unwrap();

    let golden = fs::read(home.path().join("socket.received")).unwrap();
    let (actual, golden) = (frames(&received), frames(&golden));
    assert_eq!(actual.iter().map(|(kind, _)| *kind).collect::<Vec<_>>(), [20, 20, 16, 17, 18, 19]);
    let json = |body| serde_json::from_slice::<Value>(body).unwrap();
    for ((kind, actual), (_, golden)) in actual.into_iter().zip(golden) {
        match kind {
            // A later release may add fields to the version.
            16 => {
                for (name, value) in json(golden).as_object().unwrap() {
                    assert!(name == "staleness_ms" || json(actual)[name] == *value, "{name}");
                }
            }
            // Results start with the staleness.
            17 | 18 => assert_eq!(actual[4..], golden[4..], "kind {kind}"),
            19 => assert_eq!(json(actual)["code"], json(golden)["code"]),
            _ => assert_eq!(actual, golden),
        }
    }
}
