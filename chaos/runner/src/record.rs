//! The record of a run: what the games did, the injected faults, and what Cairn's commands said.
//!
//! The games and the faults are the truth. The checks compare the commands with them.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use crate::deployment::Layout;
use crate::fault::{Fault, Paths};
use crate::game::fate::Fate;
use crate::game::{Game, Harm, Kind, Source, Use, Version};
use crate::network::Topology;
use crate::scenario::{Action, StagedOptions};

/// The time that a probed server has to start.
pub(crate) const HEALTH_GRACE: Duration = Duration::from_secs(30);
/// The time after a fault that nodes have to reconnect.
pub(crate) const RECOVERY: Duration = Duration::from_secs(20);
/// A game that has played this long is not in a crash loop, even if its version harms it later.
const STEADY: Duration = Duration::from_secs(30);

/// A [`Record`] that several threads write. Cheap to clone.
#[derive(Clone, Debug)]
pub(crate) struct Journal {
    started: Arc<OnceLock<Instant>>,
    record: Arc<Mutex<Record>>,
}

impl Journal {
    pub(crate) fn new(layout: Layout, topology: Topology) -> Journal {
        Journal {
            started: Arc::default(),
            record: Arc::new(Mutex::new(Record::new(layout, topology))),
        }
    }

    /// Starts the clock, when the load begins.
    pub(crate) fn start(&self) {
        self.started.get_or_init(Instant::now);
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
        let (hour, minute, second) = (now / 3_600 % 24, now / 60 % 60, now % 60);
        self.note(format!("the load begins, at {hour:02}:{minute:02}:{second:02} UTC"));
    }

    pub(crate) fn note(&self, line: String) {
        self.lock().notes.push((self.now(), line));
    }

    /// Returns the time since the load began, or zero before that.
    pub(crate) fn now(&self) -> Duration {
        self.started.get().map(Instant::elapsed).unwrap_or_default()
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, Record> {
        self.record.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[derive(Clone, Debug)]
pub(crate) struct Record {
    pub(crate) layout: Layout,
    pub(crate) topology: Topology,
    /// The time that the network needs for all versions so far.
    pub(crate) transfer_time: Duration,
    /// In order of their starts.
    pub(crate) games: Vec<GameRun>,
    pub(crate) faults: Vec<Fault>,
    /// In order. Only the last one can be running.
    pub(crate) commands: Vec<Command>,
    /// The time at which a consumer last received a new timer instant.
    pub(crate) last_firing: Duration,
    /// Further lines for the log.
    pub(crate) notes: Vec<(Duration, String)>,
}

/// A `[[game]]` on a host.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Place {
    pub(crate) host: u8,
    pub(crate) game: u8,
}

/// One game process.
#[derive(Clone, Debug)]
pub(crate) struct GameRun {
    pub(crate) place: Place,
    /// The name of its agent.
    pub(crate) node: String,
    pub(crate) game: Game,
    pub(crate) fate: Fate,
    pub(crate) started: Duration,
    pub(crate) uses: Vec<(Duration, Use)>,
    pub(crate) harmed: Option<(Duration, Harm)>,
    pub(crate) ended: Option<(Duration, Ending)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Ending {
    /// It ended normally.
    Finished,
    /// It ended by itself, but not normally.
    Died,
    /// It crashed, as it would have on any version.
    Crashed,
    /// A hook or an operator replaced it at once.
    Restarted,
    /// A deploy stopped it.
    Stopped,
    /// It was stopped with its host or pod.
    Shutdown,
}

/// An operator's command, with all its retries.
#[derive(Clone, Debug)]
pub(crate) struct Command {
    pub(crate) intent: Intent,
    pub(crate) host: u8,
    pub(crate) began: Duration,
    /// [`Duration::MAX`] while it runs.
    pub(crate) ended: Duration,
    pub(crate) exit: Option<i32>,
    /// Whether a release ended at `publish`, so that no rollout began.
    pub(crate) is_unpublished: bool,
    /// The value of the version that the output names.
    pub(crate) named: Option<u32>,
    /// The nodes that the output lists as exceptions.
    pub(crate) exceptions: BTreeSet<String>,
    /// The highest step of a staged rollout that the output names, from 1.
    pub(crate) step: u64,
    /// The last line of the output.
    pub(crate) output: String,
}

#[derive(Clone, Debug)]
pub(crate) enum Intent {
    Release { version: Version, staged: Option<StagedOptions>, needs_revoked_key: bool },
    Back { from: u32, break_glass: bool },
    Switch { is_disabled: bool },
    Revoke,
    AddKeys,
    Mistake(Mistake),
}

/// A command that would undo the one before it, without asking for that.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Mistake {
    /// A colleague answers the same alert with a plain `rollback`.
    SecondRollback,
    /// `rollback --to` names the version that was just rolled back.
    BackTo(Version),
    /// A pipeline releases the content of that version under a new number.
    SameChange(Version),
    /// The job that released the replaced version runs again.
    OldJob(Version),
}

/// A period in which a long-lived game or a series of matches does not serve players.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Outage {
    pub(crate) place: Place,
    pub(crate) game: Game,
    /// The value of the version that caused it. `None` for a deploy.
    pub(crate) cause: Option<u32>,
    pub(crate) from: Duration,
    /// [`Duration::MAX`] while it lasts.
    pub(crate) to: Duration,
}

impl GameRun {
    pub(crate) fn new(place: Place, node: String, game: Game, started: Duration) -> GameRun {
        GameRun {
            place,
            node,
            game,
            fate: Fate::default(),
            started,
            uses: Vec::new(),
            harmed: None,
            ended: None,
        }
    }

