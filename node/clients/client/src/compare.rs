//! Downloads versions to compare them before a release, and requests previews from the fleet.

mod quarantine;

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use cairn_bundle::envelope::Envelope;
use cairn_bundle::manifest::Manifest;
use cairn_control::command::breaking::Break;
use cairn_control::command::uses::{Assessment, Comparison, Strictness};
use cairn_gossip::BundleRef;
use cairn_merkle::Digest;
use cairn_ruleset::breaking;
use cairn_ruleset::contents::Contents;
use cairn_ruleset::image::{Image, ImageError};
use cairn_ruleset::upload::{self, Upload};
use cairn_types::channels::Channel;
use cairn_types::failure::Failure;
use cairn_types::preview::{Preview, Request};
use cairn_types::status::Status;
use cairn_types::uses::{self, Uses};
use hyper::{Method, StatusCode};
use tokio::sync::Mutex;

pub use self::quarantine::brought_back;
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
    let downloads = Downloads { rules_only, ..Downloads::new(client, []) };
    let upload = downloads.fetch(version, None).await?;
    decode(version, move || Contents::of_bundle(&upload.manifest, &upload.blobs)).await
}

/// Runs on its own thread, so that two versions are validated in parallel.
async fn decode(
    version: &BundleRef,
    work: impl FnOnce() -> Result<Contents, ImageError> + Send + 'static,
) -> Result<Contents, Failure> {
    off_thread(work).await?.map_err(|error| unreadable(version, error))
}

/// Runs a comparison on its own thread, so that the caller's stays free to poll. Fails only if it panics.
pub async fn off_thread<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Failure> {
    tokio::task::spawn_blocking(work).await.map_err(|error| Failure::internal(error.to_string()))
}

/// Downloads a series of versions, each without the fragments that it shares with the one before.
pub struct Downloads<'a> {
    pub client: &'a Client,
    /// As for [`download`].
    pub rules_only: bool,
    /// The first [`Downloads::KEPT`] versions and the latest one.
    kept: Mutex<Vec<(Digest, Arc<Upload>)>>,
    /// The image of the first version, whose modules need no second validation.
    validated: Arc<OnceLock<Image<Vec<u8>>>>,
}

impl<'a> Downloads<'a> {
    /// A release, its baseline and a canary's version are each read more than once.
    const KEPT: usize = 3;

    /// Omits all content if one of `sized_by` is larger than [`SMALL_ENVELOPE_BYTES`].
    pub fn new<'b>(client: &'a Client, sized_by: impl IntoIterator<Item = &'b BundleRef>) -> Self {
        let rules_only = sized_by.into_iter().any(|one| one.envelope_bytes > SMALL_ENVELOPE_BYTES);
        Downloads { client, rules_only, kept: Mutex::default(), validated: Arc::default() }
    }

    pub async fn get(&self, version: &BundleRef) -> Result<Contents, Failure> {
        let (upload, validated) = (self.bundle(version).await?, Arc::clone(&self.validated));
        decode(version, move || {
            let before = validated.get();
            Contents::of_bundle_after(&upload.manifest, &upload.blobs, before).inspect(|contents| {
                if before.is_none()
                    && let Ok(image) = Image::open(contents.image.clone())
                {
                    validated.get_or_init(|| image);
                }
            })
        })
        .await
    }

    /// Returns the publisher's `--revision`, which is empty if there was none.
    pub async fn revision(&self, version: &BundleRef) -> Result<String, Failure> {
        Ok(self.bundle(version).await?.manifest.provenance.revision.clone())
    }

    async fn bundle(&self, version: &BundleRef) -> Result<Arc<Upload>, Failure> {
        let mut kept = self.kept.lock().await;
        if let Some((_, upload)) = kept.iter().find(|(digest, _)| *digest == version.digest) {
            return Ok(Arc::clone(upload));
        }
        let upload = Arc::new(self.fetch(version, kept.last()).await?);
        kept.truncate(Self::KEPT);
        kept.push((version.digest, Arc::clone(&upload)));
        Ok(upload)
    }

    async fn fetch(
        &self,
        version: &BundleRef,
        known: Option<&(Digest, Arc<Upload>)>,
    ) -> Result<Upload, Failure> {
        let get = async |query: &str| {
            let path = format!("/v1/bundle?digest={}{query}", version.digest);
            self.client.send(Method::GET, &path, &[], Bytes::new()).await
        };
        let query = if self.rules_only { "&rules_only=true" } else { "" };
        if let Some((digest, known)) = known {
            let response = get(&format!("{query}&without={digest}")).await?;
            // An agent that lacks the known version refuses this.
            if response.status.is_success() {
                let upload = complete(&response.body, known);
                return upload.ok_or_else(|| unreadable(version, "it does not match its manifest"));
            }
        }
        let response = get(query).await?;
        Upload::decode(&response.success()?.body).map_err(|error| unreadable(version, error))
    }
}

