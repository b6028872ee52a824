//! `cairn console` in a real browser, on a fleet of twenty: see `console/drive.mjs`.
//!
//! With `CAIRN_SCREENSHOT` set to the absolute path of `docs/images/console.png`, the test also writes the
//! README's screenshot.

use std::io::{BufRead as _, BufReader, Read as _};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use cairn_harness::deadline;
use cairn_harness::signal::{self, Signal};
use serde_json::{Value, json};

const WORKSPACE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/..");
const EXAMPLE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../examples/treasure-hunt");

/// More rules, whose names would like to be more than text.
const HOSTILE: &str = r#"
param "hostile" {
  type    = int
  default = 3
  range   = [0, 9]
  unit    = "<script>alert(\"1\")</script>"
  doc     = "\" onload=\"alert(1)"
}

loot_table "hostile_chest" {
  entry "script" {
    weight = 1
    item   = "<script>alert(\"1\")</script>"
  }
  entry "quote" {
    weight = 3
    item   = "\" onload=\"alert(1)"
  }
}
"#;

/// A process that ends with the test, also one that is stopped at that moment.
pub(super) struct Server(Child);

impl Drop for Server {
    fn drop(&mut self) {
        for signal in [Signal::CONT, Signal::INT] {
            let _ = signal::send(self.0.id(), signal);
        }
        let _ = self.0.wait();
    }
}

pub(super) fn cairn() -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_cairn"));
    for (name, _) in std::env::vars_os() {
        if name.to_string_lossy().starts_with("CAIRN_") {
            command.env_remove(name);
        }
    }
    command.stdin(Stdio::null());
    command
}

/// A server, and its first line that begins so.
pub(super) fn serve(command: &mut Command, begins: &str) -> (Server, String) {
    let mut server = Server(command.stdout(Stdio::piped()).spawn().unwrap());
    let mut lines = BufReader::new(server.0.stdout.take().unwrap()).lines().map(Result::unwrap);
    let line = lines.find(|line| line.starts_with(begins)).expect("it ended");
    // Whatever it says later must not fill the pipe.
    std::thread::spawn(move || lines.for_each(drop));
    (server, line)
}

/// What `cargo xtask tools` fetched.
fn tools(name: &str) -> PathBuf {
    Path::new(WORKSPACE).join("target/tools").join(name)
}

fn chromium() -> PathBuf {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let folders = std::env::split_paths(&path).chain([tools("chromium/bin")]);
    let found = folders.map(|folder| folder.join("chromium")).find(|file| file.is_file());
    let named = std::env::var_os("CAIRN_CHROMIUM").map(PathBuf::from);
    named.or(found).expect("there is no chromium: `cargo xtask tools` fetches one")
}

fn node() -> Command {
    Command::new(std::env::var_os("CAIRN_NODE").unwrap_or_else(|| "node".into()))
}

/// A folder with the script in which Node finds what it imports.
fn script(home: &Path) -> PathBuf {
    std::os::unix::fs::symlink(tools("playwright/node_modules"), home.join("node_modules"))
        .unwrap();
    let script = home.join("drive.mjs");
    std::fs::write(&script, include_str!("console/drive.mjs")).unwrap();
    script
}

#[test]
#[ignore = "needs chromium and node"]
fn an_operator_releases_goes_back_and_kills_with_the_keyboard_alone() {
    let _serial = deadline::lock();
    let home = tempfile::tempdir().unwrap();
    let ready = home.path().join("ready.json");
    let mut dev = cairn();
    dev.args(["dev", EXAMPLE, "--nodes", "20", "--zone", "eu-west,us-east", "--ready-file"]);
    let (fleet, _) = serve(dev.arg(&ready).env("TMPDIR", home.path()), "ready");
    let ready: Value = serde_json::from_slice(&std::fs::read(&ready).unwrap()).unwrap();
    let nodes = ready["nodes"].as_array().unwrap();
    let agents: Vec<&str> = nodes.iter().map(|node| node["api"].as_str().unwrap()).collect();
    let with = |command: &mut Command| {
        command.env("CAIRN_ADDR", agents[0]).env("CAIRN_KEYS", ready["keys"].as_str().unwrap());
    };
    let hostile = home.path().join("hostile");
    assert!(Command::new("cp").arg("-r").arg(EXAMPLE).arg(&hostile).status().unwrap().success());
    std::fs::write(hostile.join("hostile.rules.hcl"), HOSTILE).unwrap();
    let (hostile, file) =
        (hostile.display(), |name: &str| home.path().join(name).display().to_string());
    let files = [file("december.html"), file("odds.html")];
    let [december, odds] = &files;
    for line in [
        format!("publish {EXAMPLE} --version 2.0.0"),
        format!("publish {hostile} --version 3.0.0"),
        format!("calendar {hostile} --from 2026-12-01 --to 2026-12-31 --page {december}"),
        format!("sim hostile_chest --rules {hostile} --runs 10000 --page {odds}"),
    ] {
        let mut command = cairn();
        with(command.args(line.split(' ')));
        if !line.starts_with("publish") {
            // To compare with what is live takes an unoptimised build too long.
            command.env("CAIRN_ADDR", format!("unix:{}", file("nobody")));
        }
        let done = command.output().unwrap();
        assert!(done.status.success(), "{line}: {}", String::from_utf8_lossy(&done.stderr));
    }
    let mut console = cairn();
    with(console.args(["console", "--port", "0"]));
    let (console, url) = serve(&mut console, "http://127.0.0.1:");

    let given = json!({
        "browser": chromium(),
        "cairn": env!("CARGO_BIN_EXE_cairn"),
        "url": url,
        "agents": agents,
        "fleet": fleet.0.id(),
        "console": console.0.id(),
        "files": files,
        "shots": std::env::var("CAIRN_SHOTS").ok(),
        "screenshot": std::env::var("CAIRN_SCREENSHOT").ok(),
    });
    let mut drive = node();
    drive.arg(script(home.path())).arg(given.to_string()).env("HOME", home.path());
    with(&mut drive);
    let mut drive = drive.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let (mut said, mut wrong) = (String::new(), String::new());
    drive.stdout.take().unwrap().read_to_string(&mut said).unwrap();
    drive.stderr.take().unwrap().read_to_string(&mut wrong).unwrap();
    assert!(drive.wait().unwrap().success(), "{said}{wrong}");
    eprintln!("{said}");
}

#[test]
#[ignore = "needs node and tsc"]
fn the_scripts_of_the_page_and_of_its_test_have_types() {
    let home = tempfile::tempdir().unwrap();
    let script = script(home.path());
    let page = Path::new(env!("CARGO_MANIFEST_DIR")).join("console/src/live.js");
    let compiler = tools("node-package/node_modules");
    for file in [page, script] {
        let mut check = node();
        check.arg(compiler.join("typescript/bin/tsc")).args(["--noEmit", "--allowJs", "--checkJs"]);
        check.args(["--strict", "--noUnusedLocals", "--noImplicitReturns", "--skipLibCheck"]);
        check.args([
            "--target",
            "es2022",
            "--module",
            "node16",
            "--lib",
            "es2023,dom,dom.iterable",
        ]);
        check.arg("--typeRoots").arg(compiler.join("@types")).args(["--types", "node"]).arg(file);
        let checked = check.output().unwrap();
        assert!(checked.status.success(), "{}", String::from_utf8_lossy(&checked.stdout));
    }
}
