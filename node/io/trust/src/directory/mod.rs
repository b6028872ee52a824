//! The trust directory: the keys that a node trusts and, for operators, their signing keys.
//!
//! | file | needed by |
//! |---|---|
//! | `root.pub` | everyone: the pinned root key |
//! | `keys.list` | everyone: the key list, signed by the root key |
//! | `keys.history` | `cairn keys send`: the lists from which `keys.list` was edited here |
//! | `cluster.key` | every agent, to join the cluster |
//! | `root.key` | key list changes only; keep it offline |
//! | `root-2.key`, `root-3.key`, … | root key rotation only; store it separately |
//! | `publisher.key` | publishers of bundles |
//! | `operator.key` | operators, for rollouts and rollbacks |
//! | `controller.key` | controllers |
//! | `bridge.key`, `bridge.policy` | the Kubernetes bridge; the policy limits what it may release |

use std::fs;
use std::path::Path;

use cairn_bundle::key::{PublicKey, SecretKey};
use cairn_bundle::trust::{Draft, KeyEntry, KeyList, Keyring, Role, digest_of};
use zeroize::Zeroizing;

mod change;
mod error;
mod files;
mod history;
mod list;
mod secrets;

use error::{content, file};

pub use change::{Change, key_files};
pub use error::TrustDirError;
pub use files::{read, read_secret};
pub use history::History;
pub use list::open_with;
pub(crate) use secrets::parse_secrets;
pub use secrets::{ClusterSecrets, new_cluster_key};

/// The secret files of a key directory, as a pattern of `.gitignore`.
pub const SECRET_FILES: &str = "*.key";

const ROOT_PUB: &str = "root.pub";
const ROOT_KEY: &str = "root.key";
pub const KEYS_LIST: &str = "keys.list";
const CLUSTER_KEY: &str = "cluster.key";

pub fn key_file(role: Role) -> &'static str {
    match role {
        Role::Publisher => "publisher.key",
        Role::Operator => "operator.key",
        Role::Controller => "controller.key",
        Role::Bridge => "bridge.key",
    }
}

/// Generates a root key and its successor, one key per role, the signed key list and the cluster secret.
/// `dir` must be empty or absent, and is created with mode 0700.
pub fn create(dir: &Path) -> Result<Keyring, TrustDirError> {
    let failed = |error: std::io::Error| file(dir, &error);
    cairn_platform::create_private_dir(dir).map_err(failed)?;
    if fs::read_dir(dir).map_err(failed)?.next().is_some() {
        return Err(TrustDirError::NotEmpty { path: dir.to_owned() });
    }
    cairn_platform::ignore_in_git(dir, SECRET_FILES).map_err(failed)?;
    let mut entries = Vec::new();
    for role in [Role::Publisher, Role::Operator, Role::Controller] {
        let key = create_key(&dir.join(key_file(role)))?;
        let name = key_file(role).trim_end_matches(".key").to_owned();
        entries.push(KeyEntry { key: key.public(), name, roles: vec![role] });
    }
    let root = create_key(&dir.join(ROOT_KEY))?;
    let (_, next) = change::create_next_root(dir)?;
    let path = dir.join(KEYS_LIST);
    let mut draft = Draft::of(root.public(), KeyList::new(1, entries));
    let announced = draft.announce(&root, None, digest_of(&next.public()));
    announced.map_err(|error| content(&path, &error))?;
    let list = draft.sign(&root).map_err(|error| content(&path, &error))?;
    files::create(&dir.join(ROOT_PUB), root.public().to_file().as_bytes())?;
    files::create(&path, &list.encode())?;
    ClusterSecrets::create(dir)?;
    Keyring::open(&root.public(), &list).map_err(|error| content(&path, &error))
}

/// Generates a secret key and writes it to a new file with mode 0600.
///
/// # Errors
/// `Exists`: a key is never overwritten.
pub fn create_key(path: &Path) -> Result<SecretKey, TrustDirError> {
    let key = SecretKey::from_seed(rand::random());
    files::create(path, key.to_file().as_bytes())?;
    Ok(key)
}

/// Writes a public key to a new file. Fails if the file exists.
pub fn create_public(path: &Path, key: &PublicKey) -> Result<(), TrustDirError> {
    files::create(path, key.to_file().as_bytes())
}

