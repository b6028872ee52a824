//! Downloads versions to compare them before a release, and requests previews from the fleet.

use std::time::Duration;

use bytes::Bytes;
use cairn_control::command::breaking::Break;
use cairn_gossip::BundleRef;
use cairn_ruleset::breaking;
use cairn_ruleset::contents::Contents;
use cairn_ruleset::upload::Upload;
use cairn_types::failure::Failure;
use cairn_types::preview::{Preview, Request};
use hyper::{Method, StatusCode};

use crate::Client;

/// Maximum envelope size for automatic downloads and previews. The envelope's size is the only size that a
/// channel records. At 42 bytes per fragment, 8 KiB corresponds to about 16 MiB of content.
pub const SMALL_ENVELOPE_BYTES: u32 = 8 << 10;

/// Added to a preview's timeout to give the HTTP timeout.
const PREVIEW_MARGIN: Duration = Duration::from_secs(2);

/// Downloads a version that the agent stores. With `rules_only`, its files, data tables, and text and list
/// parameters are omitted.
pub async fn download(
    client: &Client,
    version: &BundleRef,
    rules_only: bool,
) -> Result<Contents, Failure> {
    let get = async |query: &str| {
        let path = format!("/v1/bundle?digest={}{query}", version.digest);
        client.send(Method::GET, &path, &[], Bytes::new()).await
    };
    let mut response = get(if rules_only { "&rules_only=true" } else { "" }).await?;
    // An agent before 0.5 does not know the parameter, and has no content to leave out.
    if rules_only && response.status == StatusCode::BAD_REQUEST {
        response = get("").await?;
    }
    let unreadable = |error: &dyn std::fmt::Display| {
        Failure::internal(format!("cannot read version {}: {error}", version.version))
    };
    let upload = Upload::decode(&response.success()?.body).map_err(|error| unreadable(&error))?;
    // On its own thread, so that two versions are validated in parallel.
    let contents =
        tokio::task::spawn_blocking(move || Contents::of_bundle(&upload.manifest, &upload.blobs));
    contents.await.map_err(|error| unreadable(&error))?.map_err(|error| unreadable(&error))
}

/// Fails if an image is invalid, which [`download`] rules out.
pub fn breaking_changes(old: &Contents, new: &Contents) -> Result<Vec<Break>, Failure> {
    let found =
        breaking::compare_all(old, new).map_err(|error| Failure::internal(error.to_string()))?;
    let breaks = found.iter().map(|one| Break {
        description: format!("{} {}: {}", one.kind.word(), one.name, one.what),
        triggers: [one.triggers(old), one.outcome_triggers(old), one.outcome_triggers(new)]
            .concat(),
        reinterprets_param: one.reinterprets_param(old),
    });
    Ok(breaks.collect())
}

/// Evaluates a published version on the recent inputs of a channel's games.
///
/// # Errors
/// As [`Client::read`]; exit code 2 for an agent before 0.5.
pub async fn preview(
    client: &Client,
    channel: &str,
    version: &BundleRef,
    timeout: Duration,
) -> Result<Preview, Failure> {
    let timeout_ms = u32::try_from(timeout.as_millis()).unwrap_or(u32::MAX);
    let body = serde_json::to_vec(&Request { digest: version.digest, timeout_ms });
    let body = body.map_err(|error| Failure::internal(error.to_string()))?;
    let (path, client) = (
        format!("/v1/channels/{channel}/preview"),
        client.with_timeout(timeout.saturating_add(PREVIEW_MARGIN)),
    );
    let headers = [("content-type", "application/json".to_owned())];
    let response = client.send(Method::POST, &path, &headers, body.into()).await?;
    // The channel has been resolved, so it is the route that is missing.
    if response.status == StatusCode::NOT_FOUND {
        return Err(Failure::usage("this agent's release has no previews")
            .hint("upgrade it to 0.5 or later"));
    }
    response.decode()
}
