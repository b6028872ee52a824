//! Looks at `status` and `doctor` as an on-call engineer would, and compares them with the record (C11).

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Result, bail};
use cairn_harness::{Output, exit};
use serde_json::Value;
use tokio::time::{Instant, sleep};

use crate::checks::Coverage;
use crate::checks::findings::{self, HEALING, Kind, Problem, Shown};
use crate::checks::success::SLACK;
use crate::fleet::Fleet;
use crate::host::Host;
use crate::load::Load;
use crate::record::words;
use crate::scenario::Action;
use crate::testbed::Testbed;
use crate::violation::Finding;
use cairn_fixtures::check::items;

const INTERVAL: Duration = Duration::from_secs(5);
/// The consecutive looks at which a finding in a healthy fleet is a false alarm.
const ALARM_LOOKS: u32 = 3;

pub(crate) struct Monitor<'a> {
    fleet: &'a Fleet,
    /// Each with its subject, so that it is reported once.
    found: RefCell<Vec<(String, Finding)>>,
    unjudged_games: RefCell<BTreeSet<String>>,
    unjudged_findings: RefCell<BTreeSet<String>>,
}

/// The output of one command at one host.
struct View {
    title: String,
    has_failed: bool,
    /// The findings and warnings.
    text: String,
    /// The same, for `status`.
    shown: Vec<Shown>,
    /// The command, its exit code and its output.
    output: String,
}

