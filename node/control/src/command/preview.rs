//! The thresholds of `cairn preview`.

use cairn_gossip::rollout::{Share, WHOLE};
use cairn_types::preview::{DROPS_MIN, Factor, Totals, percent};

/// What a candidate may change.
#[derive(Clone, Copy, Debug)]
pub struct Thresholds {
    /// The fewest inputs on which a verdict may rest.
    pub min_inputs: u64,
    /// The largest share of inputs with another decision.
    pub max_differing: Option<Share>,
    /// The largest share of inputs that the candidate refuses.
    pub max_refused: Share,
    /// The largest change of how often an item drops.
    pub max_odds_change: Option<Factor>,
}

impl Thresholds {
    /// One sentence for each threshold that is crossed.
    pub fn findings(&self, totals: &Totals) -> Vec<String> {
        let (inputs, min) = (totals.sum(|one| one.inputs), self.min_inputs);
        let mut found = Vec::new();
        found.extend((inputs < min).then(|| format!("too few inputs: {inputs}, minimum {min}")));
        for (count, max, what) in [
            (totals.sum(|one| one.refused), Some(self.max_refused), "inputs would be refused"),
            (totals.sum(|one| one.differing), self.max_differing, "decisions differ"),
        ] {
            let is_over = |max: &Share| {
                u128::from(count) * u128::from(WHOLE) > u128::from(inputs) * u128::from(max.0)
            };
            let over = max.filter(is_over);
            found.extend(
                over.map(|max| format!("{} of {what}, limit {max} %", percent(count, inputs))),
            );
        }
        let Some(max) = self.max_odds_change else { return found };
        for shift in totals.shifts() {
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
    use cairn_types::preview::{Pair, TriggerTotals};

    use super::*;

    #[test]
    fn a_threshold_is_crossed_only_above_it_and_rare_items_say_nothing() {
        let items = [("crown", 2, 95), ("coin", 30, 10), ("relic", 0, 9)]
            .map(|(name, live, candidate)| (name.to_owned(), Pair { live, candidate }));
        let chest = TriggerTotals {
            inputs: 200,
            refused: 100,
            differing: 90,
            items: items.into(),
            ..Default::default()
        };
        let totals = Totals { triggers: [("chest".to_owned(), chest)].into(), truncated: false };
        let findings = |min_inputs, share: &str, factor: &str| {
            let (share, max_odds_change) = (share.parse().ok(), factor.parse().ok());
            let max_refused = share.unwrap_or(Share(WHOLE));
            Thresholds { min_inputs, max_differing: share, max_refused, max_odds_change }
                .findings(&totals)
        };
        assert!(findings(200, "50%", "48x").is_empty() && findings(1, "", "").is_empty());
        let expected = [
            "too few inputs: 200, minimum 201",
            "50.0 % of inputs would be refused, limit 45 %",
            "crown on chest: 2.0 % → 95.0 %, limit 3x",
        ];
        assert_eq!(findings(201, "45%", "3x"), expected);
    }
}
