//! `cairn setup` and `cairn join`, with one directory for each host. The tutorial's test covers the defaults.

use std::collections::BTreeMap;
use std::fs;
use std::net::TcpListener;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use cairn_harness::blocking::Cli;
use cairn_harness::slot;
use cairn_trust::directory::ClusterSecrets;
use tempfile::TempDir;

use super::launch::Server;
use crate::cairn;

/// No test dials this seed: [`start`] reissues the string with the real one.
const SETUP: &str = "setup --config first/cairn.toml --keys keys --channel hunt/prod \
                     --gossip 127.0.0.1:0 --api 127.0.0.1:0 --seed first.invalid:1 --set name=first";
const JOIN: &str = "join --config second/cairn.toml --gossip 127.0.0.1:0 --api 127.0.0.1:0";

fn set_up() -> (TempDir, Cli) {
    let home = tempfile::tempdir().unwrap();
    let cli = cairn().dir(&home);
    cli.ok(SETUP);
    (home, cli)
}

/// Starts the controller, and returns it with the command that reissues its join string.
fn start(home: &Path) -> (Server, Cli) {
    let cli = cairn().dir(home);
    let agent = cli.args("agent --config first/cairn.toml --ready-file").arg(home.join("ready"));
    let server = Server::agent(home, &agent);
    let ready = server.process.ready_file();
    let reissue =
        cli.args("setup --reissue --keys keys --seed").arg(ready["gossip"].as_str().unwrap());
    reissue.ok("");
    (server, reissue)
}

fn contents(dir: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut all = BTreeMap::new();
    for path in fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path()) {
        if path.is_dir() {
            all.extend(contents(&path));
        } else {
            all.insert(path.clone(), fs::read(path).unwrap());
        }
    }
    all
}

fn names(dir: &Path) -> Vec<String> {
    contents(dir).keys().map(|path| path.strip_prefix(dir).unwrap().display().to_string()).collect()
}

#[test]
fn repeating_setup_completes_it_after_any_write() {
    let (home, cli) = set_up();
    let complete = contents(home.path());
    let order = [
        "keys/fleet.json",
        "keys/address",
        "first/trust/root.pub",
        "first/trust/keys.list",
        "first/trust/cluster.key",
        "first/trust/controller.key",
        "first/cairn.toml",
        "cairn.join",
    ];
    for written in 0..=order.len() {
        order[written..].iter().for_each(|file| fs::remove_file(home.path().join(file)).unwrap());
        cli.ok(SETUP);
        assert_eq!(contents(home.path()), complete, "after {written} writes");
    }

    // A controller that lost its disk must assume that the fleet has a history.
    fs::remove_dir_all(home.path().join("first")).unwrap();
    cli.run(SETUP).ok().prints(&["replaces its embedded controller"]);
    assert_eq!(names(&home.path().join("first/state")), [".gitignore"]);

    fs::remove_dir_all(home.path().join("keys")).unwrap();
    let without_keys = contents(home.path());
    cli.run(SETUP).ok().prints(&["no keys were created"]);
    assert_eq!(contents(home.path()), without_keys);
}

#[test]
fn conflicts_and_invalid_flags_change_nothing() {
    let ((home, cli), (other, _)) = (set_up(), set_up());
    fs::copy(other.path().join("cairn.join"), home.path().join("other.join")).unwrap();
    cli.args(JOIN).ok("cairn.join --no-check");
    fs::create_dir(home.path().join("used")).unwrap();
    fs::write(home.path().join("used/fleet"), "1".repeat(32)).unwrap();
    let before = contents(home.path());
    let join = cli.args("join --no-check --config");
    join.fails(7, "second/cairn.toml other.join", &["another fleet"]);
    join.fails(7, "second/cairn.toml cairn.join --channel hunt/test", &["sets `channels`"]);
    join.fails(7, "first/cairn.toml cairn.join", &["configures a controller"]);
    join.fails(7, "new.toml cairn.join --state used", &["another fleet"]);
    cli.fails(7, "setup --config second/cairn.toml --keys keys", &["one embedded controller"]);
    let setup = cli.args("setup --config new.toml --advertise new.invalid:1");
    setup.fails(7, "", &["not a join string of this fleet"]);
    setup.fails(7, "--state used", &["another fleet"]);
    setup.fails(7, "--keys keys --join-file keys/root.key", &["not a join string"]);
    setup.fails(2, &format!("--fleet {}", "1".repeat(32)), &["there are no keys"]);
    setup.fails(2, "--keys trust/keys", &["overlaps"]);
    setup.fails(2, "--set zome=eu", &["no setting `zome`"]);
    setup.fails(2, "--set etcd_password=x", &["is a secret"]);
    assert_eq!(contents(home.path()), before);
}

