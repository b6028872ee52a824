//! The binary under test reads the control-plane state of release 0.1.0: a paused staged rollout, kill
//! switches, a bridge's directives and a revoked key. `tests/samples/README.md` describes the sample.

use std::collections::BTreeMap;

use anyhow::{Context, Result, ensure};
use cairn_fixtures::proxy::Proxy;
use cairn_harness::slot;
use cairn_tests::agent::Agent;
use cairn_tests::check::{items, until};
use cairn_tests::fleet::Fleet;
use cairn_tests::sample;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::BINARY;

const SAMPLE: &str = "712008a";
const AGENTS: [&str; 3] = ["alpha", "beta", "gamma"];

/// The channel with the paused rollout and the kill switches.
const PROD: &str = "hunt/prod";
/// The channel that the bridge key released on.
const KUBE: &str = "hunt/kube";
/// The channel whose live directive the revoked key signed.
const LEGACY: &str = "hunt/legacy";

/// The key directories of the sample.
const OPERATOR: &str = "keys";
const BRIDGE: &str = "bridge";
const REVOKED: &str = "alice";

/// `expected.json`.
#[derive(Deserialize)]
struct Expected {
    request: Value,
    versions: Value,
    kills: Value,
    channels: BTreeMap<String, Channel>,
}

#[derive(Deserialize)]
struct Channel {
    record: Value,
    history: Value,
    /// By agent.
    served: BTreeMap<String, Served>,
}

#[derive(Deserialize)]
struct Served {
    ruleset: Value,
    off: Value,
    results: Value,
}

struct Cluster {
    expected: Expected,
    fleet: Fleet,
    coordinator: Proxy,
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs etcd"]
async fn control_plane_state_of_0_1_0_is_readable() -> Result<()> {
    let _slot = slot::take();
    let expected: Expected = sample::expected(SAMPLE)?;
    let channels: Vec<_> = expected.channels.keys().collect();
    let (fleet, coordinator) = sample::fleet(BINARY, SAMPLE, AGENTS, &channels).await?;
    Cluster { expected, fleet, coordinator }.check().await
}

impl Cluster {
    async fn check(&mut self) -> Result<()> {
        // etcd is still down, and the first agent has no peer.
        for agent in &mut self.fleet.agents {
            // Interrupt the first start, which migrates the stored data.
            agent.start().await?;
            agent.kill().await?;
            agent.start().await?;
            agent.ready().await?;
            check_served(agent, &self.expected).await?;
        }
        // Wait before starting etcd: a leader that does not yet see the canary would roll the paused rollout
        // back.
        self.until("/v1/status", "all members are alive", |status| {
            let members = status["members"].as_array().into_iter().flatten();
            members.filter(|member| member["alive"] == true).count() == AGENTS.len() - 1
        })
        .await?;
        let _etcd = sample::start_etcd(&self.fleet, &self.coordinator).await?;
        self.until("/v1/status", "a leader is elected", |status| {
            let coordinator = &status["coordinator"];
            coordinator["reachable"] == true && coordinator["leader"].is_string()
        })
        .await?;

        for agent in &self.fleet.agents {
            check_served(agent, &self.expected).await?;
            self.check_stored_records(agent)
                .await
                .with_context(|| format!("at {}", agent.name()))?;
        }
        self.revoked_key_is_refused().await.context("the revoked key")?;
        self.bridge_key_releases_and_rolls_back().await.context("the bridge key")?;
        self.paused_rollout_completes().await.context("the paused rollout")?;
        self.kill_switches_still_work().await.context("the kill switches")?;
        self.decisions_survive_all_disks().await.context("the loss of all disks")
    }

    /// That release kept its decisions only on the agents' disks. Upgrading is enough to make them durable.
    async fn decisions_survive_all_disks(&mut self) -> Result<()> {
        self.fleet.await_durable().await?;
        let before = self.directives().await?;
        self.fleet.lose_all_disks().await?;
        for (channel, version) in [(PROD, "1.3.0"), (KUBE, "1.1.0"), (LEGACY, "1.1.0")] {
            self.fleet.await_live(channel, version).await?;
        }
        self.assert_fired(&["drop"]).await?;
        let after = self.directives().await?;
        ensure!(after == before, "the history is {after:?}, and was {before:?}");
        Ok(())
    }

