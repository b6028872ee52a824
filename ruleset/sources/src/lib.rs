//! Loads a rule folder: all `*.rules.hcl` files and their imports. Sizes are checked before reading.
//!
//! The command line, the language server, `dev` and build scripts all read through this crate, so
//! that the same folder is the same rule set to each of them. Names are relative and use `/`, and
//! the files come sorted by name: the folder's location and the directory order do not matter.
//!
//! Paths are canonicalized once, at the start: `..` after a symbolic link resolves as the operating
//! system resolves it, and a file reachable in two ways has one path.
//!
//! [`Folder`] supplies the table sources and plain files that the rules name. JSON Schemas are applied only
//! with the feature `schemas`, which build scripts do not need.
#![warn(missing_docs)]

mod fault;
mod files;
mod folder;
mod input;
#[cfg_attr(unix, path = "platform/unix.rs")]
#[cfg_attr(windows, path = "platform/windows.rs")]
mod platform;
mod skipped;
mod snapshot;
pub mod table;

use std::collections::BTreeSet;
use std::fs;
use std::io::Read;
use std::path::{Path, PathBuf};

use cairn_ruleset::lang::{self, SUFFIX, Source, TEST_SUFFIX, limits};

use platform::open;

pub use fault::{Fault, SourcesError, not_text};
pub use files::{Secrets, json_comments};
pub use folder::Folder;
pub use skipped::{OVERLOOKED_COUNT_MAX, Overlooked, Why, overlooked};
pub use snapshot::Snapshot;

/// Maximum size of a source file, checked before it is read.
pub const FILE_BYTES_MAX: u64 = limits::SOURCE_BYTES_MAX as u64;
/// Maximum total size of a rule set's source files.
pub const FOLDER_BYTES_MAX: u64 = limits::RULESET_BYTES_MAX as u64;
/// Maximum number of source files per rule set.
pub const FILE_COUNT_MAX: usize = limits::FILE_COUNT_MAX;
/// Maximum nesting depth of folders.
pub const FOLDER_DEPTH_MAX: usize = 16;

/// The selection of files to read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Which {
    /// Rule files and their imports.
    Rules,
    /// Rule files, their imports and test files. The limits apply to their total.
    RulesAndTests,
    /// Rule and test files under the folder, without following imports.
    Here,
    /// Like `Here`, but without subfolders.
    Flat,
}

/// A source file and its location on disk.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Found {
    /// The name and text that are passed to the compiler.
    pub source: Source,
    /// The canonical path, so that aliases of one file compare equal.
    pub path: PathBuf,
}

/// Reads a folder of rules, or one rule file.
///
/// # Errors
/// A [`SourcesError`] that lists every unreadable file. There are no partial results.
pub fn read(path: &Path) -> Result<Vec<Source>, SourcesError> {
    Ok(sources(find(path, Which::Rules)?))
}

/// Like [`read`], but includes test files, which count toward the same limits.
///
/// # Errors
/// As [`read`].
pub fn read_with_tests(path: &Path) -> Result<Vec<Source>, SourcesError> {
    Ok(sources(find(path, Which::RulesAndTests)?))
}

/// Reads the rule and test files directly in a folder, ignoring subfolders and imports.
///
/// # Errors
/// As [`read`].
pub fn read_flat(path: &Path) -> Result<Vec<Source>, SourcesError> {
    Ok(sources(find(path, Which::Flat)?))
}

/// Reads the file that the rule set in `base` imports as `name`. Returns `None` if it does not exist.
///
/// # Errors
/// The file is unreadable, too large, not UTF-8 or not a regular file.
pub fn read_import(base: &Path, name: &str) -> Result<Option<String>, Fault> {
    let unreadable = |error: std::io::Error| Fault::Unreadable {
        path: name.to_owned(),
        reason: error.to_string(),
    };
    let base = real_base(base, true).map_err(unreadable)?;
    let mut walk = Walk::new(Which::Rules);
    walk.import(&base, name.to_owned());
    match walk.faults.pop() {
        Some(fault) => Err(fault),
        None => Ok(walk.found.pop().map(|found| found.source.text)),
    }
}

fn sources(found: Vec<Found>) -> Vec<Source> {
    found.into_iter().map(|found| found.source).collect()
}

