//! Imports loot tables from spreadsheets.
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

use super::Effect;
use super::naming::id_error;
use super::ratio::split_range;
use crate::data::amount::parse;
use crate::data::cell::SPREADSHEET_ERRORS;
use crate::data::grid::column_letters;
use crate::data::is_total;
use crate::data::number::Exact;
use crate::lang::limits::{ITEM_COUNT_MAX, NAME_BYTES_MAX, TABLE_COUNT_MAX, WEIGHT_SUM_MAX};
use crate::loot::Chance;

/// The contents of one worksheet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Sheet {
    /// The file name, plus the sheet name if the file has several sheets.
    pub name: String,
    /// The rows in order. Empty rows may be absent.
    pub rows: Vec<Row>,
    /// The text encoding, if it had to be guessed.
    pub guessed: Option<String>,
}

/// A row of a sheet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Row {
    /// The 1-based row number.
    pub number: usize,
    /// The cells, starting at column A.
    pub cells: Vec<Cell>,
}

/// The content of a cell.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Cell {
    /// The cell's text. A [`Kind::Number`] always uses a decimal point.
    pub text: String,
    /// The cell's type.
    pub kind: Kind,
}

/// The type that the spreadsheet application stored for a cell.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Kind {
    /// Text, including every cell of a text file.
    #[default]
    Text,
    /// A number.
    Number,
    /// A date or time, possibly auto-converted from input such as `1-2` or `MAR1`.
    Date,
}

/// Options that resolve a sheet's ambiguities.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Reading {
    /// Explicit assignments of headings to columns.
    pub columns: Vec<(Column, String)>,
    /// The decimal mark.
    pub decimal: Option<Mark>,
    /// The interpretation of chances that do not add up to 100%.
    pub rest: Option<Rest>,
    /// The table name to use if no column provides one.
    pub table: String,
    /// Whether `table` is the game's id for the table, rather than just a file name.
    pub is_id: bool,
}

/// The interpretation of chances that do not add up to 100%.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rest {
    /// The remainder drops nothing.
    Nothing,
    /// The chances are normalized by their sum.
    Shared,
}

/// Options for reading a sheet's chances.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Chances {
    /// The number that means 100%, for numbers without a unit. By default it is inferred for the whole column.
    pub per: Option<NonZeroU64>,
    /// Each row drops with its own chance, instead of one row for each roll.
    pub is_independent: bool,
}

/// An error or ambiguity that the sheet's author must resolve.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{place}: {message}")]
pub struct Question {
    /// The cell, as in `loot.csv C5`.
    pub place: String,
    /// A description of the problem.
    pub message: String,
    /// A hint that names the option to pass or the edit to make.
    pub choice: String,
}

impl Question {
    fn new(location: &str, message: impl Into<String>, hint: impl Into<String>) -> Question {
        Question { place: location.to_owned(), message: message.into(), choice: hint.into() }
    }
}

