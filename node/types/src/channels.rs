//! `/v1/channels/RULESET/NAME`: the desired state of a channel, its history and its rollout.

use axum::http::StatusCode;
use cairn_bundle::key::PublicKey;
use cairn_gossip::{BundleRef, ChannelRecord, Directive, Gates, Limits, SignedDirective};
use cairn_merkle::Digest;
use serde::{Deserialize, Serialize};

use crate::problem::Problem;

/// `GET /v1/channels`: every channel of the cluster that is not deleted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Channels {
    /// In order of their names.
    pub channels: Vec<Channel>,
}

/// The state of a channel as this node knows it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Channel {
    /// `<ruleset>/<name>`.
    pub channel: String,
    /// Newest generation, 0 before the first directive.
    pub generation: u64,
    /// What should be live.
    pub version: Option<String>,
    /// Its digest.
    pub digest: Option<Digest>,
    /// The last directives, newest first. Of releases in steps but the newest one they name the version
    /// that the other nodes were on.
    pub chain: Vec<Step>,
    /// The versions that are or were live, the present one first, each once.
    #[serde(default)]
    pub versions: Vec<BundleRef>,
    /// Versions that were gone back from and not made live since, the latest first.
    #[serde(default)]
    pub quarantined: Vec<Quarantined>,
    /// The release in steps that is under way.
    #[serde(default)]
    pub rollout: Option<Rollout>,
    /// Whether no new version is taken.
    #[serde(default)]
    pub frozen: bool,
    /// Whether a bridge has a key.
    #[serde(default)]
    pub has_bridge: bool,
    /// Whether the key list no longer authorises this record. The next change starts a new chain.
    #[serde(default)]
    pub revoked: bool,
    /// Whether the channel was deleted. The next change creates it again.
    #[serde(default)]
    pub deleted: bool,
    /// The highest generation that any node has used, or may have used before a restore. The next change must exceed it.
    #[serde(default)]
    pub generation_floor: u64,
    /// Whether the floor is above the record only because nothing was decided since a restore.
    #[serde(default)]
    pub restored: bool,
    /// The earlier versions of the line, latest first. Absent if the fleet cannot record it: this agent is older than
    /// 0.6, or some member is older than 0.2.
    #[serde(default)]
    pub line: Option<Vec<BundleRef>>,
    /// The version of a rollout that returned to the live version without quarantine, while `chain` shows that.
    #[serde(default)]
    pub withdrawn: Option<BundleRef>,
    /// The rollbacks in `chain` whose commands send a receipt, newest first.
    #[serde(default)]
    pub rollbacks: Vec<Rollback>,
    /// Whether some member is older than 0.6, and so knows only `versions` as targets of a bridge's rollback.
    #[serde(default)]
    pub has_old_agents: bool,
}

/// A recent rollback, and the outcome of its command.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rollback {
    /// The digest of its directive.
    pub directive: Digest,
    /// The public key that signed it.
    pub key: Digest,
    /// Its actor.
    pub actor: String,
    /// Its reason.
    pub reason: String,
    /// Whether the channel is still at its target, or further back.
    pub in_effect: bool,
    /// Whether its command reported success.
    pub reported: bool,
    /// The order that the key's next receipt must exceed.
    pub receipt_order: u64,
}

impl Channel {
    /// The versions that are or were live on the whole channel, the present one first.
    pub fn standing(&self) -> Vec<BundleRef> {
        let mut versions = self.versions.clone();
        if self.rollout.is_some() {
            versions.retain(|version| Some(version.digest) != self.digest);
        }
        versions
    }

    /// Whether the record must be replaced before all nodes can follow it.
    pub fn needs_signing(&self) -> bool {
        self.revoked || (self.generation_floor > self.generation && !self.restored)
    }

    /// The earlier versions of the line, latest first.
    pub fn line(&self) -> Vec<&BundleRef> {
        match &self.line {
            Some(line) => line.iter().collect(),
            None => good(self.versions.iter().skip(1), &self.quarantined).collect(),
        }
    }

    /// The target of a plain rollback: the latest earlier version of the line that is not quarantined.
    pub fn before(&self) -> Option<&BundleRef> {
        good(self.line(), &self.quarantined).next()
    }

