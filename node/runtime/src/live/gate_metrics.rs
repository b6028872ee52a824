//! The error rate and latency of a version's evaluations on this node, which the rollout gates check.

use std::collections::BTreeMap;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use cairn_gossip::Gates;
use cairn_gossip::rollout::FULL_SHARE;
use cairn_merkle::Digest;
use cairn_types::duration;
use cairn_types::error_rate::{ErrorCounts, ErrorRates};
use cairn_types::traffic::{Counts, total};

use super::LiveTable;

/// Fewer evaluations have no slowest hundredth.
const TIMED_COUNT_MIN: u64 = 100;
/// Four buckets for each doubling, from a nanosecond on.
const BUCKET_COUNT: usize = 256;

/// Most games whose alarms are kept apart. The alarms of further games last until another version is live.
const ALARMS_MAX: usize = 256;
/// Most earlier versions whose error rates are kept. Any other baseline counts as free of errors.
const EARLIER_MAX: usize = 8;

/// Counted since a version became live at a generation.
pub struct Figures {
    errors: Mutex<Errors>,
    /// Evaluations by the time that they took.
    took: Box<[AtomicU64]>,
    /// The reason of each game that has signalled a failure.
    alarms: Mutex<BTreeMap<Signaller, String>>,
}

#[derive(Clone, Default)]
struct Errors {
    /// Successful evaluations, including those of earlier generations of this version.
    succeeded: u64,
    generation: ErrorRates,
    /// This version's latest evaluations, which may become another version's baseline.
    recent: ErrorRates,
    /// The same for earlier versions, newest first. The newest is not a rollout's baseline if it was a canary.
    earlier: Vec<(Digest, ErrorRates)>,
    /// The message of the latest error.
    message: String,
}

/// The source of a signal.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Signaller {
    /// An SDK's reader in a game's process.
    Reader(u64),
    /// A client of the API, by the name that it gave. All that give none share the empty name.
    Client(String),
    /// All games beyond the limit.
    Others,
}

/// A gate that is not held, and why.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Failed {
    /// `signal`, `refused` or `slow`.
    pub gate: &'static str,
    /// For people.
    pub reason: String,
}

impl Default for Figures {
    fn default() -> Figures {
        Figures {
            errors: Mutex::default(),
            took: (0..BUCKET_COUNT).map(|_| AtomicU64::new(0)).collect(),
            alarms: Mutex::default(),
        }
    }
}

impl Figures {
    /// The figures for a new generation with the version `new`. `before` are those of `old`.
    pub(super) fn after(before: &Figures, old: Digest, new: Digest) -> Figures {
        let errors = before.errors().clone();
        if old != new {
            let earlier = std::iter::once((old, errors.recent)).chain(errors.earlier);
            let errors =
                Errors { earlier: earlier.take(EARLIER_MAX).collect(), ..Errors::default() };
            return Figures { errors: Mutex::new(errors), ..Figures::default() };
        }
        let errors = Mutex::new(Errors { generation: ErrorRates::default(), ..errors });
        Figures { errors, alarms: Mutex::new(before.alarms().clone()), ..Figures::default() }
    }

