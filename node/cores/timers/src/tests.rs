//! Tests of timer scheduling: specific cases, then randomized failovers.

use std::collections::{BTreeMap, BTreeSet};

use cairn_bundle::ir::{Days, Except, Schedule};
use proptest::prelude::*;

use super::events::{Presence, handled_up_to};
use super::*;

const CHANNEL: &str = "hunt/prod";
const START: i64 = 1_700_000_000_000;

fn timer(name: &str, period_ms: u64, missed: Missed) -> Timer {
    jittered(name, period_ms, missed, 0, Except::default())
}

fn jittered(name: &str, period_ms: u64, missed: Missed, jitter_ms: u64, except: Except) -> Timer {
    let schedule = Schedule::Every { period_ms };
    let def =
        TimerDef { name: name.to_owned(), schedule, duration_ms: 0, missed, jitter_ms, except };
    Timer::new("hunt", &def).unwrap()
}

fn version(generation: u64, since_ms: i64, timers: &[Timer]) -> LiveVersion {
    let digest = Digest::of(&generation.to_le_bytes());
    LiveVersion { generation, digest, since_ms, timers: timers.into() }
}

fn view(versions: &[LiveVersion]) -> View {
    let (channel, versions) = (CHANNEL.to_owned(), versions.to_vec());
    View { channel, versions, held_from_ms: None, handled_ms: None }
}

/// A leader's scheduler with a manual clock.
struct Leader {
    timers: Timers,
    skipped: Vec<Skipped>,
    wake: Option<i64>,
}

impl Leader {
    /// Creates a leader that is elected at `now_ms`.
    fn new(limits: Limits, now_ms: i64) -> Leader {
        Leader { timers: Timers::new(limits, now_ms), skipped: Vec::new(), wake: None }
    }

    fn with(view: View, now_ms: i64) -> Leader {
        let mut leader = Leader::new(Limits::default(), now_ms);
        assert!(leader.timers.update(view));
        leader
    }

    fn take(&mut self) -> Option<Instant> {
        let next = self.timers.next().cloned();
        self.timers.complete_next();
        next
    }

    /// Fires every instant that is due at `now_ms`.
    fn fire(&mut self, now_ms: i64) -> Vec<Instant> {
        let mut fired = Vec::new();
        loop {
            self.wake = self.timers.tick(now_ms, &mut self.skipped);
            #[cfg(debug_assertions)]
            self.timers.check_invariants();
            if self.timers.next().is_none() {
                return fired;
            }
            fired.extend(std::iter::from_fn(|| self.take()));
        }
    }

    /// Like `fire`, but returns each instant's offset from `START` and its timer.
    fn drain(&mut self, now_ms: i64) -> Vec<(i64, String)> {
        let fired = self.fire(now_ms).into_iter();
        fired.map(|instant| (instant.at_ms - START, instant.timer)).collect()
    }
}

fn seconds(fired: &[(i64, String)]) -> Vec<i64> {
    fired.iter().map(|(at_ms, _)| at_ms / 1_000).collect()
}

#[test]
fn leader_fires_each_instant_once_in_order() {
    let timers = [timer("one", 1_000, Missed::Skip), timer("two", 2_000, Missed::Fire)];
    let mut leader = Leader::with(view(&[version(1, START, &timers)]), START);
    assert_eq!(leader.drain(START), [(0, "one".to_owned()), (0, "two".to_owned())]);
    let mut all = Vec::new();
    for now in (START..=START + 4_000).step_by(250) {
        all.extend(leader.drain(now));
    }
    let expected: Vec<_> = [(1, "one"), (2, "one"), (2, "two"), (3, "one"), (4, "one"), (4, "two")]
        .map(|(second, name)| (second * 1_000, name.to_owned()))
        .into();
    assert_eq!(all, expected);
    assert_eq!(leader.wake, Some(START + 5_000));
}

