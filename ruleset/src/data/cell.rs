//! Parses a cell as its column's type. [`super`] documents the accepted formats.

use super::amount::{self, Mark, MarkHint};
use super::grid::{CellKind, Grid, GridCell, Layout, quoted};
use super::spec::{ColumnOptions, Rounding, TextFormat};
use super::suggestion::{did_you_mean, normalize, short_list};
use super::{instant, json, list};
use crate::content::{CellType, Datum, Kind};
use crate::ir::EnumDef;
use crate::schedule::Zone;
use crate::scope::is_hidden;
use crate::value::{self, Value};

/// The values that spreadsheets show for a failed formula.
pub(crate) const SPREADSHEET_ERRORS: [&str; 7] =
    ["#N/A", "#REF!", "#VALUE!", "#NAME?", "#DIV/0!", "#NUM!", "#NULL!"];
/// Errors of Google Sheets, and of newer or translated versions of Excel.
const OTHER_ERRORS: &str = "#ERROR! #SPILL! #CALC! #FIELD! #BLOCKED! #CONNECT! #BUSY! #UNKNOWN! #PYTHON! \
    #EXTERNAL! #TIMEOUT! #GETTING_DATA #NV #WERT! #BEZUG! #ZAHL! #VALEUR! #NOM? #NOMBRE! #N/D #VALOR! \
    #¡VALOR! #¡REF! #¡DIV/0! #¿NOMBRE? #Н/Д #ЗНАЧ! #ССЫЛКА! #ДЕЛ/0! #ИМЯ?";
/// Significant digits that a spreadsheet keeps of a number.
const SPREADSHEET_DIGITS_MAX: usize = 15;
/// From this power of ten, Excel exports only the first six digits of a number.
const SHORTENED_EXPONENT_MIN: u32 = 11;
/// The power of ten of the largest 64-bit id.
const ID_EXPONENT_MAX: u32 = 19;

const AS_TEXT_HELP: &str = "format the cell as text and enter the value again";

/// The reason why a cell does not fit its column.
#[derive(Debug)]
pub(crate) struct Mismatch {
    /// Begins with the quoted cell value.
    pub(crate) message: String,
    pub(crate) help: Option<String>,
}

impl Mismatch {
    pub(super) fn new(text: &str, predicate: impl std::fmt::Display) -> Mismatch {
        Mismatch { message: format!("{} {predicate}", quoted(text)), help: None }
    }

    pub(super) fn help(self, help: impl Into<String>) -> Mismatch {
        Mismatch { help: Some(help.into()), ..self }
    }
}

/// A doubt about a cell that parses.
pub(super) enum Suspicion {
    /// Correct tables almost never have such a cell, so it is an error.
    Misread(Mismatch),
    /// Correct tables have such cells too, so it is a warning.
    Unusual(Mismatch),
}

/// Parses the cells of one column.
#[derive(Clone, Copy)]
pub(crate) struct CellParser<'a> {
    grid: &'a Grid,
    ty: &'a CellType,
    /// The column's decimal mark, if it is known.
    mark: Option<Mark>,
    round: Option<Rounding>,
    zone: Option<Zone>,
    format: Option<TextFormat>,
}

