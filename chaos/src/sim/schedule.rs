//! The fault schedule. It is drawn before a run begins, so that parts of it can be removed.

use std::fmt;
use std::time::Duration;

use cairn_gossip::Time;

use super::chance::Chance;

/// What the world does to the fleet and asks of it, over and over.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Fault {
    /// Some connections break.
    CutLinks,
    /// The fleet is split for a while, maybe in one direction only.
    Partition,
    /// The power of a machine fails, at the worst moment if one comes; rarely that of all.
    Crash,
    /// A host is gone for good, and another one takes its address.
    Replace,
    /// Somebody keeps a copy of a disk.
    Snapshot,
    /// A disk is set back to what it was when it was copied.
    Rewind,
    /// A host starts with a copy of another one's disk.
    Clone,
    /// A stored file is damaged.
    Rot,
    /// A disk is full for a while.
    FullDisk,
    /// The next fsync of a machine fails.
    FailedSync,
    /// A machine lacks the memory to stage anything for a while.
    Starve,
    /// A wall clock jumps.
    JumpClock,
    /// A consumer's connection breaks.
    CutSession,
    /// More is published at a node at once than it takes, just when a timer comes due.
    Flood,
    /// One node tells another something forged.
    Lie,
    /// A timer comes due.
    Timer,
    /// A release, or a step back.
    Release,
    /// Two operators release at the same moment.
    Clash,
    /// The coordinator is set back to an older state.
    Forget,
    /// Something old comes again.
    Stale,
    /// A rule is switched off, or on again.
    Kill,
    /// Games read.
    Play,
    /// An observer measures and compares.
    Look,
    /// Whoever leads signs the next epoch, if it is time.
    Lead,
    /// A zone is partitioned, and then fails. This and the following need
    /// [`SimConfig::with_disasters`](super::SimConfig::with_disasters).
    LoseZone,
    /// Every disk is lost.
    LoseAllDisks,
    /// An ephemeral node restarts during a publish, with or without its disk.
    RestartSidecar,
    /// An event key is used again much later.
    ReuseKey,
    /// A consumer hangs and is replaced, or the hung one wakes up.
    Hang,
}

/// How many faults there are.
pub const FAULTS: usize = Fault::Hang as usize + 1;

/// One of them, at its time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Strike {
    /// When.
    pub at: Time,
    /// What.
    pub fault: Fault,
    /// Decides whom it strikes, and how.
    pub(crate) dice: u64,
}

impl fmt::Display for Strike {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let millis = self.at.as_millis();
        write!(f, "{:>5}.{:03} s {:?}", millis / 1_000, millis % 1_000, self.fault)
    }
}

/// All that happens to the fleet of a seed, in order of time. Each fault has a sequence of its own.
pub(crate) fn schedule(seed: u64, every: &[(Fault, Duration)], duration: Duration) -> Vec<Strike> {
    let end = Time::ZERO.plus(duration);
    let mut strikes = Vec::new();
    for (fault, mean) in every {
        let mut chance = Chance::new(seed, 100 + *fault as u64);
        let mut at = Time::ZERO.plus(chance.around(*mean));
        while at < end && !mean.is_zero() {
            strikes.push(Strike { at, fault: *fault, dice: chance.next() });
            at = at.plus(chance.around(*mean));
        }
    }
    strikes.sort_by_key(|strike| strike.at);
    strikes
}
