//! Whether a version may be released although it breaks something. The command line and the bridge share this.

use cairn_gossip::BundleRef;
use cairn_types::channels::Channel;
use cairn_types::status::Status;
use cairn_types::text::sanitize;
use cairn_types::traffic::Usage;

use super::line::is_back;
use super::release::is_rolling_back;
use crate::report::names;

/// The reason for [`must_wait`].
pub const AWAITS_MEMBERS: &str = "this controller has not heard from its fleet yet; releases wait for that, rollbacks and kills do not";

/// One finding of `cairn breaking`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Break {
    /// What changed, with the kind and name of its subject.
    pub what: String,
    /// The triggers that games could not evaluate as before, or whose outcomes they would misread.
    pub triggers: Vec<String>,
    /// Whether a parameter's raw value changes its meaning. Any game with an SDK may read it.
    pub reinterprets_param: bool,
}

/// The version to compare `target` with: the one that the whole channel has. `None` if there is none, or if
/// the release repeats the one on record. A release without steps of a canary's version is no repetition: it
/// skips the remaining gates.
pub fn baseline(now: &Channel, target: &BundleRef, is_staged: bool) -> Option<BundleRef> {
    let skips_gates = now.rollout.is_some() && !is_staged && !is_rolling_back(now);
    let is_repeated = now.digest == Some(target.digest) && !skips_gates;
    let live = now.stable_versions().into_iter().next().filter(|_| !is_repeated)?;
    (live.digest != target.digest).then_some(live)
}

/// Whether a release of `target` must wait, because the agent may not know all games and canaries yet.
pub fn must_wait(now: &Channel, target: &BundleRef, status: &Status) -> bool {
    status.joining && !is_back(now, &target.digest)
}

/// Whether the record may come from a backup that running agents are about to correct. A change on top of it would
/// outrank theirs, so only an operator's rollback goes ahead.
pub fn is_unconfirmed(now: &Channel, status: &Status) -> bool {
    now.restored && status.joining
}

/// Whether `target` is an earlier version that was not rolled back itself.
fn is_rollback(now: &Channel, target: &BundleRef) -> bool {
    is_back(now, &target.digest) && now.quarantined.iter().all(|one| one.digest != target.digest)
}

/// Whether a break can be a reason to refuse `target`: games use the channel, and it is not a rollback.
pub fn is_guarded(now: &Channel, target: &BundleRef, status: &Status) -> bool {
    !is_rollback(now, target)
        && users(status, &now.channel)
            .any(|(_, usage)| !usage.triggers.is_empty() || !usage.games.is_empty())
}

/// Why `target` is refused, if it breaks triggers that games have recently evaluated, or if running games
/// would misread a parameter.
pub fn refusal(
    now: &Channel,
    target: &BundleRef,
    breaks: &[Break],
    status: &Status,
) -> Option<String> {
    let harmful = breaks.iter().filter_map(|one| {
        let is_hit = |usage: &Usage| {
            (one.reinterprets_param && !usage.games.is_empty())
                || one.triggers.iter().any(|trigger| usage.has_used(trigger))
        };
        let hit = users(status, &now.channel).filter(|(_, usage)| is_hit(usage));
        let mut nodes: Vec<String> = hit.map(|(name, _)| name).collect();
        // Each agent lists itself first, but all bridges must give the same message.
        nodes.sort();
        nodes.dedup();
        (!nodes.is_empty()).then_some((&one.what, nodes))
    });
    let harmful: Vec<_> = harmful.collect();
    let ((what, nodes), more) =
        harmful.split_first().filter(|_| is_guarded(now, target, status))?;
    let more = if more.is_empty() { String::new() } else { format!(", and {} more", more.len()) };
    let (version, nodes) = (&target.version, names(nodes));
    let text = format!(
        "{version} would break running games: {what} (used in the last hour on {nodes}){more}"
    );
    Some(sanitize(&text).into_owned())
}

/// The name and the games of each node that has any on a channel. A node that has just gone down counts, because
/// its games keep running.
fn users<'a>(status: &'a Status, channel: &'a str) -> impl Iterator<Item = (String, &'a Usage)> {
    let own = status.usage.iter().map(|usage| (status.name.clone(), usage));
    let others =
        status.members.iter().flat_map(|one| one.usage.iter().map(|usage| (one.label(), usage)));
    own.chain(others).filter(move |(_, usage)| usage.channel == channel)
}

