//! Judges this host's wall clock by its peers' clocks.
//!
//! A clock is represented by its *origin*: the time that it showed when this agent started, by the monotonic clock.
//! An origin stays the same while its clock runs, so a step of the local clock shows at once, without a new reading.
//!
//! Unsolicited readings only raise a suspicion. The verdict rests on round trips: a peer read its clock between the
//! question and the answer, so a slow link widens the range of its origin, and never moves it.

use std::collections::BTreeMap;
use std::time::Duration;

use cairn_gossip::{NodeId, Time};

/// The offset above which a clock is wrong, and that below which it is right again.
const OFFSET_MS_MAX: (i64, i64) = (60_000, 55_000);
/// A single peer may be the one that is wrong.
const WITNESSES_MIN: usize = 2;
/// The time between two looks at the readings, and so between two rounds of checks.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);
/// An answer outlasts two lost rounds.
const ANSWER_TTL: Duration = Duration::from_secs(35);
/// A larger change of the local origin is a step of the clock, or a suspension of the machine.
const STEP_MS: u64 = 1_000;

/// The range in which a peer's origin lies.
#[derive(Clone, Copy, Debug)]
struct Range {
    earliest_ms: i64,
    latest_ms: i64,
}

impl Range {
    /// Returns how far the clock with the origin `own_ms` is ahead, at the least.
    fn lead_ms(self, own_ms: i64) -> i64 {
        own_ms.saturating_sub(own_ms.clamp(self.earliest_ms, self.latest_ms))
    }
}

/// The state of the judgement.
#[derive(Debug, Default)]
pub struct ClockJudge {
    /// The local origin, and the time since which it has had no step.
    own: Option<(i64, Time)>,
    checked_at: Option<Time>,
    answers: BTreeMap<NodeId, (Range, Time)>,
    offset_ms: i64,
}

impl ClockJudge {
    /// Returns how far this host's clock is ahead of its peers'; negative if behind, and 0 unless it is wrong.
    #[must_use]
    pub fn offset_ms(&self) -> i64 {
        self.offset_ms
    }

    /// Updates the verdict from the local origin, and returns whether to check all connected peers now. `readings`
    /// returns their last known origins.
    pub fn poll(&mut self, own_ms: i64, readings: impl FnOnce() -> Vec<i64>, now: Time) -> bool {
        self.observe_own(own_ms, now);
        self.answers.retain(|_, (_, at)| now.since(*at) < ANSWER_TTL);
        let limit_ms = if self.offset_ms == 0 { OFFSET_MS_MAX.0 } else { OFFSET_MS_MAX.1 };
        let leads = self.answers.values().map(|(range, _)| range.lead_ms(own_ms));
        let offset_ms = majority_offset(&Vec::from_iter(leads), limit_ms).unwrap_or(0);
        // The offset is gossiped, so the noise of each round must not change it.
        if offset_ms.abs_diff(self.offset_ms) > self.offset_ms.unsigned_abs() / 20 {
            self.offset_ms = offset_ms;
        }
        if self.checked_at.is_some_and(|at| now.since(at) < CHECK_INTERVAL) {
            return false;
        }
        let leads = Vec::from_iter(readings().into_iter().map(|one| own_ms.saturating_sub(one)));
        let is_due = self.offset_ms != 0 || majority_offset(&leads, limit_ms).is_some();
        self.checked_at = Some(now);
        is_due
    }

    /// Records that a peer's clock showed `time_ms` at some moment since `asked`.
    pub fn on_answer(&mut self, peer: NodeId, asked: Time, time_ms: u64, own_ms: i64, now: Time) {
        // The monotonic clock stops while a machine is suspended, so it does not bound such an answer's delay.
        if self.observe_own(own_ms, now) <= asked.as_millis() && asked <= now {
            let origin = |at: Time| origin_ms(time_ms, at);
            self.answers
                .insert(peer, (Range { earliest_ms: origin(now), latest_ms: origin(asked) }, now));
        }
    }

    /// Forgets the answers from before a step. Returns the monotonic time of the last step, in milliseconds.
    fn observe_own(&mut self, own_ms: i64, now: Time) -> u64 {
        let steady = self.own.filter(|(known, _)| known.abs_diff(own_ms) <= STEP_MS);
        if steady.is_none() {
            (self.answers, self.checked_at) = Default::default();
        }
        let since = steady.map_or(now, |(_, since)| since);
        self.own = Some((own_ms, since));
        since.as_millis()
    }
}

/// Returns the origin of a clock that shows `time_ms` at `now`.
#[must_use]
pub fn origin_ms(time_ms: u64, now: Time) -> i64 {
    time_ms.cast_signed().saturating_sub(now.as_millis().cast_signed())
}

