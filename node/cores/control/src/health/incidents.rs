//! A controller's memory of findings and lost hosts, for the [timeline](super::timeline). A restart empties it.

use std::collections::{BTreeMap, VecDeque};

use cairn_types::health::{Code, Finding};
use cairn_types::status::{MemberState, MemberStatus};

/// Maximum number of incidents. The oldest one that has ended is dropped first.
const INCIDENTS_MAX: usize = 1_000;
/// Hosts that begin or end the same trouble within this time of the first are one group.
const GROUP_MS: u64 = 60_000;
/// Maximum number of names in a group; further hosts are only counted.
const NAMES_MAX: usize = 5;
/// Maximum number of groups in which an incident ends. Later hosts join the last one.
const ENDS_MAX: usize = 8;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Cause {
    HostDown,
    AgentStopped,
    Finding { code: String, channel: Option<String> },
}

/// The hosts that something happened to at about the same time.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Group {
    pub time_ms: u64,
    pub names: Vec<String>,
    pub count: usize,
}

impl Group {
    fn add(&mut self, name: Option<&String>) {
        self.names.extend(name.filter(|_| self.names.len() < NAMES_MAX).cloned());
        self.count += 1;
    }
}

/// One cause on one group of hosts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Incident {
    id: u64,
    pub cause: Cause,
    /// The first finding's message.
    pub text: String,
    /// That finding's last message, if it says something else.
    pub later_text: Option<String>,
    pub began: Group,
    /// Each group, and whether its hosts have left the fleet instead of recovering.
    pub ends: Vec<(Group, bool)>,
}

impl Incident {
    /// Returns the time at which it ended on the last host.
    pub fn ended_ms(&self) -> Option<u64> {
        let ended: usize = self.ends.iter().map(|(group, _)| group.count).sum();
        self.ends.last().filter(|_| ended >= self.began.count).map(|(group, _)| group.time_ms)
    }
}

/// A line for the agent's log.
#[derive(Debug, PartialEq, Eq)]
pub struct Change {
    pub cause: Cause,
    pub node: Option<String>,
    /// The message of what has begun; `None` if it has ended.
    pub text: Option<String>,
}

#[derive(Clone, Debug, Default)]
pub struct IncidentLog {
    /// The time since which the log is complete; `None` until the first observation.
    pub since_ms: Option<u64>,
    /// Oldest first.
    pub incidents: VecDeque<Incident>,
    /// The incident of each cause and host that is current.
    open: BTreeMap<(Cause, Option<String>), u64>,
    next_id: u64,
}

impl IncidentLog {
    /// Compares the current findings and members with the last ones, and returns the differences.
    pub fn observe(
        &mut self,
        findings: &[Finding],
        members: &[MemberStatus],
        time_ms: u64,
    ) -> Vec<Change> {
        self.since_ms.get_or_insert(time_ms);
        let mut current = BTreeMap::new();
        for one in findings.iter().filter(|one| one.code != Code::MemberDown.name()) {
            let cause = Cause::Finding { code: one.code.clone(), channel: one.channel.clone() };
            current.entry((cause, one.node.clone())).or_insert((one.cause(), time_ms));
        }
        for member in members {
            let (cause, text) = match member.state {
                MemberState::Down => (Cause::HostDown, "is down"),
                // Game pods stop all day.
                MemberState::Stopped if member.ephemeral != Some(true) => {
                    (Cause::AgentStopped, "has stopped")
                }
                _ => continue,
            };
            let since_ms = time_ms.saturating_sub(member.down_ms.unwrap_or(0));
            current.insert((cause, Some(member.label())), (text, since_ms));
        }
        let mut changes = Vec::new();
        let ended = Vec::from_iter(self.open.extract_if(.., |key, _| !current.contains_key(key)));
        let is_any_host =
            ended.iter().any(|((cause, _), _)| !matches!(cause, Cause::Finding { .. }));
        let alive = members.iter().filter(|one| is_any_host && one.alive).map(MemberStatus::label);
        let alive = std::collections::BTreeSet::from_iter(alive);
        for ((cause, node), id) in ended {
            let is_back = node.as_ref().is_some_and(|name| alive.contains(name));
            self.end(
                id,
                node.as_ref(),
                !is_back && !matches!(cause, Cause::Finding { .. }),
                time_ms,
            );
            changes.push(Change { cause, node, text: None });
        }
        for (key, (text, since_ms)) in current {
            if let Some(id) = self.open.get(&key) {
                self.update_text(*id, key.1.as_ref(), text);
            } else {
                let id = self.begin(&key.0, key.1.as_ref(), text, since_ms);
                self.open.insert(key.clone(), id);
                changes.push(Change { cause: key.0, node: key.1, text: Some(text.to_owned()) });
            }
        }
        changes
    }

