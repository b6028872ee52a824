//! Rolls a staged rollout back to its baseline when an object started it and no object requests it any more.
//!
//! This follows the fleet's channels rather than the objects, because the object may be gone.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use cairn_bridge::Origin;
use cairn_client::directive;
use cairn_control::command::breaking;
use cairn_merkle::Digest;
use cairn_types::channels::{Channel, Channels, History};
use cairn_types::clock::wall_ms;
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;
use tokio::time::sleep;

use super::object::RulesetRelease;
use super::retry::{Throttle, WARNING_GRACE};
use super::{Bridge, Shared, watch};

/// Check interval while no object changes.
const PERIOD: Duration = Duration::from_secs(1);
/// Interval for rereading a possibly incomplete history, while a rollout's source object is unknown.
const HISTORY_PERIOD: Duration = Duration::from_secs(5);

/// The result of a search for the object that started a rollout.
struct Search {
    /// The channel's newest directive at the time.
    directive: Option<Digest>,
    at: Instant,
    initiator: Option<Origin>,
}

struct Withdrawals<'a> {
    shared: &'a Shared,
    /// Keyed by channel.
    searches: BTreeMap<String, Search>,
}

/// Runs until the future is dropped.
pub(super) async fn run(shared: &Shared) {
    let mut this = Withdrawals { shared, searches: BTreeMap::new() };
    let mut warnings = Throttle::with_grace(WARNING_GRACE);
    loop {
        tokio::select! {
            () = shared.changed.notified() => {}
            () = sleep(PERIOD) => {}
        }
        // A conflict is a lost race with another bridge or the leader.
        if let Err(failure) = this.check_all().await
            && failure.exit != Exit::Conflict
            && warnings.on_failure()
        {
            tracing::warn!(error = failure.message, "cannot check or withdraw staged rollouts");
        }
    }
}

impl Withdrawals<'_> {
    async fn check_all(&mut self) -> Result<(), Failure> {
        let Channels { mut channels } = self.shared.bridge.agent.read("/v1/channels").await?;
        channels.retain(|current| current.rollout.is_some());
        self.searches.retain(|name, _| channels.iter().any(|current| current.channel == *name));
        let mut outcome = Ok(());
        for current in &channels {
            outcome = outcome.and(self.check(current).await);
        }
        outcome
    }

    async fn check(&mut self, current: &Channel) -> Result<(), Failure> {
        let Some(initiator) = self.initiator(current).await? else { return Ok(()) };
        let (shared, name) = (self.shared, &initiator.name);
        let Bridge { server, agent, keys } = &shared.bridge;
        let withdrawal = |objects: Vec<RulesetRelease>| {
            let requested = objects.iter().filter_map(RulesetRelease::requested);
            shared.site().withdrawal(current, &initiator, requested, wall_ms())
        };
        if shared.is_starting(name)
            || withdrawal(shared.watched()).is_none()
            || breaking::is_unconfirmed(current, &agent.read("/v1/status").await?)
        {
            return Ok(());
        }
        // The watch may be behind the bridge that started the rollout.
        let stored = watch::list(server).await;
        let stored = stored.map_err(|error| Failure::new(Exit::Unreachable, error.to_string()))?;
        let Some((change, author)) = withdrawal(stored.items) else { return Ok(()) };
        let prepared = directive::prepare(agent, Some(keys), current, &change, &author).await?;
        let generation = prepared.submit(agent).await?.generation;
        let (channel, baseline) = (&current.channel, change.target.version);
        tracing::info!(channel, generation, baseline, object = name, "withdrew a rollout");
        Ok(())
    }

    async fn initiator(&mut self, current: &Channel) -> Result<Option<Origin>, Failure> {
        let directive = current.chain.first().map(|newest| newest.directive);
        if let Some(search) = self.searches.get(&current.channel)
            && search.directive == directive
            && (search.initiator.is_some() || search.at.elapsed() < HISTORY_PERIOD)
        {
            return Ok(search.initiator.clone());
        }
        let path = format!("/v1/channels/{}/history", current.channel);
        let history: History = self.shared.bridge.agent.read(&path).await?;
        let initiator = self.shared.site().initiator(current, &history.generations);
        let search = Search { directive, at: Instant::now(), initiator: initiator.clone() };
        self.searches.insert(current.channel.clone(), search);
        Ok(initiator)
    }
}
