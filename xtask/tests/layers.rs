//! The layering that `ARCHITECTURE.md` describes.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::Value;

/// A replacement for a third-party crate, not a part of Cairn.
const STAND_IN: &str = "tonic-prost-build";

/// The pure crates, which every group may use. `/*` stands for a folder and everything below it.
const SHARED: [&str; 5] =
    ["merkle", "gossip", "ruleset/bundle", "ruleset/template", "node/cores/*"];

/// The folders below `node`, and what else their crates may depend on, also indirectly.
const GROUPS: [(&str, &[&str]); 4] = [
    ("cores", &[]),
    ("io", &["node/io/*", "sdk"]),
    (
        "clients",
        &[
            "node/clients/*",
            "node/build-aids/rolls",
            "node/io/outbound",
            "node/io/platform",
            "node/io/runtime",
            "node/io/store",
            "node/io/trust",
            "ruleset/*",
            "sdk",
        ],
    ),
    ("build-aids", &["ruleset", "sdk"]),
];

struct Member {
    directory: PathBuf,
    /// Excludes dev and build dependencies.
    dependencies: Vec<String>,
}

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap()
}

fn members() -> BTreeMap<String, Member> {
    let mut cargo = Command::new(env!("CARGO"));
    let output = cargo.args(["metadata", "--no-deps", "--format-version", "1"]).output().unwrap();
    let metadata: Value = serde_json::from_slice(&output.stdout).unwrap();
    let name = |package: &Value| package["name"].as_str().unwrap().to_owned();
    let packages = metadata["packages"].as_array().unwrap().iter().map(|package| {
        let manifest = Path::new(package["manifest_path"].as_str().unwrap());
        let dependencies = package["dependencies"].as_array().unwrap().iter();
        let dependencies = dependencies.filter(|one| one["kind"].is_null()).map(name).collect();
        (name(package), Member { directory: manifest.parent().unwrap().to_owned(), dependencies })
    });
    packages.collect()
}

fn transitive_dependencies(members: &BTreeMap<String, Member>, name: &str) -> BTreeSet<String> {
    let direct = members.get(name).into_iter().flat_map(|member| &member.dependencies);
    direct
        .flat_map(|one| transitive_dependencies(members, one).into_iter().chain([one.clone()]))
        .collect()
}

/// The path and text of each Rust file at or below `path`.
fn sources(path: &Path) -> Vec<(PathBuf, String)> {
    if path.is_dir() {
        fs::read_dir(path).unwrap().flat_map(|entry| sources(&entry.unwrap().path())).collect()
    } else if path.extension().is_some_and(|extension| extension == "rs") {
        vec![(path.to_owned(), fs::read_to_string(path).unwrap())]
    } else {
        Vec::new()
    }
}

/// Returns the folder below `node` that holds a crate, or `None` for the binary and for crates elsewhere.
fn group(member: &Member) -> Option<&str> {
    member.directory.parent()?.strip_prefix(root().join("node")).ok()?.to_str()
}

#[test]
fn every_crate_below_node_is_in_a_documented_group() {
    let members = members();
    let groups = BTreeSet::from_iter(members.values().filter_map(group));
    assert_eq!(groups, BTreeSet::from_iter(GROUPS.map(|(name, _)| name)));
    for group in groups {
        assert!(root().join("node").join(group).join("README.md").is_file(), "{group}");
    }
}

#[test]
fn a_crate_depends_only_on_what_its_group_allows() {
    let members = members();
    for (name, member) in &members {
        let Some((own, allowed)) = GROUPS.iter().find(|(name, _)| group(member) == Some(name))
        else {
            continue;
        };
        for used in transitive_dependencies(&members, name) {
            let Some(directory) = members.get(&used).map(|used| &used.directory) else {
                assert!(*own != "cores" || used != "tokio", "{name} is a core, but uses tokio");
                continue;
            };
            let matches = |pattern: &&str| match pattern.strip_suffix("/*") {
                Some(folder) => directory.starts_with(root().join(folder)),
                None => *directory == root().join(pattern),
            };
            let is_allowed = SHARED.iter().chain(*allowed).any(matches);
            assert!(is_allowed, "{name} depends on {used}; see node/{own}/README.md");
        }
    }
}

/// `cycles.rs` keeps the other modules from reaching the agent through `serving`, which imports them.
#[test]
fn only_the_serving_commands_use_the_agent() {
    let source = root().join("node/src");
    let uses_agent = |line: &str| {
        !line.trim_start().starts_with("//")
            && ["cairn_agent", "cairn_api", "crate::agent", "crate::api"]
                .iter()
                .any(|name| line.contains(name))
    };
    let users = sources(&source).into_iter().filter(|(_, text)| text.lines().any(uses_agent));
    let modules: BTreeSet<String> = users
        .map(|(path, _)| {
            path.strip_prefix(&source).unwrap().iter().next().unwrap().display().to_string()
        })
        .collect();
    assert_eq!(Vec::from_iter(modules), ["cli", "serving"]);
}

#[test]
fn node_crates_are_marked_as_internal() {
    let mut members = members();
    members.retain(|name, one| name != STAND_IN && one.directory.starts_with(root().join("node")));
    assert!(members.len() > 10, "{:?}", members.keys());
    for (name, Member { directory, .. }) in members {
        let docs = fs::read_to_string(directory.join("src/lib.rs")).unwrap();
        assert!(docs.contains("This crate is internal to Cairn"), "{name}");
    }
}
