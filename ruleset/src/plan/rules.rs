//! Compares rules when both versions have sources.

use std::collections::{BTreeMap, BTreeSet};

use super::canonical::{Canonicalizer, draws};
use super::guided::{self, Goal, Search, Subject};
use super::lookups::Lookups;
use super::model::{Aspect, Delta, Sense};
use super::space::{Side, Space, input_meta};
use super::witness::{Decision, Witness};
use super::work::{SearchBudget, constants};
use super::{Action, Kind, Machine, Version, clauses, compiled, join_by_name};
use crate::contents::{self, Contents};
use crate::context::ContextView;
use crate::interp;
use crate::ir::{Expr, On, OnFault, OutcomeDef, RuleDef, Type};
use crate::layout::OutShape;
use crate::scope::Scope;
use crate::targeted;
use crate::targeting::Targeting;
use crate::value::Value;

/// Runs a version's fragments with the reference interpreter.
pub struct Interpreted<'a>(
    /// The version, which must have its sources.
    pub &'a Contents,
);

impl Machine for Interpreted<'_> {
    fn run(&mut self, fragment: usize, context: &[u8]) -> Result<Vec<i64>, String> {
        Reference::new(self.0).run(fragment, context)
    }
}

/// As [`Interpreted`], but decodes the version's targeting once instead of on every run.
pub struct Reference<'a>(&'a Contents, Targeting);

impl<'a> Reference<'a> {
    /// `contents` must have its sources.
    #[must_use]
    pub fn new(contents: &'a Contents) -> Self {
        Reference(contents, contents.targeting())
    }
}

impl Machine for Reference<'_> {
    fn run(&mut self, fragment: usize, context: &[u8]) -> Result<Vec<i64>, String> {
        let code = self.0.fragments.get(fragment).ok_or("there is no such fragment")?;
        let source = self.0.source.as_ref().ok_or("there are no sources")?;
        let mut defs = source.program.fragments.iter();
        let def =
            defs.find(|def| def.name == code.meta.name).ok_or("the fragment has no source")?;
        let view =
            ContextView::new(context, code.meta.slots()).ok_or("the context is too short")?;
        let mut page = self.0.params.values.clone();
        targeted::patch(&self.1, &Scope::default(), &code.meta, &view, &mut page);
        interp::run(def, &code.meta, &view, &page).map_err(|fault| fault.to_string())
    }
}

pub(super) fn changes<'v>(
    old: &mut Version<'v>,
    new: &mut Version<'v>,
    at_ms: i64,
    lookups: &Lookups,
    budget: compiled::Budget,
) -> Vec<Delta> {
    let (before, after) = (old.contents, new.contents);
    let (Some(prev), Some(curr)) = (&before.source, &after.source) else {
        return compiled::changes(old, new, at_ms, lookups, budget);
    };
    let mut work = SearchBudget::new(at_ms, lookups.clone());
    let mut found = clauses::conditions((before, prev), (after, curr), &mut work);
    let names: Vec<String> = found.iter().map(|change| change.name.clone()).collect();
    let changed = names.iter().chain(&lookups.columns).collect();
    found.extend(clauses::entries((before, prev), (after, curr), &changed, &mut work));
    found.extend(rules(old, prev, new, curr, &changed, &mut work));
    found
}

/// One version of a rule, with its position and source text.
struct RuleView<'a> {
    contents: &'a Contents,
    on: On,
    fragment: usize,
    index: usize,
    rule: &'a RuleDef,
    /// The source text of `when`.
    text: &'a str,
    /// The source text of each outcome's computed values.
    values: &'a [BTreeMap<String, String>],
}

