//! Member discovery after a start: tracks which former members have not reconnected yet.
//!
//! Agents dial controllers, so a new controller is alone at first. It compares its members with the last
//! [`Census`], and waits until all are back, a peer that knows the membership has supplied it, or
//! [`FLEET_WAIT`] ends. A timeout alone does not count as knowing the membership. An agent may know only its own
//! site, so the replica must also have heard from the [former members](Discovery::former_members) or a current controller.
//!
//! A controller that has lost its census, or whose hosts have all stayed away, waits for [`ANY_HOST`] without a limit.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use cairn_gossip::status::DOWN_RETENTION;
use cairn_gossip::{NodeId, Time};
use cairn_types::status::{MemberChannel, MemberState, MemberStatus};

use super::FLEET_WAIT;
use crate::archive::census::{Census, CensusEntry};
use crate::fleet::members::unnamed;
use crate::fleet::{Fleet, LiveNodes, Member};
use crate::report::Report;
use crate::timing::REPORTS_GRACE;

/// An unnamed member of the census that any host replaces. No channel has this name.
const ANY_HOST: &str = "*";

#[derive(Debug)]
pub(crate) struct Discovery {
    /// The members of the last census that have not reconnected; `None` until a census is loaded.
    absent: Option<Census>,
    /// The addresses that several of its members had, as behind NAT. They identify no host.
    shared_addrs: BTreeSet<String>,
    /// Whether the last census had any members.
    had_members: bool,
    /// The long-lived ones.
    former: BTreeSet<NodeId>,
    /// Whether the census may have been lost, so that an empty one proves nothing.
    pub(crate) may_be_lost: bool,
    /// The time into the wait at which a peer that knows the membership appeared.
    supplied_after: Option<Duration>,
    knows_members: bool,
    /// Whether the census may wait for [`ANY_HOST`]. It ends when a host appears.
    expects_hosts: bool,
}

impl Discovery {
    pub(crate) fn new(expects_hosts: bool) -> Discovery {
        Discovery {
            absent: None,
            shared_addrs: BTreeSet::new(),
            had_members: false,
            former: BTreeSet::new(),
            may_be_lost: false,
            supplied_after: None,
            knows_members: false,
            expects_hosts,
        }
    }

    /// Loads a stored census. The first non-empty one wins. Returns whether this one is used.
    pub(super) fn load(&mut self, mut census: Census) -> bool {
        let is_lost = census.unnamed.remove(ANY_HOST) || self.may_be_lost;
        if self.knows_members || self.had_members || (self.awaits_any_host() && census.is_empty()) {
            return false;
        }
        self.had_members = !census.is_empty();
        self.former = census.named.iter().map(|entry| entry.node).collect();
        let mut seen = BTreeSet::new();
        self.shared_addrs = census
            .named
            .iter()
            .map(|one| &one.addr)
            .filter(|addr| !seen.insert(*addr))
            .cloned()
            .collect();
        census.unnamed.extend((is_lost && self.expects_hosts).then(|| ANY_HOST.to_owned()));
        self.absent = Some(census);
        true
    }

    /// Returns whether the fleet has hosts, and none of them has found this controller.
    pub(crate) fn awaits_any_host(&self) -> bool {
        self.absent.as_ref().is_some_and(|absent| absent.unnamed.contains(ANY_HOST))
    }

    pub(crate) fn knows_members(&self) -> bool {
        self.knows_members
    }

    /// Returns whether the census is unknown, or lists members that have not appeared.
    pub(super) fn has_absent(&self) -> bool {
        self.absent.as_ref().is_none_or(|absent| !absent.is_empty())
    }

    pub(crate) fn is_waiting(&self, waited: Duration) -> bool {
        let may_have_members =
            self.had_members || self.may_be_lost || self.absent.is_none() || self.awaits_any_host();
        !self.knows_members && may_have_members && waited < FLEET_WAIT
    }

    /// Returns whether this node is waiting for members that its own census lists.
    pub(crate) fn misses_members(&self, waited: Duration) -> bool {
        self.had_members && self.is_waiting(waited)
    }

    /// Returns the long-lived members of the census that have not appeared.
    pub(crate) fn absent_hosts(&self) -> impl Iterator<Item = &CensusEntry> {
        self.absent.iter().flat_map(|absent| &absent.named)
    }

