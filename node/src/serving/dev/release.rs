//! Publishes and activates versions on the `dev` fleet, and times each step.

use std::time::{Duration, Instant};

use cairn_agent::agent::{AddBundleError, AgentHandle, ProposeError};
use cairn_authoring::{compile, local};
use cairn_client::keys;
use cairn_control::command::{Author, Change};
use cairn_coordinator::CoordinatorError;
use cairn_gossip::SignedDirective;
use cairn_merkle::Digest;
use cairn_ruleset::emit;
use cairn_ruleset::envelope::Envelope;
use cairn_ruleset::ir::Program;
use cairn_ruleset::key::SecretKey;
use cairn_ruleset::trust::Role;
use cairn_trust::{directory, identity};
use cairn_types::channels::Channel;
use cairn_types::clock::wall_ms;
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;
use tokio::sync::watch;

use super::fleet::Fleet;
use super::report::{Activation, Report, Step};
use crate::serving::node::Node;

/// Time after which a node is reported as not activated.
const ACTIVE_TIMEOUT: Duration = Duration::from_secs(30);
/// Maximum attempts of a proposal that conflicts with concurrent changes, such as a manual rollback.
const PROPOSALS_MAX: usize = 8;

/// Creates and watches generations of the fleet's channel.
pub(super) struct Releases<'a> {
    fleet: &'a Fleet,
    publisher: SecretKey,
    operator: SecretKey,
    changes: watch::Receiver<u64>,
    next_patch: u64,
    /// The newest generation that was reported.
    reported: u64,
    /// The last release: its program, the digest of its content, and its version.
    released: Option<(Program, Digest, String)>,
    /// Incremental builder, which recompiles only the changed parts.
    builder: emit::Builder,
}

