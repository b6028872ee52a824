//! The game SDK: memory-mapped rule images, pinned versions and in-process evaluation.
//!
//! The crate links no tokio or compiler, and only [`events`] uses the network. [`Reader`] maps the version that the local agent
//! activated. [`Reader::update`], called once a frame, costs three atomic loads when nothing changed and a
//! pointer swap otherwise; a background thread loads, maps, warms and frees versions. [`Reader::pin`]
//! returns a [`Version`], which stays consistent and mapped while it is held. [`Evaluator`] runs a
//! version's rules in a sandbox. Use one per thread; entering the sandbox takes about 20 ns, and
//! [`Evaluator::eval_raw`] does not allocate. Fragments that take less time than that run on the SDK's
//! interpreter; see [`Code::open`].
//!
//! ```no_run
//! use cairn_sdk::{Context, Outcome, Pity, Reader};
//! # fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let state = std::path::Path::new("/var/lib/cairn");
//! let mut reader = Reader::open(state, "treasure_hunt/prod")?;
//! let mut version = reader.pin();
//! let mut outcome = Outcome::new();
//! // Once a frame:
//! if reader.update() {
//!     // A new version is live, or a kill switch changed.
//!     version = reader.pin();
//! }
//! // Whenever something happens:
//! let mut context = Context::for_trigger(&version, "boss_kill")?;
//! for (field, value) in [
//!     ("level", "50"), ("party", "3"), ("zone", "crypt"), ("boss", "lich"), ("role", "mage"),
//!     ("took", "4m"), ("deaths", "1"), ("first", "false"), ("weather", "fog"),
//! ] {
//!     context.set_text(field, value)?;
//! }
//! // The evaluation draws a fresh seed, and reads the clock.
//! context.player(1);
//! for counter in ["claims", "claims_hourly", "boss_runs"] {
//!     context.rate_named(counter, 0)?;
//! }
//! reader.evaluator()?.eval(&context, &mut outcome)?;
//! // The player's pity counters, from the player's stored record.
//! let mut pity = Pity::new(&version);
//! pity.set(&version, "crypt_rare", "lich_crown", 49)?;
//! let mut drops = Vec::new();
//! for emitted in outcome.emitted(&version) {
//!     if let Some(loot) = &emitted.loot {
//!         version.roll_request(loot, &mut pity, &mut drops)?;
//!     }
//! }
//! for (table, entry, misses) in pity.iter(&version) {
//!     println!("keep {misses} for {table}.{entry}");
//! }
//! # Ok(())
//! # }
//! ```
//!
//! # Running with or without an agent
//! The agent's data files may belong to another user, provided that only their owner can write them. Its
//! machine code runs only if the current user or root wrote it for the same wasmtime release; everything
//! else is interpreted, with the same results. [`Reader::agent`] reports whether the agent is running,
//! whether it restarted, and how stale the rules may be.
//!
//! [`Reader::open_within`] waits for an agent that starts later. [`Version::shipped`] reads a bundle file
//! shipped with the game, and [`Reader::starting_with`] serves it until an agent activates a version.
//! [`Reader::open`] also takes such a file in place of the directory. Either way the reader follows the file, so
//! `cairn build --watch --out FILE` is an edit loop without an agent, and works on Windows too.
//!
//! # Reports
//! A reader's thread reports to the agent how many evaluations succeeded and failed, which rules fired and
//! what dropped, with a sample of the inputs. Rollout gates, metrics and `cairn preview` use these reports.
//! Counting needs no allocation, lock or system call; [`Evaluator::eval_raw`] is not counted.
//! [`Reader::signal`] fails a canary for the game's own reasons. The environment variable `CAIRN_REPORT` is
//! `all` (the default), `counts` or `off`. `CAIRN_PROGRAM` replaces the executable's name in reports.
//!
//! # Zones and shards
//! A rule set can override a parameter by zone and shard. A reader has those of its agent, unless
//! [`Reader::open_at`] names others. Values are resolved once, when a version is loaded, so
//! [`Version::param_raw`] remains an index into a page and overrides add no evaluation cost.
//! [`Evaluator::relocate`] changes an evaluator's scope, for a host that serves several shards.
//!
//! # Players and times
//! An override can also depend on the player or the time. [`Version::param_for`] reads such a value with its
//! variant, and an [`Evaluator`] takes both from its [`Context`].
//!
//! # Kill switches
//! An operator can disable a rule or fragment on a channel (`cairn kill`), regardless of the live
//! version. [`Reader::tick`] reports the change, [`Version::kills`] lists the disabled names, and
//! evaluators of that version apply them: a disabled rule never fires and is listed in
//! [`Outcome::off`]. To reuse an evaluator when only the kill switches changed, pass the new set to
//! [`Evaluator::set_kills`].
//!
//! # Matches
//! [`Reader::pinned`] keeps one version for a match while new matches get later ones. It obeys kill switches.
//!
//! # Without a code generator
//! [`Evaluator::interpreted`] runs a version on the SDK's interpreter, without an agent, machine code
//! or engine. Results are bit-identical, at a cost of roughly ten nanoseconds per condition.
//! [`Code::open`] falls back to it for fragments without cached machine code. Disable the default
//! feature `wasmtime` on a host that cannot map executable memory.
//!
//! `unsafe` is confined to `map.rs` (mapping files), `code/machine.rs` (loading machine code),
//! `fork.rs`, `exit.rs` and `events/exit.rs` (installing handlers), `signals.rs` and `platform/unix.rs` (system calls) and `runner.rs` (the
//! address of an instance's memory).

