//! Administrators whose copies of the key directory are outdated, and keys in a git repository.

use std::fs;

use cairn_harness::blocking::Cli;
use cairn_harness::slot;
use serde_json::{Value, json};

use super::keys::{Keys, start};
use crate::{HUNT, cairn};

/// Returns keys with `leaver`, and a directory `copy` with the same list.
fn with_copy() -> Keys {
    let keys = Keys::new();
    keys.cli().ok("keys add keys leaver --role operator --out leaver/operator.key");
    keys.copy_for_agent("agent");
    keys.cli().program("cp").ok("-a keys copy");
    keys
}

fn lost(cli: &Cli) -> Vec<Value> {
    let mut findings = cli.json("status")["findings"].as_array().unwrap().clone();
    findings.retain(|finding| finding["code"] == "revocation_lost");
    findings
}

#[test]
fn an_outdated_copy_is_refused_until_it_is_pulled() {
    let _slot = slot::take();
    let keys = with_copy();
    let agent = start(&keys, "agent");
    let cli = &agent.cli.arg("keys");
    cli.ok("revoke keys leaver");
    cli.ok("add keys alice --role operator --out alice/operator.key");
    assert_eq!(cli.json("pull keys")["ahead"], true);
    cli.ok("send keys");
    keys.cli().program("cp").ok("-a copy behind");
    cli.ok("revoke behind operator");
    cli.run("send behind").exits(7);
    for name in ["bob", "carol", "dave"] {
        cli.ok(&format!("add copy {name} --role operator --out {name}/operator.key"));
    }
    cli.fails(7, "send copy", &["the revocation of `leaver`", "the key `alice`", "keys pull"]);
    cli.fails(7, "send copy --discard", &["the revocation of `leaver`"]);

    let unsent = fs::read(keys.path("copy/keys.list")).unwrap();
    cli.run("pull copy").ok().prints(&["the key `alice`", "lacks", "the key `bob`"]);
    assert_eq!(fs::read(keys.path("copy/keys.list.unsent")).unwrap(), unsent);
    assert_eq!(cli.json("pull copy")["received"], json!([]));
    cli.ok("add copy bob --role operator --public bob/operator.key");
    cli.ok("send copy");
    assert_eq!(cli.json("pull keys")["received"], json!(["the key `bob`"]));
    assert_eq!(lost(&agent.cli), Vec::<Value>::new());
}

/// Returns the disabled rules, and whether the channel's record is revoked.
fn decisions(cli: &Cli) -> (Vec<Value>, bool) {
    let kills = cli.json("kill")["kills"].as_array().cloned().unwrap_or_default();
    let disabled = kills.iter().filter(|kill| kill["off"] == true).map(|kill| kill["rule"].clone());
    let findings = cli.json("status")["findings"].to_string();
    (disabled.collect(), findings.contains("revoked_record"))
}

#[test]
fn a_list_ends_live_decisions_only_with_discard() {
    let _slot = slot::take();
    let keys = Keys::new();
    keys.cli().ok("keys add keys leaver --role operator --out leaver/operator.key");
    keys.cli().ok("keys add keys thief --role operator --out thief/operator.key");
    keys.copy_for_agent("agent");
    let agent = start(&keys, "agent");
    let (cli, offline) = (&agent.cli, keys.cli());
    let (leaver, thief) = (cli.keys("leaver"), cli.keys("thief"));
    let kill = |cli: &Cli, rule: &str| cli.ok(&format!("kill {rule} --unchecked --reason test"));
    cli.ok(&["publish", HUNT, "--version", "1.0.0", "--keys", "keys"]);
    leaver.ok("rollout 1.0.0 --reason test");
    kill(&leaver, "first --for 1h");

    // The refusal of an offline revocation prints the flags that keep the decisions.
    offline.ok("keys revoke keys leaver");
    let refusal = cli.run("keys send keys").exits(7).stderr;
    assert!(refusal.contains("`first` on hunt/prod, the release on hunt/prod"), "{refusal}");
    let flags = refusal.split_once("offline, add ").unwrap().1.split_once(')').unwrap().0;
    offline.ok(&format!("keys revoke keys leaver {flags}"));
    // The key goes on signing, which cannot block its revocation.
    kill(&leaver, "second");
    cli.fails(7, "keys send keys", &["it would end the kill switch of `second`", "--discard"]);
    cli.run("keys send keys --discard").ok().prints(&["`second` on hunt/prod is enabled again"]);
    assert_eq!(decisions(cli), (vec![json!("first")], false));

    // The flag of `revoke` is enough, and covers no other key.
    offline.ok("keys revoke keys thief --discard");
    kill(&thief, "third");
    kill(&cli.keys("keys"), "fourth");
    offline.ok("keys revoke keys operator");
    cli.fails(7, "keys send keys", &["it would end the kill switch of `fourth`"]);
    cli.ok("keys revoke keys operator");
    cli.ok("keys send keys");
    assert_eq!(decisions(cli), (vec![json!("first"), json!("fourth")], false));

    // A key can be discarded later, and a repeated revocation does not undo that.
    for flags in ["--discard", ""] {
        cli.ok(&format!("keys revoke keys leaver {flags}"));
        cli.ok("keys send keys");
        assert_eq!(decisions(cli), (vec![json!("fourth")], true));
    }
}

