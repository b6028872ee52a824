//! Merges CSV and TSV files: rows by their key, and then cell by cell.
//!
//! It works on bytes, so that quoting, line endings and any encoding that extends ASCII stay as they are.

use cairn_ruleset::lang::Source;
use cairn_ruleset::lang::raw::{self, RawBlock};
use cairn_sources::table::{SEPARATORS, WrittenRow as Row, written_rows};
use cairn_types::text::{BOM, bytes_without_bom};

use super::{BASE, Resolver, THEIRS, Unmergeable, Value, align, changed_side, numbered};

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

fn texts(row: &Row<'_>) -> Vec<String> {
    row.cells.iter().map(|cell| cell.text.clone()).collect()
}

fn value(row: &Row<'_>) -> Value {
    Value { text: texts(row).join(" | "), line: row.line }
}

/// The delimiter, the headings and the positions of the key's columns.
type Layout = (char, Vec<String>, Vec<usize>);

/// Splits a file at the delimiter that gives the most headings, among them the key's.
fn read<'a>(bytes: &'a [u8], key: &[KeyColumn]) -> Option<(Layout, Vec<Row<'a>>)> {
    if bytes.contains(&0) {
        return None;
    }
    let found = SEPARATORS.into_iter().filter_map(|delimiter| {
        let rows = written_rows(bytes_without_bom(bytes), delimiter)?;
        let layout =
            rows.iter().filter(|row| row.cells.len() > 1).map(texts).find_map(|headings| {
                let named = |column: &KeyColumn| {
                    headings.iter().position(|one| one.trim().eq_ignore_ascii_case(&column.heading))
                };
                let positions = key.iter().map(|column| column.position.or_else(|| named(column)));
                let positions = positions.collect::<Option<Vec<usize>>>()?;
                Some((delimiter, headings, positions))
            })?;
        Some((layout, rows))
    });
    found.max_by_key(|((_, headings, _), _)| headings.len())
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
    let refuse = |reason: &str| Unmergeable(reason.to_owned());
    if key.is_empty() {
        return Err(refuse("its rows have no key"));
    }
    let tables = files.map(|bytes| read(bytes, key));
    let layouts = tables.each_ref().map(|table| table.as_ref().map(|(layout, _)| layout));
    let (delimiter, headings, positions) = layouts[BASE]
        .cloned()
        .ok_or_else(|| refuse("only CSV and TSV tables are merged by key"))?;
    if layouts.iter().any(|one| *one != layouts[BASE]) {
        return Err(refuse("its columns or its delimiter have changed"));
    }
    let row_key = |row: &Row<'_>| {
        let text = |at: &usize| row.cells.get(*at).map_or("", |cell| cell.text.as_str());
        Vec::from_iter(positions.iter().map(text)).join(", ")
    };
    let keyed = tables.map(|table| {
        numbered(table.into_iter().flat_map(|(_, rows)| rows).map(|row| (row_key(&row), row)))
    });
    let style = |has: fn(&[u8]) -> bool| has(files[changed_side(files.map(has)).unwrap_or(THEIRS)]);
    let newline: &[u8] =
        if style(|bytes| bytes.windows(2).any(|pair| pair == b"\r\n")) { b"\r\n" } else { b"\n" };
    let mut merged =
        Vec::from(if style(|bytes| bytes.starts_with(BOM.as_bytes())) { BOM } else { "" });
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
                    let values = all.map(|row| {
                        Some(Value { text: row.cells[at].text.clone(), line: row.line })
                    });
                    let place = format!("{place}, {}", headings.get(at).map_or("", String::as_str));
                    all[resolver.side(&place, values)].cells[at].bytes
                };
                Some(Vec::from_iter((0..base.cells.len()).map(&mut cell)))
            }
            _ => sides[resolver.side(&place, sides.map(|row| row.map(value)))]
                .map(|row| row.cells.iter().map(|cell| cell.bytes).collect()),
        };
        merged.extend(
            cells
                .into_iter()
                .flat_map(|cells| [cells.join(&(delimiter as u8)), newline.to_vec()].concat()),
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
    fn cells_keep_their_bytes_in_any_encoding_and_quoting() {
        let file = |axe: u8, bow: u8| {
            let mut bytes = b"id;name;price\r\n#off;\"stray;0\r\n".to_vec();
            bytes.extend(b"\xe4xt; \"5 \x80; \"\"\x81\"\"\" ;".iter().chain(&[axe]));
            bytes.extend(b"\r\n\xf6xt;\"\x83\x5c\r\n\xc3\xa9\";".iter().chain(&[bow]));
            [&bytes[..], b"\r\n\r\nend;;\r\n"].concat()
        };
        let files = [file(b'1', b'1'), file(b'2', b'1'), file(b'1', b'3')];
        let key = [KeyColumn { heading: "id".to_owned(), position: None }];
        let outcome = merged(true, |resolver| {
            let bytes = table(files.each_ref().map(Vec::as_slice), &key, resolver)?;
            Ok(bytes.escape_ascii().to_string())
        });
        assert_eq!(outcome, Ok((file(b'2', b'3').escape_ascii().to_string(), Vec::new())));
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
