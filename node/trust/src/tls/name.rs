//! Patterns that identify agent names in a certificate.

use std::fmt;
use std::str::FromStr;

const SPIFFE: &str = "spiffe://";

/// A name in which `*` stands for one whole part: `*.cairn.game.example` (DNS) or
/// `spiffe://game/ns/*/sa/cairn`.
///
/// A wildcard certificate speaks for many names, so it fits only where the pattern has a `*` too.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NamePattern(String);

/// Text that is no pattern of names.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{text:?} is not a valid agent name pattern: {reason}")]
pub struct PatternError {
    text: String,
    reason: &'static str,
}

impl PatternError {
    /// What to write instead.
    pub fn hint(&self) -> &'static str {
        "use a DNS name such as *.cairn.game.example or a SPIFFE id such as \
         spiffe://game/ns/*/sa/cairn, where * matches one whole segment"
    }
}

/// The parts of a name. DNS is compared without case, a SPIFFE id as it is.
fn parts(name: &str) -> (bool, impl Iterator<Item = &str>) {
    let (spiffe, rest) = match name.strip_prefix(SPIFFE) {
        Some(rest) => (true, rest),
        None => (false, name.strip_suffix('.').unwrap_or(name)),
    };
    (spiffe, rest.split(if spiffe { '/' } else { '.' }))
}

impl NamePattern {
    /// Whether `name`, as a certificate has it, is one of these.
    #[must_use]
    pub fn fits(&self, name: &str) -> bool {
        let ((spiffe, mut own), (other, mut theirs)) = (parts(&self.0), parts(name));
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
        let wrong = |reason| PatternError { text: text.chars().take(100).collect(), reason };
        let (spiffe, all) = parts(text);
        if !spiffe && text.contains([':', '/', '@']) {
            return Err(wrong("it is neither a DNS name nor a SPIFFE id"));
        }
        let mut is_open = true;
        for part in all {
            if part.is_empty() {
                return Err(wrong("it has an empty segment"));
            }
            if part != "*" && part.contains('*') {
                return Err(wrong("a * must be a whole segment, not part of one"));
            }
            if !part.bytes().all(|byte| byte.is_ascii_graphic()) {
                return Err(wrong("it contains a space or a non-ASCII character"));
            }
            is_open &= part == "*";
        }
        if is_open {
            return Err(wrong("it matches every name that the CA certifies"));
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
    fn a_star_is_one_whole_part() {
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
            assert_eq!(pattern.fits(name), expected, "{pattern} {name}");
        }
    }

    #[test]
    fn what_fits_everybody_or_nobody_is_no_pattern() {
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
