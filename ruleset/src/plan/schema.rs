//! Compares enums, triggers, counters and the `ruleset` block.

use super::model::{Aspect, Delta};
use super::{Action, Kind, join_by_name};
use crate::contents::Contents;
use crate::ir::{CounterDef, FieldDef};
use crate::value::duration_text;

pub(super) fn changes(old: &Contents, new: &Contents) -> Vec<Delta> {
    let mut found = ruleset(old, new);
    found.extend(enums(old, new));
    found.extend(triggers(old, new));
    found.extend(counters(old, new));
    found
}

fn ruleset(old: &Contents, new: &Contents) -> Vec<Delta> {
    let mut details = Vec::new();
    let mut compare = |what: &str, old: String, new: String| {
        if old != new {
            details.push(Aspect::changed(what, old, new));
        }
    };
    compare("name", old.schema.ruleset.clone(), new.schema.ruleset.clone());
    compare("dialect", old.schema.dialect.to_string(), new.schema.dialect.to_string());
    compare("context", old.schema.context.clone(), new.schema.context.clone());
    if details.is_empty() {
        return Vec::new();
    }
    vec![Delta::new(Kind::Ruleset, &new.schema.ruleset, Action::Changed, details)]
}

fn enums(old: &Contents, new: &Contents) -> Vec<Delta> {
    let mut found = Vec::new();
    for (name, prev, curr) in join_by_name(&old.schema.enums, &new.schema.enums, |def| &def.name) {
        let list = |values: &[String]| values.join(", ");
        let (action, details) = match (prev, curr) {
            (None, Some(curr)) => {
                (Action::Added, vec![Aspect::added("values", list(&curr.values))])
            }
            (Some(prev), None) => {
                (Action::Removed, vec![Aspect::removed("values", list(&prev.values))])
            }
            (Some(prev), Some(curr)) if prev.values != curr.values => {
                let mut details = Vec::new();
                let removed = prev.values.iter().filter(|value| !curr.values.contains(value));
                details.extend(removed.map(|value| Aspect::removed("value", value)));
                let added = curr.values.iter().filter(|value| !prev.values.contains(value));
                details.extend(added.map(|value| Aspect::added("value", value)));
                let kept = |a: &[String], b: &[String]| -> Vec<String> {
                    a.iter().filter(|value| b.contains(value)).cloned().collect()
                };
                let (a, b) = (kept(&prev.values, &curr.values), kept(&curr.values, &prev.values));
                if a != b {
                    details.push(Aspect::changed("order", a.join(", "), b.join(", ")));
                }
                (Action::Changed, details)
            }
            _ => continue,
        };
        found.push(Delta::new(Kind::Enum, &name, action, details));
    }
    found
}

fn triggers(old: &Contents, new: &Contents) -> Vec<Delta> {
    let mut found = Vec::new();
    for (name, prev, curr) in
        join_by_name(&old.schema.triggers, &new.schema.triggers, |def| &def.name)
    {
        let list = |contents: &Contents, fields: &[FieldDef]| {
            let parts =
                fields.iter().map(|f| format!("{} = {}", f.name, contents.slot_text(&f.slot)));
            parts.collect::<Vec<_>>().join(", ")
        };
        let (action, details) = match (prev, curr) {
            (None, Some(curr)) => {
                (Action::Added, vec![Aspect::added("fields", list(new, &curr.fields))])
            }
            (Some(prev), None) => {
                (Action::Removed, vec![Aspect::removed("fields", list(old, &prev.fields))])
            }
            (Some(prev), Some(curr)) => {
                (Action::Changed, fields(old, &prev.fields, new, &curr.fields))
            }
            (None, None) => continue,
        };
        if action != Action::Changed || !details.is_empty() {
            found.push(Delta::new(Kind::Trigger, &name, action, details));
        }
    }
    found
}

fn fields(old: &Contents, prev: &[FieldDef], new: &Contents, curr: &[FieldDef]) -> Vec<Aspect> {
    let mut details = Vec::new();
    for (name, a, b) in join_by_name(prev, curr, |field| &field.name) {
        let what = format!("field {name}");
        match (a.map(|f| old.slot_text(&f.slot)), b.map(|f| new.slot_text(&f.slot))) {
            (None, Some(b)) => details.push(Aspect::added(what, b)),
            (Some(a), None) => details.push(Aspect::removed(what, a)),
            (Some(a), Some(b)) if a != b => details.push(Aspect::changed(what, a, b)),
            _ => {}
        }
    }
    let order = |list: &[FieldDef], other: &[FieldDef]| -> Vec<String> {
        let kept = list.iter().filter(|f| other.iter().any(|o| o.name == f.name));
        kept.map(|field| field.name.clone()).collect()
    };
    let (a, b) = (order(prev, curr), order(curr, prev));
    if a != b {
        details.push(Aspect::changed("order of fields", a.join(", "), b.join(", ")));
    }
    details
}

fn counters(old: &Contents, new: &Contents) -> Vec<Delta> {
    let mut found = Vec::new();
    let on = |contents: &Contents, def: &CounterDef| {
        let trigger = contents.schema.triggers.get(usize::from(def.trigger));
        trigger.map_or_else(|| "?".to_owned(), |trigger| trigger.name.clone())
    };
    let window = |def: &CounterDef| duration_text(i64::try_from(def.window_ms).unwrap_or(i64::MAX));
    for (name, prev, curr) in
        join_by_name(&old.schema.counters, &new.schema.counters, |def| &def.name)
    {
        let describe = |contents, def| format!("{} in {}", on(contents, def), window(def));
        let (action, details) = match (prev, curr) {
            (None, Some(curr)) => {
                (Action::Added, vec![Aspect::added("counts", describe(new, curr))])
            }
            (Some(prev), None) => {
                (Action::Removed, vec![Aspect::removed("counts", describe(old, prev))])
            }
            (Some(prev), Some(curr)) => {
                let mut details = Vec::new();
                let mut compare = |what: &str, a: String, b: String| {
                    if a != b {
                        details.push(Aspect::changed(what, a, b));
                    }
                };
                compare("on", on(old, prev), on(new, curr));
                compare("window", window(prev), window(curr));
                compare("limit", prev.max.to_string(), curr.max.to_string());
                (Action::Changed, details)
            }
            (None, None) => continue,
        };
        if action != Action::Changed || !details.is_empty() {
            found.push(Delta::new(Kind::Counter, &name, action, details));
        }
    }
    found
}
