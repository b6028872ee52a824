//! The control plane's time constants, and the relations between them.

use std::time::Duration;

// Polls and reports.

/// The period of [`crate::Control::poll`] outside rollouts. A node at rest polls only at the replica's ticks.
pub(crate) const IDLE_PERIOD: Duration = Duration::from_secs(1);
/// The period during a rollout: a bad version must not wait long for its gates. The value is a guess.
pub(crate) const ROLLOUT_PERIOD: Duration = Duration::from_millis(200);
/// The period while a node waits for its games before it confirms a step or a change. Each step waits for it, so it
/// is a few frames of a game. The value is a guess.
pub(crate) const CONFIRMING_PERIOD: Duration = Duration::from_millis(50);
/// The period while the node joins: reports arrive within milliseconds.
pub(crate) const JOINING_PERIOD: Duration = Duration::from_millis(50);
/// Keeps an agent's cost per second independent of the fleet's size.
pub(crate) const SCAN_PERIOD_PER_MEMBER: Duration = Duration::from_millis(20);
/// Maximum interval between census updates in a large fleet.
pub(crate) const CENSUS_INTERVAL_MAX: Duration = Duration::from_secs(5);
/// An agent that crashes loses the counts of this time.
pub(crate) const RUNS_SAVE_INTERVAL: Duration = Duration::from_secs(10);
/// The length from which a download is reported, and the shortest interval between its updates.
pub(crate) const DOWNLOAD_INTERVAL: Duration = Duration::from_secs(3);
/// A download without a chunk for this long is not making progress.
pub(crate) const DOWNLOAD_STALL: Duration = Duration::from_secs(20);
/// The shortest delay before a canary broadcasts a confirmation, which controllers get at once. A guess: the step has
/// normally ended by then, which saves the broadcast.
pub(crate) const CONFIRMATION_DELAY_MIN: Duration = Duration::from_secs(2);
/// Time that a report gets to arrive by gossip, plus [`QUERY_GRACE_PER_NODE`] for each member.
pub(crate) const QUERY_GRACE: Duration = Duration::from_millis(400);
pub(crate) const QUERY_GRACE_PER_NODE: Duration = Duration::from_millis(4);
/// Time after which a member that has not answered a request is named as silent. A guess at a handshake between regions.
pub(crate) const QUERY_ANSWER_WAIT: Duration = Duration::from_millis(300);
/// Interval between requests to one member.
pub(crate) const QUERY_RETRY_INTERVAL: Duration = Duration::from_secs(2);
pub(crate) const QUERY_ROUND_INTERVAL: Duration = Duration::from_millis(200);

// Start-up.

/// Time for a reachable seed to answer.
pub const PEER_WAIT: Duration = Duration::from_secs(2);
/// Time for running agents to find a new controller: about 12 s to declare its predecessor down, and 6 s
/// until they dial their seeds again. It is below the default timeout of commands.
pub const FLEET_WAIT: Duration = Duration::from_secs(20);
/// Grace period after a peer's own report for the reports of its members.
pub(crate) const REPORTS_GRACE: Duration = Duration::from_millis(500);
/// Time that an upgraded embedded controller waits for a peer that has the fleet's id already.
pub(crate) const FLEET_ID_DELAY: Duration = Duration::from_secs(2);

// Leadership and records.

/// Time without a response from the coordinator before the next member tries. Longer than a normal etcd
/// election (1 to 2 s).
pub(crate) const WATCH_TIMEOUT: Duration = Duration::from_secs(5);
/// Time for which a failed watcher yields to others, while one of them reaches the coordinator.
pub(crate) const WATCH_BACKOFF: Duration = Duration::from_secs(60);
/// Shorter than the time in which peers declare a silent node down.
pub(crate) const STALLED_AFTER: Duration = Duration::from_secs(5);
/// The time without a completed write after which a node reports its disk, and stops leading.
pub const HUNG_AFTER: Duration = Duration::from_secs(20);
/// Time that a rule stays disabled after its kill switch was revoked. A replacement signed with a new key
/// cannot be verified before the key list that revokes the old one, so it takes effect a moment later.
pub(crate) const REVOCATION_GRACE: Duration = Duration::from_secs(1);
/// Length of an epoch, by the leader's monotonic clock.
pub const EPOCH_LENGTH: Duration = Duration::from_secs(24 * 3_600);
/// Delay before the first epoch. It is short, so that later epochs have a start time to count from.
pub(crate) const FIRST_EPOCH_DELAY: Duration = Duration::from_secs(600);

// Missing versions.

