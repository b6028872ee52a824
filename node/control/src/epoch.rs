//! Event epochs: the leader starts one about once a day, and the oldest one expires with it.

use std::time::Duration;

use cairn_gossip::Epoch;

/// Epochs that are kept beside the current one: events stay for at least that many days.
pub const EPOCHS_KEPT: u32 = 4;
/// How long an epoch lasts, by the leader's monotonic clock.
const LASTS: Duration = Duration::from_secs(24 * 3_600);
/// When the first one starts: soon, so that there is a time to count from.
const FIRST_AFTER: Duration = Duration::from_secs(600);

/// The next epoch, if it is due. `age` is how long this node has known the current one.
///
/// Where hosts are replaced daily, no node knows an epoch for its whole length. Then `wall_age` decides,
/// once it leaves no doubt.
pub(crate) fn due(current: Epoch, age: Duration, wall_age: Option<Duration>) -> Option<Epoch> {
    let lasts = if current.number == 0 { FIRST_AFTER } else { LASTS };
    let is_due = age >= lasts || wall_age.is_some_and(|age| age >= 2 * LASTS);
    let floor = current.floor.max(current.number.saturating_sub(EPOCHS_KEPT - 1));
    is_due.then_some(Epoch { floor, ..replacement(current) })
}

/// The epoch that replaces one whose signer was revoked. Nothing expires with it.
pub(crate) fn replacement(current: Epoch) -> Epoch {
    Epoch { number: current.number.saturating_add(1), floor: current.floor }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_epoch_is_due_by_either_clock_and_expires_the_oldest() {
        let (current, next) = (Epoch { number: 9, floor: 5 }, Epoch { number: 10, floor: 6 });
        assert_eq!(due(current, LASTS / 2, Some(LASTS)), None);
        assert_eq!(due(current, LASTS, None), Some(next));
        assert_eq!(due(current, Duration::ZERO, Some(2 * LASTS)), Some(next));
        assert_eq!(due(Epoch::default(), FIRST_AFTER, None), Some(Epoch { number: 1, floor: 0 }));
    }
}
