//! Publishing and consuming events through the local agent.
//!
//! A [`Publisher`] and a [`Consumer`] do their I/O on background threads and exchange data with the
//! game through bounded queues. Only `wait`, `flush`, `close` and dropping can block. Opening does
//! no I/O, so the agent may start later. In the child of a fork, inherited handles fail: open new ones.
//!
//! ```no_run
//! use cairn_sdk::events::{Consumer, Event, Kind, Publisher, Subscription};
//! # fn main() -> Result<(), cairn_sdk::events::Error> {
//! # struct World { cursor: String, dragons: u32 }
//! # impl World { fn save(&self) {} }
//! # let mut world = World { cursor: String::new(), dragons: 0 };
//! let publisher = Publisher::open("/run/cairn/games")?;
//! // `world` is loaded from the last save. A new one has an empty cursor.
//! let subscription = Subscription::new("shard-7").topics(&["dragon.spawn"]).cursor(&world.cursor);
//! let consumer = Consumer::open("/run/cairn/games", subscription)?;
//! // When something happens:
//! publisher.publish(Event::new("dragon.spawn", r#"{"hp": 500}"#))?;
//! // Once a frame:
//! while let Some(message) = consumer.poll()? {
//!     if let Kind::Event(_) = message.kind {
//!         world.dragons += 1;
//!     }
//!     let is_first = world.cursor.is_empty();
//!     world.cursor = message.cursor;
//!     if is_first {
//!         world.save();
//!     }
//!     consumer.ack(message.sequence)?;
//! }
//! // Every few seconds, write the state and its cursor atomically:
//! world.save();
//! # Ok(())
//! # }
//! ```
//!
//! # Finding the agent
//! `agent` is the directory that the game reads its rules from, `unix:PATH` or `http://HOST:PORT`.
//! An empty string selects `CAIRN_ADDR`, then `CAIRN_GAMES`, then `http://127.0.0.1:7600`.

#![expect(clippy::disallowed_methods, reason = "retries and timeouts run in real time")]

mod address;
mod batch;
mod consumer;
mod error;
mod event;
mod exit;
mod http;
mod inbox;
mod message;
mod pause;
mod publisher;
mod session;
mod socket;
mod sse;
mod worker;

#[doc(hidden)]
pub use address::api_path;
pub use consumer::{Consumer, Subscription};
pub use error::{Error, Problem};
pub use event::{Event, Outcome, Receipt};
pub use message::{Delivery, Key, Kind, Message};
pub use publisher::Publisher;

/// Timeout for the flush when a [`Publisher`] or a [`Consumer`] is dropped. On Unix, the process also
/// waits this long at its exit, for all that are still open.
pub const CLOSE_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(5);

/// The state of a [`Publisher`] or a [`Consumer`], for logs and metrics.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Health {
    /// Events that have no receipt yet, or that the game has taken and not acknowledged.
    pub pending: usize,
    /// The current error, such as an unreachable agent; `None` while healthy.
    pub problem: Option<Problem>,
}

impl Health {
    fn forked(error: &Error) -> Health {
        Health { pending: 0, problem: Some(Problem::new("forked", error.to_string())) }
    }
}
