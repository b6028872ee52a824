//! Releases that need an input which games omit, or that remove a name which they read.

use anyhow::{Result, ensure};
use cairn_harness::{http, slot};
use cairn_sdk::Context;
use serde_json::{Value, json};

use super::{Game, RULES, await_finding, cluster_with_baseline, publish};
use crate::control::fixture::{Cluster, PROD, assert_contains, eventually, exit};

const CONTENT: &str = r#"
param "price" {
  type    = int
  default = 5
  range   = [0, 9]
}
param "motd" {
  type    = text
  default = "hello"
}
param "spare" {
  type    = bool
  default = true
}
data_table "weapons" {
  from = "weapons.csv"
  key  = "id"
  column "id" { type = symbol }
  column "damage" { type = int }
  column "weight" { type = int }
}
rule "rest" {
  on   = idle
  when = trigger.afk
  emit "rest" {}
}
"#;
const OPEN_NEEDS_PLAYER: (&str, &str) = ("trigger.level >= 10", "bucket(100) < 10");
const IDLE_NEEDS_PLAYER: (&str, &str) = ("when = trigger.afk", "when = bucket(100) < 10");
const PITY: (&str, &str) = ("{ weight = 2 }", "{ weight = 2 }\n  pity \"crown\" { after = 9 }");

/// Publishes [`RULES`] and [`CONTENT`] with replacements.
async fn publish_with_content(
    cluster: &Cluster,
    version: &str,
    edits: &[(&str, &str)],
) -> Result<()> {
    let text =
        edits.iter().fold([RULES, CONTENT].concat(), |text, (old, new)| text.replace(old, new));
    let folder = cluster.path(version);
    std::fs::create_dir(&folder)?;
    std::fs::write(folder.join("hunt.rules.hcl"), text)?;
    std::fs::write(folder.join("weapons.csv"), "id,damage,weight\naxe,12,3\n")?;
    cluster.cli(0)?.ok(&format!("publish {version} --version {version}")).await.map(drop)
}

async fn post(cluster: &Cluster, agent: usize, path: &str, body: Value) -> Result<Value> {
    http::send(cluster.api(agent)?, "POST", path, &[], body.to_string()).await?.ok()
}

