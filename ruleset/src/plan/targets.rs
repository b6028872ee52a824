//! The targeting of two versions, with the players and times at which a comparison must look.

use std::collections::BTreeMap;

use crate::contents::Contents;
use crate::context::ContextView;
use crate::meta::FragmentMeta;
use crate::scope::Scope;
use crate::targeted;
use crate::targeting::Targeting;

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
    /// The conditions that have not expired, by their description.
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
        Targets { targeting, defaults: versions.map(|one| one.params.values.clone()), all, skipped }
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