#[test]
fn an_approval_rule_is_removed_only_on_purpose() {
    let _slot = slot::take();
    let keys = with_copy();
    let agent = start(&keys, "agent");
    let cli = &agent.cli.arg("keys");
    let rules = || agent.cli.json("status")["keys"]["approval"].to_string();
    cli.ok("approval keys --channel hunt/prod");
    cli.ok("send keys");
    // Even a history that has the fleet's list does not make it an ancestor of the copy's.
    fs::copy(keys.path("keys/keys.history"), keys.path("copy/keys.history")).unwrap();
    for name in ["bob", "carol"] {
        cli.ok(&format!("add copy {name} --role operator --out {name}/operator.key"));
    }
    for send in ["send copy", "send copy --discard"] {
        cli.fails(7, send, &["the approval rule of hunt/prod", "keys pull"]);
    }
    assert!(rules().contains("hunt/prod"));

    cli.ok("pull copy");
    cli.ok("approval copy --channel hunt/prod --off");
    assert_eq!(cli.json("pull copy")["ahead"], true);
    cli.ok("send copy");
    assert!(!rules().contains("hunt/prod"));
}

#[test]
fn a_new_root_discards_changes_only_on_request() {
    let _slot = slot::take();
    let keys = with_copy();
    let agent = start(&keys, "agent");
    let cli = &agent.cli.arg("keys");
    cli.ok("revoke keys leaver");
    cli.ok("send keys");
    cli.ok("root copy --replace");
    cli.fails(7, "send copy", &["the revocation of `leaver`", "--discard"]);
    keys.cli().program("cp").ok("-a copy successor");
    assert_eq!(cli.json("pull copy")["dropped"], json!(["the new root key"]));
    cli.ok("show copy");

    cli.ok("send successor --discard");
    assert_eq!(lost(&agent.cli), Vec::<Value>::new());
    cli.run("pull keys").ok().prints(&["the new root key"]);
    assert!(keys.keyring().revoked().is_empty());
}

#[test]
fn a_revocation_that_is_lost_elsewhere_is_a_finding_until_it_is_repeated() {
    let _slot = slot::take();
    let keys = with_copy();
    let agent = start(&keys, "agent");
    agent.cli.ok("keys revoke keys leaver");
    agent.cli.ok("keys send keys");
    drop(agent);
    for name in ["bob", "carol"] {
        keys.cli().ok(&format!("keys add copy {name} --role operator --out {name}/operator.key"));
    }
    fs::copy(keys.path("copy/keys.list"), keys.path("agent/keys.list")).unwrap();
    // The second start has only the record of the first.
    for _ in 0..2 {
        let agent = start(&keys, "agent");
        agent.cli.run("status --check").exits(3).prints(&["`leaver` was revoked"]);
        agent.cli.ok("keys send copy");
    }
    let agent = start(&keys, "agent");
    agent.cli.run("keys pull keys").ok().prints(&["lacks the revocation of `leaver`"]);
    agent.cli.ok("keys root keys --replace");
    agent.cli.fails(7, "keys send keys", &["the revocation of `leaver`"]);
    agent.cli.ok("keys revoke keys leaver");
    agent.cli.ok("keys send keys");
    assert_eq!(lost(&agent.cli), Vec::<Value>::new());
}

#[test]
#[ignore = "needs git"]
fn git_stages_no_secret_from_a_directory_that_cairn_created() {
    let home = tempfile::tempdir().unwrap();
    let cli = cairn().dir(&home);
    let git = cli.program("git").env("GIT_CONFIG_GLOBAL", "/dev/null");
    git.ok("init --quiet");
    cli.ok("setup --kubernetes deploy --keys keys --channel hunt/prod");
    cli.ok("keys make me/private");
    cli.ok("keys add keys ci --role publisher --out ci/publisher.key");
    let host = "setup --config host/cairn.toml --keys other --gossip 127.0.0.1:0 --api 127.0.0.1:0 --seed first.invalid:1";
    cli.ok(&format!("{host} --join-file join/string"));
    git.ok("add .");
    let staged = git.ok("ls-files");
    assert!(staged.contains("deploy/values.yaml") && staged.contains("keys/root.pub"), "{staged}");
    let is_secret = |path: &&str| {
        [".key", "secrets.yaml", "private", "string"].iter().any(|end| path.ends_with(end))
    };
    assert_eq!(staged.lines().find(is_secret), None);
    cli.run(host).ok().prints(&["cairn.join is a secret in a git repository"]);
    cli.run("keys make mine.key").ok().prints(&["mine.key is a secret in a git repository"]);
}
