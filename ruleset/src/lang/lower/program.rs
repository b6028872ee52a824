//! Lowers declarations to the IR: fragments, their rules, and the eligibility masks of their loot tables.

use std::collections::{BTreeMap, BTreeSet};

use crate::ir::{
    Audience, BinaryOp, EntryDef, Expr, FieldDef, FragmentDef, Loot, LootDef, MaskDef, On, OnFault,
    OutcomeDef, PayloadDef, Program, RuleDef, Slot, TableDef, TriggerDef, Type,
};
use crate::lang::check::index::Symbol;
use crate::lang::check::infer::{Checker, RecordMode, SharedState, Ty, Val};
use crate::lang::check::truth::{Constancy, ConstantWhen};
use crate::lang::check::{conditions, unevaluated};
use crate::lang::declare::blocks::{check_name, reference};
use crate::lang::declare::constant::{self, shorten};
use crate::lang::declare::scope::{Entry, MaxDraws, Scope};
use crate::lang::declare::shape::{self, Block, Schema};
use crate::lang::diagnostics::constant_conditions;
use crate::lang::diagnostics::constant_conditions::ConstantCondition;
use crate::lang::limits::*;
use crate::lang::session::{At, Session};
use crate::lang::{Code, Diagnostic};
use crate::loot::Chance;
use crate::rng;

pub(crate) const RULE: Schema = Schema {
    kind: "rule",
    labels: 1,
    required: &["on"],
    optional: &["when", "on_fault"],
    open: false,
    blocks: &["emit", "broadcast"],
};

pub(crate) const EMIT: Schema =
    Schema { kind: "emit", labels: 1, required: &[], optional: &[], open: true, blocks: &[] };
pub(crate) const BROADCAST: Schema = Schema { kind: "broadcast", ..EMIT };

/// Log2 of the count of draw numbers reserved for each loot outcome of a rule.
const LOOT_DRAWS_SHIFT: u32 = 28;

/// The loot tables that a fragment uses, by index, each with its first reference.
type TableUses = BTreeMap<usize, At>;

/// The declarations that make up one fragment.
struct Group {
    on: On,
    /// Index and block of each rule.
    rules: Vec<(usize, Block)>,
    /// Tables that the game rolls directly on this trigger, each with its `on` attribute.
    tables: TableUses,
}

impl Group {
    fn new(on: On) -> Group {
        Group { on, rules: Vec::new(), tables: TableUses::new() }
    }
}

/// Whether an entry's condition was constant, by table and entry.
pub(crate) type EntryConstancy = BTreeMap<(usize, usize), Constancy>;

