//! `bench`: the figures of `docs/benchmarks.md`, each from a harness in the repository.

use std::path::PathBuf;
use std::process::Command;

use crate::step::{cargo, root, run, tee};
use crate::{figures, tools};

/// Rival engines beside ours. Not part of all benches: building the rivals takes longer than
/// everything else together.
const RIVALS: &str = "rivals";
/// The part of it that runs the real program.
const SIM: &str = "sim";
const RIVALS_SECTIONS: [&str; 3] = ["decide", "compile", SIM];
/// Whole fleets of processes. Not part of all benches either: only root can run it.
const SPREAD: &str = "spread";

/// Bench target and package.
const BENCHES: [(&str, &str); 9] = [
    ("trie", "cairn-merkle"),
    ("eval", "cairn-sdk"),
    ("follow", "cairn-sdk"),
    ("lookup", "cairn-sdk"),
    ("api", "cairn-tests"),
    ("events", "cairn-tests"),
    ("fleet", "cairn-tests"),
    ("catching_up", "cairn-tests"),
    ("large", "cairn-tests"),
];

/// Name and xtask command of the runs that take minutes or more, and so run only by name.
const LONG_RUNS: [(&str, &str); 6] = [
    ("seeds", "sim --seeds 0..2000"),
    ("regions", "sim --spread"),
    ("month", "sim --seeds 1..2 --days 30"),
    ("elastic", "sim --elastic"),
    ("rollout", "sim --rollout"),
    ("agree", "agree --programs 20000"),
];

/// Runs one bench by name, or all of the workspace's; `rivals` and `spread` with the parts that they are
/// given.
///
/// # Errors
/// An unknown name, with the known ones; or the first bench that failed.
pub(crate) fn bench(names: &[String]) -> Result<(), String> {
    match names.split_first() {
        Some((first, sections)) if first == RIVALS => return rivals(sections),
        Some((first, parts)) if first == SPREAD => return spread(parts),
        _ => {}
    }
    let known: Vec<_> = BENCHES.iter().chain(&LONG_RUNS).map(|(name, _)| *name).collect();
    if let Some(unknown) = names.iter().find(|name| !known.contains(&name.as_str())) {
        let known = known.join(", ");
        return Err(format!(
            "no bench is called `{unknown}`; there are {known}, {SPREAD}, {RIVALS}"
        ));
    }
    let is_named = |name: &str| names.iter().any(|wanted| wanted == name);
    for (name, package) in BENCHES {
        if names.is_empty() || is_named(name) {
            let mut bench = cargo();
            if name == "events" {
                bench.env("CAIRN_NATS", tools::nats()?);
            }
            record(name, bench.args(["bench", "--locked", "-p", package, "--bench", name]))?;
        }
    }
    for (name, command) in LONG_RUNS {
        if is_named(name) {
            record(name, cargo().arg("xtask").args(command.split(' ')))?;
        }
    }
    Ok(())
}

/// Runs a bench and, when it succeeds, writes its figures.
fn record(name: &str, command: &mut Command) -> Result<(), String> {
    figures::write(name, &tee(name, command)?)
}

/// Where things are built; the rivals in a directory of their own below it.
fn target() -> PathBuf {
    std::env::var_os("CARGO_TARGET_DIR").map_or_else(|| root().join("target"), PathBuf::from)
}

/// Everything with the other programs beside ours; a single part without them, and not recorded.
fn spread(parts: &[String]) -> Result<(), String> {
    let mut bench = cargo();
    bench.args(["bench", "--locked", "-p", "cairn-tests", "--bench", SPREAD, "--"]).args(parts);
    bench.env("CAIRN_ETCD", tools::etcd()?);
    if parts.is_empty() {
        let manifest = root().join("benches/rivals/chitchat/Cargo.toml");
        let into = target().join(RIVALS);
        let mut build = cargo();
        build.args(["build", "--release", "--manifest-path"]).arg(manifest);
        run("chitchat", build.env("CARGO_TARGET_DIR", &into))?;
        bench.env("CAIRN_SERF", tools::serf()?);
        bench.env("CAIRN_CHITCHAT", into.join("release/chitchat-node"));
        return record(SPREAD, &mut bench);
    }
    run(SPREAD, &mut bench)
}

fn rivals(sections: &[String]) -> Result<(), String> {
    if sections.is_empty() {
        return RIVALS_SECTIONS.into_iter().try_for_each(rivals_section);
    }
    sections.iter().try_for_each(|section| rivals_section(section))
}

fn rivals_section(section: &str) -> Result<(), String> {
    if section == SIM {
        run("cairn", cargo().args(["build", "--release", "--locked", "-p", "cairn"]))?;
    }
    let mut command = cargo();
    command
        // Not `--locked`: a dependency that one of our crates gains is missing from this lock, which
        // nothing else reads, and everything in it stays as it is.
        .args(["run", "--release", "--manifest-path"])
        .arg(root().join("benches/rivals/Cargo.toml"))
        .arg("--")
        .arg(section)
        .env("CARGO_TARGET_DIR", target().join(RIVALS))
        .env("CAIRN_UNDER_TEST", target().join("release/cairn"));
    record(&format!("{RIVALS} {section}"), &mut command)
}
