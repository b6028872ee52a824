//! The values of parameters that players get, before and after.
//!
//! An edit says little: an override may hide it, and a new override may replace others. So each parameter is read
//! through the games' resolver, in every combination of zone, shard, [player and time](witnesses) that its overrides
//! tell apart. Combinations with the same two winning settings form a [`Group`].

mod witnesses;

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use self::witnesses::Witnesses;
use super::Comparison;
use super::params::{self, Param, Setting};
use crate::amounts::local_text;
use crate::content;
use crate::contents::{Contents, short_instant};
use crate::image::Image;
use crate::page::Page;
use crate::scope::{Origin, Scope};
use crate::targeting::{Condition, Override, Query};
use crate::value::Value;

/// Maximum number of combinations for one parameter.
pub(super) const COMBINATIONS_MAX: usize = 50_000;
/// Maximum number of overrides that all reads of one comparison try: about a second.
const WORK_MAX: usize = 100_000_000;

/// The setting that decides a read.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Winner {
    /// The default, or the plain override for this scope.
    Plain(Scope),
    /// The targeted override at this position.
    Targeted(usize),
}

/// The reads that the same settings decide, with one of them as an example. Arrays have the old version first.
pub(super) struct Group<'a> {
    /// Says who reads it, where and when.
    pub(super) label: String,
    /// `None` in a version without the parameter.
    pub(super) values: [Option<Setting<'a>>; 2],
    pub(super) scope: Scope,
    /// `None` if the player does not matter.
    pub(super) player: Option<u64>,
    pub(super) at_ms: i64,
    /// Whether it is the value under kill --param.
    pub(super) is_killed: bool,
}

impl<'a> Group<'a> {
    /// Returns both values if they differ.
    pub(super) fn change(&self) -> Option<[&Setting<'a>; 2]> {
        let [Some(old), Some(new)] = &self.values else { return None };
        (old != new).then_some([old, new])
    }
}

/// All reads of one parameter.
#[derive(Default)]
pub(super) struct Reads<'a> {
    pub(super) groups: Vec<Group<'a>>,
    /// Says where an edited value loses, with the value that wins.
    pub(super) losses: Vec<(String, Option<String>)>,
    /// The reads that were not examined.
    pub(super) gaps: Vec<String>,
    pub(super) has_overrides: bool,
}

/// One version of a parameter.
struct Side<'a> {
    contents: &'a Contents,
    image: &'a Image<&'a [u8]>,
    /// Its slot, unless it is a text or a list.
    source: Result<u16, content::Param<'a>>,
    scopes: Vec<Scope>,
    targeted: &'a [Override],
}

impl<'a> Side<'a> {
    fn scalar(&self, slot: u16, raw: i64) -> Setting<'a> {
        let ty = self.contents.schema.params[usize::from(slot)].slot.ty;
        Setting::Scalar(Value::from_raw(ty, raw, self.contents))
    }

    /// Reads the parameter as a game does. `page` is that of the query's scope.
    fn read(
        &self,
        page: &Page,
        query: Query<'_>,
        is_killed: bool,
    ) -> Option<(Winner, Setting<'a>)> {
        let (value, origin, by) = match self.source {
            Ok(slot) if is_killed => {
                let at = usize::from(slot);
                (self.scalar(slot, *page.values.get(at)?), *page.origins.get(at)?, None)
            }
            Ok(slot) => {
                let found = self.image.param_for(page, slot, query)?;
                (self.scalar(slot, found.value), found.origin, found.targeted)
            }
            Err(param) if is_killed => {
                let (cell, origin) = param.plain(query.scope);
                (Setting::Cell(cell), origin, None)
            }
            Err(param) => {
                let found = param.resolve(query);
                (Setting::Cell(found.value), found.origin, found.targeted)
            }
        };
        let position = by.and_then(|by| self.targeted.iter().position(|one| std::ptr::eq(one, by)));
        let plain = || Scope {
            zone: query
                .scope
                .zone
                .clone()
                .filter(|_| matches!(origin, Origin::Zone | Origin::ZoneAndShard)),
            shard: query
                .scope
                .shard
                .clone()
                .filter(|_| matches!(origin, Origin::Shard | Origin::ZoneAndShard)),
        };
        Some((position.map_or_else(|| Winner::Plain(plain()), Winner::Targeted), value))
    }

    fn condition(&self, winner: &Winner) -> Condition {
        match winner {
            Winner::Targeted(at) => self.targeted[*at].when.clone(),
            Winner::Plain(scope) => {
                let mut when = Condition::default();
                when.scope = scope.clone();
                when
            }
        }
    }

    fn phrase(&self, when: &Condition) -> String {
        self.contents.phrase(self.image.targeting(), when)
    }

    /// Everything that its targeted overrides refer to.
    fn references(&self) -> impl Iterator<Item = impl PartialEq + use<'a>> {
        let (targeting, timers) = (self.image.targeting(), &self.contents.timers);
        self.targeted.iter().map(move |Override { when, .. }| {
            let audience = when.audience.and_then(|at| targeting.audiences.get(usize::from(at)));
            let experiment =
                when.arm.and_then(|(at, _)| targeting.experiments.get(usize::from(at)));
            (audience, experiment, when.during.and_then(|at| timers.get(usize::from(at))))
        })
    }
}

