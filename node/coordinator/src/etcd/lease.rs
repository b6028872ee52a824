//! Leases, which make a key expire when its owner stops.

use std::time::Duration;

use tokio::time::{Instant, sleep_until, timeout_at};

use super::cause::Cause;
use super::link::Link;
use crate::CoordinatorError;

/// A granted lease.
#[derive(Debug, Clone, Copy)]
pub(super) struct Lease {
    pub(super) id: i64,
    /// Until when it surely lives, by our own clock: counted from before the request was sent.
    good_until: Instant,
    ttl: Duration,
}

impl Lease {
    pub(super) async fn grant(link: &Link) -> Result<Lease, CoordinatorError> {
        let seconds = i64::try_from(link.config.lease_ttl.as_secs()).unwrap_or(60);
        let (asked, response) = link
            .request("grant a lease", |mut client| async move {
                let asked = Instant::now();
                Ok((asked, client.lease_grant(seconds, None).await?))
            })
            .await?;
        let ttl = Duration::from_secs(u64::try_from(response.ttl()).unwrap_or(0).max(1));
        Ok(Lease { id: response.id(), good_until: asked + ttl, ttl })
    }

    /// Keep the lease alive. Returns why it is lost: the server does not know it any more, or no
    /// answer came while it surely lived. Whatever stands on it must be given up then.
    pub(super) async fn hold(mut self, link: &Link) -> String {
        loop {
            let reason = match self.renew(link).await {
                Renewal::Gone => return "lease expired at the server".to_owned(),
                Renewal::Broken(reason) => reason,
            };
            // The stream broke while the lease may still live: try again until it surely does not.
            let next = Instant::now() + self.ttl / 12;
            if next >= self.good_until {
                return format!("lease expired: {reason}");
            }
            sleep_until(next).await;
        }
    }

    /// Renew until something is wrong. Never waits beyond the time that the lease surely lives.
    async fn renew(&mut self, link: &Link) -> Renewal {
        let (asked, id) = (Instant::now(), self.id);
        let opened = link.open(self.patience(asked) - asked, |mut client| async move {
            client.lease_keep_alive(id).await
        });
        let ((mut keeper, mut answers), connection) = match opened.await {
            Ok(opened) => opened,
            Err(failure) if failure.cause.passes => return Renewal::Broken(failure.to_string()),
            Err(_) => return Renewal::Gone,
        };
        self.good_until = asked + self.ttl;
        loop {
            // A third of its life: two renewals may be lost.
            sleep_until(Instant::now() + self.ttl / 3).await;
            let asked = Instant::now();
            let answer = async {
                // Fails when the stream is closed, and why is what comes out of it.
                let _ = keeper.keep_alive().await;
                answers.message().await
            };
            let cause = match timeout_at(self.patience(asked), answer).await {
                // An expired lease is answered Ok with a ttl of 0.
                Ok(Ok(Some(answer))) if answer.ttl() <= 0 => return Renewal::Gone,
                Ok(Ok(Some(_))) => {
                    self.good_until = asked + self.ttl;
                    continue;
                }
                Ok(Ok(None)) => Cause::passing("etcd closed the keep-alive stream"),
                Ok(Err(error)) => Cause::of(&error, true),
                Err(_) => Cause::passing("no response to a lease keep-alive"),
            };
            return Renewal::Broken(link.failed(&connection, cause).to_string());
        }
    }

    /// How long to wait for the answer to a renewal.
    fn patience(&self, asked: Instant) -> Instant {
        (asked + self.ttl / 3).min(self.good_until)
    }

    /// End the lease and every key on it, if the server answers soon; otherwise it expires.
    pub(super) async fn revoke(self, link: &Link) {
        let revoked = link.attempt(|mut client| async move { client.lease_revoke(self.id).await });
        if revoked.await.is_err() {
            tracing::debug!(lease = self.id, "cannot revoke the lease; it will expire");
        }
    }
}

enum Renewal {
    /// The server does not know the lease.
    Gone,
    /// We could not ask, and why.
    Broken(String),
}
