//! The inputs that evaluations and direct rolls have omitted since the last collection.
//!
//! All threads share these words. Each is written once between two collections, so a call usually costs one load.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::{AcqRel, Relaxed, Release};

use cairn_bundle::inputs::{Input, InputSet};

/// The number of entries in which a table's rolls look for their own. Further triggers are not reported.
const PROBES_MAX: usize = 16;

const fn bit(input: Input) -> u64 {
    InputSet::NONE.with(input).0[0]
}

// The seed and the time are never needed, so their bits record something else.
/// A call has stated what it omits.
const STATED: u64 = bit(Input::Seed);
/// A call has supplied no counter of a later version.
const ONLY_KNOWN: u64 = bit(Input::Time);
const UNSTATED: u64 = bit(Input::Unstated);

#[derive(Clone)]
pub(super) struct Calls {
    /// The number of words of an [`InputSet`] that the version's counters fill.
    words: usize,
    /// A set for each trigger, timer and rule, in the order of a lane's counters.
    evaluations: Arc<[AtomicU64]>,
    /// An open-addressed map. An entry is a [key](Roll::key), which stays once it is set, and a set.
    rolls: Arc<[AtomicU64]>,
}

/// A direct roll of a table, with the counter slot of its trigger.
#[derive(Clone, Copy)]
pub(super) struct Roll {
    pub(super) table: u16,
    pub(super) slot: Option<usize>,
}

impl Roll {
    /// Never 0.
    #[inline]
    fn key(self) -> u64 {
        (self.slot.map_or(1, |slot| slot as u64 + 2) << 16) | u64::from(self.table)
    }

    fn of(key: u64) -> Roll {
        Roll { table: key as u16, slot: (key >> 16).checked_sub(2).map(|slot| slot as usize) }
    }
}

/// The calls of one subject.
pub(super) struct Omissions {
    /// The inputs that any call has omitted; `None` if no call has stated them.
    pub(super) stated: Option<InputSet>,
    pub(super) has_unstated: bool,
    /// Whether every call has supplied a counter that the version lacks.
    pub(super) is_ahead: bool,
}

impl Calls {
    pub(super) fn new(slots: usize, tables: usize, counters: usize) -> Calls {
        let all = InputSet::from_iter((0..counters as u16).map(Input::Counter));
        let words = all.0.iter().rposition(|word| *word != 0).unwrap_or(0) + 1;
        let zeros = |count: usize| (0..count).map(|_| AtomicU64::new(0)).collect();
        let rolls = zeros((2 * tables + PROBES_MAX) * (1 + words));
        Calls { words, evaluations: zeros(slots * words), rolls }
    }

    /// `is_ahead`: the context supplies a counter that the version lacks.
    #[inline(always)]
    pub(super) fn evaluated(&self, slot: usize, omitted: &InputSet, is_ahead: bool) {
        self.add(&self.evaluations, slot * self.words, omitted, is_ahead);
    }

    #[inline]
    pub(super) fn rolled(&self, roll: Roll, omitted: &InputSet, is_ahead: bool) {
        let (key, first) = (roll.key(), 2 * usize::from(roll.table));
        for at in (first..first + PROBES_MAX).map(|entry| entry * (1 + self.words)) {
            let Some(cell) = self.rolls.get(at) else { return };
            let owner = match cell.load(Relaxed) {
                0 => cell.compare_exchange(0, key, Relaxed, Relaxed).err().unwrap_or(key),
                owner => owner,
            };
            if owner == key {
                return self.add(&self.rolls, at + 1, omitted, is_ahead);
            }
        }
    }

    /// Notes a roll without a trigger, which can supply nothing but pity.
    #[inline]
    pub(super) fn rolled_bare(&self, table: u16, omitted: &InputSet) {
        let others = InputSet([u64::MAX; _]).without(Input::Pity).without(Input::Unstated);
        self.rolled(Roll { table, slot: None }, &(*omitted | others), false);
    }

