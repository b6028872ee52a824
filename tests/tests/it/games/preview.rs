//! `cairn preview` on the inputs of several nodes.

use std::collections::BTreeSet;

use anyhow::{Result, ensure};
use cairn_harness::slot;
use serde_json::{Value, json};

use super::{
    ADD_FIELD, Game, await_evaluations, await_users, cluster_with_baseline, publish, request,
};
use crate::control::fixture::{Cluster, PROD, assert_contains, exit, items};

/// The decisions of a version's source for `inputs.jsonl`.
async fn decisions(cluster: &Cluster, version: &str) -> Result<Vec<Value>> {
    let eval = format!("eval --batch inputs.jsonl --rules {version} -o json");
    let lines = cluster.offline_cli().ok(&eval).await?;
    lines.lines().map(|line| Ok(serde_json::from_str::<Value>(line)?["outcomes"].take())).collect()
}

fn dropped_items(outcomes: &Value) -> BTreeSet<&str> {
    let loot = items(outcomes).iter().flat_map(|outcome| items(&outcome["loot"]));
    loot.filter_map(|drop| drop["item"].as_str()).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn preview_totals_match_batch_evaluation() -> Result<()> {
    let _slot = slot::take();
    let cluster = cluster_with_baseline(&[&[], &["--no-sampling"]]).await?;
    let cli = cluster.cli(0)?;
    publish(&cluster, "2.0.0", &[("weight = 2 ", "weight = 2000 "), (">= 10", ">= 20")]).await?;
    publish(&cluster, "3.0.0", &[ADD_FIELD]).await?;
    assert_contains(&cli.exits(exit::FINDINGS, "preview 2.0.0").await?, &["no recent inputs"])?;

    // The controller evaluates for its clients. On the other nodes, games evaluate in process.
    let write = |seeds: std::ops::Range<u64>| {
        let lines: Vec<String> = seeds.map(|seed| request(seed).to_string()).collect();
        std::fs::write(cluster.path("inputs.jsonl"), lines.join("\n"))
    };
    write(0..100)?;
    cli.ok("eval --batch inputs.jsonl").await?;
    let mut games = [Game::connect(&cluster, 1)?, Game::connect(&cluster, 2)?];
    for (game, agent) in games.iter_mut().zip(1..) {
        game.play(100..200);
        await_evaluations(&cluster, agent, 100).await?;
    }
    await_users(&cluster, 2).await?;

    write(0..200)?;
    let both = [decisions(&cluster, "1.0.0").await?, decisions(&cluster, "2.0.0").await?];
    let pair = |predicate: &dyn Fn(&Value) -> bool| {
        let [live, candidate] =
            both.each_ref().map(|all| all.iter().filter(|one| predicate(one)).count());
        json!({"live": live, "candidate": candidate})
    };
    let item = |name| pair(&|outcomes| dropped_items(outcomes).contains(name));
    let expected = json!({"open": {
        "inputs": 200, "refused": 0, "causes": {},
        "differing": both[0].iter().zip(&both[1]).filter(|(live, candidate)| live != candidate).count(),
        "rules": {"loot": pair(&|outcomes| !items(outcomes).is_empty())},
        "items": {"coin": item("coin"), "crown": item("crown")},
    }});
    // A preview is not traffic, so a second one has the same result.
    for _ in 0..2 {
        let preview = cli.json("preview 2.0.0").await?;
        ensure!(preview["totals"]["triggers"] == expected, "{preview}\nexpected: {expected}");
        assert_contains(&preview["coverage"]["missing"].to_string(), &["node-2", "--no-sampling"])?;
    }
    await_evaluations(&cluster, 1, 100).await?;

    // A kill switch must not hide what the rule will do once it is enabled again.
    cli.ok("kill loot --reason test").await?;
    let output = cli.exits(exit::FINDINGS, "preview 2.0.0 --max-odds-change 3x").await?;
    assert_contains(&output, &["200 inputs on 2 of 3 nodes", "! crown on open"])?;
    let output = cli.exits(exit::FINDINGS, "preview 3.0.0").await?;
    assert_contains(&output, &["100 % would be refused", "missing field `luck`"])?;
    cli.ok("preview 1.0.0 --max-differing 0% --max-refused 0% --min-inputs 200").await?;

    // Recent inputs cover neither a timer that has not fired yet nor an unused trigger.
    let added = r#"
timer "feast" {
  cron     = "0 20 29 2 *"
  zone     = "UTC"
  duration = "1h"
}
rule "nap" {
  on = idle
  emit "rest" { minutes = 5 }
}
rule "loot""#;
    let edits = [("rule \"loot\"", added), ("count = 1", "count = active(feast) ? 10 : 1")];
    publish(&cluster, "4.0.0", &edits).await?;
    let output = cli.exits(exit::FINDINGS, "preview 4.0.0 --max-odds-change 3x").await?;
    assert_contains(&output, &["not everything was examined", "without recent inputs: idle"])?;
    assert_contains(&output, &["timer feast: its schedule", "rises 10.00x while timer feast"])?;
    publish(&cluster, "5.0.0", &[("coin", "token")]).await?;
    let preview = cli.json("preview 5.0.0 --max-odds-change 3x").await?;
    ensure!(preview["items_added"] == json!(["token"]), "{preview}");
    ensure!(preview["items_removed"] == json!(["coin"]), "{preview}");

    // Overrides see the players and times of the inputs. A later one is listed, and counts for the limit on odds.
    let added = r#"
audience "testers" { players = [3] }
param "rolls" {
  type    = int(0, 50)
  default = 1
  override {
    audience = testers
    from     = "2027-01-15T08:00:00Z"
    until    = "2027-01-15T08:00:01Z"
    value    = 0
  }
  override {
    from  = "2999-01-01T00:00:00Z"
    value = 20
  }
}
rule "loot""#;
    publish(&cluster, "6.0.0", &[("rule \"loot\"", added), ("count = 1", "count = param.rolls")])
        .await?;
    let preview = cli.json("preview 6.0.0").await?;
    let testers = both[0].iter().skip(3).step_by(7).filter(|one| !items(one).is_empty()).count();
    ensure!(testers > 0 && preview["differing"] == testers, "{testers}: {preview}");
    assert_contains(&preview["scheduled"].to_string(), &["param.rolls = 20 from 2999-01-01"])?;
    cli.exits(exit::FINDINGS, "preview 6.0.0 --max-odds-change 3x").await?;
    cli.exits(exit::USAGE, "preview 9.0.0").await?;
    cluster.assert_live(PROD, "1.0.0").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn preview_names_the_timer_that_doubles_a_mistyped_number() -> Result<()> {
    const WAVE: &str = r#"
param "each" {
  type    = int(0, 20)
  default = 3
}
timer "rush_hour" {
  cron     = "0 19 29 2 *"
  zone     = "Europe/Paris"
  duration = "1m"
}
rule "wave" {
  on = open
  emit "spawn" { monsters = trigger.level * param.each * (active(rush_hour) ? 2 : 1) }
}
rule "loot""#;
    let _slot = slot::take();
    let cluster = cluster_with_baseline(&[&[]]).await?;
    for (version, each) in [("2.0.0", "= 3"), ("3.0.0", "= 13")] {
        publish(&cluster, version, &[("rule \"loot\"", WAVE), ("= 3", each)]).await?;
    }
    cluster.release(PROD, "2.0.0").await?;
    let mut games = [Game::connect(&cluster, 0)?, Game::connect(&cluster, 1)?];
    for (agent, seeds) in [(0, 0..10), (1, 10..40)] {
        games[agent].await_version("2.0.0").await?;
        games[agent].play(seeds.clone());
        await_evaluations(&cluster, agent, seeds.count() as u32).await?;
    }
    await_users(&cluster, 1).await?;

    let cli = cluster.cli(0)?;
    let preview = cli.json("preview 3.0.0").await?;
    let [rush, now] = items(&preview["amounts"]["changes"]) else { anyhow::bail!("{preview}") };
    let levels = (0..40).filter_map(|seed| request(seed)["context"]["level"].as_f64());
    let (sum, max) = (levels.clone().sum::<f64>(), levels.fold(0.0, f64::max));
    for (spread, each) in
        [(&now["live"], 3.0), (&now["candidate"], 13.0), (&rush["candidate"], 26.0)]
    {
        let is_mean = |mean: f64| (mean - sum / 40.0 * each).abs() < 1e-6;
        ensure!(
            spread["mean"].as_f64().is_some_and(is_mean) && spread["max"] == max * each,
            "{preview}"
        );
    }
    let limited = "preview 3.0.0 --max-value-change 3x";
    let output = cli.exits(exit::FINDINGS, limited).await?;
    assert_contains(
        &output,
        &["! wave.monsters", "during rush_hour, next at 20", "-02-29 19:00 CET"],
    )?;
    cli.ok(&format!("{limited} --allow-value-change wave.monsters")).await?;
    cli.ok("preview 3.0.0 --max-value-change 5x").await.map(drop)
}
