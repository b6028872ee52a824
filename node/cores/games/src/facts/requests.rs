//! A node's report on the requests of one program.

use cairn_types::requests::RequestRecord;
use serde::{Deserialize, Serialize};

/// One program's requests on one agent, as it reports them during a rollout.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServiceCounts {
    /// On the new version, in this attempt.
    pub canary: RequestRecord,
    /// On the baseline, also before the rollout.
    pub baseline: RequestRecord,
    /// The [last of those](crate::recent_requests) before the node became a canary, or else before the rollout.
    pub recent: RequestRecord,
}