/// Checks all rules and builds the program. Invalid parts are reported and omitted.
pub(crate) fn lower(session: &mut Session<'_>, scope: &mut Scope) -> Program {
    conditions::check_cycles(session, scope);
    let mut shared = SharedState::default();
    let mut groups: BTreeMap<(u32, u8, u16), Group> = BTreeMap::new();
    for (index, rule) in scope.rules.iter().enumerate() {
        let block = shape::read(session, rule.at, &RULE);
        let on = block.value("on").and_then(|at| resolve_on(session, scope, at));
        // A rule without a valid `on` is still checked for other errors.
        let Some(on) = on else {
            let mut discarded = TableUses::new();
            lower_rule(session, scope, &mut shared, None, &rule.name, &block, &mut discarded);
            continue;
        };
        let group = groups.entry(fragment_key(rule.at, on)).or_insert_with(|| Group::new(on));
        group.rules.push((index, block));
    }
    for (index, table) in scope.tables.iter().enumerate() {
        let Some((on, at)) = table.on else { continue };
        let group = groups.entry(fragment_key(at, on)).or_insert_with(|| Group::new(on));
        group.tables.insert(index, at);
    }
    for &at in &scope.unnamed.rules {
        let block = shape::read(session, at, &RULE);
        let on = block.value("on").and_then(|at| resolve_on(session, scope, at));
        lower_rule(session, scope, &mut shared, on, "", &block, &mut TableUses::new());
    }
    let mut truths = EntryConstancy::new();
    let mut fragments = Vec::new();
    for ((file, ..), group) in groups {
        let fragment = lower_fragment(session, scope, &mut shared, &mut truths, file, group);
        // Tables without a condition need no code.
        if !(fragment.rules.is_empty() && fragment.masks.is_empty()) {
            fragments.push(fragment);
        }
    }
    unevaluated::check_all(session, scope, &mut shared, &mut truths);
    let scope = &*scope;
    conditions::report_constant(session, scope, &mut shared, &truths);
    for table in &scope.tables {
        for entry in &table.entries {
            if let Some(when) = entry.when {
                let text = session.text(when);
                session.outline.record_entry(&table.name, &entry.name, text);
            }
        }
    }
    fragments.sort_by(|a, b| a.name.cmp(&b.name));
    Program {
        ruleset: scope.ruleset.clone(),
        dialect: DIALECT as u32,
        context: scope.context.clone(),
        symbols: shared.symbols,
        enums: scope.enums.clone(),
        params: [&scope.params[..], &scope.targeting.params].concat(),
        triggers: scope
            .triggers
            .iter()
            .map(|trigger| {
                let fields = trigger.fields.iter().map(|(name, slot)| FieldDef {
                    name: name.clone(),
                    slot: slot.unwrap_or(Slot { ty: Type::Int, min: 0, max: 0 }),
                });
                TriggerDef { name: trigger.name.clone(), fields: fields.collect() }
            })
            .collect(),
        counters: scope.counters.clone(),
        timers: scope.timers.clone(),
        tables: scope
            .tables
            .iter()
            .map(|table| TableDef {
                name: table.name.clone(),
                entries: table.entries.iter().map(lower_entry).collect(),
                rolls: table.draws.pack(),
                pities: table.pities.clone(),
                id: table.id.clone(),
            })
            .collect(),
        fragments,
    }
}

/// There is one fragment per file and trigger or timer.
fn fragment_key(at: At, on: On) -> (u32, u8, u16) {
    match on {
        On::Trigger(trigger) => (at.file, 0, trigger),
        On::Timer(timer) => (at.file, 1, timer),
    }
}

fn lower_entry(entry: &Entry) -> EntryDef {
    let loot = match (entry.table, &entry.item) {
        (Some(table), _) => Loot::Table(u16::try_from(table).unwrap_or(0)),
        (None, Some(item)) => Loot::Item(item.clone()),
        (None, None) => Loot::Item(entry.name.clone()),
    };
    EntryDef {
        name: entry.name.clone(),
        loot,
        weight: entry.chance.map_or(entry.weight, Chance::pack),
        count: entry.count,
        conditional: entry.when.is_some(),
        guaranteed: !entry.is_weighted(),
    }
}

pub(crate) fn resolve_on(session: &mut Session<'_>, scope: &Scope, at: At) -> Option<On> {
    if let Some(name) = session.text(at).strip_prefix("timer.") {
        if let Some(index) = scope.timer_names.find(name) {
            session.record_use(at, Symbol::Timer(index));
            return u16::try_from(index).ok().map(On::Timer);
        }
        if session.may_have_failed("timer", name) {
            return None;
        }
        let suggestion = session.similar(name, scope.timer_names.iter());
        session.error(
            Code::UnknownName,
            at,
            format!("there is no `timer` called `{}`", shorten(name)),
            "no file of the rule set declares it",
            match &suggestion {
                Some(suggestion) => format!("did you mean `timer.{suggestion}`?"),
                None => format!("declare `timer \"{}\"`, or correct the name", shorten(name)),
            },
        );
        session.fix(at, suggestion.map(|suggestion| format!("timer.{suggestion}")));
        return None;
    }
    let text = session.text(at).trim_matches('"');
    // `night.timer` and `timers.night` are common errors.
    let part = text.split('.').find(|part| scope.timer_names.find(part).is_some());
    let name = part.filter(|_| text.contains('.')).unwrap_or(text);
    if scope.trigger_names.find(name).is_none() && scope.timer_names.find(name).is_some() {
        session.error(
            Code::MissingPrefix,
            at,
            format!("`{name}` is a timer"),
            "a bare name after `on` is a trigger",
            format!("write `on = timer.{name}`"),
        );
        session.fix(at, Some(format!("timer.{name}")));
        return None;
    }
    let index = reference(session, at, "trigger", &scope.trigger_names)?;
    u16::try_from(index).ok().map(On::Trigger)
}

