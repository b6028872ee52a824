//! Reads sheets of cells from workbooks and from delimited text, in the encodings and with the separators
//! that spreadsheet applications use.

use std::fs::File;
use std::io::{Cursor, Read as _};
use std::path::Path;

use cairn_ruleset::import::sheet::{Cell, Kind, Reading, Row, Sheet, score};
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;
use calamine::{Data, DataRef, Reader as _, SheetType, SheetVisible, Sheets};
use encoding_rs::{Encoding, UTF_16BE, UTF_16LE, WINDOWS_1252};
use zip::ZipArchive;

/// Largest file.
const FILE_BYTES_MAX: u64 = 16 << 20;
/// All parts of a workbook, unpacked.
const UNPACKED_BYTES_MAX: u64 = 256 << 20;
/// Cells of a sheet from the first to the last, with the empty ones between them.
const CELL_COUNT_MAX: u64 = 4_000_000;
/// What stands between cells of a text file; of equals the first is taken.
const SEPARATORS: [u8; 4] = *b",;\t|";

/// A sheet, and what its tab says: nothing in a text file.
pub(super) type Titled = (String, Sheet);

/// Reads every visible sheet of a file. `reading` says which columns are wanted, which tells separators apart.
///
/// # Errors
/// Exit code 2 for a file that cannot be read, 3 for one that is damaged or no sheet.
pub(super) fn read(
    path: &Path,
    encoding: Option<&'static Encoding>,
    reading: &Reading,
) -> Result<Vec<Titled>, Failure> {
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
    // Archives of XML, and what Excel saved before 2007.
    if bytes.starts_with(b"PK\x03\x04") || bytes.starts_with(&[0xd0, 0xcf, 0x11, 0xe0]) {
        if is_larger(&bytes, UNPACKED_BYTES_MAX) {
            let message =
                format!("{}: more than {UNPACKED_BYTES_MAX} bytes unpacked", path.display());
            return Err(
                Failure::new(Exit::Findings, message).hint("save only the loot sheet, as CSV")
            );
        }
        return workbook(&bytes, &name).map_err(|error| {
            let message = format!("{} is not a readable workbook: {error}", path.display());
            Failure::new(Exit::Findings, message).hint("save it as .xlsx, .ods or .csv")
        });
    }
    let (text, guessed) = decoded(&bytes, encoding).ok_or_else(|| {
        let encoding = encoding.map_or("", Encoding::name);
        Failure::usage(format!("{} is not in {encoding}", path.display()))
            .hint("omit --encoding, or save the file as UTF-8")
    })?;
    let text = text.replace("\r\n", "\n").replace('\r', "\n");
    let cut = |separator| Sheet {
        name: name.clone(),
        rows: rows(&text, separator),
        guessed: guessed.map(|encoding| encoding.name().to_lowercase()),
    };
    // Where no column is known, the cells are at least told apart.
    let rank =
        |sheet: &Sheet| (score(sheet, reading), sheet.rows.iter().map(|row| row.cells.len()).max());
    let mut best = cut(SEPARATORS[0]);
    for separator in &SEPARATORS[1..] {
        let other = cut(*separator);
        if rank(&other) > rank(&best) {
            best = other;
        }
    }
    let swallowed = (best.rows.iter())
        .find(|row| row.cells.iter().any(|cell| cell.text.contains('\n')))
        .filter(|_| text.matches('"').count() % 2 == 1);
    if let Some(row) = swallowed {
        let message = format!("{name} row {}: a quotation mark is not closed", row.number);
        return Err(Failure::new(Exit::Findings, message).hint("close or remove it"));
    }
    Ok(vec![(String::new(), best)])
}

/// The text of a file, and its encoding where that is a guess.
fn decoded(
    bytes: &[u8],
    said: Option<&'static Encoding>,
) -> Option<(String, Option<&'static Encoding>)> {
    let whole = |encoding: &'static Encoding| {
        let (text, _, has_errors) = encoding.decode(bytes);
        (!has_errors).then(|| text.into_owned())
    };
    if let Some((marked, _)) = Encoding::for_bom(bytes) {
        return whole(marked).map(|text| (text, None));
    }
    if let Some(said) = said {
        return whole(said).map(|text| (text, None));
    }
    // Latin letters in 16 bits are zero every other time, and no text of 8 bits is.
    let zeros = |from: usize| bytes.iter().skip(from).step_by(2).filter(|byte| **byte == 0).count();
    for (encoding, from) in [(UTF_16LE, 1), (UTF_16BE, 0)] {
        if bytes.len().is_multiple_of(2)
            && 4 * zeros(from) > bytes.len()
            && let Some(text) = whole(encoding)
        {
            return Some((text, None));
        }
    }
    match std::str::from_utf8(bytes) {
        Ok(text) => Some((text.to_owned(), None)),
        Err(_) => Some((WINDOWS_1252.decode(bytes).0.into_owned(), Some(WINDOWS_1252))),
    }
}

