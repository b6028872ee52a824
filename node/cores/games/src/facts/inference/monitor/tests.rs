mod gone;

use super::*;
use crate::Trouble;

const OLD: Digest = Digest([1; 32]);
const NEW: Digest = Digest([2; 32]);
const FIXED: Digest = Digest([3; 32]);
const BAKE: Duration = Duration::from_secs(30);

/// A node that takes one snapshot a second. `NEW` is quarantined once it has been replaced.
#[derive(Default)]
struct Node {
    monitor: Monitor,
    servers: Vec<Server>,
    hung: BTreeSet<u64>,
    version: Option<Digest>,
    seconds: u64,
    salt: u64,
    last: Observation,
}

impl Node {
    /// Returns a node whose servers have run `OLD` for 30 s. Their ids count from 0.
    fn with(names: &[&str]) -> Node {
        let mut node = Node { version: Some(OLD), ..Node::default() };
        names.iter().for_each(|name| _ = node.start(name));
        node.run(30);
        node
    }

    fn start(&mut self, name: &str) -> u64 {
        let id = self.servers.len() as u64;
        self.servers.push(Server { id, name: name.to_owned(), ..Server::default() });
        id
    }

    fn end(&mut self, id: u64, state: ServerState) {
        self.servers[id as usize].state = state;
    }

    /// Runs a process for `seconds`, ends it without an orderly exit, and waits for a second.
    fn run_and_end(&mut self, name: &str, seconds: u64) {
        let id = self.start(name);
        self.run(seconds);
        self.end(id, ServerState::Ended);
        self.run(1);
    }

    fn exit_with_0(&mut self, id: u64) {
        self.end(id, ServerState::Closed);
        self.servers[id as usize].has_exit_status = true;
        self.run(1);
    }

    fn serve(&mut self, version: Digest) {
        self.version = Some(version);
        self.run(1);
    }

    fn run(&mut self, seconds: u64) {
        for _ in 0..seconds {
            self.seconds += 1;
            for server in self.servers.iter_mut().filter(|one| one.is_running()) {
                server.age += Duration::from_secs(1);
                server.quiet_for += Duration::from_secs(self.hung.contains(&server.id).into());
            }
            let mut liveness = Liveness { servers: self.servers.clone(), ..Liveness::default() };
            liveness.servers.sort_by_key(Server::is_running);
            let step = (self.version != Some(OLD)).then_some(CanaryStep { index: 0, bake: BAKE });
            let now = Time::from_millis(self.seconds * 1_000);
            self.monitor.follow(self.version.unwrap_or(OLD), step.map(|_| self.salt), now);
            self.last = self.monitor.observe(&liveness, self.version, step, |one| one == NEW, now);
            #[cfg(debug_assertions)]
            self.monitor.check_invariants();
        }
    }

    fn holds(&self) -> Vec<(Hold, &str)> {
        self.last.servers.holds.iter().map(|(hold, name)| (*hold, name.as_str())).collect()
    }

    fn streak(&self) -> u64 {
        self.last.servers.streak.as_ref().map_or(0, |(_, streak)| streak.exits)
    }

    fn troubles(&self) -> Vec<Trouble> {
        let health = self.monitor.report("h/p").unwrap_or_default();
        health.troubles().map(|(trouble, _)| trouble).collect()
    }

    fn has_problem(&self) -> bool {
        self.monitor.report("h/p").is_some_and(|health| health.problem.is_some())
    }
}

#[test]
fn a_restarted_server_is_missing_and_then_bakes_again() {
    let mut node = Node::with(&["lobby", "world"]);
    node.serve(NEW);
    node.end(1, ServerState::Ended);
    node.run(100);
    assert_eq!(node.holds(), [(Hold::Dead, "world")]);
    node.start("world");
    node.run(30);
    assert_eq!((node.holds(), node.streak()), (vec![(Hold::Baking, "world")], 0));
    node.run(1);
    assert_eq!(node.holds(), []);
}

#[test]
fn an_orderly_exit_and_a_server_that_was_down_before_leave_nothing_missing() {
    let mut node = Node::with(&["a", "b", "c"]);
    node.end(0, ServerState::Ended);
    node.run(1);
    node.serve(NEW);
    node.end(1, ServerState::Closed);
    node.run(1);
    assert_eq!((node.holds(), node.last.servers.count), (vec![], 1));
}

