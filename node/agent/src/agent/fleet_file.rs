//! `STATE/fleet`: the id of the fleet that a state directory belongs to, as text.

use std::path::Path;

use cairn_gossip::FleetId;
use cairn_store::Store;
use cairn_types::text::with_sources;

const FILE: &str = "fleet";

pub(super) fn read(state: &Path) -> Option<FleetId> {
    std::fs::read_to_string(state.join(FILE)).ok()?.trim().parse().ok()
}

pub(super) struct FleetFile {
    store: Store,
    saved: Option<FleetId>,
    has_failed: bool,
}

impl FleetFile {
    pub(super) fn open(store: Store) -> FleetFile {
        let path = store.dir().path(FILE);
        let saved = read(store.dir().root());
        if saved.is_none() && path.exists() {
            tracing::error!(
                path = %path.display(),
                "fleet id file is corrupt; this node will join the first fleet it contacts"
            );
        }
        FleetFile { store, saved, has_failed: false }
    }

    pub(super) fn id(&self) -> Option<FleetId> {
        self.saved
    }

    /// Saves a new id. Must be called before any of that fleet's data is written.
    pub(super) fn save(&mut self, fleet: Option<FleetId>) {
        let Some(id) = fleet.filter(|_| fleet != self.saved) else { return };
        let dir = self.store.dir();
        // Blocks on disk I/O, but only once per state directory.
        match dir.write_durable(&dir.path(FILE), format!("{id}\n").as_bytes()) {
            Ok(()) => {
                tracing::info!(fleet = %id, "joined the fleet");
                self.saved = fleet;
            }
            Err(_) if std::mem::replace(&mut self.has_failed, true) => {}
            Err(error) => {
                tracing::error!(reason = with_sources(&error), "cannot save the fleet id; retrying")
            }
        }
    }
}
