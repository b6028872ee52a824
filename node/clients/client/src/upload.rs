//! Bundle upload: compresses and sends only the fragments that the controller is missing.
//!
//! The first request offers only the manifest, and the response lists the missing fragments. Each request is
//! self-contained, because a load balancer may route the next request to another controller.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::Bytes;
use cairn_bundle::upload::Upload;
use cairn_gossip::BundleHead;
use cairn_merkle::Digest;
use cairn_trust::identity::{Offer, Package, blobs_of};
use cairn_types::deflate;
use cairn_types::failure::Failure;
use cairn_types::versions::{Missing, Stored};
use hyper::body::Frame;
use hyper::{Method, StatusCode};
use tokio::sync::mpsc;

use crate::deadline::Deadline;
use crate::failover::Failover;
use crate::{ApiResponse, Client};

const PATH: &str = "/v1/bundles";

/// A smaller bundle is sent whole, in one request: a second round trip would cost more than it saves.
const OFFERED_BYTES_MIN: u64 = 128 << 10;

/// Size of each write to the connection. Every write resets the idle timeout.
const CHUNK_BYTES: usize = 32 << 10;

/// The controller gets one extra timeout period per this many bytes to store and archive a version.
const STORED_BYTES_PER_TIMEOUT: u64 = 16 << 20;

/// Upload progress, in uncompressed bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Progress {
    pub sent_bytes: u64,
    /// Total size of the current request's body.
    pub total_bytes: u64,
}

/// A part of a request's body.
#[derive(Clone)]
enum Part {
    Plain(Bytes),
    Fragment(Bytes),
}

/// Uploads a bundle. The client's timeout is an idle timeout, not a limit on the whole upload.
pub async fn upload(
    client: &Client,
    head: BundleHead,
    bundle: Upload,
    mut report: impl FnMut(Progress),
) -> Result<Stored, Failure> {
    let version_bytes = bundle.manifest.total_bytes();
    if version_bytes < OFFERED_BYTES_MIN {
        let body = Package { head, upload: bundle.encode().into() }.encode().into();
        return client.send(Method::PUT, PATH, &headers(), body).await?.decode();
    }
    let mut put = async |parts| put(client, parts, version_bytes, &mut report).await;
    let mut offer = Offer { head, envelope: bundle.envelope.encode().into(), included: Vec::new() };
    let mut response = put(vec![Part::Plain(offer.encode().into())]).await?;
    let refs = blobs_of(&bundle.manifest);
    let blobs: BTreeMap<Digest, Bytes> =
        bundle.blobs.into_iter().map(|(digest, bytes)| (digest, bytes.into())).collect();
    // A second list of missing fragments means that another controller responded, so send all fragments.
    for send_all in [false, true] {
        if response.status != StatusCode::ACCEPTED {
            break;
        }
        let Missing { missing } = response.decode()?;
        let fragments =
            (0..=u16::MAX).zip(&refs).filter(|(at, _)| send_all || missing.contains(at));
        let fragments = fragments.filter_map(|(at, blob)| Some((at, blobs.get(&blob.digest)?)));
        let mut parts: Vec<Part>;
        (offer.included, parts) =
            fragments.map(|(at, bytes)| (at, Part::Fragment(bytes.clone()))).unzip();
        parts.insert(0, Part::Plain(offer.encode().into()));
        response = put(parts).await?;
    }
    response.decode()
}

fn headers() -> [(&'static str, String); 1] {
    [("content-type", "application/octet-stream".to_owned())]
}

/// Sends one request to the first controller that answers it.
async fn put(
    client: &Client,
    parts: Vec<Part>,
    version_bytes: u64,
    report: &mut impl FnMut(Progress),
) -> Result<ApiResponse, Failure> {
    let mut failover = Failover::new(&client.addresses, &Method::PUT, PATH);
    loop {
        let attempt = put_once(client, &mut failover, parts.clone(), version_bytes, report).await;
        if let Some(result) = failover.settle(attempt) {
            return result;
        }
    }
}

/// Returns on the response, which may arrive before the body is fully sent.
async fn put_once(
    client: &Client,
    failover: &mut Failover<'_>,
    parts: Vec<Part>,
    version_bytes: u64,
    report: &mut impl FnMut(Progress),
) -> Result<ApiResponse, Failure> {
    let (sender, receiver) = mpsc::channel(2);
    let deadline = Deadline::after(client.timeout);
    let length = |(Part::Plain(bytes) | Part::Fragment(bytes)): &Part| bytes.len() as u64;
    let mut progress = Progress { sent_bytes: 0, total_bytes: parts.iter().map(length).sum() };
    let send = async {
        for part in parts {
            progress.sent_bytes += length(&part);
            let mut bytes = match part {
                Part::Plain(bytes) => bytes,
                Part::Fragment(bytes) => tokio::task::spawn_blocking(move || encode(&bytes))
                    .await
                    .map_err(|error| Failure::internal(format!("compression failed: {error}")))?,
            };
            while !bytes.is_empty() {
                if sender.send(bytes.split_to(bytes.len().min(CHUNK_BYTES))).await.is_err() {
                    // The request future reports the connection error.
                    return std::future::pending().await;
                }
                deadline.renew(client.timeout);
            }
            report(progress);
        }
        drop(sender);
        let timeouts = 1 + (version_bytes / STORED_BYTES_PER_TIMEOUT) as u32;
        deadline.renew(client.timeout.saturating_mul(timeouts));
        std::future::pending().await
    };
    let headers = headers();
    tokio::select! {
        response = client.request(failover, Method::PUT, PATH, &headers, ChunkedBody(receiver), &deadline) => response,
        failed = send => failed,
    }
}

fn encode(fragment: &[u8]) -> Bytes {
    let compressed = deflate::compress(fragment);
    let bytes = compressed.as_deref().unwrap_or(fragment);
    [&(bytes.len() as u32).to_le_bytes(), bytes].concat().into()
}

struct ChunkedBody(mpsc::Receiver<Bytes>);

impl hyper::body::Body for ChunkedBody {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        self.0.poll_recv(context).map(|chunk| chunk.map(|chunk| Ok(Frame::data(chunk))))
    }
}
