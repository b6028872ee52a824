//! One bounded request of a webhook or a gate. No error contains any part of a URL, because some services put
//! their secret even in the host name.

use std::sync::Arc;
use std::time::Duration;

use cairn_types::duration;
use cairn_types::failure::Failure;
use reqwest::{Proxy, RequestBuilder, Response, Url};
use rustls::CertificateError;

use crate::client::{self, RequestError};
use crate::settings::Table;
use crate::tls;

/// The keys of a table that say how to reach its server.
pub(crate) const KEYS: [&str; 5] = ["url", "url_file", "ca_file", "proxy", "proxy_file"];
/// A larger response fails the request.
const RESPONSE_BYTES_MAX: usize = 1 << 20;

/// The server of a table. Each request reads the table's files again, so secrets can be rotated without a
/// restart.
#[derive(Clone, Debug)]
pub(crate) struct Endpoint(Arc<Table>);

impl Endpoint {
    /// Checks the table's settings, and the files that they name.
    pub(crate) fn new(table: &Table) -> Result<Endpoint, Failure> {
        request(table, |_| {}).map(|_| Endpoint(Arc::new(table.clone())))
    }

    pub(crate) fn ca_file(&self) -> Option<&str> {
        self.0.text("ca_file").ok()?
    }

    /// Reads the current URL without its user and password. The rest is still a secret.
    pub(crate) fn url(&self) -> Option<String> {
        let mut url = read_url(&self.0, "url").ok()??;
        url.set_password(None).and(url.set_username("")).ok()?;
        Some(url.into())
    }

    /// Posts `body` to the URL after `adjust`, and returns as soon as the response's head has arrived.
    pub(crate) async fn post(
        &self,
        adjust: fn(&mut Url),
        headers: &[(&str, &str)],
        body: String,
    ) -> Result<Response, String> {
        let table = self.0.clone();
        let request = tokio::task::spawn_blocking(move || request(&table, adjust)).await;
        let request = request.map_err(|error| error.to_string())?.map_err(|one| one.message)?;
        let request = headers.iter().fold(request, |all, (name, value)| all.header(*name, *value));
        request.body(body).send().await.map_err(describe)
    }
}

fn request(table: &Table, adjust: fn(&mut Url)) -> Result<RequestBuilder, Failure> {
    let missing = || table.error("it needs either `url` or `url_file`");
    let (mut url, proxy) =
        (read_url(table, "url")?.ok_or_else(missing)?, read_url(table, "proxy")?);
    adjust(&mut url);
    let needs_tls = proxy.iter().chain([&url]).any(|one| one.scheme() == "https");
    let ca_file = table.text("ca_file")?;
    let tls = needs_tls.then(|| tls::config(ca_file)).transpose();
    let builder = client::builder(tls.map_err(|text| table.error(text))?);
    let client = match proxy {
        Some(proxy) => Proxy::all(proxy).and_then(|proxy| builder.proxy(proxy).build()),
        None => builder.build(),
    };
    let request = client.map_err(|error| table.error(describe(error)))?.post(url);
    Ok(table.secret("token_file")?.into_iter().fold(request, RequestBuilder::bearer_auth))
}

/// Reads a URL from the key `name`, or from the file that `NAME_file` names.
fn read_url(table: &Table, name: &str) -> Result<Option<Url>, Failure> {
    let file = format!("{name}_file");
    let (key, text) = match (table.text(name)?, table.secret(&file)?) {
        (None, None) => return Ok(None),
        (Some(text), None) if text.contains('@') => {
            return Err(table
                .error(format!("`{name}` must not contain a password"))
                .hint(format!("put the URL in a private file, and set `{file}`")));
        }
        (Some(text), None) => (name, text.to_owned()),
        (None, Some(text)) => (file.as_str(), text),
        _ => return Err(table.error(format!("it needs either `{name}` or `{file}`"))),
    };
    parse(&text).map(Some).map_err(|reason| table.error(format!("`{key}`: {reason}")))
}

