//! The decision tree of a `lookup`: a binary search on each part of the key in turn.

use super::infer::Val;
use super::interval::Interval;
use crate::content::Datum;
use crate::ir::{BinaryOp, Expr, Type};

/// The argument for one key column.
pub(super) enum Part {
    /// A string literal.
    Text(Datum),
    /// An int, enum or bool expression.
    Raw(Type, Val),
}

/// The parts of a key, each with the index of its column.
pub(super) type Key = [(usize, Part)];

/// Collects the rows that `key` can select, and returns the number of groups of rows that it searched.
/// `rows` are sorted by the key's columns.
pub(super) fn reachable<'r>(
    rows: &'r [Vec<Datum>],
    key: &Key,
    found: &mut Vec<&'r [Vec<Datum>]>,
) -> u32 {
    let [(column, part), rest @ ..] = key else { return 0 };
    let (min, max) = match part {
        Part::Text(text) => (text, text),
        Part::Raw(_, value) => (&Datum::Raw(value.range.min), &Datum::Raw(value.range.max)),
    };
    let rows = &rows[rows.partition_point(|row| row[*column] < *min)..];
    let mut rows = &rows[..rows.partition_point(|row| row[*column] <= *max)];
    if rest.is_empty() {
        found.push(rows);
        return 0;
    }
    let mut searched = 0;
    while let Some(first) = rows.first() {
        let (group, later) =
            rows.split_at(rows.partition_point(|row| row[*column] == first[*column]));
        searched += 1 + reachable(group, rest, found);
        rows = later;
    }
    searched
}

#[derive(PartialEq)]
pub(super) enum Tree {
    /// A cell, or `None` for the default.
    Leaf(Option<i64>),
    /// Runs of one part's values, each from its start up to the next run's. A text part has a single run.
    Runs(Vec<(i64, Tree)>),
}

impl Tree {
    /// Builds the tree of `column` from the [`reachable`] rows, and merges equal neighbours. `default` is the
    /// default if that is constant.
    pub(super) fn of(rows: &[&Vec<Datum>], key: &Key, column: usize, default: Option<i64>) -> Tree {
        let [(key_column, part), rest @ ..] = key else {
            return Tree::Leaf(rows.first().and_then(|row| raw(row, column)).or(default));
        };
        let run = |start: i64, rows: &[&Vec<Datum>]| (start, Tree::of(rows, rest, column, default));
        let Part::Raw(_, value) = part else { return Tree::Runs(vec![run(0, rows)]) };
        let Interval { min, max } = value.range;
        let (mut runs, mut next) = (Vec::new(), Some(min));
        for group in rows.chunk_by(|a, b| a[*key_column] == b[*key_column]) {
            let start = raw(group[0], *key_column).unwrap_or_default();
            runs.extend(next.filter(|next| *next < start).map(|gap| run(gap, &[])));
            runs.push(run(start, group));
            next = start.checked_add(1);
        }
        runs.extend(next.filter(|next| *next <= max).map(|gap| run(gap, &[])));
        runs.dedup_by(|a, b| a.1 == b.1);
        Tree::Runs(runs)
    }

    /// Returns the parts of the first key without a cell.
    pub(super) fn first_gap(&self) -> Option<Vec<i64>> {
        match self {
            Tree::Leaf(cell) => cell.is_none().then(Vec::new),
            Tree::Runs(runs) => runs.iter().find_map(|(start, tree)| {
                tree.first_gap().map(|rest| [vec![*start], rest].concat())
            }),
        }
    }

    /// Returns the number of nodes of [`Tree::lower`].
    pub(super) fn size(&self, key: &Key, default_size: u32) -> u32 {
        let runs = match self {
            Tree::Leaf(cell) => return cell.map_or(default_size, |_| 1),
            Tree::Runs(runs) => runs,
        };
        let branch = match &key[0].1 {
            Part::Text(_) => 0,
            Part::Raw(Type::Bool, value) => value.size + 1,
            Part::Raw(_, value) => value.size + 3,
        };
        let branches = branch.saturating_mul((runs.len() as u32).saturating_sub(1));
        let sizes = runs.iter().map(|(_, tree)| tree.size(&key[1..], default_size));
        sizes.fold(branches, u32::saturating_add)
    }

    pub(super) fn lower(&self, key: &Key, default: &Expr) -> Expr {
        match self {
            Tree::Leaf(cell) => cell.map_or_else(|| default.clone(), Expr::Const),
            Tree::Runs(runs) => search(runs, key, default),
        }
    }
}

/// A binary search over the runs. Recursion is logarithmic in their number.
fn search(runs: &[(i64, Tree)], key: &Key, default: &Expr) -> Expr {
    let (low, high) = runs.split_at(runs.len() / 2);
    match (high.first(), &key[0].1) {
        (Some((start, _)), Part::Raw(ty, value)) if !low.is_empty() => {
            let [low, high] = [low, high].map(|runs| Box::new(search(runs, key, default)));
            let (part, start) = (Box::new(value.ir.clone()), Box::new(Expr::Const(*start)));
            match ty {
                Type::Bool => Expr::Select(part, high, low),
                _ => Expr::Select(Box::new(Expr::Binary(BinaryOp::Lt, part, start)), low, high),
            }
        }
        (Some((_, tree)), _) => tree.lower(&key[1..], default),
        (None, _) => default.clone(),
    }
}

fn raw(row: &[Datum], column: usize) -> Option<i64> {
    match row.get(column)? {
        Datum::Raw(raw) => Some(*raw),
        _ => None,
    }
}
