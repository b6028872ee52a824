//! Game hosts that a change cannot reach, because they belong to another fleet.

use cairn_types::blocker::BlockerKind;
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;
use cairn_types::status::{LockedOut, Status};
use cairn_types::text::{name_list, sanitize};

/// Checks that a change to `channel` can reach a game.
///
/// # Errors
/// Exit code 6 if all its game hosts are locked out.
pub fn check(status: &Status, channel: &str) -> Result<(), Failure> {
    let mut foreign = status.blockers.iter().filter(|one| one.kind == BlockerKind::ForeignFleet);
    match foreign.find(|one| one.channel.as_deref() == Some(channel)) {
        Some(one) => Err(Failure::new(Exit::Unreachable, sanitize(&one.cause).into_owned())
            .hint(sanitize(&one.fix).into_owned())),
        None => Ok(()),
    }
}

/// Returns the warning for a change to `channel`, if some of its game hosts are locked out.
pub fn warning(status: &Status, channel: &str) -> Option<String> {
    let hosts = host_list(&status.locked_out, channel)?;
    Some(format!("the change does not reach hosts that are locked out as another fleet: {hosts}"))
}

/// Lists the names and fleets of the locked-out hosts that may have games on `channel`.
pub(crate) fn host_list(all: &[LockedOut], channel: &str) -> Option<String> {
    let serving = all.iter().filter(|one| {
        one.game_channels.as_ref().is_none_or(|served| served.iter().any(|name| name == channel))
    });
    let labels: Vec<_> = serving.map(|one| format!("{} (fleet {})", one.name, one.fleet)).collect();
    (!labels.is_empty()).then(|| sanitize(&name_list(&labels)).into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_hosts_that_may_have_games_on_the_channel_count() {
        let host = |name: &str, game_channels| LockedOut {
            name: name.into(),
            addr: String::new(),
            fleet: "f".into(),
            game_channels,
        };
        let all = [host("a", Some(vec!["h/p".into()])), host("b", Some(vec![])), host("old", None)];
        assert_eq!(host_list(&all, "h/p").as_deref(), Some("a (fleet f), old (fleet f)"));
        assert_eq!(host_list(&all[..2], "h/q"), None);
    }
}
