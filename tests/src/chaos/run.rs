//! Runs one scenario: timed faults, games that publish and consume meanwhile, and the final checks.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, AtomicUsize, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use cairn_chaos::history::Observation;
use cairn_gossip::VersionVector;
use cairn_harness::eventually_within;
use futures::future::join_all;
use rand::SeedableRng as _;
use rand::rngs::StdRng;
use serde_json::Value;
use tokio::sync::Mutex;
use tokio::task::{AbortHandle, JoinError, JoinSet};
use tokio::time::{Instant, sleep, sleep_until, timeout, timeout_at};

use super::commands::{FIRST, Reported};
use super::fleet::{ASK_AGAIN, Fleet};
use super::loss::{self, Loss};
use super::outcome::{Finding, Mark, Outcome, REQUESTS, ROLLOUTS, judge, show, spread};
use super::roaming::Roaming;
use super::roles;
use super::rollout::{Ending, Observed, Rollout};
use super::scenario::{Action, Scenario, Staged, Step};
use crate::consumer::Consumer;
use crate::fleet::CHANNEL;
use crate::publisher::{Plan, publish};
use crate::reader::{Served, read_versions};
use crate::recorder::{Recorder, vector};
use crate::rules::Rules;

/// All hosts compile the first version, on the processors of one machine.
const FIRST_WITHIN: &str = "4m";
/// What the fleet may need to agree once faults are over (I10).
const AGREE_WITHIN: Duration = Duration::from_secs(30);
/// After the last fault, for games and operators that still wait.
const PATIENCE: Duration = Duration::from_secs(120);
/// After the start, until the hosts know each other and nothing more comes of it.
const SETTLE: Duration = Duration::from_secs(5);

/// Between two looks at how it goes, when nothing else is to be told.
const TELL_EVERY: Duration = Duration::from_secs(10);

/// What comes again and again is left out when it is later than this.
const LATE: Duration = Duration::from_millis(100);

/// Of games and operators whose patience ended.
const STILL_WAITS: &str = "still waits, long after all faults";

/// How to run scenarios.
#[derive(Clone, Debug)]
pub struct Settings {
    /// The `cairn` under test.
    pub binary: PathBuf,
    /// Draws the hosts that a scenario does not name.
    pub seed: u64,
}

/// What happens to a step, in the order in which it does when times are equal.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Moment {
    Begins,
    Again,
    Ends,
}

struct Run<'a> {
    scenario: &'a Scenario,
    tell: &'a dyn Fn(&str),
    fleet: Fleet,
    /// For each step, whom it names.
    chosen: Vec<Vec<BTreeSet<u8>>>,
    /// Steps under way that keep hosts from hearing each other.
    losing: BTreeSet<usize>,
    began: Instant,
    marks: Vec<Mark>,
    /// For each step, how many connections it ended.
    cut: Vec<usize>,
    /// For each command its step, when it ended, and how.
    operators: JoinSet<(usize, Instant, Result<Ending>)>,
    /// Held by the command that runs: the next one wants to see what came of it.
    turn: Arc<Mutex<Reported>>,
    /// How many versions were published.
    versions: usize,
    /// For each host, which node it is: a replaced one is another.
    nodes: Vec<Arc<AtomicU32>>,
    recorder: Recorder,
    /// The publishers of the first hosts.
    publishing: Vec<AbortHandle>,
    /// Exists from the first `roam` step.
    roaming: Option<Roaming>,
    /// The `lose` steps so far, by number.
    losses: Vec<(usize, Loss)>,
}

