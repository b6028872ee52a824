//! The HTTP client of the OTLP exporter for `http/protobuf`.
//!
//! It opens one connection per batch, by default at most every five seconds. The exporter builds the requests
//! and retries them.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::header::HOST;
use hyper::{Request, Response, Uri};
use hyper_util::rt::TokioIo;
use opentelemetry_http::{HttpClient, HttpError};
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::runtime::Handle;
use tokio_rustls::TlsConnector;

/// Maximum size of a response. A larger response fails the export.
const RESPONSE_BYTES_MAX: usize = 1 << 20;

/// Sends requests on the exporter's runtime, because the thread of the batch processor has none.
#[derive(Debug, Clone)]
pub(super) struct Client {
    runtime: Handle,
    tls: Option<Arc<ClientConfig>>,
    timeout: Duration,
    error: Arc<Mutex<Option<String>>>,
}

impl Client {
    pub(super) fn new(runtime: Handle, tls: Option<ClientConfig>, timeout: Duration) -> Client {
        Client { runtime, tls: tls.map(Arc::new), timeout, error: Arc::default() }
    }

    /// Returns why the latest request got no response. The exporter reports only "network error".
    pub(super) fn last_error(&self) -> Option<String> {
        self.error.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }
}

#[async_trait::async_trait]
impl HttpClient for Client {
    async fn send_bytes(&self, request: Request<Bytes>) -> Result<Response<Bytes>, HttpError> {
        let (tls, timeout) = (self.tls.clone(), self.timeout);
        let sending = async move {
            let response = tokio::time::timeout(timeout, send(request, tls)).await;
            response.unwrap_or_else(|_| Err(format!("no response within {timeout:?}").into()))
        };
        let response = self.runtime.spawn(sending).await?;
        *self.error.lock().unwrap_or_else(PoisonError::into_inner) =
            response.as_ref().err().map(ToString::to_string);
        response
    }
}

async fn send(
    mut request: Request<Bytes>,
    tls: Option<Arc<ClientConfig>>,
) -> Result<Response<Bytes>, HttpError> {
    let uri = request.uri().clone();
    let host = uri.host().ok_or("the endpoint has no host")?;
    let authority = uri.port().map_or_else(|| host.to_owned(), |port| format!("{host}:{port}"));
    request.headers_mut().entry(HOST).or_insert(authority.parse()?);
    *request.uri_mut() = uri.path_and_query().cloned().map(Uri::from).unwrap_or_default();
    let host = host.trim_matches(['[', ']']);
    let port = uri.port_u16().unwrap_or(if tls.is_some() { 443 } else { 80 });
    let stream = TcpStream::connect((host, port)).await?;
    let Some(tls) = tls else { return exchange(stream, request).await };
    let name = ServerName::try_from(host.to_owned())?;
    exchange(TlsConnector::from(tls).connect(name, stream).await?, request).await
}

async fn exchange(
    stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
    request: Request<Bytes>,
) -> Result<Response<Bytes>, HttpError> {
    let (mut sender, connection) =
        hyper::client::conn::http1::handshake(TokioIo::new(stream)).await?;
    // The task ends when the sender is dropped, and its errors reach the sender.
    tokio::spawn(connection);
    let (head, body) = sender.send_request(request.map(Full::new)).await?.into_parts();
    let body = Limited::new(body, RESPONSE_BYTES_MAX).collect().await?;
    Ok(Response::from_parts(head, body.to_bytes()))
}
