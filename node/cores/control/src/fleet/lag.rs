//! The generation that each channel's nodes should have reached by now.

use std::collections::BTreeMap;

use cairn_gossip::Time;

use crate::report::ChannelReport;
use crate::timing::LAG_GRACE;

/// The newest generation of every channel, and the time of its arrival.
#[derive(Debug, Default)]
pub(crate) struct Lag(BTreeMap<String, Newest>);

#[derive(Debug)]
struct Newest {
    generation: u64,
    since: Time,
    /// The last earlier generation that became due.
    due: u64,
}

impl Lag {
    /// Records a channel's current generation; `None` if it is deleted.
    pub(crate) fn record(&mut self, channel: &str, generation: Option<u64>, now: Time) {
        let Some(generation) = generation else {
            self.0.remove(channel);
            return;
        };
        if self.0.get(channel).is_none_or(|newest| newest.generation != generation) {
            let newest =
                Newest { generation, since: now, due: self.expected_generation(channel, now) };
            self.0.insert(channel.to_owned(), newest);
        }
    }

    /// Returns the generation that every node of a channel should serve by now.
    pub(crate) fn expected_generation(&self, channel: &str, now: Time) -> u64 {
        let due = |newest: &Newest| {
            if now.since(newest.since) >= LAG_GRACE { newest.generation } else { newest.due }
        };
        self.0.get(channel).map_or(0, due)
    }

    /// Like [`Lag::expected_generation`], but a new member gets as much time for its first version as others get
    /// for a release.
    pub(crate) fn due_at_member(
        &self,
        served: &ChannelReport,
        known_since: Time,
        now: Time,
    ) -> u64 {
        let is_starting = served.active_generation == 0
            && served.rejected.is_none()
            && now.since(known_since) < LAG_GRACE;
        if is_starting { 0 } else { self.expected_generation(&served.channel, now) }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn at(seconds: u64) -> Time {
        Time::ZERO.plus(Duration::from_secs(seconds))
    }

    #[test]
    fn only_a_new_member_without_a_version_gets_time_to_start() {
        let mut lag = Lag::default();
        lag.record("hunt/prod", Some(27), at(0));
        for (active_generation, now, expected) in [(0, 109, 0), (0, 110, 27), (26, 101, 27)] {
            let served = ChannelReport { active_generation, ..ChannelReport::idle("hunt/prod") };
            assert_eq!(lag.due_at_member(&served, at(100), at(now)), expected, "at {now} s");
        }
    }

    #[test]
    fn a_generation_is_due_some_time_after_it_was_received() {
        let mut lag = Lag::default();
        assert_eq!(lag.expected_generation("hunt/prod", at(0)), 0);
        lag.record("hunt/prod", Some(4), at(100));
        assert_eq!(
            (
                lag.expected_generation("hunt/prod", at(109)),
                lag.expected_generation("hunt/prod", at(110))
            ),
            (0, 4)
        );
        // Back-to-back releases do not hide a node that has activated none of them.
        lag.record("hunt/prod", Some(5), at(120));
        lag.record("hunt/prod", Some(5), at(121));
        lag.record("hunt/prod", Some(6), at(125));
        assert_eq!(
            (
                lag.expected_generation("hunt/prod", at(126)),
                lag.expected_generation("hunt/prod", at(135))
            ),
            (4, 6)
        );
    }
}
