//! Compiles `test` blocks to cases: resolves names and checks values against their ranges.
//!
//! Each row of `cases` inherits and overrides its test's inputs and expectations. Tests are read after the
//! program is built, so they can neither change it nor fail its build.

mod case;
pub(crate) mod expect;
mod inputs;
mod values;

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use super::declare::constant;
use super::declare::scope::Scope;
use super::declare::shape::{self, Block, Schema};
use super::diagnostics::names;
use super::session::{At, Session};
use super::syntax::tree::{NodeKind, Tree};
use super::{Code, Diagnostic, Span, TEST_SUFFIX};
use crate::ir::{On, Program};
use values::Values;

pub use case::{
    CASE_COUNT_MAX, CASES_READ_MAX, CASES_SIZE_MAX, Case, EXPECT_COUNT_MAX, Expect, Given, Meant,
    ROW_COUNT_MAX, RuleAt, TEST_COUNT_MAX, TEST_NAME_BYTES_MAX, Wanted,
};

pub(crate) const TEST: Schema = Schema {
    kind: "test",
    labels: 1,
    required: &["on"],
    optional: &[
        "trigger",
        "params",
        "rates",
        "active",
        "seed",
        "player",
        "audience",
        "arm",
        "zone",
        "shard",
        "pity",
        "now",
        "fired",
        "not_fired",
        "fired_exactly",
        "values",
        "variants",
        "cases",
    ],
    open: false,
    blocks: &["expect"],
};

/// A test of parameters only, which needs no `on`.
const PARAM_TEST: Schema = Schema {
    required: &[],
    optional: &[
        "active", "player", "audience", "arm", "zone", "shard", "now", "values", "variants",
        "cases",
    ],
    blocks: &[],
    ..TEST
};

pub(crate) const ROW: Schema = Schema {
    kind: "cases",
    labels: 0,
    required: &[],
    optional: &[
        "name",
        "trigger",
        "params",
        "rates",
        "active",
        "seed",
        "player",
        "audience",
        "arm",
        "zone",
        "shard",
        "pity",
        "now",
        "fired",
        "not_fired",
        "fired_exactly",
        "values",
        "variants",
        "payload",
        "rolls",
        "loot",
        "eligible",
        "not_eligible",
        "misses",
    ],
    open: false,
    blocks: &[],
};

pub(crate) fn is_test_file(session: &Session<'_>, at: At) -> bool {
    session.files.get(at.file as usize).is_some_and(|file| file.is_test())
}

/// Reports a declaration other than `test` in a test file.
pub(crate) fn report_non_test(session: &mut Session<'_>, at: At) {
    let name = session.text(at);
    session.error(
        Code::NotATest,
        at,
        format!("`{name}` in a test file"),
        format!(
            "files that end in {TEST_SUFFIX} are left out of the build, so they may contain only tests"
        ),
        format!("move it to a file that ends in {}", super::SUFFIX),
    );
}

/// Reads every test of every file.
pub(crate) fn read(session: &mut Session<'_>, scope: &Scope, program: &Program) -> Vec<Case> {
    let mut reader = Reader::new(session, scope, program);
    let mut seen: BTreeMap<String, At> = BTreeMap::new();
    let mut count = 0;
    for file in 0..reader.session.files.len() as u32 {
        for at in reader.session.children(At { file, node: Tree::ROOT }) {
            let is_test = reader.session.kind(at) == NodeKind::Block
                && (reader.session.child(at, 0))
                    .is_some_and(|name| reader.session.text(name) == "test");
            if !is_test {
                continue;
            }
            count += 1;
            if count > TEST_COUNT_MAX {
                reader.report_too_many(at, "test", TEST_COUNT_MAX);
                return reader.cases;
            }
            if reader.read_test(at, &mut seen).is_err() {
                return reader.cases;
            }
        }
    }
    reader.cases
}

