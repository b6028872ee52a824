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

use crate::page::{Desk, Frame, beside, page, sections, title};
use crate::parts::{POLICY, STYLE, sentence};
use crate::poller::{Ask, Lookout, MOVING_PERIOD, Seen, Which};

const SCRIPT: &str = include_str!("live.js");

/// A page and whom it looks at.
pub struct Site<A> {
    /// The agent.
    pub lookout: Lookout<A>,
    /// What stands before every address: empty, or `/console`.
    pub base: &'static str,
    /// The operator's side as it is now; none on an agent's own page.
    pub desk: Option<Box<dyn Fn() -> Desk + Send + Sync>>,
}

impl<A: Ask> Site<A> {
    /// The frame of what was seen.
    pub fn frame(&self, seen: &Seen) -> Frame {
        Frame {
            base: self.base.to_owned(),
            desk: self.desk.as_ref().map(|desk| desk()),
            lost: seen.lost.clone(),
        }
    }
}

/// The routes of a page that reads.
pub fn routes<A: Ask>(site: Arc<Site<A>>) -> Router {
    let at = |path: &str| format!("{}{path}", site.base);
    let mut routes = Router::new()
        .route(&at("/"), get(whole::<A>))
        .route(&at("/live"), get(live::<A>))
        .route(&at("/style.css"), get(async || typed("text/css", STYLE)))
        .route(&at("/live.js"), get(async || typed("text/javascript", SCRIPT)));
    if !site.base.is_empty() {
        routes = routes.route(site.base, get(whole::<A>));
    }
    routes.with_state(site)
}

/// Puts on an answer what the page may do: nothing from elsewhere, nothing kept, in nobody's frame.
pub async fn guarded(mut response: Response) -> Response {
    let rules = [
        (CONTENT_SECURITY_POLICY, POLICY),
        (X_CONTENT_TYPE_OPTIONS, "nosniff"),
        // With less a browser would not say where a form comes from.
        (REFERRER_POLICY, "same-origin"),
        (CACHE_CONTROL, "no-store"),
    ];
    for (name, value) in rules {
        response.headers_mut().insert(name, HeaderValue::from_static(value));
    }
    response
}

fn typed(kind: &'static str, text: &'static str) -> Response {
    ([(CONTENT_TYPE, HeaderValue::from_static(kind))], text).into_response()
}

async fn whole<A: Ask>(State(site): State<Arc<Site<A>>>, Query(which): Query<Which>) -> Response {
    match site.lookout.look(which.channel.as_deref(), false).await {
        Ok(seen) => Html(page(&seen.view, &site.frame(&seen))).into_response(),
        Err(failed) => refused(&failed, site.base),
    }
}

/// A page that says why there is none.
pub fn refused(failed: &Failure, base: &str) -> Response {
    let status = match failed.exit {
        Exit::Usage => StatusCode::NOT_FOUND,
        Exit::Unreachable | Exit::Timeout => StatusCode::SERVICE_UNAVAILABLE,
        _ => StatusCode::BAD_GATEWAY,
    };
    let body = html! {
        h1 { (failed.message) }
        @if let Some(hint) = &failed.hint { p { (sentence(hint)) } }
        p { a href=(format!("{base}/")) { "Open the console" } }
    };
    let again = matches!(failed.exit, Exit::Unreachable | Exit::Timeout);
    (status, Html(beside("Cairn", base, again, &body))).into_response()
}

async fn live<A: Ask>(State(site): State<Arc<Site<A>>>, Query(which): Query<Which>) -> Response {
    Sse::new(updates(site, which)).into_response()
}

/// What a browser has, and what it is to get.
#[derive(Default)]
struct Viewer {
    has: BTreeMap<&'static str, String>,
    next: VecDeque<Message>,
    /// How long what it has is good.
    period: Duration,
}

/// Sections that changed, and each time a sign of life with the title: a browser hides comments from scripts.
fn updates<A: Ask>(
    site: Arc<Site<A>>,
    which: Which,
) -> impl Stream<Item = Result<Message, Infallible>> {
    let start = (site, which, Viewer::default());
    futures::stream::unfold(start, |(site, which, mut viewer)| async move {
        while viewer.next.is_empty() {
            let look = async {
                tokio::time::sleep(viewer.period).await;
                let soon = viewer.period == MOVING_PERIOD;
                site.lookout.look(which.channel.as_deref(), soon).await.ok()
            };
            let seen = tokio::select! {
                seen = look => seen?,
                () = site.lookout.agent().ended() => return None,
            };
            let frame = site.frame(&seen);
            let is_busy = frame.desk.as_ref().is_some_and(Desk::is_busy);
            viewer.period = if is_busy { MOVING_PERIOD } else { seen.period() };
            for (id, section) in sections(&seen.view, &frame) {
                if viewer.has.get(id) != Some(&section) {
                    viewer.next.push_back(Message::default().event("section").data(&section));
                    viewer.has.insert(id, section);
                }
            }
            let alive = Message::default().event("tick").data(title(&seen.view, &frame));
            viewer.next.push_back(alive);
        }
        let message = viewer.next.pop_front()?;
        Some((Ok(message), (site, which, viewer)))
    })
}
