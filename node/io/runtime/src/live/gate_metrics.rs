//! The error rate and latency of a version's evaluations on this node, which the rollout gates check.

use std::collections::BTreeMap;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use cairn_gossip::Gates;
use cairn_gossip::rollout::FULL_SHARE;
use cairn_merkle::Digest;
use cairn_sdk::report::Read;
use cairn_types::duration;
use cairn_types::error_rate::{ErrorCounts, ErrorRates};
use cairn_types::traffic::{Counts, add, total};
#[cfg(unix)]
use {
    super::Live, crate::stage::Stager, cairn_gossip::Rollout, cairn_types::text::with_sources,
    std::sync::Arc,
};

use super::LiveTable;
use super::missing_flags::{Missing, Removed};

/// Minimum number of evaluations for a p99.
const SAMPLES_MIN: u64 = 100;
/// Four buckets per power of two, starting at one nanosecond.
const BUCKET_COUNT: usize = 256;

/// Maximum number of individually tracked alarms. Further ones last until another version goes live.
const ALARMS_MAX: usize = 256;
/// Maximum number of earlier versions whose error rates are kept. Any other baseline counts as error-free.
const EARLIER_MAX: usize = 8;

/// The metrics of a version since its generation went live.
pub struct GateMetrics {
    errors: Mutex<Errors>,
    /// Histogram of evaluation latency.
    latency: Box<[AtomicU64]>,
    /// The reason of each game that has signalled a failure.
    alarms: Mutex<BTreeMap<SignalSource, String>>,
}