impl<'a> CellParser<'a> {
    /// A parser for a column with these cells, which are read only to find a decimal mark.
    pub(crate) fn new(
        grid: &'a Grid,
        ty: &'a CellType,
        cells: impl Iterator<Item = GridCell<'a>>,
    ) -> CellParser<'a> {
        let (mut has_point, mut has_comma) = (false, false);
        if matches!(ty.kind, Kind::Int | Kind::Decimal) && !ty.is_list {
            for cell in cells.filter(|cell| cell.kind == CellKind::Text) {
                match amount::detect_mark(cell.text) {
                    MarkHint::Mark(Mark::Point) => has_point = true,
                    MarkHint::Mark(Mark::Comma) => has_comma = true,
                    MarkHint::Unknown | MarkHint::Ambiguous => {}
                }
            }
        }
        let prefers_point = matches!(grid.layout(), Layout::Delimited(',') | Layout::Records);
        let mark = match (has_point, has_comma) {
            (false, true) => Some(Mark::Comma),
            (true, true) => None,
            (_, false) => (has_point || prefers_point).then_some(Mark::Point),
        };
        CellParser { grid, ty, mark, round: None, zone: None, format: None }
    }

    /// Applies `round`, `time_zone` and `format`.
    pub(crate) fn with_options(self, options: &ColumnOptions) -> CellParser<'a> {
        let zone = options.time_zone.as_deref().and_then(Zone::named);
        CellParser { round: options.round, zone, format: options.format, ..self }
    }

    /// Describes a cell that parses, but is probably damaged or misread.
    pub(super) fn suspicion(&self, cell: GridCell<'_>) -> Option<Suspicion> {
        let (text, is_list) = (cell.text, self.ty.is_list);
        if !self.grid.is_sheet() || self.format == Some(TextFormat::Raw) {
            return None;
        }
        if is_list && self.grid.is_grouped(cell) {
            let predicate = "is one number, but the workbook shows it with separators, like a list";
            let help = "format the cell as text, and enter its items with `, ` between them; \
                        for one number, choose a format without separators";
            return Some(Suspicion::Misread(Mismatch::new(text, predicate).help(help)));
        }
        let is_quoted =
            self.format == Some(TextFormat::Json) && cell.kind == CellKind::Text && !is_list;
        let (is_misread, predicate, help) = if !matches!(self.ty.kind, Kind::Text | Kind::Symbol) {
            return None;
        } else if is_other_error(text) {
            (true, "looks like a spreadsheet error", "fix its formula")
        } else if let Some(exponent) = shortened_exponent(text) {
            let is_id = exponent <= ID_EXPONENT_MAX && !text.starts_with('-');
            (is_id, "may have lost digits in a spreadsheet's export", AS_TEXT_HELP)
        } else if is_list && let Some(inner) = text.strip_circumfix('(', ')') {
            // `(none)` and `(Old) Sword, Shield (new)` are split as intended.
            let is_tuple =
                inner.split(')').next().is_some_and(|first| first.contains(list::SEPARATORS));
            let predicate = "is in parentheses, which become part of its items";
            (is_tuple || inner.is_empty(), predicate, "use square brackets")
        } else if is_quoted && text.starts_with(['[', '{']) {
            (true, "looks like JSON, but a sheet's text becomes a JSON string", "remove `format`")
        } else {
            return None;
        };
        let help = format!("{help}, or declare `format = \"raw\"` if the text is intended");
        let mismatch = Mismatch::new(text, predicate).help(help);
        Some(if is_misread { Suspicion::Misread(mismatch) } else { Suspicion::Unusual(mismatch) })
    }

    pub(crate) fn parse(&self, cell: GridCell<'_>) -> Result<Datum, Mismatch> {
        self.check_intact(cell)?;
        let items: Result<Vec<Datum>, Mismatch> = match cell.kind {
            _ if !self.ty.is_list || cell.kind == CellKind::Map => {
                return self.parse_scalar(cell.kind, cell.text);
            }
            CellKind::List => {
                self.grid.items(cell).map(|item| self.parse_scalar(item.kind, item.text)).collect()
            }
            _ if !self.grid.is_sheet() => {
                return Err(Mismatch::new(cell.text, "is not a list").help("put it in brackets"));
            }
            CellKind::Text => {
                let kind = if self.round.is_some() { &Kind::Decimal } else { &self.ty.kind };
                let (items, has_commas) = list::split(cell.text, kind)?;
                let parser =
                    CellParser { mark: self.mark.or(has_commas.then_some(Mark::Point)), ..*self };
                items.into_iter().map(|item| parser.parse_scalar(CellKind::Text, item)).collect()
            }
            _ => self.parse_scalar(cell.kind, cell.text).map(|item| vec![item]),
        };
        items.map(Datum::List)
    }

    /// Rejects a cell that no longer holds the value that was entered.
    fn check_intact(&self, GridCell { kind, text, .. }: GridCell<'_>) -> Result<(), Mismatch> {
        let mismatch = |message: &str, help: &str| {
            Err(Mismatch { message: message.to_owned(), help: Some(help.to_owned()) })
        };
        let digits = || text.trim_start_matches(['-', '0', '.']).matches(char::is_numeric).count();
        let may_be_error = self.grid.is_sheet() && self.format != Some(TextFormat::Raw);
        let is_error =
            kind == CellKind::Error || (may_be_error && SPREADSHEET_ERRORS.contains(&text));
        match (kind, self.grid.guessed_encoding()) {
            _ if is_error => {
                Err(Mismatch::new(text, "is a spreadsheet error").help("fix its formula"))
            }
            (CellKind::Date, _) if self.zone.is_none() && self.format.is_none() => {
                let example = match self.ty.kind {
                    Kind::Instant => {
                        " as 2026-12-24T18:00:00Z, or declare the column's `time_zone`"
                    }
                    Kind::Duration => ", with units: 1h30m",
                    _ => "; spreadsheets turn `1-2` or `MAR1` into a date",
                };
                Err(Mismatch::new(text, "is a spreadsheet date or time")
                    .help(format!("{AS_TEXT_HELP}{example}")))
            }
            (CellKind::Formula, _) => mismatch(
                "the formula has no saved result",
                "open the workbook in a spreadsheet application and save it",
            ),
            (CellKind::Number, _) if self.grid.is_sheet() && digits() > SPREADSHEET_DIGITS_MAX => {
                let predicate = format!(
                    "has more than the {SPREADSHEET_DIGITS_MAX} digits that a spreadsheet keeps"
                );
                Err(Mismatch::new(text, predicate).help(AS_TEXT_HELP))
            }
            (_, Some(encoding)) if !text.is_ascii() => {
                let predicate =
                    format!("is the text in {encoding}, but the file's encoding is unknown");
                Err(Mismatch::new(text, predicate)
                    .help("save the file as UTF-8, or declare its `encoding`"))
            }
            _ => Ok(()),
        }
    }

    fn parse_scalar(&self, kind: CellKind, text: &str) -> Result<Datum, Mismatch> {
        let is_json = self.format == Some(TextFormat::Json) && !self.ty.is_list;
        let message = match kind {
            CellKind::List | CellKind::Map if is_json => None,
            CellKind::List => Some("the value is a list, but the column is not"),
            CellKind::Map => Some("the value is a map; declare a column for each of its fields"),
            CellKind::Nested => Some("an item is null, a list or a map"),
            _ => (text.is_empty() && self.ty.kind != Kind::Text).then_some("an item is empty"),
        };
        if let Some(message) = message {
            return Err(Mismatch { message: message.to_owned(), help: None });
        }
        let raw = match &self.ty.kind {
            Kind::Bool => boolean(text)?,
            Kind::Int | Kind::Decimal => self.number(kind, text)?,
            Kind::Duration => value::parse_duration(text).map_err(|_| {
                Mismatch::new(text, "is not a duration")
                    .help("write whole numbers with units, such as 90s, 1h30m or 250ms")
            })?,
            Kind::Instant => instant::parse(text, self.zone)
                .map_err(|(predicate, help)| Mismatch::new(text, predicate).help(help))?,
            Kind::Enum(of) => variant(of, text)?,
            _ => return self.text(kind, text),
        };
        if (self.ty.min..=self.ty.max).contains(&raw) {
            return Ok(Datum::Raw(raw));
        }
        let (min, max) =
            (format_raw(&self.ty.kind, self.ty.min), format_raw(&self.ty.kind, self.ty.max));
        Err(Mismatch::new(text, format!("is outside the range {min} to {max}"))
            .help("change the value, or widen the column's `range`"))
    }

    fn text(&self, kind: CellKind, text: &str) -> Result<Datum, Mismatch> {
        let is_whole = kind == CellKind::Number && !text.contains('.');
        if self.format.is_none() && kind != CellKind::Text && !(is_whole && self.grid.is_sheet()) {
            let ty = if kind == CellKind::Bool { "boolean" } else { "number" };
            let help = if self.grid.is_sheet() { AS_TEXT_HELP } else { "put it in quotes" };
            let help = format!("{help}, or declare the column with `format = \"raw\"`");
            return Err(Mismatch::new(text, format!("is a {ty}, not text")).help(help));
        }
        let converted = match (self.format, kind) {
            (Some(TextFormat::Json), CellKind::Text | CellKind::Date) => json::string(text),
            (Some(TextFormat::Json), CellKind::Number) => {
                json::number(text).ok_or_else(|| octal_error(text))?
            }
            _ => text.to_owned(),
        };
        let text = converted.as_str();
        if text.contains('\0') {
            return Err(Mismatch::new(text, "contains a NUL character").help("remove it"));
        }
        if self.ty.kind == Kind::Symbol && !value::is_id(text) {
            return Err(Mismatch::new(text, "is not a symbol")
                .help("a symbol has 1 to 128 bytes of visible text; otherwise use `type = text`"));
        }
        if self.ty.kind == Kind::Symbol {
            check_identifier(text)?;
        }
        Ok(Datum::Text(converted))
    }

    fn number(&self, kind: CellKind, text: &str) -> Result<i64, Mismatch> {
        let is_int = self.ty.kind == Kind::Int;
        let unsigned = text.trim_start_matches(['-', '+']).as_bytes();
        if kind == CellKind::Number && matches!(unsigned, [b'0', b'0'..=b'9', ..]) {
            return Err(octal_error(text));
        }
        if is_int && let Ok(number) = text.parse() {
            return Ok(number);
        }
        let mark = if kind == CellKind::Number { Mark::Point } else { self.mark_of(text)? };
        let predicate = if is_int { "is not a whole number" } else { "is not a number" };
        let amount = amount::parse(text, mark).or_else(|| self.round.and(amount::parse_tiny(text)));
        let amount = amount.filter(|amount| !(is_int && amount.is_percent));
        let amount = amount.ok_or_else(|| Mismatch::new(text, predicate))?;
        let exponent = text.split_once(['e', 'E']).and_then(|(_, power)| power.parse::<u32>().ok());
        if kind == CellKind::Text && exponent.is_some_and(|power| power >= SHORTENED_EXPONENT_MIN) {
            return Err(Mismatch::new(text, "may have lost digits in a spreadsheet's export")
                .help("write all its digits"));
        }
        let exact =
            if amount.is_percent { amount.exact.percent_to_fraction() } else { amount.exact };
        let scale = if is_int { 0 } else { 6 };
        let exact = self.round.map_or(exact, |mode| exact.round(scale, mode));
        if exact.scale() > scale {
            return Err(match is_int {
                true => Mismatch::new(text, predicate)
                    .help("use `type = decimal`, or declare `round = \"nearest\"`"),
                false => Mismatch::new(text, format!("has {} decimals, limit 6", exact.scale()))
                    .help("round it in the source, or declare `round = \"nearest\"`"),
            });
        }
        let raw = exact.units(scale).and_then(|units| i64::try_from(units).ok());
        raw.ok_or_else(|| Mismatch::new(text, "is too large for the column's type"))
    }

    /// The decimal mark of a number that is written as text.
    fn mark_of(&self, text: &str) -> Result<Mark, Mismatch> {
        let own = if text.contains(',') { Mark::Comma } else { Mark::Point };
        let has_decimals = self.ty.kind == Kind::Decimal || self.round.is_some();
        match amount::detect_mark(text) {
            MarkHint::Unknown => Ok(Mark::Point),
            MarkHint::Mark(mark) => Ok(mark),
            MarkHint::Ambiguous if has_decimals && self.mark == Some(own) => Ok(own),
            MarkHint::Ambiguous if amount::parse(text, own).is_none() => Ok(own),
            MarkHint::Ambiguous => {
                let whole = text.replace([',', '.'], "");
                let help = match self.ty.kind {
                    Kind::Int => format!("write `{whole}` if that is the number"),
                    _ => format!("write `{whole}`, or add a fourth decimal such as a final 0"),
                };
                Err(Mismatch::new(
                    text,
                    "is ambiguous: its mark may separate thousands or decimals",
                )
                .help(help))
            }
        }
    }
}

