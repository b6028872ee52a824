//! `/v1/tables`: the data tables of the live version.

use std::collections::BTreeMap;
use std::future::ready;
use std::sync::Arc;

use axum::Json;
use axum::extract::State;
use axum::http::HeaderMap;
use axum::response::{IntoResponse as _, Response};
use cairn_bundle::content::{self as data, Key, Kind, Reference, Row, Table};
use cairn_merkle::Digest;
use cairn_runtime::live::Live;
use cairn_sdk::report;
use cairn_types::problem::Problem;
use cairn_types::query::{Path, Query};
use cairn_types::served::Served;
use cairn_types::suggest;
use cairn_types::value::{JsonCell, JsonType};
use serde::{Deserialize, Serialize, Serializer};
use serde_json::value::{RawValue, to_raw_value};

use crate::Api;
use crate::content::{self, ContentQuery};

/// Default `limit`, in rows per page.
const ROWS_COUNT_DEFAULT: usize = 1_000;
const ROWS_COUNT_MAX: usize = 10_000;
/// A page ends with the row that takes it to this size.
const PAGE_BYTES: usize = 1 << 20;

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PageQuery {
    channel: Option<String>,
    wait: Option<String>,
    digest: Option<Digest>,
    limit: Option<usize>,
    cursor: Option<String>,
}

#[derive(Serialize)]
struct List<'a> {
    #[serde(flatten)]
    served: Served,
    tables: BTreeMap<&'a str, Declaration<'a>>,
}

#[derive(Serialize)]
struct Declaration<'a> {
    key: &'a str,
    key_columns: Vec<&'a str>,
    row_count: usize,
    columns: Vec<Column<'a>>,
    #[serde(skip_serializing_if = "str::is_empty")]
    doc: &'a str,
}

#[derive(Serialize)]
struct Column<'a> {
    name: &'a str,
    #[serde(flatten)]
    ty: JsonType,
    #[serde(skip_serializing_if = "Option::is_none")]
    values: Option<&'a [String]>,
    optional: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    references: Option<String>,
    #[serde(skip_serializing_if = "str::is_empty")]
    doc: &'a str,
}

#[derive(Serialize)]
struct Page<'a> {
    #[serde(flatten)]
    served: Served,
    table: &'a str,
    row_count: usize,
    rows: Vec<Box<RawValue>>,
    /// Selects the next page; absent from the last one.
    #[serde(skip_serializing_if = "Option::is_none")]
    cursor: Option<String>,
}

#[derive(Serialize)]
struct RowResponse<'a> {
    #[serde(flatten)]
    served: Served,
    table: &'a str,
    row: Cells<'a>,
}

/// A row as an object with one field per column.
struct Cells<'a>(Row<'a>);

impl Serialize for Cells<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(self.0.cells().map(|(column, cell)| (&column.name, JsonCell(cell))))
    }
}

