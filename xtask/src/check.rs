//! `check`: format, lints and tests of the crates that changed.
//!
//! Clippy and the test build always get `--workspace`. With `--package`, cargo would resolve other
//! features for the dependencies and compile them a second time. This way it recompiles only the
//! changed crates and their dependents, and a filter selects the tests.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use crate::step::{cargo, root, run};
use crate::workspace::{self, Crate};
use crate::{changes, lint, tools};

/// Files and directories in the workspace root that apply to every crate.
const SHARED_FILES: [&str; 6] =
    ["Cargo.toml", "Cargo.lock", ".cargo", ".config", "clippy.toml", "rustfmt.toml"];

/// Checks the crates that changed since `revision`, or those of [`changes::latest`].
pub(crate) fn check(revision: Option<&str>) -> Result<(), String> {
    let changes = match revision {
        Some(revision) => changes::since(&root(), revision)?,
        None => changes::latest(&root())?,
    };
    let crates = workspace::crates()?;
    let Affected { names, unowned } = affected(&crates, &changes.files);
    if let Some(first) = unowned.first() {
        eprintln!(
            "check: no crate contains {} of the changed files, such as {}; \
             `cargo xtask verify` tests them",
            unowned.len(),
            first.display()
        );
    }
    if names.is_empty() {
        eprintln!("check: no crate is affected by the {}", changes.scope);
        return Ok(());
    }
    let list = Vec::from_iter(names.iter().copied()).join(", ");
    eprintln!("check: the {} affect {list}", changes.scope);

    let packages = names.iter().flat_map(|name| ["--package", name]);
    run("format", cargo().args(["fmt", "--check"]).args(packages))?;
    lint::clippy()?;
    let filter: Vec<String> = names.iter().map(|name| format!("package(={name})")).collect();
    let mut tests = tools::nextest(None)?;
    run("tests", tests.args(["--no-tests=warn", "-E", &filter.join(" | ")]))?;
    eprintln!("\ncheck: passed for {list}");
    Ok(())
}

struct Affected<'a> {
    /// The crates to check.
    names: BTreeSet<&'a str>,
    /// Changed files that belong to no crate.
    unowned: Vec<&'a Path>,
}

fn affected<'a>(crates: &'a [Crate], files: &'a BTreeSet<PathBuf>) -> Affected<'a> {
    let mut affected = Affected { names: BTreeSet::new(), unowned: Vec::new() };
    for file in files {
        // Crates nest: the innermost one owns the file.
        let owners = crates.iter().filter(|member| file.starts_with(&member.directory));
        match owners.max_by_key(|member| member.directory.components().count()) {
            Some(owner) => affected.names.extend([owner.name.as_str()]),
            None if SHARED_FILES.iter().any(|shared| file.starts_with(shared)) => {
                affected.names.extend(crates.iter().map(|member| member.name.as_str()));
            }
            None => affected.unowned.push(file),
        }
    }
    affected
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(files: &[&str], names: &[&str], outside_count: usize) {
        let crates =
            [("cairn", "node"), ("core", "node/core"), ("sdk", "sdk")].map(|(name, at)| Crate {
                name: name.to_owned(),
                directory: at.into(),
                ..Crate::default()
            });
        let files = files.iter().map(PathBuf::from).collect();
        let affected = affected(&crates, &files);
        assert_eq!(Vec::from_iter(affected.names), names);
        assert_eq!(affected.unowned.len(), outside_count);
    }

    #[test]
    fn a_file_belongs_to_the_innermost_crate() {
        check(&["node/core/src/lib.rs"], &["core"], 0);
        check(&["node/core.rs", "sdk/Cargo.toml"], &["cairn", "sdk"], 0);
        check(&["docs/games.md", "nodes/a.rs", "tests/fuzz/Cargo.toml"], &[], 3);
    }

    #[test]
    fn shared_configuration_affects_every_crate() {
        for file in ["Cargo.toml", "Cargo.lock", ".cargo/config.toml"] {
            check(&[file], &["cairn", "core", "sdk"], 0);
        }
    }
}
