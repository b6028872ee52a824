//! Maps column headings to their meanings.

use std::collections::BTreeMap;

use super::{Question, Reading, Sheet, place};

/// What a column says.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Column {
    /// What falls, as the game calls it.
    Item,
    /// What the rules call the entry.
    Entry,
    /// The table that the entry rolls on instead.
    Rolls,
    /// A weight.
    Weight,
    /// A part of 1 or of 100 %.
    Chance,
    /// How many fall at least.
    Min,
    /// How many fall at most.
    Max,
    /// How many fall: a number or a range.
    Count,
    /// The loot table that the row belongs to.
    Table,
}

/// Headings by column, without capitals and signs. The first is what `--column` calls it.
const WORDS: [(Column, &[&str]); 9] = [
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

/// Headings of columns that are only for readers.
const NOTE_WORDS: [&str; 7] =
    ["note", "notes", "comment", "comments", "description", "remark", "remarks"];

impl Column {
    /// Names for the command line.
    pub fn names() -> impl Iterator<Item = &'static str> {
        WORDS.iter().filter_map(|(_, words)| words.first().copied())
    }

    /// The column of such a name.
    #[must_use]
    pub fn named(name: &str) -> Option<Column> {
        WORDS.iter().find(|(_, words)| words.first() == Some(&name)).map(|(column, _)| *column)
    }

    fn name(self) -> &'static str {
        let found = WORDS.iter().find(|(column, _)| *column == self);
        found.and_then(|(_, words)| words.first()).copied().unwrap_or("")
    }
}

/// The row that names the columns.
pub(super) struct Heading {
    /// Its number.
    pub(super) row: usize,
    columns: BTreeMap<Column, usize>,
    /// The number that means 100%, if the heading of the chances has a unit.
    pub(super) per: Option<u64>,
}

impl Heading {
    pub(super) fn column(&self, column: Column) -> Option<usize> {
        self.columns.get(&column).copied()
    }

    /// Describes each column that has content and is not read.
    pub(super) fn omissions(&self, sheet: &Sheet) -> Vec<String> {
        let mut first_cells = BTreeMap::new();
        for row in sheet.rows.iter().filter(|row| row.number >= self.row) {
            let texts = row.cells.iter().map(|cell| cell.text.trim()).enumerate();
            for (at, text) in texts.filter(|(_, text)| !text.is_empty()) {
                first_cells.entry(at).or_insert((row.number, text));
            }
        }
        first_cells.retain(|at, _| !self.columns.values().any(|known| known == at));
        let describe = |(at, (row, text)): (usize, (usize, &str))| {
            let what = match row == self.row {
                true => format!("the column `{text:.60}`"),
                false => "a column without a heading".to_owned(),
            };
            let effect = match NOTE_WORDS.contains(&tidy(text).as_str()) {
                true => "nothing",
                false => "odds, if it holds tables, counts, chances or conditions; see --column",
            };
            format!("{} {}: {what} (effect: {effect})", sheet.name, place(row, at))
        };
        first_cells.into_iter().map(describe).collect()
    }
}

/// How many columns of a sheet are known: of several ways to cut a text into cells the right one has most.
#[must_use]
pub fn score(sheet: &Sheet, reading: &Reading) -> usize {
    match find(sheet, reading) {
        Ok(found) => found.map_or(0, |heading| heading.columns.len()),
        // Two columns of one kind are columns.
        Err(_) => 2,
    }
}

/// The first row that names an item and how often it falls.
pub(super) fn find(sheet: &Sheet, reading: &Reading) -> Result<Option<Heading>, Question> {
    for row in &sheet.rows {
        let said: Vec<Option<Column>> =
            row.cells.iter().map(|cell| column(&cell.text, reading)).collect();
        let has = |wanted: &[Column]| said.iter().flatten().any(|column| wanted.contains(column));
        if !has(&[Column::Item, Column::Entry]) || !has(&[Column::Weight, Column::Chance]) {
            continue;
        }
        let mut heading = Heading { row: row.number, columns: BTreeMap::new(), per: None };
        for (at, (cell, column)) in row.cells.iter().zip(&said).enumerate() {
            let text = cell.text.trim();
            // Another column says the same, and more exactly.
            let is_said = |column: &Column| match column {
                Column::Chance => has(&[Column::Weight]),
                Column::Count => has(&[Column::Min, Column::Max]),
                _ => false,
            };
            let Some(column) = column.filter(|column| !is_said(column)) else {
                continue;
            };
            if let Some(other) = heading.columns.insert(column, at) {
                let first = row.cells.get(other).map_or("", |cell| cell.text.trim());
                return Err(Question {
                    place: format!("{} {}", sheet.name, place(row.number, at)),
                    message: format!("`{first}` and `{text}` may both be the {}", column.name()),
                    choice: format!(
                        "say --column {0}={first} or --column {0}={text}",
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
    let given = reading.columns.iter().find(|(_, name)| name.trim().eq_ignore_ascii_case(heading));
    if let Some((column, _)) = given {
        return Some(*column);
    }
    let (name, per) = unit(heading);
    let (word, without_unit) = (tidy(heading), tidy(name));
    let found = WORDS.iter().find(|(column, words)| {
        let word = if *column == Column::Chance && per.is_some() { &without_unit } else { &word };
        words.iter().any(|known| known.chars().filter(|c| *c != ' ').eq(word.chars()))
    });
    let column = found.map(|(column, _)| *column).or((heading == "%").then_some(Column::Chance))?;
    // Who said which column it is meant that one alone.
    let is_taken = reading.columns.iter().any(|(taken, _)| *taken == column);
    (!is_taken).then_some(column)
}

/// A heading without its unit, and the number that means 100%: `Rate (1/10,000)`, `Rate per 1000`, `Chance %`.
fn unit(heading: &str) -> (&str, Option<u64>) {
    if let Some((name, whole)) =
        ["1/", "/", "per ", "out of "].iter().find_map(|sign| heading.split_once(sign))
        && let Ok(per @ 1..) = tidy(whole).parse::<u64>()
    {
        return (name, Some(per));
    }
    let lower = heading.to_lowercase();
    let signs = [("%", 100), ("％", 100), ("percent", 100), ("‰", 1_000), ("‱", 10_000)];
    (heading, signs.into_iter().find(|(sign, _)| lower.contains(sign)).map(|(_, per)| per))
}

/// Lowercase letters and digits: `Min_Count` and `MinCount` are `mincount`.
pub(super) fn tidy(heading: &str) -> String {
    heading.to_lowercase().replace(|c: char| !c.is_alphanumeric(), "")
}
