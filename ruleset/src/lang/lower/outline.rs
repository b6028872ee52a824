//! Source-level information that the program no longer has: named conditions, and the text of each
//! `when` and outcome value. Tools use it to describe changes; none of it is compiled.

use std::collections::BTreeMap;

use crate::ir::{Expr, On};

/// Source text of expressions, by name. Omits constant values, and rules and entries without a `when`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Outline {
    /// Named conditions.
    pub conditions: BTreeMap<String, ConditionDef>,
    /// `when` of each rule.
    pub rules: BTreeMap<String, String>,
    /// `when` of each conditional entry, by table and entry.
    pub entries: BTreeMap<(String, String), String>,
    /// For each rule and each of its outcomes in order, the text of the count and payload values by name.
    pub values: BTreeMap<String, Vec<BTreeMap<String, String>>>,
    /// Deprecation messages, by block kind and name.
    pub deprecated: BTreeMap<(&'static str, String), String>,
}

/// A named condition, such as `condition "veteran" { when = ... }`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConditionDef {
    /// The text of `when` on one line, without comments.
    pub text: String,
    /// The lowered expression for each trigger or timer that uses the condition, since slots and ranges
    /// differ. The key is `None` if the condition is unused and reads no field.
    pub uses: Vec<(Option<On>, Expr)>,
    /// Whether `uses` was truncated.
    pub more: bool,
}

/// Maximum number of uses recorded per condition.
const USE_COUNT_MAX: usize = 8;

impl Outline {
    pub(crate) fn record_condition(&mut self, name: &str, text: &str, on: Option<On>, expr: &Expr) {
        if let Some(known) = self.conditions.get_mut(name) {
            if known.uses.iter().any(|(other, _)| *other == on) {
                return;
            }
            known.more |= known.uses.len() == USE_COUNT_MAX;
            if !known.more {
                known.uses.push((on, expr.clone()));
            }
            return;
        }
        let uses = vec![(on, expr.clone())];
        let def = ConditionDef { text: one_line(text), uses, more: false };
        self.conditions.insert(name.to_owned(), def);
    }

    pub(crate) fn record_rule(&mut self, name: &str, text: &str) {
        self.rules.insert(name.to_owned(), one_line(text));
    }

    pub(crate) fn record_value(&mut self, rule: &str, outcome: usize, name: &str, text: &str) {
        let outcomes = self.values.entry(rule.to_owned()).or_default();
        if outcomes.len() <= outcome {
            outcomes.resize_with(outcome + 1, BTreeMap::new);
        }
        if let Some(values) = outcomes.get_mut(outcome) {
            values.insert(name.to_owned(), one_line(text));
        }
    }

    pub(crate) fn record_entry(&mut self, table: &str, entry: &str, text: &str) {
        self.entries.insert((table.to_owned(), entry.to_owned()), one_line(text));
    }
}

/// Collapses an expression to one line, without comments or repeated whitespace.
fn one_line(text: &str) -> String {
    let mut line = String::with_capacity(text.len());
    let mut rest = text;
    let mut space = false;
    while let Some(first) = rest.chars().next() {
        let skipped = if first.is_whitespace() {
            first.len_utf8()
        } else if first == '#' || rest.starts_with("//") {
            rest.find('\n').unwrap_or(rest.len())
        } else if rest.starts_with("/*") {
            rest.find("*/").map_or(rest.len(), |end| end + 2)
        } else {
            0
        };
        if skipped > 0 {
            space = true;
            rest = rest.get(skipped..).unwrap_or("");
            continue;
        }
        // Drop spaces directly inside parentheses.
        if space && !line.is_empty() && !line.ends_with('(') && first != ')' {
            line.push(' ');
        }
        space = false;
        let length = match first {
            '"' => string_bytes(rest),
            // Copy a whole run of ordinary characters.
            _ => rest.find(is_special).unwrap_or(rest.len()).max(first.len_utf8()),
        };
        let (token, tail) = rest.split_at_checked(length).unwrap_or((rest, ""));
        line.push_str(token);
        rest = tail;
    }
    line
}

/// Whether `c` can start whitespace, a comment or a string.
fn is_special(c: char) -> bool {
    c.is_whitespace() || matches!(c, '#' | '/' | '"')
}

/// Returns the length of the string literal at the start of `text`, including both quotes.
fn string_bytes(text: &str) -> usize {
    let mut escaped = false;
    for (at, c) in text.char_indices().skip(1) {
        match c {
            _ if escaped => escaped = false,
            '\\' => escaped = true,
            '"' => return at + 1,
            _ => {}
        }
    }
    text.len()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_line_strips_comments_but_not_strings() {
        for (text, line) in [
            ("a  &&\n\t b", "a && b"),
            ("( a # why\n  && b )", "(a && b)"),
            ("a == \"two  words # // /* \\\" )\" // end", "a == \"two  words # // /* \\\" )\""),
            ("a /* x */ || b", "a || b"),
            ("/* open", ""),
            ("\"open", "\"open"),
        ] {
            assert_eq!(one_line(text), line, "{text}");
        }
    }
}
