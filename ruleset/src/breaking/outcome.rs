//! Breaking changes to the outcomes that games and consumers receive, grouped by label.

use std::collections::{BTreeMap, BTreeSet};

use super::{Finding, Subject};
use crate::contents::Contents;
use crate::ir::Audience;
use crate::kind::Kind;

/// Summary of all outcomes that share a label.
#[derive(Default)]
struct Label {
    count: usize,
    /// Number of outcomes that roll loot.
    loot: usize,
    /// For each payload value, the number of outcomes that carry it, and its types.
    values: BTreeMap<String, (usize, BTreeSet<String>)>,
}

type Labels = BTreeMap<(bool, String), Label>;

fn labels(contents: &Contents) -> Labels {
    let mut labels = Labels::new();
    let rules = contents.fragments.iter().flat_map(|code| &code.meta.rules);
    for outcome in rules.flat_map(|rule| &rule.outcomes) {
        let key = (outcome.audience == Audience::Cluster, outcome.name.clone());
        let label = labels.entry(key).or_default();
        label.count += 1;
        label.loot += usize::from(outcome.loot.is_some());
        for value in &outcome.payload {
            let known = label.values.entry(value.name.clone()).or_default();
            known.0 += 1;
            known.1.insert(contents.type_text(value.ty));
        }
    }
    labels
}

pub(super) fn compare(old: &Contents, new: &Contents, found: &mut Vec<Finding>) {
    let (before, after) = (labels(old), labels(new));
    for ((cluster, name), old_label) in &before {
        let (verb, clients) = match cluster {
            true => ("broadcast", "consumers of the event"),
            false => ("emit", "games that handle the outcome"),
        };
        let mut subject = Subject { kind: Kind::Outcome, name: format!("{verb} {name}"), found };
        let Some(new_label) = after.get(&(*cluster, name.clone())) else {
            subject.report(
                "outcome-removed",
                format!("no rule has {verb} \"{name}\" any more"),
                &format!("{clients} never receive it"),
                "keep a rule that produces it, or update those clients first",
            );
            continue;
        };
        if old_label.loot == old_label.count && new_label.loot < new_label.count {
            subject.report(
                "loot-removed",
                "it no longer always rolls loot".to_owned(),
                &format!("{clients} expect drops"),
                "use another label for an outcome without loot",
            );
        }
        for (value, (count, types)) in &old_label.values {
            let Some((new_count, new_types)) = new_label.values.get(value) else {
                subject.report(
                    "payload-field-removed",
                    format!("the value {value} is gone"),
                    &format!("{clients} read it"),
                    "keep it, with a constant if need be",
                );
                continue;
            };
            if *count == old_label.count && *new_count < new_label.count {
                subject.report(
                    "payload-field-optional",
                    format!(
                        "the value {value} is now in only {new_count} of {} outcomes",
                        new_label.count
                    ),
                    &format!("{clients} read it without checking that it is present"),
                    "include it in every outcome of that label, or use another label",
                );
            }
            let added: Vec<&String> = new_types.difference(types).collect();
            if !added.is_empty() {
                let list = |types: Vec<&String>| {
                    types.into_iter().map(String::as_str).collect::<Vec<_>>().join(" or ")
                };
                let (a, b) = (list(types.iter().collect()), list(new_types.iter().collect()));
                subject.report(
                    "payload-type-changed",
                    format!("the value {value} was {a} and is {b}"),
                    &format!("{clients} read it as {a}"),
                    "add a value of the new type under another name",
                );
            }
        }
    }
}
