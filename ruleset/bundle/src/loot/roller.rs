//! The roller, on tables that are looked up once a request.

use super::{
    Chance, DEPTH_MAX, Draws, Drop, Entry, Gives, Head, LootError, Pity, ROLLS_MAX, Roll, Tables,
};
use crate::limits::{MISSES_MAX, PITIES_MAX};
use crate::rng;

/// Where the roller finds tables: [`Indexed`], or a copy that is laid out for it.
pub trait Source<'a> {
    /// `None` when there is no such table.
    fn table(&self, table: u16) -> Option<impl Table<'a> + use<'a, Self>>;
    /// As [`Tables::pity_count`].
    fn pity_count(&self) -> usize;
}

/// One table.
pub trait Table<'a>: Copy {
    /// Bit by entry: those of [`Head::guaranteed`], and the others.
    fn entries(self) -> (u64, u64);
    /// As [`Head::rolls`].
    fn rolls(self) -> (u32, u32);
    /// As [`Tables::weight`].
    fn weight(self, index: usize) -> u32;
    /// As [`Tables::weights`], of entries that are not guaranteed.
    fn weights(self, mask: u64) -> u64;
    /// As [`Tables::entry`].
    fn entry(self, index: usize) -> Option<Entry<'a>>;
    /// Its pities, each with its slot.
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

/// As [`super::roll`], handing over each thing as it falls.
///
/// # Errors
/// As there.
#[inline]
pub fn roll_each<'a>(
    tables: &impl Source<'a>,
    request: &Roll<'_>,
    misses: &mut [u32],
    falls: impl FnMut(Drop<'a>),
) -> Result<(), LootError> {
    let (actual_count, expected_count) = (misses.len(), tables.pity_count());
    if actual_count != expected_count {
        return Err(LootError::OtherMisses { actual_count, expected_count });
    }
    let state = rng::rule_state(rng::seed_state(request.seed), request.rule_hash);
    let (masks, draw) = (request.masks, request.draw_base);
    let mut roller = Roller { tables, masks, state, draw, rolls: 0, misses, falls };
    roller.request(request.table, request.count, 0)
}

struct Roller<'r, S, F> {
    tables: &'r S,
    masks: &'r dyn Fn(u16) -> u64,
    state: u64,
    draw: u32,
    rolls: u32,
    misses: &'r mut [u32],
    falls: F,
}

/// The weighted entries of one table that are eligible.
#[derive(Clone, Copy)]
struct Open<T> {
    table: T,
    /// Bit by entry.
    mask: u64,
    /// Sum of their weights.
    total: u64,
}

/// The positions of the ones, lowest first.
#[inline]
pub(super) fn ones(mut mask: u64) -> impl Iterator<Item = usize> {
    std::iter::from_fn(move || {
        let index = (mask != 0).then(|| mask.trailing_zeros() as usize);
        mask &= mask.wrapping_sub(1);
        index
    })
}

