//! Tests of a five-node `cairn dev` process: live edits, rollback, the API, and cleanup on exit.

mod inputs;
mod restart;

use std::collections::BTreeSet;
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpStream;
use std::path::{Path, PathBuf};

use cairn_harness::blocking::Process;
use cairn_harness::files::copy;
use cairn_harness::http::Request;
use cairn_harness::signal::Signal;
use cairn_harness::slot;
use serde_json::Value;

use super::launch::{self, apis};
use crate::{HUNT, cairn};

/// A `cairn dev` process with a private `TMPDIR`, so that leftover files can be detected.
struct Dev {
    process: Process,
    home: tempfile::TempDir,
}

impl Dev {
    fn start(extra: &[&str]) -> Dev {
        let home = tempfile::tempdir().unwrap();
        copy(HUNT, home.path().join("rules"));
        Dev { process: Dev::spawn(home.path(), extra), home }
    }

    fn spawn(home: &Path, extra: &[&str]) -> Process {
        launch::dev(home, home.join("rules")).log(home.join("log")).spawn(extra)
    }

    fn rules(&self, name: &str) -> PathBuf {
        self.home.path().join("rules").join(name)
    }

    /// Stops the process with `signal` and asserts that it cleaned up.
    fn stop(mut self, signal: Signal) {
        self.process.signal(signal);
        self.process.until(&["stopped"]);
        self.process.wait().ok();
        self.assert_clean();
        assert!(!self.home.path().join("ready.json").exists());
    }

    fn assert_clean(&self) {
        let tmp = self.home.path().join("tmp");
        let left: Vec<_> = std::fs::read_dir(tmp).unwrap().map(|e| e.unwrap().path()).collect();
        assert_eq!(left, Vec::<PathBuf>::new());
        // Detect leaked child processes by their inherited `TMPDIR`.
        let mark = self.home.path().join("tmp").display().to_string();
        for process in std::fs::read_dir("/proc").unwrap().flatten() {
            let environ = std::fs::read(process.path().join("environ")).unwrap_or_default();
            let environ = String::from_utf8_lossy(&environ).into_owned();
            assert!(!environ.contains(&format!("TMPDIR={mark}")), "{:?} runs", process.path());
        }
    }
}

#[track_caller]
fn get(api: &str, path: &str) -> Value {
    Request::new(api, &format!("GET {path}")).json()
}

fn live_versions(apis: &[String]) -> BTreeSet<String> {
    let live = apis.iter().map(|api| get(api, "/v1/ruleset"));
    live.map(|live| live["version"].as_str().unwrap().to_owned()).collect()
}

