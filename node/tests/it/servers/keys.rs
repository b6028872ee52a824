//! End-to-end tests of `cairn keys`: creating, inspecting, adding, revoking and rotating keys.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use cairn_harness::blocking::{Cli, until};
use cairn_harness::signal::Signal;
use cairn_harness::{Args, slot};
use cairn_ruleset::trust::{Keyring, Role, SignedKeyList, digest_of};
use cairn_trust::directory;
use serde_json::Value;

use super::launch::Server;
use crate::{CAIRN, HUNT, cairn};

/// A temporary directory created by `cairn keys new`.
pub(super) struct Keys {
    home: tempfile::TempDir,
}

impl Keys {
    pub(super) fn new() -> Keys {
        let keys = Keys { home: tempfile::tempdir().unwrap() };
        keys.ok("new keys");
        keys
    }

    pub(super) fn path(&self, relative: &str) -> PathBuf {
        self.home.path().join(relative)
    }

    /// The CLI in the parent of the directory `keys`.
    pub(super) fn cli(&self) -> Cli {
        cairn().dir(&self.home).agent(format!("unix:{}", self.path("no-agent").display()))
    }

    #[track_caller]
    fn ok(&self, arguments: &(impl Args + ?Sized)) -> String {
        self.cli().arg("keys").run(arguments).ok().text()
    }

    #[track_caller]
    fn fails(&self, exit: i32, arguments: &(impl Args + ?Sized), parts: &[&str]) {
        self.cli().arg("keys").run(arguments).exits(exit).prints(parts);
    }

    #[track_caller]
    fn json(&self, arguments: &(impl Args + ?Sized)) -> Value {
        self.cli().arg("keys").json(arguments)
    }

    /// Copies the files that an agent needs into `dir`.
    pub(super) fn copy_for_agent(&self, dir: &str) {
        fs::create_dir(self.path(dir)).unwrap();
        for file in ["root.pub", "keys.list", "cluster.key"] {
            fs::copy(self.path("keys").join(file), self.path(dir).join(file)).unwrap();
        }
    }

    pub(super) fn keyring(&self) -> Keyring {
        directory::open_with(&self.path("keys"), None).unwrap()
    }
}

fn capabilities(report: &Value) -> Vec<&str> {
    let jobs = report["can"].as_array().unwrap().iter();
    jobs.filter(|job| job["ready"] == true).map(|job| job["job"].as_str().unwrap()).collect()
}

#[test]
fn new_directory_has_all_capabilities_and_an_agent_copy_has_one() {
    let keys = Keys::new();
    let report = keys.json("show keys");
    assert_eq!(capabilities(&report).len(), 6, "{report}");
    assert_eq!(report["cluster"], digest_of(&keys.keyring().root()).to_string());
    assert_eq!(
        (&report["root"]["file"], &report["next_root"]["file"]),
        (&"root.key".into(), &"root-2.key".into())
    );
    assert_eq!(report["cluster_secrets"].as_array().unwrap().len(), 1);

    keys.copy_for_agent("agent");
    assert_eq!(capabilities(&keys.json("show agent")), ["run an agent"]);
    assert_eq!(keys.json("show agent")["next_root"]["id"], report["next_root"]["id"]);
    let text = keys.ok("show agent");
    assert!(text.contains("publisher.key is missing") && text.contains("elsewhere"), "{text}");

    // A world-readable secret is a finding, reflected in the exit code.
    let secret = keys.path("agent/cluster.key");
    fs::set_permissions(&secret, fs::Permissions::from_mode(0o644)).unwrap();
    keys.fails(3, "show agent", &["cluster.key has mode 0644", "chmod 600"]);
    keys.fails(2, "show nowhere", &["nowhere/root.pub", "cairn keys new"]);
    fs::write(keys.path("agent/keys.list"), "torn").unwrap();
    keys.fails(3, "show agent", &["keys.list", "format 116"]);
}

