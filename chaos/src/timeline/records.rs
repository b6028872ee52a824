//! What clients, leaders and canaries did during a run.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;

use cairn_gossip::{Directive, NodeId, Rollout, Time};
use cairn_merkle::Digest;
use cairn_types::blocker::Blocker;
use cairn_types::durability::Decisions;
use cairn_types::exit::Exit;

use super::{Line, ProcessId};

/// Who proposed a directive.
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
    /// When it was decided.
    pub decided: Time,
    /// When it was stored.
    pub at: Time,
    /// By whom.
    pub writer: Writer,
    /// The directive that it follows in its chain.
    pub base: Option<Directive>,
    /// The directive.
    pub directive: Directive,
    /// Its digest.
    pub id: Digest,
    /// The purpose of its command.
    pub purpose: Purpose,
    /// The index of the write that it replaces, even in a revoked record, or of the break-glass that it reapplies.
    pub parent: Option<usize>,
    /// The channel's line afterwards.
    pub line: Line,
    /// Whether the record that it replaces desires another version.
    pub changes_version: bool,
    /// Whether etcd or some disk had its version when it was admitted.
    pub has_content: bool,
}

/// The kinds of commands that C10 restricts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Purpose {
    /// A rollback or an abort that does not name its target.
    Back {
        /// The number of the first command with this actor and reason.
        series: u32,
        /// Its key.
        key: [u8; 32],
        /// The version of `--from`.
        from: Option<Digest>,
    },
    /// A bridge applies the object of the Helm release.
    Apply,
    /// A bridge ends a rollout that the object no longer asks for.
    Withdraw,
    /// Anything else.
    #[default]
    Other,
}

/// A change of the Helm release.
#[derive(Clone, Copy, Debug)]
pub struct Revision {
    /// When.
    pub at: Time,
    /// Its channel.
    pub channel: &'static str,
    /// The version that its object asks for; `None` after `helm uninstall`.
    pub version: Option<Digest>,
}

/// A kill, an unkill or an expiry.
#[derive(Clone, Debug)]
pub struct KillRecord {
    /// When it was submitted.
    pub at: Time,
    /// The digest of its body.
    pub id: Digest,
    /// Whether it disables its rule.
    pub off: bool,
    /// The records that had reached its author's agent, directly or through their successors.
    pub saw: BTreeSet<Digest>,
    /// When its signer was revoked without keeping it.
    pub revoked: Option<Time>,
}

/// A canary rejected a version or failed a gate.
#[derive(Clone, Debug)]
pub struct CanaryFailure {
    /// When.
    pub at: Time,
    /// The canary's run.
    pub process: ProcessId,
    /// Its id.
    pub node: NodeId,
    /// The directive that made it a canary.
    pub directive: Arc<Directive>,
}

/// What a command asserts by exiting with 0.
#[derive(Clone, Debug)]
pub enum Claim {
    /// A version is live.
    Version {
        /// Which.
        digest: Digest,
        /// The step to whose nodes the claim is limited.
        step: Option<Rollout>,
    },
    /// A rule is disabled, or enabled again.
    Kill {
        /// The [`KillRecord::id`].
        id: Digest,
        /// Which rule.
        rule: String,
        /// Whether it is disabled.
        off: bool,
    },
}

/// How a rollback reaches the nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rollback {
    /// Through etcd.
    Ordered,
    /// Past etcd.
    BreakGlass,
}

/// A command of an operator, or one request of a bridge.
#[derive(Clone, Debug)]
pub struct Command {
    /// Its number, from 1.
    pub number: u32,
    /// The number of the first command with this actor and reason.
    pub series: u32,
    /// Its kind.
    pub purpose: Purpose,
    /// Who ran what.
    pub line: String,
    /// Its channel.
    pub channel: &'static str,
    /// The agent that it used.
    pub agent: ProcessId,
    /// When it started.
    pub started: Time,
    /// When it exited.
    pub ended: Time,
    /// Its exit code.
    pub exit: Exit,
    /// Its error message.
    pub message: String,
    /// What it names, once that is known.
    pub claim: Option<Claim>,
    /// The nodes that it reported as done.
    pub counted: Vec<NodeId>,
    /// Set if it rolls back at once to a working, retained version, with a current key within its scope.
    pub rollback: Option<Rollback>,
    /// Whether its version was not on its agent's disk when it started.
    pub must_fetch: bool,
}

impl fmt::Display for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Command { number, line, channel, exit, message, .. } = self;
        write!(f, "command {number} ({line}, {channel}) exited with {}", *exit as u8)?;
        if message.is_empty() { Ok(()) } else { write!(f, " ({message})") }
    }
}

/// The answer to `status --check`.
#[derive(Clone, Debug)]
pub struct StatusCheck {
    /// When.
    pub at: Time,
    /// The agent that answered.
    pub agent: ProcessId,
    /// The blockers that it also listed as problems, so that the command exits with 3.
    pub blockers: Vec<Blocker>,
    /// The decisions that it reports as not durable yet.
    pub pending: Vec<Decisions>,
    /// The desired versions of etcd's valid records whose content is in fact not in etcd.
    pub unarchived: Vec<Digest>,
}
