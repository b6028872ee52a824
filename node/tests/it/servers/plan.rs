//! The real binary: what `plan` and `sim` say of what is live on an agent, and the endpoint that
//! hands it out.

use std::process::{Command, Stdio};

use cairn_harness::deadline;
use serde_json::Value;

use crate::plan::{EDITS, Two, cairn, says};

/// `cairn dev` on a folder, ended when it is dropped.
struct Dev {
    child: std::process::Child,
    api: String,
}

impl Dev {
    fn start(two: &Two, rules: &str) -> Dev {
        use std::io::{BufRead as _, BufReader};
        let ready = two.path("ready.json");
        let mut child = Command::new(env!("CARGO_BIN_EXE_cairn"))
            .args(["dev", rules, "--nodes", "1", "--ready-file"])
            .arg(&ready)
            .env("TMPDIR", two.dir.path())
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::null())
            .spawn()
            .unwrap();
        let mut lines = BufReader::new(child.stdout.take().unwrap()).lines();
        while !ready.exists() {
            lines.next().unwrap().unwrap();
        }
        // What it says later must not block it.
        std::thread::spawn(move || lines.for_each(drop));
        let ready: Value = serde_json::from_slice(&std::fs::read(&ready).unwrap()).unwrap();
        let api = ready["nodes"][0]["api"].as_str().unwrap().to_owned();
        Dev { child, api }
    }

    /// Status, head and body of a `GET`.
    fn get(&self, path: &str, header: &str) -> (u16, String, Vec<u8>) {
        use std::io::{Read as _, Write as _};
        let host = self.api.strip_prefix("http://").unwrap();
        let mut stream = std::net::TcpStream::connect(host).unwrap();
        write!(stream, "GET {path} HTTP/1.1\r\nHost: {host}\r\n{header}Connection: close\r\n\r\n")
            .unwrap();
        let mut answer = Vec::new();
        stream.read_to_end(&mut answer).unwrap();
        let split = answer.windows(4).position(|four| four == b"\r\n\r\n").unwrap();
        let head = String::from_utf8(answer[..split].to_vec()).unwrap();
        let status = head.split(' ').nth(1).unwrap().parse().unwrap();
        (status, head.to_lowercase(), answer[split + 4..].to_vec())
    }
}

impl Drop for Dev {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

#[test]
fn a_folder_is_compared_with_what_is_live() {
    let _serial = deadline::lock();
    let two = Two::new(&EDITS);
    let (old, new) = (two.arg("old"), two.arg("new"));
    let dev = Dev::start(&two, &old);
    let plan =
        |rules: &str| cairn(&["plan", rules, "--at", "2026-12-01T00:00:00Z"], Some(&dev.api));
    let same = plan(&old);
    assert_eq!(same.status.code(), Some(0), "{same:?}");
    assert_eq!(String::from_utf8_lossy(&same.stdout).trim_end(), "Plan: no change in meaning");
    let other = plan(&new);
    assert_eq!(other.status.code(), Some(3), "{other:?}");
    let text = String::from_utf8_lossy(&other.stdout).into_owned();
    for part in ["~ param drop_bonus 1.25 → 1.5", "decides differently on boss_kill", "Plan: "] {
        assert!(text.contains(part), "{part:?} in {text}");
    }
    assert!(String::from_utf8_lossy(&other.stderr).contains("(live)"));

    // `sim` rolls on what is live as on its sources.
    let rolled = |more: &[&str]| {
        let head = ["sim", "crypt_rare", "--runs", "10000", "-o", "json"];
        let output = cairn(&[&head[..], more].concat(), Some(&dev.api));
        assert_eq!(output.status.code(), Some(0), "{output:?}");
        serde_json::from_slice::<Value>(&output.stdout).unwrap()
    };
    let mut sources = rolled(&["--rules", &old]);
    // All but the words, which a bundle does not hold.
    let when = sources["left_out"][0].as_object_mut().unwrap().remove("when");
    assert_eq!(when, Some("trigger.level >= 40".into()));
    assert_eq!(rolled(&[]), sources);

    // The endpoint: whole, with its length and a tag that names its content.
    let (status, head, body) = dev.get("/v1/bundle", "");
    assert_eq!(status, 200, "{head}");
    assert!(head.contains(&format!("content-length: {}", body.len())), "{head}");
    std::fs::write(two.path("live.bundle"), &body).unwrap();
    assert_eq!(says(&["plan", &old, &two.arg("live.bundle")], 0).lines().count(), 1);
    let tag = head.lines().find_map(|line| line.strip_prefix("etag: ")).unwrap();
    let (status, _, body) = dev.get("/v1/bundle", &format!("If-None-Match: {tag}\r\n"));
    assert_eq!((status, body.len()), (304, 0));
    let (status, ..) = dev.get("/v1/bundle?channel=hunt/other", "");
    assert_eq!(status, 404);
}
