//! Computes the exact odds of tables with pity, modeling a player's miss counts as a Markov chain.

use std::collections::BTreeMap;

use super::odds::{Eligible, Odds, STATES_MAX, p_zero, uniform};
use super::stationary;
use crate::loot::{Gives, LootError, Pity, Tables};

/// Maximum total number of states in a set of distributions. Beyond it, the odds are omitted.
const TOTAL_STATES_MAX: usize = 64 * STATES_MAX;

/// The probability of each vector of miss counts, ordered like the chain's pities. Sums to less than 1 when
/// paths that drop the tracked row are removed.
pub(super) type Distribution = BTreeMap<Vec<u32>, f64>;

/// The pities that the plan's table can reach and whose entries are eligible.
#[derive(Default)]
pub(super) struct Chain {
    /// Each pity and its table, in the order of the miss count vector.
    pities: Vec<(u16, Pity)>,
    /// Tables from which a pity is reachable.
    stateful: Vec<u16>,
    /// Whether any stateful table draws without replacement.
    has_unique: bool,
}

/// Tracks one row while a distribution is propagated through a roll.
pub(super) struct Walk {
    /// The tracked row, and whether paths that drop it are removed from the distribution.
    row: Option<((u16, u16), bool)>,
    /// The row's expected number of drops and of items.
    expected: (f64, f64),
}

/// The reason for abandoning a computation.
pub(super) enum Stopped {
    Loot(LootError),
    /// There are more than [`STATES_MAX`] states, or the step budget is exhausted.
    TooMany,
}

impl From<LootError> for Stopped {
    fn from(error: LootError) -> Stopped {
        Stopped::Loot(error)
    }
}

impl Chain {
    pub(super) fn new<T: Tables + ?Sized>(odds: &Odds<'_, T>) -> Result<Chain, LootError> {
        let mut chain = Chain::default();
        chain.reach(odds, odds.plan.table, 0, &mut Vec::new())?;
        Ok(chain)
    }

    /// Collects pities depth first. Returns whether `table` or a nested table has one.
    fn reach<T: Tables + ?Sized>(
        &mut self,
        odds: &Odds<'_, T>,
        table: u16,
        depth: u32,
        seen: &mut Vec<u16>,
    ) -> Result<bool, LootError> {
        let head = odds.head(table, depth)?;
        if seen.contains(&table) {
            return Ok(self.stateful.contains(&table));
        }
        seen.push(table);
        let eligible = odds.eligible(table, &head)?;
        let tried = eligible.trials.iter().map(|(index, _)| *index);
        let random = tried.chain(eligible.weighted.iter().map(|(index, _)| *index));
        let mut stateful = false;
        for slot in head.pity_first..head.pity_first + head.pity_count {
            let Some(pity) = odds.tables.pity(slot) else { continue };
            if random.clone().any(|index| index == usize::from(pity.entry)) {
                self.pities.push((table, pity));
                stateful = true;
            }
        }
        for index in eligible.guaranteed.iter().copied().chain(random) {
            if let Some(Gives::Table(inner)) = odds.tables.entry(table, index).map(|e| e.gives) {
                stateful |= self.reach(odds, inner, depth + 1, seen)?;
            }
        }
        if stateful {
            self.stateful.push(table);
            self.has_unique |= eligible.draws.is_unique();
        }
        Ok(stateful)
    }

    /// Returns the distribution of miss counts before a roll, averaged over all rolls of all players.
    pub(super) fn occupancy<T: Tables + ?Sized>(
        &self,
        odds: &mut Odds<'_, T>,
    ) -> Result<Distribution, Stopped> {
        if self.pities.is_empty() {
            // Without pity there is only one state.
            return Ok(Distribution::from([(Vec::new(), 1.0)]));
        }
        let plan = odds.plan;
        let per_player = u64::from(plan.rolls_per_player.max(1));
        let (full, rest) = (plan.runs / per_player, plan.runs % per_player);
        let mut state = Distribution::from([(vec![0; self.pities.len()], 1.0)]);
        let mut occupied = Distribution::new();
        let mut walk = Walk { row: None, expected: (0.0, 0.0) };
        let (mut transitions, mut held) = (BTreeMap::new(), 0);
        for roll in 0..if full > 0 { per_player } else { rest } {
            // The last player makes only `rest` rolls.
            let players = full + u64::from(roll < rest);
            let weight = players as f64 / plan.runs as f64;
            for (misses, share) in &state {
                *occupied.entry(misses.clone()).or_default() += weight * share;
            }
            if !self.has_unique {
                state = self.request(odds, &mut walk, state, plan.table, 1, 0)?;
                continue;
            }
            // Rolls without replacement are expensive, so cache each state's transitions.
            for (misses, share) in std::mem::take(&mut state) {
                if !transitions.contains_key(&misses) {
                    let start = Distribution::from([(misses.clone(), 1.0)]);
                    let next = self.request(odds, &mut walk, start, plan.table, 1, 0)?;
                    count_states(&mut held, next.len())?;
                    transitions.insert(misses.clone(), next);
                }
                merge(odds, &mut state, &transitions[&misses], share)?;
            }
        }
        Ok(occupied)
    }

