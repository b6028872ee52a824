//! `cairn setup --kubernetes`: the Secrets and values of the Helm chart.

use std::path::Path;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use cairn_client::keys::to_failure;
use cairn_gossip::policy::POLICY_FORMAT;
use cairn_gossip::{FleetId, Policy};
use cairn_ruleset::key::SecretKey;
use cairn_ruleset::trust::{KeyEntry, Role};
use cairn_trust::directory::{self, Change, TrustDirError};
use cairn_trust::identity;
use cairn_types::failure::Failure;
use serde_json::json;
use zeroize::Zeroizing;

use super::key_directory::{FleetRecord, KeyDirectory};
use super::{Args, Report, conflict, existing_fleet, files, new_fleet_warning};

/// The name of the bridge's key in the key list, and of its folder in the key directory.
const BRIDGE: &str = "bridge";

/// Writes the Secrets from the current keys, and the values unless they exist.
pub(super) fn write(args: &Args, out: &Path) -> Result<Report, Failure> {
    check_flags(args)?;
    let keys = KeyDirectory::open(&args.keys)?;
    let known = existing_fleet(args, keys.as_ref())?;
    let (secrets_file, values_file) = (out.join("secrets.yaml"), out.join("values.yaml"));
    // The values are written before the record, so only they have the id after an interruption.
    let written = files::read_text(&values_file)?.filter(|_| !secrets_file.exists());
    let written =
        written.and_then(|text| text.strip_prefix("fleet: \"")?.get(..32)?.parse::<FleetId>().ok());
    let fleet = known.or(written).unwrap_or_else(|| FleetId(rand::random()));
    for path in [&secrets_file, &values_file] {
        let is_foreign = |text: String| keys.is_none() || !text.contains(&fleet.to_string());
        if files::read_text(path)?.is_some_and(is_foreign) {
            return Err(conflict(format!("{} exists, and is not this fleet's", path.display()))
                .hint("pass its key directory as --keys, or another directory as --kubernetes"));
        }
    }

    if known.is_none() {
        super::check_rulesets(&args.channel)?;
    }
    let mut warnings = Vec::new();
    if let Some(keys) = keys.as_ref().filter(|_| !values_file.exists()) {
        warnings.extend(check_reuse(args, keys)?);
    }

    let mut keys = keys.map_or_else(|| KeyDirectory::create(&args.keys), Ok)?;
    keys.controller_key()?;
    let new = || FleetRecord { fleet, seeds: Vec::new(), channels: args.channel.clone() };
    let record = keys.record.clone().unwrap_or_else(new);
    let bridge = bridge_key(&mut keys)?;
    files::ignore_in_new_parent(&secrets_file)?;
    let policy_file = keys.path.join(BRIDGE).join("bridge.policy");
    for (path, bytes, access) in [
        (&policy_file, policy(&keys, &bridge, &args.channel)?, files::PRIVATE),
        (&values_file, values(args, fleet).into_bytes(), files::PUBLIC),
    ] {
        if !files::create(path, &bytes, access)? {
            warnings.push(format!("{} differs from the flags, and was kept", path.display()));
        }
    }
    keys.save(&record)?;
    let mut text = Zeroizing::new(format!("# Keys of fleet {fleet}. Do not commit this file.\n"));
    let trust = ["root.pub", "keys.list", "cluster.key", "controller.key"];
    push_secret(&mut text, "cairn-trust", &keys.path, &trust)?;
    let names = ["bridge.key", "bridge.policy"];
    push_secret(&mut text, "cairn-bridge", &keys.path.join(BRIDGE), &names)?;
    files::replace(&secrets_file, text.as_bytes(), files::PRIVATE)?;

    let (secrets, values) = (secrets_file.display(), values_file.display());
    let mut next = vec![
        "kubectl create namespace cairn".to_owned(),
        format!("kubectl apply --server-side --namespace cairn --filename {secrets}"),
    ];
    if needs_etcd_secret(args) {
        let create = "kubectl create secret generic cairn-etcd --namespace cairn";
        next.push(format!("{create} --from-file ca.crt=ETCD_CA_FILE"));
    }
    next.push(format!("helm install cairn helm/cairn --namespace cairn --values {values}"));
    Ok(Report {
        keys: Some(args.keys.clone()),
        settings: Some(values_file),
        secrets: Some(secrets_file),
        warnings,
        next,
        ..Report::of(&keys.join_string(record))
    })
}

/// Guards against new values that give a second installation the identity of the first. Returns a warning.
fn check_reuse(args: &Args, keys: &KeyDirectory) -> Result<Option<String>, Failure> {
    if args.fleet.is_some() {
        return Ok(None);
    }
    let Some(FleetRecord { fleet, .. }) = &keys.record else {
        return Ok(Some(new_fleet_warning(args, "values.yaml and secrets.yaml")));
    };
    Err(conflict(format!("{} already belongs to fleet {fleet}", keys.path.display())).hint(format!(
        "give each fleet its own --keys directory; to write that fleet's values again, add --fleet {fleet}"
    )))
}

