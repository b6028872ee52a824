//! The time constants by which games are judged, and the relations between them.
//!
//! A value that is called a guess, here or elsewhere in this crate, has no measurement or derivation on record. Run the
//! simulation's scoreboard after changing one.

use std::ops::Range;
use std::time::Duration;

// Servers and jobs.

/// A run is short below this length, whatever the bake time. More would take successive deploys for a crash loop, and
/// less would miss slower loops. The value is a guess.
pub const SHORT_MAX: Duration = Duration::from_secs(60);
/// Time that a game gets to confirm a change. One that stays silent, such as a frozen one, then holds nothing. SDKs
/// report twice a second, so this allows for four reports. That number is a guess.
pub const LOAD_WAIT: Duration = Duration::from_secs(2);
/// A server that ends sooner has not got past its start. More would take short matches for failed starts, and less
/// would take slow starts for matches. The value is a guess.
pub(crate) const START_MS: u64 = 10_000;
/// A program whose runs last longer on average is a long-lived server, which is restarted now and then. The value is
/// a guess between a long match and a nightly restart.
pub(crate) const MATCH_MS_MAX: u64 = 2 * 3_600_000;
/// A program that comes and goes beside a server within this time is a tool, whose end fails no check. More would hide
/// the crash of a server that was just added. The value is a guess.
pub(crate) const TOOL_MAX: Duration = Duration::from_secs(600);
/// A server without progress for this long is hung. SDKs allow a service as long without a finished request, and the
/// manual states it. It is a guess at the longest normal pause, such as the loading of a map.
pub(crate) const SILENCE_TIMEOUT: Duration = Duration::from_secs(10);
/// A process of this age can be a server. Younger ones are mostly scripts. The value is a guess.
pub(crate) const STEADY_MIN: Duration = Duration::from_secs(2);
/// The time within which a server restarts. More delays `game_gone`, and less raises it for slow restarts. The value
/// is a guess.
pub(crate) const RESTART_MAX: Duration = Duration::from_secs(30);
/// The vacancy that is a finding: longer than a restart, and recent enough to be news. The day is a guess: it lets an
/// operator see a loss from the night before.
pub(crate) const REPORTED_VACANCY: Range<Duration> = RESTART_MAX..Duration::from_secs(24 * 3_600);
/// A supervisor replaces a process within this time. A longer wait suggests that matches start on demand. The value
/// is a guess.
pub(crate) const PROMPT_MAX: Duration = Duration::from_secs(5);
/// A vacant slot is not waiting for a restart after this time: twice the longest backoff of Kubernetes.
pub(crate) const VACANCY_MAX: Duration = Duration::from_secs(600);
/// Time for which the jobs of a program are remembered. A job that runs less often is a new program each time. The
/// value is a guess.
pub(crate) const JOBS_TTL: Duration = Duration::from_secs(3_600);
/// Maximum time that one observation adds. A suspended agent has no data for the gap. It must exceed the usual time
/// between snapshots; the value is otherwise a guess.
pub(crate) const OBSERVATION_MAX_MS: u64 = 2_000;

// Crash loops across pods.

/// A pod that ends later than this after the last early ending begins another streak. It must be at least
/// [`SHORT_MAX`], so that a streak outlasts its finding; the factor of two is a guess.
pub(crate) const POD_GAP_MAX: Duration = Duration::from_secs(120);
/// The time by which reports may overtake each other. The value is a guess at the delay of gossip.
pub(crate) const POD_REPORT_SKEW: Duration = Duration::from_secs(1);
/// A loop is over once three of its periods have passed without an ending, but not before this time. One slow pod
/// must not end the finding. The value is a guess.
pub(crate) const POD_QUIET_MIN: Duration = Duration::from_secs(20);

// Counted runs.

