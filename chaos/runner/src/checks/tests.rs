//! Each check finds its fault in a written record, and accepts the legitimate record next to it.

use std::time::Duration;

use super::canary::{self, Truth, Verdict};
use super::findings::{self, Kind};
use super::success;
use crate::deployment::{Deployment, Layout};
use crate::game::{Game, Harm, Source, Use, Version};
use crate::outcome::Finding;
use crate::record::{Command, Ending, Fault, GameRun, Intent, Place, Record};
use crate::scenario::StagedOptions;

const OLD: Version = Version::harmless(0);
const NEW: Version = Version::harmless(1);
const BAD: Version = Version { harm: Some(Harm::Crash), ..NEW };

fn s(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

/// A controller, the canary `host-1`, and `host-2`. Each agent has a game that uses `OLD`.
fn fleet() -> Record {
    let mut record =
        Record::new(Layout { deployment: Deployment::Embedded, hosts: 3, canaries: 1 });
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
        self.game(host, |run| run.uses.push((s(at), Use { version, is_disabled: false })))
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
        let hosts = [host].into();
        self.faults.push(Fault { action: action.unwrap(), hosts, from: s(from), to: s(to) });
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
        let staged = Some(StagedOptions { steps, bake: s(10), max_failing: 0, expect: None });
        let intent = Intent::Release { version, staged, needs_revoked_key: false };
        self.command(intent, exit, |one| one.step = step).uses(1, 101, version)
    }
}

fn codes(found: Vec<Finding>) -> String {
    Vec::from_iter(found.into_iter().map(|finding| finding.code)).join(" ")
}

#[test]
fn success_holds_for_every_game_that_was_not_rightly_listed() {
    let half = || fleet().uses(1, 101, NEW);
    let cut_off = || half().fault("isolate", 2, 90, 200);
    for (record, expected) in [
        (half().uses(2, 131, NEW).release(0, &[]), ""),
        (half().release(0, &[]), "C1.wrong_value"),
        (half().uses(2, 140, NEW).release(0, &[]), "C1.wrong_value"),
        (half().release(0, &["host-2"]), "C1.wrong_value"),
        (cut_off().release(0, &["host-2"]), ""),
        (cut_off().release(0, &[]), "C1.wrong_value"),
        (cut_off().release(5, &[]), ""),
        (half().fault("isolate", 2, 10, 40).release(0, &["host-2"]), "C1.wrong_value"),
        (half().fault("upgrade", 2, 129, 134).release(0, &[]), ""),
        (fleet().fault("isolate", 0, 90, 200).release(0, &["host-1", "host-2"]), "C1.no_game_host"),
        (half().fault("restore", 2, 110, 150).release(0, &[]), "C1.wrong_value"),
        (half().fault("hang_disk", 2, 90, 200).release(0, &["host-2"]), ""),
        (half().release(5, &[]), "requests"),
        (
            fleet().crash(1, 50).command(Intent::Back { from: 1, break_glass: false }, 5, |_| {}),
            "requests",
        ),
        (fleet().game(1, |run| run.uses.clear()), "requests"),
        (fleet().game(1, |run| run.uses.clear()).fault("isolate", 1, 0, 190), ""),
        (fleet().command(Intent::Switch { is_disabled: true }, 0, |_| {}), "C1.wrong_value"),
        (fleet().game(1, |run| run.ended = Some((s(5), Ending::Died))), "requests"),
    ] {
        assert_eq!(codes(success::check(&record, s(200))), expected, "{record}");
    }
}