pub(crate) struct Reader<'c, 'a> {
    session: &'c mut Session<'a>,
    scope: &'c Scope,
    program: &'c Program,
    rules: Rc<BTreeMap<&'c str, RuleAt>>,
    /// The outcomes of the rules on each trigger and timer.
    outcomes: BTreeMap<On, Rc<ByName<'c>>>,
    cases: Vec<Case>,
    /// Total [`Case::size`] of `cases`.
    size: usize,
    /// Upper bound on the size of the `expect` blocks of the current test or row.
    pending: usize,
    /// Sum of `pending` over all tests so far.
    scanned: usize,
    /// Whether all `expect` blocks of the current test are valid.
    expects_valid: bool,
    limit_reached: bool,
    /// Cache of the tables reachable from each table.
    reachable: BTreeMap<u16, Rc<TableSet>>,
    /// Cache of the tables that drop each item.
    item_tables: Option<Rc<BTreeMap<&'c str, BTreeSet<u16>>>>,
    /// Error count before the current test or row.
    errors_before: usize,
}

/// A bit set of loot table indices.
#[derive(Default)]
struct TableSet(Vec<u64>);

impl TableSet {
    /// Returns false if `table` was already present.
    fn insert(&mut self, table: u16) -> bool {
        let (word, bit) = (usize::from(table / 64), 1 << (table % 64));
        if self.0.len() <= word {
            self.0.resize(word + 1, 0);
        }
        let word = self.0.get_mut(word);
        word.is_some_and(|word| std::mem::replace(word, *word | bit) & bit == 0)
    }

    fn contains(&self, table: u16) -> bool {
        self.0.get(usize::from(table / 64)).is_some_and(|word| word >> (table % 64) & 1 == 1)
    }
}

/// Outcomes of the program by their name.
type ByName<'c> = BTreeMap<&'c str, Vec<(RuleAt, usize)>>;

fn size_message(size: usize) -> String {
    format!(
        "the test cases together name {size} rules, outcomes and values, limit {CASES_SIZE_MAX}"
    )
}

/// The limit on case count, total size or errors was reached and reported. No more tests are read.
struct LimitReached;

impl<'c, 'a> Reader<'c, 'a> {
    fn new(session: &'c mut Session<'a>, scope: &'c Scope, program: &'c Program) -> Self {
        let mut rules = BTreeMap::new();
        let mut outcomes: BTreeMap<On, ByName<'_>> = BTreeMap::new();
        for (fragment, def) in program.fragments.iter().enumerate() {
            let outcomes = outcomes.entry(def.on).or_default();
            for (rule, def) in def.rules.iter().enumerate() {
                let at = RuleAt { fragment, rule };
                rules.insert(def.name.as_str(), at);
                for (outcome, def) in def.outcomes.iter().enumerate() {
                    outcomes.entry(def.name.as_str()).or_default().push((at, outcome));
                }
            }
        }
        let outcomes = outcomes.into_iter().map(|(on, by_name)| (on, Rc::new(by_name))).collect();
        let rules = Rc::new(rules);
        let (size, pending, limit_reached, item_tables, errors_before) = (0, 0, false, None, 0);
        let (cases, reachable) = (Vec::new(), BTreeMap::new());
        Reader {
            session,
            scope,
            program,
            rules,
            outcomes,
            cases,
            size,
            pending,
            scanned: 0,
            expects_valid: true,
            limit_reached,
            reachable,
            item_tables,
            errors_before,
        }
    }

    /// Whether the current test or row has an error, so that follow-on errors are suppressed.
    fn failed(&self) -> bool {
        self.session.error_count() > self.errors_before
    }

    fn report_too_many(&mut self, at: At, subject: &str, limit: usize) {
        self.session.error(
            Code::TooMany,
            at,
            format!("one {subject} more than the limit of {limit}"),
            "the cost of a test run is limited",
            "remove some, or split the rule set",
        );
    }