fn parse(text: &str) -> Result<Url, &'static str> {
    let is_one = |url: &Url| {
        matches!(url.scheme(), "http" | "https")
            && url.port() != Some(0)
            && !text.contains(char::is_whitespace)
    };
    let expected = "expected one URL, as http[s]://HOST[:PORT][/PATH], with a port from 1 to 65535";
    Url::parse(text).ok().filter(is_one).ok_or(expected)
}

/// Reads a response's body.
pub(crate) async fn body(response: Response) -> Result<Vec<u8>, String> {
    client::body(response, RESPONSE_BYTES_MAX).await.map_err(describe)
}

pub(crate) async fn within<T>(
    timeout: Duration,
    request: impl Future<Output = Result<T, String>>,
) -> Result<T, String> {
    let result = tokio::time::timeout(timeout, request).await;
    result
        .unwrap_or_else(|_| Err(format!("no response within {}", duration::format_exact(timeout))))
}

/// Describes an error by its stage and its root cause.
fn describe(error: impl Into<RequestError>) -> String {
    let error = match error.into() {
        RequestError::Failed(error) => error,
        error @ RequestError::TooLarge { .. } => return error.to_string(),
    };
    let cause = client::root_cause(&error);
    match cause.downcast_ref() {
        // Its text would name the host.
        Some(rustls::Error::InvalidCertificate(CertificateError::NotValidForNameContext {
            ..
        })) => "TLS failed: the certificate is for another host name".to_owned(),
        Some(_) => format!("TLS failed: {cause}"),
        None if error.is_connect() => format!("cannot connect: {cause}"),
        None if error.is_builder() => format!("invalid request: {cause}"),
        None => format!("no valid response: {cause}"),
    }
}

#[cfg(test)]
mod tests {
    use cairn_harness::TIMEOUT;
    use cairn_harness::receiver::Receiver;
    use rcgen::{BasicConstraints, CertificateParams, IsCa, KeyPair};
    use rustls::pki_types::PrivatePkcs8KeyDer;
    use serde_json::{Value, json};
    use tempfile::NamedTempFile;
    use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
    use tokio::net::TcpListener;

    use super::*;

    fn endpoint(table: &Value) -> Endpoint {
        let (json, keys) = (json!({"a": table}).to_string(), [&KEYS[..], &["token_file"]].concat());
        Endpoint::new(&crate::settings::tables("gates", &json, &keys, 1).unwrap()[0]).unwrap()
    }

    fn file(text: &str) -> NamedTempFile {
        let file = NamedTempFile::new().unwrap();
        std::fs::write(&file, text).unwrap();
        file
    }

    async fn post(endpoint: &Endpoint) -> Result<Vec<u8>, String> {
        within(TIMEOUT, async { body(endpoint.post(|_| {}, &[], "1".into()).await?).await }).await
    }

    #[test]
    fn only_complete_urls_are_accepted() {
        let ports = ["http://:80", "http://host:0", "http://host:65536"];
        for text in ["", "host/a", "ftp://host", "http://a\nb"].into_iter().chain(ports) {
            assert!(parse(text).is_err(), "{text}");
        }
    }

    #[tokio::test]
    async fn each_request_has_the_current_url_and_token() {
        let receiver = Receiver::start().unwrap();
        let url = file(&format!("http://a:b%40@{}/x?y=1", receiver.address()));
        post(&endpoint(&json!({"url_file": url.path()}))).await.unwrap();
        let token = file("old");
        let endpoint = endpoint(&json!({"url_file": url.path(), "token_file": token.path()}));
        std::fs::write(&url, format!("http://{}/rotated\n", receiver.address())).unwrap();
        std::fs::write(&token, "new\n").unwrap();
        post(&endpoint).await.unwrap();
        let heads: Vec<String> = receiver.requests().iter().map(|one| one.head.clone()).collect();
        assert!(heads[0].starts_with("POST /x?y=1 ") && heads[0].contains("Basic YTpiQA=="));
        assert!(heads[1].starts_with("POST /rotated ") && heads[1].contains("Bearer new"));
    }

