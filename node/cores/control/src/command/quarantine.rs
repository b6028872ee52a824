//! Keeps the changes of a quarantined version from returning under another version number.
//!
//! The *changes* of a quarantined version are those that its rollback undid. A release is refused if it has all of them,
//! unless a version that went live after the rollback has them too. One change less may be the fix, so it passes.
//!
//! A quarantine applies to one channel, because another has other hosts and games. There it is only a warning.

use cairn_gossip::BundleRef;
use cairn_gossip::directive::{Kind, Target};
use cairn_merkle::Digest;
use cairn_types::channels::{Channel, Quarantined, Step};
use cairn_types::failure::Failure;
use cairn_types::text::sanitize;
use cairn_types::versions::Version;

use super::line;
use super::release::goes_back;

/// Maximum number of changes that a refusal names.
const NAMED_MAX: usize = 3;

/// Returns whether the content of `target` must be compared with quarantined versions. A repeated command and a return
/// to an earlier version need no comparison, and a version that is quarantined itself is refused by its digest.
pub fn needs_comparison(current: &Channel, target: &BundleRef) -> bool {
    !current.quarantined.is_empty()
        && line::place(current, &target.digest) == Target::Other
        && !is_quarantined(current, target)
}

fn is_quarantined(current: &Channel, version: &BundleRef) -> bool {
    current.quarantined.iter().any(|one| one.digest == version.digest)
}

/// Returns the rollback that quarantined `entry`. `history` is newest first, and may be a channel's chain.
pub fn rollback_of<'a>(entry: &Quarantined, history: &'a [Step]) -> Option<&'a Step> {
    let released = history.iter().position(|step| step.digest == entry.digest);
    history[..released.unwrap_or(history.len())].iter().rfind(|step| {
        goes_back(step) && (released.is_some() || step.reason.starts_with(&entry.reason))
    })
}

/// A quarantined version, and the versions to compare it with.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RolledBack {
    pub version: BundleRef,
    /// The version that the rollback restored. The changes lead from it to `version`.
    pub restored: BundleRef,
    /// The versions that went live after the rollback and were not abandoned, latest first. If one of them has all the
    /// changes, someone has accepted them.
    pub successors: Vec<BundleRef>,
    actor: String,
    reason: String,
}

/// Returns the channel's quarantined versions whose rollback is in `history`, latest first.
pub fn rolled_back(current: &Channel, history: &[Step]) -> Vec<RolledBack> {
    let of_entry = |entry: &Quarantined| {
        let rollback = rollback_of(entry, history)?;
        // A move forward has undone no change of the version that it left. The oldest step may only look like one.
        if rollback.kind == Some(Kind::Release) && history.last() != Some(rollback) {
            return None;
        }
        let later = history.iter().take_while(|step| step.generation > rollback.generation);
        let is_successor = |version: &&BundleRef| {
            version.digest != rollback.digest
                && !is_quarantined(current, version)
                && later.clone().any(|step| step.digest == version.digest)
        };
        let line = current.versions.first().into_iter().chain(&current.line);
        let Quarantined { version, digest, envelope_bytes, reason } = entry.clone();
        Some(RolledBack {
            version: BundleRef { digest, version, envelope_bytes },
            restored: BundleRef {
                digest: rollback.digest,
                version: rollback.version.clone(),
                envelope_bytes: rollback.envelope_bytes,
            },
            successors: line.filter(is_successor).cloned().collect(),
            actor: rollback.actor.clone(),
            reason,
        })
    };
    current.quarantined.iter().filter_map(of_entry).collect()
}

impl RolledBack {
    /// Says that `target` has all the `changes` of this version.
    pub fn describe(&self, target: &BundleRef, changes: &[impl ToString]) -> String {
        let mut named: Vec<_> = changes.iter().take(NAMED_MAX).map(ToString::to_string).collect();
        if let more @ 1.. = changes.len() - named.len() {
            named.push(format!("and {more} more"));
        }
        let text = format!(
            "{} brings back every change of {} ({}), which {} rolled back: “{}”",
            target.version,
            self.version.version,
            named.join("; "),
            self.actor,
            self.reason
        );
        sanitize(&text).into_owned()
    }
}

/// Refuses a version for the reason that [`RolledBack::describe`] gives. `command` lacks only `--override`.
pub fn refusal(description: String, command: &str) -> Failure {
    Failure::usage(description).hint(format!(
        "nothing was changed; revert or correct the harmful change, and publish again. If this \
         version fixes it in another way, run: {command} --override"
    ))
}

/// Describes each rollback of `target`, or of its content under another version number, on another channel.
///
/// A digest covers the version number, so renumbered content is matched by [`Version::content`].
pub fn warnings(
    channel: &str,
    target: &BundleRef,
    channels: &[Channel],
    published: &[Version],
) -> Vec<String> {
    let content = |digest: Digest| published.iter().find(|one| one.digest == digest)?.content;
    let target_content = content(target.digest);
    let mut warnings = Vec::new();
    for other in channels.iter().filter(|other| other.channel != channel) {
        for entry in &other.quarantined {
            let subject = if entry.digest == target.digest {
                target.version.clone()
            } else if target_content.is_some() && content(entry.digest) == target_content {
                format!("{} has the same content as {}, which", target.version, entry.version)
            } else {
                continue;
            };
            let reason = sanitize(&entry.reason);
            warnings.push(format!("{subject} was rolled back on {}: {reason}", other.channel));
        }
    }
    warnings
}

#[cfg(test)]
mod tests {
    use cairn_gossip::rollout::RolloutAction;

    use super::super::fixture::{History, version};
    use super::super::{BRIDGE, Change, ROLLBACK, ROLLOUT};
    use super::*;

