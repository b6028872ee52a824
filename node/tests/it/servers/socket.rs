//! Tests the binary evaluation protocol of `docs/socket.md` with a handwritten client.

use std::io::{Read, Write};
use std::net::TcpStream;

use cairn_harness::slot;
use cairn_ruleset::context;
use serde_json::{Value, json};

use super::launch::Server;

const EVALUATE: u32 = 1;
const ROLL: u32 = 2;
const RESOLVE: u32 = 5;
const VERSION: u32 = 16;
const RESULTS: u32 = 17;
const ROLLED: u32 = 18;
const REFUSED: u32 = 19;

/// A framed connection.
pub(super) struct Frames<S>(S);

impl<S: Read + Write> Frames<S> {
    /// Upgrades the connection and returns it with the initial version frame.
    pub(super) fn open(stream: S, query: &str) -> (Frames<S>, Value) {
        Frames::open_with(stream, query, "")
    }

    pub(super) fn open_with(mut stream: S, query: &str, headers: &str) -> (Frames<S>, Value) {
        let head = format!(
            "GET /v1/socket{query} HTTP/1.1\r\nhost: localhost\r\nconnection: upgrade\r\n\
             upgrade: cairn/1\r\n{headers}\r\n"
        );
        stream.write_all(head.as_bytes()).unwrap();
        let mut response = Vec::new();
        while !response.ends_with(b"\r\n\r\n") {
            let mut byte = [0];
            stream.read_exact(&mut byte).unwrap();
            response.extend(byte);
        }
        let response = String::from_utf8(response).unwrap();
        assert!(response.starts_with("HTTP/1.1 101"), "{response}");
        let mut frames = Frames(stream);
        let (kind, version) = frames.next();
        assert_eq!(kind, VERSION);
        (frames, serde_json::from_slice(&version).unwrap())
    }

    pub(super) fn send(&mut self, kind: u32, body: &[u8]) {
        self.0.write_all(&frame(kind, body)).unwrap();
    }

    pub(super) fn next(&mut self) -> (u32, Vec<u8>) {
        let mut head = [0; 8];
        self.0.read_exact(&mut head).unwrap();
        let [length, kind] =
            [0, 4].map(|at| u32::from_le_bytes(head[at..at + 4].try_into().unwrap()));
        let mut body = vec![0; length as usize];
        self.0.read_exact(&mut body).unwrap();
        (kind, body)
    }

    /// Returns the fired and the disabled rules, as fragment and rule indexes.
    pub(super) fn evaluate(&mut self, context: &[u8]) -> [Vec<(u16, u16)>; 2] {
        self.send(EVALUATE, &item(0, context));
        let (kind, body) = self.next();
        assert_eq!(kind, RESULTS);
        let mut body = Body(&body[8..]);
        assert_eq!(body.u16(), 0, "refused");
        [(); 2].map(|()| body.rules())
    }

    fn assert_refused(&mut self, kind: u32, body: &[u8], code: &str) {
        self.send(kind, body);
        let (kind, problem) = self.next();
        let problem: Value = serde_json::from_slice(&problem).unwrap();
        assert_eq!((kind, &problem["code"]), (REFUSED, &json!(code)), "{problem}");
    }
}

fn frame(kind: u32, body: &[u8]) -> Vec<u8> {
    let length = u32::try_from(body.len()).unwrap();
    [&length.to_le_bytes()[..], &kind.to_le_bytes(), body].concat()
}

struct Body<'a>(&'a [u8]);

impl Body<'_> {
    fn take<const N: usize>(&mut self) -> [u8; N] {
        let (taken, rest) = self.0.split_first_chunk().unwrap();
        self.0 = rest;
        *taken
    }

    fn u16(&mut self) -> u16 {
        u16::from_le_bytes(self.take())
    }

    fn u32(&mut self) -> u32 {
        u32::from_le_bytes(self.take())
    }

    fn rules(&mut self) -> Vec<(u16, u16)> {
        (0..self.u32()).map(|_| (self.u16(), self.u16())).collect()
    }

    fn loot(&mut self) -> Vec<(u32, String)> {
        let mut loot = Vec::new();
        for _ in 0..self.u32() {
            let (count, length) = (self.u32(), usize::from(self.u16()));
            let (item, rest) = self.0.split_at(length);
            self.0 = rest;
            loot.push((count, String::from_utf8(item.to_vec()).unwrap()));
        }
        loot
    }
}

/// Encodes a context as a batch item without pity counters.
fn item(kind: u16, context: &[u8]) -> Vec<u8> {
    let length = u32::try_from(context.len()).unwrap();
    [&kind.to_le_bytes()[..], &[0, 0], &length.to_le_bytes(), context].concat()
}

fn level_context(level: i64, seed: u64) -> Vec<u8> {
    let mut bytes = Vec::new();
    context::write(&mut bytes, 0, 1_800_000_000_000, seed, 1, &[level]);
    bytes
}

fn rules(bonus: u32) -> String {
    format!(
        r#"
ruleset "hunt" {{
  dialect = 1
  context = "hunt@1"
}}
param "bonus" {{
  type    = int
  default = {bonus}
  range   = [0, 100]
  override {{
    zone  = "north"
    value = 99
  }}
}}
trigger "boss_kill" {{ fields = {{ level = int(1, 100) }} }}
loot_table "chest" {{
  entry "gold" {{ weight = 1 }}
  entry "crown" {{
    weight = 1
    when   = trigger.level >= 3
  }}
}}
rule "drop" {{
  on   = boss_kill
  when = trigger.level > 1
  emit "loot" {{
    table = chest
    count = 2
    coins = param.bonus + trigger.level
  }}
}}
"#
    )
}

