//! The steps that put a version into effect on one server: render, check, install, reload.

use std::collections::{BTreeSet, VecDeque};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use cairn_core::StageFault;
use cairn_core::files::{Arrival, Changes, Reload};
use cairn_merkle::Digest;
use cairn_runtime::stage::{StageError, Staged};
use cairn_store::StoreError;
use cairn_types::status::{RELOAD_FAILED_CODE, RELOAD_PENDING_CODE, RELOAD_TIMEOUT_CODE};
use cairn_types::text::with_sources;
use tokio::sync::Mutex;

use crate::command::{self, CommandError, Environment};
use crate::config::{Identity, Server};
use crate::drift::Scan;
use crate::output::{self, Log};
use crate::render::{Rendered, missing_secrets, render};
use crate::renderings;
use crate::root::{PRIVATE, warn};
use crate::site::Site;
use crate::tree::Tree;

/// Linux limits an environment variable to 128 KiB.
const CHANGED_BYTES_MAX: usize = 64 << 10;

/// A version to deploy.
#[derive(Clone)]
pub struct Deployment {
    pub digest: Digest,
    pub staged: Staged,
    pub is_rollback: bool,
}

/// A handle to one server. Its disk operations run in blocking threads, one at a time and in order.
#[derive(Clone)]
pub struct Deployer {
    server: Arc<Server>,
    node: Arc<Identity>,
    state: Arc<Mutex<State>>,
    /// Serializes checks, because preparing one removes the files of another.
    checking: Arc<Mutex<()>>,
}

struct State {
    site: Site,
    /// The rendering that was checked last.
    candidate: Option<Rendering>,
    /// The installed rendering. Later generations of the version reuse it: a changed secret must not restart
    /// servers that a rollout has not reached.
    live: Option<Rendering>,
    /// The latest versions that were rejected for an exposure. A rollback does not admit them either.
    rejected: VecDeque<Digest>,
}

/// More than a channel can roll back to. Beyond it, the oldest is forgotten.
const REJECTED_MAX: usize = 16;

struct Rendering {
    digest: Digest,
    files: Vec<Rendered>,
    /// Set if these are the retained files, because rendering has failed.
    error: Option<String>,
    /// Set if a secret in the files also serves channels of another name.
    exposure: Option<String>,
}

#[derive(Default)]
struct CancelOnDrop(Arc<AtomicBool>);

impl Drop for CancelOnDrop {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

impl Deployer {
    /// Creates and locks the server's directory; `None` if it has no files. `scratch` is a private directory.
    pub fn open(
        server: Arc<Server>,
        node: Arc<Identity>,
        scratch: &Path,
    ) -> Result<Option<Deployer>, StoreError> {
        let state = |site| {
            Arc::new(Mutex::new(State {
                site,
                candidate: None,
                live: None,
                rejected: VecDeque::new(),
            }))
        };
        let site = Site::open(server.clone(), scratch)?;
        Ok(site.map(|site| Deployer { server, node, state: state(site), checking: Arc::default() }))
    }

    pub fn server(&self) -> &Server {
        &self.server
    }

    /// Renders a candidate's files, and checks them unless they have been live on this host. Dropping the
    /// future cancels the work.
    pub async fn check(&self, version: &Deployment, arrival: Arrival) -> Result<(), StageError> {
        let _checking = self.checking.lock().await;
        let guard = CancelOnDrop::default();
        let (candidate, cancelled) = (version.clone(), guard.0.clone());
        let staged = self.blocking(move |this, state| {
            let rendering = state.candidate.insert(this.render(&candidate, &state.site)?);
            let mut tree = this.tree(&candidate.staged, &rendering.files)?.cancel_on(&cancelled);
            // A renamed or misspelled block would remove every managed file.
            if let Some(block) = this.server.instance().and_then(|one| one.block.as_ref())
                && tree.digests.is_empty()
                && matches!(arrival, Arrival::Release | Arrival::Start)
                && !state.site.has_installed(&tree)
            {
                let reason =
                    this.server.label(format!("the version has no `files \"{block}\"` block"));
                return Err(StageError::Check { reason });
            }
            // A start or a rollback must not leave a server without its files, so the scan reports these instead.
            let is_new = arrival == Arrival::Release && !candidate.is_rollback;
            if is_new || state.rejected.contains(&candidate.digest) {
                let label =
                    |reason: &str| this.server.label(format!("{reason}. Then restart the agent"));
                let refusal = match &rendering.exposure {
                    Some(reason) => Some(StageError::Template { reason: label(reason) }),
                    None => (state.site.exposure(&mut tree))
                        .map_err(|error| this.disk_error(&error))?
                        .map(|reason| StageError::Check { reason: label(&reason) }),
                };
                state.rejected.retain(|digest| *digest != candidate.digest);
                if let Some(refusal) = refusal {
                    state.rejected.push_front(candidate.digest);
                    state.rejected.truncate(REJECTED_MAX);
                    return Err(refusal);
                }
            }
            state.site.stage(tree, candidate.is_rollback).map_err(|error| this.disk_error(&error))
        });
        let staged = match staged.await {
            // The install reports it. One broken instance must not hold back the rollback of the others.
            Err(StageError::Files { .. } | StageError::Template { .. })
                if version.is_rollback && self.server.instance().is_some() =>
            {
                None
            }
            staged => staged?,
        };
        let Some(((folder, changes), line)) = staged.zip(self.server.hooks.check.as_ref()) else {
            return Ok(());
        };
        let environment = self.environment(version, &changes).in_folder(Some(folder));
        let result = self.run_check(line, environment, arrival).await;
        self.with_site(|site| site.clear_scratch()).await;
        result
    }

