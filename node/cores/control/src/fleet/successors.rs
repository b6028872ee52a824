//! Decides whether a live node with a new state directory has replaced one that is gone.
//!
//! Neither an address nor a name identifies a host: sites behind NAT use the same private addresses, and hosts from
//! one image share their name. A successor has both, or an address at which a controller can dial it.

use std::collections::{BTreeMap, BTreeSet};

use cairn_gossip::{Peer, Time};

use super::{Fleet, Member, PortCheck};
use crate::report::Report;
use crate::timing::{DETECTION_MAX, IDENTITY_CHECK_INTERVAL, OVERLAP_MAX};

/// Maximum number of addresses that a controller reports. Lost hosts at further ones stay listed.
const DIALABLE_MAX: usize = 1_024;

/// A live node at an address.
#[derive(Debug)]
struct Occupant<'a> {
    name: &'a str,
    known_since: Time,
}

/// The names and addresses of the live nodes.
#[derive(Debug, Default)]
pub(crate) struct LiveNodes<'a> {
    names: BTreeSet<&'a str>,
    addrs: BTreeMap<String, Vec<Occupant<'a>>>,
    /// The addresses of the controllers, and those that one has reported as dialable.
    dialable: BTreeSet<&'a str>,
    has_embedded: bool,
}

impl<'a> LiveNodes<'a> {
    pub(crate) fn of(fleet: &'a Fleet, own: &'a Report) -> LiveNodes<'a> {
        let mut nodes = LiveNodes::default();
        nodes.add(&own.name, own.addr.clone(), fleet.clock.unwrap_or_default().0);
        for member in fleet.active() {
            let addr = member.live.as_ref().map(|(_, addr)| addr.to_string()).unwrap_or_default();
            nodes.add(
                member.report.as_ref().map_or("", |report| &report.name),
                addr,
                member.known_since,
            );
        }
        let live = fleet.priority_reports().map(|(_, report)| report).chain([own]);
        for report in live.filter(|report| report.reachability.is_some()) {
            nodes.dialable.insert(&report.addr);
            nodes.has_embedded |= report.controller.is_embedded;
        }
        let reports = fleet.all().filter_map(|member| member.report.as_deref()).chain([own]);
        nodes
            .dialable
            .extend(reports.flat_map(|report| &report.controller.dialable).map(String::as_str));
        nodes
    }

    fn add(&mut self, name: &'a str, addr: String, known_since: Time) {
        self.names.insert(name);
        self.addrs.entry(addr).or_default().push(Occupant { name, known_since });
    }

    /// Returns whether a member is gone and a live node has replaced it.
    pub(crate) fn replaces(&self, member: &Member) -> bool {
        let gone = member.report.as_ref().filter(|_| member.down.is_some() || member.is_leaving());
        let down_at = member.down.map_or(Time::ZERO, |down| down.failed_at());
        gone.is_some_and(|gone| self.has_successor(gone, member.is_missed(), down_at))
    }

    /// A pod or a retired host hides nothing, so less evidence is enough. A fleet has one embedded controller,
    /// wherever it runs.
    fn has_successor(&self, gone: &Report, is_missed: bool, down_at: Time) -> bool {
        if is_missed {
            self.has_taken_over(&gone.name, &gone.addr, down_at)
                || !gone.is_leaving && gone.controller.is_embedded && self.has_embedded
        } else {
            self.has_one_newcomer(None, &gone.addr, down_at)
                || gone.is_leaving && self.names.contains(gone.name.as_str())
        }
    }

    /// Returns whether a live node has replaced the host with this name and address.
    pub(crate) fn has_taken_over(&self, name: &str, addr: &str, down_at: Time) -> bool {
        let is_dialable = self.dialable.contains(addr);
        self.has_one_newcomer(Some(name), addr, down_at)
            || is_dialable && self.has_one_newcomer(None, addr, down_at)
    }

    /// Nodes that have an address at the same time are at different sites.
    fn has_one_newcomer(&self, name: Option<&str>, addr: &str, down_at: Time) -> bool {
        let all = self.addrs.get(addr).into_iter().flatten();
        let mut matching = all.filter(|occupant| name.is_none_or(|name| name == occupant.name));
        matching.next().is_some_and(|occupant| down_at.since(occupant.known_since) <= OVERLAP_MAX)
            && matching.next().is_none()
    }
}

/// A controller's dials to the live members that have the address of a missed host.
///
/// Only a handshake counts, because another machine or a proxy may accept connections at a private address.
#[derive(Debug, Default)]
pub(crate) struct Dialable {
    /// The addresses at which such a member has answered, each with the last time that it was there.
    addrs: BTreeMap<String, Time>,
    dials: BTreeMap<Peer, Dial>,
}

#[derive(Debug)]
enum Dial {
    Started(Time),
    Answered,
}

