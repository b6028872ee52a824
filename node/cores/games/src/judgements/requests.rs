//! The gate `gate.requests`.
//!
//! **Asks:** do the canaries fail a larger share of their requests than the baseline's hosts?
//!
//! **Reads:** every agent's [`RequestCounts`], the allowed share (`--max-refused`) and the bake time.
//!
//! **Holds** a step during a *rise*. That begins when the canaries fail clearly more often than is normal, and ends when
//! later requests show that it is over. Time alone ends none: without traffic, nothing is known.
//!
//! **Fails** the worst canaries once a rise has lasted half a bake time, in which the baseline's hosts had traffic and
//! did not have the rise. So a database's brief outage quarantines nothing.
//!
//! The test is [`request_share`](crate::statistics::request_share).

use std::collections::BTreeMap;
use std::time::Duration;

use cairn_gossip::{NodeId, Time};
use cairn_types::duration::show;
use cairn_types::requests::Requests;

use crate::RequestCounts;
use crate::statistics::request_share::{exceeds, has_recovered, upper_share};

/// The requests of one period.
#[derive(Debug, Default)]
struct Period {
    canaries: BTreeMap<NodeId, Requests>,
    baseline: Requests,
}

impl Period {
    fn canary(&self) -> Requests {
        self.canaries.values().fold(Requests::default(), |sum, one| sum + *one)
    }
}

#[derive(Debug)]
struct Rise {
    /// The highest normal share, as of the start. An outage must not become normal by lasting.
    limit: f64,
    /// The canaries' share when it was last confirmed.
    share: f64,
    /// The time since which the baseline has not had it, and the requests since then.
    since: Time,
    period: Period,
    is_harmful: bool,
}

/// The state of the gate in one rollout. A new leader rebuilds it from the reports.
#[derive(Debug, Default)]
pub struct RequestGate {
    /// The last counts of each agent boot.
    reported: BTreeMap<(NodeId, u64), RequestCounts>,
    /// The baseline's whole record, its part during the rollout, and the canaries' record.
    history: Requests,
    concurrent: Requests,
    total: Requests,
    /// The requests since the last conclusion.
    recent: Period,
    rise: Option<Rise>,
}

impl RequestGate {
    /// Records the current reports. `allowed` is the share by which failures may rise. The canaries that have failed
    /// no longer count.
    pub fn observe(
        &mut self,
        reports: impl Iterator<Item = ((NodeId, u64), RequestCounts)>,
        has_failed: impl Fn(&NodeId) -> bool,
        (allowed, bake): (f64, Duration),
        now: Time,
    ) {
        let limit = self.normal_share() + allowed;
        let (is_first, was_known) = (self.reported.is_empty(), upper_share(self.history).is_some());
        for (boot, counts) in reports {
            let known = self.reported.insert(boot, counts);
            let RequestCounts { canary, baseline } = known.unwrap_or_default();
            let (canary, baseline) = (counts.canary.since(canary), counts.baseline.since(baseline));
            self.history += baseline;
            self.total += canary;
            if known.is_some() {
                self.concurrent += baseline;
                self.recent.baseline += baseline;
            }
            if canary.ended() > 0 {
                *self.recent.canaries.entry(boot.0).or_default() += canary;
            }
        }
        self.recent.canaries.retain(|node, _| !has_failed(node));
        self.rise.take_if(|rise| rise.is_harmful && rise.period.canaries.keys().any(&has_failed));
        // The first reports bring the baseline's record.
        let limit = if is_first || !was_known { self.normal_share() + allowed } else { limit };
        self.rise.take_if(|rise| !was_known && rise.share <= limit);
        self.judge(limit, allowed, bake, now);
    }

    /// Returns the highest share that the baseline may normally have. An earlier outage inflates only its history.
    fn normal_share(&self) -> f64 {
        let known = [self.history, self.concurrent].into_iter().filter_map(upper_share);
        known.reduce(f64::min).unwrap_or(0.0)
    }

