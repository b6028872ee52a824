//! The channels that a command can address through an agent.

use cairn_types::channels::Channel;
use cairn_types::startup::Phase;
use cairn_types::status::Status;

/// Returns whether a new agent has yet to get the first version of a channel. Until then it would tell a
/// command that nothing is live, or disabled.
pub fn is_blank(status: &Status) -> bool {
    let mut empty = status.channels.iter().filter(|one| one.active.is_none());
    !status.controller
        && empty.any(|one| match one.desired {
            Some(_) => one.rejected.is_none(),
            None => status.startup != Phase::Complete,
        })
}

/// Returns the channels that a member serves or that have a version, sorted by name.
///
/// A channel counts while its hosts are down, so that an outage never makes another one the default.
pub fn fleet_channels(status: &Status, recorded: &[Channel]) -> Vec<String> {
    let mut names = status.fleet_channels();
    names.extend(recorded.iter().filter(|one| !one.deleted).map(|one| one.channel.as_str()));
    names.into_iter().map(str::to_owned).collect()
}

#[cfg(test)]
mod tests {
    use cairn_types::status::{ChannelStatus, Rejection};

    use super::*;

    #[test]
    fn an_agent_is_blank_only_while_a_first_version_may_be_on_its_way() {
        let none = ChannelStatus::default;
        let desired = || ChannelStatus { desired: Some("1.0.0".into()), ..none() };
        let rejected = Some(Rejection { code: "fetch".into(), reason: "no source".into() });
        for (startup, channel, expected) in [
            (Phase::Joining, none(), true),
            (Phase::Complete, desired(), true),
            (Phase::Complete, none(), false),
            (Phase::Complete, ChannelStatus { rejected, ..desired() }, false),
            (Phase::Alone, ChannelStatus { active: Some("0.9.0".into()), ..desired() }, false),
        ] {
            let status = Status { startup, channels: vec![channel], ..Status::default() };
            assert_eq!(is_blank(&status), expected, "{status:?}");
        }
    }
}