    fn read_test(&mut self, at: At, seen: &mut BTreeMap<String, At>) -> Result<(), LimitReached> {
        if self.session.is_full() {
            return Err(LimitReached);
        }
        self.errors_before = self.session.error_count();
        (self.pending, self.expects_valid) = (0, true);
        let keys = self.session.children(at).into_iter().filter_map(|at| self.session.child(at, 0));
        let has_rules =
            keys.map(|key| self.session.text(key)).any(|key| !PARAM_TEST.optional.contains(&key));
        let needs_on = has_rules || !values::are_expected(self.session, at);
        let block = shape::read(self.session, at, if needs_on { &TEST } else { &PARAM_TEST });
        let name = block.labels.first().and_then(|label| self.read_name(*label, seen));
        let Some(on) = block
            .value("on")
            .and_then(|at| super::lower::program::resolve_on(self.session, self.scope, at))
            .or((!needs_on).then_some(On::Trigger(u16::MAX)))
        else {
            return Ok(());
        };
        let mut given = self.default_inputs(on);
        self.read_inputs(&block, on, &mut given);
        let mut values = Values::default();
        self.read_targeting(&block, on, &mut given, &mut values);
        let mut expect = Expect::default();
        self.read_fired(&block, on, &mut expect);
        if let Some((_, excess)) = block.blocks.get(EXPECT_COUNT_MAX) {
            self.report_too_many(*excess, "`expect` of this test", EXPECT_COUNT_MAX);
        }
        for (_, inner) in block.blocks.iter().take(EXPECT_COUNT_MAX) {
            let expected = self.read_expect(*inner, on);
            self.expects_valid &= expected.is_some();
            expect.outcomes.extend(expected);
            if self.limit_reached {
                return Err(LimitReached);
            }
        }
        let test = name.unwrap_or_default();
        match block.value("cases") {
            None => {
                self.check_contradictions(&expect);
                if block.incomplete {
                    return Ok(());
                }
                self.push(Case { test, row: None, span: block.header, on, given, expect }, &values)
            }
            Some(rows) => self.read_rows(rows, &test, on, &given, &expect, &values),
        }
    }

    fn read_rows(
        &mut self,
        at: At,
        test: &str,
        on: On,
        given: &Given,
        expect: &Expect,
        values: &Values,
    ) -> Result<(), LimitReached> {
        let rows = self.session.children(at);
        let is_table = self.session.kind(at) == NodeKind::List
            && !rows.is_empty()
            && rows.iter().all(|row| self.session.kind(*row) == NodeKind::Object);
        if !is_table {
            self.session.error(
                Code::WrongShape,
                at,
                "`cases` is not a list of rows",
                "each row overrides the test's inputs and expectations",
                "write `cases = [ { trigger = { level = 50 }, fired = [crypt_drop] } ]`",
            );
            return Ok(());
        }
        if let Some(excess) = rows.get(ROW_COUNT_MAX) {
            self.report_too_many(*excess, "row of this test", ROW_COUNT_MAX);
        }
        let mut names: BTreeMap<String, At> = BTreeMap::new();
        let failed = self.failed();
        let mut unambiguous = true;
        for (number, row_at) in rows.into_iter().take(ROW_COUNT_MAX).enumerate() {
            if self.session.is_full() {
                return Err(LimitReached);
            }
            // An error in the test itself also suppresses follow-on errors in its rows.
            if unambiguous && !failed {
                self.errors_before = self.session.error_count();
            }
            let row = shape::object(self.session, row_at, &ROW);
            let (mut given, mut expect) = (given.clone(), expect.clone());
            self.read_inputs(&row, on, &mut given);
            let mut values = values.clone();
            self.read_targeting(&row, on, &mut given, &mut values);
            self.read_fired(&row, on, &mut expect);
            // A wrong number of `expect` blocks is reported for the first row only.
            if unambiguous {
                self.pending = 0;
                unambiguous = self.merge_row(&row, &mut expect);
                if self.limit_reached {
                    return Err(LimitReached);
                }
            }
            self.check_contradictions(&expect);
            let name = match row.value("name") {
                Some(at) => self.read_name(at, &mut names),
                None => None,
            };
            let name = name.unwrap_or_else(|| (number + 1).to_string());
            let (test, span) = (test.to_owned(), self.session.span(row_at));
            self.push(Case { test, row: Some(name), span, on, given, expect }, &values)?;
        }
        Ok(())
    }