#[test]
fn jobs_neither_count_nor_replace_a_server_of_the_same_program() {
    let mut node = Node::with(&["python3"]);
    node.serve(NEW);
    (0..5).for_each(|_| node.run_and_end("python3", 1));
    assert_eq!((node.holds(), node.monitor.history.of(NEW).exits), (vec![], 0));
    node.end(0, ServerState::Ended);
    (0..5).for_each(|_| node.run_and_end("python3", 1));
    assert_eq!((node.holds(), node.streak()), (vec![(Hold::Dead, "python3")], 0));
    assert!(!node.has_problem());
}

#[test]
fn a_replacement_may_start_first_or_have_another_name() {
    for (name, overlap) in [("game", 1), ("game", 70), ("game-2", 0)] {
        let mut node = Node::with(&["game"]);
        node.run(100);
        node.serve(NEW);
        node.start(name);
        node.run(overlap);
        node.end(0, ServerState::Ended);
        node.run(32);
        assert_eq!((node.holds(), node.last.servers.count), (vec![], 1), "{name} {overlap}");
    }
}

#[test]
fn a_crash_loop_is_reported_until_it_ends_and_is_no_part_of_the_baseline() {
    let mut node = Node::with(&["game"]);
    node.end(0, ServerState::Ended);
    node.run_and_end("game", 2);
    assert!(!node.has_problem());
    (0..9).for_each(|_| node.run_and_end("game", 2));
    assert!(node.has_problem());
    node.start("game");
    node.run(16);
    assert_eq!((node.has_problem(), node.monitor.history.of(OLD).exits), (false, 0));
}

#[test]
fn runs_that_end_together_are_no_streak_but_successive_ones_between_two_snapshots_are() {
    for (overlap, expected) in [(2, (0, 1)), (0, (2, 3))] {
        let mut node = Node::with(&["match"]);
        node.serve(NEW);
        (0..2).for_each(|_| _ = node.start("match"));
        node.run(overlap);
        (0..3).for_each(|id| node.end(id, ServerState::Ended));
        node.run(1);
        assert_eq!((node.streak(), node.monitor.history.of(NEW).exits), expected);
    }
}

#[test]
fn short_processes_that_end_with_their_server_are_not_awaited() {
    let mut node = Node::with(&["game"]);
    node.serve(NEW);
    (0..3).for_each(|_| _ = node.start("game"));
    node.run(3);
    (0..4).for_each(|id| node.end(id, ServerState::Ended));
    node.run(1);
    node.start("game");
    node.run(32);
    assert_eq!((node.holds(), node.troubles()), (vec![], vec![]));
}

#[test]
fn an_outage_that_ends_with_the_version_leaves_the_record_of_that_version() {
    let mut node = Node::with(&["game"]);
    node.end(0, ServerState::Ended);
    node.run_and_end("game", 3);
    node.start("game");
    node.run(20);
    assert_eq!((node.has_problem(), node.monitor.history.of(OLD).exits), (false, 2));
    node.serve(NEW);
    assert_eq!(node.monitor.history.of(OLD).exits, 0);
}

#[test]
fn a_game_that_never_starts_is_a_crash_loop_and_terminated_matches_are_not() {
    for (seconds, expected) in [(1, true), (20, false)] {
        let mut node = Node::with(&[]);
        (0..10).for_each(|_| node.run_and_end("game", seconds));
        assert_eq!(node.has_problem(), expected);
    }
}

#[test]
fn error_exits_are_a_crash_loop_without_a_record_and_signals_are_not() {
    for has_exit_status in [true, false] {
        let mut node = Node { version: Some(OLD), ..Node::default() };
        for count in 1..=5 {
            let id = node.start("world");
            node.run(17);
            node.end(id, ServerState::Ended);
            node.servers[id as usize].has_exit_status = has_exit_status;
            node.run(1);
            assert_eq!(node.has_problem(), has_exit_status && count >= 3, "run {count}");
        }
        node.start("world");
        node.run(61);
        assert_eq!(node.troubles(), []);
    }
}

