//! `cairn keys send`: distributes a new key list to running agents.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use crate::operating::durable;
use bytes::Bytes;
use cairn_client::Client;
use cairn_client::keys::to_failure;
use cairn_trust::directory;
use cairn_types::channels::{Channel, Channels};
use cairn_types::durability::Decisions;
use cairn_types::keys::{KeyListOutcome, KeysResponse};
use cairn_types::kills::Kills;
use cairn_types::text::sanitize;
use hyper::Method;
use serde::Serialize;

use super::{Exit, Failure, Format};
use crate::executor::runtime;
use crate::flags::NodeArgs;
use crate::output;

const EXAMPLES: &str = "Example:
  cairn keys send keys/  send the list to one agent, which gossips it to the others";

/// How long controllers get to sign a record again before it is reported as revoked.
const COUNTERSIGNED_WITHIN: Duration = Duration::from_secs(3);

/// Distribute a new key list to the running agents
#[derive(Debug, clap::Args)]
#[command(before_help = EXAMPLES)]
pub(super) struct SendArgs {
    /// Directory that contains the new keys.list
    dir: PathBuf,
    #[command(flatten)]
    node: NodeArgs,
}

#[derive(Serialize)]
struct Sent {
    #[serde(flatten)]
    renewed: KeysResponse,
    /// Whether the coordinator has the list; absent if the agent is too old to report that.
    durable: Option<bool>,
}

pub(super) fn run(args: &SendArgs, format: Format) -> Result<Exit, Failure> {
    let keyring = directory::open_with(&args.dir, None).map_err(|error| to_failure(&error))?;
    let serial = keyring.list().serial;
    let list = Bytes::from(keyring.signed().encode());
    let client = args.node.client()?;
    let Sent { renewed, durable } = runtime()?.block_on(async {
        let kills = client.read::<Kills>("/v1/kills").await.ok();
        let headers = [("content-type", "application/octet-stream".to_owned())];
        let renewed = client.send(Method::POST, "/v1/keys", &headers, list).await?.decode()?;
        let durable = durable::confirm(&client, Decisions::Keys).await;
        warn_revoked(&client, kills).await;
        Ok::<_, Failure>(Sent { renewed, durable })
    })?;
    let said = match renewed.result {
        KeyListOutcome::Taken => "is in effect and propagating to all agents",
        KeyListOutcome::Known => "was already in effect",
        // Whoever changes a list from an older one loses what others changed.
        KeyListOutcome::Older => {
            let newer = renewed.serial;
            return Err(Failure::new(
                Exit::Conflict,
                format!("the agents have key list {newer}, which supersedes this one, {serial}"),
            )
            .hint(format!(
                "the keys were changed elsewhere: copy keys.list from an agent's state directory \
                 into {}, then repeat your change",
                args.dir.display()
            )));
        }
    };
    match format {
        Format::Json => output::json(&Sent { renewed, durable })?,
        Format::Table => output::line(&format!("key list {serial} {said}")),
    }
    Ok(Exit::Ok)
}

/// Warns about the records and kills that the new list no longer authorises. The list is in force by now, so an
/// agent that cannot tell is not an error.
async fn warn_revoked(client: &Client, before: Option<Kills>) {
    let deadline = Instant::now() + COUNTERSIGNED_WITHIN;
    let channels = loop {
        let channels = client.read::<Channels>("/v1/channels").await.map(|all| all.channels);
        // Controllers replace the signatures of a revoked controller.key by themselves.
        let may_recover = |channel: &Channel| {
            channel.revoked && channel.chain.iter().any(|step| step.plan.is_some())
        };
        if !channels.iter().flatten().any(may_recover) || Instant::now() >= deadline {
            break channels;
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    };
    for channel in channels.iter().flatten().filter(|channel| channel.revoked) {
        output::note(&format!(
            "warning: {} is signed by a revoked key; new nodes get no version until `cairn rollout` or `cairn rollback` signs it again",
            channel.channel
        ));
    }
    let (Some(before), Ok(after)) = (before, client.read::<Kills>("/v1/kills").await) else {
        return;
    };
    for kill in before.kills.iter().filter(|kill| kill.off) {
        if !after
            .kills
            .iter()
            .any(|now| now.off && (&now.channel, &now.rule) == (&kill.channel, &kill.rule))
        {
            output::note(&format!(
                "warning: `{}` on {} is enabled again, because a revoked key killed it; `cairn kill` disables it",
                sanitize(&kill.rule),
                kill.channel
            ));
        }
    }
}
