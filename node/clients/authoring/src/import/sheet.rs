//! Reads the sheets that `cairn import table` converts, with the readers of data tables.

use std::fs::File;
use std::io::Read as _;
use std::path::Path;

use cairn_ruleset::data::{CellKind, Grid, GridRow, Layout, Problem};
use cairn_ruleset::import::sheet::{Cell, Kind, Reading, Row, Sheet, Tables, score};
use cairn_sources::table;
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;
use encoding_rs::Encoding;

const FILE_BYTES_MAX: u64 = 16 << 20;
/// Maximum number of cells per file, including empty cells before the last cell of each row.
const CELL_COUNT_MAX: usize = 4_000_000;

/// A sheet and its title, which is empty for a text file.
pub(super) type TitledSheet = (String, Sheet);

/// Reads the sheet `title`, or all visible sheets. The [`Tables`] have only the skipped content so far. The
/// expected columns in `reading` are used to detect the separator.
///
/// # Errors
/// Exit code 2 for an unreadable file, 3 for a corrupt file or one that is not a spreadsheet.
pub(super) fn read(
    path: &Path,
    title: Option<&str>,
    encoding: Option<&'static Encoding>,
    reading: &Reading,
) -> Result<(Vec<TitledSheet>, Tables), Failure> {
    let unreadable = |error: std::io::Error| {
        Failure::usage(format!("cannot read {}: {error}", path.display())).hint("check the path")
    };
    let mut bytes = Vec::new();
    let file = File::open(path).map_err(unreadable)?;
    file.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes).map_err(unreadable)?;
    if bytes.len() as u64 > FILE_BYTES_MAX {
        let message = format!("{}: more than {FILE_BYTES_MAX} bytes", path.display());
        return Err(Failure::usage(message).hint("save only the loot sheet, as CSV"));
    }
    let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
    let invalid = |problem: Problem| {
        let failure =
            Failure::new(Exit::Findings, format!("{}: {}", path.display(), problem.message));
        failure.hint(problem.help.unwrap_or_else(|| "save only the loot sheet, as CSV".to_owned()))
    };
    let mut omitted = Tables::default();
    let grids = if table::is_workbook(&bytes) {
        let (grids, skipped) =
            table::workbook_and_skipped(&name, &bytes, title).map_err(invalid)?;
        omitted.left_out.extend(
            skipped
                .iter()
                .filter(|_| title.is_none())
                .map(|hidden| format!("{name}: the hidden sheet {hidden:?}; --sheet reads it")),
        );
        grids
    } else if title.is_some() {
        return Err(Failure::usage(format!("{name} is not a workbook")).hint("omit --sheet"));
    } else {
        let encoding = encoding.map(Encoding::name);
        let text = table::decode(&bytes, encoding).ok_or_else(|| {
            let encoding = encoding.unwrap_or("the encoding of its byte order mark");
            Failure::usage(format!("{} is not in {encoding}", path.display()))
                .hint("omit --encoding, or save the file as UTF-8")
        })?;
        let known_columns = |grid: &Grid| score(&sheet(grid, &name), reading);
        vec![table::delimited(&name, &text, &known_columns, true).map_err(invalid)?]
    };
    check_size(path, &grids)?;
    let titled = |grid: &Grid| match grid.layout() {
        Layout::Workbook(title) if grids.len() > 1 => {
            (title.clone(), sheet(grid, &format!("{name} {title}")))
        }
        Layout::Workbook(title) => (title.clone(), sheet(grid, &name)),
        _ => (String::new(), sheet(grid, &name)),
    };
    let sheets: Vec<TitledSheet> = grids.iter().map(titled).collect();
    for (grid, (_, sheet)) in grids.iter().zip(&sheets) {
        let row = grid.rows().find(|row| row.cells().any(|cell| cell.kind == CellKind::Formula));
        if let Some(GridRow { number, .. }) = row {
            let has_loot = score(sheet, reading) > 0;
            omitted.changes_odds |= has_loot;
            omitted.left_out.push(format!(
                "{}: formulas without a saved result, first in row {number} (effect: {})",
                sheet.name,
                if has_loot { "odds" } else { "nothing" }
            ));
        }
    }
    Ok((sheets, omitted))
}

