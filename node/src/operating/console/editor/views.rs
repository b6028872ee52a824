//! The editor's read-only pages: data tables, the calendar, a player's values, and the odds.

use axum::http::header::{CONTENT_DISPOSITION, CONTENT_TYPE};
use axum::http::{StatusCode, Uri};
use axum::response::{Html, IntoResponse as _, Response};
use cairn_authoring::version::Version;
use cairn_authoring::{calendar, export, plan};
use cairn_console::arguments::Fields;
use cairn_console::editor::{Rules, data, instant_ms, pages};
use cairn_ruleset::image::Image;
use cairn_ruleset::lang::raw::scan_blocks;
use cairn_ruleset::scope::Scope;
use cairn_ruleset::targeting::{self, Condition, Targeting, player_id};
use cairn_ruleset::value::instant_text;
use cairn_sdk::Kills;
use cairn_types::failure::Failure;
use cairn_types::query::Query;
use maud::{Markup, html};
use tokio::runtime::Handle;

use super::live::Hosts;
use super::{Editor, Shared, field, handle, status};
use crate::operating::kill;

/// The rules that a page describes.
struct Subject {
    version: Version,
    description: String,
    kills: Kills,
}

impl Editor {
    /// Returns the live version, or the saved rules on request or if nothing is live.
    fn subject(&self, query: &Fields) -> Result<Subject, Failure> {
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
            let description = "The saved rules, without kill switches.".to_owned();
            return Ok(Subject {
                version: self.compile(&sources)?,
                description,
                kills: Kills::default(),
            });
        };
        let known = Handle::current().block_on(kill::read(&self.client, Some(&current.channel)))?;
        let kills =
            Kills::new(known.kills.into_iter().filter(|kill| kill.off).map(|kill| kill.rule));
        let canary = current.rollout.as_ref().and(current.version.as_ref());
        let except =
            canary.map(|name| format!(", except that canaries have {name}")).unwrap_or_default();
        let description =
            format!("Version {}, which is live on {}{except}.", version.label, current.channel);
        Ok(Subject { version, description, kills })
    }

    /// Renders a page that answers a query. `inputs` has each field's name, label and help.
    fn lookup(
        &self,
        (title, inputs): (&str, &[[&str; 3]]),
        query: &Fields,
        answer: impl Fn(&Subject) -> Result<Markup, Failure>,
    ) -> Response {
        let result = self.subject(query).and_then(|subject| {
            Ok(html! {
                p class="soft" { (subject.description) }
                @for param in subject.kills.params() {
                    p class="notice look" { "A kill switch disables the overrides of " strong { (param) } "." }
                }
                (answer(&subject)?)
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
                            option value="live" { "The live version" }
                            option value="saved" selected[field(query, "rules") == "saved"] { "The saved rules" }
                        }
                    }
                }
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
        let image =
            Image::open(&subject.version.contents.image[..]).map_err(plan::comparison_error)?;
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
        Ok(editor.lookup(("Calendar", &INPUTS), &query, |subject| {
            let drawn = calendar::markup(&subject.version.contents, period);
            // The other hints name flags.
            drawn.map_err(|failure| Failure {
                hint: failure.hint.filter(|hint| !hint.contains("--")),
                ..failure
            })
        }))
    })
    .await
}

pub(super) async fn player(editor: Shared, uri: Uri, Query(query): Query<Fields>) -> Response {
    const INPUTS: [[&str; 3]; 5] = [
        ["player", "Player", "The id, UUID or name that the game sends. Empty means no player."],
        ["at", "Time", "Such as 2027-01-08 18:00. Empty means now."],
        ["time_zone", "Time zone", "For a time that does not end in Z or an offset."],
        ["zone", "Zone", "The server's zone, if it has one."],
        ["shard", "Shard", "The server's shard, if it has one."],
    ];
    handle(editor, uri, move |editor| {
        Ok(editor.lookup(("A player's values", &INPUTS), &query, |subject| values(subject, &query)))
    })
    .await
}

