//! Polls an agent and shares each result among all viewers.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use cairn_client::channel::fleet_channels;
use cairn_client::{ApiResponse, Client, escape};
use cairn_control::command::pending::unreleased;
use cairn_types::channels::{Channel, Channels, History, Progress, Step};
use cairn_types::clock::wall_ms;
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;
use cairn_types::kills::{KillEvent, KillStatus, Kills};
use cairn_types::status::Status;
use cairn_types::timeline::Timeline;
use cairn_types::traffic::Traffic;
use cairn_types::versions::{Version, Versions};
use futures::future::join;
use hyper::Method;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use tokio::sync::Mutex;

use crate::page::Outage;
use crate::responses::Responses;
use crate::survey::build_view;
use crate::tracker::{Tracker, timestamp};
use crate::view::{Health, View};

/// Polling interval in steady state.
pub const PERIOD: Duration = Duration::from_secs(1);
/// Polling interval while nodes are updating.
pub const FAST_PERIOD: Duration = Duration::from_millis(200);
/// Minimum poll timeout. With [`PERIOD`], the loss of a fast agent is detected within three seconds.
const POLL_TIMEOUT_MIN: Duration = Duration::from_millis(1_500);
/// Maximum poll timeout, also used for the first poll. Between the bounds, the timeout is [`IDLE_RATIO`] times the
/// duration of the last poll that succeeded or timed out.
const POLL_TIMEOUT_MAX: Duration = Duration::from_secs(10);
/// Minimum ratio of idle time to poll duration. Throttles the slow polls of a large fleet.
const IDLE_RATIO: u32 = 3;

/// Polling interval for traffic statistics, which fan out to many nodes, and for published versions.
const TRAFFIC_PERIOD: Duration = Duration::from_secs(2);
/// The interval at which the timeline is fetched while the history stays the same.
const TIMELINE_PERIOD: Duration = Duration::from_secs(5);

/// Read-only access to an agent's API.
pub trait AgentApi: Send + Sync + 'static {
    /// Sends a `GET` request and returns the response, regardless of its status.
    fn fetch(&self, path: &str) -> impl Future<Output = Result<ApiResponse, Failure>> + Send;

    /// Completes on shutdown, which ends the viewers' update streams.
    fn ended(&self) -> impl Future<Output = ()> + Send {
        std::future::pending()
    }
}

impl AgentApi for Client {
    async fn fetch(&self, path: &str) -> Result<ApiResponse, Failure> {
        self.send(Method::GET, path, &[], Bytes::new()).await
    }
}

/// The result of the last successful poll.
#[derive(Clone, Debug)]
pub struct CachedView {
    pub view: View,
    /// Set if the agent has been unreachable since that poll.
    pub outage: Option<Outage>,
}

/// Polls an agent on demand and caches the results.
pub struct Poller<A> {
    agent: A,
    /// Locked during a poll, so concurrent viewers share one request.
    cache: Mutex<Cache>,
}

#[derive(Default)]
struct Cache {
    /// The agent's first channel, shown by default.
    default_channel: Option<String>,
    channels: BTreeMap<String, Entry>,
}

struct Entry {
    tracker: Tracker,
    /// The cached history, with the state in which it was fetched.
    history: (Stamp, Vec<Step>, Vec<KillEvent>),
    cached: Arc<CachedView>,
    /// Expiry times of the cached view, for normal and for fast polling.
    expires_at: [Instant; 2],
    traffic_at: Instant,
    timeline_at: Instant,
    /// Timeout for the next poll.
    timeout: Duration,
}

impl<A: AgentApi> Poller<A> {
    pub fn new(agent: A) -> Poller<A> {
        Poller { agent, cache: Mutex::default() }
    }

    pub fn agent(&self) -> &A {
        &self.agent
    }

