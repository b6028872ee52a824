//! Asks other nodes about their games, and answers their questions. See [`cairn_control::survey`].

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};

use cairn_control::survey::{Panel, Reply, SurveyRequest, Topic};
use cairn_gossip::{Body, Class, Frame, Input, NodeId, Peer, Replica, Time};
use cairn_merkle::Digest;
use cairn_runtime::live::{Live, LiveTable};
use cairn_runtime::stage::Stager;
use cairn_types::text::with_sources;
use tokio::sync::mpsc;

use super::completion::{Asker, Completion};
use super::event::Opened;
use super::fx::Fx;
use super::peers::Peers;

/// Most surveys that this node conducts at once. One more is refused.
const OPEN_MAX: usize = 16;
/// Most previews that wait for their turn or their version. One more is refused.
const PREVIEWS_MAX: usize = 4;
/// The longest wait for replies. It is below the time after which an idle link is closed.
pub(super) const TIMEOUT_MAX: Duration = Duration::from_secs(45);
/// After a preview, the next one waits this many times as long as it took: previews get a fifth of one core.
const REST_FACTOR: u32 = 4;

/// See the [module](self).
pub(super) struct Surveys {
    live: Arc<LiveTable>,
    stager: Arc<Stager>,
    open: BTreeMap<u64, mpsc::Sender<(NodeId, Reply)>>,
    next_id: u64,
    previews: VecDeque<Waiting>,
    /// The candidates that the replica was last asked to fetch.
    prefetched: Vec<Digest>,
    /// When the next preview may start; `None` while one runs.
    free_at: Option<Time>,
}

struct Waiting {
    asker: Asker,
    channel: String,
    candidate: Digest,
    /// Shortly before the asking node gives up, so that it learns the cause.
    deadline: Time,
}

impl Surveys {
    pub(super) fn new(live: Arc<LiveTable>, stager: Arc<Stager>) -> Surveys {
        Surveys {
            live,
            stager,
            open: BTreeMap::new(),
            next_id: 0,
            previews: VecDeque::new(),
            prefetched: Vec::new(),
            free_at: Some(Time::ZERO),
        }
    }

    /// Sends a question to a panel; `None` if too many surveys are open.
    pub(super) fn open(
        &mut self,
        question: &SurveyRequest,
        panel: Panel,
        replica: &Replica,
        peers: &mut Peers,
        fx: &mut Fx,
    ) -> Option<Opened> {
        self.open.retain(|_, replies| !replies.is_closed());
        if self.open.len() >= OPEN_MAX {
            return None;
        }
        self.next_id += 1;
        let (id, (sender, replies)) = (self.next_id, mpsc::channel(panel.waiting.len().max(1)));
        self.open.insert(id, sender);
        let frame = Frame::new(Body::Query { id, body: question.encode().into() });
        for respondent in panel.waiting.values() {
            match &respondent.route {
                Some((peer, addr)) => peers.send(*peer, Some(addr), Class::Event, &frame, fx),
                None => self.asked(
                    Asker { peer: replica.own(), id },
                    Ok(question.clone()),
                    replica,
                    peers,
                    fx,
                ),
            }
        }
        Some(Opened { panel, replies })
    }

    /// A reply has arrived. One that is late or not asked for is dropped.
    pub(super) fn replied(&self, from: Peer, id: u64, reply: Reply) {
        if let Some(Err(error)) =
            self.open.get(&id).map(|replies| replies.try_send((from.node, reply)))
        {
            tracing::debug!(%from, %error, "a survey's reply was dropped");
        }
    }

    /// A question has arrived.
    pub(super) fn asked(
        &mut self,
        asker: Asker,
        question: Result<SurveyRequest, Reply>,
        replica: &Replica,
        peers: &mut Peers,
        fx: &mut Fx,
    ) {
        match question.and_then(|question| self.enqueue(asker, question, fx.now())) {
            Ok(()) => self.poll(replica, peers, fx),
            Err(reply) => self.reply(asker, reply, replica, peers, fx),
        }
    }

