//! `STATE/census`: a controller's copy of the [census](cairn_control::archive::census) of the fleet's hosts.

use cairn_store::Store;

const FILE: &str = "census";

pub(super) fn read(store: &Store) -> Option<Vec<u8>> {
    std::fs::read(store.dir().path(FILE)).ok()
}

pub(super) fn save(store: &Store, census: &[u8]) {
    let dir = store.dir();
    if let Err(error) = dir.write_cached(&dir.path(FILE), census) {
        tracing::debug!(%error, "cannot save the census");
    }
}
