//! Tests of timer scheduling: specific cases, then randomized failovers.

use std::collections::{BTreeMap, BTreeSet};

use cairn_bundle::ir::{Days, Except, Schedule};
use proptest::prelude::*;

use super::events::{Known, handled_up_to};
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

fn epoch(generation: u64, since_ms: i64, timers: &[Timer]) -> Epoch {
    let digest = Digest::of(&generation.to_le_bytes());
    Epoch { generation, digest, since_ms, timers: timers.into() }
}

fn view(epochs: &[Epoch]) -> View {
    let (channel, epochs) = (CHANNEL.to_owned(), epochs.to_vec());
    View { channel, epochs, held_from_ms: None, handled_ms: None }
}

/// The timers of whoever leads, driven by hand.
struct Leader {
    timers: Timers,
    skipped: Vec<Skipped>,
    wake: Option<i64>,
}

impl Leader {
    /// It leads from `now_ms` on.
    fn new(limits: Limits, now_ms: i64) -> Leader {
        Leader { timers: Timers::new(limits, now_ms), skipped: Vec::new(), wake: None }
    }

    fn with(view: View, now_ms: i64) -> Leader {
        let mut leader = Leader::new(Limits::default(), now_ms);
        assert!(leader.timers.live(view));
        leader
    }

    /// Takes the next instant, as it is asked for.
    fn take(&mut self) -> Option<Instant> {
        let next = self.timers.next().cloned();
        self.timers.done();
        next
    }

    /// Looks at the clock and fires everything that is due.
    fn fire(&mut self, now_ms: i64) -> Vec<Instant> {
        let mut fired = Vec::new();
        loop {
            self.wake = self.timers.tick(now_ms, &mut self.skipped);
            if self.timers.next().is_none() {
                return fired;
            }
            fired.extend(std::iter::from_fn(|| self.take()));
        }
    }

    /// The same: when, relative to `START`, and of which timer.
    fn drain(&mut self, now_ms: i64) -> Vec<(i64, String)> {
        let fired = self.fire(now_ms).into_iter();
        fired.map(|instant| (instant.at_ms - START, instant.timer)).collect()
    }
}

fn seconds(fired: &[(i64, String)]) -> Vec<i64> {
    fired.iter().map(|(at_ms, _)| at_ms / 1_000).collect()
}

