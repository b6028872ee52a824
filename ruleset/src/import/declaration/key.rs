//! Chooses the key. Unique values are not enough, because the next row may repeat a price or a description.

use std::collections::BTreeSet;

use super::column::Column;
use crate::content::{KEY_COLUMNS_MAX, Kind};
use crate::data::grid::quoted;

/// The last words of column names, by their meaning.
const IDENTIFIERS: &str = "id key identifier code index idx uid uuid guid sku slug";
const DIMENSIONS: &str = "level lvl lv rank tier slot stage wave step grade class type act day \
                          difficulty season chapter version";
const DESCRIPTIONS: &str =
    "description desc comment comments note notes text message summary tooltip";
const MEASUREMENTS: &str = "hp mp health mana damage attack defense speed price cost weight amount \
                            count quantity value chance rate exp xp gold coins score min max height width";

/// Returns the indices of the key columns: an identifier, the leading columns, or none.
pub(super) fn choose(columns: &[Column<'_>], notes: &mut Vec<String>) -> Vec<usize> {
    let is_identifier = |column: &Column<'_>| column.ends_in(IDENTIFIERS);
    let single = |names: &str| {
        let is_named = |at: &usize| names.split(' ').any(|name| name == columns[*at].name);
        (0..columns.len()).filter(is_named).map(|at| vec![at]).find(|key| is_unique(columns, key))
    };
    // An unnamed first column with gaps holds tags or remarks.
    let start = columns.iter().take_while(|one| one.heading.is_none() && one.is_optional).count();
    let leading = |may_follow: &dyn Fn(usize) -> bool| {
        let is_part = |at: &usize| is_label(&columns[*at]) && (*at == start || may_follow(*at));
        let parts: Vec<_> =
            (start..columns.len()).take(KEY_COLUMNS_MAX).take_while(is_part).collect();
        (1..=parts.len()).map(|count| parts[..count].to_vec()).find(|key| is_unique(columns, key))
    };
    let is_dimension = |at: usize| {
        let column = &columns[at];
        is_identifier(column)
            || column.ends_in(DIMENSIONS)
            || (column.ty.kind == Kind::Text
                && !column.ends_in("name")
                && !is_unique(columns, &[at]))
    };
    let map_key = (columns[0].is_map_key && is_unique(columns, &[0])).then(|| vec![0]);
    let key = map_key.or_else(|| single("id key")).unwrap_or_else(|| {
        let key = leading(&|at| is_identifier(&columns[start]) && is_identifier(&columns[at]))
            .or_else(|| single(IDENTIFIERS))
            .or_else(|| leading(&is_dimension));
        notes.push(String::from(match key {
            Some(_) => "The key is a guess: its values must stay unique as rows are added.",
            None => "No identifier or leading columns are unique, so the rows are numbered from 1.",
        }));
        key.unwrap_or_default()
    });
    note_rejected(columns, &key, notes);
    key
}

/// Returns any unique column, preferably `id` or `key`.
pub(super) fn any_unique(columns: &[Column<'_>], notes: &mut Vec<String>) -> Option<usize> {
    note_rejected(columns, &[], notes);
    let unique = (0..columns.len()).filter(|at| is_unique(columns, &[*at]));
    unique.min_by_key(|at| !columns[*at].heading.is_none_or(is_id))
}

fn note_rejected(columns: &[Column<'_>], key: &[usize], notes: &mut Vec<String>) {
    for (at, column) in columns.iter().enumerate().filter(|(at, _)| !key.contains(at)) {
        if let Some(heading) =
            column.heading.filter(|text| is_id(text) && !is_unique(columns, &[at]))
        {
            let (heading, mut seen) = (quoted(heading), BTreeSet::new());
            let reason = match column.cells().find(|cell| !seen.insert(cell.text)) {
                Some(cell) => format!("{} is repeated", quoted(cell.text)),
                None => "a value is missing or is not a valid key".to_owned(),
            };
            notes.push(format!("The column {heading} is not the key: {reason}."));
        }
    }
}

fn is_id(heading: &str) -> bool {
    ["id", "key"].contains(&crate::import::word(heading).as_str())
}

/// Whether a column is neither a description nor a measurement.
fn is_label(column: &Column<'_>) -> bool {
    let is_prose =
        |text: &str| text.ends_with(['.', '!', '?', '。']) || text.split(' ').count() > 6;
    column.can_be_key
        && !column.ends_in(DESCRIPTIONS)
        && !column.ends_in(MEASUREMENTS)
        && 2 * column.cells().filter(|cell| is_prose(cell.text)).count() < column.cells().count()
}

fn is_unique(columns: &[Column<'_>], key: &[usize]) -> bool {
    if !key.iter().all(|at| columns[*at].can_be_key) {
        return false;
    }
    let mut parts: Vec<_> = key.iter().map(|at| columns[*at].values()).collect();
    let mut seen = BTreeSet::new();
    std::iter::from_fn(|| {
        parts.iter_mut().map(|part| part.next()?.ok()).collect::<Option<Vec<_>>>()
    })
    .all(|row| seen.insert(row))
}