#[test]
fn edits_go_live_broken_ones_do_not_and_a_rollback_needs_no_download() {
    let _slot = slot::take();
    let mut dev = Dev::start(&[]);
    dev.process.until(&["activated", "0.0.1", "5/5"]);
    dev.process.until(&["ready", "CAIRN_ADDR=", "CAIRN_KEYS="]);
    let ready = dev.process.ready_file();
    assert_eq!(ready["channel"], "hunt/dev");
    let apis = apis(&ready);
    let keys = ready["keys"].as_str().unwrap().to_owned();
    assert_eq!(apis.len(), 5);
    for node in ready["nodes"].as_array().unwrap() {
        assert!(Path::new(node["socket"].as_str().unwrap()).exists());
        assert!(node["gossip"].as_str().unwrap().starts_with("127.0.0.1:"));
        assert_eq!(node["id"].as_str().unwrap().len(), 32);
    }
    let first = get(&apis[0], "/v1/ruleset");
    assert_eq!((first["version"].as_str(), first["generation"].as_u64()), (Some("0.0.1"), Some(1)));
    assert!(first["staleness_ms"].is_u64() && first["digest"].as_str().unwrap().len() == 64);
    // A game compares this with the constant in its generated code.
    let rules = dev.home.path().join("rules");
    let generated = cairn().args("codegen --lang ts").run(&[rules]);
    let schema = format!("export const SCHEMA = {};", first["schema"]);
    assert!(generated.stdout.contains(&schema), "{schema}");

    // Every node returns the same results for a batch.
    let batch = r#"{"requests":[{"trigger":"boss_kill","rule":"crypt_drop","seed":7,"context":{"level":50,"zone":"crypt","party":2}}]}"#;
    let results: BTreeSet<String> = apis
        .iter()
        .map(|api| {
            let response = Request::new(api, "POST /v1/evaluate").body(batch).json();
            assert_eq!(response["version"], "0.0.1");
            response["results"].to_string()
        })
        .collect();
    assert_eq!(results.len(), 1);

    // Changing a weight deploys a new version.
    let crypt = dev.rules("crypt.rules.hcl");
    let text = std::fs::read_to_string(&crypt).unwrap();
    std::fs::write(&crypt, text.replace("weight = 900", "weight = 800")).unwrap();
    let line = dev.process.until(&["activated", "0.0.2", "5/5"]);
    assert!(line.contains(" ms"), "{line}");
    assert_eq!(live_versions(&apis), BTreeSet::from(["0.0.2".to_owned()]));
    let second = get(&apis[4], "/v1/ruleset");
    assert_ne!(second["digest"], first["digest"]);

    // A comment-only edit creates no version.
    let edited = std::fs::read_to_string(&crypt).unwrap();
    std::fs::write(&crypt, format!("{edited}\n# Nothing new.\n")).unwrap();
    dev.process.until(&["unchanged", "0.0.2"]);
    assert_eq!(live_versions(&apis), BTreeSet::from(["0.0.2".to_owned()]));

    // An invalid edit prints diagnostics and changes nothing.
    let edited = std::fs::read_to_string(&crypt).unwrap();
    std::fs::write(&crypt, edited.replace("on   = boss_kill", "on   = ")).unwrap();
    let line = dev.process.until(&["broken", "0.0.2 stays live"]);
    assert!(line.contains("error"), "{line}");
    let stdout = dev.process.stdout();
    for part in ["crypt.rules.hcl:", "^", "error[C", "cause", "fix"] {
        assert!(stdout.contains(part), "no {part:?} in {stdout}");
    }
    assert_eq!(live_versions(&apis), BTreeSet::from(["0.0.2".to_owned()]));

    // Roll back with the CLI, through a node other than the publisher.
    let report =
        cairn().agent(&apis[2]).keys(&keys).json(&["rollback", "--reason", "drops too high"]);
    assert_eq!(
        (report["version"].as_str(), report["generation"].as_u64()),
        (Some("0.0.1"), Some(3))
    );
    let line = dev.process.until(&["activated", "0.0.1", "5/5"]);
    assert!(line.contains("drops too high"), "{line}");
    for api in &apis {
        let live = get(api, "/v1/ruleset");
        assert_eq!((&live["digest"], live["generation"].as_u64()), (&first["digest"], Some(3)));
    }
    let history = get(&apis[1], "/v1/channels/hunt/dev");
    assert_eq!(history["chain"][0]["reason"], "drops too high");
    assert_eq!(history["chain"].as_array().unwrap().len(), 3);

    dev.stop(Signal::INT);
}

#[test]
fn warnings_of_an_edit_that_goes_live_are_shown() {
    let _slot = slot::take();
    let mut dev = Dev::start(&[]);
    dev.process.until(&["ready"]);
    assert!(!dev.process.stdout().contains("warned"), "{}", dev.process.stdout());
    let crypt = dev.rules("crypt.rules.hcl");
    let text = std::fs::read_to_string(&crypt).unwrap();
    let idle = "param \"idle\" {\n  type    = bool\n  default = true\n}\n";
    std::fs::write(&crypt, format!("{text}\n{idle}")).unwrap();
    dev.process.until(&["warned", "1 warning"]);
    let stdout = dev.process.stdout();
    assert!(stdout.contains("warning[C1101]") && stdout.contains("idle"), "{stdout}");
    dev.process.until(&["activated", "0.0.2", "5/5"]);
    dev.stop(Signal::INT);
}

