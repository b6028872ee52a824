//! Collects declarations from blocks. Names are registered first, so declaration order never matters.

use super::constant::{self, shorten};
use super::content::Access;
use super::scope::{Condition, Rule, Scope};
use super::shape::{self, Block, Schema};
use super::{audiences, content, loot, params, ruleset_block, timers, triggers};
use crate::ir::{CounterDef, EnumDef};
use crate::lang::check::index::Symbol;
use crate::lang::diagnostics::names::{self, NameConflict, Names};
use crate::lang::diagnostics::uses;
use crate::lang::limits::*;
use crate::lang::session::{At, Session};
use crate::lang::syntax::lex_errors;
use crate::lang::syntax::tree::{NodeKind, Tree};
use crate::lang::{Code, Diagnostic, Span, imports};

pub(crate) const fn schema(
    kind: &'static str,
    required: &'static [&'static str],
    optional: &'static [&'static str],
    blocks: &'static [&'static str],
) -> Schema {
    Schema { kind, labels: 1, required, optional, open: false, blocks }
}

pub(crate) const ENUM: Schema = schema("enum", &["values"], &["deprecated"], &[]);
pub(crate) const COUNTER: Schema =
    schema("counter", &["on", "per", "window"], &["deprecated"], &[]);
pub(crate) const CONDITION: Schema = schema("condition", &["when"], &["deprecated"], &[]);

/// Reads every declaration of every file.
pub(crate) fn declare(session: &mut Session<'_>, access: Access<'_>) -> Scope {
    let mut scope = Scope::default();
    let mut by_kind: Vec<Vec<At>> = vec![Vec::new(); crate::lang::syntax::parser::TOP_BLOCKS.len()];
    for file in 0..session.files.len() as u32 {
        for at in session.children(At { file, node: Tree::ROOT }) {
            ruleset_block::classify(session, at, &mut by_kind);
        }
    }
    let [
        rulesets,
        enums,
        triggers,
        params,
        counters,
        conditions,
        timers,
        tables,
        rules,
        _,
        imports,
        data_tables,
        files,
        audiences,
        experiments,
    ] = &by_kind[..]
    else {
        return scope;
    };
    for &at in imports {
        imports::read(session, at);
    }
    ruleset_block::ruleset(session, rulesets, &mut scope);
    for &at in enums {
        enumeration(session, at, &mut scope);
    }
    triggers::triggers(session, triggers, &mut scope);
    timers::timers(session, timers, &mut scope);
    for &at in audiences {
        audiences::audience(session, at, &mut scope);
    }
    for &at in experiments {
        audiences::experiment(session, at, &mut scope);
    }
    params::params(session, params, &mut scope);
    audiences::synthesize(session, &mut scope);
    for &at in counters {
        counter(session, at, &mut scope);
    }
    for &at in conditions {
        let block = shape::read(session, at, &CONDITION);
        let index = scope.conditions.len();
        let when = block.value("when").filter(|_| !session.in_error_region(at));
        if let Some(name) = label(
            session,
            &block,
            "condition",
            &mut scope.condition_names,
            index,
            CONDITION_COUNT_MAX,
        ) {
            scope.conditions.push(Condition { name, when, cyclic: false });
        } else if index < CONDITION_COUNT_MAX {
            scope.unnamed.conditions.extend(when);
        }
    }
    loot::tables(session, tables, &mut scope);
    content::declare(session, &mut scope, (data_tables, files), access);
    for &at in rules {
        // The rule's body is read when its fragment is lowered.
        let name = session.child(at, 1).filter(|label| session.kind(*label) == NodeKind::Text);
        let header = session.span(at);
        let labels = name.into_iter().collect();
        let block = Block::bare(header, labels);
        let index = scope.rules.len();
        if let Some(name) =
            label(session, &block, "rule", &mut scope.rule_names, index, RULE_COUNT_MAX)
        {
            scope.rules.push(Rule { name, at });
        } else if index < RULE_COUNT_MAX {
            scope.unnamed.rules.push(at);
        }
    }
    scope
}

/// Declares the block's label in `names`. Reports an error and returns `None` if it is unusable.
pub(crate) fn label(
    session: &mut Session<'_>,
    block: &Block,
    kind: &str,
    names: &mut Names,
    index: usize,
    count_max: usize,
) -> Option<String> {
    let Some(&at) = block.labels.first() else {
        if kind == "rule" {
            session.report(
                Diagnostic::error(Code::Labels, block.header, "`rule` has 0 labels, expected 1")
                    .cause("the label names the declaration")
                    .help("write `rule \"name\" {`"),
            );
        }
        session.mark_unnamed(kind);
        return None;
    };
    let name = session.string(at);
    if index >= count_max {
        session.mark_failed(&name);
        session.error(
            Code::TooMany,
            at,
            format!("one `{kind}` more than the limit of {count_max}"),
            "a rule set's memory use on each host is limited",
            "split the rule set, or remove some",
        );
        return None;
    }
    let span = session.span(at);
    if !check_name(session, span, &name, kind) {
        // Nothing refers to a rule.
        if kind != "rule" {
            session.mark_failed(&name);
            session.mark_failed(&name.to_ascii_lowercase());
            session.mark_failed(&names::snake_case(&name));
        }
        return None;
    }
    add_unique(session, span, &name, kind, names, index).then(|| {
        session.record_def(at, Symbol::block(kind, index));
        name
    })
}

