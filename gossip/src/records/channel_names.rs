//! The recipients of an event that has no channel.
//!
//! A channel's *name* is its part after the rule set, such as `prod` in `hunt/prod`. Such an event carries the names
//! of its agent's channels, and reaches the consumers that have a channel of one of those names.

use std::collections::BTreeSet;
use std::sync::Arc;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// Maximum size of [`ChannelNames`]: an agent's 64 channels, with names of 128 bytes. Larger batches are rejected.
pub const NAMES_BYTES_MAX: usize = 64 * 129;

/// Stands for every channel, in place of an event's or a consumer's.
pub const ALL_CHANNELS: &str = "*";

/// A set of channel names. It is encoded as one string, sorted and separated by commas.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct ChannelNames(Option<Arc<str>>);

/// Returns the name in `RULESET/NAME`.
pub(crate) fn name_of(channel: &str) -> &str {
    channel.split_once('/').map_or(channel, |(_, name)| name)
}

/// Returns whether one of `channels` has one of the [encoded](ChannelNames::as_str) `names`. On either side, none
/// means all.
pub fn is_shared(names: &str, channels: &[String]) -> bool {
    let has = |name| channels.iter().any(|channel| name_of(channel) == name);
    names.is_empty() || channels.is_empty() || names.split(',').any(has)
}

impl ChannelNames {
    /// Reaches every consumer, as do the events of releases before 0.12.
    pub const ALL: ChannelNames = ChannelNames(None);

    /// Returns the names of `channels`, or [`ChannelNames::ALL`] if there are none.
    pub fn of(channels: &[impl AsRef<str>]) -> ChannelNames {
        let names = BTreeSet::from_iter(channels.iter().map(|channel| name_of(channel.as_ref())));
        ChannelNames::from_encoded(&Vec::from_iter(names).join(","))
    }

    fn from_encoded(names: &str) -> ChannelNames {
        ChannelNames((!names.is_empty()).then(|| names.into()))
    }

    pub fn is_all(&self) -> bool {
        self.0.is_none()
    }

    /// Returns the encoded names, which are empty for [`ChannelNames::ALL`].
    pub fn as_str(&self) -> &str {
        self.0.as_deref().unwrap_or_default()
    }

    pub fn iter(&self) -> impl Iterator<Item = &str> {
        self.as_str().split_terminator(',')
    }

    /// Returns whether these names reach every consumer that `other` reaches.
    pub(crate) fn covers(&self, other: &ChannelNames) -> bool {
        self.is_all()
            || !other.is_all() && other.iter().all(|name| self.iter().any(|own| own == name))
    }
}

impl Serialize for ChannelNames {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.as_str())
    }
}

impl<'de> Deserialize<'de> for ChannelNames {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<ChannelNames, D::Error> {
        <&str>::deserialize(deserializer).map(ChannelNames::from_encoded)
    }
}

/// The channel names that belong to a list of one stream's event keys, in run-length encoding.
///
/// Each entry applies from its sequence number to the next entry's. Earlier keys are for all names.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyNames(Vec<(u64, ChannelNames)>);

impl KeyNames {
    /// Adds the names of the next key. Sequence numbers must ascend.
    pub fn push(&mut self, seq: u64, names: &ChannelNames) {
        if self.starts_run(names) {
            self.0.push((seq, names.clone()));
        }
    }

    /// Returns whether [`KeyNames::push`] would add an entry.
    pub(crate) fn starts_run(&self, names: &ChannelNames) -> bool {
        names != self.get(u64::MAX)
    }

    pub fn get(&self, seq: u64) -> &ChannelNames {
        static ALL: ChannelNames = ChannelNames::ALL;
        let run = self.0.partition_point(|(first, _)| *first <= seq).checked_sub(1);
        run.map_or(&ALL, |run| &self.0[run].1)
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_ignore_the_rule_set_and_none_means_all() {
        let names = ChannelNames::of(&["lobby/prod", "hunt/eu", "hunt/prod"]);
        assert_eq!(names.as_str(), "eu,prod");
        let reaches = |channel: &str| is_shared(names.as_str(), &[channel.to_owned()]);
        assert!(reaches("arena/prod") && reaches("hunt/eu"));
        assert!(!reaches("hunt/staging") && !reaches("hunt/pro") && !reaches("prod/us"));
        assert!(is_shared(names.as_str(), &[]) && is_shared("", &["hunt/staging".to_owned()]));
        assert_eq!(ChannelNames::of(&[""; 0]), ChannelNames::ALL);

        let prod = ChannelNames::of(&["hunt/prod"]);
        assert!(names.covers(&prod) && ChannelNames::ALL.covers(&prod));
        assert!(!prod.covers(&names) && !prod.covers(&ChannelNames::ALL));
    }

    #[test]
    fn consecutive_keys_share_an_entry() {
        let (all, prod) = (ChannelNames::ALL, ChannelNames::of(&["hunt/prod"]));
        let keys = [(2, &all), (3, &prod), (7, &prod), (9, &all)];
        let mut names = KeyNames::default();
        keys.iter().for_each(|(seq, one)| names.push(*seq, one));
        assert_eq!(names.0.len(), 2);
        assert!(keys.iter().all(|(seq, one)| names.get(*seq) == *one));
    }
}
