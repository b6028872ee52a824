//! Whole-program checks of conditions: cycles and constant conditions.

use std::collections::BTreeSet;

use super::infer::SharedState;
use super::truth::Constancy;
use crate::lang::declare::scope::Scope;
use crate::lang::limits::RULE_NODE_COUNT_MAX;
use crate::lang::lower::program::{CONTRADICTION_HELP, EntryConstancy};
use crate::lang::session::{At, Session};
use crate::lang::syntax::tree::NodeKind;
use crate::lang::{Code, Diagnostic};

/// Reports cycles, and marks the conditions that are in a cycle or depend on one, in linear time.
pub(crate) fn check_cycles(session: &mut Session<'_>, scope: &mut Scope) {
    #[derive(Clone, Copy, PartialEq)]
    enum State {
        New,
        Open,
        Done,
    }
    let edges: Vec<Vec<(usize, At)>> = (scope.conditions.iter())
        .map(|condition| {
            let mut found = References::default();
            if let Some(when) = condition.when {
                found.walk(session, scope, when);
            }
            found.conditions
        })
        .collect();
    let mut state = vec![State::New; edges.len()];
    for root in 0..edges.len() {
        if state[root] != State::New {
            continue;
        }
        state[root] = State::Open;
        let mut stack = vec![(root, 0)];
        while let Some((node, edge)) = stack.pop() {
            let Some(&(inner, at)) = edges[node].get(edge) else {
                state[node] = State::Done;
                let reaches_cycle =
                    edges[node].iter().any(|(inner, _)| scope.conditions[*inner].cyclic);
                scope.conditions[node].cyclic |= reaches_cycle;
                continue;
            };
            stack.push((node, edge + 1));
            match state[inner] {
                State::New => {
                    state[inner] = State::Open;
                    stack.push((inner, 0));
                }
                State::Open => {
                    scope.conditions[node].cyclic = true;
                    let path: Vec<&str> = (stack.iter().map(|(node, _)| *node))
                        .skip_while(|node| *node != inner)
                        .take(8)
                        .map(|node| scope.conditions[node].name.as_str())
                        .collect();
                    let name = &scope.conditions[inner].name;
                    let span = session.span(at);
                    let mut diagnostic = Diagnostic::error(
                        Code::ConditionCycle,
                        span,
                        format!("conditions depend on each other: {} → {name}", path.join(" → ")),
                    )
                    .cause("none of them could be computed first")
                    .help("write the expression here instead of referring to the condition");
                    let links = stack.iter().skip_while(|(node, _)| *node != inner).take(8);
                    for &(node, next) in links {
                        // The stack holds the edge after the one that was taken.
                        let taken = edges[node].get(next.wrapping_sub(1));
                        if let Some(&(to, site)) = taken.filter(|(_, site)| *site != at) {
                            let (from, to) =
                                (&scope.conditions[node].name, &scope.conditions[to].name);
                            let site = session.span(site);
                            diagnostic = diagnostic.label(site, format!("{from} needs {to} here"));
                        }
                    }
                    session.report(diagnostic);
                }
                State::Done => {}
            }
        }
    }
}

/// Node count at which the traversal stops. An operation has at most four nodes: a call, its name and its
/// operands.
const VISIT_COUNT_MAX: usize = 8 * RULE_NODE_COUNT_MAX as usize;

/// The conditions and trigger fields that an expression references.
#[derive(Default)]
pub(crate) struct References {
    conditions: Vec<(usize, At)>,
    pub(crate) fields: BTreeSet<String>,
    /// Number of syntax nodes visited.
    pub(crate) nodes: usize,
}

impl References {
    /// Collects references transitively through named conditions. The result is incomplete for an expression
    /// above the size limit of a rule, which fails to compile anyway.
    pub(crate) fn of(session: &Session<'_>, scope: &Scope, at: At) -> References {
        let mut found = References::default();
        found.walk(session, scope, at);
        let mut seen = BTreeSet::new();
        while let Some((index, _)) = found.conditions.pop() {
            let condition = scope.conditions.get(index).filter(|condition| !condition.cyclic);
            if let Some(when) = condition.and_then(|condition| condition.when)
                && found.nodes <= VISIT_COUNT_MAX
                && seen.insert(index)
            {
                found.walk(session, scope, when);
            }
        }
        found
    }

