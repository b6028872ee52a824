//! A state directory that comes from a backup, whose stored cursors may be behind what consumers acknowledged.
//!
//! Operators declare a restore by creating `STATE/restored`. `STATE/stamp` holds the directory's
//! [fingerprint](StateDir::fingerprint), which reveals a copy that they did not declare.

use cairn_core::Recovered;
use cairn_store::{StateDir, Store, StoreError};

const MARKER: &str = "restored";
/// The marker's content that keeps the stored cursors.
const KEEP_CURSORS: &str = "keep-cursors";
const STAMP: &str = "stamp";

pub(crate) fn is_declared(dir: &StateDir) -> bool {
    dir.path(MARKER).exists()
}

/// Removes the marker, if there is one.
pub(crate) fn finish(dir: &StateDir) {
    let path = dir.path(MARKER);
    if is_declared(dir)
        && let Err(error) = std::fs::remove_file(&path)
    {
        tracing::error!(
            %error,
            path = %path.display(),
            hint = "remove it; otherwise every start counts as a restore",
            "cannot remove the restore marker"
        );
    }
}

/// Reads the marker. An empty one may belong to another user.
fn keeps_cursors(dir: &StateDir) -> Result<bool, StoreError> {
    let path = dir.path(MARKER);
    if !path.metadata().is_ok_and(|marker| marker.len() > 0) {
        return Ok(false);
    }
    let text = std::fs::read(&path).map_err(StoreError::io("read", &path))?;
    // Whatever the encoding, the case and the separator.
    let letters = text.iter().filter(|byte| byte.is_ascii_alphabetic());
    Ok(String::from_iter(letters.map(|byte| char::from(byte.to_ascii_lowercase())))
        .contains(&KEEP_CURSORS.replace('-', "")))
}

/// Discards the stored cursors of a declared restore, and warns of those in any other copy.
pub(crate) fn check_cursors(store: &Store, recovered: &mut Recovered) -> Result<(), StoreError> {
    let dir = store.dir();
    let (stamp, fingerprint) = (std::fs::read_to_string(dir.path(STAMP)).ok(), dir.fingerprint());
    let is_copy = stamp.as_ref().is_some_and(|stamp| *stamp != fingerprint);
    let consumers = recovered.cursors.len();
    if consumers == 0 || keeps_cursors(dir)? {
        // Nothing can be replayed, or the operator knows that the cursors are right.
    } else if is_declared(dir) {
        store.reset_cursors(recovered)?;
        tracing::warn!(
            consumers,
            "restored from a backup: stored cursors resume at the present, with a gap"
        );
    } else if is_copy {
        tracing::warn!(
            consumers,
            hint = "if it is a backup, stop the agent and create the file `restored` in it",
            "the state directory is a copy: its consumers get again what they acknowledged since"
        );
    }
    // A failure is only logged, so that an agent can start on a full disk.
    if stamp.as_ref() != Some(&fingerprint)
        && let Err(error) = dir.write_cached(&dir.path(STAMP), fingerprint.as_bytes())
    {
        tracing::warn!(%error, "cannot save the stamp that detects copies of the state directory");
    }
    Ok(())
}