#[cfg(test)]
mod tests {
    use cairn_merkle::Digest;
    use cairn_types::channels::Quarantined;
    use cairn_types::status::MemberStatus;
    use cairn_types::traffic::Games;

    use super::*;

    fn version(number: u8) -> BundleRef {
        BundleRef {
            digest: Digest([number; 32]),
            version: format!("{number}.0.0"),
            envelope_bytes: 1,
        }
    }

    /// Version 2 is live after version 1.
    fn channel() -> Channel {
        let empty = Channel::of("hunt/prod", None).unwrap();
        Channel {
            digest: Some(version(2).digest),
            versions: vec![version(2), version(1)],
            line: None,
            ..empty
        }
    }

    fn refused(now: &Channel, target: u8, channel: &str, used: &str) -> Option<String> {
        let usage =
            Usage { channel: channel.into(), triggers: vec![used.into()], games: Vec::new() };
        let member =
            MemberStatus { name: Some("n1".into()), usage: vec![usage], ..Default::default() };
        let breaks = [
            Break {
                what: "a parameter is gone".into(),
                triggers: Vec::new(),
                reinterprets_param: false,
            },
            Break {
                what: "a field is new".into(),
                triggers: vec!["kill".into()],
                reinterprets_param: false,
            },
        ];
        refusal(
            now,
            &version(target),
            &breaks,
            &Status { members: vec![member], ..Status::default() },
        )
    }

    #[test]
    fn only_a_break_of_a_trigger_that_the_channel_uses_is_refused() {
        let expected =
            "3.0.0 would break running games: a field is new (used in the last hour on n1)";
        assert_eq!(refused(&channel(), 3, "hunt/prod", "kill").as_deref(), Some(expected));
        assert_eq!(refused(&channel(), 3, "hunt/prod", "*").as_deref(), Some(expected));
        assert_eq!(refused(&channel(), 3, "hunt/prod", "dig"), None);
        assert_eq!(refused(&channel(), 3, "hunt/staging", "kill"), None);
    }

    #[test]
    fn a_reinterpreted_parameter_is_refused_while_a_game_with_an_sdk_runs() {
        let is_refused = |games, triggers, reinterprets_param| {
            let usage = vec![Usage { channel: "hunt/prod".into(), triggers, games }];
            let breaks =
                [Break { what: "retyped".into(), triggers: Vec::new(), reinterprets_param }];
            refusal(&channel(), &version(3), &breaks, &Status { usage, ..Status::default() })
                .is_some()
        };
        let game = Games { program: "game".into(), sdk: "go".into(), stuck_on: None, count: 1 };
        assert!(is_refused(vec![game.clone()], Vec::new(), true));
        assert!(!is_refused(vec![game], Vec::new(), false));
        assert!(!is_refused(Vec::new(), vec!["kill".into()], true));
    }

    #[test]
    fn going_back_is_never_refused_unless_that_version_was_rolled_back_itself() {
        assert_eq!(refused(&channel(), 1, "hunt/prod", "kill"), None);
        let BundleRef { digest, version, envelope_bytes } = version(1);
        let quarantined =
            vec![Quarantined { digest, version, envelope_bytes, reason: "bad".into() }];
        assert!(refused(&Channel { quarantined, ..channel() }, 1, "hunt/prod", "kill").is_some());
    }

    #[test]
    fn an_abandoned_version_is_guarded() {
        let now = Channel { line: Some(Vec::new()), ..channel() };
        assert!(refused(&now, 1, "hunt/prod", "kill").is_some());
    }

    #[test]
    fn a_release_waits_for_the_members_but_a_rollback_does_not() {
        let waits = |target, joining| {
            must_wait(&channel(), &version(target), &Status { joining, ..Status::default() })
        };
        assert!(waits(3, true) && !waits(1, true) && !waits(3, false));
    }

    #[test]
    fn a_repeated_command_has_nothing_to_compare() {
        assert_eq!(baseline(&channel(), &version(3), false), Some(version(2)));
        assert_eq!(baseline(&channel(), &version(2), false), None);
    }
}
