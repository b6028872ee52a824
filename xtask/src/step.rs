//! One step: a named child process whose failure ends the command.

use std::ffi::OsStr;
use std::io::{self, BufRead as _, BufReader};
use std::path::PathBuf;
use std::process::{Command, ExitStatus, Stdio};
use std::time::Instant;

/// The workspace's root, wherever xtask is called from.
pub(crate) fn root() -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR"))
        .join("..")
        .canonicalize()
        .unwrap_or_else(|_| ".".into())
}

/// The cargo that runs us, so that a toolchain override stays in force.
pub(crate) fn cargo() -> Command {
    let mut command =
        Command::new(std::env::var_os("CARGO").unwrap_or_else(|| OsStr::new("cargo").to_owned()));
    command.current_dir(root());
    // CI builds once, and what makes a second build quicker makes the first one slower.
    if std::env::var_os("CI").is_some() {
        command.env("CARGO_INCREMENTAL", "0");
    }
    command
}

/// Runs `command` with its output passed through.
///
/// # Errors
/// That it could not be started, or how it ended, with the command line.
pub(crate) fn run(title: &str, command: &mut Command) -> Result<(), String> {
    step(title, command, Command::status)
}

/// Like [`run`], and returns a copy of the standard output.
///
/// # Errors
/// Those of [`run`].
pub(crate) fn tee(title: &str, command: &mut Command) -> Result<String, String> {
    let mut output = String::new();
    step(title, command, |command| {
        let mut child = command.stdout(Stdio::piped()).spawn()?;
        let stdout = BufReader::new(child.stdout.take().expect("it is piped"));
        for line in stdout.split(b'\n').map_while(Result::ok) {
            let line = String::from_utf8_lossy(&line) + "\n";
            print!("{line}");
            output += &line;
        }
        child.wait()
    })?;
    Ok(output)
}

fn step(
    title: &str,
    command: &mut Command,
    execute: impl FnOnce(&mut Command) -> io::Result<ExitStatus>,
) -> Result<(), String> {
    let line = line_of(command);
    eprintln!("\n== {title}: {line}");
    let started = Instant::now();
    let status =
        execute(command).map_err(|error| format!("{title}: cannot start `{line}`: {error}"))?;
    if !status.success() {
        return Err(format!("{title} failed ({status}): {line}"));
    }
    eprintln!("== {title}: done in {:.1} s", started.elapsed().as_secs_f64());
    Ok(())
}

/// The command as a person would type it.
fn line_of(command: &Command) -> String {
    std::iter::once(command.get_program())
        .chain(command.get_args())
        .map(|word| word.to_string_lossy())
        .collect::<Vec<_>>()
        .join(" ")
}