    #[inline(always)]
    fn add(&self, cells: &[AtomicU64], at: usize, omitted: &InputSet, is_ahead: bool) {
        let head = (omitted.0[0] & !(STATED | ONLY_KNOWN))
            | (u64::from(!omitted.contains(Input::Unstated)) * STATED)
            | (u64::from(!is_ahead) * ONLY_KNOWN);
        if self.words > 1 || cells.get(at).is_some_and(|cell| head & !cell.load(Relaxed) != 0) {
            self.write(cells, at, head, omitted);
        }
    }

    /// Writes the first word last, because a collection starts with it.
    #[cold]
    fn write(&self, cells: &[AtomicU64], at: usize, head: u64, omitted: &InputSet) {
        let Some(cells) = cells.get(at..at + self.words) else { return };
        for (index, cell) in cells.iter().enumerate().rev() {
            let word = if index == 0 { head } else { omitted.0[index] };
            if word & !cell.load(Relaxed) != 0 {
                cell.fetch_or(word, Release);
            }
        }
    }

    /// Drains the evaluations, by counter slot.
    pub(super) fn take_evaluations(&self) -> impl Iterator<Item = (usize, Omissions)> {
        let sets = self.evaluations.chunks(self.words).enumerate();
        sets.filter_map(|(slot, cells)| Some((slot, take(cells)?)))
    }

    /// Drains the direct rolls.
    pub(super) fn take_rolls(&self) -> impl Iterator<Item = (Roll, Omissions)> {
        self.rolls.chunks(1 + self.words).filter_map(|entry| {
            let omissions = take(&entry[1..])?;
            Some((Roll::of(entry[0].load(Relaxed)), omissions))
        })
    }
}

fn take(cells: &[AtomicU64]) -> Option<Omissions> {
    if cells.first()?.load(Relaxed) == 0 {
        return None;
    }
    let mut set = InputSet::NONE;
    set.0.iter_mut().zip(cells).for_each(|(word, cell)| *word = cell.swap(0, AcqRel));
    let head = set.0[0];
    Some(Omissions {
        stated: (head & STATED != 0).then_some(set),
        has_unstated: head & UNSTATED != 0,
        is_ahead: head & ONLY_KNOWN == 0,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_collection_has_the_omissions_since_the_previous_one() {
        let calls = Calls::new(2, 1, 200);
        let taken = || -> Vec<(usize, Option<Vec<Input>>, bool)> {
            let inputs = |set: InputSet| set.without_defaults().without(Input::Unstated).iter();
            let all = calls.take_evaluations();
            all.map(|(slot, one)| {
                (slot, one.stated.map(|set| inputs(set).collect()), one.has_unstated)
            })
            .collect()
        };
        for input in [Input::Player, Input::Counter(199), Input::Unstated] {
            calls.evaluated(1, &InputSet::NONE.with(input), false);
        }
        assert_eq!(taken(), [(1, Some(vec![Input::Player, Input::Counter(199)]), true)]);
        assert_eq!(taken(), []);
        calls.evaluated(0, &InputSet::NONE.with(Input::Unstated), false);
        calls.evaluated(1, &InputSet::NONE, false);
        assert_eq!(taken(), [(0, None, true), (1, Some(Vec::new()), false)]);
    }

    #[test]
    fn rolls_of_one_table_are_kept_apart_by_trigger() {
        let calls = Calls::new(0, 2, 0);
        let rolls = [(0, None), (0, Some(0)), (0, Some(7)), (1, Some(7))];
        for (table, slot) in rolls {
            let omitted = InputSet::from_iter(slot.is_none().then_some(Input::Pity));
            calls.rolled(Roll { table, slot }, &omitted, false);
        }
        let taken = calls.take_rolls().map(|(roll, omissions)| {
            assert_eq!(omissions.stated.unwrap().contains(Input::Pity), roll.slot.is_none());
            (roll.table, roll.slot)
        });
        assert_eq!(Vec::from_iter(taken), rolls);
    }
}
