//! The decimal mark of a loot sheet.

use super::{Cell, Kind, Question};
use crate::data::amount::{Mark, Says, says};
use crate::import::ratio::split_fraction;

/// What the numbers of a sheet have before their decimals.
pub(super) fn mark(numbers: &[(String, &Cell)], said: Option<Mark>) -> Result<Mark, Question> {
    if let Some(mark) = said {
        return Ok(mark);
    }
    let written = numbers.iter().filter(|(_, cell)| cell.kind != Kind::Number);
    let (mut clear, mut open) = (None::<(Mark, &str, &str)>, None);
    let sides = written.flat_map(|(place, cell)| {
        let (part, whole) = split_fraction(&cell.text).unwrap_or((&cell.text, ""));
        [(place, part.trim()), (place, whole.trim())]
    });
    for (place, text) in sides {
        match says(text) {
            Says::Nothing => {}
            Says::Either => open = open.or(Some((place.clone(), text))),
            Says::Mark(mark) => match clear {
                Some((other, first, shown)) if other != mark => {
                    return Err(Question {
                        place: place.clone(),
                        message: format!(
                            "`{text}` and `{shown}` in {first} have different decimal marks"
                        ),
                        choice: "write them alike".to_owned(),
                    });
                }
                _ => clear = clear.or(Some((mark, place.as_str(), text))),
            },
        }
    }
    match (clear, open) {
        (Some((mark, ..)), _) => Ok(mark),
        (None, None) => Ok(Mark::Point),
        (None, Some((place, text))) => {
            let mark = if text.contains(',') { "comma" } else { "point" };
            let other = if mark == "comma" { "point" } else { "comma" };
            let joined: String = text.chars().filter(|c| !matches!(c, ',' | '.')).collect();
            Err(Question {
                place,
                message: format!("`{text}` may be {joined}, or a number with three decimals"),
                choice: format!(
                    "say --decimal {other} for {joined}, --decimal {mark} for decimals"
                ),
            })
        }
    }
}
