//! The recent [uses](cairn_bundle::inputs::calls) of a channel's games: the names that they read, and the inputs
//! that their calls supply. They outlast versions, and end soon after the games have changed or gone.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use cairn_bundle::inputs::Requirements;
use cairn_bundle::inputs::calls::{self, SEPARATOR, SERVED, UNSTATED};
use cairn_merkle::Digest;
use cairn_sdk::report::{Batch, Count};
use cairn_types::text::sanitize;
use cairn_types::uses::UNREPORTED;

use super::{Live, Presence};

/// Time for which a use counts after its last occurrence.
const TTL_MIN: Duration = Duration::from_secs(60);
/// A rare use counts for this many of its intervals instead, up to [`TTL_MAX`].
const INTERVALS: u32 = 3;
const TTL_MAX: Duration = Duration::from_secs(3_600);
/// Time for which a use is remembered, so that the interval of an hourly job is known.
const MEMORY: Duration = Duration::from_secs(2 * 3_600);
/// Maximum total size of the uses. Games are not trusted.
const BYTES_MAX: usize = 4 << 20;

#[derive(Default)]
pub(super) struct Uses {
    entries: BTreeMap<String, Entry>,
    bytes: usize,
    trimmed: Option<Instant>,
    /// The end of the last use.
    until: Option<Instant>,
    /// The calls that the agent has served, which are few beside the reads.
    served: BTreeSet<String>,
}

struct Entry {
    seen: Instant,
    until: Instant,
    /// The version on which it last occurred.
    version: Digest,
    /// The connection of the game that last reported it. Without that game, it ends after [`TTL_MIN`].
    reporter: Option<u64>,
}

impl Entry {
    fn is_current(&self, now: Instant, is_connected: impl Fn(u64) -> bool) -> bool {
        now < self.seen + TTL_MIN || (now < self.until && self.reporter.is_none_or(is_connected))
    }
}

impl Uses {
    /// Records a use that a game has reported, or that the agent has served if there is no `reporter`.
    fn add(&mut self, text: &str, version: Digest, reporter: Option<u64>, now: Instant) {
        let known = self.entries.get(text).map(|entry| (entry.seen, entry.until));
        if known.is_none() {
            if self.bytes + size(text) > BYTES_MAX {
                return;
            }
            self.bytes += size(text);
        }
        if known.is_none_or(|(_, until)| until <= now) {
            self.supersede(text);
        }
        let (seen, until) = known.unwrap_or((now, now));
        let until = until.max(now + (now.duration_since(seen) * INTERVALS).clamp(TTL_MIN, TTL_MAX));
        self.until = self.until.max(Some(until));
        self.entries.insert(text.to_owned(), Entry { seen: now, until, version, reporter });
        if reporter.is_none() && calls::is_call(text) {
            self.served.insert(text.to_owned());
        }
    }

    /// Records the uses in a batch of the agent's own meter.
    pub(super) fn add_served(&mut self, batch: &Batch, now: Instant) {
        for text in uses_of(batch) {
            self.add(&[text, SERVED].join(SEPARATOR), batch.digest, None, now);
        }
    }

    /// A new call that supplies more than an earlier one comes from the corrected game, so the earlier one is no
    /// longer expected to recur.
    fn supersede(&mut self, text: &str) {
        let (subject, words) = (calls::subject(text), calls::words(text));
        let others = self.entries.range_mut(subject.to_owned()..);
        for (other, entry) in others.take_while(|(other, _)| calls::subject(other) == subject) {
            if other != text && calls::words(other).is_subset(&words) {
                entry.until = entry.seen + TTL_MIN;
            }
        }
    }

    /// Forgets old uses, and returns whether there may be a current one.
    pub(super) fn trim(&mut self, now: Instant) -> bool {
        if self.trimmed.is_none_or(|at| now.duration_since(at) >= TTL_MIN) {
            self.trimmed = Some(now);
            self.entries.retain(|_, entry| now.duration_since(entry.seen) < MEMORY);
            self.served.retain(|text| self.entries.contains_key(text));
            self.bytes = self.entries.keys().map(|text| size(text)).sum();
        }
        self.until.is_some_and(|until| now < until)
    }
}

/// Estimates the memory of an entry.
fn size(text: &str) -> usize {
    text.len() + 128
}

impl Presence {
    /// Records the names that a socket client has read in the version `digest`.
    pub fn note_names(&self, digest: Digest, names: &[&str]) {
        let (now, state) = (Instant::now(), &mut *self.usage.state());
        for name in names.iter().filter(|name| !calls::is_call(name)) {
            state.uses.add(name, digest, Some(self.connection), now);
        }
    }

