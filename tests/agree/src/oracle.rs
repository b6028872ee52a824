//! Random audiences, experiments and targeted overrides, and an oracle for them.
//!
//! The oracle works on what was generated, not on what was compiled. It shares only BLAKE3 with the product.

use std::fmt::Write;

use cairn_ruleset::ir::{INSTANT_MAX, Program};
use cairn_ruleset::rng::name_hash;
use cairn_ruleset::scope::Scope;
use cairn_ruleset::value::instant_text;

use crate::input::Input;
use crate::random::Rng;

/// The conditions on a player, as expressions name them.
pub(crate) const GROUPS: [&str; 5] = [
    "audience.testers",
    "audience.early",
    "experiment.gift.small",
    "experiment.gift.none",
    "experiment.gift.big",
];
/// The listed players: their source text and id.
const TESTERS: [(&str, u64); 3] = [
    ("17", 17),
    ("\"-1\"", u64::MAX),
    ("\"123e4567-e89b-12d3-a456-426614174000\"", 0xb668_0701_fc8c_52d3),
];
const DATES: [i64; 4] = [2, 1_799_427_600_000, 1_799_427_600_001, 1_800_000_000_000];
/// The generated timers, whose states are the last slots of an input.
const TIMERS: [&str; 2] = ["night", "pulse"];

#[derive(Clone, Debug)]
struct Override {
    param: &'static str,
    /// Attributes that must equal a fact about the input.
    facts: Vec<(&'static str, &'static str)>,
    window: std::ops::Range<i64>,
    value: i64,
}

/// The targeting of one generated rule set.
#[derive(Clone, Debug)]
pub struct Oracle {
    /// In millionths: of `early`, and of `gift`.
    shares: [u64; 2],
    weights: [u64; 3],
    overrides: Vec<Override>,
}

impl Oracle {
    pub(crate) fn new(rng: &mut Rng) -> Oracle {
        Oracle {
            shares: [(); 2].map(|()| rng.within(0, 1_000_000) as u64),
            weights: [rng.below(3), 1 + rng.below(4), rng.below(5)].map(|weight| weight as u64),
            overrides: Vec::new(),
        }
    }

    pub(crate) fn declarations(&self) -> String {
        let [early, gift] =
            self.shares.map(|raw| format!("{}.{:06}", raw / 1_000_000, raw % 1_000_000));
        let (testers, [small, none, big]) = (TESTERS.map(|one| one.0).join(", "), self.weights);
        format!(
            "audience \"testers\" {{ players = [{testers}] }}\n\
             audience \"early\" {{\n  id = \"first\"\n  share = {early}\n}}\n\
             experiment \"gift\" {{\n  share = {gift}\n  arms = {{ small = {small}, none = {none}, big = {big} }}\n}}"
        )
    }

    /// Adds an override with random conditions, and returns its source. That is empty if the compiler would reject it.
    pub(crate) fn add(
        &mut self,
        rng: &mut Rng,
        param: &'static str,
        value: i64,
        literal: &str,
    ) -> String {
        let choices: [(_, &[&'static str], _); 5] = [
            ("audience", &["testers", "early"], 3),
            ("arm", &["gift.small", "gift.none", "gift.big"], 3),
            ("during", &TIMERS, 4),
            ("zone", &["\"eu-west\""], 6),
            ("shard", &["\"7\""], 6),
        ];
        let facts: Vec<_> = (choices.into_iter())
            .filter_map(|(key, values, odds)| {
                Some((key, *values.get(rng.below(values.len() * odds))?))
            })
            .collect();
        let [from, until] = [(); 2].map(|()| rng.one_in(3).then(|| *rng.choose(&DATES)));
        let window = from.unwrap_or(0)..until.unwrap_or(i64::MAX);
        let is_plain = from.or(until).is_none()
            && facts.iter().all(|fact| ["zone", "shard"].contains(&fact.0));
        let is_shadowed = self.overrides.iter().any(|one| {
            one.param == param
                && one.facts.iter().all(|fact| facts.contains(fact))
                && one.window.start <= window.start
                && one.window.end >= window.end
        });
        if is_plain || is_shadowed || window.is_empty() {
            return String::new();
        }
        let mut text = format!("  override {{\n    variant = \"v{}\"\n", self.overrides.len());
        for (key, value) in &facts {
            let _ = writeln!(text, "    {key} = {value}");
        }
        for (key, at) in [("from", from), ("until", until)] {
            text.extend(at.map(|at| format!("    {key} = \"{}\"\n", instant_text(at))));
        }
        self.overrides.push(Override { param, facts, window, value });
        text + &format!("    value = {literal}\n  }}\n")
    }

    /// Moves some inputs to listed players and to the edges of windows. Time 0 would mean the SDK's clock.
    pub(crate) fn aim(rng: &mut Rng, input: &mut Input) {
        if rng.one_in(4) {
            input.player = rng.choose(&TESTERS).1;
        }
        if rng.one_in(2) {
            input.now_ms = rng.choose(&DATES) - rng.below(2) as i64;
        }
        input.now_ms = input.now_ms.clamp(1, INSTANT_MAX);
    }

    fn is_member(&self, group: &str, player: u64) -> bool {
        let is_in = |id, share| player != 0 && position(id, player, 0, 1_000_000) < share;
        match group {
            "testers" => TESTERS.iter().any(|one| one.1 == player),
            "early" => is_in("audience.first", self.shares[0]),
            arm => {
                let arms = ["gift.small", "gift.none", "gift.big"].into_iter().zip(self.weights);
                let tickets: Vec<_> =
                    arms.flat_map(|(arm, weight)| vec![arm; weight as usize]).collect();
                let ticket = position("experiment.gift", player, 1, tickets.len() as u64);
                is_in("experiment.gift", self.shares[1]) && tickets[ticket as usize] == arm
            }
        }
    }

    /// Returns the value and variant of a parameter's first matching override.
    #[must_use]
    pub fn resolve(&self, param: &str, scope: &Scope, input: &Input) -> Option<(i64, String)> {
        let timers = &input.slots[input.slots.len() - TIMERS.len()..];
        let holds = |(key, value): &(&str, &str)| match *key {
            "zone" => scope.zone.as_deref() == Some(value.trim_matches('"')),
            "shard" => scope.shard.as_deref() == Some(value.trim_matches('"')),
            "during" => timers[usize::from(*value == TIMERS[1])] == 1,
            _ => self.is_member(value, input.player),
        };
        let at = self.overrides.iter().position(|one| {
            one.param == param && one.window.contains(&input.now_ms) && one.facts.iter().all(holds)
        })?;
        Some((self.overrides[at].value, format!("v{at}")))
    }

    pub(crate) fn patch(&self, program: &Program, scope: &Scope, input: &Input, page: &mut [i64]) {
        for (param, value) in program.params.iter().zip(page) {
            *value = match param.name.split_once('.') {
                Some((_, group)) => self.is_member(group, input.player).into(),
                None => self.resolve(&param.name, scope, input).map_or(*value, |found| found.0),
            };
        }
    }
}

/// A player's position in `0..count`, by SplitMix64. A change here would move players in released games.
fn position(id: &str, player: u64, draw: u64, count: u64) -> u64 {
    let mix = |z: u64| {
        let z = (z ^ z >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let z = (z ^ z >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
        z ^ z >> 31
    };
    let step = |z: u64, steps: u64| mix(z.wrapping_add(steps.wrapping_mul(0x9e37_79b9_7f4a_7c15)));
    ((step(mix(step(player, 1) ^ name_hash(id)), draw + 1) >> 32) * count) >> 32
}
