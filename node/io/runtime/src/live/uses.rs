//! The recent [uses](cairn_bundle::inputs::calls) of a channel's games: the names that they read, and the inputs
//! that their calls supply. They outlast versions, and end soon after the games have changed or gone.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use cairn_bundle::inputs::Requirements;
use cairn_bundle::inputs::calls::{self, SEPARATOR, SERVED, UNSTATED};
use cairn_sdk::report::{Batch, Count};
use cairn_types::text::sanitize;
use cairn_types::uses::{BULK, UNREPORTED};

use super::{Caller, Live, Presence};

/// Time for which a use counts after its last occurrence, as a trigger does.
const TTL: Duration = Duration::from_secs(3_600);
/// The time instead, once there is evidence that the game is corrected or gone.
const ENDED_TTL: Duration = Duration::from_secs(60);
/// Maximum total size of the uses. Games are not trusted.
const BYTES_MAX: usize = 4 << 20;

#[derive(Default)]
pub(super) struct Uses {
    entries: BTreeMap<String, Entry>,
    bytes: usize,
    trimmed: Option<Instant>,
    /// The calls that the agent has served, which are few beside the reads.
    served: BTreeSet<String>,
}

struct Entry {
    seen: Instant,
    first_seen: Instant,
    /// The connections of the games that have reported it. Empty if the agent has served it.
    reporters: BTreeSet<u64>,
}

type IsConnected<'a> = &'a dyn Fn(u64) -> bool;

impl Uses {
    /// Records a use that a game has reported, or that the agent has served if there is no `reporter`.
    fn add(&mut self, text: &str, reporter: Option<(u64, IsConnected<'_>)>, now: Instant) {
        if !self.entries.contains_key(text) {
            if self.bytes + size(text) > BYTES_MAX {
                return;
            }
            self.bytes += size(text);
            self.entries.insert(
                text.to_owned(),
                Entry { seen: now, first_seen: now, reporters: BTreeSet::new() },
            );
            self.served
                .extend((reporter.is_none() && calls::is_call(text)).then(|| text.to_owned()));
        }
        let Some(entry) = self.entries.get_mut(text) else { return };
        entry.seen = now;
        if let Some((reporter, is_connected)) = reporter
            && !entry.reporters.contains(&reporter)
        {
            // Games repeat their reads, so only a call needs all its reporters.
            entry.reporters.retain(|other| calls::is_call(text) && is_connected(*other));
            entry.reporters.insert(reporter);
        }
    }

    /// Records the uses in a batch of one of the agent's own meters.
    pub(super) fn add_served(&mut self, batch: &Batch, caller: Caller, now: Instant) {
        let words: &[&str] = if caller == Caller::Bulk { &[SERVED, BULK] } else { &[SERVED] };
        for text in uses_of(batch) {
            self.add(&[&[text], words].concat().join(SEPARATOR), None, now);
        }
    }

    fn is_current(&self, text: &str, now: Instant, is_connected: IsConnected<'_>) -> bool {
        let Some(entry) = self.entries.get(text) else { return false };
        let age = now.duration_since(entry.seen);
        let may_recur = || match (entry.reporters.is_empty(), calls::is_call(text)) {
            (true, _) => !self.is_corrected(text, entry),
            // A process does not change its code.
            (false, true) => entry.reporters.iter().any(|game| is_connected(*game)),
            (false, false) => false,
        };
        age < ENDED_TTL || (age < TTL && may_recur())
    }

    /// Returns whether a served call that supplies more has taken this one's place. One that had occurred before, as
    /// a player's beside an anonymous visitor's, is no correction.
    fn is_corrected(&self, text: &str, entry: &Entry) -> bool {
        let (subject, words) = (calls::subject(text), calls::words(text));
        let others = self.entries.range(subject.to_owned()..);
        others.take_while(|(other, _)| calls::subject(other) == subject).any(|(other, later)| {
            let more = calls::words(other);
            let is_alike = words.contains(BULK) == more.contains(BULK);
            later.first_seen > entry.seen && is_alike && words.is_subset(&more)
        })
    }

    /// Forgets old uses, and returns whether there may be a current one.
    pub(super) fn trim(&mut self, now: Instant) -> bool {
        if self.trimmed.is_none_or(|at| now.duration_since(at) >= ENDED_TTL) {
            self.trimmed = Some(now);
            self.entries.retain(|_, entry| now.duration_since(entry.seen) < TTL);
            self.served.retain(|text| self.entries.contains_key(text));
            self.bytes = self.entries.keys().map(|text| size(text)).sum();
        }
        !self.entries.is_empty()
    }
}

/// Estimates the memory of an entry.
fn size(text: &str) -> usize {
    text.len() + 128
}

impl Presence {
    /// Records the names that a socket client has read.
    pub fn note_names(&self, names: &[&str]) {
        self.note(names.iter().copied().filter(|name| !calls::is_call(name)));
    }

