//! Lists the files that a `files` block selects, without reading them.

use std::collections::BTreeMap;
use std::fs::{self, DirEntry};
use std::path::{Path, PathBuf};

use cairn_ruleset::content::{FILES_MAX, check_path};
use cairn_ruleset::data::{FileSet, Problem};

use super::{copies, globs};
use crate::input::{self, Stamp};

/// Maximum number of directory entries that a block may examine, selected or not.
const ENTRIES_MAX: usize = 200_000;
/// Entries with these names are left out. `.git` is a file in a submodule or a worktree.
const VERSION_CONTROL: [&str; 7] = [".git", ".hg", ".svn", ".bzr", ".jj", ".pijul", "_darcs"];
/// Also ignored: Finder and Explorer files, which would make the digest machine-dependent.
const FILE_MANAGERS: [&str; 3] = [".DS_Store", "Thumbs.db", "desktop.ini"];

/// The files that one block selects. Listing stops as soon as the file limit is exceeded.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Listing {
    /// The folder's real path.
    pub(super) folder: PathBuf,
    /// The folder relative to the rule set's, with a final `/` unless it is empty.
    pub(super) prefix: String,
    /// The files by their paths relative to the folder.
    pub(super) files: BTreeMap<String, Stamp>,
    pub(super) problems: Vec<Problem>,
}

impl Listing {
    pub(crate) fn of(rules: &Path, set: &FileSet) -> Listing {
        let mut listing = Listing::default();
        if let Err(problem) = listing.walk(rules, set) {
            listing.files.clear();
            listing.problems = vec![problem];
        }
        listing.check_case();
        if listing.files.is_empty() && listing.problems.is_empty() {
            let message = format!("the `files` block \"{}\" matches no file", set.name);
            let help = "check `from`, `include` and `exclude`; patterns are relative to `from`";
            listing.problems.push(Problem::error(&set.from, message).help(help));
        }
        listing.problems.sort_by(|a, b| a.file.cmp(&b.file));
        listing
    }

    /// Whether the listing contains `name`, a path relative to the rule set's folder.
    pub(crate) fn contains(&self, name: &str) -> bool {
        name.strip_prefix(&self.prefix).is_some_and(|path| self.files.contains_key(path))
    }

    /// The real paths of the files.
    pub(crate) fn paths(&self) -> impl Iterator<Item = PathBuf> {
        self.files.keys().map(|path| self.folder.join(path))
    }

    /// The selected files that are named like an editor's copy, relative to the rule set's folder.
    pub(crate) fn editor_copies(&self) -> impl Iterator<Item = String> {
        let is_copy = |path: &&String| copies::is_accidental(globs::last(path));
        self.files.keys().filter(is_copy).map(|path| self.name(path))
    }

    /// A file's name relative to the rule set's folder.
    pub(super) fn name(&self, path: &str) -> String {
        format!("{}{path}", self.prefix)
    }

    fn walk(&mut self, rules: &Path, set: &FileSet) -> Result<(), Problem> {
        let from = &set.from;
        let (include, exclude) =
            (globs::compile(from, &set.include)?, globs::compile(from, &set.exclude)?);
        self.folder = input::locate(rules, from)?;
        self.prefix = input::normalize(from)?;
        if !self.prefix.is_empty() {
            self.prefix.push('/');
        }
        let metadata = fs::symlink_metadata(&self.folder);
        if !metadata.map_err(|error| input::unreadable(from, &error))?.is_dir() {
            return Err(Problem::error(from, "`from` is a file or a link, not a folder")
                .help("name the folder itself, and select single files with `include`"));
        }
        let (mut pending, mut examined) = (vec![String::new()], 0);
        while let Some(parent) = pending.pop() {
            let name = self.name(&parent);
            let failed = |error| input::unreadable(&name, &error);
            for entry in fs::read_dir(self.folder.join(&parent)).map_err(failed)? {
                examined += 1;
                if examined > ENTRIES_MAX {
                    let message = format!("the folder has more than {ENTRIES_MAX} entries");
                    return Err(Problem::error(from, message).help("`exclude` large subfolders"));
                }
                let entry = entry.map_err(failed)?;
                let file_name = entry.file_name().to_string_lossy().into_owned();
                let path = format!("{parent}{file_name}");
                let is_ignored =
                    VERSION_CONTROL.iter().chain(&FILE_MANAGERS).any(|name| *name == file_name);
                if is_ignored || exclude.matches(&path) {
                    continue;
                }
                let is_excluded = |name: &str| exclude.matches(&format!("{parent}{name}"));
                if copies::edited(&file_name).any(is_excluded) && !entry.path().is_dir() {
                    continue;
                }
                let is_included = set.include.is_empty() || include.matches(&path);
                // A link to a folder may hide files that `include` selects.
                if (!is_included || crate::is_ours(Path::new(&file_name))) && !entry.path().is_dir()
                {
                    continue;
                }
                match self.entry(set, &entry, &path) {
                    Ok(Some(stamp)) => drop(self.files.insert(path, stamp)),
                    Ok(None) => pending.push(path + "/"),
                    Err(problem) => self.problems.push(problem),
                }
                if self.files.len() + self.problems.len() > FILES_MAX {
                    return Ok(());
                }
            }
        }
        Ok(())
    }

    /// Validates an entry. Returns the stamp of a file, or `None` for a folder.
    fn entry(&self, set: &FileSet, entry: &DirEntry, path: &str) -> Result<Option<Stamp>, Problem> {
        let name = self.name(path).replace(char::is_control, "\u{fffd}");
        let refuse = |message: &str, help: &str| Err(Problem::error(&name, message).help(help));
        let rename = "rename it, or add it to `exclude`";
        if entry.file_name().to_str().is_none() {
            return refuse("the name is not UTF-8", rename);
        }
        if let Err(error) = check_path(&format!("{}/{path}", set.name)) {
            return refuse(&error.to_string(), rename);
        }
        let metadata =
            crate::platform::metadata(entry).map_err(|error| input::unreadable(&name, &error))?;
        if metadata.is_symlink() {
            let help = "replace it with a copy of its target, or add it to `exclude`";
            refuse("a version cannot carry a symbolic link", help)
        } else if metadata.is_file() || metadata.is_dir() {
            Ok(metadata.is_file().then(|| Stamp::of(&metadata)))
        } else {
            refuse("a version cannot carry a device, a pipe or a socket", "add it to `exclude`")
        }
    }

    /// Refuses files and folders that would be the same on a case-insensitive file system.
    fn check_case(&mut self) {
        let mut known = BTreeMap::new();
        let mut clashes = BTreeMap::new();
        for path in self.files.keys() {
            let ends = path.match_indices('/').map(|(end, _)| end).chain([path.len()]);
            for part in ends.map(|end| &path[..end]) {
                let first = *known.entry(part.to_uppercase().to_lowercase()).or_insert(part);
                if first != part {
                    clashes.insert(self.name(part), self.name(first));
                    break;
                }
            }
        }
        self.problems.extend(clashes.into_iter().map(|(name, first)| {
            Problem::error(name, format!("the name differs only by case from {first}"))
                .help("rename one of them; they are the same on Windows and macOS")
        }));
    }
}
