//! The commands that colleagues and pipelines run shortly after another, without knowing of it.

use std::time::Duration;

use cairn_gossip::BundleRef;

use super::client::{Intent, Request};
use super::cluster::{Cluster, Event};
use super::large::ROLLBACK;
use super::workload::OPERATORS;

impl Cluster {
    /// May schedule commands that repeat, undo or interfere with `first`. `live` is the version that it has found.
    pub(super) fn draw_follow_ups(&mut self, first: &Request, live: BundleRef) {
        if !self.rng.percent(self.workload.follow_ups_percent) {
            return;
        }
        let release = |target| Intent::Release { target, strategy: None, watch: false };
        let intents = match (first.intent.clone(), self.rng.below(3)) {
            (Intent::Rollback { .. } | Intent::Abort, 0) => {
                let overrides = self.rng.percent(30);
                vec![Intent::Rollback { from: None, to: Some(live), overrides, break_glass: false }]
            }
            (Intent::Rollback { .. } | Intent::Abort, _) => vec![ROLLBACK],
            (Intent::Release { strategy: None, .. }, _) => vec![release(live)],
            (Intent::Release { target, .. }, 0) => vec![release(target)],
            (Intent::Release { target, .. }, 1) => vec![Intent::Pause(true), release(target)],
            (Intent::Release { .. }, _) => vec![Intent::Freeze(true)],
            (Intent::Kill { rule, .. }, _) => {
                vec![Intent::Kill { rule, lasts_ms: Some(self.rng.between(1_000, 5_000)) }]
            }
            _ => return,
        };
        let mut delay = Duration::ZERO;
        for intent in intents {
            // Some race with the command before them.
            let delay_ms_max = if self.rng.percent(20) { 50 } else { 1_500 };
            delay += self.millis(0, delay_ms_max);
            let holder = OPERATORS[self.rng.below(OPERATORS.len())];
            let request = Request { holder, channel: first.channel, intent };
            self.after(delay, Event::FollowUp(Box::new(request)));
        }
    }

    pub(super) fn follow_up(&mut self, request: Request) {
        if !self.workload.is_paused(self.world.now)
            && let Some(slot) = self.pick(&self.command_targets())
        {
            self.submit(slot, request);
        }
    }
}
