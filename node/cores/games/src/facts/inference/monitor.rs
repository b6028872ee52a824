//! Assigns the runs of a channel's servers on this node to [slots](super::slot), and sums up their state.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use cairn_gossip::Time;
use cairn_merkle::Digest;
use cairn_types::liveness::{Liveness, Server, ServerState};

use super::lengths::{Lengths, Recorder};
use super::slot::{Replaced, Slot, Status};
use crate::facts::runs::Kind;
use crate::timing::{JOBS_TTL, OBSERVATION_MAX_MS, START_MS, STEADY_MIN};
use crate::{Adoption, History, Hold, LastRun, Presence, SHORT_MAX, Servers, Tally};

/// Bounds the slots and the programs with jobs, because games are not trusted. Further processes get no slot. The
/// value is a guess, and twice the readers that an agent accepts for one directory.
const ENTRIES_MAX: usize = 1_024;

/// Maximum number of programs in a report. Those with a server that is gone come first. The value is a guess.
const PROGRAMS_MAX: usize = 16;

/// The step in which this node serves a rollout's version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CanaryStep {
    pub index: u8,
    pub bake: Duration,
}

/// A running rollout, in which this node may or may not be a canary.
#[derive(Clone, Copy, Debug)]
struct Attempt {
    target: Digest,
    salt: u64,
    /// The time at which this node learned of it.
    began: Time,
}

/// The result of one snapshot.
#[derive(Debug, Default)]
pub struct Observation {
    /// The change since the previous snapshot.
    pub delta: Tally,
    /// The runs that have left their slots since the previous snapshot. Jobs have none.
    pub vacated: BTreeSet<u64>,
    pub servers: Servers,
    pub lengths: Lengths,
    /// During a rollout, the program of each server that is up, and its time on the node's version. On a canary, that
    /// of a [recycled](Slot::recycled_uptime) server includes its earlier runs.
    pub uptimes: Vec<(String, Duration)>,
    pub adoption: Adoption,
    /// The error of a probe that fails this canary.
    pub probe_error: Option<String>,
    /// The longest time since a server that is up made progress. `None` while one is starting.
    pub quiet_for: Option<Duration>,
}

/// The servers of one channel on this node.
#[derive(Debug, Default)]
pub struct Monitor {
    observed_at: Time,
    version: Option<Digest>,
    step: Option<CanaryStep>,
    rollout: Option<Attempt>,
    /// Whether the served version has been a canary, and is not known to have completed its rollout.
    is_on_trial: bool,
    slots: Vec<Slot>,
    /// The processes that had ended at the last snapshot.
    ended: BTreeSet<u64>,
    /// For each program with short processes beside the servers: their longest run, and the latest ending.
    jobs: BTreeMap<String, (Duration, Time)>,
    /// The programs that were servers under an earlier agent, and have not run since.
    expected: BTreeSet<String>,
    vacated: BTreeSet<u64>,
    /// The programs that have crashed or hung in the step. Their short runs do not show that a longer one would last.
    troubled: BTreeSet<String>,
    signal: Option<String>,
    busy_error: Option<String>,
    lengths: Recorder,
    history: History,
    reported: History,
    /// The longest run of any process, once there has been one.
    longest_run: Option<Duration>,
    /// The last process that ended without an orderly exit.
    last_ended: Option<String>,
}

impl Monitor {
    /// Records the channel's desired version, and the `salt` of its running rollout. Call it before each snapshot.
    pub fn follow(&mut self, desired: Digest, salt: Option<u64>, now: Time) {
        let is_known =
            self.rollout.is_some_and(|known| known.target == desired && Some(known.salt) == salt);
        if is_known {
            return;
        }
        self.rollout = salt.map(|salt| Attempt { target: desired, salt, began: now });
        if !self.is_on_trial || self.version != Some(desired) {
            return;
        }
        if salt.is_some() {
            // The next attempt has overtaken the rollback.
            self.change_step(None, None, |_| false, now);
        } else {
            self.is_on_trial = false;
            self.slots.iter_mut().for_each(|slot| slot.complete(desired));
        }
    }