    async fn run_check(
        &self,
        line: &str,
        environment: Environment,
        arrival: Arrival,
    ) -> Result<(), StageError> {
        if arrival == Arrival::AlreadyServed {
            return Ok(());
        }
        let name = self.hook_name("check", "--check-files");
        let Err(error) = self.run_hook(&name, line, &environment).await else { return Ok(()) };
        let reason = format!("{name} {error}");
        let has_files = self.with_site(|site| site.has_files()).await == Some(true);
        if arrival == Arrival::Rollback && has_files {
            // A check that cannot finish, or that also rejects the live files, does not block a rollback.
            let live = environment.in_folder(self.server.folder());
            if !matches!(error, CommandError::Failed { .. })
                || self.run_hook(&name, line, &live).await.is_err()
            {
                tracing::warn!(
                    channel = self.server.channel,
                    reason,
                    "the check is broken; rolling back anyway"
                );
                return Ok(());
            }
        }
        Err(match error {
            CommandError::Start(_) => StageError::Files { reason },
            _ => StageError::Check { reason },
        })
    }

    /// Makes a version's files the live ones. Returns the changes that the server must reload.
    pub async fn install(&self, version: &Deployment) -> Result<Option<Changes>, StageError> {
        let version = version.clone();
        self.blocking(move |this, State { site, candidate, live, .. }| {
            let is_version = |one: &mut Rendering| one.digest == version.digest;
            let rendered = match candidate.take_if(is_version).or_else(|| live.take_if(is_version))
            {
                Some(rendered) => rendered,
                None => this.render(&version, site)?,
            };
            let Rendering { digest, files: rendered, .. } = live.insert(rendered);
            let installed =
                site.install(*digest, this.tree(&version.staged, rendered)?, version.is_rollback);
            let changes = installed.map_err(|error| this.disk_error(&error))?;
            let retained =
                site.home().and_then(|home| renderings::retain(&home, *digest, rendered));
            warn(retained, "cannot retain the rendered templates for a rollback");
            Ok(changes)
        })
        .await
    }

    /// Runs the `stop` and `reload` hooks, and records their success. Dropping the future kills them.
    pub async fn reload(&self, version: &Deployment, changes: &Changes) -> Reload {
        let result = match self.try_reload(version, changes).await {
            Ok(()) => {
                if let Err(error) = self.mark_reloaded(version, changes).await {
                    tracing::warn!(%error, "cannot record the reload, so it will be repeated");
                }
                Ok(())
            }
            failed => failed,
        };
        let (channel, version) = (&self.server.channel, version.staged.version());
        match result {
            Ok(()) => {
                let instance = self.server.instance().map(|one| &one.name);
                tracing::info!(channel, instance, version, "reloaded");
                Reload::Done
            }
            Err(fault) if fault.code == RELOAD_PENDING_CODE => Reload::Busy(fault),
            Err(fault) => {
                let StageFault { code, detail } = &fault;
                tracing::error!(
                    channel,
                    version,
                    code,
                    detail,
                    "reload failed; retrying with backoff"
                );
                Reload::Failed(fault)
            }
        }
    }

    async fn mark_reloaded(
        &self,
        version: &Deployment,
        changes: &Changes,
    ) -> Result<(), StageError> {
        let (staged, mut paths) = (version.staged.clone(), changes.paths.clone());
        self.blocking(move |this, State { site, live, .. }| {
            paths.extend(site.deviations());
            paths.retain(|path| this.server.rewritten.matches(path));
            let live = live.as_ref().filter(|_| !paths.is_empty());
            let tree = live.map(|live| this.tree(&staged, &live.files)).transpose()?;
            let content = |path| tree.as_ref()?.bytes(path).map(|bytes| (path, bytes));
            let rewritten: Vec<_> = paths.iter().map(String::as_str).filter_map(content).collect();
            site.mark_reloaded(&rewritten).map_err(|error| this.disk_error(&error))
        })
        .await
    }

