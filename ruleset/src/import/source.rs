//! The declarations to generate, and their source text.

use std::fmt::Write as _;

use super::naming::{Naming, bare, word};
use crate::data::number::decimal;
use crate::lang::limits::ENTRY_COUNT_MAX;
use crate::loot::Chance;
use crate::scope::is_hidden;

/// What an entry gives.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Gives {
    /// An item, as the game calls it.
    Item(String),
    /// Rolls on a table, by its name here.
    Table(String),
    /// Rolls on the table of another document, by its index.
    Document(usize),
}

/// An entry as it will stand in a table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Entry {
    pub(super) gives: Gives,
    /// An entry with neither a weight nor a chance is guaranteed.
    pub(super) weight: Option<u64>,
    pub(super) chance: Option<Chance>,
    pub(super) count: (u32, u32),
    /// An expression.
    pub(super) when: Option<String>,
    /// The trigger's fields in it.
    pub(super) fields: Vec<String>,
}

/// A loot table.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Table {
    pub(super) name: String,
    /// What the game calls it, where it rolls it by itself.
    pub(super) id: Option<String>,
    /// The trigger whose fields it reads then.
    pub(super) on: Option<String>,
    pub(super) rolls: (u32, u32),
    /// The rolls draw without replacement.
    pub(super) is_unique: bool,
    pub(super) entries: Vec<Entry>,
}

impl Table {
    /// The declaration, with entries named after what they give.
    pub(super) fn text(&self) -> String {
        let (mut text, mut labels) = (String::new(), Naming::default());
        table(&mut text, self, |wanted| labels.fresh(wanted));
        text
    }
}

/// A rule that gives loot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Rule {
    pub(super) name: String,
    pub(super) when: Option<String>,
    pub(super) tables: Vec<Gives>,
}

/// Text that may stand in a comment: one line of printable ASCII, and the letters of any script.
pub(super) fn remark(text: &str) -> String {
    let shown = |c: char| {
        if matches!(c, ' '..='~') || (c.is_alphanumeric() && !is_hidden(c)) { c } else { '?' }
    };
    text.chars().take(300).map(shown).collect()
}

/// The document that a file was made of, as its first line says.
pub(super) fn origin(text: &str) -> Option<&str> {
    let said = text.lines().next()?.strip_prefix("# From ")?.strip_suffix('.')?;
    match said.ends_with(')') {
        true => said.rsplit_once(" (").map(|(path, _)| path),
        false => Some(said),
    }
}

/// A text of the language. What it cannot hold is refused by the compiler, which is listed.
pub(super) fn quoted(text: &str) -> String {
    format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n"))
}

/// What an entry is called that gives this.
fn called(gives: &Gives) -> String {
    match gives {
        Gives::Item(id) => match id.strip_prefix('#') {
            Some(tag) => word(&format!("tag_{}", bare(tag))),
            None => word(bare(id)),
        },
        Gives::Table(name) => name.clone(),
        Gives::Document(_) => "nothing".to_owned(),
    }
}

/// The same odds with at most as many entries as a table may have: those without a condition move to tables
/// inside it, as often as that is needed. The table itself is the last.
pub(super) fn divided(
    mut table: Table,
    fresh: &mut impl FnMut(&str) -> String,
) -> Result<Vec<Table>, String> {
    let mut made = Vec::new();
    while table.entries.len() > ENTRY_COUNT_MAX {
        let (free, mut kept): (Vec<_>, Vec<_>) = std::mem::take(&mut table.entries)
            .into_iter()
            .partition(|entry| entry.when.is_none() && entry.weight.is_some());
        if kept.len() >= ENTRY_COUNT_MAX {
            let count = kept.len();
            return Err(format!(
                "{count} entries with conditions of their own, limit {ENTRY_COUNT_MAX}"
            ));
        }
        for chunk in free.chunks(ENTRY_COUNT_MAX) {
            let name = fresh(&format!("{}_part", table.name));
            kept.push(Entry {
                gives: Gives::Table(name.clone()),
                weight: Some(chunk.iter().filter_map(|entry| entry.weight).sum()),
                chance: None,
                count: (1, 1),
                when: None,
                fields: Vec::new(),
            });
            made.push(Table { name, rolls: (1, 1), entries: chunk.to_vec(), ..Table::default() });
        }
        table.entries = kept;
    }
    made.push(table);
    Ok(made)
}

pub(super) fn ruleset(out: &mut String, name: &str, context: &str) {
    let _ = writeln!(out, "ruleset \"{name}\" {{\n  dialect = 1\n  context = \"{context}\"\n}}\n");
}

/// Fields with their types, each with a remark above it when there is one.
pub(super) fn trigger(out: &mut String, name: &str, fields: &[(String, String, Option<String>)]) {
    if fields.is_empty() {
        let _ = writeln!(out, "trigger \"{name}\" {{ fields = {{}} }}\n");
        return;
    }
    let _ = writeln!(out, "trigger \"{name}\" {{\n  fields = {{");
    for (field, ty, above) in fields {
        if let Some(above) = above {
            let _ = writeln!(out, "    # {}", remark(above));
        }
        let _ = writeln!(out, "    {field} = {ty}");
    }
    let _ = writeln!(out, "  }}\n}}\n");
}

/// A table; `label` gives each entry its label in this table.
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
        entry(out, one, &label(&called(&one.gives)));
    }
    let _ = writeln!(out, "}}\n");
}

/// An entry of a table, by its label there.
pub(super) fn entry(out: &mut String, entry: &Entry, label: &str) {
    let mut lines = Vec::new();
    lines.push(match (entry.weight, entry.chance) {
        (Some(weight), _) => format!("weight = {weight}"),
        (None, Some(odds)) => format!("chance = {}", chance(odds)),
        (None, None) => "guaranteed = true".to_owned(),
    });
    match &entry.gives {
        Gives::Item(item) if item != label => lines.push(format!("item = {}", quoted(item))),
        Gives::Table(table) => lines.push(format!("table = {table}")),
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
    for gives in &rule.tables {
        if let Gives::Table(table) = gives {
            let _ = writeln!(out, "  emit \"loot\" {{\n    table = {table}\n    count = 1\n  }}");
        }
    }
    let _ = writeln!(out, "}}\n");
}

/// A chance as a decimal if it has a short one, and otherwise as a fraction.
pub(super) fn chance(chance: Chance) -> String {
    match chance.fraction() {
        (_, 1) => "1".to_owned(),
        (part, whole) if 10_000 % whole == 0 => decimal((part * (1_000_000 / whole)).into()),
        (part, whole) => format!("{part} / {whole}"),
    }
}

/// A count or a number of rolls.
pub(super) fn range((few, many): (u32, u32)) -> String {
    match few == many {
        true => few.to_string(),
        false => format!("[{few}, {many}]"),
    }
}
