//! The canaries whose managed files were edited by hand.
//!
//! The server outlives its agent, so the hold continues while the agent restarts. A host that stays away is left
//! out, like any other that has stopped.

use std::collections::BTreeMap;

use cairn_core::files::Integrity;
use cairn_gossip::{NodeId, Time};

use super::participant::{Participant, Stage};
use crate::timing::SILENCE_MAX;

#[derive(Debug)]
struct Canary {
    name: String,
    integrity: Integrity,
    reported_at: Time,
}

/// The canaries of one rollout that are not intact.
#[derive(Debug, Default)]
pub(crate) struct Edits(BTreeMap<NodeId, Canary>);

impl Edits {
    pub(crate) fn record(&mut self, nodes: &[Participant], now: Time) {
        for Participant { node, name, stage, integrity, .. } in nodes {
            match (stage, *integrity) {
                // An agent that has just started has yet to read its manifests.
                (Stage::Unreported | Stage::Silent, _) | (Stage::Activating, Integrity::Intact) => {
                }
                (_, Integrity::Intact) => drop(self.0.remove(node)),
                (_, integrity) => {
                    self.0
                        .insert(*node, Canary { name: name.clone(), integrity, reported_at: now });
                }
            }
        }
        self.0.retain(|_, canary| now.since(canary.reported_at) < SILENCE_MAX);
    }

    pub(crate) fn names(&self, integrity: Integrity) -> Vec<&String> {
        let matching = self.0.values().filter(|canary| canary.integrity == integrity);
        matching.map(|canary| &canary.name).collect()
    }

    pub(crate) fn worst(&self) -> Integrity {
        self.0.values().map(|canary| canary.integrity).max().unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use cairn_core::files::Integrity::{Edited, Intact, Repaired};

    use super::super::participant::fixture::nodes;
    use super::*;
    use crate::rollout::gates::edits::verdict;

    #[test]
    fn the_hold_outlasts_a_restart_of_the_agent_but_not_its_removal() {
        let mut gate = Edits::default();
        for (seconds, canary, passes) in [
            (0, Some((Stage::Unreported, Edited)), true),
            (1, Some((Stage::Active, Edited)), false),
            (500, Some((Stage::Active, Edited)), false),
            (501, None, false),
            (502, Some((Stage::Activating, Intact)), false),
            (503, Some((Stage::Active, Repaired)), false),
            (504, Some((Stage::Active, Intact)), true),
            (600, Some((Stage::Active, Edited)), false),
            (719, None, false),
            (720, None, true),
        ] {
            let canary = canary
                .map(|(stage, integrity)| Participant { integrity, ..nodes(&[stage]).remove(0) });
            gate.record(canary.as_slice(), Time::from_millis(seconds * 1_000));
            assert_eq!(verdict(&gate).passes(), passes, "after {seconds} s");
        }
    }
}
