//! The loot roller. Each table is looked up once per request.

use super::{
    Chance, DEPTH_MAX, Draws, Drop, Entry, Gives, Head, LootError, Pity, ROLLS_MAX, Roll, Tables,
};
use crate::limits::{MISSES_MAX, PITIES_MAX};
use crate::rng;

/// The roller's source of tables: [`Indexed`], or a copy with an optimized layout.
pub trait Source<'a> {
    /// Returns the table with this index, if it exists.
    fn table(&self, table: u16) -> Option<impl Table<'a> + use<'a, Self>>;
    /// As [`Tables::pity_count`].
    fn pity_count(&self) -> usize;
}

/// A handle to one loot table.
pub trait Table<'a>: Copy {
    /// Returns two entry bitmasks: [`Head::guaranteed`], and the weighted entries.
    fn entries(self) -> (u64, u64);
    /// As [`Head::rolls`].
    fn rolls(self) -> (u32, u32);
    /// As [`Tables::weight`].
    fn weight(self, index: usize) -> u32;
    /// As [`Tables::weights`], of entries that are not guaranteed.
    fn weights(self, mask: u64) -> u64;
    /// As [`Tables::entry`].
    fn entry(self, index: usize) -> Option<Entry<'a>>;
    /// Returns the table's pities with their slots.
    fn pities(self) -> impl Iterator<Item = (usize, Pity)>;
}

/// Any [`Tables`] as a [`Source`].
#[derive(Debug)]
pub struct Indexed<'a, T: ?Sized>(pub &'a T);

impl<'a, T: Tables + ?Sized> Source<'a> for Indexed<'a, T> {
    fn table(&self, table: u16) -> Option<impl Table<'a> + use<'a, T>> {
        Some((self.0, table, self.0.head(table)?))
    }

    fn pity_count(&self) -> usize {
        self.0.pity_count()
    }
}

impl<'a, T: Tables + ?Sized> Table<'a> for (&'a T, u16, Head) {
    fn entries(self) -> (u64, u64) {
        let Head { entry_count, guaranteed, .. } = self.2;
        let all = u64::MAX.checked_shr(64 - entry_count.min(64) as u32).unwrap_or(0);
        (all & guaranteed, all & !guaranteed)
    }

    fn rolls(self) -> (u32, u32) {
        self.2.rolls
    }

    fn weight(self, index: usize) -> u32 {
        self.0.weight(self.1, index)
    }

    fn weights(self, mask: u64) -> u64 {
        self.0.weights(self.1, mask)
    }

    fn entry(self, index: usize) -> Option<Entry<'a>> {
        self.0.entry(self.1, index)
    }

    fn pities(self) -> impl Iterator<Item = (usize, Pity)> {
        let (tables, _, Head { pity_first, pity_count, .. }) = self;
        (pity_first..pity_first + pity_count).filter_map(|slot| Some((slot, tables.pity(slot)?)))
    }
}

/// Like [`super::roll`], but passes each drop to a callback.
///
/// # Errors
/// See [`LootError`].
#[inline]
pub fn roll_each<'a>(
    tables: &impl Source<'a>,
    request: &Roll<'_>,
    misses: &mut [u32],
    on_drop: impl FnMut(Drop<'a>),
) -> Result<(), LootError> {
    let (actual_count, expected_count) = (misses.len(), tables.pity_count());
    if actual_count != expected_count {
        return Err(LootError::OtherMisses { actual_count, expected_count });
    }
    let state = rng::rule_state(rng::seed_state(request.seed), request.rule_hash);
    let (masks, draw) = (request.masks, request.draw_base);
    let mut roller = Roller { tables, masks, state, draw, rolls: 0, misses, on_drop };
    roller.request(request.table, request.count, 0)
}

struct Roller<'r, S, F> {
    tables: &'r S,
    masks: &'r dyn Fn(u16) -> u64,
    state: u64,
    draw: u32,
    rolls: u32,
    misses: &'r mut [u32],
    on_drop: F,
}

