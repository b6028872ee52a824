//! The one-page scenario report. It needs no network or script, and user-written text is escaped.

use std::time::Duration;

use maud::{DOCTYPE, Markup, PreEscaped, html};

use super::outcome::{Mark, Outcome, PROMISES, REQUESTS, ROLLOUTS, Spread, Unfinished, show};

const STYLE: &str = include_str!("report.css");
/// Nothing is fetched, whatever somebody wrote into a scenario.
const POLICY: &str = "default-src 'none'; style-src 'unsafe-inline'";
/// Of one kind on the page; the rest is counted.
const FINDINGS_SHOWN: usize = 12;

/// The chart's own units.
const WIDTH: f64 = 1_000.0;
const HEIGHT: f64 = 300.0;
/// Points of a line.
const STEPS: usize = 240;
/// Its scale is logarithmic, from the first of these to the last.
const SCALE: [(f64, &str); 6] = [
    (0.001, "1 ms"),
    (0.01, "10 ms"),
    (0.1, "100 ms"),
    (1.0, "1 s"),
    (10.0, "10 s"),
    (100.0, "100 s"),
];

/// The page.
#[must_use]
pub fn page(runs: &[Result<Outcome, Unfinished>]) -> String {
    html! {
        (DOCTYPE)
        html lang="en" {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width, initial-scale=1";
                meta http-equiv="Content-Security-Policy" content=(POLICY);
                title { "Cairn under faults" }
                style { (PreEscaped(STYLE)) }
            }
            body {
                h1 { "Cairn under faults" }
                (summary(runs))
                (contents(runs))
                @for (number, run) in runs.iter().enumerate() {
                    section id=(format!("s{number}")) {
                        @match run {
                            Ok(outcome) => { (finished(outcome)) }
                            Err(run) => { (unfinished(run)) }
                        }
                    }
                }
            }
        }
    }
    .into_string()
}

fn summary(runs: &[Result<Outcome, Unfinished>]) -> Markup {
    let scenarios =
        |count| if count == 1 { "1 scenario".to_owned() } else { format!("{count} scenarios") };
    let finished = runs.iter().flatten().count();
    let broken = runs.iter().flatten().filter(|outcome| !outcome.holds()).count();
    html! {
        p {
            @if broken > 0 {
                strong class="bad" { "✗ Promises were broken" }
                " in " (broken) " of " (scenarios(finished)) ". "
            } @else if finished > 0 {
                strong class="good" { "✓ All promises held" } " in " (scenarios(finished)) ". "
            }
            @if finished < runs.len() {
                strong class="bad" { "✗ " (scenarios(runs.len() - finished)) " could not be run to the end" } "."
            }
        }
    }
}

fn verdict(holds: bool) -> Markup {
    html! {
        @if holds { span class="good" { "✓ held" } } @else { span class="bad" { "✗ broken" } }
    }
}

fn contents(runs: &[Result<Outcome, Unfinished>]) -> Markup {
    html! {
        table {
            tr { th { "scenario" } th { "hosts" } th { "slowest recovery" } th { "promises" } }
            @for (number, run) in runs.iter().enumerate() {
                @let scenario = run.as_ref().map_or_else(|run| &run.scenario, |run| &run.scenario);
                tr {
                    td { a href=(format!("#s{number}")) { (scenario.name) } }
                    td { (scenario.hosts) }
                    @match run {
                        Ok(outcome) => {
                            @let faults = outcome.marks.iter().filter(|mark| mark.is_fault);
                            @let slowest = faults.map(|fault| outcome.recovery(fault)).max();
                            td { (slowest.map_or_else(|| "–".to_owned(), show)) }
                            td { (verdict(outcome.holds())) }
                        }
                        Err(_) => { td { "–" } td { span class="bad" { "✗ not finished" } } }
                    }
                }
            }
        }
    }
}

fn unfinished(run: &Unfinished) -> Markup {
    html! {
        h2 { (run.scenario.name) }
        p { (run.scenario.about) }
        p { span class="bad" { "✗ It could not be run to the end." } }
        pre { (run.why) }
        h3 { "The same again" }
        pre { (run.command) }
    }
}

