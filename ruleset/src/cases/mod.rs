//! Tests of a rule set: what is given, what is expected, and what differed.
//!
//! A `test` block of the sources becomes one [`Case`] for each row of its table (or one, without a
//! table); names are resolved and values are in range by then, see
//! [`crate::lang::check_with_cases`]. [`interpret`] runs a case on the reference interpreter, and
//! [`judge()`] compares any back end's result with the expectation. Nothing here reads a clock: a
//! test without `now` runs at the Unix epoch.

mod coverage;
mod decide;
mod judge;

pub use coverage::{Clausal, Coverage, Kind};
pub use decide::{Decision, Fell, Item, context, interpret, params};
pub(crate) use judge::text;
pub use judge::{Difference, judge, judge_while, left_out, unsaid};

pub use crate::lang::cases::{
    CASE_COUNT_MAX, CASES_READ_MAX, CASES_SIZE_MAX, Case, EXPECT_COUNT_MAX, Expect, Given, Meant,
    ROW_COUNT_MAX, RuleAt, TEST_COUNT_MAX, TEST_NAME_BYTES_MAX, Wanted,
};