/// Reads a public key from a public or secret key file.
pub fn read_public(path: &Path) -> Result<PublicKey, TrustDirError> {
    let bytes = Zeroizing::new(files::read(path)?);
    let text = std::str::from_utf8(&bytes).map_err(|error| content(path, &error))?;
    let secret = || SecretKey::from_file(text).map(|key| key.public());
    PublicKey::from_file(text).or_else(|error| secret().map_err(|_| content(path, &error)))
}

/// Reads the secret key of a role with [`read_key`].
pub fn secret(dir: &Path, role: Role) -> Result<SecretKey, TrustDirError> {
    read_key(&dir.join(key_file(role)))
}

/// Reads a secret key. Rejects a file that other users can read. Errors never contain key material.
pub fn read_key(path: &Path) -> Result<SecretKey, TrustDirError> {
    let bytes = files::read_secret(path)?;
    let text = std::str::from_utf8(&bytes).map_err(|error| content(path, &error))?;
    SecretKey::from_file(text).map_err(|error| content(path, &error))
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    #[test]
    fn new_keys_are_private_listed_and_never_overwritten() {
        let dir = tempfile::tempdir().unwrap();
        let dir = dir.path().join("keys");
        let created = create(&dir).unwrap();
        assert_eq!(open_with(&dir, None).unwrap().signed(), created.signed());
        for role in [Role::Publisher, Role::Operator, Role::Controller] {
            let key = secret(&dir, role).unwrap();
            let entry = created.list().entries.iter().find(|entry| entry.key == key.public());
            assert_eq!(entry.unwrap().roles, [role]);
        }
        for entry in fs::read_dir(&dir).unwrap() {
            let mode = entry.unwrap().metadata().unwrap().permissions().mode() & 0o777;
            assert_eq!(mode, 0o600);
        }
        assert!(matches!(create(&dir), Err(TrustDirError::NotEmpty { .. })));
    }

    #[test]
    fn exposed_key_and_foreign_list_are_rejected() {
        let (one, two) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        create(one.path()).unwrap();
        create(two.path()).unwrap();
        let key = one.path().join("operator.key");
        fs::set_permissions(&key, fs::Permissions::from_mode(0o640)).unwrap();
        let error = secret(one.path(), Role::Operator).unwrap_err();
        assert!(error.to_string().contains("has mode 0640: others can read"), "{error}");
        fs::copy(two.path().join("keys.list"), one.path().join("keys.list")).unwrap();
        assert!(matches!(open_with(one.path(), None), Err(TrustDirError::Content { .. })));
    }

    /// Returns a successor of the directory's key list, with one key removed.
    fn next_list(dir: &Path) -> Vec<u8> {
        let mut draft = open_with(dir, None).unwrap().draft();
        draft.list.entries.pop();
        draft.sign(&read_key(&dir.join(ROOT_KEY)).unwrap()).unwrap().encode()
    }

    #[test]
    fn commit_replaces_the_list_and_keeps_its_mode() {
        let dir = tempfile::tempdir().unwrap();
        let dir = dir.path().join("keys");
        create(&dir).unwrap();
        let path = dir.join(KEYS_LIST);
        fs::set_permissions(&path, fs::Permissions::from_mode(0o644)).unwrap();
        let files = fs::read_dir(&dir).unwrap().count();
        let change = Change::begin(&dir).unwrap();
        assert!(matches!(Change::begin(&dir), Err(TrustDirError::Busy { .. })));
        let (draft, root) = (change.keyring().draft(), change.root(&[]).unwrap());
        let changed = change.commit(&draft, &root).unwrap();
        assert_eq!(fs::read(&path).unwrap(), changed.signed().encode());
        assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o644);
        assert_eq!(fs::read_dir(&dir).unwrap().count(), files + 1, "only the history is new");
        assert_eq!(Change::begin(&dir).unwrap().keyring().list().serial, 2);
    }

    #[test]
    fn open_ignores_a_corrupt_or_foreign_list() {
        let (one, two) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        create(one.path()).unwrap();
        create(two.path()).unwrap();
        let serial = |newer: &[u8]| open_with(one.path(), Some(newer)).unwrap().list().serial;
        let next = next_list(one.path());
        assert_eq!((serial(&next), serial(&next_list(two.path())), serial(b"")), (2, 1, 1));
        fs::write(one.path().join(KEYS_LIST), b"torn").unwrap();
        assert_eq!(serial(&next), 2);
        assert!(matches!(open_with(one.path(), None), Err(TrustDirError::Content { .. })));
    }
}
