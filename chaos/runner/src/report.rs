//! The one-page scenario report. It needs no network or script, and user-written text is escaped.

use std::time::Duration;

use maud::{DOCTYPE, Html, html};

use crate::outcome::{
    GAMES, INVARIANTS, Latency, Outcome, REQUESTS, ROLLOUTS, StepRecord, Unfinished, format_time,
};

const STYLE: &str = include_str!("report.css");
/// Content security policy that blocks all fetches, whatever a scenario contains.
const POLICY: &str = "default-src 'none'; style-src 'unsafe-inline'";
/// Maximum number of findings listed per invariant. The rest are only counted.
const FINDINGS_SHOWN: usize = 12;

/// Chart size, in SVG user units.
const WIDTH: f64 = 1_000.0;
const HEIGHT: f64 = 300.0;
/// Number of time buckets, and thus of points per line.
const BUCKETS: usize = 240;
/// Ticks of the logarithmic latency axis.
const SCALE: [(f64, &str); 6] = [
    (0.001, "1 ms"),
    (0.01, "10 ms"),
    (0.1, "100 ms"),
    (1.0, "1 s"),
    (10.0, "10 s"),
    (100.0, "100 s"),
];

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
                style { (Html::from_already_escaped_const(STYLE)) }
            }
            body {
                h1 { "Cairn under faults" }
                (summary(runs))
                (contents(runs))
                @for (number, run) in runs.iter().enumerate() {
                    section id=(format!("s{number}")) {
                        @match run {
                            Ok(outcome) => { (outcome_section(outcome)) }
                            Err(run) => { (error_section(run)) }
                        }
                    }
                }
            }
        }
    }
    .into_string()
}

fn summary(runs: &[Result<Outcome, Unfinished>]) -> Html {
    let scenarios =
        |count| if count == 1 { "1 scenario".to_owned() } else { format!("{count} scenarios") };
    let finished = runs.iter().flatten().count();
    let violated = runs.iter().flatten().filter(|outcome| !outcome.passed()).count();
    let expected = runs.iter().flatten().filter(|outcome| !outcome.findings.is_empty()).count();
    let known: usize = runs.iter().flatten().map(|outcome| outcome.within_limits.len()).sum();
    html! {
        p {
            @if violated > 0 {
                strong class="bad" { "✗ Invariants were violated" }
                " in " (violated) " of " (scenarios(finished)) ". "
            } @else if expected + known > 0 {
                strong class="good" { "✓ No new violation" } " in " (scenarios(finished)) "; "
                (expected) " failed as expected. "
            } @else if finished > 0 {
                strong class="good" { "✓ All invariants held" } " in " (scenarios(finished)) ". "
            }
            @if known > 0 { "Violations within known limits: " (known) ". " }
            @if finished < runs.len() {
                strong class="bad" { "✗ " (scenarios(runs.len() - finished)) " did not complete" } "."
            }
        }
    }
}

fn verdict(passed: bool) -> Html {
    html! {
        @if passed { span class="good" { "✓ held" } } @else { span class="bad" { "✗ violated" } }
    }
}

fn contents(runs: &[Result<Outcome, Unfinished>]) -> Html {
    html! {
        table {
            tr { th { "scenario" } th { "hosts" } th { "slowest recovery" } th { "invariants" } }
            @for (number, run) in runs.iter().enumerate() {
                @let scenario = run.as_ref().map_or_else(|run| &run.scenario, |run| &run.scenario);
                tr {
                    td { a href=(format!("#s{number}")) { (scenario.name) } }
                    td { (scenario.hosts) }
                    @match run {
                        Ok(outcome) => {
                            @let faults = outcome.timeline.iter().filter(|record| record.is_fault);
                            @let slowest = faults.map(|fault| outcome.recovery_time(fault)).max();
                            td { (slowest.map_or_else(|| "–".to_owned(), format_time)) }
                            td {
                                @if outcome.passed() && !outcome.findings.is_empty() {
                                    "failed as expected"
                                } @else { (verdict(outcome.passed())) }
                            }
                        }
                        Err(_) => { td { "–" } td { span class="bad" { "✗ not finished" } } }
                    }
                }
            }
        }
    }
}

fn error_section(run: &Unfinished) -> Html {
    html! {
        h2 { (run.scenario.name) }
        p { (run.scenario.about) }
        p { span class="bad" { "✗ The scenario did not complete." } }
        pre { (run.reason) }
        h3 { "Reproduce" }
        pre { (run.command) }
    }
}

