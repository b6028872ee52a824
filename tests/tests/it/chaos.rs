//! `cairn-chaos`: small scenarios pass on real processes, and fail with a seeded defect.

mod readme;

use std::path::Path;
use std::process::Output;

use anyhow::{Context, Result, ensure};
use cairn_chaos_runner::scenario::Scenario;
use cairn_harness::slot;
use cairn_tests::etcd;
use tempfile::TempDir;
use tokio::process::Command;

use crate::BINARY;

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

/// A small version of `chaos/scenarios/canary.toml`: three of five hosts are canaries. `OPTIONS` and `DOWN` vary.
const CANARY: &str = r#"
about = "The leader and a canary are killed during a staged rollout"
hosts = 5

[load]
events = 10
publishers = 2
for = "8s"

[[step]]
at = "500ms"
do = "release"
steps = "60%,100%"
OPTIONS

[[step]]
at = "1s"
DOWN
do = "kill"
hosts = ["leader", "canary"]
"#;

async fn run(dir: &Path, text: &str, defect: Option<&str>) -> Result<(Output, String)> {
    let (scenario, report) = (dir.join("small.toml"), dir.join("report.html"));
    std::fs::write(&scenario, text)?;
    let mut command = Command::new(env!("CARGO_BIN_EXE_cairn-chaos"));
    command
        .arg("run")
        .arg(&scenario)
        .args(["--seed", "1", "--cairn", BINARY, "--out"])
        .arg(&report)
        .env("CAIRN_ETCD", etcd::program()?)
        .envs(defect.map(|defect| ("CAIRN_TEST_DEFECT", defect)))
        .kill_on_drop(true);
    let output = command.output().await?;
    Ok((output, std::fs::read_to_string(report)?))
}

fn output_text(output: &Output) -> String {
    let text = [&output.stdout[..], &output.stderr].concat();
    String::from_utf8_lossy(&text).into_owned()
}

#[tokio::test]
#[ignore = "needs root, etcd and ip"]
async fn small_scenario_passes_and_writes_report() -> Result<()> {
    let _slot = slot::take();
    let dir = TempDir::with_prefix("cairn-chaos-")?;
    let (output, report) = run(dir.path(), SCENARIO, None).await?;
    let text = output_text(&output);
    ensure!(output.status.code() == Some(0), "{text}");
    ensure!(text.contains("small: held; 320 events"), "{text}");
    ensure!(report.contains("All invariants held"), "{report}");
    ensure!(report.contains("A bit of everything &lt;in small&gt;"), "{report}");
    let cut = report.split(" connections closed").next().context("the cuts")?;
    let count: usize = cut.rsplit(' ').next().context("a number")?.parse()?;
    ensure!(count > 5, "only {count} connections were closed");
    Ok(())
}

#[tokio::test]
#[ignore = "needs root, etcd and ip"]
async fn scenario_detects_seeded_defect() -> Result<()> {
    let _slot = slot::take();
    let dir = TempDir::with_prefix("cairn-chaos-")?;
    let (output, report) = run(dir.path(), SCENARIO, Some("dedupe-per-connection")).await?;
    let text = output_text(&output);
    ensure!(output.status.code() == Some(3), "{text}");
    ensure!(text.contains("I1 at ") && text.contains("again: cairn-chaos run "), "{text}");
    ensure!(report.contains("Invariants were violated"), "{report}");
    Ok(())
}

#[tokio::test]
#[ignore = "needs root, etcd and ip"]
async fn staged_rollout_tolerates_loss_of_leader_and_canary() -> Result<()> {
    let _slot = slot::take();
    let options = "bake = \"3s\"\nmax_failing = 2\nexpect = \"completed\"";
    check_canary_scenario(options, "for = \"8s\"", "live everywhere after").await
}

/// The canary stays down until the others have noticed, and the bake time outlasts that.
#[tokio::test]
#[ignore = "long: root, etcd and ip; `releases.rs` kills a leader and a canary too"]
async fn new_leader_rolls_back_after_leader_and_canary_are_killed() -> Result<()> {
    let _slot = slot::take();
    let options = "bake = \"1m\"\nexpect = \"rolled_back\"";
    check_canary_scenario(options, "until_detected = true", "rolled back after").await
}

async fn check_canary_scenario(options: &str, down: &str, expected: &str) -> Result<()> {
    let dir = TempDir::with_prefix("cairn-chaos-")?;
    let scenario = CANARY.replace("OPTIONS", options).replace("DOWN", down);
    let (output, report) = run(dir.path(), &scenario, None).await?;
    ensure!(output.status.code() == Some(0), "{}", output_text(&output));
    for part in
        ["All invariants held", "every staged rollout ends", "kill: leader, canary", expected]
    {
        ensure!(report.contains(part), "no {part:?} in {report}");
    }
    Ok(())
}

