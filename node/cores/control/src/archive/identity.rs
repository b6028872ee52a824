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
use cairn_types::durability::SkippedRecord;

use super::{Entry, skipped};

/// The common prefix of [`KEYS`].
pub const PREFIX: &str = "identity/";

/// The keys of the cluster id and the fleet id.
pub const KEYS: [&str; 2] = [CLUSTER, FLEET];

const CLUSTER: &str = "identity/cluster";
const FLEET: &str = "identity/fleet";

/// The hint for resolving a conflict between two fleets.
pub const FIX: &str = "give each fleet its own --etcd-prefix and --seed; to move a host, stop its agent and delete its \
                       state directory, but only on the side whose releases and kill switches may be lost";

/// A peer or an etcd prefix belongs to another fleet. None of its state may be applied.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FleetMismatch {
    /// The root keys differ.
    #[error(
        "belongs to cluster {}, but this node's root key belongs to cluster {}",
        theirs.short(),
        ours.short()
    )]
    Cluster { ours: Digest, theirs: Digest },
    /// The root key is the same, but the fleet ids differ.
    #[error("belongs to fleet {theirs}, but this node's state directory belongs to fleet {ours}")]
    Fleet { ours: FleetId, theirs: FleetId },
    /// The fleet id does not match `--fleet`.
    #[error("belongs to fleet {theirs}, but --fleet (CAIRN_FLEET) is {ours}")]
    Setting { ours: Pin, theirs: FleetId },
}

/// The setting `--fleet`: a fleet's id, or its first digits. The default is empty, and admits any fleet.
///
/// The pin is not stored, so a typo can be corrected until the first release creates the fleet.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Pin(String);

impl Pin {
    /// Checks the fleet id of a peer, a coordinator or a state directory against the pin.
    pub fn check(&self, fleet: Option<FleetId>) -> Result<(), FleetMismatch> {
        match fleet.filter(|id| !id.to_string().starts_with(&self.0)) {
            Some(theirs) => Err(FleetMismatch::Setting { ours: self.clone(), theirs }),
            None => Ok(()),
        }
    }

    /// Returns whether the pin is a full id rather than a prefix.
    pub fn is_complete(&self) -> bool {
        self.0.parse::<FleetId>().is_ok()
    }

    /// Returns the id for a fleet that has none, or `None` if the pin is only a prefix.
    pub fn initial_id(&self, random: FleetId) -> Option<FleetId> {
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

/// Returns a node's fleet id after a handshake with a peer or a read from its coordinator.
pub fn reconcile(
    own: Option<FleetId>,
    other: Option<FleetId>,
) -> Result<Option<FleetId>, FleetMismatch> {
    match own.zip(other) {
        Some((ours, theirs)) if ours != theirs => Err(FleetMismatch::Fleet { ours, theirs }),
        _ => Ok(own.or(other)),
    }
}

#[derive(Debug, Default, PartialEq, Eq)]
pub struct Claim {
    /// The fleet that owns the prefix. The caller must pass it to [`reconcile`].
    pub fleet: Option<FleetId>,
    /// The next entry to create, unless its key exists by then. The prefix must be read again afterwards.
    pub create: Option<Entry>,
    /// Entries that are malformed.
    pub skipped: Vec<SkippedRecord>,
}

/// Checks which fleet owns the etcd prefix, from the entries under [`PREFIX`]. `new_id` is a random id if the
/// fleet has a release, or is about to record one.
pub fn claim(
    cluster: Digest,
    own: Option<FleetId>,
    new_id: Option<FleetId>,
    stored: &[Entry],
) -> Result<Claim, FleetMismatch> {
    let mut skipped = Vec::new();
    if let Some(theirs) = read(stored, CLUSTER, &mut skipped).filter(|theirs| *theirs != cluster) {
        return Err(FleetMismatch::Cluster { ours: cluster, theirs });
    }
    let fleet = read(stored, FLEET, &mut skipped);
    reconcile(own, fleet)?;
    let expected =
        [(CLUSTER, Some(cluster.to_string())), (FLEET, own.or(new_id).map(|id| id.to_string()))];
    let mut absent =
        expected.into_iter().filter(|(expected, _)| stored.iter().all(|(key, _)| key != expected));
    let create = absent.find_map(|(key, value)| Some((key.to_owned(), value?.into())));
    Ok(Claim { fleet, create, skipped })
}

fn read<T: FromStr>(
    stored: &[Entry],
    expected: &str,
    malformed: &mut Vec<SkippedRecord>,
) -> Option<T> {
    let (key, value) = stored.iter().find(|(key, _)| key == expected)?;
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
        new_id: Option<FleetId>,
        etcd: &mut Vec<Entry>,
    ) -> Result<Claim, FleetMismatch> {
        loop {
            match claim(Digest::of(b"root"), own, new_id, etcd)? {
                Claim { create: Some(entry), .. } => etcd.push(entry),
                settled => return Ok(settled),
            }
        }
    }

    #[test]
    fn new_node_does_not_claim_emptied_etcd() {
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
            Err(FleetMismatch::Fleet { ours: OURS, theirs: THEIRS })
        );
        assert!(matches!(
            claim(Digest::of(b"other"), None, None, &etcd),
            Err(FleetMismatch::Cluster { .. })
        ));
    }

    #[test]
    fn pin_admits_one_fleet_and_creates_it_only_with_full_id() {
        for (digits, founded) in [(0, Some(THEIRS)), (12, None), (32, Some(OURS))] {
            let pin: Pin = OURS.to_string()[..digits].parse().unwrap();
            assert_eq!(pin.initial_id(THEIRS), founded);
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
