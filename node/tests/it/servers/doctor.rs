//! Tests `cairn doctor` against a running agent, using the agent's settings file.

use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use cairn_harness::{Output, slot};
use serde_json::Value;

use crate::cairn;

fn doctor(settings: &Path, more: &[&str]) -> Output {
    cairn().args("doctor --config").arg(settings).run(more)
}

/// Returns the check name, cause and fix of each finding.
fn findings(settings: &Path, more: &[&str]) -> Vec<(String, String, String)> {
    let output = doctor(settings, &[&["-o", "json"], more].concat());
    let document = output.json();
    let checks = document["checks"].as_array().unwrap();
    let text = |check: &Value, field: &str| check[field].as_str().unwrap().to_owned();
    let found: Vec<_> = checks
        .iter()
        .filter(|check| check["result"] == "finding")
        .map(|check| (text(check, "check"), text(check, "cause"), text(check, "fix")))
        .collect();
    assert_eq!(document["findings"], found.len());
    assert_eq!(output.code(), Some(if found.is_empty() { 0 } else { 3 }), "{document:#}");
    found
}

#[test]
fn doctor_passes_a_healthy_host_and_reports_each_fault_with_a_fix() {
    let _slot = slot::take();
    let home = tempfile::tempdir().unwrap();
    let [keys, state, socket, settings] =
        ["keys", "state", "socket", "cairn.toml"].map(|name| home.path().join(name));
    cairn().args("keys new").ok(&[&keys]);
    let toml = format!(
        "state = {state:?}\ntrust = {keys:?}\nsocket = {socket:?}\nchannels = [\"hunt/prod\"]\n\
         embedded = true\napi = \"127.0.0.1:0\"\ngossip = \"127.0.0.1:0\"\nlog = \"error\"\n"
    );
    std::fs::write(&settings, &toml).unwrap();
    let agent = cairn().args("agent --config").serve(&[&settings]);
    assert_eq!(findings(&settings, &[]), []);
    let table = doctor(&settings, &[]).stdout;
    assert!(table.starts_with("No problems found. But the agent is not ready"), "{table}");
    assert!(table.contains("hunt/prod: nothing was ever released"), "{table}");

    // Make the state directory and a key world-readable.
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

    // A stopped agent and invalid settings are both reported.
    drop(agent);
    std::fs::write(&settings, toml + "chanels = []\n").unwrap();
    // The address cannot be read from the invalid settings.
    let address = format!("unix:{}", socket.display());
    let found = findings(&settings, &["--addr", &address]);
    assert!(found.iter().any(|(_, _, fix)| fix.contains("did you mean `channels`?")), "{found:#?}");
    assert!(found.iter().any(|(check, _, _)| check == "agent"), "{found:#?}");
}