#[test]
fn a_loop_that_began_on_the_baseline_is_no_evidence_until_it_ends() {
    let mut node = Node::with(&[]);
    (0..3).for_each(|_| node.run_and_end("game", 1));
    node.serve(FIXED);
    (0..3).for_each(|_| node.run_and_end("game", 1));
    node.start("game");
    node.run(9);
    assert_eq!((node.streak(), node.last.servers.is_up, node.last.servers.count), (0, false, 1));
    node.run(1);
    assert!(node.last.servers.is_up);
}

#[test]
fn a_slower_loop_that_follows_one_on_the_baseline_does_not_bake() {
    let mut node = Node::with(&[]);
    (0..3).for_each(|_| node.run_and_end("game", 3));
    node.serve(FIXED);
    node.start("game");
    node.run(15);
    assert!(!node.last.servers.is_up);
}

#[test]
fn a_job_is_no_server_although_it_runs_as_the_agent_or_the_step_starts() {
    let mut node = Node { version: Some(OLD), ..Node::default() };
    (0..4).for_each(|_| node.run_and_end("backup", 3));
    let job = node.start("backup");
    node.start("game");
    node.run(3);
    node.end(job, ServerState::Ended);
    (0..2).for_each(|_| node.run_and_end("backup", 3));
    assert_eq!((node.has_problem(), node.monitor.history.of(OLD).exits), (false, 0));
    node.run(30);
    let job = node.start("export");
    node.run(3);
    node.serve(NEW);
    node.end(job, ServerState::Ended);
    (0..3).for_each(|_| node.run_and_end("export", 4));
    assert_eq!((node.holds(), node.streak()), (vec![], 0));
}

#[test]
fn a_job_that_precedes_the_server_of_a_new_canary_is_no_server() {
    for (first, repeats) in [(OLD, 9), (NEW, 9), (NEW, 0)] {
        let mut node = Node { version: Some(first), ..Node::default() };
        node.run_and_end("backup", 0);
        let game = node.start("game");
        node.servers[game as usize].is_probed = true;
        node.serve(NEW);
        node.run(1);
        (0..repeats).for_each(|_| node.run_and_end("backup", 1));
        assert_eq!((node.troubles(), node.holds(), node.streak()), (vec![], vec![], 0));
    }
}

#[test]
fn a_young_server_that_the_version_crashes_at_once_is_no_job() {
    let mut node = Node { version: Some(OLD), ..Node::default() };
    let game = node.start("game");
    node.serve(NEW);
    let lobby = node.start("lobby");
    node.servers[lobby as usize].is_probed = true;
    node.end(game, ServerState::Ended);
    node.run(5);
    assert_eq!(node.holds(), [(Hold::Dead, "game")]);
}

#[test]
fn a_match_at_peak_load_ends_like_the_other_matches() {
    let mut node = Node::with(&[]);
    (0..4).for_each(|_| node.run_and_end("match", 20));
    let [_, extra] = ["match"; 2].map(|name| node.start(name));
    node.run(15);
    node.serve(NEW);
    node.end(extra, ServerState::Ended);
    node.run(1);
    assert_eq!(node.holds(), [(Hold::Ended, "match")]);
}

#[test]
fn a_rollback_does_not_bring_back_a_retired_server() {
    let mut node = Node::with(&["game", "retired"]);
    node.serve(NEW);
    node.end(1, ServerState::Ended);
    node.run(601);
    node.serve(OLD);
    node.serve(FIXED);
    assert_eq!(node.holds(), []);
}

#[test]
fn a_hang_that_outlasts_a_rollback_holds_the_fix_and_spares_the_baseline() {
    let mut node = Node::with(&["game"]);
    node.serve(NEW);
    node.hung.insert(0);
    node.run(20);
    assert_eq!(node.holds(), [(Hold::Hung, "game")]);
    node.serve(OLD);
    node.run(100);
    node.serve(FIXED);
    assert_eq!(node.holds(), [(Hold::Inherited, "game")]);
    assert!(node.monitor.history.of(OLD).silent_ms <= 1_000);
}

#[test]
fn matches_are_no_loop_after_a_quarantine_has_discarded_their_endings() {
    let mut node = Node::with(&[]);
    node.serve(NEW);
    let mut running = ["game"; 2].map(|name| node.start(name));
    for round in 0..10 {
        node.run(20);
        running.iter().for_each(|id| node.end(*id, ServerState::Ended));
        running = ["game"; 2].map(|name| node.start(name));
        if round == 1 {
            node.run(1);
            node.serve(OLD);
        }
        assert_eq!(node.troubles(), [], "{round}");
    }
}

