//! Loot tables from spreadsheets: cells in, rules out.
//!
//! The sheet alone determines a cell's meaning: headings identify the columns, and unambiguous numbers
//! identify the decimal mark. The importer never guesses between two readings: a [`Question`] names the cell
//! and what to specify.

mod amount;
mod heading;
mod merge;
#[cfg(test)]
mod tests;

pub use crate::data::amount::Mark;
pub use heading::{Column, score};
pub use merge::{Change, Merged, merge};

use std::collections::BTreeMap;

use heading::Heading;

use super::naming::no_id;
use crate::data::amount::{Amount, parse};
use crate::data::cell::SPREADSHEET_ERRORS;
use crate::data::grid::letters;
use crate::data::is_total;
use crate::data::number::Exact;
use crate::lang::limits::{ITEM_COUNT_MAX, TABLE_COUNT_MAX, WEIGHT_SUM_MAX};

/// A sheet as its program saved it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Sheet {
    /// Its file, and its own name where there are several.
    pub name: String,
    /// In order; empty ones may be missing.
    pub rows: Vec<Row>,
    /// The encoding, where that was a guess.
    pub guessed: Option<String>,
}

/// A row of a sheet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Row {
    /// From 1, as spreadsheets count.
    pub number: usize,
    /// From column A on.
    pub cells: Vec<Cell>,
}

/// What a cell holds.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Cell {
    /// As written; a number that its program knows as one has a point.
    pub text: String,
    /// What the program takes it for.
    pub kind: Kind,
}

/// What a program takes a cell for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Kind {
    /// Text, and everything of a text file.
    #[default]
    Text,
    /// A number.
    Number,
    /// A day or a time, which may have been typed as `1-2` or `MAR1`.
    Date,
}

/// What the sheet does not say.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Reading {
    /// Columns whose headings are known to somebody else only.
    pub columns: Vec<(Column, String)>,
    /// What stands before decimals.
    pub decimal: Option<Mark>,
    /// What chances mean that are not 100 % together.
    pub rest: Option<Rest>,
    /// Name of the table where no column says it.
    pub table: String,
    /// That name is the game's, and not only that of a file.
    pub is_id: bool,
}

/// What chances mean that are not 100 % together.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rest {
    /// The rest gives nothing.
    Nothing,
    /// They are shares of their sum.
    Shared,
}

/// Something that only the author of a sheet knows.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{place}: {message}")]
pub struct Question {
    /// The cell, as in `loot.csv C5`.
    pub place: String,
    /// What it holds, and what that may mean.
    pub message: String,
    /// What to say or to change.
    pub choice: String,
}

