//! `cairn keys new` and `cairn keys make`: generate the keys of a cluster, or a personal key pair.

use std::path::{Path, PathBuf};

use cairn_cli::output;
use cairn_client::keys::to_failure;
use cairn_ruleset::key::SecretKey;
use cairn_ruleset::trust::Role;
use cairn_trust::directory::{self, TrustDirError};
use serde::Serialize;

use super::{Exit, Failure, Format, Key};

const NEW: &str = "Example:
  cairn keys new keys/  create root, publisher, operator and controller keys";

/// Create the keys of a new cluster: root keys, one key per role, the key list and the cluster secret
#[derive(Debug, clap::Args)]
#[command(before_help = NEW)]
pub(super) struct NewArgs {
    /// New or empty directory
    dir: PathBuf,
}

#[derive(Serialize)]
struct NewReport {
    dir: String,
    root: String,
    keys: Vec<Key>,
}

pub(super) fn new(args: &NewArgs, format: Format) -> Result<Exit, Failure> {
    let keyring = directory::create(&args.dir).map_err(|error| to_failure(&error))?;
    let keys: Vec<Key> = keyring.list().entries.iter().map(Key::of).collect();
    let (root, dir) = (keyring.root().id().to_string(), args.dir.display());
    match format {
        Format::Json => output::json(&NewReport { dir: dir.to_string(), root, keys })?,
        Format::Table => {
            let mut rows = vec![vec!["root".to_owned(), root, "signs the key list".to_owned()]];
            rows.extend(keys.iter().map(Key::row));
            output::line(&output::table(&["KEY", "ID", "ROLES"], &rows));
            output::note(&format!(
                "agents need root.pub, keys.list and cluster.key of {dir}, and controllers also \
                 {};\n\
                 keep root.key offline, and store root-2.key, which can replace it, separately\n\
                 `cairn keys show {dir}` shows what a directory can be used for",
                directory::key_file(Role::Controller)
            ));
        }
    }
    Ok(Exit::Ok)
}

const MAKE: &str = "Example:
  cairn keys make me/publisher.key  also writes the public key, me/publisher.pub";

/// Generate a personal key pair; only the public key needs to be shared
#[derive(Debug, clap::Args)]
#[command(before_help = MAKE)]
pub(super) struct MakeArgs {
    /// File for the private key; the public key is written next to it, with the extension .pub
    file: PathBuf,
}

#[derive(Serialize)]
struct MakeReport {
    id: String,
    secret: String,
    public: String,
}

pub(super) fn make(args: &MakeArgs, format: Format) -> Result<Exit, Failure> {
    let public = args.file.with_extension("pub");
    if public == args.file {
        return Err(Failure::usage(format!("{} ends in .pub", public.display()))
            .hint("name the file of the secret key: NAME.key"));
    }
    if public.exists() {
        return Err(to_failure(&TrustDirError::Exists { path: public }));
    }
    let key = create(&args.file)?;
    directory::create_public(&public, &key.public()).map_err(|error| to_failure(&error))?;
    let (secret, public) = (args.file.display().to_string(), public.display().to_string());
    let id = key.public().id().to_string();
    match format {
        Format::Json => output::json(&MakeReport { id, secret, public })?,
        Format::Table => {
            let row = vec![id, secret, public.clone()];
            output::line(&output::table(&["ID", "SECRET KEY", "PUBLIC KEY"], &[row]));
            let role = ["operator", "controller", "bridge"]
                .into_iter()
                .find(|role| args.file.file_stem().is_some_and(|stem| stem == *role))
                .unwrap_or("publisher");
            output::note(&format!(
                "next: send {public} to the holder of the root key, who runs\n  cairn keys add \
                 DIR NAME --role {role} --public {public}"
            ));
        }
    }
    Ok(Exit::Ok)
}

/// Generates a secret key in a new file, creating a private parent folder if necessary.
pub(super) fn create(path: &Path) -> Result<SecretKey, Failure> {
    if let Some(folder) = path.parent().filter(|folder| !folder.as_os_str().is_empty()) {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        let created = cairn_platform::create_secret_dir(
            folder,
            &format!("{}\n/{name}", directory::SECRET_FILES),
        );
        created.map_err(|error| {
            Failure::usage(format!("cannot create {}: {error}", folder.display()))
                .hint("choose another file")
        })?;
    }
    let key = directory::create_key(path).map_err(|error| to_failure(&error))?;
    if cairn_platform::is_exposed_to_git(path) {
        output::note(&format!(
            "warning: {} is a secret in a git repository; add it to .gitignore",
            path.display()
        ));
    }
    Ok(key)
}
