//! Targeted `override` blocks: those that depend on the player or the time.

use super::blocks::reference;
use super::constant::{self, shorten};
use super::scope::Scope;
use super::shape::Block;
use super::timers;
use crate::ir::Type;
use crate::lang::limits::NAME_BYTES_MAX;
use crate::lang::session::Session;
use crate::lang::{Code, Diagnostic, Span, is_id};
use crate::targeting::{Condition, Override};

const CONDITIONS: [&str; 5] = ["audience", "arm", "from", "until", "during"];

pub(super) fn is_targeted(block: &Block) -> bool {
    CONDITIONS.iter().any(|name| block.value(name).is_some())
}

/// Reads all conditions but the zone and shard. Returns `None` after a reported error.
pub(crate) fn condition(
    session: &mut Session<'_>,
    scope: &Scope,
    block: &Block,
) -> Option<Condition> {
    let mut when = Condition::default();
    let mut index = |attribute, kind, names| {
        u16::try_from(reference(session, block.value(attribute)?, kind, names)?).ok()
    };
    when.audience = index("audience", "audience", &scope.targeting.audience_names);
    when.during = index("during", "timer", &scope.timer_names);
    when.arm = block.value("arm").and_then(|at| scope.targeting.arm(session, at, ""));
    let mut instant = |name| constant::value(session, scope, block.value(name)?, Type::Instant);
    (when.from_ms, when.until_ms) = (instant("from"), instant("until"));
    let timer = when.during.and_then(|index| scope.timers.get(usize::from(index)));
    if let Some(timer) = timer.filter(|timer| timer.duration_ms == 0) {
        let message = format!("this override never applies: {} has no duration", timer.name);
        timers::report_never_active(session, scope, block.value("during")?, timer, message);
    }
    let from = when.from_ms.unwrap_or(0);
    if let Some(until) = when.until_ms.filter(|until| *until <= from) {
        let [from, until] = [from, until].map(crate::value::instant_text);
        session.error(
            Code::EmptyRange,
            block.value("until")?,
            format!("the window from {from} until {until} is empty"),
            "an override starts at `from` and ends just before `until`",
            "make `until` later than `from`; check the dates and their offsets",
        );
        return None;
    }
    let Condition { audience, arm, from_ms, until_ms, during, .. } = &when;
    let read = [
        audience.is_some(),
        arm.is_some(),
        from_ms.is_some(),
        until_ms.is_some(),
        during.is_some(),
    ];
    let given = CONDITIONS.map(|name| block.value(name).is_some());
    (read == given && !block.incomplete).then_some(when)
}

/// Reads `variant`, or derives it from the conditions.
pub(super) fn variant(session: &mut Session<'_>, block: &Block) -> Option<String> {
    let Some(at) = block.value("variant") else {
        let named = ["arm", "audience", "during"].into_iter().find_map(|name| block.value(name));
        return Some(named.map_or("scheduled", |at| session.text(at)).to_owned());
    };
    let variant = constant::text(session, at, "`variant`")?;
    if !is_targeted(block) && !block.incomplete {
        session.error(
            Code::UnknownAttribute,
            at,
            "only an override by player or time has a `variant`",
            "other values are reported as `default`, `zone` or `shard`",
            "remove it, or add `audience`, `arm`, `from`, `until` or `during`",
        );
    } else if !is_id(&variant) {
        session.error(
            Code::BadName,
            at,
            format!("{} is not a valid variant", shorten(session.text(at))),
            format!("a variant is 1 to {NAME_BYTES_MAX} bytes of printable text"),
            "write for example \"double\"",
        );
    }
    Some(variant)
}

/// Reports each override that an earlier one always takes precedence over.
pub(super) fn report_shadowed(session: &mut Session<'_>, overrides: &[(Span, Override)]) {
    for (index, (header, later)) in overrides.iter().enumerate() {
        let mut earlier = overrides.iter().take(index);
        if let Some((first, _)) = earlier.find(|(_, first)| covers(&first.when, &later.when)) {
            session.report(
                Diagnostic::error(Code::DuplicateOverride, *header, "this override never applies")
                    .label(*first, "this earlier one matches in all of its cases")
                    .cause("among overrides by player or time, the first match wins")
                    .help("put the narrower one first, end the earlier one with `until`, or remove one"),
            );
        }
    }
}

/// Whether `wide` holds whenever `narrow` does.
fn covers(wide: &Condition, narrow: &Condition) -> bool {
    wide.applies_in(&narrow.scope)
        && (wide.audience.is_none() || wide.audience == narrow.audience)
        && (wide.arm.is_none() || wide.arm == narrow.arm)
        && (wide.during.is_none() || wide.during == narrow.during)
        && wide.from_ms <= narrow.from_ms
        && wide.until_ms.unwrap_or(i64::MAX) >= narrow.until_ms.unwrap_or(i64::MAX)
}
