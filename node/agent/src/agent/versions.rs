//! Keeps version numbers immutable even if the coordinator loses its data: nodes store the digest of each
//! version, and register it again before a new version is accepted.
//!
//! Versions are registered again oldest first, and every node knows the newest ones. A coordinator that has
//! the newest is therefore complete, which a node can check without asking its peers.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use cairn_coordinator::{Coordinator, CoordinatorError, Registered, VersionRecord};
use cairn_gossip::{BundleHead, Directive};
use cairn_merkle::Digest;
use cairn_store::{Store, StoreError};
use futures::future::try_join_all;
use tokio::time::{Instant, sleep};

use super::error::AddBundleError;

use super::handle::AgentHandle;

/// Time that a publish waits for the watching controllers to restore versions that the coordinator lost.
const RESTORE_TIMEOUT: Duration = Duration::from_secs(5);
const POLL_PERIOD: Duration = Duration::from_millis(100);

impl AgentHandle {
    /// Returns the published versions of a rule set. A rebuilt controller learns them from agents after its
    /// coordinator has started, so any that the coordinator is missing are registered first.
    pub async fn versions(
        &self,
        coordinator: &dyn Coordinator,
        ruleset: &str,
    ) -> Result<Vec<VersionRecord>, CoordinatorError> {
        let heads = read(self, Store::heads).await.unwrap_or_default();
        let listed = coordinator.versions(ruleset).await?;
        let is_missing = |head: &BundleHead| {
            head.ruleset == ruleset && listed.iter().all(|one| one.version != head.bundle.version)
        };
        if heads.iter().any(is_missing) && ensure_registered(self, coordinator).await.is_ok() {
            return coordinator.versions(ruleset).await;
        }
        Ok(listed)
    }
}

/// Looks up a version's digest in the local store: in the bundle heads, then in the channel histories.
pub(super) async fn known_digest(
    agent: &AgentHandle,
    ruleset: &str,
    version: &str,
) -> Result<Option<Digest>, AddBundleError> {
    let known = agent.channel_views().await.map_err(AddBundleError::Stopped)?;
    let recorded = known.into_iter().map(|known| known.channel);
    let channels: BTreeSet<String> = recorded.chain(agent.channels().iter().cloned()).collect();
    let (ruleset, version) = (ruleset.to_owned(), version.to_owned());
    read(agent, move |store| {
        if let Some(head) = store.version(&ruleset, &version)? {
            return Ok(Some(head.bundle.digest));
        }
        let of_ruleset =
            |channel: &&String| channel.split_once('/').is_some_and(|(name, _)| name == ruleset);
        for channel in channels.iter().filter(of_ruleset) {
            let history = store.history(channel)?;
            let mut targets =
                history.iter().filter_map(|one| Some(Directive::decode(&one.body).ok()?.target));
            if let Some(target) = targets.find(|target| target.version == version) {
                return Ok(Some(target.digest));
            }
        }
        Ok(None)
    })
    .await
}

/// Waits until a rebuilt or restored controller has heard which versions its fleet has, or has given up.
pub(super) async fn await_recovery(agent: &AgentHandle) -> Result<(), AddBundleError> {
    while agent.status().await?.recovering {
        sleep(POLL_PERIOD).await;
    }
    Ok(())
}

/// Ensures that the coordinator has every version that the fleet knows. After data loss it would otherwise
/// allow a version number to be reused.
pub(super) async fn ensure_registered(
    agent: &AgentHandle,
    coordinator: &dyn Coordinator,
) -> Result<(), AddBundleError> {
    let newest = read(agent, Store::heads).await?;
    // An embedded coordinator has no archive, and no other controller to wait for.
    let timeout = if agent.shared.archiver.is_some() { RESTORE_TIMEOUT } else { Duration::ZERO };
    if wait_for_newest(coordinator, &newest, timeout).await? {
        return Ok(());
    }
    // No other controller restored the versions in time.
    let versions = read(agent, Store::versions).await?;
    Ok(register_missing(coordinator, versions).await?)
}

/// Waits for the coordinator to have the newest versions, which every node knows. False on timeout.
///
/// A missing version means data loss, which may include older versions unknown to this node. The watching
/// controllers register all of them again, newest last.
async fn wait_for_newest(
    coordinator: &dyn Coordinator,
    newest: &[BundleHead],
    timeout: Duration,
) -> Result<bool, CoordinatorError> {
    let deadline = Instant::now() + timeout;
    loop {
        let registered =
            newest.iter().map(|head| coordinator.has_version(&head.ruleset, &head.bundle.version));
        if try_join_all(registered).await?.into_iter().all(|registered| registered) {
            return Ok(true);
        }
        if Instant::now() >= deadline {
            return Ok(false);
        }
        sleep(POLL_PERIOD).await;
    }
}