    /// Returns what the game last used up to this time, and since when.
    pub(crate) fn last_use(&self, at: Duration) -> Option<(Duration, Use)> {
        self.uses.iter().rev().find(|(since, _)| *since <= at).copied()
    }

    /// Returns the time at which the game stopped playing, or [`Duration::MAX`].
    pub(crate) fn played_until(&self) -> Duration {
        let ends = [self.harmed.map(|(at, _)| at), self.ended.map(|(at, _)| at)];
        ends.into_iter().flatten().min().unwrap_or(Duration::MAX)
    }

    /// Returns the time at which a version harmed the game, and its value.
    pub(crate) fn harmed_by(&self) -> Option<(Duration, u32)> {
        Some((self.harmed?.0, self.uses.last()?.1.version.value))
    }

    /// Returns the time since which the game hangs, if it has the SDK and its process still exists at `at`.
    pub(crate) fn hung_since(&self, at: Duration) -> Option<Duration> {
        let exists = self.game.reads == Source::Sdk && self.ended.is_none_or(|(end, _)| end > at);
        let (since, harm) = self.harmed?;
        (exists && harm == Harm::Hang && since <= at).then_some(since)
    }

    pub(crate) fn first_use_of(&self, value: u32) -> Option<Duration> {
        self.uses.iter().find(|(_, what)| what.version.value == value).map(|(at, _)| *at)
    }

    /// Returns the time at which this run ended an earlier run's outage.
    fn recovered_from(&self, outage: &Outage) -> Option<Duration> {
        let recovers = |version: Version| {
            // If another version harms the game too, that is another outage.
            outage.cause != Some(version.value)
                || version.after >= STEADY
                || self.game.warm
                || self.fate.luck >= version.share
        };
        let used = self.uses.iter().find(|(_, what)| recovers(what.version));
        let finished = self.ended.filter(|(_, ending)| *ending == Ending::Finished);
        used.map(|(at, _)| *at).or(finished.map(|(at, _)| at))
    }
}

impl Command {
    /// Creates a command that is running.
    pub(crate) fn new(intent: Intent, host: u8, began: Duration) -> Command {
        let (exit, is_unpublished, named, exceptions, step, output) = Default::default();
        let ended = Duration::MAX;
        Command {
            intent,
            host,
            began,
            ended,
            exit,
            is_unpublished,
            named,
            exceptions,
            step,
            output,
        }
    }

