//! Windows, under Wine, where the drive `Z:` is the root directory.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};
use cairn_harness::slot;
use cairn_tests::fleet::{CHANNEL, Fleet, example};
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::process::{Child, ChildStdout};
use tokio::time::timeout;

use super::{check_wheel, compile, env_path, source, unpack};
use crate::BINARY;
use crate::languages::{TIMEOUT, cases, run};

const SPAWNS: &str = "my-game/spawns.rules.hcl";

/// A directory with the unpacked `cairn.exe`, and the rule set `my-game` from its `init`.
struct Workstation {
    folder: TempDir,
    wine: PathBuf,
    cairn: PathBuf,
}

impl Workstation {
    fn new() -> Result<Workstation> {
        // Home directories on Windows often have spaces and accents.
        let folder = tempfile::Builder::new().prefix("cairn é").tempdir()?;
        let cairn = unpack("cairn", "windows-x86_64.zip", folder.path())?.join("cairn.exe");
        let windows = Workstation { folder, wine: env_path("CAIRN_WINE")?, cairn };
        windows.succeeds("init my-game")?;
        Ok(windows)
    }

    fn path(&self, file: &str) -> PathBuf {
        self.folder.path().join(file)
    }

    fn command(&self, program: &Path, arguments: &str) -> Command {
        let mut command = Command::new(&self.wine);
        command.current_dir(&self.folder).arg(program).args(arguments.split(' '));
        command
    }

    fn succeeds(&self, arguments: &str) -> Result<String> {
        run(&mut self.command(&self.cairn, arguments))
    }

    fn fails(&self, arguments: &str, code: i32, message: &str) -> Result<()> {
        let output = self.command(&self.cairn, arguments).output()?;
        let text = String::from_utf8([output.stdout, output.stderr].concat())?;
        let expected = output.status.code() == Some(code) && text.contains(message);
        ensure!(expected, "cairn {arguments} exited with {}:\n{text}", output.status);
        Ok(())
    }

    fn spawn(&self, program: &Path, arguments: &str) -> Result<Process> {
        let mut command = tokio::process::Command::from(self.command(program, arguments));
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).kill_on_drop(true);
        let mut child = command.spawn()?;
        Ok(Process { output: BufReader::new(child.stdout.take().context("no output")?), child })
    }

    fn edit(&self, file: &str, old: &str, new: &str) -> Result<()> {
        let text = fs::read_to_string(self.path(file))?;
        ensure!(text.contains(old), "{file} has no {old:?}");
        Ok(fs::write(self.path(file), text.replace(old, new))?)
    }

    fn copy(&self, from: &Path, to: &str) -> Result<()> {
        run(Command::new("cp").arg("-a").arg(from).arg(self.path(to))).map(drop)
    }
}

/// A running Windows program. Dropping it kills it.
struct Process {
    child: Child,
    output: BufReader<ChildStdout>,
}

impl Process {
    async fn line(&mut self) -> Result<String> {
        let mut line = String::new();
        ensure!(timeout(TIMEOUT, self.output.read_line(&mut line)).await?? > 0, "process exited");
        Ok(line.trim_end().to_owned())
    }

    async fn exits_cleanly(mut self) -> Result<()> {
        let status = timeout(TIMEOUT, self.child.wait()).await??;
        ensure!(status.success(), "{status}");
        Ok(())
    }

    /// Sends an LSP message.
    async fn send(&mut self, mut message: Value) -> Result<()> {
        message["jsonrpc"] = "2.0".into();
        let body = message.to_string();
        let frame = format!("Content-Length: {}\r\n\r\n{body}", body.len());
        Ok(self.child.stdin.as_mut().context("no input")?.write_all(frame.as_bytes()).await?)
    }