/// A loot table of a sheet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Table {
    name: String,
    /// As the sheet calls it.
    called: String,
    /// The game's own name, where it cannot be one here.
    id: Option<String>,
    entries: Vec<Entry>,
    /// Amounts are shares of a whole.
    is_share: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Entry {
    /// `loot.csv C5`: where its weight stands.
    place: String,
    /// What the rules call it, where the sheet says so.
    label: Option<String>,
    gives: Gives,
    part: Part,
    /// Absent where the sheet says nothing.
    count: Option<(u32, u32)>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Gives {
    Item(String),
    Table(String),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Part {
    Guaranteed,
    /// Above 0.
    Of(Exact),
    Never,
}

/// What was found in a sheet.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Tables {
    /// In order of their first rows.
    pub tables: Vec<Table>,
    /// What of the sheet is not in them, a sentence each.
    pub left_out: Vec<String>,
}

/// Reads the loot tables of a sheet; none where no row names the columns that it takes.
///
/// # Errors
/// Everything that the sheet leaves open.
pub fn tables(sheet: &Sheet, reading: &Reading) -> Result<Tables, Vec<Question>> {
    let Some(heading) = heading::find(sheet, reading).map_err(|question| vec![question])? else {
        return Ok(Tables::default());
    };
    let mut reader = Reader { sheet, heading: &heading, asked: Vec::new(), mark: Mark::Point };
    match amount::mark(&reader.numbers(), reading.decimal) {
        Ok(mark) => reader.mark = mark,
        Err(question) => return Err(vec![question]),
    }
    let mut found = Tables::default();
    for (heading, cell) in &heading.ignored {
        found.left_out.push(format!("{} {cell}: the column `{heading}`", sheet.name));
    }
    let mut groups: Vec<(String, Vec<Drawn>)> = Vec::new();
    let mut known: BTreeMap<String, usize> = BTreeMap::new();
    let mut above: Option<String> = None;
    for row in reader.rows(&mut found.left_out) {
        let name = reader.name(row, above.as_deref(), reading);
        above = Some(name.clone());
        let Some(drawn) = reader.row(row) else { continue };
        let at = *known.entry(name.clone()).or_insert(groups.len());
        if at == TABLE_COUNT_MAX {
            let message = format!("more than {TABLE_COUNT_MAX} loot tables");
            reader.ask(row, Column::Table, message, "import them in several steps");
            break;
        }
        match groups.get_mut(at) {
            Some((_, rows)) => rows.push(drawn),
            None => groups.push((name, vec![drawn])),
        }
    }
    for (name, rows) in groups {
        if let Some(table) = reader.table(name, rows, reading, &mut found.left_out) {
            found.tables.push(table);
        }
    }
    if reader.asked.is_empty() { Ok(found) } else { Err(reader.asked) }
}

/// `C5`.
fn place(row: usize, column: usize) -> String {
    format!("{}{row}", letters(column))
}

/// An entry whose amount is not yet one of a whole.
struct Drawn {
    entry: Entry,
    amount: Option<Amount>,
}

struct Reader<'a> {
    sheet: &'a Sheet,
    heading: &'a Heading,
    mark: Mark,
    asked: Vec<Question>,
}

impl<'a> Reader<'a> {
    fn cell(&self, row: &'a Row, column: Column) -> Option<&'a Cell> {
        let cell = row.cells.get(self.heading.column(column)?)?;
        (!cell.text.trim().is_empty()).then_some(cell)
    }

    fn place(&self, row: &Row, column: Column) -> String {
        let at = self.heading.column(column).unwrap_or_default();
        format!("{} {}", self.sheet.name, place(row.number, at))
    }

    fn ask(&mut self, row: &Row, column: Column, message: String, choice: impl Into<String>) {
        let place = self.place(row, column);
        self.asked.push(Question { place, message, choice: choice.into() });
    }

    /// The column that says how often an entry falls.
    fn amounts(&self) -> Column {
        let has = self.heading.column(Column::Weight).is_some();
        if has { Column::Weight } else { Column::Chance }
    }

    fn below(&self) -> impl Iterator<Item = &'a Row> + use<'a> {
        let first = self.heading.row;
        self.sheet.rows.iter().filter(move |row| row.number > first)
    }

    /// Every cell that should hold a number, with its place.
    fn numbers(&self) -> Vec<(String, &'a Cell)> {
        let columns = [self.amounts(), Column::Min, Column::Max, Column::Count];
        let mut numbers = Vec::new();
        for row in self.below() {
            for column in columns {
                let cell = self.cell(row, column);
                numbers.extend(cell.map(|cell| (self.place(row, column), cell)));
            }
        }
        numbers
    }

    /// Whether a row is the sum of those above.
    fn is_sum(&self, row: &'a Row, is_last: bool) -> bool {
        let says = |column| self.cell(row, column).map(|cell| is_total(&cell.text));
        if self.cell(row, Column::Rolls).is_some() {
            return false;
        }
        match (says(Column::Item), says(Column::Entry)) {
            // An export names its entries in both.
            (Some(_), Some(_)) => false,
            (Some(is_sum), None) | (None, Some(is_sum)) => is_sum,
            (None, None) => says(Column::Table).unwrap_or(is_last),
        }
    }

    /// Rows that say something of an entry. Sums are none.
    fn rows(&self, left_out: &mut Vec<String>) -> Vec<&'a Row> {
        let says = [Column::Item, Column::Entry, Column::Rolls, self.amounts()];
        let is_row = |&row: &&'a Row| says.iter().any(|column| self.cell(row, *column).is_some());
        let all: Vec<&Row> = self.below().filter(is_row).collect();
        let mut rows = Vec::new();
        for (at, row) in all.iter().copied().enumerate() {
            if at > 0 && self.is_sum(row, at + 1 == all.len()) {
                let place = self.place(row, self.amounts());
                left_out.push(format!("{place}: the sum of the rows above"));
            } else {
                rows.push(row);
            }
        }
        rows
    }

