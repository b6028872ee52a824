//! `check`: format, lints and tests of the crates that changed. It also names the parts of `verify` to run next.
//!
//! Clippy and the test build always get `--workspace`. With `--package`, cargo would resolve other
//! features for the dependencies and compile them a second time. This way it recompiles only the
//! changed crates and their dependents, and a filter selects the tests.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use crate::ignored::{self, Test};
use crate::part::Part;
use crate::step::{cargo, root, run};
use crate::workspace::{self, Crate};
use crate::{changes, lint, nextest};

/// Files and directories in the workspace root that apply to every crate.
const SHARED_FILES: [&str; 6] =
    ["Cargo.toml", "Cargo.lock", ".cargo", ".config", "clippy.toml", "rustfmt.toml"];

const SIMULATION: &str = "cairn-chaos";

/// Checks the crates that changed since `revision`, or those of [`changes::latest`].
pub(crate) fn check(revision: Option<&str>) -> Result<(), String> {
    let changes = match revision {
        Some(revision) => changes::since(&root(), revision)?,
        None => changes::latest(&root())?,
    };
    let crates = workspace::crates()?;
    let names = affected_crates(&crates, &changes.files);
    let parts = affected_parts(&names, &ignored::tests(&root())?, &changes.files);
    if names.is_empty() {
        eprintln!("check: no crate is affected by the {}", changes.scope);
    } else {
        let list = Vec::from_iter(names.iter().copied()).join(", ");
        eprintln!("check: the {} affect {list}", changes.scope);
        check_crates(&names)?;
        eprintln!("\ncheck: passed for {list}");
    }
    if !parts.is_empty() {
        eprintln!("check: next, run `cargo xtask verify {}`", parts.join(" "));
    }
    Ok(())
}

fn check_crates(names: &BTreeSet<&str>) -> Result<(), String> {
    let packages = names.iter().flat_map(|name| ["--package", name]);
    run("format", cargo().args(["fmt", "--check"]).args(packages))?;
    lint::clippy()?;
    let filter: Vec<String> = names.iter().map(|name| format!("package(={name})")).collect();
    let mut tests = nextest::command(None)?;
    tests.args(["--no-tests=warn", "-E", &filter.join(" | ")]);
    nextest::run("tests", &mut tests, &mut Vec::new())
}

fn is_shared(file: &Path) -> bool {
    SHARED_FILES.iter().any(|shared| file.starts_with(shared))
}

/// Returns the crates that contain the files, and the simulation if it runs one of them.
fn affected_crates<'a>(crates: &'a [Crate], files: &BTreeSet<PathBuf>) -> BTreeSet<&'a str> {
    if files.iter().any(|file| is_shared(file)) {
        return crates.iter().map(|member| member.name.as_str()).collect();
    }
    let owner = |file: &PathBuf| {
        // Crates nest: the innermost one owns the file.
        let owners = crates.iter().filter(|member| file.starts_with(&member.directory));
        owners.max_by_key(|member| member.directory.components().count())
    };
    let mut names = BTreeSet::from_iter(files.iter().filter_map(owner).map(|owner| &*owner.name));
    if names.iter().any(|name| workspace::includes(crates, SIMULATION, name)) {
        names.insert(SIMULATION);
    }
    names
}

/// Returns the names of the parts that cover a changed file, or have a test in one.
fn affected_parts(
    crates: &BTreeSet<&str>,
    tests: &[Test],
    files: &BTreeSet<PathBuf>,
) -> Vec<String> {
    let is_affected = |part: &Part| {
        files.iter().any(|file| is_shared(file) || part.covers(file))
            || tests.iter().any(|test| files.contains(&test.file) && Part::of(test) == *part)
            || (*part == Part::Sim && crates.contains(SIMULATION))
    };
    Part::ALL.into_iter().filter(is_affected).map(Part::name).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(files: &[&str], names: &[&str]) {
        let crates =
            [("cairn", "node"), ("core", "node/cores/core"), ("sdk", "sdk")].map(|(name, at)| {
                Crate { name: name.to_owned(), directory: at.into(), ..Crate::default() }
            });
        let files = files.iter().map(PathBuf::from).collect();
        assert_eq!(Vec::from_iter(affected_crates(&crates, &files)), names);
    }

    #[test]
    fn a_file_belongs_to_the_innermost_crate() {
        check(&["node/cores/core/src/lib.rs"], &["core"]);
        check(&["node/cores/core.rs", "sdk/Cargo.toml"], &["cairn", "sdk"]);
        check(&["docs/games.md", "nodes/a.rs", "tests/fuzz/Cargo.toml"], &[]);
    }

    #[test]
    fn a_change_names_its_parts_and_a_core_also_runs_the_simulation() {
        let crates = workspace::crates().unwrap();
        let tests = ignored::tests(&root()).unwrap();
        for (file, expected) in [
            ("node/cores/games/src/lib.rs", "sim fleet languages chaos rustdoc"),
            (
                "node/cores/control/src/rollout/gates/mod.rs",
                "sim fleet kubernetes upgrade chaos rustdoc",
            ),
            ("tests/tests/it/files/nginx.rs", "fleet kubernetes rustdoc"),
            ("sdk/go/rules.go", "languages"),
            ("chaos/runner/src/run.rs", "chaos rustdoc"),
            ("Cargo.lock", "sim fleet languages kubernetes upgrade chaos rustdoc"),
        ] {
            let files = BTreeSet::from([file.into()]);
            let names = affected_crates(&crates, &files);
            let parts = affected_parts(&names, &tests, &files).join(" ");
            assert_eq!(parts, format!("lint default {expected}"), "{file}");
            assert_eq!(names.contains(SIMULATION), expected.contains("sim"), "{file}");
        }
    }

    #[test]
    fn shared_configuration_affects_every_crate() {
        for file in ["Cargo.toml", "Cargo.lock", ".cargo/config.toml"] {
            check(&[file], &["cairn", "core", "sdk"]);
        }
    }
}
