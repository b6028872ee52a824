//! The bridge: the Kubernetes controller that applies `RulesetRelease` objects to the fleet.
//!
//! Helm, `kubectl patch`, Argo CD and Flux all modify one small object, which the bridge watches. Each
//! change is applied once and recorded like any other rollout, and the object's status reports its
//! progress. A change is a new `metadata.uid` or `metadata.generation`. The bridge does not revert other
//! changes to the channel: an unchanged object never overrides a `cairn rollback`.
//!
//! Several bridges may run at once. The channel's own record identifies the object change that each
//! directive applied, so a bridge sees there what the others have done.

mod object;
mod reconcile;
mod server;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use cairn_client::Client;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

use self::reconcile::Releasing;
use self::server::Change;

pub use self::object::RulesetRelease;
pub use self::server::{Account, Server, ServerError};

/// How long a watch may be silent before everything is read again. An API server whose own etcd hangs keeps
/// a watch open and tells nothing; a list says so.
const SILENCE_MAX: Duration = Duration::from_secs(5);
/// Pause before the API server is asked again after it failed: at first, and at most.
const RETRY_MIN: Duration = Duration::from_millis(50);
const RETRY_MAX: Duration = Duration::from_secs(1);

/// What it takes to release for others.
pub struct Bridge {
    /// Where the objects are.
    pub server: Server,
    /// The agent that releases go through.
    pub agent: Client,
    /// Where the operator's key is that signs them.
    pub keys: PathBuf,
}

/// One object that is followed until it is dropped.
struct Followed {
    object: watch::Sender<RulesetRelease>,
    task: JoinHandle<()>,
}

impl Drop for Followed {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Bridge {
    /// Follows all objects for as long as it is polled.
    pub async fn run(self) {
        let bridge = Arc::new(self);
        let mut followed = BTreeMap::new();
        let (mut told, mut pause) = (None, RETRY_MIN);
        loop {
            let Err(error) = bridge.follow(&mut followed, &mut told).await else {
                pause = RETRY_MIN;
                continue;
            };
            let text = error.to_string();
            if told.as_ref() != Some(&text) {
                tracing::warn!(
                    error = text,
                    hint = error.hint(),
                    "cannot list or watch objects on the API server"
                );
                told = Some(text);
            }
            sleep(pause).await;
            pause = (pause * 2).min(RETRY_MAX);
        }
    }

    /// Reads all objects, then follows their changes until the API server ends that or is silent.
    async fn follow(
        self: &Arc<Bridge>,
        followed: &mut BTreeMap<String, Followed>,
        told: &mut Option<String>,
    ) -> Result<(), ServerError> {
        let (objects, version) = self.server.list().await?;
        if told.take().is_some() {
            tracing::info!("the API server is reachable again");
        }
        followed.retain(|name, _| objects.iter().any(|object| object.name() == name));
        for object in objects {
            self.changed(followed, object).await;
        }
        let mut changes = self.server.watch(&version).await?;
        while let Ok(change) = timeout(SILENCE_MAX, changes.next()).await {
            let Some(change) = change? else { break };
            self.changed(followed, change).await;
        }
        Ok(())
    }

    async fn changed(
        self: &Arc<Bridge>,
        followed: &mut BTreeMap<String, Followed>,
        change: Change,
    ) {
        match change {
            Change::Is(object) => self.take(followed, *object),
            Change::Gone(name) => drop(followed.remove(&name)),
            Change::Unreadable(object) => {
                followed.remove(&object.metadata.name);
                reconcile::refuse(&self.server, &object).await;
            }
        }
    }

    /// Hands an object to who follows it. Only a change of what it asks for is news; its status is our own.
    fn take(self: &Arc<Bridge>, followed: &mut BTreeMap<String, Followed>, new: RulesetRelease) {
        let name = new.metadata.name.clone();
        if let Some(known) = followed.get(&name) {
            known.object.send_if_modified(|object| {
                let is_news = object.change() != new.change();
                *object = new;
                is_news
            });
            return;
        }
        let (object, changes) = watch::channel(new);
        let task = tokio::spawn(Releasing::new(self.clone()).follow(changes));
        followed.insert(name, Followed { object, task });
    }
}
