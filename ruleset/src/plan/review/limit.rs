//! Finds the numbers that change by more than a factor: values of parameters, cells, and the amounts of rules.

use serde::Serialize;

use crate::amounts::Amount;
use crate::plan::amounts::{self, LIMIT_WORK_MAX};
use crate::plan::numbers::{self, Step};
use crate::plan::values::Resolver;
use crate::plan::{Action, AnyKind, Comparison, Extent, Kind, Totals};
use crate::targeting::is_synthetic;

/// A number that changes by more than the limit.
#[derive(Clone, Debug, Serialize)]
pub struct Excess {
    /// The name by which it can be allowed: a parameter, `TABLE.COLUMN` or `RULE.FIELD`.
    pub name: String,
    /// Names the number, and who gets it.
    pub what: String,
    pub old: String,
    pub new: String,
    /// Infinite for a change from or to zero, or of the sign.
    pub factor: f64,
}

impl Excess {
    #[must_use]
    pub fn of_amount(amount: &Amount) -> Excess {
        let ([old, new], name) = (amount.texts(), amount.name.clone());
        Excess { what: name.clone(), name, old, new, factor: amount.factor() }
    }

    fn of_step(name: &str, what: &str, step: Step<'_>) -> Option<Excess> {
        let what = step.item.map_or_else(|| what.to_owned(), |item| format!("{what}, item {item}"));
        let (old, new) = (step.old?.to_string(), step.new?.to_string());
        Some(Excess { name: name.to_owned(), what, old, new, factor: step.factor()? })
    }
}

/// The result of a limit on changes of values.
#[derive(Default)]
pub struct ValueCheck {
    /// The largest change first.
    pub over: Vec<Excess>,
    /// The changes that have no factor, or were not examined.
    pub not_examined: Vec<String>,
}

impl ValueCheck {
    /// `is_over` tells whether a factor exceeds the limit.
    pub fn new(comparison: &Comparison<'_>, is_over: &dyn Fn(f64) -> bool) -> ValueCheck {
        let mut check = ValueCheck::default();
        let mut resolver = Resolver::new(comparison);
        let params = resolver.changed();
        for (name, reads) in params.iter().filter(|(name, _)| !is_synthetic(name)) {
            let mut has_unpaired = false;
            for (group, [old, new]) in
                reads.groups.iter().filter_map(|group| Some((group, group.change()?)))
            {
                let what = format!("param {name} {}", group.label);
                has_unpaired |= !check.add(
                    name,
                    what.trim_end(),
                    &numbers::steps(old.cell(), new.cell()),
                    is_over,
                );
            }
            let unpaired = has_unpaired.then(|| {
                "inserted and removed items, and values that are not a number in both versions"
                    .to_owned()
            });
            check.not_examined.extend(
                reads
                    .gaps
                    .iter()
                    .cloned()
                    .chain(unpaired)
                    .map(|gap| format!("param {name}: {gap}")),
            );
        }
        for change in comparison.content(Extent::Brief) {
            let mut has_unpaired = match change.totals {
                Totals::Table { rows_added, rows_removed, cells_added, .. } => {
                    rows_added + rows_removed + cells_added > 0
                }
                _ => true,
            };
            for (row, column, old, new) in change.tables.changed_values() {
                let (name, what) = (
                    format!("{}.{column}", change.name),
                    format!("{}[{}].{column}", change.name, row.key()),
                );
                has_unpaired |= !check.add(&name, &what, &numbers::steps(old, new), is_over);
            }
            let gap = match change.kind {
                AnyKind::DataTable => {
                    "new and removed rows, and cells that are not a number in both versions"
                }
                _ => "its content",
            };
            check.not_examined.extend(
                has_unpaired.then(|| format!("{} {}: {gap}", change.kind.word(), change.name)),
            );
        }
        let changed = params.iter().map(|(name, _)| *name).collect();
        let payouts = amounts::compare(comparison, &mut resolver, &changed, LIMIT_WORK_MAX);
        let amounts = payouts.rules.values().flat_map(|payout| &payout.changes);
        check.over.extend(amounts.filter(|one| is_over(one.factor())).map(Excess::of_amount));
        let unconfirmed = payouts.rules.values().flat_map(|payout| &payout.unconfirmed);
        check.not_examined.extend(unconfirmed.map(|name| {
            format!("{name}: its formula has changed, but no input was found on which it differs")
        }));
        check.not_examined.extend(payouts.gaps);
        check.not_examined.extend(comparison.plan().changes.iter().filter_map(|change| {
            let gap = match (change.kind, change.action) {
                (Kind::Parameter | Kind::Rule, Action::Added | Action::Removed) => {
                    "it is in only one version"
                }
                (Kind::Rule | Kind::Fragment, _) => {
                    "inputs on which only one version fires, and new or removed values"
                }
                (Kind::LootTable, _) => "its counts and weights, unless --max-odds-change is set",
                (Kind::Timer, _) => "its schedule",
                _ => return None,
            };
            Some(format!("{} {}: {gap}", change.kind.word(), change.name))
        }));
        check.over.sort_by(|a, b| b.factor.total_cmp(&a.factor));
        check
    }

    /// Adds the steps that are over the limit, and returns whether all have a factor.
    fn add(
        &mut self,
        name: &str,
        what: &str,
        steps: &[Step<'_>],
        is_over: &dyn Fn(f64) -> bool,
    ) -> bool {
        let over = steps.iter().filter(|step| step.factor().is_some_and(is_over));
        self.over.extend(over.filter_map(|step| Excess::of_step(name, what, *step)));
        steps.iter().all(|step| step.factor().is_some())
    }
}