/// Rejects a key or a symbol that looks like other text, since games look it up by its bytes.
pub(crate) fn check_identifier(text: &str) -> Result<(), Mismatch> {
    let is_invisible = |c: char| is_hidden(c) || (c.is_whitespace() && c != ' ');
    let is_decomposed = |(letter, mark): (char, char)| {
        matches!((letter, mark), ('A'..='z', '\u{300}'..='\u{36f}') | (_, '\u{3099}' | '\u{309a}'))
    };
    let predicate = if text.trim() != text || text.contains(is_invisible) {
        "has an invisible character, or a space at one end"
    } else if !text.is_ascii() && text.chars().zip(text.chars().skip(1)).any(is_decomposed) {
        "has an accent as a separate character, as in file names of macOS"
    } else {
        return Ok(());
    };
    Err(Mismatch::new(text, predicate)
        .help("type it again; games would not find it under the name that it shows"))
}

fn boolean(text: &str) -> Result<i64, Mismatch> {
    let is_any = |words: [&str; 3]| words.iter().any(|word| word.eq_ignore_ascii_case(text));
    match (is_any(["true", "yes", "1"]), is_any(["false", "no", "0"])) {
        (false, false) => {
            Err(Mismatch::new(text, "is not a bool").help("write true, false, yes, no, 1 or 0"))
        }
        (is_true, _) => Ok(is_true.into()),
    }
}

