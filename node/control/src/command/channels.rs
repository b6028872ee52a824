//! The channels that a command can address through a controller.

use cairn_types::channels::Channel;
use cairn_types::status::Status;

/// Returns the channels that a member serves or that have a version, sorted by name.
///
/// A channel counts while its hosts are down, so that an outage never makes another one the default.
pub fn fleet_channels(status: &Status, recorded: &[Channel]) -> Vec<String> {
    let mut names = status.fleet_channels();
    names.extend(recorded.iter().filter(|one| !one.deleted).map(|one| one.channel.as_str()));
    names.into_iter().map(str::to_owned).collect()
}
