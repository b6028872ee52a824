//! A test's expectations: fired rules, outcomes with their values, and loot.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use super::{Expect, Meant, Reader, RuleAt, TableSet, Wanted};
use crate::ir::{Loot, On, OutcomeDef, Slot, Type};
use crate::lang::check::index::Symbol;
use crate::lang::declare::shape::{self, Block, Schema};
use crate::lang::limits::LOOT_COUNT_MAX;
use crate::lang::session::At;
use crate::lang::{Code, Diagnostic, Span, is_name};

pub(in crate::lang) const EXPECT: Schema = Schema {
    kind: "expect",
    labels: 1,
    required: &[],
    optional: &["rule", "payload", "rolls", "loot", "eligible", "not_eligible", "misses"],
    open: false,
    blocks: &[],
};

/// Maximum number of entry names searched for a spelling suggestion.
const KNOWN_COUNT_MAX: usize = 4_096;

/// Maximum count of one item per outcome: rolls × items per entry, including nested tables.
const ITEMS_MAX: i64 = 100_000_000_000;

impl<'c> Reader<'c, '_> {
    /// Reads `fired`, `not_fired` and `fired_exactly` of a test or row.
    pub(super) fn read_fired(&mut self, block: &Block, on: On, expect: &mut Expect) {
        if let Some((names, _)) = self.names(block, "fired") {
            let rules: Vec<_> =
                names.into_iter().filter_map(|at| self.resolve_rule(at, on)).collect();
            expect.fired.extend(rules);
        }
        if let Some((names, _)) = self.names(block, "not_fired") {
            let rules: Vec<_> =
                names.into_iter().filter_map(|at| self.resolve_rule(at, on)).collect();
            expect.not_fired.extend(rules);
        }
        if let Some((names, at)) = self.names(block, "fired_exactly") {
            let rules = names.into_iter().filter_map(|at| self.resolve_rule(at, on));
            let rules = rules.map(|(rule, _)| rule).collect();
            expect.exactly = Some((rules, self.session.span(at)));
        }
    }

    /// Resolves a rule name, and checks that the rule is on the test's trigger or timer.
    fn resolve_rule(&mut self, at: At, on: On) -> Option<(RuleAt, Span)> {
        let name = self.session.text(at);
        let Some(rule) = self.rules.get(name).copied() else {
            let rules = Rc::clone(&self.rules);
            self.report_unknown(at, "rule", name, rules.keys().copied());
            return None;
        };
        self.session.record_use(at, self.scope.rule_names.find(name).map(Symbol::Rule));
        let own = self.program.fragments.get(rule.fragment).map(|def| def.on);
        if own != Some(on) {
            let (own, on) =
                (own.map_or_else(String::new, |own| self.on_text(own)), self.on_text(on));
            self.session.error(
                Code::NotOfThisTest,
                at,
                format!("the rule {name} is on {own}, and this test is on {on}"),
                "only the rules of the test's own trigger or timer are evaluated",
                format!("name a rule on {on}, or write `on = {own}`"),
            );
            return None;
        }
        Some((rule, self.session.span(at)))
    }

    fn on_text(&self, on: On) -> String {
        match on {
            On::Trigger(index) => self
                .program
                .triggers
                .get(usize::from(index))
                .map_or("no trigger".into(), |t| t.name.clone()),
            On::Timer(index) => (self.program.timers.get(usize::from(index)))
                .map_or("?".into(), |timer| format!("timer.{}", timer.name)),
        }
    }

    pub(super) fn read_expect(&mut self, at: At, on: On) -> Option<Wanted> {
        let block = shape::read(self.session, at, &EXPECT);
        let label_at = *block.labels.first()?;
        let label = self.session.string(label_at);
        let rule = match block.value("rule") {
            None => None,
            Some(at) => Some(self.resolve_rule(at, on)?.0),
        };
        let by_name = self.outcomes.get(&on).map(Rc::clone).unwrap_or_default();
        let in_rule = |at: &RuleAt| rule.is_none_or(|rule| rule == *at);
        let candidate = by_name.get(label.as_str()).map_or(&[][..], Vec::as_slice);
        let candidate = candidate.iter().filter(|(at, _)| in_rule(at));
        if !self.try_reserve(label_at, candidate.clone().count()) {
            return None;
        }
        let candidates: Vec<Meant> = candidate
            .map(|(at, outcome)| Meant {
                at: *at,
                outcome: *outcome,
                payload: Vec::new(),
                rolls: None,
                loot: BTreeMap::new(),
                eligible: BTreeMap::new(),
                misses: BTreeMap::new(),
            })
            .collect();
        if candidates.is_empty() {
            let known =
                by_name.iter().filter(|(_, candidate)| candidate.iter().any(|(at, _)| in_rule(at)));
            let subject = match rule {
                Some(_) => "outcome of this rule called".to_owned(),
                None => format!("outcome of a rule on {} called", self.on_text(on)),
            };
            self.report_unknown(label_at, &subject, &label, known.map(|(name, _)| *name));
            return None;
        }
        let mut expected = Wanted { label, span: self.session.span(label_at), options: candidates };
        self.read_values(&block, &mut expected).then_some(expected)
    }

    /// Merges a row's values into the test's `expect` block. Returns false unless there is exactly one.
    pub(super) fn merge_row(&mut self, row: &Block, expect: &mut Expect) -> bool {
        let attributes = ["payload", "rolls", "loot", "eligible", "not_eligible", "misses"];
        let Some(first) = attributes.iter().find_map(|name| row.value(name)) else { return true };
        if !self.expects_valid {
            // The block that the row refers to may be the invalid one.
            return true;
        }
        let [expected] = &mut expect.outcomes[..] else {
            if !self.failed() {
                let count = expect.outcomes.len();
                self.session.error(
                    Code::UnclearCase,
                    first,
                    format!(
                        "a row with values for an outcome, in a test with {count} `expect` blocks"
                    ),
                    "the values of a row complete the one `expect` block of its test",
                    "leave exactly one `expect \"name\" {}` beside `cases`, or split the test",
                );
            }
            return false;
        };
        let mut completed = expected.clone();
        if self.read_values(row, &mut completed) {
            *expected = completed;
        }
        true
    }

    /// Sets the expected values on each candidate, and drops candidates that cannot have them. Reports an
    /// error and returns false if none remains.
    fn read_values(&mut self, block: &Block, expected: &mut Wanted) -> bool {
        let lists = ["payload", "loot", "eligible", "not_eligible", "misses"];
        let lists = lists.iter().filter_map(|name| block.value(name));
        let count = lists.map(|at| self.session.children(at).len()).sum::<usize>();
        if let Some((at, _)) = block.attributes.first()
            && !self.try_reserve(*at, count.saturating_mul(expected.options.len()))
        {
            return false;
        }
        for (name_at, value_at) in self.pairs(block, "payload") {
            let name = self.session.text(name_at);
            let index_in = |reader: &Self, candidate: &Meant| {
                reader.def(candidate)?.payload.iter().position(|value| value.name == name)
            };
            let mut known: Vec<&str> = Vec::new();
            for def in expected.options.iter().filter_map(|candidate| self.def(candidate)) {
                known.extend(def.payload.iter().map(|value| value.name.as_str()));
            }
            expected.options.retain(|candidate| index_in(self, candidate).is_some());
            let Some(first) = expected.options.first() else {
                known.sort_unstable();
                known.dedup();
                let subject = format!("payload value of {} called", expected.label);
                self.report_unknown(name_at, &subject, name, known.into_iter());
                return false;
            };
            // Rules may use different types for one payload name. The first candidate's type applies.
            let ty =
                index_in(self, first).and_then(|at| self.def(first)?.payload.get(at)).map(|v| v.ty);
            let Some(ty) = ty else { return false };
            let Some(value) = self.literal(value_at, ty, name) else { return false };
            let span = self.session.span(value_at);
            let mut candidates = std::mem::take(&mut expected.options);
            candidates.retain_mut(|candidate| {
                let Some(at) = index_in(self, candidate) else { return false };
                let own = self.def(candidate).and_then(|def| def.payload.get(at)).map(|v| v.ty);
                candidate.payload.retain(|(index, ..)| *index != at);
                candidate.payload.push((at, value, span));
                own == Some(ty)
            });
            expected.options = candidates;
        }
        self.read_loot(block, expected)
    }

    fn def(&self, candidate: &Meant) -> Option<&'c OutcomeDef> {
        let rules = &self.program.fragments.get(candidate.at.fragment)?.rules;
        rules.get(candidate.at.rule)?.outcomes.get(candidate.outcome)
    }

    fn read_loot(&mut self, block: &Block, expected: &mut Wanted) -> bool {
        let attributes = ["rolls", "loot", "eligible", "not_eligible", "misses"];
        let Some(first) = attributes.iter().find_map(|name| block.value(name)) else { return true };
        let rolls = |reader: &Self, candidate: &Meant| {
            reader.def(candidate).and_then(|def| def.loot.as_ref()).map(|loot| loot.table)
        };
        expected.options.retain(|candidate| rolls(self, candidate).is_some());
        let Some(table) = expected.options.first().and_then(|candidate| rolls(self, candidate))
        else {
            self.session.error(
                Code::NotOfThisTest,
                first,
                format!("the outcome {} rolls no loot table", expected.label),
                "an outcome rolls a table when it has `table = …`",
                "expect `payload` values, or name the outcome that rolls",
            );
            return false;
        };
        if let Some(at) = block.value("rolls") {
            let slot = Slot { ty: Type::Int, min: 0, max: LOOT_COUNT_MAX };
            let Some(value) = self.literal_in_range(at, &slot, "rolls") else { return false };
            let span = self.session.span(at);
            expected.options.iter_mut().for_each(|candidate| candidate.rolls = Some((value, span)));
        }
        for (name_at, value_at) in self.pairs(block, "loot") {
            let item_tables = self.item_tables();
            let key = self.session.text(name_at);
            let name = match item_tables.contains_key(key) {
                true => key,
                false => self.item_of(table, key).unwrap_or(key),
            };
            let intersects = |reachable: &TableSet, tables: &BTreeSet<u16>| {
                tables.iter().any(|t| reachable.contains(*t))
            };
            let mut candidates = std::mem::take(&mut expected.options);
            candidates.retain(|candidate| {
                let Some(table) = rolls(self, candidate) else { return false };
                item_tables
                    .get(name)
                    .is_some_and(|tables| intersects(&self.reachable(table), tables))
            });
            expected.options = candidates;
            if expected.options.is_empty() {
                let reachable = self.reachable(table);
                let known = item_tables.iter().filter(|(_, tables)| intersects(&reachable, tables));
                let known: Vec<&str> = known.map(|(item, _)| *item).collect();
                // The author may have written an entry's name instead of its item.
                let entries = self.program.tables.get(usize::from(table));
                let entry = entries.and_then(|def| def.entries.iter().find(|e| e.name == name));
                let item = entry.and_then(|entry| match &entry.loot {
                    Loot::Item(item) => Some(item.as_str()),
                    Loot::Table(_) => None,
                });
                let subject = format!("item in {} called", self.table_name(table));
                self.unknown_with_hint(name_at, &subject, name, item, known.into_iter());
                return false;
            }
            let slot = Slot { ty: Type::Int, min: 0, max: ITEMS_MAX };
            let Some(count) = self.literal_in_range(value_at, &slot, name) else { return false };
            let span = self.session.span(value_at);
            for candidate in &mut expected.options {
                candidate.loot.insert(name.to_owned(), (count.unsigned_abs(), span));
            }
        }
        for (slot, count, at) in self.read_misses(block, "misses") {
            let span = self.session.span(at);
            for candidate in &mut expected.options {
                candidate.misses.insert(slot, (count, span));
            }
        }
        for (attribute, is_eligible) in [("eligible", true), ("not_eligible", false)] {
            let Some((names, _)) = self.names(block, attribute) else { continue };
            for at in names {
                if !self.read_eligibility(at, table, is_eligible, expected) {
                    return false;
                }
            }
        }
        true
    }

    /// Resolves an entry name to its item, for item ids that are not valid object keys.
    fn item_of(&mut self, table: u16, entry: &str) -> Option<&'c str> {
        let reachable = self.reachable(table);
        let tables =
            (0..).zip(&self.program.tables).filter(|(index, _)| reachable.contains(*index));
        let mut entries = tables.flat_map(|(_, def)| &def.entries);
        entries.find_map(|known| match &known.loot {
            Loot::Item(item) if known.name == entry && !is_name(item) => Some(item.as_str()),
            _ => None,
        })
    }

    /// Records the expected eligibility of `entry` in the outcome's table, or of a nested `table.entry`.
    fn read_eligibility(
        &mut self,
        at: At,
        table: u16,
        is_eligible: bool,
        expected: &mut Wanted,
    ) -> bool {
        let text = self.session.text(at);
        let (inner, name) = match text.split_once('.') {
            Some((inner, name)) => (Some(inner), name),
            None => (None, text),
        };
        let program = self.program;
        let span = self.session.span(at);
        let mut resolved = None;
        let mut candidates = std::mem::take(&mut expected.options);
        candidates.retain_mut(|candidate| {
            let Some(own) = self.def(candidate).and_then(|def| def.loot.as_ref()) else {
                return false;
            };
            let owner = match inner {
                None => Some(own.table),
                Some(inner) => (self.scope.table_names.find(inner))
                    .and_then(|index| u16::try_from(index).ok())
                    .filter(|inner| self.reachable(own.table).contains(*inner)),
            };
            let found = owner.and_then(|owner| {
                let entries = &program.tables.get(usize::from(owner))?.entries;
                Some((owner, entries.iter().position(|entry| entry.name == name)?))
            });
            if let Some((owner, entry)) = found {
                candidate.eligible.insert((owner, entry), (is_eligible, span));
            }
            resolved = found.or(resolved);
            found.is_some()
        });
        expected.options = candidates;
        if let Some((table, entry)) = resolved {
            let table = usize::from(table);
            self.session.record_use(at, Symbol::Entry(table, entry));
            if inner.is_some() {
                self.session.record_segment_use(at, 0, Symbol::Table(table));
            }
        }
        if expected.options.is_empty() {
            let reachable = self.reachable(table);
            let mut reached: Vec<_> = (0..)
                .zip(&program.tables)
                .filter(|(owner, _)| reachable.contains(*owner))
                .collect();
            reached.sort_by_key(|(owner, _)| *owner != table);
            let known: Vec<String> = (reached.into_iter().flat_map(|(owner, def)| {
                def.entries.iter().map(move |entry| match owner == table {
                    true => entry.name.clone(),
                    false => format!("{}.{}", def.name, entry.name),
                })
            }))
            .take(KNOWN_COUNT_MAX)
            .collect();
            let def = program.tables.get(usize::from(table));
            let drops_item = |entry: &&crate::ir::EntryDef| matches!(&entry.loot, Loot::Item(item) if item == text);
            let candidate = def.and_then(|def| def.entries.iter().find(drops_item));
            let candidate = candidate.map(|entry| entry.name.as_str());
            let subject = format!("entry in {} called", self.table_name(table));
            self.unknown_with_hint(at, &subject, text, candidate, known.iter().map(String::as_str));
            return false;
        }
        true
    }

    fn table_name(&self, index: u16) -> &'c str {
        self.program.tables.get(usize::from(index)).map_or("?", |table| &table.name)
    }

    /// Returns the tables reachable from `table`, including itself (cached). Tolerates cycles, because
    /// editors analyze invalid programs too.
    fn reachable(&mut self, table: u16) -> Rc<TableSet> {
        let program = self.program;
        let find = || {
            let mut reachable = TableSet::default();
            let mut stack = vec![table];
            while let Some(next) = stack.pop() {
                let entries = program.tables.get(usize::from(next)).map(|def| &def.entries);
                let entries = entries.filter(|_| reachable.insert(next)).into_iter().flatten();
                stack.extend(entries.filter_map(|entry| match entry.loot {
                    Loot::Table(inner) => Some(inner),
                    Loot::Item(_) => None,
                }));
            }
            Rc::new(reachable)
        };
        Rc::clone(self.reachable.entry(table).or_insert_with(find))
    }

    /// Returns the tables that drop each item, by item name (cached).
    fn item_tables(&mut self) -> Rc<BTreeMap<&'c str, BTreeSet<u16>>> {
        let program = self.program;
        let find = || {
            let mut item_tables: BTreeMap<&str, BTreeSet<u16>> = BTreeMap::new();
            for (index, def) in (0..).zip(&program.tables) {
                for entry in &def.entries {
                    if let Loot::Item(item) = &entry.loot {
                        item_tables.entry(item).or_default().insert(index);
                    }
                }
            }
            Rc::new(item_tables)
        };
        Rc::clone(self.item_tables.get_or_insert_with(find))
    }

    /// Reports a rule that is expected both to fire and not to fire.
    pub(super) fn check_contradictions(&mut self, expect: &Expect) {
        if self.failed() {
            // After an error the expectations are incomplete, so a contradiction may be spurious.
            return;
        }
        // Reversed, so that the first duplicate wins.
        let excluded: BTreeMap<RuleAt, Span> = expect.not_fired.iter().rev().copied().collect();
        let exactly = expect.exactly.iter().flat_map(|(rules, _)| rules);
        let exactly: BTreeSet<RuleAt> = exactly.copied().collect();
        let is_exactly = |rule: &RuleAt| exactly.contains(rule);
        let excluded_by = |rule: &RuleAt| -> Option<Span> {
            let explicit = excluded.get(rule).copied();
            let outside = expect.exactly.as_ref().filter(|_| !is_exactly(rule));
            explicit.or(outside.map(|(_, span)| *span))
        };
        let mut conflict = None;
        for (rule, span) in &expect.fired {
            conflict = conflict.or_else(|| excluded_by(rule).map(|other| (*span, other)));
        }
        for (rule, span) in &expect.not_fired {
            let exactly = expect.exactly.as_ref().filter(|_| is_exactly(rule));
            conflict = conflict.or(exactly.map(|(_, other)| (*span, *other)));
        }
        for expected in &expect.outcomes {
            let excluded: Option<Vec<Span>> =
                expected.options.iter().map(|candidate| excluded_by(&candidate.at)).collect();
            let excluded = excluded.and_then(|spans| spans.first().copied());
            conflict = conflict.or(excluded.map(|other| (expected.span, other)));
        }
        if let Some((span, other)) = conflict {
            let cause = "no decision can meet both, so the test could never pass";
            self.session.report(
                Diagnostic::error(
                    Code::ContraryTest,
                    span,
                    "a rule is expected both to fire and not to fire",
                )
                .label(other, "this expectation contradicts it")
                .cause(cause)
                .help("remove one of the two"),
            );
        }
    }
}
