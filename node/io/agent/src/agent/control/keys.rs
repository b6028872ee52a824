//! The key list, and the records that this node signs with `controller.key`.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use cairn_bundle::key::SecretKey;
use cairn_bundle::trust::{Refusal, Role, SignedKeyList};
use cairn_control::records::authority;
use cairn_control::records::key_list::{Grants, LostRevocations};
use cairn_control::records::kill::Kill;
use cairn_gossip::{ChannelRecord, Epoch, Input, Notice, Time, Verify as _};
use cairn_store::{KEYS_LIST, Store, StoreError};
use cairn_trust::directory;
use cairn_trust::identity::{
    Verifier, epoch_age, epoch_revocations, sign_directive_body, sign_epoch,
};
use cairn_trust::timer_checkpoint::TimerCheckpoint;
use cairn_types::keys::{KeyListOutcome, KeysResponse};
use cairn_types::status::KeysStatus;
use cairn_types::text::with_sources;

use crate::agent::interface::effects::Effects;
use crate::agent::interface::error::RenewKeysError;

/// Reload interval for `controller.key`.
const RELOAD_PERIOD: Duration = Duration::from_secs(2);
/// The file of [`LostRevocations`] in the state directory.
const LOST_REVOCATIONS: &str = "lost-revocations";

pub(crate) struct Keys {
    verifier: Arc<Verifier>,
    store: Store,
    /// The key in `controller.key`, then its predecessor, which signs until the new key is listed.
    controller: Vec<Arc<SecretKey>>,
    controller_file: Option<PathBuf>,
    reloaded_at: Time,
    /// The current key list is not in the state directory yet.
    is_unsaved: bool,
    /// The same for `lost`.
    is_lost_unsaved: bool,
    lost: LostRevocations,
    /// See [`LostRevocations::reinstated`].
    reinstated: Vec<String>,
    /// The notice of the current epoch.
    epoch: Option<Notice>,
    /// See [`cairn_control::Facts::epoch_revoked_by`].
    epoch_revoked_by: Option<u64>,
}

impl Keys {
    /// Applies the key lists among the stored notices: one may not have reached its file before a crash.
    pub(crate) fn recover(
        verifier: Arc<Verifier>,
        store: Store,
        controller: Option<Arc<SecretKey>>,
        controller_file: Option<PathBuf>,
        stored: &[Notice],
    ) -> Keys {
        let of_kind = |kind| stored.iter().filter(move |notice| notice.kind == kind);
        let lost = match std::fs::read_to_string(store.dir().path(LOST_REVOCATIONS)) {
            Ok(text) => LostRevocations::parse(&text),
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => {
                LostRevocations::default()
            }
            Err(error) => {
                tracing::error!(%error, "cannot read {LOST_REVOCATIONS}");
                LostRevocations::default()
            }
        };
        let reinstated = lost.reinstated(&Grants::from(&*verifier.keyring()));
        let mut keys = Keys {
            verifier,
            store,
            controller: controller.into_iter().collect(),
            controller_file,
            reloaded_at: Time::ZERO,
            is_unsaved: false,
            is_lost_unsaved: false,
            lost,
            reinstated,
            epoch: of_kind(Notice::EPOCH).next().cloned(),
            epoch_revoked_by: None,
        };
        for list in of_kind(Notice::KEYS) {
            if let Err(error) = keys.install(&list.body) {
                tracing::warn!(%error, "ignoring the stored key list");
            }
        }
        keys.check_epoch();
        keys
    }

    /// Applies a key list if it succeeds the current one, and remembers the revocations of the one that loses.
    fn install(&mut self, list: &[u8]) -> Result<KeyListOutcome, Refusal> {
        let before = self.verifier.keyring();
        let result = self.verifier.install_list(list)?;
        self.is_unsaved |= result == KeyListOutcome::Taken;
        let other = match result {
            KeyListOutcome::Older => {
                Grants::from(&before.open_related(&SignedKeyList::decode(list)?)?)
            }
            KeyListOutcome::Taken | KeyListOutcome::Known => Grants::from(&*before),
        };
        let in_effect = Grants::from(&*self.verifier.keyring());
        self.is_lost_unsaved |= self.lost.observe(&in_effect, &other);
        self.reinstated = self.lost.reinstated(&in_effect);
        Ok(result)
    }

    pub(crate) fn reinstated(&self) -> &[String] {
        &self.reinstated
    }

    pub(crate) fn poll(&mut self, fx: &mut Effects) {
        if fx.now().since(self.reloaded_at) >= RELOAD_PERIOD {
            self.reload(fx);
            if let Err(error) = self.save() {
                tracing::debug!(error = with_sources(&error), "key list not saved");
            }
        }
    }

    /// Writes what the state directory lacks. It waits for the disk, which is acceptable a few times a year.
    fn save(&mut self) -> Result<(), StoreError> {
        let dir = self.store.dir();
        if self.is_unsaved {
            dir.replace_bounded(KEYS_LIST, self.verifier.list_bytes().to_vec())?;
            self.is_unsaved = false;
        }
        if self.is_lost_unsaved {
            dir.replace_bounded(LOST_REVOCATIONS, self.lost.to_string().into_bytes())?;
            self.is_lost_unsaved = false;
        }
        Ok(())
    }

