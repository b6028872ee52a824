//! Records external observations for the invariant checker, which the simulation also uses.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Instant;

use anyhow::{Context, Result};
use cairn_chaos::history::{CursorMode, History, Observation};
use cairn_gossip::{Dot, EventKey, Time, VersionVector};
use cairn_merkle::Digest;
use serde_json::Value;

/// A history that several tasks write. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Recorder {
    started: Instant,
    state: Arc<Mutex<State>>,
}

#[derive(Debug, Default)]
struct State {
    history: History,
    sessions: u64,
    requested: BTreeMap<u128, Time>,
}

impl Default for Recorder {
    fn default() -> Recorder {
        Recorder { started: Instant::now(), state: Arc::default() }
    }
}

impl Recorder {
    /// Returns the time since recording started.
    #[must_use]
    pub fn now(&self) -> Time {
        Time(u64::try_from(self.started.elapsed().as_nanos()).unwrap_or(u64::MAX))
    }

    /// Appends an entry with the current time.
    pub fn record(&self, event: Observation) {
        let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        // Read the clock under the lock to keep entries in chronological order.
        let at = self.now();
        state.history.record(at, event);
    }

    /// Records the time of the first publish request for `attempt`, before any ack.
    pub fn record_request(&self, attempt: u128) {
        let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        let at = self.now();
        state.requested.entry(attempt).or_insert(at);
    }

    /// Returns the start time of each attempt.
    #[must_use]
    pub fn request_times(&self) -> BTreeMap<u128, Time> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner).requested.clone()
    }

    /// Records a new session that resumes from a cursor and covers all topics from the first event. The
    /// consumer's number is also its agent's.
    pub fn open_session(&self, consumer: u32, mode: CursorMode) -> u64 {
        let session = {
            let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
            state.sessions += 1;
            state.sessions
        };
        self.record(Observation::SessionOpened {
            consumer,
            session,
            node: consumer,
            keeping: mode,
            from: Some(VersionVector::new()),
            topics: Vec::new(),
        });
        session
    }

    /// Adds the final state of a node from its `GET /v1/status`.
    pub fn record_final_state(&self, node: u32, status: &Value) -> Result<()> {
        let mut live = BTreeMap::new();
        for channel in status["channels"].as_array().context("no channels in the status")? {
            let text = |field: &str| {
                channel[field].as_str().with_context(|| format!("no {field} in {channel}"))
            };
            let generation = channel["active_generation"].as_u64().context("no generation")?;
            let digest: Digest = text("active_digest")?.parse()?;
            live.insert(text("channel")?.to_owned(), (generation, digest));
        }
        let root = status["root"].as_str().context("no root in the status")?.parse()?;
        self.record(Observation::Settled { node, root, vector: vector(status)?, live });
        Ok(())
    }

    #[must_use]
    pub fn history(&self) -> History {
        self.state.lock().unwrap_or_else(PoisonError::into_inner).history.clone()
    }

    /// Returns the history without deliveries beyond `settled`. Timers keep firing while the final states are
    /// read, and those events must not be checked.
    #[must_use]
    pub fn history_until(&self, settled: &VersionVector) -> History {
        let destroyed = self.history().destroyed();
        self.history_without(|dot, _| !settled.contains(dot) && !destroyed.contains(dot))
    }

    /// Returns the history without the deliveries whose id and key satisfy `is_late`.
    #[must_use]
    pub fn history_without(&self, is_late: impl Fn(&Dot, Option<&EventKey>) -> bool) -> History {
        let state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        let mut history = History::new();
        for entry in state.history.entries() {
            let is_late = match &entry.observation {
                Observation::Delivered { dot, key, .. } => is_late(dot, key.as_ref()),
                _ => false,
            };
            if !is_late {
                history.record(entry.at, entry.observation.clone());
            }
        }
        history
    }
}

/// Parses a status's version vector, which maps `origin-incarnation` to the last sequence number.
pub fn vector(status: &Value) -> Result<VersionVector> {
    let mut vector = VersionVector::default();
    for (stream, seq) in status["vector"].as_object().context("no vector in the status")? {
        let seq = seq.as_u64().with_context(|| format!("{stream} is at {seq}"))?;
        let dot: Dot = format!("{stream}-{seq}").parse()?;
        vector.advance(dot.stream, dot.seq);
    }
    Ok(vector)
}

/// A hash of a payload, equal for equal JSON.
#[must_use]
pub fn payload_hash(payload: &Value) -> u64 {
    let Digest(bytes) = Digest::of(payload.to_string().as_bytes());
    u64::from_le_bytes([
        bytes[0], bytes[1], bytes[2], bytes[3], bytes[4], bytes[5], bytes[6], bytes[7],
    ])
}
