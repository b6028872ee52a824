//! The version that each node of a channel serves, and the totals by zone. No I/O.

use std::collections::BTreeMap;

use cairn_merkle::Digest;
use cairn_types::status::{MemberChannel, MemberState, NodeRollout, is_transient};

use crate::answers::Answers;
use crate::view::{Fleet, Node, Stage, Zone};

/// Most nodes that are named one by one; of a larger fleet the page names those that differ.
pub const NAMED_MAX: usize = 60;
/// Most zones that are shown; the rest is one line.
const ZONES_MAX: usize = 60;
/// Most versions that are told apart.
const VERSIONS_MAX: usize = 6;

/// A node of the channel.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Placed {
    /// Its id.
    pub id: String,
    /// For people.
    pub name: String,
    /// Empty when it has none.
    pub zone: String,
    /// How it does.
    pub stage: Stage,
    /// Why, when something is wrong.
    pub why: Option<String>,
    /// The version that it serves.
    pub version: Option<String>,
}

/// Every node that serves the channel or should, the agent itself first.
#[must_use]
pub fn nodes(answers: &Answers) -> Vec<Placed> {
    let (status, channel) = (&answers.status, &answers.channel.channel);
    let named = names(answers);
    let version = |digest: Option<Digest>| {
        digest.map(|digest| match named.get(&digest) {
            Some(name) => (*name).to_owned(),
            None => digest.to_string().chars().take(8).collect(),
        })
    };
    let own = status.channels.iter().find(|own| own.channel == *channel).map(|own| {
        let theirs = MemberChannel::from(own);
        let (stage, why) = stage(&theirs, &status.trials, answers);
        Placed {
            id: status.node.clone(),
            name: status.name.clone(),
            zone: status.zone.clone().unwrap_or_default(),
            stage,
            why,
            version: own.active.clone(),
        }
    });
    let others = status.members.iter().filter(|member| member.state != MemberState::Stopped);
    let others = others.filter_map(|member| {
        let theirs = member.channels.iter().find(|theirs| theirs.channel == *channel);
        let (stage, why) = match (member.state, theirs) {
            (MemberState::Down, Some(_)) => (Stage::Down, member.detail.clone()),
            (_, Some(theirs)) => match stage(theirs, &member.trials, answers) {
                (Stage::Fails, why) => (Stage::Fails, why),
                (_, why) if member.state != MemberState::Up => {
                    (Stage::Unwell, member.detail.clone().or(why))
                }
                judged => judged,
            },
            // It has just joined and may serve the channel.
            (MemberState::Up, None) if !member.has_reported() => (Stage::Coming, None),
            (_, None) => return None,
        };
        let serves = theirs.filter(|_| stage != Stage::Down);
        Some(Placed {
            id: member.node.clone(),
            name: member.label(),
            zone: member.zone.clone().unwrap_or_default(),
            stage,
            why,
            version: version(serves.and_then(|theirs| theirs.active_digest)),
        })
    });
    own.into_iter().chain(others).collect()
}

/// What digests are called.
fn names(answers: &Answers) -> BTreeMap<Digest, &str> {
    let Answers { status, channel, history, .. } = answers;
    let history = history.iter().chain(&channel.chain);
    let own = status.channels.iter();
    let own = own.filter_map(|own| Some((own.active_digest?, own.active.as_deref()?)));
    let of = channel.versions.iter().map(|one| (one.digest, one.version.as_str()));
    let of = of.chain(history.map(|one| (one.digest, one.version.as_str())));
    of.chain(own).collect()
}

fn stage(
    theirs: &MemberChannel,
    trials: &[NodeRollout],
    answers: &Answers,
) -> (Stage, Option<String>) {
    let now = &answers.channel;
    let trial = trials
        .iter()
        .find(|trial| trial.channel == now.channel && trial.generation == now.generation);
    let failed = trial.and_then(|trial| trial.failed.as_ref());
    let rejected = theirs.rejected.as_ref().filter(|_| theirs.generation >= now.generation);
    let is_outside = trial.is_some_and(|trial| !trial.included);
    match (failed, rejected) {
        (Some(failed), _) => (Stage::Fails, Some(format!("{} ({})", failed.reason, failed.code))),
        (_, Some(why)) if !is_transient(&why.code) => {
            let stage = if now.rollout.is_some() { Stage::Fails } else { Stage::Unwell };
            (stage, Some(format!("{} ({})", why.reason, why.code)))
        }
        _ if now.generation == 0 => (Stage::Coming, None),
        _ if theirs.active_generation >= now.generation && is_outside => (Stage::Outside, None),
        _ if theirs.active_generation >= now.generation => (Stage::Serves, None),
        (_, why) => (Stage::Coming, why.map(|why| why.reason.clone())),
    }
}

/// All nodes by zone and version. `reached` says within what time a whole zone had the newest generation.
#[must_use]
pub fn fleet(nodes: &[Placed], wanted: Option<&str>, reached: &BTreeMap<String, u64>) -> Fleet {
    let is = |stages: &[Stage]| nodes.iter().filter(|node| stages.contains(&node.stage)).count();
    let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
    nodes
        .iter()
        .filter_map(|node| node.version.as_deref())
        .for_each(|one| *counts.entry(one).or_default() += 1);
    let mut versions: Vec<(&str, usize)> = counts.into_iter().collect();
    versions.sort_by_key(|(name, count)| (Some(*name) != wanted, std::cmp::Reverse(*count)));
    versions.truncate(VERSIONS_MAX);
    let versions: Vec<String> = versions.into_iter().map(|(name, _)| name.to_owned()).collect();
    let mut zones: BTreeMap<&str, Zone> = BTreeMap::new();
    for node in nodes {
        // What is beyond the limit is one line, and stands last.
        let is_known = zones.contains_key(node.zone.as_str()) || zones.len() < ZONES_MAX;
        let name = if is_known { node.zone.as_str() } else { "\u{2026} other zones" };
        let zone = zones.entry(name).or_insert_with(|| Zone {
            name: name.to_owned(),
            serving: vec![0; versions.len()],
            reached_ms: reached.get(name).copied(),
            ..Zone::default()
        });
        zone.nodes += 1;
        let at = node.version.as_ref().and_then(|own| versions.iter().position(|one| one == own));
        match at.and_then(|at| zone.serving.get_mut(at)) {
            Some(serving) => *serving += 1,
            None => zone.silent += 1,
        }
        zone.unwell += usize::from(node.stage >= Stage::Unwell);
        if nodes.len() <= NAMED_MAX {
            let Placed { name, stage, version, .. } = node.clone();
            zone.named.push(Node { name, stage, version });
        }
    }
    let mut zones: Vec<Zone> = zones.into_values().collect();
    zones.sort_by(|a, b| natural(&a.name, &b.name));
    zones.iter_mut().for_each(|zone| zone.named.sort_by(|a, b| natural(&a.name, &b.name)));
    Fleet {
        nodes: nodes.len(),
        settled: is(&[Stage::Serves, Stage::Outside]),
        coming: is(&[Stage::Coming]),
        versions,
        zones,
    }
}

/// `node-2` before `node-10`.
fn natural(one: &str, other: &str) -> std::cmp::Ordering {
    let key = |name: &str| {
        let letters = name.trim_end_matches(|c: char| c.is_ascii_digit());
        let number = name.get(letters.len()..).and_then(|digits| digits.parse::<u64>().ok());
        (letters.to_owned(), number, name.to_owned())
    };
    key(one).cmp(&key(other))
}
