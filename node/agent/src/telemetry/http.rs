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
            match tokio::time::timeout(timeout, send(request, tls)).await {
                Ok(response) => response.map_err(HttpError::from),
                Err(_) => Err(format!("no response within {timeout:?}").into()),
            }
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
) -> Result<Response<Bytes>, RequestError> {
    let received = client::builder(tls).build()?.execute(request.try_into()?).await?;
    let mut response = Response::new(Bytes::new());
    *response.status_mut() = received.status();
    *response.headers_mut() = received.headers().clone();
    *response.body_mut() = client::body(received, RESPONSE_BYTES_MAX).await?.into();
    Ok(response)
}
