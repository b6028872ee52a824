//! Load during the upgrade: every host publishes events, consumes all events and evaluates rules.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use cairn_chaos::history::Observation;
use cairn_chaos::invariant;
use cairn_harness::http::{Connection, Endpoint};
use cairn_tests::check::until;
use cairn_tests::consumer::Consumer;
use cairn_tests::fleet::Fleet;
use cairn_tests::publisher::{Plan, publish};
use cairn_tests::recorder::{Recorder, vector};
use serde_json::Value;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::cluster::{REQUEST, TIMEOUT};

/// Each event costs a poll and an ack at every host, so a higher rate saturates two cores.
const EVENT_INTERVAL: Duration = Duration::from_millis(400);
const EVALUATION_INTERVAL: Duration = Duration::from_millis(50);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

pub(super) struct Load {
    recorder: Recorder,
    consumers: Vec<Consumer>,
    /// Publishers and evaluators. They run until they fail or are aborted.
    clients: JoinSet<Result<()>>,
    /// The successful requests of each client.
    counters: Vec<Arc<AtomicUsize>>,
}

impl Load {
    pub(super) fn start(fleet: &Fleet) -> Load {
        let recorder = Recorder::default();
        let (mut consumers, mut clients, mut counters) = (Vec::new(), JoinSet::new(), Vec::new());
        for (node, agent) in (0..).zip(&fleet.agents) {
            let consumer = Consumer::start(node, agent.api_watch(), recorder.clone());
            let plan = Plan {
                node,
                event_count: usize::MAX,
                interval: EVENT_INTERVAL,
                filler_bytes: 100,
                has_keys: false,
                deliveries: consumer.deliveries.clone(),
                recorder: recorder.clone(),
            };
            let (published, evaluated) = (Arc::default(), Arc::default());
            clients.spawn(publish(plan, agent.api_watch(), Arc::clone(&published)));
            clients.spawn(evaluate(node, agent.api_watch(), Arc::clone(&evaluated)));
            counters.extend([published, evaluated]);
            consumers.push(consumer);
        }
        Load { recorder, consumers, clients, counters }
    }

    /// Waits until every publisher, evaluator and consumer has made progress.
    pub(super) async fn await_progress(&mut self) -> Result<()> {
        let before = self.counts();
        until("the load makes progress", async || {
            if let Some(result) = self.clients.try_join_next() {
                result??;
                bail!("a client ended");
            }
            Ok(self.counts().iter().zip(&before).all(|(now, before)| now > before))
        })
        .await
    }

    fn counts(&self) -> Vec<usize> {
        let requests = self.counters.iter().map(|counter| counter.load(Ordering::Relaxed));
        requests.chain(self.consumers.iter().map(|consumer| consumer.deliveries.count())).collect()
    }

    /// Stops the load and checks the simulation's invariants: no event was lost, duplicated or reordered.
    pub(super) async fn verify(mut self, fleet: &Fleet) -> Result<()> {
        self.await_progress().await?;
        self.clients.shutdown().await;
        self.recorder.record(Observation::FaultsEnded);
        // A request that was in flight may still add an event, so keep the statuses that agreed.
        let agree = |statuses: &[(usize, Value)]| {
            let same = |field| statuses.iter().all(|(_, one)| one[field] == statuses[0].1[field]);
            same("root") && same("vector")
        };
        let statuses = fleet.until("all agents have the same events", agree).await?;
        for (node, (_, status)) in (0..).zip(&statuses) {
            self.recorder.record_final_state(node, status)?;
        }
        let events = vector(&statuses[0].1)?;
        for consumer in &mut self.consumers {
            timeout(TIMEOUT, consumer.await_all(&events))
                .await
                .context("a consumer is missing events")??;
        }
        let violations = invariant::check(&self.recorder.history_until(&events));
        let violations: Vec<_> = violations.iter().map(ToString::to_string).collect();
        ensure!(violations.is_empty(), "{}", violations.join("\n"));
        Ok(())
    }
}

/// Evaluates continuously. No request may fail between an agent's readiness and its stop signal.
async fn evaluate(
    node: u32,
    mut api: watch::Receiver<Option<Endpoint>>,
    successes: Arc<AtomicUsize>,
) -> Result<()> {
    loop {
        let endpoint = api.wait_for(Option::is_some).await?.clone().context("an endpoint")?;
        let Err(error) = evaluate_at(Connection::new(endpoint), &successes).await;
        if !api.has_changed()? {
            return Err(error.context(format!("an evaluation at host {node}")));
        }
    }
}

async fn evaluate_at(
    mut connection: Connection,
    successes: &AtomicUsize,
) -> Result<std::convert::Infallible> {
    while connection.send("GET", "/readyz", &[], "").await?.status != 200 {
        sleep(POLL_INTERVAL).await;
    }
    loop {
        let response = connection.send("POST", "/v1/evaluate", &[], REQUEST).await?.ok()?;
        let fired = response["results"][0]["fired"].as_array();
        ensure!(fired.is_some_and(|rules| rules.contains(&"reward".into())), "{response}");
        successes.fetch_add(1, Ordering::Relaxed);
        sleep(EVALUATION_INTERVAL).await;
    }
}
