//! The request scope, by which a web service says whether it works.
//!
//! The requests also decide the activity that is reported, so an agent of any release finds a hung service.

#![expect(clippy::disallowed_methods, reason = "a request is overdue in real time")]

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use crate::progress::Progress;
use crate::report::{Activity, RequestCounters as Counters};

/// The default time after which an open [`Request`] is overdue.
pub const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// The time without progress after which an agent takes a game for hung.
const SILENCE_MAX: Duration = Duration::from_secs(10);

#[derive(Clone, Copy, Debug)]
pub(crate) struct Service {
    pub(crate) timeout: Duration,
    pub(crate) has_frames: bool,
}

#[derive(Clone, Copy, Debug)]
struct Open {
    began: Instant,
    is_long_lived: bool,
    /// It was overdue, and is counted.
    has_failed: bool,
}

/// The requests of one reader and its pins.
#[derive(Debug, Default)]
pub(crate) struct Requests {
    /// `None` until the game opts in.
    pub(crate) service: Option<Service>,
    last_id: u64,
    open: BTreeMap<u64, Open>,
    /// Those since the last report.
    pub(crate) counts: Counters,
    /// Whether one has ended in time since then.
    has_progressed: bool,
}

impl Requests {
    /// Opts in with the defaults, unless the game has done so.
    pub(crate) fn service(&mut self) -> Service {
        *self.service.get_or_insert(Service { timeout: REQUEST_TIMEOUT, has_frames: false })
    }

    /// Forgets the requests of the parent process.
    pub(crate) fn clear(&mut self) {
        *self = Requests { service: self.service, last_id: self.last_id, ..Requests::default() };
    }

    /// Returns whether a service without frames has requests open, all of them long-lived. Nothing then updates its rules.
    pub(crate) fn has_only_streams(&self) -> bool {
        self.service.is_some_and(|service| !service.has_frames)
            && !self.open.is_empty()
            && self.open.values().all(|open| open.is_long_lived)
    }

    /// Returns whether only streams are open, and the game has neither updated since the last report nor declared itself idle.
    pub(crate) fn is_unattended(&self, frames: u32) -> bool {
        frames == Activity::Quiet as u32 && self.has_only_streams()
    }

    fn begin(&mut self, now: Instant) -> u64 {
        self.last_id += 1;
        self.open
            .insert(self.last_id, Open { began: now, is_long_lived: false, has_failed: false });
        self.counts.increment(Counters::BEGUN);
        self.last_id
    }

    fn end(&mut self, id: u64, is_ok: bool, has_client_left: Option<bool>, now: Instant) {
        let Some(open) = self.open.remove(&id).filter(|open| !open.has_failed) else { return };
        let age = now.duration_since(open.began);
        let is_in_time = open.is_long_lived || age < self.service().timeout;
        self.has_progressed |= is_in_time;
        let has_finished = is_ok && is_in_time;
        self.counts.increment(if has_finished { Counters::FINISHED } else { Counters::FAILED });
        if open.is_long_lived {
            return self.counts.increment(Counters::LONG_LIVED);
        }
        self.counts.increment(Counters::bucket_of(age));
        if let Some(has_client_left) = has_client_left {
            self.counts.increment(Counters::WATCHED);
            if has_client_left && has_finished {
                self.counts.increment(Counters::ABANDONED);
            }
        }
    }

    /// Returns the activity to report in place of that of the `frames`, and the counts. A service that `is_stalled`
    /// on a replaced version is not idle, so that the agent finds it stuck.
    pub(crate) fn take(&mut self, frames: u32, is_stalled: bool, now: Instant) -> (u32, Counters) {
        let mut activity = frames;
        if let Some(Service { timeout, has_frames }) = self.service {
            let mut is_stalling = false;
            for open in self.open.values_mut().filter(|open| !open.is_long_lived) {
                let age = now.duration_since(open.began);
                if age >= timeout && !std::mem::replace(&mut open.has_failed, true) {
                    self.counts.increment(Counters::FAILED);
                    self.counts.increment(Counters::bucket_of(age));
                }
                // The agent's patience then ends just as the request is overdue.
                is_stalling |= age + SILENCE_MAX >= timeout;
            }
            let has_progressed = std::mem::take(&mut self.has_progressed);
            activity = match frames {
                _ if frames > Activity::Idle as u32 => frames,
                _ if is_stalling && !has_progressed => Activity::Quiet as u32,
                _ if has_frames => frames,
                _ if has_progressed || is_stalled => Activity::Active as u32,
                _ => Activity::Idle as u32,
            };
        }
        (activity, std::mem::take(&mut self.counts))
    }
}

/// One request of a web service, from [`Reader::request`](crate::Reader::request) until it is dropped, on any thread.
///
/// It has failed if it is dropped by a panic or has a status of 500 and up, unless [`Request::set_ok`] says otherwise.
/// It has also failed once it is overdue.
#[derive(Debug)]
#[must_use = "the request ends when this is dropped"]
pub struct Request {
    progress: Arc<Progress>,
    id: u64,
    is_changed: bool,
    is_ok: Option<bool>,
    status: u16,
    has_client_left: Option<bool>,
}

