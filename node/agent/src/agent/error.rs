//! Errors that an agent returns to its callers.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use cairn_bundle::trust::Refusal;
use cairn_control::admission;
use cairn_control::archive::identity;
use cairn_control::kill::Kill;
use cairn_coordinator::CoordinatorError;
use cairn_merkle::Digest;

use thiserror::Error;

/// What to do when an agent cannot keep what it is given.
const DISK_FULL_HINT: &str =
    "free disk space for that agent's state directory, or use another agent; reads continue";

/// The agent did not start. Nothing runs and nothing is bound.
#[derive(Debug, Error)]
pub enum StartError {
    /// A setting is wrong.
    #[error("setting {setting} is {value}: {reason}")]
    Setting {
        /// Its name.
        setting: &'static str,
        /// What was given.
        value: String,
        /// What it must be.
        reason: String,
    },
    /// The state directory conflicts with `--fleet`.
    #[error("the state directory {0}")]
    Fleet(identity::FleetMismatch),
    /// Without a secret of the cluster a node speaks on its own machine only.
    #[error("--gossip {addr} is not a loopback address, and {} is missing", secret.display())]
    NoSecret {
        /// What was given.
        addr: SocketAddr,
        /// Where the secret would be.
        secret: PathBuf,
    },
    /// What is to prove membership cannot be used.
    #[error(transparent)]
    Credentials(#[from] cairn_trust::tls::CredentialError),
    /// Peers cannot dial every address at once.
    #[error(
        "gossip listens on {bound}, and the address to advertise to peers cannot be determined"
    )]
    Advertise {
        /// Where it listens.
        bound: SocketAddr,
    },
    /// The gossip socket could not be bound.
    #[error("cannot listen on {addr}")]
    Bind {
        /// Where.
        addr: SocketAddr,
        /// Why.
        #[source]
        source: std::io::Error,
    },
    /// The state directory could not be opened.
    #[error("cannot use the state directory")]
    Store(#[from] cairn_store::StoreError),
    /// The identity in the state directory could not be used.
    #[error("cannot use the node identity in {}: {reason}", path.display())]
    Identity {
        /// The file.
        path: PathBuf,
        /// Why.
        reason: String,
    },
    /// The evaluation engine could not be made.
    #[error("cannot create the evaluation engine: {reason}")]
    Engine {
        /// Why.
        reason: String,
    },
}

impl StartError {
    /// The hint for the operator.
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
            StartError::Advertise { bound } => {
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
            StartError::Setting { .. } | StartError::Engine { .. } => None,
        }
    }
}

/// How an agent ended.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Ended {
    /// Why.
    pub reason: String,
    /// Whether it only has to be started again, on the same directory.
    pub start_again: bool,
}

/// The agent is gone: it was shut down, or stopped itself after a failed write.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("the agent has stopped: {reason}")]
pub struct Stopped {
    /// Why.
    pub reason: String,
}

/// A request needs the coordinator, and this node cannot use one. Nothing has changed.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum NoCoordinator {
    /// It has none in its settings.
    #[error("this agent is not a controller; {}", match controllers.is_empty() {
        true => "no live controller is known".to_owned(),
        false => format!("the controllers are {}", controllers.join(", ")),
    })]
    NotController {
        /// The live controllers, with the addresses of their APIs.
        controllers: Vec<String>,
    },
    /// Its etcd prefix is another fleet's.
    #[error("this controller's etcd prefix {0}")]
    Foreign(identity::FleetMismatch),
    /// It would have to found a fleet, but its settings name an existing one.
    #[error("no member of fleet {0} has connected to this controller yet")]
    Unidentified(identity::Pin),
    /// It could not check whose prefix it is.
    #[error("coordinator unreachable: {0}")]
    Unreachable(String),
}

