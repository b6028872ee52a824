//! The semantic diff of two versions of a rule set, in game designers' terms.
//!
//! [`plan`] compares semantics, and ignores formatting, comments, file order and internal indexes. For a rule
//! or condition whose logic changed, it searches for a witness, an input on which the two versions decide
//! differently, and verifies it by running both. If both versions have sources, their expressions guide the
//! search (`guided`). Otherwise the compiled fragments are compared and run (`compiled`).
//!
//! A [`Comparison`] adds the versions' content: data tables, files, and text and list parameters.
//!
//! Planning is deterministic, and reads neither the clock nor files.

mod amounts;
mod audiences;
mod canonical;
mod clauses;
mod comparison;
mod compiled;
mod content;
mod data_table;
#[doc(hidden)]
pub mod edits;
mod estimate;
mod file;
mod guided;
mod hidden;
mod line_diff;
mod lookups;
mod loot;
mod model;
mod numbers;
mod odds;
mod odds_change;
mod params;
#[doc(hidden)]
pub mod remarks;
mod renames;
#[doc(hidden)]
pub mod reverts;
#[doc(hidden)]
pub mod review;
mod rule_odds;
mod rules;
mod scenario;
mod schema;
mod seed;
#[doc(hidden)]
pub mod settings;
mod space;
mod symbolic;
mod targets;
#[cfg(test)]
pub(crate) mod tests;
mod timers;
mod values;
mod witness;
mod work;

use serde::Serialize;

use crate::breaking::{self, Finding};
use crate::contents::Contents;
use crate::ir::Audience;
pub use crate::kind::{AnyKind, Kind};
pub use comparison::Comparison;
use compiled::Budget;
#[doc(hidden)]
pub use content::Excerpt;
pub use content::{ContentChange, Extent, Totals};
use lookups::Lookups;
use model::{Aspect, Delta};
pub use odds_change::{Odds, OddsChange, odds_changes};
pub use rules::{Interpreted, Reference};
use targets::Targets;
pub use witness::{Decision, Witness};

/// Runs the fragments of one version.
pub trait Machine {
    /// Runs a fragment, given by its index in [`Contents::fragments`], and returns its output slots.
    ///
    /// # Errors
    /// A description of the failure.
    fn run(&mut self, fragment: usize, context: &[u8]) -> Result<Vec<i64>, String>;
}

/// A version and its evaluator.
pub struct Version<'a> {
    /// The decoded version.
    pub contents: &'a Contents,
    /// The evaluator of the version's fragments.
    pub machine: &'a mut dyn Machine,
}

/// The type of a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Action {
    /// The item exists only in the new version.
    Added,
    /// The item exists in both versions, with different semantics.
    Changed,
    /// The item exists only in the old version.
    Removed,
}

/// One aspect of a change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Detail {
    /// The name of the aspect. Empty for the item's own value.
    pub what: String,
    /// The old value, or `None` for an addition.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub old: Option<String>,
    /// The new value, or `None` for a removal.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub new: Option<String>,
}

impl Detail {
    fn changed(what: impl Into<String>, old: impl ToString, new: impl ToString) -> Detail {
        Detail { what: what.into(), old: Some(old.to_string()), new: Some(new.to_string()) }
    }

    fn added(what: impl Into<String>, new: impl ToString) -> Detail {
        Detail { what: what.into(), old: None, new: Some(new.to_string()) }
    }

    fn removed(what: impl Into<String>, old: impl ToString) -> Detail {
        Detail { what: what.into(), old: Some(old.to_string()), new: None }
    }
}

/// A change to one item.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Change {
    /// The item's kind.
    pub kind: Kind,
    /// The item's name.
    pub name: String,
    /// Whether the item was added, changed or removed.
    pub action: Action,
    /// The individual differences.
    pub details: Vec<Detail>,
    /// The breaking changes for games or services built for the old version.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub breaks: Vec<String>,
    /// The result of the witness search, or `None` if no logic changed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub decision: Option<Decision>,
    /// Whether `decision` covers only part of the change. The search ignores added and removed values, a
    /// different table or type, and fault handling.
    #[serde(skip)]
    pub partial: bool,
}

impl Change {
    /// Whether the item is an audience or an experiment. Its details without values say which players move.
    #[must_use]
    pub fn is_audience(&self) -> bool {
        self.kind == Kind::Condition && crate::targeting::is_synthetic(&self.name)
    }

    /// Returns the keyword and the name of the item's declaration.
    #[must_use]
    pub fn title(&self) -> (&str, &str) {
        self.name
            .split_once('.')
            .filter(|_| self.is_audience())
            .unwrap_or((self.kind.word(), &self.name))
    }
}

/// All changes between two versions.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Plan {
    /// The changes, sorted by kind, then by name.
    pub changes: Vec<Change>,
}

impl Plan {
    /// Returns the number of changes with this action.
    #[must_use]
    pub fn count(&self, action: Action) -> usize {
        self.changes.iter().filter(|change| change.action == action).count()
    }

    /// Returns the number of rules, conditions and entries that have a witness.
    #[must_use]
    pub fn differing(&self) -> usize {
        let decisions = self.changes.iter().filter_map(|change| change.decision.as_ref());
        decisions.filter(|decision| matches!(decision, Decision::Differs(_))).count()
    }

    /// Returns the number of breaking changes.
    #[must_use]
    pub fn breaking(&self) -> usize {
        self.changes.iter().map(|change| change.breaks.len()).sum()
    }

    /// Returns a one-line summary.
    #[must_use]
    pub fn summary(&self) -> String {
        summary(|action| self.count(action), self.differing(), self.breaking())
    }
}

