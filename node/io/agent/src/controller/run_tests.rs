//! Tests of the loop on a simulated host, whose clock, election and log the test controls.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};

use bytes::Bytes;
use cairn_bundle::ir::{Except, Missed, Schedule, TimerDef};
use cairn_gossip::{Dot, Incarnation, NodeId, Replication, Stream};
use cairn_merkle::Digest;
use cairn_timers::events::key;
use cairn_timers::ledger::{FiredEvent, Progress};
use cairn_timers::{LiveVersion, Skipped, Timer, View};
use futures::future::BoxFuture;
use futures::{FutureExt, stream};
use tokio::sync::mpsc;
use tokio::time::timeout;

use super::*;
use crate::controller::host::{Broadcast, KnownKeys};

const CHANNEL: &str = "hunt/prod";
const START: i64 = 1_700_000_000_000;

/// An observed action of the loop.
#[derive(Debug, PartialEq, Eq)]
enum Action {
    Published(u64),
    Repeated(i64),
    Tombstone(i64),
    Skipped(usize),
    Failed(i64),
    /// Gossiped a checkpoint at this second.
    Checkpoint(i64),
}

struct FakeHost {
    now_ms: AtomicI64,
    /// Whether the clock disagrees with most peers.
    is_skewed: AtomicBool,
    /// The time that the next snapshot takes.
    stall: Mutex<Duration>,
    actions: mpsc::UnboundedSender<Action>,
    campaign: Mutex<Option<mpsc::UnboundedReceiver<Leadership>>>,
    changes: Mutex<Option<mpsc::UnboundedReceiver<()>>>,
    replicated: Mutex<BTreeSet<EventKey>>,
    /// Errors that the next calls to `publish` return.
    errors: Mutex<Vec<FireError>>,
    version: LiveVersion,
    /// The gossiped checkpoint.
    handled_ms: Mutex<Option<i64>>,
    etcd: Mutex<Progress>,
}

fn dot(seq: u64) -> Dot {
    Dot { stream: Stream { origin: NodeId([1; 16]), incarnation: Incarnation::default() }, seq }
}

impl Host for FakeHost {
    fn campaign(&self) -> BoxStream<'static, Leadership> {
        into_stream(self.campaign.lock().unwrap().take().unwrap())
    }

    fn report_leadership(&self, _: &Leadership) {}

    fn changes(&self) -> BoxStream<'static, ()> {
        into_stream(self.changes.lock().unwrap().take().unwrap())
    }

    fn snapshot(&self) -> BoxFuture<'_, Option<Snapshot>> {
        let (channel, versions) = (CHANNEL.to_owned(), vec![self.version.clone()]);
        let handled_ms = *self.handled_ms.lock().unwrap();
        let views = vec![View { channel, versions, held_from_ms: None, handled_ms }];
        let is_in_sync = !self.is_skewed.load(Ordering::SeqCst);
        let now_ms = is_in_sync.then(|| self.now_ms.load(Ordering::SeqCst));
        let stall = std::mem::take(&mut *self.stall.lock().unwrap());
        async move {
            if !stall.is_zero() {
                tokio::time::sleep(stall).await;
            }
            Some(Snapshot { now_ms, views, restored_ms: None })
        }
        .boxed()
    }

    fn clear_cache(&self) {}

    fn gossip_checkpoint(&self, channel: String, until_ms: i64) -> BoxFuture<'_, ()> {
        assert_eq!(channel, CHANNEL);
        // The later checkpoint wins.
        let mut handled_ms = self.handled_ms.lock().unwrap();
        if handled_ms.is_none_or(|handled_ms| handled_ms < until_ms) {
            *handled_ms = Some(until_ms);
            let _ = self.actions.send(Action::Checkpoint((until_ms - START) / 1_000));
        }
        async {}.boxed()
    }

    fn is_fallback_leader(&self) -> BoxFuture<'_, bool> {
        async { false }.boxed()
    }

    fn broadcasts<'a>(
        &'a self,
        instant: &'a Instant,
    ) -> BoxFuture<'a, Result<Vec<Broadcast>, String>> {
        let key = key(instant, "rule", "spawn", 0);
        let broadcast = Broadcast {
            channel: "hunt/prod".to_owned(),
            topic: "spawn".to_owned(),
            payload: Bytes::new(),
            key,
        };
        async { Ok(vec![broadcast]) }.boxed()
    }

    fn known_keys<'a>(&'a self, keys: &'a [EventKey]) -> BoxFuture<'a, KnownKeys> {
        let replicated = self.replicated.lock().unwrap();
        let known = keys
            .iter()
            .filter_map(|key| Some((replicated.get(key)?.clone(), Some(dot(key.n)))))
            .collect();
        async move { known }.boxed()
    }

    fn replication(&self, events: Vec<Dot>) -> BoxFuture<'_, BTreeMap<Dot, Replication>> {
        let has = |dot: Dot| self.replicated.lock().unwrap().iter().any(|key| key.n == dot.seq);
        let state = |dot| (dot, if has(dot) { Replication::Done } else { Replication::Missing });
        futures::future::ready(events.into_iter().map(state).collect()).boxed()
    }

    fn load_progress<'a>(&'a self, _: &'a str) -> BoxFuture<'a, Result<Option<Progress>, String>> {
        async { Ok(Some(*self.etcd.lock().unwrap())) }.boxed()
    }

    fn store_progress<'a>(
        &'a self,
        _: &'a str,
        progress: Progress,
    ) -> BoxFuture<'a, Result<(), String>> {
        *self.etcd.lock().unwrap() = progress;
        async { Ok(()) }.boxed()
    }

    fn publish(
        &self,
        broadcast: Broadcast,
        may_repeat: bool,
    ) -> BoxFuture<'_, Result<Dot, FireError>> {
        let n = broadcast.key.n;
        assert!(self.etcd.lock().unwrap().claimed_ms >= Some(n as i64), "{n} is not claimed");
        let result = match self.errors.lock().unwrap().pop() {
            Some(error) => Err(error),
            None => {
                let _ = self.actions.send(match broadcast.topic.as_str() {
                    cairn_gossip::tombstone::TOPIC => Action::Tombstone(n as i64 - START),
                    _ if may_repeat => Action::Repeated(n as i64 - START),
                    _ => Action::Published(n),
                });
                self.replicated.lock().unwrap().insert(broadcast.key);
                Ok(dot(n))
            }
        };
        async move { result }.boxed()
    }

    fn record_fired(&self, _: &Instant, _: usize) {}

    fn record_skipped(&self, skipped: &Skipped) {
        let _ = self.actions.send(Action::Skipped(skipped.count));
    }

    fn record_failed(&self, instant: &Instant, _: &str) {
        let _ = self.actions.send(Action::Failed(instant.at_ms - START));
    }
}

