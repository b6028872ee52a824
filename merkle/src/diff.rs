//! Finds the entries in which another replica differs, by requesting summaries.

use std::collections::BTreeSet;
use std::fmt;

use crate::digest::Digest;
use crate::prefix::{DEPTH_MAX, Prefix};
use crate::summary::{LEAVES_MAX, Summary, Tag};
use crate::trie::Trie;

/// Number of worst-case summaries that fit in a 64 KiB frame. Split longer request lists into frames of this
/// size.
pub const ASKS_PER_FRAME: usize = 18;

/// Resource limits of a diff session.
///
/// Differences found before a limit is reached are valid. The caller applies them and starts a new session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DiffLimits {
    /// Maximum number of requests per session. A full comparison of n keys takes about n / 14.
    pub asks_max: usize,
    /// Maximum number of differences per session.
    pub differences_max: usize,
}

impl Default for DiffLimits {
    /// Estimated to allow about 4 MiB of responses, and 80 ms for the final root check.
    fn default() -> Self {
        DiffLimits { asks_max: 8_192, differences_max: 16_384 }
    }
}

/// A key whose values differ.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Difference {
    /// The key of the differing entry.
    pub key: Digest,
    /// The local value, or `None` if the key is absent locally.
    pub local: Option<Digest>,
    /// The remote value, or `None` if the key is absent remotely.
    pub remote: Option<Digest>,
}

/// The result of [`Diff::handle`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Step {
    /// The prefixes to request next, ascending. The responses may arrive in any number of batches.
    pub ask: Vec<Prefix>,
    /// Differences found in this step, ascending within each summary. Each key is reported once per session.
    pub differs: Vec<Difference>,
    /// Whether the session is complete, with no outstanding requests.
    pub done: bool,
    /// Whether the session is `done` and applying all differences yields the remote root. False if a limit
    /// was reached, either trie changed, or the peer sent false data. In that case, apply the differences and
    /// compare roots again later.
    pub exact: bool,
}

/// A protocol violation by the peer. The session should be dropped. Results of earlier steps remain valid,
/// and the offending summary was not used.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DiffError {
    /// A summary that was not requested, or was already received.
    Unasked {
        /// The summary's prefix.
        prefix: Prefix,
    },
    /// A summary with too many children or entries.
    TooMany {
        /// The summary's prefix.
        prefix: Prefix,
        /// The number of children or entries.
        actual: usize,
        /// The maximum allowed.
        max: usize,
    },
    /// A summary with unsorted or duplicate entries.
    Unsorted {
        /// The summary's prefix.
        prefix: Prefix,
    },
    /// A summary with an entry outside its prefix, or with children beyond the key length.
    Misplaced {
        /// The summary's prefix.
        prefix: Prefix,
    },
    /// An inner summary with no children, an invalid number of levels, or a bitmap that does not match its
    /// tags.
    Shape {
        /// The summary's prefix.
        prefix: Prefix,
        /// The number of levels.
        levels: u8,
    },
}

impl fmt::Display for DiffError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unasked { prefix } => write!(f, "unsolicited summary of {prefix}"),
            Self::TooMany { prefix, actual, max } => {
                write!(f, "the summary of {prefix} has {actual} items, limit {max}")
            }
            Self::Unsorted { prefix } => write!(f, "the summary of {prefix} is not in order"),
            Self::Misplaced { prefix } => {
                write!(f, "the summary of {prefix} has an item outside its prefix")
            }
            Self::Shape { prefix, levels } => {
                write!(f, "the summary of {prefix} does not fit its {levels} levels")
            }
        }
    }
}

impl std::error::Error for DiffError {}

/// A diff session on the pulling side. The local trie is passed to each step, so both tries may change during
/// the session.
#[derive(Clone, Debug)]
pub struct Diff {
    remote_root: Digest,
    limits: DiffLimits,
    outstanding: BTreeSet<Prefix>,
    request_count: usize,
    found: Vec<(Digest, Option<Digest>)>,
    is_truncated: bool,
}

impl Diff {
    /// Starts a session against a replica with `remote_root`, using the default limits. Also returns the
    /// first prefixes to request, which are empty if the roots are equal.
    #[must_use]
    pub fn start(local: &Trie, remote_root: Digest) -> (Diff, Vec<Prefix>) {
        Diff::with_limits(local, remote_root, DiffLimits::default())
    }

    /// Like [`Diff::start`], with custom limits.
    #[must_use]
    pub fn with_limits(
        local: &Trie,
        remote_root: Digest,
        limits: DiffLimits,
    ) -> (Diff, Vec<Prefix>) {
        let mut diff = Diff {
            remote_root,
            limits,
            outstanding: BTreeSet::new(),
            request_count: 0,
            found: Vec::new(),
            is_truncated: false,
        };
        let mut requests = Vec::new();
        if local.root() != remote_root {
            diff.request(Prefix::ROOT, &mut requests);
        }
        (diff, requests)
    }