    /// The table of a row: what its column says, in merged cells that above.
    fn name(&self, row: &'a Row, above: Option<&str>, reading: &Reading) -> String {
        match (self.cell(row, Column::Table), self.heading.column(Column::Table), above) {
            (Some(cell), ..) => cell.text.trim().to_owned(),
            (None, Some(_), Some(above)) => above.to_owned(),
            _ => reading.table.clone(),
        }
    }

    /// Asks about a name that may not be what somebody typed.
    fn is_lost(&mut self, row: &'a Row) -> bool {
        for column in [Column::Table, Column::Entry, Column::Item, Column::Rolls] {
            let Some(cell) = self.cell(row, column) else { continue };
            let text = cell.text.trim();
            if cell.kind == Kind::Date {
                let message =
                    "it holds a date, which `1-2` or `MAR1` becomes when it is typed".to_owned();
                self.ask(row, column, message, "format the cell as text, and write the name again");
                return true;
            }
            if SPREADSHEET_ERRORS.contains(&text) {
                let message = format!("it holds the error {text} instead of a name");
                self.ask(row, column, message, "mend its formula, or write the name");
                return true;
            }
            if let Some(encoding) = self.sheet.guessed.as_ref().filter(|_| !text.is_ascii()) {
                let message = format!(
                    "it reads `{text}` if the file is in {encoding}, which it does not say"
                );
                let choice = format!(
                    "say --encoding {encoding} if that is right, else the right one, such as windows-1251, \
                     shift_jis or gbk; or save the file as UTF-8"
                );
                self.ask(row, column, message, choice);
                return true;
            }
        }
        false
    }

    fn row(&mut self, row: &'a Row) -> Option<Drawn> {
        if self.is_lost(row) {
            return None;
        }
        let gives = self.gives(row)?;
        let label = self.cell(row, Column::Entry).map(|cell| cell.text.trim().to_owned());
        let column = self.amounts();
        let Some(cell) = self.cell(row, column) else {
            let what = match &gives {
                Gives::Item(name) | Gives::Table(name) => name,
            };
            let message = format!("it is empty, and `{what}` needs a number there");
            self.ask(row, column, message, "write one, 0 for what never falls, or remove the row");
            return None;
        };
        let count = self.count(row)?;
        let word = cell.text.trim().to_lowercase();
        let mut entry =
            Entry { place: self.place(row, column), label, gives, part: Part::Never, count };
        if word == "guaranteed" || word == "always" {
            entry.part = Part::Guaranteed;
            return Some(Drawn { entry, amount: None });
        }
        let Some(amount) = parse(&cell.text, self.mark_of(cell)) else {
            self.ask(row, column, no_number(cell), "write a number, or `guaranteed`");
            return None;
        };
        if amount.is_negative() {
            self.ask(row, column, format!("{} is below 0", cell.text.trim()), "write 0 or more");
            return None;
        }
        Some(Drawn { entry, amount: Some(amount) })
    }

    fn mark_of(&self, cell: &Cell) -> Mark {
        if cell.kind == Kind::Number { Mark::Point } else { self.mark }
    }

    fn gives(&mut self, row: &'a Row) -> Option<Gives> {
        if let Some(cell) = self.cell(row, Column::Rolls) {
            return Some(Gives::Table(super::word(&cell.text)));
        }
        let column =
            if self.heading.column(Column::Item).is_some() { Column::Item } else { Column::Entry };
        let Some(cell) = self.cell(row, column).or_else(|| self.cell(row, Column::Entry)) else {
            let message = "it is empty, and the row has a number".to_owned();
            self.ask(row, column, message, "name the item, or remove the row");
            return None;
        };
        let item = unguarded(cell.text.trim());
        let item = item.as_str();
        if let Some(reason) = no_id(item) {
            let shown: String = item.chars().take(40).collect();
            let message = format!("`{shown}` cannot name an item: {reason}");
            self.ask(row, column, message, "write what the game calls it");
            return None;
        }
        Some(Gives::Item(item.to_owned()))
    }

