//! A searchable list of names, grouped by kind, and some kinds by file. `live.js` also filters it while the user types.

use std::collections::BTreeMap;

use maud::{Html, html};

/// With more rows than this, files start collapsed.
const OPEN_ROWS_MAX: usize = 30;
/// With more rows than this, a kind that does not collapse gets a heading for each file.
const UNGROUPED_ROWS_MAX: usize = 12;

pub(crate) struct Row<'a> {
    /// The heading of its section.
    pub(crate) kind: &'a str,
    pub(crate) file: &'a str,
    /// Whether its kind is grouped by file, and so collapses in a long list.
    pub(crate) is_filed: bool,
    /// Whether it stands for several others, so that it is not counted.
    pub(crate) is_group: bool,
    /// The text that a search matches, besides the file's name.
    pub(crate) text: String,
    /// Whether it comes first in its kind, or else its file starts expanded in a long list too.
    pub(crate) is_notable: bool,
    pub(crate) markup: Html,
}

/// Renders a form that repeats the page's request with `q`, and these other fields.
pub(crate) fn search(label: &str, query: &str, fields: &[(&str, &str)], has_focus: bool) -> Html {
    html! { form class="search" role="search" method="get" {
        @for (name, value) in fields { input type="hidden" name=(name) value=(value); }
        input id="filter" name="q" type="search" value=(query) placeholder=(label) aria-label=(label)
            autocomplete="off" autofocus[has_focus];
        button { "Search" }
    } }
}

/// Renders the rows that match `query`. Those of one kind must be adjacent.
pub(crate) fn listing(mut rows: Vec<Row<'_>>, query: &str) -> Html {
    let words: Vec<String> = query.split_whitespace().map(str::to_lowercase).collect();
    rows.retain(|row| {
        let text = format!("{} {}", row.file, row.text).to_lowercase();
        words.iter().all(|word| text.contains(word))
    });
    let is_short = rows.len() <= OPEN_ROWS_MAX || !words.is_empty();
    let kinds: Vec<_> = rows.chunk_by(|a, b| a.kind == b.kind).collect();
    let anchor = |kind: &str| kind.to_lowercase().replace(' ', "-");
    let item = |row: &Row<'_>| html! { li data-text=(format!("{} {}", row.file, row.text)) { (row.markup) } };
    let tiles = |mut rows: Vec<&Row<'_>>| {
        rows.sort_by_key(|row| !row.is_notable);
        html! { ul class="tiles" { @for row in rows { (item(row)) } } }
    };
    html! { div class="listing" {
        @if !is_short && rows.iter().any(|row| !row.is_filed) { nav class="pages" aria-label="Kinds" {
            @for rows in &kinds { a href=(format!("#{}", anchor(rows[0].kind))) { (rows[0].kind) } }
        } }
        p class="soft nothing" { "Nothing matches the search." }
        @for rows in kinds { section {
            h2 id=(anchor(rows[0].kind)) { (rows[0].kind) " " span class="count" { (rows.iter().filter(|row| !row.is_group).count()) } }
            @if rows[0].is_filed { div class="files" { @for (file, rows) in by_file(rows) {
                details open[is_short || rows.iter().any(|row| row.is_notable)] {
                    summary { (file) " " span class="count" { (rows.iter().filter(|row| !row.is_group).count()) } }
                    ul { @for row in rows { (item(row)) } }
                }
            } } } @else {
                @let files = by_file(rows);
                @if rows.len() > UNGROUPED_ROWS_MAX && files.len() > 1 {
                    @for (file, rows) in files { section { h3 { (file) } (tiles(rows)) } }
                } @else { (tiles(rows.iter().collect())) }
            }
        } }
    } }
}

fn by_file<'a>(rows: &'a [Row<'a>]) -> BTreeMap<&'a str, Vec<&'a Row<'a>>> {
    let mut files = BTreeMap::<_, Vec<_>>::new();
    rows.iter().for_each(|row| files.entry(row.file).or_default().push(row));
    files
}
