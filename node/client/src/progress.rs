//! How far each node is with one generation of a channel, judged from a status.

use cairn_merkle::Digest;
use cairn_types::status::{FETCH_CODE, MemberStatus, Rejection, Status, Trial, is_passing};
use cairn_types::text::words;

/// How far one node is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum State {
    /// It does not serve the generation yet; the text says how far it is.
    Waiting(String),
    /// It serves the generation, or a later one.
    Active,
    /// It rejected the version.
    Rejected(Rejection),
    /// It serves other channels, or its step of a release has not come.
    Elsewhere,
}

/// Names of the nodes that served the channel and are down.
pub fn down(status: &Status, channel: &str) -> Vec<String> {
    let served =
        |member: &&MemberStatus| member.channels.iter().any(|theirs| theirs.channel == channel);
    let down = status.members.iter().filter(|member| member.down_ms.is_some()).filter(served);
    down.map(name).collect()
}

/// A member's name, or the start of its id.
fn name(member: &MemberStatus) -> String {
    let name = member.name.as_deref().map(|name| words(name).into_owned());
    name.unwrap_or_else(|| member.node.chars().take(8).collect())
}

/// Whether some node stays on the old version at this generation, because its step has not come.
pub fn is_partial(status: &Status, channel: &str, generation: u64) -> bool {
    let theirs = status.members.iter().flat_map(|member| &member.trials);
    status.trials.iter().chain(theirs).any(|trial| is_outside(trial, channel, generation))
}

/// Whether a node stays on the old version at a generation, as it should until its step comes.
fn is_outside(trial: &Trial, channel: &str, generation: u64) -> bool {
    trial.channel == channel && trial.generation == generation && !trial.included
}

/// The id, name and state of the agent and of each live member.
pub fn states(
    status: &Status,
    channel: &str,
    generation: u64,
    digest: Digest,
) -> Vec<(String, String, State)> {
    // A later generation is somebody else's change: this one was overtaken, not missed.
    let reached = |at: u64, active: Option<Digest>| {
        at > generation || (at == generation && active == Some(digest))
    };
    // A rejection of an earlier generation says nothing about this one. What could not be had, or
    // failed because of the node's machine, is tried until it works: that is no rejection.
    let judge = |heard: u64, at: u64, rejected: &Option<Rejection>, progress: &str| match rejected {
        Some(fault) if heard >= generation && fault.code == FETCH_CODE => {
            State::Waiting(format!("generation {at}, not fetched yet: {}", fault.reason))
        }
        Some(fault) if heard >= generation && is_passing(&fault.code) => {
            State::Waiting(format!("generation {at}, trying on: {}", fault.reason))
        }
        Some(rejection) if heard >= generation => State::Rejected(rejection.clone()),
        _ if progress.is_empty() => State::Waiting(format!("generation {at}")),
        _ => State::Waiting(format!("generation {at}, {progress}")),
    };
    let outside =
        |trials: &[Trial]| trials.iter().any(|trial| is_outside(trial, channel, generation));
    let own = status.channels.iter().find(|own| own.channel == channel);
    let own = match own {
        Some(_) if outside(&status.trials) => State::Elsewhere,
        None => State::Waiting("not served here".to_owned()),
        Some(own) if reached(own.active_generation, own.active_digest) => State::Active,
        Some(own) => {
            judge(own.generation, own.active_generation, &own.rejected, own.progress.name())
        }
    };
    let mut all = vec![(status.node.clone(), status.name.clone(), own)];
    for member in status.members.iter().filter(|member| member.alive) {
        let theirs = member.channels.iter().find(|theirs| theirs.channel == channel);
        let state = match theirs {
            // A member that has just joined has not told anything yet, and may serve the channel.
            None if member.channels.is_empty() => State::Waiting("not heard from yet".to_owned()),
            None => State::Elsewhere,
            Some(_) if outside(&member.trials) => State::Elsewhere,
            Some(theirs) if reached(theirs.active_generation, theirs.active_digest) => {
                State::Active
            }
            Some(theirs) => {
                judge(theirs.generation, theirs.active_generation, &theirs.rejected, "")
            }
        };
        all.push((member.node.clone(), name(member), state));
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    fn status(own: u64, theirs: &str) -> Status {
        let digest = Digest([7; 32]);
        serde_json::from_str(&format!(
            r#"{{"node":"a","name":"one","channels":[{{"channel":"h/p","generation":{own},"active_generation":{own},
            "active_digest":"{digest}","progress":"staged","rejected":null}}],
            "members":[{{"node":"b","addr":"x","connected":true,"name":"two","channels":[{theirs}]}}],
            "coordinator":{{"reachable":true,"detail":null,"leader":null}}}}"#
        ))
        .unwrap()
    }

    #[test]
    fn a_node_counts_when_it_is_active_and_not_before() {
        let digest = Digest([7; 32]);
        let theirs = format!(
            r#"{{"channel":"h/p","active_generation":3,"active_digest":"{digest}","rejected":null}}"#
        );
        let seen = |status: &Status| -> Vec<State> {
            states(status, "h/p", 3, digest).into_iter().map(|(_, _, state)| state).collect()
        };
        assert_eq!(seen(&status(3, &theirs)), [State::Active, State::Active]);
        let waiting = |at: &str| State::Waiting(at.to_owned());
        assert_eq!(
            seen(&status(2, "")),
            [waiting("generation 2, staged"), waiting("not heard from yet")]
        );
        let mut staged = status(2, &theirs.replace(":3,", ":2,"));
        let trial = |included| Trial {
            channel: "h/p".to_owned(),
            generation: 3,
            included,
            failed: None,
            added_by: None,
        };
        staged.trials = vec![trial(true)];
        staged.members[0].trials = vec![trial(false)];
        assert_eq!(seen(&staged), [waiting("generation 2, staged"), State::Elsewhere]);
        let other = r#"{"channel":"h/q","generation":9,"active_generation":9,
            "active_digest":null,"rejected":null}"#;
        assert_eq!(seen(&status(3, other)), [State::Active, State::Elsewhere]);
        let passes = [(2, "stage.compile", false), (3, "fetch", false), (3, "host.disk", false)];
        let cases = passes.into_iter().chain([(3, "stage.compile", true)]);
        for (heard, code, fails) in cases {
            let theirs = format!(
                r#"{{"channel":"h/p","generation":{heard},"active_generation":2,"active_digest":null,
                "rejected":{{"code":"{code}","reason":"r"}}}}"#
            );
            let seen = seen(&status(4, &theirs));
            assert_eq!(seen[0], State::Active);
            assert_eq!(matches!(seen[1], State::Rejected(_)), fails);
        }
    }
}
