//! One bounded HTTP or HTTPS request. No error contains any part of the URL.

use std::fmt;
use std::path::Path;
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

use base64::Engine as _;
use bytes::Bytes;
use cairn_types::duration;
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::body::Incoming;
use hyper::header::{AUTHORIZATION, CONNECTION, HOST, USER_AGENT};
use hyper::{Request, Response, Uri};
use hyper_util::rt::TokioIo;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{CertificateError, ClientConfig, RootCertStore};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

/// A larger response fails the request.
const RESPONSE_BYTES_MAX: usize = 1 << 20;

/// `http[s]://[USER:PASSWORD@]HOST[:PORT][/PATH][?QUERY]`. It cannot be displayed, because some services put
/// their secret even in the host name.
#[derive(Clone, PartialEq, Eq)]
pub struct Url {
    is_https: bool,
    host: String,
    port: Option<u16>,
    path: String,
    /// Empty, or with its `?`.
    query: String,
    authorization: Option<String>,
}

impl fmt::Debug for Url {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("Url(..)")
    }
}

impl FromStr for Url {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Url, &'static str> {
        const EXPECTED: &str = "expected one URL, as http[s]://HOST[:PORT][/PATH]";
        let uri: Uri = text.parse().map_err(|_| EXPECTED)?;
        let is_https = match uri.scheme_str() {
            Some("https") => true,
            Some("http") => false,
            _ => return Err(EXPECTED),
        };
        let authority = uri.authority().filter(|one| !one.host().is_empty()).ok_or(EXPECTED)?;
        let (user, address) =
            authority.as_str().rsplit_once('@').unwrap_or(("", authority.as_str()));
        let port = authority.port_u16().filter(|port| *port > 0);
        if port.is_none() && address != authority.host() {
            return Err("the URL's port must be from 1 to 65535");
        }
        let authorization = (!user.is_empty()).then(|| {
            let mut pair: Vec<u8> = percent_encoding::percent_decode_str(user).collect();
            pair.extend((!user.contains(':')).then_some(b':'));
            format!("Basic {}", base64::engine::general_purpose::STANDARD.encode(pair))
        });
        Ok(Url {
            is_https,
            host: authority.host().to_owned(),
            port,
            path: uri.path().to_owned(),
            query: uri.query().map(|query| format!("?{query}")).unwrap_or_default(),
            authorization,
        })
    }
}

impl Url {
    /// Appends `path`, which starts with a slash, and keeps the query.
    #[must_use]
    pub fn join(self, path: &str) -> Url {
        Url { path: format!("{}{path}", self.path.trim_end_matches('/')), ..self }
    }
}

/// A URL with the certificate authorities that verify it. Redirects are not followed.
#[derive(Clone, Debug)]
pub struct Endpoint {
    url: Url,
    tls: Option<Arc<ClientConfig>>,
}

impl Endpoint {
    /// For an `https` URL, reads `ca_file`, or else the system's certificate authorities.
    pub fn new(url: Url, ca_file: Option<&Path>) -> Result<Endpoint, String> {
        let tls = url.is_https.then(|| tls(ca_file)).transpose()?;
        Ok(Endpoint { url, tls: tls.map(Arc::new) })
    }

    /// Posts `body` and returns the whole response, whatever its status.
    pub async fn post(
        &self,
        headers: &[(&str, &str)],
        body: String,
        timeout: Duration,
    ) -> Result<Response<Bytes>, String> {
        within(timeout, async {
            let (head, body) = self.send(headers, body).await?.into_parts();
            match Limited::new(body, RESPONSE_BYTES_MAX).collect().await {
                Ok(body) => Ok(Response::from_parts(head, body.to_bytes())),
                Err(_) => {
                    Err(format!("the response is incomplete or over {RESPONSE_BYTES_MAX} bytes"))
                }
            }
        })
        .await
    }

    /// Posts `body` and returns as soon as the response's head has arrived.
    pub(crate) async fn send(
        &self,
        headers: &[(&str, &str)],
        body: String,
    ) -> Result<Response<Incoming>, String> {
        let Url { is_https, host, port, path, query, authorization } = &self.url;
        let mut request = Request::post(format!("{path}{query}"))
            .header(HOST, port.map_or_else(|| host.clone(), |port| format!("{host}:{port}")))
            .header(USER_AGENT, concat!("cairn/", env!("CARGO_PKG_VERSION")))
            .header(CONNECTION, "close");
        if let Some(value) = authorization {
            request = request.header(AUTHORIZATION, value.as_str());
        }
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        let request = request
            .body(Full::new(Bytes::from(body)))
            .map_err(|error| format!("invalid request: {error}"))?;
        let host = host.trim_matches(['[', ']']);
        let port = port.unwrap_or(if *is_https { 443 } else { 80 });
        let stream = TcpStream::connect((host, port)).await;
        let stream = stream.map_err(|error| format!("cannot connect: {error}"))?;
        let Some(tls) = self.tls.clone() else { return exchange(stream, request).await };
        let name = ServerName::try_from(host.to_owned()).map_err(|error| error.to_string())?;
        let stream = TlsConnector::from(tls).connect(name, stream).await;
        exchange(stream.map_err(|error| tls_failure(&error))?, request).await
    }
}

