//! The JSON description of parameters that depend on the player or the time.
//!
//! The server resolves players. Clients get the schedule of the values, so that their copy changes on time even
//! while the agent is down.

use std::collections::{BTreeMap, BTreeSet};

use cairn_bundle::ir::TimerDef;
use cairn_bundle::schedule::Clockwork;
use cairn_bundle::targeting::{Condition, Override, Query};
use serde::Serialize;

use super::catalog::{Item, type_name};
use super::version::Kind;
use crate::{Origin, Version};

/// Windows listed per timer. Every change renews them; a client that runs out fails the reads that need more.
const WINDOWS_MAX: usize = 128;

/// The part of a response that depends on the player and the time, apart from the values.
#[derive(Debug, Serialize)]
pub struct Assignment<'a> {
    #[serde(skip_serializing_if = "Option::is_none")]
    player: Option<String>,
    /// The player's arm by experiment. A control arm often has no override, and so no variant.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    arms: BTreeMap<&'a str, &'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    next_change_ms: Option<i64>,
}

impl<'a> Assignment<'a> {
    pub fn of(live: &'a Version, Query { scope, player, now_ms }: Query<'_>) -> Assignment<'a> {
        let arms = live.image().targeting().experiments.iter().filter_map(|experiment| {
            let (arm, _) = experiment.arms.get(usize::from(experiment.arm(player)?))?;
            Some((experiment.name.as_str(), arm.as_str()))
        });
        Assignment {
            player: (player != 0).then(|| player.to_string()),
            arms: arms.collect(),
            next_change_ms: live.image().next_change(scope, now_ms),
        }
    }
}

#[derive(Debug, Serialize)]
pub struct Values<'a> {
    now_ms: i64,
    #[serde(flatten)]
    assignment: Assignment<'a>,
    params: BTreeMap<&'a str, Param<'a>>,
    /// By the timer's index.
    windows: BTreeMap<u16, Windows>,
}

#[derive(Debug, Serialize)]
struct Param<'a> {
    #[serde(flatten)]
    kind: Kind,
    /// `one`, `text` or `list`.
    form: &'static str,
    /// The first one whose conditions hold applies. The last one has none.
    choices: Vec<Choice<'a>>,
}

#[derive(Debug, Default, Serialize)]
struct Choice<'a> {
    from_ms: Option<i64>,
    until_ms: Option<i64>,
    during: Option<u16>,
    variant: &'a str,
    items: Vec<Item<'a>>,
}

#[derive(Debug, Serialize)]
struct Windows {
    /// Starts and ends, alternating and ascending.
    edges: Vec<i64>,
    /// The start of the first window that is not listed.
    until_ms: Option<i64>,
}

