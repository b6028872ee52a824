//! Tracks whether the coordinator has stored the state that is in effect on this node.
//!
//! A controller that watches the coordinator reports a digest of each kind of stored state ([`StateDigests`]). Every
//! node compares these with the digests of its own state.

use std::collections::BTreeMap;

use cairn_gossip::{Notice, Replica, Time};

use cairn_types::durability::{ContentUsage, Durability, SkippedRecord, StateKind};
use cairn_types::health::{Code, Finding};

use crate::admission::Order;
pub use crate::archive::digests::StateDigests;
use crate::archive::digests::combine;
use crate::fleet::Fleet;
use crate::report::StorageReport;
use crate::timing::DURABILITY_GRACE;

/// Maximum number of skipped records in a report, and maximum length of each text in them.
const SKIPPED_MAX: usize = 3;
const CHARS_MAX: usize = 200;

/// Maximum number of parts of the archive whose skipped records or errors are remembered.
const PARTS_MAX: usize = 1_024;

/// A watcher's observation of the coordinator's state.
#[derive(Clone, Debug)]
pub enum Event {
    /// A channel's record was written or deleted.
    Record {
        /// `<ruleset>/<name>`.
        channel: String,
        /// The record's order, or its verification error. `None` if there is no record.
        stored: Option<Result<Order, String>>,
    },
    /// The archive has these notices, or later ones.
    Notices(StateDigests),
    /// The archive's content is up to date.
    Content(ContentUsage),
    /// A part of the coordinator was read. This replaces the previous result for that part.
    Checked {
        /// An arbitrary name for the part.
        part: String,
        /// The records that were skipped, or why etcd refused a request.
        result: Result<Vec<SkippedRecord>, String>,
    },
}

/// Observations from this node's own watch.
#[derive(Debug, Default)]
struct Watched {
    records: BTreeMap<String, Result<Order, String>>,
    digests: StateDigests,
    content: Option<ContentUsage>,
    findings: BTreeMap<String, Result<Vec<SkippedRecord>, String>>,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Context {
    pub(crate) is_synced: bool,
    pub(crate) is_archiver: bool,
    /// The coordinator is this node's disk, which has every record that is in effect here and written.
    pub(crate) is_embedded: bool,
    /// See [`Facts::records_unwritten`](crate::Facts::records_unwritten).
    pub(crate) has_unwritten: bool,
    /// The replica omits a kill switch that is in effect, because its successor is still being persisted.
    pub(crate) is_replacing_kill: bool,
}

#[derive(Debug, Default)]
pub(crate) struct Tracker {
    watched: Watched,
    own_report: Option<StorageReport>,
    /// The last state that a watcher confirmed. It stays while no watcher reaches the coordinator.
    confirmed: StateDigests,
    pending: Vec<StateKind>,
    pending_since: Option<Time>,
}

/// Returns the notices to archive. `key_list` is passed in because the replica gets it only after an fsync.
pub(crate) fn notices_to_archive(replica: &Replica, key_list: Notice) -> Vec<Notice> {
    let kinds = [Notice::EPOCH, Notice::KILL, Notice::RECEIPT, Notice::OUTBOX];
    let others = kinds.into_iter().flat_map(|kind| replica.notices(kind));
    std::iter::once(key_list).chain(others.cloned()).collect()
}

/// Returns the order of each record that the key list authorizes.
fn records(replica: &Replica) -> impl Iterator<Item = (&str, Order)> {
    let valid = replica.channels().filter(|name| replica.revoked(name).is_none());
    valid.map(|name| (name, replica.order(name)))
}

impl Watched {
    fn report(&self, is_archiver: bool) -> StorageReport {
        let truncate = |text: &str| text.chars().take(CHARS_MAX).collect::<String>();
        let invalid = self.records.iter().filter_map(|(channel, stored)| {
            Some(SkippedRecord {
                key: format!("v1/channel/{channel}"),
                reason: truncate(stored.as_ref().err()?),
            })
        });
        let skipped = self.findings.values().flatten().flatten();
        let skipped = skipped
            .map(|one| SkippedRecord { key: truncate(&one.key), reason: truncate(&one.reason) });
        StorageReport {
            digests: self.digests,
            content: self.content.filter(|_| is_archiver),
            skipped: invalid.chain(skipped).take(SKIPPED_MAX).collect(),
            error: self
                .findings
                .values()
                .find_map(|result| result.as_ref().err())
                .map(|error| truncate(error)),
        }
    }
}

impl Tracker {
    /// Returns whether `event` only repeats what an earlier pass over the archive found.
    pub(crate) fn is_repeat(&self, event: &Event) -> bool {
        let Watched { digests, findings, .. } = &self.watched;
        match event {
            Event::Notices(new) => *digests == StateDigests { channels: digests.channels, ..*new },
            Event::Checked { part, result } => {
                result == findings.get(part).unwrap_or(&Ok(Vec::new()))
            }
            Event::Record { .. } | Event::Content(_) => false,
        }
    }

    pub(crate) fn handle(&mut self, event: Event) {
        let Watched { records, digests, content, findings } = &mut self.watched;
        match event {
            Event::Record { channel, stored: Some(stored) } => {
                drop(records.insert(channel, stored))
            }
            Event::Record { channel, stored: None } => drop(records.remove(&channel)),
            Event::Notices(stored) => {
                *digests = StateDigests { channels: digests.channels, ..stored }
            }
            Event::Content(usage) => *content = Some(usage),
            Event::Checked { part, result } => {
                findings.remove(&part);
                if result != Ok(Vec::new()) && findings.len() < PARTS_MAX {
                    findings.insert(part, result);
                }
            }
        }
    }