    /// Records the latency of a batch that the agent evaluated.
    pub(super) fn timed(&self, count: usize, took: Duration) {
        let each = u64::try_from(took.as_nanos()).unwrap_or(u64::MAX).checked_div(count as u64);
        if let Some(bucket) = each.and_then(|each| self.took.get(bucket(each))) {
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

    /// Counts reads and their errors. They are no evaluations, so [`Figures::succeeded`] omits them.
    pub(super) fn add_reads(&self, counts: &Counts, message: Option<String>) {
        let errors = &mut *self.errors();
        errors.generation.add_by_name(counts);
        errors.recent.add_by_name(counts);
        message.into_iter().for_each(|message| errors.message = message);
    }

    /// The reason of some game that signals a failure.
    pub(super) fn alarm(&self) -> Option<String> {
        self.alarms().values().next().cloned()
    }

    /// The successful evaluations since this version went live. A later [`Figures::judge`] sees the errors that
    /// came with them.
    pub fn succeeded(&self) -> u64 {
        self.errors().succeeded
    }

    fn errors(&self) -> MutexGuard<'_, Errors> {
        self.errors.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Raises one game's alarm about this version, or clears it.
    pub fn signal(&self, game: Signaller, reason: Option<String>) {
        let mut alarms = self.alarms();
        let Some(reason) = reason else { return drop(alarms.remove(&game)) };
        let has_room = alarms.len() < ALARMS_MAX || alarms.contains_key(&game);
        alarms.insert(if has_room { game } else { Signaller::Others }, reason);
    }

    fn alarms(&self) -> MutexGuard<'_, BTreeMap<Signaller, String>> {
        self.alarms.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The first gate that is not held. Errors are compared with those of the version `baseline`.
    pub fn judge(&self, gates: &Gates, baseline: Digest) -> Option<Failed> {
        if let Some(reason) = self.alarm() {
            return Some(Failed { gate: "signal", reason });
        }
        // Errors come last, because the leader may still excuse them.
        self.slow(gates).or_else(|| self.refused(gates, baseline))
    }

    fn refused(&self, gates: &Gates, baseline: Digest) -> Option<Failed> {
        let (errors, allowed) =
            (self.errors(), f64::from(gates.error_rate_max) / f64::from(FULL_SHARE));
        let (unknown, known) = (
            ErrorRates::default(),
            errors.earlier.iter().find(|(version, _)| *version == baseline),
        );
        let baseline = known.map_or(&unknown, |(_, rates)| rates);
        let risen = errors.generation.regression(baseline, allowed)?;
        Some(Failed { gate: "refused", reason: format!("{}; {risen}", errors.message) })
    }

    fn slow(&self, gates: &Gates) -> Option<Failed> {
        let max = gates.p99_us_max.map(|max| Duration::from_micros(max.into()))?;
        let p99 = self.p99().filter(|p99| *p99 > max)?;
        let (p99, max) = (duration::show(p99), duration::show(max));
        let reason = format!("p99 evaluation latency is {p99}, limit {max}");
        Some(Failed { gate: "slow", reason })
    }

    /// What 99 of 100 evaluations do not take longer than, at most a quarter too low.
    fn p99(&self) -> Option<Duration> {
        let counts: Vec<u64> = self.took.iter().map(|bucket| bucket.load(Relaxed)).collect();
        let total: u64 = counts.iter().sum();
        if total < TIMED_COUNT_MIN {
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
        at.map(|at| Duration::from_nanos(least(at)))
    }
}

impl LiveTable {
    /// The error rates of a channel, for comparison with other nodes.
    pub fn error_rates(&self, channel: &str) -> ErrorCounts {
        let Some(live) = self.load(channel) else { return ErrorCounts::default() };
        let errors = live.figures().errors();
        let earlier = errors.earlier.iter().map(|(version, rates)| (*version, rates.sample()));
        let versions = std::iter::once((live.digest(), errors.recent.sample())).chain(earlier);
        ErrorCounts { current: errors.generation.sample(), versions: versions.collect() }
    }
}

/// The bucket of a time in nanoseconds.
fn bucket(nanos: u64) -> usize {
    let nanos = nanos.max(4);
    let doublings = nanos.ilog2();
    let quarter = (nanos >> (doublings - 2)) & 3;
    (doublings as usize) * 4 + quarter as usize
}

/// The least time of a bucket.
fn least(bucket: usize) -> u64 {
    let (doublings, quarter) = ((bucket / 4) as u32, (bucket % 4) as u64);
    (4 + quarter) << doublings.saturating_sub(2)
}

#[cfg(test)]
mod tests {
    use super::*;

    const OLD: Digest = Digest([1; 32]);
    const NEW: Digest = Digest([2; 32]);

    fn gates(error_rate_max: u16, p99_us_max: Option<u32>) -> Gates {
        Gates { failing_max: 0, error_rate_max, p99_us_max }
    }

    fn answer(figures: &Figures, good: usize, refused: usize, took: Duration) {
        let [evaluations, errors] =
            [good, refused].map(|count| [("open".into(), count as u64)].into());
        figures.add(&Counts { evaluations, errors, ..Counts::default() }, Some("why".into()));
        figures.timed(good + refused, took);
    }

    fn failed(figures: &Figures, gates: &Gates) -> Option<&'static str> {
        figures.judge(gates, OLD).map(|failed| failed.gate)
    }

    #[test]
    fn refused_evaluations_count_beyond_what_was_refused_before() {
        let quick = Duration::from_micros(1);
        let old = Figures::default();
        answer(&old, 900, 100, quick);
        // The start of a rollout gives the old version a new generation, which does not reset the baseline.
        let new = Figures::after(&Figures::after(&old, OLD, OLD), OLD, NEW);
        answer(&new, 90, 10, quick);
        assert_eq!(failed(&new, &gates(100, None)), None);
        answer(&new, 0, 100, quick);
        assert_eq!(failed(&new, &gates(5_000, None)), None);
        assert_eq!(
            new.judge(&gates(100, None), OLD).unwrap().reason,
            "why; 110 of 200 evaluations failed"
        );
        // The next step of the same version counts anew, against the same version before.
        let next = Figures::after(&new, NEW, NEW);
        answer(&next, 90, 10, quick);
        assert_eq!(failed(&next, &gates(100, None)), None);
    }

    #[test]
    fn a_superseded_canary_is_no_baseline() {
        let (old, canary) = (Figures::default(), Digest([3; 32]));
        answer(&old, 900, 100, Duration::ZERO);
        let superseded = Figures::after(&old, OLD, canary);
        answer(&superseded, 200, 800, Duration::ZERO);
        let new = Figures::after(&superseded, canary, NEW);
        answer(&new, 90, 10, Duration::ZERO);
        assert_eq!(failed(&new, &gates(100, None)), None);
        answer(&new, 20, 80, Duration::ZERO);
        assert_eq!(failed(&new, &gates(100, None)), Some("refused"));
    }

    #[test]
    fn the_slowest_hundredth_decides() {
        let figures = Figures::default();
        answer(&figures, 990, 0, Duration::from_micros(990));
        answer(&figures, 10, 0, Duration::from_millis(100));
        assert_eq!(failed(&figures, &gates(0, Some(2))), None);
        answer(&figures, 10, 0, Duration::from_millis(100));
        assert_eq!(failed(&figures, &gates(0, Some(2))), Some("slow"));
        assert_eq!(failed(&figures, &gates(0, None)), None);
    }

    #[test]
    fn a_games_signal_stays_until_it_is_taken_back() {
        let figures = Figures::default();
        figures.signal(Signaller::Reader(1), Some("players leave".to_owned()));
        figures.signal(Signaller::Reader(2), None);
        let next = Figures::after(&figures, OLD, OLD);
        assert_eq!(failed(&next, &gates(0, None)), Some("signal"));
        assert_eq!(failed(&Figures::after(&next, OLD, NEW), &gates(0, None)), None);
        next.signal(Signaller::Reader(1), None);
        assert_eq!(failed(&next, &gates(0, None)), None);
    }

    #[test]
    fn alarms_beyond_the_limit_are_bounded_but_not_lost() {
        let (figures, games) = (Figures::default(), (0..1_000).map(Signaller::Reader));
        games.clone().for_each(|game| figures.signal(game, Some("bad".to_owned())));
        assert_eq!(figures.alarms().len(), ALARMS_MAX + 1);
        games.take(ALARMS_MAX).for_each(|game| figures.signal(game, None));
        assert_eq!(failed(&figures, &gates(0, None)), Some("signal"));
    }

    #[test]
    fn buckets_keep_a_quarter_of_precision() {
        for nanos in [0, 1, 4, 5, 7, 8, 1_000, 999_999, u64::MAX] {
            let (low, high) = (least(bucket(nanos)), least(bucket(nanos) + 1));
            assert!(bucket(nanos) < BUCKET_COUNT);
            assert!(low <= nanos.max(4) && (nanos < high || high == 0), "{nanos}: {low} to {high}");
        }
    }
}
