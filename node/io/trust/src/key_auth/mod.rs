//! Key authentication for the remote API: a client needs only its signing key and the cluster's id.
//!
//! The client selects it by ALPN. Two messages follow the TLS handshake, and then HTTP/1.1:
//!
//! 1. The controller sends its key list, and signs the connection's TLS exporter (RFC 5705) with
//!    `controller.key`. The cluster's id is the digest of the first root key, so it verifies every later list.
//! 2. The client signs the exporter with its own keys.
//!
//! The exporter is unique to a connection, so neither signature can be replayed or relayed, and no clock is
//! involved. The TLS certificate is ignored, because every holder of `cluster.key` has one.

mod client;
mod error;
mod message;
mod server;
#[cfg(test)]
mod tests;

pub use client::KeyClient;
pub use error::KeyAuthError;
pub use server::{ServerKey, accept, is_requested};
