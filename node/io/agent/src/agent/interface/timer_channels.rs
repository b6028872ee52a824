//! The channel state that the leader needs to fire timers, and the checkpoints that it publishes.

use cairn_gossip::{ChannelRecord, Notice, Replica};
use cairn_sdk::Kills;
use cairn_trust::timer_checkpoint::TimerCheckpoint;

/// A snapshot of the clock and all channels, for the leader.
#[derive(Debug, Clone)]
pub(crate) struct TimerChannels {
    /// Wall-clock time in milliseconds since the Unix epoch; `None` while it disagrees with most peers.
    pub(crate) now_ms: Option<i64>,
    /// Every channel of the cluster, served locally or not.
    pub(crate) channels: Vec<TimerChannel>,
}

#[derive(Debug, Clone)]
pub(crate) struct TimerChannel {
    /// `<ruleset>/<name>`.
    pub(crate) channel: String,
    /// The recent directives, which give each version and the time it took effect.
    pub(crate) record: ChannelRecord,
    pub(crate) kills: Kills,
    /// The checkpoint, in milliseconds since the Unix epoch: a leader has handled every instant up to it.
    pub(crate) handled_ms: Option<i64>,
}

impl TimerChannels {
    /// Collects all channels that are not deleted. `now_ms` is the wall clock, if peers agree with it.
    pub(crate) fn collect(
        replica: &Replica,
        kills: &cairn_control::records::kill::Kills,
        now_ms: Option<u64>,
    ) -> TimerChannels {
        let snapshot = |channel: &str| {
            replica.directive(channel).filter(|directive| !directive.deleted)?;
            Some(TimerChannel {
                channel: channel.to_owned(),
                record: replica.channel(channel)?.clone(),
                // Timers evaluate several versions, so the rules of killed fragments are always named.
                kills: Kills::new(kills.disabled(channel).names(|_, _| false)),
                handled_ms: handled_ms(replica, channel),
            })
        };
        let channels = replica.channels().filter_map(snapshot).collect();
        TimerChannels { now_ms: now_ms.map(u64::cast_signed), channels }
    }
}

/// Returns the instant up to which a channel's timers have been handled.
pub(crate) fn handled_ms(replica: &Replica, channel: &str) -> Option<i64> {
    TimerCheckpoint::from_verified(replica.notice(Notice::TIMERS, channel)?)
        .map(|handled| handled.until_ms)
}