#[test]
fn instants_without_leader_fire_late_or_are_reported_as_skipped() {
    let timers = [timer("late", 1_000, Missed::Fire), timer("skip", 1_000, Missed::Skip)];
    let now = START + 10_500;
    let mut leader = Leader::with(view(&[version(1, START, &timers)]), now);
    leader.timers.mark_handled(CHANNEL, "late", START + 2_000);
    leader.timers.mark_handled(CHANNEL, "skip", START + 2_000);
    let (late, skip): (Vec<_>, _) =
        leader.drain(now).into_iter().partition(|(_, timer)| timer == "late");
    assert_eq!(seconds(&late), [3, 4, 5, 6, 7, 8, 9, 10]);
    assert_eq!(seconds(&skip), [6, 7, 8, 9, 10], "at most 5 s late");
    let expected = Skipped {
        channel: CHANNEL.to_owned(),
        timer: "skip".to_owned(),
        first_ms: START + 3_000,
        last_ms: START + 5_000,
        count: 3,
        has_more: false,
        reason: SkipReason::Declared,
    };
    assert_eq!(leader.skipped, [expected]);
    // From here on both fire.
    assert_eq!(seconds(&leader.drain(START + 11_000)), [11, 11]);
}

const MINUTE: i64 = 60_000;
/// A whole hour.
const NOON: i64 = START / (60 * MINUTE) * (60 * MINUTE);

/// Returns the minutes after `NOON` of the instants that a new leader fires at once, and the number that it skips.
fn catch_up(view: View, now_ms: i64) -> (Vec<i64>, usize) {
    let mut leader = Leader::with(view, now_ms);
    let fired = leader.fire(now_ms).into_iter().map(|instant| (instant.at_ms - NOON) / MINUTE);
    (fired.collect(), leader.skipped.iter().map(|skipped| skipped.count).sum())
}

#[test]
fn by_default_the_latest_missed_instant_fires_while_it_is_recent_and_active() {
    let after = |period_ms: i64, duration_ms: i64, until_ms: Option<i64>, late_ms: i64| {
        let def = TimerDef {
            name: "raid".to_owned(),
            schedule: Schedule::Every { period_ms: period_ms as u64 },
            duration_ms: duration_ms as u64,
            missed: Missed::default(),
            jitter_ms: 0,
            except: Except { until_ms, ..Except::default() },
        };
        let timers = [Timer::new("hunt", &def).unwrap()];
        catch_up(view(&[version(1, NOON - 1, &timers)]), NOON + late_ms)
    };
    let (hour, fired, skipped) = (60 * MINUTE, (vec![0], 0), (vec![], 1));
    assert_eq!(after(hour, 0, None, 12_000), fired);
    assert_eq!(after(hour, 0, None, 15 * MINUTE - 1), fired);
    assert_eq!(after(hour, 0, None, 15 * MINUTE), skipped);
    assert_eq!(after(hour, hour, None, 15 * MINUTE), skipped);
    assert_eq!(after(hour, MINUTE, None, MINUTE - 1), fired);
    assert_eq!(after(hour, MINUTE, None, MINUTE), skipped);
    assert_eq!(after(hour, hour, Some(NOON + MINUTE), MINUTE), skipped);
    assert_eq!(after(MINUTE, 0, None, 100 * MINUTE + 30_000), (vec![100], 100), "no burst");
}

#[test]
fn an_instant_from_before_a_restore_may_be_a_repeat() {
    let timers = [timer("raid", 3_600_000, Missed::Latest)];
    for (restored_ms, expected) in [(NOON + 1, (0, 1)), (NOON - 1, (1, 0))] {
        let limits = Limits { restored_ms: Some(restored_ms), ..Limits::default() };
        let mut leader = Leader::new(limits, NOON + MINUTE);
        assert!(leader.timers.update(view(&[version(1, NOON - MINUTE, &timers)])));
        assert_eq!((leader.fire(NOON + MINUTE).len(), leader.skipped.len()), expected);
    }
}