    /// The digests of the directives in every channel's history.
    async fn directives(&self) -> Result<Vec<Value>> {
        let mut digests = Vec::new();
        for channel in self.expected.channels.keys() {
            let history = self.fleet.cli(0)?.channel(channel).json("history").await?;
            digests
                .extend(items(&history["generations"]).iter().map(|one| one["directive"].clone()));
        }
        Ok(digests)
    }

    async fn check_stored_records(&self, agent: &Agent) -> Result<()> {
        for (name, channel) in &self.expected.channels {
            let record = agent.get(&format!("/v1/channels/{name}")).await?;
            assert_includes(&record, &channel.record)
                .with_context(|| format!("the record of {name}"))?;
            ensure!(record["revoked"] != true, "{name} no longer verifies: {record}");
            let history = self.run_ok(OPERATOR, agent.name(), name, "history -o json").await?;
            assert_includes(
                &serde_json::from_str::<Value>(&history)?["generations"],
                &channel.history,
            )
            .with_context(|| format!("the history of {name}"))?;
        }
        let versions = agent.get(&format!("/v1/versions?channel={PROD}")).await?;
        assert_includes(&versions["versions"], &self.expected.versions).context("the versions")?;
        let kills = self.run_ok(OPERATOR, agent.name(), PROD, "kill -o json").await?;
        assert_includes(&serde_json::from_str::<Value>(&kills)?["kills"], &self.expected.kills)
            .context("the kill switches")
    }

    async fn revoked_key_is_refused(&self) -> Result<()> {
        for command in
            ["rollout 1.2.0 --reason test", "rollback --reason test", "kill drop --reason test"]
        {
            self.assert_refused(REVOKED, LEGACY, command, "revoked").await?;
        }
        for agent in &self.fleet.agents {
            check_served(agent, &self.expected).await?;
        }
        // A valid key supersedes the directive that was kept, and can return to its version.
        self.run_ok(OPERATOR, "beta", LEGACY, "rollout 1.2.0 --reason test").await?;
        self.await_version(LEGACY, "1.2.0").await?;
        self.run_ok(OPERATOR, "gamma", LEGACY, "rollback --reason test").await?;
        self.await_version(LEGACY, "1.1.0").await
    }

    async fn bridge_key_releases_and_rolls_back(&self) -> Result<()> {
        for (agent, command, version) in [
            ("alpha", "rollback --reason test", "1.1.0"),
            ("beta", "rollout 1.3.0 --reason test", "1.3.0"),
            ("gamma", "rollback --reason test", "1.1.0"),
        ] {
            self.run_ok(BRIDGE, agent, KUBE, command).await?;
            self.await_version(KUBE, version).await?;
        }
        // The bridge's policy covers only one channel.
        self.assert_refused(BRIDGE, LEGACY, "rollout 1.3.0 --reason test", "policy").await
    }

    async fn paused_rollout_completes(&self) -> Result<()> {
        self.run_ok(OPERATOR, "gamma", PROD, "rollout resume --reason test").await?;
        self.run_ok(OPERATOR, "gamma", PROD, "rollout status --watch").await?;
        let path = format!("/v1/channels/{PROD}");
        self.until(&path, "the rollout has ended", |record| record["rollout"].is_null()).await?;
        self.await_version(PROD, "1.3.0").await?;
        // The version that was rolled back is still quarantined.
        self.assert_refused(OPERATOR, PROD, "rollout 1.2.0 --reason test", "--override").await
    }

    async fn kill_switches_still_work(&self) -> Result<()> {
        self.assert_fired(&["bonus"]).await?;
        self.run_ok(OPERATOR, "alpha", PROD, "unkill drop --reason test").await?;
        self.assert_fired(&["bonus", "drop"]).await?;
        // A new kill supersedes the stored unkill.
        self.run_ok(OPERATOR, "beta", PROD, "kill bonus --reason test").await?;
        self.assert_fired(&["drop"]).await
    }

