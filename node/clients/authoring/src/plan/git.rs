//! Reads a repository. It changes nothing, contacts no remote, and runs no program from the configuration.

use std::fs::{self, File};
use std::io::{Seek as _, Write as _};
use std::path::{Component, Path};
use std::process::{Command, Stdio};

/// Larger trees are not exported.
const EXPORT_BYTES_MAX: u64 = 128 << 20;

/// Returns the output of a command, or `None` if it fails or Git is missing.
pub(super) fn run(folder: &Path, args: &[&str]) -> Option<Vec<u8>> {
    run_with(folder, args, Stdio::null())
}

fn run_with(folder: &Path, args: &[&str], input: Stdio) -> Option<Vec<u8>> {
    let mut git = Command::new("git");
    git.args(["-c", "core.fsmonitor=", "-c", "protocol.allow=never", "--literal-pathspecs"]);
    git.args(args).env("GIT_NO_LAZY_FETCH", "1").current_dir(folder).stdin(input);
    let output = git.output().ok()?;
    output.status.success().then_some(output.stdout)
}

/// Returns the hash of the commit that a hash, a tag or `HEAD` names.
pub(super) fn commit(folder: &Path, name: &str) -> Option<String> {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "._-/+".contains(c);
    if !name.starts_with(char::is_alphanumeric) || !name.chars().all(is_plain) {
        return None;
    }
    let hash = run(folder, &["rev-parse", "--verify", "--quiet", &format!("{name}^{{commit}}")])?;
    Some(String::from_utf8(hash).ok()?.trim().to_owned())
}

/// Writes a commit's regular files below `paths` to the same places relative to `target` as they have relative
/// to `folder`. They may be in the parent of `target`, but no further up.
pub(super) fn export(folder: &Path, commit: &str, paths: &[&str], target: &Path) -> Option<()> {
    let listing = run(folder, &[&["ls-tree", "-r", "-l", "-z", commit, "--"], paths].concat())?;
    let listing = String::from_utf8_lossy(&listing);
    let files = listing.split('\0').filter_map(|line| {
        let (about, name) = line.split_once('\t')?;
        match about.split_whitespace().collect::<Vec<_>>()[..] {
            ["100644" | "100755", _, hash, size] => Some((name, hash, size.parse::<usize>().ok()?)),
            _ => None,
        }
    });
    let files: Vec<_> = files.collect();
    (files.iter().map(|(.., size)| *size as u64).sum::<u64>() <= EXPORT_BYTES_MAX).then_some(())?;
    let mut hashes: File = tempfile::tempfile().ok()?;
    let lines: String = files.iter().flat_map(|(_, hash, _)| [*hash, "\n"]).collect();
    hashes.write_all(lines.as_bytes()).and_then(|()| hashes.rewind()).ok()?;
    let blobs = run_with(folder, &["cat-file", "--batch"], hashes.into())?;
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
