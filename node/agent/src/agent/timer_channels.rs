//! What whoever leads needs to fire the timers of a channel, and what it says of them.

use cairn_gossip::{ChannelRecord, Input, Notice};
use cairn_sdk::Kills;
use cairn_trust::timer_checkpoint::Handled;

use super::event_loop::Running;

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

impl Running {
    pub(super) fn timed(&self) -> TimedChannels {
        let replica = self.core.replica();
        let timed = |channel: &str| {
            Some(Timed {
                channel: channel.to_owned(),
                record: replica.channel(channel)?.clone(),
                kills: self.switching.kills.of(channel).kills,
                handled_ms: self.handled_ms(channel),
            })
        };
        let channels = replica.channels().filter_map(timed).collect();
        let now_ms = self.clocks.right_ms(self.clock.now()).map(u64::cast_signed);
        TimedChannels { now_ms, channels }
    }

    fn handled_ms(&self, channel: &str) -> Option<i64> {
        let notice = self.core.replica().notice(Notice::TIMERS, channel)?;
        Handled::taken(notice).map(|handled| handled.until_ms)
    }

    /// Who leads without `controller.key` puts nothing on record: the keys of events do.
    pub(super) fn timers_handled(&mut self, channel: String, until_ms: i64) {
        let Some(controller) = &self.controller else { return };
        if self.handled_ms(&channel).is_none_or(|handled_ms| handled_ms < until_ms) {
            let notice = Handled { channel, until_ms }.sign(controller);
            self.tell(Input::Notice(notice).into());
        }
    }
}
