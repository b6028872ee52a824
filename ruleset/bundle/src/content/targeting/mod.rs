//! Parameter values that depend on the player or the time.
//!
//! A *targeted* override takes precedence over the plain overrides of [`crate::page`], and the first match
//! wins. Fragments are unaware of them: the host patches the parameter page before each evaluation. An
//! expression tests membership by reading a [synthetic](is_synthetic) parameter.

mod encoding;
mod players;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

pub use players::{Audience, Experiment, Members, parse_player, player_id};
use serde::{Deserialize, Serialize};

use super::Datum;
use crate::bounded;
use crate::scope::{Origin, Scope};

/// Maximum number of audiences in a version.
pub const AUDIENCES_MAX: usize = 256;
/// Maximum number of experiments in a version.
pub const EXPERIMENTS_MAX: usize = 256;
/// Maximum number of arms in an experiment.
pub const ARMS_MAX: usize = 32;
/// Maximum number of ids in all audiences together. Each takes 8 bytes of heap per open version.
pub const PLAYERS_MAX: usize = 1_000_000;
/// Maximum number of targeted overrides in a version, including those of synthetic parameters.
pub const TARGETED_MAX: usize = 4_096;
/// The share that includes every player. Shares are in millionths.
pub const SHARE_ALL: u32 = 1_000_000;
/// Maximum weight of an arm.
pub const WEIGHT_MAX: u32 = 1_000_000;

/// A version's audiences, experiments and targeted overrides.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Targeting {
    /// Indexed by [`Condition::audience`].
    #[serde(deserialize_with = "bounded::list::<AUDIENCES_MAX, _, _>")]
    pub audiences: Vec<Audience>,
    /// Indexed by [`Condition::arm`].
    #[serde(deserialize_with = "bounded::list::<EXPERIMENTS_MAX, _, _>")]
    pub experiments: Vec<Experiment>,
    /// The overrides by slot of the parameter page, in order of precedence.
    #[serde(with = "encoding::pairs")]
    pub slots: BTreeMap<u16, Vec<Override>>,
    /// The overrides by name of a text or list parameter, in order of precedence.
    #[serde(with = "encoding::pairs")]
    pub cells: BTreeMap<String, Vec<Override>>,
}

/// A targeted override.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Override {
    /// When it applies.
    pub when: Condition,
    /// Its label for the game's analytics.
    pub variant: String,
    /// [`Datum::Raw`] for a slot of the parameter page.
    #[serde(with = "encoding::value")]
    pub value: Datum,
}

impl Override {
    /// Creates an override.
    #[must_use]
    pub fn new(when: Condition, variant: &str, value: Datum) -> Override {
        Override { when, variant: variant.to_owned(), value }
    }

    /// The raw value; `None` for text or a list.
    #[must_use]
    #[inline]
    pub fn raw(&self) -> Option<i64> {
        if let Datum::Raw(raw) = self.value { Some(raw) } else { None }
    }
}

/// Conditions that must all hold. At least one concerns the player or the time.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Condition {
    /// The required zone and shard, if any.
    pub scope: Scope,
    /// The index of an audience.
    pub audience: Option<u16>,
    /// The indices of an experiment and of one of its arms.
    pub arm: Option<(u16, u16)>,
    /// The inclusive start, in milliseconds since the Unix epoch.
    pub from_ms: Option<i64>,
    /// The exclusive end.
    pub until_ms: Option<i64>,
    /// The index of a timer that must be active.
    pub during: Option<u16>,
}

impl Condition {
    /// Whether it depends on the time.
    #[must_use]
    pub fn has_time(&self) -> bool {
        self.from_ms.is_some() || self.until_ms.is_some() || self.during.is_some()
    }

    /// The same condition at any time.
    #[must_use]
    pub fn without_time(&self) -> Condition {
        Condition { from_ms: None, until_ms: None, during: None, ..self.clone() }
    }

    /// Whether it depends on the player.
    #[must_use]
    pub fn has_player(&self) -> bool {
        self.audience.is_some() || self.arm.is_some()
    }

    /// Whether it can hold in a game's zone and shard.
    #[must_use]
    #[inline]
    pub fn applies_in(&self, scope: &Scope) -> bool {
        self.scope.covers(scope)
    }
}

/// Where, for whom and when a value is read.
#[derive(Clone, Copy, Debug)]
pub struct Query<'a> {
    /// The game's zone and shard.
    pub scope: &'a Scope,
    /// 0 means no player, and matches no audience or arm.
    pub player: u64,
    /// Milliseconds since the Unix epoch.
    pub now_ms: i64,
}

