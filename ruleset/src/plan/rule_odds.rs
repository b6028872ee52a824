//! The odds of items per evaluation of a trigger: which tables its rules roll, how often, and with which entries.
//!
//! Both versions run on the same generated inputs in each [`Scenario`]. No loot is rolled: each request counts
//! with its expected drops, so a rare item adds no noise.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use super::compiled::{has_fired, module_constants};
use super::estimate::{Drops, Estimate, Masks};
use super::odds_change::{Odds, OddsChange, TOLERANCE, by_item};
use super::scenario::{DATES_MAX, Scenario, dates};
use super::space::{Side, Space};
use super::symbolic::is_identical;
use super::targets::Targets;
use super::{Machine, Version, odds};
use crate::contents::{Code, Contents};
use crate::layout::OutShape;

/// Number of inputs per scenario.
const INPUTS: u64 = 1_024;
/// Number of inputs if only tables changed. Both versions then make the same requests, so there is no noise.
const UNEDITED_INPUTS: u64 = 64;
/// A scenario is skipped if its results equal those of [`Scenario::Present`] on this many inputs.
const PROBES: u64 = 128;
/// Number of probes if only tables changed.
const UNEDITED_PROBES: u64 = 16;
/// A rule that fires on fewer inputs hardly shows in its trigger's average, so it is also compared per firing.
const FIRINGS_MIN: u64 = 32;
/// A difference of fewer standard deviations is treated as sampling noise.
const DEVIATIONS_MIN: f64 = 3.0;
/// Maximum total bytes of modules executed. Remaining triggers are reported as not examined.
const BYTES_MAX: u64 = 4_000_000_000;

/// An outcome's request for loot. A fragment computes it whether or not the rule fires.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Request {
    table: usize,
    count: u32,
    has_fired: bool,
    /// The masks of its fragment, as an index into [`Sampler::estimates`].
    masks: usize,
}

/// The number of inputs that produce each request, by rule.
type Sample<'a> = BTreeMap<&'a str, BTreeMap<Request, u64>>;

/// By item and rule: the number of inputs on which the item can drop, and their contribution to the variance.
type Noise<'a> = BTreeMap<&'a str, BTreeMap<&'a str, (u64, f64)>>;

/// One version's fragments that roll loot on one trigger.
struct Sampler<'a> {
    contents: &'a Contents,
    machine: &'a mut dyn Machine,
    side: Side,
    fragments: Vec<(usize, &'a Code, OutShape)>,
    masks: BTreeMap<Masks, usize>,
    estimates: Vec<Estimate<'a>>,
    spent_bytes: u64,
}

impl Odds {
    /// Compares the items per evaluation of each trigger: at `at_ms`, with each timer active, at the later dates
    /// that its rules mention, and under the condition of each targeted override.
    /// The quantities are averages over generated inputs, with estimated pity.
    pub fn of_rules<'v>(mut old: Version<'v>, mut new: Version<'v>, at_ms: i64) -> Odds {
        let versions = [old.contents, new.contents];
        let names =
            versions.iter().flat_map(|one| one.fragments.iter().map(|f| one.on_name(f.meta.on)));
        let (mut odds, mut spent_bytes) = (Odds::default(), 0);
        let targets = Targets::new(versions, at_ms);
        for on in names.collect::<BTreeSet<_>>() {
            let mut samplers =
                [Sampler::new(&mut old, Side::Old, &on), Sampler::new(&mut new, Side::New, &on)];
            if has_same_rules(&samplers, &targets) && has_same_tables(&samplers) {
                continue;
            }
            let compared = match spent_bytes < BYTES_MAX {
                true => odds.compare_trigger(&on, &mut samplers, &targets, at_ms),
                false => Err("the comparison has used up its budget".to_owned()),
            };
            odds.not_examined.extend(compared.err().map(|error| format!("trigger {on}: {error}")));
            spent_bytes += samplers[0].spent_bytes + samplers[1].spent_bytes;
        }
        let skipped = targets.skipped.iter().filter(|_| spent_bytes > 0);
        odds.not_examined.extend(skipped.map(|phrase| format!("drops {phrase}")));
        let [prev, curr] = versions.map(|one| (&one.params.scopes, &one.params.overrides));
        if prev != curr {
            odds.not_examined.push("overrides of parameters in zones and shards".to_owned());
        }
        odds.changes.sort_by(|a, b| b.factor().total_cmp(&a.factor()));
        odds
    }

    fn compare_trigger<'a>(
        &mut self,
        on: &str,
        samplers: &mut [Sampler<'a>; 2],
        targets: &Targets,
        at_ms: i64,
    ) -> Result<(), String> {
        let space = space(samplers, targets, at_ms)?;
        let upcoming = dates(&space.constants, at_ms);
        if upcoming.len() > DATES_MAX {
            self.not_examined.push(format!("trigger {on}: all but {DATES_MAX} upcoming dates"));
        }
        let (new, is_edited) = (samplers[1].contents, !has_same_rules(samplers, targets));
        let (probes, inputs) =
            if is_edited { (PROBES, INPUTS) } else { (UNEDITED_PROBES, UNEDITED_INPUTS) };
        let scenarios = std::iter::once(Scenario::Present)
            .chain(targets.all.iter().map(|(phrase, target)| Scenario::Target(phrase, target)))
            .chain(new.timers.iter().map(|timer| Scenario::Timer(&timer.name)))
            .chain(upcoming.into_iter().take(DATES_MAX).map(Scenario::Date));
        let (mut present, mut is_always_rare) = (None, BTreeMap::new());
        // A later scenario is reported only where it changes an item more than the earlier ones.
        let mut largest = BTreeMap::<String, f64>::new();
        for scenario in scenarios {
            let mut samples = <[Sample<'a>; 2]>::default();
            let mut run = |samples: &mut [Sample<'a>; 2], numbers: Range<u64>| {
                numbers.map(|number| scenario.point(&space, number)).try_for_each(|point| {
                    (0..2).try_for_each(|at| samplers[at].run(&space, &point, &mut samples[at]))
                })
            };
            run(&mut samples, 0..probes)?;
            if present.as_ref() == Some(&samples) {
                continue;
            }
            present.get_or_insert_with(|| samples.clone());
            run(&mut samples, probes..inputs)?;

            let mut found = changes(samplers, &samples, inputs, on, None);
            for rule in samples[1].keys().copied() {
                let is_rare = samples.iter().all(|sample| firings(sample, rule) < FIRINGS_MIN);
                *is_always_rare.entry(rule).or_insert(true) &= is_rare;
                if is_rare {
                    found.extend(changes(samplers, &samples, inputs, on, Some(rule)));
                }
            }
            for change in found {
                let largest = largest.entry(change.item.clone()).or_default();
                if change.factor_min() > *largest * (1.0 + TOLERANCE) {
                    *largest = change.factor_min();
                    self.changes.push(OddsChange { when: scenario.text(), ..change });
                }
            }
        }
        is_always_rare.retain(|_, is_rare| *is_rare && is_edited);
        if !is_always_rare.is_empty() {
            let rules = is_always_rare.into_keys().collect::<Vec<_>>().join(", ");
            self.not_examined
                .push(format!("trigger {on}: how often its rare rules fire ({rules})"));
        }
        Ok(())
    }
}

