//! `GET /v1/socket`: binary evaluations on a persistent connection, for games that cannot load native code.
//!
//! The connection starts as an ordinary HTTP request, so any client with read access can open one, and is
//! then upgraded to frames; see [`cairn_sdk::socket`]. The agent describes the live version first, and again before the
//! first response from a different version.

mod feed;
mod inbox;

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use axum::extract::{Request, State};
use axum::http::header::{CONNECTION, UPGRADE};
use axum::http::{HeaderMap, HeaderValue, StatusCode};
use axum::response::Response;
use bytes::BytesMut;
use cairn_bundle::targeting::{Query as Target, player_id};
use cairn_runtime::live::json::eval_problem;
use cairn_runtime::live::{
    ChannelUsage, EvalError, EvalSession, Game, Live, Location, Presence, wall_ms,
};
use cairn_sdk::socket::frame::{self, ClientFrame, Writer};
use cairn_sdk::socket::{Listing, Values, VersionInfo};
use cairn_types::problem::Problem;
use cairn_types::query::Query;
use futures::future::OptionFuture;
use hyper_util::rt::TokioIo;
use serde::Deserialize;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::time::timeout;

use crate::Api;
use crate::idle::{CONNECTION_STATE, ConnectionState};
use crate::targeting::{self, Validity};
use feed::Feed;

/// Initial capacity of the read buffer, which grows for longer frames.
const INBOX_BYTES: usize = 16 << 10;
/// Size at which the responses to pipelined requests are flushed. A single response may exceed it.
const OUTBOX_BYTES: usize = 64 << 10;
/// Write buffer capacity that an idle connection retains. The response to a batch of 64 is about 16 KB.
const OUTBOX_KEPT_BYTES: usize = 32 << 10;
/// Timeout for each read while draining a client that no longer reads.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SocketQuery {
    channel: Option<String>,
    zone: Option<String>,
    shard: Option<String>,
}

/// Upgrades the connection to the socket protocol.
///
/// # Errors
/// 426 without a supported protocol, 400 for an invalid zone or shard. See also [`Api::live`].
pub async fn open(
    State(api): State<Api>,
    Query(query): Query<SocketQuery>,
    request: Request,
) -> Result<Response, Problem> {
    if !offers_upgrade(request.headers(), frame::PROTOCOL) {
        let title = "this path requires a protocol upgrade";
        return Err(Problem::of(StatusCode::UPGRADE_REQUIRED, "no-upgrade", title)
            .detail(format!("the request has no `Upgrade: {}`", frame::PROTOCOL))
            .hint("docs/socket.md describes the upgrade; the Go and Node packages perform it"));
    }
    let live = api.live(query.channel.as_deref())?;
    let location = Location { zone: query.zone, shard: query.shard };
    live.scope(&location).map_err(|error| problem_of(&error))?;
    let state = CONNECTION_STATE.try_with(Arc::clone).map_err(|_| {
        // The server sets this task-local for every connection.
        Problem::of(StatusCode::INTERNAL_SERVER_ERROR, "internal", "connection state is missing")
    })?;
    let feed = Feed::from_headers(request.headers());
    let follows_schedules = request.headers().contains_key("cairn-schedules");
    let (presence, game) =
        (live.channel_usage().map(ChannelUsage::connect), game(request.headers()));
    let (validity, outbox) = (Validity::default(), Vec::new());
    let mut connection = Connection {
        api,
        location,
        live,
        session: None,
        validity,
        follows_schedules,
        feed,
        presence,
        outbox,
    };
    let shared = state.clone();
    let upgraded = hyper::upgrade::on(request);
    state.set_upgrade(async move {
        let Ok(io) = upgraded.await else { return };
        if let Some(presence) = &connection.presence {
            presence.describe(game);
        }
        match shared.finish(connection.run(TokioIo::new(io), &shared)).await {
            Some(Ok(())) => {}
            // Connection errors are caused by clients, so log them at debug level only.
            Some(Err(error)) => {
                tracing::debug!(%error, "socket protocol connection closed with an error");
            }
            // An eviction is no crash of the game.
            None => connection.presence.iter().for_each(Presence::close),
        }
    });
    let mut response = Response::new(axum::body::Body::empty());
    *response.status_mut() = StatusCode::SWITCHING_PROTOCOLS;
    let headers = response.headers_mut();
    headers.insert(CONNECTION, HeaderValue::from_static("upgrade"));
    headers.insert(UPGRADE, HeaderValue::from_static(frame::PROTOCOL));
    Ok(response)
}

