//! Runs both versions of one rule on inputs on which it fires.
//!
//! Each input starts at random. While a comparison keeps the rule from firing, a field that it reads is drawn again, or
//! set next to its bound. Draws such as `chance` count as lucky, so a rare rule costs no more than a common one.
//! One more input is built in the same way for each branch of a value, such as a milestone or a row of a lookup.
//! If a branch needs a draw that only one version makes, the other gets the luck that pays the closest amounts.

use std::collections::BTreeMap;
use std::rc::Rc;

use crate::amounts::{self, Field};
use crate::page::Page;
use crate::plan::Comparison;
use crate::plan::scenario::sample_value;
use crate::plan::space::{Side, Space};
use crate::plan::symbolic::formula::{Branch, Formula};
use crate::plan::symbolic::{Id, Source};
use crate::rng;
use crate::scope::Scope;
use crate::targeting::Query;

/// The inputs of each situation.
const INPUTS: u64 = 128;
/// The most changes to one input, and the inputs that may fail before the first success.
const REPAIRS_MAX: u64 = 200;
const FAILURES_MAX: u64 = 8;
/// The most branches of each version, and the most changes to an input for one. Many cannot be reached.
const BRANCHES_MAX: usize = 512;
const BRANCH_REPAIRS_MAX: u64 = 100;
/// The most branches of the other version among which the closest amounts are sought.
const ALTERNATIVES_MAX: usize = 16;
const SIDES: [Side; 2] = [Side::Old, Side::New];

/// A place, a player and a time.
pub(super) struct Situation {
    /// As in [`amounts::Amount`].
    pub(super) when: String,
    pub(super) next_at: String,
    pub(super) scope: Scope,
    pub(super) pages: Rc<[Page; 2]>,
    /// `None` for random players.
    pub(super) player: Option<u64>,
    pub(super) at_ms: i64,
}

/// Arrays have the old version first. A new rule has neither a formula nor fields there.
pub(super) struct Trial<'a> {
    pub(super) comparison: &'a Comparison<'a>,
    pub(super) formulas: [Option<Formula>; 2],
    pub(super) fields: [Vec<Field>; 2],
    /// Each version's fragment and rule.
    places: [Option<(usize, usize)>; 2],
}

type Located = ((usize, usize), Formula);

