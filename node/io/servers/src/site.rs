//! One server's files on disk, in either layout. All methods block.
//!
//! The bookkeeping is beside the files, so that it outlives the state directory:
//!
//! | entry of `.cairn` | contents |
//! |---|---|
//! | `manifest.json` | the [`Manifest`] |
//! | `renderings` | see [`renderings`](crate::renderings) |
//! | `backups/TIME` | overwritten content that Cairn did not write; never deleted |
//! | `logs` | see [`output`](crate::output) |
//! | `lock` | locked by the agent of an instance |
//! | `reserve` | space that a rollback of an instance frees, in case the disk is full |
//! | `has-secrets` | exists once a secret has been written here |
//! | `salt`, `sets` | see [`versions`](crate::versions) |

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{ErrorKind, Read as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use cairn_core::files::{Changes, Deviation, Edits, Manifest, Ownership, is_reverted};
use cairn_merkle::Digest;
use cairn_store::StoreError;
use cairn_types::clock::wall_ms;
use cairn_types::text::name_list;

use crate::access::{Access, REMEDY};
use crate::config::{Layout, SECRETS_MARKER, Server};
use crate::drift::Scanner;
use crate::install::Install;
use crate::root::{Result, Root, kind, warn};
use crate::tree::{Tree, make_dirs, parents, remove};
use crate::versions::Versions;

pub(crate) const LOCK: &str = ".cairn/lock";
const MANIFEST: &str = ".cairn/manifest.json";
const RESERVE: &str = ".cairn/reserve";
const RESERVE_BYTES: u64 = 1 << 20;
const DEFAULT_MODE: u32 = 0o644;

pub(crate) struct Site {
    server: Arc<Server>,
    /// The directory that contains `.cairn`.
    home: PathBuf,
    /// `None` for an instance.
    versions: Option<Versions>,
    /// The private folder in which an instance's candidate is checked.
    scratch: PathBuf,
    lock: Option<File>,
    manifest: Manifest,
    /// Set once this process has completely installed the manifest's files.
    scanner: Option<Scanner>,
    /// Set once the manifest has been read. From then on, only this process knows what the server has loaded.
    is_attached: bool,
    /// The removed files that were still there at the last reload of the installed set.
    pub(crate) leftovers: BTreeSet<String>,
}

impl Site {
    /// Creates and locks the server's directory; `None` if it has no files.
    pub(crate) fn open(server: Arc<Server>, scratch: &Path) -> Result<Option<Site>> {
        let absolute =
            |path: &Path| std::path::absolute(path).map_err(StoreError::io("find", path));
        let (home, versions, scratch) = match &server.layout {
            Layout::None => return Ok(None),
            Layout::Current { root } => {
                let root = absolute(root)?;
                let versions = Versions::open(&root, &server.channel, wall_ms())?;
                (root.join(&server.channel), Some(versions), PathBuf::new())
            }
            Layout::Instance(one) => {
                (one.directory.clone(), None, absolute(scratch)?.join(&one.name))
            }
        };
        let manifest = Manifest::default();
        let mut site = Site {
            server,
            home,
            versions,
            scratch,
            lock: None,
            manifest,
            scanner: None,
            is_attached: false,
            leftovers: BTreeSet::new(),
        };
        match site.attach() {
            Err(error) if kind(&error) == Some(ErrorKind::WouldBlock) => return Err(error),
            // One broken directory must not take the agent away from the other servers.
            result => warn(result.map(drop), "cannot use a server's directory; retrying later"),
        }
        Ok(Some(site))
    }

    pub(crate) fn home(&self) -> Result<Root> {
        Root::open(&self.home)
    }

    /// Opens the directory and loads its manifest. It may have been deleted, or restored from a backup.
    fn attach(&mut self) -> Result<Root> {
        match &mut self.versions {
            Some(versions) => versions.attach()?,
            None => {
                make_dirs(&self.home, &self.home)?;
                self.home()?.lock(LOCK, &mut self.lock)?;
            }
        }
        let home = self.home()?;
        let stored = home.read(MANIFEST)?.map(|bytes| serde_json::from_slice(&bytes));
        if let Some(Err(error)) = &stored {
            tracing::warn!(%error, home = %self.home.display(), "corrupt manifest; treating all files as foreign");
        }
        let stored = stored.and_then(|parsed| parsed.ok()).unwrap_or_default();
        let previous = std::mem::replace(&mut self.manifest, stored);
        if std::mem::replace(&mut self.is_attached, true) {
            (self.manifest.loaded, self.manifest.edits) = (previous.loaded, previous.edits);
        }
        Ok(home)
    }

    fn save(&self, home: &Root) -> Result<()> {
        let bytes = serde_json::to_vec(&self.manifest).expect("plain data");
        if home.read(MANIFEST)?.as_ref() == Some(&bytes) {
            return Ok(());
        }
        // A version that changes no file must need no disk space.
        let is_optional = self.is_saved_except_edits(home);
        let saved = home.replace(MANIFEST, &bytes[..], Access::PRIVATE);
        if is_optional {
            warn(saved, "cannot record the edited files");
            return Ok(());
        }
        saved
    }

    fn is_saved_except_edits(&self, home: &Root) -> bool {
        let stored = home
            .read(MANIFEST)
            .ok()
            .flatten()
            .and_then(|bytes| serde_json::from_slice(&bytes).ok());
        stored.is_some_and(|stored: Manifest| {
            Manifest { edits: self.edits().clone(), ..stored } == self.manifest
        })
    }

    /// Prepares an operation on `tree`, and applies the server's settings to it.
    fn configure(&mut self, tree: &mut Tree<'_>) -> Result<Root> {
        let home = self.attach()?;
        if !tree.secret.is_empty() {
            home.open_private(SECRETS_MARKER)?;
        }
        tree.rewritten = self.server.rewritten.clone();
        if let Some(instance) = self.server.instance() {
            let owner = home.dir.metadata().map_err(StoreError::io("inspect", &self.home))?;
            let (mode, user, group) =
                (instance.mode.unwrap_or(DEFAULT_MODE), owner.uid(), owner.gid());
            tree.instance = Some((Ownership { mode, user, group }, instance.mode));
            tree.base_access = Access {
                file_mode: mode,
                folder_mode: 0o700 | mode | (mode & 0o044) >> 2,
                user: rustix::process::geteuid().is_root().then_some(user),
                group: Some(group),
                ..Access::PRIVATE
            };
        }
        self.versions.as_ref().map_or(Ok(()), |versions| versions.protect_secrets(tree))?;
        Ok(home)
    }

    pub(crate) fn has_files(&self) -> bool {
        (self.versions.is_some() || !self.manifest.history.is_empty())
            && self.server.folder().is_some()
    }

    pub(crate) fn has_installed(&self, tree: &Tree<'_>) -> bool {
        self.manifest.history.contains(&tree.name())
    }

    /// Describes the private files that installing `tree` would expose, with the remedy.
    pub(crate) fn exposure(&mut self, tree: &mut Tree<'_>) -> Result<Option<String>> {
        if self.versions.is_some() {
            return Ok(None);
        }
        let home = self.configure(tree)?;
        let install = Install { home: &home, prefix: "", tree, time_ms: wall_ms() };
        let paths = install.exposed(&self.manifest)?;
        Ok((!paths.is_empty())
            .then(|| format!("{} would gain readers: {REMEDY}", name_list(&paths))))
    }

    /// Prepares a candidate. If it needs the check, returns a folder with its files, and their changes.
    pub(crate) fn stage(
        &mut self,
        mut tree: Tree<'_>,
        is_rollback: bool,
    ) -> Result<Option<(PathBuf, Changes)>> {
        let home = self.configure(&mut tree)?;
        let changes = Changes { paths: self.manifest.changes(&tree.digests), is_rollback };
        if is_rollback && !changes.paths.is_empty() {
            self.manifest.rollback_to = Some(tree.name());
            warn(
                home.remove(RESERVE).and_then(|()| self.save(&home)),
                "cannot record the rollback",
            );
        }
        // Staging the current set repairs it.
        if self.versions.as_ref().and_then(Versions::current) == Some(tree.name()) {
            self.record_edits(&home);
        }
        if let Some(versions) = &mut self.versions {
            return Ok(versions.stage(&tree, wall_ms())?.map(|folder| (folder, changes)));
        }
        if changes.paths.is_empty() || self.has_installed(&tree) {
            return Ok(None);
        }
        // Find a link in the way now, while no file has changed.
        for path in tree.digests.keys().filter(|_| !is_rollback) {
            if !parents(path).any(|parent| self.manifest.files.contains_key(parent)) {
                home.check_parents(path)?;
            }
        }
        if self.server.hooks.check.is_none() {
            return Ok(None);
        }
        // An earlier check may have left something that cannot be removed.
        self.clear_scratch();
        let folder = self.scratch.join(wall_ms().to_string());
        make_dirs(&self.scratch, &self.scratch)?;
        tree.write(&folder, None)?;
        Ok(Some((folder, changes)))
    }

    pub(crate) fn clear_scratch(&self) {
        if self.versions.is_none() {
            warn(remove(&self.scratch), "cannot remove the files of a check");
        }
    }

    /// Makes a version's files the live ones. Returns the changes that the server must reload.
    ///
    /// Edited files are restored at the first call, after [`Site::require_repair`], and when a version changes any file.
    pub(crate) fn install(
        &mut self,
        version: Digest,
        mut tree: Tree<'_>,
        is_rollback: bool,
    ) -> Result<Option<Changes>> {
        let (home, time_ms) = (self.configure(&mut tree)?, wall_ms());
        let install = Install { home: &home, prefix: "", tree: &tree, time_ms };
        if self.versions.is_none() {
            self.hand_over(&home, &tree, is_rollback);
            install.survey(&mut self.manifest)?;
        }
        let changes_files = !self.manifest.changes(&tree.digests).is_empty();
        if self.scanner.is_none() || changes_files {
            self.record_edits(&home);
        } else {
            // The last scan may be outdated.
            self.drift();
        }
        self.manifest.edits.begin(version, changes_files);
        let added = tree.digests.keys().filter(|path| !self.manifest.files.contains_key(*path));
        self.manifest.edits.add_files(added.cloned());
        if self.manifest.begin(&tree.name(), &tree.digests, is_rollback) {
            self.scanner = None;
            self.leftovers.clear();
        }
        let saved = self.save(&home);
        if let Some(versions) = &mut self.versions {
            // Swapping the link needs no manifest, so a rollback works on a full disk.
            let is_reloaded = versions.swap(&tree, time_ms)?.is_reloaded;
            let all = || Changes { paths: tree.digests.keys().cloned().collect(), is_rollback };
            let pending = self.manifest.pending.take().unwrap_or_else(all);
            self.manifest.pending = (!is_reloaded).then_some(pending);
            self.manifest.files.retain(|_, entry| entry.desired.is_some());
        } else {
            saved?;
            if self.scanner.is_none() {
                let changed = self.manifest.pending.clone().unwrap_or_default().paths;
                let mut result = install.run(&mut self.manifest, |path| changed.contains(path));
                if self.server.hooks.reload.is_none() {
                    result = result.and_then(|()| self.check_removed());
                }
                if let Err(error) = result {
                    // Record the backups, so that the retries make no more of them.
                    return self.save(&home).and(Err(error));
                }
                let restored = install.run(&mut self.manifest, |path| !changed.contains(path));
                warn(restored, "cannot restore a file; reporting it as drift");
            }
        }
        self.scanner.get_or_insert_with(|| Scanner::new(self.manifest.files.clone(), &tree));
        if self.server.hooks.reload.is_none() {
            self.manifest.mark_loaded();
        } else if self.manifest.pending.is_none() {
            // Releases before 0.7 did not record it.
            self.manifest.loaded.set = self.manifest.history.first().cloned();
        }
        warn(self.save(&home), "cannot update the manifest");
        if self.manifest.pending.is_none() {
            self.reserve_space(&home);
        }
        Ok(self.manifest.pending.clone())
    }

    /// Leaves in place the rewritten files that `tree` drops. A rollback still restores one that its release
    /// changed, and removes one that it added and the server has not written to.
    fn hand_over(&mut self, home: &Root, tree: &Tree<'_>, is_rollback: bool) {
        let is_rollback = is_rollback || self.manifest.rollback_to == Some(tree.name());
        let folders = tree.folders();
        let has_moved = self.manifest.hand_over(&tree.name(), &tree.digests, |path, entry| {
            let differs =
                |path: &str| home.inspect(path).is_ok_and(|it| it.digest() != entry.desired);
            let was_changed = || entry.original.as_ref().is_some_and(|(backup, _)| differs(backup));
            let is_in_the_way =
                folders.contains(path) || parents(path).any(|one| tree.digests.contains_key(one));
            tree.rewritten.matches(path)
                && !is_in_the_way
                && (!is_rollback || (differs(path) && !was_changed()))
        });
        self.scanner.take_if(|_| has_moved);
    }

    /// Durably records the edits that are about to be restored.
    fn record_edits(&mut self, home: &Root) {
        let prefix = match (&self.versions, self.manifest.history.first()) {
            (None, _) => String::new(),
            (Some(versions), Some(set)) if versions.current().as_ref() == Some(set) => {
                Versions::prefix(set)
            }
            // The manifest could not be saved at the last swap.
            (Some(_), _) => return,
        };
        self.manifest.record_edits(self.server.hooks.reload.is_some(), |path, entry| {
            let found = home.inspect(&format!("{prefix}{path}"));
            !self.server.rewritten.matches(path)
                && found.is_ok_and(|found| found.digest() != entry.desired)
        });
        warn(self.save(home), "cannot record the edited files");
    }

    /// Makes the next install restore every file, and reload a server that may differ from them.
    pub(crate) fn require_repair(&mut self) -> Result<()> {
        let home = self.attach()?;
        self.scanner = None;
        self.versions.iter_mut().for_each(Versions::require_repair);
        self.record_edits(&home);
        self.manifest.begin_repair(|path| self.server.rewritten.matches(path));
        if self.server.hooks.reload.is_some() && self.manifest.require_reload() {
            self.versions.as_ref().map_or(Ok(()), Versions::require_reload)?;
        }
        self.save(&home)
    }

    /// Installs changed files again just before a reload: the server may have saved its old settings over them.
    pub(crate) fn reinstall(&mut self, mut tree: Tree<'_>, paths: &BTreeSet<String>) -> Result<()> {
        let home = self.configure(&mut tree)?;
        let prefix =
            self.versions.as_ref().map(|_| Versions::prefix(&tree.name())).unwrap_or_default();
        // On a full disk, the stored manifest may be outdated.
        self.manifest.begin(&tree.name(), &tree.digests, false);
        let install = Install { home: &home, prefix: &prefix, tree: &tree, time_ms: wall_ms() };
        let result = install.run(&mut self.manifest, |path| paths.contains(path));
        warn(self.save(&home), "cannot update the manifest");
        result
    }

    /// Fails if an instance still has a file that the pending changes remove, and updates `leftovers`.
    pub(crate) fn check_removed(&mut self) -> Result<()> {
        let Manifest { files, pending, .. } = &self.manifest;
        let remains =
            |path: &&String| files.get(*path).is_some_and(|entry| entry.desired.is_none());
        let pending = pending.iter().filter(|_| self.versions.is_none());
        self.leftovers =
            pending.flat_map(|changes| &changes.paths).filter(remains).cloned().collect();
        self.leftovers.first().map_or(Ok(()), |path| {
            let error = std::io::Error::other("the agent's log has the cause");
            Err(StoreError::io("remove", self.home.join(path))(error))
        })
    }

    /// Forgets the loaded set, because a hook is about to run. Returns it, and whether the server runs the
    /// installed files already.
    pub(crate) fn begin_reload(&mut self) -> (Option<String>, bool) {
        let is_same = self.manifest.loaded.is_same_as(self.manifest.history.first());
        (self.replace_loaded(None), is_same)
    }

    pub(crate) fn replace_loaded(&mut self, set: Option<String>) -> Option<String> {
        let previous = std::mem::replace(&mut self.manifest.loaded.set, set);
        warn(self.home().and_then(|home| self.save(&home)), "cannot update the manifest");
        previous
    }

    fn reserve_space(&self, home: &Root) {
        if self.versions.is_none() && home.open_file(RESERVE).is_err() {
            let reserved =
                home.replace(RESERVE, std::io::repeat(1).take(RESERVE_BYTES), Access::PRIVATE);
            warn(reserved, "cannot reserve space for a rollback");
        }
    }

    /// Returns the files in which the server may differ from the installed version.
    pub(crate) fn deviations(&self) -> impl Iterator<Item = String> {
        self.manifest.loaded.deviations.keys().cloned()
    }

    /// Records that the server has reloaded the live files. `rewritten` has the content of those that it may
    /// have overwritten meanwhile.
    pub(crate) fn mark_reloaded(&mut self, rewritten: &[(&str, &[u8])]) -> Result<()> {
        self.manifest.mark_loaded();
        let home = self.home()?;
        if let (Some(versions), [set, earlier @ ..]) = (&self.versions, &self.manifest.history[..])
        {
            let read = |set, path| home.read(&(Versions::prefix(set) + path)).ok().flatten();
            for &(path, desired) in rewritten {
                let files = earlier.first().and_then(|one| read(one, path)).zip(read(set, path));
                if files.is_some_and(|(previous, found)| is_reverted(&previous, desired, &found)) {
                    self.manifest.loaded.deviations.insert(path.to_owned(), Deviation::Reverted);
                }
            }
            versions.mark_reloaded()?;
        }
        self.save(&home).map(|()| self.reserve_space(&home))
    }

    /// Describes the differences between the live files and the installed version, and records the edits.
    pub(crate) fn drift(&mut self) -> Option<String> {
        let scanner = self.scanner.as_mut().filter(|scanner| !scanner.is_empty())?;
        let folder = self.home.join(if self.versions.is_some() { "current" } else { "" });
        let known = self.manifest.edits.clone();
        let drift = match Root::open(&folder) {
            Ok(root) => {
                let drift =
                    scanner.scan(&root, &self.server.rewritten, &mut self.manifest, wall_ms());
                drift
                    .into_iter()
                    .chain(scanner.exposure(&root))
                    .reduce(|all, one| format!("{all}; {one}"))
            }
            Err(error) => {
                self.manifest.observe_edits(scanner.paths());
                Some(cairn_types::text::with_sources(&error))
            }
        };
        // A manifest that was lost, or restored from a backup, must stay so until the next install reads it.
        if self.manifest.edits != known
            && let Ok(home) = self.home()
            && self.is_saved_except_edits(&home)
        {
            warn(self.save(&home), "cannot record the edited files");
        }
        drift
    }

    pub(crate) fn edits(&self) -> &Edits {
        &self.manifest.edits
    }
}

#[cfg(test)]
mod tests;
