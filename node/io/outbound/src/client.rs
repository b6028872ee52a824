//! The HTTP client for other systems: webhooks, metric gates, OTLP collectors, health probes and Kubernetes.

use std::error::Error;
use std::fmt;

use reqwest::header::HOST;
use reqwest::redirect::Policy;
use reqwest::{ClientBuilder, Method, RequestBuilder, Response};
use rustls::ClientConfig;

/// Starts a client that ignores the environment's proxy variables, follows no redirect, and opens a connection
/// for each request. Without `tls` it trusts no HTTPS server. The caller limits the time of each request.
pub fn builder(tls: Option<ClientConfig>) -> ClientBuilder {
    ClientBuilder::new()
        .use_preconfigured_tls(tls.unwrap_or_else(trust_nobody))
        .no_proxy()
        .redirect(Policy::none())
        .pool_max_idle_per_host(0)
        .user_agent(concat!("cairn/", env!("CARGO_PKG_VERSION")))
}

/// Starts a request without TLS to `address`, which is `HOST:PORT`. Unlike the host of a URL, this one may be an
/// IPv6 address with a zone.
pub async fn plain_request(
    method: Method,
    address: &str,
    path: &str,
) -> Result<RequestBuilder, Box<dyn Error + Send + Sync>> {
    const PLACEHOLDER: &str = "host.invalid";
    let (host, port) = address.rsplit_once(':').ok_or("the address has no port")?;
    let resolved = tokio::net::lookup_host((host.trim_matches(['[', ']']), port.parse()?)).await?;
    let client = builder(None).resolve_to_addrs(PLACEHOLDER, &Vec::from_iter(resolved)).build()?;
    Ok(client.request(method, format!("http://{PLACEHOLDER}{path}")).header(HOST, address))
}

fn trust_nobody() -> ClientConfig {
    ClientConfig::builder_with_provider(crate::tls::provider().into())
        .with_safe_default_protocol_versions()
        .expect("ring supports the default TLS versions")
        .with_root_certificates(rustls::RootCertStore::empty())
        .with_no_client_auth()
}

/// Reads a response's body, and fails as soon as it exceeds `limit` bytes.
pub async fn body(mut response: Response, limit: usize) -> Result<Vec<u8>, RequestError> {
    let mut body = Vec::new();
    while let Some(chunk) = response.chunk().await? {
        if body.len() + chunk.len() > limit {
            return Err(RequestError::TooLarge { limit });
        }
        body.extend_from_slice(&chunk);
    }
    Ok(body)
}

/// A failed request. Unlike reqwest's error, it prints the root cause and omits the URL, which may hold a secret.
#[derive(Debug)]
pub enum RequestError {
    /// No complete response arrived. Create it with `From`, which removes the URL.
    Failed(reqwest::Error),
    /// The response's body exceeds `limit` bytes.
    TooLarge { limit: usize },
}

impl From<reqwest::Error> for RequestError {
    fn from(error: reqwest::Error) -> RequestError {
        RequestError::Failed(error.without_url())
    }
}

impl fmt::Display for RequestError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            RequestError::Failed(error) => write!(f, "{}", root_cause(error)),
            RequestError::TooLarge { limit } => write!(f, "the response is over {limit} bytes"),
        }
    }
}

impl Error for RequestError {}

pub(crate) fn root_cause(error: &reqwest::Error) -> &(dyn Error + 'static) {
    let causes = std::iter::successors(Some(error as &dyn Error), |cause| {
        // An I/O error skips the error that it wraps.
        let wrapped = cause.downcast_ref().and_then(std::io::Error::get_ref);
        wrapped.map(|inner| inner as &dyn Error).or((*cause).source())
    });
    causes.last().unwrap_or(error)
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
    use tokio::net::TcpListener;
    use tokio::process::Command;

    use super::*;

    const OK: &str = "HTTP/1.0 200 OK\r\n\r\ndirect";

    /// Starts a server that sends `response` to each request, and returns its URL.
    async fn serve(response: &str) -> String {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let response = response.to_owned();
        tokio::spawn(async move {
            loop {
                let mut lines = BufReader::new(listener.accept().await.unwrap().0).lines();
                while !lines.next_line().await.unwrap().unwrap().is_empty() {}
                lines.get_mut().write_all(response.as_bytes()).await.unwrap();
            }
        });
        url
    }

    async fn get(client: ClientBuilder, url: &str, limit: usize) -> Result<Vec<u8>, RequestError> {
        body(client.build()?.get(url).send().await?, limit).await
    }

    /// Runs itself in a child process, because the environment is shared by all tests of a process.
    #[tokio::test]
    async fn proxy_variables_are_ignored() {
        if let Ok(url) = std::env::var("PROXY_TEST_URL") {
            let ordinary = ClientBuilder::new().use_preconfigured_tls(trust_nobody());
            assert_eq!(get(ordinary, &url, 100).await.unwrap(), b"proxied");
            assert_eq!(get(builder(None), &url, 100).await.unwrap(), b"direct");
            return;
        }
        let proxy = serve("HTTP/1.0 200 OK\r\n\r\nproxied").await;
        let child = Command::new(std::env::current_exe().unwrap())
            .args(["--exact", "client::tests::proxy_variables_are_ignored"])
            .env("PROXY_TEST_URL", serve(OK).await)
            .envs(["HTTP_PROXY", "http_proxy", "ALL_PROXY", "all_proxy"].map(|name| (name, &proxy)))
            .env_remove("NO_PROXY")
            .env_remove("no_proxy")
            .output();
        let output = String::from_utf8(child.await.unwrap().stdout).unwrap();
        assert!(output.contains(" 1 passed"), "{output}");
    }

    #[tokio::test]
    async fn redirects_are_not_followed() {
        let target = serve(OK).await;
        let url = serve(&format!("HTTP/1.0 307 Moved\r\nlocation: {target}\r\n\r\nmoved")).await;
        assert_eq!(get(builder(None), &url, 100).await.unwrap(), b"moved");
    }

    #[tokio::test]
    async fn errors_print_the_cause_and_no_url() {
        for (response, cause) in [
            ("", "connection closed"),
            ("not HTTP\r\n", "invalid HTTP"),
            ("HTTP/1.1 200 OK\r\ncontent-length: 9\r\n\r\nshort", "end of file"),
        ] {
            let url = format!("{}/secret?key=secret", serve(response).await);
            let error = get(builder(None), &url, 100).await.unwrap_err();
            let text = format!("{error} {error:?}");
            assert!(text.starts_with(cause), "{text}");
            assert!(!text.contains("secret") && !text.contains("127.0.0.1"), "{text}");
        }
    }

    #[tokio::test]
    async fn body_may_reach_the_limit_but_not_exceed_it() {
        let url = serve(OK).await;
        assert_eq!(get(builder(None), &url, 6).await.unwrap(), b"direct");
        let error = get(builder(None), &url, 5).await.unwrap_err();
        assert_eq!(error.to_string(), "the response is over 5 bytes");
    }
}
