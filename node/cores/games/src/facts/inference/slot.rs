//! A slot: one server of this node, and the successive runs that replace it.

use std::time::Duration;

use cairn_gossip::Time;
use cairn_merkle::Digest;
use cairn_types::liveness::{Server, ServerState};

use crate::timing::{
    PROMPT_MAX, REPORTED_VACANCY, RESTART_MAX, SILENCE_TIMEOUT, START_MS, STEADY_MIN, TOOL_MAX,
    VACANCY_MAX,
};
use crate::{Hold, Presence, SHORT_MAX, Tally, early_limit};

/// The lone failed probes that a streak ignores. More of them are restarts between two probes. The value is a guess.
const BLIPS_MAX: u64 = 2;
/// So many replacements that fail to start are a crash loop, however short the usual runs are. It must exceed a few
/// quick deploys, and is otherwise a guess.
const FAILED_STARTS_MAX: u64 = 6;
/// So many short runs that exit with an error are a crash loop, even if the record is too short to show it. The value
/// is a guess.
const ERROR_EXITS_MAX: u32 = 3;
/// A server that is replaced cleanly so often within a step is recycled. A rolling update and its revert replace each
/// one twice. With more, workers that last almost a bake time would reach the default progress deadline.
const RECYCLED_MIN: u32 = 3;
/// The replacements after which an opposite habit has taken over. The value is a guess.
const PROMPTNESS_MAX: i8 = 8;
/// A slot's record may be one long match, so it counts as that of so many servers. The value is a guess.
const RECORD_SERVERS: u64 = 2;
/// A run that lasts so many times as long as those of a crash loop ends the loop. Less would end it when a new
/// version only crashes later. The value is a guess.
const RECOVERY_FACTOR: u64 = 8;
/// A run that crashes after so many times the length of an earlier version's failed starts is not one of them. The
/// value is a guess.
const PAST_START_FACTOR: u64 = 2;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Status {
    Starting,
    Up,
    Hung,
    /// The last run ended without an orderly exit.
    Missing,
    #[default]
    Free,
}

impl Status {
    fn of(server: &Server) -> Status {
        match server.state {
            ServerState::Starting => Status::Starting,
            ServerState::Up if server.quiet_for < SILENCE_TIMEOUT => Status::Up,
            ServerState::Up | ServerState::Stalled => Status::Hung,
            ServerState::Closed | ServerState::Released => Status::Free,
            ServerState::Ended => Status::Missing,
        }
    }
}

/// The change of a slot since the previous snapshot. A run may begin and end between two of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Change {
    /// The same run has the same status.
    Unchanged,
    /// A run has begun, has passed its probe or awaits it, or makes progress again.
    Running,
    /// A run has stopped making progress.
    Hung,
    /// A run has ended, but not cleanly. That may also be a deploy, or a match that ends by a signal.
    Crashed,
    /// A process lives on without its SDK, as while it cleans up.
    Released,
    /// A run has ended cleanly.
    Closed,
}

/// The expectation of a slot in the current step.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Role {
    /// It ran steadily before the step.
    Steady,
    /// It is new, or its runs have always ended.
    #[default]
    Transient,
    /// It has been down since before the step.
    Exempt,
}

/// A version that the node has stopped serving.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Replaced {
    pub(crate) version: Digest,
    pub(crate) is_quarantined: bool,
    /// Whether its rollout has ended without completing.
    pub(crate) was_canary: bool,
}

/// A rollback since which a server has made no progress.
#[derive(Clone, Copy, Debug)]
struct Rollback {
    at: Time,
    /// The version that it left, until that is released without the server.
    from: Option<Digest>,
    /// Whether the rollouts of other versions expect the server too.
    is_missed: bool,
    was_steady: bool,
    /// Whether it interrupted a crash loop.
    was_looping: bool,
}

