//! Lints: warnings, and errors that a comment can [allow](super::allow). They are reported only for rule sets
//! without other errors, because otherwise most would be follow-on effects.

use std::collections::{BTreeMap, BTreeSet};

use super::uses::{self, Kind, Use};
use super::{buckets, clauses, cron, payload_typos};
use crate::ir::Program;
use crate::lang::declare::constant::{self, shorten};
use crate::lang::declare::scope::Scope;
use crate::lang::session::{At, Session};
use crate::lang::syntax::literal::{self, Number};
use crate::lang::syntax::tree::NodeKind;
use crate::lang::{Code, Diagnostic, Span};

/// An entry gets a warning if it drops in fewer than one in this many rolls.
const RARITY_MAX: u64 = 1_000_000;

struct Deprecated {
    text: String,
    /// The span of the `deprecated` value.
    span: Span,
}

/// The deprecated declarations, indexed by kind and name and by block.
#[derive(Default)]
struct Deprecations {
    by_name: BTreeMap<(Kind, String), Deprecated>,
    blocks: BTreeSet<At>,
}

/// Validates `deprecated` attributes and, if there are no errors, reports all warnings.
pub(crate) fn report(session: &mut Session<'_>, scope: &Scope, program: &Program) {
    let deprecations = read_deprecations(session);
    if !session.rules_are_valid() {
        return;
    }
    let uses = uses::all(session);
    warn_deprecated(session, &deprecations, &uses);
    for warning in &scope.redundant_overrides {
        session.report(warning.clone());
    }
    let mut missing_table = false;
    for (keyword, at) in uses::top_level(session).collect::<Vec<_>>() {
        match keyword {
            "loot_table" => lint_table(session, at),
            "rule" => missing_table |= payload_typos::report(session, at),
            "timer" => {
                reject_either_day(session, at);
                warn_zone_abbreviation(session, at);
            }
            _ => {}
        }
    }
    warn_unused(session, scope, &deprecations, &uses, missing_table);
    clauses::report(session, scope);
    buckets::report(session, program);
}

/// Rejects a cron expression that sets both day fields. It matches either day, but most authors expect both.
fn reject_either_day(session: &mut Session<'_>, at: At) {
    let Some(value) = uses::attribute(session, at, "cron") else { return };
    let expression = session.string(value);
    let Some((date, day)) = cron::both_day_fields(&expression) else { return };
    let span = session.span(value);
    let message = format!("this fires on {date} of the month, and on every {day} as well");
    let error = Diagnostic::error(Code::EitherDay, span, message)
        .cause("in cron, a day of the month combined with a day of the week matches either one");
    let error = match cron::as_nth_weekday(&expression) {
        Some(fix) => error.help(format!("write \"{fix}\"")).edit(span, format!("\"{fix}\"")),
        None => error.help(
            "write `*` for one of them; to require both, test the other with `active` on a second timer",
        ),
    };
    session.reject(error, "to fire on either day");
}

/// Warns about an abbreviation that is a valid zone, because the name does not show whether it observes DST.
fn warn_zone_abbreviation(session: &mut Session<'_>, at: At) {
    let Some(value) = uses::attribute(session, at, "zone") else { return };
    let short = session.string(value);
    let (offset, dst_zone, fixed) = match short.as_str() {
        "EST" => ("5 hours behind UTC all year", "America/New_York", "America/Panama"),
        "MST" => ("7 hours behind UTC all year", "America/Denver", "America/Phoenix"),
        "HST" => ("10 hours behind UTC all year", "America/Adak", "Pacific/Honolulu"),
        "GMT" => ("UTC all year", "Europe/London", "UTC"),
        "WET" => ("UTC in winter and UTC+1 in summer", "Europe/Lisbon", "UTC"),
        "CET" | "MET" => ("UTC+1 in winter and UTC+2 in summer", "Europe/Paris", "Africa/Algiers"),
        "EET" => ("UTC+2 in winter and UTC+3 in summer", "Europe/Athens", "Africa/Tripoli"),
        _ => return,
    };
    let span = session.span(value);
    session.report(
        Diagnostic::warning(Code::FixedZone, span, format!("`{short}` is {offset}"))
            .cause("places with and without daylight saving time use this abbreviation")
            .help(format!(
                "write \"{dst_zone}\" for daylight saving time, or \"{fixed}\" for none"
            )),
    );
}

