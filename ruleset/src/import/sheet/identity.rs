//! Matches a sheet's tables to the tables in the rules.

use std::collections::{BTreeMap, BTreeSet};

use super::{Payout, Question, Table};
use crate::import::table_names::{TableNames, table_name};
use crate::import::word;
use crate::lang::{Source, scan_blocks};

/// Whether a text differs from its name in the rules only in case and separators: true for `Crypt (rare)`,
/// false for `PORING_` and `Сундук`.
pub(super) fn is_name_variant(text: &str) -> bool {
    let is_end = |c: char| c.is_ascii_alphanumeric() || "()[]".contains(c);
    text.is_ascii() && text.starts_with(is_end) && text.ends_with(is_end)
}

/// Assigns final names to tables and references. A table matches an existing table by id or name, or else by
/// normalized name, unless the existing name was derived from a different id.
pub(super) fn resolve(sources: &[Source], tables: &[Table]) -> Result<Vec<Table>, Question> {
    let mut names = TableNames::of(sources);
    let mut ids = BTreeMap::new();
    for source in sources {
        let blocks =
            scan_blocks(&source.text).into_iter().filter(|block| block.kind == "loot_table");
        ids.extend(blocks.map(|block| (block.label.clone(), block.text(&source.text, "id"))));
    }
    let mut taken: BTreeSet<String> =
        tables.iter().filter_map(|table| names.find(&table.raw_name)).map(str::to_owned).collect();
    tables.iter().for_each(|table| names.reserve(&table.raw_name));
    let (mut resolved, mut owners) = (tables.to_vec(), BTreeMap::new());
    let mut by_raw_name: BTreeMap<String, String> = BTreeMap::new();
    for table in &mut resolved {
        let is_respelled = is_name_variant(&table.raw_name)
            && ids
                .get(&table.name)
                .is_some_and(|id| id.as_ref().is_none_or(|id| word(id) != table.name));
        let known =
            by_raw_name.get(&table.raw_name).map(String::as_str).or(names.find(&table.raw_name));
        if let Some(name) = known {
            table.name = name.to_owned();
        } else if !(is_respelled && taken.insert(table.name.clone())) {
            let (name, id) = names.claim(&table.raw_name);
            table.id = id.filter(|_| table.id.is_some() || name != table.name);
            table.name = name;
        }
        if let Some(other) = owners.insert(table.name.clone(), table.raw_name.clone()) {
            let message = format!(
                "`{}` and `{other}` are both `{}` in the rules",
                table.raw_name, table.name
            );
            return Err(Question::new(table.location(), message, "rename one"));
        }
        by_raw_name.insert(table.raw_name.clone(), table.name.clone());
    }
    for entry in resolved.iter_mut().flat_map(|table| &mut table.entries) {
        if let Payout::Table(target) = &mut entry.payout {
            let known = by_raw_name.get(target).map(String::as_str).or(names.find(target));
            let name = known
                .map(str::to_owned)
                .or_else(|| is_name_variant(target).then(|| table_name(target)));
            *target = name.ok_or_else(|| {
                let message = format!("the row rolls on `{target:.40}`, which is not a loot table");
                Question::new(&entry.location, message, "correct the name, or add that table")
            })?;
        }
    }
    Ok(resolved)
}