    #[tokio::test]
    async fn a_proxy_gets_the_request_and_its_own_credentials() {
        let proxy = Receiver::start().unwrap();
        let setting = file(&format!("http://a:b%40@{}", proxy.address()));
        let table = json!({"url": "http://hooks.invalid/x", "proxy_file": setting.path()});
        post(&endpoint(&table)).await.unwrap();
        let head = &proxy.requests()[0].head;
        assert!(head.starts_with("POST http://hooks.invalid/x "), "{head}");
        assert!(head.contains("proxy-authorization: Basic YTpiQA=="), "{head}");
    }

    #[tokio::test]
    async fn silent_server_times_out() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let endpoint =
            endpoint(&json!({"url": format!("http://{}", listener.local_addr().unwrap())}));
        let result = within(Duration::from_millis(20), post(&endpoint)).await;
        assert_eq!(result.unwrap_err(), "no response within 20ms");
    }

    /// Posts through a proxy's tunnel to a server whose self-signed certificate is for `name`.
    async fn post_over_tls(
        name: &str,
        is_trusted: bool,
        is_ca: &IsCa,
        year: i32,
    ) -> Result<Vec<u8>, String> {
        let generate = || {
            let mut params = CertificateParams::new([name.to_owned()]).unwrap();
            (params.is_ca, params.not_after) = (*is_ca, rcgen::date_time_ymd(year, 1, 1));
            let key = KeyPair::generate().unwrap();
            (params.self_signed(&key).unwrap(), key)
        };
        let ((own, key), (other, _)) = (generate(), generate());
        let ca = file(&if is_trusted { own.pem() } else { other.pem() });
        let key = PrivatePkcs8KeyDer::from(key.serialize_der());
        let config = rustls::ServerConfig::builder_with_provider(crate::tls::provider().into())
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_no_client_auth();
        let config = config.with_single_cert(vec![own.der().clone()], key.into()).unwrap();
        let acceptor = tokio_rustls::TlsAcceptor::from(Arc::new(config));
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let proxy = format!("http://{}", listener.local_addr().unwrap());
        let serve = async {
            let mut lines = BufReader::new(listener.accept().await.unwrap().0).lines();
            let connect = lines.next_line().await.unwrap().unwrap();
            assert_eq!(connect, "CONNECT hooks.invalid:443 HTTP/1.1");
            while !lines.next_line().await.unwrap().unwrap().is_empty() {}
            let mut stream = lines.into_inner().into_inner();
            stream.write_all(b"HTTP/1.1 200 OK\r\n\r\n").await.unwrap();
            let Ok(stream) = acceptor.accept(stream).await else { return None };
            let mut lines = BufReader::new(stream).lines();
            while !lines.next_line().await.unwrap().unwrap().is_empty() {}
            let response = b"HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\nok";
            lines.get_mut().write_all(response).await.unwrap();
            lines.get_mut().flush().await.unwrap();
            Some(lines)
        };
        let table = json!({"url": "https://hooks.invalid", "ca_file": ca.path(), "proxy": proxy});
        let endpoint = endpoint(&table);
        tokio::join!(post(&endpoint), serve).0
    }

    #[tokio::test]
    async fn https_verifies_the_issuer_the_name_and_the_expiry() {
        for is_ca in &[IsCa::NoCa, IsCa::Ca(BasicConstraints::Unconstrained)] {
            assert_eq!(post_over_tls("hooks.invalid", true, is_ca, 4000).await.unwrap(), b"ok");
            for (is_trusted, year) in [(false, 4000), (true, 2000)] {
                let error = post_over_tls("hooks.invalid", is_trusted, is_ca, year).await;
                assert!(error.unwrap_err().starts_with("TLS failed"));
            }
            let error = post_over_tls("other.test", true, is_ca, 4000).await.unwrap_err();
            assert_eq!(error, "TLS failed: the certificate is for another host name");
        }
    }
}
