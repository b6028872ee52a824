//! The Helm release to suggest for a channel. Each channel needs exactly one.

use cairn_bridge::Origin;
use cairn_client::Client;
use cairn_merkle::Digest;
use cairn_types::channels::{Channels, History};

/// Helm's limit on a release name.
const NAME_BYTES_MAX: usize = 53;
const HASH_CHARS: usize = 8;

/// Returns the object that last changed `channel`, unless it has changed another channel since. A history that
/// cannot be read counts as empty.
pub async fn existing(client: &Client, channel: &str) -> Option<Origin> {
    let origins = async |channel: &str| {
        let history = client.read::<History>(&format!("/v1/channels/{channel}/history")).await;
        let steps = history.into_iter().flat_map(|history| history.generations);
        steps.filter_map(|step| Origin::of(&step.reason))
    };
    // A reason is free text, and these names become part of a command.
    let last = origins(channel).await.find(|one| is_name(&one.name) && is_name(&one.namespace))?;
    let Channels { channels } = client.read("/v1/channels").await.ok()?;
    for other in channels.iter().filter(|other| other.channel != channel) {
        if origins(&other.channel)
            .await
            .any(|one| one.uid == last.uid && one.generation > last.generation)
        {
            return None;
        }
    }
    Some(last)
}

/// Returns a valid release name that no other channel gets.
pub fn name(channel: &str) -> String {
    let plain = channel.replace('_', "-").replace('/', ".");
    let reversed = plain
        .split_once('.')
        .map(|(ruleset, name)| format!("{}/{name}", ruleset.replace('-', "_")));
    if reversed.as_deref() == Some(channel) && is_name(&plain) && plain.len() <= NAME_BYTES_MAX {
        return plain;
    }
    let mut stem = channel.to_ascii_lowercase().replace(|c: char| !c.is_ascii_alphanumeric(), "-");
    stem.truncate(NAME_BYTES_MAX - HASH_CHARS - 1);
    let hash = Digest::of(channel.as_bytes()).to_string();
    format!("{stem}-{}", &hash[hash.len() - HASH_CHARS..]).trim_start_matches('-').to_owned()
}

/// Returns whether `text` has the syntax of a Kubernetes name.
fn is_name(text: &str) -> bool {
    text.split('.').all(|label| {
        !label.is_empty()
            && label.trim_matches('-') == label
            && label.chars().all(|c| matches!(c, 'a'..='z' | '0'..='9' | '-'))
    })
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn each_channel_has_its_own_valid_name() {
        assert_eq!(name("treasure_hunt/prod-eu"), "treasure-hunt.prod-eu");
        let long = ["a", "b"].map(|end| format!("{}/{end}", "x".repeat(64)));
        let channels = [
            "a_b/c", "a-b/c", "a/b-c", "a/b_c", "a/B-c", "a/b.c", "a.b/c", "a_/b", "_/+", &long[0],
            &long[1],
        ];
        let names = BTreeSet::from(channels.map(name));
        assert_eq!(names.len(), channels.len(), "{names:?}");
        assert!(names.iter().all(|one| is_name(one) && one.len() <= NAME_BYTES_MAX), "{names:?}");
    }
}
