//! The page of a channel's releases and the values that they replaced.

use axum::http::Uri;
use axum::response::{Html, IntoResponse as _, Response};
use cairn_authoring::plan;
use cairn_authoring::version::Version;
use cairn_client::channel;
use cairn_console::arguments::Fields;
use cairn_console::editor::{Rules, history, pages};
use cairn_ruleset::plan::settings::differences;
use cairn_types::channels::History;
use cairn_types::failure::Failure;
use cairn_types::query::Query;
use maud::html;
use tokio::runtime::Handle;

use super::{Editor, Shared, field, handle};
use crate::operating::history::find;

/// `GET /edit/history`. Without `old` and `new`, it shows the latest release.
pub(super) async fn show(editor: Shared, uri: Uri, Query(query): Query<Fields>) -> Response {
    handle(editor, uri, move |editor| {
        let name = editor.channel.as_ref().ok_or_else(|| {
            Failure::usage("no channel of this rule set is known")
                .hint("check that the agent runs, and that a version has been rolled out")
        })?;
        let known: History = Handle::current().block_on(async {
            let name = channel::read(&editor.client, name).await?.channel;
            editor.client.read(&format!("/v1/channels/{name}/history")).await
        })?;
        let latest = history::releases(&known.generations).next();
        let versions = match ["old", "new"].map(|name| field(&query, name)) {
            ["", ""] => latest.map(|steps| steps.map(|step| step.version.as_str())),
            named => Some(named),
        };
        let body = html! {
            @if let Some(versions) = versions {
                (editor.former_values(&known, versions).unwrap_or_else(|failure| pages::alert("Not shown:", &failure)))
            }
            (history::list(&known.generations))
        };
        Ok(Html(pages::page("History", &body)).into_response())
    })
    .await
}

impl Editor {
    fn former_values(&self, known: &History, versions: [&str; 2]) -> Result<maud::Html, Failure> {
        let [old, new] = versions.map(|name| {
            Handle::current().block_on(async {
                Version::download(&self.client, &find(&self.client, known, name).await?).await
            })
        });
        let (old, sources, now_ms) = (old?.contents, self.read()?, plan::instant(None)?);
        let released = differences(&old, &new?.contents, now_ms);
        let since = self.compile(&sources).map(|saved| differences(&old, &saved.contents, now_ms));
        Ok(html! {
            @if let Err(failure) = &since { (pages::alert("Nothing can be restored:", failure)) }
            (history::values(versions, &released, &Rules::scan(&sources), since.as_deref().ok()))
        })
    }
}