impl<'a> Values<'a> {
    /// One choice for each parameter that has targeted overrides or is not at its default.
    pub fn resolved(live: &'a Version, query: Query<'_>) -> Values<'a> {
        Values::of(live, query, |_| false)
    }

    /// Like [`Values::resolved`], but with all of the player's choices for a value that may still change.
    pub fn scheduled(live: &'a Version, query: Query<'_>) -> Values<'a> {
        let targeting = live.image().targeting();
        let mut values = Values::of(live, query, |when| {
            targeting.matches(&when.without_time(), query, |_| true)
        });
        let choices = values.params.values().flat_map(|param| &param.choices);
        let used: BTreeSet<u16> = choices.filter_map(|choice| choice.during).collect();
        let timers = (0_u16..).zip(live.image().timers()).filter(|(at, _)| used.contains(at));
        values.windows = timers
            .map(|(at, timer)| (at, Windows::of(&live.ruleset, &timer, query.now_ms)))
            .collect();
        values
    }

    pub(super) fn is_empty(&self) -> bool {
        self.params.is_empty()
    }

    /// Whether a copy of the value would become wrong in a client that does not follow the schedule.
    pub(super) fn may_change(&self, name: &str) -> bool {
        self.params.get(name).is_some_and(|param| param.choices.len() > 1)
    }

    fn of(live: &'a Version, query: Query<'_>, is_sent: impl Fn(&Condition) -> bool) -> Values<'a> {
        let (image, mut params) = (live.image(), BTreeMap::new());
        let (page, targeting) = (image.page(query.scope), image.targeting());
        let is_pending = |Override { when, .. }: &Override| {
            let is_ahead = when.until_ms.or(when.from_ms) > Some(query.now_ms);
            is_sent(when) && (is_ahead || when.during.is_some() && when.until_ms.is_none())
        };
        let plain = page.values.iter().zip(&page.origins);
        for ((slot, param), (raw, origin)) in (0_u16..).zip(image.params()).zip(plain) {
            let overrides = targeting.of_slot(slot);
            let choices = if overrides.iter().any(is_pending) {
                let sent = overrides.iter().filter(|one| is_sent(&one.when));
                let sent = sent.filter_map(|one| Some(Choice::when(one, Item::of_raw(one.raw()?))));
                sent.chain([Choice::always(origin.word(), Item::of_raw(*raw))]).collect()
            } else if !overrides.is_empty() || *origin != Origin::Default {
                let resolved = image.param_for(&page, slot, query).into_iter();
                resolved.map(|one| Choice::always(one.variant, Item::of_raw(one.value))).collect()
            } else {
                continue;
            };
            params
                .insert(param.name, Param { kind: Kind::of(param.slot.ty), form: "one", choices });
        }
        for param in live.content().params() {
            let (def, (cell, origin)) = (param.def(), param.plain(query.scope));
            let overrides = targeting.of_cell(&def.name);
            let choices = if overrides.iter().any(is_pending) {
                let sent = param.targeted().filter(|(one, _)| is_sent(&one.when));
                let sent = sent.map(|(one, cell)| Choice::when(one, Item::all(cell)));
                sent.chain([Choice::always(origin.word(), Item::all(cell))]).collect()
            } else if !overrides.is_empty() || origin != Origin::Default {
                let resolved = param.resolve(query);
                vec![Choice::always(resolved.variant, Item::all(resolved.value))]
            } else {
                continue;
            };
            let kind = Kind { name: type_name(&def.ty), enum_index: None };
            let form = if def.ty.is_list { "list" } else { "text" };
            params.insert(def.name.as_str(), Param { kind, form, choices });
        }
        let (assignment, windows) = (Assignment::of(live, query), BTreeMap::new());
        Values { now_ms: query.now_ms, assignment, params, windows }
    }
}

impl<'a> Choice<'a> {
    fn always(variant: &'a str, items: Vec<Item<'a>>) -> Choice<'a> {
        Choice { variant, items, ..Choice::default() }
    }

    fn when(Override { when, variant, .. }: &'a Override, items: Vec<Item<'a>>) -> Choice<'a> {
        let Condition { from_ms, until_ms, during, .. } = *when;
        Choice { from_ms, until_ms, during, variant, items }
    }
}

impl Windows {
    fn of(ruleset: &str, timer: &TimerDef, now_ms: i64) -> Windows {
        let (mut edges, mut next) = (Vec::new(), None);
        if let Ok(clock) = Clockwork::new(ruleset, timer) {
            next = clock.previous_at_or_before(now_ms).or_else(|| clock.next_after(now_ms));
            while let Some(start) = next.filter(|_| edges.len() < 2 * WINDOWS_MAX) {
                next = clock.next_after(start);
                let end = clock.end_of(start, timer.duration_ms);
                edges.extend([start, end.min(next.unwrap_or(end))]);
            }
        }
        Windows { edges, until_ms: next }
    }
}

#[cfg(test)]
mod tests {
    use cairn_bundle::ir::{Except, Missed, Schedule};
    use cairn_bundle::schedule::active_at;

    use super::*;

    #[test]
    fn windows_agree_with_the_schedule() {
        let now = 1_800_000_007_000;
        for (duration_ms, jitter_ms, until_ms) in
            [(20_000, 0, None), (90_000, 0, None), (50_000, 9_000, Some(now + 610_000))]
        {
            let (name, schedule) = ("tide".to_owned(), Schedule::Every { period_ms: 60_000 });
            let (missed, except) = (Missed::Fire, Except { until_ms, ..Except::default() });
            let timer = TimerDef { name, schedule, duration_ms, missed, jitter_ms, except };
            let windows = Windows::of("hunt", &timer, now);
            assert_eq!(windows.until_ms.is_none(), until_ms.is_some());
            for at in (now..windows.until_ms.unwrap_or(now + 900_000)).step_by(1_000) {
                let passed = windows.edges.partition_point(|edge| *edge <= at);
                assert_eq!(passed % 2 == 1, active_at("hunt", &timer, at), "{at}");
            }
        }
    }
}
