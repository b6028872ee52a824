//! `fuzz`: the targets of `tests/fuzz` under libFuzzer, on the stable toolchain.
//!
//! libFuzzer's coverage instrumentation comes from a pass of the stable code generator, so no
//! nightly compiler and no sanitizer is needed: the code under test has no `unsafe`, and a fuzzer
//! can find only panics, overflows (checked in this profile), hangs and excessive memory use.

use std::path::PathBuf;
use std::time::Duration;

use crate::step::{cargo, root, run};

/// A fuzz target with its dictionary and maximum input size.
pub(crate) struct Target {
    pub(crate) name: &'static str,
    dictionary: &'static str,
    /// Seed corpora in `tests/fuzz/corpus`.
    corpora: &'static [&'static str],
    len_bytes_max: u32,
    /// Whether to trace comparisons, which finds magic numbers but doubles the run time. Text targets rely on
    /// their dictionary instead.
    trace_compares: bool,
}

pub(crate) static TARGETS: [Target; 8] = [
    Target {
        name: "lexer",
        dictionary: "hcl",
        corpora: &["source", "lexer"],
        len_bytes_max: 512,
        trace_compares: false,
    },
    Target {
        name: "parser",
        dictionary: "hcl",
        corpora: &["source", "parser"],
        len_bytes_max: 512,
        trace_compares: false,
    },
    Target {
        name: "compiler",
        dictionary: "hcl",
        corpora: &["source", "compiler"],
        len_bytes_max: 2_048,
        trace_compares: false,
    },
    Target {
        name: "loader",
        dictionary: "wasm",
        corpora: &["loader"],
        len_bytes_max: 1_024,
        trace_compares: true,
    },
    Target {
        name: "decoder",
        dictionary: "bundle",
        corpora: &["decoder"],
        len_bytes_max: 2_048,
        trace_compares: true,
    },
    Target {
        name: "template",
        dictionary: "template",
        corpora: &["template"],
        len_bytes_max: 512,
        trace_compares: false,
    },
    Target {
        name: "join",
        dictionary: "records",
        corpora: &["join"],
        len_bytes_max: 2_048,
        trace_compares: false,
    },
    Target {
        name: "wal",
        dictionary: "records",
        corpora: &["wal"],
        len_bytes_max: 64,
        trace_compares: false,
    },
];

/// RSS limit, including the fuzzer itself. Exceeding it counts as a failure.
const MEMORY_MIB_MAX: u32 = 256;
/// Timeout per input. Exceeding it counts as a failure.
const SECONDS_MAX: u32 = 10;
/// Default for `--runs`.
const RUNS: u64 = 10_000_000;

pub(crate) const USAGE: &str = "\
Usage: cargo xtask fuzz TARGET [--runs N] [--planted]
       cargo xtask fuzz seeds

  TARGET       lexer, parser, compiler, loader, decoder, template, join or wal
  --runs N     stop after N inputs (default: 10000000)
  --planted    enable this target's seeded defect; the run must find it
  seeds        regenerate tests/fuzz/corpus from the documentation, the examples and what they compile to
";

/// Runs one target, or writes the seeds.
///
/// New inputs go to `target/fuzz/corpus/TARGET`, and failing inputs to `target/fuzz/TARGET-*`. After fixing
/// the cause, move a failing input to `tests/fuzz/corpus/TARGET`, where the tests replay it.
///
/// # Errors
/// Fails on a usage error or a failing input. With `--planted`, fails if the seeded defect is not found.
pub(crate) fn fuzz(args: &[String]) -> Result<(), String> {
    let mut args = args.iter();
    let name = args.next().ok_or_else(|| format!("no fuzz target given\n\n{USAGE}"))?;
    if name == "seeds" {
        let mut command = cargo();
        command.args(["run", "--quiet", "--locked", "--example", "seeds"]);
        return run("seeds", command.arg("--manifest-path").arg(manifest()));
    }
    let target = TARGETS
        .iter()
        .find(|target| target.name == name)
        .ok_or_else(|| format!("unknown fuzz target `{name}`\n\n{USAGE}"))?;
    let (mut runs, mut with_defect) = (RUNS, false);
    while let Some(arg) = args.next() {
        match (arg.as_str(), args.as_slice().first()) {
            ("--planted", _) => with_defect = true,
            ("--runs", Some(count)) => {
                runs =
                    count.parse().map_err(|_| format!("--runs takes an integer, not `{count}`"))?;
                args.next();
            }
            _ => return Err(format!("`{arg}` is not an argument of fuzz\n\n{USAGE}")),
        }
    }
    build(target, with_defect)?;
    let outcome = launch(target, with_defect, &format!("-runs={runs}"));
    match (with_defect, outcome) {
        (false, outcome) => outcome,
        (true, Ok(())) => Err(format!("{name} ran {runs} inputs and missed its seeded defect")),
        // The run may have failed for another reason, such as the memory limit or an unreadable dictionary.
        (true, Err(error)) => match crashes(target)?.as_slice() {
            [] => Err(format!("{error}, but not because of its seeded defect")),
            [crash, ..] => {
                eprintln!("\nfuzz: {name} found its seeded defect: {}", crash.display());
                Ok(())
            }
        },
    }
}

