//! The other nodes as this one sees them: each once, and what is wrong with it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use cairn_gossip::Time;
use cairn_types::duration::show;
use cairn_types::status::{
    MemberChannel, MemberState, MemberStatus, NO_ANSWER_YET, SeedStatus, Status, is_passing,
};

use super::event_loop::Running;
use super::status::NodeState;

/// How long a node may take to serve a new generation before it lags: a release to hosts far away, with a
/// download, takes a few seconds.
const LAGS_AFTER: Duration = Duration::from_secs(10);
/// What a node does whose disk is full.
const REFUSES: &str = "it refuses events and versions until there is room";

/// The newest generation of every channel, and how long nodes have had time for it.
#[derive(Debug, Default)]
pub(super) struct Newest(BTreeMap<String, Heard>);

#[derive(Debug)]
struct Heard {
    generation: u64,
    since: Time,
    /// The last one before it that was due.
    due: u64,
}

impl Newest {
    /// A channel is at this generation.
    pub(super) fn hear(&mut self, channel: &str, generation: u64, now: Time) {
        match self.0.get_mut(channel) {
            Some(heard) if heard.generation == generation => {}
            Some(heard) => {
                *heard = Heard { generation, since: now, due: heard.due(now) };
            }
            None => {
                let heard = Heard { generation, since: now, due: 0 };
                self.0.insert(channel.to_owned(), heard);
            }
        }
    }

    /// The generation that whoever serves the channel should have reached by now.
    fn due(&self, channel: &str, now: Time) -> u64 {
        self.0.get(channel).map_or(0, |heard| heard.due(now))
    }
}

impl Heard {
    fn due(&self, now: Time) -> u64 {
        if now.since(self.since) >= LAGS_AFTER { self.generation } else { self.due }
    }
}

impl Running {
    /// Everybody else: who lives, then who is missing.
    pub(super) fn member_statuses(&self) -> Vec<MemberStatus> {
        let replica = self.core.replica();
        let (view, now) = (replica.view(), self.clock.now());
        let others = replica.members().into_iter().filter(|member| member.peer.node != self.node);
        let others: Vec<_> =
            others.map(|member| (self.member_state(&member.peer.node), member)).collect();
        let leaves = |told: &Option<NodeState>| told.as_ref().is_some_and(|told| told.leaves);
        let mut living = Living::default();
        living.add(&self.name, replica.config().addr.to_string());
        for (told, member) in others.iter().filter(|(told, _)| !leaves(told)) {
            let name = told.as_ref().map_or("", |told| &told.name);
            living.add(name, member.addr.to_string());
        }
        let mut members = Vec::new();
        for (told, member) in others {
            let leaves = told.as_ref().filter(|told| told.leaves);
            if leaves.is_some_and(|told| living.replace(told)) {
                continue;
            }
            let (state, detail) = self.judge(told.as_ref(), now);
            members.push(MemberStatus {
                addr: member.addr.to_string(),
                alive: state != MemberState::Stopped,
                connected: view.iter().any(|(other, up)| other.peer == member.peer && *up),
                clock_ahead_ms: self.clocks.ahead_ms(&member.peer.node, now),
                watches: told.as_ref().is_some_and(|t| t.sight.is_some_and(|sight| sight.reaches)),
                ..status(member.peer.node.to_string(), told, state, detail)
            });
        }
        for (missing, down) in replica.down() {
            let told = NodeState::decode(&missing.bytes);
            let down_ms = u64::try_from(down.lasts(now).as_millis()).unwrap_or(u64::MAX);
            if told.as_ref().is_some_and(|told| living.replace(told)) {
                continue;
            }
            let detail = Some(format!("for {}", show(Duration::from_millis(down_ms))));
            let state = match &told {
                Some(told) if told.leaves => MemberState::Stopped,
                _ => MemberState::Down,
            };
            members.push(MemberStatus {
                addr: told.as_ref().map_or_else(String::new, |told| told.addr.clone()),
                down_ms: Some(down_ms),
                ..status(missing.node.to_string(), told, state, detail)
            });
        }
        members
    }

