//! Everything that is inferred from the timing of runs.
//!
//! **Asks:** is each server of this node up, hung, gone or in a crash loop?
//!
//! **Reads:** snapshots of the node's processes and probes, the version that it serves, and the rollout's step.
//!
//! [Counting](super::runs) needs none of this to tell a crash from a clean ending. Timing still decides two things:
//! which process replaces which, for the rule that servers stay up; and what an ending means where it is not
//! reported, as with probes, and programs that normally end by a signal.
//!
//! A *slot* is one server and the successive runs that replace it. A short process beside older ones is a job,
//! and gets none.
//!
//! | status | the latest run | holds a step | finding |
//! |---|---|---|---|
//! | `Starting` | has not passed its probe yet | until it has | |
//! | `Up` | makes progress, or is declared idle | for a bake time after `Hung` or `Missing` | |
//! | `Hung` | has stopped making progress | unless the baseline pauses as much | `game_hung` |
//! | `Missing` | has ended, but not cleanly | unless it was a match | `game_gone` |
//! | `Free` | has ended cleanly, or released its SDK | only for the rest of such a bake time | |
//!
//! Replacements that end early, one after another, are a *streak*. A clean ending or a run that stays up ends it.
//! If the usual runs do not explain it, it is a `crash_loop`, and fails a canary. The test for that is
//! [`incident_rate`](crate::statistics::incident_rate).
//!
//! | module | infers |
//! |---|---|
//! | [`monitor`] | the slot of each process, or that it is a job |
//! | [`slot`] | the status and the streak |
//! | [`presence`] | when the servers that are gone were lost |
//! | [`lengths`] | whether a run that ended by a signal was a full match |

pub(crate) mod lengths;
pub(crate) mod monitor;
pub(crate) mod presence;
mod slot;