impl<'a> Sampler<'a> {
    fn new(version: &'a mut Version<'_>, side: Side, on: &str) -> Sampler<'a> {
        let contents = version.contents;
        let fragments = (contents.fragments.iter().enumerate())
            .filter(|(_, code)| contents.on_name(code.meta.on) == on)
            .map(|(at, code)| (at, code, OutShape::of(&code.meta)))
            .filter(|(.., shape)| shape.records.iter().any(|record| record.loot));
        Sampler {
            contents,
            machine: &mut *version.machine,
            side,
            fragments: fragments.collect(),
            masks: BTreeMap::new(),
            estimates: Vec::new(),
            spent_bytes: 0,
        }
    }

    fn run(&mut self, space: &Space, point: &[i64], sample: &mut Sample<'a>) -> Result<(), String> {
        let (contents, mut context) = (self.contents, Vec::new());
        space.write(point, self.side, &mut context);
        for &(fragment, code, ref shape) in &self.fragments {
            self.spent_bytes += code.wasm.len() as u64;
            let slots = self.machine.run(fragment, &context)?;
            let slot = |at: usize| slots.get(at).copied().unwrap_or(0);
            let masks = code.meta.masks.iter().zip(shape.words..);
            let masks = masks.map(|(table, at)| (usize::from(*table), slot(at) as u64)).collect();
            let masks = *self.masks.entry(masks).or_insert_with_key(|masks| {
                self.estimates.push(Estimate::new(&contents.tables, masks.clone()));
                self.estimates.len() - 1
            });
            for record in shape.records.iter().filter(|record| record.loot) {
                let (rule, at) = (usize::from(record.rule), record.slot as usize);
                let request = Request {
                    table: slot(at + 1) as usize,
                    count: u32::try_from(slot(at + 2)).unwrap_or(0),
                    has_fired: has_fired(&slots, rule),
                    masks,
                };
                let requests = sample.entry(&code.meta.rules[rule].name).or_default();
                *requests.entry(request).or_default() += 1;
            }
        }
        Ok(())
    }

    /// The drops per input, or per firing of `rule`.
    fn average(
        &mut self,
        sample: &Sample<'a>,
        inputs: u64,
        rule: Option<&str>,
    ) -> (Drops, Noise<'a>) {
        let (mut average, mut noise) = (Drops::new(), Noise::new());
        let chosen = sample.iter().filter(|(name, _)| rule.is_none_or(|rule| rule == **name));
        for (name, requests) in chosen {
            let mut tables = BTreeSet::new();
            for (request, times) in requests {
                let times = if request.has_fired || rule.is_some() { *times } else { 0 };
                // One request that did not fire is enough to list the table's items.
                if !tables.insert(request.table) && times == 0 {
                    continue;
                }
                let share = times as f64 / inputs as f64;
                let rolls = (request.count, request.count);
                let drops = self.estimates[request.masks].drops(request.table, rolls);
                for (item, total) in by_item(self.contents, &drops) {
                    let (hits, variance) = noise.entry(item).or_default().entry(*name).or_default();
                    *hits += if total.quantity > 0.0 { times } else { 0 };
                    *variance +=
                        total.quantity.powi(2) * share * (1.0 - share).max(0.0) / inputs as f64;
                }
                for (row, quantity) in drops {
                    *average.entry(row).or_default() += quantity * share;
                }
            }
        }
        (average, noise)
    }
}