    /// How many fall: a number, `10-50`, or two columns. The outer `None` is a mistake.
    fn count(&mut self, row: &'a Row) -> Option<Option<(u32, u32)>> {
        let (few, many) = match self.cell(row, Column::Count) {
            Some(cell) => {
                let text = cell.text.trim();
                let ends = ["–", "-", "..", " to ", "~"].iter().find_map(|by| text.split_once(by));
                let (few, many) = ends.unwrap_or((text, text));
                (
                    self.whole(row, Column::Count, few, cell)?,
                    self.whole(row, Column::Count, many, cell)?,
                )
            }
            None => {
                let mut end = |column| match self.cell(row, column) {
                    Some(cell) => self.whole(row, column, &cell.text, cell).map(Some),
                    None => Some(None),
                };
                let ends = (end(Column::Min)?, end(Column::Max)?);
                let has = |column| self.heading.column(column).is_some();
                match ends {
                    (None, None) => return Some(None),
                    (few, many) if few.is_some() && many.is_some() => (few?, many?),
                    (few, _) if has(Column::Min) && has(Column::Max) => {
                        let column = if few.is_some() { Column::Max } else { Column::Min };
                        let message = "it is empty, and the other end is not".to_owned();
                        self.ask(row, column, message, "write both, or none for 1");
                        return None;
                    }
                    (few, many) => (few.or(many)?, many.or(few)?),
                }
            }
        };
        if few > many {
            let column =
                [Column::Count, Column::Min].into_iter().find(|c| self.cell(row, *c).is_some());
            let message = format!("from {few} to {many} is no range");
            self.ask(row, column.unwrap_or(Column::Min), message, "write the smaller number first");
            return None;
        }
        Some(Some((few, many)))
    }

    fn whole(&mut self, row: &Row, column: Column, text: &str, cell: &Cell) -> Option<u32> {
        let number = parse(text, self.mark_of(cell)).filter(|amount| !amount.is_percent);
        let whole = number.and_then(|amount| amount.exact.whole());
        let count = whole.and_then(|n| u32::try_from(n).ok());
        let count = count.filter(|n| (1..=ITEM_COUNT_MAX).contains(n));
        if count.is_none() {
            let message = match whole {
                Some(whole) => format!("{whole} is outside 1 to {ITEM_COUNT_MAX}"),
                None => format!("`{}` is no whole number", cell.text.trim()),
            };
            self.ask(row, column, message, "write how many fall at once, such as 1 or 10-50");
        }
        count
    }

    /// Amounts become parts of one whole, or weights.
    fn table(
        &mut self,
        called: String,
        mut rows: Vec<Drawn>,
        reading: &Reading,
        left_out: &mut Vec<String>,
    ) -> Option<Table> {
        let name = super::word(&called);
        let is_id = name != called && (reading.is_id || called != reading.table);
        if let Some(reason) = no_id(&called).filter(|_| is_id) {
            let place = rows.first().map_or_else(String::new, |row| row.entry.place.clone());
            let shown: String = called.chars().take(40).collect();
            let message = format!("`{shown}` cannot name its table: {reason}");
            self.asked.push(Question { place, message, choice: "rename it".to_owned() });
            return None;
        }
        let amounts: Vec<(&str, Amount)> =
            rows.iter().filter_map(|row| Some((row.entry.place.as_str(), row.amount?))).collect();
        let is_share =
            self.amounts() == Column::Chance || amounts.iter().any(|(_, one)| one.is_percent);
        let mut missing = None;
        let parts: Vec<Exact> = if is_share {
            match amount::shares(&amounts, self.heading.is_percent, reading.rest) {
                Ok(shares) => {
                    missing = shares.nothing;
                    let place = amounts.first().map_or("", |(place, _)| place);
                    left_out.extend(shares.rounded.map(|sum| {
                        format!(
                            "{place}: what {sum} % together differ from 100 %, taken for rounding"
                        )
                    }));
                    shares.parts
                }
                Err(question) => {
                    self.asked.push(question);
                    return None;
                }
            }
        } else {
            amounts.iter().map(|(_, one)| one.exact).collect()
        };
        let drawn = rows.iter_mut().filter(|row| row.amount.is_some());
        for (row, part) in drawn.zip(parts) {
            row.entry.part = if part.whole() == Some(0) { Part::Never } else { Part::Of(part) };
        }
        let mut entries: Vec<Entry> = rows.into_iter().map(|row| row.entry).collect();
        if let Some(missing) = missing {
            let place = self.sheet.name.clone();
            let gives = Gives::Item("nothing".to_owned());
            entries.push(Entry { place, label: None, gives, part: Part::Of(missing), count: None });
        }
        let id = is_id.then(|| called.clone());
        Some(Table { name, called, id, entries, is_share })
    }
}

