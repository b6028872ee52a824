//! Effects of the replica's components: outputs, timers, write tickets and random numbers.

use std::collections::BTreeMap;
use std::time::Duration;

use cairn_merkle::Digest;
use rand::RngExt;
use rand::rngs::StdRng;

use crate::config::Config;
use crate::interface::input::Token;
use crate::interface::output::{Alarm, Class, Output, Write};
use crate::interface::stats::Stats;
use crate::interface::tick::Tick;
use crate::types::fault::Fault;
use crate::types::health::Health;
use crate::types::id::Peer;
use crate::types::identity::Identity;
use crate::types::time::Time;
use crate::wire::frame::{Body, Frame};

/// The purpose of a timer. A timer that is obsolete when it fires has no effect.
#[derive(Debug)]
pub(crate) enum Due {
    Swim(foca::Timer<Identity>),
    /// The probe of this peer that began at this time may have timed out.
    Probe(Peer, Time),
    /// Announce to the seeds that are not members.
    Announce,
    /// Gossip membership updates ahead of foca's next period.
    SwimGossip,
    /// Send the membership changes to the attached peers.
    MemberChanges,
    /// Reconnect to a peer in the view.
    Redial(Peer),
    /// Compare the records while the event log is being read.
    Loading,
    /// Ask for the peers' vectors while draining.
    Handover,
    /// Persist the ages of the epoch and the log, and evict expired events.
    Ages,
    /// The epoch or the join point is still unknown.
    EpochWait,
    /// Ask the former members for comparisons.
    FormerMembers,
    /// Forwarded publishes are waiting.
    Forward,
    Heartbeat,
    /// The heartbeat soon after a change.
    ChangeHeartbeat,
    /// A publish may have timed out.
    Publish,
    /// Repair towards this peer may have been lost.
    Repair(Peer),
    /// A trie comparison may have stalled.
    Diff(Peer, u64),
    /// A chunk request may have timed out.
    Fetch(Digest, u64),
    /// Resume the downloads, although their requests have not drained.
    Drain,
    /// Flood this channel's record, which anti-entropy found, unless a tree has delivered it.
    Flood(String),
    /// Retry the bundles that have no available source.
    Retry,
    /// Send the batched status updates that were due at this time.
    Statuses(Time),
    /// Send the pending status details.
    StatusDetails,
}

/// The write that a ticket tracks.
#[derive(Debug)]
pub(crate) enum Done {
    /// A write of the event log.
    Journal,
    Channel(String),
    Blob(Digest),
    Envelope(Digest),
    /// The head of a bundle that was added here, and its trace.
    Head(Digest, Option<String>),
    /// A notice, by kind and name, and its digest.
    Notice((u8, String), Digest),
    /// The position of forwarded events, and the responses that wait for it.
    Forwarded(Vec<Output>),
    /// A write that needs no action on completion.
    Nothing,
}

/// Outstanding timers and write tickets. Each component holds a fixed number per peer, member, publish,
/// channel or blob, which bounds both maps.
#[derive(Debug, Default)]
pub(crate) struct Pending {
    token: u64,
    ticket: u64,
    /// Each timer with its deadline.
    timers: BTreeMap<u64, (Due, Time)>,
    /// How late the timers have fired.
    pub(crate) health: Health,
    tickets: BTreeMap<u64, Done>,
    pub(crate) tick: Tick,
}

impl Pending {
    pub(crate) fn take_ticket(&mut self, ticket: u64) -> Option<Done> {
        self.tickets.remove(&ticket)
    }

    /// Returns the responses that wait for the latest unfinished [`Write::Forwarded`].
    pub(crate) fn last_forwarded(&mut self) -> Option<&mut Vec<Output>> {
        self.tickets.values_mut().rev().find_map(|done| match done {
            Done::Forwarded(responses) => Some(responses),
            _ => None,
        })
    }
}

/// The context of one call to the replica.
pub(crate) struct Effects<'a> {
    pub(crate) now: Time,
    pub(crate) config: &'a Config,
    pub(crate) out: &'a mut Vec<Output>,
    pub(crate) pending: &'a mut Pending,
    pub(crate) rng: &'a mut StdRng,
    pub(crate) stats: &'a mut Stats,
}

