//! The routes that edit a rule directory. An edit is checked and tested in memory, and only then written.

mod commit;
mod history;
mod live;
mod past;
mod player;
mod removal;
mod review;
mod saves;
mod sharing;
mod views;
mod write;

use std::path::PathBuf;
use std::sync::Arc;

use axum::Router;
use axum::extract::{DefaultBodyLimit, Form as Sent, State};
use axum::http::header::CONTENT_TYPE;
use axum::http::{StatusCode, Uri};
use axum::response::{Html, IntoResponse as _, Redirect, Response};
use axum::routing::get;
use cairn_authoring::draft::Draft;
use cairn_authoring::local;
use cairn_client::Client;
use cairn_console::arguments::Fields;
use cairn_console::editor::{Rewrite, Rules, SCRIPT, Saves, choose_param, pages};
use cairn_console::parts::sentence;
use cairn_merkle::Digest;
use cairn_ruleset::lang::Source;
use cairn_ruleset::plan::settings::Difference;
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;
use cairn_types::query::{Path, Query};
use maud::html;
use tokio::sync::Mutex;

use super::git::Repository;
use super::pinning::{Banner, Chosen, requested};
use super::session::Session;

/// Fits a whole source file in URL encoding. Larger submissions are rejected.
const FORM_BYTES_MAX: usize = 3 * cairn_sources::FILE_BYTES_MAX as usize;

/// The rule directory that a console edits.
pub(crate) struct Workspace {
    pub(crate) rules: PathBuf,
    /// A shell command to run for each file that a save or a discard has changed.
    pub(crate) commit: Option<String>,
    pub(crate) git: Option<Arc<Repository>>,
    /// Whether `cairn dev` deploys every saved change, so that there is nothing to publish.
    pub(crate) is_watched: bool,
}

struct Editor {
    workspace: Workspace,
    client: Client,
    session: Arc<Session>,
    /// The channel for addresses that name none of this rule set.
    default_channel: Option<String>,
    /// The channel of the current request, which [`handle`] sets.
    channel: Option<String>,
    /// The last draft whose tests passed.
    passed: Option<Digest>,
    /// The outcome of the last save or discard.
    saved: maud::Html,
    saves: Saves,
    /// The timers and overrides that cancelling events has removed since the last version was published.
    cancelled: Vec<Difference>,
    /// Set once Git has kept the rules from being shared, which must not block a hotfix.
    has_git_failed: bool,
    /// Under `cairn dev`, the sources before the last save. The live version already has the change.
    previous: Option<Vec<Source>>,
}

type Shared = State<Arc<Mutex<Editor>>>;
type Page = Result<Response, Failure>;

pub(super) fn routes(
    workspace: Workspace,
    client: Client,
    session: Arc<Session>,
    channel: Option<String>,
) -> Router {
    let editor = Editor {
        workspace,
        client,
        session,
        default_channel: channel,
        channel: None,
        passed: None,
        saved: html! {},
        saves: Saves::default(),
        cancelled: Vec::new(),
        has_git_failed: false,
        previous: None,
    };
    Router::new()
        .route("/edit", get(index))
        .route(
            "/edit/editor.js",
            get(async || ([(CONTENT_TYPE, "text/javascript; charset=utf-8")], SCRIPT)),
        )
        .route("/edit/plan", get(review::show).post(review::submit))
        .route("/edit/calendar", get(views::calendar))
        .route("/edit/data", get(views::data))
        .route("/edit/history", get(history::show))
        .route("/edit/saves", get(saves::show).post(saves::submit))
        .route("/edit/git", get(sharing::show).post(sharing::submit))
        .route("/edit/player", get(player::show))
        .route("/edit/odds.csv", get(views::odds))
        .route("/edit/{kind}/{name}", get(show).post(submit))
        .layer(DefaultBodyLimit::max(FORM_BYTES_MAX))
        .with_state(Arc::new(Mutex::new(editor)))
}

/// Handles one request at a time on a blocking thread, which finishes even if the browser disconnects.
async fn handle(
    State(editor): Shared,
    uri: Uri,
    work: impl FnOnce(&mut Editor) -> Page + Send + 'static,
) -> Response {
    let mut editor = editor.lock_owned().await;
    let channel = requested(&uri);
    let task = tokio::task::spawn_blocking(move || {
        editor.channel = editor.choose_channel(channel);
        editor.workspace.git.iter().for_each(Repository::refresh);
        let page = work(&mut editor);
        (editor.channel.clone(), page, editor.banner())
    });
    let (channel, page, banner) = task
        .await
        .unwrap_or_else(|error| (requested(&uri), Err(Failure::internal(error.to_string())), None));
    let mut response = page.unwrap_or_else(|failure| {
        let body = html! {
            (pages::alert("Error:", &failure))
            p { a class="button" href=(uri.path()) { "Open it again" } }
        };
        (status(&failure), Html(pages::page("Cannot continue", &body))).into_response()
    });
    response.extensions_mut().insert(Chosen(channel));
    if let Some(banner) = banner {
        response.extensions_mut().insert(Banner(banner));
    }
    response
}

