//! Loot tables: entries, weights, rolls, nesting.

use std::collections::BTreeMap;

use super::blocks::{add_unique, check_name, label, reference};
use super::constant::{self, shorten};
use super::scope::{Entry, MaxDraws, Scope, Table};
use super::shape::{self, Block, Schema};
use super::{loot_odds, pity};
use crate::ir::On;
use crate::lang::check::index::Symbol;
use crate::lang::diagnostics::names::Names;
use crate::lang::limits::*;
use crate::lang::session::{At, Session};
use crate::lang::syntax::tree::NodeKind;
use crate::lang::{Code, Diagnostic, Span, is_id};
use crate::loot::Draws;

pub(crate) const TABLE: Schema = Schema {
    kind: "loot_table",
    labels: 1,
    required: &[],
    optional: &["rolls", "unique", "id", "on", "deprecated"],
    open: false,
    blocks: &["entry", "pity"],
};

pub(crate) const ENTRY: Schema = Schema {
    kind: "entry",
    labels: 1,
    required: &[],
    optional: &["weight", "chance", "item", "table", "count", "when", "guaranteed"],
    open: false,
    blocks: &[],
};

/// Reads all loot tables: their names first, because entries refer to tables declared later.
pub(crate) fn tables(session: &mut Session<'_>, nodes: &[At], scope: &mut Scope) {
    let mut blocks: Vec<Block> = Vec::new();
    let mut unnamed: Vec<Block> = Vec::new();
    for &at in nodes {
        let block = shape::read(session, at, &TABLE);
        let index = scope.tables.len();
        let names = &mut scope.table_names;
        if let Some(name) = label(session, &block, "loot_table", names, index, TABLE_COUNT_MAX) {
            scope.tables.push(Table {
                name,
                entries: Vec::new(),
                draws: Draws::new((1, 1), false),
                pities: Vec::new(),
                id: None,
                on: None,
                max_draws: MaxDraws::default(),
            });
            blocks.push(block);
        } else if index < TABLE_COUNT_MAX {
            unnamed.push(block);
        }
    }
    for block in unnamed {
        // Use an index outside the range of real tables.
        let index = TABLE_COUNT_MAX + scope.unnamed.tables;
        let entries = entries(session, index, &block, scope, &mut Vec::new());
        draws(session, &block, &entries);
        pity::pities(session, index, &block, &entries);
        scope.unnamed.entries.extend(entries.iter().filter_map(|entry| entry.when));
        scope.unnamed.tables += 1;
    }
    // For each table, the nested tables that it references, with spans.
    let mut references: Vec<Vec<(usize, Span)>> = Vec::new();
    let mut ids = BTreeMap::new();
    for (index, block) in blocks.iter().enumerate() {
        let mut edges = Vec::new();
        let entries = entries(session, index, block, scope, &mut edges);
        let draws = draws(session, block, &entries);
        let pities = pity::pities(session, index, block, &entries);
        let id = block.value("id").and_then(|at| table_id(session, at, scope, &mut ids));
        let on = block.value("on").and_then(|at| Some((trigger(session, at, scope)?, at)));
        if let Some(table) = scope.tables.get_mut(index) {
            (table.entries, table.draws, table.pities) = (entries, draws, pities);
            (table.id, table.on) = (id, on);
        }
        references.push(edges);
    }
    check_nesting(session, scope, &references);
}

/// Resolves a table's `on`. Timers are not allowed, because games roll tables directly only on triggers.
fn trigger(session: &mut Session<'_>, at: At, scope: &Scope) -> Option<On> {
    let index = reference(session, at, "trigger", &scope.trigger_names)?;
    u16::try_from(index).ok().map(On::Trigger)
}

/// Reads the game's identifier for a table, such as `id = "mod:chests/ruin"`, which must be unique.
fn table_id(
    session: &mut Session<'_>,
    at: At,
    scope: &Scope,
    ids: &mut BTreeMap<String, Span>,
) -> Option<String> {
    let text = constant::text(session, at, "`id`")?;
    let id = check_id(session, at, text)?;
    let span = session.span(at);
    let taken = ids.get(&id).copied().or_else(|| scope.table_names.span(&id));
    if let Some(first) = taken {
        let message = format!("a second `loot_table` that is called `{}`", shorten(&id));
        session.report(
            Diagnostic::error(Code::DuplicateName, span, message)
                .label(first, "the first one is here")
                .cause("a game asks for a table by its id or by its name")
                .help("give each its own, or remove the `id` that repeats a name"),
        );
        return None;
    }
    ids.insert(id.clone(), span);
    Some(id)
}

