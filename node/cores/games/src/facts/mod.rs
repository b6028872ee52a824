//! The facts that each node collects and reports about its own games.
//!
//! **Asks:** what happened on this node? Nothing here compares it with another node.
//!
//! **Reads:** the agent's snapshots of the processes with an SDK, the results of health probes, and the version that
//! the node serves.
//!
//! | module | asks | answer |
//! |---|---|---|
//! | [`probe`] | Is a server without an SDK up? | a `Server`, like that of a process with one |
//! | [`loading`] | Have the games loaded what the agent serves? | [`Loading`](crate::Loading) |
//! | [`runs`] | How did each run end? | [`Runs`](crate::Runs) |
//! | [`inference`] | Which process replaces which, and do they stay up? | [`Observation`](crate::Observation) |
//!
//! [`health`], [`measurements`], [`requests`], [`servers`], [`tally`] and [`uptimes`] define the other parts of a node's report. Whatever
//! derives `Serialize` is a wire or stored format.

pub(crate) mod health;
pub(crate) mod inference;
pub(crate) mod loading;
pub(crate) mod measurements;
pub mod probe;
pub(crate) mod requests;
pub(crate) mod runs;
pub(crate) mod servers;
pub(crate) mod tally;
pub(crate) mod uptimes;
