//! Evaluations: their state, and the object that owns one apart from its handle.

pub(crate) mod calls;
mod state;

pub(crate) use state::Evaluation;
