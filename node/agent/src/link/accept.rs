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

use super::handshake::Greeter;
use super::refusals::Refusals;
use super::{LinkError, LinkEvent};
use crate::descriptors;

/// Connections whose other end is not known yet: about 50 KB each.
const STRANGERS_MAX: usize = 256;
/// Pause after `accept` failed: the process is out of descriptors, and spinning frees none.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

/// Accept until dropped.
pub(super) async fn accept(
    listener: TcpListener,
    greeter: Arc<Greeter>,
    refusals: Arc<Refusals>,
    events: mpsc::Sender<LinkEvent>,
) {
    // Dropped with this task, and every stranger with it.
    let mut greeting = JoinSet::new();
    let mut strangers: VecDeque<AbortHandle> = VecDeque::new();
    let strangers_max = descriptors::share(STRANGERS_MAX);
    loop {
        let (stream, from) = tokio::select! {
            accepted = listener.accept() => match accepted {
                Ok(accepted) => accepted,
                Err(error) => {
                    tracing::warn!(%error, "cannot accept a gossip connection");
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                    continue;
                }
            },
            Some(_) = greeting.join_next() => continue,
        };
        strangers.retain(|stranger| !stranger.is_finished());
        if strangers.len() >= strangers_max
            && let Some(oldest) = strangers.pop_front()
        {
            oldest.abort();
            refusals.note(from.ip(), &LinkError::TooMany { max: strangers_max });
        }
        let (greeter, refusals, events) = (greeter.clone(), refusals.clone(), events.clone());
        strangers.push_back(greeting.spawn(async move {
            match greeter.greet(stream, LinkSide::Dialled).await {
                // The loop is gone only when the agent stops.
                Ok(greeted) => drop(events.send(LinkEvent::Accepted(Box::new(greeted))).await),
                Err(error) => refusals.note(from.ip(), &error),
            }
        }));
    }
}