    /// Records the uses in a batch of the game's reports.
    pub fn note_uses(&self, batch: &Batch) {
        let (now, state) = (Instant::now(), &mut *self.usage.state());
        for text in uses_of(batch) {
            state.uses.add(text, batch.digest, Some(self.connection), now);
        }
    }
}

fn uses_of(batch: &Batch) -> impl Iterator<Item = &str> {
    batch.counts.iter().filter(|one| one.kind == Count::USE).map(|one| one.name.as_str())
}

impl Live {
    /// Returns the current uses of these subjects, and [`UNREPORTED`] if a connected game reports none.
    pub fn uses(&self, subjects: &BTreeSet<String>) -> BTreeSet<String> {
        let Some(usage) = self.channel_usage() else { return BTreeSet::new() };
        let (now, state) = (Instant::now(), usage.state());
        let current = state.uses.entries.iter().filter(|(text, entry)| {
            subjects.contains(calls::subject(text))
                && entry.is_current(now, |connection| state.games.contains_key(&connection))
        });
        let unreported = state.has_unreported_game().then(|| UNREPORTED.to_owned());
        current.map(|(text, _)| text.clone()).chain(unreported).collect()
    }

    /// Describes an input that a client has lately omitted although this version needs it, unless that is an error.
    pub fn tolerated_omission(&self) -> Option<String> {
        let traffic = self.traffic.as_deref().filter(|_| !self.is_strict())?;
        let (now, state) = (Instant::now(), traffic.usage.state());
        let calls = state.uses.served.iter().filter(|text| {
            let entry = state.uses.entries.get(*text);
            entry.is_some_and(|entry| entry.version == self.digest() && now < entry.until)
                && !calls::words(text).contains(UNSTATED)
        });
        let calls = Vec::from_iter(calls.cloned());
        drop(state);
        calls.iter().find_map(|call| {
            let required = traffic.requirements.get_or_init(|| {
                let version = self.loaded.version();
                Requirements::of(version.image(), version.fragments(), version.needs())
            });
            let lacking = required.shortfalls(call, required, |name| self.kills().contains(name));
            Some(sanitize(&lacking.first()?.to_string()).into_owned())
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const OMITS: &str = "trigger.wish\tserved";
    const SUPPLIES: &str = "trigger.wish\tplayer\tserved";

    /// Returns the first whole minute at which [`OMITS`] no longer counts, after these uses at these minutes.
    fn ends(uses: &[(&str, u64)], reporter: Option<u64>, is_connected: bool) -> u64 {
        let (mut all, start) = (Uses::default(), Instant::now());
        let at = |minute: u64| start + Duration::from_secs(60 * minute);
        uses.iter()
            .for_each(|(text, minute)| all.add(text, Digest::default(), reporter, at(*minute)));
        (0..).find(|minute| !all.entries[OMITS].is_current(at(*minute), |_| is_connected)).unwrap()
    }

    #[test]
    fn a_use_ends_a_minute_after_its_last_occurrence_unless_it_is_rare() {
        assert_eq!(ends(&[(OMITS, 0), (OMITS, 0)], None, true), 1);
        let rare = [(OMITS, 0), (OMITS, 10), (OMITS, 10)];
        assert_eq!(ends(&rare, None, true), 40);
        assert_eq!(ends(&[(OMITS, 0), (OMITS, 61)], None, true), 121);
        assert_eq!((ends(&rare, Some(1), true), ends(&rare, Some(1), false)), (40, 11));
    }

    #[test]
    fn a_corrected_game_ends_a_rare_omission_but_another_game_does_not() {
        assert_eq!(ends(&[(OMITS, 0), (OMITS, 10), (SUPPLIES, 12)], None, true), 11);
        let both = [(SUPPLIES, 0), (OMITS, 0), (SUPPLIES, 9), (OMITS, 10), (SUPPLIES, 12)];
        assert_eq!(ends(&both, None, true), 40);
    }

    #[test]
    fn uses_are_bounded_and_forgotten() {
        let (mut all, start) = (Uses::default(), Instant::now());
        for index in 0..100 {
            all.add(&format!("{index:0>60000}"), Digest::default(), Some(1), start);
        }
        assert!(all.trim(start) && all.bytes <= BYTES_MAX && all.entries.len() < 100);
        assert!(!all.trim(start + MEMORY) && all.entries.is_empty() && all.bytes == 0);
    }
}