#[test]
fn an_instant_from_before_the_release_is_not_missed() {
    let timers = [timer("raid", 3_600_000, Missed::Latest)];
    let (released, now) = (version(2, NOON + 1, &timers), NOON + MINUTE);
    let fired = |versions: &[LiveVersion], handled_ms| {
        catch_up(View { handled_ms, ..view(versions) }, now).0
    };
    for handled_ms in [None, Some(NOON - MINUTE)] {
        assert_eq!(fired(std::slice::from_ref(&released), handled_ms), [0; 0]);
        assert_eq!(fired(&[released.clone(), version(1, NOON - MINUTE, &[])], handled_ms), [0; 0]);
        assert_eq!(fired(&[released.clone(), version(1, NOON - MINUTE, &timers)], handled_ms), [0]);
    }
}

#[test]
fn missed_instants_that_wait_for_a_version_do_not_fire_one_by_one() {
    let (timers, now) = ([timer("one", 1_000, Missed::Latest)], START + 30_500);
    let held = View { held_from_ms: Some(START + 1), ..view(&[version(1, START, &timers)]) };
    let mut leader = Leader::with(held, now);
    let fired = Vec::from_iter((0..8).flat_map(|second| leader.drain(now + second * 1_000)));
    assert_eq!(seconds(&fired), [25, 26, 27]);
}

#[test]
fn a_short_change_of_leader_skips_nothing_and_repeats_nothing() {
    let (timers, now) = ([timer("skip", 1_000, Missed::Skip)], START + 6_900);
    let mut leader = Leader::with(view(&[version(1, START, &timers)]), now);
    leader.timers.mark_handled(CHANNEL, "skip", START + 3_000);
    assert_eq!(seconds(&leader.drain(now)), [4, 5, 6]);
    assert_eq!(leader.skipped, []);
}

/// Across a failover, every instant outside the exceptions occurs once, with the same jitter on every node.
/// `missed` decides about the instants without a leader.
#[test]
fn jitter_and_exceptions_survive_failover() {
    const HOUR: i64 = 3_600_000;
    let hour = |at_ms: i64| at_ms.div_euclid(HOUR);
    let midnight = (START / 86_400_000 + 1) * 86_400_000;
    let day = u32::try_from(midnight / 86_400_000).unwrap();
    let days = vec![Days { first: day, last: day }];
    let except = Except { zone: "UTC".to_owned(), days, ..Except::default() };
    // This test ticks only when an instant is due.
    let limits = Limits { pause_ms_max: 48 * HOUR, ..Limits::default() };
    for missed in [Missed::Fire, Missed::Skip] {
        let timers = [jittered("hourly", 3_600_000, missed, 1_800_000, except.clone())];
        let begin = midnight - 6 * HOUR;
        let view = view(&[version(1, begin, &timers)]);
        let mut first = Leader::new(limits, begin);
        first.timers.update(view.clone());
        let mut fired: Vec<i64> = first.fire(begin).iter().map(|instant| instant.at_ms).collect();
        while let Some(wake) = first.wake.filter(|wake| *wake < begin + 3 * HOUR) {
            fired.extend(first.fire(wake).iter().map(|instant| instant.at_ms));
            assert_eq!(fired.last(), Some(&wake), "spurious wakeup");
        }
        let before = fired.len();
        assert_eq!(before, 3);
        // After two hours without a leader, a successor finds the keys of the fired instants.
        let late = begin + 5 * HOUR + 1_800_000;
        let mut second = Leader::new(limits, late);
        // Its long pauses must not count as a short change of leader.
        second.timers.led_since_ms = late;
        second.timers.update(view);
        fired.iter().for_each(|at_ms| second.timers.mark_handled(CHANNEL, "hourly", *at_ms));
        let missing = second.timers.unhandled(CHANNEL).concat().len();
        fired.extend(second.fire(late).iter().map(|instant| instant.at_ms));
        let skipped: usize = second.skipped.iter().map(|skipped| skipped.count).sum();
        let expected = if missed == Missed::Fire { (missing, 0) } else { (0, missing) };
        assert_eq!((fired.len() - before, skipped), expected);
        // Nothing fires on the excepted day, and firing resumes after it.
        while let Some(wake) = second.wake.filter(|wake| *wake < midnight + 26 * HOUR) {
            fired.extend(second.fire(wake).iter().map(|instant| instant.at_ms));
        }
        let hours: Vec<i64> = fired.iter().map(|at_ms| hour(*at_ms) - hour(midnight)).collect();
        let all = [-6, -5, -4, -3, -2, -1, 24, 25];
        let left_out = if missed == Missed::Skip { skipped } else { 0 };
        let expected: Vec<i64> =
            all.into_iter().filter(|h| !(-3..-3 + left_out as i64).contains(h)).collect();
        assert_eq!(hours, expected);
        assert!(fired.iter().any(|at_ms| at_ms % HOUR != 0), "no jitter was applied");
        assert!(fired.iter().all(|at_ms| at_ms % HOUR < 1_800_000));
    }
}

