//! This node's relation to the coordinator: whether it watches it, runs for leader, and can write to it.
//!
//! Only a few controllers watch the coordinator. The other nodes learn its state and the leader from their reports.

mod watchers;

use std::time::Duration;

use cairn_gossip::{NodeId, Time};
use cairn_types::status::{CoordinatorStatus, NO_ANSWER_YET};

pub use self::watchers::WATCHERS;
use self::watchers::Watchers;
use crate::fleet::Fleet;
use crate::report::{LEVEL_ARCHIVE, Sight};

/// How long a starting node waits for the members that its seeds or the registry name, before it assumes
/// that it is alone.
const JOIN_TIMEOUT: Duration = Duration::from_secs(2);

/// A node's role in the leader election.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Standing {
    /// It runs for leader.
    Candidate,
    /// It does not. Holds the leader that members report.
    Follower(Option<NodeId>),
}

/// Something that the shell learned about the coordinator.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Event {
    /// The registry names no other node, so there is nobody to wait for.
    Alone,
    /// The watch has delivered the whole state.
    Synced,
    /// The watch lost its connection, and why.
    Unreachable(String),
    /// The watch has a connection again.
    Reachable,
    /// The result of a write probe: why writes are refused, or `None`.
    ReadOnly(Option<String>),
    /// The election's result: the leader's node id, if there is one.
    Leader(Option<String>),
    /// The result of checking whose etcd prefix it is: why this node must not use it, or `None`.
    Foreign(Option<String>),
}

/// The state of this node's own watch.
#[derive(Debug, Default)]
struct Watch {
    synced: bool,
    unreachable: Option<String>,
    read_only: Option<String>,
}

/// See the [module](self).
#[derive(Debug)]
pub struct Election {
    /// This node's id, as the coordinator names leaders.
    node: String,
    is_controller: bool,
    watchers: Watchers,
    /// Why the coordinator belongs to another fleet.
    foreign: Option<String>,
    /// Whether another member leads that maintains the archive. Agents before 0.3 do not.
    other_archivist: bool,
    /// Whether no live member is a controller, and this node is none either.
    lacks_controller: bool,
    /// Until when this node waits for other members.
    joining: Option<Time>,
    watch: Option<Watch>,
    leader: Option<String>,
    /// Whether other members report that they reach the coordinator.
    others_reach: bool,
    /// Whether none does, and some have tried in vain.
    others_fail: bool,
    /// Why it refuses the writes of the members that watch it.
    others_read_only: Option<String>,
    /// Whether a live member, this one included, has a usable `controller.key` or may have one.
    has_key: bool,
}

impl Election {
    pub(crate) fn new(node: NodeId, is_controller: bool, now: Time) -> Election {
        Election {
            node: node.to_string(),
            is_controller,
            foreign: None,
            other_archivist: false,
            lacks_controller: false,
            watchers: Watchers::new(node, false),
            joining: Some(now.plus(JOIN_TIMEOUT)),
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
            (Event::Alone, _) => self.joining = None,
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
            (_, None) => {}
        }
    }

    /// Decides whether this node watches and runs for leader. `None` while it is still joining.
    pub(crate) fn decide(&mut self, fleet: &Fleet, has_key: bool, now: Time) -> Option<Standing> {
        let all_reported = fleet.notable().all(|member| member.report.is_some());
        let has_joined = all_reported && fleet.live().next().is_some();
        if self.joining.is_some_and(|until| !has_joined && now < until) {
            return None;
        }
        self.joining = None;
        // A stopped member stays live until it is declared down, but no longer watches or leads.
        let reports = || fleet.notable_reports().map(|(member, report)| (member.node, report));
        let sights = |level: u8| -> Vec<(NodeId, Sight)> {
            let reports = reports().filter(|(_, report)| report.level >= level);
            reports
                .filter_map(|(node, report)| {
                    Some((node, Sight { keyless: report.keyless, ..report.sight? }))
                })
                .collect()
        };
        // Older watchers do not maintain the archive, so they take nobody's place.
        let (others, upgraded) = (sights(0), sights(LEVEL_ARCHIVE));
        self.other_archivist = upgraded.iter().any(|(_, sight)| sight.leads);
        self.lacks_controller = !self.is_controller && others.is_empty();
        self.watchers.set_keyless(!has_key);
        let watches = self.is_controller && self.watchers.decide(self.answers(), &upgraded, now);
        self.watch = watches.then(|| self.watch.take().unwrap_or_default());
        self.others_reach = others.iter().any(|(_, sight)| sight.reaches);
        self.others_fail = !self.others_reach && others.iter().any(|(_, sight)| sight.failures > 0);
        let staying = || reports().map(|(_, report)| report);
        self.others_read_only = staying().find_map(|report| report.read_only.clone());
        // A member that has not reported yet leaves the answer as it was.
        let may_have_key = self.has_key && !all_reported;
        self.has_key = has_key || may_have_key || staying().any(|report| !report.keyless);
        // A synchronised watch has checked that the coordinator is this fleet's.
        if self.watch.as_ref().is_some_and(|watch| watch.synced) && self.watchers.stands(&others) {
            return Some(Standing::Candidate);
        }
        let leader = others.iter().find(|(_, sight)| sight.leads).map(|(node, _)| *node);
        self.leader = leader.map(|leader| leader.to_string());
        Some(Standing::Follower(leader))
    }

