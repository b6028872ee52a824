//! The requests that a channel's services report, by the version that was live at the time.

use cairn_merkle::Digest;
use cairn_types::requests::Requests;

use super::{ChannelUsage, Live, LiveTable};

/// The live version, a baseline and a superseded canary.
const VERSIONS_MAX: usize = 3;

#[derive(Default)]
pub(super) struct RequestLog {
    total: Requests,
    /// The latest first.
    by_version: Vec<(Digest, Requests)>,
}

impl Live {
    /// Records the requests that have begun, finished and failed since a service's last report.
    pub fn record_requests(&self, counts: [u32; 3]) {
        let Some(traffic) = self.traffic.as_ref().filter(|_| counts != [0; 3]) else { return };
        let [begun, finished, failed] = counts.map(u64::from);
        let (new, log) = (Requests { begun, finished, failed }, &mut traffic.usage.state().scoped);
        let known = log.by_version.iter().position(|(version, _)| *version == self.digest());
        let earlier = known.map(|index| log.by_version.remove(index).1).unwrap_or_default();
        log.by_version.insert(0, (self.digest(), earlier + new));
        log.by_version.truncate(VERSIONS_MAX);
        log.total += new;
    }
}

impl ChannelUsage {
    /// Returns the services' requests since the agent started.
    pub fn request_totals(&self) -> Requests {
        self.state().scoped.total
    }
}

impl LiveTable {
    pub fn requests(&self, channel: &str, version: Digest) -> Requests {
        let Some(usage) = self.usage.get(channel) else { return Requests::default() };
        let state = usage.state();
        state
            .scoped
            .by_version
            .iter()
            .find(|one| one.0 == version)
            .map(|one| one.1)
            .unwrap_or_default()
    }
}
