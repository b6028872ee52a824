//! Loads a generated context whose counters or timers have other positions in this version.

use cairn_bundle::context::ContextView;
use cairn_bundle::slot_names::Moves;

use super::Context;
use crate::Result;

impl Context {
    /// `counters` is the number of counters in `view`. Those of its slots that the version lacks are ignored.
    #[inline(never)]
    pub(super) fn load_moved(
        &mut self,
        view: ContextView<'_>,
        counters: usize,
        moves: &Moves,
    ) -> Result<()> {
        let fields = self.fields.len();
        self.load_slots(view, 0)?;
        for &(given, own) in &moves.counters {
            self.rate(own, view.slot(fields + given))?;
        }
        self.overridden.fill(false);
        self.has_overrides = false;
        for &(given, own) in moves.timers.iter().filter(|(given, _)| view.sets_timer(*given)) {
            self.active(own, view.slot(fields + counters + given) != 0)?;
        }
        self.now_ms(view.now_ms())?;
        self.follow_schedules();
        Ok(())
    }
}
