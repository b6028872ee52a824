//! Inbound connections, until the handshake authenticates them.
//!
//! Anyone can open a connection and send nothing, so unauthenticated connections have their own pool. When
//! it is full, the connection that has been idle longest is evicted. A real peer completes the handshake
//! within milliseconds, before it can be evicted.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use cairn_trust::identity::LinkSide;
use tokio::net::TcpListener;
use tokio::sync::mpsc;
use tokio::task::{AbortHandle, JoinSet};

use super::handshake::Handshaker;
use super::refusals::Refusals;
use super::{LinkError, LinkEvent};
use crate::descriptors;

/// Maximum number of unauthenticated connections, which use about 50 KB each.
const PENDING_MAX: usize = 256;
/// Backoff after `accept` fails: the process is out of descriptors, and spinning frees none.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(50);

/// Accepts connections until the future is dropped.
pub(super) async fn accept(
    listener: TcpListener,
    handshaker: Arc<Handshaker>,
    refusals: Arc<Refusals>,
    events: mpsc::Sender<LinkEvent>,
) {
    // Dropping this set aborts all pending handshakes.
    let mut handshakes = JoinSet::new();
    let mut pending: VecDeque<AbortHandle> = VecDeque::new();
    let pending_max = descriptors::share(PENDING_MAX);
    loop {
        let (stream, from) = tokio::select! {
            accepted = listener.accept() => match accepted {
                Ok(accepted) => accepted,
                Err(error) => {
                    tracing::warn!(%error, "cannot accept a gossip connection");
                    tokio::time::sleep(ACCEPT_BACKOFF).await;
                    continue;
                }
            },
            Some(_) = handshakes.join_next() => continue,
        };
        pending.retain(|task| !task.is_finished());
        if pending.len() >= pending_max
            && let Some(oldest) = pending.pop_front()
        {
            oldest.abort();
            refusals.record(from.ip(), &LinkError::TooMany { max: pending_max });
        }
        let (handshaker, refusals, events) = (handshaker.clone(), refusals.clone(), events.clone());
        pending.push_back(handshakes.spawn(async move {
            match handshaker.handshake(stream, LinkSide::Dialled).await {
                // Sending fails only while the agent is stopping.
                Ok(conn) => drop(events.send(LinkEvent::Accepted(Box::new(conn))).await),
                Err(error) => refusals.record(from.ip(), &error),
            }
        }));
    }
}