impl Effects<'_> {
    pub(crate) fn arm(&mut self, after: Duration, due: Due) {
        self.pending.token += 1;
        let token = Token(self.pending.token);
        let at = self.deadline(after, &due);
        self.pending.timers.insert(token.0, (due, at));
        self.out.push(Output::Arm { token, at });
    }

    /// Moves the timers that never stop to a [`Tick`]. Timeouts and short delays stay exact.
    fn deadline(&mut self, after: Duration, due: &Due) -> Time {
        use foca::Timer::{PeriodicAnnounceDown, PeriodicGossip, ProbeRandomMember};
        let (at, period) = (self.now.plus(after), self.config.membership.probe_period);
        match due {
            _ if after < period => at,
            Due::Swim(ProbeRandomMember(_)) => self.pending.tick.follow(at, period),
            Due::Swim(PeriodicGossip(_) | PeriodicAnnounceDown(_))
            | Due::Heartbeat
            | Due::Announce => self.pending.tick.round(at, period),
            _ => at,
        }
    }

    /// Returns the purpose of a timer that has fired, and records its lag.
    pub(crate) fn take_timer(&mut self, token: Token) -> Option<Due> {
        let (due, at) = self.pending.timers.remove(&token.0)?;
        if !self.config.defects.ignore_local_health.is_on() {
            self.pending.health.record_lag(self.now.since(at), self.now);
        }
        Some(due)
    }

    /// See [`Health::score`].
    pub(crate) fn overload(&self) -> u32 {
        self.pending.health.score(self.now)
    }

    pub(crate) fn is_overloaded(&self) -> bool {
        self.overload() > 0
    }

    /// Stretches a timeout or an interval up to eightfold while this node is overloaded.
    pub(crate) fn stretch(&self, base: Duration) -> Duration {
        base.saturating_mul(1 + self.overload())
    }

    /// Like [`Self::stretch`], but at most threefold: for delays that a command may be waiting for.
    pub(crate) fn stretch_capped(&self, base: Duration) -> Duration {
        self.stretch(base).min(base.saturating_mul(3))
    }

    pub(crate) fn persist(&mut self, writes: Vec<Write>, done: Done) {
        self.pending.ticket += 1;
        let ticket = self.pending.ticket;
        self.pending.tickets.insert(ticket, done);
        self.out.push(Output::Persist { ticket, writes });
    }

    pub(crate) fn send(&mut self, to: Peer, body: Body, class: Class) {
        self.send_traced(to, body, class, None);
    }

    pub(crate) fn send_traced(&mut self, to: Peer, body: Body, class: Class, trace: Option<&str>) {
        let frame = Frame { trace: trace.map(str::to_owned), body };
        self.out.push(Output::Send { to, at: None, frame, class });
    }

    /// Reports a protocol violation.
    pub(crate) fn fault(&mut self, peer: Peer, fault: Fault) {
        self.stats.faults += 1;
        self.out.push(Output::Alarm(Alarm::PeerFault { peer, fault }));
    }

    /// Adds a random delay of up to `base / divisor` to `base`, so that nodes do not synchronize.
    pub(crate) fn jitter(&mut self, base: Duration, divisor: u32) -> Duration {
        let nanos = u64::try_from(base.as_nanos()).unwrap_or(u64::MAX) / u64::from(divisor.max(1));
        base.saturating_add(Duration::from_nanos(self.rng.random_range(0..=nanos)))
    }

    /// Returns a random index below `count`, or 0 if `count` is 0.
    pub(crate) fn pick(&mut self, count: usize) -> usize {
        if count < 2 { 0 } else { self.rng.random_range(0..count) }
    }
}

/// Owns the state that [`Effects`] borrows, for unit tests.
#[cfg(test)]
pub(crate) struct TestEnv {
    pub(crate) config: Config,
    pub(crate) out: Vec<Output>,
    pending: Pending,
    rng: StdRng,
    stats: Stats,
}

#[cfg(test)]
impl TestEnv {
    pub(crate) fn new() -> TestEnv {
        TestEnv {
            config: Config::new(std::net::SocketAddr::from(([127, 0, 0, 1], 7_000)).into()),
            out: Vec::new(),
            pending: Pending::default(),
            rng: rand::SeedableRng::seed_from_u64(1),
            stats: Stats::default(),
        }
    }

    pub(crate) fn fx(&mut self, now: Time) -> Effects<'_> {
        Effects {
            now,
            config: &self.config,
            out: &mut self.out,
            pending: &mut self.pending,
            rng: &mut self.rng,
            stats: &mut self.stats,
        }
    }
}
