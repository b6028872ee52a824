//! Runs the shell blocks of `docs/tutorial.md` unchanged, each in the namespaces of the machines that it names.

use cairn_harness::blocking::Cli;
use cairn_harness::{TIMEOUT, slot};

use crate::CAIRN;

const TUTORIAL: &str = include_str!("../../../../docs/tutorial.md");
const PACKAGE: &str = env!("CARGO_MANIFEST_DIR");

/// Afterwards no host has a person's key, the laptop operates the fleet, and `setup` is still safe to repeat.
const EPILOGUE: &str = r#"
echo 'cairn setup --channel hunt/prod' | on host-1
test -z "$(find host-* -name 'root*.key' -o -name operator.key -o -name publisher.key)"
test "$(stat -c '%u:%g %a' host-*/etc/cairn/trust/* | sort -u)" = '990:991 600'
test "$(stat -c '%u %a' laptop/home/cairn-keys)" = '0 700'
echo 'cairn rollout freeze --reason done' | on laptop
"#;

/// Returns each block once for every machine in its first line.
fn steps() -> Vec<(&'static str, &'static str)> {
    let blocks = TUTORIAL.split("```sh\n").skip(1).filter_map(|rest| rest.split("```").next());
    let blocks = blocks.map(|block| block.strip_prefix("# on ").unwrap().split_once('\n').unwrap());
    blocks.flat_map(|(names, text)| names.split(" and ").map(move |name| (name, text))).collect()
}

fn lines() -> impl Iterator<Item = &'static str> {
    steps().into_iter().flat_map(|(_, text)| text.lines())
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
    let mut script = format!(". '{PACKAGE}/tests/it/servers/tutorial/hosts.sh'\n");
    for (machine, text) in steps() {
        script.push_str(&format!("on {machine} <<'BLOCK'\n{text}BLOCK\n"));
    }
    script.push_str(EPILOGUE);
    let home = tempfile::tempdir().unwrap();
    let shell = Cli::new("unshare").args("--net --pid --mount-proc --fork --kill-child sh -c");
    let shell = shell.env("BINARY", CAIRN).env("PACKAGING", format!("{PACKAGE}/../packaging"));
    let stdout = shell.dir(&home).timeout(5 * TIMEOUT).ok(&[script.as_str()]);

    // Each evaluation has its expected result in a comment.
    let calls = lines().filter(|line| line.starts_with("cairn eval "));
    let expected: Vec<u32> =
        calls.map(|line| leading_number(line.split_once("# ").unwrap().1)).collect();
    let actual: Vec<u32> = stdout.split(r#"{"monsters":"#).skip(1).map(leading_number).collect();
    assert!(!expected.is_empty(), "the tutorial evaluates no rule");
    assert_eq!(actual, expected, "{stdout}");
}
