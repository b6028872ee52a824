//! A node's start-up: what it has learned about its fleet so far, and how long it waits for the rest.
//!
//! | wait | for | at its end |
//! |---|---|---|
//! | [`PEER_WAIT`] | a first peer, with its kill switches | the election and staged versions go ahead |
//! | [`FLEET_WAIT`] | the coordinator's records and fleet id, the hosts in the census, a survivor's [floor](self::recovery) | absent hosts are reported as down, a restore is presumed, and an inbound peer's fleet id is accepted |
//!
//! The end of a wait lets the node work, but is no answer: only contact with the fleet completes the start-up.

pub mod contacts;
mod discovery;
pub mod recovery;

use std::time::Duration;

use cairn_gossip::Time;
use cairn_types::startup::Phase;

pub(crate) use self::discovery::Discovery;
use self::recovery::{Records, Recovery, Start};
use crate::archive::census::Census;
use crate::report::Report;
pub use crate::timing::{FLEET_WAIT, PEER_WAIT};

/// The facts that decide the phase once a node has joined.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Contact {
    /// Whether the coordinator has yet to answer, or its records have yet to be stored.
    pub(crate) is_loading: bool,
    pub(crate) has_peers: bool,
    /// See [`cairn_gossip::Replica::is_synchronized`].
    pub(crate) is_synchronized: bool,
}

/// The start-up state of one node.
#[derive(Debug)]
pub(crate) struct Startup {
    is_controller: bool,
    /// The end of [`PEER_WAIT`]; `None` once the node has joined.
    joining_until: Option<Time>,
    /// The start of [`FLEET_WAIT`]. It moves when the node first learns that there is something to wait for.
    since: Time,
    is_complete: bool,
    pub(crate) discovery: Discovery,
    pub(crate) recovery: Recovery,
}

impl Startup {
    pub(crate) fn new(
        is_controller: bool,
        start: Start,
        expects_hosts: bool,
        now: Time,
    ) -> Startup {
        Startup {
            is_controller,
            joining_until: Some(now.plus(PEER_WAIT)),
            since: now,
            is_complete: false,
            discovery: Discovery::new(expects_hosts),
            recovery: Recovery::new(start),
        }
    }

    /// Ends the first phase if the node has its peers' reports, has no peer to wait for, or has waited enough.
    pub(crate) fn join(&mut self, has_answer: bool, now: Time) {
        self.joining_until.take_if(|until| has_answer || now >= *until);
    }

    pub(crate) fn is_joining(&self) -> bool {
        self.joining_until.is_some()
    }

    /// Returns the time for which the node has waited for its fleet.
    pub(crate) fn waited(&self, now: Time) -> Duration {
        now.since(self.since)
    }

    pub(crate) fn is_overdue(&self, now: Time) -> bool {
        self.waited(now) >= FLEET_WAIT
    }

    /// Returns whether a controller waits for its former members.
    pub(crate) fn awaits_members(&self, now: Time) -> bool {
        self.is_controller && self.discovery.is_waiting(self.waited(now))
    }

    /// Returns whether this census is used.
    pub(crate) fn load_census(&mut self, census: Census, now: Time) -> bool {
        let is_used = self.discovery.load(census);
        if is_used {
            self.since = now;
        }
        is_used
    }

    /// Merges the floors of live members. A presumed restore becomes definite if no survivor appears in time.
    pub(crate) fn observe_floors<'a>(
        &mut self,
        members: impl Iterator<Item = &'a Report>,
        records: Records,
        now: Time,
    ) {
        let was_presuming = self.recovery.is_presuming();
        self.recovery.observe(members, records);
        if self.recovery.is_presuming() && !was_presuming {
            self.since = now;
        }
        if self.recovery.is_presuming() && self.is_overdue(now) {
            self.recovery.settle(self.recovery.presumed());
        }
    }

    /// Returns the phase. A complete start-up stays complete.
    pub(crate) fn advance(&mut self, contact: Contact, now: Time) -> Phase {
        let expects_members = self.is_controller && self.discovery.has_absent();
        let phase = match () {
            () if self.is_complete => Phase::Complete,
            () if self.is_joining() => Phase::Joining,
            () if contact.is_loading && !self.is_overdue(now) => Phase::Loading,
            () if self.awaits_members(now) => Phase::Discovering,
            () if !contact.has_peers && (expects_members || !contact.is_synchronized) => {
                Phase::Alone
            }
            () if !contact.is_synchronized => Phase::Synchronizing,
            () => Phase::Complete,
        };
        self.is_complete = phase == Phase::Complete;
        phase
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SILENCE: Contact =
        Contact { is_loading: false, has_peers: false, is_synchronized: false };
    const SYNCHRONIZED: Contact = Contact { has_peers: true, is_synchronized: true, ..SILENCE };

    fn at(seconds: u64) -> Time {
        Time::from_millis(seconds * 1_000)
    }

    fn phase(startup: &mut Startup, contact: Contact, second: u64) -> Phase {
        startup.join(contact.has_peers, at(second));
        startup.advance(contact, at(second))
    }

    #[test]
    fn silence_never_completes_the_start_of_an_agent() {
        let mut agent = Startup::new(false, Start::Blank, true, at(0));
        let phases = [1, 2, 7_200].map(|second| phase(&mut agent, SILENCE, second));
        assert_eq!(phases, [Phase::Joining, Phase::Alone, Phase::Alone]);
        let connected = Contact { has_peers: true, ..SILENCE };
        assert_eq!(phase(&mut agent, connected, 7_201), Phase::Synchronizing);
        assert_eq!(phase(&mut agent, SYNCHRONIZED, 7_202), Phase::Complete);
        assert_eq!(phase(&mut agent, SILENCE, 7_203), Phase::Complete);
    }

    #[test]
    fn the_wait_for_hosts_starts_when_the_coordinator_names_them() {
        let mut controller = Startup::new(true, Start::Blank, true, at(0));
        let alone = Contact { is_synchronized: true, ..SILENCE };
        let loading = Contact { is_loading: true, ..alone };
        assert_eq!(phase(&mut controller, loading, 19), Phase::Loading);
        assert_eq!(phase(&mut controller, loading, 20), Phase::Alone);
        controller.load_census(Census::new(Vec::new(), ["h/p".to_owned()].into()), at(60));
        let phases = [79, 80].map(|second| phase(&mut controller, alone, second));
        assert_eq!(phases, [Phase::Discovering, Phase::Alone]);
        assert_eq!(phase(&mut controller, SYNCHRONIZED, 81), Phase::Complete);
    }

    #[test]
    fn a_survivor_has_the_whole_wait_after_late_records() {
        let mut controller = Startup::new(true, Start::Blank, true, at(0));
        let mut is_settled = |records, second| {
            controller.observe_floors(std::iter::empty(), records, at(second));
            controller.recovery.is_settled()
        };
        assert!(!is_settled(Records::Unknown, 59) && !is_settled(Records::Present, 60));
        assert!(!is_settled(Records::Present, 79) && is_settled(Records::Present, 80));
    }
}
