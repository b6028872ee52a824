//! Stores the evidence of running rollouts with the coordinator: in etcd, or in the state directory if it is embedded.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use cairn_bundle::key::SecretKey;
use cairn_control::rollout::Evidence;
use cairn_merkle::Digest;
use cairn_store::StoreError;
use tokio::task::JoinHandle;
use tokio::time::Instant;

use super::agent_host::with_timeout;
use crate::agent::AgentHandle;

const TIMEOUT: Duration = Duration::from_secs(2);
/// Minimum interval between two writes of totals, and the backoff after an error.
const INTERVAL_MIN: Duration = Duration::from_secs(2);
/// Large records are written less often, because etcd keeps every revision until it is compacted.
const BYTES_PER_SECOND: u64 = 2_048;

/// Rate-limits the writes of each channel's evidence.
#[derive(Default)]
pub(super) struct EvidenceStore {
    last_writes: BTreeMap<String, (Evidence, Instant)>,
    failed_at: Option<Instant>,
    /// The last write to the state directory, while it has not ended. Later ones must not overtake it.
    writing: Option<JoinHandle<Result<(), StoreError>>>,
}

impl EvidenceStore {
    async fn request<T>(&mut self, request: impl Future<Output = Result<T, String>>) -> Option<T> {
        if self.failed_at.is_some_and(|at| at.elapsed() < INTERVAL_MIN) {
            return None;
        }
        let result = request.await;
        if let (Err(error), None) = (&result, self.failed_at) {
            tracing::warn!(error, "cannot access the stored evidence of a rollout; retrying");
        }
        self.failed_at = result.is_err().then(Instant::now);
        result.ok()
    }

    /// Returns the stored evidence, `current` if there is none, and `None` after an error.
    pub(super) async fn load(
        &mut self,
        agent: &AgentHandle,
        channel: &str,
        current: Evidence,
    ) -> Option<Evidence> {
        self.last_writes.remove(channel);
        Some(self.request(read(agent, channel)).await?.unwrap_or(current))
    }

    /// Writes all evidence, ignoring the rate limit.
    pub(super) async fn flush(
        mut self,
        agent: &AgentHandle,
        all: Vec<(String, Evidence)>,
        key: &SecretKey,
    ) {
        self.last_writes.clear();
        for (channel, evidence) in all {
            self.store(agent, channel, evidence, key).await;
        }
    }

    /// Writes new failures immediately, and rate-limits other changes.
    pub(super) async fn store(
        &mut self,
        agent: &AgentHandle,
        channel: String,
        evidence: Evidence,
        key: &SecretKey,
    ) {
        let is_due = self.last_writes.get(&channel).is_none_or(|(stored, next)| {
            evidence.has_failures_since(stored) || (Instant::now() >= *next && evidence != *stored)
        });
        if !is_due {
            return;
        }
        let encoded = evidence.encode(&channel);
        let interval =
            Duration::from_secs(encoded.len() as u64 / BYTES_PER_SECOND).max(INTERVAL_MIN);
        let mut writing = self.writing.take();
        let written = self.request(write(agent, &channel, encoded, key, &mut writing)).await;
        self.writing = writing;
        if written.is_some() {
            self.last_writes.insert(channel, (evidence, Instant::now() + interval));
        }
    }
}

fn path(agent: &AgentHandle, channel: &str) -> PathBuf {
    let name = base16ct::lower::encode_string(&Digest::of(channel.as_bytes()).0[..16]);
    agent.store().dir().path(&format!("rollout-{name}"))
}

async fn read(agent: &AgentHandle, channel: &str) -> Result<Option<Evidence>, String> {
    if let Some(archiver) = &agent.shared.archiver {
        return with_timeout(TIMEOUT, archiver.evidence(channel)).await;
    }
    let path = path(agent, channel);
    match tokio::fs::read(&path).await {
        Ok(bytes) => Ok(Evidence::decode(channel, &bytes)
            .inspect_err(|error| tracing::error!(?path, error, "invalid file skipped"))
            .ok()),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(format!("{}: {error}", path.display())),
    }
}

async fn write(
    agent: &AgentHandle,
    channel: &str,
    encoded: Vec<u8>,
    key: &SecretKey,
    writing: &mut Option<JoinHandle<Result<(), StoreError>>>,
) -> Result<(), String> {
    if let Some(archiver) = &agent.shared.archiver {
        return with_timeout(TIMEOUT, archiver.store_evidence(channel, encoded, key)).await;
    }
    let (dir, path) = (agent.store().dir().clone(), path(agent, channel));
    if writing.as_ref().is_some_and(|earlier| !earlier.is_finished()) {
        return Err("an earlier write has not completed".to_owned());
    }
    let task = tokio::task::spawn_blocking(move || dir.write_durable(&path, &encoded));
    let result = with_timeout(TIMEOUT, writing.insert(task)).await?;
    *writing = None;
    result.map_err(|error| error.to_string())
}
