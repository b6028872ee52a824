//! The console's routes: the main page, a form for each action, and the comparison of two versions.

use std::sync::Arc;

use axum::Router;
use axum::extract::{DefaultBodyLimit, Form as Sent, Request, State};
use axum::http::StatusCode;
use axum::http::header::{COOKIE, LOCATION, SET_COOKIE};
use axum::middleware::{Next, from_fn, from_fn_with_state, map_response};
use axum::response::{Html, IntoResponse as _, Response};
use axum::routing::get;
use cairn_authoring::plan::checkout::Checkout;
use cairn_authoring::plan::reverts::{self, Found, New};
use cairn_authoring::plan::{outdated, served};
use cairn_client::compare::{self, Downloads};
use cairn_client::{Client, channel, escape};
use cairn_console::actions::Action;
use cairn_console::arguments::{Fields, form_args};
use cairn_console::forms::{self, Form};
use cairn_console::page::subpage;
use cairn_console::poller::{CachedView, ChannelQuery, Poller};
use cairn_console::site::{self, Site, error_page, security_headers};
use cairn_console::view::View;
use cairn_control::command::guard::Snapshot;
use cairn_control::command::{self, Release};
use cairn_gossip::BundleRef;
use cairn_types::channels::{Channel, History};
use cairn_types::clock::wall_ms;
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;
use cairn_types::host;
use cairn_types::query::{Path, Query};
use cairn_types::signers::Authorship;
use cairn_types::versions::Versions;
use futures::future::OptionFuture;
use maud::html;
use serde::Deserialize;

use super::super::summary::REVERTS_TIMEOUT;
use super::super::{kill, pending};
use super::comparer::{APPROVAL, Comparer, Limits, PREVIEW, REQUESTED};
use super::issued::{IssuedForm, scope};
use super::pinning;
use super::session::Session;

/// Number of unreleased versions that are listed with a diff and a preview, which makes nodes download them.
const REVIEWS_MAX: usize = 3;
const FORM_BYTES_MAX: usize = 64 * 1_024;

struct Console {
    site: Arc<Site<Client>>,
    client: Client,
    session: Arc<Session>,
    comparer: Comparer,
}

pub(super) fn routes(
    client: Client,
    session: Arc<Session>,
    comparer: Comparer,
    editor: Router,
) -> Router {
    let shared = session.clone();
    let site = Arc::new(Site {
        poller: Poller::new(client.clone()),
        base: "",
        controls: Some(Box::new(move || shared.controls())),
    });
    let console =
        Arc::new(Console { site: site.clone(), client, session: session.clone(), comparer });
    Router::new()
        .route("/open", get(open))
        .route("/do/{act}", get(show_form).post(submit_form))
        .route("/changes", get(compare))
        .route("/pending", get(unreleased))
        .with_state(console)
        .merge(site::routes(site.clone()))
        .merge(editor)
        .layer(from_fn_with_state(site, pinning::layer))
        .layer(DefaultBodyLimit::max(FORM_BYTES_MAX))
        .layer(from_fn_with_state(session, authenticate))
        // Reject cross-site requests and DNS rebinding.
        .layer(from_fn(host::guard))
        .layer(map_response(security_headers))
}

/// Requires the session cookie, because other users of this machine can also reach the port.
async fn authenticate(
    State(session): State<Arc<Session>>,
    request: Request,
    next: Next,
) -> Response {
    let expected = format!("{}={}", session.cookie_name(), session.access_key());
    let cookies = request.headers().get_all(COOKIE).iter().filter_map(|value| value.to_str().ok());
    let has_cookie =
        cookies.flat_map(|value| value.split(';')).any(|cookie| cookie.trim() == expected);
    if has_cookie || ["/open", "/style.css"].contains(&request.uri().path()) {
        return next.run(request).await;
    }
    let body = html! {
        h1 { "This URL is not authorized" }
        p { "Open the URL that " code { "cairn console" } " printed at startup, and allow the cookie that it sets." }
    };
    (StatusCode::FORBIDDEN, Html(subpage("Cairn", "", false, &body))).into_response()
}

#[derive(Deserialize)]
struct OpenQuery {
    key: String,
    channel: Option<String>,
}

