//! Web services with a request scope, as canaries and in a container.

use std::path::{Path, PathBuf};

use anyhow::{Result, ensure};
use cairn_harness::http::{self, Endpoint};
use cairn_harness::{Cli, Process, TIMEOUT, slot};

use super::go::go_command;
use super::{Project, WORKSPACE, events, run, starter_rules};
use crate::control::fixture::{Cluster, Role, assert_contains, eventually};

pub(super) const CHANNEL: &str = "my_game/prod";

/// Starts a controller and two hosts with these settings. 1.0.0 is live, and 2.0.0 is published.
pub(super) async fn fleet(project: &Project, settings: &[&str]) -> Result<Cluster> {
    let mut cluster = Cluster::embedded().await?;
    cluster.add_agent(&[CHANNEL], &[]).await?;
    cluster.add(Role::SeedsOnly, &[CHANNEL], settings).await?;
    cluster.add(Role::SeedsOnly, &[CHANNEL], &[]).await?;
    for version in ["1.0.0", "2.0.0"] {
        cluster
            .cli(0)?
            .arg("publish")
            .arg(project.path().join("my-game"))
            .ok(&format!("--version {version}"))
            .await?;
    }
    cluster.release(CHANNEL, "1.0.0").await?;
    Ok(cluster)
}

/// Starts a [`fleet`] with a service on both hosts.
async fn serving_fleet(
    project: &Project,
    service: impl Fn(&Cluster, usize) -> Result<Cli>,
) -> Result<(Cluster, Vec<Process>)> {
    let (cluster, mut services) = (fleet(project, &[]).await?, Vec::new());
    for host in [1, 2] {
        let mut running = service(&cluster, host)?.spawn("")?;
        running.line(|line| line.starts_with("ready")).await?;
        services.push(running);
    }
    Ok((cluster, services))
}

/// Starts a service on both hosts, and rolls out 2.0.0 to the first. Returns the channel's history at the end.
pub(super) async fn roll_out(
    project: &Project,
    service: impl Fn(&Cluster, usize) -> Result<Cli>,
    flags: &str,
    code: i32,
) -> Result<String> {
    let (cluster, _services) = serving_fleet(project, service).await?;
    let steps =
        format!("--steps label=node-1,100% {flags} --progress-deadline 20s --on-stall rollback");
    // Two bake times take nearly all of the default timeout.
    let cli = cluster.cli(0)?.timeout(TIMEOUT * 2);
    cli.run(&format!("rollout 2.0.0 {steps} --reason test --watch")).await?.exits(code);
    cli.ok("history").await
}

fn build_go_service(project: &Project) -> Result<PathBuf> {
    project.write("main.go", include_str!("go/service.go"))?;
    let module = "module service\ngo 1.18\nrequire cairn.example/cairn v0.0.0\nreplace cairn.example/cairn =>";
    project.write("go.mod", &format!("{module} {WORKSPACE}/sdk/go\n"))?;
    run(go_command(project)?.args(["vet", "."]))?;
    run(go_command(project)?.args(["build", "-o", "service", "."]))?;
    Ok(project.path().join("service"))
}

fn go_service(binary: &Path, mode: &str, cluster: &Cluster, host: usize) -> Result<Cli> {
    let address = format!("http://{}", cluster.api(host)?);
    Ok(Cli::new(binary).env("CAIRN_ADDR", address).env("CAIRN_PROGRAM", "shop").arg(mode))
}

#[test]
#[ignore = "needs go and tar"]
fn a_quiet_service_passes_although_it_reads_the_version_and_one_that_panics_is_quarantined()
-> Result<()> {
    let (_slot, project) = (slot::take(), Project::start(starter_rules)?);
    let binary = build_go_service(&project)?;
    events::block_on(async {
        // The bake time outlasts the silence that would be a hang.
        let quiet = roll_out(
            &project,
            |cluster, host| go_service(&binary, "quiet", cluster, host),
            "--bake 13s",
            0,
        );
        let panics = roll_out(
            &project,
            |cluster, host| go_service(&binary, "panic", cluster, host),
            "--bake 8s",
            4,
        );
        let (_, history) = tokio::try_join!(quiet, panics)?;
        assert_contains(&history, &["node-1", "gate.requests"])
    })
}

#[test]
#[ignore = "needs go and tar"]
fn with_limits_on_requests_a_busy_service_passes_and_a_slow_or_quiet_one_does_not() -> Result<()> {
    let (_slot, project) = (slot::take(), Project::start(starter_rules)?);
    let binary = build_go_service(&project)?;
    let with = async |mode, flags, code| {
        roll_out(&project, |cluster, host| go_service(&binary, mode, cluster, host), flags, code)
            .await
    };
    events::block_on(async {
        let (_, slow, quiet) = tokio::try_join!(
            with("busy", "--bake 2s --min-requests 50", 0),
            with("slow", "--bake 8s --max-slowdown 3x", 4),
            with("quiet", "--bake 2s --min-requests 50", 4),
        )?;
        assert_contains(&slow, &["node-1", "were slow", "gate.requests"])?;
        assert_contains(&quiet, &["0 of 50 requests"])
    })
}

