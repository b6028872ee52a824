//! The member list of a status: each other node once, with its health.

use std::collections::BTreeSet;

use cairn_gossip::{Replica, Time};
use cairn_types::duration::show;
use cairn_types::status::{
    MemberChannel, MemberState, MemberStatus, Status, is_reload_fault, is_transient,
};

use super::{Fleet, Lag, Member};
use crate::archive::identity;
use crate::channel::version_name;
use crate::report::{Report, Served};

/// What a node with a full disk does.
const REFUSES: &str = "it rejects events and versions until disk space is freed";

/// All other nodes: the live ones, then those that are down. `own` is this node's report.
pub(crate) fn statuses(
    replica: &Replica,
    fleet: &Fleet,
    own: &Report,
    lag: &Lag,
    now: Time,
) -> Vec<MemberStatus> {
    let living = Living::of(fleet, own);
    let view = replica.view();
    let status = |member: &Member| {
        let mut status = reported(replica, member);
        if let Some((peer, addr)) = &member.live {
            let judged = member
                .report
                .as_ref()
                .map(|report| judge(report, &own.root, |channel| lag.due(channel, now)));
            (status.state, status.detail) = judged.unwrap_or_default();
            status.addr = addr.to_string();
            status.alive = !member.leaves();
            status.connected = view.iter().any(|(other, is_up)| other.peer == *peer && *is_up);
            status.watches = member
                .report
                .as_ref()
                .and_then(|report| report.sight)
                .is_some_and(|sight| sight.reaches);
        }
        if let Some(lasts) = member.down.map(|down| down.downtime(now)) {
            let down_ms = u64::try_from(lasts.as_millis()).unwrap_or(u64::MAX);
            status.state = if member.leaves() { MemberState::Stopped } else { MemberState::Down };
            status.detail =
                Some(format!("for {}", show(std::time::Duration::from_millis(down_ms))));
            status.down_ms = Some(down_ms);
        }
        status
    };
    fleet.all().filter(|member| !living.replaces(member)).map(status).collect()
}

/// The part of a member's status that comes from its report.
fn reported(replica: &Replica, member: &Member) -> MemberStatus {
    let unknown =
        MemberStatus { node: member.node.to_string(), has_games: true, ..MemberStatus::default() };
    let Some(report) = &member.report else { return unknown };
    let channel = |served: &Served| MemberChannel {
        active: served
            .active_digest
            .and_then(|digest| version_name(replica, &served.channel, &digest)),
        ..served.into()
    };
    MemberStatus {
        name: Some(report.name.clone()),
        zone: Some(report.zone.clone()).filter(|zone| !zone.is_empty()),
        labels: report.labels.clone(),
        has_games: !report.no_games,
        controller: member.is_controller(),
        api: report.api.clone(),
        addr: report.addr.clone(),
        channels: report.channels.iter().map(channel).collect(),
        channels_truncated: report.truncated,
        usage: report.usage.clone(),
        trials: report.rollouts.iter().map(Into::into).collect(),
        ..unknown
    }
}

/// Everything that needs attention, one sentence each, blockers first.
pub(crate) fn problems(status: &Status, disk_low: bool, lag: &Lag, now: Time) -> Vec<String> {
    let blockers = status.blockers.iter();
    let mut all: Vec<String> = blockers.map(|one| format!("{}; {}", one.cause, one.fix)).collect();
    all.extend(
        status
            .keys
            .refused
            .iter()
            .map(|why| format!("other nodes trust a different root key: {why}")),
    );
    all.extend(status.foreign_peer.iter().map(|why| format!("{why}; {}", identity::FIX)));
    // With others there, a seed that is gone harms nobody.
    if !status.members.iter().any(|member| member.alive) {
        let seeds = status.seeds.iter();
        all.extend(seeds.map(|seed| {
            format!("cannot join the cluster through seed {}: {}", seed.addr, seed.reason)
        }));
    }
    all.extend(disk_low.then(|| format!("this node {}: {REFUSES}", MemberState::DiskFull.label())));
    all.extend(status.channels.iter().filter_map(|own| {
        let own = MemberChannel::from(own);
        let (state, detail) = judge_channel(&own, lag.due(&own.channel, now))?;
        Some(format!("this node {}: {detail}", word(state, &[own])))
    }));
    let is_unwell = |member: &&MemberStatus| member.state > MemberState::Stopped;
    let members = status.members.iter().filter(is_unwell);
    let names = status.members.iter().filter_map(|member| member.name.as_deref());
    let names: Vec<&str> = names.chain([status.name.as_str()]).collect();
    let is_shared = |name: &str| names.iter().filter(|other| **other == name).count() > 1;
    all.extend(members.map(|member| {
        let name = called(member.name.as_deref(), &member.node, &member.addr, is_shared);
        let detail = member.detail.as_deref().unwrap_or_default();
        let between = if member.state == MemberState::Down { " " } else { ": " };
        format!("{name} {}{between}{detail}", word(member.state, &member.channels))
    }));
    all.extend(status.log.problem.clone());
    all
}

