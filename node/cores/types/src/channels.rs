//! `/v1/channels/RULESET/NAME`: the desired state of a channel, its history and its rollout.
//!
//! Each change is a *directive*: a signed desired-state record, whose revision number is its *generation*.

use std::collections::BTreeMap;

use axum::http::StatusCode;
use cairn_gossip::directive::Kind;
pub use cairn_gossip::directive::{NO_MATCH_PLAYED, lacks_matches};
use cairn_gossip::rollout::{CONTROLLER, FULL_SHARE, Slowdown};
use cairn_gossip::{BundleRef, ChannelRecord, Directive, Gates, Limits, SignedDirective};
use cairn_merkle::Digest;
use serde::{Deserialize, Serialize};

use crate::problem::Problem;
use crate::requests::ServiceStats;
pub use crate::signers::Signer;
use crate::signers::{Authorship, SignedBy};

/// `GET /v1/channels`: every channel of the cluster that is not deleted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Channels {
    /// Sorted by name.
    pub channels: Vec<Channel>,
}

/// The state of a channel as this node knows it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Channel {
    /// `<ruleset>/<name>`.
    pub channel: String,
    /// Newest generation, 0 before the first directive.
    pub generation: u64,
    /// The desired version.
    pub version: Option<String>,
    pub digest: Option<Digest>,
    /// The latest directives, newest first. Entries of staged rollouts name their baseline, except for the
    /// newest entry.
    pub chain: Vec<Step>,
    /// The versions that are or were live, the current one first, each once.
    #[serde(default)]
    pub versions: Vec<BundleRef>,
    /// Versions that were rolled back and not released since, latest first.
    #[serde(default)]
    pub quarantined: Vec<Quarantined>,
    /// The running staged rollout.
    #[serde(default)]
    pub rollout: Option<Rollout>,
    /// Whether new releases are blocked.
    #[serde(default)]
    pub frozen: bool,
    /// Whether the key list has a key for the Kubernetes controller (`cairn bridge`).
    #[serde(default)]
    pub has_bridge: bool,
    /// Whether the key list requires that a version's releaser differs from its publisher.
    #[serde(default)]
    pub needs_approval: bool,
    /// Whether the key list no longer authorises this record. The next change starts a new chain.
    #[serde(default)]
    pub revoked: bool,
    /// The name of the publisher's key, for those of `versions` whose publisher is revoked.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub revoked_publishers: BTreeMap<String, String>,
    /// The signers of [`Channel::signed_records`] and of `versions`, as far as the node knows them.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub signed_by: SignedBy,
    /// Whether the channel was deleted. The next change creates it again.
    #[serde(default)]
    pub deleted: bool,
    /// The highest generation that any node has used, or may have used before a restore. The next change must exceed it.
    #[serde(default)]
    pub generation_floor: u64,
    /// Whether `generation_floor` exceeds `generation` only because the channel has not changed since a
    /// restore.
    #[serde(default)]
    pub restored: bool,
    /// The rollback history: the earlier versions, latest first.
    #[serde(default)]
    pub line: Vec<BundleRef>,
    /// The canary version of a rollout that was reverted without quarantine, while `chain` still shows that
    /// rollout.
    #[serde(default)]
    pub withdrawn: Option<BundleRef>,
    /// The rollbacks by operators in `chain`, and those that its directives carry forward, newest first.
    #[serde(default)]
    pub rollbacks: Vec<Rollback>,
    /// The versions on which agents refuse an evaluation that omits an input, latest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub strict: Vec<String>,
    /// Whether a version that is new to the channel joins `strict`. It does not while an agent of the channel runs
    /// release 0.11, which reports no omissions, and whose clients would get the errors when it is upgraded.
    #[serde(default)]
    pub new_is_strict: bool,
    /// Always false. The API never removes a field.
    #[serde(default)]
    pub has_old_agents: bool,
    /// Always true. A 0.11 client takes its absence for an old fleet.
    #[serde(default)]
    pub reads_optional_on_stall: bool,
}

/// A recent rollback.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rollback {
    /// The digest of the rollback's directive.
    pub directive: Digest,
    /// The public key that ran `cairn rollback`. Zero for a rollback by the leader or a bridge.
    pub key: Digest,
    pub actor: String,
    pub reason: String,
    /// Whether the channel is still at the rollback's target, or at an earlier version.
    pub in_effect: bool,
    /// Whether a 0.11 CLI has sent a receipt for it, a signed record that the command succeeded.
    pub reported: bool,
    /// The sequence number of the latest receipt signed by `key`, or 0.
    pub receipt_order: u64,
}