    /// Returns the long-lived members whose logs this controller must compare, unless it knew none. Those that peers
    /// list count too, because the census of a large fleet names only some.
    pub(crate) fn former_members(
        &self,
        fleet: &Fleet,
        node: NodeId,
        own: &Report,
        waited: Duration,
    ) -> BTreeSet<NodeId> {
        if !self.is_waiting(waited) || self.former.iter().all(|former| *former == node) {
            return BTreeSet::new();
        }
        let live_nodes = LiveNodes::of(fleet, own);
        let listed = fleet.all().filter(|member| match member.report.as_deref() {
            None => self.former.contains(&member.node),
            Some(report) => {
                let is_expected =
                    member.live.is_some() || census_entry(member.node, report).is_some();
                // To a controller that has just started, a host at another site looks like a newcomer.
                let is_replaced =
                    live_nodes.replaces(member) && !self.shared_addrs.contains(&report.addr);
                is_expected && !member.is_ephemeral && !report.is_leaving && !is_replaced
            }
        });
        let absent = self.absent_hosts().map(|entry| entry.node).filter(|absent| *absent != node);
        listed.map(|member| member.node).chain(absent).collect()
    }

    /// Updates an agent's state. An agent receives the member list when it joins.
    pub(crate) fn follow_controllers(&mut self, fleet: &Fleet) {
        self.knows_members =
            self.knows_members || fleet.priority_members().any(Member::knows_members);
    }

    /// Updates a controller's state. `expects_more` means that peers report nodes that are not members yet, or that
    /// the replica waits for former members.
    pub(crate) fn check(
        &mut self,
        fleet: &Fleet,
        own: (NodeId, &Report),
        expects_more: bool,
        waited: Duration,
    ) {
        let is_overdue = waited >= FLEET_WAIT;
        let is_host = |report: &Report| report.reachability.is_none() || has_games(report);
        self.expects_hosts &= !fleet.live().filter_map(|one| one.report.as_deref()).any(is_host);
        if let Some(absent) = &mut self.absent {
            let awaits_any = absent.unnamed.remove(ANY_HOST);
            remove_present(&mut absent.named, &self.shared_addrs, fleet, own);
            // One member does not prove that a channel's others are back, until all have had time to dial.
            absent
                .unnamed
                .retain(|channel| !is_overdue || fleet.serving(channel).all(Member::is_controller));
            let has_expired = waited >= DOWN_RETENTION;
            let awaits_any = awaits_any || (has_expired && !absent.named.is_empty());
            if has_expired {
                *absent = Census::default();
            }
            absent.unnamed.extend((awaits_any && self.expects_hosts).then(|| ANY_HOST.to_owned()));
        }
        // Another controller may have read the census before etcd lost it.
        self.may_be_lost |=
            fleet.live().flat_map(|one| &one.report).any(|one| one.controller.misses_members);
        let has_source = fleet.live().any(Member::knows_members);
        self.supplied_after = has_source.then(|| self.supplied_after.unwrap_or(waited).min(waited));
        let is_supplied = self.supplied_after.is_some_and(|after| waited >= after + REPORTS_GRACE);
        let is_complete = self.absent.as_ref().is_some_and(Census::is_empty)
            && (self.had_members || !self.may_be_lost || is_overdue);
        let is_settled =
            !expects_more && fleet.priority_members().all(|member| member.report.is_some());
        if (is_supplied || is_complete) && (is_settled || is_overdue) {
            (self.knows_members, self.absent) = (true, Some(Census::default()));
        }
    }

    /// Returns the members that have not appeared within the wait, as down.
    pub(crate) fn missing_members(&self, waited: Duration) -> Vec<MemberStatus> {
        let Some(absent) = self.absent.as_ref().filter(|_| waited >= FLEET_WAIT) else {
            return Vec::new();
        };
        let served = |channel: &String| MemberChannel::idle(channel);
        let down = MemberStatus {
            state: MemberState::Down,
            detail: Some("since this controller started".to_owned()),
            down_ms: Some(u64::try_from(waited.as_millis()).unwrap_or(u64::MAX)),
            has_games: true,
            ephemeral: Some(false),
            ..MemberStatus::default()
        };
        let named = absent.named.iter().map(|one| MemberStatus {
            node: one.node.to_string(),
            name: Some(one.name.clone()),
            addr: one.addr.clone(),
            controller: one.is_controller,
            has_games: one.has_games,
            channels: one.channels.iter().map(served).collect(),
            ..down.clone()
        });
        let channels = absent.unnamed.iter().filter(|channel| *channel != ANY_HOST);
        let unnamed = channels.map(|channel| MemberStatus {
            detail: down.detail.clone(),
            ..unnamed(channel, waited)
        });
        named.chain(unnamed).collect()
    }