impl<'a> Monitor<'a> {
    pub(crate) fn new(fleet: &'a Fleet) -> Monitor<'a> {
        Monitor {
            fleet,
            found: RefCell::default(),
            unjudged_games: RefCell::default(),
            unjudged_findings: RefCell::default(),
        }
    }

    pub(crate) fn into_findings(self, coverage: &mut Coverage) -> Vec<Finding> {
        coverage.unjudged_games.extend(self.unjudged_games.into_inner());
        coverage.unjudged_findings.extend(self.unjudged_findings.into_inner());
        self.found.into_inner().into_iter().map(|(_, finding)| finding).collect()
    }

    /// Looks for missing and for false findings. Returns only an error.
    pub(crate) async fn watch(&self, load: &Load) -> Result<()> {
        let journal = &self.fleet.testbed.journal;
        let (mut instant, mut alarm_count) = (None, 0);
        for turn in (0..).take_while(|_| self.fleet.testbed.layout.has_games()) {
            sleep(INTERVAL).await;
            if std::mem::replace(&mut instant, load.last_instant()) != instant {
                journal.lock().last_firing = journal.now();
            }
            self.check_hung_disk().await?;
            let Some(observer) = self.observer(turn) else { continue };
            let problems = self.due();
            let has_healed = || findings::has_healed(&journal.lock(), journal.now());
            if problems.is_empty() && !has_healed() {
                alarm_count = 0;
                continue;
            }
            let view = status(observer).await?;
            let seen_at = journal.now();
            alarm_count = if view.has_failed && has_healed() { alarm_count + 1 } else { 0 };
            if alarm_count == ALARM_LOOKS && problems.is_empty() {
                self.report_false_alarm(&view);
            }
            if !problems.is_empty() {
                self.check_severity(&problems, observer).await?;
            }
            for problem in problems {
                self.check(&problem, observer, &view, seen_at).await?;
            }
        }
        std::future::pending().await
    }

    /// Waits until no long-lived host has a finding, and reports those that remain.
    pub(crate) async fn await_no_findings(&self) -> Result<()> {
        let (layout, deadline) = (self.fleet.testbed.layout, Instant::now() + HEALING);
        for host in self.fleet.hosts().iter().filter(|host| !layout.is_pod(host.number)) {
            loop {
                let views = [status(host).await?, doctor(host).await?];
                let Some(failed) = views.iter().find(|view| view.has_failed) else { break };
                if Instant::now() > deadline {
                    self.report_false_alarm(failed);
                    break;
                }
                sleep(INTERVAL / 2).await;
            }
        }
        Ok(())
    }

    /// Reports the long-lived hosts that the first controller does not list, although it has no finding.
    pub(crate) async fn check_members(&self) -> Result<()> {
        let view = status(self.fleet.host(0)).await?;
        let listed = words(&view.output);
        let hosts =
            self.fleet.hosts().iter().filter(|host| !self.fleet.testbed.layout.is_pod(host.number));
        let missing = Vec::from_iter(hosts.map(Host::name).filter(|name| !listed.contains(name)));
        if !view.has_failed && !missing.is_empty() {
            let message =
                format!("{} passes, and does not list {}", view.title, missing.join(", "));
            self.report("members".to_owned(), Finding::new("C11.unlisted", message), &view);
        }
        Ok(())
    }

    /// Judges `status` by the faults of its own time, `now`. Checking many problems with `doctor` can outlast a fault.
    async fn check(
        &self,
        problem: &Problem,
        observer: &Host,
        status: &View,
        now: Duration,
    ) -> Result<()> {
        let Testbed { layout, journal, .. } = &*self.fleet.testbed;
        let host =
            problem.host.filter(|host| !layout.is_pod(*host)).map(|host| self.fleet.host(host));
        let is_reported = {
            let record = journal.lock();
            // An agent that does not answer has failed the check for the whole fleet.
            let is_down = status.shown.is_empty()
                && (layout.is_pod(observer.number)
                    || record
                        .faults_in(now, now)
                        .any(|fault| record.touches(fault, observer.number)));
            let is_shown = status
                .shown
                .iter()
                .any(|shown| problem.is_shown_by(shown, observer.number, &record, now));
            let may_wait = |shown| problem.may_wait_for_seed(shown, &record, now);
            if status.has_failed && !is_shown && status.shown.iter().any(may_wait) {
                let reason = format!("{}, and only its seed is reported", problem.description);
                self.unjudged_games.borrow_mut().insert(reason);
                return Ok(());
            }
            status.has_failed && (is_shown || is_down)
                || is_shown && problem.kind == Kind::Postponed
        };
        if !is_reported {
            self.report_missing(problem.kind.code(), problem, status).await;
        } else if let Some(host) = host.filter(|_| problem.kind == Kind::GameDown) {
            let view = doctor(host).await?;
            // Like `status --check` without `--strict`, `doctor` only warns of a game whose program still runs.
            if !view.has_failed && !words(&view.text).contains(&host.name()) {
                self.report_missing("C11.doctor", problem, &view).await;
            }
        }
        Ok(())
    }

    /// Requires `status --check` to fail without `--strict`, if it shows that players lack a game or a change.
    async fn check_severity(&self, problems: &[Problem], observer: &Host) -> Result<()> {
        let journal = &self.fleet.testbed.journal;
        let view = status_with(observer, "--check").await?;
        let is_severe = |problem: &&Problem| {
            let (record, now) = (journal.lock(), journal.now());
            view.shown.iter().any(|one| problem.must_fail_check(one, observer.number, &record, now))
        };
        if let Some(problem) = problems.iter().find(is_severe).filter(|_| !view.has_failed) {
            let message = format!("{}, but {} passes", problem.description, view.title);
            self.report("severity".to_owned(), Finding::new("C11.check_passes", message), &view);
        }
        Ok(())
    }

    /// Requires an answer from an agent whose disk hangs. One that hangs too is a finding, but for the wrong reason.
    async fn check_hung_disk(&self) -> Result<()> {
        let journal = &self.fleet.testbed.journal;
        let began = journal.now();
        let hung = || findings::lone_hung_disk(&journal.lock(), began, journal.now());
        let Some(host) = hung() else { return Ok(()) };
        let view = status(self.fleet.host(host)).await?;
        if view.has_failed && view.text.is_empty() && hung().is_some() {
            let message = format!("only its disk hangs, but {} gets no answer", view.title);
            self.report("hung agent".to_owned(), Finding::new("C11.host", message), &view);
        }
        Ok(())
    }

    fn due(&self) -> Vec<Problem> {
        let journal = &self.fleet.testbed.journal;
        findings::due(&journal.lock(), journal.now())
    }

    /// Returns a host whose agent can answer. The controllers take turns, if any of them can.
    fn observer(&self, turn: usize) -> Option<&Host> {
        let record = self.fleet.testbed.journal.lock();
        let is_paused = |host: &Host| {
            let mut active = record.faults.iter().filter(|fault| fault.to == Duration::MAX);
            active.any(|fault| {
                matches!(fault.action, Action::Pause { .. }) && fault.hosts.contains(&host.number)
            })
        };
        let hosts = self.fleet.hosts().iter().filter(|host| host.is_running() && !is_paused(host));
        let controllers = hosts.clone().filter(|host| record.layout.is_controller(host.number));
        controllers.cycle().nth(turn).or(hosts.clone().next())
    }

    async fn report_missing(&self, code: &str, problem: &Problem, view: &View) {
        let subject = format!("{code} {:?} {:?}", problem.kind, problem.limit);
        if self.has_reported(&subject) {
            return;
        }
        // The problem may have ended while the command ran, which the games record a little later.
        sleep(SLACK).await;
        if !self.due().contains(problem) {
            return;
        }
        if problem.is_rejoining(&self.fleet.testbed.rejoining.borrow()) {
            let reason = format!("{}, while the agents rejoin the controller", problem.description);
            self.unjudged_findings.borrow_mut().insert(reason);
            return;
        }
        let shown = if view.text.is_empty() { "nothing" } else { &view.text };
        let message = format!("{}, but {} shows {shown}", problem.description, view.title);
        self.report(subject, Finding { limit: problem.limit, ..Finding::new(code, message) }, view);
    }

    fn report_false_alarm(&self, view: &View) {
        let message = format!("the fleet is healthy, but {} shows {}", view.title, view.text);
        self.report("false alarm".to_owned(), Finding::new("C11.false_alarm", message), view);
    }

    fn has_reported(&self, subject: &str) -> bool {
        self.found.borrow().iter().any(|(known, _)| known == subject)
    }

    fn report(&self, subject: String, finding: Finding, view: &View) {
        if !self.has_reported(&subject) {
            let journal = &self.fleet.testbed.journal;
            journal.note(format!("{}: {}", finding.code, view.output.trim_end()));
            let message = format!("at {:.1?} {}", journal.now(), finding.message);
            self.found.borrow_mut().push((subject, Finding { message, ..finding }));
        }
    }
}

async fn status(host: &Host) -> Result<View> {
    status_with(host, "--check --strict").await
}

async fn status_with(host: &Host, flags: &str) -> Result<View> {
    let output = host.cli().run(&format!("status {flags} --timeout 10s -o json")).await?;
    let status = output.try_json().unwrap_or_default();
    let findings = items(&status["findings"]);
    let code = |finding: &Value| finding["code"].as_str().unwrap_or_default().to_owned();
    let shown = (findings.iter())
        .map(|finding| Shown { code: code(finding), words: words(&finding.to_string()) });
    let describe = |finding: &Value| format!("{} {}", code(finding), finding["message"]);
    Ok(View {
        shown: shown.collect(),
        title: format!("`status {flags}` at host {}", host.number),
        has_failed: has_failed(&output)?,
        output: output.to_string(),
        text: Vec::from_iter(findings.iter().map(describe)).join("; "),
    })
}

async fn doctor(host: &Host) -> Result<View> {
    let doctor = host.cli().args("doctor -o json --config");
    let output = doctor.run(&[host.path("cairn.toml")]).await?;
    let report = output.try_json().unwrap_or_default();
    let failed = items(&report["checks"]).iter().filter(|check| check["result"] != "ok");
    let warnings = items(&report["warnings"]).iter().filter(|one| one["code"] == "game_gone");
    Ok(View {
        shown: Vec::new(),
        title: format!("`doctor` at host {}", host.number),
        has_failed: has_failed(&output)?,
        output: output.to_string(),
        text: Vec::from_iter(failed.chain(warnings).map(Value::to_string)).join("; "),
    })
}

fn has_failed(output: &Output) -> Result<bool> {
    match output.code() {
        Some(exit::OK) => Ok(false),
        Some(exit::FINDINGS | exit::TIMEOUT | exit::UNAVAILABLE) => Ok(true),
        _ => bail!("{output}"),
    }
}
