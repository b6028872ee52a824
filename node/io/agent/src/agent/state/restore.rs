//! A state directory that comes from a backup, whose stored cursors may be behind what consumers acknowledged.
//!
//! Operators declare a restore by creating `STATE/restored`. `STATE/stamp` holds the directory's
//! [fingerprint](StateDir::fingerprint), which reveals a copy that they did not declare. It stays outdated until the
//! [`Lineage`] in `STATE/lineage` has reached a decision.

use std::time::Duration;

use cairn_core::{ConsumerError, Directory, Input, Lineage, Recovered, Verdict};
use cairn_store::{StateDir, Store, StoreError};
use cairn_types::text::with_sources;

use super::disk::Disk;

const MARKER: &str = "restored";
/// The marker's content that keeps the stored cursors.
const KEEP_CURSORS: &str = "keep-cursors";
/// The age from which a running agent reads the marker. A shell creates it empty, and then writes it.
const MARKER_AGE_MIN: Duration = Duration::from_millis(500);
const STAMP: &str = "stamp";
const LINEAGE: &str = "lineage";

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
fn read_marker(dir: &StateDir) -> Result<Option<Verdict>, StoreError> {
    let path = dir.path(MARKER);
    let text = match path.metadata() {
        Err(_) => return Ok(None),
        Ok(marker) if marker.len() == 0 => Vec::new(),
        Ok(_) => std::fs::read(&path).map_err(StoreError::io("read", &path))?,
    };
    // Whatever the encoding, the case and the separator.
    let letters = text.iter().filter(|byte| byte.is_ascii_alphabetic());
    let keeps = String::from_iter(letters.map(|byte| char::from(byte.to_ascii_lowercase())))
        .contains(&KEEP_CURSORS.replace('-', ""));
    Ok(Some(if keeps { Verdict::Keep } else { Verdict::Reset }))
}

/// Returns the core's input for a marker that has been created in a run that began with held cursors. One that comes
/// after the decision is removed, or it would discard the cursors at the next start.
pub(crate) fn poll_marker(dir: &StateDir, is_held: bool) -> Option<Input> {
    let modified = dir.path(MARKER).metadata().and_then(|marker| marker.modified()).ok()?;
    if modified.elapsed().is_ok_and(|age| age < MARKER_AGE_MIN) {
        return None;
    }
    if !is_held {
        tracing::warn!("ignoring the restore marker, because a peer has decided about the cursors");
        finish(dir);
        return None;
    }
    let marker = read_marker(dir).inspect_err(|error| {
        tracing::warn!(reason = with_sources(error), "cannot read the restore marker");
    });
    marker.ok()?.map(Input::DeclareRestore)
}

/// Returns whether the stamp is another directory's. A power failure can leave it empty.
fn is_copy(dir: &StateDir) -> bool {
    let stamp = std::fs::read_to_string(dir.path(STAMP)).unwrap_or_default();
    stamp.starts_with(|first: char| first.is_ascii_digit()) && stamp != dir.fingerprint()
}

/// Returns whether the directory is a declared or a detected copy, and no operator has said that it is current.
pub(crate) fn may_be_backup(dir: &StateDir) -> bool {
    let marker = read_marker(dir).unwrap_or(Some(Verdict::Reset));
    marker.map_or_else(|| is_copy(dir), |verdict| verdict == Verdict::Reset)
}

/// Discards the stored cursors of a declared restore, and begins this run's lineage, which holds those of any other copy.
pub(crate) fn check_cursors(store: &Store, recovered: &mut Recovered) -> Result<(), StoreError> {
    let (dir, consumers) = (store.dir(), recovered.cursors.len());
    let marker = if consumers == 0 { None } else { read_marker(dir)? };
    if marker == Some(Verdict::Reset) {
        store.reset_cursors(recovered)?;
        tracing::warn!(
            consumers,
            "restored from a backup: stored cursors resume at the present, with a gap"
        );
    }
    let directory = match (is_declared(dir), is_copy(dir)) {
        (false, false) => Directory::Original,
        (false, true) if consumers > 0 => Directory::Copy { is_stopped: !dir.is_marked_running() },
        // The operator has decided, or nothing can be replayed.
        _ => Directory::Declared,
    };
    let saved = std::fs::read_to_string(dir.path(LINEAGE)).unwrap_or_default();
    recovered.lineage = Lineage::begin(Lineage::decode(&saved), recovered.replica.boot, directory);
    // Failures are only logged, so that an agent can start on a full disk. The next start notices the missing run.
    if let Err(error) =
        dir.write_cached(&dir.path(LINEAGE), recovered.lineage.to_string().as_bytes())
    {
        tracing::warn!(%error, "cannot record this run in the state directory");
    }
    if recovered.lineage.is_held() {
        let held = ConsumerError::CursorHeld;
        tracing::warn!(consumers, state = %dir.root().display(), hint = held.hint(), "{held}");
    } else if std::fs::read_to_string(dir.path(STAMP)).ok() != Some(dir.fingerprint())
        && let Err(error) = dir.write_cached(&dir.path(STAMP), dir.fingerprint().as_bytes())
    {
        tracing::warn!(%error, "cannot save the stamp that detects copies of the state directory");
    }
    Ok(())
}

/// Handles [`Output::SaveLineage`](cairn_core::Output::SaveLineage). If a power failure undoes this, the next start
/// decides again, which repeats no event.
pub(crate) fn save(dir: &StateDir, disk: &mut Disk, lineage: &Lineage) {
    disk.save(LINEAGE, lineage.to_string().into());
    if is_copy(dir) {
        tracing::info!("the copied state directory serves its consumers again");
        disk.save(STAMP, dir.fingerprint().into());
        finish(dir);
    }
}
