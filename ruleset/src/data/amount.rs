//! Parses locale-formatted numbers from spreadsheets: `62,5 %`, `1 200`, `0.625`.

use super::number::Exact;

/// The decimal mark.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mark {
    /// `0.5`
    Point,
    /// `0,5`
    Comma,
}

impl Mark {
    fn as_char(self) -> char {
        match self {
            Mark::Point => '.',
            Mark::Comma => ',',
        }
    }

    fn from_char(sign: char) -> Mark {
        if sign == ',' { Mark::Comma } else { Mark::Point }
    }

    fn other(self) -> Mark {
        if self == Mark::Comma { Mark::Point } else { Mark::Comma }
    }
}

/// A number with an optional `%` suffix.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Amount {
    /// The value as written, not divided by 100.
    pub(crate) exact: Exact,
    pub(crate) is_percent: bool,
}

impl Amount {
    pub(crate) fn is_negative(self) -> bool {
        self.exact.units(self.exact.scale()).is_some_and(|units| units < 0)
    }
}

/// Strips a `%` suffix, and returns whether there was one.
fn strip_percent(text: &str) -> (&str, bool) {
    let text = text.trim();
    match text.strip_suffix(['%', '％']) {
        Some(number) => (number.trim(), true),
        None => (text, false),
    }
}

/// Parses a number. Spaces, apostrophes or the other mark may separate thousands.
pub(crate) fn parse(text: &str, mark: Mark) -> Option<Amount> {
    let (number, is_percent) = strip_percent(text);
    let (integer, decimals) = match number.split_once(mark.as_char()) {
        Some((integer, decimals)) => (integer, decimals),
        None => (number, ""),
    };
    let is_separator = |c: char| {
        (c.is_whitespace() && !c.is_control())
            || matches!(c, '\'' | '’')
            || c == mark.other().as_char()
    };
    let groups: Vec<&str> = integer.split(is_separator).collect();
    let (first, rest) = groups.split_first()?;
    let leading = first.trim_start_matches(['+', '-']);
    let grouped = rest.is_empty()
        || (1..=3).contains(&leading.len()) && rest.iter().all(|one| one.len() == 3);
    let exact = Exact::parse(&format!("{}.{decimals}", groups.concat())).ok().or_else(|| {
        // `1E+05`, as spreadsheets save large numbers.
        Exact::parse(number).ok().filter(|_| mark == Mark::Point)
    })?;
    grouped.then_some(Amount { exact, is_percent })
}

/// Parses a formula's residue such as `5.55111512312578E-17`, which has too many decimals for [`Exact`], as a
/// number that rounds the same way to six decimals or fewer.
pub(super) fn parse_tiny(text: &str) -> Option<Amount> {
    let value = text.parse::<f64>().ok().filter(|value| value.abs() < 1e-7)?;
    let exact = Exact::of(if value.is_sign_negative() { -1 } else { 1 }, 7);
    Some(Amount { exact, is_percent: false })
}

/// The decimal mark that a number's text implies.
pub(crate) enum MarkHint {
    Unknown,
    /// The mark may separate decimals or thousands: `1,200`.
    Ambiguous,
    Mark(Mark),
}

pub(crate) fn detect_mark(text: &str) -> MarkHint {
    let (number, _) = strip_percent(text);
    let is_mark = |c: char| matches!(c, ',' | '.');
    // `1..5` is a range, and `1.2E+05` is machine-formatted.
    if number.contains("..") || number.contains(char::is_alphabetic) {
        return MarkHint::Unknown;
    }
    let Some(last) = number.rfind(is_mark) else { return MarkHint::Unknown };
    let sign = number[last..].chars().next().unwrap_or('.');
    let before = &number[..last];
    match before.find(is_mark) {
        // Only a thousands separator can repeat.
        Some(_) if before.contains(sign) => return MarkHint::Mark(Mark::from_char(sign).other()),
        Some(_) => return MarkHint::Mark(Mark::from_char(sign)),
        None => {}
    }
    let integer = before.trim_start_matches(['+', '-']);
    let thousands = number[last + 1..].len() == 3
        && (1..=3).contains(&integer.len())
        && !integer.starts_with('0');
    if thousands { MarkHint::Ambiguous } else { MarkHint::Mark(Mark::from_char(sign)) }
}
