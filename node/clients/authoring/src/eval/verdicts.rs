//! What every rule of a trigger does with one request, and why.

use std::collections::BTreeMap;

use cairn_ruleset::explain::Explained;
use cairn_ruleset::ir::{Expr, On};
use cairn_ruleset::lang::{Owner, Part, Source, Span};
use cairn_ruleset::sim::plot::percent;
use cairn_runtime::live::{Eligible, EvalError, EvalRequest, Live, Outcome};
use cairn_types::failure::Failure;

use super::Traced;
use super::explainer::{Explainer, describe};
use crate::testing::{Location, excerpt};

/// Ordered as a reader looks for them.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum State {
    Fires,
    Disabled,
    /// Only lost draws of `chance` keep it from firing. Without sources, such a rule is [`State::Idle`].
    Unlucky,
    Idle,
}

/// A subexpression that decided a condition.
pub(super) struct Reason {
    /// A phrase with its source text in backticks.
    pub(super) text: String,
    pub(super) location: Location,
    is_draw: bool,
}

pub(super) struct Verdict<'a> {
    pub(super) rule: &'a str,
    pub(super) state: State,
    pub(super) outcomes: Vec<Outcome<'a>>,
    /// The loot tables that it rolls if it fires.
    pub(super) tables: Vec<u16>,
}

pub(super) struct Verdicts<'a> {
    /// By state, and those with loot first.
    pub(super) rules: Vec<Verdict<'a>>,
    /// By table.
    pub(super) eligible: Vec<Eligible>,
    /// For each `when` of a rule or an entry, by the name that `--explain` takes. Empty without sources.
    pub(super) reasons: BTreeMap<String, Vec<Reason>>,
}

impl<'a> Verdicts<'a> {
    /// The results come from `live`, as in a game. The sources only explain them.
    pub(super) fn of(
        traced: &'a Traced,
        live: &'a Live,
        request: &EvalRequest,
    ) -> Result<Verdicts<'a>, Failure> {
        let evaluated = live.evaluate(std::slice::from_ref(request)).pop();
        let evaluated = evaluated.ok_or_else(|| Failure::internal("there is no result"))?;
        let mut evaluated = evaluated.map_err(|error| invalid(&error))?;
        let contents = &traced.version.contents;
        let fragments = contents.fragments.iter().map(|code| &code.meta);
        let fragments: Vec<_> =
            fragments.filter(|meta| Some(contents.on_name(meta.on)) == request.trigger).collect();
        let reasons = match fragments.first() {
            Some(meta) => reasons(traced, live, meta.on, request)?,
            None => BTreeMap::new(),
        };
        let rules = fragments.iter().flat_map(|meta| &meta.rules).map(|meta| {
            let rule = meta.name.as_str();
            let state = if evaluated.fired.contains(&rule) {
                State::Fires
            } else if evaluated.disabled.contains(&rule) {
                State::Disabled
            } else if reasons.get(rule).is_some_and(|all| all.iter().all(|one| one.is_draw)) {
                State::Unlucky
            } else {
                State::Idle
            };
            let outcomes = evaluated.outcomes.extract_if(.., |one| one.rule == rule).collect();
            let tables = meta.outcomes.iter().filter_map(|one| Some(one.loot?.table)).collect();
            Verdict { rule, state, outcomes, tables }
        });
        let mut rules: Vec<_> = rules.collect();
        rules.sort_by_key(|one| (one.state, one.tables.is_empty()));
        let eligible =
            live.eligible_partial(request, &|_| true).map_err(|error| invalid(&error))?;
        Ok(Verdicts { rules, eligible, reasons })
    }
}

fn invalid(error: &EvalError) -> Failure {
    Failure { hint: error.hint(), ..Failure::usage(error.to_string()) }
}

fn reasons(
    traced: &Traced,
    live: &Live,
    on: On,
    request: &EvalRequest,
) -> Result<BTreeMap<String, Vec<Reason>>, Failure> {
    let mut found = BTreeMap::new();
    let (Some((sources, trace)), Some(written)) = (&traced.trace, &traced.version.contents.source)
    else {
        return Ok(found);
    };
    let context = live.partial_context(on, request, &|_| true).map_err(|error| invalid(&error))?;
    let scope = live.scope(&request.location).map_err(|error| invalid(&error))?;
    let explainer = Explainer::new((&written.program, live), (on, &context), &scope)?;
    for clause in trace.clauses.iter().filter(|clause| clause.on == on) {
        let name = match &clause.owner {
            Owner::Rule(rule) if clause.what == "when" => rule.clone(),
            Owner::Rule(_) => continue,
            Owner::Entry(table, entry) => format!("{table}.{entry}"),
        };
        let explained = explainer.explain(&clause.root)?;
        let deciding = explained.deciding().into_iter();
        found.insert(name, deciding.map(|part| reason(sources, &clause.root, part)).collect());
    }
    Ok(found)
}

fn reason(sources: &[Source], root: &Part, part: &Explained) -> Reason {
    let chance = part.parts.first().filter(|_| is_draw(root, part.span));
    let chance = chance.and_then(|operand| operand.value.parse::<f64>().ok());
    let text = match chance {
        Some(chance) => format!(
            "`{}` is {}: this seed {} a chance of {}",
            excerpt(sources, part.span),
            part.value,
            if part.raw == 0 { "loses" } else { "wins" },
            percent(chance)
        ),
        None => describe(sources, part, |text| format!("`{text}`")),
    };
    // No other seed changes a certain result.
    let is_draw = chance.is_some_and(|chance| 0.0 < chance && chance < 1.0);
    Reason { text, location: Location::of(sources, part.span), is_draw }
}

/// Whether the subexpression at `span` is a call of `chance`.
fn is_draw(part: &Part, span: Span) -> bool {
    (part.span == span && matches!(part.ir, Expr::Chance { .. }))
        || part.parts.iter().any(|inner| is_draw(inner, span))
}
