//! Gathers the inputs of a channel's timeline.

use cairn_control::health::timeline;
use cairn_types::channels::History;
use cairn_types::timeline::Timeline;

use super::AgentHandle;
use crate::agent::interface::error::Stopped;
use crate::agent::interface::event::Request;

impl AgentHandle {
    /// Returns a function that builds a channel's timeline from its history, and blocks on the disk.
    pub async fn timeline(&self) -> Result<impl FnOnce(&History) -> Timeline + use<>, Stopped> {
        let (log, now_ms) = self.request(|reply| Request::Incidents { reply }).await?;
        let schedules = self.shared.schedules.clone();
        Ok(move |history: &History| {
            let versions =
                timeline::tenures(history, now_ms).into_iter().map(|one| one.step.digest);
            let known = versions.filter_map(|version| Some((version, schedules.read(version)?)));
            timeline::build(history, &known.collect(), &log, now_ms)
        })
    }
}