/// Returns `text` if it is a valid game identifier, and reports an error otherwise.
fn check_id(session: &mut Session<'_>, at: At, text: String) -> Option<String> {
    if is_id(&text) {
        return Some(text);
    }
    let bare = text.trim();
    session.error(
        Code::BadName,
        at,
        format!("\"{}\" is not a valid game identifier", shorten(&text)),
        format!("it must be 1 to {NAME_BYTES_MAX} printable bytes, without surrounding spaces"),
        match is_id(bare) {
            true => format!("write \"{bare}\""),
            false => "write it as the game does, for example \"mod:ruby\"".to_owned(),
        },
    );
    None
}

fn entries(
    session: &mut Session<'_>,
    table: usize,
    block: &Block,
    scope: &Scope,
    edges: &mut Vec<(usize, Span)>,
) -> Vec<Entry> {
    let mut entries: Vec<Entry> = Vec::new();
    let mut seen = Names::default();
    let blocks: Vec<At> =
        block.blocks.iter().filter(|(kind, _)| *kind == "entry").map(|(_, at)| *at).collect();
    if blocks.is_empty() && !block.incomplete {
        session.report(
            Diagnostic::error(Code::EmptyTable, block.header, "this loot table has no entries")
                .cause("a roll on it would have nothing to give")
                .help("add an entry, for example `entry \"gold_coin\" { weight = 1 }`"),
        );
        return entries;
    }
    if let Some(excess) = blocks.get(ENTRY_COUNT_MAX) {
        session.error(
            Code::TooMany,
            *excess,
            format!("entry {} of this loot table, limit {ENTRY_COUNT_MAX}", ENTRY_COUNT_MAX + 1),
            "eligibility is a 64-bit mask with one bit per entry",
            "move some entries to a table of their own and refer to it with `table = …`",
        );
    }
    let mut sum = 0_u64;
    for at in blocks.into_iter().take(ENTRY_COUNT_MAX) {
        let inner = shape::read(session, at, &ENTRY);
        let mut entry = Entry {
            name: String::new(),
            item: None,
            table: None,
            weight: 1,
            count: (1, 1),
            when: inner.value("when"),
            guaranteed: false,
            chance: None,
            invalid: false,
        };
        if let Some(at) = inner.value("guaranteed") {
            match constant::boolean(session, at, "`guaranteed`") {
                Some(guaranteed) => entry.guaranteed = guaranteed,
                None => entry.invalid = true,
            }
        }
        if let Some(label) = inner.labels.first() {
            let (name, span) = (session.string(*label), session.span(*label));
            entry.invalid |= !check_name(session, span, &name, "entry")
                || !add_unique(session, span, &name, "entry", &mut seen, entries.len());
            session.record_def(*label, Symbol::Entry(table, entries.len()));
            entry.name = name;
        }
        loot_odds::chance(session, &inner, &mut entry);
        match inner.value("weight") {
            _ if entry.chance.is_some() => entry.weight = 0,
            Some(at) if entry.guaranteed => {
                session.error(
                    Code::GuaranteedWeight,
                    at,
                    "a guaranteed entry with a `weight`",
                    "it is given with every request, so it takes no part in the draw",
                    "remove `weight`, or remove `guaranteed`",
                );
                entry.invalid = true;
            }
            None if entry.guaranteed => entry.weight = 0,
            None => {
                // The invalid part of the block may have set `guaranteed`.
                if !inner.incomplete && !entry.invalid {
                    session.report(
                        Diagnostic::error(
                            Code::MissingAttribute,
                            inner.header,
                            "this `entry` has no `weight`",
                        )
                        .cause("an entry is drawn in proportion to its weight")
                        .help("add `weight = 1`, a `chance` of its own, or `guaranteed = true` to give it every time"),
                    );
                }
                entry.invalid = true;
            }
            Some(at) => match weight(session, at, inner.value("when").is_some()) {
                None => entry.invalid = true,
                Some(weight) => {
                    entry.weight = weight;
                    let before = sum;
                    sum += u64::from(weight);
                    if before <= WEIGHT_SUM_MAX && sum > WEIGHT_SUM_MAX {
                        session.error(
                            Code::WeightTooLarge,
                            at,
                            format!("with this entry the weights add up to {sum}, limit {WEIGHT_SUM_MAX}"),
                            "a roll uses one 32-bit random number",
                            "divide all weights of the table by the same number",
                        );
                    }
                }
            },
        }
        read_drop(session, &inner, scope, &mut entry, edges);
        entries.push(entry);
    }
    let has_weighted = entries.iter().any(Entry::is_weighted);
    let always = |entry: &Entry| entry.when.is_none() && entry.is_weighted() == has_weighted;
    let may_give_nothing = !has_weighted && entries.iter().any(|entry| entry.chance.is_some());
    if !may_give_nothing && !entries.iter().any(always) && !block.incomplete {
        let kind = if has_weighted { "weighted entry" } else { "entry" };
        session.report(
            Diagnostic::error(
                Code::NoUnconditionalEntry,
                block.header,
                format!("every {kind} of this loot table has a `when`"),
            )
            .cause("when no condition holds, a roll would have nothing to give")
            .help("add an entry without `when`, for example `entry \"nothing\" { weight = 1 }`"),
        );
    }
    entries
}

