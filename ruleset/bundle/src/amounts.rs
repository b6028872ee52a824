//! The numbers that rules emit, in two versions on the same inputs. Reviews use generated inputs, and previews real
//! ones. Not part of the public API.
//!
//! Nodes exchange [`Amount`] in postcard, so its fields are a wire format.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};

use crate::image::Image;
use crate::ir::{DECIMAL_ONE, Schedule, TimerDef, Type};
use crate::meta::RuleMeta;
use crate::schedule::{Clockwork, Zone};
use crate::value::{decimal_text, duration_text, instant_text};

/// The size of a change, the same for a doubling as for a halving. One from or to zero, or of the sign, is infinite.
#[must_use]
pub fn factor(old: f64, new: f64) -> f64 {
    match new / old {
        _ if old == new => 1.0,
        ratio if ratio > 0.0 => ratio.max(1.0 / ratio),
        _ => f64::INFINITY,
    }
}

/// A value of a rule's outcome, or the number of its rolls.
pub struct Field {
    /// Equal in two versions for the same field.
    pub key: String,
    /// `RULE.FIELD`, or `RULE.OUTCOME.FIELD` if several outcomes have that field.
    pub name: String,
    pub ty: Type,
}

/// Returns the fields of each outcome: the count if it rolls a table, and then the payload.
#[must_use]
pub fn fields(rule: &RuleMeta) -> Vec<Vec<Field>> {
    let own = Vec::from_iter(rule.outcomes.iter().map(|outcome| {
        let count = outcome.loot.as_ref().map(|_| ("count", Type::Int));
        let payload = outcome.payload.iter().map(|value| (value.name.as_str(), value.ty));
        Vec::from_iter(count.into_iter().chain(payload))
    }));
    let outcomes = rule.outcomes.iter().zip(&own).enumerate().map(|(at, (outcome, fields))| {
        let label = match rule.outcomes[..at].iter().filter(|one| one.name == outcome.name).count()
        {
            0 => format!("{}.{}", rule.name, outcome.name),
            earlier => format!("{}.{}.{}", rule.name, outcome.name, earlier + 1),
        };
        let fields = fields.iter().map(|&(field, ty)| {
            let is_unique = own.iter().flatten().filter(|one| one.0 == field).count() == 1;
            let owner = if is_unique { &rule.name } else { &label };
            Field { key: format!("{label}.{field}"), name: format!("{owner}.{field}"), ty }
        });
        fields.collect()
    });
    outcomes.collect()
}

/// Returns a raw value as a number, with a duration in milliseconds. `None` for the other types.
#[must_use]
pub fn number(ty: Type, raw: i64) -> Option<f64> {
    match ty {
        Type::Int | Type::Duration => Some(raw as f64),
        Type::Decimal => Some(raw as f64 / DECIMAL_ONE as f64),
        _ => None,
    }
}

/// A field's values in one version.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct Spread {
    pub mean: f64,
    pub min: f64,
    pub max: f64,
}

/// A numeric field in one situation, on the inputs on which both versions emit it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Amount {
    /// The [`Field::name`] in the new version.
    pub name: String,
    /// The situation, such as `during rush_hour`. Empty for the present.
    pub when: String,
    /// The start of a timer's next window, in its time zone. Otherwise empty.
    pub next_at: String,
    pub is_duration: bool,
    pub inputs: u64,
    /// The inputs on which the versions differ.
    pub differing: u64,
    pub live: Spread,
    pub candidate: Spread,
}

impl Amount {
    /// Starts an amount without inputs. `None` unless both types are numbers, or both are durations.
    #[must_use]
    pub fn new([old, new]: [&Field; 2], when: &str, next_at: &str) -> Option<Amount> {
        let (is_duration, empty) =
            (new.ty == Type::Duration, Spread { mean: 0.0, min: f64::MAX, max: f64::MIN });
        number(old.ty, 0).and(number(new.ty, 0))?;
        (is_duration == (old.ty == Type::Duration)).then(|| Amount {
            name: new.name.clone(),
            when: when.to_owned(),
            next_at: next_at.to_owned(),
            is_duration,
            inputs: 0,
            differing: 0,
            live: empty,
            candidate: empty,
        })
    }

    /// Adds the [numbers](number) of one input.
    pub fn add(&mut self, [old, new]: [f64; 2]) {
        self.differing += u64::from(old != new);
        self.include(1, [old, new].map(|value| Spread { mean: value, min: value, max: value }));
    }

    /// Adds another node's inputs.
    pub fn merge(&mut self, other: &Amount) {
        self.differing = self.differing.saturating_add(other.differing);
        self.include(other.inputs, [other.live, other.candidate]);
    }

