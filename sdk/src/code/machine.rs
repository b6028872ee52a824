//! Machine code: a local cache written by the agent's compiler subprocess and never distributed.

use std::path::{Path, PathBuf};

use cairn_merkle::Digest;
use wasmtime::Module;

use super::{Code, Loaded};
use crate::permissions::{self, FileKind};
use crate::{Engine, Error, Result, Version};

const DOMAIN: &str = "cairn 2026 machine code v1";
/// Size of the checksum that precedes the code.
const CHECKSUM_BYTES: usize = 32;
/// Maximum file size. A 64 KiB fragment compiles to far less.
const FILE_BYTES_MAX: u64 = 16 << 20;

/// `STATE/code/<engine key>/<digest>.cwasm`.
#[must_use]
pub fn path(state: &Path, fragment: &Digest) -> PathBuf {
    state.join("code").join(Engine::key()).join(format!("{fragment}.cwasm"))
}

/// Builds the contents of a `.cwasm` file: a checksum over the fragment's digest and the code,
/// followed by the code. Disk corruption is detected before the code can run.
#[must_use]
pub fn seal(fragment: &Digest, cwasm: &[u8]) -> Vec<u8> {
    let mut file = Digest::derive(DOMAIN, &[fragment.as_bytes(), cwasm]).0.to_vec();
    file.extend_from_slice(cwasm);
    file
}

impl Code {
    /// Loads the code of every fragment of a version from the agent's state directory. Small fragments,
    /// such as one rule with a few clauses, run on the SDK's interpreter, which finishes in less time than
    /// entering the sandbox takes. The interpreter also runs every fragment whose machine code is
    /// unusable: not compiled yet, built by another wasmtime release, corrupt ([`Code::refusals`]), or
    /// owned by another user. Those fragments run more slowly, with bit-identical results.
    ///
    /// # Errors
    /// `Refused` if a fragment is not valid compiler output.
    pub fn open(engine: &Engine, state: &Path, version: &Version) -> Result<Code> {
        let mut code = Code::new();
        code.add(engine, state, version)?;
        Ok(code)
    }

    /// Alias of [`Code::open`].
    ///
    /// # Errors
    /// As [`Code::open`].
    pub fn open_or_interpret(engine: &Engine, state: &Path, version: &Version) -> Result<Code> {
        Code::open(engine, state, version)
    }

    /// Loads the fragments of `version` that are not loaded yet.
    pub(crate) fn add(&mut self, engine: &Engine, state: &Path, version: &Version) -> Result<()> {
        let trusted = permissions::check_dir(state, FileKind::Code);
        let is_bundle = state.is_file();
        self.missing_reason = None;
        for fragment in version.image().fragments() {
            let digest = fragment.digest;
            if self.interpret_short(digest, fragment.wasm)? {
                continue;
            }
            let loaded = match &trusted {
                Ok(()) if is_bundle => Ok(false),
                Ok(()) => self.load_file(engine, digest, &path(state, &digest)),
                // The directory is trusted for data but not for code, so interpret.
                Err(_) => Ok(false),
            };
            if let Err(error) = &loaded {
                self.refusals.insert(digest, error.to_string());
            }
            if !matches!(loaded, Ok(true)) {
                self.missing_reason.get_or_insert_with(|| explain_missing(state, &trusted));
                self.interpret(digest, fragment.wasm)?;
            }
        }
        Ok(())
    }

    /// Loads one file produced by the caller's own compiler subprocess. Returns `false` if the file
    /// does not exist. A fragment that is already loaded is left unchanged.
    ///
    /// # Errors
    /// `Owner` or `Mode` if another user could have written the file or its directory; `BadCode` if
    /// its checksum does not match the fragment or the engine differs.
    pub fn load_file(&mut self, engine: &Engine, fragment: Digest, path: &Path) -> Result<bool> {
        if matches!(self.fragments.get(&fragment), Some(Loaded::Machine(_))) {
            return Ok(true);
        }
        if let Some(dir) = path.parent().filter(|dir| dir.exists()) {
            permissions::check_dir(dir, FileKind::Code)?;
        }
        let Some(file) = permissions::read(path, FILE_BYTES_MAX, FileKind::Code)? else {
            return Ok(false);
        };
        let bad = |reason: String| Error::BadCode { digest: fragment, reason };
        let Some((checksum, cwasm)) = file.split_at_checked(CHECKSUM_BYTES) else {
            return Err(bad(format!("{} bytes are too few", file.len())));
        };
        if Digest::derive(DOMAIN, &[fragment.as_bytes(), cwasm]).0 != checksum {
            return Err(bad("its checksum does not match".to_owned()));
        }
        // SAFETY: Deserializing runs arbitrary code, so the writer of these bytes must be trusted. The file
        // and its directory belong to this user or root, and no other user can write to them (checked on the
        // open descriptor). Machine code is never distributed, and the only writer is the agent's compiler
        // subprocess; an attacker who can impersonate it already runs code as this user. The checksum rules
        // out corruption and misnamed files, and wasmtime rejects code of another version or configuration.
        let module = unsafe { Module::deserialize(&engine.inner, cwasm) };
        let module = module.map_err(|error| bad(format!("{error:#}")))?;
        self.fragments.insert(fragment, Loaded::Machine(module));
        self.refusals.remove(&fragment);
        Ok(true)
    }
}

/// Explains why a directory has no machine code for this process.
fn explain_missing(state: &Path, trusted: &Result<()>) -> String {
    if cfg!(windows) || state.is_file() {
        return "machine code needs a local agent".to_owned();
    }
    if let Err(error) = trusted {
        return error.to_string();
    }
    let Ok(caches) = std::fs::read_dir(state.join("code")) else {
        return format!(
            "{} has no machine code; only an agent's state directory does",
            state.display()
        );
    };
    let own = Engine::key();
    let mut keys = caches.filter_map(|entry| entry.ok()?.file_name().into_string().ok());
    match keys.find(|key| key.starts_with("wasmtime-") && *key != own) {
        Some(key) => format!(
            "the agent compiles for {key}, but the game needs {own}; link the agent's wasmtime release"
        ),
        None => "the agent had not compiled this version when it was loaded".to_owned(),
    }
}
