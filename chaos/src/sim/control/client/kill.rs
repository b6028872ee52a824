//! `cairn kill` and `cairn unkill`.

use std::time::Duration;

use cairn_control::command::{Author, kill, missed_games};
use cairn_control::records::authority;
use cairn_control::records::kill::{Kill, Record};
use cairn_merkle::Digest;
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;
use cairn_types::kills::Kills;

use super::{Intent, Next, Phase, Request};
use crate::sim::control::Bug;
use crate::sim::control::cluster::Cluster;
use crate::sim::control::process::Node;
use crate::timeline::{Claim, Command};

/// The rules that every version has.
pub(in crate::sim::control) const RULES: [&str; 2] = ["loot", "spawn"];

/// `GET /v1/kills` for one channel.
fn list_kills(node: &mut Node<'_>, channel: &str) -> Kills {
    let kills =
        node.process.control.kill_statuses(node.core, &node.process.host, Some(channel), node.now);
    Kills { kills, names: RULES.map(str::to_owned).into(), ..Kills::default() }
}

impl Cluster {
    pub(super) fn start_kill(
        &mut self,
        slot: usize,
        request: &Request,
        author: &Author,
        entry: &mut Command,
    ) -> Next {
        let (key, drops_seen) = (self.keys.key(request.holder), self.has(Bug::UnkillSupersedesAll));
        let (shortens, mut lasts) = (self.has(Bug::ShorterKillWins), None);
        let mut node = self.node(slot).ok_or_else(|| Failure::internal("no agent"))?;
        let (channel, known) = (request.channel, list_kills(&mut node, request.channel));
        let kill = match request.intent {
            Intent::Kill { rule, lasts_ms } => {
                lasts = lasts_ms.map(Duration::from_millis);
                let kill = kill::disable(&known, channel, rule, author, lasts_ms, true)?;
                Kill { duration_ms: if shortens { lasts_ms } else { kill.duration_ms }, ..kill }
            }
            Intent::Unkill { rule } => {
                let unkill = kill::enable(&known, channel, rule, author)?;
                Kill { seen: unkill.seen.clone().filter(|_| !drops_seen), ..unkill }
            }
            _ => return Err(Failure::internal("not a kill")),
        };
        let refused = |fault: cairn_gossip::Fault| Failure::usage(fault.to_string());
        let record = Record { signed: key.sign(kill.encode().map_err(refused)?), kill };
        authority::kill(&*node.process.verifier.list(), &record.notice()).map_err(refused)?;
        let id = Digest::of(&record.signed.body);
        entry.claim =
            Some(Claim::Kill { id, rule: record.kill.rule.clone(), off: record.kill.off });
        let predecessors = self.machines[slot].as_ref().map(|machine| machine.kills_seen.clone());
        self.submit_kill(slot, &record, predecessors.unwrap_or_default());
        if let Some(recorded) = self.observer.timeline.kills.last_mut() {
            recorded.lasts = lasts;
        }
        if record.kill.duration_ms.map(Duration::from_millis) != lasts {
            self.observer.coverage.count("kill continues a longer one");
        }
        Ok(Some(Phase::Storing(Box::new(record))))
    }
}

/// Waits until the agent has stored a record.
pub(super) fn poll_stored(node: &Node<'_>, record: Box<Record>) -> Next {
    match node.process.control.kills().outcome(&record) {
        None => Ok(Some(Phase::Storing(record))),
        Some(Ok(())) => Ok(Some(Phase::Confirming(record))),
        Some(Err(winner)) => {
            Err(Failure::new(Exit::Conflict, format!("superseded by {}", winner.reason)))
        }
    }
}

pub(super) fn poll_confirmed(
    node: &mut Node<'_>,
    record: Box<Record>,
    entry: &mut Command,
) -> Next {
    let known = list_kills(node, &record.kill.channel);
    let progress = kill::progress(&known, &record.kill)?;
    let is_confirmed = progress.confirmed >= progress.nodes;
    let behind = match is_confirmed && record.kill.off {
        true => missed_games::of_kill(&node.status(), &record.kill.channel),
        false => Vec::new(),
    };
    entry.message = [&progress.behind[..], &behind].concat().join(", ");
    Ok((!is_confirmed || !behind.is_empty()).then_some(Phase::Confirming(record)))
}
