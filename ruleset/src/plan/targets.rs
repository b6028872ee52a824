//! The targeting of two versions, with the players and times at which a comparison must look.

use std::collections::{BTreeMap, BTreeSet};

use crate::contents::Contents;
use crate::context::ContextView;
use crate::meta::FragmentMeta;
use crate::scope::Scope;
use crate::targeted;
use crate::targeting::{Condition, Members, SHARE_ALL, Targeting};

/// Maximum number of distinct conditions. The rest count as [`Targets::skipped`].
const TARGETS_MAX: usize = 64;
/// Maximum number of sample players per condition.
const PLAYERS_MAX: usize = 256;

/// Inputs that satisfy the condition of an override.
#[derive(Debug)]
pub(super) struct Target {
    /// Empty if any player does.
    pub(super) players: Vec<u64>,
    pub(super) at_ms: i64,
    pub(super) timer: Option<String>,
}

/// Arrays have the old version first.
#[derive(Debug, Default)]
pub(super) struct Targets {
    pub(super) targeting: [Targeting; 2],
    defaults: [Vec<i64>; 2],
    /// The conditions that have not expired, by their description. The players who join or leave one are
    /// a separate entry, because an average with those who stay would hide their change.
    pub(super) all: BTreeMap<String, Target>,
    /// The conditions without inputs: those in a zone or shard, with too few players, or over the limit.
    pub(super) skipped: Vec<String>,
}

impl Targets {
    pub(super) fn new(versions: [&Contents; 2], at_ms: i64) -> Targets {
        let targeting = versions.map(Contents::targeting);
        let (mut all, mut skipped) = (BTreeMap::new(), Vec::new());
        for (contents, own) in versions.into_iter().zip(&targeting).rev() {
            for when in own.slots.values().flatten().map(|one| &one.when) {
                let phrase = contents.phrase(own, when);
                let is_known = all.contains_key(&phrase) || skipped.contains(&phrase);
                if is_known || when.until_ms.is_some_and(|until| until <= at_ms) {
                    continue;
                }
                let fits = when.scope.is_nowhere() && all.len() + skipped.len() < TARGETS_MAX;
                let count = if fits && when.has_player() { PLAYERS_MAX } else { 0 };
                let players: Vec<u64> = targeted::players(own, when).take(count).collect();
                if !fits || (when.has_player() && players.is_empty()) {
                    skipped.push(phrase);
                    continue;
                }
                let timer = when.during.and_then(|at| contents.timers.get(usize::from(at)));
                let (timer, at_ms) =
                    (timer.map(|one| one.name.clone()), at_ms.max(when.from_ms.unwrap_or(0)));
                all.insert(phrase, Target { players, at_ms, timer });
            }
        }
        let defaults = versions.map(|one| one.params.values.clone());
        let mut targets = Targets { targeting, defaults, all, skipped };
        if targets.targeting[0] != targets.targeting[1] {
            targets.add_movers(versions);
        }
        targets
    }

    /// Adds the players who match a sampled condition in only one version.
    fn add_movers(&mut self, versions: [&Contents; 2]) {
        let conditions = [0, 1].map(|at| player_conditions(versions[at], &self.targeting[at]));
        for (at, verb) in [(0, "leave"), (1, "join")] {
            let (own, other) = (&self.targeting[at], &self.targeting[1 - at]);
            let (ours, theirs) = (&conditions[at], &conditions[1 - at]);
            // An edited or renamed condition is compared with those that only the other version has.
            let unpaired = theirs.iter().filter(|(key, _)| !ours.contains_key(*key));
            let unpaired: Vec<_> = unpaired.map(|(_, when)| *when).take(TARGETS_MAX).collect();
            let mut seen = BTreeSet::new();
            for (key, when) in ours {
                let (phrase, twin) = (&key.1, theirs.get(key));
                let is_first = seen.insert((phrase, twin.is_some()));
                let Some(whole) = self.all.get(phrase).filter(|_| is_first) else { continue };
                let others = twin.map_or(&unpaired[..], std::slice::from_ref);
                let stays = |id| others.iter().any(|when| targeted::includes(other, when, id));
                let movers = targeted::players(own, when).filter(|id| !stays(*id));
                let players: Vec<u64> = movers.take(PLAYERS_MAX).collect();
                let what = if twin.is_some() { "it" } else { "the override" };
                let phrase = format!("{phrase} (players who {verb} {what})");
                if players.is_empty() {
                    let has_movers = twin.is_some_and(|twin| share(own, when) > share(other, twin));
                    self.skipped.extend(has_movers.then_some(phrase));
                } else if players != whole.players {
                    let target = Target { players, at_ms: whole.at_ms, timer: whole.timer.clone() };
                    self.all.insert(phrase, target);
                }
            }
        }
    }

    /// The starts and ends of all windows.
    pub(super) fn dates(&self) -> impl Iterator<Item = i64> {
        let overrides = self.targeting.iter().flat_map(|own| own.slots.values().flatten());
        overrides.flat_map(|one| [one.when.from_ms, one.when.until_ms]).flatten()
    }

    /// Updates one version's parameter page for an encoded context.
    pub(super) fn patch(
        &self,
        version: usize,
        frame: &FragmentMeta,
        context: &[u8],
        page: &mut [i64],
    ) {
        let targeting = &self.targeting[version];
        if !targeting.slots.is_empty()
            && let Some(context) = ContextView::new(context, frame.slots())
        {
            page.copy_from_slice(&self.defaults[version]);
            targeted::patch(targeting, &Scope::default(), frame, &context, page);
        }
    }
}

/// The conditions that depend on the player, by parameter and description.
fn player_conditions<'a>(
    contents: &'a Contents,
    targeting: &'a Targeting,
) -> BTreeMap<(&'a str, String), &'a Condition> {
    let mut found = BTreeMap::new();
    for (param, slot) in contents.schema.params.iter().zip(0..) {
        for one in targeting.of_slot(slot).iter().filter(|one| one.when.has_player()) {
            found.insert((param.name.as_str(), contents.phrase(targeting, &one.when)), &one.when);
        }
    }
    found
}

/// A number proportional to the share of all players who match. It is 0 for a list, which is searched in full.
fn share(targeting: &Targeting, when: &Condition) -> f64 {
    let audience = match when.audience.map(|at| &targeting.audiences[usize::from(at)].members) {
        Some(Members::Share { share, .. }) => *share,
        Some(_) => 0,
        None => SHARE_ALL,
    };
    let arm = when.arm.map_or(1.0, |(at, arm)| {
        let experiment = &targeting.experiments[usize::from(at)];
        let total: f64 = experiment.arms.iter().map(|arm| f64::from(arm.1)).sum();
        f64::from(experiment.arms[usize::from(arm)].1) / total * f64::from(experiment.share)
    });
    f64::from(audience) * arm
}