    /// Returns a channel and its history after changes such as `3` (a release), `~3` (a canary), `<2` (a rollback),
    /// `~<2` (a staged one), `helm2`, `!3` (only a quarantine) and `harmful`.
    fn after(script: &str) -> (Channel, Vec<Step>) {
        let (mut channel, mut all) = (History::default(), Vec::new());
        for word in script.split(' ') {
            let (verb, number) = word.split_at(word.len() - 1);
            match (verb, number.parse()) {
                (_, Err(_)) => channel.leader_step(RolloutAction::RollBack),
                ("", Ok(number)) => channel.set(number, ROLLOUT),
                ("~", Ok(number)) => channel.stage(number, ROLLOUT),
                ("<", Ok(number)) => channel.set(number, ROLLBACK),
                ("~<", Ok(number)) => channel.stage(number, ROLLBACK),
                ("helm", Ok(number)) => channel.set(number, BRIDGE),
                (_, Ok(number)) => {
                    let stay = Change::to(channel.current().versions.remove(0), ROLLBACK);
                    channel.apply(&Change { quarantines: Some(version(number)), ..stay }).unwrap();
                }
            }
            all.insert(0, channel.record.as_ref().unwrap().newest().unwrap().clone());
        }
        (channel.current(), Step::list(&all).unwrap())
    }

    /// Formats each entry as its version, the restored one and the successors.
    fn entries(current: &Channel, history: &[Step]) -> Vec<String> {
        let text = |one: RolledBack| {
            let successors = one.successors.into_iter().map(|one| format!(" {}", one.version));
            format!(
                "{}<{}{}",
                one.version.version,
                one.restored.version,
                String::from_iter(successors)
            )
        };
        rolled_back(current, history).into_iter().map(text).collect()
    }

    #[test]
    fn a_quarantined_version_is_compared_with_what_its_rollback_restored() {
        let cases: [(&str, &[&str]); 13] = [
            ("1 2 3 <2", &["3<2"]),
            ("1 2 3 <1", &["3<1"]),
            ("1 2 3 <2 <1", &["2<1", "3<2 1"]),
            ("1 ~2 ~3 harmful", &["3<1"]),
            ("1 2 ~<1", &["2<1"]),
            ("1 2 helm1 !2", &["2<1"]),
            ("1 2 3 <1 !2", &["2<1", "3<1"]),
            ("1 2 helm1", &[]),
            ("1 2 <1 <2", &[]),
            // Only what went live after the rollback, and has stayed, lifts the quarantine.
            ("1 2 3 <2 4 5", &["3<2 5 4"]),
            ("1 2 <1 3 ~4", &["2<1 4 3"]),
            ("1 2 <1 3 4 <3", &["4<3", "2<1 3"]),
            ("1 2 <1 3 helm1", &["2<1"]),
        ];
        for (script, expected) in cases {
            let (current, history) = after(script);
            assert_eq!(entries(&current, &history), expected, "{script}");
        }
        let (current, history) = after("1 2 <1 3");
        assert_eq!(entries(&current, &history[..2]), ["2<1 3"], "the release has left the history");
        assert!(entries(&current, &history[..1]).is_empty(), "so has the rollback");
    }

    #[test]
    fn only_a_new_version_on_a_channel_with_a_quarantine_is_compared() {
        let compared = |script| {
            let (current, _) = after(script);
            Vec::from_iter((1..=5).filter(|number| needs_comparison(&current, &version(*number))))
        };
        assert!(compared("1 2 3").is_empty());
        assert_eq!(compared("1 2 3 <2"), [4, 5]);
        assert_eq!(compared("1 2 3 <2 ~4"), [5]);
    }

    #[test]
    fn a_refusal_names_the_changes_and_the_rollback() {
        let (current, history) = after("1 2 <1");
        let text = rolled_back(&current, &history)[0].describe(&version(3), &["a", "b", "c", "d"]);
        assert_eq!(
            text,
            "3 brings back every change of 2 (a; b; c; and 1 more), which ci rolled back: “job 41”"
        );
    }

    #[test]
    fn rolled_back_content_is_recognised_on_other_channels_and_under_any_number() {
        let digest = |text: &str| Digest::of(text.as_bytes());
        let contents =
            [("1", Some("bad")), ("2", Some("bad")), ("3", Some("good")), ("4", None), ("5", None)];
        let published = contents.map(|(name, content)| Version {
            also_in: Vec::new(),
            version: name.to_owned(),
            digest: digest(name),
            envelope_bytes: 1,
            published_ms: 0,
            authorship: Default::default(),
            content: content.map(digest),
        });
        let entries = ["1", "4"].map(|name| Quarantined {
            version: name.to_owned(),
            digest: digest(name),
            envelope_bytes: 1,
            reason: "crashes".to_owned(),
        });
        let channels =
            [Channel { quarantined: entries.to_vec(), ..Channel::of("hunt/test", None).unwrap() }];
        let check = |channel: &str, name: &str, expected: &[&str]| {
            let target =
                BundleRef { digest: digest(name), version: name.to_owned(), envelope_bytes: 1 };
            assert_eq!(warnings(channel, &target, &channels, &published), expected);
        };
        check("hunt/prod", "1", &["1 was rolled back on hunt/test: crashes"]);
        check("hunt/prod", "4", &["4 was rolled back on hunt/test: crashes"]);
        check("hunt/test", "1", &[]);
        check(
            "hunt/prod",
            "2",
            &["2 has the same content as 1, which was rolled back on hunt/test: crashes"],
        );
        check("hunt/test", "2", &[]);
        check("hunt/prod", "3", &[]);
        check("hunt/prod", "5", &[]);
    }
}
