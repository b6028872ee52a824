//! The gate `gate.requests`.
//!
//! **Asks:** does a program fail more of its requests on the canaries than on the baseline version? Do more of its
//! clients leave without a response? With `--max-slowdown`, are more of its requests slow?
//!
//! **Reads:** every agent's [`ServiceCounts`], the allowed share (`--max-refused`) and the bake time. While an agent
//! reports only the sum of its programs, as an oversized report does, failures are compared as one sum.
//!
//! **Holds** a step during a *rise*. That begins when the canaries are clearly worse than is [`normal`], and ends when
//! later requests show that it is over. Time ends it only for an idle program, and only if the sum of all programs
//! has no rise. With `--max-slowdown`, it also holds while durations are missing.
//!
//! **Fails** the worst canaries once a rise has lasted half a bake time, or is a canary's third in a step that is above the
//! limit as a whole. That program's hosts on the baseline must have served meanwhile, without the rise. So a
//! database's outage quarantines nothing.
//!
//! The test is [`request_share`](crate::statistics::request_share).
//!
//! | module | has |
//! |---|---|
//! | [`normal`] | the share that is normal for a program, and for a host |
//! | [`rise`] | the comparison of one symptom |
//! | [`service`] | one program's requests on all hosts |
//! | [`symptom`] | what is compared, and a host's recent requests |

mod normal;
mod rise;
mod service;
mod symptom;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::time::Duration;

use cairn_gossip::{NodeId, Time};
use cairn_types::requests::{RequestRecord, RequestStats, Requests, ServiceStats};
use cairn_types::text::name_list;

use self::rise::Comparison;
use self::service::Service;
use self::symptom::Symptom;
pub use self::symptom::recent_requests;
use crate::statistics::request_share::BASELINE_MIN;
use crate::{RequestCounts, ServiceCounts};

/// The settings of a rollout that this gate reads.
#[derive(Clone, Copy, Debug, Default)]
pub struct RequestLimits {
    /// The share by which a symptom may rise.
    pub allowed: f64,
    pub bake: Duration,
    /// The multiple of the normal 95th percentile beyond which a request is slow.
    pub slowdown: Option<f64>,
}

/// One agent's requests.
#[derive(Clone, Copy, Debug)]
pub struct RequestReport<'a> {
    pub boot: (NodeId, u64),
    pub name: &'a str,
    pub is_live: bool,
    pub is_canary: bool,
    /// Whether the current step has added it.
    pub is_new: bool,
    pub sum: RequestCounts,
    pub programs: &'a BTreeMap<String, ServiceCounts>,
}

impl RequestReport<'_> {
    /// Returns the sum of its programs, unless it has requests that none of them accounts for.
    fn sum_of_programs(&self) -> Option<ServiceCounts> {
        let canary: RequestRecord = self.programs.values().map(|counts| &counts.canary).sum();
        let baseline: RequestRecord = self.programs.values().map(|counts| &counts.baseline).sum();
        let is_whole =
            self.sum == RequestCounts { canary: canary.counts, baseline: baseline.counts };
        is_whole.then(|| ServiceCounts { canary, baseline, recent: RequestRecord::default() })
    }
}

/// The state of the gate in one rollout. A new leader rebuilds it from the reports.
#[derive(Debug, Default)]
pub struct RequestGate {
    limits: RequestLimits,
    /// The last sum of each agent boot. A report with the same one has no news.
    reported: BTreeMap<(NodeId, u64), RequestCounts>,
    programs: BTreeMap<String, Service>,
    /// All programs together.
    sum: Service,
    /// Whether some agent has reported only its sum.
    has_only_sum: bool,
    /// The names of the live canaries whose requests have no durations. Empty without a limit on them.
    untimed: Vec<String>,
}

impl RequestGate {
    pub fn begin_step(&mut self) {
        self.programs.values_mut().chain([&mut self.sum]).for_each(Service::begin_step);
    }