fn no_number(cell: &Cell) -> String {
    let shown: String = cell.text.trim().chars().take(40).collect();
    format!("`{shown}` is no number")
}

/// Where a spreadsheet may begin a cell within a text and take the rest for a formula: at its start, and behind
/// what separates cells in some country.
fn formulas(text: &str) -> impl Iterator<Item = usize> + '_ {
    let behind = text.match_indices([';', ',', '\t']).map(|(at, _)| at + 1);
    std::iter::once(0).chain(behind).filter(move |at| {
        let rest = text.get(*at..).unwrap_or("");
        rest.trim_start_matches(['\'', '"', ' ']).starts_with(['=', '+', '-', '@', '\t', '\r'])
    })
}

/// A text that no spreadsheet calculates: an apostrophe stands before each formula.
#[must_use]
pub fn guarded(text: &str) -> String {
    let (mut safe, mut done) = (String::with_capacity(text.len() + 1), 0);
    for at in formulas(text) {
        safe.push_str(&text[done..at]);
        safe.push('\'');
        done = at;
    }
    safe + &text[done..]
}

/// The text that was [`guarded`].
fn unguarded(text: &str) -> String {
    let (mut plain, mut done) = (String::with_capacity(text.len()), 0);
    for at in formulas(text).filter(|at| text[*at..].starts_with('\'')) {
        plain.push_str(&text[done..at]);
        done = at + 1;
    }
    plain + &text[done..]
}

impl Table {
    /// What the rules call it.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Whole weights of its entries, 0 for those that are not drawn, and what 1 is among them. Shares are parts
    /// of `whole` where that is exact.
    fn weights(&self, whole: Option<u64>) -> Result<(Vec<u64>, u64), Question> {
        let parts: Vec<Option<Exact>> = (self.entries.iter())
            .map(|entry| match entry.part {
                Part::Of(part) => Some(part),
                Part::Guaranteed | Part::Never => None,
            })
            .collect();
        let of_whole = whole.filter(|_| self.is_share).and_then(|whole| {
            let one = |part: &Option<Exact>| part.map_or(Some(0), |part| part.times(whole));
            Some((parts.iter().map(one).collect::<Option<Vec<u64>>>()?, whole))
        });
        if let Some(weights) = of_whole {
            return Ok(weights);
        }
        let most = parts.iter().flatten().map(|part| part.scale()).max().unwrap_or(0);
        for scale in (0..=most).rev() {
            let unit = |part: &Option<Exact>| match part {
                Some(part) => {
                    part.rounded(scale).and_then(|n| u64::try_from(n).ok()).filter(|n| *n > 0)
                }
                None => Some(0),
            };
            let weights: Option<Vec<u64>> = parts.iter().map(unit).collect();
            let Some(weights) = weights else { break };
            let sum = weights.iter().try_fold(0_u64, |sum, weight| sum.checked_add(*weight));
            if sum.is_some_and(|sum| sum <= WEIGHT_SUM_MAX) {
                return Ok((weights, 10_u64.saturating_pow(scale)));
            }
        }
        Err(Question {
            place: self.entries.first().map_or_else(String::new, |entry| entry.place.clone()),
            message: format!(
                "the numbers of `{}` do not fit whole weights up to {WEIGHT_SUM_MAX}",
                self.name
            ),
            choice: "write fewer digits, or divide them all by the same number".to_owned(),
        })
    }
}
