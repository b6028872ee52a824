//! Infers the type of a column.

use std::collections::BTreeSet;

use crate::content::{CellType, Datum, Kind};
use crate::data::cell::{CellParser, Mismatch, SPREADSHEET_ERRORS, check_identifier};
use crate::data::grid::quoted;
use crate::data::instant::local_time;
use crate::data::{CellKind, ColumnOptions, Grid, GridCell, GridRow, Layout, TextFormat, outliers};

const LOCAL_DATES: &str =
    "is text because its dates have no offset; an `instant` column needs a `time_zone`";

/// A proposed column.
pub(super) struct Column<'a> {
    pub(super) name: String,
    pub(super) heading: Option<&'a str>,
    pub(super) ty: CellType,
    pub(super) options: ColumnOptions,
    pub(super) is_optional: bool,
    pub(super) is_map_key: bool,
    /// Whether every row has a value that is valid as a key.
    pub(super) can_be_key: bool,
    /// The cells of each file.
    pub(super) files: Vec<(&'a Grid, Vec<GridCell<'a>>)>,
}

impl<'a> Column<'a> {
    pub(super) fn new(heading: Option<&'a str>, position: Option<usize>) -> Column<'a> {
        Column {
            name: String::new(),
            heading,
            ty: CellType::new(Kind::Text),
            options: ColumnOptions { position, ..ColumnOptions::default() },
            is_optional: false,
            is_map_key: false,
            can_be_key: false,
            files: Vec::new(),
        }
    }

    pub(super) fn cells(&self) -> impl Iterator<Item = GridCell<'a>> {
        self.files.iter().flat_map(|(_, cells)| cells.iter().copied())
    }

    /// Parses the cells as the current type.
    pub(super) fn values(&self) -> impl Iterator<Item = Result<Datum, String>> {
        self.files.iter().flat_map(move |(grid, cells)| {
            let parser =
                CellParser::new(grid, &self.ty, cells.iter().copied()).with_options(&self.options);
            cells.iter().map(move |cell| {
                parser
                    .parse(*cell)
                    .map_err(|Mismatch { message, .. }| locate(grid, *cell, &message))
            })
        })
    }

    /// Spells the value in `row`, the first of the first file, as games get it.
    pub(super) fn first_value(&self, grid: &Grid, row: &GridRow<'_>) -> String {
        let cells = self.files.first().filter(|(own, _)| std::ptr::eq(*own, grid));
        let cell = cells.and_then(|(_, cells)| cells.first());
        let value =
            cell.and_then(|cell| row.cell(cell.column)).and_then(|_| self.values().next()?.ok());
        spell(&value.unwrap_or(Datum::Empty), &self.ty.kind)
    }

    /// Whether the name's last word is one of the space-separated `words`.
    pub(super) fn ends_in(&self, words: &str) -> bool {
        words.split(' ').any(|word| self.name.rsplit('_').next() == Some(word))
    }

    /// The cells and list items that have a value of their own.
    fn scalars(&self) -> impl Iterator<Item = (&'a Grid, GridCell<'a>)> {
        self.files.iter().flat_map(|(grid, cells)| {
            let grid: &'a Grid = grid;
            let all =
                cells.iter().flat_map(move |cell| std::iter::once(*cell).chain(grid.items(*cell)));
            all.filter(|cell| cell.kind != CellKind::List).map(move |cell| (grid, cell))
        })
    }

    /// Sets the narrowest type that fits all cells, and returns a remark for the author. With `is_cautious`,
    /// a type must also keep their meaning, and any value can become text.
    ///
    /// # Errors
    /// Describes a cell that fits no type.
    pub(super) fn infer(&mut self, is_cautious: bool) -> Result<Option<String>, String> {
        let remark = match self.narrow(is_cautious) {
            Err(reason) if is_cautious => Some(self.fall_back(&reason)?),
            outcome => outcome?,
        };
        let is_key = |cell: GridCell<'_>| check_identifier(cell.text).is_ok();
        self.can_be_key = !self.is_optional
            && !self.ty.is_list
            && self.options.format != Some(TextFormat::Json)
            && (self.ty.kind == Kind::Int
                || (self.ty.kind == Kind::Text && self.cells().all(is_key)));
        Ok(remark)
    }

