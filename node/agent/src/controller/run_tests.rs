//! Tests of the loop on a simulated host, whose clock, election and log the test controls.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};

use bytes::Bytes;
use cairn_bundle::ir::{Except, Missed, Schedule, TimerDef};
use cairn_control::timers::events::key;
use cairn_control::timers::ledger::{Fired, Progress};
use cairn_control::timers::{LiveVersion, Skipped, Timer, View};
use cairn_gossip::{Dot, Incarnation, NodeId, Replication, Stream};
use cairn_merkle::Digest;
use futures::future::BoxFuture;
use futures::{FutureExt, stream};
use tokio::sync::mpsc;
use tokio::time::timeout;

use super::*;
use crate::controller::host::{Broadcast, KnownKeys};

const CHANNEL: &str = "hunt/prod";
const START: i64 = 1_700_000_000_000;

/// What the loop did, as the test sees it.
#[derive(Debug, PartialEq, Eq)]
enum Did {
    Published(u64),
    Repeated(i64),
    Tombstone(i64),
    Skipped(usize),
    Failed(i64),
    /// Put on record that everything up to this second is handled.
    Recorded(i64),
}

struct Fake {
    now_ms: AtomicI64,
    /// Most peers say another time.
    is_wrong: AtomicBool,
    did: mpsc::UnboundedSender<Did>,
    campaign: Mutex<Option<mpsc::UnboundedReceiver<Leadership>>>,
    changes: Mutex<Option<mpsc::UnboundedReceiver<()>>>,
    arrived: Mutex<BTreeSet<EventKey>>,
    /// Answers to the next publications, before they succeed.
    troubles: Mutex<Vec<NotPublished>>,
    epoch: LiveVersion,
    /// What an earlier leader put on record.
    handled_ms: Mutex<Option<i64>>,
    etcd: Mutex<Progress>,
}

fn dot(seq: u64) -> Dot {
    Dot { stream: Stream { origin: NodeId([1; 16]), incarnation: Incarnation::default() }, seq }
}

impl Host for Fake {
    fn campaign(&self) -> BoxStream<'static, Leadership> {
        received(self.campaign.lock().unwrap().take().unwrap())
    }

    fn led_by(&self, _: &Leadership) {}

    fn changes(&self) -> BoxStream<'static, ()> {
        received(self.changes.lock().unwrap().take().unwrap())
    }

    fn look(&self) -> BoxFuture<'_, Option<Sight>> {
        let (channel, versions) = (CHANNEL.to_owned(), vec![self.epoch.clone()]);
        let handled_ms = *self.handled_ms.lock().unwrap();
        let views = vec![View { channel, versions, held_from_ms: None, handled_ms }];
        let is_right = !self.is_wrong.load(Ordering::SeqCst);
        let now_ms = is_right.then(|| self.now_ms.load(Ordering::SeqCst));
        async move { Some(Sight { now_ms, views }) }.boxed()
    }

    fn rest(&self) {}

    fn handled(&self, channel: String, until_ms: i64) -> BoxFuture<'_, ()> {
        assert_eq!(channel, CHANNEL);
        // The later one wins.
        let mut handled_ms = self.handled_ms.lock().unwrap();
        if handled_ms.is_none_or(|handled_ms| handled_ms < until_ms) {
            *handled_ms = Some(until_ms);
            let _ = self.did.send(Did::Recorded((until_ms - START) / 1_000));
        }
        async {}.boxed()
    }

    fn is_lowest(&self) -> BoxFuture<'_, bool> {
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

    fn known<'a>(&'a self, keys: &'a [EventKey]) -> BoxFuture<'a, KnownKeys> {
        let arrived = self.arrived.lock().unwrap();
        let known = keys
            .iter()
            .filter_map(|key| Some((arrived.get(key)?.clone(), Some(dot(key.n)))))
            .collect();
        async move { known }.boxed()
    }

    fn replication(&self, events: Vec<Dot>) -> BoxFuture<'_, BTreeMap<Dot, Replication>> {
        let has = |dot: Dot| self.arrived.lock().unwrap().iter().any(|key| key.n == dot.seq);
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
    ) -> BoxFuture<'_, Result<Dot, NotPublished>> {
        let n = broadcast.key.n;
        assert!(self.etcd.lock().unwrap().claimed_ms >= Some(n as i64), "{n} is not claimed");
        let result = match self.troubles.lock().unwrap().pop() {
            Some(trouble) => Err(trouble),
            None => {
                let _ = self.did.send(match broadcast.topic.as_str() {
                    cairn_gossip::tombstone::TOPIC => Did::Tombstone(n as i64 - START),
                    _ if may_repeat => Did::Repeated(n as i64 - START),
                    _ => Did::Published(n),
                });
                self.arrived.lock().unwrap().insert(broadcast.key);
                Ok(dot(n))
            }
        };
        async move { result }.boxed()
    }

    fn fired(&self, _: &Instant, _: usize) {}

    fn skipped(&self, skipped: &Skipped) {
        let _ = self.did.send(Did::Skipped(skipped.count));
    }

    fn failed(&self, instant: &Instant, _: &str) {
        let _ = self.did.send(Did::Failed(instant.at_ms - START));
    }
}

