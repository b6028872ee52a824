//! C11: whatever is wrong for a minute is a finding, and a fleet that has healed has none.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use cairn_harness::exit;

use super::limits::Case;
use super::sample::Sample;
use super::success::Decision;
use crate::fault::Fault;
use crate::game::{Kind as GameKind, Source};
use crate::record::{Command, Ending, GameRun, HEALTH_GRACE, Intent, Record};
use crate::scenario::Action;
use crate::violation::Limit;

/// The time within which a problem must become a finding, by C11.
pub(super) const DEADLINE: Duration = Duration::from_secs(60);
/// A version's crashes need a finding if chance explains them less often than this.
pub(super) const CHANCE_MAX: f64 = 1e-6;
/// The time in which a timer is retried, its event is delivered, and the monitor looks again.
const TIMER_RESUMPTION: Duration = Duration::from_secs(15);
/// The time within which a finding must end.
pub(crate) const HEALING: Duration = Duration::from_secs(90);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    GameDown,
    /// Clearly more matches crash than on other versions.
    Crashes,
    WrongVersion,
    /// A busy server that keeps an earlier version. It needs only a warning.
    Postponed,
    /// A game on an earlier version whose agent has stopped.
    Stopped,
    Host,
    Disk,
    Timer,
}

/// Something that the games or the injected faults show to be wrong.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Problem {
    pub(crate) kind: Kind,
    pub(crate) host: Option<u8>,
    pub(crate) description: String,
    /// The limit that applies if there is no finding.
    pub(crate) limit: Option<&'static Limit>,
}

/// A finding in the output of `status`.
#[derive(Clone, Debug)]
pub(crate) struct Shown {
    pub(crate) code: String,
    /// The words of its message, and its node.
    pub(crate) words: BTreeSet<String>,
}

/// The findings of a node that lacks a working controller.
const NO_CONTROLLER: [&str; 5] = [
    "coordinator_unreachable",
    "coordinator_read_only",
    "no_controller_key",
    "no_hosts",
    "seed_unreachable",
];

impl Problem {
    /// Whether a finding that `observer` shows at `now` stands for this problem.
    pub(crate) fn is_shown_by(
        &self,
        shown: &Shown,
        observer: u8,
        record: &Record,
        now: Duration,
    ) -> bool {
        let has_code = |codes: &[&str]| codes.contains(&shown.code.as_str());
        let faults = || record.faults_in(now, now);
        let paths = record.paths(faults());
        let Some(host) = self.host else {
            let is_blind = (0..record.layout.hosts).any(|host| {
                !paths.connect(observer, host) || faults().any(|fault| fault.disables(host))
            });
            return has_code(self.kind.finding_codes())
                || (self.kind == Kind::Timer || is_blind) && has_code(&NO_CONTROLLER)
                || self.kind == Kind::Crashes && is_blind && has_code(&["member_down"]);
        };
        let layout = record.layout;
        let is_apart = !paths.connect(observer, host);
        let is_silent = is_apart || faults().any(|fault| fault.disables(host));
        // Pods come and go, a share of crashes is the fleet's, and a host that is cut off sees the others as down.
        let is_named = layout.is_pod(host)
            || shown.code == "crash_rate"
            || self.kind == Kind::Stopped && shown.words.contains("more")
            || shown.words.contains(&format!("host-{host}"))
            || self.kind == Kind::Host
                && faults()
                    .any(|fault| record.touches(fault, observer) && record.touches(fault, host));
        is_named && (has_code(self.kind.finding_codes()) || is_silent && has_code(&["member_down"]))
            || (layout.is_controller(host) || is_apart) && has_code(&NO_CONTROLLER)
    }

    /// Whether `status --check` must fail without `--strict`, if it shows this finding for the problem.
    pub(crate) fn must_fail_check(
        &self,
        shown: &Shown,
        observer: u8,
        record: &Record,
        now: Duration,
    ) -> bool {
        let has_one_server = |host: u8| {
            let mut runs = record.games.iter().filter(|run| run.place.host == host);
            !record.layout.is_pod(host)
                && runs.all(|run| (run.place.game, run.game.kind) == (0, GameKind::Server))
        };
        let is_severe = match &*shown.code {
            "game_gone" => self.host.is_some_and(has_one_server),
            "agent_stopped" => {
                let stop = self.host.and_then(|host| record.closed_port(host, observer, now));
                stop.is_some_and(|stop| stop.from + DEADLINE <= now)
            }
            code => ["game_hung", "game_stuck", "crash_loop", "crash_rate"].contains(&code),
        };
        is_severe && self.is_shown_by(shown, observer, record, now)
    }

    /// Whether it concerns `hosts`, which are rejoining a moved controller. The first to arrive ends the controller's
    /// `no_hosts`, which stood for the move and for their problems, but its minute starts with the last one.
    pub(crate) fn is_rejoining(&self, hosts: &BTreeSet<u8>) -> bool {
        match (self.host, self.kind) {
            // The move itself, and a share of crashes that those hosts count.
            (Some(0), Kind::Host) | (None, Kind::Crashes) => !hosts.is_empty(),
            (host, _) => host.is_some_and(|host| hosts.contains(&host)),
        }
    }

