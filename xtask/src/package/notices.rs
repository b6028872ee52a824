//! The licence notices of the third-party code that a binary or a library contains.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use serde_json::Value;

use super::{list, read};
use crate::step::{cargo, text};
use crate::target::Target;
use crate::tools;

/// The name of the notices in every package.
pub(super) const FILE: &str = "THIRD-PARTY-NOTICES";

const PREAMBLE: &str = "\
Third-party software in Cairn

This file lists each component with its licence and the location of its unmodified source code.
The licence files of the components follow. A component that ships none is covered by the
standard text of its licence, and its copyright is held by its authors.

The Rust standard library
    MIT OR Apache-2.0
    https://github.com/rust-lang/rust
LLVM's compiler-rt and libunwind
    Apache-2.0 WITH LLVM-exception
    https://github.com/llvm/llvm-project
";

/// Collects the notices of every crate that `package` links on any of `targets`.
///
/// # Errors
/// If cargo fails, or a crate has neither a licence expression nor a licence file.
pub(super) fn collect(package: &str, targets: &[Target]) -> Result<String, String> {
    let mut notices = PREAMBLE.to_owned();
    // Most crates share their text with others, so each text appears once.
    let mut users: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    let mut add = |name: &str, file: &Path| {
        let licence = String::from_utf8_lossy(&read(file)?).trim_end().replace('\r', "");
        users.entry(licence).or_default().insert(name.to_owned());
        Ok::<(), String>(())
    };
    for info in linked_crates(package, targets)? {
        let [name, version, manifest] =
            ["name", "version", "manifest_path"].map(|key| info[key].as_str().unwrap_or_default());
        let files = licence_files(&Path::new(manifest).with_file_name(""))?;
        let licence = info["license"].as_str().or(files.first().map(|_| "see its licence file"));
        let licence = licence.ok_or_else(|| format!("{name} {version} declares no licence"))?;
        notices += &format!("{name} {version}\n    {licence}\n");
        notices += &format!("    https://crates.io/crates/{name}/{version}\n");
        for author in info["authors"].as_array().into_iter().flatten().filter_map(Value::as_str) {
            notices += &format!("    by {author}\n");
        }
        files.iter().try_for_each(|file| add(name, file))?;
    }
    if targets.contains(&Target::WINDOWS) {
        add("the MinGW-w64 runtime", &tools::zig()?.join("ziglang/lib/libc/mingw/COPYING"))?;
    }
    for (licence, names) in users {
        let (rule, names) = ("=".repeat(80), Vec::from_iter(names).join(", "));
        notices += &format!("\n{rule}\nApplies to {names}\n{rule}\n\n{licence}\n");
    }
    Ok(notices)
}

/// The metadata of the third-party crates that `package` links. `cargo metadata` alone would resolve
/// the features of the whole workspace, tests included.
fn linked_crates(package: &str, targets: &[Target]) -> Result<Vec<Value>, String> {
    let each = |flag| targets.iter().flat_map(move |target| [flag, target.triple]);
    let mut tree = cargo();
    tree.args(["tree", "--locked", "--edges", "normal,no-proc-macro", "--prefix", "none"]);
    let tree = text(tree.args(["--package", package]).args(each("--target")))?;
    let linked: BTreeSet<(&str, &str)> =
        tree.lines().filter_map(|line| line.split_once(" v")).collect();

    let mut metadata = cargo();
    metadata.args(["metadata", "--locked", "--format-version", "1"]);
    let metadata: Value = serde_json::from_str(&text(metadata.args(each("--filter-platform")))?)
        .map_err(|error| format!("cannot parse `cargo metadata`: {error}"))?;
    let crates = metadata["packages"].as_array().ok_or("`cargo metadata` lists no packages")?;
    let is_linked = |info: &&Value| {
        let id = info["name"].as_str().zip(info["version"].as_str());
        !info["source"].is_null() && id.is_some_and(|id| linked.contains(&id))
    };
    Ok(crates.iter().filter(is_linked).cloned().collect())
}

/// Searches subdirectories too, because vendored code keeps its licence there.
fn licence_files(directory: &Path) -> Result<Vec<PathBuf>, String> {
    const NAMES: [&str; 5] = ["licen", "unlicen", "copying", "copyright", "notice"];
    let is_licence = |path: &Path| {
        let name = path.file_name().unwrap_or_default().to_string_lossy().to_lowercase();
        NAMES.iter().any(|start| name.starts_with(start)) && !name.ends_with(".rs")
    };
    let mut files = Vec::new();
    for path in list(directory)? {
        if path.is_dir() {
            files.extend(licence_files(&path)?);
        } else if is_licence(&path) || is_licence(directory) {
            files.push(path);
        }
    }
    Ok(files)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn notices_cover_exactly_what_is_linked() {
        let [binary, library] =
            ["cairn", "cairn-c"].map(|name| collect(name, &[Target::HOST]).unwrap());
        for (text, in_binary, in_library) in [
            ("/crates/wasmtime/", true, true),
            ("/crates/foca/", true, false),
            ("Mozilla Public License", true, false),
            // Vendored by ring, in a subdirectory.
            ("fiat-crypto", true, false),
            ("/crates/proptest/", false, false),
            ("/crates/cairn", false, false),
        ] {
            let found = (binary.contains(text), library.contains(text));
            assert_eq!(found, (in_binary, in_library), "{text}");
        }
    }
}
