//! The console's routes: the main page, a form for each action, and the comparison of two versions.

use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::extract::{DefaultBodyLimit, Form as Sent, Request, State};
use axum::http::StatusCode;
use axum::http::header::{COOKIE, LOCATION, SET_COOKIE};
use axum::middleware::{Next, from_fn, from_fn_with_state, map_response};
use axum::response::{Html, IntoResponse as _, Response};
use axum::routing::get;
use cairn_client::compare::{self, SMALL_ENVELOPE_BYTES};
use cairn_client::{Client, channel, escape};
use cairn_console::actions::Action;
use cairn_console::arguments::{Fields, form_args};
use cairn_console::forms::{self, Form};
use cairn_console::page::subpage;
use cairn_console::poller::{CachedView, Poller};
use cairn_console::site::{self, Site, error_page, security_headers};
use cairn_control::command::guard::Snapshot;
use cairn_types::channels::{Channel, History};
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;
use cairn_types::host;
use cairn_types::query::{Path, Query};
use cairn_types::versions::Versions;
use futures::future::OptionFuture;
use maud::{Markup, html};
use serde::Deserialize;

use super::super::{history, kill};
use super::desk::Desk;
use super::issued::{Issued, scope};
use crate::authoring::plan;
use crate::authoring::version::Version;

/// The effort for a comparison.
#[derive(Clone, Copy)]
struct Effort {
    timeout: Duration,
    /// Versions with a larger envelope are not downloaded.
    envelope_bytes_max: u32,
}

/// A form's preview, which must not delay a rollback.
const PREVIEW: Effort =
    Effort { timeout: Duration::from_secs(3), envelope_bytes_max: SMALL_ENVELOPE_BYTES };
/// A comparison that the user asked for.
const REQUESTED: Effort = Effort { timeout: Duration::from_secs(60), envelope_bytes_max: u32::MAX };
/// Largest form.
const FORM_BYTES_MAX: usize = 64 * 1_024;

struct Console {
    site: Arc<Site<Client>>,
    client: Client,
    desk: Arc<Desk>,
}

/// Everything that the console answers.
pub(super) fn routes(client: Client, desk: Arc<Desk>) -> Router {
    let shown = desk.clone();
    let site = Arc::new(Site {
        poller: Poller::new(client.clone()),
        base: "",
        controls: Some(Box::new(move || shown.shown())),
    });
    let console = Arc::new(Console { site: site.clone(), client, desk: desk.clone() });
    Router::new()
        .route("/open", get(open))
        .route("/do/{act}", get(ask).post(act))
        .route("/changes", get(compare))
        .with_state(console)
        .merge(site::routes(site))
        .layer(DefaultBodyLimit::max(FORM_BYTES_MAX))
        .layer(from_fn_with_state(desk, admit))
        // No other site reaches the page, by whatever name.
        .layer(from_fn(host::guard))
        .layer(map_response(security_headers))
}

/// Other users of this machine reach the port, too: the page is for who has its address.
async fn admit(State(desk): State<Arc<Desk>>, request: Request, next: Next) -> Response {
    let wanted = format!("{}={}", desk.cookie(), desk.session());
    let cookies = request.headers().get_all(COOKIE).iter().filter_map(|value| value.to_str().ok());
    let has = cookies.flat_map(|value| value.split(';')).any(|cookie| cookie.trim() == wanted);
    if has || ["/open", "/style.css"].contains(&request.uri().path()) {
        return next.run(request).await;
    }
    let body = html! {
        h1 { "This URL is not authorized" }
        p { "Open the URL that " code { "cairn console" } " printed at startup, and allow the cookie that it sets." }
    };
    (StatusCode::FORBIDDEN, Html(subpage("Cairn", "", false, &body))).into_response()
}

#[derive(Deserialize)]
struct Key {
    key: String,
    channel: Option<String>,
}

/// Remembers that this browser may see the page.
async fn open(State(console): State<Arc<Console>>, Query(given): Query<Key>) -> Response {
    let desk = &console.desk;
    let channel = given.channel.map(|channel| format!("?channel={}", escape(&channel)));
    let to = format!("/{}", channel.unwrap_or_default());
    // A wrong one is told by the page that it leads to.
    let cookie =
        format!("{}={}; HttpOnly; SameSite=Strict; Path=/", desk.cookie(), escape(&given.key));
    (StatusCode::SEE_OTHER, [(SET_COOKIE, cookie), (LOCATION, to)]).into_response()
}

