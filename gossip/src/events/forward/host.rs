//! The host's side of forwarding: events of ephemeral nodes take the same path as those of local clients.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::interface::effects::Effects;
use crate::interface::input::{Level, Publish};
use crate::interface::output::{Class, Output, PublishError, Published};
use crate::types::id::Peer;
use crate::wire::frame::{Body, Forward, Outcome};

/// The first request number for forwarded events. Local clients use lower numbers.
const REQUEST_MIN: u64 = 1 << 63;
/// Maximum number of outcomes in one frame.
const OUTCOMES_MAX: usize = 256;
/// Longer reasons are truncated, so that [`OUTCOMES_MAX`] outcomes fit in a frame.
const REASON_BYTES_MAX: usize = 200;

/// Forwarded events that wait for their outcome. The publisher's limit bounds them.
#[derive(Debug, Default)]
pub(crate) struct ForwardHost {
    count: u64,
    /// The sender and its request number, keyed by the local request number.
    waiting: BTreeMap<u64, (Peer, u64)>,
}

impl ForwardHost {
    pub(crate) fn accept(
        &mut self,
        sender: Peer,
        forward: Forward,
        trace: Option<&str>,
        fx: &mut Effects<'_>,
    ) -> Vec<Publish> {
        let Forward { requests, events, context, replicas, timeout_ms, .. } = forward;
        if events.is_empty() {
            fx.send(sender, Body::Forwarded(Vec::new()), Class::Event);
        }
        let level =
            if replicas == 0 { Level::Local } else { Level::Replicated { count: replicas } };
        let timeout = Duration::from_millis(timeout_ms.into());
        let publish = |(remote_id, event)| {
            self.count += 1;
            let request = REQUEST_MIN + self.count;
            self.waiting.insert(request, (sender, remote_id));
            Publish {
                request,
                event,
                has_fleet_key: false,
                context: context.clone(),
                level,
                timeout,
                trace: trace.map(str::to_owned),
            }
        };
        requests.into_iter().zip(events).map(publish).collect()
    }

    /// Converts the forwarded publishes' results in `fx.out[first..]` into response frames.
    pub(crate) fn respond(&mut self, first: usize, fx: &mut Effects<'_>) {
        if self.waiting.is_empty() {
            return;
        }
        let mut outcomes: BTreeMap<Peer, Vec<(u64, Outcome)>> = BTreeMap::new();
        let is_forwarded = |output: &mut Output| {
            matches!(output, Output::Published { request: REQUEST_MIN.., .. })
        };
        for output in fx.out.extract_if(first.., is_forwarded) {
            if let Output::Published { request, result } = output
                && let Some((sender, remote_id)) = self.waiting.remove(&request)
            {
                outcomes.entry(sender).or_default().push((remote_id, outcome(result)));
            }
        }
        for (sender, outcomes) in outcomes {
            for part in outcomes.chunks(OUTCOMES_MAX) {
                fx.send(sender, Body::Forwarded(part.to_vec()), Class::Event);
            }
        }
    }
}

fn outcome(result: Result<Published, PublishError>) -> Outcome {
    match result {
        Ok(Published { dot, retry, .. }) => Outcome::Stored { dot, retry },
        Err(error @ PublishError::Timeout { .. }) => Outcome::Unconfirmed(reason(&error)),
        Err(error) => Outcome::Refused(reason(&error)),
    }
}

fn reason(error: &PublishError) -> String {
    let mut reason = error.to_string();
    reason.truncate(reason.floor_char_boundary(REASON_BYTES_MAX));
    reason
}