fn into_stream<T: Send + 'static>(receiver: mpsc::UnboundedReceiver<T>) -> BoxStream<'static, T> {
    stream::unfold(receiver, |mut receiver| async move { Some((receiver.recv().await?, receiver)) })
        .boxed()
}

struct Harness {
    host: Arc<FakeHost>,
    election: mpsc::UnboundedSender<Leadership>,
    change: mpsc::UnboundedSender<()>,
    actions: mpsc::UnboundedReceiver<Action>,
    task: tokio::task::JoinHandle<()>,
}

impl Harness {
    /// Like [`Harness::prepare`], but also spawns the loop.
    fn start(missed: Missed, seconds: i64) -> Harness {
        let mut harness = Harness::prepare(missed, seconds);
        harness.task = tokio::spawn(run(harness.host.clone()));
        harness
    }

    /// Creates a host with a one-second timer that began at `START`, and sets its clock `seconds` later.
    fn prepare(missed: Missed, seconds: i64) -> Harness {
        let def = TimerDef {
            name: "tick".to_owned(),
            schedule: Schedule::Every { period_ms: 1_000 },
            duration_ms: 0,
            missed,
            jitter_ms: 0,
            except: Except::default(),
        };
        let timers = [Timer::new("hunt", &def).unwrap()].into();
        let digest = Digest::of(b"bundle");
        let version = LiveVersion { generation: 1, digest, since_ms: START + 1, timers };
        let (election, campaign) = mpsc::unbounded_channel();
        let (change, changes) = mpsc::unbounded_channel();
        let (sender, actions) = mpsc::unbounded_channel();
        let host = Arc::new(FakeHost {
            now_ms: AtomicI64::new(START + seconds * 1_000),
            is_skewed: AtomicBool::new(false),
            stall: Mutex::default(),
            actions: sender,
            campaign: Mutex::new(Some(campaign)),
            changes: Mutex::new(Some(changes)),
            replicated: Mutex::default(),
            errors: Mutex::default(),
            version,
            handled_ms: Mutex::default(),
            etcd: Mutex::default(),
        });
        Harness { host, election, change, actions, task: tokio::spawn(async {}) }
    }

    fn mark_fired(&self, second: i64) {
        let channel = CHANNEL.to_owned();
        let (timer, digest) = ("tick".to_owned(), self.host.version.digest);
        let at_ms = START + second * 1_000;
        let instant = Instant { channel, timer, at_ms, digest };
        self.host.replicated.lock().unwrap().insert(key(&instant, "rule", "spawn", 0));
    }

