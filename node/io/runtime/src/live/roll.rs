//! Rolling a loot table outside any rule.

use cairn_bundle::inputs::{Input, InputSet};
use cairn_bundle::ir::On;
use cairn_bundle::loot::{Drop, Gives, Tables as _};
use cairn_types::evaluate::PityMap;

use super::Live;
use super::error::{EvalError, Hints};
use super::evaluate::EvalRequest;
use super::pity::UnknownPity;
use super::traffic::Caller;

#[derive(Debug, Clone, Default)]
pub struct RollRequest {
    /// The table's id in the game, or its name.
    pub table: String,
    pub count: u32,
    /// The seed and the pity, and the trigger with the inputs that decide the conditional entries.
    pub inputs: EvalRequest,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RollOutput {
    /// The drops, in order.
    pub loot: Vec<ItemDrop>,
    /// The updated pity counters, for the caller to store.
    pub pity: PityMap,
    /// Supplied pity counters that this version does not define.
    pub unknown_pity: Vec<UnknownPity>,
    /// Entries that were not eligible.
    pub excluded: Vec<Exclusion>,
    /// Disabled rules that roll the table, restricted to the request's trigger if it has one.
    pub disabled: Vec<String>,
}

/// A conditional entry that is excluded from a roll.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Exclusion {
    pub table: String,
    pub entry: String,
    /// True if the condition was evaluated and is false. Otherwise the request has no trigger, or the table
    /// is neither declared on that trigger nor rolled by its rules.
    pub evaluated: bool,
}

/// The eligible entries of one table.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Eligible {
    /// One bit per entry.
    pub mask: u64,
    /// Whether conditions were evaluated.
    pub(crate) evaluated: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ItemDrop {
    pub item: String,
    pub count: u32,
}

impl ItemDrop {
    pub(super) fn of(drop: &Drop<'_>) -> ItemDrop {
        ItemDrop { item: drop.item.to_owned(), count: drop.count }
    }
}

impl Live {
    /// Rolls a table. Draws are keyed by the table's name, so a rule that rolls the same table with the same
    /// seed gets different results.
    pub fn roll(&self, caller: Caller, request: &RollRequest) -> Result<RollOutput, EvalError> {
        let (version, image) = (self.loaded.version(), self.image());
        let Some(table) = image.table_named(&request.table) else {
            let tables = 0..u16::try_from(image.table_count()).unwrap_or(u16::MAX);
            let names = tables.filter_map(|at| image.table(at)).map(|table| table.name);
            let known: Vec<&str> = image.table_ids().chain(names).collect();
            let name = &request.table;
            return Err(EvalError::unknown(
                &Hints::default(),
                "unknown-table",
                "loot table",
                name,
                known,
            )
            .at(".table"));
        };
        let (inputs, hints) = (&request.inputs, Hints::default());
        let (mut pity, unknown_pity) = self.load_pity(&hints, &inputs.pity)?;
        let on = inputs.trigger.as_deref().map(|name| self.trigger(&hints, name)).transpose()?;
        let (mut drops, mut eligible) = (Vec::new(), self.unconditional());
        let rolled = if let Some(on) = on {
            let context = self.partial_context(on, inputs, &|_| true)?;
            let rolled = self.with_metering(&*self.scope(&inputs.location)?, caller, |evaluator| {
                let loot = evaluator.request(&context, &request.table, request.count)?;
                self.adopt_masks(on, loot.masks, &mut eligible);
                version.roll_request(&loot, &mut pity, &mut drops)
            });
            rolled.flatten()
        } else {
            let mut omitted = InputSet::NONE.with(Input::Context);
            omitted.set(Input::Pity, inputs.omitted.pity);
            let refused = if self.is_strict { omitted } else { InputSet::NONE };
            let roll = (inputs.seed, request.count);
            let rolled =
                version.roll_without_context(table.index, roll, refused, &mut pity, &mut drops);
            rolled.map(|()| self.note_roll(caller, table.index, omitted))
        };
        rolled.map_err(|error| EvalError::from_sdk(&error))?;
        drops.iter().for_each(|drop| self.count_drop(drop));
        Ok(RollOutput {
            loot: drops.iter().map(ItemDrop::of).collect(),
            pity: self.export_pity(&pity, &inputs.pity),
            unknown_pity,
            excluded: self.excluded(table.index, &eligible),
            disabled: self.disabled_for_table(table.index, on),
        })
    }

