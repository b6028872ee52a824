//! Merges a sheet's tables into existing rules: numbers change in place, and all other bytes are preserved.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use super::{Entry, Gives, Part, Question, Table, identity, odds};
use crate::import::naming::{Naming, part};
use crate::import::ratio::{Ratio, split_fraction};
use crate::import::source::{self, range};
use crate::import::{Target, word};
use crate::lang::limits::ENTRY_COUNT_MAX;
use crate::lang::{self, SUFFIX, Source, Written, written};
use crate::loot::Chance;

/// Entries of new tables in one file, as the compiler bounds what a file holds.
const FILE_ENTRY_COUNT_MAX: usize = 300;

/// What a merge makes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Merged {
    /// Files that are new or read differently; not checked.
    pub files: Vec<Source>,
    /// One for each table of the sheet.
    pub changes: Vec<Change>,
}

/// What became of a table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    /// Its name.
    pub table: String,
    /// Its file.
    pub file: String,
    /// It was not there.
    pub is_new: bool,
    /// Entries whose weight or count is another one.
    pub changed: Vec<String>,
    /// New entries.
    pub added: Vec<String>,
    /// Entries that the sheet does not name; they stay as they are.
    pub kept: Vec<String>,
    /// Entries that never fall, which are not written.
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

/// Brings tables into a rule set, which may be empty. Tables that it has, by name or `id`, get the sheet's
/// weights and counts, and new entries; the others come into files of their own, called after `file`.
///
/// # Errors
/// What the rules and the sheet say differently, and no number can express.
pub fn merge(
    sources: &[Source],
    tables: &[Table],
    target: &Target,
    file: &str,
) -> Result<Merged, Vec<Question>> {
    let (mut merged, mut asked) = (Merged::default(), Vec::new());
    let tables = odds::check_units(tables).and_then(|()| identity::resolve(sources, tables));
    let tables = tables.map_err(|question| vec![question])?;
    let by_name: BTreeMap<&str, &Table> =
        tables.iter().map(|table| (table.name.as_str(), table)).collect();
    let mut is_there = BTreeSet::new();
    for source in sources {
        let (mut edits, blocks) = (Vec::new(), written(&source.text));
        for block in blocks.iter().filter(|block| block.kind == "loot_table") {
            let Some(table) = by_name.get(block.label.as_str()) else { continue };
            is_there.insert(&table.name);
            let mut change = Change::of(&block.label, &source.name, false);
            match update(&source.text, block, table, &mut change) {
                Ok(of_table) => edits.extend(of_table),
                Err(question) => asked.push(question),
            }
            merged.changes.push(change);
        }
        if !edits.is_empty() {
            let text = edited(&source.text, edits);
            merged.files.push(Source { name: source.name.clone(), text });
        }
    }
    let new: Vec<&Table> = tables.iter().filter(|table| !is_there.contains(&table.name)).collect();
    let mut names: BTreeSet<&str> = sources.iter().map(|source| source.name.as_str()).collect();
    let head = format!("ruleset{SUFFIX}");
    if sources.is_empty() {
        let mut text = String::new();
        source::ruleset(&mut text, &target.ruleset, &target.context);
        merged.files.push(Source { name: head.clone(), text: laid_out(text) });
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
                    let stem =
                        if number == 1 { part(file) } else { format!("{}_{number}", part(file)) };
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
        match whole(table, &mut change) {
            Ok(text) => source.text.push_str(&text),
            Err(question) => asked.push(question),
        }
        merged.changes.push(change);
        open = Some((source, before + table.entries.len()));
    }
    merged.files.extend(open.map(|(source, _)| source));
    for file in &mut merged.files {
        if !names.contains(file.name.as_str()) {
            file.text = laid_out(std::mem::take(&mut file.text));
        }
    }
    if asked.is_empty() { Ok(merged) } else { Err(asked) }
}

/// As `fmt` lays it out. What it cannot, the compiler reports.
fn laid_out(text: String) -> String {
    lang::format(&text).unwrap_or(text)
}

