//! `cairn keys secret`: shows the cluster secret and rotates it without downtime.

use std::path::PathBuf;

use cairn_cli::output;
use cairn_client::keys::to_failure;
use cairn_trust::directory::ClusterSecrets;
use cairn_types::suggest;
use serde::Serialize;

use super::{Exit, Failure, Format};

const EXAMPLES: &str = "Examples:
  cairn keys secret keys/                         # list the secrets
  cairn keys secret keys/ --add                   # 1. add a secret; both are accepted
  cairn keys secret keys/ --present 7c1e09b2f4a8  # 2. present the new one; both are accepted
  cairn keys secret keys/ --remove-old            # 3. remove the old one

After each step, copy cluster.key to every machine. Agents reload it automatically. No agent loses
its peers, provided that each step reaches all machines before the next one starts.";

/// Show or rotate the cluster secret, which authenticates machines to each other
#[derive(Debug, clap::Args)]
#[command(before_help = EXAMPLES)]
pub(super) struct SecretArgs {
    /// Directory that contains cluster.key
    dir: PathBuf,
    /// Add a new secret, or create the first one
    #[arg(long, group = "step")]
    add: bool,
    /// Authenticate with the secret of this name; the others are still accepted
    #[arg(long, group = "step", value_name = "NAME")]
    present: Option<String>,
    /// Remove all secrets except the presented one
    #[arg(long, group = "step")]
    remove_old: bool,
}

#[derive(Serialize)]
struct Report {
    dir: String,
    /// Fingerprints of the secrets. Nodes authenticate with the first.
    secrets: Vec<String>,
    next: String,
}

pub(super) fn run(args: &SecretArgs, format: Format) -> Result<Exit, Failure> {
    let dir = args.dir.display().to_string();
    let opened = ClusterSecrets::open(&args.dir).map_err(|error| to_failure(&error))?;
    let secrets = match opened {
        None if args.add => {
            ClusterSecrets::create(&args.dir).map_err(|error| to_failure(&error))?
        }
        None => {
            return Err(Failure::usage(format!("{dir} has no cluster.key"))
                .hint(format!("`cairn keys secret {dir} --add` creates one")));
        }
        Some(mut secrets) => {
            change(&mut secrets, args)?;
            secrets
        }
    };
    let secrets = secrets.fingerprints();
    let copy = "copy cluster.key to every machine";
    let next = match secrets.as_slice() {
        [_] if args.add || args.remove_old => format!("{copy}; no further step is needed"),
        [.., added] if args.add => {
            format!("{copy}; when all have it: cairn keys secret {dir} --present {added}")
        }
        [_, _, ..] if args.present.is_some() => {
            format!("{copy}; when all have it: cairn keys secret {dir} --remove-old")
        }
        [_, _, ..] => {
            "a rotation is in progress: continue with --present NAME or --remove-old".to_owned()
        }
        _ => "a machine needs cluster.key to join; --add starts a rotation".to_owned(),
    };
    match format {
        Format::Json => output::json(&Report { dir, secrets, next })?,
        Format::Table => {
            let state = |at| if at == 0 { "presented and accepted" } else { "accepted" };
            let rows = secrets.into_iter().enumerate();
            let rows: Vec<_> = rows.map(|(at, name)| vec![name, state(at).to_owned()]).collect();
            output::line(&output::table(&["SECRET", "STATE"], &rows));
            output::note(&format!("next: {next}"));
        }
    }
    Ok(Exit::Ok)
}

fn change(secrets: &mut ClusterSecrets, args: &SecretArgs) -> Result<(), Failure> {
    let changed = match &args.present {
        Some(name) => match secrets.make_primary(name) {
            Ok(false) => {
                let names = secrets.fingerprints();
                return Err(Failure::usage(format!("no secret is called `{name}`"))
                    .hint(suggest::hint(name, names.iter().map(String::as_str))));
            }
            presented => presented.map(|_| ()),
        },
        None if args.add => secrets.add(),
        None if args.remove_old => secrets.remove_old(),
        None => Ok(()),
    };
    changed.map_err(|error| to_failure(&error))
}
