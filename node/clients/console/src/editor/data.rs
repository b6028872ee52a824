//! Browses and searches data tables, one page of rows at a time.

use std::fmt::Write as _;

use cairn_client::escape;
use cairn_ruleset::content::{Cell, Content, Row, Table};
use cairn_types::failure::Failure;
use maud::{Html, html};

use super::accents::fold;
use super::form::Rules;
use crate::listing::search;
use crate::view::grouped;

const PAGE_ROWS: usize = 50;
/// Longer cells are truncated. A search covers their whole text.
const CELL_CHARS_MAX: usize = 200;
const EXPANDED_CHARS_MAX: usize = 10_000;

/// The fields of the page's address.
#[derive(Clone, Copy)]
pub struct Request<'a> {
    /// Empty for the list of tables.
    pub table: &'a str,
    pub query: &'a str,
    pub page: &'a str,
    /// `saved`, or empty for the live version.
    pub rules: &'a str,
}

impl Request<'_> {
    fn url(self) -> String {
        let fields =
            [("table", self.table), ("q", self.query), ("page", self.page), ("rules", self.rules)];
        let given = fields.into_iter().filter(|(_, value)| !value.is_empty());
        let given: Vec<_> =
            given.map(|(name, value)| format!("{name}={}", escape(value))).collect();
        format!("/edit/data?{}", given.join("&"))
    }

    /// Renders the link between the live version and the saved rules.
    pub fn other(self) -> Html {
        let (rules, text) = match self.rules {
            "saved" => ("", "Show the live version"),
            _ => ("saved", "Show the saved rules"),
        };
        html! { a href=(Request { rules, ..self }.url()) { (text) } }
    }
}

/// Renders the list of tables, or the requested rows.
///
/// # Errors
/// Exit code 2 for an unknown table.
pub fn browse(
    content: Content<'_>,
    rules: &Rules<'_>,
    request: Request<'_>,
) -> Result<Html, Failure> {
    let source = |name: &str| rules.find("data_table", name).map(|block| block.text("from"));
    if !request.table.is_empty() {
        let table = content.table(request.table).ok_or_else(|| {
            Failure::usage(format!("this version has no data table `{}`", request.table))
        })?;
        return Ok(html! {
            @if !table.def().doc.is_empty() { p { (table.def().doc) } }
            @if let Some(from) = source(request.table) { p { "To change a value, edit " code { (from) } "." } }
            (search("Search all columns", request.query, &[("table", request.table), ("rules", request.rules)], true))
            (rows(table, request))
        });
    }
    Ok(html! {
        @if content.tables().len() == 0 {
            p { "There are no data tables. A " code { "data_table" } " block adds one from a spreadsheet." }
        } @else { table class="card" {
            thead { tr { th { "Table" } th { "Edited in" } th class="number" { "Rows" } } }
            tbody { @for table in content.tables() { tr {
                @let name = table.def().name.as_str();
                td { a href=(Request { table: name, query: "", page: "", ..request }.url()) { (name) } small { (table.def().doc) } }
                td class="soft" { (source(name).unwrap_or_default()) }
                td class="number" { (grouped(table.rows().len())) }
            } } }
        } }
    })
}

fn write_cell(text: &mut String, cell: Cell<'_>) {
    match cell.text() {
        Some(plain) => text.push_str(plain),
        None => _ = write!(text, "{cell}"),
    }
}

/// Returns the rows that contain every word of `query`, with the one whose key it is first. Case and accents
/// do not matter.
fn matches<'a>(table: Table<'a>, query: &str) -> Vec<Row<'a>> {
    let words: Vec<String> = query.split_whitespace().map(fold).collect();
    let (exact, mut text) = (table.row_named(query).filter(|_| !words.is_empty()), String::new());
    let others = table.rows().filter(|row| {
        text.clear();
        for (_, cell) in row.cells().take_while(|_| !words.is_empty()) {
            write_cell(&mut text, cell);
            text.push(' ');
        }
        let text = fold(&text);
        words.iter().all(|word| text.contains(word))
            && exact.is_none_or(|one| one.key() != row.key())
    });
    exact.into_iter().chain(others).collect()
}

fn rows(table: Table<'_>, request: Request<'_>) -> Html {
    let (found, total) = (matches(table, request.query), table.rows().len());
    let last = found.len().div_ceil(PAGE_ROWS).max(1);
    let page = request.page.parse().unwrap_or(1).clamp(1, last);
    let shown = found.chunks(PAGE_ROWS).nth(page - 1).unwrap_or_default();
    let cell = |cell| {
        let mut text = String::new();
        write_cell(&mut text, cell);
        let cut =
            |chars| text.char_indices().nth(chars).map(|(end, _)| format!("{}…", &text[..end]));
        html! { @match cut(CELL_CHARS_MAX) {
            Some(start) => details { summary { (start) } (cut(EXPANDED_CHARS_MAX).as_ref().unwrap_or(&text)) }
            None => (text),
        } }
    };
    let links = [("First", 1), ("Previous", page - 1), ("Next", page + 1), ("Last", last)];
    html! {
        nav class="pages" aria-label="Pages" {
            p role="status" {
                @if found.len() < total { (grouped(found.len())) " of " }
                (grouped(total)) @if total == 1 { " row" } @else { " rows" }
                @if last > 1 { ", page " (grouped(page)) " of " (grouped(last)) }
            }
            @for (text, to) in links.into_iter().filter(|(_, to)| *to != page && (1..=last).contains(to)) {
                a href=(Request { page: &to.to_string(), ..request }.url()) { (text) }
            }
        }
        div class="scroll card" tabindex="0" role="region" aria-label="Rows" { table id="rows" {
            thead { tr { @for column in &table.def().columns { th title=(column.doc) { (column.name) } } } }
            tbody { @for row in shown { tr { @for (_, one) in row.cells() { td { (cell(one)) } } } } }
        } }
    }
}
