//! Staging: prepares a stored bundle for activation.
//!
//! Staging reopens the envelope, builds the image (which hashes every fragment and validates every module),
//! compiles missing machine code in a child process, loads everything, and runs every fragment once on a
//! blank context as a smoke test. Only then is a version staged. A failed step does not affect the live
//! version.
//!
//! Unchanged fragments are not validated, compiled or run again.
//!
//! Images and machine code are caches that can be rebuilt from the bundle at any time, so nothing waits for
//! them to reach the disk. They never leave this machine, because deserialising foreign machine code
//! amounts to running foreign code.

mod compile;
mod error;
mod images;
mod loaded;
mod recent;

use std::cell::Cell;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use cairn_bundle::content::{Content, chunk};
use cairn_bundle::image::{self, ImageError};
use cairn_bundle::limits::DIALECT;
use cairn_bundle::manifest::{FragmentKind, Manifest};
use cairn_bundle::scope::Scope;
use cairn_bundle::value::Value;
use cairn_merkle::Digest;
use cairn_sdk::{ImageBytes, Version, chain};
use cairn_store::{Store, StoreError, create_dir};
use cairn_trust::identity::Verifier;
use cairn_types::text::with_sources;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};

use loaded::code_path;
use recent::Recent;

pub use compile::{COMPILE_COMMAND, Compile, compile_main};
pub use error::StageError;
pub(crate) use loaded::{Loaded, OnMissingCode};

/// A version that can go live with one swap.
#[derive(Clone)]
pub struct Staged {
    pub(crate) loaded: Arc<Loaded>,
}

impl Staged {
    /// Returns whether every fragment runs as machine code. Interpreting gives the same results, slower.
    pub fn is_compiled(&self) -> bool {
        self.loaded.is_compiled()
    }

    /// Checks that the version belongs to the rule set of `channel`.
    pub fn check_channel(&self, channel: &str) -> Result<(), StageError> {
        let ruleset = &self.loaded.version().ruleset;
        match channel.split_once('/').is_none_or(|(own, _)| own == ruleset) {
            true => Ok(()),
            false => {
                Err(StageError::Ruleset { ruleset: ruleset.clone(), channel: channel.to_owned() })
            }
        }
    }

    /// The semantic version.
    pub fn version(&self) -> &str {
        &self.loaded.version().version
    }

    /// The version's files, data tables, and text and list parameters.
    pub fn content(&self) -> Content<'_> {
        self.loaded.version().content()
    }

    /// Returns a parameter's value in the agent's zone and shard; `None` for a list or an unknown name.
    pub fn param(&self, name: &str) -> Option<Value> {
        let version = self.loaded.version();
        match version.content().param(name) {
            Some(param) => param.at(version.scope()).0.to_value(),
            None => version.param(name),
        }
    }

    /// Returns whether the version has content, and so is too large to keep in memory while unused.
    pub fn has_content(&self) -> bool {
        !self.content().is_empty()
    }

    /// Whether the version has a rule in a fragment.
    pub fn has_rule_in(&self, rule: &str, fragment: &str) -> bool {
        self.loaded.has_rule_in(rule, fragment)
    }
}

/// Serializes compilation across the agents of one process. It is CPU-bound, and agents that share a cache
/// can then reuse each other's output.
static COMPILING: Semaphore = Semaphore::const_new(1);

/// Prefix of the temporary directories for compiler output.
const TEMP_PREFIX: &str = "part-";

pub struct StagerConfig {
    /// A machine code cache shared by the agents of one host. Defaults to a directory in the store.
    pub code_cache: Option<PathBuf>,
    pub compile: Compile,
    /// Timeout for one compiler process.
    pub compile_timeout: Duration,
    /// The agent's zone and shard.
    pub scope: Scope,
}

/// Stages bundles, one at a time.
pub struct Stager {
    store: Store,
    verifier: Verifier,
    engine: cairn_sdk::Engine,
    /// Machine code of this engine: `<cache>/<engine key>`.
    code_dir: PathBuf,
    compile: Compile,
    compile_timeout: Duration,
    /// The agent's zone and shard.
    scope: Scope,
    /// Fragments of the last loaded version, whose machine code is known to load.
    checked: Mutex<BTreeSet<Digest>>,
    recent: Mutex<Recent>,
    /// Serializes staging, which is CPU-bound.
    semaphore: Arc<Semaphore>,
    /// Notified when staging other than a preview waits for the semaphore.
    contended: Notify,
}