#[test]
fn user_key_is_added_by_public_key_and_revoked_permanently() {
    let keys = Keys::new();
    keys.ok("make alice/publisher.key");
    keys.fails(7, "make alice/publisher.key", &["exists", "never overwritten"]);
    let add = ["add", "keys", "alice", "--role", "publisher", "--public", "alice/publisher.pub"];
    assert!(keys.ok(&add).contains("next: cairn keys send keys"));
    keys.fails(7, &add, &["alice has a key already"]);
    let alice = directory::secret(&keys.path("alice"), Role::Publisher).unwrap().public();
    let entry = keys.keyring().list().entries.last().cloned().unwrap();
    assert_eq!((entry.key, entry.roles), (alice, vec![Role::Publisher]));

    keys.ok("add keys ci --role operator --role publisher --out ci/operator.key");
    let mode = fs::metadata(keys.path("ci/operator.key")).unwrap().permissions().mode() & 0o777;
    assert_eq!((mode, keys.keyring().list().serial), (0o600, 3));

    let digest = "7c".repeat(32);
    let revoked = keys.json(&["revoke", "keys", "alice", "--keep", &digest]);
    assert_eq!(revoked["valid"], serde_json::json!([digest]));
    keys.fails(2, "revoke keys c1", &["no key is called `c1`"]);
    let id = keys.json("revoke keys ci")["key"]["id"].as_str().unwrap().to_owned();
    assert!(keys.ok(&["revoke", "keys", &id]).contains("cannot ask the fleet what is live"));
    let listed = keys.keyring();
    assert!(listed.list().entries.iter().all(|entry| !["alice", "ci"].contains(&&*entry.name)));
    let again = ["add", "keys", "al", "--role", "publisher", "--public", "alice/publisher.pub"];
    keys.fails(7, &again, &["was revoked", "cairn keys make"]);
    keys.fails(2, "add keys bob --role king --out bob.key", &["publisher"]);
    keys.fails(2, "add keys bob --role publisher", &["--public", "--out"]);
    assert!(!keys.path("bob.key").exists());
}

#[test]
fn root_rotation_keeps_the_old_pinned_root_usable() {
    let keys = Keys::new();
    let (original, dir) = (keys.keyring(), keys.path("keys"));
    fs::create_dir(keys.path("safe")).unwrap();
    for file in ["root.key", "root-2.key"] {
        fs::rename(dir.join(file), keys.path("safe").join(file)).unwrap();
    }
    keys.fails(2, "revoke keys operator", &["does not hold the secret key", "--root"]);
    keys.fails(2, "root keys --replace", &["announced next root", "--root"]);
    // Announcing a different next root requires both the current and the announced key.
    let announce = ["root", "keys", "--announce", "--root", "safe/root.key"];
    keys.fails(2, &announce, &["announced next root"]);
    assert_eq!(fs::read_dir(&dir).unwrap().count(), 7, "a failure must not create a key");

    let replaced = keys.json("root keys --replace --root safe/root-2.key");
    assert_eq!(replaced["next_root_file"], "keys/root-2.key");
    let keyring = keys.keyring();
    assert_eq!(Some(digest_of(&keyring.root())), original.next_root());
    assert_eq!(keyring.cluster(), original.cluster());
    let list = SignedKeyList::decode(&fs::read(dir.join("keys.list")).unwrap()).unwrap();
    assert!(Keyring::open(&original.root(), &list).is_ok(), "an agent with the old root.pub");
    let revoke = ["revoke", "keys", "operator", "--root", "safe/root.key"];
    keys.fails(2, &revoke, &["does not hold the secret key"]);
    keys.ok("revoke keys operator --root safe/root-2.key");
    let both = ["root", "keys", "--announce", "--root", "safe/root-2.key"];
    keys.ok(&both);
}

#[test]
fn legacy_key_directory_can_be_shown_and_upgraded() {
    let keys = Keys::new();
    let dir = keys.path("keys");
    // Recreate the layout of the initial 0.1.0 build: a format 1 key list, no next root, no cluster secret.
    let (root, old) = (directory::read_key(&dir.join("root.key")).unwrap(), keys.keyring());
    let list = SignedKeyList::sign(&root, old.list()).unwrap();
    fs::write(dir.join("keys.list"), list.encode()).unwrap();
    for file in ["root-2.key", "cluster.key"] {
        fs::remove_file(dir.join(file)).unwrap();
    }
    let text = keys.ok("show keys");
    assert!(text.contains("no cluster secret") && text.contains("--announce"), "{text}");
    keys.fails(2, "secret keys", &["no cluster.key", "--add"]);
    keys.fails(2, "root keys --replace", &["no next root is announced"]);
    keys.ok("secret keys --add");
    keys.ok("root keys --announce");
    keys.ok("root keys --replace");
    assert_eq!(keys.keyring().cluster(), old.cluster());
    // The former root key is reported as obsolete.
    keys.fails(3, "show keys", &["root.key is a former root's key"]);
}

