//! The client of an agent's API, and the operations that the command line and the Kubernetes
//! controller share.
//!
//! [`Client`] opens one connection per request. [`channel`] reads a channel; [`directive`] and
//! [`signer`] sign and submit the changes that `cairn-control` decides; [`upload`] publishes a bundle.
//!
//! This crate is internal to Cairn: its API can change in any release.
#![allow(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "an I/O crate: it uses the real clock and the system's random source"
)]

pub mod address;
pub mod addresses;
pub mod channel;
pub mod compare;
mod connect;
mod deadline;
pub mod directive;
mod failover;
pub mod keys;
pub mod signer;
pub mod upload;

use std::convert::Infallible;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use cairn_bundle::key::SecretKey;
use cairn_trust::key_auth::KeyClient;
use cairn_trust::tls::HttpsClient;
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;
use cairn_types::problem::Problem;
use cairn_types::text::sanitize;
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::body::Body;
use hyper::header::{HeaderMap, HeaderName, HeaderValue};
use hyper::{Method, Request, StatusCode};
use hyper_util::rt::TokioIo;
use serde::de::DeserializeOwned;

use self::address::Address;
use self::addresses::Addresses;
use self::deadline::Deadline;
use self::failover::Failover;

/// Maximum size of a response: a whole bundle.
const RESPONSE_BYTES_MAX: usize = cairn_bundle::upload::UPLOAD_BYTES_MAX;

/// An HTTP client for one agent at a time.
#[derive(Clone)]
pub struct Client {
    addresses: Addresses,
    timeout: Duration,
    https: Option<Https>,
    keys: Option<Arc<KeyClient>>,
}

/// The credentials for a remote agent.
#[derive(Clone)]
pub struct Https {
    /// Verifies the agent's certificate.
    pub tls: HttpsClient,
    /// The bearer token for each request.
    pub token: Option<String>,
}

/// A buffered HTTP response.
#[derive(Debug)]
pub struct ApiResponse {
    pub status: StatusCode,
    pub headers: HeaderMap,
    pub body: Bytes,
}

impl Client {
    /// Creates a client with a response timeout. An `https://` address requires `https`.
    pub fn new(address: Address, timeout: Duration, https: Option<Https>) -> Client {
        Client { addresses: address.into(), timeout, https, keys: None }
    }

    /// Creates a client that authenticates to an [`Address::Controller`] with signing keys. See
    /// [`KeyClient::new`].
    pub fn with_key(
        address: Address,
        timeout: Duration,
        keys: Vec<SecretKey>,
        known_lists: Option<PathBuf>,
    ) -> Client {
        let keys = Some(Arc::new(KeyClient::new(keys, known_lists)));
        Client { keys, ..Client::new(address, timeout, None) }
    }

    #[must_use]
    pub fn with_timeout(&self, timeout: Duration) -> Client {
        Client { timeout, ..self.clone() }
    }

    /// Replaces the address with a list of the same kind, along which requests fail over.
    #[must_use]
    pub fn with_failover(self, addresses: Addresses) -> Client {
        Client { addresses, ..self }
    }

    /// Returns the address in use.
    pub fn address(&self) -> &Address {
        self.addresses.current()
    }

    /// Sends a `GET` and decodes the JSON response.
    ///
    /// # Errors
    /// Exit code 6 if the agent is unreachable, otherwise the failure in the agent's problem document.
    pub async fn read<T: DeserializeOwned>(&self, path: &str) -> Result<T, Failure> {
        self.send(Method::GET, path, &[], Bytes::new()).await?.decode()
    }

    /// Sends a `DELETE` and decodes the JSON response. Fails like [`Client::read`].
    pub async fn delete<T: DeserializeOwned>(&self, path: &str) -> Result<T, Failure> {
        self.send(Method::DELETE, path, &[], Bytes::new()).await?.decode()
    }

