//! A seat: the successive processes of one server, series of matches or periodic job.

use std::time::Duration;

use cairn_gossip::Time;
use cairn_types::liveness::{Server, ServerState};
use cairn_types::requests::RequestRecord;

use super::super::game::{FRAME, RESTART};
use super::super::host::is_reached;
use super::case::{Exit, Harm, Incident, Program};
use super::service::{Role, Service};
use crate::sim::rng::Rng;

const MATCH: (Duration, Duration) = (Duration::from_secs(12), Duration::from_secs(24));
const ALLOCATION_DELAY: (Duration, Duration) = (Duration::from_secs(2), Duration::from_secs(10));
const JOB: Duration = Duration::from_secs(1);
const JOB_PAUSE: Duration = Duration::from_secs(4);
/// The time for which a server works on a harmful version.
const ONSET: Duration = Duration::from_secs(4);
const LATE_ONSET: Duration = Duration::from_secs(25);
const START: Duration = Duration::from_secs(1);
const REPEATED_HANG: Duration = Duration::from_secs(13);
/// The requests after which a worker is recycled: `--max-requests 100 --max-requests-jitter 100`.
const WORKER_REQUESTS: (u64, u64) = (100, 200);

pub(super) struct Seat {
    pub(super) program: Program,
    /// Whether it runs a second service beside the others.
    pub(super) is_shop: bool,
    harm: Harm,
    /// Selects the victims of a partial harm. It counts up with each match or job.
    turn: usize,
    /// Each seat has its own, so that a change to the control plane leaves the games as they are.
    rng: Rng,
    process: Option<Process>,
    /// The start of the next process.
    pub(super) starts_at: Option<Time>,
}

struct Process {
    started: Time,
    /// The time from which it evaluates rules.
    allocated: Option<Time>,
    /// The length of a match or job.
    length: Option<Duration>,
    hung_at: Option<Time>,
    /// The start, or the end of the last hang.
    working_since: Time,
    service: Service,
    /// The number of requests after which it is recycled.
    requests_max: Option<u64>,
    /// Whether its host served the version under test at its start.
    began_on_version: bool,
}

/// The surroundings of a seat in one frame.
#[derive(Clone, Copy)]
pub(super) struct Frame {
    pub(super) now: Time,
    pub(super) has_players: bool,
    /// The time for which the host has served the version under test.
    pub(super) exposure: Option<Duration>,
    pub(super) normal_exit: Exit,
    pub(super) incident: Incident,
    /// Whether the incident fails all requests on this host.
    pub(super) is_failing: bool,
    pub(super) has_label: bool,
    pub(super) is_first_canary: bool,
    pub(super) is_last_step: bool,
}

impl Seat {
    pub(super) fn new(program: Program, harm: Harm, turn: usize, rng: Rng, start: Time) -> Seat {
        Seat { program, is_shop: false, harm, turn, rng, process: None, starts_at: Some(start) }
    }

    /// Returns how the process ends in this frame, if it does.
    pub(super) fn run_frame(&mut self, frame: Frame) -> Option<Exit> {
        let now = frame.now;
        let is_wanted =
            frame.has_players || !matches!(self.program, Program::Match | Program::PinnedMatch);
        if self.starts_at.take_if(|at| *at <= now && is_wanted).is_some() {
            self.start(frame);
        }
        let process = self.process.as_mut()?;
        if let Some(at) = process.hung_at {
            if self.harm == Harm::RepeatedHang && now.since(at) >= REPEATED_HANG {
                process.hung_at = None;
                process.working_since = now;
            }
            return None;
        }
        if process.requests_max.is_some_and(|max| process.service.requests_count >= max) {
            return Some(frame.normal_exit);
        }
        let allocated = process.allocated?;
        let is_pinned = self.program == Program::PinnedMatch && !process.began_on_version;
        let onset = if self.harm == Harm::LateSignal { LATE_ONSET } else { ONSET };
        let exposure = frame.exposure.filter(|_| !is_pinned);
        let meets_fault = exposure.is_some_and(|exposure| match process.length {
            _ if self.harm == Harm::AtStart => {
                process.began_on_version && is_reached(allocated.plus(START), now)
            }
            Some(length) => is_reached(allocated.plus(length * 3 / 5), now),
            None => exposure.min(now.since(process.working_since)) >= onset,
        });
        match self.harm {
            _ if !meets_fault => {
                let is_over = process.length.is_some_and(|length| now.since(allocated) >= length);
                is_over.then_some(frame.normal_exit)
            }
            Harm::None
            | Harm::AllFail
            | Harm::ThirdFail
            | Harm::HangSome
            | Harm::HangTimeout
            | Harm::FullPool
            | Harm::FifthFail
            | Harm::ShopFails
            | Harm::Slower
            | Harm::OutlastClient
            | Harm::Waves
            | Harm::FailsLast
            | Harm::Unready
            | Harm::KillsHost
            | Harm::KillsTenth => None,
            Harm::Signal | Harm::AtStart | Harm::LateSignal => Some(Exit::Signal),
            Harm::Error => Some(Exit::Error),
            Harm::ExitZero => Some(Exit::Zero),
            Harm::HalfSignal => self.turn.is_multiple_of(2).then_some(Exit::Signal),
            Harm::ThirdError => self.turn.is_multiple_of(3).then_some(Exit::Error),
            Harm::Hang | Harm::RepeatedHang => {
                process.hung_at = Some(now);
                None
            }
        }
    }

