//! `data_table` blocks: a source file, a key, and typed columns.

use super::blocks::{label, schema};
use super::constant::{self, shorten};
use super::scope::Scope;
use super::shape::{self, Block, Schema};
use super::table_options;
use super::value_type::{self, Item, ValueType};
use crate::content::{self, Datum, KEY_COLUMNS_MAX, Reference, TableDef};
use crate::data::TableSpec;
use crate::ir::Type;
use crate::lang::check::index::Symbol;
use crate::lang::diagnostics::names::Names;
use crate::lang::limits::{COLUMN_COUNT_MAX, DATA_TABLE_COUNT_MAX};
use crate::lang::session::{At, Session};
use crate::lang::syntax::tree::NodeKind;
use crate::lang::{Code, Diagnostic};

pub(crate) const DATA_TABLE: Schema = schema(
    "data_table",
    &["from", "key"],
    &["sheet", "heading_row", "first_row", "comments", "encoding", "records", "doc"],
    &["column"],
);
pub(crate) const COLUMN: Schema = schema(
    "column",
    &[],
    &[
        "type",
        "range",
        "optional",
        "heading",
        "position",
        "default",
        "round",
        "time_zone",
        "format",
        "references",
        "doc",
    ],
    &[],
);

pub(crate) struct DataTable {
    pub(crate) name: String,
    pub(crate) block: Block,
    pub(crate) columns: Vec<Column>,
    pub(crate) column_names: Names,
    /// Indices of the key columns; `None` after a reported error.
    pub(crate) keys: Option<Vec<usize>>,
    /// Whether a column or a part of the block was lost to a reported error.
    pub(crate) is_incomplete: bool,
    /// `None` if the declaration has a reported error.
    pub(crate) spec: Option<TableSpec>,
    /// The rows in ascending order of their keys; `None` unless the source was read without errors.
    pub(crate) rows: Option<Vec<Vec<Datum>>>,
}