impl<'a> Declaration<'a> {
    fn of(table: Table<'a>) -> Declaration<'a> {
        Declaration {
            key: &table.key_column().name,
            key_columns: key_names(table),
            row_count: table.rows().len(),
            columns: table.def().columns.iter().map(Column::of).collect(),
            doc: &table.def().doc,
        }
    }
}

fn key_names(table: Table<'_>) -> Vec<&str> {
    let def = table.def();
    def.key_columns().into_iter().map(|key| def.columns[key].name.as_str()).collect()
}

impl<'a> Column<'a> {
    fn of(column: &'a data::Column) -> Column<'a> {
        Column {
            name: &column.name,
            ty: JsonType::of_cells(&column.ty),
            values: match &column.ty.kind {
                Kind::Enum(def) => Some(&def.values),
                _ => None,
            },
            optional: column.is_optional,
            references: match &column.references {
                Some(Reference::Table(name)) => Some(format!("data.{name}")),
                Some(Reference::Loot) => Some("loot".to_owned()),
                _ => None,
            },
            doc: &column.doc,
        }
    }
}

/// Lists every table's key, columns and row count.
pub async fn list(
    State(api): State<Api>,
    Query(query): Query<ContentQuery>,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let render = |live: Arc<Live>| {
        let tables = live.content().tables();
        let tables = tables.map(|table| (table.def().name.as_str(), Declaration::of(table)));
        ready(Ok(Json(List { served: live.served(), tables: tables.collect() }).into_response()))
    };
    content::conditional(&api, &query, &headers, render).await
}

/// Returns a page of rows in ascending key order.
///
/// # Errors
/// 400 for an invalid `limit` or `cursor`, 404 with the nearest name, 409 if the live version has changed.
pub async fn page(
    State(api): State<Api>,
    Path(name): Path<String>,
    Query(query): Query<PageQuery>,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let limit = query.limit.unwrap_or(ROWS_COUNT_DEFAULT);
    if !(1..=ROWS_COUNT_MAX).contains(&limit) {
        let detail = format!("limit is {limit}, must be 1 to {ROWS_COUNT_MAX}");
        return Err(Problem::bad("bad-query", "invalid query parameters", detail)
            .hint("follow the response's `cursor` to read more rows")
            .field("limit"));
    }
    let (first, digest) = match &query.cursor {
        Some(cursor) => decode_cursor(cursor, query.digest)?,
        None => (0, query.digest),
    };
    api.note_read(query.channel.as_deref(), &headers, report::Read::Table, &name);
    let render = |live: Arc<Live>| blocking(move || encode_page(&live, &name, first, limit));
    let common = ContentQuery { channel: query.channel, wait: query.wait, digest };
    content::conditional(&api, &common, &headers, render).await
}

/// A cursor is the position of the next row, a dot, and the version's digest.
fn decode_cursor(
    cursor: &str,
    expected: Option<Digest>,
) -> Result<(usize, Option<Digest>), Problem> {
    let parts = cursor.split_once('.');
    let parts = parts.and_then(|(first, digest)| Some((first.parse().ok()?, digest.parse().ok()?)));
    match parts {
        Some((first, digest)) if expected.is_none_or(|expected| expected == digest) => {
            Ok((first, Some(digest)))
        }
        _ => {
            Err(Problem::bad("bad-cursor", "invalid cursor", "not a page cursor for this version")
                .hint("pass the `cursor` of the previous page unchanged")
                .field("cursor"))
        }
    }
}

fn encode_page(live: &Live, name: &str, first: usize, limit: usize) -> Result<Response, Problem> {
    let table = find(live, name)?;
    let (row_count, mut rows, mut bytes) = (table.rows().len(), Vec::new(), 0);
    for row in (first..row_count).take(limit).map_while(|at| table.row_at(at)) {
        let row = to_raw_value(&Cells(row)).map_err(|error| {
            let status = axum::http::StatusCode::INTERNAL_SERVER_ERROR;
            Problem::of(status, "internal", "cannot encode a row").detail(error.to_string())
        })?;
        bytes += row.get().len();
        rows.push(row);
        if bytes >= PAGE_BYTES {
            break;
        }
    }
    let next = first + rows.len();
    let cursor = (next < row_count).then(|| format!("{next}.{}", live.digest()));
    Ok(Json(Page { served: live.served(), table: name, row_count, rows, cursor }).into_response())
}

/// Returns the row with the given key.
///
/// # Errors
/// 404 with the nearest name or key; see [`content::conditional`].
pub async fn row(
    State(api): State<Api>,
    Path((name, key)): Path<(String, String)>,
    Query(query): Query<ContentQuery>,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    api.note_read(query.channel.as_deref(), &headers, report::Read::Table, &name);
    let render = |live: Arc<Live>| {
        blocking(move || {
            let table = find(&live, &name)?;
            let row = table.row_named(&key).ok_or_else(|| unknown_key(&live, table, &key))?;
            Ok(Json(RowResponse { served: live.served(), table: &name, row: Cells(row) })
                .into_response())
        })
    };
    content::conditional(&api, &query, &headers, render).await
}

/// Encodes rows on a blocking thread, because a single cell may be large.
async fn blocking(
    encode: impl FnOnce() -> Result<Response, Problem> + Send + 'static,
) -> Result<Response, Problem> {
    tokio::task::spawn_blocking(encode).await.map_err(Problem::stopped)?
}

fn find<'a>(live: &'a Live, name: &str) -> Result<Table<'a>, Problem> {
    live.count_read(report::Read::Table, name, live.content().table(name)).ok_or_else(|| {
        let known = live.content().tables().map(|table| table.def().name.as_str());
        content::not_found(live, "table", name).hint(suggest::hint(name, known))
    })
}

fn unknown_key(live: &Live, table: Table<'_>, key: &str) -> Problem {
    let (name, count) = (&table.def().name, table.rows().len());
    let key_at = |at| table.row_at(at).map(Row::key);
    let text_at = |at| match key_at(at) {
        Some(Key::Text(text)) => text,
        _ => "",
    };
    let parts = key_names(table);
    let hint = match (key_at(0), key_at(count.saturating_sub(1))) {
        (Some(Key::Int(first)), Some(Key::Int(last))) => {
            format!("the keys of `{name}` are integers between {first} and {last}")
        }
        _ if key.split(',').count() < parts.len() => {
            format!("join the parts of the key with commas: `{}`", parts.join(","))
        }
        _ => match content::nearest(key, count, text_at) {
            Some(nearest) => format!("did you mean `{nearest}`?"),
            None => format!("GET /v1/tables/{name} lists the rows"),
        },
    };
    content::not_found(live, "key", key).hint(hint)
}