    /// Records the uses in a batch of the game's reports.
    pub fn note_uses(&self, batch: &Batch) {
        self.note(uses_of(batch));
    }

    fn note<'a>(&self, texts: impl Iterator<Item = &'a str>) {
        let (now, state) = (Instant::now(), &mut *self.usage.state());
        let is_connected = |connection| state.games.contains_key(&connection);
        for text in texts {
            state.uses.add(text, Some((self.connection, &is_connected)), now);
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
        let current = state.uses.entries.keys().filter(|text| {
            subjects.contains(calls::subject(text))
                && state.uses.is_current(text, now, &|game| state.games.contains_key(&game))
        });
        let unreported = state.has_unreported_game().then(|| UNREPORTED.to_owned());
        current.cloned().chain(unreported).collect()
    }

    /// Describes an input that a client has lately omitted although this version needs it, unless that is an error.
    pub fn tolerated_omission(&self) -> Option<String> {
        let traffic = self.traffic.as_deref().filter(|_| !self.is_strict())?;
        let (now, state) = (Instant::now(), traffic.usage.state());
        let calls = state.uses.served.iter().filter(|text| {
            state.uses.is_current(text, now, &|_| false) && !calls::words(text).contains(UNSTATED)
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

    /// Returns the first whole minute at which the first use no longer counts. Each has its minute and its reporter,
    /// of which only 1 and 2 are still connected.
    fn ends(uses: &[(&str, u64, Option<u64>)]) -> u64 {
        let (mut all, start) = (Uses::default(), Instant::now());
        let at = |minute: u64| start + Duration::from_secs(60 * minute);
        let is_connected: IsConnected<'_> = &|game| game <= 2;
        for (text, minute, game) in uses {
            all.add(text, game.map(|game| (game, is_connected)), at(*minute));
        }
        (0..).find(|minute| !all.is_current(uses[0].0, at(*minute), is_connected)).unwrap()
    }

    #[test]
    fn a_served_use_counts_for_an_hour_unless_a_new_call_supplies_more() {
        assert_eq!(ends(&[(OMITS, 0, None)]), 60);
        assert_eq!(ends(&[("param.price\tserved", 0, None)]), 60);
        assert_eq!(ends(&[(OMITS, 0, None), (SUPPLIES, 1, None)]), 1);
        assert_eq!(ends(&[(OMITS, 0, None), (SUPPLIES, 1, None), (OMITS, 2, None)]), 62);
        let mixed = [(OMITS, 0, None), (SUPPLIES, 1, None), (OMITS, 2, None), (SUPPLIES, 3, None)];
        assert_eq!(ends(&mixed), 62);
        assert_eq!(ends(&[(OMITS, 0, None), ("trigger.wish\tplayer\tserved\tbulk", 1, None)]), 60);
    }

    #[test]
    fn a_reported_call_counts_until_each_of_its_games_is_gone() {
        let (omits, supplies) = ("trigger.wish", "trigger.wish\tplayer");
        assert_eq!(ends(&[(omits, 0, Some(3))]), 1);
        assert_eq!(ends(&[(omits, 0, Some(1)), (omits, 0, Some(3))]), 60);
        assert_eq!(ends(&[(omits, 0, Some(1)), (supplies, 1, Some(1))]), 60);
        assert_eq!(ends(&[(omits, 0, Some(1)), (supplies, 1, Some(2))]), 60);
        assert_eq!(ends(&[("param.price", 0, Some(1))]), 1);
    }

    #[test]
    fn uses_are_bounded_and_forgotten() {
        let (mut all, start) = (Uses::default(), Instant::now());
        for index in 0..100 {
            all.add(&format!("{index:0>60000}"), None, start);
        }
        assert!(all.trim(start) && all.bytes <= BYTES_MAX && all.entries.len() < 100);
        assert!(!all.trim(start + TTL) && all.bytes == 0);
    }
}
