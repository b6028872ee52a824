//! The verdict of a gate, and the rule that combines those of a step.

use cairn_gossip::rollout::RolloutAction;

/// The result of one gate, or of all gates, for a step.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Verdict {
    pub(super) outcome: Outcome,
    /// The explanation for operators. Empty if there is nothing to remark, as for a routine wait.
    pub(super) reason: String,
}

/// Ordered by severity.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Outcome {
    Pass,
    Hold(Wait),
    Fail(Ending),
}

/// The condition that a held step waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Wait {
    /// The step is healthy, and needs more time, traffic or answers.
    Evidence,
    /// The step is not known to be healthy, or is paused.
    Health,
}

/// The way in which a failed step returns to the baseline.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Ending {
    /// The version may not be at fault, so it can be released again.
    Withdraw,
    Quarantine,
}

impl Verdict {
    pub(super) fn pass(reason: impl Into<String>) -> Verdict {
        Verdict { outcome: Outcome::Pass, reason: reason.into() }
    }

    pub(super) fn hold(wait: Wait, reason: impl Into<String>) -> Verdict {
        Verdict { outcome: Outcome::Hold(wait), reason: reason.into() }
    }

    pub(super) fn fail(ending: Ending, reason: impl Into<String>) -> Verdict {
        Verdict { outcome: Outcome::Fail(ending), reason: reason.into() }
    }

    /// Returns the most severe outcome, with the reasons in their order. Only failures explain a failure.
    pub(super) fn combine(all: &[Verdict]) -> Verdict {
        let outcome = all.iter().map(|gate| gate.outcome).max().unwrap_or(Outcome::Pass);
        let fails = all.iter().any(Verdict::fails);
        let relevant = all.iter().filter(|gate| gate.fails() == fails && !gate.reason.is_empty());
        let reasons: Vec<&str> = relevant.map(|gate| gate.reason.as_str()).collect();
        Verdict { outcome, reason: reasons.join("; ") }
    }

    /// Drops the reason, unless it is relevant.
    pub(super) fn explained_if(self, is_relevant: bool) -> Verdict {
        if is_relevant { self } else { Verdict { reason: String::new(), ..self } }
    }

    pub(super) fn passes(&self) -> bool {
        self.outcome == Outcome::Pass
    }

    pub(super) fn fails(&self) -> bool {
        matches!(self.outcome, Outcome::Fail(_))
    }

    /// Returns the action with which the leader ends the step, unless it is held.
    pub(super) fn action(&self) -> Option<RolloutAction> {
        match self.outcome {
            Outcome::Pass => Some(RolloutAction::Advance),
            Outcome::Hold(_) => None,
            Outcome::Fail(Ending::Withdraw) => Some(RolloutAction::Withdraw),
            Outcome::Fail(Ending::Quarantine) => Some(RolloutAction::RollBack),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_most_severe_gate_decides_and_only_failures_explain_a_failure() {
        let mut gates = Vec::new();
        for (added, expected) in [
            (Verdict::pass("a"), Verdict::pass("a")),
            (Verdict::hold(Wait::Evidence, ""), Verdict::hold(Wait::Evidence, "a")),
            (Verdict::hold(Wait::Health, "b"), Verdict::hold(Wait::Health, "a; b")),
            (Verdict::pass("c"), Verdict::hold(Wait::Health, "a; b; c")),
            (Verdict::fail(Ending::Withdraw, "d"), Verdict::fail(Ending::Withdraw, "d")),
            (Verdict::fail(Ending::Quarantine, "e"), Verdict::fail(Ending::Quarantine, "d; e")),
            (Verdict::hold(Wait::Health, "f"), Verdict::fail(Ending::Quarantine, "d; e")),
        ] {
            gates.push(added);
            assert_eq!(Verdict::combine(&gates), expected);
        }
    }
}