fn lower_fragment(
    session: &mut Session<'_>,
    scope: &Scope,
    shared: &mut SharedState,
    truths: &mut EntryConstancy,
    file: u32,
    Group { on, rules, tables }: Group,
) -> FragmentDef {
    let path = session.files.get(file as usize).map_or("", |file| file.name);
    let stem = path.strip_suffix(crate::lang::SUFFIX).unwrap_or(path);
    let name = match on {
        On::Trigger(index) => {
            let name = scope.triggers.get(usize::from(index)).map_or("", |def| &def.name);
            format!("{stem}/{name}")
        }
        On::Timer(index) => {
            let name = scope.timers.get(usize::from(index)).map_or("", |def| &def.name);
            format!("{stem}/timer.{name}")
        }
    };
    let first = rules.first().map(|(_, block)| block.header);
    let first = first.or_else(|| tables.values().next().map(|at| session.span(*at)));
    let mut report = |code, message: String, help: &str| {
        if let Some(span) = first {
            session.report(
                Diagnostic::error(code, span, message)
                    .cause("the rules of one file for one trigger or timer are one fragment")
                    .help(help),
            );
        }
    };
    if name.len() > NAME_BYTES_MAX {
        report(
            Code::NameTooLong,
            format!("the fragment's name {name} is {} bytes, limit {NAME_BYTES_MAX}", name.len()),
            "shorten the path of the file or the name of the trigger",
        );
    }
    if rules.len() > FRAGMENT_RULE_COUNT_MAX {
        report(
            Code::TooMany,
            format!(
                "the fragment {name} has {} rules, limit {FRAGMENT_RULE_COUNT_MAX}",
                rules.len()
            ),
            "move some of the rules to another file",
        );
    }
    let mut used = tables;
    let mut lowered = Vec::new();
    let mut nodes = 0_u32;
    for (index, block) in &rules {
        let name = scope.rules.get(*index).map_or("", |rule| &rule.name);
        let (rule, size) = lower_rule(session, scope, shared, Some(on), name, block, &mut used);
        nodes = nodes.saturating_add(size);
        lowered.push(rule);
    }
    let masks = lower_masks(session, scope, shared, truths, on, used, &mut nodes);
    if nodes > FRAGMENT_NODE_COUNT_MAX
        && let Some(span) = first
    {
        session.report(
            Diagnostic::error(
                Code::TooCostly,
                span,
                format!(
                    "the fragment {name} takes {nodes} operations, limit {FRAGMENT_NODE_COUNT_MAX}"
                ),
            )
            .cause("a fragment evaluates all its rules at once, and compiles to at most 64 KiB")
            .help("move some of the rules to another file"),
        );
    }
    FragmentDef { name, on, rules: lowered, masks }
}

/// Lowers the eligibility conditions of all tables reachable from `used`.
fn lower_masks(
    session: &mut Session<'_>,
    scope: &Scope,
    shared: &mut SharedState,
    truths: &mut EntryConstancy,
    on: On,
    used: TableUses,
    nodes: &mut u32,
) -> Vec<MaskDef> {
    let mut all = TableUses::new();
    let mut stack: Vec<(usize, At)> = used.into_iter().collect();
    while let Some((index, at)) = stack.pop() {
        if all.insert(index, at).is_some() {
            continue;
        }
        let entries = scope.tables.get(index).map_or(&[][..], |table| &table.entries);
        stack.extend(entries.iter().filter_map(|entry| entry.table).map(|inner| (inner, at)));
    }
    let mut masks = Vec::new();
    for (index, at) in all {
        let Some(table) = scope.tables.get(index) else { continue };
        if table.entries.iter().all(|entry| entry.when.is_none()) {
            continue;
        }
        let mut entries = Vec::new();
        for (number, entry) in table.entries.iter().enumerate() {
            let Some(when) = entry.when else {
                entries.push(Expr::Const(1));
                continue;
            };
            let salt = rng::name_hash(&table.name);
            let mut checker = Checker::new(session, scope, shared, Some(on), None, salt);
            checker.uses.push(at);
            let value = checker.check_when(when);
            let truth = checker.entry_constancy(&value);
            truth.merge_into((index, number), truths);
            *nodes = nodes.saturating_add(value.size);
            entries.push(value.ir);
        }
        let Ok(table) = u16::try_from(index) else { continue };
        masks.push(MaskDef { table, entries });
    }
    masks
}

