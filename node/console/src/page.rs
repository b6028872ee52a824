//! The HTML page of one channel. Each section has an id, so that it can be updated on its own.

use cairn_client::escape;
use cairn_types::text::sanitize;
use maud::{DOCTYPE, Markup, PreEscaped, html};

use crate::actions::{Act, offers};
use crate::heat::heat_map;
use crate::parts::{bar, sentence};
use crate::traffic;
use crate::view::{
    Change, Fleet, Mood, Release, Spread, Stage, Trouble, View, When, Zone, ago, grouped, lasting,
};

/// Of one kind on the page; the rest is counted.
const SHOWN_MAX: usize = 8;
/// Generations that are shown at once; the others can be opened.
const HISTORY_SHOWN: usize = 6;
/// Versions with a colour of their own.
const COLOURS: usize = 4;

/// Where a page is, and what can be done from it.
#[derive(Clone, Debug, Default)]
pub struct Frame {
    /// What stands before every address: empty, or `/console`.
    pub base: String,
    /// None on an agent's own page.
    pub desk: Option<Desk>,
    /// Set while the agent does not answer.
    pub lost: Option<Lost>,
}

/// An operator's side of the page.
#[derive(Clone, Debug, Default)]
pub struct Desk {
    /// Why nothing can be signed.
    pub keyless: Option<String>,
    /// What was asked for from here, newest first.
    pub deeds: Vec<Deed>,
}

impl Desk {
    /// Whether something that was asked for is under way.
    #[must_use]
    pub fn is_busy(&self) -> bool {
        self.deeds.iter().any(|deed| matches!(deed.outcome, Outcome::Running))
    }
}

/// Something that was asked for.
#[derive(Clone, Debug)]
pub struct Deed {
    /// The same as a command.
    pub command: String,
    /// How it went.
    pub outcome: Outcome,
}

/// How something went.
#[derive(Clone, Debug)]
pub enum Outcome {
    /// It is not over.
    Running,
    /// It is done, after so many milliseconds.
    Done(u64),
    /// It is not done: why, and what to do.
    Failed(String, Option<String>),
}

/// An agent that does not answer.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Lost {
    /// Since when.
    pub since: When,
    /// Why, as far as it is known.
    pub reason: String,
}

/// The whole page.
#[must_use]
pub fn page(view: &View, frame: &Frame) -> String {
    let query = format!("channel={}", escape(&view.channel));
    let base = &frame.base;
    let sections = sections(view, frame);
    let of = |ids: &[&str]| {
        let wanted = sections.iter().filter(|(id, _)| ids.contains(id));
        PreEscaped(wanted.map(|(_, section)| section.as_str()).collect::<String>())
    };
    let page = html! {
        (DOCTYPE)
        html lang="en" {
            (head(&title(view, frame), base, true))
            body data-live=(format!("{base}/live?{query}")) {
                a class="skip" href="#verdict" { "Skip to the summary" }
                header {
                    strong { "Cairn" }
                    nav aria-label="Channels" {
                        @for channel in &view.channels {
                            a href=(format!("{base}/?channel={}", escape(channel)))
                                aria-current=[(*channel == view.channel).then_some("page")] { (channel) }
                        }
                    }
                    p id="live" role="status" { "as of " (clock(&view.now_ms)) }
                }
                main {
                    div role="status" { (of(&["verdict"])) }
                    (of(&["acts", "deeds"]))
                    div class="columns" {
                        div { (of(&["troubles", "release", "fleet", "off", "traffic"])) }
                        div { (of(&["history", "news"])) }
                    }
                }
            }
        }
    };
    text(&page)
}

/// Markup as it is sent. It has no control characters of its own: those that somebody wrote are shown as text.
fn text(markup: &Markup) -> String {
    sanitize(&markup.0).into_owned()
}

/// A page beside the main one, with a way back to it; `again` for one that is worth loading again.
#[must_use]
pub fn beside(title: &str, base: &str, again: bool, body: &Markup) -> String {
    text(&html! {
        (DOCTYPE)
        html lang="en" {
            (head(title, base, again))
            body { main class="sheet" { (body) } }
        }
    })
}

/// The head of a page that is served. `again`: without scripts it is loaded again every few seconds.
fn head(title: &str, base: &str, again: bool) -> Markup {
    html! {
        head {
            meta charset="utf-8";
            meta name="viewport" content="width=device-width, initial-scale=1";
            title { (title) }
            link rel="stylesheet" href=(format!("{base}/style.css"));
            link rel="icon" href="data:,";
            script src=(format!("{base}/live.js")) defer {}
            @if again { noscript { meta http-equiv="refresh" content="5"; } }
        }
    }
}

