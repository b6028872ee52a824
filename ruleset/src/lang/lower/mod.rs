//! Lowering: declarations to the program, with its source map and cost budget.

pub(super) mod budget;
pub(super) mod outline;
pub(super) mod program;
pub(super) mod trace;
