//! `cairn keys add`: authorizes a key to sign. Also finds and reports the entries of a key list.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use cairn_cli::output;
use cairn_client::keys::to_failure;
use cairn_merkle::Digest;
use cairn_ruleset::limits::NAME_BYTES_MAX;
use cairn_ruleset::trust::{KeyEntry, Keyring, Role};
use cairn_trust::directory::{self, Change};
use cairn_types::suggest;
use serde::Serialize;

use super::{Exit, Failure, Format, Key, ROLES, RootFiles, allow, approval, new, role_name};

const ADD: &str = "Examples:
  # authorize an existing public key
  cairn keys add keys/ alice --role publisher --public alice.pub
  # generate a key with two roles
  cairn keys add keys/ ci --role publisher --role operator --out ci/publisher.key
  # limit an operator to some channels
  cairn keys add keys/ hunt-team --role operator --channel 'hunt/*' --public team.pub
  # limit a publisher to one rule set
  cairn keys add keys/ hunt-ci --role publisher --ruleset hunt --public ci.pub
  # sign the key list with an offline root key
  cairn keys add keys/ bob --role operator --public bob.pub --root /media/stick/root.key";

/// Add a key to the key list and assign its roles
#[derive(Debug, clap::Args)]
#[command(before_help = ADD)]
#[group(id = "source", required = true, multiple = false, args = ["public", "out"])]
pub(super) struct AddArgs {
    /// Key directory
    dir: PathBuf,
    /// Name of the key's owner
    #[arg(value_parser = name)]
    name: String,
    /// Role to grant: publisher, operator, controller or bridge (repeatable)
    #[arg(long, value_name = "ROLE", required = true, value_parser = role)]
    role: Vec<Role>,
    /// Limit the operator and bridge roles to a channel, as RULESET/NAME or RULESET/* (repeatable)
    #[arg(long, value_name = "CHANNEL", value_delimiter = ',', value_parser = allow::channel)]
    channel: Vec<String>,
    /// Limit the publisher role to a rule set (repeatable)
    #[arg(long, value_name = "RULESET", value_parser = ruleset)]
    ruleset: Vec<String>,
    /// Person who holds the key, for approval rules; one person may hold several
    #[arg(long, value_name = "NAME", value_parser = name)]
    holder: Option<String>,
    /// Public key file, as created by `cairn keys make`
    #[arg(long, value_name = "FILE")]
    public: Option<PathBuf>,
    /// Generate the key and write it to this new file
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
    #[command(flatten)]
    root: RootFiles,
}

#[derive(Serialize)]
struct Report {
    dir: String,
    serial: u64,
    key: Key,
    /// Digests signed by a revoked key that stay valid.
    #[serde(skip_serializing_if = "Option::is_none")]
    valid: Option<Vec<Digest>>,
}

pub(super) fn add(args: &AddArgs, format: Format) -> Result<Exit, Failure> {
    if !args.channel.is_empty()
        && !args.role.iter().any(|role| matches!(role, Role::Operator | Role::Bridge))
    {
        return Err(Failure::usage("--channel limits only the operator and bridge roles").hint(
            "add --role operator or --role bridge, or omit --channel; --ruleset limits a publisher",
        ));
    }
    if !args.ruleset.is_empty() && !args.role.contains(&Role::Publisher) {
        return Err(Failure::usage("--ruleset limits only the publisher role")
            .hint("add --role publisher, or limit an operator or a bridge with --channel"));
    }
    let change = Change::begin(&args.dir).map_err(|error| to_failure(&error))?;
    // Load the root key first, so that a failure leaves no unused key behind.
    let root = change.root(&args.root.files).map_err(|error| to_failure(&error))?;
    let listed = &change.keyring().list().entries;
    if let Some(entry) = listed.iter().find(|entry| entry.name == args.name) {
        let (name, id) = (&entry.name, entry.key.id());
        return Err(Failure::new(Exit::Conflict, format!("{name} has a key already, {id}"))
            .hint("choose another name, or revoke that key first"));
    }
    let key = match (&args.public, &args.out) {
        (Some(path), _) => directory::read_public(path).map_err(|error| to_failure(&error))?,
        (None, Some(path)) => new::create(path)?.public(),
        (None, None) => return Err(Failure::usage("neither --public nor --out was given")),
    };
    let id = key.id();
    if let Some(entry) = listed.iter().find(|entry| entry.key == key) {
        let message = format!("this key, {id}, is listed already, as {}", entry.name);
        return Err(
            Failure::new(Exit::Conflict, message).hint("use a separate key for each person")
        );
    }
    if change.keyring().revoked().iter().any(|revoked| revoked.entry.key == key) {
        return Err(Failure::new(Exit::Conflict, format!("this key, {id}, was revoked"))
            .hint("make a new one with `cairn keys make FILE`"));
    }
    let mut roles = args.role.clone();
    roles.sort_unstable();
    roles.dedup();
    let entry = KeyEntry { key, name: args.name.clone(), roles };
    let mut draft = change.keyring().draft();
    draft.list.entries.push(entry.clone());
    draft.approvals.holders.extend(args.holder.clone().map(|holder| (id, holder)));
    if !args.channel.is_empty() {
        draft.limit(id, args.channel.clone()).map_err(|error| Failure::usage(error.to_string()))?;
    }
    if !args.ruleset.is_empty() {
        let names = BTreeSet::from_iter(&args.ruleset).into_iter().cloned().collect();
        draft.limit_publisher(id, names).map_err(|error| Failure::usage(error.to_string()))?;
    }
    let keyring = change.commit(&draft, &root).map_err(|error| to_failure(&error))?;
    approval::warn_without_holder(&keyring);
    print_report(&args.dir, &keyring, &entry, None, format)?;
    if let (Format::Table, Some(path)) = (format, &args.out) {
        let file = entry.roles.first().map_or("", |role| directory::key_file(*role));
        output::note(&format!(
            "{} signs for {}: save it as {file} in its owner's directory and pass that to --keys",
            path.display(),
            entry.name
        ));
    }
    Ok(Exit::Ok)
}

