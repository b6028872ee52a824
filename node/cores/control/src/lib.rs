//! The control plane's decisions, without I/O: authorization, admission of changes, rollout progress, kill
//! switches, leader election, and when a command has succeeded.
//!
//! Each folder imports only those above it:
//!
//! | folder | decides |
//! |---|---|
//! | `timing` | every period, grace period and timeout of the protocol |
//! | [`host`] | the state of this node's channels, servers and disk |
//! | [`archive`] | what controllers store in etcd, and restore from it |
//! | `report` | what each node gossips about itself |
//! | [`fleet`] | who the other nodes are, who leads, and whom to ask for content or games' data |
//! | [`startup`] | how long a new node waits, and its generations after a restore |
//! | [`records`] | kill switches, key lists, receipts and epochs, and who may sign them |
//! | [`rollout`] | whether a step passes, holds or fails |
//! | [`command`] | for the command line and the bridge: which change to write, and when it has succeeded |
//! | [`admission`] | whether a directive is accepted, and approved |
//! | [`health`] | findings, blockers, durability and notifications |
//! | `node` | [`Control`], which the agent's event loop drives |
//!
//! Time and randomness are arguments, and effects are returned as data. The simulation in `cairn-chaos`
//! runs both sides unchanged and checks the invariants C1 to C10 of `ARCHITECTURE.md`.
//!
//! This crate is internal to Cairn: its API can change in any release.

pub mod admission;
pub mod archive;
pub mod command;
mod defects;
pub mod fleet;
#[cfg(test)]
mod golden;
pub mod health;
pub mod host;
mod node;
pub mod records;
mod report;
pub mod rollout;
pub mod startup;
mod timing;

pub use cairn_games::{LOAD_WAIT, probe};
pub use cairn_types::text::name_list;
#[doc(hidden)]
pub use defects::Defects;
pub use fleet::{PortCheck, PortState};
pub use health::blockers::blocks_version;
pub use host::{Certificate, Facts, Host};
pub use node::{Control, Effect, NodeRole, Profile, Snapshot};
pub use records::epoch::{EPOCHS_KEPT, epoch_max};
pub use timing::EPOCH_LENGTH;
