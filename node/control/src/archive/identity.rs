//! Fleet identity, which keeps fleets from merging.
//!
//! An etcd prefix belongs to the first cluster (root key) that uses it. A fleet gets a random id with its
//! first release, and every node stores that id with its state. A node without an id has no state to protect:
//! it adopts the id of its coordinator or of the first peer that has one. It never creates one before there is
//! a release, so a new controller on an emptied etcd cannot lock out the fleet that is about to refill it.
//! A [`Pin`] restricts which id it adopts or creates.

use std::fmt;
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
    /// It is not the fleet that this node's settings name.
    #[error("belongs to fleet {theirs}, but --fleet (CAIRN_FLEET) is {ours}")]
    Setting {
        /// The setting.
        ours: Pin,
        /// The other.
        theirs: FleetId,
    },
}

/// The setting `--fleet`: a fleet's id, or its first digits. The default is empty, and admits any fleet.
///
/// It is not stored, so a typing error can be corrected until a release has founded that fleet.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Pin(String);

impl Pin {
    /// Checks the fleet of a peer, a coordinator or a state directory.
    ///
    /// # Errors
    /// If it is another one.
    pub fn check(&self, fleet: Option<FleetId>) -> Result<(), Foreign> {
        match fleet.filter(|id| !id.to_string().starts_with(&self.0)) {
            Some(theirs) => Err(Foreign::Setting { ours: self.clone(), theirs }),
            None => Ok(()),
        }
    }

    /// Whether it is a whole id.
    pub fn is_complete(&self) -> bool {
        self.0.parse::<FleetId>().is_ok()
    }

    /// The id for a fleet that has none. `None` if the setting is abbreviated: only a member can complete it.
    pub fn founding(&self, random: FleetId) -> Option<FleetId> {
        if self.0.is_empty() { Some(random) } else { self.0.parse().ok() }
    }
}

impl FromStr for Pin {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Pin, Self::Err> {
        let is_valid =
            matches!(text.len(), 0 | 12..=32) && text.bytes().all(|byte| byte.is_ascii_hexdigit());
        is_valid
            .then(|| Pin(text.to_ascii_lowercase()))
            .ok_or("expected a fleet id as `cairn status` shows it: 12 to 32 hexadecimal digits")
    }
}

impl fmt::Display for Pin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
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
    fn the_setting_admits_one_fleet_and_founds_it_only_with_the_whole_id() {
        for (digits, founded) in [(0, Some(THEIRS)), (12, None), (32, Some(OURS))] {
            let pin: Pin = OURS.to_string()[..digits].parse().unwrap();
            assert_eq!(pin.founding(THEIRS), founded);
            assert!(pin.check(None).is_ok() && pin.check(Some(OURS)).is_ok());
            assert_eq!(pin.check(Some(THEIRS)).is_ok(), digits == 0);
        }
        assert!("0101".parse::<Pin>().is_err() && "production-eu".parse::<Pin>().is_err());
    }

    #[test]
    fn a_malformed_id_is_reported_and_left_in_place() {
        let mut etcd = vec![(FLEET.to_owned(), "junk".into())];
        let settled = settle(Some(OURS), None, &mut etcd).unwrap();
        assert_eq!((settled.fleet, settled.skipped.len()), (None, 1));
        assert_eq!(etcd.iter().filter(|(key, _)| key == FLEET).count(), 1);
    }
}