impl Dialable {
    /// `vacated` has the addresses of the missed hosts. Returns the dials to start.
    pub(crate) fn update(
        &mut self,
        vacated: &BTreeSet<&str>,
        fleet: &Fleet,
        now: Time,
    ) -> Vec<PortCheck> {
        // Other nodes list a lost host for a little longer.
        self.addrs.retain(|_, at| now.since(*at) < DETECTION_MAX);
        let mut earlier = std::mem::take(&mut self.dials);
        let mut checks = Vec::new();
        for member in fleet.active().take_while(|_| !vacated.is_empty()) {
            let report = member.report.as_ref().filter(|one| vacated.contains(one.addr.as_str()));
            let Some((report, (peer, addr))) = report.zip(member.live.clone()) else { continue };
            let dial = match earlier.remove(&peer) {
                Some(Dial::Answered) => Dial::Answered,
                Some(Dial::Started(at)) if now.since(at) < IDENTITY_CHECK_INTERVAL => {
                    Dial::Started(at)
                }
                _ => {
                    checks.push(PortCheck { peer, addr });
                    Dial::Started(now)
                }
            };
            match dial {
                Dial::Answered => self.addrs.insert(report.addr.clone(), now),
                Dial::Started(_) => self.addrs.remove(&report.addr),
            };
            self.dials.insert(peer, dial);
        }
        checks
    }

    pub(crate) fn on_answer(&mut self, peer: Peer) {
        self.dials.entry(peer).and_modify(|dial| *dial = Dial::Answered);
    }

    pub(crate) fn report(&self) -> Vec<String> {
        self.addrs.keys().take(DIALABLE_MAX).cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use cairn_gossip::NodeId;

    use super::*;
    use crate::report::{LEVEL, Reachability};

    fn host(name: &str, addr: &str) -> Report {
        Report { name: name.to_owned(), addr: addr.to_owned(), level: LEVEL, ..Report::default() }
    }

    fn controller(addr: &str) -> Report {
        Report { reachability: Some(Reachability::default()), ..host("ctl", addr) }
    }

    #[test]
    fn only_a_host_that_nobody_misses_is_replaced_by_its_name_or_address_alone() {
        let mut nodes = LiveNodes::default();
        nodes.add("vm", "vm:1".to_owned(), Time::ZERO);
        nodes.add("vm", "vm:2".to_owned(), Time::ZERO);
        // Lost, stopped while its games ran, and retired.
        for (name, addr, expected) in [
            ("vm", "vm:2", [true, true, true]),
            ("vm", "vm:3", [false, false, true]),
            ("vm", "", [false, false, true]),
            ("other", "vm:2", [false, false, true]),
            ("other", "vm:3", [false, false, false]),
        ] {
            let replaced =
                [(false, true), (true, true), (true, false)].map(|(is_leaving, is_missed)| {
                    nodes.has_successor(
                        &Report { is_leaving, ..host(name, addr) },
                        is_missed,
                        Time::ZERO,
                    )
                });
            assert_eq!(replaced, expected, "{name} at {addr}");
        }
    }

    #[test]
    fn a_newcomer_with_another_name_replaces_a_host_once_a_controller_has_dialed_it() {
        let fleet = Fleet::of_live([(NodeId([1; 16]), host("new", "nat:1"), false)].into_iter());
        let mut dialable = Dialable::default();
        let mut own = controller("ctl:1");
        // The second, the number of dials, whether the newcomer answers them, and whether it has taken over.
        for (second, dials_count, answers, expected) in
            [(0, 1, false, false), (5, 0, false, false), (10, 1, true, false), (30, 0, false, true)]
        {
            let now = Time::from_millis(second * 1_000);
            let checks = dialable.update(&["nat:1"].into(), &fleet, now);
            own.controller.dialable = dialable.report();
            let is_replaced =
                LiveNodes::of(&fleet, &own).has_taken_over("old", "nat:1", Time::ZERO);
            assert_eq!((checks.len(), is_replaced), (dials_count, expected), "{second}");
            checks.iter().filter(|_| answers).for_each(|check| dialable.on_answer(check.peer));
        }
    }

    #[test]
    fn a_host_that_had_the_address_at_the_same_time_replaces_nothing() {
        let mut nodes = LiveNodes { dialable: ["nat:1"].into(), ..LiveNodes::default() };
        nodes.add("a", "nat:1".to_owned(), Time::from_millis(100_000));
        let down_at = [115_000, 200_000].map(Time::from_millis);
        for name in ["a", "b"] {
            assert_eq!(down_at.map(|at| nodes.has_taken_over(name, "nat:1", at)), [true, false]);
        }
        nodes.add("c", "nat:1".to_owned(), Time::from_millis(100_000));
        assert_eq!(
            ["b", "c"].map(|name| nodes.has_taken_over(name, "nat:1", down_at[0])),
            [false, true]
        );
    }

    #[test]
    fn lost_embedded_controller_is_replaced_by_one_at_any_address() {
        let embedded = |addr| {
            let mut report = controller(addr);
            report.controller.is_embedded = true;
            report
        };
        let is_replaced = |gone: &Report, own: &Report| {
            LiveNodes::of(&Fleet::default(), own).has_successor(gone, true, Time::ZERO)
        };
        assert!(is_replaced(&embedded("a:1"), &embedded("b:1")));
        assert!(!is_replaced(&embedded("a:1"), &controller("b:1")));
        assert!(!is_replaced(&controller("a:1"), &embedded("b:1")));
    }
}