/// Registers the versions that the coordinator is missing, newest last.
pub(super) async fn register_missing(
    coordinator: &dyn Coordinator,
    versions: Vec<BundleHead>,
) -> Result<(), CoordinatorError> {
    let mut registered: BTreeMap<&str, BTreeSet<String>> = BTreeMap::new();
    for ruleset in versions.iter().map(|head| head.ruleset.as_str()).collect::<BTreeSet<_>>() {
        let records = coordinator.versions(ruleset).await?;
        registered.insert(ruleset, records.into_iter().map(|record| record.version).collect());
    }
    let is_missing = |head: &&BundleHead| {
        !registered
            .get(head.ruleset.as_str())
            .is_some_and(|registered| registered.contains(&head.bundle.version))
    };
    let mut missing: Vec<_> = versions.iter().filter(is_missing).collect();
    missing.sort_by_key(|head| head.published_ms);
    for head in missing {
        let (ruleset, version) = (&head.ruleset, &head.bundle.version);
        match coordinator.register_version(VersionRecord::from(head)).await {
            Ok(Registered::Created) => {
                tracing::info!(ruleset, version, "version registered with the coordinator again")
            }
            Ok(Registered::AlreadySame) => {}
            Ok(Registered::Conflict { existing }) => {
                tracing::error!(
                    ruleset,
                    version,
                    %existing,
                    "version conflict: the coordinator has another digest for this version"
                );
            }
            Err(error @ CoordinatorError::Unreachable { .. }) => return Err(error),
            // The error affects only this version.
            Err(error) => {
                tracing::warn!(
                    ruleset,
                    version,
                    %error,
                    "cannot register the version with the coordinator again; skipped"
                )
            }
        }
    }
    Ok(())
}

/// Reads the store on a blocking thread.
async fn read<T: Send + 'static>(
    agent: &AgentHandle,
    query: impl FnOnce(&Store) -> Result<T, StoreError> + Send + 'static,
) -> Result<T, AddBundleError> {
    let store = agent.shared.store.clone();
    match tokio::task::spawn_blocking(move || query(&store)).await {
        Ok(Ok(found)) => Ok(found),
        Ok(Err(error)) => {
            let (code, reason) = ("store".to_owned(), error.to_string());
            Err(AddBundleError::Rejected { code, reason })
        }
        Err(_) => Err(AddBundleError::Stopped(agent.stopped_error())),
    }
}

#[cfg(test)]
mod tests {
    use cairn_coordinator::embedded::Embedded;
    use cairn_gossip::{BundleRef, Signature};

    use super::*;

    fn head(version: &str, published_ms: u64) -> BundleHead {
        let digest = Digest::of(version.as_bytes());
        BundleHead {
            bundle: BundleRef { digest, version: version.to_owned(), envelope_bytes: 1 },
            ruleset: "hunt".to_owned(),
            published_ms,
            key: [0; 32],
            signature: Signature::default(),
        }
    }

    #[tokio::test]
    async fn only_missing_versions_are_registered() {
        let coordinator = Embedded::in_memory();
        let (kept, lost) = (head("1.0.0", 5), head("1.1.0", 6));
        coordinator.register_version(VersionRecord::from(&kept)).await.unwrap();
        // Other content was registered first. The conflict is logged and does not block later versions.
        let conflict = VersionRecord { digest: Digest::of(b"other"), ..VersionRecord::from(&lost) };
        coordinator.register_version(conflict.clone()).await.unwrap();
        let last = head("1.2.0", 7);
        register_missing(&*coordinator, vec![last.clone(), lost, kept.clone()]).await.unwrap();
        let expected = vec![VersionRecord::from(&kept), conflict, VersionRecord::from(&last)];
        assert_eq!(coordinator.versions("hunt").await, Ok(expected));
    }

    #[tokio::test]
    async fn newest_version_is_registered_last() {
        let coordinator = Embedded::in_memory();
        let all: Vec<_> = (0..30).map(|minor| head(&format!("1.{minor}.0"), minor)).collect();
        let newest = &all[28..];
        let (found, registered) = tokio::join!(
            wait_for_newest(&*coordinator, newest, RESTORE_TIMEOUT),
            register_missing(&*coordinator, all.clone())
        );
        assert_eq!((found, registered), (Ok(true), Ok(())));
        assert_eq!(coordinator.versions("hunt").await.unwrap().len(), all.len());
    }
}