/// Reads the client's description from its request headers.
fn game(headers: &HeaderMap) -> Game {
    let header = |name: &str| {
        let value = headers.get(name).map_or(&b"unknown"[..], HeaderValue::as_bytes);
        percent_encoding::percent_decode(value).decode_utf8_lossy().into_owned()
    };
    let process = u64::from_str_radix(&header("cairn-process"), 16).ok();
    Game { process, program: header("cairn-program"), sdk: header("cairn-sdk"), version: None }
}

/// Returns whether `protocol` is among those listed in the `Upgrade` headers.
fn offers_upgrade(headers: &HeaderMap, protocol: &str) -> bool {
    let offered = headers.get_all(UPGRADE).iter().filter_map(|value| value.to_str().ok());
    offered.flat_map(|value| value.split(',')).any(|one| one.trim().eq_ignore_ascii_case(protocol))
}

/// The next action after processing buffered frames.
enum Next {
    /// More frames may be buffered.
    Process,
    /// No complete frame is buffered.
    Read,
    /// A framing error makes the rest of the stream unreadable.
    Close,
}

/// The state of one upgraded connection.
struct Connection {
    api: Api,
    location: Location,
    /// The newest version that this connection knows of.
    live: Arc<Live>,
    /// Evaluates on the last version that was announced; `None` before the first.
    session: Option<EvalSession>,
    /// Of the values that were last announced.
    validity: Validity,
    /// Whether the client applies the schedules in [`Values`] itself.
    follows_schedules: bool,
    feed: Option<Feed>,
    presence: Option<Presence>,
    outbox: Vec<u8>,
}

impl Connection {
    /// Serves requests until the client disconnects, a framing error occurs, or the server stops.
    async fn run<S>(&mut self, mut io: S, state: &Arc<ConnectionState>) -> std::io::Result<()>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        let mut inbox = BytesMut::with_capacity(INBOX_BYTES);
        let api = self.api.clone();
        let mut changes = api.agent.live_changes();
        let mut shutdown = pin!(async {
            tokio::select! {
                () = state.evicted() => {}
                () = api.stopped() => {}
            }
        });
        loop {
            changes.mark_unchanged();
            self.sync_version();
            let next = self.process(&mut inbox, state);
            if !self.outbox.is_empty() {
                if let Err(error) = io.write_all(&self.outbox).await {
                    self.drain(io, inbox).await;
                    return Err(error);
                }
                state.touch();
                self.outbox.clear();
                self.outbox.shrink_to(OUTBOX_KEPT_BYTES);
            }
            match next {
                Next::Process => continue,
                Next::Read => {}
                Next::Close => break,
            }
            // Reading into a full buffer returns 0, which looks like EOF. Between frames this also reclaims
            // consumed capacity, so that most frames need one read.
            inbox.reserve(if inbox.is_empty() { INBOX_BYTES } else { 1 });
            tokio::select! {
                // Requests stay in the socket until a version has been announced.
                read = io.read_buf(&mut inbox), if self.session.is_some() => {
                    if read? == 0 { return Ok(()) }
                }
                Some(ready) = OptionFuture::from(self.feed.as_mut().map(Feed::ready)) => ready?,
                // The sender is dropped only when the agent stops.
                changed = changes.changed() => if changed.is_err() { break },
                () = self.validity.ended() => {}
                () = &mut shutdown => break,
            }
        }
        self.presence.iter().for_each(Presence::close);
        io.shutdown().await
    }

    /// Reads the last frames of a client that left with responses outstanding. They may report a clean exit.
    async fn drain(&mut self, mut io: impl AsyncRead + Unpin, mut inbox: BytesMut) {
        while let Ok(next) = inbox::split(&mut inbox) {
            if let Some((kind, body)) = next {
                if let Ok(ClientFrame::Progress { activity: Some(activity), .. }) =
                    inbox::read(kind, &body)
                {
                    self.presence.iter().for_each(|presence| presence.report(activity));
                }
            } else if !matches!(timeout(DRAIN_TIMEOUT, io.read_buf(&mut inbox)).await, Ok(Ok(1..)))
            {
                return;
            }
        }
    }

    /// Announces the live version if it is new or a scheduled change is due, once the client has its content.
    fn sync_version(&mut self) {
        if let Some(live) = self.api.agent.live(self.live.channel()) {
            self.live = live;
        }
        if self.session.as_ref().is_some_and(|session| Arc::ptr_eq(session.live(), &self.live))
            && self.validity.holds()
        {
            return;
        }
        let listing = match self.feed.as_mut().map(|feed| feed.send(&self.live, &mut self.outbox)) {
            Some(None) => return,
            sent => sent.flatten(),
        };
        let now_ms = wall_ms();
        let session = announce(
            self.live.clone(),
            &self.location,
            now_ms,
            listing,
            self.follows_schedules,
            &mut self.outbox,
        );
        self.validity = Validity::of(&self.live, session.scope(), now_ms);
        self.session = Some(session);
    }

    /// Processes the complete frames, on the last version that was announced.
    fn process(&mut self, inbox: &mut BytesMut, state: &Arc<ConnectionState>) -> Next {
        let Some(session) = &mut self.session else { return Next::Read };
        // Content that is already in the outbox must not keep requests waiting.
        let flush_at = self.outbox.len() + OUTBOX_BYTES;
        while self.outbox.len() < flush_at {
            match inbox::split(inbox) {
                Ok(None) => return Next::Read,
                Ok(Some((kind, body))) => {
                    state.touch();
                    let client = (self.presence.as_ref(), self.follows_schedules);
                    if let Err(problem) =
                        handle_frame(session, client, &mut self.outbox, kind, &body)
                    {
                        frame::write_json(&mut self.outbox, frame::REFUSED, &problem);
                    }
                }
                Err(problem) => {
                    frame::write_json(&mut self.outbox, frame::REFUSED, &problem);
                    return Next::Close;
                }
            }
        }
        Next::Process
    }
}