#[derive(Debug, Default)]
pub(crate) struct Slot {
    /// The latest run.
    pub(crate) server: Server,
    pub(crate) status: Status,
    /// The start of `status`.
    since: Time,
    role: Role,
    /// Whether the slot was created in this step, so that it may be the early replacement of another.
    pub(crate) is_added: bool,
    rollback: Option<Rollback>,
    /// The version that other nodes were trying when this server vanished on the baseline.
    lost_beside: Option<Digest>,
    /// The replacements of a server that stayed up on an earlier version, until one gets past its start.
    restarts_count: Option<u32>,
    /// The runs before the streak, without crash loops.
    record: Tally,
    /// The runs of `record` that got past their start, however they ended.
    finished_count: u64,
    /// The runs of `record` that ended cleanly.
    pub(crate) clean_count: u64,
    /// The [finished runs](Slot::finished) of the program's other slots, which show what is usual too.
    pub(crate) siblings: Tally,
    /// The replacements that have ended early in succession. `None` once one has stayed up.
    streak: Option<Tally>,
    /// The successive short runs on this version that got past their start, and exited with an error status.
    error_exits: u32,
    /// The streak's endings that were only one failed probe.
    blips: u64,
    /// Whether the streak was a crash loop before the live version.
    is_inherited: bool,
    /// The exits of crash loops that are over. They are an outage, and say nothing about what is normal.
    pub(crate) outage_exits: u64,
    /// The start of the step, or the server's latest return.
    baking_since: Time,
    is_baking_again: bool,
    /// The runs that have ended cleanly in the step, and the end of the last.
    recycled_count: u32,
    recycled_at: Time,
    longest_run: Duration,
    /// The replacements that followed at once, less those that did not.
    promptness: i8,
}

impl Slot {
    pub(crate) fn new(is_added: bool, now: Time) -> Slot {
        Slot { is_added, baking_since: now, ..Slot::default() }
    }

    pub(crate) fn change_version(&mut self, replaced: Replaced, plays_matches: bool, now: Time) {
        let is_recent = !self.is_abandoned(now);
        let was_harmful = replaced.is_quarantined && is_recent;
        if self.is_judged() && (was_harmful || replaced.was_canary && self.rollback.is_none()) {
            let was_steady = self.role == Role::Steady;
            self.rollback = Some(Rollback {
                at: now,
                from: Some(replaced.version),
                is_missed: was_harmful || is_recent && was_steady && self.is_vacant(),
                was_steady,
                was_looping: was_harmful && self.has_crashed_out(now),
            });
            if was_harmful {
                (self.streak, self.blips) = (None, 0);
            }
        }
        if self.is_up() && self.run().game_ms >= START_MS {
            self.restarts_count = (!plays_matches).then_some(0);
        }
        self.error_exits = 0;
        self.is_inherited = self.is_looping(now);
        if !self.is_inherited {
            self.end_streak();
        }
    }

    /// Records that the node is a canary of `version`. A server that an earlier attempt has left hung or
    /// failed counts against this one too.
    pub(crate) fn resume_attempt(&mut self, version: Digest) {
        let has_failed = self.is_vacant() && self.server.has_exit_status;
        let is_vacant = self.is_vacant();
        let resumed = self.rollback.take_if(|rollback| {
            let is_evidence =
                if is_vacant { has_failed && rollback.was_steady } else { !rollback.is_missed };
            rollback.from == Some(version) && is_evidence
        });
        if let Some(rollback) = resumed.filter(|_| self.role == Role::Exempt) {
            self.role = if rollback.was_steady { Role::Steady } else { Role::Transient };
        }
    }

    /// Records that `version` has completed its rollout.
    pub(crate) fn complete(&mut self, version: Digest) {
        if let Some(rollback) = &mut self.rollback {
            rollback.from.take_if(|from| *from == version);
        }
    }

    /// Records that the node serves the baseline of a rollout of `target`, which began at `began`.
    pub(crate) fn stay_on_baseline(&mut self, target: Digest, began: Time) {
        if self.is_vacant() && self.since >= began && self.rollback.is_none() {
            self.lost_beside = Some(target);
        }
    }

