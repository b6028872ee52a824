//! The host's side of forwarding: events of ephemeral nodes take the same path as those of local clients.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::frame::{Body, Forward, Outcome};
use crate::fx::Fx;
use crate::id::Peer;
use crate::input::{Level, Publish};
use crate::output::{Class, Output, PublishError, Published};

/// The first request number of guests. Those of local clients are lower.
const REQUEST_MIN: u64 = 1 << 63;
/// Most outcomes in one frame. A reason has up to 200 bytes.
const OUTCOMES_MAX: usize = 256;

/// Forwarded events that wait for their outcome. The publisher's limit bounds them.
#[derive(Debug, Default)]
pub(crate) struct Guests {
    count: u64,
    /// By our request number: the guest, and its number.
    waiting: BTreeMap<u64, (Peer, u64)>,
}

impl Guests {
    /// Turns a frame into publishes.
    pub(crate) fn forwarded(
        &mut self,
        guest: Peer,
        forward: Forward,
        trace: Option<&str>,
        fx: &mut Fx<'_>,
    ) -> Vec<Publish> {
        let Forward { requests, events, context, replicas, timeout_ms, .. } = forward;
        if events.is_empty() {
            fx.send(guest, Body::Forwarded(Vec::new()), Class::Event);
        }
        let level =
            if replicas == 0 { Level::Local } else { Level::Replicated { count: replicas } };
        let timeout = Duration::from_millis(timeout_ms.into());
        let publish = |(theirs, event)| {
            self.count += 1;
            let request = REQUEST_MIN + self.count;
            self.waiting.insert(request, (guest, theirs));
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

    /// Replaces the answers to guests among the outputs from `first` on by frames.
    pub(crate) fn answer(&mut self, first: usize, fx: &mut Fx<'_>) {
        if self.waiting.is_empty() {
            return;
        }
        let mut outcomes: BTreeMap<Peer, Vec<(u64, Outcome)>> = BTreeMap::new();
        let is_ours = |output: &mut Output| {
            matches!(output, Output::Published { request: REQUEST_MIN.., .. })
        };
        for output in fx.out.extract_if(first.., is_ours) {
            if let Output::Published { request, result } = output
                && let Some((guest, theirs)) = self.waiting.remove(&request)
            {
                outcomes.entry(guest).or_default().push((theirs, outcome(result)));
            }
        }
        for (guest, outcomes) in outcomes {
            for part in outcomes.chunks(OUTCOMES_MAX) {
                fx.send(guest, Body::Forwarded(part.to_vec()), Class::Event);
            }
        }
    }
}

fn outcome(result: Result<Published, PublishError>) -> Outcome {
    match result {
        Ok(Published { dot, retry, .. }) => Outcome::Stored { dot, retry },
        Err(error @ PublishError::Timeout { .. }) => Outcome::Unconfirmed(error.to_string()),
        Err(error) => Outcome::Refused(error.to_string().chars().take(200).collect()),
    }
}
