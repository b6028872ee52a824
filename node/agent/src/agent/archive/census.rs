//! The census in the archive.

use bytes::Bytes;
use cairn_control::archive::census::KEY;
use cairn_coordinator::CoordinatorError;

use super::{ArchiveError, Archiver, Outcome};
use crate::agent::event::Request;

impl Archiver {
    /// Passes the stored census to the control plane, once. A prefix that this node cannot use has none.
    pub(super) async fn recall_census(&self, is_usable: bool) -> Result<(), ArchiveError> {
        if self.work().has_recalled {
            return Ok(());
        }
        let stored = if is_usable { self.archive.get(KEY).await } else { Ok(None) };
        let value = match stored {
            Err(error @ CoordinatorError::Unreachable { .. }) => return Err(error.into()),
            stored => stored.ok().flatten().unwrap_or_default(),
        };
        self.send(Request::Census(value)).await?;
        self.work().has_recalled = true;
        Ok(())
    }

    /// Stores the archivist's census if it has changed. The prefix must be identified.
    pub(super) async fn store_census(&self, census: Option<Bytes>) -> Outcome {
        let known = self.work().census.take();
        if census.is_some() && census != known && self.archive.get(KEY).await? != census {
            self.archive.write(&[(KEY.to_owned(), census.clone())]).await?;
        }
        self.work().census = census;
        Ok(Vec::new())
    }
}
