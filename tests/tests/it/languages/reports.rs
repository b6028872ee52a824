//! Every SDK reports its evaluations, errors, name and version, and can fail a canary.

use std::process::Command;

use anyhow::{Result, ensure};
use cairn_harness::http;
use serde_json::{Value, json};

use super::dialogue::Dialogue;
use super::{Project, cases};
use crate::BINARY;
use crate::control::fixture::eventually;

pub(super) fn check(project: &Project, mut driver: Command) -> Result<()> {
    let (api, channel) = (start_canary(project)?, project.ready_field("/channel")?);

    driver.env("CAIRN_PROGRAM", "lobby é".repeat(1_000));
    let mut game = Dialogue::start(project, driver)?;
    // Drivers evaluate this trigger once, because they have no generated context for it.
    ensure!(game.send("eval fair now=1795208399999 seed=2 player=14")?.starts_with("fired="));
    ensure!(game.send("eval nobody now=1 seed=1 player=1")? == "refused");
    let get = async |path: &str| http::send(api, "GET", path, &[], "").await?.ok();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(eventually(async || {
        let traffic = get(&format!("/v1/channels/{channel}/traffic")).await?;
        let counts = &traffic["versions"][0]["counts"];
        let errors = counts["errors"].as_object().into_iter().flatten();
        ensure!(
            errors.filter_map(|(_, count)| Value::as_u64(count)).sum::<u64>() == 1,
            "{traffic}"
        );
        ensure!(counts["evaluations"] == json!({"fair": 1}), "{traffic}");
        ensure!(counts["fires"] == json!({"one_clock": 1}), "{traffic}");
        let games = &get("/v1/status").await?["usage"][0]["games"];
        let sdk = games[0]["sdk"].as_str().unwrap_or_default();
        ensure!(games[0]["count"] == 1 && sdk.ends_with(env!("CARGO_PKG_VERSION")), "{games}");
        ensure!(games[0]["program"] == "lobby é".repeat(9) + "l", "{games}");
        Ok(())
    }))?;

    // One request finishes. One throws, and one has the status 503. One with that status sets its result.
    ensure!(game.send("serve now")? == "served");
    runtime.block_on(eventually(async || {
        let metrics = http::send(api, "GET", "/metrics", &[], "").await?.text();
        for (state, count) in [("begun", 4), ("finished", 2), ("failed", 2)] {
            let line = format!(
                "cairn_game_requests_total{{channel=\"{channel}\",state=\"{state}\"}} {count}\n"
            );
            ensure!(metrics.contains(&line), "no {line}");
        }
        Ok(())
    }))?;

    ensure!(game.send("signal chests_are_empty")? == "signalled");
    game.finish()?;
    expect_rollback(project, "chests_are_empty")
}

/// Starts a staged rollout, and returns the API address of its canary.
fn start_canary(project: &Project) -> Result<std::net::SocketAddr> {
    let rules = cases().join("rules").display().to_string();
    project.cli()?.ok(&["publish", &rules, "--version", "9.0.0"]);
    let rollout = ["rollout", "9.0.0", "--steps", "100%", "--bake", "10m", "--reason", "test"];
    project.cli()?.ok(&rollout);
    Ok(project.ready_field("/nodes/0/api")?.trim_start_matches("http://").parse()?)
}

fn expect_rollback(project: &Project, reason: &str) -> Result<()> {
    let watched = project.command(BINARY)?.args(["rollout", "status", "--watch"]).output()?;
    let text = String::from_utf8([watched.stdout, watched.stderr].concat())?;
    ensure!(watched.status.code() == Some(4) && text.contains(reason), "{text}");
    Ok(())
}
