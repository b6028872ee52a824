//! Converts the records that a `data` line of the mapping matches to a data table and its source file.

use std::collections::BTreeSet;

use super::{Converter, DATA, effect_of_losing};
use crate::import::document::{Node, Value, quoted};
use crate::import::{declaration, records};
use crate::lang::{Source, scan_blocks};

const HINT: &str = "map it separately, or distribute the file unchanged with `cairn init --files`";

/// A record's values by heading.
type Row<'a> = Vec<(String, &'a Node)>;

impl<'a> Converter<'a> {
    pub(super) fn data(&mut self, list: &'a Node, preferred: &str, keys: &mut Vec<String>) {
        let mut rows = Vec::new();
        self.each_child(list, keys, |converter, key, record, keys| {
            if record.is_map() && converter.matching_line(record, keys).is_none() {
                let mut row = Row::new();
                converter.cells(record, "", keys, &mut row);
                rows.push((key.to_owned(), row));
            } else {
                converter.node(record, keys);
            }
        });
        let name = self.names.entry(DATA).or_default().fresh(preferred);
        let headings = self.declare(&name, &rows, list.is_map());
        let to = format!("data_table {name}");
        for (heading, cell) in rows.iter().flat_map(|(_, row)| row) {
            let reason = match &headings {
                Ok(headings) if headings.contains(heading) => {
                    self.marks.imported_leaves(cell, &to);
                    continue;
                }
                Ok(_) => format!("it fits no column of {to}"),
                Err(reason) => format!("{to} is left out: {reason}"),
            };
            self.marks.omitted(cell, effect_of_losing(heading), reason, HINT);
        }
    }

    /// Collects the fields that no other line of the mapping matches.
    fn cells(&mut self, record: &'a Node, prefix: &str, keys: &mut Vec<String>, row: &mut Row<'a>) {
        self.each_child(record, keys, |converter, key, value, keys| {
            if converter.matching_line(value, keys).is_some()
                || value.list().iter().any(Node::is_container)
            {
                converter.node(value, keys);
            } else if value.is_map() {
                converter.cells(value, &format!("{prefix}{key}."), keys, row);
            } else {
                row.push((format!("{prefix}{key}"), value));
            }
        });
    }

    /// Adds the declaration and its source file. Returns the headings that became columns.
    fn declare(
        &mut self,
        name: &str,
        rows: &[(String, Row<'_>)],
        is_keyed: bool,
    ) -> Result<BTreeSet<String>, String> {
        if let Some(error) = self.rejected.get(&(DATA, name.to_owned())) {
            return Err(error.clone());
        }
        let file = format!("{name}.data.yaml");
        let attempt = |is_keyed| {
            let text = table_source(rows, is_keyed);
            let block = records(&file, &text).and_then(|grid| declaration(name, &file, &grid));
            block.map(|block| (text, block.text)).map_err(|problem| problem.message)
        };
        // Without a unique column, the position in the list is the key.
        let (text, block) = attempt(is_keyed).or_else(|_| attempt(true))?;
        let columns = scan_blocks(&block).into_iter().flat_map(|table| table.blocks);
        let headings =
            columns.map(|column| column.text(&block, "heading").unwrap_or(column.label)).collect();
        self.emit(DATA, block + "\n");
        self.data_sources.push(Source { name: file, text });
        Ok(headings)
    }
}

/// Renders YAML with one record per line.
fn table_source(rows: &[(String, Row<'_>)], is_keyed: bool) -> String {
    // A column has one type, so a single word or a code such as `02` makes all of it text.
    let text_columns: BTreeSet<&String> = (rows.iter().flat_map(|(_, row)| row))
        .filter(|(_, cell)| is_text(cell))
        .map(|(heading, _)| heading)
        .collect();
    let line = |(key, row): &(String, Row<'_>)| {
        let cells = row.iter().map(|(heading, cell)| {
            format!("{}: {}", quoted(heading), value(cell, text_columns.contains(heading)))
        });
        let lead = if is_keyed { quoted(key) + ":" } else { "-".to_owned() };
        format!("{lead} {{{}}}\n", cells.collect::<Vec<_>>().join(", "))
    };
    rows.iter().map(line).collect()
}

fn is_text(node: &Node) -> bool {
    match &node.value {
        Value::Text(text) => !text.is_empty(),
        Value::Number(text) => matches!(text.as_bytes(), [b'0', b'0'..=b'9', ..]),
        _ => node.list().iter().any(is_text),
    }
}

fn value(node: &Node, as_text: bool) -> String {
    match &node.value {
        Value::Number(_) | Value::Bool(_) if as_text => quoted(&node.canonical()),
        Value::Text(text) => quoted(text),
        Value::List(items) => {
            format!(
                "[{}]",
                items.iter().map(|item| value(item, as_text)).collect::<Vec<_>>().join(", ")
            )
        }
        _ => node.canonical(),
    }
}
