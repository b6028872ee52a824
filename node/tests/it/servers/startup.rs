//! Mistakes in a host's setup: `cairn config` predicts each failed start, and `status` flags a wrong channel.

use std::collections::BTreeMap;
use std::fs;
use std::net::TcpListener;
use std::os::unix::fs::PermissionsExt as _;
use std::os::unix::net::UnixListener;
use std::path::{Path, PathBuf};

use cairn_harness::blocking::{Cli, until};
use cairn_harness::signal::Signal;
use cairn_harness::slot;
use cairn_merkle::Digest;
use tempfile::TempDir;

use super::launch::{self, Server};
use crate::{CAIRN, HUNT, cairn};

/// Creates keys, and returns the CLI with a controller's settings, which flags override.
fn host() -> (TempDir, Cli) {
    let home = tempfile::tempdir().unwrap();
    let settings = "state = 'state'\ntrust = 'keys'\nchannels = ['hunt/prod']\nembedded = true\n\
                    api = '127.0.0.1:0'\ngossip = '127.0.0.1:0'\n";
    fs::write(home.path().join("cairn.toml"), settings).unwrap();
    let cli = cairn().dir(&home).env("CAIRN_CONFIG", "cairn.toml");
    cli.ok("keys new keys");
    (home, cli)
}

/// Returns the mode and content of everything under `path`.
fn snapshot(path: &Path) -> BTreeMap<PathBuf, (u32, Digest)> {
    let mode = path.symlink_metadata().unwrap().permissions().mode();
    let own = (path.to_owned(), (mode, Digest::of(&fs::read(path).unwrap_or_default())));
    let entries = fs::read_dir(path).into_iter().flatten();
    entries.flat_map(|entry| snapshot(&entry.unwrap().path())).chain([own]).collect()
}

#[test]
fn config_fails_exactly_when_the_agent_does_and_changes_nothing() {
    let _slot = slot::take();
    let (used, cli) = host();
    cli.serve("agent").stop(Signal::KILL);
    let (other, cli) = host();
    let _other = cli.serve("agent --files files --socket socket");
    let (used, other) = (used.path().display(), other.path().display());
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let busy = listener.local_addr().unwrap();
    let crashed = |damage: &str| format!("rm -r keys; cp -a {used}/keys {used}/state .; {damage}");

    // A script that prepares the host, the flags, and the error. Without an error, the agent starts.
    let cases: &[(&str, &str, &str)] = &[
        ("", "--socket state/socket --games run/games --ready-file run/ready --files files", ""),
        ("", "--socket stale", ""),
        ("", "--channel prod", "expected <ruleset>/<name>"),
        ("rm keys/root.pub", "", "root.pub"),
        ("echo x > keys/cluster.key", "", "cluster.key"),
        ("chmod 644 keys/cluster.key", "", "cluster.key"),
        ("", "--api-cert no.pem --api-key no.pem", "no.pem"),
        ("", "--tls-cert no.pem --tls-key no.pem --tls-ca no.pem --tls-names a.example", "no.pem"),
        ("", &format!("--api {busy}"), "in use"),
        ("", &format!("--metrics {busy}"), "in use"),
        ("", &format!("--gossip {busy}"), "in use"),
        ("", &format!("--socket {other}/socket"), "not a stale socket"),
        ("", "--socket cairn.toml", "not a stale socket"),
        ("", "--socket no/socket", "cannot listen on no/socket"),
        ("", &format!("--socket {}", "s".repeat(200)), "cannot listen on sss"),
        ("", "--ready-file no/ready", "cannot write no/ready"),
        ("", "--ready-file keys", "cannot write keys"),
        ("touch state", "", "cannot create state"),
        ("mkdir -m 755 state", "", "has mode 0755"),
        ("", "--games state", "an agent's state directory"),
        ("touch games", "--games games", "cannot create games"),
        ("touch files", "--files files", "it is not a directory"),
        ("mkdir files a; ln -s ../a files/hunt", "--files files", "cannot create the directory"),
        ("", &format!("--files {other}/files"), "another agent uses"),
        (&crashed("chmod -R g+rwX state; chmod g+s state"), "", ""),
        (&crashed("echo x > state/origin.key"), "", ""),
        (&crashed("printf %09000d 0 > state/cairn.redb"), "", ""),
        (&crashed("rm state/origin.key"), "", "was written by node"),
        (&crashed("printf %040d 0 > state/coordinator/coordinator.state"), "", "format 48"),
        (&crashed("printf %032d 1 > state/fleet"), "--fleet aaaaaaaaaaaa", "correct --fleet"),
    ];
    for &(script, flags, error) in cases {
        println!("case: {script} | {flags}");
        let (home, cli) = host();
        drop(UnixListener::bind(home.path().join("stale")).unwrap());
        cli.program("sh").ok(&["-ec", script]);
        let before = snapshot(home.path());
        let config = cli.arg("config").run(flags);
        assert_eq!(snapshot(home.path()), before);
        if error.is_empty() {
            config.ok();
            drop(cli.arg("agent").serve(flags));
        } else {
            config.exits(2).prints(&[error]);
            assert_ne!(cli.arg("agent").run(flags).prints(&[error]).code(), Some(0));
        }
    }

    let (_home, cli) = host();
    let cli = cli.env("OTEL_EXPORTER_OTLP_PROTOCOL", "http/protobuf");
    let cli = cli.env("OTEL_EXPORTER_OTLP_ENDPOINT", format!("ftp://{busy}"));
    assert_eq!(cli.stderr(2, "config"), cli.stderr(2, "agent"));
}

