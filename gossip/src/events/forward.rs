//! Publishing from an ephemeral node.
//!
//! A stream of its own would outlive the node by days, in every vector and cursor. So the node forwards its events
//! to a long-lived *host*, which publishes them in its stream; see [`host`].
//!
//! The node keeps one host until that host disconnects, rejects an event or times out, and then resends the
//! unconfirmed events to the next. Two hosts may therefore store one event. Every forwarded event has a key,
//! so that consumers receive one copy, and an [id](crate::Event::id) that all copies share. Events that
//! follow a failover depend on those that the previous host confirmed, which preserves the node's order. The
//! node stores their position before it responds, so the order also survives its restart.

pub(crate) mod host;

use std::collections::BTreeMap;

use crate::causality::cursor::Cursor;
use crate::causality::vector::VersionVector;
use crate::events::publish::admit;
use crate::interface::effects::{Done, Due, Effects};
use crate::interface::input::{Level, Publish};
use crate::interface::output::{Class, Output, PublishError, Published, Write};
use crate::overlay::membership::Membership;
use crate::records::event::Event;
use crate::timing::{FORWARD_TICK, HOST_TIMEOUT, UNSENT_TIMEOUT};
use crate::types::id::{NodeId, Peer};
use crate::types::member::Member;
use crate::types::time::Time;
use crate::wire::frame::{Body, EVENTS_BYTES_MAX, Forward, Frame, Outcome};

/// Maximum size of a publisher's cursor, which must fit a frame together with the largest event.
const CONTEXT_BYTES_MAX: usize = 32 * 1024;
/// The scope of idempotency keys that are unique in the fleet.
const ANY_NODE: NodeId = NodeId([0; 16]);

/// A publish that no host has confirmed.
#[derive(Debug)]
struct Pending {
    publish: Publish,
    queued_at: Time,
    deadline: Time,
    /// Set while in flight to the current host: the confirmed events that were sent as dependencies.
    sent_deps: Option<VersionVector>,
    /// An earlier attempt has an unknown outcome.
    may_be_stored: bool,
}

/// The ephemeral node's side of forwarding.
#[derive(Debug)]
pub(crate) struct Forwarder {
    own: Peer,
    /// See [`crate::Input::Hosts`].
    hosts: Vec<Member>,
    host: Option<Member>,
    /// Time of the host's last response, or of the first request after an idle period.
    last_seen: Time,
    /// Nothing is sent before this time.
    paused_until: Time,
    failure: Option<String>,
    /// Keyed by request number, and therefore in publish order.
    pending: BTreeMap<u64, Pending>,
    /// The newest events that hosts have confirmed.
    confirmed: VersionVector,
    /// The last request of a full frame. The next frame waits for its outcome: the host could refuse one and accept
    /// the other, which would reorder a batch.
    barrier: Option<u64>,
    is_armed: bool,
    /// Whether a host could not be dialed. The core then looks for others, and clears this once it reaches one.
    pub(crate) is_cut_off: bool,
}

impl Forwarder {
    pub(crate) fn new(own: Peer, confirmed: VersionVector) -> Forwarder {
        Forwarder {
            own,
            hosts: Vec::new(),
            host: None,
            last_seen: Time::ZERO,
            paused_until: Time::ZERO,
            failure: None,
            pending: BTreeMap::new(),
            confirmed,
            barrier: None,
            is_armed: false,
            is_cut_off: false,
        }
    }

    /// Queues a publish for forwarding.
    pub(crate) fn publish(&mut self, mut publish: Publish, fx: &mut Effects<'_>) {
        let (request, has_key) = (publish.request, publish.event.key.is_some());
        let unique = [self.own.boot.to_le_bytes(), request.to_le_bytes(), [0; 8]].concat();
        let is_fleet_wide = publish.has_fleet_key
            && publish.event.idempotency.is_some()
            && !fx.config.defects.retry_keys_per_node.is_on();
        publish.event.mark_forwarded(if is_fleet_wide { ANY_NODE } else { self.own.node }, &unique);
        publish.event.key.take_if(|_| fx.config.defects.forward_without_key.is_on() && !has_key);
        let checked = match encoded_bytes(&publish.context) {
            actual_bytes if actual_bytes > CONTEXT_BYTES_MAX => Err(PublishError::TooLarge {
                subject: "cursor",
                actual_bytes,
                bytes_max: CONTEXT_BYTES_MAX,
            }),
            _ => admit(&publish.event, publish.level, self.pending.len(), fx),
        };
        if let Err(error) = checked {
            fx.out.push(Output::Published { request, result: Err(error) });
            return;
        }
        if self.pending.is_empty() {
            self.last_seen = fx.now;
        }
        let deadline = fx.now.plus(publish.timeout.min(fx.config.publish.publish_timeout_max));
        let pending =
            Pending { publish, queued_at: fx.now, deadline, sent_deps: None, may_be_stored: false };
        self.pending.insert(request, pending);
    }

