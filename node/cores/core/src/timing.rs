//! The time constants of consumers and files, and the relations between them.
//!
//! Configurable times are documented in [`Config`](crate::Config). Their defaults are here if a relation involves them.

use std::time::Duration;

use cairn_gossip::LogLimits;

// Defaults.

pub(crate) const DEFAULT_CONSUMER_IDLE_MAX: Duration = Duration::from_secs(7 * 24 * 3_600);
pub(crate) const DEFAULT_CURSOR_WAIT_MAX: Duration = Duration::from_secs(30);
pub(crate) const DEFAULT_CURSOR_LOST_AFTER: Duration = Duration::from_secs(150);

// Consumers.

/// A cursor keeps its [`Subscribed`](cairn_gossip::cursor::Subscribed) for a week.
pub(crate) const SUBSCRIBED_RETENTION_MS: u64 = 7 * 24 * 3_600_000;
/// Timer instants further in the future come from a skewed clock, and are ignored.
pub(crate) const INSTANT_AHEAD_MS_MAX: u64 = 3_600_000;
/// The stored idle time that marks a consumer as reset. Real ones are written only after a sweep period.
pub const RESET_IDLE: Duration = Duration::from_secs(1);
/// Maximum interval between writes of idle times. A restart can delay a name's expiry by this much.
pub(crate) const SWEEP_PERIOD_MAX: Duration = Duration::from_secs(3_600);

// Files.

/// Retention of a replaced set, for readers that have already resolved its path.
pub(crate) const REPLACED_GRACE_MS: u64 = 10 * 60 * 1_000;
/// The first and the longest backoff. Each further attempt doubles it.
pub(crate) type Backoff = (Duration, Duration);
pub(crate) const SWAP_BACKOFF: Backoff = (Duration::from_millis(250), Duration::from_secs(30));
/// Long, because each attempt may restart the server.
pub(crate) const FAILURE_BACKOFF: Backoff = (Duration::from_secs(5), Duration::from_secs(300));
/// Short, because the gap between two matches is.
pub(crate) const BUSY_BACKOFF: Backoff = (Duration::from_secs(1), Duration::from_secs(10));

// Relations.

const _: () = {
    const fn ms(duration: Duration) -> u128 {
        duration.as_millis()
    }

    // A subscription's start and an unused name outlive the events that they decide about.
    assert!(ms(LogLimits::DEFAULT.age) < SUBSCRIBED_RETENTION_MS as u128);
    assert!(ms(LogLimits::DEFAULT.age) < ms(DEFAULT_CONSUMER_IDLE_MAX));
    // A real idle time is not taken for the mark of a reset.
    assert!(ms(RESET_IDLE) < ms(SWEEP_PERIOD_MAX));
    // A blocked consumer can try another node before its events count as lost.
    assert!(ms(DEFAULT_CURSOR_WAIT_MAX) < ms(DEFAULT_CURSOR_LOST_AFTER));
    // It gets events or a gap within five minutes (I19).
    assert!(ms(DEFAULT_CURSOR_LOST_AFTER) + ms(DEFAULT_CURSOR_WAIT_MAX) < 300_000);
    // A busy server is asked again sooner than one that failed.
    assert!(
        ms(BUSY_BACKOFF.0) < ms(FAILURE_BACKOFF.0) && ms(BUSY_BACKOFF.1) < ms(FAILURE_BACKOFF.1)
    );
};
