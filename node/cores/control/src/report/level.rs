//! Feature levels: the one number by which a node says what its release can do.

/// The feature level of release 0.2: directive format 4, scoped keys and long reports.
pub(crate) const LEVEL_EXTENDED: u8 = 1;
/// The feature level of release 0.3: the archive, and fleet identity.
pub(crate) const LEVEL_ARCHIVE: u8 = 2;
/// The feature level of release 0.5: versions with content, a minimum of evaluations, and surveys.
pub(crate) const LEVEL_CONTENT: u8 = 3;
/// The feature level of release 0.6: game gates, and the confirmation of steps.
pub(crate) const LEVEL_GAMES: u8 = 4;
/// The final feature level of release 0.6: values by time and player, and approval rules.
pub(crate) const LEVEL_TARGETING: u8 = 5;
/// The feature level of release 0.7: reports on each server, and rollbacks of stalled steps.
pub(crate) const LEVEL_SERVERS: u8 = 6;
/// The feature level of release 0.8: counts of clean and crashed runs, and rollbacks for silent canaries.
pub(crate) const LEVEL_RUNS: u8 = 7;
/// The feature level of release 0.9: reports on the servers that are gone or left running, a controller as the
/// aggregator, and monthly timers.
pub(crate) const LEVEL_LOSSES: u8 = 8;
/// The feature level of release 0.11: limits on the number and the durations of requests.
pub(crate) const LEVEL_REQUESTS: u8 = 9;
/// The feature level of this release.
pub(crate) const LEVEL: u8 = LEVEL_REQUESTS;

/// Returns the first release that has a level.
pub(crate) fn release_of(level: u8) -> &'static str {
    const RELEASES: [&str; LEVEL as usize + 1] =
        ["0.1", "0.2", "0.3", "0.5", "0.6", "0.6", "0.7", "0.8", "0.9", "0.11"];
    RELEASES[usize::from(level.min(LEVEL))]
}