/// The significant changes of the trigger `on`, or of one of its rules.
fn changes<'a>(
    samplers: &mut [Sampler<'a>; 2],
    samples: &[Sample<'a>; 2],
    inputs: u64,
    on: &str,
    rule: Option<&str>,
) -> Vec<OddsChange> {
    let averages = [0, 1].map(|at| samplers[at].average(&samples[at], inputs, rule));
    let [old, new] = [0, 1].map(|at| by_item(samplers[at].contents, &averages[at].0));
    let on = rule.map_or_else(|| format!("trigger {on}"), |rule| format!("rule {rule}"));
    let (before, after) = (&averages[0].1, &averages[1].1);
    let found = new.iter().filter_map(|(item, curr)| {
        let change = curr.change(item, old.get(item)?)?;
        let (prev, curr) = (deviation(before, after, item), deviation(after, before, item));
        let is_significant = (change.new - change.old).abs() > DEVIATIONS_MIN * prev.hypot(curr);
        let relative = |deviation: f64, of: f64| if of > 0.0 { deviation / of } else { 0.0 };
        let error = f64::hypot(relative(prev, change.old), relative(curr, change.new));
        is_significant.then(|| OddsChange { on: Some(on.clone()), error, ..change })
    });
    found.collect()
}

/// The standard deviation of one version's average, without the part that the other version shares.
fn deviation(own: &Noise<'_>, other: &Noise<'_>, item: &str) -> f64 {
    let variances = own.get(item).into_iter().flatten().map(|(rule, &(hits, variance))| {
        let others = other.get(item).and_then(|rules| rules.get(*rule)).map_or(0, |one| one.0);
        variance * hits.abs_diff(others) as f64 / hits.max(others).max(1) as f64
    });
    variances.sum::<f64>().sqrt()
}

fn firings(sample: &Sample<'_>, rule: &str) -> u64 {
    let requests = sample.get(rule).into_iter().flatten();
    requests.filter(|(request, _)| request.has_fired).map(|(_, inputs)| inputs).sum()
}

fn space(samplers: &[Sampler<'_>; 2], targets: &Targets, at_ms: i64) -> Result<Space, String> {
    let [old, new] = samplers
        .each_ref()
        .map(|side| (side.contents, side.fragments.first().map(|(_, code, _)| code.meta.on)));
    if old.1.is_none() || new.1.is_none() {
        return Err("it gives loot in only one version".to_owned());
    }
    let mut numbers = targets.dates().collect::<BTreeSet<_>>();
    for side in samplers {
        numbers.extend(&side.contents.params.values);
        numbers.extend(side.fragments.iter().flat_map(|(_, code, _)| module_constants(&code.wasm)));
    }
    let space = Space::new(old, new, &numbers, at_ms);
    match space.incompatible_input() {
        Some(input) => Err(format!("no value of {input} is valid in both versions")),
        None => Ok(space),
    }
}

fn has_same_rules([old, new]: &[Sampler<'_>; 2], targets: &Targets) -> bool {
    old.fragments.len() == new.fragments.len()
        && (new.fragments.is_empty() || targets.targeting[0] == targets.targeting[1])
        && old.fragments.iter().zip(&new.fragments).all(|((_, a, _), (_, b, _))| {
            let read = ..usize::from(a.meta.params);
            is_identical((old.contents, a), (new.contents, b))
                && old.contents.params.values.get(read) == new.contents.params.values.get(read)
        })
}

/// Whether the tables that the new version's rules can reach are unchanged.
fn has_same_tables([old, new]: &[Sampler<'_>; 2]) -> bool {
    let rules = new.fragments.iter().flat_map(|(_, code, _)| &code.meta.rules);
    let loot = rules.flat_map(|rule| &rule.outcomes).filter_map(|outcome| outcome.loot.as_ref());
    let (prev, curr) = (&old.contents.tables, &new.contents.tables);
    let rolled = loot.filter_map(|loot| curr.get(usize::from(loot.table)));
    let reached: BTreeSet<&str> = rolled.flat_map(|table| odds::reachable(curr, table)).collect();
    let mut tables = curr.iter().enumerate().filter(|(_, table)| reached.contains(&*table.name));
    tables.all(|(at, table)| prev.get(at) == Some(table))
}