/// Limits the memory of the sheets, which also store empty cells.
fn check_size(path: &Path, grids: &[Grid]) -> Result<(), Failure> {
    let width = |row: GridRow<'_>| row.cells().map(|cell| cell.column + 1).max().unwrap_or(0);
    let count: usize = grids.iter().flat_map(Grid::rows).map(width).sum();
    if count <= CELL_COUNT_MAX {
        return Ok(());
    }
    let message =
        format!("{}: {count} cells including blanks, limit {CELL_COUNT_MAX}", path.display());
    Err(Failure::new(Exit::Findings, message).hint("save only the loot sheet, as CSV"))
}

fn sheet(grid: &Grid, name: &str) -> Sheet {
    let row = |row: GridRow<'_>| {
        let mut cells = Vec::new();
        for cell in row.cells() {
            let (text, kind) = match cell.kind {
                CellKind::Number => (cell.text.to_owned(), Kind::Number),
                // The prefix keeps a date from parsing as a number or a name.
                CellKind::Date => (format!("date {}", cell.text), Kind::Date),
                CellKind::Formula => continue,
                _ => (cell.text.to_owned(), Kind::Text),
            };
            cells.resize(cells.len().max(cell.column + 1), Cell::default());
            cells[cell.column] = Cell { text, kind };
        }
        Row { number: row.number as usize, cells }
    };
    let guessed = grid.guessed_encoding().map(str::to_owned);
    Sheet { name: name.to_owned(), rows: grid.rows().map(row).collect(), guessed }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read_rows(name: &str, bytes: &[u8]) -> Vec<(usize, Vec<String>)> {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join(name);
        std::fs::write(&path, bytes).unwrap();
        let (sheets, _) = read(&path, None, None, &Reading::default()).unwrap();
        let texts = |row: &Row| row.cells.iter().map(|cell| cell.text.clone()).collect();
        sheets[0].1.rows.iter().map(|row| (row.number, texts(row))).collect()
    }

    #[test]
    fn cells_are_independent_of_encoding_and_separator() {
        let text = "Hafen\n\n\nItem;Weight\n\"a\nb\";\"1,5\"\n\nc;2\n";
        let row = |number, cells: [&str; 2]| (number, cells.map(str::to_owned).to_vec());
        let expected = [
            (1, vec!["Hafen".to_owned()]),
            row(4, ["Item", "Weight"]),
            row(5, ["a\nb", "1,5"]),
            row(7, ["c", "2"]),
        ];
        let wide =
            |unit: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(unit).collect::<Vec<u8>>();
        let with_bom = [&[0xff, 0xfe][..], &wide(u16::to_le_bytes)].concat();
        for bytes in [
            text.as_bytes(),
            format!("\u{feff}{text}").replace('\n', "\r\n").as_bytes(),
            text.replace('\n', "\r").as_bytes(),
            text.replace(';', "\t").as_bytes(),
            &wide(u16::to_le_bytes),
            &wide(u16::to_be_bytes),
            &with_bom,
        ] {
            assert_eq!(read_rows("loot.csv", bytes), expected, "{bytes:?}");
        }
    }

    #[test]
    fn oversized_sparse_sheet_is_rejected_before_allocation() {
        let mut grid = Grid::new("loot.xlsx", Layout::Workbook("a".to_owned()));
        for number in 1..=1_000 {
            grid.start_row(number, number);
            grid.push(16_000, CellKind::Text, "note").unwrap();
        }
        let failure = check_size(Path::new("loot.xlsx"), &[grid]).unwrap_err();
        assert_eq!(failure.message, "loot.xlsx: 16001000 cells including blanks, limit 4000000");
    }

    #[test]
    fn unclosed_quote_is_an_error() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("loot.csv");
        std::fs::write(&path, "Item,Weight\n\"a,1\nb,2\n").unwrap();
        let failure = read(&path, None, None, &Reading::default()).unwrap_err();
        assert_eq!(
            failure.message,
            format!("{}: row 2: a quotation mark is unclosed or misplaced", path.display())
        );
    }
}
