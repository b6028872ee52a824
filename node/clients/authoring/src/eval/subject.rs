//! Resolves the name given to `--explain` to its expressions, for each trigger.

use std::collections::BTreeSet;
use std::fmt;

use cairn_ruleset::ir::{FieldDef, On, Program};
use cairn_ruleset::lang::{Clause, Owner, Part, Span, Trace};
use cairn_ruleset::reads::Reads;
use cairn_types::failure::Failure;
use cairn_types::suggest;

use super::join_names;

/// The rule, condition or loot entry to explain, with its expressions for one trigger.
pub(super) struct Subject<'a> {
    pub(super) on: On,
    pub(super) parts: Vec<(String, &'a Part)>,
    /// The phrases for a true and for a false result.
    pub(super) verb: (&'static str, &'static str),
}

impl Subject<'_> {
    /// Returns the inputs read by every subexpression of the expressions whose name passes `filter`.
    pub(super) fn reads(&self, filter: impl Fn(&str) -> bool) -> Reads {
        let mut reads = Reads::default();
        let all = self.parts.iter().filter(|(label, _)| filter(label));
        let mut stack: Vec<&Part> = all.map(|(_, part)| *part).collect();
        while let Some(part) = stack.pop() {
            reads.add(&part.ir);
            stack.extend(&part.parts);
        }
        reads
    }
}

/// The trigger selected for evaluation, and all candidate triggers.
pub(super) struct TriggerChoice {
    pub(super) trigger: String,
    pub(super) at: usize,
    pub(super) names: Vec<String>,
}

impl TriggerChoice {
    pub(super) fn others(&self) -> impl Iterator<Item = &str> {
        let others = self.names.iter().enumerate().filter(|(at, _)| *at != self.at);
        others.map(|(_, name)| name.as_str())
    }

    /// Names the selected trigger in an error's hint if there were several candidates.
    pub(super) fn add_hint(&self, mut failure: Failure) -> Failure {
        if self.names.len() > 1 {
            let hint = failure.hint.take().map_or(String::new(), |hint| format!("{hint}; "));
            failure.hint = Some(format!("{hint}evaluated for {self}"));
        }
        failure
    }
}

impl fmt::Display for TriggerChoice {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(&self.trigger)?;
        let others: Vec<String> = self.others().map(|name| format!("--trigger {name}")).collect();
        match others.is_empty() {
            true => Ok(()),
            false => write!(out, "; for another: {}", join_names(&others)),
        }
    }
}

/// Returns whether `name` refers to a rule, rather than `condition.NAME` or `TABLE.ENTRY`.
pub(super) fn is_rule(name: &str) -> bool {
    !name.contains('.')
}

pub(super) fn fields(program: &Program, on: On) -> &[FieldDef] {
    match on {
        On::Trigger(at) => program.triggers.get(usize::from(at)).map_or(&[], |def| &def.fields),
        On::Timer(_) => &[],
    }
}

