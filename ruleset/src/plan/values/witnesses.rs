//! One example of each scope, player and time that a parameter's overrides tell apart, in either version.

use std::collections::{BTreeMap, BTreeSet};

use super::{COMBINATIONS_MAX, Side};
use crate::scope::Scope;
use crate::targeted::{PLAYER_SEARCH_MAX, includes};
use crate::targeting::{Condition, Members};

/// The starts and ends of timers that are followed from each date, and from each timer's first start after it. The
/// second reaches a rare timer beside a frequent one.
const CHANGES_FROM_DATE: usize = 256;
const CHANGES_FROM_START: usize = 16;
/// Maximum number of starts and ends for one parameter. Further dates are examined without them.
const CHANGES_MAX: usize = 8_192;

type Sides<'s, 'a> = &'s [Option<Side<'a>>; 2];

/// Returns each targeted override's condition, with its version's number.
fn conditions<'s, 'a>(
    sides: Sides<'s, 'a>,
) -> impl Iterator<Item = (usize, &'s Side<'a>, &'a Condition)> {
    let present = sides.iter().enumerate().filter_map(|(at, side)| Some((at, side.as_ref()?)));
    present.flat_map(|(at, side)| side.targeted.iter().map(move |one| (at, side, &one.when)))
}

/// Returns no scope, then those that are named, and then each named zone with each named shard.
pub(super) fn scopes(sides: Sides<'_, '_>) -> Vec<Scope> {
    let plain = sides.iter().flatten().flat_map(|side| &side.scopes);
    let named =
        BTreeSet::from_iter(plain.chain(conditions(sides).map(|(.., when)| &when.scope)).cloned());
    let zones =
        BTreeSet::from_iter(named.iter().filter(|one| one.shard.is_none()).map(|one| &one.zone));
    let shards =
        BTreeSet::from_iter(named.iter().filter(|one| one.zone.is_none()).map(|one| &one.shard));
    let pairs = zones.iter().flat_map(|zone| {
        shards.iter().map(|shard| Scope { zone: (*zone).clone(), shard: (*shard).clone() })
    });
    let mut seen = BTreeSet::new();
    let all = [Scope::default()]
        .into_iter()
        .chain(named.iter().cloned())
        .chain(pairs.take(COMBINATIONS_MAX));
    all.filter(|scope| seen.insert(scope.clone())).collect()
}

/// An audience or an experiment: the version's number, and one of the two indexes.
type Division = (usize, Option<u16>, Option<u16>);

/// The players that have been found for each set of audiences and experiments.
#[derive(Default)]
pub(super) struct Witnesses(BTreeMap<BTreeSet<Division>, Vec<u64>>);

impl Witnesses {
    /// Returns a player for each combination of audiences and arms that a sample has, and then 0 for no player.
    pub(super) fn players(&mut self, sides: Sides<'_, '_>, gaps: &mut Vec<String>) -> Vec<u64> {
        let divisions = conditions(sides).flat_map(|(at, _, when)| {
            let audience = when.audience.map(|audience| (at, Some(audience), None));
            audience.into_iter().chain(when.arm.map(|(experiment, _)| (at, None, Some(experiment))))
        });
        let players = self
            .0
            .entry(divisions.collect())
            .or_insert_with_key(|divisions| search(sides, divisions));
        for (_, side, when) in conditions(sides).filter(|(.., when)| when.has_player()) {
            let targeting = side.image.targeting();
            let share = |at: u16| match targeting.audiences[usize::from(at)].members {
                Members::Share { share, .. } => share,
                // A list is searched in full.
                Members::Players(_) => 0,
            };
            let can_exist = when.audience.is_none_or(|at| share(at) > 0)
                && when.arm.is_none_or(|(at, _)| targeting.experiments[usize::from(at)].share > 0);
            if can_exist && !players.iter().any(|id| includes(targeting, when, *id)) {
                let gap = format!("the value {}, which too few players get", side.phrase(when));
                gaps.extend((!gaps.contains(&gap)).then_some(gap));
            }
        }
        players.clone()
    }
}

