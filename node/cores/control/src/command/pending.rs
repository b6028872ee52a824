//! The published versions that a channel has never had.

use cairn_merkle::Digest;
use cairn_types::channels::{Channel, Step};
use cairn_types::versions::Version;
use serde::Serialize;

#[derive(Debug, Serialize)]
pub struct Unreleased {
    #[serde(flatten)]
    pub version: Version,
    pub elsewhere: Vec<Record>,
}

/// A version's state on a channel whose record still names it.
#[derive(Debug, Serialize)]
pub struct Record {
    pub channel: String,
    /// `live`, `rolling out`, `rolled back`, `withdrawn` or `was live`.
    pub state: &'static str,
    /// The reason for a rollback.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
}

impl Record {
    fn of(channel: &Channel, digest: Digest) -> Option<Record> {
        let quarantined = channel.quarantined.iter().find(|one| one.digest == digest);
        let state = match channel.stable_versions().first() {
            _ if quarantined.is_some() => "rolled back",
            Some(live) if live.digest == digest => "live",
            _ if channel.digest == Some(digest) => "rolling out",
            _ if channel.withdrawn.iter().any(|one| one.digest == digest) => "withdrawn",
            _ if channel.versions.iter().chain(&channel.line).any(|one| one.digest == digest) => {
                "was live"
            }
            _ => return None,
        };
        let reason = quarantined.map(|one| one.reason.clone());
        Some(Record { channel: channel.channel.clone(), state, reason })
    }

    pub fn line(&self) -> String {
        let reason = self.reason.as_ref().map(|reason| format!(": {reason}")).unwrap_or_default();
        format!("{} on {}{reason}", self.state, self.channel)
    }
}

/// Returns the versions of `published` (oldest first) that neither the channel's record nor its history names,
/// newest first.
pub fn unreleased(
    current: &Channel,
    history: &[Step],
    published: Vec<Version>,
    channels: &[Channel],
) -> Vec<Unreleased> {
    let is_new = |one: &Version| {
        history.iter().all(|step| step.digest != one.digest)
            && Record::of(current, one.digest).is_none()
    };
    let describe = |version: Version| Unreleased {
        elsewhere: channels.iter().filter_map(|other| Record::of(other, version.digest)).collect(),
        version,
    };
    published.into_iter().rev().filter(is_new).map(describe).collect()
}

#[cfg(test)]
mod tests {
    use super::super::fixture::{History, version};
    use super::super::{ROLLBACK, ROLLOUT};
    use super::*;

    #[test]
    fn record_distinguishes_the_states_of_a_version() {
        let mut history = History::released(3);
        history.set(2, ROLLBACK);
        history.stage(4, ROLLOUT);
        let state = |number| {
            Record::of(&history.current(), version(number).digest).map_or("", |one| one.state)
        };
        assert_eq!(
            [1, 2, 3, 4, 5].map(state),
            ["was live", "live", "rolled back", "rolling out", ""]
        );
    }
}
