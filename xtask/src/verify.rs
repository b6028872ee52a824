//! `verify`: format, lints, every test and the documentation.

use std::path::PathBuf;
use std::process::Command;
use std::sync::mpsc;
use std::time::Instant;

use crate::ignored::{self, Class, Test};
use crate::programs::{self, is_root};
use crate::released::{OLDEST, PREVIOUS};
use crate::step::{cargo, output, root, run};
use crate::tools::{self, Programs};
use crate::{kube, lint, semver, toolchain, workspace};

/// The set of tests that `verify` runs.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Mode {
    /// All tests except the long tests.
    Default,
    /// All tests.
    Long,
    /// The tests of [`Mode::Default`] that `cargo test` skips, since CI has already run that command.
    Ci,
}

/// The tests that need the previous release.
const UPGRADES: &str = "(binary_id(cairn-tests::it) & test(/^upgrade::/))";

/// Runs every check. The lints come first, and the other builds use the CPU while tests on real processes wait.
pub(crate) fn verify(mode: Mode) -> Result<(), String> {
    if mode == Mode::Ci && !is_root() {
        return Err("`verify --ci` must run as root, because some tests need it".to_owned());
    }
    let mut skipped = ignored::tests(&root())?;
    skipped.retain(|test| match test.class {
        Class::Verify => false,
        Class::Root => !is_root(),
        Class::Pods => !is_root() || !kube::has_cgroup_v1(),
        Class::Long => mode != Mode::Long,
        Class::Cross | Class::Writes => true,
    });
    let mut programs = lint_while_fetching()?;
    lint::scripts()?;
    if mode == Mode::Long {
        lint::separate_workspaces()?;
        semver::check()?;
        programs.push((OLDEST.variable, OLDEST.binary()?));
    }

    let selected = ignored::all_except(skipped.iter());
    let run_ignored = if mode == Mode::Ci { "--run-ignored=only" } else { "--run-ignored=all" };
    let tests = |filter: String| {
        let mut tests = tools::nextest(tools::node_folder()?)?;
        tests.envs(programs.clone()).args([run_ignored, "-E", &filter]);
        Ok::<_, String>(tests)
    };
    let mut current = tests(format!("{selected} - binary_id(cairn-chaos::it) - {UPGRADES}"))?;
    let mut upgrades = tests(format!("({selected}) & {UPGRADES}"))?;
    std::thread::scope(|threads| {
        let ((built, previous), skipped) = (mpsc::channel(), &skipped);
        let background = threads.spawn(move || {
            lower_priority()?;
            built.send(PREVIOUS.binary()?).map_err(|error| error.to_string())?;
            simulation(skipped)?;
            toolchain::check_windows()?;
            documentation()
        });
        let tested = run("tests", &mut current);
        // If no binary arrives, joining the background thread reports the error.
        let upgraded = previous
            .recv()
            .map_or(Ok(()), |binary| run("upgrade tests", upgrades.env(PREVIOUS.variable, binary)));
        tested.and(upgraded).and(background.join().map_err(|_| "a thread panicked".to_owned())?)
    })?;
    if mode != Mode::Ci {
        run("documentation examples", cargo().args(["test", "--workspace", "--locked", "--doc"]))?;
    }

    eprintln!("\nverify: passed; simulated {:.0} virtual node-hours", simulated_hours());
    for (class, heading) in [
        (Class::Root, "NOT run, because they need root:"),
        (Class::Pods, "NOT run, because this machine cannot run pods:"),
        (Class::Long, "Left to `cargo xtask verify --long`:"),
        (Class::Cross, "Left to `cargo xtask cross`:"),
    ] {
        let mut tests = skipped.iter().filter(|test| test.class == class).peekable();
        if tests.peek().is_some() {
            eprintln!("{heading}");
        }
        tests.for_each(|test| eprintln!("  {} ({})", test.name, test.reason));
    }
    Ok(())
}

/// On a new machine, fetching takes a minute or two and mostly waits for the network.
fn lint_while_fetching() -> Result<Programs, String> {
    std::thread::scope(|threads| {
        let fetching = threads.spawn(|| {
            let started = Instant::now();
            let programs = programs::fetch()?;
            eprintln!("== programs: done in {:.1} s", started.elapsed().as_secs_f64());
            Ok(programs)
        });
        lint::format(&["--check"])?;
        lint::clippy()?;
        fetching.join().map_err(|_| "the thread that fetches programs panicked".to_owned())?
    })
}

/// Gives this thread and its child processes the lowest priority. Only Linux has per-thread priorities.
fn lower_priority() -> Result<(), String> {
    let Ok(thread) = std::fs::read_link("/proc/thread-self") else { return Ok(()) };
    let set =
        |tool, flags: [&str; 3]| output(Command::new(tool).args(flags).args(thread.file_name()));
    // Yield even to the agents of chaos scenarios, which run at nice 19.
    set("chrt", ["--idle", "--pid", "0"]).or_else(|_| set("renice", ["-n", "19", "-p"])).map(drop)
}

/// Runs the simulation tests with the protocol crates optimized, which pays off over hundreds of seeds.
fn simulation(skipped: &[Test]) -> Result<(), String> {
    // Remove records of tests that may no longer exist.
    let _ = std::fs::remove_dir_all(simulated_dir());
    let mut sweeps = cargo();
    sweeps.args(["test", "--locked"]);
    sweeps.args(["--profile=sim", "--package=cairn-chaos", "--test=it", "--", "--include-ignored"]);
    run("simulation", sweeps.args(skipped.iter().flat_map(|test| ["--skip", &test.name])))
}

fn documentation() -> Result<(), String> {
    let crates = workspace::crates()?;
    let mut doc = cargo();
    doc.args(["doc", "--workspace", "--locked", "--no-deps", "--document-private-items"]);
    // `--examples` enables the features of the dev-dependencies. Without them, much of what clippy
    // has compiled would be compiled again.
    doc.args(["--lib", "--examples"]);
    doc.args(workspace::documented_binaries(&crates).map(|binary| format!("--bin={binary}")));
    run("documentation", doc.env("RUSTDOCFLAGS", "-D warnings"))
}

/// Returns the directory that `chaos/tests/it/node_hours.rs` writes to.
fn simulated_dir() -> PathBuf {
    root().join("target/tmp/simulated")
}

fn simulated_hours() -> f64 {
    let files = std::fs::read_dir(simulated_dir()).into_iter().flatten().flatten();
    files.filter_map(|file| std::fs::read_to_string(file.path()).ok()?.parse::<f64>().ok()).sum()
}
