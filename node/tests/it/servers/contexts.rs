//! Named contexts, and the command line with one key file and one address.

use std::fs;

use cairn_harness::http::Request;
use cairn_harness::slot;

use super::launch::{Server, solo};
use crate::{HUNT, cairn};

#[test]
fn context_applies_only_to_commands_that_name_no_other_agent() {
    let _slot = slot::take();
    let home = tempfile::tempdir().unwrap();
    let cli = cairn().dir(&home).env("CAIRN_CONTEXTS", "config/contexts.toml");
    cli.ok("keys make me/publisher.key");
    cli.fails(2, "context set prod", &["has no address"]);
    cli.fails(2, "context set prod --addr unix:prod --keys me/publisher.key", &["not a directory"]);
    cli.ok("context set prod --addr unix:prod --keys me --use");
    cli.ok("context set test --addr unix:test");
    cli.fails(2, "context use prd", &["did you mean `prod`"]);

    let (dev, test) = (cli.agent("unix:dev"), cli.env("CAIRN_CONTEXT", "test"));
    for (cli, command, agent) in [
        (&cli, "rollout freeze --reason r", "prod"),
        (&cli, "status --in test", "test"),
        (&cli, "status --socket dev", "dev"),
        (&dev, "status", "dev"),
        (&dev, "status --in prod", "prod"),
        (&test, "status", "test"),
        (&test, "status --addr unix:dev", "dev"),
    ] {
        let error = cli.stderr(6, command);
        assert!(error.contains(&format!("no agent at unix:{agent}")), "{command}: {error}");
        assert_eq!(error.starts_with("context "), agent != "dev", "{command}: {error}");
    }
    dev.env("CAIRN_CONTEXT", "test").fails(2, "status", &["unset one"]);
    dev.fails(2, &["publish", HUNT, "--version", "1.0.0"], &["--keys (CAIRN_KEYS) is missing"]);
    assert!(cli.json("context remove prod")["current"].is_null());

    fs::write(home.path().join("config/contexts.toml"), "current =").unwrap();
    cli.fails(2, "context list", &["contexts.toml: line 1"]);
    dev.exits(6, "status");
    cli.ok(&["plan", HUNT, HUNT]);
}

#[test]
fn one_key_file_and_one_address_run_every_operation() {
    let _slot = slot::take();
    let home = tempfile::tempdir().unwrap();
    let home = home.path();
    let cli = cairn().dir(home).env("CAIRN_CONTEXTS", "config/contexts.toml");
    let pair = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
    fs::write(home.join("api.crt"), pair.cert.pem()).unwrap();
    let mut key = cairn_platform::create_private_file(&home.join("api.key")).unwrap();
    std::io::Write::write_all(&mut key, pair.signing_key.serialize_pem().as_bytes()).unwrap();
    let flags = "--channel hunt/test --api-cert api.crt --api-key api.key";
    let agent = Server::agent(home, &solo(home, "hunt/prod").dir(home).args(flags));
    let shown = cli.ok("keys show keys");
    let fingerprint = shown.lines().find_map(|line| line.strip_prefix("fingerprint ")).unwrap();
    let address = format!("{}#{fingerprint}", agent.api);

    cli.ok("keys add keys alice --role publisher --role operator --out me/operator.key");
    cli.agent(&address).ok("keys send keys");
    cli.agent(&address).fails(2, "status", &["--keys"]);
    cli.ok(&format!("context set prod --addr {address} --keys me --use"));
    cli.ok("context set prod --channel hunt/prod");
    for version in ["1.0.0", "1.0.1"] {
        cli.ok(&["publish", HUNT, "--version", version]);
        cli.run(&["rollout", version, "--reason", "r"]).ok().prints(&["context prod", "hunt/prod"]);
    }
    cli.ok(&["plan", HUNT]);
    fs::write(home.join("me/publisher.key"), "damaged").unwrap();
    for command in [
        "status",
        "history",
        "channels",
        "rollout status",
        "chart package 1.0.0",
        "kill crypt_drop --for 1h30m --reason r",
        "unkill crypt_drop --reason r",
        "rollback --reason r",
    ] {
        cli.ok(command);
    }
    cli.agent(&address).keys("me").fails(2, "history", &["add --channel"]);
    cli.ok("keys new other");
    cli.fails(2, "keys revoke other operator --keep-live", &["another cluster"]);

    let mut console = cli.spawn("console --port 0");
    let url = console.next_line();
    let (site, key) = url.split('&').next().unwrap().split_once("/open?key=").unwrap();
    let cookie = format!("cairn-{}={key}", site.rsplit_once(':').unwrap().1);
    let page =
        Request::new(site, "GET /?channel=hunt/prod").header("cookie", &cookie).call().text();
    assert!(page.contains("1.0.1") && !page.contains("console is read-only"), "{page}");
}
