//! The metrics of real agents, and the alert rules and the dashboard in `helm/cairn/monitoring`.
//!
//! `cargo xtask tools` fetches `promtool`; `cargo xtask verify` runs these tests with it.

mod alerts;
mod metrics;

use std::fs::File;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use cairn_harness::{Cli, Process};
use serde_json::{Value, json};

use crate::control::fixture::{Cluster, items};

fn monitoring_file(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../helm/cairn/monitoring").join(name)
}

/// Runs `promtool` with `input` both on its standard input and in the file `input` of its working directory.
fn promtool(arguments: &str, input: &str) -> Result<()> {
    let program = std::env::var_os("CAIRN_PROMTOOL")
        .context("CAIRN_PROMTOOL is not set: `cargo xtask tools` prints its value")?;
    let directory = tempfile::tempdir()?;
    let file = directory.path().join("input");
    std::fs::write(&file, input)?;
    let mut command = Command::new(program);
    command.args(arguments.split(' ')).current_dir(&directory).stdin(File::open(file)?);
    // Fewer garbage collections save a fifth of the CPU time.
    let output = command.env("GOGC", "800").output()?;
    let printed = String::from_utf8([output.stdout, output.stderr].concat())?;
    ensure!(output.status.success(), "promtool {arguments}:\n{printed}");
    Ok(())
}

/// Starts a Prometheus that scrapes the targets in `targets.json`, and returns it with its address.
pub(crate) async fn prometheus(cluster: &Cluster, job: &str) -> Result<(Process, SocketAddr)> {
    let program = std::env::var_os("CAIRN_PROMETHEUS")
        .context("CAIRN_PROMETHEUS is not set: `cargo xtask tools` prints its value")?;
    let discovery = json!({"files": ["targets.json"], "refresh_interval": "1s"});
    let job = json!({"job_name": job, "scrape_interval": "1s", "file_sd_configs": [discovery]});
    std::fs::write(cluster.path("prometheus.yml"), json!({"scrape_configs": [job]}).to_string())?;
    let mut process = Cli::new(program).dir(cluster.path("")).spawn(
        "--config.file=prometheus.yml --storage.tsdb.path=tsdb --web.listen-address=127.0.0.1:0 \
         --scrape.discovery-reload-interval=100ms",
    )?;
    let line = process.until_stderr("Listening on").await?;
    let address = line.split_whitespace().find_map(|word| word.strip_prefix("address="));
    Ok((process, address.context("Prometheus logged no address")?.parse()?))
}

/// Returns the queries of the dashboard's panels and annotations, with Grafana's variables replaced.
pub(crate) fn dashboard_queries() -> Result<Vec<String>> {
    let dashboard: Value =
        serde_json::from_slice(&std::fs::read(monitoring_file("dashboard.json"))?)?;
    let mut targets = items(&dashboard["annotations"]["list"]).to_vec();
    for panel in items(&dashboard["panels"]) {
        ensure!(panel["datasource"]["uid"] == "${datasource}", "{panel}");
        targets.extend_from_slice(items(&panel["targets"]));
    }
    ensure!(!targets.is_empty(), "the dashboard has no queries");
    let queries = targets.iter().map(|target| {
        let query = target["expr"].as_str().context("a target without a query")?;
        Ok(query.replace("$__rate_interval", "5m").replace("$fleet", ".*"))
    });
    queries.collect()
}
