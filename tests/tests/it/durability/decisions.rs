//! One operator decision of each kind, and the check that a fleet still has them all.

use anyhow::{Result, ensure};
use serde_json::{Value, json};

use crate::control::fixture::{
    Cluster, NO_GAMES, Node, PROD, Role, assert_contains, eventually, exit, items,
};

/// The rules of every version.
const RULES: [(&str, &str); 2] = [("rewards", "pay"), ("chat", "greet")];

/// Starts controllers and seeds-only agents whose trust files authorise the operator key `leaked`.
pub(super) async fn start(
    mut cluster: Cluster,
    controllers: usize,
    agents: usize,
) -> Result<Cluster> {
    cluster.add_key("leaked", "operator", "").await?;
    for _ in 0..controllers {
        cluster.prepare(Node::new(Role::Controller, &[PROD]).settings(&[NO_GAMES])).await?;
    }
    for _ in 0..agents {
        cluster.prepare(Node::new(Role::SeedsOnly, &[PROD])).await?;
    }
    cluster.start_together().await?;
    Ok(cluster)
}

/// Publishes a version with the rules `pay` and `greet`, and releases it.
pub(super) async fn release(cluster: &Cluster, version: &str) -> Result<()> {
    cluster.publish_files("hunt", version, &RULES).await?;
    cluster.release(PROD, version).await
}

/// A fleet's decisions. In all of these tests `pay` is killed and the key `leaked` is revoked.
#[derive(Debug, PartialEq)]
pub(super) struct Decisions {
    fleet: Value,
    key_list: Value,
    history: Value,
    kills: Vec<Value>,
}

impl Decisions {
    /// Releases 1.0.0 to 6.0.0, which is more generations than a channel record holds. Then kills `pay`,
    /// kills and unkills `greet`, and revokes `leaked`.
    pub(super) async fn make(cluster: &Cluster) -> Result<Decisions> {
        let cli = cluster.cli(0)?;
        cluster.publish_files("hunt", "1.0.0", &RULES).await?;
        cli.keys("leaked").ok("rollout 1.0.0 --reason test").await?;
        for major in 2..=6 {
            release(cluster, &format!("{major}.0.0")).await?;
        }
        for command in ["kill pay", "kill greet", "unkill greet"] {
            let report = cli.json(&format!("{command} --reason test")).await?;
            ensure!(report["durable"] == true, "{command}: {report}");
        }
        cluster.revoke(0, "leaked", "--discard").await?;
        let decisions = Decisions::read_when_durable(cluster).await?;
        ensure!(items(&decisions.history).len() == 6, "{decisions:?}");
        Ok(decisions)
    }

    pub(super) async fn read_when_durable(cluster: &Cluster) -> Result<Decisions> {
        cluster.await_durable().await?;
        let decisions = Decisions::read(cluster, 0).await?;
        ensure!(decisions.fleet.is_string() && !decisions.kills.is_empty(), "{decisions:?}");
        Ok(decisions)
    }

    async fn read(cluster: &Cluster, agent: usize) -> Result<Decisions> {
        let (status, cli) = (cluster.status(agent).await?, cluster.cli(agent)?);
        let kill = |kill: &Value| json!([kill["rule"], kill["off"], kill["time_ms"]]);
        Ok(Decisions {
            fleet: status["fleet"].clone(),
            key_list: status["keys"]["serial"].clone(),
            history: cli.json("history").await?["generations"].take(),
            kills: items(&cli.json("kill").await?["kills"]).iter().map(kill).collect(),
        })
    }

    /// Waits until every running agent has these decisions. It sends no command that changes anything.
    pub(super) async fn await_restored(&self, cluster: &Cluster) -> Result<()> {
        let version = self.history[0]["version"].as_str().unwrap_or_default();
        for agent in cluster.running() {
            cluster.await_version(agent, PROD, version).await?;
            // No wait here: a version must never be served without its kill switches.
            let fired = cluster.fired_rules(agent).await?;
            ensure!(fired == ["greet"], "node-{agent} fires {fired:?}");
        }
        for agent in cluster.running() {
            let is_controller = cluster.status(agent).await?["controller"] == true;
            eventually(async || {
                let mut found = Decisions::read(cluster, agent).await?;
                if !is_controller {
                    // Only controllers have the whole history.
                    found.history = self.history.clone();
                }
                ensure!(found == *self, "node-{agent} has {found:?}, not {self:?}");
                Ok(())
            })
            .await?;
        }
        let leaked = cluster.cli(0)?.keys("leaked");
        assert_contains(
            &leaked.stderr(exit::USAGE, "kill greet --reason test").await?,
            &["revoked"],
        )
    }
}

/// Rolls back, which must make `version` live with `pay` still killed.
pub(super) async fn roll_back(cluster: &Cluster, version: &str) -> Result<()> {
    let record = cluster.record(PROD).await?;
    let live = record["version"].as_str().unwrap_or_default();
    cluster.cli(0)?.ok(&format!("rollback --from {live} --reason test")).await?;
    cluster.assert_live(PROD, version).await?;
    for agent in cluster.running() {
        let fired = cluster.fired_rules(agent).await?;
        ensure!(fired == ["greet"], "node-{agent} fires {fired:?}");
    }
    Ok(())
}