    /// Returns the next LSP message that satisfies `predicate`.
    async fn receive(&mut self, predicate: impl Fn(&Value) -> bool) -> Result<Value> {
        loop {
            let length = self.line().await?.trim_start_matches("Content-Length: ").parse()?;
            self.line().await?;
            let mut body = vec![0; length];
            timeout(TIMEOUT, self.output.read_exact(&mut body)).await??;
            let message = serde_json::from_slice(&body)?;
            if predicate(&message) {
                return Ok(message);
            }
        }
    }

    async fn request(&mut self, method: &str, params: Value) -> Result<Value> {
        self.send(json!({"id": method, "method": method, "params": params})).await?;
        self.receive(|message| message["id"] == method).await
    }
}

#[test]
#[ignore = "cross: Wine"]
fn windows_checks_tests_formats_and_imports() -> Result<()> {
    let windows = Workstation::new()?;
    windows.succeeds(r"check .\my-game")?;
    windows.succeeds("test my-game")?;

    fs::write(windows.path("barrel.csv"), "Item,Weight\r\napple,3\r\nnail,1\r\n")?;
    windows.succeeds("import table barrel.csv --out my-game")?;
    ensure!(windows.succeeds("export table --rules my-game")?.contains("apple"));

    windows.edit(SPAWNS, "default = 3", "default    =   4")?;
    windows.succeeds("fmt my-game")?;
    windows.edit(SPAWNS, "? 2 : 1", "? 3 : 1")?;
    windows.fails("test my-game", 3, "monsters")?;
    windows.edit(SPAWNS, "default = 4", "default = 99")?;
    windows.fails("check my-game", 3, "spawns.rules.hcl:6")
}

#[test]
#[ignore = "cross: Wine"]
fn windows_explains_that_it_runs_no_agent() -> Result<()> {
    let windows = Workstation::new()?;
    windows.fails("agent", 2, "Linux")?;
    windows.fails("dev my-game", 2, "--watch")?;
    windows.fails("dev my-game", 2, "WSL2")
}

/// The shared rule set has data tables, and plain files in nested directories.
#[test]
#[ignore = "cross: Wine"]
fn windows_builds_the_same_digest_from_crlf_sources() -> Result<()> {
    let windows = Workstation::new()?;
    windows.copy(&cases().join("rules"), "rules")?;
    for file in ["cases.rules.hcl", "content.rules.hcl", "levels.csv", "weapons.json"] {
        windows.edit(&format!("rules/{file}"), "\n", "\r\n")?;
    }
    let digest = |json: String| anyhow::Ok(serde_json::from_str::<Value>(&json)?["digest"].take());
    let built = digest(windows.succeeds(r"build .\rules -o json")?)?;
    let mut linux = Command::new(BINARY);
    let expected = digest(run(linux.args(["build", "-o", "json"]).arg(cases().join("rules")))?)?;
    ensure!(expected.is_string() && built == expected, "{built}, not {expected}");
    Ok(())
}

#[tokio::test]
#[ignore = "cross: Wine"]
async fn the_language_server_understands_drive_letters() -> Result<()> {
    let windows = Workstation::new()?;
    // Encode the URI as VS Code does.
    let root = format!("file:///z%3A{}", windows.path("my-game").display());
    let root = root.replace(" é", "%20%C3%A9");
    let uri = format!("{root}/unsaved.rules.hcl");
    let mut server = windows.spawn(&windows.cairn, "lsp")?;
    server.request("initialize", json!({"rootUri": root, "capabilities": {}})).await?;
    server.send(json!({"method": "initialized", "params": {}})).await?;

    let text = "rule \"extra\" {\r\n  on = wave_start\r\n  emit \"more\" {\r\n    \
                count = param.monsters_per_player\r\n    other = trigger.plyers\r\n  }\r\n}\r\n";
    let document = json!({"uri": uri, "languageId": "cairn", "version": 1, "text": text});
    let params = json!({"textDocument": document});
    server.send(json!({"method": "textDocument/didOpen", "params": params})).await?;
    let published = server.receive(|message| message["params"]["uri"] == uri).await?;
    ensure!(published["params"]["diagnostics"][0]["range"]["start"]["line"] == 4, "{published}");

    let position = json!({"textDocument": {"uri": uri}, "position": {"line": 3, "character": 22}});
    let found = server.request("textDocument/definition", position).await?.to_string();
    let normalized = |text: &str| text.to_lowercase().replace("%3a", ":");
    ensure!(normalized(&found).contains(&(normalized(&root) + "/spawns.rules.hcl")), "{found}");

    server.request("shutdown", Value::Null).await?;
    server.send(json!({"method": "exit"})).await?;
    server.exits_cleanly().await
}

