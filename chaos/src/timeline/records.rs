//! Records of the actions of clients, leaders and canaries.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use cairn_gossip::{Directive, NodeId, Rollout, Time};
use cairn_merkle::Digest;
use cairn_types::blocker::Blocker;
use cairn_types::durability::StateKind;
use cairn_types::exit::Exit;

use super::{Line, ProcessId};

/// The proposer of a directive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Writer {
    /// The command with this number.
    Command(u32),
    /// An agent, with `controller.key`.
    Controller(ProcessId),
}

/// A directive that etcd stored, or that an agent accepted as break-glass.
#[derive(Clone, Debug)]
pub struct Write {
    pub decided_at: Time,
    /// Time of the commit.
    pub at: Time,
    pub writer: Writer,
    /// The preceding directive in the chain.
    pub base: Option<Directive>,
    pub directive: Directive,
    /// Digest of the signed directive.
    pub id: Digest,
    /// The purpose of the originating command.
    pub purpose: Purpose,
    /// Index of the write that this one replaces (even if revoked), or of the break-glass rollback that it
    /// reapplies.
    pub parent: Option<usize>,
    /// The channel's rollback history after this write.
    pub line: Line,
    /// Whether the replaced record has a different target version.
    pub changes_version: bool,
    /// Whether etcd or any disk had the target version at admission.
    pub has_content: bool,
}

/// The kinds of commands that C10 restricts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Purpose {
    /// A rollback or an abort that does not name its target.
    Rollback {
        /// The number of the first command with this actor and reason.
        series: u32,
        /// The signing key.
        key: [u8; 32],
        /// The version of `--from`.
        from: Option<Digest>,
    },
    /// A bridge applies the object of the Helm release.
    Apply,
    /// A bridge ends a rollout that the object no longer requests.
    Withdraw,
    #[default]
    Other,
}

/// A change of the Helm release.
#[derive(Clone, Copy, Debug)]
pub struct Revision {
    pub at: Time,
    pub channel: &'static str,
    /// The requested version; `None` after `helm uninstall`.
    pub version: Option<Digest>,
    pub is_override: bool,
    /// Whether a bridge saw it before the next one.
    pub is_seen: bool,
}

/// A kill, an unkill or an expiry.
#[derive(Clone, Debug)]
pub struct KillRecord {
    /// Time of submission.
    pub at: Time,
    /// Digest of the record's body.
    pub id: Digest,
    /// The channel and the rule.
    pub subject: String,
    pub disables: bool,
    /// The operator's `--for`.
    pub lasts: Option<Duration>,
    /// Whether a leader ends a timed kill with it.
    pub is_expiry: bool,
    /// The records that had reached the author's agent, directly or through their successors.
    pub predecessors: BTreeSet<Digest>,
    /// Time at which the signer was revoked, unless the revocation kept this record valid.
    pub revoked_at: Option<Time>,
}

/// A canary rejected a version or failed a gate.
#[derive(Clone, Debug)]
pub struct CanaryFailure {
    pub at: Time,
    pub process: ProcessId,
    pub node: NodeId,
    /// The directive that made the node a canary.
    pub directive: Arc<Directive>,
}

/// A leader's measurement of a metric gate.
#[derive(Clone, Debug)]
pub struct Measurement {
    pub started: Time,
    pub at: Time,
    pub process: ProcessId,
    /// The channel's directive at the start.
    pub directive: Arc<Directive>,
    /// `None` for an empty result.
    pub is_breach: Option<bool>,
}

/// The claim that a command makes by exiting with 0.
#[derive(Clone, Debug)]
pub enum Claim {
    /// A version is live.
    Version {
        digest: Digest,
        /// The step to whose nodes the claim is limited.
        step: Option<Rollout>,
    },
    /// A rule is disabled, or enabled again.
    Kill {
        /// The [`KillRecord::id`].
        id: Digest,
        rule: String,
        /// Whether the rule is disabled.
        off: bool,
    },
}

/// The path by which a rollback reaches the nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rollback {
    /// Through etcd.
    Ordered,
    /// By gossip, bypassing etcd.
    BreakGlass,
}

/// The arguments of `cairn rollout` or `cairn rollback` that decide whether it may change the version.
#[derive(Clone, Copy, Debug)]
pub enum Arguments {
    Rollout { target: Digest, from: Option<Digest>, overrides: bool, has_steps: bool },
    Rollback { to: Option<Digest>, from: Option<Digest>, overrides: bool, break_glass: bool },
}

/// A command's check of its arguments against its agent's record.
#[derive(Clone, Copy, Debug)]
pub struct Attempt {
    pub arguments: Arguments,
    /// The [`Write::id`] of the newest directive that it read.
    pub base: Digest,
    /// Whether it exited without proposing a change or waiting for one.
    pub is_refused: bool,
}

/// A command of an operator, or one request of a bridge.
#[derive(Clone, Debug)]
pub struct Command {
    /// Sequence number, from 1.
    pub number: u32,
    /// The number of the first command with this actor and reason.
    pub series: u32,
    pub purpose: Purpose,
    /// The key holder, command line and agent, for messages.
    pub description: String,
    pub channel: &'static str,
    /// The agent that served the command.
    pub agent: ProcessId,
    pub started: Time,
    pub ended: Time,
    pub exit: Exit,
    /// The error message, if any.
    pub message: String,
    pub attempt: Option<Attempt>,
    /// `None` until the command has resolved its target.
    pub claim: Option<Claim>,
    pub reported_done: Vec<NodeId>,
    /// Set for an immediate rollback to a working, retained version, with a current key within its scope.
    pub rollback: Option<Rollback>,
    /// Whether the target version was missing from the agent's disk at the start.
    pub must_fetch: bool,
}

impl fmt::Display for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Command { number, description, channel, exit, message, .. } = self;
        write!(f, "command {number} ({description}, {channel}) exited with {}", *exit as u8)?;
        if message.is_empty() { Ok(()) } else { write!(f, " ({message})") }
    }
}

#[derive(Clone, Debug)]
pub struct StatusCheck {
    pub at: Time,
    /// The agent that answered.
    pub agent: ProcessId,
    /// The blockers that are also listed as problems, so that the command exits with 3.
    pub blockers: Vec<Blocker>,
    /// The decisions reported as not yet durable.
    pub pending: Vec<StateKind>,
    /// The desired versions of etcd's valid records whose content is in fact not in etcd.
    pub unarchived: Vec<Digest>,
}
