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
use cairn_merkle::Digest;
use cairn_sdk::chain;
use cairn_store::{Store, StoreError, create_dir};
use cairn_trust::identity::Verifier;
use cairn_types::text::with_sources;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};

use loaded::code_path;
use recent::Recent;

pub use compile::{COMPILE_VERB, Compile, compile_main};
pub use error::StageError;
pub(crate) use loaded::{Lacking, Loaded};

/// A version that can go live with one swap.
#[derive(Clone)]
pub struct Staged {
    pub(crate) loaded: Arc<Loaded>,
}

impl Staged {
    /// Whether every fragment runs as machine code. Where one is interpreted the answers are the same
    /// and take longer.
    pub fn is_whole(&self) -> bool {
        self.loaded.is_whole()
    }

    /// Its semantic version.
    pub fn version(&self) -> &str {
        &self.loaded.version().version
    }

    /// Its files, data tables, and text and list parameters.
    pub fn content(&self) -> Content<'_> {
        self.loaded.version().content()
    }

    /// Whether it has content, and so is too large to keep in memory while it is not needed.
    pub fn has_content(&self) -> bool {
        !self.content().is_empty()
    }

    /// Whether the version has a rule in a fragment.
    pub fn has_rule_in(&self, rule: &str, fragment: &str) -> bool {
        self.loaded.has_rule_in(rule, fragment)
    }
}

/// Agents of one process compile one after the other: together they would only share the processor,
/// and where they share a cache, the second finds what the first has made.
static COMPILING: Semaphore = Semaphore::const_new(1);

/// What the folders of unfinished machine code begin with.
const PARTS_PREFIX: &str = "part-";

/// How bundles are staged.
pub struct Staging {
    /// Machine code shared by agents of one machine; absent: the store's own.
    pub code_cache: Option<PathBuf>,
    /// How fragments become machine code.
    pub compile: Compile,
    /// How long one child may compile.
    pub compile_timeout: Duration,
    /// Where the agent's own games run.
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
    /// Where the agent's own games run.
    scope: Scope,
    /// Fragments of the version that was loaded last: their machine code loads.
    checked: Mutex<BTreeSet<Digest>>,
    recent: Mutex<Recent>,
    /// One at a time: staging is bounded by the processor, and two would only share it.
    turn: Arc<Semaphore>,
    /// Notified when something that is not a preview waits for the turn.
    contended: Notify,
}

/// How far staging comes without a compiler.
enum Begun {
    Staged(Staged),
    /// These fragments have no machine code yet.
    Lacks(BTreeSet<Digest>),
}

/// Held by whatever works for a stager, also by threads that outlive the task that started them.
type Turn = Arc<OwnedSemaphorePermit>;