#[test]
fn socket_evaluates_batches_and_pushes_new_versions() {
    let _slot = slot::take();
    let home = tempfile::tempdir().unwrap();
    let file = home.path().join("rules/hunt.rules.hcl");
    std::fs::create_dir(file.parent().unwrap()).unwrap();
    std::fs::write(&file, rules(5)).unwrap();
    let dev = Server::dev(home.path(), file.parent().unwrap(), "--nodes 1");
    let stream = TcpStream::connect(dev.api.trim_start_matches("http://")).unwrap();

    let (mut frames, version) = Frames::open(stream, "?channel=hunt/dev&zone=north");
    assert_eq!(version["params"], json!([{"name": "bonus", "type": "int", "raw": "99"}]));
    assert_eq!(version["fragments"][0]["rules"][0]["name"], "drop");
    assert_eq!(version["triggers"][0]["fields"][0]["max"], "100");

    // An invalid item gets an error without affecting the rest of the batch.
    let batch = [level_context(50, 7), level_context(0, 7), level_context(1, 7)]
        .map(|context| item(0, &context))
        .concat();
    frames.send(EVALUATE, &batch);
    let (kind, body) = frames.next();
    assert_eq!(kind, RESULTS);
    let mut body = Body(&body);
    let _staleness_ms = body.u32();
    let _length = body.u32();
    assert_eq!((body.u16(), body.rules(), body.rules()), (0, vec![(0, 0)], vec![]));
    assert_eq!((body.u32(), body.u16(), body.u16(), body.u16()), (1, 0, 0, 0), "one outcome");
    assert_eq!((body.u32(), i64::from_le_bytes(body.take())), (1, 149), "payload");
    let (loot, misses) = (body.loot(), body.u32());
    assert_eq!(misses, 0);
    // The same evaluation over HTTP gives the same outcome.
    let request = json!({"requests": [
        {"trigger": "boss_kill", "context": {"level": 50}, "seed": 7, "player": 1, "zone": "north"}
    ]});
    let response = dev.request("POST /v1/evaluate").body(request.to_string()).json();
    let outcome = &response["results"][0]["outcomes"][0];
    let expected: Vec<Value> =
        loot.iter().map(|(count, item)| json!({"item": item, "count": count})).collect();
    assert_eq!((&outcome["loot"], &outcome["payload"]), (&json!(expected), &json!({"coins": 149})));
    let length = body.u32() as usize;
    let (refused, rest) = body.0.split_at(length);
    assert_eq!(refused[..2], [1, 0]);
    let problem: Value = serde_json::from_slice(&refused[2..]).unwrap();
    assert_eq!([&problem["code"], &problem["field"]], ["out-of-range", "context.level"]);
    body.0 = rest;
    assert_eq!((body.u32(), body.u16(), body.rules().len()), (18, 0, 0), "no rule fires");

    // Malformed frames are rejected without closing the connection.
    frames.assert_refused(RESOLVE, &[0; 7], "bad-frame");
    frames.assert_refused(RESOLVE, &(-1_i64).to_le_bytes(), "out-of-range");
    frames.assert_refused(77, &[], "unknown-kind");
    frames.assert_refused(EVALUATE, &item(0, &level_context(1, 1))[..20], "bad-frame");
    frames.assert_refused(EVALUATE, &item(9, &[]), "bad-frame");
    frames.assert_refused(EVALUATE, &item(0, &[]).repeat(1_025), "too-many");
    frames.assert_refused(
        ROLL,
        &[&[1, 0, 0, 0, 2, 0][..], b"no", &item(2, &[])].concat(),
        "unknown-name",
    );
    // Without a trigger no conditions are evaluated, so the crown is excluded.
    frames.send(
        ROLL,
        &[&[3, 0, 0, 0, 5, 0][..], b"chest", &item(2, &level_context(1, 9)[..64])].concat(),
    );
    let (kind, body) = frames.next();
    let drops = Body(&body[4..]).loot();
    assert!(kind == ROLLED && drops.len() == 3 && drops.iter().all(|(_, item)| item == "gold"));

    // Pipelined requests may produce more responses than the agent buffers.
    let thousand =
        [&[0xe8, 3, 0, 0, 5, 0][..], b"chest", &item(2, &level_context(1, 9)[..64])].concat();
    frames.0.write_all(&frame(ROLL, &thousand).repeat(100)).unwrap();
    for _ in 0..100 {
        let (kind, body) = frames.next();
        assert_eq!((kind, Body(&body[4..]).loot().len()), (ROLLED, 1_000));
    }

    // A new version is pushed before the first response that uses it.
    std::fs::write(&file, rules(7)).unwrap();
    let (kind, version) = frames.next();
    let version: Value = serde_json::from_slice(&version).unwrap();
    assert_eq!((kind, &version["generation"]), (VERSION, &json!(2)), "{version}");
    assert_eq!(frames.evaluate(&level_context(2, 1)), [vec![(0, 0)], vec![]]);

    // An oversized frame closes the connection.
    frames.0.write_all(&[0xff; 8]).unwrap();
    let (kind, problem) = frames.next();
    assert!(kind == REFUSED && String::from_utf8(problem).unwrap().contains("limit 1048576"));
    assert_eq!(frames.0.read(&mut [0]).unwrap(), 0);

    dev.request("GET /v1/socket").returns(426);
    dev.request("GET /v1/socket?channel=no/no").returns(426);
    dev.request("POST /v1/socket").returns(405);
}
