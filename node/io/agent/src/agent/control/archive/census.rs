//! Loads and stores the census, the record of the fleet's hosts, in etcd.

use bytes::Bytes;
use cairn_control::archive::census::KEY;
use cairn_coordinator::CoordinatorError;

use super::{ArchiveError, Archiver, Outcome};
use crate::agent::interface::event::Request;

impl Archiver {
    /// Passes the stored census to the control plane, once. An unusable prefix yields an empty census.
    pub(super) async fn load_census(
        &self,
        is_usable: bool,
        has_release: bool,
    ) -> Result<(), ArchiveError> {
        if self.work().is_census_loaded {
            return Ok(());
        }
        let stored = if is_usable { self.archive.get(KEY).await } else { Ok(None) };
        let value = match stored {
            Err(error @ CoordinatorError::Unreachable { .. }) => return Err(error.into()),
            stored => stored.ok().flatten().unwrap_or_default(),
        };
        self.send(Request::Census { value, has_release }).await?;
        self.work().is_census_loaded = true;
        Ok(())
    }

    /// Stores the census if it has changed. [`Archiver::verify_fleet`] must have succeeded.
    pub(super) async fn store_census(&self, census: Option<Bytes>) -> Outcome {
        let known = self.work().census.take();
        if census.is_some() && census != known && self.archive.get(KEY).await? != census {
            self.archive.write(&[(KEY.to_owned(), census.clone())]).await?;
        }
        self.work().census = census;
        Ok(Vec::new())
    }
}
