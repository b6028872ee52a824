//! Benchmarks one caller's evaluation in Go: on the agent's socket, and in process.
//!
//! `CAIRN_LIBRARY` replaces the C library that was built with the bench.
#![allow(clippy::disallowed_methods, reason = "a bench reads the real clock")]

mod common;

use std::fs;
use std::path::PathBuf;

use anyhow::{Context as _, Result};
use cairn_harness::blocking::Cli;

const WORKSPACE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/..");

fn main() -> Result<()> {
    // Flags slow down every evaluation, so they get a rule set of their own.
    measure(0)?;
    measure(300)
}

fn measure(flag_count: usize) -> Result<()> {
    let folder = tempfile::tempdir()?;
    let (path, cairn) = (folder.path(), Cli::new(common::under_test()).dir(folder.path()));
    cairn.ok("init my-game");
    let flag = |number| {
        format!(
            "param \"flag_{number}\" {{\ntype = bool\ndefault = false\nexternal = true\noverride {{\naudience = testers\nvalue = true\n}}\n}}\n"
        )
    };
    let flags = String::from_iter((0..flag_count).map(flag));
    fs::write(
        path.join("my-game/flags.rules.hcl"),
        format!("audience \"testers\" {{ players = [7] }}\n{flags}"),
    )?;
    fs::create_dir(path.join("mygame"))?;
    cairn.ok("codegen my-game --lang go --out mygame/mygame.go");
    let dev = cairn.args("dev my-game --nodes 1 --ready-file").serve(&[path.join("ready.json")]);
    let ready = dev.ready_file();
    let field = |name: &str| ready["nodes"][0][name].as_str().context("an invalid ready file");

    let built = cairn_harness::artifacts::c_library("so")?;
    let library = std::env::var_os("CAIRN_LIBRARY").map_or(built, PathBuf::from);
    fs::copy(library, path.join("libcairn.so"))?;
    fs::write(path.join("main.go"), include_str!("evaluate.go"))?;
    let go = Cli::new(std::env::var_os("CAIRN_GO").context("CAIRN_GO is not set")?)
        .dir(path)
        .env("CGO_CFLAGS", format!("-I{WORKSPACE}/sdk/c/include"))
        .env("CGO_LDFLAGS", format!("-L{0} -Wl,-rpath,{0}", path.display()))
        .env("CAIRN_ADDR", field("api")?)
        .env("CAIRN_GAMES", field("state")?);
    go.ok("mod init bench");
    let replace = format!("-replace=cairn.example/cairn={WORKSPACE}/sdk/go");
    go.ok(&["mod", "edit", "-require=cairn.example/cairn@v0.0.0", &replace]);
    go.ok("vet .");
    print!("{}", go.ok(&format!("run . {} {flag_count}", dev.id())));
    Ok(())
}