/// The result of the staging steps that need no compiler.
enum Prepared {
    Staged(Staged),
    /// These fragments have no machine code yet.
    NeedsCode(BTreeSet<Digest>),
}

/// The staging permit. Blocking threads hold a clone, because they can outlive the task that started them.
type Permit = Arc<OwnedSemaphorePermit>;

impl Stager {
    /// Prepares the engine and the code cache.
    pub fn new(
        store: Store,
        verifier: Verifier,
        config: StagerConfig,
    ) -> Result<Arc<Stager>, StageError> {
        let engine = cairn_sdk::Engine::new()
            .map_err(|e| StageError::Engine { reason: with_sources(&e) })?;
        let StagerConfig { code_cache, compile, compile_timeout, scope } = config;
        let is_own = code_cache.is_none();
        let cache = code_cache.unwrap_or_else(|| store.dir().path("code"));
        let code_dir = cache.join(cairn_sdk::Engine::key());
        create_dir(&code_dir)?;
        if is_own {
            // The state directory's lock guarantees that no other process is compiling there.
            remove_temp_dirs(&code_dir)?;
        }
        Ok(Arc::new(Stager {
            store,
            verifier,
            engine,
            code_dir,
            compile,
            compile_timeout,
            scope,
            checked: Mutex::default(),
            recent: Mutex::default(),
            semaphore: Arc::new(Semaphore::new(1)),
            contended: Notify::new(),
        }))
    }

    /// Runs all staging steps for a stored bundle. The last staged version is returned from memory.
    pub async fn stage(self: &Arc<Stager>, digest: &Digest) -> Result<Staged, StageError> {
        // Queue before notifying, so that the restarted preview queues behind this call.
        let notify = async { self.contended.notify_waiters() };
        let (permit, ()) = tokio::join!(biased; self.acquire(), notify);
        self.stage_with_permit(permit?, digest).await
    }

    /// Like [`Stager::stage`], for a preview. Yields to other staging, such as a rollback's, then restarts.
    pub async fn stage_when_idle(
        self: &Arc<Stager>,
        digest: &Digest,
    ) -> Result<Staged, StageError> {
        loop {
            tokio::select! {
                () = self.contended.notified() => {}
                staged = async { self.stage_with_permit(self.acquire().await?, digest).await } => return staged,
            }
        }
    }

    async fn acquire(&self) -> Result<Permit, StageError> {
        let permit = self.semaphore.clone().acquire_owned().await;
        permit.map(Arc::new).map_err(|error| StageError::Interrupted { reason: error.to_string() })
    }

    async fn stage_with_permit(
        self: &Arc<Stager>,
        permit: Permit,
        digest: &Digest,
    ) -> Result<Staged, StageError> {
        let (this, target) = (self.clone(), *digest);
        match blocking(&permit, move || this.prepare(&target)).await? {
            Prepared::Staged(staged) => return Ok(staged),
            Prepared::NeedsCode(missing) => self.compile(&missing, &permit).await?,
        }
        let (this, target) = (self.clone(), *digest);
        blocking(&permit, move || this.load_and_test(&target)).await
    }

    /// Runs all steps, unless machine code is missing.
    fn prepare(&self, digest: &Digest) -> Result<Prepared, StageError> {
        let same = |last: &Staged| last.loaded.version().digest == *digest;
        if let Some(last) = self.last().filter(same)
            && self.image_path(digest).exists()
        {
            return Ok(Prepared::Staged(last));
        }
        let is_ready = self.recent().is_ready(digest);
        // An image that no longer loads is rebuilt, which reports any persistent fault.
        if is_ready && let Ok(staged) = self.load(digest, OnMissingCode::Fail) {
            staged.loaded.unload();
            self.recent().record_opened(&staged);
            return Ok(Prepared::Staged(staged));
        }
        let missing = self.build(digest)?;
        match missing.is_empty() {
            true => self.load_and_test(digest).map(Prepared::Staged),
            false => Ok(Prepared::NeedsCode(missing)),
        }
    }

    fn load_and_test(&self, digest: &Digest) -> Result<Staged, StageError> {
        let staged = self.load(digest, OnMissingCode::Fail)?;
        staged.loaded.smoke_test(self.last().as_ref().map(|last| &*last.loaded))?;
        staged.loaded.unload();
        // Cached now, because every reader that waits for the activation needs it.
        let _ = staged.loaded.version().schema_hash();
        self.recent().record_validated(&staged);
        Ok(staged)
    }

    fn last(&self) -> Option<Staged> {
        self.recent().last()
    }

