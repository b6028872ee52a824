//! Releases that nobody watches: the manual's script, a controller's restart, and flags that no version has.

use anyhow::{Context, Result, ensure};
use cairn_harness::{Cli, files, http, slot};

use super::{Game, RULES, await_evaluations, cluster_with_baseline, publish};
use crate::control::fixture::{Cluster, PROD, Role, assert_contains, exit};

const PAGE: &str = include_str!("../../../../docs/unattended.md");
const TEST: &str = "test \"loot\" {\n on = open\n trigger = { level = 10 }\n fired = [loot]\n}\n";

/// Returns the command that runs one of the page's scripts.
fn script(cluster: &Cluster, name: &str) -> Result<Cli> {
    let script = PAGE.split("```").find_map(|block| block.strip_prefix(&format!("sh {name}\n")));
    files::write(cluster.path(name), script.context("the page has no script")?);
    std::fs::create_dir(cluster.path("bin"))?;
    std::os::unix::fs::symlink(env!("CARGO_BIN_EXE_cairn-under-test"), cluster.path("bin/cairn"))?;
    let path = format!("{}:{}", cluster.path("bin").display(), std::env::var("PATH")?);
    let job = cluster.cli(0)?.program("bash").arg(name).env("PATH", path);
    Ok(job.env("STEPS", "100%").env("BAKE", "1s").env("EVALUATIONS", "10"))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs jq and git"]
async fn the_documented_pipeline_repeats_only_an_inconclusive_rollout() -> Result<()> {
    let _slot = slot::take();
    let cluster = cluster_with_baseline(&[]).await?;
    files::write(cluster.path("next/hunt.rules.hcl"), RULES);
    files::write(cluster.path("next/loot.test.hcl"), TEST);
    let git =
        cluster.cli(0)?.program("git").args("-C next -c user.name=a -c user.email=a@example.com");
    git.ok("init").await?;
    git.ok("commit --allow-empty -m first").await?;
    let job = script(&cluster, "release.sh")?;
    assert_contains(&job.exits(exit::USAGE, "next 2.0.0 test").await?, &["uncommitted"])?;
    let edit = async |old, new| {
        files::write(cluster.path("next/hunt.rules.hcl"), RULES.replace(old, new));
        git.ok("add .").await?;
        git.ok("commit -m edit").await
    };

    for (old, new) in [(">= 10", ">= 11"), ("weight = 2 ", "weight = 200 ")] {
        edit(old, new).await?;
        job.exits(exit::FINDINGS, "next 2.0.0 test").await?;
    }
    edit("count = 1", "count = 0").await?;
    assert_contains(
        &job.stderr(exit::FINDINGS, "next 2.0.0 test").await?,
        &["--allow-value-change loot.count"],
    )?;
    let allowed =
        job.env("ALLOW", "other loot.count").stderr(exit::FINDINGS, "next 2.0.0 test").await?;
    assert_contains(&allowed, &["allowed: loot.count", "no longer drops"])?;
    edit("weight = 2 ", "weight = 3 ").await?;
    let night = job.env("DEADLINE", "1s").exits(exit::ROLLED_BACK, "next 2.0.0 test").await?;
    ensure!(night.matches("error: 2.0.0 was rolled back").count() == 2, "{night}");
    let service = job.env("DEADLINE", "1s").env("REQUESTS", "5").env("SLOWDOWN", "3x");
    let idle = service.exits(exit::ROLLED_BACK, "next 2.0.0 test").await?;
    assert_contains(&idle, &["0 of 5 requests", "--max-slowdown lacks durations"])?;
    cluster.await_live(PROD, "1.0.0").await?;

    let mut game = Game::connect(&cluster, 0)?;
    let mut morning = job.spawn("next 2.0.0 test")?;
    morning.until(&["0 of 10 evaluations"]).await?;
    game.await_version("2.0.0").await?;
    game.play(0..10);
    game.0.idle();
    assert_contains(&morning.wait().await?.try_exits(exit::OK)?.stdout, &["2.0.0 is live"])?;
    job.ok("next 2.0.0 test").await?;
    job.exits(exit::CONFLICT, "next 2.0.0-rc.1 test").await?;
    git.ok("checkout HEAD~").await?;
    edit("weight = 2 ", "weight = 2 ").await?;
    let outdated = job.exits(exit::CONFLICT, "next 2.1.0 test").await?;
    assert_contains(&outdated, &["lacks commit", "would undo 2.0.0"])?;
    git.ok("checkout -").await?;

    let mut harmful = job.spawn("next 3.0.0 test")?;
    game.await_version("3.0.0").await?;
    game.0.signal(false, "chests are empty");
    let output = harmful.wait().await?.try_exits(exit::ROLLED_BACK)?.stdout;
    ensure!(output.contains("result: harmful") && !output.contains("once more"), "{output}");
    job.exits(exit::USAGE, "next 3.0.0 test").await.map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs jq"]
async fn the_second_job_promotes_only_a_finished_and_newer_version() -> Result<()> {
    let _slot = slot::take();
    let mut cluster = cluster_with_baseline(&[]).await?;
    cluster.add(Role::SeedsOnly, &["hunt/test"], &[]).await?;
    let job = script(&cluster, "promote.sh")?.args("hunt/test hunt/prod");
    job.exits(exit::CONFLICT, "early").await?;
    publish(&cluster, "2.0.0", &[]).await?;
    cluster.release("hunt/test", "1.0.0").await?;
    let cli = cluster.cli(0)?;
    cli.ok("rollout 2.0.0 --channel hunt/test --steps 100% --bake 1h --reason test").await?;
    job.exits(exit::CONFLICT, "unfinished").await?;
    cli.ok("rollout promote --all --channel hunt/test --reason test").await?;

    let mut game = Game::connect(&cluster, 0)?;
    let promotion = job.spawn("tested")?;
    game.await_version("2.0.0").await?;
    game.play(0..10);
    game.0.idle();
    promotion.exits(exit::OK).await?;
    job.ok("again").await?;
    cli.ok("rollback --channel hunt/test --reason test").await?;
    job.exits(exit::CONFLICT, "older").await?;
    cluster.assert_serves(0, PROD, "2.0.0").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn watching_outlasts_a_restart_of_the_controller_up_to_the_timeout() -> Result<()> {
    let _slot = slot::take();
    let mut cluster = Cluster::embedded().await?;
    // Unlike the API's port, this address stays the same.
    let socket = cluster.path("api.sock").display().to_string();
    cluster.add_agent(&[PROD], &["--socket", &socket]).await?;
    cluster.publish(2).await?;
    cluster.release(PROD, "1.0.0").await?;
    cluster.start_canary(0, "2.0.0").await?;
    let watch = cluster.cli(0)?.agent(format!("unix:{socket}")).args("rollout status --watch");
    let mut patient = watch.spawn("--timeout 5m")?;
    let mut hasty = watch.spawn("--timeout 5s")?;
    patient.until_stderr("step 1 of 2").await?;
    hasty.until_stderr("step 1 of 2").await?;

    cluster.stop(0).await?;
    hasty.exits(exit::UNAVAILABLE).await?;
    patient.until_stderr("reconnecting").await?;
    cluster.start(0).await?;
    cluster.cli(0)?.ok("rollout promote --all --reason test").await?;
    patient.exits(exit::OK).await.map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_missing_flag_counts_only_if_the_baseline_has_it() -> Result<()> {
    let _slot = slot::take();
    let mut cluster = cluster_with_baseline(&[]).await?;
    publish(&cluster, "2.0.0", &[("rule \"loot\"", "rule \"spoils\"")]).await?;
    publish(&cluster, "3.0.0", &[]).await?;
    let cli = cluster.cli(0)?;
    cli.ok("rollout 2.0.0 --steps 100% --bake 1s --min-evaluations 2 --reason test").await?;
    // This canary has never served the baseline.
    cluster.add(Role::SeedsOnly, &[PROD], &[]).await?;
    cluster.await_version(1, PROD, "2.0.0").await?;
    let ask = async |agent, flag| {
        for _ in 0..6 {
            let path = format!("/ofrep/v1/evaluate/flags/{flag}");
            let body = r#"{"context":{"targetingKey":"1"}}"#;
            let response = http::send(cluster.api(agent)?, "POST", &path, &[], body).await?;
            ensure!(response.status == 404);
        }
        anyhow::Ok(())
    };
    for agent in 0..2 {
        ask(agent, "next_season").await?;
        let mut game = Game::connect(&cluster, agent)?;
        game.await_version("2.0.0").await?;
        ensure!((0..6).all(|_| game.0.pin().param("next_season").is_none()));
        game.play(0..1);
        game.0.close();
        await_evaluations(&cluster, agent, 1).await?;
    }
    cli.ok("rollout status --watch").await?;

    cluster.start_canary(0, "3.0.0").await?;
    ask(0, "next_season").await?;
    ask(0, "spoils.outcomes").await?;
    cluster.await_live(PROD, "2.0.0").await?;
    assert_contains(&cli.ok("history").await?, &["has no `spoils`"])
}
