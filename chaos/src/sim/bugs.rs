//! Seeded defects (mutation tests), which prove that the checkers detect bugs.
//!
//! Defects of the cores are defined there, as `Defects`. The others are bugs in a shell or a client,
//! injected into the simulated ones; the cores must not mask them.

/// A defect that can be enabled in a simulation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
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
    TransientFaultRejects,
    FailedSyncIsIgnored,
    FullDiskIsIgnored,
    RetryWithoutItsKey,
    RetryIsPersisted,
    KillsInMemory,
    HorizonNeverAdvances,
    QueueWithoutLimit,
    FutureIsRefused,
    ContextIsIgnored,
    ForgeryPanics,
    UnseededRng,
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
    TrustJoiningPeers,
    CopyIsServed,
    FirstGapIsDropped,
    /// Not in [`BUGS`]: only [`overload`](super::control::overload()) has the slow nodes that reveal it.
    IgnoreLocalHealth,
    /// Not in [`BUGS`]: only the control simulation has the gates that reveal it.
    BelieveVerdicts,
}

/// The check that detects a defect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Detection {
    /// The history of a single run violates an invariant.
    InOneRun,
    /// A second run of the seed has a different trace.
    InASecondRun,
    /// A second run without clock jumps has a different trace.
    WithSteadyClocks,
}

/// A defect, the invariants that it violates, and a seed that detects it.
#[derive(Clone, Copy, Debug)]
pub struct SeededDefect {
    pub bug: Bug,
    /// The name on the command line.
    pub name: &'static str,
    pub description: &'static str,
    /// The defect must violate at least one of these invariants.
    pub violates: &'static [&'static str],
    pub detection: Detection,
    /// Whether detection needs [`SimConfig::with_disasters`](super::SimConfig::with_disasters).
    pub needs_disasters: bool,
    /// The first seed to try. It detected the defect once, but any change to a core alters every run.
    pub seed: u64,
}

const fn defect(
    bug: Bug,
    name: &'static str,
    description: &'static str,
    violates: &'static [&'static str],
    seed: u64,
) -> SeededDefect {
    SeededDefect {
        bug,
        name,
        description,
        violates,
        detection: Detection::InOneRun,
        needs_disasters: false,
        seed,
    }
}

impl SeededDefect {
    const fn in_disasters(self) -> SeededDefect {
        SeededDefect { needs_disasters: true, ..self }
    }
}

