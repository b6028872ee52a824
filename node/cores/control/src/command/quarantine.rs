//! Warnings about content that was rolled back, where the channel's own quarantine does not stop its release.

use cairn_gossip::BundleRef;
use cairn_merkle::Digest;
use cairn_types::channels::Channel;
use cairn_types::text::sanitize;
use cairn_types::versions::Version;

/// Describes each rollback of `target` on another channel, and of its content under another version number.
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
    for other in channels {
        for entry in &other.quarantined {
            let subject = match entry.digest == target.digest {
                true if other.channel != channel => target.version.clone(),
                false if target_content.is_some() && content(entry.digest) == target_content => {
                    format!("{} has the same content as {}, which", target.version, entry.version)
                }
                _ => continue,
            };
            let reason = sanitize(&entry.reason);
            warnings.push(format!("{subject} was rolled back on {}: {reason}", other.channel));
        }
    }
    warnings
}

#[cfg(test)]
mod tests {
    use cairn_types::channels::Quarantined;

    use super::*;

    #[test]
    fn rolled_back_content_is_recognised_on_any_channel_and_under_any_number() {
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
        for channel in ["hunt/prod", "hunt/test"] {
            check(
                channel,
                "2",
                &["2 has the same content as 1, which was rolled back on hunt/test: crashes"],
            );
            check(channel, "3", &[]);
            check(channel, "5", &[]);
        }
    }
}