/// Instants older than the key retention are reported as skipped: a leader may have fired them without a
/// checkpoint.
#[test]
fn leader_resumes_from_checkpoint_within_key_retention() {
    const DAY: i64 = 86_400_000;
    let timers = [timer("daily", 86_400_000, Missed::Fire)];
    let now = START + 40 * DAY;
    let at = |handled_ms: Option<i64>| -> (Vec<i64>, usize) {
        let view = View { handled_ms, ..view(&[version(1, START + 1, &timers)]) };
        let mut leader = Leader::with(view, now);
        let fired = leader.fire(now).iter().map(|instant| (now - instant.at_ms) / DAY).collect();
        assert!(leader.skipped.iter().all(|skipped| skipped.reason == SkipReason::TooOld));
        (fired, leader.skipped.iter().map(|skipped| skipped.count).sum())
    };
    assert_eq!(at(Some(now)), (vec![], 0));
    assert_eq!(at(Some(now - 2 * DAY)), (vec![1, 0], 0));
    assert_eq!(at(Some(now - 10 * DAY)), (vec![2, 1, 0], 7));
    // Checkpoints from a slightly fast clock, and from one that was a year ahead.
    assert_eq!(at(Some(now + 1_000)), (vec![], 0));
    assert_eq!(at(Some(now + 365 * DAY)), (vec![2, 1, 0], 0));
    assert_eq!(at(None), (vec![2, 1, 0], 0));
}

#[test]
fn checkpoint_is_withheld_while_instants_are_queued() {
    let timers = [timer("one", 1_000, Missed::Fire), timer("rare", 86_400_000, Missed::Fire)];
    let mut leader = Leader::with(view(&[version(1, START + 1, &timers)]), START);
    leader
        .timers
        .update(View { channel: "hunt/none".to_owned(), ..view(&[version(1, START, &[])]) });
    leader.fire(START + 2_500);
    assert_eq!(leader.timers.checkpoints().collect::<Vec<_>>(), [(CHANNEL, START + 2_500)]);
    leader.timers.tick(START + 4_500, &mut Vec::new());
    for _ in 0..2 {
        assert_eq!(leader.timers.checkpoints().count(), 0, "an instant is queued");
        leader.take();
    }
    assert_eq!(leader.timers.checkpoints().collect::<Vec<_>>(), [(CHANNEL, START + 4_500)]);
}

