//! Decides which reasons for an unreachable coordinator are reported.

use std::collections::VecDeque;
use std::time::Duration;

use tokio::time::Instant;

/// The least time between two reports of one outage.
const REPORT_INTERVAL: Duration = Duration::from_secs(5);
/// Maximum number of recent failures among which the reported reason must be to stay current. Attempts rotate
/// over the endpoints, and one fault can show as several errors.
const RECENT_MAX: usize = 5;
/// A reason that changes again and again is reported this often at most.
const REPORT_INTERVAL_MAX: Duration = Duration::from_secs(300);

/// The failures since the coordinator last answered.
#[derive(Debug, Default)]
pub struct Outage {
    /// The last report, with the time from which another may follow.
    reported: Option<(String, Instant)>,
    reports_count: u32,
    recent: VecDeque<String>,
}

impl Outage {
    /// Records a failure. Returns whether to report it: the first one, and one whose reason has replaced the reported.
    pub fn observe(&mut self, reason: &str, now: Instant) -> bool {
        // Ports and durations differ from one attempt to the next.
        let reason = reason.replace(|char: char| char.is_ascii_digit(), "");
        self.recent.truncate(RECENT_MAX - 1);
        self.recent.push_front(reason.clone());
        let is_outdated =
            |(known, due): &(String, Instant)| now >= *due && !self.recent.contains(known);
        if !self.reported.as_ref().is_none_or(is_outdated) {
            return false;
        }
        let interval = REPORT_INTERVAL.saturating_mul(2_u32.saturating_pow(self.reports_count));
        self.reported = Some((reason, now + interval.min(REPORT_INTERVAL_MAX)));
        self.reports_count = self.reports_count.saturating_add(1);
        true
    }

    /// Records an answer. Returns whether that ends an outage.
    pub fn end(&mut self) -> bool {
        std::mem::take(self).reported.is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the seconds at which failures, one every two seconds, are reported.
    fn reported(reason: impl Fn(u64) -> String, seconds: u64) -> Vec<u64> {
        let (mut outage, start) = (Outage::default(), Instant::now());
        let is_reported = |at: &u64| outage.observe(&reason(*at), start + Duration::from_secs(*at));
        (0..seconds).step_by(2).filter(is_reported).collect()
    }

    #[test]
    fn a_new_reason_is_reported_once_and_changing_ones_do_not_flood() {
        let replaced = |at| if at < 60 { "refused" } else { "expired" }.to_owned();
        assert_eq!(reported(replaced, 3_600), [0, 68]);
        assert_eq!(reported(|at| format!("no response for {at} s"), 3_600), [0]);
        assert_eq!(reported(|at| ["a", "b", "c"][at as usize / 2 % 3].to_owned(), 3_600), [0]);
        assert!(reported(|at| "x".repeat(at as usize), 3_600).len() < 20);
    }
}
