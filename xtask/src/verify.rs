//! `verify`: format, lints, tests and the documentation, in named parts. Also runs the long tests for `nightly`.

use std::path::PathBuf;
use std::process::Command;

use crate::ignored::{self, Class, Test};
use crate::part::{OPTIMISED, Part, Suite};
use crate::programs::{self, is_root, require_root};
use crate::released::PREVIOUS;
use crate::step::{all_passed, cargo, output, root, run};
use crate::timing::{self, Cost, TestRun};
use crate::tools::{self, Programs};
use crate::{book, kube, lint, nextest, script_lints, workspace};

pub(crate) const USAGE: &str = "\
Usage: cargo xtask verify [PART]...
       cargo xtask verify --ci

  --ci  every part except default, sim and rustdoc, for use after `cargo test --workspace`; needs root

Parts (default: all):
  lint        format, lock files, clippy, the linters of the other languages, and the book
  default     the tests of `cargo test --workspace`
  sim         the simulation's sweeps, and the slow tests of gossip and the bridge, optimised
  fleet       every ignored test that no other part has: etcd, packages, real servers
  languages   the SDKs, generated code, editors and the console in a browser
  kubernetes  the charts and the bridge
  upgrade     to and from the previous release
  chaos       small chaos scenarios; needs root
  rustdoc     the documentation of every crate, without warnings

`cargo xtask check` names the parts that a change affects. Only a failure of lint stops the others.
";

/// Cases of each `proptest!` in `nightly`, in place of its own number.
const PROPERTY_CASES: &str = "1024";
/// Tests that start servers have no properties, so `nightly` would only repeat what CI ran.
const WITHOUT_SERVERS: &str = "all() - package(=cairn-tests) - test(/^servers::/)";

/// The result of one part.
struct Outcome {
    part: Part,
    result: Result<(), String>,
    cost: Cost,
    /// The tests that nextest ran.
    runs: Vec<TestRun>,
}

impl Outcome {
    fn of(part: Part, work: impl FnOnce(&mut Vec<TestRun>) -> Result<(), String>) -> Outcome {
        let mut runs = Vec::new();
        let (result, cost) = Cost::measure(|| work(&mut runs));
        Outcome { part, result, cost, runs }
    }
}

/// Runs the named parts, or all. The lints come first, and the simulation uses the CPU while tests on real
/// processes wait.
pub(crate) fn verify(args: &[String]) -> Result<(), String> {
    let mut parts = parse(args)?;
    if args == ["--ci"] {
        require_root("the tests of `verify --ci`")?;
    }
    let tests = ignored::tests(&root())?;
    let skipped = tests.iter().filter(|test| !can_run(test) && parts.contains(&Part::of(test)));
    let skipped = Vec::from_iter(skipped);
    if args.is_empty() && !is_root() {
        // Its tests are listed as not run.
        parts.retain(|part| *part != Part::Chaos);
    } else if parts.contains(&Part::Chaos) {
        require_root("the tests of the part `chaos`")?;
    }
    let mut outcomes = Vec::new();
    let programs = lint_while_fetching(&parts, &mut outcomes)?;
    let joined = std::thread::scope(|threads| {
        let background = threads.spawn(|| {
            parts.contains(&Part::Sim).then(|| Outcome::of(Part::Sim, |_| sweeps(&skipped)))
        });
        if parts.contains(&Part::Default) {
            outcomes.push(Outcome::of(Part::Default, default_tests));
        }
        outcomes.extend(system_tests(&parts, &tests, programs));
        // Last, because it holds Cargo's lock, which the tests that build packages need.
        if parts.contains(&Part::Rustdoc) {
            outcomes.push(Outcome::of(Part::Rustdoc, |_| documentation()));
        }
        background.join()
    });
    outcomes.extend(joined.map_err(|_| "a thread panicked")?);
    outcomes.sort_by_key(|outcome| outcome.part);
    print_skipped(&skipped);
    if args == ["--ci"] {
        let is_sweep = |test: &&Test| Part::of(test) == Part::Sim && can_run(test);
        let count = tests.iter().filter(is_sweep).count();
        eprintln!(
            "\nLeft to `cargo xtask verify sim`: {count} sweeps that need an optimised build."
        );
    }
    summarize(&outcomes)
}