    /// Returns the slot's part in a rollout of `target`, which began at `began`. `job_at` is the latest ending of a
    /// job of its program.
    pub(crate) fn presence(
        &self,
        target: Digest,
        began: Time,
        is_canary: bool,
        job_at: Option<Time>,
    ) -> Presence {
        if !self.is_vacant() {
            return Presence { is_up: self.is_up(), ..Presence::default() };
        }
        let earlier = self.rollback.filter(|rollback| rollback.from == Some(target));
        let is_baseline_loss = self.lost_beside == Some(target);
        // A job that a version has slowed down gets a slot, to which no later job returns.
        let was_job = |rollback: Rollback| {
            (!rollback.was_steady || self.match_length().is_some()) && job_at > Some(self.since)
        };
        Presence {
            is_up: false,
            has_failed: is_canary && self.is_judged() && self.server.has_exit_status,
            is_missed: is_canary
                && self.rollback.is_some_and(|rollback| rollback.is_missed && !was_job(rollback)),
            lost_earlier: earlier.is_some().into(),
            may_be_match: earlier.is_some_and(|rollback| !rollback.was_steady),
            lost_on_baseline: (is_baseline_loss && self.since < began).into(),
            has_new_baseline_loss: is_baseline_loss
                && self.since >= began
                && self.match_length().is_none(),
        }
    }

    /// Returns whether a process has crashed, and nothing shows that it should exist. A probe would.
    fn is_vacant(&self) -> bool {
        self.status == Status::Missing && !self.server.is_probed
    }

    /// Returns whether a server that stayed up on an earlier version has just ended cleanly.
    pub(crate) fn awaits_restart(&self, now: Time) -> bool {
        self.restarts_count.is_some()
            && self.status == Status::Free
            && self.vacancy(now) <= RESTART_MAX
    }

    /// Returns whether such a server's replacements keep exiting with 0 at their start, `server` among them.
    pub(crate) fn keeps_exiting(&self, server: &Server, now: Time) -> bool {
        server.is_unclosed() && self.restarts_with(server, now) >= Some(2)
    }

    fn restarts_with(&self, server: &Server, now: Time) -> Option<u32> {
        let is_new = server.id != self.server.id;
        let is_unrelated = is_new && self.status == Status::Free && !self.awaits_restart(now);
        let count = self.restarts_count?.saturating_add(is_new.into());
        let has_started = server.worked_for() >= Duration::from_millis(START_MS)
            || server.state == ServerState::Closed && !server.has_exit_status;
        (count == 0 || !(has_started || is_unrelated)).then_some(count)
    }

    /// Returns the mean length of the slot's runs, if they end as matches do.
    pub(crate) fn match_length(&self) -> Option<Duration> {
        let all = self.endings();
        all.is_routine(1).then(|| Duration::from_millis(all.game_ms / all.exits))
    }

    /// `match_length` is that of the program's runs in any slot.
    pub(crate) fn begin_step(&mut self, match_length: Option<Duration>, now: Time) {
        let is_match = self.match_length().is_some()
            || match_length.is_some_and(|length| self.server.age < length * 4);
        self.role = match self.status {
            Status::Hung | Status::Missing if !self.is_left_broken() => Role::Exempt,
            _ if is_match => Role::Transient,
            _ => Role::Steady,
        };
        (self.baking_since, self.is_baking_again, self.is_added) = (now, false, false);
        self.recycled_count = 0;
    }

    /// Returns the time that the ended runs of a recycled server, such as a worker with a limit on its requests, have
    /// been up in this step. The current run does not count: after restarts by hand, it may still crash late.
    pub(crate) fn recycled_uptime(&self) -> Option<Duration> {
        (self.recycled_count >= RECYCLED_MIN).then(|| self.recycled_at.since(self.baking_since))
    }

    /// Returns whether a harmful version has left the server down, although it still exists. The leader decides
    /// about one that is [gone](Slot::presence).
    fn is_left_broken(&self) -> bool {
        self.rollback.is_some_and(|rollback| rollback.is_missed) && !self.is_vacant()
    }