fn outcome_section(outcome: &Outcome) -> Html {
    let latency =
        |quantile| outcome.latency_quantile(quantile).map_or_else(|| "–".to_owned(), format_time);
    html! {
        h2 { (outcome.scenario.name) }
        p { (outcome.scenario.about) }
        p class="soft" {
            (outcome.scenario.hosts) " hosts, " (outcome.published) " events, "
            (outcome.delivered) " deliveries. Latency to the last consumer: "
            (latency(0.5)) " at the median, " (latency(0.99)) " at the 99th percentile."
            @if let Some(bytes) = outcome.idle_bytes {
                " An idle host sent " (format!("{bytes:.0}")) " bytes per second."
            }
        }
        h3 { "Invariants" }
        @if !outcome.scenario.expected_failure.is_empty() {
            p { "A known bug is expected to cause " (outcome.scenario.expected_failure.join(", ")) "." }
        }
        (invariants(outcome))
        @for line in outcome.excuses() { pre { (line) } }
        h3 { "Timeline" }
        (timeline(outcome))
        h3 { "Event latency by publish time" }
        (chart(outcome))
        h3 { "Reproduce" }
        pre { (outcome.command) }
    }
}

fn invariants(outcome: &Outcome) -> Html {
    let rollouts = outcome.scenario.has_staged_rollout().then_some(ROLLOUTS);
    let games = GAMES.into_iter().filter(|_| outcome.scenario.layout().has_games());
    let checks = INVARIANTS.into_iter().chain(games).chain([REQUESTS]).chain(rollouts);
    html! {
        table {
            @for (name, description) in checks {
                @let violated = outcome.findings.iter().filter(|found| found.invariant() == name);
                @let violated: Vec<_> = violated.collect();
                tr {
                    td { (name) }
                    td {
                        (description)
                        @for found in violated.iter().take(FINDINGS_SHOWN) { pre { (found) } }
                        @if violated.len() > FINDINGS_SHOWN {
                            p { "and " (violated.len() - FINDINGS_SHOWN) " more" }
                        }
                    }
                    td { (verdict(violated.is_empty())) }
                }
            }
        }
    }
}

fn axis_end(outcome: &Outcome) -> Duration {
    outcome.timeline.iter().map(|record| record.to).fold(outcome.scenario.end(), Duration::max)
}

fn timeline(outcome: &Outcome) -> Html {
    let end = axis_end(outcome).as_secs_f64();
    let position = |record: &StepRecord| {
        let (from, to) = (record.from.as_secs_f64(), record.to.as_secs_f64());
        format!("left:{:.2}%;width:{:.2}%", from / end * 100.0, (to - from).max(0.0) / end * 100.0)
    };
    html! {
        @if outcome.timeline.is_empty() { p { "Load only, no steps." } }
        @for record in &outcome.timeline {
            div {
                b { (record.description) } " "
                span class="soft" {
                    (format!("{:.1} s to {:.1} s", record.from.as_secs_f64(), record.to.as_secs_f64()))
                    @if !record.hosts.is_empty() { "; " (hosts(&record.hosts)) }
                    @if !record.result.is_empty() { "; " (record.result) }
                    @if record.is_fault {
                        @match outcome.recovery_time(record) {
                            Duration::ZERO => { "; no consumer was behind afterwards" }
                            recovery => { "; all consumers caught up " (format_time(recovery)) " later" }
                        }
                    }
                }
                div class="track" { i class=[record.is_fault.then_some("is-fault")] style=(position(record)) {} }
            }
        }
    }
}

fn hosts(selected: &[u8]) -> String {
    let numbers: Vec<_> = selected.iter().map(ToString::to_string).collect();
    format!("{} {}", if selected.len() == 1 { "host" } else { "hosts" }, numbers.join(", "))
}

/// Maps seconds to a position on the latency axis, from 0 (bottom) to 1.
fn height(time: f64) -> f64 {
    let [low, .., high] = SCALE.map(|(time, _)| time.log10());
    ((time.max(SCALE[0].0).log10() - low) / (high - low)).min(1.0)
}

fn chart(outcome: &Outcome) -> Html {
    let end = axis_end(outcome).as_secs_f64();
    let at = |time: Duration| format!("{:.1}", time.as_secs_f64() / end * WIDTH);
    let faults = outcome.timeline.iter().filter(|record| record.is_fault);
    html! {
        div class="chart" {
            svg viewBox=(format!("0 0 {WIDTH} {HEIGHT}")) preserveAspectRatio="none"
                role="img" aria-label="Event latency to half and to all of the consumers" {
                @for fault in faults {
                    @let width = fault.to.saturating_sub(fault.from).max(Duration::from_millis(100));
                    rect class="fault" x=(at(fault.from)) width=(at(width)) y="0" height=(HEIGHT) {}
                }
                @for (time, _) in SCALE {
                    @let y = format!("{:.1}", (1.0 - height(time)) * HEIGHT);
                    line class="grid" x1="0" x2=(WIDTH) y1=(y) y2=(y) {}
                }
                polyline class="half" points=(line(&outcome.latencies, end, |event| event.median)) {}
                polyline class="last" points=(line(&outcome.latencies, end, |event| event.last)) {}
            }
            @for (time, name) in SCALE {
                span style=(format!("bottom:{:.1}%", height(time) * 100.0)) { (name) }
            }
        }
        div class="axis" { span { "0 s" } span { (format!("{end:.0} s")) } }
        p class="key" {
            span class="half" { "Half" } " and " span class="last" { "all" }
            " of the consumers had received an event after this long; faults are shaded."
        }
    }
}

