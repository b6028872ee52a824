//! `lookup(data.table.column, key, default)`: reads a cell of a data table in a rule.
//!
//! The cells that the key can reach are compiled into a balanced tree of [`Expr::Select`], so every back end
//! runs a lookup without access to the table. Its range is the column's declared range and not that of the
//! present cells, so that editing a cell cannot invalidate a proof.

use super::infer::{Checker, Ty, Val};
use super::interval::Interval;
use crate::content::Datum;
use crate::ir::{BinaryOp, Expr, Slot, Type};
use crate::lang::declare::constant::{self, shorten};
use crate::lang::declare::data_tables::{self, Column, DataTable};
use crate::lang::declare::value_type::{Item, ValueType};
use crate::lang::limits::{LOOKUP_ROW_COUNT_MAX, RULE_NODE_COUNT_MAX};
use crate::lang::session::At;
use crate::lang::syntax::tree::NodeKind;
use crate::lang::{Code, Diagnostic};

/// The column that a lookup reads.
#[derive(Clone, Copy)]
struct Source<'s> {
    table: &'s DataTable,
    /// Index of the key column.
    key: usize,
    /// Index of the column that is read.
    column: usize,
    slot: Slot,
}

enum Key {
    Text(String),
    /// An int or enum expression.
    Raw(Type, Val),
}

/// The keys from `start` up to the next run's. They share one cell, or use the default.
#[derive(Clone, Copy)]
struct Run {
    start: i64,
    cell: Option<i64>,
}

