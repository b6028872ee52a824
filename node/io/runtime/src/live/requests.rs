//! The requests that a channel's services report.

use std::sync::LazyLock;
use std::time::Instant;

use cairn_sdk::report::RequestCounters;
use cairn_types::requests::{RequestLog, RequestRecord};

use super::usage::{NAME_CHARS_MAX, sanitize_prefix};
use super::{ChannelUsage, Live, LiveTable};

/// The origin of the times in every [`RequestLog`].
static START: LazyLock<Instant> = LazyLock::new(Instant::now);

impl Live {
    /// Records a program's requests since its last report.
    pub fn record_requests(&self, program: &str, counters: &RequestCounters) {
        let Some(traffic) = &self.traffic else { return };
        if *counters != RequestCounters::default() {
            let (program, new) =
                (sanitize_prefix(program, NAME_CHARS_MAX), RequestRecord::of_counters(&counters.0));
            let now_ms = START.elapsed().as_millis() as u64;
            traffic.usage.state().scoped.add(self.digest(), &program, &new, now_ms);
        }
    }
}

impl ChannelUsage {
    /// Reads the services' requests since the agent started.
    pub fn read_requests<T>(&self, read: impl FnOnce(&RequestLog) -> T) -> T {
        read(&self.state().scoped)
    }
}

impl LiveTable {
    /// Like [`ChannelUsage::read_requests`], and returns the default for a channel that is not served.
    pub fn read_requests<T: Default>(
        &self,
        channel: &str,
        read: impl FnOnce(&RequestLog) -> T,
    ) -> T {
        self.usage.get(channel).map(|usage| usage.read_requests(read)).unwrap_or_default()
    }
}
