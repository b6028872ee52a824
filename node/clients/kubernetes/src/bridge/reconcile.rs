//! Reconciles one generation of an object: applies its spec once and reports progress in its status.

use std::sync::Arc;
use std::time::{Duration, Instant};

use cairn_bridge::{Action, Attempt, Ledger, Origin, Report, Request, refusal, report};
use cairn_client::signer::Signer;
use cairn_client::{channel, directive};
use cairn_control::command::Change;
use cairn_gossip::BundleRef;
use cairn_merkle::Digest;
use cairn_types::channels::{Channel, History, Step};
use cairn_types::clock::wall_ms;
use cairn_types::failure::Failure;
use cairn_types::health::Refusal;
use cairn_types::status::Status;
use cairn_types::versions::Versions;
use tokio::sync::watch::Receiver;
use tokio::time::sleep;

use super::breaks::BreakingCheck;
use super::object::{RulesetRelease, Spec};
use super::retry::{Throttle, WARNING_GRACE};
use super::status::{StatusWriter, queued_ms};
use super::{Bridge, Shared, findings};

/// Bounds of the polling interval, which is a quarter of the time since the object changed or was released.
const POLL_MIN: Duration = Duration::from_millis(20);
const POLL_MAX: Duration = Duration::from_secs(1);
/// Maximum polling interval in steady state.
const SETTLED_MAX: Duration = Duration::from_secs(5);

struct Reconciliation {
    shared: Arc<Shared>,
    attempt: Attempt,
    breaks: BreakingCheck,
    changed_at: Instant,
    history: Vec<Step>,
    /// The channel's newest directive when `history` was read.
    history_at: Option<Digest>,
    /// Whether the agent was the leader at the last poll.
    is_leader: bool,
    /// Whether the agent may list the object as refused.
    may_be_listed: bool,
}

/// Runs until it is cancelled. `updates` carries the changes of the object's status and metadata.
pub(super) async fn run(shared: Arc<Shared>, updates: Receiver<RulesetRelease>) {
    let attempt = Attempt::new(queued_ms(&updates.borrow()).unwrap_or_else(wall_ms));
    let mut this = Reconciliation {
        shared,
        attempt,
        breaks: BreakingCheck::default(),
        changed_at: Instant::now(),
        history: Vec::new(),
        history_at: None,
        is_leader: false,
        may_be_listed: true,
    };
    let (mut writer, mut warnings) = (StatusWriter::new(), Throttle::with_grace(WARNING_GRACE));
    loop {
        let mut object = updates.borrow().clone();
        this.restore_pruned_gates(&mut object).await;
        let mut ledger = object.ledger();
        let report = this.poll(&object, &mut ledger).await.unwrap_or_else(|report| report);
        this.shared.record_attempt(&object.metadata.name);
        // The status may never show a tentative report, so the log must.
        if report.is_tentative && warnings.on_failure() {
            let (object, reason, error) = (&object.metadata.name, report.reason, &report.message);
            tracing::warn!(object, reason, error, "cannot reconcile an object");
        }
        let newest = updates.borrow().clone();
        let (queued_ms, mut shown) = (this.attempt.queued_ms(), report.clone());
        if let Some(pruning) = this.shared.bridge.server.health().pruning(&object.metadata.name) {
            shown.message = format!("{}. Warning: {pruning}", shown.message);
        }
        writer
            .update(&this.shared.bridge.server, &newest, &shown, ledger, queued_ms, this.is_leader)
            .await;
        this.list_refusal(&object, &report).await;
        let is_idle = report.is_settled() && !writer.is_waiting();
        let limit = if is_idle { SETTLED_MAX } else { POLL_MAX };
        sleep((this.changed_at.elapsed() / 4).clamp(POLL_MIN, limit)).await;
    }
}

impl Reconciliation {
    /// Reads the spec again if its strategy would be refused. For a moment after a CRD upgrade, open watches
    /// still prune fields by the old schema, and they never repeat the event.
    async fn restore_pruned_gates(&self, object: &mut RulesetRelease) {
        if let Ok(spec) = &object.spec
            && matches!(object.request(spec, None).strategy, Some(Err(_)))
            && let Ok(Some(stored)) = self.shared.bridge.server.object(&object.metadata.name).await
            && stored.change_id() == object.change_id()
        {
            object.spec = stored.spec;
        }
    }

    /// Keeps a lasting refusal among the agent's findings.
    async fn list_refusal(&mut self, object: &RulesetRelease, report: &Report) {
        let Report { reason, message, is_tentative, .. } = report;
        let reason = report.is_lasting_refusal().then(|| {
            // The fixes that follow would be cut off, and the object has them.
            format!("{reason}: {}", message.split("; ").next().unwrap_or_default())
        });
        let is_due = !is_tentative && (self.may_be_listed || reason.is_some());
        let Some((channel, _)) = object.requested().filter(|_| is_due) else { return };
        self.may_be_listed = reason.is_some();
        let Origin { namespace, name, .. } = object.origin();
        let refusal =
            Refusal { channel: channel.to_owned(), object: format!("{namespace}/{name}"), reason };
        findings::send(&self.shared.bridge.agent, &refusal).await;
    }