#[test]
#[ignore = "cross: Wine"]
fn windows_keeps_secret_keys_private() -> Result<()> {
    let windows = Workstation::new()?;
    windows.succeeds("keys new keys")?;
    windows.succeeds(r"keys add keys alice --role publisher --out alice\publisher.key")?;
    ensure!(windows.succeeds("keys show keys")?.contains("alice"));
    let build = "build my-game --keys keys --out rules.bundle";
    windows.succeeds(build)?;

    // Wine translates between access control lists and file modes. It gives the group the owner's rights.
    let key = windows.path("keys/publisher.key");
    ensure!(fs::metadata(&key)?.permissions().mode() & 0o007 == 0);
    fs::set_permissions(key, fs::Permissions::from_mode(0o644))?;
    windows.fails(build, 2, "icacls")
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "cross: Wine"]
async fn windows_releases_to_a_linux_agent() -> Result<()> {
    let _slot = slot::take();
    let windows = Workstation::new()?;
    let fleet = Fleet::builder(BINARY).seed(1).start(1).await?;
    windows.copy(&fleet.path("keys"), "keys")?;
    windows.copy(&example(), "rules")?;
    let address = format!("http://{}", fleet.agents[0].api()?);
    let operate = |arguments: &str| {
        let mut command = windows.command(&windows.cairn, arguments);
        run(command.env("CAIRN_ADDR", &address).env("CAIRN_KEYS", "keys"))
    };
    let serves = async |version: &str| {
        let status = fleet.agents[0].status().await?;
        ensure!(status["channels"][0]["active"] == version, "{status}");
        Ok(())
    };
    for version in ["1.0.0", "1.0.1"] {
        operate(&format!("publish rules --version {version}"))?;
        operate(&format!("rollout {version} --channel {CHANNEL} --reason test"))?;
        serves(version).await?;
    }
    operate("rollback --reason test")?;
    serves("1.0.0").await?;
    operate("kill crypt_drop --reason test")?;
    let status = operate("status")?;
    ensure!(status.contains("crypt_drop"), "{status}");
    Ok(())
}

#[tokio::test]
#[ignore = "cross: Wine"]
async fn a_c_game_on_windows_sees_edits() -> Result<()> {
    let windows = Workstation::new()?;
    let package = unpack("cairn-c", "windows-x86_64.zip", windows.folder.path())?;
    let game = windows.path("game.exe");
    compile(&source("game.c"), "x86_64-windows-gnu", &package, &game)?;
    windows.copy(&package.join("lib/cairn.dll"), "cairn.dll")?;

    let mut build = windows.spawn(&windows.cairn, "build my-game --watch --out rules.bundle")?;
    build.line().await.context("the first build")?;
    let mut game = windows.spawn(&game, "rules.bundle 28")?;
    ensure!(game.line().await? == "monsters = 12");
    for (old, new) in [(3, 5), (5, 7)] {
        windows.edit(SPAWNS, &format!("default = {old}"), &format!("default = {new}"))?;
        let line = game.line().await.context("the game after an edit")?;
        ensure!(line == format!("monsters = {}", 4 * new), "{line}");
    }
    game.exits_cleanly().await
}

#[test]
#[ignore = "cross: pip"]
fn pip_installs_the_windows_wheel() -> Result<()> {
    check_wheel("win_amd64", "cairn.dll")
}
