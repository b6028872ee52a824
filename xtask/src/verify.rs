//! `verify`: format, lints, tests and the documentation. Also runs the long tests for `nightly`.

use std::path::PathBuf;
use std::process::Command;
use std::time::Instant;

use crate::ignored::{self, Class};
use crate::programs::{self, is_root, require_root};
use crate::released::{BEFORE_0_6, BEFORE_0_7, OLDEST, PREVIOUS};
use crate::step::{cargo, output, root, run};
use crate::tools::{self, Programs};
use crate::{kube, lint, workspace};

/// The set of tests that `verify` runs.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Mode {
    /// All tests except those of `nightly`.
    Default,
    /// The tests of [`Mode::Default`] that `cargo test` skips, since CI has already run that command. It
    /// builds no rustdoc.
    Ci,
}

/// The tests that [`simulation`] runs instead of nextest.
const SIMULATION: &str = "binary_id(cairn-chaos::it)";
/// Cases of each `proptest!` in `nightly`, in place of its own number.
const PROPERTY_CASES: &str = "1024";

/// Runs every check. The lints come first, and the other builds use the CPU while tests on real processes wait.
pub(crate) fn verify(mode: Mode) -> Result<(), String> {
    if mode == Mode::Ci {
        require_root("the tests of `verify --ci`")?;
    }
    let mut skipped = ignored::tests(&root())?;
    skipped.retain(|test| match test.class {
        Class::Verify => false,
        Class::Root => !is_root(),
        Class::Pods => !is_root() || !kube::has_cgroup_v1(),
        Class::Long | Class::Cross | Class::Writes => true,
    });
    let skips_pods = skipped.iter().any(|test| test.class == Class::Pods);
    if skips_pods && std::env::var_os("GITHUB_ACTIONS").is_some() {
        println!("::warning::The test on real pods did not run: this runner lacks cgroup v1.");
    }
    let programs = lint_while_fetching()?;
    lint::scripts()?;

    let (in_nextest, in_libtest) =
        if mode == Mode::Ci { ("only", "--ignored") } else { ("all", "--include-ignored") };
    let filter = format!("all() - ({}) - {SIMULATION}", ignored::filter(&skipped));
    let mut tests = tools::nextest(tools::node_folder()?)?;
    tests.envs(programs).args(["--run-ignored", in_nextest, "-E", &filter]);
    let mut sweeps = vec![in_libtest];
    sweeps.extend(skipped.iter().flat_map(|test| ["--skip", &test.name]));
    std::thread::scope(|threads| {
        let background = threads.spawn(|| {
            lower_priority()?;
            simulation(&sweeps)?;
            if mode == Mode::Ci { Ok(()) } else { documentation() }
        });
        run("tests", &mut tests).and(background.join().map_err(|_| "a thread panicked".to_owned())?)
    })?;
    if mode != Mode::Ci {
        run("documentation examples", cargo().args(["test", "--workspace", "--locked", "--doc"]))?;
    }

    eprintln!("\nverify: passed; simulated {:.0} virtual node-hours", simulated_hours());
    for (class, heading) in [
        (Class::Root, "NOT run, because they need root:"),
        (Class::Pods, "NOT run, because this machine cannot run pods:"),
        (Class::Long, "Left to `cargo xtask nightly tests`:"),
        (Class::Cross, "Left to `cargo xtask nightly cross`:"),
    ] {
        let mut tests = skipped.iter().filter(|test| test.class == class).peekable();
        if tests.peek().is_some() {
            eprintln!("{heading}");
        }
        tests.for_each(|test| eprintln!("  {} ({})", test.name, test.reason));
    }
    Ok(())
}

/// Runs the long tests, and the default tests with more cases for each property.
pub(crate) fn long_tests() -> Result<(), String> {
    require_root("the long tests")?;
    let mut long = ignored::tests(&root())?;
    long.retain(|test| test.class == Class::Long);
    let mut programs = fetch()?;
    for release in [BEFORE_0_6, BEFORE_0_7, OLDEST] {
        programs.push((release.variable, release.binary()?));
    }
    let filter = format!("({}) - {SIMULATION}", ignored::filter(&long));
    let mut tests = tools::nextest(tools::node_folder()?)?;
    let tested =
        run("long tests", tests.envs(programs).args(["--run-ignored=only", "-E", &filter]));
    let names = long.iter().map(|test| test.name.as_str());
    let simulated = simulation(&Vec::from_iter(["--ignored"].into_iter().chain(names)));
    let properties = run("properties", tools::nextest(None)?.env("PROPTEST_CASES", PROPERTY_CASES));
    tested.and(simulated).and(properties)
}

/// Fetches the programs of the tests, and the previous release.
fn fetch() -> Result<Programs, String> {
    let mut programs = programs::fetch()?;
    programs.push((PREVIOUS.variable, PREVIOUS.binary()?));
    Ok(programs)
}

/// On a new machine, fetching takes a minute or two and mostly waits for the network.
fn lint_while_fetching() -> Result<Programs, String> {
    std::thread::scope(|threads| {
        let fetching = threads.spawn(|| {
            let started = Instant::now();
            let programs = fetch()?;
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
fn simulation(selection: &[&str]) -> Result<(), String> {
    // Remove records of tests that may no longer exist.
    let _ = std::fs::remove_dir_all(simulated_dir());
    let mut sweeps = cargo();
    sweeps.args(["test", "--locked"]);
    sweeps.args(["--profile=sim", "--package=cairn-chaos", "--test=it", "--"]);
    run("simulation", sweeps.args(selection))
}

pub(crate) fn documentation() -> Result<(), String> {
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
