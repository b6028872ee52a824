//! Maps column headings to their meanings.

use std::collections::{BTreeMap, BTreeSet};

use super::{Question, Reading, Sheet, cell_ref};
use crate::import::report::{Effect, is_note};

/// The meaning of a column.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Column {
    /// The game's id for the dropped item.
    Item,
    /// The entry's label in the rules.
    Entry,
    /// A nested table to roll instead of dropping an item.
    Rolls,
    /// A relative weight.
    Weight,
    /// A probability or percentage.
    Chance,
    /// The minimum count.
    Min,
    /// The maximum count.
    Max,
    /// The count, as a number or a range.
    Count,
    /// The loot table that the row belongs to.
    Table,
}

/// Recognized headings, in lowercase without punctuation. The first of each is the name for `--column`.
const HEADINGS: [(Column, &[&str]); 9] = [
    (
        Column::Item,
        &[
            "item",
            "items",
            "item id",
            "item name",
            "id",
            "name",
            "drop",
            "loot",
            "reward",
            "gegenstand",
            "objet",
            "objeto",
            "предмет",
            "物品",
            "アイテム",
        ],
    ),
    (Column::Entry, &["entry"]),
    (Column::Rolls, &["rolls on"]),
    (
        Column::Weight,
        &["weight", "weights", "gewicht", "gewichtung", "poids", "peso", "вес", "权重", "重み"],
    ),
    (
        Column::Chance,
        &[
            "chance",
            "chances",
            "drop chance",
            "drop rate",
            "rate",
            "probability",
            "percent",
            "percentage",
            "odds",
            "wahrscheinlichkeit",
            "probabilité",
            "probabilidad",
            "chance percent",
            "шанс",
            "概率",
            "確率",
        ],
    ),
    (
        Column::Min,
        &[
            "min",
            "minimum",
            "min count",
            "min amount",
            "min quantity",
            "min qty",
            "count min",
            "amount min",
            "quantity min",
            "fewest",
            "from",
        ],
    ),
    (
        Column::Max,
        &[
            "max",
            "maximum",
            "max count",
            "max amount",
            "max quantity",
            "max qty",
            "count max",
            "amount max",
            "quantity max",
            "most",
            "to",
        ],
    ),
    (
        Column::Count,
        &[
            "count",
            "amount",
            "quantity",
            "qty",
            "stack",
            "anzahl",
            "menge",
            "quantité",
            "cantidad",
            "количество",
            "数量",
        ],
    ),
    (
        Column::Table,
        &[
            "table",
            "loot table",
            "chest",
            "drop table",
            "monster",
            "monster id",
            "monster name",
            "mob",
            "mob id",
            "npc",
            "enemy",
            "creature",
            "tabelle",
            "таблица",
        ],
    ),
];

/// Headings of columns that describe an item, besides notes.
const PROPERTIES: [&str; 12] = [
    "name",
    "rarity",
    "value",
    "category",
    "author",
    "lastupdated",
    "color",
    "colour",
    "quality",
    "tags",
    "cumulative",
    "expectedvalue",
];

fn is_property(heading: &str) -> bool {
    let heading = normalize(heading);
    PROPERTIES.contains(&&*heading) || heading.ends_with("price") || heading.ends_with("cost")
}

impl Column {
    /// Returns the column names that the command line accepts.
    pub fn names() -> impl Iterator<Item = &'static str> {
        HEADINGS.iter().filter_map(|(_, words)| words.first().copied())
    }

    /// Looks up a column by its command-line name.
    #[must_use]
    pub fn named(name: &str) -> Option<Column> {
        HEADINGS.iter().find(|(_, words)| words.first() == Some(&name)).map(|(column, _)| *column)
    }

    fn name(self) -> &'static str {
        let found = HEADINGS.iter().find(|(column, _)| *column == self);
        found.and_then(|(_, words)| words.first()).copied().unwrap_or("")
    }
}

/// The header row.
pub(super) struct Heading {
    /// The 1-based row number.
    pub(super) row: usize,
    columns: BTreeMap<Column, usize>,
    /// The number that means 100%, if the heading of the chances has a unit.
    pub(super) per: Option<u64>,
    /// The columns of chances that only restate the weights.
    derived: Vec<usize>,
}

impl Heading {
    pub(super) fn column(&self, column: Column) -> Option<usize> {
        self.columns.get(&column).copied()
    }

