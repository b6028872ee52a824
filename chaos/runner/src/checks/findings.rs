//! C11: whatever is wrong for a minute is a finding, and a fleet that has healed has none.

use std::time::Duration;

use cairn_harness::exit;

use super::success::intended_value;
use crate::game::unit::MATCH_MEAN;
use crate::game::{Game, Harm, Kind as GameKind, Source};
use crate::record::{Command, Ending, Fault, GameRun, HEALTH_GRACE, Intent, Outage, Record};
use crate::scenario::Action;

/// The time within which a problem must become a finding.
const DEADLINE: Duration = Duration::from_secs(60);
/// Cairn takes a process for a server after 10 s, of which it may miss some.
const JOB_MAX: Duration = Duration::from_secs(12);
/// Beside nothing but jobs, it does so after 2 s.
const LONE_JOB_MAX: Duration = Duration::from_secs(4);
/// The time in which a timer is retried, its event is delivered, and the monitor looks again.
const TIMER_RESUMPTION: Duration = Duration::from_secs(15);
/// The time within which a finding must end. A crash loop ends after a minute of game time.
pub(crate) const HEALING: Duration = Duration::from_secs(90);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    GameDown,
    WrongVersion,
    /// A busy server that keeps an earlier version. It needs only a warning.
    Postponed,
    Host,
    Timer,
}

/// Something that the games or the injected faults show to be wrong.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Problem {
    pub(crate) kind: Kind,
    /// The long-lived host that a finding must name.
    pub(crate) host: Option<u8>,
    pub(crate) description: String,
}

