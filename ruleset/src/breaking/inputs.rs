//! Inputs that rules and direct rolls newly need: the player, pity, a counter, or a roll's context.

use std::collections::BTreeSet;

use cairn_bundle::inputs::calls::COUNTER;
use cairn_bundle::inputs::{Needs, Requirements, Shortfall};

use super::{Finding, Subject};
use crate::contents::Contents;
use crate::image::Image;
use crate::ir::Loot;
use crate::kind::Kind;

/// Returns the inputs that a version needs.
#[doc(hidden)]
#[must_use]
pub fn requirements<B: AsRef<[u8]>>(image: &Image<B>) -> Requirements {
    // An image has only valid descriptions.
    let fragments = Vec::from_iter(image.fragments().map_while(|code| code.meta().ok()));
    Requirements::of(image, &fragments, &Needs::of(image, &fragments))
}

pub(super) fn compare(old: &Contents, new: &Contents, found: &mut Vec<Finding>) {
    let code =
        |contents: &Contents| Vec::from_iter(contents.fragments.iter().map(|one| one.digest));
    if code(old) == code(new) && old.tables == new.tables && old.context_hash == new.context_hash {
        return;
    }
    let of =
        |contents: &Contents| Image::open(&contents.image[..]).map(|image| requirements(&image));
    let (Ok(before), Ok(after)) = (of(old), of(new)) else { return };
    let mut report = |kind, name: &str, shortfall: &Shortfall, callers: &str| {
        let is_new = shortfall.input.starts_with(COUNTER) && !before.has_counter(&shortfall.input);
        Subject { kind, name: name.to_owned(), found: &mut *found }.report(
            "input-needed",
            format!("it now needs {}", shortfall.input_text()),
            &format!("games that {callers} without it get an error"),
            match is_new {
                true => "release the counter without a rule that reads it, make the games pass it, then read it",
                false => "make the games pass it first",
            },
        );
    };
    for (trigger, shortfall) in after.new_for_triggers(&before) {
        if let Some(rule) = shortfall.needed_by.strip_prefix("rule.")
            && old.schema.triggers.iter().any(|known| known.name == trigger)
        {
            report(Kind::Rule, rule, &shortfall, &format!("evaluate {trigger}"));
        }
    }
    let direct = directly_rolled(old);
    for shortfall in after.new_for_rolls(&before) {
        if let Some(table) =
            shortfall.needed_by.strip_prefix("roll.").filter(|name| direct.contains(name))
        {
            report(Kind::LootTable, table, &shortfall, "roll it directly");
        }
    }
}

/// Returns the tables that are evidently meant for direct rolls: those with a game id, and those that nothing else rolls.
fn directly_rolled(version: &Contents) -> BTreeSet<&str> {
    let rules = version.fragments.iter().flat_map(|code| &code.meta.rules);
    let by_rules = rules.flat_map(|rule| &rule.outcomes).filter_map(|one| Some(one.loot?.table));
    let entries = version.tables.iter().flat_map(|table| &table.entries);
    let nested = entries.filter_map(|entry| match entry.loot {
        Loot::Table(inner) => Some(inner),
        _ => None,
    });
    let rolled = BTreeSet::from_iter(by_rules.chain(nested));
    let direct = version
        .tables
        .iter()
        .zip(0..)
        .filter(|(table, at)| table.id.is_some() || !rolled.contains(at));
    direct.map(|(table, _)| table.name.as_str()).collect()
}
