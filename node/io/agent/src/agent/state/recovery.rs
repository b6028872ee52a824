//! Startup recovery of the node identity and stored state, including from a corrupt state directory.

use std::path::PathBuf;
use std::sync::Arc;

use cairn_core::{ActivationRecord, Recovered};
use cairn_sdk::live::{LiveRecord, record_paths};
use cairn_store::node_key::{self, IdentityError};
use cairn_store::{StateDir, Store};
use cairn_trust::identity::{Identity, Verifier, blobs_of};
use cairn_types::clock::wall_ms;

use crate::agent::interface::error::StartError;

/// The state recovered at startup.
pub(crate) struct Opened {
    pub(crate) identity: Identity,
    pub(crate) store: Store,
    pub(crate) recovered: Recovered,
    /// The wall time of this start, if the directory may be a backup.
    pub(crate) restored_ms: Option<i64>,
}

/// Opens the store. If the database is corrupt, starts an empty one under a new node id, and keeps the live
/// versions.
pub(crate) fn open(
    dir: &Arc<StateDir>,
    verifier: &Arc<Verifier>,
    channels: &[String],
) -> Result<Opened, StartError> {
    let opener = |digest: &_, bytes: &_| {
        verifier.open_envelope(digest, bytes).map(|manifest| blobs_of(&manifest))
    };
    let identity = identity(dir)?;
    let (identity, (store, mut recovered)) =
        match Store::open(dir.clone(), identity.node(), &opener) {
            Ok(opened) => (identity, opened),
            Err(error) => {
                Store::reinitialize(error, dir, identity.node())?;
                let identity = self::identity(dir)?;
                let node = identity.node();
                (identity, Store::open(dir.clone(), node, &opener)?)
            }
        };
    let restored_ms = super::restore::may_be_backup(dir).then(|| wall_ms().cast_signed());
    super::restore::check_cursors(&store, &mut recovered)?;
    recovered.replica.had_peers = super::last_peers::read(&store).seeds().next().is_some();
    for channel in channels {
        if recovered.activations.get(channel).is_none_or(Vec::is_empty)
            && let Some(record) = last_live(dir, channel)
        {
            recovered.activations.insert(channel.clone(), vec![record]);
        }
    }
    Ok(Opened { identity, store, recovered, restored_ms })
}

fn identity(dir: &StateDir) -> Result<Identity, StartError> {
    let found = node_key::load_or_create(dir).or_else(|error| match error {
        IdentityError::Malformed { path, reason } => {
            tracing::error!(
                path = %path.display(),
                reason,
                "node key is corrupt; generating a new one"
            );
            Store::discard_key(dir)?;
            node_key::load_or_create(dir)
        }
        error => Err(error),
    });
    found.map_err(|error| match error {
        IdentityError::Store(error) => StartError::Store(error),
        IdentityError::Malformed { path, reason } => StartError::Identity { path, reason },
    })
}

/// Rebuilds a lost activation record from the files that local games read.
fn last_live(dir: &StateDir, channel: &str) -> Option<ActivationRecord> {
    let read = |path: PathBuf| {
        let live = LiveRecord::decode(&std::fs::read(path).ok()?).ok()?;
        (live.channel == channel).then_some(live)
    };
    // Games with an older SDK may be on an earlier version, so take the highest generation.
    let paths = record_paths(dir.root(), channel);
    let newest = paths.filter_map(read).max_by_key(|live| live.generation)?;
    let LiveRecord { generation, digest, version, .. } = newest;
    Some(ActivationRecord { generation, digest, version })
}