impl Query<'_> {
    /// Replaces the time 0 with the system time. Reads the clock only if one of `overrides` needs it.
    #[must_use]
    pub fn or_now<'o>(self, overrides: impl IntoIterator<Item = &'o Override>) -> Self {
        let needs_clock = self.now_ms == 0 && overrides.into_iter().any(|one| one.when.has_time());
        if needs_clock { Query { now_ms: now_ms(), ..self } } else { self }
    }
}

/// A parameter's value, and what selected it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Resolved<'a, T> {
    /// The value.
    pub value: T,
    /// The targeted override's variant, or else the [word](Origin::word) for `origin`.
    pub variant: &'a str,
    /// The kind of scope that the winning override is limited to.
    pub origin: Origin,
    /// The targeted override that matched, if any.
    pub targeted: Option<&'a Override>,
}

impl<'a, T> Resolved<'a, T> {
    pub(crate) fn plain((value, origin): (T, Origin)) -> Self {
        Resolved { value, variant: origin.word(), origin, targeted: None }
    }

    pub(crate) fn matched((by, value): (&'a Override, T)) -> Self {
        Resolved { value, variant: &by.variant, origin: by.when.scope.origin(), targeted: Some(by) }
    }

    /// Converts the value.
    pub fn map<U>(self, convert: impl FnOnce(T) -> U) -> Resolved<'a, U> {
        let Resolved { value, variant, origin, targeted } = self;
        Resolved { value: convert(value), variant, origin, targeted }
    }
}

impl Targeting {
    /// Whether nothing is declared.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        !self.has_players() && self.slots.is_empty() && self.cells.is_empty()
    }

    /// Whether there is an audience or an experiment.
    #[must_use]
    #[inline]
    pub fn has_players(&self) -> bool {
        !self.audiences.is_empty() || !self.experiments.is_empty()
    }

    /// The overrides of all parameters.
    pub fn overrides(&self) -> impl Iterator<Item = &Override> {
        self.slots.values().chain(self.cells.values()).flatten()
    }

    /// The overrides of a slot of the parameter page.
    #[must_use]
    #[inline]
    pub fn of_slot(&self, slot: u16) -> &[Override] {
        self.slots.get(&slot).map_or(&[], Vec::as_slice)
    }

    /// The overrides of a text or list parameter.
    #[must_use]
    pub fn of_cell(&self, name: &str) -> &[Override] {
        self.cells.get(name).map_or(&[], Vec::as_slice)
    }

    /// Whether a condition holds. `active` returns a timer's state at the query's time.
    pub fn matches(
        &self,
        when: &Condition,
        query: Query<'_>,
        active: impl Fn(u16) -> bool,
    ) -> bool {
        let Query { scope, player, now_ms } = query;
        let is_member =
            |at: u16| self.audiences.get(usize::from(at)).is_some_and(|one| one.contains(player));
        let arm_of = |at: u16| self.experiments.get(usize::from(at))?.arm(player);
        when.from_ms.is_none_or(|from| from <= now_ms)
            && when.until_ms.is_none_or(|until| now_ms < until)
            && when.applies_in(scope)
            && when.audience.is_none_or(is_member)
            && when.arm.is_none_or(|(experiment, arm)| arm_of(experiment) == Some(arm))
            && when.during.is_none_or(active)
    }

    /// Returns the first of `overrides` that [matches](Targeting::matches). Does not allocate.
    pub fn resolve<'a>(
        &self,
        overrides: &'a [Override],
        query: Query<'_>,
        active: impl Fn(u16) -> bool,
    ) -> Option<&'a Override> {
        overrides.iter().find(|one| self.matches(&one.when, query, &active))
    }

    /// Applies the matching overrides to the values of a plain page.
    pub fn patch(&self, values: &mut [i64], query: Query<'_>, active: impl Fn(u16) -> bool) {
        for (slot, overrides) in &self.slots {
            let raw = self.resolve(overrides, query, &active).and_then(Override::raw);
            if let (Some(value), Some(raw)) = (values.get_mut(usize::from(*slot)), raw) {
                *value = raw;
            }
        }
    }
}

/// The prefix of a kill switch that disables the targeted overrides of the parameter whose name follows.
pub const KILL_PREFIX: &str = "overrides:";

/// Whether the compiler added this parameter for `audience.NAME` or `experiment.NAME.ARM` in an expression.
/// Such parameters take the last slots, and are hidden from users.
#[must_use]
pub fn is_synthetic(name: &str) -> bool {
    name.starts_with("audience.") || name.starts_with("experiment.")
}

/// The system time, in milliseconds since the Unix epoch.
#[must_use]
#[expect(clippy::disallowed_methods, reason = "a read without a time means now")]
pub fn now_ms() -> i64 {
    let since = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH);
    i64::try_from(since.unwrap_or_default().as_millis()).unwrap_or(0)
}
