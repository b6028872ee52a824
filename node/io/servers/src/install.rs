//! In-place updates of the files that a [`Manifest`] lists. Nothing else in the folder is touched.

use cairn_core::files::{Entry, Found, Manifest, Ownership, Update};

use crate::access::Access;
use crate::root::{PRIVATE, Result, Root, warn};
use crate::tree::{Tree, parents};

pub(crate) struct Install<'a> {
    /// The directory with the agent's private folder, which holds the backups.
    pub(crate) home: &'a Root,
    /// The path of the files in `home`: empty, or with a trailing slash.
    pub(crate) prefix: &'a str,
    pub(crate) tree: &'a Tree<'a>,
    pub(crate) time_ms: u64,
}

impl Install<'_> {
    /// Records what exists before the install, so that a rollback can return to it.
    pub(crate) fn survey(&self, manifest: &mut Manifest) -> Result<()> {
        for folder in self.tree.folders() {
            if self.home.inspect(&self.locate(folder))? != Found::Other {
                manifest.folders.insert(folder.to_owned());
            }
        }
        for path in self.tree.digests.keys() {
            let location = self.locate(path);
            if !manifest.files.contains_key(path)
                && let found @ Found::File { digest, mode } = self.home.inspect(&location)?
            {
                let mut entry =
                    Entry { adopted: self.home.ownership(&location)?, ..Entry::default() };
                if digest.is_some() {
                    entry.original = Some((self.back_up(path, found)?, mode));
                    entry.mark_disposable(digest);
                }
                manifest.files.insert(path.clone(), entry);
            }
        }
        Ok(())
    }

    /// Returns the adopted files that an install would replace with exposed ones. It changes none.
    pub(crate) fn exposed(&self, manifest: &Manifest) -> Result<Vec<&str>> {
        let mut paths = Vec::new();
        if manifest.changes(&self.tree.digests).is_empty() {
            return Ok(paths);
        }
        for (path, &digest) in &self.tree.digests {
            let location = self.locate(path);
            // The install reports a path that cannot be inspected.
            let now = self.home.ownership(&location).ok().flatten();
            let entry = manifest.files.get(path).or(manifest.left.get(path));
            let adopted = self.refresh(&mut entry.map_or(now, |entry| entry.adopted), now);
            let access = self.tree.adopted_access(path, adopted);
            if !access.is_adopted_private() {
                continue;
            }
            let is_left_to_server = now.is_some()
                && self.tree.rewritten.matches(path)
                && entry.is_some_and(|entry| entry.desired == Some(digest));
            let installed = Found::File { digest: Some(digest), mode: access.expected_mode(now) };
            if !is_left_to_server
                && self.home.inspect(&location)? != installed
                && self.home.with_trial_file(&location, |file| access.would_expose(file))?
            {
                paths.push(path.as_str());
            }
        }
        Ok(paths)
    }

    /// Updates the selected files. One that fails does not keep the others from being updated.
    pub(crate) fn run(&self, manifest: &mut Manifest, select: impl Fn(&str) -> bool) -> Result<()> {
        let paths = manifest.files.keys().filter(|path| select(path)).cloned();
        let (desired, obsolete): (Vec<_>, Vec<_>) =
            paths.partition(|path| self.tree.digests.contains_key(path));
        // Obsolete files go last, because an old file may refer to them, unless they are in the way.
        let folders = self.tree.folders();
        let (blocking, obsolete): (Vec<_>, Vec<_>) = obsolete.into_iter().partition(|path| {
            folders.contains(path.as_str())
                || parents(path).any(|parent| self.tree.digests.contains_key(parent))
        });
        self.remove(manifest, &blocking);
        let results: Vec<_> = desired.iter().map(|path| self.update(manifest, path)).collect();
        self.remove(manifest, &obsolete);
        results.into_iter().collect()
    }

    /// Removes files, and Cairn's folders that become empty. A file that remains stays in the manifest.
    fn remove(&self, manifest: &mut Manifest, paths: &[String]) {
        for path in paths {
            let removed = self.update(manifest, path).map(|()| drop(manifest.files.remove(path)));
            warn(removed, "cannot remove a file of an earlier version");
            for folder in parents(path) {
                if manifest.folders.contains(folder) && self.home.prune(&self.locate(folder)) {
                    manifest.folders.remove(folder);
                }
            }
        }
    }

    fn update(&self, manifest: &mut Manifest, path: &str) -> Result<()> {
        let location = self.locate(path);
        let found = self.home.inspect(&location)?;
        let now = self.home.ownership(&location)?;
        let adopted =
            manifest.files.get_mut(path).and_then(|entry| self.refresh(&mut entry.adopted, now));
        let access = self.tree.adopted_access(path, adopted);
        let is_rewritten = self.tree.rewritten.matches(path);
        let update = manifest.update(path, found, access.expected_mode(now), is_rewritten);
        let Some(entry) = manifest.files.get_mut(path).filter(|_| update != Update::Keep) else {
            return Ok(());
        };
        let mut moved_to = None;
        if update == Update::BackUpAndApply {
            let backup = self.back_up(path, found)?;
            moved_to = found.digest().is_none().then_some(backup);
            entry.mark_disposable(found.digest());
        }
        let original = entry.original.as_ref().and_then(|(backup, mode)| {
            let file = self.home.open_file(backup).inspect_err(|error| {
                tracing::warn!(%error, path, "the backup is gone, so a rollback removes this file");
            });
            let adopted = adopted.map(|former| (former.user, former.group));
            Some((file.ok()?, Access { file_mode: mode & 0o777, adopted, ..access }))
        });
        let _span = tracing::warn_span!("install", path).entered();
        let result = match (self.tree.bytes(path), original) {
            (Some(bytes), _) => self.home.replace(&location, bytes, access),
            (None, Some((backup, access))) => self.home.replace(&location, backup, access),
            (None, None) => self.home.remove(&location),
        };
        if let (Err(_), Some(backup)) = (&result, moved_to) {
            warn(self.home.rename(&backup, &location), "cannot move a file back from its backup");
        }
        result?;
        if let Some(pending) = &mut manifest.pending {
            pending.paths.insert(path.to_owned());
        } else {
            let path = self.home.path.join(location);
            tracing::warn!(path = %path.display(), "restored a file, without a reload");
        }
        Ok(())
    }

    /// Follows an administrator's changes to a file, whose permissions are `now`.
    fn refresh(
        &self,
        adopted: &mut Option<Ownership>,
        now: Option<Ownership>,
    ) -> Option<Ownership> {
        // A version has no modes, so a script that Cairn has created needs a `chmod +x`.
        if adopted.is_none() && self.tree.instance.is_some_and(|(_, mode)| mode.is_none()) {
            *adopted = now.filter(|now| now.mode & 0o100 != 0);
        }
        let adopted = adopted.as_mut()?;
        let agent = rustix::process::geteuid().as_raw();
        let directory = self.tree.instance.map(|(directory, _)| directory.user);
        // Root also owns a file that an editor has replaced.
        match now.filter(|now| ![0, agent].contains(&now.user)) {
            // An agent that is not root has never written it.
            Some(now) if agent != 0 => *adopted = now,
            // The whole directory has a new owner.
            Some(now) if now.user != adopted.user && Some(now.user) == directory => {
                *adopted = Ownership { mode: adopted.mode, ..now };
            }
            _ => {}
        }
        Some(*adopted)
    }

    /// Preserves content that Cairn did not write, and returns its new path in `home`.
    fn back_up(&self, path: &str, found: Found) -> Result<String> {
        let (home, location) = (self.home, self.locate(path));
        let name = |time_ms| format!("{PRIVATE}/backups/{time_ms}/{path}");
        let mut time_ms = self.time_ms;
        while home.inspect(&name(time_ms))? != Found::Missing {
            time_ms += 1;
        }
        let mut backup = name(time_ms);
        if found.digest().is_some() {
            home.replace(&backup, home.open_file(&location)?, Access::PRIVATE)?;
        } else if home.rename(&location, &backup).is_err() {
            // Another user's folder can be renamed, but not moved.
            backup = format!("{location}.preserved-{time_ms}");
            home.rename(&location, &backup)?;
        }
        tracing::warn!(
            path = %home.path.join(location).display(),
            backup = %home.path.join(&backup).display(),
            "replacing content that Cairn did not write; kept a backup"
        );
        Ok(backup)
    }

    fn locate(&self, path: &str) -> String {
        format!("{}{path}", self.prefix)
    }
}
