//! Virtual time, which the core receives as an argument instead of reading a clock.

use std::time::Duration;

use serde::{Deserialize, Serialize};

/// A point in time, in nanoseconds since an origin that the caller defines.
///
/// The shell derives it from a monotonic clock, the simulation from its event queue. It is never compared
/// between nodes or persisted, so wall clock jumps have no effect.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct Time(pub u64);

impl Time {
    pub const ZERO: Time = Time(0);

    pub const fn from_millis(millis: u64) -> Time {
        Time(millis.saturating_mul(1_000_000))
    }

    /// Adds a duration, saturating at about 584 years.
    #[must_use]
    pub fn plus(self, by: Duration) -> Time {
        let nanos = u64::try_from(by.as_nanos()).unwrap_or(u64::MAX);
        Time(self.0.saturating_add(nanos))
    }

    /// Subtracts a duration, saturating at the origin.
    #[must_use]
    pub fn minus(self, by: Duration) -> Time {
        Time(self.0.saturating_sub(Time::ZERO.plus(by).0))
    }

    /// Returns the time elapsed since `earlier`, saturating at zero.
    pub fn since(self, earlier: Time) -> Duration {
        Duration::from_nanos(self.0.saturating_sub(earlier.0))
    }

    pub const fn as_millis(self) -> u64 {
        self.0 / 1_000_000
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn saturates_instead_of_wrapping() {
        assert_eq!(Time(u64::MAX).plus(Duration::from_secs(1)), Time(u64::MAX));
        assert_eq!(Time::ZERO.plus(Duration::MAX), Time(u64::MAX));
        assert_eq!(Time(5).minus(Duration::MAX), Time::ZERO);
        assert_eq!(Time(5).since(Time(9)), Duration::ZERO);
        assert_eq!(Time::from_millis(1500).since(Time::ZERO), Duration::from_millis(1500));
    }
}