fn finished(outcome: &Outcome) -> Markup {
    let of = |share| outcome.last_consumer(share).map_or_else(|| "–".to_owned(), show);
    html! {
        h2 { (outcome.scenario.name) }
        p { (outcome.scenario.about) }
        p class="soft" {
            (outcome.scenario.hosts) " hosts, " (outcome.published) " events, "
            (outcome.delivered) " deliveries. An event was at its last consumer after "
            (of(0.5)) " in the median, " (of(0.99)) " at the 99th percentile."
            @if let Some(bytes) = outcome.rest_bytes {
                " At rest a host sent " (format!("{bytes:.0}")) " bytes a second."
            }
        }
        h3 { "Promises" }
        (promises(outcome))
        h3 { "What happened" }
        (timeline(outcome))
        h3 { "How long events took, by the time at which games published them" }
        (chart(outcome))
        h3 { "The same again" }
        pre { (outcome.command) }
    }
}

fn promises(outcome: &Outcome) -> Markup {
    let rollouts = outcome.scenario.has_staged_rollout().then_some(ROLLOUTS);
    html! {
        table {
            @for (name, promise) in PROMISES.into_iter().chain([REQUESTS]).chain(rollouts) {
                @let broken = outcome.findings.iter().filter(|found| found.promise == name);
                @let broken: Vec<_> = broken.collect();
                tr {
                    td { (name) }
                    td {
                        (promise)
                        @for found in broken.iter().take(FINDINGS_SHOWN) { pre { (found.message) } }
                        @if broken.len() > FINDINGS_SHOWN {
                            p { "and " (broken.len() - FINDINGS_SHOWN) " more" }
                        }
                    }
                    td { (verdict(broken.is_empty())) }
                }
            }
        }
    }
}

/// When the page's time axis ends.
fn end(outcome: &Outcome) -> Duration {
    outcome.marks.iter().map(|mark| mark.to).fold(outcome.scenario.end(), Duration::max)
}

fn timeline(outcome: &Outcome) -> Markup {
    let end = end(outcome).as_secs_f64();
    let place = |mark: &Mark| {
        let (from, to) = (mark.from.as_secs_f64(), mark.to.as_secs_f64());
        format!("left:{:.2}%;width:{:.2}%", from / end * 100.0, (to - from).max(0.0) / end * 100.0)
    };
    html! {
        @if outcome.marks.is_empty() { p { "Nothing but the load." } }
        @for mark in &outcome.marks {
            div {
                b { (mark.what) } " "
                span class="soft" {
                    (format!("{:.1} s to {:.1} s", mark.from.as_secs_f64(), mark.to.as_secs_f64()))
                    @if !mark.drawn.is_empty() { "; " (hosts(&mark.drawn)) }
                    @if !mark.came.is_empty() { "; " (mark.came) }
                    @if mark.is_fault {
                        @match outcome.recovery(mark) {
                            Duration::ZERO => { "; no consumer lacked anything after it" }
                            recovery => { "; every consumer had everything " (show(recovery)) " after it" }
                        }
                    }
                }
                div class="track" { i class=[mark.is_fault.then_some("is-fault")] style=(place(mark)) {} }
            }
        }
    }
}

fn hosts(drawn: &[u8]) -> String {
    let numbers: Vec<_> = drawn.iter().map(ToString::to_string).collect();
    format!("{} {}", if drawn.len() == 1 { "host" } else { "hosts" }, numbers.join(", "))
}

/// Where a time lies on the scale, from 0 at the bottom to 1.
fn height(time: f64) -> f64 {
    let [low, .., high] = SCALE.map(|(time, _)| time.log10());
    ((time.max(SCALE[0].0).log10() - low) / (high - low)).min(1.0)
}

fn chart(outcome: &Outcome) -> Markup {
    let end = end(outcome).as_secs_f64();
    let at = |time: Duration| format!("{:.1}", time.as_secs_f64() / end * WIDTH);
    let faults = outcome.marks.iter().filter(|mark| mark.is_fault);
    html! {
        div class="chart" {
            svg viewBox=(format!("0 0 {WIDTH} {HEIGHT}")) preserveAspectRatio="none"
                role="img" aria-label="Time of events until half and until all consumers had them" {
                @for fault in faults {
                    @let width = fault.to.saturating_sub(fault.from).max(Duration::from_millis(100));
                    rect class="fault" x=(at(fault.from)) width=(at(width)) y="0" height=(HEIGHT) {}
                }
                @for (time, _) in SCALE {
                    @let y = format!("{:.1}", (1.0 - height(time)) * HEIGHT);
                    line class="grid" x1="0" x2=(WIDTH) y1=(y) y2=(y) {}
                }
                polyline class="half" points=(line(&outcome.spread, end, |event| event.median)) {}
                polyline class="last" points=(line(&outcome.spread, end, |event| event.last)) {}
            }
            @for (time, name) in SCALE {
                span style=(format!("bottom:{:.1}%", height(time) * 100.0)) { (name) }
            }
        }
        div class="axis" { span { "0 s" } span { (format!("{end:.0} s")) } }
        p class="key" {
            span class="half" { "Half" } " and " span class="last" { "all" }
            " of the consumers had it after this long; faults are shaded."
        }
    }
}