#[test]
fn config_accepts_only_what_the_running_agent_itself_holds() {
    let _slot = slot::take();
    let (_home, cli) = host();
    let mut agent = cli.spawn("agent --files files --socket socket -o json");
    let own = agent.next_json()["gossip"].as_str().unwrap().to_owned();
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    cli.ok(&format!("config --files files --socket socket --gossip {own}"));
    for flags in [
        format!("--gossip {}", listener.local_addr().unwrap()),
        format!("--gossip {own} --api {own}"),
        format!("--gossip {own} --state other"),
    ] {
        cli.arg("config").fails(2, &flags, &["in use"]);
    }
}

#[test]
#[ignore = "needs root"]
fn config_as_root_rejects_files_that_the_agents_user_cannot_read() {
    let (_home, cli) = host();
    let sh = cli.program("sh").arg("-ec");
    sh.ok(&["chown -R 65532 .; umask 077; touch private"]);
    cli.ok("config");
    for flags in ["--cluster-key private", r#"--webhooks {"ops":{"url_file":"private"}}"#] {
        cli.arg("config").fails(2, flags, &["chown 65532 private"]);
    }
    sh.ok(&["chown 0 keys/cluster.key"]);
    cli.fails(2, "config", &["chown 65532 keys/cluster.key"]);
}

#[test]
#[ignore = "needs root and ip"]
fn wildcard_gossip_advertises_the_only_address_or_that_of_the_default_route() {
    let _slot = slot::take();
    let one = "ip addr add 10.9.0.2/24 dev eth0";
    let two = format!("{one}; ip addr add 10.8.0.2/24 dev eth0");
    let route = "ip route add default via 10.9.0.1";
    let cases: &[(&str, &str, Result<&str, &str>)] = &[
        (one, "0.0.0.0", Ok("10.9.0.2")),
        (one, "[::]", Ok("10.9.0.2")),
        (&format!("{one}; {route}"), "0.0.0.0", Ok("10.9.0.2")),
        (&format!("{two}; {route}"), "0.0.0.0", Ok("10.9.0.2")),
        ("ip addr add fd09::2/64 dev eth0 nodad", "[::]", Ok("[fd09::2]")),
        (&two, "0.0.0.0", Err("10.8.0.2, 10.9.0.2")),
        ("true", "0.0.0.0", Err("no external address")),
        (one, "10.9.0.3", Err("cannot listen on 10.9.0.3")),
    ];
    for &(network, listen, expected) in cases {
        let (_home, cli) = host();
        let script = format!(
            "ip link add eth0 type veth peer name wire
             for link in lo eth0 wire; do ip link set $link up; done
             {network}; exec \"$0\" \"$1\" --log info --gossip '{listen}:7601'"
        );
        let cli = cli.program("unshare").args(&["--net", "sh", "-ec", &script, CAIRN]);
        match expected {
            Ok(address) => {
                cli.ok("config");
                cli.serve("agent").until_stderr(&format!("advertising {address}:7601"));
            }
            Err(error) => {
                cli.fails(2, "config", &[error]);
                cli.fails(2, "agent", &[error]);
            }
        }
    }
}

