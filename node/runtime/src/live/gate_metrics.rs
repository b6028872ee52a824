//! The error rate and latency of a version's evaluations on this node, which the rollout gates check.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use cairn_gossip::Gates;
use cairn_gossip::rollout::WHOLE;
use cairn_types::duration;

use super::error::EvalError;

/// Fewer refused evaluations fail no gate: somebody tried something by hand.
const REFUSED_COUNT_MIN: u64 = 5;
/// Fewer evaluations have no slowest hundredth.
const TIMED_COUNT_MIN: u64 = 100;
/// Four buckets for each doubling, from a nanosecond on.
const BUCKET_COUNT: usize = 256;

/// Counted since a version became live at a generation.
pub struct Figures {
    evaluated: AtomicU64,
    refused: AtomicU64,
    /// What the version before refused, of [`WHOLE`].
    refused_before: u64,
    refusal: Mutex<Option<String>>,
    /// Evaluations by the time that they took.
    took: Box<[AtomicU64]>,
    /// What a game says is wrong.
    signal: Mutex<Option<String>>,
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
            evaluated: AtomicU64::new(0),
            refused: AtomicU64::new(0),
            refused_before: 0,
            refusal: Mutex::default(),
            took: (0..BUCKET_COUNT).map(|_| AtomicU64::new(0)).collect(),
            signal: Mutex::default(),
        }
    }
}

impl Figures {
    /// Begins anew where `before` was live; `same` says that it was the same version.
    pub(super) fn after(before: &Figures, same: bool) -> Figures {
        // A share of a few says nothing.
        let is_counted = before.refused.load(Relaxed) >= REFUSED_COUNT_MIN;
        let refused_before = match same {
            true => before.refused_before,
            false if is_counted => before.refused_share(),
            false => 0,
        };
        let signal = if same { before.signalled() } else { None };
        Figures { refused_before, signal: Mutex::new(signal), ..Figures::default() }
    }

    /// A batch of so many was answered, some of them with a refusal.
    pub(super) fn evaluated<'a>(
        &self,
        count: usize,
        refused: impl IntoIterator<Item = &'a EvalError>,
        took: Duration,
    ) {
        let count = count as u64;
        if count == 0 {
            return;
        }
        self.evaluated.fetch_add(count, Relaxed);
        let each = u64::try_from(took.as_nanos()).unwrap_or(u64::MAX) / count;
        if let Some(bucket) = self.took.get(bucket(each)) {
            bucket.fetch_add(count, Relaxed);
        }
        let refused: Vec<_> = refused.into_iter().collect();
        if let Some(last) = refused.last() {
            self.refused.fetch_add(refused.len() as u64, Relaxed);
            *self.refusal.lock().unwrap_or_else(PoisonError::into_inner) = Some(last.to_string());
        }
    }

    /// What a game says is wrong with this version; none takes it back.
    pub fn signal(&self, wrong: Option<String>) {
        *self.signal.lock().unwrap_or_else(PoisonError::into_inner) = wrong;
    }

    fn signalled(&self) -> Option<String> {
        self.signal.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Refused evaluations of [`WHOLE`].
    fn refused_share(&self) -> u64 {
        let evaluated = self.evaluated.load(Relaxed).max(1);
        self.refused.load(Relaxed).saturating_mul(u64::from(WHOLE)) / evaluated
    }

    /// The first gate that is not held.
    pub fn judge(&self, gates: &Gates) -> Option<Failed> {
        if let Some(reason) = self.signalled() {
            return Some(Failed { gate: "signal", reason });
        }
        let (refused, evaluated) = (self.refused.load(Relaxed), self.evaluated.load(Relaxed));
        let allowed = self.refused_before + u64::from(gates.refused_max);
        if refused >= REFUSED_COUNT_MIN && self.refused_share() > allowed {
            let last = self.refusal.lock().unwrap_or_else(PoisonError::into_inner).clone();
            let last = last.unwrap_or_default();
            let reason = format!("{last}; {refused} of {evaluated} evaluations failed");
            return Some(Failed { gate: "refused", reason });
        }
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

    fn gates(refused_max: u16, p99_us_max: Option<u32>) -> Gates {
        Gates { failing_max: 0, refused_max, p99_us_max }
    }

    fn answer(figures: &Figures, good: usize, refused: usize, took: Duration) {
        let why = EvalError::missing(&["luck"]);
        figures.evaluated(good + refused, std::iter::repeat_n(&why, refused), took);
    }

    fn failed(figures: &Figures, gates: &Gates) -> Option<&'static str> {
        figures.judge(gates).map(|failed| failed.gate)
    }

    #[test]
    fn refused_evaluations_count_beyond_what_was_refused_before() {
        let quick = Duration::from_micros(1);
        let old = Figures::default();
        answer(&old, 90, 10, quick);
        let new = Figures::after(&old, false);
        answer(&new, 0, 4, quick);
        assert_eq!(failed(&new, &gates(100, None)), None, "four were tried by hand");
        answer(&new, 86, 10, quick);
        assert_eq!(failed(&new, &gates(100, None)), Some("refused"), "14 % after 10 %");
        assert_eq!(failed(&new, &gates(500, None)), None);
        let reason = new.judge(&gates(100, None)).unwrap().reason;
        assert!(reason.contains("`luck` is missing; 14 of 100"), "{reason}");
        // The next step of the same version counts anew, against the same version before.
        let next = Figures::after(&new, true);
        answer(&next, 90, 10, quick);
        assert_eq!(failed(&next, &gates(100, None)), None);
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
        figures.signal(Some("players leave".to_owned()));
        let next = Figures::after(&figures, true);
        assert_eq!(failed(&next, &gates(0, None)), Some("signal"));
        assert_eq!(failed(&Figures::after(&next, false), &gates(0, None)), None);
        next.signal(None);
        assert_eq!(failed(&next, &gates(0, None)), None);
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
