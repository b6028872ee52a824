//! Merges CSV and TSV files: rows by their key, and then cell by cell.
//!
//! It works on bytes, so that quoting, line endings and any encoding that extends ASCII stay as they are.

use cairn_ruleset::lang::Source;
use cairn_ruleset::lang::raw::{self, RawBlock};

use super::{BASE, Resolver, THEIRS, Unmergeable, Value, align, changed_side, numbered};

const DELIMITERS: [u8; 4] = *b",;\t|";

/// A column of a table's key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyColumn {
    heading: String,
    /// From 0.
    position: Option<usize>,
}

/// Returns the key of the data table whose source `is_file`. It is empty if the table has no key.
pub fn key_columns(sources: &[Source], is_file: impl Fn(&str) -> bool) -> Option<Vec<KeyColumn>> {
    sources.iter().find_map(|file| {
        let texts = |block: &RawBlock<'_>, name| {
            let value = block.value(name).and_then(|at| file.text.get(at)).unwrap_or_default();
            Vec::from_iter(raw::literals(value).into_iter().map(|at| raw::text(&value[at])))
        };
        let is_table = |one: &RawBlock<'_>| {
            one.kind == "data_table" && texts(one, "from").iter().any(|name| is_file(name))
        };
        let table = raw::scan_blocks(&file.text).into_iter().find(is_table)?;
        let column = |name: String| {
            let declared = table.blocks.iter().find(|column| column.label == name);
            let attribute = |attribute| texts(declared?, attribute).pop();
            let position =
                attribute("position").and_then(|text| text.parse::<usize>().ok()?.checked_sub(1));
            KeyColumn { heading: attribute("heading").unwrap_or_else(|| name.clone()), position }
        };
        Some(texts(&table, "key").into_iter().map(column).collect())
    })
}

struct Row<'a> {
    /// As written, with their quotes.
    cells: Vec<&'a [u8]>,
    line: usize,
}

/// Splits a file into rows. A line break or a delimiter between quotes belongs to its cell.
fn rows(bytes: &[u8], delimiter: u8) -> Vec<Row<'_>> {
    let (mut all, mut cells, mut start) = (Vec::new(), Vec::new(), 0);
    let (mut is_quoted, mut line, mut first_line) = (false, 1, 1);
    for (at, byte) in bytes.iter().copied().enumerate().chain([(bytes.len(), b'\n')]) {
        line += usize::from(byte == b'\n');
        // A quote inside an unquoted cell, as in `5" nail`, is text.
        is_quoted ^= byte == b'"' && bytes[start] == b'"';
        let is_end = at == bytes.len();
        if is_end && start == at && cells.is_empty()
            || is_quoted && !is_end
            || ![delimiter, b'\n'].contains(&byte)
        {
            continue;
        }
        let cell = &bytes[start..at];
        cells.push(if byte == b'\n' { cell.strip_suffix(b"\r").unwrap_or(cell) } else { cell });
        start = at + 1;
        if byte == b'\n' {
            all.push(Row {
                cells: std::mem::take(&mut cells),
                line: std::mem::replace(&mut first_line, line),
            });
        }
    }
    all
}

/// Returns a cell without its quotes. Bytes that are not UTF-8 read as Latin-1, so that they stay distinct.
fn text(cell: &[u8]) -> String {
    let inner = cell.strip_prefix(b"\"").and_then(|rest| rest.strip_suffix(b"\""));
    let bytes = inner.unwrap_or(cell);
    let text = String::from_utf8(bytes.to_vec())
        .unwrap_or_else(|_| bytes.iter().copied().map(char::from).collect());
    if inner.is_some() { text.replace("\"\"", "\"") } else { text }
}

impl Row<'_> {
    fn texts(&self) -> Vec<String> {
        self.cells.iter().map(|cell| text(cell)).collect()
    }

    fn value(&self) -> Value {
        Value { text: self.texts().join(" | "), line: self.line }
    }
}

/// Returns the delimiter, the headings and the positions of the key's columns.
fn layout(bytes: &[u8], key: &[KeyColumn]) -> Option<(u8, Vec<String>, Vec<usize>)> {
    let found = DELIMITERS.into_iter().filter_map(|delimiter| {
        rows(bytes, delimiter)
            .iter()
            .map(Row::texts)
            .filter(|headings| headings.len() > 1)
            .find_map(|headings| {
                let named = |column: &KeyColumn| {
                    headings.iter().position(|one| one.trim().eq_ignore_ascii_case(&column.heading))
                };
                let positions = key.iter().map(|column| column.position.or_else(|| named(column)));
                let positions = positions.collect::<Option<Vec<usize>>>()?;
                Some((delimiter, headings, positions))
            })
    });
    found.max_by_key(|(_, headings, _)| headings.len())
}

