//! One step: a named child process whose failure ends the command.

use std::ffi::OsStr;
use std::io::{self, BufRead as _, BufReader};
use std::path::PathBuf;
use std::process::{Command, ExitStatus, Stdio};
use std::time::Instant;

use crate::timing::charge_child;

/// The workspace's root, wherever xtask is called from.
pub(crate) fn root() -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR"))
        .join("..")
        .canonicalize()
        .unwrap_or_else(|_| ".".into())
}

/// Cargo's build directory.
pub(crate) fn target_dir() -> PathBuf {
    root().join(std::env::var_os("CARGO_TARGET_DIR").unwrap_or_else(|| "target".into()))
}

/// Returns a command for the cargo that launched xtask, which preserves a toolchain override.
pub(crate) fn cargo() -> Command {
    in_workspace(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()))
}

/// A build tool, started as from a shell in the workspace's root.
pub(crate) fn in_workspace(program: impl AsRef<OsStr>) -> Command {
    let mut command = Command::new(program);
    command.current_dir(root());
    // `cargo run` sets these for xtask. Build scripts such as ring's watch them, so inheriting them
    // would rebuild much of the tree whenever plain cargo and xtask take turns.
    for (name, _) in std::env::vars_os() {
        let text = name.to_string_lossy();
        if text.starts_with("CARGO_PKG_") || text.starts_with("CARGO_MANIFEST_") {
            command.env_remove(name);
        }
    }
    command
}

/// Runs `command` with its output passed through.
///
/// # Errors
/// Fails if the command cannot start or exits unsuccessfully. The message includes the command line.
pub(crate) fn run(title: &str, command: &mut Command) -> Result<(), String> {
    step(title, command, Command::status)
}

/// Like [`run`], and returns a copy of the standard output.
pub(crate) fn tee(title: &str, command: &mut Command) -> Result<String, String> {
    let mut output = String::new();
    step(title, command, |command| {
        let mut child = command.stdout(Stdio::piped()).spawn()?;
        let stdout = BufReader::new(child.stdout.take().expect("stdout is piped"));
        for line in stdout.split(b'\n').map_while(Result::ok) {
            let line = String::from_utf8_lossy(&line) + "\n";
            print!("{line}");
            output += &line;
        }
        child.wait()
    })?;
    Ok(output)
}

/// Runs `command` silently and returns its standard output.
///
/// # Errors
/// If it cannot be started or fails, with its standard error.
pub(crate) fn output(command: &mut Command) -> Result<Vec<u8>, String> {
    let line = command_line(command);
    let output = command.output().map_err(|error| format!("cannot start `{line}`: {error}"))?;
    charge_child();
    if !output.status.success() {
        let errors = String::from_utf8_lossy(&output.stderr);
        return Err(format!("`{line}` failed ({}): {}", output.status, errors.trim()));
    }
    Ok(output.stdout)
}

/// Like [`output`], as text.
pub(crate) fn text(command: &mut Command) -> Result<String, String> {
    Ok(String::from_utf8_lossy(&output(command)?).into_owned())
}

/// Combines the results of steps that all ran, and keeps every failure.
pub(crate) fn all_passed(
    results: impl IntoIterator<Item = Result<(), String>>,
) -> Result<(), String> {
    let mut errors = Vec::from_iter(results.into_iter().filter_map(Result::err));
    errors.dedup();
    if errors.is_empty() { Ok(()) } else { Err(errors.join("\n")) }
}

fn step(
    title: &str,
    command: &mut Command,
    execute: impl FnOnce(&mut Command) -> io::Result<ExitStatus>,
) -> Result<(), String> {
    let line = command_line(command);
    eprintln!("\n== {title}: {line}");
    let started = Instant::now();
    let status =
        execute(command).map_err(|error| format!("{title}: cannot start `{line}`: {error}"))?;
    charge_child();
    let seconds = started.elapsed().as_secs_f64();
    if !status.success() {
        eprintln!("== {title}: FAILED");
        return Err(format!("{title} failed after {seconds:.1} s ({status}): {line}"));
    }
    eprintln!("== {title}: done in {seconds:.1} s");
    Ok(())
}

fn command_line(command: &Command) -> String {
    std::iter::once(command.get_program())
        .chain(command.get_args())
        .map(|word| word.to_string_lossy())
        .collect::<Vec<_>>()
        .join(" ")
}
