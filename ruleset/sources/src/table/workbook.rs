//! Reads the sheets of a workbook, cell by cell.

use std::fmt::Display;
use std::io::{Cursor, Read as _};

use cairn_ruleset::data::{CellKind, Grid, Layout, Problem};
use cairn_ruleset::scope::quote;
use calamine::{
    Data, ExcelDateTime, NumberFormat, Reader, SheetType, SheetVisible, Xls, XlsOptions, Xlsb, Xlsx,
};
use zip::ZipArchive;

use super::ods;

/// Maximum total size of a workbook's unpacked parts, and of its cells in memory.
const UNPACKED_BYTES_MAX: usize = 256 << 20;
/// Maximum number of cells in an `.xls` file, including empty ones, which its reader also stores.
const XLS_CELLS_MAX: usize = 4_000_000;

const ZIP_MAGIC: &[u8] = b"PK\x03\x04";
/// The start of a file of Excel before 2007, or of an encrypted workbook.
const XLS_MAGIC: &[u8] = &[0xd0, 0xcf, 0x11, 0xe0];

/// Whether the bytes start like a workbook.
#[must_use]
pub fn is_workbook(bytes: &[u8]) -> bool {
    bytes.starts_with(ZIP_MAGIC) || bytes.starts_with(XLS_MAGIC)
}

/// Reads the sheet with this title, or all visible sheets for `None`. Supports XLSX, ODS, XLSB and XLS.
///
/// # Errors
/// If the workbook is damaged or over a limit, or has no such sheet.
pub fn workbook(file: &str, bytes: &[u8], title: Option<&str>) -> Result<Vec<Grid>, Problem> {
    workbook_and_skipped(file, bytes, title).map(|(grids, _)| grids)
}

/// As [`workbook`], and also the titles of the sheets that were not read.
///
/// # Errors
/// As [`workbook`].
pub fn workbook_and_skipped(
    file: &str,
    bytes: &[u8],
    title: Option<&str>,
) -> Result<(Vec<Grid>, Vec<String>), Problem> {
    let mut sheets =
        Sheets { file, selected: title, skipped: Vec::new(), grids: Vec::new(), size_bytes: 0 };
    if bytes.starts_with(XLS_MAGIC) {
        xls(bytes, &mut sheets)?;
    } else {
        let mut archive =
            ZipArchive::new(Cursor::new(bytes)).map_err(|error| unreadable(file, error))?;
        if unpacks_to_more_than(&mut archive, UNPACKED_BYTES_MAX as u64) {
            return Err(too_large(file));
        }
        if archive.index_for_name("xl/workbook.bin").is_some() {
            xlsb(bytes, &mut sheets)?;
        } else if let Ok(content) = archive.by_name("content.xml") {
            ods::read(content, &mut sheets)?;
        } else {
            xlsx(bytes, &mut sheets)?;
        }
    }
    match title {
        Some(title) if sheets.grids.is_empty() => {
            let message = format!("the workbook has no sheet {}", quote(title));
            Err(Problem::error(file, message).help(format!(
                "its sheets are {}",
                format_titles(sheets.skipped.iter().map(String::as_str))
            )))
        }
        _ => Ok((sheets.grids, sheets.skipped)),
    }
}

/// Collects the selected sheets.
pub(super) struct Sheets<'a> {
    pub(super) file: &'a str,
    selected: Option<&'a str>,
    skipped: Vec<String>,
    grids: Vec<Grid>,
    size_bytes: usize,
}