/// The slowest event of each step, so that none is left out.
fn line(events: &[Spread], end: f64, time: impl Fn(&Spread) -> Duration) -> String {
    let mut slowest = vec![None; STEPS];
    for event in events {
        // Within the steps, as no event is asked for after the end.
        let step = (event.asked.as_secs_f64() / end * STEPS as f64) as usize;
        let step = &mut slowest[step.min(STEPS - 1)];
        *step = (*step).max(Some(time(event)));
    }
    let points = slowest.iter().enumerate().filter_map(|(step, time)| {
        let x = (step as f64 + 0.5) / STEPS as f64 * WIDTH;
        let y = (1.0 - height((*time)?.as_secs_f64())) * HEIGHT;
        Some(format!("{x:.1},{y:.1}"))
    });
    points.collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests {
    use super::super::outcome::Finding;
    use super::super::scenario::Scenario;
    use super::*;

    fn outcome(about: &str, findings: Vec<Finding>) -> Outcome {
        let text = "about = ''\nhosts = 5\n[load]\nevents = 1\npublishers = 1\nfor = '10s'\n";
        let mut scenario = Scenario::parse(about.to_owned(), text).unwrap();
        about.clone_into(&mut scenario.about);
        let second = Duration::from_secs(1);
        let mark = Mark {
            what: about.to_owned(),
            drawn: vec![3],
            from: second,
            to: second * 4,
            came: String::new(),
            is_fault: true,
        };
        let event = Spread { asked: second * 2, median: second, last: second * 5 };
        Outcome {
            scenario,
            seed: 1,
            command: format!("cairn-chaos run '{about}'"),
            marks: vec![mark],
            spread: vec![event],
            published: 1,
            delivered: 5,
            rest_bytes: Some(100.0),
            findings,
        }
    }

    #[test]
    fn what_people_wrote_stays_text() {
        let hostile = "</style><script>alert(1)</script><img src=//example.com>\" onload=x";
        let found = Finding { promise: "I1".to_owned(), message: hostile.to_owned() };
        let good = outcome(hostile, Vec::new());
        let (scenario, command) = (good.scenario, good.command);
        let stopped = Unfinished { scenario, command, why: hostile.to_owned() };
        let page = page(&[Ok(outcome(hostile, vec![found])), Err(stopped)]);
        assert!(!page.contains("<script") && !page.contains("<img"), "{page}");
        assert!(page.contains("&lt;script&gt;") && page.contains("Promises were broken"));
        assert!(page.contains("default-src 'none'"));
    }

    #[test]
    fn tells_how_long_the_fleet_took_to_recover() {
        let good = outcome("calm", Vec::new());
        // Asked for at 2 s, everywhere at 7 s; the fault was over at 4 s.
        assert_eq!(good.recovery(&good.marks[0]), Duration::from_secs(3));
        let page = page(&[Ok(good)]);
        assert!(page.contains("All promises held") && page.contains("3.0 s after it"), "{page}");
    }

    #[test]
    fn says_what_could_not_be_run() {
        let good = outcome("calm", Vec::new());
        let (scenario, command) = (good.scenario, good.command);
        let why = "host 3 is gone".to_owned();
        let page = page(&[Err(Unfinished { scenario, command, why })]);
        assert!(page.contains("1 scenario could not be run to the end"), "{page}");
        assert!(page.contains("host 3 is gone") && !page.contains("held"), "{page}");
    }

    #[test]
    fn the_scale_holds_what_is_beyond_it() {
        assert_eq!((height(0.0), height(1e9)), (0.0, 1.0));
        assert!((height(0.1) - 0.4).abs() < 1e-9);
    }
}