/// What a tab is called: it tells how things are without being opened.
#[must_use]
pub fn title(view: &View, frame: &Frame) -> String {
    let sign = if frame.lost.is_some() { "?" } else { view.verdict.mood.sign() };
    format!("{sign} {} – Cairn", view.channel)
}

/// Every section by its id, in the order of the page.
#[must_use]
pub fn sections(view: &View, frame: &Frame) -> Vec<(&'static str, String)> {
    let all = [
        ("verdict", verdict(view, frame.lost.as_ref())),
        ("acts", acts(view, frame)),
        ("deeds", deeds(frame)),
        ("troubles", troubles(view)),
        ("release", release(view.release.as_ref())),
        ("fleet", fleet(&view.fleet, view.spread.as_ref())),
        ("off", off(view, frame)),
        ("traffic", traffic::section(view)),
        ("history", history(view, frame)),
        ("news", news(view)),
    ];
    // One that is empty keeps its place, for what comes later.
    let placed = |id: &str, section: Markup| match section.0.is_empty() {
        true => html! { section id=(id) hidden {} },
        false => section,
    };
    all.into_iter().map(|(id, section)| (id, text(&placed(id, section)))).collect()
}

fn mood_class(mood: Mood) -> &'static str {
    match mood {
        Mood::Well => "well",
        Mood::Moving => "moving",
        Mood::Look => "look",
        Mood::Act => "act",
    }
}

fn verdict(view: &View, lost: Option<&Lost>) -> Markup {
    let verdict = &view.verdict;
    let (mood, sign) = match lost {
        Some(_) => ("lost", "?"),
        None => (mood_class(verdict.mood), verdict.mood.sign()),
    };
    html! {
        section id="verdict" class=(mood) tabindex="-1" {
            span class="sign" aria-hidden="true" { (sign) }
            @if let Some(lost) = lost {
                h1 { "Stale: " (view.agent) " has not responded since " (clock(&lost.since.ms)) "." }
                p { "Live versions keep serving. The data below is from that time." }
                p class="soft" { "Cause: " (lost.reason) }
                p class="soft" { "Last known status: " (verdict.sentence) }
            } @else {
                h1 { (verdict.sentence) }
                p { (sentence(&verdict.todo)) }
                @if !verdict.also.is_empty() { ul { @for one in &verdict.also { li { (one) } } } }
            }
        }
    }
}

/// The address of the form of an act.
fn form(frame: &Frame, view: &View, act: Act) -> String {
    format!("{}/do/{}?channel={}", frame.base, act.slug(), escape(&view.channel))
}

fn acts(view: &View, frame: &Frame) -> Markup {
    let Some(desk) = &frame.desk else {
        return html! {
            section id="acts" {
                p class="soft" {
                    "This page is read-only. Run " code { "cairn console" }
                    " on your own machine to make changes with your key."
                }
            }
        };
    };
    if let Some(why) = &desk.keyless {
        return html! { section id="acts" { p class="soft" { (sentence(why)) } } };
    }
    html! {
        section id="acts" aria-label="Actions" {
            @for offer in offers(view) {
                @match offer.blocked {
                    Some(why) => span class="button blocked" { (offer.title) small { (why) } }
                    None => a class="button" id=(format!("do-{}", offer.act.slug())) href=(form(frame, view, offer.act)) {
                        (offer.title) "…"
                    }
                }
            }
        }
    }
}

fn deeds(frame: &Frame) -> Markup {
    let deeds = frame.desk.as_ref().map_or(&[][..], |desk| &desk.deeds);
    if deeds.is_empty() {
        return html! {};
    }
    html! {
        section id="deeds" aria-label="Recent actions" {
            ul {
                @for deed in deeds {
                    @match &deed.outcome {
                        Outcome::Running => li class="moving" { "↻ in progress: " code { (deed.command) } }
                        Outcome::Done(took) => li class="well" {
                            "✓ done in " (lasting(*took)) ": " code { (deed.command) }
                        }
                        Outcome::Failed(why, hint) => li class="act" {
                            "✗ failed: " code { (deed.command) }
                            p { (why) @if let Some(hint) = hint { br; (sentence(hint)) } }
                        }
                    }
                }
            }
        }
    }
}