    /// Takes a snapshot while the node serves `version`.
    pub fn observe(
        &mut self,
        liveness: &Liveness,
        version: Option<Digest>,
        step: Option<CanaryStep>,
        is_quarantined: impl Fn(Digest) -> bool,
        now: Time,
    ) -> Observation {
        let is_new_step = self.step != step || self.version != version;
        // Both ends are rounded, so that frequent snapshots lose no time.
        let last = self.observed_at.as_millis();
        let elapsed = now.as_millis().saturating_sub(last).min(OBSERVATION_MAX_MS);
        let mut delta: Tally = self.slots.iter().map(|slot| slot.time(elapsed)).sum();
        if is_new_step {
            self.change_step(version, step, is_quarantined, now);
        }
        self.lengths.begin(version, step.map(|step| step.bake), now);
        delta = delta + self.update_slots(&liveness.servers, is_new_step, now);
        self.observed_at = now;
        for slot in self.slots.iter().filter(|slot| slot.status == Status::Up) {
            self.lengths.record_run(slot, now);
        }
        if let Some(Attempt { target, began, .. }) = self.rollout.filter(|_| !self.is_on_trial) {
            self.slots.iter_mut().for_each(|slot| slot.stay_on_baseline(target, began));
        }
        self.share_records();
        self.update_history(version, delta);
        self.longest_run = liveness.servers.iter().map(|one| one.age).max().max(self.longest_run);
        if let Some(ended) = liveness.servers.iter().rfind(|one| one.state == ServerState::Ended) {
            self.last_ended = Some(ended.name.clone());
        }
        self.signal.clone_from(&liveness.signal);
        self.busy_error.clone_from(&liveness.busy_error);
        let vacated = std::mem::take(&mut self.vacated);
        Observation { delta, vacated, adoption: Adoption::of(liveness), ..self.summary(now) }
    }

    fn change_step(
        &mut self,
        version: Option<Digest>,
        step: Option<CanaryStep>,
        is_quarantined: impl Fn(Digest) -> bool,
        now: Time,
    ) {
        let previous = std::mem::replace(&mut self.version, version);
        self.step = step;
        self.troubled.clear();
        let replaced = previous.filter(|_| previous != version).map(|version| Replaced {
            version,
            is_quarantined: is_quarantined(version),
            was_canary: self.is_on_trial && step.is_none(),
        });
        // A rollback ends the step a moment before it changes the version.
        self.is_on_trial = step.is_some() || self.is_on_trial && replaced.is_none();
        let processes = self.slots.iter().filter(|slot| !slot.server.is_probed);
        let lengths: BTreeMap<_, _> = processes
            .clone()
            .filter_map(|slot| Some((slot.server.name.clone(), slot.match_length()?)))
            .collect();
        let matches = processes.filter(|slot| {
            slot.endings().is_routine(2) || Kind::of(&slot.server.name) == Kind::Match
        });
        let matches = BTreeSet::from_iter(matches.map(|slot| slot.server.name.clone()));
        for slot in &mut self.slots {
            if let Some(replaced) = replaced {
                slot.change_version(replaced, matches.contains(&slot.server.name), now);
            }
            let Some(version) = step.and(version) else { continue };
            slot.begin_step(lengths.get(&slot.server.name).copied(), now);
            slot.resume_attempt(version);
        }
        // An outage that ends with the change of version is in the record of the replaced one.
        self.update_history(previous, Tally::default());
    }

    /// Adds to the record of `version`, and removes from it the exits of the outages that have just ended.
    fn update_history(&mut self, version: Option<Digest>, delta: Tally) {
        let exits = self.slots.iter_mut().map(|slot| std::mem::take(&mut slot.outage_exits)).sum();
        if let Some(version) = version.filter(|_| delta != Tally::default() || exits > 0) {
            self.history.add(version, delta, Tally { exits, ..Tally::default() });
        }
    }