#[test]
fn setup_adds_etcd_and_the_remote_api_to_existing_settings() {
    let home = tempfile::tempdir().unwrap();
    let (file, own) = (home.path().join("cairn.toml"), "# Ours.\r\nadvertise = \"a.invalid:9\"");
    fs::write(&file, format!("\u{feff}{own}")).unwrap();
    let report = cairn().dir(&home).json("setup --config cairn.toml --etcd http://b.invalid:2379");
    let fingerprint = report["fingerprint"].as_str().unwrap();
    assert_eq!(report["address"], format!("https://a.invalid:7600#{fingerprint}"));
    let text = fs::read_to_string(file).unwrap();
    assert!(text.starts_with(own) && text.contains("etcd_endpoints"), "{text}");
    assert!(!text.contains("embedded"), "{text}");
}

#[test]
fn kubernetes_files_are_repeatable_and_belong_to_one_fleet() {
    let home = tempfile::tempdir().unwrap();
    let cli = cairn().dir(&home);
    let setup = cli.args("setup --keys keys --channel hunt/prod --kubernetes");
    setup.ok("staging");
    let complete = contents(home.path());
    for file in ["keys/fleet.json", "staging/secrets.yaml"] {
        fs::remove_file(home.path().join(file)).unwrap();
    }
    for _ in 0..2 {
        setup.ok("staging");
    }
    setup.fails(7, "prod", &["its own --keys"]);
    cli.run("setup --reissue --keys keys").ok().prints(&["no join string", "secrets.yaml"]);
    cli.fails(2, "setup --reissue --keys keys --join-file staging/values.yaml", &["--seed"]);
    assert_eq!(contents(home.path()), complete);

    cli.ok("keys add keys next --role controller --out next.key");
    cli.ok("keys revoke keys controller --discard");
    setup.fails(7, "staging", &["controller.key is revoked"]);
}

#[test]
fn join_string_has_three_sources_and_stays_private() {
    let (home, cli) = set_up();
    let file = home.path().join("cairn.join");
    assert_eq!(fs::metadata(&file).unwrap().permissions().mode() & 0o777, 0o600);
    let (text, join) = (fs::read_to_string(file).unwrap(), cli.args(JOIN).arg("--no-check"));
    for output in [
        cli.args(SETUP).run("-o json").ok(),
        join.run("cairn.join").ok(),
        join.stdin(&text).run("").ok(),
        join.env("CAIRN_JOIN", &text).run("").ok(),
        join.env("CAIRN_JOIN", &text).run("--help").ok(),
        join.stdin(&text[..200]).run("-").exits(2).prints(&["truncated"]),
        join.arg(text.trim()).run("").exits(2).prints(&["not accepted as an argument"]),
    ] {
        assert!(!output.text().contains(&text[20..40]), "{output}");
    }
    let trusted = names(&home.path().join("second/trust"));
    assert_eq!(trusted, [".gitignore", "cluster.key", "keys.list", "root.pub"]);
}

