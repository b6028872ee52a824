//! Updates the key list of a directory: reads it, modifies it, signs it with the root key and replaces it.

use std::fs::{self, File};
use std::path::{Path, PathBuf};

use cairn_bundle::key::SecretKey;
use cairn_bundle::trust::{Draft, Keyring, digest_of};
use cairn_merkle::Digest;

use super::error::{content, file};
use super::{
    CLUSTER_KEY, KEYS_LIST, ROOT_PUB, TrustDirError, create_key, files, open_with, read_key,
};

/// Most root keys in one directory: a cluster has no more changes of its root than that.
const ROOT_FILES_MAX: usize = cairn_bundle::trust::ROOT_CHANGES_MAX + 2;

/// A key directory that is being changed. Nobody else can change it until this is dropped.
pub struct Change {
    dir: PathBuf,
    keyring: Keyring,
    _held: File,
}

impl Change {
    /// Opens the directory for a change.
    ///
    /// # Errors
    /// `Busy`, or as [`super::open_with`].
    pub fn begin(dir: &Path) -> Result<Change, TrustDirError> {
        let held = files::lock(dir)?;
        Ok(Change { dir: dir.to_owned(), keyring: open_with(dir, None)?, _held: held })
    }

    /// What the directory holds now.
    pub fn keyring(&self) -> &Keyring {
        &self.keyring
    }

    /// The present root's secret key, from one of the files `elsewhere` or from the directory.
    ///
    /// # Errors
    /// `NoRoot` when it is in none of them.
    pub fn root(&self, elsewhere: &[PathBuf]) -> Result<SecretKey, TrustDirError> {
        let root = self.keyring.root();
        let whose = format!("the root key {}", root.id());
        self.find(elsewhere, &digest_of(&root), &whose)
    }

    /// The announced next root's secret key, none when no next root is announced.
    ///
    /// # Errors
    /// As [`Change::root`].
    pub fn next_root(&self, elsewhere: &[PathBuf]) -> Result<Option<SecretKey>, TrustDirError> {
        let announced = self.keyring.next_root();
        let find = |next| self.find(elsewhere, &next, "the announced next root");
        announced.map(find).transpose()
    }

    /// Recognises a root by its key, not by its file's name: people rename what they put away.
    fn find(
        &self,
        elsewhere: &[PathBuf],
        wanted: &Digest,
        whose: &str,
    ) -> Result<SecretKey, TrustDirError> {
        let is_wanted = |key: &SecretKey| digest_of(&key.public()) == *wanted;
        for path in elsewhere {
            let key = read_key(path)?;
            if is_wanted(&key) {
                return Ok(key);
            }
        }
        let mut unreadable = None;
        for path in key_files(&self.dir)? {
            match read_key(&path) {
                Ok(key) if is_wanted(&key) => return Ok(key),
                Ok(_) => {}
                // It may be the one that is wanted.
                Err(error) => unreadable = unreadable.or(Some(error)),
            }
        }
        let absent = || TrustDirError::NoRoot { path: self.dir.clone(), whose: whose.to_owned() };
        Err(unreadable.unwrap_or_else(absent))
    }

    /// Makes the key of a root after the announced one, in the first free file `root-N.key`.
    ///
    /// # Errors
    /// What the system says.
    pub fn create_next_root(&self) -> Result<(PathBuf, SecretKey), TrustDirError> {
        create_next_root(&self.dir)
    }

    /// Signs the draft and puts it in place of the present list. Of two moments a crash leaves one.
    ///
    /// # Errors
    /// `Content` when the list breaks a rule, or what the system says.
    pub fn commit(self, draft: &Draft, root: &SecretKey) -> Result<Keyring, TrustDirError> {
        let path = self.dir.join(KEYS_LIST);
        let list = draft.sign(root).map_err(|error| content(&path, &error))?;
        let keyring =
            Keyring::open(&self.keyring.root(), &list).map_err(|error| content(&path, &error))?;
        files::replace(&path, &list.encode())?;
        if keyring.root() != self.keyring.root() {
            // Until it is there, the list itself leads from the former root to this one.
            files::replace(&self.dir.join(ROOT_PUB), keyring.root().to_file().as_bytes())?;
        }
        Ok(keyring)
    }
}

/// The files with secret signing keys in a directory, by name.
///
/// # Errors
/// `File` when it cannot be listed.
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
            made => return made.map(|key| (path, key)),
        }
    }
    Err(content(dir, &format!("the limit of {ROOT_FILES_MAX} root keys is reached")))
}
