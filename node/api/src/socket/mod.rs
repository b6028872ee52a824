//! `GET /v1/socket`: binary evaluations on a persistent connection, for games that cannot load native code.
//!
//! The connection starts as an ordinary HTTP request, so any client with read access can open one, and is
//! then upgraded to frames; see [`frame`]. The agent describes the live version first, and again before the
//! first response from a different version.

mod catalog;
mod feed;
pub mod frame;
pub mod version;

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use axum::extract::{Request, State};
use axum::http::header::{CONNECTION, UPGRADE};
use axum::http::{HeaderMap, HeaderValue, StatusCode};
use axum::response::Response;
use bytes::BytesMut;
use cairn_runtime::live::json::eval_problem;
use cairn_runtime::live::{ChannelUsage, EvalError, EvalSession, Game, Live, Location, Presence};
use cairn_types::problem::Problem;
use cairn_types::query::Query;
use futures::future::OptionFuture;
use hyper_util::rt::TokioIo;
use serde::Deserialize;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::time::timeout;

use crate::Api;
use crate::idle::{Busy, USAGE, Usage};
use catalog::Listing;
use feed::Feed;
use frame::{Asked, Writer};
use version::Described;

/// Room for the next frame; a longer one gets more.
const INBOX_BYTES: usize = 16 << 10;
/// Answers that are made before they are sent. One may be longer, and a client may ask for many at once.
const OUTBOX_BYTES: usize = 64 << 10;
/// What a silent client keeps of that: the answers to a batch of 64 are some 16 KB.
const OUTBOX_KEPT_BYTES: usize = 32 << 10;
/// The longest wait for more bytes from a client that no longer reads.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(1);

/// Query of the request.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Which {
    channel: Option<String>,
    zone: Option<String>,
    shard: Option<String>,
}

/// Opens the connection.
///
/// # Errors
/// 426 when the client asks for no protocol that is spoken here; see [`Api::live`]; 400 for a zone or a
/// shard that cannot be.
pub async fn open(
    State(api): State<Api>,
    Query(which): Query<Which>,
    request: Request,
) -> Result<Response, Problem> {
    if !asks_for(request.headers(), frame::PROTOCOL) {
        let title = "this path requires a protocol upgrade";
        return Err(Problem::of(StatusCode::UPGRADE_REQUIRED, "no-upgrade", title)
            .detail(format!("the request has no `Upgrade: {}`", frame::PROTOCOL))
            .hint("docs/socket.md describes the upgrade; the Go and Node packages perform it"));
    }
    let live = api.live(which.channel.as_deref())?;
    let place = Location { zone: which.zone, shard: which.shard };
    live.scope(&place).map_err(|error| problem_of(&error))?;
    let usage = USAGE.try_with(Arc::clone).map_err(|_| {
        // Every connection of the server has one.
        Problem::of(StatusCode::INTERNAL_SERVER_ERROR, "internal", "connection state is missing")
    })?;
    let feed = Feed::requested(request.headers());
    let (presence, game) =
        (live.channel_usage().map(ChannelUsage::connect), game(request.headers()));
    let conversation =
        Conversation { api, place, live, caller: None, feed, presence, outbox: Vec::new() };
    let speaks = usage.clone();
    let upgraded = hyper::upgrade::on(request);
    usage.goes_on_with(async move {
        let Ok(io) = upgraded.await else { return };
        if let Some(presence) = &conversation.presence {
            presence.describe(game);
        }
        // How a client's connection ends is the client's business.
        if let Err(error) = conversation.hold(TokioIo::new(io), &speaks).await {
            tracing::debug!(%error, "socket protocol connection closed with an error");
        }
    });
    let mut response = Response::new(axum::body::Body::empty());
    *response.status_mut() = StatusCode::SWITCHING_PROTOCOLS;
    let headers = response.headers_mut();
    headers.insert(CONNECTION, HeaderValue::from_static("upgrade"));
    headers.insert(UPGRADE, HeaderValue::from_static(frame::PROTOCOL));
    Ok(response)
}