/// Reads the parameters of two versions.
pub(super) struct Resolver<'a> {
    comparison: &'a Comparison<'a>,
    pub(super) params: [BTreeMap<&'a str, Param<'a>>; 2],
    pages: BTreeMap<Scope, Rc<[Page; 2]>>,
    witnesses: Witnesses,
    known: BTreeMap<String, Rc<Reads<'a>>>,
    work: usize,
}

impl<'a> Resolver<'a> {
    pub(super) fn new(comparison: &'a Comparison<'a>) -> Resolver<'a> {
        let params = [0, 1].map(|at| {
            let all =
                params::collect(comparison.versions[at], Some(comparison.images[at].content()));
            all.into_iter().map(|param| (param.name, param)).collect()
        });
        let (pages, witnesses, known) = Default::default();
        Resolver { comparison, params, pages, witnesses, known, work: WORK_MAX }
    }

    /// The plain values of both versions.
    pub(super) fn pages(&mut self, scope: &Scope) -> Rc<[Page; 2]> {
        let page = || Rc::new(self.comparison.images.each_ref().map(|image| image.page(scope)));
        Rc::clone(self.pages.entry(scope.clone()).or_insert_with(page))
    }

    fn sides(&self, name: &str) -> [Option<Side<'a>>; 2] {
        [0, 1].map(|at| {
            let (contents, image) = (self.comparison.versions[at], &self.comparison.images[at]);
            let (source, targeted) = match image.content().param(name) {
                Some(param) => (Err(param), image.targeting().of_cell(name)),
                None => {
                    // The synthetic parameters of audiences have no index by name.
                    let scan = || {
                        contents
                            .schema
                            .params
                            .iter()
                            .rposition(|one| one.name == name)?
                            .try_into()
                            .ok()
                    };
                    let slot = image.param_index(name).or_else(scan)?;
                    (Ok(slot), image.targeting().of_slot(slot))
                }
            };
            let scopes =
                self.params[at].get(name).into_iter().flat_map(|param| param.overrides.keys());
            Some(Side {
                contents,
                image,
                source,
                scopes: scopes.map(|scope| (*scope).clone()).collect(),
                targeted,
            })
        })
    }

    /// Returns the parameters of both versions that some read finds changed, or that were edited in vain.
    pub(super) fn changed(&mut self) -> Vec<(&'a str, Rc<Reads<'a>>)> {
        let [old, new] = &self.params;
        let slots =
            self.comparison.versions[1].schema.params.iter().map(|param| param.name.as_str());
        let names = BTreeSet::from_iter(new.keys().copied().chain(slots));
        let is_suspect = |name: &&str| match self.sides(name) {
            [Some(prev), Some(curr)] => {
                old.get(name).zip(new.get(name)).is_some_and(|(old, new)| !old.has_values_of(new))
                    || !prev.references().eq(curr.references())
            }
            _ => false,
        };
        let suspects = Vec::from_iter(names.into_iter().filter(is_suspect));
        let mut all = Vec::from_iter(suspects.into_iter().map(|name| (name, self.reads(name))));
        all.retain(|(_, reads)| {
            reads.groups.iter().any(|group| group.change().is_some())
                || reads.losses.len() + reads.gaps.len() > 0
        });
        all
    }

    pub(super) fn reads(&mut self, name: &str) -> Rc<Reads<'a>> {
        if !self.known.contains_key(name) {
            let reads = Rc::new(self.resolve(name));
            self.known.insert(name.to_owned(), reads);
        }
        Rc::clone(&self.known[name])
    }

    fn resolve(&mut self, name: &str) -> Reads<'a> {
        let (sides, now_ms) = (self.sides(name), self.comparison.at_ms);
        let mut reads = Reads::default();
        let scopes = witnesses::scopes(&sides);
        let players = self.witnesses.players(&sides, &mut reads.gaps);
        let times = witnesses::times(&sides, now_ms, &mut reads.gaps);
        let targeted_count: usize = sides.iter().flatten().map(|side| side.targeted.len()).sum();
        reads.has_overrides = targeted_count > 0 || scopes.len() > 1;
        let mut edits = Edits::new(&sides, self.params.each_ref().map(|all| all.get(name)));

        // Each scope is read once more, with the targeted overrides killed.
        let queries = times
            .iter()
            .flat_map(|at_ms| players.iter().map(move |player| (*at_ms, *player, false)));
        let queries = queries.chain((targeted_count > 0).then_some((now_ms, 0, true)));
        let all = scopes.iter().flat_map(|scope| queries.clone().map(move |query| (scope, query)));
        let count = scopes.len() * (times.len() * players.len() + usize::from(targeted_count > 0));
        let cost = 1 + targeted_count + edits.edited.len();
        let limit = COMBINATIONS_MAX.min(self.work / cost).max(1);
        self.work = self.work.saturating_sub(count.min(limit) * cost);
        if count > limit {
            reads.gaps.push(format!(
                "all but {limit} of its {count} combinations of zone, shard, player and time"
            ));
        }
        // Each group's position, and the first and the last time at which it was seen.
        let mut seen = BTreeMap::<_, (usize, i64, i64)>::new();
        for (scope, (at_ms, player, is_killed)) in all.take(limit) {
            let (pages, query) = (self.pages(scope), Query { scope, player, now_ms: at_ms });
            let found = [0, 1].map(|at| sides[at].as_ref()?.read(&pages[at], query, is_killed));
            if let (Some(side), Some(won), false) = (&sides[1], &found[1], is_killed) {
                edits.record(side, query, won, player != 0 || players.len() == 1);
            }
            let winners =
                found.each_ref().map(|one| one.as_ref().map(|(winner, _)| winner.clone()));
            // Players come first, so a group whose example has none has no players in that scope and at that time.
            let is_anonymous = player == 0 && players.len() > 1 && !is_killed;
            let is_anonymous =
                is_anonymous && !seen.contains_key(&(winners.clone(), is_killed, false));
            let next = reads.groups.len();
            let (at, first_ms, last_ms) =
                seen.entry((winners, is_killed, is_anonymous)).or_insert((next, at_ms, at_ms));
            (*first_ms, *last_ms) = (at_ms.min(*first_ms), at_ms.max(*last_ms));
            if *at == next {
                let (values, player) = (
                    found.map(|one| one.map(|(_, value)| value)),
                    (players.len() > 1).then_some(player),
                );
                reads.groups.push(Group {
                    label: String::new(),
                    values,
                    scope: scope.clone(),
                    player,
                    at_ms,
                    is_killed,
                });
            }
        }
        let dates = witnesses::dates(&sides);
        for ((winners, is_killed, is_anonymous), (at, first_ms, last_ms)) in seen {
            let from_ms = dates.range(..=first_ms).next_back().copied().filter(|at| *at > now_ms);
            let until_ms = dates.range(last_ms + 1..).next().copied().filter(|_| !is_killed);
            let mut label = label(
                &sides,
                &winners,
                [from_ms, until_ms],
                (first_ms > now_ms).then_some(first_ms),
            );
            let rest = match (is_killed, is_anonymous, label.is_empty()) {
                (true, ..) => "under kill --param",
                (_, true, _) => "without a player",
                (.., false) => "",
                _ if players.len() > 1 => "for other players, and without a player",
                _ if reads.has_overrides => "otherwise",
                _ => "",
            };
            label.extend((!label.is_empty() && !rest.is_empty()).then_some(' '));
            reads.groups[at].label = label + rest;
        }
        if let Some(side) = &sides[1] {
            reads.losses = edits.losses(side, reads.gaps.is_empty());
        }
        reads
    }
}

