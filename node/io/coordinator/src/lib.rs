//! The coordinator orders changes: one small record per channel, create-only versions, and leader election.
//!
//! A coordinator is trusted for *order*, never for *content*: its channel records are signed, and are
//! verified like anything that a peer sends. Values that do not decode are reported by key and skipped.
//! Serving a game never waits for a coordinator; an agent that cannot reach it keeps its current state and
//! reports the outage.
//!
//! | backend | use |
//! |---|---|
//! | [`embedded`] | one process: `dev`, tests, a single controller (with a directory) |
//! | [`etcd`] | a fleet |
//!
//! Both pass the suite in `tests/src/conformance.rs`, which checks these guarantees:
//! - a registered version never changes;
//! - of several proposals that expect the same [`Revision`], at most one succeeds;
//! - a watcher receives the whole state first and later states in order; it may skip an intermediate state
//!   (after a reconnection or a compaction), but never the latest;
//! - there is at most one leader per term, and another candidate takes over when the leader's handle is
//!   dropped.
//!
//! This crate is internal to Cairn: its API can change in any release.
#![allow(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "an I/O crate: it uses the real clock and the system's random source"
)]

pub mod codec;
pub mod embedded;
mod error;
pub mod etcd;
mod outage;
mod record;

pub use error::CoordinatorError;
pub use outage::Outage;
pub use record::{
    Leadership, NodeRecord, Registered, Registration, Revision, VersionRecord, WatchEvent,
};

use cairn_gossip::{ChannelRecord, FleetId};
use futures::future::BoxFuture;
use futures::stream::BoxStream;

/// Maximum size of an encoded record. Larger records are rejected before any I/O, and larger stored values
/// are reported as corrupt. etcd's own limit is 1.5 MB.
pub const RECORD_BYTES_MAX: usize = 64 * 1024;

/// Maximum length of a rule set, channel, version or node name in a key.
pub const NAME_BYTES_MAX: usize = 128;

/// Orders directives and versions, and elects the leader.
///
/// Every call has a timeout, after which it fails with [`CoordinatorError::Unreachable`]. Calls are safe to
/// retry after any error: all are idempotent or compare-and-swap.
pub trait Coordinator: Send + Sync {
    /// Registers a version, create-only. Registering the same digest again returns
    /// [`Registered::AlreadySame`] and keeps the first record, even if other fields differ.
    fn register_version(
        &self,
        record: VersionRecord,
    ) -> BoxFuture<'_, Result<Registered, CoordinatorError>>;

    /// Returns whether a record exists for the version, even a corrupt one.
    fn has_version<'a>(
        &'a self,
        ruleset: &'a str,
        version: &'a str,
    ) -> BoxFuture<'a, Result<bool, CoordinatorError>>;

    /// Returns all versions of a rule set, sorted as strings. Skips corrupt records, which the watch reports.
    fn versions<'a>(
        &'a self,
        ruleset: &'a str,
    ) -> BoxFuture<'a, Result<Vec<VersionRecord>, CoordinatorError>>;

    /// Returns the record of channel `<ruleset>/<name>` and its revision, for compare-and-swap.
    ///
    /// # Errors
    /// [`CoordinatorError::Corrupt`] carries the revision too, so that a good record can replace
    /// a bad one.
    fn channel<'a>(
        &'a self,
        channel: &'a str,
    ) -> BoxFuture<'a, Result<Option<(ChannelRecord, Revision)>, CoordinatorError>>;

    /// Replaces the record of `channel` if its revision is `expected`. `None` expects no record.
    ///
    /// Returns the new revision. Proposing a record identical to the stored one succeeds with the stored
    /// revision, so that a retry after a lost response is safe.
    ///
    /// # Errors
    /// [`CoordinatorError::Conflict`] if another write came first. The record is unchanged.
    fn propose<'a>(
        &'a self,
        channel: &'a str,
        expected: Option<Revision>,
        record: ChannelRecord,
    ) -> BoxFuture<'a, Result<Revision, CoordinatorError>>;

    /// Returns the store for the rest of the fleet's state. An embedded coordinator has no archive: it shares
    /// a disk with its controller, which already stores that state.
    fn archive(&self) -> Option<etcd::Archive>;

    fn new_fleet_id(&self) -> FleetId;

    /// Checks that a write would be accepted now, without changing anything.
    ///
    /// # Errors
    /// The error that a write would get, such as [`CoordinatorError::Refused`] if the quota is exhausted.
    fn probe_write(&self) -> BoxFuture<'_, Result<(), CoordinatorError>>;

    /// Streams the current state, then [`WatchEvent::Synced`], then every change, until the stream is
    /// dropped. A slow reader delays only its own watch.
    fn watch(&self) -> BoxStream<'static, WatchEvent>;

    /// Campaigns for leadership under the name `node`, and again after each [`Leadership::Lost`]. Dropping
    /// the stream resigns.
    fn campaign(&self, node: String) -> BoxStream<'static, Leadership>;

    /// Registers a node until the returned handle is dropped or this process exits.
    fn register_node(
        &self,
        node: NodeRecord,
    ) -> BoxFuture<'_, Result<Registration, CoordinatorError>>;

    /// Returns the registered nodes, sorted by id.
    fn nodes(&self) -> BoxFuture<'_, Result<Vec<NodeRecord>, CoordinatorError>>;
}