    fn update_slots(&mut self, servers: &[Server], is_new_step: bool, now: Time) -> Tally {
        let (bake, mut incidents) = (self.step.map(|step| step.bake), Tally::default());
        let is_same = |one: &Server, other: &Server| match one.is_probed {
            true => other.is_probed && one.name == other.name,
            false => !other.is_probed && one.id == other.id,
        };
        // The slots are updated one by one, so only the snapshot shows which processes have ended together.
        let survives =
            |slot: &Slot| servers.iter().any(|one| one.is_running() && is_same(one, &slot.server));
        self.jobs.retain(|_, (_, at)| now.since(*at) < JOBS_TTL);
        for server in servers
            .iter()
            .filter(|one| one.is_probed || !self.ended.contains(&one.id))
            .collect::<Vec<_>>()
        {
            let known = self.slots.iter().position(|slot| is_same(&slot.server, server));
            if known.is_none() && server.state == ServerState::Released {
                continue;
            }
            // Beside a server of its own program, a short process that exits with 0 is a job.
            let may_be_restart = server.is_unclosed()
                && !servers.iter().any(|other| {
                    other.is_running()
                        && other.name == server.name
                        && other.age.as_millis() >= START_MS.into()
                });
            let Some(index) =
                known.or_else(|| self.assign(server, may_be_restart, is_new_step, now))
            else {
                self.note_job(server, survives, now);
                continue;
            };
            let has_crashed = may_be_restart && self.slots[index].keeps_exiting(server, now);
            let crashed =
                has_crashed.then(|| Server { state: ServerState::Ended, ..server.clone() });
            let server = crashed.as_ref().unwrap_or(server);
            let was_server = self.slots[index].has_had_server();
            let new = self.slots[index].update(server, bake.unwrap_or_default(), now);
            if !was_server && self.slots[index].is_server() {
                self.take_over_from_job(&server.name);
            }
            // A job that starts before the servers, or with them, looks like one.
            let is_beside =
                |slot: &Slot| slot.is_up() && slot.server.age > server.age && survives(slot);
            if bake.is_none() && self.slots[index].may_be_job() && self.slots.iter().any(is_beside)
            {
                let exits = self.slots.remove(index).runs().exits;
                if let Some(version) = self.version {
                    self.history.add(
                        version,
                        Tally::default(),
                        Tally { exits, ..Tally::default() },
                    );
                }
                self.note_job(server, survives, now);
                continue;
            }
            if !server.is_running() && !server.is_probed {
                self.vacated.insert(server.id);
            }
            incidents = incidents + new;
            if bake.is_some() && new != Tally::default() && self.troubled.len() < ENTRIES_MAX {
                self.troubled.insert(server.name.clone());
            }
            if new.exits > 0 {
                self.lengths.record_ending(&self.slots[index], now);
            }
            // A rolling update may start the replacement first. A crash loop's runs overlap by chance.
            let is_replaced = new.exits > 0 && self.slots[index].streak().is_none();
            let is_successor = |slot: &&mut Slot| {
                let Server { name, age, .. } = &slot.server;
                slot.is_added
                    && slot.status == Status::Up
                    && *name == server.name
                    && *age * 2 < server.age
            };
            if let Some(successor) =
                self.slots.iter_mut().filter(|_| is_replaced).find(is_successor)
            {
                successor.is_added = false;
                self.slots.remove(index);
            }
        }
        // A new canary's first process gets a slot, although it would have none if a server had started first.
        let is_steady = |slot: &Slot| slot.is_up() && slot.server.age >= STEADY_MIN;
        if bake.is_some() && self.slots.iter().any(is_steady) {
            self.slots.retain(|slot| !slot.has_only_run_briefly());
        }
        let ended = servers.iter().filter(|one| !one.is_probed && !one.is_running());
        self.ended =
            ended.filter(|one| one.state != ServerState::Released).map(|one| one.id).collect();
        // A busy instance is not listed, and a free slot may still be baking.
        for slot in self.slots.iter_mut().filter(|slot| slot.status != Status::Missing) {
            if !servers.iter().any(|one| is_same(one, &slot.server)) {
                let server =
                    Server { state: ServerState::Closed, error: None, ..slot.server.clone() };
                slot.update(&server, bake.unwrap_or_default(), now);
            }
        }
        self.slots.retain(|slot| slot.status != Status::Free || !slot.is_abandoned(now));
        incidents
    }