    /// Whether it is a rollback or a kill, which must fail while a game keeps what it takes away.
    pub(crate) fn is_emergency(&self) -> bool {
        matches!(self.intent, Intent::Back { .. } | Intent::Switch { is_disabled: true })
    }
}

impl Record {
    pub(crate) fn new(layout: Layout, topology: Topology) -> Record {
        let (games, faults, commands, notes) = Default::default();
        Record {
            layout,
            topology,
            transfer_time: Duration::ZERO,
            games,
            faults,
            commands,
            notes,
            last_firing: Duration::ZERO,
        }
    }

    /// Returns the faults that are under way in a period, or that nodes may still be recovering from.
    pub(crate) fn faults_in(&self, from: Duration, to: Duration) -> impl Iterator<Item = &Fault> {
        self.faults.iter().filter(move |fault| fault.overlaps(from.saturating_sub(RECOVERY), to))
    }

    pub(crate) fn paths<'a>(&'a self, faults: impl IntoIterator<Item = &'a Fault>) -> Paths<'a> {
        Paths { layout: self.layout, topology: &self.topology, faults: Vec::from_iter(faults) }
    }

    /// Whether a fault makes a host's agent unable to work, or cuts it off from the controllers.
    pub(crate) fn takes_down(&self, fault: &Fault, host: u8) -> bool {
        fault.disables(host) || self.paths([fault]).cut_off(host)
    }

    /// Whether a fault acts on a host. A partition names every host, but acts only on those that it cuts off from
    /// a controller, or from etcd.
    pub(crate) fn touches(&self, fault: &Fault, host: u8) -> bool {
        if !matches!(fault.action, Action::Partition { .. }) {
            return fault.hosts.contains(&host);
        }
        let mut controllers = 0..self.layout.controllers();
        if host == self.layout.hosts {
            return self.layout.has_etcd() && controllers.any(|other| fault.loss(other, host) > 0);
        }
        controllers.any(|other| !self.paths([fault]).connect(host, other))
    }

    /// Whether a fault acts on a controller or on etcd in a period.
    pub(crate) fn has_controller_fault(&self, from: Duration, to: Duration) -> bool {
        self.faults_in(from, to).any(|fault| {
            let mut hosts = (0..self.layout.controllers()).chain([self.layout.hosts]);
            hosts.any(|host| self.touches(fault, host))
        })
    }

    /// Returns the fault that has stopped or killed a host's agent at `at`, if it is no controller and no pod, and if
    /// nothing keeps `observer` and the controllers from finding its port closed.
    pub(crate) fn closed_port(&self, host: u8, observer: u8, at: Duration) -> Option<&Fault> {
        let layout = self.layout;
        let ends_agents = |fault: &Fault| {
            matches!(fault.action, Action::Stop { .. } | Action::Kill { newcomer: false, .. })
                && fault.hosts.iter().all(|one| !layout.is_controller(*one) && !layout.is_pod(*one))
        };
        let spares_network = |fault: &Fault| {
            ends_agents(fault)
                || matches!(
                    fault.action,
                    Action::Deploy { .. } | Action::Busy { .. } | Action::Edit { .. }
                )
        };
        let mut dialers = (0..layout.controllers()).chain([observer]);
        dialers.all(|from| !self.topology.is_impaired(from, host)).then_some(())?;
        self.faults.iter().find(|fault| {
            ends_agents(fault)
                && fault.hosts.contains(&host)
                && fault.overlaps(at, at)
                && self.faults_in(fault.from, at).all(spares_network)
        })
    }

    /// Whether no fault and no outage touches a period.
    pub(crate) fn is_calm(&self, from: Duration, to: Duration) -> bool {
        let is_harmed = |run: &GameRun| run.harmed.is_some_and(|(at, _)| (from..=to).contains(&at));
        self.faults_in(from, to).next().is_none()
            && !self.games.iter().any(is_harmed)
            && !self.outages().iter().any(|outage| outage.from <= to && from <= outage.to)
    }