fn lower_rule(
    session: &mut Session<'_>,
    scope: &Scope,
    shared: &mut SharedState,
    on: Option<On>,
    name: &str,
    block: &Block,
    used: &mut TableUses,
) -> (RuleDef, u32) {
    let hash = rng::name_hash(name);
    let mut checker = Checker::new(session, scope, shared, on, Some(hash), hash);
    if on.is_none() {
        // An invalid rule does not count as a use of its conditions.
        checker.record_mode = RecordMode::Nothing;
    }
    let (when, mut size) = match block.value("when") {
        None => (Expr::Const(1), 1),
        Some(at) => {
            if !name.is_empty() {
                let text = checker.session.text(at);
                checker.session.outline.record_rule(name, text);
            }
            let value = checker.check_when(at);
            if value.ty != Ty::Error {
                record_constant_when(&mut checker, &value);
            }
            (value.ir, value.size)
        }
    };
    let on_fault = match block.value("on_fault") {
        None => OnFault::Skip,
        Some(at) => match constant::text(checker.session, at, "`on_fault`").as_deref() {
            Some("fail") => OnFault::Fail,
            Some("skip") | None => OnFault::Skip,
            Some(other) => {
                let other = shorten(other);
                checker.error(
                    Code::UnknownValue,
                    at,
                    format!("`on_fault` is \"{other}\""),
                    "a rule that cannot be evaluated is left out, or fails the whole evaluation",
                    "write \"skip\" or \"fail\"",
                );
                OnFault::Skip
            }
        },
    };
    if block.blocks.is_empty() && !block.incomplete {
        checker.session.report(
            Diagnostic::error(Code::NoOutcome, block.header, "this rule does nothing")
                .cause("a rule has at least one `emit` or `broadcast`")
                .help("add `emit \"name\" {` with what happens, or remove the rule"),
        );
    }
    if let Some((_, excess)) = block.blocks.get(OUTCOME_COUNT_MAX) {
        checker.error(
            Code::TooMany,
            *excess,
            format!("outcome {} of this rule, limit {OUTCOME_COUNT_MAX}", OUTCOME_COUNT_MAX + 1),
            "each evaluation reserves space for every outcome",
            "make a second rule with the same condition",
        );
    }
    let mut outcomes = Vec::new();
    for (number, (kind, at)) in block.blocks.iter().take(OUTCOME_COUNT_MAX).enumerate() {
        let position = (name, number);
        outcomes.push(lower_outcome(&mut checker, position, kind, *at, used, &mut size));
    }
    // Loot draws are numbered after the expressions' draws, whose count is only known now.
    let draws = checker.draw_count();
    let rolls = outcomes.iter_mut().filter_map(|outcome: &mut OutcomeDef| outcome.loot.as_mut());
    for (number, loot) in rolls.enumerate() {
        loot.draw_base = draws + ((number as u32) << LOOT_DRAWS_SHIFT);
    }
    (RuleDef { name: name.to_owned(), hash, when, outcomes, on_fault }, size)
}

pub(crate) const CONTRADICTION_HELP: &str = "reverse a comparison, or change a value; if either part is enough, join them with `||` in parentheses";

