//! A bundle in memory: its mapped image and, while the agent evaluates on it, its machine code and
//! sandboxes. Most games evaluate in their own process.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use cairn_bundle::ir::On;
use cairn_merkle::Digest;
use cairn_sdk::{Code, Context, Engine, Evaluator, ImageBytes, Kills, Scope, Version, chain};
use cairn_types::text::with_sources;

use super::StageError;

/// Maximum number of pooled sandboxes. Further concurrent batches use temporary sandboxes, which cost tens of
/// microseconds and 1 MiB per fragment.
const POOL_COUNT_MAX: usize = 8;

/// The policy for a fragment that has no machine code.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OnMissingCode {
    Fail,
    Interpret,
}

/// A version in memory, shared by all generations that name it.
pub(crate) struct Loaded {
    engine: Engine,
    version: Arc<Version>,
    /// The machine code cache; `None` if the code exists only in memory.
    code_dir: Option<PathBuf>,
    /// The code that has been loaded so far.
    code: Mutex<Code>,
    is_compiled: bool,
    pool: Mutex<Vec<Evaluator>>,
}

impl Loaded {
    pub(crate) fn has_rule_in(&self, rule: &str, fragment: &str) -> bool {
        let mut matching = self.version().fragments().iter().filter(|one| one.name == fragment);
        matching.any(|fragment| fragment.rules.iter().any(|one| one.name == rule))
    }

    /// Maps an image and loads its machine code from `code_dir`, except for the `checked` fragments, which
    /// are known to load. The scope is the agent's zone and shard.
    pub(crate) fn open(
        engine: &Engine,
        image: &Path,
        code_dir: &Path,
        checked: &BTreeSet<Digest>,
        scope: Scope,
        on_missing: OnMissingCode,
    ) -> Result<Loaded, StageError> {
        let unusable = |error: cairn_sdk::Error| {
            let (path, reason) = (image.to_owned(), with_sources(&error));
            match error {
                cairn_sdk::Error::Image { .. } => StageError::Image { reason },
                _ => StageError::ImageFile { path, reason },
            }
        };
        let bytes = ImageBytes::map(image).map_err(unusable)?;
        let (mut code, mut is_compiled) = (Code::new(), true);
        // Use generation 0, because one image may serve several of the channel's generations.
        let version = Version::open_at(0, bytes, scope).map_err(unusable)?;
        let fragments = version.image().fragments();
        for fragment in fragments.filter(|fragment| !checked.contains(&fragment.digest)) {
            let path = code_path(code_dir, &fragment.digest);
            let loaded = code.load_file(engine, fragment.digest, &path);
            let reason = match loaded {
                Ok(true) => continue,
                Ok(false) => format!("{} does not exist", path.display()),
                Err(error) => with_sources(&error),
            };
            if on_missing == OnMissingCode::Fail
                || code.interpret(fragment.digest, fragment.wasm).is_err()
            {
                return Err(StageError::Code { reason, path });
            }
            tracing::warn!(reason, "a fragment is interpreted until its machine code is available");
            is_compiled = false;
        }
        let code_dir = Some(code_dir.to_owned());
        Ok(Loaded { is_compiled, code_dir, ..Loaded::assemble(engine.clone(), version, code) })
    }

    /// Whether every fragment runs as machine code.
    pub(crate) fn is_compiled(&self) -> bool {
        self.is_compiled
    }

    /// Returns the digests of the code fragments.
    pub(crate) fn fragments(&self) -> BTreeSet<Digest> {
        self.version.image().fragments().map(|fragment| fragment.digest).collect()
    }

    /// Returns the machine code, loaded on demand. Fragments whose code has disappeared are interpreted.
    pub(crate) fn code(&self) -> Result<Code, cairn_sdk::Error> {
        let mut code = self.code.lock().unwrap_or_else(PoisonError::into_inner);
        for fragment in self.version.image().fragments() {
            let digest = fragment.digest;
            if code.contains(&digest) {
                continue;
            }
            let loaded = match &self.code_dir {
                Some(dir) => code.load_file(&self.engine, digest, &code_path(dir, &digest)),
                None => Ok(false),
            };
            if !matches!(loaded, Ok(true)) {
                code.interpret(digest, fragment.wasm)?;
            }
        }
        Ok(code.clone())
    }

    /// Returns the machine code together with the [`chain`] module, if that was compiled.
    fn code_with_chain(&self) -> Result<Code, cairn_sdk::Error> {
        if let Some(dir) = &self.code_dir {
            let mut code = self.code.lock().unwrap_or_else(PoisonError::into_inner);
            // The next compilation rebuilds a corrupt file.
            let _ =
                code.load_file(&self.engine, chain::digest(), &code_path(dir, &chain::digest()));
        }
        self.code()
    }