impl Request {
    pub(crate) fn begin(progress: &Arc<Progress>, is_changed: bool) -> Request {
        let id = progress.with_requests(|all| all.begin(Instant::now())).unwrap_or(0);
        Request {
            progress: Arc::clone(progress),
            id,
            is_changed,
            is_ok: None,
            status: 0,
            has_client_left: None,
        }
    }

    /// Returns the result of the [`Reader::update`](crate::Reader::update) at the start of the request.
    #[must_use]
    pub fn is_changed(&self) -> bool {
        self.is_changed
    }

    /// Records the HTTP status of the response.
    pub fn set_status(&mut self, status: u16) {
        self.status = status;
    }

    /// Sets the result, whatever the status.
    pub fn set_ok(&mut self, is_ok: bool) {
        self.is_ok = Some(is_ok);
    }

    /// Records whether the client left before any response. Call it for every request if the server can tell, because
    /// only such requests are compared with the baseline's.
    pub fn set_client_left(&mut self, has_left: bool) {
        self.has_client_left = Some(has_left);
    }

    /// Declares a long poll or a stream, which is never overdue.
    pub fn set_long_lived(&mut self) {
        self.progress.has_streamed.store(true, Relaxed);
        self.progress
            .with_requests(|all| all.open.get_mut(&self.id).map(|open| open.is_long_lived = true));
    }
}

impl Drop for Request {
    fn drop(&mut self) {
        let is_ok = self.is_ok.unwrap_or(self.status < 500 && !std::thread::panicking());
        self.progress
            .with_requests(|all| all.end(self.id, is_ok, self.has_client_left, Instant::now()));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::report::Activity::{Active, Closed, Idle, Quiet};

    #[test]
    fn requests_decide_the_activity_and_an_overdue_one_fails_once() {
        let (mut all, start) = (Requests::default(), Instant::now());
        let at = |seconds| start + Duration::from_secs(seconds);
        let check = |all: &mut Requests,
                     second,
                     frames: Activity,
                     expected: Activity,
                     counts: [u32; 3]| {
            let (activity, taken) = all.take(frames as u32, false, at(second));
            assert_eq!((activity, &taken.0[..3]), (expected as u32, &counts[..]), "{second}");
            let timed: u32 = taken.0[Counters::bucket_of(Duration::ZERO)..].iter().sum();
            assert_eq!(timed + taken.0[Counters::LONG_LIVED], counts[1] + counts[2], "{second}");
        };
        check(&mut all, 0, Quiet, Quiet, [0; 3]);
        all.service = Some(Service { timeout: Duration::from_secs(30), has_frames: false });
        check(&mut all, 1, Active, Idle, [0; 3]);
        let [hung, quick, poll] = [(); 3].map(|()| all.begin(at(1)));
        all.open.get_mut(&poll).unwrap().is_long_lived = true;
        check(&mut all, 20, Quiet, Idle, [3, 0, 0]);
        check(&mut all, 21, Active, Quiet, [0; 3]);
        all.end(quick, false, None, at(22));
        check(&mut all, 22, Quiet, Active, [0, 0, 1]);
        check(&mut all, 31, Idle, Quiet, [0, 0, 1]);
        all.end(hung, true, None, at(40));
        check(&mut all, 40, Quiet, Idle, [0; 3]);
        all.end(poll, true, None, at(90));
        check(&mut all, 90, Closed, Closed, [0, 1, 0]);

        all.service = Some(Service { timeout: REQUEST_TIMEOUT, has_frames: true });
        check(&mut all, 91, Quiet, Quiet, [0; 3]);
        let inherited = all.begin(at(91));
        check(&mut all, 92, Active, Quiet, [1, 0, 0]);
        all.clear();
        all.end(inherited, true, None, at(92));
        check(&mut all, 93, Active, Active, [0; 3]);
    }

    #[test]
    fn only_streams_that_neither_update_nor_are_idle_are_unattended() {
        let (mut all, now) = (Requests::default(), Instant::now());
        all.service();
        assert!(!all.is_unattended(Quiet as u32), "no request is open");
        let stream = all.begin(now);
        all.open.get_mut(&stream).unwrap().is_long_lived = true;
        let unattended = [Quiet, Active, Idle].map(|frames| all.is_unattended(frames as u32));
        assert_eq!(unattended, [true, false, false]);
        let activities = [false, true].map(|is_stalled| all.take(Quiet as u32, is_stalled, now).0);
        assert_eq!(activities, [Idle as u32, Active as u32]);
        all.begin(now);
        assert!(!all.is_unattended(Quiet as u32), "an ordinary request has updated");
    }

    #[test]
    fn a_request_is_abandoned_only_if_it_is_neither_failed_nor_long_lived() {
        for (is_ok, is_long_lived, has_client_left, expected) in [
            (true, false, Some(true), [1, 1]),
            (true, false, Some(false), [1, 0]),
            (true, false, None, [0, 0]),
            (false, false, Some(true), [1, 0]),
            (true, true, Some(true), [0, 0]),
        ] {
            let (mut all, now) = (Requests::default(), Instant::now());
            let id = all.begin(now);
            all.open.get_mut(&id).unwrap().is_long_lived = is_long_lived;
            all.end(id, is_ok, has_client_left, now);
            assert_eq!(all.counts.0[Counters::WATCHED..=Counters::ABANDONED], expected);
        }
    }
}
