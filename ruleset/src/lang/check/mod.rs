//! Expression checking: name resolution, type inference and interval analysis.

pub(super) mod builtins;
pub(super) mod conditions;
pub(super) mod index;
pub(super) mod infer;
pub(super) mod interval;
pub(super) mod lookup;
mod lookup_tree;
mod membership;
pub(super) mod operators;
mod quotient;
pub(super) mod references;
pub(super) mod truth;
pub(super) mod unevaluated;
pub(super) mod witness;