    fn recent(&self) -> MutexGuard<'_, Recent> {
        self.recent.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Waits for all staging threads. The thread of an aborted task keeps running, and may still write files.
    pub async fn wait_idle(&self) {
        // The semaphore is never closed.
        let _ = self.semaphore.acquire().await;
    }

    /// Loads the version that was live before a restart, within milliseconds, without compiling or
    /// downloading. A missing or corrupt image is rebuilt from its bundle, and a fragment without machine
    /// code is interpreted; see [`Staged::is_compiled`].
    pub fn restore(&self, digest: &Digest) -> Result<Staged, StageError> {
        let restored = self.load(digest, OnMissingCode::Interpret).or_else(|error| {
            let reason = with_sources(&error);
            tracing::warn!(%digest, reason, "rebuilding the image");
            self.build(digest)?;
            self.load(digest, OnMissingCode::Interpret)
        })?;
        restored.loaded.unload();
        self.recent().record_opened(&restored);
        Ok(restored)
    }

    /// Opens a version without its machine code, if it has an image.
    pub(crate) fn open_image(&self, digest: &Digest) -> Option<Version> {
        Version::open_at(0, ImageBytes::map(&self.image_path(digest)).ok()?, self.scope.clone())
            .ok()
    }

    fn load(&self, digest: &Digest, on_missing: OnMissingCode) -> Result<Staged, StageError> {
        let path = self.image_path(digest);
        let (scope, checked) = (self.scope.clone(), self.checked().clone());
        let loaded =
            Loaded::open(&self.engine, &path, &self.code_dir, &checked, scope, on_missing)?;
        if loaded.is_compiled() {
            *self.checked() = loaded.fragments();
        }
        Ok(Staged { loaded: Arc::new(loaded) })
    }

    fn image_path(&self, digest: &Digest) -> PathBuf {
        self.store.dir().path(&format!("images/{digest}.img"))
    }

    /// Builds and stores the image. Returns the fragments that have no machine code yet.
    fn build(&self, digest: &Digest) -> Result<BTreeSet<Digest>, StageError> {
        let envelope =
            self.store.envelope(digest)?.ok_or(StageError::NoEnvelope { digest: *digest })?;
        let manifest = self
            .verifier
            .open_envelope(digest, &envelope)
            .map_err(|reason| StageError::Envelope { reason })?;
        let read_error = Cell::new(None);
        let blob = |digest: &Digest| {
            let read = self.store.fragment(digest);
            read.map_err(|error| read_error.set(Some(error))).ok().flatten().map(Vec::from)
        };
        let last = self.last();
        let before = last.as_ref().map(|last| last.loaded.version().image());
        let built = image::build_head(&manifest, &blob, before).or_else(|error| match before {
            // The previous mapped image may be corrupt, so retry without it.
            Some(_) => image::build_head::<&[u8]>(&manifest, &blob, None),
            None => Err(error),
        });
        let head = match built {
            Ok(head) => head,
            Err(error) => {
                self.check_fragments(&manifest)?;
                return Err(match (read_error.take(), error) {
                    (Some(error), _) => error.into(),
                    (None, ImageError::Dialect { actual }) => {
                        StageError::Dialect { actual, known: DIALECT }
                    }
                    (None, error) => StageError::Image { reason: with_sources(&error) },
                });
            }
        };
        // A chunk that is lost meanwhile truncates the image, which loading reports.
        let content = chunk::entries(&manifest).map(|entry| {
            Ok(self.store.fragment(&entry.digest)?.map(Vec::from).unwrap_or_default())
        });
        let parts = std::iter::once(Ok(head)).chain(content);
        self.store.dir().write_cached_parts(&self.image_path(digest), parts)?;
        let code = manifest.fragments.iter().filter(|entry| entry.kind == FragmentKind::Code);
        Ok(code.map(|entry| entry.digest).filter(|digest| !self.has_code(digest)).collect())
    }

    /// Finds every missing or corrupt fragment, so that all are refetched together.
    fn check_fragments(&self, manifest: &Manifest) -> Result<(), StageError> {
        let mut lost = Vec::new();
        for digest in manifest.fragments.iter().map(|entry| entry.digest) {
            match self.store.fragment(&digest) {
                Ok(Some(_)) => {}
                Ok(None) | Err(StoreError::BlobDamaged { .. }) => lost.push(digest),
                Err(error) => return Err(error.into()),
            }
        }
        match lost.pop() {
            Some(first) => Err(StageError::Lost { first, more: lost }),
            None => Ok(()),
        }
    }

