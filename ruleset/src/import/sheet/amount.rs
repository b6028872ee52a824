//! The decimal mark of a loot sheet, and its chances as parts of 1.

use super::{Cell, Kind, Question, Rest};
use crate::data::amount::{Amount, Mark, Says, says};
use crate::data::number::Exact;

/// What the numbers of a sheet have before their decimals.
pub(super) fn mark(numbers: &[(String, &Cell)], said: Option<Mark>) -> Result<Mark, Question> {
    if let Some(mark) = said {
        return Ok(mark);
    }
    let written = numbers.iter().filter(|(_, cell)| cell.kind != Kind::Number);
    let (mut clear, mut open) = (None::<(Mark, &str, &str)>, None);
    for (place, cell) in written {
        let text = cell.text.trim();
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

/// Amounts as parts of 1.
pub(super) struct Shares {
    pub(super) parts: Vec<Exact>,
    /// What is missing to 1, where that gives nothing.
    pub(super) nothing: Option<Exact>,
    /// The percentage that they are together, where the difference was taken for rounding.
    pub(super) rounded: Option<Exact>,
}

/// Amounts as parts of 1.
///
/// Without `%` signs numbers above 1 are percentages. Where `rest` does not say what a difference to 1 means,
/// it may be what rounding explains, and a hundredth at most.
pub(super) fn shares(
    amounts: &[(&str, Amount)],
    is_percent: bool,
    rest: Option<Rest>,
) -> Result<Shares, Question> {
    let is_zero = |one: &Amount| one.exact.whole() == Some(0);
    let signed = amounts.iter().any(|(_, one)| one.is_percent);
    let bare = amounts.iter().find(|(_, one)| !one.is_percent && !is_zero(one));
    if let Some((place, one)) = bare.filter(|_| signed) {
        return Err(Question {
            place: (*place).to_owned(),
            message: format!("`{}` has no %, as others of its column have", one.exact),
            choice: "write it with a %, or none with one".to_owned(),
        });
    }
    let above_one = |one: &Amount| one.exact.rounded(9).is_none_or(|units| units > 1_000_000_000);
    let mut percent = signed || amounts.iter().any(|(_, one)| above_one(one));
    if is_percent && !percent {
        // A workbook keeps 62.5 % as 0.625, whatever its heading says.
        let sum: i128 = amounts.iter().filter_map(|(_, one)| one.exact.rounded(9)).sum();
        percent = sum == 0;
        if let Some((place, one)) =
            bare.filter(|_| !percent && !(990_000_000..=1_010_000_000).contains(&sum))
        {
            return Err(Question {
                place: (*place).to_owned(),
                message: format!("below a % `{0}` may be {0} % or {1} %", one.exact, one.exact.hundredfold()),
                choice: "write the numbers as text with their %, such as `0.5%`, or take the % out of the heading for parts of 1".to_owned(),
            });
        }
    }
    let parts: Vec<Exact> = amounts
        .iter()
        .map(|(_, one)| if percent { one.exact.hundredth() } else { one.exact })
        .collect();
    let scale = parts.iter().map(|part| part.scale()).max().unwrap_or(0);
    let Some((place, _)) = amounts.first() else {
        return Ok(Shares { parts, nothing: None, rounded: None });
    };
    let one = 10_i128.pow(scale);
    let sum = parts.iter().try_fold(0_i128, |sum, part| sum.checked_add(part.units(scale)?));
    let missing = sum.map_or(0, |sum| one - sum);
    // Each number may be off by half of its last digit.
    let rounding = i128::try_from(parts.len()).unwrap_or(i128::MAX);
    let is_rounding = 2 * missing.abs() < rounding && 100 * missing.abs() <= one;
    let shown = Exact::of(one - missing, scale).hundredfold();
    match rest {
        _ if missing == 0 => Ok(Shares { parts, nothing: None, rounded: None }),
        Some(Rest::Shared) => Ok(Shares { parts, nothing: None, rounded: None }),
        Some(Rest::Nothing) if missing > 0 => {
            Ok(Shares { parts, nothing: Some(Exact::of(missing, scale)), rounded: None })
        }
        _ if is_rounding => Ok(Shares { parts, nothing: None, rounded: Some(shown) }),
        _ => Err(Question {
            place: (*place).to_owned(),
            message: format!("from here on the chances are {shown} % together"),
            choice: match missing > 0 {
                true => "say --rest nothing if the rest gives nothing, --rest shared if they are parts of \
                         their sum"
                    .to_owned(),
                false => "say --rest shared if they are parts of their sum; what falls beside each other \
                          needs a table each"
                    .to_owned(),
            },
        }),
    }
}
