//! The Go module: on the agent's socket, and in process through package `native`.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use cairn_harness::Cli;
use cairn_harness::http::{Connection, Endpoint};
use cairn_harness::signal::Signal;
use serde_json::json;

use super::{
    Project, WORKSPACE, cases, contract, events, exits, pins, program, run, shared_rules,
    starter_rules,
};
use crate::control::fixture::{Cluster, Role, eventually};

const GO_ENV: [(&str, &str); 4] = [
    ("GOCACHE", concat!(env!("CARGO_TARGET_TMPDIR"), "/go-cache")),
    ("GOPROXY", "off"),
    ("GOTOOLCHAIN", "local"),
    // DWARF takes much of the linker's time, and stack traces do not need it.
    ("GOFLAGS", "-ldflags=-w"),
];
const EXIT_CASES: [(&str, bool); 2] = [("fail returning", false), ("outlive rules", true)];

/// Returns `go`, offline in the project. It finds the C package there, if that is unpacked.
pub(super) fn go_command(project: &Project) -> Result<Command> {
    let mut command = project.command(program("CAIRN_GO", "go", "golang")?)?;
    // The compiler is faster with fewer garbage collections.
    command.envs(GO_ENV).env("GOGC", "400");
    if let Ok(archive) = project.file("cairn-c-", ".tar.gz") {
        let package = archive.to_string_lossy().replace(".tar.gz", "");
        // With paths in `CGO_CFLAGS` or `CGO_LDFLAGS`, each project would compile `net/http` again.
        command.env("CPATH", format!("{package}/include"));
        command.envs(["LIBRARY_PATH", "LD_RUN_PATH"].map(|name| (name, format!("{package}/lib"))));
    }
    Ok(command)
}

fn go(project: &Project, arguments: &str) -> Result<()> {
    run(go_command(project)?.args(arguments.split(' '))).map(drop)
}

/// Runs `go test` with the default garbage collector.
fn go_test(project: &Project, arguments: &str) -> Result<()> {
    let mut test = go_command(project)?;
    test.env_remove("GOGC").args(["test", "-vet=all", "-count=1", "-timeout=2m"]);
    run(test.args(arguments.split(' '))).map(drop)
}

/// Writes the driver of the shared cases, with this function `open`.
fn write_driver(project: &Project, open: &str) -> Result<()> {
    project.package("go")?;
    let module = project.unpack("cairn-go-")?;
    std::fs::create_dir(project.path().join("cases"))?;
    std::fs::create_dir(project.path().join("earlier"))?;
    project.generate("go", ["cases/cases.go", "earlier/earlier.go"])?;
    project.write("content.go", include_str!("content.go"))?;
    project.write("contract.go", include_str!("go/contract.go"))?;
    project.write("main.go", include_str!("driver.go"))?;
    project.write("open.go", open)?;
    go(project, "mod init cairn.test/driver")?;
    let mut edit = go_command(project)?;
    edit.args(["mod", "edit", "-require"]);
    edit.arg(concat!("cairn.example/cairn@v", env!("CARGO_PKG_VERSION")));
    run(edit.arg(format!("-replace=cairn.example/cairn={}", module.display())))?;
    assert_eq!(unformatted(project.path(), &["cases", "earlier"])?, "");
    go(project, "vet . ./cases ./earlier cairn.example/cairn")
}

/// Without a generated context, Go cannot tell the seed 0 from none, nor omitted pity from empty pity.
fn is_expressible(ask: &str) -> bool {
    ask.split([' ', '=']).any(|word| ["boss_kill", "login", "redeem"].contains(&word))
        || !ask.split(' ').any(|word| ["seed=0", "pity=omitted"].contains(&word))
}

/// Returns the files that gofmt would change.
fn unformatted(base: &Path, folders: &[&str]) -> Result<String> {
    let root = run(Command::new(program("CAIRN_GO", "go", "golang")?).args(["env", "GOROOT"]))?;
    run(Command::new(Path::new(root.trim()).join("bin/gofmt"))
        .current_dir(base)
        .arg("-l")
        .args(folders))
}

#[test]
#[ignore = "needs go and tar"]
fn go_code_is_formatted() -> Result<()> {
    let folders = ["sdk/go", "examples/go-service", "tests/benches", "tests/tests/it/languages/go"];
    assert_eq!(unformatted(WORKSPACE.as_ref(), &folders)?, "");
    Ok(())
}

#[test]
#[ignore = "needs go and tar"]
fn go_passes_shared_cases() -> Result<()> {
    let project = Project::start(shared_rules)?;
    write_driver(&project, include_str!("go/open_socket.go"))?;
    run(go_command(&project)?.env("CGO_ENABLED", "0").args(["build", "-o", "go-driver", "."]))?;
    let driver = || project.command(project.path().join("go-driver"));
    project.run_cases_if(is_expressible, &driver)?;
    exits::check_cases(&project, &driver, &EXIT_CASES)?;

    std::fs::create_dir(project.path().join("events"))?;
    project.write("events/main.go", include_str!("events.go"))?;
    project.write("events/main_test.go", include_str!("events_test.go"))?;
    project.write("events/rules_test.go", include_str!("rules_test.go"))?;
    go(&project, "build -o events/driver ./events")?;
    go_test(&project, "./events")?;
    let driver = || project.command(project.path().join("events/driver"));
    events::check(&driver)?;
    events::check_discovery(&driver)
}

