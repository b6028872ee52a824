//! Keeps version numbers immutable even if the coordinator loses its data: nodes store the digest of each
//! version, and register it again before a new version is accepted.
//!
//! Versions are registered again oldest first, and every node knows the newest ones. A coordinator that has
//! the newest is therefore complete, which a node can check without asking its peers.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use cairn_coordinator::{Coordinator, CoordinatorError, Registered, VersionRecord};
use cairn_gossip::BundleHead;
use futures::future::try_join_all;
use tokio::time::{Instant, sleep};

/// Time that a publish waits for the watching controllers to restore versions that the coordinator lost.
pub(crate) const RESTORE_TIMEOUT: Duration = Duration::from_secs(5);
pub(crate) const POLL_PERIOD: Duration = Duration::from_millis(100);

/// Waits for the coordinator to have the newest versions, which every node knows. False on timeout.
///
/// A missing version means data loss, which may include older versions unknown to this node. The watching
/// controllers register all of them again, newest last.
pub(crate) async fn wait_for_newest(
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
pub(crate) async fn register_missing(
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

#[cfg(test)]
mod tests {
    use cairn_coordinator::embedded::Embedded;
    use cairn_gossip::{BundleRef, Signature};
    use cairn_merkle::Digest;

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