/// Whether the text is one of [`OTHER_ERRORS`], or an error code of LibreOffice such as `Err:502`.
pub(super) fn is_other_error(text: &str) -> bool {
    (text.starts_with('#') && OTHER_ERRORS.split(' ').any(|error| error == text))
        || text.strip_prefix("Err:").is_some_and(|code| matches!(code.parse::<u16>(), Ok(500..600)))
}

/// Returns the exponent of a long number as spreadsheets export it: `7.65612E+16`.
fn shortened_exponent(text: &str) -> Option<u32> {
    let (digits, power) = text.trim_start_matches('-').split_once(['E', 'e'])?;
    let is_number = matches!(digits.as_bytes(), [b'1'..=b'9'] | [b'1'..=b'9', b'.' | b',', ..])
        && digits.bytes().skip(2).all(|byte| byte.is_ascii_digit());
    let power = power.strip_prefix('+')?.parse().ok()?;
    (is_number && power >= SHORTENED_EXPONENT_MIN).then_some(power)
}

fn octal_error(text: &str) -> Mismatch {
    Mismatch::new(text, "is octal in YAML 1.1 and decimal in YAML 1.2")
        .help("remove the leading zeros")
}

fn variant(of: &EnumDef, text: &str) -> Result<i64, Mismatch> {
    if let Some(index) = of.values.iter().position(|name| name == text) {
        return Ok(index as i64);
    }
    // Other punctuation may carry meaning: `rare+` is not `rare`.
    let is_plain = text.starts_with(char::is_alphanumeric)
        && text.ends_with(char::is_alphanumeric)
        && text.chars().all(|c| c.is_alphanumeric() || matches!(c, ' ' | '_' | '-'));
    let own = normalize(text);
    let mut alike = (0..).zip(&of.values).filter(|(_, name)| is_plain && normalize(name) == own);
    if let (Some((index, _)), None) = (alike.next(), alike.next()) {
        return Ok(index);
    }
    let names = || of.values.iter().map(String::as_str);
    let help = did_you_mean(text, names())
        .unwrap_or_else(|| format!("its values are {}", short_list(names().map(quoted))));
    Err(Mismatch::new(text, format!("is not a value of the enum `{}`", of.name)).help(help))
}

/// Formats a raw value in rule language syntax.
pub(super) fn format_raw(kind: &Kind, raw: i64) -> String {
    match kind {
        Kind::Decimal => Value::Decimal(raw).to_string(),
        Kind::Duration => Value::Duration(raw).to_string(),
        Kind::Instant => Value::Instant(raw).to_string(),
        Kind::Enum(of) => of.values.get(raw as usize).cloned().unwrap_or_default(),
        _ => raw.to_string(),
    }
}
