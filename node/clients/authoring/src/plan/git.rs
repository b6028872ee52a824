//! Reads the commits of a repository.

use std::fs;
use std::path::{Component, Path};

use crate::git::Git;

/// Larger trees are not exported.
const EXPORT_BYTES_MAX: u64 = 128 << 20;

/// Returns the hash of the commit that a hash, a tag or `HEAD` names.
pub(super) fn commit(folder: &Path, name: &str) -> Option<String> {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "._-/+".contains(c);
    if !name.starts_with(char::is_alphanumeric) || !name.chars().all(is_plain) {
        return None;
    }
    Git::reader(folder, "rev-parse --verify --quiet")
        .args([format!("{name}^{{commit}}")])
        .text()
        .ok()
}

/// Writes a commit's regular files below `paths` to the same places relative to `target` as they have relative
/// to `folder`. They may be in the parent of `target`, but no further up.
pub(super) fn export(folder: &Path, commit: &str, paths: &[&str], target: &Path) -> Option<()> {
    let listing = Git::reader(folder, "ls-tree -r -l -z").args([commit, "--"]).args(paths);
    let listing = listing.items().ok()?;
    let files = listing.iter().filter_map(|line| {
        let (about, name) = line.split_once('\t')?;
        match about.split_whitespace().collect::<Vec<_>>()[..] {
            ["100644" | "100755", _, hash, size] => Some((name, hash, size.parse::<usize>().ok()?)),
            _ => None,
        }
    });
    let files: Vec<_> = files.collect();
    (files.iter().map(|(.., size)| *size as u64).sum::<u64>() <= EXPORT_BYTES_MAX).then_some(())?;
    let lines: String = files.iter().flat_map(|(_, hash, _)| [*hash, "\n"]).collect();
    let blobs = Git::reader(folder, "cat-file --batch").input(lines).bytes().ok()?;
    let mut rest = &blobs[..];
    for (name, _, size) in files {
        // A header line, the content and a line break.
        let start = rest.iter().position(|byte| *byte == b'\n')? + 1;
        let content = rest.get(start..start + size)?;
        rest = rest.get(start + size + 1..)?;
        let mut parts = Path::new(name.strip_prefix("../").unwrap_or(name)).components();
        parts.all(|part| matches!(part, Component::Normal(_))).then_some(())?;
        let path = cairn_sources::import_path(target, name);
        fs::create_dir_all(path.parent()?).and_then(|()| fs::write(&path, content)).ok()?;
    }
    Some(())
}