    /// Checks which rules fire on [`PROD`] for a request that matches all of them.
    async fn assert_fired(&self, rules: &[&str]) -> Result<()> {
        let request =
            json!({ "requests": [{ "trigger": "boss_kill", "context": { "level": 50 } }] });
        for agent in &self.fleet.agents {
            let results = evaluate(agent, PROD, &request).await?;
            ensure!(results[0]["fired"] == json!(rules), "{}: {results}", agent.name());
        }
        Ok(())
    }

    /// Waits until every agent serves the stored bundle of `version`.
    async fn await_version(&self, channel: &str, version: &str) -> Result<()> {
        let mut versions = self.expected.versions.as_array().into_iter().flatten();
        let stored = versions.find(|stored| stored["version"] == version).context("no version")?;
        let path = format!("/v1/ruleset?channel={channel}");
        self.until(&path, version, |served| served["digest"] == stored["digest"]).await
    }

    /// Waits until every agent's response to `GET path` satisfies `predicate`.
    async fn until(
        &self,
        path: &str,
        goal: &str,
        predicate: impl Fn(&Value) -> bool,
    ) -> Result<()> {
        for agent in &self.fleet.agents {
            let goal = format!("{} {path}: {goal}", agent.name());
            until(&goal, async || Ok(predicate(&agent.get(path).await?))).await?;
        }
        Ok(())
    }

    async fn run_ok(&self, keys: &str, agent: &str, channel: &str, line: &str) -> Result<String> {
        let agent = AGENTS.iter().position(|name| *name == agent).context("no such agent")?;
        self.fleet.cli(agent)?.keys(keys).args(line).ok(&["--channel", channel]).await
    }

    /// The command must fail with `cause` in its message, and must write no generation.
    async fn assert_refused(
        &self,
        keys: &str,
        channel: &str,
        line: &str,
        cause: &str,
    ) -> Result<()> {
        let (agent, path) = (&self.fleet.agents[0], format!("/v1/channels/{channel}"));
        let before = agent.get(&path).await?;
        let output = self.fleet.cli(0)?.keys(keys).args(line).run(&["--channel", channel]).await?;
        ensure!(!output.status.success() && output.stderr.contains(cause), "{output}");
        let after = agent.get(&path).await?;
        ensure!(after["generation"] == before["generation"], "cairn {line} wrote {after}");
        Ok(())
    }
}

/// On every channel the agent serves the stored version, with the same kill switches and results.
async fn check_served(agent: &Agent, expected: &Expected) -> Result<()> {
    for (name, channel) in &expected.channels {
        let (stored, label) =
            (&channel.served[agent.name()], format!("{name} at {}", agent.name()));
        let ruleset = agent.get(&format!("/v1/ruleset?channel={name}")).await?;
        assert_includes(&ruleset, &stored.ruleset).context(label.clone())?;
        let off = ruleset.get("off").cloned().unwrap_or_else(|| json!([]));
        ensure!(off == stored.off, "{label}: {off} are disabled, not {}", stored.off);
        let results = evaluate(agent, name, &expected.request).await?;
        ensure!(results == stored.results, "{label} evaluates differently: {results}");
    }
    Ok(())
}

/// Checks for equality, except that objects in `found` may have extra fields from a later version.
pub(crate) fn assert_includes(found: &Value, expected: &Value) -> Result<()> {
    match (found, expected) {
        (Value::Object(_), Value::Object(fields)) => fields.iter().try_for_each(|(name, field)| {
            assert_includes(&found[name], field).context(name.clone())
        }),
        (Value::Array(found), Value::Array(expected)) if found.len() == expected.len() => found
            .iter()
            .zip(expected)
            .try_for_each(|(found, expected)| assert_includes(found, expected)),
        _ => {
            ensure!(found == expected, "found {found}, expected {expected}");
            Ok(())
        }
    }
}

async fn evaluate(agent: &Agent, channel: &str, request: &Value) -> Result<Value> {
    Ok(agent.post(&format!("/v1/evaluate?channel={channel}"), request).await?["results"].take())
}