    /// Releases the object's version if that is due, and reports the fleet's progress or the obstacle.
    async fn poll(
        &mut self,
        object: &RulesetRelease,
        ledger: &mut Ledger,
    ) -> Result<Report, Report> {
        // The deletion raises the generation, which must not release the version again.
        if object.is_deleted() {
            return Err(Report::waiting("Deleting", "the object's deletion waits for a finalizer"));
        }
        let spec = object.spec.as_ref().map_err(|spec| Report::unreadable(&spec.error))?;
        if object.is_handled() {
            self.attempt.mark_handled();
        }
        let tentative = |failure: Failure| Report { is_tentative: true, ..failure.into() };
        let status: Status =
            self.shared.bridge.agent.read("/v1/status").await.map_err(tentative)?;
        let current =
            channel::read(&self.shared.bridge.agent, &spec.channel).await.map_err(tentative)?;
        self.is_leader = status.coordinator.leader.as_ref() == Some(&status.node);
        let request = object.request(spec, None);
        let is_due = self.attempt.is_due(
            (&request, ledger),
            &self.shared.site(),
            &current,
            &status,
            wall_ms(),
        )?;
        self.read_history(&current).await;
        ledger.mark_seen(&current);
        let request = self.with_policy(request, &current);
        let explain = |report, history: &[Step]| {
            let report = ledger.explain(report, &request, (&current, history), &status);
            request.explain(report, &current, &status)
        };
        let progress = report((&current, &self.history), &status, spec.desired_version());
        let progress = explain(progress, &self.history);
        if !is_due {
            return Ok(progress);
        }
        let action = ledger.action(&request, (&current, &self.history), &status);
        let action = action.inspect_err(|_| self.history_at = None)?;
        match self.release(object, spec, &action, &current, &status).await {
            Ok(Some(generation)) => {
                self.attempt.on_released(generation);
                self.changed_at = Instant::now();
                Ok(Report::waiting("Converging", format!("wrote generation {generation}")))
            }
            Ok(None) => {
                self.attempt.on_no_change(&status);
                Ok(progress)
            }
            Err(refusal) => {
                let refusal = explain(refusal, &self.history);
                Ok(Report { nodes: progress.nodes.filter(|_| refusal.is_stalled), ..refusal })
            }
        }
    }

    /// Gives a request the steps of the bridge's policy, for the command that would release its version.
    fn with_policy(&self, request: Request, current: &Channel) -> Request {
        let is_live = current.version.as_ref() == Some(&request.version);
        let signer = (!is_live).then(|| Signer::open(&self.shared.bridge.keys).ok()).flatten();
        let policy = signer.and_then(|signer| signer.strategy());
        Request { strategy: policy.map(Ok).or(request.strategy), ..request }
    }

    /// Reads the channel's history after each directive. A failure must not hold back a rollback.
    async fn read_history(&mut self, current: &Channel) {
        let newest = current.chain.first().map(|step| step.directive);
        if self.history_at != newest {
            let path = format!("/v1/channels/{}/history", current.channel);
            (self.history, self.history_at) = match self.shared.bridge.agent.read(&path).await {
                Ok(History { generations, .. }) => (generations, newest),
                Err(failure) => {
                    tracing::debug!(error = failure.message, "cannot read the channel's history");
                    (Vec::new(), None)
                }
            };
        }
    }

    /// Submits the object's directive and returns its generation; `None` if the channel needs no change.
    async fn release(
        &mut self,
        object: &RulesetRelease,
        spec: &Spec,
        action: &Action,
        current: &Channel,
        status: &Status,
    ) -> Result<Option<u64>, Report> {
        let Bridge { server, agent, keys } = &self.shared.bridge;
        let policy = Signer::open(keys)?.strategy();
        let request = object.request(spec, policy.as_ref());
        let change = match action {
            Action::Stay => return Ok(None),
            Action::Undo(change) => (**change).clone(),
            Action::Apply => {
                let (target, revision) = self.target(current, spec.desired_version()).await?;
                let change = request.change(current, status, target, policy, channel::seed())?;
                let Some(change) = change else { return Ok(None) };
                Change { revision, ..change }
            }
        };
        let release = (&change.target, change.rollout.is_some());
        self.breaks.check(agent, (current, status), release, spec.allow_breaking).await?;
        // The watch may be behind, and an outdated object must not replace a newer one's version.
        let newest = server.object(&object.metadata.name).await;
        let newest = newest.map_err(|error| Report::tentative("Unreachable", error.to_string()))?;
        if newest.is_none_or(|newest| newest.change_id() != object.change_id()) {
            return Err(Report::tentative("Outdated", "the object was changed in the meantime"));
        }
        let author = self.shared.site().author(&change, object.actor(), &request, wall_ms());
        let prepared = directive::prepare(agent, Some(keys), current, &change, &author).await?;
        let refused = |failure| refusal(failure, current, &change, spec.allow_breaking);
        let generation = prepared.submit(agent).await.map_err(refused)?.generation;
        let (channel, version) = (&current.channel, change.target.version);
        tracing::info!(channel, generation, version, object = object.metadata.name, "released");
        Ok(Some(generation))
    }

    /// Looks up a published version and its revision. Versions in the channel's record resolve without the coordinator.
    async fn target(
        &self,
        current: &Channel,
        desired: &str,
    ) -> Result<(BundleRef, Option<String>), Report> {
        if let Some(known) =
            current.versions.iter().chain(&current.line).find(|known| known.version == desired)
        {
            return Ok((known.clone(), None));
        }
        let path = format!("/v1/versions?channel={}", current.channel);
        let published: Versions = self.shared.bridge.agent.read(&path).await?;
        let found = published.versions.into_iter().find(|known| known.version == desired);
        found
            .map(|found| {
                let (digest, envelope_bytes) = (found.digest, found.envelope_bytes);
                (
                    BundleRef { digest, version: found.version, envelope_bytes },
                    found.authorship.revision,
                )
            })
            .ok_or_else(|| {
                let message =
                    format!("version {desired} of {} is not published", published.ruleset);
                Report::waiting("NotPublished", message)
            })
    }
}