    fn set_clock(&self, seconds: i64) {
        self.host.now_ms.store(START + seconds * 1_000, Ordering::SeqCst);
    }

    /// Returns the next action other than a checkpoint.
    async fn next(&mut self) -> Action {
        loop {
            match self.next_any().await {
                Action::Checkpoint(_) => {}
                action => return action,
            }
        }
    }

    async fn next_any(&mut self) -> Action {
        timeout(Duration::from_secs(20), self.actions.recv())
            .await
            .expect("in time")
            .expect("alive")
    }

    async fn expect_published(&mut self, seconds: impl IntoIterator<Item = i64>) {
        for second in seconds {
            let n = u64::try_from(START + second * 1_000).unwrap();
            assert_eq!(self.next().await, Action::Published(n));
        }
    }
}

#[tokio::test]
async fn new_leader_resumes_after_replicated_keys() {
    let mut harness = Harness::start(Missed::Fire, 5);
    (1..=3).for_each(|second| harness.mark_fired(second));
    harness.election.send(Leadership::Leader { term: 1 }).unwrap();
    harness.expect_published([4, 5]).await;
    harness.set_clock(7);
    harness.expect_published([6, 7]).await;
    // Another node leads and fires one instant, then this node is reelected.
    harness.election.send(Leadership::Lost { reason: "gone".to_owned() }).unwrap();
    harness.election.send(Leadership::Follower { leader: "other".to_owned() }).unwrap();
    harness.mark_fired(8);
    harness.set_clock(9);
    harness.election.send(Leadership::Leader { term: 3 }).unwrap();
    assert_eq!(harness.next().await, Action::Repeated(9_000), "it is within the first claim");
    drop(harness.change);
    timeout(Duration::from_secs(20), harness.task).await.expect("ends with the agent").unwrap();
}

#[tokio::test]
async fn transient_publish_failures_are_retried_in_order() {
    let mut harness = Harness::start(Missed::Fire, 3);
    let transient = || FireError::Transient("log is full".to_owned());
    *harness.host.errors.lock().unwrap() = vec![transient(), transient()];
    harness.election.send(Leadership::Leader { term: 1 }).unwrap();
    harness.expect_published([1, 2, 3]).await;
    // A permanent failure is reported and does not block later instants.
    let permanent = FireError::Permanent("payload is 17000 bytes, limit 16384".to_owned());
    harness.host.errors.lock().unwrap().push(permanent);
    harness.set_clock(5);
    assert_eq!(harness.next().await, Action::Failed(4_000));
    harness.expect_published([5]).await;
}

#[tokio::test]
async fn skipped_instants_are_reported() {
    let mut harness = Harness::start(Missed::Skip, 9);
    harness.mark_fired(1);
    harness.election.send(Leadership::Leader { term: 1 }).unwrap();
    assert_eq!(harness.next().await, Action::Skipped(3));
    harness.expect_published([5, 6, 7, 8, 9]).await;
    harness.set_clock(10);
    harness.expect_published([10]).await;
}

/// Instants before the checkpoint are not looked up by key, because keys may have expired. The new leader
/// also writes a checkpoint.
#[tokio::test]
async fn checkpoint_covers_all_earlier_instants() {
    let mut harness = Harness::prepare(Missed::Fire, 50);
    *harness.host.handled_ms.lock().unwrap() = Some(START + 48_000);
    harness.task = tokio::spawn(run(harness.host.clone()));
    harness.election.send(Leadership::Leader { term: 1 }).unwrap();
    assert_eq!(harness.next_any().await, Action::Published(u64::try_from(START + 49_000).unwrap()));
    assert_eq!(harness.next_any().await, Action::Published(u64::try_from(START + 50_000).unwrap()));
    assert_eq!(harness.next_any().await, Action::Checkpoint(50));
}

#[tokio::test]
async fn leader_with_empty_disk_resumes_from_etcd() {
    let mut harness = Harness::start(Missed::Fire, 50);
    let last = FiredEvent { instant_ms: START + 48_000, dot: dot(START as u64 + 48_000) };
    *harness.host.etcd.lock().unwrap() = Progress {
        completed_ms: Some(START + 48_500),
        claimed_ms: Some(START + 49_000),
        last: Some(last),
    };
    harness.election.send(Leadership::Leader { term: 1 }).unwrap();
    assert_eq!(harness.next().await, Action::Tombstone(48_000));
    assert_eq!(harness.next().await, Action::Repeated(49_000));
    harness.expect_published([50]).await;
}

