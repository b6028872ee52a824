//! The state of the embedded coordinator: plain data behind one lock.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, VecDeque};

use cairn_gossip::NodeId;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::codec::decode;
use crate::{CoordinatorError, NodeRecord, Revision, VersionRecord};

/// A value with the sequence number of the write that stored it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Stored {
    pub(super) seq: u64,
    pub(super) value: Vec<u8>,
}

impl Stored {
    pub(super) fn revision(&self) -> Revision {
        Revision::new(self.seq, &self.value)
    }

    pub(super) fn decode<T: DeserializeOwned>(&self, key: &str) -> Result<T, CoordinatorError> {
        decode(&self.value).map_err(|reason| CoordinatorError::Corrupt {
            key: key.to_owned(),
            revision: self.revision(),
            reason,
        })
    }
}

/// The state that survives a restart.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Durable {
    /// Number of times that the directory has been opened.
    pub(super) epoch: u32,
    pub(super) last_seq: u64,
    /// The versions that releases before 0.8 registered, by rule set and version. Later ones are in a
    /// [file of their own](super::versions).
    pub(super) versions: BTreeMap<(String, String), Stored>,
    /// Keyed by `<ruleset>/<name>`.
    pub(super) channels: BTreeMap<String, Stored>,
}

impl Durable {
    /// Assigns the next sequence number to `value`.
    pub(super) fn store(&mut self, value: Vec<u8>) -> Stored {
        self.last_seq += 1;
        Stored { seq: self.last_seq, value }
    }
}

/// The durable state, plus the in-memory registry and election.
#[derive(Debug, Default)]
pub(super) struct State {
    pub(super) durable: Durable,
    /// All versions in order, each with the [`Durable::last_seq`] at its registration in this process, or 0.
    pub(super) versions: Vec<(u64, VersionRecord)>,
    /// Indexes into `versions`, by rule set and version.
    numbers: BTreeMap<(String, String), usize>,
    /// The latest registration of each node, with its ticket. Dropping an older registration has no effect.
    nodes: BTreeMap<NodeId, (u64, NodeRecord)>,
    /// Tickets and names of the candidates, in arrival order. The first is the leader.
    candidates: VecDeque<(u64, String)>,
    /// Number of leaders elected in this process.
    leaders_count: u32,
    /// The last ticket issued to a registration or a candidate.
    last_ticket: u64,
}

impl State {
    pub(super) fn recovered(durable: Durable, appended: Vec<VersionRecord>) -> State {
        let mut earlier = Vec::from_iter(durable.versions.values());
        earlier.sort_by_key(|stored| stored.seq);
        let mut state = State::default();
        let earlier = earlier.into_iter().filter_map(|stored| decode(&stored.value).ok());
        earlier.chain(appended).for_each(|record| state.add_version(record));
        State { durable, ..state }
    }

    /// Adds a version, unless its number is taken.
    pub(super) fn add_version(&mut self, record: VersionRecord) {
        let key = (record.ruleset.clone(), record.version.clone());
        if let Entry::Vacant(vacant) = self.numbers.entry(key) {
            vacant.insert(self.versions.len());
            self.versions.push((self.durable.last_seq, record));
        }
    }

    pub(super) fn version(&self, ruleset: &str, version: &str) -> Option<&VersionRecord> {
        let index = self.numbers.get(&(ruleset.to_owned(), version.to_owned()))?;
        Some(&self.versions[*index].1)
    }

    /// Returns the versions of a rule set, in the order of their names.
    pub(super) fn versions_of(&self, ruleset: &str) -> Vec<VersionRecord> {
        let numbers = self.numbers.iter().filter(|(key, _)| key.0 == ruleset);
        numbers.map(|(_, index)| self.versions[*index].1.clone()).collect()
    }

    fn next_ticket(&mut self) -> u64 {
        self.last_ticket += 1;
        self.last_ticket
    }

    pub(super) fn register(&mut self, node: NodeRecord) -> u64 {
        let ticket = self.next_ticket();
        self.nodes.insert(node.id, (ticket, node));
        ticket
    }

    pub(super) fn unregister(&mut self, ticket: u64) {
        self.nodes.retain(|_, (other, _)| *other != ticket);
    }

    pub(super) fn nodes(&self) -> Vec<NodeRecord> {
        self.nodes.values().map(|(_, node)| node.clone()).collect()
    }

    pub(super) fn add_candidate(&mut self, name: String) -> u64 {
        let ticket = self.next_ticket();
        self.candidates.push_back((ticket, name));
        if self.candidates.len() == 1 {
            self.leaders_count += 1;
        }
        ticket
    }

    pub(super) fn withdraw(&mut self, ticket: u64) {
        let was_leader = self.candidates.front().is_some_and(|(first, _)| *first == ticket);
        self.candidates.retain(|(other, _)| *other != ticket);
        if was_leader && !self.candidates.is_empty() {
            self.leaders_count += 1;
        }
    }

    /// Returns the leader's ticket, name and term.
    pub(super) fn leader(&self) -> Option<(u64, &str, u64)> {
        let (ticket, name) = self.candidates.front()?;
        let term = (u64::from(self.durable.epoch) << 32) | u64::from(self.leaders_count);
        Some((*ticket, name, term))
    }
}
