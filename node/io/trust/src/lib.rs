//! Node identity and trust: keys, signatures, certificates and tokens.
//!
//! | module | contents |
//! |---|---|
//! | [`directory`] | the key directory on disk: root key, key list, signing keys, `cluster.key` |
//! | [`identity`] | the node's key, signature domains, and verification against the key list |
//! | [`join`] | the join string, which admits a host to a fleet |
//! | [`kill`], [`timer_checkpoint`], [`rollout_evidence`], [`outbox`] | the signed records of kill switches, timers, rollouts and webhooks |
//! | [`tls`] | mutual TLS between agents, and TLS for the remote API |
//! | [`key_auth`] | authentication with signing keys for the remote API |
//! | [`token`] | bearer tokens for the remote API |
//!
//! This crate is internal to Cairn: its API can change in any release.
#![allow(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "an I/O crate: it uses the real clock and the system's random source"
)]

mod controller_record;
pub mod directory;
#[cfg(test)]
mod golden;
pub mod identity;
pub mod join;
pub mod key_auth;
pub mod kill;
pub mod outbox;
pub mod rollout_evidence;
pub mod timer_checkpoint;
pub mod tls;
pub mod token;
