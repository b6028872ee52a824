//! Sends a version's files and data tables ahead of its announcement, so that a client's snapshot is complete.
//!
//! Content goes out in pieces between the responses on the previous version. A part that the client already has
//! is not sent again.

use std::collections::BTreeSet;
use std::sync::Arc;

use axum::http::HeaderMap;
use bytes::Bytes;
use cairn_merkle::Digest;
use cairn_runtime::live::{Live, Part};
use cairn_sdk::socket::{Listing, frame};
use tokio::task::{JoinError, JoinHandle};

/// The request header that selects content: `*`, or names of tables and `files` blocks.
const HEADER: &str = "cairn-content";
/// Size of one content chunk, which bounds the data that a response can wait behind.
const PIECE_BYTES: usize = 64 << 10;

/// The content transfer state of one connection.
pub(super) struct Feed {
    selected: BTreeSet<String>,
    /// The parts that the client has in full.
    sent: BTreeSet<Digest>,
    /// Digest of the version being transferred.
    version: Option<Digest>,
    /// Computes `plan`. It is a task, so that requests do not interrupt it.
    planning: Option<JoinHandle<Result<Plan, JoinError>>>,
    plan: Plan,
    /// Number of bytes already sent of the part in progress.
    offset: usize,
}

#[derive(Default)]
struct Plan {
    listing: Listing,
    unsent: Vec<(Digest, Bytes)>,
}

impl Feed {
    /// Returns `None` if the client did not request content.
    pub(super) fn from_headers(headers: &HeaderMap) -> Option<Feed> {
        let names = String::from_utf8_lossy(headers.get(HEADER)?.as_bytes());
        Some(Feed {
            selected: names.split(',').map(|name| name.trim().to_owned()).collect(),
            sent: BTreeSet::new(),
            version: None,
            planning: None,
            plan: Plan::default(),
            offset: 0,
        })
    }

    /// Writes the next pieces of `live`'s content. Once all are written it returns the listing, and the caller
    /// must announce the version. A transfer of another version is abandoned.
    pub(super) fn send(&mut self, live: &Arc<Live>, outbox: &mut Vec<u8>) -> Option<&Listing> {
        if self.version.replace(live.digest()) != Some(live.digest()) {
            self.start(live);
        }
        let flush_at = outbox.len() + PIECE_BYTES;
        while let Some((digest, bytes)) =
            self.plan.unsent.last().filter(|_| outbox.len() < flush_at)
        {
            if !self.sent.contains(digest) {
                let end = bytes.len().min(self.offset + PIECE_BYTES);
                frame::write_piece(outbox, *digest, bytes, self.offset..end);
                self.offset = end;
                if end < bytes.len() {
                    continue;
                }
                self.sent.insert(*digest);
            }
            self.plan.unsent.pop();
            self.offset = 0;
        }
        if self.planning.is_some() || !self.plan.unsent.is_empty() {
            return None;
        }
        // The client drops every other part when it receives the version.
        let Listing { tables, files } = &self.plan.listing;
        self.sent = tables.iter().chain(files).map(|(_, digest)| *digest).collect();
        Some(&self.plan.listing)
    }

    fn start(&mut self, live: &Arc<Live>) {
        let is_selected = |path: &str| Listing::selects(&self.selected, path);
        let tables = live.content().tables().filter(|table| is_selected(&table.def().name));
        let tables = tables.map(|table| (table.def().name.clone(), live.table_part(table)));
        let files = live.content().files().filter(|file| is_selected(file.path));
        let files = files.map(|file| (file.path.to_owned(), live.file_part(file)));
        let (tables, files): (Vec<_>, Vec<_>) = (tables.collect(), files.collect());
        let has_parts = !tables.is_empty() || !files.is_empty();
        self.planning = has_parts.then(|| tokio::spawn(Plan::of(tables, files)));
        (self.plan, self.offset) = (Plan::default(), 0);
    }

    /// Completes when [`Feed::send`] has more to do. It is safe to cancel.
    pub(super) async fn ready(&mut self) -> Result<(), JoinError> {
        match &mut self.planning {
            Some(planning) => {
                let plan = planning.await;
                self.planning = None;
                self.plan = plan??;
            }
            None if self.plan.unsent.is_empty() => std::future::pending().await,
            None => tokio::task::yield_now().await,
        }
        Ok(())
    }
}

impl Plan {
    async fn of(
        tables: Vec<(String, Part)>,
        files: Vec<(String, Part)>,
    ) -> Result<Plan, JoinError> {
        let mut plan = Plan::default();
        for (parts, listed) in
            [(tables, &mut plan.listing.tables), (files, &mut plan.listing.files)]
        {
            for (name, part) in parts {
                let digest = part.digest().await?;
                listed.push((name, digest));
                plan.unsent.push((digest, part.bytes()));
            }
        }
        Ok(plan)
    }
}
