//! Compares expected and actual results, value by value.

use super::decision::{Decision, Emitted};
use super::{Case, Meant, RuleAt, Wanted};
use crate::ir::{EnumDef, On, Program, Type};
use crate::lang::Span;
use crate::loot::Tables as _;
use crate::reads::Reads;
use crate::value::{Names, Value};

/// A mismatch between an expected and an actual value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Difference {
    /// The value's name, for example `credit.coins`.
    pub what: String,
    /// The value that the test expects.
    pub expected: String,
    /// The value that the rules produced.
    pub actual: String,
    /// The source location of the expectation.
    pub span: Span,
}

/// Maximum number of rules listed in a message.
const NAMES_SHOWN_MAX: usize = 8;

/// Compares a decision with the case's expectations. Returns no differences if the case passes.
#[must_use]
pub fn judge(program: &Program, case: &Case, decision: &Decision) -> Vec<Difference> {
    differences(program, case, decision, &|| true)
}

/// Like [`judge()`], but cancelable: returns `None` if `keep_going` returns false, which it must then keep
/// doing. The callback is polled before each candidate outcome and each loot roll, so at least every
/// [`crate::loot::ROLLS_MAX`] entries.
#[must_use]
pub fn judge_while(
    program: &Program,
    case: &Case,
    decision: &Decision,
    keep_going: &dyn Fn() -> bool,
) -> Option<Vec<Difference>> {
    let found = differences(program, case, decision, keep_going);
    keep_going().then_some(found)
}

fn differences(
    program: &Program,
    case: &Case,
    decision: &Decision,
    keep_going: &dyn Fn() -> bool,
) -> Vec<Difference> {
    let checker = Checker { program, case, decision, fired: decision.fired(program), keep_going };
    let mut found = Vec::new();
    let expect = &case.expect;
    for (rule, span) in &expect.fired {
        if !checker.fired.contains(rule) {
            found.push(checker.rule(*rule, "fires", "does not fire", *span));
        }
    }
    for (rule, span) in &expect.not_fired {
        if checker.fired.contains(rule) {
            found.push(checker.rule(*rule, "does not fire", "fires", *span));
        }
    }
    if let Some((rules, span)) = &expect.exactly {
        for rule in rules.iter().filter(|rule| !checker.fired.contains(rule)) {
            found.push(checker.rule(*rule, "fires", "does not fire", *span));
        }
        for rule in checker.fired.iter().filter(|rule| !rules.contains(rule)) {
            found.push(checker.rule(*rule, "does not fire", "fires", *span));
        }
    }
    for expectation in &expect.outcomes {
        checker.outcome(expectation, &mut found);
    }
    found
}

struct Checker<'a> {
    program: &'a Program,
    case: &'a Case,
    decision: &'a Decision,
    fired: Vec<RuleAt>,
    keep_going: &'a dyn Fn() -> bool,
}

impl Checker<'_> {
    fn name(&self, at: RuleAt) -> &str {
        let fragment = self.program.fragments.get(at.fragment);
        fragment.and_then(|def| def.rules.get(at.rule)).map_or("?", |rule| &rule.name)
    }

    fn rule(&self, at: RuleAt, expected: &str, actual: &str, span: Span) -> Difference {
        let what = format!("rule {}", self.name(at));
        Difference { what, expected: expected.to_owned(), actual: actual.to_owned(), span }
    }

    /// Reports the differences of the closest candidate outcome, unless one matches completely.
    fn outcome(&self, expectation: &Wanted, found: &mut Vec<Difference>) {
        if let Some([what, expected, actual]) = expectation.as_unmet() {
            return found.push(Difference { what, expected, actual, span: expectation.span });
        }
        let mut nearest: Option<Vec<Difference>> = None;
        for candidate in &expectation.options {
            if !(self.keep_going)() {
                return;
            }
            let (given, at) = (&self.case.given, (candidate.at, candidate.outcome));
            let emitted = self.decision.emitted(self.program, given, at, self.keep_going);
            let Some(emitted) = emitted else { continue };
            let differences = self.compare(expectation, candidate, &emitted);
            if differences.is_empty() {
                return;
            }
            if nearest.as_ref().is_none_or(|best| differences.len() < best.len()) {
                nearest = Some(differences);
            }
        }
        match nearest {
            Some(differences) => found.extend(differences),
            None => {
                let unfired: Vec<&str> = (expectation.options.iter())
                    .map(|candidate| self.name(candidate.at))
                    .take(NAMES_SHOWN_MAX)
                    .collect();
                let more = expectation.options.len() - unfired.len();
                let more = if more > 0 { format!(" and {more} more") } else { String::new() };
                found.push(Difference {
                    what: format!("outcome {}", expectation.label),
                    expected: "is emitted".to_owned(),
                    actual: format!("{}{more} did not fire", unfired.join(", ")),
                    span: expectation.span,
                });
            }
        }
    }

    fn compare(
        &self,
        expectation: &Wanted,
        candidate: &Meant,
        emitted: &Emitted,
    ) -> Vec<Difference> {
        let label = &expectation.label;
        let mut found = Vec::new();
        let mut differ = |what: String, expected: String, actual: String, span: Span| {
            if expected != actual {
                found.push(Difference { what, expected, actual, span });
            }
        };
        let def = (self.program.fragments.get(candidate.at.fragment))
            .and_then(|def| def.rules.get(candidate.at.rule)?.outcomes.get(candidate.outcome));
        for (index, expected, span) in &candidate.payload {
            let Some(value) = def.and_then(|def| def.payload.get(*index)) else { continue };
            let actual = emitted.payload.get(*index).copied().unwrap_or(0);
            let text = |raw| text(self.program, value.ty, raw);
            differ(format!("{label}.{}", value.name), text(*expected), text(actual), *span);
        }
        let loot = match &emitted.loot {
            Some(Ok(loot)) => Some(loot),
            Some(Err(error)) => {
                differ(
                    format!("{label} loot"),
                    "rolls".into(),
                    error.to_string(),
                    expectation.span,
                );
                None
            }
            None => None,
        };
        if let Some((expected, span)) = candidate.rolls {
            let actual = loot.map_or(0, |loot| loot.rolls);
            differ(format!("{label} rolls"), expected.to_string(), actual.to_string(), span);
        }
        for (item, (expected, span)) in &candidate.loot {
            let items = loot.map_or(&[][..], |loot| &loot.items);
            let actual = items.iter().find(|(name, _)| name == item).map_or(0, |(_, n)| *n);
            let what = format!("{label} loot {item}");
            differ(what, expected.to_string(), actual.to_string(), *span);
        }
        for (slot, (expected, span)) in &candidate.misses {
            let actual = loot.and_then(|loot| loot.misses.get(*slot)).copied().unwrap_or(0);
            let (table, entry) =
                self.program.tables.as_slice().pity_name(*slot).unwrap_or(("?", "?"));
            let what = format!("{label} misses {table}.{entry}");
            differ(what, expected.to_string(), actual.to_string(), *span);
        }
        for ((table, entry), (expected, span)) in &candidate.eligible {
            let mask = self.decision.mask(self.program, candidate.at.fragment, *table);
            let actual = *entry < 64 && mask >> entry & 1 == 1;
            let status = |yes: bool| if yes { "eligible" } else { "not eligible" }.to_owned();
            let name = self.program.tables.get(usize::from(*table)).map_or("?".into(), |table| {
                let entry = table.entries.get(*entry).map_or("?", |entry| &entry.name);
                format!("{}.{entry}", table.name)
            });
            differ(format!("{label} entry {name}"), status(*expected), status(actual), *span);
        }
        // Report in source order.
        found.sort_by_key(|difference| (difference.span.file, difference.span.start));
        found
    }
}