/// Waits until the controller can learn of these uses, whose words have spaces between them.
async fn await_uses(cluster: &Cluster, uses: &[&str]) -> Result<()> {
    let subjects = Vec::from_iter(uses.iter().map(|text| text.split(' ').next()));
    let path = format!("/v1/channels/{PROD}/uses");
    eventually(async || {
        let found = post(cluster, 0, &path, json!({"subjects": subjects})).await?;
        ensure!(
            uses.iter().all(|text| found["nodes"][text.replace(' ', "\t")].is_array()),
            "{found}"
        );
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn release_is_refused_only_for_what_games_omit_or_read() -> Result<()> {
    let _slot = slot::take();
    let cluster = cluster_with_baseline(&[&[], &[]]).await?;
    publish_with_content(&cluster, "1.1.0", &[]).await?;
    cluster.release(PROD, "1.1.0").await?;
    let cli = cluster.cli(0)?;

    let mut game = Game::connect(&cluster, 1)?;
    let version = game.0.pin();
    let mut open = Context::for_trigger(&version, "open")?;
    game.0.evaluator()?.decide(open.set_named("level", 1)?)?;
    let mut idle = Context::for_trigger(&version, "idle")?;
    game.0.evaluator()?.decide(idle.set_named("afk", 1)?.player(7))?;
    version.roll("chest", 1, 1)?;
    ensure!(version.param_index("price").is_some());
    version.expect_column(version.data_table("weapons")?, "damage", "int", false)?;
    game.0.idle();
    // This host's only client reads one parameter by name, and all of them at once.
    for path in ["/v1/params/motd", "/v1/params"] {
        http::send(cluster.api(2)?, "GET", path, &[], "").await?.ok()?;
    }
    let calls = ["trigger.open pity", "trigger.idle player pity", "roll.chest"];
    await_uses(&cluster, &calls).await?;
    await_uses(&cluster, &["param.price", "table.weapons.damage", "param.motd served"]).await?;

    let harmful: [(_, &[&str]); 6] = [
        (OPEN_NEEDS_PLAYER, &["rule `loot` needs `player`", "node-1", "pass it first"]),
        (PITY, &["loot table `chest` needs `pity`", "node-1"]),
        (("\"price\"", "\"cost\""), &["price is gone", "node-1"]),
        (("\"motd\"", "\"news\""), &["motd is gone", "node-2"]),
        (("  column \"damage\" { type = int }\n", ""), &["damage is gone", "node-1"]),
        (("data_table \"weapons\"", "data_table \"arms\""), &["weapons is gone", "node-1"]),
    ];
    for (index, (edit, parts)) in harmful.into_iter().enumerate() {
        publish_with_content(&cluster, &format!("2.0.{index}"), &[edit]).await?;
        let rollout = format!("rollout 2.0.{index} --reason test");
        assert_contains(&cli.stderr(exit::FINDINGS, &rollout).await?, parts)?;
    }

    // Cairn's own commands are not games.
    cluster.cli(1)?.ok(r#"eval --trigger idle --context {"afk":true}"#).await?;
    cluster.cli(1)?.ok("eval param.spare").await?;
    let harmless = [
        IDLE_NEEDS_PLAYER,
        ("\"spare\"", "\"other\""),
        ("  column \"weight\" { type = int }\n", ""),
    ];
    publish_with_content(&cluster, "3.0.0", &harmless).await?;
    let notes = cli.stderr(exit::OK, "rollout 3.0.0 --reason test").await?;
    ensure!(!notes.contains("have not reported"), "{notes}");
    assert_contains(&notes, &["rule rest: it now needs `player`", "spare is gone"])?;
    // A rollback removes what the game reads.
    cli.ok("rollback --to 1.0.0 --reason test").await.map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tolerated_omission_is_a_finding_and_keeps_the_next_version_tolerant() -> Result<()> {
    let _slot = slot::take();
    let cluster = cluster_with_baseline(&[&[], &[]]).await?;
    let cli = cluster.cli(0)?;
    publish(&cluster, "0.9.0", &[OPEN_NEEDS_PLAYER]).await?;
    // Like a version that release 0.11 made live, this one is not strict.
    cli.ok("rollback --to 0.9.0 --reason test").await?;

    let evaluate = async |agent, request: Value| {
        post(&cluster, agent, "/v1/evaluate", json!({"requests": [request]})).await
    };
    // None of these is a finding: a complete call, an input that is not needed, and a command.
    evaluate(2, json!({"trigger": "open", "context": {"level": 1}, "player": 7})).await?;
    evaluate(2, json!({"trigger": "idle", "context": {"afk": true}})).await?;
    cluster.cli(2)?.ok(r#"eval --trigger open --context {"level":1}"#).await?;
    evaluate(1, json!({"trigger": "open", "context": {"level": 1}})).await?;
    await_finding(&cluster, "input_omitted", &["node-1", "rule `loot` needs `player`"]).await?;
    await_uses(&cluster, &["trigger.open player served"]).await?;
    let findings = cluster.status(2).await?["findings"].to_string();
    ensure!(!findings.contains("node-2 on"), "{findings}");
    post(&cluster, 2, "/ofrep/v1/evaluate/flags", json!({"context": {"level": 1}})).await?;
    await_finding(&cluster, "input_omitted", &["node-2"]).await?;

    publish(&cluster, "2.0.0", &[OPEN_NEEDS_PLAYER, PITY]).await?;
    let refusal = cli.stderr(exit::FINDINGS, "rollout 2.0.0 --reason test").await?;
    assert_contains(&refusal, &["needs `pity`, which games on node-1, node-2 omit"])?;
    publish(&cluster, "2.0.1", &[OPEN_NEEDS_PLAYER, ("weight = 98", "weight = 97")]).await?;
    cli.ok("rollout 2.0.1 --reason test").await?;
    let answer = evaluate(1, json!({"trigger": "open", "context": {"level": 1}})).await?;
    ensure!(answer["results"][0]["fired"].is_array(), "{answer}");
    Ok(())
}
