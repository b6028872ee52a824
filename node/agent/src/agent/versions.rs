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

/// How long whoever publishes waits for those who watch the coordinator to tell it what it lost.
const TOLD_AGAIN_WITHIN: Duration = Duration::from_secs(5);
/// Between two looks at that.
const LOOK_AGAIN: Duration = Duration::from_millis(100);

impl AgentHandle {
    /// The published versions of a rule set. A rebuilt controller learns them from agents after its coordinator has
    /// started, so any that are missing there are registered first.
    ///
    /// # Errors
    /// If the coordinator does not answer.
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
        if heads.iter().any(is_missing) && complete(self, coordinator).await.is_ok() {
            return coordinator.versions(ruleset).await;
        }
        Ok(listed)
    }
}

/// The content of a version, as far as this node knows: of its bundle, or because it was live on a
/// channel.
pub(super) async fn known(
    agent: &AgentHandle,
    ruleset: &str,
    version: &str,
) -> Result<Option<Digest>, AddBundleError> {
    let known = agent.all_known().await.map_err(AddBundleError::Stopped)?;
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

/// Returns once the coordinator has every version that the fleet knows. One that lost its data would
/// take an old number for a new one.
pub(super) async fn complete(
    agent: &AgentHandle,
    coordinator: &dyn Coordinator,
) -> Result<(), AddBundleError> {
    let newest = read(agent, Store::heads).await?;
    if has_newest(coordinator, &newest).await? {
        return Ok(());
    }
    // Nobody else told it.
    let versions = read(agent, Store::versions).await?;
    Ok(tell(coordinator, versions).await?)
}

/// Waits until the coordinator has the newest versions of the fleet, which every node knows. Where one
/// is missing it lost data, and older ones may be missing that this node never heard of: those who
/// watch it tell it all of them, the newest last. False when they do not.
async fn has_newest(
    coordinator: &dyn Coordinator,
    newest: &[BundleHead],
) -> Result<bool, CoordinatorError> {
    let deadline = Instant::now() + TOLD_AGAIN_WITHIN;
    loop {
        let there =
            newest.iter().map(|head| coordinator.has_version(&head.ruleset, &head.bundle.version));
        if try_join_all(there).await?.into_iter().all(|there| there) {
            return Ok(true);
        }
        if Instant::now() >= deadline {
            return Ok(false);
        }
        sleep(LOOK_AGAIN).await;
    }
}

/// Registers those of `versions` that the coordinator lacks, the newest last.
pub(super) async fn tell(
    coordinator: &dyn Coordinator,
    versions: Vec<BundleHead>,
) -> Result<(), CoordinatorError> {
    let mut there: BTreeMap<&str, BTreeSet<String>> = BTreeMap::new();
    for ruleset in versions.iter().map(|head| head.ruleset.as_str()).collect::<BTreeSet<_>>() {
        let records = coordinator.versions(ruleset).await?;
        there.insert(ruleset, records.into_iter().map(|record| record.version).collect());
    }
    let is_missing = |head: &&BundleHead| {
        !there.get(head.ruleset.as_str()).is_some_and(|there| there.contains(&head.bundle.version))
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
            // It stands in the way of nobody but this version.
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

/// Reads the store where that may wait for the disk.
async fn read<T: Send + 'static>(
    agent: &AgentHandle,
    look: impl FnOnce(&Store) -> Result<T, StoreError> + Send + 'static,
) -> Result<T, AddBundleError> {
    let store = agent.shared.store.clone();
    match tokio::task::spawn_blocking(move || look(&store)).await {
        Ok(Ok(found)) => Ok(found),
        Ok(Err(error)) => {
            let (code, reason) = ("store".to_owned(), error.to_string());
            Err(AddBundleError::Rejected { code, reason })
        }
        Err(_) => Err(AddBundleError::Stopped(agent.stopped())),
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
    async fn what_the_coordinator_lost_is_told_again_and_the_rest_is_left_alone() {
        let coordinator = Embedded::in_memory();
        let (kept, lost) = (head("1.0.0", 5), head("1.1.0", 6));
        coordinator.register_version(VersionRecord::from(&kept)).await.unwrap();
        // Somebody was faster with another content: it is told of, and hides no later version.
        let taken = VersionRecord { digest: Digest::of(b"other"), ..VersionRecord::from(&lost) };
        coordinator.register_version(taken.clone()).await.unwrap();
        let last = head("1.2.0", 7);
        tell(&*coordinator, vec![last.clone(), lost, kept.clone()]).await.unwrap();
        let expected = vec![VersionRecord::from(&kept), taken, VersionRecord::from(&last)];
        assert_eq!(coordinator.versions("hunt").await, Ok(expected));
    }

    #[tokio::test]
    async fn whoever_finds_the_newest_version_finds_all_others() {
        let coordinator = Embedded::in_memory();
        let all: Vec<_> = (0..30).map(|minor| head(&format!("1.{minor}.0"), minor)).collect();
        let newest = &all[28..];
        let (found, told) =
            tokio::join!(has_newest(&*coordinator, newest), tell(&*coordinator, all.clone()));
        assert_eq!((found, told), (Ok(true), Ok(())));
        assert_eq!(coordinator.versions("hunt").await.unwrap().len(), all.len());
    }
}
