//! `/metrics` of a real controller and a real seeds-only agent, and the queries that depend on it.

use std::collections::BTreeSet;

use anyhow::{Context, Result, ensure};
use cairn_harness::{http, slot};
use serde_json::{Value, json};

use super::{dashboard_queries, monitoring_file, promtool};
use crate::control::fixture::{Cluster, NO_GAMES, PROD, Role, assert_contains, eventually};

const CONTROLLER: usize = 0;
const AGENT: usize = 1;
/// The prefixes of metrics that have samples only with games, findings or changes.
const GAME_METRICS: [&str; 6] = [
    "cairn_game_",
    "cairn_evaluations_",
    "cairn_evaluation_errors",
    "cairn_rule_",
    "cairn_change_",
    "cairn_finding_host",
];

async fn start() -> Result<Cluster> {
    let mut cluster = Cluster::embedded().await?;
    cluster.add(Role::Controller, &[PROD], &[NO_GAMES]).await?;
    cluster.add(Role::SeedsOnly, &[PROD], &[]).await?;
    Ok(cluster)
}

/// Releases 1.0.0, lets a canary of 2.0.0 fail, evaluates a trigger and publishes an event.
async fn exercise(cluster: &Cluster) -> Result<()> {
    cluster.publish(2).await?;
    cluster.release(PROD, "1.0.0").await?;
    cluster.start_canary(AGENT, "2.0.0").await?;
    await_samples(cluster, AGENT, &[&active_version_sample("2.0.0")]).await?;
    cluster.signal_failure(AGENT, PROD).await?;
    await_samples(cluster, CONTROLLER, &["cairn_automatic_rollbacks_total 1"]).await?;
    await_samples(cluster, AGENT, &[&active_version_sample("1.0.0")]).await?;
    cluster.fired_rules(AGENT).await?;
    let event = r#"{"topic":"t","payload":1}"#;
    http::send(cluster.api(AGENT)?, "POST", "/v1/events", &[], event).await?.ok().map(drop)
}

