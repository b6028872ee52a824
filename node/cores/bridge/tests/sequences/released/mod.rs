//! The decisions of release 0.9.0, which are the baseline of the search. Do not change them.

mod guards;
mod ledger;
mod undo;

use cairn_bridge::WRITER;
use cairn_gossip::rollout::CONTROLLER;
use cairn_types::channels::Step;

pub(crate) use self::ledger::Ledger;

const NOT_MANUAL: [&str; 7] =
    [WRITER, CONTROLLER, "cli freeze", "cli unfreeze", "cli pause", "cli resume", "cli promote"];

fn is_manual(step: &Step) -> bool {
    step.break_glass || !NOT_MANUAL.contains(&step.writer.as_str())
}

impl Ledger {
    pub(crate) fn has_hidden_version(&self) -> bool {
        let pin = self.specs.first().and_then(|now| now.pin.as_ref());
        pin.is_some_and(|pin| pin.outdated && pin.held_back != pin.version)
    }

    /// Release 0.8 recorded nothing about an override.
    pub(crate) fn forget_override(&mut self) {
        self.specs[0].pin = None;
    }
}
