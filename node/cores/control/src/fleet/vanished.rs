//! The channels whose last sidecars have gone silent without stopping.
//!
//! An ephemeral member is forgotten a minute after it goes down, because a lost pod never returns. If no other
//! sidecar is left, this node may instead be cut off from all of them, which must not look like a scale to zero.

use std::collections::BTreeMap;
use std::time::Duration;

use cairn_gossip::Time;
use cairn_gossip::status::DOWN_RETENTION;

use super::Member;

/// The time of the last loss on each channel, unless a sidecar has been heard from since.
#[derive(Debug, Default)]
pub(super) struct Vanished(BTreeMap<String, Time>);

impl Vanished {
    /// Records a change of a member, which was live and not stopping before it if `was_active`. Only channels
    /// with a record count, which bounds the map.
    pub(super) fn update(
        &mut self,
        member: &Member,
        was_active: bool,
        down_at: Option<Time>,
        has_record: impl Fn(&str) -> bool,
    ) {
        if !member.is_ephemeral || !(was_active || down_at.is_none()) {
            return;
        }
        let channels = member.report.iter().flat_map(|report| &report.channels);
        for channel in channels.map(|one| &one.channel).filter(|channel| has_record(channel)) {
            match down_at.filter(|_| !member.is_leaving()) {
                Some(at) => self.0.insert(channel.clone(), at),
                None => self.0.remove(channel),
            };
        }
    }

    /// Returns each channel for which `members` has no sidecar any more, with its downtime.
    pub(super) fn channels<'a>(
        &'a self,
        members: impl Iterator<Item = &'a Member> + Clone,
        now: Time,
    ) -> impl Iterator<Item = (&'a str, Duration)> {
        let sidecars = members.filter(|one| one.is_ephemeral).flat_map(|one| &one.report);
        let all = self.0.iter().map(move |(channel, at)| (channel.as_str(), now.since(*at)));
        all.filter(move |(channel, downtime)| {
            *downtime < DOWN_RETENTION && sidecars.clone().all(|one| one.channel(channel).is_none())
        })
    }
}

#[cfg(test)]
mod tests {
    use cairn_gossip::NodeId;

    use super::*;
    use crate::report::{ChannelReport, Report};

    fn sidecar(is_leaving: bool) -> Member {
        let channels = vec![ChannelReport {
            channel: "h/p".into(),
            generation: 1,
            active_generation: 1,
            active_digest: None,
            rejected: None,
        }];
        let report = Some(Box::new(Report { channels, is_leaving, ..Report::default() }));
        let (node, live, down, version) = (NodeId([1; 16]), None, None, None);
        Member {
            node,
            live,
            down,
            report,
            is_ephemeral: true,
            known_since: Time::ZERO,
            version,
            details: 0,
        }
    }

    #[test]
    fn only_a_channel_whose_last_news_is_a_loss_has_vanished() {
        // Whether the sidecar is stopping, was active, and is down.
        let (lost, joins) = ((false, true, true), (false, false, false));
        let (stops, had_stopped) = ((true, true, true), (true, false, true));
        for (changes, listed, seconds, expected) in [
            (&[joins, lost][..], None, 61, true),
            (&[lost, had_stopped], None, 3_599, true),
            (&[lost], None, 3_600, false),
            (&[lost], Some(sidecar(false)), 61, false),
            (&[lost, joins], None, 61, false),
            (&[lost, stops], None, 61, false),
            (&[joins, stops], None, 61, false),
        ] {
            let mut vanished = Vanished::default();
            for &(is_leaving, was_active, is_down) in changes {
                let down_at = is_down.then_some(Time::ZERO);
                vanished.update(&sidecar(is_leaving), was_active, down_at, |_| true);
            }
            let found = vanished.channels(listed.iter(), Time::from_millis(seconds * 1_000));
            assert_eq!(found.count() == 1, expected, "{changes:?} at {seconds} s");
        }
    }
}
