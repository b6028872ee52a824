//! The `--max-odds-change` check, and the formatting of odds changes.

use std::collections::{BTreeMap, BTreeSet};

use cairn_ruleset::plan::{self, Comparison, Extent, Kind, Odds, OddsChange};
use cairn_types::preview::Factor;
use serde::Serialize;

use crate::version::Version;

/// The result of the check, as part of a plan's JSON.
#[derive(Serialize)]
pub(super) struct Check {
    #[serde(skip)]
    max: Factor,
    pub(super) odds_over_limit: Vec<OddsChange>,
    items_added: BTreeMap<String, Vec<String>>,
    items_removed: BTreeMap<String, Vec<String>>,
}

impl Check {
    pub(super) fn new(
        [old, new]: [&Version; 2],
        comparison: &Comparison<'_>,
        (at_ms, max): (i64, Factor),
        not_examined: &mut Vec<String>,
    ) -> Check {
        let tables = Odds::of_tables(&old.contents, &new.contents, comparison.plan());
        let rules = of_rules([old, new], at_ms);
        let is_over = |change: &OddsChange| max.is_exceeded_by(change.factor_min());
        let close =
            rules.changes.iter().filter(|one| max.is_exceeded_by(one.factor()) && !is_over(one));
        let close: Vec<String> = close
            .map(|one| format!("{}, which is within sampling error of the limit", line(one)))
            .collect();
        let mut over: Vec<_> = tables.changes.into_iter().filter(is_over).collect();
        // Deduplicate: a changed table reappears in every trigger that rolls it.
        let mut items: BTreeSet<_> = over.iter().map(|change| change.item.clone()).collect();
        over.extend(
            rules.changes.into_iter().filter(|one| is_over(one) && items.insert(one.item.clone())),
        );
        not_examined.extend(
            [tables.not_examined, rules.not_examined, close, outside_rules(comparison)].concat(),
        );
        Check {
            max,
            odds_over_limit: over,
            items_added: tables.added,
            items_removed: tables.removed,
        }
    }

    pub(super) fn item_lines(&self) -> Vec<String> {
        let mut lines = Vec::new();
        for (verb, tables) in [("new in", &self.items_added), ("removed from", &self.items_removed)]
        {
            lines.extend(
                tables.iter().map(|(table, items)| {
                    format!("{verb} loot_table {table}: {}", items.join(", "))
                }),
            );
        }
        lines
    }

    pub(super) fn findings(&self) -> impl Iterator<Item = String> {
        self.odds_over_limit
            .iter()
            .map(|one| format!("over the limit of {}: {}", self.max, line(one)))
    }
}

pub fn of_rules([old, new]: [&Version; 2], at_ms: i64) -> Odds {
    let (mut before, mut after) = (old.machine(), new.machine());
    Odds::of_rules(
        plan::Version { contents: &old.contents, machine: &mut *before },
        plan::Version { contents: &new.contents, machine: &mut *after },
        at_ms,
    )
}

/// Lists the effects of changes that evaluating the rules cannot reveal.
pub fn outside_rules(comparison: &Comparison<'_>) -> Vec<String> {
    const READS: &str = "direct reads by games";
    let declared = comparison.plan().changes.iter().filter_map(|change| {
        let effect = match change.kind {
            Kind::Parameter => READS,
            Kind::Condition if change.is_audience() => READS,
            Kind::Timer => "its schedule",
            Kind::Counter => "how games count it",
            _ => return None,
        };
        let (kind, name) = change.title();
        Some(format!("{kind} {name}: {effect}"))
    });
    let content = comparison.content(Extent::Brief);
    declared
        .chain(content.map(|one| format!("{} {}: {READS}", one.kind.word(), one.name)))
        .collect()
}

pub fn line(change: &OddsChange) -> String {
    let OddsChange { table, item, on, when, old, new, .. } = change;
    let verb = match (change.factor(), new > old) {
        (f64::INFINITY, true) => "starts to drop".to_owned(),
        (f64::INFINITY, false) => "no longer drops".to_owned(),
        (factor, true) => format!("drop rate rises {factor:.2}x"),
        (factor, false) => format!("drop rate falls by a factor of {factor:.2}"),
    };
    let [old, new] = [*old, *new].map(|quantity| {
        let decimals = (2.0 - quantity.log10().floor()).clamp(0.0, 9.0) as usize;
        if quantity > 0.0 { format!("{quantity:.decimals$}") } else { "0".to_owned() }
    });
    let when = when.as_ref().map(|when| format!(" {when}")).unwrap_or_default();
    match on {
        Some(on) => format!("{on}: {item} {verb}{when}, {old} → {new} on average"),
        None => format!("loot_table {table}: {item} {verb}, {old} → {new} per roll"),
    }
}