    pub(crate) fn set_hosts(&mut self, hosts: Vec<Member>, fx: &mut Effects<'_>) {
        if self.hosts == hosts {
            return;
        }
        self.hosts = hosts;
        if self.host.as_ref().is_none_or(|host| !self.hosts.contains(host)) {
            let host = self.hosts.get(fx.pick(self.hosts.len())).cloned();
            self.switch(host, fx.now);
        }
    }

    fn switch(&mut self, host: Option<Member>, now: Time) {
        (self.host, self.last_seen) = (host, now);
        for pending in self.pending.values_mut() {
            pending.may_be_stored |= pending.sent_deps.take().is_some();
        }
    }

    fn fail_over(&mut self, failure: &str, now: Time) {
        let Some(failed) = self.host.take() else { return };
        self.failure = Some(format!("the controller at {} {failure}", failed.addr));
        let hosts = &self.hosts;
        let next =
            hosts.iter().cycle().take(2 * hosts.len()).skip_while(|host| **host != failed).nth(1);
        self.switch(next.cloned(), now);
        self.paused_until = now.plus(FORWARD_TICK / 2);
    }

    fn is_at_barrier(&self) -> bool {
        self.barrier
            .and_then(|request| self.pending.get(&request))
            .is_some_and(|one| one.sent_deps.is_some())
    }

    fn is_host(&self, peer: Peer) -> bool {
        self.host.as_ref().is_some_and(|host| host.peer == peer)
    }

    /// Fails over if the link to the host is lost while publishes are pending.
    pub(crate) fn disconnected(&mut self, peer: Peer, was_open: bool, now: Time) {
        if self.is_host(peer) && !self.pending.is_empty() {
            self.is_cut_off |= !was_open;
            self.fail_over("is unreachable", now);
        }
    }

    /// Handles a host's response. A confirmation from a previous host is also accepted.
    pub(crate) fn on_response(
        &mut self,
        from: Peer,
        outcomes: Vec<(u64, Outcome)>,
        fx: &mut Effects<'_>,
    ) {
        let (is_host, mut failure) = (self.is_host(from), None);
        if is_host {
            self.last_seen = fx.now;
        }
        let (stored, mut responses) = (self.confirmed.clone(), Vec::new());
        for (request, outcome) in outcomes {
            let Some(pending) = self.pending.get_mut(&request) else { continue };
            match outcome {
                Outcome::Stored { dot, retry } => {
                    if let Some(implied) = pending.sent_deps.as_ref().filter(|_| is_host && !retry)
                    {
                        self.confirmed = self.confirmed.delta_from(implied);
                    }
                    self.confirmed.advance(dot.stream, dot.seq);
                    // An internal resend is not a retry from the client's point of view.
                    let retry = retry && !pending.may_be_stored;
                    let Publish { event, level, .. } = &pending.publish;
                    let result = Ok(Published { dot, id: event.id(dot), level: *level, retry });
                    self.pending.remove(&request);
                    responses.push(Output::Published { request, result });
                }
                _ if !is_host || pending.sent_deps.is_none() => {}
                Outcome::Refused(reason) => {
                    pending.sent_deps = None;
                    failure = Some(format!("refused the event: {reason}"));
                }
                Outcome::Unconfirmed(reason) => failure = Some(format!("answers: {reason}")),
            }
        }
        if self.confirmed != stored && !fx.config.defects.forward_unordered.is_on() {
            fx.persist(vec![Write::Forwarded(self.confirmed.clone())], Done::Forwarded(Vec::new()));
        }
        // A retry changes nothing, but the position of its first attempt may not be durable yet.
        fx.pending.last_forwarded().unwrap_or(fx.out).extend(responses);
        if let Some(failure) = failure {
            self.fail_over(&failure, fx.now);
        }
    }

    /// Expires publishes, and checks that the host is alive.
    pub(crate) fn tick(&mut self, membership: &Membership, fx: &mut Effects<'_>) {
        self.is_armed = false;
        let now = fx.now;
        if !self.pending.is_empty() && now.since(self.last_seen) >= HOST_TIMEOUT {
            self.is_cut_off |=
                self.host.as_ref().is_some_and(|host| !membership.is_open(&host.peer));
            self.fail_over("does not answer", now);
        }
        let is_unknown = |one: &Pending| one.may_be_stored || one.sent_deps.is_some();
        let is_queued = self.is_at_barrier();
        let is_expired = |one: &Pending| {
            now >= one.deadline
                || !is_unknown(one) && !is_queued && now.since(one.queued_at) >= UNSENT_TIMEOUT
        };
        for (request, pending) in self.pending.extract_if(.., |_, one| is_expired(one)) {
            let reason = match (&self.host, &self.failure) {
                (None, _) => "no live controller is known".to_owned(),
                (Some(_), Some(failure)) => failure.clone(),
                (Some(host), None) => format!("the controller at {} has not answered", host.addr),
            };
            let error = match is_unknown(&pending) {
                true => PublishError::Unanswered { reason },
                false => PublishError::NoHost { reason },
            };
            fx.out.push(Output::Published { request, result: Err(error) });
        }
        if !self.pending.is_empty() && now.since(self.last_seen) >= FORWARD_TICK {
            self.send(Forward::default(), None, fx);
        }
    }

