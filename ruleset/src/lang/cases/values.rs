//! Parameter values in tests: a case's player, its targeted overrides, and the `values` and `variants` that it expects.
//!
//! None of them depends on a rule, so they are resolved here, and test runners need only the program.

use std::collections::BTreeMap;

use super::{Case, Given, Reader, Wanted};
use crate::content::Datum;
use crate::ir::On;
use crate::lang::check::index::Symbol;
use crate::lang::declare::shape::Block;
use crate::lang::declare::{self, constant, content_params};
use crate::lang::session::{At, Session};
use crate::lang::syntax::tree::NodeKind;
use crate::lang::{Code, Span};
use crate::scope::{Origin, quote};
use crate::targeted::{self, PLAYER_SEARCH_MAX};
use crate::targeting::{Condition, Override, Query, player_id};

/// The part of a test or row that is not stored in its [`Case`].
#[derive(Clone, Default)]
pub(super) struct Values {
    /// The audience and arm from which the player is chosen.
    member_of: Condition,
    /// By the parameter's index, and whether the variant is meant.
    pub(super) expected: BTreeMap<(usize, bool), (Datum, Span)>,
}

/// Whether a test, or one of its rows, has `values` or `variants`.
pub(super) fn are_expected(session: &Session<'_>, at: At) -> bool {
    session.children(at).into_iter().any(|pair| {
        match session.child(pair, 0).map(|at| session.text(at)) {
            Some("cases") => session.child(pair, 1).is_some_and(|rows| {
                session.children(rows).into_iter().any(|row| are_expected(session, row))
            }),
            name => matches!(name, Some("values" | "variants")),
        }
    })
}