/// Records a constant `when`. It is reported later, unless a referenced condition turns out to be the cause.
fn record_constant_when(checker: &mut Checker<'_, '_>, value: &Val) {
    let span = checker.session.span(value.at);
    let mut part = None;
    let (always, detail, cause, help) = match value.range.single() {
        Some(single) => {
            let always = single == 1;
            let (decisive, range) = checker.deciding_clause(value.at, always);
            part = Some(decisive).filter(|part| *part != value.at);
            let cause = match always {
                true => "it is true for every input that hosts may supply",
                false => "it is false for every input that hosts may supply",
            };
            let help = match (always, part) {
                (true, None) => "remove `when`: a rule without it always fires",
                (true, _) => "compare with a value that makes a difference, or remove `when`",
                (false, None) => "compare with a value in the input's range, or remove the rule",
                (false, _) => "compare with a value in the input's range, or remove this clause",
            };
            let detail = range.map_or(String::new(), |range| format!(": {range}"));
            (always, detail, cause, help)
        }
        None if checker.reads_data => return,
        None => {
            let constant = constant_conditions::find(checker.scope, checker.on, &value.ir);
            let Some(constant @ ConstantCondition { always, input, .. }) = constant else { return };
            let input = input.map(|input| input.name(checker.scope, checker.on));
            let contradicted = constant.conflicting_input(checker.scope, checker.on);
            let (has_negation, contradictory) = (input.is_none(), contradicted.is_some());
            let (detail, cause) = match (input, contradicted) {
                (_, Some(input)) => (
                    format!(": its parts contradict each other about {input}"),
                    "no value of that input satisfies all parts joined by `&&`",
                ),
                (None, _) => (String::new(), "one of its parts is the negation of another"),
                (Some(input), None) => {
                    (format!(", whatever {input} is"), "no value of that input makes a difference")
                }
            };
            let is_or = matches!(value.ir, Expr::Binary(BinaryOp::Or, ..));
            let help = match always {
                true if has_negation => "change one of the parts, or remove `when`",
                true if is_or => {
                    "if both parts are required, join them with `&&`; else remove `when`"
                }
                true => "compare with a value that it can have, or remove `when`",
                false if has_negation => "change one of the parts, or remove the rule",
                false if contradictory => CONTRADICTION_HELP,
                false => "compare with a value that it can have, or remove the rule",
            };
            (always, detail, cause, help)
        }
    };
    let (code, adverb) =
        if always { (Code::AlwaysTrue, "always") } else { (Code::NeverTrue, "never") };
    let diagnostic = match part {
        None => Diagnostic::error(code, span, format!("this `when` is {adverb} true{detail}")),
        Some(part) => {
            let snippet = shorten(checker.session.text(part));
            let message = format!(
                "this `when` is {adverb} true, because `{snippet}` is {adverb} true{detail}"
            );
            let part = checker.session.span(part);
            Diagnostic::error(code, part, message)
                .label(span, format!("all of it is {adverb} true"))
        }
    };
    let diagnostic = diagnostic.cause(cause).help(help);
    let constant_deps = std::mem::take(&mut checker.constant_deps);
    checker.shared.constants.push(ConstantWhen { diagnostic, constant_deps });
}

/// Lowers an outcome. `position` is the rule's name and the outcome's index in the rule.
fn lower_outcome(
    checker: &mut Checker<'_, '_>,
    position: (&str, usize),
    kind: &str,
    at: At,
    used: &mut TableUses,
    size: &mut u32,
) -> OutcomeDef {
    let audience = if kind == "emit" { Audience::Caller } else { Audience::Cluster };
    let schema = if kind == "emit" { &EMIT } else { &BROADCAST };
    let block = shape::read(checker.session, at, schema);
    if audience == Audience::Caller && matches!(checker.on, Some(On::Timer(_))) {
        checker.session.report(
            Diagnostic::error(Code::EmitFromTimer, block.header, "`emit` when a timer fires")
                .cause("`emit` returns an outcome to the caller, and a timer has no caller")
                .help("write `broadcast`"),
        );
    }
    let mut name = String::new();
    if let Some(label) = block.labels.first() {
        name = checker.session.string(*label);
        let span = checker.session.span(*label);
        check_name(checker.session, span, &name, kind);
    }
    let loot = block.value("table").and_then(|at| {
        let table = reference(checker.session, at, "loot_table", &checker.scope.table_names)?;
        used.entry(table).or_insert(at);
        let count = lower_count(checker, at, block.value("count"), table);
        record_source(checker, position, "count", block.value("count"), &count.0);
        *size = size.saturating_add(count.1);
        Some(LootDef { table: u16::try_from(table).ok()?, count: count.0, draw_base: 0 })
    });
    let has_table = block.value("table").is_some();
    let mut payload = Vec::new();
    for (number, (name_at, at)) in block.attributes.iter().enumerate() {
        let key = checker.session.text(*name_at);
        if has_table && matches!(key, "table" | "count") {
            continue;
        }
        if payload.len() == PAYLOAD_COUNT_MAX {
            checker.error(
                Code::TooMany,
                *name_at,
                format!("value {} of this outcome, limit {PAYLOAD_COUNT_MAX}", number + 1),
                "each evaluation reserves space for every value",
                "send fewer values",
            );
            break;
        }
        let span = checker.session.span(*name_at);
        check_name(checker.session, span, key, "payload");
        let value = checker.infer(*at, Some(Type::Symbol));
        *size = size.saturating_add(value.size);
        record_source(checker, position, key, Some(*at), &value.ir);
        if let Ty::Known(ty) = value.ty {
            payload.push(PayloadDef { name: key.to_owned(), ty, value: value.ir });
        }
    }
    OutcomeDef { name, audience, loot, payload }
}