/// The client, as its headers describe it.
fn game(headers: &HeaderMap) -> Game {
    let header = |name: &str| {
        let value = headers.get(name).map_or(&b"unknown"[..], HeaderValue::as_bytes);
        percent_encoding::percent_decode(value).decode_utf8_lossy().into_owned()
    };
    let process = u64::from_str_radix(&header("cairn-process"), 16).ok();
    Game { process, program: header("cairn-program"), sdk: header("cairn-sdk"), version: None }
}

/// A header may name several protocols.
fn asks_for(headers: &HeaderMap, protocol: &str) -> bool {
    let named = headers.get_all(UPGRADE).iter().filter_map(|value| value.to_str().ok());
    named.flat_map(|value| value.split(',')).any(|one| one.trim().eq_ignore_ascii_case(protocol))
}

/// What to do after some answers.
enum Next {
    /// More frames have arrived.
    Answer,
    /// None is whole.
    Read,
    /// Nothing more can be read.
    Close,
}

/// One client, from its first frame to its last.
struct Conversation {
    api: Api,
    place: Location,
    /// The newest version that this connection knows of.
    live: Arc<Live>,
    /// Evaluates on the last version that was announced; `None` before the first.
    caller: Option<EvalSession>,
    feed: Option<Feed>,
    presence: Option<Presence>,
    outbox: Vec<u8>,
}

impl Conversation {
    /// Answers until the client leaves, sends what cannot be read on from, or the server stops.
    async fn hold<S>(mut self, mut io: S, usage: &Arc<Usage>) -> std::io::Result<()>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        let mut inbox = BytesMut::with_capacity(INBOX_BYTES);
        let api = self.api.clone();
        let mut changes = api.agent.live_changes();
        let mut ends = pin!(async {
            tokio::select! {
                () = usage.closed() => {}
                () = api.stopped() => {}
            }
        });
        loop {
            changes.mark_unchanged();
            self.follow();
            let next = self.answer(&mut inbox, usage);
            if !self.outbox.is_empty() {
                let _busy = Busy::new(usage.clone());
                if let Err(error) = io.write_all(&self.outbox).await {
                    self.drain(io, inbox).await;
                    return Err(error);
                }
                self.outbox.clear();
                self.outbox.shrink_to(OUTBOX_KEPT_BYTES);
            }
            match next {
                Next::Answer => continue,
                Next::Read => {}
                Next::Close => break,
            }
            // Without room nothing can be read, which looks like the end. Between two frames this takes
            // back the room of those before, so that most are one read.
            inbox.reserve(if inbox.is_empty() { INBOX_BYTES } else { 1 });
            tokio::select! {
                // Requests wait in the socket until there is a version to answer them.
                read = io.read_buf(&mut inbox), if self.caller.is_some() => {
                    if read? == 0 { return Ok(()) }
                }
                Some(ready) = OptionFuture::from(self.feed.as_mut().map(Feed::ready)) => ready?,
                // The sender is gone only when the agent is.
                changed = changes.changed() => if changed.is_err() { break },
                () = &mut ends => break,
            }
        }
        self.presence.iter().for_each(Presence::close);
        io.shutdown().await
    }

    /// Reads the rest from a client that has left with responses outstanding: it may have exited in order.
    async fn drain(&mut self, mut io: impl AsyncRead + Unpin, mut inbox: BytesMut) {
        while let Ok(next) = frame::cut(&mut inbox) {
            if let Some((kind, body)) = next {
                if let Ok(Asked::Progress { activity: Some(activity), .. }) =
                    frame::read(kind, &body)
                {
                    self.presence.iter().for_each(|presence| presence.report(activity));
                }
            } else if !matches!(timeout(DRAIN_TIMEOUT, io.read_buf(&mut inbox)).await, Ok(Ok(1..)))
            {
                return;
            }
        }
    }

    /// Announces the live version if it is new, once the client has its content.
    fn follow(&mut self) {
        if let Some(live) = self.api.agent.live(self.live.channel()) {
            self.live = live;
        }
        if self.caller.as_ref().is_some_and(|caller| Arc::ptr_eq(caller.live(), &self.live)) {
            return;
        }
        let listing = match self.feed.as_mut().map(|feed| feed.send(&self.live, &mut self.outbox)) {
            Some(None) => return,
            sent => sent.flatten(),
        };
        self.caller = Some(meet(self.live.clone(), &self.place, listing, &mut self.outbox));
    }

    /// Answers the frames that are whole, on the last version that was announced.
    fn answer(&mut self, inbox: &mut BytesMut, usage: &Arc<Usage>) -> Next {
        let Some(caller) = &mut self.caller else { return Next::Read };
        // Content that is already in the outbox must not keep requests waiting.
        let full = self.outbox.len() + OUTBOX_BYTES;
        while self.outbox.len() < full {
            match frame::cut(inbox) {
                Ok(None) => return Next::Read,
                Ok(Some((kind, body))) => {
                    let _busy = Busy::new(usage.clone());
                    if let Err(problem) =
                        one(caller, self.presence.as_ref(), &mut self.outbox, kind, &body)
                    {
                        refuse(&mut self.outbox, &problem);
                    }
                }
                Err(problem) => {
                    refuse(&mut self.outbox, &problem);
                    return Next::Close;
                }
            }
        }
        Next::Answer
    }
}

