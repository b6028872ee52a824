//! End-to-end test of exactly-once event delivery, Cairn's central guarantee.
//!
//! Five agents on a real etcd, each with a consumer, exchange 5,000 events from three origins. Meanwhile,
//! proxies cut TCP connections several times a second, an origin is killed and restarted, the leader is
//! killed while a one-second timer fires, and etcd restarts. Every consumer must receive every event exactly
//! once and in causal order, and all nodes must converge on one Merkle root and version vector. The
//! simulation's invariant checkers verify the history.
//!
//! A smaller run needs no etcd: its leader has the embedded coordinator and no successor.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use cairn_chaos::history::{History, Observation};
use cairn_chaos::invariant;
use cairn_gossip::{Dot, VersionVector};
use cairn_harness::slot;
use cairn_tests::consumer::{Consumer, Delivery};
use cairn_tests::etcd::EtcdServer;
use cairn_tests::fleet::{CHANNEL, Fleet, small_rules};
use cairn_tests::publisher::{Plan, publish};
use cairn_tests::recorder::{Recorder, vector};
use cairn_tests::seed::seed;
use tokio::task::JoinSet;

use crate::BINARY;

const NODE_COUNT: u32 = 5;
const ORIGIN_COUNT: u32 = 3;
const EVENT_COUNT: usize = 5_000;
/// Number of events in a run without etcd.
const SMALL_EVENT_COUNT: usize = 600;
/// Rate of connection cuts at each of the five proxies.
const CUTS_PER_SECOND: u32 = 2;
/// Connections that a run must cut, however fast the machine publishes.
const CUT_COUNT_MIN: u64 = 20;
/// Maximum number of ticks for the nodes to converge after the last fault (invariant I10 allows 30 s).
const SETTLE_TICKS_MAX: usize = 30;

struct Run {
    /// The history up to the converged state.
    history: History,
    /// Each consumer's deliveries up to the converged state, in order.
    deliveries: Vec<Vec<Delivery>>,
    cut_count: u64,
}

/// The faults that depend on the coordinator of a fleet.
trait Coordinator {
    /// Kills the leader while its timer fires, and restarts it.
    async fn lose_leader(fleet: &mut Fleet, consumers: &mut [Consumer]) -> Result<()>;

    /// Restarts the coordinator with its data.
    async fn restart(fleet: &mut Fleet) -> Result<()>;
}

impl Coordinator for EtcdServer {
    /// Another agent must take over before the leader returns.
    async fn lose_leader(fleet: &mut Fleet, consumers: &mut [Consumer]) -> Result<()> {
        let leader = fleet.leader().await?;
        fleet.agents[leader].kill().await?;
        let witness = &mut consumers[(leader + 1) % NODE_COUNT as usize];
        let before = last_tick(&witness.deliveries.all());
        await_tick_after(witness, before).await?;
        fleet.agents[leader].start().await
    }

    async fn restart(fleet: &mut Fleet) -> Result<()> {
        fleet.etcd()?.restart().await
    }
}

struct Embedded;

impl Coordinator for Embedded {
    /// The timer must continue when the leader returns.
    async fn lose_leader(fleet: &mut Fleet, consumers: &mut [Consumer]) -> Result<()> {
        Self::restart(fleet).await?;
        let before = last_tick(&consumers[1].deliveries.all());
        await_tick_after(&mut consumers[1], before).await
    }

