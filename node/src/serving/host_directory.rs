//! `cairn __host-directory`: prepares the host directories of a DaemonSet agent.
//!
//! The kubelet creates a `hostPath` directory for root, and the image has no `chown`. The chart runs this
//! command as root in an init container, so that the agent itself needs no privileges.

use std::os::unix::fs::{lchown, symlink};
use std::path::{Path, PathBuf};
use std::{fs, io};

use cairn_agent::agent::FLEET_FILE;
use cairn_client::keys::to_failure;
use cairn_trust::directory;
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;

/// The games directory. A game pod that starts before the agent makes the kubelet create it too.
const GAMES: &str = "games";
const SOCKET: &str = "cairn.sock";
/// The state directory, in the directory that the agent mounts.
const STATE: &str = "state";
/// The state of an earlier installation with other keys. Only the latest is kept.
const REPLACED_STATE: &str = "state.replaced";
/// The id of the keys that the state belongs to. As the target of a link, it is written whole or not at all.
const CLUSTER: &str = "cluster";

/// Give the host directories to the agent's user (used by the Helm chart)
#[derive(Debug, clap::Args)]
pub struct Args {
    /// User id and group id of the agent
    #[arg(long)]
    owner: u32,
    /// The agent's directory while its fleet is not named
    #[arg(long, requires = "trust")]
    release: Option<PathBuf>,
    /// The first digits of the fleet's id, which name its directory beside that of the release
    #[arg(long, requires = "release")]
    fleet: Option<String>,
    /// The trust directory
    #[arg(long)]
    trust: Option<PathBuf>,
    /// The directory that the agent shares with game pods
    shared: Option<PathBuf>,
}

/// Creates the directories and changes their owner. A symbolic link is not followed.
///
/// # Errors
/// Exit code 2 if the shared directory contains unrelated files; 1 if a directory cannot be changed.
pub fn run(args: &Args) -> Result<Exit, Failure> {
    if let Some(shared) = &args.shared {
        for entry in fs::read_dir(shared).map_err(failed(shared))? {
            let name = entry.map_err(failed(shared))?.file_name();
            if name != GAMES && name != SOCKET {
                let message = format!("the shared directory contains `{}`", name.display());
                return Err(Failure::usage(message).hint(
                    "set agents.sharedDirectory to a directory of its own, such as /run/cairn",
                ));
            }
        }
        give(shared, args.owner)?;
        give(&shared.join(GAMES), args.owner)?;
    }
    if let Some((release, trust)) = args.release.as_ref().zip(args.trust.as_ref()) {
        if let Some(fleet) = &args.fleet {
            let own = release.with_file_name(fleet);
            give(&own, args.owner)?;
            adopt_state(release, &own, fleet).map_err(failed(&own))?;
        } else {
            let keyring = directory::open_with(trust, None).map_err(|error| to_failure(&error))?;
            give(release, args.owner)?;
            set_aside_foreign_state(release, &keyring.cluster().to_string())
                .map_err(failed(release))?;
        }
    }
    Ok(Exit::Ok)
}

fn give(directory: &Path, owner: u32) -> Result<(), Failure> {
    fs::create_dir_all(directory)
        .and_then(|()| lchown(directory, Some(owner), Some(owner)))
        .map_err(failed(directory))
}

/// Keeps the cursors of a release whose values name its fleet for the first time.
fn adopt_state(release: &Path, own: &Path, fleet: &str) -> io::Result<()> {
    let (from, to) = (release.join(STATE), own.join(STATE));
    let stored = fs::read_to_string(from.join(FLEET_FILE)).unwrap_or_default();
    if stored.starts_with(fleet) && !to.try_exists()? {
        fs::rename(from, to)?;
    }
    Ok(())
}

/// Keeps an installation with new keys from serving the rules of an uninstalled one that had the same name.
fn set_aside_foreign_state(release: &Path, cluster: &str) -> io::Result<()> {
    let [marker, state, aside] = [CLUSTER, STATE, REPLACED_STATE].map(|name| release.join(name));
    match fs::read_link(&marker) {
        Ok(stored) if stored == Path::new(cluster) => return Ok(()),
        Ok(_) => {
            if state.try_exists()? {
                if aside.try_exists()? {
                    fs::remove_dir_all(&aside)?;
                }
                fs::rename(state, aside)?;
            }
            fs::remove_file(&marker)?;
        }
        Err(_) => {}
    }
    symlink(cluster, marker)
}

fn failed(directory: &Path) -> impl Fn(io::Error) -> Failure {
    move |error| {
        Failure::internal(format!("cannot prepare {}: {error}", directory.display())).hint(
            "run this as root, with the capabilities CHOWN and DAC_OVERRIDE. If pods may not write \
             to the node, set agents.hostDirectory to none",
        )
    }
}
