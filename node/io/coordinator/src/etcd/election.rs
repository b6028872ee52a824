//! Leader election: the candidate that creates the leader key, on its own lease, is the leader.
//!
//! The term is the revision at which the key was created, so it increases with every leader within one etcd
//! history. A leader steps down before its lease can expire at the server, by its own clock, and when its
//! key is deleted or replaced. This is not a lock: because the two clocks differ, two nodes may briefly
//! both act as leader. The leader's actions tolerate that (events carry a key, and directives use
//! compare-and-swap).

use std::sync::Arc;
use std::time::Duration;

use etcd_client::{Client, Compare, CompareOp, Error, KeyValue, PutOptions, Txn, TxnOp};
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};

use super::backoff::Backoff;
use super::cause::truncated;
use super::lease::Lease;
use super::link::Link;
use super::watch::wait_for_change;
use crate::{CoordinatorError, Leadership, NAME_BYTES_MAX};

/// Backoff between campaigns.
const BACKOFF: Backoff = Backoff::between(Duration::from_millis(250), Duration::from_secs(5));

/// Maximum time that a follower relies on its watch before it rereads the leader key.
const RECHECK_INTERVAL: Duration = Duration::from_secs(10);

/// Sends leadership changes, skipping duplicates.
struct Notifier {
    tx: mpsc::Sender<Leadership>,
    last: Option<Leadership>,
}

impl Notifier {
    async fn notify(&mut self, state: Leadership) {
        let both_lost = matches!(
            (&self.last, &state),
            (Some(Leadership::Lost { .. }), Leadership::Lost { .. })
        );
        if both_lost || self.last.as_ref() == Some(&state) {
            return;
        }
        self.last = Some(state.clone());
        // A closed channel is noticed by `run`.
        let _ = self.tx.send(state).await;
    }
}

/// Campaigns until the receiver is dropped, then resigns.
pub(super) async fn run(link: Arc<Link>, node: String, tx: mpsc::Sender<Leadership>) {
    let subscriber = tx.clone();
    let mut notifier = Notifier { tx, last: None };
    let mut backoff = BACKOFF;
    while !subscriber.is_closed() {
        let granted = tokio::select! {
            granted = Lease::grant(&link) => granted,
            () = subscriber.closed() => return,
        };
        let reason = match granted {
            Err(error) => error.to_string(),
            Ok(lease) => {
                let reason = tokio::select! {
                    reason = lease.keep_alive(&link) => Some(reason),
                    reason = campaign(&link, &node, lease.id, &mut notifier) => Some(reason),
                    () = subscriber.closed() => None,
                };
                if !matches!(notifier.last, None | Some(Leadership::Lost { .. })) {
                    backoff.reset();
                }
                // Report the loss before awaiting anything else: the next leader may start at any moment.
                if let Some(reason) = reason.clone() {
                    notifier.notify(Leadership::Lost { reason }).await;
                }
                // Revoking deletes the leader key, so the next leader need not wait for the lease to expire.
                lease.revoke(&link).await;
                let Some(reason) = reason else { return };
                reason
            }
        };
        notifier.notify(Leadership::Lost { reason }).await;
        tokio::select! {
            () = sleep(backoff.next_delay()) => {}
            () = subscriber.closed() => return,
        }
    }
}

/// Campaigns on a lease that the caller keeps alive. Returns the reason why the candidacy ended.
async fn campaign(link: &Link, node: &str, lease: i64, notifier: &mut Notifier) -> String {
    loop {
        let current = match try_acquire(link, node, lease).await {
            Ok(current) => current,
            Err(error) => return error.to_string(),
        };
        let Some(holder) = current.holder else {
            // The key was deleted between the two requests: retry.
            continue;
        };
        if holder.lease() == lease {
            let term = u64::try_from(holder.create_revision()).unwrap_or(0);
            notifier.notify(Leadership::Leader { term }).await;
            return match wait_for_change(link, &link.keys.leader(), current.revision + 1).await {
                Ok(()) => "the leader key was changed by another client".to_owned(),
                Err(reason) => reason,
            };
        }
        let name = String::from_utf8_lossy(holder.value());
        let leader = name.chars().take(NAME_BYTES_MAX).collect();
        notifier.notify(Leadership::Follower { leader }).await;
        let key = link.keys.leader();
        match timeout(RECHECK_INTERVAL, wait_for_change(link, &key, current.revision + 1)).await {
            // The key changed or the interval elapsed: reread it.
            Ok(Ok(())) | Err(_) => {}
            Ok(Err(reason)) => return reason,
        }
    }
}

struct LeaderKey {
    revision: i64,
    holder: Option<KeyValue>,
}

/// Creates the leader key if it is absent, and returns its current state.
async fn try_acquire(link: &Link, node: &str, lease: i64) -> Result<LeaderKey, CoordinatorError> {
    let key = link.keys.leader();
    let (key, node) = (key.as_str(), node);
    link.request("campaign", |mut client| async move {
        let absent = Compare::version(key, CompareOp::Equal, 0);
        put_if(&mut client, absent, key, node, lease).await?;
        let current = read_leader(&mut client, key).await?;
        match &current.holder {
            // Controllers always attach a lease. A key without one would block elections forever.
            Some(holder) if holder.lease() == 0 => {
                tracing::warn!(
                    key,
                    value = truncated(&String::from_utf8_lossy(holder.value())),
                    "leader key without a lease was not written by a controller; replacing it"
                );
                let same = Compare::mod_revision(key, CompareOp::Equal, holder.mod_revision());
                put_if(&mut client, same, key, node, lease).await?;
                read_leader(&mut client, key).await
            }
            _ => Ok(current),
        }
    })
    .await
}

async fn put_if(
    client: &mut Client,
    condition: Compare,
    key: &str,
    node: &str,
    lease: i64,
) -> Result<(), Error> {
    let put = TxnOp::put(key, node, Some(PutOptions::new().with_lease(lease)));
    client.txn(Txn::new().when([condition]).and_then([put])).await.map(|_| ())
}

async fn read_leader(client: &mut Client, key: &str) -> Result<LeaderKey, Error> {
    let mut response = client.get(key, None).await?;
    let revision = response.header().map_or(0, |header| header.revision());
    Ok(LeaderKey { revision, holder: response.take_kvs().pop() })
}
