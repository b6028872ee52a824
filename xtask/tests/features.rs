//! `cargo test --workspace` reuses the build of `cargo run`; see `node/build-aids/features`.

use std::collections::{BTreeMap, BTreeSet};
use std::process::Command;

/// Macros and the header generator need different features of `syn`, and nothing large depends on both.
const COMPILED_TWICE: [&str; 1] = ["syn"];

/// The feature lists with which each package is compiled. Build scripts can add a second one.
fn features(selection: &[&str]) -> BTreeMap<String, BTreeSet<String>> {
    let mut tree = Command::new(env!("CARGO"));
    tree.args(["tree", "--locked", "--prefix=none", "--format={p}|{f}|"]).args(selection);
    let output = tree.output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let mut packages = BTreeMap::<_, BTreeSet<_>>::new();
    for line in String::from_utf8(output.stdout).unwrap().lines() {
        if let [package, features, _] = line.split('|').collect::<Vec<_>>()[..] {
            packages.entry(package.to_owned()).or_default().insert(features.to_owned());
        }
    }
    packages
}

#[test]
fn tests_and_binary_select_same_features() {
    let binary = features(&["--package=cairn", "--edges=normal,build"]);
    let tests = features(&["--workspace"]);
    assert!(binary.len() > 100, "{binary:?}");
    let differences: Vec<_> = binary
        .iter()
        .filter(|(package, own)| {
            let may_repeat = package.split(' ').any(|word| COMPILED_TWICE.contains(&word));
            !own.is_subset(&tests[*package]) || (tests[*package].len() > own.len() && !may_repeat)
        })
        .map(|(package, own)| format!("{package}: binary {own:?}, tests {:?}", tests[package]))
        .collect();
    assert!(
        differences.is_empty(),
        "these would be compiled again; add their features to node/build-aids/features/Cargo.toml:\n{}",
        differences.join("\n")
    );
}

/// The build script of `examples/embedded` links the rule compiler.
#[test]
fn build_scripts_reuse_the_rule_compiler() {
    let workspace = features(&["--workspace"]);
    let compiler = features(&["--package=cairn-build", "--edges=normal,no-proc-macro"]);
    assert!(compiler.len() > 20, "{compiler:?}");
    for package in compiler.keys() {
        let lists = &workspace[package];
        assert_eq!(
            lists.len(),
            1,
            "align {package} in node/build-aids/features/Cargo.toml: {lists:#?}"
        );
    }
}
