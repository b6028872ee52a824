//! The census: a persisted member list. A controller waits for these members after it starts.
//!
//! Controllers keep it on their disks and in the archive. It has no identities of ephemeral members, so their churn
//! does not change it. Like status reports it is unsigned: a false one can only delay commands and misreport nodes.

use std::collections::BTreeSet;

use bytes::Bytes;
use cairn_gossip::NodeId;
use cairn_merkle::Digest;
use serde::{Deserialize, Deserializer, Serialize};

/// The census's key in the archive.
pub const KEY: &str = "census";

/// Maximum total size of named members (about 100). Of the rest, only channels are recorded.
const NAMED_BYTES_MAX: usize = 8 * 1024;
/// Maximum number of channels of unnamed members. Further ones are omitted.
const UNNAMED_MAX: usize = 64;
/// Maximum total size of the stopped hosts (about 300). A restarted controller learns of further ones from its peers.
const STOPPED_BYTES_MAX: usize = 32 * 1024;
const VALUE_BYTES_MAX: usize = 64 * 1024;

/// A persisted summary of the fleet's membership.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Census {
    /// Long-lived members, in order of ids.
    pub(crate) named: Vec<CensusEntry>,
    /// The channels of all other members.
    pub(crate) unnamed: BTreeSet<String>,
    /// They are not waited for.
    #[serde(deserialize_with = "appended", skip_serializing_if = "Vec::is_empty")]
    pub(crate) stopped: Vec<StoppedAgent>,
    /// The indices of those with [`StoppedAgent::is_observed`].
    #[serde(deserialize_with = "appended", skip_serializing_if = "Vec::is_empty")]
    observed: Vec<usize>,
}

fn appended<'de, D: Deserializer<'de>, T: Deserialize<'de>>(fields: D) -> Result<Vec<T>, D::Error> {
    Ok(Vec::deserialize(fields).unwrap_or_default())
}

/// An agent that has stopped while the games of a channel ran.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StoppedAgent {
    pub(crate) node: NodeId,
    pub(crate) name: String,
    pub(crate) addr: String,
    pub(crate) channel: String,
    /// The version that the games had, and the digest of the kill switches.
    pub(crate) version: Option<Digest>,
    pub(crate) kills: u64,
    /// The time of the stop since the Unix epoch. It is coarse, so that the census stays the same.
    pub(crate) minute: u64,
    /// Whether an SDK or a probe showed the games.
    #[serde(skip)]
    pub(crate) is_observed: bool,
}

/// A long-lived member.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct CensusEntry {
    pub(crate) node: NodeId,
    pub(crate) name: String,
    pub(crate) addr: String,
    pub(crate) is_controller: bool,
    pub(crate) has_games: bool,
    pub(crate) channels: Vec<String>,
}

impl Census {
    /// Returns a census within the size limits.
    pub(crate) fn new(mut named: Vec<CensusEntry>, mut unnamed: BTreeSet<String>) -> Census {
        named.sort_by_key(|one| one.node);
        let count = fitting_count(&named, NAMED_BYTES_MAX);
        unnamed.extend(named.drain(count..).flat_map(|one| one.channels));
        Census {
            named,
            unnamed: unnamed.into_iter().take(UNNAMED_MAX).collect(),
            ..Census::default()
        }
    }

    pub(crate) fn with_stopped(self, mut stopped: Vec<StoppedAgent>) -> Census {
        stopped.truncate(fitting_count(&stopped, STOPPED_BYTES_MAX));
        let observed = (0..stopped.len()).filter(|index| stopped[*index].is_observed).collect();
        Census { stopped, observed, ..self }
    }

    /// Returns whether there is no member to wait for.
    pub(crate) fn is_empty(&self) -> bool {
        self.named.is_empty() && self.unnamed.is_empty()
    }

    pub(crate) fn encode(&self) -> Bytes {
        super::encode(self)
    }

    /// Decodes a census. An invalid record counts as empty, and the next census replaces it.
    pub(crate) fn decode(value: &[u8]) -> Census {
        let mut census: Census = super::decode(value, VALUE_BYTES_MAX).unwrap_or_default();
        for index in &census.observed {
            census.stopped.get_mut(*index).into_iter().for_each(|agent| agent.is_observed = true);
        }
        census
    }
}

fn fitting_count(entries: &[impl Serialize], bytes_max: usize) -> usize {
    let mut bytes = 0;
    let fitting = entries.iter().take_while(|entry| {
        bytes += super::encode(entry).len();
        bytes <= bytes_max
    });
    fitting.count()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(number: u8) -> CensusEntry {
        CensusEntry {
            node: NodeId([number; 16]),
            name: "game-1".into(),
            addr: "game-1:7601".into(),
            is_controller: false,
            has_games: true,
            channels: vec!["hunt/prod".into()],
        }
    }

    #[test]
    fn the_format_is_stable() {
        let census = Census::new(vec![entry(1)], ["hunt/beta".into()].into());
        assert_eq!(Census::decode(&crate::golden::golden("census.bin", &census.encode())), census);
        assert!(Census::decode(b"junk").is_empty());
    }

    #[test]
    fn stopped_agents_follow_the_fields_of_earlier_releases() {
        let CensusEntry { node, name, addr, .. } = entry(2);
        let version = Some(Digest([3; 32]));
        let stopped = StoppedAgent {
            node,
            name,
            addr,
            channel: "hunt/prod".into(),
            version,
            kills: 300,
            minute: 301,
            is_observed: false,
        };
        let earlier = Census::new(vec![entry(1)], BTreeSet::new());
        let census = earlier.clone().with_stopped(vec![stopped.clone()]);
        let bytes = crate::golden::golden("census-stopped.bin", &census.encode());
        assert!(bytes.starts_with(&earlier.encode()));
        assert_eq!(Census::decode(&bytes), census);

        let observed = earlier.with_stopped(vec![StoppedAgent { is_observed: true, ..stopped }]);
        let extended = crate::golden::golden("census-observed.bin", &observed.encode());
        assert!(extended.starts_with(&bytes));
        assert_eq!(Census::decode(&extended), observed);
    }

    #[test]
    fn a_large_fleet_has_a_small_census() {
        let census = Census::new((0..=255).map(entry).collect(), BTreeSet::new());
        assert!(census.encode().len() <= NAMED_BYTES_MAX && census.unnamed.contains("hunt/prod"));
    }
}
