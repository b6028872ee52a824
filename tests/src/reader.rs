//! A client that reads rules from an agent and watches for changes.

use anyhow::{Context, Result};
use cairn_harness::http::{Connection, Endpoint};
use cairn_merkle::Digest;

use crate::fleet::CHANNEL;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ActiveVersion {
    pub version: String,
    pub generation: u64,
    pub digest: Digest,
}

/// Calls `on_version` for each version that an agent activates, until the connection or the callback fails.
pub async fn read_versions(
    agent: Endpoint,
    mut on_version: impl FnMut(ActiveVersion) -> Result<()>,
) -> Result<()> {
    let mut connection = Connection::new(agent);
    let mut etag = String::new();
    let path = format!("/v1/ruleset?channel={CHANNEL}&wait=50s");
    loop {
        let headers = [("if-none-match", etag.as_str())];
        let response = connection.send("GET", &path, &headers, "").await?;
        // If the channel has no version yet, the long poll times out with an error status.
        if response.status != 200 {
            continue;
        }
        let tag = response.headers.get("etag").context("no etag")?;
        tag.to_str()?.clone_into(&mut etag);
        let body = response.json()?;
        let text = |field: &str| body[field].as_str().with_context(|| format!("no {field}"));
        on_version(ActiveVersion {
            version: text("version")?.to_owned(),
            generation: body["generation"].as_u64().context("no generation")?,
            digest: text("digest")?.parse()?,
        })?;
    }
}