#[derive(Clone, Default)]
struct Errors {
    /// Successful evaluations, including those of earlier generations of this version.
    succeeded: u64,
    generation: ErrorRates,
    missing: Missing,
    /// Looked up once a flag is missing during a rollout. The inner value is `None` if the baseline is not stored.
    removed: Option<Option<Removed>>,
    /// Whether `removed` is final, and does not merely stand in while the baseline is staged.
    is_examined: bool,
    /// This version's latest evaluations, which may become another version's baseline.
    recent: ErrorRates,
    /// The latest rates of earlier versions, newest first. The newest is not a rollout's baseline if it was a
    /// canary.
    earlier: Vec<(Digest, ErrorRates)>,
    /// The message of the latest error.
    message: String,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SignalSource {
    /// An SDK's reader in a game's process.
    Reader(u64),
    /// An API client, by its self-reported name. Unnamed clients share the empty name.
    Client(String),
    /// All games beyond the limit.
    Others,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GateFailure {
    /// `signal`, `refused` (error rate) or `slow` (p99 latency).
    pub gate: &'static str,
    pub reason: String,
}

impl Errors {
    /// Returns the number of reads that missed a flag which the baseline has, if that is known.
    fn removed_reads(&self) -> Option<u64> {
        if self.missing == Missing::default() {
            return Some(0);
        }
        self.removed.as_ref()?.as_ref()?.count_in(&self.missing)
    }
}

impl Default for GateMetrics {
    fn default() -> GateMetrics {
        GateMetrics {
            errors: Mutex::default(),
            latency: (0..BUCKET_COUNT).map(|_| AtomicU64::new(0)).collect(),
            alarms: Mutex::default(),
        }
    }
}

impl GateMetrics {
    /// Returns the metrics for a new generation with version `new`, given those of version `old`.
    pub(super) fn carry_over(previous: &GateMetrics, old: Digest, new: Digest) -> GateMetrics {
        let errors = previous.errors().clone();
        if old != new {
            let earlier = std::iter::once((old, errors.recent)).chain(errors.earlier);
            let errors =
                Errors { earlier: earlier.take(EARLIER_MAX).collect(), ..Errors::default() };
            return GateMetrics { errors: Mutex::new(errors), ..GateMetrics::default() };
        }
        let errors = Mutex::new(Errors {
            generation: ErrorRates::default(),
            missing: Missing::default(),
            removed: None,
            is_examined: false,
            ..errors
        });
        GateMetrics {
            errors,
            alarms: Mutex::new(previous.alarms().clone()),
            ..GateMetrics::default()
        }
    }

    /// Records the latency of a batch that the agent evaluated.
    pub(super) fn record_latency(&self, count: usize, elapsed: Duration) {
        let each = u64::try_from(elapsed.as_nanos()).unwrap_or(u64::MAX).checked_div(count as u64);
        if let Some(bucket) = each.and_then(|each| self.latency.get(bucket(each))) {
            bucket.fetch_add(count as u64, Relaxed);
        }
    }

    /// Counts evaluations and errors, with the message of one of the errors.
    pub(super) fn add(&self, counts: &Counts, message: Option<String>) {
        let errors = &mut *self.errors();
        errors.succeeded = errors.succeeded.saturating_add(total(&counts.evaluations));
        errors.generation.add(counts);
        errors.recent.add(counts);
        errors.recent.decay();
        message.into_iter().for_each(|message| errors.message = message);
    }

    /// Counts reads and their errors. Reads are not evaluations, so [`GateMetrics::succeeded`] omits them.
    pub(super) fn add_reads(&self, counts: &Counts, message: Option<String>) {
        let errors = &mut *self.errors();
        errors.generation.add_by_name(counts);
        errors.recent.add_by_name(counts);
        message.into_iter().for_each(|message| errors.message = message);
    }

    /// Counts reads of a flag that the version lacks. An SDK does not give its `name`.
    pub(super) fn add_missing(&self, name: Option<&str>, count: u64, message: Option<String>) {
        let kind = Read::Param.name();
        let counts = Counts { errors: [(kind.to_owned(), count)].into(), ..Counts::default() };
        let errors = &mut *self.errors();
        for rates in [&mut errors.generation, &mut errors.recent] {
            rates.add_by_name(&counts);
            rates.mark_missing(kind, count);
        }
        match name {
            Some(name) => add(&mut errors.missing.named, name, count),
            None => errors.missing.has_unnamed = true,
        }
        message.into_iter().for_each(|message| errors.message = message);
    }

    /// Returns the reason of any one game that signals a failure.
    pub(super) fn alarm(&self) -> Option<String> {
        self.alarms().values().next().cloned()
    }

    /// Returns the number of successful evaluations since this version went live. A later [`GateMetrics::check`]
    /// sees the errors that were reported with them.
    pub fn succeeded(&self) -> u64 {
        self.errors().succeeded
    }

    /// Returns whether reads have missed a flag, and it is still unknown whether the baseline has it.
    pub fn has_unexamined_reads(&self) -> bool {
        let errors = self.errors();
        !errors.is_examined && errors.missing != Missing::default()
    }

    fn errors(&self) -> MutexGuard<'_, Errors> {
        self.errors.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Raises one game's alarm about this version, or clears it.
    pub fn signal(&self, game: SignalSource, reason: Option<String>) {
        let mut alarms = self.alarms();
        let Some(reason) = reason else { return drop(alarms.remove(&game)) };
        let has_capacity = alarms.len() < ALARMS_MAX || alarms.contains_key(&game);
        alarms.insert(if has_capacity { game } else { SignalSource::Others }, reason);
    }

    fn alarms(&self) -> MutexGuard<'_, BTreeMap<SignalSource, String>> {
        self.alarms.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the first failed gate. Error rates are compared with those of version `baseline`.
    pub fn check(&self, gates: &Gates, baseline: Digest) -> Option<GateFailure> {
        if let Some(reason) = self.alarm() {
            return Some(GateFailure { gate: "signal", reason });
        }
        // Check errors last, because the leader may still overrule that failure.
        self.check_latency(gates).or_else(|| self.check_errors(gates, baseline))
    }

    fn check_errors(&self, gates: &Gates, baseline: Digest) -> Option<GateFailure> {
        let (errors, allowed) =
            (self.errors(), f64::from(gates.error_rate_max) / f64::from(FULL_SHARE));
        let (unknown, known) = (
            ErrorRates::default(),
            errors.earlier.iter().find(|(version, _)| *version == baseline),
        );
        let baseline = known.map_or(&unknown, |(_, rates)| rates);
        let with_all = errors.generation.regression(baseline, allowed);
        let keeping = |kept| {
            errors
                .generation
                .without_missing(kept)
                .regression(&baseline.without_missing(0), allowed)
        };
        let regression = match errors.removed_reads() {
            // Another error's message can hide that an SDK's failed reads are those of a missing flag.
            Some(0) => with_all.and_then(|_| keeping(0))?,
            Some(kept) => keeping(kept)?,
            None => with_all?,
        };
        Some(GateFailure { gate: "refused", reason: format!("{}; {regression}", errors.message) })
    }

    fn check_latency(&self, gates: &Gates) -> Option<GateFailure> {
        let max = gates.p99_us_max.map(|max| Duration::from_micros(max.into()))?;
        let p99 = self.p99().filter(|p99| *p99 > max)?;
        let (p99, max) = (duration::show(p99), duration::show(max));
        let reason = format!("p99 evaluation latency is {p99}, limit {max}");
        Some(GateFailure { gate: "slow", reason })
    }

    /// Returns the p99 latency, underestimated by at most 25%.
    fn p99(&self) -> Option<Duration> {
        let counts: Vec<u64> = self.latency.iter().map(|bucket| bucket.load(Relaxed)).collect();
        let total: u64 = counts.iter().sum();
        if total < SAMPLES_MIN {
            return None;
        }
        let mut slower = total / 100;
        let at = counts.iter().rposition(|count| match slower.checked_sub(*count) {
            Some(left) => {
                slower = left;
                false
            }
            None => true,
        });
        at.map(|at| Duration::from_nanos(lower_bound(at)))
    }
}

#[cfg(unix)]
impl Live {
    /// Returns the first gate of a rollout that this version fails.
    pub fn failed_gate(&self, rollout: &Rollout, stager: &Arc<Stager>) -> Option<GateFailure> {
        let metrics = self.gate_metrics();
        let baseline = rollout.baseline.digest;
        // Checked first, so that a read which arrives in between cannot fail the gate unexamined.
        let failure = metrics.check(&rollout.gates, baseline);
        let errors = metrics.errors();
        if errors.removed.is_some() || errors.missing == Missing::default() {
            return failure;
        }
        drop(errors);
        self.find_removed_flags(baseline, stager.clone());
        metrics.check(&rollout.gates, baseline)
    }

    /// A new canary has to stage the baseline first. Its missing flags count once that is done.
    fn find_removed_flags(&self, baseline: Digest, stager: Arc<Stager>) {
        let metrics = self.metrics.clone();
        let version = self.loaded.version().clone();
        let known =
            stager.open_image(&baseline).map(|baseline| Removed::between(&baseline, &version));
        metrics.errors().removed = Some(Some(known.clone().unwrap_or_default()));
        metrics.errors().is_examined = known.is_some();
        if known.is_none() {
            tokio::spawn(async move {
                let staged = stager.stage_when_idle(&baseline).await;
                if let Err(error) = &staged {
                    let reason = with_sources(error);
                    tracing::warn!(%baseline, reason, "cannot stage the baseline; all reads of missing flags count as errors");
                }
                let removed =
                    staged.map(|staged| Removed::between(staged.loaded.version(), &version));
                let errors = &mut *metrics.errors();
                errors.removed = Some(removed.ok());
                errors.is_examined = true;
            });
        }
    }
}

impl LiveTable {
    /// The error rates of a channel, for comparison with other nodes.
    pub fn error_rates(&self, channel: &str) -> ErrorCounts {
        let Some(live) = self.load(channel) else { return ErrorCounts::default() };
        let errors = live.gate_metrics().errors();
        let earlier = errors.earlier.iter().map(|(version, rates)| (*version, rates.sample()));
        let versions = std::iter::once((live.digest(), errors.recent.sample())).chain(earlier);
        let known =
            errors.removed_reads().map(|removed| errors.generation.without_missing(removed));
        ErrorCounts {
            current: known.as_ref().unwrap_or(&errors.generation).sample(),
            versions: versions.collect(),
        }
    }
}

fn bucket(nanos: u64) -> usize {
    let nanos = nanos.max(4);
    let exponent = nanos.ilog2();
    let quarter = (nanos >> (exponent - 2)) & 3;
    (exponent as usize) * 4 + quarter as usize
}

/// Returns a bucket's lower bound in nanoseconds.
fn lower_bound(bucket: usize) -> u64 {
    let (exponent, quarter) = ((bucket / 4) as u32, (bucket % 4) as u64);
    (4 + quarter) << exponent.saturating_sub(2)
}

#[cfg(test)]
mod tests {
    use super::*;

    const OLD: Digest = Digest([1; 32]);
    const NEW: Digest = Digest([2; 32]);

    fn gates(error_rate_max: u16, p99_us_max: Option<u32>) -> Gates {
        Gates { failing_max: 0, error_rate_max, p99_us_max }
    }

    fn record(metrics: &GateMetrics, good: usize, bad: usize, elapsed: Duration) {
        let [evaluations, errors] = [good, bad].map(|count| [("open".into(), count as u64)].into());
        metrics.add(&Counts { evaluations, errors, ..Counts::default() }, Some("why".into()));
        metrics.record_latency(good + bad, elapsed);
    }

    fn failed(metrics: &GateMetrics, gates: &Gates) -> Option<&'static str> {
        metrics.check(gates, OLD).map(|failed| failed.gate)
    }

    #[test]
    fn error_gate_compares_with_baseline() {
        let quick = Duration::from_micros(1);
        let old = GateMetrics::default();
        record(&old, 900, 100, quick);
        // The start of a rollout gives the old version a new generation, which does not reset the baseline.
        let new = GateMetrics::carry_over(&GateMetrics::carry_over(&old, OLD, OLD), OLD, NEW);
        record(&new, 90, 10, quick);
        assert_eq!(failed(&new, &gates(100, None)), None);
        record(&new, 0, 100, quick);
        assert_eq!(failed(&new, &gates(5_000, None)), None);
        assert_eq!(
            new.check(&gates(100, None), OLD).unwrap().reason,
            "why; 110 of 200 evaluations failed"
        );
        // The next rollout step resets the counts, and keeps the baseline.
        let next = GateMetrics::carry_over(&new, NEW, NEW);
        record(&next, 90, 10, quick);
        assert_eq!(failed(&next, &gates(100, None)), None);
    }

    #[test]
    fn superseded_canary_is_not_the_baseline() {
        let (old, canary) = (GateMetrics::default(), Digest([3; 32]));
        record(&old, 900, 100, Duration::ZERO);
        let superseded = GateMetrics::carry_over(&old, OLD, canary);
        record(&superseded, 200, 800, Duration::ZERO);
        let new = GateMetrics::carry_over(&superseded, canary, NEW);
        record(&new, 90, 10, Duration::ZERO);
        assert_eq!(failed(&new, &gates(100, None)), None);
        record(&new, 20, 80, Duration::ZERO);
        assert_eq!(failed(&new, &gates(100, None)), Some("refused"));
    }

    #[test]
    fn latency_gate_uses_p99() {
        let metrics = GateMetrics::default();
        record(&metrics, 990, 0, Duration::from_micros(990));
        record(&metrics, 10, 0, Duration::from_millis(100));
        assert_eq!(failed(&metrics, &gates(0, Some(2))), None);
        record(&metrics, 10, 0, Duration::from_millis(100));
        assert_eq!(failed(&metrics, &gates(0, Some(2))), Some("slow"));
        assert_eq!(failed(&metrics, &gates(0, None)), None);
    }

    #[test]
    fn signal_persists_until_cleared() {
        let metrics = GateMetrics::default();
        metrics.signal(SignalSource::Reader(1), Some("players leave".to_owned()));
        metrics.signal(SignalSource::Reader(2), None);
        let next = GateMetrics::carry_over(&metrics, OLD, OLD);
        assert_eq!(failed(&next, &gates(0, None)), Some("signal"));
        assert_eq!(failed(&GateMetrics::carry_over(&next, OLD, NEW), &gates(0, None)), None);
        next.signal(SignalSource::Reader(1), None);
        assert_eq!(failed(&next, &gates(0, None)), None);
    }

    #[test]
    fn alarms_beyond_the_limit_are_bounded_but_not_lost() {
        let (metrics, games) = (GateMetrics::default(), (0..1_000).map(SignalSource::Reader));
        games.clone().for_each(|game| metrics.signal(game, Some("bad".to_owned())));
        assert_eq!(metrics.alarms().len(), ALARMS_MAX + 1);
        games.take(ALARMS_MAX).for_each(|game| metrics.signal(game, None));
        assert_eq!(failed(&metrics, &gates(0, None)), Some("signal"));
    }

    #[test]
    fn buckets_contain_their_values() {
        for nanos in [0, 1, 4, 5, 7, 8, 1_000, 999_999, u64::MAX] {
            let (low, high) = (lower_bound(bucket(nanos)), lower_bound(bucket(nanos) + 1));
            assert!(bucket(nanos) < BUCKET_COUNT);
            assert!(low <= nanos.max(4) && (nanos < high || high == 0), "{nanos}: {low} to {high}");
        }
    }
}
