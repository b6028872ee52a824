//! The API server client: requests over HTTPS with the pod's service account.

use std::fs;
use std::path::PathBuf;
use std::pin::pin;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use cairn_bridge::Site;
use cairn_merkle::Digest;
use cairn_outbound::client::{self, RequestError};
use cairn_trust::tls::HttpsClient;
use reqwest::header::{self, HeaderValue};
use reqwest::{Client, Method, Response, StatusCode};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep_until, timeout};

use super::health::{Fault, Health, Write, pruned_field};
use super::object::{MANAGER, Metadata, RulesetRelease, Status};

/// Timeout for the TCP and TLS handshakes.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(15);
/// Timeout for the response headers, and again for the body. The API server's own timeout is 60 s.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(65);
/// A status write counts as failing after each such period without a response.
const SLOW_WRITE: Duration = Duration::from_secs(5);
/// The idle time before a TCP keepalive probe, and between probes. They end a watch whose server has vanished.
const KEEPALIVE_PERIOD: Duration = Duration::from_secs(5);
/// Upper bound to which `Retry-After` is clamped.
const RETRY_AFTER_MAX: Duration = Duration::from_secs(300);
/// Maximum size of a list response or watch event. Exceeding it is an error.
pub(super) const RESPONSE_BYTES_MAX: usize = 16 << 20;
const USER_AGENT: &str = concat!("cairn-bridge/", env!("CARGO_PKG_VERSION"));

/// The files of a service account. They are read for each request, because Kubernetes rotates them.
#[derive(Clone, Debug)]
pub struct Account {
    /// The bearer token.
    pub token: PathBuf,
    /// The API server's CA certificate, as PEM.
    pub ca: PathBuf,
}

/// A client of the API server, for the `RulesetRelease` objects of one namespace.
#[derive(Debug)]
pub struct Server {
    host: String,
    namespace: String,
    account: Account,
    /// The end of the latest `Retry-After`. All requests wait for it.
    not_before: Mutex<Instant>,
    health: Mutex<Health>,
}

/// A failed request. Nothing changed on the API server, unless only the response was lost.
#[derive(Debug, thiserror::Error)]
pub enum ServerError {
    /// A service account file is unreadable or invalid.
    #[error("the service account cannot be used: {reason}")]
    Account { reason: String },
    /// No connection, or no response.
    #[error("no response from the API server at {host}: {reason}")]
    Unreachable { host: String, reason: String },
    /// The API server returned an error status.
    #[error("the API server rejected the request, {status}: {message}")]
    Refused { status: StatusCode, message: String },
    /// The response cannot be parsed.
    #[error("cannot parse the API server's response: {reason}")]
    Malformed { reason: String },
}

impl ServerError {
    pub fn hint(&self) -> &'static str {
        match self {
            ServerError::Account { .. } => {
                "a pod has it mounted; outside a pod, pass --kube-token and --kube-ca"
            }
            ServerError::Refused { status: StatusCode::NOT_FOUND, .. } => {
                "install the CRD: `helm show crds` prints it from the cairn chart"
            }
            ServerError::Refused {
                status: StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN,
                ..
            } => "the service account needs the role that the cairn chart grants its bridge",
            ServerError::Unreachable { .. } | ServerError::Refused { .. } => {
                "live versions keep serving; `cairn rollback` works without Kubernetes"
            }
            ServerError::Malformed { .. } => "check the address in --kube",
        }
    }

    pub(super) fn fault(&self) -> Fault {
        Fault { error: self.to_string(), fix: self.hint() }
    }

    /// The HTTP status, if the API server responded.
    pub(super) fn status(&self) -> Option<StatusCode> {
        match self {
            ServerError::Refused { status, .. } => Some(*status),
            _ => None,
        }
    }
}

impl From<serde_json::Error> for ServerError {
    fn from(error: serde_json::Error) -> ServerError {
        ServerError::Malformed { reason: error.to_string() }
    }
}

