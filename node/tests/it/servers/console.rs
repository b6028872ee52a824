//! Browser tests of `cairn console` on a fleet of 20 nodes, driven by `console/drive.mjs`.

mod designers;
mod events;
mod experiments;
mod live_ops;
mod player;
mod sharing;

use std::ffi::OsString;
use std::path::{Path, PathBuf};

use cairn_harness::blocking::Cli;
use cairn_harness::files::copy;
use cairn_harness::{TIMEOUT, slot};
use serde_json::json;

use super::launch::{Server, apis};
use crate::{CAIRN, EXAMPLE};

const WORKSPACE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/..");

/// Extra rules whose strings attempt HTML injection.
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

/// Returns the path of a tool fetched by `cargo xtask tools`.
fn tools(name: &str) -> PathBuf {
    Path::new(WORKSPACE).join("target/tools").join(name)
}

fn chromium() -> PathBuf {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let folders = std::env::split_paths(&path).chain([tools("chromium/bin")]);
    let found = folders.map(|folder| folder.join("chromium")).find(|file| file.is_file());
    let explicit = std::env::var_os("CAIRN_CHROMIUM").map(PathBuf::from);
    explicit.or(found).expect("there is no chromium: `cargo xtask tools` fetches one")
}

fn node() -> OsString {
    std::env::var_os("CAIRN_NODE").unwrap_or_else(|| "node".into())
}

/// Writes the scenarios next to a `node_modules` link and returns their paths.
fn scripts(home: &Path) -> [PathBuf; 6] {
    std::os::unix::fs::symlink(tools("playwright/node_modules"), home.join("node_modules"))
        .unwrap();
    let write = |name: &str, text: &str| {
        std::fs::write(home.join(name), text).unwrap();
        home.join(name)
    };
    write("browser.mjs", include_str!("console/browser.mjs"));
    [
        write("drive.mjs", include_str!("console/drive.mjs")),
        write("live_ops.mjs", include_str!("console/live_ops.mjs")),
        write("sharing.mjs", include_str!("console/sharing.mjs")),
        write("experiments.mjs", include_str!("console/experiments.mjs")),
        write("designers.mjs", include_str!("console/designers.mjs")),
        write("events.mjs", include_str!("console/events.mjs")),
    ]
}

#[test]
#[ignore = "needs chromium and node"]
fn release_rollback_and_kill_work_by_keyboard_alone() {
    let _slot = slot::take();
    let home = tempfile::tempdir().unwrap();
    let fleet = Server::dev(home.path(), EXAMPLE, "--nodes 20 --zone eu-west,us-east");
    let hostile = home.path().join("hostile");
    copy(EXAMPLE, &hostile);
    std::fs::write(hostile.join("hostile.rules.hcl"), HOSTILE).unwrap();
    let (hostile, file) =
        (hostile.display(), |name: &str| home.path().join(name).display().to_string());
    let files = [file("december.html"), file("odds.html")];
    let [december, odds] = &files;
    fleet.cli.ok(&["publish", EXAMPLE, "--version", "2.0.0"]);
    fleet.cli.ok(&format!("publish {hostile} --version 3.0.0"));
    // A comparison with the live version takes too long in an unoptimised build.
    let offline = fleet.cli.agent(format!("unix:{}", file("nobody")));
    offline.ok(&format!("calendar {hostile} --from 2026-12-01 --to 2026-12-31 --page {december}"));
    offline.ok(&format!("sim hostile_chest --rules {hostile} --runs 10000 --page {odds}"));
    let mut console = fleet.cli.spawn("console --port 0");
    let url = console.line(|line| line.starts_with("http://127.0.0.1:"));

    let config = json!({
        "browser": chromium(),
        "cairn": CAIRN,
        "url": url,
        "agents": apis(&fleet.process.ready_file()),
        "fleet": fleet.process.id(),
        "console": console.id(),
        "files": files,
        "shots": std::env::var("CAIRN_SHOTS").ok(),
    });
    let drive = fleet.cli.program(node()).env("HOME", home.path()).timeout(10 * TIMEOUT);
    eprintln!("{}", drive.arg(&scripts(home.path())[0]).ok(&[config.to_string()]));
}

#[test]
#[ignore = "needs node and tsc"]
fn scripts_pass_type_checking() {
    let home = tempfile::tempdir().unwrap();
    let page = Path::new(env!("CARGO_MANIFEST_DIR")).join("clients/console/src/live.js");
    let compiler = tools("node-package/node_modules");
    for file in
        [page.with_file_name("editor/editor.js"), page].into_iter().chain(scripts(home.path()))
    {
        Cli::new(node())
            .arg(compiler.join("typescript/bin/tsc"))
            .args("--noEmit --allowJs --checkJs --strict --noUnusedLocals --noImplicitReturns")
            .args("--skipLibCheck --target es2025 --module nodenext --lib es2025,dom")
            .args("--types node --typeRoots")
            .ok(&[compiler.join("@types"), file]);
    }
}
