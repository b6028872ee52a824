//! Event publications that are waiting for the core's result.

use std::collections::BTreeMap;

use cairn_gossip::{Event, Input, Publish};
use cairn_types::clock::wall_ms;
use tokio::sync::oneshot;

use super::error::PublishError;
use super::fx::Fx;
use super::request::{PublishEvent, Published};

type Reply = oneshot::Sender<Result<Published, PublishError>>;

/// See the [module](self).
pub(super) struct Publishers {
    waiting: BTreeMap<u64, Reply>,
    last_request: u64,
    /// From this many waiting callers on, those that gave up are removed.
    requests_count_max: usize,
}

impl Publishers {
    pub(super) fn new(requests_count_max: usize) -> Publishers {
        Publishers { waiting: BTreeMap::new(), last_request: 0, requests_count_max }
    }

    pub(super) fn publish(
        &mut self,
        event: PublishEvent,
        trace: Option<String>,
        reply: Reply,
        fx: &mut Fx,
    ) {
        if self.waiting.len() >= self.requests_count_max {
            self.waiting.retain(|_, reply| !reply.is_closed());
        }
        self.last_request += 1;
        let request = self.last_request;
        self.waiting.insert(request, reply);
        let PublishEvent { topic, payload, key, idempotency, context, level, timeout } = event;
        let idempotency = idempotency.as_deref().map(cairn_trust::identity::idempotency);
        let event = Event { topic, payload, key, idempotency, time_ms: wall_ms() };
        fx.input(Input::Publish(Publish { request, event, context, level, timeout, trace }));
    }

    pub(super) fn published(
        &mut self,
        request: u64,
        result: Result<cairn_gossip::Published, cairn_gossip::PublishError>,
    ) {
        if let Some(reply) = self.waiting.remove(&request) {
            let published = result.map(|done| Published {
                dot: done.dot,
                level: done.level,
                repeated: done.retry,
            });
            let _ = reply.send(published.map_err(|error| publish_error(&error)));
        }
    }

    /// Fails all waiting callers. A shutdown does not wait for their events, so none may be acknowledged.
    pub(super) fn abandon(&mut self) {
        self.waiting.clear();
    }
}

fn publish_error(error: &cairn_gossip::PublishError) -> PublishError {
    use cairn_gossip::PublishError as Core;
    match error {
        Core::TooLarge { what, actual_bytes, bytes_max } => {
            PublishError::Limit { what, actual: *actual_bytes as u64, limit: *bytes_max as u64 }
        }
        Core::LogFull { bytes, bytes_max, .. } => {
            PublishError::LogFull { actual_bytes: *bytes, limit_bytes: *bytes_max }
        }
        Core::Timeout { .. } => PublishError::Unconfirmed { reason: error.to_string() },
        other => PublishError::Refused { reason: other.to_string(), hint: other.hint() },
    }
}
