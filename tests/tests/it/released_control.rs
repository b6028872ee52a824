//! The control-plane state that release 0.1.0 (`712008a`) stored works in the binary under test: a paused
//! staged rollout, kill switches, a bridge's directives and a revoked key. `tests/samples/README.md`
//! describes the sample.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::Output;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use cairn_chaos::proxy::Proxy;
use cairn_harness::deadline;
use cairn_tests::agent::Agent;
use cairn_tests::operator::Operator;
use cairn_tests::{http, sample};
use serde::Deserialize;
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::time::{sleep, timeout};

const SAMPLE: &str = "712008a";
const BINARY: &str = env!("CARGO_BIN_EXE_cairn-under-test");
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

/// Long enough that only a bug runs into it.
const TIMEOUT: Duration = Duration::from_secs(90);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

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
    agents: BTreeMap<String, Agent>,
    coordinator: Proxy,
    directory: TempDir,
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs etcd and tar"]
async fn control_plane_state_of_712008a_opens_whole() -> Result<()> {
    let _serial = deadline::lock();
    let expected: Expected = sample::expected(SAMPLE)?;
    let directory = sample::unpack(SAMPLE).await?;
    let coordinator = Proxy::start(None, 0).await?;
    let channels: Vec<_> = expected.channels.keys().cloned().collect();
    let agents =
        sample::agents(Path::new(BINARY), directory.path(), AGENTS, &channels, &coordinator)
            .await?;
    let mut cluster = Cluster { expected, agents, coordinator, directory };
    let outcome = cluster.check().await;
    if outcome.is_err() {
        for agent in cluster.agents.values() {
            eprintln!("--- {}:\n{}", agent.name(), agent.log_tail());
        }
    }
    outcome
}

impl Cluster {
    async fn check(&mut self) -> Result<()> {
        // etcd is still down, and the first agent has no peer.
        for agent in self.agents.values_mut() {
            // Interrupt the first start, which migrates the stored data.
            agent.start().await?;
            agent.kill().await?;
            agent.start().await?;
            agent.ready().await?;
            serves_as_stored(agent, &self.expected).await?;
        }
        // A leader that missed the canary would roll the paused rollout back.
        self.until("/v1/status", "all members are alive", |status| {
            let members = status["members"].as_array().into_iter().flatten();
            members.filter(|member| member["alive"] == true).count() == AGENTS.len() - 1
        })
        .await?;
        let _etcd = sample::start_etcd(self.directory.path(), &self.coordinator).await?;
        self.until("/v1/status", "a leader is elected", |status| {
            let coordinator = &status["coordinator"];
            coordinator["reachable"] == true && coordinator["leader"].is_string()
        })
        .await?;

        for agent in self.agents.values() {
            serves_as_stored(agent, &self.expected).await?;
            self.has_stored_records(agent).await.with_context(|| format!("at {}", agent.name()))?;
        }
        self.revoked_key_is_refused().await.context("the revoked key")?;
        self.bridge_key_releases_and_rolls_back().await.context("the bridge key")?;
        self.paused_rollout_completes().await.context("the paused rollout")?;
        self.kill_switches_still_work().await.context("the kill switches")
    }

    async fn has_stored_records(&self, agent: &Agent) -> Result<()> {
        for (name, channel) in &self.expected.channels {
            let record = get(agent, &format!("/v1/channels/{name}")).await?;
            includes(&record, &channel.record).with_context(|| format!("the record of {name}"))?;
            ensure!(record["revoked"] != true, "{name} no longer verifies: {record}");
            let history = self.succeeds(OPERATOR, agent.name(), name, "history -o json").await?;
            includes(&serde_json::from_str::<Value>(&history)?["generations"], &channel.history)
                .with_context(|| format!("the history of {name}"))?;
        }
        let versions = get(agent, &format!("/v1/versions?channel={PROD}")).await?;
        includes(&versions["versions"], &self.expected.versions).context("the versions")?;
        let kills = self.succeeds(OPERATOR, agent.name(), PROD, "kill -o json").await?;
        includes(&serde_json::from_str::<Value>(&kills)?["kills"], &self.expected.kills)
            .context("the kill switches")
    }

    async fn revoked_key_is_refused(&self) -> Result<()> {
        for command in
            ["rollout 1.2.0 --reason test", "rollback --reason test", "kill drop --reason test"]
        {
            self.is_refused(REVOKED, LEGACY, command, "revoked").await?;
        }
        for agent in self.agents.values() {
            serves_as_stored(agent, &self.expected).await?;
        }
        // A valid key supersedes the directive that was kept, and can return to its version.
        self.succeeds(OPERATOR, "beta", LEGACY, "rollout 1.2.0 --reason test").await?;
        self.all_serve(LEGACY, "1.2.0").await?;
        self.succeeds(OPERATOR, "gamma", LEGACY, "rollback --reason test").await?;
        self.all_serve(LEGACY, "1.1.0").await
    }

    async fn bridge_key_releases_and_rolls_back(&self) -> Result<()> {
        for (agent, command, version) in [
            ("alpha", "rollback --reason test", "1.1.0"),
            ("beta", "rollout 1.3.0 --reason test", "1.3.0"),
            ("gamma", "rollback --reason test", "1.1.0"),
        ] {
            self.succeeds(BRIDGE, agent, KUBE, command).await?;
            self.all_serve(KUBE, version).await?;
        }
        // Its policy names one channel.
        self.is_refused(BRIDGE, LEGACY, "rollout 1.3.0 --reason test", "policy").await
    }

