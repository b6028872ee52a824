//! The guard against releasing breaking changes, shared by the command line and the bridge.

use cairn_gossip::BundleRef;
use cairn_types::channels::Channel;
use cairn_types::status::Status;
use cairn_types::text::{name_list, sanitize};
use cairn_types::traffic::Usage;

use super::line::is_earlier;
use super::release::is_rolling_back;

/// The reason for [`must_wait`].
pub const AWAITS_MEMBERS: &str = "this controller has not heard from its fleet yet; releases wait for that, rollbacks and kills do not";

/// One finding of `cairn breaking`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Break {
    /// A description of the change, with the kind and name of its subject.
    pub description: String,
    /// The triggers that games could not evaluate as before, or whose outcomes they would misread.
    pub triggers: Vec<String>,
    /// Whether a parameter's raw value changes its meaning. Any game with an SDK may read it.
    pub reinterprets_param: bool,
    /// The [subject](cairn_bundle::inputs::calls) of the reads that fail, if a parameter, table or column is gone.
    pub removed: Option<String>,
}

/// Returns the version to compare `target` with: the last fully rolled-out one. `None` if there is none, or
/// if the command is a retry. Releasing a canary's version without steps is not a retry, because it skips the
/// remaining gates.
pub fn baseline(current: &Channel, target: &BundleRef, is_staged: bool) -> Option<BundleRef> {
    let skips_gates = current.rollout.is_some() && !is_staged && !is_rolling_back(current);
    let is_repeated = current.digest == Some(target.digest) && !skips_gates;
    let live = current.stable_versions().into_iter().next().filter(|_| !is_repeated)?;
    (live.digest != target.digest).then_some(live)
}

/// Returns whether a release must wait until the agent knows all games and canaries.
pub fn must_wait(current: &Channel, target: &BundleRef, status: &Status) -> bool {
    status.joining && !is_earlier(current, &target.digest)
}

/// Returns whether the record may come from a backup that running agents are about to correct. A change on
/// top of it would outrank their newer record, so only an operator's rollback is allowed.
pub fn is_unconfirmed(current: &Channel, status: &Status) -> bool {
    current.restored && status.joining
}

/// Returns whether `target` is an earlier version that was not rolled back itself.
fn has_worked(current: &Channel, target: &BundleRef) -> bool {
    is_earlier(current, &target.digest)
        && current.quarantined.iter().all(|one| one.digest != target.digest)
}

/// Returns whether a break can be a reason to refuse `target`: games use the channel, and it is not a
/// rollback.
pub fn is_guarded(current: &Channel, target: &BundleRef, status: &Status) -> bool {
    !has_worked(current, target) && usage_by_node(status, &current.channel).next().is_some()
}

/// Returns the reason to refuse `target`, if it breaks triggers that games have recently evaluated, if running games
/// would misread a parameter, or if there are other [`failures`](super::uses::Assessment::failures).
pub fn refusal(
    current: &Channel,
    target: &BundleRef,
    (breaks, failures): (&[Break], &[String]),
    status: &Status,
) -> Option<String> {
    let harmful = breaks.iter().filter_map(|one| {
        let is_hit = |usage: &Usage| {
            (one.reinterprets_param && !usage.games.is_empty())
                || one.triggers.iter().any(|trigger| usage.has_used(trigger))
        };
        let hit = usage_by_node(status, &current.channel).filter(|(_, usage)| is_hit(usage));
        let mut nodes: Vec<String> = hit.map(|(name, _)| name).collect();
        // Each agent lists itself first, but all bridges must give the same message.
        nodes.sort();
        nodes.dedup();
        let description = &one.description;
        (!nodes.is_empty())
            .then(|| format!("{description} (used in the last hour on {})", name_list(&nodes)))
    });
    let harmful: Vec<_> = harmful.chain(failures.iter().cloned()).collect();
    let (first, more) = harmful.split_first().filter(|_| is_guarded(current, target, status))?;
    let more = if more.is_empty() { String::new() } else { format!(", and {} more", more.len()) };
    let text = format!("{} would break running games: {first}{more}", target.version);
    Some(sanitize(&text).into_owned())
}

/// Returns the name and the games of each node that has any on a channel. A node that has just gone down
/// counts, because its games keep running.
fn usage_by_node<'a>(
    status: &'a Status,
    channel: &'a str,
) -> impl Iterator<Item = (String, &'a Usage)> {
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

    /// Returns a channel on which version 2 has replaced version 1.
    fn channel() -> Channel {
        let empty = Channel::of("hunt/prod", None).unwrap();
        Channel {
            digest: Some(version(2).digest),
            versions: vec![version(2), version(1)],
            line: vec![version(1)],
            ..empty
        }
    }

    fn refused(current: &Channel, target: u8, channel: &str, used: &str) -> Option<String> {
        let usage =
            Usage { channel: channel.into(), triggers: vec![used.into()], games: Vec::new() };
        let member =
            MemberStatus { name: Some("n1".into()), usage: vec![usage], ..Default::default() };
        let breaks = [
            Break {
                description: "a parameter is gone".into(),
                triggers: Vec::new(),
                reinterprets_param: false,
                removed: None,
            },
            Break {
                description: "a field is new".into(),
                triggers: vec!["kill".into()],
                reinterprets_param: false,
                removed: None,
            },
        ];
        refusal(
            current,
            &version(target),
            (&breaks, &[]),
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
            let breaks = [Break {
                description: "retyped".into(),
                triggers: Vec::new(),
                reinterprets_param,
                removed: None,
            }];
            refusal(&channel(), &version(3), (&breaks, &[]), &Status { usage, ..Status::default() })
                .is_some()
        };
        let game = Games { program: "game".into(), sdk: "go".into(), stuck_on: None, count: 1 };
        assert!(is_refused(vec![game.clone()], Vec::new(), true));
        assert!(!is_refused(vec![game], Vec::new(), false));
        assert!(!is_refused(Vec::new(), vec!["kill".into()], true));
    }

    #[test]
    fn rollback_is_refused_only_for_quarantined_target() {
        assert_eq!(refused(&channel(), 1, "hunt/prod", "kill"), None);
        let BundleRef { digest, version, envelope_bytes } = version(1);
        let quarantined =
            vec![Quarantined { digest, version, envelope_bytes, reason: "bad".into() }];
        assert!(refused(&Channel { quarantined, ..channel() }, 1, "hunt/prod", "kill").is_some());
    }

    #[test]
    fn an_abandoned_version_is_guarded() {
        let current = Channel { line: Vec::new(), ..channel() };
        assert!(refused(&current, 1, "hunt/prod", "kill").is_some());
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