/// Describes the reads that these settings decide in a `window` of dates, which may be narrower than theirs. `later` is
/// the first of them, unless it is now.
fn label(
    sides: &[Option<Side<'_>>; 2],
    winners: &[Option<Winner>; 2],
    window: [Option<i64>; 2],
    later: Option<i64>,
) -> String {
    let [old, new] = [0, 1].map(|at| {
        let (side, winner) = sides[at].as_ref().zip(winners[at].as_ref())?;
        Some((side, side.condition(winner)))
    });
    let both = || old.iter().chain(&new);
    let scope = Scope {
        zone: both().find_map(|(_, when)| when.scope.zone.clone()),
        shard: both().find_map(|(_, when)| when.scope.shard.clone()),
    };
    let [before, after] = [&old, &new].map(|one| {
        let (side, mut when) = one.clone()?;
        (when.scope, when.from_ms, when.until_ms) = Default::default();
        Some(side.phrase(&when)).filter(|phrase| !phrase.is_empty())
    });
    let place = (!scope.is_nowhere()).then(|| format!("in {scope}"));
    let dates = ["from", "until"]
        .into_iter()
        .zip(window)
        .filter_map(|(word, at)| Some(format!("{word} {}", short_instant(at?))));
    let own = Vec::from_iter(place.into_iter().chain(after.clone()).chain(dates)).join(" ");
    let timer = both().find_map(|(side, when)| side.contents.timers.get(usize::from(when.during?)));
    let parts = [
        Some(own).filter(|own| !own.is_empty()),
        before
            .filter(|before| after.as_ref() != Some(before))
            .map(|before| format!("previously {before}")),
        timer.zip(later).map(|(timer, at_ms)| format!("next at {}", local_text(timer, at_ms))),
    ];
    Vec::from_iter(parts.into_iter().flatten()).join(", ")
}

/// The settings that only the new version has, and how they fare.
#[derive(Default)]
struct Edits {
    edited: BTreeMap<Winner, Condition>,
    /// Those that some player gets.
    won: BTreeSet<Winner>,
    /// Each one with a setting that hides it, and the value of that.
    lost: BTreeMap<(Winner, Winner), String>,
}

impl Edits {
    fn new(sides: &[Option<Side<'_>>; 2], params: [Option<&Param<'_>>; 2]) -> Edits {
        let (Some(side), [Some(old), Some(new)]) = (&sides[1], params) else {
            return Edits::default();
        };
        let scopes = new.overrides.keys().copied().map(Some).chain([None]);
        let plain = scopes.filter(|scope| old.setting(*scope) != new.setting(*scope));
        let plain = plain.map(|scope| Winner::Plain(scope.cloned().unwrap_or_default()));
        let targeted =
            (0..new.targeted.len()).filter(|at| !old.targeted.contains(&new.targeted[*at]));
        let all = plain.chain(targeted.map(Winner::Targeted));
        Edits {
            edited: all.map(|one| (one.clone(), side.condition(&one))).collect(),
            ..Edits::default()
        }
    }

    fn record(
        &mut self,
        side: &Side<'_>,
        query: Query<'_>,
        (winner, value): &(Winner, Setting<'_>),
        is_player: bool,
    ) {
        // If another edit wins, its change is listed.
        if self.edited.contains_key(winner) {
            self.won.extend(is_player.then(|| winner.clone()));
            return;
        }
        let is_active = |timer| side.image.timer_active(timer, query.now_ms);
        for (edit, _) in self
            .edited
            .iter()
            .filter(|(_, when)| side.image.targeting().matches(when, query, is_active))
        {
            self.lost.entry((edit.clone(), winner.clone())).or_insert_with(|| value.to_string());
        }
    }

    fn losses(self, side: &Side<'_>, is_complete: bool) -> Vec<(String, Option<String>)> {
        let name = |edit: &Winner| match side.phrase(&side.condition(edit)) {
            phrase if phrase.is_empty() => "the new default".to_owned(),
            phrase => format!("the new value {phrase}"),
        };
        let unused = self.edited.keys().filter(|edit| is_complete && !self.won.contains(edit));
        let unused = unused.map(|edit| (format!("{} reaches no player", name(edit)), None));
        let lost = self.lost.iter().map(|((edit, winner), value)| {
            let winner = side.phrase(&side.condition(winner));
            (format!("{} loses to the override {winner}", name(edit)), Some(value.clone()))
        });
        unused.chain(lost).collect()
    }
}