fn summary(count: impl Fn(Action) -> usize, differing: usize, breaking: usize) -> String {
    let [changed, added, removed] = [Action::Changed, Action::Added, Action::Removed].map(count);
    if changed + added + removed == 0 {
        return "Plan: no change in meaning".to_owned();
    }
    let differing = match differing {
        0 => String::new(),
        1 => "; 1 rule or condition decides differently".to_owned(),
        n => format!("; {n} rules or conditions decide differently"),
    };
    let breaking = match breaking {
        0 => String::new(),
        n => format!("; {n} breaking"),
    };
    format!("Plan: {changed} changed, {added} added, {removed} removed{differing}{breaking}")
}

/// Compares two versions. `at_ms` is the current time for timer previews and witnesses. Content is ignored;
/// see [`Comparison`].
///
/// The cost is linear in the size of both versions, plus a bounded number of evaluations per changed rule or
/// condition. The total is bounded too, and skipped searches are reported as [`Decision::NotCompared`].
pub fn plan<'v>(old: Version<'v>, new: Version<'v>, at_ms: i64) -> Plan {
    let params = params::changes(
        &params::collect(old.contents, None),
        &params::collect(new.contents, None),
        at_ms,
    );
    let findings = breaking::compare(old.contents, new.contents);
    let deltas = assemble(old, new, at_ms, params, findings, Lookups::default(), Budget::FULL);
    Plan { changes: deltas.into_iter().map(Delta::into_change).collect() }
}

/// Completes a plan, given the parts that depend on content: the `changes` to parameters and the `findings`.
fn assemble<'v>(
    mut old: Version<'v>,
    mut new: Version<'v>,
    at_ms: i64,
    mut changes: Vec<Delta>,
    findings: Vec<Finding>,
    mut lookups: Lookups,
    budget: Budget,
) -> Vec<Delta> {
    lookups.targets = Targets::new([old.contents, new.contents], at_ms).into();
    changes.extend(schema::changes(old.contents, new.contents));
    changes.extend(timers::changes(old.contents, new.contents, at_ms));
    changes.extend(loot::changes(old.contents, new.contents, budget.odds_steps));
    changes.extend(rules::changes(&mut old, &mut new, at_ms, &lookups, budget));
    for order in rules::order_changes(old.contents, new.contents) {
        match changes.iter_mut().find(|c| (c.kind, &c.name) == (order.kind, &order.name)) {
            Some(change) => change.details.extend(order.details),
            None => changes.push(order),
        }
    }
    for finding in findings {
        let known = changes.iter_mut().find(|c| (c.kind, &c.name) == (finding.kind, &finding.name));
        match known {
            Some(change) => change.breaks.push(finding.what),
            // Every finding needs a change to attach to. Outcomes span several rules, so they have none yet.
            None => {
                let mut change =
                    Delta::new(finding.kind, &finding.name, Action::Changed, Vec::new());
                change.breaks.push(finding.what);
                changes.push(change);
            }
        }
    }
    renames::annotate(old.contents, new.contents, &mut changes);
    add_deprecations(old.contents, new.contents, &mut changes);
    let [before, after] = &lookups.targets.targeting;
    changes.extend(audiences::changes(before, after));
    changes.sort_by(|a, b| (a.kind, &a.name, a.action).cmp(&(b.kind, &b.name, b.action)));
    changes
}

/// Reports changed deprecations, if both versions have sources.
fn add_deprecations(old: &Contents, new: &Contents, changes: &mut Vec<Delta>) {
    let (Some(prev), Some(curr)) = (&old.source, &new.source) else { return };
    let (prev, curr) = (&prev.outline.deprecated, &curr.outline.deprecated);
    let names: std::collections::BTreeSet<_> = prev.keys().chain(curr.keys()).collect();
    for key in names {
        let (before, after) = (prev.get(key), curr.get(key));
        if before == after {
            continue;
        }
        let (keyword, name) = key;
        let Some(kind) = Kind::DECLARED.into_iter().find(|kind| kind.word() == *keyword) else {
            continue;
        };
        let detail = Aspect::new("deprecated", before.cloned(), after.cloned());
        match changes.iter_mut().find(|change| (change.kind, &change.name) == (kind, name)) {
            // An added or removed item needs no deprecation detail.
            Some(change) if change.action == Action::Changed => change.details.push(detail),
            Some(_) => {}
            None => changes.push(Delta::new(kind, name, Action::Changed, vec![detail])),
        }
    }
}

/// Labels a rule's outcomes, given their audiences and names. Repeated labels are numbered.
fn outcome_labels<'a>(outcomes: impl Iterator<Item = (Audience, &'a str)>) -> Vec<String> {
    let mut found: Vec<String> = Vec::new();
    for (audience, name) in outcomes {
        let verb = match audience {
            Audience::Caller => "emit",
            Audience::Cluster => "broadcast",
        };
        let (mut label, mut number) = (format!("{verb} {name}"), 1);
        while found.contains(&label) {
            number += 1;
            label = format!("{verb} {name} ({number})");
        }
        found.push(label);
    }
    found
}

/// Joins two lists by name, in name order, including items that only one list has.
fn join_by_name<'a, T>(
    old: &'a [T],
    new: &'a [T],
    name: impl Fn(&T) -> &str,
) -> Vec<(String, Option<&'a T>, Option<&'a T>)> {
    let mut pairs = std::collections::BTreeMap::new();
    for item in old {
        pairs.insert(name(item).to_owned(), (Some(item), None));
    }
    for item in new {
        pairs.entry(name(item).to_owned()).or_insert((None, None)).1 = Some(item);
    }
    pairs.into_iter().map(|(name, (old, new))| (name, old, new)).collect()
}
