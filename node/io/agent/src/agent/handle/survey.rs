//! The caller's side of a survey (scatter-gather query): merges the replies outside the event loop.

use std::time::Duration;

use cairn_control::fleet::survey::{Reply, SurveyRequest, Topic};
use cairn_merkle::Digest;
use cairn_types::preview::{AmountSurvey, Amounts, Preview};
use cairn_types::traffic::{Coverage, Missing, Traffic};
use cairn_types::uses::{self, Uses};

use super::AgentHandle;
use crate::agent::control::surveys::TIMEOUT_MAX;
use crate::agent::interface::error::Stopped;
use crate::agent::interface::event::{OpenSurvey, Request};

/// Timeout for traffic reports. The console polls every few seconds and must not stall.
const TRAFFIC_TIMEOUT: Duration = Duration::from_millis(700);

#[derive(Debug, thiserror::Error)]
pub enum SurveyError {
    #[error("too many previews and traffic queries are running on this agent")]
    Busy,
    #[error(transparent)]
    Stopped(#[from] Stopped),
}

impl AgentHandle {
    /// Returns the traffic of a channel's games in the current generation, by version. Nodes that do not
    /// respond are listed in the result.
    pub async fn traffic(&self, channel: &str) -> Result<Traffic, SurveyError> {
        let mut traffic = Traffic { channel: channel.to_owned(), ..Traffic::default() };
        let add = |_, reply| {
            if let Reply::Traffic(node) = reply {
                traffic.merge(*node);
            }
        };
        let coverage = self.survey(channel, Topic::Traffic, TRAFFIC_TIMEOUT, &[], add).await?;
        traffic.versions.sort_by(|a, b| a.version.cmp(&b.version));
        Ok(Traffic { coverage, ..traffic })
    }

    /// Asks every node with games of a channel how they use some subjects.
    pub async fn uses(&self, channel: &str, request: uses::Request) -> Result<Uses, SurveyError> {
        let mut found = Uses::default();
        let add = |node: String, reply| {
            if let Reply::Uses(texts) = reply {
                for text in texts {
                    found.nodes.entry(text).or_default().insert(node.clone());
                }
            }
        };
        let topic = Topic::Uses(request.subjects);
        let coverage = self.survey(channel, topic, uses::TIMEOUT, &[], add).await?;
        Ok(Uses { coverage, ..found })
    }

    /// Evaluates a published version against the recent inputs of a channel's games.
    pub async fn preview(
        &self,
        channel: &str,
        candidate: Digest,
        timeout: Duration,
    ) -> Result<Preview, SurveyError> {
        let mut preview = Preview { channel: channel.to_owned(), ..Preview::default() };
        let add = |_, reply| {
            if let Reply::Preview(node) = reply {
                preview.totals.merge(node);
            }
        };
        let coverage = self.survey(channel, Topic::Preview(candidate), timeout, &[], add).await?;
        Ok(Preview { coverage, ..preview })
    }

    /// Compares the amounts after a [preview](AgentHandle::preview), without waiting again for the nodes that were
    /// `missing` from it.
    pub async fn amounts(
        &self,
        channel: &str,
        candidate: Digest,
        timeout: Duration,
        missing: &[Missing],
    ) -> Result<AmountSurvey, SurveyError> {
        let mut found = Amounts::default();
        let add = |_, reply| {
            if let Reply::Amounts(node) = reply {
                found.merge(node);
            }
        };
        let coverage =
            self.survey(channel, Topic::Amounts(candidate), timeout, missing, add).await?;
        found.changes = cairn_bundle::amounts::notable(found.changes);
        Ok(AmountSurvey { coverage, found })
    }

    async fn survey(
        &self,
        channel: &str,
        topic: Topic,
        timeout: Duration,
        skipped: &[Missing],
        mut add: impl FnMut(String, Reply),
    ) -> Result<Coverage, SurveyError> {
        let timeout = timeout.min(TIMEOUT_MAX);
        let deadline = tokio::time::Instant::now() + timeout;
        let query = SurveyRequest {
            channel: channel.to_owned(),
            timeout_ms: timeout.as_millis() as u32,
            topic,
        };
        let opened = self.request(|reply| Request::Survey { query, reply }).await?;
        let OpenSurvey { mut respondents, mut replies } = opened.ok_or(SurveyError::Busy)?;
        respondents.waiting.retain(|_, one| skipped.iter().all(|node| node.name != one.name));
        while !respondents.waiting.is_empty() {
            let Ok(next) = tokio::time::timeout_at(deadline, replies.recv()).await else { break };
            let (node, reply) = next.ok_or_else(|| self.stopped_error())?;
            let name = respondents.waiting.get(&node).map(|one| one.name.clone());
            if let Some((name, reply)) = name.zip(respondents.record_reply(&node, reply)) {
                add(name, reply);
            }
        }
        Ok(respondents.finish())
    }
}