impl Channel {
    /// Returns the versions that are or were fully rolled out, the current one first.
    pub fn stable_versions(&self) -> Vec<BundleRef> {
        let mut versions = self.versions.clone();
        if self.rollout.is_some() {
            versions.retain(|version| Some(version.digest) != self.digest);
        }
        versions
    }

    /// Returns whether agents refuse evaluations that omit an input on `version`, now or once it is released.
    pub fn is_strict(&self, version: &BundleRef) -> bool {
        self.strict.contains(&version.version)
            || (self.new_is_strict && !self.remembers(&version.version))
    }

    /// Returns whether the record shows that a version is or was live.
    pub fn remembers(&self, version: &str) -> bool {
        let mut live = self.versions.iter().chain(&self.line).chain(&self.withdrawn);
        live.any(|one| one.version == version)
            || self.quarantined.iter().any(|one| one.version == version)
    }

    /// Returns the digests of the directives in `chain`, and of the plans and policies that they depend on.
    pub fn signed_records(&self) -> impl Iterator<Item = Digest> {
        self.chain.iter().flat_map(|step| [Some(step.directive), step.plan, step.policy]).flatten()
    }

    /// Returns whether the record must be replaced before all nodes can follow it.
    pub fn needs_signing(&self) -> bool {
        self.revoked || (self.generation_floor > self.generation && !self.restored)
    }

    /// Returns the directive that set the current version, while the chain has it.
    pub fn latest_change(&self) -> Option<&Step> {
        self.chain.iter().find(|step| step.kind != Some(Kind::Continuation))
    }

    /// Returns the default rollback target: the latest earlier version that is not quarantined.
    pub fn previous(&self) -> Option<&BundleRef> {
        unquarantined(&self.line, &self.quarantined).next()
    }

    /// Reads a record that this node has verified.
    ///
    /// # Errors
    /// 500 if the record does not decode.
    pub fn of(name: &str, record: Option<&ChannelRecord>) -> Result<Channel, Problem> {
        let chain = record.into_iter().flat_map(|record| &record.chain);
        let mut chain = Step::list(chain)?;
        let signed = record.into_iter().flat_map(|record| &record.chain);
        // Only the newest rollout can be running. The entry of an ended one names its baseline, so that
        // the chain has no version whose rollout never completed.
        for (step, signed) in chain.iter_mut().zip(signed).skip(1) {
            let directive = Directive::decode(&signed.body).ok();
            if let Some(rollout) = directive.and_then(|directive| directive.rollout) {
                let BundleRef { digest, version, envelope_bytes } = rollout.baseline;
                (step.digest, step.version, step.envelope_bytes) =
                    (digest, version, envelope_bytes);
            }
        }
        let newest = record.and_then(ChannelRecord::newest);
        let directive = newest.and_then(|newest| Directive::decode(&newest.body).ok());
        let quarantined = record.map(ChannelRecord::quarantined).unwrap_or_default();
        let quarantined = quarantined.into_iter().map(Quarantined::from);
        let rollout = directive.as_ref().and_then(|directive| directive.rollout.as_ref());
        let generation = chain.first().map_or(0, |step| step.generation);
        let versions = record.map(ChannelRecord::versions).unwrap_or_default();
        let quarantined: Vec<Quarantined> = quarantined.collect();
        let rollback_history = match directive.as_ref().filter(|directive| directive.format > 1) {
            Some(directive) => directive.line(),
            None => unquarantined(versions.iter().skip(1), &quarantined).cloned().collect(),
        };
        let withdrawn = record.zip(versions.first()).and_then(|(record, live)| {
            let mut older =
                record.chain.iter().skip(1).flat_map(|one| Directive::decode(&one.body));
            let replaced = older.find(|older| older.target != *live)?;
            replaced.rollout.filter(|rollout| rollout.baseline == *live)?;
            unquarantined([&replaced.target], &quarantined).next().cloned()
        });
        Ok(Channel {
            channel: name.to_owned(),
            generation,
            version: versions.first().map(|live| live.version.clone()),
            digest: versions.first().map(|live| live.digest),
            chain,
            versions,
            quarantined,
            rollout: rollout.map(Rollout::from),
            frozen: directive.as_ref().is_some_and(|directive| directive.freeze),
            has_bridge: false,
            needs_approval: false,
            revoked_publishers: BTreeMap::new(),
            signed_by: SignedBy::new(),
            revoked: false,
            line: rollback_history,
            withdrawn,
            rollbacks: Vec::new(),
            strict: directive.as_ref().map(Directive::strict_versions).unwrap_or_default(),
            new_is_strict: false,
            has_old_agents: false,
            reads_optional_on_stall: true,
            deleted: directive.is_some_and(|directive| directive.deleted),
            generation_floor: generation,
            restored: false,
        })
    }
}

