//! The thresholds of `cairn preview`.

use std::collections::BTreeSet;

use cairn_gossip::rollout::{FULL_SHARE, Share};
use cairn_types::preview::{DROPS_MIN, Factor, Preview, percent};

/// The limits on a candidate. If any threshold is set, at least half of the queried nodes must respond.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Thresholds {
    /// Minimum number of inputs; by default 1.
    pub min_inputs: Option<u64>,
    /// Maximum share of inputs whose decision differs.
    pub max_differing: Option<Share>,
    /// Maximum share of inputs that the candidate refuses; by default 0.
    pub max_refused: Option<Share>,
    /// Maximum change in an item's drop rate.
    pub max_odds_change: Option<Factor>,
    /// Whether amounts have a limit. The caller applies it.
    pub needs_amounts: bool,
}

impl Thresholds {
    /// Returns one sentence for each threshold that is crossed. The `exempt` items exist in only one version.
    pub fn findings(&self, preview: &Preview, exempt: &BTreeSet<String>) -> Vec<String> {
        let Preview { totals, coverage, .. } = preview;
        let (inputs, min) = (totals.sum(|one| one.inputs), self.min_inputs.unwrap_or(1));
        let mut found = Vec::new();
        let (answered, missing) = (coverage.answered, coverage.missing.len());
        if missing > answered && *self != Thresholds::default() {
            found.push(format!("too few nodes answered: {answered} of {}", answered + missing));
        }
        let compared = preview.amounts.as_ref().map_or(0, |amounts| amounts.coverage.answered);
        if self.needs_amounts && answered >= missing && 2 * compared < answered + missing {
            found.push(format!(
                "too few nodes compared the amounts: {compared} of {}",
                answered + missing
            ));
        }
        found.extend((inputs < min).then(|| format!("too few inputs: {inputs}, minimum {min}")));
        for (count, max, label) in [
            (
                totals.sum(|one| one.refused),
                self.max_refused.or(Some(Share(0))),
                "inputs would be refused",
            ),
            (totals.sum(|one| one.differing), self.max_differing, "decisions differ"),
        ] {
            let is_over = |max: &Share| {
                u128::from(count) * u128::from(FULL_SHARE) > u128::from(inputs) * u128::from(max.0)
            };
            let over = max.filter(is_over);
            found.extend(
                over.map(|max| format!("{} of {label}, limit {max} %", percent(count, inputs))),
            );
        }
        let Some(max) = self.max_odds_change else { return found };
        for shift in totals.shifts().into_iter().filter(|shift| !exempt.contains(shift.name)) {
            let is_common = shift.counts.live.max(shift.counts.candidate) >= DROPS_MIN;
            if shift.is_item && is_common && max.is_exceeded_by(shift.counts.factor()) {
                let (item, trigger, [live, candidate]) =
                    (shift.name, shift.trigger, shift.shares());
                found.push(format!("{item} on {trigger}: {live} → {candidate}, limit {max}"));
            }
        }
        found
    }
}

#[cfg(test)]
mod tests {
    use cairn_types::preview::{Pair, Totals, TriggerTotals};
    use cairn_types::traffic::Missing;

    use super::*;

    #[test]
    fn thresholds_are_exclusive_and_ignore_rare_items() {
        let items = [("crown", 2, 95), ("coin", 30, 10), ("relic", 0, 9), ("new", 0, 99)]
            .map(|(name, live, candidate)| (name.to_owned(), Pair { live, candidate }));
        let chest = TriggerTotals {
            inputs: 200,
            refused: 100,
            differing: 90,
            items: items.into(),
            ..Default::default()
        };
        let totals = Totals { triggers: [("chest".to_owned(), chest)].into(), truncated: false };
        let preview = Preview { totals, ..Preview::default() };
        let findings = |min_inputs, share: &str, factor: &str| {
            let (share, max_odds_change) = (share.parse().ok(), factor.parse().ok());
            let (min_inputs, max_refused) = (Some(min_inputs), share.or(Some(Share(FULL_SHARE))));
            Thresholds {
                min_inputs,
                max_differing: share,
                max_refused,
                max_odds_change,
                needs_amounts: false,
            }
            .findings(&preview, &["new".to_owned()].into())
        };
        assert!(findings(200, "50%", "48x").is_empty() && findings(1, "", "").is_empty());
        let expected = [
            "too few inputs: 200, minimum 201",
            "50.0 % of inputs would be refused, limit 45 %",
            "crown on chest: 2.0 % → 95.0 %, limit 3x",
        ];
        assert_eq!(findings(201, "45%", "3x"), expected);
    }

    #[test]
    fn thresholds_require_responses_from_half_of_queried_nodes() {
        let findings = |missing, max_refused| {
            let mut preview = Preview::default();
            preview.totals.triggers.entry("chest".to_owned()).or_default().inputs = 100;
            (preview.coverage.serving, preview.coverage.answered) = (500, 2);
            preview.coverage.missing =
                vec![Missing { name: String::new(), reason: String::new() }; missing];
            Thresholds { max_refused, ..Thresholds::default() }.findings(&preview, &BTreeSet::new())
        };
        assert!(findings(2, Some(Share(0))).is_empty() && findings(3, None).is_empty());
        assert_eq!(findings(3, Some(Share(0))), ["too few nodes answered: 2 of 5"]);
    }

    #[test]
    fn a_limit_on_amounts_fails_without_them() {
        let findings = |compared: Option<usize>| {
            let mut preview = Preview::default();
            preview.totals.triggers.entry("chest".to_owned()).or_default().inputs = 100;
            preview.coverage.answered = 4;
            compared.into_iter().for_each(|count| {
                preview.amounts.get_or_insert_default().coverage.answered = count
            });
            Thresholds { needs_amounts: true, ..Thresholds::default() }
                .findings(&preview, &BTreeSet::new())
                .len()
        };
        assert_eq!([None, Some(1), Some(2)].map(findings), [1, 1, 0]);
    }
}
