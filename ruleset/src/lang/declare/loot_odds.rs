//! The loot attributes that change how entries are chosen: an entry's `chance` and a table's `unique`.

use super::constant::{self, shorten};
use super::scope::Entry;
use super::shape::Block;
use crate::ir::DECIMAL_ONE;
use crate::lang::Code;
use crate::lang::session::{At, Session};
use crate::lang::syntax::literal::{self, Number};
use crate::lang::syntax::tree::{BinOp, NodeKind};
use crate::loot::Chance;

/// Reads an entry's `chance`. An invalid one gets a placeholder, to avoid a missing-weight error.
pub(crate) fn chance(session: &mut Session<'_>, block: &Block, entry: &mut Entry) {
    let Some(at) = block.value("chance") else { return };
    let chance = if entry.guaranteed || block.value("weight").is_some() {
        let other = if entry.guaranteed { "guaranteed" } else { "weight" };
        session.error(
            Code::GuaranteedWeight,
            at,
            format!("an entry with both `chance` and `{other}`"),
            "an entry is drawn by weight, drops independently with its own chance, or is guaranteed",
            format!("remove `chance`, or remove `{other}`"),
        );
        None
    } else {
        fraction(session, at).and_then(|fraction| exact_chance(session, at, fraction))
    };
    entry.invalid |= chance.is_none();
    entry.chance = Some(chance.unwrap_or(Chance::CERTAIN));
}

/// The numerator and denominator of `1 / 128`, `0.25` or `1`.
fn fraction(session: &mut Session<'_>, at: At) -> Option<(i64, i64)> {
    if session.is_malformed(at) {
        return None;
    }
    if let (NodeKind::Binary(BinOp::Divide), &[above, below]) =
        (session.kind(at), &session.children(at)[..])
    {
        let numerator = constant::integer(session, above, "the numerator")?;
        return Some((numerator, constant::integer(session, below, "the denominator")?));
    }
    match constant::number(session, at) {
        Some(Number::Int(whole)) => Some((whole, 1)),
        Some(Number::Decimal(millionths)) => Some((millionths, DECIMAL_ONE)),
        None => {
            session.error(
                Code::WrongShape,
                at,
                format!("`chance` is `{}`, not a fraction or a decimal", shorten(session.text(at))),
                "this is fixed when the rule set is built, so it is a literal",
                "write for example `chance = 1 / 128` or `chance = 0.25`, without quotes",
            );
            None
        }
    }
}

fn exact_chance(
    session: &mut Session<'_>,
    at: At,
    (numerator, denominator): (i64, i64),
) -> Option<Chance> {
    let snippet = shorten(session.text(at));
    if !(1..=denominator).contains(&numerator) {
        session.error(
            Code::ChanceRange,
            at,
            format!("the chance is {snippet}; it must be above 0 and at most 1"),
            "it is the probability that a roll gives the entry",
            match literal::percent(&snippet) {
                Some(decimal) => format!("write {decimal} if you mean {snippet} %"),
                None if numerator == 0 => "remove an entry that never drops".to_owned(),
                None => "write for example `chance = 1 / 128` or `chance = 0.25`".to_owned(),
            },
        );
        return None;
    }
    let chance = Chance::new(numerator.unsigned_abs(), denominator.unsigned_abs());
    if chance.is_none() {
        let (small, large) = (Chance::DENOMINATOR_MAX, Chance::ONE_IN_MAX);
        let nearest = (numerator as f64 / denominator as f64 * large as f64).round().max(1.0);
        session.error(
            Code::ChanceRange,
            at,
            format!("the chance {snippet} cannot be stored exactly"),
            format!("the denominator is at most {small}, or divides {large}, or the chance is 1 in at most {large}"),
            format!("round it to `{nearest} / {large}`, or multiply two chances with a nested table"),
        );
    }
    chance
}

/// Reads a table's `unique`. `draws` is the maximum per roll, or `None` if `rolls` has an error.
pub(crate) fn unique(
    session: &mut Session<'_>,
    block: &Block,
    entries: &[Entry],
    draws: Option<u32>,
) -> bool {
    let Some(at) = block.value("unique") else { return false };
    let is_unique = constant::boolean(session, at, "`unique`") == Some(true);
    let is_checked = is_unique && !block.incomplete && entries.iter().all(|entry| !entry.invalid);
    let weighted = entries.iter().filter(|entry| entry.is_weighted()).count();
    match draws.filter(|_| is_checked) {
        Some(1) => session.error(
            Code::RollsRange,
            at,
            "`unique` in a table that draws at most one entry per roll",
            "it applies to the draws of one roll; each roll that `count` requests starts with all entries",
            "set `rolls` to the number of different entries to draw, or remove `unique`",
        ),
        Some(draws) if draws as usize > weighted => session.error(
            Code::RollsRange,
            block.value("rolls").unwrap_or(at),
            format!("up to {draws} draws without replacement, limit {weighted} in this table"),
            "with `unique`, a roll draws each weighted entry at most once",
            "lower `rolls`, or add entries with a `weight`",
        ),
        _ => {}
    }
    is_unique
}
