//! The API server client: list, watch and status updates, over HTTPS with the pod's service account.

use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use cairn_trust::tls::HttpsClient;
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::body::Incoming;
use hyper::{Method, Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use tokio::net::TcpStream;
use tokio::task::JoinHandle;
use tokio::time::timeout;

use super::object::{MANAGER, Metadata, RulesetRelease, Status, Unreadable};

/// How long an answer may take. What hangs longer has an etcd that hangs.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(3);
/// Largest list, and largest event of a watch, that is read: a thousand objects of the largest size.
const ANSWER_BYTES_MAX: usize = 16 << 20;

/// Files of a service account, read at each connection: Kubernetes replaces them.
#[derive(Clone, Debug)]
pub struct Account {
    /// What is shown to the API server.
    pub token: PathBuf,
    /// PEM file with the authority of its certificate.
    pub authority: PathBuf,
}

/// The API server, and the namespace whose objects count.
#[derive(Clone, Debug)]
pub struct Server {
    /// `HOST:PORT`.
    pub host: String,
    /// The namespace.
    pub namespace: String,
    /// Who we are there.
    pub account: Account,
}

/// Why the API server did not do what it was asked. Nothing changed there, unless the answer was lost.
#[derive(Debug, thiserror::Error)]
pub enum ServerError {
    /// A file of the account cannot be used.
    #[error("the service account cannot be used: {reason}")]
    Account {
        /// Which one, and why.
        reason: String,
    },
    /// No connection, or no answer.
    #[error("no response from the API server at {host}: {reason}")]
    Unreachable {
        /// Where.
        host: String,
        /// The system's words.
        reason: String,
    },
    /// It answered and said no.
    #[error("the API server rejected the request, {status}: {message}")]
    Refused {
        /// The HTTP status.
        status: StatusCode,
        /// Its words.
        message: String,
    },
    /// Something else answered.
    #[error("cannot parse the API server's response: {reason}")]
    Malformed {
        /// What is wrong with it.
        reason: String,
    },
}

impl ServerError {
    /// What to do about it.
    pub fn hint(&self) -> &'static str {
        match self {
            ServerError::Account { .. } => {
                "a pod has it mounted; outside a pod, pass --kube-token and --kube-ca"
            }
            ServerError::Unreachable { .. } => {
                "live versions keep serving; `cairn rollback` works without Kubernetes"
            }
            ServerError::Refused { status, .. } if *status == StatusCode::NOT_FOUND => {
                "install the CRD: `helm show crds` prints it from the cairn chart"
            }
            ServerError::Refused { .. } => {
                "the service account needs the role that the cairn chart grants its bridge"
            }
            ServerError::Malformed { .. } => "check the address in --kube",
        }
    }
}

#[derive(Deserialize)]
struct List {
    metadata: ListMetadata,
    items: Vec<Value>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct ListMetadata {
    resource_version: String,
}

/// What became of an object.
pub(super) enum Change {
    /// It is this now.
    Is(Box<RulesetRelease>),
    /// It is something that this release cannot read.
    Unreadable(Box<Unreadable>),
    /// It is there no more.
    Gone(String),
}

#[derive(Deserialize)]
struct Event {
    #[serde(rename = "type")]
    kind: String,
    object: serde_json::Value,
}

/// How the API server says no.
#[derive(Deserialize)]
struct Said {
    message: String,
}

impl Server {
    fn path(&self, rest: &str) -> String {
        format!("/apis/cairn.rules/v1/namespaces/{}/rulesetreleases{rest}", self.namespace)
    }

    /// All objects, as its etcd has them now, and the version that a watch goes on from.
    pub(super) async fn list(&self) -> Result<(Vec<Change>, String), ServerError> {
        let list: List = self.read(Method::GET, &self.path(""), Bytes::new()).await?;
        Ok((list.items.iter().filter_map(is).collect(), list.metadata.resource_version))
    }

    /// One object, as its etcd has it now; none when it is gone.
    pub(super) async fn object(&self, name: &str) -> Result<Option<RulesetRelease>, ServerError> {
        let path = self.path(&format!("/{name}"));
        match self.read(Method::GET, &path, Bytes::new()).await {
            Err(ServerError::Refused { status: StatusCode::NOT_FOUND, .. }) => Ok(None),
            read => read.map(Some),
        }
    }

