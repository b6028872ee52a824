//! A bounded sample of a channel's inputs. The trigger that uses the most space loses its oldest input first,
//! so a frequent trigger does not evict a rare one.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};

use cairn_sdk::report::{INPUT_BYTES_MAX, Input};
use cairn_types::traffic::{NAMES_MAX, OTHER};

pub(super) const SAMPLE_COUNT_MAX: usize = 1_024;
pub(super) const SAMPLE_BYTES_MAX: usize = 512 << 10;
pub(super) const SAMPLE_AGE_MAX: Duration = Duration::from_secs(15 * 60);

#[derive(Default)]
pub(super) struct Sample {
    /// No queue is empty. Triggers beyond [`NAMES_MAX`] share one.
    triggers: BTreeMap<String, Queue>,
}

#[derive(Default)]
struct Queue {
    inputs: VecDeque<(Instant, Arc<[u8]>)>,
    bytes: usize,
}

impl Queue {
    fn pop(&mut self) {
        self.bytes -= self.inputs.pop_front().map_or(0, |(_, input)| input.len());
    }
}

impl Sample {
    /// Adds the inputs of one report.
    pub(super) fn add(&mut self, inputs: Vec<Vec<u8>>, now: Instant) {
        let inputs = inputs.into_iter().filter(|input| input.len() <= INPUT_BYTES_MAX);
        for input in inputs.take(SAMPLE_COUNT_MAX) {
            let has_capacity =
                |name: &&str| self.triggers.len() < NAMES_MAX || self.triggers.contains_key(*name);
            let trigger = Input::trigger_of(&input).filter(has_capacity).unwrap_or(OTHER);
            let queue = self.triggers.entry(trigger.to_owned()).or_default();
            queue.bytes += input.len();
            queue.inputs.push_back((now, input.into()));
        }
        self.trim(now);
    }

    pub(super) fn trim(&mut self, now: Instant) {
        for queue in self.triggers.values_mut() {
            while queue
                .inputs
                .front()
                .is_some_and(|(at, _)| now.duration_since(*at) > SAMPLE_AGE_MAX)
            {
                queue.pop();
            }
        }
        self.shrink(SAMPLE_COUNT_MAX, |queue| queue.inputs.len());
        self.shrink(SAMPLE_BYTES_MAX, |queue| queue.bytes);
        self.triggers.retain(|_, queue| !queue.inputs.is_empty());
    }

    fn shrink(&mut self, max: usize, size: fn(&Queue) -> usize) {
        let mut total: usize = self.triggers.values().map(size).sum();
        while total > max
            && let Some(largest) = self.triggers.values_mut().max_by_key(|queue| size(queue))
        {
            total -= size(largest);
            largest.pop();
            total += size(largest);
        }
    }

    /// The newest input of each trigger, then the second newest, and so on: a preview may stop early.
    pub(super) fn inputs(&self) -> Vec<Arc<[u8]>> {
        let ranked = self.triggers.values().flat_map(|queue| queue.inputs.iter().rev().enumerate());
        let mut ranked: Vec<_> = ranked.collect();
        ranked.sort_by_key(|(rank, _)| *rank);
        ranked.into_iter().map(|(_, (_, input))| input.clone()).collect()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.triggers.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn frequent_trigger_does_not_evict_rare_trigger() {
        let (mut sample, now) = (Sample::default(), Instant::now());
        let input = |trigger: &str| Input { trigger: trigger.into(), ..Input::default() }.encode();
        sample.add(vec![input("open_chest"); 3], now);
        (0..50).for_each(|_| sample.add(vec![input("combat"); 100], now));
        let inputs = sample.inputs();
        let triggers: Vec<_> = inputs.iter().filter_map(|one| Input::trigger_of(one)).collect();
        assert_eq!(triggers.len(), SAMPLE_COUNT_MAX);
        assert_eq!(triggers[..6], ["combat", "open_chest"].repeat(3));
    }
}