#[test]
fn clock_jump_fires_bounded_number_and_reports_rest() {
    let limits = Limits { late_per_timer_max: 10, late_per_channel_max: 15, ..Limits::default() };
    let mut leader = Leader::new(limits, START);
    let timers = [timer("a", 1_000, Missed::Fire), timer("b", 1_000, Missed::Fire)];
    leader.timers.update(view(&[version(1, START + 1, &timers)]));
    leader.fire(START);
    let year = START + 365 * 86_400_000;
    let fired = leader.drain(year);
    assert_eq!(fired.len(), 15);
    let newest: Vec<i64> = fired.iter().rev().take(2).map(|(at_ms, _)| *at_ms).collect();
    assert_eq!(newest, [year - START, year - START]);
    assert!(leader.skipped.iter().all(|skipped| skipped.reason == SkipReason::TooMany));
    for timer in ["a", "b"] {
        let of_timer = leader.skipped.iter().filter(|skipped| skipped.timer == timer);
        assert!(of_timer.clone().any(|skipped| skipped.has_more), "more than were counted");
        assert!(of_timer.map(|skipped| skipped.count).sum::<usize>() > SKIPS_COUNTED_MAX);
    }
}

/// Models a suspended machine.
#[test]
fn forward_clock_jump_counts_as_time_without_leader() {
    let timers = [timer("late", 60_000, Missed::Fire), timer("skip", 60_000, Missed::Skip)];
    let mut leader = Leader::with(view(&[version(1, START + 1, &timers)]), START);
    leader.fire(START);
    let awake = START + 10 * 60_000;
    let fired = leader.drain(awake);
    assert!(fired.len() == 10 && fired.iter().all(|(_, timer)| timer == "late"), "{fired:?}");
    assert_eq!(leader.skipped.iter().map(|skipped| skipped.count).sum::<usize>(), 10);
    assert_eq!((1..=60).map(|second| leader.drain(awake + second * 1_000).len()).sum::<usize>(), 2);
}

#[test]
fn instant_uses_version_live_at_its_time() {
    let timers = [timer("one", 1_000, Missed::Fire)];
    let (first, second) = (version(1, START + 1, &timers), version(2, START + 2_500, &timers));
    // The second version is still being fetched, so instants after its start wait for it.
    let now = START + 4_000;
    let held = |versions: &[LiveVersion], from| View { held_from_ms: Some(from), ..view(versions) };
    let mut leader = Leader::with(held(std::slice::from_ref(&first), second.since_ms), now);
    let digests = |fired: Vec<Instant>| -> Vec<(i64, Digest)> {
        fired.into_iter().map(|instant| (instant.at_ms - START, instant.digest)).collect()
    };
    assert_eq!(digests(leader.fire(now)), [(1_000, first.digest), (2_000, first.digest)]);
    let both = [second.clone(), first.clone()];
    leader.timers.update(view(&both));
    assert_eq!(digests(leader.fire(now)), [(3_000, second.digest), (4_000, second.digest)]);
    // A version that never arrives delays instants for a bounded time.
    leader.timers.update(held(&both, START + 4_500));
    assert_eq!(leader.fire(START + 5_000), []);
    assert_eq!(digests(leader.fire(START + 15_000)), [(5_000, second.digest)]);
    // An older generation that arrives late is ignored.
    leader.timers.update(view(&[first]));
    let fired = digests(leader.fire(START + 16_000));
    assert!(fired.len() == 11 && fired.iter().all(|(_, digest)| *digest == second.digest));
    // The next leader assigns the same versions.
    let mut next = Leader::with(view(&both), now);
    let fired = digests(next.fire(now));
    assert_eq!(fired[1..3], [(2_000, both[1].digest), (3_000, second.digest)]);
}

