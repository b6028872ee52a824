//! The CLI's behaviour when its output is closed or cannot be written.

use std::fs::{self, OpenOptions};
use std::path::Path;
use std::process::{Output, Stdio};

use crate::cairn;

const GOOD: &str = "ruleset \"a\" {\n  dialect = 1\n  context = \"a@1\"\n}\n";

fn run_into(args: &[&str], folder: &Path, stdout: Stdio) -> Output {
    cairn().dir(folder).command(args).stdout(stdout).output().unwrap()
}

/// Returns a pipe whose read end is closed.
fn closed_pipe() -> Stdio {
    let (reader, writer) = std::io::pipe().unwrap();
    drop(reader);
    writer.into()
}

/// Returns a sink that fails with `ENOSPC`.
fn dev_full() -> Stdio {
    OpenOptions::new().write(true).open("/dev/full").unwrap().into()
}

#[test]
fn broken_pipe_does_not_change_the_exit_code() {
    let folder = tempfile::tempdir().unwrap();
    fs::write(folder.path().join("bad.rules.hcl"), "rule {").unwrap();
    for format in ["table", "json", "sarif", "github"] {
        let checked =
            run_into(&["check", "bad.rules.hcl", "-o", format], folder.path(), closed_pipe());
        assert_eq!(checked.status.code(), Some(3), "{format}: {checked:?}");
    }
    let help = run_into(&["--help"], folder.path(), closed_pipe());
    assert_eq!((help.status.code(), help.stderr.as_slice()), (Some(0), b"".as_slice()));
}

#[test]
fn write_failure_exits_with_1_and_is_reported_once() {
    let folder = tempfile::tempdir().unwrap();
    fs::write(folder.path().join("a.rules.hcl"), GOOD).unwrap();
    let commands: [&[&str]; 4] =
        [&["check", "."], &["check", ".", "-o", "sarif"], &["explain"], &["--help"]];
    for args in commands {
        let output = run_into(args, folder.path(), dev_full());
        let stderr = String::from_utf8(output.stderr).unwrap();
        assert_eq!(output.status.code(), Some(1), "{args:?}: {stderr}");
        assert_eq!(
            stderr.matches("cannot write to standard output").count(),
            1,
            "{args:?}: {stderr}"
        );
    }
}

#[test]
fn fmt_continues_after_a_broken_pipe() {
    let folder = tempfile::tempdir().unwrap();
    fs::write(folder.path().join("a.rules.hcl"), GOOD).unwrap();
    let file = |number: usize| folder.path().join(format!("f{number}.rules.hcl"));
    for number in 0..50 {
        fs::write(file(number), format!("enum \"e{number}\" {{ values=[\"a\"] }}\n")).unwrap();
    }
    let output = run_into(&["fmt", "."], folder.path(), closed_pipe());
    assert_eq!(output.status.code(), Some(0), "{output:?}");
    for number in 0..50 {
        let text = fs::read_to_string(file(number)).unwrap();
        assert!(text.contains("values = [\"a\"]"), "{number}: {text}");
    }
}