    fn begin(&mut self, cause: &Cause, node: Option<&String>, text: &str, time_ms: u64) -> u64 {
        let is_alike = |one: &&mut Incident| {
            one.cause == *cause
                && one.ends.is_empty()
                && one.began.time_ms.abs_diff(time_ms) <= GROUP_MS
        };
        if let Some(incident) = self.incidents.iter_mut().rev().find(is_alike) {
            incident.began.add(node);
            return incident.id;
        }
        if self.incidents.len() >= INCIDENTS_MAX {
            let oldest =
                self.incidents.iter().position(|one| one.ended_ms().is_some()).unwrap_or(0);
            let dropped = self.incidents.remove(oldest);
            self.since_ms =
                self.since_ms.max(dropped.map(|one| one.ended_ms().unwrap_or(one.began.time_ms)));
        }
        let mut began = Group { time_ms, ..Group::default() };
        began.add(node);
        self.next_id += 1;
        let (id, cause, text) = (self.next_id, cause.clone(), text.to_owned());
        self.incidents.push_back(Incident {
            id,
            cause,
            text,
            later_text: None,
            began,
            ends: Vec::new(),
        });
        id
    }

    fn update_text(&mut self, id: u64, node: Option<&String>, text: &str) {
        // Incidents are in the order of their ids.
        let at = self.incidents.binary_search_by_key(&id, |one| one.id).ok();
        let incident = at.and_then(|at| self.incidents.get_mut(at));
        let Some(incident) = incident.filter(|one| one.began.names.first() == node) else { return };
        // Counts and durations change all the time.
        let words =
            |text: &'_ str| text.replace(|char: char| char.is_ascii_digit() || char == '.', "");
        incident.later_text = (words(text) != words(&incident.text)).then(|| text.to_owned());
    }

    fn end(&mut self, id: u64, node: Option<&String>, has_left: bool, time_ms: u64) {
        let Some(Incident { ends, .. }) = self.incidents.iter_mut().rfind(|one| one.id == id)
        else {
            return;
        };
        let is_full = ends.len() >= ENDS_MAX;
        let is_alike = |(group, left): &&mut (Group, bool)| {
            is_full || (*left == has_left && time_ms.saturating_sub(group.time_ms) <= GROUP_MS)
        };
        if ends.last_mut().filter(is_alike).is_none() {
            ends.push((Group::default(), has_left));
        }
        if let Some((group, _)) = ends.last_mut() {
            group.time_ms = if group.count == 0 || is_full { time_ms } else { group.time_ms };
            group.add(node);
        }
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    pub(crate) fn member(name: &str, state: MemberState) -> MemberStatus {
        let alive = state == MemberState::Up;
        MemberStatus { name: Some(name.to_owned()), state, alive, ..MemberStatus::default() }
    }

    #[test]
    fn a_mass_failure_is_one_incident_that_ends_with_its_last_host() {
        let fleet = |down: usize, count: usize| {
            let state = |at| if at < down { MemberState::Down } else { MemberState::Up };
            Vec::from_iter((0..count).map(|at| member(&format!("n{at}"), state(at))))
        };
        let mut log = IncidentLog::default();
        assert_eq!(log.observe(&[], &fleet(0, 3_000), 1_000), []);
        assert_eq!(log.observe(&[], &fleet(2_000, 3_000), 5_000).len(), 2_000);
        assert_eq!(log.observe(&[], &fleet(3_000, 3_000), 20_000).len(), 1_000);
        log.observe(&[], &fleet(1, 3_000), 300_000);
        let [incident] = &Vec::from(log.incidents.clone())[..] else { panic!("{log:?}") };
        assert_eq!((incident.began.count, incident.began.names.len()), (3_000, NAMES_MAX));
        assert_eq!((incident.ends.len(), incident.ended_ms()), (1, None));
        log.observe(&[], &[], 900_000);
        assert_eq!(
            (log.incidents[0].ended_ms(), log.incidents[0].ends[1].1),
            (Some(900_000), true)
        );
    }

    #[test]
    fn a_full_log_keeps_open_incidents_and_says_since_when_it_is_complete() {
        let [lasting, brief] =
            [Code::DiskFull, Code::Overloaded].map(|code| Finding::new(code, "a", "b"));
        let mut log = IncidentLog::default();
        for round in 0..1_100 {
            log.observe(&[lasting.clone(), brief.clone()], &[], round * 10);
            log.observe(std::slice::from_ref(&lasting), &[], round * 10 + 5);
        }
        assert_eq!((log.incidents.len(), log.incidents[0].ended_ms()), (INCIDENTS_MAX, None));
        assert_eq!((log.since_ms, log.incidents[1].began.time_ms), (Some(1_005), 1_010));
    }
}