fn active_version_sample(version: &str) -> String {
    format!(r#"cairn_active_version_info{{channel="{PROD}",version="{version}"}} 1"#)
}

async fn scrape(cluster: &Cluster, agent: usize, headers: &[(&str, &str)]) -> Result<String> {
    let response = http::send(cluster.api(agent)?, "GET", "/metrics", headers, "").await?;
    Ok(String::from_utf8(response.body.to_vec())?)
}

/// Waits until one scrape has all of `samples`, and returns it.
async fn await_samples(cluster: &Cluster, agent: usize, samples: &[&str]) -> Result<String> {
    eventually(async || {
        let text = scrape(cluster, agent, &[]).await?;
        let missing = samples.iter().find(|sample| !text.lines().any(|line| line == **sample));
        ensure!(missing.is_none(), "no {missing:?} in:\n{text}");
        Ok(text)
    })
    .await
}

/// Returns the dashboard's queries about agents. `games::on_call` has the games that the others need.
fn agent_queries() -> Result<Vec<String>> {
    let mut all = dashboard_queries()?;
    all.retain(|query| !GAME_METRICS.iter().any(|name| query.contains(name)));
    Ok(all)
}

fn metric_names(text: &str) -> BTreeSet<&str> {
    let words = text.split(|c: char| !c.is_ascii_alphanumeric() && c != '_');
    words.filter(|word| word.starts_with("cairn_") || word.starts_with("process_")).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn metrics_track_fleet_and_cover_alerts_and_dashboard() -> Result<()> {
    let _slot = slot::take();
    let mut cluster = start().await?;
    await_samples(&cluster, AGENT, &["cairn_ready 0"]).await?;
    exercise(&cluster).await?;

    let status = cluster.status(CONTROLLER).await?;
    let generation = cluster.generation(PROD).await?;
    let queries =
        std::fs::read_to_string(monitoring_file("alerts.yaml"))? + &agent_queries()?.join(" ");
    for (agent, role, is_leader) in [(CONTROLLER, "controller", 1), (AGENT, "agent", 0)] {
        let fleet = &status["fleet"];
        let samples = [
            &format!(r#"cairn_node_info{{name="node-{agent}",role="{role}",fleet={fleet}}} 1"#),
            &format!(r#"cairn_build_info{{version="{}"}} 1"#, env!("CARGO_PKG_VERSION")),
            &format!(r#"cairn_generation{{channel="{PROD}"}} {generation}"#),
            &format!(r#"cairn_desired_generation{{channel="{PROD}"}} {generation}"#),
            &format!(r#"cairn_version_rejected{{channel="{PROD}"}} 0"#),
            &format!("cairn_is_leader {is_leader}"),
            "cairn_has_leader 1",
            "cairn_coordinator_reachable 1",
            "cairn_ready 1",
        ];
        let text = await_samples(&cluster, agent, &samples).await?;
        ensure!(
            !text.contains(&active_version_sample("2.0.0")),
            "a replaced version is still exported"
        );
        let samples: Vec<&str> = text.lines().filter(|line| !line.starts_with('#')).collect();
        let samples = samples.join("\n");
        let mut missing: Vec<_> =
            metric_names(&queries).difference(&metric_names(&samples)).copied().collect();
        missing.retain(|name| {
            !(GAME_METRICS.iter().any(|one| name.starts_with(one)) && text.contains(name))
        });
        ensure!(missing.is_empty(), "the {role} does not export {missing:?}");
        for kinds in
            queries.split("cairn_blocked{").skip(1).filter_map(|rest| rest.split('"').nth(1))
        {
            for kind in kinds.split('|') {
                assert_contains(&samples, &[&format!(r#"cairn_blocked{{kind="{kind}"}}"#)])?;
            }
        }
        for metric in
            ["cpu_seconds_total", "resident_memory_bytes", "open_fds", "start_time_seconds"]
        {
            ensure!(cluster.metric(agent, &format!("process_{metric} ")).await? > 0.0, "{metric}");
        }
    }

    // Prometheus's `Accept` header selects OpenMetrics, in which a counter's metadata omits the suffix.
    let accept = [("accept", "application/openmetrics-text;version=1.0.0,text/plain;q=0.5")];
    assert_contains(&scrape(&cluster, AGENT, &accept).await?, &["# TYPE cairn_alarms counter"])?;
    assert_contains(&scrape(&cluster, AGENT, &[]).await?, &["# TYPE cairn_alarms_total counter"])?;

    cluster.stop(CONTROLLER).await?;
    let isolated = ["cairn_has_leader 0", "cairn_coordinator_reachable 0", "cairn_ready 1"];
    await_samples(&cluster, AGENT, &isolated).await.map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs promtool"]
async fn promtool_accepts_the_metrics_and_every_dashboard_query_has_a_result() -> Result<()> {
    let _slot = slot::take();
    let cluster = start().await?;
    exercise(&cluster).await?;
    let mut input = Vec::new();
    for agent in [CONTROLLER, AGENT] {
        let text = await_samples(&cluster, agent, &["cairn_ready 1"]).await?;
        promtool("check metrics", &text)?;
        // Each series starts at its real value and rises, so that rates and blockers are above zero.
        for sample in text.lines().filter(|line| !line.starts_with('#')) {
            let (series, value) = sample.rsplit_once(' ').context("a sample without a value")?;
            let (name, labels) = series.split_once('{').unwrap_or((series, "}"));
            let series = format!(r#"{name}{{job="cairn",instance="{agent}",{labels}"#);
            input.push(json!({"series": series, "values": format!("{value}+1x5")}));
        }
    }
    let has_result = |query| json!({"eval_time": "5m", "expr": format!("absent({query})")});
    let checks: Vec<Value> = agent_queries()?.iter().map(has_result).collect();
    let test = json!({"interval": "1m", "input_series": input, "promql_expr_test": checks});
    promtool("test rules input", &json!({"tests": [test]}).to_string())
}
