//! The HTML page of one channel. Each section has an id, so that it can be updated on its own.

use cairn_client::escape;
use cairn_types::kills::KILL_PREFIX;
use cairn_types::requests::{RequestStats, ServiceStats};
use cairn_types::text::sanitize;
use maud::{DOCTYPE, Html, html};

use crate::actions::{Action, buttons};
use crate::frame;
use crate::heat::heat_map;
use crate::parts::{authorship, bar, sentence};
use crate::view::{
    Change, Fleet, Health, NodeState, Problem, Propagation, Release, Timestamp, View, Zone, ago,
    format_duration, grouped,
};
use crate::{timeline, traffic};

/// Maximum number of nodes named in a list.
const SHOWN_MAX: usize = 8;
/// Number of generations shown initially. Older generations are collapsed.
const HISTORY_SHOWN: usize = 6;
/// Number of versions with a distinct color.
const COLOURS: usize = 4;

/// Rendering context: the page's mount point, operator controls and connection state.
#[derive(Clone, Debug, Default)]
pub struct PageContext {
    /// URL prefix: empty, or `/console`.
    pub base: String,
    /// `None` on an agent's read-only page.
    pub controls: Option<Controls>,
    /// Set while the agent is unreachable.
    pub outage: Option<Outage>,
}

#[derive(Clone, Debug, Default)]
pub struct Controls {
    /// The error that makes the signing key unusable.
    pub key_error: Option<String>,
    /// Whether the console has a rule directory to edit.
    pub has_editor: bool,
    /// Recently submitted actions, newest first.
    pub submissions: Vec<Submission>,
}

impl Controls {
    /// Returns whether a submitted action is still running.
    #[must_use]
    pub fn is_busy(&self) -> bool {
        self.submissions.iter().any(|submission| matches!(submission.outcome, Outcome::Running))
    }
}

/// An action submitted through a form.
#[derive(Clone, Debug)]
pub struct Submission {
    /// The equivalent command line.
    pub command: String,
    pub outcome: Outcome,
    /// The warnings that the command has printed so far.
    pub warnings: Vec<String>,
}

#[derive(Clone, Debug)]
pub enum Outcome {
    Running,
    /// Succeeded, with the duration in milliseconds.
    Done(u64),
    /// Failed, with the error message and an optional hint.
    Failed(String, Option<String>),
}

/// A period in which the agent is unreachable.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Outage {
    pub since: Timestamp,
    pub reason: String,
}

#[must_use]
pub fn page(view: &View, ctx: &PageContext) -> String {
    let query = format!("channel={}", escape(&view.channel));
    let base = &ctx.base;
    let sections = sections(view, ctx);
    let select = |ids: &[&str]| {
        let selected = sections.iter().filter(|(id, _)| ids.contains(id));
        Html::from_already_escaped(
            selected.map(|(_, section)| section.as_str()).collect::<String>(),
        )
    };
    let frame = frame::Frame {
        base,
        path: "/",
        channel: &view.channel,
        channels: &view.channels,
        has_controls: ctx.controls.is_some(),
        has_editor: ctx.controls.as_ref().is_some_and(|controls| controls.has_editor),
    };
    let page = html! {
        (DOCTYPE)
        html lang="en" {
            (head(&title(view, ctx), base, true))
            body data-live=(format!("{base}/live?{query}")) {
                a class="skip" href="#verdict" { "Skip to the summary" }
                header { (frame.markup(&html! { p id="live" role="status" { "as of " (clock(&view.now_ms)) } })) }
                main {
                    div role="status" { (select(&["verdict"])) }
                    (select(&["acts", "deeds"]))
                    div class="columns" {
                        div { (select(&["troubles", "release", "awaiting", "fleet", "running", "off", "timeline", "traffic"])) }
                        div { (select(&["history", "news"])) }
                    }
                }
            }
        }
    };
    text(page)
}

/// Serializes markup with control characters escaped. Only user input can contain them.
fn text(markup: Html) -> String {
    sanitize(&markup.into_string()).into_owned()
}

/// Renders a secondary page, such as a form or an error. For `refresh`, see `head`.
#[must_use]
pub fn subpage(title: &str, base: &str, refresh: bool, body: &Html) -> String {
    text(html! {
        (DOCTYPE)
        html lang="en" {
            (head(title, base, refresh))
            body {
                a class="skip" href="#content" { "Skip to the content" }
                header {}
                main id="content" class="sheet" { (body) }
            }
        }
    })
}

/// Fills the empty header of a [`subpage`]. Users' text cannot contain it, because `maud` escapes that.
#[must_use]
pub fn with_frame(page: &str, frame: &frame::Frame<'_>) -> String {
    page.replacen("<header></header>", &text(html! { header { (frame.markup(&html! {})) } }), 1)
}

