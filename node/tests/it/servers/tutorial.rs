//! Runs the shell blocks of the tutorial and the runbooks unchanged, each in the namespaces of the machines that it names.

use std::path::Path;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;

use cairn_harness::blocking::Cli;
use cairn_harness::{TIMEOUT, slot};

use crate::CAIRN;

const TUTORIAL: &str = include_str!("../../../../docs/tutorial.md");
const RUNBOOKS: &str = include_str!("../../../../docs/runbooks.md");
const FRAME: Duration = Duration::from_millis(50);
const PACKAGE: &str = env!("CARGO_MANIFEST_DIR");

/// Afterwards no host has a person's key, the laptop operates the fleet, and `setup` is still safe to repeat.
const EPILOGUE: &str = r#"
echo 'cairn setup --channel hunt/prod' | on host-1
test -z "$(find host-* -name 'root*.key' -o -name operator.key -o -name publisher.key)"
test "$(stat -c '%u:%g %a' host-*/etc/cairn/trust/* | sort -u)" = '990:991 600'
test "$(stat -c '%u %a' laptop/home/safe/cairn-keys)" = '0 700'
echo 'cairn rollout freeze --reason done' | on laptop
"#;

/// Afterwards the new controllers have the first release in their history.
const AFTER_RUNBOOKS: &str = r#"
echo 'cairn history --limit 99 | grep "first release"' | on laptop
"#;

/// Returns each block once for every machine in its first line.
fn steps(page: &str) -> Vec<(&str, &str)> {
    let blocks = page.split("```sh\n").skip(1).filter_map(|rest| rest.split("```").next());
    let blocks = blocks.map(|block| block.strip_prefix("# on ").unwrap().split_once('\n').unwrap());
    blocks.flat_map(|(names, text)| names.split(" and ").map(move |name| (name, text))).collect()
}

fn lines() -> impl Iterator<Item = &'static str> {
    steps(TUTORIAL).into_iter().flat_map(|(_, text)| text.lines())
}

fn script(page: &str) -> String {
    let blocks = steps(page)
        .into_iter()
        .map(|(machine, text)| format!("on {machine} <<'BLOCK'\n{text}BLOCK\n"));
    blocks.collect()
}

/// Creates the machines, runs a script, and returns its output.
fn run(home: &Path, script: &str) -> String {
    let script = format!(". '{PACKAGE}/tests/it/servers/tutorial/hosts.sh'\n{script}");
    let shell = Cli::new("unshare").args("--net --pid --mount-proc --fork --kill-child sh -c");
    let shell = shell.env("BINARY", CAIRN).env("PACKAGING", format!("{PACKAGE}/../packaging"));
    let shell = shell.env("ETCD", std::env::var("CAIRN_ETCD").unwrap_or("etcd".to_owned()));
    let prometheus = std::env::var("CAIRN_PROMETHEUS").unwrap_or("prometheus".to_owned());
    let shell = shell.env("PROMETHEUS", prometheus).env("PACKAGE", PACKAGE);
    shell.dir(home).timeout(5 * TIMEOUT).ok(&[script.as_str()])
}

fn leading_number(text: &str) -> u32 {
    text.split(|c: char| !c.is_ascii_digit()).next().unwrap().parse().unwrap()
}

#[test]
fn first_release_takes_five_commands_and_copies_only_the_join_string() {
    let commands = lines().filter_map(|line| line.strip_prefix("cairn ")?.split(' ').next());
    let first: Vec<&str> = commands.filter(|command| *command != "init").take(5).collect();
    assert_eq!(first, ["setup", "join", "join", "publish", "rollout"]);
    let before = lines().take_while(|line| !line.starts_with("cairn rollout"));
    for copy in before.filter(|line| line.contains("cp ")) {
        assert!(copy.starts_with("scp cairn.join root@"), "{copy}");
    }
}

#[test]
#[ignore = "needs root, unshare and ip"]
fn tutorial_runs_verbatim() {
    let _slot = slot::take();
    let home = tempfile::tempdir().unwrap();
    let stdout = run(home.path(), &(script(TUTORIAL) + EPILOGUE));

    // Each evaluation has its expected result in a comment.
    let calls = lines().filter(|line| line.starts_with("cairn eval "));
    let expected: Vec<u32> =
        calls.map(|line| leading_number(line.split_once("# ").unwrap().1)).collect();
    let actual: Vec<u32> = stdout.split(r#"{"monsters":"#).skip(1).map(leading_number).collect();
    assert!(!expected.is_empty(), "the tutorial evaluates no rule");
    assert_eq!(actual, expected, "{stdout}");
}

/// Runs a game on `host-3` until `stop` is dropped. It is never restarted.
fn play(home: &Path, stop: &mpsc::Receiver<()>) {
    let mut game = None;
    while stop.recv_timeout(FRAME) == Err(RecvTimeoutError::Timeout) {
        game = game.or_else(|| {
            cairn_sdk::Reader::open(&home.join("host-3/run/cairn/games"), "hunt/prod").ok()
        });
        if let Some(game) = &mut game {
            game.tick().unwrap();
            std::fs::write(home.join("game.version"), &game.pin().version).unwrap();
        }
    }
}

#[test]
#[ignore = "needs root, unshare, ip, etcd and Prometheus"]
fn runbooks_run_verbatim_on_the_fleet_of_the_tutorial() {
    let _slot = slot::take();
    let mut sections = RUNBOOKS.split("\n## ");
    let mut text = format!(". '{PACKAGE}/tests/it/servers/tutorial/runbooks.sh'\n");
    text.extend([script(TUTORIAL), script(sections.next().unwrap())]);
    for section in sections {
        let (title, blocks) = (section.lines().next().unwrap(), script(section));
        text.extend([1, 2].map(|run| format!("before \"{title}\" {run}\n{blocks}check\n")));
    }
    let home = tempfile::tempdir().unwrap();
    let home = home.path();
    std::thread::scope(|threads| {
        let (_running, stop) = mpsc::channel();
        threads.spawn(move || play(home, &stop));
        run(home, &(text + AFTER_RUNBOOKS));
    });
}
