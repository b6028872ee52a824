//! Resolves the channel of a subcommand, and reads its recorded state.

use std::time::Duration;

pub use cairn_control::command::fleet_channels;
use cairn_control::command::{is_blank, quarantine};
use cairn_gossip::BundleRef;
use cairn_types::channels::{Channel, Channels};
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;
use cairn_types::status::Status;
use cairn_types::suggest;
use cairn_types::versions::{Version, Versions};

use crate::Client;

/// Timeout for an agent to catch up with the coordinator.
const SYNC_TIMEOUT: Duration = Duration::from_secs(5);
const POLL_PERIOD: Duration = Duration::from_millis(20);
/// Timeout for a starting node to find its peers and coordinator. Kill switches must not wait longer.
const LOAD_TIMEOUT: Duration = Duration::from_secs(4);

/// Returns the requested channel. Defaults to the agent's only channel or, on a controller that serves none
/// and with several addresses, to the fleet's only channel.
///
/// # Errors
/// Exit code 2 if the channel is ambiguous or unknown.
pub async fn resolve(client: &Client, requested: Option<&str>) -> Result<String, Failure> {
    resolve_in(client, &informed_status(client).await?, requested).await
}

/// Like [`resolve`], for a caller that has the [`informed_status`].
pub async fn resolve_in(
    client: &Client,
    status: &Status,
    requested: Option<&str>,
) -> Result<String, Failure> {
    // The default must not depend on which of several agents answers.
    let may_fail_over = requested.is_none() && client.addresses.all().len() > 1;
    if may_fail_over || (status.controller && status.channels.is_empty()) {
        let Channels { channels } = client.read("/v1/channels").await?;
        return choose(requested, &fleet_channels(status, &channels));
    }
    let names: Vec<&str> = status.channels.iter().map(|status| status.channel.as_str()).collect();
    // A controller manages every channel of the fleet.
    if let Some(name) = requested.filter(|name| !names.contains(name) && status.controller)
        && (status.fleet_channels().contains(name) || is_recorded(client, name).await?)
    {
        return Ok(name.to_owned());
    }
    match (requested, names.as_slice()) {
        (Some(name), _) if names.contains(&name) => Ok(name.to_owned()),
        (Some(name), _) => Err(Failure::usage(format!(
            "the agent at {} does not serve the channel `{name}`",
            client.address()
        ))
        .hint(suggest::hint(name, names.iter().copied()))),
        (None, [only]) => Ok((*only).to_owned()),
        (None, _) => Err(Failure::usage(format!(
            "the agent at {} serves {} channels",
            client.address(),
            names.len()
        ))
        .hint(format!("add --channel; {}", suggest::hint("", names.iter().copied())))),
    }
}

/// Chooses among the channels of the fleet.
fn choose(requested: Option<&str>, names: &[String]) -> Result<String, Failure> {
    let hint = |name: &str| suggest::hint(name, names.iter().map(String::as_str));
    match (requested, names) {
        (_, []) => Err(Failure::usage("the fleet has no channel yet")
            .hint("start an agent with --channel RULESET/NAME; `cairn status` shows whether the fleet's hosts have found this controller")),
        (Some(name), _) if names.iter().any(|known| known == name) => Ok(name.to_owned()),
        (Some(name), _) => {
            Err(Failure::usage(format!("the fleet has no channel `{name}`")).hint(hint(name)))
        }
        (None, [only]) => Ok(only.clone()),
        (None, _) => Err(Failure::usage(format!("the fleet has {} channels", names.len()))
            .hint(format!("add --channel; {}", hint("")))),
    }
}

/// Returns the agent's status. Waits briefly for a starting controller to read its coordinator, and for a new agent
/// to get its first version, because until then they may report that nothing is live.
pub async fn loaded_status(client: &Client) -> Result<Status, Failure> {
    let deadline = tokio::time::Instant::now() + LOAD_TIMEOUT;
    loop {
        let status: Status = client.read("/v1/status").await?;
        if !(status.is_loading() || is_blank(&status)) || tokio::time::Instant::now() >= deadline {
            return Ok(status);
        }
        tokio::time::sleep(POLL_PERIOD).await;
    }
}