impl Kind {
    /// Returns the code of the violation if `status` has no finding.
    pub(crate) fn code(self) -> &'static str {
        match self {
            Kind::GameDown => "C11.game_down",
            Kind::WrongVersion | Kind::Postponed => "C11.wrong_version",
            Kind::Host => "C11.host",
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
    let mut add = |kind, host: Option<u8>, since: Duration, grace, text: String| {
        if now.saturating_sub(since.max(started)) >= DEADLINE + grace {
            let host = host.filter(|host| !record.layout.is_pod(*host));
            problems.push(Problem { kind, host, description: format!("{text} since {since:.1?}") });
        }
    };
    for outage in record.outages().iter().filter(|outage| outage.to == Duration::MAX) {
        let place = outage.place;
        // A pod that is cut off is replaced by one that the fleet never hears of.
        let restarted = match record.layout.is_pod(place.host) {
            true => last_unreachable(record, place.host),
            false => last_absence(record, place.host),
        };
        if outage.game.reads == Source::Files || is_observable(record, outage, restarted, now) {
            // A game that someone has restarted looks repaired until it is seen to fail again.
            let endings =
                record.games.iter().filter(|run| run.place == place).flat_map(|run| run.ended);
            let repairs = endings.filter(|(_, ending)| *ending == Ending::Restarted);
            let since = repairs.map(|(at, _)| at).fold(outage.from.max(restarted), Duration::max);
            let since = since.max(last_seeming_match(record, outage));
            let text = format!("{place} is down");
            add(Kind::GameDown, Some(place.host), since, grace(outage.game), text);
        }
    }
    if let Some((value, decided)) = intended_value(record) {
        for run in record.games.iter().filter(|run| run.played_until() > now) {
            let Some((since, what)) = run.last_use(now) else { continue };
            if what.version.value != value && !record.is_written_off(run.place.host, now) {
                let is_busy = record.faults_in(now, now).any(|fault| {
                    matches!(fault.action, Action::Busy { .. })
                        && fault.hosts.contains(&run.place.host)
                });
                let kind = if is_busy { Kind::Postponed } else { Kind::WrongVersion };
                let text = format!("{} uses the wrong version {}", run.place, what.version);
                add(kind, Some(run.place.host), since.max(decided), Duration::ZERO, text);
            }
        }
    }
    for fault in record.faults.iter().filter(|fault| fault.to > now && needs_finding(fault)) {
        let is_long_lived =
            |host: &&u8| **host < record.layout.hosts && !record.layout.is_pod(**host);
        for host in fault.hosts.iter().filter(is_long_lived) {
            let text = format!("host {host} has the fault `{}`", fault.action.label());
            // A controller's fault may be reported as a problem of the whole fleet.
            let host = Some(*host).filter(|host| !record.layout.is_controller(*host));
            add(Kind::Host, host, fault.from, Duration::ZERO, text);
        }
    }
    // Without a consumer that events can reach, nobody can tell whether timers fire.
    let agents = record.layout.controllers()..record.layout.hosts;
    let listening_since =
        agents.map(|host| last_unreachable(record, host)).min().unwrap_or_default();
    let since = record.last_firing.max(listening_since);
    // A finding ends with its cause, and the next timer fires a little later.
    if !record.faults.iter().any(|fault| fault.to <= now && now - fault.to < TIMER_RESUMPTION) {
        add(Kind::Timer, None, since, Duration::ZERO, "no timer has fired".to_owned());
    }
    problems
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
pub(crate) fn lone_hung_disk(
    record: &Record,
    from: Duration,
    to: Duration,
) -> Option<u8> {
    let is_hang = |fault: &&Fault| matches!(fault.action, Action::HangDisk { .. });
    let hang = record.faults.iter().filter(is_hang).find(|fault| fault.overlaps(from, from))?;
    let host = hang.hosts.iter().copied().find(|host| !record.layout.is_pod(*host));
    host.filter(|_| record.faults_in(hang.from, to).count() == 1)
}

/// Whether an agent that has run since `restarted` can know of the outage of a game with the SDK.
fn is_observable(record: &Record, outage: &Outage, restarted: Duration, now: Duration) -> bool {
    let place = outage.place;
    let runs = || record.games.iter().filter(|run| run.place == place);
    let outages = record.outages();
    let is_down = |place| outages.iter().any(|one| one.place == place && one.to == Duration::MAX);
    let mut healthy =
        record.games.iter().filter(|run| run.place.host == place.host && !is_down(run.place));
    let is_seen = restarted < outage.from || runs().any(|run| run.started > restarted);
    let is_hung =
        runs().any(|run| run.ended.is_none() && matches!(run.harmed, Some((_, Harm::Hang))));
    let has_server = healthy.clone().any(|run| run.game.kind != GameKind::Job);
    let job_max = if has_server { JOB_MAX } else { LONE_JOB_MAX };
    let has_started = runs().any(|run| {
        let began = run.uses.first().map_or(Duration::MAX, |(at, _)| restarted.max(*at));
        run.played_until().min(now).saturating_sub(began) > job_max
    });
    // Beside other games, a process that has never run for long may be a job.
    let may_be_job = !has_started && healthy.clone().next().is_some();
    // Games without a name are one program, and one process fewer of a program with matches may be a quiet hour.
    let may_be_match = healthy.any(|GameRun { game, .. }| {
        game.reads == Source::Sdk
            && game.kind == GameKind::Match
            && !(game.named || outage.game.named)
    });
    let ends_pod = record.layout.is_pod(place.host) && place.game == 0;
    is_seen && (is_hung || ends_pod || !(may_be_job || may_be_match))
}

/// Returns the last time at which a match without an orderly exit crashed after two thirds of the usual length.
/// An agent sees exactly what it would see of a healthy, shorter match, for which a finding would be false.
fn last_seeming_match(record: &Record, outage: &Outage) -> Duration {
    let runs = record.games.iter().filter(|run| run.place == outage.place);
    let crashes = runs.filter_map(|run| {
        let ((at, harm), (_, what)) = (run.harmed?, run.uses.last()?);
        let is_late = harm == Harm::Crash && what.version.after >= MATCH_MEAN * 2 / 3;
        (is_late && record.ends_like_a_crash(run.game)).then_some(at)
    });
    crashes.max().unwrap_or_default()
}

fn grace(game: Game) -> Duration {
    if game.reads == Source::Files { HEALTH_GRACE } else { Duration::ZERO }
}

/// Returns the end of the last fault that stopped a host's agent, which is [`Duration::MAX`] while it lasts.
fn last_absence(record: &Record, host: u8) -> Duration {
    let stops_agent = |fault: &&Fault| match fault.action {
        Action::Move => true,
        Action::Deploy { .. } => record.layout.is_pod(host) && fault.hosts.contains(&host),
        Action::Kill { .. }
        | Action::Replace { .. }
        | Action::Reboot { .. }
        | Action::ScaleIn { .. }
        | Action::Restore { .. }
        | Action::Edit { .. }
        | Action::Upgrade { .. } => fault.hosts.contains(&host),
        _ => false,
    };
    record.faults.iter().filter(stops_agent).map(|fault| fault.to).max().unwrap_or_default()
}

/// Like [`last_absence`], but also counts the faults that cut the host off.
fn last_unreachable(record: &Record, host: u8) -> Duration {
    let faults = record.faults.iter().filter(|fault| record.takes_down(fault, host));
    faults.map(|fault| fault.to).fold(last_absence(record, host), Duration::max)
}

fn needs_finding(fault: &Fault) -> bool {
    matches!(
        fault.action,
        Action::Kill { .. }
            | Action::Pause { .. }
            | Action::Isolate { .. }
            | Action::Fill { .. }
            | Action::HangDisk { .. }
            | Action::Move
    )
}
