//! The situations in which the odds of rules are compared: the present, each active timer, upcoming dates, and
//! the conditions of targeted overrides.

use std::collections::BTreeSet;

use super::space::{Input, Role, Space};
use super::targets::Target;
use crate::rng;
use crate::value::instant_text;

const HOUR_MS: i64 = 3_600_000;
/// A constant within ten years of the present counts as a date.
const HORIZON_MS: i64 = 10 * 365 * 24 * HOUR_MS;
/// Maximum number of dates per trigger. The rest are reported as not examined.
pub(super) const DATES_MAX: usize = 64;

#[derive(Clone, Copy)]
pub(super) enum Scenario<'a> {
    /// No timer is active.
    Present,
    /// Only this timer is active.
    Timer(&'a str),
    /// Just after this time, with no active timer.
    Date(i64),
    /// The described condition of a targeted override holds.
    Target(&'a str, &'a Target),
}

impl Scenario<'_> {
    /// Returns generated input number `number`. Only its player, time and timers depend on the scenario.
    pub(super) fn point(self, space: &Space, number: u64) -> Vec<i64> {
        let value = |(input, index): (&Input, u64)| {
            let bits = rng::draw(number, index, 0);
            match (input.role, self) {
                (Role::Now, Scenario::Date(at)) => at + 1,
                (Role::Now, Scenario::Target(_, target)) => target.at_ms,
                (Role::Timer, Scenario::Target(_, target)) => {
                    i64::from(target.timer.as_ref() == Some(&input.name))
                }
                (Role::Player, Scenario::Target(_, Target { players, .. }))
                    if !players.is_empty() =>
                {
                    players[number as usize % players.len()] as i64
                }
                (Role::Now, _) => input.default_value(),
                (Role::Timer, Scenario::Timer(name)) => i64::from(input.name == name),
                (Role::Timer, _) => 0,
                (Role::Seed | Role::Player, _) => bits as i64,
                (Role::Field | Role::Counter, _) => sample_value(input, bits),
            }
        };
        space.inputs.iter().zip(0..).map(value).collect()
    }

    /// Describes the scenario, unless it is the present.
    pub(super) fn text(self) -> Option<String> {
        match self {
            Scenario::Present => None,
            Scenario::Target(phrase, _) => Some(phrase.to_owned()),
            Scenario::Timer(name) => Some(format!("while timer {name} is active")),
            Scenario::Date(at) => Some(format!("from {}", instant_text(at))),
        }
    }
}

/// Half of the values are uniform. The others lie near the rules' constants, which a wide range would miss.
pub(super) fn sample_value(input: &Input, bits: u64) -> i64 {
    let width = input.max.abs_diff(input.min).saturating_add(1);
    let uniform = input.min.saturating_add_unsigned((bits >> 1) % width);
    let near = input.candidates.get(rng::scale(bits, input.candidates.len() as u64) as usize);
    match near {
        Some(near) if bits & 1 == 1 || !input.accepts(uniform) => *near,
        _ => uniform,
    }
}

/// Returns the times from `at_ms` on at which `since(DATE) >= DURATION` may change: each date in `constants`,
/// then its sum with each whole-hour duration in `constants`. At most [`DATES_MAX`] + 1.
pub(super) fn dates(constants: &BTreeSet<i64>, at_ms: i64) -> Vec<i64> {
    let earliest = at_ms.saturating_sub(HORIZON_MS).max(HORIZON_MS);
    let range = earliest..at_ms.saturating_add(HORIZON_MS);
    let dates = || constants.iter().filter(|date| range.contains(*date));
    let offsets = constants.range(-HORIZON_MS..HORIZON_MS).filter(|offset| *offset % HOUR_MS == 0);
    let shifted = offsets.flat_map(|offset| dates().map(move |date| date.saturating_add(*offset)));
    let mut seen = BTreeSet::new();
    let upcoming = dates().copied().chain(shifted).filter(|at| (at_ms..range.end).contains(at));
    upcoming.filter(|at| seen.insert(*at)).take(DATES_MAX + 1).collect()
}
