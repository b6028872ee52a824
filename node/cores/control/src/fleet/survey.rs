//! Surveys: scatter-gather queries about the games on other nodes.
//!
//! The requesting node dials each of its [`Respondents`] directly. A sample of them costs the same in a fleet of any
//! size. Requests and replies are postcard, and their variants are append-only. Replies hold totals and
//! extremes, never inputs.

use std::collections::{BTreeMap, BTreeSet};

use cairn_gossip::{Address, NodeId, Peer};
use cairn_merkle::{Digest, decode};
use cairn_types::preview::{Amounts, Pair, Totals};
use cairn_types::traffic::{Coverage, Missing, VersionTraffic, total};
use serde::{Deserialize, Serialize};

use crate::fleet::Fleet;
use crate::report::Report;

pub const RESPONDENTS_MAX: usize = 64;
/// The longest reply, which must fit a gossip frame.
const REPLY_BYTES_MAX: usize = 60 << 10;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SurveyRequest {
    /// `<ruleset>/<name>`.
    pub channel: String,
    /// The requester's timeout.
    pub timeout_ms: u32,
    pub topic: Topic,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Topic {
    /// The counts of the live generation.
    Traffic,
    /// The results of this candidate on the node's sample of inputs.
    Preview(Digest),
    /// The amounts of this candidate on those inputs.
    Amounts(Digest),
    /// The recent [uses](cairn_bundle::inputs::calls) of these subjects. Every node with games is asked.
    Uses(BTreeSet<String>),
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Reply {
    /// The reason why the node has no result.
    Failed(String),
    Traffic(Box<VersionTraffic>),
    Preview(Totals),
    Amounts(Amounts),
    Uses(BTreeSet<String>),
}

impl SurveyRequest {
    pub fn encode(&self) -> Vec<u8> {
        // Serialising these types into memory cannot fail.
        postcard::to_vec(self).unwrap_or_default()
    }

    /// Decodes a request. For one that this release does not support, the error is the reply to send.
    pub fn decode(bytes: &[u8]) -> Result<SurveyRequest, Reply> {
        decode::from_bytes(bytes).map_err(|_| Reply::Failed("its release is too old".to_owned()))
    }
}

impl Reply {
    /// Encodes the reply, repeatedly dropping the less significant half of its entries until it fits.
    pub fn encode(mut self) -> Vec<u8> {
        loop {
            let bytes = postcard::to_vec(&self).unwrap_or_default();
            if bytes.len() <= REPLY_BYTES_MAX {
                return bytes;
            }
            self.halve();
            if postcard::to_vec(&self).is_ok_and(|halved| halved.len() >= bytes.len()) {
                self = Reply::Failed("its answer is too large".to_owned());
            }
        }
    }

    pub fn decode(bytes: &[u8]) -> Reply {
        decode::from_bytes(bytes)
            .unwrap_or_else(|_| Reply::Failed("its answer is unreadable".to_owned()))
    }

    fn halve(&mut self) {
        match self {
            Reply::Failed(_) | Reply::Uses(_) => {}
            Reply::Traffic(traffic) => {
                let VersionTraffic { counts, weights, .. } = &mut **traffic;
                halve(&mut counts.fires, |count| *count);
                halve(&mut counts.drops, total);
                weights.retain(|table, _| counts.drops.contains_key(table));
            }
            Reply::Amounts(Amounts { changes, truncated }) => {
                // At first only situations that add nothing on this node are left out.
                let count = changes.len();
                *changes = cairn_bundle::amounts::notable(std::mem::take(changes));
                if changes.len() == count {
                    changes.truncate(count / 2);
                    *truncated = true;
                }
            }
            Reply::Preview(totals) => {
                totals.truncated = true;
                let difference = |pair: &Pair| pair.live.abs_diff(pair.candidate);
                for trigger in totals.triggers.values_mut() {
                    halve(&mut trigger.rules, difference);
                    halve(&mut trigger.items, difference);
                }
            }
        }
    }
}

/// Keeps the half with the highest `weight`.
fn halve<T>(map: &mut BTreeMap<String, T>, weight: impl Fn(&T) -> u64) {
    let mut all: Vec<_> = std::mem::take(map).into_iter().collect();
    all.sort_by_key(|(_, value)| weight(value));
    *map = all.split_off(all.len().div_ceil(2)).into_iter().collect();
}

#[derive(Clone, Debug)]
pub struct Respondent {
    pub name: String,
    /// The peer and its address; `None` for the requesting node itself.
    pub route: Option<(Peer, Address)>,
}

/// The nodes of one survey, and which of them have answered.
#[derive(Clone, Debug, Default)]
pub struct Respondents {
    /// The nodes that have not responded yet.
    pub waiting: BTreeMap<NodeId, Respondent>,
    coverage: Coverage,
}

impl Respondents {
    /// Picks nodes round-robin across versions and zones, so that even a single canary is included. Nodes
    /// with known traffic come first. Nodes that serve `excluded` are skipped.
    pub(crate) fn choose(
        fleet: &Fleet,
        own: (NodeId, &Report),
        SurveyRequest { channel, topic, .. }: &SurveyRequest,
        excluded: Option<Digest>,
    ) -> Respondents {
        let others = fleet
            .active()
            .filter_map(|one| Some((one.node, one.report.as_deref()?, one.live.clone())));
        let is_census = matches!(topic, Topic::Uses(_));
        let (mut turns, mut nodes) = (BTreeMap::new(), Vec::new());
        for (node, report, route) in others.chain([(own.0, own.1, None)]) {
            let Some(served) = report.channel(channel) else { continue };
            if excluded.is_some() && served.active_digest == excluded {
                continue;
            }
            let is_used = report.usage.iter().any(|usage| usage.channel == *channel);
            if is_used || !(report.no_games || is_census) {
                let turn = turns.entry((is_used, served.active_digest, &report.zone)).or_insert(0);
                *turn += 1;
                nodes.push(((!is_used, *turn, node), report, route));
            }
        }
        nodes.sort_by_key(|(rank, ..)| *rank);
        let mut respondents = Respondents::default();
        respondents.coverage.serving = nodes.len();
        let count = if is_census { nodes.len() } else { RESPONDENTS_MAX };
        for ((.., node), report, route) in nodes.into_iter().take(count) {
            let name = report.name.clone();
            respondents.waiting.insert(node, Respondent { name, route });
        }
        respondents
    }

    /// Records a reply, and returns it if it is a queried node's first reply and not a failure.
    pub fn record_reply(&mut self, node: &NodeId, reply: Reply) -> Option<Reply> {
        let Respondent { name, .. } = self.waiting.remove(node)?;
        if let Reply::Failed(reason) = &reply {
            self.record_missing(name, reason);
            return None;
        }
        self.coverage.answered += 1;
        Some(reply)
    }

    pub fn finish(mut self) -> Coverage {
        for Respondent { name, .. } in std::mem::take(&mut self.waiting).into_values() {
            self.record_missing(name, "it did not answer in time");
        }
        self.coverage
    }

    fn record_missing(&mut self, name: String, reason: &str) {
        self.coverage.missing.push(Missing { name, reason: reason.chars().take(200).collect() });
    }
}

#[cfg(test)]
mod tests {
    use cairn_types::preview::TriggerTotals;

    use super::*;

    fn preview(items: impl IntoIterator<Item = (String, Pair)>) -> Reply {
        let (causes, items) = ([("c".to_owned(), 2)].into(), items.into_iter().collect());
        let one = TriggerTotals {
            inputs: 9,
            refused: 2,
            causes,
            differing: 3,
            items,
            ..Default::default()
        };
        Reply::Preview(Totals { triggers: [("t".to_owned(), one)].into(), truncated: false })
    }

    /// The bytes of release 0.5.0.
    #[test]
    fn wire_format_is_stable() {
        let request = SurveyRequest {
            channel: "a/b".into(),
            timeout_ms: 9,
            topic: Topic::Preview(Digest([7; 32])),
        };
        let bytes = [&b"\x03a/b\x09\x01"[..], &[7; 32]].concat();
        assert_eq!((request.encode(), SurveyRequest::decode(&bytes)), (bytes, Ok(request)));
        assert!(SurveyRequest::decode(b"\x03a/b\x09\x04").is_err());
        let uses = BTreeSet::from(["param.p".to_owned()]);
        let request = SurveyRequest::decode(b"\x03a/b\x09\x03\x01\x07param.p").unwrap();
        assert_eq!(request.topic, Topic::Uses(uses.clone()));
        assert_eq!(Reply::Uses(uses).encode(), b"\x04\x01\x07param.p");

        let mut traffic = VersionTraffic { version: "1".into(), nodes: 1, ..Default::default() };
        traffic.counts.errors.insert("t".into(), 4);
        traffic.counts.add_drops("l", "i", 5);
        let counts = b"\x01\x00\x01\x01t\x04\x00\x01\x01l\x01\x01i\x05\x00";
        for (reply, bytes) in [
            (Reply::Failed("no".into()), b"\x00\x02no".to_vec()),
            (Reply::Traffic(traffic.into()), [&b"\x01\x011"[..], &[0; 32], counts].concat()),
            (
                preview([("i".to_owned(), Pair { live: 1, candidate: 6 })]),
                b"\x02\x01\x01t\x09\x02\x01\x01c\x02\x03\x00\x01\x01i\x01\x06\x00".to_vec(),
            ),
        ] {
            assert_eq!((Reply::decode(&bytes), reply.clone().encode()), (reply, bytes));
        }
    }

    #[test]
    fn the_amounts_keep_their_encoding_and_their_largest_changes() {
        let request = SurveyRequest {
            channel: "a/b".into(),
            timeout_ms: 9,
            topic: Topic::Amounts(Digest([7; 32])),
        };
        assert_eq!(request.encode(), [&b"\x03a/b\x09\x02"[..], &[7; 32]].concat());
        let numbers = [1.0_f64, 0.0, 2.0, 3.0, 2.0, 4.0].map(f64::to_le_bytes).concat();
        let bytes = [&b"\x03\x01\x03r.f\x01w\x01n\x00\x09\x05"[..], &numbers, b"\x00"].concat();
        let Reply::Amounts(mut amounts) = Reply::decode(&bytes) else { panic!("no amounts") };
        let one = amounts.changes[0].clone();
        assert_eq!(
            (one.to_string(), one.inputs),
            ("r.f 1 (0 to 2) → 3 (2 to 4) w, next at n".to_owned(), 9)
        );
        assert_eq!(Reply::Amounts(amounts.clone()).encode(), bytes);

        for number in 5..5_000 {
            let mut other = one.clone();
            (other.name, other.candidate.max) = (number.to_string(), number.into());
            amounts.changes.push(other);
        }
        let Reply::Amounts(cut) = Reply::decode(&Reply::Amounts(amounts).encode()) else {
            panic!("no amounts")
        };
        assert!(cut.truncated && cut.changes[0].name == "4999");
    }

    #[test]
    fn oversized_reply_keeps_largest_differences_and_is_marked_truncated() {
        let items = (0..5_000).map(|n| (format!("{n:0>40}"), Pair { live: 0, candidate: n }));
        let bytes = preview(items).encode();
        let Reply::Preview(totals) = Reply::decode(&bytes) else { panic!("not a preview") };
        assert!(bytes.len() <= REPLY_BYTES_MAX && totals.truncated);
        assert_eq!((totals.shifts()[0].counts.candidate, totals.triggers["t"].inputs), (4_999, 9));
    }

    #[test]
    fn each_queried_node_counts_once() {
        let respondent = |n: u8| (NodeId([n; 16]), Respondent { name: n.to_string(), route: None });
        let mut respondents =
            Respondents { waiting: [1, 2, 3].map(respondent).into(), ..Respondents::default() };
        let counted =
            [1, 1, 9].map(|n| respondents.record_reply(&NodeId([n; 16]), preview([])).is_some());
        assert_eq!(counted, [true, false, false]);
        assert_eq!(respondents.record_reply(&NodeId([2; 16]), Reply::Failed("busy".into())), None);
        let Coverage { answered, missing, .. } = respondents.finish();
        let reasons: Vec<_> = missing.iter().map(|one| one.reason.as_str()).collect();
        assert_eq!((answered, reasons), (1, vec!["busy", "it did not answer in time"]));
    }
}