    /// Says how far an object is, unless it has changed since: whoever follows it hears of that.
    pub(super) async fn tell(&self, of: &Metadata, status: &Status) -> Result<(), ServerError> {
        let metadata = serde_json::json!({ "resourceVersion": of.resource_version, "uid": of.uid });
        let body = serde_json::json!({ "metadata": metadata, "status": status });
        let path = self.path(&format!("/{}/status?fieldManager={MANAGER}", of.name));
        let told = self.read(Method::PATCH, &path, Bytes::from(body.to_string())).await;
        match told.map(|_: serde::de::IgnoredAny| ()) {
            Err(ServerError::Refused {
                status: StatusCode::CONFLICT | StatusCode::NOT_FOUND,
                ..
            }) => Ok(()),
            told => told,
        }
    }

    /// Every change after `version`.
    pub(super) async fn watch(&self, version: &str) -> Result<Changes, ServerError> {
        let path = self.path(&format!("?watch=1&timeoutSeconds=300&resourceVersion={version}"));
        let (answer, driver) = self.send(Method::GET, &path, Bytes::new()).await?;
        let body = answer.into_body();
        Ok(Changes { body, read: BytesMut::new(), driver, host: self.host.clone() })
    }

    async fn read<T: DeserializeOwned>(
        &self,
        method: Method,
        path: &str,
        body: Bytes,
    ) -> Result<T, ServerError> {
        let (answer, driver) = self.send(method, path, body).await?;
        let read = whole(answer.into_body());
        let read = timeout(ANSWER_TIMEOUT, read).await.unwrap_or_else(|_| Err(slow()));
        driver.abort();
        let read = read.map_err(|reason| self.unreachable(reason))?;
        serde_json::from_slice(&read)
            .map_err(|error| ServerError::Malformed { reason: error.to_string() })
    }

    /// One request on a connection of its own. Its body is read by the caller, who then ends the connection.
    async fn send(
        &self,
        method: Method,
        path: &str,
        body: Bytes,
    ) -> Result<(Response<Incoming>, JoinHandle<()>), ServerError> {
        let wrong = |reason: String| ServerError::Account { reason };
        let tls = HttpsClient::of_authority(&self.account.authority);
        let tls = tls.map_err(|error| wrong(error.to_string()))?;
        let shown = &self.account.token;
        let token = fs::read_to_string(shown)
            .map_err(|error| wrong(format!("{}: {error}", shown.display())))?;
        let mut request = Request::builder()
            .method(&method)
            .uri(path)
            .header("host", &self.host)
            .header("accept", "application/json")
            .header("authorization", format!("Bearer {}", token.trim()));
        if method == Method::PATCH {
            request = request.header("content-type", "application/merge-patch+json");
        }
        let request = request.body(Full::new(body)).map_err(|error| wrong(error.to_string()))?;

        let exchange = async {
            let stream = TcpStream::connect(&self.host).await.map_err(|error| error.to_string())?;
            stream.set_nodelay(true).map_err(|error| error.to_string())?;
            let name = self.host.rsplit_once(':').map_or(&*self.host, |(name, _)| name);
            let tls = tls.connect(name.trim_matches(['[', ']']), stream).await;
            let io = TokioIo::new(tls.map_err(|error| error.to_string())?);
            let (mut sender, connection) = hyper::client::conn::http1::handshake(io)
                .await
                .map_err(|error| error.to_string())?;
            let driver = tokio::spawn(async move {
                // How it ended is seen by who reads the body.
                let _ = connection.await;
            });
            let answer = sender.send_request(request).await.map_err(|error| error.to_string())?;
            Ok((answer, driver))
        };
        let answered = timeout(ANSWER_TIMEOUT, exchange).await.unwrap_or_else(|_| Err(slow()));
        let (answer, driver) = answered.map_err(|reason| self.unreachable(reason))?;
        let status = answer.status();
        if status.is_success() {
            return Ok((answer, driver));
        }
        let said = timeout(ANSWER_TIMEOUT, whole(answer.into_body())).await;
        driver.abort();
        let said = said.ok().and_then(Result::ok).unwrap_or_default();
        let said = serde_json::from_slice(&said).map(|said: Said| said.message);
        Err(ServerError::Refused { status, message: said.unwrap_or_default() })
    }