/// A new table.
fn whole(table: &Table, change: &mut Change) -> Result<String, Question> {
    if let Some(over) = table.entries.get(ENTRY_COUNT_MAX) {
        return Err(Question {
            place: over.place.clone(),
            message: format!(
                "`{}` has {} entries, limit {ENTRY_COUNT_MAX}",
                table.name,
                table.entries.len()
            ),
            choice: "give some a table of their own in a column `Table`, and this one a row for it with the \
                     table's name in a column `Rolls on`"
                .to_owned(),
        });
    }
    let (mut entries, mut naming) = (Vec::new(), Naming::default());
    for (entry, weight) in table.entries.iter().zip(table.weights(None)?.0) {
        let label = fresh(entry, &mut naming);
        match entry.part {
            Part::Never => change.never.push(label),
            _ => {
                entries.push(one(entry, weight));
                change.added.push(label);
            }
        }
    }
    let (name, id) = (table.name.clone(), table.id.clone());
    let made = source::Table { name, id, rolls: (1, 1), entries, ..source::Table::default() };
    let (mut text, mut labels) = (String::new(), change.added.iter().cloned());
    source::table(&mut text, &made, |_| labels.next().unwrap_or_default());
    Ok(text)
}

/// A new label: the sheet's own, or after what the entry gives.
fn fresh(entry: &Entry, naming: &mut Naming) -> String {
    let (Gives::Item(name) | Gives::Table(name)) = &entry.gives;
    naming.fresh(entry.label.as_deref().unwrap_or(name))
}

/// A new entry.
fn one(entry: &Entry, weight: u64) -> source::Entry {
    source::Entry {
        gives: match &entry.gives {
            Gives::Item(item) => source::Gives::Item(item.clone()),
            Gives::Table(table) => source::Gives::Table(table.clone()),
        },
        weight: matches!(entry.part, Part::Of(_)).then_some(weight),
        chance: match entry.part {
            Part::Independent(chance) => Some(chance),
            _ => None,
        },
        count: entry.count.unwrap_or((1, 1)),
        when: None,
        fields: Vec::new(),
    }
}

type Edit = (Range<usize>, String);