    /// Sends the unsent events. They go only over an established link, so that an event which never left this
    /// node is known not to be stored.
    pub(crate) fn flush(&mut self, membership: &Membership, horizon: u32, fx: &mut Effects<'_>) {
        let Some((_, last)) = self.pending.last_key_value() else {
            self.failure = None;
            return;
        };
        let has_unsent = last.sent_deps.is_none() && !self.is_at_barrier();
        let is_first = !std::mem::replace(&mut self.is_armed, true);
        if is_first {
            fx.arm(FORWARD_TICK, Due::Forward);
        }
        let Some(host) = self.host.as_ref().filter(|_| has_unsent && fx.now >= self.paused_until)
        else {
            return;
        };
        if membership.is_open(&host.peer) {
            self.confirmed.raise_horizon(horizon);
            self.send_unsent(host.peer, fx);
        } else if is_first {
            // An empty frame opens the connection.
            self.send(Forward::default(), None, fx);
        }
    }

    fn send_unsent(&mut self, host: Peer, fx: &mut Effects<'_>) {
        // The host's own stream is in order anyway.
        let others = self.confirmed.iter().filter(|(stream, _)| {
            Peer { node: stream.origin, boot: stream.incarnation.boot } != host
        });
        let after: VersionVector = others.map(|(stream, seq)| (*stream, *seq)).collect();
        let (mut frames, mut bytes) = (Vec::<(Forward, Option<String>)>::new(), 0);
        for (request, pending) in self.pending.iter_mut().filter(|(_, one)| one.sent_deps.is_none())
        {
            let next = Forward {
                is_first: self.confirmed.is_empty(),
                ..empty_frame(pending, &after, fx.now)
            };
            let Publish { event, trace, .. } = &pending.publish;
            let is_compatible = |last: &Forward| {
                (&last.context, last.replicas, last.timeout_ms)
                    == (&next.context, next.replicas, next.timeout_ms)
            };
            match frames.last().filter(|(last, _)| is_compatible(last)) {
                Some((last, _)) if bytes + frame_bytes(event) > EVENTS_BYTES_MAX => {
                    self.barrier = last.requests.last().copied();
                    break;
                }
                Some(_) => {}
                None => {
                    bytes = encoded_bytes(&next.context);
                    frames.push((next, trace.clone()));
                }
            }
            pending.sent_deps = Some(after.clone());
            if let Some((last, _)) = frames.last_mut() {
                bytes += frame_bytes(event);
                last.requests.push(*request);
                last.events.push(event.clone());
            }
        }
        frames.into_iter().for_each(|(forward, trace)| self.send(forward, trace, fx));
    }

    fn send(&self, forward: Forward, trace: Option<String>, fx: &mut Effects<'_>) {
        let Some(Member { peer, addr }) = self.host.clone() else { return };
        let frame = Frame { trace, body: Body::Forward(forward) };
        fx.out.push(Output::Send { to: peer, at: Some(addr), frame, class: Class::Event });
    }
}

/// Builds an empty frame with the context, durability level and timeout of a publish.
fn empty_frame(pending: &Pending, after: &VersionVector, now: Time) -> Forward {
    let mut context = pending.publish.context.clone();
    for (stream, seq) in after.iter() {
        context.get_or_insert_default().advance(stream, *seq);
    }
    let replicas = match pending.publish.level {
        Level::Local => 0,
        Level::Replicated { count } => count,
    };
    // Shorter than the local timeout, so that the host's error arrives in time.
    let remaining = pending.deadline.since(now);
    let timeout = remaining - (remaining / 4).min(FORWARD_TICK * 2);
    Forward { context, replicas, timeout_ms: timeout.as_millis() as u32, ..Forward::default() }
}

/// Returns an upper bound on the size of an event and its request number in a frame.
fn frame_bytes(event: &Event) -> usize {
    event.encoded_bytes_max() + 16
}

fn encoded_bytes(context: &Option<Cursor>) -> usize {
    context.as_ref().map_or(0, |context| postcard::to_vec(context).map_or(0, |bytes| bytes.len()))
}