#[test]
#[ignore = "needs go and tar"]
fn the_status_and_the_metrics_show_each_programs_durations() -> Result<()> {
    let (_slot, project) = (slot::take(), Project::start(starter_rules)?);
    let binary = build_go_service(&project)?;
    events::block_on(async {
        let (cluster, _services) =
            serving_fleet(&project, |cluster, host| go_service(&binary, "slow", cluster, host))
                .await?;
        let metric = async |suffix: &str, version: &str| {
            let labels = format!(r#"channel="{CHANNEL}",program="shop",version="{version}""#);
            let name = format!("cairn_game_request_duration_seconds_{suffix}{{{labels}}}");
            cluster.metric(1, &name).await
        };
        // A report counts for the version that is live when it arrives.
        eventually(async || {
            ensure!(metric("count", "1.0.0").await? >= 200.0);
            Ok(())
        })
        .await?;
        let cli = cluster.cli(0)?;
        let steps = "--steps label=node-1,100% --bake 1s --min-evaluations 10";
        cli.ok(&format!("rollout 2.0.0 {steps} --reason test")).await?;
        let path = format!("/v1/channels/{CHANNEL}/rollout");
        eventually(async || {
            let status = cli.ok("rollout status").await?;
            assert_contains(&status, &["only for --min-requests", "p95", "shop  canaries"])?;
            let service = &cluster.agents[0].get(&path).await?["services"][0];
            // The handler sleeps for 2 s, which is in the bucket from 1.45 s.
            let is_slow = |side: &str| service[side]["median_us"].as_u64().map(|us| us > 1_400_000);
            ensure!([is_slow("canaries"), is_slow("baseline")] == [Some(true), Some(false)]);
            Ok(())
        })
        .await?;
        // Some of the last requests on 1.0.0 may be in the first report on 2.0.0, so the mean rises with time.
        eventually(async || {
            let count = metric("count", "2.0.0").await?;
            ensure!(count >= 10.0 && metric("sum", "2.0.0").await? > 1.4 * count);
            Ok(())
        })
        .await?;
        Ok(())
    })
}

#[test]
#[ignore = "needs go and tar"]
fn a_static_go_service_runs_in_an_empty_root_file_system() -> Result<()> {
    let (_slot, project) = (slot::take(), Project::start(starter_rules)?);
    let (root, library) = (project.path().join("root"), project.path().join("lib"));
    std::fs::create_dir(&root)?;
    std::fs::create_dir(&library)?;
    std::os::unix::fs::symlink(
        cairn_harness::artifacts::c_library("a")?,
        library.join("libcairn.a"),
    )?;
    let mut build = go_command(&project)?;
    build.env("CPATH", format!("{WORKSPACE}/sdk/c/include")).env("LIBRARY_PATH", &library);
    build.current_dir(format!("{WORKSPACE}/examples/go-service")).args([
        "build",
        "-tags",
        "netgo,osusergo",
    ]);
    run(build
        .args(["-ldflags", "-s -extldflags '-static -lm -ldl'", "-o"])
        .arg(root.join("service")))?;
    events::block_on(async {
        let cluster = fleet(&project, &["--games", &root.join("games").to_string_lossy()]).await?;
        let service = Cli::new("unshare").env("CAIRN_GAMES", "/games").env("CAIRN_PROGRAM", "api");
        let service = service.arg("--map-root-user").arg("--root").arg(&root);
        let mut service =
            service.spawn(&format!("/service -channel {CHANNEL} -listen 127.0.0.1:0"))?;
        let listening = service.line(|line| line.starts_with("listening on ")).await?;
        let endpoint: Endpoint = listening.trim().trim_start_matches("listening on ").parse()?;
        let get = async |path| http::send(endpoint.clone(), "GET", path, &[], "").await?.ok();
        ensure!(get("/chest?player=ann&level=3").await?["drops"][0]["Count"].is_u64());
        ensure!(get("/settings?player=ann").await?["monsters_per_player"] == 3);
        cluster.release(CHANNEL, "2.0.0").await?;
        eventually(async || {
            ensure!(get("/wave?players=4").await?["version"] == "2.0.0");
            let finished =
                format!(r#"cairn_game_requests_total{{channel="{CHANNEL}",state="finished"}}"#);
            ensure!(cluster.metric(1, &finished).await? >= 3.0);
            Ok(())
        })
        .await
    })
}