/// Returns the fields that a case omits, with their default values.
#[must_use]
pub fn left_out(program: &Program, case: &Case) -> Vec<(String, String)> {
    let On::Trigger(trigger) = case.on else { return Vec::new() };
    let fields = program.triggers.get(usize::from(trigger)).map_or(&[][..], |def| &def.fields);
    let omitted = case.given.left_out.iter().filter_map(|slot| fields.get(usize::from(*slot)));
    omitted
        .map(|field| (field.name.clone(), text(program, field.slot.ty, field.slot.min)))
        .collect()
}

/// Returns the time and timer inputs that the trigger's rules read but the case does not set, with their
/// defaults: the Unix epoch, and inactive. Takes time linear in the size of the fragments.
#[must_use]
pub fn unsaid(program: &Program, case: &Case) -> Vec<(String, String)> {
    if case.given.now_ms.is_some() {
        return Vec::new();
    }
    let mut reads = Reads::default();
    for fragment in program.fragments.iter().filter(|fragment| fragment.on == case.on) {
        for rule in &fragment.rules {
            reads.add(&rule.when);
            for outcome in &rule.outcomes {
                outcome.payload.iter().for_each(|payload| reads.add(&payload.value));
                outcome.loot.iter().for_each(|loot| reads.add(&loot.count));
            }
        }
        fragment.masks.iter().flat_map(|mask| &mask.entries).for_each(|entry| reads.add(entry));
    }
    let is_set = |timer: u16| case.given.active.iter().any(|(known, _)| *known == timer);
    let time = reads.now.then(|| ("now".to_owned(), text(program, Type::Instant, 0)));
    let timers = reads.timers.iter().filter(|timer| !is_set(**timer));
    let timers = timers.filter_map(|timer| program.timers.get(usize::from(*timer)));
    let timers = timers.map(|timer| (format!("active({})", timer.name), "false".to_owned()));
    time.into_iter().chain(timers).collect()
}

/// Formats a raw value in rule language syntax.
pub(crate) fn text(program: &Program, ty: Type, raw: i64) -> String {
    Value::from_raw(ty, raw, &ProgramNames(program)).to_string()
}

/// Resolves enum and symbol indexes against a program.
pub(crate) struct ProgramNames<'a>(pub(crate) &'a Program);

impl ProgramNames<'_> {
    fn enum_def(&self, index: u16) -> Option<&EnumDef> {
        self.0.enums.get(usize::from(index))
    }
}

impl Names for ProgramNames<'_> {
    fn enum_value(&self, of: u16, index: u32) -> Option<&str> {
        self.enum_def(of)?.values.get(index as usize).map(String::as_str)
    }

    fn enum_index(&self, of: u16, name: &str) -> Option<u32> {
        let at = self.enum_def(of)?.values.iter().position(|value| value == name)?;
        u32::try_from(at).ok()
    }

    fn symbol(&self, index: u32) -> Option<&str> {
        self.0.symbols.get(index as usize).map(String::as_str)
    }

    fn symbol_index(&self, name: &str) -> Option<u32> {
        let at = self.0.symbols.iter().position(|symbol| symbol == name)?;
        u32::try_from(at).ok()
    }
}
