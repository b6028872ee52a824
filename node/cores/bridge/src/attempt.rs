//! Tracks whether one generation of a `RulesetRelease` still has to be released.

use cairn_merkle::Digest;
use cairn_types::channels::{Channel, Step};
use cairn_types::status::Status;

use super::{Ledger, Report, Request, Site, is_manual};

/// The uptime from which an agent is assumed to have caught up with the fleet. It is a guess, several times the
/// join timeout. Until then, [`Attempt`] compares clocks instead of generations.
pub(super) const CAUGHT_UP_MS: u64 = 10_000;

/// One bridge's attempt to apply a request.
///
/// A request is *queued* until it is *handled*: recorded in the channel, or dropped permanently. It is
/// dropped if the [rules](Ledger::action) leave the channel as it is, or if an operator changed the channel's version while it was
/// queued. Any other obstacle, such as a freeze, only delays it.
#[derive(Clone, Debug)]
pub struct Attempt {
    queued_ms: u64,
    /// The channel's generation and version when this bridge first had a reliable record of it.
    baseline: Option<(u64, Option<Digest>)>,
    is_handled: bool,
    /// The generation that this bridge wrote, until its agent reports it; else 0.
    written_generation: u64,
    /// Whether another bridge has compared the request with a later generation than this one's agent has.
    is_behind: bool,
}

impl Attempt {
    /// Starts with a request that some bridge first saw at `queued_ms`, in milliseconds since the Unix epoch.
    pub fn new(queued_ms: u64) -> Attempt {
        Attempt {
            queued_ms,
            baseline: None,
            is_handled: false,
            written_generation: 0,
            is_behind: false,
        }
    }

    /// Returns the time since which the request is queued, or `None` once it is handled.
    pub fn queued_ms(&self) -> Option<u64> {
        (!self.is_handled).then_some(self.queued_ms)
    }

    /// Records that another bridge has handled the request.
    pub fn mark_handled(&mut self) {
        self.is_handled = true;
    }

    /// Records that this bridge wrote the request as `generation`.
    pub fn on_released(&mut self, generation: u64) {
        (self.is_handled, self.written_generation) = (true, generation);
    }

    /// Records that the request needs no directive. That is not final without the coordinator, because the agent's record
    /// may be outdated.
    pub fn on_no_change(&mut self, status: &Status) {
        self.is_handled |= status.coordinator.is_usable() && !self.is_behind;
    }

    /// Returns whether the request should be released now. `time_ms` must be read after `current`.
    ///
    /// # Errors
    /// A tentative report, if the agent's state may be too stale for a decision.
    pub fn is_due(
        &mut self,
        (request, ledger): (&Request, &Ledger),
        site: &Site,
        current: &Channel,
        status: &Status,
        time_ms: u64,
    ) -> Result<bool, Report> {
        self.check_synced(current, status)?;
        self.written_generation = 0;
        // A handled request counts as decided at that generation, so a decision on an older one is not final.
        self.is_behind = Some(current.generation) < ledger.seen_at();
        if request.is_recorded(site, current, self.is_handled, ledger.seen_at())
            || self.is_superseded(current, time_ms)
        {
            self.is_handled = true;
            return Ok(false);
        }
        if status.uptime_ms >= CAUGHT_UP_MS && current.generation > 0 && !current.needs_signing() {
            self.baseline.get_or_insert((current.generation, current.digest));
        }
        Ok(true)
    }

    fn check_synced(&self, current: &Channel, status: &Status) -> Result<(), Report> {
        let has_peers = status.members.iter().any(|member| member.alive);
        if status.is_starting() || status.is_loading() {
            Err(Report::tentative("Converging", "the bridge's agent is starting"))
        } else if current.generation < self.written_generation {
            Err(Report::tentative(
                "Converging",
                format!("wrote generation {}", self.written_generation),
            ))
        } else if status.coordinator.is_usable() || (has_peers && current.generation > 0) {
            Ok(())
        } else {
            let reason = status.coordinator.detail.as_deref().unwrap_or("no response");
            Err(Report::tentative(
                "Unreachable",
                format!("the coordinator is unavailable: {reason}"),
            ))
        }
    }

    /// Returns whether an operator has chosen a version since the request was queued.
    ///
    /// A new agent receives old directives late, so without a baseline their timestamps decide. A timestamp
    /// in the future comes from a fast clock, and counts as earlier than the request.
    fn is_superseded(&self, current: &Channel, time_ms: u64) -> bool {
        let is_later = |step: &Step| match self.baseline {
            Some((generation, digest)) => step.generation > generation && current.digest != digest,
            None => self.queued_ms < step.time_ms && step.time_ms <= time_ms,
        };
        current.chain.iter().any(|step| is_later(step) && is_manual(step))
    }
}

#[cfg(test)]
mod tests {
    use cairn_gossip::rollout::CONTROLLER;
    use cairn_types::status::NO_ANSWER_YET;