    fn push(&mut self, mut case: Case, values: &Values) -> Result<(), LimitReached> {
        self.resolve_values(&mut case, values);
        let expect = &case.expect;
        let is_empty = expect.fired.is_empty()
            && expect.not_fired.is_empty()
            && expect.exactly.is_none()
            && expect.outcomes.is_empty()
            && values.expected.is_empty();
        if is_empty && !self.failed() {
            self.session.report(
                Diagnostic::error(Code::NoExpectation, case.span, "this test expects nothing")
                    .cause("it would pass whatever the rules do")
                    .help("add `fired = […]`, `not_fired = […]`, `fired_exactly = […]` or an `expect` block"),
            );
        }
        self.size = self.size.saturating_add(case.size() + values.expected.len());
        let message = if self.cases.len() == CASE_COUNT_MAX {
            format!("one case more than the limit of {CASE_COUNT_MAX}")
        } else if self.size > CASES_SIZE_MAX {
            size_message(self.size)
        } else {
            self.cases.push(case);
            return Ok(());
        };
        self.report_limit(case.span, message);
        Err(LimitReached)
    }

    fn report_limit(&mut self, span: Span, message: String) {
        self.session.report(
            Diagnostic::error(Code::TooMany, span, message)
                .cause("the cost of a test run is limited")
                .help("restrict each `expect` to one rule with `rule = …`, or split the rule set"),
        );
    }

    /// Charges `extra` against the size limits before allocating. Reports an error and returns false if a
    /// limit is exceeded.
    fn try_reserve(&mut self, at: At, extra: usize) -> bool {
        self.pending = self.pending.saturating_add(extra);
        self.scanned = self.scanned.saturating_add(extra);
        let size = self.size.saturating_add(self.pending);
        let message = if size > CASES_SIZE_MAX {
            size_message(size)
        } else if self.scanned > CASES_READ_MAX {
            let read = self.scanned;
            format!(
                "the test cases together could match {read} outcomes and values, limit {CASES_READ_MAX}"
            )
        } else {
            return !self.limit_reached;
        };
        if !self.limit_reached {
            self.limit_reached = true;
            let span = self.session.span(at);
            self.report_limit(span, message);
        }
        !self.limit_reached
    }

    /// Validates the name of a test or row, and reports duplicates.
    fn read_name(&mut self, at: At, seen: &mut BTreeMap<String, At>) -> Option<String> {
        let name = constant::text(self.session, at, "the name")?;
        let valid = name.trim() == name && !name.is_empty() && !name.chars().any(char::is_control);
        if !valid || name.len() > TEST_NAME_BYTES_MAX {
            let message = if valid {
                format!("a test name of {} bytes, limit {TEST_NAME_BYTES_MAX}", name.len())
            } else {
                format!("\"{}\" is not a valid test name", constant::shorten(&name))
            };
            self.session.error(
                Code::TestName,
                at,
                message,
                "the name is printed on one line when the test fails",
                "describe the expected behavior, for example \"a lich outside the crypt gives nothing\"",
            );
            return None;
        }
        if let Some(first) = seen.get(&name) {
            let (first, span) = (self.session.span(*first), self.session.span(at));
            self.session.report(
                Diagnostic::error(
                    Code::DuplicateTest,
                    span,
                    format!("a second test is called \"{}\"", constant::shorten(&name)),
                )
                .label(first, "the first one is here")
                .cause("a failure report could not distinguish them")
                .help("rename one of them to show how they differ"),
            );
        }
        seen.insert(name.clone(), at);
        Some(name)
    }