/// Resolves `name` to one subject per trigger. The result is never empty.
pub(super) fn find<'a>(
    program: &Program,
    trace: &'a Trace,
    name: &str,
    requested: Option<On>,
) -> Result<Vec<Subject<'a>>, Failure> {
    let fits = |clause: &&Clause| requested.is_none_or(|on| on == clause.on);
    if let Some(condition) = name.strip_prefix("condition.") {
        let Some((_, span)) = trace.conditions.iter().find(|(known, _)| known == condition) else {
            let known: Vec<&str> = trace.conditions.iter().map(|(name, _)| name.as_str()).collect();
            return Err(Failure::usage(format!("there is no condition `{condition}`"))
                .hint(suggest::hint(condition, known.iter().copied())));
        };
        let clauses = trace.clauses.iter().filter(fits);
        let within = clauses.filter_map(|clause| Some((clause.on, within(&clause.root, *span)?)));
        let found = per_trigger(within, ("holds", "does not hold"));
        if found.is_empty() {
            let at = trigger_phrase(program, requested);
            return Err(Failure::usage(format!("no rule {at}uses the condition `{condition}`"))
                .hint("explain it for a trigger whose rules use it: --trigger NAME"));
        }
        return Ok(found);
    }
    if let Some((table, entry)) = name.split_once('.') {
        let owner = Owner::Entry(table.to_owned(), entry.to_owned());
        let clauses = trace.clauses.iter().filter(fits).filter(|clause| clause.owner == owner);
        let found = per_trigger(
            clauses.map(|clause| (clause.on, &clause.root)),
            ("may drop", "cannot drop"),
        );
        if found.is_empty() {
            return Err(Failure::usage(format!(
                "no entry `{entry}` of `{table}` has a `when` that a rule {}reaches",
                trigger_phrase(program, requested)
            ))
            .hint("an entry without `when` is always eligible; is the name TABLE.ENTRY?"));
        }
        return Ok(found);
    }
    let rules = || program.fragments.iter().flat_map(|def| def.rules.iter().map(move |r| (def, r)));
    let Some((fragment, _)) = rules().find(|(_, rule)| rule.name == name) else {
        let known: Vec<&str> = rules().map(|(_, rule)| rule.name.as_str()).collect();
        let others = qualified_names(trace, name);
        let hint = match others.is_empty() {
            false => format!("did you mean {}?", others.join(" or ")),
            true => suggest::hint(name, known.iter().copied()),
        };
        return Err(Failure::usage(format!("there is no rule `{name}`")).hint(hint));
    };
    if requested.is_some_and(|on| on != fragment.on) {
        return Err(Failure::usage(format!(
            "the rule `{name}` is on {}",
            trigger_name(program, fragment.on)
        ))
        .hint("omit --trigger"));
    }
    let owner = Owner::Rule(name.to_owned());
    let own = trace.clauses.iter().filter(|clause| clause.owner == owner);
    let parts = own.map(|clause| (clause.what.clone(), &clause.root)).collect();
    Ok(vec![Subject { on: fragment.on, parts, verb: ("fires", "does not fire") }])
}

/// Maximum number of conditions and entries suggested for an unknown rule.
const SUGGESTIONS_MAX: usize = 4;

/// Returns the qualified names of the condition and loot entries called `name`.
fn qualified_names(trace: &Trace, name: &str) -> Vec<String> {
    let known = trace.conditions.iter().any(|(known, _)| known == name);
    let condition = known.then(|| format!("`condition.{name}`"));
    let entries: BTreeSet<String> = (trace.clauses.iter())
        .filter_map(|clause| match &clause.owner {
            Owner::Entry(table, entry) if entry == name => Some(format!("`{table}.{entry}`")),
            _ => None,
        })
        .collect();
    condition.into_iter().chain(entries).take(SUGGESTIONS_MAX).collect()
}

/// Keeps the first expression of each trigger.
fn per_trigger<'a>(
    all: impl Iterator<Item = (On, &'a Part)>,
    verb: (&'static str, &'static str),
) -> Vec<Subject<'a>> {
    let mut found: Vec<Subject<'a>> = Vec::new();
    for (on, part) in all {
        if !found.iter().any(|known| known.on == on) {
            found.push(Subject { on, parts: vec![("when".to_owned(), part)], verb });
        }
    }
    found
}

fn trigger_phrase(program: &Program, on: Option<On>) -> String {
    on.map_or_else(String::new, |on| format!("on {} ", trigger_name(program, on)))
}

fn within(part: &Part, span: Span) -> Option<&Part> {
    if part.span == span {
        return Some(part);
    }
    part.parts.iter().find_map(|inner| within(inner, span))
}

/// Resolves a trigger name, or `timer.NAME`.
pub(super) fn parse_trigger(program: &Program, name: &str) -> Result<On, Failure> {
    let index = |at: usize| u16::try_from(at).unwrap_or(u16::MAX);
    let found = match name.strip_prefix("timer.") {
        Some(timer) => {
            program.timers.iter().position(|t| t.name == timer).map(|at| On::Timer(index(at)))
        }
        None => {
            program.triggers.iter().position(|t| t.name == name).map(|at| On::Trigger(index(at)))
        }
    };
    let known: Vec<&str> = program.triggers.iter().map(|trigger| trigger.name.as_str()).collect();
    found.ok_or_else(|| {
        Failure::usage(format!("there is no trigger `{name}`"))
            .hint(suggest::hint(name, known.iter().copied()))
    })
}

/// The inverse of [`parse_trigger`].
pub(super) fn trigger_name(program: &Program, on: On) -> String {
    match on {
        On::Trigger(at) => {
            program.triggers.get(usize::from(at)).map_or("?".into(), |t| t.name.clone())
        }
        On::Timer(at) => {
            program.timers.get(usize::from(at)).map_or("?".into(), |t| format!("timer.{}", t.name))
        }
    }
}
