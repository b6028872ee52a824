//! The requests that web services count with an SDK's request scope.

use std::ops::{Add, AddAssign};

use serde::{Deserialize, Serialize};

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

    /// Returns the share of those that have failed; 0 without any.
    #[must_use]
    pub fn failed_share(self) -> f64 {
        self.failed as f64 / self.ended().max(1) as f64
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