impl<'a> Releases<'a> {
    pub(super) fn new(fleet: &'a Fleet) -> Result<Releases<'a>, Failure> {
        let key =
            |role| directory::secret(fleet.keys(), role).map_err(|error| keys::to_failure(&error));
        let first = first_agent(fleet)?;
        Ok(Releases {
            publisher: key(Role::Publisher)?,
            operator: key(Role::Operator)?,
            changes: first.live_changes(),
            fleet,
            next_patch: 1,
            reported: 0,
            released: None,
            builder: emit::Builder::new(),
        })
    }

    pub(super) fn ruleset(&self) -> &str {
        self.fleet.channel().split('/').next().unwrap_or_default()
    }

    /// The version that is live on the first node.
    pub(super) fn live_version(&self) -> Option<String> {
        let live = self.fleet.nodes().first()?.agent().live(self.fleet.channel())?;
        Some(live.version().to_owned())
    }

    /// Returns whether `program` and `content` are already live, as after an edit of only comments or layout.
    pub(super) fn is_live(&self, program: &Program, content: &[u8]) -> bool {
        let live = self.live_version();
        let same = |(released, digest, version): &(Program, Digest, String)| {
            released == program && *digest == Digest::of(content) && live.as_ref() == Some(version)
        };
        self.released.as_ref().is_some_and(same)
    }

    /// Deploys `program` at startup. Reuses the previous run's version if nothing has changed.
    pub(super) async fn resume(
        &mut self,
        program: &Program,
        content: &[u8],
        report: &Report,
    ) -> Result<(), Failure> {
        let started = Instant::now();
        let failed =
            |error: CoordinatorError| Failure::internal(error.to_string()).hint(error.hint());
        // After a crash the coordinator may be ahead of every node.
        let (coordinator, name) = (self.fleet.coordinator(), self.fleet.channel());
        let versions = coordinator.versions(&program.ruleset).await.map_err(failed)?;
        let patches =
            versions.iter().filter_map(|one| one.version.strip_prefix("0.0.")?.parse::<u32>().ok());
        self.next_patch = patches.max().map_or(1, |last| u64::from(last) + 1);
        let stored = coordinator.channel(name).await.map_err(failed)?;
        let channel = Channel::of(name, stored.as_ref().map(|(record, _)| record))
            .map_err(|problem| Failure::internal(problem.to_string()))?;
        if let Some(last) = channel.versions.first()
            && !channel.deleted
            && channel.rollout.is_none()
            && self.build(program, content, &last.version)?.1.digest() == last.digest
        {
            self.released = Some((program.clone(), Digest::of(content), last.version.clone()));
            return self
                .confirm(&last.version, channel.generation, "restart", started, report)
                .await;
        }
        let known = first_agent(self.fleet)?.channel_record(name).await.ok().flatten();
        if Channel::of(name, known.as_ref())
            .is_ok_and(|known| known.generation < channel.generation)
        {
            // A proposal would conflict until the node has caught up.
            self.activations(channel.generation, started).await;
        }
        self.release(program, content, started, report).await
    }

    /// Publishes `program` as the next version and deploys it. Reported times are relative to `started`.
    pub(super) async fn release(
        &mut self,
        program: &Program,
        content: &[u8],
        started: Instant,
        report: &Report,
    ) -> Result<(), Failure> {
        let agent = first_agent(self.fleet)?;
        let (head, version) = loop {
            let version = format!("0.0.{}", self.next_patch);
            self.next_patch += 1;
            let step = Instant::now();
            let (built, envelope) = self.build(program, content, &version)?;
            let head = identity::seal_head(&envelope, &built.manifest, wall_ms(), &self.publisher);
            report.print(&Step::Signed {
                version: &version,
                digest: envelope.digest(),
                bytes: built.manifest.total_bytes(),
                took: step.elapsed(),
            });
            let step = Instant::now();
            let blobs = built.blobs.into_values().collect();
            match agent.add_bundle(head.clone(), envelope.encode(), blobs).await {
                Ok(_) => {
                    let (node, took) = (agent.name(), step.elapsed());
                    report.print(&Step::Published { version: &version, node, took });
                    break (head, version);
                }
                // This number was published from another terminal: try the next.
                Err(AddBundleError::VersionExists { .. }) => {}
                Err(error) => return Err(Failure::internal(error.to_string())),
            }
        };
        let generation = self.propose(agent, &head.bundle).await?;
        self.released = Some((program.clone(), Digest::of(content), version.clone()));
        self.confirm(&version, generation, "edit", started, report).await
    }

    fn build(
        &mut self,
        program: &Program,
        content: &[u8],
        version: &str,
    ) -> Result<(emit::Built, Envelope), Failure> {
        let built = self.builder.bundle(program, version, compile::provenance(""));
        let built = built.and_then(|built| compile::with_content(built, content));
        let built = built.map_err(|error| {
            local::compile_failure(std::path::Path::new("the folder"), &error.into())
        })?;
        let envelope = Envelope::seal(&built.manifest, &[&self.publisher])
            .map_err(|error| Failure::new(Exit::Findings, error.to_string()))?;
        Ok((built, envelope))
    }

    /// Waits until a generation is active on every node, and reports it.
    async fn confirm(
        &mut self,
        version: &str,
        generation: u64,
        cause: &str,
        started: Instant,
        report: &Report,
    ) -> Result<(), Failure> {
        self.reported = generation;
        let nodes = self.activations(generation, started).await;
        report.print(&Step::Activated { version, generation, cause, nodes: &nodes });
        if nodes.iter().any(|node| node.after.is_none()) {
            return Err(Failure::new(Exit::Timeout, format!("{version} is not active everywhere"))
                .hint("`cairn status` shows why; RUST_LOG=info logs more"));
        }
        Ok(())
    }

    async fn propose(
        &self,
        agent: &AgentHandle,
        target: &cairn_gossip::BundleRef,
    ) -> Result<u64, Failure> {
        let mut last = None;
        for _ in 0..PROPOSALS_MAX {
            let known = agent
                .channel_view(self.fleet.channel())
                .await
                .map_err(|error| Failure::internal(error.to_string()))?;
            let current = known.view().map_err(|problem| Failure::internal(problem.to_string()))?;
            let signed = self.sign(&current, target)?;
            match agent.propose(signed, current.generation).await {
                Ok(generation) => return Ok(generation),
                Err(error @ ProposeError::Conflict { .. }) => last = Some(error),
                Err(error) => return Err(Failure::internal(error.to_string())),
            }
        }
        let error = last.map_or_else(String::new, |error| error.to_string());
        Err(Failure::new(Exit::Conflict, error))
    }

    fn sign(
        &self,
        current: &Channel,
        target: &cairn_gossip::BundleRef,
    ) -> Result<SignedDirective, Failure> {
        let author =
            Author { actor: "dev".to_owned(), reason: "edit".to_owned(), time_ms: wall_ms() };
        // Edits bypass a channel freeze.
        let change = Change { freeze: Some(current.frozen), ..Change::to(target.clone(), "dev") };
        let directive = change.directive(current, &author, None)?;
        identity::sign_directive(&directive, &self.operator)
            .map_err(|fault| Failure::internal(fault.to_string()))
    }

    /// Resolves to the new generation when another process changes the channel.
    pub(super) async fn external_change(&mut self) -> u64 {
        loop {
            self.changes.mark_unchanged();
            let agent = self.fleet.nodes().first().map(Node::agent);
            let live = agent.and_then(|agent| agent.live(self.fleet.channel()));
            if let Some(live) = live.filter(|live| live.generation() > self.reported) {
                return live.generation();
            }
            if self.changes.changed().await.is_err() {
                return std::future::pending().await;
            }
        }
    }

    /// Reports a generation created by another process. Times are relative to its signing timestamp, which is
    /// comparable because the `dev` keys are only used on this machine.
    pub(super) async fn report_external(&mut self, generation: u64, report: &Report) {
        self.reported = generation;
        let Ok(agent) = first_agent(self.fleet) else { return };
        let record = agent.channel_record(self.fleet.channel()).await.ok().flatten();
        let channel = Channel::of(self.fleet.channel(), record.as_ref()).ok();
        let steps = channel.iter().flat_map(|channel| &channel.chain);
        let step = steps.into_iter().find(|step| step.generation == generation);
        let signed_ms = step.map_or_else(wall_ms, |step| step.time_ms);
        let since = Duration::from_millis(wall_ms().saturating_sub(signed_ms));
        let started = Instant::now().checked_sub(since).unwrap_or_else(Instant::now);
        let nodes = self.activations(generation, started).await;
        let version = self.live_version().unwrap_or_default();
        let cause =
            step.map_or_else(String::new, |step| format!("{}: {}", step.actor, step.reason));
        report.print(&Step::Activated {
            version: &version,
            generation,
            cause: &cause,
            nodes: &nodes,
        });
    }

    /// Waits until every node serves `generation` or a later one.
    async fn activations(&self, generation: u64, started: Instant) -> Vec<Activation> {
        let waits = self.fleet.nodes().iter().map(|node| async move {
            let active = wait_active(node.agent(), self.fleet.channel(), generation);
            let active = tokio::time::timeout(ACTIVE_TIMEOUT, active).await;
            let after = active.ok().map(|()| started.elapsed());
            Activation { name: node.agent().name().to_owned(), after }
        });
        futures::future::join_all(waits).await
    }
}

fn first_agent(fleet: &Fleet) -> Result<&AgentHandle, Failure> {
    let node = fleet.nodes().first();
    node.map(Node::agent).ok_or_else(|| Failure::internal("the fleet has no node"))
}

async fn wait_active(agent: &AgentHandle, channel: &str, generation: u64) {
    let mut changes = agent.live_changes();
    loop {
        changes.mark_unchanged();
        if agent.live(channel).is_some_and(|live| live.generation() >= generation) {
            return;
        }
        if changes.changed().await.is_err() {
            return std::future::pending().await;
        }
    }
}
