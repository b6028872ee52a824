//! Seeded defects (mutation tests), which prove that the checkers detect bugs.
//!
//! Defects of the cores are defined there, as `Defects`. The others are bugs in a shell or a client,
//! injected into the simulated ones; the cores must not mask them.

/// A bug that can be put back.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the table below says what each one is")]
pub enum Bug {
    DedupePerConnection,
    SeenBeforeFsync,
    AcceptLowerGeneration,
    AckBeforeFsync,
    CursorInMemory,
    ActivateBeforeVerify,
    FullQueueDropsTimer,
    UnreadCountsAsSent,
    SnapshotReusesIds,
    DamagedCountsAsHeld,
    TornImageIsServed,
    SwapInTwoSteps,
    RejectionUnloads,
    PassingFaultRejects,
    FailedSyncIsIgnored,
    FullDiskIsIgnored,
    RetryWithoutItsKey,
    RetryIsWrittenDown,
    KillsInMemory,
    FloorNeverRises,
    QueueWithoutLimit,
    FutureIsRefused,
    CausesAreLeftOut,
    LiePanics,
    UnseededChance,
    ForwardWithoutKey,
    PollsWaitForever,
    CutLostIncarnations,
    TimerCheckpointsOnDisk,
    ForgetInstants,
    GapWithoutKeys,
    RetryKeysPerNode,
    NoFencing,
    NoEras,
    ForwardUnordered,
}

/// How the simulation finds a bug.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shows {
    /// In the history of one run.
    InOneRun,
    /// When the seed runs again.
    InASecondRun,
    /// When the seed runs again with clocks that stand.
    WithSteadyClocks,
}

/// A bug, what it breaks, and a seed that catches it.
#[derive(Clone, Copy, Debug)]
pub struct Planted {
    /// Which.
    pub bug: Bug,
    /// For command lines.
    pub name: &'static str,
    /// What the code does wrong.
    pub what: &'static str,
    /// Promises of which it must break one.
    pub breaks: &'static [&'static str],
    /// How it shows.
    pub shows: Shows,
    /// Whether it needs [`SimConfig::with_disasters`](super::SimConfig::with_disasters).
    pub needs_disasters: bool,
    /// The first seed that caught it when this was written. The search begins there: a change of a core
    /// gives every seed another story.
    pub seed: u64,
}

const fn planted(
    bug: Bug,
    name: &'static str,
    what: &'static str,
    breaks: &'static [&'static str],
    seed: u64,
) -> Planted {
    Planted { bug, name, what, breaks, shows: Shows::InOneRun, needs_disasters: false, seed }
}

impl Planted {
    const fn in_disasters(self) -> Planted {
        Planted { needs_disasters: true, ..self }
    }
}

