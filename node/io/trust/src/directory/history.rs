//! `keys.history`: the edits that led to a directory's key list.
//!
//! A list does not show whether it lacks something on purpose, or because it comes from an outdated copy. Each
//! line has the digest of a list that was edited into the next line's. If that list discards the decisions of a
//! revoked key, the key's id follows.

use std::fmt::Write as _;
use std::path::Path;

use cairn_bundle::key::KeyId;
use cairn_bundle::trust::Keyring;
use cairn_merkle::Digest;

use super::{TrustDirError, files};

const FILE: &str = "keys.history";
/// Maximum number of lists, which keeps the file within its size limit. The oldest are dropped.
const LISTS_MAX: usize = 512;

/// A key list and its known ancestors, oldest first, each with the key that it discards.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct History(Vec<(Digest, Option<String>)>);

impl History {
    /// Reads the history of the directory's list. A list that came from elsewhere has no known ancestors, and a
    /// missing or damaged file shows none.
    pub fn read(dir: &Path, keyring: &Keyring) -> History {
        let bytes = files::read(&dir.join(FILE)).unwrap_or_default();
        History::parse(&String::from_utf8_lossy(&bytes), digest(keyring))
    }

    fn parse(text: &str, current: Digest) -> History {
        let lines = text.lines().map_while(|line| {
            let mut words = line.split_whitespace();
            Some((words.next()?.parse().ok()?, words.next().map(str::to_owned)))
        });
        let mut lists: Vec<(Digest, Option<String>)> = lines.collect();
        match lists.iter().position(|(list, _)| *list == current) {
            Some(index) => lists.truncate(index + 1),
            None => lists = vec![(current, None)],
        }
        History(lists)
    }

    /// Returns whether the directory's list is `keyring`, or was edited from it.
    pub fn contains(&self, keyring: &Keyring) -> bool {
        let wanted = digest(keyring);
        self.0.iter().any(|(list, _)| *list == wanted)
    }

    /// Returns the ids of the keys that were last revoked with `--discard`.
    pub fn discarded(&self) -> impl Iterator<Item = &str> {
        self.0.iter().filter_map(|(_, key)| key.as_deref())
    }

    pub(super) fn forget_discard(&mut self, key: KeyId) {
        let id = key.to_string();
        for (_, discarded) in &mut self.0 {
            discarded.take_if(|discarded| *discarded == id);
        }
    }

    /// Appends a list, and replaces the file.
    pub(super) fn append(
        mut self,
        dir: &Path,
        keyring: &Keyring,
        discarded: Option<KeyId>,
    ) -> Result<(), TrustDirError> {
        self.0.push((digest(keyring), discarded.map(|key| key.to_string())));
        files::replace(&dir.join(FILE), self.encode().as_bytes())
    }

    fn encode(&self) -> String {
        let mut text = String::new();
        for (list, discarded) in &self.0[self.0.len().saturating_sub(LISTS_MAX)..] {
            // Writing to a string cannot fail.
            let _ = match discarded {
                Some(key) => writeln!(text, "{list} {key}"),
                None => writeln!(text, "{list}"),
            };
        }
        text
    }
}

fn digest(keyring: &Keyring) -> Digest {
    Digest::of(&keyring.signed().encode())
}

#[cfg(test)]
mod tests {
    use super::*;

    const GOLDEN: &str = include_str!("../golden/keys-history.txt");

    #[test]
    fn only_the_lists_up_to_the_current_one_are_its_ancestors() {
        let read = |current| History::parse(GOLDEN, Digest([current; 32]));
        let mut latest = read(3);
        assert_eq!(latest.encode(), GOLDEN);
        assert!(latest.discarded().eq([KeyId([7; 16]).to_string().as_str()]));
        latest.forget_discard(KeyId([7; 16]));
        assert_eq!(latest.discarded().count(), 0);
        for current in [1, 9] {
            assert_eq!(read(current), History(vec![(Digest([current; 32]), None)]));
        }
        assert_eq!(History::parse(&format!("<<<\n{GOLDEN}"), Digest([3; 32])).0.len(), 1);
    }
}