#[test]
fn a_secret_is_rotated_in_three_steps_and_never_printed() {
    let keys = Keys::new();
    let path = keys.path("keys/cluster.key");
    let lines = || -> Vec<String> {
        fs::read_to_string(&path).unwrap().lines().map(str::to_owned).collect()
    };
    let first = lines();
    assert_eq!(
        (first[0].as_str(), first.len(), first[1].len()),
        ("cairn cluster secret v1", 2, 64)
    );
    let mut printed = keys.ok("secret keys --add");
    let both = lines();
    assert_eq!((both.len(), &both[1]), (3, &first[1]), "the old secret is still presented");
    let added = keys.json("secret keys")["secrets"][1].as_str().unwrap().to_owned();
    assert!(printed.contains("next: copy cluster.key") && printed.contains(&added), "{printed}");
    keys.fails(2, "secret keys --present new", &["no secret is called `new`", &added]);
    keys.fails(
        7,
        "secret keys --remove-old",
        &["would remove the new secret", &added, "--present"],
    );
    assert_eq!(lines(), both);
    // `--present` is idempotent.
    printed += &keys.ok(&["secret", "keys", "--present", &added]);
    printed += &keys.ok(&["secret", "keys", "--present", &added]);
    assert_eq!(lines(), [&both[0], &both[2], &both[1]].map(String::clone));
    printed += &keys.ok("secret keys --remove-old");
    assert_eq!(lines(), [&both[0], &both[2]].map(String::clone));
    keys.ok("secret keys --add");
    keys.ok("secret keys --remove-old --force");
    assert_eq!(lines(), [&both[0], &both[2]].map(String::clone), "the rotation is abandoned");
    printed += &keys.ok("secret keys");
    assert!(both[1..].iter().all(|secret| !printed.contains(secret.as_str())), "{printed}");
    let mode = fs::metadata(&path).unwrap().permissions().mode() & 0o777;
    assert_eq!(mode, 0o600);
    keys.fails(2, "secret keys --add --remove-old", &["cannot be used with"]);
    fs::write(&path, "cairn cluster secret v1\nABC\n").unwrap();
    keys.fails(3, "secret keys", &["line 2", "64 lowercase hex digits"]);
}

/// Starts an agent for `hunt/prod`. Every start uses the same state directory.
pub(super) fn start(keys: &Keys, trust: &str) -> Server {
    let agent = keys.cli().args("agent --embedded --api 127.0.0.1:0 --gossip 127.0.0.1:0 -o json");
    let mut process =
        agent.with_hangup().spawn(&format!("--channel hunt/prod --state state --trust {trust}"));
    let api = process.next_json()["api"].as_str().unwrap().to_owned();
    Server { process, cli: keys.cli().agent(&api), api }
}

#[test]
fn rotation_shows_the_hosts_that_lack_the_new_secret() {
    let _slot = slot::take();
    let keys = Keys::new();
    keys.copy_for_agent("game");
    keys.copy_for_agent("stale");
    let Server { process: controller, cli, .. } = &start(&keys, "keys");
    let seed = cli.json("status")["gossip"].as_str().unwrap().to_owned();
    let agent = keys.cli().args("agent --api 127.0.0.1:0 --gossip 127.0.0.1:0 --name game-1");
    let game = agent
        .with_hangup()
        .serve(&format!("--channel hunt/prod --state game/state --trust game --seed {seed}"));
    let secret = cli.args("keys secret keys");
    let reaches = |state: &str| {
        controller.signal(Signal::HUP);
        game.signal(Signal::HUP);
        until(|| secret.json("")["hosts"][state].to_string().contains("game-1"));
    };
    reaches("complete");
    let new = secret.json("--add")["hosts"]["secret"].as_str().unwrap().to_owned();
    secret.run("").ok().prints(&[&format!("{new} is missing on"), "game-1"]);
    secret.fails(7, "--remove-old", &["not presented yet", "game-1"]);
    let added = fs::read(keys.path("keys/cluster.key")).unwrap();
    secret.ok(&["--present", &new]);
    secret.fails(7, "--remove-old", &["would disconnect", "game-1", "--force"]);
    fs::write(keys.path("game/cluster.key"), added).unwrap();
    reaches("accepted");
    until(|| secret.json("")["hosts"]["presented"].is_array());
    secret.fails(7, "--remove-old", &["not yet presented on 1 host: game-1"]);
    fs::copy(keys.path("keys/cluster.key"), keys.path("game/cluster.key")).unwrap();
    reaches("presented");
    secret.run("--remove-old").ok().prints(&["is presented on 2 hosts"]);
    controller.signal(Signal::HUP);
    until(|| secret.json("")["hosts"]["complete"].is_array());
    secret.run("").ok().prints(&["next: copy cluster.key", "another secret: game-1"]);
    fs::copy(keys.path("keys/cluster.key"), keys.path("game/cluster.key")).unwrap();
    reaches("complete");
    secret.run("").ok().prints(&["--add starts a rotation"]);

    // A copy from before the rotation must not bring the removed secret back.
    let stale = cli.args("keys secret stale");
    let before = fs::read(keys.path("stale/cluster.key")).unwrap();
    stale.run("").ok().prints(&["none of the secrets in stale", "from a host"]);
    for step in ["--add", "--present any", "--remove-old"] {
        stale.fails(7, step, &["none of the secrets in stale", "keys pull", "--force"]);
    }
    assert_eq!(fs::read(keys.path("stale/cluster.key")).unwrap(), before);
    stale.fails(2, "--force", &["--add"]);
    assert!(stale.json("--add --force")["secrets"][1].is_string());
    keys.ok("new other");
    cli.run("keys secret other --add").ok().prints(&["not checked", "another fleet"]);
}

