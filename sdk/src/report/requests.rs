//! The counters by which a service reports its requests.

use std::time::Duration;

use super::Count;

/// The names of the counters that precede the buckets. SDKs before 0.11 have only the first three.
const NAMES: [&str; 6] = ["begun", "finished", "failed", "long-lived", "watched", "abandoned"];
/// Bucket `k` of the durations ends at 2^(k/2) ms, and the last has no end. Its name is `k`.
const BUCKETS: usize = 32;

/// The requests since the last report, in the order of the socket protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RequestCounters(pub [u32; NAMES.len() + BUCKETS]);

impl Default for RequestCounters {
    fn default() -> RequestCounters {
        RequestCounters([0; _])
    }
}

impl RequestCounters {
    pub(crate) const BEGUN: usize = 0;
    pub(crate) const FINISHED: usize = 1;
    pub(crate) const FAILED: usize = 2;
    /// Each finished or failed request is counted either here or in a bucket.
    pub(crate) const LONG_LIVED: usize = 3;
    /// The finished or failed requests, not long-lived, of which the service could tell whether the client waited.
    pub(crate) const WATCHED: usize = 4;
    /// Those of them that have finished, but whose client left before any response.
    pub(crate) const ABANDONED: usize = 5;

    /// Returns the counter of a request that took this long.
    pub(crate) fn bucket_of(duration: Duration) -> usize {
        let ms = duration.as_secs_f64() * 1_000.0;
        NAMES.len() + ((2.0 * ms.log2()).ceil() as usize).min(BUCKETS - 1)
    }

    pub(crate) fn increment(&mut self, counter: usize) {
        self.0[counter] = self.0[counter].saturating_add(1);
    }

    pub(crate) fn add(&mut self, other: &RequestCounters) {
        self.0.iter_mut().zip(other.0).for_each(|(own, added)| *own = own.saturating_add(added));
    }

    pub(crate) fn counts(self) -> impl Iterator<Item = Count> {
        self.0.into_iter().enumerate().filter(|(_, count)| *count > 0).map(|(counter, count)| {
            let name = match counter.checked_sub(NAMES.len()) {
                Some(bucket) => bucket.to_string(),
                None => NAMES[counter].to_owned(),
            };
            Count { kind: Count::REQUESTS, name, count }
        })
    }

    pub(super) fn of(counts: &[Count]) -> RequestCounters {
        let mut counters = RequestCounters::default();
        for Count { name, count, .. } in counts.iter().filter(|one| one.kind == Count::REQUESTS) {
            let bucket = || name.parse::<usize>().ok().filter(|bucket| *bucket < BUCKETS);
            let named = NAMES.iter().position(|known| known == name);
            if let Some(counter) = named.or_else(|| Some(NAMES.len() + bucket()?)) {
                counters.0[counter] = *count;
            }
        }
        counters
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_names_and_the_buckets_are_those_that_agents_read() {
        let counters = RequestCounters(std::array::from_fn(|counter| counter as u32 + 1));
        let mut counts = Vec::from_iter(counters.counts());
        let names = Vec::from_iter(counts.iter().map(|count| count.name.as_str())).join(" ");
        assert!(names.starts_with("begun finished failed long-lived watched abandoned 0 1 2 "));
        counts.push(Count { kind: Count::REQUESTS, name: "32".to_owned(), count: 9 });
        assert_eq!(RequestCounters::of(&counts), counters);
        let bucket = |us| RequestCounters::bucket_of(Duration::from_micros(us)) - NAMES.len();
        assert_eq!([0, 900, 1_100, 20_000, 10_000_000, u64::MAX].map(bucket), [0, 0, 1, 9, 27, 31]);
    }
}
