//! `bench`: runs the benchmarks and records their results in `docs/benchmarks.md`.

use std::path::PathBuf;
use std::process::Command;

use crate::step::{cargo, root, run, tee};
use crate::{bench_table, tools};

/// The comparison with other rule engines. Not run by default, because they are slow to build.
const BASELINES: &str = "rivals";
/// The section of the comparison that runs the real binary.
const SIM: &str = "sim";
const BASELINE_SECTIONS: [&str; 3] = ["decide", "compile", SIM];
/// The propagation benchmark on a fleet of processes. Not run by default, because it needs root.
const SPREAD: &str = "spread";
/// The benchmark of up to 500 processes, which also needs root.
const SCALE: &str = "scale";
/// The benchmark in three emulated regions, which also needs root.
const EDGE: &str = "edge";
/// The benchmark of 30 minutes.
const SOAK: &str = "soak";

/// The bench targets that run by default.
const BENCHES: [&str; 13] = [
    "trie",
    "eval",
    "follow",
    "lookup",
    "pins",
    "go",
    "review",
    "api",
    "events",
    "fleet",
    "catching_up",
    "history",
    "large",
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

/// Runs the named benchmarks, or the default set. `rivals`, `spread` and `scale` take arguments.
pub(crate) fn bench(names: &[String]) -> Result<(), String> {
    match names.split_first() {
        Some((first, sections)) if first == BASELINES => return baselines(sections),
        Some((first, parts)) if first == SPREAD => return spread(parts),
        Some((first, arguments)) if first == SCALE => return scale(arguments),
        Some((first, [])) if first == EDGE || first == SOAK => {
            return record(first, &mut bench_command(first)?);
        }
        // Not recorded, because it would replace the benchmark's other rows.
        Some((first, part)) if first == "api" && part == ["reads"] => {
            return run(first, bench_command(first)?.args(part));
        }
        _ => {}
    }
    let known: Vec<_> = BENCHES.into_iter().chain(LONG_RUNS.map(|(name, _)| name)).collect();
    if let Some(unknown) = names.iter().find(|name| !known.contains(&name.as_str())) {
        let known = known.join(", ");
        return Err(format!(
            "unknown benchmark `{unknown}`; choose from {known}, {SPREAD}, {SCALE}, {EDGE}, {SOAK}, {BASELINES}"
        ));
    }
    let is_named = |name: &str| names.iter().any(|arg| arg == name);
    for name in BENCHES {
        if names.is_empty() || is_named(name) {
            record(name, &mut bench_command(name)?)?;
        }
    }
    for (name, command) in LONG_RUNS {
        if is_named(name) {
            record(name, &mut long_run(command))?;
        }
    }
    Ok(())
}

/// Returns the command for a bench target, after fetching the programs that it needs.
fn bench_command(name: &str) -> Result<Command, String> {
    let mut bench = cargo();
    // With `-p`, each package would resolve other features, and so measure a build of its own.
    bench.args(["bench", "--locked", "--workspace", "--bench", name, "--"]);
    if name == "events" {
        bench.env("CAIRN_NATS", tools::nats()?);
    } else if name == "go" {
        bench.env("CAIRN_GO", tools::go()?);
    } else if name == "api" || name == SOAK {
        bench.env("CAIRN_NGINX", tools::nginx()?).env("CAIRN_WRK", tools::wrk()?);
    } else if [SPREAD, SCALE, "fleet"].contains(&name) {
        bench.env("CAIRN_ETCD", tools::etcd()?);
    }
    Ok(bench)
}

/// Returns the command for one of [`LONG_RUNS`]. The simulator is measured without debug assertions.
fn long_run(line: &str) -> Command {
    let mut command = cargo();
    match line.strip_prefix("sim ") {
        Some(arguments) => command
            .args(["run", "--quiet", "--locked", "--release", "-p", "cairn-chaos", "--"])
            .args(arguments.split(' ')),
        None => command.arg("xtask").args(line.split(' ')),
    };
    command
}

/// Runs a benchmark and, if it succeeds, records its results.
fn record(name: &str, command: &mut Command) -> Result<(), String> {
    bench_table::write(name, &tee(name, command)?)
}

/// Returns the build directory. The baselines use a subdirectory.
fn target() -> PathBuf {
    std::env::var_os("CARGO_TARGET_DIR").map_or_else(|| root().join("target"), PathBuf::from)
}

/// Without `parts`, runs the full comparison and records it. Selected parts run without serf and chitchat,
/// and are not recorded.
fn spread(parts: &[String]) -> Result<(), String> {
    let mut bench = bench_command(SPREAD)?;
    bench.args(parts);
    if parts.is_empty() {
        let manifest = root().join("tests/rivals/chitchat/Cargo.toml");
        let dir = target().join(BASELINES);
        let mut build = cargo();
        build.args(["build", "--release", "--manifest-path"]).arg(manifest);
        run("chitchat", build.env("CARGO_TARGET_DIR", &dir))?;
        bench.env("CAIRN_SERF", tools::serf()?);
        bench.env("CAIRN_CHITCHAT", dir.join("release/chitchat-node"));
        return record(SPREAD, &mut bench);
    }
    run(SPREAD, &mut bench)
}

/// Records the results only of a full run, without `arguments`.
fn scale(arguments: &[String]) -> Result<(), String> {
    let mut bench = bench_command(SCALE)?;
    bench.args(arguments).env("CAIRN_SERF", tools::serf()?);
    if arguments.is_empty() { record(SCALE, &mut bench) } else { run(SCALE, &mut bench) }
}

fn baselines(sections: &[String]) -> Result<(), String> {
    if sections.is_empty() {
        return BASELINE_SECTIONS.into_iter().try_for_each(baseline_section);
    }
    sections.iter().try_for_each(|section| baseline_section(section))
}

fn baseline_section(section: &str) -> Result<(), String> {
    if section == SIM {
        run("cairn", cargo().args(["build", "--release", "--locked", "-p", "cairn"]))?;
    }
    let mut command = cargo();
    command
        // No `--locked`: this lock file may be missing new dependencies of our crates. Nothing else reads it,
        // and its existing entries stay pinned.
        .args(["run", "--release", "--manifest-path"])
        .arg(root().join("tests/rivals/Cargo.toml"))
        .arg("--")
        .arg(section)
        .env("CARGO_TARGET_DIR", target().join(BASELINES))
        .env("CAIRN_UNDER_TEST", target().join("release/cairn"));
    record(&format!("{BASELINES} {section}"), &mut command)
}
