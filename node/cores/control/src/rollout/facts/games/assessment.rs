//! The servers' normal behaviour in one observation, which decides which of a node's holds count.

use std::collections::{BTreeMap, BTreeSet};

use cairn_games::{Hold, Presence, Servers};
use cairn_gossip::NodeId;

use crate::rollout::facts::failure::Failure;

/// The comparison of the canaries' servers with the baseline's.
#[derive(Debug, Default)]
pub(crate) struct GameAssessment {
    pub(crate) failures: BTreeMap<NodeId, Failure>,
    /// The nodes that have had no server for longer than a pause between matches.
    pub(crate) drained: BTreeSet<NodeId>,
    /// Whether the channel has servers, so that only those are evidence.
    pub(crate) is_observed: bool,
    /// Whether the canaries' servers end and pause no more than is normal.
    pub(crate) is_normal: bool,
    /// Whether the canaries' servers are matches, which need no replacement.
    pub(crate) is_routine: bool,
    /// Whether no larger share of the canaries' servers is hung than pauses on the baseline.
    pub(crate) is_silence_normal: bool,
    /// The programs that are known to play matches, from their clean endings.
    pub(crate) matches: BTreeSet<String>,
    /// Whether a server has ended on a canary.
    pub(crate) has_exits: bool,
    /// The programs of which a server is up on a canary.
    pub(crate) running: BTreeSet<String>,
    /// For each program, the most servers that one node has lost on the baseline during earlier attempts at this version.
    pub(crate) baseline_losses: BTreeMap<String, u32>,
}

impl GameAssessment {
    /// Returns the most serious reason for which a canary holds the step, and its description.
    pub(crate) fn hold(&self, servers: &Servers) -> Option<(Hold, String)> {
        let all = self.abnormal_holds(servers).chain(self.holds_for_gone_servers(servers));
        let (hold, name, text) = all.min_by_key(|(hold, ..)| (!hold.is_down(), *hold))?;
        Some((hold, format!("{name} {text}")))
    }

    /// Returns whether a canary holds the step for more than absence. Probed servers are not among its programs.
    pub(crate) fn has_broken_server(&self, servers: &Servers) -> bool {
        self.abnormal_holds(servers).any(|(hold, name, _)| match hold {
            Hold::Hung => true,
            Hold::Dead | Hold::Ended => {
                servers.programs.get(name).is_none_or(|presence| presence.has_failed)
            }
            Hold::Baking | Hold::Inherited | Hold::Starting => false,
        })
    }

    /// Returns the holds for servers that were gone before this attempt began.
    fn holds_for_gone_servers<'a>(
        &self,
        servers: &'a Servers,
    ) -> impl Iterator<Item = (Hold, &'a String, &'static str)> {
        servers.programs.iter().filter_map(|(name, presence)| {
            let text = if self.was_lost_to_version(name, presence) {
                "ended on this version in an earlier attempt: restart it, or its agent if it was stopped on purpose"
            } else if presence.is_missed && !self.running.contains(name) {
                // It may have been scaled in, so any other server of its program would stand in for it.
                "is down since an earlier version: restart it, or its agent if it was stopped on purpose"
            } else {
                return None;
            };
            Some((Hold::Inherited, name, text))
        })
    }

    /// Returns whether an earlier attempt at this version cost a node servers that nothing else explains. A rerun
    /// must not pass on the survivors.
    fn was_lost_to_version(&self, program: &str, presence: &Presence) -> bool {
        let ends_normally = self.has_exits && self.ends_as_matches();
        let was_match = presence.may_be_match && (ends_normally || self.matches.contains(program));
        // For example, a canary and a host on the baseline have each lost two lobbies.
        let was_scaled_in =
            presence.lost_earlier <= self.baseline_losses.get(program).copied().unwrap_or(0);
        !was_match && !was_scaled_in
    }

    /// Returns whether servers end as a matter of course, and on the canaries no more often than is normal.
    fn ends_as_matches(&self) -> bool {
        self.is_normal && self.is_routine
    }

    /// Returns a node's own holds, without those that the baseline shows to be normal.
    fn abnormal_holds<'a>(
        &self,
        servers: &'a Servers,
    ) -> impl Iterator<Item = (Hold, &'a String, &'static str)> {
        servers.holds.iter().filter_map(|(hold, name)| {
            let text = match hold {
                // Such games pause on any version, for example while they are empty.
                Hold::Hung if self.is_silence_normal => return None,
                // A match that is over needs no replacement.
                Hold::Ended if self.ends_as_matches() || self.matches.contains(name) => {
                    return None;
                }
                // Where servers often end or pause, one would always be baking again.
                Hold::Baking if self.is_normal => return None,
                Hold::Dead => "is down",
                Hold::Hung => "has stopped making progress",
                Hold::Ended => "has ended, and is not back",
                Hold::Baking => "is back, and bakes again",
                Hold::Inherited => "is down or hung since an earlier version: restart it",
                Hold::Starting => "has not passed its health probe yet",
            };
            Some((*hold, name, text))
        })
    }
}
