//! Runs a rule set's test cases and compares the results with their expectations.
//!
//! A `test` block of the sources becomes one [`Case`] for each row of its table (or one, without a
//! table); names are resolved and values are in range by then, see
//! [`crate::lang::check_with_cases`]. [`interpret`] runs a case on the reference interpreter, and
//! [`judge()`] compares any back end's result with the expectation. Nothing here reads a clock: a
//! test without `now` runs at the Unix epoch.

mod compare;
mod coverage;
mod decision;

pub(crate) use compare::text;
pub use compare::{Difference, judge, judge_while, left_out, unsaid};
pub use coverage::{Clausal, Coverage, Kind};
pub use decision::{Decision, Fell, Item, context, interpret, params};

pub use crate::lang::cases::{
    CASE_COUNT_MAX, CASES_READ_MAX, CASES_SIZE_MAX, Case, EXPECT_COUNT_MAX, Expect, Given, Meant,
    ROW_COUNT_MAX, RuleAt, TEST_COUNT_MAX, TEST_NAME_BYTES_MAX, Wanted,
};
