//! `/edit/git`, and Git's part in the review: gets colleagues' commits, commits changed files, and pushes.

use std::sync::Arc;

use axum::extract::Form as Sent;
use axum::http::{StatusCode, Uri};
use axum::response::{Html, IntoResponse as _, Redirect, Response};
use cairn_authoring::compile::{self, Compilation};
use cairn_authoring::merge::Conflict;
use cairn_console::arguments::Fields;
use cairn_console::editor::pages;
use cairn_console::parts::sentence;
use cairn_ruleset::lang::Options;
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;
use cairn_types::query::Query;
use cairn_types::text::plural;
use maud::html;

use super::super::git::{Commit, Merged, Position, Repository};
use super::{Editor, Page, Shared, field, handle, status};

/// The prefixes of the inputs that select a file, and that decide a conflict.
const FILE: &str = "file-";
const KEEP: &str = "keep-";

/// A checkout's unpushed and incoming commits, and its uncommitted files.
pub(super) struct State {
    position: Position,
    uncommitted: Vec<String>,
}

impl State {
    fn by_hand(&self) -> Vec<&Commit> {
        self.position.ahead.iter().filter(|one| one.is_by_hand).collect()
    }
}

pub(super) async fn show(editor: Shared, uri: Uri, Query(query): Query<Fields>) -> Response {
    handle(editor, uri, move |editor| {
        let outcome = if query.contains_key("done") {
            editor.saved.clone()
        } else {
            html! {}
        };
        editor.sharing_page(StatusCode::OK, &outcome)
    })
    .await
}

pub(super) async fn submit(editor: Shared, uri: Uri, Sent(sent): Sent<Fields>) -> Response {
    handle(editor, uri, move |editor| {
        if field(&sent, "token") != editor.git_token() {
            return Err(Failure::new(Exit::Conflict, "the form is from another console")
                .hint("nothing was changed"));
        }
        let done = match field(&sent, "do") {
            "commit" => editor.commit_chosen(&sent).map(Ok),
            "push" => editor.share(&sent).map(|()| Ok("Pushed".to_owned())),
            _ => editor.get_changes(&sent),
        };
        match done {
            Ok(Ok(outcome)) => {
                editor.saved = html! { p class="notice well" role="status" { "✓ " (outcome) } };
                let is_review = sent.contains_key("review");
                Ok(Redirect::to(if is_review { "/edit/plan?saved" } else { "/edit/git?done" })
                    .into_response())
            }
            Ok(Err(choices)) => {
                Ok(Html(pages::page("Choose between two changes", &choices)).into_response())
            }
            Err(failure) => editor.sharing_page(
                status(&failure),
                &pages::alert("Your files are unchanged:", &failure),
            ),
        }
    })
    .await
}

impl Editor {
    fn git(&self) -> Result<Arc<Repository>, Failure> {
        let missing =
            || Failure::usage("this console does not use Git").hint("start it with --git");
        self.workspace.git.clone().ok_or_else(missing)
    }

    fn git_token(&self) -> String {
        self.session.derive_token(&["git"])
    }

    /// Rules with errors also name their inputs.
    fn compilation(&self) -> Result<Compilation, Failure> {
        Ok(compile::check_at(&self.workspace.rules, self.read()?, Options::default()))
    }

    pub(super) fn git_state(&self, compiled: &Compilation) -> Result<State, Failure> {
        let git = self.git()?;
        Ok(State { position: git.position()?, uncommitted: git.uncommitted(compiled)? })
    }

