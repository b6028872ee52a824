//! `pity` blocks: bounds on how many times in a row a loot table entry can miss.

use super::constant;
use super::scope::Entry;
use super::shape::{self, Block, Schema};
use crate::ir::PityDef;
use crate::lang::check::index::Symbol;
use crate::lang::limits::*;
use crate::lang::session::{At, Session};
use crate::lang::syntax::tree::NodeKind;
use crate::lang::{Code, Diagnostic, Span};

pub(crate) const PITY: Schema = Schema {
    kind: "pity",
    labels: 1,
    required: &["after"],
    optional: &["soft_from", "soft_step", "or_better"],
    open: false,
    blocks: &[],
};

/// Reads the pities of one table, in declared order.
pub(crate) fn pities(
    session: &mut Session<'_>,
    table: usize,
    block: &Block,
    entries: &[Entry],
) -> Vec<PityDef> {
    let blocks: Vec<At> =
        block.blocks.iter().filter(|(kind, _)| *kind == "pity").map(|(_, at)| *at).collect();
    if let Some(excess) = blocks.get(PITY_COUNT_MAX) {
        session.error(
            Code::TooMany,
            *excess,
            format!("pity {} of this loot table, limit {PITY_COUNT_MAX}", PITY_COUNT_MAX + 1),
            "every draw checks every pity, and every player has a count for each",
            "keep those of the rarest entries",
        );
    }
    // Only one pity can apply per draw, so a threshold below the number of pities could starve another.
    let min = blocks.len().clamp(1, PITY_COUNT_MAX) as u32;
    let mut found: Vec<(PityDef, Span)> = Vec::new();
    for at in blocks.into_iter().take(PITY_COUNT_MAX) {
        let inner = shape::read(session, at, &PITY);
        let label = inner.labels.first().copied();
        let entry = label.and_then(|label| entry(session, table, label, entries, &found));
        let after = inner.value("after").and_then(|at| read_after(session, at, min));
        let target = entry.and_then(|(index, _)| entries.get(usize::from(index)));
        if target.is_some_and(|target| target.chance.is_some())
            && let Some((name, at)) =
                PITY.optional.iter().find_map(|name| Some((name, inner.value(name)?)))
        {
            session.error(
                Code::SoftPity,
                at,
                format!("`{name}` in the pity of an entry with a `chance`"),
                "the entry has no weight, and drops independently of the others",
                "keep only `after`, or give the entry a `weight` instead",
            );
            continue;
        }
        let soft = match after {
            Some(after) => read_soft_pity(session, &inner, after),
            None => None,
        };
        if let (Some((entry, span)), Some(after), Some((soft_from, soft_step))) =
            (entry, after, soft)
        {
            let or_better = inner.value("or_better");
            let or_better =
                or_better.map_or(0, |at| or_better_mask(session, table, at, entries, entry));
            found.push((PityDef { entry, after, soft_from, soft_step, or_better }, span));
        }
    }
    check_weight_sum(session, block, entries, &found);
    found.into_iter().map(|(pity, _)| pity).collect()
}

/// Resolves the entry that a `pity` label names.
fn entry(
    session: &mut Session<'_>,
    table: usize,
    label: At,
    entries: &[Entry],
    found: &[(PityDef, Span)],
) -> Option<(u16, Span)> {
    let (name, span) = (session.string(label), session.span(label));
    let index = find_entry(session, table, (label, &name), entries)?;
    if entries.get(index).is_some_and(|entry| entry.guaranteed) {
        session.error(
            Code::PityGuaranteed,
            label,
            format!("a pity for the guaranteed entry {name}"),
            "it is given with every request, so it never misses",
            "remove the `pity`",
        );
        return None;
    }
    check_count(session, label, entries.get(index)?);
    let index = u16::try_from(index).ok()?;
    if let Some((_, first)) = found.iter().find(|(known, _)| known.entry == index) {
        session.report(
            Diagnostic::error(
                Code::DuplicateName,
                span,
                format!("a second pity for the entry {name}"),
            )
            .label(*first, "the first one is here")
            .cause("one count of misses is kept for each entry")
            .help("remove one of them"),
        );
        return None;
    }
    Some((index, span))
}

/// Reports an entry that could reset a pity and give nothing.
fn check_count(session: &mut Session<'_>, at: At, entry: &Entry) {
    if entry.count.0 == 0 {
        session.error(
            Code::EntryCount,
            at,
            format!("a pity names {}, whose count may be 0", entry.name),
            "the player's misses would be reset without a drop",
            "start the entry's `count` at 1",
        );
    }
}

