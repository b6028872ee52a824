//! Splits a sheet's cell into the items of a list.

use super::amount::{self, Mark};
use super::cell::Mismatch;
use crate::content::Kind;

/// Maximum number of items in one cell of a sheet.
const ITEMS_MAX: usize = 65_536;
/// Item separators, in order of precedence.
pub(super) const SEPARATORS: [char; 4] = ['\n', '|', ';', ','];

/// Returns the items, and whether commas separate them.
pub(super) fn split<'a>(text: &'a str, kind: &Kind) -> Result<(Vec<&'a str>, bool), Mismatch> {
    let is_numeric = matches!(kind, Kind::Int | Kind::Decimal);
    let inner = text.strip_circumfix('[', ']');
    let mut separators = SEPARATORS.into_iter().filter(|separator| text.contains(*separator));
    let separator = separators.next().filter(|_| inner.is_none()).unwrap_or(',');
    if text.matches(separator).count() >= ITEMS_MAX {
        return Err(Mismatch::new(text, format!("exceeds the limit of {ITEMS_MAX} items")));
    }
    let items = match inner {
        Some(inner) => split_bracketed(inner).ok_or_else(|| {
            Mismatch::new(text, "is not a valid list").help(
                r#"write ["a", "b"]; for nested quotes or escapes, use a JSON or YAML source"#,
            )
        })?,
        // A number may contain a comma, but in text a second separator is ambiguous.
        None if !is_numeric && separators.next().is_some() => {
            return Err(Mismatch::new(text, "has more than one kind of separator")
                .help(r#"use one kind, or quote the items: ["a, b", "c"]"#));
        }
        None if is_numeric && separator == ',' && has_ambiguous_comma(text, kind) => {
            return Err(ambiguous_comma_error(text));
        }
        None => text.split(separator).map(str::trim).collect(),
    };
    if inner.is_none() && items.contains(&"") {
        return Err(Mismatch::new(text, "has an empty item").help("remove the extra separator"));
    }
    if inner.is_none() && items.iter().any(|item| item.starts_with('"')) {
        return Err(Mismatch::new(text, "has a quoted item").help("put the list in brackets"));
    }
    if is_numeric
        && items.iter().any(|item| item.trim_end_matches(['%', ' ']).contains(char::is_whitespace))
    {
        return Err(Mismatch::new(text, "has a space inside an item")
            .help("separate the items with `, ` and write each without spaces"));
    }
    // `[100,200]` is a list, but `1,000,2,000` and `[1,500, 2,500]` have thousands separators.
    let is_padded = |item: &&str| matches!(item.as_bytes(), [b'0', b'0'..=b'9', ..]);
    let is_grouped =
        items.iter().skip(1).any(is_padded) || (has_unspaced_comma(text) && text.contains(", "));
    if is_numeric && separator == ',' && is_grouped {
        return Err(ambiguous_comma_error(text));
    }
    Ok((items, separator == ','))
}

fn ambiguous_comma_error(text: &str) -> Mismatch {
    Mismatch::new(text, "is ambiguous: a comma may be part of a number")
        .help("put a space after each comma between items, and none inside a number")
}

/// Whether a comma directly precedes a digit.
fn has_unspaced_comma(text: &str) -> bool {
    text.split(',').skip(1).any(|item| item.starts_with(|c: char| c.is_ascii_digit()))
}

/// Whether a comma directly before a digit may be a decimal mark or a thousands separator.
fn has_ambiguous_comma(text: &str, kind: &Kind) -> bool {
    has_unspaced_comma(text)
        && (text.contains(", ")
            || (*kind == Kind::Decimal && !text.contains('.'))
            || [Mark::Point, Mark::Comma].into_iter().any(|mark| {
                (mark == Mark::Point || *kind == Kind::Decimal)
                    && amount::parse(text, mark).is_some()
            }))
}

/// The items between brackets: bare, or in double or single quotes without escapes.
fn split_bracketed(inner: &str) -> Option<Vec<&str>> {
    let (mut items, mut rest) = (Vec::new(), inner.trim());
    while !rest.is_empty() {
        let (item, after) = match rest.chars().next().filter(|c| matches!(c, '"' | '\'')) {
            Some(quote) => rest[1..].split_once(quote).filter(|(item, _)| !item.contains('\\'))?,
            None => {
                let (item, after) = rest.split_at(rest.find(',').unwrap_or(rest.len()));
                let is_bare = !item.is_empty() && !item.contains(['[', ']', '|', ';', '\n']);
                is_bare.then_some((item.trim_end(), after))?
            }
        };
        items.push(item);
        rest = match after.trim_start() {
            "" => "",
            after => after.strip_prefix(',')?.trim_start(),
        };
    }
    Some(items)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn separators_inside_numbers_are_never_taken_for_items() {
        for text in ["[1,000, 2,500]", "[1,500, 2,500]", "1,000,2,000", "1\t200"] {
            assert!(split(text, &Kind::Int).is_err(), "{text}");
        }
        assert_eq!(split("[100,200,0]", &Kind::Int).ok(), Some((vec!["100", "200", "0"], true)));
        assert_eq!(amount::parse("10\n200", Mark::Point), None);
    }
}
