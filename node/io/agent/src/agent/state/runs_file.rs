//! `STATE/runs`: the counts of clean and crashed runs, and the programs that are servers on this host.

use cairn_store::Store;

pub(crate) const FILE: &str = "runs";

/// Returns nothing if there is no file.
pub(crate) fn read(store: &Store) -> Vec<u8> {
    std::fs::read(store.dir().path(FILE)).unwrap_or_default()
}
