//! The subcommands that operate a fleet through an agent's API: publish, roll out, roll back, inspect.

pub mod channels;
pub mod chart;
pub mod console;
pub mod context;
mod durable;
pub mod events;
pub mod history;
pub mod keys;
pub mod kill;
mod operation;
pub mod pending;
mod preflight;
pub mod preview;
pub mod publish;
pub mod repair;
pub mod rollback;
pub mod rollout;
mod rollout_status;
pub mod status;
pub mod step_args;
mod stragglers;
mod summary;
mod timeline;
pub mod token;
pub mod top;
mod upload_progress;
pub mod wait;
