//! `lookup(data.table.column, key, default)`: reads a cell of a data table in a rule.
//!
//! The cells that the key can reach are compiled into a balanced tree of [`Expr::Select`], so every back end
//! runs a lookup without access to the table. Its range is the column's declared range and not that of the
//! present cells, so that editing a cell cannot invalidate a proof.

use super::infer::{Checker, Ty, Val};
use super::interval::Interval;
use super::lookup_tree::{Key, Part, Tree, reachable};
use crate::content::Datum;
use crate::ir::{Expr, Slot, Type};
use crate::lang::declare::constant::{self, shorten};
use crate::lang::declare::data_tables::{self, Column, DataTable};
use crate::lang::declare::table_options::items;
use crate::lang::declare::value_type::{Item, ValueType};
use crate::lang::limits::{LOOKUP_ROW_COUNT_MAX, RULE_NODE_COUNT_MAX};
use crate::lang::session::At;
use crate::lang::syntax::tree::NodeKind;
use crate::lang::{Code, Diagnostic};

/// The column that a lookup reads.
#[derive(Clone, Copy)]
struct Source<'s> {
    table: &'s DataTable,
    /// Indices of the key columns; none if rows are numbered.
    keys: &'s [usize],
    /// Index of the column that is read.
    column: usize,
    slot: Slot,
}

impl<'c> Checker<'c, '_> {
    pub(crate) fn lookup(&mut self, at: At, column: At, key: At, default: Option<At>) -> Val {
        self.reads_data = true;
        self.try_lookup(at, column, key, default).unwrap_or_else(|| self.error_val(at))
    }

    fn try_lookup(&mut self, at: At, column: At, key_at: At, default: Option<At>) -> Option<Val> {
        let Some(source) = self.source(column) else {
            // The other arguments may have errors and uses of their own.
            for argument in items(self.session, key_at).into_iter().chain(default) {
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
        let rows = self.reachable_rows(source, rows, key_at, &key)?;
        let constant = match default {
            Some(Val { ir: Expr::Const(value), .. }) => Some(value),
            _ => None,
        };
        let tree = Tree::of(&rows, &key, source.column, constant);
        if let (Some(absent), None) = (tree.first_gap(), &default) {
            self.report_missing_row(source, key_at, &key, &absent);
            return None;
        }
        let size = tree.size(&key, default.as_ref().map_or(1, |default| default.size));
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
        let default = default.map_or(Expr::Const(0), |default| default.ir);
        Some(self.typed_val(at, source.slot.ty, range, tree.lower(&key, &default), size))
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
        Some(Source { table, keys: table.keys.as_deref()?, column, slot })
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

    fn key(&mut self, source: Source<'_>, at: At) -> Option<Vec<(usize, Part)>> {
        let (table, args) = (source.table, items(self.session, at));
        let row_number = [table.columns.len()];
        let columns = if source.keys.is_empty() { &row_number[..] } else { source.keys };
        if args.len() != columns.len() {
            let (name, expected, found) = (&table.name, columns.len(), args.len());
            let names: Vec<_> = source.keys.iter().map(|key| &*table.columns[*key].name).collect();
            let (noun, help) = match expected {
                1 => ("part", "pass a single value".to_owned()),
                _ => ("parts", format!("pass a list in this order: `[{}]`", names.join(", "))),
            };
            let message =
                format!("the key of `{name}` has {expected} {noun}, but this has {found}");
            self.error(Code::WrongArguments, at, message, "a lookup selects one row", help);
            return None;
        }
        let parts = columns.iter().zip(args);
        let key: Vec<_> = parts
            .filter_map(|(column, at)| Some((*column, self.key_part(source, *column, at)?)))
            .collect();
        (key.len() == columns.len()).then_some(key)
    }

    fn key_part(&mut self, source: Source<'_>, column: usize, at: At) -> Option<Part> {
        let (scope, name) = (self.scope, &source.table.name);
        let (table, item) = match source.table.columns.get(column) {
            Some(column) if source.keys.len() > 1 => {
                (format!("`{name}` in the column `{}`", column.name), column.ty?.item)
            }
            Some(column) => (format!("`{name}`"), column.ty?.item),
            None => (format!("`{name}`, a row number,"), Item::Raw(Type::Int, None)),
        };
        let Item::Raw(ty, _) = item else {
            if self.session.kind(at) == NodeKind::Text {
                // Recorded as a part, so that explanations do not take the lookup for a literal.
                self.record_literal(at);
                return constant::text(self.session, at, "the key")
                    .map(Datum::Text)
                    .map(Part::Text);
            }
            if self.infer(at, None).ty != Ty::Error {
                self.error(
                    Code::TypeMismatch,
                    at,
                    format!("the keys of {table} are text, so this must be a string literal"),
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
                format!("this key is {found}, but the key of {table} is {expected}"),
                "a row is found by a value of its key column",
                format!("pass {expected}"),
            );
        }
        (key.ty == Ty::Known(ty)).then_some(Part::Raw(ty, key))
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

    fn reachable_rows<'r>(
        &mut self,
        source: Source<'_>,
        rows: &'r [Vec<Datum>],
        at: At,
        key: &Key,
    ) -> Option<Vec<&'r Vec<Datum>>> {
        let (mut found, table) = (Vec::new(), &source.table.name);
        self.shared.charge(reachable(rows, key, &mut found));
        let count: usize = found.iter().map(|rows| rows.len()).sum();
        if count > LOOKUP_ROW_COUNT_MAX {
            self.error(
                Code::TooCostly,
                at,
                format!("this key reaches {count} rows of `{table}`, limit {LOOKUP_ROW_COUNT_MAX}"),
                "the cells that a rule can read are compiled into it",
                "narrow the key's range, or look the row up in the game and pass the cell as a field",
            );
            return None;
        }
        self.shared.charge(count as u32);
        Some(found.into_iter().flatten().collect())
    }

    /// Reports that the key can be `absent`, which has no row.
    fn report_missing_row(&mut self, source: Source<'_>, at: At, key: &Key, absent: &[i64]) {
        let (mut parts, mut varies) = (Vec::new(), false);
        for (((_, part), absent), at) in key.iter().zip(absent).zip(items(self.session, at)) {
            varies |= matches!(part, Part::Raw(_, value) if value.range.single().is_none());
            parts.push(match part {
                Part::Raw(ty, _) => self.scope.value_text(*ty, (*absent).into()),
                Part::Text(_) => shorten(self.session.text(at)),
            });
        }
        let mut missing =
            if parts.len() == 1 { parts.concat() } else { format!("[{}]", parts.join(", ")) };
        if varies {
            missing = format!("{missing}, which `{}` can be", shorten(self.session.text(at)));
        }
        self.error(
            Code::OutOfRange,
            at,
            format!("`{}` has no row with the key {missing}", source.table.name),
            "a lookup must have a value for every input that hosts may supply",
            "add the row, correct or narrow the key, or add a default as the third argument",
        );
    }
}
