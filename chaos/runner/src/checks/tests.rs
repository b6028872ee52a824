//! Each check finds its fault in a written record, and accepts the legitimate record next to it.

use std::time::Duration;

use super::canary::{self, Truth, Verdict};
use super::findings::{self, Shown};
use super::limits::LIMITS;
use super::{Coverage, success};
use crate::deployment::{Deployment, Layout};
use crate::fault::Fault;
use crate::game::{Game, Harm, Source, Use, Version};
use crate::network::{Topology, Uplink};
use crate::record::{Command, Ending, GameRun, Intent, Mistake, Place, Record};
use crate::scenario::{Action, StagedOptions};
use crate::violation::Finding;

const OLD: Version = Version::harmless(0);
const NEW: Version = Version::harmless(1);
const BAD: Version = Version { harm: Some(Harm::Crash), share: 100, ..NEW };

fn s(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

/// A controller, the canary `host-1`, and `host-2`. Each agent has a game that uses `OLD`.
fn fleet() -> Record {
    let mut record = Record::new(
        Layout { deployment: Deployment::Embedded, hosts: 3, canaries: 1 },
        Topology::default(),
    );
    record.last_firing = Duration::MAX;
    record.start(1, 0, OLD).start(2, 0, OLD)
}

impl Record {
    fn start(mut self, host: u8, at: u64, version: Version) -> Record {
        let game: Game = serde_json::from_str(r#"{"reads": "sdk"}"#).unwrap();
        self.games.push(GameRun::new(Place { host, game: 0 }, format!("host-{host}"), game, s(at)));
        self.uses(host, at, version)
    }

    fn game(mut self, host: u8, change: impl FnOnce(&mut GameRun)) -> Record {
        change(self.games.iter_mut().rfind(|run| run.place.host == host).unwrap());
        self
    }

    fn uses(self, host: u8, at: u64, version: Version) -> Record {
        self.game(host, |run| {
            run.uses.push((s(at), Use { version, is_disabled: false, is_idle: false }))
        })
    }

    fn in_pods(mut self) -> Record {
        self.layout.deployment = Deployment::Sidecars;
        self
    }

    fn crash(self, host: u8, at: u64) -> Record {
        self.game(host, |run| run.harmed = Some((s(at), Harm::Crash)))
    }

    fn fault(mut self, action: &str, host: u8, from: u64, to: u64) -> Record {
        let action = serde_json::from_value(serde_json::json!({"do": action, "hosts": "all"}));
        self.faults.push(Fault::new(action.unwrap(), vec![[host].into()], s(from)));
        self.faults.last_mut().unwrap().to = s(to);
        self
    }

    fn partition(mut self, groups: [&[u8]; 2]) -> Record {
        let groups = groups.map(|group| group.iter().copied().collect()).to_vec();
        self.faults.push(Fault::new(Action::Partition { groups: Vec::new() }, groups, s(90)));
        self
    }

    /// Adds matches on the canary that end at `at`.
    fn matches(self, version: Version, at: u64, crashed: u32, clean: u32) -> Record {
        (0..crashed + clean).fold(self, |record, index| {
            record.start(1, at - 1, version).game(1, |run| {
                (run.place.game, run.game.table, run.game.kind) = (1, 1, crate::game::Kind::Match);
                run.harmed = (index < crashed).then_some((s(at), Harm::Crash));
                run.ended =
                    Some((s(at), if index < crashed { Ending::Died } else { Ending::Finished }));
            })
        })
    }

    fn staged(mut self, change: impl FnOnce(&mut StagedOptions)) -> Record {
        if let Intent::Release { staged: Some(staged), .. } = &mut self.commands[0].intent {
            change(staged);
        }
        self
    }

    /// Adds a command that runs from 100 s to 130 s.
    fn command(mut self, intent: Intent, exit: i32, change: impl FnOnce(&mut Command)) -> Record {
        let mut command =
            Command { ended: s(130), exit: Some(exit), ..Command::new(intent, 0, s(100)) };
        change(&mut command);
        self.commands.push(command);
        self
    }

    fn release(self, exit: i32, exceptions: &[&str]) -> Record {
        let intent = Intent::Release { version: NEW, staged: None, needs_revoked_key: false };
        self.command(intent, exit, |one| {
            one.exceptions.extend(exceptions.iter().map(|s| (*s).into()))
        })
    }

    fn stage(self, version: Version, exit: i32, step: u64) -> Record {
        let steps = "label=canary,100%".to_owned();
        let staged = Some(StagedOptions {
            steps,
            bake: s(10),
            deadline: s(90),
            max_failing: 0,
            expect: None,
        });
        let intent = Intent::Release { version, staged, needs_revoked_key: false };
        self.command(intent, exit, |one| one.step = step).uses(1, 101, version)
    }
}

/// Returns the code of each violation or the name of its limit, and `?` for each command or game that was not judged.
fn codes(check: impl FnOnce(&mut Coverage) -> Vec<Finding>) -> String {
    let mut coverage = Coverage::default();
    let found = check(&mut coverage);
    let names =
        found.iter().map(|finding| finding.limit.map_or(&*finding.code, |limit| limit.name));
    Vec::from_iter(names.chain(coverage.unjudged().map(|_| "?"))).join(" ")
}

#[test]
fn every_limit_is_in_its_section_of_the_manual() {
    for (limit, _) in &LIMITS {
        let (page, anchor) = limit.section.split_once('#').unwrap();
        let text = match page {
            "guarantees.md" => include_str!("../../../../docs/guarantees.md"),
            "monitoring-reference.md" => include_str!("../../../../docs/monitoring-reference.md"),
            "rollouts-reference.md" => include_str!("../../../../docs/rollouts-reference.md"),
            _ => panic!("add the page of {limit:?} to this test"),
        };
        let section = text.split("\n##").find(|section| {
            let heading = section.lines().next().unwrap_or_default().trim_start_matches(['#', ' ']);
            heading.to_lowercase().replace(',', "").replace(' ', "-") == anchor
        });
        let section = section.unwrap_or_else(|| panic!("no such heading: {limit:?}"));
        let words = Vec::from_iter(section.split_whitespace());
        assert!(words.join(" ").contains(limit.quote), "{limit:?}");
        assert!(
            include_str!("../../../../docs/chaos.md").contains(&format!("| `{}` |", limit.name))
        );
    }
}

#[test]
fn success_holds_for_every_game_that_was_not_rightly_listed() {
    let half = || fleet().uses(1, 101, NEW);
    let cut_off = || half().fault("isolate", 2, 90, 200);
    let unserved = || fleet().game(1, |run| run.uses.clear());
    for (record, expected) in [
        (half().uses(2, 131, NEW).release(0, &[]), ""),
        (half().release(0, &[]), "C1.wrong_value"),
        (half().uses(2, 140, NEW).release(0, &[]), "C1.wrong_value"),
        (half().release(0, &["host-2"]), "C1.wrong_value"),
        (cut_off().release(0, &["host-2"]), ""),
        (cut_off().release(0, &[]), "C1.wrong_value"),
        (cut_off().in_pods().fault("reboot", 0, 60, 95).release(0, &[]), "silent-pod"),
        (cut_off().in_pods().fault("reboot", 0, 60, 85).release(0, &[]), "C1.wrong_value"),
        (cut_off().fault("reboot", 0, 60, 95).release(0, &[]), "C1.wrong_value"),
        (cut_off().release(5, &[]), "?"),
        (half().partition([&[0, 1], &[2]]).release(0, &["host-2"]), ""),
        (half().partition([&[0, 2], &[1]]).release(0, &["host-2"]), "C1.wrong_value"),
        (half().partition([&[0, 1], &[1, 2]]).release(0, &["host-2"]), "C1.wrong_value"),
        (fleet().game(1, |run| run.uses.clear()).fault("isolate", 2, 0, 190), "requests"),
        (half().fault("isolate", 2, 10, 40).release(0, &["host-2"]), "C1.wrong_value"),
        (half().fault("stop", 2, 90, 200).release(0, &["host-2"]), ""),
        (half().fault("stop", 2, 90, 200).release(0, &[]), "C1.wrong_value"),
        (half().fault("forget", 2, 99, 99).release(0, &["host-2"]), "C1.wrong_value"),
        (half().fault("upgrade", 2, 129, 134).release(0, &["host-2"]), ""),
        (half().fault("upgrade", 2, 129, 134).release(0, &[]), "C1.wrong_value"),
        (half().fault("reboot", 2, 129, 134).release(0, &[]), "stopped-agent"),
        (fleet().fault("isolate", 0, 90, 200).release(0, &["host-1", "host-2"]), "C1.no_game_host"),
        (half().fault("restore", 2, 110, 150).release(0, &[]), "C1.wrong_value"),
        (half().fault("hang_disk", 2, 90, 200).release(0, &["host-2"]), ""),
        (half().release(5, &[]), "requests"),
        (
            fleet().crash(1, 50).command(Intent::Back { from: 1, break_glass: false }, 5, |_| {}),
            "requests",
        ),
        (unserved(), "requests"),
        (unserved().partition([&[0, 2], &[1, 2]]), "requests"),
        (unserved().in_pods().partition([&[0, 2], &[1, 2]]), "?"),
        (unserved().in_pods().partition([&[0, 1], &[1, 2]]), "requests"),
        (fleet().game(1, |run| run.uses.clear()).fault("isolate", 1, 0, 190), "?"),
        (fleet().command(Intent::Switch { is_disabled: true }, 0, |_| {}), "C1.wrong_value"),
        (fleet().game(1, |run| run.ended = Some((s(5), Ending::Died))), "requests"),
    ] {
        assert_eq!(codes(|all| success::check(&record, s(200), all)), expected, "{record}");
    }
}

#[test]
fn a_rollback_fails_exactly_while_it_knows_a_game_that_keeps_the_version() {
    let bad = || fleet().uses(1, 10, NEW).uses(2, 10, NEW).uses(1, 101, OLD);
    let hung = |at| bad().game(2, |run| run.harmed = Some((s(at), Harm::Hang)));
    let stopped = || bad().fault("stop", 2, 90, 200);
    let behind_nat = || {
        let mut record = stopped();
        record.topology.dial_out.insert(2);
        record
    };
    for (record, exit, output, expected) in [
        (hung(20), 0, "", "C1.wrong_value"),
        (hung(99), 0, "", ""),
        (hung(20).fault("upgrade", 2, 60, 61), 0, "", ""),
        (hung(20), 5, "stuck on host-2", ""),
        (hung(20), 5, "stuck", "C1.unnamed"),
        (stopped(), 0, "host-2", "C1.wrong_value"),
        (stopped().fault("isolate", 0, 85, 95), 0, "host-2", ""),
        (bad().fault("kill", 2, 90, 200), 0, "host-2", "C1.wrong_value"),
        (bad().fault("pause", 2, 90, 200), 0, "host-2", ""),
        (behind_nat(), 0, "host-2", ""),
        (stopped(), 5, "stopped: host-2", ""),
        (stopped(), 5, "stopped", "C1.unnamed"),
        (bad().fault("stop", 2, 99, 103).uses(2, 105, OLD), 5, "host-2", "requests"),
        (bad().fault("scale_in", 2, 90, 200), 5, "host-2", "requests"),
        (bad().fault("isolate", 2, 90, 200), 5, "host-2", "?"),
    ] {
        let record = record.command(Intent::Back { from: 1, break_glass: false }, exit, |one| {
            (one.named, one.output) = (Some(0), output.to_owned());
            one.exceptions = crate::record::words(output);
        });
        assert_eq!(codes(|all| success::check(&record, s(200), all)), expected, "{record}");
    }
    let timed_out = stopped().command(Intent::Back { from: 1, break_glass: false }, 5, |_| {});
    assert_eq!(codes(|all| success::check_lasting(&timed_out, s(300), all)), "C5.undone");
}

#[test]
fn a_mistake_is_refused() {
    for (record, exit, expected) in [
        (fleet(), 7, ""),
        (fleet(), 0, "C10.not_refused"),
        (fleet().fault("isolate", 2, 90, 200), 5, "C10.not_refused"),
        (fleet().fault("kill", 0, 110, 200), 6, "?"),
    ] {
        let record = record.command(Intent::Mistake(Mistake::SecondRollback), exit, |_| {});
        assert_eq!(codes(|all| success::check(&record, s(200), all)), expected, "{record}");
    }
}

#[test]
fn decisions_last_and_a_rollback_skips_no_version() {
    let released = || fleet().uses(1, 101, NEW).uses(2, 101, NEW).release(0, &[]);
    assert_eq!(codes(|all| success::check_lasting(&released(), s(200), all)), "");
    assert_eq!(
        codes(|all| success::check_lasting(&released().uses(2, 150, OLD), s(200), all)),
        "C5.undone"
    );

    for (target, expected) in
        [(NEW, ""), (OLD, "C10.wrong_target"), (Version::harmless(3), "C10.wrong_target")]
    {
        let back = Intent::Back { from: 2, break_glass: false };
        let record = released().uses(1, 150, target).uses(2, 150, target);
        let record =
            record.command(back, 0, |one| (one.ended, one.named) = (s(150), Some(target.value)));
        assert_eq!(codes(|all| success::check(&record, s(200), all)), expected);
    }
    for (exit, expected) in [(2, ""), (5, "C5.revoked_key")] {
        let release = Intent::Release { version: NEW, staged: None, needs_revoked_key: true };
        let record = fleet().command(Intent::Revoke, 0, |_| {}).command(release, exit, |_| {});
        assert_eq!(codes(|all| success::check(&record, s(200), all)), expected);
    }
}

#[test]
fn only_a_decision_that_was_not_durable_may_end_with_its_pods() {
    for (output, pods_end, expected) in [
        ("not durable yet", 150, "not-durable"),
        ("", 150, "C5.undone"),
        ("not durable yet", 190, "C5.undone"),
    ] {
        let end = |run: &mut GameRun| run.ended = Some((s(pods_end), Ending::Finished));
        let kill = Intent::Switch { is_disabled: true };
        let record = fleet().in_pods().fault("kill", 0, 90, 170).game(1, end).game(2, end);
        let record = record.command(kill, 0, |one| (one.host, one.output) = (1, output.into()));
        let record = record.start(1, 195, OLD).game(1, |run| run.node = "pod-3".into());
        assert_eq!(codes(|all| success::check_lasting(&record, s(200), all)), expected, "{record}");
    }
}

#[test]
fn rollouts_are_judged_by_the_harm_that_games_recorded() {
    use {Truth::*, Verdict::*};
    let fails = || fleet().stage(NEW, 4, 1);
    let refused_among_pods = |canary_ends| {
        let ended = Some((s(canary_ends), Ending::Finished));
        fleet().in_pods().stage(NEW, 2, 0).game(1, |run| run.ended = ended)
    };
    let held_after_matches = |count: u64| {
        let game = serde_json::from_str(r#"{"reads": "files", "kind": "match"}"#);
        let (game, mut record): (Game, _) = (game.unwrap(), fleet());
        for start in (0..count).map(|index| index * 20) {
            let ended = Some((s(start + 20), Ending::Finished));
            record =
                record.start(2, start, OLD).game(2, |run| (run.game, run.ended) = (game, ended));
        }
        record
            .start(2, count * 20, OLD)
            .game(2, |run| run.game = game)
            .stage(NEW, 5, 1)
            .staged(|staged| staged.bake = s(21))
    };
    let some = Version { share: 30, ..BAD };
    let crashing =
        |count| fleet().matches(OLD, 50, 1, 39).stage(some, 0, 2).matches(some, 105, count, 5);
    let drained = |ending| {
        fails().fault("drain", 1, 105, 125).game(1, |run| run.ended = Some((s(105), ending)))
    };
    let cut = |delay_ms, pod_ends| {
        let ended = Some((s(pod_ends), Ending::Finished));
        let mut record = fails().in_pods().fault("cut", 0, 105, 125);
        record.faults[0].action =
            serde_json::from_str(r#"{"do": "cut", "hosts": "all", "every": "500ms"}"#).unwrap();
        let (hosts, delay) = ([1].into(), Duration::from_millis(delay_ms));
        record.topology.uplinks.push(Uplink { hosts, delay, ..Uplink::default() });
        record.game(1, |run| run.ended = ended)
    };
    let in_percent = || fails().staged(|staged| staged.steps = "50%,100%".to_owned());
    let held_with_probe = || {
        let record =
            held_after_matches(0).game(2, |run| run.game.reads = Source::Sdk).start(2, 0, OLD);
        let record = record.game(1, |run| run.game.kind = crate::game::Kind::Match);
        record
            .game(2, |run| (run.place.game, run.game.reads) = (1, Source::Files))
            .game(2, |run| run.ended = Some((s(20), Ending::Shutdown)))
    };
    let deployed = |reads, at, gate| {
        let mut record = fails();
        record.commands[0].output = format!("(gate.{gate})");
        record.game(1, |run| (run.game.reads, run.ended) = (reads, Some((s(at), Ending::Stopped))))
    };
    let unpublished = || {
        let mut record = fleet().stage(NEW, 5, 0);
        record.commands[0].is_unpublished = true;
        record
    };
    for (record, result, expected) in [
        (fleet().stage(NEW, 0, 2), (Harmless, Completed), ""),
        (fails(), (Harmless, RolledBack), "C9.false_rollback"),
        (fleet().stage(NEW, 5, 1), (Harmless, Held), "C9.false_hold"),
        (refused_among_pods(200), (Harmless, Other), "requests"),
        (refused_among_pods(100), (Harmless, Other), "?"),
        (held_after_matches(2), (Harmless, Held), "young-baseline"),
        (held_after_matches(4), (Harmless, Held), "C9.false_hold"),
        (held_with_probe(), (Harmless, Held), "C9.false_hold"),
        (held_with_probe().in_pods(), (Harmless, Held), "young-baseline"),
        (deployed(Source::Files, 102, "probe"), (Truth::PastGrace, RolledBack), "past-grace"),
        (deployed(Source::Files, 102, "crashed"), (Harmless, RolledBack), "C9.false_rollback"),
        (deployed(Source::Files, 105, "probe"), (Harmless, RolledBack), "C9.false_rollback"),
        (deployed(Source::Sdk, 102, "probe"), (Harmless, RolledBack), "C9.false_rollback"),
        (unpublished(), (Harmless, Other), "requests"),
        (unpublished().fault("hang_disk", 0, 90, 200), (Harmless, Other), "?"),
        (fails().fault("deploy", 1, 105, 110), (Harmless, RolledBack), "C9.false_rollback"),
        (fails().fault("isolate", 2, 105, 125), (Harmless, RolledBack), "C9.false_rollback"),
        (fails().fault("isolate", 1, 105, 125), (Harmless, RolledBack), "C9.false_rollback"),
        (fails().fault("isolate", 1, 105, 185), (LostCanary, RolledBack), "lost-canary"),
        (fails().partition([&[0, 2], &[1]]), (LostCanary, RolledBack), "lost-canary"),
        (fails().partition([&[0, 1], &[2]]), (Harmless, RolledBack), "C9.false_rollback"),
        (drained(Ending::Finished), (Harmless, RolledBack), "C9.false_rollback"),
        (drained(Ending::Shutdown), (LostCanary, RolledBack), "lost-canary"),
        (cut(125, 110), (LostCanary, RolledBack), "lost-canary"),
        (cut(20, 110), (Harmless, RolledBack), "C9.false_rollback"),
        (cut(125, 104), (Harmless, RolledBack), "C9.false_rollback"),
        (in_percent().fault("kill", 1, 108, 125), (LostCanary, RolledBack), "lost-canary"),
        (in_percent().fault("kill", 2, 108, 125), (Harmless, RolledBack), "C9.false_rollback"),
        (crashing(2), (Harmful, Completed), "small-sample"),
        (crashing(5), (Harmful, Completed), "C9.harm_passed"),
        (fleet().stage(BAD, 0, 2), (LateHarm, Completed), "?"),
        (
            fleet().stage(BAD, 0, 2).crash(1, 103).fault("kill", 1, 102, 125),
            (Harmful, Completed),
            "C9.harm_passed",
        ),
        (
            fleet().stage(BAD, 0, 2).crash(1, 115).uses(2, 125, BAD),
            (Harmful, Completed),
            "C9.harm_passed",
        ),
        (
            fleet().stage(NEW, 4, 2).fault("kill", 2, 105, 125),
            (LostCanary, RolledBack),
            "lost-canary",
        ),
        (fleet().stage(NEW, 5, 1).fault("busy", 1, 90, 200), (BusyCanary, Held), "busy-canary"),
        (fleet().crash(2, 50).stage(NEW, 5, 2), (HarmfulBaseline, Held), "harmful-baseline"),
        (fleet().stage(BAD, 4, 1).crash(1, 103), (Harmful, RolledBack), ""),
        (fleet().stage(BAD, 5, 1).crash(1, 103), (Harmful, Held), ""),
        (fleet().stage(BAD, 4, 2).crash(1, 103), (Harmful, RolledBack), "C9.harm_passed"),
        (
            fleet().stage(BAD, 5, 1).crash(1, 103).uses(2, 111, BAD),
            (Harmful, Held),
            "C9.harm_passed",
        ),
        (
            fleet().stage(BAD, 4, 2).crash(1, 103).fault("kill", 2, 90, 99),
            (Harmful, RolledBack),
            "C9.harm_passed",
        ),
        (
            fleet().stage(Version { after: s(14), ..BAD }, 0, 2).crash(1, 115),
            (LateHarm, Completed),
            "late-harm",
        ),
        (fleet().stage(BAD, 0, 2).crash(1, 115), (LateHarm, Completed), "C9.harm_passed"),
    ] {
        let mut coverage = Coverage::default();
        canary::check(&record, &mut coverage);
        assert_eq!(coverage.rollouts, [result], "{record}");
        assert_eq!(codes(|all| canary::check(&record, all)), expected, "{record}");
    }
}

#[test]
fn a_problem_is_due_after_a_minute_and_until_it_ends() {
    let dead = || fleet().uses(1, 10, BAD).crash(1, 10);
    let looping = || dead().start(1, 30, BAD).crash(1, 31).start(1, 60, BAD).crash(1, 61);
    let restarted = || {
        let ended = Some((s(65), Ending::Restarted));
        dead().game(1, |run| run.ended = ended).start(1, 65, BAD).crash(1, 65)
    };
    let stale = || fleet().uses(1, 101, NEW).release(5, &[]);
    let beside = |record: Record, kind: &str| {
        record.start(1, 0, OLD).game(1, |run| {
            (run.place.game, run.game.kind) = (1, serde_json::from_value(kind.into()).unwrap());
            run.game.table = 1;
            run.ended = Some((s(60), Ending::Finished));
        })
    };
    let crashing_matches = |after: u64, closes| {
        let version = Version { after: s(after), ..BAD };
        (1..=80 / after).fold(fleet(), |record, index| {
            record.start(1, (index - 1) * after, version).crash(1, index * after).game(1, |run| {
                (run.game.kind, run.game.closes) = (crate::game::Kind::Match, closes)
            })
        })
    };
    let some_crash = |count| {
        let some = Version { share: 50, ..BAD };
        let record = fleet().uses(1, 101, some).uses(2, 101, some).release(0, &[]);
        record.matches(OLD, 50, 1, 59).matches(some, 140, count, 20)
    };
    for (record, now, expected) in [
        (fleet(), 500, ""),
        (crashing_matches(14, false), 75, "GameDown"),
        (crashing_matches(14, false), 140, "GameDown"),
        (crashing_matches(14, true), 75, "GameDown"),
        (crashing_matches(13, false), 75, "GameDown"),
        (dead(), 69, ""),
        (dead(), 70, "GameDown"),
        (looping(), 70, "GameDown"),
        (restarted(), 124, ""),
        (restarted(), 125, "GameDown"),
        (looping().start(1, 65, OLD), 70, ""),
        (looping().start(1, 65, Version { value: 2, ..BAD }).crash(1, 69), 70, ""),
        (looping().start(1, 65, Version { value: 2, ..BAD }).crash(1, 69), 129, "GameDown"),
        (
            dead()
                .game(1, |run| run.ended = Some((s(10), Ending::Died)))
                .fault("upgrade", 1, 20, 21),
            200,
            "restarted-agent",
        ),
        (looping().fault("reboot", 1, 20, 21), 200, "GameDown"),
        (some_crash(3), 200, ""),
        (some_crash(8), 200, "small-sample"),
        (some_crash(20), 199, ""),
        (some_crash(20), 200, "Crashes"),
        (beside(dead(), "server"), 70, "GameDown"),
        (beside(fleet().crash(1, 20), "server"), 80, "GameDown"),
        (beside(fleet().crash(1, 20), "match"), 80, "shared-name"),
        (
            beside(fleet().crash(1, 20), "match").game(1, |run| run.game.named = true),
            80,
            "GameDown",
        ),
        (fleet().uses(1, 10, Version::EDITED), 70, "WrongVersion"),
        (stale().in_pods().fault("isolate", 2, 100, 300), 190, "silent-pod"),
        (stale().in_pods().fault("isolate", 2, 140, 300), 190, "WrongVersion"),
        (stale().in_pods().fault("mute", 0, 100, 300), 190, "WrongVersion Host"),
        (stale(), 189, ""),
        (stale(), 190, "WrongVersion"),
        (stale().fault("busy", 2, 90, 300), 190, "Postponed"),
        (fleet().fault("hang_disk", 0, 10, 100), 70, "Disk"),
        (fleet().fault("hang_disk", 0, 10, 100), 101, ""),
        (Record { last_firing: s(10), ..fleet() }, 70, "Timer"),
        (Record { last_firing: s(10), ..fleet() }.fault("fill", 0, 10, 79), 80, ""),
        (Record { last_firing: s(10), ..fleet() }.fault("fill", 0, 10, 79), 94, "Timer"),
        (Record { last_firing: s(10), ..fleet() }.fault("mute", 0, 10, 100), 70, "Host"),
    ] {
        let due = findings::due(&record, s(now)).into_iter().map(|problem| {
            problem.limit.map_or(format!("{:?}", problem.kind), |limit| limit.name.to_owned())
        });
        assert_eq!(Vec::from_iter(due).join(" "), expected, "at {now} s in\n{record}");
    }
    assert!(findings::has_healed(&fleet(), s(5)) && !findings::has_healed(&dead(), s(500)));
    let repaired = dead().start(1, 20, OLD);
    assert!(!findings::has_healed(&repaired, s(100)) && findings::has_healed(&repaired, s(111)));
}

#[test]
fn an_isolated_controller_has_a_problem_unless_every_pod_had_ended() {
    let end = |run: &mut GameRun| run.ended = Some((s(5), Ending::Finished));
    let one_left = || fleet().game(1, end);
    for (record, is_due) in [
        (one_left().in_pods(), true),
        (one_left().game(2, end), true),
        (one_left().game(2, end).in_pods(), false),
    ] {
        let record = record.fault("isolate", 0, 10, 100);
        let due = findings::due(&record, s(80));
        assert_eq!(due.iter().any(|one| one.kind == findings::Kind::Host), is_due, "{record}");
    }
}

#[test]
fn a_finding_needs_a_fitting_code_and_host() {
    let dead = || fleet().uses(1, 10, BAD).crash(1, 10);
    let stopped = || Record { last_firing: s(10), ..fleet() };
    for (record, code, node, expected) in [
        (dead(), "game_gone", "host-1", true),
        (dead(), "game_gone", "host-2", false),
        (dead(), "member_down", "host-1", false),
        (dead().fault("isolate", 1, 50, 100), "member_down", "host-1", true),
        (dead().in_pods(), "crash_loop", "pod-9", true),
        (dead().in_pods(), "not_durable", "pod-9", false),
        (dead().in_pods(), "seed_unreachable", "", false),
        (dead().in_pods().fault("pause", 0, 11, 100), "seed_unreachable", "", false),
        (stopped(), "coordinator_unreachable", "", true),
        (stopped(), "game_hung", "host-1", false),
    ] {
        let shown = Shown { code: code.to_owned(), words: [node.to_owned()].into() };
        let problem = &findings::due(&record, s(80))[0];
        assert_eq!(problem.is_shown_by(&shown, 0, &record, s(80)), expected, "{code} {node}");
    }
}

#[test]
fn a_plain_check_fails_unless_the_program_may_still_run() {
    let dead = || fleet().uses(1, 10, BAD).crash(1, 10);
    let stale = || fleet().uses(2, 101, NEW).release(0, &[]).fault("stop", 1, 90, 300);
    for (record, code, expected) in [
        (dead(), "game_hung", true),
        (dead(), "game_gone", true),
        (dead().matches(OLD, 50, 0, 1), "game_gone", false),
        (stale(), "agent_stopped", true),
        (stale().fault("cut", 0, 100, 110), "agent_stopped", false),
    ] {
        let shown = Shown { code: code.to_owned(), words: ["host-1".to_owned()].into() };
        let problem = &findings::due(&record, s(200))[0];
        assert_eq!(problem.must_fail_check(&shown, 0, &record, s(200)), expected, "{record}");
    }
}

#[test]
fn an_unreachable_seed_excuses_only_a_pod_whose_controller_is_disabled() {
    let dead = || fleet().uses(1, 10, BAD).crash(1, 10);
    for (record, code, expected) in [
        (dead().in_pods().fault("pause", 0, 11, 100), "seed_unreachable", true),
        (dead().in_pods().fault("pause", 0, 11, 100), "not_durable", false),
        (dead().in_pods(), "seed_unreachable", false),
        (dead().fault("pause", 0, 11, 100), "seed_unreachable", false),
    ] {
        let shown = Shown { code: code.to_owned(), words: [].into() };
        let problem = &findings::due(&record, s(80))[0];
        assert_eq!(problem.may_wait_for_seed(&shown, &record, s(80)), expected, "{record}");
    }
}

#[test]
fn a_move_excuses_only_the_findings_of_rejoining_hosts() {
    use findings::{Kind, Problem};
    for (kind, host, rejoining, expected) in [
        (Kind::GameDown, Some(1), &[1, 2][..], true),
        (Kind::GameDown, Some(3), &[1, 2], false),
        (Kind::Host, Some(0), &[1], true),
        (Kind::Host, Some(0), &[], false),
        (Kind::Disk, Some(0), &[1], false),
        (Kind::Timer, None, &[1], false),
    ] {
        let problem = Problem { kind, host, description: String::new(), limit: None };
        let hosts = rejoining.iter().copied().collect();
        assert_eq!(problem.is_rejoining(&hosts), expected, "{problem:?}");
    }
}
