//! Finds out how to read a source: its encoding, and the key that has its records.

use std::cmp::Reverse;
use std::sync::Arc;

use super::sheet::label;
use crate::data::grid::quoted;
use crate::data::{Grid, Inputs, Problem, TableSpec};
use crate::import::document::{Branch, outline};

/// Keys that usually hold a document's records.
const CONTAINERS: [&str; 7] = ["body", "data", "items", "records", "rows", "entries", "results"];
/// Maximum number of keys in a document that wraps its records. A larger map is itself the table.
const WRAPPER_KEYS_MAX: usize = 8;

/// Guesses the path to the records of a JSON or YAML document. It is empty if the whole document is the
/// table, and for a malformed document or another format.
///
/// # Errors
/// If the document has only a header and a footer.
pub fn records_path(file: &str, text: &str) -> Result<Vec<String>, Problem> {
    let is_json = match file.rsplit('.').next().unwrap_or("").to_ascii_lowercase().as_str() {
        "json" | "jsonc" => true,
        "yaml" | "yml" => false,
        _ => return Ok(Vec::new()),
    };
    let branches = outline(is_json, cairn_bundle::bom::without_bom(text)).unwrap_or_default();
    let is_wrapper = |root: &&Branch| root.path.is_empty() && root.children <= WRAPPER_KEYS_MAX;
    let Some(root) = branches.iter().find(is_wrapper) else { return Ok(Vec::new()) };
    let is_under = |branch: &Branch, names: &[&str]| {
        branch.path.first().is_some_and(|key| names.contains(&key.to_lowercase().as_str()))
    };
    let is_frame = |branch: &Branch| is_under(branch, &["header", "footer"]);
    let has_records = |branch: &&Branch| match branch.is_list {
        true => branch.records > 0 && (branch.path.len() == 1 || is_under(branch, &CONTAINERS)),
        false => branch.records == branch.children.max(1) && branch.path.len() == 1,
    };
    let found: Vec<_> = branches.iter().filter(has_records).filter(|one| !is_frame(one)).collect();
    let named = found
        .iter()
        .filter(|one| is_under(one, &CONTAINERS))
        .min_by_key(|one| Reverse(one.records));
    match (named, &found[..]) {
        (Some(branch), _) => Ok(branch.path.clone()),
        // In a map of nothing but maps, each is a record.
        (_, [only]) if root.records < root.children || root.children == 1 => Ok(only.path.clone()),
        _ if branches.iter().any(|one| one.path == ["Header"])
            && branches
                .iter()
                .all(|one| one.path.is_empty() || one.children == 0 || is_frame(one)) =>
        {
            Err(Problem::error(file, "the table has no rows: there is a `Header`, but no records")
                .help("name the files that have the records"))
        }
        _ => Ok(Vec::new()),
    }
}

fn read_file(spec: &TableSpec, from: &str, inputs: &dyn Inputs) -> Result<Arc<Grid>, Problem> {
    // Prose in comments must not decide the separator.
    let mut source = spec.source(from);
    (source.has_values, source.comments) = (true, vec!["//".to_owned()]);
    let grid = inputs.table_source(&source)?;
    let mut rests = grid.rows().filter_map(|row| label(&row).strip_prefix("//"));
    if rests.clone().next().is_none() || rests.any(|rest| rest.starts_with(' ')) {
        return Ok(Arc::clone(&grid));
    }
    // These rows may be headings or data, so all their cells are needed.
    source.comments.clear();
    Ok(inputs.table_source(&source).unwrap_or_else(|_| Arc::clone(&grid)))
}

/// Reads all files, and sets `encoding` if one is not Unicode.
pub(super) fn read(
    spec: &mut TableSpec,
    inputs: &dyn Inputs,
    notes: &mut Vec<String>,
) -> Result<Vec<Arc<Grid>>, Problem> {
    let read = |spec: &TableSpec| -> Result<Vec<Arc<Grid>>, Problem> {
        std::iter::once(&spec.from)
            .chain(&spec.more_files)
            .map(|from| read_file(spec, from, inputs))
            .collect()
    };
    let grids = read(spec)?;
    if let Some(other) = grids.iter().find(|grid| grid.is_sheet() != grids[0].is_sheet()) {
        return Err(other
            .error("sheets and records are mixed")
            .help("declare a table for each file"));
    }
    if !spec.records.is_empty() {
        let path = quoted(&spec.records.join("."));
        notes.push(format!(
            "Only the records under {path} are read; the rest of the file is skipped."
        ));
    }
    let guess = grids.iter().find_map(|grid| Some((grid, grid.guessed_encoding()?)));
    let Some((grid, encoding)) = guess else { return Ok(grids) };
    // Western words have few accents in a row, unlike misread Chinese or Cyrillic.
    let is_garbled =
        |text: &str| text.split(|c: char| c.is_ascii()).any(|run| run.chars().count() > 3);
    if let Some(cell) = grid.rows().flat_map(|row| row.cells()).find(|cell| is_garbled(cell.text)) {
        let message =
            format!("the encoding is unknown: as {encoding}, a cell is {}", quoted(cell.text));
        let help = "name it with `encoding = \"…\"`, for example gbk, shift_jis or windows-1251";
        return Err(grid.error(message).at(cell.line, 0).help(help));
    }
    notes.push(format!("The text is not Unicode. The encoding {encoding} is a guess."));
    spec.encoding = Some(encoding.to_owned());
    read(spec)
}
