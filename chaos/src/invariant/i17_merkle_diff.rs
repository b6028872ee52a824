//! I17: the Merkle exchange finds exactly the same differences as a comparison of all keys.
//!
//! Checks two tries instead of a history.

use std::collections::BTreeMap;

use cairn_gossip::Time;
use cairn_merkle::{Diff, Digest, Trie};

use super::Violation;

/// Maximum number of rounds in an exchange: a trie is 64 levels deep.
const ROUNDS_MAX: usize = 64;

/// Walks the diff between two tries and compares it with brute force over all keys.
pub fn check(local: &Trie, remote: &Trie, at: Time, found: &mut Vec<Violation>) {
    let mut violate = |message: String| {
        found.push(Violation { invariant: "I17", at, message });
    };
    let actual = match exchange(local, remote) {
        Ok(actual) => actual,
        Err(message) => return violate(message),
    };
    let (ours, theirs): (BTreeMap<_, _>, BTreeMap<_, _>) =
        (local.iter().collect(), remote.iter().collect());
    let mut expected: BTreeMap<Digest, (Option<Digest>, Option<Digest>)> = BTreeMap::new();
    for key in ours.keys().chain(theirs.keys()) {
        let pair = (ours.get(key).copied(), theirs.get(key).copied());
        if pair.0 != pair.1 {
            expected.insert(*key, pair);
        }
    }
    if actual != expected {
        violate(format!(
            "the exchange found {} differences, brute force {}",
            actual.len(),
            expected.len()
        ));
    }
}

type Differences = BTreeMap<Digest, (Option<Digest>, Option<Digest>)>;

fn exchange(local: &Trie, remote: &Trie) -> Result<Differences, String> {
    let mut actual = Differences::new();
    let (mut diff, mut prefixes) = Diff::start(local, remote.root());
    for _ in 0..ROUNDS_MAX {
        if prefixes.is_empty() {
            return Ok(actual);
        }
        let summaries: Vec<_> = prefixes.iter().map(|prefix| remote.summary(prefix)).collect();
        let step = diff
            .handle(local, &summaries)
            .map_err(|error| format!("the exchange failed: {error}"))?;
        for difference in step.differs {
            actual.insert(difference.key, (difference.local, difference.remote));
        }
        prefixes = step.ask;
    }
    Err(format!("the exchange did not end within {ROUNDS_MAX} rounds"))
}
