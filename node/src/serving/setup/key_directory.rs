//! The key directory, and its record of the fleet that was set up with it.

use std::path::{Path, PathBuf};

use cairn_client::keys::to_failure;
use cairn_gossip::{Address, FleetId};
use cairn_ruleset::trust::{Keyring, Role};
use cairn_trust::directory::{self, ClusterSecrets};
use cairn_trust::join::JoinString;
use cairn_types::failure::Failure;
use serde::{Deserialize, Deserializer};
use zeroize::Zeroizing;

use super::{conflict, files};

pub(super) const RECORD_FILE: &str = "fleet.json";

/// The parts of a join string that are not keys. Readers ignore unknown fields.
#[derive(Clone, PartialEq, Eq, Deserialize)]
pub(super) struct FleetRecord {
    #[serde(deserialize_with = "hex_id")]
    pub(super) fleet: FleetId,
    pub(super) seeds: Vec<Address>,
    pub(super) channels: Vec<String>,
}

fn hex_id<'de, D: Deserializer<'de>>(deserializer: D) -> Result<FleetId, D::Error> {
    String::deserialize(deserializer)?.parse().map_err(serde::de::Error::custom)
}

impl FleetRecord {
    fn encode(&self) -> String {
        let FleetRecord { fleet, seeds, channels } = self;
        let fleet = fleet.to_string();
        format!("{}\n", serde_json::json!({"channels": channels, "fleet": fleet, "seeds": seeds}))
    }
}

pub(super) struct KeyDirectory {
    pub(super) path: PathBuf,
    pub(super) keyring: Keyring,
    pub(super) record: Option<FleetRecord>,
    /// The whole file, of which a join string may have only a part.
    pub(super) cluster_key: Zeroizing<Vec<u8>>,
    secrets: ClusterSecrets,
}

impl KeyDirectory {
    /// Returns `None` if the directory is missing or empty.
    pub(super) fn open(path: &Path) -> Result<Option<KeyDirectory>, Failure> {
        match std::fs::read_dir(path).map(|mut entries| entries.next()) {
            Ok(Some(_)) => KeyDirectory::read(path, None).map(Some),
            Ok(None) => Ok(None),
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(files::failure("read", path, &error)),
        }
    }

    /// Reads a key or trust directory. `received` is a key list that may be newer than the directory's.
    pub(super) fn read(path: &Path, received: Option<&[u8]>) -> Result<KeyDirectory, Failure> {
        let failed = |error: directory::TrustDirError| to_failure(&error);
        let keyring = directory::open_with(path, received).map_err(failed)?;
        let file = path.join("cluster.key");
        let cluster_key = directory::read_secret(&file).map_err(failed)?;
        let secrets = ClusterSecrets::parse(file, &cluster_key).map_err(failed)?;
        let file = path.join(RECORD_FILE);
        let record = files::read_text(&file)?
            .map(|text| serde_json::from_str::<FleetRecord>(cairn_types::text::without_bom(&text)))
            .transpose()
            .map_err(|error| files::failure("read", &file, &error.into()))?;
        Ok(KeyDirectory { path: path.to_owned(), keyring, record, cluster_key, secrets })
    }

    /// Generates the keys. A new directory appears complete or not at all.
    pub(super) fn create(path: &Path) -> Result<KeyDirectory, Failure> {
        if path.exists() {
            // It may be a mount point or the working directory, which a rename must not replace.
            directory::create(path).map_err(|error| to_failure(&error))?;
        } else {
            let failed = |error: std::io::Error| files::failure("create", path, &error);
            let parent = files::create_parent(path)?;
            let staging = tempfile::tempdir_in(parent).map_err(failed)?;
            let staged = staging.path().join("keys");
            directory::create(&staged).map_err(|error| to_failure(&error))?;
            std::fs::rename(&staged, path).map_err(failed)?;
            cairn_platform::sync_dir(parent).map_err(failed)?;
        }
        KeyDirectory::read(path, None)
    }

    /// Returns the recorded fleet, or else `--fleet`. Fails if they differ.
    pub(super) fn fleet(&self, flag: Option<FleetId>) -> Result<Option<FleetId>, Failure> {
        let Some(FleetRecord { fleet, .. }) = &self.record else { return Ok(flag) };
        if let Some(other) = flag.filter(|other| other != fleet) {
            let message = format!("{} belongs to fleet {fleet}, not {other}", self.path.display());
            return Err(conflict(message).hint("give each fleet its own --keys directory"));
        }
        Ok(Some(*fleet))
    }

    pub(super) fn save(&self, record: &FleetRecord) -> Result<(), Failure> {
        if self.record.as_ref() == Some(record) {
            return Ok(());
        }
        files::replace(&self.path.join(RECORD_FILE), record.encode().as_bytes(), files::PRIVATE)
    }

    /// Returns the text of `controller.key`. Fails if the key is revoked or not listed.
    pub(super) fn controller_key(&self) -> Result<Zeroizing<String>, Failure> {
        let key = directory::secret(&self.path, Role::Controller);
        let key = key.map_err(|error| to_failure(&error))?;
        let mut entries = self.keyring.list().entries.iter();
        if !entries.any(|one| one.key == key.public() && one.roles.contains(&Role::Controller)) {
            let path = self.path.join(directory::key_file(Role::Controller));
            return Err(conflict(format!("{} is revoked or not listed", path.display()))
                .hint("copy the controllers' current key over it"));
        }
        Ok(key.to_file())
    }

    pub(super) fn join_string(&self, record: FleetRecord) -> JoinString {
        let FleetRecord { fleet, seeds, channels } = record;
        let cluster_key = Zeroizing::new(self.secrets.for_new_hosts().as_bytes().to_vec());
        JoinString { fleet, keyring: self.keyring.clone(), cluster_key, seeds, channels }
    }

    /// Returns a warning if the join string has a secret that a rotation is about to remove.
    pub(super) fn rotation_warning(&self) -> Option<String> {
        let (new, old) = (self.secrets.successor()?, self.secrets.fingerprints().swap_remove(0));
        Some(format!(
            "the secret {new} is not presented yet, so hosts that join with this string accept the \
             old secret {old}, even after its removal. Finish the rotation, then run \
             `cairn setup --reissue`"
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fleet_record_is_stable() {
        let golden = include_str!("golden/fleet.json");
        let record: FleetRecord = serde_json::from_str(golden).unwrap();
        assert_eq!((record.fleet, record.encode().as_str()), (FleetId([0x11; 16]), golden));
    }
}
