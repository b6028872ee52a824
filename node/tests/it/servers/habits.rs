//! A new user's guesses and mistakes.

use std::fs;
use std::io::Write as _;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, chown};
use std::path::Path;
use std::process::{Command, Stdio};

use cairn_harness::blocking::{Cli, until};
use cairn_harness::signal::Signal;
use cairn_harness::{files, slot};
use tempfile::TempDir;

use super::host::copy_program;
use super::launch::{self, Server, solo};
use crate::{CAIRN, cairn};

/// Starts an agent on which 1.0.0 of the starter rule set is live.
fn start(flags: &str) -> (TempDir, Server, Cli) {
    let home = tempfile::tempdir().unwrap();
    cairn().dir(home.path()).ok("init my-game");
    let server = Server::agent(home.path(), &solo(home.path(), "my_game/prod").args(flags));
    let cli = server.cli.dir(home.path()).channel("my_game/prod");
    cli.ok("publish my-game --version 1.0.0");
    cli.ok("rollout 1.0.0 --reason launch");
    (home, server, cli)
}

fn publish_other_odds(home: &Path, cli: &Cli, version: &str) -> String {
    let table =
        "loot_table \"extra\" {\n  id = \"game/extra\"\n  entry \"gem\" { weight = 1 }\n}\n";
    files::write(home.join("my-game/zz.rules.hcl"), table);
    cli.stderr(0, &format!("publish my-game --version {version}"))
}

#[test]
fn each_guess_keeps_its_exit_code_and_names_the_right_command() {
    const SNAPSHOT: &str = include_str!("habits.txt");
    let _slot = slot::take();
    let (_home, _server, cli) = start("");
    let answers = SNAPSHOT.lines().filter_map(|line| line.strip_prefix("$ cairn ")).map(|guess| {
        let output = cli.run(guess);
        let text = output.text();
        let hints =
            Vec::from_iter(text.lines().filter_map(|line| line.trim().strip_prefix("hint: ")));
        assert!(!text.contains("tip:"), "{text}");
        format!("$ cairn {guess}\n{} {}", output.code().unwrap(), hints.join(" | "))
            .trim_end()
            .to_owned()
            + "\n"
    });
    let answers = String::from_iter(answers);
    assert!(answers == SNAPSHOT, "habits.txt would be:\n{answers}");
    cli.fails(2, "plan 1.0.0.bundle 1.0.1.bundle --max-odd-change 3x", &["--max-odds-change"]);
    assert_eq!(cli.ok("version"), cli.ok("--version"));
    assert!(cli.ok("explain crash_loop").contains("a game keeps ending early"));
}

#[test]
fn publish_leaves_out_copies_of_excluded_files_and_names_other_accidents() {
    let _slot = slot::take();
    let (home, server, cli) = start("");
    let path = |name: &str| home.path().join("my-game").join(name);
    let block =
        "files \"config\" {\n  from = \"config\"\n  exclude = [\"secrets.yaml\", \".env\"]\n}\n";
    files::write(path("files.rules.hcl"), block);
    files::write(path("config/server.yaml"), "players: 10");
    let clean = cli.json("publish my-game --version 1.0.1");
    for copy in [".secrets.yaml.swp", "a/secrets.yaml~", "#secrets.yaml#", ".env.swo"] {
        files::write(path("config").join(copy), "password");
    }
    let again = cli.run("publish my-game --version 1.0.1 -o json").ok();
    assert_eq!(again.json()["digest"], clean["digest"]);
    assert!(!again.text().contains("warning"), "{}", again.text());

    files::write(path("config/server.yaml~"), "players: 9");
    let test = "test \"wrong\" {\n  on = wave_start\n  trigger = { players = 4 }\n  not_fired = [wave_spawns]\n}\n";
    files::write(path("wrong.test.hcl"), test);
    cli.ok("check my-game --deny-warnings");
    let warnings = cli.stderr(0, "publish my-game --version 1.0.2");
    for part in ["backup files: config/server.yaml~", "1 failing rule test: “wrong”"] {
        assert!(warnings.contains(part), "{warnings}");
    }
    cli.ok("rollout 1.0.2 --reason files");
    server.request("GET /v1/files/config/server.yaml~").returns(200);

    files::write(path("wrong.test.hcl"), "test {");
    assert!(cli.stderr(0, "publish my-game --version 1.0.3").contains("tests have errors"));
}

