//! `cairn keys send`: distributes a new key list to running agents.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use crate::operating::durable;
use bytes::Bytes;
use cairn_cli::executor::runtime;
use cairn_cli::flags::NodeArgs;
use cairn_cli::output;
use cairn_client::Client;
use cairn_client::keys::to_failure;
use cairn_control::admission::approval::enforcement;
use cairn_control::records::key_list::relaxed_rules;
use cairn_ruleset::trust::{Keyring, Succession, succession};
use cairn_trust::directory::{self, History};
use cairn_types::channels::{Channel, Channels};
use cairn_types::durability::StateKind;
use cairn_types::keys::{KeyListOutcome, KeysResponse};
use cairn_types::kills::Kills;
use cairn_types::text::sanitize;
use hyper::Method;
use serde::Serialize;

use super::{Exit, Failure, Format, pull};

const EXAMPLES: &str = "Example:
  cairn keys send keys/  send the list to one agent, which gossips it to the others";

/// Time that controllers get to re-sign a record before it is reported as revoked.
const COUNTERSIGN_TIMEOUT: Duration = Duration::from_secs(3);

/// Distribute a new key list to the running agents
#[derive(Debug, clap::Args)]
#[command(before_help = EXAMPLES)]
pub(super) struct SendArgs {
    /// Directory that contains the new keys.list
    dir: PathBuf,
    /// For a stolen key: end the kill switches and releases that the list does not keep; after `keys root
    /// --replace`, also drop the changes of a stolen root key
    #[arg(long)]
    discard: bool,
    #[command(flatten)]
    node: NodeArgs,
}

#[derive(Serialize)]
struct Report {
    #[serde(flatten)]
    response: KeysResponse,
    /// Whether the coordinator has the list.
    durable: bool,
}

pub(super) fn run(args: &SendArgs, format: Format) -> Result<Exit, Failure> {
    let keyring = directory::open_with(&args.dir, None).map_err(|error| to_failure(&error))?;
    let (serial, history) = (keyring.list().serial, History::read(&args.dir, &keyring));
    let list = Bytes::from(keyring.signed().encode());
    let client = args.node.admin_client(&args.dir)?;
    let Report { response, durable } = runtime()?.block_on(async {
        let has_rules = !keyring.approvals().rules.is_empty();
        // The agent refuses another cluster's list itself, and reports that in its status.
        if let Ok(fleet) = pull::fetch(&client, &keyring).await? {
            check_rules(args, &fleet, &keyring, &history)?;
        }
        let kills = client.read::<Kills>("/v1/kills").await.ok();
        let discarded = history.discarded().collect::<Vec<_>>().join(",");
        let path = format!("/v1/keys?discard={}&discard_keys={discarded}", args.discard);
        let headers = [("content-type", "application/octet-stream".to_owned())];
        let response: KeysResponse =
            client.send(Method::POST, &path, &headers, list).await?.decode()?;
        let durable = durable::confirm(&client, StateKind::Keys).await;
        warn_revoked(&client, kills).await;
        if has_rules && let Ok(status) = client.read("/v1/status").await {
            for finding in enforcement::findings(&status) {
                output::note(&format!("warning: {}", sanitize(finding)));
            }
        }
        Ok::<_, Failure>(Report { response, durable })
    })?;
    let outcome = match response.result {
        KeyListOutcome::Taken => "is in effect and propagating to all agents",
        KeyListOutcome::Known => "was already in effect",
        // A list derived from an outdated list would lose concurrent changes.
        KeyListOutcome::Older => {
            let newer = response.serial;
            return Err(Failure::new(
                Exit::Conflict,
                format!("the agents have key list {newer}, which supersedes this one, {serial}"),
            )
            .hint(format!(
                "the keys were changed elsewhere: run `cairn keys pull {}`, then repeat your change",
                args.dir.display()
            )));
        }
    };
    match format {
        Format::Json => output::json(&Report { response, durable })?,
        Format::Table => output::line(&format!("key list {serial} {outcome}")),
    }
    Ok(Exit::Ok)
}

/// Refuses a list that relaxes an approval rule, unless it was edited from the fleet's. The agent cannot tell that.
fn check_rules(
    args: &SendArgs,
    fleet: &Keyring,
    own: &Keyring,
    history: &History,
) -> Result<(), Failure> {
    let has_new_root = own.root() != fleet.root();
    let relaxed = Vec::from_iter(relaxed_rules(fleet.approvals(), own.approvals()));
    if relaxed.is_empty()
        || history.contains(fleet)
        || (args.discard && has_new_root)
        || !matches!(succession(fleet, own.signed()), Succession::Accept(_))
    {
        return Ok(());
    }
    let message = format!(
        "key list {} would remove or relax the approval rule of {}",
        own.list().serial,
        sanitize(&relaxed.join(", "))
    );
    let mut hint = format!(
        "it was not edited from the fleet's list: run `cairn keys pull {}` and repeat your change, \
         or add the rule with `cairn keys approval`",
        args.dir.display()
    );
    if has_new_root {
        hint.push_str("; if a stolen root key made the rule, add --discard");
    }
    Err(Failure::new(Exit::Conflict, message).hint(hint))
}

/// Warns about the records and kill switches that the new list no longer authorizes. The list is already in
/// effect, so query failures are ignored.
async fn warn_revoked(client: &Client, before: Option<Kills>) {
    let deadline = Instant::now() + COUNTERSIGN_TIMEOUT;
    let channels = loop {
        let channels = client.read::<Channels>("/v1/channels").await.map(|all| all.channels);
        // Controllers automatically replace the signatures of a revoked controller.key.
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
    for channel in channels.iter().flatten().filter(|channel| channel.rollout.is_some()) {
        let version = channel.version.as_deref().unwrap_or_default();
        if let Some(publisher) = channel.revoked_publishers.get(version) {
            output::note(&sanitize(&format!(
                "warning: {} is rolling out {version}, which the revoked key `{publisher}` published; `cairn rollout abort` ends that",
                channel.channel
            )));
        }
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
