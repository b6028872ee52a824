//! Decides which table of the rules each table of a sheet is.

use std::collections::{BTreeMap, BTreeSet};

use super::{Gives, Question, Table};
use crate::import::table_names::{TableNames, table_name};
use crate::import::word;
use crate::lang::{Source, written};

/// Whether a text differs from its name in the rules only in case and separators: true for `Crypt (rare)`,
/// false for `PORING_` and `Сундук`.
pub(super) fn is_spelling(text: &str) -> bool {
    let is_end = |c: char| c.is_ascii_alphanumeric() || "()[]".contains(c);
    text.is_ascii() && text.starts_with(is_end) && text.ends_with(is_end)
}

/// The tables with their final names, also in references. A table is an existing one with the same id or name,
/// or else one whose name it spells differently, unless that name was derived from another id.
pub(super) fn resolve(sources: &[Source], tables: &[Table]) -> Result<Vec<Table>, Question> {
    let mut names = TableNames::of(sources);
    let mut ids = BTreeMap::new();
    for source in sources {
        let blocks = written(&source.text).into_iter().filter(|block| block.kind == "loot_table");
        ids.extend(blocks.map(|block| (block.label.clone(), block.text(&source.text, "id"))));
    }
    let mut taken: BTreeSet<String> =
        tables.iter().filter_map(|table| names.find(&table.called)).map(str::to_owned).collect();
    tables.iter().for_each(|table| names.reserve(&table.called));
    let (mut resolved, mut owners) = (tables.to_vec(), BTreeMap::new());
    let mut by_called: BTreeMap<String, String> = BTreeMap::new();
    for table in &mut resolved {
        let is_respelled = is_spelling(&table.called)
            && ids
                .get(&table.name)
                .is_some_and(|id| id.as_ref().is_none_or(|id| word(id) != table.name));
        let known = by_called.get(&table.called).map(String::as_str).or(names.find(&table.called));
        if let Some(name) = known {
            table.name = name.to_owned();
        } else if !(is_respelled && taken.insert(table.name.clone())) {
            let (name, id) = names.claim(&table.called);
            table.id = id.filter(|_| table.id.is_some() || name != table.name);
            table.name = name;
        }
        if let Some(other) = owners.insert(table.name.clone(), table.called.clone()) {
            let message =
                format!("`{}` and `{other}` are both `{}` in the rules", table.called, table.name);
            return Err(Question::new(table.place(), message, "rename one"));
        }
        by_called.insert(table.called.clone(), table.name.clone());
    }
    for entry in resolved.iter_mut().flat_map(|table| &mut table.entries) {
        if let Gives::Table(called) = &mut entry.gives {
            let known = by_called.get(called).map(String::as_str).or(names.find(called));
            let name = known
                .map(str::to_owned)
                .or_else(|| is_spelling(called).then(|| table_name(called)));
            *called = name.ok_or_else(|| {
                let message = format!("the row rolls on `{called:.40}`, which is not a loot table");
                Question::new(&entry.place, message, "correct the name, or add that table")
            })?;
        }
    }
    Ok(resolved)
}
