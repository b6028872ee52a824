//! Compiled test cases: inputs and expectations.

use std::collections::BTreeMap;

use crate::ir::{On, Program};
use crate::lang::Span;
use crate::scope::Scope;

/// Maximum number of tests in a rule set.
pub const TEST_COUNT_MAX: usize = 4_096;
/// Maximum number of rows in a test's `cases`.
pub const ROW_COUNT_MAX: usize = 1_024;
/// Maximum number of cases in a rule set, including rows.
pub const CASE_COUNT_MAX: usize = 16_384;
/// Maximum total [`Case::size`] of a rule set.
pub const CASES_SIZE_MAX: usize = 1 << 20;
/// Limit on the work of resolving all `expect` blocks: candidate outcomes times expected values. Tests with
/// errors count too.
pub const CASES_READ_MAX: usize = 16 * CASES_SIZE_MAX;
/// Maximum number of `expect` blocks in a test.
pub const EXPECT_COUNT_MAX: usize = 32;
/// Maximum length of a test name, in bytes.
pub const TEST_NAME_BYTES_MAX: usize = 128;

/// The inputs and expected results of one evaluation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Case {
    /// The test's name.
    pub test: String,
    /// The row's name, or its number from 1; absent when the test has no table.
    pub row: Option<String>,
    /// The test's first line, or the row.
    pub span: Span,
    /// The trigger or timer to evaluate. A test without `on` has a trigger index that does not exist.
    pub on: On,
    /// The inputs of the evaluation.
    pub given: Given,
    /// The expected results.
    pub expect: Expect,
}

impl Case {
    /// Returns the size of the case: its parameters, timers, miss counts, expected rules, and candidate
    /// outcomes with their values. A row includes everything inherited from its test. Linear in the number of
    /// outcomes.
    #[must_use]
    pub fn size(&self) -> usize {
        let (given, expect) = (&self.given, &self.expect);
        let rules = expect.fired.len()
            + expect.not_fired.len()
            + expect.exactly.as_ref().map_or(0, |(rules, _)| rules.len());
        let options = expect.outcomes.iter().flat_map(|expected| &expected.options);
        let values = options.map(|candidate| {
            let (payload, loot) = (candidate.payload.len(), candidate.loot.len());
            1 + payload + loot + candidate.eligible.len() + candidate.misses.len()
        });
        let inputs = given.params.len() + given.active.len() + given.pity.len();
        inputs + rules + values.sum::<usize>()
    }

    /// Returns the display name: `test`, or `test › row`.
    #[must_use]
    pub fn name(&self) -> String {
        match &self.row {
            None => self.test.clone(),
            Some(row) => format!("{} › {row}", self.test),
        }
    }
}

/// The inputs of one evaluation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Given {
    /// The trigger's fields in slot order. Omitted fields have their minimum value.
    pub fields: Vec<i64>,
    /// Slots of the omitted fields.
    pub left_out: Vec<u16>,
    /// Parameter values that replace those of `scope`, at most one per slot: the test's own, and those of the
    /// targeted overrides that match.
    pub params: Vec<(u16, i64)>,
    /// The value of every counter; 0 if omitted.
    pub rates: Vec<i64>,
    /// Timers forced active or inactive, by index. Other timers follow their schedule at `now`.
    pub active: Vec<(u16, bool)>,
    /// The seed for random draws.
    pub seed: u64,
    /// The player id, for `bucket`, audiences and experiments.
    pub player: u64,
    /// The game's zone and shard.
    pub scope: Scope,
    /// Miss counts before the evaluation, by slot of [`crate::loot::Tables::pity`]; 0 if omitted.
    pub pity: Vec<(usize, u32)>,
    /// The time in milliseconds. If `None`, only timers forced by `active` are active.
    pub now_ms: Option<i64>,
}

impl Given {
    pub(crate) fn is_active(&self, program: &Program, timer: u16) -> bool {
        let explicit = self.active.iter().find(|(of, _)| *of == timer).map(|(_, active)| *active);
        let scheduled = program.timers.get(usize::from(timer)).zip(self.now_ms);
        explicit.unwrap_or_else(|| {
            scheduled
                .is_some_and(|(def, now)| crate::schedule::active_at(&program.ruleset, def, now))
        })
    }
}

/// The position of a rule in the program.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RuleAt {
    /// Index of the fragment.
    pub fragment: usize,
    /// Index of the rule within the fragment.
    pub rule: usize,
}

/// The expected results of a case.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Expect {
    /// Rules that must fire.
    pub fired: Vec<(RuleAt, Span)>,
    /// Rules that must not fire.
    pub not_fired: Vec<(RuleAt, Span)>,
    /// The exact set of rules that must fire.
    pub exactly: Option<(Vec<RuleAt>, Span)>,
    /// Outcomes that must be produced.
    pub outcomes: Vec<Wanted>,
}

/// An expected outcome: one `expect` block. Without candidates, it is an unmet entry of `values` or `variants`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Wanted {
    /// The outcome's name.
    pub label: String,
    /// The span of the block's label.
    pub span: Span,
    /// The candidate outcomes with this name. At least one must be produced with the expected values.
    pub options: Vec<Meant>,
}

impl Wanted {
    /// Stores a subject with its expected and actual values. The released structs have no other field for them.
    pub(crate) fn unmet(lines: [String; 3], span: Span) -> Wanted {
        Wanted { label: lines.join("\n"), span, options: Vec::new() }
    }

    /// The inverse of [`Wanted::unmet`].
    pub(crate) fn as_unmet(&self) -> Option<[String; 3]> {
        self.label.splitn(3, '\n').map(str::to_owned).collect::<Vec<_>>().try_into().ok()
    }
}

/// A candidate outcome for an `expect` block, with its expected values.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Meant {
    /// The rule that produces the outcome.
    pub at: RuleAt,
    /// Index of the outcome in its rule.
    pub outcome: usize,
    /// Payload values by their index.
    pub payload: Vec<(usize, i64, Span)>,
    /// Expected number of rolls of the outcome's table.
    pub rolls: Option<(i64, Span)>,
    /// Expected total count of each dropped item.
    pub loot: BTreeMap<String, (u64, Span)>,
    /// Expected eligibility of entries, by table and entry index.
    pub eligible: BTreeMap<(u16, usize), (bool, Span)>,
    /// Expected miss counts after the rolls, by slot of [`crate::loot::Tables::pity`].
    pub misses: BTreeMap<usize, (u32, Span)>,
}
