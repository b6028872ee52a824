//! The key list, and what this node signs with `controller.key`.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use cairn_bundle::key::SecretKey;
use cairn_bundle::trust::Role;
use cairn_control::kill::Kill;
use cairn_gossip::{Epoch, Input, Notice, Verify as _};
use cairn_store::{KEYS_LIST, Store};
use cairn_trust::identity::{Verifier, epoch_age, sign_epoch};
use cairn_trust::timer_checkpoint::Handled;
use cairn_types::keys::{KeysRenewed, Renewed};
use cairn_types::status::KeysStatus;
use cairn_types::text::with_sources;

use super::error::RenewKeysError;
use super::fx::Fx;

/// See the [module](self).
pub(super) struct Keys {
    verifier: Arc<Verifier>,
    store: Store,
    controller: Option<Arc<SecretKey>>,
    /// The current key list is not in the state directory yet.
    is_unsaved: bool,
    /// The notice of the current epoch.
    epoch: Option<Notice>,
}

impl Keys {
    /// Applies the key lists among the stored notices: one may not have reached its file before a crash.
    pub(super) fn recover(
        verifier: Arc<Verifier>,
        store: Store,
        controller: Option<Arc<SecretKey>>,
        stored: &[Notice],
    ) -> Keys {
        let of_kind = |kind| stored.iter().filter(move |notice| notice.kind == kind);
        let is_unsaved = of_kind(Notice::KEYS)
            .any(|list| matches!(verifier.renew(&list.body), Ok(Renewed::Taken)));
        Keys {
            verifier,
            store,
            controller,
            is_unsaved,
            epoch: of_kind(Notice::EPOCH).next().cloned(),
        }
    }

    /// Applies a key list if it succeeds the current one, gossips it, and saves it for the next start.
    pub(super) fn renew(
        &mut self,
        list: &[u8],
        fx: &mut Fx,
    ) -> Result<KeysRenewed, RenewKeysError> {
        let result = self.verifier.renew(list)?;
        let serial = self.verifier.keyring().list().serial;
        if result == Renewed::Taken {
            tracing::info!(serial, "key list in force");
            self.is_unsaved = true;
            self.gossip(fx);
            fx.input(Input::KeysChanged);
            fx.report();
        }
        if self.is_unsaved {
            let dir = self.store.dir();
            // Blocks on the disk, which is acceptable a few times a year.
            dir.write_durable(&dir.path(KEYS_LIST), &self.verifier.list_bytes())
                .map_err(|error| RenewKeysError::NotKept { reason: with_sources(&error) })?;
            self.is_unsaved = false;
        }
        Ok(KeysRenewed { result, serial })
    }

    /// Sends the key list to the peers. One that has a later list answers with it.
    pub(super) fn gossip(&self, fx: &mut Fx) {
        fx.input(Input::Notice(Notice { kind: Notice::KEYS, body: self.verifier.list_bytes() }));
    }

    pub(super) fn status(&self) -> KeysStatus {
        let keyring = self.verifier.keyring();
        KeysStatus {
            cluster: keyring.cluster(),
            root: keyring.root().id().to_string(),
            serial: keyring.list().serial,
            refused: self.verifier.refused(),
        }
    }

    /// `controller.key`, if this node has it and the key list authorises it.
    pub(super) fn controller(&self) -> Option<&SecretKey> {
        let key = self.controller.as_deref()?;
        let (keyring, public) = (self.verifier.keyring(), key.public());
        let mut entries = keyring.list().entries.iter();
        entries
            .any(|entry| entry.key == public && entry.roles.contains(&Role::Controller))
            .then_some(key)
    }

    pub(super) fn sign_epoch(&self, epoch: Epoch, fx: &mut Fx) {
        if let Some(key) = self.controller() {
            fx.input(Input::Notice(sign_epoch(epoch, key, SystemTime::now())));
        }
    }

    pub(super) fn sign_kill(&self, expiry: &Kill, fx: &mut Fx) {
        match self.controller().map(|key| cairn_trust::kill::sign(expiry, key)) {
            Some(Ok(notice)) => fx.input(Input::Notice(notice)),
            Some(Err(error)) => tracing::error!(%error, "the end of a kill cannot be signed"),
            None => {}
        }
    }

    /// Without `controller.key` no checkpoint is written, and the keys of events deduplicate instead.
    pub(super) fn sign_checkpoint(&self, checkpoint: &Handled, fx: &mut Fx) {
        if let Some(key) = self.controller() {
            fx.input(Input::Notice(checkpoint.sign(key)));
        }
    }

    pub(super) fn epoch_began(&mut self, notice: Notice) {
        self.epoch = Some(notice);
    }

    /// How long ago the current epoch began, by the wall clock.
    pub(super) fn epoch_age(&self) -> Option<Duration> {
        epoch_age(self.epoch.as_ref()?, SystemTime::now())
    }

    pub(super) fn is_epoch_revoked(&self) -> bool {
        self.epoch.as_ref().is_some_and(|notice| self.verifier.notice(notice).is_err())
    }
}
