//! `/edit/saves`: discards this console's saves, newest first. The former texts are in memory, not from Git.

use axum::extract::Form as Sent;
use axum::http::{StatusCode, Uri};
use axum::response::{Html, IntoResponse as _, Redirect, Response};
use cairn_console::arguments::Fields;
use cairn_console::editor::{Save, pages};
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;
use cairn_types::query::Query;
use maud::html;

use super::{Editor, Page, Shared, field, handle, status};

pub(super) async fn show(editor: Shared, uri: Uri, Query(query): Query<Fields>) -> Response {
    handle(editor, uri, move |editor| {
        let outcome = if query.contains_key("discarded") {
            editor.saved.clone()
        } else {
            html! {}
        };
        editor.list_saves(StatusCode::OK, &outcome)
    })
    .await
}

pub(super) async fn submit(editor: Shared, uri: Uri, Sent(sent): Sent<Fields>) -> Response {
    handle(editor, uri, move |editor| match editor.discard(field(&sent, "token")) {
        Ok(()) => Ok(Redirect::to("/edit/saves?discarded").into_response()),
        Err(failure) => {
            editor.list_saves(status(&failure), &pages::alert("Nothing was discarded:", &failure))
        }
    })
    .await
}

impl Editor {
    /// Names one save, so that a repeated submission does not discard the one before it.
    fn discard_token(&self, save: &Save) -> String {
        self.session.derive_token(&["discard", &save.number.to_string()])
    }

    fn list_saves(&self, status: StatusCode, outcome: &maud::Html) -> Page {
        let sources = self.read()?;
        let token = self.saves.next(&sources).map(|save| self.discard_token(save));
        let is_watched = self.workspace.is_watched;
        let page = self.saves.page(&sources, &token.unwrap_or_default(), outcome, is_watched);
        Ok((status, Html(page)).into_response())
    }

    fn discard(&mut self, token: &str) -> Result<(), Failure> {
        let sources = self.read()?;
        let save = self.saves.next(&sources).filter(|save| self.discard_token(save) == token);
        let save = save.ok_or_else(|| {
            Failure::new(
                Exit::Conflict,
                "the saves or their files have changed since this page was opened",
            )
            .hint("the list below is current")
        })?;
        let (number, files) = (save.number, save.inverse());
        let message = format!("Discard \"{}\"", save.message);
        self.saved = self.write(&sources, &files, ("Restored", &message))?;
        self.saves.remove(number);
        Ok(())
    }
}
