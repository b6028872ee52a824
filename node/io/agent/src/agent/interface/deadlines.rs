//! Deadlines of the core's timers. The event loop sleeps until the earliest.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::time::Instant;

use cairn_gossip::{Time, Token};

/// The monotonic clock of one agent: nanoseconds since it started.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Clock {
    start: Instant,
}

impl Clock {
    pub(crate) fn start() -> Clock {
        Clock { start: Instant::now() }
    }

    pub(crate) fn now(&self) -> Time {
        Time(u64::try_from(self.start.elapsed().as_nanos()).unwrap_or(u64::MAX))
    }

    pub(crate) fn instant(&self, at: Time) -> tokio::time::Instant {
        (self.start + std::time::Duration::from_nanos(at.0)).into()
    }
}

/// The replica's timers, and the single timer of the agent's core.
#[derive(Debug, Default)]
pub(crate) struct Timers {
    replica: BinaryHeap<Reverse<(Time, Token)>>,
    core: Option<Time>,
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Due {
    Replica(Token),
    Core,
}

impl Timers {
    pub(crate) fn arm(&mut self, token: Token, at: Time) {
        self.replica.push(Reverse((at, token)));
    }

    /// Sets the core's timer, replacing any earlier deadline.
    pub(crate) fn arm_core(&mut self, at: Time) {
        self.core = Some(at);
    }

    pub(crate) fn next(&self) -> Option<Time> {
        let replica = self.replica.peek().map(|Reverse((at, _))| *at);
        [replica, self.core].into_iter().flatten().min()
    }

    pub(crate) fn due(&mut self, now: Time) -> Option<Due> {
        if self.core.is_some_and(|at| at <= now) {
            self.core = None;
            return Some(Due::Core);
        }
        match self.replica.peek() {
            Some(Reverse((at, token))) if *at <= now => {
                let token = *token;
                self.replica.pop();
                Some(Due::Replica(token))
            }
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timers_fire_once_and_in_order() {
        let mut timers = Timers::default();
        timers.arm(Token(2), Time(20));
        timers.arm(Token(1), Time(10));
        timers.arm_core(Time(99));
        timers.arm_core(Time(15));
        assert_eq!(timers.next(), Some(Time(10)));
        assert_eq!(timers.due(Time(9)), None);
        assert_eq!(timers.due(Time(20)), Some(Due::Core));
        assert_eq!(timers.due(Time(20)), Some(Due::Replica(Token(1))));
        assert_eq!(timers.due(Time(20)), Some(Due::Replica(Token(2))));
        assert_eq!(timers.due(Time(99)), None);
        assert_eq!(timers.next(), None);
    }
}
