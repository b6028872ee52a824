//! Breaking changes to the context that games supply.

use super::{Finding, Subject};
use crate::contents::Contents;
use crate::ir::{CounterDef, Slot, Type};
use crate::kind::Kind;
use crate::value::{Value, duration_text};

/// Advice for changing a trigger's fields. Games must set exactly the declared fields, so the only compatible
/// change is to append a trigger, which no game sends yet.
const NEW_TRIGGER_ADVICE: &str = "leave the fields of this trigger as they are; declare another trigger \
    after the old ones, raise the context's version, and keep this one until no game sends it";

pub(super) fn compare(old: &Contents, new: &Contents, found: &mut Vec<Finding>) {
    ruleset(old, new, found);
    enums(old, new, found);
    triggers(old, new, found);
    counters(old, new, found);
    timers(old, new, found);
}

fn ruleset(old: &Contents, new: &Contents, found: &mut Vec<Finding>) {
    let mut subject = Subject { kind: Kind::Ruleset, name: new.schema.ruleset.clone(), found };
    if old.schema.ruleset != new.schema.ruleset {
        subject.report(
            "ruleset-renamed",
            format!("the rule set {} is called {}", old.schema.ruleset, new.schema.ruleset),
            "channels are tied to the name, so clients of the old name never see this version",
            "keep the name, or publish under the new one and move the games over",
        );
    }
    context(old, new, &mut subject);
    if new.schema.dialect > old.schema.dialect {
        subject.report(
            "dialect-raised",
            format!("dialect {} → {}", old.schema.dialect, new.schema.dialect),
            "agents that read the old dialect only reject the version",
            "update every agent first",
        );
    }
}

/// Compares context ids such as `hunt@3`: a name, and a version that increases as items are appended.
fn context(old: &Contents, new: &Contents, subject: &mut Subject<'_>) {
    let (before, after) = (&old.schema.context, &new.schema.context);
    let parts = |text: &str| {
        let (name, version) = text.rsplit_once('@')?;
        Some((name.to_owned(), version.parse::<u64>().ok()?))
    };
    let (a, b) = (parts(before), parts(after));
    if a.as_ref().map(|(name, _)| name) != b.as_ref().map(|(name, _)| name) {
        subject.report(
            "context-renamed",
            format!("the context {before} is called {after}"),
            "games are built for the context of the old name and cannot know that it is the same",
            "keep the name, and raise its version when something is appended",
        );
    } else if a > b {
        subject.report(
            "context-lowered",
            format!("the context goes from {before} back to {after}"),
            "games that supply the newer context treat this version as an older one",
            "keep the version, or raise it",
        );
    }
}

fn index_change(old: usize, new: usize) -> Option<String> {
    (old != new).then(|| format!("index {old} → {new}"))
}

fn enums(old: &Contents, new: &Contents, found: &mut Vec<Finding>) {
    for before in &old.schema.enums {
        let mut subject = Subject { kind: Kind::Enum, name: before.name.clone(), found };
        let Some(after) = new.schema.enums.iter().find(|known| known.name == before.name) else {
            subject.report(
                "enum-removed",
                format!("the enum {} is gone", before.name),
                "code that was generated for it, and fields of its type, have nothing to refer to",
                "keep it, even unused",
            );
            continue;
        };
        for (index, value) in before.values.iter().enumerate() {
            let Some(at) = after.values.iter().position(|known| known == value) else {
                subject.report(
                    "enum-value-removed",
                    format!("the value {value} is gone"),
                    "games that supply it get an error, and consumers never receive it",
                    "keep the value, even if no rule uses it",
                );
                continue;
            };
            if let Some(change) = index_change(index, at) {
                subject.report(
                    "enum-value-moved",
                    format!("the value {value} moved: {change}"),
                    "games that hold the index silently supply another value",
                    "add new values at the end",
                );
            }
        }
    }
}

fn triggers(old: &Contents, new: &Contents, found: &mut Vec<Finding>) {
    for (index, before) in old.schema.triggers.iter().enumerate() {
        let mut subject = Subject { kind: Kind::Trigger, name: before.name.clone(), found };
        let at = new.schema.triggers.iter().position(|known| known.name == before.name);
        let Some((at, after)) = at.and_then(|at| Some((at, new.schema.triggers.get(at)?))) else {
            subject.report(
                "trigger-removed",
                format!("the trigger {} is gone", before.name),
                "games that evaluate it get an error instead of an answer",
                "keep it without rules until no game sends it",
            );
            continue;
        };
        if let Some(change) = index_change(index, at) {
            subject.report(
                "trigger-moved",
                format!("the trigger {} moved: {change}", before.name),
                "games that hold the index evaluate another trigger",
                "declare new triggers after the old ones, in a file that sorts last",
            );
        }
        for (slot, field) in before.fields.iter().enumerate() {
            let name = &field.name;
            let at = after.fields.iter().position(|known| known.name == *name);
            let Some((at, updated)) = at.and_then(|at| Some((at, after.fields.get(at)?))) else {
                subject.report(
                    "field-removed",
                    format!("the field {name} is gone"),
                    "games that set it get an error",
                    "keep it, unread",
                );
                continue;
            };
            if let Some(change) = index_change(slot, at) {
                subject.report(
                    "field-moved",
                    format!("the field {name} moved: {change}"),
                    "games that hold its slot set another field",
                    NEW_TRIGGER_ADVICE,
                );
            }
            compare_slot(&mut subject, name, (old, &field.slot), (new, &updated.slot));
        }
        for field in &after.fields {
            if !before.fields.iter().any(|known| known.name == field.name) {
                subject.report(
                    "field-added",
                    format!("the field {} is new", field.name),
                    "games that do not set it get an error for every evaluation of the trigger, \
                     whatever the version of the context: it is informational and supplies no defaults",
                    NEW_TRIGGER_ADVICE,
                );
            }
        }
    }
}

