//! Resolves the channel of a subcommand, and reads its recorded state.

use std::time::Duration;

pub use cairn_control::command::fleet_channels;
use cairn_control::command::quarantine;
use cairn_gossip::BundleRef;
use cairn_types::channels::{Channel, Channels};
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;
use cairn_types::status::Status;
use cairn_types::suggest;
use cairn_types::versions::Versions;

use crate::Client;

/// How long an agent may take to hear what the coordinator has.
const HEARD_WITHIN: Duration = Duration::from_secs(5);
/// How often it is asked meanwhile.
const LOOK_PERIOD: Duration = Duration::from_millis(20);
/// How long a starting controller may take to find its peers and read its coordinator. A kill must not wait longer.
const LOADED_WITHIN: Duration = Duration::from_secs(4);

/// The channel that was named, else the only one that the agent serves. For a controller without a channel, the
/// fleet's only one.
///
/// # Errors
/// Exit code 2 when there are several, or none of that name.
pub async fn resolve(client: &Client, named: Option<&str>) -> Result<String, Failure> {
    let known = loaded_status(client).await?;
    if known.controller && known.channels.is_empty() {
        let Channels { channels } = client.read("/v1/channels").await?;
        return choose(named, &fleet_channels(&known, &channels));
    }
    let names: Vec<&str> = known.channels.iter().map(|known| known.channel.as_str()).collect();
    // A controller operates every channel of the fleet. Agents before 0.3 report no durability, and do not.
    if let Some(name) =
        named.filter(|name| !names.contains(name) && known.controller && known.durability.is_some())
        && (known.fleet_channels().contains(name) || is_recorded(client, name).await?)
    {
        return Ok(name.to_owned());
    }
    match (named, names.as_slice()) {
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
fn choose(named: Option<&str>, names: &[String]) -> Result<String, Failure> {
    let hint = |name: &str| suggest::hint(name, names.iter().map(String::as_str));
    match (named, names) {
        (_, []) => Err(Failure::usage("the fleet has no channel yet")
            .hint("start an agent with --channel RULESET/NAME; `cairn status` lists the members")),
        (Some(name), _) if names.iter().any(|known| known == name) => Ok(name.to_owned()),
        (Some(name), _) => {
            Err(Failure::usage(format!("the fleet has no channel `{name}`")).hint(hint(name)))
        }
        (None, [only]) => Ok(only.clone()),
        (None, _) => Err(Failure::usage(format!("the fleet has {} channels", names.len()))
            .hint(format!("add --channel; {}", hint("")))),
    }
}

/// The agent's status. A controller that has just started first gets a moment to read its coordinator, because
/// until then it may report that nothing is live.
///
/// # Errors
/// As [`Client::read`].
pub async fn loaded_status(client: &Client) -> Result<Status, Failure> {
    let deadline = tokio::time::Instant::now() + LOADED_WITHIN;
    loop {
        let status: Status = client.read("/v1/status").await?;
        if !status.is_loading() || tokio::time::Instant::now() >= deadline {
            return Ok(status);
        }
        tokio::time::sleep(LOOK_PERIOD).await;
    }
}

async fn is_recorded(client: &Client, name: &str) -> Result<bool, Failure> {
    let Channels { channels } = client.read("/v1/channels").await?;
    Ok(channels.iter().any(|channel| channel.channel == name))
}

/// What stands on a channel after somebody was faster than who had read `before`. The agent may hear
/// of it a moment later than the coordinator said so.
///
/// # Errors
/// As [`read`]; exit code 7 when nothing new comes.
pub async fn after(client: &Client, before: &Channel) -> Result<Channel, Failure> {
    let changed = async {
        loop {
            let now = read(client, &before.channel).await?;
            if now.generation > before.generation
                || now.generation_floor > before.generation_floor.max(before.generation)
            {
                return Ok(now);
            }
            tokio::time::sleep(LOOK_PERIOD).await;
        }
    };
    tokio::time::timeout(HEARD_WITHIN, changed).await.unwrap_or_else(|_| {
        let (name, generation) = (&before.channel, before.generation);
        let message =
            format!("a concurrent change to {name} is in progress after generation {generation}");
        Err(Failure::new(Exit::Conflict, message)
            .hint("check `cairn history`, then retry if the change still applies"))
    })
}

/// What is on record for a channel, as the agent knows it.
///
/// # Errors
/// As [`Client::read`].
pub async fn read(client: &Client, channel: &str) -> Result<Channel, Failure> {
    client.read(&format!("/v1/channels/{channel}")).await
}

/// A version of the channel's rule set. One in the channel's own record needs no coordinator.
///
/// # Errors
/// Exit code 2 for a version that was never published.
pub async fn version(client: &Client, now: &Channel, wanted: &str) -> Result<BundleRef, Failure> {
    match now.versions.iter().find(|known| known.version == wanted) {
        Some(found) => Ok(found.clone()),
        None => published(client, &now.channel, wanted).await,
    }
}

/// A published version of the channel's rule set.
///
/// # Errors
/// Exit code 2 for a version that was never published.
pub async fn published(client: &Client, channel: &str, wanted: &str) -> Result<BundleRef, Failure> {
    let Versions { ruleset, versions, .. } =
        client.read(&format!("/v1/versions?channel={channel}")).await?;
    let Some(found) = versions.iter().find(|known| known.version == wanted) else {
        let known = versions.iter().map(|known| known.version.as_str());
        return Err(Failure::usage(format!("version `{wanted}` of {ruleset} was never published"))
            .hint(format!("publish it first; {}", suggest::hint(wanted, known))));
    };
    Ok(BundleRef {
        digest: found.digest,
        version: found.version.clone(),
        envelope_bytes: found.envelope_bytes,
    })
}

/// Warnings about earlier rollbacks of `target`'s content. They are advice, so a failed request only leaves some out:
/// agents before 0.6, for example, report no content digests.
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

/// A random number for the choice of canaries.
pub fn seed() -> u32 {
    rand::random()
}