    /// Whether it is a game in a pod that may be waiting for its seed, which a finding names instead of the game.
    /// A new pod joins through the controller, and its game stays down until it has.
    pub(crate) fn may_wait_for_seed(&self, shown: &Shown, record: &Record, now: Duration) -> bool {
        self.kind == Kind::GameDown
            && self.host.is_some_and(|host| record.layout.is_pod(host))
            && record.faults_in(now, now).any(|fault| fault.disables(0))
            && shown.code == "seed_unreachable"
    }
}

impl Kind {
    /// Returns the codes of the findings that lead an operator to it.
    fn finding_codes(self) -> &'static [&'static str] {
        match self {
            Kind::GameDown | Kind::Crashes => &[
                "crash_loop",
                "crash_rate",
                "probe_failing",
                "game_gone",
                "game_hung",
                "rollout_stalled",
            ],
            Kind::WrongVersion => {
                &["member_lagging", "game_stuck", "drift", "version_rejected", "disk_full"]
            }
            Kind::Postponed => &["reload_pending"],
            Kind::Stopped => &["agent_stopped"],
            Kind::Host => &["member_down"],
            Kind::Disk => &["disk_full"],
            Kind::Timer => &["no_leader", "disk_full"],
        }
    }

    /// Returns the code of the violation if `status` has no finding.
    pub(crate) fn code(self) -> &'static str {
        match self {
            Kind::GameDown => "C11.game_down",
            Kind::WrongVersion | Kind::Postponed | Kind::Stopped => "C11.wrong_version",
            Kind::Crashes => "C11.crashes",
            Kind::Host | Kind::Disk => "C11.host",
            Kind::Timer => "C11.timer",
        }
    }
}

/// Returns the problems that must be findings at `now`.
pub(crate) fn due(record: &Record, now: Duration) -> Vec<Problem> {
    let mut problems = Vec::new();
    // A controller that has just started needs time to hear of the fleet's problems.
    let starts = (0..record.layout.controllers()).map(|host| last_absence(record, host));
    let started = starts.filter(|at| *at != Duration::MAX).max().unwrap_or_default();
    let mut add = |kind, host, since: Duration, case: Option<Case<'_>>, text: String| {
        let grace = match case {
            Some(Case::UnreportedOutage(outage)) if outage.game.reads == Source::Files => {
                HEALTH_GRACE
            }
            Some(Case::Behind(..)) => record.transfer_time,
            _ => Duration::ZERO,
        };
        if now.saturating_sub(since.max(started)) >= DEADLINE + grace {
            let limit = case.and_then(|case| case.limit(record));
            problems.push(Problem {
                kind,
                host,
                limit,
                description: format!("{text} since {since:.1?}"),
            });
        }
    };
    for outage in record.outages().iter().filter(|outage| outage.to == Duration::MAX) {
        let place = outage.place;
        // A pod that is cut off is replaced by one that the fleet never hears of.
        let restarted = match record.layout.is_pod(place.host) {
            true => last_unreachable(record, place.host),
            false => last_absence(record, place.host),
        };
        // A game that someone has restarted looks repaired until it is seen to fail again.
        let endings =
            record.games.iter().filter(|run| run.place == place).flat_map(|run| run.ended);
        let repairs = endings.filter(|(_, ending)| *ending == Ending::Restarted);
        let since = repairs.map(|(at, _)| at).fold(outage.from.max(restarted), Duration::max);
        add(
            Kind::GameDown,
            Some(place.host),
            since,
            Some(Case::UnreportedOutage(outage)),
            format!("{place} is down"),
        );
    }
    if let Some(Decision { value, since: decided, command }) = Decision::last(record) {
        let matches = record.games.iter().filter(|run| run.game.kind == GameKind::Match);
        for (table, game) in BTreeMap::from_iter(matches.map(|run| (run.game.table, run.game))) {
            let until = now.saturating_sub(DEADLINE);
            let live =
                Sample::of(record, table, until, |used| used.value == value && used.harm.is_some());
            let baseline = Sample::of(record, table, until, |used| used.harm.is_none());
            if live.chance(Sample::expected(game)) < CHANCE_MAX {
                let text = format!("clearly more matches of game {} crash", table + 1);
                add(
                    Kind::Crashes,
                    None,
                    decided,
                    Some(Case::UnreportedCrashes(game, live, baseline)),
                    text,
                );
            }
        }
        for run in record.games.iter().filter(|run| run.played_until() > now) {
            let Some((since, what)) = run.last_use(now) else { continue };
            if what.version.value != value {
                let is_busy = record.faults_in(now, now).any(|fault| {
                    matches!(fault.action, Action::Busy { .. })
                        && fault.hosts.contains(&run.place.host)
                });
                let is_stopped = record.faults_in(now, now).any(|fault| {
                    matches!(fault.action, Action::Stop { .. })
                        && fault.hosts.contains(&run.place.host)
                });
                let kind = if is_stopped {
                    Kind::Stopped
                } else if is_busy {
                    Kind::Postponed
                } else {
                    Kind::WrongVersion
                };
                let text = format!("{} uses the wrong version {}", run.place, what.version);
                add(
                    kind,
                    Some(run.place.host),
                    since.max(decided),
                    Some(Case::Behind(command, run.place.host, now)),
                    text,
                );
            }
        }
    }
    for fault in record.faults.iter().filter(|fault| fault.to > now) {
        for &host in
            fault.hosts.range(..record.layout.hosts).filter(|host| !record.layout.is_pod(**host))
        {
            let kind = match fault.action {
                Action::Fill { .. } | Action::HangDisk { .. } => Kind::Disk,
                Action::Isolate { .. } if is_between_pods(record, fault.from) => continue,
                Action::Kill { .. }
                | Action::Pause { .. }
                | Action::Isolate { .. }
                | Action::Mute { loss: 100, .. }
                | Action::Move => Kind::Host,
                Action::Partition { .. } if record.takes_down(fault, host) => Kind::Host,
                _ => continue,
            };
            add(
                kind,
                Some(host),
                fault.from,
                None,
                format!("host {host} has the fault `{}`", fault.action.label()),
            );
        }
    }
    // Without a consumer that events can reach, nobody can tell whether timers fire.
    let agents = record.layout.controllers()..record.layout.hosts;
    let listening_since =
        agents.map(|host| last_unreachable(record, host)).min().unwrap_or_default();
    let since = record.last_firing.max(listening_since);
    // A finding ends with its cause, and the next timer fires a little later.
    if !record.faults.iter().any(|fault| fault.to <= now && now - fault.to < TIMER_RESUMPTION) {
        add(Kind::Timer, None, since, None, "no timer has fired".to_owned());
    }
    problems
}

