//! The overlay network: SWIM membership, the active view and Plumtree broadcast trees.

pub(crate) mod membership;
pub(crate) mod trees;
pub(crate) mod view;