/// Like [`read`], but also returns each file's path.
///
/// # Errors
/// As [`read`].
pub fn find(path: &Path, selection: Which) -> Result<Vec<Found>, SourcesError> {
    let missing = |error: std::io::Error| SourcesError::Missing {
        path: path.to_owned(),
        reason: error.to_string(),
    };
    let is_folder = fs::metadata(path).map_err(missing)?.is_dir();
    let base = real_base(path, is_folder).map_err(missing)?;
    let mut walk = Walk::new(selection);
    if is_folder {
        // An unreadable top folder is fatal. Errors below it are collected per entry.
        fs::read_dir(&base).map_err(missing)?;
        walk.visit_folder(&base, "", 0);
    } else if let Some(name) = path.file_name() {
        walk.add_file(base.join(name), name.to_string_lossy().into_owned());
    }
    if !matches!(selection, Which::Here | Which::Flat) {
        walk.read_imports(&base);
    }
    walk.found.sort_by(|a, b| a.source.name.cmp(&b.source.name));
    walk.faults.sort_by_key(ToString::to_string);
    let is_local = matches!(selection, Which::Here | Which::Flat);
    let is_test = |found: &Found| found.source.name.ends_with(TEST_SUFFIX);
    let path = path.to_owned();
    match (walk.faults.is_empty(), walk.found.is_empty()) {
        (false, _) => Err(SourcesError::Faults(walk.faults)),
        (true, true) => Err(SourcesError::Empty { path }),
        // The compiler would report a missing `ruleset` block, which is misleading for test files.
        (true, false) if !is_local && walk.found.iter().all(is_test) => {
            Err(SourcesError::TestsOnly { path, is_folder })
        }
        (true, false) => Ok(walk.found),
    }
}

/// Returns the canonical folder that a rule set's file names are relative to. `path` is a folder or a single
/// rule file.
///
/// # Errors
/// The path does not exist or cannot be resolved.
pub fn base(path: &Path) -> std::io::Result<PathBuf> {
    real_base(path, fs::metadata(path)?.is_dir())
}

fn real_base(path: &Path, is_folder: bool) -> std::io::Result<PathBuf> {
    let folder = if is_folder { path } else { path.parent().unwrap_or(path) };
    fs::canonicalize(if folder.as_os_str().is_empty() { Path::new(".") } else { folder })
}

/// Resolves the source name `name` against the folder `base`. The folder must be absolute, and must come from
/// [`base`] if its path may contain symbolic links.
pub fn import_path(base: &Path, name: &str) -> PathBuf {
    match name.strip_prefix("../") {
        Some(sibling) => base.parent().unwrap_or(base).join(sibling),
        None => base.join(name),
    }
}

/// Shortens a path for display, by making it relative if it is under the working directory.
pub fn shown(path: &Path) -> &Path {
    let cwd = std::env::current_dir().and_then(fs::canonicalize);
    cwd.ok().and_then(|cwd| path.strip_prefix(cwd).ok()).unwrap_or(platform::simplified(path))
}

/// Whether [`read`] would treat the path as a rule file.
pub fn is_source(path: &Path) -> bool {
    path.file_name().is_some_and(|name| {
        let name = name.to_string_lossy();
        name.ends_with(SUFFIX) && !name.starts_with('.')
    })
}

/// Whether the path has the suffix of a rule or test file, even if it is hidden.
pub fn is_ours(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    [SUFFIX, TEST_SUFFIX].iter().any(|suffix| name.ends_with(suffix))
}

struct Walk {
    selection: Which,
    found: Vec<Found>,
    faults: Vec<Fault>,
    total_bytes: u64,
}

impl Walk {
    fn new(selection: Which) -> Walk {
        Walk { selection, found: Vec::new(), faults: Vec::new(), total_bytes: 0 }
    }

    fn accepts(&self, name: &str) -> bool {
        name.ends_with(SUFFIX) || self.selection != Which::Rules && name.ends_with(TEST_SUFFIX)
    }

    fn visit_folder(&mut self, path: &Path, prefix: &str, depth: usize) {
        if depth > FOLDER_DEPTH_MAX {
            let limit = FOLDER_DEPTH_MAX;
            return self.faults.push(Fault::TooDeep { path: prefix.to_owned(), limit });
        }
        let entries = match fs::read_dir(path) {
            Ok(entries) => entries,
            Err(error) => return self.unreadable(prefix, &error),
        };
        for entry in entries {
            let entry = match entry {
                Ok(entry) => entry,
                Err(error) => return self.unreadable(prefix, &error),
            };
            let file_name = entry.file_name().to_string_lossy().into_owned();
            if file_name.starts_with('.') {
                continue;
            }
            let name = if prefix.is_empty() { file_name } else { format!("{prefix}/{file_name}") };
            match entry.file_type() {
                Ok(kind) if kind.is_dir() && self.selection == Which::Flat => {}
                Ok(kind) if kind.is_dir() => self.visit_folder(&entry.path(), &name, depth + 1),
                Ok(_) if self.accepts(&name) => {
                    if self.found.len() >= FILE_COUNT_MAX {
                        let path = if prefix.is_empty() { ".".into() } else { prefix.to_owned() };
                        return self.faults.push(Fault::TooMany { path, limit: FILE_COUNT_MAX });
                    }
                    self.add_file(entry.path(), name);
                }
                Ok(_) => {}
                Err(error) => self.unreadable(&name, &error),
            }
        }
    }

