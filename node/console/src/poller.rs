//! Polls an agent and shares each result among all viewers.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use cairn_client::channel::fleet_channels;
use cairn_client::{ApiResponse, Client, escape};
use cairn_types::channels::{Channel, Channels, History, Progress, Step};
use cairn_types::clock::wall_ms;
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;
use cairn_types::kills::Kills;
use cairn_types::status::Status;
use cairn_types::traffic::Traffic;
use hyper::Method;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use tokio::sync::Mutex;

use crate::answers::Answers;
use crate::memory::{Memory, when};
use crate::page::Lost;
use crate::survey::survey;
use crate::view::{Mood, View};

/// How old a view may be.
pub const PERIOD: Duration = Duration::from_secs(1);
/// The same while nodes are changing.
pub const MOVING_PERIOD: Duration = Duration::from_millis(200);
/// The least time that a poll may take. With [`PERIOD`], the loss of a fast agent is noticed within three seconds.
const LOOK_TIMEOUT: Duration = Duration::from_millis(1_500);
/// The most, and the limit of the first poll. In between, a poll may take [`REST`] times as long as the last good one.
const LOOK_TIMEOUT_MAX: Duration = Duration::from_secs(10);
/// A pause is at least so many times as long as the look before it: a large fleet takes its time.
const REST: u32 = 3;

/// How old the traffic may be. Each look at it asks many nodes.
const TRAFFIC_PERIOD: Duration = Duration::from_secs(2);

/// An agent that answers `GET` requests.
pub trait Ask: Send + Sync + 'static {
    /// What it answers, whatever that is.
    fn ask(&self, path: &str) -> impl Future<Output = Result<ApiResponse, Failure>> + Send;

    /// Completes when nobody is to watch any more.
    fn ended(&self) -> impl Future<Output = ()> + Send {
        std::future::pending()
    }
}

impl Ask for Client {
    async fn ask(&self, path: &str) -> Result<ApiResponse, Failure> {
        self.send(Method::GET, path, &[], Bytes::new()).await
    }
}

/// What was seen last.
#[derive(Clone, Debug)]
pub struct Seen {
    /// The channel.
    pub view: View,
    /// Set when the agent has not answered since.
    pub lost: Option<Lost>,
}

/// Looks at an agent when somebody wants to know, and not more often than needed.
pub struct Lookout<A> {
    agent: A,
    /// Whoever comes while somebody looks waits for the same answer.
    watched: Mutex<Watched>,
}

#[derive(Default)]
struct Watched {
    /// What the agent serves first: shown to who names none.
    first: Option<String>,
    channels: BTreeMap<String, Watch>,
}

struct Watch {
    memory: Memory,
    /// As of this generation.
    history: (u64, Vec<Step>),
    seen: Arc<Seen>,
    /// When it is worth looking again, by what is going on.
    due: [Instant; 2],
    /// When the view's traffic was fetched.
    traffic_at: Instant,
    /// The limit of the next poll.
    timeout: Duration,
}

impl<A: Ask> Lookout<A> {
    /// Nothing is asked yet.
    pub fn new(agent: A) -> Lookout<A> {
        Lookout { agent, watched: Mutex::default() }
    }

    /// The agent that is looked at.
    pub fn agent(&self) -> &A {
        &self.agent
    }

