//! Event publications that are waiting for the core's result.

use std::collections::BTreeMap;

use cairn_gossip::{ChannelNames, Event, Input, Publish, Routing};
use cairn_trust::identity::hash_idempotency_key;
use cairn_types::clock::wall_ms;
use tokio::sync::oneshot;

use crate::agent::interface::effects::Effects;
use crate::agent::interface::error::PublishError;
use crate::agent::interface::request::{PublishEvent, Published};

type Reply = oneshot::Sender<Result<Vec<Published>, PublishError>>;

/// One caller's events, which have consecutive request numbers.
struct Call {
    results: Vec<Option<Result<Published, PublishError>>>,
    missing_count: usize,
    reply: Reply,
}

/// Pending publish calls. The core responds to every request, and limits the number pending.
pub(crate) struct Publishers {
    /// Keyed by the request number of the first event.
    waiting: BTreeMap<u64, Call>,
    next_request: u64,
    /// The recipients of an event that names none.
    names: ChannelNames,
}

impl Publishers {
    pub(crate) fn new(names: ChannelNames) -> Publishers {
        Publishers { waiting: BTreeMap::new(), next_request: 0, names }
    }

    pub(crate) fn publish(
        &mut self,
        events: Vec<PublishEvent>,
        mut trace: Option<String>,
        reply: Reply,
        fx: &mut Effects,
    ) {
        let (first, count, time_ms) = (self.next_request, events.len(), wall_ms());
        self.next_request += count as u64;
        self.waiting
            .insert(first, Call { results: vec![None; count], missing_count: count, reply });
        let publish = |(request, item): (u64, PublishEvent)| {
            let PublishEvent { topic, channel, payload, key, context, level, timeout, .. } = item;
            let idempotency = item.idempotency.as_deref().map(hash_idempotency_key);
            let names = match channel {
                Some(_) => ChannelNames::ALL,
                None => item.names.unwrap_or_else(|| self.names.clone()),
            };
            let routing =
                Routing { channel, is_forwarded: false, may_repeat: item.may_repeat, names };
            let event = Event { topic, payload, key, idempotency, time_ms, routing };
            Publish {
                request,
                event,
                has_fleet_key: item.has_fleet_key,
                context,
                level,
                timeout,
                trace: trace.take(),
            }
        };
        fx.input(Input::PublishAll((first..).zip(events).map(publish).collect()));
    }

    pub(crate) fn on_published(
        &mut self,
        request: u64,
        result: Result<cairn_gossip::Published, cairn_gossip::PublishError>,
    ) {
        let Some((&first, call)) = self.waiting.range_mut(..=request).next_back() else { return };
        let Some(slot @ None) = call.results.get_mut((request - first) as usize) else { return };
        let published = result.map(|done| Published {
            dot: done.dot,
            id: done.id,
            level: done.level,
            is_retry: done.retry,
        });
        *slot = Some(published.map_err(PublishError::from));
        call.missing_count -= 1;
        if call.missing_count == 0
            && let Some(Call { results, reply, .. }) = self.waiting.remove(&first)
        {
            // The caller may have given up.
            let _ = reply.send(combine(results.into_iter().flatten().collect()));
        }
    }

    /// Fails all waiting callers. A shutdown does not wait for their events, so none may be acknowledged.
    pub(crate) fn fail_all(&mut self) {
        self.waiting.clear();
    }
}

/// Combines per-event results. The error is `Unconfirmed` if any event may have been stored.
fn combine(results: Vec<Result<Published, PublishError>>) -> Result<Vec<Published>, PublishError> {
    let may_be_stored =
        |result: &&Result<_, _>| matches!(result, Ok(_) | Err(PublishError::Unconfirmed { .. }));
    let (stored, count) = (results.iter().filter(may_be_stored).count(), results.len());
    results.into_iter().collect::<Result<_, _>>().map_err(|error| match error {
        PublishError::Unconfirmed { .. } => error,
        _ if stored == 0 => error,
        _ => PublishError::Unconfirmed {
            reason: format!("up to {stored} of {count} events are stored; {error}"),
        },
    })
}
