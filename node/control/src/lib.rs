//! The control plane's decisions, without I/O: authorization, admission of changes, rollout progress, kill
//! switches, leader election, and when a command has succeeded.
//!
//! | side | entry point | caller |
//! |---|---|---|
//! | node | [`Control`] | the agent's event loop |
//! | node | [`authority`], [`admission`], [`approval`], [`key_list`], [`receipt`] | the agent's verifier and API |
//! | node | [`archive`], [`durability`] | the controller's tasks that reconcile etcd |
//! | node | [`startup`], [`recovery`] | the agent's start-up |
//! | node | [`notify`] | the controller's webhooks |
//! | node | [`disagreement`] | the controller's comparison of settings |
//! | node | [`probe`] | the agent's health probes |
//! | node | [`survey`] | the agent's queries to other nodes about their games |
//! | client | [`command`] | the command line and `cairn-bridge` |
//!
//! Time and randomness are arguments, and effects are returned as data. The simulation in `cairn-chaos`
//! runs both sides unchanged and checks the invariants C1 to C10 of `ARCHITECTURE.md`.
//!
//! This crate is internal to Cairn: its API can change in any release.

pub mod admission;
pub mod approval;
pub mod archive;
pub mod authority;
mod blockers;
mod channel;
pub mod command;
mod defects;
mod deviation;
pub mod disagreement;
pub mod disk;
pub mod durability;
pub mod election;
mod epoch;
mod findings;
mod fleet;
#[cfg(test)]
mod golden;
mod host;
pub mod key_list;
pub mod kill;
mod node;
pub mod notify;
pub mod receipt;
pub mod recovery;
mod report;
pub mod rollout;
pub mod startup;
mod supply;
pub mod survey;

pub use blockers::blocks_version;
pub use cairn_games::{LOAD_WAIT, probe};
pub use cairn_types::text::name_list;
#[doc(hidden)]
pub use defects::Defects;
pub use epoch::{EPOCHS_KEPT, epoch_max};
pub use fleet::{PortCheck, PortState};
pub use host::{Certificate, Facts, Host};
pub use node::{Control, Effect, NodeRole, Profile, Snapshot};
