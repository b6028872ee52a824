//! Rename detection: a removed item and an added item that are otherwise identical. A plan compares
//! by name, so a rename would otherwise look like a removal.

use std::collections::{BTreeMap, BTreeSet};

use super::model::{Aspect, Delta};
use super::{Action, Kind};
use crate::contents::{Contents, Written};
use crate::draw_keys::draw_keys;
use crate::ir::Program;
use crate::rng;

const RENAMED: &str = "renamed";
/// The label if the name keys random draws: the odds are unchanged, but a given seed has a different result.
const RENAMED_DRAWS: &str = "renamed, draws anew";

/// Indexes of the removed and added items that share a fingerprint.
#[derive(Default)]
struct Candidates {
    removed: Vec<usize>,
    added: Vec<usize>,
}

/// Annotates both changes of each rename with the old and new name. Ambiguous matches are skipped. Requires
/// both sources, because a bundle has no condition text. Takes O(n log n) in the size of the changes.
pub(super) fn annotate(old: &Contents, new: &Contents, changes: &mut [Delta]) {
    let (Some(old), Some(new)) = (&old.source, &new.source) else { return };
    let mut groups: BTreeMap<(Kind, String), Candidates> = BTreeMap::new();
    for (at, change) in changes.iter().enumerate() {
        let side = match change.action {
            Action::Removed => old,
            Action::Added => new,
            Action::Changed => continue,
        };
        let Some(content) = fingerprint(side, change) else { continue };
        let group = groups.entry((change.kind, content)).or_default();
        match change.action {
            Action::Removed => group.removed.push(at),
            _ => group.added.push(at),
        }
    }
    let pairs: Vec<(usize, usize)> = groups
        .into_values()
        .filter_map(|group| match (&group.removed[..], &group.added[..]) {
            ([removed], [added]) => Some((*removed, *added)),
            _ => None,
        })
        .collect();
    if pairs.is_empty() {
        return;
    }
    let drawn: BTreeSet<u64> = draw_keys(&old.program);
    for (removed, added) in pairs {
        let [from, to] = [removed, added].map(|at| changes[at].name.clone());
        let draws = drawn.contains(&rng::name_hash(&from));
        let what = if draws { RENAMED_DRAWS } else { RENAMED };
        for at in [removed, added] {
            changes[at].details.insert(0, Aspect::changed(what, &from, &to));
        }
    }
}

/// Serializes everything about an item except its name, or returns `None` if that is unavailable.
fn fingerprint(side: &Written, change: &Delta) -> Option<String> {
    let (program, name) = (&side.program, change.name.as_str());
    match change.kind {
        Kind::Parameter => {
            let def = program.params.iter().find(|def| def.name == name)?;
            Some(format!("{:?}", (def.slot, def.value, &def.overrides, &def.unit, &def.doc)))
        }
        Kind::Counter => {
            let def = program.counters.iter().find(|def| def.name == name)?;
            let on = &program.triggers.get(usize::from(def.trigger))?.name;
            Some(format!("{:?}", (on, def.window_ms, def.max)))
        }
        Kind::Timer => {
            let def = program.timers.iter().find(|def| def.name == name)?;
            let (jitter, except) = (def.jitter_ms, &def.except);
            Some(format!("{:?}", (&def.schedule, def.duration_ms, def.missed, jitter, except)))
        }
        Kind::LootTable => Some(details_text(change) + &pities(program, name)?),
        Kind::Enum | Kind::Trigger | Kind::Condition | Kind::Rule => Some(details_text(change)),
        Kind::Ruleset | Kind::Entry | Kind::Fragment | Kind::Outcome => None,
    }
}

/// Serializes the details of an added or removed item. With sources they are complete, and refer to other
/// items by name.
fn details_text(change: &Delta) -> String {
    let details = change.details.iter();
    let aspects: Vec<_> =
        details.map(|one| (&one.what, one.old.as_ref().or(one.new.as_ref()))).collect();
    format!("{aspects:?}")
}

/// Lists the entries that have a pity in order of precedence, which the details omit.
fn pities(program: &Program, name: &str) -> Option<String> {
    let table = program.tables.iter().find(|table| table.name == name)?;
    let entry = |at: u16| table.entries.get(usize::from(at)).map(|entry| entry.name.as_str());
    Some(format!("{:?}", table.pities.iter().map(|pity| entry(pity.entry)).collect::<Vec<_>>()))
}