fn views<'a>(contents: &'a Contents, source: &'a contents::Written) -> Vec<RuleView<'a>> {
    let positions = contents.rules();
    let mut found = Vec::new();
    for def in &source.program.fragments {
        for rule in &def.rules {
            let Some(&(fragment, index)) = positions.get(rule.name.as_str()) else { continue };
            let text = source.outline.rules.get(&rule.name).map_or("always", String::as_str);
            let values = source.outline.values.get(&rule.name).map_or(&[][..], Vec::as_slice);
            found.push(RuleView { contents, on: def.on, fragment, index, rule, text, values });
        }
    }
    found
}

fn rules(
    old: &mut Version<'_>,
    prev: &contents::Written,
    new: &mut Version<'_>,
    curr: &contents::Written,
    conditions: &BTreeSet<&String>,
    work: &mut SearchBudget,
) -> Vec<Delta> {
    let (before, after) = (views(old.contents, prev), views(new.contents, curr));
    let mut found = Vec::new();
    for (name, prev, curr) in join_by_name(&before, &after, |view| &view.rule.name) {
        let change = match (prev, curr) {
            (None, Some(curr)) => {
                Delta::new(Kind::Rule, &name, Action::Added, describe(curr, Aspect::added))
            }
            (Some(prev), None) => {
                Delta::new(Kind::Rule, &name, Action::Removed, describe(prev, Aspect::removed))
            }
            (Some(prev), Some(curr)) => {
                let Some(change) = diff_rule(prev, curr, conditions, (old, new), work) else {
                    continue;
                };
                change
            }
            (None, None) => continue,
        };
        found.push(change);
    }
    found
}

fn describe(view: &RuleView<'_>, detail: impl Fn(String, String) -> Aspect) -> Vec<Aspect> {
    let mut details = vec![
        detail("on".to_owned(), view.contents.on_name(view.on)),
        detail("when".to_owned(), view.text.to_owned()),
    ];
    if view.rule.on_fault == OnFault::Fail {
        details.push(detail("on_fault".to_owned(), "fail".to_owned()));
    }
    for (label, (_, values)) in &terms(view).outcomes {
        details.push(detail(label.clone(), format_values(values)));
    }
    details
}

fn labels(rule: &RuleDef) -> Vec<String> {
    super::outcome_labels(rule.outcomes.iter().map(|one| (one.audience, one.name.as_str())))
}

/// Returns each outcome and its index, by label.
fn outcomes(rule: &RuleDef) -> BTreeMap<String, (usize, &OutcomeDef)> {
    labels(rule).into_iter().zip(rule.outcomes.iter().enumerate()).collect()
}

/// A rule's condition, or one value of an outcome.
struct Term {
    /// The source text, or a constant's formatted value.
    display: String,
    ty: &'static str,
    /// See [`Canonicalizer::render`].
    canonical: String,
}

impl Term {
    /// Describes the change to `curr`, if any. `relinked` is whether the term now shares draws with different
    /// terms. `changed` lists the changed conditions and columns.
    fn diff(
        &self,
        curr: &Term,
        what: &str,
        relinked: bool,
        changed: &BTreeSet<&String>,
    ) -> Option<Aspect> {
        if self.ty != curr.ty {
            let typed = |term: &Term| format!("{} ({})", term.display, term.ty);
            return Some(Aspect::changed(what, typed(self), typed(curr)));
        }
        if self.canonical == curr.canonical && relinked && self.display == curr.display {
            let what = format!("{what}, its draws are shared with other values than before");
            return Some(Aspect::note(what));
        }
        let same = self.canonical == curr.canonical && !relinked;
        (!same).then(|| clauses::describe_change(what, (&self.display, &curr.display), changed))
    }
}

fn type_name(ty: Type) -> &'static str {
    match ty {
        Type::Bool => "bool",
        Type::Int => "int",
        Type::Decimal => "decimal",
        Type::Duration => "duration",
        Type::Instant => "instant",
        Type::Enum(_) => "enum",
        Type::Symbol => "symbol",
    }
}