impl<'c> Checker<'c, '_> {
    pub(crate) fn lookup(&mut self, at: At, column: At, key: At, default: Option<At>) -> Val {
        self.reads_data = true;
        self.try_lookup(at, column, key, default).unwrap_or_else(|| self.error_val(at))
    }

    fn try_lookup(&mut self, at: At, column: At, key_at: At, default: Option<At>) -> Option<Val> {
        let Some(source) = self.source(column) else {
            // The other arguments may have errors and uses of their own.
            for argument in [key_at].into_iter().chain(default) {
                self.infer(argument, None);
            }
            return None;
        };
        let key = self.key(source, key_at);
        let default = match default {
            Some(default) => Some(self.default(source, default)?),
            None if source.table.columns[source.column].is_optional => {
                let message = format!("`{}` is optional", self.session.text(column));
                let help = "add a default for empty cells as the third argument";
                self.error(Code::WrongArguments, at, message, "a lookup always has a value", help);
                return None;
            }
            None => None,
        };
        let key = key?;
        let declared = Interval::new(source.slot.min, source.slot.max);
        let range = default.as_ref().map_or(declared, |default| declared.hull(default.range));
        let Some(rows) = &source.table.rows else {
            // The source was skipped or has a reported error. The rest of the rule can still be checked.
            return Some(self.typed_val(at, source.slot.ty, range, Expr::Const(range.min), 1));
        };
        let (mut runs, key_value) = match &key {
            Key::Text(text) => (vec![source.text_run(rows, text)], None),
            Key::Raw(_, value) => (self.runs(source, rows, value)?, Some(value)),
        };
        self.shared.charge(runs.len() as u32);
        if let (Some(missing), None) = (runs.iter().find(|run| run.cell.is_none()), &default) {
            self.report_missing_row(source, key_at, &key, missing.start);
            return None;
        }
        if let Some(Val { ir: Expr::Const(value), .. }) = default {
            runs.iter_mut().for_each(|run| run.cell = run.cell.or(Some(value)));
        }
        runs.dedup_by_key(|run| run.cell);
        let size = size(&runs, key_value, default.as_ref());
        if size > RULE_NODE_COUNT_MAX {
            self.error(
                Code::TooCostly,
                at,
                format!("this lookup takes {size} operations, limit {RULE_NODE_COUNT_MAX}"),
                "the key is compiled once for each row, and the default once for each gap",
                "use a simpler key, such as a trigger's field, or narrow its range",
            );
            return None;
        }
        self.shared.charge(size);
        let placeholder = Expr::Const(0);
        let key = key_value.map_or(&placeholder, |key| &key.ir);
        let default = default.as_ref().map_or(&placeholder, |default| &default.ir);
        Some(self.typed_val(at, source.slot.ty, range, tree(&runs, key, default), size))
    }

    /// Resolves `data.table.column`, and checks that rules can read the column.
    fn source(&mut self, at: At) -> Option<Source<'c>> {
        let (scope, text) = (self.scope, self.session.text(at));
        let parts: Vec<&str> = text.split('.').collect();
        let (NodeKind::Path, ["data", table, column]) = (self.session.kind(at), &parts[..]) else {
            self.error(
                Code::WrongShape,
                at,
                format!("`{}` does not name a column", shorten(text)),
                "`lookup` reads one column of a data table",
                "write `data.TABLE.COLUMN`, without quotes",
            );
            return None;
        };
        let index = data_tables::find(self.session, scope, at, table)?;
        let table = scope.content.tables.get(index)?;
        let column = table.column(self.session, index, at, column)?;
        let slot = self.readable_slot(at, table, &table.columns[column])?;
        Some(Source { table, key: table.key?, column, slot })
    }

    fn readable_slot(&mut self, at: At, table: &DataTable, column: &Column) -> Option<Slot> {
        let (span, name) = (self.session.span(at), &column.name);
        let diagnostic = match column.ty? {
            ValueType { item: Item::Raw(_, Some(slot)), is_list: false } => return Some(slot),
            ValueType { item: Item::Raw(..), is_list: false } => {
                let message = format!("rules read the column `{name}`, but it has no range");
                Diagnostic::error(Code::MissingAttribute, span, message)
                    .cause("the range proves that no rule overflows, whatever a cell is changed to")
                    .help("add `range = [smallest, largest]` to the column")
            }
            ty => {
                let message =
                    format!("rules cannot read the {} column `{name}`", ty.name(self.scope));
                Diagnostic::error(Code::TypeMismatch, span, message)
                    .cause("rules compute with numbers, bools and enums")
                    .help("read the cell in the game, or make the column an enum")
            }
        };
        let declared = table.column_names.span(name).unwrap_or(span);
        self.session.report(diagnostic.label(declared, "the column is declared here"));
        None
    }

    fn key(&mut self, source: Source<'_>, at: At) -> Option<Key> {
        let (scope, table) = (self.scope, &source.table.name);
        let Item::Raw(ty, _) = source.table.columns[source.key].ty?.item else {
            if self.session.kind(at) == NodeKind::Text {
                // Recorded as a part, so that explanations do not take the lookup for a literal.
                self.record_literal(at);
                return constant::text(self.session, at, "the key").map(Key::Text);
            }
            if self.infer(at, None).ty != Ty::Error {
                self.error(
                    Code::TypeMismatch,
                    at,
                    format!("the keys of `{table}` are text, so this must be a string literal"),
                    "rules do not compute with text",
                    "write one key in quotes, or make the key column an enum",
                );
            }
            return None;
        };
        let key = self.infer(at, Some(ty));
        if ![Ty::Known(ty), Ty::Error].contains(&key.ty) {
            let (found, expected) = (self.type_text(&key), scope.type_name(ty));
            self.error(
                Code::TypeMismatch,
                at,
                format!("this key is {found}, but the key of `{table}` is {expected}"),
                "a row is found by a value of its key column",
                format!("pass {expected}"),
            );
        }
        (key.ty == Ty::Known(ty)).then_some(Key::Raw(ty, key))
    }

    fn default(&mut self, source: Source<'_>, at: At) -> Option<Val> {
        let ty = source.slot.ty;
        let mut value = self.infer(at, Some(ty));
        if (value.ty, ty) == (Ty::Known(Type::Int), Type::Decimal) {
            value = self.widen(value);
        }
        if ![Ty::Known(ty), Ty::Error].contains(&value.ty) {
            let (found, expected) = (self.type_text(&value), self.scope.type_name(ty));
            self.error(
                Code::TypeMismatch,
                at,
                format!("this default is {found}, but the column is {expected}"),
                "the default takes the place of a cell",
                format!("pass {expected}"),
            );
        }
        (value.ty == Ty::Known(ty)).then_some(value)
    }

    /// One run for each row and each gap in the key's range.
    fn runs(&mut self, source: Source<'_>, rows: &[Vec<Datum>], key: &Val) -> Option<Vec<Run>> {
        let Interval { min, max } = key.range;
        let key_of = |row: &Vec<Datum>| raw(row, source.key).unwrap_or_default();
        let rows = &rows[rows.partition_point(|row| key_of(row) < min)..];
        let rows = &rows[..rows.partition_point(|row| key_of(row) <= max)];
        if rows.len() > LOOKUP_ROW_COUNT_MAX {
            let (count, table) = (rows.len(), &source.table.name);
            self.error(
                Code::TooCostly,
                key.at,
                format!("this key reaches {count} rows of `{table}`, limit {LOOKUP_ROW_COUNT_MAX}"),
                "the cells that a rule can read are compiled into it",
                "narrow the key's range, or look the row up in the game and pass the cell as a field",
            );
            return None;
        }
        let (mut runs, mut next) = (Vec::new(), Some(min));
        for row in rows {
            let start = key_of(row);
            runs.extend(next.filter(|next| *next < start).map(|start| Run { start, cell: None }));
            runs.push(Run { start, cell: raw(row, source.column) });
            next = start.checked_add(1);
        }
        runs.extend(next.filter(|next| *next <= max).map(|start| Run { start, cell: None }));
        Some(runs)
    }

    /// Reports that the key can be `absent`, which has no row.
    fn report_missing_row(&mut self, source: Source<'_>, at: At, key: &Key, absent: i64) {
        let (scope, snippet) = (self.scope, shorten(self.session.text(at)));
        let missing = match key {
            Key::Raw(ty, value) if value.range.single().is_none() => {
                format!("{}, which `{snippet}` can be", scope.value_text(*ty, absent.into()))
            }
            Key::Raw(ty, _) => scope.value_text(*ty, absent.into()),
            Key::Text(_) => snippet,
        };
        self.error(
            Code::OutOfRange,
            at,
            format!("`{}` has no row with the key {missing}", source.table.name),
            "a lookup must have a value for every input that hosts may supply",
            "add the row, correct or narrow the key, or add a default as the third argument",
        );
    }
}