    fn judge(&self, told: Option<&NodeState>, now: Time) -> (MemberState, Option<String>) {
        let Some(told) = told else { return (MemberState::Up, None) };
        let root = self.verifier.keyring().root().id().to_string();
        judge(told, &root, |channel| self.newest.due(channel, now))
    }

    /// Seeds of the settings where nobody answers, and why.
    pub(super) fn seed_statuses(&self) -> Vec<SeedStatus> {
        let seeds = &self.core.replica().config().seeds;
        let unreached = seeds.iter().filter_map(|seed| {
            let reason = self.links.unreached(seed)?;
            Some(SeedStatus { addr: seed.to_string(), reason: reason.to_owned() })
        });
        unreached.collect()
    }

    /// What is wrong with this node itself, in words.
    pub(super) fn own_problems(&self, status: &Status) -> Vec<String> {
        let now = self.clock.now();
        let own = status.channels.iter().filter_map(|one| {
            let told = MemberChannel {
                channel: one.channel.clone(),
                generation: one.generation,
                active_generation: one.active_generation,
                active_digest: one.active_digest,
                rejected: one.rejected.clone(),
            };
            let (state, detail) = judge_channel(&told, self.newest.due(&one.channel, now))?;
            Some(format!("this node {}: {detail}", state.word()))
        });
        let full =
            self.refuses.then(|| format!("this node {}: {REFUSES}", MemberState::DiskFull.word()));
        full.into_iter().chain(own).collect()
    }
}

/// What everybody has, alive or not.
fn status(
    node: String,
    told: Option<NodeState>,
    state: MemberState,
    detail: Option<String>,
) -> MemberStatus {
    let told = told.map(|told| (Some(told.name), told.zone, told.channels, told.trials));
    let (name, zone, channels, trials) = told.unwrap_or_default();
    MemberStatus {
        node,
        name,
        zone: Some(zone).filter(|zone| !zone.is_empty()),
        addr: String::new(),
        state,
        detail,
        alive: false,
        connected: false,
        down_ms: None,
        watches: false,
        clock_ahead_ms: None,
        channels,
        trials,
    }
}

/// What nodes that live are called, and where they are.
#[derive(Debug, Default)]
struct Living {
    names: BTreeSet<String>,
    places: BTreeSet<String>,
}

impl Living {
    fn add(&mut self, name: &str, place: String) {
        self.names.insert(name.to_owned());
        self.places.insert(place);
    }

    /// Whether one of them began anew in place of `gone`, with another state directory: it lives where that one
    /// did. Hosts of one image share their name, so a name tells it only of a node that was stopped on purpose,
    /// which nobody misses.
    fn replace(&self, gone: &NodeState) -> bool {
        self.places.contains(&gone.addr) || gone.leaves && self.names.contains(&gone.name)
    }
}

/// How a node does by what it told; `due` is the generation that it should have reached of a channel.
fn judge(told: &NodeState, root: &str, due: impl Fn(&str) -> u64) -> (MemberState, Option<String>) {
    if told.leaves {
        return (MemberState::Stopped, None);
    }
    if !told.root.is_empty() && told.root != root {
        let detail = format!("the root key {}, this node {root}", told.root);
        return (MemberState::OtherRoot, Some(detail));
    }
    let judged = told.channels.iter().filter_map(|one| judge_channel(one, due(&one.channel)));
    match judged.max_by_key(|(state, _)| *state) {
        // Why it lags, most likely.
        Some((MemberState::Lagging, late)) if told.disk_full => {
            (MemberState::DiskFull, Some(format!("{REFUSES}; {late}")))
        }
        None if told.disk_full => (MemberState::DiskFull, Some(REFUSES.to_owned())),
        Some((state, detail)) => (state, Some(detail)),
        None => (MemberState::Up, None),
    }
}

