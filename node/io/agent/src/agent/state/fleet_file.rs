//! `STATE/fleet`: the id of the fleet that a state directory belongs to, as text.

use std::path::Path;

use cairn_control::archive::identity::Pin;
use cairn_gossip::FleetId;
use cairn_store::Store;
use cairn_types::text::with_sources;

/// The file in a state directory with the id of its fleet.
pub const FLEET_FILE: &str = "fleet";
/// The file in which `cairn setup` leaves an id that it has generated, until the first release.
pub const NEW_FLEET_FILE: &str = "fleet.new";

pub(crate) fn read(state: &Path) -> Option<FleetId> {
    std::fs::read_to_string(state.join(FLEET_FILE)).ok()?.trim().parse().ok()
}

pub(crate) struct FleetFile {
    store: Store,
    saved: Option<FleetId>,
    has_failed: bool,
}

impl FleetFile {
    pub(crate) fn open(store: Store) -> FleetFile {
        let path = store.dir().path(FLEET_FILE);
        let saved = read(store.dir().root());
        if saved.is_none() && path.exists() {
            tracing::error!(
                path = %path.display(),
                "fleet id file is corrupt; this node will join the first fleet it contacts"
            );
        }
        FleetFile { store, saved, has_failed: false }
    }

    pub(crate) fn id(&self) -> Option<FleetId> {
        self.saved
    }

    /// Whether `pin` names a fleet that was generated for this directory, and so has no history to recover.
    pub(crate) fn is_new(&self, pin: &Pin) -> bool {
        let text = std::fs::read_to_string(self.store.dir().path(NEW_FLEET_FILE));
        self.saved.is_none() && text.is_ok_and(|text| text.trim() == pin.to_string())
    }

    /// Saves a new id. Must be called before any of that fleet's data is written.
    pub(crate) fn save(&mut self, fleet: Option<FleetId>) {
        let Some(id) = fleet.filter(|_| fleet != self.saved) else { return };
        let dir = self.store.dir();
        // Waits for the disk, but only once per state directory.
        match dir.replace_bounded(FLEET_FILE, format!("{id}\n").into_bytes()) {
            Ok(()) => {
                tracing::info!(fleet = %id, "joined the fleet");
                self.saved = fleet;
                // If the marker stays, the saved id overrides it.
                let _ = std::fs::remove_file(dir.path(NEW_FLEET_FILE));
            }
            Err(_) if std::mem::replace(&mut self.has_failed, true) => {}
            Err(error) => {
                tracing::error!(reason = with_sources(&error), "cannot save the fleet id; retrying")
            }
        }
    }
}
