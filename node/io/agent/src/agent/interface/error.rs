//! Errors that an agent returns to its callers.

use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::time::Duration;

use cairn_bundle::trust::Refusal;
use cairn_control::admission;
use cairn_control::archive::identity;
use cairn_control::records::kill::Kill;
use cairn_coordinator::CoordinatorError;
use cairn_merkle::Digest;

use thiserror::Error;

const DISK_FULL_HINT: &str =
    "free or repair the disk of that agent's state directory, or use another agent; reads continue";

/// The agent did not start. No task is running and no port is bound.
#[derive(Debug, Error)]
pub enum StartError {
    #[error("setting {setting} is {value}: {reason}")]
    Setting { setting: &'static str, value: String, reason: String },
    #[error("cannot use a server's directory")]
    Files(#[source] cairn_store::StoreError),
    /// The state directory conflicts with `--fleet`.
    #[error("the state directory {0}")]
    Fleet(identity::FleetMismatch),
    /// Without a cluster secret, gossip is restricted to loopback.
    #[error("--gossip {addr} is not a loopback address, and {} is missing", secret.display())]
    NoSecret {
        addr: SocketAddr,
        /// The expected path of `cluster.key`.
        secret: PathBuf,
    },
    /// The TLS credentials are unusable.
    #[error(transparent)]
    Credentials(#[from] cairn_trust::tls::CredentialError),
    /// A wildcard address cannot be advertised, and no specific address was found.
    #[error(
        "gossip listens on {bound}, and the address to advertise to peers cannot be determined: {}",
        match candidates.is_empty() {
            true => "this host has no external address for it".to_owned(),
            false => format!("this host has the addresses {candidates:?} and no default route"),
        }
    )]
    Advertise { bound: SocketAddr, candidates: Vec<IpAddr> },
    /// The gossip socket could not be bound.
    #[error("cannot listen on {addr}")]
    Bind {
        addr: SocketAddr,
        #[source]
        source: std::io::Error,
    },
    /// The state directory could not be opened.
    #[error("cannot use the state directory")]
    Store(#[from] cairn_store::StoreError),
    /// The identity in the state directory could not be used.
    #[error("cannot use the node identity in {}: {reason}", path.display())]
    Identity { path: PathBuf, reason: String },
    #[error("cannot create the evaluation engine: {reason}")]
    Engine { reason: String },
}

impl StartError {
    pub fn hint(&self) -> Option<String> {
        match self {
            StartError::NoSecret { .. } => Some(
                "copy cluster.key from another host of the cluster, or create one with `cairn \
                 keys secret DIR --add`"
                    .into(),
            ),
            StartError::Fleet(_) => Some(
                "correct --fleet; or, to move this node to that fleet, delete its state directory"
                    .into(),
            ),
            StartError::Credentials(error) => Some(error.hint()),
            StartError::Advertise { bound, .. } => {
                Some(format!("specify it with --advertise HOST:{}", bound.port()))
            }
            StartError::Bind { addr, .. } => Some(format!(
                "choose another address or port 0 instead of {addr}, or stop the process that \
                 uses it"
            )),
            StartError::Store(error) => error.hint(),
            StartError::Identity { .. } => Some(
                "an identity cannot be repaired in place: restore the file, or start with a new \
                 state directory (a new origin)"
                    .into(),
            ),
            StartError::Setting { .. } | StartError::Engine { .. } | StartError::Files(_) => None,
        }
    }
}

/// The exit status of an agent.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Ended {
    pub reason: String,
    /// Whether restarting on the same state directory resolves the cause.
    pub restart: bool,
}

/// The agent was shut down, or stopped itself after a failed write.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("the agent has stopped: {reason}")]
pub struct Stopped {
    pub reason: String,
}

/// A request needs the coordinator, and this node cannot use one. Nothing has changed.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum NoCoordinator {
    /// No coordinator is configured.
    #[error("this agent is not a controller; {}", match controllers.is_empty() {
        true => "no live controller is known".to_owned(),
        false => format!("the controllers are {}", controllers.join(", ")),
    })]
    NotController {
        /// The live controllers, with the addresses of their APIs.
        controllers: Vec<String>,
    },
    /// The etcd prefix belongs to another fleet.
    #[error("this controller's etcd prefix {0}")]
    Foreign(identity::FleetMismatch),
    /// The request would create a fleet, but the settings name an existing one.
    #[error("no member of fleet {0} has connected to this controller yet")]
    Unidentified(identity::Pin),
    /// The owner of the etcd prefix could not be checked.
    #[error("coordinator unreachable: {0}")]
    Unreachable(String),
}

