//! Shadow evaluation: what a candidate version would decide on recent real inputs.
//!
//! Nodes exchange [`Totals`] and [`Amounts`] in postcard, so their fields are a wire format.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

use cairn_bundle::amounts::Amount;
use cairn_merkle::Digest;
use serde::{Deserialize, Serialize};

use crate::text::plural;
use crate::traffic::{Coverage, Tally, add};

/// Minimum number of drops in either version for an item's odds to be significant.
pub const DROPS_MIN: u64 = 10;
/// Maximum number of later times at which a node compares amounts. It takes the earliest.
pub const MOMENTS_MAX: usize = 64;

/// The body of `POST /v1/channels/RULESET/NAME/preview`.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Request {
    /// The candidate, a published version.
    pub digest: Digest,
    /// Timeout for the nodes' responses.
    pub timeout_ms: u32,
    /// Whether a second survey compares the amounts.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub amounts: bool,
}

/// The response to a [`Request`].
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Preview {
    /// `<ruleset>/<name>`.
    pub channel: String,
    /// The nodes that contributed.
    pub coverage: Coverage,
    /// The sum of the nodes' results.
    pub totals: Totals,
    /// Only on request.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub amounts: Option<AmountSurvey>,
}

/// The result of the second survey, which asks the nodes that have answered the first.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct AmountSurvey {
    pub coverage: Coverage,
    /// Only the [notable](cairn_bundle::amounts::notable) ones.
    #[serde(flatten)]
    pub found: Amounts,
}

/// The numeric fields that differ between a live version and the candidate.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Amounts {
    pub changes: Vec<Amount>,
    /// Whether a node left out the smallest changes, or times beyond [`MOMENTS_MAX`].
    pub truncated: bool,
}

impl Amounts {
    /// Adds another node's results.
    pub fn merge(&mut self, other: Amounts) {
        self.truncated |= other.truncated;
        let mut all = BTreeMap::new();
        for one in std::mem::take(&mut self.changes).into_iter().chain(other.changes) {
            let known = all.entry((one.name.clone(), one.when.clone()));
            known.and_modify(|known: &mut Amount| known.merge(&one)).or_insert(one);
        }
        self.changes = all.into_values().collect();
    }
}

/// The results of evaluating inputs on a live version and on the candidate.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Totals {
    pub triggers: BTreeMap<String, TriggerTotals>,
    /// Whether a node left out rules or items because its answer was too large.
    pub truncated: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TriggerTotals {
    /// The inputs that the live version accepts.
    pub inputs: u64,
    /// The inputs that only the candidate rejects.
    pub refused: u64,
    /// `refused` by cause. A cause names a field, never a value.
    pub causes: Tally,
    /// The inputs that the candidate accepts, with different rules, values or loot.
    pub differing: u64,
    /// For each rule, the inputs for which it fired, among those that both versions accept.
    pub rules: BTreeMap<String, Pair>,
    /// For each item, the inputs for which it dropped, among those that both versions accept.
    pub items: BTreeMap<String, Pair>,
}

/// A count in both versions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pair {
    pub live: u64,
    pub candidate: u64,
}

impl Pair {
    /// Returns the ratio of the larger count to the smaller, where 0 counts as 1.
    pub fn factor(self) -> f64 {
        self.live.max(self.candidate) as f64 / self.live.min(self.candidate).max(1) as f64
    }
}

/// A rule or an item whose count differs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Shift<'a> {
    pub trigger: &'a str,
    /// The rule or the item.
    pub name: &'a str,
    pub is_item: bool,
    pub counts: Pair,
    /// Number of inputs that both versions accept.
    pub inputs: u64,
}

impl Shift<'_> {
    /// Returns the share of the inputs in the live version and in the candidate.
    pub fn shares(&self) -> [String; 2] {
        [self.counts.live, self.counts.candidate].map(|count| percent(count, self.inputs))
    }
}

impl Totals {
    /// Adds another node's results.
    pub fn merge(&mut self, other: Totals) {
        self.truncated |= other.truncated;
        for (trigger, other) in other.triggers {
            let own = self.triggers.entry(trigger).or_default();
            own.inputs = own.inputs.saturating_add(other.inputs);
            own.refused = own.refused.saturating_add(other.refused);
            own.differing = own.differing.saturating_add(other.differing);
            other.causes.iter().for_each(|(cause, count)| add(&mut own.causes, cause, *count));
            for (own, other) in [(&mut own.rules, other.rules), (&mut own.items, other.items)] {
                for (name, pair) in other {
                    let own = own.entry(name).or_default();
                    own.live = own.live.saturating_add(pair.live);
                    own.candidate = own.candidate.saturating_add(pair.candidate);
                }
            }
        }
    }