    use super::super::tests::{channel, request, site, status};
    use super::*;
    use cairn_control::command::{self, ROLLBACK, ROLLOUT};

    const QUEUED_MS: u64 = 1_000;

    fn running() -> Status {
        Status { uptime_ms: CAUGHT_UP_MS, ..status("") }
    }

    /// Returns `before` with a further directive that changes its version.
    fn after(before: &Channel, writer: &str, time_ms: u64) -> Channel {
        let (mut current, generation) = (before.clone(), before.generation + 1);
        let step =
            Step { generation, writer: writer.to_owned(), time_ms, ..current.chain[0].clone() };
        current.chain.insert(0, step);
        Channel { generation, digest: Some(Digest([generation as u8; 32])), ..current }
    }

    fn is_due(attempt: &mut Attempt, current: &Channel, status: &Status) -> bool {
        attempt
            .is_due(
                (&request("2.0.0", 1), &Ledger::default()),
                &site(),
                current,
                status,
                2 * QUEUED_MS,
            )
            .unwrap()
    }

    #[test]
    fn a_new_agent_that_learns_of_an_old_release_does_not_drop_the_request() {
        let (empty, stale) = (Channel::of("h/p", None).unwrap(), channel(ROLLOUT, "x"));
        for (first, status) in [(&empty, running()), (&stale, status(""))] {
            for (time_ms, expected) in [(999, true), (1_001, false), (9_000, true)] {
                let mut attempt = Attempt::new(QUEUED_MS);
                assert!(is_due(&mut attempt, first, &status));
                let current = after(&stale, ROLLOUT, time_ms);
                assert_eq!(is_due(&mut attempt, &current, &status), expected, "{time_ms}");
                assert_eq!(attempt.queued_ms().is_some(), expected);
            }
        }
    }

    #[test]
    fn manual_rollback_supersedes_queued_request_despite_clock_skew() {
        let first = channel(ROLLOUT, "x");
        let rolled_back = after(&first, ROLLBACK, 0);
        for (current, expected) in [
            (after(&rolled_back, "cli unfreeze", 0), false),
            (after(&first, CONTROLLER, 0), true),
            (rolled_back, false),
        ] {
            let mut attempt = Attempt::new(QUEUED_MS);
            assert!(is_due(&mut attempt, &first, &running()));
            assert_eq!(is_due(&mut attempt, &current, &running()), expected);
        }
    }

    #[test]
    fn request_survives_freeze_until_it_needs_no_change() {
        let frozen = Channel { frozen: true, ..channel(ROLLOUT, "x") };
        let mut attempt = Attempt::new(QUEUED_MS);
        assert!(is_due(&mut attempt, &frozen, &running()));
        let unfrozen = after(&frozen, command::freeze(&frozen, false).unwrap().writer, 1_500);
        assert!(is_due(&mut attempt, &unfrozen, &running()));
        attempt.on_no_change(&running());
        assert!(!is_due(&mut attempt, &unfrozen, &running()));
    }

    #[test]
    fn a_decision_is_not_final_if_another_bridge_has_seen_a_later_generation() {
        let (request, stale) = (request("1.1.0", 1), channel(ROLLOUT, "x"));
        let newer = after(&stale, CONTROLLER, 0);
        let mut ledger = Ledger::default();
        ledger.record(&request, "h/p");
        ledger.mark_seen(&newer);
        let mut attempt = Attempt::new(QUEUED_MS);
        for (current, is_handled) in [(&stale, false), (&newer, true)] {
            assert_eq!(
                attempt.is_due((&request, &ledger), &site(), current, &running(), 0),
                Ok(true)
            );
            attempt.on_no_change(&running());
            assert_eq!(attempt.queued_ms().is_none(), is_handled);
        }
    }

    #[test]
    fn stale_agent_defers_decision() {
        let current = channel(ROLLOUT, "x");
        let unavailable = |detail: &str| {
            let mut status = running();
            (status.coordinator.reachable, status.coordinator.detail) =
                (false, Some(detail.to_owned()));
            status
        };
        let mut attempt = Attempt::new(QUEUED_MS);
        let mut check = |status: &Status| {
            attempt.is_due((&request("2.0.0", 1), &Ledger::default()), &site(), &current, status, 0)
        };
        let alone = Status { members: Vec::new(), ..unavailable("refused") };
        for status in [Status { joining: true, ..running() }, unavailable(NO_ANSWER_YET), alone] {
            assert!(check(&status).unwrap_err().is_tentative);
        }
        assert_eq!(check(&unavailable("refused")), Ok(true));
        attempt.on_no_change(&unavailable("refused"));
        assert_eq!(attempt.queued_ms(), Some(QUEUED_MS));
        attempt.on_released(current.generation + 1);
        assert!(
            attempt
                .is_due(
                    (&request("2.0.0", 1), &Ledger::default()),
                    &site(),
                    &current,
                    &running(),
                    0
                )
                .is_err()
        );
    }
}
