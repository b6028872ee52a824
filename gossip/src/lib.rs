//! The replication core of Cairn: membership, dissemination, version vectors, anti-entropy and
//! transfer. It does no I/O and has no clock or entropy source of its own.
//!
//! [`Replica::handle`] takes one [`Input`] and the time, and appends [`Output`]s: data that
//! describe what to send, persist, arm or deliver. Completions come back as inputs, so the order of
//! fsync and send is explicit and testable. The same seed, store and inputs produce the same
//! outputs in every process.
//!
//! # Protocol
//! - **Links** carry [`Frame`]s of at most 64 KiB. One TLS connection per peer carries both
//!   directions, whichever side dialled it.
//! - **Membership** is SWIM (Das, Gupta, Motivala, DSN 2002) as implemented by `foca`, carried in
//!   Cairn's frames. Each node keeps links to a bounded *view*: ring neighbours by node id and some
//!   random members.
//! - **Events** belong to streams, identified by (origin, incarnation), with sequence numbers
//!   from 1. An origin signs the events of one group commit as a [`Batch`] and pushes it eagerly to
//!   its view. A node that receives a batch for the first time relays it before its own fsync. A
//!   batch is delivered after everything in its causal context, once it is fsynced: *seen* means
//!   fsynced.
//! - **Anti-entropy** repairs lost pushes: heartbeats that carry two digests detect a difference, version
//!   vectors (Parker et al., IEEE TSE 1983) identify the missing events, and a diff of Merkle tries
//!   ([`cairn_merkle`]) identifies the missing records. See Demers et al., *Epidemic algorithms for
//!   replicated database maintenance* (PODC 1987).
//! - **Channels** are registers: the highest directive by (generation, break-glass, digest) wins as a whole.
//!   **Bundles** are retained while a channel's recent directives reference them or they are among the newest
//!   of their rule set. Their content is pulled by digest from any peer that has it, and verified before it
//!   is written, used or relayed.
//!
//! # State
//! Channels, heads and held bundles form the content root; events form the version vector. Both are
//! join-semilattices: merging is commutative, associative and idempotent, so nodes that received
//! the same updates converge, regardless of order. Equal [root](Replica::root) and equal
//! [vector](Replica::vector) mean equal state.
//!
//! # Invariants
//! This crate never interprets a rule, reads a clock or uses the system's randomness. It never expires the
//! record of a seen event by age: only payloads are dropped. Every queue and map is bounded by a limit in
//! [`Config`] or a nearby constant, which documents what happens when it is full.
//!
//! This crate is internal to Cairn: its API can change in any release.

mod absent;
pub mod address;
mod anti_entropy;
mod bundles;
pub mod changes;
mod channel;
pub mod config;
mod content;
mod core;
pub mod cursor;
mod diff;
pub mod directive;
mod dropped;
mod effects;
mod element;
pub mod era;
pub mod event;
pub mod evicted;
mod fault;
mod fetch;
mod forward;
pub mod frame;
mod frontier;
#[cfg(test)]
mod golden;
pub mod head;
mod header;
pub mod id;
mod identity;
pub mod incarnations;
pub mod input;
mod join_point;
mod journal;
mod key_download;
mod keys;
mod log;
mod member;
mod membership;
pub mod notice;
pub mod output;
pub mod paged;
pub mod part;
mod patch;
mod position_index;
mod publish;
mod receive;
mod recent;
pub mod recovered;
mod referral;
pub mod replica;
mod retention;
mod serve;
mod signature;
pub mod stats;
pub mod status;
mod statuses;
pub mod time;
pub mod tombstone;
mod transfer;
pub mod tree;
mod trees;
pub mod vector;
pub mod verify;
mod view;
mod window;

pub use absent::Absent;
pub use address::Address;
pub use bundles::BundleProgress;
pub use config::Config;
#[doc(hidden)]
pub use config::Defects;
pub use cursor::Cursor;
pub use directive::policy::{self, DelegationProof, Policy, RolloutStrategy};
pub use directive::rollout::{self, Gates, Limits, Rollout, Selector, Step};
pub use directive::{ChannelRecord, Directive, Quarantined, SignedDirective};
pub use dropped::{Dropped, DroppedKeys};
pub use event::{Batch, Event, EventKey, Routing, SignedBatch};
pub use evicted::{Evicted, FetchedKeys};
pub use fault::Fault;
pub use frame::{Body, Frame, FrameError, Hello};
pub use head::{BlobRef, BundleHead, BundleRef};
pub use header::{BatchHeader, EventHeader};
pub use id::{Dot, FleetId, Incarnation, NodeId, Peer, Stream};
pub use incarnations::Incarnations;
pub use input::{Input, Level, Publish, Token};
pub use join_point::JoinState;
pub use keys::{Displaced, KeyDigest, KeyKind};
pub use log::Located;
pub use member::Member;
pub use notice::{Epoch, Notice, NoticeInfo};
pub use output::{
    Alarm, Class, DuplicateIdentity, Output, ProposeError, PublishError, Published, Write,
};
pub use paged::{Paged, Paging};
pub use position_index::PositionIndex;
pub use recovered::{Recovered, StoredBundle};
pub use replica::{Replica, Replication};
pub use serve::chunk_response;
pub use signature::Signature;
pub use stats::Stats;
pub use status::NodeStatus;
pub use time::Time;
pub use vector::{DotRange, STREAMS_MAX, VersionVector};
pub use verify::{Sign, Verify};

// Former names.
#[doc(hidden)]
pub use self::{
    DelegationProof as Mandate, DuplicateIdentity as Copied, Incarnation as Life,
    Incarnations as Lives, NoticeInfo as Noted, PositionIndex as Places, RolloutStrategy as Pace,
    Selector as Who, StoredBundle as HeldBundle, incarnations as lives,
};