#[test]
fn join_string_omits_a_replaced_secret_and_warns_until_it_can() {
    let (home, cli) = set_up();
    let open = |dir: &str| ClusterSecrets::open(&home.path().join(dir)).unwrap().unwrap();
    let check = |secrets: &[String], warns: bool| {
        for command in [SETUP, "setup --reissue --keys keys"] {
            let output = cli.run(command).ok();
            assert_eq!(output.text().contains("is not presented yet"), warns, "{output}");
            cli.args(JOIN).ok("cairn.join --no-check");
            assert_eq!(open("second/trust").fingerprints(), secrets);
            fs::remove_dir_all(home.path().join("second")).unwrap();
        }
    };
    let mut secrets = open("keys");
    secrets.add().unwrap();
    let names = secrets.fingerprints();
    check(&names, true);
    secrets.make_primary(&names[1]).unwrap();
    check(&names[1..], false);

    // A second rotation begins before the first has ended.
    secrets.add().unwrap();
    check(&[names[1].clone(), secrets.successor().unwrap()], true);
}

#[test]
fn new_fleet_starts_at_generation_one_and_admits_only_its_current_string() {
    let _slot = slot::take();
    let (home, cli) = set_up();
    fs::copy(home.path().join("cairn.join"), home.path().join("old.join")).unwrap();
    let secret = cairn_trust::directory::new_cluster_key();
    for dir in ["keys", "first/trust"] {
        fs::write(home.path().join(dir).join("cluster.key"), secret.as_bytes()).unwrap();
    }
    let (server, reissue) = start(home.path());
    let (operator, report) = (server.cli.dir(&home), reissue.json(""));
    cli.ok("init hunt");
    operator.ok("publish hunt --version 1.0.0");
    operator.ok("rollout 1.0.0 --reason first");

    fs::remove_file(home.path().join("keys/fleet.json")).unwrap();
    reissue.ok(&format!("--join-file other.join --channel hunt/prod --fleet {}", "1".repeat(32)));
    let join = cli.args(JOIN).arg("--seed").arg(report["seeds"][0].as_str().unwrap());
    join.fails(7, "old.join", &["--reissue"]);
    join.fails(7, "other.join", &["belongs to fleet"]);
    assert!(!home.path().join("second").exists());
    assert_eq!(join.json("cairn.join")["reached"], "first");

    let status = server.request("GET /v1/status").json();
    assert_eq!(status["fleet"], report["fleet"]);
    assert_eq!(status["channels"][0]["generation"], 1);
    assert_eq!(status["members"], serde_json::json!([]), "the check leaves no member behind");
    assert!(!home.path().join("first/state/fleet.new").exists());
}

#[test]
fn the_join_string_of_a_moved_controller_replaces_its_dead_seed() {
    let _slot = slot::take();
    let (home, cli) = set_up();
    let dead = cairn_harness::Port::reserve().unwrap();
    cli.args(JOIN).ok(&format!("cairn.join --no-check --seed {}", dead.address()));
    let (_server, reissue) = start(home.path());
    let seeds = reissue.json("")["seeds"].clone();
    assert_eq!(cli.json("setup --reissue --keys keys")["seeds"], seeds);

    assert_eq!(cli.args(JOIN).json("cairn.join")["reached"], "first");
    let settings = fs::read_to_string(home.path().join("second/cairn.toml")).unwrap();
    assert!(settings.contains(&format!("seeds = {seeds}")), "{settings}");
}

#[test]
fn join_retries_and_configures_the_host_without_a_controller() {
    let _slot = slot::take();
    let (home, cli) = set_up();
    let seed = TcpListener::bind("127.0.0.1:0").unwrap();
    let join = cli.args(JOIN).args(&format!("cairn.join --seed {}", seed.local_addr().unwrap()));
    let mut waiting = join.spawn("--timeout 1h");
    drop(seed.accept().unwrap());
    waiting.until_stderr("waiting up to");
    drop(seed.accept().unwrap());
    drop(waiting);

    join.fails(6, "--timeout 100ms", &["this host is configured"]);
    assert!(home.path().join("second/trust/cluster.key").exists());
    cli.ok("config --config second/cairn.toml");
}
