//! The list and watch of all objects, as in <https://kubernetes.io/docs/reference/using-api/api-concepts/>.

use std::ops::Range;
use std::time::{Duration, Instant};

use bytes::{Bytes, BytesMut};
use reqwest::{Method, StatusCode};
use serde::Deserialize;
use serde_json::Value;
use tokio::time::sleep;

use super::object::RulesetRelease;
use super::retry::{Backoff, Throttle};
use super::server::{RESPONSE_BYTES_MAX, Server, ServerError};

/// Range of the server-side watch timeout, in seconds. It is short, because only a new request reveals a hung
/// server or a lost permission. The jitter spreads out reconnects.
const WATCH_SECONDS: Range<u64> = 15..20;
/// Grace period after the watch timeout before the connection is considered lost.
const WATCH_MARGIN: Duration = Duration::from_secs(30);
/// Minimum watch duration that resets the backoff.
const STABLE_AFTER: Duration = Duration::from_secs(10);

/// A change of the set of objects.
#[derive(Debug)]
pub(super) enum Event {
    /// The full set of objects.
    Listed(Vec<RulesetRelease>),
    /// An object was created or modified.
    Applied(Box<RulesetRelease>),
    Deleted(Box<RulesetRelease>),
}

#[derive(Deserialize)]
pub(super) struct List {
    metadata: Position,
    pub(super) items: Vec<RulesetRelease>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Position {
    resource_version: String,
}

#[derive(Deserialize)]
struct Line {
    #[serde(rename = "type")]
    kind: String,
    object: Value,
}

struct Watch<'a, F> {
    server: &'a Server,
    handle: F,
    /// The resource version to resume from; `None` if a list is needed.
    version: Option<String>,
    warnings: Throttle,
}

pub(super) async fn list(server: &Server) -> Result<List, ServerError> {
    server.read(Method::GET, "", Bytes::new()).await
}

/// Passes every event to `handle` until the future is dropped.
///
/// A watch that ends normally or is throttled resumes from its last event or bookmark. Any other failure leads to
/// a new list: after a restore of the API server's storage, a resumed watch would miss changes.
pub(super) async fn run(server: &Server, handle: impl FnMut(Event)) {
    let warnings = Throttle::with_grace(Duration::ZERO);
    let mut watch = Watch { server, handle, version: None, warnings };
    let mut backoff = Backoff::default();
    loop {
        let mut opened = None;
        let outcome = watch.follow(&mut opened).await;
        if let Err(error) = &outcome {
            server.health().on_watch_failed(error.fault(), Instant::now());
            if error.status() != Some(StatusCode::TOO_MANY_REQUESTS) {
                watch.version = None;
            }
            if error.status() != Some(StatusCode::GONE) && watch.warnings.on_failure() {
                let hint = error.hint();
                tracing::warn!(%error, hint, "cannot list or watch objects on the API server");
            } else {
                tracing::debug!(%error, "the watch failed");
            }
        }
        if opened.is_some_and(|at: Instant| at.elapsed() >= STABLE_AFTER) {
            backoff = Backoff::default();
            if outcome.is_ok() {
                continue;
            }
        }
        sleep(backoff.next()).await;
    }
}