impl<'a, S: Source<'a>, F: FnMut(Drop<'a>)> Roller<'_, S, F> {
    fn bits(&mut self) -> u64 {
        let bits = rng::mix(self.state.wrapping_add(rng::draw_step(self.draw)));
        self.draw = self.draw.wrapping_add(1);
        bits
    }

    fn scaled(&mut self, n: u64) -> u64 {
        rng::scale(self.bits(), n)
    }

    /// Counts one entry against [`ROLLS_MAX`].
    #[inline(always)]
    fn spend(&mut self) -> Result<(), LootError> {
        self.rolls += 1;
        if self.rolls > ROLLS_MAX { Err(LootError::TooManyRolls) } else { Ok(()) }
    }

    /// A number between two, both included; takes a draw only when they differ.
    fn between(&mut self, (few, many): (u32, u32)) -> u32 {
        if many <= few {
            return few;
        }
        few + self.scaled(u64::from(many - few) + 1) as u32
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
                None => self.give(at, table, index, depth)?,
            }
        }
        let all = Open { table, mask: mask & weighted, total: table.weights(mask & weighted) };
        if all.total == 0 {
            if weighted != 0 || guaranteed == 0 {
                return Err(LootError::NothingEligible { table: at, mask });
            }
            let count = if independent == 0 { 0 } else { count };
            return (0..count).try_for_each(|_| self.trials(at, table, independent, depth));
        }
        let draws = Draws::unpack(table.rolls());
        for _ in 0..count {
            if independent != 0 {
                self.trials(at, table, independent, depth)?;
            }
            let mut open = all;
            for _ in 0..self.between(draws.range()) {
                let index = self.choose(open);
                self.give(at, table, index, depth)?;
                if draws.is_unique() {
                    open = open.without(index);
                    if open.total == 0 {
                        break;
                    }
                }
            }
        }
        Ok(())
    }

    /// Tries each of the `entries` once with its own chance, and counts its misses.
    #[inline(never)]
    fn trials(
        &mut self,
        at: u16,
        table: impl Table<'a>,
        entries: u64,
        depth: u32,
    ) -> Result<(), LootError> {
        for index in ones(entries) {
            let chance = Chance::unpack(table.weight(index));
            let mut is_hit = chance.is_some_and(|chance| chance.succeeds(self.bits()));
            if let Some((slot, pity)) =
                table.pities().find(|(_, pity)| usize::from(pity.entry) == index)
                && let Some(misses) = self.misses.get_mut(slot)
            {
                is_hit |= *misses >= pity.after;
                *misses = if is_hit { 0 } else { *misses + 1 };
            }
            match is_hit {
                true => self.give(at, table, index, depth)?,
                false => self.spend()?,
            }
        }
        Ok(())
    }

    /// Chooses an entry by pity or by weight, and counts what it missed.
    #[inline(always)]
    fn choose(&mut self, open: Open<impl Table<'a>>) -> usize {
        let presses = |(pity, misses): (Pity, u32)| misses >= pity.after || pity.extra(misses) > 0;
        let is_pressed = open.waiting(self.misses).any(presses);
        let chosen = match is_pressed {
            true => self.pressed(open),
            false => open.drawn(self.scaled(open.total), |_| 0),
        };
        for (slot, pity) in open.pities() {
            if let Some(misses) = self.misses.get_mut(slot) {
                let over = pity.ends_with(chosen);
                *misses = if over { 0 } else { (*misses).min(MISSES_MAX - 1) + 1 };
            }
        }
        chosen
    }

    /// Chooses where a pity is due, or its entry weighs more by now.
    #[inline(never)]
    fn pressed(&mut self, open: Open<impl Table<'a>>) -> usize {
        let mut due: Option<Pity> = None;
        // Entries that weigh more by now, with by how much.
        let mut heavier = [(0, 0); PITIES_MAX];
        let mut heavier_count = 0;
        for (pity, misses) in open.waiting(self.misses) {
            if misses >= pity.after {
                due = due.or(Some(pity));
            } else if pity.extra(misses) > 0
                && let Some(slot) = heavier.get_mut(heavier_count)
            {
                *slot = (usize::from(pity.entry), pity.extra(misses));
                heavier_count += 1;
            }
        }
        let heavier = heavier.get(..heavier_count).unwrap_or(&[]);
        // A total over 2³² cannot come out of the compiler; scaling would only be biased.
        let total = open.total + heavier.iter().map(|(_, extra)| *extra).sum::<u64>();
        // What is due is drawn all the same: what follows is drawn as ever, and something better may
        // fall in its place, as often as it always does.
        let drawn = open.drawn(self.scaled(total), |index| {
            heavier.iter().filter(|(at, _)| *at == index).map(|(_, extra)| *extra).sum()
        });
        match due {
            Some(pity) if !pity.ends_with(drawn) => usize::from(pity.entry),
            _ => drawn,
        }
    }

    #[inline(always)]
    fn give(
        &mut self,
        at: u16,
        table: impl Table<'a>,
        index: usize,
        depth: u32,
    ) -> Result<(), LootError> {
        self.spend()?;
        let Some(entry) = table.entry(index) else { return Ok(()) };
        let count = self.between(entry.count);
        match entry.gives {
            Gives::Item(_) if count == 0 => Ok(()),
            Gives::Item(item) => {
                (self.falls)(Drop { table: at, entry: index as u16, item, count });
                Ok(())
            }
            Gives::Table(inner) => self.request(inner, count, depth + 1),
        }
    }
}

impl<'a, T: Table<'a>> Open<T> {
    /// The entries that are left after one of them was drawn.
    #[inline]
    fn without(self, index: usize) -> Self {
        let mask = self.mask & !1_u64.unbounded_shl(index as u32);
        Open { mask, total: self.total - u64::from(self.table.weight(index)), ..self }
    }

    /// The pities whose entries are eligible, with their slots.
    #[inline(always)]
    fn pities(self) -> impl Iterator<Item = (usize, Pity)> {
        self.table
            .pities()
            .filter(move |(_, pity)| pity.entry < 64 && self.mask >> pity.entry & 1 == 1)
    }

    /// The same with their misses.
    #[inline(always)]
    fn waiting(self, misses: &[u32]) -> impl Iterator<Item = (Pity, u32)> {
        self.pities().filter_map(|(slot, pity)| Some((pity, *misses.get(slot)?)))
    }

    /// The entry on which a number falls that is below the sum of all weights and what they weigh `extra`.
    #[inline(always)]
    fn drawn(self, mut rest: u64, extra: impl Fn(usize) -> u64) -> usize {
        let falls = |index: &usize| {
            let is_below;
            (rest, is_below) =
                rest.overflowing_sub(u64::from(self.table.weight(*index)) + extra(*index));
            is_below
        };
        ones(self.mask).find(falls).unwrap_or(usize::MAX)
    }
}
