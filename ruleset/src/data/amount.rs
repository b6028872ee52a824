//! Numbers as people write them in sheets: `62,5 %`, `1 200`, `0.625`.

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
    fn sign(self) -> char {
        match self {
            Mark::Point => '.',
            Mark::Comma => ',',
        }
    }

    fn of(sign: char) -> Mark {
        if sign == ',' { Mark::Comma } else { Mark::Point }
    }

    fn other(self) -> Mark {
        if self == Mark::Comma { Mark::Point } else { Mark::Comma }
    }
}

/// A number, and whether a `%` stands behind it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Amount {
    /// Without regard to the `%`.
    pub(crate) exact: Exact,
    pub(crate) is_percent: bool,
}

impl Amount {
    pub(crate) fn is_negative(self) -> bool {
        self.exact.units(self.exact.scale()).is_some_and(|units| units < 0)
    }
}

/// The digits of a number with their marks, and whether a `%` stands behind them.
fn bare(text: &str) -> (&str, bool) {
    let text = text.trim();
    match text.strip_suffix(['%', '％']) {
        Some(number) => (number.trim(), true),
        None => (text, false),
    }
}

/// Reads a number; between thousands may stand what people put there.
pub(crate) fn parse(text: &str, mark: Mark) -> Option<Amount> {
    let (number, is_percent) = bare(text);
    let (whole, decimals) = match number.split_once(mark.sign()) {
        Some((whole, decimals)) => (whole, decimals),
        None => (number, ""),
    };
    let between = |c: char| {
        (c.is_whitespace() && !c.is_control())
            || matches!(c, '\'' | '’')
            || c == mark.other().sign()
    };
    let groups: Vec<&str> = whole.split(between).collect();
    let (first, rest) = groups.split_first()?;
    let led = first.trim_start_matches(['+', '-']);
    let grouped =
        rest.is_empty() || (1..=3).contains(&led.len()) && rest.iter().all(|one| one.len() == 3);
    let exact = Exact::parse(&format!("{}.{decimals}", groups.concat())).ok().or_else(|| {
        // `1E+05`, as spreadsheets save large numbers.
        Exact::parse(number).ok().filter(|_| mark == Mark::Point)
    })?;
    grouped.then_some(Amount { exact, is_percent })
}

/// The decimal mark that a number shows.
pub(crate) enum Says {
    Nothing,
    /// It can be read in both ways: `1,200`.
    Either,
    Mark(Mark),
}

pub(crate) fn says(text: &str) -> Says {
    let (number, _) = bare(text);
    let is_mark = |c: char| matches!(c, ',' | '.');
    // `1..5` is a range, and `1.2E+05` what a program wrote.
    if number.contains("..") || number.contains(char::is_alphabetic) {
        return Says::Nothing;
    }
    let Some(last) = number.rfind(is_mark) else { return Says::Nothing };
    let sign = number[last..].chars().next().unwrap_or('.');
    let before = &number[..last];
    match before.find(is_mark) {
        // Thousands are marked once for each three digits, decimals once.
        Some(_) if before.contains(sign) => return Says::Mark(Mark::of(sign).other()),
        Some(_) => return Says::Mark(Mark::of(sign)),
        None => {}
    }
    let whole = before.trim_start_matches(['+', '-']);
    let thousands =
        number[last + 1..].len() == 3 && (1..=3).contains(&whole.len()) && !whole.starts_with('0');
    if thousands { Says::Either } else { Says::Mark(Mark::of(sign)) }
}