/// Reads `or_better = ["five_star"]` as a bit mask of the other entries that reset the miss count.
fn or_better_mask(
    session: &mut Session<'_>,
    table: usize,
    at: At,
    entries: &[Entry],
    own: u16,
) -> u64 {
    let items = session.children(at);
    if session.kind(at) != NodeKind::List || items.is_empty() {
        let snippet = constant::shorten(session.text(at));
        session.error(
            Code::WrongShape,
            at,
            format!("`or_better` is `{snippet}`, not a list of entries"),
            "it names the other entries of this loot table that reset the miss count",
            "write for example `or_better = [\"five_star\"]`",
        );
        return 0;
    }
    let mut mask = 0;
    for at in items {
        let Some(name) = constant::text(session, at, "an entry") else { continue };
        let Some(index) = find_entry(session, table, (at, &name), entries) else { continue };
        let Some(entry) = entries.get(index) else { continue };
        if !entry.is_weighted() || index == usize::from(own) {
            let (message, cause) = match entry.guaranteed {
                _ if entry.chance.is_some() => {
                    ("has a `chance`", "it takes no part in the draws that this pity counts")
                }
                true => ("is guaranteed", "it always drops, so it cannot reset the miss count"),
                false => ("is the entry of this pity", "its drop already resets the miss count"),
            };
            let help = "name entries with a weight that are better than this one";
            session.error(Code::PityGuaranteed, at, format!("{name} {message}"), cause, help);
            continue;
        }
        check_count(session, at, entry);
        mask |= 1u64.checked_shl(index as u32).unwrap_or(0);
    }
    mask
}

/// Returns the index of the entry named at `at`, or reports an unknown name.
fn find_entry(
    session: &mut Session<'_>,
    table: usize,
    (at, name): (At, &str),
    entries: &[Entry],
) -> Option<usize> {
    if let Some(index) = entries.iter().position(|entry| entry.name == name) {
        session.record_use(at, Symbol::Entry(table, index));
        return Some(index);
    }
    let suggestion = session.similar(name, entries.iter().map(|entry| entry.name.as_str()));
    let name = constant::shorten(name);
    session.error(
        Code::UnknownName,
        at,
        format!("this loot table has no entry `{name}`"),
        "a `pity` names an entry of its own loot table",
        match suggestion {
            Some(suggestion) => format!("did you mean `{suggestion}`?"),
            None => format!("add `entry \"{name}\"`, or name another entry"),
        },
    );
    None
}

fn read_after(session: &mut Session<'_>, at: At, min: u32) -> Option<u32> {
    let value = constant::integer(session, at, "`after`")?;
    let fits = u32::try_from(value).ok().filter(|n| (min..=PITY_AFTER_MAX).contains(n));
    if fits.is_none() {
        session.error(
            Code::PityAfter,
            at,
            format!("a pity after {value} misses, expected {min} to {PITY_AFTER_MAX} here"),
            match min {
                1 => "after this many draws without the entry, the next one gives it".to_owned(),
                _ => format!(
                    "only one of the {min} pities can apply per draw, so `after` cannot be lower"
                ),
            },
            "change `after`",
        );
    }
    fits
}

/// Reads `soft_from` and `soft_step`. Returns zeros if both are absent.
fn read_soft_pity(session: &mut Session<'_>, block: &Block, after: u32) -> Option<(u32, u32)> {
    let (from_at, step_at) = match (block.value("soft_from"), block.value("soft_step")) {
        (None, None) => return Some((0, 0)),
        (Some(from), Some(step)) => (from, step),
        (Some(only), None) | (None, Some(only)) => {
            if !block.incomplete {
                session.error(
                    Code::SoftPity,
                    only,
                    "only one of `soft_from` and `soft_step`",
                    "from `soft_from` misses on, each miss adds `soft_step` to the entry's weight",
                    "give both, for example `soft_from = 40` and `soft_step = 10`",
                );
            }
            return None;
        }
    };
    let from = constant::integer(session, from_at, "`soft_from`")?;
    let step = constant::integer(session, step_at, "`soft_step`")?;
    let from_fits = u32::try_from(from).ok().filter(|from| *from < after);
    if from_fits.is_none() {
        session.error(
            Code::SoftPity,
            from_at,
            format!("`soft_from` is {from}, expected 0 to {}", after - 1),
            format!("after {after} misses the entry is given anyway"),
            "choose a smaller `soft_from`, or a larger `after`",
        );
    }
    let step_fits = u32::try_from(step).ok().filter(|s| *s > 0 && u64::from(*s) <= WEIGHT_SUM_MAX);
    if step_fits.is_none() {
        session.error(
            Code::SoftPity,
            step_at,
            format!("`soft_step` is {step}, expected 1 to {WEIGHT_SUM_MAX}"),
            "each miss adds this amount to the entry's weight",
            "choose a value between them",
        );
    }
    Some((from_fits?, step_fits?))
}

/// Checks that the weights, plus the maximum soft pity bonuses, fit in a 32-bit draw.
fn check_weight_sum(
    session: &mut Session<'_>,
    block: &Block,
    entries: &[Entry],
    found: &[(PityDef, Span)],
) {
    let weights: u64 = entries.iter().map(|entry| u64::from(entry.weight)).sum();
    if weights > WEIGHT_SUM_MAX || block.incomplete {
        return;
    }
    let mut sum = weights;
    for (pity, span) in found {
        sum += u64::from(pity.soft_step) * u64::from(pity.after - pity.soft_from);
        if sum > WEIGHT_SUM_MAX {
            session.report(
                Diagnostic::error(
                    Code::WeightTooLarge,
                    *span,
                    format!(
                        "this pity raises the sum of the weights to {sum}, limit {WEIGHT_SUM_MAX}"
                    ),
                )
                .cause("a roll uses one 32-bit random number")
                .help("choose a smaller `soft_step`, or divide all weights by the same number"),
            );
            return;
        }
    }
}