    pub(crate) fn assemble(engine: Engine, version: Version, code: Code) -> Loaded {
        let (version, code, pool) = (Arc::new(version), Mutex::new(code), Mutex::default());
        Loaded { engine, version, code_dir: None, code, is_compiled: true, pool }
    }

    pub(crate) fn version(&self) -> &Arc<Version> {
        &self.version
    }

    /// Returns the version without the overrides that `kills` disables. Evaluators apply kills themselves.
    pub(crate) fn version_under(&self, kills: &Kills) -> Arc<Version> {
        match kills.params().next() {
            Some(_) => Arc::new(self.version.under(kills.clone())),
            None => self.version.clone(),
        }
    }

    /// Runs `work` on a pooled sandbox, with the parameters of `scope` and with `kills` applied.
    pub(crate) fn with_sandbox<T>(
        &self,
        scope: &Scope,
        kills: &Kills,
        work: impl FnOnce(&mut Evaluator) -> T,
    ) -> Result<T, cairn_sdk::Error> {
        let pooled = self.lock().pop();
        let mut evaluator = match pooled {
            Some(evaluator) => evaluator,
            None => Evaluator::new(&self.engine, &self.version, &self.code_with_chain()?)?,
        };
        evaluator.relocate_exactly(scope);
        evaluator.set_kills(kills);
        let result = work(&mut evaluator);
        let mut pool = self.lock();
        if pool.len() < POOL_COUNT_MAX {
            pool.push(evaluator);
        }
        Ok(result)
    }

    fn lock(&self) -> MutexGuard<'_, Vec<Evaluator>> {
        // Running sandboxes are outside the pool, so a panic leaves it consistent.
        self.pool.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Frees the machine code and sandboxes of a version that is not in active use.
    pub(crate) fn unload(&self) {
        self.lock().clear();
        *self.code.lock().unwrap_or_else(PoisonError::into_inner) = Code::new();
    }

    /// Returns whether the version was evaluated since it was last unloaded.
    pub(crate) fn is_warm(&self) -> bool {
        !self.lock().is_empty()
    }

    /// Loads the code and a sandbox ahead of the first evaluation.
    pub(crate) fn warm_up(&self) {
        // The first evaluation reports any error.
        let _ = self.with_sandbox(self.version.scope(), &Kills::default(), |_| ());
    }

    /// Returns the fragments that `before` has not smoke-tested with the same contexts and parameters.
    fn untested(&self, before: Option<&Loaded>) -> BTreeSet<u16> {
        let (version, image) = (&self.version, self.version.image());
        let before = before.filter(|before| {
            before.version.image().context_hash() == image.context_hash()
                && before.version.page().values == version.page().values
                && before.version.image().targeting() == image.targeting()
        });
        let tested = before.map(Loaded::fragments).unwrap_or_default();
        let new = image.fragments().filter(|fragment| !tested.contains(&fragment.digest));
        new.map(|fragment| fragment.index).collect()
    }

    /// Runs every fragment once with all fields at their minimum, unless it already passed in `before`.
    pub(crate) fn smoke_test(&self, before: Option<&Loaded>) -> Result<(), StageError> {
        let untested = self.untested(before);
        if untested.is_empty() {
            return Ok(());
        }
        let failed = |name: &str, error: &cairn_sdk::Error| {
            let (name, reason) = (name.to_owned(), with_sources(error));
            match error {
                // For example, there is no memory for another sandbox.
                cairn_sdk::Error::Sandbox { .. } => StageError::Engine { reason },
                _ => StageError::Smoke { name, reason },
            }
        };
        let code = self.code().map_err(|error| failed("all", &error))?;
        let created = Evaluator::new(&self.engine, &self.version, &code);
        let mut evaluator = created.map_err(|error| failed("all", &error))?;
        let fragments = self.version.fragments().iter().zip(0u16..);
        for (meta, index) in fragments.filter(|(_, index)| untested.contains(index)) {
            let fail = |error: cairn_sdk::Error| failed(&meta.name, &error);
            let mut context = Context::new(&self.version, meta.on).map_err(fail)?;
            if let On::Trigger(trigger) = meta.on {
                for (field, at) in self.version.image().fields(trigger).zip(0u16..) {
                    context.set(at, field.slot.min).map_err(fail)?;
                }
            }
            let bytes = context.bytes().map_err(fail)?;
            evaluator.eval_raw(index, bytes).map_err(fail)?;
        }
        Ok(())
    }
}

pub(crate) fn code_path(code_dir: &Path, fragment: &Digest) -> PathBuf {
    code_dir.join(format!("{fragment}.cwasm"))
}