fn values(Subject { version, kills, .. }: &Subject, fields: &Fields) -> Result<Markup, Failure> {
    let given = |name| Some(field(fields, name)).filter(|text| !text.is_empty());
    let scope = Scope::new(given("zone"), given("shard"))
        .map_err(|error| Failure::usage(error.to_string()))?;
    let now_ms = match given("at") {
        Some(time) => instant_ms(time, field(fields, "time_zone")).map_err(Failure::usage)?,
        None => plan::instant(None)?,
    };
    let query =
        targeting::Query { scope: &scope, player: player_id(field(fields, "player")), now_ms };
    let live = version.evaluator(false)?.with_kills(kills);
    let (image, overrides) = (live.image(), version.contents.targeted_overrides());
    let targeting = image.targeting();
    let audiences = targeting.audiences.iter().filter(|one| one.contains(query.player));
    let arms = targeting.experiments.iter().filter_map(|one| {
        Some(format!("arm {}.{}", one.name, one.arms.get(usize::from(one.arm(query.player)?))?.0))
    });
    let groups: Vec<String> =
        audiences.map(|one| format!("audience {}", one.name)).chain(arms).collect();
    let reasons = |name: &str| {
        let is_killed = kills.params().any(|param| param == name);
        let (mut has_winner, mut reasons) = (false, Vec::new());
        for one in overrides.iter().filter(|one| one.param == name) {
            let verdict = match obstacle(targeting, &one.when, query, |at| {
                image.timer_active(at, now_ms)
            }) {
                Some(obstacle) => obstacle,
                None if is_killed => "a kill switch disables it",
                None if std::mem::replace(&mut has_winner, true) => "an earlier override hides it",
                None => "applies",
            };
            reasons
                .push(html! { small { (one.value) " " (one.phrase) ": " strong { (verdict) } } });
        }
        (has_winner, reasons)
    };
    Ok(html! {
        p {
            "At " (instant_text(now_ms)) ", "
            @if query.player == 0 { "without a player." }
            @else if groups.is_empty() { "player " (query.player) " is in no audience or arm." }
            @else { "player " (query.player) " is in " (groups.join(", ")) "." }
        }
        table id="values" {
            thead { tr { th { "Parameter" } th { "Value" } th { "Why" } } }
            tbody { @for param in live.params_for(query) { tr {
                @let (has_winner, reasons) = reasons(&param.name);
                td { (param.name) }
                td { strong { (param.value) } @if let Some(unit) = &param.unit { " " (unit) } }
                td {
                    @if has_winner { "variant " (param.variant) } @else { "the " (param.variant) " value" }
                    @for reason in reasons { (reason) }
                }
            } } }
        }
    })
}

/// Names the first condition that does not hold.
fn obstacle(
    targeting: &Targeting,
    when: &Condition,
    query: targeting::Query<'_>,
    active: impl Fn(u16) -> bool,
) -> Option<&'static str> {
    let all = [
        (!when.applies_in(query.scope), "it is for another zone or shard"),
        (!targeting.matches(&when.without_time(), query, &active), "it is for other players"),
        (when.from_ms.is_some_and(|from| query.now_ms < from), "it has not started"),
        (when.until_ms.is_some_and(|until| until <= query.now_ms), "it has ended"),
        (!when.during.is_none_or(&active), "its timer is not active"),
    ];
    all.into_iter().find_map(|(holds, reason)| holds.then_some(reason))
}

pub(super) async fn odds(editor: Shared, uri: Uri, Query(query): Query<Fields>) -> Response {
    handle(editor, uri, move |editor| {
        let sheet = export::odds_sheet(&editor.subject(&query)?.version, field(&query, "table"))?;
        let headers = [
            (CONTENT_TYPE, "text/csv; charset=utf-8"),
            (CONTENT_DISPOSITION, "attachment; filename=odds.csv"),
        ];
        Ok((headers, sheet).into_response())
    })
    .await
}