#[test]
fn valid_edits_of_plain_files_and_table_sources_go_live() {
    let _slot = slot::take();
    let mut dev = Dev::start(&[]);
    dev.process.until(&["ready"]);
    let api = apis(&dev.process.ready_file()).pop().unwrap();
    std::fs::create_dir(dev.rules("../config")).unwrap();
    let (yaml, csv) = (dev.rules("../config/a.yaml"), dev.rules("../t.csv"));
    std::fs::write(&yaml, "a: 1\n").unwrap();
    std::fs::write(&csv, "id\n1\n").unwrap();
    let blocks = "files \"config\" { from = \"../config\" }\ndata_table \"t\" {\n  \
                  from = \"../t.csv\"\n  key = \"id\"\n  column \"id\" { type = int }\n}\n";
    std::fs::write(dev.rules("content.rules.hcl"), blocks).unwrap();
    dev.process.until(&["activated", "0.0.2", "5/5"]);
    std::fs::write(&yaml, "a: 1\na: 2\n").unwrap();
    dev.process.until(&["broken", "0.0.2 stays live"]);
    std::fs::write(&yaml, "a: 3\n").unwrap();
    dev.process.until(&["activated", "0.0.3", "5/5"]);
    assert_eq!(Request::new(&api, "GET /v1/files/config/a.yaml").call().text(), "a: 3\n");
    std::fs::write(&csv, "id\n1\n2\n").unwrap();
    dev.process.until(&["activated", "0.0.4", "5/5"]);
    Request::new(&api, "GET /v1/tables/t/2").returns(200);
    dev.stop(Signal::INT);
}

