//! A scenario's event load: its publishers and consumers, and the history that they record.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use anyhow::{Context, Result};
use cairn_chaos::history::{CursorMode, Observation};
use cairn_chaos::invariant::i1_no_duplicate;
use tokio::task::{AbortHandle, JoinError, JoinSet};
use tokio::time::{Instant, sleep, timeout_at};

use crate::fleet::Fleet;
use crate::host::{Host, POLL_INTERVAL};
use crate::outcome::{REQUESTS, TIMED_OUT};
use crate::scenario::Scenario;
use crate::violation::Finding;
use cairn_fixtures::consumer::{Consumer, DeliveryLog};
use cairn_fixtures::fleet::CHANNEL;
use cairn_fixtures::publisher::{Plan, publish};
use cairn_fixtures::reader::{ActiveVersion, read_versions};
use cairn_fixtures::recorder::Recorder;

pub(crate) struct Load {
    pub(crate) recorder: Recorder,
    /// By host. They present their cursors, and follow their host from pod to pod.
    consumers: BTreeMap<u8, Consumer>,
    /// The consumers that rely on their agent's stored cursor. Lost disks may make them miss events, so
    /// they have their own history.
    _stored: Vec<Consumer>,
    stored_recorder: Recorder,
    publishers: RefCell<JoinSet<Result<()>>>,
    publisher_handles: BTreeMap<u8, AbortHandle>,
    accepted_count: Arc<AtomicUsize>,
    _readers: JoinSet<()>,
}

impl Load {
    pub(crate) fn start(scenario: &Scenario, fleet: &Fleet) -> Result<Load> {
        let (layout, load) = (scenario.layout(), &scenario.load);
        let [recorder, stored_recorder] = [(); 2].map(|()| Recorder::default());
        let (mut consumers, mut stored, mut readers) =
            (BTreeMap::new(), Vec::new(), JoinSet::new());
        for host in fleet.hosts().iter().filter(|host| layout.serves_channel(host.number)) {
            let start = |mode, recorder: &Recorder| {
                Consumer::start_with(mode, host.number.into(), host.api.clone(), recorder.clone())
            };
            consumers.insert(host.number, start(CursorMode::WithEffect, &recorder));
            if layout.has_games() {
                stored.push(start(CursorMode::ByNode, &stored_recorder));
            }
            readers.spawn(record_versions(host, recorder.clone()));
        }
        let (mut publishers, mut publisher_handles) = (JoinSet::new(), BTreeMap::new());
        let accepted_count = Arc::default();
        let interval = Duration::from_secs(load.publishers.into()).checked_div(load.events);
        for (host, interval) in layout.publishers(load.publishers).zip(interval.iter().cycle()) {
            let plan = Plan {
                node: host.into(),
                event_count: usize::try_from(load.duration.as_nanos() / interval.as_nanos())?,
                interval: *interval,
                filler_bytes: load.bytes,
                has_keys: layout.has_games(),
                deliveries: consumers[&host].deliveries.clone(),
                recorder: recorder.clone(),
            };
            let publisher =
                publish(plan, fleet.host(host).api.clone(), Arc::clone(&accepted_count));
            publisher_handles.insert(host, publishers.spawn(publisher));
        }
        Ok(Load {
            recorder,
            consumers,
            _stored: stored,
            stored_recorder,
            publishers: RefCell::new(publishers),
            publisher_handles,
            accepted_count,
            _readers: readers,
        })
    }

    pub(crate) fn accepted_count(&self) -> usize {
        self.accepted_count.load(Ordering::Relaxed)
    }

    pub(crate) fn deliveries(&self) -> impl Iterator<Item = &DeliveryLog> {
        self.consumers.values().map(|consumer| &consumer.deliveries)
    }

    /// Returns the latest timer instant that any consumer has received.
    pub(crate) fn last_instant(&self) -> Option<u64> {
        self.deliveries().filter_map(DeliveryLog::last_instant).max()
    }

    pub(crate) fn stop_publisher(&self, host: u8) {
        self.publisher_handles.get(&host).into_iter().for_each(AbortHandle::abort);
    }

    /// Waits for the publishers, and returns a finding for each failure.
    pub(crate) async fn await_publishers(&self, end: Instant) -> Vec<Finding> {
        let (mut publishers, mut failures) = (self.publishers.take(), Vec::new());
        while let Ok(Some(finished)) = timeout_at(end, publishers.join_next()).await {
            // A `lose` step cancels the publishers of its hosts.
            if !finished.as_ref().is_err_and(JoinError::is_cancelled) {
                let published = finished.context("a game").flatten();
                failures.extend(published.err().map(|failure| format!("{failure:#}")));
            }
        }
        failures.extend((0..publishers.len()).map(|_| format!("a game {TIMED_OUT}")));
        failures.into_iter().map(|message| Finding::new(REQUESTS.0, message)).collect()
    }

    /// Returns the first event that was delivered again although its agent had stored a later cursor.
    pub(crate) fn check_stored_cursors(&self) -> Option<Finding> {
        let mut found = Vec::new();
        i1_no_duplicate::check(&self.stored_recorder.history(), &mut found);
        found.first().map(|first| Finding::new("I1.stored_cursor", first.to_string()))
    }
}

/// Records every version that a host activates, across restarts.
fn record_versions(host: &Host, recorder: Recorder) -> impl Future<Output = ()> + Send + use<> {
    let (mut api, node) = (host.api.clone(), Arc::clone(&host.node));
    async move {
        loop {
            let now = api.wait_for(Option::is_some).await.map(|now| now.clone());
            let Ok(Some(endpoint)) = now else { return };
            let record = |now: ActiveVersion| {
                recorder.record(Observation::Activated {
                    node: node.load(Ordering::Relaxed),
                    channel: CHANNEL.to_owned(),
                    generation: now.generation,
                    target: now.digest,
                    intact: true,
                });
                Ok(())
            };
            // Returns when the agent exits. The loop then reconnects to the restarted agent.
            let _ = read_versions(endpoint, record).await;
            sleep(POLL_INTERVAL).await;
        }
    }
}