    /// Reads a record that this node has verified.
    ///
    /// # Errors
    /// 500 when it does not decode after all.
    pub fn of(name: &str, record: Option<&ChannelRecord>) -> Result<Channel, Problem> {
        let chain = record.into_iter().flat_map(|record| &record.chain);
        let mut chain = chain.map(Step::of).collect::<Result<Vec<_>, _>>()?;
        let signed = record.into_iter().flat_map(|record| &record.chain);
        // Only the newest release may be under way. The command line of the first release finds its way
        // back in this list: it must not lead to what never got through its steps.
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
        let quarantined = quarantined.into_iter().map(|one| Quarantined {
            version: one.version.version,
            digest: one.version.digest,
            envelope_bytes: one.version.envelope_bytes,
            reason: one.reason,
        });
        let rollout = directive.as_ref().and_then(|directive| directive.rollout.as_ref());
        let generation = chain.first().map_or(0, |step| step.generation);
        let versions = record.map(ChannelRecord::versions).unwrap_or_default();
        let quarantined: Vec<Quarantined> = quarantined.collect();
        let line = match directive.as_ref().filter(|directive| directive.format > 1) {
            Some(directive) => directive.line(),
            None => good(versions.iter().skip(1), &quarantined).cloned().collect(),
        };
        let withdrawn = record.zip(versions.first()).and_then(|(record, live)| {
            let mut older =
                record.chain.iter().skip(1).flat_map(|one| Directive::decode(&one.body));
            let left = older.find(|older| older.target != *live)?;
            left.rollout.filter(|rollout| rollout.baseline == *live)?;
            good([&left.target], &quarantined).next().cloned()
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
            revoked: false,
            line: Some(line),
            withdrawn,
            rollbacks: Vec::new(),
            has_old_agents: false,
            deleted: directive.is_some_and(|directive| directive.deleted),
            generation_floor: generation,
            restored: false,
        })
    }
}

/// Those of `versions` that are not quarantined.
fn good<'a>(
    versions: impl IntoIterator<Item = &'a BundleRef>,
    quarantined: &[Quarantined],
) -> impl Iterator<Item = &'a BundleRef> {
    versions
        .into_iter()
        .filter(|version| quarantined.iter().all(|one| one.digest != version.digest))
}

/// A version that is not made live by mistake.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Quarantined {
    /// Its version.
    pub version: String,
    /// Its digest.
    pub digest: Digest,
    /// Bytes of its envelope.
    pub envelope_bytes: u32,
    /// Why it was gone back from.
    pub reason: String,
}

/// How a version goes through a channel, step by step.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rollout {
    /// What nodes stay on until their step comes.
    pub from: BundleRef,
    /// Whom each step adds: `10%`, `zone=NAME` or `label=NAME`.
    pub steps: Vec<String>,
    /// The step in force, from 1.
    pub step: u8,
    /// How long a step must hold before the next one.
    pub bake_ms: u32,
    /// Whether no further step is taken.
    pub paused: bool,
    /// Nodes that may fail before it goes back by itself.
    pub failing_max: u16,
    /// Evaluations that a node may refuse beyond those before, of 10,000.
    pub refused_max: u16,
    /// What 99 of 100 evaluations may take, in microseconds.
    pub p99_us_max: Option<u32>,
    /// Decides with a node's id when its step comes.
    pub salt: u64,
    /// The share of a step's nodes that may fail, of 10,000.
    pub failing_share: Option<u16>,
    /// How long a step may spend not baking before it is stalled; absent for the default.
    pub progress_deadline_ms: Option<u32>,
    /// The successful evaluations that a step's canaries must see before it passes.
    pub evaluations_min: Option<u32>,
    /// Whether the game gates are off.
    #[serde(default)]
    pub ignores_games: bool,
    /// The share of nodes, of 10,000, that the leader included to replace canaries.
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
            ignores_games: rollout.limits.ignores_games,
            widened: rollout.widened,
        }
    }
}

