//! What every rule of a trigger does with one request, and why.

use std::collections::{BTreeMap, BTreeSet};

use cairn_ruleset::explain::Explained;
use cairn_ruleset::ir::{Expr, On};
use cairn_ruleset::lang::{Owner, Part, Shape, Source, Span};
use cairn_ruleset::sim::plot::percent;
use cairn_runtime::live::{Eligible, EvalError, EvalRequest, Live, Outcome};
use cairn_types::failure::Failure;

use crate::eval::Traced;
use crate::eval::explainer::{Explainer, describe};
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
        let Explanations { reasons, possible } = match fragments.first() {
            Some(meta) => explain(traced, live, meta.on, request)?,
            None => Explanations::default(),
        };
        let rules = fragments.iter().flat_map(|meta| &meta.rules).map(|meta| {
            let rule = meta.name.as_str();
            let state = if evaluated.fired.contains(&rule) {
                State::Fires
            } else if evaluated.disabled.contains(&rule) {
                State::Disabled
            } else if possible.contains(rule) {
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

#[derive(Default)]
struct Explanations {
    reasons: BTreeMap<String, Vec<Reason>>,
    /// The names whose condition holds with some seed.
    possible: BTreeSet<String>,
}

fn explain(
    traced: &Traced,
    live: &Live,
    on: On,
    request: &EvalRequest,
) -> Result<Explanations, Failure> {
    let mut found = Explanations::default();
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
        found.possible.extend(can_be(true, &clause.root, &explained).then(|| name.clone()));
        found
            .reasons
            .insert(name, deciding.map(|part| reason(sources, &clause.root, part)).collect());
    }
    Ok(found)
}

fn reason(sources: &[Source], root: &Part, part: &Explained) -> Reason {
    let chance = part.parts.first().filter(|_| is_draw(root, part.span));
    let chance = chance.and_then(|operand| operand.value.parse::<f64>().ok());
    let text = match chance {
        Some(chance) => format!(
            "`{}` is {}: this seed {} its chance of {}",
            excerpt(sources, part.span),
            part.value,
            if part.raw == 0 { "misses" } else { "hits" },
            percent(chance)
        ),
        None => describe(sources, part, |text| format!("`{text}`")),
    };
    Reason { text, location: Location::of(sources, part.span) }
}

/// Whether some results of its calls of `chance` give a condition the value `wanted`.
fn can_be(wanted: bool, part: &Part, explained: &Explained) -> bool {
    let mut operands = part.parts.iter().zip(&explained.parts);
    match (&part.shape, wanted) {
        _ if (explained.raw != 0) == wanted => true,
        (Shape::And, true) | (Shape::Or, false) => operands.all(|(a, b)| can_be(wanted, a, b)),
        (Shape::And | Shape::Or | Shape::Condition, _) => {
            operands.any(|(a, b)| can_be(wanted, a, b))
        }
        (Shape::Not, _) => operands.any(|(a, b)| can_be(!wanted, a, b)),
        (Shape::Choice, _) => operands.skip(1).any(|(a, b)| b.decides && can_be(wanted, a, b)),
        (Shape::Other, _) => {
            let is_uncertain =
                |p: &Explained| p.value.parse().is_ok_and(|p: f64| 0.0 < p && p < 1.0);
            matches!(part.ir, Expr::Chance { .. })
                && explained.parts.first().is_some_and(is_uncertain)
        }
    }
}

/// Whether the subexpression at `span` is a call of `chance`.
fn is_draw(part: &Part, span: Span) -> bool {
    (part.span == span && matches!(part.ir, Expr::Chance { .. }))
        || part.parts.iter().any(|inner| is_draw(inner, span))
}
