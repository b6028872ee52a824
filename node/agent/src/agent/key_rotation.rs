//! A new key list while the agent runs.

use cairn_gossip::Notice;
use cairn_store::KEYS_LIST;
use cairn_types::keys::{KeysRenewed, Renewed};
use cairn_types::status::KeysStatus;
use cairn_types::text::with_sources;

use super::error::RenewKeysError;
use super::event_loop::Running;

impl Running {
    /// Takes a key list if it succeeds the one in force, whoever told it, passes it on and keeps it
    /// for the next start.
    pub(super) fn renew_keys(&mut self, list: &[u8]) -> Result<KeysRenewed, RenewKeysError> {
        let result = self.verifier.renew(list)?;
        let serial = self.verifier.keyring().list().serial;
        if result == Renewed::Taken {
            tracing::info!(serial, "key list in force");
            self.keys_unkept = true;
            self.tell_keys();
            self.replace_unbelieved_epoch();
        }
        if self.keys_unkept {
            let dir = self.store.dir();
            // Waits for the disk: this happens a few times a year.
            dir.write_durable(&dir.path(KEYS_LIST), &self.verifier.list_bytes())
                .map_err(|error| RenewKeysError::NotKept { reason: with_sources(&error) })?;
            self.keys_unkept = false;
        }
        Ok(KeysRenewed { result, serial })
    }

    /// Tells the peers the key list in force; who has a later one answers with it.
    pub(super) fn tell_keys(&mut self) {
        let notice = Notice { kind: Notice::KEYS, body: self.verifier.list_bytes() };
        self.tell(cairn_gossip::Input::Notice(notice).into());
    }

    pub(super) fn keys(&self) -> KeysStatus {
        let keyring = self.verifier.keyring();
        KeysStatus {
            cluster: keyring.cluster(),
            root: keyring.root().id().to_string(),
            serial: keyring.list().serial,
            refused: self.verifier.refused(),
        }
    }
}
