//! The share of a symptom that is normal for a program, and for one of its hosts.

use cairn_types::requests::RequestRecord;

use super::RequestLimits;
use super::symptom::{Symptom, slow_from};
use crate::statistics::request_share::{BASELINE_MIN, exceeds, upper_share};

/// A host with so many recent requests is compared with itself. As for evaluations, they resolve a share of 0.1%.
const OWN_MIN: u64 = 1_000;
/// Fewer requests have too few beyond their 95th percentile to overrule that of the whole history.
const PERCENTILE_MIN: u64 = 100;

/// One program's requests on the baseline version, summed over hosts.
pub(super) struct BaselineRecords<'a> {
    pub(super) history: &'a RequestRecord,
    /// The part of it during the rollout.
    pub(super) concurrent: &'a RequestRecord,
    /// The [recent requests](crate::recent_requests) of all hosts, and of those that are no canaries.
    pub(super) recent: RequestRecord,
    pub(super) recent_of_others: RequestRecord,
}

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Normal {
    /// The first bucket of slow requests.
    pub(super) slow_from: usize,
    /// An upper bound of the symptom's share.
    pub(super) share: f64,
}

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct ProgramNormal {
    pub(super) normal: Normal,
    /// The share over a longer time, which includes waves of failures that occur on any version.
    pub(super) long_run: f64,
    /// Whether the baseline's hosts had an outage as the rollout began. No host's recent requests are then normal.
    has_outage: bool,
}

impl ProgramNormal {
    /// Takes the lowest of the records, because an outage inflates only those that it falls into. Returns `None` if
    /// none has enough requests that were examined for the symptom.
    pub(super) fn of(
        symptom: Symptom,
        records: &BaselineRecords<'_>,
        limits: RequestLimits,
    ) -> Option<ProgramNormal> {
        let BaselineRecords { history, concurrent, ref recent, ref recent_of_others } = *records;
        let slow_from = match symptom {
            Symptom::Failed | Symptom::Abandoned => 0,
            Symptom::Slow => {
                let all = [
                    (history, BASELINE_MIN),
                    (concurrent, PERCENTILE_MIN),
                    (recent, PERCENTILE_MIN),
                ];
                let large =
                    all.into_iter().filter(|(record, min)| record.durations.count() >= *min);
                large
                    .filter_map(|(record, _)| slow_from(&record.durations, limits.slowdown?))
                    .min()?
            }
        };
        let upper = |record| upper_share(symptom.sample(record, slow_from));
        let long_run = [history, concurrent].into_iter().filter_map(upper).reduce(f64::min)?;
        let share = upper(recent).map_or(long_run, |recent| recent.min(long_run));
        let has_outage =
            exceeds(symptom.sample(recent_of_others, slow_from), long_run + limits.allowed);
        Some(ProgramNormal { normal: Normal { slow_from, share }, long_run, has_outage })
    }

    /// Returns what is normal for a host with these `recent` requests.
    pub(super) fn on_host(
        self,
        symptom: Symptom,
        recent: &RequestRecord,
        limits: RequestLimits,
    ) -> Normal {
        let sample = symptom.sample(recent, self.normal.slow_from);
        // For example, it is in a slow region, or its own database is failing.
        let is_worse = exceeds(sample, self.normal.share);
        let is_own = if is_worse { !self.has_outage } else { sample.total >= OWN_MIN };
        if !is_own {
            return self.normal;
        }
        let own = limits.slowdown.and_then(|factor| slow_from(&recent.durations, factor));
        let slow_from = own.unwrap_or(self.normal.slow_from);
        upper_share(symptom.sample(recent, slow_from))
            .map_or(self.normal, |share| Normal { slow_from, share })
    }
}