    /// Says whether the checkout is behind or ahead.
    pub(super) fn banner(&self) -> Option<maud::Html> {
        let position = self.workspace.git.as_ref()?.position();
        let is_behind = position.as_ref().is_ok_and(|one| !one.behind.is_empty());
        let is_doubtful = !position.as_ref().is_ok_and(|one| one.fetch_failure.is_none());
        Some(
            html! { div #git .notice .look[is_behind || is_doubtful] .well[!is_behind && !is_doubtful] {
                @match &position {
                    Ok(position) => p { (place(position)) " " a href="/edit/git" { "Details" } },
                    Err(failure) => p { "Git: " (sentence(&failure.message)) },
                }
                @if is_behind { (self.git_form(&html! { button name="do" value="get" { "Get changes" } })) }
            } },
        )
    }

    fn git_form(&self, inside: &maud::Html) -> maud::Html {
        html! { form method="post" action="/edit/git" autocomplete="off" {
            input type="hidden" name="token" value=(self.git_token());
            (inside)
        } }
    }

    fn sharing_page(&self, status: StatusCode, outcome: &maud::Html) -> Page {
        let state = self.git_state(&self.compilation()?)?;
        let Position { upstream, ahead, behind, fetch_failure } = &state.position;
        let body = html! {
            (outcome)
            @if let Some(Failure { message, rendered, .. }) = fetch_failure { details class="notice look" {
                summary { "Cannot reach " (upstream) ": " (sentence(message)) }
                pre { (rendered.as_deref().unwrap_or_default()) }
            } }
            @if !behind.is_empty() { section id="incoming" { h2 { "New in " (upstream) } (commits(behind)) } }
            (self.uncommitted_form(&state, false))
            @if !ahead.is_empty() { section id="outgoing" {
                h2 { "Not pushed" }
                (commits(ahead))
                @if behind.is_empty() { (self.git_form(&html! {
                    (self.consent(&State { position: self.git()?.position()?, uncommitted: Vec::new() }))
                    button name="do" value="push" { "Push" }
                })) }
            } }
            p class="buttons" { a class="button main" href="/edit/plan" { "Review and publish…" } a class="button" href="/edit" { "Rules" } }
        };
        Ok((status, Html(pages::page("Shared changes", &body))).into_response())
    }

    /// Offers to commit the changed files that go into a version.
    pub(super) fn uncommitted_form(&self, state: &State, is_review: bool) -> maud::Html {
        html! { @if !state.uncommitted.is_empty() { section id="uncommitted" {
            h2 { "Not committed" }
            div class="card" { (self.git_form(&html! {
                @if is_review { input type="hidden" name="review" value="yes"; }
                p { "These changes were made outside the console's commits, and go into a version. Commit them, so that it gets a revision and colleagues get them." }
                @for (index, name) in state.uncommitted.iter().enumerate() { div {
                    input type="checkbox" id=(format!("{FILE}{index}")) name=(format!("{FILE}{name}")) value="yes" checked;
                    label class="inline" for=(format!("{FILE}{index}")) { " " code { (name) } }
                } }
                p { label for="message" { "Message" } input id="message" name="message" placeholder="optional: what you changed"; }
                button name="do" value="commit" { "Commit these files" }
            })) }
        } } }
    }

    /// The value that confirms exactly these commits and edits that were made by hand. `None` if there are none.
    fn consent_token(&self, state: &State) -> Option<String> {
        let commits = state.by_hand().into_iter().map(|one| one.hash.as_str());
        let all = Vec::from_iter(commits.chain(state.uncommitted.iter().map(String::as_str)));
        (!all.is_empty()).then(|| self.session.derive_token(&["include", &all.join("\0")]))
    }

    fn consent(&self, state: &State) -> maud::Html {
        html! { @if let Some(token) = self.consent_token(state) { div id="by-hand" {
            ul class="notice look" {
                @for one in state.by_hand() { li { "Commit by " (one.author) ": " (one.subject) } }
                @for name in &state.uncommitted { li { "Uncommitted changes of " code { (name) } } }
            }
            p {
                input type="checkbox" id="include" name="include" value=(token) required;
                label class="inline" for="include" { " Include these, which were not made in the console." }
            }
        } } }
    }

    /// Renders Git's inputs and buttons of the form that publishes.
    pub(super) fn publish_controls(&self, state: Option<&State>) -> maud::Html {
        let is_behind = state.is_none_or(|one| !one.position.behind.is_empty());
        html! {
            @if let Some(state) = state { (self.consent(state)) }
            @if is_behind && state.is_some() { p class="notice look" { "Colleagues have new commits. Choose Get changes above, and review again." } }
            p class="buttons" {
                @if !is_behind { button class="main" { "Publish" } }
                @if self.has_git_failed || state.is_none() { button name="unpushed" value="yes" { "Publish without pushing" } }
            }
        }
    }

    fn check_consent(&self, state: &State, sent: &Fields) -> Result<(), Failure> {
        match self.consent_token(state) {
            Some(token) if token != field(sent, "include") => Err(Failure::new(
                Exit::Conflict,
                "there are changes that were not made in the console",
            )
            .hint("confirm the list below")),
            _ => Ok(()),
        }
    }

    /// Does what must precede publishing `compiled`: it pushes, unless the designer has chosen not to after a failure.
    pub(super) fn share_version(
        &mut self,
        compiled: &Compilation,
        sent: &Fields,
    ) -> Result<(), Failure> {
        if self.workspace.git.is_none() {
            return Ok(());
        }
        let state = self.git_state(compiled);
        if let Ok(state) = &state {
            self.check_consent(state, sent)?;
        }
        if sent.contains_key("unpushed") && (self.has_git_failed || state.is_err()) {
            return Ok(());
        }
        self.push(&state?.position).map_err(|failure| match self.has_git_failed {
            true => failure.hint(
                "nothing was published; try again, or publish without pushing, and push later",
            ),
            false => failure,
        })
    }

    fn share(&mut self, sent: &Fields) -> Result<(), Failure> {
        let state = State { position: self.git()?.position()?, uncommitted: Vec::new() };
        self.check_consent(&state, sent)?;
        self.push(&state.position)
    }

    /// Pushes the commits of `position`, unless the checkout is behind.
    fn push(&mut self, position: &Position) -> Result<(), Failure> {
        let git = self.git()?;
        let upstream = &position.upstream;
        let is_behind =
            || git.fetch().and_then(|()| git.position()).map(|now| !now.behind.is_empty());
        let pushed = match is_behind() {
            Err(failure) => Err(Failure {
                message: format!("cannot reach {upstream}: {}", failure.message),
                ..failure
            }),
            Ok(true) => Ok(false),
            Ok(false) => match position.ahead.first().map_or(Ok(()), |newest| git.push(newest)) {
                Ok(()) => Ok(true),
                // A colleague may have pushed in between.
                Err(_) if is_behind().unwrap_or(false) => Ok(false),
                Err(failure) => Err(Failure {
                    message: format!("{upstream} did not accept the push: {}", failure.message),
                    ..failure
                }),
            },
        };
        self.has_git_failed = pushed.is_err();
        let behind = || {
            Failure::new(Exit::Conflict, format!("{upstream} has new commits"))
                .hint("choose Get changes, and review again")
        };
        pushed?.ok_or_else(behind)
    }

    fn commit_chosen(&self, sent: &Fields) -> Result<String, Failure> {
        let git = self.git()?;
        let mut names = git.uncommitted(&self.compilation()?)?;
        names.retain(|name| sent.contains_key(&format!("{FILE}{name}")));
        if names.is_empty() {
            return Err(Failure::usage("no changed file was chosen"));
        }
        let usual = format!("Change {}", cairn_types::text::name_list(&names));
        git.commit(
            &names,
            Some(field(sent, "message")).filter(|text| !text.is_empty()).unwrap_or(&usual),
        )?;
        Ok(format!("Committed {}", plural(names.len(), "file")))
    }

    /// Returns the outcome, or the form with the choices that it needs first.
    fn get_changes(&mut self, sent: &Fields) -> Result<Result<String, maud::Html>, Failure> {
        let git = self.git()?;
        // The commits of an earlier fetch can be merged while the remote is unreachable.
        if git.position()?.behind.is_empty() {
            git.fetch()?;
        }
        let count = git.position()?.behind.len();
        if count == 0 {
            return Ok(Ok("There are no new commits".to_owned()));
        }
        let choices = sent
            .iter()
            .filter_map(|(name, side)| Some((name.strip_prefix(KEEP)?.to_owned(), side == "ours")));
        let merged = git.merge(&self.compilation()?, choices.collect());
        self.has_git_failed = merged.is_err();
        Ok(match merged? {
            Merged::Done => Ok(format!("Got {}; the rules pass their tests", plural(count, "commit"))),
            Merged::NeedsChoices(all) => Err(self.git_form(&html! {
                p { "You and a colleague have changed the same values. All other changes of both are kept. Nothing has changed yet." }
                @for (conflict, authors) in &all { (choice(conflict, authors, sent)) }
                p class="buttons" { button class="main" name="do" value="get" { "Keep the chosen values" } a class="button" href="/edit" { "Cancel" } }
            })),
        })
    }
}