    /// Returns the limit of [`Chain::occupancy`] for a player who never stops rolling, in parts that are small
    /// enough for [`Chain::row_odds`].
    pub(super) fn long_run<T: Tables + ?Sized>(
        &self,
        odds: &mut Odds<'_, T>,
    ) -> Result<Vec<Distribution>, Stopped> {
        let mut states = vec![vec![0; self.pities.len()]];
        let mut numbers = BTreeMap::from([(states[0].clone(), 0)]);
        let mut walk = Walk { row: None, expected: (0.0, 0.0) };
        let (table, mut rows, mut held) = (odds.plan.table, Vec::new(), 0);
        while let Some(misses) = states.get(rows.len()) {
            let start = Distribution::from([(misses.clone(), 1.0)]);
            let next = self.request(odds, &mut walk, start, table, 1, 0)?;
            count_states(&mut held, next.len())?;
            let mut row = BTreeMap::new();
            for (misses, probability) in next {
                let number = numbers.entry(misses).or_insert_with_key(|misses| {
                    states.push(misses.clone());
                    states.len() - 1
                });
                row.insert(*number, probability);
            }
            rows.push(row);
        }
        let shares = stationary::solve(rows, |steps| odds.spend(steps))?;
        let all: Vec<_> = states.into_iter().zip(shares).collect();
        Ok(all.chunks(STATES_MAX / 4).map(|part| part.iter().cloned().collect()).collect())
    }

    /// Returns the probability that a roll from `start` misses `row`, and the expected drops and items.
    pub(super) fn row_odds<T: Tables + ?Sized>(
        &self,
        odds: &mut Odds<'_, T>,
        start: &Distribution,
        row: (u16, u16),
    ) -> Result<(f64, (f64, f64)), Stopped> {
        let table = odds.plan.table;
        let mut missing = Walk { row: Some((row, true)), expected: (0.0, 0.0) };
        let left = self.request(odds, &mut missing, start.clone(), table, 1, 0)?;
        let mut counting = Walk { row: Some((row, false)), expected: (0.0, 0.0) };
        self.request(odds, &mut counting, start.clone(), table, 1, 0)?;
        Ok((left.values().sum(), counting.expected))
    }

    /// The distribution after a request for `k` rolls of a table.
    fn request<T: Tables + ?Sized>(
        &self,
        odds: &mut Odds<'_, T>,
        walk: &mut Walk,
        mut state: Distribution,
        table: u16,
        k: u32,
        depth: u32,
    ) -> Result<Distribution, Stopped> {
        let head = odds.head(table, depth)?;
        if k == 0 {
            return Ok(state);
        }
        if !self.stateful.contains(&table) {
            return self.stateless(odds, walk, state, table, (k, k), depth);
        }
        let eligible = odds.eligible(table, &head)?;
        for index in &eligible.guaranteed {
            state = self.drop_entry(odds, walk, state, table, *index, depth)?;
        }
        for _ in 0..k {
            for entry in &eligible.trials {
                state = self.trial(odds, walk, state, table, *entry, depth)?;
            }
            if !eligible.weighted.is_empty() {
                state = self.draws(odds, walk, state, table, &eligible, depth)?;
            }
        }
        Ok(state)
    }

