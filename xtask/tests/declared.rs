//! Every file of integration tests is part of a test binary.

use std::fs;
use std::path::{Path, PathBuf};

/// Folders named `it` below `folder`, which hold the integration tests of one package each.
fn integration(folder: &Path, found: &mut Vec<PathBuf>) {
    for entry in fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()) {
        let name = entry.file_name().unwrap().to_string_lossy().into_owned();
        if !entry.is_dir() || name == "target" || name == "node_modules" || name.starts_with('.') {
            continue;
        }
        if entry.join("main.rs").is_file() && entry.ends_with("tests/it") {
            found.push(entry);
        } else {
            integration(&entry, found);
        }
    }
}

/// Files below `folder` that `parent` does not declare, and nor does a `mod.rs` on the way.
fn forgotten(folder: &Path, parent: &str, found: &mut Vec<PathBuf>) {
    let parent = fs::read_to_string(folder.join(parent)).unwrap();
    for entry in fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()) {
        let module = entry.join("mod.rs").is_file();
        let name = entry.file_stem().unwrap().to_string_lossy().into_owned();
        let file = entry.extension().is_some_and(|ending| ending == "rs");
        if !module && (!file || name == "main" || name == "mod") {
            continue;
        }
        if !parent.lines().any(|line| line.ends_with(&format!("mod {name};"))) {
            found.push(entry);
        } else if module {
            forgotten(&entry, "mod.rs", found);
        }
    }
}

/// Nothing else tells: a file that no `mod` names is not compiled, and its tests never run.
#[test]
fn every_file_of_integration_tests_is_declared() {
    let (mut folders, mut found) = (Vec::new(), Vec::new());
    integration(Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap(), &mut folders);
    assert!(folders.len() >= 8, "{folders:?}");
    folders.iter().for_each(|folder| forgotten(folder, "main.rs", &mut found));
    assert!(found.is_empty(), "no `mod` names these files: {found:#?}");
}
