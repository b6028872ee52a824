//! Compares audiences and experiments, and reports how many players join, leave or change arms.
//!
//! They are listed as conditions, under the names by which rules read them.

use super::model::{Aspect, Delta};
use super::{Action, Kind, join_by_name};
use crate::targeting::{Members, SHARE_ALL, Targeting};
use crate::value::decimal_text;

/// Maximum number of player ids in a detail. The rest are counted.
const IDS_MAX: usize = 100;

/// An audience, or an experiment with its enrolled players.
#[derive(PartialEq)]
struct Group<'a> {
    name: String,
    members: Members,
    arms: &'a [(String, u32)],
}

fn groups(targeting: &Targeting) -> Vec<Group<'_>> {
    let audiences = targeting.audiences.iter().map(|one| Group {
        name: format!("audience.{}", one.name),
        members: one.members.clone(),
        arms: &[],
    });
    let experiments = targeting.experiments.iter().map(|one| Group {
        name: format!("experiment.{}", one.name),
        members: Members::Share { salt: one.salt, share: one.share },
        arms: &one.arms,
    });
    audiences.chain(experiments).collect()
}

pub(super) fn changes(old: &Targeting, new: &Targeting) -> Vec<Delta> {
    let (old, new) = (groups(old), groups(new));
    let pairs = join_by_name(&old, &new, |group| &group.name);
    let removed = pairs.iter().filter(|pair| pair.2.is_none()).filter_map(|pair| pair.1);
    let changes = pairs.iter().filter(|pair| pair.1 != pair.2).map(|(name, prev, curr)| {
        let sides = [prev, curr].map(|side| side.map(Group::aspects).unwrap_or_default());
        let details = ["players", "arms"]
            .into_iter()
            .enumerate()
            .map(|(at, what)| Aspect::new(what, sides[0][at].clone(), sides[1][at].clone()));
        let mut details: Vec<_> = details.filter(|one| one.old != one.new).collect();
        let (action, notes) = match (prev, curr) {
            (Some(prev), Some(curr)) => (Action::Changed, movement(prev, curr)),
            (None, Some(curr)) => {
                let mut alike = removed.clone().filter(|one| one.aspects() == curr.aspects());
                let notes = alike.next().map(|prev| {
                    let notes = movement(prev, curr).into_iter();
                    notes.map(|note| format!("compared with {}, {note}", prev.name)).collect()
                });
                (Action::Added, notes.unwrap_or_default())
            }
            _ => (Action::Removed, Vec::new()),
        };
        details.extend(notes.into_iter().map(Aspect::note));
        Delta::new(Kind::Condition, name, action, details)
    });
    changes.collect()
}

impl Group<'_> {
    fn aspects(&self) -> [Option<String>; 2] {
        let players = match &self.members {
            Members::Players(ids) => format!("{} listed", ids.len()),
            Members::Share { share, .. } => percent(fraction(*share)),
        };
        let arms: Vec<_> =
            self.arms.iter().map(|(name, weight)| format!("{name} = {weight}")).collect();
        [Some(players), (!arms.is_empty()).then(|| arms.join(", "))]
    }

    fn position(&self, arm: &str) -> Option<usize> {
        self.arms.iter().position(|one| one.0 == arm)
    }

    /// The part of the unit interval that selects an arm.
    fn interval(&self, at: usize) -> (f64, f64) {
        let sum = |count| self.arms.iter().take(count).map(|arm| f64::from(arm.1)).sum::<f64>();
        let total = sum(self.arms.len());
        (sum(at) / total, sum(at + 1) / total)
    }
}

fn movement(old: &Group<'_>, new: &Group<'_>) -> Vec<String> {
    let (is_stable, before, after) = match (&old.members, &new.members) {
        (Members::Share { salt: a, share: before }, Members::Share { salt: b, share: after }) => {
            (a == b, fraction(*before), fraction(*after))
        }
        (Members::Players(a), Members::Players(b)) => {
            return [missing("joining", b, a), missing("leaving", a, b)]
                .into_iter()
                .flatten()
                .collect();
        }
        _ => return vec!["its players are replaced".to_owned()],
    };
    let staying = if is_stable { before.min(after) } else { before * after };
    let cause = if is_stable { "" } else { "a different `id` reassigns players: " };
    let [joining, leaving] = [after - staying, before - staying].map(percent);
    let mut notes = vec![format!("{cause}{joining} of all players join, {leaving} leave")];
    if !new.arms.is_empty() && staying > 0.0 {
        let kept = new.arms.iter().enumerate().filter_map(|(at, (arm, _))| {
            // A new name in the place of a removed one is a rename.
            let is_vacant = old.arms.get(at).is_some_and(|prev| new.position(&prev.0).is_none());
            let prev = old.position(arm).or(is_vacant.then_some(at))?;
            Some(match (old.interval(prev), new.interval(at)) {
                (a, b) if is_stable => (a.1.min(b.1) - a.0.max(b.0)).max(0.0),
                (a, b) => (a.1 - a.0) * (b.1 - b.0),
            })
        });
        let moved = percent(1.0 - kept.sum::<f64>());
        notes.push(format!("{moved} of the players who stay enrolled move to another arm"));
    }
    notes
}

/// Counts and lists the `ids` that the sorted list `other` lacks.
fn missing(label: &str, ids: &[u64], other: &[u64]) -> Option<String> {
    let ids: Vec<_> = ids.iter().filter(|id| other.binary_search(id).is_err()).collect();
    let shown: Vec<_> = ids.iter().take(IDS_MAX).map(ToString::to_string).collect();
    let more = if ids.len() > IDS_MAX { ", …" } else { "" };
    (!ids.is_empty()).then(|| format!("{} {label}: {}{more}", ids.len(), shown.join(", ")))
}

fn fraction(share: u32) -> f64 {
    f64::from(share) / f64::from(SHARE_ALL)
}

fn percent(fraction: f64) -> String {
    let text = decimal_text((fraction * 1e6).round() as i64 * 100);
    format!("{} %", text.trim_end_matches(".0"))
}