impl Server {
    /// Creates a client for the API server at `host` (`HOST:PORT`).
    pub fn new(host: String, namespace: String, account: Account) -> Server {
        let now = Instant::now();
        let health = Mutex::new(Health::new(now.into_std()));
        Server { host, namespace, account, not_before: Mutex::new(now), health }
    }

    pub(super) fn namespace(&self) -> &str {
        &self.namespace
    }

    pub(super) fn health(&self) -> MutexGuard<'_, Health> {
        self.health.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Identifies the cluster by its API server's address and CA, which needs no RBAC permission. Without a
    /// readable CA the fingerprint is random, because many clusters have the same address.
    pub(super) fn site(&self) -> Site {
        let ca = fs::read(&self.account.ca).unwrap_or_else(|_| rand::random::<[u8; 16]>().to_vec());
        let parts = [self.host.as_bytes(), ca.trim_ascii()];
        let [a, b, c, d, ..] = Digest::derive("cairn 2026 kubernetes cluster v1", &parts).0;
        Site::new(&format!("{:08x}", u32::from_be_bytes([a, b, c, d])), &self.namespace)
    }

    /// Reads an object from the API server's storage; `None` if it is deleted.
    pub(super) async fn object(&self, name: &str) -> Result<Option<RulesetRelease>, ServerError> {
        match self.read(Method::GET, &format!("/{name}"), Bytes::new()).await {
            Err(error) if error.status() == Some(StatusCode::NOT_FOUND) => Ok(None),
            read => read.map(Some),
        }
    }

    /// Replaces an object's status and returns the new object. Returns `None` if the object has changed or
    /// was deleted meanwhile; the watch reports either.
    pub(super) async fn write_status(
        &self,
        meta: &Metadata,
        status: &Status,
    ) -> Result<Option<RulesetRelease>, ServerError> {
        let metadata = json!({ "resourceVersion": meta.resource_version, "uid": meta.uid });
        let body = json!({ "metadata": metadata, "status": status });
        let path = format!("/{}/status?fieldManager={MANAGER}", meta.name);
        let record = |write| self.health().on_write(&meta.name, write, Instant::now().into_std());
        let mut request = pin!(self.read::<Value>(Method::PATCH, &path, body.to_string().into()));
        let response = loop {
            match timeout(SLOW_WRITE, &mut request).await {
                Ok(response) => break response,
                Err(_) => record(Write::Failed(Fault::no_response())),
            }
        };
        match response {
            Ok(stored) => {
                let pruned = pruned_field(&body["status"], &stored["status"]);
                record(pruned.map_or(Write::Stored, Write::Pruned));
                Ok(Some(serde_json::from_value(stored)?))
            }
            Err(ServerError::Refused {
                status: StatusCode::CONFLICT | StatusCode::NOT_FOUND,
                ..
            }) => {
                record(Write::Overtaken);
                Ok(None)
            }
            Err(error) => {
                record(Write::Failed(error.fault()));
                Err(error)
            }
        }
    }

    /// Sends a request and parses the response. `path` is relative to the namespace's collection.
    pub(super) async fn read<T: DeserializeOwned>(
        &self,
        method: Method,
        path: &str,
        body: Bytes,
    ) -> Result<T, ServerError> {
        let response = self.send(method, path, body).await?;
        Ok(serde_json::from_slice(&self.collect(response).await?)?)
    }

