//! The symptoms of requests, and the last periods of a host in which their shares did not change.

use cairn_types::requests::{Durations, RequestRecord};

use crate::statistics::request_share::{Sample, exceeds, is_below, upper_share};

/// A slow request also exceeds the 95th percentile by this much, because scheduling alone adds a few milliseconds.
const SLOW_MARGIN_MS: f64 = 5.0;
/// Fewer requests show only that an outage before them is over. It is the usual size of a period.
const RECENT_MIN: u64 = 50;
/// Periods differ if a share changes by more than this, or the durations by this factor. These are the default of
/// `--max-refused`, and the manual's `--max-slowdown`.
const CHANGE_SHARE: f64 = 0.01;
const CHANGE_FACTOR: f64 = 3.0;

/// A trait of requests whose share is compared with the baseline's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Symptom {
    Failed,
    /// The client left before any response.
    Abandoned,
    Slow,
}

impl Symptom {
    pub(super) const ALL: [Symptom; 3] = [Symptom::Failed, Symptom::Abandoned, Symptom::Slow];

    /// Returns the requests that were examined for this symptom. `slow_from` is the first bucket of slow ones.
    pub(super) fn sample(self, record: &RequestRecord, slow_from: usize) -> Sample {
        match self {
            Symptom::Failed => Sample::new(record.counts.failed, record.counts.ended()),
            Symptom::Abandoned => Sample::new(record.abandoned, record.watched),
            Symptom::Slow => {
                Sample::new(record.durations.count_from(slow_from), record.durations.count())
            }
        }
    }
}

/// Returns the first bucket in which every request takes `factor` times the 95th percentile of `normal`.
pub(super) fn slow_from(normal: &Durations, factor: f64) -> Option<usize> {
    let p95 = normal.quantile_ms(0.95)?;
    Some(Durations::bucket_of((p95 * factor).max(p95 + SLOW_MARGIN_MS)) + 1)
}

/// Adds up a host's last `periods`, the latest first, back to its last clear change. So an outage that is over does
/// not count as normal, and a fault that has begun is not diluted.
#[must_use]
pub fn recent_requests(periods: &[RequestRecord]) -> RequestRecord {
    let mut recent = RequestRecord::default();
    for period in periods {
        let has_changed = match recent.counts.ended() {
            RECENT_MIN.. => is_worse(period, &recent) || is_worse(&recent, period),
            _ => [Symptom::Failed, Symptom::Abandoned]
                .into_iter()
                .any(|symptom| is_below(symptom.sample(&recent, 0), symptom.sample(period, 0))),
        };
        if has_changed {
            break;
        }
        recent += period;
    }
    recent
}

fn is_worse(record: &RequestRecord, other: &RequestRecord) -> bool {
    let slow_from = slow_from(&other.durations, CHANGE_FACTOR).unwrap_or(usize::MAX);
    Symptom::ALL.into_iter().any(|symptom| {
        let usual = upper_share(symptom.sample(other, slow_from));
        usual.is_some_and(|usual| exceeds(symptom.sample(record, slow_from), usual + CHANGE_SHARE))
    })
}

#[cfg(test)]
mod tests {
    use cairn_types::requests::Requests;

    use super::*;

    #[test]
    fn the_recent_requests_end_at_the_last_clear_change() {
        for (failures, expected) in [
            (&[3, 1, 5, 2][..], (11, 400)),
            // An outage that is over, and one that has begun.
            (&[0, 0, 100, 100, 0], (0, 200)),
            (&[30, 35, 0, 0], (65, 200)),
        ] {
            let period = |failed: &u64| {
                RequestRecord::of_counts(Requests {
                    begun: 100,
                    finished: 100 - failed,
                    failed: *failed,
                })
            };
            let recent = recent_requests(&Vec::from_iter(failures.iter().map(period))).counts;
            assert_eq!((recent.failed, recent.ended()), expected, "{failures:?}");
        }
    }

    #[test]
    fn a_few_good_requests_end_an_outage_but_not_a_usual_share() {
        for (earlier, expected) in [(20, 0), (7, 7)] {
            let mut log = cairn_types::requests::RequestLog::default();
            let version = cairn_merkle::Digest([0; 32]);
            for (failed, ended) in [(earlier, 20), (0, 5), (0, 5)] {
                let counts = Requests { begun: ended, finished: ended - failed, failed };
                log.add(version, "api", &RequestRecord::of_counts(counts), 0);
            }
            assert_eq!(recent_requests(&log.periods(version)["api"]).counts.failed, expected);
        }
    }
}
