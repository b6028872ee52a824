//! A single request with exact control over its headers.

use anyhow::{Context as _, Result};
use bytes::Bytes;
use http_body_util::Full;
use hyper::client::conn::http1::SendRequest;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::timeout;

use super::{Endpoint, HttpResponse, handshake};
use crate::TIMEOUT;

/// One request on a new connection, bounded by [`TIMEOUT`].
///
/// Unlike [`Connection`](super::Connection), it adds no `Content-Type`, and `Host` can be replaced.
#[derive(Clone, Debug)]
#[must_use]
pub struct Request {
    address: String,
    pub(crate) line: String,
    headers: Vec<(String, String)>,
    body: Bytes,
}

impl Request {
    /// Creates a request such as `GET /livez` for `http://IP:PORT` or `unix:PATH`.
    pub fn new(address: &str, line: &str) -> Request {
        let (address, line) = (address.to_owned(), line.to_owned());
        Request { address, line, headers: Vec::new(), body: Bytes::new() }
    }

    pub fn header(mut self, name: &str, value: &str) -> Request {
        self.headers.push((name.to_owned(), value.to_owned()));
        self
    }

    pub fn body(self, body: impl AsRef<[u8]>) -> Request {
        Request { body: Bytes::copy_from_slice(body.as_ref()), ..self }
    }

    /// Sends the request and reads the whole response.
    pub async fn send(self) -> Result<HttpResponse> {
        let endpoint: Endpoint = self.address.parse()?;
        self.exchange(endpoint.connect()).await
    }

    /// Like [`Request::send`], over a stream that the caller opened, for example with TLS.
    pub async fn send_over(
        self,
        stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
    ) -> Result<HttpResponse> {
        self.exchange(handshake(stream)).await
    }

    async fn exchange(
        self,
        connect: impl Future<Output = Result<SendRequest<Full<Bytes>>>>,
    ) -> Result<HttpResponse> {
        let Request { address, line, headers, body } = self;
        let (method, path) = line.split_once(' ').context("expected `METHOD PATH`")?;
        let mut request = hyper::Request::builder().method(method).uri(path);
        if !headers.iter().any(|(name, _)| name.eq_ignore_ascii_case("host")) {
            request = request.header("host", address.split("://").nth(1).unwrap_or("localhost"));
        }
        for (name, value) in headers {
            request = request.header(name, value);
        }
        let request = request.header("content-length", body.len()).body(Full::new(body))?;
        let response =
            async { HttpResponse::read(connect.await?.send_request(request).await?).await };
        let context = || format!("{line} at {address}");
        timeout(TIMEOUT, response).await.with_context(context)?.with_context(context)
    }
}