/// Whether every pod has ended, and no new one has its rules yet. A controller that is cut off then loses no member, so
/// its fleet looks like one that was scaled to zero.
fn is_between_pods(record: &Record, at: Duration) -> bool {
    let has_ended = |run: &GameRun| run.ended.is_some_and(|(ended, _)| ended <= at);
    let mut joined = record.games.iter().filter(|run| run.last_use(at).is_some()).peekable();
    joined.peek().is_some()
        && joined.all(|run| record.layout.is_pod(run.place.host) && has_ended(run))
}

/// Whether the fleet has been healthy for so long that any finding at `now` is false.
pub(crate) fn has_healed(record: &Record, now: Duration) -> bool {
    let since = now.saturating_sub(HEALING);
    let last_change = record.commands.iter().rfind(|command| {
        matches!(command.intent, Intent::Release { .. } | Intent::Back { .. })
            && command.exit != Some(exit::USAGE)
    });
    let is_sound = |command: &Command| {
        !matches!(command.intent, Intent::Release { needs_revoked_key: true, .. })
            && command.exit.is_none_or(|exit| exit == exit::OK)
    };
    record.is_calm(since, now) && last_change.is_none_or(is_sound)
}

/// Returns a long-lived host whose disk hangs at `from`, if the period has no other fault.
pub(crate) fn lone_hung_disk(record: &Record, from: Duration, to: Duration) -> Option<u8> {
    let is_hang = |fault: &&Fault| matches!(fault.action, Action::HangDisk { .. });
    let hang = record.faults.iter().filter(is_hang).find(|fault| fault.overlaps(from, from))?;
    let host = hang.hosts.iter().copied().find(|host| !record.layout.is_pod(*host));
    host.filter(|_| record.faults_in(hang.from, to).count() == 1)
}

/// Returns the end of the last fault that stopped a host's agent, which is [`Duration::MAX`] while it lasts.
pub(super) fn last_absence(record: &Record, host: u8) -> Duration {
    absence_ends(record, host).max().unwrap_or_default()
}

pub(super) fn absence_ends(record: &Record, host: u8) -> impl Iterator<Item = Duration> {
    let stops_agent = move |fault: &&Fault| match fault.action {
        Action::Move => true,
        Action::Deploy { .. } => record.layout.is_pod(host) && fault.hosts.contains(&host),
        Action::Kill { .. }
        | Action::Stop { .. }
        | Action::Replace { .. }
        | Action::Reboot { .. }
        | Action::ScaleIn { .. }
        | Action::Restore { .. }
        | Action::Drain { .. }
        | Action::Upgrade { .. } => fault.hosts.contains(&host),
        _ => false,
    };
    record.faults.iter().filter(stops_agent).map(|fault| fault.to)
}

/// Like [`last_absence`], but also counts the faults that cut the host off.
fn last_unreachable(record: &Record, host: u8) -> Duration {
    let faults = record.faults.iter().filter(|fault| record.takes_down(fault, host));
    faults.map(|fault| fault.to).fold(last_absence(record, host), Duration::max)
}
