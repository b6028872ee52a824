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
pub mod channel;
pub mod compare;
mod deadline;
pub mod directive;
pub mod keys;
pub mod signer;
pub mod upload;

use std::convert::Infallible;
use std::time::Duration;

use bytes::Bytes;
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
use tokio::net::TcpStream;

use self::address::Address;
use self::deadline::Deadline;

/// Longest wait for a connection: an agent that takes longer is not there.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// Largest answer that is read: a whole bundle.
const ANSWER_BYTES_MAX: usize = cairn_bundle::upload::UPLOAD_BYTES_MAX;

/// A way to one agent.
#[derive(Clone)]
pub struct Client {
    address: Address,
    timeout: Duration,
    https: Option<Https>,
}

/// What it takes to speak to an agent on another machine.
#[derive(Clone)]
pub struct Https {
    /// Knows which agents to believe.
    pub tls: HttpsClient,
    /// Shown with each request.
    pub token: Option<String>,
}

/// What an agent answered.
#[derive(Debug)]
pub struct Answer {
    /// The HTTP status.
    pub status: StatusCode,
    /// The headers.
    pub headers: HeaderMap,
    /// The whole body.
    pub body: Bytes,
}

impl Client {
    /// A client of the agent at `address` that gives up on an answer after `timeout`. An address
    /// that begins with `https` wants `https`.
    pub fn new(address: Address, timeout: Duration, https: Option<Https>) -> Client {
        Client { address, timeout, https }
    }

    /// The same with another patience.
    #[must_use]
    pub fn within(&self, timeout: Duration) -> Client {
        Client { timeout, ..self.clone() }
    }

    /// Where it sends to.
    pub fn address(&self) -> &Address {
        &self.address
    }

    /// `GET`, decoded from JSON.
    ///
    /// # Errors
    /// Exit code 6 when the agent does not answer, else what the agent's problem document says.
    pub async fn read<T: DeserializeOwned>(&self, path: &str) -> Result<T, Failure> {
        self.send(Method::GET, path, &[], Bytes::new()).await?.decode()
    }

    /// `DELETE`, decoded from JSON.
    ///
    /// # Errors
    /// As [`Client::read`].
    pub async fn delete<T: DeserializeOwned>(&self, path: &str) -> Result<T, Failure> {
        self.send(Method::DELETE, path, &[], Bytes::new()).await?.decode()
    }

    /// `POST` of JSON, decoded from JSON.
    ///
    /// # Errors
    /// As [`Client::read`].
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

