//! The decimal mark of a loot sheet.

use super::{Cell, Kind, Question};
use crate::data::amount::{Mark, MarkHint, detect_mark};
use crate::import::ratio::split_fraction;

/// Infers the decimal mark from a sheet's numbers, unless it is explicit.
pub(super) fn mark(numbers: &[(String, &Cell)], explicit: Option<Mark>) -> Result<Mark, Question> {
    if let Some(mark) = explicit {
        return Ok(mark);
    }
    let text_cells = numbers.iter().filter(|(_, cell)| cell.kind != Kind::Number);
    let (mut certain, mut ambiguous) = (None::<(Mark, &str, &str)>, None);
    let sides = text_cells.flat_map(|(location, cell)| {
        let (part, whole) = split_fraction(&cell.text).unwrap_or((&cell.text, ""));
        [(location, part.trim()), (location, whole.trim())]
    });
    for (location, text) in sides {
        match detect_mark(text) {
            MarkHint::Unknown => {}
            MarkHint::Ambiguous => ambiguous = ambiguous.or(Some((location.clone(), text))),
            MarkHint::Mark(mark) => match certain {
                Some((other, first, example)) if other != mark => {
                    return Err(Question {
                        place: location.clone(),
                        message: format!(
                            "`{text}` and `{example}` in {first} have different decimal marks"
                        ),
                        choice: "use the same mark in both".to_owned(),
                    });
                }
                _ => certain = certain.or(Some((mark, location.as_str(), text))),
            },
        }
    }
    match (certain, ambiguous) {
        (Some((mark, ..)), _) => Ok(mark),
        (None, None) => Ok(Mark::Point),
        (None, Some((location, text))) => {
            let mark = if text.contains(',') { "comma" } else { "point" };
            let other = if mark == "comma" { "point" } else { "comma" };
            let joined: String = text.chars().filter(|c| !matches!(c, ',' | '.')).collect();
            Err(Question {
                place: location,
                message: format!("`{text}` may be {joined}, or a number with three decimals"),
                choice: format!(
                    "pass --decimal {other} for {joined}, --decimal {mark} for decimals"
                ),
            })
        }
    }
}