    fn judge(&mut self, limit: f64, allowed: f64, bake: Duration, now: Time) {
        let (canary, limit) =
            (self.recent.canary(), self.rise.as_ref().map_or(limit, |rise| rise.limit));
        if !exceeds(canary, limit) {
            let is_over =
                |rise: &mut Rise| !rise.is_harmful && has_recovered(canary, limit, rise.share);
            self.rise.take_if(is_over);
            // Healthy traffic must not dilute later failures.
            if self.rise.is_none() && canary.failed_share() <= limit {
                self.recent = Period::default();
            }
            return;
        }
        let (recent, share) = (std::mem::take(&mut self.recent), canary.failed_share());
        let is_new = self.rise.is_none();
        let new =
            || Rise { limit, share, since: now, period: Period::default(), is_harmful: false };
        let rise = self.rise.get_or_insert_with(new);
        rise.share = share;
        if rise.is_harmful {
            return;
        }
        if recent.baseline.failed_share() >= share / 2.0 {
            (rise.since, rise.period) = (now, Period::default());
            return;
        }
        // The baseline's requests in the first period may be older than the rise.
        if !is_new {
            rise.period.baseline += recent.baseline;
        }
        for (node, requests) in recent.canaries {
            *rise.period.canaries.entry(node).or_default() += requests;
        }
        let baseline = upper_share(rise.period.baseline);
        rise.is_harmful = now.since(rise.since) >= bake / 2
            && recent.baseline.ended() > 0
            && baseline.is_some_and(|baseline| exceeds(rise.period.canary(), baseline + allowed));
    }

    /// Returns the reason why the step is held.
    #[must_use]
    pub fn hold(&self) -> Option<&'static str> {
        self.rise
            .as_ref()
            .map(|_| "requests fail more often than is normal; waiting for that to end")
    }

    /// Returns the canaries that a harmful rise fails, each with the reason.
    pub fn failures(&self, now: Time) -> impl Iterator<Item = (NodeId, String)> {
        self.rise.iter().filter(|rise| rise.is_harmful).flat_map(move |Rise { period, since, limit, .. }| {
            let least = period.baseline.failed_share().midpoint(period.canary().failed_share());
            // A quiet canary's stray failure is no evidence beside a canary that clearly fails.
            let is_clear = move |own: &Requests| own.failed_share() >= least && exceeds(*own, *limit);
            let has_clear = period.canaries.values().any(is_clear);
            let worst = period.canaries.iter().filter(move |(_, own)| {
                if has_clear { is_clear(own) } else { own.failed_share() >= least }
            });
            worst.map(move |(node, own)| {
                let (own, baseline, time) = (describe(*own), describe(period.baseline), show(now.since(*since)));
                (*node, format!("{own} requests failed in {time}, against {baseline} on the baseline (gate.requests)"))
            })
        })
    }

    /// Describes the requests during the rollout, if there are any.
    #[must_use]
    pub fn summary(&self) -> Option<String> {
        let (canary, baseline) = (describe(self.total), describe(self.concurrent));
        let begun = self.total.begun;
        (begun > 0 || self.concurrent.ended() > 0).then(|| {
            format!("requests on the canaries: {begun} begun, {canary} failed; on the baseline: {baseline} failed")
        })
    }
}

