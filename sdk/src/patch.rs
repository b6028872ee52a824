//! Writes the targeted parameters of one evaluation into the fragments that it runs.

use cairn_bundle::context::ContextView;
use cairn_bundle::scope::Scope;
use cairn_bundle::targeting::{Override, Query};

use crate::runner::Sandbox;
use crate::unit::Unit;
use crate::{Context, Version};

/// An evaluator's state for a version with targeted overrides.
pub(crate) struct Patch {
    pub(crate) scope: Scope,
    /// The page without targeted overrides.
    pub(crate) plain: Vec<i64>,
    /// The slots that keep their plain value.
    pub(crate) pinned: Vec<u16>,
}

impl Patch {
    /// Returns `None` if the version's rules cannot depend on targeting.
    pub(crate) fn of(version: &Version) -> Option<Box<Patch>> {
        let new =
            || Patch { scope: version.scope().clone(), plain: Vec::new(), pinned: Vec::new() };
        (!version.image().targeting().slots.is_empty()).then(|| Box::new(new()))
    }

    /// Overwrites every targeted slot of `fragments`, which share a trigger, so that no value of the previous
    /// player remains. A raw context has only `bytes`.
    #[inline(never)]
    pub(crate) fn apply(
        &self,
        version: &Version,
        (bytes, context): (&[u8], Option<&Context>),
        fragments: &[u16],
        (sandbox, units): (&mut Sandbox, &mut [Unit]),
    ) {
        let meta = fragments.first().and_then(|at| version.fragments().get(usize::from(*at)));
        // The evaluation reports an invalid context.
        let (Some(meta), Some(view)) = (meta, ContextView::new(bytes, 0)) else { return };
        let targeting = version.image().targeting();
        let overridden = context.map_or(&[][..], Context::timer_overrides);
        let player = context.and_then(|context| context.audience_id).unwrap_or(view.player());
        let query = Query { scope: &self.scope, player, now_ms: view.now_ms() };
        let query = query.or_now(targeting.slots.values().flatten());
        // A generated context, and one without a time, hold only the timers that the game has set.
        let has_all_timers = view.now_ms() != 0 && view.made_for().is_none();
        let active = |timer: u16| {
            let at = usize::from(timer);
            match has_all_timers || view.sets_timer(at) || overridden.get(at) == Some(&true) {
                true => view.slot(meta.timer_slot(timer)) != 0,
                false => version.image().timer_active(timer, query.now_ms),
            }
        };
        for (slot, overrides) in &targeting.slots {
            let found =
                targeting.resolve(overrides, query, active).filter(|_| !self.pinned.contains(slot));
            let slot = usize::from(*slot);
            let value = found.and_then(Override::raw).unwrap_or(self.plain[slot]);
            for fragment in fragments {
                let runner = &mut units[usize::from(*fragment)].runner;
                if let Some(word) = sandbox.params_mut(runner, (slot + 1) * 8).last_chunk_mut() {
                    *word = value.to_le_bytes();
                }
            }
        }
    }
}