fn draws(session: &mut Session<'_>, block: &Block, entries: &[Entry]) -> Draws {
    let rolls = rolls(session, block, entries);
    let is_unique = loot_odds::unique(session, block, entries, rolls.map(|(_, max)| max));
    Draws::new(rolls.unwrap_or((1, 1)), is_unique)
}

/// Reads `rolls = N` or `rolls = [min, max]`.
fn rolls(session: &mut Session<'_>, block: &Block, entries: &[Entry]) -> Option<(u32, u32)> {
    let Some(at) = block.value("rolls") else { return Some((1, 1)) };
    let (low, high) = bounds(session, at, "rolls")?;
    let bounded = |value: i64| u32::try_from(value).ok().filter(|n| *n <= TABLE_ROLLS_MAX);
    let (Some(min), Some(max)) = (bounded(low), bounded(high).filter(|max| *max > 0)) else {
        session.error(
            Code::RollsRange,
            at,
            format!(
                "{low} to {high} rolls, expected 0 to {TABLE_ROLLS_MAX}, with a maximum of at least 1"
            ),
            "`rolls` is the number of entries drawn per requested roll",
            "change the numbers, or ask for more rolls with `count` in the outcome",
        );
        return None;
    };
    if min > max {
        session.error(
            Code::RollsRange,
            at,
            format!("{min} to {max} rolls"),
            "the minimum comes first",
            format!("write `rolls = [{max}, {min}]`"),
        );
        session.fix(at, Some(format!("[{max}, {min}]")));
        return None;
    }
    if !entries.is_empty() && !entries.iter().any(Entry::is_weighted) {
        session.error(
            Code::RollsOfNothing,
            at,
            "`rolls` where no entry has a weight",
            "it counts draws by weight, and repeats neither guaranteed entries nor those with a `chance`",
            "remove `rolls`, or add an entry with a `weight`",
        );
        return None;
    }
    Some((min, max))
}

