//! `cairn doctor` beside a real agent, with the settings that it was started with.

use std::io::{BufRead as _, BufReader};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::{Child, Command, Output, Stdio};

use cairn_harness::deadline;
use serde_json::Value;

fn cairn() -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_cairn"));
    for (name, _) in std::env::vars_os() {
        if name.to_string_lossy().starts_with("CAIRN_") {
            command.env_remove(name);
        }
    }
    command.stdin(Stdio::null());
    command
}

/// An agent that ends with the test.
struct Agent(Child);

impl Agent {
    fn start(settings: &Path) -> Agent {
        let command =
            cairn().args(["agent", "--config"]).arg(settings).stdout(Stdio::piped()).spawn();
        let mut child = command.unwrap();
        let mut line = String::new();
        BufReader::new(child.stdout.take().unwrap()).read_line(&mut line).unwrap();
        assert!(line.starts_with("ready "), "{line}");
        Agent(child)
    }
}

impl Drop for Agent {
    fn drop(&mut self) {
        // Gone already when the test went well.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

fn doctor(settings: &Path, more: &[&str]) -> Output {
    cairn().args(["doctor", "--config"]).arg(settings).args(more).output().unwrap()
}

/// The checks that found something, with cause and fix.
fn findings(settings: &Path, more: &[&str]) -> Vec<(String, String, String)> {
    let output = doctor(settings, &[&["-o", "json"], more].concat());
    let document: Value = serde_json::from_slice(&output.stdout).unwrap();
    let checks = document["checks"].as_array().unwrap();
    let text = |check: &Value, field: &str| check[field].as_str().unwrap().to_owned();
    let found: Vec<_> = checks
        .iter()
        .filter(|check| check["result"] == "finding")
        .map(|check| (text(check, "check"), text(check, "cause"), text(check, "fix")))
        .collect();
    assert_eq!(document["findings"], found.len());
    assert_eq!(output.status.code(), Some(if found.is_empty() { 0 } else { 3 }), "{document:#}");
    found
}

#[test]
fn a_healthy_host_has_no_findings_and_what_is_wrong_is_named_with_its_fix() {
    let _serial = deadline::lock();
    let home = tempfile::tempdir().unwrap();
    let [keys, state, socket, settings] =
        ["keys", "state", "socket", "cairn.toml"].map(|name| home.path().join(name));
    assert!(cairn().args(["keys", "new"]).arg(&keys).output().unwrap().status.success());
    let said = format!(
        "state = {state:?}\ntrust = {keys:?}\nsocket = {socket:?}\nchannels = [\"hunt/prod\"]\n\
         embedded = true\napi = \"127.0.0.1:0\"\ngossip = \"127.0.0.1:0\"\nlog = \"error\"\n"
    );
    std::fs::write(&settings, &said).unwrap();
    let agent = Agent::start(&settings);
    assert_eq!(findings(&settings, &[]), []);
    let table = doctor(&settings, &[]);
    let table = String::from_utf8_lossy(&table.stdout).into_owned();
    assert!(table.starts_with("No problems found."), "{table}");
    assert!(table.contains("hunt/prod: nothing was ever released"), "{table}");

    // Somebody else may read the state and a key.
    for (path, mode) in [(&state, 0o755), (&keys.join("operator.key"), 0o644)] {
        std::fs::set_permissions(path, std::fs::Permissions::from_mode(mode)).unwrap();
    }
    let found = findings(&settings, &[]);
    let fixes: Vec<_> = found.iter().map(|(check, _, fix)| (&**check, &**fix)).collect();
    let [("keys", key), ("state", dir)] = fixes[..] else { panic!("{found:#?}") };
    assert!(key.starts_with("chmod 600") && dir.starts_with("chmod 0700"), "{found:#?}");
    for (path, mode) in [(&state, 0o700), (&keys.join("operator.key"), 0o600)] {
        std::fs::set_permissions(path, std::fs::Permissions::from_mode(mode)).unwrap();
    }

    // No agent, and settings that none would start with: both are said.
    drop(agent);
    std::fs::write(&settings, said + "chanels = []\n").unwrap();
    // Its address is no longer in them.
    let address = format!("unix:{}", socket.display());
    let found = findings(&settings, &["--addr", &address]);
    assert!(found.iter().any(|(_, _, fix)| fix.contains("did you mean `channels`?")), "{found:#?}");
    assert!(found.iter().any(|(check, _, _)| check == "agent"), "{found:#?}");
}
