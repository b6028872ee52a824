//! A client that reads rules from an agent and watches for changes.

use anyhow::{Context, Result};
use cairn_harness::http::{Connection, Endpoint};
use cairn_merkle::Digest;

use crate::fleet::CHANNEL;

/// What answers reads at an agent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Served {
    /// The version.
    pub version: String,
    /// Its place in the channel's history.
    pub generation: u64,
    /// Its bundle.
    pub digest: Digest,
}

/// Tells each version that an agent serves, as soon as it does and for as long as the agent answers.
///
/// # Errors
/// The agent is gone, or `tell` fails.
pub async fn read_versions(
    agent: Endpoint,
    mut tell: impl FnMut(Served) -> Result<()>,
) -> Result<()> {
    let mut connection = Connection::new(agent);
    let mut known = String::new();
    let path = format!("/v1/ruleset?channel={CHANNEL}&wait=50s");
    loop {
        let headers = [("if-none-match", known.as_str())];
        let answer = connection.send("GET", &path, &headers, "").await?;
        // Without a first version the agent waits for one, and says after a while that there is none.
        if answer.status != 200 {
            continue;
        }
        let tag = answer.headers.get("etag").context("no etag")?;
        tag.to_str()?.clone_into(&mut known);
        let body = answer.json()?;
        let text = |field: &str| body[field].as_str().with_context(|| format!("no {field}"));
        tell(Served {
            version: text("version")?.to_owned(),
            generation: body["generation"].as_u64().context("no generation")?,
            digest: text("digest")?.parse()?,
        })?;
    }
}
