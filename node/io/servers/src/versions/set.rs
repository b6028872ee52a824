//! The folder of one set of files, which may also hold files that Cairn did not write.

use std::collections::BTreeSet;
use std::path::Path;

use cairn_core::files::Digests;
use cairn_store::StoreError;

use crate::access::Access;
use crate::root::{PRIVATE, Result, Root, fresh_time, warn};
use crate::tree::{list_dir, parents, rename};

/// Maximum number of foreign entries in a log line.
const NAMED_MAX: usize = 100;

fn record_path(folder: &Path) -> String {
    format!("{PRIVATE}/sets/{}", folder.file_name().unwrap_or_default().display())
}

/// Returns the files that Cairn wrote. Releases before 0.6 did not record them.
fn recorded(home: &Root, folder: &Path) -> Option<Digests> {
    serde_json::from_slice(&home.read(&record_path(folder)).ok()??).ok()
}

pub(super) fn record(home: &Root, folder: &Path, files: &Digests) -> Result<()> {
    if recorded(home, folder).is_some() {
        return Ok(());
    }
    let bytes = serde_json::to_vec(files).expect("plain data");
    home.replace(&record_path(folder), &bytes[..], Access::PRIVATE)
}

pub(super) fn forget(home: &Root, folder: &Path) -> Result<()> {
    home.remove(&record_path(folder))
}

/// Renames a set's folder, and deletes from it only the files that are as Cairn wrote them.
pub(super) fn retire(home: &Root, folder: &Path, time_ms: u64) -> Result<()> {
    let preserved = folder.with_extension(format!("preserved-{time_ms}"));
    rename(folder, &preserved)?;
    let files = recorded(home, folder).unwrap_or_default();
    let prefix = preserved.strip_prefix(&home.path).unwrap_or(&preserved).display().to_string();
    for (path, digest) in &files {
        let path = format!("{prefix}/{path}");
        if home.inspect(&path).is_ok_and(|found| found.digest() == Some(*digest)) {
            warn(home.unlink(&path, false), "cannot delete an old file");
        }
    }
    for folder in folders(&files).into_iter().rev() {
        home.prune(&format!("{prefix}/{folder}"));
    }
    if !home.prune(&prefix) {
        let names = entries(&preserved, &files, |_| true);
        tracing::warn!(to = %preserved.display(), ?names, "moved aside files that Cairn may not have written");
    }
    Ok(())
}

pub(super) fn log_foreign(home: &Root, folder: &Path) {
    let Some(files) = recorded(home, folder) else { return };
    let names = entries(folder, &files, |path| !files.contains_key(path));
    if !names.is_empty() {
        tracing::warn!(
            folder = %folder.display(),
            ?names,
            "files that Cairn did not write stay in this folder, and do not follow `current`; use \
             --instances for a server that writes beside its configuration"
        );
    }
}

/// Before a swap, gives each file a new modification time if it differs from that in `current`, and
/// otherwise the same time.
pub(super) fn refresh_times(folder: &Path, files: &Digests, current: &Path) -> Result<()> {
    let (next, Ok(current)) = (Root::open(folder)?, Root::open(current)) else { return Ok(()) };
    let time = |root: &Root, path| root.open_file(path).ok()?.metadata().ok()?.modified().ok();
    for (path, digest) in files {
        let previous = time(&current, path);
        let is_same = current.inspect(path).is_ok_and(|found| found.digest() == Some(*digest));
        let desired = previous.filter(|_| is_same).unwrap_or_else(|| fresh_time(previous));
        if time(&next, path) != Some(desired) {
            let error = StoreError::io("set the time of", folder.join(path));
            let set =
                next.open_file(path).and_then(|file| file.set_modified(desired).map_err(error));
            warn(set, "a changed file keeps its old modification time");
        }
    }
    Ok(())
}

fn folders(files: &Digests) -> BTreeSet<&str> {
    files.keys().flat_map(|path| parents(path)).collect()
}

/// Lists the selected entries of the folders that Cairn created.
fn entries(root: &Path, files: &Digests, select: impl Fn(&str) -> bool) -> Vec<String> {
    let folders = folders(files);
    let all = folders.iter().chain(&[""]).flat_map(|folder| {
        let names = list_dir(&root.join(folder)).unwrap_or_default();
        names.into_iter().map(move |name| Path::new(folder).join(name).display().to_string())
    });
    all.filter(|path| !folders.contains(path.as_str()) && select(path)).take(NAMED_MAX).collect()
}
