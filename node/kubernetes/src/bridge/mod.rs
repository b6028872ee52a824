//! The bridge: the Kubernetes controller that applies `RulesetRelease` objects to the fleet.
//!
//! Helm, `kubectl patch`, Argo CD and Flux all modify one small object, which the bridge watches. Each
//! change is applied once and recorded like any other rollout, and the object's status reports its
//! progress. A change is a new `metadata.uid` or `metadata.generation`. The bridge does not revert other
//! changes to the channel: an unchanged object never overrides a `cairn rollback`.
//!
//! Several bridges may run at once. The coordinator's compare-and-swap admits one of their directives, and its
//! reason identifies the change that it applied. [`cairn_control::bridge`] makes all decisions, including which
//! bridge writes the status.

mod breaks;
mod object;
mod reconcile;
mod retry;
mod server;
mod status;
mod strategy;
mod watch;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use cairn_client::Client;
use tokio::sync::watch::{Sender, channel};
use tokio::task::JoinHandle;

use self::object::RulesetRelease;
use self::watch::Event;

pub use self::server::{Account, Server, ServerError};

/// The controller's connections and credentials.
pub struct Bridge {
    /// The API server that stores the objects.
    pub server: Server,
    /// The agent that releases go through.
    pub agent: Client,
    /// The directory with the key that signs them.
    pub keys: PathBuf,
}

/// The task that reconciles one generation of an object. Dropping it cancels the task.
struct Reconciler {
    object: Sender<RulesetRelease>,
    task: JoinHandle<()>,
}

impl Drop for Reconciler {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Bridge {
    /// Reconciles all objects for as long as it is polled.
    pub async fn run(self) {
        let bridge = Arc::new(self);
        let mut reconcilers = BTreeMap::new();
        watch::run(&bridge.server, |event| match event {
            Event::Listed(objects) => {
                reconcilers.retain(|name, _| objects.iter().any(|one| one.metadata.name == *name));
                objects.into_iter().for_each(|object| bridge.apply(&mut reconcilers, object));
            }
            Event::Applied(object) => bridge.apply(&mut reconcilers, *object),
            Event::Deleted(object) => drop(reconcilers.remove(&object.metadata.name)),
        })
        .await;
    }

    /// Passes an object to its reconciler. A new generation replaces the reconciler without waiting for a
    /// directive in flight; see `Request::is_recorded`.
    fn apply(self: &Arc<Bridge>, all: &mut BTreeMap<String, Reconciler>, new: RulesetRelease) {
        let name = new.metadata.name.clone();
        match all.get(&name).filter(|known| known.object.borrow().change() == new.change()) {
            Some(known) => drop(known.object.send_replace(new)),
            None => {
                let (object, updates) = channel(new);
                let task = tokio::spawn(reconcile::run(self.clone(), updates));
                all.insert(name, Reconciler { object, task });
            }
        }
    }
}