pub mod agent;
mod background;
mod bundle_file;
#[cfg(feature = "wasmtime")]
pub mod chain;
#[doc(hidden)]
pub mod channels;
mod code;
mod context;
mod counter;
mod decision;
mod detached;
#[cfg(feature = "wasmtime")]
pub mod engine;
mod error;
mod evaluation;
mod evaluator;
pub mod events;
mod exit;
mod factory;
mod fault;
mod follower;
mod fork;
mod generated;
#[doc(hidden)]
pub mod host;
mod instances;
mod interpreter;
pub mod kills;
pub mod live;
mod mailbox;
mod map;
#[doc(hidden)]
pub mod meter;
mod omitted;
mod outcome;
mod overdue;
mod patch;
mod permissions;
mod pity;
#[cfg_attr(unix, path = "platform/unix.rs")]
#[cfg_attr(windows, path = "platform/windows.rs")]
mod platform;
mod pool;
mod progress;
mod reader;
mod reads;
#[doc(hidden)]
pub mod report;
mod reporter;
mod roll;
mod runner;
mod seed;
#[cfg(unix)]
mod signals;
#[doc(hidden)]
pub mod socket;
mod tables;
mod targeted;
mod unit;
mod version;

pub use agent::Agent;
pub use cairn_bundle::content::{self, Cell, Content, Key, Row, Table};
pub use cairn_bundle::inputs::Input;
pub use cairn_bundle::ir::{Audience, On, OnFault, Slot, Type};
pub use cairn_bundle::loot::{Drop, Roll};
pub use cairn_bundle::page::Page;
pub use cairn_bundle::pity::PityError;
pub use cairn_bundle::scope::{Origin, Scope, ScopeError};
pub use cairn_bundle::targeting::{self, Resolved, player_id};
pub use cairn_bundle::value::Value;
pub use cairn_merkle::Digest;
pub use code::{Backend, Code};
#[cfg(feature = "wasmtime")]
pub use code::{path as code_path, seal as seal_code};
pub use context::Context;
pub use counter::{BUCKETS, Window};
pub use decision::{Decision, Emission};
#[doc(hidden)]
pub use detached::Detached;
#[cfg(feature = "wasmtime")]
pub use engine::Engine;
pub use error::Error;
pub use evaluator::Evaluator;
pub use host::{HOST, host_scope};
pub use kills::Kills;
pub use map::ImageBytes;
pub use outcome::{Emitted, EmittedRaw, LootRequest, Outcome};
pub use pity::Pity;
pub use progress::requests::{REQUEST_TIMEOUT, Request};
pub use reader::Reader;
#[doc(hidden)]
pub use reporter::name_sdk;
pub use seed::fresh_seed;
pub use version::Version;

/// The result type of this crate.
pub type Result<T> = std::result::Result<T, Error>;
