//! The editor's read-only pages: data tables, the calendar and the odds.

use axum::http::header::{CONTENT_DISPOSITION, CONTENT_TYPE};
use axum::http::{StatusCode, Uri};
use axum::response::{Html, IntoResponse as _, Response};
use cairn_authoring::eval::Traced;
use cairn_authoring::{calendar, export, plan};
use cairn_console::arguments::Fields;
use cairn_console::editor::{Killed, Rules, data, pages};
use cairn_console::parts::sentence;
use cairn_ruleset::image::Image;
use cairn_ruleset::lang::raw::scan_blocks;
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;
use cairn_types::kills::KillStatus;
use cairn_types::query::Query;
use maud::html;

use super::live::Hosts;
use super::{Editor, Shared, field, handle, status};

/// The rules that a page describes.
pub(super) struct Subject {
    pub(super) rules: Traced,
    pub(super) description: maud::Html,
    /// The kills of a past moment; `None` for today's.
    pub(super) kills: Option<Killed>,
    /// The channel on which they are live; `None` for the saved rules.
    pub(super) channel: Option<String>,
}

impl Editor {
    /// Returns the live version, or the saved rules on request or if nothing is live.
    pub(super) fn subject(&self, query: &Fields) -> Result<Subject, Failure> {
        // An error in the checkout must not hide the live version.
        let sources = self.read()?;
        let mut blocks = sources.iter().flat_map(|file| scan_blocks(&file.text));
        let live = match blocks.find(|block| block.kind == "ruleset") {
            Some(block) if field(query, "rules") != "saved" => {
                self.selected(&block.label, Hosts::Baseline)?
            }
            _ => None,
        };
        let Some((current, version)) = live else {
            let description = html! { "The saved rules." };
            return Ok(Subject {
                rules: self.trace(&sources)?,
                description,
                kills: None,
                channel: None,
            });
        };
        let canary = current.rollout.as_ref().and(current.version.as_ref());
        let except =
            canary.map(|name| format!(", except that canaries have {name}")).unwrap_or_default();
        let description = html! { "Version " (version.label) ", which is live on " (current.channel) (except) "." };
        Ok(Subject {
            rules: version.into(),
            description,
            kills: None,
            channel: Some(current.channel),
        })
    }

    /// Renders a page that answers a query. `inputs` has each field's name, label and help, and `more` renders
    /// the fields that depend on the rules. `choices` has the value and the label of each choice of rules.
    pub(super) fn lookup(
        &self,
        (title, inputs): (&str, &[[&str; 3]]),
        (query, choices): (&Fields, &[[&str; 2]]),
        subject: Result<Subject, Failure>,
        more: impl Fn(&Subject) -> maud::Html,
        answer: impl Fn(&Subject, &Killed) -> Result<maud::Html, Failure>,
    ) -> Response {
        let more = match &subject {
            Ok(subject) => more(subject),
            // The version of a past time is unknown: today's keeps the fields that were entered.
            Err(failure) if failure.exit == Exit::Usage => {
                self.subject(query).as_ref().map(more).unwrap_or_default()
            }
            Err(_) => maud::Html::default(),
        };
        let result = subject.and_then(|subject| {
            // Kill switches outlast releases, so they concern the saved rules too. Those also open in an outage.
            let (kills, unknown) = match subject.kills.clone().map_or_else(|| self.killed(&subject.rules.version.contents, subject.channel.is_some()), Ok) {
                Ok(kills) => (kills, None),
                Err(failure) if subject.channel.is_none() => (Killed::new(), Some(failure.message)),
                Err(failure) => return Err(failure),
            };
            Ok(html! {
                p id="subject" class="soft" { (subject.description) @if let Some(reason) = unknown { " Kill switches are left out: " (sentence(&reason)) } }
                @for param in kills.values().filter_map(KillStatus::param) {
                    p class="notice look" { "A kill switch disables the overrides of " strong { (param) } "." }
                }
                (answer(&subject, &kills)?)
            })
        });
        let body = html! {
            form class="card" method="get" autocomplete="off" {
                div class="pair" {
                    @for [name, label, help] in inputs { p {
                        label for=(name) { (label) }
                        input id=(name) name=(name) value=(field(query, name)) aria-describedby=(format!("{name}-help"))
                            data-picker=[picker(name)];
                        small id=(format!("{name}-help")) { (help) }
                    } }
                    p {
                        label for="rules" { "Rules" }
                        select id="rules" name="rules" {
                            @for [value, label] in choices { option value=(value) selected[field(query, "rules") == *value] { (label) } }
                        }
                    }
                }
                (more)
                button class="main" { "Show" }
            }
            @match &result {
                Ok(answer) => (answer),
                Err(failure) => (pages::alert("Error:", failure)),
            }
        };
        (result.as_ref().err().map_or(StatusCode::OK, status), Html(pages::page(title, &body)))
            .into_response()
    }
}

/// The type of the picker that the editor's script adds to a field.
fn picker(name: &str) -> Option<&'static str> {
    match name {
        "from" | "to" => Some("date"),
        "at" => Some("datetime-local"),
        _ => None,
    }
}

pub(super) async fn data(editor: Shared, uri: Uri, Query(fields): Query<Fields>) -> Response {
    handle(editor, uri, move |editor| {
        let [table, query, page, rules] =
            ["table", "q", "page", "rules"].map(|name| field(&fields, name));
        let request = data::Request { table, query, page, rules };
        let (subject, sources) = (editor.subject(&fields)?, editor.read()?);
        let image = Image::open(&subject.rules.version.contents.image[..])
            .map_err(plan::comparison_error)?;
        let result = data::browse(image.content(), &Rules::scan(&sources), request);
        let body = html! {
            p class="soft" { (subject.description) " " (request.other()) }
            @match &result {
                Ok(rows) => (rows),
                Err(failure) => (pages::alert("Error:", failure)),
            }
        };
        let page = pages::page(if table.is_empty() { "Data tables" } else { table }, &body);
        Ok((result.as_ref().err().map_or(StatusCode::OK, status), Html(page)).into_response())
    })
    .await
}

pub(super) async fn calendar(editor: Shared, uri: Uri, Query(query): Query<Fields>) -> Response {
    const INPUTS: [[&str; 3]; 3] = [
        ["from", "First day", "Such as 2027-01-08. Empty means now."],
        ["to", "Last day", "Empty means four weeks later."],
        ["tz", "Time zone", "Such as Europe/Paris. Empty means that of the timers."],
    ];
    handle(editor, uri, move |editor| {
        let period = INPUTS.map(|[name, ..]| field(&query, name));
        Ok(editor.lookup(
            ("Calendar", &INPUTS),
            (&query, &[["live", "The live version"], ["saved", "The saved rules"]]),
            editor.subject(&query),
            |_| html! {},
            |subject, _| {
                let drawn = calendar::markup(&subject.rules.version.contents, period);
                // The other hints name flags.
                drawn.map_err(|failure| Failure {
                    hint: failure.hint.filter(|hint| !hint.contains("--")),
                    ..failure
                })
            },
        ))
    })
    .await
}

pub(super) async fn odds(editor: Shared, uri: Uri, Query(query): Query<Fields>) -> Response {
    handle(editor, uri, move |editor| {
        let sheet =
            export::odds_sheet(&editor.subject(&query)?.rules.version, field(&query, "table"))?;
        let headers = [
            (CONTENT_TYPE, "text/csv; charset=utf-8"),
            (CONTENT_DISPOSITION, "attachment; filename=odds.csv"),
        ];
        Ok((headers, sheet).into_response())
    })
    .await
}
