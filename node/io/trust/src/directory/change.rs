//! Updates the key list of a directory: reads it, modifies it, signs it with the root key and replaces it.

use std::fs::{self, File};
use std::path::{Path, PathBuf};

use cairn_bundle::key::{KeyId, SecretKey};
use cairn_bundle::trust::{Draft, Keyring, digest_of};
use cairn_merkle::Digest;

use super::error::{content, file};
use super::{
    CLUSTER_KEY, History, KEYS_LIST, ROOT_PUB, TrustDirError, create_key, files, open_with,
    read_key,
};

/// Maximum number of root key files in a directory, derived from the limit on root rotations.
const ROOT_FILES_MAX: usize = cairn_bundle::trust::ROOT_CHANGES_MAX + 2;

/// A pending change to a key directory. Holds an exclusive lock until dropped.
pub struct Change {
    dir: PathBuf,
    keyring: Keyring,
    history: History,
    discarded: Option<KeyId>,
    _lock: File,
}

impl Change {
    /// Locks the directory and reads its key list.
    ///
    /// # Errors
    /// `Busy`, or as [`super::open_with`].
    pub fn begin(dir: &Path) -> Result<Change, TrustDirError> {
        let lock = files::lock(dir)?;
        let keyring = open_with(dir, None)?;
        let history = History::read(dir, &keyring);
        Ok(Change { dir: dir.to_owned(), keyring, history, discarded: None, _lock: lock })
    }

    pub fn keyring(&self) -> &Keyring {
        &self.keyring
    }

    /// Records in the [`History`] whether this change discards the decisions of a key that it revokes.
    pub fn set_discarded(&mut self, key: KeyId, is_discarded: bool) {
        self.history.forget_discard(key);
        self.discarded = is_discarded.then_some(key);
    }

    /// Finds the current root's secret key in `extra_files` or in the directory, or fails with `NoRoot`.
    pub fn root(&self, extra_files: &[PathBuf]) -> Result<SecretKey, TrustDirError> {
        let root = self.keyring.root();
        let description = format!("the root key {}", root.id());
        self.find(extra_files, &digest_of(&root), &description)
    }

    /// Like [`Change::root`], for the announced next root. Returns `None` if none is announced.
    pub fn next_root(&self, extra_files: &[PathBuf]) -> Result<Option<SecretKey>, TrustDirError> {
        let announced = self.keyring.next_root();
        let find = |next| self.find(extra_files, &next, "the announced next root");
        announced.map(find).transpose()
    }

    /// Finds a root key by digest rather than file name, because users rename archived keys.
    fn find(
        &self,
        extra_files: &[PathBuf],
        digest: &Digest,
        description: &str,
    ) -> Result<SecretKey, TrustDirError> {
        let is_match = |key: &SecretKey| digest_of(&key.public()) == *digest;
        for path in extra_files {
            let key = read_key(path)?;
            if is_match(&key) {
                return Ok(key);
            }
        }
        let mut unreadable = None;
        for path in key_files(&self.dir)? {
            match read_key(&path) {
                Ok(key) if is_match(&key) => return Ok(key),
                Ok(_) => {}
                // The unreadable file may hold the requested key.
                Err(error) => unreadable = unreadable.or(Some(error)),
            }
        }
        let absent =
            || TrustDirError::NoRoot { path: self.dir.clone(), root: description.to_owned() };
        Err(unreadable.unwrap_or_else(absent))
    }

    /// Generates a future root key in the first unused `root-N.key`.
    pub fn create_next_root(&self) -> Result<(PathBuf, SecretKey), TrustDirError> {
        create_next_root(&self.dir)
    }

    /// Signs the draft and atomically replaces the current list.
    ///
    /// # Errors
    /// `Content` if the list is invalid, or an I/O error.
    pub fn commit(self, draft: &Draft, root: &SecretKey) -> Result<Keyring, TrustDirError> {
        let path = self.dir.join(KEYS_LIST);
        let list = draft.sign(root).map_err(|error| content(&path, &error))?;
        let keyring =
            Keyring::open(&self.keyring.root(), &list).map_err(|error| content(&path, &error))?;
        // A crash between these writes is safe: readers ignore the lines after the current list.
        self.history.append(&self.dir, &keyring, self.discarded)?;
        files::replace(&path, &list.encode())?;
        if keyring.root() != self.keyring.root() {
            // A crash before this write is safe: the list chains from the former root to the new one.
            files::replace(&self.dir.join(ROOT_PUB), keyring.root().to_file().as_bytes())?;
        }
        Ok(keyring)
    }

    /// Replaces the list with a verified one of the same cluster. If `keeps_copy`, returns the file that now has
    /// the former list.
    pub fn adopt(
        self,
        keyring: &Keyring,
        keeps_copy: bool,
    ) -> Result<Option<PathBuf>, TrustDirError> {
        let copy = keeps_copy.then(|| self.dir.join("keys.list.unsent"));
        if let Some(copy) = &copy {
            files::replace(copy, &self.keyring.signed().encode())?;
        }
        // A root that was replaced only here does not open the new list, while its predecessor opens both.
        if self.keyring.is_former_root(&keyring.root()) {
            files::replace(&self.dir.join(ROOT_PUB), keyring.root().to_file().as_bytes())?;
        }
        files::replace(&self.dir.join(KEYS_LIST), &keyring.signed().encode()).map(|()| copy)
    }
}

/// Returns the secret signing key files in `dir`, sorted by name.
pub fn key_files(dir: &Path) -> Result<Vec<PathBuf>, TrustDirError> {
    let failed = |error: std::io::Error| file(dir, &error);
    let mut found = Vec::new();
    for entry in fs::read_dir(dir).map_err(failed)? {
        let path = entry.map_err(failed)?.path();
        let is_cluster = path.file_name().is_some_and(|name| name == CLUSTER_KEY);
        if path.extension().is_some_and(|extension| extension == "key") && !is_cluster {
            found.push(path);
        }
    }
    found.sort();
    Ok(found)
}

pub(super) fn create_next_root(dir: &Path) -> Result<(PathBuf, SecretKey), TrustDirError> {
    for number in 2..=ROOT_FILES_MAX + 1 {
        let path = dir.join(format!("root-{number}.key"));
        match create_key(&path) {
            Err(TrustDirError::Exists { .. }) => {}
            result => return result.map(|key| (path, key)),
        }
    }
    Err(content(dir, &format!("the limit of {ROOT_FILES_MAX} root keys is reached")))
}
