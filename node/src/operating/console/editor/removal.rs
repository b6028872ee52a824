//! `/edit/cancel/{name}` cancels an event, and `/edit/end/{name}` ends an experiment.

use axum::http::StatusCode;
use axum::response::{Html, IntoResponse as _, Redirect};
use cairn_authoring::{compile, plan};
use cairn_console::arguments::Fields;
use cairn_console::editor::{Removal, Rewrite, Rules};
use cairn_ruleset::calendar::active_until;
use cairn_ruleset::contents::Contents;
use cairn_ruleset::lang::{Options, Source};
use cairn_ruleset::plan::settings::differences;
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;

use super::live::Hosts;
use super::{Editor, Page, missing, status};

impl Editor {
    /// Shows the confirmation for a `timer` or an `experiment`, or saves its submission.
    pub(super) fn remove(&mut self, kind: &str, name: &str, sent: Option<&Fields>) -> Page {
        let sources = self.read()?;
        let rules = Rules::scan(&sources);
        let removal = rules.removal(kind, name).ok_or_else(|| missing(kind, name))?;
        let doubt = match self.check_removal(&sources, &removal, (kind == "timer").then_some(name))
        {
            Ok(doubt) => doubt,
            Err(failure) => {
                let status = sent.map_or(StatusCode::OK, |_| status(&failure));
                return Ok((status, Html(removal.refusal(&failure))).into_response());
            }
        };
        // The token covers every file that changes, so it also expires when another one gains an override.
        let files = removal.apply(None);
        let texts = files.iter().flat_map(|file| [file.name.as_str(), &file.old]);
        let parts: Vec<&str> = ["remove", kind, name].into_iter().chain(texts).collect();
        let token = self.session.derive_token(&parts);
        let form = |error| Html(removal.form(&token, doubt.as_deref(), error));
        let Some(sent) = sent else { return Ok(form(None).into_response()) };
        let result = if sent.get("token") == Some(&token) {
            removal
                .kept(sent)
                .and_then(|kept| self.save(&sources, removal.apply(kept), removal.message(kept)))
        } else {
            let message = "its files have changed since this form was opened, or the form is from another console";
            Err(Failure::new(Exit::Conflict, message).hint("check it, and confirm again"))
        };
        if result.is_ok() && kind == "timer" {
            let (before, after) =
                (self.compile(&sources)?, self.compile(&Rewrite::apply(&files, &sources))?);
            self.cancelled.extend(differences(
                &before.contents,
                &after.contents,
                plan::instant(None)?,
            ));
        }
        Ok(match &result {
            Ok(()) => Redirect::to("/edit/plan?saved").into_response(),
            Err(failure) => (status(failure), form(Some(failure))).into_response(),
        })
    }

    /// Refuses a declaration that is in use, and a `timer` that is active. Returns what could not be checked.
    fn check_removal(
        &self,
        sources: &[Source],
        removal: &Removal<'_>,
        timer: Option<&str>,
    ) -> Result<Option<String>, Failure> {
        // If the rules compile now, every error afterwards is a use of the declaration.
        let saved = self.compile(sources)?.contents;
        let edited = Rewrite::apply(&removal.apply(None), sources);
        let compiled = compile::check_at(&self.workspace.rules, edited, Options::CASES);
        removal.check_unused(&compiled.sources, &compiled.diagnostics)?;
        let Some(name) = timer else { return Ok(None) };
        check_inactive(&saved, name, "as saved")?;
        // A save may have moved an event that players already have.
        for hosts in [Hosts::Baseline, Hosts::Canaries] {
            match self.selected(&saved.ruleset, hosts) {
                Ok(Some((channel, live))) => {
                    check_inactive(&live.contents, name, &format!("in {}", live.label))?;
                    if channel.rollout.is_none() {
                        break;
                    }
                }
                Ok(None) => break,
                Err(failure) => {
                    return Ok(Some(format!(
                        "It may have begun in the live version, which is unknown: {}",
                        failure.message
                    )));
                }
            }
        }
        Ok(None)
    }
}

fn check_inactive(contents: &Contents, name: &str, place: &str) -> Result<(), Failure> {
    let (timer, now_ms) =
        (contents.timers.iter().find(|timer| timer.name == name), plan::instant(None)?);
    let Some(until) = timer.and_then(|timer| active_until(contents, timer, now_ms)) else {
        return Ok(());
    };
    Err(Failure::new(Exit::Conflict, format!("`{name}` has begun: {place}, it is active {until}"))
        .hint("to end it early, change Until on its page"))
}
