//! Blocking HTTP requests.

use serde_json::Value;

use super::{block_on, or_panic};
use crate::http::{Answer, Request};

/// The blocking forms of [`Request::send`].
impl Request {
    /// Returns the response, whatever its status.
    #[track_caller]
    pub fn call(self) -> Answer {
        block_on(self.send())
    }

    /// Returns the response, which must have this status.
    #[track_caller]
    pub fn returns(self, status: u16) -> Answer {
        let line = self.line.clone();
        let answer = self.call();
        assert_eq!(answer.status, status, "{line}: {}", answer.text());
        answer
    }

    /// Returns the JSON body of the response, which must have status 200.
    #[track_caller]
    pub fn json(self) -> Value {
        or_panic(self.returns(200).json())
    }
}