fn search(sides: Sides<'_, '_>, divisions: &BTreeSet<Division>) -> Vec<u64> {
    let divisions = Vec::from_iter(divisions.iter().filter_map(|&(at, audience, experiment)| {
        let targeting = sides[at].as_ref()?.image.targeting();
        let audience = audience.and_then(|at| targeting.audiences.get(usize::from(at)));
        Some((audience, experiment.and_then(|at| targeting.experiments.get(usize::from(at)))))
    }));
    let listed =
        divisions.iter().flat_map(|(audience, _)| match audience.map(|one| &one.members) {
            Some(Members::Players(ids)) => &ids[..],
            _ => &[],
        });
    let sampled = (1..=PLAYER_SEARCH_MAX).take_while(|_| !divisions.is_empty());
    let (mut seen, mut places) = (BTreeSet::new(), Vec::new());
    let mut is_new = |id: &u64| {
        places.clear();
        places.extend(divisions.iter().map(|division| match division {
            (Some(audience), _) => audience.contains(*id).then_some(0),
            (_, experiment) => experiment.and_then(|one| one.arm(*id)),
        }));
        *id != 0 && !seen.contains(&places) && seen.insert(places.clone())
    };
    // The last id is on no list, even if the lists have all the sampled ones.
    let ids = sampled.chain(listed.copied()).chain((!divisions.is_empty()).then_some(u64::MAX / 3));
    ids.filter(|id| is_new(id)).chain([0]).collect()
}

/// Returns the starts and the ends of the overrides.
pub(super) fn dates(sides: Sides<'_, '_>) -> BTreeSet<i64> {
    conditions(sides).flat_map(|(.., when)| [when.from_ms, when.until_ms]).flatten().collect()
}

/// Returns the first time from `now_ms` on for each combination of dates and timers that occurs.
pub(super) fn times(sides: Sides<'_, '_>, now_ms: i64, gaps: &mut Vec<String>) -> Vec<i64> {
    let dates = Vec::from_iter(
        [now_ms].into_iter().chain(dates(sides).into_iter().filter(|at| *at > now_ms)),
    );
    let mut timers = Vec::new();
    for (_, side, when) in conditions(sides) {
        let timer = when.during.and_then(|at| side.contents.timers.get(usize::from(at)));
        if let Some(timer) = timer.filter(|timer| timers.iter().all(|(known, _)| known != timer)) {
            timers.extend(side.contents.clockwork(timer).map(|clock| (timer, clock)));
        }
    }
    let next_change = |at_ms: i64| {
        let changes = timers.iter().flat_map(|(timer, clock)| {
            let end = clock
                .previous_at_or_before(at_ms)
                .map(|start| clock.end_of(start, timer.duration_ms));
            [end.filter(|end| *end > at_ms), clock.next_after(at_ms)]
        });
        changes.flatten().min()
    };
    let (mut all, mut room) = (Vec::new(), CHANGES_MAX);
    for (index, date) in dates.iter().enumerate() {
        let end = dates.get(index + 1).copied().unwrap_or(i64::MAX);
        let starts = timers
            .iter()
            .filter_map(|(_, clock)| Some((clock.next_after(*date)?, CHANGES_FROM_START)));
        let mut instants = BTreeSet::from([*date]);
        for (start, count) in [(*date, CHANGES_FROM_DATE)].into_iter().chain(starts) {
            let changes = std::iter::successors(Some(start), |at| next_change(*at));
            instants.extend(changes.take_while(|at| *at < end).take(count.min(room)));
        }
        room = room.saturating_sub(instants.len() - 1);
        let mut seen = BTreeSet::new();
        all.extend(instants.into_iter().filter(|at| {
            seen.insert(Vec::from_iter(
                timers.iter().map(|(timer, clock)| clock.active_at(timer.duration_ms, *at)),
            ))
        }));
    }
    gaps.extend((room == 0).then(|| "its timers after its later dates".to_owned()));
    all
}