    /// Reloads `controller.key`. Ignores a file that is missing or being replaced.
    pub(crate) fn reload(&mut self, fx: &mut Effects) {
        self.reloaded_at = fx.now();
        let Some(Ok(key)) = self.controller_file.as_deref().map(directory::read_key) else {
            return;
        };
        if self.controller.first().is_none_or(|known| known.public() != key.public()) {
            tracing::info!(key = %key.public().id(), "controller.key loaded");
            self.controller =
                std::iter::once(Arc::new(key)).chain(self.controller().cloned()).collect();
            fx.schedule_report();
        }
    }

    /// Applies a key list if it succeeds the current one, gossips it, and saves it for the next start.
    pub(crate) fn renew(
        &mut self,
        list: &[u8],
        fx: &mut Effects,
    ) -> Result<KeysResponse, RenewKeysError> {
        let result = self.install(list)?;
        let serial = self.verifier.keyring().list().serial;
        if result == KeyListOutcome::Taken {
            tracing::info!(serial, "key list in effect");
            self.reload(fx);
            self.check_epoch();
            self.gossip(fx);
            fx.input(Input::KeysChanged);
        }
        fx.schedule_report();
        self.save().map_err(|error| RenewKeysError::NotSaved { reason: with_sources(&error) })?;
        Ok(KeysResponse { result, serial })
    }

    /// Sends the key list to peers. A peer with a newer list responds with that list.
    pub(crate) fn gossip(&self, fx: &mut Effects) {
        fx.input(Input::Notice(self.list()));
    }

    pub(crate) fn list(&self) -> Notice {
        Notice { kind: Notice::KEYS, body: self.verifier.list_bytes() }
    }

    pub(crate) fn status(&self) -> KeysStatus {
        let keyring = self.verifier.keyring();
        KeysStatus {
            cluster: keyring.cluster(),
            root: keyring.root().id().to_string(),
            serial: keyring.list().serial,
            refused: self.verifier.rejection(),
            approval: keyring.approvals().rules.keys().cloned().collect(),
            controller: self.controller().map(|key| key.public().id().to_string()),
            reinstated: self.reinstated.clone(),
        }
    }

    /// Returns this node's newest controller key that the key list authorizes.
    pub(crate) fn controller(&self) -> Option<&Arc<SecretKey>> {
        let keyring = self.verifier.keyring();
        self.controller.iter().find(|key| {
            let (mut entries, public) = (keyring.list().entries.iter(), key.public());
            entries.any(|entry| entry.key == public && entry.roles.contains(&Role::Controller))
        })
    }

    /// Replaces the signatures of a revoked `controller.key` in a record that this node has applied.
    pub(crate) fn countersign(&self, record: &ChannelRecord, fx: &mut Effects) {
        let Some(key) = self.controller() else { return };
        if let Some(record) =
            authority::countersign(&*self.verifier, record, |body| sign_directive_body(body, key))
        {
            fx.input(Input::Propose { record, trace: None });
        }
    }

    pub(crate) fn sign_epoch(&self, epoch: Epoch, fx: &mut Effects) {
        if let Some(key) = self.controller() {
            fx.input(Input::Notice(sign_epoch(
                epoch,
                self.verifier.revoked_controllers(),
                key,
                SystemTime::now(),
            )));
        }
    }

    pub(crate) fn sign_kill(&self, expiry: &Kill, fx: &mut Effects) {
        match self.controller().map(|key| cairn_trust::kill::sign(expiry, key)) {
            // The kill switch that is expiring may have been revoked.
            Some(Ok(notice)) if self.verifier.kill(&notice).is_err() => {}
            Some(Ok(notice)) => fx.input(Input::Notice(notice)),
            Some(Err(error)) => tracing::error!(%error, "cannot sign the expiry of a kill switch"),
            None => {}
        }
    }

    /// Signs and gossips a timer checkpoint. Without `controller.key`, only event keys deduplicate timers.
    pub(crate) fn sign_checkpoint(&self, checkpoint: &TimerCheckpoint, fx: &mut Effects) {
        if let Some(key) = self.controller() {
            fx.input(Input::Notice(checkpoint.sign(key)));
        }
    }

    pub(crate) fn on_new_epoch(&mut self, notice: Notice) {
        self.epoch = Some(notice);
        self.check_epoch();
    }

    /// Returns the wall-clock age of the current epoch.
    pub(crate) fn epoch_age(&self) -> Option<Duration> {
        epoch_age(self.epoch.as_ref()?, SystemTime::now())
    }

    fn check_epoch(&mut self) {
        let is_revoked = self.epoch.as_ref().map_or(0, epoch_revocations)
            < self.verifier.revoked_controllers()
            || self.epoch.as_ref().is_some_and(|notice| self.verifier.notice(notice).is_err());
        self.epoch_revoked_by = is_revoked.then(|| self.verifier.keyring().list().serial);
    }

    pub(crate) fn epoch_revoked_by(&self) -> Option<u64> {
        self.epoch_revoked_by
    }
}