fn check_flags(args: &Args) -> Result<(), Failure> {
    let is_url = |url: &str| url.starts_with("http://") || url.starts_with("https://");
    if let Some(url) = args.etcd.iter().find(|url| !is_url(url)) {
        return Err(Failure::usage(format!("the etcd endpoint `{url}` is not a URL"))
            .hint("write http://HOST:PORT or https://HOST:PORT"));
    }
    if let Some(image) = &args.image
        && image.rsplit('/').next().is_some_and(|name| name.is_empty() || name.contains(':'))
    {
        return Err(Failure::usage(format!("`{image}` is not an image repository"))
            .hint("write REGISTRY/NAME, and set image.tag or image.digest in values.yaml"));
    }
    Ok(())
}

/// Returns the bridge's key, after creating and listing it if necessary.
fn bridge_key(keys: &mut KeyDirectory) -> Result<SecretKey, Failure> {
    let failed = |error: TrustDirError| to_failure(&error);
    let path = keys.path.join(BRIDGE).join(directory::key_file(Role::Bridge));
    let change = Change::begin(&keys.path).map_err(failed)?;
    let entries = &change.keyring().list().entries;
    let is_name_taken = entries.iter().any(|entry| entry.name == BRIDGE);
    if !is_name_taken {
        let new = SecretKey::from_seed(rand::random());
        files::create(&path, new.to_file().as_bytes(), files::PRIVATE)?;
    }
    let unlisted = || {
        conflict(format!("{} does not hold the bridge's current key", path.display()))
            .hint("copy bridge.key and bridge.policy to that folder")
    };
    if !path.exists() {
        return Err(unlisted());
    }
    let key = directory::read_key(&path).map_err(failed)?;
    if entries.iter().any(|entry| entry.key == key.public()) {
        return Ok(key);
    }
    if is_name_taken || change.keyring().revoked().iter().any(|one| one.entry.key == key.public()) {
        return Err(unlisted());
    }
    let (mut draft, root) = (change.keyring().draft(), change.root(&[]).map_err(failed)?);
    let entry = KeyEntry { key: key.public(), name: BRIDGE.to_owned(), roles: vec![Role::Bridge] };
    draft.list.entries.push(entry);
    keys.keyring = change.commit(&draft, &root).map_err(failed)?;
    Ok(key)
}

/// Signs a policy that lets the bridge release any publisher's versions on `channels`.
fn policy(
    keys: &KeyDirectory,
    bridge: &SecretKey,
    channels: &[String],
) -> Result<Vec<u8>, Failure> {
    let policy = Policy {
        format: POLICY_FORMAT,
        key: bridge.public().to_bytes(),
        channels: channels.to_vec(),
        publishers: Vec::new(),
        strategy: None,
    };
    let operator =
        directory::secret(&keys.path, Role::Operator).map_err(|error| to_failure(&error))?;
    let signed = identity::sign_policy(&policy, &operator)
        .map_err(|fault| Failure::usage(fault.to_string()).hint("name fewer channels"))?;
    postcard::to_vec(&signed)
        .map_err(|error| Failure::internal(format!("cannot encode the policy: {error}")))
}

fn push_secret(text: &mut String, name: &str, dir: &Path, names: &[&str]) -> Result<(), Failure> {
    text.push_str(&format!(
        "---\napiVersion: v1\nkind: Secret\nmetadata:\n  name: {name}\ndata:\n"
    ));
    for file in names {
        let bytes = directory::read(&dir.join(file)).map_err(|error| to_failure(&error))?;
        text.push_str(&format!("  {file}: "));
        STANDARD.encode_string(Zeroizing::new(bytes).as_slice(), text);
        text.push('\n');
    }
    Ok(())
}

fn needs_etcd_secret(args: &Args) -> bool {
    args.etcd.iter().any(|url| url.starts_with("https://"))
}

/// Returns the chart's values. Users' text is quoted as JSON, which is valid YAML.
fn values(args: &Args, fleet: FleetId) -> String {
    let mut text = format!("fleet: \"{fleet}\"\nchannels: {}\n", json!(args.channel));
    text.push_str(
        "trust:\n  secret: cairn-trust\n\
         bridge:\n  secret: cairn-bridge\n\
         agents:\n  sharedDirectory: /run/cairn\n\
         controllers:\n  serveChannels: false\n  persistence:\n    enabled: true\n",
    );
    if let Some(image) = &args.image {
        text.push_str(&format!("image:\n  repository: {}\n", json!(image)));
    }
    if !args.etcd.is_empty() {
        text.push_str(&format!("etcd:\n  endpoints: {}\n", json!(args.etcd)));
    }
    if needs_etcd_secret(args) {
        text.push_str("  secret: cairn-etcd\n");
    }
    text
}