/// A loop that the test steps manually.
struct ManualLoop {
    harness: Harness,
    run: TimerLoop<FakeHost>,
    campaign: BoxStream<'static, Leadership>,
    changes: BoxStream<'static, ()>,
}

impl ManualLoop {
    /// Creates an elected leader whose predecessor left a checkpoint at second `handled`.
    fn elected(harness: Harness, handled: i64) -> ManualLoop {
        *harness.host.handled_ms.lock().unwrap() = Some(START + handled * 1_000);
        let (campaign, changes) = (harness.host.campaign(), harness.host.changes());
        let run = TimerLoop::new(harness.host.clone());
        harness.election.send(Leadership::Leader { term: 1 }).unwrap();
        ManualLoop { harness, run, campaign, changes }
    }

    /// Sets the clock to `seconds`, and returns the instants that the loop then publishes.
    async fn advance_to(&mut self, seconds: i64) -> Vec<i64> {
        self.harness.set_clock(seconds);
        self.harness.change.send(()).unwrap();
        // Handle the election and the change, then drain the queue.
        for _ in 0..2 {
            assert!(self.run.step(&mut self.campaign, &mut self.changes).await);
        }
        while self.run.timers.as_ref().is_some_and(|timers| timers.next().is_some()) {
            assert!(self.run.step(&mut self.campaign, &mut self.changes).await);
        }
        let observed = std::iter::from_fn(|| self.harness.actions.try_recv().ok());
        let published = observed.filter_map(|observed| match observed {
            Action::Published(n) => Some((i64::try_from(n).unwrap() - START) / 1_000),
            Action::Repeated(ms) => Some(ms / 1_000),
            _ => None,
        });
        published.collect()
    }
}

/// After a fast clock is corrected, the timer keeps firing, and instants that fired early are not repeated.
#[tokio::test]
async fn clock_correction_neither_stalls_nor_repeats_timers() {
    let harness = Harness::prepare(Missed::Fire, 0);
    (1..=10).for_each(|second| harness.mark_fired(second));
    let mut leader = ManualLoop::elected(harness, 3_600);
    assert_eq!(leader.advance_to(3_605).await, [3_601, 3_602, 3_603, 3_604, 3_605]);
    assert_eq!(leader.advance_to(10).await, [0; 0]);
    assert_eq!(leader.advance_to(12).await, [11, 12]);
    assert_eq!(leader.advance_to(3_606).await, [3_606]);
}

#[tokio::test]
async fn a_pause_within_a_poll_skips_no_later_instant() {
    let mut leader = ManualLoop::elected(Harness::prepare(Missed::Latest, 0), 50);
    assert_eq!(leader.advance_to(51).await, [51]);
    *leader.harness.host.stall.lock().unwrap() = Duration::from_secs(6);
    assert_eq!(leader.advance_to(58).await, [58]);
    assert_eq!(leader.advance_to(59).await, [59]);
}

/// A host with a dead RTC battery leads before NTP sets its clock. The keys of earlier instants have expired.
#[tokio::test]
async fn slow_clock_does_not_rewind_checkpoint() {
    let mut leader = ManualLoop::elected(Harness::prepare(Missed::Fire, 0), 50);
    let long_ago = -1_000_000_000;
    assert_eq!(leader.advance_to(long_ago).await, [0; 0]);
    assert_eq!(leader.advance_to(long_ago + 1).await, [long_ago + 1]);
    assert_eq!(*leader.harness.host.handled_ms.lock().unwrap(), Some(START + 50_000));
    assert_eq!(leader.advance_to(52).await, [51, 52]);
}

#[tokio::test]
async fn skewed_clock_fires_nothing_and_writes_no_checkpoint() {
    let mut leader = ManualLoop::elected(Harness::prepare(Missed::Fire, 0), 50);
    leader.harness.host.is_skewed.store(true, Ordering::SeqCst);
    assert_eq!(leader.advance_to(3_600).await, [0; 0]);
    assert_eq!(*leader.harness.host.handled_ms.lock().unwrap(), Some(START + 50_000));
    leader.harness.host.is_skewed.store(false, Ordering::SeqCst);
    assert_eq!(leader.advance_to(52).await, [51, 52]);
}

#[tokio::test]
async fn follower_sleeps_between_polls() {
    let harness = Harness::prepare(Missed::Fire, 5);
    let (mut campaign, mut changes) = (harness.host.campaign(), harness.host.changes());
    let mut run = TimerLoop::new(harness.host.clone());
    let before = Monotonic::now();
    assert!(run.step(&mut campaign, &mut changes).await);
    assert!(run.wake >= before + POLL_PERIOD, "the follower busy-loops");
}