impl Source<'_> {
    fn text_run(self, rows: &[Vec<Datum>], text: &str) -> Run {
        let needle = Datum::Text(text.to_owned());
        let found = rows.binary_search_by(|row| row.get(self.key).cmp(&Some(&needle)));
        Run { start: 0, cell: found.ok().and_then(|row| raw(&rows[row], self.column)) }
    }
}

fn raw(row: &[Datum], column: usize) -> Option<i64> {
    match row.get(column)? {
        Datum::Raw(raw) => Some(*raw),
        _ => None,
    }
}

/// The number of nodes of [`tree`].
fn size(runs: &[Run], key: Option<&Val>, default: Option<&Val>) -> u32 {
    let size = |value: Option<&Val>| value.map_or(1, |value| value.size);
    let leaves: u32 = runs.iter().map(|run| run.cell.map_or(size(default), |_| 1)).sum();
    leaves + (runs.len() as u32).saturating_sub(1) * (size(key) + 3)
}

/// A binary search over the runs. Recursion is logarithmic in their number.
fn tree(runs: &[Run], key: &Expr, default: &Expr) -> Expr {
    let (low, high) = runs.split_at(runs.len() / 2);
    match high.first() {
        Some(Run { start, .. }) if !low.is_empty() => {
            let (key_copy, start) = (Box::new(key.clone()), Box::new(Expr::Const(*start)));
            Expr::Select(
                Box::new(Expr::Binary(BinaryOp::Lt, key_copy, start)),
                Box::new(tree(low, key, default)),
                Box::new(tree(high, key, default)),
            )
        }
        Some(Run { cell: Some(cell), .. }) => Expr::Const(*cell),
        _ => default.clone(),
    }
}