    fn service_name(&self) -> &'static str {
        if self.is_shop { "shop" } else { "api" }
    }

    /// Returns a service's name and its requests in this frame.
    pub(super) fn serve(&mut self, frame: Frame) -> Option<(&'static str, RequestRecord)> {
        let process = self.process.as_mut().filter(|_| self.program.serves_requests())?;
        let role =
            Role { is_shop: self.is_shop, harm: frame.exposure.map_or(Harm::None, |_| self.harm) };
        let (requests, is_stalled) = process.service.run_frame(role, frame, &mut self.rng);
        process.hung_at = is_stalled.then(|| process.hung_at.unwrap_or(frame.now));
        Some((self.service_name(), requests))
    }

    fn start(&mut self, Frame { now, has_players, exposure, .. }: Frame) {
        let length = match self.program {
            Program::Match | Program::PinnedMatch | Program::WarmMatch => {
                Some(self.rng.duration(MATCH))
            }
            Program::Job => Some(JOB),
            Program::Supervised
            | Program::Unsupervised
            | Program::Probed
            | Program::Service
            | Program::Recycled => None,
        };
        let allocated = match self.program {
            Program::WarmMatch => {
                has_players.then(|| now.plus(self.rng.duration(ALLOCATION_DELAY)))
            }
            _ => Some(now),
        };
        let requests_max = (self.program == Program::Recycled)
            .then(|| self.rng.between(WORKER_REQUESTS.0, WORKER_REQUESTS.1));
        self.turn += usize::from(length.is_some());
        self.process = Some(Process {
            started: now,
            allocated,
            length,
            hung_at: None,
            working_since: now,
            service: Service::new(Rng::new(now.0, self.turn as u64)),
            requests_max,
            began_on_version: exposure.is_some(),
        });
    }

    /// Ends the process, and schedules the next. Returns what the agent sees of that.
    pub(super) fn end(&mut self, exit: Exit, frame: Frame) -> Option<Server> {
        let server = self.server(frame);
        let pause =
            if self.program == Program::Job { JOB_PAUSE } else { self.rng.duration(RESTART) };
        self.process = None;
        self.starts_at = Some(frame.now.plus(pause));
        let state = match exit {
            Exit::Orderly | Exit::Zero => ServerState::Closed,
            Exit::Error | Exit::Signal => ServerState::Ended,
        };
        Some(Server { state, has_exit_status: matches!(exit, Exit::Zero | Exit::Error), ..server? })
    }

    /// Returns whether the process keeps an earlier version than the one under test.
    pub(super) fn is_pinned(&self) -> bool {
        self.program == Program::PinnedMatch
            && self.process.as_ref().is_some_and(|process| !process.began_on_version)
    }

    /// Returns the start of the running process.
    pub(super) fn started(&self) -> Option<Time> {
        self.process.as_ref().map(|process| process.started)
    }

    pub(super) fn is_working(&self) -> bool {
        self.process.as_ref().is_some_and(|process| process.hung_at.is_none())
    }

    /// Returns the running process as its SDK reports it.
    pub(super) fn server(&self, Frame { now, has_players, .. }: Frame) -> Option<Server> {
        let process = self.process.as_ref()?;
        let name = match self.program {
            Program::Supervised | Program::Unsupervised => "world",
            Program::Match | Program::PinnedMatch => "arena",
            Program::WarmMatch => "match:arena",
            Program::Job => "export",
            Program::Service | Program::Recycled => self.service_name(),
            Program::Probed => return None,
        };
        let allocated = process.allocated.filter(|_| has_players);
        Some(Server {
            id: process.started.0,
            name: name.to_owned(),
            age: now.since(process.started),
            quiet_for: process.hung_at.map_or(FRAME, |at| now.since(at) + FRAME),
            evaluated_for: allocated
                .map_or(Duration::ZERO, |at| process.hung_at.unwrap_or(now).since(at)),
            ..Server::default()
        })
    }
}