#[test]
fn a_timer_begins_with_its_version_and_a_skewed_directive_does_not_stop_it() {
    let old = [timer("old", 1_000, Missed::Fire)];
    let mut leader = Leader::with(view(&[version(1, START + 1, &old)]), START);
    let now = START + 3_000;
    let both = [timer("old", 1_000, Missed::Fire), timer("new", 1_000, Missed::Fire)];
    leader.fire(START);
    leader.timers.tick(now, &mut Vec::new());
    // The clock of the directive's writer is a day ahead.
    leader.timers.update(view(&[version(2, now + 86_400_000, &both)]));
    let fired = leader.drain(now);
    let of = |name: &str| fired.iter().filter(|(_, timer)| timer == name).count();
    assert_eq!((of("old"), of("new")), (3, 1));
    // A removed timer's cursor is dropped once no tracked version has the timer.
    for generation in 3..=2 + VERSIONS_MAX as u64 {
        leader.timers.update(view(&[version(generation, now, &both[1..])]));
    }
    assert_eq!(leader.timers.channels[CHANNEL].cursors.keys().collect::<Vec<_>>(), ["new"]);
}

/// An event in the simulated fleet.
#[derive(Debug, Clone)]
enum Step {
    Advance(i64),
    /// The leader publishes this many queued instants.
    Publish(usize),
    /// The leader is partitioned, and its successor has missed this many of the latest events.
    Elect {
        missed: usize,
    },
    /// The leader writes a checkpoint, which reaches every node.
    Checkpoint,
    LoseLeader,
    /// A new version, live everywhere at once.
    Release,
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let step = prop_oneof![
        4 => (0i64..4_000).prop_map(Step::Advance),
        4 => (0usize..6).prop_map(Step::Publish),
        2 => (0usize..4).prop_map(|missed| Step::Elect { missed }),
        1 => Just(Step::Checkpoint),
        1 => Just(Step::LoseLeader),
        1 => Just(Step::Release),
    ];
    prop::collection::vec(step, 1..60)
}

struct Fleet {
    leader: Option<Leader>,
    skipped: Vec<Skipped>,
    now: i64,
    /// Newest first.
    versions: Vec<LiveVersion>,
    /// The latest checkpoint of any leader.
    checkpoint: Option<i64>,
    /// Every event published, in order: (timer, instant) and the payload.
    events: Vec<((String, i64), Digest)>,
}

impl Fleet {
    fn new() -> Fleet {
        let (leader, skipped, checkpoint) = (None, Vec::new(), None);
        let (versions, events) = (Vec::new(), Vec::new());
        let mut fleet = Fleet { leader, skipped, now: START, versions, checkpoint, events };
        fleet.release();
        fleet
    }

    fn release(&mut self) {
        let timers = [
            timer("fire", 1_000, Missed::Fire),
            timer("skip", 1_500, Missed::Skip),
            timer("latest", 7_000, Missed::Latest),
        ];
        let generation = self.versions.len() as u64 + 1;
        self.versions.insert(0, version(generation, self.now + 1, &timers));
        self.tick();
    }

    fn tick(&mut self) {
        if let Some(leader) = &mut self.leader {
            leader.timers.update(view(&self.versions));
            leader.timers.tick(self.now, &mut self.skipped);
        }
    }

    fn publish(&mut self, count: usize) {
        let Some(leader) = &mut self.leader else { return };
        for _ in 0..count {
            let Some(instant) = leader.take() else { break };
            self.events.push(((instant.timer, instant.at_ms), instant.digest));
            leader.timers.tick(self.now, &mut self.skipped);
        }
    }

    fn elect(&mut self, missed: usize) {
        let received = self.events.len().saturating_sub(missed);
        let keys: BTreeSet<_> =
            self.events[..received].iter().map(|(key, _)| key.clone()).collect();
        let limits =
            Limits { late_per_timer_max: 500, late_per_channel_max: 1_000, ..Limits::default() };
        let mut leader = Leader::new(limits, self.now);
        leader.timers.update(View { handled_ms: self.checkpoint, ..view(&self.versions) });
        for instants in leader.timers.unhandled(CHANNEL) {
            let timer = instants[0].timer.clone();
            let known = instants.iter().map(|instant| {
                let here = keys.contains(&(instant.timer.clone(), instant.at_ms));
                (instant.at_ms, if here { Presence::All } else { Presence::NotAll })
            });
            if let Some(at_ms) = handled_up_to(known) {
                leader.timers.mark_handled(CHANNEL, &timer, at_ms);
            }
        }
        self.leader = Some(leader);
        self.tick();
    }