fn troubles(view: &View) -> Markup {
    if view.troubles.is_empty() {
        return html! {};
    }
    html! {
        section id="troubles" {
            h2 { "Problems" }
            @for trouble in &view.troubles { (one_trouble(trouble, view.now_ms)) }
        }
    }
}

fn one_trouble(trouble: &Trouble, now_ms: u64) -> Markup {
    html! {
        article {
            h3 { (trouble.what) }
            p class="soft" { "first seen " (ago(now_ms.saturating_sub(trouble.since_ms))) }
            @if !trouble.who.is_empty() {
                ul {
                    @for who in trouble.who.iter().take(SHOWN_MAX) {
                        li { strong { (who.name) } @if !who.detail.is_empty() { ": " (who.detail) } }
                    }
                    @let shown = trouble.who.len().min(SHOWN_MAX);
                    @if trouble.count > shown { li { "and " (grouped(trouble.count - shown)) " more" } }
                }
            }
            p { (sentence(&trouble.todo)) }
        }
    }
}

fn release(release: Option<&Release>) -> Markup {
    let Some(release) = release else { return html! {} };
    html! {
        section id="release" {
            h2 { "Rollout of " (release.version) }
            ol class="steps" {
                @for (index, step) in release.steps.iter().enumerate() {
                    @let (class, word) = match (index + 1).cmp(&release.step) {
                        std::cmp::Ordering::Less => ("done", "done"),
                        std::cmp::Ordering::Equal if release.fails => ("now fails", "failing"),
                        std::cmp::Ordering::Equal if release.paused => ("now", "paused"),
                        std::cmp::Ordering::Equal => ("now", "current"),
                        std::cmp::Ordering::Greater => ("next", "pending"),
                    };
                    li class=(class) aria-current=[(index + 1 == release.step).then_some("step")] {
                        strong { (step) } " " span { (word) }
                    }
                }
            }
            p { (release.detail) }
            @if let Some(held) = release.held_ms.filter(|_| release.bake_ms > 0 && !release.fails) {
                @let held = held.min(release.bake_ms);
                p class="bake" {
                    progress max=(release.bake_ms) value=(held)
                        aria-label="Bake time of this step" {}
                    " healthy for " (lasting(held)) " of " (lasting(release.bake_ms))
                }
            }
            p class="soft" {
                "The other nodes stay on " (release.from) ". "
                @for gate in &release.gates { (gate) " " }
            }
        }
    }
}

/// The class of a version's colour.
fn colour(index: usize) -> String {
    format!("v{}", index.min(COLOURS))
}

fn fleet(fleet: &Fleet, spread: Option<&Spread>) -> Markup {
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
            ul class="zones" { @for zone in &fleet.zones { (one_zone(zone, fleet)) } }
            @if let Some(spread) = spread { p class="soft" { (spread_words(spread)) } (heat_map(spread, &fleet.zones)) }
        }
    }
}

fn one_zone(zone: &Zone, fleet: &Fleet) -> Markup {
    let mut parts: Vec<(String, f64)> = zone
        .serving
        .iter()
        .enumerate()
        .map(|(index, count)| (colour(index), *count as f64))
        .collect();
    parts.push(("silent".to_owned(), zone.silent as f64));
    let served = zone.serving.iter().zip(&fleet.versions).filter(|(count, _)| **count > 0);
    let mut words: Vec<String> =
        served.map(|(count, version)| format!("{} on {version}", grouped(*count))).collect();
    if zone.silent > 0 {
        words.push(format!("{} not serving", grouped(zone.silent)));
    }
    html! {
        li {
            strong { @if zone.name.is_empty() { "all nodes" } @else { (zone.name) } }
            @if !fleet.versions.is_empty() { (bar(&parts)) }
            span class="figures" {
                @if fleet.versions.is_empty() { "waiting for the first version" } @else { (words.join(", ")) }
                @if zone.unwell > 0 { ", " b { (grouped(zone.unwell)) " unhealthy" } }
                @if let Some(ms) = zone.reached_ms { span class="soft" { " · propagated in " (lasting(ms)) } }
            }
            @if !zone.named.is_empty() {
                ul class="nodes" {
                    @for node in &zone.named {
                        li class=(stage_class(node.stage)) {
                            i aria-hidden="true" { (node.stage.sign()) }
                            (node.name)
                            span class="unseen" { " " (node.stage.word()) }
                        }
                    }
                }
            }
        }
    }
}

