//! The result of an evaluation or a roll, in C layout. Buffers are reused to avoid allocations.

use std::ptr;

use cairn_bundle::value::Names as _;
use cairn_sdk::{Audience, Drop, Emitted, Outcome, Pity, Type, Version};

use crate::abi::{
    cairn_answer, cairn_drop, cairn_misses, cairn_outcome, cairn_text, cairn_type, cairn_value,
};
use crate::failure::Result;

/// Holds pointers into its own buffers and into the evaluated version.
#[derive(Default)]
pub(crate) struct Answer {
    fired: Vec<cairn_text>,
    off: Vec<cairn_text>,
    outcomes: Vec<cairn_outcome>,
    values: Vec<cairn_value>,
    drops: Vec<cairn_drop>,
    misses: Vec<cairn_misses>,
    /// Pity counters that this version does not define. They are returned unchanged, for use by other
    /// versions.
    unknown_pity: Vec<(String, String, u32)>,
    scratch: Vec<Drop<'static>>,
}

/// Clears a vector and reuses its allocation for a different lifetime.
fn reuse<'a>(mut rolled: Vec<Drop<'_>>) -> Vec<Drop<'a>> {
    rolled.clear();
    // Collected in place.
    rolled.into_iter().map(|_| Drop { table: 0, entry: 0, item: "", count: 0 }).collect()
}

impl Answer {
    /// Resets the result, and stores the pity counters that this version does not know.
    pub(crate) fn clear(&mut self, unknown: Vec<(String, String, u32)>) {
        self.fired.clear();
        self.off.clear();
        self.outcomes.clear();
        self.values.clear();
        self.drops.clear();
        self.misses.clear();
        self.unknown_pity = unknown;
    }

    /// Copies an evaluation's outcomes, and rolls the loot that they request.
    pub(crate) fn fill(
        &mut self,
        version: &Version,
        outcome: &Outcome,
        pity: &mut Pity,
    ) -> Result<()> {
        self.fired.extend(outcome.fired(version).map(cairn_text::of));
        self.off.extend(outcome.off(version).map(cairn_text::of));
        for emitted in outcome.emitted(version) {
            let drops = self.drops.len();
            if let Some(loot) = &emitted.loot {
                self.roll(|drops| version.roll_request(loot, pity, drops))?;
            }
            let values = self.values.len();
            self.push_values(version, &emitted);
            self.outcomes.push(cairn_outcome {
                rule: cairn_text::of(emitted.rule),
                label: cairn_text::of(emitted.name),
                broadcast: emitted.audience == Audience::Cluster,
                // The pointers are set below, once the buffers can no longer reallocate.
                values: ptr::null(),
                value_count: self.values.len() - values,
                drops: ptr::null(),
                drop_count: self.drops.len() - drops,
            });
        }
        let (mut values, mut drops) = (0, 0);
        for outcome in &mut self.outcomes {
            outcome.values = self.values.get(values..).map_or(ptr::null(), <[_]>::as_ptr);
            outcome.drops = self.drops.get(drops..).map_or(ptr::null(), <[_]>::as_ptr);
            values += outcome.value_count;
            drops += outcome.drop_count;
        }
        Ok(())
    }

    /// Runs a roll and appends its drops.
    pub(crate) fn roll<'a>(
        &mut self,
        roll: impl FnOnce(&mut Vec<Drop<'a>>) -> cairn_sdk::Result<()>,
    ) -> Result<()> {
        let mut rolled = reuse(std::mem::take(&mut self.scratch));
        let result = roll(&mut rolled);
        let drop =
            |drop: &Drop<'_>| cairn_drop { item: cairn_text::of(drop.item), count: drop.count };
        self.drops.extend(rolled.iter().map(drop));
        self.scratch = reuse(rolled);
        Ok(result?)
    }

    fn push_values(&mut self, version: &Version, emitted: &Emitted<'_>) {
        let (fragment, rule, outcome) = emitted.place;
        let payload = version
            .fragments()
            .get(usize::from(fragment))
            .and_then(|fragment| fragment.rules.get(usize::from(rule)))
            .and_then(|rule| rule.outcomes.get(usize::from(outcome)))
            .map_or(&[][..], |outcome| outcome.payload.as_slice());
        let values = payload.iter().zip(emitted.raw());
        self.values.extend(values.map(|(meta, raw)| value(version, &meta.name, meta.ty, *raw)));
    }

    /// Appends the player's updated pity counters.
    pub(crate) fn push_pity(&mut self, version: &Version, pity: &Pity) {
        let known = pity.iter(version).filter(|(_, _, misses)| *misses > 0);
        let unknown =
            self.unknown_pity.iter().map(|(t, e, misses)| (t.as_str(), e.as_str(), *misses));
        self.misses.extend(known.chain(unknown).map(|(table, entry, misses)| cairn_misses {
            table: cairn_text::of(table),
            entry: cairn_text::of(entry),
            misses,
        }));
    }

    pub(crate) fn view(&self) -> cairn_answer {
        cairn_answer {
            fired: self.fired.as_ptr(),
            fired_count: self.fired.len(),
            off: self.off.as_ptr(),
            off_count: self.off.len(),
            outcomes: self.outcomes.as_ptr(),
            outcome_count: self.outcomes.len(),
            drops: self.drops.as_ptr(),
            drop_count: self.drops.len(),
            misses: self.misses.as_ptr(),
            misses_count: self.misses.len(),
        }
    }
}

/// Converts a raw value, resolving the text of an enum value or symbol.
pub(crate) fn value(version: &Version, name: &str, ty: Type, raw: i64) -> cairn_value {
    let index = u32::try_from(raw).ok();
    let image = version.image();
    let text = match ty {
        Type::Enum(of) => index.and_then(|index| image.enum_value(of, index)),
        Type::Symbol => index.and_then(|index| image.symbol(index)),
        _ => None,
    };
    cairn_value {
        name: cairn_text::of(name),
        r#type: cairn_type::of(ty),
        raw,
        text: cairn_text::of(text.unwrap_or_default()),
    }
}