#[test]
#[ignore = "needs go and tar"]
fn go_in_process_passes_shared_cases_and_the_contract_without_races() -> Result<()> {
    let project = Project::start(shared_rules)?;
    project.package("c")?;
    project.unpack("cairn-c-")?;
    write_driver(&project, include_str!("go/open_native.go"))?;
    go(&project, "vet cairn.example/cairn/native")?;
    project.write("native_test.go", include_str!("go/native_test.go"))?;
    project.cli()?.arg("build").arg(cases().join("rules")).ok("--out cases.bundle");
    go(&project, "build -race -o go-driver .")?;
    go_test(&project, "-race .")?;
    let driver = || -> Result<Command> {
        let mut driver = project.command(project.path().join("go-driver"))?;
        // By default the detector delays each exit by a second.
        driver.env("GORACE", "halt_on_error=1 atexit_sleep_ms=0");
        Ok(driver)
    };
    contract::check_without_frames(&project, driver()?)?;
    project.run_cases_if(is_expressible, &driver)?;
    exits::check_cases(&project, &driver, &EXIT_CASES)?;
    exits::check_hang(&project, driver()?)?;
    pins::check(&project, driver()?)
}

#[test]
#[ignore = "needs go and tar"]
fn go_doc_examples_work() -> Result<()> {
    let project = Project::start(starter_rules)?;
    project.package("go")?;
    project.package("c")?;
    let go = program("CAIRN_GO", "go", "golang")?;
    let environment = GO_ENV.map(|(name, value)| (name, value.into()));
    let folders = [go.parent().context("a folder")?];
    project.run_docs("Go", &environment, &folders)?;
    project.run_docs("Go in process", &environment, &folders)?;
    project.run_docs_in(events::MANUAL, "Go", &environment, &folders)
}

#[test]
#[ignore = "long: needs go and tar; a load through ten restarts"]
fn go_service_fails_no_request_through_releases_a_kill_and_agent_restarts() -> Result<()> {
    let project = Project::start(starter_rules)?;
    project.package("c")?;
    project.unpack("cairn-c-")?;
    let (service, source) =
        (project.path().join("service"), format!("{WORKSPACE}/examples/go-service"));
    run(go_command(&project)?.current_dir(&source).args(["vet", "."]))?;
    run(go_command(&project)?.current_dir(&source).args(["build", "-race", "-o"]).arg(&service))?;
    events::block_on(serve_through_restarts(&service, project.path().join("my-game")))
}

async fn serve_through_restarts(service: &Path, rules: PathBuf) -> Result<()> {
    const CHANNEL: &str = "my_game/prod";
    const RESTARTS: usize = 10;
    let mut cluster = Cluster::embedded().await?;
    let games = cluster.path("games").display().to_string();
    cluster.add_agent(&[CHANNEL], &[]).await?;
    cluster.add(Role::SeedsOnly, &[CHANNEL], &["--games", &games]).await?;
    let cli = cluster.cli(0)?.channel(CHANNEL);
    let release = async |number: usize| {
        cli.arg("publish").arg(&rules).ok(&format!("--version {number}.0.0")).await?;
        cli.ok(&format!("rollout {number}.0.0 --reason test")).await
    };
    release(1).await?;
    let service = Cli::new(service).env("CAIRN_GAMES", &games).env("GORACE", "halt_on_error=1");
    let mut service = service.spawn(&format!("-channel {CHANNEL} -listen 127.0.0.1:0"))?;
    let listening = service.line(|line| line.starts_with("listening on ")).await?;
    let endpoint: Endpoint = listening.trim().trim_start_matches("listening on ").parse()?;
    service.until_stderr("waiting for dragons").await?;

    let wave = async |connection: &mut Connection| {
        connection.send("GET", "/wave?players=4", &[], "").await?.ok()
    };
    let is_over = AtomicBool::new(false);
    let load = futures::future::try_join_all((0..8).map(async |_| {
        let (mut connection, mut count) = (Connection::new(endpoint.clone()), 0);
        while !is_over.load(Ordering::Relaxed) {
            let answer = wave(&mut connection).await?;
            ensure!(answer["monsters"] == 12 || answer["monsters"] == 0, "{answer}");
            count += 1;
            // An unpaced load would take every core.
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        Ok(count)
    }));
    let await_answer = async |monsters: u32, version: String| {
        eventually(async || {
            let answer = wave(&mut Connection::new(endpoint.clone())).await?;
            ensure!(answer == json!({"monsters": monsters, "version": version}), "{answer}");
            Ok(())
        })
        .await
    };
    let faults = async {
        for restart in 0..RESTARTS {
            let dragon = |number: usize| json!({"topic": "dragon.spawn", "payload": number});
            cluster.agents[0].post("/v1/events", dragon(2 * restart)).await?;
            match restart % 2 {
                0 => cluster.agents[1].kill().await?,
                _ => cluster.stop(1).await?,
            }
            cluster.agents[0].post("/v1/events", dragon(2 * restart + 1)).await?;
            cluster.launch(1).await?;
            match restart {
                2 | 4 => release(restart).await.map(drop)?,
                6 => cli.ok("kill wave_spawns --reason test").await.map(drop)?,
                _ => continue,
            }
            await_answer(if restart == 6 { 0 } else { 12 }, format!("{}.0.0", restart.min(4)))
                .await?;
        }
        let last = format!("dragon {}", 2 * RESTARTS - 1);
        service.line(|line| line.trim() == last).await?;
        is_over.store(true, Ordering::Relaxed);
        Ok(())
    };
    let (counts, ()) = tokio::try_join!(load, faults)?;
    ensure!(counts.iter().all(|count| *count > RESTARTS), "{counts:?}");
    await_answer(0, "4.0.0".to_owned()).await?;
    service.stop(Signal::TERM).await?.exits(0);
    let dragons = String::from_iter((0..2 * RESTARTS).map(|number| format!("dragon {number}\n")));
    assert_eq!(service.stdout(), format!("{}\n{dragons}", listening.trim()));
    Ok(())
}
