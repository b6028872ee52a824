//! Detects files that look like rules but are not read: an editor, a browser or Windows gave them a slightly
//! wrong name, or they are behind a symbolic link to a folder.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use cairn_ruleset::lang::{SUFFIX, Source, TEST_SUFFIX};

use crate::{FOLDER_DEPTH_MAX, import_path, is_ours, is_source};

/// Most files that are named: what is behind them is likely of the same kind.
pub const OVERLOOKED_COUNT_MAX: usize = 20;
/// Most entries that are looked at behind one link.
const LINKED_COUNT_MAX: usize = 10_000;

/// A file that [`crate::read`] passes over although it looks like rules.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
#[error("{name} is not read: {}", match .why {
    Why::Name { .. } => "its name is not that of a rule file",
    Why::Link => "it lies behind a link to a folder",
})]
pub struct Overlooked {
    /// Its path, relative to the folder of the rules.
    pub name: String,
    /// What keeps it out.
    pub why: Why,
}

/// What keeps a file out.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Why {
    /// Its name is nearly right.
    Name {
        /// The right one.
        meant: String,
    },
    /// Folders behind links are not entered: what they point to can change unseen.
    Link,
}

impl Overlooked {
    /// What to do about it.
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

/// What was left out below a folder whose rules are `read`, in order of names; at most
/// [`OVERLOOKED_COUNT_MAX`]. A folder that cannot be listed is [`crate::read`]'s to report.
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
    /// Real paths of what is read.
    known: BTreeSet<PathBuf>,
    found: Vec<Overlooked>,
}

impl Walk {
    fn folder(&mut self, path: &Path, prefix: &str, depth: usize) {
        for (leaf, path) in entries(path) {
            if self.found.len() >= OVERLOOKED_COUNT_MAX {
                return;
            }
            let name = format!("{prefix}{leaf}");
            let Ok(about) = fs::symlink_metadata(&path) else { continue };
            if about.is_dir() && depth < FOLDER_DEPTH_MAX {
                self.folder(&path, &format!("{name}/"), depth + 1);
            } else if about.is_symlink() && path.is_dir() {
                let mut left = LINKED_COUNT_MAX;
                if let Some(inner) = self.behind(&path, &format!("{name}/"), depth + 1, &mut left) {
                    self.found.push(Overlooked { name: inner, why: Why::Link });
                }
            } else if about.is_file()
                && let Some(meant) = meant(&leaf)
            {
                let why = Why::Name { meant: format!("{prefix}{meant}") };
                self.found.push(Overlooked { name, why });
            }
        }
    }

    /// The first rule file behind a link that is not read in another way. Further links are not followed, so
    /// there is no way back.
    fn behind(&self, path: &Path, prefix: &str, depth: usize, left: &mut usize) -> Option<String> {
        for (leaf, path) in entries(path) {
            *left = left.checked_sub(1)?;
            let name = format!("{prefix}{leaf}");
            let about = fs::symlink_metadata(&path).ok()?;
            if about.is_dir() && depth < FOLDER_DEPTH_MAX {
                let inner = self.behind(&path, &format!("{name}/"), depth + 1, left);
                if inner.is_some() {
                    return inner;
                }
            } else if about.is_file() && is_source(&path) {
                let real = fs::canonicalize(&path).ok()?;
                if !self.known.contains(&real) {
                    return Some(name);
                }
            }
        }
        None
    }
}

/// What lies in a folder, in order of names; hidden files are nobody's business.
fn entries(path: &Path) -> Vec<(String, PathBuf)> {
    let listed = fs::read_dir(path).into_iter().flatten().flatten();
    let named =
        listed.map(|entry| (entry.file_name().to_string_lossy().into_owned(), entry.path()));
    let mut all: Vec<_> = named.filter(|(leaf, _)| !leaf.starts_with('.')).collect();
    all.sort();
    all
}

/// The name that a file should have whose own is nearly that of rules or tests. Copies that editors leave
/// (`x.rules.hcl.bak`, `x.rules.hcl~`) are meant to stay out.
fn meant(leaf: &str) -> Option<String> {
    let lower = leaf.to_ascii_lowercase();
    let (_, behind) = lower.rsplit_once(".hcl")?;
    let near = behind.is_empty() || behind == ".txt" || behind.starts_with([' ', '(']);
    if !near || is_ours(Path::new(leaf)) {
        return None;
    }
    let mut stem = String::new();
    for (index, part) in leaf.split('.').enumerate() {
        let rest = if index == 0 { None } else { behind_word(part) };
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

/// What follows in a part of a name that begins with a word of our suffixes: ` (1)` in `rules (1)`.
fn behind_word(part: &str) -> Option<&str> {
    ["rules", "rule", "test", "hcl", "txt"].iter().find_map(|word| {
        let (head, rest) = part.split_at_checked(word.len())?;
        let whole = !rest.starts_with(|c: char| c.is_alphanumeric());
        (whole && head.eq_ignore_ascii_case(word)).then_some(rest)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_that_are_nearly_right_have_a_right_one() {
        for (leaf, expected) in [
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
            assert_eq!(meant(leaf).as_deref(), expected, "{leaf}");
        }
    }

    #[test]
    fn files_behind_links_are_named_unless_they_are_read_in_another_way() {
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
        let told = || -> Vec<String> {
            let found = overlooked(&rules, &crate::read(&rules).unwrap());
            found.iter().map(|one| format!("{one}; {}", one.hint())).collect()
        };
        let near = "deep/b.hcl is not read: its name is not that of a rule file; \
                    rename it to deep/b.rules.hcl, or move it out of the folder";
        let linked = "linked/more/z.rules.hcl is not read: it lies behind a link to a folder; \
                      write `import \"linked/more/z.rules.hcl\" {}` in a rule file, or copy it";
        assert_eq!(told(), [near, linked]);
        // What the hint says helps.
        write("rules/a.rules.hcl", "import \"linked/more/z.rules.hcl\" {}");
        assert_eq!(crate::read(&rules).unwrap().len(), 2);
        assert_eq!(told(), [near]);
    }
}
