//! The record of a server's edited files, by version.
//!
//! Nothing on disk tells an edit by hand from a file that the server rewrites by itself. The server did that on
//! the baseline too, so a rollout counts only the files that had no edit then.

use std::collections::BTreeSet;

use cairn_merkle::Digest;
use serde::{Deserialize, Serialize};

/// Each rollout that replaces another one adds a version after their baseline.
const REPLACED_MAX: usize = 8;

/// Whether a server runs the files of the installed version. A host has the greatest value of its servers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Integrity {
    #[default]
    Intact,
    /// It has had an edit on this version, and has none now.
    Repaired,
    Edited,
}

/// Part of the [`Manifest`](super::Manifest), so that it survives a restart of the agent.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Edits {
    /// The installed version.
    version: Option<Digest>,
    /// The files in which the server may differ from it.
    current: BTreeSet<String>,
    /// The files that have had an edit since the server loaded it.
    seen: BTreeSet<String>,
    /// The earlier versions, newest first, each with the edits that it had when it was replaced.
    replaced: Vec<(Digest, BTreeSet<String>)>,
}

impl Edits {
    #[must_use]
    pub fn is_unknown(&self) -> bool {
        self.version.is_none()
    }

    /// Records the version that is about to be installed.
    pub fn begin(&mut self, version: Digest) {
        if let Some(previous) = self.version.replace(version).filter(|one| *one != version) {
            self.seen.clear();
            self.replaced.retain(|(known, _)| *known != previous);
            self.replaced.insert(0, (previous, std::mem::take(&mut self.current)));
            self.replaced.truncate(REPLACED_MAX);
        }
    }

    /// Records the files that differ now. Until the server has reloaded, the previous version may be the cause.
    pub fn observe(&mut self, files: BTreeSet<String>, has_reloaded: bool) {
        if has_reloaded {
            self.seen.extend(files.iter().cloned());
        }
        self.current = files;
    }

    /// Compares with a rollout's baseline, or with the previous version if this server has skipped the baseline.
    /// A server's first version has no comparison, and counts as intact.
    #[must_use]
    pub fn since(&self, baseline: Digest) -> Integrity {
        let found = self.replaced.iter().find(|(version, _)| *version == baseline);
        let earlier = found.or(self.replaced.first()).filter(|_| self.version != Some(baseline));
        let new = earlier.into_iter().flat_map(|(_, usual)| self.seen.difference(usual));
        let integrity = |path| match self.current.contains(path) {
            true => Integrity::Edited,
            false => Integrity::Repaired,
        };
        new.map(integrity).max().unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::Integrity::{Edited, Intact, Repaired};
    use super::*;

    /// A digit installs a version. Any other word is a scan: a letter for each edited file, and `?` if a reload
    /// is pending.
    fn after(history: &str) -> Edits {
        let mut edits = Edits::default();
        for word in history.split(' ') {
            let files = word.chars().filter(char::is_ascii_lowercase).map(String::from);
            match word.parse() {
                Ok(version) => edits.begin(Digest([version; 32])),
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
            ("1 2 a -", Repaired, "a repair"),
            ("1 2 a a?", Edited, "a postponed repair"),
            ("1 2 ab b", Edited, "a partial repair"),
            ("1 a - 2 a", Edited, "a repaired baseline"),
            ("1 a 2 a", Intact, "a server that rewrites a file"),
            ("1 a 2 ab", Edited, "an edit beside that file"),
            ("1 a 2 - 3 a", Intact, "that server did not start on a replaced version"),
            ("1 2 a 3 a", Edited, "the same edit in a replacing rollout"),
            ("1 2 a 3 a? -", Intact, "an edit of a replaced version"),
            ("1 a 2 1 - 2 a", Edited, "a second attempt"),
            ("0 1 a", Intact, "the target is not installed yet"),
            ("0 2 a", Edited, "a host that skipped the baseline"),
            ("2 a", Intact, "a new host"),
        ] {
            assert_eq!(after(history).since(Digest([1; 32])), expected, "{case}");
        }
    }
}