fn unreadable(version: &BundleRef, error: impl std::fmt::Display) -> Failure {
    Failure::internal(format!("cannot read version {}: {error}", version.version))
}

/// Decodes and checks a bundle that was sent without the fragments of `known`.
fn complete(bytes: &[u8], known: &Upload) -> Option<Upload> {
    let (header, mut rest) = bytes.split_at_checked(upload::head(&[]).len())?;
    let length = u32::from_le_bytes(*header.last_chunk()?);
    let envelope = Envelope::decode(rest.split_off(..length as usize)?).ok()?;
    let manifest = Manifest::decode(&envelope.manifest).ok()?;
    let blobs = upload::distinct(&manifest).map(|entry| {
        let shared = known.blobs.get(&entry.digest).map(Vec::as_slice);
        let blob = shared.or_else(|| rest.split_off(..entry.length_bytes as usize))?;
        Some((entry.digest, blob.to_vec()))
    });
    Upload::new(envelope, blobs.collect::<Option<_>>()?).ok().filter(|_| rest.is_empty())
}

/// Fails if an image is invalid, which [`download`] rules out.
pub fn breaking_changes(old: &Contents, new: &Contents) -> Result<Comparison, Failure> {
    let invalid = |error: ImageError| Failure::internal(error.to_string());
    let found = breaking::compare_all(old, new).map_err(invalid)?;
    let breaks = found.iter().map(|one| Break {
        description: format!("{} {}: {}", one.kind.word(), one.name, one.what),
        triggers: [one.triggers(old), one.outcome_triggers(old), one.outcome_triggers(new)]
            .concat(),
        reinterprets_param: one.reinterprets_param(old),
        removed: one.removed(),
    });
    let required = |version: &Contents| {
        Image::open(&version.image[..]).map(|image| breaking::requirements(&image)).map_err(invalid)
    };
    let is_kept = |name: &String| {
        new.tables.iter().any(|one| one.name == *name || one.id.as_ref() == Some(name))
    };
    let removed =
        old.tables.iter().filter(|one| !is_kept(&one.name) && !one.id.iter().any(is_kept));
    let removed_rolls = removed.map(|one| format!("roll.{}", one.name)).collect();
    Ok(Comparison {
        removed_rolls,
        breaks: breaks.collect(),
        old: required(old)?,
        new: required(new)?,
    })
}

/// Judges a release of `target` by what the channel's games pass and read. The nodes are asked only if that matters.
///
/// # Errors
/// As [`Client::read`].
pub async fn assess(
    client: &Client,
    (current, status): (&Channel, &Status),
    (baseline, target): (&BundleRef, &BundleRef),
    comparison: &Comparison,
) -> Result<Assessment, Failure> {
    let strict = Strictness { old: current.is_strict(baseline), new: current.is_strict(target) };
    let client = client.with_timeout(uses::TIMEOUT.saturating_add(PREVIEW_MARGIN));
    let (path, mut all) = (format!("/v1/channels/{}/uses", current.channel), Uses::default());
    let headers = [("content-type", "application/json".to_owned())];
    for request in uses::Request::split(comparison.subjects(strict)) {
        let body =
            serde_json::to_vec(&request).map_err(|error| Failure::internal(error.to_string()))?;
        let response = client.send(Method::POST, &path, &headers, body.into()).await?;
        // An agent of release 0.11 has no such route.
        if response.status == StatusCode::NOT_FOUND {
            let warning = Some(comparison.unchecked(strict, &current.channel));
            return Ok(Assessment { failures: Vec::new(), warning });
        }
        let Uses { coverage, nodes } = response.decode()?;
        all.coverage.missing.extend(coverage.missing);
        all.nodes.extend(nodes);
    }
    let kills = status.kills.iter().filter(|kill| kill.off && kill.channel == current.channel);
    let disabled = kills.flat_map(|kill| kill.rules.iter().chain([&kill.rule]));
    Ok(comparison.assess(strict, &Vec::from_iter(disabled.map(String::as_str)), &all))
}

/// Evaluates a published version on the recent inputs of a channel's games.
///
/// # Errors
/// As [`Client::read`].
pub async fn preview(
    client: &Client,
    channel: &str,
    version: &BundleRef,
    timeout: Duration,
    amounts: bool,
) -> Result<Preview, Failure> {
    let timeout_ms = u32::try_from(timeout.as_millis()).unwrap_or(u32::MAX);
    let body = serde_json::to_string(&Request { digest: version.digest, timeout_ms, amounts });
    let body = body.map_err(|error| Failure::internal(error.to_string()))?;
    let surveys = timeout.saturating_mul(1 + u32::from(amounts));
    let client = client.with_timeout(surveys.saturating_add(PREVIEW_MARGIN));
    client.post(&format!("/v1/channels/{channel}/preview"), &[], body).await
}

#[cfg(test)]
mod tests;