fn unquarantined<'a>(
    versions: impl IntoIterator<Item = &'a BundleRef>,
    quarantined: &[Quarantined],
) -> impl Iterator<Item = &'a BundleRef> {
    versions
        .into_iter()
        .filter(|version| quarantined.iter().all(|one| one.digest != version.digest))
}

/// A rolled-back version that is protected against an accidental release.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Quarantined {
    pub version: String,
    pub digest: Digest,
    pub envelope_bytes: u32,
    pub reason: String,
}

impl From<cairn_gossip::Quarantined> for Quarantined {
    fn from(entry: cairn_gossip::Quarantined) -> Quarantined {
        let BundleRef { digest, version, envelope_bytes } = entry.version;
        Quarantined { version, digest, envelope_bytes, reason: entry.reason }
    }
}

/// The plan and the current step of a staged rollout.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rollout {
    /// The baseline, which nodes serve until a step includes them.
    pub from: BundleRef,
    /// The nodes that each step adds: `10%`, `zone=NAME` or `label=NAME`.
    pub steps: Vec<String>,
    /// The current step, from 1.
    pub step: u8,
    /// Time that a step must stay healthy before the next one starts.
    pub bake_ms: u32,
    /// Whether automatic advancement is suspended.
    pub paused: bool,
    /// Number of nodes that may fail without an automatic rollback.
    pub failing_max: u16,
    /// Tolerated rise of a node's evaluation error rate, in basis points.
    pub refused_max: u16,
    /// Maximum p99 evaluation latency, in microseconds.
    pub p99_us_max: Option<u32>,
    /// Hashed with a node's id to determine the step that includes the node.
    pub salt: u64,
    /// The share of a step's nodes that may fail, in basis points.
    pub failing_share: Option<u16>,
    /// Time that a step may be blocked before it counts as stalled; absent for the default.
    pub progress_deadline_ms: Option<u32>,
    /// The successful evaluations that a step's canaries must see before it passes.
    pub evaluations_min: Option<u32>,
    /// The requests that a step's canaries must answer before it passes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub requests_min: Option<u32>,
    /// A request is slow beyond this percentage of its normal 95th percentile.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub slowdown_max: Option<Slowdown>,
    /// Whether the health checks on the canaries' game processes are disabled.
    #[serde(default)]
    pub ignores_games: bool,
    /// The names of the gates on external metrics.
    #[serde(default)]
    pub metric_gates: Vec<String>,
    /// Whether the leader rolls back a step that is stalled.
    #[serde(default)]
    pub rolls_back_on_stall: bool,
    /// The share of nodes, in basis points, that are canaries in every step. The leader raises it to replace
    /// canaries that were lost.
    #[serde(default)]
    pub widened: u16,
}

impl From<&cairn_gossip::Rollout> for Rollout {
    fn from(rollout: &cairn_gossip::Rollout) -> Rollout {
        let Gates { failing_max, error_rate_max, p99_us_max } = rollout.gates;
        Rollout {
            from: rollout.baseline.clone(),
            steps: rollout.steps.iter().map(ToString::to_string).collect(),
            step: rollout.step + 1,
            bake_ms: rollout.bake_ms,
            paused: rollout.paused,
            failing_max,
            refused_max: error_rate_max,
            p99_us_max,
            salt: rollout.salt,
            failing_share: rollout.limits.failing_share,
            progress_deadline_ms: rollout.limits.progress_deadline_ms,
            evaluations_min: rollout.limits.evaluations_min,
            requests_min: rollout.limits.requests_min,
            slowdown_max: rollout.limits.slowdown_max,
            ignores_games: rollout.limits.ignores_games,
            metric_gates: rollout.limits.metric_gates.iter().cloned().collect(),
            rolls_back_on_stall: rollout.limits.rolls_back_on_stall,
            widened: rollout.widened,
        }
    }
}