fn handle_frame(
    session: &mut EvalSession,
    (presence, follows_schedules): (Option<&Presence>, bool),
    outbox: &mut Vec<u8>,
    kind: u32,
    body: &[u8],
) -> Result<(), Problem> {
    let staleness_ms = session.live().staleness_ms();
    let frame = inbox::read(kind, body)?;
    if let (Some(presence), ClientFrame::Evaluate(_) | ClientFrame::Roll(..)) = (presence, &frame) {
        presence.note_evaluation();
    }
    match frame {
        ClientFrame::Evaluate(batch) => {
            let mut writer = Writer::new(outbox, frame::RESULTS);
            writer.staleness(staleness_ms);
            session.evaluate(&batch, &mut writer, problem_of);
            writer.finish();
        }
        ClientFrame::Resolve(now_ms, player) => {
            let given = targeting::time(Some(now_ms))?;
            let now_ms = given.unwrap_or_else(wall_ms);
            let target = Target { scope: session.scope(), player: player_id(player), now_ms };
            let values = match given.is_none() && follows_schedules {
                true => Values::scheduled(session.live().served_version(), target),
                false => Values::resolved(session.live().served_version(), target),
            };
            frame::write_json(outbox, frame::RESOLVED, &values);
        }
        ClientFrame::Param(now_ms, player, name) => {
            let now_ms = targeting::time(Some(now_ms))?.unwrap_or(0);
            let (live, scope) = (session.live(), session.scope());
            live.note_read(cairn_sdk::report::Read::Param, name);
            frame::write_param(
                outbox,
                (live.image(), &live.page(scope)),
                name,
                Target { scope, player, now_ms },
            );
        }
        ClientFrame::Names(names) => {
            presence.inspect(|presence| presence.note_names(&names));
        }
        ClientFrame::Failed(trigger, count, message) => {
            session.live().record_errors(trigger, count, &message)
        }
        ClientFrame::Progress { activity, reads, version, message, requests } => {
            let program = presence.map(Presence::program).unwrap_or_default();
            session.live().record_requests(&program, &requests);
            if version == session.live().version() {
                session.live().record_reads(reads, &message);
            }
            if let Some((presence, activity)) = presence.zip(activity) {
                presence.report(activity);
            }
        }
        ClientFrame::Roll(table, count, request) => {
            session.roll((table, count), &request, outbox).map_err(|error| problem_of(&error))?;
        }
    }
    Ok(())
}

/// Announces a version, and returns the session that evaluates subsequent requests on it.
fn announce(
    live: Arc<Live>,
    location: &Location,
    now_ms: i64,
    listing: Option<&Listing>,
    follows_schedules: bool,
    outbox: &mut Vec<u8>,
) -> EvalSession {
    // The scope was validated at connection time, and its validity does not depend on the version.
    let scope = live
        .scope(location)
        .map_or_else(|_| live.default_scope().clone(), |scope| scope.into_owned());
    let info = VersionInfo::of(
        live.served(),
        (live.served_version(), live.kills()),
        Target { scope: &scope, player: 0, now_ms },
        listing,
        follows_schedules,
    );
    frame::write_json(outbox, frame::VERSION, &info);
    EvalSession::new(live, scope)
}

/// Converts an error, stripping the field's leading dot because there is no enclosing request.
fn problem_of(error: &EvalError) -> Problem {
    let mut problem = eval_problem(error);
    let field = problem.location.field.take();
    problem.location.field = field.map(|field| field.trim_start_matches('.').to_owned());
    problem
}
