//! The limits of a listener. Fewer requests may be in progress than connections may be open, so some
//! connection can always be evicted, and a health probe never waits for another client.

use std::time::Duration;

use axum::http::header::{ACCEPT, CONNECTION};
use axum::http::{Request, StatusCode};
use axum::response::{IntoResponse as _, Response};
use cairn_types::problem::Problem;

use crate::wait;

#[derive(Clone, Copy, Debug)]
pub(super) struct Limits {
    /// Maximum number of connections. A new connection evicts the longest-idle one. A host's games and tools
    /// need a few dozen, and a client that leaks connections must not exhaust the agent's file descriptors.
    pub(super) count_max: usize,
    /// Number of requests in progress at which streams and long polls are rejected.
    streams_max: usize,
    /// Timeout for receiving request headers, which also closes idle keep-alive connections.
    pub(super) header_timeout: Duration,
}

impl Limits {
    pub(super) fn new(count_max: usize) -> Limits {
        let header_timeout = Duration::from_secs(60);
        Limits { count_max, streams_max: count_max * 4 / 5, header_timeout }
    }

    /// The part that remote clients may use. The rest is reserved for local ones.
    pub(super) fn remote(self) -> Limits {
        Limits {
            count_max: (self.count_max * 7).div_ceil(10),
            streams_max: self.streams_max * 3 / 4,
            ..self
        }
    }

    /// Returns the number of requests in progress at which a request of this class gets no permit.
    pub(super) fn busy_max(&self, class: Class) -> usize {
        let divisor = match class {
            Class::Stream => 1,
            Class::Publish => 4,
            Class::Short => 8,
            Class::Probe => 16,
        };
        self.count_max - (self.count_max - self.streams_max).div_ceil(divisor)
    }
}

/// The kinds of request, in the order in which an overloaded listener sheds them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Class {
    /// A stream or a long poll.
    Stream,
    /// Usually short, but can wait for other nodes.
    Publish,
    Short,
    /// Served even without a permit.
    Probe,
}

impl Class {
    pub(super) fn of<B>(request: &Request<B>) -> Class {
        match request.uri().path() {
            // These answer at once, whatever the client accepts.
            "/livez" | "/readyz" | "/metrics" => Class::Probe,
            // Its long polls have their own limit, and a rollback must not fail because of streams.
            "/v1/status" => Class::Short,
            _ if is_long_lived(request) => Class::Stream,
            path if path.starts_with("/v1/events") => Class::Publish,
            _ => Class::Short,
        }
    }

    /// The response to a request that got no permit.
    pub(super) fn overloaded(self, limit: usize) -> Response {
        let (code, title) = match self {
            Class::Stream | Class::Publish => {
                ("too-many-streams", "too many streams, long polls and publishes are open")
            }
            Class::Short | Class::Probe => {
                ("too-many-requests", "too many requests are in progress")
            }
        };
        let problem = Problem::of(StatusCode::SERVICE_UNAVAILABLE, code, title)
            .detail(format!("the limit of {limit} on this listener is reached"))
            .hint("close unused streams, or retry");
        ([(CONNECTION, "close")], problem).into_response()
    }
}

fn is_long_lived<B>(request: &Request<B>) -> bool {
    let accept = request.headers().get(ACCEPT).and_then(|accept| accept.to_str().ok());
    let has_wait = |query: &str| {
        let mut waits = query.split('&').filter_map(|pair| pair.strip_prefix("wait="));
        waits.any(|wait| wait::parse(Some(wait)) != Ok(Duration::ZERO))
    };
    accept.is_some_and(|accept| accept.contains("text/event-stream"))
        || request.uri().query().is_some_and(has_wait)
}

#[cfg(test)]
mod tests {
    use super::Class::{Probe, Publish, Short, Stream};
    use super::*;

    #[test]
    fn probes_and_status_never_count_as_streams() {
        for (path, expected) in [
            ("/livez", Probe),
            ("/readyz", Probe),
            ("/v1/status?wait=1s", Short),
            ("/v1/events", Stream),
        ] {
            let request = Request::get(path).header(ACCEPT, "text/event-stream").body(()).unwrap();
            assert_eq!(Class::of(&request), expected, "{path}");
        }
    }

    #[test]
    fn requests_never_occupy_every_connection() {
        let all = |limits: Limits| [Stream, Publish, Short, Probe].map(|one| limits.busy_max(one));
        assert_eq!(all(Limits::new(1_280)), [1_024, 1_216, 1_248, 1_264]);
        assert_eq!(all(Limits::new(1_280).remote()), [768, 864, 880, 888]);
        assert_eq!(all(Limits::new(682).remote()), [408, 460, 469, 473]);
        for limits in (1..=1_280).map(Limits::new).flat_map(|limits| [limits, limits.remote()]) {
            assert!(all(limits).iter().all(|max| *max < limits.count_max), "{limits:?}");
        }
    }
}
