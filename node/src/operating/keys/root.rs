//! `cairn keys root`: root key rotation.

use std::path::PathBuf;

use cairn_cli::output;
use cairn_client::keys::to_failure;
use cairn_ruleset::trust::{RootError, digest_of};
use cairn_trust::directory::{self, Change};
use serde::Serialize;

use super::{Exit, Failure, Format, RootFiles};

const EXAMPLES: &str = "Examples:
  # promote the announced successor to root
  cairn keys root keys/ --replace --root /media/safe/root-2.key
  # announce a different successor; both keys must sign
  cairn keys root keys/ --announce
  # announce an existing public key as the successor
  cairn keys root keys/ --announce --public auditor.pub

Every key list names the only key that can become the next root. The successor alone can replace
a lost or stolen root key, and a thief cannot choose a different successor.";

/// Rotate the root key, or announce a different successor
#[derive(Debug, clap::Args)]
#[command(before_help = EXAMPLES)]
#[group(id = "step", required = true, multiple = false, args = ["replace", "announce"])]
pub(super) struct RootArgs {
    /// Key directory
    dir: PathBuf,
    /// Promote the announced successor to root, and announce a new successor
    #[arg(long)]
    replace: bool,
    /// Announce a different successor; requires the root key and the key of the current successor, if any
    #[arg(long)]
    announce: bool,
    /// Public key of the successor [default: generate a new key in DIR]
    #[arg(long, value_name = "FILE")]
    public: Option<PathBuf>,
    #[command(flatten)]
    root: RootFiles,
}

#[derive(Serialize)]
struct Report {
    dir: String,
    serial: u64,
    root: String,
    next_root: String,
    /// The file with the next root's secret key, if this command generated it.
    #[serde(skip_serializing_if = "Option::is_none")]
    next_root_file: Option<String>,
}

pub(super) fn run(args: &RootArgs, format: Format) -> Result<Exit, Failure> {
    let change = Change::begin(&args.dir).map_err(|error| to_failure(&error))?;
    // Load both signing keys first, so that a failure leaves no unused key behind.
    let announced = change.next_root(&args.root.files).map_err(|error| to_failure(&error))?;
    let (signer, consent) = match (args.replace, announced) {
        (true, None) => {
            return Err(Failure::usage("no next root is announced yet").hint(format!(
                "announce one with the root's key: cairn keys root {} --announce",
                args.dir.display()
            )));
        }
        (true, Some(next)) => (next, None),
        (false, announced) => {
            (change.root(&args.root.files).map_err(|error| to_failure(&error))?, announced)
        }
    };
    let (file, next) = match &args.public {
        Some(path) => (None, directory::read_public(path).map_err(|error| to_failure(&error))?),
        None => {
            let (path, key) = change.create_next_root().map_err(|error| to_failure(&error))?;
            (Some(path.display().to_string()), key.public())
        }
    };
    let mut draft = change.keyring().draft();
    let changed = match args.replace {
        true => draft.succeed(&signer, digest_of(&next)),
        false => draft.announce(&signer, consent.as_ref(), digest_of(&next)),
    };
    changed.map_err(|error| root_failure(&error))?;
    let keyring = change.commit(&draft, &signer).map_err(|error| to_failure(&error))?;
    let (dir, serial) = (args.dir.display().to_string(), keyring.list().serial);
    let (root, next_root) = (keyring.root().id().to_string(), next.id().to_string());
    match format {
        Format::Json => {
            output::json(&Report { dir, serial, root, next_root, next_root_file: file })?;
        }
        Format::Table => {
            let location = file.as_ref().map_or(String::new(), |file| format!(", {file}"));
            output::line(&format!(
                "key list {serial}: the root is {root}, the next one {next_root}{location}"
            ));
            if let Some(file) = file {
                output::note(&format!("keep {file} offline, apart from the root's key"));
            }
            output::note(&format!("next: cairn keys send {dir}"));
        }
    }
    Ok(Exit::Ok)
}

fn root_failure(error: &RootError) -> Failure {
    Failure::new(Exit::Usage, error.to_string()).hint(error.hint())
}