#[test]
fn status_warns_of_a_channel_that_never_had_a_release() {
    let _slot = slot::take();
    let (home, cli) = host();
    let mut controller = cli.spawn("agent -o json");
    let ready = controller.next_json();
    let cli = cli.agent(ready["api"].as_str().unwrap()).keys("keys");
    until(|| cli.ok("status").contains("warning: hunt/prod has never had a release"));
    cli.ok(&["publish", HUNT, "--version", "1.0.0"]);
    cli.ok("rollout 1.0.0 --reason first");

    let agent =
        cairn().dir(&home).args("agent --api 127.0.0.1:0 --gossip 127.0.0.1:0 --trust keys");
    let agent = agent.args("--state game --name game-1 --channel hunt/prd --seed");
    let _agent = agent.serve(ready["gossip"].as_str().unwrap());
    let warning =
        "hunt/prd has never had a release, but is served by game-1; did you mean `hunt/prod`?";
    until(|| cli.json("status")["warnings"] == serde_json::json!([warning]));
    cli.ok("status --check --strict");
}

#[test]
fn restarted_controller_tells_a_stop_from_a_crash() {
    let _slot = slot::take();
    let home = tempfile::tempdir().unwrap();
    let start = |name: &str, flags: &str| {
        let agent = launch::agent(home.path(), &cairn().dir(&home));
        let common =
            format!("--gossip 127.0.0.1:0 --channel hunt/prod --state {name} --name {name}");
        let server = Server::agent(home.path(), &agent.args(&common).args(flags));
        let seed = format!("--seed {}", server.process.ready_file()["gossip"].as_str().unwrap());
        (server, seed)
    };
    let is_stopped = |at: &Server, name: &str| {
        let status = at.cli.json("status");
        let member = status["members"].as_array()?.iter().find(|one| one["name"] == name)?;
        Some(member["state"] == "stopped")
    };
    let (mut controller, seed) = start("controller", "--embedded --await-controller 1h");
    let (mut patient, patient_seed) = start("patient", &format!("{seed} --await-controller 1h"));
    let (mut hasty, _) = start("hasty", &format!("{seed} --await-controller 1ms"));
    let (crashed, _) = start("crashed", &seed);
    until(|| ["hasty", "crashed"].iter().all(|name| is_stopped(&patient, name).is_some()));
    until(|| [&patient, &hasty].iter().all(|at| is_stopped(at, "controller").is_some()));
    controller.process.stop(Signal::TERM).ok();
    for agent in [&patient, &hasty] {
        until(|| {
            let status = agent.cli.json("status");
            let mut members = status["members"].as_array().unwrap().iter();
            !members.any(|one| one["name"] == "controller" && one["alive"] == true)
        });
    }
    drop(crashed);
    hasty.process.stop(Signal::TERM).ok().prints(&["stopping without a controller"]);
    patient.process.signal(Signal::TERM);
    patient.process.until_stderr("waiting for a controller");

    let (controller, _) = start("controller", &format!("--embedded {patient_seed}"));
    patient.process.wait().ok();
    until(|| is_stopped(&controller, "patient") == Some(true));
    until(|| is_stopped(&controller, "crashed") == Some(false));
}
