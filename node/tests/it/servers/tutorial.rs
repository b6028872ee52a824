//! Runs the shell blocks of `docs/tutorial.md` unchanged, in one shell. Its agents listen on port 0.

use std::path::Path;

use cairn_harness::blocking::Cli;
use cairn_harness::{TIMEOUT, deadline};

use crate::CAIRN;

const TUTORIAL: &str = include_str!("../../../../docs/tutorial.md");

/// Exits at the first failed command. The tutorial's last step is then not reached, so the trap stops the
/// agents, whose process ids are in `AGENTS`, and prints their logs.
const PRELUDE: &str = r#"
AGENTS=
trap 'test $? = 0 || { set +e; kill $AGENTS; wait; tail -n 30 host-*/log >&2; exit 1; }' EXIT
set -ex
"#;

fn leading_number(text: &str) -> u32 {
    text.split(|c: char| !c.is_ascii_digit()).next().unwrap().parse().unwrap()
}

#[test]
fn tutorial_runs_verbatim() {
    let _serial = deadline::lock();
    let blocks = TUTORIAL.split("```sh\n").skip(1).filter_map(|rest| rest.split("```").next());
    let script: String = blocks.collect();
    let home = tempfile::tempdir().unwrap();
    let program = Path::new(CAIRN).parent().unwrap();
    let path = format!("{}:{}", program.display(), std::env::var("PATH").unwrap());
    // After a hang, `timeout` ends the agents too. The runner would kill only the shell.
    let shell = Cli::new("timeout").arg((4 * TIMEOUT).as_secs().to_string()).arg("sh");
    let shell = shell.dir(&home).env("PATH", path).timeout(5 * TIMEOUT);
    let stdout = shell.ok(&["-c", &format!("{PRELUDE}{script}")]);

    // Each call of the tutorial's `ask` function has its expected result in a comment.
    let calls = script.lines().filter(|line| line.starts_with("ask "));
    let expected: Vec<u32> =
        calls.map(|line| leading_number(line.split_once("# ").unwrap().1)).collect();
    let actual: Vec<u32> = stdout.split(r#"{"monsters":"#).skip(1).map(leading_number).collect();
    assert!(!expected.is_empty(), "the tutorial evaluates no rule");
    assert_eq!(actual, expected, "{stdout}");
}
