//! Staging errors: either a defect in the bundle's content, which rejects it, or a transient fault of this
//! machine.

use std::path::PathBuf;
use std::time::Duration;

use cairn_core::StageFault;
use cairn_merkle::Digest;
use cairn_types::status::{CHECK_CODE, is_host_fault};
use cairn_types::text::with_sources;
use thiserror::Error;

/// A bundle failed a step between stored and staged. What is live stays live.
#[derive(Debug, Error)]
pub enum StageError {
    /// The envelope is not there (any more).
    #[error("envelope of {digest} is not in the store")]
    NoEnvelope {
        /// Which bundle.
        digest: Digest,
    },
    /// The envelope does not hold: signature, format or limits.
    #[error("invalid envelope: {reason}")]
    Envelope {
        /// Why.
        reason: String,
    },
    /// The disk lost or changed fragments.
    #[error("{} fragments are missing or corrupt on disk, such as {first}", more.len() + 1)]
    Lost {
        /// One of them.
        first: Digest,
        /// The others.
        more: Vec<Digest>,
    },
    /// A fragment does more than a fragment may.
    #[error("fragment {name:?} is not allowed to run: {reason}")]
    Whitelist {
        /// Its name in the manifest.
        name: String,
        /// What was found, and where.
        reason: String,
    },
    /// The rules are written in a newer version of the language than this agent reads.
    #[error(
        "rules are in dialect {actual}, this agent supports 1 to {known}; upgrade the agent, or \
         publish rules in an older dialect"
    )]
    Dialect {
        /// The bundle's dialect.
        actual: u32,
        /// The newest that is read here.
        known: u32,
    },
    /// The image cannot be built or opened.
    #[error("image cannot be built: {reason}")]
    Image {
        /// Why.
        reason: String,
    },
    /// The image on disk cannot be read.
    #[error("image {} cannot be read: {reason}", path.display())]
    ImageFile {
        /// Where it is, or would be.
        path: PathBuf,
        /// Why.
        reason: String,
    },
    /// The compiling child could not be started or awaited.
    #[error("compiler {} cannot be started", program.display())]
    CompileStart {
        /// The program.
        program: PathBuf,
        /// Why.
        #[source]
        source: std::io::Error,
    },
    /// Compiling took too long; the child was killed.
    #[error("compiling {fragments} fragments took longer than {limit:?}")]
    CompileTimeout {
        /// How many fragments it was given.
        fragments: usize,
        /// The limit.
        limit: Duration,
    },
    /// The compiler refused a fragment.
    #[error("fragments cannot be compiled: {reason}")]
    Compile {
        /// Why.
        reason: String,
    },
    /// The compiler was ended, or could not read or write its files.
    #[error("the compiler did not finish: {reason}")]
    CompileEnded {
        /// Why.
        reason: String,
    },
    /// Machine code cannot be loaded.
    #[error("machine code {} cannot be loaded: {reason}", path.display())]
    Code {
        /// Where it is, or would be.
        path: PathBuf,
        /// Why.
        reason: String,
    },
    /// The sandbox cannot be set up on this machine.
    #[error("sandbox cannot be set up: {reason}")]
    Engine {
        /// Why.
        reason: String,
    },
    /// A fragment failed its trial run.
    #[error("fragment {name:?} failed its smoke test: {reason}")]
    Smoke {
        /// Its name.
        name: String,
        /// How.
        reason: String,
    },
    /// The agent's check command rejected the version's files.
    #[error("{reason}")]
    Check {
        /// How it ended, with the end of its output.
        reason: String,
    },
    /// The version's files cannot be written to the agent's directory for them, or checked there.
    #[error("{reason}")]
    Files {
        /// Why.
        reason: String,
    },
    /// The disk failed.
    #[cfg(unix)]
    #[error("disk")]
    Store(#[from] cairn_store::StoreError),
    /// A task of ours died.
    #[error("staging was interrupted: {reason}")]
    Interrupted {
        /// How.
        reason: String,
    },
}

impl StageError {
    /// Stable and short, for machines: see [`cairn_types::status::is_host_fault`].
    pub fn code(&self) -> &'static str {
        match self {
            StageError::Envelope { .. } => "stage.envelope",
            StageError::Whitelist { .. } => "stage.whitelist",
            StageError::Dialect { .. } => "stage.dialect",
            StageError::Image { .. } => "stage.image",
            StageError::Compile { .. } => "stage.compile",
            StageError::Smoke { .. } => "stage.smoke",
            StageError::Check { .. } => CHECK_CODE,
            StageError::Files { .. } => "host.files",
            StageError::NoEnvelope { .. } | StageError::Lost { .. } => "host.content",
            StageError::ImageFile { .. } => "host.image",
            StageError::CompileStart { .. }
            | StageError::CompileTimeout { .. }
            | StageError::CompileEnded { .. } => "host.compiler",
            StageError::Code { .. } => "host.code",
            StageError::Engine { .. } => "host.sandbox",
            #[cfg(unix)]
            StageError::Store(_) => "host.disk",
            StageError::Interrupted { .. } => "host.interrupted",
        }
    }

    /// Whether the next attempt may go well with the same content.
    pub fn passes(&self) -> bool {
        is_host_fault(self.code())
    }

    /// The same for the core and for people.
    pub fn fault(&self) -> StageFault {
        StageFault { code: self.code().to_owned(), detail: with_sources(self) }
    }

    /// Content that the disk lost or changed: peers have it.
    pub fn lost(&self) -> impl Iterator<Item = Digest> {
        let (first, more) = match self {
            StageError::NoEnvelope { digest } => (Some(*digest), &[][..]),
            StageError::Lost { first, more } => (Some(*first), &more[..]),
            _ => (None, &[][..]),
        };
        first.into_iter().chain(more.iter().copied())
    }
}