/// Records the source text of a non-constant value in the outline.
fn record_source(
    checker: &mut Checker<'_, '_>,
    (rule, outcome): (&str, usize),
    name: &str,
    at: Option<At>,
    value: &Expr,
) {
    if let (Some(at), false) = (at, rule.is_empty() || matches!(value, Expr::Const(_))) {
        let text = checker.session.text(at);
        checker.session.outline.record_value(rule, outcome, name, text);
    }
}

/// Lowers the roll count for the table at `table_at`. Returns the expression and its size.
fn lower_count(
    checker: &mut Checker<'_, '_>,
    table_at: At,
    at: Option<At>,
    table: usize,
) -> (Expr, u32) {
    let worst =
        checker.scope.tables.get(table).map_or_else(MaxDraws::default, |table| table.max_draws);
    let Some(at) = at else {
        check_draw_limit(checker, table_at, worst.total(1));
        return (Expr::Const(1), 1);
    };
    let value = checker.infer(at, None);
    match value.ty {
        Ty::Error => {}
        Ty::Known(Type::Int) if value.range.within(0, LOOT_COUNT_MAX) => {
            check_draw_limit(
                checker,
                at,
                worst.total(u64::try_from(value.range.max).unwrap_or(u64::MAX)),
            );
        }
        Ty::Known(Type::Int) => {
            let bounds = ("0", "1000");
            checker.report_out_of_range(Code::CountRange, &value, "0 to 1000", bounds, |value| {
                !(0..=i128::from(LOOT_COUNT_MAX)).contains(&value)
            });
        }
        _ => {
            let found = checker.type_text(&value);
            checker.error(
                Code::TypeMismatch,
                at,
                format!("`count` is {found}"),
                "it is the number of times that the table is rolled",
                match value.ty {
                    Ty::Known(Type::Decimal) => {
                        "decimals never become whole numbers: use only whole numbers, as in `a * 3 / 2`"
                    }
                    _ => "write a whole number",
                },
            );
        }
    }
    (value.ir, value.size)
}

/// Reports an outcome whose worst-case draw count exceeds the hosts' limit.
fn check_draw_limit(checker: &mut Checker<'_, '_>, at: At, worst: u64) {
    if worst > OUTCOME_DRAWS_MAX {
        checker.error(
            Code::TooManyRolls,
            at,
            format!("up to {worst} rolls, nested tables included, limit {OUTCOME_DRAWS_MAX}"),
            "the worst-case cost of an outcome is limited",
            "lower this count, or the counts of the entries that roll on other tables",
        );
    }
}

/// Entries, by table and index, whose conditions no fragment has checked.
pub(crate) fn unchecked_entries(
    scope: &Scope,
    truths: &EntryConstancy,
) -> BTreeSet<(usize, usize)> {
    let tables = scope.tables.iter().enumerate();
    tables
        .flat_map(|(index, table)| {
            let entries = table.entries.iter().enumerate();
            entries.filter(|(_, entry)| entry.when.is_some()).map(move |(at, _)| (index, at))
        })
        .filter(|key| !truths.contains_key(key))
        .collect()
}