impl NoCoordinator {
    pub fn hint(&self) -> &'static str {
        match self {
            NoCoordinator::NotController { .. } => {
                "point --addr (CAIRN_ADDR) at a controller; `cairn kill` and `cairn rollback --break-glass` work at any agent"
            }
            NoCoordinator::Foreign(_) => identity::FIX,
            NoCoordinator::Unidentified(_) => {
                "retry when `cairn status` lists a member; if none is left, remove --fleet or give it all 32 digits"
            }
            NoCoordinator::Unreachable(_) => {
                "retry when etcd is reachable; live versions keep serving, and `cairn rollback \
                 --channel CHANNEL --break-glass --reason TEXT` works without it"
            }
        }
    }
}

/// An event was not accepted.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum PublishError {
    /// The event exceeds a size limit. Nothing was stored.
    #[error("{subject} is {actual}, limit {limit}")]
    Limit {
        /// The oversized part, such as `payload` or `topic`.
        subject: &'static str,
        actual: u64,
        limit: u64,
    },
    /// The event was refused for another reason. Nothing was stored.
    #[error("event refused: {reason}")]
    Refused { reason: String, hint: &'static str },
    /// The event cannot be accepted right now. Nothing was stored, and a retry may succeed.
    #[error("event refused: {reason}")]
    Unavailable { reason: String, hint: &'static str },
    /// The disk is full. Nothing was stored.
    #[error("event refused: {reason}")]
    DiskFull { reason: String },
    /// The log is full. Nothing was stored.
    #[error("event log holds {actual_bytes} bytes, limit {limit_bytes}")]
    LogFull { actual_bytes: u64, limit_bytes: u64 },
    /// The durability level was not reached in time: **the outcome is unknown**.
    #[error("durability level not reached within {timeout:?}: outcome unknown")]
    Timeout { timeout: Duration },
    /// The core gave up waiting for the durability level: **the outcome is unknown**.
    #[error("outcome unknown: {reason}")]
    Unconfirmed { reason: String },
    /// The agent has stopped: the outcome is unknown.
    #[error(transparent)]
    Stopped(#[from] Stopped),
}

impl From<cairn_gossip::PublishError> for PublishError {
    fn from(error: cairn_gossip::PublishError) -> PublishError {
        use cairn_gossip::PublishError as Core;
        let (reason, hint) = (error.to_string(), error.hint());
        match error {
            Core::TooLarge { subject, actual_bytes, bytes_max } => PublishError::Limit {
                subject,
                actual: actual_bytes as u64,
                limit: bytes_max as u64,
            },
            Core::LogFull { bytes, bytes_max, .. } => {
                PublishError::LogFull { actual_bytes: bytes, limit_bytes: bytes_max }
            }
            Core::Timeout { .. } | Core::Unanswered { .. } => PublishError::Unconfirmed { reason },
            Core::ContextAhead { .. }
            | Core::QueueFull { .. }
            | Core::KeyRetired { .. }
            | Core::NoHost { .. } => PublishError::Unavailable { reason, hint },
            Core::EmptyTopic | Core::StreamLimit { .. } | Core::LevelTooHigh { .. } => {
                PublishError::Refused { reason, hint }
            }
        }
    }
}

impl PublishError {
    pub fn hint(&self) -> Option<&'static str> {
        match self {
            PublishError::Timeout { .. }
            | PublishError::Unconfirmed { .. }
            | PublishError::Stopped(_) => {
                Some("retry with the same idempotency key: a retry returns the original event id")
            }
            PublishError::Refused { hint, .. } | PublishError::Unavailable { hint, .. } => {
                Some(hint)
            }
            PublishError::DiskFull { .. } => Some(DISK_FULL_HINT),
            PublishError::LogFull { .. } => Some(
                "publish more slowly, or raise --event-log; the oldest events are evicted \
                 shortly",
            ),
            PublishError::Limit { .. } => {
                Some("store large content elsewhere and publish a reference to it")
            }
        }
    }
}

/// A consumer could not be opened or acknowledged. The stored cursor is unchanged.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum ConsumeError {
    /// The core rejected the request.
    #[error("consumer {name:?} refused: {reason}")]
    Refused { name: String, reason: cairn_core::ConsumerError },
    #[error("cursor refused: {reason}")]
    DiskFull { reason: String },
    #[error(transparent)]
    Stopped(#[from] Stopped),
}

impl ConsumeError {
    pub fn hint(&self) -> Option<&'static str> {
        match self {
            ConsumeError::Refused { reason, .. } => Some(reason.hint()),
            ConsumeError::DiskFull { .. } => Some(DISK_FULL_HINT),
            ConsumeError::Stopped(_) => Some("restart the agent; the stored cursor is safe"),
        }
    }
}

