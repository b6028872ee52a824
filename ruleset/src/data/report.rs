//! Collects the problems of one table, up to a limit.

use std::collections::BTreeMap;

use super::cell::Mismatch;
use super::grid::{Grid, GridRow, quoted};
use super::{Problem, TableSpec};

/// Maximum errors reported per column, so that a wrong type does not hide the other columns' errors.
const COLUMN_ERRORS_MAX: usize = 5;
const ERRORS_MAX: usize = 20;
/// Reading stops after this many errors.
const COUNTED_MAX: usize = 1_000;

/// The position of a declared column in the source.
#[derive(Clone, Debug)]
pub(super) struct Source {
    pub(super) heading: String,
    /// `None` for a field that no record has.
    pub(super) column: Option<usize>,
}

#[derive(Default)]
pub(super) struct Report {
    problems: Vec<Problem>,
    /// The number of errors by heading. `None` counts errors about entire rows.
    counts: BTreeMap<Option<String>, usize>,
    warning_counts: BTreeMap<Option<String>, usize>,
    shown: usize,
    hidden: usize,
    /// Whether misread cells are only warnings.
    is_earlier: bool,
}

impl Report {
    pub(super) fn of(spec: &TableSpec) -> Report {
        Report { is_earlier: spec.is_earlier, ..Report::default() }
    }

    /// A report in which only the cells that do not parse are errors.
    pub(super) fn tolerant() -> Report {
        Report { is_earlier: true, ..Report::default() }
    }

    pub(super) fn has_errors(&self) -> bool {
        self.shown > 0
    }

    pub(super) fn is_full(&self) -> bool {
        self.shown + self.hidden >= COUNTED_MAX
    }

    /// Adds an error about the whole table.
    pub(super) fn error(&mut self, problem: Problem) {
        if self.shown < ERRORS_MAX {
            self.shown += 1;
            self.problems.push(problem);
        } else {
            self.hidden += 1;
        }
    }

    pub(super) fn warning(&mut self, mut problem: Problem) {
        problem.is_warning = true;
        self.problems.push(problem);
    }

    /// Adds an error about a row, or about its cell in `source`. `describe` runs only if the error is shown.
    pub(super) fn row_error(
        &mut self,
        grid: &Grid,
        row: &GridRow<'_>,
        source: Option<&Source>,
        describe: impl FnOnce() -> Mismatch,
    ) {
        let count = self.counts.entry(source.map(|source| source.heading.clone())).or_default();
        *count += 1;
        if *count > COLUMN_ERRORS_MAX || self.shown >= ERRORS_MAX {
            self.hidden += 1;
            return;
        }
        self.error(locate(grid, row, source, describe()));
    }

    /// Adds an error about a source that has a meaning, but not the one that its author intended.
    pub(super) fn misread(&mut self, problem: Problem) {
        if self.is_earlier { self.warning(problem) } else { self.error(problem) }
    }

    /// Like [`Report::misread`], for a cell.
    pub(super) fn misread_cell(
        &mut self,
        grid: &Grid,
        row: &GridRow<'_>,
        source: Option<&Source>,
        mismatch: Mismatch,
    ) {
        match self.is_earlier {
            true => self.cell_warning(grid, row, source, mismatch),
            false => self.row_error(grid, row, source, || mismatch),
        }
    }

    /// Adds a warning about a cell. Only a column's first few are shown.
    pub(super) fn cell_warning(
        &mut self,
        grid: &Grid,
        row: &GridRow<'_>,
        source: Option<&Source>,
        mut mismatch: Mismatch,
    ) {
        let count =
            self.warning_counts.entry(source.map(|source| source.heading.clone())).or_default();
        *count += 1;
        if *count == COLUMN_ERRORS_MAX {
            mismatch.message += " (further warnings for this column are not shown)";
        }
        if *count <= COLUMN_ERRORS_MAX {
            self.warning(locate(grid, row, source, mismatch));
        }
    }

    /// The problems, and a count of those that are not shown.
    pub(super) fn finish(mut self) -> Vec<Problem> {
        if let Some(first) = self.problems.iter().find(|one| !one.is_warning && self.hidden > 0) {
            let at_least = if self.is_full() { "at least " } else { "" };
            let errors = if self.hidden == 1 { "error is" } else { "errors are" };
            let message = format!("{at_least}{} more {errors} not shown", self.hidden);
            self.problems.push(Problem::error(first.file.clone(), message));
        }
        self.problems
    }
}

fn locate(grid: &Grid, row: &GridRow<'_>, source: Option<&Source>, mismatch: Mismatch) -> Problem {
    let mut location = grid.row_name(row);
    if let Some(source) = source {
        let noun = if grid.is_sheet() { "column" } else { "field" };
        location = format!("{location}, {noun} {}", quoted(&source.heading));
    }
    let column = source.and_then(|source| source.column);
    let line = column.and_then(|column| row.cell(column)).map_or(row.line, |cell| cell.line);
    let column = column.filter(|_| grid.is_sheet()).map_or(0, |column| column as u32 + 1);
    let mut problem = grid.error(format!("{location}: {}", mismatch.message)).at(line, column);
    problem.help = mismatch.help;
    problem
}