impl Sheets<'_> {
    /// Returns an empty grid for the sheet, or `None` if it is not selected.
    pub(super) fn start(&mut self, title: &str, is_visible: bool) -> Result<Option<Grid>, Problem> {
        self.count(size_of::<Grid>() + title.len())?;
        let is_selected = self.selected.map_or(is_visible, |selected| selected == title);
        if !is_selected {
            self.skipped.push(title.to_owned());
        }
        Ok(is_selected.then(|| Grid::new(self.file, Layout::Workbook(title.to_owned()))))
    }

    pub(super) fn add(&mut self, grid: Grid) -> Result<(), Problem> {
        self.count(grid.size_bytes())?;
        self.grids.push(grid);
        Ok(())
    }

    fn count(&mut self, bytes: usize) -> Result<(), Problem> {
        self.size_bytes += bytes;
        if self.size_bytes > UNPACKED_BYTES_MAX { Err(too_large(self.file)) } else { Ok(()) }
    }

    /// Calls `read` for each selected worksheet of a workbook that calamine has opened.
    fn read_each(
        &mut self,
        all: Vec<calamine::Sheet>,
        mut read: impl FnMut(&str, &mut Filler) -> Result<(), Problem>,
    ) -> Result<(), Problem> {
        for sheet in all.iter().filter(|sheet| sheet.typ == SheetType::WorkSheet) {
            if let Some(grid) = self.start(&sheet.name, sheet.visible == SheetVisible::Visible)? {
                let mut filler = Filler { grid, row: None };
                read(&sheet.name, &mut filler)?;
                self.add(filler.grid)?;
            }
        }
        Ok(())
    }
}

/// Adds calamine's cells to a grid.
struct Filler {
    grid: Grid,
    row: Option<u32>,
}

impl Filler {
    fn push(
        &mut self,
        (row, column): (u32, u32),
        value: Data,
        has_formula: bool,
    ) -> Result<(), Problem> {
        let (kind, text) = match value {
            Data::Empty if has_formula => (CellKind::Formula, "=".to_owned()),
            Data::Empty => return Ok(()),
            Data::String(text) => (CellKind::Text, text),
            Data::Int(value) => (CellKind::Number, value.to_string()),
            Data::Float(value) => (CellKind::Number, format_number(value)),
            Data::Bool(value) => (CellKind::Bool, value.to_string()),
            Data::DateTime(date) if date.is_datetime() && (1.0..3e6).contains(&date.as_f64()) => {
                (CellKind::Date, format_date(date))
            }
            Data::DateTime(time) => (CellKind::Date, format_time(time.as_f64())),
            Data::DateTimeIso(text) | Data::DurationIso(text) => (CellKind::Date, text),
            Data::Error(error) => (CellKind::Error, error.to_string()),
        };
        if self.row.replace(row) != Some(row) {
            self.grid.start_row(row.saturating_add(1), row.saturating_add(1));
        }
        self.grid.push(column as usize, kind, &text)
    }
}

fn xlsx(bytes: &[u8], sheets: &mut Sheets<'_>) -> Result<(), Problem> {
    let file = sheets.file;
    let damaged = |error| unreadable(file, error);
    let mut book = Xlsx::new(Cursor::new(bytes)).map_err(damaged)?;
    sheets.read_each(book.sheets_metadata().to_vec(), |title, filler| {
        let mut cells = book.worksheet_cells_reader(title).map_err(damaged)?;
        while let Some(cell) = cells.next_cell_with_formula_metadata().map_err(damaged)? {
            filler.push(cell.pos, cell.value.into(), cell.formula.is_some())?;
        }
        // calamine returns either formulas or styles, so the styles take a second pass.
        let formats = cells.styles().iter().map(|style| style.number_format.as_ref());
        let is_grouped = Vec::from_iter(formats.map(|format| format.is_some_and(may_be_list)));
        drop(cells);
        if is_grouped.contains(&true) {
            let mut cells = book.worksheet_cells_reader(title).map_err(damaged)?;
            while let Ok(Some((row, column, style))) = cells.next_style_id() {
                if is_grouped.get(style) == Some(&true) {
                    filler.grid.mark_grouped(row.saturating_add(1), column);
                }
            }
        }
        Ok(())
    })
}

/// Whether typing a list such as `101,102` can result in this format. The built-in currencies, 5 to 8, cannot.
fn may_be_list(format: &NumberFormat) -> bool {
    format.format_code.contains("#,#") && !matches!(format.format_id, Some(5..=8))
}

fn xlsb(bytes: &[u8], sheets: &mut Sheets<'_>) -> Result<(), Problem> {
    let file = sheets.file;
    let damaged = |error| unreadable(file, error);
    let mut book = Xlsb::new(Cursor::new(bytes)).map_err(damaged)?;
    sheets.read_each(book.sheets_metadata().to_vec(), |title, filler| {
        let mut cells = book.worksheet_cells_reader(title).map_err(damaged)?;
        while let Some(cell) = cells.next_cell().map_err(damaged)? {
            filler.push(cell.get_position(), cell.get_value().clone().into(), false)?;
        }
        Ok(())
    })
}

