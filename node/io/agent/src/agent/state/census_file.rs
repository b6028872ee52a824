//! `STATE/census`: a controller's copy of the [census](cairn_control::archive::census) of the fleet's hosts.

use cairn_store::Store;

/// The file's name in the state directory.
pub const FILE: &str = "census";

pub(crate) fn read(store: &Store) -> Option<Vec<u8>> {
    std::fs::read(store.dir().path(FILE)).ok()
}