    /// Returns the names of the members that have not appeared so far, by channel. `None` if no census names them.
    pub(crate) fn absent_names(&self, fleet: &Fleet) -> Option<BTreeMap<String, Vec<String>>> {
        (self.had_members && !self.awaits_any_host()).then_some(())?;
        let unnamed = self.absent.iter().flat_map(|absent| &absent.unnamed);
        let unnamed = unnamed.filter(|channel| fleet.serving(channel).all(Member::is_controller));
        let mut names =
            BTreeMap::from_iter(unnamed.map(|channel| {
                (channel.clone(), vec![self::unnamed(channel, FLEET_WAIT).label()])
            }));
        for host in self.absent_hosts() {
            for channel in &host.channels {
                names.entry(channel.clone()).or_default().push(host.name.clone());
            }
        }
        Some(names)
    }

    /// Returns the census that follows `last`; `None` while the stored census may be more complete.
    pub(crate) fn census(
        &self,
        fleet: &Fleet,
        (node, own): (NodeId, &Report),
        last: Option<&Census>,
        waited: Duration,
    ) -> Option<Census> {
        let Census { mut named, unnamed, .. } =
            self.absent.clone().filter(|_| !self.is_waiting(waited))?;
        let mut unnamed: BTreeSet<&str> = unnamed.iter().map(String::as_str).collect();
        let (live_nodes, mut has_others) = (LiveNodes::of(fleet, own), !named.is_empty());
        for member in fleet.all() {
            match member.report.as_deref() {
                // Stopped sidecars count while they are listed, so a channel stays in the census between
                // matches.
                Some(report) if member.is_ephemeral => {
                    unnamed.extend(report.channels.iter().map(|one| one.channel.as_str()));
                }
                Some(_) if member.is_leaving() || live_nodes.replaces(member) => continue,
                Some(report) => named.extend(census_entry(member.node, report)),
                None => {
                    let mut known = last.into_iter().flat_map(|last| &last.named);
                    named.extend(known.find(|one| one.node == member.node).cloned());
                }
            }
            has_others = true;
        }
        // The replacement of a single node has no members to wait for.
        named.extend(census_entry(node, own).filter(|_| has_others));
        Some(Census::new(named, unnamed.into_iter().map(str::to_owned).collect()))
    }
}

/// Returns a member's census entry. Controllers without games are omitted: the registry names them, and they
/// are replaced routinely.
fn census_entry(node: NodeId, report: &Report) -> Option<CensusEntry> {
    let is_controller = report.reachability.is_some();
    let has_games = has_games(report);
    (has_games || !is_controller).then(|| CensusEntry {
        node,
        name: report.name.clone(),
        addr: report.addr.clone(),
        is_controller,
        has_games,
        channels: report.channels.iter().map(|one| one.channel.clone()).collect(),
    })
}

fn has_games(report: &Report) -> bool {
    !report.no_games && !report.channels.is_empty()
}