/// The condition and outcomes of a rule, in comparable form.
struct RuleTerms<'a> {
    when: Term,
    /// Each outcome's values, by label.
    outcomes: BTreeMap<String, (&'a OutcomeDef, BTreeMap<String, Term>)>,
    /// Each expression's canonical text and [`draws`], keyed by `when` or `LABEL: NAME`.
    drawn: BTreeMap<String, (String, Vec<u32>)>,
}

impl RuleTerms<'_> {
    /// Returns the draws that the expression at `key` shares with others, as (own position, other key, other
    /// position). Expressions that differ in `other` are skipped: they are reported separately, and their
    /// positions are not comparable.
    fn shared_draws(&self, key: &str, other: &RuleTerms<'_>) -> BTreeSet<(usize, &str, usize)> {
        let own = self.drawn.get(key).map_or(&[][..], |(_, draws)| draws);
        let mut links = BTreeSet::new();
        for (name, (canonical, theirs)) in &self.drawn {
            if name == key || other.drawn.get(name).is_none_or(|(known, _)| known != canonical) {
                continue;
            }
            for (at, draw) in own.iter().enumerate() {
                let position = theirs.iter().position(|known| known == draw);
                links.extend(position.map(|position| (at, name.as_str(), position)));
            }
        }
        links
    }

    fn is_relinked(&self, key: &str, curr: &RuleTerms<'_>) -> bool {
        self.shared_draws(key, curr) != curr.shared_draws(key, self)
    }
}

fn terms<'a>(view: &RuleView<'a>) -> RuleTerms<'a> {
    let outcomes = outcomes(view.rule);
    let mut drawn = BTreeMap::new();
    let renderer = Canonicalizer::new(view.contents, Some(view.on));
    let term = |display: String, expr: &Expr, ty| Term {
        display,
        ty: type_name(ty),
        canonical: renderer.render(expr, Some(ty)),
    };
    let when = term(view.text.to_owned(), &view.rule.when, Type::Bool);
    drawn.insert("when".to_owned(), (when.canonical.clone(), draws(&view.rule.when)));
    let mut found = BTreeMap::new();
    for (label, (number, outcome)) in outcomes {
        let mut value_term = |name: &str, expr: &Expr, ty| {
            let text = || view.values.get(number)?.get(name).cloned();
            let display = match expr {
                Expr::Const(raw) => Value::from_raw(ty, *raw, view.contents).to_string(),
                _ => text().unwrap_or_else(|| "computed".to_owned()),
            };
            let term = term(display, expr, ty);
            drawn.insert(format!("{label}: {name}"), (term.canonical.clone(), draws(expr)));
            term
        };
        let mut values = BTreeMap::new();
        if let Some(loot) = &outcome.loot {
            let table = view.contents.tables.get(usize::from(loot.table));
            let display = table.map_or("?".to_owned(), |table| table.name.clone());
            let canonical = display.clone();
            values.insert("table".to_owned(), Term { display, ty: "table", canonical });
            values.insert("count".to_owned(), value_term("count", &loot.count, Type::Int));
        }
        for value in &outcome.payload {
            values.insert(value.name.clone(), value_term(&value.name, &value.value, value.ty));
        }
        found.insert(label, (outcome, values));
    }
    RuleTerms { when, outcomes: found, drawn }
}

