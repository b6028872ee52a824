//! Blocking HTTP requests.

use serde_json::Value;

use super::{block_on, or_panic};
use crate::http::{HttpResponse, Request};

/// The blocking forms of [`Request::send`].
impl Request {
    /// Returns the response, whatever its status.
    #[track_caller]
    pub fn call(self) -> HttpResponse {
        block_on(self.send())
    }

    /// Returns the response, which must have this status.
    #[track_caller]
    pub fn returns(self, status: u16) -> HttpResponse {
        let line = self.line.clone();
        let response = self.call();
        assert_eq!(response.status, status, "{line}: {}", response.text());
        response
    }

    /// Returns the JSON body of the response, which must have status 200.
    #[track_caller]
    pub fn json(self) -> Value {
        or_panic(self.returns(200).json())
    }
}