    /// Reads the transitive imports, each once. Missing files are left to the compiler, which can point to
    /// the `import` line.
    fn read_imports(&mut self, base: &Path) {
        let mut known: BTreeSet<String> =
            self.found.iter().map(|found| found.source.name.clone()).collect();
        let mut next = 0;
        while let Some(found) = self.found.get(next) {
            next += 1;
            for name in lang::imports(&found.source) {
                if !known.insert(name.clone()) {
                    continue;
                }
                if self.found.len() >= FILE_COUNT_MAX {
                    self.faults.push(Fault::TooMany { path: name, limit: FILE_COUNT_MAX });
                    return;
                }
                self.import(base, name);
            }
        }
    }

    /// Reads one import of the rule set in `base`. Imports cannot leave the parent of `base`.
    fn import(&mut self, base: &Path, name: String) {
        let root = base.parent().unwrap_or(base);
        let at = import_path(base, &name);
        // Canonicalize only the folder: it may contain symbolic links, but the file itself must not be one.
        let folder = at.parent().map_or(Ok(PathBuf::new()), fs::canonicalize);
        match (folder, at.file_name()) {
            (Ok(folder), Some(file_name)) if folder.starts_with(root) => {
                let at = folder.join(file_name);
                let is_missing = fs::symlink_metadata(&at)
                    .is_err_and(|error| error.kind() == std::io::ErrorKind::NotFound);
                if !is_missing {
                    self.add_file(at, name);
                }
            }
            (Ok(_), _) => self.faults.push(Fault::NotAFile { path: name }),
            (Err(error), _) if error.kind() == std::io::ErrorKind::NotFound => {}
            (Err(error), _) => self.unreadable(&name, &error),
        }
    }

    fn add_file(&mut self, path: PathBuf, name: String) {
        match self.read_text(&path, &name) {
            Ok(text) => self.found.push(Found { source: Source { name, text }, path }),
            Err(fault) => self.faults.push(fault),
        }
    }

    fn read_text(&mut self, path: &Path, name: &str) -> Result<String, Fault> {
        let unreadable = |error: std::io::Error| Fault::Unreadable {
            path: name.to_owned(),
            reason: error.to_string(),
        };
        let too_large = |actual_bytes, limit_bytes| Fault::TooLarge {
            path: name.to_owned(),
            actual_bytes,
            limit_bytes,
        };
        let file = open(path).map_err(unreadable)?;
        // Query the open handle, since the path may have been replaced in the meantime.
        let metadata = match &file {
            Some(file) => file.metadata().map_err(unreadable)?,
            None => return Err(Fault::NotAFile { path: name.to_owned() }),
        };
        let Some(file) = file.filter(|_| metadata.is_file()) else {
            return Err(Fault::NotAFile { path: name.to_owned() });
        };
        if metadata.len() > FILE_BYTES_MAX {
            return Err(too_large(metadata.len(), FILE_BYTES_MAX));
        }
        // The file may grow during the read, so limit the bytes read. One extra byte detects an overrun.
        let left = FOLDER_BYTES_MAX.saturating_sub(self.total_bytes);
        let mut bytes = Vec::new();
        file.take(FILE_BYTES_MAX.min(left) + 1).read_to_end(&mut bytes).map_err(unreadable)?;
        let read = bytes.len() as u64;
        if read > FILE_BYTES_MAX {
            return Err(too_large(read, FILE_BYTES_MAX));
        }
        if read > left {
            return Err(too_large(self.total_bytes + metadata.len().max(read), FOLDER_BYTES_MAX));
        }
        self.total_bytes += read;
        String::from_utf8(bytes).map_err(|error| {
            let offset = error.utf8_error().valid_up_to();
            not_text(name, error.as_bytes(), offset)
        })
    }

    fn unreadable(&mut self, name: &str, error: &std::io::Error) {
        let path = if name.is_empty() { ".".to_owned() } else { name.to_owned() };
        self.faults.push(Fault::Unreadable { path, reason: error.to_string() });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn folder(files: &[(&str, &[u8])]) -> tempfile::TempDir {
        let dir = tempfile::tempdir().unwrap();
        for (name, bytes) in files {
            let path = dir.path().join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, bytes).unwrap();
        }
        dir
    }