/// Runs a scenario to its end. `tell` gets a line for everything that happens.
///
/// # Errors
/// The fleet cannot be made, or something that is no finding about it went wrong.
pub async fn run(scenario: &Scenario, settings: &Settings, tell: &dyn Fn(&str)) -> Result<Outcome> {
    let rng = &mut StdRng::seed_from_u64(settings.seed);
    let choose = |step: &Step| step.choose(scenario, rng);
    let chosen = scenario.steps.iter().map(choose).collect::<Result<Vec<_>>>()?;
    let fills = scenario.steps.iter().zip(&chosen);
    let fills = fills.filter(|(step, _)| matches!(step.action, Action::Fill { .. }));
    let small_disks = fills.flat_map(|(_, hosts)| hosts.iter().flatten().copied()).collect();

    tell(&format!("starting {} hosts", scenario.hosts));
    let mut fleet = Fleet::start(&settings.binary, scenario.hosts, &small_disks).await?;
    if scenario.steps.iter().any(|step| matches!(step.action, Action::Lose { .. })) {
        // A timer's event has a key, so consumers of lost events would wait minutes before it.
        fleet.rules = Rules::without_timers(fleet.rules.folder().with_file_name("minimal"))?;
    }
    let run = Run {
        scenario,
        tell,
        chosen,
        losing: BTreeSet::new(),
        began: Instant::now(),
        marks: Vec::new(),
        cut: vec![0; scenario.steps.len()],
        operators: JoinSet::new(),
        turn: Arc::default(),
        versions: 0,
        nodes: (0..u32::from(fleet.count())).map(|node| Arc::new(AtomicU32::new(node))).collect(),
        recorder: Recorder::default(),
        publishing: Vec::new(),
        roaming: None,
        losses: Vec::new(),
        fleet,
    };
    run.first_version().await?;
    let rest_bytes = run.rest().await?;
    run.play(settings, rest_bytes).await
}

