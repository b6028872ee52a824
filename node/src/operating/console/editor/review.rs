//! `/edit/plan`: compares the rule directory with a channel's live version, and publishes what it showed.

use axum::extract::Form as Sent;
use axum::http::{StatusCode, Uri};
use axum::response::{Html, IntoResponse as _, Response};
use cairn_authoring::draft::Draft;
use cairn_authoring::plan::checkout::{Checkout, commit_of};
use cairn_authoring::plan::remarks::{self, Fleet};
use cairn_authoring::plan::reverts::{self, Found, New, Revert};
use cairn_authoring::plan::served;
use cairn_authoring::version::Version;
use cairn_authoring::{build, compile, local, plan};
use cairn_client::compare::Downloads;
use cairn_client::{channel, directive, escape, keys};
use cairn_console::arguments::Fields;
use cairn_console::editor::{Rewrite, pages};
use cairn_ruleset::lang::{Options, Source};
use cairn_ruleset::trust::Role;
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;
use cairn_types::query::Query;
use cairn_types::text::plural;
use cairn_types::versions::Versions;
use maud::html;
use tokio::runtime::Handle;

use super::{Editor, Page, Shared, field, handle, status};
use crate::operating::publish;
use crate::operating::summary::REVERTS_TIMEOUT;

pub(super) async fn show(editor: Shared, uri: Uri, Query(query): Query<Fields>) -> Response {
    handle(editor, uri, move |editor| editor.review(&query, &Fields::new(), None)).await
}

pub(super) async fn submit(
    editor: Shared,
    uri: Uri,
    Query(query): Query<Fields>,
    Sent(sent): Sent<Fields>,
) -> Response {
    handle(editor, uri, move |editor| {
        let draft = editor.verify(editor.read()?)?;
        // The error page has no form, because a second key press would publish the new plan unread.
        if sent.get("token") != Some(&editor.publish_token(&draft)) {
            let message =
                "the rules have changed since this plan was shown, or it is from another console";
            return Err(Failure::new(Exit::Conflict, message)
                .hint("nothing was published; review the new plan"));
        }
        editor
            .check_confirmed(&sent)
            .and_then(|()| editor.publish(draft, &sent))
            .inspect(|_| {
                editor.saves.clear();
                editor.cancelled.clear();
            })
            .or_else(|failure| editor.review(&query, &sent, Some(&failure)))
    })
    .await
}

/// What a plan compares with.
#[derive(Default)]
struct Baseline {
    /// The rule set's channels, the selected one first.
    channels: Vec<String>,
    /// Each has a heading during a rollout.
    versions: Vec<(Option<String>, Version)>,
    /// Names the running rollout.
    rollout: Option<String>,
    published: Vec<String>,
    /// The changes that undo earlier work on the selected channel.
    found: Found,
    fleet: Fleet,
}

impl Editor {
    /// Renders the review of an edit that has not been saved.
    pub(super) fn effect(
        &self,
        sources: &[Source],
        files: &[Rewrite],
    ) -> Result<maud::Html, Failure> {
        let (old, new) = (self.compile(sources)?, self.compile(&Rewrite::apply(files, sources))?);
        Ok(
            html! { h2 { "If you save this" } (plan::quick_markup(&old, &new, "cairn plan --full")?) },
        )
    }

    fn publish_token(&self, draft: &Draft) -> String {
        self.session.derive_token(&["publish", &draft.digest.to_string()])
    }

    /// The token that confirms exactly these reverts, or that they are unknown. `None` if there are none.
    fn confirmation(&self, baseline: &Baseline) -> Option<String> {
        let Found { reverts, unchecked, .. } = &baseline.found;
        let all: Vec<String> = reverts.iter().map(ToString::to_string).collect();
        (!all.is_empty() || unchecked.is_some())
            .then(|| self.session.derive_token(&["confirm", &all.join("\n")]))
    }

    /// Rejects reverts that were not confirmed. A colleague may have released since the plan was shown.
    fn check_confirmed(&self, sent: &Fields) -> Result<(), Failure> {
        let new = self.compile(&self.read()?)?;
        let baseline = Handle::current().block_on(self.baseline(&new))?;
        if self.confirmation(&baseline).is_some_and(|token| token != field(sent, "confirm")) {
            return Err(Failure::new(Exit::Conflict, "these rules may undo earlier changes").hint(
                "nothing was published; take over the live values, or confirm the list below",
            ));
        }
        Ok(())
    }