/// Time for peers to supply a version before it is read from etcd.
pub(crate) const RESTORE_AFTER: Duration = Duration::from_secs(1);
/// Time without a supplier after which a version counts as missing.
pub(crate) const MISSING_AFTER: Duration = Duration::from_secs(5);
/// Bounds of the backoff between rounds, which is a quarter of the search's age.
pub(crate) const SUPPLY_BACKOFF_MIN: Duration = Duration::from_millis(250);
pub(crate) const SUPPLY_BACKOFF_MAX: Duration = Duration::from_secs(10);

// Rollouts.

/// Default time that a step may spend not baking before it is stalled, as for Kubernetes Deployments.
pub const PROGRESS_DEADLINE: Duration = Duration::from_secs(600);
/// Maximum time that one observation adds. A suspended node has no data for the gap. It is two [`IDLE_PERIOD`]s, so
/// that a late poll loses no bake time.
pub(crate) const OBSERVATION_MAX: Duration = Duration::from_secs(2);
/// Time that a leader has to roll back a stalled step, before the stall is reported. A guess, above
/// [`ELECTION_GRACE`].
pub(crate) const ROLLBACK_MARGIN: Duration = Duration::from_secs(30);
/// Time for which a watcher waits beyond a deadline that can fail the step, because canaries are silent. A guess at
/// the time that the leader's next observation, its write and the gossip take.
pub(crate) const SILENCE_MARGIN: Duration = Duration::from_secs(5);
/// Interval at which the leader checks confirmations. Each step waits for it. A guess, below [`CONFIRMING_PERIOD`].
pub(crate) const CHECK_INTERVAL_MIN: Duration = Duration::from_millis(20);
/// A check costs O(members), so above 100 members the interval grows with the fleet. The value is a guess.
pub(crate) const CHECK_INTERVAL_PER_MEMBER: Duration = Duration::from_micros(200);
/// Shorter waits for confirmation are normal, and are not reported. It is the next whole second above
/// [`PROGRESS_EXPECTED`] and [`CONFIRMATION_DELAY_MIN`] together.
pub(crate) const OVERDUE_AFTER: Duration = Duration::from_secs(5);
/// The time within which a healthy game reports progress. A canary polls at [`CONFIRMING_PERIOD`] for this long, so
/// the value, a guess, affects only how soon it confirms.
pub(crate) const PROGRESS_EXPECTED: Duration = Duration::from_secs(2);
/// A lost canary is not replaced while a node is likely to join the step within this time. A guess: longer delays the
/// step, and shorter replaces more canaries, which raises its share for good.
pub(crate) const TURNOVER_PERIOD: Duration = Duration::from_secs(60);
/// The longest wait for other nodes' error rates before a canary is compared without them. A guess: reports normally
/// arrive within a second or two, and one silent node must not shield a bad version.
pub(crate) const BASELINE_WAIT: Duration = Duration::from_secs(5);
/// A shorter record of the baseline during a rollout counts as this long, so that one ending just before activation
/// shows no high rate. The value is a guess.
pub(crate) const CONCURRENT_MS_MIN: u64 = 30_000;
/// The time for which crashes are still an outage's after it was last seen. One clean ending hides an outage until the
/// baseline has crashed twice more. The value is a guess.
pub(crate) const OUTAGE_LINGER: Duration = Duration::from_secs(10);
/// The time by which reports may overtake each other. A guess: above the usual delay of gossip, and below the time
/// that a pod takes to start and crash.
pub(crate) const REPORT_SKEW: Duration = Duration::from_secs(1);
/// Delay before a follower reapplies a superseded break-glass rollback that the leader may have missed. A guess at
/// the time in which the leader's own write would have arrived.
pub(crate) const FOLLOWER_DELAY_MIN: Duration = Duration::from_secs(2);
/// Jitter range of that delay. All followers would write the same directive, so one write is enough. A guess: much
/// longer than a write, and the rollback still returns within 10 s.
pub(crate) const FOLLOWER_DELAY_SPREAD: Duration = Duration::from_secs(8);

// Silent members.