/// Stores the access key in a cookie and redirects to the main page.
async fn open(State(console): State<Arc<Console>>, Query(query): Query<OpenQuery>) -> Response {
    let session = &console.session;
    let channel = query.channel.map(|channel| format!("?channel={}", escape(&channel)));
    let to = format!("/{}", channel.unwrap_or_default());
    // The key is validated when the browser follows the redirect.
    let cookie = format!(
        "{}={}; HttpOnly; SameSite=Strict; Path=/",
        session.cookie_name(),
        escape(&query.key)
    );
    (StatusCode::SEE_OTHER, [(SET_COOKIE, cookie), (LOCATION, to)]).into_response()
}

/// `GET /do/{act}`.
async fn show_form(
    State(console): State<Arc<Console>>,
    Path(slug): Path<String>,
    Query(fields): Query<Fields>,
) -> Response {
    console.form(&slug, fields, None).await.unwrap_or_else(|failure| error_page(&failure, ""))
}

/// `POST /do/{act}`.
async fn submit_form(
    State(console): State<Arc<Console>>,
    Path(slug): Path<String>,
    Query(query): Query<Fields>,
    Sent(mut fields): Sent<Fields>,
) -> Response {
    let channel = query.get("channel").cloned().unwrap_or_default();
    let Some(action) = Action::from_slug(&slug) else { return error_page(&unknown(&slug), "") };
    let token = fields.remove("token").unwrap_or_default();
    let Some(form) = console.session.issued(&token, action, &channel) else {
        let failure = Failure::usage(
            "this form has expired, or comes from another page or an earlier run of `cairn console`",
        )
        .hint("nothing was changed; open the page again");
        return (StatusCode::FORBIDDEN, error_page(&failure, "")).into_response();
    };
    let args = form_args(action, &channel, &form.snapshot, &fields);
    if let Err(failure) = console.check_current(&form, args.as_deref().ok()).await {
        let page = subpage("Out of date – Cairn", "", false, &forms::outdated(&channel, &failure));
        return (StatusCode::CONFLICT, Html(page)).into_response();
    }
    let queued = args.and_then(|args| console.session.submit(&form, &args));
    match queued {
        Ok(()) => (StatusCode::SEE_OTHER, [(LOCATION, forms::return_url(&channel, action))])
            .into_response(),
        Err(failure) => {
            fields.insert("channel".to_owned(), channel);
            let form = console.form(&slug, fields, Some(failure)).await;
            form.unwrap_or_else(|failure| error_page(&failure, ""))
        }
    }
}

async fn published(client: &Client, channel: &str) -> Result<Versions, Failure> {
    client.read(&format!("/v1/versions?channel={}", escape(channel))).await
}

fn unknown(slug: &str) -> Failure {
    Failure::usage(format!("there is no action `{slug}`"))
}

impl Console {
    /// Rejects a duplicate or stale form early. The command checks again against the record that it changes,
    /// and reports an unreachable agent.
    async fn check_current(
        &self,
        form: &IssuedForm,
        args: Option<&[String]>,
    ) -> Result<(), Failure> {
        if args.is_some() && form.submitted.as_deref() == args {
            return Err(Failure::new(Exit::Conflict, "this form was already submitted")
                .hint("it was not run again; the channel's page shows the result"));
        }
        let current =
            channel::read(&self.client.with_timeout(PREVIEW.timeout), &form.channel).await;
        current.map_or(Ok(()), |current| form.snapshot.check(&current))
    }

