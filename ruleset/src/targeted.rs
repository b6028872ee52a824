//! Targeted overrides in tools: applying them for the reference interpreter, and finding inputs that match them.

use crate::context::ContextView;
use crate::meta::FragmentMeta;
use crate::reads::Reads;
use crate::scope::Scope;
use crate::targeting::{Condition, Members, Query, Targeting};

/// The largest id that [`players`] tries. It may find no player for a share below about 0.01 %.
pub(crate) const PLAYER_SEARCH_MAX: u64 = 50_000;

/// Applies the overrides for a context's player, time and timers to the plain parameter page of `scope`.
pub fn patch(
    targeting: &Targeting,
    scope: &Scope,
    meta: &FragmentMeta,
    context: &ContextView<'_>,
    page: &mut [i64],
) {
    let query = Query { scope, player: context.player(), now_ms: context.now_ms() };
    targeting.patch(page, query, |timer| context.slot(meta.timer_slot(timer)) != 0);
}

/// Adds the time and timers on which the parameters in `reads` depend. Returns whether any depends on the player.
pub fn extend_reads(targeting: &Targeting, reads: &mut Reads) -> bool {
    let mut has_player = false;
    for one in reads.params.iter().flat_map(|slot| targeting.of_slot(*slot)) {
        reads.now |= one.when.from_ms.or(one.when.until_ms).is_some();
        reads.timers.extend(one.when.during);
        has_player |= one.when.has_player();
    }
    has_player
}

/// Returns players who are in both the audience and the arm of `when`, in ascending order.
pub(crate) fn players(targeting: &Targeting, when: &Condition) -> impl Iterator<Item = u64> {
    let audience = when.audience.map(|at| &targeting.audiences[usize::from(at)]);
    let (listed, last) = match audience.map(|one| &one.members) {
        Some(Members::Players(ids)) => (&ids[..], 0),
        _ => (&[][..], PLAYER_SEARCH_MAX),
    };
    let ids = listed.iter().copied().take(PLAYER_SEARCH_MAX as usize).chain(1..=last);
    ids.filter(move |id| includes(targeting, when, *id))
}

/// Whether a player is in both the audience and the arm of `when`.
pub(crate) fn includes(targeting: &Targeting, when: &Condition, id: u64) -> bool {
    when.audience.is_none_or(|at| targeting.audiences[usize::from(at)].contains(id))
        && when
            .arm
            .is_none_or(|(at, arm)| targeting.experiments[usize::from(at)].arm(id) == Some(arm))
}
