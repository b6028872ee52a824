//! `?wait=30s`: the long-poll timeout, for which a response may be held until there is a change.

use std::time::Duration;

use cairn_types::duration;
use cairn_types::problem::Problem;

/// Longer waits are clamped: proxies and clients time out at about a minute, and clients poll again anyway.
pub const WAIT_MAX: Duration = Duration::from_secs(60);

/// Parses the query parameter, which defaults to zero. Fails with 400 if it is not a duration.
pub fn parse(text: Option<&str>) -> Result<Duration, Problem> {
    let Some(text) = text else { return Ok(Duration::ZERO) };
    duration::parse(text)
        .map(|wait| wait.min(WAIT_MAX))
        .map_err(|reason| Problem::bad("bad-wait", "wait is not a duration", reason).field("wait"))
}