#[tokio::test]
#[ignore = "long: root, etcd and ip; the simulation loses zones too"]
async fn roaming_consumer_survives_lost_zone_and_replaced_hosts() -> Result<()> {
    let _slot = slot::take();
    let dir = TempDir::with_prefix("cairn-chaos-")?;
    let scenario = include_str!("../../../chaos/scenarios/lost-zone.toml");
    let (output, report) = run(dir.path(), scenario, None).await?;
    ensure!(output.status.code() == Some(0), "{}", output_text(&output));
    let (_, count) =
        report.split_once("lost incarnations seen while roaming: ").context("no loss")?;
    ensure!(!count.starts_with('0'), "the consumer saw no lost incarnation: {report}");
    Ok(())
}

/// They mostly wait, so they run side by side.
#[tokio::test]
#[ignore = "needs root, etcd and ip"]
async fn games_do_what_cairn_says_in_each_deployment() -> Result<()> {
    let _slot = slot::take();
    let check = async |scenario: &str| {
        let dir = TempDir::with_prefix("cairn-chaos-")?;
        let (output, report) = run(dir.path(), scenario, None).await?;
        let logs = std::fs::read_to_string(dir.path().join("report.small.log"));
        let text = output_text(&output) + &logs.unwrap_or_default();
        ensure!(output.status.code() == Some(0), "{text}");
        for part in ["All invariants held", "a harmful version stays on its canaries"] {
            ensure!(report.contains(part), "no {part:?} in {report}");
        }
        Ok(())
    };
    tokio::try_join!(
        check(include_str!("../../../chaos/scenarios/embedded.toml")),
        check(include_str!("../../../chaos/scenarios/etcd.toml")),
        check(include_str!("../../../chaos/scenarios/sidecars.toml")),
        check(include_str!("../../../chaos/scenarios/lobby.toml")),
    )
    .map(drop)
}

#[tokio::test]
#[ignore = "needs root, etcd and ip"]
async fn distant_site_behind_nat_gets_versions_and_past_events() -> Result<()> {
    let _slot = slot::take();
    let dir = TempDir::with_prefix("cairn-chaos-")?;
    let scenario = include_str!("../../../chaos/scenarios/regions.toml");
    let (output, _) = run(dir.path(), scenario, None).await?;
    let text = output_text(&output);
    ensure!(output.status.code() == Some(0), "{text}");
    let (_, figures) = text.split_once("held; 100 events, ").context(text.clone())?;
    let words = Vec::from_iter(figures.split_whitespace());
    let [deliveries, "deliveries,", "median", "latency", latency, unit, ..] = words[..] else {
        anyhow::bail!("{text}")
    };
    ensure!(deliveries.parse::<u32>()? > 4 * 300, "the past was not delivered: {text}");
    // No machine is fast enough to beat the site's delay.
    ensure!(unit == "s" || latency.parse::<u32>()? >= 100, "the relay was bypassed: {text}");
    Ok(())
}

#[tokio::test]
#[ignore = "long: root, etcd and ip; the simulation has such fleets too"]
async fn fleets_behind_nat_and_with_lost_canaries_pass() -> Result<()> {
    let _slot = slot::take();
    let check = async |scenario: &str| {
        let dir = TempDir::with_prefix("cairn-chaos-")?;
        let text = output_text(&run(dir.path(), scenario, None).await?.0);
        // No known limit may excuse a violation.
        ensure!(text.contains("small: held;"), "{text}");
        Ok(())
    };
    tokio::try_join!(
        check(include_str!("../../../chaos/scenarios/clones-behind-nat.toml")),
        check(include_str!("../../../chaos/scenarios/restarted-site.toml")),
        async {
            check(include_str!("../../../chaos/scenarios/drained-canary.toml")).await?;
            check(include_str!("../../../chaos/scenarios/drained-at-start.toml")).await
        },
        check(include_str!("../../../chaos/scenarios/site-outage.toml")),
        check(include_str!("../../../chaos/scenarios/hidden-hosts.toml")),
    )?;
    check(include_str!("../../../chaos/scenarios/many-behind-nat.toml")).await
}

#[tokio::test]
async fn invalid_scenario_starts_nothing() -> Result<()> {
    let dir = TempDir::with_prefix("cairn-chaos-")?;
    let file = dir.path().join("wrong.toml");
    std::fs::write(&file, SCENARIO.replace("\"all\"", "\"7\""))?;
    let mut command = Command::new(env!("CARGO_BIN_EXE_cairn-chaos"));
    let output = command.arg("run").arg(&file).current_dir(dir.path()).output().await?;
    let text = output_text(&output);
    ensure!(output.status.code() == Some(2), "{text}");
    ensure!(text.contains("wrong.toml: step 3: `7` names no host"), "{text}");
    ensure!(!dir.path().join("chaos.html").exists(), "a report was written");

    std::fs::write(&file, SCENARIO)?;
    let output = command.arg("--out").arg(&file).output().await?;
    ensure!(output_text(&output).contains("--out would overwrite"), "{output:?}");
    ensure!(output.status.code() == Some(2) && std::fs::read_to_string(&file)? == SCENARIO);
    Ok(())
}

#[test]
fn bundled_scenarios_parse_and_scale_down() -> Result<()> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../chaos/scenarios");
    let mut count = 0;
    for entry in std::fs::read_dir(folder)? {
        Scenario::read(&entry?.path())?.scale_down()?;
        count += 1;
    }
    ensure!(count >= 10, "{count} scenarios");
    Ok(())
}
