//! The fault schedule. It is drawn before a run begins, so that parts of it can be removed.

use std::fmt;
use std::time::Duration;

use cairn_gossip::Time;

use super::rng::Rng;

/// A recurring fault or workload action.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Fault {
    /// Some connections break.
    CutLinks,
    /// The fleet is split for a while, maybe in one direction only.
    Partition,
    /// A machine loses power, usually during a write. Rarely, all machines do.
    Crash,
    /// A host is permanently replaced by a new one at the same address.
    Replace,
    Snapshot,
    /// A disk reverts to its snapshot.
    Rewind,
    /// A host starts with a copy of another host's disk.
    Clone,
    /// A stored file is damaged.
    BitRot,
    FullDisk,
    /// The next fsync of a machine fails.
    FailedSync,
    /// A machine temporarily has too little memory to stage a version.
    OutOfMemory,
    JumpClock,
    /// A consumer's connection breaks.
    CutSession,
    /// A node's publish queue overflows just as a timer comes due.
    Flood,
    Forgery,
    /// A timer comes due.
    Timer,
    /// A release or a rollback.
    Release,
    /// Two operators release at the same moment.
    ConcurrentRelease,
    /// The coordinator reverts to an older state.
    RestoreBackup,
    /// An old record and an old batch are replayed.
    Stale,
    /// A rule is disabled or re-enabled.
    Kill,
    /// Games read their live version.
    GameRead,
    /// The observer measures state sizes and compares tries.
    Inspect,
    /// A leader signs the next epoch, if it is due.
    AdvanceEpoch,
    /// One node loses its network, and returns with its verdicts on the others. Or its router only forgets
    /// its connections.
    Isolate,
    /// A disk completes no writes for a while, without an error.
    HungDisk,
    /// A zone is partitioned, and then fails. This and the following need
    /// [`SimConfig::with_disasters`](super::SimConfig::with_disasters).
    LoseZone,
    LoseAllDisks,
    /// An ephemeral node restarts during a publish, with or without its disk.
    RestartSidecar,
    /// An event key is used again much later.
    ReuseKey,
    /// A consumer hangs and is replaced, or the hung one wakes up.
    Hang,
    /// A controller misses events in a partition, and may restart. A new sidecar reaches it before its former peers.
    JoinBehind,
}

/// Number of [`Fault`] variants.
pub const FAULTS: usize = Fault::JoinBehind as usize + 1;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct InjectedFault {
    pub at: Time,
    pub fault: Fault,
    /// Determines the victims and the parameters.
    pub seed: u64,
}

/// A line of a script in `tests/it/scripts.rs`.
impl fmt::Display for InjectedFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (seconds, nanos) = (self.at.0 / 1_000_000_000, self.at.0 % 1_000_000_000);
        write!(f, "({seconds}, {nanos}, Fault::{:?}, {:#018x}),", self.fault, self.seed)
    }
}

/// Returns the fault schedule of a seed, in time order. Each kind of fault has its own RNG sequence.
pub(crate) fn schedule(
    seed: u64,
    intervals: &[(Fault, Duration)],
    duration: Duration,
) -> Vec<InjectedFault> {
    let end = Time::ZERO.plus(duration);
    let mut injections = Vec::new();
    for (fault, mean) in intervals {
        let mut rng = Rng::new(seed, 100 + *fault as u64);
        let mut at = Time::ZERO.plus(rng.around(*mean));
        while at < end && !mean.is_zero() {
            injections.push(InjectedFault { at, fault: *fault, seed: rng.next() });
            at = at.plus(rng.around(*mean));
        }
    }
    injections.sort_by_key(|injection| injection.at);
    injections
}