/// The silence after which a lost canary counts as failed. A guess: it outlasts a partition of a minute and its
/// detection, and is well below [`PROGRESS_DEADLINE`]. Longer leaves a version that kills hosts on its canaries for
/// longer.
pub(crate) const SILENCE_MAX: Duration = Duration::from_secs(120);
/// The time from a loss until the member is declared down. With gossip's defaults, that is a probe period of 2 s, its
/// timeout of 0.8 s, and 7 s of suspicion.
pub(crate) const DETECTION_TIME: Duration = Duration::from_secs(10);
/// The gap between observations after which peers may have given up on this node. It is half of [`DETECTION_TIME`],
/// and well above a late poll.
pub(crate) const SUSPENSION_MIN: Duration = Duration::from_secs(5);
/// The time within which all losses of one suspension are detected. A guess: several times [`DETECTION_TIME`], and
/// half of [`SILENCE_MAX`], so that they are excused before they count as failed.
pub(crate) const DETECTION_MAX: Duration = Duration::from_secs(60);
/// The time after a return within which a canary's report of a freeze arrives. A generous guess: the canary holds
/// nothing meanwhile.
pub(crate) const REPORT_MAX: Duration = Duration::from_secs(30);
/// The downtime after which a stopping node no longer expects a member to return and take its events.
pub(crate) const RESTART_MAX: Duration = Duration::from_secs(30);
/// The time from a member's arrival until its first report is observed. A guess of three [`IDLE_PERIOD`]s.
pub(crate) const JOIN_TIME: Duration = Duration::from_secs(3);
/// The time within which the sidecars of one partition join after it has ended. A guess, equal to [`FLEET_WAIT`]:
/// later joins are another outage, which excuses nothing.
pub(crate) const REJOIN_MAX: Duration = Duration::from_secs(20);
/// Time that a command waits for the first check of a stopped agent's port. A refusal takes one round trip.
pub(crate) const PORT_ANSWER_WAIT: Duration = Duration::from_secs(1);
/// Interval between the checks of a stopped agent whose host does not answer. A guess; a scale-in leaves many.
pub(crate) const SILENT_PORT_INTERVAL: Duration = Duration::from_secs(10);
/// Time for which a node that is no controller checks such ports after a command's request. Commands poll several
/// times a second.
pub(crate) const COMMAND_WATCH: Duration = Duration::from_secs(10);
/// Interval between the checks of a silent canary or a stopped agent. A guess, equal to gossip's probe period.
pub(crate) const PORT_CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// Interval between the dials to a member that has a missed host's address. The value is a guess.
pub(crate) const IDENTITY_CHECK_INTERVAL: Duration = Duration::from_secs(10);
/// After a timeout, refusals count only once they have lasted this long. The agent may have stopped gracefully during
/// a partition, and that news needs time. A guess, equal to [`REJOIN_MAX`].
pub(crate) const NEWS_DELAY: Duration = Duration::from_secs(20);
/// The longest time for which a lost node still counts as live beside its successor. A guess of three times
/// [`DETECTION_TIME`].
pub(crate) const OVERLAP_MAX: Duration = Duration::from_secs(30);

// Findings.

/// The period at which a controller computes the findings, for their start times and for webhooks.
pub(crate) const FINDINGS_PERIOD: Duration = Duration::from_secs(5);
/// The overload score falls below both of its thresholds within this time after a single pause.
pub(crate) const OVERLOAD_GRACE: Duration = Duration::from_secs(30);
/// A bridge repeats a refusal every few seconds, so one that has stopped leaves none behind.
pub(crate) const REFUSAL_TTL: Duration = Duration::from_secs(30);
/// Time that a node may be ahead of a record before that is reported. A report can overtake its directive.
pub(crate) const AHEAD_GRACE: Duration = Duration::from_secs(10);
/// Time for a node to serve a new generation before it counts as lagging. A release to distant hosts, with a
/// download, takes a few seconds.
pub(crate) const LAG_GRACE: Duration = Duration::from_secs(10);
/// Time for a stopped agent to return after it has missed a change, as it does in an upgrade.
pub(crate) const STOPPED_GRACE: Duration = Duration::from_secs(30);
/// Time for a stopped agent to return although it has missed nothing, as it does when its host reboots.
pub(crate) const STOPPED_OVERDUE: Duration = Duration::from_secs(300);
/// Time for a game to connect to its restarted agent, after another game has. An SDK tries twice a second.
pub(crate) const RECONNECT_GRACE: Duration = Duration::from_secs(5);
/// A change of leader briefly leaves none, or shows two until the former one is declared down.
pub(crate) const ELECTION_GRACE: Duration = Duration::from_secs(25);
/// Time for a change to become durable before it is reported as a problem.
pub(crate) const DURABILITY_GRACE: Duration = Duration::from_secs(5);
/// Outlasts a restart, and the lease on which a crashed controller stays registered.
pub(crate) const DISAGREEMENT_GRACE: Duration = Duration::from_secs(30);
/// A webhook that has been missing for this long counts as removed on purpose.
pub(crate) const MISSING_WARNING_MS: u64 = 24 * 3_600_000;

// Notifications.