    /// While a program's server and its jobs both fail at their start, they take each other's slots. So once a
    /// server is past its start in a slot that never had one, its former slot may be a job's.
    fn take_over_from_job(&mut self, name: &str) {
        let is_former = |slot: &&mut Slot| {
            slot.server.name == name && slot.is_server() && slot.has_failed_to_start()
        };
        if self.jobs.contains_key(name)
            && let Some(former) = self.slots.iter_mut().find(is_former)
        {
            former.forget_server();
        }
    }

    fn share_records(&mut self) {
        let mut totals = BTreeMap::<String, Tally>::new();
        for slot in &self.slots {
            let total = totals.entry(slot.server.name.clone()).or_default();
            *total = *total + slot.finished();
        }
        for slot in &mut self.slots {
            slot.siblings = totals[&slot.server.name].without(slot.finished());
        }
    }

    /// Finds the slot of a process that has none, unless it is an extra, short one.
    fn assign(
        &mut self,
        server: &Server,
        may_be_restart: bool,
        is_new_step: bool,
        now: Time,
    ) -> Option<usize> {
        let Server { name, is_probed, .. } = server;
        let has_room = self.slots.len() < ENTRIES_MAX;
        if !is_probed && has_room && self.expected.remove(name) {
            let mut slot = Slot::new(false, now);
            slot.mark_as_server();
            self.slots.push(slot);
            return Some(self.slots.len() - 1);
        }
        // A process that hangs may be a server. Once it has been killed, only its work shows what it was.
        let age = &if server.is_running() { server.age } else { server.worked_for() };
        if !is_probed && self.job_limit(name).is_some_and(|limit| *age < limit) {
            return None;
        }
        // Runs that end together, as in a deploy, ran side by side. Neither has replaced the other.
        let has_ended_now = !server.is_running() && server.age > now.since(self.observed_at);
        let has_ended_too = |slot: &Slot| {
            has_ended_now && slot.status == Status::Missing && slot.vacancy(now).is_zero()
        };
        let up = self.slots.iter().filter(|slot| {
            slot.server.is_running() || slot.server.is_probed || has_ended_too(slot)
        });
        let is_steady = *age >= STEADY_MIN;
        let is_server = up.map(|slot| slot.server.age).max().is_none_or(|eldest| {
            let limit = if is_new_step { Duration::from_millis(START_MS) } else { SHORT_MAX };
            *is_probed || *age >= limit || (is_steady && *age * 2 >= eldest)
        });
        let vacancy = |status, fits: &dyn Fn(&Slot) -> bool| {
            let vacant = self.slots.iter().enumerate().rev().filter(|(_, slot)| {
                slot.status == status && !slot.server.is_probed && !is_probed && fits(slot)
            });
            vacant.max_by_key(|(_, slot)| slot.claim(now)).map(|(index, _)| index)
        };
        let is_own = |slot: &Slot| slot.server.name == *name;
        // The next match may crash as it starts.
        let is_next = |slot: &Slot| {
            (server.state == ServerState::Ended || server.has_exit_status) && slot.awaits_match(now)
                || may_be_restart && slot.awaits_restart(now)
        };
        // A job that hangs grows as old as a server, and one that fails may outlast its usual runs.
        let needed = self.job_limit(name).map(|limit| limit.max(Duration::from_millis(START_MS)));
        let may_rename = is_server && server.worked_for() >= needed.unwrap_or_default();
        let found = vacancy(Status::Missing, &|one| is_own(one) && !has_ended_too(one))
            .or_else(|| {
                vacancy(Status::Free, &|one| {
                    is_own(one) && (is_steady || is_server || is_next(one))
                })
            })
            .or_else(|| vacancy(Status::Missing, &|one| may_rename && !has_ended_too(one)));
        found.or_else(|| {
            (is_server && has_room).then(|| {
                let mut slot = Slot::new(!is_new_step, now);
                if is_new_step && (server.is_running() || *is_probed || is_steady) {
                    slot.begin_step(None, now);
                }
                self.slots.push(slot);
                self.slots.len() - 1
            })
        })
    }