fn xls(bytes: &[u8], sheets: &mut Sheets<'_>) -> Result<(), Problem> {
    let file = sheets.file;
    let damaged = |error| unreadable(file, error);
    let mut options = XlsOptions::default();
    options.max_cells = XLS_CELLS_MAX;
    let mut book = Xls::new_with_options(Cursor::new(bytes), options).map_err(damaged)?;
    sheets.read_each(book.sheets_metadata().to_vec(), |title, filler| {
        let range = book.worksheet_range(title).map_err(damaged)?;
        let (top, left) = range.start().unwrap_or_default();
        range.used_cells().try_for_each(|(row, column, value)| {
            filler.push((top + row as u32, left + column as u32), value.clone(), false)
        })
    })
}

/// A date in ISO 8601, with its time unless that is midnight.
fn format_date(date: ExcelDateTime) -> String {
    let (year, month, day, hour, minute, second, ms) = date.to_ymd_hms_milli();
    let text = format!("{year}-{month:02}-{day:02}T{hour:02}:{minute:02}:{second:02}.{ms:03}");
    text.trim_end_matches(".000").trim_end_matches("T00:00:00").to_owned()
}

/// A time of day or a duration as a spreadsheet shows it: 0.75 days are `18:00:00`.
fn format_time(days: f64) -> String {
    let sign = if days < 0.0 { "-" } else { "" };
    let total_ms = (days.abs() * 86_400_000.0).round() as u64;
    let (seconds, ms) = (total_ms / 1_000, total_ms % 1_000);
    let (hour, minute, second) = (seconds / 3_600, seconds / 60 % 60, seconds % 60);
    format!("{sign}{hour:02}:{minute:02}:{second:02}.{ms:03}").trim_end_matches(".000").to_owned()
}

/// A number as a spreadsheet shows it. Calculations leave noise after the 15th digit: 0.1 + 0.2 shows as 0.3.
pub(super) fn format_number(value: f64) -> String {
    let shortest = value.to_string();
    match shortest.split_once('.') {
        Some((_, decimals)) if decimals.len() > 6 => {
            format!("{value:.14e}").parse().unwrap_or(value).to_string()
        }
        _ => shortest,
    }
}

/// Unpacks the parts to count their bytes, since an archive can understate them. A damaged part is left to its
/// reader to report.
fn unpacks_to_more_than(archive: &mut ZipArchive<Cursor<&[u8]>>, mut left: u64) -> bool {
    (0..archive.len()).any(|index| {
        let Ok(part) = archive.by_index(index) else { return false };
        if part.size() > left {
            return true;
        }
        let mut part = part.take(left + 1);
        let _ = std::io::copy(&mut part, &mut std::io::sink());
        left = part.limit().saturating_sub(1);
        part.limit() == 0
    })
}

fn too_large(file: &str) -> Problem {
    let message =
        format!("the workbook exceeds the limit of {UNPACKED_BYTES_MAX} bytes (256 MiB) unpacked");
    Problem::error(file, message).help("save the sheet as CSV")
}

pub(super) fn unreadable(file: &str, reason: impl Display) -> Problem {
    Problem::error(file, format!("the file is not a readable workbook: {reason}"))
        .help("save it as .xlsx, .ods or .csv, without a password")
}

/// The first few titles, separated by commas.
pub(super) fn format_titles<'a>(titles: impl Iterator<Item = &'a str>) -> String {
    titles.take(20).map(quote).collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dates_keep_their_time_in_both_date_systems() {
        for (serial, is_1904, expected) in [
            (46_082.75, false, "2026-03-01T18:00:00"),
            (44_620.333_333_333_3, true, "2026-03-01T08:00:00"),
            (46_081.999_999_999_9, false, "2026-03-01"),
        ] {
            let date = ExcelDateTime::new(serial, calamine::ExcelDateTimeType::DateTime, is_1904);
            assert_eq!(format_date(date), expected);
        }
    }
}