/// Answers one frame.
fn one(
    caller: &mut EvalSession,
    presence: Option<&Presence>,
    outbox: &mut Vec<u8>,
    kind: u32,
    body: &[u8],
) -> Result<(), Problem> {
    let staleness_ms = caller.live().staleness_ms();
    match frame::read(kind, body)? {
        Asked::Evaluate(all) => {
            let mut writer = Writer::new(outbox, frame::ANSWERS);
            writer.staleness(staleness_ms);
            caller.evaluate(&all, &mut writer);
            writer.finish();
        }
        Asked::Failed(trigger, count, message) => {
            caller.live().record_errors(trigger, count, &message)
        }
        Asked::Progress { activity, reads, version, message } => {
            if version == caller.live().version() {
                caller.live().record_reads(reads, &message);
            }
            if let Some((presence, activity)) = presence.zip(activity) {
                presence.report(activity);
            }
        }
        Asked::Roll(table, count, one) => {
            let rolled = caller.roll(table, count, &one, |drops, misses| {
                let mut writer = Writer::new(outbox, frame::ROLLED);
                writer.staleness(staleness_ms);
                writer.loot(drops);
                writer.misses(misses);
                writer.finish();
            });
            rolled.map_err(|error| problem_of(&error))?;
        }
    }
    Ok(())
}

/// Tells a version, for whoever asks it from now on.
fn meet(
    live: Arc<Live>,
    place: &Location,
    listing: Option<&Listing>,
    outbox: &mut Vec<u8>,
) -> EvalSession {
    // It fitted when the connection was opened, and a version has no say in it.
    let scope =
        live.scope(place).map_or_else(|_| live.default_scope().clone(), |scope| scope.into_owned());
    let mut writer = Writer::new(outbox, frame::VERSION);
    writer.bytes(&serde_json::to_vec(&Described::of(&live, &scope, listing)).unwrap_or_default());
    writer.finish();
    EvalSession::new(live, scope)
}

fn refuse(outbox: &mut Vec<u8>, problem: &Problem) {
    let mut writer = Writer::new(outbox, frame::REFUSED);
    writer.bytes(&serde_json::to_vec(problem).unwrap_or_default());
    writer.finish();
}

/// Without a request around it, a field has no dot before it.
fn problem_of(error: &EvalError) -> Problem {
    let mut problem = eval_problem(error);
    let field = problem.location.field.take();
    problem.location.field = field.map(|field| field.trim_start_matches('.').to_owned());
    problem
}