    /// Remembers a short process that has ended, so that the next one is not taken for a replacement.
    fn note_job(&mut self, server: &Server, survives: impl Fn(&Slot) -> bool, now: Time) {
        let is_job = server.state == ServerState::Ended
            || server.has_exit_status
            || (server.state == ServerState::Closed && server.age < STEADY_MIN);
        let has_room = self.jobs.len() < ENTRIES_MAX;
        // Beside a longer match, a short one is no job. The limit would otherwise grow until every match is one.
        let is_server = |slot: &Slot| {
            let may_be_match = server.has_exit_status || slot.clean_count > 0;
            slot.status == Status::Up
                && survives(slot)
                && (!may_be_match || server.age < STEADY_MIN || slot.server.age >= server.age * 8)
        };
        let is_beside_server = self.slots.iter().any(is_server);
        // A version may end a program's servers one by one, and the first replacements then look like jobs.
        let is_awaited = |slot: &Slot| slot.server.name == server.name && slot.awaits_restart(now);
        let may_be_restart = server.is_unclosed() && self.slots.iter().any(is_awaited);
        if is_job && has_room && is_beside_server && !may_be_restart {
            let (run, at) = self.jobs.entry(server.name.clone()).or_default();
            (*run, *at) = (server.worked_for().max(*run), now);
        }
        // An earlier job, or a match that is as short as one, may have got a slot. No job returns to that.
        if let Some(limit) = self.job_limit(&server.name).filter(|_| is_job && self.step.is_none())
        {
            self.slots.retain(|slot| {
                let last = &slot.server;
                let was_match = slot.status == Status::Missing && !slot.has_failed_to_start();
                let is_short = last.worked_for() < limit;
                // A job that fails may take longer than one that succeeds.
                let was_job =
                    slot.may_be_job() && (is_short || is_beside_server) || was_match && is_short;
                !(was_job && last.name == server.name)
            });
        }
    }

    /// Returns the length below which a run of a program with jobs is one of them.
    fn job_limit(&self, name: &str) -> Option<Duration> {
        self.jobs.get(name).map(|(run, _)| (*run * 2).clamp(STEADY_MIN, SHORT_MAX))
    }

    fn summary(&self, now: Time) -> Observation {
        let is_canary = self.step.is_some();
        let judged = || self.slots.iter().filter(|slot| is_canary && slot.is_judged());
        let with = |status| judged().filter(move |slot| slot.status == status);
        let mut holds = BTreeMap::<Hold, String>::new();
        for (slot, hold) in judged().filter_map(|slot| Some((slot, slot.hold()?))) {
            holds.entry(hold).or_insert_with(|| slot.server.name.clone());
        }
        let streaks = judged().filter_map(|slot| Some((slot.server.name.clone(), slot.streak()?)));
        let is_counted = |slot: &&Slot| match slot.status {
            Status::Free => false,
            Status::Up | Status::Starting => true,
            _ => slot.server.is_probed || slot.is_looping(now) || (is_canary && slot.is_judged()),
        };
        let servers = Servers {
            count: self.slots.iter().filter(is_counted).count() as u32,
            hung_count: with(Status::Hung).count() as u32,
            is_up: self.slots.iter().any(Slot::is_up),
            is_partly_reloaded: false,
            holds,
            streak: streaks.max_by_key(|(_, streak)| streak.exits),
            programs: self.programs(),
        };
        let failed = judged().find(|slot| slot.server.has_failed);
        let quiet_for = with(Status::Up).map(|slot| slot.server.quiet_for).max();
        let up = self.slots.iter().filter(|slot| self.rollout.is_some() && slot.is_up());
        let uptime = |slot: &Slot| {
            let (program, own) = self.lengths.uptime(&slot.server, now);
            // On the baseline, the sum would make recycled servers look long-lived. And a recurring job must not
            // stand in for a server of the same name, so the program's least sum counts.
            let alike = self.slots.iter().filter(|other| {
                other.server.name == slot.server.name && other.status != Status::Free
            });
            let adds_up = is_canary && !self.troubled.contains(&slot.server.name);
            let recycled =
                if adds_up { alike.map(Slot::recycled_uptime).min().flatten() } else { None };
            (program, own.max(recycled.unwrap_or_default()))
        };
        Observation {
            servers,
            uptimes: up.map(uptime).collect(),
            lengths: self.lengths.lengths(now),
            probe_error: failed.and_then(|slot| slot.server.error.clone()),
            quiet_for: with(Status::Starting)
                .next()
                .is_none()
                .then(|| quiet_for.unwrap_or_default()),
            ..Observation::default()
        }
    }

