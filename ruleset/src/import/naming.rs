//! Converts foreign names to unique, unambiguous names of the rule language.

use std::collections::BTreeMap;

use crate::lang::{Names, Span};

/// Maximum length of a generated name, which leaves space for a suffix within the language's limit.
const NAME_BYTES_MAX: usize = 100;
/// Maximum length of a file stem or trigger name. A fragment name combines both.
const SHORT_BYTES_MAX: usize = 56;
/// Length of the hash suffix that distinguishes truncated names.
const HASH_DIGITS: usize = 8;
const RESERVED_WORDS: [&str; 10] =
    ["true", "false", "null", "for", "if", "in", "trigger", "param", "condition", "timer"];

/// Allocates unique names within one namespace.
#[derive(Debug, Default)]
pub(super) struct NameAllocator {
    names: Names,
    /// The next numeric suffix to try for each base name.
    next: BTreeMap<String, usize>,
}

impl NameAllocator {
    /// Returns `base` as a valid name, with a numeric suffix if it is taken or confusable. Each attempt is
    /// logarithmic in the number of names.
    pub(super) fn fresh(&mut self, base: &str) -> String {
        let base = word(base);
        let mut name = base.clone();
        while !self.names.is_free(&name) {
            let number = self.next.entry(base.clone()).or_insert(2);
            name = format!("{base}_{number}");
            *number += 1;
        }
        self.reserve(&name);
        name
    }

    pub(super) fn reserve(&mut self, name: &str) {
        let _ = self.names.add(name, 0, Span { file: 0, start: 0, end: 0 });
    }
}

/// Converts any text to a valid name: `Chests/End City` becomes `chests_end_city`, and text without ASCII
/// letters or digits becomes `unnamed`. A long name is truncated and ends in a hash of the full text, so it
/// does not depend on other names.
pub fn word(text: &str) -> String {
    slug(text, NAME_BYTES_MAX)
}

/// Like [`word`], but text in a script other than Latin ends in its hash, so that `道具` and `怪物` get
/// different names that do not depend on each other.
pub fn distinct_word(text: &str) -> String {
    let is_lost = |c: char| c.is_alphanumeric() && c >= '\u{370}';
    if !text.contains(is_lost) {
        return word(text);
    }
    let hash = blake3::hash(text.as_bytes()).to_hex();
    word(&format!("{text} u{}", &hash[..HASH_DIGITS]))
}

/// Like [`word`], but short enough for a file stem or trigger name.
pub(super) fn short_name(text: &str) -> String {
    slug(text, SHORT_BYTES_MAX)
}

fn slug(text: &str, max_len: usize) -> String {
    let mut name = String::new();
    for c in text.chars() {
        match c {
            c if c.is_ascii_alphanumeric() => name.push(c.to_ascii_lowercase()),
            _ if name.is_empty() || name.ends_with('_') => {}
            _ => name.push('_'),
        }
    }
    let mut name = name.trim_end_matches('_').to_owned();
    if name.len() > max_len {
        name.truncate(max_len - HASH_DIGITS - 1);
        let hash = blake3::hash(text.as_bytes()).to_hex();
        name = format!("{}_{}", name.trim_end_matches('_'), &hash[..HASH_DIGITS]);
    }
    match name.bytes().next() {
        None => "unnamed".to_owned(),
        Some(b'0'..=b'9') => format!("n_{name}"),
        _ if RESERVED_WORDS.contains(&name.as_str()) => format!("{name}_"),
        _ => name,
    }
}

/// Returns the reason if `text` is not a valid game id.
pub(super) fn id_error(text: &str) -> Option<&'static str> {
    if is_placeholder(text) {
        return Some("the id contains an unexpanded placeholder");
    }
    let reason =
        "an id must have 1 to 128 bytes of visible text, without leading or trailing spaces";
    (!crate::lang::is_id(text)).then_some(reason)
}

/// Returns whether `text` has a template placeholder, such as `${SEASON}`, `{{ season }}` or `<% season %>`.
pub(super) fn is_placeholder(text: &str) -> bool {
    ["${", "%{", "{{", "{%", "<%", "$("].iter().any(|open| text.contains(open))
}

/// Strips the `minecraft:` namespace. Other namespaces are kept.
pub(super) fn bare(id: &str) -> &str {
    id.strip_prefix("minecraft:").unwrap_or(id)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn converts_text_to_valid_names() {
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
    fn other_scripts_get_distinct_names() {
        for (one, other) in [("道具", "怪物"), ("a_меч", "a_лук")] {
            assert_ne!(distinct_word(one), distinct_word(other));
            assert!(crate::lang::is_name(&distinct_word(one)));
        }
        assert_eq!(distinct_word("Max HP"), "max_hp");
    }

    #[test]
    fn truncated_names_stay_distinct() {
        let long = |end: &str| format!("{}/{end}", "deep/".repeat(60));
        assert_eq!(word(&long("a")).len(), NAME_BYTES_MAX);
        assert_eq!(short_name(&long("a")).len(), SHORT_BYTES_MAX);
        assert_ne!(short_name(&long("a")), short_name(&long("b")));
        assert_eq!(short_name(&long("a")), short_name(&long("a")));
    }

    #[test]
    fn confusable_names_get_a_suffix() {
        let mut naming = NameAllocator::default();
        let names = ["gold_pile", "goldpile", "gold_pile", "tier_1", "tier_l", "tier_l_2"]
            .map(|base| naming.fresh(base));
        assert_eq!(
            names,
            ["gold_pile", "goldpile_2", "gold_pile_3", "tier_1", "tier_l_2", "tier_l_2_2"]
        );
    }
}