/// A loot table of a sheet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Table {
    name: String,
    /// The table's name in the sheet.
    raw_name: String,
    /// The game's id, if it is not a valid name in the rules.
    id: Option<String>,
    entries: Vec<Entry>,
    /// Whether the numbers are probabilities rather than weights.
    is_probability: bool,
    /// The common denominator of the probabilities.
    denominator: u64,
    unit: Unit,
    /// The last entry was added to reach 100%.
    has_remainder: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Entry {
    /// The cell with the entry's weight, such as `loot.csv C5`.
    location: String,
    /// The entry's label, if the sheet provides one.
    label: Option<String>,
    payout: Payout,
    odds: Odds,
    /// `None` if the sheet specifies no count.
    count: Option<(u32, u32)>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Payout {
    Item(String),
    Table(String),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Odds {
    Guaranteed,
    /// A positive weight or share.
    Weighted(Exact),
    Independent(Chance),
    Never,
}

/// The loot tables read from a sheet.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Tables {
    /// The tables, ordered by their first row.
    pub tables: Vec<Table>,
    /// One message for each part of the sheet that was omitted.
    pub left_out: Vec<String>,
    /// Whether one of those omissions changes the odds, or may.
    pub changes_odds: bool,
}

/// Reads the loot tables of a sheet. Returns no tables if there is no recognizable header row.
///
/// # Errors
/// Every error and ambiguity in the sheet.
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
        left_out: Vec::new(),
        changes_odds: false,
        errors: Vec::new(),
        mark: Mark::Point,
    };
    heading.omissions(sheet).into_iter().for_each(|(text, effect)| reader.omit(text, effect));
    match amount::mark(&reader.numbers(), reading.decimal) {
        Ok(mark) => reader.mark = mark,
        Err(question) => return Err(vec![question]),
    }
    let mut groups: Vec<(String, Vec<RawEntry>)> = Vec::new();
    let mut known: BTreeMap<String, usize> = BTreeMap::new();
    for (name, row) in reader.rows() {
        let Some(parsed) = reader.row(row) else { continue };
        let at = *known.entry(name.clone()).or_insert(groups.len());
        if at == TABLE_COUNT_MAX {
            let message = format!("more than {TABLE_COUNT_MAX} loot tables");
            reader.reject(row, Column::Table, message, "import them in several steps");
            break;
        }
        match groups.get_mut(at) {
            Some((_, rows)) => rows.push(parsed),
            None => groups.push((name, vec![parsed])),
        }
    }
    // A row that could not be read would distort the unit and the sums.
    if !reader.errors.is_empty() {
        return Err(reader.errors);
    }
    let unit = reader.unit(&groups).map_err(|question| vec![question])?;
    let (mut tables, mut spellings) = (Vec::new(), BTreeMap::new());
    for (name, rows) in groups {
        if let Some(other) = spellings.insert(heading::normalize(&name), name.clone()) {
            reader.left_out.push(format!(
                "{}: the rows of `{name}` are not part of `{other}`; for one table, use one spelling",
                sheet.name
            ));
        }
        match reader.table(name, rows, unit) {
            Ok(table) => tables.push(table),
            Err(question) => reader.errors.push(question),
        }
    }
    let Reader { errors, left_out, changes_odds, .. } = reader;
    if errors.is_empty() { Ok(Tables { tables, left_out, changes_odds }) } else { Err(errors) }
}

/// Formats a cell reference such as `C5`.
fn cell_ref(row: usize, column: usize) -> String {
    format!("{}{row}", column_letters(column))
}

/// An entry whose number has not been normalized yet.
struct RawEntry {
    entry: Entry,
    number: Option<Number>,
}

struct Reader<'a> {
    sheet: &'a Sheet,
    heading: &'a Heading,
    reading: &'a Reading,
    chances: Chances,
    left_out: Vec<String>,
    changes_odds: bool,
    mark: Mark,
    errors: Vec<Question>,
}