    /// Returns the excluded entries of a table and its reachable subtables.
    pub fn excluded(&self, table: u16, eligible: &[Eligible]) -> Vec<Exclusion> {
        let (image, mut found) = (self.image(), Vec::new());
        for (table, state) in self.reachable(table, eligible) {
            let name = image.table(table).map_or("?", |table| table.name);
            for (index, entry) in image.entries(table).enumerate() {
                if state.mask >> index & 1 == 0 {
                    let (table, entry) = (name.to_owned(), entry.name.to_owned());
                    found.push(Exclusion { table, entry, evaluated: state.evaluated });
                }
            }
        }
        found
    }

    /// Returns whether any condition was evaluated for a table or its reachable subtables.
    pub fn evaluates_conditions(&self, table: u16, eligible: &[Eligible]) -> bool {
        let (image, version) = (self.image(), self.loaded.version());
        self.reachable(table, eligible).iter().any(|(table, state)| {
            let always = version.unconditional(*table);
            state.evaluated
                && (0..image.entries(*table).count()).any(|index| always >> index & 1 == 0)
        })
    }

    /// Returns a table and the subtables that are reachable through eligible entries.
    fn reachable(&self, table: u16, eligible: &[Eligible]) -> Vec<(u16, Eligible)> {
        let image = self.image();
        let (mut stack, mut seen, mut found) = (vec![table], vec![table], Vec::new());
        while let Some(table) = stack.pop() {
            let Some(one) = eligible.get(usize::from(table)) else { continue };
            found.push((table, *one));
            for index in (0..image.entries(table).count()).filter(|at| one.mask >> at & 1 == 1) {
                if let Some(Gives::Table(inner)) = image.entry(table, index).map(|one| one.gives)
                    && !seen.contains(&inner)
                {
                    seen.push(inner);
                    stack.push(inner);
                }
            }
        }
        found
    }

    /// Returns every table's eligible entries. Trigger fields for which `reads` is false may be omitted. Without a
    /// trigger, or in a table whose conditions the trigger does not decide, conditional entries are excluded.
    pub fn eligible_partial(
        &self,
        request: &EvalRequest,
        reads: &dyn Fn(u16) -> bool,
    ) -> Result<Vec<Eligible>, EvalError> {
        let mut eligible = self.unconditional();
        let Some(trigger) = &request.trigger else { return Ok(eligible) };
        let on = self.trigger(&Hints::default(), trigger)?;
        let mut context = self.partial_context(on, request, reads)?;
        context.tolerate_omissions(true);
        let scope = self.scope(&request.location)?;
        let decided = self.loaded.with_sandbox(&scope, self.kills(), |evaluator| {
            for table in self.decided_tables(on).filter_map(|table| self.image().table(table)) {
                // A request also decides the nested tables.
                if eligible.get(usize::from(table.index)).is_some_and(|one| !one.evaluated) {
                    self.adopt_masks(
                        on,
                        evaluator.request(&context, table.name, 1)?.masks,
                        &mut eligible,
                    );
                }
            }
            Ok(eligible)
        });
        decided.flatten().map_err(|error| EvalError::from_sdk(&error))
    }

    /// Returns every table's entries that have no condition.
    fn unconditional(&self) -> Vec<Eligible> {
        let tables = (0..=u16::MAX).take(self.image().table_count());
        let mask = |table| self.loaded.version().unconditional(table);
        tables.map(|table| Eligible { mask: mask(table), evaluated: false }).collect()
    }

    /// Returns the tables whose conditions a trigger or timer evaluates.
    fn decided_tables(&self, on: On) -> impl Iterator<Item = u16> {
        let fragments = self.fragments().iter().filter(move |meta| meta.on == on);
        fragments.flat_map(|meta| meta.masks.iter().copied())
    }

    fn adopt_masks(&self, on: On, masks: &[(u16, u64)], eligible: &mut [Eligible]) {
        for &(table, mask) in masks {
            if let Some(one) = eligible.get_mut(usize::from(table)) {
                *one = Eligible { mask, evaluated: self.decided_tables(on).any(|at| at == table) };
            }
        }
    }
}