    /// Applies the state of the slot's current or next run, and returns its incidents. `bake` is zero outside
    /// rollouts.
    pub(crate) fn update(&mut self, server: &Server, bake: Duration, now: Time) -> Tally {
        let change = self.change_to(server);

        // These compare the snapshot with the previous one, so they come before it is stored.
        self.update_baking(change, server.quiet_for, bake, now);
        self.restarts_count = self.restarts_with(server, now);
        if server.id != self.server.id {
            self.note_replacement(server, bake, now);
        }

        if change != Change::Unchanged {
            self.since = now;
        }
        self.status = Status::of(server);
        self.server = server.clone();
        self.longest_run = self.longest_run.max(server.worked_for());

        self.update_streak(change, bake);
        self.count_error_exits(change);
        if self.status == Status::Up {
            self.note_progress(now);
        }
        self.incidents(change)
    }

    fn change_to(&self, server: &Server) -> Change {
        let status = Status::of(server);
        // Both states are `Free`, but only the second says that the run has ended cleanly.
        let has_exited_after_release =
            self.server.state == ServerState::Released && server.state == ServerState::Closed;
        if status == self.status && server.id == self.server.id && !has_exited_after_release {
            return Change::Unchanged;
        }
        match status {
            Status::Starting | Status::Up => Change::Running,
            Status::Hung => Change::Hung,
            Status::Missing => Change::Crashed,
            Status::Free if server.state == ServerState::Released => Change::Released,
            Status::Free => Change::Closed,
        }
    }

    /// Tracks whether the server must stay up for another bake time.
    fn update_baking(&mut self, change: Change, quiet_for: Duration, bake: Duration, now: Time) {
        // The time since the last progress does not count: it may be the start of a hang.
        let is_baked = now.since(self.baking_since) >= bake + quiet_for;
        if matches!(change, Change::Crashed | Change::Hung) {
            // An incident restarts the bake time, unless the server has just completed one. A crash after 20 s of
            // 30 s needs another 30 s, while one after 40 s holds the step only until the server is back.
            self.is_baking_again |= !is_baked;
            self.baking_since = now;
        } else if matches!(self.status, Status::Hung | Status::Missing) {
            // It was down at the last snapshot, and the bake time counts only from its return.
            self.baking_since = now;
        } else if is_baked {
            self.is_baking_again = false;
        }
        if change == Change::Closed && !self.server.is_probed {
            (self.recycled_count, self.recycled_at) = (self.recycled_count.saturating_add(1), now);
        }
    }

    /// Records that another run, `server`, takes the slot.
    fn note_replacement(&mut self, server: &Server, bake: Duration, now: Time) {
        // One failed probe may be a pause, and no restart.
        if server.follows_blip {
            self.blips += 1;
        }
        // The wait for a replacement shows whether a supervisor starts them. A new slot is free too, but has not waited.
        let was_vacant =
            self.status == Status::Missing || self.status == Status::Free && self.clean_count > 0;
        if was_vacant {
            let step = if self.vacancy(now) <= PROMPT_MAX { 1 } else { -1 };
            self.promptness = (self.promptness + step).clamp(-PROMPTNESS_MAX, PROMPTNESS_MAX);
        }
        self.lost_beside = None;
        // A canary's new process is the version's own, even if it ends before it is seen running.
        if !bake.is_zero() && self.rollback.is_some() {
            self.rollback = None;
            self.end_exemption();
        }
    }

    /// Begins, extends or ends the streak, and moves a run that has ended into it or into the record.
    fn update_streak(&mut self, change: Change, bake: Duration) {
        match change {
            // A replacement has ended early, such as 3 s after the restart of a server that had run for a day.
            Change::Crashed if self.streak.is_some() && self.has_ended_early(bake) => {
                let ending = Tally { exits: 1, ..self.run() };
                self.streak = self.streak.map(|streak| streak + ending);
            }
            // Any other crash may be a deploy, or the end of a match. Only its replacements will tell, so it begins an
            // empty streak.
            Change::Crashed => {
                self.record_run();
                self.streak = Some(Tally::default());
            }
            // A clean ending shows that the program works. A probed instance also closes when it is only busy.
            Change::Closed => {
                self.record_run();
                self.clean_count += u64::from(!self.server.is_probed);
            }
            // The exit status is still to come.
            Change::Released => {}
            // A replacement that stays up shows that the endings before it are over.
            Change::Unchanged | Change::Running | Change::Hung => {
                if self.has_stayed_up(bake) {
                    self.end_streak();
                }
            }
        }
    }