/// Returns the lead over the largest group of peers that agree with each other and not with this host, if they
/// outnumber the peers that do agree with it.
fn majority_offset(leads: &[i64], limit_ms: i64) -> Option<i64> {
    let is_near = |one: i64, other: i64| one.abs_diff(other) <= limit_ms.unsigned_abs();
    let (agreeing, others): (Vec<i64>, Vec<i64>) =
        leads.iter().partition(|lead| is_near(**lead, 0));
    let group = |lead: i64| others.iter().filter(|other| is_near(lead, **other)).count();
    let (count, lead) = others.iter().map(|lead| (group(*lead), *lead)).max()?;
    (count >= WITNESSES_MIN && count > agreeing.len()).then_some(lead)
}

#[cfg(test)]
mod tests {
    use super::*;

    const ORIGIN: i64 = 1 << 40;
    const HOUR: i64 = 3_600_000;

    /// Polls at `second`, and answers a check with the peers' `offsets`, after `delays` in each direction.
    fn round(
        judge: &mut ClockJudge,
        own: i64,
        offsets: &[i64],
        delays: [u64; 2],
        second: u64,
    ) -> i64 {
        let (asked, own) = (Time::from_millis(second * 1_000), ORIGIN + own);
        let readings = || offsets.iter().map(|offset| ORIGIN + offset - delays[1] as i64).collect();
        let now = Time::from_millis(second * 1_000 + delays[0] + delays[1]);
        if judge.poll(own, readings, asked) {
            for (index, offset) in (0..).zip(offsets) {
                let time_ms = (ORIGIN + offset) as u64 + asked.as_millis() + delays[0];
                judge.on_answer(NodeId([index; 16]), asked, time_ms, own, now);
            }
        }
        judge.poll(own, Vec::new, now);
        judge.offset_ms()
    }

    #[test]
    fn a_clock_is_wrong_if_two_peers_that_agree_say_so_and_fewer_contradict_them() {
        for (own, peers, expected) in [
            (2 * HOUR, &[0, 0][..], 2 * HOUR),
            (-61_000, &[0, 0, 0], -61_000),
            (2 * HOUR, &[0, 0, 2 * HOUR], 2 * HOUR),
            (59_000, &[0, 0], 0),
            (2 * HOUR, &[0], 0),
            (0, &[2 * HOUR, 0], 0),
            (0, &[2 * HOUR, 5 * HOUR], 0),
            (0, &[2 * HOUR, 2 * HOUR, 0, 0], 0),
        ] {
            let offset = round(&mut ClockJudge::default(), own, peers, [0, 0], 1);
            assert_eq!(offset, expected, "{own} among {peers:?}");
        }
    }

    #[test]
    fn no_delay_makes_a_right_clock_wrong() {
        for delays in [[0, 90_000], [90_000, 90_000], [600_000, 70_000]] {
            assert_eq!(round(&mut ClockJudge::default(), 0, &[0, 0], delays, 1), 0, "{delays:?}");
        }
    }

    #[test]
    fn an_answer_from_before_a_suspension_is_no_evidence() {
        let (mut judge, at) = (ClockJudge::default(), Time::from_millis);
        judge.poll(ORIGIN, Vec::new, at(0));
        for peer in 0..2 {
            judge.on_answer(NodeId([peer; 16]), at(5), ORIGIN as u64 + 6, ORIGIN + HOUR, at(9));
        }
        assert!(
            judge.poll(ORIGIN + HOUR, || vec![ORIGIN; 2], at(10)),
            "the old readings are checked"
        );
        assert_eq!(judge.offset_ms(), 0);
        assert_eq!(round(&mut judge, HOUR, &[HOUR, HOUR], [1, 1], 20), 0);
    }

    #[test]
    fn the_verdict_ends_with_a_repair_of_either_side_and_is_steady_until_then() {
        let judge = &mut ClockJudge::default();
        assert_eq!(round(judge, HOUR, &[0, 0], [0, 0], 1), HOUR);
        assert_eq!(round(judge, HOUR, &[0, 0], [40, 300], 11), HOUR);
        assert_eq!(round(judge, 0, &[0, 0], [0, 0], 13), 0);
        assert_eq!(round(judge, 0, &[HOUR, HOUR], [0, 0], 30), -HOUR);
        assert_eq!(round(judge, 0, &[0, 0], [0, 0], 40), 0);
        assert!(!judge.poll(ORIGIN, || vec![ORIGIN; 2], Time::from_millis(99_000)));
    }
}
