//! Arbitrates between several bridges that write an object's status.
//!
//! Each bridge sees the fleet through its own agent, so their reports differ for moments, and during a partition
//! for longer. The bridge that wrote the status last keeps it up to date. Another one takes over only when that
//! status has been wrong for a while. This needs no Lease, and a release never waits for an election.

use std::time::Duration;

use super::Report;

/// Delay before a bridge that cannot reach the fleet writes the first status, so that others can go first.
const FIRST_DELAY: Duration = Duration::from_secs(1);
/// Delay before a bridge takes over from the last writer.
const TAKEOVER_DELAY: Duration = Duration::from_secs(3);
/// Grace period before a restart or a new node affects the status. Failure detection takes about 10 s.
const NOT_READY_DELAY: Duration = Duration::from_secs(15);
/// The time before a bridge repeats a report that another one has overwritten. The leader's bridge does not wait.
const DISPUTE_DELAY: Duration = Duration::from_secs(300);

/// The part of an object's status that decides who may replace it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stored {
    /// The status describes an earlier generation.
    Outdated,
    Queued,
    /// The request is handled, and not ready.
    Handled,
    /// The request is handled and ready.
    Ready,
}

/// A status that a bridge would write in place of the stored one.
#[derive(Clone, Copy, Debug)]
pub struct Update<'a> {
    pub stored: Stored,
    pub report: &'a Report,
    /// Whether the new status marks the request as handled.
    pub is_handled: bool,
    /// Whether this bridge's agent is the leader.
    pub is_leader: bool,
}

/// One bridge's writes for one generation of an object. `S` is the status, which is only compared.
#[derive(Clone, Debug, Default)]
pub struct Writer<S> {
    last_write: Option<(S, Report)>,
    /// The status that this bridge disagrees with, the delay that applies, and the start of that delay.
    disputed: Option<(S, Duration, Duration)>,
}

impl<S: Clone + PartialEq> Writer<S> {
    /// Returns whether to replace `status` now. `update` is `None` if the bridge agrees with it; `now` is
    /// monotonic.
    pub fn is_due(&mut self, status: &S, update: Option<Update<'_>>, now: Duration) -> bool {
        let disputed = self.disputed.take();
        let Some(delay) = update.and_then(|update| self.delay(status, update)) else {
            return false;
        };
        let since = disputed.filter(|(known, applied, _)| known == status && *applied == delay);
        let since = since.map_or(now, |(.., since)| since);
        self.disputed = Some((status.clone(), delay, since));
        now.saturating_sub(since) >= delay
    }

    /// Returns whether an update is waiting for its delay.
    pub fn is_waiting(&self) -> bool {
        self.disputed.is_some()
    }

    /// Records that the API server stored `status` for `report`.
    pub fn record_write(&mut self, status: S, report: Report) {
        (self.last_write, self.disputed) = (Some((status, report)), None);
    }

    fn delay(&self, status: &S, update: Update<'_>) -> Option<Duration> {
        let Update { stored, report, is_handled, is_leader } = update;
        let is_own = self.last_write.as_ref().is_some_and(|(written, _)| written == status);
        let is_repeated = self.last_write.as_ref().is_some_and(|(_, written)| written == report);
        match stored {
            Stored::Outdated if report.is_tentative => Some(FIRST_DELAY),
            Stored::Queued if report.is_tentative && is_own => Some(NOT_READY_DELAY),
            _ if report.is_tentative => None,
            Stored::Outdated => Some(Duration::ZERO),
            Stored::Queued if is_handled => Some(Duration::ZERO),
            _ if is_repeated && !is_own && !is_leader => Some(DISPUTE_DELAY),
            Stored::Ready if !report.is_settled() => Some(NOT_READY_DELAY),
            _ if is_own => Some(Duration::ZERO),
            _ => Some(TAKEOVER_DELAY),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn live() -> Report {
        Report { ready: "True", ..Report::waiting("Live", "") }
    }

    /// Runs three bridges for four minutes, once a second each, and returns the time and reason of every write.
    /// `view` is a bridge's report at a second, or `None` while it is down. Bridge 0 has the leader.
    fn writes(view: impl Fn(usize, u64) -> Option<Report>) -> Vec<(u64, &'static str)> {
        let mut writers = [(); 3].map(|()| Writer::default());
        let (mut status, mut stored, mut writes) = ("", Stored::Outdated, Vec::new());
        for second in 0..240 {
            for (index, writer) in writers.iter_mut().enumerate() {
                let Some(report) = view(index, second) else { continue };
                let is_handled = !report.is_tentative;
                let update = Update { stored, report: &report, is_handled, is_leader: index == 0 };
                let update = (status != report.reason).then_some(update);
                if writer.is_due(&status, update, Duration::from_secs(second)) {
                    status = report.reason;
                    stored = match status {
                        "Live" => Stored::Ready,
                        _ if is_handled => Stored::Handled,
                        _ => Stored::Queued,
                    };
                    writer.record_write(status, report);
                    writes.push((second, status));
                }
            }
        }
        writes
    }

    #[test]
    fn a_lagging_bridge_does_not_undo_progress() {
        let view = |index, second| {
            Some(match second + 2 * u64::from(index == 0) {
                0..2 => Report::stalled("Superseded", ""),
                2..9 => Report::waiting("Converging", ""),
                _ => live(),
            })
        };
        assert_eq!(writes(view), [(0, "Converging"), (7, "Live")]);
    }

    #[test]
    fn a_restart_of_every_agent_leaves_the_status_alone() {
        let view = |_, second| {
            Some(match second {
                10..100 => Report::tentative("Unreachable", ""),
                100..110 => Report::waiting("Converging", ""),
                _ => live(),
            })
        };
        assert_eq!(writes(view), [(0, "Live")]);
    }

    #[test]
    fn another_bridge_takes_over_from_one_that_is_gone() {
        let view = |index, second| match second {
            0..10 => Some(Report::waiting("InSteps", "")),
            _ => (index > 0).then(live),
        };
        assert_eq!(writes(view), [(0, "InSteps"), (13, "Live")]);
    }

    #[test]
    fn a_lasting_disagreement_ends_with_the_leaders_view() {
        let view =
            |index, _| Some(if index == 2 { Report::waiting("Converging", "") } else { live() });
        assert_eq!(writes(view), [(0, "Live"), (15, "Converging"), (19, "Live")]);
    }

    #[test]
    fn bridges_without_agents_still_write_one_status() {
        let view = |index, _| Some(Report::tentative(["Unreachable", "Conflict"][index % 2], ""));
        assert_eq!(writes(view), [(1, "Unreachable")]);
    }
}
