//! `cairn keys send`: a new key list to running agents.

use std::path::PathBuf;

use bytes::Bytes;
use cairn_client::keys::failed;
use cairn_trust::directory;
use cairn_types::keys::{KeysRenewed, Renewed};
use hyper::Method;

use super::{Exit, Failure, Format};
use crate::executor::runtime;
use crate::flags::NodeArgs;
use crate::output;

const EXAMPLES: &str = "Example:
  cairn keys send keys/     one agent takes the list and tells the others";

/// Tell the running agents a new key list; one of them passes it on to all
#[derive(Debug, clap::Args)]
#[command(before_help = EXAMPLES)]
pub(super) struct SendArgs {
    /// The directory with the new keys.list
    dir: PathBuf,
    #[command(flatten)]
    node: NodeArgs,
}

pub(super) fn run(args: &SendArgs, format: Format) -> Result<Exit, Failure> {
    let keyring = directory::open_with(&args.dir, None).map_err(|error| failed(&error))?;
    let serial = keyring.list().serial;
    let list = Bytes::from(keyring.signed().encode());
    let client = args.node.client()?;
    let renewed: KeysRenewed = runtime()?.block_on(async {
        let headers = [("content-type", "application/octet-stream".to_owned())];
        client.send(Method::POST, "/v1/keys", &headers, list).await?.decode()
    })?;
    let said = match renewed.result {
        Renewed::Taken => "is in force and on its way to all agents",
        Renewed::Known => "was there already",
        // Whoever changes a list from an older one loses what others changed.
        Renewed::Older => {
            let newer = renewed.serial;
            return Err(Failure::new(
                Exit::Conflict,
                format!("the agents have key list {newer}, which stands before this one, {serial}"),
            )
            .hint(format!(
                "somebody changed the keys elsewhere: copy keys.list from the state directory of an \
                 agent into {}, then change that",
                args.dir.display()
            )));
        }
    };
    match format {
        Format::Json => output::json(&renewed)?,
        Format::Table => output::line(&format!("key list {serial} {said}")),
    }
    Ok(Exit::Ok)
}