    async fn restart(fleet: &mut Fleet) -> Result<()> {
        fleet.agents[0].kill().await?;
        fleet.agents[0].start().await
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: more events, and etcd instead of the embedded coordinator"]
async fn every_event_exactly_once_through_kills_cuts_and_restarts() -> Result<()> {
    let _slot = slot::take();
    let seed = seed()?;
    let fleet = Fleet::builder(BINARY).etcd(&[]).seed(seed).start(NODE_COUNT as usize).await?;
    exactly_once::<EtcdServer>(fleet, seed, EVENT_COUNT).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_event_exactly_once_with_the_embedded_coordinator() -> Result<()> {
    let _slot = slot::take();
    let seed = seed()?;
    let fleet = Fleet::builder(BINARY).seed(seed).start(NODE_COUNT as usize).await?;
    exactly_once::<Embedded>(fleet, seed, SMALL_EVENT_COUNT).await
}

async fn exactly_once<C: Coordinator>(fleet: Fleet, seed: u64, event_count: usize) -> Result<()> {
    let run = run_with_faults::<C>(fleet, event_count).await?;
    ensure!(run.cut_count >= CUT_COUNT_MIN, "only {} connections were cut", run.cut_count);
    let (published, delivered) = count(&run.history);
    ensure!(published == event_count, "{published} of {event_count} events acked");
    ensure!(
        delivered >= event_count * NODE_COUNT as usize,
        "{delivered} deliveries of {event_count} events to {NODE_COUNT} consumers"
    );
    let violations = check_run(&run);
    ensure!(violations.is_empty(), "seed {seed}:\n{}", violations.join("\n"));
    Ok(())
}

/// Mutation test: the checkers must detect a node that deduplicates only per connection.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn deduplication_per_connection_is_caught() -> Result<()> {
    let _slot = slot::take();
    let seed = seed()?;
    let builder = Fleet::builder(BINARY).settings(&["CAIRN_TEST_DEFECT=dedupe-per-connection"]);
    let fleet = builder.seed(seed).start(NODE_COUNT as usize).await?;
    let run = run_with_faults::<Embedded>(fleet, SMALL_EVENT_COUNT).await?;
    let violations = check_run(&run);
    ensure!(
        violations.iter().any(|violation| violation.starts_with("I1 ")),
        "seed {seed}: the seeded defect was not detected; violations: {violations:?}"
    );
    Ok(())
}

async fn run_with_faults<C: Coordinator>(mut fleet: Fleet, event_count: usize) -> Result<Run> {
    fleet.deploy(&small_rules(), "1.0.0").await?;
    let recorder = Recorder::default();
    let mut consumers: Vec<_> = (0..)
        .zip(&fleet.agents)
        .map(|(number, agent)| Consumer::start(number, agent.api_watch(), recorder.clone()))
        .collect();
    // Wait until every consumer receives timer ticks before injecting faults.
    for consumer in &mut consumers {
        await_tick_after(consumer, None).await?;
    }

    for agent in &fleet.agents {
        agent.proxy().storm(CUTS_PER_SECOND);
    }
    let done = Arc::new(AtomicUsize::new(0));
    let mut publishers = JoinSet::new();
    for (node, (consumer, agent)) in (0..ORIGIN_COUNT).zip(consumers.iter().zip(&fleet.agents)) {
        let share = event_count / ORIGIN_COUNT as usize;
        let rest = usize::from((node as usize) < event_count % ORIGIN_COUNT as usize);
        let plan = Plan {
            node,
            event_count: share + rest,
            interval: Duration::ZERO,
            filler_bytes: 0,
            has_keys: false,
            deliveries: consumer.deliveries.clone(),
            recorder: recorder.clone(),
        };
        publishers.spawn(publish(plan, agent.api_watch(), Arc::clone(&done)));
    }

    // Kill and restart an origin while it is publishing.
    await_progress(&done, event_count / 4, &mut consumers[0]).await?;
    fleet.agents[1].kill().await?;
    fleet.agents[1].start().await?;
    await_progress(&done, event_count / 2, &mut consumers[0]).await?;
    C::lose_leader(&mut fleet, &mut consumers).await?;
    await_progress(&done, event_count * 3 / 4, &mut consumers[0]).await?;
    C::restart(&mut fleet).await?;

    while let Some(publisher) = publishers.join_next().await {
        publisher.context("a publisher")??;
    }
    // Wait for ticks, which prove that there is a leader again, until enough connections were cut.
    let mut cut_count = 0;
    for _ in 0..SETTLE_TICKS_MAX {
        let before = last_tick(&consumers[0].deliveries.all());
        await_tick_after(&mut consumers[0], before).await?;
        cut_count = fleet.agents.iter().map(|agent| agent.proxy().cut_count()).sum();
        if cut_count >= CUT_COUNT_MIN {
            break;
        }
    }
    for agent in &fleet.agents {
        agent.proxy().storm(0);
    }
    recorder.record(Observation::FaultsEnded);

    let settled = settle(&fleet, &mut consumers[0], &recorder).await?;
    // A sentinel event: a consumer that receives it has received all earlier events.
    let last = r#"{"topic":"test.event","payload":{}}"#;
    let last = fleet.agents[0].post("/v1/events", last).await?;
    let last: Dot = last["id"].as_str().context("an ack without id")?.parse()?;
    for consumer in &mut consumers {
        consumer.await_event(&last).await?;
    }
    let within = |deliveries: &Delivery| settled.contains(&deliveries.dot);
    let deliveries = consumers
        .iter()
        .map(|consumer| consumer.deliveries.all().into_iter().filter(within).collect())
        .collect();
    Ok(Run { history: recorder.history_until(&settled), deliveries, cut_count })
}

/// Waits until `count` events are acked, checking after every delivery.
async fn await_progress(done: &AtomicUsize, count: usize, consumer: &mut Consumer) -> Result<()> {
    while done.load(Ordering::Relaxed) < count {
        let received = consumer.deliveries.count();
        consumer.await_more(received).await?;
    }
    Ok(())
}

/// The rule set's `every = "1s"` timer.
const TICK_TIMER: &str = "tide_tick";

/// Returns the scheduled time of a tick in milliseconds, or `None` for other events.
fn tick_ms(delivery: &Delivery) -> Option<u64> {
    delivery.key.as_ref().filter(|key| key.scope.contains(TICK_TIMER)).map(|key| key.n)
}

fn last_tick(seen: &[Delivery]) -> Option<u64> {
    seen.iter().filter_map(tick_ms).max()
}

async fn await_tick_after(consumer: &mut Consumer, before: Option<u64>) -> Result<()> {
    loop {
        let log = &consumer.deliveries;
        let received = log.count();
        // This runs after every batch, so it copies the log only once a timer has fired.
        if log.last_instant() > before && last_tick(&log.all()) > before {
            return Ok(());
        }
        consumer.await_more(received).await?;
    }
}

/// Waits until all nodes report the same root and vector, records their states and returns the vector. Checks
/// again after each event, which the timer keeps producing.
async fn settle(
    fleet: &Fleet,
    consumer: &mut Consumer,
    recorder: &Recorder,
) -> Result<VersionVector> {
    let mut states = Vec::new();
    for _ in 0..SETTLE_TICKS_MAX {
        states.clear();
        for agent in &fleet.agents {
            let status = agent.status().await?;
            ensure!(
                status["channels"][0]["channel"] == CHANNEL,
                "{} does not follow {CHANNEL}: {status}",
                agent.name()
            );
            states.push(status);
        }
        let distinct: BTreeSet<_> =
            states.iter().map(|s| (s["root"].to_string(), s["vector"].to_string())).collect();
        if distinct.len() == 1 {
            break;
        }
        let received = consumer.deliveries.count();
        consumer.await_more(received).await?;
    }
    // If the nodes did not converge, invariant I10 reports their states.
    let mut all = VersionVector::default();
    for (node, status) in (0..).zip(&states) {
        recorder.record_final_state(node, status)?;
        all.join(&vector(status)?);
    }
    Ok(all)
}

/// Returns the numbers of distinct acked events and of deliveries.
fn count(history: &History) -> (usize, usize) {
    let mut published = BTreeSet::new();
    let mut delivered = 0;
    for entry in history.entries() {
        match &entry.observation {
            Observation::Published { dot, .. } => {
                published.insert(*dot);
            }
            Observation::Delivered { .. } => delivered += 1,
            _ => {}
        }
    }
    (published.len(), delivered)
}

fn check_run(run: &Run) -> Vec<String> {
    let mut violations: Vec<_> =
        invariant::check(&run.history).iter().map(ToString::to_string).collect();
    violations.extend(check_causes(&run.deliveries));
    violations.extend(check_ticks(&run.deliveries));
    violations
}

/// Checks that each event follows the cause in its payload, independently of version vectors.
fn check_causes(deliveries: &[Vec<Delivery>]) -> Vec<String> {
    let mut violations = Vec::new();
    for (number, deliveries) in deliveries.iter().enumerate() {
        let mut delivered = BTreeSet::new();
        for event in deliveries {
            delivered.insert(event.identity());
            if let Some(cause) = event.payload["cause"].as_str()
                && !delivered.contains(cause)
            {
                let dot = event.dot;
                violations
                    .push(format!("consumer {number} received {dot} before its cause {cause}"));
            }
        }
    }
    violations
}

/// Checks that no tick is missing (`missed = "fire"`) and that all consumers get equal payloads.
fn check_ticks(deliveries: &[Vec<Delivery>]) -> Vec<String> {
    let mut violations = Vec::new();
    let mut payloads: BTreeMap<u64, &serde_json::Value> = BTreeMap::new();
    for (number, deliveries) in deliveries.iter().enumerate() {
        let instants: BTreeSet<u64> = deliveries.iter().filter_map(tick_ms).collect();
        for (at, next) in instants.iter().zip(instants.iter().skip(1)) {
            if next - at != 1_000 {
                violations.push(format!("consumer {number}: no tick between {at} and {next}"));
            }
        }
        for event in deliveries {
            if let Some(instant) = tick_ms(event) {
                let first = payloads.entry(instant).or_insert(&event.payload);
                if **first != event.payload {
                    violations.push(format!("the tick at {instant} has two payloads"));
                }
            }
        }
    }
    violations
}

/// Tests this file's checkers, which cover properties that the shared checkers do not.
#[test]
fn causes_and_ticks_are_checked() -> Result<()> {
    let event = |n: u64, payload: serde_json::Value, tick: Option<u64>| -> Result<Delivery> {
        Ok(Delivery {
            dot: format!("{}-1-{n}", "0a".repeat(16)).parse()?,
            topic: "test.event".to_owned(),
            payload,
            key: tick.map(|n| cairn_gossip::EventKey { scope: format!("timer/{TICK_TIMER}/r"), n }),
            known: VersionVector::default(),
            cursor: "".into(),
        })
    };
    let first = event(1, serde_json::json!({}), None)?;
    let second = event(2, serde_json::json!({ "cause": first.identity() }), None)?;
    ensure!(check_causes(&[vec![first.clone(), second.clone()]]).is_empty());
    ensure!(check_causes(&[vec![second, first]]).len() == 1);
    // Nodes may deliver different copies of a tick, which share only the key.
    let copy = event(3, serde_json::json!({}), Some(1_000))?;
    let other = event(4, serde_json::json!({}), Some(1_000))?;
    let third = event(5, serde_json::json!({ "cause": copy.identity() }), None)?;
    ensure!(check_causes(&[vec![copy, third.clone()], vec![other, third]]).is_empty());
    let tick = |n, at: u64, payload: u64| event(n, serde_json::json!(payload), Some(at));
    ensure!(check_ticks(&[vec![tick(1, 1_000, 1)?, tick(2, 2_000, 2)?]]).is_empty());
    ensure!(check_ticks(&[vec![tick(1, 1_000, 1)?, tick(2, 3_000, 2)?]]).len() == 1);
    ensure!(check_ticks(&[vec![tick(1, 1_000, 1)?], vec![tick(1, 1_000, 2)?]]).len() == 1);
    Ok(())
}
