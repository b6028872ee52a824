//! `override` blocks: other values of a parameter, by zone and shard. `targeted` reads their other conditions.

use std::collections::BTreeMap;

use super::scope::Scope;
use super::shape::{self, Block, Schema};
use super::{constant, targeted};
use crate::content::Datum;
use crate::lang::limits::{OVERRIDE_COUNT_MAX, SCOPE_COUNT_MAX, SCOPE_NAME_BYTES_MAX};
use crate::lang::session::{At, Session};
use crate::lang::{Code, Diagnostic, Span};
use crate::scope::{self as place, ScopeError};
use crate::targeting;

pub(crate) const OVERRIDE: Schema = Schema {
    kind: "override",
    labels: 0,
    required: &["value"],
    optional: &["zone", "shard", "audience", "arm", "from", "until", "during", "variant"],
    open: false,
    blocks: &[],
};

struct Override<V> {
    /// The block's first line.
    header: Span,
    /// `None` after a reported error.
    value: Option<V>,
}

/// Reads the overrides of one parameter: the plain ones by scope, and the targeted ones in source order.
///
/// `default` is absent after a reported error. `value` reads and checks a value, and `display` formats one.
pub(crate) fn read<V: PartialEq>(
    session: &mut Session<'_>,
    scope: &mut Scope,
    param: &Block,
    default: Option<&V>,
    value: impl Fn(&mut Session<'_>, &Scope, At) -> Option<V>,
    display: impl Fn(&Scope, &V) -> String,
    datum: fn(V) -> Datum,
) -> (BTreeMap<place::Scope, V>, Vec<targeting::Override>) {
    let mut ordered = Vec::new();
    let mut overrides: BTreeMap<place::Scope, Override<V>> = BTreeMap::new();
    for (index, (_, at)) in param.blocks.iter().enumerate() {
        if index == OVERRIDE_COUNT_MAX {
            session.error(
                Code::TooMany,
                *at,
                format!("override {} of this parameter, limit {OVERRIDE_COUNT_MAX}", index + 1),
                "a value for each of many shards is data of the game, not a rule's parameter",
                "override by zone instead, or let the game supply it as a trigger's field",
            );
            break;
        }
        let block = shape::read(session, *at, &OVERRIDE);
        let value = block.value("value").and_then(|at| value(session, scope, at));
        let is_targeted = targeted::is_targeted(&block);
        let when = targeted::condition(session, scope, &block);
        let variant = targeted::variant(session, &block);
        let Some(target) = scope_of(session, param, &block) else { continue };
        if let Some(first) = overrides.get(&target).filter(|_| !is_targeted) {
            session.report(
                Diagnostic::error(
                    Code::DuplicateOverride,
                    block.header,
                    format!("a second override for {target}"),
                )
                .label(first.header, "the first one is here")
                .cause("only one value can apply in a scope")
                .help("remove one of them, or name another zone or shard"),
            );
            continue;
        }
        if !target.is_nowhere() && !scope.override_scopes.contains(&target) {
            if scope.override_scopes.len() == SCOPE_COUNT_MAX {
                session.error(
                    Code::TooMany,
                    *at,
                    format!("one scope of overrides more than the limit of {SCOPE_COUNT_MAX}"),
                    "a rule set's memory use on each host is limited",
                    "override by zone instead of by shard",
                );
                continue;
            }
            scope.override_scopes.insert(target.clone());
        }
        if !is_targeted {
            overrides.insert(target, Override { header: block.header, value });
        } else if let (Some(mut when), Some(variant), Some(value)) = (when, variant, value) {
            when.scope = target;
            scope.targeting.first_block.get_or_insert(*at);
            ordered.push((block.header, targeting::Override::new(when, &variant, datum(value))));
        }
    }
    targeted::report_shadowed(session, &ordered);
    if let Some(default) = default {
        let redundant =
            redundancy_warnings(param, default, &overrides, |value| display(scope, value));
        scope.redundant_overrides.extend(redundant);
    }
    let plain = overrides.into_iter().filter_map(|(scope, entry)| Some((scope, entry.value?)));
    (plain.collect(), ordered.into_iter().map(|(_, entry)| entry).collect())
}

/// Reads the zone and shard of an override. Returns `None` after a reported error.
fn scope_of(session: &mut Session<'_>, param: &Block, block: &Block) -> Option<place::Scope> {
    let mut valid = true;
    let mut name = |attribute: &'static str| {
        let at = block.value(attribute)?;
        let name = constant::text(session, at, &format!("`{attribute}`"));
        let checked = name.filter(|name| is_name(session, at, attribute, name));
        valid &= checked.is_some();
        checked
    };
    let target = place::Scope { zone: name("zone"), shard: name("shard") };
    if !valid || (target.is_nowhere() && block.incomplete) {
        return None;
    }
    if target.is_nowhere() && !targeted::is_targeted(block) {
        session.report(
            Diagnostic::error(
                Code::OverrideWithoutScope,
                block.header,
                "this override has no condition",
            )
            .label(param.header, "the parameter that it would change everywhere")
            .cause("the value that applies everywhere is the parameter's `default`")
            .help("add `zone`, `shard`, `audience`, `arm`, `from`, `until` or `during`, or change the default"),
        );
        return None;
    }
    Some(target)
}

