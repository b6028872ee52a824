//! Waiting until a generation answers reads on every node that can be seen, one line per node.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use cairn_client::Client;
use cairn_client::progress::{State, down, is_partial, states};
use cairn_merkle::Digest;
use cairn_types::duration;
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;
use cairn_types::status::Status;
use cairn_types::text::words;
use serde::Serialize;

use crate::output::{self, Format};

/// Pause between two questions to the agent while nodes converge: a millisecond a node, since every answer
/// lists them all and is made on the loop that passes the release on.
fn poll_period(nodes: usize) -> Duration {
    Duration::from_millis(nodes.clamp(10, 500) as u64)
}

#[derive(Debug, Serialize)]
struct Report {
    channel: String,
    generation: u64,
    version: String,
    digest: Digest,
    active: usize,
    nodes: usize,
    /// Whether those are the nodes of a step alone.
    in_step: bool,
    took_ms: f64,
    per_node: Vec<Node>,
    /// Nodes of the channel that are down: they catch up when they come back.
    down: Vec<String>,
}

#[derive(Clone, Debug, Serialize)]
struct Node {
    node: String,
    name: String,
    active_ms: f64,
}

/// A wait that began when the change was proposed.
pub struct Wait {
    client: Client,
    timeout: Duration,
    format: Format,
    started: Instant,
}

impl Wait {
    /// The clock starts here.
    pub fn start(client: Client, timeout: Duration, format: Format) -> Wait {
        Wait { client, timeout, format, started: Instant::now() }
    }

    /// Waits until every node is at `generation` or above it with the same content.
    ///
    /// # Errors
    /// Exit code 4 when a node rejects it, 5 when the time is over, naming who is behind.
    pub async fn active(
        self,
        channel: &str,
        generation: u64,
        digest: Digest,
        version: &str,
    ) -> Result<Exit, Failure> {
        let mut done: BTreeMap<String, Node> = BTreeMap::new();
        loop {
            let status: Status = self.client.read("/v1/status").await?;
            let states = states(&status, channel, generation, digest);
            let elapsed = self.started.elapsed();
            for (node, name, state) in &states {
                if *state == State::Active && !done.contains_key(node) {
                    if self.format == Format::Table {
                        output::note(&format!("  {name} active in {}", duration::show(elapsed)));
                    }
                    let active_ms = elapsed.as_secs_f64() * 1_000.0;
                    let reached = Node { node: node.clone(), name: name.clone(), active_ms };
                    done.insert(node.clone(), reached);
                }
            }
            let rejected = states.iter().find_map(|(_, name, state)| match state {
                State::Rejected(rejection) => Some((name, rejection)),
                _ => None,
            });
            if let Some((name, rejection)) = rejected {
                return Err(Failure::new(
                    Exit::Rollout,
                    format!(
                        "{name} rejected {version}: {} ({})",
                        words(&rejection.reason),
                        rejection.code
                    ),
                )
                .hint("its last good version stays live; `cairn rollback --reason TEXT` goes back everywhere"));
            }
            let behind: Vec<String> = states
                .iter()
                .filter_map(|(_, name, state)| match state {
                    State::Waiting(at) => Some(format!("{name} ({at})")),
                    _ => None,
                })
                .collect();
            if behind.is_empty() {
                let counted =
                    states.iter().filter(|(_, _, state)| *state != State::Elsewhere).count();
                return self.report(&Report {
                    channel: channel.to_owned(),
                    generation,
                    version: version.to_owned(),
                    digest,
                    active: done.len(),
                    nodes: counted,
                    in_step: is_partial(&status, channel, generation),
                    took_ms: elapsed.as_secs_f64() * 1_000.0,
                    per_node: done.into_values().collect(),
                    down: down(&status, channel),
                });
            }
            if elapsed >= self.timeout {
                return Err(Failure::new(
                    Exit::Timeout,
                    format!(
                        "{version} is active on {} of {} nodes after {}; behind: {}",
                        done.len(),
                        states.len(),
                        duration::show(elapsed),
                        behind.join(", ")
                    ),
                )
                .hint("it goes on without you: `cairn status` shows how far it is"));
            }
            tokio::time::sleep(poll_period(states.len())).await;
        }
    }

    fn report(&self, report: &Report) -> Result<Exit, Failure> {
        match self.format {
            Format::Json => output::json(report)?,
            Format::Table => output::line(&format!(
                "{} is {} (generation {}) on {}/{} nodes{} in {}{}",
                report.channel,
                report.version,
                report.generation,
                report.active,
                report.nodes,
                if report.in_step { " of this step" } else { "" },
                duration::show(self.started.elapsed()),
                match report.down.is_empty() {
                    true => String::new(),
                    false => format!("; DOWN, to catch up later: {}", report.down.join(", ")),
                }
            )),
        }
        Ok(Exit::Ok)
    }
}