/// Reports the triggers and timers whose common rules were reordered. Order matters because a due pity goes
/// to the first rule that rolls the table. Files are ordered by name.
pub(super) fn order_changes(old: &Contents, new: &Contents) -> Vec<Delta> {
    let (Some(prev), Some(curr)) = (&old.source, &new.source) else { return Vec::new() };
    fn rules<'a>(
        contents: &Contents,
        source: &'a contents::Written,
    ) -> BTreeMap<String, Vec<&'a str>> {
        let mut rules: BTreeMap<String, Vec<&str>> = BTreeMap::new();
        for fragment in &source.program.fragments {
            let names = fragment.rules.iter().map(|rule| rule.name.as_str());
            rules.entry(contents.on_name(fragment.on)).or_default().extend(names);
        }
        rules
    }
    let (before, after) = (rules(old, prev), rules(new, curr));
    let mut found = Vec::new();
    for (on, a) in &before {
        let Some(b) = after.get(on) else { continue };
        let kept = |list: &[&str], other: &[&str]| {
            let other: BTreeSet<&&str> = other.iter().collect();
            let kept = list.iter().filter(|name| other.contains(name));
            kept.copied().collect::<Vec<_>>().join(", ")
        };
        let (prev, curr) = (kept(a, b), kept(b, a));
        if prev != curr {
            let (kind, name) = match on.strip_prefix("timer.") {
                Some(timer) => (Kind::Timer, timer),
                None => (Kind::Trigger, on.as_str()),
            };
            let details = vec![Aspect::changed("order of rules", prev, curr)];
            found.push(Delta::new(kind, name, Action::Changed, details));
        }
    }
    found
}

fn format_values(values: &BTreeMap<String, Term>) -> String {
    let parts = values.iter().map(|(name, term)| format!("{name} = {}", term.display));
    let parts: Vec<String> = parts.collect();
    if parts.is_empty() { "nothing more".to_owned() } else { parts.join(", ") }
}

fn diff_rule(
    prev: &RuleView<'_>,
    curr: &RuleView<'_>,
    conditions: &BTreeSet<&String>,
    versions: (&mut Version<'_>, &mut Version<'_>),
    work: &mut SearchBudget,
) -> Option<Delta> {
    let mut details = Vec::new();
    let on = (prev.contents.on_name(prev.on), curr.contents.on_name(curr.on));
    let moved = on.0 != on.1;
    if moved {
        details.push(Aspect::changed("on", &on.0, &on.1));
    }
    let (before, after) = (terms(prev), terms(curr));
    let relinked = before.is_relinked("when", &after);
    details.extend(before.when.diff(&after.when, "when", relinked, conditions));
    let when_changed = before.when.canonical != after.when.canonical;
    // Whether the witness search covers the entire change.
    let mut complete = !relinked;
    let fault = |rule: &RuleDef| match rule.on_fault {
        OnFault::Skip => "skip",
        OnFault::Fail => "fail",
    };
    if fault(prev.rule) != fault(curr.rule) {
        details.push(
            Aspect::changed("on_fault", fault(prev.rule), fault(curr.rule))
                .meaning(Sense::Unsearched),
        );
    }
    let mut pairs = Vec::new();
    for (label, (outcome, b)) in &after.outcomes {
        let Some((known, a)) = before.outcomes.get(label) else {
            details.push(Aspect::added(label.clone(), format_values(b)));
            continue;
        };
        let mut changed = BTreeSet::new();
        let names: BTreeSet<&String> = a.keys().chain(b.keys()).collect();
        for name in names {
            let what = format!("{label}: {name}");
            match (a.get(name), b.get(name)) {
                (Some(a), Some(b)) => {
                    let relinked = before.is_relinked(&what, &after);
                    details.extend(a.diff(b, &what, relinked, conditions));
                    complete &= a.ty == b.ty
                        && (a.ty != "table" || a.canonical == b.canonical)
                        && !relinked;
                    if a.ty == b.ty && a.canonical != b.canonical {
                        changed.insert(what);
                    }
                }
                (None, None) => {}
                (Some(a), None) => details.push(Aspect::removed(what, &a.display)),
                (None, Some(b)) => details.push(Aspect::added(what, &b.display)),
            }
        }
        pairs.extend(
            value_pairs(label, known, outcome).into_iter().filter(|p| changed.contains(&p.name)),
        );
    }
    for (label, (_, values)) in &before.outcomes {
        if !after.outcomes.contains_key(label) {
            details.push(Aspect::removed(label.clone(), format_values(values)));
        }
    }
    let order = |rule: &RuleDef, others: &RuleTerms<'_>| {
        let labels = labels(rule).into_iter().filter(|label| others.outcomes.contains_key(label));
        labels.collect::<Vec<_>>().join(", ")
    };
    let (a, b) = (order(prev.rule, &after), order(curr.rule, &before));
    if a != b {
        details.push(Aspect::changed("order of outcomes", a, b).meaning(Sense::Unsearched));
    }
    if details.is_empty() {
        return None;
    }
    let mut change = Delta::new(Kind::Rule, &curr.rule.name, Action::Changed, details);
    change.partial = !complete || change.has_unsearched_details();
    change.decision = if moved {
        Some(Decision::NotCompared { reason: "its trigger changed".to_owned() })
    } else if when_changed || !pairs.is_empty() {
        Some(find_witness(prev, curr, when_changed, &pairs, versions, work))
    } else {
        None
    };
    Some(change)
}

