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

/// Between attempts to register.
const PAUSE: Backoff = Backoff::between(Duration::from_millis(500), Duration::from_secs(10));

/// Put the record in place and keep it there, until the registration is dropped. Returns after the
/// first attempt, however that ended: an agent starts without etcd.
pub(super) async fn register(link: Arc<Link>, key: String, value: Vec<u8>) -> Registration {
    let lease = put(&link, &key, &value).await;
    let lease = lease.inspect_err(|error| {
        tracing::warn!(%error, hint = error.hint(), "node registration failed; retrying");
    });
    let (registration, dropped) = Registration::new();
    tokio::spawn(keep(link, key, value, lease.ok(), dropped));
    registration
}

/// Put the record in place on a new lease.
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

/// Keep the record in place, on new leases when one is lost, until `dropped` resolves.
async fn keep(
    link: Arc<Link>,
    key: String,
    value: Vec<u8>,
    mut lease: Option<Lease>,
    mut dropped: oneshot::Receiver<()>,
) {
    let mut pause = PAUSE;
    loop {
        if let Some(held) = lease.take() {
            pause.reset();
            tokio::select! {
                reason = held.hold(&link) => {
                    tracing::warn!(key, reason, "node registration lost; registering again");
                }
                _ = &mut dropped => {
                    held.revoke(&link).await;
                    return;
                }
            }
        }
        tokio::select! {
            () = sleep(pause.take()) => {}
            _ = &mut dropped => return,
        }
        // Finished even when dropped meanwhile, so that a lease just granted is revoked.
        lease = put(&link, &key, &value)
            .await
            .inspect_err(|error| tracing::debug!(key, %error, "node registration failed; retrying"))
            .ok();
    }
}