    async fn form(
        &self,
        slug: &str,
        mut fields: Fields,
        failure: Option<Failure>,
    ) -> Result<Response, Failure> {
        let action = Action::from_slug(slug).ok_or_else(|| unknown(slug))?;
        let name = fields.remove("channel");
        let cached: Arc<CachedView> = self.site.poller.poll(name.as_deref(), true).await?;
        let view = &cached.view;
        let current = channel::read(&self.client, &view.channel).await?;
        if let (Action::Rollback, Ok(before)) = (action, command::previous(&current)) {
            fields.entry("version".to_owned()).or_insert(before.version);
        }
        let target =
            fields.get("version").filter(|_| matches!(action, Action::Rollback | Action::Release));
        let body = match (action, target) {
            (Action::Rollback, None) => {
                return Err(Failure::usage(format!("{} has no earlier version", current.channel)));
            }
            (Action::Release, None) => {
                let known = published(&self.client, &view.channel).await?;
                forms::versions(view, &known.versions, &current.quarantined)
            }
            _ => {
                let live = current.version.as_ref().zip(target).filter(|(live, new)| live != new);
                let limits = if action == Action::Release { APPROVAL } else { PREVIEW };
                let changes = target.map(|new| self.render_served(&current, new, limits));
                let released = live.filter(|_| action == Action::Release);
                let preview = released.map(|(_, new)| self.render_preview(&current, new, true));
                let release = target.filter(|_| action == Action::Release);
                let warnings = release.map(|new| self.warnings(&current, new));
                let reverts = release.map(|new| self.reverts(&current, new));
                let authorship = target.map(|version| self.authorship(view, action, version));
                let refusals = release.map(|new| self.refusals(&current, new));
                let (authorship, changes, preview, warnings, reverts, refusals) = tokio::join!(
                    OptionFuture::from(authorship),
                    OptionFuture::from(changes),
                    OptionFuture::from(preview),
                    OptionFuture::from(warnings),
                    OptionFuture::from(reverts),
                    OptionFuture::from(refusals)
                );
                let mut snapshot = Snapshot::of(&current, scope(action));
                if action == Action::Unkill {
                    snapshot = snapshot
                        .with_kills(&kill::read(&self.client, Some(&current.channel)).await?);
                }
                let entry = current.quarantined.iter().find(|entry| Some(&entry.version) == target);
                let quarantine =
                    entry.map(|entry| format!("This version was rolled back: “{}”", entry.reason));
                let refusals = quarantine.into_iter().chain(refusals.into_iter().flatten());
                let found = reverts.unwrap_or_default();
                let rollout = release.and_then(|_| served::rollout_notice(&current));
                let warnings =
                    [Vec::from_iter(rollout), warnings.unwrap_or_default(), found.doubts()]
                        .concat();
                let changes = changes.flatten().map(|changes| html! {
                    (changes)
                    @if let Some(reach) = &found.reach { p class="soft" { (cairn_console::parts::sentence(reach)) } }
                });
                let form = Form {
                    action,
                    view,
                    current: &current,
                    snapshot: &snapshot,
                    warnings,
                    reverts: reverts::lines(&found.reverts),
                    fields: &fields,
                    token: self.session.issue(action, &view.channel, snapshot.clone()),
                    refusals: refusals.collect(),
                    authorship,
                    changes,
                    preview,
                    error: failure.clone(),
                };
                form.markup()
            }
        };
        let status = if failure.is_some() { StatusCode::BAD_REQUEST } else { StatusCode::OK };
        let title = format!("{}: {slug} – Cairn", view.channel);
        Ok((status, Html(subpage(&title, "", false, &body))).into_response())
    }

    /// Looks up a version's publisher and revision. A rollback must not wait for the coordinator.
    async fn authorship(&self, view: &View, action: Action, version: &str) -> Authorship {
        if action == Action::Release
            && let Ok(known) =
                published(&self.client.with_timeout(PREVIEW.timeout), &view.channel).await
            && let Some(found) = known.versions.into_iter().find(|one| one.version == version)
        {
            return found.authorship;
        }
        let change = view.history.iter().find(|change| change.version == version);
        change.map(|change| change.authorship.clone()).unwrap_or_default()
    }

    /// Returns warnings about rollbacks of a version's content on other channels. The diff reports unknown versions.
    async fn warnings(&self, current: &Channel, target: &str) -> Vec<String> {
        let client = self.client.with_timeout(PREVIEW.timeout);
        match channel::find_version(&client, current, target).await {
            Ok(version) => channel::earlier_rollbacks(&client, &current.channel, &version).await,
            Err(_) => Vec::new(),
        }
    }

    /// Returns the reasons for which `cairn rollout` refuses the content of `target`. A check that fails here gives
    /// none, because the command repeats it.
    async fn refusals(&self, current: &Channel, target: &str) -> Vec<String> {
        let client = self.client.with_timeout(REVERTS_TIMEOUT);
        let Ok((new, published)) = channel::find_described(&client, &current.channel, target).await
        else {
            return Vec::new();
        };
        let (downloads, revision) = (Downloads::new(&client, []), published.authorship.revision);
        let found = [
            undone_by_override(&client, current, &new).await,
            Box::pin(compare::brought_back(&downloads, current, &new)).await,
            outdated::find(&downloads, current, &new, revision.as_deref()).await,
        ];
        found.into_iter().flatten().flatten().collect()
    }

    /// Describes the changes in `target` that undo earlier work on the channel.
    async fn reverts(&self, current: &Channel, target: &str) -> Found {
        let client = self.client.with_timeout(REVERTS_TIMEOUT);
        let (new, published) = match channel::find_described(&client, &current.channel, target)
            .await
        {
            Ok(found) => found,
            Err(failure) => return Found { unchecked: Some(failure.message), ..Found::default() },
        };
        let served = served::versions(current);
        let downloads = Downloads::new(&client, served.iter().map(|one| one.version).chain([&new]));
        let checkout = published.authorship.revision.as_deref().map(Checkout::Revision);
        reverts::find(&downloads, current, (New::Published(&new), checkout), REVERTS_TIMEOUT).await
    }