fn received<T: Send + 'static>(receiver: mpsc::UnboundedReceiver<T>) -> BoxStream<'static, T> {
    stream::unfold(receiver, |mut receiver| async move { Some((receiver.recv().await?, receiver)) })
        .boxed()
}

struct Bench {
    host: Arc<Fake>,
    lead: mpsc::UnboundedSender<Leadership>,
    change: mpsc::UnboundedSender<()>,
    did: mpsc::UnboundedReceiver<Did>,
    task: tokio::task::JoinHandle<()>,
}

impl Bench {
    /// The loop on the node of [`Bench::prepare`].
    fn start(missed: Missed, seconds: i64) -> Bench {
        let mut bench = Bench::prepare(missed, seconds);
        bench.task = tokio::spawn(run(bench.host.clone()));
        bench
    }

    /// A one-second timer that began at `START`, the clock so many seconds later.
    fn prepare(missed: Missed, seconds: i64) -> Bench {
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
        let epoch = LiveVersion { generation: 1, digest, since_ms: START + 1, timers };
        let (lead, campaign) = mpsc::unbounded_channel();
        let (change, changes) = mpsc::unbounded_channel();
        let (tell, did) = mpsc::unbounded_channel();
        let host = Arc::new(Fake {
            now_ms: AtomicI64::new(START + seconds * 1_000),
            is_wrong: AtomicBool::new(false),
            did: tell,
            campaign: Mutex::new(Some(campaign)),
            changes: Mutex::new(Some(changes)),
            arrived: Mutex::default(),
            troubles: Mutex::default(),
            epoch,
            handled_ms: Mutex::default(),
            etcd: Mutex::default(),
        });
        Bench { host, lead, change, did, task: tokio::spawn(async {}) }
    }

    fn arrive(&self, second: i64) {
        let channel = CHANNEL.to_owned();
        let (timer, digest) = ("tick".to_owned(), self.host.epoch.digest);
        let at_ms = START + second * 1_000;
        let instant = Instant { channel, timer, at_ms, digest };
        self.host.arrived.lock().unwrap().insert(key(&instant, "rule", "spawn", 0));
    }

    fn set_clock(&self, seconds: i64) {
        self.host.now_ms.store(START + seconds * 1_000, Ordering::SeqCst);
    }

    /// What it does next, beside what it records.
    async fn next(&mut self) -> Did {
        loop {
            match self.any().await {
                Did::Recorded(_) => {}
                did => return did,
            }
        }
    }

    async fn any(&mut self) -> Did {
        timeout(Duration::from_secs(20), self.did.recv()).await.expect("in time").expect("alive")
    }

