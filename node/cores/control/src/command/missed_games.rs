//! Decides which games keep a command from succeeding, once their nodes have the change.
//!
//! The bridge does not ask: a release is `Ready` by its nodes alone.

use std::collections::BTreeMap;

use cairn_types::status::{MissCause, MissedGames, Status};
use cairn_types::text::sanitize;

use super::outcome::{Goal, State, Tally};

/// The games that a change of the version must reach.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Demand {
    /// None: the nodes decide, as with `--allow-breaking`.
    Nodes,
    /// Those that cannot load the version. Other games keep a good one, and catch up.
    Release,
    /// All that are known to keep another version.
    Rollback,
}

/// Describes each host whose games lack the version of `goal`.
pub fn of_change(goal: &Goal, tally: &Tally, status: &Status, demand: Demand) -> Vec<String> {
    let is_active = |games: &MissedGames| {
        tally.nodes.iter().any(|one| one.node == games.node && one.state == State::Active)
    };
    describe(status, &goal.channel, |games| match (demand, games.cause) {
        (Demand::Nodes, _) => false,
        (Demand::Release, cause) => cause == MissCause::CannotLoad && is_active(games),
        // A stopped agent takes no part in a step.
        (Demand::Rollback, MissCause::AgentStopped) => {
            !goal.is_staged && games.digest != Some(goal.digest)
        }
        (Demand::Rollback, _) => is_active(games),
    })
}

/// Describes each host whose games lack the kill switches of a channel, although no live node does.
pub fn of_kill(status: &Status, channel: &str) -> Vec<String> {
    describe(status, channel, |games| games.lacks_kills)
}

/// Returns the first cause for each host, sorted by name.
fn describe(status: &Status, channel: &str, counts: impl Fn(&MissedGames) -> bool) -> Vec<String> {
    let mut hosts = BTreeMap::new();
    for games in status.missed_games.iter().filter(|one| one.channel == channel && counts(one)) {
        hosts.entry((&games.name, &games.node)).or_insert(&games.detail);
    }
    let lines = hosts.into_iter().map(|((name, _), detail)| format!("{name} ({detail})"));
    lines.map(|line| sanitize(&line).into_owned()).collect()
}

#[cfg(test)]
mod tests {
    use cairn_merkle::Digest;
    use cairn_types::status::{MemberChannel, MemberStatus, NodeRollout};

    use super::MissCause::{AgentStopped, CannotLoad, Stuck};
    use super::*;

    const GOOD: Digest = Digest([1; 32]);
    const BAD: Digest = Digest([2; 32]);

    fn games(cause: MissCause, digest: Option<Digest>, lacks_kills: bool) -> MissedGames {
        let [node, name, channel, detail] = ["01", "host", "h/p", "why"].map(str::to_owned);
        MissedGames { node, name, channel, cause, detail, digest, lacks_kills }
    }

    /// Returns whether the games hold a release with `--allow-breaking`, a release, a rollback and a kill. If the
    /// change `is_staged`, their host is outside the step.
    fn check(games: &MissedGames, is_staged: bool) -> [bool; 4] {
        let (channel, version) = ("h/p".to_owned(), "1.0.0".to_owned());
        let served = MemberChannel {
            generation: 3,
            active_generation: 3,
            active_digest: Some(GOOD),
            ..MemberChannel::idle(&channel)
        };
        let outside =
            NodeRollout { channel: channel.clone(), generation: 3, included: false, failed: None };
        let member = MemberStatus {
            node: games.node.clone(),
            alive: games.cause != AgentStopped,
            channels: vec![served],
            trials: vec![outside],
            ..MemberStatus::default()
        };
        let missed_games = vec![games.clone(), games.clone()];
        let status = Status { members: vec![member], missed_games, ..Status::default() };
        let goal = Goal { channel, generation: 3, digest: GOOD, version, is_staged };
        let of = |demand| of_change(&goal, &goal.tally(&status), &status, demand);
        let all =
            [of(Demand::Nodes), of(Demand::Release), of(Demand::Rollback), of_kill(&status, "h/p")];
        all.map(|hosts| {
            assert!(hosts.is_empty() || hosts == ["host (why)"], "{hosts:?}");
            !hosts.is_empty()
        })
    }

    #[test]
    fn a_command_waits_only_for_games_that_lack_its_change() {
        let elsewhere = MissedGames { channel: "h/q".to_owned(), ..games(Stuck, None, true) };
        for (games, is_staged, expected) in [
            (games(CannotLoad, None, false), false, [false, true, true, false]),
            (games(Stuck, None, true), false, [false, false, true, true]),
            (games(AgentStopped, Some(BAD), true), false, [false, false, true, true]),
            (games(AgentStopped, Some(GOOD), false), false, [false; 4]),
            (games(CannotLoad, None, false), true, [false; 4]),
            (games(AgentStopped, Some(BAD), false), true, [false; 4]),
            (elsewhere, false, [false; 4]),
        ] {
            assert_eq!(check(&games, is_staged), expected, "{games:?}");
        }
    }
}
