//! The channel state that the leader needs to fire timers, and the checkpoints that it publishes.

use cairn_gossip::{ChannelRecord, Notice, Replica};
use cairn_sdk::Kills;
use cairn_trust::timer_checkpoint::TimerCheckpoint;

/// What whoever leads sees.
#[derive(Debug, Clone)]
pub(crate) struct TimedChannels {
    /// This machine's clock, in milliseconds since the Unix epoch; `None` while most peers say another
    /// time.
    pub(crate) now_ms: Option<i64>,
    /// Every channel of the cluster, served here or not.
    pub(crate) channels: Vec<Timed>,
}

/// A channel as its timers see it.
#[derive(Debug, Clone)]
pub(crate) struct Timed {
    /// `<ruleset>/<name>`.
    pub(crate) channel: String,
    /// Which versions were in force, and since when.
    pub(crate) record: ChannelRecord,
    /// What is switched off.
    pub(crate) kills: Kills,
    /// Every instant up to here was handled, by whoever led then. In milliseconds since the Unix epoch.
    pub(crate) handled_ms: Option<i64>,
}

impl TimedChannels {
    /// All channels that are not deleted. `now_ms` is the wall clock, if peers agree with it.
    pub(super) fn of(
        replica: &Replica,
        kills: &cairn_control::kill::Kills,
        now_ms: Option<u64>,
    ) -> TimedChannels {
        let timed = |channel: &str| {
            replica.directive(channel).filter(|directive| !directive.deleted)?;
            Some(Timed {
                channel: channel.to_owned(),
                record: replica.channel(channel)?.clone(),
                // Timers evaluate several versions, so the rules of killed fragments are always named.
                kills: Kills::new(kills.disabled(channel).names(|_, _| false)),
                handled_ms: handled_ms(replica, channel),
            })
        };
        let channels = replica.channels().filter_map(timed).collect();
        TimedChannels { now_ms: now_ms.map(u64::cast_signed), channels }
    }
}

/// The instant up to which a channel's timers have been handled.
pub(super) fn handled_ms(replica: &Replica, channel: &str) -> Option<i64> {
    TimerCheckpoint::from_verified(replica.notice(Notice::TIMERS, channel)?)
        .map(|handled| handled.until_ms)
}
