//! Locates and reads a file that a rule source names.

use std::fs::{self, Metadata};
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};

use cairn_ruleset::data::Problem;

use crate::platform;

/// The metadata that changes when a file is edited or replaced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Stamp {
    pub(crate) length_bytes: u64,
    revision: platform::Revision,
}

impl Stamp {
    pub(crate) fn of(metadata: &Metadata) -> Stamp {
        Stamp { length_bytes: metadata.len(), revision: platform::revision(metadata) }
    }

    pub(crate) fn at(path: &Path) -> Option<Stamp> {
        fs::symlink_metadata(path).ok().as_ref().map(Stamp::of)
    }
}

/// A path relative to the rule set's folder, without `.`, and with `..` at most as its first component.
/// The folder itself is the empty string.
pub(crate) fn normalize(from: &str) -> Result<String, Problem> {
    if from.starts_with('/') || from.contains(['\\', ':']) {
        return Err(Problem::error(from, "the path is not relative, or contains `\\` or `:`")
            .help("write it relative to the rule set's folder, with `/` between its components"));
    }
    let mut parts = Vec::new();
    for part in from.split('/') {
        match (part, parts.last()) {
            ("" | ".", _) => {}
            ("..", Some(&"..")) => return Err(escape_error(from)),
            ("..", Some(_)) => drop(parts.pop()),
            _ => parts.push(part),
        }
    }
    Ok(parts.join("/"))
}

/// The real path of `from`. Links are resolved in all components but the last, which need not exist.
pub(crate) fn locate(rules: &Path, from: &str) -> Result<PathBuf, Problem> {
    let name = normalize(from)?;
    let failed = |error| unreadable(from, &error);
    let base = crate::base(rules).map_err(failed)?;
    let root = base.parent().unwrap_or(&base);
    let path = base.join(&name);
    let real = match (path.parent(), path.file_name()) {
        (Some(folder), Some(file_name)) => {
            fs::canonicalize(folder).map_err(failed)?.join(file_name)
        }
        _ => root.to_owned(),
    };
    if real.starts_with(root) { Ok(real) } else { Err(escape_error(from)) }
}

/// Reads a regular file of at most `bytes_max` bytes. `name` identifies it in errors.
pub(crate) fn read(path: &Path, name: &str, bytes_max: u64) -> Result<Vec<u8>, Problem> {
    let failed = |error| unreadable(name, &error);
    let file = platform::open(path).map_err(failed)?.ok_or_else(|| not_regular_file(name))?;
    let metadata = file.metadata().map_err(failed)?;
    if !metadata.is_file() {
        return Err(not_regular_file(name));
    }
    let too_large = |length: u64| {
        Problem::error(name, format!("the file has {length} bytes, limit {bytes_max}"))
            .help("split the file")
    };
    if metadata.len() > bytes_max {
        return Err(too_large(metadata.len()));
    }
    let mut bytes = Vec::with_capacity(metadata.len() as usize);
    // The file may grow while it is read.
    let length = file.take(bytes_max + 1).read_to_end(&mut bytes).map_err(failed)? as u64;
    if length > bytes_max { Err(too_large(length)) } else { Ok(bytes) }
}

pub(crate) fn unreadable(name: &str, error: &io::Error) -> Problem {
    match error.kind() {
        io::ErrorKind::NotFound => Problem::error(name, "there is no such file or folder")
            .help("correct the path; it is relative to the rule set's folder"),
        _ => Problem::error(name, format!("cannot be read: {error}"))
            .help("check the path and its permissions"),
    }
}

fn not_regular_file(name: &str) -> Problem {
    Problem::error(name, "not a regular file").help("name the file itself, not a link or a folder")
}

fn escape_error(from: &str) -> Problem {
    Problem::error(from, "the path leaves the folder above the rule set's own")
        .help("move the files into the rule set's folder, or into a folder beside it")
}