fn describe(requests: Requests) -> String {
    format!("{} of {}", requests.failed, requests.ended())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Plays one character a second on two canaries and a host on the baseline, which get 20 requests each: `.` none
    /// fails, `3` a third, `X` all, and a space is no traffic. Returns `h` for each held second, and `F` if it fails.
    fn play(canaries: [&str; 2], baseline: &str) -> (String, Vec<u8>) {
        let (mut gate, mut counts) = (RequestGate::default(), [RequestCounts::default(); 3]);
        counts[2].baseline = Requests { begun: 1_000, finished: 1_000, failed: 0 };
        let (mut states, mut failed) = (String::new(), Vec::new());
        for second in 0..canaries[0].len() {
            let of = |line: &str| {
                let (begun, failed) = match line.as_bytes().get(second) {
                    Some(b'.') => (20, 0),
                    Some(b'3') => (20, 7),
                    Some(b'X') => (20, 20),
                    _ => (0, 0),
                };
                Requests { begun, finished: begun - failed, failed }
            };
            counts[0].canary += of(canaries[0]);
            counts[1].canary += of(canaries[1]);
            counts[2].baseline += of(baseline);
            let reports = (0..).zip(counts).map(|(node, counts)| ((NodeId([node; 16]), 1), counts));
            let now = Time::from_millis(second as u64 * 1_000);
            gate.observe(
                reports,
                |node| failed.contains(&node.0[0]),
                (0.01, Duration::from_secs(8)),
                now,
            );
            let new = Vec::from_iter(gate.failures(now).map(|(node, _)| node.0[0]));
            states.push(if new.is_empty() { gate.hold().map_or('.', |_| 'h') } else { 'F' });
            failed.extend(new);
        }
        (states, failed)
    }

    /// Reports each node's (canary, baseline) counts, each as (finished, failed).
    fn report(gate: &mut RequestGate, second: u64, nodes: &[[(u64, u64); 2]]) {
        let counts = nodes.iter().map(|counts| {
            let [canary, baseline] = counts.map(|(finished, failed)| Requests {
                begun: finished + failed,
                finished,
                failed,
            });
            RequestCounts { canary, baseline }
        });
        let reports = (0..).zip(counts).map(|(node, counts)| ((NodeId([node; 16]), 1), counts));
        gate.observe(
            reports,
            |_| false,
            (0.01, Duration::from_secs(8)),
            Time::from_millis(second * 1_000),
        );
    }

    #[test]
    fn a_share_that_turns_out_to_be_the_baselines_ends_the_hold() {
        let mut gate = RequestGate::default();
        report(&mut gate, 0, &[[(950, 50), (0, 0)]]);
        assert!(gate.hold().is_some());
        report(&mut gate, 1, &[[(950, 50), (0, 0)], [(0, 0), (950, 50)]]);
        assert_eq!(gate.hold(), None);
    }

    #[test]
    fn a_report_that_was_missing_once_is_not_counted_again() {
        let mut gate = RequestGate::default();
        for (second, nodes) in (0..).zip([&[[(9, 1), (0, 0)]][..], &[], &[[(9, 1), (0, 0)]]]) {
            report(&mut gate, second, nodes);
        }
        assert_eq!(gate.total.begun, 10);
    }

    #[test]
    fn a_stray_failure_does_not_fail_a_canary_beside_a_broken_one() {
        let mut gate = RequestGate::default();
        for second in 0..=4 {
            let sum = second + 1;
            let [broken, busy, baseline] =
                [[(0, 50 * sum), (0, 0)], [(1_000 * sum, 0), (0, 0)], [(0, 0), (1_000 * sum, 0)]];
            report(&mut gate, second, &[broken, busy, [(9, 1), (0, 0)], baseline]);
        }
        let failed = gate.failures(Time::from_millis(4_000)).map(|(node, _)| node.0[0]);
        assert_eq!(Vec::from_iter(failed), [0]);
    }

    #[test]
    fn a_rise_holds_and_is_harmful_only_if_it_lasts_without_the_baseline() {
        let healthy = "..........";
        for (canaries, baseline, states, failed) in [
            ([healthy; 2], healthy, healthy, &[][..]),
            (["..XXXXXXXX"; 2], healthy, "..hhhhF...", &[0, 1]),
            (["3333333333"; 2], healthy, "hhhhF.....", &[0, 1]),
            // One broken host leaves the others to `--max-failing`.
            (["..XXXXXXXX", healthy], healthy, "..hhhhF...", &[0]),
            (["..XXX.....", healthy], healthy, "..hhh.....", &[]),
            // An outage, from which the canaries recover last.
            ([".XXXXXXXX."; 2], ".XXXXXX...", ".hhhhhhhh.", &[]),
            // The last step.
            (["..XXXXXXX."; 2], "..", "..hhhhhhh.", &[]),
            (["..XXXXXXX."; 2], ".....", "..hhhhhhh.", &[]),
            // Silence shows nothing.
            (["X        ."; 2], healthy, "hhhhhhhhh.", &[]),
        ] {
            assert_eq!(
                play(canaries, baseline),
                (states.to_owned(), failed.to_vec()),
                "{canaries:?}"
            );
        }
    }
}
