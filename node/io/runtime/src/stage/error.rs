//! Staging errors: a defect in the bundle, which rejects it, or a transient fault of this machine.

use std::path::PathBuf;
use std::time::Duration;

use cairn_core::StageFault;
use cairn_merkle::Digest;
use cairn_types::status::{CHECK_CODE, TEMPLATE_CODE, is_host_fault};
use cairn_types::text::with_sources;
use thiserror::Error;

/// A staging failure. The live version is unaffected.
#[derive(Debug, Error)]
pub enum StageError {
    #[error("envelope of {digest} is not in the store")]
    NoEnvelope { digest: Digest },
    /// The envelope fails its signature, format or limit checks.
    #[error("invalid envelope: {reason}")]
    Envelope { reason: String },
    #[error("{} fragments are missing or corrupt on disk, such as {first}", more.len() + 1)]
    Lost { first: Digest, more: Vec<Digest> },
    /// A fragment uses WebAssembly features outside the whitelist.
    #[error("fragment {name:?} is not allowed to run: {reason}")]
    Whitelist { name: String, reason: String },
    /// The rules use a newer language version than this agent supports.
    #[error(
        "rules are in dialect {actual}, this agent supports 1 to {known}; upgrade the agent, or \
         publish rules in an older dialect"
    )]
    Dialect {
        actual: u32,
        /// The newest supported dialect.
        known: u32,
    },
    /// An operator whose key is limited to some channels must not release the rules of others.
    #[error("the version belongs to the rule set {ruleset}, not to that of {channel}")]
    Ruleset { ruleset: String, channel: String },
    #[error("image cannot be built: {reason}")]
    Image { reason: String },
    #[error("image {} cannot be read: {reason}", path.display())]
    ImageFile { path: PathBuf, reason: String },
    /// The compiler process could not be started or awaited.
    #[error("compiler {} cannot be started", program.display())]
    CompileStart {
        program: PathBuf,
        #[source]
        source: std::io::Error,
    },
    /// Compiling took too long; the child was killed.
    #[error("compiling {fragments} fragments took longer than {limit:?}")]
    CompileTimeout { fragments: usize, limit: Duration },
    /// The compiler refused a fragment.
    #[error("fragments cannot be compiled: {reason}")]
    Compile { reason: String },
    /// The compiler was killed, or could not read or write its files.
    #[error("the compiler did not finish: {reason}")]
    CompileAborted { reason: String },
    #[error("machine code {} cannot be loaded: {reason}", path.display())]
    Code { path: PathBuf, reason: String },
    #[error("sandbox cannot be set up: {reason}")]
    Engine { reason: String },
    #[error("fragment {name:?} failed its smoke test: {reason}")]
    Smoke { name: String, reason: String },
    /// The agent's check command rejected the version's files.
    #[error("{reason}")]
    Check {
        /// The exit status and the tail of the output.
        reason: String,
    },
    /// A template lacks a value on this host, or refuses one.
    #[error("{reason}")]
    Template { reason: String },
    /// The version's files cannot be written to the agent's files directory, or checked there.
    #[error("{reason}")]
    Files { reason: String },
    #[cfg(unix)]
    #[error("disk")]
    Store(#[from] cairn_store::StoreError),
    /// A staging task panicked or was canceled.
    #[error("staging was interrupted: {reason}")]
    Interrupted { reason: String },
}

impl StageError {
    /// A stable, machine-readable code. See [`cairn_types::status::is_host_fault`].
    pub fn code(&self) -> &'static str {
        match self {
            StageError::Envelope { .. } => "stage.envelope",
            StageError::Whitelist { .. } => "stage.whitelist",
            StageError::Dialect { .. } => "stage.dialect",
            StageError::Ruleset { .. } => "stage.ruleset",
            StageError::Image { .. } => "stage.image",
            StageError::Compile { .. } => "stage.compile",
            StageError::Smoke { .. } => "stage.smoke",
            StageError::Check { .. } => CHECK_CODE,
            StageError::Template { .. } => TEMPLATE_CODE,
            StageError::Files { .. } => "host.files",
            StageError::NoEnvelope { .. } | StageError::Lost { .. } => "host.content",
            StageError::ImageFile { .. } => "host.image",
            StageError::CompileStart { .. }
            | StageError::CompileTimeout { .. }
            | StageError::CompileAborted { .. } => "host.compiler",
            StageError::Code { .. } => "host.code",
            StageError::Engine { .. } => "host.sandbox",
            #[cfg(unix)]
            StageError::Store(_) => cairn_types::status::DISK_CODE,
            StageError::Interrupted { .. } => "host.interrupted",
        }
    }

    /// Returns whether a retry with the same content may succeed.
    pub fn is_transient(&self) -> bool {
        is_host_fault(self.code())
    }

    /// Converts the error for the core and for status output.
    pub fn fault(&self) -> StageFault {
        StageFault { code: self.code().to_owned(), detail: with_sources(self) }
    }

    /// Returns the missing or corrupt content, which can be refetched from peers.
    pub fn lost_content(&self) -> impl Iterator<Item = Digest> {
        let (first, more) = match self {
            StageError::NoEnvelope { digest } => (Some(*digest), &[][..]),
            StageError::Lost { first, more } => (Some(*first), &more[..]),
            _ => (None, &[][..]),
        };
        first.into_iter().chain(more.iter().copied())
    }
}