/// Every bug that can be put back. Those marked as real were in a release or in the tree.
pub const BUGS: [Planted; 35] = [
    planted(
        Bug::DedupePerConnection,
        "dedupe_per_connection",
        "real: what was seen is forgotten with the connection that it came on",
        &["I1"],
        0,
    ),
    planted(
        Bug::SeenBeforeFsync,
        "seen_before_fsync",
        "events count as seen when their write begins",
        &["I1", "I2", "I4", "I10"],
        4,
    ),
    planted(
        Bug::AcceptLowerGeneration,
        "accept_lower_generation",
        "any directive replaces the one in force",
        &["I9"],
        0,
    ),
    planted(
        Bug::AckBeforeFsync,
        "ack_before_fsync",
        "an ack is answered when the cursor's write begins",
        &["I1"],
        0,
    ),
    planted(Bug::CursorInMemory, "cursor_in_memory", "cursors are never written", &["I1", "I2"], 0),
    planted(
        Bug::ActivateBeforeVerify,
        "activate_before_verify",
        "a version goes live when its directive arrives",
        &["I7"],
        0,
    ),
    planted(
        Bug::FullQueueDropsTimer,
        "full_queue_drops_timer",
        "real: a timer's event that a full queue refuses is dropped",
        &["I2"],
        4,
    ),
    planted(
        Bug::UnreadCountsAsSent,
        "unread_counts_as_sent",
        "real: events beyond the limit of reads are not read for a peer, and booked as sent",
        &["I2", "I10"],
        0,
    ),
    planted(
        Bug::SnapshotReusesIds,
        "snapshot_reuses_ids",
        "real: a node restored from a snapshot gives out ids that it had given out before",
        &["I2", "I4", "I10"],
        157,
    ),
    planted(
        Bug::DamagedCountsAsHeld,
        "damaged_counts_as_held",
        "real: a fragment that the disk damaged counts as held and is never fetched again",
        &["I10"],
        381,
    ),
    planted(
        Bug::TornImageIsServed,
        "torn_image_is_served",
        "a start maps the image that a power failure tore",
        &["I6"],
        0,
    ),
    planted(
        Bug::SwapInTwoSteps,
        "swap_in_two_steps",
        "the live record names a version before its image is mapped",
        &["I6"],
        0,
    ),
    planted(
        Bug::RejectionUnloads,
        "rejection_unloads",
        "a version that fails takes the live one down",
        &["I8"],
        1,
    ),
    planted(
        Bug::PassingFaultRejects,
        "passing_fault_rejects",
        "a machine without memory rejects the version",
        &["I16"],
        1,
    ),
    planted(
        Bug::FailedSyncIsIgnored,
        "failed_sync_is_ignored",
        "after a failed fsync everything goes on as if it were written",
        &["I1", "I2", "I4", "I9", "I10"],
        0,
    ),
    planted(
        Bug::FullDiskIsIgnored,
        "full_disk_is_ignored",
        "what a full disk does not take counts as written",
        &["I1", "I2", "I4", "I9", "I10"],
        0,
    ),
    planted(
        Bug::RetryWithoutItsKey,
        "retry_without_its_key",
        "a publish that is tried again has another idempotency key",
        &["I5"],
        0,
    ),
    planted(
        Bug::RetryIsWrittenDown,
        "retry_is_written_down",
        "each retry of a publish leaves a durable note",
        &["I15"],
        0,
    ),
    planted(
        Bug::KillsInMemory,
        "kills_in_memory",
        "a start forgets what is switched off",
        &["I11"],
        0,
    ),
    planted(
        Bug::FloorNeverRises,
        "floor_never_rises",
        "epochs begin, and none is ever forgotten",
        &["I12"],
        5,
    ),
    planted(
        Bug::QueueWithoutLimit,
        "queue_without_limit",
        "what a slow peer does not read is kept for it without end",
        &["I13"],
        4,
    ),
    Planted {
        shows: Shows::WithSteadyClocks,
        ..planted(
            Bug::FutureIsRefused,
            "future_is_refused",
            "events whose publisher's clock is ahead are refused",
            &["I14"],
            0,
        )
    },
    planted(
        Bug::CausesAreLeftOut,
        "causes_are_left_out",
        "the cursor that a publisher presents is not looked at",
        &["I3"],
        3,
    ),
    planted(
        Bug::ForwardWithoutKey,
        "forward_without_key",
        "an ephemeral node forwards a publish without its key, so a failover stores it twice",
        &["I1", "I5"],
        8,
    ),
    planted(
        Bug::PollsWaitForever,
        "polls_wait_forever",
        "real: each poll restarts the wait for an event that was lost with its host",
        &["I19"],
        8,
    ),
    planted(Bug::LiePanics, "lie_panics", "a forged frame ends the process", &["I16"], 4),
    Planted {
        shows: Shows::InASecondRun,
        ..planted(
            Bug::UnseededChance,
            "unseeded_chance",
            "some order comes from the process, not from the seed",
            &["I18"],
            0,
        )
    },
    planted(
        Bug::CutLostIncarnations,
        "cut_lost_incarnations",
        "real: a lost incarnation is cut from a cursor, with the history that it implies",
        &["I1"],
        0,
    )
    .in_disasters(),
    planted(
        Bug::TimerCheckpointsOnDisk,
        "timer_checkpoints_on_disk",
        "real: timer checkpoints are not in etcd",
        &["I1"],
        0,
    )
    .in_disasters(),
    planted(
        Bug::ForgetInstants,
        "forget_instants",
        "real: an instant that was lost with its leader is delivered again",
        &["I1"],
        1,
    )
    .in_disasters(),
    planted(
        Bug::GapWithoutKeys,
        "gap_without_keys",
        "real: a new node never learns the keys of evicted events",
        &["I1"],
        20,
    )
    .in_disasters(),
    planted(
        Bug::RetryKeysPerNode,
        "retry_keys_per_node",
        "real: a retry through a replaced sidecar is a new event",
        &["I1"],
        2,
    )
    .in_disasters(),
    planted(Bug::NoFencing, "no_fencing", "real: a hung consumer takes its name back", &["I1"], 0)
        .in_disasters(),
    planted(
        Bug::NoEras,
        "no_eras",
        "real: isolated new nodes later deliver the fleet's history",
        &["I1"],
        1,
    )
    .in_disasters(),
    planted(
        Bug::ForwardUnordered,
        "forward_unordered",
        "real: a restarted sidecar's events overtake its earlier ones",
        &["I3"],
        13,
    )
    .in_disasters(),
];

impl Bug {
    /// The same bug in the replica, if it is one of those.
    pub(crate) fn in_gossip(bug: Option<Bug>) -> cairn_gossip::Defects {
        cairn_gossip::Defects {
            dedupe_per_connection: bug == Some(Bug::DedupePerConnection),
            seen_before_fsync: bug == Some(Bug::SeenBeforeFsync),
            accept_lower_generation: bug == Some(Bug::AcceptLowerGeneration),
            forward_without_key: bug == Some(Bug::ForwardWithoutKey),
            gap_without_keys: bug == Some(Bug::GapWithoutKeys),
            retry_keys_per_node: bug == Some(Bug::RetryKeysPerNode),
            forward_unordered: bug == Some(Bug::ForwardUnordered),
        }
    }

    /// The same bug in consumers and activation, if it is one of those.
    pub(crate) fn in_core(bug: Option<Bug>) -> cairn_core::Defects {
        cairn_core::Defects {
            ack_before_fsync: bug == Some(Bug::AckBeforeFsync),
            cursor_in_memory: bug == Some(Bug::CursorInMemory),
            activate_before_verify: bug == Some(Bug::ActivateBeforeVerify),
            // Sessions would leave out what their node took twice.
            deliver_again: bug == Some(Bug::DedupePerConnection),
            polls_wait_forever: bug == Some(Bug::PollsWaitForever),
            cut_lost_incarnations: bug == Some(Bug::CutLostIncarnations),
            forget_instants: bug == Some(Bug::ForgetInstants),
            no_fencing: bug == Some(Bug::NoFencing),
        }
    }
}