fn judge_channel(one: &MemberChannel, due: u64) -> Option<(MemberState, String)> {
    let channel = &one.channel;
    match &one.rejected {
        Some(rejected) if !is_passing(&rejected.code) => {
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

/// Everything that somebody should look at, one sentence each; `own` is what is wrong with this node itself.
pub(super) fn problems(status: &Status, own: Vec<String>) -> Vec<String> {
    let mut all = Vec::new();
    all.extend(
        status.keys.refused.iter().map(|why| format!("other nodes trust another root: {why}")),
    );
    // With others there, a seed that is gone harms nobody.
    if !status.members.iter().any(|member| member.alive) {
        let seeds = status.seeds.iter();
        all.extend(
            seeds.map(|seed| format!("no way into the cluster at {}: {}", seed.addr, seed.reason)),
        );
    }
    all.extend(own);
    let is_unwell = |member: &&MemberStatus| member.state > MemberState::Stopped;
    let members = status.members.iter().filter(is_unwell);
    let names = status.members.iter().filter_map(|member| member.name.as_deref());
    let names: Vec<&str> = names.chain([status.name.as_str()]).collect();
    let is_shared = |name: &str| names.iter().filter(|other| **other == name).count() > 1;
    all.extend(members.map(|member| {
        let name = called(member.name.as_deref(), &member.node, &member.addr, is_shared);
        let detail = member.detail.as_deref().unwrap_or_default();
        let between = if member.state == MemberState::Down { " " } else { ": " };
        format!("{name} {}{between}{detail}", member.state.word())
    }));
    all.extend(status.log.problem.clone());
    let why = status.coordinator.detail.as_deref().unwrap_or(NO_ANSWER_YET);
    if !status.coordinator.reachable && why != NO_ANSWER_YET {
        all.push(format!("no agent reaches the coordinator: {why}"));
    }
    all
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

    fn at(seconds: u64) -> Time {
        Time::ZERO.plus(Duration::from_secs(seconds))
    }

    #[test]
    fn a_generation_is_due_some_time_after_it_was_heard_of() {
        let mut newest = Newest::default();
        assert_eq!(newest.due("hunt/prod", at(0)), 0);
        newest.hear("hunt/prod", 4, at(100));
        assert_eq!((newest.due("hunt/prod", at(109)), newest.due("hunt/prod", at(110))), (0, 4));
        // One release after another hides nobody who is at none of them.
        newest.hear("hunt/prod", 5, at(120));
        newest.hear("hunt/prod", 5, at(121));
        newest.hear("hunt/prod", 6, at(125));
        assert_eq!((newest.due("hunt/prod", at(126)), newest.due("hunt/prod", at(135))), (4, 6));
    }

    fn named(name: &str, addr: &str) -> NodeState {
        NodeState { name: name.to_owned(), addr: addr.to_owned(), ..NodeState::default() }
    }

    #[test]
    fn a_lost_node_is_replaced_by_who_lives_in_its_place_and_a_stopped_one_by_its_name_too() {
        let mut living = Living::default();
        living.add("vm", "vm:1".to_owned());
        living.add("vm", "vm:2".to_owned());
        let lost = named("vm", "vm:3");
        assert!(!living.replace(&lost), "three agents of one host");
        assert!(living.replace(&NodeState { leaves: true, ..lost }));
        assert!(living.replace(&named("vm", "vm:2")));
        assert!(living.replace(&named("before", "vm:2")), "renamed");
        assert!(!living.replace(&named("vm", "")), "of a release that does not say");
        assert!(!living.replace(&NodeState { leaves: true, ..named("other", "vm:3") }));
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
        let judged = |told: &NodeState| judge(told, "root", |_| 4);
        assert_eq!(judged(&told), (MemberState::Up, None));
        told.disk_full = true;
        assert_eq!(judged(&told), (MemberState::DiskFull, Some(REFUSES.to_owned())));
        told.channels = vec![MemberChannel {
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
