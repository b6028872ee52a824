//! Supplies a plan's remarks with the channel's kill switches and zones.

use std::collections::BTreeSet;

use cairn_client::Client;
pub use cairn_ruleset::plan::remarks::{Fleet, remarks};
use cairn_types::status::Status;
use cairn_types::traffic::ANY_ZONE;

/// Reads what the agent knows about a channel's fleet. Remarks fail nothing, so an error leaves it unknown.
pub async fn fleet(client: &Client, channel: &str) -> Fleet {
    let Ok(status) = client.read::<Status>("/v1/status").await else { return Fleet::default() };
    let kills = status.kills.iter().filter(|kill| kill.off && kill.channel == channel);
    let killed = kills.filter_map(|kill| kill.param().map(str::to_owned)).collect();
    let mut zones = BTreeSet::new();
    if status.channels.iter().any(|served| served.channel == channel) {
        zones.extend(status.zone.iter().chain(&status.game_zones).cloned());
    }
    for member in &status.members {
        if member.channels_truncated
            || member.channels.iter().any(|served| served.channel == channel)
        {
            zones.extend(member.zone.iter().chain(&member.game_zones).cloned());
        }
    }
    let is_known = !status.is_starting() && !zones.contains(ANY_ZONE);
    Fleet { killed, zones: is_known.then_some(zones) }
}