/// The form of an act.
async fn ask(
    State(console): State<Arc<Console>>,
    Path(slug): Path<String>,
    Query(fields): Query<Fields>,
) -> Response {
    console.form(&slug, fields, None).await.unwrap_or_else(|failed| error_page(&failed, ""))
}

/// A form that was sent.
async fn act(
    State(console): State<Arc<Console>>,
    Path(slug): Path<String>,
    Query(query): Query<Fields>,
    Sent(mut fields): Sent<Fields>,
) -> Response {
    let channel = query.get("channel").cloned().unwrap_or_default();
    let Some(act) = Action::from_slug(&slug) else { return error_page(&unknown(&slug), "") };
    let token = fields.remove("token").unwrap_or_default();
    let Some(form) = console.desk.issued(&token, act, &channel) else {
        let failed = Failure::usage(
            "this form has expired, or comes from another page or an earlier run of `cairn console`",
        )
        .hint("nothing was changed; open the page again");
        return (StatusCode::FORBIDDEN, error_page(&failed, "")).into_response();
    };
    let words = form_args(act, &channel, &form.seen, &fields);
    if let Err(failed) = console.check_current(&form, words.as_deref().ok()).await {
        let page = subpage("Out of date – Cairn", "", false, &forms::outdated(&channel, &failed));
        return (StatusCode::CONFLICT, Html(page)).into_response();
    }
    let begun = words.and_then(|words| console.desk.begin(&form, &words));
    match begun {
        Ok(()) => {
            (StatusCode::SEE_OTHER, [(LOCATION, forms::return_url(&channel, act))]).into_response()
        }
        Err(failed) => {
            fields.insert("channel".to_owned(), channel);
            let form = console.form(&slug, fields, Some(failed)).await;
            form.unwrap_or_else(|failed| error_page(&failed, ""))
        }
    }
}

fn unknown(slug: &str) -> Failure {
    Failure::usage(format!("there is no action `{slug}`"))
}

impl Console {
    /// Refuses a repeated or stale form at once. The command checks again, against the record that it changes,
    /// and reports an agent that does not respond.
    async fn check_current(&self, form: &Issued, words: Option<&[String]>) -> Result<(), Failure> {
        if words.is_some() && form.submitted.as_deref() == words {
            return Err(Failure::new(Exit::Conflict, "this form was already submitted")
                .hint("it was not run again; the channel's page shows the result"));
        }
        let now = channel::read(&self.client.with_timeout(PREVIEW.timeout), &form.channel).await;
        now.map_or(Ok(()), |now| form.seen.check(&now))
    }

    async fn form(
        &self,
        slug: &str,
        mut fields: Fields,
        failed: Option<Failure>,
    ) -> Result<Response, Failure> {
        let action = Action::from_slug(slug).ok_or_else(|| unknown(slug))?;
        let name = fields.remove("channel");
        let seen: Arc<CachedView> = self.site.poller.poll(name.as_deref(), true).await?;
        let view = &seen.view;
        let now = channel::read(&self.client, &view.channel).await?;
        let baseline = now.rollout.as_ref().map(|rollout| &rollout.from);
        if let (Action::Rollback, Some(before)) = (action, now.previous().or(baseline)) {
            fields.entry("version".to_owned()).or_insert_with(|| before.version.clone());
        }
        let wanted =
            fields.get("version").filter(|_| matches!(action, Action::Rollback | Action::Release));
        let body = match (action, wanted) {
            (Action::Rollback, None) => {
                return Err(Failure::usage(format!("{} has no earlier version", now.channel)));
            }
            (Action::Release, None) => {
                let path = format!("/v1/versions?channel={}", escape(&view.channel));
                let known: Versions = self.client.read(&path).await?;
                forms::versions(view, &known.versions, &now.quarantined)
            }
            _ => {
                let live = now.version.as_ref().zip(wanted).filter(|(live, new)| live != new);
                let changes =
                    live.map(|(live, new)| self.compared(&view.channel, live, new, PREVIEW));
                let released = live.filter(|_| action == Action::Release);
                let preview = released.map(|(_, new)| self.previewed(&now, new));
                let warnings = wanted
                    .filter(|_| action == Action::Release)
                    .map(|new| self.warnings(&now, new));
                let (changes, preview, warnings) = tokio::join!(
                    OptionFuture::from(changes),
                    OptionFuture::from(preview),
                    OptionFuture::from(warnings)
                );
                let mut snapshot = Snapshot::of(&now, scope(action));
                if action == Action::Unkill {
                    snapshot =
                        snapshot.with_kills(&kill::read(&self.client, Some(&now.channel)).await?);
                }
                let left = now.quarantined.iter().find(|left| Some(&left.version) == wanted);
                let form = Form {
                    action,
                    view,
                    current: &now,
                    snapshot: &snapshot,
                    warnings: warnings.unwrap_or_default(),
                    fields: &fields,
                    token: self.desk.issue(action, &view.channel, snapshot.clone()),
                    quarantined: left,
                    changes,
                    preview,
                    error: failed.clone(),
                };
                form.markup()
            }
        };
        let status = if failed.is_some() { StatusCode::BAD_REQUEST } else { StatusCode::OK };
        let title = format!("{}: {slug} – Cairn", view.channel);
        Ok((status, Html(subpage(&title, "", false, &body))).into_response())
    }