    async fn try_reload(&self, version: &Deployment, changes: &Changes) -> Result<(), StageFault> {
        let fault = |code: &str, detail| StageFault { code: code.to_owned(), detail };
        let missing =
            || fault(RELOAD_FAILED_CODE, self.server.label("the folder of the files is missing"));
        let folder = self.server.folder().ok_or_else(missing)?;
        let failed = |error: StageError| fault(RELOAD_FAILED_CODE, error.to_string());
        // The server has loaded all other changes, so the hooks run again only once these files are gone.
        let leftovers = self.with_site(|site| site.leftovers.clone()).await.unwrap_or_default();
        if !leftovers.is_empty() {
            self.reinstall(version, leftovers).await.map_err(failed)?;
            self.check_removed().await.map_err(failed)?;
        }
        let mut environment = self.environment(version, changes).in_folder(Some(folder));
        // Once a hook has run, it is unknown what the server has loaded, unless the reload is postponed.
        let (loaded, is_same) = self.with_site(Site::begin_reload).await.unwrap_or_default();
        environment.set("SAME_AS_LOADED", if is_same { "1" } else { "0" });
        let hooks = &self.server.hooks;
        if let Some(line) = &hooks.stop {
            self.run_reload_hook(&self.server.label("stop"), line, &environment, loaded.clone())
                .await?;
        }
        // Even if this fails, the server must start again.
        let may_differ =
            |path: &&String| hooks.stop.is_some() || self.server.rewritten.matches(path);
        let paths = changes.paths.iter().filter(may_differ).cloned().collect();
        let reinstalled = self.reinstall(version, paths).await;
        if let Some(line) = &hooks.reload {
            let name = self.hook_name("reload", "--on-activate");
            self.run_reload_hook(&name, line, &environment, loaded).await?;
        }
        reinstalled.map_err(failed)?;
        self.check_removed().await.map_err(failed)
    }

    async fn check_removed(&self) -> Result<(), StageError> {
        self.blocking(|this, state| {
            state.site.check_removed().map_err(|error| this.disk_error(&error))
        })
        .await
    }

    async fn reinstall(
        &self,
        version: &Deployment,
        paths: BTreeSet<String>,
    ) -> Result<(), StageError> {
        let staged = version.staged.clone();
        self.blocking(move |this, State { site, live, .. }| {
            let Some(live) = live.as_ref().filter(|_| !paths.is_empty()) else { return Ok(()) };
            site.reinstall(this.tree(&staged, &live.files)?, &paths)
                .map_err(|error| this.disk_error(&error))
        })
        .await
    }

    async fn run_reload_hook(
        &self,
        name: &str,
        line: &str,
        environment: &Environment,
        loaded: Option<String>,
    ) -> Result<(), StageFault> {
        let Err(error) = self.run_hook(name, line, environment).await else { return Ok(()) };
        let (code, detail) = match &error {
            CommandError::Failed { output, .. } if self.is_busy(&error) => {
                self.with_site(|site| site.replace_loaded(loaded)).await;
                (RELOAD_PENDING_CODE, format!("{name} is postponed{output}"))
            }
            CommandError::Timeout { .. } => (RELOAD_TIMEOUT_CODE, format!("{name} {error}")),
            _ => (RELOAD_FAILED_CODE, format!("{name} {error}")),
        };
        Err(StageFault { code: code.to_owned(), detail })
    }

    fn is_busy(&self, error: &CommandError) -> bool {
        let busy = self.server.hooks.busy_exit_code.map(i32::from);
        busy.is_some()
            && matches!(error, CommandError::Failed { status, .. } if status.code() == busy)
    }

    /// Finds the drift of the live files, and bounds the hooks' logs.
    pub async fn scan(&self) -> Scan {
        let scan = self.blocking(|this, State { site, live, .. }| {
            site.home().iter().for_each(output::trim_all);
            let error = live.as_ref().and_then(|live| live.error.as_ref());
            let error = error.map(|error| format!("an earlier rendering is in use: {error}"));
            let exposure = live.as_ref().and_then(|live| live.exposure.clone());
            let all = error.into_iter().chain(exposure).chain(site.drift());
            let drift = all.reduce(|all, one| format!("{all}; {one}"));
            Ok(Scan { drift: drift.map(|all| this.server.label(all)), edits: site.edits().clone() })
        });
        scan.await.unwrap_or_default()
    }