/// Renders `<head>`. With `refresh`, browsers without JavaScript reload the page every few seconds.
fn head(title: &str, base: &str, refresh: bool) -> Html {
    html! {
        head {
            meta charset="utf-8";
            meta name="viewport" content="width=device-width, initial-scale=1";
            title { (title) }
            link rel="stylesheet" href=(format!("{base}/style.css"));
            link rel="icon" href="data:,";
            script src=(format!("{base}/live.js")) defer {}
            @if refresh { noscript { meta http-equiv="refresh" content="5"; } }
        }
    }
}

/// Returns the tab title, which starts with the health symbol.
#[must_use]
pub fn title(view: &View, ctx: &PageContext) -> String {
    let sign = if ctx.outage.is_some() { "?" } else { view.headline.health.symbol() };
    format!("{sign} {} – Cairn", view.channel)
}

/// Renders all sections with their ids, in page order.
#[must_use]
pub fn sections(view: &View, ctx: &PageContext) -> Vec<(&'static str, String)> {
    let all = [
        ("verdict", headline(view, ctx.outage.as_ref())),
        ("acts", action_bar(view, ctx)),
        ("deeds", submissions(view, ctx)),
        ("troubles", problems(view)),
        ("release", release(view.release.as_ref())),
        ("fleet", fleet(&view.fleet, view.propagation.as_ref())),
        ("awaiting", awaiting_approval(view, ctx)),
        ("running", running_overrides(view, ctx)),
        ("off", kill_switches(view, ctx)),
        ("timeline", view.timeline.as_ref().map(timeline::section).unwrap_or_default()),
        ("traffic", traffic::section(view)),
        ("history", history(view, ctx)),
        ("news", activity(view)),
    ];
    // An empty section leaves a hidden placeholder for later updates.
    let or_placeholder = |id: &str, section: String| match section.is_empty() {
        true => text(html! { section id=(id) hidden {} }),
        false => section,
    };
    all.into_iter().map(|(id, section)| (id, or_placeholder(id, text(section)))).collect()
}

fn health_class(health: Health) -> &'static str {
    match health {
        Health::Healthy => "well",
        Health::Progressing => "moving",
        Health::Warning => "look",
        Health::Critical => "act",
    }
}

fn headline(view: &View, outage: Option<&Outage>) -> Html {
    let headline = &view.headline;
    let (health, sign) = match outage {
        Some(_) => ("lost", "?"),
        None => (health_class(headline.health), headline.health.symbol()),
    };
    html! {
        section id="verdict" class=(health) tabindex="-1" {
            span class="sign" aria-hidden="true" { (sign) }
            @if let Some(outage) = outage {
                h1 { "Stale: " (view.agent) " has not responded since " (clock(&outage.since.ms)) "." }
                p { "Live versions keep serving. The data below is from that time." }
                p class="soft" { "Cause: " (outage.reason) }
                p class="soft" { "Last known status: " (headline.sentence) }
            } @else {
                h1 { (headline.sentence) }
                p { (sentence(&headline.advice)) }
                @if !headline.notes.is_empty() { ul { @for one in &headline.notes { li { (one) } } } }
            }
        }
    }
}

fn form_url(ctx: &PageContext, view: &View, action: Action) -> String {
    format!("{}/do/{}?channel={}", ctx.base, action.slug(), escape(&view.channel))
}

fn action_bar(view: &View, ctx: &PageContext) -> Html {
    let Some(controls) = &ctx.controls else {
        return html! {
            section id="acts" {
                p class="soft" {
                    "This page is read-only. Run " code { "cairn console" }
                    " on your own machine to make changes with your key."
                }
            }
        };
    };
    let links = html! { @if controls.has_editor { a class="button" id="edit" href="/edit" { "Edit rules…" } } };
    let main = match &view.release {
        Some(release) if release.fails => Action::Rollback,
        _ if view.frozen => Action::Unfreeze,
        Some(release) if release.paused => Action::Resume,
        Some(_) => Action::Promote,
        None => Action::Release,
    };
    if let Some(reason) = &controls.key_error {
        return html! { section id="acts" { p class="soft" { (sentence(reason)) } (links) } };
    }
    html! {
        section id="acts" aria-label="Actions" {
            @for item in buttons(view) {
                @match item.blocked {
                    Some(reason) => span class="button blocked" { (item.title) small { (reason) } }
                    None => a.button.main[item.action == main] id=(format!("do-{}", item.action.slug())) href=(form_url(ctx, view, item.action)) {
                        (item.title) "…"
                    }
                }
            }
            (links)
        }
    }
}

