//! Decides whether a failed request goes to the next address.

use cairn_types::exit::Exit;
use cairn_types::failure::Failure;
use cairn_types::problem::Problem;
use hyper::Method;

use crate::ApiResponse;
use crate::address::Address;
use crate::addresses::Addresses;

/// The attempts of one request, at most one per address.
pub(crate) struct Failover<'a> {
    addresses: &'a Addresses,
    policy: Policy,
    position: usize,
    /// Whether the agent of this attempt may have acted on the request.
    is_sent: bool,
    failures: Vec<Failure>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Policy {
    /// No other agent can take the request.
    Never,
    /// A change, which must not be applied twice.
    UntilSent,
    /// A read, or an idempotent change.
    Always,
}

impl Policy {
    fn of(method: &Method, path: &str) -> Policy {
        let parts: Vec<&str> = path.split('?').next().unwrap_or(path).split('/').skip(2).collect();
        match (method.as_str(), parts.as_slice()) {
            // A consumer's deliveries and acknowledgements belong to one agent.
            (_, ["events" | "consumers", ..]) => Policy::Never,
            ("GET", _)
            | ("PUT", ["bundles"])
            | ("POST", ["evaluate" | "roll" | "keys"] | ["channels", _, _, "preview"]) => {
                Policy::Always
            }
            _ => Policy::UntilSent,
        }
    }
}

impl<'a> Failover<'a> {
    pub(crate) fn new(addresses: &'a Addresses, method: &Method, path: &str) -> Failover<'a> {
        let policy =
            if addresses.all().len() > 1 { Policy::of(method, path) } else { Policy::Never };
        Failover {
            addresses,
            policy,
            position: addresses.position(),
            is_sent: false,
            failures: Vec::new(),
        }
    }

    /// Returns the address of this attempt.
    pub(crate) fn address(&self) -> &'a Address {
        self.addresses.at(self.position)
    }

    /// Must be called before the first byte of the request is written.
    pub(crate) fn mark_sent(&mut self) {
        self.is_sent = true;
    }

    /// Takes an attempt's result. Returns the request's result, or `None` to try [`Failover::address`].
    pub(crate) fn settle(
        &mut self,
        result: Result<ApiResponse, Failure>,
    ) -> Option<Result<ApiResponse, Failure>> {
        if self.policy == Policy::Never {
            return Some(result);
        }
        let problem = result.as_ref().ok().and_then(unavailability);
        self.is_sent &= !problem.as_ref().is_some_and(|problem| problem.not_written);
        let failure = match result {
            Ok(response)
                if problem.is_some() && (self.policy == Policy::Always || !self.is_sent) =>
            {
                match response.success() {
                    Err(failure) => failure,
                    success => return Some(success),
                }
            }
            Ok(response) => return Some(Ok(response)),
            Err(failure) => failure,
        };
        self.addresses.leave(self.position);
        if self.is_sent && self.policy == Policy::UntilSent {
            return Some(Err(failure.hint(
                "the change may have been applied, so it was not sent to another address; check \
                 `cairn history` or `cairn kill` before you repeat it",
            )));
        }
        if self.failures.len() + 1 < self.addresses.all().len() {
            self.failures.push(failure);
            self.position += 1;
            self.is_sent = false;
            return None;
        }
        let all = || self.failures.iter().chain([&failure]);
        let messages: Vec<&str> = all().map(|one| one.message.as_str()).collect();
        // A wrong fingerprint or a timeout explains more than a refused connection.
        let cause = all().find(|one| one.exit != Exit::Unreachable).unwrap_or(&failure);
        let message = format!("all {} addresses failed: {}", messages.len(), messages.join("; "));
        Some(Err(Failure { message, ..cause.clone() }))
    }
}

/// A caller with a short timeout of its own, such as the console, would otherwise never get past an address
/// that does not answer.
impl Drop for Failover<'_> {
    fn drop(&mut self) {
        if !self.is_sent && self.policy != Policy::Never {
            self.addresses.leave(self.position);
        }
    }
}

