//! An injected fault, and the hosts that it touches.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::deployment::Layout;
use crate::network::Topology;
use crate::scenario::Action;

/// A step that disturbs the fleet.
#[derive(Clone, Debug)]
pub(crate) struct Fault {
    pub(crate) action: Action,
    /// The groups of a partition, and otherwise one group.
    groups: Vec<BTreeSet<u8>>,
    /// The hosts of all groups.
    pub(crate) hosts: BTreeSet<u8>,
    pub(crate) from: Duration,
    /// [`Duration::MAX`] while it lasts.
    pub(crate) to: Duration,
}

impl Fault {
    pub(crate) fn new(action: Action, groups: Vec<BTreeSet<u8>>, from: Duration) -> Fault {
        let hosts = groups.iter().flatten().copied().collect();
        Fault { action, groups, hosts, from, to: Duration::MAX }
    }

    pub(crate) fn overlaps(&self, from: Duration, to: Duration) -> bool {
        self.from <= to && from <= self.to
    }

    /// Returns the percentage of packets that it drops in this direction.
    pub(crate) fn loss(&self, from: u8, to: u8) -> u8 {
        let has_both = |group: &BTreeSet<u8>| group.contains(&from) && group.contains(&to);
        match self.action {
            Action::Mute { loss, .. } if self.hosts.contains(&from) => loss,
            Action::Isolate { .. } if self.hosts.contains(&from) != self.hosts.contains(&to) => 100,
            Action::Partition { .. } if !self.groups.iter().any(has_both) => 100,
            _ => 0,
        }
    }

    /// Whether it makes a host's agent unable to work, without a graceful stop.
    pub(crate) fn disables(&self, host: u8) -> bool {
        self.hosts.contains(&host)
            && matches!(
                self.action,
                Action::Kill { .. }
                    | Action::Pause { .. }
                    | Action::Replace { .. }
                    | Action::Lose { .. }
                    | Action::Drain { .. }
                    | Action::Fill { .. }
            )
    }

    fn breaks_link(&self, a: u8, b: u8) -> bool {
        // The agents do not know the address of a controller that has moved.
        let is_moved = matches!(self.action, Action::Move) && (a == 0 || b == 0);
        is_moved || self.loss(a, b) > 0 || self.loss(b, a) > 0
    }

    fn stops_relaying(&self, host: u8) -> bool {
        let is_off = matches!(
            self.action,
            Action::Stop { .. }
                | Action::Reboot { .. }
                | Action::ScaleIn { .. }
                | Action::HangDisk { .. }
        );
        self.disables(host) || is_off && self.hosts.contains(&host)
    }
}

/// The paths between hosts during some faults.
pub(crate) struct Paths<'a> {
    pub(crate) layout: Layout,
    pub(crate) topology: &'a Topology,
    pub(crate) faults: Vec<&'a Fault>,
}

impl Paths<'_> {
    /// Whether sound links connect two hosts, directly or through working agents.
    pub(crate) fn connect(&self, a: u8, b: u8) -> bool {
        let mut reached = BTreeSet::from([a]);
        let mut relays = vec![a];
        while let Some(relay) = relays.pop() {
            for host in (0..self.layout.hosts).filter(|host| self.has_link(relay, *host)) {
                if reached.insert(host)
                    && !self.faults.iter().any(|fault| fault.stops_relaying(host))
                {
                    relays.push(host);
                }
            }
        }
        reached.contains(&b)
    }

    /// Whether a host is cut off from the controllers. Those that are cut off from etcd count only if all are.
    pub(crate) fn cut_off(&self, host: u8) -> bool {
        let has_etcd = |controller| self.has_link(controller, self.layout.hosts);
        let mut controllers = 0..self.layout.controllers();
        let is_etcd_lost = !controllers.clone().any(has_etcd);
        !controllers.any(|other| (is_etcd_lost || has_etcd(other)) && self.connect(host, other))
    }

    fn has_link(&self, a: u8, b: u8) -> bool {
        self.topology.can_connect(a, b) && !self.faults.iter().any(|fault| fault.breaks_link(a, b))
    }
}
