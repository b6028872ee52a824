//! Returns a staged rollout to its baseline when an object started it and none requests it any more.
//!
//! This follows the fleet's channels rather than the objects, because the object may be gone.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use cairn_client::directive;
use cairn_control::bridge::Origin;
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

/// The time between two checks while no object changes.
const PERIOD: Duration = Duration::from_secs(1);
/// The time before the history of a foreign rollout is read again. It may have been incomplete.
const HISTORY_PERIOD: Duration = Duration::from_secs(5);

/// The result of a search for the object that started a rollout.
struct Search {
    /// The channel's newest directive at the time.
    directive: Option<Digest>,
    at: Instant,
    starter: Option<Origin>,
}

struct Withdrawals<'a> {
    shared: &'a Shared,
    /// By channel.
    searches: BTreeMap<String, Search>,
}

/// Runs for as long as it is polled.
pub(super) async fn run(shared: &Shared) {
    let mut this = Withdrawals { shared, searches: BTreeMap::new() };
    let mut warnings = Throttle::after(WARNING_GRACE);
    loop {
        tokio::select! {
            () = shared.changed.notified() => {}
            () = sleep(PERIOD) => {}
        }
        // A conflict is a lost race with another bridge or the leader.
        if let Err(failure) = this.check_all().await
            && failure.exit != Exit::Conflict
            && warnings.failed()
        {
            tracing::warn!(error = failure.message, "cannot check or withdraw staged rollouts");
        }
    }
}

impl Withdrawals<'_> {
    async fn check_all(&mut self) -> Result<(), Failure> {
        let Channels { mut channels } = self.shared.bridge.agent.read("/v1/channels").await?;
        channels.retain(|now| now.rollout.is_some());
        self.searches.retain(|name, _| channels.iter().any(|now| now.channel == *name));
        let mut outcome = Ok(());
        for now in &channels {
            outcome = outcome.and(self.check(now).await);
        }
        outcome
    }

    async fn check(&mut self, now: &Channel) -> Result<(), Failure> {
        let Some(starter) = self.starter(now).await? else { return Ok(()) };
        let (shared, name) = (self.shared, &starter.name);
        let Bridge { server, agent, keys } = &shared.bridge;
        let withdrawal = |objects: Vec<RulesetRelease>| {
            let asked = objects.iter().filter_map(RulesetRelease::asked);
            shared.site().withdrawal(now, &starter, asked, wall_ms())
        };
        if shared.is_starting(name)
            || withdrawal(shared.watched()).is_none()
            || breaking::is_unconfirmed(now, &agent.read("/v1/status").await?)
        {
            return Ok(());
        }
        // The watch may be behind the bridge that started the rollout.
        let stored = watch::list(server).await;
        let stored = stored.map_err(|error| Failure::new(Exit::Unreachable, error.to_string()))?;
        let Some((change, author)) = withdrawal(stored.items) else { return Ok(()) };
        let prepared = directive::prepare(agent, Some(keys), now, &change, &author).await?;
        let generation = prepared.submit(agent).await?.generation;
        let (channel, baseline) = (&now.channel, change.target.version);
        tracing::info!(channel, generation, baseline, object = name, "withdrew a rollout");
        Ok(())
    }

    async fn starter(&mut self, now: &Channel) -> Result<Option<Origin>, Failure> {
        let directive = now.chain.first().map(|newest| newest.directive);
        if let Some(search) = self.searches.get(&now.channel)
            && search.directive == directive
            && (search.starter.is_some() || search.at.elapsed() < HISTORY_PERIOD)
        {
            return Ok(search.starter.clone());
        }
        let path = format!("/v1/channels/{}/history", now.channel);
        let history: History = self.shared.bridge.agent.read(&path).await?;
        let starter = self.shared.site().initiator(now, &history.generations);
        let search = Search { directive, at: Instant::now(), starter: starter.clone() };
        self.searches.insert(now.channel.clone(), search);
        Ok(starter)
    }
}