    /// Sends a JSON `POST` and decodes the JSON response. Fails like [`Client::read`].
    pub async fn post<T: DeserializeOwned>(
        &self,
        path: &str,
        headers: &[(&'static str, String)],
        body: String,
    ) -> Result<T, Failure> {
        let mut all = vec![("content-type", "application/json".to_owned())];
        all.extend_from_slice(headers);
        self.send(Method::POST, path, &all, Bytes::from(body)).await?.decode()
    }

    /// Sends one request, and returns the response regardless of its status.
    ///
    /// # Errors
    /// Exit code 6 if the agent is unreachable, 5 on timeout.
    pub async fn send(
        &self,
        method: Method,
        path: &str,
        headers: &[(&'static str, String)],
        body: Bytes,
    ) -> Result<ApiResponse, Failure> {
        let mut failover = Failover::new(&self.addresses, &method, path);
        loop {
            let (body, deadline) = (Full::new(body.clone()), Deadline::after(self.timeout));
            let attempt =
                self.request(&mut failover, method.clone(), path, headers, body, &deadline).await;
            if let Some(result) = failover.settle(attempt) {
                return result;
            }
        }
    }

    async fn request(
        &self,
        failover: &mut Failover<'_>,
        method: Method,
        path: &str,
        headers: &[(&'static str, String)],
        body: impl Body<Data = Bytes, Error = Infallible> + Send + 'static,
        deadline: &Deadline,
    ) -> Result<ApiResponse, Failure> {
        let mut request = Request::new(body);
        let summary = format!("{method} {path}");
        *request.method_mut() = method;
        *request.uri_mut() = path.parse().map_err(|error| {
            Failure::internal(format!("`{path}` is not a request path: {error}"))
        })?;
        let address = failover.address();
        let host = address.host().unwrap_or("localhost");
        let token = self.https.as_ref().and_then(|https| https.token.as_ref());
        let token = token.map(|token| format!("Bearer {token}"));
        let own = [("host", host), ("user-agent", concat!("cairn/", env!("CARGO_PKG_VERSION")))];
        let own = own.into_iter().chain(token.iter().map(|t| ("authorization", &**t)));
        for (name, value) in headers.iter().map(|(n, v)| (*n, v.as_str())).chain(own) {
            let value = HeaderValue::from_str(value)
                .map_err(|_| Failure::usage(format!("`{value}` is not a valid header value")))?;
            request.headers_mut().insert(HeaderName::from_static(name), value);
        }
        // CI systems pass their trace context in this variable. The agent ignores an invalid one.
        if let Some(Ok(context)) = std::env::var("TRACEPARENT").ok().map(HeaderValue::try_from) {
            request.headers_mut().insert("traceparent", context);
        }
        let exchange = async {
            let connection = self.open(address).await?;
            failover.mark_sent();
            self.exchange(address, TokioIo::new(connection), request, deadline).await
        };
        tokio::select! {
            biased;
            // Boxed, because the futures of commands are otherwise nested too deeply for the compiler.
            response = Box::pin(exchange) => response,
            waited = deadline.expired() => Err(Failure::new(
                Exit::Timeout,
                format!("no response from {address} to {summary} within {waited:?}"),
            )
            .hint("raise --timeout; the request may still take effect")),
        }
    }

    async fn exchange<I>(
        &self,
        address: &Address,
        io: I,
        request: Request<impl Body<Data = Bytes, Error = Infallible> + Send + 'static>,
        deadline: &Deadline,
    ) -> Result<ApiResponse, Failure>
    where
        I: hyper::rt::Read + hyper::rt::Write + Send + Unpin + 'static,
    {
        let (mut sender, connection) = hyper::client::conn::http1::handshake(io)
            .await
            .map_err(|error| io_failure(address, &error))?;
        // The connection does the reading and writing; it ends when the sender is dropped.
        let driver = tokio::spawn(connection);
        let response =
            sender.send_request(request).await.map_err(|error| io_failure(address, &error))?;
        let (head, body) = response.into_parts();
        // A download of known length may take any time as long as it progresses.
        let is_sized = body.size_hint().exact().is_some();
        let body = body.map_frame(|frame| {
            if is_sized {
                deadline.renew(self.timeout);
            }
            frame
        });
        let body = Limited::new(body, RESPONSE_BYTES_MAX)
            .collect()
            .await
            .map_err(|error| io_failure(address, &error))?
            .to_bytes();
        drop(sender);
        driver.abort();
        Ok(ApiResponse { status: head.status, headers: head.headers, body })
    }
}

fn io_failure(address: &Address, error: &dyn std::fmt::Display) -> Failure {
    Failure::new(Exit::Unreachable, format!("connection to {address} lost: {error}"))
        .hint("check the agent's log")
}

impl ApiResponse {
    /// Decodes the JSON body. A status of 400 or above gives the failure in the problem document.
    pub fn decode<T: DeserializeOwned>(self) -> Result<T, Failure> {
        let response = self.success()?;
        serde_json::from_slice(&response.body).map_err(|error| {
            Failure::internal(format!("cannot decode the agent's response: {error}"))
                .hint("use the same version of cairn on both sides")
        })
    }

    /// Converts a status of 400 or above into the [`Failure`] in the problem document.
    pub fn success(self) -> Result<ApiResponse, Failure> {
        if self.status.as_u16() < 400 {
            return Ok(self);
        }
        let problem = serde_json::from_slice::<Problem>(&self.body).unwrap_or_else(|_| Problem {
            detail: String::from_utf8_lossy(&self.body[..self.body.len().min(500)]).into_owned(),
            ..Problem::of(self.status, "unknown", "the agent refused the request")
        });
        let exit = match (problem.code.as_str(), self.status) {
            ("coordinator-unreachable" | "unreachable" | "no-tls", _) => Exit::Unreachable,
            ("key-reused", _) => Exit::Conflict,
            (_, StatusCode::CONFLICT | StatusCode::PRECONDITION_FAILED) => Exit::Conflict,
            (_, StatusCode::GATEWAY_TIMEOUT | StatusCode::REQUEST_TIMEOUT) => Exit::Timeout,
            (_, StatusCode::UNPROCESSABLE_ENTITY) => Exit::Findings,
            (_, StatusCode::SERVICE_UNAVAILABLE | StatusCode::BAD_GATEWAY) => Exit::Unreachable,
            (_, status) if status.is_client_error() => Exit::Usage,
            _ => Exit::Internal,
        };
        let message = match problem.detail.is_empty() {
            true => problem.title,
            false => format!("{}: {}", problem.title, sanitize(&problem.detail)),
        };
        let (hint, needs_approval) = (problem.hint, problem.needs_approval);
        Err(Failure { hint, needs_approval, ..Failure::new(exit, message) })
    }
}

/// Percent-encodes everything except the unreserved URI characters.
pub fn escape(text: &str) -> String {
    use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
    const ESCAPED: &AsciiSet =
        &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
    utf8_percent_encode(text, ESCAPED).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn escapes() {
        assert_eq!(escape("a/b c*ü"), "a%2Fb%20c%2A%C3%BC");
    }
}
