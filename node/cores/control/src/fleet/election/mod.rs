//! This node's relation to the coordinator: whether it watches it, runs for leader, and can write to it.
//!
//! Only a few controllers watch the coordinator. The other nodes learn its state and the leader from their reports.

mod watchers;

use cairn_gossip::{NodeId, Time};
use cairn_types::status::{CoordinatorStatus, NO_ANSWER_YET};

pub use self::watchers::WATCHERS;
use self::watchers::Watchers;
use crate::fleet::Fleet;
use crate::report::{Reachability, Report};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Candidacy {
    /// The node runs for leader.
    Candidate,
    /// The node does not run for leader. Holds the leader that members report.
    Follower(Option<NodeId>),
}

/// An update about the coordinator, from the I/O shell.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Event {
    /// The registry lists no other node to wait for.
    Alone,
    /// The watch has delivered the whole state.
    Synced,
    /// The watch lost its connection, with the reason.
    Unreachable(String),
    /// The watch has a connection again.
    Reachable,
    /// The result of a write probe: why writes are refused, or `None`.
    ReadOnly(Option<String>),
    /// The election's result: the leader's node id, if there is one.
    Leader(Option<String>),
    /// The result of the etcd prefix's ownership check: the mismatch, or `None`.
    Foreign(Option<String>),
}

/// The state of this node's own watch.
#[derive(Debug, Default)]
struct Watch {
    synced: bool,
    unreachable: Option<String>,
    read_only: Option<String>,
}

/// This node's state in the leader election, and its view of the coordinator.
#[derive(Debug)]
pub struct Election {
    /// This node's id, as the coordinator names leaders.
    node: String,
    is_controller: bool,
    watchers: Watchers,
    /// The mismatch, if the coordinator belongs to another fleet.
    foreign: Option<String>,
    /// Whether the leader is another member, which then maintains the archive.
    other_archiver: bool,
    /// Whether neither this node nor any live member is a controller.
    has_no_controller: bool,
    /// Whether [`Election::decide`] has run, which it does once the node has joined.
    has_decided: bool,
    watch: Option<Watch>,
    leader: Option<String>,
    /// Whether other members report that they reach the coordinator.
    others_reach: bool,
    /// Whether no member reaches the coordinator, and some have tried.
    others_fail: bool,
    /// The write error that watching members report.
    others_read_only: Option<String>,
    /// Whether any live node, including this one, may have a usable `controller.key`.
    has_key: bool,
}

impl Election {
    pub(crate) fn new(node: NodeId, is_controller: bool) -> Election {
        Election {
            node: node.to_string(),
            is_controller,
            foreign: None,
            other_archiver: false,
            has_no_controller: false,
            watchers: Watchers::new(node, false),
            has_decided: false,
            watch: None,
            leader: None,
            others_reach: false,
            others_fail: false,
            others_read_only: None,
            has_key: true,
        }
    }

    pub(crate) fn handle(&mut self, event: Event) {
        match (event, &mut self.watch) {
            (Event::Leader(leader), _) => self.leader = leader,
            (Event::Foreign(reason), watch) => {
                if let Some(watch) = watch.as_mut().filter(|_| reason.is_some()) {
                    *watch = Watch::default();
                }
                self.foreign = reason;
            }
            (Event::Synced, Some(watch)) => watch.synced = true,
            (Event::Unreachable(reason), Some(watch)) => watch.unreachable = Some(reason),
            (Event::Reachable, Some(watch)) => watch.unreachable = None,
            (Event::ReadOnly(reason), Some(watch)) => watch.read_only = reason,
            (Event::Alone, _) | (_, None) => {}
        }
    }

