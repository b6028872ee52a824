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

/// Sandboxes that wait for the next batch. More batches at once make their own and drop it after:
/// an instance costs some tens of microseconds and 1 MiB per fragment.
const POOL_COUNT_MAX: usize = 8;

/// What becomes of a fragment that has no machine code.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Lacking {
    /// The version does not load.
    Refused,
    /// It is interpreted.
    Interpreted,
}

/// What a version is in memory, whatever generation it is live at.
pub(crate) struct Loaded {
    engine: Engine,
    version: Arc<Version>,
    /// Where the machine code is; `None` when there is only what is loaded.
    code_dir: Option<PathBuf>,
    /// What of it is loaded.
    code: Mutex<Code>,
    is_whole: bool,
    pool: Mutex<Vec<Evaluator>>,
}

impl Loaded {
    pub(crate) fn has_rule_in(&self, rule: &str, fragment: &str) -> bool {
        let mut named = self.version().fragments().iter().filter(|one| one.name == fragment);
        named.any(|fragment| fragment.rules.iter().any(|one| one.name == rule))
    }

    /// Map an image and load from `code_dir` what is not `checked` of its machine code: the rest loads.
    /// `home` is where the agent's own games run.
    pub(crate) fn open(
        engine: &Engine,
        image: &Path,
        code_dir: &Path,
        checked: &BTreeSet<Digest>,
        home: Scope,
        lacking: Lacking,
    ) -> Result<Loaded, StageError> {
        let unusable = |error: cairn_sdk::Error| {
            let (path, reason) = (image.to_owned(), with_sources(&error));
            match error {
                cairn_sdk::Error::Image { .. } => StageError::Image { reason },
                _ => StageError::ImageFile { path, reason },
            }
        };
        let bytes = ImageBytes::map(image).map_err(unusable)?;
        let (mut code, mut is_whole) = (Code::new(), true);
        // The generation is the channel's to say: one image serves several of them in turn.
        let version = Version::open_at(0, bytes, home).map_err(unusable)?;
        let fragments = version.image().fragments();
        for fragment in fragments.filter(|fragment| !checked.contains(&fragment.digest)) {
            let path = code_path(code_dir, &fragment.digest);
            let loaded = code.load_file(engine, fragment.digest, &path);
            let reason = match loaded {
                Ok(true) => continue,
                Ok(false) => format!("{} does not exist", path.display()),
                Err(error) => with_sources(&error),
            };
            if lacking == Lacking::Refused
                || code.interpret(fragment.digest, fragment.wasm).is_err()
            {
                return Err(StageError::Code { reason, path });
            }
            tracing::warn!(reason, "a fragment is interpreted until its machine code is available");
            is_whole = false;
        }
        let code_dir = Some(code_dir.to_owned());
        Ok(Loaded { is_whole, code_dir, ..Loaded::assemble(engine.clone(), version, code) })
    }

    /// Whether every fragment runs as machine code.
    pub(crate) fn is_whole(&self) -> bool {
        self.is_whole
    }

    /// Digests of its code fragments.
    pub(crate) fn fragments(&self) -> BTreeSet<Digest> {
        self.version.image().fragments().map(|fragment| fragment.digest).collect()
    }

    /// Its machine code. What of it is gone since it was checked is interpreted.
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

    /// The same with the [`chain`], if that was compiled.
    fn chained(&self) -> Result<Code, cairn_sdk::Error> {
        if let Some(dir) = &self.code_dir {
            let mut code = self.code.lock().unwrap_or_else(PoisonError::into_inner);
            // What is damaged is made again by the next compilation.
            let _ =
                code.load_file(&self.engine, chain::digest(), &code_path(dir, &chain::digest()));
        }
        self.code()
    }

    /// From parts in memory.
    pub(crate) fn assemble(engine: Engine, version: Version, code: Code) -> Loaded {
        let (version, code, pool) = (Arc::new(version), Mutex::new(code), Mutex::default());
        Loaded { engine, version, code_dir: None, code, is_whole: true, pool }
    }

    pub(crate) fn version(&self) -> &Arc<Version> {
        &self.version
    }

    /// Run `work` on a sandbox of the pool, with the parameters of `scope` and without what is off.
    pub(crate) fn with<T>(
        &self,
        scope: &Scope,
        kills: &Kills,
        work: impl FnOnce(&mut Evaluator) -> T,
    ) -> Result<T, cairn_sdk::Error> {
        let waiting = self.lock().pop();
        let mut evaluator = match waiting {
            Some(evaluator) => evaluator,
            None => Evaluator::new(&self.engine, &self.version, &self.chained()?)?,
        };
        evaluator.relocate(scope);
        evaluator.set_kills(kills);
        let done = work(&mut evaluator);
        let mut pool = self.lock();
        if pool.len() < POOL_COUNT_MAX {
            pool.push(evaluator);
        }
        Ok(done)
    }

    fn lock(&self) -> MutexGuard<'_, Vec<Evaluator>> {
        // Sandboxes are taken out while they run, so a panic leaves only whole ones behind.
        self.pool.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Gives machine code and sandboxes back: hardly anybody asks this version, or not yet.
    pub(crate) fn rest(&self) {
        self.lock().clear();
        *self.code.lock().unwrap_or_else(PoisonError::into_inner) = Code::new();
    }

    /// Whether somebody evaluated here since it rested.
    pub(crate) fn is_awake(&self) -> bool {
        !self.lock().is_empty()
    }

    /// Makes ready what the first evaluation would wait for.
    pub(crate) fn wake(&self) {
        // Who evaluates hears what is wrong.
        let _ = self.with(self.version.scope(), &Kills::default(), |_| ());
    }

    /// The fragments that `before` did not run in its trial on the same contexts and parameters.
    fn untried(&self, before: Option<&Loaded>) -> BTreeSet<u16> {
        let (version, image) = (&self.version, self.version.image());
        let before = before.filter(|before| {
            before.version.image().context_hash() == image.context_hash()
                && before.version.page().values == version.page().values
        });
        let tried = before.map(Loaded::fragments).unwrap_or_default();
        let new = image.fragments().filter(|fragment| !tried.contains(&fragment.digest));
        new.map(|fragment| fragment.index).collect()
    }

    /// Run every fragment once on a blank context: every field at its smallest value. What the version
    /// `before` has too has passed.
    pub(crate) fn smoke(&self, before: Option<&Loaded>) -> Result<(), StageError> {
        let untried = self.untried(before);
        if untried.is_empty() {
            return Ok(());
        }
        let failed = |name: &str, error: &cairn_sdk::Error| {
            let (name, reason) = (name.to_owned(), with_sources(error));
            match error {
                // No room for another one, say.
                cairn_sdk::Error::Sandbox { .. } => StageError::Engine { reason },
                _ => StageError::Smoke { name, reason },
            }
        };
        let code = self.code().map_err(|error| failed("all", &error))?;
        let made = Evaluator::new(&self.engine, &self.version, &code);
        let mut evaluator = made.map_err(|error| failed("all", &error))?;
        let fragments = self.version.fragments().iter().zip(0u16..);
        for (meta, index) in fragments.filter(|(_, index)| untried.contains(index)) {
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

/// Where the machine code of a fragment is.
pub(crate) fn code_path(code_dir: &Path, fragment: &Digest) -> PathBuf {
    code_dir.join(format!("{fragment}.cwasm"))
}
