//! Writes the targeted parameters of one evaluation into the fragments that it runs.

use cairn_bundle::context::ContextView;
use cairn_bundle::layout::{context_bytes, slot_at};
use cairn_bundle::scope::Scope;
use cairn_bundle::targeting::{Override, Query};

use crate::instances::Instances;
use crate::{Context, Version};

/// An evaluator's state for a version with targeted overrides.
pub(crate) struct Patch {
    pub(crate) scope: Scope,
    /// The page without targeted overrides.
    pub(crate) plain: Vec<i64>,
    /// The slots that keep their plain value.
    pub(crate) pinned: Vec<u16>,
    /// The slots whose overrides a kill switch disables.
    pub(crate) killed: Vec<u16>,
    /// The timers that a `during` names.
    timers: Vec<u16>,
    /// A copy of a context that has no time, with those timers by the system clock.
    timed: Vec<u8>,
}

impl Patch {
    /// Returns `None` if the version's rules cannot depend on targeting.
    pub(crate) fn of(version: &Version) -> Option<Box<Patch>> {
        let targeting = version.declared.targeting();
        let mut timers: Vec<u16> =
            targeting.overrides().filter_map(|one| one.when.during).collect();
        timers.sort_unstable();
        timers.dedup();
        if targeting.slots.is_empty() && timers.is_empty() {
            return None;
        }
        let longest = version.fragments().iter().map(|meta| context_bytes(meta.slots())).max();
        Some(Box::new(Patch {
            scope: version.scope().clone(),
            plain: version.page().values.clone(),
            pinned: Vec::new(),
            killed: Vec::new(),
            timers,
            timed: Vec::with_capacity(longest.unwrap_or(0)),
        }))
    }

    /// Overwrites every targeted slot of `fragments`, which share a trigger, so that no value of the previous
    /// player remains. Returns the context to evaluate. A raw context has only `bytes`.
    #[inline(never)]
    pub(crate) fn apply<'a>(
        &'a mut self,
        version: &Version,
        (bytes, context): (&'a [u8], Option<&Context>),
        fragments: &[u16],
        Instances { sandbox, runners, .. }: &mut Instances,
    ) -> &'a [u8] {
        let meta = fragments.first().and_then(|at| version.fragments().get(usize::from(*at)));
        // The evaluation reports an invalid context.
        let (Some(meta), Some(view)) = (meta, ContextView::new(bytes, 0)) else { return bytes };
        let (image, targeting) = (&version.declared, version.declared.targeting());
        let overridden = context.map_or(&[][..], Context::timer_overrides);
        let query = Query { scope: &self.scope, player: view.player(), now_ms: view.now_ms() };
        let query = query.or_now(targeting.overrides());
        // A generated context, and one without a time, hold only the timers that the game has set.
        let has_all_timers = view.now_ms() != 0 && view.made_for().is_none();
        let active = |timer: u16| {
            let at = usize::from(timer);
            match has_all_timers || view.sets_timer(at) || overridden.get(at) == Some(&true) {
                true => view.slot(meta.timer_slot(timer)) != 0,
                false => image.timer_active(timer, query.now_ms),
            }
        };
        for (slot, overrides) in &targeting.slots {
            let is_plain = self.pinned.contains(slot) || self.killed.contains(slot);
            let found = targeting.resolve(overrides, query, active).filter(|_| !is_plain);
            let slot = usize::from(*slot);
            let value = found.and_then(Override::raw).unwrap_or(self.plain[slot]);
            for fragment in fragments {
                let runner = &mut runners[usize::from(*fragment)];
                if let Some(word) = sandbox.params_mut(runner, (slot + 1) * 8).last_chunk_mut() {
                    *word = value.to_le_bytes();
                }
            }
        }
        if view.now_ms() != 0 || self.timers.is_empty() {
            return bytes;
        }
        bytes.clone_into(&mut self.timed);
        for timer in &self.timers {
            let rest = self.timed.get_mut(slot_at(meta.timer_slot(*timer))..);
            if let Some(word) = rest.and_then(|rest| rest.first_chunk_mut()) {
                *word = i64::from(active(*timer)).to_le_bytes();
            }
        }
        &self.timed
    }
}
