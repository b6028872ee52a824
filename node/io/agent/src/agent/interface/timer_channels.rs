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
    pub(crate) kills: TimerKills,
    /// The checkpoint, in milliseconds since the Unix epoch: a leader has handled every instant up to it.
    pub(crate) handled_ms: Option<i64>,
}

/// A channel's kill switches, as they apply to instants that fire late.
#[derive(Debug, Clone, Default)]
pub(crate) struct TimerKills {
    disabled: Vec<String>,
    /// The names that were enabled again, with the time of that.
    lifted: Vec<(String, u64)>,
}

impl TimerKills {
    fn new(
        kills: &cairn_control::records::kill::Kills,
        channel: &str,
        now_ms: Option<u64>,
    ) -> TimerKills {
        // An operator's fast clock must not prolong a kill.
        let lifted = kills.lifted(channel).filter(|unkill| Some(unkill.time_ms) <= now_ms);
        TimerKills {
            // Timers evaluate several versions, so the rules of killed fragments are always named.
            disabled: kills.disabled(channel).names(|_, _| false),
            lifted: lifted.map(|unkill| (unkill.rule.clone(), unkill.time_ms)).collect(),
        }
    }

    /// Returns the names that are disabled now, or were after an instant. A new leader would otherwise take the
    /// instants that a kill has suppressed for missed ones.
    pub(crate) fn since(&self, instant_ms: i64) -> Kills {
        let later = self.lifted.iter().filter(|(_, at_ms)| instant_ms < at_ms.cast_signed());
        Kills::new(self.disabled.iter().chain(later.map(|(name, _)| name)).cloned())
    }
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
                kills: TimerKills::new(kills, channel, now_ms),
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
