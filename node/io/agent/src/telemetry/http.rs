//! The HTTP client of the OTLP exporter for `http/protobuf`.
//!
//! It opens one connection per batch, by default at most every five seconds. The exporter builds the requests
//! and retries them.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use cairn_outbound::client::{self, RequestError};
use opentelemetry_http::{HttpClient, HttpError, Request, Response};
use rustls::ClientConfig;
use tokio::runtime::Handle;

/// Maximum size of a response. A larger response fails the export.
const RESPONSE_BYTES_MAX: usize = 1 << 20;

/// Sends requests on the exporter's runtime, because the thread of the batch processor has none.
#[derive(Debug, Clone)]
pub(super) struct Client {
    runtime: Handle,
    tls: Option<ClientConfig>,
    timeout: Duration,
    error: Arc<Mutex<Option<String>>>,
}

impl Client {
    pub(super) fn new(runtime: Handle, tls: Option<ClientConfig>, timeout: Duration) -> Client {
        Client { runtime, tls, timeout, error: Arc::default() }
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
    request: Request<Bytes>,
    tls: Option<ClientConfig>,
) -> Result<Response<Bytes>, HttpError> {
    let (mut head, body) = request.into_parts();
    let request = if tls.is_some() {
        client::builder(tls).build()?.request(head.method, head.uri.to_string())
    } else {
        let host = head.uri.host().ok_or("the endpoint has no host")?;
        if head.uri.port().is_none() {
            head.headers.entry("host").or_insert(host.parse()?);
        }
        let address = format!("{host}:{}", head.uri.port_u16().unwrap_or(80));
        let path = head.uri.path_and_query().map_or("/", |path| path.as_str());
        client::plain_request(head.method, &address, path).await?
    };
    let sent = request.headers(head.headers).body(body).send();
    let received = sent.await.map_err(RequestError::from)?;
    let mut response = Response::new(Bytes::new());
    *response.status_mut() = received.status();
    *response.headers_mut() = received.headers().clone();
    *response.body_mut() = client::body(received, RESPONSE_BYTES_MAX).await?.into();
    Ok(response)
}

#[cfg(test)]
#[cfg(target_os = "linux")]
mod tests {
    use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
    use tokio::net::TcpListener;

    use super::*;

    /// The address is IPv4-mapped, because some machines have no IPv6 loopback address.
    #[tokio::test]
    async fn endpoint_may_have_an_ipv6_zone() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = format!("[::ffff:127.0.0.1%1]:{}", listener.local_addr().unwrap().port());
        let collector = tokio::spawn(async move {
            let mut lines = BufReader::new(listener.accept().await.unwrap().0).lines();
            let mut head = Vec::new();
            while !head.last().is_some_and(String::is_empty) {
                head.push(lines.next_line().await.unwrap().unwrap());
            }
            lines.get_mut().write_all(b"HTTP/1.0 200 OK\r\n\r\nstored").await.unwrap();
            head
        });
        let request = Request::post(format!("http://{address}/v1/traces")).header("tenant", "a");
        let response = send(request.body(Bytes::new()).unwrap(), None).await.unwrap();
        assert_eq!(response.body(), "stored");
        let head = collector.await.unwrap();
        for line in ["POST /v1/traces HTTP/1.1", "tenant: a", &format!("host: {address}")] {
            assert!(head.iter().any(|sent| sent == line), "{head:?}");
        }
    }
}
