//! C11 for one host: draws games, deploys and bad releases as `cairn-chaos explore` does, and compares the
//! monitor's findings with what the games do.

use std::fmt::Write as _;

use super::*;
use crate::probe::{Probe, Tolerance};

/// Times are in ticks of 100 ms.
const SECOND: u64 = 10;
const GRACE: u64 = 30 * SECOND;
const DEADLINE: u64 = 60 * SECOND;
const HEALING: u64 = 90 * SECOND;
const CLEANUP: u64 = 3 * SECOND;
/// The time after which an SDK reports that it was released.
const RELEASE_DELAY: u64 = 2 * SECOND;

struct Rng(u64);

impl Rng {
    fn below(&mut self, limit: u64) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        ((mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb) >> 32) % limit
    }

    fn chance(&mut self, percent: u64) -> bool {
        self.below(100) < percent
    }

    fn pick<T: Copy>(&mut self, items: &[T]) -> T {
        items[self.below(items.len() as u64) as usize]
    }
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Kind {
    Server,
    Match,
    Job,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Harm {
    None,
    CrashAfter(u64),
    HangAfter(u64),
}

/// The way in which a harmed process ends.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
enum Crash {
    #[default]
    Abrupt,
    /// It releases its SDK, and exits with an error after [`CLEANUP`].
    AfterCleanup,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Step {
    Release(Harm),
    /// The rollout of a harmless version, which is quarantined when it is rolled back.
    Canary,
    Rollback,
    StopGames,
    StartGames,
    RestartAgent,
}

#[derive(Debug)]
struct Spec {
    name: String,
    kind: Kind,
    has_probe: bool,
    closes: bool,
    restarts: bool,
    is_immune: bool,
}

struct Process {
    id: u64,
    /// The time at which the agent first saw it.
    seen_at: u64,
    started_at: u64,
    version_since: u64,
    ends_at: u64,
    hung_at: Option<u64>,
    released_at: Option<u64>,
}

struct Game {
    spec: Spec,
    process: Option<Process>,
    start_at: Option<u64>,
    probe: Option<Probe>,
    down_since: Option<u64>,
    /// Whether this agent has seen the game.
    is_known: bool,
    /// Whether this agent has seen it run for longer than a job.
    is_steady: bool,
    /// Whether its last process has ended with an orderly exit.
    has_closed: bool,
}

#[derive(Default)]
struct Host {
    games: Vec<Game>,
    monitor: Monitor,
    ended: Vec<(u64, Server)>,
    runs_count: u64,
    version: u8,
    harm: Option<Harm>,
    crash: Crash,
    step: Option<CanaryStep>,
    quarantined: Option<Digest>,
    now: u64,
    disturbed_at: u64,
    agent_since: u64,
}

fn time(ticks: u64) -> Duration {
    Duration::from_millis(ticks * 100)
}

impl Game {
    fn draw(index: u64, is_script: bool, rng: &mut Rng) -> Game {
        let kind = match (index > 0 && rng.chance(35), rng.chance(35)) {
            (true, _) => Kind::Job,
            (_, true) => Kind::Match,
            _ => Kind::Server,
        };
        let spec = Spec {
            name: if is_script { "python3".to_owned() } else { format!("game{index}") },
            kind,
            has_probe: kind != Kind::Job && rng.chance(45),
            closes: rng.chance(50),
            restarts: kind != Kind::Server || rng.chance(70),
            is_immune: index > 0 && rng.chance(50),
        };
        let start_at = Some(rng.below(SECOND));
        Game {
            spec,
            process: None,
            start_at,
            probe: None,
            down_since: None,
            is_known: false,
            is_steady: false,
            has_closed: false,
        }
    }

    fn server(&self, state: ServerState, now: u64) -> Option<Server> {
        let Process { id, seen_at, hung_at, .. } =
            *self.process.as_ref().filter(|_| !self.spec.has_probe)?;
        let quiet_for = time(now - hung_at.unwrap_or(now).max(seen_at));
        let (name, age) = (self.spec.name.clone(), time(now - seen_at));
        Some(Server { id, name, state, age, quiet_for, ..Server::default() })
    }
}

impl Host {
    fn end(&mut self, index: usize, state: ServerState, restart_in: Option<u64>) {
        let game = &mut self.games[index];
        self.ended.extend(game.server(state, self.now).map(|server| (self.now, server)));
        (game.process, game.start_at) = (None, restart_in.map(|delay| self.now + delay));
    }

    fn apply(&mut self, step: Step) {
        let now = self.now;
        self.disturbed_at = now;
        match step {
            Step::Release(harm) => (self.version, self.harm) = (self.version + 1, Some(harm)),
            Step::Canary => {
                self.step = Some(CanaryStep { index: 0, bake: time(12 * SECOND) });
                return self.apply(Step::Release(Harm::None));
            }
            Step::Rollback => {
                self.quarantined = self.step.take().map(|_| Digest([self.version; 32]));
                (self.version, self.harm) = (self.version - 1, None);
            }
            Step::RestartAgent => {
                (self.monitor, self.ended, self.agent_since) = (Monitor::default(), vec![], now);
            }
            _ => {}
        }
        for index in 0..self.games.len() {
            let game = &mut self.games[index];
            match step {
                Step::Release(_) | Step::Rollback => {
                    game.process.iter_mut().for_each(|process| process.version_since = now);
                    game.probe.iter_mut().for_each(Probe::pause);
                    game.down_since = game.down_since.and(Some(now));
                    let is_stuck = game.start_at.is_none()
                        && game
                            .process
                            .as_ref()
                            .is_none_or(|one| one.hung_at.or(one.released_at).is_some());
                    // The hook restarts a probed server, and the operator one that is hung or dead.
                    if game.spec.has_probe || (is_stuck && step == Step::Rollback) {
                        self.end(index, ServerState::Ended, Some(1));
                    }
                }
                Step::StopGames => {
                    game.down_since.get_or_insert(now);
                    // A series of matches that ends with an orderly exit is not missing.
                    game.is_known &= game.spec.has_probe || !game.has_closed;
                    self.end(index, ServerState::Ended, None);
                }
                Step::Canary => {}
                Step::StartGames => game.start_at = Some(now + 1),
                Step::RestartAgent => {
                    let tolerance = Tolerance { grace: time(GRACE), threshold: None };
                    let probe = Probe::new(format!("instance {index}"), tolerance, true);
                    game.probe = game.spec.has_probe.then_some(probe);
                    game.process.iter_mut().for_each(|process| process.seen_at = now);
                    game.is_known = game.spec.has_probe || game.process.is_some();
                    game.is_steady = game.spec.has_probe;
                }
            }
        }
    }

    fn play(&mut self, index: usize, rng: &mut Rng) {
        let (now, game) = (self.now, &mut self.games[index]);
        if game.start_at.take_if(|at| *at <= now).is_some() {
            self.runs_count += 1;
            let lasts = match game.spec.kind {
                Kind::Server => u64::MAX / 2,
                Kind::Match => 16 * SECOND + rng.below(8 * SECOND),
                Kind::Job => 0,
            };
            let (id, ends_at) = (self.runs_count, now + lasts);
            (game.is_known, game.has_closed) = (true, false);
            game.process = Some(Process {
                id,
                seen_at: now,
                started_at: now,
                version_since: now,
                ends_at,
                hung_at: None,
                released_at: None,
            });
        }
        let Some(process) = game.process.as_mut().filter(|one| one.hung_at.is_none()) else {
            return;
        };
        if let Some(at) = process.released_at {
            if now >= at {
                let restart_in = game.start_at.map(|at| at - now);
                self.end(index, ServerState::Released, restart_in);
            }
            return;
        }
        game.is_steady |= now - process.seen_at > 11 * SECOND;
        let (used_for, is_job) = (now - process.version_since, game.spec.kind == Kind::Job);
        let pause = if is_job { 2 * SECOND } else { 0 } + 1 + rng.below(3);
        match self.harm.filter(|_| !game.spec.is_immune).unwrap_or(Harm::None) {
            Harm::CrashAfter(delay) if used_for >= delay => {
                game.down_since.get_or_insert(now);
                let restart_in = game.spec.restarts.then_some(pause.max(SECOND + pause % SECOND));
                return match self.crash {
                    Crash::AfterCleanup if !game.spec.has_probe => {
                        process.released_at = Some(now + RELEASE_DELAY);
                        game.start_at =
                            restart_in.map(|delay| now + CLEANUP + delay + rng.below(SECOND));
                    }
                    _ => self.end(index, ServerState::Ended, restart_in),
                };
            }
            Harm::HangAfter(delay) if used_for >= delay => {
                game.down_since.get_or_insert(now);
                process.hung_at = Some(now);
                return;
            }
            Harm::None => game.down_since = None,
            _ if is_job => game.down_since = None,
            _ => {}
        }
        if now >= process.ends_at {
            game.has_closed = game.spec.closes;
            let state = if game.spec.closes { ServerState::Closed } else { ServerState::Ended };
            self.end(index, state, Some(pause));
        }
    }

    /// Takes a snapshot, and returns its finding.
    fn observe(&mut self) -> Option<String> {
        let (ticks, version) = (self.now, Digest([self.version; 32]));
        let now = Time::ZERO.plus(time(ticks));
        self.ended.retain(|(at, _)| ticks - at < 30 * SECOND);
        for (at, server) in &mut self.ended {
            if server.state == ServerState::Released && ticks - *at >= CLEANUP - RELEASE_DELAY {
                (*at, server.state, server.has_exit_status) = (ticks, ServerState::Ended, true);
            }
        }
        self.ended.sort_by_key(|(at, _)| *at);
        let mut servers = Vec::from_iter(self.ended.iter().map(|(_, server)| server.clone()));
        let ended_count = servers.len();
        servers.extend(self.games.iter().filter_map(|game| game.server(ServerState::Up, ticks)));
        servers[ended_count..].sort_by_key(|server| server.id);
        for game in &mut self.games {
            let Some(probe) = &mut game.probe else { continue };
            let answers = |one: &Process| one.hung_at.is_none() && one.started_at < ticks;
            let is_up = game.process.as_ref().is_some_and(answers);
            probe.record(version, now, is_up.then_some(()).ok_or_else(|| "refused".to_owned()));
            servers.push(probe.server(version, now));
        }
        let liveness = Liveness { servers, ..Liveness::default() };
        let is_quarantined = |digest| self.quarantined == Some(digest);
        self.monitor.observe(&liveness, Some(version), self.step, is_quarantined, now);
        #[cfg(debug_assertions)]
        if self.now.is_multiple_of(SECOND) {
            self.monitor.check_invariants();
        }
        self.monitor.report("h/p").and_then(|health| health.problem.or(health.warning))
    }

    fn violation(&mut self) -> Option<String> {
        let finding = self.observe();
        let down = || self.games.iter().filter_map(|game| Some((game, game.down_since?)));
        if down().next().is_some() {
            self.disturbed_at = self.now;
        }
        let is_any_up = self.games.iter().any(|game| game.down_since.is_none());
        // One process fewer of a program with matches may be a quiet hour.
        let may_be_match = |Game { spec, .. }: &Game| {
            let mut healthy = self.games.iter().filter(|one| one.down_since.is_none());
            healthy.any(|one| one.spec.name == spec.name && one.spec.kind == Kind::Match)
        };
        let missed = down().find(|(game, since)| {
            let deadline = DEADLINE + if game.spec.has_probe { GRACE } else { 0 };
            game.spec.kind != Kind::Job
                && game.is_known
                && !may_be_match(game)
                && (game.is_steady || !is_any_up)
                && self.now - self.agent_since.max(*since) >= deadline
        });
        match (finding, missed) {
            (None, Some((game, since))) => {
                Some(format!("{} is down since {since}", game.spec.name))
            }
            (Some(text), _) if self.now - self.disturbed_at >= HEALING => Some(text),
            _ => None,
        }
    }
}

fn draw_steps(rng: &mut Rng) -> Vec<(u64, Step)> {
    let (mut steps, mut at) = (vec![(0, Step::RestartAgent)], 0);
    for _ in 0..rng.pick(&[0, 1, 1, 1, 2, 2, 3]) {
        at += rng.pick(&[5, 8, 30, 100, 300]) * SECOND + rng.below(5 * SECOND);
        let delay = rng.pick(&[0, 0, 4 * SECOND]);
        let (begin, length, end) = match rng.below(8) {
            0 | 1 => (Step::StopGames, rng.pick(&[1, 3, 20, 75, 110]), Step::StartGames),
            2 => (Step::Release(Harm::CrashAfter(delay)), rng.pick(&[20, 110]), Step::Rollback),
            3 => (Step::Release(Harm::HangAfter(delay)), rng.pick(&[20, 110]), Step::Rollback),
            4 => (Step::Release(Harm::None), 5, Step::Rollback),
            5 | 6 => (Step::Canary, rng.pick(&[20, 40, 60]), Step::Rollback),
            _ => (Step::RestartAgent, 0, Step::RestartAgent),
        };
        steps.extend([(at, begin), (at + length * SECOND, end)]);
        if rng.chance(15) {
            steps.push((at + rng.below(length * SECOND + 1), Step::RestartAgent));
        }
        at += length * SECOND;
    }
    steps
}

fn run(seed: u64, crash: Crash) -> Result<(), String> {
    let rng = &mut Rng(seed);
    let (count, are_scripts) = (rng.pick(&[1, 2, 2, 3]), rng.chance(50));
    let games = Vec::from_iter((0..count).map(|index| Game::draw(index, are_scripts, rng)));
    let (mut host, steps) = (Host { games, crash, ..Host::default() }, draw_steps(rng));
    for now in 0..steps.iter().map(|(at, _)| *at).max().unwrap_or(0) + 2 * HEALING {
        host.now = now;
        steps.iter().filter(|(at, _)| *at == now).for_each(|(_, step)| host.apply(*step));
        (0..host.games.len()).for_each(|index| host.play(index, rng));
        if now % SECOND == 0
            && let Some(violation) = host.violation()
        {
            let mut text = format!("seed {seed} at {now}: {violation}\n  {steps:?}");
            host.games.iter().for_each(|game| _ = write!(text, "\n  {:?}", game.spec));
            return Err(text);
        }
    }
    Ok(())
}

#[test]
fn games_that_are_down_are_findings_and_a_host_that_has_healed_has_none() {
    let failures = Vec::from_iter((0..500).filter_map(|seed| run(seed, Crash::Abrupt).err()));
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[test]
fn matches_end_a_loop_after_a_rollback_and_a_hung_job_takes_no_slot() {
    for seed in [17_415, 25_933, 51_751] {
        assert_eq!(run(seed, Crash::Abrupt), Ok(()));
    }
}

#[test]
fn games_that_clean_up_before_they_fail_are_findings_until_the_host_has_healed() {
    // In the last two, jobs have the name of a server.
    let seeds = (0..200).chain([1_814, 2_063]);
    let failures = Vec::from_iter(seeds.filter_map(|seed| run(seed, Crash::AfterCleanup).err()));
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[test]
fn jobs_do_not_hide_the_loss_of_a_young_server() {
    for seed in [3_517, 5_702] {
        assert_eq!(run(seed, Crash::Abrupt), Ok(()));
    }
}
