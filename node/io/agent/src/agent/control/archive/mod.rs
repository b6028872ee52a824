//! Reconciles the archive in etcd with this controller's state. `cairn_control::archive` makes the decisions.
//!
//! Every pass reads etcd, compares, and applies the difference, so it can be interrupted and repeated at any
//! time. Controllers that watch etcd run the passes after each change and periodically; the others only on
//! request.

mod census;
mod content;
mod kills;
mod records;
mod rollouts;
mod timers;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use cairn_control::Snapshot;
use cairn_control::archive::identity::{self, Claim, FleetMismatch, Pin};
use cairn_control::health::durability;
use cairn_coordinator::etcd::{Archive, Mirror};
use cairn_coordinator::{Coordinator, CoordinatorError};
use cairn_gossip::{BundleHead, Notice};
use cairn_merkle::Digest;
use cairn_store::{Store, StoreError};
use cairn_trust::identity::Verifier;
use cairn_types::durability::SkippedRecord;
use cairn_types::text::with_sources;
use tokio::sync::{Notify, mpsc, oneshot};

use crate::agent::interface::event::{Event, Request};
use crate::agent::state::kill_history::KillHistory;

/// Delay of the passes that follow a directive, so that they do not compete with its propagation. Durability
/// does not depend on them: the channel's record and its version are stored separately.
const DIRECTIVE_DELAY: Duration = Duration::from_millis(250);

