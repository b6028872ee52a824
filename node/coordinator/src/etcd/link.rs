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

/// Between attempts of one request.
const PAUSE: Backoff = Backoff::between(Duration::from_millis(50), Duration::from_secs(1));

/// The way to etcd and how it is used.
pub(super) struct Link {
    pub(super) config: EtcdConfig,
    pub(super) keys: Keys,
    /// What new requests and streams go to.
    current: Mutex<Arc<Connection>>,
}

/// A connection to one endpoint, made on first use: etcd may be away.
pub(super) struct Connection {
    /// Its place in the settings.
    endpoint: usize,
    client: OnceCell<Client>,
}

impl Connection {
    fn to(endpoint: usize) -> Arc<Connection> {
        Arc::new(Connection { endpoint, client: OnceCell::new() })
    }
}

/// Why an attempt failed, and where.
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
    /// Check the settings; nothing is opened.
    pub(super) fn new(config: EtcdConfig) -> Result<Link, CoordinatorError> {
        config.options(true)?;
        let keys = Keys::new(&config.prefix);
        // By chance, so that a fleet is spread over the members.
        let first = rand::random_range(0..config.endpoints.len());
        Ok(Link { config, keys, current: Mutex::new(Connection::to(first)) })
    }

    pub(super) fn endpoint(&self) -> String {
        self.config.endpoints.join(", ")
    }

    fn current(&self) -> Arc<Connection> {
        self.current.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Something on `connection` failed. If that may pass, what comes next goes to the next endpoint.
    pub(super) fn failed(&self, connection: &Arc<Connection>, cause: Cause) -> Failure {
        let endpoints = &self.config.endpoints;
        if cause.passes {
            let mut current = self.current.lock().unwrap_or_else(PoisonError::into_inner);
            if Arc::ptr_eq(&current, connection) {
                *current = Connection::to((connection.endpoint + 1) % endpoints.len());
            }
        }
        Failure { endpoint: endpoints[connection.endpoint].clone(), cause }
    }

    async fn connect(&self, connection: &Connection) -> Result<Client, Cause> {
        let connected = match self.dial(connection, true).await? {
            // Its users are not switched on yet, or went with its data.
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
        // Files that are being replaced do not fit each other for a moment.
        let options = self.config.options(with_user);
        let options = options.map_err(|error| Cause::passing(error.to_string()))?;
        let endpoint = self.config.endpoints[connection.endpoint].as_str();
        Ok(Client::connect([endpoint], Some(options)).await)
    }

    /// One attempt, and the connection that it was made on. A stream that is opened so says with
    /// [`Link::failed`] that it broke.
    pub(super) async fn open<T, F>(
        &self,
        within: Duration,
        ask: impl FnOnce(Client) -> F,
    ) -> Result<(T, Arc<Connection>), Failure>
    where
        F: Future<Output = Result<T, Error>>,
    {
        let connection = self.current();
        let asked = async {
            let client = connection.client.get_or_try_init(|| self.connect(&connection)).await?;
            let answer = ask(client.clone()).await;
            answer.map_err(|error| Cause::of(&error, self.config.user.is_some()))
        };
        let answer = timeout(within, asked).await;
        let late = |_| Err(Cause::passing(format!("no response within {within:?}")));
        match answer.unwrap_or_else(late) {
            Ok(answer) => Ok((answer, connection)),
            Err(cause) => Err(self.failed(&connection, cause)),
        }
    }

    /// One attempt, bounded by the attempt timeout.
    pub(super) async fn attempt<T, F>(&self, ask: impl FnOnce(Client) -> F) -> Result<T, Failure>
    where
        F: Future<Output = Result<T, Error>>,
    {
        Ok(self.open(self.config.attempt_timeout, ask).await?.0)
    }

    /// Ask until an answer, a refusal, or the end of the request's time. `what` completes
    /// "refused to …".
    pub(super) async fn request<T, F>(
        &self,
        what: &str,
        mut ask: impl FnMut(Client) -> F,
    ) -> Result<T, CoordinatorError>
    where
        F: Future<Output = Result<T, Error>>,
    {
        let started = Instant::now();
        let deadline = started + self.config.request_timeout;
        let mut pause = PAUSE;
        loop {
            let Failure { endpoint, cause } = match self.attempt(&mut ask).await {
                Ok(answer) => return Ok(answer),
                Err(failure) => failure,
            };
            let reason = cause.to_string();
            if !cause.passes {
                return Err(CoordinatorError::Refused { endpoint, what: what.to_owned(), reason });
            }
            let pause = pause.take();
            if Instant::now() + pause >= deadline {
                let waited = started.elapsed();
                return Err(CoordinatorError::Unreachable { endpoint, waited, reason });
            }
            sleep(pause).await;
        }
    }
}