    /// Returns the sum of one count over all triggers.
    pub fn sum(&self, count: impl Fn(&TriggerTotals) -> u64) -> u64 {
        self.triggers.values().map(count).fold(0, u64::saturating_add)
    }

    /// Returns each cause of a rejected input with its trigger and count, most frequent first.
    pub fn refusals(&self) -> Vec<(&str, &str, u64)> {
        let all = self.triggers.iter().flat_map(|(trigger, totals)| {
            totals.causes.iter().map(|(cause, count)| (trigger.as_str(), cause.as_str(), *count))
        });
        let mut all: Vec<_> = all.collect();
        all.sort_by_key(|(.., count)| std::cmp::Reverse(*count));
        all
    }

    /// Returns the rules and items whose counts differ, by the largest difference.
    pub fn shifts(&self) -> Vec<Shift<'_>> {
        let mut all = Vec::new();
        for (trigger, totals) in &self.triggers {
            let inputs = totals.inputs.saturating_sub(totals.refused);
            for (is_item, counts) in [(true, &totals.items), (false, &totals.rules)] {
                let shifted = counts.iter().filter(|(_, counts)| counts.live != counts.candidate);
                all.extend(shifted.map(|(name, &counts)| Shift {
                    trigger,
                    name,
                    is_item,
                    counts,
                    inputs,
                }));
            }
        }
        all.sort_by_key(|one| std::cmp::Reverse(one.counts.live.abs_diff(one.counts.candidate)));
        all
    }
}

impl Preview {
    /// Returns a one-sentence summary. It claims that nothing differs only if the sample `covers_all`
    /// changes.
    pub fn summary(&self, covers_all: bool) -> String {
        let (totals, Coverage { serving, answered, .. }) = (&self.totals, &self.coverage);
        let inputs = totals.sum(|one| one.inputs);
        let nodes = match answered < serving {
            true => format!("{answered} of {}", plural(*serving, "node")),
            false => plural(*answered, "node"),
        };
        if inputs == 0 {
            return format!("no recent inputs on {nodes}");
        }
        let differing = match totals.sum(|one| one.differing) {
            0 if !covers_all => {
                "no sampled decision differs, but not everything was examined".to_owned()
            }
            count => format!("{} of decisions differ", percent(count, inputs)),
        };
        format!(
            "{} on {nodes}: {differing}; {} would be refused",
            plural(inputs as usize, "input"),
            percent(totals.sum(|one| one.refused), inputs)
        )
    }
}

/// Formats a percentage with one decimal. It is never rounded to 0 or 100.
pub fn percent(part: u64, total: u64) -> String {
    match 100.0 * part as f64 / total.max(1) as f64 {
        _ if part == 0 => "0 %".to_owned(),
        _ if part >= total => "100 %".to_owned(),
        ..0.05 => "<0.1 %".to_owned(),
        share => format!("{:.1} %", share.min(99.9)),
    }
}

/// A limit on the change of odds in either direction, written as `3x`.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Factor(f64);

impl Factor {
    /// Returns whether a change by `factor` is over this limit by more than a rounding error.
    pub fn is_exceeded_by(self, factor: f64) -> bool {
        factor > self.0 * (1.0 + 1e-9)
    }
}

impl FromStr for Factor {
    type Err = String;

    fn from_str(text: &str) -> Result<Factor, String> {
        let factor = text.strip_suffix('x').unwrap_or(text).parse::<f64>().ok();
        let factor = factor.filter(|factor| factor.is_finite() && *factor >= 1.0);
        factor
            .map(Factor)
            .ok_or_else(|| "write a factor of at least 1, such as 3x or 1.5x".to_owned())
    }
}

impl fmt::Display for Factor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}x", self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_share_is_never_rounded_to_none_or_all() {
        let formatted = [0, 1, 2_000, 99_999, 100_000].map(|part| percent(part, 100_000));
        assert_eq!(formatted, ["0 %", "<0.1 %", "2.0 %", "99.9 %", "100 %"]);
    }

    #[test]
    fn a_factor_is_at_least_one_and_tolerates_rounding() {
        let limit: Factor = "3x".parse().unwrap();
        assert!(!limit.is_exceeded_by(0.3 / 0.1 + 1e-12) && limit.is_exceeded_by(3.01));
        for text in ["0.5x", "300%", "NaN", "infx", ""] {
            assert!(text.parse::<Factor>().is_err(), "{text}");
        }
    }
}
