//! Leases, which make a key expire when its owner stops.

use std::time::Duration;

use tokio::time::{Instant, sleep_until, timeout_at};

use super::cause::Cause;
use super::link::Link;
use crate::CoordinatorError;

#[derive(Debug, Clone, Copy)]
pub(super) struct Lease {
    pub(super) id: i64,
    /// The earliest possible expiry by the local clock, measured from before the request was sent.
    valid_until: Instant,
    ttl: Duration,
}

impl Lease {
    pub(super) async fn grant(link: &Link) -> Result<Lease, CoordinatorError> {
        let seconds = i64::try_from(link.config.lease_ttl.as_secs()).unwrap_or(60);
        let (sent_at, response) = link
            .request("grant a lease", |mut client| async move {
                let sent_at = Instant::now();
                Ok((sent_at, client.lease_grant(seconds, None).await?))
            })
            .await?;
        let ttl = Duration::from_secs(u64::try_from(response.ttl()).unwrap_or(0).max(1));
        Ok(Lease { id: response.id(), valid_until: sent_at + ttl, ttl })
    }

    /// Keeps the lease alive, and returns the reason once it is lost: it expired at the server, or was not
    /// renewed before `valid_until`. The caller must then give up everything that depends on the lease.
    pub(super) async fn keep_alive(mut self, link: &Link) -> String {
        loop {
            let reason = match self.renew(link).await {
                RenewError::NotFound => return "lease expired at the server".to_owned(),
                RenewError::Transient(reason) => reason,
            };
            // The stream broke, but the lease may still be valid: retry until `valid_until`.
            let next = Instant::now() + self.ttl / 12;
            if next >= self.valid_until {
                return format!("lease expired: {reason}");
            }
            sleep_until(next).await;
        }
    }

    /// Renews the lease until an error occurs. Never waits for a response beyond `valid_until`.
    async fn renew(&mut self, link: &Link) -> RenewError {
        let (sent_at, id) = (Instant::now(), self.id);
        let opened = link
            .open(self.response_deadline(sent_at) - sent_at, |mut client| async move {
                client.lease_keep_alive(id).await
            });
        let ((mut keeper, mut responses), connection) = match opened.await {
            Ok(opened) => opened,
            Err(failure) if failure.cause.is_transient => {
                return RenewError::Transient(failure.to_string());
            }
            Err(_) => return RenewError::NotFound,
        };
        self.valid_until = sent_at + self.ttl;
        loop {
            // Renew every third of the TTL, which tolerates two lost renewals.
            sleep_until(Instant::now() + self.ttl / 3).await;
            let sent_at = Instant::now();
            let response = async {
                // If the stream is closed, the read below returns the cause.
                let _ = keeper.keep_alive().await;
                responses.message().await
            };
            let cause = match timeout_at(self.response_deadline(sent_at), response).await {
                // For an expired lease, etcd responds with success and a TTL of 0.
                Ok(Ok(Some(response))) if response.ttl() <= 0 => return RenewError::NotFound,
                Ok(Ok(Some(_))) => {
                    self.valid_until = sent_at + self.ttl;
                    continue;
                }
                Ok(Ok(None)) => Cause::transient("etcd closed the keep-alive stream"),
                Ok(Err(error)) => Cause::of(&error, true),
                Err(_) => Cause::transient("no response to a lease keep-alive"),
            };
            return RenewError::Transient(link.record_failure(&connection, cause).to_string());
        }
    }

    fn response_deadline(&self, sent_at: Instant) -> Instant {
        (sent_at + self.ttl / 3).min(self.valid_until)
    }

    /// Revokes the lease and deletes its keys. Makes one attempt; if that fails, the lease expires instead.
    pub(super) async fn revoke(self, link: &Link) {
        let revoked = link.attempt(|mut client| async move { client.lease_revoke(self.id).await });
        if revoked.await.is_err() {
            tracing::debug!(lease = self.id, "cannot revoke the lease; it will expire");
        }
    }
}

enum RenewError {
    NotFound,
    Transient(String),
}