/// Merges three contents of a table's source.
///
/// # Errors
/// If the table has no key, is no CSV or TSV file, or has other columns on one side.
pub fn table(
    files: [&[u8]; 3],
    key: &[KeyColumn],
    resolver: &mut Resolver,
) -> Result<Vec<u8>, Unmergeable> {
    const BOM: &[u8] = "\u{feff}".as_bytes();
    let refuse = |reason: &str| Unmergeable(reason.to_owned());
    if key.is_empty() {
        return Err(refuse("its rows have no key"));
    }
    let bodies = files.map(|bytes| bytes.strip_prefix(BOM).unwrap_or(bytes));
    let layouts = bodies.map(|bytes| layout(bytes, key).filter(|_| !bytes.contains(&0)));
    let (delimiter, headings, positions) =
        layouts[BASE].clone().ok_or_else(|| refuse("only CSV and TSV tables are merged by key"))?;
    if layouts.iter().any(|one| *one != layouts[BASE]) {
        return Err(refuse("its columns or its delimiter have changed"));
    }
    let row_key = |row: &Row<'_>| {
        Vec::from_iter(
            positions
                .iter()
                .map(|at| row.cells.get(*at).map(|cell| text(cell)).unwrap_or_default()),
        )
        .join(", ")
    };
    let keyed = bodies
        .map(|bytes| numbered(rows(bytes, delimiter).into_iter().map(|row| (row_key(&row), row))));
    let style = |has: fn(&[u8]) -> bool| has(files[changed_side(files.map(has)).unwrap_or(THEIRS)]);
    let newline: &[u8] =
        if style(|bytes| bytes.windows(2).any(|pair| pair == b"\r\n")) { b"\r\n" } else { b"\n" };
    let mut merged = if style(|bytes| bytes.starts_with(BOM)) { BOM.to_vec() } else { Vec::new() };
    for sides in align("its rows", keyed.each_ref().map(Vec::as_slice))? {
        let place = format!(
            "row {}",
            sides.iter().flatten().next().map(|row| row_key(row)).unwrap_or_default()
        );
        let cells = match sides {
            [Some(base), Some(ours), Some(theirs)]
                if [ours, theirs].iter().all(|row| row.cells.len() == base.cells.len()) =>
            {
                let mut cell = |at: usize| {
                    let all = [base, ours, theirs];
                    let values =
                        all.map(|row| Some(Value { text: text(row.cells[at]), line: row.line }));
                    let place = format!("{place}, {}", headings.get(at).map_or("", String::as_str));
                    all[resolver.side(&place, values)].cells[at]
                };
                Some(Vec::from_iter((0..base.cells.len()).map(&mut cell)))
            }
            _ => sides[resolver.side(&place, sides.map(|row| row.map(Row::value)))]
                .map(|row| row.cells.clone()),
        };
        merged.extend(
            cells.into_iter().flat_map(|cells| [cells.join(&delimiter), newline.to_vec()].concat()),
        );
    }
    Ok(merged)
}

#[cfg(test)]
mod tests {
    use super::super::merged;
    use super::*;

    const FILE: &str =
        "name,id,price\n\"Axe, old\",axe,10\n5\" nail,nail,1\n\"two\nlines\",bow,30\n";

    fn merge(files: [&str; 3], keeps_ours: bool) -> Result<(String, Vec<String>), Unmergeable> {
        let text = "data_table \"t\" {\nfrom = [\"a.csv\"]\nkey = \"item\"\ncolumn \"item\" { heading = \"ID\" }\n}\n";
        let sources = [Source { name: "a.rules.hcl".to_owned(), text: text.to_owned() }];
        assert_eq!(key_columns(&sources, |name| name == "b.csv"), None);
        let key = key_columns(&sources, |name| name == "a.csv").unwrap();
        merged(keeps_ours, |resolver| {
            Ok(String::from_utf8(table(files.map(str::as_bytes), &key, resolver)?).unwrap())
        })
    }

    #[test]
    fn edits_of_different_cells_and_new_rows_all_stay() {
        let ours = FILE.replace("axe,10", "axe,11") + "Cap,cap,2\n";
        let theirs =
            FILE.replace("Axe, old", "Axe, new").replace("5\" nail,nail,1\n", "") + "Hat,hat,3";
        let expected =
            "name,id,price\n\"Axe, new\",axe,11\n\"two\nlines\",bow,30\nHat,hat,3\nCap,cap,2\n";
        assert_eq!(merge([FILE, &ours, &theirs], true), Ok((expected.to_owned(), Vec::new())));
    }

    #[test]
    fn a_sheet_that_was_sorted_and_saved_on_windows_keeps_that() {
        let base = "id;price\nb;1\na;2\n";
        let ours = "\u{feff}id;price\r\n\"a\";2\r\n\"b\";5\r\n";
        let (text, _) = merge([base, ours, "id;price\nb;1\na;7\n"], true).unwrap();
        assert_eq!(text, "\u{feff}id;price\r\na;7\r\nb;5\r\n");
    }

    #[test]
    fn one_cell_with_two_changes_needs_a_choice_and_other_columns_stop_the_merge() {
        let [ours, theirs] = ["31", "32"].map(|price| FILE.replace("30", price));
        for (keeps_ours, kept) in [(true, &ours), (false, &theirs)] {
            let expected = (kept.clone(), vec!["row bow, price".to_owned()]);
            assert_eq!(merge([FILE, &ours, &theirs], keeps_ours), Ok(expected));
        }
        assert!(merge([FILE, &ours, &FILE.replace("price", "cost")], true).is_err());
        assert!(merge(["PK\0id,", "PK\0id,a", "PK\0id,b"], true).is_err());
    }
}