/// Removes the entries that are members, or that a live node has replaced.
fn remove_present(
    absent: &mut Vec<CensusEntry>,
    shared_addrs: &BTreeSet<String>,
    fleet: &Fleet,
    (node, own): (NodeId, &Report),
) {
    let live_nodes = LiveNodes::of(fleet, own);
    absent.retain(|one| {
        let is_replaced = live_nodes.has_taken_over(&one.name, &one.addr, Time::ZERO)
            && !shared_addrs.contains(&one.addr);
        one.node != node && !fleet.contains(&one.node) && !is_replaced
    });
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::report::{ChannelReport, ControllerReport, LEVEL, Reachability};

    const OWN: NodeId = NodeId([0; 16]);

    fn at(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    fn agent(number: u8) -> Report {
        let (name, addr) = (format!("n{number}"), format!("n{number}:1"));
        Report {
            name,
            addr,
            level: LEVEL,
            channels: vec![ChannelReport::idle("h/p")],
            ..Report::default()
        }
    }

    fn controller(number: u8) -> Report {
        Report { reachability: Some(Reachability::default()), no_games: true, ..agent(number) }
    }

    /// Builds a fleet in which members numbered 100 and above are ephemeral.
    fn fleet(reports: &[Report]) -> Fleet {
        Fleet::of_live(reports.iter().map(|report| {
            let number: u8 = report.name[1..].parse().unwrap();
            (NodeId([number; 16]), report.clone(), number >= 100)
        }))
    }

    fn census(own: &Report, members: &[Report]) -> Census {
        let mut first = Discovery::new(true);
        first.load(Census::default());
        first.census(&fleet(members), (NodeId([99; 16]), own), None, at(0)).unwrap()
    }

    /// Returns the replacement of a controller that had these members.
    fn successor(members: &[Report]) -> Discovery {
        let mut discovery = Discovery::new(true);
        discovery.load(census(&controller(99), members));
        discovery
    }

    #[test]
    fn absent_members_are_named_only_from_a_census() {
        let mut lost = Discovery::new(true);
        lost.may_be_lost = true;
        lost.load(Census::default());
        assert_eq!(lost.absent_names(&fleet(&[agent(1)])), None);

        let mut discovery = successor(&[agent(1), agent(100)]);
        for (members, count) in [(vec![], 2), (vec![agent(101)], 1)] {
            assert!(waits(&mut discovery, &members, 1));
            let names = discovery.absent_names(&fleet(&members)).unwrap().remove("h/p").unwrap();
            assert!(names.contains(&"n1".to_owned()), "{names:?}");
            assert_eq!(names.iter().filter(|name| *name != "n99").count(), count, "{names:?}");
        }
    }

    fn waits(discovery: &mut Discovery, members: &[Report], second: u64) -> bool {
        discovery.check(&fleet(members), (OWN, &controller(0)), false, at(second));
        discovery.is_waiting(at(second))
    }

    fn down(discovery: &Discovery, second: u64) -> Vec<String> {
        discovery.missing_members(at(second)).iter().map(MemberStatus::label).collect()
    }

    #[test]
    fn a_new_fleet_and_a_single_node_never_wait() {
        assert!(!successor(&[]).is_waiting(at(0)));
        assert!(census(&Report { no_games: false, ..controller(99) }, &[]).is_empty());
        assert!(!successor(&[Report { is_leaving: true, ..agent(1) }]).is_waiting(at(0)));
    }

    #[test]
    fn the_wait_ends_when_all_are_back_or_replaced() {
        let mut new = successor(&[agent(1), agent(2), controller(3)]);
        assert!(waits(&mut new, &[agent(1)], 1));
        let newcomer = Report { addr: agent(2).addr, ..agent(4) };
        assert!(waits(&mut new, &[agent(1), newcomer.clone()], 2), "it may be at another site");
        let mut dialer = controller(3);
        dialer.controller.dialable = vec![agent(2).addr];
        assert!(!waits(&mut new, &[agent(1), newcomer, dialer], 3));
    }

    #[test]
    fn a_site_with_the_same_names_and_addresses_does_not_stand_in_for_another() {
        let twins = || [1, 2].map(|number| (NodeId([number; 16]), agent(1), false)).into_iter();
        let (mut first, own) = (Discovery::new(true), controller(0));
        first.load(Census::default());
        let mut restarted = Discovery::new(true);
        restarted.load(first.census(&Fleet::of_live(twins()), (OWN, &own), None, at(0)).unwrap());
        let fleet = Fleet::of_live(twins()).with_down(NodeId([2; 16]));
        restarted.check(&fleet, (OWN, &own), true, at(1));
        assert_eq!(restarted.former_members(&fleet, OWN, &own, at(1)).len(), 2);
    }

    #[test]
    fn former_members_are_the_long_lived_ones_until_the_limit() {
        let former = |discovery: &mut Discovery, members: &[Report], second| {
            let fleet = fleet(members);
            discovery.check(&fleet, (OWN, &controller(0)), true, at(second));
            let all = discovery.former_members(&fleet, OWN, &controller(0), at(second));
            Vec::from_iter(all.iter().map(|node| node.0[0]))
        };
        let mut new = successor(&[agent(1), agent(2), agent(3), agent(100)]);
        assert_eq!(former(&mut new, &[], 0), [1, 2, 3]);
        let site = [agent(1), Report { is_leaving: true, ..agent(2) }, agent(4), agent(100)];
        assert_eq!(former(&mut new, &site, 1), [1, 3, 4]);
        assert!(former(&mut new, &site, 20).is_empty());
        assert!(former(&mut successor(&[agent(100)]), &site, 1).is_empty(), "it knew none");
    }

    #[test]
    fn an_empty_census_proves_nothing_while_a_peer_misses_members() {
        let misses_members = successor(&[agent(1)]).misses_members(at(0));
        let peers = [Report {
            controller: ControllerReport { misses_members, ..Default::default() },
            ..controller(2)
        }];
        let mut new = successor(&[]);
        assert!(waits(&mut new, &peers, 1) && !new.knows_members() && !new.misses_members(at(1)));
        assert!(!waits(&mut new, &peers, 20));
        assert!(!waits(&mut successor(&[]), &[controller(2)], 1));
    }

    #[test]
    fn only_peer_that_knows_membership_ends_wait() {
        let mut new = successor(&[agent(100)]);
        assert!((0..5).all(|second| waits(&mut new, &[controller(1), agent(101)], second)));
        let informed = [Report { knows_members: true, ..agent(102) }];
        assert!(waits(&mut new, &informed, 5));
        new.check(&fleet(&informed), (OWN, &controller(0)), true, at(6));
        assert!(new.is_waiting(at(6)), "the peer's list of members has not arrived");
        assert!(!waits(&mut new, &informed, 7) && down(&new, 30).is_empty());
    }

    #[test]
    fn missing_members_are_down_after_the_wait_and_stay_in_census() {
        let members = [agent(1), agent(100)];
        let mut new = successor(&members);
        let next = |new: &Discovery, second| {
            new.census(&fleet(&[]), (OWN, &controller(0)), None, at(second))
        };
        assert!(waits(&mut new, &[], 19) && down(&new, 19).is_empty() && next(&new, 19).is_none());
        assert!(!waits(&mut new, &[], 20) && !new.knows_members());
        assert_eq!(down(&new, 20), ["n1", "agents of h/p"]);
        assert_eq!(next(&new, 20), Some(census(&controller(99), &members)));
        waits(&mut new, &[agent(101)], 21);
        assert_eq!(down(&new, 21), ["n1"]);
        waits(&mut new, &[], 3_600);
        assert!(new.knows_members() && down(&new, 3_600).is_empty());
    }

    #[test]
    fn a_controller_that_lost_its_census_expects_a_host_also_after_a_restart() {
        let start = |census: Option<Census>, expects_hosts| {
            let mut discovery = Discovery::new(expects_hosts);
            discovery.may_be_lost = census.is_none();
            discovery.load(census.unwrap_or_default());
            discovery
        };
        let is_alone = |discovery: &mut Discovery, members: &[Report], second| {
            waits(discovery, members, second);
            discovery.awaits_any_host()
        };
        let mut new = start(None, true);
        assert!(is_alone(&mut new, &[], 0) && is_alone(&mut new, &[controller(1)], 20));
        assert!(is_alone(&mut new, &[], 7_200) && down(&new, 7_200).is_empty());
        let saved = new.census(&fleet(&[]), (OWN, &controller(0)), None, at(7_200));
        assert!(!is_alone(&mut new, &[agent(100)], 7_201) && !is_alone(&mut new, &[], 7_202));

        assert!(is_alone(&mut start(saved.clone(), true), &[], 20));
        assert!(!is_alone(&mut start(saved, false), &[], 20), "the operator has dismissed it");
        assert!(!is_alone(&mut successor(&[]), &[], 20), "it never had hosts");
        assert!(is_alone(&mut successor(&[agent(1)]), &[], 3_600));
        assert!(!is_alone(&mut successor(&[agent(100)]), &[], 3_600), "scaled to zero");
    }

    #[test]
    fn sidecar_churn_does_not_change_the_census() {
        let of = |members: &[Report]| census(&controller(99), members);
        assert_eq!(of(&[agent(100), agent(101)]), of(&[Report { is_leaving: true, ..agent(102) }]));
    }
}
