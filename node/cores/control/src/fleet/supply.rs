//! Finding the content that a node's neighbours do not supply.
//!
//! Agents hold only the versions of their own channels, so a node's neighbors may not have what it needs. It
//! then queries the controllers and the nodes of the same channels. If none has the version either, a watcher
//! reads it from etcd. Content that is still unavailable after [`MISSING_AFTER`] is reported as missing.

use std::collections::BTreeMap;

use cairn_gossip::{BundleRef, Input, Replica, Time};
use cairn_merkle::Digest;

use crate::fleet::{Fleet, Member};
use crate::report::ChannelReport;
use crate::timing::{MISSING_AFTER, RESTORE_AFTER, SUPPLY_BACKOFF_MAX, SUPPLY_BACKOFF_MIN};

/// Number of members queried per round.
const FANOUT: usize = 2;

/// The node's next step towards getting a version.
#[derive(Debug)]
pub(crate) enum Step {
    Query(Box<Input>),
    Restore(Digest),
}

#[derive(Debug)]
struct Search {
    /// Whether the node had the envelope when the search began, and its number of fragments then.
    progress: (bool, usize),
    since: Time,
    next_round: Time,
    rounds: usize,
    is_missing: bool,
}

/// The versions that this node needs, and for which it has no working source.
#[derive(Debug, Default)]
pub(crate) struct Supply {
    searches: BTreeMap<Digest, Search>,
    /// Whether a version is being fetched, so that a search may have to begin at any moment.
    is_fetching: bool,
    /// The time of the last successful search. Versions are restored one at a time, so the others may be
    /// waiting.
    found_at: Time,
}

impl Supply {
    /// Starts, continues and ends searches. `may_restore` is whether this node reads content from etcd.
    pub(crate) fn poll(
        &mut self,
        replica: &Replica,
        fleet: &Fleet,
        may_restore: bool,
        now: Time,
    ) -> Vec<Step> {
        let (mut steps, mut before) = (Vec::new(), std::mem::take(&mut self.searches));
        self.is_fetching = false;
        if before.keys().any(|digest| replica.bundle(digest).is_some_and(|bundle| bundle.complete))
        {
            self.found_at = now;
        }
        for digest in replica.bundles() {
            let Some(bundle) = replica.bundle(digest).filter(|one| one.wanted && !one.complete)
            else {
                continue;
            };
            if !bundle.lacks_source {
                self.is_fetching = true;
                continue;
            }
            let progress = (bundle.envelope, bundle.blobs_held);
            let search = before.remove(digest).filter(|search| search.progress == progress);
            let mut search = search.unwrap_or(Search {
                progress,
                since: now,
                next_round: now,
                rounds: 0,
                is_missing: false,
            });
            if search.next_round <= now {
                let (age, suppliers) = (now.since(search.since), suppliers(replica, fleet, digest));
                // Each node starts with a different supplier.
                let first = usize::from(replica.own().node.0[0]) + search.rounds * FANOUT;
                let targets = suppliers.iter().cycle().skip(first % suppliers.len().max(1));
                let targets = targets.take(FANOUT.min(suppliers.len()));
                steps.extend(
                    targets
                        .filter_map(|member| member.locate(*digest))
                        .map(Box::new)
                        .map(Step::Query),
                );
                if may_restore && (suppliers.is_empty() || age >= RESTORE_AFTER) {
                    steps.push(Step::Restore(*digest));
                }
                search.rounds += 1;
                search.next_round =
                    now.plus((age / 4).clamp(SUPPLY_BACKOFF_MIN, SUPPLY_BACKOFF_MAX));
            }
            search.is_missing |= now.since(search.since.max(self.found_at)) >= MISSING_AFTER;
            self.searches.insert(*digest, search);
        }
        steps
    }

    pub(crate) fn is_fetching(&self) -> bool {
        self.is_fetching
    }

    /// Returns whether a search has outlasted its first rounds.
    pub(crate) fn needs_more_suppliers(&self) -> bool {
        self.searches.values().any(|search| search.rounds > 2)
    }

    pub(crate) fn next_round(&self) -> Option<Time> {
        self.searches.values().map(|search| search.next_round).min()
    }

    /// Returns whether the search for a needed version has timed out.
    pub(crate) fn is_missing(&self, replica: &Replica, digest: &Digest) -> bool {
        self.searches.get(digest).is_some_and(|search| search.is_missing)
            && replica.bundle(digest).is_some_and(|bundle| bundle.lacks_source)
    }
}

/// Returns the members that should have a version: controllers, and nodes of the channels that reference it.
fn suppliers<'a>(replica: &Replica, fleet: &'a Fleet, digest: &Digest) -> Vec<&'a Member> {
    let references = |channel: &&str| {
        replica
            .channel(channel)
            .is_some_and(|record| record.versions().iter().any(|one| one.digest == *digest))
    };
    let channels: Vec<&str> = replica.channels().filter(references).collect();
    let mut suppliers: Vec<&Member> = fleet
        .active()
        .filter(|member| {
            member.is_controller()
                || channels.iter().any(|channel| member.active_digest(channel).is_some())
        })
        .collect();
    // Members that serve the version certainly have it.
    let serves = |member: &&Member| {
        channels.iter().any(|channel| member.active_digest(channel) == Some(*digest))
    };
    if suppliers.iter().any(serves) {
        suppliers.retain(|member| serves(member) || member.is_controller());
    }
    suppliers
}

/// Returns a member's active version, if a channel record still retains its content. This node's record is at
/// `generation` and references `retained`. A member drops unreferenced versions as soon as it receives a
/// record, so its last report may be stale.
pub(crate) fn available_version(
    served: &ChannelReport,
    generation: u64,
    retained: &[BundleRef],
) -> Option<Digest> {
    let is_current = served.active_generation >= generation.max(served.generation);
    served
        .active_digest
        .filter(|active| is_current || retained.iter().any(|one| one.digest == *active))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_served_version_is_supplied_only_while_a_record_retains_it() {
        let old = BundleRef { digest: Digest([1; 32]), version: "1".to_owned(), envelope_bytes: 1 };
        let check = |received, recorded, retained: &[BundleRef]| {
            let served = ChannelReport {
                channel: "hunt/prod".to_owned(),
                generation: received,
                active_generation: 6,
                active_digest: Some(old.digest),
                rejected: None,
            };
            available_version(&served, recorded, retained).is_some()
        };
        assert!(!check(6, 7, &[]), "a new chain has replaced the record, and the report is stale");
        assert!(!check(7, 0, &[]), "the member is leaving the version");
        assert!(check(6, 7, std::slice::from_ref(&old)), "it is a rollback target");
        assert!(check(6, 0, &[]), "only the member has the record, which is revoked");
    }
}
