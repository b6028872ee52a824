//! A slot: one server of this node, and the successive runs that replace it.

use std::time::Duration;

use cairn_gossip::Time;
use cairn_merkle::Digest;
use cairn_types::liveness::{Server, ServerState};

use crate::timing::{
    PROMPT_MAX, REPORTED_VACANCY, RESTART_MAX, SILENCE_TIMEOUT, START_MS, STEADY_MIN, VACANCY_MAX,
};
use crate::{Hold, Presence, Tally, early_limit};

/// The lone failed probes that a streak ignores. More of them are restarts between two probes.
const BLIPS_MAX: u64 = 2;
/// So many replacements that fail to start are a crash loop, however short the usual runs are.
const FAILED_STARTS_MAX: u64 = 6;
/// The replacements after which an opposite habit has taken over.
const PROMPTNESS_MAX: i8 = 8;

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
    /// The streak's endings that were only one failed probe.
    blips: u64,
    /// Whether the streak was a crash loop before the live version.
    is_inherited: bool,
    /// The exits of crash loops that are over. They are an outage, and say nothing about what is normal.
    pub(crate) outage_exits: u64,
    /// The start of the step, or the server's latest return.
    baking_since: Time,
    is_baking_again: bool,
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
    }

    /// Returns whether a harmful version has left the server down, although it still exists. The leader decides
    /// about one that is [gone](Slot::presence).
    fn is_left_broken(&self) -> bool {
        self.rollback.is_some_and(|rollback| rollback.is_missed) && !self.is_vacant()
    }

    /// Applies the state of the slot's current or next run, and returns its incidents. `bake` is zero outside
    /// rollouts.
    pub(crate) fn update(&mut self, server: &Server, bake: Duration, now: Time) -> Tally {
        let status = match server.state {
            ServerState::Starting => Status::Starting,
            ServerState::Up if server.quiet_for < SILENCE_TIMEOUT => Status::Up,
            ServerState::Up | ServerState::Stalled => Status::Hung,
            ServerState::Closed | ServerState::Released => Status::Free,
            ServerState::Ended => Status::Missing,
        };
        let is_change = status != self.status
            || server.id != self.server.id
            || (self.server.state == ServerState::Released && server.state == ServerState::Closed);
        let enters = |other| is_change && status == other;
        let is_baked = now.since(self.baking_since) >= bake + server.quiet_for;
        let is_incident = enters(Status::Missing) || enters(Status::Hung);
        if is_incident || matches!(self.status, Status::Hung | Status::Missing) {
            self.is_baking_again |= is_incident && !is_baked;
            self.baking_since = now;
        } else {
            self.is_baking_again &= !is_baked;
        }
        self.blips += u64::from(server.follows_blip && server.id != self.server.id);
        let was_vacant =
            self.status == Status::Missing || self.status == Status::Free && self.clean_count > 0;
        if server.id != self.server.id && was_vacant {
            let step = if self.vacancy(now) <= PROMPT_MAX { 1 } else { -1 };
            self.promptness = (self.promptness + step).clamp(-PROMPTNESS_MAX, PROMPTNESS_MAX);
        }
        self.restarts_count = self.restarts_with(server, now);
        if server.id != self.server.id {
            self.lost_beside = None;
            // A canary's new process is the version's own, even if it ends before it is seen running.
            if self.rollback.take_if(|_| !bake.is_zero()).is_some() && self.role == Role::Exempt {
                self.role = Role::Transient;
            }
        }
        self.since = if is_change { now } else { self.since };
        (self.status, self.server) = (status, server.clone());
        let run = self.run();
        self.longest_run = self.longest_run.max(server.worked_for());
        let is_short = server.age < early_limit(bake);
        let has_stayed_up = server.is_running() && (!is_short || self.has_outlived_loop(8));
        // Matches never stay up for long, so one of the usual length ends a streak. On a canary, the leader
        // knows better what is usual.
        let is_usual = run.game_ms >= self.baseline().early_ms(2)
            && (bake.is_zero() || self.crash_loop().is_some());
        // An earlier version's loop of failed starts is over once a run gets well past them.
        let is_unlike = self.is_inherited
            && bake.is_zero()
            && self.fails_to_start()
            && self.has_outlived_loop(2);
        match &mut self.streak {
            // The exit status is still to come.
            _ if server.state == ServerState::Released => {}
            Some(streak) if enters(Status::Missing) && is_short && !is_usual && !is_unlike => {
                *streak = *streak + Tally { exits: 1, ..run }
            }
            _ if enters(Status::Missing) || enters(Status::Free) => {
                self.end_streak();
                self.record = self.record + run;
                self.finished_count += u64::from(run.game_ms >= START_MS);
                self.clean_count += u64::from(enters(Status::Free) && !server.is_probed);
                self.streak = enters(Status::Missing).then(Tally::default);
            }
            _ if has_stayed_up => self.end_streak(),
            _ => {}
        }
        let incidents = Tally {
            exits: enters(Status::Missing).into(),
            stalls: enters(Status::Hung).into(),
            ..Tally::default()
        };
        if status == Status::Up {
            self.role = if self.role == Role::Exempt { Role::Transient } else { self.role };
            self.rollback.take_if(|rollback| server.quiet_for < now.since(rollback.at));
        }
        if self.rollback.is_some() { Tally::default() } else { incidents }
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
        // The record may be one long match, so it counts as that of two servers.
        let is_abnormal = is_comparable && self.baseline().shows_loop(2, streak, streak, 1);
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
        (self.crash_loop().is_some() || self.rollback.is_some_and(|rollback| rollback.was_looping))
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
