//! Event epochs: the leader starts one about once a day, which expires the oldest one.
//!
//! Each key list allows 2^16 more epoch numbers. The list that revokes a stolen `controller.key` therefore
//! allows numbers above every epoch that the key could sign, and the leader continues there.

use std::time::Duration;

use cairn_gossip::Epoch;

use crate::timing::{EPOCH_LENGTH, FIRST_EPOCH_DELAY};

/// Number of past epochs to keep, and so the minimum event retention in days.
pub const EPOCHS_KEPT: u32 = 4;

const BITS_PER_LIST: u32 = 16;

/// Returns the highest epoch number that the key list with this serial allows.
pub fn epoch_max(serial: u64) -> u32 {
    first_of_list(serial) | ((1 << BITS_PER_LIST) - 1)
}

fn first_of_list(serial: u64) -> u32 {
    u32::from(u16::try_from(serial).unwrap_or(u16::MAX)) << BITS_PER_LIST
}

/// Returns the next epoch, if it is due. `age` is how long this node has known the current one.
///
/// If hosts are replaced daily, no node sees an epoch for its full length. The next epoch is then due when
/// `wall_age` reaches twice that length.
pub(crate) fn next_if_due(
    current: Epoch,
    age: Duration,
    wall_age: Option<Duration>,
) -> Option<Epoch> {
    let length = if current.number == 0 { FIRST_EPOCH_DELAY } else { EPOCH_LENGTH };
    let is_due = age >= length || wall_age.is_some_and(|age| age >= 2 * EPOCH_LENGTH);
    // After a key revocation skips epoch numbers, all earlier epochs expire when the newest would have.
    let since_jump = current.number % (1 << BITS_PER_LIST);
    let expired = if since_jump < EPOCHS_KEPT - 1 { 0 } else { current.number - (EPOCHS_KEPT - 1) };
    is_due.then_some(Epoch {
        number: current.number.saturating_add(1),
        horizon: current.horizon.max(expired),
    })
}

/// Returns the epoch to start after key list `serial` revokes a `controller.key`. No epoch expires.
pub(crate) fn replacement(current: Epoch, serial: u64) -> Epoch {
    Epoch {
        number: current.number.saturating_add(1).max(first_of_list(serial)),
        horizon: current.horizon,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_epoch_is_due_by_either_clock_and_expires_the_oldest() {
        let (current, next) = (Epoch { number: 9, horizon: 5 }, Epoch { number: 10, horizon: 6 });
        assert_eq!(next_if_due(current, EPOCH_LENGTH / 2, Some(EPOCH_LENGTH)), None);
        assert_eq!(next_if_due(current, EPOCH_LENGTH, None), Some(next));
        assert_eq!(next_if_due(current, Duration::ZERO, Some(2 * EPOCH_LENGTH)), Some(next));
        assert_eq!(
            next_if_due(Epoch::default(), FIRST_EPOCH_DELAY, None),
            Some(Epoch { number: 1, horizon: 0 })
        );
    }

    #[test]
    fn a_replacement_outranks_every_epoch_of_earlier_lists_and_keeps_the_retention() {
        let mut epoch = replacement(Epoch { number: 9, horizon: 5 }, 3);
        assert!(epoch.number > epoch_max(2) && epoch.number < epoch_max(3));
        let first = epoch.number;
        for _ in 1..EPOCHS_KEPT {
            epoch = next_if_due(epoch, EPOCH_LENGTH, None).unwrap();
            assert_eq!(epoch.horizon, 5);
        }
        assert_eq!(next_if_due(epoch, EPOCH_LENGTH, None).unwrap().horizon, first);
    }
}
