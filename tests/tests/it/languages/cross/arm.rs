//! Linux on ARM64, under qemu. Emulation on x86-64 does not show ARM's weaker memory ordering.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Result, ensure};
use cairn_harness::blocking::Cli;
use cairn_harness::{http, slot};
use cairn_tests::fleet::Fleet;
use serde_json::json;

use super::{VERSION, check_wheel, compile, env_path, source, unpack};
use crate::BINARY;
use crate::control::fixture::items;
use crate::languages::{Project, run, shared_rules};

/// The variable that `arm.sh` reads. Commands of the harness do not inherit it.
const QEMU: &str = "CAIRN_QEMU";
/// One rule: an unoptimised compiler under emulation is too slow for the example.
const RULES: &str = r#"
ruleset "treasure_hunt" {
  dialect = 1
  context = "treasure_hunt@1"
}
trigger "kill" { fields = { level = int(1, 100) } }
rule "reward" {
  on = kill
  emit "coins" { amount = trigger.level * 3 }
}
"#;

/// Replaces an ARM64 program with a launcher that runs it under qemu.
fn emulate(program: &Path) -> Result<()> {
    std::fs::rename(program, program.with_extension("arm64"))?;
    Ok(std::os::unix::fs::symlink(source("arm.sh"), program)?)
}

/// Extracts the Debian package, and returns a launcher for its binary.
fn install(into: &Path) -> Result<PathBuf> {
    let package = env_path("CAIRN_PACKAGES")?.join(format!("cairn_{VERSION}_arm64.deb"));
    run(Command::new("dpkg-deb").arg("--extract").arg(package).arg(into))?;
    let binary = into.join("usr/bin/cairn");
    emulate(&binary)?;
    Ok(binary)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "cross: qemu"]
async fn arm_agent_serves_in_x86_fleet() -> Result<()> {
    const X86: usize = 0;
    const ARM: usize = 2;
    let _slot = slot::take();
    let qemu = format!("{QEMU}={}", env_path(QEMU)?.display());
    let mut fleet = Fleet::builder(BINARY).settings(&[qemu]).start(3).await?;
    let binary = install(&fleet.path("arm"))?;
    fleet.agents[ARM].stop().await?;
    fleet.agents[ARM].set_binary(binary);
    fleet.agents[ARM].start().await?;

    let rules = tempfile::tempdir()?;
    std::fs::write(rules.path().join("game.rules.hcl"), RULES)?;
    fleet.deploy(rules.path(), "1.0.0").await?;
    fleet.agents[ARM].ready().await?;
    let mut find = Command::new("find");
    let code = run(find.arg(fleet.agents[ARM].state()).args(["-name", "*.cwasm"]))?;
    ensure!(code.contains("-aarch64-"), "no ARM64 machine code in: {code}");

    let send = async |agent: usize, method: &str, path: &str, body: String| {
        http::send(fleet.agents[agent].api()?, method, path, &[], body).await?.ok()
    };
    let digest = async |agent| {
        anyhow::Ok(send(agent, "GET", "/v1/ruleset", String::new()).await?["digest"].take())
    };
    let (x86, arm) = (digest(X86).await?, digest(ARM).await?);
    ensure!(x86.is_string() && x86 == arm, "{x86} and {arm}");
    let request = json!({"requests": [{"trigger": "kill", "context": {"level": 7}}]});
    let response = send(ARM, "POST", "/v1/evaluate", request.to_string()).await?;
    ensure!(response["results"][0]["outcomes"][0]["payload"]["amount"] == 21, "{response}");

    for (from, to) in [(X86, ARM), (ARM, X86)] {
        let consumer = format!("/v1/events?consumer=game-{to}&topics=greeting");
        send(to, "GET", &consumer, String::new()).await?;
        let event = json!({"topic": "greeting", "payload": from});
        send(from, "POST", "/v1/events", event.to_string()).await?;
        let page = send(to, "GET", &format!("{consumer}&wait=25s"), String::new()).await?;
        ensure!(matches!(items(&page["events"]), [event] if event["payload"] == from), "{page}");
    }
    Ok(())
}

/// The rule compiler, the agent, the library and the game all run on ARM64.
#[test]
#[ignore = "cross: qemu"]
fn arm_game_passes_shared_cases() -> Result<()> {
    let _slot = slot::take();
    let installed = tempfile::tempdir()?;
    let cli = Cli::new(install(installed.path())?).env(QEMU, env_path(QEMU)?);
    let project = Project::start_with(&cli, shared_rules)?;
    let package = unpack("cairn-c", "linux-aarch64.tar.gz", project.path())?;
    project.generate("cpp", ["cases.hpp", "earlier.hpp"])?;
    // The driver's sources must be beside the generated headers.
    run(Command::new("cp").arg("-r").arg(source("../.")).arg(project.path()))?;
    let (backend, driver) = (project.path().join("backend"), project.path().join("driver"));
    for (source, program) in
        [(source("backend.c"), &backend), (driver.with_extension("cpp"), &driver)]
    {
        compile(&source, "aarch64-linux-gnu.2.28", &package, program)?;
        emulate(program)?;
    }
    let command = |program: &Path| {
        let mut command = project.command(program)?;
        command.env("LD_LIBRARY_PATH", package.join("lib"));
        anyhow::Ok(command)
    };
    // The interpreter would pass the cases too.
    let channel = [project.ready_field("/nodes/0/state")?, project.ready_field("/channel")?];
    let backend = run(command(&backend)?.args(channel))?;
    ensure!(["machine-code ()", "mixed ()"].contains(&backend.as_str()), "{backend}");
    project.run_cases(&|| command(&driver))
}

#[test]
#[ignore = "cross: pip"]
fn pip_installs_the_arm_wheel() -> Result<()> {
    check_wheel("manylinux_2_28_aarch64", "libcairn.so")
}