/// A value that both versions of an outcome emit.
struct Pair<'a> {
    name: String,
    old: &'a Expr,
    new: &'a Expr,
    ty_old: Type,
    ty_new: Type,
}

fn value_pairs<'a>(label: &str, prev: &'a OutcomeDef, curr: &'a OutcomeDef) -> Vec<Pair<'a>> {
    let mut pairs = Vec::new();
    if let (Some(old), Some(new)) = (&prev.loot, &curr.loot) {
        let (ty_old, ty_new) = (Type::Int, Type::Int);
        let name = format!("{label}: count");
        pairs.push(Pair { name, old: &old.count, new: &new.count, ty_old, ty_new });
    }
    for new in &curr.payload {
        if let Some(old) = prev.payload.iter().find(|old| old.name == new.name) {
            pairs.push(Pair {
                name: format!("{label}: {}", new.name),
                old: &old.value,
                new: &new.value,
                ty_old: old.ty,
                ty_new: new.ty,
            });
        }
    }
    pairs
}

fn find_witness(
    prev: &RuleView<'_>,
    curr: &RuleView<'_>,
    when_changed: bool,
    pairs: &[Pair<'_>],
    versions: (&mut Version<'_>, &mut Version<'_>),
    work: &mut SearchBudget,
) -> Decision {
    let (old, new) = (prev.contents, curr.contents);
    let (frame_old, frame_new) = (input_meta(old, Some(prev.on)), input_meta(new, Some(curr.on)));
    let mut exprs = vec![&prev.rule.when, &curr.rule.when];
    exprs.extend(pairs.iter().flat_map(|pair| [pair.old, pair.new]));
    let constants = constants(&exprs, old, new);
    let space = Space::new((old, Some(prev.on)), (new, Some(curr.on)), &constants, work.at_ms)
        .with_lookups(&work.lookups);
    let render = |pair: &Pair<'_>, old_raw: i64, new_raw: i64| {
        let a = Value::from_raw(pair.ty_old, old_raw, old).to_string();
        (a, Value::from_raw(pair.ty_new, new_raw, new).to_string())
    };
    let same = |index: usize, a: i64, b: i64| {
        pairs.get(index).is_none_or(|pair| {
            let (a, b) = render(pair, a, b);
            a == b
        })
    };
    let mut last = Decision::NoDifferenceFound { inputs: 0 };
    let goals = [(when_changed, false), (!pairs.is_empty(), true)];
    for (_, by_value) in goals.into_iter().filter(|(enabled, _)| *enabled) {
        let search = |tries| {
            let (goal, values): (Goal<'_>, (Vec<&Expr>, Vec<&Expr>)) = if by_value {
                let old = pairs.iter().map(|pair| pair.old).collect();
                (Goal::Value(&same), (old, pairs.iter().map(|pair| pair.new).collect()))
            } else {
                (Goal::Condition, Default::default())
            };
            let (when, params) = (&prev.rule.when, old.params.values.clone());
            let before = Subject { when, values: values.0, frame: &frame_old, params };
            let (when, params) = (&curr.rule.when, new.params.values.clone());
            let after = Subject { when, values: values.1, frame: &frame_new, params };
            Search::new(&space, before, after, goal, tries).run()
        };
        match work.search(&space, &exprs, search) {
            Ok(point) => {
                return verify(prev, curr, &space, &point, by_value.then_some(pairs), versions);
            }
            Err(decision) => last = merge(last, decision),
        }
    }
    last
}