fn weight(session: &mut Session<'_>, at: At, conditional: bool) -> Option<u32> {
    if constant::is_decimal(session, at) {
        let snippet = shorten(session.text(at));
        let scale_help =
            "multiply all weights of the table by the same number, until each is whole";
        let thousands = snippet.split_once('.').filter(|(whole, decimals)| {
            decimals.len() == 3 && (1..=3).contains(&whole.len()) && !whole.starts_with('0')
        });
        session.error(
            Code::WrongShape,
            at,
            format!("`weight` is `{snippet}`, not a whole number"),
            "a weight is a whole number, relative to the sum of all weights",
            match thousands {
                Some((whole, rest)) => {
                    format!(
                        "write {whole}{rest} if the point separates thousands; else {scale_help}"
                    )
                }
                None => scale_help.to_owned(),
            },
        );
        return None;
    }
    let value = constant::integer(session, at, "`weight`")?;
    if value < 0 {
        session.error(
            Code::ZeroWeight,
            at,
            format!("the weight {value} is outside 1 to {WEIGHT_SUM_MAX}"),
            "a weight is how often an entry is drawn relative to the others",
            "write a whole number from 1; a larger one is drawn more often",
        );
        return None;
    }
    if value == 0 && conditional {
        session.error(
            Code::ZeroWeight,
            at,
            "a weight of 0: the entry would never be given",
            "`when` decides whether it is eligible, and the weight how often it is drawn",
            "write `weight = 1`, or more",
        );
        session.fix(at, Some("1".to_owned()));
        return None;
    }
    if value == 0 {
        session.error(
            Code::ZeroWeight,
            at,
            "a weight of 0: the entry would never be given",
            "weights are relative, and at least 1",
            "write `weight = 1`, or more; remove an entry that should never drop",
        );
        return None;
    }
    let fits = u32::try_from(value).ok().filter(|weight| u64::from(*weight) <= WEIGHT_SUM_MAX);
    if fits.is_none() {
        session.error(
            Code::WeightTooLarge,
            at,
            format!("the weight {value} is outside 1 to {WEIGHT_SUM_MAX}"),
            "a roll uses one 32-bit random number",
            "divide all weights of the table by the same number",
        );
    }
    fits
}

fn read_drop(
    session: &mut Session<'_>,
    block: &Block,
    scope: &Scope,
    entry: &mut Entry,
    edges: &mut Vec<(usize, Span)>,
) {
    if let Some(at) = block.value("count") {
        let limit = if block.value("table").is_some() { ENTRY_ITEMS_MAX } else { ITEM_COUNT_MAX };
        match count(session, at, limit) {
            Some(count) => entry.count = count,
            None => entry.invalid = true,
        }
    }
    match (block.value("item"), block.value("table")) {
        (Some(item), Some(table)) => {
            let (item, table) = (session.span(item), session.span(table));
            session.report(
                Diagnostic::error(
                    Code::ItemAndTable,
                    table,
                    "an entry with both `item` and `table`",
                )
                .label(item, "the item is given here")
                .cause("an entry gives an item or rolls on another table")
                .help("remove one, or make two entries"),
            );
            entry.invalid = true;
        }
        (None, Some(at)) => match reference(session, at, "loot_table", &scope.table_names) {
            Some(table) => {
                edges.push((table, session.span(at)));
                entry.table = Some(table);
            }
            None => entry.invalid = true,
        },
        (Some(at), None) => {
            let item = constant::text(session, at, "`item`");
            entry.item = item.and_then(|item| check_id(session, at, item));
            entry.invalid |= entry.item.is_none();
        }
        (None, None) => entry.item = Some(entry.name.clone()),
    }
}

/// Reads `N` or `[min, max]` as inclusive bounds.
fn bounds(session: &mut Session<'_>, at: At, name: &str) -> Option<(i64, i64)> {
    let list = session.kind(at) == NodeKind::List;
    let bounds = if list { session.children(at) } else { Default::default() };
    let dashed = if list { None } else { constant::informal_range(session, at) };
    let [low, high] = bounds[..] else {
        if !list && dashed.is_none() {
            let both = constant::integer(session, at, &format!("`{name}`"))?;
            return Some((both, both));
        }
        let snippet = shorten(session.text(at));
        session.error(
            Code::WrongShape,
            at,
            format!("`{name}` is `{snippet}`, not a number or a range of two"),
            "it is fixed or lies between two numbers, both included",
            match dashed {
                Some((low, high)) => format!("write `{name} = [{low}, {high}]`"),
                None => format!("write `{name} = 3` or `{name} = [1, 3]`"),
            },
        );
        return None;
    };
    let low = constant::integer(session, low, "the minimum")?;
    Some((low, constant::integer(session, high, "the maximum")?))
}

/// Reads an entry's `count`: `N` or `[min, max]`.
fn count(session: &mut Session<'_>, at: At, limit: u32) -> Option<(u32, u32)> {
    let (low, high) = bounds(session, at, "count")?;
    let bounded = |value: i64| u32::try_from(value).ok().filter(|n| *n <= limit);
    match (bounded(low), bounded(high)) {
        (Some(low), Some(high)) if low <= high => Some((low, high)),
        (Some(low), Some(high)) => {
            session.error(
                Code::EntryCount,
                at,
                format!("a count from {low} to {high} is an empty range"),
                "the minimum comes first",
                format!("swap the two: write `[{high}, {low}]`"),
            );
            session.fix(at, Some(format!("[{high}, {low}]")));
            None
        }
        _ => {
            session.error(
                Code::EntryCount,
                at,
                format!("a count from {low} to {high}, expected 0 to {limit}"),
                "it is the number of items, or of rolls on the other table",
                "change the count; with `count = 0` the entry gives nothing",
            );
            None
        }
    }
}