#[test]
fn a_leader_fires_every_instant_once_in_order_and_knows_the_next() {
    let timers = [timer("one", 1_000, Missed::Skip), timer("two", 2_000, Missed::Fire)];
    let mut leader = Leader::with(view(&[epoch(1, START, &timers)]), START);
    // The version's own first instant passed before we led.
    assert_eq!(leader.drain(START), [(0, "two".to_owned())]);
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
fn what_passed_while_nobody_led_is_fired_late_or_skipped_on_the_record() {
    let timers = [timer("late", 1_000, Missed::Fire), timer("skip", 1_000, Missed::Skip)];
    let now = START + 5_500;
    let mut leader = Leader::with(view(&[epoch(1, START, &timers)]), now);
    leader.timers.handled(CHANNEL, "late", START + 2_000);
    leader.timers.handled(CHANNEL, "skip", START + 2_000);
    let fired = leader.drain(now);
    assert_eq!(seconds(&fired), [3, 4, 5]);
    assert!(fired.iter().all(|(_, timer)| timer == "late"));
    let expected = Skipped {
        channel: CHANNEL.to_owned(),
        timer: "skip".to_owned(),
        first_ms: START + 3_000,
        last_ms: START + 5_000,
        count: 3,
        more: false,
        why: Why::Declared,
    };
    assert_eq!(leader.skipped, [expected]);
    // From here on both fire.
    assert_eq!(seconds(&leader.drain(START + 6_000)), [6, 6]);
}

/// A dozen hours with a fail-over in the middle: every instant that is not excepted happens once,
/// at the same moved time on every node, and `missed` decides about those that nobody led for.
#[test]
fn jitter_and_exceptions_hold_through_a_fail_over() {
    const HOUR: i64 = 3_600_000;
    let hour = |at_ms: i64| at_ms.div_euclid(HOUR);
    let midnight = (START / 86_400_000 + 1) * 86_400_000;
    let day = u32::try_from(midnight / 86_400_000).unwrap();
    let days = vec![Days { first: day, last: day }];
    let rest = Except { zone: "UTC".to_owned(), days, ..Except::default() };
    // Looked at only when something is due.
    let limits = Limits { pause_ms_max: 48 * HOUR, ..Limits::default() };
    for missed in [Missed::Fire, Missed::Skip] {
        let timers = [jittered("hourly", 3_600_000, missed, 1_800_000, rest.clone())];
        let begin = midnight - 6 * HOUR;
        let view = view(&[epoch(1, begin, &timers)]);
        let mut first = Leader::new(limits, begin);
        first.timers.live(view.clone());
        let mut fired: Vec<i64> = first.fire(begin).iter().map(|instant| instant.at_ms).collect();
        while let Some(wake) = first.wake.filter(|wake| *wake < begin + 3 * HOUR) {
            fired.extend(first.fire(wake).iter().map(|instant| instant.at_ms));
            assert_eq!(fired.last(), Some(&wake), "woken for nothing");
        }
        let before = fired.len();
        assert_eq!(before, 3);
        // Another one leads after two hours without anybody, and finds the keys of all that.
        let late = begin + 5 * HOUR + 1_800_000;
        let mut second = Leader::new(limits, late);
        second.timers.live(view);
        fired.iter().for_each(|at_ms| second.timers.handled(CHANNEL, "hourly", *at_ms));
        let missing = second.timers.unhandled(CHANNEL).concat().len();
        fired.extend(second.fire(late).iter().map(|instant| instant.at_ms));
        let skipped: usize = second.skipped.iter().map(|skipped| skipped.count).sum();
        match missed {
            Missed::Fire => assert_eq!((fired.len() - before, skipped), (missing, 0)),
            Missed::Skip => assert_eq!((fired.len() - before, skipped), (0, missing)),
        }
        // No hour of the excepted day, the first one after it.
        while let Some(wake) = second.wake.filter(|wake| *wake < midnight + 26 * HOUR) {
            fired.extend(second.fire(wake).iter().map(|instant| instant.at_ms));
        }
        let hours: Vec<i64> = fired.iter().map(|at_ms| hour(*at_ms) - hour(midnight)).collect();
        let all = [-6, -5, -4, -3, -2, -1, 24, 25];
        let left_out = if missed == Missed::Skip { skipped } else { 0 };
        let expected: Vec<i64> =
            all.into_iter().filter(|h| !(-3..-3 + left_out as i64).contains(h)).collect();
        assert_eq!(hours, expected);
        assert!(fired.iter().any(|at_ms| at_ms % HOUR != 0), "nothing was moved");
        assert!(fired.iter().all(|at_ms| at_ms % HOUR < 1_800_000));
    }
}

/// What is older than keys are known is told and not fired: leaders without a record may have fired it.
#[test]
fn a_leader_goes_on_where_the_record_ends_as_far_back_as_keys_are_known() {
    const DAY: i64 = 86_400_000;
    let timers = [timer("daily", 86_400_000, Missed::Fire)];
    let now = START + 40 * DAY;
    let at = |handled_ms: Option<i64>| -> (Vec<i64>, usize) {
        let view = View { handled_ms, ..view(&[epoch(1, START + 1, &timers)]) };
        let mut leader = Leader::with(view, now);
        let fired = leader.fire(now).iter().map(|instant| (now - instant.at_ms) / DAY).collect();
        assert!(leader.skipped.iter().all(|skipped| skipped.why == Why::TooOld));
        (fired, leader.skipped.iter().map(|skipped| skipped.count).sum())
    };
    assert_eq!(at(Some(now)), (vec![], 0));
    assert_eq!(at(Some(now - 2 * DAY)), (vec![1, 0], 0));
    assert_eq!(at(Some(now - 10 * DAY)), (vec![2, 1, 0], 7));
    // By a clock that is a little ahead of this one, and by one that was a year ahead.
    assert_eq!(at(Some(now + 1_000)), (vec![], 0));
    assert_eq!(at(Some(now + 365 * DAY)), (vec![2, 1, 0], 0));
    assert_eq!(at(None), (vec![2, 1, 0], 0));
}

#[test]
fn what_is_on_record_is_what_no_later_leader_has_to_do() {
    let timers = [timer("one", 1_000, Missed::Fire), timer("rare", 86_400_000, Missed::Fire)];
    let mut leader = Leader::with(view(&[epoch(1, START + 1, &timers)]), START);
    leader.timers.live(View { channel: "hunt/none".to_owned(), ..view(&[epoch(1, START, &[])]) });
    leader.fire(START + 2_500);
    assert_eq!(leader.timers.all_handled().collect::<Vec<_>>(), [(CHANNEL, START + 2_500)]);
    leader.timers.tick(START + 4_500, &mut Vec::new());
    for _ in 0..2 {
        assert_eq!(leader.timers.all_handled().count(), 0, "something waits");
        leader.take();
    }
    assert_eq!(leader.timers.all_handled().collect::<Vec<_>>(), [(CHANNEL, START + 4_500)]);
}

#[test]
fn a_jump_of_the_clock_fires_a_bounded_number_and_puts_the_rest_on_the_record() {
    let limits = Limits { late_per_timer_max: 10, late_per_channel_max: 15, ..Limits::default() };
    let mut leader = Leader::new(limits, START);
    let timers = [timer("a", 1_000, Missed::Fire), timer("b", 1_000, Missed::Fire)];
    leader.timers.live(view(&[epoch(1, START + 1, &timers)]));
    leader.fire(START);
    let year = START + 365 * 86_400_000;
    let fired = leader.drain(year);
    assert_eq!(fired.len(), 15);
    let newest: Vec<i64> = fired.iter().rev().take(2).map(|(at_ms, _)| *at_ms).collect();
    assert_eq!(newest, [year - START, year - START]);
    assert!(leader.skipped.iter().all(|skipped| skipped.why == Why::TooMany));
    for timer in ["a", "b"] {
        let of_timer = leader.skipped.iter().filter(|skipped| skipped.timer == timer);
        assert!(of_timer.clone().any(|skipped| skipped.more), "more than were counted");
        assert!(of_timer.map(|skipped| skipped.count).sum::<usize>() > SKIPS_COUNTED_MAX);
    }
}

/// A machine that was held for a while: nobody led meanwhile.
#[test]
fn a_clock_that_jumps_ahead_leaves_a_time_in_which_nobody_led() {
    let timers = [timer("late", 60_000, Missed::Fire), timer("skip", 60_000, Missed::Skip)];
    let mut leader = Leader::with(view(&[epoch(1, START + 1, &timers)]), START);
    leader.fire(START);
    let awake = START + 10 * 60_000;
    let fired = leader.drain(awake);
    assert!(fired.len() == 10 && fired.iter().all(|(_, timer)| timer == "late"), "{fired:?}");
    assert_eq!(leader.skipped.iter().map(|skipped| skipped.count).sum::<usize>(), 10);
    assert_eq!((1..=60).map(|second| leader.drain(awake + second * 1_000).len()).sum::<usize>(), 2);
}

#[test]
fn an_instant_belongs_to_the_version_in_force_then() {
    let timers = [timer("one", 1_000, Missed::Fire)];
    let (first, second) = (epoch(1, START + 1, &timers), epoch(2, START + 2_500, &timers));
    // The second was heard and is on its way: instants from its time on wait for it.
    let now = START + 4_000;
    let held = |epochs: &[Epoch], from| View { held_from_ms: Some(from), ..view(epochs) };
    let mut leader = Leader::with(held(std::slice::from_ref(&first), second.since_ms), now);
    let digests = |fired: Vec<Instant>| -> Vec<(i64, Digest)> {
        fired.into_iter().map(|instant| (instant.at_ms - START, instant.digest)).collect()
    };
    assert_eq!(digests(leader.fire(now)), [(1_000, first.digest), (2_000, first.digest)]);
    let both = [second.clone(), first.clone()];
    leader.timers.live(view(&both));
    assert_eq!(digests(leader.fire(now)), [(3_000, second.digest), (4_000, second.digest)]);
    // A version that never comes holds them up for a bounded time.
    leader.timers.live(held(&both, START + 4_500));
    assert_eq!(leader.fire(START + 5_000), []);
    assert_eq!(digests(leader.fire(START + 15_000)), [(5_000, second.digest)]);
    // An older generation told late changes nothing.
    leader.timers.live(view(&[first]));
    let fired = digests(leader.fire(START + 16_000));
    assert!(fired.len() == 11 && fired.iter().all(|(_, digest)| *digest == second.digest));
    // Whoever leads next finds the same versions.
    let mut next = Leader::with(view(&both), now);
    let fired = digests(next.fire(now));
    assert_eq!(fired[1..3], [(2_000, both[1].digest), (3_000, second.digest)]);
}

#[test]
fn a_timer_begins_with_its_version_and_a_skewed_directive_does_not_stop_it() {
    let old = [timer("old", 1_000, Missed::Fire)];
    let mut leader = Leader::with(view(&[epoch(1, START + 1, &old)]), START);
    let now = START + 3_000;
    let both = [timer("old", 1_000, Missed::Fire), timer("new", 1_000, Missed::Fire)];
    leader.fire(START);
    leader.timers.tick(now, &mut Vec::new());
    // Its writer's clock is a day ahead.
    leader.timers.live(view(&[epoch(2, now + 86_400_000, &both)]));
    let fired = leader.drain(now);
    let of = |name: &str| fired.iter().filter(|(_, timer)| timer == name).count();
    assert_eq!((of("old"), of("new")), (3, 1));
    // One that is gone is forgotten once no remembered version has it.
    for generation in 3..=2 + EPOCHS_MAX as u64 {
        leader.timers.live(view(&[epoch(generation, now, &both[1..])]));
    }
    assert_eq!(leader.timers.channels[CHANNEL].cursors.keys().collect::<Vec<_>>(), ["new"]);
}

/// What may happen to a fleet.
#[derive(Debug, Clone)]
enum Step {
    /// Time passes.
    Advance(i64),
    /// The leader publishes so many of what it was asked for.
    Publish(usize),
    /// The leader is cut off; another node leads instead. It has not heard of the last so many events.
    Elect { unheard: usize },
    /// The leader puts on record how far it is, and everybody hears it.
    Record,
    /// Nobody leads.
    Lose,
    /// A new version, live everywhere at once.
    Release,
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let step = prop_oneof![
        4 => (0i64..4_000).prop_map(Step::Advance),
        4 => (0usize..6).prop_map(Step::Publish),
        2 => (0usize..4).prop_map(|unheard| Step::Elect { unheard }),
        1 => Just(Step::Record),
        1 => Just(Step::Lose),
        1 => Just(Step::Release),
    ];
    prop::collection::vec(step, 1..60)
}

struct Fleet {
    leader: Option<Leader>,
    skipped: Vec<Skipped>,
    now: i64,
    /// Newest first.
    versions: Vec<Epoch>,
    /// What the last leader that wrote it had handled.
    record: Option<i64>,
    /// Every event published, in order: (timer, instant) and the payload.
    events: Vec<((String, i64), Digest)>,
}

impl Fleet {
    fn new() -> Fleet {
        let (leader, skipped, record) = (None, Vec::new(), None);
        let (versions, events) = (Vec::new(), Vec::new());
        let mut fleet = Fleet { leader, skipped, now: START, versions, record, events };
        fleet.release();
        fleet
    }

    fn release(&mut self) {
        let timers = [timer("fire", 1_000, Missed::Fire), timer("skip", 1_500, Missed::Skip)];
        let generation = self.versions.len() as u64 + 1;
        self.versions.insert(0, epoch(generation, self.now + 1, &timers));
        self.look();
    }

    fn look(&mut self) {
        if let Some(leader) = &mut self.leader {
            leader.timers.live(view(&self.versions));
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

    fn elect(&mut self, unheard: usize) {
        let heard = self.events.len().saturating_sub(unheard);
        let keys: BTreeSet<_> = self.events[..heard].iter().map(|(key, _)| key.clone()).collect();
        let limits =
            Limits { late_per_timer_max: 500, late_per_channel_max: 1_000, ..Limits::default() };
        let mut leader = Leader::new(limits, self.now);
        leader.timers.live(View { handled_ms: self.record, ..view(&self.versions) });
        for instants in leader.timers.unhandled(CHANNEL) {
            let timer = instants[0].timer.clone();
            let known = instants.iter().map(|instant| {
                let here = keys.contains(&(instant.timer.clone(), instant.at_ms));
                (instant.at_ms, if here { Known::All } else { Known::NotAll })
            });
            if let Some(at_ms) = handled_up_to(known) {
                leader.timers.handled(CHANNEL, &timer, at_ms);
            }
        }
        self.leader = Some(leader);
        self.look();
    }

    fn step(&mut self, step: &Step) {
        match step {
            Step::Advance(ms) => {
                self.now += ms;
                self.look();
            }
            Step::Publish(count) => self.publish(*count),
            Step::Elect { unheard } => self.elect(*unheard),
            Step::Record => {
                let leads = self.leader.as_ref();
                let handled = leads.and_then(|leader| leader.timers.all_handled().next());
                self.record = handled.map(|(_, until_ms)| until_ms).or(self.record);
            }
            Step::Lose => self.leader = None,
            Step::Release => self.release(),
        }
    }

    /// The version in force at an instant.
    fn expected(&self, at_ms: i64) -> Digest {
        let in_force = self.versions.iter().find(|epoch| epoch.since_ms <= at_ms);
        in_force.or(self.versions.last()).expect("a version").digest
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 512, failure_persistence: None, ..ProptestConfig::default() })]

    /// Whenever leaders die and whatever the next one has heard: one key never has two payloads,
    /// no instant of a `fire` timer is left out, and none of a `skip` timer is left out silently.
    #[test]
    fn a_fail_over_at_any_point_loses_nothing_and_contradicts_nothing(steps in steps()) {
        let mut fleet = Fleet::new();
        for step in &steps {
            // Versions are remembered up to a bound; what is older is not judged here.
            if matches!(step, Step::Release) && fleet.versions.len() >= EPOCHS_MAX {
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
            prop_assert!(fired, "{} of {} left out", at_ms - START, fleet.now - START);
        }
        let skipped = &fleet.skipped;
        for at_ms in instants(1_500) {
            let fired = payloads.contains_key(&("skip".to_owned(), at_ms));
            let told = skipped.iter().any(|one| (one.first_ms..=one.last_ms).contains(&at_ms));
            prop_assert!(fired || told, "{} left out silently", at_ms - START);
        }
        prop_assert!(skipped.iter().all(|one| one.timer == "skip" && one.why == Why::Declared));
    }
}
