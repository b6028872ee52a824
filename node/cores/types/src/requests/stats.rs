//! The requests of a program during a rollout, as the status and the console show them.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::RequestRecord;
use crate::duration::show;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServiceStats {
    pub program: String,
    pub canaries: RequestStats,
    pub baseline: RequestStats,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RequestStats {
    /// The requests that have finished or failed.
    pub ended: u64,
    pub failed: u64,
    /// Those whose client left before any response; `None` if the service cannot tell.
    pub abandoned: Option<u64>,
    /// Estimates from a histogram; `None` without durations.
    pub median_us: Option<u64>,
    pub p95_us: Option<u64>,
}

impl RequestStats {
    /// The headings of [`RequestStats::cells`].
    pub const HEADINGS: [&str; 5] = ["requests", "failed", "abandoned", "median", "p95"];

    #[must_use]
    pub fn of(record: &RequestRecord) -> RequestStats {
        let quantile = |share| record.durations.quantile_ms(share).map(|ms| (ms * 1_000.0) as u64);
        RequestStats {
            ended: record.counts.ended(),
            failed: record.counts.failed,
            abandoned: (record.watched > 0).then_some(record.abandoned),
            median_us: quantile(0.5),
            p95_us: quantile(0.95),
        }
    }

    /// Returns the values for a row of a table.
    #[must_use]
    pub fn cells(&self) -> [String; 5] {
        let count = |count: Option<u64>| count.map(|count| count.to_string());
        let time = |us: Option<u64>| us.map(|us| show(Duration::from_micros(us)));
        [
            count(Some(self.ended)),
            count(Some(self.failed)),
            count(self.abandoned),
            time(self.median_us),
            time(self.p95_us),
        ]
        .map(|cell| cell.unwrap_or_else(|| "-".to_owned()))
    }
}