    async fn published(&mut self, seconds: impl IntoIterator<Item = i64>) {
        for second in seconds {
            let n = u64::try_from(START + second * 1_000).unwrap();
            assert_eq!(self.next().await, Did::Published(n));
        }
    }
}

#[tokio::test]
async fn a_new_leader_goes_on_where_the_replicated_keys_end() {
    let mut bench = Bench::start(Missed::Fire, 5);
    (1..=3).for_each(|second| bench.arrive(second));
    bench.lead.send(Leadership::Leader { term: 1 }).unwrap();
    bench.published([4, 5]).await;
    bench.set_clock(7);
    bench.published([6, 7]).await;
    // Somebody else fires while we do not lead; then it is our turn again.
    bench.lead.send(Leadership::Lost { reason: "gone".to_owned() }).unwrap();
    bench.lead.send(Leadership::Follower { leader: "other".to_owned() }).unwrap();
    bench.arrive(8);
    bench.set_clock(9);
    bench.lead.send(Leadership::Leader { term: 3 }).unwrap();
    assert_eq!(bench.next().await, Did::Repeated(9_000), "it is within the first claim");
    drop(bench.change);
    timeout(Duration::from_secs(20), bench.task).await.expect("ends with the agent").unwrap();
}

#[tokio::test]
async fn what_cannot_be_published_now_is_tried_again_in_order() {
    let mut bench = Bench::start(Missed::Fire, 3);
    let later = || NotPublished::Later("log is full".to_owned());
    *bench.host.troubles.lock().unwrap() = vec![later(), later()];
    bench.lead.send(Leadership::Leader { term: 1 }).unwrap();
    bench.published([1, 2, 3]).await;
    // What can never be published is put on the record and does not stop the rest.
    let never = NotPublished::Never("payload is 17000 bytes, limit 16384".to_owned());
    bench.host.troubles.lock().unwrap().push(never);
    bench.set_clock(5);
    assert_eq!(bench.next().await, Did::Failed(4_000));
    bench.published([5]).await;
}

#[tokio::test]
async fn missed_instants_of_a_skipping_timer_are_on_the_record() {
    let mut bench = Bench::start(Missed::Skip, 4);
    bench.arrive(1);
    bench.lead.send(Leadership::Leader { term: 1 }).unwrap();
    assert_eq!(bench.next().await, Did::Skipped(3));
    bench.set_clock(5);
    bench.published([5]).await;
}

/// What an earlier leader put on record is not looked up among the keys, which may be forgotten; and
/// the next leader finds a record, too.
#[tokio::test]
async fn a_record_stands_for_all_before_it() {
    let mut bench = Bench::prepare(Missed::Fire, 50);
    *bench.host.handled_ms.lock().unwrap() = Some(START + 48_000);
    bench.task = tokio::spawn(run(bench.host.clone()));
    bench.lead.send(Leadership::Leader { term: 1 }).unwrap();
    assert_eq!(bench.any().await, Did::Published(u64::try_from(START + 49_000).unwrap()));
    assert_eq!(bench.any().await, Did::Published(u64::try_from(START + 50_000).unwrap()));
    assert_eq!(bench.any().await, Did::Recorded(50));
}

#[tokio::test]
async fn a_leader_without_a_disk_continues_from_etcd() {
    let mut bench = Bench::start(Missed::Fire, 50);
    let last = Fired { instant_ms: START + 48_000, dot: dot(START as u64 + 48_000) };
    *bench.host.etcd.lock().unwrap() = Progress {
        completed_ms: Some(START + 48_500),
        claimed_ms: Some(START + 49_000),
        last: Some(last),
    };
    bench.lead.send(Leadership::Leader { term: 1 }).unwrap();
    assert_eq!(bench.next().await, Did::Tombstone(48_000));
    assert_eq!(bench.next().await, Did::Repeated(49_000));
    bench.published([50]).await;
}

/// The loop, driven by hand.
struct Driven {
    bench: Bench,
    run: Run<Fake>,
    campaign: BoxStream<'static, Leadership>,
    changes: BoxStream<'static, ()>,
}

