//! Python's middleware, with Flask and FastAPI.

use std::path::PathBuf;
use std::process::Command;

use anyhow::Result;
use cairn_harness::{Cli, slot};

use super::services::{CHANNEL, fleet, roll_out};
use super::{Project, WORKSPACE, events, run, starter_rules, tools};
use crate::control::fixture::{Cluster, assert_contains};

/// Returns a project with the package and these tests' scripts.
fn project() -> Result<Project> {
    let project = Project::start(starter_rules)?;
    let folders = ["sdk/python/src/cairn_game", "tests/tests/it/languages/python/."];
    let folders = folders.map(|folder| format!("{WORKSPACE}/{folder}"));
    run(Command::new("cp").arg("-R").args(folders).arg(project.path()))?;
    std::fs::copy(
        cairn_harness::artifacts::c_library("so")?,
        project.path().join("cairn_game/libcairn.so"),
    )?;
    Ok(project)
}

/// The interpreter for which the frameworks are installed.
fn interpreter() -> PathBuf {
    tools("cpython").join("bin/python3")
}

fn python(project: &Project, script: &str) -> Cli {
    Cli::new(interpreter()).env("PYTHONPATH", tools("python-web")).arg(project.path().join(script))
}

/// Rolls out a healthy and a harmful version, and checks the reason for the rollback.
fn check_rollouts(server: &str, reason: &str) -> Result<()> {
    let (_slot, project) = (slot::take(), project()?);
    let healthy = |cluster: &Cluster, host| {
        Ok(python(&project, "serve.py").arg(server).env("CAIRN_GAMES", cluster.state(host)))
    };
    let harmful = |cluster: &Cluster, host| Ok(healthy(cluster, host)?.env("HARMFUL", "1"));
    events::block_on(async {
        // The bake time outlasts the timeout of a quiet stream.
        let healthy = roll_out(&project, healthy, "--bake 13s", 0);
        let harmful = roll_out(&project, harmful, "--bake 8s", 4);
        let (_, history) = tokio::try_join!(healthy, harmful)?;
        assert_contains(&history, &["node-1", reason, "gate.requests"])
    })
}

#[test]
#[ignore = "needs python3"]
fn a_healthy_flask_service_passes_and_one_with_caught_errors_is_quarantined() -> Result<()> {
    check_rollouts("gunicorn", "requests failed")
}

#[test]
#[ignore = "long: needs python3; CI runs the same rollouts with Flask"]
fn a_healthy_fastapi_service_passes_and_one_that_outlasts_its_clients_is_quarantined() -> Result<()>
{
    check_rollouts("uvicorn", "were abandoned")
}

#[test]
#[ignore = "needs python3"]
fn the_python_middleware_counts_each_kind_of_request() -> Result<()> {
    let project = project()?;
    let mut test = project.command(interpreter())?;
    run(test.env("PYTHONPATH", tools("python-web")).arg("middleware_test.py")).map(drop)
}

#[test]
#[ignore = "needs python3"]
fn a_process_with_only_a_stream_follows_a_release_and_its_pin_does_not() -> Result<()> {
    let (_slot, project) = (slot::take(), project()?);
    events::block_on(async {
        let cluster = fleet(&project, &[]).await?;
        let mut stream = python(&project, "stream.py").arg(cluster.state(1)).spawn("")?;
        stream.line(|line| line.starts_with("ready 1.0.0")).await?;
        cluster.release(CHANNEL, "2.0.0").await?;
        let followed = stream.line(|line| line.starts_with("followed")).await?;
        assert_eq!(followed.trim(), "followed 2.0.0 True 1.0.0");
        Ok(())
    })
}

#[test]
#[ignore = "needs python3"]
fn a_service_whose_forked_workers_hang_in_every_request_is_quarantined() -> Result<()> {
    let (_slot, project) = (slot::take(), project()?);
    let service =
        |cluster: &Cluster, host| Ok(python(&project, "service.py").arg(cluster.state(host)));
    events::block_on(async {
        let history = roll_out(&project, service, "--bake 8s", 4).await?;
        assert_contains(&history, &["node-1", "gate.requests"])
    })
}

#[test]
#[ignore = "needs python3"]
fn a_scrape_of_a_busy_agent_parses_in_both_formats_and_has_a_plausible_median() -> Result<()> {
    let (_slot, project) = (slot::take(), project()?);
    events::block_on(async {
        let cluster = fleet(&project, &[]).await?;
        let service = python(&project, "scraped.py").env("CAIRN_PROGRAM", r#"EU\new "shop""#);
        let mut service = service.arg(cluster.state(1)).spawn(&cluster.api(1)?.to_string())?;
        service.line(|line| line.starts_with("checked")).await.map(drop)
    })
}