/// All seeded defects. Those marked `real` once existed in a release or on the main branch.
pub const BUGS: [SeededDefect; 38] = [
    defect(
        Bug::DedupePerConnection,
        "dedupe_per_connection",
        "real: deduplication state is lost when its connection closes",
        &["I1"],
        0,
    ),
    defect(
        Bug::SeenBeforeFsync,
        "seen_before_fsync",
        "events count as seen when their write begins",
        &["I1", "I2", "I4", "I10"],
        7,
    ),
    defect(
        Bug::AcceptLowerGeneration,
        "accept_lower_generation",
        "any directive replaces the current one",
        &["I9"],
        0,
    ),
    defect(
        Bug::AckBeforeFsync,
        "ack_before_fsync",
        "an ack is confirmed when the cursor's write begins",
        &["I1"],
        0,
    ),
    defect(Bug::CursorInMemory, "cursor_in_memory", "cursors are never written", &["I1", "I2"], 0),
    defect(
        Bug::ActivateBeforeVerify,
        "activate_before_verify",
        "a version goes live when its directive arrives",
        &["I7"],
        0,
    ),
    defect(
        Bug::FullQueueDropsTimer,
        "full_queue_drops_timer",
        "real: a timer's event that a full queue refuses is dropped",
        &["I2"],
        4,
    ),
    defect(
        Bug::UnreadCountsAsSent,
        "unread_counts_as_sent",
        "real: events beyond the read limit are skipped but marked as sent",
        &["I2", "I10"],
        0,
    ),
    defect(
        Bug::SnapshotReusesIds,
        "snapshot_reuses_ids",
        "real: a node restored from a snapshot reuses event ids",
        &["I2", "I4", "I10"],
        5,
    ),
    defect(
        Bug::DamagedCountsAsHeld,
        "damaged_counts_as_held",
        "real: a corrupt fragment counts as stored and is never fetched again",
        &["I10"],
        792,
    ),
    defect(
        Bug::TornImageIsServed,
        "torn_image_is_served",
        "a restarted node maps an image torn by a power failure",
        &["I6"],
        0,
    ),
    defect(
        Bug::SwapInTwoSteps,
        "swap_in_two_steps",
        "the live record names a version before its image is mapped",
        &["I6"],
        0,
    ),
    defect(
        Bug::RejectionUnloads,
        "rejection_unloads",
        "a rejected version unloads the live one",
        &["I8"],
        1,
    ),
    defect(
        Bug::TransientFaultRejects,
        "passing_fault_rejects",
        "a transient out-of-memory error rejects the version",
        &["I16"],
        1,
    ),
    defect(
        Bug::FailedSyncIsIgnored,
        "failed_sync_is_ignored",
        "a failed fsync is treated as successful",
        &["I1", "I2", "I4", "I9", "I10"],
        0,
    ),
    defect(
        Bug::FullDiskIsIgnored,
        "full_disk_is_ignored",
        "writes to a full disk are treated as successful",
        &["I1", "I2", "I4", "I9", "I10"],
        0,
    ),
    defect(
        Bug::RetryWithoutItsKey,
        "retry_without_its_key",
        "a retried publish loses its idempotency key",
        &["I5"],
        0,
    ),
    defect(
        Bug::RetryIsPersisted,
        "retry_is_written_down",
        "each retry of a publish causes a durable write",
        &["I15"],
        0,
    ),
    defect(Bug::KillsInMemory, "kills_in_memory", "kill switches are lost on restart", &["I11"], 0),
    defect(
        Bug::HorizonNeverAdvances,
        "floor_never_rises",
        "the GC horizon never advances, so epochs never expire",
        &["I12"],
        5,
    ),
    defect(
        Bug::QueueWithoutLimit,
        "queue_without_limit",
        "the send queue for a slow peer is unbounded",
        &["I13"],
        4,
    ),
    SeededDefect {
        detection: Detection::WithSteadyClocks,
        ..defect(
            Bug::FutureIsRefused,
            "future_is_refused",
            "events whose publisher's clock is ahead are refused",
            &["I14"],
            0,
        )
    },
    defect(
        Bug::ContextIsIgnored,
        "causes_are_left_out",
        "a publisher's causal context is ignored",
        &["I3"],
        4,
    ),
    defect(
        Bug::ForwardWithoutKey,
        "forward_without_key",
        "an ephemeral node forwards a publish without its key, so a failover stores it twice",
        &["I1", "I5"],
        8,
    ),
    defect(
        Bug::PollsWaitForever,
        "polls_wait_forever",
        "real: each poll restarts the wait for an event that was lost with its host",
        &["I19"],
        8,
    ),
    defect(Bug::ForgeryPanics, "lie_panics", "a forged frame ends the process", &["I16"], 4),
    SeededDefect {
        detection: Detection::InASecondRun,
        ..defect(
            Bug::UnseededRng,
            "unseeded_chance",
            "latencies come from an unseeded random source",
            &["I18"],
            0,
        )
    },
    defect(
        Bug::CutLostIncarnations,
        "cut_lost_incarnations",
        "real: a lost incarnation is cut from a cursor, with the history that it implies",
        &["I1"],
        0,
    )
    .in_disasters(),
    defect(
        Bug::TimerCheckpointsOnDisk,
        "timer_checkpoints_on_disk",
        "real: timer checkpoints are not in etcd",
        &["I1"],
        0,
    )
    .in_disasters(),
    defect(
        Bug::ForgetInstants,
        "forget_instants",
        "real: a timer firing that was lost with its leader is delivered again",
        &["I1"],
        1,
    )
    .in_disasters(),
    defect(
        Bug::GapWithoutKeys,
        "gap_without_keys",
        "real: a new node never learns the keys of evicted events",
        &["I1"],
        27,
    )
    .in_disasters(),
    defect(
        Bug::RetryKeysPerNode,
        "retry_keys_per_node",
        "real: a retry through a replaced sidecar is a new event",
        &["I1"],
        2,
    )
    .in_disasters(),
    defect(Bug::NoFencing, "no_fencing", "real: a hung consumer takes its name back", &["I1"], 0)
        .in_disasters(),
    defect(
        Bug::NoEras,
        "no_eras",
        "real: isolated new nodes later deliver the fleet's history",
        &["I1"],
        1,
    )
    .in_disasters(),
    defect(
        Bug::ForwardUnordered,
        "forward_unordered",
        "real: a restarted sidecar's events overtake its earlier ones",
        &["I3"],
        21,
    )
    .in_disasters(),
    defect(
        Bug::TrustJoiningPeers,
        "trust_joining_peers",
        "real: a new sidecar ends a restarted controller's wait for its former peers",
        &["I1"],
        2,
    )
    .in_disasters(),
    defect(
        Bug::CopyIsServed,
        "copy_is_served",
        "real: a host that is restored from a backup repeats acknowledged events",
        &["I1"],
        0,
    ),
    defect(
        Bug::FirstGapIsDropped,
        "first_gap_is_dropped",
        "real: a new consumer at a starting node skips events without a gap",
        &["I2"],
        0,
    ),
];

impl Bug {
    pub(crate) fn gossip_defects(bug: Option<Bug>) -> cairn_gossip::Defects {
        let seeded = |defect| cairn_gossip::Defect::new(bug == Some(defect));
        cairn_gossip::Defects {
            dedupe_per_connection: seeded(Bug::DedupePerConnection),
            seen_before_fsync: seeded(Bug::SeenBeforeFsync),
            accept_lower_generation: seeded(Bug::AcceptLowerGeneration),
            forward_without_key: seeded(Bug::ForwardWithoutKey),
            gap_without_keys: seeded(Bug::GapWithoutKeys),
            retry_keys_per_node: seeded(Bug::RetryKeysPerNode),
            ignore_local_health: seeded(Bug::IgnoreLocalHealth),
            believe_verdicts: seeded(Bug::BelieveVerdicts),
            forward_unordered: seeded(Bug::ForwardUnordered),
            trust_joining_peers: seeded(Bug::TrustJoiningPeers),
        }
    }

    pub(crate) fn core_defects(bug: Option<Bug>) -> cairn_core::Defects {
        let seeded = |defect| cairn_gossip::Defect::new(bug == Some(defect));
        cairn_core::Defects {
            ack_before_fsync: seeded(Bug::AckBeforeFsync),
            cursor_in_memory: seeded(Bug::CursorInMemory),
            activate_before_verify: seeded(Bug::ActivateBeforeVerify),
            // Otherwise sessions would filter the duplicates and mask the defect.
            deliver_again: seeded(Bug::DedupePerConnection),
            polls_wait_forever: seeded(Bug::PollsWaitForever),
            cut_lost_incarnations: seeded(Bug::CutLostIncarnations),
            forget_instants: seeded(Bug::ForgetInstants),
            no_fencing: seeded(Bug::NoFencing),
        }
    }
}
