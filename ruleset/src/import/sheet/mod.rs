//! Loot tables from spreadsheets: cells in, rules out.
//!
//! The sheet alone determines a cell's meaning: headings identify the columns, and unambiguous numbers
//! identify the decimal mark. The importer never guesses between two readings: a [`Question`] names the cell
//! and what to specify.

mod amount;
mod heading;
mod identity;
mod merge;
mod odds;
#[cfg(test)]
mod tests;

pub use crate::data::amount::Mark;
pub use heading::{Column, score};
pub use merge::{Change, Merged, merge};

use std::collections::BTreeMap;
use std::num::NonZeroU64;

use heading::Heading;
use odds::{Number, Unit};

use super::naming::no_id;
use super::ratio::split_range;
use crate::data::amount::parse;
use crate::data::cell::SPREADSHEET_ERRORS;
use crate::data::grid::letters;
use crate::data::is_total;
use crate::data::number::Exact;
use crate::lang::limits::{ITEM_COUNT_MAX, NAME_BYTES_MAX, TABLE_COUNT_MAX, WEIGHT_SUM_MAX};
use crate::loot::Chance;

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

/// How to read a sheet's chances.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Chances {
    /// The number that means 100%, for numbers without a unit. By default it is inferred for the whole column.
    pub per: Option<NonZeroU64>,
    /// Each row drops with its own chance, instead of one row for each roll.
    pub is_independent: bool,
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

impl Question {
    fn new(place: &str, message: impl Into<String>, choice: impl Into<String>) -> Question {
        Question { place: place.to_owned(), message: message.into(), choice: choice.into() }
    }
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
    /// The whole of which they are shares.
    denominator: u64,
    unit: Unit,
    /// The last entry was added to reach 100%.
    has_remainder: bool,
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
    Independent(Chance),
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
    tables_with(sheet, reading, Chances::default())
}

