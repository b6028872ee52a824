//! Merges a sheet's tables into existing rules: numbers change in place, and all other bytes are preserved.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use super::{Entry, Odds, Payout, Question, Table, identity, odds};
use crate::import::naming::{NameAllocator, short_name};
use crate::import::ratio::{Ratio, split_fraction};
use crate::import::source::{self, range};
use crate::import::{Target, word};
use crate::lang::limits::ENTRY_COUNT_MAX;
use crate::lang::{self, RawBlock, SUFFIX, Source, scan_blocks};
use crate::loot::Chance;

/// Maximum number of entries per new file, which keeps it within the compiler's limit.
const FILE_ENTRY_COUNT_MAX: usize = 300;

/// The result of a merge.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Merged {
    /// The new and modified files, not yet checked by the compiler.
    pub files: Vec<Source>,
    /// One change per table in the sheet.
    pub changes: Vec<Change>,
}

/// The changes to one table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    /// The table's name.
    pub table: String,
    /// The file that declares the table.
    pub file: String,
    /// Whether the table was created.
    pub is_new: bool,
    /// Entries whose weight or count changed.
    pub changed: Vec<String>,
    /// New entries.
    pub added: Vec<String>,
    /// Entries that are absent from the sheet and stay unchanged.
    pub kept: Vec<String>,
    /// Entries with zero odds, which are not written.
    pub never: Vec<String>,
}

impl Change {
    fn of(table: &str, file: &str, is_new: bool) -> Change {
        Change {
            table: table.to_owned(),
            file: file.to_owned(),
            is_new,
            changed: Vec::new(),
            added: Vec::new(),
            kept: Vec::new(),
            never: Vec::new(),
        }
    }
}

/// Merges tables into a possibly empty rule set. Tables that match by name or `id` receive the sheet's
/// weights, counts and new entries. The other tables go into new files named after `file`.
///
/// # Errors
/// Conflicts between the rules and the sheet that changing a number cannot resolve.
pub fn merge(
    sources: &[Source],
    tables: &[Table],
    target: &Target,
    file: &str,
) -> Result<Merged, Vec<Question>> {
    let (mut merged, mut errors) = (Merged::default(), Vec::new());
    let tables = odds::check_units(tables).and_then(|()| identity::resolve(sources, tables));
    let tables = tables.map_err(|question| vec![question])?;
    let by_name: BTreeMap<&str, &Table> =
        tables.iter().map(|table| (table.name.as_str(), table)).collect();
    let mut matched = BTreeSet::new();
    for source in sources {
        let (mut edits, blocks) = (Vec::new(), scan_blocks(&source.text));
        for block in blocks.iter().filter(|block| block.kind == "loot_table") {
            let Some(table) = by_name.get(block.label.as_str()) else { continue };
            matched.insert(&table.name);
            let mut change = Change::of(&block.label, &source.name, false);
            match update(&source.text, block, table, &mut change) {
                Ok(table_edits) => edits.extend(table_edits),
                Err(question) => errors.push(question),
            }
            merged.changes.push(change);
        }
        if !edits.is_empty() {
            let text = apply_edits(&source.text, edits);
            merged.files.push(Source { name: source.name.clone(), text });
        }
    }
    let new: Vec<&Table> = tables.iter().filter(|table| !matched.contains(&table.name)).collect();
    let mut names: BTreeSet<&str> = sources.iter().map(|source| source.name.as_str()).collect();
    let head = format!("ruleset{SUFFIX}");
    if sources.is_empty() {
        let mut text = String::new();
        source::ruleset(&mut text, &target.ruleset, &target.context);
        merged.files.push(Source { name: head.clone(), text: formatted(text) });
        names.insert(&head);
    }
    let mut number = 1;
    let mut open: Option<(Source, usize)> = None;
    for table in new {
        let (mut source, before) = match open.take() {
            Some((source, before)) if before + table.entries.len() <= FILE_ENTRY_COUNT_MAX => {
                (source, before)
            }
            full => {
                merged.files.extend(full.map(|(source, _)| source));
                let name = loop {
                    let stem = if number == 1 {
                        short_name(file)
                    } else {
                        format!("{}_{number}", short_name(file))
                    };
                    number += 1;
                    let name = format!("{stem}{SUFFIX}");
                    if !names.contains(name.as_str()) {
                        break name;
                    }
                };
                (Source { name, text: String::new() }, 0)
            }
        };
        let mut change = Change::of(&table.name, &source.name, true);
        match render_table(table, &mut change) {
            Ok(text) => source.text.push_str(&text),
            Err(question) => errors.push(question),
        }
        merged.changes.push(change);
        open = Some((source, before + table.entries.len()));
    }
    merged.files.extend(open.map(|(source, _)| source));
    for file in &mut merged.files {
        if !names.contains(file.name.as_str()) {
            file.text = formatted(std::mem::take(&mut file.text));
        }
    }
    if errors.is_empty() { Ok(merged) } else { Err(errors) }
}

