//! The inputs that a context omits.

use cairn_bundle::inputs::{Input, InputSet};
use cairn_bundle::layout::{NOW_AT, PLAYER_AT, SEED_AT};
use cairn_bundle::limits::COUNTERS_MAX;
use cairn_bundle::slot_names::Moves;

use super::Context;
use crate::meter::Call;

/// The inputs besides counters that a new context omits.
pub(super) const HEAD: InputSet =
    InputSet::NONE.with(Input::Seed).with(Input::Time).with(Input::Player);

impl Context {
    /// Returns the inputs that are not set.
    #[doc(hidden)]
    #[must_use]
    #[inline]
    pub fn omitted(&self) -> &InputSet {
        &self.omitted
    }

    /// Returns the omitted inputs that a rule of the trigger reads, and the seed, which every answer has.
    #[inline(always)]
    pub(crate) fn missing(&self) -> InputSet {
        self.omitted & self.needs
    }

    #[inline(always)]
    pub(crate) fn call(&self) -> Call<'_> {
        let (only_rule, is_ahead) = (self.only_rule, self.is_ahead);
        Call { on: self.on, only_rule, omitted: &self.omitted, is_ahead }
    }

    /// Omits every input again, as in a new context.
    #[doc(hidden)]
    pub fn restart(&mut self) -> &mut Context {
        (self.now_ms, self.only_rule, self.omitted) = (None, None, HEAD);
        self.is_ahead = false;
        for at in [SEED_AT, NOW_AT, PLAYER_AT] {
            self.put(at as usize, [0; 8]);
        }
        self.clear();
        self
    }

    /// Declares whether the caller has left out the player's pity, which a Rust game passes to each roll instead.
    /// Call it after [`Context::load`].
    #[doc(hidden)]
    #[inline]
    pub fn omit_pity(&mut self, is_omitted: bool) -> &mut Context {
        self.omitted.set(Input::Pity, is_omitted && !self.omitted.contains(Input::Unstated));
        self
    }

    /// Lets an omitted player or counter be 0, and a roll leave out the entries that it cannot decide.
    #[doc(hidden)]
    pub fn tolerate_omissions(&mut self, is_tolerant: bool) -> &mut Context {
        self.is_tolerant = is_tolerant;
        self
    }

    /// Requires only the inputs of one rule, by fragment and index, for a caller that discards the others' results.
    #[doc(hidden)]
    pub fn restrict(&mut self, rule: Option<(u16, u16)>) -> &mut Context {
        self.only_rule = rule;
        self
    }

    /// Adopts the omissions that loaded bytes state. `moves` relates their `counters` to the version's.
    #[inline]
    pub(super) fn adopt(
        &mut self,
        stated: Option<InputSet>,
        counters: usize,
        moves: Option<&Moves>,
    ) {
        let known = moves.map_or(self.counters.len(), |moves| moves.counters.len());
        self.is_ahead = counters > known
            && stated.is_some_and(|stated| supplies_unknown(stated, (counters, known), moves));
        let Some(stated) = stated else {
            self.omitted = InputSet::NONE.with(Input::Unstated);
            return;
        };
        let head = HEAD.with(Input::Pity);
        self.omitted = stated & (head | self.all_counters);
        if let Some(moves) = moves {
            self.omitted |= self.all_counters;
            for &(given, own) in &moves.counters {
                let is_omitted = stated.contains(Input::Counter(given as u16));
                self.omitted.set(Input::Counter(own), is_omitted);
            }
        }
    }
}

/// Returns whether a context with so many `counters`, of which the version has `known`, supplies one of the others.
#[cold]
fn supplies_unknown(
    stated: InputSet,
    (counters, known): (usize, usize),
    moves: Option<&Moves>,
) -> bool {
    let is_known = |at: usize| match moves {
        Some(moves) => moves.counters.iter().any(|(given, _)| *given == at),
        None => at < known,
    };
    (0..counters.min(COUNTERS_MAX))
        .any(|at| !stated.contains(Input::Counter(at as u16)) && !is_known(at))
}