fn status(failure: &Failure) -> StatusCode {
    match failure.exit {
        Exit::Conflict => StatusCode::CONFLICT,
        Exit::Usage | Exit::Findings => StatusCode::BAD_REQUEST,
        _ => StatusCode::BAD_GATEWAY,
    }
}

async fn index(editor: Shared, uri: Uri, Query(query): Query<Fields>) -> Response {
    handle(editor, uri, move |editor| {
        let sources = editor.read()?;
        let context = editor.context(&sources, None);
        let page =
            cairn_console::editor::index(&Rules::scan(&sources), &context, field(&query, "q"));
        Ok(Html(page).into_response())
    })
    .await
}

async fn show(
    editor: Shared,
    uri: Uri,
    Path((kind, name)): Path<(String, String)>,
    Query(query): Query<Fields>,
) -> Response {
    handle(editor, uri, move |editor| editor.form(&kind, &name, &query, None)).await
}

async fn submit(
    editor: Shared,
    uri: Uri,
    Path((kind, name)): Path<(String, String)>,
    Query(query): Query<Fields>,
    Sent(fields): Sent<Fields>,
) -> Response {
    handle(editor, uri, move |editor| editor.form(&kind, &name, &query, Some(&fields))).await
}

impl Editor {
    fn read(&self) -> Result<Vec<Source>, Failure> {
        let rules = &self.workspace.rules;
        cairn_sources::read_with_tests(rules).map_err(|error| local::unreadable(rules, &error))
    }

    fn verify(&mut self, sources: Vec<Source>) -> Result<Draft, Failure> {
        let draft = Draft::verify(&self.workspace.rules, sources, self.passed)?;
        self.passed = Some(draft.digest);
        Ok(draft)
    }

    /// Shows a form, or saves its submission.
    fn form(&mut self, kind: &str, name: &str, query: &Fields, sent: Option<&Fields>) -> Page {
        match kind {
            "cancel" => return self.remove("timer", name, sent),
            "end" => return self.remove("experiment", name, sent),
            _ => {}
        }
        let part = query.get("override").or(query.get("param")).map(String::as_str);
        let sources = self.read()?;
        let rules = Rules::scan(&sources);
        if let ("new", "experiment", None) = (kind, name, part) {
            return Ok(Html(choose_param(&rules)).into_response());
        }
        let form = rules.form(kind, name, part).ok_or_else(|| match query.get("param") {
            Some(param) => missing("param", param),
            None => missing(kind, name),
        })?;
        let file = form.file();
        // The token proves that this process served this form for this text of the file.
        let token = self.session.derive_token(&[
            "edit",
            kind,
            name,
            part.unwrap_or(""),
            &file.name,
            &file.text,
        ]);
        let timer = (kind == "timer").then_some(name);
        let Some(sent) = sent else {
            let (context, mut adopted) = (self.context(&sources, timer), query.clone());
            adopted.remove("override");
            adopted.remove("channel");
            return Ok(Html(pages::form((&form, &context), &token, &adopted, None)).into_response());
        };
        if sent.get("token") != Some(&token) {
            let message = format!(
                "{} has changed since this form was opened, or the form is from another console",
                file.name
            );
            let shown = (&form, &self.context(&sources, timer));
            let page = pages::conflict(shown, &token, sent, Failure::new(Exit::Conflict, message));
            // The script's last request for values may arrive after the form was saved.
            let status =
                if sent.contains_key("try") { StatusCode::OK } else { StatusCode::CONFLICT };
            return Ok((status, Html(page)).into_response());
        }
        let message = form.message(sent);
        let edited = form.apply(sent, cairn_authoring::plan::instant(None)?);
        let files = edited.map(|text| vec![Rewrite::of(file, text)]);
        if sent.contains_key("try") {
            let effect = files.and_then(|files| self.effect(&sources, &files));
            let effect = effect.unwrap_or_else(|failure| html! { p class="soft" { "No values yet: " (sentence(&failure.message)) } });
            let page = pages::form_with(
                (&form, &self.context(&sources, timer)),
                &token,
                sent,
                None,
                &effect,
            );
            return Ok(Html(page).into_response());
        }
        Ok(match files.and_then(|files| self.save(&sources, files, message)) {
            Ok(()) => Redirect::to("/edit/plan?saved").into_response(),
            Err(failure) => {
                let page = pages::form(
                    (&form, &self.context(&sources, timer)),
                    &token,
                    sent,
                    Some(&failure),
                );
                (status(&failure), Html(page)).into_response()
            }
        })
    }
}

fn missing(kind: &str, name: &str) -> Failure {
    Failure::usage(format!("there is no such form for {kind} `{name}`"))
        .hint("it may have been renamed or removed; Rules lists what can be edited")
}

fn field<'a>(fields: &'a Fields, name: &str) -> &'a str {
    fields.get(name).map_or("", |text| text.trim())
}
