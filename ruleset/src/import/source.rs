//! The declarations to generate, and their source text.

use std::fmt::Write as _;

use super::naming::{NameAllocator, bare, word};
use crate::data::number::decimal;
use crate::lang::limits::ENTRY_COUNT_MAX;
use crate::loot::Chance;
use crate::scope::is_hidden;

/// The loot that an entry drops.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Payout {
    /// An item, by game id.
    Item(String),
    /// A roll on a table, by name.
    Table(String),
    /// A roll on another document's root table, by document index.
    Document(usize),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Entry {
    pub(super) payout: Payout,
    /// An entry with neither a weight nor a chance is guaranteed.
    pub(super) weight: Option<u64>,
    pub(super) chance: Option<Chance>,
    pub(super) count: (u32, u32),
    /// The source text of the entry's condition.
    pub(super) when: Option<String>,
    /// The trigger fields that `when` reads.
    pub(super) fields: Vec<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Table {
    pub(super) name: String,
    /// The game's id, if the game rolls the table directly.
    pub(super) id: Option<String>,
    /// The trigger that supplies fields for direct rolls.
    pub(super) on: Option<String>,
    pub(super) rolls: (u32, u32),
    /// The rolls draw without replacement.
    pub(super) is_unique: bool,
    pub(super) entries: Vec<Entry>,
}

impl Table {
    /// Renders the declaration, labeling each entry after its item or table.
    pub(super) fn text(&self) -> String {
        let (mut text, mut labels) = (String::new(), NameAllocator::default());
        table(&mut text, self, |base| labels.fresh(base));
        text
    }
}

/// A rule that gives loot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Rule {
    pub(super) name: String,
    pub(super) when: Option<String>,
    pub(super) tables: Vec<Payout>,
}

/// Sanitizes text for a comment: one line of printable ASCII and letters of any script.
pub(super) fn comment_text(text: &str) -> String {
    let sanitize = |c: char| {
        if matches!(c, ' '..='~') || (c.is_alphanumeric() && !is_hidden(c)) { c } else { '?' }
    };
    text.chars().take(300).map(sanitize).collect()
}

/// Returns the source document named in a generated file's first line.
pub(super) fn origin(text: &str) -> Option<&str> {
    let header = text.lines().next()?.strip_circumfix("# From ", '.')?;
    match header.ends_with(')') {
        true => header.rsplit_once(" (").map(|(path, _)| path),
        false => Some(header),
    }
}

/// Returns a string literal. The compiler rejects any unsupported characters, and the report lists that
/// error.
pub(super) fn quoted(text: &str) -> String {
    format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n"))
}

fn default_label(payout: &Payout) -> String {
    match payout {
        Payout::Item(id) => match id.strip_prefix('#') {
            Some(tag) => word(&format!("tag_{}", bare(tag))),
            None => word(bare(id)),
        },
        Payout::Table(name) => name.clone(),
        Payout::Document(_) => "nothing".to_owned(),
    }
}

/// Splits a table to fit the entry limit, preserving its odds, by moving unconditional entries into nested
/// tables. The original table comes last.
pub(super) fn split(
    mut table: Table,
    fresh: &mut impl FnMut(&str) -> String,
) -> Result<Vec<Table>, String> {
    let mut tables = Vec::new();
    while table.entries.len() > ENTRY_COUNT_MAX {
        let (movable, mut kept): (Vec<_>, Vec<_>) = std::mem::take(&mut table.entries)
            .into_iter()
            .partition(|entry| entry.when.is_none() && entry.weight.is_some());
        if kept.len() >= ENTRY_COUNT_MAX {
            let count = kept.len();
            return Err(format!("{count} conditional entries, limit {ENTRY_COUNT_MAX}"));
        }
        for chunk in movable.chunks(ENTRY_COUNT_MAX) {
            let name = fresh(&format!("{}_part", table.name));
            kept.push(Entry {
                payout: Payout::Table(name.clone()),
                weight: Some(chunk.iter().filter_map(|entry| entry.weight).sum()),
                chance: None,
                count: (1, 1),
                when: None,
                fields: Vec::new(),
            });
            tables.push(Table { name, rolls: (1, 1), entries: chunk.to_vec(), ..Table::default() });
        }
        table.entries = kept;
    }
    tables.push(table);
    Ok(tables)
}

