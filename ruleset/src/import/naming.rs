//! Converts foreign names to unique, unambiguous names of the rule language.

use std::collections::BTreeMap;

use crate::lang::{Names, Span};

/// Longest name that is made; what a suffix adds stays under the language's limit.
const NAME_BYTES_MAX: usize = 100;
/// The same for files and triggers: a fragment is called after one of each.
const PART_BYTES_MAX: usize = 56;
/// Digits that tell shortened names apart.
const HASH_DIGITS: usize = 8;
/// Words that mean something else where a name may stand.
const WORDS: [&str; 10] =
    ["true", "false", "null", "for", "if", "in", "trigger", "param", "condition", "timer"];

/// The names of one kind that are given so far.
#[derive(Debug, Default)]
pub(super) struct Naming {
    names: Names,
    /// By name: the number to try next.
    next: BTreeMap<String, usize>,
}

impl Naming {
    /// A name that is as wanted, or has the first number behind it with which nobody mistakes it
    /// for another one. Logarithmic in the number of names, repeated for each that is taken.
    pub(super) fn fresh(&mut self, wanted: &str) -> String {
        let wanted = word(wanted);
        let mut name = wanted.clone();
        while !self.names.is_free(&name) {
            let number = self.next.entry(wanted.clone()).or_insert(2);
            name = format!("{wanted}_{number}");
            *number += 1;
        }
        // It was free.
        self.take(&name);
        name
    }

    /// Keeps a name that somebody else gave.
    pub(super) fn take(&mut self, name: &str) {
        let _ = self.names.add(name, 0, Span { file: 0, start: 0, end: 0 });
    }
}

/// A name of the language from any text: `Chests/End City` is `chests_end_city`, and what has neither
/// a Latin letter nor a digit is `unnamed`. A long one is cut and ends in a hash of the whole, so that it
/// is the same whatever else has a name.
pub fn word(text: &str) -> String {
    worded(text, NAME_BYTES_MAX)
}

/// As [`word`], short enough for a file and for a trigger.
pub(super) fn part(text: &str) -> String {
    worded(text, PART_BYTES_MAX)
}

fn worded(text: &str, most: usize) -> String {
    let mut name = String::new();
    for c in text.chars() {
        match c {
            c if c.is_ascii_alphanumeric() => name.push(c.to_ascii_lowercase()),
            _ if name.is_empty() || name.ends_with('_') => {}
            _ => name.push('_'),
        }
    }
    let mut name = name.trim_end_matches('_').to_owned();
    if name.len() > most {
        name.truncate(most - HASH_DIGITS - 1);
        let hash = blake3::hash(text.as_bytes()).to_hex();
        name = format!("{}_{}", name.trim_end_matches('_'), &hash[..HASH_DIGITS]);
    }
    match name.bytes().next() {
        None => "unnamed".to_owned(),
        Some(b'0'..=b'9') => format!("n_{name}"),
        _ if WORDS.contains(&name.as_str()) => format!("{name}_"),
        _ => name,
    }
}

/// Why a text cannot be what the game calls something; `None` when it can.
pub(super) fn no_id(text: &str) -> Option<&'static str> {
    if is_placeholder(text) {
        return Some("a placeholder stands here that nobody filled in");
    }
    let reason =
        "the game's own name has 1 to 128 bytes that can be seen, without blanks at its ends";
    (!crate::lang::is_id(text)).then_some(reason)
}

/// Whether a template should have put something else here: `${SEASON}`, `{{ season }}`, `<% season %>`.
pub(super) fn is_placeholder(text: &str) -> bool {
    ["${", "%{", "{{", "{%", "<%", "$("].iter().any(|open| text.contains(open))
}

/// The part of an id that names something here: `minecraft:` goes, other namespaces stay.
pub(super) fn bare(id: &str) -> &str {
    id.strip_prefix("minecraft:").unwrap_or(id)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_become_names() {
        for (text, expected) in [
            ("iron_ingot", "iron_ingot"),
            ("chests/End City", "chests_end_city"),
            ("mod:gem", "mod_gem"),
            ("9lives", "n_9lives"),
            ("__a--b__", "a_b"),
            ("é", "unnamed"),
            ("true", "true_"),
        ] {
            assert_eq!(word(text), expected);
            assert!(crate::lang::is_name(expected));
        }
    }

    #[test]
    fn long_names_are_cut_and_stay_apart() {
        let long = |end: &str| format!("{}/{end}", "deep/".repeat(60));
        assert_eq!(word(&long("a")).len(), NAME_BYTES_MAX);
        assert_eq!(part(&long("a")).len(), PART_BYTES_MAX);
        assert_ne!(part(&long("a")), part(&long("b")));
        assert_eq!(part(&long("a")), part(&long("a")));
    }

    #[test]
    fn no_two_names_are_alike() {
        let mut naming = Naming::default();
        let made = ["gold_pile", "goldpile", "gold_pile", "tier_1", "tier_l", "tier_l_2"]
            .map(|wanted| naming.fresh(wanted));
        assert_eq!(
            made,
            ["gold_pile", "goldpile_2", "gold_pile_3", "tier_1", "tier_l_2", "tier_l_2_2"]
        );
    }
}