impl<'c> Reader<'c, '_> {
    /// Applies a test or row on top of `given` and `values`.
    pub(super) fn read_targeting(
        &mut self,
        block: &Block,
        on: On,
        given: &mut Given,
        values: &mut Values,
    ) {
        let scope = self.scope;
        if let Some(at) = ["player", "audience", "arm"].iter().find_map(|name| block.value(name))
            && let Some(player) = self.read_player(block, at, &mut values.member_of)
            && !self.reject_in_timer(on, at, "a player")
        {
            given.player = player;
        }
        for (attribute, is_variant) in [("values", false), ("variants", true)] {
            for (name_at, at) in self.pairs(block, attribute) {
                let name = self.session.text(name_at);
                let Some(index) = scope.param_names.find(name) else {
                    let others = scope.content.params.iter().map(|param| &*param.name);
                    let known = scope.params.iter().map(|param| &*param.name).chain(others);
                    self.report_unknown(name_at, "parameter", name, known);
                    continue;
                };
                self.session.record_use(name_at, Symbol::Param(index));
                let value = match scope.params.get(index) {
                    _ if is_variant => {
                        constant::text(self.session, at, "a variant").map(Datum::Text)
                    }
                    Some(param) => self.literal_in_range(at, &param.slot, name).map(Datum::Raw),
                    None => scope.content_param(index).and_then(|param| {
                        content_params::value(self.session, scope, block, at, param.ty?, "value")
                    }),
                };
                let span = self.session.span(at);
                values.expected.extend(value.map(|value| ((index, is_variant), (value, span))));
            }
        }
    }

    /// Reads `player`, or picks the lowest id that is in `audience` and `arm`. `at` is the first of the three.
    fn read_player(&mut self, block: &Block, at: At, member_of: &mut Condition) -> Option<u64> {
        let own = declare::targeted::condition(self.session, self.scope, block)?;
        let message = match (block.value("player"), own.has_player()) {
            (Some(_), false) if self.session.kind(at) == NodeKind::Text => {
                return Some(player_id(&self.session.string(at)));
            }
            (Some(_), false) => return self.read_u64(at, "player"),
            (Some(_), true) => "`player` cannot be combined with `audience` or `arm`".to_owned(),
            (None, _) => {
                member_of.audience = own.audience.or(member_of.audience);
                member_of.arm = own.arm.or(member_of.arm);
                match targeted::players(&self.scope.targeting.data, member_of).next() {
                    Some(player) => return Some(player),
                    None => format!("no player matches among the first {PLAYER_SEARCH_MAX}"),
                }
            }
        };
        let cause = "`audience` and `arm` make the test pick a player who is in them";
        self.session.error(Code::UnclearCase, at, message, cause, "write only `player = ID`");
        None
    }

    /// Adds the values of the matching overrides to a case's inputs, and each unmet expectation to its outcomes.
    pub(super) fn resolve_values(&self, case: &mut Case, values: &Values) {
        let (scope, given) = (self.scope, &mut case.given);
        for (&(index, is_variant), (expected, span)) in &values.expected {
            let Some((name, value, variant)) = self.value(index, given) else { continue };
            let actual = if is_variant { Datum::Text(variant.to_owned()) } else { value };
            let text = |value: &Datum| match (value, scope.params.get(index)) {
                (Datum::Raw(raw), Some(param)) => scope.value_text(param.slot.ty, (*raw).into()),
                (Datum::Text(text), _) => quote(text),
                _ => content_params::display_value(
                    scope,
                    scope.content_param(index).and_then(|one| one.ty),
                    value,
                ),
            };
            if actual != *expected {
                let what = format!("param.{name}{}", if is_variant { " variant" } else { "" });
                case.expect
                    .outcomes
                    .push(Wanted::unmet([what, text(expected), text(&actual)], *span));
            }
        }
        let slots = scope.targeting.data.slots.iter();
        let matched =
            slots.filter_map(|(slot, all)| Some((*slot, self.matching(all, given)?.raw()?)));
        let params: BTreeMap<u16, i64> = matched.chain(given.params.iter().copied()).collect();
        given.params = params.into_iter().collect();
    }

    /// Returns a parameter's name, value and variant, ignoring the test's `params`.
    fn value(&self, index: usize, given: &Given) -> Option<(&'c str, Datum, &'c str)> {
        let (scope, data) = (self.scope, &self.scope.targeting.data);
        let (name, overrides, default, scoped): (_, _, _, Vec<_>) = match scope.params.get(index) {
            Some(param) => {
                let scoped = param.overrides.iter().map(|one| (&one.scope, Datum::Raw(one.value)));
                (&param.name, data.of_slot(index as u16), Datum::Raw(param.value), scoped.collect())
            }
            None => {
                let param = scope.content_param(index)?;
                let scoped = param.overrides.iter().map(|(at, value)| (at, value.clone()));
                (&param.name, data.of_cell(&param.name), param.default.clone()?, scoped.collect())
            }
        };
        let scoped = scoped.into_iter().filter(|(at, _)| {
            (at.zone.is_none() || at.zone == given.scope.zone)
                && (at.shard.is_none() || at.shard == given.scope.shard)
        });
        let best = scoped.map(|(at, value)| (at.origin(), value)).max();
        let (origin, plain) = best.unwrap_or((Origin::Default, default));
        Some(match self.matching(overrides, given) {
            Some(one) => (name, one.value.clone(), &one.variant),
            None => (name, plain, origin.word()),
        })
    }

    /// Without `now`, no override with a date applies, just as no timer is active.
    fn matching(&self, overrides: &'c [Override], given: &Given) -> Option<&'c Override> {
        let query =
            Query { scope: &given.scope, player: given.player, now_ms: given.now_ms.unwrap_or(0) };
        let is_undated = |one: &Override| one.when.from_ms.or(one.when.until_ms).is_none();
        let mut candidates =
            overrides.chunks(1).filter(|one| given.now_ms.is_some() || is_undated(&one[0]));
        let active = |timer| given.is_active(self.program, timer);
        candidates.find_map(|one| self.scope.targeting.data.resolve(one, query, active))
    }
}