    async fn paused_rollout_completes(&self) -> Result<()> {
        self.succeeds(OPERATOR, "gamma", PROD, "rollout resume --reason test").await?;
        self.succeeds(OPERATOR, "gamma", PROD, "rollout status --watch").await?;
        let path = format!("/v1/channels/{PROD}");
        self.until(&path, "the rollout has ended", |record| record["rollout"].is_null()).await?;
        self.all_serve(PROD, "1.3.0").await?;
        // The version that was rolled back is still quarantined.
        self.is_refused(OPERATOR, PROD, "rollout 1.2.0 --reason test", "--override").await
    }

    async fn kill_switches_still_work(&self) -> Result<()> {
        self.all_fire(&["bonus"]).await?;
        self.succeeds(OPERATOR, "alpha", PROD, "unkill drop --reason test").await?;
        self.all_fire(&["bonus", "drop"]).await?;
        // A new kill supersedes the stored unkill.
        self.succeeds(OPERATOR, "beta", PROD, "kill bonus --reason test").await?;
        self.all_fire(&["drop"]).await
    }

    /// Checks which rules fire on [`PROD`] for a request that matches all of them.
    async fn all_fire(&self, rules: &[&str]) -> Result<()> {
        let request =
            json!({ "requests": [{ "trigger": "boss_kill", "context": { "level": 50 } }] });
        for agent in self.agents.values() {
            let results = evaluate(agent, PROD, &request).await?;
            ensure!(results[0]["fired"] == json!(rules), "{}: {results}", agent.name());
        }
        Ok(())
    }

    /// Waits until every agent serves the stored bundle of `version`.
    async fn all_serve(&self, channel: &str, version: &str) -> Result<()> {
        let mut versions = self.expected.versions.as_array().into_iter().flatten();
        let stored = versions.find(|stored| stored["version"] == version).context("no version")?;
        let path = format!("/v1/ruleset?channel={channel}");
        self.until(&path, version, |served| served["digest"] == stored["digest"]).await
    }

    /// Waits until every agent's response to `GET path` satisfies `wanted`.
    async fn until(&self, path: &str, what: &str, wanted: impl Fn(&Value) -> bool) -> Result<()> {
        for agent in self.agents.values() {
            let reached = async {
                while !wanted(&get(agent, path).await?) {
                    sleep(POLL_INTERVAL).await;
                }
                anyhow::Ok(())
            };
            let reached = timeout(TIMEOUT, reached).await;
            reached.with_context(|| format!("{} {path}: {what}", agent.name()))??;
        }
        Ok(())
    }

    async fn succeeds(&self, keys: &str, agent: &str, channel: &str, line: &str) -> Result<String> {
        let output = self.cairn(keys, agent, channel, line).await?;
        ensure!(output.status.success(), "cairn {line}: {output:?}");
        Ok(String::from_utf8(output.stdout)?)
    }

    /// The command must fail with `cause` in its message, and must write no generation.
    async fn is_refused(&self, keys: &str, channel: &str, line: &str, cause: &str) -> Result<()> {
        let (agent, path) = (&self.agents[AGENTS[0]], format!("/v1/channels/{channel}"));
        let before = get(agent, &path).await?;
        let output = self.cairn(keys, agent.name(), channel, line).await?;
        let names_cause = String::from_utf8_lossy(&output.stderr).contains(cause);
        ensure!(!output.status.success() && names_cause, "cairn {line}: {output:?}");
        let after = get(agent, &path).await?;
        ensure!(after["generation"] == before["generation"], "cairn {line} wrote {after}");
        Ok(())
    }

    async fn cairn(&self, keys: &str, agent: &str, channel: &str, line: &str) -> Result<Output> {
        let operator = Operator {
            binary: BINARY.into(),
            keys: self.directory.path().join(keys),
            agent: self.agents[agent].api()?.into(),
        };
        let arguments: Vec<_> = line.split(' ').chain(["--channel", channel]).collect();
        timeout(TIMEOUT, operator.try_run(&arguments)).await.context(line.to_owned())?
    }
}

/// On every channel the agent serves the stored version, with the same kill switches and results.
async fn serves_as_stored(agent: &Agent, expected: &Expected) -> Result<()> {
    for (name, channel) in &expected.channels {
        let (stored, place) =
            (&channel.served[agent.name()], format!("{name} at {}", agent.name()));
        let ruleset = get(agent, &format!("/v1/ruleset?channel={name}")).await?;
        includes(&ruleset, &stored.ruleset).context(place.clone())?;
        let off = ruleset.get("off").cloned().unwrap_or_else(|| json!([]));
        ensure!(off == stored.off, "{place}: {off} are disabled, not {}", stored.off);
        let results = evaluate(agent, name, &expected.request).await?;
        ensure!(results == stored.results, "{place} evaluates differently: {results}");
    }
    Ok(())
}

/// Equality, except that objects in `found` may have more fields: a later version may add some.
pub(crate) fn includes(found: &Value, expected: &Value) -> Result<()> {
    match (found, expected) {
        (Value::Object(_), Value::Object(fields)) => fields
            .iter()
            .try_for_each(|(name, field)| includes(&found[name], field).context(name.clone())),
        (Value::Array(found), Value::Array(expected)) if found.len() == expected.len() => {
            found.iter().zip(expected).try_for_each(|(found, expected)| includes(found, expected))
        }
        _ => {
            ensure!(found == expected, "found {found}, expected {expected}");
            Ok(())
        }
    }
}

async fn evaluate(agent: &Agent, channel: &str, request: &Value) -> Result<Value> {
    let path = format!("/v1/evaluate?channel={channel}");
    let answer = http::send(agent.api()?, "POST", &path, &[], request.to_string()).await?;
    Ok(answer.ok()?["results"].take())
}

async fn get(agent: &Agent, path: &str) -> Result<Value> {
    http::send(agent.api()?, "GET", path, &[], "").await?.ok()
}