/// Checks cycles and nesting depth, and computes worst-case draw counts, in one iterative traversal.
fn check_nesting(session: &mut Session<'_>, scope: &mut Scope, references: &[Vec<(usize, Span)>]) {
    #[derive(Clone, Copy, PartialEq)]
    enum State {
        New,
        Open,
        Done,
    }
    let count = scope.tables.len();
    let mut state = vec![State::New; count];
    let mut depth = vec![1_u32; count];
    for root in 0..count {
        if state[root] != State::New {
            continue;
        }
        let mut stack: Vec<(usize, usize)> = vec![(root, 0)];
        state[root] = State::Open;
        while let Some((table, edge)) = stack.pop() {
            let edges = references.get(table).map_or(&[][..], Vec::as_slice);
            if let Some(&(inner, span)) = edges.get(edge) {
                stack.push((table, edge + 1));
                match state[inner] {
                    State::New => {
                        state[inner] = State::Open;
                        stack.push((inner, 0));
                    }
                    State::Open => {
                        let path: Vec<&str> = (stack.iter().map(|(table, _)| *table))
                            .skip_while(|table| *table != inner)
                            .take(8)
                            .filter_map(|table| scope.tables.get(table))
                            .map(|table| table.name.as_str())
                            .collect();
                        let name = &scope.tables[inner].name;
                        let mut diagnostic = Diagnostic::error(
                            Code::TableCycle,
                            span,
                            format!(
                                "loot tables contain each other: {} → {name}",
                                path.join(" → ")
                            ),
                        )
                        .cause("a roll on any of them might never end")
                        .help("give an item here, or a table that does not lead back");
                        let links = stack.iter().skip_while(|(table, _)| *table != inner).take(8);
                        for &(from, next) in links {
                            // The stack holds the edge after the one that was taken.
                            let edges = references.get(from).map_or(&[][..], Vec::as_slice);
                            let taken = edges.get(next.wrapping_sub(1));
                            if let Some(&(to, site)) = taken.filter(|(_, site)| *site != span) {
                                let (from, to) = (&scope.tables[from].name, &scope.tables[to].name);
                                diagnostic =
                                    diagnostic.label(site, format!("{from} rolls on {to} here"));
                            }
                        }
                        session.report(diagnostic);
                    }
                    State::Done => {}
                }
                continue;
            }
            state[table] = State::Done;
            let (mut guaranteed, mut independent, mut weighted) = (0_u64, 0_u64, 0_u64);
            for entry in &scope.tables[table].entries {
                let mut cost = 1_u64;
                if let Some(inner) = entry.table.filter(|inner| state[*inner] == State::Done) {
                    depth[table] = depth[table].max(depth[inner].saturating_add(1));
                    let inner = scope.tables[inner].max_draws.total(entry.count.1.into());
                    cost = cost.saturating_add(inner);
                }
                match entry.guaranteed {
                    true => guaranteed = guaranteed.saturating_add(cost),
                    false if entry.chance.is_some() => {
                        independent = independent.saturating_add(cost)
                    }
                    false => weighted = weighted.max(cost),
                }
            }
            let (_, draws) = scope.tables[table].draws.range();
            let per_roll = weighted.saturating_mul(draws.into()).saturating_add(independent);
            scope.tables[table].max_draws = MaxDraws { per_request: guaranteed, per_roll };
            if depth[table] == TABLE_DEPTH_MAX + 1
                && let Some((_, span)) = edges.first()
            {
                session.report(
                    Diagnostic::error(
                        Code::NestingTooDeep,
                        *span,
                        format!("loot tables are nested deeper than {TABLE_DEPTH_MAX} here"),
                    )
                    .cause("the cost of a roll is bounded")
                    .help("put the items of an inner table into the outer one"),
                );
            }
        }
    }
}