#[test]
fn lone_failed_probes_are_a_streak_only_if_they_go_on() {
    let mut node = Node::with(&["game"]);
    node.serve(NEW);
    let streaks = [0, 1, 2, 3, 4].map(|id| {
        node.end(id, ServerState::Ended);
        node.run(1);
        let streak = node.streak();
        node.start("game");
        node.servers[id as usize + 1].follows_blip = true;
        node.run(1);
        streak
    });
    assert_eq!(streaks, [0, 0, 0, 1, 2]);
}

#[test]
fn overlapping_crash_loops_keep_their_slots_and_leave_the_baseline() {
    let mut node = Node::with(&["game", "game"]);
    let mut running = [0, 1];
    for turn in [0, 1].repeat(5) {
        node.end(running[turn], ServerState::Ended);
        running[turn] = node.start("game");
        node.run([3, 1][turn]);
    }
    node.run(60);
    assert_eq!((node.monitor.history.of(OLD).exits, node.last.servers.count), (0, 2));
}

#[test]
fn a_crash_loop_outlasts_its_rollback_until_the_game_is_back() {
    let mut node = Node::with(&[]);
    node.serve(NEW);
    (0..4).for_each(|_| node.run_and_end("game", 1));
    node.serve(OLD);
    node.run(100);
    assert_eq!(node.troubles(), [Trouble::CrashLoop]);
    node.start("game");
    node.run(1);
    assert_eq!(node.troubles(), []);
}

#[test]
fn matches_that_crash_at_their_start_after_an_orderly_exit_are_no_jobs() {
    for version in [OLD, NEW] {
        let mut node = Node::with(&["lobby", "match", "match"]);
        node.end(1, ServerState::Closed);
        let second = node.start("match");
        node.run(30);
        node.serve(version);
        node.end(second, ServerState::Closed);
        (0..4).for_each(|_| node.run_and_end("match", 1));
        assert_eq!(node.troubles(), [Trouble::CrashLoop]);
        assert_eq!(node.streak(), if version == NEW { 3 } else { 0 });
    }
}

#[test]
fn young_servers_that_crash_together_are_no_jobs_of_each_other() {
    let mut node = Node::with(&[]);
    node.start("game");
    node.run(2);
    node.start("game");
    node.run(5);
    (0..2).for_each(|id| node.end(id, ServerState::Ended));
    // The younger one is reported first.
    node.servers.reverse();
    (0..9).for_each(|_| node.run_and_end("game", 1));
    assert_eq!(node.troubles(), [Trouble::CrashLoop]);
}

#[test]
fn jobs_do_not_take_the_slot_of_a_retired_server_of_their_program() {
    for other in ["lobby", "python3"] {
        let mut node = Node::with(&[other, "python3"]);
        node.serve(NEW);
        node.end(1, ServerState::Closed);
        (0..9).for_each(|_| node.run_and_end("python3", 1));
        assert_eq!((node.troubles(), node.holds()), (vec![], vec![]));
    }
}

#[test]
fn a_slow_loop_goes_on_when_a_new_version_crashes_later() {
    let mut node = Node::with(&[]);
    node.run_and_end("game", 600);
    (0..20).for_each(|_| node.run_and_end("game", 12));
    let now = Time::from_millis(node.seconds * 1_000);
    let replaced = Replaced { version: OLD, is_quarantined: false, was_canary: false };
    node.monitor.slots[0].change_version(replaced, false, now);
    for _ in 0..9 {
        node.run_and_end("game", 25);
        assert_eq!(node.troubles(), [Trouble::CrashLoop]);
    }
}

#[test]
fn a_renamed_server_replaces_its_predecessor_despite_a_failed_start() {
    let mut node = Node::with(&["lobby", "game"]);
    node.run_and_end("game-2", 1);
    node.end(1, ServerState::Ended);
    node.start("game-2");
    node.run(90);
    assert_eq!(node.troubles(), []);
}

#[test]
fn a_finding_names_each_program_once() {
    let mut node = Node::with(&["world", "lobby", "world"]);
    (0..3).for_each(|id| node.end(id, ServerState::Ended));
    node.run(31);
    assert!(node.monitor.report("h/p").unwrap().warning.unwrap().ends_with("back: lobby, world"));
}

