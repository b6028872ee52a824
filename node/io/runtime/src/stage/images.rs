//! Removes the images that no game needs soon. An image is as large as its version, even if the bundles share
//! almost all of their content, and staging can rebuild it.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use cairn_merkle::Digest;
use cairn_sdk::live::LiveRecord;
use cairn_store::StoreError;
use cairn_types::text::with_sources;

use super::Stager;

impl Stager {
    /// Starts to remove all images but those of `needed` and those that a live record names. Existing mappings stay valid.
    /// Does nothing while a version is being staged.
    pub fn remove_images_except(&self, needed: BTreeSet<Digest>) {
        let Ok(permit) = self.semaphore.clone().try_acquire_owned() else { return };
        let (images, live) = (self.store.dir().path("images"), self.store.dir().path("live"));
        // Staging waits for the permit, so it never finds an image that is about to be removed.
        tokio::task::spawn_blocking(move || {
            let _permit = permit;
            if let Err(error) = remove_unused(&images, &live, &needed) {
                tracing::debug!(reason = with_sources(&error), "cannot remove unused images");
            }
        });
    }
}

fn remove_unused(images: &Path, live: &Path, needed: &BTreeSet<Digest>) -> Result<(), StoreError> {
    let digest_of = |path: &Path| path.file_name()?.to_str()?.strip_suffix(".img")?.parse().ok();
    let mut unused: Vec<(Digest, PathBuf)> =
        list(images)?.into_iter().filter_map(|path| Some((digest_of(&path)?, path))).collect();
    unused.retain(|(digest, _)| !needed.contains(digest));
    if unused.is_empty() {
        return Ok(());
    }
    // Games with an older SDK may read an earlier version, as may all games while a new record cannot be written.
    for path in list(live)? {
        let bytes = fs::read(&path).map_err(StoreError::io("read", &path))?;
        if let Ok(record) = LiveRecord::decode(&bytes) {
            unused.retain(|(digest, _)| *digest != record.digest);
        }
    }
    let remove = |path: &PathBuf| fs::remove_file(path).map_err(StoreError::io("remove", path));
    unused.iter().try_for_each(|(_, path)| remove(path))
}

fn list(dir: &Path) -> Result<Vec<PathBuf>, StoreError> {
    let entries = fs::read_dir(dir).map_err(StoreError::io("list", dir))?;
    let files = entries.flatten().filter(|one| one.file_type().is_ok_and(|kind| kind.is_file()));
    Ok(files.map(|entry| entry.path()).collect())
}
