//! The Go and Node packages read content, and a snapshot's content is unaffected by later versions.

use std::path::Path;
use std::process::Stdio;

use anyhow::{Context, Result, ensure};
use cairn_harness::slot;
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::process::Command;

use super::{ContentAgent, LEVELS, map_bytes};

const WORKSPACE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/..");

/// `parity` follows the seconds of the clock.
const SCHEDULE: &str = r#"
timer "even" {
  every    = "2s"
  duration = "1s"
}
param "parity" {
  type    = text
  default = "1"
  override {
    until = "2020-01-01T00:00:00Z"
    value = "past"
  }
  override {
    from  = "2099-01-01T00:00:00Z"
    value = "future"
  }
  override {
    during = even
    value  = "0"
  }
}
"#;

/// The lines that a reader prints for one version. A cell is its text, or else its raw value.
fn snapshot(version: &str, damage: i64, file: &str) -> String {
    let map_sum: u64 = map_bytes().into_iter().map(u64::from).sum();
    format!(
        "{version}\n\
         Bienvenue 🎉 [-1500000 10000000]\n\
         two hands|axe/great|{damage}|-250000|[sharp épée]|[1 70000]|common\n\
         -|ﬁst|-5|2000000|[old]|[0]|-\n\
         -|🗡|-5|2000000|[old]|[0]|-\n\
         common|1000|1\n\
         rare|90000|0\n\
         {} levels by key, 0 wrong keys\n\
         config/empty,config/map.bin,config/server.txt,config/web/a page.html\n\
         {file} {map_sum}\n",
        LEVELS.count()
    )
}

/// A reader prints `ready`, waits for 1.0.1, and prints its first snapshot, the new one, and the tables and
/// the number of files of a connection that selects only `tiers`. It then waits for 1.0.2 and a scheduled change,
/// disconnects, and fails unless its snapshot still follows [`SCHEDULE`].
async fn check(agent: &ContentAgent, mut reader: Command) -> Result<()> {
    reader.env("CAIRN_ADDR", format!("http://{}", agent.fleet.agents[0].api()?));
    let mut reader = reader.stdout(Stdio::piped()).kill_on_drop(true).spawn()?;
    let mut lines = BufReader::new(reader.stdout.take().context("no stdout")?).lines();
    ensure!(lines.next_line().await?.as_deref() == Some("ready"), "the reader did not start");
    agent.write_weapons(8)?;
    agent.write("config/server.txt", "second")?;
    agent.release("1.0.1").await?;
    let mut printed = String::new();
    while let Some(line) = lines.next_line().await? {
        printed += &format!("{line}\n");
        if line.starts_with("tiers ") {
            agent.write("schedule.rules.hcl", SCHEDULE)?;
            agent.release("1.0.2").await?;
        }
    }
    let snapshots = snapshot("1.0.0", 7, "first") + &snapshot("1.0.1", 8, "second");
    assert_eq!(printed, snapshots + "tiers 0\n");
    ensure!(reader.wait().await?.success());
    Ok(())
}

async fn run(command: &mut Command) -> Result<()> {
    ensure!(command.status().await?.success(), "{command:?} failed");
    Ok(())
}

/// The program that a variable names, or the one on `PATH`.
fn program(variable: &str, name: &str) -> Command {
    Command::new(std::env::var_os(variable).unwrap_or_else(|| name.into()))
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs go"]
async fn go_snapshot_keeps_its_content() -> Result<()> {
    let _slot = slot::take();
    let agent = ContentAgent::start().await?;
    let project = agent.fleet.path("game");
    std::fs::create_dir(&project)?;
    std::fs::write(project.join("main.go"), include_str!("reader.go"))?;
    let module = format!(
        "module cairn.test/reader\ngo 1.18\nrequire cairn.example/cairn v0.0.0\n\
         replace cairn.example/cairn => \"{WORKSPACE}/sdk/go\"\n"
    );
    std::fs::write(project.join("go.mod"), module)?;
    for arguments in [&["vet", "."][..], &["build", "-o", "reader", "."]] {
        let mut go = program("CAIRN_GO", "go");
        go.env("GOCACHE", concat!(env!("CARGO_TARGET_TMPDIR"), "/go-cache"));
        go.envs([("GOPROXY", "off"), ("GOTOOLCHAIN", "local"), ("GOFLAGS", "")]);
        run(go.current_dir(&project).args(arguments)).await?;
    }
    check(&agent, Command::new(project.join("reader"))).await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs node, and the TypeScript compiler that `cargo xtask tools` fetches"]
async fn node_snapshot_keeps_its_content() -> Result<()> {
    let _slot = slot::take();
    let agent = ContentAgent::start().await?;
    let project = agent.fleet.path("game");
    let modules = Path::new(WORKSPACE).join("target/tools/node-package/node_modules");
    let mut compile = program("CAIRN_NODE", "node");
    compile.arg(modules.join("typescript/bin/tsc")).arg("--typeRoots").arg(modules.join("@types"));
    compile.args(["--skipLibCheck", "--project", &format!("{WORKSPACE}/sdk/node"), "--outDir"]);
    run(compile.arg(project.join("cairn"))).await?;
    std::fs::write(project.join("package.json"), r#"{"type": "module"}"#)?;
    std::fs::write(project.join("reader.mjs"), include_str!("reader.mjs"))?;
    let mut reader = program("CAIRN_NODE", "node");
    reader.arg(project.join("reader.mjs"));
    check(&agent, reader).await
}