pub(crate) struct Column {
    pub(crate) name: String,
    block: Block,
    /// `None` after a reported error.
    pub(crate) ty: Option<ValueType>,
    pub(crate) is_optional: bool,
    pub(crate) target: Option<Target>,
    pub(crate) doc: String,
    heading: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Target {
    /// A data table, by index.
    Table(usize),
    Loot,
}

/// Reads the declarations of all data tables, but not their sources.
pub(crate) fn declare(session: &mut Session<'_>, blocks: &[At], scope: &mut Scope) {
    // Names first, since tables may reference each other in any order.
    for &at in blocks {
        let block = shape::read(session, at, &DATA_TABLE);
        let (index, names) = (scope.content.tables.len(), &mut scope.content.table_names);
        let name = label(session, &block, "data_table", names, index, DATA_TABLE_COUNT_MAX);
        let Some(name) = name else { continue };
        scope.content.first_block.get_or_insert(at);
        scope.content.tables.push(DataTable {
            name,
            is_incomplete: block.incomplete,
            block,
            columns: Vec::new(),
            column_names: Names::default(),
            keys: None,
            spec: None,
            rows: None,
        });
    }
    let mut tables = std::mem::take(&mut scope.content.tables);
    for (index, table) in tables.iter_mut().enumerate() {
        columns(session, scope, index, table);
        table.keys = keys(session, index, table);
    }
    // All types are resolved before any is replaced, so that the order of the tables does not matter.
    let columns = tables.iter().flat_map(|table| &table.columns);
    let types: Vec<_> =
        columns.map(|column| referencing_type(session, scope, &tables, column)).collect();
    for (column, ty) in tables.iter_mut().flat_map(|table| &mut table.columns).zip(types) {
        column.ty = ty;
    }
    for index in 0..tables.len() {
        let keys = tables[index].keys.take();
        tables[index].keys = keys.filter(|keys| {
            keys.iter().all(|key| is_key(session, &tables[index], *key, keys.len() > 1))
        });
        tables[index].spec = spec(session, scope, &tables, &tables[index]);
    }
    scope.content.tables = tables;
}

fn columns(session: &mut Session<'_>, scope: &Scope, index: usize, table: &mut DataTable) {
    for (_, at) in &table.block.blocks {
        let errors = session.error_count();
        let block = shape::read(session, *at, &COLUMN);
        let (number, names) = (table.columns.len(), &mut table.column_names);
        let name = label(session, &block, "column", names, number, COLUMN_COUNT_MAX);
        let mut text =
            |name: &str| constant::text(session, block.value(name)?, &format!("`{name}`"));
        let (doc, heading) = (text("doc").unwrap_or_default(), text("heading"));
        let optional = block.value("optional");
        let is_optional = optional.and_then(|at| constant::boolean(session, at, "`optional`"));
        let target = block.value("references").and_then(|at| target(session, scope, at));
        let ty = value_type::read(session, scope, &block, true);
        let needs_type = block.value("references").is_none() || block.value("range").is_some();
        if needs_type && block.value("type").is_none() && !block.incomplete {
            session.report(
                Diagnostic::error(
                    Code::MissingAttribute,
                    block.header,
                    "this `column` has no `type`",
                )
                .cause("every cell is checked against its column's type")
                .help("add for example `type = int` or `type = text`"),
            );
        }
        table.is_incomplete |= name.is_none() || block.incomplete || session.error_count() > errors;
        let (Some(name), Some(&label)) = (name, block.labels.first()) else { continue };
        session.record_def(label, Symbol::Column(index, number));
        let is_optional = is_optional.unwrap_or(false);
        table.columns.push(Column { name, block, ty, is_optional, target, doc, heading });
    }
}

/// Reads `references = …`.
fn target(session: &mut Session<'_>, scope: &Scope, at: At) -> Option<Target> {
    let text = session.text(at);
    if text == "loot" {
        return Some(Target::Loot);
    }
    if let Some(name) = text.strip_prefix("data.").filter(|_| session.kind(at) == NodeKind::Path) {
        return find(session, scope, at, name).map(Target::Table);
    }
    if !session.is_malformed(at) {
        let bare = text.trim_matches('"');
        let bare = bare.strip_prefix("data.").unwrap_or(bare);
        let suggestion = scope.content.table_names.find(bare).map(|_| format!("data.{bare}"));
        session.error(
            Code::WrongShape,
            at,
            format!("`{}` cannot be referenced", shorten(text)),
            "a column references the keys of a data table, or loot tables",
            format!("write `{}` or `loot`", suggestion.as_deref().unwrap_or("data.TABLE")),
        );
        session.fix(at, suggestion);
    }
    None
}

/// Resolves the table of a path that starts with `data.NAME`.
pub(crate) fn find(session: &mut Session<'_>, scope: &Scope, at: At, name: &str) -> Option<usize> {
    let names = &scope.content.table_names;
    let index = names.find(name);
    match index {
        Some(index) => session.record_segment_use(at, 1, Symbol::DataTable(index)),
        None if session.may_have_failed("data_table", name) => {}
        None => {
            let help = match session.similar(name, names.iter()) {
                Some(suggestion) => format!("did you mean `data.{suggestion}`?"),
                None => format!("declare `data_table \"{}\"`, or correct the name", shorten(name)),
            };
            let message = format!("there is no `data_table` called `{}`", shorten(name));
            let cause = "no file of the rule set declares it";
            session.error(Code::UnknownName, at, message, cause, help);
        }
    }
    index
}

impl DataTable {
    /// Resolves the column that is named at `at`. `index` is the index of this table.
    pub(crate) fn column(
        &self,
        session: &mut Session<'_>,
        index: usize,
        at: At,
        name: &str,
    ) -> Option<usize> {
        let column = self.column_names.find(name);
        match column {
            Some(column) => session.record_use(at, Symbol::Column(index, column)),
            None if session.may_have_failed("column", name) || self.block.incomplete => {}
            None => {
                let help = match session.similar(name, self.column_names.iter()) {
                    Some(suggestion) => format!("did you mean `{suggestion}`?"),
                    None => format!("add `column \"{}\"` to the table", shorten(name)),
                };
                let message =
                    format!("the table `{}` has no column `{}`", self.name, shorten(name));
                let cause = "only declared columns are read from the source";
                session.error(Code::UnknownName, at, message, cause, help);
            }
        }
        column
    }
}

fn keys(session: &mut Session<'_>, index: usize, table: &DataTable) -> Option<Vec<usize>> {
    let (at, mut keys) = (table.block.value("key")?, Vec::new());
    for at in table_options::items(session, at) {
        let name = constant::text(session, at, "`key`")?;
        let column = table.column(session, index, at, &name)?;
        if keys.contains(&column) || keys.len() == KEY_COLUMNS_MAX {
            let message = format!("`{name}` cannot be added to the key");
            let cause = format!("a key has up to {KEY_COLUMNS_MAX} different columns");
            session.error(Code::WrongShape, at, message, cause, "remove it, or write `key = []`");
            return None;
        }
        keys.push(column);
    }
    if keys.len() != 1 && !(1..COLUMN_COUNT_MAX).contains(&table.columns.len()) {
        let (count, max) = (table.columns.len(), COLUMN_COUNT_MAX - 1);
        let message = format!("this table has {count} columns, allowed are 1 to {max}");
        let cause = "a composite key or a row number takes one more column";
        session.error(Code::TooMany, at, message, cause, "add or remove a `column`");
        return None;
    }
    Some(keys)
}

/// Checks that a column can be the key, and reports an error otherwise.
fn is_key(session: &mut Session<'_>, table: &DataTable, key: usize, is_part: bool) -> bool {
    let column = &table.columns[key];
    let (Some(ty), Some(at)) = (column.ty, table.block.value("key")) else { return false };
    let is_exact = match ty.item {
        Item::Text | Item::Symbol | Item::Raw(Type::Int | Type::Enum(_), _) => true,
        Item::Raw(ty, _) => is_part && ty == Type::Bool,
    };
    let is_key = is_exact && !ty.is_list && !column.is_optional;
    if !is_key {
        let message = format!("the column `{}` cannot be the key", column.name);
        session.report(
            Diagnostic::error(Code::TypeMismatch, session.span(at), message)
                .label(column.block.header, "it is declared here")
                .cause("a key is an int, an enum, a symbol or text, and is not optional")
                .help("choose another column, or change this one"),
        );
    }
    is_key
}

/// A column's type, completed from and checked against the target of its references.
fn referencing_type(
    session: &mut Session<'_>,
    scope: &Scope,
    tables: &[DataTable],
    column: &Column,
) -> Option<ValueType> {
    let (Some(target), Some(references)) = (column.target, column.block.value("references")) else {
        return column.ty;
    };
    let key = key_item(session, tables, target, references)?;
    let Some(at) = column.block.value("type") else {
        return Some(ValueType { item: key, is_list: false });
    };
    let declared = column.ty?;
    match (declared.item, key) {
        (Item::Text | Item::Symbol, Item::Text | Item::Symbol) => {
            Some(ValueType { item: key, ..declared })
        }
        (Item::Raw(own, range), Item::Raw(ty, slot)) if own == ty => {
            Some(ValueType { item: Item::Raw(ty, range.or(slot)), ..declared })
        }
        _ => {
            let expected = ValueType { item: key, ..declared }.name(scope);
            session.error(
                Code::TypeMismatch,
                at,
                format!(
                    "this column is {}, but its references are {expected}",
                    declared.name(scope)
                ),
                "a reference has the type of the key that it names",
                format!("write `type = {expected}`"),
            );
            None
        }
    }
}

/// The type of the target's keys. A key without a type of its own takes that of the key it references.
fn key_item(
    session: &mut Session<'_>,
    tables: &[DataTable],
    mut target: Target,
    at: At,
) -> Option<Item> {
    for _ in 0..=tables.len() {
        let Target::Table(index) = target else { return Some(Item::Symbol) };
        let [key] = tables[index].keys.as_ref()?[..] else {
            let message = format!("the table `{}` has no single key column", tables[index].name);
            let help = "remove `references`, or give that table a key of one column";
            session.error(Code::TypeMismatch, at, message, "a reference is one key value", help);
            return None;
        };
        let key = &tables[index].columns[key];
        match (key.ty, key.block.value("type")) {
            (None, None) => target = key.target?,
            (ty, _) => return ty.map(|ty| ty.item),
        }
    }
    session.error(
        Code::MissingAttribute,
        at,
        "the key that this column references has no type",
        "keys without a `type` reference each other in a cycle",
        "add a `type` to one of those key columns",
    );
    None
}

/// The declaration in the form that the table reader takes.
fn spec(
    session: &mut Session<'_>,
    scope: &mut Scope,
    tables: &[DataTable],
    table: &DataTable,
) -> Option<TableSpec> {
    let errors = session.error_count();
    let mut spec = TableSpec::new(TableDef::new(&table.name, Vec::new(), 0), "");
    table_options::source(session, &table.block, &mut spec);
    let mut text = |name: &str| match table.block.value(name) {
        Some(at) => constant::text(session, at, &format!("`{name}`")).map(Some),
        None => Some(None),
    };
    let (sheet, doc) = (text("sheet"), text("doc"));
    let mut columns = Vec::new();
    for column in &table.columns {
        let ty = column.ty?.cell_type(session, scope, &column.block)?;
        let mut def = content::Column::new(&column.name, ty);
        (def.is_optional, def.doc) = (column.is_optional, column.doc.clone());
        def.references = column.target.map(|target| match target {
            Target::Table(index) => Reference::Table(tables[index].name.clone()),
            Target::Loot => Reference::Loot,
        });
        columns.push(def);
        let options = table_options::column(session, scope, &column.block, column.ty?);
        spec.columns.extend(options.map(|options| (column.name.clone(), options)));
    }
    spec.def = TableDef::with_key_columns(&table.name, columns, table.keys.as_ref()?);
    (spec.sheet, spec.def.doc) = (sheet?, doc?.unwrap_or_default());
    let heading = |column: &Column| Some((column.name.clone(), column.heading.clone()?));
    spec.headings = table.columns.iter().filter_map(heading).collect();
    (!table.is_incomplete && !spec.from.is_empty() && session.error_count() == errors)
        .then_some(spec)
}