    /// Makes the next install render and restore the files again, and reload a server that may differ from them.
    pub async fn require_repair(&self) -> Result<(), StageError> {
        self.blocking(|this, State { site, live, .. }| {
            live.take_if(|live| live.error.is_some() || live.exposure.is_some());
            site.require_repair().map_err(|error| this.disk_error(&error))
        })
        .await
    }

    /// Waits until no disk operation is running.
    pub async fn finish(&self) {
        drop(self.state.lock().await);
    }

    fn render(&self, version: &Deployment, site: &Site) -> Result<Rendering, StageError> {
        let digest = version.digest;
        let error = match render(&version.staged, &self.server, &self.node) {
            Ok((files, exposure)) => return Ok(Rendering { digest, files, error: None, exposure }),
            Err(error) => error,
        };
        match site.home().ok().and_then(|home| renderings::find(&home, digest)) {
            Some(files) => {
                let error = match &missing_secrets(&version.staged, &self.server)[..] {
                    [] => error,
                    names => format!("it has the former value of {}; {error}", names.join(", ")),
                };
                Ok(Rendering { digest, files, error: Some(error), exposure: None })
            }
            None => Err(StageError::Template { reason: self.server.label(error) }),
        }
    }

    /// Combines a version's plain files with its rendered templates.
    fn tree<'a>(
        &self,
        staged: &'a Staged,
        rendered: &'a [Rendered],
    ) -> Result<Tree<'a>, StageError> {
        let server = &self.server;
        let plain = staged.content().files().map(|file| (file.path, file.bytes));
        let files = plain.chain(rendered.iter().map(|file| (file.path.as_str(), &file.bytes[..])));
        let mut tree =
            Tree::new(files.filter_map(|(path, bytes)| Some((server.target(path)?, bytes))));
        let secret = rendered.iter().filter(|file| file.has_secret);
        tree.secret =
            secret.filter_map(|file| server.target(&file.path)).map(str::to_owned).collect();
        let is_reserved =
            |path: &&String| path.to_lowercase().split('/').any(|name| name.starts_with(PRIVATE));
        if let Some(path) =
            tree.digests.keys().find(is_reserved).filter(|_| server.instance().is_some())
        {
            let reason = format!("cannot install {path}: exclude `{PRIVATE}*`, which is reserved");
            return Err(StageError::Check { reason: server.label(reason) });
        }
        Ok(tree)
    }

    fn environment(&self, version: &Deployment, changes: &Changes) -> Environment {
        let mut environment = self.server.environment(&self.node, version.staged.version());
        let paths = changes.paths.iter().map(String::as_str).collect::<Vec<_>>().join("\n");
        environment
            .set("CHANGED_FILES", if paths.len() > CHANGED_BYTES_MAX { "*" } else { &paths });
        environment.set("ROLLBACK", if changes.is_rollback { "1" } else { "0" });
        environment
    }

    fn hook_name(&self, key: &str, flag: &str) -> String {
        self.server.label(if self.server.instance().is_some() { key } else { flag })
    }

    async fn run_hook(
        &self,
        name: &str,
        line: &str,
        environment: &Environment,
    ) -> Result<(), CommandError> {
        let heading = format!("{:.0} {name}", jiff::Timestamp::now());
        let log =
            self.with_site(move |site| Log::open(&site.home().ok()?, &heading)).await.flatten();
        let on_failure = |error: &CommandError, output: &str| {
            if !self.is_busy(error) {
                tracing::warn!(
                    channel = self.server.channel,
                    name,
                    ?output,
                    "output of a failed command"
                );
            }
        };
        command::run_hook(line, environment, self.server.hooks.timeout, log, on_failure).await
    }

    fn disk_error(&self, error: &StoreError) -> StageError {
        StageError::Files { reason: self.server.label(with_sources(error)) }
    }

    /// Returns `None` if the operation panics, or the runtime is stopping.
    async fn with_site<T: Send + 'static>(
        &self,
        operation: impl FnOnce(&mut Site) -> T + Send + 'static,
    ) -> Option<T> {
        self.blocking(|_, state| Ok(operation(&mut state.site))).await.ok()
    }

    /// Once started, `operation` completes even if the future is dropped.
    async fn blocking<T: Send + 'static>(
        &self,
        operation: impl FnOnce(&Deployer, &mut State) -> Result<T, StageError> + Send + 'static,
    ) -> Result<T, StageError> {
        let (this, mut state) = (self.clone(), self.state.clone().lock_owned().await);
        let done = tokio::task::spawn_blocking(move || operation(&this, &mut state)).await;
        done.unwrap_or_else(|error| Err(StageError::Interrupted { reason: error.to_string() }))
    }
}
