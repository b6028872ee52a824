//! Games that have ended, and are not back.

use super::*;

impl Node {
    fn has_lost_program(&self) -> bool {
        self.monitor.report("h/p").is_some_and(|health| health.has_lost_program)
    }
}

#[test]
fn a_game_that_is_not_back_is_reported_until_it_is_or_for_a_day() {
    let mut node = Node::with(&["lobby", "world"]);
    node.end(0, ServerState::Closed);
    node.end(1, ServerState::Ended);
    node.run(30);
    assert_eq!(node.troubles(), []);
    node.run(1);
    assert_eq!(node.troubles(), [Trouble::Gone]);
    node.run_and_end("world", 1);
    assert_eq!(node.troubles(), []);
    (0..3).for_each(|_| node.run_and_end("world", 1));
    node.run(3_600);
    assert_eq!(node.troubles(), [Trouble::CrashLoop]);
    node.run(23 * 3_600);
    assert_eq!(node.troubles(), []);
}

#[test]
fn a_program_is_lost_only_while_none_of_its_runs_is_left() {
    use ServerState::{Closed, Ended, Up};
    for (states, is_gone, is_lost) in [
        ([Up, Up, Ended], true, false),
        ([Up, Ended, Ended], true, true),
        ([Up, Closed, Ended], true, true),
        ([Ended, Up, Up], true, true),
        ([Closed, Closed, Closed], false, false),
    ] {
        let mut node = Node::with(&["lobby", "world", "world"]);
        (0..).zip(states).for_each(|(id, state)| node.end(id, state));
        node.run(30);
        assert!(!node.has_lost_program(), "a restart may take this long: {states:?}");
        node.run(1);
        let found = (node.troubles() == [Trouble::Gone], node.has_lost_program());
        assert_eq!(found, (is_gone, is_lost), "{states:?}");
        for name in ["lobby", "world"] {
            node.start(name);
        }
        node.run(3);
        assert!(!node.has_lost_program(), "{states:?}");
    }
}

#[test]
fn the_last_server_after_a_scale_in_has_time_to_restart() {
    let mut node = Node::with(&["world", "world"]);
    node.end(0, ServerState::Ended);
    node.run(100);
    node.end(1, ServerState::Ended);
    node.run(30);
    assert_eq!((node.troubles(), node.has_lost_program()), (vec![Trouble::Gone], false));
    node.run(1);
    assert!(node.has_lost_program());
}

#[test]
fn matches_that_start_on_demand_are_not_lost() {
    for (name, runs) in [("game", 6), ("match:arena", 1)] {
        let mut node = Node::with(&[]);
        for _ in 0..runs {
            node.run(10);
            node.run_and_end(name, 20);
        }
        node.run(3_600);
        assert_eq!((node.troubles(), node.has_lost_program()), (vec![Trouble::Gone], false));
    }
}

#[test]
fn a_pause_between_matches_and_a_script_are_no_findings() {
    for (runs, seconds) in [(6, 20), (1, 1)] {
        let mut node = Node::with(&[]);
        for _ in 0..runs {
            node.run(10);
            node.run_and_end("game", seconds);
        }
        node.run(70);
        assert_eq!(node.troubles(), []);
        node.run(30);
        assert_eq!(node.troubles().is_empty(), runs == 1);
    }
}

#[test]
fn matches_that_have_followed_each_other_at_once_are_gone_like_a_server() {
    let mut node = Node::with(&[]);
    (0..6).for_each(|_| node.run_and_end("game", 20));
    node.run(29);
    assert_eq!(node.troubles(), []);
    node.run(1);
    assert_eq!((node.troubles(), node.has_lost_program()), (vec![Trouble::Gone], true));
}

#[test]
fn a_tool_beside_an_older_server_is_no_lost_program() {
    for (others, seconds, is_lost) in [
        (&["world"][..], 70, false),
        (&["world"], 599, false),
        (&["world"], 600, true),
        (&[], 70, true),
    ] {
        let mut node = Node::with(others);
        node.run_and_end("tool", seconds);
        node.run(3_600);
        let found = (node.troubles(), node.has_lost_program());
        assert_eq!(found, (vec![Trouble::Gone], is_lost), "{seconds} s beside {others:?}");
    }
}