    /// Records the current reports. The canaries that have failed no longer count.
    pub fn observe<'a>(
        &mut self,
        reports: impl Iterator<Item = RequestReport<'a>>,
        has_failed: impl Fn(&NodeId) -> bool,
        limits: RequestLimits,
        now: Time,
    ) {
        self.limits = limits;
        self.untimed.clear();
        for report in reports.filter(|report| report.sum != RequestCounts::default()) {
            if self.reported.insert(report.boot, report.sum) != Some(report.sum) {
                self.record(&report, now);
            }
            let is_judged = report.is_live && report.is_canary && !has_failed(&report.boot.0);
            if limits.slowdown.is_some() && is_judged && self.lacks_durations(&report) {
                self.untimed.push(report.name.to_owned());
            }
        }
        self.sum.judge(&has_failed, limits, now);
        for service in self.programs.values_mut() {
            service.judge(&has_failed, limits, now);
            // A job that failed a few requests and has gone quiet must not hold a busy fleet for good.
            if now.since(service.active_at) >= limits.bake {
                let pairs = service.comparisons.iter_mut().zip(&self.sum.comparisons);
                pairs.filter(|(_, sum)| sum.hold().is_none()).for_each(|(own, _)| own.dismiss());
            }
        }
    }

    fn record(&mut self, report: &RequestReport<'_>, now: Time) {
        let sum = report.sum_of_programs();
        self.has_only_sum |= sum.is_none();
        let sum = sum.unwrap_or_else(|| ServiceCounts {
            canary: RequestRecord::of_counts(report.sum.canary),
            baseline: RequestRecord::of_counts(report.sum.baseline),
            recent: RequestRecord::default(),
        });
        self.sum.record(report, &sum, now);
        for (name, counts) in report.programs {
            self.programs.entry(name.clone()).or_default().record(report, counts, now);
        }
    }

    fn lacks_durations(&self, report: &RequestReport<'_>) -> bool {
        let is_untimed = |service: &Service| service.untimed.contains(&report.boot.0);
        match report.programs.is_empty() {
            true => is_untimed(&self.sum),
            false => {
                report.programs.keys().filter_map(|name| self.programs.get(name)).any(is_untimed)
            }
        }
    }

    /// Returns the comparisons that decide, each with the words that name its program.
    fn deciding(&self) -> impl Iterator<Item = (String, &Comparison)> {
        let is_summed =
            |comparison: &&Comparison| self.has_only_sum && comparison.symptom == Symptom::Failed;
        let own = self.programs.iter().flat_map(move |(name, service)| {
            let rising =
                service.comparisons.iter().filter(|comparison| comparison.hold().is_some());
            rising
                .filter(move |comparison| !is_summed(comparison))
                .map(move |comparison| (format!("{name}: "), comparison))
        });
        own.chain(
            self.sum
                .comparisons
                .iter()
                .filter(is_summed)
                .map(|comparison| (String::new(), comparison)),
        )
    }

    /// Returns the reason why the step is held.
    #[must_use]
    pub fn hold(&self) -> Option<String> {
        let rise = self.deciding().find_map(|(program, comparison)| {
            Some(format!("{program}{}; waiting for that to end", comparison.hold()?))
        });
        rise.or_else(|| {
            Some(format!("--max-slowdown lacks durations: {}", self.missing_durations()?))
        })
    }

    fn missing_durations(&self) -> Option<String> {
        self.limits.slowdown?;
        if !self.untimed.is_empty() {
            return Some(format!(
                "upgrade the agent and the SDKs on {} to 0.11",
                name_list(&self.untimed)
            ));
        }
        if self.reported.is_empty() {
            return Some("no service has reported a request".to_owned());
        }
        let uncompared = self.programs.iter().filter(|(_, service)| {
            service.canaries.durations.count() >= BASELINE_MIN
                && !service.comparisons[Symptom::Slow as usize].has_normal()
        });
        let names = Vec::from_iter(uncompared.map(|(name, _)| name));
        (!names.is_empty())
            .then(|| format!("too few are known of {} on the baseline", name_list(&names)))
    }

    /// Returns the canaries that a harmful rise fails, each with the reason.
    pub fn failures(&self, now: Time) -> impl Iterator<Item = (NodeId, String)> {
        self.deciding().flat_map(move |(program, comparison)| {
            let failures = comparison.failures(self.limits.allowed, now).into_iter();
            failures
                .map(move |(node, evidence)| (node, format!("{program}{evidence} (gate.requests)")))
        })
    }

    /// Returns the number of requests that the canaries have answered successfully in this step.
    #[must_use]
    pub fn answered(&self) -> u64 {
        self.sum.answered.values().fold(0, |sum, count| sum.saturating_add(*count))
    }

    /// Describes the requests during the rollout, if there are any.
    #[must_use]
    pub fn summary(&self) -> Option<String> {
        let (canary, baseline) = (self.sum.canaries.counts, self.sum.concurrent.counts);
        let describe = |requests: Requests| format!("{} of {}", requests.failed, requests.ended());
        (canary.begun > 0 || baseline.ended() > 0).then(|| {
            let (begun, canary, baseline) = (canary.begun, describe(canary), describe(baseline));
            format!("requests on the canaries: {begun} begun, {canary} failed; on the baseline: {baseline} failed")
        })
    }

    /// Returns each program's requests. Those of the baseline are from the rollout, if it has had enough.
    #[must_use]
    pub fn stats(&self) -> Vec<ServiceStats> {
        let of = |(name, service): (&String, &Service)| {
            let is_enough = service.concurrent.counts.ended() >= BASELINE_MIN;
            ServiceStats {
                program: name.clone(),
                canaries: RequestStats::of(&service.canaries),
                baseline: RequestStats::of(if is_enough {
                    &service.concurrent
                } else {
                    &service.history
                }),
            }
        };
        self.programs.iter().map(of).collect()
    }
}