/// Returns the agent's report of a fault of its own, which another agent may not have.
fn unavailability(response: &ApiResponse) -> Option<Problem> {
    let body = response.status.is_server_error().then_some(&response.body)?;
    let problem = serde_json::from_slice::<Problem>(body).ok()?;
    let is_local = match problem.code.as_str() {
        "stopped" | "coordinator-unreachable" => true,
        "disk-full" => problem.not_written,
        _ => false,
    };
    is_local.then_some(problem)
}

#[cfg(test)]
mod tests {
    use hyper::StatusCode;

    use super::*;

    /// Runs a request against agents that behave as `agents` says, which must be all that it tries.
    fn run(addresses: &Addresses, request: &str, agents: &str) -> Result<ApiResponse, Failure> {
        let (method, path) = request.split_once(' ').unwrap();
        let mut failover = Failover::new(addresses, &method.parse::<Method>().unwrap(), path);
        let mut result = None;
        for agent in agents.split(' ') {
            assert!(result.is_none(), "{request} did not reach `{agent}`");
            if agent != "down" {
                failover.mark_sent();
            }
            let status =
                if agent == "ok" { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
            let code = agent.trim_end_matches("-unwritten");
            let problem =
                Problem { not_written: code != agent, ..Problem::of(status, code, "title") };
            let body = serde_json::to_vec(&problem).unwrap().into();
            let attempt = match agent {
                "down" | "dies" => {
                    Err(Failure::new(Exit::Unreachable, failover.address().to_string()))
                }
                _ => Ok(ApiResponse { status, headers: hyper::HeaderMap::new(), body }),
            };
            result = failover.settle(attempt);
        }
        result.expect("the request was sent again").and_then(ApiResponse::success)
    }

    fn three() -> Addresses {
        "http://a:1,http://b:1,http://c:1".parse().unwrap()
    }

    #[test]
    fn only_idempotent_requests_are_sent_twice() {
        for (request, agents) in [
            ("GET /v1/status", "dies stopped ok"),
            ("GET /v1/bundle", "nothing-live"),
            ("PUT /v1/bundles", "dies coordinator-unreachable ok"),
            ("POST /v1/roll?channel=hunt/prod", "dies ok"),
            ("POST /v1/channels/hunt/prod/preview", "dies ok"),
            ("POST /v1/channels/hunt/preview", "dies"),
            ("POST /v1/channels/hunt/prod", "down down ok"),
            ("POST /v1/channels/hunt/prod", "down dies"),
            ("POST /v1/channels/hunt/prod", "coordinator-unreachable"),
            ("POST /v1/channels/hunt/prod", "coordinator-unreachable-unwritten ok"),
            ("POST /v1/channels/hunt/prod", "stopped-unwritten coordinator-unreachable"),
            ("POST /v1/kills", "dies"),
            ("POST /v1/kills", "disk-full-unwritten ok"),
            ("PUT /v1/bundles", "disk-full"),
            ("GET /v1/events?consumer=a", "down"),
        ] {
            assert_eq!(run(&three(), request, agents).is_ok(), agents.ends_with("ok"), "{request}");
        }
    }

    #[test]
    fn requests_start_at_the_last_agent_that_answered() {
        let addresses = three();
        run(&addresses.clone(), "GET /v1/status", "down ok").unwrap();
        assert_eq!(addresses.to_string(), "http://b:1,http://c:1,http://a:1");
        let failure = run(&addresses, "GET /v1/status", "dies down down").unwrap_err();
        assert_eq!(failure.message, "all 3 addresses failed: http://b:1; http://c:1; http://a:1");
    }

    #[test]
    fn requests_cancelled_while_connecting_skip_one_address() {
        let addresses = three();
        let request = || Failover::new(&addresses, &Method::GET, "/v1/status");
        drop([request(), request()]);
        assert_eq!(addresses.current().to_string(), "http://b:1");
    }
}
