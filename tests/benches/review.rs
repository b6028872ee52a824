//! Benchmarks the review of one added timer in the example: against the live version, and between two folders.
//! With `CAIRN_RIVAL`, it also compares the review of changed parameters with that binary's.
#![allow(clippy::disallowed_methods, reason = "a bench reads the real clock")]

mod common;

use std::fs;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use cairn_harness::blocking::Cli;
use cairn_harness::files::copy;

const EXAMPLE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../examples/treasure-hunt");
const TIMER: &str = "timer \"fair\" {\n  every    = \"1d\"\n  duration = \"2h\"\n}\n";
const ROUNDS: usize = 9;

fn main() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let (path, cairn) = (folder.path(), Cli::new(common::under_test()).dir(folder.path()));
    copy(EXAMPLE, path.join("old"));
    copy(EXAMPLE, path.join("new"));
    let git = Cli::new("git").dir(path);
    git.ok("init");
    git.ok("add new");
    git.ok("-c user.name=a -c user.email=a@example.com commit -m example");
    fs::write(path.join("new/zz.rules.hcl"), TIMER)?;
    let dev = cairn.args("dev old --nodes 1 --ready-file").serve(&[path.join("ready.json")]);
    let ready = dev.ready_file();
    let cairn = cairn.agent(ready["nodes"][0]["api"].as_str().context("an invalid ready file")?);

    let mut best = [Duration::MAX; 2];
    for _ in 0..ROUNDS {
        for (best, command) in best.iter_mut().zip(["plan new", "plan old new"]) {
            let began = Instant::now();
            cairn.exits(3, command);
            *best = began.elapsed().min(*best);
        }
    }
    let [live, folders] = best.map(|took| took.as_secs_f64() * 1e3);
    println!(
        "figure: review of one added timer in the example, against the live version | {live:.0} ms, {:.1}× the time between folders | 3×",
        live / folders
    );

    let Some(rival) = std::env::var_os("CAIRN_RIVAL") else { return Ok(()) };
    let economy = path.join("new/economy.rules.hcl");
    fs::write(&economy, fs::read_to_string(&economy)?.replace("default = 0.0", "default = 0.1"))?;
    let programs = [cairn.clone(), cairn.program(rival)];
    let mut best = [Duration::MAX; 2];
    for _ in 0..ROUNDS {
        for (best, program) in best.iter_mut().zip(&programs) {
            let began = Instant::now();
            program.exits(3, "plan new");
            *best = began.elapsed().min(*best);
        }
    }
    let [own, other] = best.map(|took| took.as_secs_f64() * 1e3);
    println!("review with changed parameters: {own:.0} ms, {:.2}× the rival's time", own / other);
    Ok(())
}