/// Like [`loaded_status`], for a command on a channel. A rebuilt controller without any record would deny that
/// the channel exists, so this also waits for its recovery.
///
/// # Errors
/// Exit code 5 after the client's timeout.
pub async fn informed_status(client: &Client) -> Result<Status, Failure> {
    let mut status = loaded_status(client).await?;
    if !status.recovering || !client.read::<Channels>("/v1/channels").await?.channels.is_empty() {
        return Ok(status);
    }
    let started = tokio::time::Instant::now();
    while status.recovering {
        if started.elapsed() >= client.timeout {
            let message = "this controller has no records yet, and waits for those of its hosts";
            return Err(Failure::new(Exit::Timeout, message)
                .hint("nothing was changed; retry, or raise --timeout"));
        }
        tokio::time::sleep(POLL_PERIOD).await;
        status = client.read("/v1/status").await?;
    }
    Ok(status)
}

async fn is_recorded(client: &Client, name: &str) -> Result<bool, Failure> {
    let Channels { channels } = client.read("/v1/channels").await?;
    Ok(channels.iter().any(|channel| channel.channel == name))
}

/// Returns the channel's new state after a change based on `before` lost a race. It polls, because the agent
/// may learn of the winner slightly after the coordinator reported the conflict.
///
/// # Errors
/// As [`read`]. Exit code 7 if the channel does not change in time.
pub async fn await_change(client: &Client, before: &Channel) -> Result<Channel, Failure> {
    let changed = async {
        loop {
            let current = read(client, &before.channel).await?;
            if current.generation > before.generation
                || current.generation_floor > before.generation_floor.max(before.generation)
            {
                return Ok(current);
            }
            tokio::time::sleep(POLL_PERIOD).await;
        }
    };
    tokio::time::timeout(SYNC_TIMEOUT, changed).await.unwrap_or_else(|_| {
        let (name, generation) = (&before.channel, before.generation);
        let message =
            format!("a concurrent change to {name} is in progress after generation {generation}");
        Err(Failure::new(Exit::Conflict, message)
            .hint("check `cairn history`, then retry if the change still applies"))
    })
}

/// Returns the agent's view of a channel's recorded state.
pub async fn read(client: &Client, channel: &str) -> Result<Channel, Failure> {
    client.read(&format!("/v1/channels/{channel}")).await
}

/// Looks up a version of the channel's rule set. A version in the channel's record needs no coordinator.
///
/// # Errors
/// Exit code 2 for a version that was never published.
pub async fn find_version(
    client: &Client,
    current: &Channel,
    requested: &str,
) -> Result<BundleRef, Failure> {
    match current.versions.iter().find(|known| known.version == requested) {
        Some(found) => Ok(found.clone()),
        None => find_published(client, &current.channel, requested).await,
    }
}

/// Looks up a published version of the channel's rule set.
///
/// # Errors
/// Exit code 2 for a version that was never published.
pub async fn find_published(
    client: &Client,
    channel: &str,
    requested: &str,
) -> Result<BundleRef, Failure> {
    Ok(find_described(client, channel, requested).await?.0)
}

/// Like [`find_published`], and also returns what the agent knows of the version.
pub async fn find_described(
    client: &Client,
    channel: &str,
    requested: &str,
) -> Result<(BundleRef, Version), Failure> {
    let Versions { ruleset, versions, .. } =
        client.read(&format!("/v1/versions?channel={channel}")).await?;
    let Some(found) = versions.iter().find(|known| known.version == requested) else {
        let known = versions.iter().map(|known| known.version.as_str());
        return Err(Failure::usage(format!(
            "version `{requested}` of {ruleset} was never published"
        ))
        .hint(suggest::unpublished(requested, known)));
    };
    let (digest, version) = (found.digest, found.version.clone());
    let version = BundleRef { digest, version, envelope_bytes: found.envelope_bytes };
    Ok((version, found.clone()))
}

/// Returns warnings about earlier rollbacks of `target`'s content. They are advisory, so failed requests are
/// ignored.
pub async fn earlier_rollbacks(client: &Client, channel: &str, target: &BundleRef) -> Vec<String> {
    let all = client.read::<Channels>("/v1/channels").await;
    let channels = all.map(|all| all.channels).unwrap_or_default();
    if channels.iter().all(|one| one.quarantined.is_empty()) {
        return Vec::new();
    }
    let path = format!("/v1/versions?channel={channel}&content=true");
    let published = client.read::<Versions>(&path).await.map(|all| all.versions);
    quarantine::warnings(channel, target, &channels, &published.unwrap_or_default())
}

/// Returns a random seed for selecting canaries.
pub fn seed() -> u32 {
    rand::random()
}