#[test]
fn the_longest_run_on_the_version_is_that_of_the_matches_and_not_of_a_lobby() {
    for lobby in ["lobby", "game"] {
        let mut node = Node::with(&[lobby, "game"]);
        node.end(1, ServerState::Ended);
        [20, 22, 21, 19].into_iter().for_each(|seconds| node.run_and_end("game", seconds));
        let straddling = node.start("game");
        node.run(3);
        node.serve(NEW);
        node.run(20);
        node.end(straddling, ServerState::Ended);
        (0..4).for_each(|_| node.run_and_end("game", 14));
        node.run(100);
        let expected = Lengths { usual_ms: 21_000, usual_count: 5, longest_ms: 14_000 };
        assert_eq!(node.last.lengths, expected, "{lobby}");
        node.start("game");
        node.run(19);
        assert_eq!(node.last.lengths.longest_ms, 19_000);
    }
}

#[test]
fn a_server_that_crashes_at_each_start_is_no_job_after_an_agent_restart() {
    let servers = Node::with(&["lobby", "world"]).monitor.servers();
    let mut node = Node { version: Some(OLD), ..Node::default() };
    node.monitor.expect(servers);
    node.start("lobby");
    node.run(40);
    assert_eq!(node.troubles(), [], "it may have closed while no agent ran");
    (0..4).for_each(|_| node.run_and_end("world", 0));
    assert_eq!(node.troubles(), [Trouble::CrashLoop]);
}

#[test]
fn a_release_of_the_sdk_leaves_the_streak_to_the_exit_status() {
    let mut node = Node::with(&[]);
    node.serve(NEW);
    let streaks = [ServerState::Ended, ServerState::Ended, ServerState::Closed].map(|last| {
        let id = node.start("game");
        for state in [ServerState::Up, ServerState::Released, last] {
            node.end(id, state);
            node.run(3);
        }
        node.streak()
    });
    assert_eq!(streaks, [0, 1, 0]);
}

#[test]
fn matches_of_varying_length_do_not_turn_into_jobs() {
    let (mut monitor, mut id) = (Monitor::default(), 0);
    let mut lengths = [30, 1, 28, 29, 3, 2, 5, 3, 9, 6, 17, 11, 25].into_iter().cycle();
    let mut matches = [(0, 0, 0); 4];
    for half_seconds in 0..1_200 {
        let servers = matches.iter_mut().map(|(run, age, length)| {
            if *age >= *length {
                id += 1;
                (*run, *age, *length) = (id, 0, lengths.next().unwrap() * 2 + 1);
            }
            *age += 1;
            let has_exit_status = age == length;
            let state = if has_exit_status { ServerState::Closed } else { ServerState::Up };
            let (name, age) = ("match".to_owned(), Duration::from_millis(*age * 500));
            Server { id: *run, name, state, age, has_exit_status, ..Server::default() }
        });
        let liveness = Liveness { servers: servers.collect(), ..Liveness::default() };
        let now = Time::from_millis(half_seconds * 500);
        let seen = monitor.observe(&liveness, Some(Digest([1; 32])), None, |_| false, now);
        let is_playing =
            liveness.servers.iter().any(|one| one.is_running() && one.age.as_secs() >= 15);
        assert!(seen.servers.is_up || !is_playing, "{now:?}");
    }
}

#[test]
#[cfg(debug_assertions)]
#[should_panic(expected = "the runs of arena do not add up")]
fn the_self_check_catches_an_ending_that_other_slots_do_not_learn() {
    let mut node = Node::with(&["arena", "arena"]);
    node.end(0, ServerState::Ended);
    node.monitor.slots[0].update(&node.servers[0], Duration::ZERO, Time::from_millis(31_000));
    node.monitor.check_invariants();
}

#[test]
fn the_servers_of_an_earlier_agent_count_towards_the_limit_of_slots() {
    let mut node = Node::default();
    node.monitor.expect(["lobby".to_owned()].into());
    for number in 0..ENTRIES_MAX {
        node.start(&number.to_string());
    }
    node.start("lobby");
    node.servers.iter_mut().for_each(|server| server.age = SHORT_MAX);
    node.run(1);
    assert_eq!(node.last.servers.count as usize, ENTRIES_MAX);
}

