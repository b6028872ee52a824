//! Serves the page over HTTP, and streams updates to its sections as server-sent events.

use std::collections::{BTreeMap, VecDeque};
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::extract::State;
use axum::http::header::{
    CACHE_CONTROL, CONTENT_SECURITY_POLICY, CONTENT_TYPE, REFERRER_POLICY, X_CONTENT_TYPE_OPTIONS,
};
use axum::http::{HeaderValue, StatusCode};
use axum::response::sse::{Event as Message, Sse};
use axum::response::{Html, IntoResponse as _, Response};
use axum::routing::get;
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;
use cairn_types::query::Query;
use futures::Stream;
use maud::html;

use crate::address::pin_html;
use crate::page::{Controls, PageContext, page, sections, subpage, title};
use crate::parts::{POLICY, STYLE, sentence};
use crate::poller::{AgentApi, CachedView, ChannelQuery, FAST_PERIOD, Poller};

const SCRIPT: &str = include_str!("live.js");

/// The shared state of the console's routes.
pub struct Site<A> {
    pub poller: Poller<A>,
    /// URL prefix: empty, or `/console`.
    pub base: &'static str,
    /// Returns the current operator controls. `None` on an agent's read-only page.
    pub controls: Option<Box<dyn Fn() -> Controls + Send + Sync>>,
}

impl<A: AgentApi> Site<A> {
    pub fn context(&self, cached: &CachedView) -> PageContext {
        PageContext {
            base: self.base.to_owned(),
            controls: self.controls.as_ref().map(|controls| controls()),
            outage: cached.outage.clone(),
        }
    }
}

/// Returns the read-only routes.
pub fn routes<A: AgentApi>(site: Arc<Site<A>>) -> Router {
    let at = |path: &str| format!("{}{path}", site.base);
    let mut routes = Router::new()
        .route(&at("/"), get(index::<A>))
        .route(&at("/live"), get(live::<A>))
        .route(&at("/style.css"), get(async || asset("text/css", STYLE)))
        .route(&at("/live.js"), get(async || asset("text/javascript", SCRIPT)));
    if !site.base.is_empty() {
        routes = routes.route(site.base, get(index::<A>));
    }
    routes.with_state(site)
}

/// Adds headers that forbid external resources, caching and framing.
pub async fn security_headers(mut response: Response) -> Response {
    let rules = [
        (CONTENT_SECURITY_POLICY, POLICY),
        (X_CONTENT_TYPE_OPTIONS, "nosniff"),
        // With a stricter policy, browsers would not send the origin of a form submission.
        (REFERRER_POLICY, "same-origin"),
        (CACHE_CONTROL, "no-store"),
    ];
    for (name, value) in rules {
        response.headers_mut().insert(name, HeaderValue::from_static(value));
    }
    response
}

fn asset(kind: &'static str, text: &'static str) -> Response {
    ([(CONTENT_TYPE, HeaderValue::from_static(kind))], text).into_response()
}

async fn index<A: AgentApi>(
    State(site): State<Arc<Site<A>>>,
    Query(query): Query<ChannelQuery>,
) -> Response {
    match site.poller.poll(query.channel.as_deref(), false).await {
        Ok(cached) => Html(page(&cached.view, &site.context(&cached))).into_response(),
        Err(failure) => error_page(&failure, site.base),
    }
}

/// Renders a failure with a matching HTTP status.
pub fn error_page(failure: &Failure, base: &str) -> Response {
    let status = match failure.exit {
        Exit::Usage => StatusCode::NOT_FOUND,
        Exit::Unreachable | Exit::Timeout => StatusCode::SERVICE_UNAVAILABLE,
        _ => StatusCode::BAD_GATEWAY,
    };
    let body = html! {
        h1 { (failure.message) }
        @if let Some(hint) = &failure.hint { p { (sentence(hint)) } }
        p { a href=(format!("{base}/")) { "Open the console" } }
    };
    let refresh = matches!(failure.exit, Exit::Unreachable | Exit::Timeout);
    (status, Html(subpage("Cairn", base, refresh, &body))).into_response()
}

async fn live<A: AgentApi>(
    State(site): State<Arc<Site<A>>>,
    Query(query): Query<ChannelQuery>,
) -> Response {
    Sse::new(updates(site, query)).into_response()
}

/// Per-browser stream state: the sections already sent, and the queued events.
#[derive(Default)]
struct Viewer {
    sent: BTreeMap<&'static str, String>,
    queue: VecDeque<Message>,
    /// Delay until the next poll.
    period: Duration,
}

/// Streams changed sections, and after each poll a heartbeat with the page title. The heartbeat is an event
/// because browsers hide SSE comments from scripts.
fn updates<A: AgentApi>(
    site: Arc<Site<A>>,
    query: ChannelQuery,
) -> impl Stream<Item = Result<Message, Infallible>> {
    let start = (site, query, Viewer::default());
    futures::stream::unfold(start, |(site, query, mut viewer)| async move {
        while viewer.queue.is_empty() {
            let poll = async {
                tokio::time::sleep(viewer.period).await;
                let fast = viewer.period == FAST_PERIOD;
                site.poller.poll(query.channel.as_deref(), fast).await.ok()
            };
            let cached = tokio::select! {
                cached = poll => cached?,
                () = site.poller.agent().ended() => return None,
            };
            let context = site.context(&cached);
            let is_busy = context.controls.as_ref().is_some_and(Controls::is_busy);
            viewer.period = if is_busy { FAST_PERIOD } else { cached.period() };
            for (id, section) in sections(&cached.view, &context) {
                if viewer.sent.get(id) != Some(&section) {
                    let pinned = pin_html(&section, &cached.view.channel);
                    viewer.queue.push_back(Message::default().event("section").data(pinned));
                    viewer.sent.insert(id, section);
                }
            }
            let heartbeat = Message::default().event("tick").data(title(&cached.view, &context));
            viewer.queue.push_back(heartbeat);
        }
        let message = viewer.queue.pop_front()?;
        Some((Ok(message), (site, query, viewer)))
    })
}