fn place(Position { upstream, ahead, behind, fetch_failure }: &Position) -> String {
    let count = |all: &[Commit]| plural(all.len(), "commit");
    let place = match (behind.is_empty(), ahead.is_empty()) {
        (true, true) => format!("Up to date with {upstream}"),
        (true, false) => format!("{} ahead of {upstream}", count(ahead)),
        (false, true) => format!("{} behind {upstream}", count(behind)),
        (false, false) => format!("{} behind {upstream}, and {} ahead", count(behind), ahead.len()),
    };
    place
        + if fetch_failure.is_some() { ", as far as is known: it cannot be reached." } else { "." }
}

fn commits(all: &[Commit]) -> maud::Html {
    html! { ul class="card" { @for one in all { li {
        (one.subject) small { (one.author) ", " code { (format!("{:.8}", one.hash)) } }
    } } } }
}

fn choice(
    Conflict { id, file, place, values }: &Conflict,
    authors: &[String; 2],
    sent: &Fields,
) -> maud::Html {
    let name = format!("{KEEP}{id}");
    html! { fieldset class="conflict" {
        legend { (place) }
        p { small { (file) @if let Some(before) = &values[0] { ", before: " code { (before.text) } } } }
        @if values.contains(&None) && ["timer ", "experiment "].iter().any(|kind| place.starts_with(kind)) {
            p class="notice look" { "Its overrides were removed with it. If you keep it, add those again that are missing afterwards." }
        }
        @for ((side, value), author) in ["ours", "theirs"].into_iter().zip(&values[1..]).zip(authors) { p {
            input type="radio" id=(format!("{side}-{id}")) name=(name) value=(side) required checked[field(sent, &name) == side];
            label class="inline" for=(format!("{side}-{id}")) {
                " " @match value { Some(value) => strong { code { (value.text) } }, None => strong { "Remove it" } }
                " by " (author) @if side == "ours" { ", in this checkout" }
            }
        } }
    } }
}
