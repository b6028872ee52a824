//! Crash loops that no node sees, because each ending takes the pod and its sidecar with it.
//!
//! **Asks:** do successive generations of pods end early, without an orderly exit?
//!
//! **Reads:** each sidecar's [`LastRun`], and the game time of the sidecars that are live.
//!
//! **Raises** `crash_loop` at the third generation, if the runs end during their start or the usual runs do not explain
//! them. The finding ends once a newer pod stays up, or the endings stop. It neither holds nor fails a step.

use std::collections::BTreeSet;
use std::time::Duration;

use cairn_gossip::{NodeId, Time};

use crate::timing::{POD_GAP_MAX, POD_QUIET_MIN, POD_REPORT_SKEW, START_MS};
use crate::{LastRun, SHORT_MAX, Tally};

/// The successive generations of pods that make a loop. One deploy or scale-in ends only one. Two deploys in quick
/// succession end two.
const GENERATIONS_MIN: u32 = 3;

/// The endings of one channel's pods.
#[derive(Debug, Default)]
pub struct Pods {
    /// The runs that were not early.
    record: Tally,
    streak: Option<Streak>,
}

/// Early endings, since the first of which no new pod is known to have stayed up.
#[derive(Debug)]
struct Streak {
    /// The server and the pod of the last ending.
    server: String,
    runs: Tally,
    generations: u32,
    first_at: Time,
    last_at: Time,
    /// The first ending of the latest generation, and the time since that of the one before.
    generation_at: Time,
    period: Duration,
    /// The nodes that ran before it. They may survive a version that new pods cannot start on.
    older: Option<BTreeSet<NodeId>>,
}

impl Pods {
    /// Records a pod that has just stopped.
    pub fn record(&mut self, pod: &str, last: &LastRun, now: Time) {
        let length = Duration::from_millis(last.run_ms);
        let started_after = |at: Time| now.since(at) > length.saturating_add(POD_REPORT_SKEW);
        let run =
            Tally { game_ms: last.run_ms, exits: last.ended.is_some().into(), ..Tally::default() };
        if length >= Duration::from_millis(self.record.early_ms(1)).min(SHORT_MAX) {
            self.record = self.record + run;
            self.streak.take_if(|streak| started_after(streak.first_at));
            return;
        }
        let Some(server) = &last.ended else { return };
        let streak = self.streak.get_or_insert_with(|| Streak {
            server: String::new(),
            runs: Tally::default(),
            generations: 1,
            first_at: now,
            last_at: now,
            generation_at: now,
            period: Duration::ZERO,
            older: None,
        });
        if started_after(streak.generation_at) {
            streak.generations = streak.generations.saturating_add(1);
            streak.period = now.since(std::mem::replace(&mut streak.generation_at, now));
        }
        streak.server = format!("{server} of {pod}");
        streak.runs = streak.runs + run;
        streak.last_at = now;
    }

    /// Ends the streak once a newer pod has stayed up: an autoscaler may remove the youngest again and again.
    /// `live` has each sidecar of the channel, with the game time that it reports.
    pub fn observe(&mut self, mut live: impl Iterator<Item = (NodeId, Duration)>, now: Time) {
        self.streak.take_if(|streak| {
            let older =
                streak.older.get_or_insert_with(|| live.by_ref().map(|(node, _)| node).collect());
            now.since(streak.last_at) > POD_GAP_MAX
                || live.any(|(node, played)| played >= SHORT_MAX && !older.contains(&node))
        });
    }

    /// Returns the last server that ended in a crash loop.
    pub fn crash_loop(&self, now: Time) -> Option<&str> {
        let streak = self.streak.as_ref().filter(|one| one.generations >= GENERATIONS_MIN)?;
        let is_current =
            now.since(streak.last_at) < (streak.period * 3).clamp(POD_QUIET_MIN, SHORT_MAX);
        let fails_to_start = streak.runs.game_ms / streak.runs.exits < START_MS;
        let is_abnormal = fails_to_start || self.record.shows_loop(1, streak.runs, streak.runs, 1);
        (is_current && is_abnormal).then_some(&streak.server)
    }

