//! A controller's conclusions from the facts of all nodes.
//!
//! **Asks:** is the version worse than its baseline, and is there enough evidence to say?
//!
//! **Reads:** the nodes' reported [facts](crate::facts), and no process or probe.
//!
//! | module | reads | holds a step | fails a canary | finding |
//! |---|---|---|---|---|
//! | [`crashes`] | [`Runs`](crate::Runs) | while more runs crash than is normal | if later runs confirm that | `crash_rate` |
//! | [`requests`] | [`ServiceCounts`](crate::ServiceCounts) | while more requests fail, are abandoned or are slow than is normal | after half a bake time or three waves, if the baseline is well | |
//! | [`uptime`] | [`Uptimes`](crate::Uptimes) | until one long-lived server has baked | never | |
//! | [`pods`] | [`LastRun`](crate::LastRun) | never | never | `crash_loop` |
//!
//! `rollout` in `cairn-control` combines these with its other gates into one verdict. It also judges the servers that
//! are down, hung or ending early, because that needs the rollout's roster.

pub(crate) mod crashes;
pub(crate) mod pods;
pub(crate) mod requests;
pub(crate) mod uptime;
