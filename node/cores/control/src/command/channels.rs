//! The channels that a command can address through an agent.

use cairn_types::channels::Channel;
use cairn_types::failure::Failure;
use cairn_types::startup::Phase;
use cairn_types::status::Status;
use cairn_types::text::{name_list, sanitize, shell_command};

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

/// Checks that a change at a controller may go to the controller's own channel, `default`, without naming it.
/// `args` are the command's arguments.
///
/// # Errors
/// Exit code 2 if several channels have had a release.
pub fn check_default_channel(
    default: &str,
    recorded: &[Channel],
    args: &[String],
) -> Result<(), Failure> {
    let released = recorded.iter().filter(|one| !one.deleted).filter_map(|one| {
        one.version.as_ref().map(|version| format!("{} (at {version})", one.channel))
    });
    let released = Vec::from_iter(released);
    if released.len() < 2 {
        return Ok(());
    }
    let message = format!("a change must name its channel: the fleet has {}", name_list(&released));
    let command = shell_command(&with_channel(args, default));
    let hint = format!("nothing was changed; to change {default}, run `{command}`");
    Err(Failure::usage(sanitize(&message)).hint(sanitize(&hint)))
}

/// Returns the arguments with `--channel`, and without the value of `--token`, which must stay out of logs.
fn with_channel(args: &[String], channel: &str) -> Vec<String> {
    let (flags, operands) =
        args.split_at(args.iter().position(|arg| arg == "--").unwrap_or(args.len()));
    let redacted = flags.iter().enumerate().map(|(at, arg)| match arg.as_str() {
        _ if at > 0 && flags[at - 1] == "--token" => "TOKEN",
        arg if arg.starts_with("--token=") => "--token=TOKEN",
        arg => arg,
    });
    let all = redacted.chain(["--channel", channel]).chain(operands.iter().map(String::as_str));
    all.map(str::to_owned).collect()
}

#[cfg(test)]
mod tests {
    use cairn_types::status::{ChannelStatus, Rejection};

    use super::*;

    fn released(name: &str) -> Channel {
        Channel { version: Some("1.0.0".to_owned()), ..Channel::of(name, None).unwrap() }
    }

    #[test]
    fn a_change_names_its_channel_once_several_have_had_a_release() {
        let (prod, staging) = (released("h/prod"), released("h/staging"));
        for (recorded, is_refused) in [
            (vec![], false),
            (vec![prod.clone()], false),
            (vec![staging.clone()], false),
            (vec![prod.clone(), Channel::of("h/staging", None).unwrap()], false),
            (vec![prod.clone(), Channel { deleted: true, ..staging.clone() }], false),
            (vec![prod.clone(), staging.clone()], true),
            (vec![prod, released("arena/prod")], true),
            (vec![staging, released("h/test")], true),
        ] {
            let result = check_default_channel("h/prod", &recorded, &[]);
            assert_eq!(result.is_err(), is_refused, "{recorded:?}");
        }
    }

    #[test]
    fn the_refusal_prints_the_whole_command_without_its_token() {
        let recorded = [released("h/prod"), released("h/staging")];
        for (args, expected) in [
            ("rollback|--reason|too high", "rollback --reason 'too high' --channel h/prod"),
            ("kill|--token|secret|pay", "kill --token TOKEN pay --channel h/prod"),
            ("kill|--token=secret|--|pay", "kill --token=TOKEN --channel h/prod -- pay"),
        ] {
            let args = Vec::from_iter(args.split('|').map(str::to_owned));
            let Failure { message, hint, .. } =
                check_default_channel("h/prod", &recorded, &args).unwrap_err();
            assert!(message.ends_with("h/prod (at 1.0.0), h/staging (at 1.0.0)"), "{message}");
            assert!(hint.as_ref().unwrap().ends_with(&format!("`cairn {expected}`")), "{hint:?}");
        }
    }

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
