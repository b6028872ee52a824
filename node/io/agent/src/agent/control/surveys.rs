//! Sends and serves [surveys](cairn_control::fleet::survey): scatter-gather queries about each node's games.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};

use cairn_control::fleet::survey::{Reply, Respondents, SurveyRequest, Topic};
use cairn_gossip::{Body, Class, Frame, Input, NodeId, Peer, Replica, Time};
use cairn_merkle::Digest;
use cairn_runtime::live::{Live, LiveTable};
use cairn_runtime::stage::Stager;
use cairn_types::text::with_sources;
use tokio::sync::mpsc;

use crate::agent::distribution::peers::Peers;
use crate::agent::interface::completion::{Completion, Requester};
use crate::agent::interface::effects::Effects;
use crate::agent::interface::event::OpenSurvey;

/// Maximum number of concurrent surveys from this node. Further surveys are rejected.
const OPEN_MAX: usize = 16;
/// Maximum number of queued previews. Further previews are rejected.
const PREVIEWS_MAX: usize = 4;
/// Maximum survey timeout. It is below the idle timeout of links.
pub(crate) const TIMEOUT_MAX: Duration = Duration::from_secs(45);
/// Cooldown after a preview, as a multiple of its duration. This limits each of the two kinds to a fifth of one core.
const COOLDOWN_FACTOR: u32 = 4;

/// This node's open surveys, and the previews that it has yet to run.
pub(crate) struct Surveys {
    live: Arc<LiveTable>,
    stager: Arc<Stager>,
    open: BTreeMap<u64, mpsc::Sender<(NodeId, Reply)>>,
    next_id: u64,
    previews: VecDeque<QueuedPreview>,
    /// The candidates that the replica was last asked to fetch.
    prefetched: Vec<Digest>,
    running: Option<Kind>,
    /// The earliest start of the next preview of each kind. Amounts must not delay the totals of the next preview.
    cooldown_ends: [Time; 2],
}

#[derive(Clone, Copy)]
enum Kind {
    Totals,
    Amounts,
}

struct QueuedPreview {
    requester: Requester,
    channel: String,
    candidate: Digest,
    kind: Kind,
    /// Slightly before the requester's timeout, so that the failure reason still reaches it.
    deadline: Time,
}

impl Surveys {
    pub(crate) fn new(live: Arc<LiveTable>, stager: Arc<Stager>) -> Surveys {
        Surveys {
            live,
            stager,
            open: BTreeMap::new(),
            next_id: 0,
            previews: VecDeque::new(),
            prefetched: Vec::new(),
            running: None,
            cooldown_ends: [Time::ZERO; 2],
        }
    }

    /// Sends a query to the selected nodes. Returns `None` if too many surveys are open.
    pub(crate) fn open(
        &mut self,
        query: &SurveyRequest,
        respondents: Respondents,
        replica: &Replica,
        peers: &mut Peers,
        fx: &mut Effects,
    ) -> Option<OpenSurvey> {
        self.open.retain(|_, replies| !replies.is_closed());
        if self.open.len() >= OPEN_MAX {
            return None;
        }
        self.next_id += 1;
        let (id, (sender, replies)) =
            (self.next_id, mpsc::channel(respondents.waiting.len().max(1)));
        self.open.insert(id, sender);
        let frame = Frame::new(Body::Query { id, body: query.encode().into() });
        for respondent in respondents.waiting.values() {
            match &respondent.route {
                Some((peer, addr)) => peers.send(*peer, Some(addr), Class::Event, &frame, fx),
                None => self.on_query(
                    Requester { peer: replica.own(), id },
                    Ok(query.clone()),
                    replica,
                    peers,
                    fx,
                ),
            }
        }
        Some(OpenSurvey { respondents, replies })
    }

    /// Forwards a reply to its survey. Late and unsolicited replies are dropped.
    pub(crate) fn on_reply(&self, from: Peer, id: u64, reply: Reply) {
        if let Some(Err(error)) =
            self.open.get(&id).map(|replies| replies.try_send((from.node, reply)))
        {
            tracing::debug!(%from, %error, "a survey's reply was dropped");
        }
    }

    pub(crate) fn on_query(
        &mut self,
        requester: Requester,
        query: Result<SurveyRequest, Reply>,
        replica: &Replica,
        peers: &mut Peers,
        fx: &mut Effects,
    ) {
        match query.and_then(|query| self.enqueue(requester, query, fx.now())) {
            Ok(()) => self.poll(replica, peers, fx),
            Err(reply) => self.reply(requester, reply, replica, peers, fx),
        }
    }