    /// Renders the changes for each group of hosts that does not have `new`, if there is one.
    async fn render_served(
        &self,
        current: &Channel,
        new: &str,
        limits: Limits,
    ) -> Option<maud::Html> {
        let mut all = served::versions(current);
        all.retain(|one| one.version.version != new);
        let changes: Vec<_> = all
            .iter()
            .map(|one| self.comparer.render(&current.channel, [&one.version.version, new], limits))
            .collect();
        let changes = futures::future::join_all(changes).await;
        let markup = html! { @for (one, changes) in all.iter().zip(changes) {
            @if let Some(heading) = &one.heading { h3 class="hosts" { (heading) } }
            (changes)
        } };
        (!all.is_empty()).then_some(markup)
    }

    /// Renders a version's decisions on recent game inputs, or the error.
    async fn render_preview(&self, current: &Channel, target: &str, amounts: bool) -> maud::Html {
        let preview = async {
            let version = channel::find_version(&self.client, current, target).await?;
            if version.envelope_bytes > PREVIEW.envelope_bytes_max {
                let message = format!(
                    "nodes must download this large version first; run `cairn preview {target}`"
                );
                return Err(Failure::usage(message));
            }
            compare::preview(&self.client, &current.channel, &version, PREVIEW.timeout, amounts)
                .await
        };
        match preview.await {
            Ok(preview) => cairn_console::traffic::preview(&preview),
            Err(failure) => {
                html! { p { "Not shown: " (cairn_console::parts::sentence(&failure.message)) } }
            }
        }
    }
}

#[derive(Deserialize)]
struct CompareQuery {
    channel: String,
    old: String,
    new: String,
}

/// `GET /changes`: the diff between two versions.
async fn compare(
    State(console): State<Arc<Console>>,
    Query(query): Query<CompareQuery>,
) -> Response {
    let CompareQuery { channel, old, new } = &query;
    let changes = console.comparer.render(channel, [old, new], REQUESTED).await;
    let body = html! {
        p { a class="back" autofocus href=(format!("/?channel={}#history", escape(channel))) { "Back" } }
        h1 { "Changes in " (new) " from " (old) }
        (changes)
    };
    Html(subpage("Changes – Cairn", "", false, &body)).into_response()
}

/// `GET /pending`: the versions that the channel has never had.
async fn unreleased(
    State(console): State<Arc<Console>>,
    Query(query): Query<ChannelQuery>,
) -> Response {
    let (current, versions) = match pending::read(&console.client, query.channel.as_deref()).await {
        Ok(found) => found,
        Err(failure) => return error_page(&failure, ""),
    };
    let rollout = served::rollout_notice(&current);
    let reviewed = versions.iter().take(REVIEWS_MAX).filter(|_| current.version.is_some());
    let changes =
        reviewed.clone().map(|one| console.render_served(&current, &one.version.version, APPROVAL));
    let changes = futures::future::join_all(changes);
    // Each preview makes the nodes download a version.
    let previews = async {
        let mut all = Vec::new();
        for one in reviewed {
            all.push(console.render_preview(&current, &one.version.version, false).await);
        }
        all
    };
    let (changes, previews) = tokio::join!(changes, previews);
    let changes = changes.into_iter().map(|changes| {
        html! {
            @if let Some(notice) = &rollout { p class="notice look" { "Warning: " (notice) } }
            (changes.unwrap_or_default())
        }
    });
    let reviews: Vec<_> = changes.zip(previews).collect();
    let body = cairn_console::pending::page(&current, &versions, &reviews, wall_ms());
    Html(subpage("Unreleased versions – Cairn", "", false, &body)).into_response()
}

/// Describes the later change that the release of a quarantined version would undo. The form names the live version, so
/// its command does not refuse that.
async fn undone_by_override(
    client: &Client,
    current: &Channel,
    target: &BundleRef,
) -> Result<Option<String>, Failure> {
    if current.quarantined.iter().all(|one| one.digest != target.digest) {
        return Ok(None);
    }
    let path = format!("/v1/channels/{}/history", current.channel);
    let History { generations, .. } = client.read(&path).await?;
    let release =
        Release { overrides: true, history: &generations, ..Release::new(target.clone()) };
    Ok(release.change(current).err().map(|failure| failure.message))
}