    /// Queues a preview, or returns the reply to a question that needs no waiting.
    fn enqueue(&mut self, asker: Asker, question: SurveyRequest, now: Time) -> Result<(), Reply> {
        let SurveyRequest { channel, timeout_ms, topic } = question;
        let live = self.live.load(&channel).ok_or_else(|| failed("it has no live version"))?;
        let Topic::Preview(candidate) = topic else {
            return Err(Reply::Traffic(live.traffic().into()));
        };
        if !live.has_sample().map_err(failed)? {
            return Err(Reply::Preview(Default::default()));
        }
        if self.previews.len() >= PREVIEWS_MAX {
            return Err(failed("it is busy with other previews"));
        }
        let timeout = Duration::from_millis(timeout_ms.into()).min(TIMEOUT_MAX);
        self.previews.push_back(Waiting {
            asker,
            channel,
            candidate,
            deadline: now.plus(timeout * 9 / 10),
        });
        Ok(())
    }

    fn reply(
        &self,
        Asker { peer, id }: Asker,
        reply: Reply,
        replica: &Replica,
        peers: &mut Peers,
        fx: &mut Fx,
    ) {
        if peer == replica.own() {
            return self.replied(peer, id, reply);
        }
        let frame = Frame::new(Body::Reply { id, body: reply.encode().into() });
        peers.send(peer, None, Class::Event, &frame, fx);
    }

    /// When [`Surveys::poll`] is due.
    pub(super) fn next_poll(&self, now: Time) -> Option<Time> {
        let turn = self.free_at.filter(|at| *at > now && !self.previews.is_empty());
        self.previews.iter().map(|one| one.deadline).chain(turn).min()
    }

    /// Fetches the candidates, starts the next preview whose candidate is here, and gives up on late ones.
    pub(super) fn poll(&mut self, replica: &Replica, peers: &mut Peers, fx: &mut Fx) {
        let now = fx.now();
        for one in std::mem::take(&mut self.previews) {
            let bundle = replica.bundle(&one.candidate);
            let is_here = bundle.as_ref().is_some_and(|bundle| bundle.complete);
            let live = self.live.load(&one.channel);
            if let Some(live) = live.filter(|_| is_here && self.free_at.is_some_and(|at| at <= now))
            {
                self.free_at = None;
                let run = run(self.stager.clone(), live, one.candidate);
                fx.spawn(async move {
                    let began = Instant::now();
                    let (reply, took) = (run.await, began.elapsed());
                    Some(Completion::Previewed { asker: one.asker, reply, took })
                });
            } else if now < one.deadline {
                self.previews.push_back(one);
            } else {
                let reason = match bundle {
                    _ if is_here => "it is busy with other previews",
                    Some(_) => "it has not finished fetching the version; try again",
                    None => "the version is not retained; publish it again",
                };
                self.reply(one.asker, failed(reason), replica, peers, fx);
            }
        }
        let wanted: Vec<Digest> = self.previews.iter().map(|one| one.candidate).collect();
        if wanted != self.prefetched {
            fx.input(Input::Prefetch(wanted.clone()));
            self.prefetched = wanted;
        }
    }

    /// A preview has ended, after staging and evaluating for so long.
    pub(super) fn previewed(
        &mut self,
        (asker, reply, took): (Asker, Reply, Duration),
        replica: &Replica,
        peers: &mut Peers,
        fx: &mut Fx,
    ) {
        self.free_at = Some(fx.now().plus(took * REST_FACTOR));
        self.reply(asker, reply, replica, peers, fx);
        self.poll(replica, peers, fx);
    }
}

fn failed(reason: &str) -> Reply {
    Reply::Failed(reason.to_owned())
}

/// Stages the candidate as a release would, and evaluates the sample.
async fn run(stager: Arc<Stager>, live: Arc<Live>, candidate: Digest) -> Reply {
    let staged = match stager.stage_when_idle(&candidate).await {
        Ok(staged) => staged,
        Err(error) => {
            return failed(&format!("it cannot stage the version: {}", with_sources(&error)));
        }
    };
    let totals = tokio::task::spawn_blocking(move || live.preview(&staged)).await;
    let totals = totals.unwrap_or_else(|error| Err(error.to_string()));
    totals.map_or_else(Reply::Failed, Reply::Preview)
}