impl<'a> Trial<'a> {
    pub(super) fn new(
        comparison: &'a Comparison<'a>,
        old: Option<Located>,
        new: Located,
    ) -> Trial<'a> {
        let (old_place, old) = old.unzip();
        let places = [old_place, Some(new.0)];
        let fields = [0, 1].map(|side| {
            let rule =
                places[side].map(|at| &comparison.versions[side].fragments[at.0].meta.rules[at.1]);
            rule.into_iter().flat_map(amounts::fields).flatten().collect()
        });
        Trial { comparison, formulas: [old, Some(new.1)], fields, places }
    }

    pub(super) fn work(&self) -> u64 {
        self.formulas.iter().flatten().map(|formula| formula.work).sum()
    }

    /// Returns the raw values of the fields for each input on which the new version fires, and the old one too if
    /// `is_paired`. Every situation starts from the same inputs.
    pub(super) fn run(&mut self, situation: &Situation, is_paired: bool) -> Vec<[Vec<i64>; 2]> {
        let sides = usize::from(!is_paired)..2;
        let Some(space) = self.space(situation, sides.start) else { return Vec::new() };
        let (comparison, mut rows) = (self.comparison, Vec::new());
        let inputs = SIDES.map(|side| space.inputs_by_slot(side));
        let timers = [0, 1].map(|side| self.active_timers(side, situation.at_ms));
        let branches = self.branches(is_paired);
        let lucky = [0, 1].map(|side| {
            let own = branches.iter().filter(|branch| is_paired && self.has_own_draw(side, branch));
            Vec::from_iter(own.take(ALTERNATIVES_MAX))
        });
        let any = std::iter::repeat_n(&[][..], INPUTS as usize);
        for (branch, number) in any.chain(branches.iter().map(Vec::as_slice)).zip(0..) {
            if rows.is_empty() && number >= FAILURES_MAX {
                break;
            }
            let start = space.inputs.iter().zip(0..).map(|(input, index)| match number {
                0 if input.accepts(input.max) => input.max,
                1 if input.accepts(input.min) => input.min,
                _ => sample_value(input, rng::draw(number, index, 0)),
            });
            let mut point = Vec::from_iter(start);
            let (seed, player) =
                (rng::draw(number, 0, 1), situation.player.unwrap_or(rng::draw(number, 0, 2)));
            let query = Query { scope: &situation.scope, player, now_ms: situation.at_ms };
            let read = |side: usize, point: &[i64], source: Source| match source {
                Source::Slot(slot) => inputs[side]
                    .get(&slot)
                    .map_or(0, |at| space.inputs[*at].raw(point[*at], SIDES[side])),
                Source::Timer(at) => i64::from(timers[side].get(&at) == Some(&true)),
                Source::Param(slot) => comparison.images[side]
                    .param_for(&situation.pages[side], slot, query)
                    .map_or(0, |found| found.value),
                Source::Now => situation.at_ms,
                Source::Seed => seed as i64,
                Source::Player => player as i64,
            };
            for repair in 0..if branch.is_empty() { REPAIRS_MAX } else { BRANCH_REPAIRS_MAX } {
                let bits = rng::draw(number, repair, 3);
                let obstacle = sides.clone().find_map(|side| {
                    Some((
                        side,
                        self.formulas[side].as_mut()?.obstacle(
                            &|source| read(side, &point, source),
                            branch,
                            bits,
                        )?,
                    ))
                });
                let Some((side, obstacle)) = obstacle else {
                    let mut row = [0, 1].map(|side| {
                        let formula =
                            self.formulas[side].as_mut().filter(|_| sides.contains(&side));
                        formula
                            .map(|one| one.run(&|source| read(side, &point, source), branch))
                            .unwrap_or_default()
                    });
                    if let Some(other) = (0..2).find(|other| self.has_own_draw(1 - other, branch)) {
                        let read = |source| read(other, &point, source);
                        for alternative in &lucky[other] {
                            self.approach(&mut row, other, &[branch, alternative].concat(), &read);
                        }
                    }
                    rows.push(row);
                    break;
                };
                let Some(at) = obstacle.slot.and_then(|slot| inputs[side].get(&slot)) else {
                    break;
                };
                let (input, bits) = (&space.inputs[*at], rng::draw(number, repair, 4));
                let near = obstacle.bound.map(|bound| bound.saturating_add((bits % 3) as i64 - 1));
                point[*at] = near
                    .filter(|near| {
                        bits >> 62 <= u64::from(!branch.is_empty()) && input.accepts(*near)
                    })
                    .unwrap_or_else(|| sample_value(input, rng::mix(bits)));
            }
        }
        rows
    }

    fn has_own_draw(&self, side: usize, branch: &[(Id, bool)]) -> bool {
        let both = self.formulas[side].as_ref().zip(self.formulas[1 - side].as_ref());
        both.is_some_and(|(own, other)| own.has_own_draw(branch, other))
    }

    /// Replaces each value of one version by that in its `branch`, if this is closer to the other version's by ratio.
    fn approach(
        &mut self,
        row: &mut [Vec<i64>; 2],
        side: usize,
        branch: &[(Id, bool)],
        read: &dyn Fn(Source) -> i64,
    ) {
        let Some(formula) = &mut self.formulas[side] else { return };
        if formula.obstacle(read, branch, 0).is_some() {
            return;
        }
        for (at, (field, value)) in
            self.fields[side].iter().zip(formula.run(read, branch)).enumerate()
        {
            let twin = self.fields[1 - side].iter().position(|one| one.key == field.key);
            let Some(wanted) = twin.map(|twin| row[1 - side][twin] as f64) else { continue };
            let distance = |value: i64| {
                (value as f64 - wanted).abs() / ((value as f64).abs() + wanted.abs()).max(1.0)
            };
            if distance(value) < distance(row[side][at]) {
                row[side][at] = value;
            }
        }
    }

    fn branches(&self, is_paired: bool) -> Vec<Branch> {
        let [old, new] = self.formulas.each_ref().map(Option::as_ref);
        let both = [(new, old), (old.filter(|_| is_paired), new)].into_iter();
        let all =
            both.filter_map(|(own, other)| Some(own?.branches(other, BRANCHES_MAX))).flatten();
        std::collections::BTreeSet::from_iter(all).into_iter().collect()
    }

    /// Returns the inputs that the versions from `first` on accept, unless there are none.
    fn space(&self, situation: &Situation, first: usize) -> Option<Space> {
        let [old, new] = [first, 1].map(|side| {
            let contents = self.comparison.versions[side];
            Some((contents, Some(contents.fragments[self.places[side]?.0].meta.on)))
        });
        let mut constants = std::collections::BTreeSet::new();
        for (formula, page) in self.formulas.iter().zip(situation.pages.iter()) {
            constants.extend(formula.iter().flat_map(|formula| &formula.constants));
            constants.extend(formula.iter().flat_map(|formula| &formula.sources).filter_map(
                |source| match source {
                    Source::Param(slot) => page.values.get(usize::from(*slot)),
                    _ => None,
                },
            ));
        }
        let space = Space::new(old?, new?, &constants, situation.at_ms);
        space.incompatible_input().is_none().then_some(space)
    }

    fn active_timers(&self, side: usize, at_ms: i64) -> BTreeMap<u16, bool> {
        let contents = self.comparison.versions[side];
        let timers =
            self.formulas[side].iter().flat_map(|formula| &formula.sources).filter_map(|source| {
                let Source::Timer(at) = *source else { return None };
                let timer = contents.timers.get(usize::from(at))?;
                Some((at, crate::schedule::active_at(&contents.ruleset, timer, at_ms)))
            });
        timers.collect()
    }
}