fn parse(args: &[String]) -> Result<Vec<Part>, String> {
    let mut parts = Part::ALL.to_vec();
    if args == ["--ci"] {
        parts.retain(|part| !matches!(part, Part::Default | Part::Sim | Part::Rustdoc));
    } else if let Some(arg) = args.iter().find(|arg| !Part::ALL.map(Part::name).contains(arg)) {
        return Err(format!("`{arg}` is not a part of verify\n\n{USAGE}"));
    } else if !args.is_empty() {
        parts.retain(|part| args.contains(&part.name()));
    }
    Ok(parts)
}

/// Whether `verify` runs this test on this machine.
fn can_run(test: &Test) -> bool {
    match test.class {
        Class::Verify => true,
        Class::Root => is_root(),
        Class::Long | Class::Pods | Class::Cross | Class::Writes => false,
    }
}

/// On a new machine, fetching takes a minute or two and mostly waits for the network.
fn lint_while_fetching(parts: &[Part], outcomes: &mut Vec<Outcome>) -> Result<Programs, String> {
    if !parts.contains(&Part::Lint) {
        return fetch(parts);
    }
    let (programs, cost) = Cost::measure(|| {
        lint::format(&["--check"])?;
        lint::lock_files()?;
        // These fetch tools too, and two downloads must not share a directory.
        script_lints::check()?;
        book::build(None)?;
        std::thread::scope(|threads| {
            let fetching = threads.spawn(|| fetch(parts));
            lint::clippy()?;
            fetching.join().map_err(|_| "the thread that fetches programs panicked".to_owned())?
        })
    });
    let programs = programs?;
    outcomes.push(Outcome { part: Part::Lint, result: Ok(()), cost, runs: Vec::new() });
    Ok(programs)
}

fn fetch(parts: &[Part]) -> Result<Programs, String> {
    let mut programs = programs::fetch(parts)?;
    if parts.contains(&Part::Upgrade) {
        programs.push((PREVIOUS.variable, PREVIOUS.binary()?));
    }
    Ok(programs)
}

/// They have no deadlines, so they run at the lowest priority.
fn sweeps(skipped: &[&Test]) -> Result<(), String> {
    lower_priority()?;
    let skipped = skipped.iter().filter(|test| Part::of(test) == Part::Sim);
    let mut selection = vec!["--ignored"];
    selection.extend(skipped.flat_map(|test| ["--skip", &test.name]));
    simulation(&selection)
}

fn default_tests(runs: &mut Vec<TestRun>) -> Result<(), String> {
    let tested = nextest::run("default tests", &mut nextest::command(None)?, runs);
    let examples = ["test", "--workspace", "--locked", "--doc"];
    tested.and(run("documentation examples", cargo().args(examples)))
}

/// Runs the parts of [`Part::SYSTEM`] among `parts` together, so that no part's last test runs alone.
fn system_tests(parts: &[Part], tests: &[Test], programs: Programs) -> Vec<Outcome> {
    let parts = Vec::from_iter(Part::SYSTEM.into_iter().filter(|part| parts.contains(part)));
    if parts.is_empty() {
        return Vec::new();
    }
    let all = Outcome::of(Part::Fleet, |runs| {
        let node = if parts.contains(&Part::Languages) { tools::node_folder()? } else { None };
        let mut command = nextest::command(node)?;
        command.envs(programs).args(["--run-ignored=only", "-E", &system_filter(&parts, tests)]);
        nextest::run("tests", &mut command, runs)
    });
    divide(all, &parts, tests)
}

/// Returns the tests that are selected by name. [`Part::Fleet`] is the rest, so it also has any test that the scan
/// of the sources misses.
fn named(tests: &[Test]) -> impl Iterator<Item = &Test> {
    tests.iter().filter(|test| !matches!(Part::of(test), Part::Fleet | Part::Sim))
}

fn system_filter(parts: &[Part], tests: &[Test]) -> String {
    let (wanted, others): (Vec<&Test>, Vec<&Test>) =
        named(tests).partition(|test| parts.contains(&Part::of(test)));
    let selected = match parts.contains(&Part::Fleet) {
        true => format!("all() - {}", ignored::filter(others)),
        false => ignored::filter(wanted),
    };
    let skipped = ignored::filter(tests.iter().filter(|test| !can_run(test)));
    format!("{selected} - {skipped} - {}", optimised_filter())
}