    fn include(&mut self, inputs: u64, spreads: [Spread; 2]) {
        self.inputs = self.inputs.saturating_add(inputs);
        for (own, other) in [&mut self.live, &mut self.candidate].into_iter().zip(spreads) {
            own.mean += (other.mean - own.mean) * (inputs as f64 / self.inputs.max(1) as f64);
            (own.min, own.max) = (own.min.min(other.min), own.max.max(other.max));
        }
    }

    /// The larger [`factor`] of the mean and of the highest value. Below zero, the highest is the furthest from it.
    #[must_use]
    pub fn factor(&self) -> f64 {
        let (old, new) = (self.live, self.candidate);
        let pairs = [(old.mean, new.mean), (old.min, new.min), (old.max, new.max)];
        let [mean, min, max] = pairs.map(|(old, new)| factor(old, new));
        if old.min.min(new.min) >= 0.0 {
            return mean.max(max);
        }
        if old.max.max(new.max) <= 0.0 {
            return mean.max(min);
        }
        // Among both signs, a number near zero has no meaningful ratio. It counts if it moves by the whole extent.
        let extent = old.max.max(-old.min).min(new.max.max(-new.min));
        let moved = pairs.into_iter().filter(|(old, new)| (new - old).abs() >= extent);
        moved.map(|(old, new)| factor(old, new)).fold(1.0, f64::max)
    }

    /// Formats both versions. The new one ends with the situation.
    #[must_use]
    pub fn texts(&self) -> [String; 2] {
        let show = |value: f64| match value.abs() {
            _ if self.is_duration => duration_text(value.round() as i64),
            1e9.. => format!("{value:.0}"),
            _ => {
                let text = decimal_text((value * DECIMAL_ONE as f64).round() as i64);
                text.strip_suffix(".0").unwrap_or(&text).to_owned()
            }
        };
        let [old, mut new] = [self.live, self.candidate].map(|Spread { mean, min, max }| {
            // Three significant digits, and whole numbers from there.
            let scale = 10_f64.powf((2.0 - mean.abs().log10().floor()).clamp(0.0, 6.0));
            match min == max {
                true => show(max),
                false => {
                    format!(
                        "{} ({} to {})",
                        show((mean * scale).round() / scale),
                        show(min),
                        show(max)
                    )
                }
            }
        });
        new.extend((!self.when.is_empty()).then(|| format!(" {}", self.when)));
        new.extend((!self.next_at.is_empty()).then(|| format!(", next at {}", self.next_at)));
        [old, new]
    }
}

impl fmt::Display for Amount {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [old, new] = self.texts();
        write!(f, "{} {old} → {new}", self.name)
    }
}

/// Keeps up to three situations of each changed field: the present, its largest change, and its highest value. The
/// largest change comes first, and among equal factors the larger amount.
#[must_use]
pub fn notable(mut all: Vec<Amount>) -> Vec<Amount> {
    all.retain(|one| one.differing > 0);
    let order = |a: &Amount, b: &Amount| {
        let key = |one: &Amount| {
            ((one.factor() * 1e9).round(), (one.candidate.mean - one.live.mean).abs())
        };
        let ((factor_a, size_a), (factor_b, size_b)) = (key(a), key(b));
        factor_b
            .total_cmp(&factor_a)
            .then(size_b.total_cmp(&size_a))
            .then(a.when.len().cmp(&b.when.len()))
    };
    all.sort_by(order);
    let mut highest = BTreeMap::<String, f64>::new();
    for one in &all {
        let max = highest.entry(one.name.clone()).or_insert(f64::MIN);
        *max = max.max(one.candidate.max);
    }
    let mut seen = std::collections::BTreeSet::new();
    all.retain(|one| {
        let is_highest = highest.get(&one.name) == Some(&one.candidate.max)
            && highest.remove(&one.name).is_some();
        seen.insert(one.name.clone()) | is_highest | one.when.is_empty()
    });
    all
}

/// A later time at which rules may emit other amounts.
#[derive(Clone, Debug)]
pub struct Moment {
    pub at_ms: i64,
    /// The timer that starts or ends.
    pub timer: Option<String>,
    /// As in [`Amount`].
    pub when: String,
    pub next_at: String,
}