    fn report_unknown<'n>(
        &mut self,
        at: At,
        subject: &str,
        name: &str,
        known: impl Iterator<Item = &'n str> + Clone,
    ) {
        self.unknown_with_hint(at, subject, name, None, known);
    }

    /// Reports an unknown name. `suggestion` takes precedence over a spelling search in `known`.
    fn unknown_with_hint<'n>(
        &mut self,
        at: At,
        subject: &str,
        name: &str,
        suggestion: Option<&str>,
        known: impl Iterator<Item = &'n str> + Clone,
    ) {
        // Suggest `gem` for `chest.gem`.
        let last = name.rsplit('.').next().unwrap_or(name);
        // Suggest `chest.gem` for `gem`.
        let within = |known: &&str| known.rsplit_once('.').is_some_and(|(_, own)| own == name);
        let near = known.clone().find(|known| *known == last);
        let suggestion = match suggestion.or(near).or_else(|| known.clone().find(within)) {
            Some(known) => Some(known.to_owned()),
            None => self.session.similar(name, known.clone()),
        };
        let all: Vec<&str> = known.clone().take(8).collect();
        let name = constant::shorten(name);
        self.session.error(
            Code::UnknownInTest,
            at,
            match subject.strip_prefix("field of ") {
                Some(owner) => format!("there is no field `{name}` of {owner}"),
                None => format!("there is no {subject} `{name}`"),
            },
            match (all.is_empty(), known.count() > all.len()) {
                (true, _) => "none is available here".to_owned(),
                (false, true) => format!("available names include {}", shape::list(&all)),
                (false, false) => format!("available: {}", shape::list(&all)),
            },
            match suggestion {
                Some(suggestion) => format!("did you mean `{suggestion}`?"),
                None => "correct the name, or remove it".to_owned(),
            },
        );
    }

    /// The pairs of `name = { a = 1, b = 2 }`.
    fn pairs(&mut self, block: &Block, name: &str) -> Vec<(At, At)> {
        match block.value(name) {
            Some(at) => self.pairs_of(at, name),
            None => Vec::new(),
        }
    }

    fn pairs_of(&mut self, at: At, name: &str) -> Vec<(At, At)> {
        if self.session.kind(at) != NodeKind::Object {
            let snippet = constant::shorten(self.session.text(at));
            self.session.error(
                Code::WrongShape,
                at,
                format!("`{name}` is `{snippet}`, not an object"),
                "an object is a set of `name = value` pairs in braces",
                format!("write `{name} = {{ name = value }}`"),
            );
            return Vec::new();
        }
        let mut pairs: Vec<(At, At)> = Vec::new();
        for pair in self.session.children(at) {
            let (Some(name), Some(value)) =
                (self.session.child(pair, 0), self.session.child(pair, 1))
            else {
                continue;
            };
            let text = self.session.text(name);
            if let Some((first, _)) = pairs.iter().find(|(n, _)| self.session.text(*n) == text) {
                let (first, span) = (self.session.span(*first), self.session.span(name));
                self.session.report(
                    Diagnostic::error(
                        Code::DuplicateAttribute,
                        span,
                        format!("`{text}` is given twice"),
                    )
                    .label(first, "given here first")
                    .cause("only one of the values can apply")
                    .help("remove one of them"),
                );
                continue;
            }
            pairs.push((name, value));
        }
        pairs
    }

    /// The bare names of `name = [a, b]`.
    fn names(&mut self, block: &Block, name: &str) -> Option<(Vec<At>, At)> {
        let at = block.value(name)?;
        let elements = self.session.children(at);
        let bare = elements.iter().all(|at| self.session.kind(*at) == NodeKind::Path);
        if self.session.kind(at) != NodeKind::List || !bare {
            let snippet = constant::shorten(self.session.text(at));
            let suggestion = match self.session.kind(at) {
                NodeKind::List => self.suggest_names(&elements),
                _ => self.suggest_names(&[at]),
            };
            self.session.error(
                Code::WrongShape,
                at,
                format!("`{name}` is `{snippet}`, not a list of names"),
                "the names go in square brackets, without quotes",
                format!(
                    "write `{name} = [{}]`",
                    suggestion.unwrap_or_else(|| "crypt_drop".to_owned())
                ),
            );
            return None;
        }
        Some((elements.into_vec(), at))
    }

    /// Formats possibly quoted names as a list of bare names. Returns `None` if an element is not a name, or
    /// the list is empty or too long.
    fn suggest_names(&self, elements: &[At]) -> Option<String> {
        let name = |at: &At| {
            let kind = self.session.kind(*at);
            let name = match kind {
                NodeKind::Path => self.session.text(*at).to_owned(),
                NodeKind::Text => self.session.string(*at),
                _ => return None,
            };
            let is_bool = match kind {
                NodeKind::Path => names::suggest_bool(&name).is_some(),
                _ => matches!(name.as_str(), "true" | "false"),
            };
            (names::is_dotted(&name) && !is_bool).then_some(name)
        };
        let named: Option<Vec<String>> = elements.iter().map(name).collect();
        let all = named.filter(|all| !all.is_empty())?.join(", ");
        (all.len() <= 80).then_some(all)
    }
}
