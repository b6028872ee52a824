//! The control plane: the coordinator and its archive, keys, directives, surveys and webhooks.

pub(crate) mod archive;
pub(crate) mod certificates;
pub(crate) mod coordination;
pub(crate) mod election;
pub(crate) mod keys;
pub(crate) mod proposals;
pub(crate) mod surveys;
pub(crate) mod versions;
pub(crate) mod watcher;
pub(crate) mod webhooks;
