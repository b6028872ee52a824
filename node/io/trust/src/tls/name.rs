//! Patterns that identify agent names in a certificate.

use std::fmt;
use std::str::FromStr;

const SPIFFE: &str = "spiffe://";

/// A name in which `*` matches one whole segment: `*.cairn.game.example` (DNS) or
/// `spiffe://game/ns/*/sa/cairn`.
///
/// A wildcard certificate covers many names, so its `*` matches only a `*` in the pattern.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NamePattern(String);

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{text:?} is not a valid agent name pattern: {reason}")]
pub struct PatternError {
    text: String,
    reason: &'static str,
}

impl PatternError {
    pub fn hint(&self) -> &'static str {
        "use a DNS name such as *.cairn.game.example or a SPIFFE id such as \
         spiffe://game/ns/*/sa/cairn, where * matches one whole segment"
    }
}

/// Returns whether `name` is a SPIFFE id, and its segments.
fn segments(name: &str) -> (bool, impl Iterator<Item = &str>) {
    let (spiffe, rest) = match name.strip_prefix(SPIFFE) {
        Some(rest) => (true, rest),
        None => (false, name.strip_suffix('.').unwrap_or(name)),
    };
    (spiffe, rest.split(if spiffe { '/' } else { '.' }))
}

impl NamePattern {
    /// Returns whether a certificate's `name` matches. DNS names are case-insensitive; SPIFFE ids are not.
    #[must_use]
    pub fn matches(&self, name: &str) -> bool {
        let ((spiffe, mut own), (other, mut theirs)) = (segments(&self.0), segments(name));
        spiffe == other
            && loop {
                match (own.next(), theirs.next()) {
                    (None, None) => return true,
                    (Some("*"), Some(part)) if !part.is_empty() => {}
                    (Some(own), Some(part)) if own == part => {}
                    (Some(own), Some(part)) if !spiffe && own.eq_ignore_ascii_case(part) => {}
                    _ => return false,
                }
            }
    }
}

impl FromStr for NamePattern {
    type Err = PatternError;

    fn from_str(text: &str) -> Result<NamePattern, PatternError> {
        let invalid = |reason| PatternError { text: text.chars().take(100).collect(), reason };
        let (spiffe, all) = segments(text);
        if !spiffe && text.contains([':', '/', '@']) {
            return Err(invalid("it is neither a DNS name nor a SPIFFE id"));
        }
        let mut matches_all = true;
        for part in all {
            if part.is_empty() {
                return Err(invalid("it has an empty segment"));
            }
            if part != "*" && part.contains('*') {
                return Err(invalid("a * must be a whole segment, not part of one"));
            }
            if !part.bytes().all(|byte| byte.is_ascii_graphic()) {
                return Err(invalid("it contains a space or a non-ASCII character"));
            }
            matches_all &= part == "*";
        }
        if matches_all {
            return Err(invalid("it matches every name that the CA certifies"));
        }
        Ok(NamePattern(text.to_owned()))
    }
}

impl fmt::Display for NamePattern {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wildcard_matches_one_whole_segment() {
        for (pattern, name, expected) in [
            ("*.cairn.example", "a.cairn.example", true),
            ("*.cairn.example", "A.Cairn.Example", true),
            ("*.cairn.example", "*.cairn.example", true),
            ("*.cairn.example", "cairn.example", false),
            ("*.cairn.example", "a.b.cairn.example", false),
            ("*.cairn.example", "a.cairn.example.evil", false),
            ("a.cairn.example", "*.cairn.example", false),
            ("a.cairn.example.", "a.cairn.example", true),
            ("spiffe://game/ns/*/sa/cairn", "spiffe://game/ns/eu/sa/cairn", true),
            ("spiffe://game/ns/*/sa/cairn", "spiffe://game/ns/eu/sa/web", false),
            ("spiffe://game/ns/*/sa/cairn", "spiffe://game/ns//sa/cairn", false),
            ("spiffe://game/ns/*/sa/cairn", "spiffe://game/ns/a/b/sa/cairn", false),
            ("spiffe://game/ns/*/sa/cairn", "spiffe://game/ns/eu/sa/Cairn", false),
            ("spiffe://game/cairn", "game", false),
        ] {
            let pattern: NamePattern = pattern.parse().unwrap();
            assert_eq!(pattern.matches(name), expected, "{pattern} {name}");
        }
    }

    #[test]
    fn malformed_and_match_all_patterns_are_rejected() {
        for text in [
            "",
            "*",
            "*.*",
            "a..b",
            "node-*.example",
            "https://game/cairn",
            "spiffe://",
            "spiffe://*/*",
            "spiffe://game/",
            "a b.example",
            "10.0.0.1:7946",
        ] {
            assert!(text.parse::<NamePattern>().is_err(), "{text}");
        }
    }
}