/// The eligible weighted entries of one table.
#[derive(Clone, Copy)]
struct Candidates<T> {
    table: T,
    /// Bitmask over the table's entries.
    mask: u64,
    /// Total weight of the entries in `mask`.
    total: u64,
}

/// Returns the indices of the set bits, lowest first.
#[inline]
pub(super) fn ones(mut mask: u64) -> impl Iterator<Item = usize> {
    std::iter::from_fn(move || {
        let index = (mask != 0).then(|| mask.trailing_zeros() as usize);
        mask &= mask.wrapping_sub(1);
        index
    })
}

impl<'a, S: Source<'a>, F: FnMut(Drop<'a>)> Roller<'_, S, F> {
    fn next_bits(&mut self) -> u64 {
        let bits = rng::mix(self.state.wrapping_add(rng::draw_step(self.draw)));
        self.draw = self.draw.wrapping_add(1);
        bits
    }

    fn draw_below(&mut self, n: u64) -> u64 {
        rng::scale(self.next_bits(), n)
    }

    #[inline(always)]
    fn count_roll(&mut self) -> Result<(), LootError> {
        self.rolls += 1;
        if self.rolls > ROLLS_MAX { Err(LootError::TooManyRolls) } else { Ok(()) }
    }

    /// Returns a number in the inclusive range. Consumes a draw only if the bounds differ.
    fn between(&mut self, (min, max): (u32, u32)) -> u32 {
        if max <= min {
            return min;
        }
        min + self.draw_below(u64::from(max - min) + 1) as u32
    }

    fn request(&mut self, at: u16, count: u32, depth: u32) -> Result<(), LootError> {
        if depth > DEPTH_MAX {
            return Err(LootError::TooDeep { table: at });
        }
        let table = self.tables.table(at).ok_or(LootError::NoTable { table: at })?;
        if count == 0 {
            return Ok(());
        }
        let mask = (self.masks)(at);
        let (guaranteed, weighted) = table.entries();
        let mut independent = 0_u64;
        for index in ones(mask & guaranteed) {
            match Chance::unpack(table.weight(index)) {
                Some(_) => independent |= 1 << index,
                None => self.award(at, table, index, depth)?,
            }
        }
        let all =
            Candidates { table, mask: mask & weighted, total: table.weights(mask & weighted) };
        if all.total == 0 {
            if weighted != 0 || guaranteed == 0 {
                return Err(LootError::NothingEligible { table: at, mask });
            }
            let count = if independent == 0 { 0 } else { count };
            return (0..count).try_for_each(|_| self.run_trials(at, table, independent, depth));
        }
        let draws = Draws::unpack(table.rolls());
        for _ in 0..count {
            if independent != 0 {
                self.run_trials(at, table, independent, depth)?;
            }
            let mut candidates = all;
            for _ in 0..self.between(draws.range()) {
                let index = self.choose(candidates);
                self.award(at, table, index, depth)?;
                if draws.is_unique() {
                    candidates = candidates.without(index);
                    if candidates.total == 0 {
                        break;
                    }
                }
            }
        }
        Ok(())
    }

    /// Tries each of the `entries` once with its own chance, and counts its misses.
    #[inline(never)]
    fn run_trials(
        &mut self,
        at: u16,
        table: impl Table<'a>,
        entries: u64,
        depth: u32,
    ) -> Result<(), LootError> {
        for index in ones(entries) {
            let chance = Chance::unpack(table.weight(index));
            let mut is_hit = chance.is_some_and(|chance| chance.succeeds(self.next_bits()));
            if let Some((slot, pity)) =
                table.pities().find(|(_, pity)| usize::from(pity.entry) == index)
                && let Some(misses) = self.misses.get_mut(slot)
            {
                is_hit |= *misses >= pity.after;
                *misses = if is_hit { 0 } else { *misses + 1 };
            }
            match is_hit {
                true => self.award(at, table, index, depth)?,
                false => self.count_roll()?,
            }
        }
        Ok(())
    }

    /// Chooses an entry by pity or by weight, and updates the miss counts.
    #[inline(always)]
    fn choose(&mut self, candidates: Candidates<impl Table<'a>>) -> usize {
        let is_active =
            |(pity, misses): (Pity, u32)| misses >= pity.after || pity.extra(misses) > 0;
        let has_active_pity = candidates.pity_misses(self.misses).any(is_active);
        let chosen = match has_active_pity {
            true => self.choose_with_pity(candidates),
            false => candidates.select(self.draw_below(candidates.total), |_| 0),
        };
        for (slot, pity) in candidates.pities() {
            if let Some(misses) = self.misses.get_mut(slot) {
                let resets = pity.ends_with(chosen);
                *misses = if resets { 0 } else { (*misses).min(MISSES_MAX - 1) + 1 };
            }
        }
        chosen
    }

    /// Chooses an entry when a pity has reached its hard or soft threshold.
    #[inline(never)]
    fn choose_with_pity(&mut self, candidates: Candidates<impl Table<'a>>) -> usize {
        let mut due: Option<Pity> = None;
        // Entries under soft pity, with their extra weight.
        let mut boosted = [(0, 0); PITIES_MAX];
        let mut boosted_count = 0;
        for (pity, misses) in candidates.pity_misses(self.misses) {
            if misses >= pity.after {
                due = due.or(Some(pity));
            } else if pity.extra(misses) > 0
                && let Some(slot) = boosted.get_mut(boosted_count)
            {
                *slot = (usize::from(pity.entry), pity.extra(misses));
                boosted_count += 1;
            }
        }
        let boosted = boosted.get(..boosted_count).unwrap_or(&[]);
        // A total over 2³² cannot come out of the compiler; scaling would only be biased.
        let total = candidates.total + boosted.iter().map(|(_, extra)| *extra).sum::<u64>();
        // Draw even if a pity is due. This keeps later draw numbers stable, and lets `or_better` entries drop
        // at their normal rate.
        let drawn = candidates.select(self.draw_below(total), |index| {
            boosted.iter().filter(|(at, _)| *at == index).map(|(_, extra)| *extra).sum()
        });
        match due {
            Some(pity) if !pity.ends_with(drawn) => usize::from(pity.entry),
            _ => drawn,
        }
    }

    #[inline(always)]
    fn award(
        &mut self,
        at: u16,
        table: impl Table<'a>,
        index: usize,
        depth: u32,
    ) -> Result<(), LootError> {
        self.count_roll()?;
        let Some(entry) = table.entry(index) else { return Ok(()) };
        let count = self.between(entry.count);
        match entry.gives {
            Gives::Item(_) if count == 0 => Ok(()),
            Gives::Item(item) => {
                (self.on_drop)(Drop { table: at, entry: index as u16, item, count });
                Ok(())
            }
            Gives::Table(inner) => self.request(inner, count, depth + 1),
        }
    }
}

impl<'a, T: Table<'a>> Candidates<T> {
    #[inline]
    fn without(self, index: usize) -> Self {
        let mask = self.mask & !1_u64.unbounded_shl(index as u32);
        Candidates { mask, total: self.total - u64::from(self.table.weight(index)), ..self }
    }

    /// The pities whose entries are eligible, with their slots.
    #[inline(always)]
    fn pities(self) -> impl Iterator<Item = (usize, Pity)> {
        self.table
            .pities()
            .filter(move |(_, pity)| pity.entry < 64 && self.mask >> pity.entry & 1 == 1)
    }

    #[inline(always)]
    fn pity_misses(self, misses: &[u32]) -> impl Iterator<Item = (Pity, u32)> {
        self.pities().filter_map(|(slot, pity)| Some((pity, *misses.get(slot)?)))
    }

    /// Selects the entry whose cumulative weight range contains `rest`, which must be below the total weight
    /// including `extra`.
    #[inline(always)]
    fn select(self, mut rest: u64, extra: impl Fn(usize) -> u64) -> usize {
        let is_selected = |index: &usize| {
            let is_below;
            (rest, is_below) =
                rest.overflowing_sub(u64::from(self.table.weight(*index)) + extra(*index));
            is_below
        };
        ones(self.mask).find(is_selected).unwrap_or(usize::MAX)
    }
}
