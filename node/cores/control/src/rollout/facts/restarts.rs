//! Detects crashes of canaries that have since restarted.
//!
//! A canary that is down is only [silent](super::silence), because the observer may be the one that is
//! partitioned. The crash is certain once the canary's next boot reports it.

use std::collections::BTreeMap;
use std::mem::replace;

use cairn_gossip::NodeId;

use super::failure::Loss;

/// Whether a crash of a node's agent would count against the new version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Exposure {
    /// The current step did not add the node, or it is stopping gracefully.
    Exempt,
    /// A crash would count, and the node is live.
    Live,
    /// A crash would count, and the node has been declared down.
    Down,
}

#[derive(Debug)]
struct Process {
    boot: Option<u64>,
    exposure: Exposure,
    has_crashed: bool,
}

/// The last observed process of each node during one rollout.
#[derive(Debug, Default)]
pub(crate) struct Restarts(BTreeMap<NodeId, Process>);

impl Restarts {
    /// Records a node's current process, and returns why the node has failed, if it has. `boot` identifies
    /// the process if it follows a crash. One quick restart is tolerated; a second one is a crash loop.
    pub(crate) fn observe(
        &mut self,
        node: NodeId,
        boot: Option<u64>,
        exposure: Exposure,
    ) -> Option<Loss> {
        let process = self.0.entry(node).or_insert(Process { boot, exposure, has_crashed: false });
        let is_new_crash = replace(&mut process.boot, boot) < boot;
        match (is_new_crash, replace(&mut process.exposure, exposure)) {
            (true, Exposure::Down) => Some(Loss::Restarted),
            (true, Exposure::Live) => {
                replace(&mut process.has_crashed, true).then_some(Loss::CrashedTwice)
            }
            _ => None,
        }
    }

    pub(crate) fn retain(&mut self, is_known: impl Fn(&NodeId) -> bool) {
        self.0.retain(|node, _| is_known(node));
    }
}

#[cfg(test)]
mod tests {
    use super::Exposure::{Down, Exempt, Live};
    use super::*;

    fn fails(observations: &[(Option<u64>, Exposure)]) -> bool {
        let (mut restarts, node) = (Restarts::default(), NodeId([1; 16]));
        observations
            .iter()
            .any(|(boot, exposure)| restarts.observe(node, *boot, *exposure).is_some())
    }

    #[test]
    fn a_detected_crash_outlasts_the_restart_and_a_partition_does_not() {
        assert!(fails(&[(None, Live), (None, Down), (Some(2), Live)]));
        assert!(!fails(&[(Some(1), Live), (Some(1), Down), (Some(1), Live)]));
        assert!(!fails(&[(Some(1), Down), (None, Live)]), "a graceful restart during a partition");
        assert!(!fails(&[(None, Down), (None, Live), (Some(2), Live)]));
    }

    #[test]
    fn the_second_crash_during_the_step_fails() {
        assert!(fails(&[(None, Live), (Some(2), Live), (Some(3), Live)]));
        assert!(fails(&[(None, Live), (Some(2), Live), (None, Live), (Some(4), Live)]));
        assert!(!fails(&[(Some(1), Live), (Some(2), Live), (Some(2), Live)]));
        assert!(!fails(&[(None, Exempt), (Some(2), Live), (Some(3), Live)]));
    }
}
