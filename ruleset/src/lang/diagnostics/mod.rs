//! Diagnostics: error codes, suggestions and lints.

pub(super) mod allow;
mod buckets;
pub(super) mod clauses;
pub(super) mod code;
pub(super) mod constant_conditions;
pub(super) mod cron;
pub(super) mod dates;
pub(super) mod diagnostic;
pub(super) mod names;
pub(super) mod page;
pub(super) mod payload_typos;
pub(super) mod uses;
pub(super) mod warnings;