    fn count_error_exits(&mut self, change: Change) {
        let is_error = self.server.has_exit_status && self.run().game_ms >= START_MS;
        self.error_exits = match change {
            _ if self.server.age >= SHORT_MAX => 0,
            Change::Crashed if is_error => self.error_exits.saturating_add(1),
            Change::Crashed | Change::Closed => 0,
            _ => self.error_exits,
        };
    }

    /// Returns whether the run that has just crashed belongs to the streak.
    fn has_ended_early(&self, bake: Duration) -> bool {
        // It was long enough for a later deploy to have ended it.
        if self.server.age >= early_limit(bake) {
            return false;
        }
        // Matches never stay up for long, so one of the usual length ends a streak. On a canary, the leader knows
        // better what is usual, so there it ends only a crash loop.
        let has_usual_length = self.run().game_ms >= self.baseline().early_ms(RECORD_SERVERS);
        if has_usual_length && (bake.is_zero() || self.crash_loop().is_some()) {
            return false;
        }
        // An earlier version's loop of failed starts is over once a run gets well past them, as when a match of 15 s
        // follows crashes after 2 s. On a canary, the new version may only crash later.
        let follows_failed_starts = self.is_inherited && bake.is_zero() && self.fails_to_start();
        !(follows_failed_starts && self.has_outlived_loop(PAST_START_FACTOR))
    }

    /// Returns whether the run goes on, and has lasted too long to end early, or far longer than those of a crash loop.
    fn has_stayed_up(&self, bake: Duration) -> bool {
        self.server.is_running()
            && (self.server.age >= early_limit(bake) || self.has_outlived_loop(RECOVERY_FACTOR))
    }

    /// Ends the streak, and adds the run that has just ended to the record.
    fn record_run(&mut self) {
        self.end_streak();
        let run = self.run();
        self.record = self.record + run;
        self.finished_count += u64::from(run.game_ms >= START_MS);
    }

    /// Records that the server is up, so that its next incident counts against the live version.
    fn note_progress(&mut self, now: Time) {
        self.end_exemption();
        // A server that froze just before a rollback still looks up, so only later progress shows that it has recovered.
        self.rollback.take_if(|rollback| self.server.quiet_for < now.since(rollback.at));
    }

    fn end_exemption(&mut self) {
        if self.role == Role::Exempt {
            self.role = Role::Transient;
        }
    }

    /// Returns what a change adds to the live version's tally.
    fn incidents(&self, change: Change) -> Tally {
        // The version that was rolled back has caused it, and it must not become normal for the baseline.
        if self.rollback.is_some() {
            return Tally::default();
        }
        match change {
            Change::Crashed => Tally { exits: 1, ..Tally::default() },
            Change::Hung => Tally { stalls: 1, ..Tally::default() },
            Change::Unchanged | Change::Running | Change::Released | Change::Closed => {
                Tally::default()
            }
        }
    }

    /// Returns the slot's share of `ms`. A server that a rolled-back version has left down has none.
    pub(crate) fn time(&self, ms: u64) -> Tally {
        match self.status {
            _ if self.rollback.is_some() && self.status != Status::Up => Tally::default(),
            Status::Up => Tally { game_ms: ms, ..Tally::default() },
            Status::Hung | Status::Missing if self.server.is_running() || self.server.is_probed => {
                Tally { game_ms: ms, silent_ms: ms, ..Tally::default() }
            }
            _ => Tally::default(),
        }
    }

    /// Returns the length of the latest run.
    fn run(&self) -> Tally {
        Tally { game_ms: self.server.worked_for().as_millis() as u64, ..Tally::default() }
    }

    /// Orders the vacant slots for a new process: first those that have just ended, then the longer run.
    pub(crate) fn claim(&self, now: Time) -> (bool, Duration) {
        (self.vacancy(now) <= PROMPT_MAX, self.server.worked_for())
    }