/// Cells of a text; rows are counted as a spreadsheet does, empty ones with them.
fn rows(text: &str, separator: u8) -> Vec<Row> {
    let reader = csv::ReaderBuilder::new()
        .has_headers(false)
        .flexible(true)
        .delimiter(separator)
        .from_reader(text.as_bytes());
    let (mut rows, mut number) = (Vec::new(), 0);
    // The bytes are text, and nothing else can fail in memory.
    for record in reader.into_records().flatten() {
        let start = record.position().map_or(0, |position| position.byte() as usize);
        // The reader passes over empty lines.
        let empty = text.as_bytes().iter().skip(start).take_while(|byte| **byte == b'\n').count();
        number += 1 + empty;
        let cell = |text: &str| Cell { text: text.to_owned(), kind: Kind::Text };
        rows.push(Row { number, cells: record.iter().map(cell).collect() });
    }
    rows
}

/// Whether the parts of an archive have more bytes than that. What is damaged, its reader refuses.
fn is_larger(bytes: &[u8], most: u64) -> bool {
    let Ok(mut archive) = ZipArchive::new(Cursor::new(bytes)) else { return false };
    let mut left = most;
    (0..archive.len()).any(|index| {
        let Ok(part) = archive.by_index(index) else { return false };
        let size = std::io::copy(&mut part.take(left + 1), &mut std::io::sink()).unwrap_or(0);
        let is_over = size > left;
        left = left.saturating_sub(size);
        is_over
    })
}

/// How many cells a sheet has down to its last row and column with a value; 0 where its format bounds them.
fn area(book: &mut Sheets<Cursor<&[u8]>>, title: &str) -> Result<u64, calamine::Error> {
    let (mut rows, mut columns) = (0, 0);
    let mut see = |(row, column): (u32, u32), value: &DataRef<'_>| {
        if *value != DataRef::Empty {
            rows = rows.max(u64::from(row) + 1);
            columns = columns.max(u64::from(column) + 1);
        }
    };
    match book {
        Sheets::Xlsx(book) => {
            let mut cells = book.worksheet_cells_reader(title)?;
            while let Some(cell) = cells.next_cell()? {
                see(cell.get_position(), cell.get_value());
            }
        }
        Sheets::Xlsb(book) => {
            let mut cells = book.worksheet_cells_reader(title)?;
            while let Some(cell) = cells.next_cell()? {
                see(cell.get_position(), cell.get_value());
            }
        }
        Sheets::Xls(_) | Sheets::Ods(_) => {}
    }
    Ok(rows * columns)
}

fn workbook(bytes: &[u8], name: &str) -> Result<Vec<Titled>, calamine::Error> {
    let mut book = calamine::open_workbook_auto_from_rs(Cursor::new(bytes))?;
    let is_shown = |sheet: &&calamine::Sheet| {
        sheet.visible == SheetVisible::Visible && sheet.typ == SheetType::WorkSheet
    };
    let titles: Vec<String> =
        book.sheets_metadata().iter().filter(is_shown).map(|sheet| sheet.name.clone()).collect();
    let many = titles.len() > 1;
    let mut sheets = Vec::new();
    for title in titles {
        if area(&mut book, &title)? > CELL_COUNT_MAX {
            let reason =
                "a value is so far from the others that there are millions of cells between them";
            return Err(calamine::Error::Msg(reason));
        }
        let range = book.worksheet_range(&title)?;
        let (row, column) = range.start().unwrap_or_default();
        let rows = range.rows().enumerate().map(|(at, cells)| {
            let before = std::iter::repeat_n(Cell::default(), column as usize);
            Row {
                number: row as usize + at + 1,
                cells: before.chain(cells.iter().map(cell)).collect(),
            }
        });
        let rows = rows.filter(|row| row.cells.iter().any(|cell| !cell.text.is_empty()));
        let name = if many { format!("{name} {title}") } else { name.to_owned() };
        sheets.push((title, Sheet { name, rows: rows.collect(), guessed: None }));
    }
    Ok(sheets)
}