    /// One request, whatever its answer.
    ///
    /// # Errors
    /// Exit code 6 when there is no agent, 5 when it does not answer in time.
    pub async fn send(
        &self,
        method: Method,
        path: &str,
        headers: &[(&'static str, String)],
        body: Bytes,
    ) -> Result<Answer, Failure> {
        self.request(method, path, headers, Full::new(body), &Deadline::after(self.timeout)).await
    }

    async fn request(
        &self,
        method: Method,
        path: &str,
        headers: &[(&'static str, String)],
        body: impl Body<Data = Bytes, Error = Infallible> + Send + 'static,
        deadline: &Deadline,
    ) -> Result<Answer, Failure> {
        let mut request = Request::new(body);
        let asked = format!("{method} {path}");
        *request.method_mut() = method;
        *request.uri_mut() = path.parse().map_err(|error| {
            Failure::internal(format!("`{path}` is not a request path: {error}"))
        })?;
        let host = match &self.address {
            Address::Http(host) | Address::Https(host) => host.as_str(),
            Address::Unix(_) => "localhost",
        };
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
            match &self.address {
                Address::Http(host) => {
                    let stream = self.connect(TcpStream::connect(host.clone())).await?;
                    stream.set_nodelay(true).map_err(|error| self.lost(&error))?;
                    self.exchange(TokioIo::new(stream), request, deadline).await
                }
                Address::Https(host) => {
                    let stream = self.connect(TcpStream::connect(host.clone())).await?;
                    stream.set_nodelay(true).map_err(|error| self.lost(&error))?;
                    let https = self.https.as_ref().ok_or_else(|| {
                        Failure::internal(format!("no TLS configuration for {}", self.address))
                    })?;
                    let name = host.rsplit_once(':').map_or(host.as_str(), |(name, _)| name);
                    let tls = https.tls.connect(name.trim_matches(['[', ']']), stream).await;
                    let tls = tls.map_err(|error| {
                        let message =
                            format!("TLS handshake with {} failed: {error}", self.address);
                        Failure::new(Exit::Unreachable, message).hint(error.hint())
                    })?;
                    self.exchange(TokioIo::new(tls), request, deadline).await
                }
                #[cfg(windows)]
                Address::Unix(_) => Err(Failure::usage(format!(
                    "cannot connect to {}: Unix sockets are not supported on Windows",
                    self.address
                ))
                .hint("pass --addr (CAIRN_ADDR) an http:// or https:// address")),
                #[cfg(unix)]
                Address::Unix(path) => {
                    let stream = self.connect(tokio::net::UnixStream::connect(path)).await?;
                    self.exchange(TokioIo::new(stream), request, deadline).await
                }
            }
        };
        tokio::select! {
            biased;
            // Boxed, because the futures of commands are otherwise nested too deeply for the compiler.
            answer = Box::pin(exchange) => answer,
            waited = deadline.passed() => Err(Failure::new(
                Exit::Timeout,
                format!("no response from {} to {asked} within {waited:?}", self.address),
            )
            .hint("raise --timeout; the request may still take effect")),
        }
    }

    async fn connect<S>(
        &self,
        connecting: impl Future<Output = std::io::Result<S>>,
    ) -> Result<S, Failure> {
        let reason = match tokio::time::timeout(CONNECT_TIMEOUT, connecting).await {
            Ok(Ok(stream)) => return Ok(stream),
            Ok(Err(error)) => error.to_string(),
            Err(_) => format!("connection timed out after {CONNECT_TIMEOUT:?}"),
        };
        Err(Failure::new(Exit::Unreachable, format!("no agent at {}: {reason}", self.address))
            .hint("start one with `cairn dev` or `cairn agent`, or point CAIRN_ADDR at one"))
    }

    async fn exchange<I>(
        &self,
        io: I,
        request: Request<impl Body<Data = Bytes, Error = Infallible> + Send + 'static>,
        deadline: &Deadline,
    ) -> Result<Answer, Failure>
    where
        I: hyper::rt::Read + hyper::rt::Write + Send + Unpin + 'static,
    {
        let (mut sender, connection) =
            hyper::client::conn::http1::handshake(io).await.map_err(|error| self.lost(&error))?;
        // The connection does the reading and writing; it ends when the sender is dropped.
        let driver = tokio::spawn(connection);
        let response = sender.send_request(request).await.map_err(|error| self.lost(&error))?;
        let (head, body) = response.into_parts();
        // A download of known length may take any time as long as it progresses.
        let is_sized = body.size_hint().exact().is_some();
        let body = body.map_frame(|frame| {
            if is_sized {
                deadline.renew(self.timeout);
            }
            frame
        });
        let body = Limited::new(body, ANSWER_BYTES_MAX)
            .collect()
            .await
            .map_err(|error| self.lost(&error))?
            .to_bytes();
        drop(sender);
        driver.abort();
        Ok(Answer { status: head.status, headers: head.headers, body })
    }

    fn lost(&self, error: &dyn std::fmt::Display) -> Failure {
        Failure::new(Exit::Unreachable, format!("connection to {} lost: {error}", self.address))
            .hint("check the agent's log")
    }
}

impl Answer {
    /// The body as JSON, or the failure that the agent's problem document describes.
    ///
    /// # Errors
    /// Every status of 400 and above.
    pub fn decode<T: DeserializeOwned>(self) -> Result<T, Failure> {
        let answer = self.success()?;
        serde_json::from_slice(&answer.body).map_err(|error| {
            Failure::internal(format!("cannot decode the agent's response: {error}"))
                .hint("use the same version of cairn on both sides")
        })
    }

    /// Itself, unless the status is 400 or above.
    ///
    /// # Errors
    /// The problem document as a [`Failure`].
    pub fn success(self) -> Result<Answer, Failure> {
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
        Err(Failure { hint: problem.hint, ..Failure::new(exit, message) })
    }
}

/// Percent-encodes everything but what may stand in a path and in a query as it is.
pub fn escape(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for byte in text.bytes() {
        match byte {
            b'a'..=b'z' | b'A'..=b'Z' | b'0'..=b'9' | b'-' | b'.' | b'_' | b'~' => {
                escaped.push(char::from(byte));
            }
            _ => escaped.push_str(&format!("%{byte:02X}")),
        }
    }
    escaped
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn escapes() {
        assert_eq!(escape("a/b c*ü"), "a%2Fb%20c%2A%C3%BC");
    }
}