#[test]
fn running_agent_persists_a_new_key_list_and_keeps_its_live_version() {
    let _slot = slot::take();
    let keys = Keys::new();
    keys.copy_for_agent("agent");
    let agent = start(&keys, "agent");
    let addr = agent.api.as_str();
    let publish = |dir, version| {
        agent.cli.run(&["publish", HUNT, "--version", version, "-o", "json", "--keys", dir])
    };
    let published = publish("keys", "1.0.0").json();
    let rollout = ["rollout", "1.0.0", "--reason", "first", "--addr", addr, "--keys", "keys"];
    keys.cli().ok(&rollout);

    // The live version stays valid, and the list names nothing that another key has signed.
    let revoked = keys.json(&["revoke", "keys", "publisher", "--addr", addr]);
    assert_eq!(revoked["valid"], serde_json::json!([published["digest"]]), "{revoked}");
    keys.ok("add keys ci --role publisher --out ci/publisher.key");
    assert_eq!(publish("ci", "1.1.0").code(), Some(3), "the agent does not have the key yet");
    let sent = keys.ok(&["send", "keys", "--addr", addr]);
    assert!(sent.contains("key list 3 is in effect"), "{sent}");
    assert!(keys.ok(&["send", "keys", "--addr", addr]).contains("was already in effect"));
    keys.fails(
        7,
        &["send", "agent", "--addr", addr],
        &["have key list 3", "cairn keys pull agent"],
    );
    assert_eq!(publish("keys", "1.2.0").code(), Some(3), "the key was revoked");
    publish("ci", "1.1.0").ok();

    // Another cluster's key list is rejected, and the status reports the mismatch.
    keys.ok("new other");
    keys.fails(
        2,
        &["revoke", "other", "operator", "--keep-live", "--addr", addr],
        &["another cluster"],
    );
    keys.fails(3, &["send", "other", "--addr", addr], &["is for cluster", "this one is"]);
    let text = keys.cli().run(&["status", "--addr", addr]).stdout;
    assert!(text.contains("trust a different root key"), "{text}");

    // Kill the agent and restart it with its original trust directory.
    drop(agent);
    let agent = start(&keys, "agent");
    let status = agent.cli.json("status");
    assert_eq!(status["keys"]["serial"], 3, "{status}");
    assert_eq!(status["channels"][0]["active_digest"], published["digest"], "{status}");

    let dead_addr = agent.api.clone();
    drop(agent);
    keys.fails(
        6,
        &["revoke", "keys", "operator", "--keep-live", "--addr", &dead_addr],
        &["no agent at"],
    );
    assert_eq!(keys.keyring().list().serial, 3, "nothing is revoked without an agent");
}