#[test]
fn replacements_that_keep_exiting_with_0_at_their_start_are_a_crash_loop() {
    for (names, seconds, count, expected) in [
        (&["game"][..], 1, 4, true),
        (&["game", "lobby"], 1, 4, true),
        (&["game", "lobby"], 5, 4, true),
        (&["game"], 1, 1, false),
        (&["game"], 20, 9, false),
        (&["game", "game"], 1, 9, false),
        (&["game", "game"], 5, 9, false),
        (&["match:arena"], 1, 9, false),
    ] {
        let mut node = Node::with(names);
        node.serve(NEW);
        node.exit_with_0(0);
        for _ in 0..count {
            let id = node.start(names[0]);
            node.run(seconds);
            node.exit_with_0(id);
        }
        node.run(40);
        let troubles = Vec::from_iter(expected.then_some(Trouble::CrashLoop));
        assert_eq!(node.troubles(), troubles, "{names:?} {seconds} {count}");
        assert_eq!(node.streak() >= 2, expected);
    }
}

#[test]
fn a_server_that_a_rollback_has_left_gone_is_reported_for_the_leader_to_judge() {
    let mut node = Node::with(&["game", "game"]);
    node.serve(NEW);
    node.end(0, ServerState::Ended);
    node.run(5);
    for (version, lost_earlier) in [(NEW, 1), (FIXED, 0), (NEW, 1)] {
        node.serve(OLD);
        node.serve(version);
        let expected =
            Presence { is_up: true, is_missed: true, lost_earlier, ..Presence::default() };
        assert_eq!((node.holds(), node.last.servers.programs["game"]), (vec![], expected));
    }
    (0..3).for_each(|_| node.run_and_end("game", 0));
    assert_eq!(node.streak(), 2, "its replacements count, although none was seen running");
}

#[test]
fn a_job_stands_in_for_one_that_a_version_slowed_down_but_not_for_a_server() {
    for (name, is_missed) in [("export", false), ("world", true)] {
        let mut node = Node::with(&["lobby", "world"]);
        node.run_and_end(name, 1);
        node.serve(NEW);
        let id = if name == "world" { 1 } else { node.start(name) };
        node.run(70);
        node.serve(OLD);
        node.end(id, ServerState::Ended);
        node.run(1);
        node.serve(FIXED);
        assert!(node.last.servers.programs[name].is_missed);
        node.run_and_end(name, 1);
        assert_eq!(node.last.servers.programs[name].is_missed, is_missed, "{name}");
    }
}

#[test]
fn a_rerun_that_overtakes_the_rollback_has_no_new_loss() {
    let mut node = Node::with(&["game", "game"]);
    node.serve(FIXED);
    node.end(0, ServerState::Ended);
    node.run(5);
    node.salt += 1;
    node.run(1);
    assert_eq!((node.holds(), node.last.servers.programs["game"].lost_earlier), (vec![], 1));
}

#[test]
fn uptime_adds_up_once_the_same_server_has_been_replaced_cleanly_three_times() {
    use ServerState::{Closed, Ended};
    for (version, seats, seconds, endings, is_baked) in [
        (NEW, 1, 11, &[(0, Closed); 3][..], true),
        // The ended runs are together shorter than the bake time.
        (NEW, 1, 7, &[(0, Closed); 3], false),
        // A deploy and its revert.
        (NEW, 1, 20, &[(0, Closed); 2], false),
        (NEW, 1, 11, &[(0, Ended), (0, Closed), (0, Closed), (0, Closed)], false),
        (OLD, 1, 11, &[(0, Closed); 3], false),
        // The other server was replaced only once.
        (NEW, 2, 11, &[(0, Closed), (0, Closed), (1, Closed), (0, Closed)], false),
    ] {
        let mut node = Node::with(&vec!["api"; seats]);
        let mut ids = [0, 1];
        node.serve(version);
        for (seat, state) in endings {
            node.run(seconds);
            node.end(ids[*seat], *state);
            node.run(1);
            ids[*seat] = node.start("api");
        }
        node.run(11);
        if version == OLD {
            node.monitor.follow(NEW, Some(1), Time::from_millis(node.seconds * 1_000));
            node.last = node.monitor.summary(Time::from_millis(node.seconds * 1_000));
        }
        assert_eq!(
            node.last.uptimes.iter().any(|(_, uptime)| *uptime >= BAKE),
            is_baked,
            "{endings:?}"
        );
    }
}
