//! How a game reads its rules: a mapped image, pinned versions, in-process evaluation.
//!
//! No tokio, no compiler, no network. [`Reader`] maps what the agent on the same machine activated;
//! [`Reader::tick`], called once a frame, is two atomic loads while nothing changed, and a swap of pointers
//! when something did: a thread of the reader's own loads, maps, warms and frees. [`Reader::pin`] hands out
//! one [`Version`], which stays whole and mapped for as long as it is held. [`Evaluator`] runs a version's
//! rules in a sandbox: one per thread, about 20 ns a crossing and no allocation on
//! [`Evaluator::eval_raw`]. Fragments that are shorter than such a crossing run on the SDK's own
//! interpreter, see [`Code::open`].
//!
//! ```no_run
//! use cairn_sdk::{Context, Outcome, Pity, Reader};
//! # fn main() -> Result<(), cairn_sdk::Error> {
//! let state = std::path::Path::new("/var/lib/cairn");
//! let mut reader = Reader::open(state, "treasure_hunt/prod")?;
//! let mut version = reader.pin();
//! let mut outcome = Outcome::new();
//! // Once a frame:
//! if reader.tick()? {
//!     // A new version is live, or a rule was switched off or on.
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
//! context.seed(7).player(1);
//! // Timers are open or not as their schedules say at this time.
//! context.now_ms(1_700_000_000_000)?;
//! reader.evaluator()?.eval(&context, &mut outcome)?;
//! // What the player has waited for so far, from wherever the player is kept.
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
//! # With an agent, before there is one, and without
//! An agent's files are data: they may belong to another user, as long as nobody but their owner can write
//! them. Its machine code runs only when this user or root wrote it, for this very release of wasmtime;
//! whatever else there is to run is interpreted, with the same outcomes. [`Reader::agent`] says whether the
//! agent runs, whether it began anew, and how old the rules may be.
//!
//! [`Reader::open_within`] waits for an agent that starts later. [`Version::shipped`] reads a bundle file
//! that the game brings along, and [`Reader::starting_with`] begins with it until an agent has something live.
//!
//! # Where games run
//! A rule set may give a parameter other values by zone and shard. [`Reader::open_at`] and
//! [`Version::open_at`] take a [`Scope`]; the values are resolved once, when a version is loaded, so
//! [`Version::param_raw`] stays an index into a page and an evaluation costs what it did.
//! [`Evaluator::relocate`] moves an evaluator to another place, for a host of several shards.
//!
//! # What is switched off
//! An operator can switch a rule or a fragment off on a channel (`cairn kill`), whatever version is
//! live. [`Reader::tick`] says that something changed, [`Version::kills`] names what is off, and an
//! evaluator of that version obeys: a rule that is off never fires, and [`Outcome::off`] says so. To
//! keep an evaluator when only that changed, give the new version's to [`Evaluator::set_kills`].
//!
//! # Without a code generator
//! [`Evaluator::interpreted`] runs a version on the SDK's own interpreter: no agent, no machine
//! code, no engine, the same outcomes bit for bit, at the price of some ten nanoseconds a condition.
//! [`Code::open`] uses it for whatever the agent has no machine code for. Leave out the default feature
//! `wasmtime` for a host that cannot map executable memory.
//!
//! `unsafe` stands in `map.rs` (mapping files), `code/machine.rs` (loading machine code) and
//! `runner.rs` (where an instance's memory lies) alone.

pub mod agent;
#[cfg(feature = "wasmtime")]
pub mod chain;
mod code;
mod context;
mod counter;
mod decision;
#[cfg(feature = "wasmtime")]
pub mod engine;
mod error;
mod evaluator;
mod follower;
mod interpreter;
pub mod kills;
pub mod live;
mod map;
mod outcome;
mod pity;
mod private;
mod reader;
mod rolling;
mod runner;
mod tables;
mod unit;
mod version;
mod workshop;

pub use agent::Agent;
pub use cairn_bundle::ir::{Audience, On, OnFault, Slot, Type};
pub use cairn_bundle::loot::{Drop, Roll};
pub use cairn_bundle::page::Page;
pub use cairn_bundle::pity::PityError;
pub use cairn_bundle::scope::{Origin, Scope, ScopeError};
pub use cairn_bundle::value::Value;
pub use cairn_merkle::Digest;
pub use code::Code;
#[cfg(feature = "wasmtime")]
pub use code::{path as code_path, seal as seal_code};
pub use context::Context;
pub use counter::{BUCKETS, Window};
pub use decision::{Decision, Emission};
#[cfg(feature = "wasmtime")]
pub use engine::Engine;
pub use error::Error;
pub use evaluator::Evaluator;
pub use kills::Kills;
pub use map::ImageBytes;
pub use outcome::{Emitted, EmittedRaw, LootRequest, Outcome};
pub use pity::Pity;
pub use reader::Reader;
pub use version::Version;

/// What calls of this crate return.
pub type Result<T> = std::result::Result<T, Error>;
