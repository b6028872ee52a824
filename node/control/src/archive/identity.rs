//! Fleet identity, which keeps fleets from merging.
//!
//! An etcd prefix belongs to the first cluster (root key) that uses it. A fleet gets a random id with its
//! first release, and every node stores that id with its state. A node without an id has no state to protect:
//! it adopts the id of its coordinator or of the first peer that has one. It never creates one before there is
//! a release, so a new controller on an emptied etcd cannot lock out the fleet that is about to refill it.

use std::str::FromStr;

use cairn_gossip::FleetId;
use cairn_merkle::Digest;
use cairn_types::durability::Skipped;

use super::{Entry, skipped};

/// The common prefix of its keys.
pub const PREFIX: &str = "identity/";

/// Its keys.
pub const KEYS: [&str; 2] = [CLUSTER, FLEET];

const CLUSTER: &str = "identity/cluster";
const FLEET: &str = "identity/fleet";

/// How to resolve a conflict between two fleets.
pub const FIX: &str = "give each fleet its own --etcd-prefix and --seed; to move a host, stop its agent and delete its \
                       state directory, but only on the side whose releases and kill switches may be lost";

/// A peer or an etcd prefix belongs to another fleet. Nothing of it may be applied.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Foreign {
    /// It has other keys.
    #[error(
        "belongs to cluster {}, but this node's root key belongs to cluster {}",
        theirs.short(),
        ours.short()
    )]
    Cluster {
        /// This node's.
        ours: Digest,
        /// The other.
        theirs: Digest,
    },
    /// It has the same keys, but another coordinator has ordered its state.
    #[error("belongs to fleet {theirs}, but this node's state directory belongs to fleet {ours}")]
    Fleet {
        /// This node's.
        ours: FleetId,
        /// The other.
        theirs: FleetId,
    },
}

/// The fleet of a node after it has met a peer or read its coordinator.
///
/// # Errors
/// If the two belong to different fleets.
pub fn meet(own: Option<FleetId>, other: Option<FleetId>) -> Result<Option<FleetId>, Foreign> {
    match own.zip(other) {
        Some((ours, theirs)) if ours != theirs => Err(Foreign::Fleet { ours, theirs }),
        _ => Ok(own.or(other)),
    }
}

/// The result of [`claim`].
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Claim {
    /// The fleet that the prefix belongs to. This node must [`meet`] it.
    pub fleet: Option<FleetId>,
    /// The next entry to create, unless its key exists by then. The prefix must be read again afterwards.
    pub create: Option<Entry>,
    /// Entries that are malformed.
    pub skipped: Vec<Skipped>,
}

/// Checks whose prefix this is, from the entries under [`PREFIX`]. `founding` is a random id if the fleet has a
/// release, or is about to record one.
///
/// # Errors
/// If it belongs to another fleet.
pub fn claim(
    cluster: Digest,
    own: Option<FleetId>,
    founding: Option<FleetId>,
    stored: &[Entry],
) -> Result<Claim, Foreign> {
    let mut skipped = Vec::new();
    if let Some(theirs) = read(stored, CLUSTER, &mut skipped).filter(|theirs| *theirs != cluster) {
        return Err(Foreign::Cluster { ours: cluster, theirs });
    }
    let fleet = read(stored, FLEET, &mut skipped);
    meet(own, fleet)?;
    let wanted =
        [(CLUSTER, Some(cluster.to_string())), (FLEET, own.or(founding).map(|id| id.to_string()))];
    let mut absent =
        wanted.into_iter().filter(|(wanted, _)| stored.iter().all(|(key, _)| key != wanted));
    let create = absent.find_map(|(key, value)| Some((key.to_owned(), value?.into())));
    Ok(Claim { fleet, create, skipped })
}

fn read<T: FromStr>(stored: &[Entry], wanted: &str, malformed: &mut Vec<Skipped>) -> Option<T> {
    let (key, value) = stored.iter().find(|(key, _)| key == wanted)?;
    let id = str::from_utf8(value).ok().and_then(|text| text.trim().parse().ok());
    if id.is_none() {
        malformed.push(skipped(
            key,
            "not a hexadecimal id, so it does not protect the prefix from other fleets".to_owned(),
        ));
    }
    id
}

#[cfg(test)]
mod tests {
    use super::*;

    const OURS: FleetId = FleetId([1; 16]);
    const THEIRS: FleetId = FleetId([2; 16]);

    fn settle(
        own: Option<FleetId>,
        founding: Option<FleetId>,
        etcd: &mut Vec<Entry>,
    ) -> Result<Claim, Foreign> {
        loop {
            match claim(Digest::of(b"root"), own, founding, etcd)? {
                Claim { create: Some(entry), .. } => etcd.push(entry),
                settled => return Ok(settled),
            }
        }
    }

    #[test]
    fn a_new_node_on_an_emptied_etcd_leaves_it_to_its_fleet() {
        let mut etcd = Vec::new();
        assert_eq!(settle(None, None, &mut etcd).unwrap().fleet, None);
        assert_eq!(settle(Some(OURS), Some(THEIRS), &mut etcd).unwrap().fleet, Some(OURS));
        assert_eq!(settle(None, Some(THEIRS), &mut etcd).unwrap().fleet, Some(OURS));
    }

    #[test]
    fn another_fleet_and_another_cluster_are_refused() {
        let mut etcd = Vec::new();
        settle(None, Some(THEIRS), &mut etcd).unwrap();
        assert_eq!(
            settle(Some(OURS), None, &mut etcd),
            Err(Foreign::Fleet { ours: OURS, theirs: THEIRS })
        );
        assert!(matches!(
            claim(Digest::of(b"other"), None, None, &etcd),
            Err(Foreign::Cluster { .. })
        ));
    }

    #[test]
    fn a_malformed_id_is_reported_and_left_in_place() {
        let mut etcd = vec![(FLEET.to_owned(), "junk".into())];
        let settled = settle(Some(OURS), None, &mut etcd).unwrap();
        assert_eq!((settled.fleet, settled.skipped.len()), (None, 1));
        assert_eq!(etcd.iter().filter(|(key, _)| key == FLEET).count(), 1);
    }
}
