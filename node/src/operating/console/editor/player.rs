//! `/edit/player`: the values that a player gets, and what the rules of a trigger do for them.

use axum::http::Uri;
use axum::response::Response;
use cairn_authoring::plan;
use cairn_authoring::plan::checkout::sources_of;
use cairn_authoring::player;
use cairn_authoring::version::Version;
use cairn_console::arguments::Fields;
use cairn_console::editor::trigger::{Event, Form};
use cairn_console::editor::{Killed, instant_ms};
use cairn_ruleset::lang::Options;
use cairn_ruleset::scope::Scope;
use cairn_ruleset::targeting::{self, Condition, Targeting, player_id};
use cairn_ruleset::value::{Value, instant_text};
use cairn_runtime::live::{EvalRequest, InputValue, Location};
use cairn_sdk::Kills;
use cairn_types::failure::Failure;
use cairn_types::query::Query;
use cairn_types::status::Status;
use cairn_types::value::ParamValue;
use maud::{Html, html};
use tokio::runtime::Handle;

use super::live::TIMEOUT;
use super::views::Subject;
use super::{Editor, Shared, field, handle};

const INPUTS: [[&str; 3]; 5] = [
    ["player", "Player", "The id, UUID or name that the game sends. Empty means no player."],
    ["at", "Time", "Such as 2027-01-08 18:00. Empty means now."],
    ["time_zone", "Your time zone", "For a time that does not end in Z or an offset."],
    [
        "zone",
        "Server's zone",
        "For overrides by zone. Empty means that of the agent, if it has one.",
    ],
    ["shard", "Server's shard", "For overrides by shard, if the server has one."],
];

const CHOICES: [[&str; 2]; 4] = [
    ["", "The version of that time"],
    ["canary", "The canaries' version of that time"],
    ["live", "Today's live version"],
    ["saved", "The saved rules"],
];

pub(super) async fn show(editor: Shared, uri: Uri, Query(fields): Query<Fields>) -> Response {
    handle(editor, uri, move |editor| {
        // The saved rules also open in an outage.
        let client = editor.client.with_timeout(TIMEOUT / 5);
        let status = Handle::current().block_on(client.read::<Status>("/v1/status"));
        Ok(editor.lookup(
            ("A player's rules and values", &INPUTS),
            (&fields, &CHOICES),
            editor.player_subject(&fields, &status),
            |subject| Form::new(&subject.rules.version.contents, &fields).markup(),
            |subject, kills| {
                let zone = status.as_ref().ok().and_then(|status| status.zone.as_deref());
                editor.player(subject, kills, &fields, zone)
            },
        ))
    })
    .await
}

/// Returns the time that was entered, if one was.
fn entered_ms(fields: &Fields) -> Result<Option<i64>, Failure> {
    let time = Some(field(fields, "at")).filter(|text| !text.is_empty());
    time.map(|time| instant_ms(time, field(fields, "time_zone")).map_err(Failure::usage))
        .transpose()
}

impl Editor {
    fn player_subject(
        &self,
        fields: &Fields,
        status: &Result<Status, Failure>,
    ) -> Result<Subject, Failure> {
        let (now_ms, is_by_time) =
            (plan::instant(None)?, ["", "canary"].contains(&field(fields, "rules")));
        // An invalid time is reported with the answer, below the trigger's fields.
        let at_ms = entered_ms(fields).ok().flatten().filter(|ms| *ms < now_ms);
        let at_ms =
            at_ms.or((field(fields, "rules") == "canary").then_some(now_ms)).filter(|_| is_by_time);
        let Some((at_ms, channel)) = at_ms.zip(self.channel.as_ref()) else {
            return self.subject(fields);
        };
        let past = self.past(
            channel,
            at_ms.try_into().unwrap_or(0),
            status.as_ref().map_err(Clone::clone)?,
            fields,
        )?;
        past.map_or_else(|| self.subject(fields), Ok)
    }

    fn player(
        &self,
        subject: &Subject,
        kills: &Killed,
        fields: &Fields,
        agent_zone: Option<&str>,
    ) -> Result<Html, Failure> {
        let given = |name| Some(field(fields, name)).filter(|text| !text.is_empty());
        let scope = Scope::new(given("zone").or(agent_zone), given("shard"))
            .map_err(|error| Failure::usage(error.to_string()))?;
        let now_ms = entered_ms(fields)?.map_or_else(|| plan::instant(None), Ok)?;
        let player = player_id(field(fields, "player"));
        let query = targeting::Query { scope: &scope, player, now_ms };
        let version = &subject.rules.version;
        let form = Form::new(&version.contents, fields);
        Ok(html! {
            @if let Some(event) = form.event(now_ms)? {
                @let sources = subject.channel.as_ref().and_then(|_| sources_of(&self.workspace.rules, version, Options::TRACE));
                // Until the fields have been submitted, they are the next thing to look at.
                h2 id="answer" tabindex="-1" autofocus[form.is_submitted()] { "Rules on " (event.trigger) }
                @if !form.is_submitted() { p class="notice look" { "This uses the form's initial values. Enter those of the player's event above." } }
                (player::markup(sources.as_ref().unwrap_or(&subject.rules), kills, &request(event, query))?)
            }
            (values(version, kills, query)?)
        })
    }
}

fn request(event: Event, query: targeting::Query<'_>) -> EvalRequest {
    let input = |value| match value {
        Value::Bool(value) => InputValue::Bool(value),
        value => InputValue::Text(value.to_string()),
    };
    EvalRequest {
        trigger: Some(event.trigger),
        context: event.fields.into_iter().map(|(name, value)| (name, input(value))).collect(),
        seed: event.seed,
        player: query.player,
        location: Location { zone: query.scope.zone.clone(), shard: query.scope.shard.clone() },
        now_ms: Some(query.now_ms),
        counters: event.counters,
        pity: event.pity,
        ..EvalRequest::default()
    }
}

/// Formats a value as in the rules. JSON would have milliseconds for durations and instants.
fn text(value: &ParamValue) -> String {
    match value {
        ParamValue::One(time @ (Value::Duration(_) | Value::Instant(_))) => time.to_string(),
        ParamValue::One(_) => value.to_string(),
        ParamValue::List(items) => {
            let items: Vec<_> =
                items.iter().map(|item| text(&ParamValue::One(item.clone()))).collect();
            format!("[{}]", items.join(", "))
        }
    }
}

fn values(version: &Version, kills: &Killed, query: targeting::Query<'_>) -> Result<Html, Failure> {
    let (kills, now_ms) = (Kills::new(kills.keys().cloned()), query.now_ms);
    let live = version.evaluator(false)?.with_kills(&kills);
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
        h2 { "Values" }
        p {
            "At " (instant_text(now_ms)) @if let Some(zone) = &query.scope.zone { ", in the zone " (zone) } ", "
            @if query.player == 0 { "without a player." }
            @else if groups.is_empty() { "player " (query.player) " is in no audience or arm." }
            @else { "player " (query.player) " is in " (groups.join(", ")) "." }
        }
        table id="values" class="card stacked" {
            thead { tr { th { "Parameter" } th { "Value" } th { "Why" } } }
            tbody { @for param in live.params_for(query) { tr {
                @let (has_winner, reasons) = reasons(&param.name);
                td { (param.name) }
                td { strong { (text(&param.value)) } @if let Some(unit) = &param.unit { " " (unit) } }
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