    /// Returns whether the slot has had a series of matches, the last of which has just ended.
    pub(crate) fn awaits_match(&self, now: Time) -> bool {
        self.finished_count >= 2 && self.vacancy(now) <= RESTART_MAX
    }

    /// Returns whether the slot's processes are usually replaced at once, so that a pause is not normal.
    pub(crate) fn is_supervised(&self) -> bool {
        self.promptness > 0
    }

    /// Returns the record, with every ending as an exit.
    pub(crate) fn finished(&self) -> Tally {
        Tally { exits: self.finished_count.max(self.record.exits), ..self.record }
    }

    /// Returns the program's usual runs. The ending that began the streak may be part of a loop.
    fn baseline(&self) -> Tally {
        let earlier = self.finished_count.saturating_sub(self.streak.is_some().into());
        Tally { exits: earlier.max(self.record.exits), ..self.record } + self.siblings
    }

    /// Returns whether the streak's runs end during their start, on average.
    fn fails_to_start(&self) -> bool {
        self.streak().is_some_and(|one| one.game_ms / one.exits < START_MS)
    }

    fn crash_loop(&self) -> Option<Tally> {
        let streak = self.streak()?;
        let fails_to_start = self.fails_to_start();
        // A probe misses most restarts that are quicker than its interval, so the record lacks them.
        let is_comparable = fails_to_start || self.blips * 2 < streak.exits;
        let is_abnormal =
            is_comparable && self.baseline().shows_loop(RECORD_SERVERS, streak, streak, 1);
        (is_abnormal || (fails_to_start && streak.exits >= FAILED_STARTS_MAX)).then_some(streak)
    }

    /// Returns whether the latest run is past its start, and `factor` times as long as those of the crash loop.
    fn has_outlived_loop(&self, factor: u64) -> bool {
        let needed = |streak: Tally| START_MS.max(streak.game_ms / streak.exits * factor);
        self.crash_loop().is_some_and(|streak| self.run().game_ms >= needed(streak))
    }

    fn end_streak(&mut self) {
        let is_outage =
            self.fails_to_start() && (self.crash_loop().is_some() || !self.record.is_routine(1));
        match self.streak.take() {
            Some(streak) if is_outage => self.outage_exits += streak.exits + 1,
            Some(streak) => {
                self.record = self.record + Tally { exits: streak.exits + 1, ..streak };
                self.finished_count += streak.exits;
            }
            None => {}
        }
        (self.is_inherited, self.blips) = (false, 0);
    }

    pub(crate) fn is_looping(&self, now: Time) -> bool {
        self.crash_loop().is_some() && !self.is_abandoned(now)
    }

    /// Returns whether the server is in a crash loop, or its supervisor has given up on one. A rollback ends
    /// that only once the server is back.
    pub(crate) fn has_crashed_out(&self, now: Time) -> bool {
        // Matches that also end cleanly are judged by their share of crashes.
        let keeps_failing =
            self.error_exits >= ERROR_EXITS_MAX && self.clean_count == 0 && self.is_supervised();
        let was_looping = self.rollback.is_some_and(|rollback| rollback.was_looping);
        (self.crash_loop().is_some() || keeps_failing || was_looping)
            && (self.server.is_running() || now.since(self.since) < REPORTED_VACANCY.end)
    }

    pub(crate) fn vacancy(&self, now: Time) -> Duration {
        now.since(self.since)
    }

    /// Returns whether a process has ended without an orderly exit, and none has replaced it.
    pub(crate) fn is_gone(&self, now: Time) -> bool {
        self.status == Status::Missing
            && !self.server.is_probed
            && self.crash_loop().is_none()
            && self.runs().game_ms >= STEADY_MIN.as_millis() as u64
            && REPORTED_VACANCY.contains(&now.since(self.since))
    }

    /// Returns whether any of the slot's runs has ended without an orderly exit.
    pub(crate) fn has_ended(&self) -> bool {
        self.streak.is_some() || self.record.exits > 0
    }