fn cell(data: &Data) -> Cell {
    match data {
        Data::Int(number) => Cell { text: number.to_string(), kind: Kind::Number },
        // Spreadsheets calculate with more digits than they show: 0.1 + 0.2 is 0.3 there.
        Data::Float(number) => {
            let shown = format!("{number:.14e}").parse().unwrap_or(*number);
            Cell { text: shown.to_string(), kind: Kind::Number }
        }
        // `1-2` was typed, and became a day. It must pass neither for a number nor for a name.
        Data::DateTime(date) => Cell { text: format!("date {date}"), kind: Kind::Date },
        Data::DateTimeIso(date) | Data::DurationIso(date) => {
            Cell { text: format!("date {date}"), kind: Kind::Date }
        }
        other => Cell { text: other.to_string(), kind: Kind::Text },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cut(name: &str, bytes: &[u8]) -> Vec<(usize, Vec<String>)> {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join(name);
        std::fs::write(&path, bytes).unwrap();
        let sheets = read(&path, None, &Reading::default()).unwrap();
        let texts = |row: &Row| row.cells.iter().map(|cell| cell.text.clone()).collect();
        sheets[0].1.rows.iter().map(|row| (row.number, texts(row))).collect()
    }

    #[test]
    fn text_is_cut_into_the_same_cells_however_it_was_saved() {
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
        let marked = [&[0xff, 0xfe][..], &wide(u16::to_le_bytes)].concat();
        for bytes in [
            text.as_bytes(),
            format!("\u{feff}{text}").replace('\n', "\r\n").as_bytes(),
            text.replace('\n', "\r").as_bytes(),
            text.replace(';', "\t").as_bytes(),
            &wide(u16::to_le_bytes),
            &wide(u16::to_be_bytes),
            &marked,
        ] {
            assert_eq!(cut("loot.csv", bytes), expected, "{bytes:?}");
        }
    }

    #[test]
    fn days_and_errors_are_told_from_names() {
        assert_eq!(cell(&Data::DateTimeIso("2026-03-01".to_owned())).kind, Kind::Date);
        assert_eq!(cell(&Data::Error(calamine::CellErrorType::NA)).text, "#N/A");
    }

    /// A workbook with a value in the first cell and one in another.
    fn spread(last: &str) -> Vec<u8> {
        let mut archive = zip::ZipWriter::new(Cursor::new(Vec::new()));
        let main = "http://schemas.openxmlformats.org/spreadsheetml/2006/main";
        let kinds = "http://schemas.openxmlformats.org/officeDocument/2006/relationships";
        let row: String = last.chars().filter(char::is_ascii_digit).collect();
        for (name, text) in [
            (
                "_rels/.rels",
                format!(
                    r#"<Relationships xmlns="http://schemas.openxmlformats.org/package/2006/relationships"><Relationship Id="r1" Type="{kinds}/officeDocument" Target="xl/workbook.xml"/></Relationships>"#
                ),
            ),
            (
                "xl/workbook.xml",
                format!(
                    r#"<workbook xmlns="{main}" xmlns:r="{kinds}"><sheets><sheet name="a" sheetId="1" r:id="r1"/></sheets></workbook>"#
                ),
            ),
            (
                "xl/_rels/workbook.xml.rels",
                format!(
                    r#"<Relationships xmlns="http://schemas.openxmlformats.org/package/2006/relationships"><Relationship Id="r1" Type="{kinds}/worksheet" Target="worksheets/sheet1.xml"/></Relationships>"#
                ),
            ),
            (
                "xl/worksheets/sheet1.xml",
                format!(
                    r#"<worksheet xmlns="{main}"><sheetData><row r="1"><c r="A1"><v>1</v></c></row><row r="{row}"><c r="{last}"><v>2</v></c></row></sheetData></worksheet>"#
                ),
            ),
        ] {
            archive.start_file(name, zip::write::SimpleFileOptions::default()).unwrap();
            std::io::Write::write_all(&mut archive, text.as_bytes()).unwrap();
        }
        archive.finish().unwrap().into_inner()
    }

    #[test]
    fn a_small_workbook_takes_no_large_memory() {
        let near = spread("C5");
        assert_eq!(workbook(&near, "a").unwrap()[0].1.rows.len(), 2);
        let error = workbook(&spread("CQ1048576"), "a").unwrap_err().to_string();
        assert!(error.contains("so far from the others"), "{error}");
        assert!(is_larger(&near, 500) && !is_larger(&near, 5_000));
    }

    #[test]
    fn an_open_quotation_mark_swallows_no_rows() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("loot.csv");
        std::fs::write(&path, "Item,Weight\n\"a,1\nb,2\n").unwrap();
        let failure = read(&path, None, &Reading::default()).unwrap_err();
        assert_eq!(failure.message, "loot.csv row 2: a quotation mark is not closed");
    }
}