    /// Describes each column that has content and is not read. An unknown one may hold tables, counts or
    /// conditions, so it counts as changing the odds if an entry has a cell in it.
    pub(super) fn omissions(&self, sheet: &Sheet) -> Vec<(String, Effect)> {
        let is_read = |at: &usize| self.columns.values().any(|known| known == at);
        let (mut first_cells, mut in_entries) = (BTreeMap::new(), BTreeSet::new());
        for row in sheet.rows.iter().filter(|row| row.number >= self.row) {
            let texts = row.cells.iter().map(|cell| cell.text.trim()).enumerate();
            let texts = texts.filter(|(_, text)| !text.is_empty());
            let is_entry = row.number > self.row && texts.clone().any(|(at, _)| is_read(&at));
            for (at, text) in texts.filter(|(at, _)| !is_read(at)) {
                first_cells.entry(at).or_insert((row.number, text));
                in_entries.extend(is_entry.then_some(at));
            }
        }
        let describe = |(at, (row, text)): (usize, (usize, &str))| {
            let subject = match row == self.row {
                true => format!("the column `{text:.60}`"),
                false => "a column without a heading".to_owned(),
            };
            let is_descriptive = row == self.row && (is_note(text) || is_property(text));
            let place = format!("{} {}: {subject}", sheet.name, cell_ref(row, at));
            match is_descriptive || self.derived.contains(&at) || !in_entries.contains(&at) {
                true => (place, Effect::Nothing),
                false => (
                    place + ", which may hold tables, counts or conditions; see --column",
                    Effect::Odds,
                ),
            }
        };
        first_cells.into_iter().map(describe).collect()
    }
}

/// Returns the number of recognized columns. The delimiter with the highest score is the likeliest.
#[must_use]
pub fn score(sheet: &Sheet, reading: &Reading) -> usize {
    match find(sheet, reading) {
        Ok(found) => found.map_or(0, |heading| heading.columns.len()),
        // An ambiguous header has at least two recognized columns.
        Err(_) => 2,
    }
}

/// Finds the first row with headings for both an item and its weight or chance.
pub(super) fn find(sheet: &Sheet, reading: &Reading) -> Result<Option<Heading>, Question> {
    for row in &sheet.rows {
        let recognized: Vec<Option<Column>> =
            row.cells.iter().map(|cell| column(&cell.text, reading)).collect();
        let has =
            |kinds: &[Column]| recognized.iter().flatten().any(|column| kinds.contains(column));
        if !has(&[Column::Item, Column::Entry]) || !has(&[Column::Weight, Column::Chance]) {
            continue;
        }
        let mut heading =
            Heading { row: row.number, columns: BTreeMap::new(), per: None, derived: Vec::new() };
        for (at, (cell, column)) in row.cells.iter().zip(&recognized).enumerate() {
            let text = cell.text.trim();
            // Ignore a column if a more precise column has the same information.
            let is_redundant = |column: &Column| match column {
                Column::Chance => has(&[Column::Weight]),
                Column::Count => has(&[Column::Min, Column::Max]),
                _ => false,
            };
            let Some(column) = column.filter(|column| !is_redundant(column)) else {
                heading.derived.extend((*column == Some(Column::Chance)).then_some(at));
                continue;
            };
            if let Some(other) = heading.columns.insert(column, at) {
                let first = row.cells.get(other).map_or("", |cell| cell.text.trim());
                return Err(Question {
                    place: format!("{} {}", sheet.name, cell_ref(row.number, at)),
                    message: format!("`{first}` and `{text}` may both be the {}", column.name()),
                    choice: format!(
                        "pass --column {0}={first} or --column {0}={text}",
                        column.name()
                    ),
                });
            }
            if column == Column::Chance {
                heading.per = unit(text).1;
            }
        }
        return Ok(Some(heading));
    }
    Ok(None)
}

fn column(heading: &str, reading: &Reading) -> Option<Column> {
    let heading = heading.trim();
    let explicit =
        reading.columns.iter().find(|(_, name)| name.trim().eq_ignore_ascii_case(heading));
    if let Some((column, _)) = explicit {
        return Some(*column);
    }
    let (name, per) = unit(heading);
    let (word, without_unit) = (normalize(heading), normalize(name));
    let found = HEADINGS.iter().find(|(column, words)| {
        let word = if *column == Column::Chance && per.is_some() { &without_unit } else { &word };
        words.iter().any(|known| known.chars().filter(|c| *c != ' ').eq(word.chars()))
    });
    let column = found.map(|(column, _)| *column).or((heading == "%").then_some(Column::Chance))?;
    // An explicit `--column` disables detection for that column.
    let is_taken = reading.columns.iter().any(|(taken, _)| *taken == column);
    (!is_taken).then_some(column)
}

/// Splits a heading such as `Rate (1/10,000)` or `Chance %` into its name and the number that means 100%.
fn unit(heading: &str) -> (&str, Option<u64>) {
    if let Some((name, whole)) =
        ["1/", "/", "per ", "out of "].iter().find_map(|sign| heading.split_once(sign))
        && let Ok(per @ 1..) = normalize(whole).parse::<u64>()
    {
        return (name, Some(per));
    }
    let lower = heading.to_lowercase();
    let signs = [("%", 100), ("％", 100), ("percent", 100), ("‰", 1_000), ("‱", 10_000)];
    (heading, signs.into_iter().find(|(sign, _)| lower.contains(sign)).map(|(_, per)| per))
}

/// Keeps only letters and digits, in lowercase: `Min_Count` becomes `mincount`.
pub(super) fn normalize(heading: &str) -> String {
    heading.to_lowercase().replace(|c: char| !c.is_alphanumeric(), "")
}