impl<'a> Reader<'a> {
    fn cell(&self, row: &'a Row, column: Column) -> Option<&'a Cell> {
        let cell = row.cells.get(self.heading.column(column)?)?;
        (!cell.text.trim().is_empty()).then_some(cell)
    }

    fn location(&self, row: &Row, column: Column) -> String {
        let at = self.heading.column(column).unwrap_or_default();
        format!("{} {}", self.sheet.name, cell_ref(row.number, at))
    }

    fn reject(&mut self, row: &Row, column: Column, message: String, hint: impl Into<String>) {
        let place = self.location(row, column);
        self.errors.push(Question { place, message, choice: hint.into() });
    }

    fn omit(&mut self, text: String, effect: Effect) {
        self.changes_odds |= effect == Effect::Odds;
        self.left_out.push(format!("{text} (effect: {})", effect.word()));
    }

    /// Returns the column with the weights or chances.
    fn odds_column(&self) -> Column {
        let has_weight = self.heading.column(Column::Weight).is_some();
        if has_weight { Column::Weight } else { Column::Chance }
    }

    fn data_rows(&self) -> impl Iterator<Item = &'a Row> + use<'a> {
        let first = self.heading.row;
        self.sheet.rows.iter().filter(move |row| row.number > first)
    }

    /// Returns every cell that should contain a number, with its location.
    fn numbers(&self) -> Vec<(String, &'a Cell)> {
        let columns = [self.odds_column(), Column::Min, Column::Max, Column::Count];
        let mut numbers = Vec::new();
        for row in self.data_rows() {
            for column in columns {
                let cell = self.cell(row, column);
                numbers.extend(cell.map(|cell| (self.location(row, column), cell)));
            }
        }
        numbers
    }

    /// Returns whether a row is a totals row.
    fn is_sum(&self, row: &'a Row, is_last: bool) -> bool {
        let total_in = |column| self.cell(row, column).map(|cell| is_total(&cell.text));
        if self.cell(row, Column::Rolls).is_some() {
            return false;
        }
        match (total_in(Column::Item), total_in(Column::Entry)) {
            // Exported entries fill both columns.
            (Some(_), Some(_)) => false,
            (Some(is_sum), None) | (None, Some(is_sum)) => is_sum,
            (None, None) => total_in(Column::Table).unwrap_or(is_last),
        }
    }

    /// Whether a row without a label has a number that is too small to be the sum of the last table `above` it.
    fn lacks_item(&self, row: &'a Row, above: &[(String, &'a Row)]) -> bool {
        let number = |row| {
            let cell = self.cell(row, self.odds_column())?;
            let number = Number::parse(&cell.text.to_lowercase(), self.mark_of(cell))?;
            Some(number.probability(1)?.approximate())
        };
        let labels = [Column::Item, Column::Entry, Column::Table];
        let sum = || {
            let last = above.chunk_by(|a, b| a.0 == b.0).next_back().unwrap_or_default();
            last.iter().filter_map(|(_, row)| number(row)).sum::<f64>()
        };
        // Displayed percentages are rounded.
        !labels.iter().filter_map(|column| self.cell(row, *column)).any(|cell| is_total(&cell.text))
            && number(row).is_some_and(|number| number < 0.98 * sum())
    }

    /// Returns the entry rows with their table names. A row without a table name inherits the previous name.
    fn rows(&mut self) -> Vec<(String, &'a Row)> {
        let columns = [Column::Item, Column::Entry, Column::Rolls, self.odds_column()];
        let is_entry = |row| columns.iter().any(|column| self.cell(row, *column).is_some());
        let all: Vec<(&Row, bool)> = self.data_rows().map(|row| (row, is_entry(row))).collect();
        let last = all.iter().rposition(|(_, is_entry)| *is_entry).unwrap_or(0);
        let (mut rows, mut name) = (Vec::new(), self.reading.table.as_str());
        for (at, (row, is_entry)) in all.into_iter().enumerate().take(last + 1) {
            if is_entry && !rows.is_empty() && self.is_sum(row, at == last) {
                let location = self.location(row, self.odds_column());
                match self.lacks_item(row, &rows) {
                    true => {
                        self.omit(format!("{location}: a number without an item"), Effect::Odds)
                    }
                    false => self.left_out.push(format!("{location}: the sum of the rows above")),
                }
                continue;
            }
            name = self.cell(row, Column::Table).map_or(name, |cell| cell.text.trim());
            if !self.has_garbled_name(row) && is_entry {
                // Longer names are rejected later; this bounds the copies.
                rows.push((name.chars().take(NAME_BYTES_MAX + 1).collect(), row));
            }
        }
        rows
    }

    /// Reports a name that the spreadsheet or a guessed encoding may have corrupted. Returns whether it found
    /// one.
    fn has_garbled_name(&mut self, row: &'a Row) -> bool {
        for column in [Column::Table, Column::Entry, Column::Item, Column::Rolls] {
            let Some(cell) = self.cell(row, column) else { continue };
            let text = cell.text.trim();
            if cell.kind == Kind::Date {
                let message =
                    "the cell is a date; spreadsheets convert `1-2` or `MAR1` to dates".to_owned();
                self.reject(
                    row,
                    column,
                    message,
                    "format the cell as text, and write the name again",
                );
                return true;
            }
            if SPREADSHEET_ERRORS.contains(&text) {
                let message = format!("the cell has the error {text} instead of a name");
                self.reject(row, column, message, "fix the formula, or write the name");
                return true;
            }
            if let Some(encoding) = self.sheet.guessed.as_ref().filter(|_| !text.is_ascii()) {
                let message =
                    format!("the cell reads `{text}` in {encoding}, but that encoding is a guess");
                let hint = format!(
                    "pass --encoding {encoding} to confirm, or another encoding, such as windows-1251, \
                     shift_jis or gbk; or save the file as UTF-8"
                );
                self.reject(row, column, message, hint);
                return true;
            }
        }
        false
    }

    fn row(&mut self, row: &'a Row) -> Option<RawEntry> {
        let payout = self.payout(row)?;
        let label = self.cell(row, Column::Entry).map(|cell| cell.text.trim().to_owned());
        let column = self.odds_column();
        let Some(cell) = self.cell(row, column) else {
            let item = match &payout {
                Payout::Item(name) | Payout::Table(name) => name,
            };
            let message = format!("`{item}` has no weight or chance");
            self.reject(row, column, message, "write a number (0 never drops), or remove the row");
            return None;
        };
        let count = self.count(row)?;
        let word = cell.text.trim().to_lowercase();
        let mut entry =
            Entry { location: self.location(row, column), label, payout, odds: Odds::Never, count };
        if word == "guaranteed" || word == "always" {
            entry.odds = Odds::Guaranteed;
            return Some(RawEntry { entry, number: None });
        }
        // `cairn export table` writes an independent entry as `chance 1/128`.
        let independent = word.strip_prefix("chance ");
        let Some(number) = Number::parse(independent.unwrap_or(&word), self.mark_of(cell)) else {
            let text = cell.text.trim();
            let (message, hint) = match parse(text, self.mark_of(cell)) {
                Some(_) => (format!("{text} is below 0"), "write 0 or more"),
                None => {
                    (format!("`{text:.40}` is not a number"), "write a number, or `guaranteed`")
                }
            };
            self.reject(row, column, message, hint);
            return None;
        };
        if independent.is_some() {
            let part = self.independent(number.probability(1), &entry.location);
            entry.odds = part.map_err(|question| self.errors.push(question)).ok()?;
        }
        Some(RawEntry { entry, number: independent.is_none().then_some(number) })
    }

    fn mark_of(&self, cell: &Cell) -> Mark {
        if cell.kind == Kind::Number { Mark::Point } else { self.mark }
    }

    fn payout(&mut self, row: &'a Row) -> Option<Payout> {
        if let Some(cell) = self.cell(row, Column::Rolls) {
            return Some(Payout::Table(cell.text.trim().to_owned()));
        }
        let column =
            if self.heading.column(Column::Item).is_some() { Column::Item } else { Column::Entry };
        let Some(cell) = self.cell(row, column).or_else(|| self.cell(row, Column::Entry)) else {
            let message = "the row has a number but no item".to_owned();
            self.reject(row, column, message, "name the item, or remove the row");
            return None;
        };
        let item = unguarded(cell.text.trim());
        let item = item.as_str();
        if let Some(reason) = id_error(item) {
            let excerpt: String = item.chars().take(40).collect();
            let message = format!("`{excerpt}` is not a valid item id: {reason}");
            self.reject(row, column, message, "write the game's id for the item");
            return None;
        }
        Some(Payout::Item(item.to_owned()))
    }

    /// Reads the count from a number, a range such as `10-50`, or two columns. The outer `None` means an
    /// error.
    fn count(&mut self, row: &'a Row) -> Option<Option<(u32, u32)>> {
        let (min, max) = match self.cell(row, Column::Count) {
            Some(cell) => {
                let (min, max) = split_range(cell.text.trim());
                (
                    self.integer(row, Column::Count, min, cell)?,
                    self.integer(row, Column::Count, max, cell)?,
                )
            }
            None => {
                let mut end = |column| match self.cell(row, column) {
                    Some(cell) => self.integer(row, column, &cell.text, cell).map(Some),
                    None => Some(None),
                };
                let ends = (end(Column::Min)?, end(Column::Max)?);
                let has = |column| self.heading.column(column).is_some();
                match ends {
                    (None, None) => return Some(None),
                    (min, max) if min.is_some() && max.is_some() => (min?, max?),
                    (min, _) if has(Column::Min) && has(Column::Max) => {
                        let column = if min.is_some() { Column::Max } else { Column::Min };
                        let message = "only one of minimum and maximum is set".to_owned();
                        self.reject(
                            row,
                            column,
                            message,
                            "write both, or neither for a count of 1",
                        );
                        return None;
                    }
                    (min, max) => (min.or(max)?, max.or(min)?),
                }
            }
        };
        if min > max {
            let column =
                [Column::Count, Column::Min].into_iter().find(|c| self.cell(row, *c).is_some());
            let message = format!("the minimum {min} exceeds the maximum {max}");
            self.reject(
                row,
                column.unwrap_or(Column::Min),
                message,
                "write the smaller number first",
            );
            return None;
        }
        Some(Some((min, max)))
    }

    fn integer(&mut self, row: &Row, column: Column, text: &str, cell: &Cell) -> Option<u32> {
        let number = parse(text, self.mark_of(cell)).filter(|amount| !amount.is_percent);
        let whole = number.and_then(|amount| amount.exact.to_i64());
        let count = whole.and_then(|n| u32::try_from(n).ok());
        let count = count.filter(|n| *n <= ITEM_COUNT_MAX);
        if count.is_none() {
            let message = match whole {
                Some(whole) => format!("{whole} is outside 0 to {ITEM_COUNT_MAX}"),
                None => format!("`{}` is not a whole number", cell.text.trim()),
            };
            self.reject(row, column, message, "write the number of items, such as 1 or 10-50");
        }
        count
    }
}