#[test]
fn cli_and_api_follow_their_contract() {
    let _slot = slot::take();
    let mut dev = Dev::start(&[]);
    dev.process.until(&["ready"]);
    let ready = dev.process.ready_file();
    let (apis, keys) = (apis(&ready), ready["keys"].as_str().unwrap().to_owned());
    let api = &apis[0];
    let cli = cairn().agent(api).keys(&keys);
    let request = |line: &str| Request::new(api, line);

    // Conditional requests and long polling.
    let tag = request("GET /v1/ruleset").call().header("etag").unwrap().to_owned();
    request("GET /v1/ruleset?wait=50ms").header("if-none-match", &tag).returns(304);
    assert_eq!(get(api, "/v1/params/drop_bonus")["value"].to_string(), "1.25");

    // Errors are problem documents with the cause, location, limit and a hint.
    let refused = |request: Request, status: u16, expected: &[&str]| {
        let response = request.returns(status);
        assert_eq!(response.header("content-type"), Some("application/problem+json"));
        let (document, text) = (response.json().unwrap(), response.text());
        assert_eq!(document["status"], status);
        assert!(document["type"].as_str().unwrap().starts_with("urn:cairn:problem:"));
        for part in expected {
            assert!(text.contains(part), "no {part:?} in {text}");
        }
    };
    let problem = |line: &str, body: &str, status: u16, expected: &[&str]| {
        refused(request(line).body(body), status, expected);
    };
    problem("POST /v1/evaluate", "{\"requests\":[\n{oops}]}", 400, &["\"line\":2", "column"]);
    problem("POST /v1/evaluate", r#"{"requests":[{"seed":-1.5}]}"#, 400, &["requests[0].seed"]);
    for bare in
        [r#"{"rule":"crypt_drop"}"#, r#"[{"rule":"crypt_drop"}]"#, "{}", r#"{"requests":{}}"#]
    {
        problem("POST /v1/evaluate", bare, 400, &["wrap the evaluations in `requests`"]);
    }
    problem(
        "POST /v1/evaluate",
        r#"{"requests":[{"rule":"crypt_dorp"}]}"#,
        400,
        &["requests[0].rule", "crypt_drop"],
    );
    problem("POST /v1/evaluate", r#"{"requests":[{"trigger":"bos_kill"}]}"#, 400, &["boss_kill"]);
    let two_missing = r#"{"requests":[{"rule":"crypt_drop","context":{"level":1}}]}"#;
    problem("POST /v1/evaluate", two_missing, 400, &["2 fields", "`zone`", "`party`"]);
    problem(
        "POST /v1/evaluate",
        r#"{"requests":[{"rule":"crypt_drop","context":{"level":1000,"zone":"crypt","party":1}}]}"#,
        400,
        &["requests[0].context.level", "1000", "100"],
    );
    let many = format!("{{\"requests\":[{}]}}", vec!["{\"rule\":\"r\"}"; 1_025].join(","));
    problem("POST /v1/evaluate", &many, 413, &["1025", "1024"]);
    problem("POST /v1/evaluate", &"x".repeat((1 << 20) + 1), 413, &["1048577", "1048576"]);
    problem("GET /v1/params/drop_bonsu", "", 404, &["drop_bonus"]);
    problem("GET /v1/rulset", "", 404, &["/v1/ruleset"]);
    problem("DELETE /v1/ruleset", "", 405, &["DELETE"]);
    problem("GET /v1/events", "", 400, &["consumer"]);
    problem("GET /v1/events?consumer=c&cursor=%21", "", 400, &["cursor"]);
    problem("GET /v1/ruleset?wait=soon", "", 400, &["30s"]);
    problem("PUT /v1/bundles", "garbage", 422, &["bundle"]);
    problem("POST /v1/channels/hunt/dev", "garbage", 428, &["If-Match"]);
    problem("GET /v1/channels/hunt/prdo", "", 404, &["hunt/dev"]);
    problem("GET /v1/ruleset?chanel=hunt/dev", "", 400, &["chanel"]);
    problem("GET /v1/params/%ff", "", 400, &["UTF-8"]);
    let malformed = request("POST /v1/channels/hunt/dev").header("if-match", "\"now\"");
    refused(malformed.body("garbage"), 400, &["now", "If-Match"]);
    let nested = format!("{}{}", "[".repeat(200), "]".repeat(200));
    let nested =
        format!(r#"{{"requests":[{{"rule":"crypt_drop","context":{{"level":{nested}}}}}]}}"#);
    problem("POST /v1/evaluate", &nested, 400, &["requests[0]"]);
    let other_site = request("GET /v1/events?consumer=shop").header("sec-fetch-site", "cross-site");
    refused(other_site, 403, &["cross-site"]);
    let link = |line: &'static str| {
        request(line)
            .header("sec-fetch-site", "cross-site")
            .header("sec-fetch-mode", "navigate")
            .header("sec-fetch-dest", "document")
    };
    link("GET /console?channel=hunt/dev").returns(200);
    refused(link("GET /v1/events?consumer=shop"), 403, &["cross-site"]);
    let foreign = request("GET /v1/ruleset").header("origin", "http://evil.example");
    refused(foreign, 403, &["evil.example"]);

    // Health and metrics.
    Request::new(api, "GET /livez").returns(200);
    let body = request("GET /readyz?verbose").returns(200).text();
    assert!(body.contains("hunt/dev"), "{body}");
    assert!(
        Request::new(api, "GET /metrics")
            .call()
            .text()
            .contains("# TYPE cairn_alarms_total counter")
    );

    // Events: one consumer on another node, a retry, an ack.
    let tail = ["events", "tail", "--consumer", "shop", "--count", "1", "--ack", "-o", "json"];
    let opened = get(&apis[3], "/v1/events?consumer=shop&wait=0s");
    let cursor = opened["cursor"].as_str().unwrap().to_owned();
    let publish =
        r#"events publish dragon.spawn {"hp":1.50} --idempotency-key k1 --level replicated:1"#;
    let id = |accepted: Value| -> (String, bool) {
        (accepted["id"].as_str().unwrap().to_owned(), accepted["repeated"].as_bool().unwrap())
    };
    let (first, repeated) = id(cli.json(publish));
    assert!(!repeated);
    assert_eq!(id(cli.json(publish)), (first.clone(), true));
    let mut arguments = tail.to_vec();
    arguments.extend(["--cursor", &cursor]);
    let tailed = cairn().agent(&apis[3]).keys(&keys).run(&arguments).ok();
    let event = tailed.json();
    assert_eq!(
        (event["id"].as_str(), event["topic"].as_str()),
        (Some(first.as_str()), Some("dragon.spawn"))
    );
    assert!(tailed.stdout.contains(r#"{"hp":1.50}"#), "exact text");
    // After the ack, the stored cursor is past the event.
    let after = get(&apis[3], "/v1/events?consumer=shop&wait=0s");
    assert_eq!(after["events"], Value::Array(Vec::new()));

    // An SSE stream sends `open`, then each event with its cursor as the id.
    let host = apis[1].strip_prefix("http://").unwrap();
    let mut stream = TcpStream::connect(host).unwrap();
    let request = format!(
        "GET /v1/events?consumer=sse&topics=gold.rush HTTP/1.1\r\nhost: {host}\r\naccept: text/event-stream\r\n\r\n"
    );
    stream.write_all(request.as_bytes()).unwrap();
    let mut lines = BufReader::new(stream).lines().map(Result::unwrap);
    assert!(lines.by_ref().any(|line| line == "event: open"));
    for (topic, payload) in [("silver.rush", "1"), ("gold.rush", "2")] {
        id(cli.json(&["events", "publish", topic, payload]));
    }
    let data = lines.find(|line| line.starts_with("data: {\"id\"")).unwrap();
    let event: Value = serde_json::from_str(data.strip_prefix("data: ").unwrap()).unwrap();
    assert_eq!((event["topic"].as_str(), event["payload"].as_u64()), (Some("gold.rush"), Some(2)));
    drop(lines);

    // Publish, rollout, conflicts.
    let rules = dev.home.path().join("rules").display().to_string();
    cli.ok(&["publish", &rules, "--version", "1.0.0"]);
    cli.run(&["publish", &rules, "--version", "1.0.0"]).ok().prints(&["already"]);
    let crypt = dev.rules("crypt.rules.hcl");
    let text = std::fs::read_to_string(&crypt).unwrap();
    std::fs::write(&crypt, text.replace("weight = 900", "weight = 700")).unwrap();
    dev.process.until(&["activated", "0.0.2"]);
    let refused = cli.run(&["publish", &rules, "--version", "1.0.0"]).exits(7).text();
    assert!(refused.contains("1.0.0") && refused.contains("new version number"), "{refused}");
    cli.run("rollout 1.0.1 --reason r").exits(2).prints(&["1.0.0"]);
    let output = cli.run("rollout 1.0.0 --reason release --channel hunt/dev").ok().text();
    assert!(output.contains("5/5 nodes"), "{output}");
    assert_eq!(live_versions(&apis), BTreeSet::from(["1.0.0".to_owned()]));
    let status = cli.run("status").ok().text();
    assert!(status.contains("hunt/dev") && status.contains("1.0.0"), "{status}");
    cli.run("rollback --reason r --to 9.9.9").exits(2).prints(&["9.9.9"]);
    let audit = ["--reason", "r", "--actor", "ann"];
    cli.ok(&[&["rollback", "--to", "0.0.1"], &audit[..]].concat());
    assert_eq!(live_versions(&apis), BTreeSet::from(["0.0.1".to_owned()]));

    // The actor and reason are recorded. Deploying the live version again creates no generation.
    let newest = || get(api, "/v1/channels/hunt/dev")["chain"][0].clone();
    let live = newest();
    assert_eq!((live["actor"].as_str(), live["reason"].as_str()), (Some("ann"), Some("r")));
    cli.run(&["rollback", "--reason", " ", "--to", "0.0.1"]).exits(2).prints(&["empty"]);
    cli.run("rollback --reason r --to 0.0.1").ok().prints(&["already"]);
    cli.run("rollout 0.0.1 --reason r").ok().prints(&["already"]);
    assert_eq!(newest(), live);

    // The API is also served on the Unix socket.
    let socket = ready["nodes"][1]["socket"].as_str().unwrap();
    cli.agent(format!("unix:{socket}")).ok("status -o json");

    dev.stop(Signal::TERM);
}

#[test]
fn exit_after_ready_leaves_the_ready_file_and_nothing_else() {
    let _slot = slot::take();
    let mut dev = Dev::start(&["--exit-after-ready", "-o", "json"]);
    dev.process.until(&["\"step\":\"stopped\""]);
    dev.process.wait().ok();
    assert_eq!(apis(&dev.process.ready_file()).len(), 5);
    dev.assert_clean();
}