/// As [`tables`], with a stated unit or independent chances.
///
/// # Errors
/// Every ambiguity of the sheet.
pub fn tables_with(
    sheet: &Sheet,
    reading: &Reading,
    chances: Chances,
) -> Result<Tables, Vec<Question>> {
    let Some(heading) = heading::find(sheet, reading).map_err(|question| vec![question])? else {
        return Ok(Tables::default());
    };
    let mut reader = Reader {
        sheet,
        heading: &heading,
        reading,
        chances,
        left_out: heading.omissions(sheet),
        asked: Vec::new(),
        mark: Mark::Point,
    };
    match amount::mark(&reader.numbers(), reading.decimal) {
        Ok(mark) => reader.mark = mark,
        Err(question) => return Err(vec![question]),
    }
    let mut groups: Vec<(String, Vec<Drawn>)> = Vec::new();
    let mut known: BTreeMap<String, usize> = BTreeMap::new();
    for (name, row) in reader.rows() {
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
    // A row that could not be read would distort the unit and the sums.
    if !reader.asked.is_empty() {
        return Err(reader.asked);
    }
    let unit = reader.unit(&groups).map_err(|question| vec![question])?;
    let (mut tables, mut spellings) = (Vec::new(), BTreeMap::new());
    for (name, rows) in groups {
        if let Some(other) = spellings.insert(heading::tidy(&name), name.clone()) {
            reader.left_out.push(format!(
                "{}: the rows of `{name}` are not part of `{other}` (effect: odds, if both mean the same table)",
                sheet.name
            ));
        }
        match reader.table(name, rows, unit) {
            Ok(table) => tables.push(table),
            Err(question) => reader.asked.push(question),
        }
    }
    let Reader { asked, left_out, .. } = reader;
    if asked.is_empty() { Ok(Tables { tables, left_out }) } else { Err(asked) }
}

/// `C5`.
fn place(row: usize, column: usize) -> String {
    format!("{}{row}", letters(column))
}

/// An entry whose amount is not yet one of a whole.
struct Drawn {
    entry: Entry,
    number: Option<Number>,
}

struct Reader<'a> {
    sheet: &'a Sheet,
    heading: &'a Heading,
    reading: &'a Reading,
    chances: Chances,
    left_out: Vec<String>,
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

    /// The rows of entries, each with its table: the last one named in its row or above.
    fn rows(&mut self) -> Vec<(String, &'a Row)> {
        let says = [Column::Item, Column::Entry, Column::Rolls, self.amounts()];
        let is_entry = |row| says.iter().any(|column| self.cell(row, *column).is_some());
        let all: Vec<(&Row, bool)> = self.below().map(|row| (row, is_entry(row))).collect();
        let last = all.iter().rposition(|(_, is_entry)| *is_entry).unwrap_or(0);
        let (mut rows, mut name) = (Vec::new(), self.reading.table.as_str());
        for (at, (row, is_entry)) in all.into_iter().enumerate().take(last + 1) {
            if is_entry && !rows.is_empty() && self.is_sum(row, at == last) {
                let place = self.place(row, self.amounts());
                self.left_out.push(format!("{place}: the sum of the rows above"));
                continue;
            }
            name = self.cell(row, Column::Table).map_or(name, |cell| cell.text.trim());
            if !self.is_lost(row) && is_entry {
                // Longer names are rejected later; this bounds the copies.
                rows.push((name.chars().take(NAME_BYTES_MAX + 1).collect(), row));
            }
        }
        rows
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
            return Some(Drawn { entry, number: None });
        }
        // `cairn export table` writes an independent entry as `chance 1/128`.
        let independent = word.strip_prefix("chance ");
        let Some(number) = Number::parse(independent.unwrap_or(&word), self.mark_of(cell)) else {
            let text = cell.text.trim();
            let (message, choice) = match parse(text, self.mark_of(cell)) {
                Some(_) => (format!("{text} is below 0"), "write 0 or more"),
                None => (format!("`{text:.40}` is no number"), "write a number, or `guaranteed`"),
            };
            self.ask(row, column, message, choice);
            return None;
        };
        if independent.is_some() {
            let part = self.independent(number.share(1), &entry.place);
            entry.part = part.map_err(|question| self.asked.push(question)).ok()?;
        }
        Some(Drawn { entry, number: independent.is_none().then_some(number) })
    }

    fn mark_of(&self, cell: &Cell) -> Mark {
        if cell.kind == Kind::Number { Mark::Point } else { self.mark }
    }

    fn gives(&mut self, row: &'a Row) -> Option<Gives> {
        if let Some(cell) = self.cell(row, Column::Rolls) {
            return Some(Gives::Table(cell.text.trim().to_owned()));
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
                let (few, many) = split_range(cell.text.trim());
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
        let count = count.filter(|n| *n <= ITEM_COUNT_MAX);
        if count.is_none() {
            let message = match whole {
                Some(whole) => format!("{whole} is outside 0 to {ITEM_COUNT_MAX}"),
                None => format!("`{}` is no whole number", cell.text.trim()),
            };
            self.ask(row, column, message, "write how many fall at once, such as 1 or 10-50");
        }
        count
    }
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

    /// The cell of its first number.
    fn place(&self) -> &str {
        self.entries.first().map_or("", |entry| &entry.place)
    }

    /// Whether its weights cannot hold all decimals of its numbers.
    fn is_rounded(&self) -> bool {
        let Ok((_, unit)) = self.weights(None) else { return false };
        let is_cut =
            |entry: &Entry| matches!(entry.part, Part::Of(part) if part.scale() > unit.ilog10());
        self.entries.iter().any(is_cut)
    }

    /// Whole weights of its entries, 0 for those that are not drawn, and what 1 is among them. Shares are parts
    /// of `whole` where that is exact.
    fn weights(&self, whole: Option<u64>) -> Result<(Vec<u64>, u64), Question> {
        let parts: Vec<Option<Exact>> = (self.entries.iter())
            .map(|entry| match entry.part {
                Part::Of(part) => Some(part),
                Part::Guaranteed | Part::Independent(_) | Part::Never => None,
            })
            .collect();
        let of_whole = whole.filter(|_| self.is_share).and_then(|whole| {
            let share = |part: Exact| {
                let product = part.times(whole)?;
                product.is_multiple_of(self.denominator).then(|| product / self.denominator)
            };
            let one = |part: &Option<Exact>| part.map_or(Some(0), share);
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
                return Ok((
                    weights,
                    10_u64.saturating_pow(scale).saturating_mul(self.denominator),
                ));
            }
        }
        Err(Question {
            place: self.place().to_owned(),
            message: format!(
                "the numbers of `{}` do not fit whole weights up to {WEIGHT_SUM_MAX}",
                self.name
            ),
            choice: "write fewer digits, or divide them all by the same number".to_owned(),
        })
    }
}
