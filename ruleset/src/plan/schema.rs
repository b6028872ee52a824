//! Enums, triggers, counters and the rule set itself.

use super::{Action, Change, Detail, Kind, paired};
use crate::contents::Contents;
use crate::ir::{CounterDef, FieldDef};
use crate::value::duration_text;

pub(super) fn changes(old: &Contents, new: &Contents) -> Vec<Change> {
    let mut found = ruleset(old, new);
    found.extend(enums(old, new));
    found.extend(triggers(old, new));
    found.extend(counters(old, new));
    found
}

fn ruleset(old: &Contents, new: &Contents) -> Vec<Change> {
    let mut details = Vec::new();
    let mut compare = |what: &str, old: String, new: String| {
        if old != new {
            details.push(Detail::changed(what, old, new));
        }
    };
    compare("name", old.schema.ruleset.clone(), new.schema.ruleset.clone());
    compare("dialect", old.schema.dialect.to_string(), new.schema.dialect.to_string());
    compare("context", old.schema.context.clone(), new.schema.context.clone());
    if details.is_empty() {
        return Vec::new();
    }
    vec![Change::new(Kind::Ruleset, &new.schema.ruleset, Action::Changed, details)]
}

fn enums(old: &Contents, new: &Contents) -> Vec<Change> {
    let mut found = Vec::new();
    for (name, was, is) in paired(&old.schema.enums, &new.schema.enums, |def| &def.name) {
        let list = |values: &[String]| values.join(", ");
        let (action, details) = match (was, is) {
            (None, Some(is)) => (Action::Added, vec![Detail::added("values", list(&is.values))]),
            (Some(was), None) => {
                (Action::Removed, vec![Detail::removed("values", list(&was.values))])
            }
            (Some(was), Some(is)) if was.values != is.values => {
                let mut details = Vec::new();
                let gone = was.values.iter().filter(|value| !is.values.contains(value));
                details.extend(gone.map(|value| Detail::removed("value", value)));
                let come = is.values.iter().filter(|value| !was.values.contains(value));
                details.extend(come.map(|value| Detail::added("value", value)));
                let kept = |a: &[String], b: &[String]| -> Vec<String> {
                    a.iter().filter(|value| b.contains(value)).cloned().collect()
                };
                let (a, b) = (kept(&was.values, &is.values), kept(&is.values, &was.values));
                if a != b {
                    details.push(Detail::changed("order", a.join(", "), b.join(", ")));
                }
                (Action::Changed, details)
            }
            _ => continue,
        };
        found.push(Change::new(Kind::Enum, &name, action, details));
    }
    found
}

fn triggers(old: &Contents, new: &Contents) -> Vec<Change> {
    let mut found = Vec::new();
    for (name, was, is) in paired(&old.schema.triggers, &new.schema.triggers, |def| &def.name) {
        let list = |contents: &Contents, fields: &[FieldDef]| {
            let shown =
                fields.iter().map(|f| format!("{} = {}", f.name, contents.slot_text(&f.slot)));
            shown.collect::<Vec<_>>().join(", ")
        };
        let (action, details) = match (was, is) {
            (None, Some(is)) => {
                (Action::Added, vec![Detail::added("fields", list(new, &is.fields))])
            }
            (Some(was), None) => {
                (Action::Removed, vec![Detail::removed("fields", list(old, &was.fields))])
            }
            (Some(was), Some(is)) => (Action::Changed, fields(old, &was.fields, new, &is.fields)),
            (None, None) => continue,
        };
        if action != Action::Changed || !details.is_empty() {
            found.push(Change::new(Kind::Trigger, &name, action, details));
        }
    }
    found
}

fn fields(old: &Contents, was: &[FieldDef], new: &Contents, is: &[FieldDef]) -> Vec<Detail> {
    let mut details = Vec::new();
    for (name, a, b) in paired(was, is, |field| &field.name) {
        let what = format!("field {name}");
        match (a.map(|f| old.slot_text(&f.slot)), b.map(|f| new.slot_text(&f.slot))) {
            (None, Some(b)) => details.push(Detail::added(what, b)),
            (Some(a), None) => details.push(Detail::removed(what, a)),
            (Some(a), Some(b)) if a != b => details.push(Detail::changed(what, a, b)),
            _ => {}
        }
    }
    let order = |list: &[FieldDef], other: &[FieldDef]| -> Vec<String> {
        let kept = list.iter().filter(|f| other.iter().any(|o| o.name == f.name));
        kept.map(|field| field.name.clone()).collect()
    };
    let (a, b) = (order(was, is), order(is, was));
    if a != b {
        details.push(Detail::changed("order of fields", a.join(", "), b.join(", ")));
    }
    details
}

fn counters(old: &Contents, new: &Contents) -> Vec<Change> {
    let mut found = Vec::new();
    let on = |contents: &Contents, def: &CounterDef| {
        let trigger = contents.schema.triggers.get(usize::from(def.trigger));
        trigger.map_or_else(|| "?".to_owned(), |trigger| trigger.name.clone())
    };
    let window = |def: &CounterDef| duration_text(i64::try_from(def.window_ms).unwrap_or(i64::MAX));
    for (name, was, is) in paired(&old.schema.counters, &new.schema.counters, |def| &def.name) {
        let whole = |contents, def| format!("{} in {}", on(contents, def), window(def));
        let (action, details) = match (was, is) {
            (None, Some(is)) => (Action::Added, vec![Detail::added("counts", whole(new, is))]),
            (Some(was), None) => {
                (Action::Removed, vec![Detail::removed("counts", whole(old, was))])
            }
            (Some(was), Some(is)) => {
                let mut details = Vec::new();
                let mut compare = |what: &str, a: String, b: String| {
                    if a != b {
                        details.push(Detail::changed(what, a, b));
                    }
                };
                compare("on", on(old, was), on(new, is));
                compare("window", window(was), window(is));
                compare("limit", was.max.to_string(), is.max.to_string());
                (Action::Changed, details)
            }
            (None, None) => continue,
        };
        if action != Action::Changed || !details.is_empty() {
            found.push(Change::new(Kind::Counter, &name, action, details));
        }
    }
    found
}
