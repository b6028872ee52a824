//! The health of servers: each node measures its own, and rollouts compare canaries with the baseline.
//!
//! | module | runs on | asks | reads |
//! |---|---|---|---|
//! | `facts` | every node | What happened to the games here? | processes, probes and the served version |
//! | `judgements` | controllers | Is the version worse than its baseline? | the facts of all nodes |
//! | `statistics` | both | Can chance explain this difference? | counts |
//!
//! `timing` has the time constants. The verdict on a step is not here: `rollout` in `cairn-control` derives it
//! from these facts and judgements, and from its other gates.
//!
//! This crate is internal to Cairn: its API can change in any release.

mod facts;
mod judgements;
mod statistics;
mod timing;

pub use self::facts::health::{GameHealth, History, LastRun, Trouble, TroubleCodes};
pub use self::facts::inference::lengths::Lengths;
pub use self::facts::inference::monitor::{CanaryStep, Monitor, Observation};
pub use self::facts::inference::presence::Presence;
pub use self::facts::loading::Loading;
pub use self::facts::measurements::{Adoption, Measurements, RequestCounts};
pub use self::facts::probe;
pub use self::facts::requests::ServiceCounts;
pub use self::facts::runs::counter::{Counter, Snapshot};
pub use self::facts::runs::{CleanExits, Counts, Hangs, Record, Runs};
pub use self::facts::servers::{GameState, Hold, Servers};
pub use self::facts::tally::Tally;
pub use self::facts::uptimes::Uptimes;
pub use self::judgements::crashes::Subject;
pub use self::judgements::crashes::alarm::Alarm;
pub use self::judgements::crashes::ledger::{Ledger, Membership};
pub use self::judgements::crashes::watch::{Verdict, Watch};
pub use self::judgements::pods::Pods;
pub use self::judgements::requests::{RequestGate, RequestLimits, RequestReport, recent_requests};
pub use self::judgements::uptime::UptimeGate;
pub use self::timing::{LOAD_WAIT, SHORT_MAX, early_limit};