    #[test]
    fn read_sorts_sources_and_skips_tests_and_hidden_files() {
        let dir = folder(&[
            ("z.rules.hcl", b"z"),
            ("a/b.rules.hcl", b"b"),
            ("a.test.hcl", b"t"),
            (".hidden.rules.hcl", b"h"),
            ("README.md", b"r"),
        ]);
        let names: Vec<String> =
            read(dir.path()).unwrap().into_iter().map(|source| source.name).collect();
        assert_eq!(names, ["a/b.rules.hcl", "z.rules.hcl"]);
        let with_tests = read_with_tests(dir.path()).unwrap();
        let names: Vec<&str> = with_tests.iter().map(|source| source.name.as_str()).collect();
        assert_eq!(names, ["a.test.hcl", "a/b.rules.hcl", "z.rules.hcl"]);
    }

    #[test]
    fn file_size_limit_is_exact() {
        let limit = FILE_BYTES_MAX as usize;
        let dir = folder(&[("a.rules.hcl", &vec![b'#'; limit])]);
        assert_eq!(read(dir.path()).unwrap()[0].text.len(), limit);
        let dir = folder(&[("a.rules.hcl", &vec![b'#'; limit + 1])]);
        let error = read(dir.path()).unwrap_err();
        assert_eq!(error.to_string(), "a.rules.hcl: 1048577 bytes of rules, limit 1048576");
    }

    #[test]
    fn all_bad_files_are_reported_together() {
        let dir = folder(&[("a.rules.hcl", b"ok \xff"), ("b.rules.hcl", b"fine")]);
        std::os::unix::fs::symlink("b.rules.hcl", dir.path().join("c.rules.hcl")).unwrap();
        let error = read(dir.path()).unwrap_err().to_string();
        assert_eq!(
            error,
            "a.rules.hcl:1: byte 3 is not UTF-8 but 0xff\nc.rules.hcl: not a regular file"
        );
    }

    #[test]
    fn encoding_errors_report_the_line() {
        let utf16 = [0xff, 0xfe, b'r', 0, b'u', 0];
        let dir = folder(&[("a.rules.hcl", b"# ok\n# gr\xf6n"), ("b.rules.hcl", &utf16)]);
        let error = read(dir.path()).unwrap_err().to_string();
        assert_eq!(
            error,
            "a.rules.hcl:2: byte 9 is not UTF-8 but 0xf6\n\
             b.rules.hcl:1: byte 0 is not UTF-8 but 0xff; the file seems to be UTF-16"
        );
    }

    #[test]
    fn imports_are_deduplicated_and_confined_to_parent_folder() {
        let dir = folder(&[
            ("hunt/a.rules.hcl", b"import \"../shared/z.rules.hcl\" {}\nimport \"../away/x.rules.hcl\" {}\n"),
            ("shared/z.rules.hcl", b"import \"../hunt/b.rules.hcl\" {}\nimport \"y.rules.hcl\" {}\nimport \"z.rules.hcl\" {}\nimport \"gone.rules.hcl\" {}\n"),
            ("shared/y.rules.hcl", b"# y"),
        ]);
        let names = |path: &Path| -> Vec<String> {
            read(path).unwrap().into_iter().map(|source| source.name).collect()
        };
        let expected = ["../shared/y.rules.hcl", "../shared/z.rules.hcl", "a.rules.hcl"];
        assert_eq!(names(&dir.path().join("hunt")), expected);
        assert_eq!(names(&dir.path().join("hunt/a.rules.hcl")), expected);
        // A symbolic link that leaves the parent folder is rejected.
        let outside = folder(&[("x.rules.hcl", b"# x")]);
        std::os::unix::fs::symlink(outside.path(), dir.path().join("away")).unwrap();
        let error = read(&dir.path().join("hunt")).unwrap_err().to_string();
        assert_eq!(error, "../away/x.rules.hcl: not a regular file");
    }