    /// Panics if the internal state is inconsistent.
    #[cfg(debug_assertions)]
    pub fn check_invariants(&self) {
        let Some(streak) = &self.streak else { return };
        assert!((1..=streak.runs.exits).contains(&streak.generations.into()), "{streak:?}");
        assert!([streak.first_at, streak.generation_at, streak.last_at].is_sorted(), "{streak:?}");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Stops a pod at each (second, run in seconds), without an orderly exit. Returns the seconds with a loop.
    fn looping(endings: impl IntoIterator<Item = (u64, u64)>) -> Vec<u64> {
        looping_beside(endings, u64::MAX)
    }

    /// Adds a pod that starts at this second, and stays up.
    fn looping_beside(endings: impl IntoIterator<Item = (u64, u64)>, start: u64) -> Vec<u64> {
        let (endings, mut pods) = (Vec::from_iter(endings), Pods::default());
        let has_loop = |second: &u64| {
            let now = Time::from_millis(second * 1_000);
            for (_, run) in endings.iter().filter(|(at, _)| at == second) {
                let ended = Some("world".to_owned());
                pods.record(
                    "pod",
                    &LastRun { channel: "h/p".into(), run_ms: run * 1_000, ended },
                    now,
                );
            }
            let played = second.checked_sub(start).map(Duration::from_secs);
            pods.observe(played.map(|played| (NodeId([1; 16]), played)).into_iter(), now);
            pods.crash_loop(now).is_some()
        };
        (0..2_000).filter(has_loop).collect()
    }

    /// Returns `count` successive pods that run for `run` seconds, the first of which ends at `first`.
    fn series(first: u64, run: u64, count: u64) -> impl Iterator<Item = (u64, u64)> {
        (0..count).map(move |index| (first + index * (run + 2), run))
    }

    #[test]
    fn the_third_generation_that_fails_to_start_is_a_loop_until_pods_stay_up() {
        let after_matches = series(20, 20, 9).chain(series(300, 4, 10));
        assert_eq!(looping(after_matches), Vec::from_iter(312..374));
        assert_eq!(looping(series(0, 0, 3)), Vec::from_iter(4..24));
    }

    #[test]
    fn older_pods_that_finish_their_matches_do_not_end_the_loop_and_a_new_one_does() {
        assert_eq!(looping(series(300, 4, 3).chain([(313, 200)])), Vec::from_iter(312..332));
        assert_eq!(looping(series(300, 4, 3).chain([(325, 12)])), Vec::from_iter(312..325));
    }

    #[test]
    fn a_newer_pod_that_stays_up_shows_that_others_are_scaled_in() {
        let endings = [(100, 3), (140, 3), (180, 3)];
        assert_eq!(looping_beside(endings, 105), [0; 0]);
        assert_eq!(looping_beside(endings, 0), Vec::from_iter(180..240));
    }

    #[test]
    fn longer_runs_are_a_loop_only_by_comparison() {
        assert_eq!(looping(series(100, 30, 50)), [0; 0]);
        assert_eq!(looping([(60, 86_400)].into_iter().chain(series(100, 30, 3)))[0], 164);
    }

    #[test]
    fn deploys_and_occasional_scale_ins_are_no_loop() {
        let two_deploys = (0..40).map(|pod| (100 + pod / 20 * 9 + pod % 3, 6));
        assert_eq!(looping(two_deploys), [0; 0]);
        assert_eq!(looping((0..10).map(|index| (index * 150, 3))), [0; 0]);
        assert_eq!(looping(series(20, 20, 40).chain((1..20).map(|index| (index * 40, 3)))), [0; 0]);
    }

    #[test]
    fn orderly_exits_are_no_loop() {
        let (mut pods, last) =
            (Pods::default(), LastRun { channel: "h/p".into(), run_ms: 1_000, ended: None });
        (0..9).for_each(|index| pods.record("pod", &last, Time::from_millis(index * 3_000)));
        assert_eq!(pods.crash_loop(Time::from_millis(25_000)), None);
    }
}