impl Run<'_> {
    /// As soon as the fleet has its coordinator, and until every host has it.
    async fn first_version(&self) -> Result<()> {
        let operator = self.fleet.operator(0);
        let folder = self.fleet.rules.folder().to_str().context("a path")?;
        let began = Instant::now();
        let publish = ["publish", folder, "--version", FIRST];
        eventually_within(PATIENCE, async || operator.ok(&publish).await).await?;
        let rollout = ["rollout", FIRST, "--channel", CHANNEL, "--reason", "first"];
        operator.ok(&[&rollout[..], &["--timeout", FIRST_WITHIN]].concat()).await?;
        // It waited for the hosts that its own one knew of.
        for host in 0..self.fleet.count() {
            while self.fleet.status(host).await?["channels"][0]["active"] != FIRST {
                ensure!(began.elapsed() < 2 * PATIENCE, "host {host} does not get {FIRST}");
                sleep(ASK_AGAIN).await;
            }
        }
        Ok(())
    }

    /// Bytes a second that a host sends when nobody wants anything.
    async fn rest(&self) -> Result<Option<f64>> {
        sleep(SETTLE).await;
        let length = self.scenario.rest;
        if length.is_zero() {
            return Ok(None);
        }
        (self.tell)("at rest");
        // Links of the time when all joined stay for most of a minute, and are no part of rest.
        sleep(length * 3).await;
        let (before, began) = (self.fleet.sent_bytes()?, Instant::now());
        sleep(length).await;
        let sent = (self.fleet.sent_bytes()? - before) as f64;
        Ok(Some(sent / began.elapsed().as_secs_f64() / f64::from(self.fleet.count())))
    }

    async fn play(mut self, settings: &Settings, rest_bytes: Option<f64>) -> Result<Outcome> {
        let hosts = 0..self.fleet.count();
        let mut readers = JoinSet::<()>::new();
        hosts.clone().for_each(|host| drop(readers.spawn(self.read(host))));
        let consumer = |host: u8| {
            Consumer::start(host.into(), self.fleet.api_watch(host), self.recorder.clone())
        };
        let mut consumers: Vec<_> = hosts.map(consumer).collect();
        self.began = Instant::now();
        let since = self.recorder.now();
        let done = Arc::new(AtomicUsize::new(0));
        let mut publishers = self.publishers(&consumers, &done)?;
        let mut findings = self.act(&done).await?;

        let end = Instant::now() + PATIENCE;
        findings.extend(games(&mut publishers, end).await);
        findings.extend(self.commands(end).await);
        self.recorder.record(Observation::FaultsEnded);
        (self.tell)("all is over: waiting until the hosts agree");
        let settled = self.settle(&mut consumers).await?;
        self.record_losses(&settled);
        if self.scenario.has_staged_rollout() {
            findings.extend(self.rollouts().await);
        }

        let history = self.recorder.history_until(&settled);
        findings.extend(judge(&history));
        let delivered = |happened: &Observation| matches!(happened, Observation::Delivered { .. });
        let delivered = history.entries().iter().filter(|entry| delivered(&entry.observation));
        let delivered = delivered.count();
        let spread = spread(&history, &self.recorder.asked(), since);
        Ok(Outcome {
            scenario: self.scenario.clone(),
            seed: settings.seed,
            command: String::new(),
            marks: std::mem::take(&mut self.marks),
            published: spread.len(),
            spread,
            delivered,
            rest_bytes,
            findings,
        })
    }

    /// Writes down which versions a host serves, for as long as it lives.
    fn read(&self, host: u8) -> impl Future<Output = ()> + Send + use<> {
        let mut api = self.fleet.api_watch(host);
        let node = Arc::clone(&self.nodes[usize::from(host)]);
        let recorder = self.recorder.clone();
        async move {
            loop {
                let now = api.wait_for(Option::is_some).await.map(|now| now.clone());
                let Ok(Some(endpoint)) = now else { return };
                let tell = |now: Served| {
                    recorder.record(Observation::Activated {
                        node: node.load(Ordering::Relaxed),
                        channel: CHANNEL.to_owned(),
                        generation: now.generation,
                        target: now.digest,
                        intact: true,
                    });
                    Ok(())
                };
                // It ends with the agent, whose next life has another socket.
                let _ = read_versions(endpoint, tell).await;
                sleep(ASK_AGAIN).await;
            }
        }
    }

    fn publishers(
        &mut self,
        consumers: &[Consumer],
        done: &Arc<AtomicUsize>,
    ) -> Result<JoinSet<Result<()>>> {
        let load = &self.scenario.load;
        let gap = Duration::from_secs(load.publishers.into()).checked_div(load.events);
        let mut publishers = JoinSet::new();
        let Some(gap) = gap else { return Ok(publishers) };
        for (host, consumer) in (0..load.publishers).zip(consumers) {
            let plan = Plan {
                node: host.into(),
                event_count: usize::try_from(load.length.as_nanos() / gap.as_nanos())?,
                gap,
                filler_bytes: load.bytes,
                seen: consumer.effects.clone(),
                recorder: self.recorder.clone(),
            };
            let publisher = publish(plan, self.fleet.api_watch(host), Arc::clone(done));
            self.publishing.push(publishers.spawn(publisher));
        }
        Ok(publishers)
    }

    /// Does everything when its time has come. Returns the failures of `roam` steps.
    async fn act(&mut self, done: &AtomicUsize) -> Result<Vec<Finding>> {
        let scenario = self.scenario;
        let mut times = Vec::new();
        for (number, step) in scenario.steps.iter().enumerate() {
            times.push((step.at, number, Moment::Begins));
            if let Action::Cut { every, .. } = step.action
                && !every.is_zero()
            {
                let again = (1..).map(|count| step.at + every * count);
                let again = again.take_while(|at| *at < step.at + step.length);
                times.extend(again.map(|at| (at, number, Moment::Again)));
            }
            times.push((step.at + step.length, number, Moment::Ends));
            self.marks.push(Mark {
                what: step.to_string(),
                drawn: match step.is_drawn() {
                    true => self.hosts(number).into_iter().collect(),
                    false => Vec::new(),
                },
                from: step.at,
                to: step.at + step.length,
                came: String::new(),
                is_fault: !matches!(step.action, Action::Release { .. } | Action::Back { .. }),
            });
        }
        // No step has this number: a look at how it goes.
        let looks = (1..).map(|count| TELL_EVERY * count).take_while(|at| *at < scenario.end());
        times.extend(looks.chain([scenario.end()]).map(|at| (at, usize::MAX, Moment::Ends)));
        times.sort();
        // Time spent waiting in a step postpones all later steps, so that faults keep their length.
        let (mut postponed, mut findings) = (Duration::ZERO, Vec::new());
        for (at, number, moment) in times {
            let at = at + postponed;
            sleep_until(self.began + at).await;
            let now = self.began.elapsed();
            let Some(step) = scenario.steps.get(number) else {
                let count = done.load(Ordering::Relaxed);
                (self.tell)(&format!("{:5.1} s: {count} events accepted", now.as_secs_f64()));
                continue;
            };
            match moment {
                Moment::Begins => {
                    let waited = self.resolve_roles(number, step).await?;
                    postponed += waited;
                    let now = now + waited;
                    (self.tell)(&format!("{:5.1} s: {step}", now.as_secs_f64()));
                    self.marks[number].from = now;
                    self.begin(number, step).await?;
                    if let Action::Roam { host } = step.action {
                        let failure = self.roam(host).await.err();
                        findings.extend(failure.map(|error| in_vain(format!("{step}: {error:#}"))));
                        postponed += self.began.elapsed().saturating_sub(now);
                    }
                }
                // On a slow machine not all at once afterwards.
                Moment::Again if now > at + LATE => {}
                Moment::Again => self.cut(number)?,
                Moment::Ends => {
                    if let Action::Kill { until_detected: true, .. } = step.action {
                        self.fleet.await_detection(&self.hosts(number)).await?;
                        postponed += self.began.elapsed().saturating_sub(now);
                    }
                    self.end(number, step).await?;
                }
            }
            if self.marks[number].is_fault {
                self.marks[number].to = self.began.elapsed();
            }
        }
        Ok(findings)
    }

    async fn roam(&mut self, host: u8) -> Result<()> {
        let start = || Roaming::new(self.fleet.count().into(), self.recorder.clone());
        self.roaming.get_or_insert_with(start).move_to(&self.fleet, host).await
    }

    /// Kills the agents and the publishers of a `lose` step.
    async fn destroy(&mut self, number: usize) -> Result<()> {
        let hosts = self.hosts(number);
        for &host in &hosts {
            if let Some(publisher) = self.publishing.get(usize::from(host)) {
                publisher.abort();
            }
            self.fleet.kill_agent(host).await?;
        }
        let loss = Loss::observe(&self.fleet, &hosts, &self.recorder.history()).await?;
        self.losses.push((number, loss));
        Ok(())
    }

    fn record_losses(&mut self, settled: &VersionVector) {
        let last = self.roaming.as_ref().and_then(|roaming| roaming.consumer.effects.last());
        for (number, loss) in self.losses.drain(..) {
            let events = loss.destroyed(&self.recorder.history(), settled);
            self.marks[number].came =
                loss::describe(&events, last.as_ref().map(|seen| &seen.known));
            self.recorder.record(Observation::Destroyed { events });
        }
    }

    fn hosts(&self, step: usize) -> BTreeSet<u8> {
        self.chosen[step].iter().flatten().copied().collect()
    }

    /// Adds the hosts that have the step's roles to those that it names. Returns how long that took.
    async fn resolve_roles(&mut self, number: usize, step: &Step) -> Result<Duration> {
        let (named, began) = (step.roles(), Instant::now());
        if named.is_empty() {
            return Ok(Duration::ZERO);
        }
        let hosts = roles::resolve(&self.fleet, &named, &self.latest_version()).await;
        self.chosen[number][0].extend(hosts.with_context(|| step.to_string())?);
        self.marks[number].drawn = self.hosts(number).into_iter().collect();
        Ok(began.elapsed())
    }

    fn latest_version(&self) -> String {
        format!("1.0.{}", self.versions)
    }

    async fn begin(&mut self, number: usize, step: &Step) -> Result<()> {
        match step.action {
            Action::Partition { .. } | Action::Mute { .. } => {
                self.losing.insert(number);
                self.lose()?;
            }
            Action::Cut { .. } => self.cut(number)?,
            Action::Release { host, .. } => self.release(number, host, step.action.staged())?,
            Action::Back { host } => self.go_back(number, host),
            Action::Lose { .. } => self.destroy(number).await?,
            _ => {
                for host in self.hosts(number) {
                    match step.action {
                        Action::Pause { .. } => self.fleet.freeze(host, true).await?,
                        Action::Fill { .. } => self.fleet.fill(host, true)?,
                        _ => self.fleet.kill_agent(host).await?,
                    }
                }
            }
        }
        Ok(())
    }

    async fn end(&mut self, number: usize, step: &Step) -> Result<()> {
        match step.action {
            Action::Partition { .. } | Action::Mute { .. } => {
                self.losing.remove(&number);
                self.lose()?;
            }
            Action::Cut { .. } | Action::Release { .. } | Action::Back { .. } => {}
            _ => {
                for host in self.hosts(number) {
                    match step.action {
                        Action::Pause { .. } => self.fleet.freeze(host, false).await?,
                        Action::Fill { .. } => self.fleet.fill(host, false)?,
                        Action::Replace { .. } | Action::Lose { .. } => {
                            self.fleet.wipe(host).await?;
                            let count = u32::from(self.fleet.count());
                            self.nodes[usize::from(host)].fetch_add(count, Ordering::Relaxed);
                            self.fleet.start_agent(host).await?;
                        }
                        _ => self.fleet.start_agent(host).await?,
                    }
                }
            }
        }
        Ok(())
    }

    fn cut(&mut self, number: usize) -> Result<()> {
        for host in self.hosts(number) {
            self.cut[number] += self.fleet.cut(host)?;
        }
        self.marks[number].came = format!("{} connections ended", self.cut[number]);
        Ok(())
    }

    /// Has every host hear what the steps under way let it hear.
    fn lose(&self) -> Result<()> {
        self.fleet.hear(|host| {
            let others = (0..=self.fleet.count()).filter(|other| *other != host);
            others
                .filter(|other| {
                    self.losing.iter().any(|step| match self.scenario.steps[*step].action {
                        Action::Mute { .. } => self.chosen[*step][0].contains(&host),
                        _ => !self.chosen[*step]
                            .iter()
                            .any(|group| group.contains(&host) && group.contains(other)),
                    })
                })
                .collect()
        })
    }

    /// Operators wait for the nodes that they know of: faults go on meanwhile.
    fn release(&mut self, number: usize, host: u8, staged: Option<Staged>) -> Result<()> {
        self.versions += 1;
        let version = self.latest_version();
        let rules = self.fleet.rules.with_weight(400 + self.versions)?;
        let (operator, turn) = (self.fleet.operator(host), Arc::clone(&self.turn));
        self.operators.spawn(async move {
            let outcome = turn.lock().await.release(&operator, &rules, version, staged).await;
            (number, Instant::now(), outcome)
        });
        Ok(())
    }

    fn go_back(&mut self, number: usize, host: u8) {
        let (operator, turn) = (self.fleet.operator(host), Arc::clone(&self.turn));
        self.operators.spawn(async move {
            let outcome = turn.lock().await.roll_back(&operator).await;
            (number, Instant::now(), outcome)
        });
    }

    /// Waits for the operators; what they did in vain is a finding.
    async fn commands(&mut self, end: Instant) -> Vec<Finding> {
        let mut findings = Vec::new();
        while let Ok(Some(finished)) = timeout_at(end, self.operators.join_next()).await {
            let Ok((number, at, outcome)) = finished else { continue };
            let mark = &mut self.marks[number];
            mark.to = at - self.began;
            let took = show(mark.to.saturating_sub(mark.from));
            mark.came = match outcome {
                Ok(Ending::Completed) => format!("live everywhere after {took}"),
                Ok(Ending::RolledBack) => format!("rolled back after {took}"),
                Err(failure) => {
                    findings.push(in_vain(format!("{}: {failure:#}", mark.what)));
                    format!("given up after {took}")
                }
            };
        }
        let waiting = |mark: &&mut Mark| !mark.is_fault && mark.came.is_empty();
        for mark in self.marks.iter_mut().filter(waiting) {
            mark.to = self.began.elapsed();
            mark.came = "never ended".to_owned();
            findings.push(in_vain(format!("{}: {STILL_WAITS}", mark.what)));
        }
        self.operators.shutdown().await;
        findings
    }

    /// Compares the exit codes of staged rollouts with the scenario and with every host.
    async fn rollouts(&self) -> Vec<Finding> {
        let Reported { live, rollouts, .. } = &*self.turn.lock().await;
        let mut found: Vec<_> = rollouts.iter().filter_map(Rollout::surprise).collect();
        for host in 0..self.fleet.count() {
            let contradictions = match Observed::read(&self.fleet, host).await {
                Ok(observed) => observed.contradictions(live, rollouts),
                Err(error) => vec![format!("{error:#}")],
            };
            found.extend(contradictions.iter().map(|message| format!("host {host}: {message}")));
        }
        let finding = |message| Finding { promise: ROLLOUTS.0.to_owned(), message };
        found.into_iter().map(finding).collect()
    }

    /// Waits until all hosts are in one state, records what they are in, and lets consumers have all of
    /// it. If they never agree, or one does not answer, the verdict says so.
    async fn settle(&mut self, consumers: &mut [Consumer]) -> Result<VersionVector> {
        let end = Instant::now() + AGREE_WITHIN;
        let state = |status: &Value| {
            let channel = &status["channels"][0];
            let (newest, live) = (&channel["generation"], &channel["active_generation"]);
            [&status["root"], &status["vector"], newest, live].map(ToString::to_string)
        };
        let states = loop {
            let hosts = 0..self.fleet.count();
            let states = join_all(hosts.map(|host| self.fleet.status(host))).await;
            let distinct: BTreeSet<_> =
                states.iter().map(|status| status.as_ref().ok().map(state)).collect();
            if distinct.len() == 1 && !distinct.contains(&None) || Instant::now() >= end {
                break states;
            }
            sleep(ASK_AGAIN).await;
        };
        let mut all = VersionVector::default();
        let mut broken = self.fleet.ended();
        for (host, status) in (0..).zip(&states) {
            match status {
                Ok(status) => {
                    self.recorder.settle(host.into(), status)?;
                    all.join(&vector(status)?);
                }
                Err(_) if broken.iter().any(|(ended, _)| *ended == host) => {}
                Err(error) => broken.push((host, format!("{error:#}"))),
            }
        }
        for (host, symptom) in broken {
            self.recorder.record(Observation::Failed { node: host.into(), symptom });
        }
        let given = async {
            let roaming = self.roaming.as_mut().map(|roaming| &mut roaming.consumer);
            for consumer in consumers.iter_mut().chain(roaming) {
                consumer.covers(&all).await?;
            }
            Ok::<_, anyhow::Error>(())
        };
        // Who lacks something by then never gets it, and the verdict says what.
        if let Ok(ended) = timeout(AGREE_WITHIN, given).await {
            ended?;
        }
        Ok(all)
    }
}

/// Waits for the games that publish; what they did in vain is a finding.
async fn games(publishers: &mut JoinSet<Result<()>>, end: Instant) -> Vec<Finding> {
    let mut findings = Vec::new();
    while let Ok(Some(finished)) = timeout_at(end, publishers.join_next()).await {
        // Its host was lost.
        if finished.as_ref().is_err_and(JoinError::is_cancelled) {
            continue;
        }
        let published = finished.context("a game").flatten();
        findings.extend(published.err().map(|failure| in_vain(format!("{failure:#}"))));
    }
    findings.extend((0..publishers.len()).map(|_| in_vain(format!("a game {STILL_WAITS}"))));
    publishers.abort_all();
    findings
}

fn in_vain(message: String) -> Finding {
    Finding { promise: REQUESTS.0.to_owned(), message }
}
