//! Tombstones: events which record that every copy of a timer's event was lost.
//!
//! A consumer that has not seen the lost event receives a gap instead of the tombstone. A tombstone is
//! addressed to a channel that cannot exist.

use crate::records::event::{EventKey, TIMER_SCOPE};
use crate::types::id::Dot;

pub const TOPIC: &str = "cairn.lost";
const PREFIX: &str = "lost:";

/// Returns the channel and key of the tombstone for the timer event at `instant_ms`.
pub fn address(channel: &str, lost: Dot, instant_ms: u64) -> (String, EventKey) {
    let key = EventKey { scope: format!("{TIMER_SCOPE}{PREFIX}{lost}"), n: instant_ms };
    (format!("{PREFIX}{channel}"), key)
}

/// Parses a tombstone's [`address`] into the timer's channel and the lost event.
pub fn parse<'a>(channel: &'a str, key: &EventKey) -> Option<(&'a str, Dot)> {
    let lost = key.scope.strip_prefix(TIMER_SCOPE)?.strip_prefix(PREFIX)?;
    Some((channel.strip_prefix(PREFIX)?, lost.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn address_format_is_stable() {
        let dot = "abababababababababababababababab-3.9-42";
        let (channel, key) = address("hunt/prod", dot.parse().unwrap(), 7);
        assert_eq!(channel, "lost:hunt/prod");
        assert_eq!(key, EventKey { scope: format!("timer/lost:{dot}"), n: 7 });
        assert_eq!(parse(&channel, &key), Some(("hunt/prod", dot.parse().unwrap())));
        assert_eq!(parse("hunt/prod", &key), None);
    }
}
