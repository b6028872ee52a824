//! Machine code: a local cache written by the agent's compiler subprocess and never distributed.

use std::path::{Path, PathBuf};

use cairn_merkle::Digest;
use wasmtime::Module;

use super::{Code, Loaded};
use crate::private::{self, Holds};
use crate::{Engine, Error, Result, Version};

/// Domain of the seal.
const DOMAIN: &str = "cairn 2026 machine code v1";
/// Bytes of the seal in front of the code.
const SEAL_BYTES: usize = 32;
/// Longest file read; a fragment of 64 KiB compiles to far less.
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

    /// Loads what is lacking of a version.
    pub(crate) fn add(&mut self, engine: &Engine, state: &Path, version: &Version) -> Result<()> {
        let trusted = private::check_dir(state, Holds::Code);
        let is_bundle = state.is_file();
        self.absence = None;
        for fragment in version.image().fragments() {
            let digest = fragment.digest;
            if self.interpret_short(digest, fragment.wasm)? {
                continue;
            }
            let loaded = match &trusted {
                Ok(()) if is_bundle => Ok(false),
                Ok(()) => self.load_file(engine, digest, &path(state, &digest)),
                // Whose it is was seen when the version was read.
                Err(_) => Ok(false),
            };
            if let Err(error) = &loaded {
                self.refusals.insert(digest, error.to_string());
            }
            if !matches!(loaded, Ok(true)) {
                self.absence.get_or_insert_with(|| absence(state, &trusted));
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
            private::check_dir(dir, Holds::Code)?;
        }
        let Some(file) = private::read(path, FILE_BYTES_MAX, Holds::Code)? else {
            return Ok(false);
        };
        let bad = |reason: String| Error::BadCode { digest: fragment, reason };
        let Some((sealed, cwasm)) = file.split_at_checked(SEAL_BYTES) else {
            return Err(bad(format!("{} bytes are too few", file.len())));
        };
        if Digest::derive(DOMAIN, &[fragment.as_bytes(), cwasm]).0 != sealed {
            return Err(bad("its checksum does not match".to_owned()));
        }
        // SAFETY: Foreign machine code is arbitrary code execution, so what matters is who wrote
        // these bytes. The file and its directory belong to this user or root and nobody else may
        // write to them (checked on the open descriptor), machine code never travels between
        // machines, and the only writer in that place is the agent's compiling child; whoever can
        // pass for it already runs code as this user. The seal excludes damage and a file under
        // the wrong name; wasmtime itself refuses code of another version or configuration.
        let module = unsafe { Module::deserialize(&engine.inner, cwasm) };
        let module = module.map_err(|error| bad(format!("{error:#}")))?;
        self.fragments.insert(fragment, Loaded::Machine(module));
        self.refusals.remove(&fragment);
        Ok(true)
    }
}

/// Explains why a directory has no machine code for this process.
fn absence(state: &Path, trusted: &Result<()>) -> String {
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
