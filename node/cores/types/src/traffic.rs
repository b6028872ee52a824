//! The games of a channel, and counts of their evaluations, fired rules and drops.
//!
//! Nodes exchange these types in postcard, so their fields are a wire format.

use std::collections::BTreeMap;

use cairn_merkle::Digest;
use serde::{Deserialize, Serialize};

use crate::release::Release;

/// Maximum number of triggers or rules that [`Counts`] names. The rest is counted as [`OTHER`].
pub const NAMES_MAX: usize = 500;
/// Maximum number of loot tables that [`Counts`] names.
pub const TABLES_MAX: usize = 100;
/// Maximum number of named items per table, which has at most this many entries.
const ITEMS_MAX: usize = 64;
/// Placeholder for the names beyond a limit, and for a trigger that the version does not have.
pub const OTHER: &str = "(other)";
/// Placeholder in [`Usage::triggers`] for more triggers than a node can list.
pub const ANY_TRIGGER: &str = "*";
/// Stands for all zones, if games have named too many.
pub const ANY_ZONE: &str = "*";

/// Counts by name.
pub type Tally = BTreeMap<String, u64>;

/// The ended runs of one program on one version.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProgramRuns {
    pub channel: String,
    pub version: String,
    pub program: String,
    /// The runs that closed their SDK or exited with 0.
    pub clean: u64,
    /// The part of `clean` that exited with 0 without an orderly exit, except for jobs.
    #[serde(default)]
    pub unclosed: u64,
    pub crashed: u64,
    /// Whether most runs end without reporting how, so that only their timing tells a crash.
    pub depends_on_timing: bool,
}

/// The games of one channel on one node. Both lists are empty if they only read or roll through the API.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Usage {
    /// `<ruleset>/<name>`.
    pub channel: String,
    /// The games that are connected through an SDK. Those stuck on an old version come first.
    pub games: Vec<Games>,
    /// The triggers that were evaluated in the last hour, by any interface.
    pub triggers: Vec<String>,
}

/// Processes that run the same program.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Games {
    /// The name of the executable.
    pub program: String,
    /// The SDK and its release.
    pub sdk: String,
    /// The version that the processes still run, if they do not follow the node's live version.
    pub stuck_on: Option<String>,
    /// Number of processes.
    pub count: u32,
}

impl Games {
    /// Returns the release of their SDK, if it is one of Cairn's. A studio's own socket client has its own numbers.
    pub fn release(&self) -> Option<Release> {
        let (name, number) = self.sdk.split_once(' ')?;
        Release::parse(number).filter(|_| self.is_in_process() || ["go", "node"].contains(&name))
    }

    /// Returns whether they evaluate in process, rather than over the evaluation socket.
    pub fn is_in_process(&self) -> bool {
        matches!(self.sdk.split_once(' '), Some(("rust" | "libcairn", _)))
    }
}

impl Usage {
    /// Returns whether a trigger was evaluated recently, or may have been.
    pub fn has_used(&self, trigger: &str) -> bool {
        self.triggers.iter().any(|used| used == trigger || used == ANY_TRIGGER)
    }
}

/// Evaluations and their results, with a bounded number of names.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Counts {
    /// Successful evaluations, by trigger.
    pub evaluations: Tally,
    /// Errors, by trigger.
    pub errors: Tally,
    /// The evaluations in which a rule fired.
    pub fires: Tally,
    /// Drops by table and item, whatever their quantity.
    pub drops: BTreeMap<String, Tally>,
}

/// Returns the entry for `name`, or for [`OTHER`] if `name` is new and the map already has `max` names.
fn bounded_entry<'a, T: Default>(
    map: &'a mut BTreeMap<String, T>,
    name: &str,
    max: usize,
) -> &'a mut T {
    let name = if map.len() < max || map.contains_key(name) { name } else { OTHER };
    map.entry(name.to_owned()).or_default()
}

/// Adds to the count of a trigger or a rule.
pub fn add(tally: &mut Tally, name: &str, count: u64) {
    let total = bounded_entry(tally, name, NAMES_MAX);
    *total = total.saturating_add(count);
}

/// Returns the sum of all counts.
pub fn total(tally: &Tally) -> u64 {
    tally.values().fold(0, |sum, count| sum.saturating_add(*count))
}

impl Counts {
    pub fn add_drops(&mut self, table: &str, item: &str, count: u64) {
        let total =
            bounded_entry(bounded_entry(&mut self.drops, table, TABLES_MAX), item, ITEMS_MAX);
        *total = total.saturating_add(count);
    }

    pub fn merge(&mut self, other: &Counts) {
        for (own, other) in [
            (&mut self.evaluations, &other.evaluations),
            (&mut self.errors, &other.errors),
            (&mut self.fires, &other.fires),
        ] {
            other.iter().for_each(|(name, count)| add(own, name, *count));
        }
        for (table, items) in &other.drops {
            items.iter().for_each(|(item, count)| self.add_drops(table, item, *count));
        }
    }
}

/// The traffic on one version since the channel's current generation began.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct VersionTraffic {
    pub version: String,
    pub digest: Digest,
    /// The nodes that are counted.
    pub nodes: u32,
    /// The totals of the nodes' games.
    pub counts: Counts,
    /// For each table with drops, the declared weights of its purely weighted items. For a table without
    /// weights, the drop chances in billionths.
    pub weights: BTreeMap<String, Tally>,
}

/// `GET /v1/channels/RULESET/NAME/traffic`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Traffic {
    /// `<ruleset>/<name>`.
    pub channel: String,
    /// The nodes that contributed.
    pub coverage: Coverage,
    /// One entry for each version that the nodes serve.
    pub versions: Vec<VersionTraffic>,
}

impl Traffic {
    /// Adds one node's traffic.
    pub fn merge(&mut self, node: VersionTraffic) {
        match self.versions.iter_mut().find(|known| known.digest == node.digest) {
            Some(known) => {
                known.nodes = known.nodes.saturating_add(node.nodes);
                known.counts.merge(&node.counts);
                known.weights.extend(node.weights);
            }
            None => self.versions.push(node),
        }
    }
}

/// The part of a fleet that contributed to a fleet-wide query.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Coverage {
    /// The live nodes that serve the channel and have games.
    pub serving: usize,
    /// Number of nodes that responded. In a large fleet only a sample is queried.
    pub answered: usize,
    /// The queried nodes that did not respond.
    pub missing: Vec<Missing>,
}

/// A node that did not respond.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Missing {
    pub name: String,
    pub reason: String,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_beyond_the_limits_are_counted_together_and_nothing_overflows() {
        let mut counts = Counts::default();
        for index in 0..2 * NAMES_MAX {
            add(&mut counts.fires, &index.to_string(), 1);
            counts.add_drops(&index.to_string(), &index.to_string(), 1);
        }
        assert_eq!((counts.fires.len(), total(&counts.fires)), (NAMES_MAX + 1, 1_000));
        assert_eq!(
            (counts.drops.len(), counts.drops[OTHER].len()),
            (TABLES_MAX + 1, ITEMS_MAX + 1)
        );
        add(&mut counts.fires, "0", u64::MAX);
        counts.merge(&counts.clone());
        assert_eq!((counts.fires["0"], counts.fires["1"]), (u64::MAX, 2));
    }
}
