//! An OTLP collector for gRPC and HTTP that records the spans which it receives.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use http_body_util::{BodyExt as _, Empty};
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper::{HeaderMap, Request, Response};
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite};

/// The headers that [`collect_http`] requires, in the syntax of `OTEL_EXPORTER_OTLP_HEADERS`.
pub(super) const HEADERS: &str = "x-tenant=live%20ops";

/// One exported span. Ids are in hexadecimal, and only attributes with a string value are kept.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Span {
    pub(super) trace: String,
    pub(super) id: String,
    /// Empty for a root span.
    pub(super) parent: String,
    pub(super) name: String,
    /// The ids of the linked spans.
    pub(super) links: Vec<String>,
    pub(super) is_error: bool,
    attributes: BTreeMap<String, String>,
}

impl Span {
    /// Returns an attribute of the span or of its resource, or an empty string.
    pub(super) fn attribute(&self, key: &str) -> &str {
        self.attributes.get(key).map_or("", String::as_str)
    }
}

pub(super) type Spans = Arc<Mutex<Vec<Span>>>;

/// Returns the number and bytes of each length-delimited field of a protobuf message.
fn fields(mut bytes: &[u8]) -> Vec<(u64, &[u8])> {
    let mut found = Vec::new();
    while !bytes.is_empty() {
        let tag = varint(&mut bytes);
        let skipped = match tag & 7 {
            0 => {
                varint(&mut bytes);
                continue;
            }
            1 => 8,
            5 => 4,
            2 => {
                let length = varint(&mut bytes) as usize;
                found.push((tag >> 3, &bytes[..length]));
                length
            }
            other => panic!("wire type {other}"),
        };
        bytes = &bytes[skipped..];
    }
    found
}

fn varint(bytes: &mut &[u8]) -> u64 {
    let mut value = 0;
    for shift in (0..64).step_by(7) {
        let byte = bytes[0];
        *bytes = &bytes[1..];
        value |= u64::from(byte & 0x7f) << shift;
        if byte & 0x80 == 0 {
            return value;
        }
    }
    panic!("a varint of more than ten bytes");
}

fn field_values(message: &[u8], number: u64) -> impl Iterator<Item = &[u8]> {
    fields(message).into_iter().filter(move |(at, _)| *at == number).map(|(_, bytes)| bytes)
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8(bytes.to_vec()).unwrap()
}

fn id(message: &[u8], number: u64) -> String {
    field_values(message, number).flatten().map(|byte| format!("{byte:02x}")).collect()
}

/// Decodes a `KeyValue` whose value is a string.
fn attribute(pair: &[u8]) -> Option<(String, String)> {
    let value = field_values(field_values(pair, 2).next()?, 1).next()?;
    Some((text(field_values(pair, 1).next()?), text(value)))
}

/// `ExportTraceServiceRequest` → `ResourceSpans` → `ScopeSpans` → `Span`.
fn spans(request: &[u8]) -> Vec<Span> {
    /// The encoding of `Status.code = STATUS_CODE_ERROR`.
    const ERROR: [u8; 2] = [3 << 3, 2];
    let mut found = Vec::new();
    for resource in field_values(request, 1) {
        for span in field_values(resource, 2).flat_map(|scope| field_values(scope, 2)) {
            let shared = field_values(resource, 1).flat_map(|resource| field_values(resource, 1));
            found.push(Span {
                trace: id(span, 1),
                id: id(span, 2),
                parent: id(span, 4),
                name: field_values(span, 5).map(text).collect(),
                links: field_values(span, 13).map(|link| id(link, 2)).collect(),
                is_error: field_values(span, 15).any(|status| status.ends_with(&ERROR)),
                attributes: shared.chain(field_values(span, 9)).filter_map(attribute).collect(),
            });
        }
    }
    found
}

/// Serves one connection of OTLP over HTTP.
pub(super) async fn collect_http(stream: impl AsyncRead + AsyncWrite + Unpin, seen: Spans) {
    let export = service_fn(|request: Request<Incoming>| {
        let seen = seen.clone();
        async move {
            assert_eq!(format!("{} {}", request.method(), request.uri()), "POST /v1/traces");
            assert_eq!(request.headers()["content-type"], "application/x-protobuf");
            assert_eq!(request.headers()["x-tenant"], "live ops");
            assert!(request.headers().contains_key("host"));
            let body = request.into_body().collect().await?.to_bytes();
            seen.lock().unwrap().extend(spans(&body));
            Ok::<_, hyper::Error>(Response::new(Empty::<Bytes>::new()))
        }
    });
    let server = hyper::server::conn::http1::Builder::new();
    // An agent may exit without closing its connection.
    if let Err(error) = server.serve_connection(TokioIo::new(stream), export).await {
        eprintln!("collector: {error}");
    }
}

/// Serves one connection of OTLP over gRPC.
pub(super) async fn collect_grpc(stream: impl AsyncRead + AsyncWrite + Unpin, seen: Spans) {
    let mut connection = h2::server::handshake(stream).await.unwrap();
    while let Some(Ok((request, mut respond))) = connection.accept().await {
        let seen = seen.clone();
        tokio::spawn(async move {
            assert_eq!(
                request.uri().path(),
                "/opentelemetry.proto.collector.trace.v1.TraceService/Export"
            );
            let mut body = request.into_body();
            let mut bytes = Vec::new();
            while let Some(chunk) = body.data().await {
                let chunk = chunk.unwrap();
                body.flow_control().release_capacity(chunk.len()).unwrap();
                bytes.extend_from_slice(&chunk);
            }
            // One message: a flag (not compressed) and its length come first.
            assert_eq!(bytes[0], 0);
            seen.lock().unwrap().extend(spans(&bytes[5..]));
            let head = Response::builder().header("content-type", "application/grpc");
            let mut response = respond.send_response(head.body(()).unwrap(), false).unwrap();
            response.send_data(Bytes::from_static(&[0; 5]), false).unwrap();
            let mut status = HeaderMap::new();
            status.insert("grpc-status", "0".parse().unwrap());
            response.send_trailers(status).unwrap();
        });
    }
}
