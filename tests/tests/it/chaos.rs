//! `cairn-chaos`: a small scenario on real processes holds, and one with a planted bug does not.

use std::path::Path;
use std::process::Output;

use anyhow::{Context, Result, ensure};
use cairn_harness::deadline;
use cairn_tests::chaos::scenario::Scenario;
use cairn_tests::etcd;
use tempfile::TempDir;
use tokio::process::Command;

const SCENARIO: &str = r#"
about = "A bit of everything <in small>"
hosts = 5

[load]
events = 40
publishers = 2
for = "8s"

[[step]]
at = "1s"
for = "3s"
do = "partition"
groups = [["0%-60%", "etcd"], "60%-100%"]

[[step]]
at = "1500ms"
do = "release"

[[step]]
at = "4s"
for = "3s"
do = "cut"
hosts = "all"
every = "200ms"

[[step]]
at = "5s"
do = "kill"
hosts = ["1", "4"]
"#;

async fn run(dir: &Path, defect: Option<&str>) -> Result<(Output, String)> {
    let (scenario, report) = (dir.join("small.toml"), dir.join("report.html"));
    std::fs::write(&scenario, SCENARIO)?;
    let mut command = Command::new(env!("CARGO_BIN_EXE_cairn-chaos"));
    command
        .arg("run")
        .arg(&scenario)
        .args(["--seed", "1", "--cairn", env!("CARGO_BIN_EXE_cairn-under-test"), "--out"])
        .arg(&report)
        .env("CAIRN_ETCD", etcd::program()?)
        .envs(defect.map(|defect| ("CAIRN_TEST_DEFECT", defect)))
        .kill_on_drop(true);
    let output = command.output().await?;
    Ok((output, std::fs::read_to_string(report)?))
}

fn said(output: &Output) -> String {
    let text = [&output.stdout[..], &output.stderr].concat();
    String::from_utf8_lossy(&text).into_owned()
}

#[tokio::test]
#[ignore = "needs root, etcd and ip"]
async fn a_small_scenario_holds_and_its_report_says_so() -> Result<()> {
    let _serial = deadline::lock();
    let dir = TempDir::with_prefix("cairn-chaos-")?;
    let (output, report) = run(dir.path(), None).await?;
    let said = said(&output);
    ensure!(output.status.code() == Some(0), "{said}");
    ensure!(said.contains("small: held; 320 events"), "{said}");
    ensure!(report.contains("All promises held"), "{report}");
    ensure!(report.contains("A bit of everything &lt;in small&gt;"), "{report}");
    let cut = report.split(" connections ended").next().context("the cuts")?;
    let count: usize = cut.rsplit(' ').next().context("a number")?.parse()?;
    ensure!(count > 5, "{count} connections ended: nothing was survived");
    Ok(())
}

#[tokio::test]
#[ignore = "needs root, etcd and ip"]
async fn a_planted_bug_is_found_by_a_scenario() -> Result<()> {
    let _serial = deadline::lock();
    let dir = TempDir::with_prefix("cairn-chaos-")?;
    let (output, report) = run(dir.path(), Some("dedupe-per-connection")).await?;
    let said = said(&output);
    ensure!(output.status.code() == Some(3), "{said}");
    ensure!(said.contains("I1 at ") && said.contains("again: cairn-chaos run "), "{said}");
    ensure!(report.contains("Promises were broken"), "{report}");
    Ok(())
}

#[tokio::test]
async fn a_wrong_scenario_starts_nothing() -> Result<()> {
    let dir = TempDir::with_prefix("cairn-chaos-")?;
    let file = dir.path().join("wrong.toml");
    std::fs::write(&file, SCENARIO.replace("\"all\"", "\"7\""))?;
    let mut command = Command::new(env!("CARGO_BIN_EXE_cairn-chaos"));
    let output = command.arg("run").arg(&file).current_dir(dir.path()).output().await?;
    let said = said(&output);
    ensure!(output.status.code() == Some(2), "{said}");
    ensure!(said.contains("wrong.toml: step 3: `7` names no host"), "{said}");
    ensure!(!dir.path().join("chaos.html").exists(), "a report of nothing");
    Ok(())
}

/// Also in small, as `--small` has them.
#[test]
fn the_scenarios_of_the_repository_can_be_read() -> Result<()> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../scenarios");
    let mut count = 0;
    for entry in std::fs::read_dir(folder)? {
        Scenario::read(&entry?.path())?.small()?;
        count += 1;
    }
    ensure!(count >= 10, "{count} scenarios");
    Ok(())
}
