//! Runs tests with nextest. On Linux each runs under `tests/harness/src/bin/supervise.rs`, which stops the
//! processes that it leaves, and records its time.

use std::fs;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use serde_json::json;

use crate::fetch::tools_dir;
use crate::step::{self, cargo, target_dir};
use crate::timing::TestRun;
use crate::tools::path_with;

/// Returns `cargo nextest run` for the workspace, with `first` prepended to `PATH`. Pass it to [`run`].
pub(crate) fn command(first: Option<PathBuf>) -> Result<Command, String> {
    let mut command = cargo_with_nextest(first)?;
    command.args(["nextest", "run", "--workspace", "--locked", "--test-threads", &test_threads()]);
    Ok(command)
}

/// Runs a [`command`], and adds a record of each test that ran to `runs`, also after a failure.
pub(crate) fn run(
    title: &str,
    command: &mut Command,
    runs: &mut Vec<TestRun>,
) -> Result<(), String> {
    let records = target_dir().join(format!("test-runs.{}.jsonl", std::process::id()));
    fs::create_dir_all(target_dir())
        .and_then(|()| fs::write(&records, ""))
        .map_err(|error| format!("cannot write {}: {error}", records.display()))?;
    // Nextest builds the runner with the tests. It is not set by a variable, which the tests would inherit.
    let runner = json!([target_dir().join("debug/supervise"), records]);
    command.arg("--target-dir").arg(target_dir());
    command.arg("--config").arg(format!(r#"target.'cfg(target_os = "linux")'.runner = {runner}"#));
    let result = step::run(title, command);
    let lines = fs::read_to_string(&records)
        .and_then(|lines| fs::remove_file(&records).map(|()| lines))
        .map_err(|error| format!("cannot read {}: {error}", records.display()))?;
    let earlier_count = runs.len();
    runs.extend(lines.lines().filter_map(TestRun::parse));
    // The step's own message would repeat a filter of several screens.
    let failed = runs[earlier_count..].iter().filter(|run| !run.passed);
    let failed = Vec::from_iter(failed.map(|run| run.name.as_str()));
    result.map_err(|error| match failed.as_slice() {
        [] => error,
        names => format!("{title} failed: {}", names.join(", ")),
    })
}

/// One more than the cores, because tests on real processes often wait.
pub(crate) fn test_threads() -> String {
    (std::thread::available_parallelism().map_or(1, usize::from) + 1).to_string()
}

/// Returns a `cargo` command with nextest and `first` on its `PATH`.
pub(crate) fn cargo_with_nextest(first: Option<PathBuf>) -> Result<Command, String> {
    let mut command = cargo();
    command.env("PATH", path_with(nextest_folder()?.into_iter().chain(first))?);
    Ok(command)
}

/// Builds `cargo-nextest` if it is not installed, and returns the directory to prepend to `PATH`.
fn nextest_folder() -> Result<Option<PathBuf>, String> {
    let works = |mut command: Command| {
        command.args(["nextest", "--version"]).stdout(Stdio::null()).stderr(Stdio::null());
        command.status().is_ok_and(|status| status.success())
    };
    if works(cargo()) {
        return Ok(None);
    }
    let bin = tools_dir().join("bin");
    if !bin.join("cargo-nextest").is_file() {
        let mut install = cargo();
        install.args(["install", "cargo-nextest", "--locked", "--root"]).arg(tools_dir());
        step::run("cargo-nextest is missing: building it below target/tools", &mut install)?;
    }
    Ok(Some(bin))
}
