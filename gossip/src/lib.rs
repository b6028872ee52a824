//! The replication core of Cairn: membership, dissemination, version vectors, anti-entropy and
//! transfer. It does no I/O and has no clock or entropy source of its own.
//!
//! [`Replica::handle`] takes one [`Input`] and the time, and appends [`Output`]s: data that
//! the caller (the *shell*) sends, persists, schedules or delivers. Results return as inputs, so the order of
//! fsync and send is explicit and testable. The same seed, store and inputs produce the same
//! outputs in every process.
//!
//! # Protocol
//! - **Links** carry [`Frame`]s of at most 64 KiB. One TLS connection per peer carries both
//!   directions, whichever side dialled it.
//! - **Membership** is SWIM (Das, Gupta, Motivala, DSN 2002), carried in Cairn's frames: `foca` keeps the list,
//!   and the probes are ours. Each node keeps links to a bounded *view*: ring neighbours by node id and some
//!   random members. A node that cannot dial a neighbour *attaches* to peers that it can, which add it to theirs.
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
//! # Layout
//! Each module depends only on earlier ones. `timing` has the time constants.
//! `types`, `causality`, `records` and `wire` define the data, and
//! `interface` the inputs and outputs. `overlay`, `events`, `content` and `statuses` are the subsystems.
//! `core` dispatches to them, behind [`Replica`].
//!
//! # Invariants
//! This crate never interprets a rule, reads a clock or uses the system's randomness. It never expires the
//! record of a seen event by age: only payloads are dropped. Every queue and map is bounded by a limit in
//! [`Config`] or a nearby constant, which documents what happens when it is full.
//!
//! This crate is internal to Cairn: its API can change in any release.

mod causality;
pub mod config;
mod content;
mod core;
mod events;
#[cfg(test)]
mod golden;
mod interface;
mod overlay;
mod records;
pub mod replica;
mod statuses;
mod timing;
mod types;
mod wire;

pub use causality::absent::Absent;
pub use causality::cursor::Cursor;
pub use causality::incarnations::Incarnations;
pub use causality::vector::{DotRange, STREAMS_MAX, VersionVector};
pub use causality::{cursor, era, incarnations, vector};
pub use config::Config;
#[doc(hidden)]
pub use config::Defects;
pub use content::bundles::{BundleProgress, Download};
pub use content::serve::chunk_response;
pub use events::log::Located;
pub use events::marks::FirstRequest;
pub use events::position_index::PositionIndex;
pub use interface::input::{Input, Level, Publish, Token};
pub use interface::output::{
    Alarm, Class, DuplicateIdentity, Output, ProposeError, PublishError, Published, Repeat, Write,
};
pub use interface::recovered::{Recovered, RecoveredBatch, StoredBundle};
pub use interface::repair::{Repair, RepairOutcome};
pub use interface::send_queue::SendQueue;
pub use interface::stats::Stats;
pub use interface::{input, output, recovered, stats};
pub use records::channel_names::{self, ChannelNames, KeyNames};
pub use records::directive::policy::{self, DelegationProof, Policy, RolloutStrategy};
pub use records::directive::rollout::{self, Gates, Limits, Rollout, Selector, Step};
pub use records::directive::{ChannelRecord, Directive, Quarantined, SignedDirective};
pub use records::dropped::{Dropped, DroppedKeys};
pub use records::event::{Batch, Event, EventKey, Routing, SignedBatch};
pub use records::evicted::{Evicted, FetchedKeys};
pub use records::head::{BlobRef, BundleHead, BundleRef};
pub use records::header::{BatchHeader, EventHeader};
pub use records::keys::{Displaced, KeyDigest, KeyKind};
pub use records::notice::{Epoch, Notice, NoticeInfo};
pub use records::status::NodeStatus;
pub use records::verify::{Sign, Verify};
pub use records::{
    directive, earlier_formats, event, evicted, head, notice, status, tombstone, verify,
};
pub use replica::{Replica, Replication};
pub use types::address::Address;
#[doc(hidden)]
pub use types::defect::Defect;
pub use types::fault::Fault;
pub use types::id::{Dot, FleetId, Incarnation, NodeId, Peer, Stream};
pub use types::member::Member;
pub use types::paged::{Paged, Paging, Swapped};
pub use types::signature::Signature;
pub use types::time::Time;
pub use types::{address, id, paged, time};
pub use wire::frame::{Body, Frame, FrameError, Hello};
pub use wire::join_state::{JoinState, LogState};
pub use wire::log_limits::LogLimits;
pub use wire::{changes, frame, part, tree};