    /// Earlier rollbacks of a version's content. The comparison reports a version that does not exist.
    async fn warnings(&self, now: &Channel, wanted: &str) -> Vec<String> {
        let client = self.client.with_timeout(PREVIEW.timeout);
        match channel::version(&client, now, wanted).await {
            Ok(version) => channel::earlier_rollbacks(&client, &now.channel, &version).await,
            Err(_) => Vec::new(),
        }
    }

    /// What a version would decide on the games' recent inputs, or why that is not shown.
    async fn previewed(&self, now: &Channel, wanted: &str) -> Markup {
        let preview = async {
            let version = channel::version(&self.client, now, wanted).await?;
            if version.envelope_bytes > PREVIEW.envelope_bytes_max {
                let message = format!(
                    "nodes must download this large version first; run `cairn preview {wanted}`"
                );
                return Err(Failure::usage(message));
            }
            compare::preview(&self.client, &now.channel, &version, PREVIEW.timeout).await
        };
        match preview.await {
            Ok(preview) => cairn_console::traffic::preview(&preview),
            Err(failure) => {
                html! { p { "Not shown: " (cairn_console::parts::sentence(&failure.message)) } }
            }
        }
    }

    /// What `new` changes of `old`, or why that is not shown.
    async fn compared(&self, channel: &str, old: &str, new: &str, effort: Effort) -> Markup {
        let changes = self.changes(channel, old, new, effort.envelope_bytes_max);
        let reason = match tokio::time::timeout(effort.timeout, changes).await {
            Ok(Ok(Some(changes))) => return changes,
            Ok(Err(failure)) => return html! { p { "Not shown: " (failure.message) } },
            Ok(Ok(None)) => "The versions are too large for a preview: ",
            Err(_) => "The comparison timed out: ",
        };
        html! {
            p {
                (reason)
                a href=(format!("/changes?channel={}&old={}&new={}", escape(channel), escape(old), escape(new))) {
                    "changes in " (new) " from " (old)
                }
            }
        }
    }

    /// Downloads and compares two versions; `None` if one is too large.
    async fn changes(
        &self,
        channel: &str,
        old: &str,
        new: &str,
        envelope_bytes_max: u32,
    ) -> Result<Option<Markup>, Failure> {
        let known: History = self.client.read(&format!("/v1/channels/{channel}/history")).await?;
        let (old, new) = (
            history::find(&self.client, &known, old).await?,
            history::find(&self.client, &known, new).await?,
        );
        if old.envelope_bytes.max(new.envelope_bytes) > envelope_bytes_max {
            return Ok(None);
        }
        let old = Version::held(&self.client, &old).await?;
        let new = Version::held(&self.client, &new).await?;
        let compared = tokio::task::spawn_blocking(move || plan::markup(&old, &new));
        compared.await.map_err(|error| Failure::internal(error.to_string()))?.map(Some)
    }
}

#[derive(Deserialize)]
struct Two {
    channel: String,
    old: String,
    new: String,
}

/// What two versions differ in.
async fn compare(State(console): State<Arc<Console>>, Query(two): Query<Two>) -> Response {
    let Two { channel, old, new } = &two;
    let changes = console.compared(channel, old, new, REQUESTED).await;
    let body = html! {
        p { a class="button" autofocus href=(format!("/?channel={}#history", escape(channel))) { "Back" } }
        h1 { "Changes in " (new) " from " (old) }
        (changes)
    };
    Html(subpage("Changes – Cairn", "", false, &body)).into_response()
}