/// A shorter run says nothing about the length of matches. The value is a guess, and the same as [`STEADY_MIN`].
pub(crate) const PLAYED_MS_MIN: u64 = 2_000;
/// A pod's game may report before the agent's first snapshot on its version. A run that is older than the version by
/// at most this has begun on it. The value is a guess.
pub(crate) const SNAPSHOT_DELAY: Duration = Duration::from_secs(1);
/// The silence of running games is sampled once in this time, which is the polling period outside rollouts. Canaries
/// poll more often, and would otherwise find hangs in pauses near [`SILENCE_TIMEOUT`] that the baseline misses.
pub(crate) const SILENCE_SAMPLE_PERIOD: Duration = Duration::from_secs(1);
/// An agent that takes no snapshot for this long was suspended, and has not read its games' reports either. It is half
/// of [`SILENCE_TIMEOUT`], so that a shorter gap cannot make a working game look hung.
pub(crate) const SUSPENSION_MIN: Duration = Duration::from_secs(5);
/// The time in which running games report to an agent that has restarted or was suspended. More only leaves further
/// runs out of the count of hangs. The value is a guess.
pub(crate) const RECONNECT_MAX: Duration = Duration::from_secs(10);
/// The time in which the baseline's hosts report an outage. No suspicion is confirmed sooner, so more delays every
/// such failure. The value is a guess.
pub(crate) const OUTAGE_REPORT_SKEW: Duration = Duration::from_secs(5);
/// The longest wait for a canary's next requests, once those of the others show no symptom. It must exceed the
/// reporting interval of a large fleet; the value is otherwise a guess.
pub(crate) const RECOVERY_WAIT_MAX: Duration = Duration::from_secs(30);
/// A confirmed harm is over after this time without a crash, even if too few runs end to show it. The value is a
/// guess.
pub(crate) const HARM_TTL: Duration = Duration::from_secs(3_600);
/// Crashes within this time have one cause, as in a deploy. The value is a guess.
pub(crate) const BURST: Duration = Duration::from_secs(2);
/// The least time without a crash that ends a finding, so that a pause in rapid crashes does not. The value is a
/// guess.
pub(crate) const QUIET_MIN: Duration = Duration::from_secs(60);
/// The most time without a crash that a finding lasts, so that it ends after rare crashes too. The value is a guess.
pub(crate) const QUIET_MAX: Duration = Duration::from_secs(600);

/// Returns the length below which a replacement has ended early. Longer runs may be ended by successive deploys.
///
/// The upper bound of ten minutes is a guess.
pub fn early_limit(bake: Duration) -> Duration {
    bake.clamp(SHORT_MAX, SHORT_MAX * 10)
}

/// Returns the time without a crash that ends a finding, if crashes came at this mean `interval`.
///
/// If they come at random, one gap in twenty exceeds three intervals.
pub(crate) fn quiet_time(interval: Duration) -> Duration {
    interval.saturating_mul(3).clamp(QUIET_MIN, QUIET_MAX)
}

const _: () = {
    // As a run ages, it can be a server, is past its start, is no longer short, and is no match.
    assert!(STEADY_MIN.as_millis() < START_MS as u128);
    assert!(SHORT_MAX.as_millis() > START_MS as u128);
    assert!(SHORT_MAX.as_millis() < MATCH_MS_MAX as u128);
    // As a vacancy ages, it is no prompt replacement, is no restart, is abandoned, and is no news.
    assert!(PROMPT_MAX.as_millis() < RESTART_MAX.as_millis());
    assert!(RESTART_MAX.as_millis() < VACANCY_MAX.as_millis());
    assert!(VACANCY_MAX.as_millis() < REPORTED_VACANCY.end.as_millis());
    // A frozen game stops holding a change before it counts as hung.
    assert!(LOAD_WAIT.as_millis() < SILENCE_TIMEOUT.as_millis());
    // A suspension is longer than the usual time between snapshots, and is noticed before it looks like a hang.
    assert!(SUSPENSION_MIN.as_millis() > OBSERVATION_MAX_MS as u128);
    assert!(SUSPENSION_MIN.as_millis() * 2 <= SILENCE_TIMEOUT.as_millis());
    // A streak of pods outlasts its finding.
    assert!(SHORT_MAX.as_millis() <= POD_GAP_MAX.as_millis());
    // These are the bounds of a `clamp`, which panics if they are reversed.
    assert!(POD_QUIET_MIN.as_millis() <= SHORT_MAX.as_millis());
    assert!(QUIET_MIN.as_millis() <= QUIET_MAX.as_millis());
};
