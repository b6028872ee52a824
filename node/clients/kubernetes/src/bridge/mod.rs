//! The bridge: the Kubernetes controller that applies `RulesetRelease` objects to the fleet.
//!
//! Helm, `kubectl patch`, Argo CD and Flux all modify one small object, which the bridge watches. Each
//! change is applied once and recorded like any other rollout, and the object's status reports its
//! progress. A change is a new `metadata.uid` or `metadata.generation`. The bridge does not revert other
//! changes to the channel: an unchanged object never overrides a `cairn rollback`. A staged rollout that its
//! object no longer requests returns to its baseline.
//!
//! Several bridges may run at once. The coordinator's compare-and-swap admits one of their directives, and its
//! reason identifies the change that it applied. [`cairn_bridge`] makes all decisions, including which
//! bridge writes the status.

mod breaks;
mod findings;
mod health;
mod object;
mod reconcile;
mod retry;
mod server;
mod status;
mod strategy;
mod watch;
mod withdrawals;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use cairn_bridge::Site;
use cairn_client::Client;
use tokio::sync::Notify;
use tokio::sync::watch::{Sender, channel};
use tokio::task::JoinHandle;

use self::object::RulesetRelease;
use self::watch::Event;

pub use self::server::{Account, Server, ServerError};

/// Maximum time that a withdrawal waits for a reconciler's first attempt, which may replace the rollout.
const FIRST_ATTEMPT_MAX: Duration = Duration::from_secs(1);

/// The controller's connections and credentials.
pub struct Bridge {
    /// The API server that stores the objects.
    pub server: Server,
    /// The agent to which directives are submitted.
    pub agent: Client,
    /// The directory with the signing key.
    pub keys: PathBuf,
}

/// The task that reconciles one generation of an object. Dropping it cancels the task.
struct Reconciler {
    object: Sender<RulesetRelease>,
    task: JoinHandle<()>,
    /// Start time of the first attempt; `None` once that attempt has ended.
    starting: Option<Instant>,
}

impl Drop for Reconciler {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// The state that the tasks of a running bridge share.
struct Shared {
    bridge: Bridge,
    site: Mutex<Site>,
    /// Keyed by object name.
    reconcilers: Mutex<BTreeMap<String, Reconciler>>,
    /// Signals that a rollout may have lost its object.
    changed: Notify,
}

impl Bridge {
    /// Reconciles all objects until the future is dropped.
    pub async fn run(self) {
        let shared = Arc::new(Shared {
            site: Mutex::new(self.server.site()),
            bridge: self,
            reconcilers: Mutex::default(),
            changed: Notify::new(),
        });
        let running = Running(shared);
        let Bridge { server, agent, .. } = &running.0.bridge;
        let watching = watch::run(server, |event| running.0.handle(event));
        tokio::join!(watching, withdrawals::run(&running.0), findings::run(server, agent));
    }
}

/// Cancels the reconcilers when it is dropped. They would otherwise keep their own handles alive.
struct Running(Arc<Shared>);

impl Drop for Running {
    fn drop(&mut self) {
        self.0.reconcilers().clear();
    }
}

impl Shared {
    fn site(&self) -> MutexGuard<'_, Site> {
        self.site.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn reconcilers(&self) -> MutexGuard<'_, BTreeMap<String, Reconciler>> {
        self.reconcilers.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn handle(self: &Arc<Shared>, event: Event) {
        match event {
            Event::Listed(objects) => {
                self.reconcilers()
                    .retain(|name, _| objects.iter().any(|one| one.metadata.name == *name));
                objects.into_iter().for_each(|object| self.apply(object));
                self.changed.notify_one();
            }
            Event::Applied(object) => self.apply(*object),
            Event::Deleted(object) => {
                self.reconcilers().remove(&object.metadata.name);
                self.changed.notify_one();
            }
        }
    }

    /// Passes an object to its reconciler. A new generation replaces the reconciler without waiting for a
    /// directive in flight; see `Request::is_recorded`.
    fn apply(self: &Arc<Shared>, new: RulesetRelease) {
        self.site().observe(&new.origin());
        let (mut all, name) = (self.reconcilers(), new.metadata.name.clone());
        match all.get(&name).filter(|known| known.object.borrow().change_id() == new.change_id()) {
            Some(known) => drop(known.object.send_replace(new)),
            None => {
                let (object, updates) = channel(new);
                let task = tokio::spawn(reconcile::run(self.clone(), updates));
                all.insert(name, Reconciler { object, task, starting: Some(Instant::now()) });
            }
        }
    }

    /// Returns the objects as the watch last reported them.
    fn watched(&self) -> Vec<RulesetRelease> {
        self.reconcilers().values().map(|one| one.object.borrow().clone()).collect()
    }

    /// Returns whether the first attempt to release an object's current generation is still pending.
    fn is_starting(&self, name: &str) -> bool {
        let since = self.reconcilers().get(name).and_then(|known| known.starting);
        since.is_some_and(|since| since.elapsed() < FIRST_ATTEMPT_MAX)
    }

    /// Records the end of an attempt to release an object.
    fn record_attempt(&self, name: &str) {
        if self.reconcilers().get_mut(name).and_then(|known| known.starting.take()).is_some() {
            self.changed.notify_one();
        }
    }
}
