//! The scope of the signing keys with which a client authenticated.

use axum::http::StatusCode;
use cairn_gossip::policy::covers;
use cairn_types::problem::Problem;

/// Rule sets or channel patterns. As a request extension, it is absent if the client is not limited.
#[derive(Clone)]
pub(crate) struct KeyScope(pub(crate) Vec<String>);

impl KeyScope {
    pub(crate) fn covers(&self, channel: &str) -> bool {
        covers(&self.0, channel)
    }

    /// Returns the 403 for a request about `target`.
    pub(crate) fn refuse(&self, target: &str) -> Problem {
        let (title, scope) = ("the key is not authorized for this request", self.0.join(", "));
        Problem::of(StatusCode::FORBIDDEN, "out-of-scope", title)
            .detail(format!("the key is limited to {scope}, which does not include {target:.128}"))
            .hint("use a key whose scope includes it")
    }
}
