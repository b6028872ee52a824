//! The signed key list of a trust directory, read with the pinned root.

use std::path::Path;

use cairn_bundle::key::PublicKey;
use cairn_bundle::trust::{Keyring, SignedKeyList, Succession, succession};

use super::error::content;
use super::{KEYS_LIST, ROOT_PUB, TrustDirError, files};

/// Opens the newer of two key lists: the one in `dir`, and `cached`, which an agent received at run time and
/// saved in its state directory. One of the two may be corrupt.
///
/// # Errors
/// `File` or `Content` when neither can be used; a list that another root signed is `Content`.
pub fn open_with(dir: &Path, cached: Option<&[u8]>) -> Result<Keyring, TrustDirError> {
    let root = pinned_root(dir)?;
    let path = dir.join(KEYS_LIST);
    let local = files::read(&path).and_then(|bytes| {
        let list = SignedKeyList::decode(&bytes).map_err(|error| content(&path, &error))?;
        Keyring::open(&root, &list).map_err(|error| content(&path, &error))
    });
    let Some(cached) = cached else { return local };
    let cached = SignedKeyList::decode(cached);
    match local {
        Ok(local) => {
            let rejection = match cached.map(|cached| succession(&local, &cached)) {
                Ok(Succession::Accept(keyring)) => return Ok(*keyring),
                Ok(Succession::Older) => return Ok(local),
                Ok(Succession::Refused(reason)) => reason.to_string(),
                Err(reason) => reason.to_string(),
            };
            tracing::warn!(reason = rejection, "ignoring the key list in the state directory");
            Ok(local)
        }
        Err(error) => {
            let cached = cached.and_then(|cached| Keyring::open(&root, &cached));
            let Ok(cached) = cached else { return Err(error) };
            tracing::warn!(%error, "using the key list in the state directory instead");
            Ok(cached)
        }
    }
}

fn pinned_root(dir: &Path) -> Result<PublicKey, TrustDirError> {
    let path = dir.join(ROOT_PUB);
    let text = String::from_utf8_lossy(&files::read(&path)?).into_owned();
    PublicKey::from_file(&text).map_err(|error| content(&path, &error))
}