#[test]
fn kills_stay_in_their_channels_history_and_use_no_generation() {
    let _slot = slot::take();
    let (home, mut server, cli) = start("--channel my_game/staging");
    cli.ok("kill chest_loot --actor ann --reason duplicates --for 2h");
    cli.ok("unkill chest_loot --actor bob --reason fixed");
    let recorded = cli.json("history");
    assert_eq!(recorded["generations"].as_array().unwrap().len(), 1);
    let kills = recorded["kills"].as_array().unwrap();
    assert_eq!(Vec::from_iter(kills.iter().map(|kill| &kill["actor"])), ["bob", "ann"]);
    assert!(cli.ok("history").contains("disabled chest_loot for 2h  ann    operator  duplicates"));
    assert_eq!(cli.json("history --channel my_game/staging")["kills"], serde_json::json!([]));

    server.process.stop(Signal::KILL);
    let server = Server::agent(home.path(), &solo(home.path(), "my_game/prod"));
    assert_eq!(server.cli.json("history")["kills"], recorded["kills"]);

    // A history that cannot be written fails no kill.
    fs::remove_dir_all(home.path().join("state/kills")).unwrap();
    files::write(home.path().join("state/kills"), "");
    server.cli.ok("kill chest_loot --reason again");
    until(|| server.process.stderr().contains("cannot add a kill switch to the audit history"));
}

#[test]
fn a_rollout_says_what_it_will_do_and_that_it_continues() {
    let _slot = slot::take();
    let (home, _server, cli) = start("--label canary");
    publish_other_odds(home.path(), &cli, "1.1.0");
    let steps = "steps label=canary → 100%; each advances automatically after 5m";
    cli.run("rollout 1.1.0 --steps label=canary --plan")
        .ok()
        .prints(&["+ loot_table extra", steps]);
    assert_eq!(cli.json("rollout 1.1.0 --plan")["added"], 1);
    assert!(
        cli.stderr(0, "rollout 1.1.0 --steps 50%,10% --plan")
            .contains("10% adds no node after 50%")
    );
    cli.exits(7, "rollout 1.1.0 --plan --from 0.9.0");
    let many = Vec::from_iter((1..100).map(|share| format!("{share}%"))).join(",");
    let refused = cli.stderr(2, &format!("rollout 1.1.0 --plan --steps {many}"));
    assert!(refused.contains("the rollout has 100 steps, limit 16"), "{refused}");
    assert_eq!(cli.json("history")["generations"].as_array().unwrap().len(), 1);

    // The tests may run in a background job, which ignores Ctrl-C.
    let foreground = cli.program("env").arg("--default-signal=INT").arg(CAIRN);
    let mut watch = foreground.spawn("rollout 1.1.0 --steps label=canary --reason test --watch");
    watch.until_stderr(steps);
    let interrupted = watch.stop(Signal::INT).prints(&["a rollout that has started continues"]);
    assert_eq!(interrupted.code(), None, "only the signal stops a calling script");
    assert!(cli.ok("rollout status").contains("1.1.0"));
}

#[test]
fn only_an_explicit_channel_filters_the_status() {
    let _slot = slot::take();
    let (_home, _server, cli) = start("--channel my_game/staging");
    assert!(cli.ok("status").contains("my_game/staging"));
    for flags in ["", "-o json"] {
        let filtered = cli.ok(&format!("status --channel my_game/prod {flags}"));
        assert!(
            filtered.contains("my_game/prod") && !filtered.contains("my_game/staging"),
            "{filtered}"
        );
    }
    cli.exits(2, "status --check --channel my_game/prd");
}

