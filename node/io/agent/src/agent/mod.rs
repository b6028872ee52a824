//! One running node.
//!
//! [`start`] opens the state directory, serves the last live versions, and spawns one event loop. The loop
//! feeds the two pure cores, `cairn_core::Agent` and `cairn_control::Control`, and routes their outputs to
//! components. Each component owns its state, and none imports the loop. Callers hold an [`AgentHandle`].
//!
//! Each folder imports only those above it:
//!
//! | folder | owns |
//! |---|---|
//! | `interface` | the messages to and from the loop |
//! | `state` | the state directory |
//! | `distribution` | links to peers, and uploaded bundles |
//! | `events` | publishers, consumers and the event log |
//! | `read` | activation, kill switches and files for local games; their reports and probes |
//! | `control` | the coordinator and its archive, keys, directives, surveys and webhooks |
//! | `handle` | the callers' work outside the loop, such as publishing a bundle or proposing a directive |
//! | `event_loop` | the two cores, and the routing |

mod config;
mod control;
mod distribution;
mod event_loop;
mod events;
mod handle;
mod interface;
mod read;
mod sleeper;
mod state;
#[cfg(test)]
mod tests;

use std::fs::File;
use std::net::SocketAddr;
use std::sync::Arc;

pub use cairn_control::fleet::election::WATCHERS;
use cairn_gossip::Address;
use cairn_trust::tls::Credentials;
use tokio::net::TcpListener;

#[doc(hidden)]
pub use config::Defects;
pub use config::{AgentConfig, Limits};
use distribution::advertised::advertised;
pub use distribution::host_address::host_address;
pub use distribution::incoming_bundle::Intake;
pub use event_loop::Starting;
pub use handle::AgentHandle;
pub use handle::dead_letters::DeadLetterError;
pub use handle::survey::SurveyError;
pub use interface::error::{
    AddBundleError, ConsumeError, Ended, KillError, NoCoordinator, ProposeError, PublishError,
    RenewKeysError, StartError, Stopped,
};
pub use interface::request::{
    Consumer, Delivery, EventChannel, IDEMPOTENCY_BYTES_MAX, PublishEvent, Published,
};
pub(crate) use interface::timer_channels::{TimerChannel, TimerChannels, TimerKills};
pub use read::games::Listener;
pub use state::census_file::FILE as CENSUS_FILE;
pub use state::fleet_file::{FLEET_FILE, NEW_FLEET_FILE};
pub use state::last_peers::PEERS_FILE;

const CHANNELS_MAX: usize = 64;

/// Starts an agent. On return, it is listening and serves the last live versions, even if no peer or
/// coordinator is reachable. On error, no task is running and no port stays bound.
pub async fn start(config: AgentConfig) -> Result<AgentHandle, StartError> {
    loop {
        if let Some(agent) = open(config.clone()).await?.finish().await? {
            return Ok(agent);
        }
    }
}

/// Does the quick part of [`start`], after which games can evaluate.
pub async fn open(config: AgentConfig) -> Result<Starting, StartError> {
    let credentials = check(&config)?;
    let bind = |source| StartError::Bind { addr: config.gossip_listen, source };
    let listener = TcpListener::bind(config.gossip_listen).await.map_err(bind)?;
    let gossip = listener.local_addr().map_err(bind)?;
    let advertised = own_address(&config, gossip).await?;

    event_loop::launch(config, credentials, (listener, gossip), advertised)
}

/// Fails as [`start`] would, but writes nothing and leaves the gossip port to the caller. `is_own` returns
/// whether a locked file belongs to the agent that already runs on this state directory.
pub async fn dry_run(
    config: &AgentConfig,
    is_own: impl Fn(&File) -> bool,
) -> Result<(), StartError> {
    check(config)?;
    own_address(config, config.gossip_listen).await?;
    cairn_store::dry_run(&config.state_dir)?;
    config.games.iter().try_for_each(|games| read::games::dry_run(games, &config.state_dir))?;
    config.fleet.check(state::fleet_file::read(&config.state_dir)).map_err(StartError::Fleet)?;
    let mut servers = config.servers.iter();
    servers.try_for_each(|one| cairn_servers::dry_run(one, &is_own)).map_err(StartError::Files)
}

async fn own_address(config: &AgentConfig, bound: SocketAddr) -> Result<Address, StartError> {
    let routes = config.seeds.iter().chain(&config.routes);
    advertised(config.gossip_advertise.as_ref(), bound, routes, host_address).await
}

/// Validates the settings and loads the credentials, without which gossip is restricted to loopback.
fn check(config: &AgentConfig) -> Result<Arc<Credentials>, StartError> {
    if config.coordinator.is_none() || !config.channels.is_empty() {
        check_channels(&config.channels)?;
    }
    if config.limits.deliveries_count_max == 0 || config.limits.requests_count_max == 0 {
        refuse("limits", "0", "a queue's capacity must be at least 1")?;
    }
    let (credentials, addr) =
        (Credentials::open(config.credentials.clone())?, config.gossip_listen);
    if credentials.is_loopback_only() && !addr.ip().to_canonical().is_loopback() {
        return Err(StartError::NoSecret { addr, secret: config.credentials.secret.clone() });
    }
    Ok(credentials)
}

/// Validates the number and names of an agent's channels.
pub fn check_channels(channels: &[String]) -> Result<(), StartError> {
    if channels.is_empty() || channels.len() > CHANNELS_MAX {
        let count = channels.len().to_string();
        return refuse("channels", &count, "an agent serves 1 to 64 channels");
    }
    for channel in channels {
        if cairn_coordinator::codec::check_channel(channel).is_err() {
            return refuse("channel", channel, "expected <ruleset>/<name>");
        }
        // Released games compute the file name, so it cannot be made unique.
        let stem = cairn_sdk::live::file_stem;
        let collides = |other: &&String| *other != channel && stem(other) == stem(channel);
        if let Some(other) = channels.iter().find(collides) {
            let reason = format!(
                "it would share the file live/{}.live with {other}; rename one, or use two agents",
                stem(channel)
            );
            return refuse("channel", channel, &reason);
        }
    }
    Ok(())
}

fn refuse(setting: &'static str, value: &str, reason: &str) -> Result<(), StartError> {
    Err(StartError::Setting { setting, value: value.to_owned(), reason: reason.to_owned() })
}