    /// Decides whether this node watches and runs for leader.
    pub(crate) fn decide(
        &mut self,
        fleet: &Fleet,
        has_key: bool,
        cannot_store: bool,
        now: Time,
    ) -> Candidacy {
        let all_reported = fleet.priority_members().all(|member| member.report.is_some());
        self.has_decided = true;
        // A stopped member stays live until it is declared down, but no longer watches or leads.
        let reports = || fleet.priority_reports().map(|(member, report)| (member.node, report));
        let others: Vec<(NodeId, Reachability)> = reports()
            .filter_map(|(node, report)| {
                Some((node, Reachability { keyless: report.keyless, ..report.reachability? }))
            })
            .collect();
        self.other_archiver = others.iter().any(|(_, reach)| reach.is_leader);
        self.has_no_controller = !self.is_controller && others.is_empty();
        self.watchers.set_keyless(!has_key);
        let watches = self.is_controller && self.watchers.decide(self.is_synced(), &others, now);
        self.watch = watches.then(|| self.watch.take().unwrap_or_default());
        self.others_reach = others.iter().any(|(_, reach)| reach.reaches);
        self.others_fail = !self.others_reach && others.iter().any(|(_, reach)| reach.failures > 0);
        let active = || reports().map(|(_, report)| report);
        self.others_read_only = active().find_map(|report| report.controller.read_only.clone());
        // Keep the previous value until every member has reported.
        let may_have_key = self.has_key && !all_reported;
        self.has_key = has_key || may_have_key || active().any(|report| !report.keyless);
        // A leader stores its steps and its timer events, so one with a full or hung disk yields to one that can write.
        let can_lead = |report: &Report| {
            !report.disk_full
                && (!report.keyless || !has_key)
                && report.reachability.is_some_and(|reach| reach.reaches)
        };
        let yields = cannot_store && active().any(can_lead);
        // A synchronised watch has checked that the coordinator is this fleet's.
        if self.watch.as_ref().is_some_and(|watch| watch.synced)
            && self.watchers.is_candidate(&others)
            && !yields
        {
            return Candidacy::Candidate;
        }
        let leader = others.iter().find(|(_, reach)| reach.is_leader).map(|(node, _)| *node);
        self.leader = leader.map(|leader| leader.to_string());
        Candidacy::Follower(leader)
    }

    /// Returns whether this node's watch has neither delivered the coordinator's state nor failed.
    pub(crate) fn is_unanswered(&self) -> bool {
        self.foreign.is_none()
            && self.watch.as_ref().is_some_and(|one| !one.synced && one.unreachable.is_none())
    }

    pub fn watches(&self) -> bool {
        self.watch.is_some()
    }

    /// Returns whether this node's own watch is connected and up to date.
    pub fn is_synced(&self) -> bool {
        self.watch.as_ref().is_some_and(|watch| watch.synced && watch.unreachable.is_none())
    }

    pub(crate) fn others_reach(&self) -> bool {
        self.others_reach
    }

    pub fn is_leader(&self) -> bool {
        self.watches() && self.leader.as_ref() == Some(&self.node)
    }

    /// Returns whether this node writes the fleet's state back to a coordinator that is behind. The leader
    /// does, or any watcher while there is none; compare-and-swap lets one of them win.
    pub fn writes_back(&self) -> bool {
        self.is_synced() && (self.leader.is_none() || self.is_leader())
    }

    /// Returns whether this node keeps the archive's content up to date: the leader, or every watcher while
    /// no node of this release leads.
    pub fn is_archiver(&self) -> bool {
        self.is_synced() && (self.is_leader() || !self.other_archiver)
    }

    /// Returns the mismatch, if this node's coordinator belongs to another fleet.
    pub fn foreign(&self) -> Option<&String> {
        self.foreign.as_ref()
    }

    pub(crate) fn has_no_controller(&self) -> bool {
        self.has_no_controller
    }

    /// Returns the error of this node's write probe, if it failed.
    pub(crate) fn own_read_only(&self) -> Option<&String> {
        self.watch.as_ref().filter(|_| self.is_synced())?.read_only.as_ref()
    }

    /// Returns the coordinator's write error, from this node's probe or else from a member's.
    pub(crate) fn read_only(&self) -> Option<&String> {
        if self.is_synced() { self.own_read_only() } else { self.others_read_only.as_ref() }
    }

    pub(crate) fn reachability(&self) -> Option<Reachability> {
        self.is_controller.then(|| self.watchers.reachability(self.is_leader()))
    }

    /// Returns the coordinator as this node sees it.
    pub fn status(&self) -> CoordinatorStatus {
        let is_usable = if self.watches() { self.is_synced() } else { self.others_reach };
        let is_connected = self.watch.as_ref().is_some_and(|watch| watch.unreachable.is_none());
        let explain = || match &self.watch {
            _ if self.foreign.is_some() => "it belongs to another fleet".to_owned(),
            _ if self.has_no_controller => "no live member is a controller".to_owned(),
            Some(Watch { unreachable: Some(reason), .. }) => reason.clone(),
            // Watchers rotate during an outage, and a new watcher must keep reporting the outage.
            watch if self.others_fail || (watch.is_none() && self.has_decided) => {
                "it is unreachable from every member that watches it".to_owned()
            }
            _ => NO_ANSWER_YET.to_owned(),
        };
        CoordinatorStatus {
            reachable: is_usable || (self.foreign.is_some() && is_connected),
            detail: (!is_usable).then(explain),
            leader: self.leader.clone(),
            watches: self.watches(),
            moves_releases: self.has_key,
            checks_games: true,
            controllers_before_0_11: Vec::new(),
        }
    }
}
