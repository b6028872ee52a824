//! Loot rolls, by table or as requested by a rule.

use cairn_bundle::inputs::{Input, InputSet};
use cairn_bundle::loot::{self, Drop, Indexed, Roll};

use crate::{LootRequest, Pity, Result, Version, omitted};

const NO_CONTEXT: InputSet = InputSet::NONE.with(Input::Context);

impl Version {
    /// Rolls a table outside any rule, by its game id or its name. Draws are keyed by the table's name and
    /// `seed`, for which [`fresh_seed`](crate::fresh_seed) will do.
    ///
    /// # Errors
    /// `Unknown` table, or `Loot`. `Omitted` if the table has pity, for which there is [`Version::roll_table`], or
    /// conditional entries, for which there is [`crate::Evaluator::request`].
    pub fn roll(&self, table: &str, seed: u64, count: u32) -> Result<Vec<Drop<'_>>> {
        let index = self.table(table)?;
        let mut drops = Vec::new();
        let (omitted, mut pity) = (NO_CONTEXT.with(Input::Pity), Pity::new(self));
        self.roll_without_context(index, (seed, count), omitted, &mut pity, &mut drops)?;
        Ok(drops)
    }

    /// Rolls a table by index for a player, appending to `out`. Use it for frequent rolls: it
    /// allocates nothing after the version's first roll, once `out` has grown.
    ///
    /// # Errors
    /// `Omitted` if the table has conditional entries. After `OtherPity` or `Loot`, `pity` and `out` reflect the rolls
    /// made before the error.
    pub fn roll_table<'a>(
        &'a self,
        table: u16,
        seed: u64,
        count: u32,
        pity: &mut Pity,
        out: &mut Vec<Drop<'a>>,
    ) -> Result<()> {
        self.roll_without_context(table, (seed, count), NO_CONTEXT, pity, out)
    }

    /// As [`Version::roll_table`], but fails only if the table needs an input in `omitted`. Otherwise it leaves out
    /// the conditional entries.
    #[doc(hidden)]
    #[inline]
    pub fn roll_without_context<'a>(
        &'a self,
        table: u16,
        (seed, count): (u64, u32),
        omitted: InputSet,
        pity: &mut Pity,
        out: &mut Vec<Drop<'a>>,
    ) -> Result<()> {
        let missing = self.needs().of_table(table) & omitted;
        if !missing.is_empty() {
            return Err(self.record_error(None, omitted::roll_error(self, table, missing)));
        }
        self.meter.iter().for_each(|meter| meter.rolled(table, &omitted));
        let roll = Roll {
            table,
            count,
            seed,
            rule_hash: self.table_hash(table),
            draw_base: 0,
            masks: &|table| self.unconditional(table),
        };
        self.roll_with(&roll, pity, out)
    }

    /// Rolls a rule's request for the evaluated player, appending to `out`. Roll the requests of
    /// one evaluation in order, with the same `pity`.
    ///
    /// # Errors
    /// `OtherPity` or `Loot`; `pity` and `out` then reflect the rolls made before the error.
    #[inline]
    pub fn roll_request<'a>(
        &'a self,
        request: &LootRequest<'_>,
        pity: &mut Pity,
        out: &mut Vec<Drop<'a>>,
    ) -> Result<()> {
        let masks = |table: u16| {
            let known = request.masks.iter().find(|(of, _)| *of == table);
            known.map_or(u64::MAX, |(_, mask)| *mask)
        };
        let roll = Roll {
            table: request.table,
            count: request.count,
            seed: request.seed,
            rule_hash: request.rule_hash,
            draw_base: request.draw_base,
            masks: &masks,
        };
        self.roll_with(&roll, pity, out)
    }

    /// Rolls with eligible entries of the caller's choice, appending to `out`. Allocates nothing
    /// after the version's first roll, once `out` has grown.
    ///
    /// # Errors
    /// `OtherPity` or `Loot`; `pity` and `out` then reflect the rolls made before the error.
    #[inline]
    pub fn roll_with<'a>(
        &'a self,
        roll: &Roll<'_>,
        pity: &mut Pity,
        out: &mut Vec<Drop<'a>>,
    ) -> Result<()> {
        self.roll_each(roll, pity, |drop| out.push(drop))
    }

    #[inline(always)]
    pub(crate) fn roll_each<'a>(
        &'a self,
        roll: &Roll<'_>,
        pity: &mut Pity,
        mut take: impl FnMut(Drop<'a>),
    ) -> Result<()> {
        pity.check(self)?;
        let misses = pity.misses.counts_mut();
        let meter = self.meter.as_deref();
        let on_drop = |drop: Drop<'a>| {
            if let Some(meter) = meter {
                meter.dropped(&drop);
            }
            take(drop);
        };
        Ok(match self.loot() {
            Some(tables) => loot::roll_each(&tables, roll, misses, on_drop),
            None => loot::roll_each(&Indexed(self.image()), roll, misses, on_drop),
        }?)
    }
}