    /// Returns a channel's current view, or the last known view if the agent is unreachable. `fast` selects
    /// the shorter polling interval.
    ///
    /// # Errors
    /// If the agent has never responded, or does not serve the channel.
    pub async fn poll(
        &self,
        channel: Option<&str>,
        fast: bool,
    ) -> Result<Arc<CachedView>, Failure> {
        let mut cache = self.cache.lock().await;
        let requested = channel.map(str::to_owned).or_else(|| cache.default_channel.clone());
        let known = requested.as_ref().and_then(|name| cache.channels.get(name));
        if let Some(known) =
            known.filter(|known| Instant::now() < known.expires_at[usize::from(fast)])
        {
            return Ok(known.cached.clone());
        }
        let history = known.map(|known| known.history.clone()).unwrap_or_default();
        let began = Instant::now();
        let timeout = known.map_or(POLL_TIMEOUT_MAX, |known| known.timeout);
        let request = tokio::time::timeout(timeout, self.responses(requested.as_deref(), history));
        let responses = request.await.unwrap_or_else(|_| {
            let message = format!("no response within {timeout:.1?}");
            Err(Failure::new(Exit::Timeout, message))
        });
        let took = began.elapsed();
        let expires_at =
            [PERIOD, FAST_PERIOD].map(|period| began + period.max(took + took * IDLE_RATIO));
        let timeout = (took * IDLE_RATIO).clamp(POLL_TIMEOUT_MIN, POLL_TIMEOUT_MAX);
        match responses {
            Ok(responses) => {
                let name = responses.channel.channel.clone();
                let first = responses.channels.first().cloned();
                let before = cache.channels.remove(&name);
                let recent = before.as_ref().filter(|before| {
                    before.traffic_at.elapsed() < TRAFFIC_PERIOD
                        && before.history.0.generation == responses.channel.generation
                });
                let ((traffic, awaiting_approval), traffic_at) = match recent {
                    Some(Entry { cached, traffic_at, .. }) => (
                        (cached.view.traffic.clone(), cached.view.awaiting_approval.clone()),
                        *traffic_at,
                    ),
                    None => {
                        let both =
                            join(self.traffic(&responses), self.awaiting_approval(&responses));
                        let (traffic, awaiting) = both.await;
                        ((traffic, awaiting.unwrap_or_default()), Instant::now())
                    }
                };
                let stamp = Stamp::of(&responses.status, &responses.channel, &responses.kills);
                let known = before.as_ref().and_then(|one| one.cached.view.timeline.clone());
                let (timeline, timeline_at) = match &before {
                    Some(one)
                        if one.timeline_at.elapsed() < TIMELINE_PERIOD
                            && one.history.0 == stamp =>
                    {
                        (known, one.timeline_at)
                    }
                    _ => (self.timeline(&name).await.or(known), Instant::now()),
                };
                let mut tracker = before.map(|before| before.tracker).unwrap_or_default();
                let view = View {
                    traffic,
                    awaiting_approval,
                    timeline,
                    ..build_view(&responses, &mut tracker, wall_ms())
                };
                let cached = Arc::new(CachedView { view, outage: None });
                let history = (stamp, responses.history, responses.kill_history);
                cache.default_channel = first;
                let entry = Entry {
                    tracker,
                    history,
                    cached: cached.clone(),
                    expires_at,
                    traffic_at,
                    timeline_at,
                    timeout,
                };
                cache.channels.insert(name, entry);
                Ok(cached)
            }
            Err(failure) => {
                let known = requested.and_then(|name| cache.channels.get_mut(&name));
                let Some(known) = known.filter(|_| failure.exit != Exit::Usage) else {
                    return Err(failure);
                };
                let since = known.cached.outage.as_ref().map(|outage| outage.since.clone());
                let since = since.unwrap_or_else(|| timestamp(known.cached.view.now_ms));
                let outage = Some(Outage { since, reason: failure.message });
                known.cached = Arc::new(CachedView { view: known.cached.view.clone(), outage });
                known.expires_at = [Instant::now() + PERIOD; 2];
                if failure.exit == Exit::Timeout {
                    known.timeout = timeout;
                }
                Ok(known.cached.clone())
            }
        }
    }

    async fn responses(
        &self,
        channel: Option<&str>,
        (known, history, kill_history): (Stamp, Vec<Step>, Vec<KillEvent>),
    ) -> Result<Responses, Failure> {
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
        let (history, kill_history) = match known == Stamp::of(&status, &channel, &kills.kills) {
            true => (history, kill_history),
            false => {
                let all: History = self.read(&format!("/v1/channels/{name}/history")).await?;
                (all.generations, all.kills)
            }
        };
        let Kills { kills, names: rules, params, .. } = kills;
        Ok(Responses {
            status,
            channels,
            channel,
            progress,
            history,
            kill_history,
            kills,
            rules,
            params,
        })
    }

