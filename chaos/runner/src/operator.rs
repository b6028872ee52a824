//! The operator, who runs one command after another and records what each says.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use cairn_harness::{Cli, Output, eventually_within, exit};
use serde_json::Value;
use tokio::time::{Instant, sleep, timeout};

use crate::checks::success::{Decision, SLACK};
use crate::fault::Fault;
use crate::fleet::Fleet;
use crate::game::{Version, rules};
use crate::record::{Command, Intent, Mistake, words};
use crate::scenario::{Action, Author, StagedOptions};
use crate::testbed::KEYS;
use crate::unit::Unit;
use cairn_fixtures::fleet::CHANNEL;
use cairn_fixtures::rules::Rules;

const RETRY_INTERVAL: Duration = Duration::from_millis(500);
/// The time for which a command is retried while no controller is available, in a deployment with games.
const PATIENCE: Duration = Duration::from_secs(20);
/// A command with `retry` is interrupted as soon as it has changed the channel, or else after this time.
const INTERRUPT_TIMEOUT: Duration = Duration::from_secs(3);

/// The key directories of the colleague who leaves, and of the second administrator.
const COLLEAGUE: &str = "colleague";
const OLD_COPY: &str = "old-keys";

pub(crate) struct Operator<'a> {
    fleet: &'a Fleet,
    /// The first version's rules, in a fleet without games.
    rules: Option<Rules>,
    /// The version that the colleague has published.
    leftover: Cell<Option<Version>>,
    /// The bytes of additional content, by the value of the version.
    sizes: RefCell<BTreeMap<u32, u64>>,
}

/// The host and options of a command.
#[derive(Clone, Copy)]
struct Shell<'a> {
    host: u8,
    keys: &'a str,
    /// Whether the first attempt is interrupted.
    retry: bool,
}