impl Rollout {
    /// Converts to the form that directives store.
    pub fn to_plan(&self) -> Result<cairn_gossip::Rollout, String> {
        let (failing_max, error_rate_max) = (self.failing_max, self.refused_max);
        Ok(cairn_gossip::Rollout {
            baseline: self.from.clone(),
            steps: self.steps.iter().map(|step| step.parse()).collect::<Result<_, String>>()?,
            step: self.step.saturating_sub(1),
            salt: self.salt,
            bake_ms: self.bake_ms,
            gates: Gates { failing_max, error_rate_max, p99_us_max: self.p99_us_max },
            paused: self.paused,
            limits: Limits {
                failing_share: self.failing_share,
                progress_deadline_ms: self.progress_deadline_ms,
                evaluations_min: self.evaluations_min,
                requests_min: self.requests_min,
                slowdown_max: self.slowdown_max,
                ignores_games: self.ignores_games,
                metric_gates: self.metric_gates.iter().cloned().collect(),
                rolls_back_on_stall: self.rolls_back_on_stall,
            },
            widened: self.widened,
        })
    }

    #[must_use]
    pub fn step_label(&self) -> String {
        let step = self.steps.get(usize::from(self.step.saturating_sub(1)));
        format!("step {} of {} ({})", self.step, self.steps.len(), step.map_or("?", String::as_str))
    }
}

/// One generation of a channel.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Step {
    /// Position in the history.
    pub generation: u64,
    /// Absent if the node lacks the preceding generation.
    #[serde(default)]
    pub kind: Option<Kind>,
    /// Digest of the directive, by which its successor refers to it.
    pub directive: Digest,
    /// The version that the directive made live.
    pub version: String,
    pub digest: Digest,
    pub envelope_bytes: u32,
    /// The user or system that requested the change.
    pub actor: String,
    /// The program that wrote the directive.
    pub writer: String,
    pub reason: String,
    /// The time of the change, by the writer's clock.
    pub time_ms: u64,
    /// Whether the directive bypassed the coordinator.
    pub break_glass: bool,
    /// Whether the channel is frozen as of this generation.
    #[serde(default)]
    pub frozen: bool,
    /// If the leader wrote this directive, the directive that defined the rollout plan which it executes.
    #[serde(default)]
    pub plan: Option<Digest>,
    /// The operator's policy under which the Kubernetes controller signed the directive.
    #[serde(default)]
    pub policy: Option<Digest>,
    /// In a staged rollout, the step's number and the nodes that it added.
    #[serde(default)]
    pub step: Option<String>,
    /// In a staged rollout, [`Rollout::failing_max`] unless it is 0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failing_max: Option<u16>,
    /// In a staged rollout, [`Rollout::failing_share`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failing_share: Option<u16>,
    /// The key that signed the directive. Unlike `actor`, the signer cannot choose this.
    pub signer: Option<Signer>,
    /// The key that signed `plan`.
    pub plan_signer: Option<Signer>,
    /// The origin of `version`. Only a [`History`] has all of it.
    #[serde(flatten)]
    pub authorship: Authorship,
}

impl Step {
    /// Names the author of the change. The `actor` of the leader's steps is that of their plan.
    pub fn author(&self) -> &str {
        if self.writer == CONTROLLER { "the leader" } else { &self.actor }
    }

    /// Names the signing key. The leader's steps also name the key that started the rollout.
    pub fn signed_by(&self) -> Option<String> {
        let signer = self.signer.as_ref()?;
        Some(match &self.plan_signer {
            Some(planner) => format!("{signer} for {planner}"),
            None => signer.to_string(),
        })
    }

    /// Returns how many of `nodes` the step's staged rollout allows to fail.
    pub fn failing_allowed(&self, nodes: usize) -> usize {
        let by_share =
            nodes * usize::from(self.failing_share.unwrap_or(0)) / usize::from(FULL_SHARE);
        by_share.max(self.failing_max.unwrap_or(0).into())
    }