/// Checks that `name` is well-formed, and reports an error otherwise.
pub(crate) fn check_name(session: &mut Session<'_>, span: Span, name: &str, kind: &str) -> bool {
    if name.len() > NAME_BYTES_MAX {
        session.report(
            Diagnostic::error(
                Code::NameTooLong,
                span,
                format!("a name of {} bytes, limit {NAME_BYTES_MAX}", name.len()),
            )
            .cause("names are included in every bundle and response")
            .help("shorten it"),
        );
        return false;
    }
    let dotted = matches!(kind, "emit" | "broadcast");
    if names::is_name(name) || (dotted && names::is_dotted(name)) {
        return true;
    }
    if !name.is_ascii() && !name.contains(char::is_whitespace) {
        session.report(lex_errors::non_ascii(span, name, "\""));
        return false;
    }
    let suggestion = match dotted {
        true => name.split('.').map(names::snake_case).collect::<Vec<_>>().join("."),
        false => names::snake_case(name),
    };
    let fits = names::is_name(&suggestion) || (dotted && names::is_dotted(&suggestion));
    session.report(
        Diagnostic::error(
            Code::BadName,
            span,
            format!("\"{}\" is not a valid name for `{kind}`", shorten(name)),
        )
        .cause(if dotted {
            "names are a to z, 0 to 9 and `_`, begin with a letter, and may be joined by dots"
        } else {
            "names are a to z, 0 to 9 and `_`, and begin with a letter"
        })
        .help(match fits && suggestion.len() <= NAME_BYTES_MAX {
            // Attribute names are not quoted.
            true if matches!(kind, "field" | "payload" | "arm") => format!("write `{suggestion}`"),
            true => format!("write \"{suggestion}\""),
            false => "write for example \"crypt_drop\"".to_owned(),
        }),
    );
    false
}

/// Adds `name` to `names`, and reports duplicates and confusable names. Returns false for a duplicate.
pub(crate) fn add_unique(
    session: &mut Session<'_>,
    span: Span,
    name: &str,
    kind: &str,
    names: &mut Names,
    index: usize,
) -> bool {
    match names.add(name, index, span) {
        Ok(()) => true,
        Err(NameConflict::Duplicate(first)) => {
            session.report(
                Diagnostic::error(
                    Code::DuplicateName,
                    span,
                    format!("a second `{kind}` with the name `{name}`"),
                )
                .label(first, "the first one is here")
                .cause(match kind {
                    "entry" => {
                        "the entries of a table have different names; two may give one `item`"
                    }
                    "value" => "the values of an enum are different",
                    "arm" => "the arms of an experiment have different names",
                    "column" => "the columns of a table have different names",
                    "field" => "the fields of a trigger have different names",
                    _ => "all files of a rule set share one set of names",
                })
                .help("rename or remove one of them"),
            );
            false
        }
        Err(NameConflict::Confusable(other, first)) => {
            session.report(
                Diagnostic::error(
                    Code::ConfusableName,
                    span,
                    format!("`{name}` looks like `{other}`"),
                )
                .label(first, "the other name is here")
                .cause("names that differ only in `_`, or in l, 1, i or 0, o, are easily confused")
                .help("rename one of them to make them distinct"),
            );
            true
        }
    }
}

fn enumeration(session: &mut Session<'_>, at: At, scope: &mut Scope) {
    let block = shape::read(session, at, &ENUM);
    let index = scope.enums.len();
    let name = label(session, &block, "enum", &mut scope.enum_names, index, ENUM_COUNT_MAX);
    let mut values = Vec::new();
    let mut seen = Names::default();
    let mut all_valid = true;
    if let Some(list) = block.value("values") {
        let elements = session.children(list);
        if session.kind(list) != NodeKind::List || elements.is_empty() {
            session.error(
                Code::WrongShape,
                list,
                "`values` is not a list of names",
                "an enum has at least one value",
                "write `values = [\"meadow\", \"forest\"]`",
            );
        } else if elements.len() > ENUM_VALUE_COUNT_MAX {
            session.error(
                Code::TooMany,
                list,
                format!("{} values, limit {ENUM_VALUE_COUNT_MAX}", elements.len()),
                "a rule set's memory use on each host is limited",
                "split the enum",
            );
        } else {
            let bare = |element: &&At| session.kind(**element) == NodeKind::Path;
            if let Some(first) = elements.iter().find(bare).copied() {
                // Report only the first unquoted value.
                let snippet = shorten(session.text(first));
                let others = elements.iter().filter(bare).count() > 1;
                let help = match (names::is_name(&snippet), others) {
                    (true, false) => format!("write \"{snippet}\""),
                    (true, true) => format!("write \"{snippet}\", and quotes around the others"),
                    (false, _) => "write `values = [\"meadow\", \"forest\"]`".to_owned(),
                };
                session.error(
                    Code::WrongShape,
                    first,
                    format!("the value `{snippet}` has no quotes"),
                    "the values of an enum are strings",
                    help,
                );
            }
            for element in elements {
                if session.kind(element) == NodeKind::Path {
                    values.push(session.text(element).to_owned());
                    continue;
                }
                let value = constant::text(session, element, "a value");
                let span = session.span(element);
                let value = value.filter(|value| check_name(session, span, value, "value"));
                all_valid &= value.is_some();
                let Some(value) = value else { continue };
                if add_unique(session, span, &value, "value", &mut seen, values.len()) {
                    session.record_def(element, Symbol::Value(index, values.len()));
                    values.push(value);
                }
            }
        }
    }
    if !all_valid || session.in_error_region(at) {
        // An empty enum suppresses follow-on errors about its values.
        values.clear();
    }
    if let Some(name) = name {
        scope.enums.push(EnumDef { name, values });
    }
}

