//! The signed key list of a trust directory, read with the pinned root.

use std::path::Path;

use cairn_bundle::key::PublicKey;
use cairn_bundle::trust::{Keyring, SignedKeyList, Succession, succession};

use super::error::content;
use super::{KEYS_LIST, ROOT_PUB, TrustDirError, files};

/// Opens the key list of the directory or `heard`, the one that an agent took while it ran and keeps
/// in its state directory: whichever is later. One of the two may be damaged.
///
/// # Errors
/// `File` or `Content` when neither can be used; a list that another root signed is `Content`.
pub fn open_with(dir: &Path, heard: Option<&[u8]>) -> Result<Keyring, TrustDirError> {
    let root = pinned(dir)?;
    let path = dir.join(KEYS_LIST);
    let placed = files::read(&path).and_then(|bytes| {
        let list = SignedKeyList::decode(&bytes).map_err(|error| content(&path, &error))?;
        Keyring::open(&root, &list).map_err(|error| content(&path, &error))
    });
    let Some(heard) = heard else { return placed };
    let heard = SignedKeyList::decode(heard);
    match placed {
        Ok(placed) => {
            let refused = match heard.map(|heard| succession(&placed, &heard)) {
                Ok(Succession::Accept(keyring)) => return Ok(*keyring),
                Ok(Succession::Older) => return Ok(placed),
                Ok(Succession::Refused(reason)) => reason.to_string(),
                Err(reason) => reason.to_string(),
            };
            tracing::warn!(reason = refused, "ignoring the key list in the state directory");
            Ok(placed)
        }
        Err(error) => {
            let heard = heard.and_then(|heard| Keyring::open(&root, &heard));
            let Ok(heard) = heard else { return Err(error) };
            tracing::warn!(%error, "using the key list in the state directory instead");
            Ok(heard)
        }
    }
}

fn pinned(dir: &Path) -> Result<PublicKey, TrustDirError> {
    let path = dir.join(ROOT_PUB);
    let text = String::from_utf8_lossy(&files::read(&path)?).into_owned();
    PublicKey::from_file(&text).map_err(|error| content(&path, &error))
}