    fn unreachable(&self, reason: String) -> ServerError {
        ServerError::Unreachable { host: self.host.clone(), reason }
    }
}

fn slow() -> String {
    format!("timed out after {ANSWER_TIMEOUT:?}")
}

async fn whole(body: Incoming) -> Result<Bytes, String> {
    let read = Limited::new(body, ANSWER_BYTES_MAX).collect().await;
    read.map(|read| read.to_bytes()).map_err(|error| error.to_string())
}

/// The changes of a watch, as they come.
pub(super) struct Changes {
    body: Incoming,
    /// What has come of the next line.
    read: BytesMut,
    driver: JoinHandle<()>,
    host: String,
}

impl Drop for Changes {
    fn drop(&mut self) {
        self.driver.abort();
    }
}

impl Changes {
    /// The next one; none when the API server ends the watch, as it does every few minutes. May be dropped
    /// while it waits.
    pub(super) async fn next(&mut self) -> Result<Option<Change>, ServerError> {
        loop {
            if let Some(end) = self.read.iter().position(|byte| *byte == b'\n') {
                let line = self.read.split_to(end + 1);
                if let Some(change) = change(&line)? {
                    return Ok(Some(change));
                }
                continue;
            }
            if self.read.len() > ANSWER_BYTES_MAX {
                let reason = format!("a watch event exceeds {ANSWER_BYTES_MAX} bytes");
                return Err(ServerError::Malformed { reason });
            }
            let lost = |error: hyper::Error| ServerError::Unreachable {
                host: self.host.clone(),
                reason: error.to_string(),
            };
            match self.body.frame().await.transpose().map_err(lost)? {
                Some(frame) => {
                    self.read.extend_from_slice(&frame.into_data().unwrap_or_default());
                }
                None => return Ok(None),
            }
        }
    }
}

impl Change {
    /// The object's name.
    pub(super) fn name(&self) -> &str {
        match self {
            Change::Is(object) => &object.metadata.name,
            Change::Unreadable(object) => &object.metadata.name,
            Change::Gone(name) => name,
        }
    }
}

/// An object as it is; none for what has not even a name.
fn is(object: &Value) -> Option<Change> {
    let error = match RulesetRelease::deserialize(object) {
        Ok(object) => return Some(Change::Is(Box::new(object))),
        Err(error) => error.to_string(),
    };
    let unreadable = Unreadable::of(object, error);
    let told = |error: &serde_json::Error| tracing::warn!(%error, "cannot parse an object");
    Some(Change::Unreadable(Box::new(unreadable.inspect_err(told).ok()?)))
}

/// One line of a watch; none for what says nothing of an object.
fn change(line: &[u8]) -> Result<Option<Change>, ServerError> {
    let malformed = |error: serde_json::Error| ServerError::Malformed { reason: error.to_string() };
    let Event { kind, object } = serde_json::from_slice(line).map_err(malformed)?;
    match kind.as_str() {
        "ADDED" | "MODIFIED" => Ok(is(&object)),
        "DELETED" => {
            Ok(object["metadata"]["name"].as_str().map(|name| Change::Gone(name.to_owned())))
        }
        // Most often that it forgot where the watch began: everything is read again.
        "ERROR" => {
            let said = serde_json::from_value(object).map(|said: Said| said.message);
            let message = said.unwrap_or_default();
            Err(ServerError::Refused { status: StatusCode::GONE, message })
        }
        _ => Ok(None),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_of_a_watch_are_changes_errors_or_nothing() {
        let object = r#"{"metadata":{"name":"a","namespace":"n","uid":"u","generation":1,
            "resourceVersion":"2"},"spec":{"channel":"h/p","version":"1.0.0"}}"#;
        let line = |kind: &str, object: &str| {
            change(format!(r#"{{"type":"{kind}","object":{object}}}"#).as_bytes())
        };
        assert!(
            matches!(line("ADDED", object), Ok(Some(Change::Is(it))) if it.wanted() == "1.0.0")
        );
        assert!(matches!(line("DELETED", object), Ok(Some(Change::Gone(name))) if name == "a"));
        assert!(matches!(line("BOOKMARK", "{}"), Ok(None)));
        let gone = line("ERROR", r#"{"message":"too old resource version"}"#);
        assert!(
            matches!(gone, Err(ServerError::Refused { message, .. }) if message.contains("old"))
        );
        assert!(matches!(line("ADDED", "{}"), Ok(None)));
        // One that does not read stops itself alone.
        let broken = object.replace("\"1.0.0\"", "7");
        assert!(
            matches!(line("ADDED", &broken), Ok(Some(Change::Unreadable(it))) if it.metadata.name == "a")
        );
        let odd = object.replace("\"spec\"", "\"status\":{\"active\":-1},\"spec\"");
        assert!(matches!(line("MODIFIED", &odd), Ok(Some(Change::Is(_)))));
        assert!(change(b"{").is_err());
    }
}