    #[test]
    fn symlinks_and_dot_dot_resolve_like_the_os() {
        let dir = folder(&[
            ("p/hunt/a.rules.hcl", b"import \"../shared/z.rules.hcl\" {}\n"),
            ("p/hunt/sub/note", b""),
            ("p/shared/z.rules.hcl", b"# right"),
            ("q/shared/z.rules.hcl", b"# wrong"),
            ("p/hunt/shared/z.test.hcl", b"# a test"),
        ]);
        let home = fs::canonicalize(dir.path()).unwrap();
        std::os::unix::fs::symlink("../p/hunt", dir.path().join("q/link")).unwrap();
        for route in ["p/hunt", "q/link", "p/hunt/sub/..", "q/link/a.rules.hcl"] {
            let found = find(&dir.path().join(route), Which::Rules).unwrap();
            let found: Vec<_> = found
                .iter()
                .map(|found| {
                    let path = found.path.strip_prefix(&home).unwrap().to_str().unwrap();
                    (found.source.name.as_str(), path, found.source.text.as_str())
                })
                .collect();
            let (imported, own) = (found[0], found[1]);
            assert_eq!(imported, ("../shared/z.rules.hcl", "p/shared/z.rules.hcl", "# right"));
            assert_eq!((own.0, own.1), ("a.rules.hcl", "p/hunt/a.rules.hcl"), "{route}");
        }
        let here = find(&dir.path().join("q/link"), Which::Here).unwrap();
        let here: Vec<_> = here.iter().map(|found| found.source.name.as_str()).collect();
        assert_eq!(here, ["a.rules.hcl", "shared/z.test.hcl"]);
    }

    #[test]
    fn fifo_is_rejected_without_blocking() {
        let dir = folder(&[("a.rules.hcl", b"# a")]);
        let pipe = dir.path().join("b.rules.hcl");
        let status = std::process::Command::new("mkfifo").arg(&pipe).status().unwrap();
        assert!(status.success());
        for path in [dir.path(), &pipe] {
            let error = read(path).unwrap_err().to_string();
            assert_eq!(error, "b.rules.hcl: not a regular file");
        }
    }

    #[test]
    fn depth_file_count_and_total_size_are_limited() {
        let deep = |depth: usize| folder(&[(&format!("{}a.rules.hcl", "d/".repeat(depth)), b"")]);
        assert_eq!(read(deep(FOLDER_DEPTH_MAX).path()).unwrap().len(), 1);
        let error = read(deep(FOLDER_DEPTH_MAX + 1).path()).unwrap_err().to_string();
        assert!(error.ends_with("folders are nested deeper than 16"), "{error}");

        let dir = folder(&[]);
        let at = |number: usize| dir.path().join(format!("f{number}.rules.hcl"));
        (0..FILE_COUNT_MAX).for_each(|number| fs::write(at(number), "").unwrap());
        assert_eq!(read(dir.path()).unwrap().len(), FILE_COUNT_MAX);
        fs::write(at(FILE_COUNT_MAX), "").unwrap();
        let error = read(dir.path()).unwrap_err().to_string();
        assert_eq!(error, ".: more than 1024 rule files");

        let dir = folder(&[]);
        let full = vec![b'#'; FILE_BYTES_MAX as usize];
        for number in 0..16 {
            fs::write(dir.path().join(format!("f{number:02}.rules.hcl")), &full).unwrap();
        }
        assert_eq!(read(dir.path()).unwrap().len(), 16);
        fs::write(dir.path().join("more.rules.hcl"), "#").unwrap();
        let error = read(dir.path()).unwrap_err().to_string();
        assert!(error.ends_with("16777217 bytes of rules, limit 16777216"), "{error}");
    }

    #[test]
    fn test_files_alone_are_not_a_rule_set() {
        let dir = folder(&[("a.test.hcl", b"t"), ("b/b.test.hcl", b"t")]);
        let file = dir.path().join("a.test.hcl");
        for (path, is_folder) in [(dir.path().to_owned(), true), (file.clone(), false)] {
            let error = SourcesError::TestsOnly { path: path.clone(), is_folder };
            assert_eq!(find(&path, Which::RulesAndTests), Err(error));
            assert!(find(&path, Which::Here).is_ok());
        }
        assert!(matches!(read(&file), Err(SourcesError::TestsOnly { is_folder: false, .. })));
        assert!(matches!(read(dir.path()), Err(SourcesError::Empty { .. })));
        assert_eq!(read_flat(dir.path()).unwrap().len(), 1);
        fs::write(dir.path().join("b/b.rules.hcl"), "r").unwrap();
        assert_eq!(read_with_tests(dir.path()).unwrap().len(), 3);
    }

    #[test]
    fn missing_or_empty_folder_is_an_error() {
        let dir = folder(&[]);
        assert!(matches!(read(dir.path()), Err(SourcesError::Empty { .. })));
        let gone = dir.path().join("gone");
        assert!(matches!(read(&gone), Err(SourcesError::Missing { .. })));
    }
}