    /// Collects direct references. Recursion is bounded by the height of the expression.
    fn walk(&mut self, session: &Session<'_>, scope: &Scope, at: At) {
        self.nodes += 1;
        if session.kind(at) == NodeKind::Path {
            let text = session.text(at);
            if let Some(name) = text.strip_prefix("condition.") {
                if let Some(index) = scope.condition_names.find(name)
                    && index < scope.conditions.len()
                {
                    self.conditions.push((index, at));
                }
            } else if let Some(name) = text.strip_prefix("trigger.") {
                self.fields.insert(name.to_owned());
            }
        }
        for child in session.children(at) {
            self.walk(session, scope, child);
        }
    }
}

/// Reports rules, conditions and entries whose `when` is constant in every use, unless the cause is another
/// condition that is itself reported.
pub(crate) fn report_constant(
    session: &mut Session<'_>,
    scope: &Scope,
    shared: &mut SharedState,
    entries: &EntryConstancy,
) {
    let rules = std::mem::take(&mut shared.constants);
    let truths = &shared.constancy;
    let is_follow_on = |deps: &BTreeSet<usize>| {
        deps.iter().any(|index| truths.get(index).is_some_and(Constancy::is_constant))
    };
    for rule in rules {
        if !is_follow_on(&rule.constant_deps) {
            session.report(rule.diagnostic);
        }
    }
    for (index, truth) in truths {
        let Some(condition) = scope.conditions.get(*index) else { continue };
        let Some(when) = condition.when.filter(|_| !is_follow_on(&truth.constant_deps)) else {
            continue;
        };
        let name = &condition.name;
        if truth.always {
            session.error(
                Code::AlwaysTrue,
                when,
                format!("the condition {name} is always true{}", range_suffix(truth)),
                "it is true for every input that hosts may supply, wherever it is used",
                "remove it, or compare with values inside the ranges of its inputs",
            );
        } else if truth.never {
            let (detail, help) =
                explain_never(truth, "widen it, or remove it with the rules that need it");
            session.error(
                Code::NeverTrue,
                when,
                format!("the condition {name} is never true{detail}"),
                "it is false for every input that hosts may supply, wherever it is used",
                help,
            );
        }
    }
    for ((table, entry), truth) in entries {
        let Some(def) = scope.tables.get(*table).and_then(|table| table.entries.get(*entry)) else {
            continue;
        };
        let Some(when) = def.when.filter(|_| !is_follow_on(&truth.constant_deps)) else { continue };
        if truth.always {
            session.error(
                Code::AlwaysTrue,
                when,
                format!(
                    "the `when` of the entry {} is always true{}",
                    def.name,
                    range_suffix(truth)
                ),
                "it is true for every input that hosts may supply",
                "remove `when`: an entry without it is always eligible",
            );
        } else if truth.never {
            let (detail, help) = explain_never(truth, "widen its `when`, or remove the entry");
            session.error(
                Code::NeverTrue,
                when,
                format!("the entry {} is never reached{detail}", def.name),
                "its `when` is false for every input that hosts may supply",
                help,
            );
        }
    }
}

/// Returns the message suffix and help for a condition that is never true. The help is `widen` unless a
/// contradiction was found.
fn explain_never<'h>(truth: &Constancy, widen: &'h str) -> (String, &'h str) {
    match &truth.conflicting_input {
        Some(input) => {
            (format!(": its parts contradict each other about {input}"), CONTRADICTION_HELP)
        }
        None => (range_suffix(truth), widen),
    }
}

/// Returns a message suffix with the range of the deciding input, if known.
fn range_suffix(truth: &Constancy) -> String {
    truth.input_range.as_ref().map_or(String::new(), |range| format!(": {range}"))
}
