//! Requests to etcd, with timeouts, retries and endpoint failover.
//!
//! All requests and streams use one endpoint until a transient error occurs there, and then move to the
//! next. A dead or unresponsive endpoint among healthy ones therefore costs only one attempt. Each new
//! connection rereads the credential files, so rotated certificates and passwords take effect without a
//! restart.
//!
//! etcd-client does not retry, so this module does: each attempt has a timeout, and transient errors are
//! retried until the request's deadline. Retries are safe, because every request is a read, a
//! compare-and-swap, or an idempotent write.

use std::fmt;
use std::future::Future;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use etcd_client::{Client, Error};
use tokio::sync::OnceCell;
use tokio::time::{Instant, sleep, timeout};

use super::EtcdConfig;
use super::backoff::Backoff;
use super::cause::Cause;
use super::keys::Keys;
use crate::CoordinatorError;

/// Backoff between the attempts of one request.
const BACKOFF: Backoff = Backoff::between(Duration::from_millis(50), Duration::from_secs(1));

/// An etcd client with retries and failover.
pub(super) struct Link {
    pub(super) config: EtcdConfig,
    pub(super) keys: Keys,
    /// The connection for new requests and streams.
    current: Mutex<Arc<Connection>>,
}

/// A connection to one endpoint. It is established lazily, because etcd may be unavailable.
pub(super) struct Connection {
    /// Index into the configured endpoints.
    endpoint: usize,
    client: OnceCell<Client>,
}

impl Connection {
    fn to(endpoint: usize) -> Arc<Connection> {
        Arc::new(Connection { endpoint, client: OnceCell::new() })
    }
}

#[derive(Debug)]
pub(super) struct Failure {
    endpoint: String,
    pub(super) cause: Cause,
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.endpoint, self.cause)
    }
}

impl Link {
    /// Validates the settings without connecting.
    pub(super) fn new(config: EtcdConfig) -> Result<Link, CoordinatorError> {
        config.options(true)?;
        let keys = Keys::new(&config.prefix);
        // Start at a random endpoint, to spread the fleet over the members.
        let first = rand::random_range(0..config.endpoints.len());
        Ok(Link { config, keys, current: Mutex::new(Connection::to(first)) })
    }

    pub(super) fn endpoint(&self) -> String {
        self.config.endpoints.join(", ")
    }

    fn current(&self) -> Arc<Connection> {
        self.current.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Records a failure on `connection`. A transient failure switches to the next endpoint.
    pub(super) fn record_failure(&self, connection: &Arc<Connection>, cause: Cause) -> Failure {
        let endpoints = &self.config.endpoints;
        if cause.is_transient {
            let mut current = self.current.lock().unwrap_or_else(PoisonError::into_inner);
            if Arc::ptr_eq(&current, connection) {
                *current = Connection::to((connection.endpoint + 1) % endpoints.len());
            }
        }
        Failure { endpoint: endpoints[connection.endpoint].clone(), cause }
    }

    async fn connect(&self, connection: &Connection) -> Result<Client, Cause> {
        let connected = match self.dial(connection, true).await? {
            // Authentication is not enabled yet, or was lost with etcd's data.
            Err(Error::GRpcStatus(status)) if status.message().contains("is not enabled") => {
                self.dial(connection, false).await?
            }
            connected => connected,
        };
        connected.map_err(|error| Cause::of(&error, false))
    }

    async fn dial(
        &self,
        connection: &Connection,
        with_user: bool,
    ) -> Result<Result<Client, Error>, Cause> {
        // Transient, because the certificate and key may briefly mismatch during rotation.
        let options = self.config.options(with_user);
        let options = options.map_err(|error| Cause::transient(error.to_string()))?;
        let endpoint = self.config.endpoints[connection.endpoint].as_str();
        Ok(Client::connect([endpoint], Some(options)).await)
    }

    /// Makes one attempt, and returns the response and the connection used. A caller that opens a stream must
    /// report its failure with [`Link::record_failure`].
    pub(super) async fn open<T, F>(
        &self,
        within: Duration,
        call: impl FnOnce(Client) -> F,
    ) -> Result<(T, Arc<Connection>), Failure>
    where
        F: Future<Output = Result<T, Error>>,
    {
        let connection = self.current();
        let request = async {
            let client = connection.client.get_or_try_init(|| self.connect(&connection)).await?;
            let response = call(client.clone()).await;
            response.map_err(|error| Cause::of(&error, self.config.user.is_some()))
        };
        let response = timeout(within, request).await;
        let timed_out = |_| Err(Cause::transient(format!("no response within {within:?}")));
        match response.unwrap_or_else(timed_out) {
            Ok(response) => Ok((response, connection)),
            Err(cause) => Err(self.record_failure(&connection, cause)),
        }
    }

    /// Makes one attempt, bounded by the attempt timeout.
    pub(super) async fn attempt<T, F>(&self, call: impl FnOnce(Client) -> F) -> Result<T, Failure>
    where
        F: Future<Output = Result<T, Error>>,
    {
        Ok(self.open(self.config.attempt_timeout, call).await?.0)
    }

    /// Retries `call` until success, a permanent error or the request timeout. `action` describes it in
    /// errors.
    pub(super) async fn request<T, F>(
        &self,
        action: &str,
        mut call: impl FnMut(Client) -> F,
    ) -> Result<T, CoordinatorError>
    where
        F: Future<Output = Result<T, Error>>,
    {
        let started = Instant::now();
        let deadline = started + self.config.request_timeout;
        let mut backoff = BACKOFF;
        loop {
            let Failure { endpoint, cause } = match self.attempt(&mut call).await {
                Ok(response) => return Ok(response),
                Err(failure) => failure,
            };
            let reason = cause.to_string();
            if !cause.is_transient {
                return Err(CoordinatorError::Refused {
                    endpoint,
                    operation: action.to_owned(),
                    reason,
                });
            }
            let delay = backoff.next_delay();
            if Instant::now() + delay >= deadline {
                let waited = started.elapsed();
                return Err(CoordinatorError::Unreachable { endpoint, waited, reason });
            }
            sleep(delay).await;
        }
    }
}
