//! Reads table sources into grids: CSV, TSV, workbooks, JSON and YAML.
//!
//! Data tables and `cairn import table` share these readers. Memory is proportional to the cells that have a
//! value, and reading stops at the limits of [`Grid`].

mod delimited;
mod encoding;
mod ods;
mod workbook;

use cairn_ruleset::data::{Grid, Layout, Problem, SOURCE_BYTES_MAX, TableSource};
use cairn_ruleset::import;

#[doc(inline)]
pub use cairn_ruleset::encoding::{Decoded, decode};
pub use delimited::delimited;
#[doc(hidden)]
pub use delimited::{SEPARATORS, WrittenCell, WrittenRow, written_rows};
pub use workbook::{is_workbook, workbook, workbook_and_skipped};

/// Parses a table source. The extension of `file` distinguishes JSON and YAML from delimited text. `sheet`
/// selects a sheet, and is required if a workbook has several visible sheets with values.
///
/// # Errors
/// If the source is malformed or over a limit, or the sheet does not exist.
pub fn parse(file: &str, bytes: &[u8], sheet: Option<&str>) -> Result<Grid, Problem> {
    parse_with(&TableSource::new(file, sheet), bytes)
}

/// As [`parse`], with a table's options.
///
/// # Errors
/// As [`parse`], and if the source does not have the declared encoding or records.
pub fn parse_with(source: &TableSource, bytes: &[u8]) -> Result<Grid, Problem> {
    let (file, sheet) = (source.from.as_str(), source.sheet.as_deref());
    if bytes.len() > SOURCE_BYTES_MAX {
        let message = format!("the file exceeds the limit of {SOURCE_BYTES_MAX} bytes (64 MiB)");
        return Err(Problem::error(file, message).help("split it into several tables"));
    }
    if is_workbook(bytes) {
        return only_sheet(file, workbook(file, bytes, sheet)?);
    }
    if bytes.starts_with(b"version https://git-lfs") {
        return Err(
            Problem::error(file, "the file is a Git LFS pointer").help("run `git lfs pull`")
        );
    }
    let extension = file.rsplit('.').next().unwrap_or("").to_ascii_lowercase();
    let is_records = match extension.as_str() {
        "json" | "jsonc" | "yaml" | "yml" => true,
        "csv" | "tsv" | "tab" | "txt" => false,
        "xlsx" | "xlsm" | "xlsb" | "xls" | "ods" => {
            return Err(workbook::unreadable(file, "unknown format"));
        }
        _ => {
            return Err(Problem::error(file, "the file's extension is not that of a table source")
                .help("use .csv, .tsv, .xlsx, .ods, .json or .yaml"));
        }
    };
    if sheet.is_some() {
        return Err(Problem::error(file, "the file is not a workbook, so it has no sheets")
            .help("remove `sheet`"));
    }
    if let Some(label) = source.encoding.as_deref().filter(|_| !is_records) {
        let (text, warning) = encoding::decode_declared(file, bytes, label)?;
        let mut grid = delimited::parse(source, &text, &|_| 0, false)?;
        warning.into_iter().for_each(|warning| grid.warn(warning));
        return Ok(grid);
    }
    match decode(bytes, None) {
        Some(text) if !is_records => delimited::parse(source, &text, &|_| 0, false),
        Some(text) if text.guessed().is_none() => import::records_with(source, &text.text),
        _ => {
            Err(Problem::error(file, "the file is not valid UTF-8 or UTF-16")
                .help("save it as UTF-8"))
        }
    }
}

fn only_sheet(file: &str, mut sheets: Vec<Grid>) -> Result<Grid, Problem> {
    if sheets.iter().any(|sheet| sheet.row_count() > 0) {
        sheets.retain(|sheet| sheet.row_count() > 0);
    } else {
        sheets.truncate(1);
    }
    if sheets.len() > 1 {
        let titles = sheets.iter().filter_map(|sheet| match sheet.layout() {
            Layout::Workbook(title) => Some(title.as_str()),
            _ => None,
        });
        let message =
            format!("the workbook has several sheets: {}", workbook::format_titles(titles));
        return Err(Problem::error(file, message).help("select one with `sheet = \"…\"`"));
    }
    sheets.pop().ok_or_else(|| Problem::error(file, "the workbook has no visible sheet"))
}

#[cfg(test)]
mod shape_tests;
#[cfg(test)]
mod tests;