    pub(crate) fn has_failed_to_start(&self) -> bool {
        self.status == Status::Missing && self.run().game_ms < START_MS
    }

    pub(crate) fn is_abandoned(&self, now: Time) -> bool {
        !self.server.is_running() && now.since(self.since) >= VACANCY_MAX
    }

    /// Returns whether the slot's state says anything about the live version.
    pub(crate) fn is_judged(&self) -> bool {
        self.role != Role::Exempt && !self.is_inherited
    }

    /// Returns whether the server is up. One that was in a crash loop must have outlived it.
    pub(crate) fn is_up(&self) -> bool {
        self.status == Status::Up && !self.is_inherited
    }

    /// Returns whether the slot is vacant, and none of its processes has got past its start.
    pub(crate) fn may_be_job(&self) -> bool {
        self.status == Status::Missing && !self.server.is_probed && !self.has_had_server()
    }

    /// Returns whether the slot is vacant, was not up as the step began, and has never had a steady process.
    pub(crate) fn has_only_run_briefly(&self) -> bool {
        self.may_be_job() && self.role != Role::Steady && self.longest_run < STEADY_MIN
    }

    /// Returns whether the slot's runs were all as short as a tool's, and the last one began well after the running `server`.
    pub(crate) fn was_tool_beside(&self, server: &Server, now: Time) -> bool {
        self.longest_run < TOOL_MAX
            && !self.is_supervised()
            && server.is_running()
            && server.age >= self.vacancy(now) + self.server.age + STEADY_MIN
    }

    /// Returns the slot's runs, without crash loops that are over.
    pub(crate) fn runs(&self) -> Tally {
        let current = self.server.is_running().then(|| self.run());
        self.record + self.streak.unwrap_or_default() + current.unwrap_or_default()
    }

    /// Returns the slot's runs, with the clean endings as exits too.
    pub(crate) fn endings(&self) -> Tally {
        self.runs() + Tally { exits: self.clean_count, ..Tally::default() }
    }

    /// Returns whether a process in this slot has got past its start, and has not ended cleanly since.
    pub(crate) fn is_server(&self) -> bool {
        self.status != Status::Free && !self.server.is_probed && self.has_had_server()
    }

    pub(crate) fn has_had_server(&self) -> bool {
        self.longest_run >= Duration::from_millis(START_MS)
    }

    /// Records that the slot's server has come back in another slot.
    pub(crate) fn forget_server(&mut self) {
        self.longest_run = self.server.worked_for();
    }

    /// Records that an earlier agent saw the program get past its start.
    pub(crate) fn mark_as_server(&mut self) {
        self.longest_run = Duration::from_millis(START_MS);
    }

    pub(crate) fn streak(&self) -> Option<Tally> {
        let streak = self.streak?;
        let exits = streak.exits.saturating_sub(self.blips.min(BLIPS_MAX));
        (exits > 0).then(|| Tally {
            exits,
            game_ms: streak.game_ms / streak.exits * exits,
            ..streak
        })
    }

    pub(crate) fn hold(&self) -> Option<Hold> {
        match self.status {
            Status::Missing | Status::Hung if self.is_left_broken() => Some(Hold::Inherited),
            Status::Starting if self.server.is_probed => Some(Hold::Starting),
            Status::Missing if self.role == Role::Steady || self.server.is_probed => {
                Some(Hold::Dead)
            }
            Status::Missing => Some(Hold::Ended),
            Status::Hung => Some(Hold::Hung),
            _ => self.is_baking_again.then_some(Hold::Baking),
        }
    }

    #[cfg(debug_assertions)]
    pub(super) fn check_invariants(&self) {
        assert_eq!(self.status == Status::Missing, self.server.state == ServerState::Ended);
        assert_eq!(self.outage_exits, 0, "an outage is still part of the history");
        assert!(!self.is_inherited || self.streak.is_some(), "an inherited loop has no streak");
        assert!(self.status != Status::Up || self.role != Role::Exempt);
        assert!(self.longest_run >= self.server.worked_for());
        assert!(self.promptness.abs() <= PROMPTNESS_MAX);
    }
}