    /// One trial of an independent entry.
    fn trial<T: Tables + ?Sized>(
        &self,
        odds: &mut Odds<'_, T>,
        walk: &mut Walk,
        state: Distribution,
        table: u16,
        (index, chance): (usize, f64),
        depth: u32,
    ) -> Result<Distribution, Stopped> {
        odds.spend(state.len())?;
        let is_own = |(of, pity): &(u16, Pity)| *of == table && usize::from(pity.entry) == index;
        let slot = self.pities.iter().position(is_own);
        let (mut hit, mut after) = (Distribution::new(), Distribution::new());
        for (mut missed, share) in state {
            let is_due = slot.is_some_and(|slot| missed[slot] >= self.pities[slot].1.after);
            let chance = if is_due { 1.0 } else { chance };
            let mut reset = missed.clone();
            if let Some(slot) = slot {
                reset[slot] = 0;
                missed[slot] += 1;
            }
            *hit.entry(reset).or_default() += share * chance;
            if chance < 1.0 {
                after.insert(missed, share * (1.0 - chance));
            }
        }
        let dropped = self.drop_entry(odds, walk, hit, table, index, depth)?;
        merge(odds, &mut after, &dropped, 1.0)?;
        Ok(after)
    }

    /// The weighted draws of one roll.
    fn draws<T: Tables + ?Sized>(
        &self,
        odds: &mut Odds<'_, T>,
        walk: &mut Walk,
        state: Distribution,
        table: u16,
        eligible: &Eligible,
        depth: u32,
    ) -> Result<Distribution, Stopped> {
        let (min, max) = eligible.draws.range();
        let mut after = Distribution::new();
        // Keyed by the bit mask of entries that cannot be drawn again.
        let mut states = BTreeMap::from([(0_u64, state)]);
        for drawn in 0..=max {
            let mut held = 0;
            let removes = eligible.draws.is_unique() && drawn + 1 < max;
            for (taken, mut state) in std::mem::take(&mut states) {
                let left = eligible.weighted.iter().filter(|(index, _)| taken >> index & 1 == 0);
                let left: Vec<(usize, u32)> = left.copied().collect();
                if drawn == max || left.is_empty() {
                    merge(odds, &mut after, &state, 1.0)?;
                    continue;
                }
                // The draw count is uniform, so this share of the remaining mass stops here.
                if drawn >= min {
                    let ends = 1.0 / f64::from(max - drawn + 1);
                    merge(odds, &mut after, &state, ends)?;
                    state.values_mut().for_each(|share| *share *= 1.0 - ends);
                }
                let by_entry = left.iter().zip(self.draw(odds, state, table, &left)?);
                for ((index, _), state) in by_entry.filter(|(_, state)| !state.is_empty()) {
                    let dropped = self.drop_entry(odds, walk, state, table, *index, depth)?;
                    let next =
                        states.entry(if removes { taken | 1 << index } else { 0 }).or_default();
                    let before = next.len();
                    merge(odds, next, &dropped, 1.0)?;
                    count_states(&mut held, next.len() - before)?;
                }
            }
        }
        Ok(after)
    }

    /// Applies a request for a table without pities in closed form. The roll count is uniform in `rolls`, and
    /// miss counts do not change.
    fn stateless<T: Tables + ?Sized>(
        &self,
        odds: &mut Odds<'_, T>,
        walk: &mut Walk,
        mut state: Distribution,
        table: u16,
        rolls: (u32, u32),
        depth: u32,
    ) -> Result<Distribution, Stopped> {
        odds.spend(state.len())?;
        match walk.row {
            None => {}
            Some((row, true)) => {
                let mut missed = 0.0;
                for (k, prob) in uniform(rolls) {
                    odds.spend(1)?;
                    missed += prob * odds.p_miss(table, k, row, depth)?;
                }
                state.values_mut().for_each(|share| *share *= missed);
            }
            Some((row, false)) => {
                let mass: f64 = state.values().sum();
                let (drops, items) = odds.expected(table, row, depth)?.mean_over(rolls);
                walk.expected.0 += mass * drops;
                walk.expected.1 += mass * items;
            }
        }
        Ok(state)
    }

