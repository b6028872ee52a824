//! The ways in which a canary's agent fails by going down.

use std::fmt;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Loss {
    Restarted,
    RefusesConnections,
    Frozen,
    CrashedTwice,
}

impl Loss {
    /// Returns whether the reason of a failure is a single absence, which a power loss or a reboot explains.
    pub(crate) fn is_absence(reason: &str) -> bool {
        let absences = [Loss::Restarted, Loss::RefusesConnections, Loss::Frozen];
        absences.iter().any(|loss| loss.to_string() == reason)
    }
}

/// Failures are stored and relayed as these texts, also by earlier releases, so they cannot change.
impl fmt::Display for Loss {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = match self {
            Loss::Restarted => "it went down and restarted",
            Loss::RefusesConnections => "it went down, and its address refuses connections",
            Loss::Frozen => "it was frozen",
            Loss::CrashedTwice => "its agent crashed twice",
        };
        write!(f, "{text} (node.down)")
    }
}