fn read_deprecations(session: &mut Session<'_>) -> Deprecations {
    let mut deprecations = Deprecations::default();
    for (keyword, at) in uses::top_level(session).collect::<Vec<_>>() {
        let Some(kind) = Kind::of_block(keyword) else { continue };
        let Some(value) = uses::attribute(session, at, "deprecated") else { continue };
        let Some(text) = constant::text(session, value, "`deprecated`") else { continue };
        if text.trim().is_empty() {
            session.error(
                Code::WrongShape,
                value,
                "`deprecated` is empty",
                "this text is shown wherever the declaration is still used",
                "write what to use instead: deprecated = \"use drop_bonus\"",
            );
            continue;
        }
        let label = session.child(at, 1).filter(|label| session.kind(*label) == NodeKind::Text);
        let name = label.map(|label| session.string(label)).unwrap_or_default();
        let span = session.span(value);
        session.outline.deprecated.insert((kind.keyword(), name.clone()), text.clone());
        deprecations.by_name.insert((kind, name), Deprecated { text, span });
        deprecations.blocks.insert(at);
    }
    deprecations
}

fn warn_deprecated(session: &mut Session<'_>, deprecations: &Deprecations, uses: &[Use<'_>]) {
    for found in uses {
        // A deprecated declaration may use other deprecated declarations.
        if deprecations.blocks.contains(&found.top) {
            continue;
        }
        let Some(known) = deprecations.by_name.get(&(found.kind, found.name.to_owned())) else {
            continue;
        };
        let span = session.span(found.at);
        session.report(
            Diagnostic::warning(
                Code::Deprecated,
                span,
                format!(
                    "the {} {} is deprecated: {}",
                    found.kind.keyword(),
                    found.name,
                    known.text
                ),
            )
            .label(known.span, "it is marked here")
            .cause("its author plans to remove it")
            .help(known.text.clone()),
        );
    }
}

