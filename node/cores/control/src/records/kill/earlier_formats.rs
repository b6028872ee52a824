//! Kill records that end before the list of the kills that their author had seen, as release 0.1 wrote them. They are
//! signed, so they cannot be migrated.

use cairn_types::kills::Seen;

/// Returns the kills that such a record supersedes: all with a lower counter than its own.
pub(super) fn implied_seen(counter: u32) -> Seen {
    Seen { below: counter, kills: Vec::new() }
}
