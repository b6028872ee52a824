//! The HTTP and TCP probes of `--health-url`.

use std::str::FromStr;
use std::time::Duration;

use cairn_outbound::client::{self, RequestError};
use cairn_types::duration;
use hyper::header::{CONNECTION, USER_AGENT};
use hyper::{Method, Uri};
use tokio::net::TcpStream;

/// `http://HOST[:PORT][/PATH]` or `tcp://HOST:PORT`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProbeUrl {
    /// `HOST:PORT`.
    address: String,
    /// The path and query; `None` for TCP.
    path: Option<String>,
}

impl FromStr for ProbeUrl {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<ProbeUrl, &'static str> {
        const EXPECTED: &str = "write http://HOST:PORT/PATH or tcp://HOST:PORT";
        let uri: Uri = text.parse().map_err(|_| EXPECTED)?;
        let authority = uri.authority().filter(|one| !one.host().is_empty()).ok_or(EXPECTED)?;
        if authority.as_str().contains('@') {
            return Err("a user name or password is not supported");
        }
        let query = uri.query().map(|query| format!("?{query}")).unwrap_or_default();
        let (host, path) = (authority.host(), format!("{}{query}", uri.path()));
        let (port, path) = match (uri.scheme_str(), uri.port_u16()) {
            (Some("http"), Some(port @ 1..)) => (port, Some(path)),
            (Some("http"), None) if authority.as_str() == host => (80, Some(path)),
            (Some("tcp"), Some(port @ 1..)) if path == "/" => (port, None),
            _ => return Err(EXPECTED),
        };
        Ok(ProbeUrl { address: format!("{host}:{port}"), path })
    }
}

impl ProbeUrl {
    /// Probes once. The error is gossiped, so it omits the URL, whose query may hold a secret.
    pub(super) async fn probe(&self, timeout: Duration) -> Result<(), String> {
        match tokio::time::timeout(timeout, self.request()).await {
            Ok(result) => result.map_err(|error| format!("failed: {error}")),
            Err(_) => Err(format!("timed out after {}", duration::format_exact(timeout))),
        }
    }

    /// Returns whether no connection can be made. A server that hangs or reports errors still accepts one.
    pub(super) async fn is_closed(&self) -> bool {
        TcpStream::connect(&self.address).await.is_err()
    }

    /// Like a kubelet, accepts the statuses 200 to 399. It reads no body and follows no redirect.
    async fn request(&self) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
        let Some(path) = &self.path else {
            TcpStream::connect(&self.address).await?;
            return Ok(());
        };
        let request = client::plain_request(Method::GET, &self.address, path)
            .await?
            .header(USER_AGENT, "cairn-probe")
            .header(CONNECTION, "close");
        match request.send().await.map_err(RequestError::from)?.status() {
            status if status.is_success() || status.is_redirection() => Ok(()),
            status => Err(format!("status {status}").into()),
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
    use tokio::net::TcpListener;

    use super::*;

    const TIMEOUT: Duration = Duration::from_secs(60);

    fn url(scheme: &str, listener: &TcpListener, path: &str) -> ProbeUrl {
        format!("{scheme}://{}{path}", listener.local_addr().unwrap()).parse().unwrap()
    }

    async fn probe(response: &str) -> Result<(), String> {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = url("http", &listener, "/health?full=1");
        let serve = async {
            let mut lines = BufReader::new(listener.accept().await.unwrap().0).lines();
            assert_eq!(lines.next_line().await.unwrap().unwrap(), "GET /health?full=1 HTTP/1.1");
            let mut headers = Vec::new();
            while !headers.last().is_some_and(String::is_empty) {
                headers.push(lines.next_line().await.unwrap().unwrap());
            }
            assert!(headers.contains(&format!("host: {}", url.address)), "{headers:?}");
            lines.get_mut().write_all(response.as_bytes()).await.unwrap();
        };
        tokio::join!(url.probe(TIMEOUT), serve).0
    }

    #[tokio::test]
    async fn http_status_determines_the_result() {
        assert_eq!(probe("HTTP/1.0 200 OK\r\n\r\nfine").await, Ok(()));
        assert_eq!(probe("HTTP/1.1 302 Found\r\nlocation: /login\r\n\r\n").await, Ok(()));
        let error = probe("HTTP/1.1 503 Busy\r\n\r\n").await.unwrap_err();
        assert_eq!(error, "failed: status 503 Service Unavailable");
        let error = probe("").await.unwrap_err();
        assert_eq!(error, "failed: connection closed before message completed");
        assert!(probe("not HTTP\r\n").await.is_err());
    }

    #[tokio::test]
    async fn hung_server_passes_tcp_probe_but_fails_http_probe() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        assert_eq!(url("tcp", &listener, "").probe(TIMEOUT).await, Ok(()));
        let result = url("http", &listener, "").probe(Duration::from_millis(20)).await;
        assert_eq!(result.unwrap_err(), "timed out after 20ms");
    }

    #[test]
    fn only_complete_http_and_tcp_urls_are_accepted() {
        let expected = ProbeUrl { address: "[::1]:80".to_owned(), path: Some("/?a".to_owned()) };
        assert_eq!("http://[::1]?a".parse(), Ok(expected));
        let invalid = "game:80 /health https://game tcp://game tcp://game:1/health http://:80 \
                       http://game:0 http://game:65536 http://user:secret@game:80";
        for text in invalid.split(' ') {
            assert!(text.parse::<ProbeUrl>().is_err(), "{text}");
        }
    }
}