    /// Queues a preview, or returns the reply as `Err` if it is available immediately.
    fn enqueue(
        &mut self,
        requester: Requester,
        query: SurveyRequest,
        now: Time,
    ) -> Result<(), Reply> {
        let SurveyRequest { channel, timeout_ms, topic } = query;
        let live = self.live.load(&channel).ok_or_else(|| failed("it has no live version"))?;
        let (candidate, kind, empty) = match topic {
            Topic::Traffic => return Err(Reply::Traffic(live.traffic().into())),
            Topic::Uses(subjects) => return Err(Reply::Uses(live.uses(&subjects))),
            Topic::Preview(candidate) => {
                (candidate, Kind::Totals, Reply::Preview(Default::default()))
            }
            Topic::Amounts(candidate) => {
                (candidate, Kind::Amounts, Reply::Amounts(Default::default()))
            }
        };
        if !live.has_sample().map_err(failed)? {
            return Err(empty);
        }
        if self.previews.len() >= PREVIEWS_MAX {
            return Err(failed("it is busy with other previews"));
        }
        let timeout = Duration::from_millis(timeout_ms.into()).min(TIMEOUT_MAX);
        self.previews.push_back(QueuedPreview {
            requester,
            channel,
            candidate,
            kind,
            deadline: now.plus(timeout * 9 / 10),
        });
        Ok(())
    }

    fn reply(
        &self,
        Requester { peer, id }: Requester,
        reply: Reply,
        replica: &Replica,
        peers: &mut Peers,
        fx: &mut Effects,
    ) {
        if peer == replica.own() {
            return self.on_reply(peer, id, reply);
        }
        let frame = Frame::new(Body::Reply { id, body: reply.encode().into() });
        peers.send(peer, None, Class::Event, &frame, fx);
    }

    pub(crate) fn next_poll(&self, now: Time) -> Option<Time> {
        let starts = self.previews.iter().map(|one| self.cooldown_ends[one.kind as usize]);
        self.previews.iter().map(|one| one.deadline).chain(starts.filter(|at| *at > now)).min()
    }

    /// Prefetches candidates, starts the next preview whose candidate is stored, and fails expired previews.
    pub(crate) fn poll(&mut self, replica: &Replica, peers: &mut Peers, fx: &mut Effects) {
        let now = fx.now();
        for queued in std::mem::take(&mut self.previews) {
            let bundle = replica.bundle(&queued.candidate);
            let is_stored = bundle.as_ref().is_some_and(|bundle| bundle.complete);
            let live = self.live.load(&queued.channel);
            let is_due = self.running.is_none() && self.cooldown_ends[queued.kind as usize] <= now;
            if let Some(live) = live.filter(|_| is_stored && is_due) {
                self.running = Some(queued.kind);
                let run = run_preview(self.stager.clone(), live, queued.candidate, queued.kind);
                fx.spawn(async move {
                    let started = Instant::now();
                    let (reply, took) = (run.await, started.elapsed());
                    Some(Completion::Previewed { requester: queued.requester, reply, took })
                });
            } else if now < queued.deadline {
                self.previews.push_back(queued);
            } else {
                let reason = match bundle {
                    _ if is_stored => "it is busy with other previews",
                    Some(_) => "it has not finished fetching the version; try again",
                    None => "the version is not retained; publish it again",
                };
                self.reply(queued.requester, failed(reason), replica, peers, fx);
            }
        }
        let candidates: Vec<Digest> = self.previews.iter().map(|queued| queued.candidate).collect();
        if candidates != self.prefetched {
            fx.input(Input::Prefetch(candidates.clone()));
            self.prefetched = candidates;
        }
    }

    /// Sends the result of a finished preview and starts the cooldown.
    pub(crate) fn on_preview_done(
        &mut self,
        (requester, reply, took): (Requester, Reply, Duration),
        replica: &Replica,
        peers: &mut Peers,
        fx: &mut Effects,
    ) {
        if let Some(kind) = self.running.take() {
            self.cooldown_ends[kind as usize] = fx.now().plus(took * COOLDOWN_FACTOR);
        }
        self.reply(requester, reply, replica, peers, fx);
        self.poll(replica, peers, fx);
    }
}

fn failed(reason: &str) -> Reply {
    Reply::Failed(reason.to_owned())
}

/// Stages the candidate as a release would, and evaluates the sample.
async fn run_preview(stager: Arc<Stager>, live: Arc<Live>, candidate: Digest, kind: Kind) -> Reply {
    let staged = match stager.stage_when_idle(&candidate).await {
        Ok(staged) => staged,
        Err(error) => {
            return failed(&format!("it cannot stage the version: {}", with_sources(&error)));
        }
    };
    let reply = tokio::task::spawn_blocking(move || match kind {
        Kind::Totals => live.preview(&staged).map(Reply::Preview),
        Kind::Amounts => live.preview_amounts(&staged).map(Reply::Amounts),
    });
    reply.await.unwrap_or_else(|error| Err(error.to_string())).unwrap_or_else(Reply::Failed)
}
