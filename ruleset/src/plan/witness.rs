//! An input on which two versions decide differently.

use std::collections::BTreeMap;

use serde::Serialize;

use super::space::{Role, Space};
use crate::contents::Contents;

/// Whether two versions of a rule or condition decide differently.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case", tag = "verdict")]
pub enum Decision {
    /// The versions differ on this input, as verified by running both.
    Differs(Box<Witness>),
    /// The search found no input on which the versions differ.
    NoDifferenceFound {
        /// Number of inputs tried.
        inputs: u64,
    },
    /// The versions could not be compared.
    NotCompared {
        /// An explanation for the user.
        reason: String,
    },
}

/// An input on which two versions differ, in the form that `cairn eval` accepts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Witness {
    /// The trigger's name, or `timer.NAME`.
    pub on: String,
    /// Every field of the trigger, in rule language syntax. Strings are quoted.
    pub context: Vec<(String, String)>,
    /// The nonzero sliding-window counters.
    pub counters: BTreeMap<String, i64>,
    /// Whether each timer is active.
    pub active: BTreeMap<String, bool>,
    /// The RNG seed.
    pub seed: u64,
    /// The player id.
    pub player: u64,
    /// The time, in milliseconds since the Unix epoch.
    pub now_ms: i64,
    /// Whether `now_ms` can affect the result. Timer states are separate inputs.
    #[serde(skip)]
    pub timed: bool,
    /// The old version's behavior.
    pub old: String,
    /// The new version's behavior.
    pub new: String,
}

impl Witness {
    pub(super) fn new(
        space: &Space,
        point: &[i64],
        contents: (&Contents, &Contents),
        on: String,
        behavior: (String, String),
    ) -> Witness {
        let (old, new) = contents;
        let mut witness = Witness {
            on,
            context: Vec::new(),
            counters: BTreeMap::new(),
            active: BTreeMap::new(),
            seed: 0,
            player: 0,
            now_ms: 0,
            timed: true,
            old: behavior.0,
            new: behavior.1,
        };
        for (input, &value) in space.inputs.iter().zip(point) {
            match input.role {
                Role::Field => {
                    witness.context.push((input.name.clone(), input.text(value, new, old)));
                }
                Role::Counter if value != 0 => {
                    witness.counters.insert(input.name.clone(), value);
                }
                Role::Counter => {}
                Role::Timer => {
                    witness.active.insert(input.name.clone(), value != 0);
                }
                Role::Now => witness.now_ms = value,
                Role::Seed => witness.seed = value as u64,
                Role::Player => witness.player = value as u64,
            }
        }
        witness
    }

    /// Formats the witness on one line: `on boss_kill with zone = "crypt", level = 40, seed 7`.
    #[must_use]
    pub fn line(&self) -> String {
        let mut parts: Vec<String> =
            self.context.iter().map(|(name, value)| format!("{name} = {value}")).collect();
        parts.extend(self.counters.iter().map(|(name, n)| format!("rate({name}) = {n}")));
        let active = self.active.iter().filter(|(_, active)| **active);
        parts.extend(active.map(|(name, _)| format!("active({name})")));
        if self.player != 0 {
            parts.push(format!("player {}", self.player));
        }
        parts.push(format!("seed {}", self.seed));
        if self.timed {
            parts.push(format!("at {}", crate::value::instant_text(self.now_ms)));
        }
        format!("on {} with {}: {} before, {} now", self.on, parts.join(", "), self.old, self.new)
    }
}