/// A rejected bundle. Nothing is announced, and garbage collection removes any written fragments.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum AddBundleError {
    /// The envelope has an invalid signature or format, or exceeds a limit.
    #[error("bundle rejected: {reason}")]
    Rejected {
        /// Code, such as `bundle.signature`.
        code: String,
        reason: String,
    },
    /// A fragment that the manifest names was not in the upload.
    #[error("fragment {name:?} ({digest}) is missing from the upload")]
    MissingFragment { name: String, digest: Digest },
    /// The version exists with other content. Versions are create-only.
    #[error(
        "{ruleset} {version} already exists with digest {existing}; this bundle has digest \
         {offered}"
    )]
    VersionExists {
        ruleset: String,
        version: String,
        /// Digest of the published version.
        existing: Digest,
        /// Digest of this upload.
        offered: Digest,
    },
    /// The disk is full, or a write failed. Nothing was stored, and the version number is still available.
    #[error("bundle refused: {reason}")]
    DiskFull { reason: String },
    /// The version is published, but only this controller's disk has it.
    #[error(
        "only this controller has the version: {reason}, and no second controller has confirmed a copy"
    )]
    NotDurable {
        /// The reason why the version is not in etcd.
        reason: String,
    },
    #[error(transparent)]
    NoCoordinator(#[from] NoCoordinator),
    /// The coordinator is unreachable, so create-only cannot be enforced.
    #[error("coordinator unreachable: {reason}")]
    Unreachable { reason: String },
    #[error(transparent)]
    Stopped(#[from] Stopped),
}

impl From<CoordinatorError> for AddBundleError {
    fn from(error: CoordinatorError) -> AddBundleError {
        let reason = error.to_string();
        match error {
            CoordinatorError::Unreachable { .. } => AddBundleError::Unreachable { reason },
            _ => AddBundleError::Rejected { code: "coordinator".into(), reason },
        }
    }
}

impl AddBundleError {
    pub fn hint(&self) -> Option<&'static str> {
        match self {
            AddBundleError::DiskFull { .. } => Some(
                "check that the agent's state directory is writable and has free disk space, or \
                 use another agent",
            ),
            AddBundleError::NotDurable { .. } => {
                Some("start another controller or raise --etcd-budget, then publish again")
            }
            AddBundleError::NoCoordinator(error) => Some(error.hint()),
            AddBundleError::VersionExists { .. } => {
                Some("use a new version number: published versions are immutable")
            }
            AddBundleError::Unreachable { .. } => Some(
                "publishing a bundle needs the coordinator (events and reads do not): restore it \
                 and publish again; publishing the same bundle twice is safe",
            ),
            AddBundleError::MissingFragment { .. } => {
                Some("upload the envelope together with every fragment of its manifest")
            }
            _ => None,
        }
    }
}