impl NoCoordinator {
    /// The hint for the operator.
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
                 --break-glass` works without it"
            }
        }
    }
}

/// An event was not accepted.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum PublishError {
    /// The request itself is wrong. Nothing was stored.
    #[error("{what} is {actual}, limit {limit}")]
    Limit {
        /// Which part: `payload bytes`, `topic bytes`, `key scope bytes`.
        what: &'static str,
        /// What was given.
        actual: u64,
        /// What is allowed.
        limit: u64,
    },
    /// The event was refused for another reason. Nothing was stored.
    #[error("event refused: {reason}")]
    Refused {
        /// Why.
        reason: String,
        /// The hint for the operator.
        hint: &'static str,
    },
    /// The event cannot be taken at the moment. Nothing was stored, and a retry may succeed.
    #[error("event refused: {reason}")]
    Unavailable {
        /// Why.
        reason: String,
        /// The hint for the operator.
        hint: &'static str,
    },
    /// The disk is full. Nothing was stored.
    #[error("event refused: {reason}")]
    DiskFull {
        /// What is free, and what is needed.
        reason: String,
    },
    /// The log is full. Nothing was stored.
    #[error("event log holds {actual_bytes} bytes, limit {limit_bytes}")]
    LogFull {
        /// Bytes held.
        actual_bytes: u64,
        /// Bytes allowed.
        limit_bytes: u64,
    },
    /// The level was not reached in time: **the outcome is unknown**.
    #[error("durability level not reached within {timeout:?}: outcome unknown")]
    Timeout {
        /// How long it waited.
        timeout: Duration,
    },
    /// The core gave up waiting for the level: **the outcome is unknown**.
    #[error("outcome unknown: {reason}")]
    Unconfirmed {
        /// Who confirmed, and who was asked.
        reason: String,
    },
    /// The agent is gone: the outcome is unknown.
    #[error(transparent)]
    Stopped(#[from] Stopped),
}

impl From<cairn_gossip::PublishError> for PublishError {
    fn from(error: cairn_gossip::PublishError) -> PublishError {
        use cairn_gossip::PublishError as Core;
        let (reason, hint) = (error.to_string(), error.hint());
        match error {
            Core::TooLarge { subject, actual_bytes, bytes_max } => PublishError::Limit {
                what: subject,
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
    /// The hint for the operator.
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
    /// The core refused it.
    #[error("consumer {name:?} refused: {reason}")]
    Refused {
        /// Whose.
        name: String,
        /// Why.
        reason: cairn_core::ConsumerError,
    },
    /// The disk is full. Cursors stay where they are.
    #[error("cursor refused: {reason}")]
    DiskFull {
        /// What is free, and what is needed.
        reason: String,
    },
    /// The agent is gone.
    #[error(transparent)]
    Stopped(#[from] Stopped),
}

impl ConsumeError {
    /// The hint for the operator.
    pub fn hint(&self) -> Option<&'static str> {
        match self {
            ConsumeError::Refused { reason, .. } => Some(reason.hint()),
            ConsumeError::DiskFull { .. } => Some(DISK_FULL_HINT),
            ConsumeError::Stopped(_) => Some("restart the agent; the stored cursor is safe"),
        }
    }
}

/// A bundle was not taken. Nothing is announced; fragments that were written stay as garbage
/// that the next collection removes.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum AddBundleError {
    /// Signature, format or limits of the envelope do not hold.
    #[error("bundle rejected: {reason}")]
    Rejected {
        /// Code, such as `bundle.signature`.
        code: String,
        /// Why.
        reason: String,
    },
    /// A fragment that the manifest names was not in the upload.
    #[error("fragment {name:?} ({digest}) is missing from the upload")]
    MissingFragment {
        /// Its name in the manifest.
        name: String,
        /// Its digest.
        digest: Digest,
    },
    /// The version exists with other content. Versions are create-only.
    #[error(
        "{ruleset} {version} already exists with digest {existing}; this bundle has digest \
         {offered}"
    )]
    VersionExists {
        /// Rule set.
        ruleset: String,
        /// Version.
        version: String,
        /// Digest on record.
        existing: Digest,
        /// Digest of this upload.
        offered: Digest,
    },
    /// The disk is full. Nothing was stored, and the version is not taken.
    #[error("bundle refused: {reason}")]
    DiskFull {
        /// What is free, and what is needed.
        reason: String,
    },
    /// The version is published, but only this controller's disk has it.
    #[error(
        "only this controller has the version: {reason}, and no second controller has confirmed a copy"
    )]
    NotDurable {
        /// Why etcd does not have it.
        reason: String,
    },
    /// This node cannot use a coordinator.
    #[error(transparent)]
    NoCoordinator(#[from] NoCoordinator),
    /// The coordinator cannot be reached, so create-only cannot be promised.
    #[error("coordinator unreachable: {reason}")]
    Unreachable {
        /// Why.
        reason: String,
    },
    /// The agent is gone.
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
    /// The hint for the operator.
    pub fn hint(&self) -> Option<&'static str> {
        match self {
            AddBundleError::DiskFull { .. } => Some(DISK_FULL_HINT),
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

/// A directive was not accepted. The channel is unchanged, unless the reply says unknown.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum ProposeError {
    /// Somebody was faster, or the caller looked at an old state.
    #[error("channel {channel} is at generation {actual}, expected {expected}")]
    Conflict {
        /// Which.
        channel: String,
        /// What the caller expected.
        expected: u64,
        /// What is.
        actual: u64,
    },
    /// Signature, chain or content do not hold.
    #[error("directive refused: {reason}")]
    Refused {
        /// Why.
        reason: String,
    },
    /// Some agents could not follow it.
    #[error("directive refused: {0}")]
    Outdated(admission::Refusal),
    /// It deletes a channel that agents serve.
    #[error("the channel cannot be deleted: {0}")]
    InUse(admission::Refusal),
    /// Nobody has the content of its version.
    #[error(transparent)]
    NoContent(admission::Refusal),
    /// This node cannot use a coordinator, and the directive is not a break-glass one.
    #[error(transparent)]
    NoCoordinator(#[from] NoCoordinator),
    /// The coordinator refuses writes, and the directive is not a break-glass one.
    #[error("{reason}")]
    ReadOnly {
        /// Why.
        reason: String,
    },
    /// The coordinator cannot be reached, and the directive is not a break-glass one.
    #[error("coordinator unreachable: {reason}")]
    Unreachable {
        /// Why.
        reason: String,
    },
    /// The agent is gone.
    #[error(transparent)]
    Stopped(#[from] Stopped),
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
    /// The hint for the operator.
    pub fn hint(&self) -> Option<&'static str> {
        match self {
            ProposeError::Conflict { .. } => {
                Some("read the channel's current state, then retry if the change still applies")
            }
            ProposeError::Outdated(_) => {
                Some("upgrade these agents first, or do not use the feature")
            }
            ProposeError::NoContent(_) => {
                Some("publish it again from the same source, with the same --version")
            }
            ProposeError::NoCoordinator(error) => Some(error.hint()),
            ProposeError::InUse(_) => Some("remove the channel from these agents' --channel first"),
            ProposeError::Unreachable { .. } | ProposeError::ReadOnly { .. } => Some(
                "a break-glass rollback does not need the coordinator: cairn rollback --break-glass",
            ),
            _ => None,
        }
    }
}

/// A rule was not switched off or on.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum KillError {
    /// Signature or content do not hold, or there is no room for it.
    #[error("kill switch record refused: {reason}")]
    Refused {
        /// Why.
        reason: String,
    },
    /// Somebody was faster, or the caller looked at an old state.
    #[error("`{rule}` on {channel} was {} concurrently by {actor}: {reason}", word(*off))]
    Overtaken {
        /// Where.
        channel: String,
        /// The rule or fragment.
        rule: String,
        /// Off, or on.
        off: bool,
        /// Who did.
        actor: String,
        /// Why.
        reason: String,
    },
    /// The agent is gone: the outcome is unknown.
    #[error(transparent)]
    Stopped(#[from] Stopped),
}

fn word(off: bool) -> &'static str {
    if off { "disabled" } else { "enabled" }
}

impl KillError {
    pub(super) fn overtaken(by: &Kill) -> KillError {
        KillError::Overtaken {
            channel: by.channel.clone(),
            rule: by.rule.clone(),
            off: by.off,
            actor: by.actor.clone(),
            reason: by.reason.clone(),
        }
    }

    /// The hint for the operator.
    pub fn hint(&self) -> &'static str {
        match self {
            KillError::Refused { .. } => {
                "sign it with an operator key of this cluster whose scope includes the channel"
            }
            KillError::Overtaken { .. } => {
                "`cairn kill` lists the disabled rules; retry if the change still applies"
            }
            KillError::Stopped(_) => {
                "check on another agent: the record may already have been gossiped"
            }
        }
    }
}

/// A key list was not taken, or not whole.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum RenewKeysError {
    /// It is not to be believed. The list in force stays.
    #[error(transparent)]
    Refused(#[from] Refusal),
    /// It is in force, but not on disk: the next start does not know it.
    #[error("the key list is in effect, but could not be saved: {reason}")]
    NotKept {
        /// Why.
        reason: String,
    },
    /// The agent is gone.
    #[error(transparent)]
    Stopped(#[from] Stopped),
}

impl RenewKeysError {
    /// The hint for the operator.
    pub fn hint(&self) -> &'static str {
        match self {
            RenewKeysError::Refused(refusal) => refusal.hint(),
            RenewKeysError::NotKept { .. } => {
                "free disk space for the agent's state directory and send the key list again"
            }
            RenewKeysError::Stopped(_) => "use another agent, or restart this one",
        }
    }
}