/// What has to change in a table so that it says what the sheet says.
fn update(
    text: &str,
    block: &Written<'_>,
    table: &Table,
    change: &mut Change,
) -> Result<Vec<Edit>, Question> {
    let entries: Vec<&Written<'_>> =
        block.blocks.iter().filter(|one| one.kind == "entry").collect();
    let mut left: Vec<usize> = (0..entries.len()).collect();
    let mut pairs: Vec<Option<&Written<'_>>> = Vec::new();
    for entry in &table.entries {
        let same = |at: &usize| entries.get(*at).is_some_and(|known| is_same(text, known, entry));
        let found = left.iter().position(same).map(|at| left.remove(at));
        pairs.push(found.and_then(|at| entries.get(at).copied()));
    }
    let said = |at: Range<usize>| -> String {
        text[at].chars().filter(|c| !c.is_whitespace() && *c != '_').collect()
    };
    // Shares stay parts of the sum that the author had in mind.
    let weights =
        pairs.iter().flatten().filter_map(|known| said(known.value("weight")?).parse::<u64>().ok());
    let sum: u64 = weights.fold(0, |sum: u64, weight: u64| sum.saturating_add(weight));
    let (weights, unit) = table.weights((sum > 0).then_some(sum))?;
    let kept: Vec<&Written<'_>> = left.iter().filter_map(|at| entries.get(*at).copied()).collect();
    let weight_of = |known: &Written<'_>| said(known.value("weight")?).parse::<u64>().ok();
    let both: Vec<(u64, u64)> = (pairs.iter().zip(&weights))
        .filter_map(|(known, weight)| Some((weight_of((*known)?)?, *weight)))
        .collect();
    let scale = Scale::of(table, &both, unit, sum);
    let mut naming = Naming::default();
    for known in &entries {
        naming.fresh(&known.label);
    }
    let (mut edits, mut added) = (Vec::new(), String::new());
    for ((entry, known), weight) in table.entries.iter().zip(pairs).zip(weights) {
        let Some(known) = known else {
            let label = fresh(entry, &mut naming);
            match entry.part {
                Part::Never => change.never.push(label),
                _ => {
                    source::entry(&mut added, &one(entry, weight), &label);
                    change.added.push(label);
                }
            }
            continue;
        };
        let before = edits.len();
        match (entry.part, known.value("weight"), known.value("chance")) {
            (Part::Independent(chance), _, Some(at)) => {
                if written_chance(&said(at.clone())) != Some(chance) {
                    edits.push((at, source::chance(chance)));
                }
            }
            (Part::Of(_), Some(at), _) if said(at.clone()) != weight.to_string() => {
                edits.push((at, weight.to_string()));
            }
            (Part::Of(_), Some(_), _) | (Part::Guaranteed, None, None) => {}
            (part, ..) => return Err(otherwise(entry, part, block, known)),
        }
        if let Some(count) = entry.count {
            match known.value("count") {
                Some(at) if said(at.clone()) != range(count).replace(' ', "") => {
                    edits.push((at, range(count)));
                }
                None if count != (1, 1) => {
                    edits.extend(inserted(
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
        edits.extend(inserted(text, block, "  ", &added));
    }
    for known in kept {
        let Some(at) = known.value("weight") else {
            change.kept.push(known.label.clone());
            continue;
        };
        if table.is_share {
            return Err(unnamed(table, block, known, "whose chances are parts of a whole"));
        }
        match scale.grown(&said(at.clone())) {
            Some(None) => change.kept.push(known.label.clone()),
            Some(Some(weight)) => {
                edits.push((at, weight));
                change.changed.push(known.label.clone());
            }
            None => {
                return Err(unnamed(
                    table,
                    block,
                    known,
                    "whose weights have other decimals than the rules",
                ));
            }
        }
    }
    for pity in block.blocks.iter().filter(|one| one.kind == "pity") {
        let Some(at) = pity.value("soft_step") else { continue };
        match scale.grown(&said(at.clone())) {
            Some(None) => {}
            Some(Some(step)) => edits.push((at, step)),
            None => {
                return Err(Question {
                    place: table.place().to_owned(),
                    message: format!(
                        "the weights of `{}` become others than in the rules, and `soft_step` of its pity `{}` \
                         is one of them",
                        block.label, pity.label
                    ),
                    choice: "write whole weights here that fit it, or change both in the rules"
                        .to_owned(),
                });
            }
        }
    }
    Ok(edits)
}

/// How the weights of a table grow or shrink when the sheet's have other decimals.
#[derive(Clone, Copy)]
enum Scale {
    Same,
    /// Numerator and denominator.
    By(u64, u64),
    /// The sheet does not tell.
    Unknown,
}

impl Scale {
    /// `both` has the weights in the rules and those to be; `unit` is what 1 of the sheet is among the latter,
    /// `sum` what all of the rules that the sheet names are together.
    fn of(table: &Table, both: &[(u64, u64)], unit: u64, sum: u64) -> Scale {
        if !both.is_empty() && both.iter().all(|(old, new)| old == new) {
            return Scale::Same;
        }
        if table.is_share {
            return if sum == 0 || unit == sum { Scale::Same } else { Scale::By(unit, sum) };
        }
        // Entries that nobody changed tell it, and whether an earlier import did it already.
        let alike = |by: u64, of: u64| {
            let is_alike = |(old, new): &&(u64, u64)| {
                u128::from(*old) * u128::from(by) == u128::from(*new) * u128::from(of)
            };
            both.iter().filter(is_alike).count()
        };
        let is_whole = unit == 1;
        if is_whole && alike(1, 1) > 0 {
            return Scale::Same;
        }
        // Whole weights may be ten times as large because somebody wants one that is.
        let needed = if is_whole { (both.len() / 2 + 1).max(2) } else { 1 };
        let tens = (1..=9).map(|digits| 10_u64.pow(digits));
        let factors = std::iter::once((1, 1)).chain(tens.flat_map(|ten| [(ten, 1), (1, ten)]));
        let found: Vec<(u64, u64)> = factors.filter(|(by, of)| alike(*by, *of) >= needed).collect();
        match found[..] {
            [(1, 1)] => Scale::Same,
            [(by, of)] => Scale::By(by, of),
            _ if is_whole => Scale::Same,
            _ => Scale::Unknown,
        }
    }

    /// What a number of the rules becomes, `Some(None)` when it stays; `None` where that is not known or not
    /// whole.
    fn grown(self, number: &str) -> Option<Option<String>> {
        match self {
            Scale::Same => Some(None),
            Scale::By(by, of) => {
                let product = number.parse::<u64>().ok()?.checked_mul(by)?;
                (product % of == 0).then(|| Some((product / of).to_string()))
            }
            Scale::Unknown => None,
        }
    }
}

/// The value of a `chance` attribute.
fn written_chance(text: &str) -> Option<Chance> {
    let (part, whole) = split_fraction(text).unwrap_or((text, "1"));
    Some(Ratio::parse(part)?.over(Ratio::parse(whole)?)?.chance()?.0)
}

/// An entry that the sheet does not name, and that cannot stay as it is.
fn unnamed(table: &Table, block: &Written<'_>, known: &Written<'_>, why: &str) -> Question {
    Question {
        place: table.place().to_owned(),
        message: format!("`{}` of `{}` is not in the sheet, {why}", known.label, block.label),
        choice: "write a row for it, as `cairn export table` does, or remove it in the rules"
            .to_owned(),
    }
}

/// Whether an entry of the rules is the one that a row means.
fn is_same(text: &str, known: &Written<'_>, entry: &Entry) -> bool {
    if let Some(label) = entry.label.as_ref().filter(|label| lang::is_name(label)) {
        return *label == known.label;
    }
    let table = known.value("table").and_then(|at| text.get(at));
    match &entry.gives {
        Gives::Table(name) => table == Some(name),
        Gives::Item(item) => {
            let said = known.text(text, "item");
            let is_label =
                known.label == *item || (identity::is_spelling(item) && known.label == word(item));
            table.is_none() && said.as_ref().map_or(is_label, |said| said == item)
        }
    }
}

/// The sheet wants of an entry what no other number gives.
fn otherwise(entry: &Entry, part: Part, block: &Written<'_>, known: &Written<'_>) -> Question {
    let (table, label) = (&block.label, &known.label);
    let (message, choice) = match part {
        Part::Never => {
            ("is 0 here, and the rules give it", "remove the entry there, or write a number")
        }
        Part::Independent(_) => {
            ("drops independently here, but not in the rules", "change one of them")
        }
        _ if known.value("chance").is_some() => (
            "drops independently in the rules, but not here",
            "pass --independent, or write it like `chance 1/128`",
        ),
        Part::Guaranteed => {
            ("is guaranteed here, and has a weight in the rules", "change one of them")
        }
        Part::Of(_) => ("has a number here, and is guaranteed in the rules", "change one of them"),
    };
    Question {
        place: entry.place.clone(),
        message: format!("`{label}` of `{table}` {message}"),
        choice: choice.to_owned(),
    }
}

/// Lines before the brace that closes a block. One that stands on a line of its own opens up.
fn inserted(text: &str, block: &Written<'_>, indent: &str, lines: &str) -> Vec<Edit> {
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

/// The text with all edits made. What was laid out as `fmt` would still is.
fn edited(text: &str, mut edits: Vec<Edit>) -> String {
    edits.sort_by_key(|(at, _)| (at.start, at.end));
    let is_windows = text.contains("\r\n");
    let (mut result, mut done) = (String::with_capacity(text.len() + 256), 0);
    for (at, new) in edits {
        result.push_str(&text[done..at.start]);
        result.push_str(&if is_windows { new.replace('\n', "\r\n") } else { new });
        done = at.end;
    }
    result.push_str(&text[done..]);
    let was_laid_out = lang::format(text).is_ok_and(|laid_out| laid_out == text);
    if was_laid_out { laid_out(result) } else { result }
}
