//! `cairn keys revoke`: ends a key's authority, and keeps its live decisions valid.

use std::collections::BTreeSet;
use std::path::PathBuf;

use cairn_cli::executor::runtime;
use cairn_cli::flags::NodeArgs;
use cairn_cli::output;
use cairn_client::keys::to_failure;
use cairn_control::records::revocation::InUse;
use cairn_merkle::Digest;
use cairn_ruleset::trust::{KeyEntry, Keyring, Role, TrustError};
use cairn_trust::directory::Change;
use cairn_types::channels::Channels;
use cairn_types::kills::Kills;
use cairn_types::status::Status;
use cairn_types::text::sanitize;

use super::{Exit, Failure, Format, RootFiles, list, pull};

const EXAMPLES: &str = "Examples:
  cairn keys revoke keys/ alice                             # what is live stays
  cairn keys revoke keys/ alice --discard                   # the key was stolen
  cairn keys revoke keys/ 697d954fb927b78f117d79992f2d011f  # revoke a key by its ID";

/// Revoke a key; its live kill switches, releases and versions stay valid
#[derive(Debug, clap::Args)]
#[command(before_help = EXAMPLES)]
pub(super) struct RevokeArgs {
    /// Key directory
    dir: PathBuf,
    /// Name or ID of the key; for a key that is already revoked, this changes what is kept
    key: String,
    /// For a stolen key: keep nothing but --keep, so that its kill switches and releases end
    #[arg(long)]
    discard: bool,
    /// Digest of a further bundle, directive or kill switch that stays valid (repeatable)
    #[arg(long, value_name = "DIGEST")]
    keep: Vec<Digest>,
    /// Fail if the fleet cannot say what is live; also restore the releases of a key that it has revoked
    #[arg(long, conflicts_with = "discard")]
    keep_live: bool,
    #[command(flatten)]
    root: RootFiles,
    #[command(flatten)]
    node: NodeArgs,
}

pub(super) fn run(args: &RevokeArgs, format: Format) -> Result<Exit, Failure> {
    let mut change = Change::begin(&args.dir).map_err(|error| to_failure(&error))?;
    let entry = list::resolve(change.keyring(), &args.key)?;
    let root = change.root(&args.root.files).map_err(|error| to_failure(&error))?;
    let (id, mut keep, mut draft) = (entry.key.id(), args.keep.clone(), change.keyring().draft());
    if args.discard {
        let earlier = draft.revoked.iter_mut().filter(|one| one.entry.key == entry.key);
        earlier.for_each(|one| one.valid.clear());
    } else {
        match runtime()?.block_on(live_digests(args, change.keyring(), &entry)) {
            Ok(live) => keep.extend(live),
            Err(failure) if args.keep_live => return Err(failure),
            Err(failure) => output::note(&format!(
                "warning: cannot ask the fleet what is live: {}. Distribute this list only with \
                 `cairn keys send`, which refuses to end a kill switch or a release",
                sanitize(&failure.message)
            )),
        }
    }
    draft
        .revoke(id, &keep)
        .and_then(|()| draft.sign(&root))
        .map_err(|error| list_failure(&error))?;
    change.set_discarded(id, args.discard);
    let keyring = change.commit(&draft, &root).map_err(|error| to_failure(&error))?;
    let revoked = keyring.revoked().iter().find(|revoked| revoked.entry.key.id() == id);
    let Some(revoked) = revoked else { return Err(Failure::internal("the key is not revoked")) };
    list::print_report(&args.dir, &keyring, &revoked.entry, Some(&revoked.valid), format)?;
    if format == Format::Table && revoked.entry.roles == [Role::Controller] {
        output::note(
            "controllers with another valid controller.key re-sign the records of this key",
        );
    }
    Ok(Exit::Ok)
}

/// Asks the fleet for the records in use that a key has signed.
async fn live_digests(
    args: &RevokeArgs,
    own: &Keyring,
    entry: &KeyEntry,
) -> Result<BTreeSet<Digest>, Failure> {
    let client = args.node.admin_client(&args.dir)?;
    if client.read::<Status>("/v1/status").await?.keys.cluster != own.cluster() {
        let message =
            format!("{} belongs to another cluster than {}", client.address(), args.dir.display());
        return Err(Failure::usage(message).hint("select its fleet with --in or --addr"));
    }
    // Agents still show a discarded release, which a repeated command must not make valid again.
    let fleet = pull::fetch(&client, own).await??;
    if !args.keep_live && fleet.revoked().iter().any(|one| one.entry.key == entry.key) {
        return Ok(BTreeSet::new());
    }
    let in_use = InUse {
        channels: client.read::<Channels>("/v1/channels?deleted=true").await?.channels,
        kills: client.read::<Kills>("/v1/kills").await?.kills,
    };
    Ok(in_use.signed_by(entry.key.to_bytes()))
}

fn list_failure(error: &TrustError) -> Failure {
    Failure::new(Exit::Findings, error.to_string()).hint(
        "if the list is full, add --discard; or make room: revoke a former key again with \
         --discard, and send that list first",
    )
}
