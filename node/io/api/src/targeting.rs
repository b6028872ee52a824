//! The player and the time of a parameter read, and how long its result holds.

use std::ops::Range;
use std::time::Duration;

use cairn_bundle::ir::INSTANT_MAX;
use cairn_bundle::targeting::Query;
use cairn_runtime::live::{Live, wall_ms};
use cairn_sdk::Scope;
use cairn_types::problem::Problem;

/// Sleeping ignores steps of the system clock, so a wait for an instant reads it this often.
const CLOCK_CHECK_MS: i64 = 1_000;

/// Extends a version's entity tag. Two times with the same next change have the same values.
pub(crate) fn tag(live: &Live, version_tag: String, query: Query<'_>) -> String {
    match (query.player, live.image().next_change(query.scope, query.now_ms)) {
        (0, None) => version_tag,
        (player, next) => format!("{version_tag}-{player}-{}", next.unwrap_or(0)),
    }
}

/// Validates a requested time. As in the SDKs, 0 stands for the clock.
pub(crate) fn time(now_ms: Option<i64>) -> Result<Option<i64>, Problem> {
    match now_ms {
        None | Some(0) => Ok(None),
        Some(1..=INSTANT_MAX) => Ok(now_ms),
        Some(other) => {
            let detail = format!("`now_ms` is {other}, outside 0 to {INSTANT_MAX}");
            let problem = Problem::bad("out-of-range", "the time is out of range", detail);
            Err(problem.field("now_ms").hint("give milliseconds since 1970"))
        }
    }
}

/// Parses the player of a query. Empty text is no player.
pub(crate) fn player(text: &str) -> Result<u64, Problem> {
    cairn_types::bits::player(if text.is_empty() { "0" } else { text }).map_err(|reason| {
        let detail = format!("`player` is {text:?}, {reason}");
        let problem = Problem::bad("out-of-range", "the player is invalid", detail);
        problem.field("player").hint("a UUID has groups of 8, 4, 4, 4 and 12 digits")
    })
}

/// The times for which values that were resolved once still hold. The default is all times.
#[derive(Default)]
pub(crate) struct Validity(Option<Range<i64>>);

impl Validity {
    pub(crate) fn of(live: &Live, scope: &Scope, now_ms: i64) -> Validity {
        let image = live.image();
        let has_time = image.targeting().overrides().any(|one| one.when.has_time());
        Validity(has_time.then(|| now_ms..image.next_change(scope, now_ms).unwrap_or(i64::MAX)))
    }

    pub(crate) fn holds(&self) -> bool {
        self.0.as_ref().is_none_or(|range| range.contains(&wall_ms()))
    }

    /// Completes once the values may be outdated, but never at once.
    pub(crate) async fn ended(&self) {
        let Some(range) = &self.0 else { return std::future::pending().await };
        loop {
            let left_ms = (range.end - wall_ms()).clamp(1, CLOCK_CHECK_MS);
            tokio::time::sleep(Duration::from_millis(left_ms.unsigned_abs())).await;
            if !self.holds() {
                return;
            }
        }
    }
}