/// Checks that `name` is a valid zone or shard name, and reports an error otherwise.
pub(crate) fn is_name(
    session: &mut Session<'_>,
    at: At,
    attribute: &'static str,
    name: &str,
) -> bool {
    let Err(error) = place::check_name(attribute, name) else { return true };
    let help = match error {
        ScopeError::Empty { .. } => {
            format!("name one, for example `{attribute} = \"eu-west\"`, or leave `{attribute}` out")
        }
        ScopeError::TooLong { .. } => format!("write at most {SCOPE_NAME_BYTES_MAX} bytes"),
        ScopeError::Unprintable { .. } => {
            "write visible characters, without surrounding spaces".to_owned()
        }
    };
    session.error(
        Code::ScopeName,
        at,
        error.to_string(),
        "it is compared byte by byte with the setting of agents and games",
        help,
    );
    false
}

/// Returns a warning for each override whose removal would not change the value in any scope.
fn redundancy_warnings<V: PartialEq>(
    param: &Block,
    default: &V,
    overrides: &BTreeMap<place::Scope, Override<V>>,
    display: impl Fn(&V) -> String,
) -> Vec<Diagnostic> {
    let value = |zone: Option<&str>, shard: Option<&str>| {
        let names = |name: Option<&str>| name.map(str::to_owned);
        overrides.get(&place::Scope { zone: names(zone), shard: names(shard) })?.value.as_ref()
    };
    let mut warnings = Vec::new();
    for (target, entry) in overrides {
        let Some(own) = &entry.value else { continue };
        let (fallback, reason) = match target.names() {
            (Some(zone), Some(shard)) => {
                match (value(None, Some(shard)), value(Some(zone), None)) {
                    (Some(value), _) => (value, format!("shard {shard} has it already")),
                    (None, Some(value)) => (value, format!("zone {zone} has it already")),
                    (None, None) => (default, "it is the default".to_owned()),
                }
            }
            (None, Some(shard)) => {
                // Removing a shard override would expose a zone override with a different value.
                let shadows = overrides.iter().any(|(other, zone)| {
                    other.shard.is_none()
                        && zone.value.as_ref() != Some(own)
                        && value(other.zone.as_deref(), Some(shard)).is_none()
                });
                if shadows {
                    continue;
                }
                (default, "it is the default".to_owned())
            }
            _ => (default, "it is the default".to_owned()),
        };
        if fallback != own {
            continue;
        }
        let text = display(own);
        warnings.push(
            Diagnostic::warning(
                Code::IdleOverride,
                entry.header,
                format!("the override for {target} changes nothing: {text} already applies there"),
            )
            .label(param.header, reason)
            .cause("it would silently keep this value if the inherited value changed")
            .help("remove it, or give it another value"),
        );
    }
    warnings
}
