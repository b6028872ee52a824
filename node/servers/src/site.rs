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

use cairn_core::files::{Changes, Manifest};
use cairn_store::StoreError;
use cairn_types::clock::wall_ms;

use crate::config::{Layout, SECRETS_MARKER, Server};
use crate::drift::Scanner;
use crate::install::Install;
use crate::root::{Access, Result, Root, kind, warn};
use crate::tree::{Tree, make_dirs, parents, remove};
use crate::versions::Versions;

pub(crate) const LOCK: &str = ".cairn/lock";
const MANIFEST: &str = ".cairn/manifest.json";
const RESERVE: &str = ".cairn/reserve";
const RESERVE_BYTES: u64 = 1 << 20;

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
    /// The name of the set of the last successful reload, unless another may have begun since.
    pub(crate) loaded: Option<String>,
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
            loaded: None,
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
        self.manifest = stored.and_then(|parsed| parsed.ok()).unwrap_or_default();
        Ok(home)
    }

    fn save(&self, home: &Root) -> Result<()> {
        let bytes = serde_json::to_vec(&self.manifest).expect("plain data");
        if home.read(MANIFEST)?.as_ref() == Some(&bytes) {
            return Ok(());
        }
        home.replace(MANIFEST, &bytes[..], Access::PRIVATE)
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
            tree.base_access = Access {
                file_mode: instance.mode,
                folder_mode: 0o700 | instance.mode | (instance.mode & 0o044) >> 2,
                user: rustix::process::geteuid().is_root().then(|| owner.uid()),
                group: Some(owner.gid()),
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

    /// Makes these files the live ones. Returns the changes that the server must reload.
    ///
    /// Edited files are restored at the first call, and when a version changes any file.
    pub(crate) fn install(
        &mut self,
        mut tree: Tree<'_>,
        is_rollback: bool,
    ) -> Result<Option<Changes>> {
        let (home, time_ms) = (self.configure(&mut tree)?, wall_ms());
        let install = Install { home: &home, prefix: "", tree: &tree, time_ms };
        if self.versions.is_none() {
            install.survey(&mut self.manifest)?;
        }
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
        self.scanner
            .get_or_insert_with(|| Scanner::new(self.manifest.files.clone(), tree.secret.clone()));
        self.manifest.pending.take_if(|_| self.server.hooks.reload.is_none());
        warn(self.save(&home), "cannot update the manifest");
        if self.manifest.pending.is_none() {
            self.settle(&home);
        }
        Ok(self.manifest.pending.clone())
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

    /// Forgets the loaded set. Returns it, and whether it is the installed one.
    pub(crate) fn take_loaded(&mut self) -> (Option<String>, bool) {
        let is_same =
            self.loaded.is_some() && self.loaded.as_ref() == self.manifest.history.first();
        (self.loaded.take(), is_same)
    }

    /// Ends a deployment.
    fn settle(&mut self, home: &Root) {
        self.loaded = self.manifest.history.first().cloned();
        if self.versions.is_none() && home.open_file(RESERVE).is_err() {
            let reserved =
                home.replace(RESERVE, std::io::repeat(1).take(RESERVE_BYTES), Access::PRIVATE);
            warn(reserved, "cannot reserve space for a rollback");
        }
    }

    /// Records that the server has reloaded the live files.
    pub(crate) fn mark_reloaded(&mut self) -> Result<()> {
        self.versions.as_ref().map_or(Ok(()), Versions::mark_reloaded)?;
        self.manifest.pending = None;
        let home = self.home()?;
        self.save(&home).map(|()| self.settle(&home))
    }

    /// Describes the differences between the live files and the installed version.
    pub(crate) fn drift(&mut self) -> Option<String> {
        let scanner = self.scanner.as_mut().filter(|scanner| !scanner.is_empty())?;
        let folder = self.home.join(if self.versions.is_some() { "current" } else { "" });
        match Root::open(&folder) {
            Ok(root) => scanner.scan(&root, &self.server.rewritten, wall_ms()),
            Err(error) => Some(cairn_types::text::with_sources(&error)),
        }
    }
}

#[cfg(test)]
mod tests;