    async fn baseline(&self, new: &Version) -> Result<Baseline, Failure> {
        if self.workspace.is_watched {
            let rules = &self.workspace.rules;
            let compiled = self
                .previous
                .clone()
                .map(|sources| compile::check_at(rules, sources, Options::EARLIER));
            let version = compiled.and_then(|compiled| Version::compiled(rules, compiled).ok());
            let versions = version.into_iter().map(|version| (None, version)).collect();
            return Ok(Baseline { versions, ..Baseline::default() });
        }
        let channels = self.channels(&new.contents.ruleset).await?;
        let Some(name) = channels.first() else { return Ok(Baseline::default()) };
        let current = channel::read(&self.client, name).await?;
        let (downloads, mut versions) = (Downloads::new(&self.client, []), Vec::new());
        for one in served::versions(&current) {
            versions.push((one.heading.clone(), one.download(&downloads).await?));
        }
        let sources = (New::Local(new), Some(Checkout::Path(&self.workspace.rules)));
        let mut found = reverts::find(&downloads, &current, sources, REVERTS_TIMEOUT).await;
        // The designer has confirmed these already.
        found.reverts.retain(|one| !self.cancelled.iter().any(|change| one.is_removal_in(change)));
        let known: Versions =
            self.client.read(&format!("/v1/versions?channel={}", escape(name))).await?;
        Ok(Baseline {
            fleet: remarks::fleet(&self.client, name).await,
            channels,
            versions,
            rollout: served::rollout_notice(&current),
            found,
            published: known.versions.into_iter().map(|one| one.version).collect(),
        })
    }

    fn review(&mut self, query: &Fields, sent: &Fields, error: Option<&Failure>) -> Page {
        let draft = self.verify(self.read()?)?;
        let (token, warnings, cases) =
            (self.publish_token(&draft), draft.warnings(), draft.compiled.cases.len());
        let git = self.workspace.git.as_ref().map(|_| self.git_state(&draft.compiled).ok());
        let new = Version::compiled(&self.workspace.rules, draft.compiled)?;
        let baseline = Handle::current().block_on(self.baseline(&new));
        let olds = baseline.as_ref().map_or(&[][..], |baseline| &baseline.versions);
        let rules = &*self.workspace.rules;
        let changes = html! { @for (heading, old) in olds {
            @if let Some(heading) = heading { h3 class="hosts" { (heading) } }
            (plan::markup(old, &new, Some(rules))?)
        } };
        let body = html! {
            @if let Some(error) = error { (pages::alert("Publishing failed:", error)) }
            @else if query.contains_key("saved") { (self.saved) }
            @if let Ok(Baseline { rollout: Some(notice), .. }) = &baseline { p id="rollout" class="notice look" { "Warning: " (notice) } }
            p { "The rules have no errors" @if cases > 0 { ", and pass " (plural(cases, "test case")) "." } @else { ". They have no tests." } }
            @if !warnings.is_empty() { details class="notice look" { summary { "The compiler has warnings" } pre { (warnings) } } }
            @if let (Ok(Baseline { fleet, .. }), [(_, old), ..]) = (&baseline, olds) {
                @for remark in remarks::remarks(&old.contents, &new.contents, fleet, plan::instant(None)?) {
                    p class="notice look" { "Remark: " (cairn_console::parts::sentence(&remark)) }
                }
            }
            @match &baseline {
                Err(failure) => { (pages::alert("Cannot compare with the live version:", failure)) }
                Ok(_) if self.workspace.is_watched => {
                    @if !olds.is_empty() { section id="changes" { h2 { "Changes of the last save" } (changes) } }
                    p { code { "cairn dev" } " publishes and rolls out every saved change. " a href="/" { "Show the fleet" } }
                }
                Ok(baseline) => {
                    @let Baseline { channels, published, found: Found { reverts, missing_commits, reach, unchecked, .. }, .. } = baseline;
                    @for warning in missing_commits { p class="notice act" { "Warning: " (warning) } }
                    @if let Some(reason) = unchecked { p class="notice look" { "This may undo earlier changes. The check failed: " (reason) } }
                    @if !reverts.is_empty() { (reverts_notice(reverts)) }
                    section id="changes" {
                        h2 { "Changes" }
                        p class="soft" {
                            @if let Some(((_, old), name)) = olds.first().zip(channels.first()) { "Compared with " (old.label) ", which is live on " (name) ". Times that end in Z are in UTC." }
                            @else { "There is no live version to compare with." }
                        }
                        (changes)
                        @if let Some(reach) = reach { p class="soft" { (cairn_console::parts::sentence(reach)) } }
                    }
                    @let version = sent.get("version").cloned().unwrap_or_else(|| next_version(published));
                    @let revision = sent.get("revision").cloned().or_else(|| commit_of(rules, &new));
                    @if let Some(Some(state)) = &git { (self.uncommitted_form(state, true)) }
                    @let controls = git.as_ref().map(|state| self.publish_controls(state.as_ref()));
                    (pages::publish_form(&token, &version, &revision.unwrap_or_default(), self.confirmation(baseline).as_deref(), controls))
                }
            }
        };
        let title = if self.workspace.is_watched { "Review" } else { "Review and publish" };
        Ok((error.map_or(StatusCode::OK, status), Html(pages::page(title, &body))).into_response())
    }