    /// Sends a request on a new connection, which closes when the response is dropped.
    pub(super) async fn send(
        &self,
        method: Method,
        path: &str,
        body: Bytes,
    ) -> Result<Response, ServerError> {
        while let Some(deadline) = self.throttled_until() {
            sleep_until(deadline).await;
        }
        let unusable = |reason: String| ServerError::Account { reason };
        let Account { token, ca } = &self.account;
        let tls = HttpsClient::of_authority(ca).map_err(|error| unusable(error.to_string()))?;
        let token = fs::read_to_string(token)
            .map_err(|error| unusable(format!("{}: {error}", token.display())))?;
        let bearer = HeaderValue::try_from(format!("Bearer {}", token.trim()))
            .map_err(|error| unusable(error.to_string()))?;
        let url = format!(
            "https://{}/apis/cairn.rules/v1/namespaces/{}/rulesetreleases{path}",
            self.host, self.namespace
        );
        let mut request = new_client(&tls)
            .map_err(|error| unusable(error.to_string()))?
            .request(method.clone(), url)
            .header(header::HOST, &self.host)
            .header(header::ACCEPT, "application/json")
            .header(header::AUTHORIZATION, bearer);
        if method == Method::PATCH {
            request = request.header(header::CONTENT_TYPE, "application/merge-patch+json");
        }

        let response = self.with_timeout(RESPONSE_TIMEOUT, request.body(body).send()).await?;
        let status = response.status();
        if status.is_success() {
            return Ok(response);
        }
        let retry_after = response.headers().get(header::RETRY_AFTER);
        self.retry_after(retry_after.and_then(|value| value.to_str().ok()?.trim().parse().ok()));
        let body = self.collect(response).await?;
        // A proxy's error page is not JSON.
        let text = || Value::from(String::from_utf8_lossy(&body[..body.len().min(200)]).trim());
        let failure =
            serde_json::from_slice(&body).unwrap_or_else(|_| json!({ "message": text() }));
        Err(self.status_error(status, &failure))
    }

    /// Converts a Kubernetes `Status` object into an error, and honors its retry delay.
    pub(super) fn status_error(&self, status: StatusCode, failure: &Value) -> ServerError {
        self.retry_after(failure["details"]["retryAfterSeconds"].as_u64());
        let message = failure["message"].as_str().unwrap_or_default().to_owned();
        ServerError::Refused { status, message }
    }

    fn retry_after(&self, seconds: Option<u64>) {
        let delay = Duration::from_secs(seconds.unwrap_or(0)).min(RETRY_AFTER_MAX);
        let mut not_before = self.not_before.lock().unwrap_or_else(PoisonError::into_inner);
        *not_before = (*not_before).max(Instant::now() + delay);
    }

    fn throttled_until(&self) -> Option<Instant> {
        let not_before = *self.not_before.lock().unwrap_or_else(PoisonError::into_inner);
        (not_before > Instant::now()).then_some(not_before)
    }

    async fn collect(&self, response: Response) -> Result<Vec<u8>, ServerError> {
        self.with_timeout(RESPONSE_TIMEOUT, client::body(response, RESPONSE_BYTES_MAX)).await
    }

    pub(super) async fn with_timeout<T, E: Into<RequestError>>(
        &self,
        limit: Duration,
        operation: impl Future<Output = Result<T, E>>,
    ) -> Result<T, ServerError> {
        let reason = match timeout(limit, operation).await {
            Ok(Ok(value)) => return Ok(value),
            Ok(Err(error)) => match error.into() {
                RequestError::Failed(error) if error.is_connect() && error.is_timeout() => {
                    format!("timed out after {CONNECT_TIMEOUT:?}")
                }
                error => error.to_string(),
            },
            Err(_) => format!("timed out after {limit:?}"),
        };
        Err(ServerError::Unreachable { host: self.host.clone(), reason })
    }
}

fn new_client(tls: &HttpsClient) -> Result<Client, RequestError> {
    // The system's limits decide when a silent connection is lost. reqwest's are shorter.
    let builder = client::builder(Some(tls.config())).tcp_keepalive_retries(None);
    #[cfg(target_os = "linux")]
    let builder = builder.tcp_user_timeout(None);
    Ok(builder
        .user_agent(USER_AGENT)
        .connect_timeout(CONNECT_TIMEOUT)
        .tcp_keepalive(KEEPALIVE_PERIOD)
        .tcp_keepalive_interval(KEEPALIVE_PERIOD)
        .build()?)
}