/// Time for which a cause must have begun or ended. It gathers the affected nodes, and damps flapping.
pub(crate) const BEGIN_DELAY: Duration = Duration::from_secs(15);
pub(crate) const END_DELAY: Duration = Duration::from_secs(30);
/// Time that a new sender waits for competing claims, and that the others wait for it to appear as a member.
pub(crate) const CLAIM_DELAY: Duration = Duration::from_secs(1);
/// Time that the sender has to record a change, before another controller does.
pub(crate) const WRITE_DELAY: Duration = Duration::from_secs(3);
/// Time without a delivery after which another controller tries, which may have a better route or URL.
pub(crate) const SENDER_TIMEOUT: Duration = Duration::from_secs(300);
/// Time after which a starting controller acts although it could not synchronize.
pub(crate) const STARTUP_TIMEOUT: Duration = Duration::from_secs(15);
/// Records that precede a controller's start by more are history, also for a webhook that is configured again.
pub(crate) const CATCH_UP_MS: u64 = 24 * 3_600_000;
pub(crate) const WEBHOOK_BACKOFF_MIN: Duration = Duration::from_secs(1);
pub(crate) const WEBHOOK_BACKOFF_MAX: Duration = Duration::from_secs(60);
/// A longer `Retry-After` is shortened.
pub(crate) const RETRY_AFTER_MAX: Duration = Duration::from_secs(3_600);
/// Time for which a dropped message is a warning.
pub(crate) const DROP_WARNING_MS: u64 = 3_600_000;

const _: () = {
    // A node that waits for something polls more often.
    assert!(CONFIRMING_PERIOD.as_millis() <= ROLLOUT_PERIOD.as_millis());
    assert!(ROLLOUT_PERIOD.as_millis() <= IDLE_PERIOD.as_millis());
    // A regular poll loses no bake time, and a suspension adds little.
    assert!(IDLE_PERIOD.as_millis() < OBSERVATION_MAX.as_millis());
    assert!(OBSERVATION_MAX.as_millis() < SUSPENSION_MIN.as_millis());
    // A node notices its own suspension or stalled disk before its peers declare it down.
    assert!(SUSPENSION_MIN.as_millis() < DETECTION_TIME.as_millis());
    assert!(STALLED_AFTER.as_millis() < DETECTION_TIME.as_millis());
    assert!(STALLED_AFTER.as_millis() < HUNG_AFTER.as_millis());
    // These outlast the time for which a lost node counts as live.
    assert!(DETECTION_TIME.as_millis() + PEER_WAIT.as_millis() < FLEET_WAIT.as_millis());
    assert!(DETECTION_TIME.as_millis() + WATCH_TIMEOUT.as_millis() < ELECTION_GRACE.as_millis());
    assert!(DETECTION_TIME.as_millis() < OVERLAP_MAX.as_millis());
    assert!(DETECTION_TIME.as_millis() < DETECTION_MAX.as_millis());
    // A silent canary can be excused, or found dead, before it counts as failed and the step stalls.
    assert!(DETECTION_MAX.as_millis() < SILENCE_MAX.as_millis());
    assert!(DETECTION_TIME.as_millis() + NEWS_DELAY.as_millis() < SILENCE_MAX.as_millis());
    assert!(SILENCE_MAX.as_millis() < PROGRESS_DEADLINE.as_millis());
    // A normal confirmation, a running download and a version in etcd are not reported as problems.
    assert!(
        PROGRESS_EXPECTED.as_millis() + CONFIRMATION_DELAY_MIN.as_millis()
            < OVERDUE_AFTER.as_millis()
    );
    assert!(DOWNLOAD_INTERVAL.as_millis() < DOWNLOAD_STALL.as_millis());
    assert!(RESTORE_AFTER.as_millis() < MISSING_AFTER.as_millis());
    // A member is asked twice before it counts as lagging.
    assert!(QUERY_GRACE.as_millis() + QUERY_RETRY_INTERVAL.as_millis() < LAG_GRACE.as_millis());
    // A notification rests on more than one computation of the findings.
    assert!(FINDINGS_PERIOD.as_millis() < BEGIN_DELAY.as_millis());
    assert!(FINDINGS_PERIOD.as_millis() < END_DELAY.as_millis());
    // A sender gets to write, and to retry, before another controller takes over.
    assert!(CLAIM_DELAY.as_millis() < WRITE_DELAY.as_millis());
    assert!(WEBHOOK_BACKOFF_MAX.as_millis() < SENDER_TIMEOUT.as_millis());
    // Lower and upper bounds.
    assert!(SUPPLY_BACKOFF_MIN.as_millis() <= SUPPLY_BACKOFF_MAX.as_millis());
    assert!(WEBHOOK_BACKOFF_MIN.as_millis() <= WEBHOOK_BACKOFF_MAX.as_millis());
};
