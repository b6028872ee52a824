//! The record of a server's edited files, by version.
//!
//! Nothing on disk tells an edit by hand from a file that the server rewrites by itself. The server did that on
//! the baseline too, so a rollout counts only the files that the baseline had, without an edit.

use std::collections::BTreeSet;

use cairn_merkle::Digest;
use serde::{Deserialize, Serialize};

/// Each rollout that replaces another one adds a version after their baseline.
const REPLACED_MAX: usize = 8;

/// Whether a server runs the files of the installed version. A host has the greatest value of its servers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Integrity {
    #[default]
    Intact,
    /// It has had edits on this version, and a repair has ended them.
    Repaired,
    Edited,
}

/// Part of the [`Manifest`](super::Manifest), so that it survives a restart of the agent.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Edits {
    /// The installed version.
    version: Option<Digest>,
    /// The files that are reported as drift.
    current: BTreeSet<String>,
    /// Until the server has reloaded, the previous version may be the cause of that drift.
    #[serde(skip)]
    has_reloaded: bool,
    /// The files that have had an edit since the server loaded it.
    seen: BTreeSet<String>,
    /// Those that no repair has followed. Putting a file back does not make the server read it.
    unrepaired: BTreeSet<String>,
    /// The earlier versions, newest first, each with the files that a rollout from that version ignores.
    replaced: Vec<(Digest, BTreeSet<String>)>,
}

impl Edits {
    #[must_use]
    pub fn is_unknown(&self) -> bool {
        self.version.is_none()
    }

    /// Records the version that is about to be installed. Unless it `changes_files`, the server does not reload, and
    /// keeps the edits that it has read.
    pub fn begin(&mut self, version: Digest, changes_files: bool) {
        let Some(previous) = self.version.replace(version).filter(|one| *one != version) else {
            return;
        };
        if changes_files {
            self.unrepaired.clear();
        }
        let mut usual = std::mem::take(&mut self.current);
        usual.extend(self.unrepaired.iter().cloned());
        // After a repair or a rollback, a server that saves periodically may not have saved yet.
        if let Some((_, before)) = self.replaced.first() {
            usual.extend(self.seen.intersection(before).cloned());
        }
        usual.extend(self.replaced.extract_if(.., |one| one.0 == previous).flat_map(|one| one.1));
        self.replaced.insert(0, (previous, usual));
        self.replaced.truncate(REPLACED_MAX);
        self.seen.clone_from(&self.unrepaired);
    }

    /// Records the files that the version adds. No earlier version shows whether the server rewrites them.
    pub fn add_files(&mut self, paths: impl Iterator<Item = String>) {
        if let Some((_, usual)) = self.replaced.first_mut() {
            usual.extend(paths);
        }
    }

    /// Records the files that differ now. A difference needs a repair only if two scans in a row find it: one scan
    /// can catch a server that is saving the same content.
    pub fn observe(&mut self, files: BTreeSet<String>, has_reloaded: bool) {
        self.current.retain(|path| files.contains(path));
        self.confirm();
        (self.current, self.has_reloaded) = (files, has_reloaded);
    }

    /// Makes the differences of the last scan count until their repair.
    pub fn confirm(&mut self) {
        if self.has_reloaded {
            self.seen.extend(self.current.iter().cloned());
            self.unrepaired.extend(self.current.iter().cloned());
        }
    }

    pub fn unrepaired(&self) -> impl Iterator<Item = &String> {
        self.unrepaired.iter()
    }

    pub fn mark_repaired(&mut self, path: &str) {
        self.unrepaired.remove(path);
    }

    /// Compares with a rollout's baseline, or with the previous version if this server has skipped the baseline.
    /// A server's first version has no comparison, and counts as intact.
    #[must_use]
    pub fn since(&self, baseline: Digest) -> Integrity {
        let found = self.replaced.iter().find(|(version, _)| *version == baseline);
        let earlier = found.or(self.replaced.first()).filter(|_| self.version != Some(baseline));
        let has_new =
            |files: &BTreeSet<String>| earlier.is_some_and(|(_, usual)| !files.is_subset(usual));
        if has_new(&self.unrepaired) || (self.has_reloaded && has_new(&self.current)) {
            Integrity::Edited
        } else if has_new(&self.seen) {
            Integrity::Repaired
        } else {
            Integrity::Intact
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Integrity::{Edited, Intact, Repaired};
    use super::*;

    /// A digit installs a version, with `=` if it changes no file. `!` repairs the file `a`, and `+a` adds it. Any
    /// other word is a scan: a letter for each edited file, and `?` if a reload is pending.
    fn after(history: &str) -> Edits {
        let mut edits = Edits::default();
        for word in history.split(' ') {
            let files = word.chars().filter(char::is_ascii_lowercase).map(String::from);
            match word.trim_end_matches('=').parse() {
                Ok(version) => edits.begin(Digest([version; 32]), !word.ends_with('=')),
                Err(_) if word == "!" => edits.mark_repaired("a"),
                Err(_) if word.starts_with('+') => edits.add_files(files),
                Err(_) => edits.observe(files.collect(), !word.ends_with('?')),
            }
        }
        edits
    }

    #[test]
    fn only_files_that_were_intact_on_the_baseline_count() {
        for (history, expected, case) in [
            ("1 2 -", Intact, "no edit"),
            ("1 2 a", Edited, "an edit"),
            ("1 2 a 2 a", Edited, "the next step"),
            ("1 2 a a ! -", Repaired, "a repair"),
            ("1 2 a -", Intact, "a file that is being saved"),
            ("1 2 a a -", Edited, "a file that is only put back"),
            ("1 2 a a - 3= -", Edited, "a replacing rollout that does not reload it"),
            ("1 2 a a - 3= ! -", Repaired, "its repair"),
            ("1 2 a a - 3 -", Intact, "a replacing rollout that reloads it"),
            ("0 a a - 1= - 2= -", Intact, "a file that was put back before the rollout"),
            ("1 2 a a?", Edited, "a postponed repair"),
            ("1 2 ab ab ! b", Edited, "a partial repair"),
            ("1 a a ! - 2 a", Edited, "a repaired baseline"),
            ("1 a 2 a", Intact, "a server that rewrites a file"),
            ("1 a 2 ab", Edited, "an edit beside that file"),
            ("1 a 2 - 3 a", Intact, "that server did not start on a replaced version"),
            ("1 a 2 1 - 3 a", Intact, "it has not saved since a rollback"),
            ("0 a 1 a a ! - 2 a", Intact, "it has not saved since a repair"),
            ("1 2 a 3 a", Edited, "the same edit in a replacing rollout"),
            ("1 2 a 3 a? -", Intact, "an edit of a replaced version"),
            ("1 2 a 1 - 2 a", Edited, "a second attempt"),
            ("0 1 a", Intact, "the target is not installed yet"),
            ("0 2 a", Edited, "a host that skipped the baseline"),
            ("1 2 +a a a", Intact, "a file that the version adds"),
            ("1 2 +a ab", Edited, "an edit beside an added file"),
            ("1 2 +a - 3 a", Intact, "a file that a replaced rollout has added"),
            ("0 1 +a - 2 a", Edited, "a file that the baseline has added"),
            ("2 a", Intact, "a new host"),
        ] {
            assert_eq!(after(history).since(Digest([1; 32])), expected, "{case}");
        }
    }
}
