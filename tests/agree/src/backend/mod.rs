//! The back ends that are compared with the reference interpreter.

mod node;
mod process;
mod rust;
mod sandbox;

use std::path::PathBuf;

use crate::case::{Case, Output};

/// A back end could not run at all. Nothing was compared.
#[derive(Debug)]
pub struct BackendError {
    pub backend: &'static str,
    /// The cause, with a hint.
    pub reason: String,
}

impl std::fmt::Display for BackendError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}: {}", self.backend, self.reason)
    }
}

impl std::error::Error for BackendError {}

/// An engine that evaluates fragments.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Backend {
    /// Machine code by wasmtime, in the SDK's configuration.
    Wasmtime,
    /// The SDK's interpreter of the whitelisted opcodes, through a bundle and its image.
    Opcodes,
    /// The emitted Rust, compiled by `rustc`.
    Rust,
    /// Node's own WebAssembly.
    Node,
}

impl Backend {
    pub const ALL: [Backend; 4] =
        [Backend::Wasmtime, Backend::Opcodes, Backend::Rust, Backend::Node];

    /// Returns the name that `--backends` accepts.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Backend::Wasmtime => "wasmtime",
            Backend::Opcodes => "opcodes",
            Backend::Rust => "rust",
            Backend::Node => "node",
        }
    }

    /// Evaluates every input of every fragment of `cases`, in order.
    ///
    /// # Errors
    /// If the back end is not installed or rejects a case.
    pub fn evaluate(self, cases: &[Case]) -> Result<Vec<Output>, BackendError> {
        let outputs = match self {
            Backend::Wasmtime => sandbox::wasmtime(cases),
            Backend::Opcodes => sandbox::opcodes(cases),
            Backend::Rust => rust::evaluate(cases),
            Backend::Node => node::evaluate(cases),
        };
        let expected: usize = cases.iter().map(Case::evaluations).sum();
        outputs
            .and_then(|outputs| match outputs.len() {
                actual if actual == expected => Ok(outputs),
                actual => Err(format!("{actual} outputs for {expected} evaluations")),
            })
            .map_err(|reason| BackendError { backend: self.name(), reason })
    }
}

/// Finds a tool through an environment variable, or else on `PATH`.
fn find_tool(variable: &str, name: &str, hint: &str) -> Result<PathBuf, String> {
    if let Some(path) = std::env::var_os(variable) {
        let path = PathBuf::from(path);
        let found = path.is_file() || on_path(&path).is_some();
        return if found {
            Ok(path)
        } else {
            Err(format!("{variable} names {}, which is not a file", path.display()))
        };
    }
    on_path(name.as_ref()).ok_or_else(|| format!("there is no `{name}` on PATH; {hint}"))
}

fn on_path(name: &std::path::Path) -> Option<PathBuf> {
    let path = std::env::var_os("PATH")?;
    std::env::split_paths(&path).map(|dir| dir.join(name)).find(|file| file.is_file())
}