    /// Returns the outages. A crash loop is one outage.
    pub(crate) fn outages(&self) -> Vec<Outage> {
        let (mut all, mut open) = (Vec::new(), BTreeMap::<Place, Outage>::new());
        for run in self.games.iter().filter(|run| run.game.kind != Kind::Job) {
            let recovered = open.get(&run.place).and_then(|outage| run.recovered_from(outage));
            if let Some(to) = recovered {
                all.extend(open.remove(&run.place).map(|outage| Outage { to, ..outage }));
            }
            let harmed = run.harmed_by().map(|(at, value)| (at, Some(value)));
            let stopped = run.ended.filter(|(_, ending)| *ending == Ending::Stopped);
            if let Some((from, cause)) = harmed.or(stopped.map(|(at, _)| (at, None))) {
                let GameRun { place, game, .. } = *run;
                open.entry(place).or_insert(Outage { place, game, cause, from, to: Duration::MAX });
            }
        }
        all.extend(open.into_values());
        all
    }
}

/// Splits text into words, such as the names of nodes.
pub(crate) fn words(text: &str) -> BTreeSet<String> {
    let words = text.split(|c: char| !c.is_ascii_alphanumeric() && c != '-');
    words.filter(|word| !word.is_empty()).map(str::to_owned).collect()
}

impl fmt::Display for Ending {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Ending::Finished => "ends normally",
            Ending::Died => "exits with an error",
            Ending::Crashed => "crashes, as it would on any version",
            Ending::Restarted => "is restarted by its hook or the operator",
            Ending::Stopped => "is stopped by a deploy",
            Ending::Shutdown => "is stopped with its host",
        })
    }
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "game {} on host {}", self.game + 1, self.host)
    }
}

impl fmt::Display for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.intent {
            Intent::Release { version, staged: None, .. } => write!(f, "the release of {version}"),
            Intent::Release { version, .. } => write!(f, "the staged rollout of {version}"),
            Intent::Back { from, break_glass } => {
                let kind = if *break_glass { "break-glass rollback" } else { "rollback" };
                write!(f, "the {kind} from {}", Version::harmless(*from))
            }
            Intent::Switch { is_disabled: true } => write!(f, "the kill"),
            Intent::Switch { is_disabled: false } => write!(f, "the unkill"),
            Intent::Revoke => write!(f, "the revocation"),
            Intent::AddKeys => write!(f, "the second administrator's key list"),
            Intent::Mistake(Mistake::SecondRollback) => write!(f, "the second plain rollback"),
            Intent::Mistake(Mistake::BackTo(version)) => {
                write!(f, "the rollback to the quarantined {version}")
            }
            Intent::Mistake(Mistake::SameChange(version)) => {
                write!(f, "the release of a copy of {version}")
            }
            Intent::Mistake(Mistake::OldJob(version)) => {
                write!(f, "the rerun of the release of {version}")
            }
        }?;
        write!(f, " at host {} ({:.1} s)", self.host, self.began.as_secs_f64())
    }
}

/// Formats all entries in order, one per line.
impl fmt::Display for Record {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut lines = self.notes.clone();
        for run in &self.games {
            let mut add = |at, text: String| {
                lines.push((at, format!("{}, game {}: {text}", run.node, run.place.game + 1)))
            };
            for (at, Use { version, is_disabled, is_idle }) in &run.uses {
                let verb = if *is_idle { "idles on" } else { "uses" };
                add(
                    *at,
                    format!("{verb} {version}{}", if *is_disabled { ", disabled" } else { "" }),
                );
            }
            run.harmed.iter().for_each(|(at, harm)| add(*at, format!("is harmed: {harm:?}")));
            run.ended.iter().for_each(|(at, ending)| add(*at, ending.to_string()));
        }
        for Fault { action, hosts, from, to, .. } in &self.faults {
            let label = action.label();
            lines.push((*from, format!("{label} begins at hosts {hosts:?}")));
            lines.push((*to, format!("{label} ends at hosts {hosts:?}")));
        }
        for command @ Command { began, ended, exit, output, .. } in &self.commands {
            lines.push((*began, format!("{command} begins")));
            lines.push((*ended, format!("{command} exits with {}: {output}", exit.unwrap_or(-1))));
        }
        lines.retain(|(at, _)| *at != Duration::MAX);
        lines.sort_by_key(|(at, _)| *at);
        lines.iter().try_for_each(|(at, line)| writeln!(f, "{:6.1} s  {line}", at.as_secs_f64()))
    }
}