/// Looks up an active or revoked key by name or ID.
pub(super) fn resolve(keyring: &Keyring, key: &str) -> Result<KeyEntry, Failure> {
    let revoked = keyring.revoked().iter().map(|revoked| &revoked.entry);
    let all: Vec<&KeyEntry> = keyring.list().entries.iter().chain(revoked).collect();
    let is_match = |entry: &&&KeyEntry| entry.name == key || entry.key.id().to_string() == key;
    // Active keys take precedence, because the name of a revoked key may be reused.
    let found = all.iter().find(is_match).map(|entry| (*entry).clone());
    found.ok_or_else(|| {
        let names = all.iter().map(|entry| entry.name.as_str());
        Failure::usage(format!("no key is called `{key}`")).hint(suggest::hint(key, names))
    })
}

pub(super) fn print_report(
    dir: &Path,
    keyring: &Keyring,
    entry: &KeyEntry,
    valid: Option<&[Digest]>,
    format: Format,
) -> Result<(), Failure> {
    let (serial, key, dir) =
        (keyring.list().serial, Key::with_scope(entry, keyring), dir.display().to_string());
    match format {
        Format::Json => output::json(&Report { dir, serial, key, valid: valid.map(<[_]>::to_vec) }),
        Format::Table => {
            output::line(&match valid {
                None => format!(
                    "key list {serial}: {} ({}) is {}",
                    key.name,
                    key.id,
                    if key.rulesets.is_empty() { key.roles.join(" and ") } else { key.grants() }
                ),
                Some(valid) => format!(
                    "key list {serial}: {} ({}) is revoked; signatures kept valid: {}",
                    key.name,
                    key.id,
                    valid.len()
                ),
            });
            output::note(&format!("next: cairn keys send {dir}"));
            Ok(())
        }
    }
}

pub(super) fn name(text: &str) -> Result<String, String> {
    match text.trim() {
        "" => Err("it is empty".to_owned()),
        text if text.len() > NAME_BYTES_MAX => {
            Err(format!("{} bytes, limit {NAME_BYTES_MAX}", text.len()))
        }
        text if text.chars().any(char::is_control) => Err("it has control characters".to_owned()),
        text => Ok(text.to_owned()),
    }
}

fn ruleset(text: &str) -> Result<String, String> {
    let text = name(text)?;
    let is_valid = text.starts_with(|c: char| c.is_ascii_lowercase())
        && text.chars().all(|c| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '_');
    let hint =
        "write the exact name of one rule set, such as treasure_hunt; repeat the flag for more";
    is_valid.then_some(text).ok_or_else(|| hint.to_owned())
}

fn role(text: &str) -> Result<Role, String> {
    let found = ROLES.into_iter().find(|role| role_name(*role) == text);
    found.ok_or_else(|| suggest::hint(text, ROLES.map(role_name)))
}