/// Formats `text`, or returns it unchanged so that the compiler reports the error.
fn formatted(text: String) -> String {
    lang::format(&text).unwrap_or(text)
}

fn render_table(table: &Table, change: &mut Change) -> Result<String, Question> {
    if let Some(over) = table.entries.get(ENTRY_COUNT_MAX) {
        return Err(Question {
            place: over.location.clone(),
            message: format!(
                "`{}` has {} entries, limit {ENTRY_COUNT_MAX}",
                table.name,
                table.entries.len()
            ),
            choice: "move some to another table with a `Table` column, then add a row here that \
                     names that table in a `Rolls on` column"
                .to_owned(),
        });
    }
    let (mut entries, mut naming) = (Vec::new(), NameAllocator::default());
    for (entry, weight) in table.entries.iter().zip(table.weights(None)?.0) {
        let label = fresh_label(entry, &mut naming);
        match entry.odds {
            Odds::Never => change.never.push(label),
            _ => {
                entries.push(new_entry(entry, weight));
                change.added.push(label);
            }
        }
    }
    let (name, id) = (table.name.clone(), table.id.clone());
    let generated = source::Table { name, id, rolls: (1, 1), entries, ..source::Table::default() };
    let (mut text, mut labels) = (String::new(), change.added.iter().cloned());
    source::table(&mut text, &generated, |_| labels.next().unwrap_or_default());
    Ok(text)
}

/// Allocates a label from the sheet's label, or else from the item or table name.
fn fresh_label(entry: &Entry, naming: &mut NameAllocator) -> String {
    let (Payout::Item(name) | Payout::Table(name)) = &entry.payout;
    naming.fresh(entry.label.as_deref().unwrap_or(name))
}

fn new_entry(entry: &Entry, weight: u64) -> source::Entry {
    source::Entry {
        payout: match &entry.payout {
            Payout::Item(item) => source::Payout::Item(item.clone()),
            Payout::Table(table) => source::Payout::Table(table.clone()),
        },
        weight: matches!(entry.odds, Odds::Weighted(_)).then_some(weight),
        chance: match entry.odds {
            Odds::Independent(chance) => Some(chance),
            _ => None,
        },
        count: entry.count.unwrap_or((1, 1)),
        when: None,
        fields: Vec::new(),
    }
}

type Edit = (Range<usize>, String);

