//! Web services with a request scope, as canaries and in a container.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use cairn_harness::http::{self, Endpoint};
use cairn_harness::{Cli, slot};

use super::go::go_command;
use super::{Project, WORKSPACE, events, run, starter_rules};
use crate::control::fixture::{Cluster, Role, assert_contains, eventually};

const CHANNEL: &str = "my_game/prod";

/// Starts a controller and two hosts with these settings. 1.0.0 is live, and 2.0.0 is published.
async fn fleet(project: &Project, settings: &[&str]) -> Result<Cluster> {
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

/// Starts a service on both hosts, and rolls out 2.0.0 to the first. Returns the channel's history at the end.
async fn roll_out(
    project: &Project,
    service: impl Fn(&Cluster, usize) -> Result<Cli>,
    bake: &str,
    code: i32,
) -> Result<String> {
    let (cluster, mut services) = (fleet(project, &[]).await?, Vec::new());
    for host in [1, 2] {
        let mut running = service(&cluster, host)?.spawn("")?;
        running.line(|line| line.starts_with("ready")).await?;
        services.push(running);
    }
    let steps = format!(
        "--steps label=node-1,100% --bake {bake} --progress-deadline 20s --on-stall rollback"
    );
    let cli = cluster.cli(0)?;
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
    Ok(Cli::new(binary).env("CAIRN_ADDR", format!("http://{}", cluster.api(host)?)).arg(mode))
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
            "13s",
            0,
        );
        let panics = roll_out(
            &project,
            |cluster, host| go_service(&binary, "panic", cluster, host),
            "8s",
            4,
        );
        let (_, history) = tokio::try_join!(quiet, panics)?;
        assert_contains(&history, &["node-1", "gate.requests"])
    })
}

#[test]
#[ignore = "needs python3"]
fn a_service_whose_forked_workers_hang_in_every_request_is_quarantined() -> Result<()> {
    let (_slot, project) = (slot::take(), Project::start(starter_rules)?);
    run(Command::new("cp")
        .args(["-R", &format!("{WORKSPACE}/sdk/python/src/cairn_game")])
        .arg(project.path()))?;
    std::fs::copy(built("libcairn_c.so")?, project.path().join("cairn_game/libcairn.so"))?;
    project.write("service.py", include_str!("service.py"))?;
    let service = |cluster: &Cluster, host| {
        Ok(Cli::new("python3").arg(project.path().join("service.py")).arg(cluster.state(host)))
    };
    events::block_on(async {
        assert_contains(&roll_out(&project, service, "8s", 4).await?, &["node-1", "gate.requests"])
    })
}

#[test]
#[ignore = "needs go and tar"]
fn a_static_go_service_runs_in_an_empty_root_file_system() -> Result<()> {
    let (_slot, project) = (slot::take(), Project::start(starter_rules)?);
    let (root, library) = (project.path().join("root"), project.path().join("lib"));
    std::fs::create_dir(&root)?;
    std::fs::create_dir(&library)?;
    std::os::unix::fs::symlink(built("libcairn_c.a")?, library.join("libcairn.a"))?;
    let mut build = go_command(&project)?;
    build.env("CGO_CFLAGS", format!("-I{WORKSPACE}/sdk/c/include"));
    build.env("CGO_LDFLAGS", format!("-L{}", library.display()));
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

/// Returns a library that was built with the tests.
fn built(name: &str) -> Result<PathBuf> {
    Ok(std::env::current_exe()?.parent().context("a folder")?.join(name))
}