    /// A channel as it is, or as it was when the agent last answered. `soon`: somebody waits for a change.
    ///
    /// # Errors
    /// When the agent never answered, or does not serve the channel.
    pub async fn look(&self, channel: Option<&str>, soon: bool) -> Result<Arc<Seen>, Failure> {
        let mut watched = self.watched.lock().await;
        let named = channel.map(str::to_owned).or_else(|| watched.first.clone());
        let known = named.as_ref().and_then(|name| watched.channels.get(name));
        if let Some(known) = known.filter(|known| Instant::now() < known.due[usize::from(soon)]) {
            return Ok(known.seen.clone());
        }
        let history = known.map(|known| known.history.clone()).unwrap_or_default();
        let began = Instant::now();
        let timeout = known.map_or(LOOK_TIMEOUT_MAX, |known| known.timeout);
        let asked = tokio::time::timeout(timeout, self.answers(named.as_deref(), history));
        let answers = asked.await.unwrap_or_else(|_| {
            let message = format!("no response within {timeout:.1?}");
            Err(Failure::new(Exit::Timeout, message))
        });
        let took = began.elapsed();
        let due = [PERIOD, MOVING_PERIOD].map(|period| began + period.max(took + took * REST));
        match answers {
            Ok(answers) => {
                let name = answers.channel.channel.clone();
                let first = answers.channels.first().cloned();
                let before = watched.channels.remove(&name);
                let recent = before.as_ref().filter(|before| {
                    before.traffic_at.elapsed() < TRAFFIC_PERIOD
                        && before.history.0 == answers.channel.generation
                });
                let (traffic, traffic_at) = match recent {
                    Some(before) => (before.seen.view.traffic.clone(), before.traffic_at),
                    None => (self.traffic(&answers).await, Instant::now()),
                };
                let mut memory = before.map(|before| before.memory).unwrap_or_default();
                let view = View { traffic, ..survey(&answers, &mut memory, wall_ms()) };
                let seen = Arc::new(Seen { view, lost: None });
                let history = (answers.channel.generation, answers.history);
                watched.first = first;
                let timeout = (took * REST).clamp(LOOK_TIMEOUT, LOOK_TIMEOUT_MAX);
                let watch = Watch { memory, history, seen: seen.clone(), due, traffic_at, timeout };
                watched.channels.insert(name, watch);
                Ok(seen)
            }
            Err(failure) => {
                let known = named.and_then(|name| watched.channels.get_mut(&name));
                let Some(known) = known.filter(|_| failure.exit != Exit::Usage) else {
                    return Err(failure);
                };
                let since = known.seen.lost.as_ref().map(|lost| lost.since.clone());
                let since = since.unwrap_or_else(|| when(known.seen.view.now_ms));
                let lost = Some(Lost { since, reason: failure.message });
                known.seen = Arc::new(Seen { view: known.seen.view.clone(), lost });
                known.due = [Instant::now() + PERIOD; 2];
                Ok(known.seen.clone())
            }
        }
    }

    async fn answers(
        &self,
        channel: Option<&str>,
        (known, history): (u64, Vec<Step>),
    ) -> Result<Answers, Failure> {
        let status: Status = self.read("/v1/status").await?;
        let channels = match status.channels.is_empty() {
            true => fleet_channels(&status, &self.read::<Channels>("/v1/channels").await?.channels),
            false => status.channels.iter().map(|own| own.channel.clone()).collect(),
        };
        let name = channel.map(str::to_owned).or_else(|| channels.first().cloned());
        let name = name.ok_or_else(|| {
            Failure::usage("the fleet has no channel yet")
                .hint("start an agent with --channel RULESET/NAME")
        })?;
        let channel: Channel = self.read(&format!("/v1/channels/{name}")).await?;
        let kills: Kills = self.read(&format!("/v1/kills?channel={}", escape(&name))).await?;
        let progress: Option<Progress> = match channel.rollout {
            Some(_) => Some(self.read(&format!("/v1/channels/{name}/rollout")).await?),
            None => None,
        };
        let history = match known == channel.generation {
            true => history,
            false => {
                let all: History = self.read(&format!("/v1/channels/{name}/history")).await?;
                all.generations
            }
        };
        let Kills { kills, names: rules, .. } = kills;
        Ok(Answers { status, channels, channel, progress, history, kills, rules })
    }

    /// The channel's traffic, if it has games. The rest of the page does not depend on it, so a failure only
    /// leaves it out.
    async fn traffic(&self, Answers { status, channel, .. }: &Answers) -> Option<Traffic> {
        let mut usage = status.usage.iter().chain(status.members.iter().flat_map(|one| &one.usage));
        usage.find(|usage| usage.channel == channel.channel)?;
        let path = format!("/v1/channels/{}/traffic", channel.channel);
        tokio::time::timeout(PERIOD, self.read(&path)).await.ok()?.ok()
    }

    /// What the agent answers, decoded.
    ///
    /// # Errors
    /// As [`Client::read`].
    pub async fn read<T: DeserializeOwned>(&self, path: &str) -> Result<T, Failure> {
        self.agent.ask(path).await?.decode()
    }
}

impl Seen {
    /// How long this is worth showing.
    #[must_use]
    pub fn period(&self) -> Duration {
        let is_coming = self.view.fleet.coming > 0 && self.view.version.is_some();
        let is_moving = self.view.verdict.mood == Mood::Moving || is_coming;
        if is_moving { MOVING_PERIOD } else { PERIOD }
    }
}

/// Which channel somebody wants to see.
#[derive(Clone, Debug, Default, Deserialize)]
pub struct Which {
    /// `<ruleset>/<name>`.
    pub channel: Option<String>,
}
