//! A histogram of request durations, with fixed buckets that every SDK shares.

use serde::{Deserialize, Serialize};

/// Bucket `k` ends at 2^(k/2) ms: the first at 1 ms, and the one before the last at 33 s. The last has no end. Two
/// buckets for each doubling keep a limit of 3x below 4.3x.
pub const BUCKETS: usize = 32;

/// It holds only the range of buckets that are used, which keeps a report small.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Durations {
    first: u8,
    counts: Vec<u64>,
}

impl Durations {
    #[must_use]
    pub fn of_buckets(buckets: [u64; BUCKETS]) -> Durations {
        let end = buckets.iter().rposition(|count| *count > 0).map_or(0, |last| last + 1);
        let first = buckets.iter().position(|count| *count > 0).unwrap_or(0);
        Durations { first: first as u8, counts: buckets[first..end].to_vec() }
    }

    #[must_use]
    pub fn buckets(&self) -> [u64; BUCKETS] {
        let mut buckets = [0; BUCKETS];
        let used = buckets.iter_mut().skip(self.first.into());
        used.zip(&self.counts).for_each(|(bucket, count)| *bucket = *count);
        buckets
    }

    /// Returns the bucket of a duration.
    #[must_use]
    pub fn bucket_of(ms: f64) -> usize {
        ((2.0 * ms.log2()).ceil() as usize).min(BUCKETS - 1)
    }

    /// Returns the time at which a bucket ends. A fraction gives a time within the next one.
    #[must_use]
    pub fn end_ms(bucket: f64) -> f64 {
        (bucket / 2.0).exp2()
    }

    #[must_use]
    pub fn count(&self) -> u64 {
        self.count_from(0)
    }

    /// Returns the number of requests in this bucket and the later ones.
    #[must_use]
    pub fn count_from(&self, bucket: usize) -> u64 {
        self.buckets().into_iter().skip(bucket).fold(0, u64::saturating_add)
    }

    /// Estimates the time within which this share of the requests has ended; `None` without any.
    #[must_use]
    pub fn quantile_ms(&self, share: f64) -> Option<f64> {
        let mut rank = share * self.count() as f64;
        for (bucket, count) in
            self.buckets().into_iter().enumerate().filter(|(_, count)| *count > 0)
        {
            if rank <= count as f64 {
                return Some(Durations::end_ms(bucket as f64 - 1.0 + rank / count as f64));
            }
            rank -= count as f64;
        }
        None
    }

    pub(super) fn combine(&self, other: &Durations, by: fn(u64, u64) -> u64) -> Durations {
        let (own, other) = (self.buckets(), other.buckets());
        Durations::of_buckets(std::array::from_fn(|bucket| by(own[bucket], other[bucket])))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_quantile_lies_in_the_bucket_of_the_true_one() {
        let mut buckets = [0; BUCKETS];
        (1..=1_000).for_each(|ms| buckets[Durations::bucket_of(f64::from(ms))] += 1);
        let durations = Durations::of_buckets(buckets);
        assert_eq!((durations.buckets(), durations.count()), (buckets, 1_000));
        for (share, ms) in [(0.5, 500.0), (0.95, 950.0)] {
            let estimate = durations.quantile_ms(share).unwrap();
            assert_eq!(Durations::bucket_of(estimate), Durations::bucket_of(ms), "{estimate}");
        }
        assert_eq!([0.0, 1.0, 1.1, 2.0, 1e9].map(Durations::bucket_of), [0, 0, 1, 2, 31]);
        assert_eq!(Durations::default().quantile_ms(0.5), None);
    }

    #[test]
    fn a_range_beyond_the_last_bucket_is_cut() {
        assert_eq!(Durations { first: 31, counts: vec![2, 3] }.count(), 2);
        assert_eq!(Durations { first: 200, counts: vec![2] }.count(), 0);
    }
}
