//! Detects files that look like rules but are not read: an editor, a browser or Windows gave them a slightly
//! wrong name, or they are behind a symbolic link to a folder.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use cairn_ruleset::lang::{SUFFIX, Source, TEST_SUFFIX};

use crate::{FOLDER_DEPTH_MAX, import_path, is_ours, is_source};

/// Maximum number of skipped files to report. Further ones probably have the same cause.
pub const OVERLOOKED_COUNT_MAX: usize = 20;
/// Maximum number of entries examined under one symbolic link.
const LINKED_COUNT_MAX: usize = 10_000;

/// A file that [`crate::read`] skips although it looks like a rule file.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
#[error("{name} is not read: {}", match .why {
    Why::Name { .. } => "its name does not end in .rules.hcl or .test.hcl",
    Why::Link => "it is behind a link to a folder",
})]
pub struct Overlooked {
    /// Path relative to the rule folder.
    pub name: String,
    /// The reason for skipping the file.
    pub why: Why,
}

/// The reason that a file is skipped.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Why {
    /// The file name has a slightly wrong suffix.
    Name {
        /// The suggested name.
        meant: String,
    },
    /// The file is in a symlinked folder, which is not followed because its target can change unnoticed.
    Link,
}

impl Overlooked {
    /// Returns advice on getting the file loaded.
    #[must_use]
    pub fn hint(&self) -> String {
        match &self.why {
            Why::Name { meant } => format!("rename it to {meant}, or move it out of the folder"),
            Why::Link => {
                format!("write `import \"{}\" {{}}` in a rule file, or copy it", self.name)
            }
        }
    }
}

/// Returns up to [`OVERLOOKED_COUNT_MAX`] skipped files under `folder`, sorted by name. `read` is the list of
/// loaded sources. Unreadable folders are ignored, since [`crate::read`] reports them.
#[must_use]
pub fn overlooked(folder: &Path, read: &[Source]) -> Vec<Overlooked> {
    let Ok(base) = fs::canonicalize(folder).and_then(|base| fs::read_dir(&base).map(|_| base))
    else {
        return Vec::new();
    };
    let known =
        read.iter().filter_map(|source| fs::canonicalize(import_path(&base, &source.name)).ok());
    let mut walk = Walk { known: known.collect(), found: Vec::new() };
    walk.folder(&base, "", 0);
    walk.found
}

struct Walk {
    /// Canonical paths of the loaded sources.
    known: BTreeSet<PathBuf>,
    found: Vec<Overlooked>,
}

impl Walk {
    fn folder(&mut self, path: &Path, prefix: &str, depth: usize) {
        for (file_name, path) in entries(path) {
            if self.found.len() >= OVERLOOKED_COUNT_MAX {
                return;
            }
            let name = format!("{prefix}{file_name}");
            let Ok(metadata) = fs::symlink_metadata(&path) else { continue };
            if metadata.is_dir() && depth < FOLDER_DEPTH_MAX {
                self.folder(&path, &format!("{name}/"), depth + 1);
            } else if metadata.is_symlink() && path.is_dir() {
                let mut left = LINKED_COUNT_MAX;
                if let Some(inner) =
                    self.find_linked(&path, &format!("{name}/"), depth + 1, &mut left)
                {
                    self.found.push(Overlooked { name: inner, why: Why::Link });
                }
            } else if metadata.is_file()
                && let Some(meant) = suggest_name(&file_name)
            {
                let why = Why::Name { meant: format!("{prefix}{meant}") };
                self.found.push(Overlooked { name, why });
            }
        }
    }

    /// Finds the first rule file under a symbolic link that is not loaded by another path. Nested links are
    /// not followed, which prevents cycles.
    fn find_linked(
        &self,
        path: &Path,
        prefix: &str,
        depth: usize,
        left: &mut usize,
    ) -> Option<String> {
        for (file_name, path) in entries(path) {
            *left = left.checked_sub(1)?;
            let name = format!("{prefix}{file_name}");
            let metadata = fs::symlink_metadata(&path).ok()?;
            if metadata.is_dir() && depth < FOLDER_DEPTH_MAX {
                let inner = self.find_linked(&path, &format!("{name}/"), depth + 1, left);
                if inner.is_some() {
                    return inner;
                }
            } else if metadata.is_file() && is_source(&path) {
                let real = fs::canonicalize(&path).ok()?;
                if !self.known.contains(&real) {
                    return Some(name);
                }
            }
        }
        None
    }
}