/// Returns the edits that make an existing table match the sheet.
fn update(
    text: &str,
    block: &RawBlock<'_>,
    table: &Table,
    change: &mut Change,
) -> Result<Vec<Edit>, Question> {
    let entries: Vec<&RawBlock<'_>> =
        block.blocks.iter().filter(|one| one.kind == "entry").collect();
    let mut unmatched: Vec<usize> = (0..entries.len()).collect();
    let mut pairs: Vec<Option<&RawBlock<'_>>> = Vec::new();
    for entry in &table.entries {
        let same =
            |at: &usize| entries.get(*at).is_some_and(|known| matches_entry(text, known, entry));
        let found = unmatched.iter().position(same).map(|at| unmatched.remove(at));
        pairs.push(found.and_then(|at| entries.get(at).copied()));
    }
    let literal = |at: Range<usize>| -> String {
        text[at].chars().filter(|c| !c.is_whitespace() && *c != '_').collect()
    };
    // Scale probabilities to the existing total weight, if possible.
    let weights = pairs
        .iter()
        .flatten()
        .filter_map(|known| literal(known.value("weight")?).parse::<u64>().ok());
    let sum: u64 = weights.fold(0, |sum: u64, weight: u64| sum.saturating_add(weight));
    let (weights, unit) = table.weights((sum > 0).then_some(sum))?;
    let kept: Vec<&RawBlock<'_>> =
        unmatched.iter().filter_map(|at| entries.get(*at).copied()).collect();
    let weight_of = |known: &RawBlock<'_>| literal(known.value("weight")?).parse::<u64>().ok();
    let weight_pairs: Vec<(u64, u64)> = (pairs.iter().zip(&weights))
        .filter_map(|(known, weight)| Some((weight_of((*known)?)?, *weight)))
        .collect();
    let scale = Scale::of(table, &weight_pairs, unit, sum);
    let mut naming = NameAllocator::default();
    for known in &entries {
        naming.fresh(&known.label);
    }
    let (mut edits, mut added) = (Vec::new(), String::new());
    for ((entry, known), weight) in table.entries.iter().zip(pairs).zip(weights) {
        let Some(known) = known else {
            let label = fresh_label(entry, &mut naming);
            match entry.odds {
                Odds::Never => change.never.push(label),
                _ => {
                    source::entry(&mut added, &new_entry(entry, weight), &label);
                    change.added.push(label);
                }
            }
            continue;
        };
        let before = edits.len();
        match (entry.odds, known.value("weight"), known.value("chance")) {
            (Odds::Independent(chance), _, Some(at)) => {
                if parse_chance(&literal(at.clone())) != Some(chance) {
                    edits.push((at, source::chance(chance)));
                }
            }
            (Odds::Weighted(_), Some(at), _) if literal(at.clone()) != weight.to_string() => {
                edits.push((at, weight.to_string()));
            }
            (Odds::Weighted(_), Some(_), _) | (Odds::Guaranteed, None, None) => {}
            (part, ..) => return Err(kind_conflict(entry, part, block, known)),
        }
        if let Some(count) = entry.count {
            match known.value("count") {
                Some(at) if literal(at.clone()) != range(count).replace(' ', "") => {
                    edits.push((at, range(count)));
                }
                None if count != (1, 1) => {
                    edits.extend(insertion_edits(
                        text,
                        known,
                        "    ",
                        &format!("    count = {}\n", range(count)),
                    ));
                }
                _ => {}
            }
        }
        if edits.len() > before {
            change.changed.push(known.label.clone());
        }
    }
    if !added.is_empty() {
        edits.extend(insertion_edits(text, block, "  ", &added));
    }
    for known in kept {
        let Some(at) = known.value("weight") else {
            change.kept.push(known.label.clone());
            continue;
        };
        if table.is_probability {
            return Err(missing_row(table, block, known, "whose chances already cover 100%"));
        }
        match scale.apply(&literal(at.clone())) {
            Some(None) => change.kept.push(known.label.clone()),
            Some(Some(weight)) => {
                edits.push((at, weight));
                change.changed.push(known.label.clone());
            }
            None => {
                return Err(missing_row(
                    table,
                    block,
                    known,
                    "whose weights use a different scale than the rules",
                ));
            }
        }
    }
    for pity in block.blocks.iter().filter(|one| one.kind == "pity") {
        let Some(at) = pity.value("soft_step") else { continue };
        match scale.apply(&literal(at.clone())) {
            Some(None) => {}
            Some(Some(step)) => edits.push((at, step)),
            None => {
                return Err(Question {
                    place: table.location().to_owned(),
                    message: format!(
                        "the weights of `{}` change scale, but `soft_step` of its pity `{}` \
                         cannot be scaled to match",
                        block.label, pity.label
                    ),
                    choice:
                        "write whole weights on the existing scale, or change both in the rules"
                            .to_owned(),
                });
            }
        }
    }
    Ok(edits)
}

/// The factor between a table's existing weights and its new weights.
#[derive(Clone, Copy)]
enum Scale {
    Same,
    /// Numerator and denominator.
    By(u64, u64),
    /// The factor cannot be inferred.
    Unknown,
}

impl Scale {
    /// Infers the factor from the (old, new) weights in `both`. `unit` is the new weight that corresponds to
    /// 1 in the sheet, and `sum` is the old total of the matched entries.
    fn of(table: &Table, both: &[(u64, u64)], unit: u64, sum: u64) -> Scale {
        if !both.is_empty() && both.iter().all(|(old, new)| old == new) {
            return Scale::Same;
        }
        if table.is_probability {
            return if sum == 0 || unit == sum { Scale::Same } else { Scale::By(unit, sum) };
        }
        // Unedited entries reveal the factor, and whether an earlier import already applied it.
        let matching = |numer: u64, denom: u64| {
            let is_match = |(old, new): &&(u64, u64)| {
                u128::from(*old) * u128::from(numer) == u128::from(*new) * u128::from(denom)
            };
            both.iter().filter(is_match).count()
        };
        let is_whole = unit == 1;
        if is_whole && matching(1, 1) > 0 {
            return Scale::Same;
        }
        // A single integer weight may be ten times larger on purpose, so require a majority.
        let needed = if is_whole { (both.len() / 2 + 1).max(2) } else { 1 };
        let tens = (1..=9).map(|digits| 10_u64.pow(digits));
        let factors = std::iter::once((1, 1)).chain(tens.flat_map(|ten| [(ten, 1), (1, ten)]));
        let found: Vec<(u64, u64)> =
            factors.filter(|(numer, denom)| matching(*numer, *denom) >= needed).collect();
        match found[..] {
            [(1, 1)] => Scale::Same,
            [(numer, denom)] => Scale::By(numer, denom),
            _ if is_whole => Scale::Same,
            _ => Scale::Unknown,
        }
    }