/// Returns the offsets at which a spreadsheet could see a formula: the start of the text, and after the cell
/// separator of any locale.
fn formula_offsets(text: &str) -> impl Iterator<Item = usize> + '_ {
    let starts = text.match_indices([';', ',', '\t']).map(|(at, _)| at + 1);
    std::iter::once(0).chain(starts).filter(move |at| {
        let rest = text.get(*at..).unwrap_or("");
        rest.trim_start_matches(['\'', '"', ' ']).starts_with(['=', '+', '-', '@', '\t', '\r'])
    })
}

/// Prevents formula injection by inserting an apostrophe before each potential formula.
#[must_use]
pub fn guarded(text: &str) -> String {
    let (mut safe, mut done) = (String::with_capacity(text.len() + 1), 0);
    for at in formula_offsets(text) {
        safe.push_str(&text[done..at]);
        safe.push('\'');
        done = at;
    }
    safe + &text[done..]
}

/// Reverses [`guarded`].
fn unguarded(text: &str) -> String {
    let (mut plain, mut done) = (String::with_capacity(text.len()), 0);
    for at in formula_offsets(text).filter(|at| text[*at..].starts_with('\'')) {
        plain.push_str(&text[done..at]);
        done = at + 1;
    }
    plain + &text[done..]
}

