//! The JSON description of a version's content, for clients that keep it in their own process.

use std::collections::BTreeSet;

use cairn_bundle::content::{self, Cell, CellType, Kind};
use cairn_bundle::targeting::Query;
use cairn_merkle::Digest;
use serde::Serialize;

use crate::Version;

// Tables are sent as they are stored, so another stored format would need a conversion here.
const _: () = assert!(content::FORMAT == 1);

/// The files and tables that a client has selected, by name, with the digests of their parts.
#[derive(Clone, Debug, Default)]
pub struct Listing {
    pub tables: Vec<(String, Digest)>,
    pub files: Vec<(String, Digest)>,
}

impl Listing {
    /// Returns whether `names`, which may be `*`, select a table or a file's block.
    pub fn selects(names: &BTreeSet<String>, path: &str) -> bool {
        names.contains("*") || names.contains(path.split_once('/').map_or(path, |(name, _)| name))
    }
}

/// The text and list parameters in one scope, and a [`Listing`]. 64-bit numbers are encoded as strings.
#[derive(Debug, Serialize)]
pub(super) struct Catalog<'a> {
    params: Vec<Param<'a>>,
    tables: Vec<Table<'a>>,
    files: Vec<File<'a>>,
}

#[derive(Debug, Serialize)]
struct Param<'a> {
    name: &'a str,
    #[serde(rename = "type")]
    type_name: &'static str,
    list: bool,
    /// One item unless it is a list.
    items: Vec<Item<'a>>,
}

#[derive(Debug, Serialize)]
pub(super) struct Item<'a> {
    raw: String,
    text: &'a str,
}

#[derive(Debug, Serialize)]
struct Table<'a> {
    name: &'a str,
    key: usize,
    rows: usize,
    columns: Vec<Column<'a>>,
    part: Digest,
}

#[derive(Debug, Serialize)]
struct Column<'a> {
    name: &'a str,
    #[serde(rename = "type")]
    type_name: &'static str,
    list: bool,
    optional: bool,
    values: &'a [String],
    min: String,
    max: String,
}

#[derive(Debug, Serialize)]
struct File<'a> {
    path: &'a str,
    part: Digest,
}

impl<'a> Catalog<'a> {
    pub(super) fn of(
        live: &'a Version,
        query: Query<'_>,
        listing: &'a Listing,
        is_listed: impl Fn(&str) -> bool,
    ) -> Catalog<'a> {
        let params = live.content().params().filter(|param| is_listed(&param.def().name));
        let params = params.map(|param| {
            let (def, items) = (param.def(), Item::all(param.resolve(query).value));
            Param { name: &def.name, type_name: type_name(&def.ty), list: def.ty.is_list, items }
        });
        let tables = listing.tables.iter().filter_map(|(name, part)| {
            let table = live.content().table(name)?;
            let columns = table.def().columns.iter().map(Column::of).collect();
            Some(Table {
                name,
                key: table.def().key,
                rows: table.rows().len(),
                columns,
                part: *part,
            })
        });
        let files = listing.files.iter().map(|(path, part)| File { path, part: *part });
        Catalog { params: params.collect(), tables: tables.collect(), files: files.collect() }
    }
}

impl<'a> Item<'a> {
    /// A list's items, or the only one.
    pub(super) fn all(cell: Cell<'a>) -> Vec<Item<'a>> {
        cell.list().map_or_else(|| vec![Item::of(cell)], |list| list.map(Item::of).collect())
    }

    pub(super) fn of_raw(raw: i64) -> Vec<Item<'a>> {
        vec![Item { raw: raw.to_string(), text: "" }]
    }

    fn of(cell: Cell<'a>) -> Item<'a> {
        Item { raw: cell.raw().unwrap_or(0).to_string(), text: cell.text().unwrap_or_default() }
    }
}

impl<'a> Column<'a> {
    fn of(column: &'a content::Column) -> Column<'a> {
        let ty = &column.ty;
        Column {
            name: &column.name,
            type_name: type_name(ty),
            list: ty.is_list,
            optional: column.is_optional,
            values: match &ty.kind {
                Kind::Enum(def) => &def.values,
                _ => &[],
            },
            min: ty.min.to_string(),
            max: ty.max.to_string(),
        }
    }
}

/// The protocol's name for a type; the HTTP API appends the unit.
pub(super) fn type_name(ty: &CellType) -> &'static str {
    match ty.kind {
        Kind::Bool => "bool",
        Kind::Int => "int",
        Kind::Decimal => "decimal",
        Kind::Duration => "duration",
        Kind::Instant => "instant",
        Kind::Enum(_) => "enum",
        Kind::Symbol => "symbol",
        _ => "text",
    }
}
