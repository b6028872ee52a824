//! The agent's sans-I/O state machine: consumers, activation, and the underlying replica.
//!
//! [`Agent::handle`] takes one [`Input`] and returns the effects to perform ([`Output`]). Time and
//! randomness are arguments, and disk and network operations are data, so the same struct runs under tokio
//! in the binary and under a seeded event queue in the simulation.
//!
//! - A *consumer* has a durable cursor that only acks advance ([`Input::Ack`]); a *session*
//!   streams the events that the cursor does not cover, in the node's causal local order.
//! - A *channel* advances through fixed steps from a directive to a live version; see
//!   [`Pointers`]. Its plain [`files`] follow the live version.
//!
//! The core has no access to payloads (a [`Delivery`] refers to a position in the node's log), bundle
//! contents (the shell stages them and reports the result), sockets, files or clocks.
//!
//! This crate is internal to Cairn: its API can change in any release.

mod activation;
mod agent;
mod config;
mod consumer;
mod cursor;
mod error;
pub mod files;
mod input;
mod lineage;
mod log;
mod output;
mod owner;
mod privilege;
mod status;
mod timing;

pub use agent::{Agent, Recovered};
pub use config::Config;
#[doc(hidden)]
pub use config::Defects;
pub use error::ConsumerError;
pub use input::{Input, NAME_BYTES_MAX, SessionId, StageFault, Subscription, TOPICS_MAX, Ticket};
pub use lineage::{Directory, Lineage, Verdict};
pub use output::{Delivery, Gap, Output, Write};
pub use owner::{Instance, Owner};
pub use privilege::Privilege;
pub use status::{ActivationRecord, ChannelStatus, ConsumerStatus, Pointers, Rejection};
pub use timing::RESET_IDLE;