/// A failed reconciliation pass.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ArchiveError {
    #[error("the etcd prefix {0}")]
    Foreign(#[from] FleetMismatch),
    #[error(transparent)]
    Coordinator(#[from] CoordinatorError),
    #[error("{0}")]
    Local(String),
}

/// The result of a pass, with the invalid records that it skipped.
type Outcome = Result<Vec<SkippedRecord>, ArchiveError>;

/// Runs the reconciliation passes.
pub(crate) struct Archiver {
    archive: Archive,
    coordinator: Arc<dyn Coordinator>,
    /// Weak, so that the agent stops when its last handle is dropped.
    events: mpsc::WeakSender<Event>,
    store: Store,
    kill_history: KillHistory,
    verifier: Arc<Verifier>,
    archive_verifier: Verifier,
    budget_bytes: u64,
    fleet_pin: Pin,
    work: Mutex<Work>,
    records_changed: Notify,
    content_changed: Notify,
    content_needed: Notify,
    channels_changed: Notify,
    kills_changed: Notify,
    notices: tokio::sync::Mutex<Mirror>,
    /// Held during a pass over the content.
    content: tokio::sync::Mutex<content::PassState>,
}

#[derive(Default)]
struct Work {
    /// Whether the control plane has been given the stored census.
    is_census_loaded: bool,
    /// The census that etcd is known to have.
    census: Option<bytes::Bytes>,
    synced_histories: BTreeSet<String>,
    history_progress: BTreeMap<String, cairn_control::archive::history::Progress>,
    /// The versions that the last pass over the content left in etcd.
    stored_versions: BTreeSet<Digest>,
    /// The versions to read from etcd.
    restores: BTreeSet<Digest>,
    /// The last message logged for each part.
    logged: BTreeMap<String, Result<Vec<SkippedRecord>, String>>,
}

impl Archiver {
    /// Returns `None` for a coordinator without an archive.
    pub(crate) fn new(
        coordinator: &Arc<dyn Coordinator>,
        events: mpsc::WeakSender<Event>,
        store: Store,
        kill_history: KillHistory,
        verifier: Arc<Verifier>,
        budget_bytes: u64,
        fleet_pin: Pin,
    ) -> Option<Arc<Archiver>> {
        Some(Arc::new(Archiver {
            archive: coordinator.archive()?,
            coordinator: coordinator.clone(),
            events,
            store,
            kill_history,
            archive_verifier: verifier.accepting_revoked(),
            verifier,
            budget_bytes,
            fleet_pin,
            work: Mutex::default(),
            records_changed: Notify::new(),
            content_changed: Notify::new(),
            content_needed: Notify::new(),
            channels_changed: Notify::new(),
            kills_changed: Notify::new(),
            notices: tokio::sync::Mutex::default(),
            content: tokio::sync::Mutex::default(),
        }))
    }

    pub(crate) fn budget_bytes(&self) -> u64 {
        self.budget_bytes
    }

    /// Returns whether this node's key list authorizes `record`.
    pub(crate) fn accepts(&self, record: &cairn_gossip::ChannelRecord) -> bool {
        record.check(&*self.verifier).is_ok()
    }

    fn work(&self) -> MutexGuard<'_, Work> {
        self.work.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Schedules a full reconciliation, after etcd recovers or loses its data, or this node becomes the
    /// leader.
    pub(crate) fn all_changed(&self) {
        self.work().synced_histories.clear();
        self.work().history_progress.clear();
        self.work().census = None;
        self.notices_changed();
        self.kills_changed();
        self.bundles_changed();
    }

    pub(crate) fn notices_changed(&self) {
        self.records_changed.notify_one();
    }

    /// Schedules the passes for a new directive. A `target` that may be missing from etcd is stored at once.
    pub(crate) fn channel_changed(&self, channel: &str, target: &Digest, is_archiver: bool) {
        self.work().synced_histories.remove(channel);
        self.channels_changed.notify_one();
        // A new controller that finds the fleet's id without a census waits for hosts.
        if is_archiver && self.work().census.is_none() {
            self.records_changed.notify_one();
        }
        if is_archiver && !self.work().stored_versions.contains(target) {
            self.bundles_changed();
        }
    }

    pub(crate) fn bundles_changed(&self) {
        self.content_changed.notify_one();
    }

    /// Schedules a restore from etcd of a version that no peer supplies.
    pub(crate) fn request_restore(&self, digest: Digest) {
        self.work().restores.insert(digest);
        self.content_needed.notify_one();
    }

    /// Runs the background passes, until the prefix turns out to belong to another fleet.
    pub(crate) async fn run(&self) -> FleetMismatch {
        let deferred = async {
            loop {
                self.channels_changed.notified().await;
                tokio::time::sleep(DIRECTIVE_DELAY).await;
                self.records_changed.notify_one();
                self.bundles_changed();
            }
        };
        tokio::select! {
            never = deferred => never,
            foreign = self.maintain_records() => foreign,
            foreign = self.maintain_kills() => foreign,
            foreign = self.maintain_content() => foreign,
            foreign = self.restore_content() => foreign,
        }
    }

    /// Checks that the prefix belongs to this fleet, and claims it if it is unowned. With `has_release`, a
    /// fleet without an id is assigned one.
    ///
    /// If etcd rejects the request, the error is reported and the fleet continues without the identity check.
    pub(crate) async fn verify_fleet(&self, has_release: bool) -> Result<(), ArchiveError> {
        let claimed = self.claim(has_release).await;
        match &claimed {
            Err(ArchiveError::Foreign(foreign)) => {
                self.load_census(false, has_release).await?;
                self.send(Request::ForeignCoordinator(Some(foreign.to_string()))).await?
            }
            Ok(_) | Err(ArchiveError::Coordinator(CoordinatorError::Refused { .. })) => {
                self.load_census(claimed.is_ok(), has_release).await?;
                self.send(Request::ForeignCoordinator(None)).await?
            }
            Err(_) => {}
        }
        match self.report("identity", claimed).await {
            Err(ArchiveError::Coordinator(CoordinatorError::Refused { .. })) => Ok(()),
            reported => reported,
        }
    }

    async fn claim(&self, has_release: bool) -> Outcome {
        let new_id =
            self.fleet_pin.initial_id(self.coordinator.new_fleet_id()).filter(|_| has_release);
        loop {
            let stored = self.archive.get_pair(identity::KEYS).await?;
            let own = self.request(|reply| Request::JoinFleet { fleet: None, reply }).await??;
            let Claim { fleet, create, skipped } =
                identity::claim(self.verifier.cluster(), own, new_id, &stored)?;
            if fleet != own {
                self.request(|reply| Request::JoinFleet { fleet, reply }).await??;
            }
            let Some((key, value)) = create else { return Ok(skipped) };
            self.archive.create(&key, &value).await?;
            self.all_changed();
        }
    }

    /// Reports the outcome of a pass over a part of the archive, and returns its error.
    async fn report(&self, part: &str, outcome: Outcome) -> Result<(), ArchiveError> {
        let result = match &outcome {
            Ok(skipped) => Ok(skipped.clone()),
            // The watch reports both.
            Err(
                ArchiveError::Foreign(_)
                | ArchiveError::Coordinator(CoordinatorError::Unreachable { .. }),
            ) => {
                return outcome.map(drop);
            }
            Err(error) => Err(error.to_string()),
        };
        self.log(part, &result);
        self.send(Request::ArchiveResult(durability::Event::Checked {
            part: part.to_owned(),
            result,
        }))
        .await?;
        outcome.map(drop)
    }

    fn log(&self, part: &str, result: &Result<Vec<SkippedRecord>, String>) {
        let logged = &mut self.work().logged;
        if logged.remove(part).as_ref() != Some(result) {
            match result.as_deref() {
                Ok([]) => {}
                Ok(all @ [SkippedRecord { key, reason }, ..]) => {
                    tracing::error!(
                        key,
                        reason,
                        count = all.len(),
                        "invalid record in etcd skipped"
                    );
                }
                Err(error) => {
                    tracing::error!(part, error, "cannot store the fleet's state in etcd")
                }
            }
        }
        if *result != Ok(Vec::new()) {
            logged.insert(part.to_owned(), result.clone());
        }
    }

    /// Applies records from the archive, and returns this node's state afterwards.
    async fn apply_records(
        &self,
        notices: Vec<Notice>,
        heads: Vec<BundleHead>,
    ) -> Result<Snapshot, ArchiveError> {
        self.request(|reply| Request::Restore { notices, heads, reply }).await
    }

    async fn snapshot(&self) -> Result<Snapshot, ArchiveError> {
        self.apply_records(Vec::new(), Vec::new()).await
    }

    async fn send(&self, request: Request) -> Result<(), ArchiveError> {
        let events = self.events.upgrade().ok_or_else(stopped)?;
        events.send(Event::Request(request)).await.map_err(|_| stopped())
    }

    async fn request<T>(
        &self,
        request: impl FnOnce(oneshot::Sender<T>) -> Request,
    ) -> Result<T, ArchiveError> {
        let (reply, response) = oneshot::channel();
        self.send(request(reply)).await?;
        response.await.map_err(|_| stopped())
    }

    /// Runs a store operation on a blocking thread.
    async fn with_store<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Store) -> Result<T, StoreError> + Send + 'static,
    ) -> Result<T, ArchiveError> {
        let store = self.store.clone();
        let done =
            tokio::task::spawn_blocking(move || work(&store)).await.map_err(|_| stopped())?;
        done.map_err(|error| ArchiveError::Local(with_sources(&error)))
    }
}

fn stopped() -> ArchiveError {
    ArchiveError::Local("the agent is stopping".to_owned())
}