fn same_type(old: &Contents, a: Type, new: &Contents, b: Type) -> bool {
    match (a, b) {
        (Type::Enum(a), Type::Enum(b)) => {
            let name = |contents: &Contents, at: u16| {
                contents.schema.enums.get(usize::from(at)).map(|def| def.name.clone())
            };
            name(old, a) == name(new, b)
        }
        (a, b) => a == b,
    }
}

fn compare_slot(
    subject: &mut Subject<'_>,
    name: &str,
    (old, before): (&Contents, &Slot),
    (new, after): (&Contents, &Slot),
) {
    let (a, b) = (old.slot_text(before), new.slot_text(after));
    if !same_type(old, before.ty, new, after.ty) {
        subject.report(
            "field-type-changed",
            format!("the field {name} was {a} and is {b}"),
            "values that games supply are rejected or misinterpreted",
            NEW_TRIGGER_ADVICE,
        );
    } else if let Some(lost) = excluded_value(before, after, new) {
        subject.report(
            "field-range-narrowed",
            format!("the field {name} was {a} and is {b}"),
            &format!("games that supply {lost} get an error"),
            "keep the range, and clamp the field where it is used",
        );
    }
}

/// Returns a value that only the old range allows. Removed enum values are reported on the enum instead.
pub(super) fn excluded_value(before: &Slot, after: &Slot, names: &Contents) -> Option<String> {
    let lost = match before.ty {
        Type::Enum(_) | Type::Bool | Type::Symbol => None,
        _ if before.min < after.min => Some(before.min),
        _ if before.max > after.max => Some(before.max),
        _ => None,
    };
    lost.map(|raw| Value::from_raw(before.ty, raw, names).to_string())
}

fn counters(old: &Contents, new: &Contents, found: &mut Vec<Finding>) {
    let on = |contents: &Contents, at: u16| {
        contents.schema.triggers.get(usize::from(at)).map_or("?", |def| &def.name).to_owned()
    };
    let window = |def: &CounterDef| duration_text(i64::try_from(def.window_ms).unwrap_or(i64::MAX));
    for (index, before) in old.schema.counters.iter().enumerate() {
        let mut subject = Subject { kind: Kind::Counter, name: before.name.clone(), found };
        let at = new.schema.counters.iter().position(|known| known.name == before.name);
        let Some((at, after)) = at.and_then(|at| Some((at, new.schema.counters.get(at)?))) else {
            subject.report(
                "counter-removed",
                format!("the counter {} is gone", before.name),
                "games that supply it get an error",
                "keep it, unread",
            );
            continue;
        };
        if let Some(change) = index_change(index, at) {
            subject.report(
                "counter-moved",
                format!("the counter {} moved: {change}", before.name),
                "games that hold the index supply another count",
                "declare new counters after the old ones, in a file that sorts last",
            );
        }
        let (a, b) = (on(old, before.trigger), on(new, after.trigger));
        if a != b {
            subject.report(
                "counter-trigger-changed",
                format!("it counted {a} and counts {b}"),
                "games keep counting the old trigger",
                "add a counter",
            );
        }
        if before.window_ms != after.window_ms {
            subject.report(
                "counter-window-changed",
                format!("the window was {} and is {}", window(before), window(after)),
                "games keep counting in the old window",
                "add a counter",
            );
        }
    }
}

fn timers(old: &Contents, new: &Contents, found: &mut Vec<Finding>) {
    for (index, before) in old.timers.iter().enumerate() {
        let mut subject = Subject { kind: Kind::Timer, name: before.name.clone(), found };
        match new.timers.iter().position(|known| known.name == before.name) {
            None => subject.report(
                "timer-removed",
                format!("the timer {} is gone", before.name),
                "games that set its state get an error",
                "keep it, unread",
            ),
            Some(at) => {
                if let Some(change) = index_change(index, at) {
                    subject.report(
                        "timer-moved",
                        format!("the timer {} moved: {change}", before.name),
                        "games that hold the index set the state of another timer",
                        "declare new timers after the old ones, in a file that sorts last",
                    );
                }
            }
        }
    }
}