    fn step(&mut self, step: &Step) {
        match step {
            Step::Advance(ms) => {
                self.now += ms;
                self.tick();
            }
            Step::Publish(count) => self.publish(*count),
            Step::Elect { missed } => self.elect(*missed),
            Step::Checkpoint => {
                let current = self.leader.as_ref();
                let handled = current.and_then(|leader| leader.timers.checkpoints().next());
                self.checkpoint = handled.map(|(_, until_ms)| until_ms).or(self.checkpoint);
            }
            Step::LoseLeader => self.leader = None,
            Step::Release => self.release(),
        }
    }

    /// Returns the version that is live at an instant.
    fn expected(&self, at_ms: i64) -> Digest {
        let live = self.versions.iter().find(|version| version.since_ms <= at_ms);
        live.or(self.versions.last()).expect("a version").digest
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 512, failure_persistence: None, ..ProptestConfig::default() })]

    /// Under any failover and event loss, no key has two payloads, no instant of a `fire` timer is skipped,
    /// no instant of another timer is skipped silently, and a `latest` timer skips only for a later instant.
    #[test]
    fn failover_neither_loses_instants_nor_changes_payloads(steps in steps()) {
        let mut fleet = Fleet::new();
        for step in &steps {
            // Stay within the number of versions that the scheduler tracks.
            if matches!(step, Step::Release) && fleet.versions.len() >= VERSIONS_MAX {
                continue;
            }
            fleet.step(step);
        }
        fleet.elect(0);
        fleet.publish(usize::MAX);

        let mut payloads: BTreeMap<(String, i64), Digest> = BTreeMap::new();
        for (key, payload) in &fleet.events {
            prop_assert_eq!(*payload, fleet.expected(key.1), "{:?}", key);
            let first = payloads.entry(key.clone()).or_insert(*payload);
            prop_assert_eq!(first, payload, "{:?}", key);
        }
        let instants = |period: i64| (START / period + 1..=fleet.now / period).map(move |n| n * period);
        for at_ms in instants(1_000) {
            let fired = payloads.contains_key(&("fire".to_owned(), at_ms));
            prop_assert!(fired, "{} of {} skipped", at_ms - START, fleet.now - START);
        }
        let skipped = &fleet.skipped;
        let is_reported = |timer: &str, at_ms: i64| {
            skipped.iter().any(|one| one.timer == timer && (one.first_ms..=one.last_ms).contains(&at_ms))
        };
        for at_ms in instants(1_500) {
            let fired = payloads.contains_key(&("skip".to_owned(), at_ms));
            prop_assert!(fired || is_reported("skip", at_ms), "{} skipped silently", at_ms - START);
        }
        for at_ms in instants(7_000) {
            let is_superseded = at_ms + 7_000 <= fleet.now && is_reported("latest", at_ms);
            let fired = payloads.contains_key(&("latest".to_owned(), at_ms));
            prop_assert!(fired || is_superseded, "{} lost", at_ms - START);
        }
        prop_assert!(skipped.iter().all(|one| one.timer != "fire" && one.reason == SkipReason::Declared));
    }
}

#[test]
#[cfg(debug_assertions)]
#[should_panic(expected = "counts as handled before it fired")]
fn the_self_check_catches_a_cursor_that_passes_a_queued_instant() {
    let versions = [version(1, START, &[timer("one", 1_000, Missed::Fire)])];
    let mut timers = Leader::with(view(&versions), START).timers;
    timers.tick(START + 2_000, &mut Vec::new());
    timers.mark_handled(CHANNEL, "one", START + 2_000);
    timers.check_invariants();
}