    /// Whether this node has just started and may not know all members yet.
    pub fn is_joining(&self) -> bool {
        self.joining.is_some()
    }

    /// Whether this node watches the coordinator.
    pub fn watches(&self) -> bool {
        self.watch.is_some()
    }

    /// Whether this node's own watch is connected and up to date.
    pub fn answers(&self) -> bool {
        self.watch.as_ref().is_some_and(|watch| watch.synced && watch.unreachable.is_none())
    }

    /// Whether other members report that they reach the coordinator.
    pub(crate) fn others_reach(&self) -> bool {
        self.others_reach
    }

    /// Whether this node is the elected leader.
    pub fn leads(&self) -> bool {
        self.watches() && self.leader.as_ref() == Some(&self.node)
    }

    /// Whether this node writes the fleet's state back to a coordinator that is behind. The leader does, or
    /// any watcher while there is none; compare-and-swap lets one of them win.
    pub fn writes_back(&self) -> bool {
        self.answers() && (self.leader.is_none() || self.leads())
    }

    /// Whether this node keeps the archive's content up to date: the leader, or every watcher while no node of
    /// this release leads.
    pub fn is_archivist(&self) -> bool {
        self.answers() && (self.leads() || !self.other_archivist)
    }

    /// Why this node's coordinator belongs to another fleet, if it does.
    pub fn foreign(&self) -> Option<&String> {
        self.foreign.as_ref()
    }

    /// Whether this node knows no live controller.
    pub(crate) fn lacks_controller(&self) -> bool {
        self.lacks_controller
    }

    /// Why the coordinator refuses this node's writes.
    pub(crate) fn own_read_only(&self) -> Option<&String> {
        self.watch.as_ref().filter(|_| self.answers())?.read_only.as_ref()
    }

    /// Why the coordinator refuses writes, by this node's own probe or else by its members'.
    pub(crate) fn read_only(&self) -> Option<&String> {
        if self.answers() { self.own_read_only() } else { self.others_read_only.as_ref() }
    }

    pub(crate) fn sight(&self) -> Option<Sight> {
        self.is_controller.then(|| self.watchers.sight(self.leads()))
    }

    /// The coordinator as this node sees it.
    pub fn status(&self) -> CoordinatorStatus {
        let is_usable = if self.watches() { self.answers() } else { self.others_reach };
        let is_connected = self.watch.as_ref().is_some_and(|watch| watch.unreachable.is_none());
        let why = || match &self.watch {
            _ if self.foreign.is_some() => "it belongs to another fleet".to_owned(),
            _ if self.lacks_controller => "no live member is a controller".to_owned(),
            Some(Watch { unreachable: Some(reason), .. }) => reason.clone(),
            // Members take turns during an outage, and a new turn must not hide it.
            watch if self.others_fail || (watch.is_none() && !self.is_joining()) => {
                "it is unreachable from every member that watches it".to_owned()
            }
            _ => NO_ANSWER_YET.to_owned(),
        };
        CoordinatorStatus {
            reachable: is_usable || (self.foreign.is_some() && is_connected),
            detail: (!is_usable).then(why),
            leader: self.leader.clone(),
            watches: self.watches(),
            moves_releases: self.has_key,
            checks_games: true,
        }
    }
}
