//! The choice of the next message to post, and of its time.

use std::collections::BTreeMap;
use std::time::Duration;

use cairn_gossip::Time;

use super::message::{Id, Message};
use crate::timing::{RETRY_AFTER_MAX, WEBHOOK_BACKOFF_MAX, WEBHOOK_BACKOFF_MIN};

/// Consecutive failures after which later messages may overtake a refused one.
const PATIENCE: u32 = 4;
/// Refusals of an overtaken message after which it is dropped.
const REFUSALS_MAX: u32 = 8;

/// The result of a post.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Response {
    Status {
        code: u16,
        /// Zero without the header.
        retry_after: Duration,
    },
    /// No response arrived, for this reason.
    Error(String),
}

impl Response {
    pub(super) fn retry_after(&self) -> Duration {
        match self {
            Response::Status { retry_after, .. } => RETRY_AFTER_MAX.min(*retry_after),
            Response::Error(_) => Duration::ZERO,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    Delivered,
    Rejected,
    Failed,
}

/// The sender's retry state.
///
/// Statuses such as 400 and 500 do not tell a broken receiver from one bad message. Dropping would lose messages
/// in the first case, and waiting would block the queue in the second, so the later messages are tried too.
#[derive(Debug, Default)]
pub(super) struct Retry {
    at: Time,
    failures: u32,
    /// The messages that were refused in this pass over the queue.
    skipped: Vec<Id>,
    /// The number of refusals of each message since a later one was accepted.
    overtaken: BTreeMap<Id, u32>,
}

impl Retry {
    pub(super) fn starting(at: Time) -> Retry {
        Retry { at, ..Retry::default() }
    }

    pub(super) fn next<'a>(&mut self, queue: &'a [Message], now: Time) -> Option<&'a Message> {
        self.overtaken.retain(|id, _| queue.iter().any(|message| message.id == *id));
        let next = queue.iter().find(|message| !self.skipped.contains(&message.id));
        if next.is_none() && !self.skipped.is_empty() {
            self.back_off(now);
        }
        next.filter(|_| now >= self.at)
    }

    pub(super) fn on_response(&mut self, id: Id, response: &Response, now: Time) -> Outcome {
        self.at = now.plus(response.retry_after());
        match response {
            Response::Status { code: 200..=299, .. } => {
                self.failures = 0;
                self.skipped.iter().for_each(|id| _ = self.overtaken.entry(*id).or_default());
                return Outcome::Delivered;
            }
            Response::Status { code: 408 | 429 | 502.., .. } | Response::Error(_) => {
                self.back_off(now)
            }
            Response::Status { .. } => match self.overtaken.get_mut(&id) {
                Some(refusals) if *refusals + 1 >= REFUSALS_MAX => return Outcome::Rejected,
                Some(refusals) => {
                    *refusals += 1;
                    self.skipped.push(id);
                }
                None if self.failures >= PATIENCE => self.skipped.push(id),
                None => self.back_off(now),
            },
        }
        self.at = self.at.max(now.plus(WEBHOOK_BACKOFF_MIN));
        Outcome::Failed
    }

    fn back_off(&mut self, now: Time) {
        let backoff =
            (WEBHOOK_BACKOFF_MIN * 2_u32.saturating_pow(self.failures)).min(WEBHOOK_BACKOFF_MAX);
        self.at = self.at.max(now.plus(backoff));
        self.failures = self.failures.saturating_add(1);
        self.skipped.clear();
    }
}