/// Runs one target for `duration`, after building it.
pub(crate) fn run_for(target: &Target, duration: Duration) -> Result<(), String> {
    build(target, false)?;
    launch(target, false, &format!("-max_total_time={}", duration.as_secs()))
}

/// Returns the output directory for runs with a seeded defect, which is separate from real failures.
fn defect_dir(target: &Target) -> PathBuf {
    root().join("target/fuzz/planted").join(target.name)
}

/// Returns the inputs that triggered the seeded defect.
fn crashes(target: &Target) -> Result<Vec<PathBuf>, String> {
    let folder = defect_dir(target);
    let entries = std::fs::read_dir(&folder)
        .map_err(|error| format!("cannot list {}: {error}", folder.display()))?;
    let paths = entries.filter_map(|entry| Some(entry.ok()?.path()));
    let crash = |path: &PathBuf| {
        let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
        name.starts_with(&format!("{}-crash-", target.name))
    };
    Ok(paths.filter(crash).collect())
}

fn manifest() -> PathBuf {
    root().join("tests/fuzz/Cargo.toml")
}

/// Returns the build directory, which builds with and without a seeded defect share.
fn target_dir() -> PathBuf {
    let base = std::env::var_os("CARGO_TARGET_DIR");
    base.map_or_else(|| root().join("target"), PathBuf::from).join("fuzz")
}

fn host() -> String {
    format!("{}-unknown-linux-gnu", std::env::consts::ARCH)
}

fn build(target: &Target, with_defect: bool) -> Result<(), String> {
    let mut flags = vec![
        "--cfg=fuzzing".to_owned(),
        "-Cpasses=sancov-module".to_owned(),
        "-Cllvm-args=-sanitizer-coverage-level=4".to_owned(),
        "-Cllvm-args=-sanitizer-coverage-inline-8bit-counters".to_owned(),
        "-Cllvm-args=-sanitizer-coverage-pc-table".to_owned(),
    ];
    if target.trace_compares {
        flags.push("-Cllvm-args=-sanitizer-coverage-trace-compares".to_owned());
    }
    if with_defect {
        flags.push(format!("--cfg=cairn_planted=\"{}\"", target.name));
    }
    let mut command = cargo();
    command
        .args(["build", "--release", "--locked", "--bin", target.name, "--manifest-path"])
        .arg(manifest())
        // An explicit target keeps the instrumentation out of build scripts and proc macros.
        .args(["--target", &host()])
        .env("CARGO_TARGET_DIR", target_dir())
        .env("CARGO_ENCODED_RUSTFLAGS", flags.join("\u{1f}"));
    run("build", &mut command)
}

/// `limit` is the flag that ends libFuzzer's run.
fn launch(target: &Target, with_defect: bool, limit: &str) -> Result<(), String> {
    let mut out = root().join("target/fuzz");
    let mut work_corpus = out.join("corpus").join(target.name);
    if with_defect {
        // Start from the seed corpus alone, so that the input count is meaningful.
        out = defect_dir(target);
        work_corpus = out.join("corpus");
        let _ = std::fs::remove_dir_all(&out);
    }
    std::fs::create_dir_all(&work_corpus)
        .map_err(|error| format!("cannot create {}: {error}", work_corpus.display()))?;
    let corpora = target.corpora.iter().map(|name| format!("tests/fuzz/corpus/{name}"));
    let corpora = corpora.filter(|corpus| root().join(corpus).is_dir());
    let program = target_dir().join(host()).join("release").join(target.name);
    let mut command = std::process::Command::new(program);
    command
        .current_dir(root())
        .arg(limit)
        .arg(format!("-rss_limit_mb={MEMORY_MIB_MAX}"))
        .arg(format!("-timeout={SECONDS_MAX}"))
        .arg(format!("-max_len={}", target.len_bytes_max))
        .arg(format!("-dict=tests/fuzz/dict/{}.dict", target.dictionary))
        .arg(format!("-artifact_prefix={}/{}-", out.display(), target.name))
        // Entropic scheduling takes a tenth of the `compiler` target's time without improving its coverage.
        .arg("-entropic=0")
        .arg("-print_final_stats=1")
        .arg(work_corpus)
        .args(corpora);
    run(target.name, &mut command)
}