    /// Fetches the traffic of a channel with games. A failure gives `None`: the page works without traffic.
    async fn traffic(&self, Responses { status, channel, .. }: &Responses) -> Option<Traffic> {
        let mut usage = status.usage.iter().chain(status.members.iter().flat_map(|one| &one.usage));
        usage.find(|usage| usage.channel == channel.channel)?;
        let path = format!("/v1/channels/{}/traffic", channel.channel);
        tokio::time::timeout(PERIOD, self.read(&path)).await.ok()?.ok()
    }

    /// Fetches the timeline. A failure gives `None`: the page works without it.
    async fn timeline(&self, channel: &str) -> Option<Timeline> {
        let path = format!("/v1/channels/{channel}/timeline");
        tokio::time::timeout(PERIOD, self.read(&path)).await.ok()?.ok()
    }

    /// Fetches the versions that await approval. Only a controller with a coordinator knows them.
    async fn awaiting_approval(
        &self,
        Responses { channel, history, .. }: &Responses,
    ) -> Option<Vec<Version>> {
        let path = channel
            .needs_approval
            .then(|| format!("/v1/versions?channel={}", escape(&channel.channel)))?;
        let Versions { mut versions, .. } =
            tokio::time::timeout(PERIOD, self.read(&path)).await.ok()?.ok()?;
        let live = versions.iter().position(|one| Some(one.digest) == channel.digest);
        let later = versions.split_off(live.unwrap_or(0));
        Some(unreleased(channel, history, later, &[]).into_iter().map(|one| one.version).collect())
    }

    /// Sends a `GET` request and decodes the response.
    pub async fn read<T: DeserializeOwned>(&self, path: &str) -> Result<T, Failure> {
        self.agent.fetch(path).await?.decode()
    }
}

impl CachedView {
    /// Returns the delay until the next poll.
    #[must_use]
    pub fn period(&self) -> Duration {
        let is_updating = self.view.fleet.updating > 0 && self.view.version.is_some();
        let is_changing = self.view.headline.health == Health::Progressing || is_updating;
        if is_changing { FAST_PERIOD } else { PERIOD }
    }
}

#[derive(Clone, Debug, Default, Deserialize)]
pub struct ChannelQuery {
    /// `<ruleset>/<name>`.
    pub channel: Option<String>,
}

/// The state on which a channel's history depends.
#[derive(Clone, Copy, Default, PartialEq)]
struct Stamp {
    generation: u64,
    /// An agent learns a version's revision only when it has fetched the version.
    active_generation: Option<u64>,
    /// A new key list may revoke a signer.
    key_serial: u64,
    /// Grows with every kill and unkill.
    kills: u64,
}

impl Stamp {
    fn of(status: &Status, channel: &Channel, kills: &[KillStatus]) -> Stamp {
        let own = status.channels.iter().find(|own| own.channel == channel.channel);
        Stamp {
            generation: channel.generation,
            active_generation: own.map(|own| own.active_generation),
            key_serial: status.keys.serial,
            kills: kills
                .iter()
                .map(|kill| u64::from(kill.counter) + kill.signed.len() as u64)
                .sum(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    struct Unresponsive;

    impl AgentApi for Unresponsive {
        async fn fetch(&self, _path: &str) -> Result<ApiResponse, Failure> {
            std::future::pending().await
        }
    }

    #[tokio::test]
    async fn timeout_grows_after_a_poll_times_out() {
        let poller = Poller::new(Unresponsive);
        let entry = Entry {
            tracker: Tracker::default(),
            history: Default::default(),
            cached: Arc::new(CachedView { view: View::default(), outage: None }),
            expires_at: [Instant::now(); 2],
            traffic_at: Instant::now(),
            timeline_at: Instant::now(),
            timeout: POLL_TIMEOUT_MIN / 2,
        };
        poller.cache.lock().await.channels.insert("hunt/prod".to_owned(), entry);
        assert!(poller.poll(Some("hunt/prod"), false).await.unwrap().outage.is_some());
        assert!(poller.cache.lock().await.channels["hunt/prod"].timeout > POLL_TIMEOUT_MIN);
    }
}