impl Table {
    /// Returns the table's name in the rules.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the cell with the table's first number.
    fn location(&self) -> &str {
        self.entries.first().map_or("", |entry| &entry.location)
    }

    /// Returns the effect of converting to integer weights, if that loses decimals.
    fn effect_of_rounding(&self) -> Option<Effect> {
        let (weights, unit) = self.weights(None).ok()?;
        let is_cut = |entry: &Entry| matches!(entry.odds, Odds::Weighted(part) if part.scale() > unit.ilog10());
        let cut = self.entries.iter().zip(weights).filter(|(entry, _)| is_cut(entry));
        cut.map(|(_, weight)| Effect::of_rounding(weight as f64)).max()
    }

    /// Returns the integer weights (0 for unweighted entries) and the weight that corresponds to 1.
    /// Probabilities are scaled to `total` if that is exact.
    fn weights(&self, total: Option<u64>) -> Result<(Vec<u64>, u64), Question> {
        let parts: Vec<Option<Exact>> = (self.entries.iter())
            .map(|entry| match entry.odds {
                Odds::Weighted(part) => Some(part),
                Odds::Guaranteed | Odds::Independent(_) | Odds::Never => None,
            })
            .collect();
        let scaled = total.filter(|_| self.is_probability).and_then(|total| {
            let share = |part: Exact| {
                let product = part.times(total)?;
                product.is_multiple_of(self.denominator).then(|| product / self.denominator)
            };
            let one = |part: &Option<Exact>| part.map_or(Some(0), share);
            Some((parts.iter().map(one).collect::<Option<Vec<u64>>>()?, total))
        });
        if let Some(weights) = scaled {
            return Ok(weights);
        }
        let max_scale = parts.iter().flatten().map(|part| part.scale()).max().unwrap_or(0);
        for scale in (0..=max_scale).rev() {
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
            place: self.location().to_owned(),
            message: format!(
                "the numbers of `{}` do not fit whole weights up to {WEIGHT_SUM_MAX}",
                self.name
            ),
            choice: "write fewer digits, or divide them all by the same number".to_owned(),
        })
    }
}