impl Rollout {
    /// As a directive has it.
    ///
    /// # Errors
    /// A step that does not read.
    pub fn planned(&self) -> Result<cairn_gossip::Rollout, String> {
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
                ignores_games: self.ignores_games,
            },
            widened: self.widened,
        })
    }

    /// The step in force, for people.
    #[must_use]
    pub fn shown(&self) -> String {
        let step = self.steps.get(usize::from(self.step.saturating_sub(1)));
        format!("step {} of {} ({})", self.step, self.steps.len(), step.map_or("?", String::as_str))
    }
}

/// One generation of a channel.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Step {
    /// Position in the history.
    pub generation: u64,
    /// Digest of the directive: what the next one names as its predecessor.
    pub directive: Digest,
    /// The version that it made live.
    pub version: String,
    /// Its digest.
    pub digest: Digest,
    /// Bytes of its envelope.
    pub envelope_bytes: u32,
    /// Who asked for it.
    pub actor: String,
    /// Which program wrote it.
    pub writer: String,
    /// Why.
    pub reason: String,
    /// When, by the writer's clock.
    pub time_ms: u64,
    /// Whether it went straight into gossip.
    pub break_glass: bool,
    /// Whether the channel takes no new version from here on.
    #[serde(default)]
    pub frozen: bool,
    /// The directive of an operator that whoever leads carried on with this one.
    #[serde(default)]
    pub plan: Option<Digest>,
    /// The operator's policy under which somebody else signed it.
    #[serde(default)]
    pub policy: Option<Digest>,
    /// In a release in steps: which one, and whom it added.
    #[serde(default)]
    pub step: Option<String>,
    /// The key that signed it. Unlike `actor`, the signer cannot choose this.
    pub signer: Option<Signer>,
    /// The key that signed `plan`.
    pub plan_signer: Option<Signer>,
}

/// A key that signed a directive.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Signer {
    /// The key's id.
    pub id: String,
    /// Its name in the key list, also after a revocation; absent if the list does not have it.
    pub name: Option<String>,
}

impl Signer {
    fn of(signed: &SignedDirective) -> Option<Signer> {
        let id = PublicKey::from_bytes(&signed.key).ok()?.id().to_string();
        Some(Signer { id, name: None })
    }
}

impl Step {
    /// Reads a directive that this node has verified.
    ///
    /// # Errors
    /// 500 when it does not decode after all.
    pub fn of(signed: &SignedDirective) -> Result<Step, Problem> {
        let directive = Directive::decode(&signed.body).map_err(|fault| {
            Problem::of(StatusCode::INTERNAL_SERVER_ERROR, "corrupt", "a record is corrupt")
                .detail(fault.to_string())
        })?;
        let plan = directive.plan.as_ref().and_then(|plan| Directive::decode(&plan.body).ok());
        let mandate = plan.and_then(|plan| plan.delegation).or(directive.delegation);
        Ok(Step {
            policy: mandate.map(|mandate| Digest::of(&mandate.policy.body)),
            signer: Signer::of(signed),
            plan_signer: directive.plan.as_deref().and_then(Signer::of),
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
            step: directive.rollout.map(|rollout| Rollout::from(&rollout).shown()),
        })
    }
}

/// What a proposal led to.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Proposed {
    /// `<ruleset>/<name>`.
    pub channel: String,
    /// The generation that is now on record.
    pub generation: u64,
}

/// What a node remembers of a channel.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct History {
    /// `<ruleset>/<name>`.
    pub channel: String,
    /// Every generation that the node heard of, newest first: at most a thousand.
    pub generations: Vec<Step>,
}

/// How a release in steps does.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Progress {
    /// `<ruleset>/<name>`.
    pub channel: String,
    /// Its generation.
    pub generation: u64,
    /// The version that it brings; without a release, what is live.
    pub version: Option<String>,
    /// None when no release in steps is under way.
    pub rollout: Option<Rollout>,
    /// `holds` (the next step comes when this one has held for its time), `waits`, `fails` (it goes
    /// back), or `none`.
    pub state: String,
    /// Why.
    pub detail: String,
    /// Whether the step has exceeded its progress deadline.
    #[serde(default)]
    pub stalled: bool,
    /// Every live node of the channel.
    pub nodes: Vec<Node>,
}

/// A node in a release in steps.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Node {
    /// Its name for people.
    pub name: String,
    /// `outside` (its step has not come), `silent`, `coming`, `active` or `failed`.
    pub stage: String,
    /// Why it failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
}