#[test]
fn q_leaves_top() {
    let _slot = slot::take();
    let (home, server, _) = start("");
    let (line, screen) = (format!("{CAIRN} top --addr {}", server.api), home.path().join("screen"));
    let mut terminal = Command::new("script");
    terminal
        .env("SHELL", "/bin/sh")
        .args(["-qefc", &line])
        .arg(&screen)
        .stdin(Stdio::piped())
        .stdout(Stdio::null());
    let mut top = terminal.spawn().unwrap();
    until(|| fs::read_to_string(&screen).is_ok_and(|text| text.contains("1.0.0")));
    top.stdin.as_mut().unwrap().write_all(b"q").unwrap();
    until(|| top.try_wait().unwrap().is_some());
    assert!(top.wait().unwrap().success());
}

#[test]
fn set_up_mistakes_name_their_cause() {
    let _slot = slot::take();
    let (home, _server, cli) = start("");
    solo(home.path(), "my_game/prod").fails(2, "", &["is in use by another agent"]);
    let setup = "setup --channel my-game/prod --keys new-keys --kubernetes out";
    cli.fails(2, setup, &["no rule set can be called `my-game`", "--channel my_game/prod"]);
    assert!(!home.path().join("new-keys").exists());

    let other = tempfile::tempdir().unwrap();
    let dev = Server::dev(other.path(), home.path().join("my-game"), "--nodes 2");
    until(|| dev.cli.run("doctor").code() == Some(0));
}

#[test]
#[ignore = "needs root and setpriv"]
fn an_agent_that_ran_as_root_leaves_the_directory_to_its_owner() {
    const USER: u32 = 65_534;
    let _slot = slot::take();
    let home = tempfile::tempdir().unwrap();
    let path = |name: &str| home.path().join(name);
    let flags =
        "--embedded --gossip 127.0.0.1:0 --channel my_game/prod --state state --games games";
    let as_root = launch::agent(home.path(), &cairn().dir(home.path())).args(flags);
    cairn().dir(home.path()).ok("init my-game");
    copy_program(&path("cairn"));
    fs::create_dir(path("state")).unwrap();
    fs::set_permissions(path("state"), fs::Permissions::from_mode(0o700)).unwrap();
    Cli::new("chown").args(&format!("-R {USER}:{USER}")).ok(&[home.path()]);
    files::write(path("state/backup"), "");
    fs::set_permissions(path("state/backup"), fs::Permissions::from_mode(0o600)).unwrap();
    // Its file time must precede the agent's start.
    let written = path("state/backup").metadata().unwrap().created().unwrap();
    until(|| written.elapsed().unwrap().as_millis() > 20);
    let setpriv = Cli::new("setpriv")
        .dir(home.path())
        .args(&format!("--reuid {USER} --regid {USER} --clear-groups ./cairn"));
    let as_owner = launch::agent(home.path(), &setpriv).args(flags);
    let run = |command: &Cli, version: &str, signal| {
        let _ = fs::remove_file(path("ready.json"));
        let mut server = Server::agent(home.path(), command);
        let cli = server.cli.dir(home.path());
        cli.ok(&format!("publish my-game --version {version}"));
        cli.ok(&format!("rollout {version} --reason test"));
        server.process.stop(signal);
    };
    run(&as_root, "1.0.0", Signal::TERM);
    assert_eq!(path("state/backup").metadata().unwrap().uid(), 0);
    let settings = cairn().dir(home.path()).args("config --trust keys --api 127.0.0.1:0");
    settings.ok(flags);
    run(&as_root, "1.0.1", Signal::TERM);
    run(&as_owner, "1.0.2", Signal::TERM);

    run(&as_root, "1.0.3", Signal::KILL);
    chown(path("state/cairn.redb"), Some(0), None).unwrap();
    let fix = format!("chown -R {USER}:{USER} state");
    for (command, code) in [("config", 0), ("doctor", 3)] {
        cairn()
            .dir(home.path())
            .args(command)
            .args(flags)
            .run("--trust keys --api 127.0.0.1:0")
            .exits(code)
            .prints(&[&fix]);
    }
    setpriv.args("config --trust keys --api 127.0.0.1:0").run(flags).exits(2).prints(&[&fix]);
    as_owner.run("").prints(&[&fix]);
}