fn submissions(view: &View, ctx: &PageContext) -> Html {
    let is_here = |one: &&Submission| {
        one.command.rsplit_once(" --channel=").is_none_or(|(_, channel)| channel == view.channel)
    };
    let all = ctx.controls.iter().flat_map(|controls| &controls.submissions);
    let submissions: Vec<&Submission> = all.filter(is_here).collect();
    if submissions.is_empty() {
        return html! {};
    }
    html! {
        section id="deeds" aria-label="Recent actions" {
            ul {
                @for submission in submissions {
                    @match &submission.outcome {
                        Outcome::Running => li class="moving" { "↻ in progress: " code { (submission.command) } }
                        Outcome::Done(took) => li class="well" {
                            "✓ done in " (format_duration(*took)) ": " code { (submission.command) }
                        }
                        Outcome::Failed(reason, hint) => li class="act" {
                            "✗ failed: " code { (submission.command) }
                            p { (reason) @if let Some(hint) = hint { br; (sentence(hint)) } }
                        }
                    }
                    @for warning in &submission.warnings { li class="act" { "Warning: " (warning) } }
                }
            }
        }
    }
}

fn problems(view: &View) -> Html {
    if view.problems.is_empty() && view.warnings.is_empty() {
        return html! {};
    }
    html! {
        section id="troubles" {
            @for (heading, all) in [("Problems", &view.problems), ("Warnings", &view.warnings)] {
                @if !all.is_empty() { h2 { (heading) } }
                @for problem in all { (problem_item(problem, view.now_ms)) }
            }
        }
    }
}

fn problem_item(problem: &Problem, now_ms: u64) -> Html {
    html! {
        article {
            h3 { (problem.summary) }
            @if problem.since_ms > 0 {
                p class="soft" { code { (problem.code) } ", first seen " (ago(now_ms.saturating_sub(problem.since_ms))) }
            }
            @if !problem.affected.is_empty() {
                ul {
                    @for node in problem.affected.iter().take(SHOWN_MAX) {
                        li { strong { (node.name) } @if !node.detail.is_empty() { ": " (node.detail) } }
                    }
                    @let shown = problem.affected.len().min(SHOWN_MAX);
                    @if problem.count > shown { li { "and " (grouped(problem.count - shown)) " more" } }
                }
            }
            p { (sentence(&problem.remedy)) }
        }
    }
}

/// Shows each program's requests. A column for each side keeps the table narrow enough for a phone.
fn services(all: &[ServiceStats]) -> Html {
    html! {
        @for service in all {
            table class="service" {
                thead { tr { th { (service.program) } th { "canaries" } th { "baseline" } } }
                tbody {
                    @let cells = service.canaries.cells().into_iter().zip(service.baseline.cells());
                    @for (heading, (canaries, baseline)) in RequestStats::HEADINGS.into_iter().zip(cells) {
                        tr { th scope="row" { (heading) } td { (canaries) } td { (baseline) } }
                    }
                }
            }
        }
    }
}

fn release(release: Option<&Release>) -> Html {
    let Some(release) = release else { return html! {} };
    html! {
        section id="release" {
            h2 { "Rollout of " (release.version) }
            ol class="steps" {
                @for (index, step) in release.steps.iter().enumerate() {
                    @let (class, state) = match (index + 1).cmp(&release.step) {
                        std::cmp::Ordering::Less => ("done", "done"),
                        std::cmp::Ordering::Equal if release.fails => ("now fails", "failing"),
                        std::cmp::Ordering::Equal if release.paused => ("now", "paused"),
                        std::cmp::Ordering::Equal => ("now", "current"),
                        std::cmp::Ordering::Greater => ("next", "pending"),
                    };
                    li class=(class) aria-current=[(index + 1 == release.step).then_some("step")] {
                        strong { (step) } " " span { (state) }
                    }
                }
            }
            p { (release.detail) }
            @if let Some(healthy_ms) = release.healthy_ms.filter(|_| release.bake_ms > 0 && !release.fails) {
                @let healthy_ms = healthy_ms.min(release.bake_ms);
                p class="bake" {
                    progress max=(release.bake_ms) value=(healthy_ms)
                        aria-label="Bake time of this step" {}
                    " healthy for " (format_duration(healthy_ms)) " of " (format_duration(release.bake_ms))
                }
            }
            (services(&release.services))
            p class="soft" {
                "The other nodes stay on " (release.from) ". "
                @for gate in &release.gates { (gate) " " }
            }
        }
    }
}