impl<F: FnMut(Event)> Watch<'_, F> {
    /// Lists if necessary, and follows one watch to its end. Sets `opened` when the API server accepts it.
    async fn follow(&mut self, opened: &mut Option<Instant>) -> Result<(), ServerError> {
        let version = match &self.version {
            Some(version) => version,
            None => {
                let list = list(self.server).await?;
                (self.handle)(Event::Listed(list.items));
                self.version.insert(list.metadata.resource_version)
            }
        };
        let seconds = rand::random_range(WATCH_SECONDS);
        let query = format!(
            "?watch=1&allowWatchBookmarks=true&timeoutSeconds={seconds}&resourceVersion={version}"
        );
        let mut response = self.server.send(Method::GET, &query, Bytes::new()).await?;
        let end = *opened.insert(Instant::now()) + Duration::from_secs(seconds);
        self.server.health().on_watch_opened(end);
        let deadline = end + WATCH_MARGIN;
        if self.warnings.on_success() {
            tracing::info!("the API server is reachable again");
        }
        let mut buffer = BytesMut::new();
        loop {
            let left = deadline.saturating_duration_since(Instant::now());
            let chunk = self.server.with_timeout(left, response.chunk()).await?;
            let Some(chunk) = chunk else { return Ok(()) };
            buffer.extend_from_slice(&chunk);
            while let Some(end) = buffer.iter().position(|byte| *byte == b'\n') {
                self.receive(serde_json::from_slice(&buffer.split_to(end + 1))?)?;
            }
            if buffer.len() > RESPONSE_BYTES_MAX {
                let reason = format!("a watch event exceeds {RESPONSE_BYTES_MAX} bytes");
                return Err(ServerError::Malformed { reason });
            }
        }
    }

    fn receive(&mut self, Line { kind, object }: Line) -> Result<(), ServerError> {
        match kind.as_str() {
            "ADDED" | "MODIFIED" => {
                (self.handle)(Event::Applied(Deserialize::deserialize(&object)?))
            }
            "DELETED" => (self.handle)(Event::Deleted(Deserialize::deserialize(&object)?)),
            "BOOKMARK" => {}
            "ERROR" => {
                let code = object["code"].as_u64().and_then(|code| u16::try_from(code).ok());
                let status = code.and_then(|code| StatusCode::from_u16(code).ok());
                let status = status.unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
                return Err(self.server.status_error(status, &object));
            }
            _ => return Ok(()),
        }
        self.version = Some(Position::deserialize(&object["metadata"])?.resource_version);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use cairn_trust::tls::{CertificateFiles, HttpsServer};
    use serde_json::json;
    use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
    use tokio::net::TcpListener;

    use super::super::Account;
    use super::*;

    /// A scripted response: its delay in seconds, its status line with any headers, and its body.
    type Response = (u64, &'static str, String);

    fn object(version: &str) -> Value {
        json!({"metadata": {"name": "a", "namespace": "n", "uid": "u", "generation": 1,
            "resourceVersion": version}, "spec": {"channel": "h/p", "version": "1.0.0"}})
    }

    fn list(version: &str) -> Response {
        let list = json!({"metadata": {"resourceVersion": version}, "items": [object("1")]});
        (0, "200 OK", list.to_string())
    }

    fn events<const N: usize>(events: [(&str, Value); N]) -> Response {
        let lines =
            events.map(|(kind, object)| format!("{}\n", json!({"type": kind, "object": object})));
        (0, "200 OK", lines.concat())
    }

    /// Runs the watch against a scripted server, because a real one cannot be made to throttle or to expire a
    /// version on demand. Returns each request, as `list` or the version that it watches from, with the time of
    /// its arrival; and the events.
    async fn exchange(script: Vec<Response>) -> (Vec<String>, Vec<Instant>, Vec<Event>) {
        let dir = tempfile::tempdir().unwrap();
        let file = |name: &str, text: &str| {
            std::fs::write(dir.path().join(name), text).unwrap();
            dir.path().join(name)
        };
        let issued = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
        let ca = file("crt", &issued.cert.pem());
        let key = file("key", &issued.signing_key.serialize_pem());
        std::fs::set_permissions(&key, std::os::unix::fs::PermissionsExt::from_mode(0o600))
            .unwrap();
        let tls = HttpsServer::Files(Arc::new(CertificateFiles::open(ca.clone(), key).unwrap()));
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let account = Account { token: file("token", "secret"), ca };
        let server =
            Server::new(listener.local_addr().unwrap().to_string(), "n".to_owned(), account);

        let (mut requests, mut times, mut seen) = (Vec::new(), Vec::new(), Vec::new());
        let serve = async {
            for (delay, head, body) in script {
                let stream = tls.accept(listener.accept().await.unwrap().0).await.unwrap();
                let (mut stream, mut request) = (BufReader::new(stream), String::new());
                while stream.read_line(&mut request).await.unwrap() > 2 {}
                assert!(request.contains("user-agent: cairn-bridge/"), "{request}");
                let version = request.split_once("&resourceVersion=").map(|(query, rest)| {
                    assert!(query.contains("allowWatchBookmarks=true"), "{request}");
                    rest.split(' ').next().unwrap()
                });
                requests.push(version.unwrap_or("list").to_owned());
                times.push(Instant::now());
                sleep(Duration::from_secs(delay)).await;
                let text =
                    format!("HTTP/1.1 {head}\r\ncontent-length: {}\r\n\r\n{body}", body.len());
                stream.write_all(text.as_bytes()).await.unwrap();
                stream.flush().await.unwrap();
            }
        };
        tokio::select! {
            () = run(&server, |event| seen.push(event)) => {}
            () = serve => {}
        }
        (requests, times, seen)
    }

    #[tokio::test]
    async fn watch_resumes_from_bookmark_and_relists_on_expiry() {
        let bookmark = json!({"metadata": {"resourceVersion": "9"}});
        let (requests, _, seen) = exchange(vec![
            list("5"),
            events([("MODIFIED", object("6")), ("BOOKMARK", bookmark)]),
            events([("DELETED", object("10"))]),
            events([("ERROR", json!({"code": 410, "message": "too old resource version"}))]),
            list("20"),
            events([]),
        ])
        .await;
        assert_eq!(requests, ["list", "5", "9", "10", "list", "20"]);
        assert!(matches!(
            seen[..],
            [Event::Listed(_), Event::Applied(_), Event::Deleted(_), Event::Listed(_)]
        ));
    }

    #[tokio::test]
    async fn slow_response_does_not_time_out() {
        let (_, head, body) = list("5");
        assert_eq!(exchange(vec![(4, head, body), events([])]).await.0, ["list", "5"]);
    }

    #[tokio::test]
    async fn requests_honor_retry_after() {
        let throttled = (0, "429 Too Many Requests\r\nretry-after: 2", "slow down".to_owned());
        let (requests, times, _) = exchange(vec![list("5"), throttled, events([])]).await;
        assert_eq!(requests, ["list", "5", "5"]);
        // A lower bound: a slow machine cannot make it fail.
        assert!(times[2] - times[1] >= Duration::from_secs(2));
    }
}