    fn narrow(&mut self, is_cautious: bool) -> Result<Option<String>, String> {
        let is_list = self.cells().any(|cell| cell.kind == CellKind::List);
        // `007` is a code, and a column of 0 and 1 is more often a count than a flag.
        let has_code = self.scalars().any(|(_, cell)| {
            cell.kind == CellKind::Text && matches!(cell.text.as_bytes(), [b'0', b'0'..=b'9', ..])
        });
        let has_digit = self.scalars().any(|(_, cell)| matches!(cell.text, "0" | "1"));
        let (mut outlier, mut last_error) = (None, String::new());
        for kind in
            [Kind::Bool, Kind::Int, Kind::Decimal, Kind::Duration, Kind::Instant, Kind::Text]
        {
            let (is_numeric, is_text) =
                (matches!(kind, Kind::Int | Kind::Decimal), kind == Kind::Text);
            let is_unlikely = (!is_text && self.scalars().next().is_none())
                || (kind == Kind::Bool && has_digit)
                || (is_numeric && has_code)
                || (is_cautious && self.is_map_key && !is_text && kind != Kind::Int);
            if is_unlikely {
                continue;
            }
            self.ty = if is_list { CellType::new(kind).list() } else { CellType::new(kind) };
            if let Some(error) = self.values().find_map(Result::err) {
                let fitting = || self.values().take(100).flatten().count();
                let has_only_numbers = || self.cells().all(|cell| cell.text.parse::<f64>().is_ok());
                if is_numeric
                    && (2 * fitting() >= self.cells().take(100).count() || has_only_numbers())
                {
                    outlier = Some(error.clone());
                }
                last_error = error;
            } else if is_text {
                let remark = outlier.map(|reason| format!("is text because {reason}"));
                let is_local = |cell: GridCell<'_>| is_cautious && local_time(cell.text).is_some();
                return Ok(
                    remark.or_else(|| self.cells().any(is_local).then(|| LOCAL_DATES.to_owned()))
                );
            } else if !is_cautious {
                outlier = self.outlier();
                if outlier.is_none() {
                    return Ok(None);
                }
            } else if let Some(doubt) = self.doubt() {
                outlier = Some(doubt);
            } else {
                let example = self.scalars().find(|(_, cell)| is_respelled(*cell));
                return Ok(
                    example.map(|(_, cell)| format!("reads {} as {}", quoted(cell.text), self.ty))
                );
            }
        }
        Err(outlier.unwrap_or(last_error))
    }

    /// Describes a number that the compiler would reject as misread.
    fn outlier(&self) -> Option<String> {
        let (grid, _) = self.files.first()?;
        let numbers = self.cells().zip(self.values()).filter_map(|(cell, value)| match value {
            Ok(Datum::Raw(raw)) => Some((0, cell, raw)),
            _ => None,
        });
        outliers::find(grid, &self.ty.kind, numbers).next().map(|(_, one)| one.message)
    }

    /// Describes a cell that has the current type, but may mean something else.
    fn doubt(&self) -> Option<String> {
        let unless_any = |is_clear: fn(&Grid, GridCell<'_>) -> bool| {
            self.scalars()
                .next()
                .filter(|_| !self.scalars().any(|(grid, cell)| is_clear(grid, cell)))
        };
        let is_quoted_bool = |(grid, cell): (&Grid, GridCell<'_>)| {
            !grid.is_sheet() && cell.kind == CellKind::Text && !is_respelled(cell)
        };
        let (grid, cell) = match self.ty.kind {
            Kind::Bool if self.scalars().any(is_quoted_bool) => {
                self.scalars().find(|one| is_quoted_bool(*one))
            }
            // `no` is also Norwegian.
            Kind::Bool => unless_any(|grid, cell| {
                cell.kind == CellKind::Bool
                    || (grid.is_sheet() && !cell.text.eq_ignore_ascii_case("no"))
            }),
            // `30m` is also a distance, `2h` a two-handed weapon, and `3d` a kind of graphics.
            Kind::Duration => unless_any(|_, cell| {
                cell.text.ends_with('s') || cell.text.matches(char::is_alphabetic).count() > 1
            }),
            Kind::Decimal if self.ends_in("version ver patch build") => self.scalars().next(),
            Kind::Decimal if self.has_versions() => {
                self.scalars().find(|(_, cell)| cell.text.ends_with('0'))
            }
            Kind::Int | Kind::Decimal => self.scalars().find(|(grid, cell)| {
                let is_quoted = !grid.is_sheet() && !self.is_map_key;
                cell.kind == CellKind::Text && (is_quoted || !self.is_clear_number(grid, cell.text))
            }),
            _ => None,
        }?;
        let doubt = format!("{} may not be meant as {}", quoted(cell.text), self.ty);
        Some(locate(grid, cell, &doubt))
    }