#[test]
fn bridge_releases_within_its_policy_and_rolls_back() {
    let _slot = slot::take();
    let keys = Keys::new();
    keys.ok("add keys bridge --role bridge --out bridge/bridge.key");
    let out = ["--out", "bridge/bridge.policy"];
    let allow = |name: &'static str, rest: &[&'static str]| {
        [&["allow", "keys", name][..], rest, &out].concat()
    };
    keys.fails(2, &allow("publisher", &["--channel", "hunt/prod"]), &["not listed as a bridge's"]);
    keys.fails(2, &allow("bridge", &["--channel", "hunt"]), &["RULESET/NAME"]);
    let steps = ["--steps", "50%,100%", "--bake", "10m"];
    let allowed = [&["--channel", "hunt/*", "--publisher", "publisher"][..], &steps].concat();
    assert!(keys.ok(&allow("bridge", &allowed)).contains("new ones through 50%,100%"));

    keys.copy_for_agent("agent");
    let agent = start(&keys, "agent");
    let run_as = |dir: &str, arguments: &[&str]| {
        agent.cli.args(arguments).run(&["--keys", dir, "--reason", "asked for"])
    };
    let ok = |dir, arguments: &[&str]| run_as(dir, arguments).ok().stderr;
    let refused = |arguments: &[&str], expected: &str| {
        let output = run_as("bridge", arguments);
        assert!(!output.status.success() && output.stderr.contains(expected), "{output}");
    };
    for version in ["1.0.0", "1.1.0"] {
        agent.cli.ok(&["publish", HUNT, "--version", version, "--keys", "keys"]);
    }
    ok("bridge", &["rollout", "1.0.0"]);
    refused(&["rollout", "1.1.0"], "staged rollout with steps 50%,100%");
    let printed = ok("bridge", &[&["rollout", "1.1.0"][..], &steps].concat());
    assert!(printed.contains("no live agent has a valid controller.key"), "{printed}");
    refused(&["rollout", "promote", "--all"], "staged rollout with steps 50%,100%");
    ok("keys", &["rollout", "promote", "--all"]);
    refused(&["rollout", "freeze"], "requires an operator key");

    ok("bridge", &["rollback"]);
    refused(&["kill", "crypt_drop"], "operator.key");
}

#[test]
fn bridge_releases_repeatedly() {
    let _slot = slot::take();
    let keys = Keys::new();
    keys.ok("add keys bridge --role bridge --out bridge/bridge.key");
    let allow = ["allow", "keys", "bridge", "--channel", "hunt/prod"];
    keys.ok(&[&allow[..], &["--out", "bridge/bridge.policy"]].concat());
    keys.copy_for_agent("agent");
    fs::copy(keys.path("keys/controller.key"), keys.path("agent/controller.key")).unwrap();
    let agent = start(&keys, "agent");
    let ok = |dir: &str, arguments: &[&str]| {
        keys.cli().ok(&[arguments, &["--addr", &agent.api, "--keys", dir]].concat());
    };
    let versions = ["1.0.0", "1.1.0"];
    for version in versions {
        ok("keys", &["publish", HUNT, "--version", version]);
    }
    ok("bridge", &["rollout", versions[0], "--reason", "asked for"]);
    for turn in 1..6 {
        let (version, live) = (versions[turn % 2], versions[(turn + 1) % 2]);
        ok("bridge", &["rollout", version, "--from", live, "--reason", "asked for"]);
    }
    let history = agent.request("GET /v1/channels/hunt/prod/history").json();
    let generations = history["generations"].as_array().unwrap();
    assert_eq!(generations.len(), 6, "each change once: {history}");
}

#[test]
fn every_command_of_the_manual_works() {
    let _slot = slot::take();
    let keys = Keys { home: tempfile::tempdir().unwrap() };
    let program = Path::new(CAIRN).parent().unwrap();
    let path = format!("{}:{}", program.display(), std::env::var("PATH").unwrap());
    let (mut agent, mut added) = (None, String::new());
    let manual = concat!(
        include_str!("../../../../docs/install.md"),
        include_str!("../../../../docs/security-reference.md"),
        include_str!("../../../../docs/security.md"),
    );
    for command in manual.lines().filter_map(|line| line.strip_prefix("$ ")) {
        if command.contains("keys send") {
            agent.get_or_insert_with(|| start(&keys, "trust"));
        }
        // Substitute the secret id printed by the previous command.
        let command = command.replace("7c1e09b2f4a8", &added);
        let cli = agent.as_ref().map_or_else(|| keys.cli(), |agent: &Server| agent.cli.clone());
        let text = cli.program("sh").env("PATH", &path).run(&["-c", &command]).ok().text();
        added = text.trim().rsplit(' ').next().unwrap().to_owned();
    }
    assert_eq!(keys.keyring().list().serial, 5);
}

#[test]
fn every_subcommand_shows_an_example_first() {
    let keys = Keys { home: tempfile::tempdir().unwrap() };
    for command in
        ["new", "show", "make", "add", "allow", "revoke", "root", "secret", "pull", "send"]
    {
        let text = keys.ok(&[command, "--help"]);
        assert!(text.find("Example").unwrap() < text.find("Usage:").unwrap(), "{text}");
    }
    assert!(!Path::new("keys").exists());
}
