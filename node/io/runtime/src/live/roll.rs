//! Rolling a loot table outside any rule.

use std::collections::BTreeMap;

use cairn_bundle::layout::OutShape;
use cairn_bundle::loot::{Drop, Gives, Roll, Tables as _};
use cairn_bundle::rng;
use cairn_sdk::Kills;
use cairn_types::evaluate::PityMap;

use super::Live;
use super::error::{EvalError, Hints};
use super::evaluate::{EvalRequest, InputValue};
use super::location::Location;
use super::pity::UnknownPity;

#[derive(Debug, Clone, Default)]
pub struct RollRequest {
    /// The table's id in the game, or its name.
    pub table: String,
    /// Seed for all draws. Equal seeds give equal results.
    pub seed: u64,
    pub count: u32,
    /// The trigger for evaluating conditional entries. Without it, they are excluded.
    pub trigger: Option<String>,
    /// The trigger's fields.
    pub context: BTreeMap<String, InputValue>,
    /// The player id, for conditions that use buckets.
    pub player: u64,
    /// Milliseconds since the Unix epoch. Defaults to this host's current time.
    pub now_ms: Option<i64>,
    /// Counters maintained by the caller. Omitted counters are 0.
    pub counters: BTreeMap<String, u64>,
    /// Overrides of whether timers are active. Omitted timers follow their schedule at `now_ms`.
    pub active: BTreeMap<String, bool>,
    /// The player's pity counters.
    pub pity: PityMap,
    pub location: Location,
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
    pub fn roll(&self, request: &RollRequest) -> Result<RollOutput, EvalError> {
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
        let (mut pity, unknown_pity) = self.load_pity(&Hints::default(), &request.pity)?;
        let mut drops = Vec::new();
        let eligible = self.eligible(&EvalRequest {
            trigger: request.trigger.clone(),
            context: request.context.clone(),
            seed: request.seed,
            player: request.player,
            now_ms: request.now_ms,
            counters: request.counters.clone(),
            active: request.active.clone(),
            location: request.location.clone(),
            ..EvalRequest::default()
        })?;
        let masks = |table: u16| eligible.get(usize::from(table)).map_or(u64::MAX, |one| one.mask);
        let roll = Roll {
            table: table.index,
            count: request.count,
            seed: request.seed,
            rule_hash: rng::name_hash(table.name),
            draw_base: 0,
            masks: &masks,
        };
        let rolled = version.roll_with(&roll, &mut pity, &mut drops);
        rolled.map_err(|error| EvalError::from_sdk(&error))?;
        drops.iter().for_each(|drop| self.count_drop(drop));
        let loot = drops.iter().map(ItemDrop::of).collect();
        let excluded = self.excluded(table.index, &eligible);
        let on = request
            .trigger
            .as_deref()
            .map(|trigger| self.trigger(&Hints::default(), trigger))
            .transpose()?;
        let disabled = self.disabled_for_table(table.index, on);
        Ok(RollOutput {
            loot,
            pity: self.export_pity(&pity, &request.pity),
            unknown_pity,
            excluded,
            disabled,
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

    /// Returns every table's eligible entries, as computed by the fragments of the request's trigger. Without
    /// a trigger, or in a table that none of its rules rolls, conditional entries are excluded.
    pub(crate) fn eligible(&self, request: &EvalRequest) -> Result<Vec<Eligible>, EvalError> {
        self.eligible_partial(request, &|_| true)
    }

    /// Returns every table's eligible entries. Trigger fields for which `reads` is false may be omitted.
    pub fn eligible_partial(
        &self,
        request: &EvalRequest,
        reads: &dyn Fn(u16) -> bool,
    ) -> Result<Vec<Eligible>, EvalError> {
        let version = self.loaded.version();
        let masks = match &request.trigger {
            Some(trigger) => self.masks_for(trigger, request, reads)?,
            None => BTreeMap::new(),
        };
        let tables = 0..u16::try_from(self.image().table_count()).unwrap_or(u16::MAX);
        let for_table = |table| match masks.get(&table) {
            Some(mask) => Eligible { mask: *mask, evaluated: true },
            None => Eligible { mask: version.unconditional(table), evaluated: false },
        };
        Ok(tables.map(for_table).collect())
    }

    fn masks_for(
        &self,
        trigger: &str,
        request: &EvalRequest,
        reads: &dyn Fn(u16) -> bool,
    ) -> Result<BTreeMap<u16, u64>, EvalError> {
        let version = self.loaded.version();
        let on = self.trigger(&Hints::default(), trigger)?;
        let context = self.partial_context(on, request, reads)?;
        let from_sdk = |error: cairn_sdk::Error| EvalError::from_sdk(&error);
        let bytes = context.bytes().map_err(from_sdk)?;
        let scope = self.scope(&request.location)?;
        // Entry conditions do not depend on kill switches.
        let evaluated = self.loaded.with_sandbox(&scope, &Kills::default(), |evaluator| {
            let mut masks = BTreeMap::new();
            for fragment in version.fragments_on(on) {
                let out = evaluator.eval_raw(fragment, bytes)?;
                let Some(meta) = version.fragments().get(usize::from(fragment)) else { continue };
                let shape = OutShape::of(meta);
                for (index, table) in meta.masks.iter().enumerate() {
                    let at = shape.mask_slot(index) * 8;
                    let word = out.get(at..at + 8).and_then(|bytes| bytes.try_into().ok());
                    masks.insert(*table, word.map_or(0, u64::from_le_bytes));
                }
            }
            Ok(masks)
        });
        evaluated.and_then(|masks| masks).map_err(from_sdk)
    }
}
