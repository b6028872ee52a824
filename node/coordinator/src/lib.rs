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
//! Both pass the suite in [`conformance`], which checks these guarantees:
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
pub mod conformance;
pub mod embedded;
mod error;
pub mod etcd;
mod record;

pub use error::CoordinatorError;
pub use record::{
    Leadership, NodeRecord, Registered, Registration, Revision, VersionRecord, WatchEvent,
};

use cairn_gossip::{ChannelRecord, FleetId};
use futures::future::BoxFuture;
use futures::stream::BoxStream;

/// Largest encoded record that a coordinator stores. Larger ones are refused before any I/O; what
/// is found to be larger is reported as corrupt. etcd itself stops at 1.5 MB.
pub const RECORD_BYTES_MAX: usize = 64 * 1024;

/// Longest name of a rule set, channel, version or node in a coordinator's key.
pub const NAME_BYTES_MAX: usize = 128;

/// Orders directives and versions, and elects the controller.
///
/// Every call ends in bounded time: a backend that does not answer is
/// [`CoordinatorError::Unreachable`]. Calls may be repeated after any error: all are idempotent or
/// compare-and-swap.
pub trait Coordinator: Send + Sync {
    /// Register a version, create-only. The same digest again is [`Registered::AlreadySame`] and
    /// leaves the first record, whatever else differs.
    fn register_version(
        &self,
        record: VersionRecord,
    ) -> BoxFuture<'_, Result<Registered, CoordinatorError>>;

    /// Whether something stands under a version, readable or not.
    fn has_version<'a>(
        &'a self,
        ruleset: &'a str,
        version: &'a str,
    ) -> BoxFuture<'a, Result<bool, CoordinatorError>>;

    /// All versions of a rule set, by version text. Records that do not decode are left out (the
    /// watch reports them).
    fn versions<'a>(
        &'a self,
        ruleset: &'a str,
    ) -> BoxFuture<'a, Result<Vec<VersionRecord>, CoordinatorError>>;

    /// The record of channel `<ruleset>/<name>`, with what the next proposal has to expect.
    ///
    /// # Errors
    /// [`CoordinatorError::Corrupt`] carries the revision too, so that a good record can replace
    /// a bad one.
    fn channel<'a>(
        &'a self,
        channel: &'a str,
    ) -> BoxFuture<'a, Result<Option<(ChannelRecord, Revision)>, CoordinatorError>>;

    /// Replace the record of `channel` if it still is at `expected` (`None`: if there is none).
    ///
    /// Returns the new revision. Proposing what already stands there, byte for byte, succeeds with
    /// its revision: that is a retry whose answer was lost.
    ///
    /// # Errors
    /// [`CoordinatorError::Conflict`] when somebody was faster; nothing changed.
    fn propose<'a>(
        &'a self,
        channel: &'a str,
        expected: Option<Revision>,
        record: ChannelRecord,
    ) -> BoxFuture<'a, Result<Revision, CoordinatorError>>;

    /// Where the rest of the fleet's state is stored. An embedded coordinator has no archive: it shares a disk
    /// with its controller, which stores all of that already.
    fn archive(&self) -> Option<etcd::Archive>;

    /// An id for a fleet that has none yet.
    fn new_fleet_id(&self) -> FleetId;

    /// Checks that a write would be accepted now, without changing anything.
    ///
    /// # Errors
    /// What the write would fail with, such as [`CoordinatorError::Refused`] when the quota is used up.
    fn probe_write(&self) -> BoxFuture<'_, Result<(), CoordinatorError>>;

    /// Everything that is, then [`WatchEvent::Synced`], then every change. Never ends by itself;
    /// dropping it ends what serves it. A slow reader slows its own watch only.
    fn watch(&self) -> BoxStream<'static, WatchEvent>;

    /// Stand for controller under the name `node`, until the stream is dropped (which resigns).
    /// Never ends by itself: after [`Leadership::Lost`] it stands again.
    fn campaign(&self, node: String) -> BoxStream<'static, Leadership>;

    /// Put a node in the registry until the returned handle is dropped or this process dies.
    fn register_node(
        &self,
        node: NodeRecord,
    ) -> BoxFuture<'_, Result<Registration, CoordinatorError>>;

    /// The registered nodes, by id.
    fn nodes(&self) -> BoxFuture<'_, Result<Vec<NodeRecord>, CoordinatorError>>;
}