/// Lists a folder's non-hidden entries, sorted by name.
fn entries(path: &Path) -> Vec<(String, PathBuf)> {
    let listed = fs::read_dir(path).into_iter().flatten().flatten();
    let named =
        listed.map(|entry| (entry.file_name().to_string_lossy().into_owned(), entry.path()));
    let mut all: Vec<_> = named.filter(|(file_name, _)| !file_name.starts_with('.')).collect();
    all.sort();
    all
}

/// Suggests the correct name for a file that is almost named like a rule or test file. Editor backups
/// (`x.rules.hcl.bak`, `x.rules.hcl~`) are deliberately ignored.
fn suggest_name(file_name: &str) -> Option<String> {
    let lower = file_name.to_ascii_lowercase();
    let (_, trailing) = lower.rsplit_once(".hcl")?;
    let near = trailing.is_empty() || trailing == ".txt" || trailing.starts_with([' ', '(']);
    if !near || is_ours(Path::new(file_name)) {
        return None;
    }
    let mut stem = String::new();
    for (index, part) in file_name.split('.').enumerate() {
        let rest = if index == 0 { None } else { strip_keyword(part) };
        if index > 0 && rest.is_none() {
            stem.push('.');
        }
        for c in rest.unwrap_or(part).chars() {
            match c {
                c if c.is_ascii_alphanumeric() || c == '-' => stem.push(c),
                _ if stem.ends_with(['_', '.']) => {}
                _ => stem.push('_'),
            }
        }
    }
    let stem = stem.trim_matches(['_', '.']);
    let suffix = if lower.contains(".test.") { TEST_SUFFIX } else { SUFFIX };
    Some(format!("{}{suffix}", if stem.is_empty() { "rules" } else { stem }))
}

/// Strips a leading suffix keyword from a name component: `rules (1)` becomes ` (1)`.
fn strip_keyword(part: &str) -> Option<&str> {
    ["rules", "rule", "test", "hcl", "txt"].iter().find_map(|word| {
        let (head, rest) = part.split_at_checked(word.len())?;
        let is_whole_word = !rest.starts_with(|c: char| c.is_alphanumeric());
        (is_whole_word && head.eq_ignore_ascii_case(word)).then_some(rest)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn near_miss_names_get_suggestions() {
        for (file_name, expected) in [
            ("autumn.rules.hcl.txt", Some("autumn.rules.hcl")),
            ("WINTER.RULES.HCL", Some("WINTER.rules.hcl")),
            ("spring.hcl", Some("spring.rules.hcl")),
            ("summer.rules (1).hcl", Some("summer_1.rules.hcl")),
            ("summer.rules.hcl (2)", Some("summer_2.rules.hcl")),
            ("a.b.rule.hcl", Some("a.b.rules.hcl")),
            ("drops.Test.hcl", Some("drops.test.hcl")),
            ("test.hcl", Some("test.rules.hcl")),
            ("金币.hcl", Some("rules.rules.hcl")),
            ("game.rules.hcl", None),
            ("game.test.hcl", None),
            ("game.rules.hcl.bak", None),
            ("game.rules.hcl~", None),
            ("game.rules.hcl.orig", None),
            ("README.md", None),
        ] {
            assert_eq!(suggest_name(file_name).as_deref(), expected, "{file_name}");
        }
    }

    #[test]
    fn linked_files_are_reported_unless_imported() {
        let dir = tempfile::tempdir().unwrap();
        let write = |name: &str, text: &str| {
            let path = dir.path().join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        };
        write("rules/a.rules.hcl", "# a");
        write("rules/deep/b.hcl", "");
        write("shared/more/z.rules.hcl", "# z");
        write("shared/notes.md", "");
        std::os::unix::fs::symlink("../shared", dir.path().join("rules/linked")).unwrap();
        std::os::unix::fs::symlink(".", dir.path().join("rules/self")).unwrap();
        let rules = dir.path().join("rules");
        let warnings = || -> Vec<String> {
            let found = overlooked(&rules, &crate::read(&rules).unwrap());
            found.iter().map(|one| format!("{one}; {}", one.hint())).collect()
        };
        let near = "deep/b.hcl is not read: its name does not end in .rules.hcl or .test.hcl; \
                    rename it to deep/b.rules.hcl, or move it out of the folder";
        let linked = "linked/more/z.rules.hcl is not read: it is behind a link to a folder; \
                      write `import \"linked/more/z.rules.hcl\" {}` in a rule file, or copy it";
        assert_eq!(warnings(), [near, linked]);
        // Following the hint clears the warning.
        write("rules/a.rules.hcl", "import \"linked/more/z.rules.hcl\" {}");
        assert_eq!(crate::read(&rules).unwrap().len(), 2);
        assert_eq!(warnings(), [near]);
    }
}
