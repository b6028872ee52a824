//! The types that an agent and its clients share: the bodies of the HTTP API, its errors, and the
//! text forms of durations and sizes.
//!
//! Each body is defined once. The server serialises the same type that the command line, the console
//! and the Kubernetes controller deserialise, so a field that the previous release omits needs a default.
//!
//! | modules | contents |
//! |---|---|
//! | [`status`], [`startup`], [`channels`], [`versions`], [`kills`], [`keys`], [`durability`] | bodies of the control plane |
//! | [`events`], [`dead_letter`], [`evaluate`], [`roll`], [`served`], [`number`], [`value`] | bodies of the data plane |
//! | [`traffic`], [`preview`] | evaluation statistics, and shadow evaluation of a candidate version |
//! | [`problem`], [`body`], [`query`], [`host`] | API errors, and the request checks that all our HTTP servers apply |
//! | [`deflate`] | compression of content in uploads and between agents |
//! | [`failure`], [`exit`], [`finding`] | errors and exit codes of commands |
//! | [`duration`], [`size`], [`text`], [`suggest`], [`clock`] | text forms of values; the wall clock |
//!
//! This crate is internal to Cairn: its API can change in any release.

pub mod bits;
pub mod blocker;
pub mod body;
pub mod bounded;
pub mod channels;
pub mod clock;
pub mod dead_letter;
pub mod deflate;
pub mod durability;
pub mod duration;
pub mod error_rate;
pub mod evaluate;
pub mod events;
pub mod exit;
pub mod failure;
pub mod finding;
pub mod health;
pub mod host;
pub mod keys;
pub mod kills;
pub mod liveness;
pub mod number;
pub mod overrides;
pub mod preview;
pub mod problem;
pub mod query;
pub mod reader;
pub mod release;
pub mod repair;
pub mod requests;
pub mod roll;
pub mod schedule;
pub mod served;
pub mod signers;
pub mod size;
pub mod startup;
pub mod status;
pub mod suggest;
pub mod text;
pub mod timeline;
pub mod traffic;
pub mod uses;
pub mod value;
pub mod versions;