    /// Reads verified directives, newest first.
    ///
    /// # Errors
    /// 500 if one does not decode.
    pub fn list<'a>(
        all: impl IntoIterator<Item = &'a SignedDirective>,
    ) -> Result<Vec<Step>, Problem> {
        let decode = |signed: &'a SignedDirective| {
            let directive = Directive::decode(&signed.body).map_err(|fault| {
                Problem::of(StatusCode::INTERNAL_SERVER_ERROR, "corrupt", "a record is corrupt")
                    .detail(fault.to_string())
            });
            directive.map(|directive| (signed, directive))
        };
        let all = all.into_iter().map(decode).collect::<Result<Vec<_>, _>>()?;
        let steps = all.iter().enumerate().map(|(index, (signed, directive))| {
            let before =
                all.get(index + 1).filter(|one| Some(one.0.digest()) == directive.previous);
            let kind = Kind::of(directive, before.map(|(_, before)| before));
            Step::of(signed, directive.clone(), kind)
        });
        Ok(steps.collect())
    }

    fn of(signed: &SignedDirective, directive: Directive, kind: Option<Kind>) -> Step {
        let plan = directive.plan.as_ref().and_then(|plan| Directive::decode(&plan.body).ok());
        let delegation = plan.and_then(|plan| plan.delegation).or(directive.delegation);
        let rollout = directive.rollout.as_ref().map(Rollout::from);
        Step {
            policy: delegation.map(|delegation| Digest::of(&delegation.policy.body)),
            signer: Signer::of(&signed.key),
            plan_signer: directive.plan.as_deref().and_then(|plan| Signer::of(&plan.key)),
            authorship: Authorship { revision: directive.lineage.revision, publisher: None },
            kind,
            generation: directive.generation,
            directive: signed.digest(),
            version: directive.target.version,
            digest: directive.target.digest,
            envelope_bytes: directive.target.envelope_bytes,
            actor: directive.actor,
            writer: directive.writer,
            reason: directive.reason,
            time_ms: directive.time_ms,
            break_glass: directive.break_glass,
            frozen: directive.freeze,
            plan: directive.plan.map(|plan| plan.digest()),
            failing_max: rollout.as_ref().map(|rollout| rollout.failing_max).filter(|max| *max > 0),
            failing_share: rollout.as_ref().and_then(|rollout| rollout.failing_share),
            step: rollout.as_ref().map(Rollout::step_label),
        }
    }
}

/// The response to an accepted proposal.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Proposed {
    /// `<ruleset>/<name>`.
    pub channel: String,
    pub generation: u64,
}

/// A channel's history, as stored on one node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct History {
    /// `<ruleset>/<name>`.
    pub channel: String,
    /// The generations that the node has received, newest first; at most 1,000.
    pub generations: Vec<Step>,
    /// The kills and unkills, newest first. Only controllers record them.
    #[serde(default)]
    pub kills: Vec<crate::kills::KillEvent>,
}

/// The status of a staged rollout.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Progress {
    /// `<ruleset>/<name>`.
    pub channel: String,
    pub generation: u64,
    /// The version being rolled out, or else the live version.
    pub version: Option<String>,
    /// `None` if no staged rollout is running.
    pub rollout: Option<Rollout>,
    pub state: StepState,
    /// An explanation of `state`.
    pub detail: String,
    /// Whether the step has exceeded its progress deadline.
    #[serde(default)]
    pub stalled: bool,
    /// Every live node of the channel.
    pub nodes: Vec<Node>,
    /// The programs that use the request scope.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub services: Vec<ServiceStats>,
}

/// The state of a rollout's current step.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum StepState {
    /// The canaries are healthy.
    #[serde(rename = "holds")]
    Baking,
    /// The step is to be rolled back.
    #[serde(rename = "fails")]
    Failed,
    /// No staged rollout is running.
    #[serde(rename = "none")]
    Idle,
    /// Also stands for a value from a newer agent.
    #[serde(rename = "waits", other)]
    Blocked,
}

/// A node in a staged rollout.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Node {
    pub name: String,
    /// `outside` (on the baseline), `silent` (no report), `coming` (not active yet), `pending` (a server is
    /// busy), `pinned` (its games use other versions), `active` or `failed`.
    pub stage: String,
    /// The reason why the node failed or blocks the step.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
}
