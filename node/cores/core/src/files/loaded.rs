//! The record of what a server has loaded, as opposed to what is on its disk.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

/// The files that a server runs, according to its last successful reload.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Loaded {
    /// The name of the set of files. `None` from the start of a reload until it succeeds or is postponed.
    pub set: Option<String>,
    /// The files in which the server may differ from that set, whatever the disk says.
    pub deviations: BTreeMap<String, Deviation>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Deviation {
    /// Someone changed the file, and it was restored without a reload.
    Edited,
    /// The server wrote its previous settings over the file during the reload.
    Reverted,
}

impl Loaded {
    #[must_use]
    pub fn is_unknown(&self) -> bool {
        *self == Loaded::default()
    }

    /// Returns whether a reload onto `set` would change nothing for the server.
    #[must_use]
    pub fn is_same_as(&self, set: Option<&String>) -> bool {
        self.set.is_some() && self.set.as_ref() == set && self.deviations.is_empty()
    }

    /// Describes how the server differs from the installed version in this file, if it may.
    #[must_use]
    pub fn drift(&self, path: &str) -> Option<&'static str> {
        self.deviations.get(path).map(|deviation| match deviation {
            Deviation::Edited => "was restored, but the server has not reloaded it",
            Deviation::Reverted => {
                "has its previous settings, which the server saved as it exited (use an instance with `stop`)"
            }
        })
    }
}

/// Returns whether a rewritten file has every setting that a version removed, and none that it added. Spacing,
/// order and comments are ignored, because a server changes them whenever it writes the file.
#[must_use]
pub fn is_reverted(previous: &[u8], desired: &[u8], found: &[u8]) -> bool {
    let [previous, desired, found] = [previous, desired, found].map(settings);
    // The previous file may have the server's defaults, so lines that only it has are no evidence by themselves.
    !desired.is_subset(&previous)
        && previous.difference(&desired).all(|line| found.contains(line))
        && desired.difference(&previous).all(|line| !found.contains(line))
}

fn settings(file: &[u8]) -> BTreeSet<String> {
    let is_setting = |line: &String| {
        !line.is_empty() && !["#", ";", "//"].iter().any(|mark| line.starts_with(mark))
    };
    let text = String::from_utf8_lossy(file);
    text.lines().map(|line| line.split_whitespace().collect()).filter(is_setting).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_file_with_the_previous_settings_is_reverted() {
        for (previous, desired, found, expected) in [
            ("a=1", "a=2", "a=1", true),
            ("a=1", "a=2", "# saved\nb = 0\na = 1", true),
            ("# noon\na = 1\nb = 0", "a=2", "# night\na = 1\nb = 0", true),
            ("a=1", "a=1\nb=2", "a=1", true),
            ("a=1", "a=2", "a=2", false),
            ("a=1\nb=0", "a=1", "a=1\nb=0", false),
            ("a = 1\nb = 0", "a=2", "a = 2\nb = 0", false),
            ("a=1", "a=2", "a: 2", false),
            ("a=1", "# new\na=1", "a=1\nb=0", false),
            ("ban 1", "ban 1\nban 2", "ban 1\nban 2\nban 3", false),
        ] {
            let [previous, desired, bytes] = [previous, desired, found].map(str::as_bytes);
            assert_eq!(is_reverted(previous, desired, bytes), expected, "{found}");
        }
    }
}