#[test]
fn decisions_last_and_a_rollback_skips_no_version() {
    let released = || fleet().uses(1, 101, NEW).uses(2, 101, NEW).release(0, &[]);
    assert_eq!(codes(success::check_lasting(&released(), s(200))), "");
    assert_eq!(codes(success::check_lasting(&released().uses(2, 150, OLD), s(200))), "C5.undone");

    for (target, expected) in
        [(NEW, ""), (OLD, "C10.wrong_target"), (Version::harmless(3), "C10.wrong_target")]
    {
        let back = Intent::Back { from: 2, break_glass: false };
        let record = released().uses(1, 150, target).uses(2, 150, target);
        let record =
            record.command(back, 0, |one| (one.ended, one.named) = (s(150), Some(target.value)));
        assert_eq!(codes(success::check(&record, s(200))), expected);
    }
    for (exit, expected) in [(2, ""), (5, "C5.revoked_key")] {
        let release = Intent::Release { version: NEW, staged: None, needs_revoked_key: true };
        let record = fleet().command(Intent::Revoke, 0, |_| {}).command(release, exit, |_| {});
        assert_eq!(codes(success::check(&record, s(200))), expected);
    }
}

#[test]
fn only_a_decision_that_was_not_durable_may_end_with_its_pods() {
    for (output, pods_end, expected) in [
        ("not durable yet", 150, ""),
        ("", 150, "C5.undone"),
        ("not durable yet", 190, "C5.undone"),
    ] {
        let end = |run: &mut GameRun| run.ended = Some((s(pods_end), Ending::Finished));
        let kill = Intent::Switch { is_disabled: true };
        let record = fleet().in_pods().fault("kill", 0, 90, 170).game(1, end).game(2, end);
        let record = record.command(kill, 0, |one| (one.host, one.output) = (1, output.into()));
        let record = record.start(1, 195, OLD).game(1, |run| run.node = "pod-3".into());
        assert_eq!(codes(success::check_lasting(&record, s(200))), expected, "{record}");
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
        let game = serde_json::from_str(r#"{"reads": "sdk", "kind": "match", "closes": false}"#);
        let (game, mut record): (Game, _) = (game.unwrap(), fleet());
        for start in (0..count).map(|index| index * 20) {
            let ended = Some((s(start + 20), Ending::Finished));
            record =
                record.start(2, start, OLD).game(2, |run| (run.game, run.ended) = (game, ended));
        }
        record = record.start(2, count * 20, OLD).game(2, |run| run.game = game).stage(NEW, 5, 1);
        if let Intent::Release { staged: Some(staged), .. } = &mut record.commands[0].intent {
            staged.bake = s(20);
        }
        record
    };
    let held_after_a_restart = || {
        let mut record = held_after_matches(4);
        let first = record.games.iter_mut().find_map(|run| run.ended.as_mut());
        first.unwrap().1 = Ending::Restarted;
        record
    };
    let held_with_probe = || {
        let record = held_after_matches(0).game(2, |run| run.game.closes = true).start(2, 0, OLD);
        record.game(2, |run| (run.place.game, run.game.reads) = (1, Source::Files))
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
        (refused_among_pods(100), (Harmless, Other), ""),
        (held_after_matches(3), (Harmless, Held), ""),
        (held_after_matches(4), (Harmless, Held), "C9.false_hold"),
        (held_after_a_restart(), (Harmless, Held), ""),
        (held_with_probe(), (Harmless, Held), "C9.false_hold"),
        (held_with_probe().in_pods(), (Harmless, Held), ""),
        (deployed(Source::Files, 102, "probe"), (Truth::PastGrace, RolledBack), ""),
        (deployed(Source::Files, 102, "crashed"), (Harmless, RolledBack), "C9.false_rollback"),
        (deployed(Source::Files, 105, "probe"), (Harmless, RolledBack), "C9.false_rollback"),
        (deployed(Source::Sdk, 102, "probe"), (Harmless, RolledBack), "C9.false_rollback"),
        (unpublished(), (Harmless, Other), "requests"),
        (unpublished().fault("hang_disk", 0, 90, 200), (Harmless, Other), ""),
        (fails().fault("deploy", 1, 105, 110), (Harmless, RolledBack), "C9.false_rollback"),
        (fails().fault("isolate", 2, 105, 125), (Harmless, RolledBack), "C9.false_rollback"),
        (fails().fault("isolate", 1, 105, 125), (LostCanary, RolledBack), ""),
        (fleet().stage(NEW, 4, 2).fault("kill", 2, 105, 125), (LostCanary, RolledBack), ""),
        (fleet().stage(NEW, 5, 1).fault("busy", 1, 90, 200), (BusyCanary, Held), ""),
        (fleet().crash(2, 50).stage(NEW, 5, 2), (HarmfulBaseline, Held), ""),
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
        (fleet().stage(BAD, 0, 2).crash(1, 115), (LateHarm, Completed), ""),
    ] {
        let mut found = Vec::new();
        assert_eq!(canary::check(&record, &mut found), [result], "{record}");
        assert_eq!(codes(found), expected, "{record}");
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
    for (record, now, expected) in [
        (fleet(), 500, None),
        (crashing_matches(14, false), 75, None),
        (crashing_matches(14, false), 140, Some(Kind::GameDown)),
        (crashing_matches(14, true), 75, Some(Kind::GameDown)),
        (crashing_matches(13, false), 75, Some(Kind::GameDown)),
        (dead(), 69, None),
        (dead(), 70, Some(Kind::GameDown)),
        (looping(), 70, Some(Kind::GameDown)),
        (restarted(), 124, None),
        (restarted(), 125, Some(Kind::GameDown)),
        (looping().start(1, 65, OLD), 70, None),
        (looping().start(1, 65, Version { value: 2, ..BAD }).crash(1, 69), 70, None),
        (
            looping().start(1, 65, Version { value: 2, ..BAD }).crash(1, 69),
            129,
            Some(Kind::GameDown),
        ),
        (dead().fault("upgrade", 1, 20, 21), 200, None),
        (beside(dead(), "server"), 70, None),
        (beside(fleet().crash(1, 20), "server"), 80, Some(Kind::GameDown)),
        (beside(fleet().crash(1, 20), "match"), 80, None),
        (
            beside(fleet().crash(1, 20), "match").game(1, |run| run.game.named = true),
            80,
            Some(Kind::GameDown),
        ),
        (fleet().uses(1, 10, Version::EDITED), 70, Some(Kind::WrongVersion)),
        (stale().in_pods().fault("isolate", 2, 100, 300), 190, None),
        (stale().in_pods().fault("isolate", 2, 140, 300), 190, Some(Kind::WrongVersion)),
        (stale().in_pods().fault("mute", 0, 100, 300), 190, Some(Kind::WrongVersion)),
        (stale(), 189, None),
        (stale(), 190, Some(Kind::WrongVersion)),
        (stale().fault("busy", 2, 90, 300), 190, Some(Kind::Postponed)),
        (fleet().fault("hang_disk", 0, 10, 100), 70, Some(Kind::Host)),
        (fleet().fault("hang_disk", 0, 10, 100), 101, None),
        (Record { last_firing: s(10), ..fleet() }, 70, Some(Kind::Timer)),
        (Record { last_firing: s(10), ..fleet() }.fault("fill", 0, 10, 79), 80, None),
        (Record { last_firing: s(10), ..fleet() }.fault("fill", 0, 10, 79), 94, Some(Kind::Timer)),
        (Record { last_firing: s(10), ..fleet() }.fault("mute", 0, 10, 100), 70, None),
    ] {
        let due = Vec::from_iter(findings::due(&record, s(now)).iter().map(|problem| problem.kind));
        assert_eq!(due, Vec::from_iter(expected), "at {now} s in\n{record}");
    }
    assert!(findings::has_healed(&fleet(), s(5)) && !findings::has_healed(&dead(), s(500)));
    let repaired = dead().start(1, 20, OLD);
    assert!(!findings::has_healed(&repaired, s(100)) && findings::has_healed(&repaired, s(111)));
}