    /// Scales a number from the rules. Returns `Some(None)` if it is unchanged, and `None` if the factor is
    /// unknown or the result is not an integer.
    fn apply(self, number: &str) -> Option<Option<String>> {
        match self {
            Scale::Same => Some(None),
            Scale::By(numer, denom) => {
                let product = number.parse::<u64>().ok()?.checked_mul(numer)?;
                (product % denom == 0).then(|| Some((product / denom).to_string()))
            }
            Scale::Unknown => None,
        }
    }
}

/// Parses the value of a `chance` attribute.
fn parse_chance(text: &str) -> Option<Chance> {
    let (part, whole) = split_fraction(text).unwrap_or((text, "1"));
    Some(Ratio::parse(part)?.divided_by(Ratio::parse(whole)?)?.chance()?.0)
}

/// Returns the error for an entry that is absent from the sheet and cannot be kept.
fn missing_row(
    table: &Table,
    block: &RawBlock<'_>,
    known: &RawBlock<'_>,
    reason: &str,
) -> Question {
    Question {
        place: table.location().to_owned(),
        message: format!("`{}` of `{}` is not in the sheet, {reason}", known.label, block.label),
        choice: "write a row for it, as `cairn export table` does, or remove it in the rules"
            .to_owned(),
    }
}

/// Returns whether a row refers to the existing entry `known`.
fn matches_entry(text: &str, known: &RawBlock<'_>, entry: &Entry) -> bool {
    if let Some(label) = entry.label.as_ref().filter(|label| lang::is_name(label)) {
        return *label == known.label;
    }
    let table = known.value("table").and_then(|at| text.get(at));
    match &entry.payout {
        Payout::Table(name) => table == Some(name),
        Payout::Item(item) => {
            let item_id = known.text(text, "item");
            let is_label = known.label == *item
                || (identity::is_name_variant(item) && known.label == word(item));
            table.is_none() && item_id.as_ref().map_or(is_label, |item_id| item_id == item)
        }
    }
}

/// Returns the error for a row that would change an entry's kind, not just its numbers.
fn kind_conflict(
    entry: &Entry,
    odds: Odds,
    block: &RawBlock<'_>,
    known: &RawBlock<'_>,
) -> Question {
    let (table, label) = (&block.label, &known.label);
    let (message, hint) = match odds {
        Odds::Never => {
            ("is 0 here, but drops in the rules", "remove the entry there, or write a number")
        }
        Odds::Independent(_) => {
            ("drops independently here, but not in the rules", "change one of them")
        }
        _ if known.value("chance").is_some() => (
            "drops independently in the rules, but not here",
            "pass --independent, or write it like `chance 1/128`",
        ),
        Odds::Guaranteed => {
            ("is guaranteed here, and has a weight in the rules", "change one of them")
        }
        Odds::Weighted(_) => {
            ("has a number here, and is guaranteed in the rules", "change one of them")
        }
    };
    Question {
        place: entry.location.clone(),
        message: format!("`{label}` of `{table}` {message}"),
        choice: hint.to_owned(),
    }
}

/// Returns edits that insert `lines` before a block's closing brace. A single-line block is expanded.
fn insertion_edits(text: &str, block: &RawBlock<'_>, indent: &str, lines: &str) -> Vec<Edit> {
    let Range { start, end } = block.inside.clone();
    let inside = &text[start..end];
    let Some(line) = inside.rfind('\n') else {
        let head = inside.len() - inside.trim_start().len();
        let tail = inside.trim_end().len();
        let outer = indent.get(2..).unwrap_or("");
        return match head <= tail {
            true => vec![
                (start..start + head, format!("\n{indent}")),
                (start + tail..end, format!("\n{lines}{outer}")),
            ],
            false => vec![(start..end, format!("\n{lines}{outer}"))],
        };
    };
    match inside[line..].trim().is_empty() {
        true => vec![(start + line + 1..start + line + 1, lines.to_owned())],
        false => vec![(end..end, format!("\n{lines}"))],
    }
}

/// Applies the edits. The result is reformatted only if the original was formatted.
fn apply_edits(text: &str, mut edits: Vec<Edit>) -> String {
    edits.sort_by_key(|(at, _)| (at.start, at.end));
    let is_windows = text.contains("\r\n");
    let (mut result, mut done) = (String::with_capacity(text.len() + 256), 0);
    for (at, new) in edits {
        result.push_str(&text[done..at.start]);
        result.push_str(&if is_windows { new.replace('\n', "\r\n") } else { new });
        done = at.end;
    }
    result.push_str(&text[done..]);
    let was_formatted = lang::format(text).is_ok_and(|canonical| canonical == text);
    if was_formatted { formatted(result) } else { result }
}
