//! Whether the coordinator has the decisions that are in effect on this node.
//!
//! A controller that watches the coordinator reports a [`Marks`] digest for each kind of decisions that it has
//! found stored. Every node compares those with the digests of its own state.

use std::collections::BTreeMap;
use std::time::Duration;

use cairn_gossip::{Notice, Replica, Time};

use cairn_types::durability::{ContentUsage, Decisions, Durability, Skipped};

use crate::admission::Order;
pub use crate::archive::marks::Marks;
use crate::archive::marks::mark;
use crate::fleet::Fleet;
use crate::report::Stored;

/// How long a decision may take to become durable before that is a problem.
const GRACE: Duration = Duration::from_secs(5);

/// Most skipped records in a report, and most characters of each text there.
const SKIPPED_MAX: usize = 3;
const CHARS_MAX: usize = 200;

/// Most parts of the archive whose skipped records or errors are remembered.
const PARTS_MAX: usize = 1_024;

/// Something that a watcher has learned about the coordinator's state.
#[derive(Clone, Debug)]
pub enum Event {
    /// A channel's record was written or deleted.
    Record {
        /// `<ruleset>/<name>`.
        channel: String,
        /// Its order, or why nodes do not accept it. `None` if there is no record.
        stored: Option<Result<Order, String>>,
    },
    /// The archive has these notices, or later ones.
    Notices(Marks),
    /// The archive's content is up to date.
    Content(ContentUsage),
    /// A part of the coordinator was read. This replaces the previous result for that part.
    Checked {
        /// Any name for it.
        part: String,
        /// The records that were skipped, or why etcd refused a request.
        result: Result<Vec<Skipped>, String>,
    },
}

/// Observations from this node's own watch.
#[derive(Debug, Default)]
struct Watched {
    records: BTreeMap<String, Result<Order, String>>,
    marks: Marks,
    content: Option<ContentUsage>,
    findings: BTreeMap<String, Result<Vec<Skipped>, String>>,
}

/// This node's relation to the coordinator, as far as it matters here.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Position {
    pub(crate) answers: bool,
    pub(crate) is_archivist: bool,
    /// The coordinator is this node's disk, which has every notice that is in effect here.
    pub(crate) is_embedded: bool,
    /// The replica omits a kill switch that is in effect, because its successor is on its way to the disk.
    pub(crate) is_replacing_kill: bool,
}

/// See the [module](self).
#[derive(Debug, Default)]
pub(crate) struct Tracker {
    watched: Watched,
    /// This node's own report.
    own: Option<Stored>,
    /// The last state that a watcher confirmed. It stays while no watcher reaches the coordinator.
    confirmed: Marks,
    pending: Vec<Decisions>,
    pending_since: Option<Time>,
}

/// The notices of this node that belong in the archive. The replica has a new `key_list` only after an fsync.
pub(crate) fn archived(replica: &Replica, key_list: Notice) -> Vec<Notice> {
    let kinds = [Notice::EPOCH, Notice::KILL, Notice::RECEIPT];
    let others = kinds.into_iter().flat_map(|kind| replica.notices(kind));
    std::iter::once(key_list).chain(others.cloned()).collect()
}

/// The order of each record that the key list authorises.
fn records(replica: &Replica) -> impl Iterator<Item = (&str, Order)> {
    let valid = replica.channels().filter(|name| replica.revoked(name).is_none());
    valid.map(|name| (name, replica.order(name)))
}

impl Watched {
    fn report(&self, is_archivist: bool) -> Stored {
        let cut = |text: &str| text.chars().take(CHARS_MAX).collect::<String>();
        let invalid = self.records.iter().filter_map(|(channel, stored)| {
            Some(Skipped {
                key: format!("v1/channel/{channel}"),
                reason: cut(stored.as_ref().err()?),
            })
        });
        let skipped = self.findings.values().flatten().flatten();
        let skipped = skipped.map(|one| Skipped { key: cut(&one.key), reason: cut(&one.reason) });
        Stored {
            marks: self.marks,
            content: self.content.filter(|_| is_archivist),
            skipped: invalid.chain(skipped).take(SKIPPED_MAX).collect(),
            error: self
                .findings
                .values()
                .find_map(|result| result.as_ref().err())
                .map(|error| cut(error)),
        }
    }
}

