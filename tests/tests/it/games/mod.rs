//! Rollouts with games that evaluate in process: reports, gates, release checks and previews.

mod gates;
mod health;
mod inputs;
mod loading;
mod on_call;
mod preview;
mod repair;
mod reports;
#[cfg(all(target_os = "linux", target_env = "gnu"))]
mod runs;
mod scope;
mod stopped;
mod unattended;

use std::path::Path;

use anyhow::{Result, ensure};
use cairn_sdk::{Context, Pity, Reader};
use serde_json::{Value, json};

use crate::control::fixture::{Cluster, PROD, Role, assert_contains, eventually, items};

const RULES: &str = r#"
ruleset "hunt" {
  dialect = 1
  context = "hunt@1"
}
trigger "open" { fields = { level = int(1, 100) } }
trigger "idle" { fields = { afk = bool } }
loot_table "chest" {
  entry "coin" { weight = 98 }
  entry "crown" { weight = 2 }
}
rule "loot" {
  on   = open
  when = trigger.level >= 10
  emit "drop" {
    table = chest
    count = 1
  }
}
"#;
const ADD_FIELD: (&str, &str) = ("level = int(1, 100)", "level = int(1, 100), luck = int(0, 9)");
const NOW_MS: i64 = 1_800_000_000_000;

/// Publishes [`RULES`] with replacements, from a folder with the version's name.
async fn publish(cluster: &Cluster, version: &str, edits: &[(&str, &str)]) -> Result<()> {
    let text = edits.iter().fold(RULES.to_owned(), |text, (old, new)| text.replace(old, new));
    std::fs::create_dir(cluster.path(version))?;
    std::fs::write(cluster.path(version).join("hunt.rules.hcl"), text)?;
    cluster.cli(0)?.ok(&format!("publish {version} --version {version}")).await.map(drop)
}

/// A controller, and one agent for each list of settings, on version 1.0.0.
async fn cluster_with_baseline(agents: &[&[&str]]) -> Result<Cluster> {
    let mut cluster = Cluster::with_agents(1).await?;
    for settings in agents {
        cluster.add(Role::SeedsOnly, &[PROD], settings).await?;
    }
    publish(&cluster, "1.0.0", &[]).await?;
    cluster.release(PROD, "1.0.0").await?;
    Ok(cluster)
}

/// A game that was written for version 1.0.0.
struct Game(Reader);

impl Game {
    fn connect(cluster: &Cluster, agent: usize) -> Result<Game> {
        Game::open(&cluster.path(format!("node-{agent}")))
    }

    fn open(directory: &Path) -> Result<Game> {
        Ok(Game(Reader::open(directory, PROD)?))
    }

    async fn await_version(&mut self, version: &str) -> Result<()> {
        let reader = std::cell::RefCell::new(&mut self.0);
        eventually(async || {
            let mut reader = reader.borrow_mut();
            reader.tick()?;
            ensure!(reader.pin().version == version, "the game runs {}", reader.pin().version);
            Ok(())
        })
        .await
    }

    /// Waits until the game runs `version` with exactly these kill switches, in spite of any faults.
    async fn await_state(&mut self, version: &str, kills: &[&str]) -> Result<()> {
        let reader = std::cell::RefCell::new(&mut self.0);
        eventually(async || {
            reader.borrow_mut().update();
            let live = reader.borrow().pin();
            let (has, killed) = (&live.version, live.kills().names());
            ensure!(has == version && killed == kills, "the game runs {has} without {killed:?}");
            Ok(())
        })
        .await
    }

    /// Opens a chest for each seed. Returns how many of the evaluations failed.
    fn play(&mut self, seeds: std::ops::Range<u64>) -> usize {
        let mut open = |seed: u64| {
            let version = self.0.pin();
            let mut context = Context::for_trigger(&version, "open")?;
            context.set_named("level", level(seed))?.seed(seed).player(seed % 7).now_ms(NOW_MS)?;
            let decision = self.0.evaluator()?.decide(&context)?;
            decision.emit(|emission| emission.roll(&version, &mut Pity::new(&version), |_| ()))
        };
        seeds.filter(|seed| open(*seed).is_err()).count()
    }
}

fn level(seed: u64) -> i64 {
    (seed % 100 + 1) as i64
}

/// Returns the input that [`Game::play`] evaluates, as an API request.
fn request(seed: u64) -> Value {
    json!({"trigger": "open", "context": {"level": level(seed)}, "seed": seed, "player": seed % 7, "now_ms": NOW_MS})
}

async fn await_progress(cluster: &Cluster, parts: &[&str]) -> Result<()> {
    eventually(async || assert_contains(&cluster.cli(0)?.ok("rollout status").await?, parts)).await
}

/// Waits until the controller's findings with `code` contain all `parts` or, without parts, until there are none.
async fn await_finding(cluster: &Cluster, code: &str, parts: &[&str]) -> Result<()> {
    eventually(async || {
        let status = cluster.status(0).await?;
        let found = items(&status["findings"]).iter().filter(|one| one["code"] == code);
        let text: String = found.filter_map(|one| one["message"].as_str()).collect();
        ensure!(text.is_empty() == parts.is_empty(), "{code}: {}", status["findings"]);
        assert_contains(&text, parts)
    })
    .await
}

/// Waits until an agent lists games, or until it lists none.
async fn await_games(cluster: &Cluster, agent: usize, are_connected: bool) -> Result<()> {
    eventually(async || {
        let games = &cluster.status(agent).await?["usage"][0]["games"];
        ensure!(items(games).is_empty() != are_connected, "{games}");
        Ok(())
    })
    .await
}

/// Returns the name under which the games of this process report.
fn program() -> Result<String> {
    Ok(std::env::current_exe()?.file_name().unwrap_or_default().to_string_lossy().into_owned())
}

/// Waits until an agent has counted `count` successful evaluations.
async fn await_evaluations(cluster: &Cluster, agent: usize, count: u32) -> Result<()> {
    eventually(async || {
        let counted = cluster.metric(agent, "cairn_evaluations_total").await?;
        ensure!(counted == f64::from(count), "node-{agent} has counted {counted}");
        Ok(())
    })
    .await
}

/// Waits until the controller knows of `count` other nodes that use the trigger `open`.
async fn await_users(cluster: &Cluster, count: usize) -> Result<()> {
    eventually(async || {
        let members = &cluster.status(0).await?["members"];
        let users =
            items(members).iter().filter(|one| one["usage"][0]["triggers"] == json!(["open"]));
        ensure!(users.count() == count, "{members}");
        Ok(())
    })
    .await
}