/// Returns polyline points for the slowest event in each bucket, so that no outlier is hidden.
fn line(events: &[Latency], end: f64, time: impl Fn(&Latency) -> Duration) -> String {
    let mut slowest = vec![None; BUCKETS];
    for event in events {
        // In range, because no event is published after the end.
        let bucket = (event.requested_at.as_secs_f64() / end * BUCKETS as f64) as usize;
        let bucket = &mut slowest[bucket.min(BUCKETS - 1)];
        *bucket = (*bucket).max(Some(time(event)));
    }
    let points = slowest.iter().enumerate().filter_map(|(bucket, time)| {
        let x = (bucket as f64 + 0.5) / BUCKETS as f64 * WIDTH;
        let y = (1.0 - height((*time)?.as_secs_f64())) * HEIGHT;
        Some(format!("{x:.1},{y:.1}"))
    });
    points.collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests {
    use super::super::scenario::Scenario;
    use super::super::violation::Finding;
    use super::*;

    fn outcome(about: &str, findings: Vec<Finding>) -> Outcome {
        let text = "about = ''\nhosts = 5\n[load]\nevents = 1\npublishers = 1\nfor = '10s'\n";
        let mut scenario = Scenario::parse(about.to_owned(), text).unwrap();
        about.clone_into(&mut scenario.about);
        let second = Duration::from_secs(1);
        let record = StepRecord {
            description: about.to_owned(),
            hosts: vec![3],
            from: second,
            to: second * 4,
            result: String::new(),
            is_fault: true,
        };
        let event = Latency { requested_at: second * 2, median: second, last: second * 5 };
        Outcome {
            scenario,
            seed: 1,
            command: format!("cairn-chaos run '{about}'"),
            timeline: vec![record],
            latencies: vec![event],
            published: 1,
            delivered: 5,
            idle_bytes: Some(100.0),
            findings,
            within_limits: Vec::new(),
            coverage: Default::default(),
            logs: String::new(),
        }
    }

    #[test]
    fn user_text_is_escaped() {
        let hostile = "</style><script>alert(1)</script><img src=//example.com>\" onload=x";
        let found = Finding::new("I1", hostile.to_owned());
        let good = outcome(hostile, Vec::new());
        let (scenario, command) = (good.scenario, good.command);
        let stopped = Unfinished { scenario, command, reason: hostile.to_owned() };
        let page = page(&[Ok(outcome(hostile, vec![found])), Err(stopped)]);
        assert!(!page.contains("<script") && !page.contains("<img"), "{page}");
        assert!(page.contains("&lt;script&gt;") && page.contains("Invariants were violated"));
        assert!(page.contains("default-src 'none'"));
    }

    #[test]
    fn an_expected_failure_must_occur_and_excuses_nothing_else() {
        let passes = |codes: &[&str]| {
            let found = codes.iter().map(|code| Finding::new(code, String::new()));
            let mut outcome = outcome("known", found.collect());
            outcome.scenario.expected_failure = vec!["I1".to_owned(), "I2".to_owned()];
            let passed = outcome.passed();
            assert_eq!(page(&[Ok(outcome)]).contains("1 failed as expected"), passed);
            passed
        };
        assert!(passes(&["I1"]) && passes(&["I2", "I1"]));
        assert!(!passes(&[]) && !passes(&["I2"]) && !passes(&["I1", "I3"]));
    }

    #[test]
    fn reports_recovery_time() {
        let good = outcome("idle", Vec::new());
        // Published at 2 s and delivered everywhere at 7 s; the fault ended at 4 s.
        assert_eq!(good.recovery_time(&good.timeline[0]), Duration::from_secs(3));
        let page = page(&[Ok(good)]);
        assert!(page.contains("All invariants held") && page.contains("3.0 s later"), "{page}");
    }

    #[test]
    fn reports_incomplete_scenarios() {
        let good = outcome("idle", Vec::new());
        let (scenario, command) = (good.scenario, good.command);
        let reason = "host 3 is gone".to_owned();
        let page = page(&[Err(Unfinished { scenario, command, reason })]);
        assert!(page.contains("1 scenario did not complete"), "{page}");
        assert!(page.contains("host 3 is gone") && !page.contains("held"), "{page}");
    }

    #[test]
    fn scale_clamps_out_of_range_values() {
        assert_eq!((height(0.0), height(1e9)), (0.0, 1.0));
        assert!((height(0.1) - 0.4).abs() < 1e-9);
    }
}