    fn publish(&mut self, draft: Draft, sent: &Fields) -> Page {
        let version = field(sent, "version");
        build::check_version(version)?;
        let key = keys::signing_key(
            &directive::key_dir(self.session.node.keys.path())?,
            Role::Publisher,
        )?;
        self.share_version(&draft.compiled, sent)?;
        let built =
            local::bundle(&self.workspace.rules, draft.compiled, version, field(sent, "revision"))?;
        let runtime = Handle::current();
        let stored =
            runtime.block_on(publish::upload(&self.client, &built.manifest, built.blobs, &key))?;
        let channels = runtime.block_on(self.channels(&stored.ruleset)).unwrap_or_default();
        let body = html! {
            p class="notice well" role="status" {
                "✓ Signed with your key, digest " code { (stored.digest.short()) }
                @if let Some(storage) = &stored.storage { "; " (publish::describe_storage(storage)) }
            }
            @if sent.contains_key("unpushed") { p class="notice look" { "Its commits are not pushed, so colleagues lack its sources. " a href="/edit/git" { "Push them" } " once that works." } }
            p { "Players get this version when it is rolled out. A channel can require a second person for that." }
            @if let Some(name) = channels.first() { p class="buttons" {
                a class="button main" id="release" href=(format!("/do/release?channel={}&version={}", escape(name), escape(version))) {
                    "Roll out " (version) " on " (name) "…"
                }
                a class="button" href=(format!("/pending?channel={}", escape(name))) { "Unreleased versions" }
            } }
        };
        Ok(Html(pages::page(&format!("Published {} {version}", stored.ruleset), &body))
            .into_response())
    }
}

fn reverts_notice(reverts: &[Revert]) -> maud::Html {
    let has_form = |one: &&Revert| {
        ["param", "loot_table", "timer", "audience"].contains(&one.kind)
            && !one.removes_declaration()
    };
    html! { section id="reverts" {
        h2 { "This undoes earlier changes" }
        p { "If you have ended an experiment, cancelled an event or restored a value, confirm that below. Otherwise the checkout may be out of date. Update it, or take over each live value in its form." }
        ul class="notice act" { @for (index, line) in reverts::lines(reverts).iter().enumerate() { li {
            (line)
            @if let Some(Revert { kind, name, .. }) = reverts.get(index).filter(has_form).filter(|one| one.to_string() == *line) {
                " " a href=(format!("/edit/{kind}/{}", escape(name))) { "Open " (name) }
            }
        } } }
    } }
}

/// Proposes the patch release after the highest published release.
fn next_version(published: &[String]) -> String {
    let numbers = |version: &String| {
        version.split('.').map(|part| part.parse().ok()).collect::<Option<Vec<u64>>>()
    };
    match published.iter().filter_map(numbers).max().as_deref() {
        Some([major, minor, patch]) => format!("{major}.{minor}.{}", patch.saturating_add(1)),
        _ => "1.0.0".to_owned(),
    }
}