impl Driven {
    /// It leads from its first look on, and an earlier leader handled everything up to `handled`.
    fn leading(bench: Bench, handled: i64) -> Driven {
        *bench.host.handled_ms.lock().unwrap() = Some(START + handled * 1_000);
        let (campaign, changes) = (bench.host.campaign(), bench.host.changes());
        let run = Run::new(bench.host.clone());
        bench.lead.send(Leadership::Leader { term: 1 }).unwrap();
        Driven { bench, run, campaign, changes }
    }

    /// Its clock says so many seconds: which instants it publishes.
    async fn at(&mut self, seconds: i64) -> Vec<i64> {
        self.bench.set_clock(seconds);
        self.bench.change.send(()).unwrap();
        // The election and the change, then whatever they bring about.
        for _ in 0..2 {
            assert!(self.run.step(&mut self.campaign, &mut self.changes).await);
        }
        while self.run.timers.as_ref().is_some_and(|timers| timers.next().is_some()) {
            assert!(self.run.step(&mut self.campaign, &mut self.changes).await);
        }
        let did = std::iter::from_fn(|| self.bench.did.try_recv().ok());
        let published = did.filter_map(|did| match did {
            Did::Published(n) => Some((i64::try_from(n).unwrap() - START) / 1_000),
            Did::Repeated(ms) => Some(ms / 1_000),
            _ => None,
        });
        published.collect()
    }
}

/// The clock was ahead and is corrected: the timer goes on, and what came too early does not come twice.
#[tokio::test]
async fn a_corrected_clock_stops_no_timer_and_repeats_nothing() {
    let bench = Bench::prepare(Missed::Fire, 0);
    (1..=10).for_each(|second| bench.arrive(second));
    let mut leader = Driven::leading(bench, 3_600);
    assert_eq!(leader.at(3_605).await, [3_601, 3_602, 3_603, 3_604, 3_605]);
    assert_eq!(leader.at(10).await, [0; 0]);
    assert_eq!(leader.at(12).await, [11, 12]);
    assert_eq!(leader.at(3_606).await, [3_606]);
}

/// A host with a dead clock battery leads until the network tells it the time. The keys of what was fired
/// before are forgotten.
#[tokio::test]
async fn a_clock_that_was_behind_takes_back_nothing_that_is_handled() {
    let mut leader = Driven::leading(Bench::prepare(Missed::Fire, 0), 50);
    let long_ago = -1_000_000_000;
    assert_eq!(leader.at(long_ago).await, [0; 0]);
    assert_eq!(leader.at(long_ago + 1).await, [long_ago + 1]);
    assert_eq!(*leader.bench.host.handled_ms.lock().unwrap(), Some(START + 50_000));
    assert_eq!(leader.at(52).await, [51, 52]);
}

#[tokio::test]
async fn nothing_is_fired_or_recorded_by_a_clock_that_most_peers_contradict() {
    let mut leader = Driven::leading(Bench::prepare(Missed::Fire, 0), 50);
    leader.bench.host.is_wrong.store(true, Ordering::SeqCst);
    assert_eq!(leader.at(3_600).await, [0; 0]);
    assert_eq!(*leader.bench.host.handled_ms.lock().unwrap(), Some(START + 50_000));
    leader.bench.host.is_wrong.store(false, Ordering::SeqCst);
    assert_eq!(leader.at(52).await, [51, 52]);
}

#[tokio::test]
async fn who_follows_pauses_between_two_looks() {
    let bench = Bench::prepare(Missed::Fire, 5);
    let (mut campaign, mut changes) = (bench.host.campaign(), bench.host.changes());
    let mut run = Run::new(bench.host.clone());
    let before = Monotonic::now();
    assert!(run.step(&mut campaign, &mut changes).await);
    assert!(run.wake >= before + LOOK_AGAIN, "the next look is due at once");
}
