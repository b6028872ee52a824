//! Uploads a bundle: only the fragments that the controller lacks, compressed, for as long as it progresses.
//!
//! The first request offers the manifest alone, and the response lists the missing fragments. Each request
//! stands on its own, because a load balancer may send the next one to another controller.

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
use cairn_types::problem::Problem;
use cairn_types::versions::{Missing, Stored};
use hyper::body::Frame;
use hyper::{Method, StatusCode};
use tokio::sync::mpsc;

use crate::deadline::Deadline;
use crate::{Answer, Client};

const PATH: &str = "/v1/bundles";

/// A smaller bundle is sent whole, in one request: a second round trip would cost more than it saves.
const OFFERED_BYTES_MIN: u64 = 128 << 10;

/// Bytes that are handed to the connection at a time. Each such piece counts as progress.
const PIECE_BYTES: usize = 32 << 10;

/// For every so many bytes of a version, the controller gets the timeout once more to store and archive it.
const STORED_BYTES_PER_TIMEOUT: u64 = 16 << 20;

/// How far an upload has come, in bytes before compression.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Progress {
    /// The bytes that were sent.
    pub sent_bytes: u64,
    /// The bytes that the controller lacks.
    pub total_bytes: u64,
}

/// A part of a request's body.
enum Part {
    Plain(Bytes),
    Fragment(Bytes),
}

/// Uploads a bundle. The client's timeout limits each pause, not the whole upload.
///
/// # Errors
/// As [`Client::read`].
pub async fn upload(
    client: &Client,
    head: BundleHead,
    bundle: Upload,
    mut report: impl FnMut(Progress),
) -> Result<Stored, Failure> {
    let version_bytes = bundle.manifest.total_bytes();
    if version_bytes < OFFERED_BYTES_MIN {
        let body = package(head, &bundle);
        return client.send(Method::PUT, PATH, &headers(), body).await?.decode();
    }
    let mut put = async |parts| put(client, parts, version_bytes, &mut report).await;
    let mut offer = Offer { head, envelope: bundle.envelope.encode().into(), included: Vec::new() };
    let mut answer = put(vec![Part::Plain(offer.encode().into())]).await?;
    if is_before_offers(&answer) {
        let body = package(offer.head, &bundle);
        let starts = (0..body.len()).step_by(PIECE_BYTES);
        let parts = starts.map(|at| Part::Plain(body.slice(at..body.len().min(at + PIECE_BYTES))));
        return put(parts.collect()).await?.decode();
    }
    let refs = blobs_of(&bundle.manifest);
    let blobs: BTreeMap<Digest, Bytes> =
        bundle.blobs.into_iter().map(|(digest, bytes)| (digest, bytes.into())).collect();
    // If fragments are missing a second time, another controller has answered: then all are sent.
    for is_whole in [false, true] {
        if answer.status != StatusCode::ACCEPTED {
            break;
        }
        let Missing { missing } = answer.decode()?;
        let fragments =
            (0..=u16::MAX).zip(&refs).filter(|(at, _)| is_whole || missing.contains(at));
        let fragments = fragments.filter_map(|(at, blob)| Some((at, blobs.get(&blob.digest)?)));
        let mut parts: Vec<Part>;
        (offer.included, parts) =
            fragments.map(|(at, bytes)| (at, Part::Fragment(bytes.clone()))).unzip();
        parts.insert(0, Part::Plain(offer.encode().into()));
        answer = put(parts).await?;
    }
    answer.decode()
}

fn headers() -> [(&'static str, String); 1] {
    [("content-type", "application/octet-stream".to_owned())]
}

fn package(head: BundleHead, bundle: &Upload) -> Bytes {
    Package { head, upload: bundle.encode().into() }.encode().into()
}

/// Whether a controller before 0.5 has refused an offer for its format.
fn is_before_offers(answer: &Answer) -> bool {
    serde_json::from_slice::<Problem>(&answer.body).is_ok_and(|one| one.code == "bad-bundle")
}

/// One request. It ends with the response, which may come before the body is complete.
async fn put(
    client: &Client,
    parts: Vec<Part>,
    version_bytes: u64,
    report: &mut impl FnMut(Progress),
) -> Result<Answer, Failure> {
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
                if sender.send(bytes.split_to(bytes.len().min(PIECE_BYTES))).await.is_err() {
                    // The request says why the connection has ended.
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
        answer = client.request(Method::PUT, PATH, &headers, Pieces(receiver), &deadline) => answer,
        failed = send => failed,
    }
}

fn encode(fragment: &[u8]) -> Bytes {
    let compressed = deflate::compress(fragment);
    let bytes = compressed.as_deref().unwrap_or(fragment);
    [&(bytes.len() as u32).to_le_bytes(), bytes].concat().into()
}

/// A request body that is produced while it is sent.
struct Pieces(mpsc::Receiver<Bytes>);

impl hyper::body::Body for Pieces {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        self.0.poll_recv(context).map(|piece| piece.map(|piece| Ok(Frame::data(piece))))
    }
}