/// A node's state for people. A failed reload has the state of a rejection, although the version is live.
fn word(state: MemberState, channels: &[MemberChannel]) -> &'static str {
    let mut faults = channels.iter().filter_map(|one| one.rejected.as_ref());
    let is_reload = faults.all(|fault| is_transient(&fault.code) || is_reload_fault(&fault.code));
    if state == MemberState::Rejecting && is_reload { "FAILED TO RELOAD" } else { state.label() }
}

/// What nodes that live are called, and where they are.
#[derive(Debug, Default)]
pub(super) struct Living {
    names: BTreeSet<String>,
    places: BTreeSet<String>,
}

impl Living {
    pub(super) fn of(fleet: &Fleet, own: &Report) -> Living {
        let mut living = Living::default();
        living.add(&own.name, own.addr.clone());
        for member in fleet.staying() {
            let addr = member.live.as_ref().map(|(_, addr)| addr.to_string()).unwrap_or_default();
            living.add(member.report.as_ref().map_or("", |report| &report.name), addr);
        }
        living
    }

    /// Whether a member is gone, and one of them has taken its place.
    pub(super) fn replaces(&self, member: &Member) -> bool {
        (member.down.is_some() || member.leaves())
            && member.report.as_ref().is_some_and(|report| self.replace(report))
    }

    fn add(&mut self, name: &str, place: String) {
        self.names.insert(name.to_owned());
        self.places.insert(place);
    }

    /// Whether one of them began anew in place of `gone`, with another state directory: it lives where that one
    /// did. Hosts of one image share their name, so a name tells it only of a node that was stopped on purpose,
    /// which nobody misses.
    fn replace(&self, gone: &Report) -> bool {
        self.places.contains(&gone.addr) || gone.leaves && self.names.contains(&gone.name)
    }
}

/// How a node does by what it report; `due` is the generation that it should have reached of a channel.
fn judge(report: &Report, root: &str, due: impl Fn(&str) -> u64) -> (MemberState, Option<String>) {
    if report.leaves {
        return (MemberState::Stopped, None);
    }
    if !report.root.is_empty() && report.root != root {
        let detail = format!("its root key is {}, this node's is {root}", report.root);
        return (MemberState::OtherRoot, Some(detail));
    }
    let judged =
        report.channels.iter().filter_map(|one| judge_channel(&one.into(), due(&one.channel)));
    match judged.max_by_key(|(state, _)| *state) {
        // Why it lags, most likely.
        Some((MemberState::Lagging, late)) if report.disk_full => {
            (MemberState::DiskFull, Some(format!("{REFUSES}; {late}")))
        }
        None if report.disk_full => (MemberState::DiskFull, Some(REFUSES.to_owned())),
        Some((state, detail)) => (state, Some(detail)),
        None => (MemberState::Up, None),
    }
}