    /// Processes any number of responses, in any order.
    ///
    /// Each response consumes one request, and requests only go deeper and are limited in number, so a
    /// session terminates whatever the peer sends.
    ///
    /// # Errors
    /// Fails at the first summary that violates the protocol. See [`DiffError`].
    pub fn handle(&mut self, local: &Trie, summaries: &[Summary]) -> Result<Step, DiffError> {
        let mut step = Step::default();
        for summary in summaries {
            check(summary)?;
            if !self.outstanding.remove(summary.prefix()) {
                return Err(DiffError::Unasked { prefix: *summary.prefix() });
            }
            match summary {
                Summary::Inner { prefix, levels, present, tags } => {
                    let bits = present.iter().flat_map(|byte| (0..8).map(move |at| byte >> at));
                    let mut tags = tags.iter().copied();
                    for (child, bit) in Summary::slots(prefix, *levels).zip(bits) {
                        // `check` verified that every set bit has a tag and that the path is not too long.
                        let remote = if bit & 1 == 1 { tags.next() } else { None };
                        if let Some(child) = child {
                            self.compare_child(local, child, remote, &mut step);
                        }
                    }
                }
                Summary::Leaves { prefix, entries } => {
                    self.compare_entries(local, prefix, entries, &mut step.differs);
                }
            }
        }
        step.ask.sort_unstable();
        step.done = self.outstanding.is_empty();
        step.exact = step.done && !self.is_truncated && self.reaches_remote_root(local);
        Ok(step)
    }

    fn compare_child(
        &mut self,
        local: &Trie,
        prefix: Prefix,
        remote: Option<Tag>,
        step: &mut Step,
    ) {
        match (local.tag(&prefix), remote) {
            (ours, theirs) if ours == theirs => {}
            (_, Some(_)) => self.request(prefix, &mut step.ask),
            (_, None) => self.compare_entries(local, &prefix, &[], &mut step.differs),
        }
    }

    /// Merges two ascending lists.
    fn compare_entries(
        &mut self,
        local: &Trie,
        prefix: &Prefix,
        remote: &[(Digest, Digest)],
        differs: &mut Vec<Difference>,
    ) {
        let mut ours = local.entries(prefix).peekable();
        let mut theirs = remote.iter().copied().peekable();
        loop {
            let key = match (ours.peek(), theirs.peek()) {
                (None, None) => return,
                (Some(a), None) => a.0,
                (None, Some(b)) => b.0,
                (Some(a), Some(b)) => a.0.min(b.0),
            };
            let local = ours.next_if(|entry| entry.0 == key).map(|entry| entry.1);
            let remote = theirs.next_if(|entry| entry.0 == key).map(|entry| entry.1);
            if local == remote {
                continue;
            }
            if self.found.len() >= self.limits.differences_max {
                self.is_truncated = true;
                return;
            }
            self.found.push((key, remote));
            differs.push(Difference { key, local, remote });
        }
    }

    fn request(&mut self, prefix: Prefix, requests: &mut Vec<Prefix>) {
        let full = self.request_count >= self.limits.asks_max
            || self.found.len() >= self.limits.differences_max;
        if full {
            self.is_truncated = true;
            return;
        }
        self.request_count += 1;
        self.outstanding.insert(prefix);
        requests.push(prefix);
    }

    /// O(found × log n) hashes on a clone, which shares all other nodes.
    fn reaches_remote_root(&self, local: &Trie) -> bool {
        let mut trie = local.clone();
        for (key, remote) in &self.found {
            match remote {
                Some(value) => trie.insert(*key, *value),
                None => trie.remove(key),
            };
        }
        trie.root() == self.remote_root
    }
}

fn check(summary: &Summary) -> Result<(), DiffError> {
    match summary {
        Summary::Inner { prefix, levels, present, tags } => {
            let prefix = *prefix;
            let slots = match levels {
                1 => 16,
                2 => 256,
                _ => return Err(DiffError::Shape { prefix, levels: *levels }),
            };
            if prefix.depth() + usize::from(*levels) > DEPTH_MAX {
                return Err(DiffError::Misplaced { prefix });
            }
            if tags.len() > slots {
                return Err(DiffError::TooMany { prefix, actual: tags.len(), max: slots });
            }
            let bits: usize = present.iter().map(|byte| byte.count_ones() as usize).sum();
            if present.len() * 8 != slots || bits != tags.len() || bits == 0 {
                return Err(DiffError::Shape { prefix, levels: *levels });
            }
        }
        Summary::Leaves { prefix, entries } => {
            let prefix = *prefix;
            if entries.len() > LEAVES_MAX {
                return Err(DiffError::TooMany { prefix, actual: entries.len(), max: LEAVES_MAX });
            }
            if entries.iter().any(|(key, _)| !prefix.contains(key)) {
                return Err(DiffError::Misplaced { prefix });
            }
            if !entries.is_sorted_by(|a, b| a.0 < b.0) {
                return Err(DiffError::Unsorted { prefix });
            }
        }
    }
    Ok(())
}