pub(super) fn ruleset(out: &mut String, name: &str, context: &str) {
    let _ = writeln!(out, "ruleset \"{name}\" {{\n  dialect = 1\n  context = \"{context}\"\n}}\n");
}

/// Writes a trigger. Each field has a name, a type and an optional comment.
pub(super) fn trigger(out: &mut String, name: &str, fields: &[(String, String, Option<String>)]) {
    if fields.is_empty() {
        let _ = writeln!(out, "trigger \"{name}\" {{ fields = {{}} }}\n");
        return;
    }
    let _ = writeln!(out, "trigger \"{name}\" {{\n  fields = {{");
    for (field, ty, comment) in fields {
        if let Some(comment) = comment {
            let _ = writeln!(out, "    # {}", comment_text(comment));
        }
        let _ = writeln!(out, "    {field} = {ty}");
    }
    let _ = writeln!(out, "  }}\n}}\n");
}

/// Writes a table. `label` makes each entry's label unique.
pub(super) fn table(out: &mut String, table: &Table, mut label: impl FnMut(&str) -> String) {
    let _ = writeln!(out, "loot_table \"{}\" {{", table.name);
    if let Some(id) = &table.id {
        let _ = writeln!(out, "  id = {}", quoted(id));
    }
    if let Some(on) = &table.on {
        let _ = writeln!(out, "  on = {on}");
    }
    if table.rolls != (1, 1) {
        let _ = writeln!(out, "  rolls = {}", range(table.rolls));
    }
    if table.is_unique {
        out.push_str("  unique = true\n");
    }
    for one in &table.entries {
        entry(out, one, &label(&default_label(&one.payout)));
    }
    let _ = writeln!(out, "}}\n");
}

pub(super) fn entry(out: &mut String, entry: &Entry, label: &str) {
    let mut lines = Vec::new();
    lines.push(match (entry.weight, entry.chance) {
        (Some(weight), _) => format!("weight = {weight}"),
        (None, Some(odds)) => format!("chance = {}", chance(odds)),
        (None, None) => "guaranteed = true".to_owned(),
    });
    match &entry.payout {
        Payout::Item(item) if item != label => lines.push(format!("item = {}", quoted(item))),
        Payout::Table(table) => lines.push(format!("table = {table}")),
        _ => {}
    }
    if entry.count != (1, 1) {
        lines.push(format!("count = {}", range(entry.count)));
    }
    if let Some(when) = &entry.when {
        lines.push(format!("when = {when}"));
    }
    match &lines[..] {
        [line] => {
            let _ = writeln!(out, "  entry \"{label}\" {{ {line} }}");
        }
        lines => {
            let _ = writeln!(out, "  entry \"{label}\" {{");
            for line in lines {
                let _ = writeln!(out, "    {line}");
            }
            let _ = writeln!(out, "  }}");
        }
    }
}

pub(super) fn rule(out: &mut String, rule: &Rule, trigger: &str) {
    let _ = writeln!(out, "rule \"{}\" {{\n  on = {trigger}", rule.name);
    if let Some(when) = &rule.when {
        let _ = writeln!(out, "  when = {when}");
    }
    for payout in &rule.tables {
        if let Payout::Table(table) = payout {
            let _ = writeln!(out, "  emit \"loot\" {{\n    table = {table}\n    count = 1\n  }}");
        }
    }
    let _ = writeln!(out, "}}\n");
}

/// Formats a chance as a decimal if four places are exact, and otherwise as a fraction.
pub(super) fn chance(chance: Chance) -> String {
    match chance.fraction() {
        (_, 1) => "1".to_owned(),
        (part, whole) if 10_000 % whole == 0 => decimal((part * (1_000_000 / whole)).into()),
        (part, whole) => format!("{part} / {whole}"),
    }
}

/// Formats a count or a number of rolls.
pub(super) fn range((min, max): (u32, u32)) -> String {
    match min == max {
        true => min.to_string(),
        false => format!("[{min}, {max}]"),
    }
}