/// Returns the next start of each timer that has a duration, the end of those that are active, and each start and end
/// of a scheduled value. The earliest comes first. `images` has the old version first.
#[must_use]
pub fn moments<B: AsRef<[u8]>>(images: [&Image<B>; 2], now_ms: i64) -> Vec<Moment> {
    let mut all = Vec::<Moment>::new();
    for (image, suffix) in images.into_iter().zip([" as it was scheduled", ""]).rev() {
        let timers = Vec::from_iter(image.timers());
        let clock = |timer: &TimerDef| {
            Clockwork::new(image.ruleset(), timer).ok().filter(|_| timer.duration_ms > 0)
        };
        let mut add = |at_ms: Option<i64>, timer: Option<&TimerDef>, when: String| {
            let name = timer.map(|timer| timer.name.clone());
            let is_new = |at: &i64| {
                *at > now_ms && !all.iter().any(|one| (one.at_ms, &one.timer) == (*at, &name))
            };
            let Some(at_ms) = at_ms.filter(is_new) else { return };
            let when = timer.map_or(when.clone(), |_| when + suffix);
            let next_at = timer.map(|timer| local_text(timer, at_ms)).unwrap_or_default();
            all.push(Moment { at_ms, timer: name, when, next_at });
        };
        for (timer, clock) in timers.iter().filter_map(|timer| Some((timer, clock(timer)?))) {
            add(clock.next_after(now_ms), Some(timer), format!("during {}", timer.name));
            let end = clock
                .previous_at_or_before(now_ms)
                .map(|start| clock.end_of(start, timer.duration_ms));
            add(end, Some(timer), format!("after {}", timer.name));
        }
        for when in image.targeting().overrides().map(|one| &one.when) {
            let timer = when.during.and_then(|at| timers.get(usize::from(at)));
            for at_ms in
                [when.from_ms, when.until_ms].into_iter().flatten().filter(|at| *at > now_ms)
            {
                let from = format!("from {}", instant_text(at_ms).replace(".000Z", "Z"));
                if let Some((timer, clock)) = timer.and_then(|timer| Some((timer, clock(timer)?))) {
                    add(
                        clock.next_after(at_ms),
                        Some(timer),
                        format!("during {} {from}", timer.name),
                    );
                }
                add(Some(at_ms), None, from);
            }
        }
    }
    all.sort_by_key(|one| one.at_ms);
    all
}

/// Formats a time to the minute, in a timer's time zone.
#[must_use]
pub fn local_text(timer: &TimerDef, at_ms: i64) -> String {
    let name = match &timer.schedule {
        Schedule::Cron { zone, .. } => zone,
        Schedule::Every { .. } => "UTC",
    };
    let local =
        Zone::named(name).and_then(|zone| Some((zone.local(at_ms)?, zone.abbreviation(at_ms))));
    local.map_or_else(
        || instant_text(at_ms),
        |(time, zone)| format!("{:.16} {zone}", time.naive_local().to_string()),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn amount(when: &str, pairs: &[[f64; 2]]) -> Amount {
        let field = Field { key: String::new(), name: "wave.monsters".to_owned(), ty: Type::Int };
        let mut amount = Amount::new([&field, &field], when, "").unwrap();
        pairs.iter().for_each(|pair| amount.add(*pair));
        amount
    }

    #[test]
    fn zero_and_the_sign_exceed_every_factor_but_a_mean_near_zero_does_not() {
        for (pairs, expected) in [
            (&[[10.0, 30.0], [20.0, 20.0]][..], 50.0 / 30.0),
            (&[[8.0, 2.0]], 4.0),
            (&[[0.0, 0.0], [0.0, 1.0]], f64::INFINITY),
            (&[[5.0, -5.0]], f64::INFINITY),
            (&[[-2.0, -20.0]], 10.0),
            (&[[-4.0, -6.0], [5.0, 5.0]], 1.0),
            (&[[-15.0, -105.0], [5.0, 5.0]], 10.0),
            (&[[-20.0, -80.0], [20.0, 20.0], [3.0, 3.0]], f64::INFINITY),
            (&[[-100.0, -101.0], [0.0, -1.0]], 1.02),
        ] {
            assert!(factor(amount("", pairs).factor(), expected) < 1.0001, "{pairs:?}");
        }
    }

    #[test]
    fn merged_nodes_count_by_their_inputs() {
        let mut sum = amount("", &[[1.0, 10.0], [1.0, 10.0], [1.0, 10.0]]);
        sum.merge(&amount("", &[[5.0, 11.0]]));
        assert_eq!(sum.to_string(), "wave.monsters 2 (1 to 5) → 10.3 (10 to 11)");
    }

    #[test]
    fn a_situation_is_notable_only_if_it_adds_something() {
        let all = [
            ("", 12.0, 52.0),
            ("during a", 12.0, 52.0),
            ("during b", 24.0, 104.0),
            ("during c", 7.0, 7.0),
        ];
        let all = notable(all.map(|(when, old, new)| amount(when, &[[old, new]])).into());
        let lines = Vec::from_iter(all.iter().map(Amount::to_string));
        assert_eq!(lines, ["wave.monsters 24 → 104 during b", "wave.monsters 12 → 52"]);
    }
}
