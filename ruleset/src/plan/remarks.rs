//! Remarks on the parts of a version that probably cannot take effect. They fail nothing.

use std::collections::{BTreeMap, BTreeSet};

use super::params;
use crate::contents::Contents;
use crate::image::Image;
use crate::ir::Loot;

/// Maximum number of remarks on items, and of new items that are examined.
const TYPOS_MAX: usize = 10;
const NEW_ITEMS_MAX: usize = 256;
/// Shorter words often differ by one letter on purpose, as in `bat` and `rat`, or `key_a` and `key_b`.
const WORD_CHARS_MIN: usize = 4;

/// The known state of the channel's fleet. The default is for a comparison without one.
#[derive(Clone, Debug, Default)]
pub struct Fleet {
    /// The parameters whose overrides a kill switch has disabled.
    pub killed: BTreeSet<String>,
    /// The zones of hosts and games, unless they are unknown.
    pub zones: Option<BTreeSet<String>>,
}

/// Returns the remarks on a change from `old` to `new`.
#[must_use]
pub fn remarks(old: &Contents, new: &Contents, fleet: &Fleet, at_ms: i64) -> Vec<String> {
    let images = [old, new].map(|contents| Image::open(&contents.image[..]).ok());
    let before = params::collect(old, images[0].as_ref().map(Image::content));
    let before: BTreeMap<_, _> = before.iter().map(|param| (param.name, param)).collect();
    let mut found = Vec::new();
    for param in params::collect(new, images[1].as_ref().map(Image::content)) {
        let name = param.name;
        if fleet.killed.contains(name) && param.is_targeted(at_ms) {
            found.push(format!(
                "a kill switch disables the overrides of {name} by time and player, until \
                 `cairn unkill --param {name}`"
            ));
        }
        let Some(known) = &fleet.zones else { continue };
        for zone in param.changed_zones(before.get(name).copied()) {
            if !known.contains(zone) {
                let near = known.iter().find(|other| is_near(zone, other));
                let hint = near.map(|near| format!("; did you mean `{near}`?")).unwrap_or_default();
                found.push(format!(
                    "{name} has an override for the zone `{zone}`, which no host or game has reported{hint}"
                ));
            }
        }
    }
    let (known, items) = (items(old), items(new));
    let typos = items.difference(&known).take(NEW_ITEMS_MAX).filter_map(|item| {
        let near = known.iter().find(|other| is_typo(item, other))?;
        Some(format!(
            "the item `{item}` is new, and the game may not know it; did you mean `{near}`?"
        ))
    });
    found.extend(typos.take(TYPOS_MAX));
    found
}

fn items(contents: &Contents) -> BTreeSet<&str> {
    let entries = contents.tables.iter().flat_map(|table| &table.entries);
    let items = entries.filter_map(|entry| match &entry.loot {
        Loot::Item(item) => Some(item.as_str()),
        Loot::Table(_) => None,
    });
    items.collect()
}

/// Whether two names differ only in case and by one edit or swap of characters.
fn is_near(name: &str, known: &str) -> bool {
    name.chars().count().abs_diff(known.chars().count()) <= 1
        && strsim::osa_distance(&name.to_lowercase(), &known.to_lowercase()) <= 1
}

/// Whether `name` is near `known`, and not another member of a series such as `gem1` and `gem2`.
fn is_typo(name: &str, known: &str) -> bool {
    let words =
        |text| str::split(text, |c: char| !c.is_alphabetic()).filter(|word| !word.is_empty());
    let digits = |text| str::chars(text).filter(char::is_ascii_digit);
    let is_long = |word: &str| word.chars().count() >= WORD_CHARS_MIN;
    is_near(name, known)
        && match words(name).zip(words(known)).find(|(a, b)| !a.eq_ignore_ascii_case(b)) {
            Some((a, b)) => is_long(a) || is_long(b),
            None => digits(name).eq(digits(known)),
        }
}

#[cfg(test)]
mod tests {
    use super::is_typo;

    #[test]
    fn a_series_of_names_is_no_typo() {
        for name in ["gold_pil", "glod_pile", "Gold_Pile", "gold-pile", "goldpile", "g0ld_pile"] {
            assert!(is_typo(name, "gold_pile"), "{name}");
        }
        for pair in
            ["gem1 gem2", "sword sword2", "key_a key_b", "bat rat", "1001 1002", "sword shard"]
        {
            let (name, known) = pair.split_once(' ').unwrap();
            assert!(!is_typo(name, known), "{pair}");
        }
    }
}