/// Returns the CSS class for a version's color.
fn colour(index: usize) -> String {
    format!("v{}", index.min(COLOURS))
}

fn fleet(fleet: &Fleet, propagation: Option<&Propagation>) -> Html {
    html! {
        section id="fleet" {
            h2 { "Fleet" }
            p class="legend" {
                @for (index, version) in fleet.versions.iter().enumerate().take(COLOURS) {
                    @let count: usize = fleet.zones.iter().filter_map(|zone| zone.serving.get(index)).sum();
                    span { i class=(colour(index)) {} (version) " on " (grouped(count)) }
                }
                @if fleet.versions.len() > COLOURS {
                    span { i class=(colour(COLOURS)) {} "others" }
                }
            }
            @if fleet.nodes == 0 { p { "No node serves this channel yet." } }
            ul class="zones" { @for zone in &fleet.zones { (zone_item(zone, fleet)) } }
            @if let Some(propagation) = propagation { p class="soft" { (propagation_text(propagation)) } (heat_map(propagation, &fleet.zones)) }
        }
    }
}

fn zone_item(zone: &Zone, fleet: &Fleet) -> Html {
    let mut parts: Vec<(String, f64)> = zone
        .serving
        .iter()
        .enumerate()
        .map(|(index, count)| (colour(index), *count as f64))
        .collect();
    parts.push(("silent".to_owned(), zone.inactive as f64));
    let served = zone.serving.iter().zip(&fleet.versions).filter(|(count, _)| **count > 0);
    let mut labels: Vec<String> =
        served.map(|(count, version)| format!("{} on {version}", grouped(*count))).collect();
    if zone.inactive > 0 {
        labels.push(format!("{} not serving", grouped(zone.inactive)));
    }
    html! {
        li {
            strong { @if zone.name.is_empty() { "all nodes" } @else { (zone.name) } }
            @if !fleet.versions.is_empty() { (bar(&parts)) }
            span class="figures" {
                @if fleet.versions.is_empty() { "waiting for the first version" } @else { (labels.join(", ")) }
                @if zone.unhealthy > 0 { ", " b { (grouped(zone.unhealthy)) " unhealthy" } }
                @if let Some(ms) = zone.reached_ms { span class="soft" { " · propagated in " (format_duration(ms)) } }
            }
            @if !zone.named.is_empty() {
                ul class="nodes" {
                    @for node in &zone.named {
                        li class=(state_class(node.state)) {
                            i aria-hidden="true" { (node.state.symbol()) }
                            (node.name)
                            span class="unseen" { " " (node.state.label()) }
                        }
                    }
                }
            }
        }
    }
}

fn state_class(state: NodeState) -> &'static str {
    match state {
        NodeState::UpToDate => "serves",
        NodeState::Baseline => "outside",
        NodeState::Updating | NodeState::Pending => "coming",
        NodeState::Unhealthy => "unwell",
        NodeState::Failing => "fails",
        NodeState::Down => "down",
    }
}

/// Describes the newest generation's propagation times.
#[must_use]
pub fn propagation_text(propagation: &Propagation) -> String {
    let generation = propagation.generation;
    let within = |ms: Option<u64>, group: &str| {
        ms.map(|ms| format!("{group} within {}", format_duration(ms)))
    };
    // All nodes may have arrived within a single poll.
    let times = match propagation.half_ms == propagation.all_ms {
        true => [None, None, within(propagation.all_ms, "all nodes")],
        false => [
            within(propagation.half_ms, "50% of nodes"),
            within(propagation.most_ms, "99%"),
            within(propagation.all_ms, "all"),
        ],
    };
    let times: Vec<String> = times.into_iter().flatten().collect();
    match times.is_empty() {
        true => {
            format!(
                "Generation {generation} has reached {} of {} nodes.",
                propagation.reached, propagation.nodes
            )
        }
        false => format!("Generation {generation} reached {}.", times.join(", ")),
    }
}

fn can_sign(ctx: &PageContext) -> bool {
    ctx.controls.as_ref().is_some_and(|controls| controls.key_error.is_none())
}

fn awaiting_approval(view: &View, ctx: &PageContext) -> Html {
    let all = &view.awaiting_approval;
    html! { @if !all.is_empty() { section id="awaiting" {
        h2 { "Awaiting approval" }
        @for one in all.iter().take(SHOWN_MAX) { article {
            h3 { (one.version) }
            p { (authorship(&one.authorship)) }
            @if can_sign(ctx) {
                a class="button" href=(format!("{}&version={}", form_url(ctx, view, Action::Release), escape(&one.version))) {
                    "Review " (one.version) "…"
                }
            }
        } }
        @if all.len() > SHOWN_MAX { p { "and " (all.len() - SHOWN_MAX) " older" } }
    } } }
}