/// Returns a filter for the tests that [`simulation`] runs instead of nextest.
fn optimised_filter() -> String {
    let ids = OPTIMISED.map(|Suite { package, name, .. }| format!("binary_id({package}::{name})"));
    format!("({})", ids.join(" | "))
}

/// Divides the outcome of a shared run among its parts. A failure of no particular test fails them all.
fn divide(mut all: Outcome, parts: &[Part], tests: &[Test]) -> Vec<Outcome> {
    let part_of = |run: &TestRun| {
        let name = run.name.rsplit("::").next();
        named(tests).find(|test| name == Some(&test.name)).map_or(Part::Fleet, Part::of)
    };
    let is_failure_named = all.runs.iter().any(|run| !run.passed && parts.contains(&part_of(run)));
    let has_records = !all.runs.is_empty();
    let outcome = |&part: &Part| {
        let runs = Vec::from_iter(all.runs.extract_if(.., |run| part_of(run) == part));
        let is_unaffected =
            is_failure_named && !runs.is_empty() && runs.iter().all(|run| run.passed);
        let result = if is_unaffected { Ok(()) } else { all.result.clone() };
        let cost = if has_records { Cost::of_tests(&runs) } else { all.cost };
        Outcome { part, result, cost, runs }
    };
    parts.iter().map(outcome).collect()
}

fn print_skipped(skipped: &[&Test]) {
    for (class, heading) in [
        (Class::Long, "Left to `cargo xtask nightly tests`:"),
        (Class::Pods, "Left to `cargo xtask nightly tests` on a machine with cgroup v1:"),
        (Class::Cross, "Left to `cargo xtask nightly cross`:"),
        (Class::Root, "NOT run, because they need root:"),
    ] {
        let mut tests = skipped.iter().filter(|test| test.class == class).peekable();
        if tests.peek().is_some() {
            eprintln!("\n{heading}");
        }
        tests.for_each(|test| eprintln!("  {} ({})", test.name, test.reason));
    }
}

fn summarize(outcomes: &[Outcome]) -> Result<(), String> {
    timing::print_costliest(outcomes.iter().flat_map(|outcome| &outcome.runs));
    eprintln!("\nverify:");
    for Outcome { part, result, cost, runs } in outcomes {
        let verdict = if result.is_ok() { "passed" } else { "FAILED" };
        let covered = match runs.len() {
            _ if *part == Part::Sim => format!("  {:.0} virtual node-hours", simulated_hours()),
            0 => String::new(),
            count => format!("  {count} tests"),
        };
        eprintln!("  {verdict}  {:10} {cost}{covered}", part.name());
    }
    all_passed(outcomes.iter().map(|outcome| outcome.result.clone()))
}

/// Runs the long tests, and the default tests with more cases for each property.
pub(crate) fn long_tests() -> Result<(), String> {
    require_root("the long tests")?;
    let mut long = ignored::tests(&root())?;
    let runs_pods = kube::has_cgroup_v1();
    long.retain(|test| test.class == Class::Long || test.class == Class::Pods && runs_pods);
    if !runs_pods {
        // GitHub Actions shows a line with this prefix on the run's page.
        println!("::warning::The test on real pods does not run: this machine lacks cgroup v1.");
    }
    let mut programs = fetch(&Part::ALL)?;
    tools::grpc_go()?;
    programs.push(("CAIRN_ARGOCD", kube::argocd()?));
    let filter = format!("({}) - {}", ignored::filter(&long), optimised_filter());
    let mut tests = nextest::command(tools::node_folder()?)?;
    tests.envs(programs).args(["--run-ignored=only", "-E", &filter]);
    let mut properties = nextest::command(None)?;
    properties.env("PROPTEST_CASES", PROPERTY_CASES).args(["-E", WITHOUT_SERVERS]);
    let names = long.iter().map(|test| test.name.as_str());
    let sweeps = Vec::from_iter(["--ignored"].into_iter().chain(names));
    let mut runs = Vec::new();
    let results = std::thread::scope(|threads| {
        let background = threads.spawn(|| lower_priority().and_then(|()| simulation(&sweeps)));
        [
            nextest::run("long tests", &mut tests, &mut runs),
            nextest::run("properties", &mut properties, &mut runs),
            background.join().unwrap_or_else(|_| Err("a thread panicked".to_owned())),
        ]
    });
    timing::print_costliest(&runs);
    all_passed(results)
}

