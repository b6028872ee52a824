//! The node registry: each node's address on its own lease.

use std::sync::Arc;
use std::time::Duration;

use etcd_client::PutOptions;
use tokio::sync::oneshot;
use tokio::time::sleep;

use super::backoff::Backoff;
use super::lease::Lease;
use super::link::Link;
use crate::{CoordinatorError, Registration};

/// Backoff between registration attempts.
const BACKOFF: Backoff = Backoff::between(Duration::from_millis(500), Duration::from_secs(10));

/// Writes the record and keeps it alive until the registration is dropped. Returns after the first attempt,
/// even if it failed, so that an agent can start without etcd.
pub(super) async fn register(link: Arc<Link>, key: String, value: Vec<u8>) -> Registration {
    let lease = put(&link, &key, &value).await;
    let lease = lease.inspect_err(|error| {
        tracing::warn!(%error, hint = error.hint(), "node registration failed; retrying");
    });
    let (registration, dropped) = Registration::new();
    tokio::spawn(maintain(link, key, value, lease.ok(), dropped));
    registration
}

/// Writes the record on a new lease.
async fn put(link: &Link, key: &str, value: &[u8]) -> Result<Lease, CoordinatorError> {
    let lease = Lease::grant(link).await?;
    let put = link
        .request("register a node", |mut client| async move {
            client.put(key, value, Some(PutOptions::new().with_lease(lease.id))).await
        })
        .await;
    match put {
        Ok(_) => Ok(lease),
        Err(error) => {
            lease.revoke(link).await;
            Err(error)
        }
    }
}

/// Keeps the record alive, replacing lost leases, until `dropped` resolves.
async fn maintain(
    link: Arc<Link>,
    key: String,
    value: Vec<u8>,
    mut lease: Option<Lease>,
    mut dropped: oneshot::Receiver<()>,
) {
    let mut backoff = BACKOFF;
    loop {
        if let Some(current) = lease.take() {
            backoff.reset();
            tokio::select! {
                reason = current.keep_alive(&link) => {
                    tracing::warn!(key, reason, "node registration lost; registering again");
                }
                _ = &mut dropped => {
                    current.revoke(&link).await;
                    return;
                }
            }
        }
        tokio::select! {
            () = sleep(backoff.next_delay()) => {}
            _ = &mut dropped => return,
        }
        // Not canceled by `dropped`, so that a newly granted lease is always revoked.
        lease = put(&link, &key, &value)
            .await
            .inspect_err(|error| tracing::debug!(key, %error, "node registration failed; retrying"))
            .ok();
    }
}
