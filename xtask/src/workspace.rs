//! The crates of the workspace, as `cargo metadata` reports them.

use std::path::{Path, PathBuf};

use serde_json::Value;

use crate::step::{cargo, text};

#[derive(Debug, Default)]
pub(crate) struct Crate {
    pub(crate) name: String,
    /// Relative to the workspace root.
    pub(crate) directory: PathBuf,
    /// The library's name, with underscores.
    pub(crate) library: Option<String>,
    pub(crate) binaries: Vec<String>,
    /// The names of its dependencies, without those of its tests.
    pub(crate) dependencies: Vec<String>,
    /// Whether the crate can be published, and so is part of the public Rust API.
    pub(crate) is_public: bool,
}

pub(crate) fn crates() -> Result<Vec<Crate>, String> {
    let json = text(cargo().args(["metadata", "--no-deps", "--format-version", "1"]))?;
    let metadata = serde_json::from_str(&json).ok();
    metadata.as_ref().and_then(parse).ok_or_else(|| "cannot parse `cargo metadata`".to_owned())
}

fn parse(metadata: &Value) -> Option<Vec<Crate>> {
    let root = metadata["workspace_root"].as_str()?;
    let mut crates = Vec::new();
    for package in metadata["packages"].as_array()? {
        let directory = Path::new(package["manifest_path"].as_str()?).parent()?;
        let mut member = Crate {
            name: package["name"].as_str()?.to_owned(),
            directory: directory.strip_prefix(root).ok()?.to_owned(),
            is_public: package["publish"].is_null(),
            ..Crate::default()
        };
        for dependency in package["dependencies"].as_array()? {
            if dependency["kind"] != "dev" {
                member.dependencies.push(dependency["name"].as_str()?.to_owned());
            }
        }
        for target in package["targets"].as_array()? {
            let name = target["name"].as_str()?.to_owned();
            match target["kind"][0].as_str()? {
                "bin" => member.binaries.push(name),
                "bench" | "custom-build" | "example" | "test" => {}
                _ => member.library = Some(name),
            }
        }
        crates.push(member);
    }
    Some(crates)
}

/// Whether the crate `name` is `other`, or depends on it through the crates of the workspace.
pub(crate) fn includes(crates: &[Crate], name: &str, other: &str) -> bool {
    let member = crates.iter().find(|member| member.name == name);
    let mut dependencies = member.into_iter().flat_map(|member| &member.dependencies);
    name == other || dependencies.any(|dependency| includes(crates, dependency, other))
}

/// The binaries whose rustdoc pages would not overwrite those of a library with the same name.
pub(crate) fn documented_binaries(crates: &[Crate]) -> impl Iterator<Item = &String> {
    crates.iter().flat_map(|member| &member.binaries).filter(|binary| {
        let name = Some(binary.replace('-', "_"));
        crates.iter().all(|member| member.library != name)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn binaries_named_like_a_library_are_not_documented() {
        let crates = crates().unwrap();
        let documented: Vec<&str> = documented_binaries(&crates).map(String::as_str).collect();
        assert!(documented.contains(&"xtask") && documented.contains(&"cairn-under-test"));
        assert!(!documented.contains(&"cairn") && !documented.contains(&"cairn-chaos"));
    }
}
