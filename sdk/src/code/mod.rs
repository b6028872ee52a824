//! Executable code for fragments: machine code from the agent's cache, or interpreter code.

mod backend;
#[cfg(feature = "wasmtime")]
mod machine;

use std::collections::BTreeMap;
use std::sync::Arc;

use cairn_merkle::Digest;

use crate::interpreter::{self, translate};
use crate::{Error, Result, Version};

pub use backend::Backend;
#[cfg(feature = "wasmtime")]
pub use machine::{path, seal};

/// Larger modules are never faster in the interpreter, so they are not translated to find out.
#[cfg(feature = "wasmtime")]
const SHORT_WASM_BYTES_MAX: usize = 1_024;

/// One fragment, loaded; cheap to clone.
#[derive(Clone)]
pub(crate) enum Loaded {
    #[cfg(feature = "wasmtime")]
    Machine(wasmtime::Module),
    Interpreted(Arc<interpreter::Module>),
}

/// Loaded code by fragment digest; cheap to share between threads and versions.
#[derive(Clone, Default)]
pub struct Code {
    fragments: BTreeMap<Digest, Loaded>,
    /// The reason for rejecting each fragment's cached machine code.
    refusals: BTreeMap<Digest, String>,
    /// The reason that the last load found no machine code for a fragment.
    missing_reason: Option<String>,
}

impl std::fmt::Debug for Code {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_set().entries(self.fragments.keys()).finish()
    }
}

impl Code {
    /// Creates an empty set.
    #[must_use]
    pub fn new() -> Code {
        Code::default()
    }

    /// Loads every fragment of a version for the SDK's interpreter. Needs only the image: no agent
    /// cache and no engine.
    ///
    /// # Errors
    /// `Refused` names a fragment that is not valid compiler output.
    pub fn interpreted(version: &Version) -> Result<Code> {
        let mut code = Code::new();
        for fragment in version.image().fragments() {
            code.interpret(fragment.digest, fragment.wasm)?;
        }
        Ok(code)
    }

    /// Validates a fragment's WebAssembly and translates it for the interpreter, unless the
    /// fragment is already loaded. The caller must have verified the bytes against the digest, as
    /// an image does.
    ///
    /// # Errors
    /// `Refused`.
    pub fn interpret(&mut self, fragment: Digest, wasm: &[u8]) -> Result<()> {
        if self.fragments.contains_key(&fragment) {
            return Ok(());
        }
        let module = translate(wasm)
            .map_err(|reason| Error::Refused { digest: fragment, reason: reason.to_string() })?;
        self.fragments.insert(fragment, Loaded::Interpreted(Arc::new(module)));
        Ok(())
    }

    /// Loads a fragment for the interpreter if that is cheaper than entering the sandbox. Returns `false` for
    /// a longer fragment, even one that is already interpreted, since it may now have machine code.
    #[cfg(feature = "wasmtime")]
    fn interpret_short(&mut self, fragment: Digest, wasm: &[u8]) -> Result<bool> {
        if let Some(loaded) = self.fragments.get(&fragment) {
            return Ok(matches!(loaded, Loaded::Interpreted(module) if module.is_short()));
        }
        if wasm.len() > SHORT_WASM_BYTES_MAX {
            return Ok(false);
        }
        let module = translate(wasm)
            .map_err(|reason| Error::Refused { digest: fragment, reason: reason.to_string() })?;
        let short = module.is_short();
        if short {
            self.fragments.insert(fragment, Loaded::Interpreted(Arc::new(module)));
        }
        Ok(short)
    }

    /// Fragments whose cached machine code was rejected, with the reason. They are interpreted.
    pub fn refusals(&self) -> impl Iterator<Item = (&Digest, &str)> {
        self.refusals.iter().map(|(digest, reason)| (digest, reason.as_str()))
    }

    /// Whether a fragment's code is loaded.
    #[must_use]
    pub fn contains(&self, fragment: &Digest) -> bool {
        self.fragments.contains_key(fragment)
    }

    /// Adds the code of another set, so that a rollback needs no reload.
    pub fn extend(&mut self, other: &Code) {
        self.fragments.extend(other.fragments.iter().map(|(digest, code)| (*digest, code.clone())));
    }

    /// Drops the code of every fragment for which `keep` returns `false`.
    pub fn retain(&mut self, keep: impl Fn(&Digest) -> bool) {
        self.fragments.retain(|digest, _| keep(digest));
        self.refusals.retain(|digest, _| keep(digest));
    }

    pub(crate) fn loaded(&self, fragment: &Digest) -> Option<&Loaded> {
        self.fragments.get(fragment)
    }
}
