//! The names and notations that games use in the records of a drop list.

use crate::data::amount::{self, Mark, MarkHint};
use crate::import::document::Node;
use crate::import::ratio::{Ratio, split_fraction};

/// A field's probable meaning, based on its name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    Item,
    Weight,
    Chance,
    Count,
    Min,
    Max,
    Rolls,
    MinRolls,
    MaxRolls,
    Unique,
    /// The owner of a record, in a list that combines several tables.
    Owner,
}

/// A key in lowercase, without separators.
pub(super) fn compact(key: &str) -> String {
    key.chars().filter(|c| c.is_alphanumeric()).flat_map(char::to_lowercase).collect()
}

pub(super) fn role(key: &str) -> Option<Role> {
    let key = compact(key);
    let is_count =
        |word: &str| matches!(word, "count" | "amount" | "quantity" | "qty" | "stack" | "num");
    for (word, of_count, of_rolls) in [
        ("minimum", Role::Min, Role::MinRolls),
        ("maximum", Role::Max, Role::MaxRolls),
        ("min", Role::Min, Role::MinRolls),
        ("max", Role::Max, Role::MaxRolls),
    ] {
        match key.strip_prefix(word).or_else(|| key.strip_suffix(word)) {
            Some("rolls") => return Some(of_rolls),
            Some(rest) if rest.is_empty() || is_count(rest) => return Some(of_count),
            _ => {}
        }
    }
    match key.trim_end_matches("id").trim_end_matches("name") {
        "item" | "itemitem" | "drop" | "reward" => return Some(Role::Item),
        "monster" | "mob" | "npc" | "enemy" | "creature" | "dropper" => return Some(Role::Owner),
        _ => {}
    }
    match key.trim_start_matches("drop") {
        "weight" => Some(Role::Weight),
        "chance" | "rate" | "probability" | "prob" | "odds" | "percent" | "percentage"
        | "chancepercent" => Some(Role::Chance),
        "rolls" | "picks" | "draws" => Some(Role::Rolls),
        "unique" => Some(Role::Unique),
        word => is_count(word).then_some(Role::Count),
    }
}

/// Whether a key is that of a weight or a chance.
pub(super) fn names_odds(key: &str) -> bool {
    matches!(role(key), Some(Role::Weight | Role::Chance))
}

/// Whether a map has a weight or a chance.
pub(super) fn has_odds(record: &Node) -> bool {
    record.entries().iter().any(|(key, value)| {
        value.scalar().is_some_and(|text| names_odds(key) || parse_with_unit(text).is_some())
    })
}

/// Whether a weight or a chance occurs anywhere in a value.
pub(super) fn contains_odds(node: &Node) -> bool {
    has_odds(node)
        || node.list().iter().any(contains_odds)
        || node.entries().iter().any(|(_, inner)| contains_odds(inner))
}

/// Whether a value contains a record with an item and its weight or chance.
pub(super) fn contains_drop(node: &Node) -> bool {
    let mut found = false;
    node.walk(&mut |one| found |= is_drop(one));
    found
}

pub(super) fn is_drop(record: &Node) -> bool {
    record.entries().iter().any(|(key, _)| role(key) == Some(Role::Item)) && has_odds(record)
}

/// Whether a field next to a drop list probably changes how the list is rolled.
pub(super) fn modifies_list(key: &str) -> bool {
    !matches!(role(key), None | Some(Role::Item | Role::Owner))
}

/// A probability that states its unit: `12.5%`, `1/128`, `1 in 10,000` or `always`.
pub(super) fn parse_with_unit(text: &str) -> Option<Ratio> {
    let text = text.trim();
    if let Some(percent) = text.strip_suffix('%') {
        return Ratio::parse(percent)?.divided_by(Ratio::whole(100));
    }
    if ["always", "guaranteed"].iter().any(|word| text.eq_ignore_ascii_case(word)) {
        return Some(Ratio::ONE);
    }
    let (part, whole) = split_fraction(text)?;
    // `1/10.000` may be a tenth or a ten-thousandth.
    if whole.contains('.') && matches!(amount::detect_mark(whole), MarkHint::Ambiguous) {
        return None;
    }
    Ratio::parse(part)?.divided_by(Ratio::of(amount::parse(whole, Mark::Point)?.exact)?)
}

/// A record's field: `a.b` is nested, and `.` is the value itself.
pub(super) fn field<'n>(record: &'n Node, name: &str) -> Option<&'n Node> {
    match name {
        "." => Some(record),
        _ => record.get(name).or_else(|| name.split('.').try_fold(record, Node::get)),
    }
}