    /// Applies one draw, by pity or by weight. Returns the resulting distribution for each eligible entry.
    fn draw<T: Tables + ?Sized>(
        &self,
        odds: &mut Odds<'_, T>,
        state: Distribution,
        table: u16,
        eligible: &[(usize, u32)],
    ) -> Result<Vec<Distribution>, Stopped> {
        let mask = eligible.iter().fold(0_u64, |mask, (index, _)| mask | 1 << index);
        let counts = |of: u16, pity: &Pity| of == table && mask >> pity.entry & 1 == 1;
        let mut by_entry: Vec<Distribution> = vec![Distribution::new(); eligible.len()];
        for (misses, share) in state {
            odds.spend(eligible.len())?;
            let own =
                || self.pities.iter().zip(&misses).filter(|((of, pity), _)| counts(*of, pity));
            let due = own().find(|((_, pity), missed)| **missed >= pity.after);
            let due = due.map(|((_, pity), _)| *pity);
            let weight = |(index, weight): &(usize, u32)| {
                let extra = own()
                    .find(|((_, pity), _)| usize::from(pity.entry) == *index)
                    .filter(|((_, pity), missed)| **missed < pity.after)
                    .map_or(0, |((_, pity), missed)| pity.extra(*missed));
                u64::from(*weight) as f64 + extra as f64
            };
            let sum: f64 = eligible.iter().map(weight).sum();
            // The probability that an `or_better` entry drops in place of a due pity.
            let better = |pity: &Pity| -> f64 {
                let better = eligible.iter().filter(|(index, _)| pity.or_better >> index & 1 == 1);
                better.map(weight).sum::<f64>() / sum
            };
            for (entry, after) in eligible.iter().zip(&mut by_entry) {
                let chance = match due {
                    Some(pity) if usize::from(pity.entry) == entry.0 => 1.0 - better(&pity),
                    Some(pity) if !pity.ends_with(entry.0) => 0.0,
                    _ => weight(entry) / sum,
                };
                if chance == 0.0 {
                    continue;
                }
                let mut next = misses.clone();
                for ((of, pity), missed) in self.pities.iter().zip(&mut next) {
                    if counts(*of, pity) {
                        *missed = if pity.ends_with(entry.0) { 0 } else { *missed + 1 };
                    }
                }
                *after.entry(next).or_default() += share * chance;
            }
        }
        Ok(by_entry)
    }

    fn drop_entry<T: Tables + ?Sized>(
        &self,
        odds: &mut Odds<'_, T>,
        walk: &mut Walk,
        mut state: Distribution,
        table: u16,
        index: usize,
        depth: u32,
    ) -> Result<Distribution, Stopped> {
        let Some(entry) = odds.tables.entry(table, index) else { return Ok(state) };
        match entry.gives {
            Gives::Item(_) => {
                if let Some((row, removes)) = walk.row
                    && odds.counts_for(row, table, index)
                {
                    let mass: f64 = state.values().sum();
                    let nothing = p_zero(entry.count);
                    walk.expected.0 += mass * (1.0 - nothing);
                    walk.expected.1 += mass * super::odds::mean(entry.count);
                    if removes {
                        state.values_mut().for_each(|share| *share *= nothing);
                        state.retain(|_, share| *share > 0.0);
                    }
                }
                Ok(state)
            }
            Gives::Table(inner) if entry.count.0 == entry.count.1 => {
                self.request(odds, walk, state, inner, entry.count.0, depth + 1)
            }
            Gives::Table(inner) if !self.stateful.contains(&inner) => {
                odds.head(inner, depth + 1)?;
                self.stateless(odds, walk, state, inner, entry.count, depth + 1)
            }
            Gives::Table(inner) => {
                let mut after = Distribution::new();
                for (k, prob) in uniform(entry.count) {
                    odds.spend(state.len())?;
                    let part = state.iter().map(|(misses, share)| (misses.clone(), share * prob));
                    let part = part.collect();
                    let dropped = self.request(odds, walk, part, inner, k, depth + 1)?;
                    merge(odds, &mut after, &dropped, 1.0)?;
                }
                Ok(after)
            }
        }
    }
}

fn count_states(held: &mut usize, more: usize) -> Result<(), Stopped> {
    *held += more;
    if *held > TOTAL_STATES_MAX { Err(Stopped::TooMany) } else { Ok(()) }
}

/// Adds `from`, scaled by `share`, to `into`. Each state costs one step.
fn merge<T: Tables + ?Sized>(
    odds: &mut Odds<'_, T>,
    into: &mut Distribution,
    from: &Distribution,
    share: f64,
) -> Result<(), Stopped> {
    odds.spend(from.len())?;
    for (misses, prob) in from {
        *into.entry(misses.clone()).or_default() += share * prob;
    }
    if into.len() > STATES_MAX { Err(Stopped::TooMany) } else { Ok(()) }
}
