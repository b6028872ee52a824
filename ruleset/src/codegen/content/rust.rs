//! Rust: views of a `cairn_sdk::Version` that allocate nothing.

use super::{ContentBackend, EnumIdents, Item, Member, Table};
use crate::codegen::names::Scope;
use crate::codegen::rust::KEYWORDS;
use crate::codegen::text::{each, only_if};

const VERSION: &str = "::std::sync::Arc<::cairn_sdk::Version>";
const ERROR: &str = "::cairn_sdk::content::ContentError";
const ITERATOR: &str = "::core::iter::Iterator";

pub(in crate::codegen) const BACKEND: ContentBackend = ContentBackend {
    // An inherent method would shadow the derived one.
    reserved_members: &[KEYWORDS, "clone"],
    prelude: "/// Looks up a cell's enum value by name, since indexes may differ between versions.
        fn named<T: ::core::marker::Copy>(cell: ::cairn_sdk::Cell<'_>, all: &[T], name: fn(T) -> &'static str) -> Option<T> {
            let ::cairn_sdk::Cell::Enum(index, text) = cell else { return None };
            all.get(index as usize).into_iter().chain(all).copied().find(|value| name(*value) == text)
        }",
    table,
    params,
};

/// A member's type, and the expression that reads it from `cell`.
fn read(Member { item, is_list, is_optional, .. }: &Member) -> (String, String) {
    let (ty, value) = match item {
        Item::Flag => ("bool", "cell.raw().map(|raw| raw != 0)".to_owned()),
        Item::Number => ("i64", "cell.raw()".to_owned()),
        Item::Text => ("&'a str", "cell.text()".to_owned()),
        Item::Enum(EnumIdents { ident, .. }) => {
            (ident.as_str(), format!("named(cell, &{ident}::ALL, {ident}::name)"))
        }
    };
    let (item, complete) = match item {
        Item::Enum(_) => (format!("Option<{ty}>"), value.clone()),
        _ => (ty.to_owned(), format!("{value}.unwrap_or_default()")),
    };
    let list = format!("impl {ITERATOR}<Item = {item}> + 'a");
    match (is_list, is_optional) {
        (false, false) => (item, complete),
        (false, true) => (format!("Option<{ty}>"), value),
        (true, false) => {
            (list, format!("cell.list().into_iter().flatten().map(|cell| {complete})"))
        }
        (true, true) => {
            (format!("Option<{list}>"), format!("Some(cell.list()?.map(|cell| {complete}))"))
        }
    }
}

fn key_part(name: &str, item: &Item) -> (String, String) {
    let ty = match item {
        Item::Flag => "bool",
        Item::Number => "i64",
        Item::Text => "&str",
        Item::Enum(EnumIdents { ident, .. }) => {
            return (format!("{name}: {ident}"), format!("{name}.name().into()"));
        }
    };
    (format!("{name}: {ty}"), format!("{name}.into()"))
}

fn table(def: &Table, _: &mut Scope) -> String {
    let Table { name, quoted, ident, row, key, doc, columns, .. } = def;
    let count = columns.len();
    let (params, find) = match def.composite_key(key_part) {
        Some((params, args)) => (params, format!("row_by_parts(&[{args}])")),
        None if def.has_int_key => ("key: i64".to_owned(), "row(key)".to_owned()),
        None => ("key: &str".to_owned(), "row(key)".to_owned()),
    };
    let allow = only_if(def.key_parts.len() > 1, "#[allow(clippy::all, clippy::pedantic)]");
    let resolve = each(columns, |Member { quoted, ty, is_optional, .. }| {
        format!("version.expect_column(table, {quoted}, {ty}, {is_optional})?,")
    });
    let methods = each(columns, |column| {
        let (Member { ident, index, doc, .. }, (ty, value)) = (column, read(column));
        format!(
            "/// {doc}
            pub fn {ident}(self) -> {ty} {{
                let cell = self.row.cell(self.columns[{index}]).unwrap_or(::cairn_sdk::Cell::Empty);
                {value}
            }}"
        )
    });
    format!(
        "/// One version of {doc}
        #[derive(Clone, Debug)]
        pub struct {ident} {{
            version: {VERSION},
            index: usize,
            columns: [usize; {count}],
        }}
        impl {ident} {{
            /// Resolves the columns, once per version. Fails if one was removed or has another type.
            pub fn new(version: &{VERSION}) -> Result<Self, {ERROR}> {{
                let table = version.expect_table({quoted}, {key})?;
                let columns = [{resolve}
                ];
                Ok(Self {{ version: ::std::sync::Arc::clone(version), index: table.index(), columns }})
            }}
            /// The row with this key.{allow}
            pub fn row(&self, {params}) -> Option<{row}<'_>> {{
                let row = self.version.content().table_at(self.index)?.{find}?;
                Some({row} {{ row, columns: &self.columns }})
            }}
            /// The rows, in ascending order of their keys.
            pub fn rows(&self) -> impl {ITERATOR}<Item = {row}<'_>> {{
                let rows = self.version.content().table_at(self.index).into_iter().flat_map(::cairn_sdk::Table::rows);
                rows.map(|row| {row} {{ row, columns: &self.columns }})
            }}
        }}

        /// A row of `{name}`.
        #[derive(Clone, Copy, Debug)]
        pub struct {row}<'a> {{
            row: ::cairn_sdk::Row<'a>,
            columns: &'a [usize; {count}],
        }}
        #[allow(clippy::all, clippy::pedantic)]
        impl<'a> {row}<'a> {{{methods}
        }}"
    )
}

fn params(ident: &str, params: &[Member]) -> String {
    let methods = each(params, |param| {
        let (Member { quoted, ident, ty, doc, .. }, (returned, value)) = (param, read(param));
        format!(
            "/// {doc}
            pub fn {ident}(self) -> Result<{returned}, {ERROR}> {{
                let (cell, _) = self.0.expect_param({quoted}, {ty})?.at(self.0.scope());
                Ok({value})
            }}"
        )
    });
    format!(
        "/// The text and list parameters of a version. Each fails if it was removed or has another type.
        #[derive(Clone, Copy, Debug)]
        pub struct {ident}<'a>(pub &'a ::cairn_sdk::Version);
        #[allow(clippy::wrong_self_convention)]
        impl<'a> {ident}<'a> {{{methods}
        }}"
    )
}
