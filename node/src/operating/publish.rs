//! `cairn publish`: compiles, signs and uploads a version. Published versions are immutable.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Read as _;
use std::path::{Path, PathBuf};
use std::time::Instant;

use cairn_authoring::{accidents, build, local};
use cairn_cli::flags::NodeArgs;
use cairn_cli::output::{self, Format};
use cairn_client::{Client, directive, keys};
use cairn_merkle::Digest;
use cairn_ruleset::bundle_error::BundleError;
use cairn_ruleset::envelope::Envelope;
use cairn_ruleset::key::SecretKey;
use cairn_ruleset::manifest::Manifest;
use cairn_ruleset::trust::Role;
use cairn_ruleset::upload::Upload;
use cairn_trust::identity;
use cairn_types::clock::wall_ms;
use cairn_types::durability::Storage;
use cairn_types::duration;
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;
use cairn_types::status::Status;
use cairn_types::text::sanitize;
use cairn_types::versions::{Stored, UPLOAD_BYTES_MAX};

use super::upload_progress::Meter;

const EXAMPLES: &str = "Examples:
  cairn publish rules/ --version 1.4.2  # compile, sign and upload
  cairn publish hunt-1.4.2.bundle       # upload a bundle from `cairn build --out`";

/// Compile, sign and upload an immutable version
#[derive(Debug, clap::Args)]
#[command(before_help = EXAMPLES)]
pub struct Args {
    /// Directory of *.rules.hcl files, a single rule file, or a bundle
    source: PathBuf,
    /// Semantic version, such as 1.4.2; required unless the source is a bundle
    #[arg(long, value_name = "VERSION")]
    version: Option<String>,
    /// Source revision to record, such as a git commit
    #[arg(long, env = "CAIRN_REVISION", value_name = "TEXT", default_value = "")]
    revision: String,
    #[command(flatten)]
    node: NodeArgs,
}

/// Runs `cairn publish`. Republishing identical content succeeds.
///
/// # Errors
/// Exit code 7 when the version exists with other content, 6 when the coordinator is unreachable.
pub async fn run(args: &Args, format: Format) -> Result<Exit, Failure> {
    let started = Instant::now();
    let dir = directive::key_dir(args.node.keys.path())?;
    let key = keys::signing_key(&dir, Role::Publisher)?;
    let (manifest, blobs) = content(args)?;
    if !args.revision.is_empty() && args.revision != manifest.provenance.revision {
        output::note("warning: a bundle keeps its own revision; pass --revision to `cairn build`");
    }
    let client = args.node.client()?;
    let stored = upload(&client, &manifest, blobs, &key).await?;
    match format {
        Format::Json => output::json(&stored)?,
        Format::Table => output::line(&format!(
            "{} {} is {} on {} ({} bytes, {})",
            if stored.already { "already published:" } else { "published" },
            format_args!("{} {}", stored.ruleset, stored.version),
            stored.digest,
            stored.node,
            manifest.total_bytes(),
            duration::show(started.elapsed())
        )),
    }
    if let Some(storage) = stored.storage.as_ref().filter(|_| format == Format::Table) {
        output::note(&sanitize(&describe_storage(storage)));
    }
    if format == Format::Table {
        // The version is published, so a failed query only leaves the channel's name open.
        let status = client.read::<Status>("/v1/status").await.unwrap_or_default();
        output::note(&sanitize(&next_step(
            &stored.ruleset,
            &stored.version,
            status.fleet_channels(),
        )));
    }
    Ok(Exit::Ok)
}

/// Returns the command that releases a version, given the channels that the fleet serves.
fn next_step(ruleset: &str, version: &str, mut channels: BTreeSet<&str>) -> String {
    channels.retain(|name| name.split_once('/').is_some_and(|(own, _)| own == ruleset));
    let command =
        |channel: &str| format!("next: cairn rollout {version} --channel {channel} --reason TEXT");
    match Vec::from_iter(channels)[..] {
        [] => format!("{}, once a host serves that channel", command(&format!("{ruleset}/NAME"))),
        [only] => command(only),
        ref all => format!("{}, on one of {}", command("CHANNEL"), all.join(", ")),
    }
}

/// Signs a bundle and stores it in the fleet.
pub(super) async fn upload(
    client: &Client,
    manifest: &Manifest,
    blobs: BTreeMap<Digest, Vec<u8>>,
    key: &SecretKey,
) -> Result<Stored, Failure> {
    let envelope = Envelope::seal(manifest, &[key]).map_err(|error| invalid_bundle(&error))?;
    let head = identity::seal_head(&envelope, manifest, wall_ms(), key);
    let upload = Upload::new(envelope, blobs).map_err(|error| invalid_bundle(&error))?;
    let mut meter = Meter::start();
    let sent =
        cairn_client::upload::upload(client, head, upload, |progress| meter.show(progress)).await;
    drop(meter);
    match sent {
        Ok(stored) => Ok(stored),
        Err(failure) => Err(directive::explain_failure(client, failure).await),
    }
}

pub(super) fn describe_storage(Storage { etcd, disks, reason }: &Storage) -> String {
    let disks = match &disks[..] {
        [only] => format!("the disk of {only}"),
        several => format!("the disks of {}", several.join(" and ")),
    };
    match reason {
        _ if *etcd => "stored in etcd".to_owned(),
        Some(reason) => format!("warning: stored on {disks}, not in etcd: {reason}"),
        None => format!("stored on {disks}"),
    }
}

type Content = (Manifest, BTreeMap<Digest, Vec<u8>>);

fn content(args: &Args) -> Result<Content, Failure> {
    let is_rules = args.source.is_dir() || cairn_sources::is_source(&args.source);
    if !is_rules && args.source.exists() {
        return read_bundle(&args.source, args.version.as_deref());
    }
    let version = args.version.as_deref().ok_or_else(|| {
        Failure::usage("--version is missing")
            .hint("sources have no version of their own: add --version 1.4.2")
    })?;
    build::check_version(version)?;
    let built =
        local::bundle(&args.source, accidents::check(&args.source)?, version, &args.revision)?;
    Ok((built.manifest, built.blobs))
}

/// Reads a prebuilt bundle as untrusted input. Its signatures are ignored, because it is signed again.
fn read_bundle(path: &Path, version: Option<&str>) -> Result<Content, Failure> {
    let unreadable =
        |error: std::io::Error| Failure::usage(format!("cannot read {}: {error}", path.display()));
    let mut bytes = Vec::new();
    std::fs::File::open(path)
        .and_then(|file| file.take(UPLOAD_BYTES_MAX as u64 + 1).read_to_end(&mut bytes))
        .map_err(unreadable)?;
    if bytes.len() > UPLOAD_BYTES_MAX {
        return Err(Failure::new(
            Exit::Findings,
            format!("{} is more than {UPLOAD_BYTES_MAX} bytes", path.display()),
        )
        .hint("this is not a bundle that cairn built"));
    }
    let damaged = |error: BundleError| {
        let failure = invalid_bundle(&error);
        Failure { message: format!("{}: {}", path.display(), failure.message), ..failure }
    };
    let upload = Upload::decode(&bytes).map_err(damaged)?;
    let manifest = upload.manifest;
    if let Some(expected) = version.filter(|expected| *expected != manifest.version) {
        return Err(Failure::usage(format!(
            "{} is version {}, but --version is {expected}",
            path.display(),
            manifest.version
        ))
        .hint("omit --version, or build the folder again"));
    }
    Ok((manifest, upload.blobs))
}

fn invalid_bundle(error: &BundleError) -> Failure {
    Failure::new(Exit::Findings, error.to_string()).hint(error.hint())
}