/// A directive was not accepted. The channel is unchanged, unless the reply reports an unknown outcome.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum ProposeError {
    /// The channel changed concurrently, or the caller's view was stale.
    #[error("channel {channel} is at generation {actual}, expected {expected}")]
    Conflict { channel: String, expected: u64, actual: u64 },
    /// The signature, chain or content is invalid.
    #[error("directive refused: {reason}")]
    Refused { reason: String },
    /// This node has no space for the record. Nothing was written.
    #[error("{reason}")]
    DiskFull { reason: String },
    /// The directive would keep the version of an outdated record.
    #[error(transparent)]
    Behind(admission::Refusal),
    /// The directive deletes a channel that agents serve.
    #[error("the channel cannot be deleted: {0}")]
    InUse(admission::Refusal),
    /// The content of the target version is unavailable.
    #[error(transparent)]
    NoContent(admission::Refusal),
    #[error(transparent)]
    RevokedPublisher(admission::Refusal),
    /// The rollout names a metric gate that this node does not define.
    #[error(transparent)]
    UnknownGate(admission::Refusal),
    /// The channel requires a second person for this change.
    #[error(transparent)]
    Unapproved(admission::Refusal),
    /// This node cannot use a coordinator, and the directive is not a break-glass one.
    #[error(transparent)]
    NoCoordinator(#[from] NoCoordinator),
    /// The coordinator refuses writes, and the directive is not a break-glass one.
    #[error("{reason}")]
    ReadOnly { reason: String },
    /// The coordinator cannot be reached, and the directive is not a break-glass one.
    #[error("coordinator unreachable: {reason}")]
    Unreachable { reason: String },
    #[error(transparent)]
    Stopped(#[from] Stopped),
    /// The write began, and the coordinator or the agent did not confirm it. It may have been applied.
    #[error(transparent)]
    Unconfirmed(Box<ProposeError>),
}

impl From<CoordinatorError> for ProposeError {
    fn from(error: CoordinatorError) -> ProposeError {
        let reason = error.to_string();
        match error {
            CoordinatorError::Unreachable { .. } => ProposeError::Unreachable { reason },
            CoordinatorError::Refused { .. } | CoordinatorError::Storage { .. } => {
                ProposeError::ReadOnly { reason }
            }
            _ => ProposeError::Refused { reason },
        }
    }
}

impl ProposeError {
    pub fn hint(&self) -> Option<&'static str> {
        match self {
            ProposeError::Conflict { .. } => {
                Some("read the channel's current state, then retry if the change still applies")
            }
            ProposeError::Behind(_) => Some(
                "repeat it at another controller, or name the version that should be live: \
                 `cairn rollout VERSION` or `cairn rollback --to VERSION`",
            ),
            ProposeError::Unapproved(_) => Some(
                "ask another operator to release it; both keys need a recorded holder (`cairn keys holder`)",
            ),
            ProposeError::RevokedPublisher(_) => {
                Some("review its source, and publish it again with a valid key")
            }
            ProposeError::UnknownGate(_) => {
                Some("define [gates.NAME] in the settings of every controller, and restart them")
            }
            ProposeError::NoContent(_) => Some(
                "publish it again from the same source, with the same --version and --revision",
            ),
            ProposeError::NoCoordinator(error) => Some(error.hint()),
            ProposeError::Unconfirmed(_) => Some(
                "check `cairn history` before you repeat it; a break-glass rollback does not need the \
                 coordinator: cairn rollback --channel CHANNEL --break-glass --reason TEXT",
            ),
            ProposeError::DiskFull { .. } => Some(DISK_FULL_HINT),
            ProposeError::InUse(_) => Some("remove the channel from these agents' --channel first"),
            ProposeError::Unreachable { .. } | ProposeError::ReadOnly { .. } => Some(
                "a break-glass rollback does not need the coordinator: \
                 cairn rollback --channel CHANNEL --break-glass --reason TEXT",
            ),
            _ => None,
        }
    }
}

/// A kill switch change failed.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum KillError {
    /// The signature or content is invalid.
    #[error("kill switch record refused: {reason}")]
    Refused { reason: String },
    /// This node has no space for the record. Nothing was written.
    #[error("{reason}")]
    DiskFull { reason: String },
    #[error(
        "the fleet has reached its limit of {} killed names, including those enabled again",
        cairn_gossip::notice::NOTICES_MAX
    )]
    TooManyNames,
    /// The kill switch changed concurrently, or the caller's view was stale.
    #[error("`{rule}` on {channel} was {} concurrently by {actor}: {reason}", state(*off))]
    Superseded {
        channel: String,
        /// The rule or fragment.
        rule: String,
        /// Whether the winning record disables the rule.
        off: bool,
        actor: String,
        reason: String,
    },
    /// The agent has stopped: the outcome is unknown.
    #[error(transparent)]
    Stopped(#[from] Stopped),
}

fn state(off: bool) -> &'static str {
    if off { "disabled" } else { "enabled" }
}

impl KillError {
    pub(crate) fn superseded(by: &Kill) -> KillError {
        KillError::Superseded {
            channel: by.channel.clone(),
            rule: by.rule.clone(),
            off: by.off,
            actor: by.actor.clone(),
            reason: by.reason.clone(),
        }
    }

    pub fn hint(&self) -> &'static str {
        match self {
            KillError::Refused { .. } => {
                "sign it with an operator key of this cluster whose scope includes the channel"
            }
            KillError::DiskFull { .. } => DISK_FULL_HINT,
            KillError::TooManyNames => {
                "roll back, or release a version without the rule; names that were killed before still work"
            }
            KillError::Superseded { .. } => {
                "`cairn kill` lists the disabled rules; retry if the change still applies"
            }
            KillError::Stopped(_) => {
                "check on another agent: the record may already have been gossiped"
            }
        }
    }
}

/// A key list update failed, fully or in part.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum RenewKeysError {
    /// The list is not trusted. The current list stays in effect.
    #[error(transparent)]
    Refused(#[from] Refusal),
    /// The list is in effect but not on disk, so a restart would lose it.
    #[error("the key list is in effect, but could not be saved: {reason}")]
    NotSaved { reason: String },
    #[error(transparent)]
    Stopped(#[from] Stopped),
}

impl RenewKeysError {
    pub fn hint(&self) -> &'static str {
        match self {
            RenewKeysError::Refused(refusal) => refusal.hint(),
            RenewKeysError::NotSaved { .. } => {
                "free disk space for the agent's state directory and send the key list again"
            }
            RenewKeysError::Stopped(_) => "use another agent, or restart this one",
        }
    }
}
