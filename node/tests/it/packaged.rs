//! Only the public crates can be published, and their archives contain every file that they are built from.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use cairn_harness::artifacts;
use cairn_harness::blocking::Cli;

/// `cairn-template` is internal, but `cairn-sources` depends on it.
const PUBLIC: [&str; 7] = [
    "cairn-build",
    "cairn-bundle",
    "cairn-merkle",
    "cairn-ruleset",
    "cairn-sdk",
    "cairn-sources",
    "cairn-template",
];

/// Returns the source files of the public libraries, from the compiler's dep-info (`.d`) files.
fn build_inputs() -> BTreeSet<PathBuf> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap();
    let mut files = BTreeSet::new();
    let outputs = PUBLIC.iter().flat_map(|package| artifacts::of_package(package).unwrap());
    for dep_file in outputs.filter(|file| file.extension().is_some_and(|end| end == "d")) {
        // "OUTPUT: FILE FILE", then a line for each other output and each file.
        let text = fs::read_to_string(&dep_file).unwrap().replace("\\ ", "\0");
        // Only library builds count: unit tests and lints read extra files that need not be packaged.
        if !text.contains(".rlib: ") || text.contains("/clippy.toml") {
            continue;
        }
        let (_, inputs) = text.lines().next().unwrap().split_once(": ").unwrap();
        files.extend(inputs.split(' ').map(|file| root.join(file.replace('\0', " "))));
    }
    // Stale dep-info files may list deleted sources.
    let generated = artifacts::profile_dir().unwrap();
    files.retain(|file| !file.starts_with(&generated) && file.exists());
    files
}

/// A published `cairn` would lose the workspace's `[patch]`, and fail to build without `protoc`.
#[test]
fn only_the_public_crates_are_publishable() {
    let metadata = Cli::new(env!("CARGO")).run("metadata --no-deps --format-version 1").ok().json();
    let packages = metadata["packages"].as_array().unwrap().iter();
    let publishable = packages.filter(|package| package["publish"].is_null());
    let names: BTreeSet<&str> =
        publishable.filter_map(|package| package["name"].as_str()).collect();
    assert_eq!(names, BTreeSet::from(PUBLIC));
}

#[test]
#[ignore = "needs tar"]
fn crate_archives_contain_every_build_input() {
    let target = tempfile::tempdir().unwrap();
    let package =
        Cli::new(env!("CARGO")).dir("..").args("package --no-verify --allow-dirty --offline");
    let packages = PUBLIC.map(|name| format!("--package={name}"));
    let stderr = package.arg("--target-dir").arg(target.path()).stderr(0, &packages);

    let mut packaged = BTreeSet::new();
    // "Packaging NAME vVERSION (FOLDER)"
    for line in stderr.lines().filter_map(|line| line.trim().strip_prefix("Packaging ")) {
        let (name, folder) = line.trim_end_matches(')').split_once(" (").unwrap();
        let name = name.replace(" v", "-");
        let archive = target.path().join("package").join(format!("{name}.crate"));
        let listed = Cli::new("tar").arg("-tzf").ok(&[archive]);
        let files = listed.lines().map(|file| &file[name.len() + 1..]);
        packaged.extend(files.map(|file| Path::new(folder).join(file)));
    }
    let built_from = build_inputs();
    assert!(built_from.iter().any(|file| file.ends_with("errors/C0412.md")), "{built_from:?}");
    // A directory counts as packaged if any file under it is.
    let is_packaged = |file: &&PathBuf| packaged.iter().any(|one| one.starts_with(file));
    let missing: Vec<&PathBuf> = built_from.iter().filter(|file| !is_packaged(file)).collect();
    assert!(missing.is_empty(), "in no archive: {missing:#?}");
}