pub(crate) async fn within<T>(
    timeout: Duration,
    request: impl Future<Output = Result<T, String>>,
) -> Result<T, String> {
    let result = tokio::time::timeout(timeout, request).await;
    result
        .unwrap_or_else(|_| Err(format!("no response within {}", duration::format_exact(timeout))))
}

async fn exchange(
    stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
    request: Request<Full<Bytes>>,
) -> Result<Response<Incoming>, String> {
    let failed = |error: hyper::Error| format!("no valid response: {error}");
    let (mut sender, connection) =
        hyper::client::conn::http1::handshake(TokioIo::new(stream)).await.map_err(failed)?;
    // The task ends when the request or its response is dropped, and its errors reach them.
    tokio::spawn(connection);
    sender.send_request(request).await.map_err(failed)
}

fn tls(ca_file: Option<&Path>) -> Result<ClientConfig, String> {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(match ca_file {
        Some(path) => CertificateDer::pem_file_iter(path)
            .and_then(|certificates| certificates.collect::<Result<Vec<_>, _>>())
            .map_err(|error| format!("{} cannot be read: {error}", path.display()))?,
        None => rustls_native_certs::load_native_certs().certs,
    });
    if roots.is_empty() {
        return Err("no CA certificate found for https; set `ca_file` to a PEM file".to_owned());
    }
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let builder =
        ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
    Ok(builder
        .map_err(|error| error.to_string())?
        .with_root_certificates(roots)
        .with_no_client_auth())
}

fn tls_failure(error: &std::io::Error) -> String {
    match error.get_ref().and_then(|inner| inner.downcast_ref::<rustls::Error>()) {
        // Its text would name the host.
        Some(rustls::Error::InvalidCertificate(CertificateError::NotValidForNameContext {
            ..
        })) => "TLS failed: the certificate is for another host name".to_owned(),
        _ => format!("TLS failed: {error}"),
    }
}

#[cfg(test)]
mod tests {
    use cairn_harness::TIMEOUT;
    use cairn_harness::receiver::Receiver;
    use rustls::pki_types::PrivatePkcs8KeyDer;
    use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
    use tokio::net::TcpListener;

    use super::*;

    #[test]
    fn only_complete_urls_are_accepted_and_none_is_shown() {
        for text in [
            "",
            "host/a",
            "ftp://host",
            "http://:80",
            "http://host:0",
            "http://host:65536",
            "http://a\nb",
        ] {
            assert!(text.parse::<Url>().is_err(), "{text}");
        }
        assert_eq!(format!("{:?}", "http://[::1]/secret".parse::<Url>().unwrap()), "Url(..)");
    }

    #[tokio::test]
    async fn request_has_the_path_query_and_credentials_of_the_url() {
        let receiver = Receiver::start().unwrap();
        let url: Url = format!("http://a:b%40@{}/x/?y=1", receiver.address()).parse().unwrap();
        let endpoint = Endpoint::new(url.join("/z"), None).unwrap();
        assert_eq!(endpoint.post(&[], "1".to_owned(), TIMEOUT).await.unwrap().status(), 200);
        let head = &receiver.requests()[0].head;
        assert!(head.starts_with("POST /x/z?y=1 ") && head.contains("Basic YTpiQA=="), "{head}");
    }

    #[tokio::test]
    async fn silent_server_times_out() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap()).parse().unwrap();
        let endpoint = Endpoint::new(url, None).unwrap();
        let result = endpoint.post(&[], String::new(), Duration::from_millis(20)).await;
        assert_eq!(result.unwrap_err(), "no response within 20ms");
    }

    async fn post_over_tls(name: &str, is_trusted: bool) -> Result<Bytes, String> {
        let generate = || rcgen::generate_simple_self_signed([name.to_owned()]).unwrap();
        let (own, other) = (generate(), generate());
        let ca = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&ca, if is_trusted { own.cert.pem() } else { other.cert.pem() }).unwrap();
        let key = PrivatePkcs8KeyDer::from(own.signing_key.serialize_der());
        let config = rustls::ServerConfig::builder().with_no_client_auth();
        let config = config.with_single_cert(vec![own.cert.der().clone()], key.into()).unwrap();
        let acceptor = tokio_rustls::TlsAcceptor::from(Arc::new(config));
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("https://{}", listener.local_addr().unwrap()).parse().unwrap();
        let serve = async {
            let Ok(stream) = acceptor.accept(listener.accept().await.unwrap().0).await else {
                return;
            };
            let mut lines = BufReader::new(stream).lines();
            while !lines.next_line().await.unwrap().unwrap().is_empty() {}
            let response = b"HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\nok";
            lines.get_mut().write_all(response).await.unwrap();
            lines.get_mut().flush().await.unwrap();
        };
        let endpoint = Endpoint::new(url, Some(ca.path())).unwrap();
        tokio::join!(endpoint.post(&[], String::new(), TIMEOUT), serve).0.map(Response::into_body)
    }

    #[tokio::test]
    async fn https_verifies_the_issuer_and_the_name() {
        assert_eq!(post_over_tls("127.0.0.1", true).await.unwrap(), "ok");
        assert!(post_over_tls("127.0.0.1", false).await.unwrap_err().starts_with("TLS failed"));
        let error = post_over_tls("other.test", true).await.unwrap_err();
        assert_eq!(error, "TLS failed: the certificate is for another host name");
    }
}
