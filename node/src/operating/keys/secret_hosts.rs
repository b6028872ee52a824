//! The progress of a cluster secret's rotation on each host.

use std::collections::BTreeMap;

use cairn_types::status::Status;
use cairn_types::text::{plural, sanitize};
use serde::Serialize;

/// Maximum number of hosts that one line names.
const NAMED_MAX: usize = 20;

/// The names of the fleet's hosts, by their state for one secret.
#[derive(Serialize)]
pub(super) struct Hosts {
    secret: String,
    #[serde(flatten)]
    names: BTreeMap<State, Vec<String>>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum State {
    Missing,
    Unknown,
    Accepted,
    Presented,
    /// The host has no other secret.
    Complete,
}

impl Hosts {
    pub(super) fn of(status: &Status, secret: &str) -> Hosts {
        let state = |secrets: &[String]| match secrets.iter().position(|name| name == secret) {
            None if secrets.is_empty() => State::Unknown,
            None => State::Missing,
            Some(0) if secrets.len() == 1 => State::Complete,
            Some(0) => State::Presented,
            Some(_) => State::Accepted,
        };
        let mut names = BTreeMap::from([(state(&status.secrets), vec![status.name.clone()])]);
        for member in &status.members {
            let state = if member.alive { state(&member.secrets) } else { State::Unknown };
            names.entry(state).or_default().push(member.label());
        }
        if status.joining || status.awaits_members {
            names.entry(State::Unknown).or_default().push("members not discovered yet".to_owned());
        }
        names.values_mut().for_each(|names| names.sort());
        Hosts { secret: secret.to_owned(), names }
    }

    /// Describes the hosts in a state, if there are any.
    pub(super) fn line(&self, state: State) -> Option<String> {
        let names = self.names.get(&state)?;
        let text = match state {
            State::Missing => "is missing",
            State::Unknown => "is unknown (down or without cluster.key)",
            State::Accepted => "is accepted but not yet presented",
            State::Presented => "is presented",
            State::Complete => "is the only secret",
        };
        let count = plural(names.len(), "host");
        Some(format!("{} {text} on {count}: {}", self.secret, self.list(state)?))
    }

    /// Names the hosts in a state, if there are any.
    pub(super) fn list(&self, state: State) -> Option<String> {
        let names = self.names.get(&state)?;
        let listed = names[..names.len().min(NAMED_MAX)].join(", ");
        let more = if names.len() > NAMED_MAX { ", … (-o json lists all)" } else { "" };
        Some(format!("{}{more}", sanitize(&listed)))
    }

    pub(super) fn lines(&self) -> Vec<String> {
        self.names.keys().filter_map(|state| self.line(*state)).collect()
    }
}

#[cfg(test)]
mod tests {
    use cairn_types::status::MemberStatus;

    use super::*;

    #[test]
    fn keyless_and_down_hosts_are_unknown() {
        let member = |name: &str, alive, secrets: &str| MemberStatus {
            name: Some(name.to_owned()),
            alive,
            secrets: secrets.split_whitespace().map(str::to_owned).collect(),
            ..MemberStatus::default()
        };
        let members = vec![
            member("a", true, "old"),
            member("b", true, "old new"),
            member("c", true, "new old"),
            member("keyless", true, ""),
            member("down", false, "new"),
        ];
        let status =
            Status { name: "d".into(), secrets: vec!["new".into()], members, ..Status::default() };
        let expected = serde_json::json!({
            "secret": "new", "missing": ["a"], "accepted": ["b"], "presented": ["c"],
            "complete": ["d"], "unknown": ["down", "keyless"],
        });
        assert_eq!(serde_json::to_value(Hosts::of(&status, "new")).unwrap(), expected);
    }
}