    fn programs(&self) -> BTreeMap<String, Presence> {
        let mut programs = BTreeMap::<String, Presence>::new();
        let Some(Attempt { target, began, .. }) = self.rollout else { return programs };
        let processes = self.slots.iter().filter(|slot| !slot.server.is_probed);
        let with = |status| processes.clone().filter(move |slot| slot.status == status);
        for slot in with(Status::Missing).chain(with(Status::Up)) {
            if programs.len() < PROGRAMS_MAX || programs.contains_key(&slot.server.name) {
                let job_at = self.jobs.get(&slot.server.name).map(|(_, at)| *at);
                let presence = slot.presence(target, began, self.step.is_some(), job_at);
                programs.entry(slot.server.name.clone()).or_default().add(presence);
            }
        }
        programs
    }

    /// Returns the programs that only run as servers here.
    pub fn servers(&self) -> BTreeSet<String> {
        let slots = self
            .slots
            .iter()
            .filter(|slot| slot.is_server() && !slot.is_abandoned(self.observed_at));
        let names = slots.map(|slot| &slot.server.name).chain(&self.expected);
        names.filter(|name| !self.jobs.contains_key(*name)).take(ENTRIES_MAX).cloned().collect()
    }

    /// Takes over the [servers](Monitor::servers) of an earlier agent, so that one that crashes at each start is no job.
    pub fn expect(&mut self, servers: BTreeSet<String>) {
        self.expected = servers;
    }

    /// Returns whether no server runs or is expected back.
    pub fn is_absent(&self) -> bool {
        self.slots.iter().all(|slot| slot.status == Status::Free)
    }

    /// Brings the reported history up to date, if it is outdated or this is the node's last report.
    pub fn refresh(&mut self, is_in_rollout: bool, is_leaving: bool) {
        let needs_report = |(version, tally): &(Digest, Tally)| {
            tally.needs_report(self.reported.of(*version), is_in_rollout)
        };
        if is_leaving || self.history.0.iter().any(needs_report) {
            self.reported.clone_from(&self.history);
        }
        // Successive pods that end during their start are an outage, like a crash loop in place.
        let exits = self.slots.iter().filter(|slot| slot.has_failed_to_start()).count() as u64;
        if let Some(version) = self.version.filter(|_| is_leaving && exits > 0) {
            self.reported.add(version, Tally::default(), Tally { exits, ..Tally::default() });
        }
    }

    /// Returns the channel's entry in a sidecar's last report, if it has had a server.
    pub fn last_run(&self, channel: &str) -> Option<LastRun> {
        let run_ms = self.longest_run?.as_millis() as u64;
        Some(LastRun { channel: channel.to_owned(), run_ms, ended: self.last_ended.clone() })
    }

    /// Panics if the internal state is inconsistent.
    #[cfg(debug_assertions)]
    pub fn check_invariants(&self) {
        assert!(self.slots.len() <= ENTRIES_MAX, "{} slots", self.slots.len());
        assert!(self.jobs.len() <= ENTRIES_MAX);
        assert!(self.vacated.is_empty(), "an ending was not passed on");
        let mut runs = BTreeSet::new();
        for slot in &self.slots {
            let Server { id, name, is_probed, .. } = &slot.server;
            assert!(*is_probed || runs.insert(id), "run {id} of {name} has two slots");
            let alike = self.slots.iter().filter(|other| other.server.name == *name);
            let total: Tally = alike.map(Slot::finished).sum();
            assert_eq!(slot.siblings + slot.finished(), total, "the runs of {name} do not add up");
            slot.check_invariants();
        }
        for History(tallies) in [&self.history, &self.reported] {
            assert!(tallies.len() <= crate::facts::health::VERSIONS_MAX);
            assert!(tallies.iter().all(|(_, tally)| tally.silent_ms <= tally.game_ms));
        }
    }
}

mod report;
#[cfg(test)]
mod search;
#[cfg(test)]
mod tests;