    /// Discards the observations of a watch that has ended.
    pub(crate) fn end_watch(&mut self) {
        self.watched = Watched::default();
    }

    /// Compares this node's state with what the watchers have found.
    pub(crate) fn observe(
        &mut self,
        replica: &Replica,
        key_list: Notice,
        fleet: &Fleet,
        context: Context,
        now: Time,
    ) {
        let channels = combine(records(replica).map(|(_, (.., digest))| digest));
        let mut own = StateDigests {
            channels,
            ..StateDigests::of(&notices_to_archive(replica, key_list), &[])
        };
        let Watched { records: stored, digests, .. } = &mut self.watched;
        if context.is_embedded {
            if !context.has_unwritten {
                *digests = own;
            }
        } else if records(replica)
            .all(|(name, own)| matches!(stored.get(name), Some(Ok(stored)) if *stored >= own))
        {
            digests.channels = channels;
        } else if digests.channels == channels {
            // The coordinator has lost records.
            digests.channels = 0;
        }
        self.own_report = context.is_synced.then(|| self.watched.report(context.is_archiver));

        let reported: Vec<StateDigests> =
            self.reports(fleet).map(|stored| stored.digests).collect();
        self.pending.clear();
        for kind in [StateKind::Channels, StateKind::Kills, StateKind::Keys] {
            let (own, confirmed) = (*own.of_kind(kind), self.confirmed.of_kind(kind));
            if !reported.is_empty() {
                let is_stored =
                    reported.iter().copied().any(|mut digests| *digests.of_kind(kind) == own);
                *confirmed = if is_stored { own } else { 0 };
            }
            let is_unknown = kind == StateKind::Kills
                && context.is_replacing_kill
                && (!context.is_embedded || context.has_unwritten);
            self.pending.extend((is_unknown || (own != 0 && own != *confirmed)).then_some(kind));
        }
        // A budget of 0 keeps content on the controllers' disks only.
        let is_unstored =
            |content: ContentUsage| content.desired_unstored > 0 && content.budget_bytes > 0;
        if self.reports(fleet).find_map(|stored| stored.content).is_some_and(is_unstored) {
            self.pending.push(StateKind::Content);
        }
        self.pending_since = (!self.pending.is_empty()).then(|| self.pending_since.unwrap_or(now));
    }

    fn reports<'a>(&'a self, fleet: &'a Fleet) -> impl Iterator<Item = &'a StorageReport> {
        let others =
            fleet.priority_reports().filter_map(|(_, report)| report.controller.stored.as_ref());
        self.own_report.iter().chain(others)
    }

    pub(crate) fn report(&self) -> Option<StorageReport> {
        self.own_report.clone()
    }

    /// Returns whether this node's watch has found any channel record, valid or not.
    pub(crate) fn has_records(&self) -> bool {
        !self.watched.records.is_empty()
    }

    /// Returns whether this node knows every version that the coordinator's channel records name.
    pub(crate) fn knows_all_records(&self, replica: &Replica) -> bool {
        if self.own_report.is_none() {
            return self.confirmed.channels != 0 && !self.pending.contains(&StateKind::Channels);
        }
        let is_known = |(name, stored): (&String, &Result<Order, String>)| match stored {
            Ok(stored) => replica.order(name) >= *stored,
            // No node can apply an invalid record, so it needs no content.
            Err(_) => true,
        };
        self.watched.records.iter().all(is_known)
    }

    pub(crate) fn status(&self, fleet: &Fleet) -> Durability {
        let skipped = self.reports(fleet).map(|stored| &stored.skipped).max_by_key(|all| all.len());
        Durability {
            pending: self.pending.clone(),
            content: self.reports(fleet).find_map(|stored| stored.content),
            skipped: skipped.cloned().unwrap_or_default(),
            error: self.reports(fleet).find_map(|stored| stored.error.clone()),
        }
    }

    /// Returns the findings about the coordinator's copy of the fleet's state.
    pub(crate) fn findings(&self, status: &Durability, now: Time) -> Vec<Finding> {
        let is_overdue =
            self.pending_since.is_some_and(|since| now.since(since) >= DURABILITY_GRACE);
        let pending = is_overdue.then(|| {
            let kinds: Vec<&str> = status.pending.iter().map(|kind| kind.name()).collect();
            let fix = match status.pending[..] {
                [StateKind::Content] => "raise --etcd-budget, or publish the live versions again",
                _ => "keep the agents' state directories until it has",
            };
            let kinds = kinds.join(", ");
            let cause =
                format!("not durable yet: the coordinator has not confirmed the current {kinds}");
            Finding::with_fix(Code::NotDurable, &cause, fix)
        });
        let error = status.error.iter().map(|error| {
            let fix = "check etcd's quota, and that its user has readwrite on the whole prefix";
            Finding::new(
                Code::NotDurable,
                format!("the fleet's state cannot be stored: {error}"),
                fix,
            )
        });
        let skipped = status.skipped.iter();
        let skipped =
            skipped.map(|one| Finding::with_fix(Code::RecordSkipped, &one.to_string(), one.fix()));
        pending.into_iter().chain(error).chain(skipped).collect()
    }
}