fn stage_class(stage: Stage) -> &'static str {
    match stage {
        Stage::Serves => "serves",
        Stage::Outside => "outside",
        Stage::Coming => "coming",
        Stage::Unwell => "unwell",
        Stage::Fails => "fails",
        Stage::Down => "down",
    }
}

/// How fast the newest generation got round.
#[must_use]
pub fn spread_words(spread: &Spread) -> String {
    let generation = spread.generation;
    let within = |ms: Option<u64>, who: &str| ms.map(|ms| format!("{who} within {}", lasting(ms)));
    // One look may have found all of them.
    let times = match spread.half_ms == spread.all_ms {
        true => [None, None, within(spread.all_ms, "all nodes")],
        false => [
            within(spread.half_ms, "50% of nodes"),
            within(spread.most_ms, "99%"),
            within(spread.all_ms, "all"),
        ],
    };
    let times: Vec<String> = times.into_iter().flatten().collect();
    match times.is_empty() {
        true => {
            format!(
                "Generation {generation} has reached {} of {} nodes.",
                spread.reached, spread.nodes
            )
        }
        false => format!("Generation {generation} reached {}.", times.join(", ")),
    }
}

fn off(view: &View, frame: &Frame) -> Markup {
    html! {
        section id="off" {
            h2 { "Kill switches" }
            @if view.off.is_empty() { p class="soft" { "No rules are disabled." } }
            @for off in &view.off {
                article {
                    h3 { (off.rule) }
                    p { "“" (off.reason) "” " span class="soft" {
                        (off.actor) ", " (since(&off.at, view.now_ms))
                        @if let Some(until) = &off.until { ", expires at " (clock(&until.ms)) }
                    } }
                    p {
                        "Disabled on " (grouped(off.confirmed)) " of " (grouped(off.nodes)) " nodes"
                        @if !off.behind.is_empty() {
                            ", pending on " (off.behind.iter().take(SHOWN_MAX).cloned().collect::<Vec<_>>().join(", "))
                        }
                        "."
                    }
                    @if frame.desk.as_ref().is_some_and(|desk| desk.keyless.is_none()) {
                        a class="button" href=(format!("{}&rule={}", form(frame, view, Act::Unkill), escape(&off.rule))) {
                            "Enable " (off.rule) "…"
                        }
                    }
                }
            }
        }
    }
}

fn history(view: &View, frame: &Frame) -> Markup {
    let (shown, rest) = view.history.split_at(view.history.len().min(HISTORY_SHOWN));
    html! {
        section id="history" {
            h2 { "History" }
            @if shown.is_empty() { p class="soft" { "No history yet." } }
            ol class="history" { @for change in shown { (one_change(change, view, frame)) } }
            @if !rest.is_empty() {
                details id="older" {
                    summary { (rest.len()) " older" }
                    ol class="history" { @for change in rest { (one_change(change, view, frame)) } }
                }
            }
        }
    }
}

fn one_change(change: &Change, view: &View, frame: &Frame) -> Markup {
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
                (change.actor) " via " (change.writer) ", generation " (change.generation)
                @if let Some(before) = change.before.as_ref().filter(|_| frame.desk.is_some()) {
                    " · "
                    a href=(format!("{}/changes?channel={}&old={}&new={}", frame.base,
                        escape(&view.channel), escape(before), escape(&change.version))) {
                        "changes from " (before)
                    }
                }
            }
        }
    }
}

fn news(view: &View) -> Markup {
    html! {
        section id="news" {
            h2 { "Activity" }
            p class="soft" {
                "Game events: " (grouped(view.events.rate)) " per second, " (grouped(view.events.count))
                " since " (view.agent) " started."
            }
            @if view.news.is_empty() { p class="soft" { "No other activity." } }
            ol class="news" {
                @for one in &view.news { li { time datetime=(one.at.utc) { (clock(&one.at.ms)) } " " (one.text) } }
            }
        }
    }
}

fn since(at: &When, now_ms: u64) -> Markup {
    html! { time datetime=(at.utc) title=(at.utc) { (ago(now_ms.saturating_sub(at.ms))) } }
}

/// The time of day in UTC.
fn clock(ms: &u64) -> String {
    let seconds = ms / 1_000 % 86_400;
    format!("{:02}:{:02}:{:02} UTC", seconds / 3_600, seconds / 60 % 60, seconds % 60)
}
