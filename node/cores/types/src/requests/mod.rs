//! The requests that web services count with an SDK's request scope.

mod durations;
mod log;
mod stats;

use std::ops::{Add, AddAssign};

use serde::{Deserialize, Serialize};

pub use self::durations::{BUCKETS, Durations};
pub use self::log::RequestLog;
pub use self::stats::{RequestStats, ServiceStats};

/// Counts of requests. One that is overdue has failed, although it may still be open.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Requests {
    pub begun: u64,
    /// Those that have ended without a failure.
    pub finished: u64,
    pub failed: u64,
}

impl Requests {
    /// Returns the number of those that have a result.
    #[must_use]
    pub fn ended(self) -> u64 {
        self.finished.saturating_add(self.failed)
    }

    #[must_use]
    pub fn since(self, earlier: Requests) -> Requests {
        self.combine(earlier, u64::saturating_sub)
    }

    fn combine(self, other: Requests, by: fn(u64, u64) -> u64) -> Requests {
        Requests {
            begun: by(self.begun, other.begun),
            finished: by(self.finished, other.finished),
            failed: by(self.failed, other.failed),
        }
    }
}

/// Games are not trusted, so it saturates.
impl Add for Requests {
    type Output = Requests;

    fn add(self, other: Requests) -> Requests {
        self.combine(other, u64::saturating_add)
    }
}

impl AddAssign for Requests {
    fn add_assign(&mut self, other: Requests) {
        *self = *self + other;
    }
}

/// All that is counted about one program's requests in some period.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RequestRecord {
    pub counts: Requests,
    /// The finished or failed requests of which the service could tell whether the client waited. None is long-lived.
    pub watched: u64,
    /// Those of them whose client left before any response. They also count as finished.
    pub abandoned: u64,
    /// The finished or failed requests that were reported without a duration.
    pub untimed: u64,
    /// Those of the others that were not long-lived.
    pub durations: Durations,
}

impl RequestRecord {
    /// Reads the counters of an SDK's report: begun, finished, failed, long-lived, watched, abandoned, and the buckets.
    #[must_use]
    pub fn of_counters(counters: &[u32; 6 + BUCKETS]) -> RequestRecord {
        let [begun, finished, failed, long_lived, watched, abandoned, buckets @ ..] =
            counters.map(u64::from);
        let (counts, durations) =
            (Requests { begun, finished, failed }, Durations::of_buckets(buckets));
        let untimed = counts.ended().saturating_sub(long_lived + durations.count());
        RequestRecord { counts, watched, abandoned, untimed, durations }
    }

    /// Returns the record of an agent that reports only these counts.
    #[must_use]
    pub fn of_counts(counts: Requests) -> RequestRecord {
        RequestRecord { counts, untimed: counts.ended(), ..RequestRecord::default() }
    }

    /// Returns the number of requests that a client got a successful response to.
    #[must_use]
    pub fn answered(&self) -> u64 {
        self.counts.finished.saturating_sub(self.abandoned)
    }

    #[must_use]
    pub fn since(&self, earlier: &RequestRecord) -> RequestRecord {
        self.combine(earlier, u64::saturating_sub)
    }

    fn combine(&self, other: &RequestRecord, by: fn(u64, u64) -> u64) -> RequestRecord {
        RequestRecord {
            counts: self.counts.combine(other.counts, by),
            watched: by(self.watched, other.watched),
            abandoned: by(self.abandoned, other.abandoned),
            untimed: by(self.untimed, other.untimed),
            durations: self.durations.combine(&other.durations, by),
        }
    }
}

impl AddAssign<&RequestRecord> for RequestRecord {
    fn add_assign(&mut self, other: &RequestRecord) {
        *self = self.combine(other, u64::saturating_add);
    }
}

impl<'a> std::iter::Sum<&'a RequestRecord> for RequestRecord {
    fn sum<I: Iterator<Item = &'a RequestRecord>>(records: I) -> RequestRecord {
        records
            .fold(RequestRecord::default(), |sum, record| sum.combine(record, u64::saturating_add))
    }
}