fn judge_channel(one: &MemberChannel, due: u64) -> Option<(MemberState, String)> {
    let channel = &one.channel;
    match &one.rejected {
        Some(rejected) if !is_transient(&rejected.code) => {
            let detail = format!("{channel}: {} ({})", rejected.reason, rejected.code);
            Some((MemberState::Rejecting, detail))
        }
        why if one.active_generation < due => {
            let why = why.as_ref().map(|why| format!(": {}", why.reason)).unwrap_or_default();
            let detail =
                format!("{channel} is at generation {} of {due}{why}", one.active_generation);
            Some((MemberState::Lagging, detail))
        }
        _ => None,
    }
}

/// A node for people: with its place when others have its name.
fn called(name: Option<&str>, node: &str, addr: &str, is_shared: impl Fn(&str) -> bool) -> String {
    match name {
        Some(name) if is_shared(name) => format!("{name} ({addr})"),
        Some(name) => name.to_owned(),
        None => node.chars().take(12).collect(),
    }
}

#[cfg(test)]
mod tests {
    use cairn_types::status::{FETCH_CODE, Rejection};

    use super::*;

    fn named(name: &str, addr: &str) -> Report {
        Report { name: name.to_owned(), addr: addr.to_owned(), ..Report::default() }
    }

    #[test]
    fn a_lost_node_is_replaced_by_who_lives_in_its_place_and_a_stopped_one_by_its_name_too() {
        let mut living = Living::default();
        living.add("vm", "vm:1".to_owned());
        living.add("vm", "vm:2".to_owned());
        let lost = named("vm", "vm:3");
        assert!(!living.replace(&lost), "three agents of one host");
        assert!(living.replace(&Report { leaves: true, ..lost }));
        assert!(living.replace(&named("vm", "vm:2")));
        assert!(living.replace(&named("before", "vm:2")), "renamed");
        assert!(!living.replace(&named("vm", "")), "of a release that does not say");
        assert!(!living.replace(&Report { leaves: true, ..named("other", "vm:3") }));
    }

    #[test]
    fn nodes_of_one_name_are_told_apart_by_their_places() {
        let is_shared = |name: &str| name == "vm";
        let shown = |name: Option<&str>| called(name, "0123456789abcdef", "vm:3", is_shared);
        assert_eq!(shown(Some("vm")), "vm (vm:3)");
        assert_eq!((shown(Some("game-1")), shown(None)), ("game-1".into(), "0123456789ab".into()));
    }

    #[test]
    fn a_full_disk_is_told_with_what_it_holds_up() {
        let mut told = named("game-4", "game-4:1");
        let judged = |told: &Report| judge(told, "root", |_| 4);
        assert_eq!(judged(&told), (MemberState::Up, None));
        told.disk_full = true;
        assert_eq!(judged(&told), (MemberState::DiskFull, Some(REFUSES.to_owned())));
        told.channels = vec![Served {
            channel: "hunt/prod".to_owned(),
            generation: 4,
            active_generation: 3,
            active_digest: None,
            rejected: None,
        }];
        let late = format!("{REFUSES}; hunt/prod is at generation 3 of 4");
        assert_eq!(judged(&told), (MemberState::DiskFull, Some(late)));
    }

    #[test]
    fn a_channel_is_rejected_or_lags_or_is_well() {
        let judged = |active: u64, code: Option<&str>| {
            let channel = MemberChannel {
                channel: "hunt/prod".to_owned(),
                generation: 5,
                active_generation: active,
                active: None,
                active_digest: None,
                rejected: code
                    .map(|code| Rejection { code: code.to_owned(), reason: "why".to_owned() }),
            };
            judge_channel(&channel, 4)
        };
        assert_eq!(judged(4, None), None);
        assert_eq!(judged(4, Some(FETCH_CODE)), None);
        let lagging = |why: &str| format!("hunt/prod is at generation 3 of 4{why}");
        assert_eq!(judged(3, None), Some((MemberState::Lagging, lagging(""))));
        assert_eq!(judged(3, Some(FETCH_CODE)), Some((MemberState::Lagging, lagging(": why"))));
        let rejecting = "hunt/prod: why (stage.smoke)".to_owned();
        assert_eq!(judged(4, Some("stage.smoke")), Some((MemberState::Rejecting, rejecting)));
    }
}