fn merge(first: Decision, second: Decision) -> Decision {
    match (first, second) {
        (Decision::NoDifferenceFound { inputs: a }, Decision::NoDifferenceFound { inputs: b }) => {
            Decision::NoDifferenceFound { inputs: a + b }
        }
        (first, Decision::NoDifferenceFound { .. }) => first,
        (_, second) => second,
    }
}

/// Confirms a witness by running both complete fragments, independently of the search.
fn verify(
    prev: &RuleView<'_>,
    curr: &RuleView<'_>,
    space: &Space,
    point: &[i64],
    pairs: Option<&[Pair<'_>]>,
    versions: (&mut Version<'_>, &mut Version<'_>),
) -> Decision {
    let run = |version: &mut Version<'_>, view: &RuleView<'_>, side| -> Result<_, String> {
        let mut bytes = Vec::new();
        space.write(point, side, &mut bytes);
        let slots = version.machine.run(view.fragment, &bytes)?;
        let word = slots.get(view.index / 64).copied().unwrap_or(0);
        let fired = word >> (view.index % 64) & 1 == 1;
        let meta = view.contents.fragments.get(view.fragment).map(|code| &code.meta);
        let names = (view.contents, view.on);
        let outputs = meta
            .map(|meta| compiled::outputs(names.0, meta, &OutShape::of(meta), view.index, &slots));
        Ok((fired, outputs.unwrap_or_default()))
    };
    let ran = run(versions.0, prev, Side::Old)
        .and_then(|before| run(versions.1, curr, Side::New).map(|after| (before, after)));
    let ((fired_old, out_old), (fired_new, out_new)) = match ran {
        Ok(ran) => ran,
        Err(reason) => return Decision::NotCompared { reason },
    };
    let behavior = match pairs {
        None => {
            let word = |fired| if fired { "fires" } else { "does not fire" };
            (word(fired_old).to_owned(), word(fired_new).to_owned())
        }
        Some(pairs) => {
            let render = |outputs: &BTreeMap<String, String>, name: &str| {
                let value = outputs.get(name).map_or("nothing", String::as_str);
                format!("{name} = {value}")
            };
            let differs = pairs.iter().find(|p| out_old.get(&p.name) != out_new.get(&p.name));
            match differs.filter(|_| fired_old && fired_new) {
                Some(pair) => (render(&out_old, &pair.name), render(&out_new, &pair.name)),
                None => (String::new(), String::new()),
            }
        }
    };
    if behavior.0 == behavior.1 {
        let reason = "running both does not confirm what the search found".to_owned();
        return Decision::NotCompared { reason };
    }
    let on = curr.contents.on_name(curr.on);
    let mut witness = Witness::new(space, point, (prev.contents, curr.contents), on, behavior);
    let values = pairs.unwrap_or_default().iter().flat_map(|pair| [pair.old, pair.new]);
    let mut read = [&prev.rule.when, &curr.rule.when].into_iter().chain(values);
    witness.timed = read.any(guided::reads_now) || space.targets.dates().next().is_some();
    Decision::Differs(Box::new(witness))
}

#[cfg(test)]
mod tests {
    use super::{Decision, merge};

    #[test]
    fn merge_keeps_not_compared_in_either_order() {
        let failed = || Decision::NotCompared { reason: "a fault".to_owned() };
        let same = || Decision::NoDifferenceFound { inputs: 1 };
        assert_eq!(merge(failed(), same()), failed());
        assert_eq!(merge(same(), failed()), failed());
    }
}