impl Stager {
    /// Prepare the engine and the code cache.
    pub fn new(
        store: Store,
        verifier: Verifier,
        staging: Staging,
    ) -> Result<Arc<Stager>, StageError> {
        let engine = cairn_sdk::Engine::new()
            .map_err(|e| StageError::Engine { reason: with_sources(&e) })?;
        let Staging { code_cache, compile, compile_timeout, scope } = staging;
        let is_own = code_cache.is_none();
        let cache = code_cache.unwrap_or_else(|| store.dir().path("code"));
        let code_dir = cache.join(cairn_sdk::Engine::key());
        create_dir(&code_dir)?;
        if is_own {
            // Nobody else works in there while we hold the state directory.
            drop_parts(&code_dir)?;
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
            turn: Arc::new(Semaphore::new(1)),
            contended: Notify::new(),
        }))
    }

    /// All steps for a bundle that is stored. What was staged last is there at once.
    pub async fn stage(self: &Arc<Stager>, digest: &Digest) -> Result<Staged, StageError> {
        // It queues first, so that a preview that starts again is behind it.
        let notify = async { self.contended.notify_waiters() };
        let (turn, ()) = tokio::join!(biased; self.take_turn(), notify);
        self.stage_in(turn?, digest).await
    }

    /// As [`Stager::stage`], for a preview. It yields to any other staging, such as a rollback's, and starts again
    /// afterwards.
    pub async fn stage_when_idle(
        self: &Arc<Stager>,
        digest: &Digest,
    ) -> Result<Staged, StageError> {
        loop {
            tokio::select! {
                () = self.contended.notified() => {}
                staged = async { self.stage_in(self.take_turn().await?, digest).await } => return staged,
            }
        }
    }

    async fn take_turn(&self) -> Result<Turn, StageError> {
        let turn = self.turn.clone().acquire_owned().await;
        turn.map(Arc::new).map_err(|error| StageError::Interrupted { reason: error.to_string() })
    }

    async fn stage_in(
        self: &Arc<Stager>,
        turn: Turn,
        digest: &Digest,
    ) -> Result<Staged, StageError> {
        let (this, wanted) = (self.clone(), *digest);
        match blocking(&turn, move || this.begin(&wanted)).await? {
            Begun::Staged(staged) => return Ok(staged),
            Begun::Lacks(missing) => self.compile(&missing, &turn).await?,
        }
        let (this, wanted) = (self.clone(), *digest);
        blocking(&turn, move || this.end(&wanted)).await
    }

    /// Everything, unless machine code is missing.
    fn begin(&self, digest: &Digest) -> Result<Begun, StageError> {
        let same = |last: &Staged| last.loaded.version().digest == *digest;
        if let Some(last) = self.last().filter(same)
            && self.image_path(digest).exists()
        {
            return Ok(Begun::Staged(last));
        }
        let is_ready = self.recent().is_ready(digest);
        // An image that no longer loads is built again, which reports any lasting fault.
        if is_ready && let Ok(staged) = self.load(digest, Lacking::Refused) {
            staged.loaded.rest();
            self.recent().opened(&staged);
            return Ok(Begun::Staged(staged));
        }
        let missing = self.build(digest)?;
        match missing.is_empty() {
            true => self.end(digest).map(Begun::Staged),
            false => Ok(Begun::Lacks(missing)),
        }
    }

    /// Loads what was built, and tries it.
    fn end(&self, digest: &Digest) -> Result<Staged, StageError> {
        let staged = self.load(digest, Lacking::Refused)?;
        staged.loaded.smoke(self.last().as_ref().map(|last| &*last.loaded))?;
        staged.loaded.rest();
        self.recent().validated(&staged);
        Ok(staged)
    }

    fn last(&self) -> Option<Staged> {
        self.recent().last()
    }

    fn recent(&self) -> MutexGuard<'_, Recent> {
        self.recent.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns once no thread works for this stager any more: a task that was aborted leaves its
    /// thread behind, and that one still writes.
    pub async fn finished(&self) {
        // Never closed.
        let _ = self.turn.acquire().await;
    }

    /// Load what was live before a restart. Compiles nothing, downloads nothing: milliseconds. An
    /// image that is gone or damaged is made again from its bundle, and a fragment without machine
    /// code is interpreted: see [`Staged::is_whole`].
    pub fn restore(&self, digest: &Digest) -> Result<Staged, StageError> {
        let restored = self.load(digest, Lacking::Interpreted).or_else(|error| {
            let reason = with_sources(&error);
            tracing::warn!(%digest, reason, "rebuilding the image");
            self.build(digest)?;
            self.load(digest, Lacking::Interpreted)
        })?;
        restored.loaded.rest();
        self.recent().opened(&restored);
        Ok(restored)
    }

    fn load(&self, digest: &Digest, lacking: Lacking) -> Result<Staged, StageError> {
        let path = self.image_path(digest);
        let (home, checked) = (self.scope.clone(), self.checked().clone());
        let loaded = Loaded::open(&self.engine, &path, &self.code_dir, &checked, home, lacking)?;
        if loaded.is_whole() {
            *self.checked() = loaded.fragments();
        }
        Ok(Staged { loaded: Arc::new(loaded) })
    }

    fn image_path(&self, digest: &Digest) -> PathBuf {
        self.store.dir().path(&format!("images/{digest}.img"))
    }

    /// Build and keep the image; say which fragments have no machine code yet.
    fn build(&self, digest: &Digest) -> Result<BTreeSet<Digest>, StageError> {
        let envelope =
            self.store.envelope(digest)?.ok_or(StageError::NoEnvelope { digest: *digest })?;
        let manifest = self
            .verifier
            .open_envelope(digest, &envelope)
            .map_err(|reason| StageError::Envelope { reason })?;
        let unread = Cell::new(None);
        let blob = |digest: &Digest| {
            let read = self.store.fragment(digest);
            read.map_err(|error| unread.set(Some(error))).ok().flatten().map(Vec::from)
        };
        let last = self.last();
        let before = last.as_ref().map(|last| last.loaded.version().image());
        let built = image::build_head(&manifest, &blob, before).or_else(|error| match before {
            // The disk may have changed what is mapped of that one.
            Some(_) => image::build_head::<&[u8]>(&manifest, &blob, None),
            None => Err(error),
        });
        let head = match built {
            Ok(head) => head,
            Err(error) => {
                self.check_fragments(&manifest)?;
                return Err(match (unread.take(), error) {
                    (Some(error), _) => error.into(),
                    (None, ImageError::Dialect { actual }) => {
                        StageError::Dialect { actual, known: DIALECT }
                    }
                    (None, error) => StageError::Image { reason: with_sources(&error) },
                });
            }
        };
        // A chunk that is lost meanwhile leaves the image short, which loading reports.
        let content = chunk::entries(&manifest).map(|entry| {
            Ok(self.store.fragment(&entry.digest)?.map(Vec::from).unwrap_or_default())
        });
        let parts = std::iter::once(Ok(head)).chain(content);
        self.store.dir().write_cached_parts(&self.image_path(digest), parts)?;
        let code = manifest.fragments.iter().filter(|entry| entry.kind == FragmentKind::Code);
        Ok(code.map(|entry| entry.digest).filter(|digest| !self.has_code(digest)).collect())
    }

    /// Finds every fragment that the disk lost or changed, so that all are fetched at once.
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

    /// Whether there is machine code that loads. What the disk damaged is compiled again.
    fn has_code(&self, digest: &Digest) -> bool {
        let path = code_path(&self.code_dir, digest);
        if !path.exists() {
            return false;
        }
        if self.checked().contains(digest) {
            return true;
        }
        match cairn_sdk::Code::new().load_file(&self.engine, *digest, &path) {
            Ok(there) => there,
            Err(error) => {
                tracing::warn!(%digest, %error, "recompiling machine code");
                false
            }
        }
    }

    /// Compile into files of our own, then rename: agents that share the cache never see a part.
    async fn compile(&self, fragments: &BTreeSet<Digest>, turn: &Turn) -> Result<(), StageError> {
        let compiling = COMPILING.acquire().await;
        let _compiling =
            compiling.map_err(|e| StageError::Interrupted { reason: e.to_string() })?;
        // Whoever had the turn before may have made some of them.
        let mut missing: BTreeSet<Digest> =
            fragments.iter().filter(|digest| !self.has_code(digest)).copied().collect();
        if missing.is_empty() {
            return Ok(());
        }
        let began = std::time::Instant::now();
        // Goes when it is dropped, with whatever a failed or interrupted compilation left in it;
        // what succeeded has moved out. Mode 0700.
        let parts = tempfile::Builder::new()
            .prefix(PARTS_PREFIX)
            .tempdir_in(&self.code_dir)
            .map_err(StoreError::io("create a directory in", &self.code_dir))?;
        let place = |digest: &Digest| parts.path().join(digest.to_string());
        let job = |digest| (self.store.dir().fragment_path(digest), place(digest));
        let mut jobs: Vec<_> = missing.iter().map(job).collect();
        let fragments = jobs.len();
        // Evaluations do without it, so it is worth no child of its own.
        if !self.has_code(&chain::digest()) {
            let from = parts.path().join("chain.wasm");
            std::fs::write(&from, chain::wasm()).map_err(StoreError::io("write", &from))?;
            jobs.push((from, place(&chain::digest())));
            missing.insert(chain::digest());
        }
        let compiled = compile::run(&self.compile, jobs, self.compile_timeout, turn).await;
        let moved = compiled.and_then(|()| self.move_into_place(parts.path(), &missing));
        tracing::info!(fragments, took = ?began.elapsed(), "compiled");
        moved
    }

    fn move_into_place(
        &self,
        parts: &Path,
        fragments: &BTreeSet<Digest>,
    ) -> Result<(), StageError> {
        for digest in fragments {
            let path = code_path(&self.code_dir, digest);
            std::fs::rename(parts.join(digest.to_string()), &path)
                .map_err(StoreError::io("rename into", &path))?;
            compile::link_for_first_games(&path)?;
        }
        Ok(())
    }
}

/// Remove what a compilation left that was killed with its agent.
fn drop_parts(code_dir: &Path) -> Result<(), StoreError> {
    for entry in std::fs::read_dir(code_dir).map_err(StoreError::io("list", code_dir))? {
        let entry = entry.map_err(StoreError::io("list", code_dir))?;
        if entry.file_name().to_string_lossy().starts_with(PARTS_PREFIX) {
            let path = entry.path();
            std::fs::remove_dir_all(&path).map_err(StoreError::io("remove", &path))?;
        }
    }
    Ok(())
}

async fn blocking<T: Send + 'static>(
    turn: &Turn,
    work: impl FnOnce() -> Result<T, StageError> + Send + 'static,
) -> Result<T, StageError> {
    let turn = turn.clone();
    let work = move || {
        let _turn = turn;
        work()
    };
    match tokio::task::spawn_blocking(work).await {
        Ok(done) => done,
        Err(error) => Err(StageError::Interrupted { reason: error.to_string() }),
    }
}
