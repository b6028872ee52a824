//! `cairn __host-directory`: prepares the directory that a DaemonSet agent shares with game pods.
//!
//! The kubelet creates a `hostPath` directory for root, and the image has no `chown`. The chart runs this
//! command as root in an init container, so that the agent itself needs no privileges.

use std::os::unix::fs::lchown;
use std::path::PathBuf;
use std::{fs, io};

use cairn_types::exit::Exit;
use cairn_types::failure::Failure;

/// The games directory. A game pod that starts before the agent makes the kubelet create it too.
const GAMES: &str = "games";
const SOCKET: &str = "cairn.sock";

/// Give the shared directory to the agent's user (used by the Helm chart)
#[derive(Debug, clap::Args)]
pub struct Args {
    /// User id and group id of the agent
    #[arg(long)]
    owner: u32,
    /// The mounted host directory
    directory: PathBuf,
}

/// Changes the owner of the directory and of its games directory. A symbolic link is not followed.
///
/// # Errors
/// Exit code 2 if the directory contains unrelated files; 1 if it cannot be changed.
pub fn run(args: &Args) -> Result<Exit, Failure> {
    let Args { owner, directory } = args;
    let failed = |error: io::Error| {
        Failure::internal(format!("cannot prepare {}: {error}", directory.display()))
            .hint("run this as root, with the capabilities CHOWN and DAC_OVERRIDE")
    };
    for entry in fs::read_dir(directory).map_err(failed)? {
        let name = entry.map_err(failed)?.file_name();
        if name != GAMES && name != SOCKET {
            let message = format!("the shared directory contains `{}`", name.display());
            return Err(Failure::usage(message)
                .hint("set agents.sharedDirectory to a directory of its own, such as /run/cairn"));
        }
    }
    let games = directory.join(GAMES);
    fs::create_dir_all(&games).map_err(failed)?;
    for path in [directory, &games] {
        lchown(path, Some(*owner), Some(*owner)).map_err(failed)?;
    }
    Ok(Exit::Ok)
}