    fn checked(&self) -> MutexGuard<'_, BTreeSet<Digest>> {
        self.checked.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns whether a fragment has machine code that loads. Corrupt code counts as missing.
    fn has_code(&self, digest: &Digest) -> bool {
        let path = code_path(&self.code_dir, digest);
        if !path.exists() {
            return false;
        }
        if self.checked().contains(digest) {
            return true;
        }
        match cairn_sdk::Code::new().load_file(&self.engine, *digest, &path) {
            Ok(exists) => exists,
            Err(error) => {
                tracing::warn!(%digest, %error, "recompiling machine code");
                false
            }
        }
    }

    /// Compiles into a temporary directory, then renames: agents sharing the cache never see a partial file.
    async fn compile(
        self: &Arc<Stager>,
        fragments: &BTreeSet<Digest>,
        permit: &Permit,
    ) -> Result<(), StageError> {
        let compiling = COMPILING.acquire().await;
        let _compiling =
            compiling.map_err(|e| StageError::Interrupted { reason: e.to_string() })?;
        // The previous permit holder may have compiled some of the fragments.
        let mut missing: BTreeSet<Digest> =
            fragments.iter().filter(|digest| !self.has_code(digest)).copied().collect();
        if missing.is_empty() {
            return Ok(());
        }
        let started = std::time::Instant::now();
        let (this, fragments) = (self.clone(), missing.len());
        let prepare = move || Ok((this.create_jobs(&mut missing)?, missing));
        let ((temp, jobs), missing) = blocking(permit, prepare).await?;
        let compiled = compile::run(&self.compile, jobs, self.compile_timeout, permit).await;
        let this = self.clone();
        let finish = move || compiled.and_then(|()| this.move_into_place(temp.path(), &missing));
        let moved = blocking(permit, finish).await;
        tracing::info!(fragments, took = ?started.elapsed(), "compiled");
        moved
    }

    /// Creates the directory for the compiler's output. Adds the chain module to `missing` if it has no code.
    fn create_jobs(
        &self,
        missing: &mut BTreeSet<Digest>,
    ) -> Result<(tempfile::TempDir, Vec<compile::Job>), StageError> {
        // Created with mode 0700. Dropping it removes the leftovers of a failed or interrupted compilation.
        let temp = tempfile::Builder::new()
            .prefix(TEMP_PREFIX)
            .tempdir_in(&self.code_dir)
            .map_err(StoreError::io("create a directory in", &self.code_dir))?;
        let output_path = |digest: &Digest| temp.path().join(digest.to_string());
        let job = |digest| (self.store.dir().fragment_path(digest), output_path(digest));
        let mut jobs: Vec<_> = missing.iter().map(job).collect();
        // The chain module is optional, so it is compiled only along with fragments.
        if !self.has_code(&chain::digest()) {
            let from = temp.path().join("chain.wasm");
            std::fs::write(&from, chain::wasm()).map_err(StoreError::io("write", &from))?;
            jobs.push((from, output_path(&chain::digest())));
            missing.insert(chain::digest());
        }
        Ok((temp, jobs))
    }

    fn move_into_place(&self, temp: &Path, fragments: &BTreeSet<Digest>) -> Result<(), StageError> {
        for digest in fragments {
            let path = code_path(&self.code_dir, digest);
            std::fs::rename(temp.join(digest.to_string()), &path)
                .map_err(StoreError::io("rename into", &path))?;
        }
        Ok(())
    }
}

/// Removes the temporary directories of compilations that were killed with their agent.
fn remove_temp_dirs(code_dir: &Path) -> Result<(), StoreError> {
    for entry in std::fs::read_dir(code_dir).map_err(StoreError::io("list", code_dir))? {
        let entry = entry.map_err(StoreError::io("list", code_dir))?;
        if entry.file_name().to_string_lossy().starts_with(TEMP_PREFIX) {
            let path = entry.path();
            match std::fs::remove_dir_all(&path) {
                // A compiler has outlived its agent, and still writes here. The next start removes the rest.
                Err(error) if error.kind() == std::io::ErrorKind::DirectoryNotEmpty => {}
                removed => removed.map_err(StoreError::io("remove", &path))?,
            }
        }
    }
    Ok(())
}

async fn blocking<T: Send + 'static>(
    permit: &Permit,
    work: impl FnOnce() -> Result<T, StageError> + Send + 'static,
) -> Result<T, StageError> {
    let permit = permit.clone();
    let work = move || {
        let _permit = permit;
        work()
    };
    match tokio::task::spawn_blocking(work).await {
        Ok(done) => done,
        Err(error) => Err(StageError::Interrupted { reason: error.to_string() }),
    }
}