impl<'a> Operator<'a> {
    pub(crate) fn new(fleet: &'a Fleet, rules: Option<Rules>) -> Operator<'a> {
        Operator { fleet, rules, leftover: Cell::new(None), sizes: RefCell::default() }
    }

    /// Releases the first version, once the coordinator is up. Returns the output of `rollout`.
    pub(crate) async fn release_first(&self, timeout: Duration) -> Result<Output> {
        let (version, cli) = (Version::default(), self.cli(0, KEYS));
        let publish = cli.arg("publish").arg(self.source(version)?);
        let number = format!("--version {version}");
        eventually_within(timeout, async || publish.ok(&number).await).await?;
        roll_out(&cli, &format!("{version} --reason first --timeout {}s", timeout.as_secs())).await
    }

    /// Runs a step's command. A new version gets `value`. Returns `None` if there was nothing to do.
    pub(crate) async fn execute(&self, action: &Action, value: u32) -> Result<Option<Command>> {
        let shell = Shell { host: action.host().unwrap_or(0), keys: KEYS, retry: false };
        let index = self.fleet.testbed.journal.lock().commands.len();
        match *action {
            Action::Release { harm, after, share, size, by, retry, mistakes, .. } => {
                self.sizes.borrow_mut().insert(value, size);
                let replaced = {
                    let mut record = self.fleet.testbed.journal.lock();
                    let transfer_time = record.topology.transfer_time(size);
                    record.transfer_time += transfer_time;
                    Decision::last(&record).map(|last| Version::harmless(last.value))
                };
                let version = match by {
                    Author::Leftover => self.leftover.get().context("nothing was revoked")?,
                    _ => Version { value, harm, after, share },
                };
                self.release(Shell { retry, ..shell }, version, action.staged_options(), by)
                    .await?;
                if let Some(replaced) = replaced.filter(|_| mistakes) {
                    self.make_mistakes(index, &[Mistake::OldJob(replaced)]).await?;
                }
            }
            Action::Back { break_glass, retry, mistakes, .. } => {
                let from = self.roll_back(Shell { retry, ..shell }, break_glass).await?;
                if let Some(bad) = from.filter(|_| mistakes).and_then(|from| self.released(from)) {
                    let all =
                        [Mistake::SecondRollback, Mistake::BackTo(bad), Mistake::SameChange(bad)];
                    self.make_mistakes(index, &all).await?;
                }
            }
            Action::Disable { .. } | Action::Enable { .. } => {
                let is_disabled = matches!(action, Action::Disable { .. });
                self.begin(Intent::Switch { is_disabled }, shell.host);
                let verb = if is_disabled { "kill" } else { "unkill" };
                self.end(&self.change(shell, &format!("{verb} {}", rules::RULE)).await?).await;
            }
            Action::Revoke { .. } => self.revoke(shell, Version::harmless(value)).await?,
            _ => self.add_keys(shell).await?,
        }
        Ok(self.fleet.testbed.journal.lock().commands.get(index).cloned())
    }

    /// Releases a harmless version at the first controller.
    pub(crate) async fn release_harmless(&self, value: u32) -> Result<Command> {
        let shell = Shell { host: 0, keys: KEYS, retry: false };
        self.release(shell, Version::harmless(value), None, Author::Operator).await?;
        self.fleet.testbed.journal.lock().commands.last().cloned().context("no command")
    }

    /// Publishes the versions of refused releases again after the embedded controller has lost its disk, as the
    /// manual says. No agent needs such a version, so that disk may have had the only copy.
    pub(crate) async fn republish_unreleased(&self) -> Result<()> {
        let versions = {
            let record = self.fleet.testbed.journal.lock();
            let loses_disk = |fault: &Fault| match fault.action {
                Action::Replace { .. } | Action::Restore { .. } => fault.hosts.contains(&0),
                _ => matches!(fault.action, Action::Move),
            };
            let is_lost = !record.layout.has_etcd() && record.faults.iter().any(loses_disk);
            let commands = record.commands.iter().filter(|_| is_lost);
            Vec::from_iter(commands.filter_map(|one| match (&one.intent, one.exit?) {
                (Intent::Release { version, needs_revoked_key: false, .. }, exit::USAGE) => {
                    Some((*version, version.to_string()))
                }
                (Intent::Mistake(Mistake::SameChange(version)), _) => {
                    Some((*version, copy_number(*version)))
                }
                _ => None,
            }))
        };
        for (version, number) in versions {
            let shell = Shell { host: 0, keys: KEYS, retry: false };
            self.publish_as(shell, version, &number).await?.try_exits(exit::OK)?;
        }
        Ok(())
    }

    /// Whether a staged rollout still runs whose command has ended, because a new controller lacked its channel.
    pub(crate) async fn has_lost_rollout(&self) -> bool {
        let channel = self.channel(self.fleet.testbed.layout.hosts - 1).await;
        self.fleet.testbed.journal.lock().commands.iter().any(|one| match one.intent {
            Intent::Release { version, .. } if one.exit == Some(exit::USAGE) => {
                !channel["rollout"].is_null() && channel["version"] == version.to_string()
            }
            _ => false,
        })
    }

    /// Restarts the games that a bad version has left hung or dead, as the manual says.
    pub(crate) fn repair_games(&self) {
        self.fleet.hosts().iter().for_each(|host| host.each_game(Unit::repair));
    }

    async fn release(
        &self,
        shell: Shell<'_>,
        version: Version,
        staged: Option<StagedOptions>,
        by: Author,
    ) -> Result<()> {
        let plain = Shell { retry: false, ..shell };
        if self.channel(shell.host).await["frozen"] == true {
            self.change(plain, "rollout unfreeze").await?;
        }
        let needs_revoked_key = by != Author::Operator;
        let intent = Intent::Release { version, staged: staged.clone(), needs_revoked_key };
        let index = self.begin(intent, shell.host);
        let keys = if by == Author::Revoked { COLLEAGUE } else { KEYS };
        if by != Author::Leftover {
            let published = self.publish(Shell { keys, ..plain }, version).await?;
            if published.code() != Some(exit::OK) {
                self.fleet.testbed.journal.lock().commands[index].is_unpublished = true;
                self.end(&published).await;
                return Ok(());
            }
        }
        let shell = Shell { keys, ..shell };
        let output = match &staged {
            Some(staged) => self.watch(shell, version, staged).await?,
            None => self.change(shell, &format!("rollout {version}")).await?,
        };
        self.end(&output).await;
        match output.code() {
            Some(exit::TIMEOUT) if staged.is_some() && self.has_games() => {
                let intent = Intent::Back { from: version.value, break_glass: false };
                self.undo(plain, intent, &format!("rollout abort --from {version}")).await?;
            }
            Some(exit::ROLLED_BACK) => self.repair_games(),
            Some(exit::OK) if version.harm.is_none() => self.repair_games(),
            _ => {}
        }
        Ok(())
    }

    /// Starts a staged rollout and watches it, also across restarts of the controller. It ends with exit code
    /// 5 once it is stalled although the last fault is over a bake time ago.
    async fn watch(
        &self,
        shell: Shell<'_>,
        version: Version,
        staged: &StagedOptions,
    ) -> Result<Output> {
        let StagedOptions { steps, bake, deadline, max_failing, .. } = staged;
        let mut start = format!(
            "rollout {version} --watch --steps {steps} --bake {}ms --max-failing {max_failing}",
            bake.as_millis()
        );
        if self.has_games() {
            start += &format!(
                " --progress-deadline {}ms",
                (*deadline + self.transfer_time()).as_millis()
            );
        }
        let mut output = self.change(shell, &start).await?;
        let (shell, journal) = (Shell { retry: false, ..shell }, &self.fleet.testbed.journal);
        loop {
            let now = journal.now();
            let is_disturbed = journal.lock().faults_in(now.saturating_sub(*bake), now).count() > 0;
            match output.code() {
                Some(exit::UNAVAILABLE) => {}
                Some(exit::TIMEOUT) if self.has_games() && is_disturbed => {}
                _ => return Ok(output),
            }
            sleep(RETRY_INTERVAL * 2).await;
            // A rollout that has begun is not started again: it may have been rolled back meanwhile.
            let Ok(history) = self.run(shell, "history").await?.try_json() else { continue };
            let is_version = |one: &Value| one["version"] == version.to_string();
            output = match history["generations"].as_array() {
                None => continue,
                Some(all) if all.iter().any(is_version) => {
                    self.note(self.run(shell, "rollout status --watch").await?)
                }
                Some(_) => self.change(shell, &start).await?,
            };
        }
    }

    /// Returns the value of the version that it has tried to roll back, if there was one.
    async fn roll_back(&self, shell: Shell<'_>, break_glass: bool) -> Result<Option<u32>> {
        let (from, target) = if self.has_games() {
            let intended = {
                let record = self.fleet.testbed.journal.lock();
                Decision::last(&record)
                    .filter(|last| !last.may_be_lost(&record))
                    .map(|last| last.value)
            };
            let live = match intended {
                Some(value) => Some(value),
                None => {
                    self.channel(shell.host).await["version"].as_str().and_then(Version::value_of)
                }
            };
            let Some(from) = live.filter(|value| *value > 0) else { return Ok(None) };
            (from, format!("--from {}", Version::harmless(from)))
        } else {
            let mut live = self.live_values().into_iter().rev();
            let (from, to) = (live.next().unwrap_or(0), live.next().unwrap_or(0));
            (from, format!("--to {}", Version::harmless(to)))
        };
        let flag = if break_glass { "--break-glass" } else { "" };
        let arguments = format!("rollback {target} {flag}");
        self.undo(shell, Intent::Back { from, break_glass }, &arguments).await?;
        Ok(Some(from))
    }

    /// Runs a rollback or an abort, and restarts the harmed games. Repeats it if it has waited for a hung one.
    async fn undo(&self, shell: Shell<'_>, intent: Intent, arguments: &str) -> Result<()> {
        let journal = &self.fleet.testbed.journal;
        self.begin(intent.clone(), shell.host);
        let output = self.change(shell, arguments).await?;
        self.end(&output).await;
        let now = journal.now();
        let has_hung_game = journal.lock().games.iter().any(|run| run.hung_since(now).is_some());
        self.repair_games();
        if output.code() == Some(exit::TIMEOUT) && has_hung_game {
            self.begin(intent, shell.host);
            self.end(&self.change(Shell { retry: false, ..shell }, arguments).await?).await;
        }
        Ok(())
    }

    /// Runs commands that must be refused, if the step whose first command has this index has succeeded. A
    /// controller that a fault has touched may not know of that step.
    async fn make_mistakes(&self, index: usize, mistakes: &[Mistake]) -> Result<()> {
        let journal = &self.fleet.testbed.journal;
        let (began, host) = match &journal.lock().commands[index..] {
            // A second command is the repetition of a rollback, or the abort of a release.
            [last] | [Command { intent: Intent::Back { .. }, .. }, last]
                if last.exit == Some(exit::OK) =>
            {
                (last.began, last.host)
            }
            _ => return Ok(()),
        };
        for &mistake in mistakes {
            if journal.lock().has_controller_fault(began, journal.now()) {
                break;
            }
            let arguments = match mistake {
                Mistake::SecondRollback => "rollback".to_owned(),
                Mistake::BackTo(version) => format!("rollback --to {version}"),
                Mistake::OldJob(version) => format!("rollout {version}"),
                Mistake::SameChange(version) => {
                    let shell = Shell { host, keys: KEYS, retry: false };
                    let published = self.publish_as(shell, version, &copy_number(version)).await?;
                    // An unknown version would be refused too, which proves nothing.
                    if published.code() != Some(exit::OK) {
                        continue;
                    }
                    format!("rollout {}", copy_number(version))
                }
            };
            self.begin(Intent::Mistake(mistake), host);
            let cli = self.cli(host, KEYS).args(&arguments);
            self.record_exit(&cli.run("--actor colleague --reason mistake -o json").await?);
        }
        Ok(())
    }

    /// Returns the version with this value, if a command has released it.
    fn released(&self, value: u32) -> Option<Version> {
        self.fleet.testbed.journal.lock().commands.iter().find_map(|one| match one.intent {
            Intent::Release { version, .. } if version.value == value => Some(version),
            _ => None,
        })
    }

    /// Returns the values that were released and not rolled back, in order, in a fleet without games.
    pub(crate) fn live_values(&self) -> Vec<u32> {
        let (record, mut values) = (self.fleet.testbed.journal.lock(), vec![0]);
        for command in record.commands.iter().filter(|command| command.exit == Some(exit::OK)) {
            match command.intent {
                Intent::Release { version, .. } => values.push(version.value),
                _ => values.truncate(values.len().max(2) - 1),
            }
        }
        values
    }

    async fn revoke(&self, shell: Shell<'_>, leftover: Version) -> Result<()> {
        self.begin(Intent::Revoke, shell.host);
        self.leftover.set(Some(leftover));
        let cli = self.cli(shell.host, KEYS);
        let roles = "--role operator --role publisher";
        cli.ok(&format!("keys add {KEYS} leaver {roles} --out {COLLEAGUE}/operator.key")).await?;
        Cli::new("cp").dir(&self.fleet.testbed.directory).ok(&["-a", KEYS, OLD_COPY]).await?;
        let send = format!("keys send {KEYS}");
        self.run(shell, &send).await?;
        self.publish(Shell { keys: COLLEAGUE, ..shell }, leftover).await?;
        let mut output = self.run(shell, &format!("keys revoke {KEYS} leaver --keep-live")).await?;
        if output.code() == Some(exit::OK) {
            output = self.run(shell, &send).await?;
        }
        self.end(&output).await;
        Ok(())
    }

    async fn add_keys(&self, shell: Shell<'_>) -> Result<()> {
        let index = self.begin(Intent::AddKeys, shell.host);
        for name in ["newcomer", "ci"] {
            let name = format!("{name}-{index}");
            let add =
                format!("keys add {OLD_COPY} {name} --role operator --out {name}/operator.key");
            self.run(shell, &add).await?;
        }
        self.end(&self.run(shell, &format!("keys send {OLD_COPY}")).await?).await;
        Ok(())
    }

    async fn publish(&self, shell: Shell<'_>, version: Version) -> Result<Output> {
        self.publish_as(shell, version, &version.to_string()).await
    }

    async fn publish_as(&self, shell: Shell<'_>, version: Version, number: &str) -> Result<Output> {
        let source = self.source(version)?;
        let folder = source.strip_prefix(&self.fleet.testbed.directory)?.display();
        self.run(shell, &format!("publish {folder} --version {number}")).await
    }

    fn source(&self, version: Version) -> Result<PathBuf> {
        if let Some(rules) = &self.rules {
            return Ok(rules.with_weight(400 + version.value as usize)?.folder().to_owned());
        }
        let folder = self.fleet.testbed.path(format!("rules-{}", version.value));
        let size = self.sizes.borrow().get(&version.value).copied().unwrap_or(0);
        rules::write(&folder, version, size).map(|()| folder)
    }

    /// Reads the channel at a host, or at any controller. Returns null if none answers.
    async fn channel(&self, host: u8) -> Value {
        for host in [host].into_iter().chain(0..self.fleet.testbed.layout.controllers().min(3)) {
            let path = format!("/v1/channels/{CHANNEL}");
            let read = timeout(PATIENCE / 4, self.fleet.host(host).get(&path)).await;
            if let Ok(Ok(channel)) = read {
                return channel;
            }
        }
        Value::Null
    }

    /// Runs a command that changes the channel, and notes its output.
    async fn change(&self, shell: Shell<'_>, arguments: &str) -> Result<Output> {
        let timeout_s = self.transfer_time().as_secs() + if self.has_games() { 30 } else { 120 };
        let arguments = format!("{arguments} --reason chaos --timeout {timeout_s}s");
        if shell.retry {
            let generation = async || self.channel(shell.host).await["generation"].clone();
            let before = generation().await;
            let _interrupted = self.cli(shell.host, shell.keys).spawn(&arguments)?;
            let changed = async {
                while generation().await == before {
                    sleep(Duration::from_millis(2)).await;
                }
            };
            let _ = tokio::time::timeout(INTERRUPT_TIMEOUT, changed).await;
        }
        Ok(self.note(self.run(shell, &arguments).await?))
    }

    /// Runs a command, and repeats it while the agent or the coordinator is unavailable. In a deployment with
    /// games, the controllers take turns.
    async fn run(&self, shell: Shell<'_>, arguments: &str) -> Result<Output> {
        let (layout, started) = (self.fleet.testbed.layout, Instant::now());
        let mut host = shell.host;
        loop {
            let output = self.cli(host, shell.keys).args(arguments).run("-o json").await?;
            // The caller finds out whether an interrupted rollout has begun.
            let is_final = output.code() != Some(exit::UNAVAILABLE)
                || arguments.contains("--steps")
                || self.has_games() && started.elapsed() > PATIENCE;
            if is_final {
                return Ok(output);
            }
            if self.has_games() && layout.is_controller(host) {
                host = (host + 1) % layout.controllers();
                let commands = &mut self.fleet.testbed.journal.lock().commands;
                let running = commands.last_mut().filter(|command| command.exit.is_none());
                running.into_iter().for_each(|command| command.host = host);
            }
            sleep(RETRY_INTERVAL).await;
        }
    }

    fn cli(&self, host: u8, keys: &str) -> Cli {
        self.fleet.host(host).cli().keys(keys).channel(CHANNEL).env("CAIRN_ACTOR", "chaos")
    }

    fn transfer_time(&self) -> Duration {
        self.fleet.testbed.journal.lock().transfer_time
    }

    fn has_games(&self) -> bool {
        self.fleet.testbed.layout.has_games()
    }

    /// Adds a running command to the record, and returns its index.
    fn begin(&self, intent: Intent, host: u8) -> usize {
        let journal = &self.fleet.testbed.journal;
        let commands = &mut journal.lock().commands;
        commands.push(Command::new(intent, host, journal.now()));
        commands.len() - 1
    }

    /// Records what an attempt of the running command has said.
    fn note(&self, output: Output) -> Output {
        let mut record = self.fleet.testbed.journal.lock();
        let running = record.commands.last_mut().filter(|command| command.exit.is_none());
        let Some(command) = running else { return output };
        let warnings = output.stderr.lines().filter(|line| line.starts_with("warning: DOWN"));
        command.exceptions = warnings.flat_map(words).collect();
        for line in output.stdout.lines().filter_map(|line| line.parse::<Value>().ok()) {
            command.step = command.step.max(line["rollout"]["step"].as_u64().unwrap_or(0));
            command.named = line["version"].as_str().and_then(Version::value_of);
            command.exceptions.extend(words(&line["down"].to_string()));
            command.exceptions.extend(words(&line["stopped"].to_string()));
        }
        output
    }

    /// Ends the running command, and leaves the games time to follow it.
    async fn end(&self, output: &Output) {
        self.record_exit(output);
        if self.has_games() {
            sleep(SLACK).await;
        }
    }

    fn record_exit(&self, output: &Output) {
        let journal = &self.fleet.testbed.journal;
        if let Some(command) = journal.lock().commands.last_mut() {
            let last = |text: &str| text.lines().last().unwrap_or_default().to_owned();
            let (stderr, stdout) = (last(&output.stderr), last(&output.stdout));
            let error = stdout.parse::<Value>().ok();
            let message = error.as_ref().and_then(|error| error["error"]["message"].as_str());
            let text = message.map_or_else(|| format!("{stderr} {stdout}"), str::to_owned);
            (command.ended, command.exit) = (journal.now(), Some(output.code().unwrap_or(-1)));
            command.output = text.trim().chars().take(400).collect();
        }
    }
}

/// Returns the number under which a version's content is published again.
fn copy_number(version: Version) -> String {
    format!("1.1.{}", version.value)
}

/// Runs a `rollout` in a new fleet, which refuses it until some host of the channel has joined. It may time out.
pub(crate) async fn roll_out(cli: &Cli, arguments: &str) -> Result<Output> {
    let deadline = Instant::now() + PATIENCE;
    loop {
        let output = cli.arg("rollout").run(arguments).await?;
        match output.code() {
            Some(exit::OK | exit::TIMEOUT) => return Ok(output),
            Some(exit::USAGE) if Instant::now() < deadline => sleep(RETRY_INTERVAL).await,
            _ => bail!("{output}"),
        }
    }
}
