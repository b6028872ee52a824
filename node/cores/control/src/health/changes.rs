//! The latest changes of a channel, which dashboards show as annotations.

use std::collections::BTreeMap;

use cairn_gossip::Directive;
use cairn_gossip::directive::Kind as ChangeKind;
use cairn_types::kills::KillStatus;
use cairn_types::schedule::{Schedule, Subject};
use cairn_types::timeline::{Kind, REACH_MS};

/// A timer or value that has started twice within this time would bury the other annotations.
const FREQUENT_MS: i64 = 3_600_000;

/// Returns the time of each kind of change and its subject, in the last day. `chain` has the channel's directives,
/// newest first, and `schedule` is that of its desired version.
pub fn latest(
    chain: &[Directive],
    schedule: Option<&Schedule>,
    kills: &[KillStatus],
    now_ms: u64,
) -> BTreeMap<(Kind, String), u64> {
    let Some(newest) = chain.first() else { return BTreeMap::new() };
    let changes = chain.iter().enumerate().rev().filter_map(|(at, one)| {
        let kind = match ChangeKind::of(one, chain.get(at + 1))? {
            ChangeKind::Release => Kind::Release,
            ChangeKind::Rollback | ChangeKind::AutomaticRollback => Kind::Rollback,
            ChangeKind::Continuation => Kind::Step,
        };
        Some(((kind, one.target.version.clone()), one.time_ms))
    });
    let kills = kills.iter().filter(|one| one.off && one.channel == newest.channel);
    let kills = kills.map(|one| ((Kind::Kill, one.rule.clone()), one.time_ms));
    let starts = schedule.into_iter().flat_map(|one| &one.items).filter_map(|item| {
        let mut starts = item.periods(0, now_ms.cast_signed()).map(|(start, _)| start);
        let last = starts.next()?;
        let is_rare = starts.next().is_none_or(|before| last.saturating_sub(before) >= FREQUENT_MS);
        // An earlier start may precede the version. If it did not, a scrape has recorded it.
        let last = u64::try_from(last).ok().filter(|ms| is_rare && *ms >= newest.time_ms)?;
        Some(match &item.subject {
            Subject::Timer { name, .. } => ((Kind::Timer, name.clone()), last),
            Subject::Value { param, .. } => ((Kind::Value, param.clone()), last),
        })
    });
    let mut all = Vec::from_iter(changes.chain(kills).chain(starts));
    all.retain(|(_, ms)| now_ms.saturating_sub(*ms) < REACH_MS);
    all.sort_by_key(|(_, ms)| *ms);
    all.into_iter().collect()
}

#[cfg(test)]
mod tests {
    use cairn_types::schedule::Item;

    use super::*;
    use crate::command::fixture::History;

    #[test]
    fn rare_starts_count_and_frequent_or_old_changes_do_not() {
        let record = History::released(2).record.unwrap();
        let chain =
            Vec::from_iter(record.chain.iter().map(|one| Directive::decode(&one.body).unwrap()));
        let items = vec![
            Item::every("often", 60_000, 0),
            Item::every("rare", 7_200_000, 9),
            Item::value("old", (i64::MIN, 9), None),
        ];
        let names = |now_ms| {
            let all = latest(&chain, Some(&Schedule { items: items.clone() }), &[], now_ms);
            Vec::from_iter(
                all.into_iter().map(|((kind, name), ms)| format!("{} {name} {ms}", kind.name())),
            )
        };
        assert_eq!(names(8_000_000), ["release 1 0", "release 2 0", "timer rare 7200000"]);
        assert_eq!(names(REACH_MS), ["timer rare 86400000"]);
    }
}