impl Tracker {
    pub(crate) fn handle(&mut self, event: Event) {
        let Watched { records, marks, content, findings } = &mut self.watched;
        match event {
            Event::Record { channel, stored: Some(stored) } => {
                drop(records.insert(channel, stored))
            }
            Event::Record { channel, stored: None } => drop(records.remove(&channel)),
            Event::Notices(stored) => *marks = Marks { channels: marks.channels, ..stored },
            Event::Content(usage) => *content = Some(usage),
            Event::Checked { part, result } => {
                findings.remove(&part);
                if result != Ok(Vec::new()) && findings.len() < PARTS_MAX {
                    findings.insert(part, result);
                }
            }
        }
    }

    /// Discards what a watch that has ended had found.
    pub(crate) fn end_watch(&mut self) {
        self.watched = Watched::default();
    }

    /// Compares this node's state with what the watchers have found.
    pub(crate) fn observe(
        &mut self,
        replica: &Replica,
        key_list: Notice,
        fleet: &Fleet,
        at: Position,
        now: Time,
    ) {
        let channels = mark(records(replica).map(|(_, (.., digest))| digest));
        let mut own = Marks { channels, ..Marks::of(&archived(replica, key_list), &[]) };
        let Watched { records: stored, marks, .. } = &mut self.watched;
        if at.is_embedded {
            *marks = own;
        } else if records(replica)
            .all(|(name, own)| matches!(stored.get(name), Some(Ok(stored)) if *stored >= own))
        {
            marks.channels = channels;
        } else if marks.channels == channels {
            // The coordinator has lost what it had.
            marks.channels = 0;
        }
        self.own = at.answers.then(|| self.watched.report(at.is_archivist));

        let reported: Vec<Marks> = self.reports(fleet).map(|stored| stored.marks).collect();
        self.pending.clear();
        for kind in [Decisions::Channels, Decisions::Kills, Decisions::Keys] {
            let (own, confirmed) = (*own.of_kind(kind), self.confirmed.of_kind(kind));
            if !reported.is_empty() {
                let is_stored =
                    reported.iter().copied().any(|mut marks| *marks.of_kind(kind) == own);
                *confirmed = if is_stored { own } else { 0 };
            }
            let is_unknown = kind == Decisions::Kills && at.is_replacing_kill && !at.is_embedded;
            self.pending.extend((is_unknown || (own != 0 && own != *confirmed)).then_some(kind));
        }
        // A budget of 0 says that content is to stay on disks.
        let is_unstored =
            |content: ContentUsage| content.desired_unstored > 0 && content.budget_bytes > 0;
        if self.reports(fleet).find_map(|stored| stored.content).is_some_and(is_unstored) {
            self.pending.push(Decisions::Content);
        }
        self.pending_since = (!self.pending.is_empty()).then(|| self.pending_since.unwrap_or(now));
    }

    fn reports<'a>(&'a self, fleet: &'a Fleet) -> impl Iterator<Item = &'a Stored> {
        let others = fleet.notable_reports().filter_map(|(_, report)| report.stored.as_ref());
        self.own.iter().chain(others)
    }

    pub(crate) fn report(&self) -> Option<Stored> {
        self.own.clone()
    }

    /// Whether this node's watch has found any channel record, valid or not.
    pub(crate) fn has_records(&self) -> bool {
        !self.watched.records.is_empty()
    }

    /// Whether this node knows every version that the coordinator's channel records name.
    pub(crate) fn knows_all_records(&self, replica: &Replica) -> bool {
        if self.own.is_none() {
            return self.confirmed.channels != 0 && !self.pending.contains(&Decisions::Channels);
        }
        let is_known = |(name, stored): (&String, &Result<Order, String>)| match stored {
            Ok(stored) => replica.order(name) >= *stored,
            // Nobody can apply it, so it needs no content.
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

    /// The problems to show in `status`, one sentence each.
    pub(crate) fn problems(&self, status: &Durability, now: Time) -> Vec<String> {
        let is_overdue = self.pending_since.is_some_and(|since| now.since(since) >= GRACE);
        let pending = is_overdue.then(|| {
            let kinds: Vec<&str> = status.pending.iter().map(|kind| kind.name()).collect();
            let fix = match status.pending[..] {
                [Decisions::Content] => "raise --etcd-budget, or publish the live versions again",
                _ => "keep the agents' state directories until it has",
            };
            format!(
                "not durable yet: the coordinator has not confirmed the current {}; {fix}",
                kinds.join(", ")
            )
        });
        let error =
            status.error.iter().map(|error| format!("the fleet's state cannot be stored: {error}"));
        let skipped = status.skipped.iter().map(|one| format!("{one}; {}", one.fix()));
        pending.into_iter().chain(error).chain(skipped).collect()
    }
}