    /// Whether the cells count like the versions `1.9` and `1.10`. Prices have one number of decimals.
    fn has_versions(&self) -> bool {
        let parts = || self.scalars().filter_map(|(_, cell)| cell.text.split_once('.'));
        let short: BTreeSet<&str> = parts()
            .filter(|(whole, rest)| *whole != "0" && rest.len() == 1)
            .map(|one| one.0)
            .collect();
        parts().any(|(whole, rest)| {
            matches!(rest.as_bytes(), [b'1'..=b'3', b'0']) && short.contains(whole)
        })
    }

    /// Rejects what may be a list (`101,102`), an address, a thousand (`1.500`) or a code (`1e3`, `+44`).
    fn is_clear_number(&self, grid: &Grid, text: &str) -> bool {
        // Semicolons show a locale that writes `1 500` and `0,5`.
        let is_localised = *grid.layout() == Layout::Delimited(';');
        let number = text.trim_start_matches('-').trim_end_matches(['%', ' ']);
        let is_digits =
            |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
        let Some((whole, rest)) = number.split_once(['.', ',', ' ']) else {
            return is_digits(number) && (!number.starts_with('0') || !text.starts_with('-'));
        };
        let is_clear = match number.as_bytes()[whole.len()] {
            b' ' => is_localised && whole.len() < 3,
            b',' if !is_localised || whole.len() > 2 => false,
            _ => {
                self.ty.kind == Kind::Decimal
                    && (rest.len() != 3 || !rest.ends_with('0') || whole == "0")
            }
        };
        is_clear && is_digits(whole) && is_digits(rest)
    }

    /// Keeps the values as text, after no type fitted for `reason`.
    fn fall_back(&mut self, reason: &str) -> Result<String, String> {
        let is_error = |(grid, cell): &(&Grid, GridCell<'_>)| {
            cell.kind == CellKind::Error
                || (grid.is_sheet() && SPREADSHEET_ERRORS.contains(&cell.text))
        };
        let has = |kind| self.cells().any(|cell| cell.kind == kind);
        let (format, remark) = if has(CellKind::List) || has(CellKind::Map) {
            (TextFormat::Json, "is JSON text because its values are nested or mixed".to_owned())
        } else if let Some((grid, cell)) = self.scalars().find(is_error) {
            // As raw text, it would pass `check`.
            return Err(locate(
                grid,
                cell,
                &format!("{} is a spreadsheet error", quoted(cell.text)),
            ));
        } else if has(CellKind::Date) {
            (TextFormat::Raw, LOCAL_DATES.to_owned())
        } else {
            (TextFormat::Raw, format!("is text because {reason}"))
        };
        (self.ty, self.options.format) = (CellType::new(Kind::Text), Some(format));
        self.values().find_map(Result::err).map_or(Ok(remark), Err)
    }
}

fn spell(value: &Datum, kind: &Kind) -> String {
    match (value, kind) {
        (Datum::Text(text), _) => format!("{text:?}"),
        (Datum::List(items), _) => {
            format!("[{}]", Vec::from_iter(items.iter().map(|item| spell(item, kind))).join(", "))
        }
        (Datum::Raw(raw), Kind::Bool) => (*raw != 0).to_string(),
        (Datum::Raw(raw), Kind::Decimal) => (*raw as f64 / 1e6).to_string(),
        (Datum::Raw(raw), Kind::Duration | Kind::Instant) => format!("{raw} ms"),
        (Datum::Raw(raw), _) => raw.to_string(),
        _ => "null".to_owned(),
    }
}

/// Whether games see another spelling than the source has, as for `yes`, `30 %` or `90s`.
fn is_respelled(cell: GridCell<'_>) -> bool {
    cell.kind == CellKind::Text
        && !cell.text.bytes().all(|byte| byte.is_ascii_digit() || b"-.".contains(&byte))
        && !["true", "false"].iter().any(|word| word.eq_ignore_ascii_case(cell.text))
}

fn locate(grid: &Grid, cell: GridCell<'_>, message: &str) -> String {
    let unit = if matches!(grid.layout(), Layout::Workbook(_)) { "row" } else { "line" };
    format!("in {unit} {}, {message}", cell.line)
}