/// Reports unused declarations. A single unused table is skipped if an outcome was already reported for a
/// missing `table`.
fn warn_unused(
    session: &mut Session<'_>,
    scope: &Scope,
    deprecations: &Deprecations,
    uses: &[Use<'_>],
    missing_table: bool,
) {
    let mut used: BTreeSet<(Kind, &str)> =
        uses.iter().map(|found| (found.kind, found.name)).collect();
    // The game can roll these tables directly.
    let rolled = scope.tables.iter().filter(|table| {
        let is_in_a_cell = scope.content.referenced_loot.contains(&table.name);
        table.id.is_some() || table.on.is_some() || is_in_a_cell
    });
    used.extend(rolled.map(|table| (Kind::Table, table.name.as_str())));
    used.extend(scope.targeting.external.iter().map(|name| (Kind::Experiment, name.as_str())));
    let unused_tables =
        scope.table_names.iter().filter(|name| !used.contains(&(Kind::Table, *name)));
    let missing_table = missing_table && unused_tables.count() == 1;
    let kinds = [
        (Kind::Enum, &scope.enum_names),
        (Kind::Param, &scope.param_names),
        (Kind::Counter, &scope.counter_names),
        (Kind::Condition, &scope.condition_names),
        (Kind::Timer, &scope.timer_names),
        (Kind::Table, &scope.table_names),
        (Kind::Audience, &scope.targeting.audience_names),
        (Kind::Experiment, &scope.targeting.experiment_names),
    ];
    for (kind, names) in kinds {
        for name in names.iter() {
            let is_deprecated = deprecations.by_name.contains_key(&(kind, name.to_owned()));
            let read_by_games = kind == Kind::Param && scope.external.contains(name);
            let is_reported = kind == Kind::Table && missing_table;
            if is_deprecated || is_reported || used.contains(&(kind, name)) || read_by_games {
                continue;
            }
            let Some(span) = names.span(name) else { continue };
            let (keyword, help) = match kind {
                Kind::Param | Kind::Experiment => (
                    kind.keyword(),
                    "use it or remove it; if games read it, set `external = true`".to_owned(),
                ),
                _ => (kind.keyword(), "use it or remove it".to_owned()),
            };
            session.report(
                Diagnostic::warning(
                    Code::Unused,
                    span,
                    format!("nothing uses the {keyword} {}", shorten(name)),
                )
                .cause("unused declarations take up space on every host and mislead readers")
                .help(help),
            );
        }
    }
}

/// The syntactic form of a loot entry.
struct Entry {
    label: At,
    weight: Option<(At, u64)>,
    conditional: bool,
    has_pity: bool,
    /// All attributes except `weight`, without whitespace. Entries with equal sets are duplicates.
    signature: BTreeSet<String>,
}

fn lint_table(session: &mut Session<'_>, at: At) {
    // Without replacement, a small weight may be drawn often, and two equal entries differ from their sum.
    if uses::attribute(session, at, "unique").is_some_and(|at| session.kind(at) == NodeKind::True) {
        return;
    }
    let labels = |keyword: &str| -> Vec<(At, At)> {
        let blocks = session.children(at).into_iter().filter(|child| {
            session.kind(*child) == NodeKind::Block
                && session.child(*child, 0).is_some_and(|name| session.text(name) == keyword)
        });
        blocks.filter_map(|block| Some((block, session.child(block, 1)?))).collect()
    };
    let pity_entries: BTreeSet<String> =
        labels("pity").into_iter().map(|(_, label)| session.string(label)).collect();
    let entries: Vec<Entry> = labels("entry")
        .into_iter()
        .filter(|(block, _)| uses::attribute(session, *block, "chance").is_none())
        .map(|(block, label)| entry(session, block, label, &pity_entries))
        .collect();
    let draws = max_draws(session, at);
    warn_tiny_weights(session, &entries, draws);
    warn_duplicate_entries(session, &entries);
}

/// Returns the maximum number of entries that one roll draws.
fn max_draws(session: &Session<'_>, at: At) -> u64 {
    let Some(value) = uses::attribute(session, at, "rolls") else { return 1 };
    let max = match session.kind(value) {
        NodeKind::List => session.children(value).last().copied(),
        _ => Some(value),
    };
    match max.map(|max| literal::number(session.text(max))) {
        Some(Some(Number::Int(count))) => u64::try_from(count).unwrap_or(1).max(1),
        _ => 1,
    }
}

fn entry(session: &Session<'_>, at: At, label: At, pity_entries: &BTreeSet<String>) -> Entry {
    let weight = uses::attribute(session, at, "weight").and_then(|weight| {
        match literal::number(session.text(weight)) {
            Some(Number::Int(value)) => Some((weight, u64::try_from(value).ok()?)),
            _ => None,
        }
    });
    let (mut signature, mut conditional) = (BTreeSet::new(), false);
    for child in session.children(at) {
        let (Some(name), Some(value)) = (session.child(child, 0), session.child(child, 1)) else {
            continue;
        };
        let name = session.text(name);
        if session.kind(child) == NodeKind::Attribute && name != "weight" {
            let text: String = session.text(value).chars().filter(|c| !c.is_whitespace()).collect();
            conditional |= name == "when";
            signature.insert(format!("{name}={text}"));
        }
    }
    let has_target =
        ["item", "table"].iter().any(|key| uses::attribute(session, at, key).is_some());
    if !has_target {
        signature.insert(format!("item={}", session.text(label)));
    }
    Entry {
        label,
        weight,
        conditional,
        has_pity: pity_entries.contains(&session.string(label)),
        signature,
    }
}

fn warn_tiny_weights(session: &mut Session<'_>, entries: &[Entry], draws: u64) {
    let weight = |entry: &Entry| entry.weight.map_or(0, |(_, weight)| weight);
    let base_weight: u64 = entries.iter().filter(|entry| !entry.conditional).map(weight).sum();
    // An entry with pity drops regardless of its weight.
    for entry in entries.iter().filter(|entry| !entry.has_pity) {
        let Some((at, own)) = entry.weight else { continue };
        // In the best case, only unconditional entries compete with this entry.
        let total = if entry.conditional { base_weight.saturating_add(own) } else { base_weight };
        let per_roll = own.saturating_mul(draws);
        if per_roll.saturating_mul(RARITY_MAX) >= total {
            continue;
        }
        let span = session.span(at);
        let name = shorten(&session.string(entry.label));
        session.report(
            Diagnostic::warning(
                Code::TinyWeight,
                span,
                format!("{name} drops in at most one of {} rolls", total / per_roll.max(1)),
            )
            .cause("a share under one in a million rounds to zero in every report and forecast")
            .help("raise its weight, lower the others, or remove the entry"),
        );
    }
}

fn warn_duplicate_entries(session: &mut Session<'_>, entries: &[Entry]) {
    let mut first: BTreeMap<&BTreeSet<String>, &Entry> = BTreeMap::new();
    // Merging an entry that has pity would change which drops its counter tracks.
    for entry in entries.iter().filter(|entry| !entry.has_pity) {
        let Some(earlier) = first.get(&entry.signature) else {
            first.insert(&entry.signature, entry);
            continue;
        };
        let (span, before) = (session.span(entry.label), session.span(earlier.label));
        let name = shorten(&session.string(entry.label));
        let other = shorten(&session.string(earlier.label));
        session.report(
            Diagnostic::warning(
                Code::RepeatedEntry,
                span,
                format!("{name} gives the same loot as {other}, under the same condition"),
            )
            .label(before, "the first one is here")
            .cause("duplicate entries hide their combined chance")
            .help("keep one of them with the sum of both weights"),
        );
    }
}
