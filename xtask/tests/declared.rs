//! Every file of integration tests is part of a test binary.

use std::fs;
use std::path::{Path, PathBuf};

/// Collects the `tests/it` folders below `folder`. Each holds one package's integration tests.
fn find_test_folders(folder: &Path, found: &mut Vec<PathBuf>) {
    for entry in fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()) {
        let name = entry.file_name().unwrap().to_string_lossy().into_owned();
        if !entry.is_dir() || name == "target" || name == "node_modules" || name.starts_with('.') {
            continue;
        }
        if entry.join("main.rs").is_file() && entry.ends_with("tests/it") {
            found.push(entry);
        } else {
            find_test_folders(&entry, found);
        }
    }
}

/// Collects the files below `folder` that neither `parent` nor a nested `mod.rs` declares.
fn find_undeclared(folder: &Path, parent: &str, found: &mut Vec<PathBuf>) {
    let parent = fs::read_to_string(folder.join(parent)).unwrap();
    for entry in fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()) {
        let module = entry.join("mod.rs").is_file();
        let name = entry.file_stem().unwrap().to_string_lossy().into_owned();
        let file = entry.extension().is_some_and(|extension| extension == "rs");
        if !module && (!file || name == "main" || name == "mod") {
            continue;
        }
        if !parent.lines().any(|line| line.ends_with(&format!("mod {name};"))) {
            found.push(entry);
        } else if module {
            find_undeclared(&entry, "mod.rs", found);
        }
    }
}

/// A file without a `mod` declaration is not compiled, so its tests silently never run.
#[test]
fn every_integration_test_file_is_declared() {
    let (mut folders, mut found) = (Vec::new(), Vec::new());
    find_test_folders(Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap(), &mut folders);
    assert!(folders.len() >= 8, "{folders:?}");
    folders.iter().for_each(|folder| find_undeclared(folder, "main.rs", &mut found));
    assert!(found.is_empty(), "no `mod` names these files: {found:#?}");
}