fn counter(session: &mut Session<'_>, at: At, scope: &mut Scope) {
    let block = shape::read(session, at, &COUNTER);
    let index = scope.counters.len();
    let name =
        label(session, &block, "counter", &mut scope.counter_names, index, COUNTER_COUNT_MAX);
    let trigger =
        block.value("on").and_then(|at| reference(session, at, "trigger", &scope.trigger_names));
    if let Some(at) = block.value("per")
        && session.text(at) != "player"
    {
        let snippet = shorten(session.text(at));
        session.error(
            Code::UnknownName,
            at,
            format!("counters cannot be kept per `{snippet}`"),
            "a counter is kept per player",
            "write `per = player`",
        );
    }
    let window = block.value("window").and_then(|at| {
        let window = constant::duration(session, at, "`window`")?;
        timers::check_range(
            session,
            at,
            Code::WindowRange,
            "the window",
            window,
            1_000,
            WINDOW_MS_MAX,
        )
    });
    if let Some(name) = name {
        let trigger = trigger.and_then(|index| u16::try_from(index).ok()).unwrap_or(0);
        let window_ms = window.unwrap_or(1_000).unsigned_abs();
        scope.counters.push(CounterDef { name, trigger, window_ms, max: COUNTER_MAX });
    }
}

/// Resolves a bare name to the index of a `kind` declaration.
pub(crate) fn reference(
    session: &mut Session<'_>,
    at: At,
    kind: &str,
    names: &Names,
) -> Option<usize> {
    if session.kind(at) != NodeKind::Path {
        let snippet = shorten(session.text(at));
        let unquoted = snippet.trim_matches('"');
        let bare = unquoted.strip_prefix(kind).and_then(|rest| rest.strip_prefix('.'));
        let unquoted = bare.unwrap_or(unquoted);
        let help = if names::is_name(unquoted) {
            format!("write {unquoted} without quotes")
        } else {
            format!("write the name of a `{kind}`")
        };
        session.error(
            Code::WrongShape,
            at,
            format!("`{snippet}` does not name a `{kind}`"),
            "references are bare names; strings are values",
            help,
        );
        return None;
    }
    let name = session.text(at);
    if let Some(index) = names.find(name) {
        session.record_use(at, Symbol::block(kind, index));
        return Some(index);
    }
    if session.may_have_failed(kind, name) || session.is_malformed(at) {
        return None;
    }
    // A needless prefix, as in `trigger.kill` or `loot_table.chest`, is a common error.
    let bare = name.strip_prefix(kind).and_then(|rest| rest.strip_prefix('.'));
    let suggestion = match bare.filter(|bare| names.find(bare).is_some()) {
        Some(bare) => Some(bare.to_owned()),
        None => session.similar(name, names.iter()),
    };
    if suggestion.is_none()
        && session.may_search()
        && let Some((other, block)) = uses::find_declaration(session, name, at)
    {
        let on = uses::attribute(session, block, "on").map(|on| session.text(on));
        session.error(
            Code::UnknownName,
            at,
            format!("`{name}` is declared as `{other}`, not as `{kind}`"),
            format!("only the name of a `{kind}` is allowed here"),
            match on.filter(|on| names.find(on).is_some()) {
                Some(on) => format!("write `{on}`, which `{name}` is on"),
                None => format!("write the name of a `{kind}`, or declare `{kind} \"{name}\"`"),
            },
        );
        return None;
    }
    session.error(
        Code::UnknownName,
        at,
        format!("there is no `{kind}` called `{}`", shorten(name)),
        "no file of the rule set declares it",
        match &suggestion {
            Some(suggestion) => format!("did you mean `{suggestion}`?"),
            None => format!("declare `{kind} \"{}\"`, or correct the name", shorten(name)),
        },
    );
    session.fix(at, suggestion);
    None
}