fn running_overrides(view: &View, ctx: &PageContext) -> Html {
    html! { @if !view.overrides.is_empty() { section id="running" {
        h2 { "Running overrides" }
        @for one in &view.overrides { article {
            p { (one) span class="soft" { ", in " (one.version) } }
            @if can_sign(ctx) {
                a class="button" href=(format!("{}&rule={}", form_url(ctx, view, Action::Kill), escape(&format!("{KILL_PREFIX}{}", one.param)))) {
                    "Disable the overrides of " (one.param) "…"
                }
            }
        } }
    } } }
}

fn kill_switches(view: &View, ctx: &PageContext) -> Html {
    html! {
        section id="off" {
            h2 { "Kill switches" }
            @if view.kill_switches.is_empty() { p class="soft" { "No rules are disabled." } }
            @for kill in &view.kill_switches {
                article {
                    h3 { (kill.rule) }
                    p { "“" (kill.reason) "” " span class="soft" {
                        (kill.actor) ", " (since(&kill.at, view.now_ms))
                        @if let Some(until) = &kill.until { ", expires at " (clock(&until.ms)) }
                    } }
                    p {
                        "Disabled on " (grouped(kill.confirmed)) " of " (grouped(kill.nodes)) " nodes"
                        @if !kill.behind.is_empty() {
                            ", pending on " (kill.behind.iter().take(SHOWN_MAX).cloned().collect::<Vec<_>>().join(", "))
                        }
                        "."
                    }
                    @if can_sign(ctx) {
                        a class="button" href=(format!("{}&rule={}", form_url(ctx, view, Action::Unkill), escape(&kill.rule))) {
                            "Enable " (kill.rule) "…"
                        }
                    }
                }
            }
        }
    }
}

fn history(view: &View, ctx: &PageContext) -> Html {
    let (shown, rest) = view.history.split_at(view.history.len().min(HISTORY_SHOWN));
    html! {
        section id="history" {
            h2 { "History" }
            @if shown.is_empty() { p class="soft" { "No history yet." } }
            ol class="history" { @for change in shown { (change_item(change, view, ctx)) } }
            @if !rest.is_empty() {
                details id="older" {
                    summary { (rest.len()) " older" }
                    ol class="history" { @for change in rest { (change_item(change, view, ctx)) } }
                }
            }
        }
    }
}

fn change_item(change: &Change, view: &View, ctx: &PageContext) -> Html {
    html! {
        li {
            p {
                strong { (change.version) }
                @if let Some(step) = &change.step { ", " (step) }
                @if change.break_glass { ", break-glass" }
                @if change.frozen { ", frozen" }
                " " span class="soft" { (since(&change.at, view.now_ms)) }
            }
            p { "“" (change.reason) "”" }
            p class="soft" {
                @if let Some(key) = &change.signed_by { "Signed by " strong { (key) } " · " }
                (authorship(&change.authorship))
            }
            p class="soft" {
                "Actor: " (change.actor) " via " (change.writer) ", generation " (change.generation)
                @if let Some(before) = change.before.as_ref().filter(|_| ctx.controls.is_some()) {
                    " · "
                    a href=(format!("{}/changes?channel={}&old={}&new={}", ctx.base,
                        escape(&view.channel), escape(before), escape(&change.version))) {
                        "changes from " (before)
                    }
                    @if ctx.controls.as_ref().is_some_and(|controls| controls.has_editor) {
                        " · "
                        a href=(format!("/edit/history?old={}&new={}", escape(before), escape(&change.version))) { "former values" }
                    }
                }
            }
        }
    }
}

fn activity(view: &View) -> Html {
    html! {
        section id="news" {
            h2 { "Activity" }
            p class="soft" {
                "Game events: " (grouped(view.events.rate)) " per second, " (grouped(view.events.count))
                " since " (view.agent) " started."
            }
            @if view.activity.is_empty() { p class="soft" { "No other activity." } }
            ol class="news" {
                @for one in &view.activity { li { time datetime=(one.at.utc) { (clock(&one.at.ms)) } " " (one.text) } }
            }
        }
    }
}

fn since(at: &Timestamp, now_ms: u64) -> Html {
    html! { time datetime=(at.utc) title=(at.utc) { (ago(now_ms.saturating_sub(at.ms))) } }
}

/// Formats the time of day in UTC.
fn clock(ms: &u64) -> String {
    let seconds = ms / 1_000 % 86_400;
    format!("{:02}:{:02}:{:02} UTC", seconds / 3_600, seconds / 60 % 60, seconds % 60)
}
