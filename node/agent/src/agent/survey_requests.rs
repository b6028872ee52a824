//! The handle's side of a survey: it waits for the replies outside the event loop, and adds them up.

use std::time::Duration;

use cairn_control::survey::{Reply, SurveyRequest, Topic};
use cairn_merkle::Digest;
use cairn_types::preview::Preview;
use cairn_types::traffic::{Coverage, Traffic};

use super::error::Stopped;
use super::event::{Opened, Request};
use super::handle::AgentHandle;
use super::surveys::TIMEOUT_MAX;

/// How long nodes get to report their traffic. The console asks every few seconds, and must not stall.
const TRAFFIC_TIMEOUT: Duration = Duration::from_millis(700);

/// Why no node was asked.
#[derive(Debug, thiserror::Error)]
pub enum SurveyError {
    /// This node conducts too many surveys.
    #[error("too many previews and traffic queries are running on this agent")]
    Busy,
    /// The agent has stopped.
    #[error(transparent)]
    Stopped(#[from] Stopped),
}

impl AgentHandle {
    /// What the games of a channel have done in its current generation, by version.
    ///
    /// # Errors
    /// See [`SurveyError`]. Nodes that do not answer are listed in the result.
    pub async fn traffic(&self, channel: &str) -> Result<Traffic, SurveyError> {
        let mut traffic = Traffic { channel: channel.to_owned(), ..Traffic::default() };
        let add = |reply| {
            if let Reply::Traffic(node) = reply {
                traffic.merge(*node);
            }
        };
        let coverage = self.survey(channel, Topic::Traffic, TRAFFIC_TIMEOUT, add).await?;
        traffic.versions.sort_by(|a, b| a.version.cmp(&b.version));
        Ok(Traffic { coverage, ..traffic })
    }

    /// What a published version would decide on the recent inputs of a channel's games.
    ///
    /// # Errors
    /// As [`AgentHandle::traffic`].
    pub async fn preview(
        &self,
        channel: &str,
        candidate: Digest,
        timeout: Duration,
    ) -> Result<Preview, SurveyError> {
        let mut preview = Preview { channel: channel.to_owned(), ..Preview::default() };
        let add = |reply| {
            if let Reply::Preview(node) = reply {
                preview.totals.merge(node);
            }
        };
        let coverage = self.survey(channel, Topic::Preview(candidate), timeout, add).await?;
        Ok(Preview { coverage, ..preview })
    }

    async fn survey(
        &self,
        channel: &str,
        topic: Topic,
        timeout: Duration,
        mut add: impl FnMut(Reply),
    ) -> Result<Coverage, SurveyError> {
        let timeout = timeout.min(TIMEOUT_MAX);
        let deadline = tokio::time::Instant::now() + timeout;
        let question = SurveyRequest {
            channel: channel.to_owned(),
            timeout_ms: timeout.as_millis() as u32,
            topic,
        };
        let opened = self.ask(|reply| Request::Survey { question, reply }).await?;
        let Opened { mut panel, mut replies } = opened.ok_or(SurveyError::Busy)?;
        while !panel.waiting.is_empty() {
            let Ok(next) = tokio::time::timeout_at(deadline, replies.recv()).await else { break };
            let (node, reply) = next.ok_or_else(|| self.stopped())?;
            panel.replied(&node, reply).into_iter().for_each(&mut add);
        }
        Ok(panel.finish())
    }
}