/// Gives this thread and its child processes the lowest priority. Only Linux has per-thread priorities.
fn lower_priority() -> Result<(), String> {
    let Ok(thread) = std::fs::read_link("/proc/thread-self") else { return Ok(()) };
    let set =
        |tool, flags: [&str; 3]| output(Command::new(tool).args(flags).args(thread.file_name()));
    // Yield even to the agents of chaos scenarios, which run at nice 19.
    set("chrt", ["--idle", "--pid", "0"]).or_else(|_| set("renice", ["-n", "19", "-p"])).map(drop)
}

/// Runs the tests of [`OPTIMISED`] with the protocol crates optimized, which pays off over hundreds of seeds.
fn simulation(selection: &[&str]) -> Result<(), String> {
    // Remove records of tests that may no longer exist.
    let _ = std::fs::remove_dir_all(simulated_dir());
    let mut sweeps = cargo();
    sweeps.args(["test", "--locked", "--profile=sim", "--no-fail-fast"]);
    for Suite { package, name, .. } in OPTIMISED {
        sweeps.args(["--package", package, "--test", name]);
    }
    run("simulation", sweeps.arg("--").args(selection))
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

#[cfg(test)]
mod tests {
    use super::*;

    fn ignored_tests() -> [Test; 4] {
        let test = |name: &str, reason: &str, class| Test {
            name: name.to_owned(),
            file: "a.rs".into(),
            reason: reason.to_owned(),
            class,
        };
        [
            test("etcd", "needs etcd", Class::Verify),
            test("go", "needs go", Class::Verify),
            test("helm", "needs helm", Class::Verify),
            test("month", "long: a month", Class::Long),
        ]
    }

    #[test]
    fn arguments_select_the_parts() {
        let parse_line =
            |line: &str| parse(&Vec::from_iter(line.split_whitespace().map(str::to_owned)));
        assert_eq!(parse_line(""), Ok(Part::ALL.to_vec()));
        assert_eq!(parse_line("chaos sim sim"), Ok(vec![Part::Sim, Part::Chaos]));
        assert_eq!(parse_line("--ci"), parse_line("lint fleet languages kubernetes upgrade chaos"));
        assert!(parse_line("sim helm").unwrap_err().starts_with("`helm` is not a part"));
        assert!(Part::ALL.iter().all(|part| USAGE.contains(&format!("\n  {} ", part.name()))));
    }

    #[test]
    fn fleet_is_everything_that_the_other_parts_leave() {
        for (parts, selected) in [
            (&Part::SYSTEM[..], "all() - none()"),
            (&[Part::Fleet], r"all() - test(/\b(go|helm)$/)"),
            (&[Part::Languages, Part::Kubernetes], r"test(/\b(go|helm)$/)"),
            (&[Part::Upgrade], "none()"),
        ] {
            let expected = format!(r"{selected} - test(/\b(month)$/) - {}", optimised_filter());
            assert_eq!(system_filter(parts, &ignored_tests()), expected);
        }
    }

    #[test]
    fn a_name_selects_tests_of_one_part_only() {
        let tests = ignored::tests(&root()).unwrap();
        for test in named(&tests) {
            let mut namesakes = tests.iter().filter(|other| other.name == test.name);
            assert!(namesakes.all(|other| Part::of(other) == Part::of(test)), "rename {test:?}");
        }
    }

    #[test]
    fn a_failed_run_fails_the_parts_of_its_failed_tests_or_else_all() {
        for (records, expected) in [
            (&[("a::etcd", true), ("a::go", false)][..], [true, false]),
            (&[("a::unknown", false), ("a::go", true)], [false, true]),
            (&[("a::etcd", false)], [false, false]),
            (&[("a::etcd", true), ("a::go", true)], [false, false]),
            (&[], [false, false]),
        ] {
            let all = Outcome::of(Part::Fleet, |runs| {
                for (name, passed) in records {
                    let line = format!(
                        r#"{{"name":"{name}","passed":{passed},"start":0,"end":1,"cpu":1}}"#
                    );
                    runs.push(TestRun::parse(&line).unwrap());
                }
                Err("failed".to_owned())
            });
            let outcomes = divide(all, &[Part::Fleet, Part::Languages], &ignored_tests());
            let passed = Vec::from_iter(outcomes.iter().map(|outcome| outcome.result.is_ok()));
            assert_eq!(passed, expected, "{records:?}");
        }
    }
}
